//! Tests that retention survives damaged objects and wrong clocks.

use std::path::Path;

use zooid_backup::{Archive, BackupObject, EncryptionKeys, Retention, Timeline, TimelineEntry};
use zooid_proto::Compression;

use crate::support::{BEGIN, piece, snapshot, time_of};

const DAY_MS: i64 = 86_400_000;

const ONE_SNAPSHOT: Retention = Retention {
    age_ms: None,
    snapshots: Some(1),
};

/// Creates a timeline with a snapshot and a segment for every ten transactions below `last`.
async fn archive(dir: &Path, keys: EncryptionKeys, last: i64) -> (Archive, Timeline) {
    let archive = Archive::open(dir.join("backup").to_str().unwrap(), keys).unwrap();
    let timeline = Timeline::begin(BEGIN);
    for zxid in (0..last).step_by(10) {
        let file = snapshot(dir, zxid, Compression::Plain);
        archive
            .put_snapshot(&timeline, &file, time_of(zxid))
            .await
            .unwrap();
        archive
            .put_segment(&timeline, piece(zxid, zxid + 10))
            .await
            .unwrap();
    }
    (archive, timeline)
}

async fn line(archive: &Archive) -> TimelineEntry {
    archive.catalog().await.unwrap().timelines.remove(0)
}

/// Prunes, and returns the first restorable zxid and the number of damaged objects.
async fn prune(archive: &Archive, keep: Retention, now_ms: i64) -> (i64, usize) {
    let pruned = archive.prune(&line(archive).await, keep, now_ms).await;
    (
        line(archive).await.spans[0].from,
        pruned.unwrap().damaged.len(),
    )
}

fn flip_last_byte(dir: &Path, stored: &BackupObject) {
    let path = dir.join("backup").join(stored.name());
    let mut bytes = std::fs::read(&path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(path, bytes).unwrap();
}

#[tokio::test]
async fn a_damaged_snapshot_does_not_replace_an_intact_one() {
    let (secret, public) = EncryptionKeys::generate();
    for key in [None, Some(secret), Some(public)] {
        let dir = tempfile::tempdir().unwrap();
        let key_file = key.as_ref().map(|key| {
            std::fs::write(dir.path().join("key"), key).unwrap();
            dir.path().join("key")
        });
        let keys = EncryptionKeys::read(key_file.as_deref()).unwrap();
        let (archive, timeline) = archive(dir.path(), keys, 30).await;
        let newest = line(&archive).await.snapshots.remove(2);
        flip_last_byte(dir.path(), &newest);
        assert_eq!(prune(&archive, ONE_SNAPSHOT, time_of(30)).await, (10, 1));
        flip_last_byte(dir.path(), &newest);
        assert_eq!(prune(&archive, ONE_SNAPSHOT, time_of(30)).await, (20, 0));
        if key.is_some() {
            let checksums = dir.path().join(format!("backup/checksums-1/{timeline}"));
            let files: Vec<_> = std::fs::read_dir(checksums).unwrap().flatten().collect();
            assert_eq!(files.len(), 1);
            let stored = std::fs::read(dir.path().join("backup").join(newest.name())).unwrap();
            let format_1 = format!("{:08x} {}\n", crc32fast::hash(&stored), stored.len());
            assert_eq!(std::fs::read_to_string(files[0].path()).unwrap(), format_1);
        }
    }
}

#[tokio::test]
async fn a_damaged_merged_segment_does_not_replace_its_parts() {
    let dir = tempfile::tempdir().unwrap();
    let (archive, timeline) = archive(dir.path(), EncryptionKeys::default(), 20).await;
    let merged = archive.put_segment(&timeline, piece(0, 20)).await.unwrap();
    for (damaged, segments) in [(1, 3), (0, 1)] {
        flip_last_byte(dir.path(), &merged);
        let pruned = prune(&archive, Retention::default(), BEGIN + DAY_MS).await;
        assert_eq!(pruned, (0, damaged));
        assert_eq!(line(&archive).await.pieces.len(), segments);
    }
}

#[tokio::test]
async fn a_clock_jump_expires_at_most_a_tenth_of_the_period() {
    let dir = tempfile::tempdir().unwrap();
    let (archive, timeline) = archive(dir.path(), EncryptionKeys::default(), 200).await;
    // 100 transactions, at one per second.
    let keep = Retention {
        age_ms: Some(100_000),
        snapshots: None,
    };
    assert_eq!(prune(&archive, keep, time_of(200)).await, (100, 0));
    let jumped = time_of(200) + 40 * DAY_MS;
    assert_eq!(prune(&archive, keep, jumped).await, (110, 0));
    // The server also stores a snapshot while its clock is wrong.
    let file = snapshot(dir.path(), 200, Compression::Plain);
    archive
        .put_snapshot(&timeline, &file, jumped)
        .await
        .unwrap();
    assert_eq!(prune(&archive, keep, jumped).await, (110, 0));
}
