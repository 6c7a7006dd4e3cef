//! Tests timelines to which two ensembles have written.

use zooid_backup::{Archive, BackupObject, LogSegment, PointInTime, Retention};
use zooid_store::DataDirs;

use crate::filled;
use crate::support::{payload, piece, time_of};

/// Creates a segment of a clone whose transactions differ after `shared`.
fn clone_piece(after: i64, shared: i64, last: i64) -> LogSegment {
    let mut piece = LogSegment::new(after);
    for zxid in after + 1..=last {
        let mut payload = payload(zxid);
        let time_ms = time_of(zxid) + i64::from(zxid > shared);
        payload[20..28].copy_from_slice(&time_ms.to_be_bytes());
        piece.push(&payload).unwrap();
    }
    piece
}

async fn restore_latest(archive: &Archive) -> Result<i64, String> {
    let out = tempfile::tempdir().unwrap();
    let catalog = archive.catalog().await.unwrap();
    let chain = catalog.chain(&PointInTime::Latest, None).unwrap();
    let dirs = DataDirs::new(out.path(), None);
    let unpacked = archive.unpack(&chain, &dirs).await;
    unpacked.map(|it| it.zxid).map_err(|it| it.to_string())
}

#[tokio::test]
async fn contradicting_segments_end_the_restorable_range_until_one_is_removed() {
    for clones_last in [32, 33, 35] {
        let dir = tempfile::tempdir().unwrap();
        let (archive, timeline) = filled(dir.path()).await;
        let mut stored = Vec::new();
        for segment in [
            clone_piece(30, 30, clones_last),
            piece(30, 33),
            piece(33, 40),
        ] {
            stored.push(archive.put_segment(&timeline, segment).await.unwrap());
        }
        assert_eq!(restore_latest(&archive).await, Ok(30));

        // Retention must not take either segment for a merged copy of the other.
        let line = archive.catalog().await.unwrap().timelines.remove(0);
        let pruned = archive.prune(&line, Retention::default(), i64::MAX).await;
        assert_eq!(pruned.unwrap().removed, 0);
        let conflicts = line.conflicts().into_iter().map(BackupObject::upto);
        assert_eq!(conflicts.sum::<i64>(), clones_last + 33);

        archive.remove(&stored[..1]).await.unwrap();
        assert_eq!(restore_latest(&archive).await, Ok(40));
    }
}

#[tokio::test]
async fn a_contradiction_that_the_names_hide_fails_the_replay() {
    let dir = tempfile::tempdir().unwrap();
    let (archive, timeline) = filled(dir.path()).await;
    for segment in [clone_piece(30, 31, 35), piece(30, 33), piece(33, 40)] {
        archive.put_segment(&timeline, segment).await.unwrap();
    }
    let error = restore_latest(&archive).await.unwrap_err();
    assert!(error.contains("two ensembles wrote"), "{error}");
}
