//! Tests truncation, and recovery from a crash during it.

use crate::model::{load, start};
use std::path::Path;
use zooid_store::files::FileSystem;
use zooid_store::log::MAX_PAYLOAD;
use zooid_store::mem::MemFileSystem;
use zooid_store::truncate::{finish_emptying, remove_all, truncate};
use zooid_store::{DataDirs, StoreError};

fn cut(files: &MemFileSystem, dirs: &DataDirs, zxid: i64) -> Result<i64, StoreError> {
    truncate(files, dirs, zxid, MAX_PAYLOAD).map(|done| done.base)
}

#[test]
fn zookeeper_1549_a_newer_snapshot_does_not_bring_back_what_was_taken_back() {
    let (files, dirs) = load("standalone-snapshot");
    assert_eq!(cut(&files, &dirs, 0x20).unwrap(), 0);
    let (model, recovered) = start(&files, &dirs).unwrap();
    assert_eq!((model.snapshot, recovered.last_zxid), (Some(0), 0x20));
    assert_eq!(model.zxids, (1..=0x20).collect::<Vec<_>>());
    let left: Vec<_> = dirs
        .logs(&files)
        .unwrap()
        .into_iter()
        .map(|log| log.zxid)
        .collect();
    assert_eq!(left, [1]);
    // Repeating the truncation has no effect.
    assert_eq!(cut(&files, &dirs, 0x20).unwrap(), 0);
}

#[test]
fn every_zxid_of_the_fixtures_can_be_the_last() {
    for (fixture, range) in [("standalone-snapshot", 1..=0x40), ("rolled-logs", 1..=0x98)] {
        for zxid in range {
            let (files, dirs) = load(fixture);
            cut(&files, &dirs, zxid).unwrap();
            let (model, recovered) = start(&files, &dirs).unwrap();
            assert_eq!(recovered.last_zxid, zxid, "{fixture}");
            assert!(model.snapshot.unwrap() <= zxid);
            assert_eq!(model.zxids.last().copied().or(model.snapshot), Some(zxid));
        }
    }
}

#[test]
fn a_fuzzy_snapshot_with_later_effects_is_removed() {
    // snapshot.28a holds effects up to 0x2ac, and no older one is left.
    let (files, dirs) = load("fuzzy-snapshot");
    let before = files.contents();
    let refused = cut(&files, &dirs, 0x29a).unwrap_err().to_string();
    assert!(refused.contains("no good snapshot"), "{refused}");
    assert_eq!(files.contents(), before);
    cut(&files, &dirs, 0x2ac).unwrap();
    assert_eq!(start(&files, &dirs).unwrap().1.last_zxid, 0x2ac);
}

#[test]
fn a_zxid_that_is_not_there_changes_nothing() {
    for (fixture, zxid) in [
        ("corrupt-zxid-gap", 0x1d),
        ("standalone-snapshot", 0x41),
        ("standalone-snapshot", 0x1_0000_0001),
        ("standalone-gz", 0x37),
    ] {
        let (files, dirs) = load(fixture);
        let before = files.contents();
        assert!(cut(&files, &dirs, zxid).is_err(), "{fixture}");
        assert_eq!(files.contents(), before, "{fixture}");
    }
}

#[test]
fn corruption_fails_before_the_truncation_point_and_is_removed_after_it() {
    let (files, dirs) = load("corrupt-crc-middle");
    assert!(cut(&files, &dirs, 0x20).is_err());
    cut(&files, &dirs, 0x1e).unwrap();
    assert_eq!(start(&files, &dirs).unwrap().1.last_zxid, 0x1e);
    let (files, dirs) = load("corrupt-zxid-gap");
    cut(&files, &dirs, 0x1c).unwrap();
    assert_eq!(start(&files, &dirs).unwrap().1.last_zxid, 0x1c);
    assert!(
        files
            .stat(Path::new("/data/version-2/log.1f"))
            .unwrap()
            .is_none()
    );
}

#[test]
fn an_interrupted_removal_completes_unless_another_server_has_written() {
    let marker = "/data/version-2/zooid-emptying";
    let (files, dirs) = load("rolled-logs");
    // Build the marker's contents from a copy in which the last removal did not happen.
    let listing = {
        let logs = dirs.logs(&files).unwrap();
        let snapshots = dirs.snapshots(&files).unwrap();
        let line = |file: &zooid_store::layout::ZxidFile| {
            let name = file.path.file_name().unwrap().to_str().unwrap().to_owned();
            format!("{name} {}\n", file.len)
        };
        logs.iter().chain(&snapshots).map(line).collect::<String>()
    };
    files.remove(Path::new("/data/version-2/log.8b")).unwrap();
    files.put(marker, listing);
    let other = files.fork();
    finish_emptying(&files, &dirs).unwrap();
    assert!(dirs.logs(&files).unwrap().is_empty() && dirs.snapshots(&files).unwrap().is_empty());
    assert_eq!(files.get(marker), None);
    // Java was started on the remaining files and has written more.
    other.put("/data/version-2/log.8b", "something new");
    let before = dirs.logs(&other).unwrap();
    finish_emptying(&other, &dirs).unwrap();
    assert_eq!(dirs.logs(&other).unwrap(), before);
    assert_eq!(other.get(marker), None);
    remove_all(&other, &dirs).unwrap();
    assert!(dirs.logs(&other).unwrap().is_empty());
}
