//! Builds snapshots and log segments with minimal transactions.

use std::path::Path;
use std::sync::Arc;
use zooid_backup::LogSegment;
use zooid_proto::Compression;
use zooid_proto::records::StatPersisted;
use zooid_store::layout::{ZxidFile, log_name};
use zooid_store::log::{LogBatch, header};
use zooid_store::log_reader::LogReader;
use zooid_store::snapshot::{SnapshotNode, SnapshotWriter};
use zooid_store::{DataDirs, OsFileSystem};

/// The time of zxid 0.
pub(crate) const BEGIN: i64 = 1_790_000_000_000;

/// Returns the time of a zxid, at one transaction per second.
pub(crate) fn time_of(zxid: i64) -> i64 {
    BEGIN + zxid * 1000
}

/// A transaction without effect.
pub(crate) fn payload(zxid: i64) -> Vec<u8> {
    let mut payload = vec![0; 12];
    payload.extend(zxid.to_be_bytes());
    payload.extend(time_of(zxid).to_be_bytes());
    payload.extend((-1_i32).to_be_bytes());
    payload.extend((-101_i32).to_be_bytes());
    payload
}

/// Creates a segment with the transactions in `(after, last]`.
pub(crate) fn piece(after: i64, last: i64) -> LogSegment {
    let mut piece = LogSegment::new(after);
    for zxid in after + 1..=last {
        piece.push(&payload(zxid)).unwrap();
    }
    piece
}

/// Writes a snapshot that contains only the root.
pub(crate) fn snapshot(dir: &Path, zxid: i64, compression: Compression) -> ZxidFile {
    let files = Arc::new(OsFileSystem);
    let (sessions, acls) = (std::iter::empty(), std::iter::empty());
    let mut writer = SnapshotWriter::create(files, dir, zxid, compression, sessions, acls).unwrap();
    let root = SnapshotNode {
        path: "".into(),
        data: None,
        acl_id: -1,
        stat: StatPersisted::default(),
    };
    writer.node(&root).unwrap();
    writer.finish(None, None).unwrap()
}

/// Returns the zxids in the logs of a data directory.
pub(crate) fn zxids(dirs: &DataDirs) -> Vec<i64> {
    let mut found = Vec::new();
    for log in dirs.logs(&OsFileSystem).unwrap() {
        let mut log = LogReader::open(&OsFileSystem, &log.path, usize::MAX).unwrap();
        while let Some(entry) = log.next_entry().unwrap() {
            assert_eq!(entry.payload, payload(entry.zxid));
            found.push(entry.zxid);
        }
    }
    found
}

/// Creates a data directory with a snapshot at 0 and a log up to `last`.
pub(crate) fn data_dir(dir: &Path, last: i64) -> DataDirs {
    let dirs = DataDirs::new(dir, None);
    std::fs::create_dir_all(dirs.snap_dir()).unwrap();
    snapshot(&dirs.snap_dir(), 0, Compression::Plain);
    let mut log = LogBatch::new(usize::MAX);
    (1..=last).for_each(|zxid| log.push(&payload(zxid)).unwrap());
    let bytes = [&header()[..], log.bytes()].concat();
    std::fs::write(dirs.log_dir().join(log_name(1)), bytes).unwrap();
    dirs
}
