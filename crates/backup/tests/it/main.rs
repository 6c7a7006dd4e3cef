//! Tests backups against real storage locations.

mod checkpoints;
mod clones;
mod lineage;
mod listings;
mod retention;
mod support;

use support::{BEGIN, piece, snapshot, time_of, zxids};
use zooid_backup::{
    Archive, BackupError, EncryptionKeys, PointInTime, Retention, Timeline, TimelineCheckpoint,
};
use zooid_proto::Compression;
use zooid_store::DataDirs;

/// Creates a backup with snapshots at 0 and 10, and the log up to 30 in overlapping segments.
async fn filled(dir: &std::path::Path) -> (Archive, Timeline) {
    let archive = Archive::open(
        dir.join("backup").to_str().unwrap(),
        EncryptionKeys::default(),
    )
    .unwrap();
    let timeline = Timeline::begin(BEGIN);
    for (zxid, compression) in [(0, Compression::Plain), (10, Compression::Gz)] {
        let file = snapshot(dir, zxid, compression);
        let put = archive.put_snapshot(&timeline, &file, time_of(zxid));
        put.await.unwrap();
    }
    for (after, last) in [(0, 7), (5, 12), (12, 20), (20, 30)] {
        let put = archive.put_segment(&timeline, piece(after, last));
        put.await.unwrap();
    }
    let mark = TimelineCheckpoint {
        zxid: 30,
        time_ms: time_of(40),
        restorable_ms: time_of(40),
        member: "1".to_owned(),
    };
    archive.write_checkpoint(&timeline, &mark).await.unwrap();
    (archive, timeline)
}

#[tokio::test]
async fn any_point_in_time_restores_to_a_data_directory() {
    let dir = tempfile::tempdir().unwrap();
    let (archive, timeline) = filled(dir.path()).await;
    let catalog = archive.catalog().await.unwrap();
    assert_eq!(catalog.foreign, [""; 0]);
    let line = &catalog.timelines[0];
    assert_eq!((line.timeline.clone(), line.gaps.len()), (timeline, 0));
    let span = line.spans[0];
    assert_eq!((span.from, span.upto, span.upto_ms), (0, 30, time_of(40)));

    for (at, from, last) in [
        (PointInTime::Latest, 10, 30),
        (PointInTime::Zxid(30), 10, 30),
        (PointInTime::Zxid(10), 10, 10),
        (PointInTime::Zxid(9), 0, 9),
        (PointInTime::Zxid(0), 0, 0),
        (PointInTime::Time(time_of(6)), 0, 6),
        (PointInTime::Time(time_of(6) + 999), 0, 6),
        (PointInTime::Time(time_of(35)), 10, 30),
    ] {
        let out = tempfile::tempdir().unwrap();
        let dirs = DataDirs::new(out.path(), None);
        let chain = catalog.chain(&at, None).unwrap();
        let unpacked = archive.unpack(&chain, &dirs).await.unwrap();
        assert_eq!(unpacked.zxid, last, "{at}");
        assert_eq!(unpacked.transactions, (last - from) as u64);
        assert_eq!(zxids(&dirs), (from + 1..=last).collect::<Vec<_>>());
        let snapshots = dirs.snapshots(&zooid_store::OsFileSystem).unwrap();
        assert_eq!(snapshots[0].zxid, from);
        // Existing data is never overwritten.
        let again = archive.unpack(&chain, &dirs).await;
        assert!(matches!(again, Err(BackupError::Usage(_))));
    }
    for at in [PointInTime::Zxid(31), PointInTime::Time(time_of(41))] {
        let error = catalog.chain(&at, None).unwrap_err().to_string();
        assert!(error.contains("ends with"), "{error}");
    }
}

#[tokio::test]
async fn an_encrypted_backup_needs_its_key() {
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().join("backup");
    let open = |keys| Archive::open(place.to_str().unwrap(), keys).unwrap();
    let (secret, public) = EncryptionKeys::generate();
    let keys = [&secret, &public, &EncryptionKeys::generate().0].map(|text| {
        let file = dir.path().join("key");
        std::fs::write(&file, text).unwrap();
        EncryptionKeys::read(Some(&file)).unwrap()
    });
    let [secret, public, other] = keys;
    let timeline = Timeline::begin(BEGIN);
    // A server has only the public key.
    let server = open(public.clone());
    let file = snapshot(dir.path(), 0, Compression::Plain);
    let put = server.put_snapshot(&timeline, &file, BEGIN).await.unwrap();
    assert!(put.name().ends_with(".zst.age"), "{}", put.name());
    server.put_segment(&timeline, piece(0, 5)).await.unwrap();
    let catalog = server.catalog().await.unwrap();
    let chain = catalog.chain(&PointInTime::Latest, None).unwrap();
    for (keys, what) in [
        (EncryptionKeys::default(), "--key-file"),
        (public, "--key-file"),
        (other, "another key"),
    ] {
        let out = tempfile::tempdir().unwrap();
        let dirs = DataDirs::new(out.path(), None);
        let error = open(keys).unpack(&chain, &dirs).await.unwrap_err();
        let error = error.to_string();
        assert!(error.contains(what), "{error}");
    }
    let out = tempfile::tempdir().unwrap();
    let dirs = DataDirs::new(out.path(), None);
    open(secret).unpack(&chain, &dirs).await.unwrap();
    assert_eq!(zxids(&dirs), [1, 2, 3, 4, 5]);
}

#[tokio::test]
async fn a_corrupt_object_is_reported_and_earlier_points_restore() {
    let dir = tempfile::tempdir().unwrap();
    let (archive, _) = filled(dir.path()).await;
    let catalog = archive.catalog().await.unwrap();
    let line = &catalog.timelines[0];
    let rotten = line.pieces.iter().find(|piece| piece.upto() == 20).unwrap();
    let path = dir.path().join("backup").join(rotten.name());
    let mut bytes = std::fs::read(&path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 0x10;
    std::fs::write(&path, bytes).unwrap();
    let restore = |catalog: &zooid_backup::Catalog, at| {
        let chain = catalog.chain(&at, None).unwrap();
        let out = tempfile::tempdir().unwrap();
        let archive = archive.clone();
        async move {
            let dirs = DataDirs::new(out.path(), None);
            let unpacked = archive.unpack(&chain, &dirs).await;
            (unpacked, zxids(&dirs), out)
        }
    };
    let (unpacked, _, _out) = restore(&catalog, PointInTime::Latest).await;
    match unpacked.unwrap_err() {
        BackupError::Damaged { name, .. } => assert!(name.ends_with(&rotten.name()), "{name}"),
        other => panic!("{other}"),
    }
    assert!(archive.check(rotten).is_err());
    let rest = catalog.without(&[rotten.name()]);
    assert_eq!(rest.timelines[0].spans[0].upto, 12);
    let (unpacked, zxids, _out) = restore(&rest, PointInTime::Zxid(12)).await;
    assert_eq!((unpacked.unwrap().zxid, zxids), (12, vec![11, 12]));
}

#[tokio::test]
async fn retention_removes_old_objects_and_keeps_the_newest_chain() {
    let dir = tempfile::tempdir().unwrap();
    let (archive, _) = filled(dir.path()).await;
    let catalog = archive.catalog().await.unwrap();
    let now = time_of(50);
    assert_eq!(catalog.outdated(&Retention::default(), now), []);
    let keep = Retention {
        age_ms: Some(1),
        snapshots: Some(1),
    };
    let old = catalog.outdated(&keep, now);
    let names: Vec<i64> = old.iter().map(|stored| stored.upto()).collect();
    assert_eq!(names, [0, 7]);
    archive.remove(&old).await.unwrap();
    archive.remove(&old).await.unwrap();
    let catalog = archive.catalog().await.unwrap();
    assert!(catalog.chain(&PointInTime::Latest, None).is_ok());
    assert_eq!(catalog.timelines[0].spans[0].from, 10);
}

#[tokio::test]
async fn the_last_mark_names_the_superseding_timeline() {
    let dir = tempfile::tempdir().unwrap();
    let (archive, timeline) = filled(dir.path()).await;
    assert!(!archive.catalog().await.unwrap().timelines[0].is_continued());
    let mark = archive.read_checkpoint(&timeline).await.unwrap().unwrap();
    let other = Timeline::begin(BEGIN);
    let put = archive
        .write_final_checkpoint(&timeline, &mark, &other)
        .await;
    put.unwrap();
    assert_eq!(
        archive.read_checkpoint(&timeline).await.unwrap(),
        Some(mark)
    );
    assert!(archive.catalog().await.unwrap().timelines[0].is_continued());
}

/// Later releases must be able to read every variant of format 1, using samples that a server
/// wrote.
#[tokio::test]
async fn format_1_samples_are_readable() {
    let samples = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata");
    let keys = EncryptionKeys::read(Some(&std::path::Path::new(samples).join("key.txt"))).unwrap();
    let archive = Archive::open(&format!("{samples}/format-1"), keys).unwrap();
    let catalog = archive.catalog().await.unwrap();
    assert_eq!(catalog.foreign, [""; 0]);
    for stored in catalog.timelines.iter().flat_map(|line| line.objects()) {
        archive.check(stored).unwrap();
    }
    for (name, from, last) in [("plain", 0, 7), ("zstd", 3, 9), ("encrypted", 5, 12)] {
        let timeline: Timeline = name.parse().unwrap();
        let chain = catalog
            .chain(&PointInTime::Latest, Some(&timeline))
            .unwrap();
        let out = tempfile::tempdir().unwrap();
        let dirs = DataDirs::new(out.path(), None);
        let unpacked = archive.unpack(&chain, &dirs).await.unwrap();
        assert_eq!((unpacked.zxid, unpacked.time_ms), (last, time_of(last)));
        assert_eq!(zxids(&dirs), (from + 1..=last).collect::<Vec<_>>());
        let mark = archive.read_checkpoint(&timeline).await.unwrap().unwrap();
        assert_eq!((mark.zxid, mark.time_ms), (last, time_of(last) + 500));
    }
}
