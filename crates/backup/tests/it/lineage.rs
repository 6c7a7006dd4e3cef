//! Tests ancestry checks, and reading a backup from a directory whose history was cut.

use zooid_backup::lineage::Ancestry::{Ahead, Ancestor, Diverged, Unknown};
use zooid_backup::lineage::{HistoryPosition, LINEAGE, Lineage, TimelineFork, TxnFingerprint};
use zooid_backup::{BackupLogItem, History, PointInTime, RESTORED};
use zooid_proto::Compression;
use zooid_proto::zxid::make;
use zooid_store::DataDirs;

use crate::filled;
use crate::support::{data_dir, payload, snapshot};

const EPOCH: i64 = 0x10_0000;

/// Starts a new timeline as a restore does.
fn fork(dirs: &DataDirs, last_zxid: i64, epoch: i64) {
    Lineage::record_fork(dirs, TimelineFork { last_zxid, epoch }).unwrap();
    snapshot(&dirs.snap_dir(), make(epoch, 0), Compression::Plain);
}

#[test]
fn positions_are_classified_across_two_forks() {
    let dir = tempfile::tempdir().unwrap();
    let dirs = data_dir(dir.path(), 8);
    fork(&dirs, 8, EPOCH);
    fork(&dirs, make(EPOCH + 1, 5), 2 * EPOCH);
    let (lineage, head) = (Lineage::read(&dirs).unwrap(), make(2 * EPOCH + 1, 3));
    for (zxid, expected) in [
        (0, Ancestor),
        (8, Ancestor),
        (9, Diverged),
        (make(EPOCH - 1, 1), Diverged),
        (make(EPOCH, 0), Ancestor),
        (make(EPOCH + 1, 5), Ancestor),
        (make(EPOCH + 1, 6), Diverged),
        (head, Ancestor),
        (head + 1, Ahead),
    ] {
        assert_eq!(lineage.check_zxid(zxid, head), expected, "{zxid:#x}");
    }
}

#[test]
fn a_position_before_an_unrecorded_fork_is_unknown() {
    let dir = tempfile::tempdir().unwrap();
    let dirs = data_dir(dir.path(), 8);
    let lineage = Lineage::read(&dirs).unwrap();
    assert_eq!(lineage.check_zxid(5, make(9, 1)), Ancestor);
    assert_eq!(lineage.check_zxid(5, make(EPOCH, 1)), Unknown);
    // The parent timeline was itself the result of a restore.
    fork(&dirs, make(EPOCH, 4), 2 * EPOCH);
    let (lineage, head) = (Lineage::read(&dirs).unwrap(), make(2 * EPOCH, 1));
    assert_eq!(lineage.check_zxid(5, head), Unknown);
    assert_eq!(lineage.check_zxid(make(EPOCH, 4), head), Ancestor);
}

#[test]
fn an_interrupted_fork_abandons_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let dirs = data_dir(dir.path(), 8);
    let (last_zxid, epoch) = (4, EPOCH);
    Lineage::record_fork(&dirs, TimelineFork { last_zxid, epoch }).unwrap();
    assert_eq!(Lineage::read(&dirs).unwrap().check_zxid(6, 8), Ancestor);
}

#[test]
fn a_fingerprint_detects_a_reused_zxid() {
    let dir = tempfile::tempdir().unwrap();
    let lineage = Lineage::read(&data_dir(dir.path(), 8)).unwrap();
    let check = |zxid, of| {
        let fingerprint = TxnFingerprint::of(&payload(of));
        let position = HistoryPosition { zxid, fingerprint };
        assert_eq!(position.to_string().parse(), Ok(position));
        lineage.check(&position, 10).unwrap()
    };
    let found = [check(5, 5), check(5, 6), check(9, 9), check(11, 11)];
    assert_eq!(found, [Ancestor, Diverged, Unknown, Ahead]);
    assert_eq!("0x1a".parse(), Ok(HistoryPosition::from(0x1a)));
    assert!("0x1a-5".parse::<HistoryPosition>().is_err());
}

#[test]
fn format_1_is_stable_and_other_content_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let dirs = data_dir(dir.path(), 8);
    fork(&dirs, 8, EPOCH);
    let sample = "{\"format\":1,\"forks\":[{\"last_zxid\":\"0x8\",\"epoch\":1048576}]}\n";
    let path = dir.path().join(LINEAGE);
    assert_eq!(std::fs::read_to_string(&path).unwrap(), sample);
    for text in ["", &sample.replace(":1,", ":2,")] {
        std::fs::write(&path, text).unwrap();
        assert!(Lineage::read(&dirs).is_err(), "{text}");
    }
}

#[test]
fn the_fork_of_an_earlier_release_is_derived_from_the_restore_marker() {
    let dir = tempfile::tempdir().unwrap();
    let dirs = data_dir(dir.path(), 8);
    snapshot(&dirs.snap_dir(), make(EPOCH, 0), Compression::Plain);
    let marker = r#"{"at": "0x8", "from": "backup", "timeline": "t",
        "files": [["snapshot.10000000000000", 9], ["snapshot.0", 9], ["log.1", 9]]}"#;
    std::fs::write(dir.path().join(RESTORED), marker).unwrap();
    let (last_zxid, epoch) = (8, EPOCH);
    let lineage = Lineage::read(&dirs).unwrap();
    assert_eq!(lineage.forks(), [TimelineFork { last_zxid, epoch }]);
}

#[tokio::test]
async fn history_ends_an_old_timeline_inside_a_segment() {
    let dir = tempfile::tempdir().unwrap();
    filled(dir.path()).await;
    let dirs = data_dir(&dir.path().join("data"), 8);
    fork(&dirs, 8, EPOCH);
    let place = dir.path().join("backup").display().to_string();
    let history = History::open(&place, None, Some(&dirs), &PointInTime::Latest).unwrap();
    let snapshots: Vec<i64> = history.snapshots().iter().map(|one| one.zxid()).collect();
    assert_eq!(snapshots, [0]);
    let (mut segments, mut position) = (history.segments(), 0);
    while let BackupLogItem::Entry(zxid) = segments.advance(position, i64::MAX).unwrap() {
        position = zxid;
    }
    assert_eq!(position, 8);
}

#[test]
fn the_timeline_shows_lost_writes_and_overrides_an_unused_fork() {
    let dir = tempfile::tempdir().unwrap();
    let dirs = data_dir(dir.path(), 8);
    fork(&dirs, 8, EPOCH + 9);
    let (last, head) = (make(EPOCH + 1, 20), make(EPOCH + 10, 1));
    let mut timeline = zooid_proto::timeline::Timeline::default();
    timeline.record_fork(8, EPOCH);
    timeline.observe(last, head, &payload(1));
    let lineage = Lineage::new(&dirs, timeline).unwrap();
    let found = [8, 9, last, last + 1].map(|zxid| lineage.check_zxid(zxid, head));
    assert_eq!(found, [Ancestor, Diverged, Ancestor, Diverged]);
}
