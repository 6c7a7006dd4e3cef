//! Tests that a purge never makes a recoverable directory unrecoverable.

use crate::model::{edit, load, start};
use std::collections::BTreeSet;
use std::path::Path;
use zooid_store::files::FileSystem;
use zooid_store::purge::{Retention, purge, purge_before, verify};

fn names(files: &zooid_store::mem::MemFileSystem) -> BTreeSet<String> {
    let names = files.list(Path::new("/data/version-2")).unwrap();
    names.into_iter().map(|entry| entry.name).collect()
}

#[test]
fn section_12_what_java_keeps() {
    let (files, dirs) = load("rolled-logs");
    let purged = purge(&files, &dirs, 3, |snapshot| verify(&files, snapshot)).unwrap();
    let kept = [
        "log.2c",
        "log.49",
        "log.6c",
        "log.8b",
        "snapshot.47",
        "snapshot.6a",
        "snapshot.89",
    ];
    assert_eq!(names(&files), kept.map(String::from).into());
    assert_eq!((purged.oldest_kept, purged.removed.len()), (Some(0x47), 5));
    assert_eq!(start(&files, &dirs).unwrap().1.last_zxid, 0x98);
    // A second purge removes nothing: at least three snapshots are always retained.
    let again = purge(&files, &dirs, 1, |snapshot| verify(&files, snapshot)).unwrap();
    assert!(again.removed.is_empty());
}

#[test]
fn logs_are_retained_for_a_lagging_reader() {
    for needed in [1, 0x17, 0x2b, 0x2c, 0x2d, 0x60, 0x98] {
        let (files, dirs) = load("rolled-logs");
        let all: Vec<i64> = dirs
            .logs(&files)
            .unwrap()
            .iter()
            .map(|log| log.zxid)
            .collect();
        let holds = all.iter().rposition(|zxid| *zxid <= needed).unwrap();
        // Without a reader, everything before the third snapshot is removed.
        let first = holds.min(all.iter().position(|zxid| *zxid == 0x2c).unwrap());
        let good = |snapshot: &_| verify(&files, snapshot);
        purge_before(&files, &dirs, 3, Some(needed), good).unwrap();
        let left: Vec<i64> = dirs
            .logs(&files)
            .unwrap()
            .iter()
            .map(|log| log.zxid)
            .collect();
        assert_eq!(left, all[first..], "{needed:#x}");
    }
}

#[test]
fn one_snapshot_keeps_only_the_logs_that_may_follow_it() {
    let one = |needed| Retention::new(1, needed);
    // The retention, the snapshot that is damaged, and the oldest snapshot and log that remain.
    for (retention, damaged, oldest) in [
        (one(None), None, (0x89, 0x6c)),
        (one(None).with_covered_logs(0x89, 0x6c), None, (0x89, 0x8b)),
        (
            one(None).with_covered_logs(0x89, 0x6c),
            Some(0x89),
            (0x6a, 0x49),
        ),
        (
            one(Some(0x70)).with_covered_logs(0x89, 0x6c),
            None,
            (0x89, 0x6c),
        ),
        (one(Some(0x30)), None, (0x89, 0x2c)),
    ] {
        let (files, dirs) = load("rolled-logs");
        let list = || (dirs.snapshots(&files).unwrap(), dirs.logs(&files).unwrap());
        assert!(retention.removes_any(&list().0, &list().1));
        retention
            .purge(&files, &dirs, |file| Some(file.zxid) != damaged)
            .unwrap();
        let (snapshots, logs) = list();
        assert_eq!(
            (snapshots.last().unwrap().zxid, logs[0].zxid),
            oldest,
            "{retention:?}"
        );
        assert_eq!(retention.removes_any(&snapshots, &logs), damaged.is_some());
    }
}

#[test]
fn zookeeper_2420_bad_snapshots_do_not_count() {
    let (files, dirs) = load("rolled-logs");
    for name in ["snapshot.89", "snapshot.6a", "snapshot.47"] {
        edit(&files, &format!("/data/version-2/{name}"), |bytes| {
            bytes[400] ^= 4
        });
    }
    let before = names(&files);
    let purged = purge(&files, &dirs, 3, |snapshot| verify(&files, snapshot)).unwrap();
    assert_eq!(
        (purged.removed.len(), purged.bad.len(), purged.oldest_kept),
        (0, 3, Some(0))
    );
    assert_eq!(names(&files), before);
    for name in ["snapshot.2a", "snapshot.15", "snapshot.0"] {
        edit(&files, &format!("/data/version-2/{name}"), |bytes| {
            bytes[100] ^= 4
        });
    }
    let purged = purge(&files, &dirs, 3, |snapshot| verify(&files, snapshot)).unwrap();
    assert_eq!((purged.oldest_kept, names(&files)), (None, before));
}

#[test]
fn zookeeper_2574_recoverable_before_is_recoverable_after_each_step() {
    // Try every subset of corrupt snapshots, with a crash after each removed file.
    let all = [
        "snapshot.0",
        "snapshot.15",
        "snapshot.2a",
        "snapshot.47",
        "snapshot.6a",
        "snapshot.89",
    ];
    for bad in 0..1u32 << all.len() {
        let (files, dirs) = load("rolled-logs");
        for (i, name) in all.iter().enumerate() {
            if bad >> i & 1 == 1 {
                edit(&files, &format!("/data/version-2/{name}"), |bytes| {
                    bytes[100] ^= 4
                });
            }
        }
        let before = files.fork();
        let expected = start(&before, &dirs).map(|(model, _)| (model.snapshot, model.zxids));
        let purged = purge(&files, &dirs, 3, |snapshot| verify(&files, snapshot)).unwrap();
        for removed in purged.removed {
            before.remove(&removed).unwrap();
            let found = start(&before, &dirs).map(|(model, _)| (model.snapshot, model.zxids));
            assert_eq!(
                found.ok(),
                expected.as_ref().ok().cloned(),
                "{bad:b} {removed:?}"
            );
        }
    }
}

#[test]
fn names_that_do_not_parse_stay() {
    let (files, dirs) = load("rolled-logs");
    files.put("/data/version-2/log.foo", "mine");
    files.put("/data/version-2/snapshot.old", "mine");
    files.put(
        "/data/version-2/log.1.bak",
        files.get("/data/version-2/log.1").unwrap(),
    );
    purge(&files, &dirs, 3, |snapshot| verify(&files, snapshot)).unwrap();
    let left = names(&files);
    assert!(left.contains("log.foo") && left.contains("snapshot.old"));
    assert!(!left.contains("log.1.bak"));
}
