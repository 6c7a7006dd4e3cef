//! Tests the append-only checkpoints of a location that forbids overwriting.

use std::fs;

use zooid_backup::{Retention, TimelineCheckpoint};

use crate::filled;
use crate::support::piece;

#[tokio::test]
async fn format_1_is_read_and_continued() {
    let dir = tempfile::tempdir().unwrap();
    let (archive, timeline) = filled(dir.path()).await;
    let checkpoints = dir.path().join(format!("backup/checkpoints-1/{timeline}"));
    fs::create_dir_all(&checkpoints).unwrap();
    fs::write(dir.path().join("backup/immutable-1"), "flag").unwrap();
    for (name, time_ms) in [
        ("ffffffffffffffff-0000000a", 7),
        ("fffffffffffffffe-0000000b", 5),
    ] {
        let sample = format!(r#"{{"member":"2","time_ms":{time_ms},"zxid":"0x1e"}}"#);
        fs::write(checkpoints.join(name), sample).unwrap();
    }
    // The order does not depend on the clock.
    let read = archive.read_checkpoint(&timeline).await.unwrap().unwrap();
    assert_eq!((read.member.as_str(), read.time_ms), ("2", 5));

    let next = TimelineCheckpoint { time_ms: 3, ..read };
    archive.write_checkpoint(&timeline, &next).await.unwrap();
    let mut names = fs::read_dir(&checkpoints)
        .unwrap()
        .map(|entry| entry.unwrap().file_name());
    assert!(names.any(|name| name.to_string_lossy().starts_with("fffffffffffffffd-")));

    // The segments that a merged one covers are still locked.
    archive.put_segment(&timeline, piece(12, 30)).await.unwrap();
    let line = archive.catalog().await.unwrap().timelines.remove(0);
    assert_eq!(line.mark, Some(next));
    let pruned = archive.prune(&line, Retention::default(), i64::MAX).await;
    assert_eq!(pruned.unwrap().removed, 0);
}
