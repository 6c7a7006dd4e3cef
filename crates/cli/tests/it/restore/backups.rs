//! Builds backups from data directories, and runs `zooid restore` on them.

use std::path::Path;

use zooid_backup::{Archive, EncryptionKeys, LogSegment, Timeline};
use zooid_store::log_reader::LogReader;
use zooid_store::{DataDirs, OsFileSystem};

use crate::restore::servers::{run, zooid};

/// Stores the snapshots and the log of a stopped server as one timeline.
pub(crate) async fn back_up(data: &Path, location: &Path) {
    back_up_as(
        data,
        location,
        &Timeline::begin(1_790_000_000_000),
        |_, _| {},
    )
    .await;
}

/// Stores each log file as one segment. `edit` may change a transaction, given its zxid and payload.
pub(crate) async fn back_up_as(
    data: &Path,
    location: &Path,
    timeline: &Timeline,
    edit: impl Fn(i64, &mut [u8]),
) {
    let archive = Archive::open(location.to_str().expect("text"), EncryptionKeys::default())
        .expect("a location");
    let dirs = DataDirs::new(data, None);
    let snapshots = dirs.snapshots(&OsFileSystem).expect("readable");
    for snapshot in &snapshots {
        archive
            .put_snapshot(timeline, snapshot, 0)
            .await
            .expect("a stored snapshot");
    }
    let mut position = snapshots.last().expect("every server has a snapshot").zxid;
    for log in dirs.logs(&OsFileSystem).expect("readable") {
        let mut segment = LogSegment::new(position);
        let mut log = LogReader::open(&OsFileSystem, &log.path, usize::MAX).expect("a log");
        while let Some(entry) = log.next_entry().expect("an intact log") {
            let mut payload = entry.payload.to_vec();
            edit(entry.zxid, &mut payload);
            segment.push(&payload).expect("in order");
            position = entry.zxid;
        }
        if !segment.is_empty() {
            archive
                .put_segment(timeline, segment)
                .await
                .expect("a stored segment");
        }
    }
}

/// Restores into a data directory.
pub(crate) fn restore(location: &Path, data: &Path, words: &[&str]) -> (Option<i32>, String) {
    run(zooid()
        .args(["restore", "--backup"])
        .arg(location)
        .arg("--data-dir")
        .arg(data)
        .args(words))
}
