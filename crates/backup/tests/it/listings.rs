//! Compares the listings that need bounded memory with the whole catalog.

use zooid_backup::{
    Archive, BackupObject, Catalog, EncryptionKeys, Extent, History, PointInTime, Timeline,
    TimelineEntry,
};
use zooid_proto::Compression;

use crate::support::{BEGIN, piece, snapshot, time_of};

/// Has a merged segment, a snapshot inside a segment, and a gap.
async fn archive(dir: &std::path::Path) -> (Archive, TimelineEntry) {
    let archive = Archive::open(
        dir.join("backup").to_str().unwrap(),
        EncryptionKeys::default(),
    )
    .unwrap();
    let timeline = Timeline::begin(BEGIN);
    for zxid in [0, 12, 20, 40, 50] {
        let file = snapshot(dir, zxid, Compression::Plain);
        archive
            .put_snapshot(&timeline, &file, time_of(zxid))
            .await
            .unwrap();
    }
    let small = (0..30)
        .step_by(5)
        .chain((40..60).step_by(5))
        .map(|after| (after, after + 5));
    for (after, last) in small.chain([(0, 15)]) {
        archive
            .put_segment(&timeline, piece(after, last))
            .await
            .unwrap();
    }
    let line = archive.catalog().await.unwrap().timelines.remove(0);
    (archive, line)
}

#[tokio::test]
async fn an_outline_has_the_ranges_of_the_catalog() {
    let dir = tempfile::tempdir().unwrap();
    let (archive, line) = archive(dir.path()).await;
    let outlined = archive.outline().unwrap().timelines.remove(0);
    assert_eq!((outlined.pieces.len(), line.gaps.len()), (2, 1));
    assert_eq!(
        (&outlined.spans, &outlined.gaps, outlined.bytes),
        (&line.spans, &line.gaps, line.bytes)
    );
    assert_eq!(
        archive.list_timelines(None).await.unwrap(),
        std::slice::from_ref(&line.timeline)
    );
    assert_eq!(
        archive.list_timelines(Some(&line.timeline)).await.unwrap(),
        []
    );
}

#[tokio::test]
async fn an_extended_outline_equals_a_new_one_until_a_gap_appears() {
    let dir = tempfile::tempdir().unwrap();
    let (archive, line) = archive(dir.path()).await;
    let known = archive.outline().unwrap();
    archive
        .put_segment(&line.timeline, piece(60, 70))
        .await
        .unwrap();
    let extended = archive.extend_outline(&known).unwrap().unwrap();
    let summary = |it: &TimelineEntry| (it.spans.clone(), it.gaps.clone(), it.bytes);
    assert_eq!(
        summary(&extended.timelines[0]),
        summary(&archive.outline().unwrap().timelines[0])
    );

    let file = snapshot(dir.path(), 80, Compression::Plain);
    archive
        .put_snapshot(&line.timeline, &file, time_of(80))
        .await
        .unwrap();
    assert!(archive.extend_outline(&extended).unwrap().is_none());
}

#[tokio::test]
async fn the_catalog_of_a_point_answers_like_the_whole_one() {
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().join("backup").display().to_string();
    let archive = Archive::open(&place, EncryptionKeys::default()).unwrap();
    let timeline = Timeline::begin(BEGIN);
    for zxid in [0, 1050, 2500, 3000, 4000, 5000] {
        let file = snapshot(dir.path(), zxid, Compression::Plain);
        archive
            .put_snapshot(&timeline, &file, time_of(zxid))
            .await
            .unwrap();
    }
    // A long segment that begins well before a snapshot covers 2600 to 2800. Nothing covers 3500 to 3600.
    let short = (0..5500)
        .step_by(100)
        .filter(|it| ![2600, 2700, 3500].contains(it));
    for (after, last) in short.map(|it| (it, it + 100)).chain([(2000, 2800)]) {
        archive
            .put_segment(&timeline, piece(after, last))
            .await
            .unwrap();
    }
    let whole = archive.catalog().await.unwrap();
    // Two chains may reach a point through different segments.
    let answer = |catalog: &Catalog, at, zxid: i64| {
        let chain = catalog.chain(&at, None).map_err(|it| it.to_string())?;
        let end = chain.pieces.last().unwrap_or(&chain.snapshot).upto();
        Ok::<_, String>((chain.snapshot.zxid(), end.min(zxid)))
    };
    for zxid in (-50..5600).step_by(50) {
        for at in [
            PointInTime::Zxid(zxid),
            PointInTime::Time(time_of(zxid) + 1),
        ] {
            let partial = archive.catalog_at(&at, None).unwrap();
            assert_eq!(answer(&partial, at, zxid), answer(&whole, at, zxid), "{at}");
            assert_eq!(
                answer(&partial, PointInTime::Latest, i64::MAX),
                Ok((5000, 5500))
            );
        }
    }
    let names = |at| {
        archive.catalog_at(&at, None).unwrap().timelines[0]
            .pieces
            .len()
    };
    assert_eq!(
        [PointInTime::Latest, PointInTime::Zxid(1150)].map(names),
        [7, 11]
    );
}

#[tokio::test]
async fn slices_have_every_object_and_each_gap_once() {
    let dir = tempfile::tempdir().unwrap();
    let (archive, line) = archive(dir.path()).await;
    let mut slices = Vec::new();
    let mut keep = |slice| {
        slices.push(slice);
        Ok(())
    };
    archive.visit_slices(&line, 2, &mut keep).unwrap();
    assert!(
        slices.len() > 3 && slices.iter().all(|it| it.pieces.len() <= 4),
        "{slices:#?}"
    );
    let gaps = slices.iter().flat_map(|it| &it.gaps);
    assert_eq!(
        Vec::from_iter(gaps.map(|it| (it.from, it.upto))),
        [(30, 40)]
    );
    let is_in_a_slice = |object: &BackupObject| {
        slices
            .iter()
            .any(|it| it.objects().any(|other| other == object))
    };
    assert!(line.objects().all(is_in_a_slice));
}

#[tokio::test]
async fn a_history_from_a_zxid_omits_what_precedes_its_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().join("backup").display().to_string();
    let archive = Archive::open(&place, EncryptionKeys::default()).unwrap();
    let timeline = Timeline::begin(BEGIN);
    for zxid in [0, 1050, 2500, 3000] {
        let file = snapshot(dir.path(), zxid, Compression::Plain);
        let put = archive.put_snapshot(&timeline, &file, time_of(zxid));
        put.await.unwrap();
    }
    let short = (0..2000).step_by(100).map(|after| (after, after + 100));
    for (after, last) in short.chain([(2000, 2900), (2900, 3100)]) {
        let put = archive.put_segment(&timeline, piece(after, last));
        put.await.unwrap();
    }
    let from = |zxid| {
        let history = History::select(&place, None, None, &PointInTime::Latest, Extent::From(zxid));
        let history = history.unwrap();
        let chain = history.chain(&PointInTime::Zxid(zxid)).unwrap();
        (chain.snapshot.zxid(), history.begins().count())
    };
    assert_eq!(
        [1049, 1050, 3001].map(from),
        [(0, 22), (1050, 14), (3000, 1)]
    );
    // The snapshot lies inside a long segment.
    assert_eq!(from(2600).0, 2500);
}
