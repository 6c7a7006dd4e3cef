//! Compares point-in-time queries with data directories that Apache ZooKeeper wrote.

use crate::{
    HistoryEvent, Node, NodeChange, Segment, SegmentItem, Sources, Storage, Transaction, TreeAt,
};
use std::path::Path;
use zooid_backup::{Archive, EncryptionKeys, LogSegment, PointInTime, Timeline};
use zooid_proto::provenance::Provenance;
use zooid_proto::records::Acl;
use zooid_proto::txn::{LogEntry, Txn, TxnHeader};
use zooid_proto::zxid::make;
use zooid_store::log::{LogBatch, LogOptions, LogWriter};
use zooid_store::log_reader::LogReader;
use zooid_store::{DataDirs, OsFileSystem, record};

fn java(fixture: &str) -> Sources {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testdata/java-3.9.5");
    Sources {
        data_dir: Some(root.join(fixture)),
        ..Sources::default()
    }
}

/// Each zxid whose digest Java wrote, with that digest.
fn digests(sources: &Sources) -> Vec<(i64, i64)> {
    let mut all = Vec::new();
    for log in DataDirs::new(sources.data_dir.clone().unwrap(), None)
        .logs(&OsFileSystem)
        .unwrap()
    {
        let mut reader = LogReader::open(&OsFileSystem, &log.path, i32::MAX as usize).unwrap();
        while let Some(entry) = reader.next_entry().unwrap() {
            let decoded = LogEntry::decode(entry.payload).unwrap();
            all.extend(
                decoded
                    .digest
                    .map(|digest| (entry.zxid, digest.tree_digest)),
            );
        }
    }
    all
}

#[test]
fn the_tree_at_each_zxid_has_the_digest_that_java_wrote() {
    for fixture in [
        "standalone-all/data",
        "rolled-logs/data",
        "ensemble/s2/data",
    ] {
        let sources = java(fixture);
        let digests = digests(&sources);
        assert!(digests.len() > 30, "{fixture}");
        for (zxid, digest) in digests {
            let found = sources.tree_at(&PointInTime::Zxid(zxid)).unwrap();
            assert_eq!(
                (found.zxid, found.tree.digest()),
                (zxid, digest),
                "{fixture} at 0x{zxid:x}"
            );
        }
    }
}

#[test]
fn each_change_starts_from_the_previous_state_of_its_node() {
    type ExpectedNodes =
        std::collections::HashMap<String, Option<(Option<Vec<u8>>, Vec<Acl<'static>>)>>;
    for fixture in [
        "standalone-all/data",
        "fuzzy-snapshot/data",
        "ensemble/s3/data",
    ] {
        let mut known = ExpectedNodes::new();
        let mut last = 0;
        let content = |node: &Option<Node>| {
            let node = node.as_ref()?;
            Some((node.data.clone(), node.acl.clone()))
        };
        let visitor = &mut |event: HistoryEvent<'_, '_>| {
            let HistoryEvent::Transaction(transaction) = event else {
                panic!("a gap: {event:?}");
            };
            assert!(transaction.header.zxid > last);
            last = transaction.header.zxid;
            // Servers update quota statistics without a transaction.
            let counted = |node: &&NodeChange| node.path.ends_with("/zookeeper_stats");
            for change in transaction.nodes.iter().filter(|node| !counted(node)) {
                if let Some(known) = known.get(&change.path) {
                    assert_eq!(*known, content(&change.before), "{}", change.path);
                }
                known.insert(change.path.clone(), content(&change.after));
            }
            Ok(())
        };
        let sources = java(fixture);
        sources
            .walk(
                &PointInTime::Zxid(0),
                &PointInTime::Latest,
                &|_| true,
                visitor,
            )
            .unwrap();
        let TreeAt { tree, zxid, .. } = sources.tree_at(&PointInTime::Latest).unwrap();
        assert_eq!(zxid, last);
        assert!(known.len() > 20);
        for (path, node) in known {
            assert_eq!(content(&Node::at(&tree, &path)), node, "{path}");
        }
    }
}

/// Backs up a directory's first snapshot and the logs with the given indexes.
fn store(dirs: &DataDirs, logs: &[usize], location: &Path) -> Timeline {
    let archive = Archive::open(location.to_str().unwrap(), EncryptionKeys::default()).unwrap();
    let archive = archive.without_compression();
    let timeline = Timeline::begin(1);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap();
    let first = dirs.snapshots(&OsFileSystem).unwrap().pop().unwrap();
    let mut after = first.zxid;
    runtime
        .block_on(archive.put_snapshot(&timeline, &first, 1))
        .unwrap();
    for (at, log) in dirs.logs(&OsFileSystem).unwrap().iter().enumerate() {
        let mut piece = LogSegment::new(after);
        let mut reader = LogReader::open(&OsFileSystem, &log.path, i32::MAX as usize).unwrap();
        while let Some(entry) = reader.next_entry().unwrap() {
            piece.push(entry.payload).unwrap();
            after = entry.zxid;
        }
        if logs.contains(&at) {
            runtime
                .block_on(archive.put_segment(&timeline, piece))
                .unwrap();
        }
    }
    timeline
}

#[test]
fn the_backup_fills_gaps_in_the_directory() {
    let complete = java("rolled-logs/data");
    let dirs = DataDirs::new(complete.data_dir.clone().unwrap(), None);
    let dir = tempfile::tempdir().unwrap();
    let location = dir.path().join("backup");
    store(&dirs, &[0, 2, 3], &location);
    // The directory is missing the first log, which the server has purged, and the third one.
    let inner = dir.path().join("data/version-2");
    std::fs::create_dir_all(&inner).unwrap();
    let logs = dirs.logs(&OsFileSystem).unwrap();
    for (_, log) in logs
        .iter()
        .enumerate()
        .filter(|(at, _)| ![0, 2].contains(at))
    {
        std::fs::copy(&log.path, inner.join(log.path.file_name().unwrap())).unwrap();
    }
    let location = location.to_str().map(str::to_owned);
    let both = Sources {
        data_dir: Some(dir.path().join("data")),
        backup: location.clone(),
        ..Sources::default()
    };
    let list = |sources: &Sources, upto| {
        let mut all = Vec::new();
        let each = &mut |transaction: &Transaction<'_>| {
            all.push((transaction.header.zxid, transaction.nodes.clone()));
            Ok(())
        };
        transactions(sources, upto, each).map(|()| all)
    };
    let wanted = list(&complete, PointInTime::Latest).unwrap();
    assert!(wanted.len() > 100);
    assert_eq!(list(&both, PointInTime::Latest).unwrap(), wanted);
    for (zxid, digest) in digests(&complete) {
        let tree = both.tree_at(&PointInTime::Zxid(zxid)).unwrap().tree;
        assert_eq!(tree.digest(), digest, "0x{zxid:x}");
    }
    // The backup alone ends before its gap.
    let alone = Sources {
        backup: location,
        ..Sources::default()
    };
    let end = logs[1].zxid - 1;
    assert_eq!(alone.tree_at(&PointInTime::Latest).unwrap().zxid, end);
    assert_eq!(
        list(&alone, PointInTime::Latest).unwrap().last().unwrap().0,
        end
    );
}

#[test]
fn a_truncated_segment_is_reported() {
    let dirs = DataDirs::new(java("rolled-logs/data").data_dir.unwrap(), None);
    let dir = tempfile::tempdir().unwrap();
    store(&dirs, &[0], dir.path());
    let mut below = vec![dir.path().to_owned()];
    while let Some(path) = below.pop() {
        if path.is_dir() {
            let inside = std::fs::read_dir(&path).unwrap();
            below.extend(inside.map(|entry| entry.unwrap().path()));
        } else if path
            .file_name()
            .unwrap()
            .to_str()
            .unwrap()
            .starts_with("log.")
        {
            let file = std::fs::File::options().write(true).open(&path).unwrap();
            file.set_len(file.metadata().unwrap().len() - 9).unwrap();
        }
    }
    let cut = Sources {
        backup: dir.path().to_str().map(str::to_owned),
        ..Sources::default()
    };
    let error = cut.tree_at(&PointInTime::Latest).unwrap_err().to_string();
    assert!(
        error.contains("is damaged: it ends with zxid 0x"),
        "{error}"
    );
}

#[test]
fn a_zxid_before_a_restore_is_found_in_the_older_timeline() {
    let dirs = DataDirs::new(java("rolled-logs/data").data_dir.unwrap(), None);
    let dir = tempfile::tempdir().unwrap();
    store(&dirs, &[0, 1, 2], dir.path());
    // The new history has no more than the first log.
    store(&dirs, &[0], dir.path());
    let stored = Sources {
        backup: dir.path().to_str().map(str::to_owned),
        ..Sources::default()
    };
    let zxid = dirs.logs(&OsFileSystem).unwrap()[2].zxid;
    assert_eq!(stored.tree_at(&PointInTime::Zxid(zxid)).unwrap().zxid, zxid);
}

#[test]
fn the_history_of_a_restored_server_spans_two_timelines() {
    let complete = java("rolled-logs/data");
    let dirs = DataDirs::new(complete.data_dir.clone().unwrap(), None);
    let dir = tempfile::tempdir().unwrap();
    let location = dir.path().join("backup");
    let before = store(&dirs, &[0, 1, 2], &location);
    store(&dirs, &[3, 4, 5], &location);
    let data = dir.path().join("data");
    std::fs::create_dir_all(data.join("version-2")).unwrap();
    let newest = dirs.logs(&OsFileSystem).unwrap().pop().unwrap();
    let name = newest.path.file_name().unwrap();
    std::fs::copy(&newest.path, data.join("version-2").join(name)).unwrap();
    let both = Sources {
        data_dir: Some(data.clone()),
        backup: location.to_str().map(str::to_owned),
        ..Sources::default()
    };
    let (zxid, digest) = digests(&complete)[3];
    assert!(both.tree_at(&PointInTime::Zxid(zxid)).is_ok());
    // With two candidates, only the record of the restore decides.
    store(&dirs, &[0], &location);
    assert!(both.tree_at(&PointInTime::Zxid(zxid)).is_err());
    let record = format!("{{\"timeline\": \"{before}\"}}");
    std::fs::write(data.join(zooid_backup::RESTORED), record).unwrap();
    let tree = both.tree_at(&PointInTime::Zxid(zxid)).unwrap().tree;
    assert_eq!(tree.digest(), digest);
    let mut count = 0;
    let each = &mut |_: &Transaction<'_>| {
        count += 1;
        Ok(())
    };
    transactions(&both, PointInTime::Latest, each).unwrap();
    assert!(count >= digests(&complete).len());
}

#[test]
fn a_time_that_a_clock_passed_twice_is_rejected() {
    // The clock is set back within a log file, or across a restart.
    for files in [
        &[&[100, 900, 200, 1000][..]][..],
        &[&[100], &[900], &[200, 1000]],
    ] {
        let dir = tempfile::tempdir().unwrap();
        let dirs = empty_directory(dir.path());
        let mut zxids = 1..;
        for times in files {
            write_log(&dirs, times.iter().copied().zip(&mut zxids));
        }
        let sources = Sources {
            data_dir: Some(dir.path().to_owned()),
            ..Sources::default()
        };
        let at = |time_ms| {
            sources
                .tree_at(&PointInTime::Time(time_ms))
                .map(|found| found.zxid)
        };
        assert_eq!(
            [150, 950, 2000].map(|time_ms| at(time_ms).unwrap()),
            [1, 3, 4]
        );
        let error = at(500).unwrap_err().to_string();
        assert!(error.contains("--at 0x1 or --at 0x3"), "{error}");
    }
}

#[test]
fn a_lost_epoch_is_a_gap() {
    let dir = tempfile::tempdir().unwrap();
    let dirs = empty_directory(dir.path());
    let [first, lost, last] = [1, 2, 3].map(|epoch| make(epoch, 1));
    for zxid in [first, lost, last] {
        write_log(&dirs, [(0, zxid)]);
    }
    let mut provenance = Provenance::default();
    let mut log = LogReader::open(
        &OsFileSystem,
        &dirs.logs(&OsFileSystem).unwrap()[2].path,
        100,
    )
    .unwrap();
    provenance
        .timeline
        .observe(lost, last, log.next_entry().unwrap().unwrap().payload);
    record::rewrite(&OsFileSystem, &dirs, &provenance, last).unwrap();
    let storage = Storage::of_server(&dirs, None);
    let gaps = |segments: &[Segment]| {
        let (mut gaps, mut upto) = (Vec::new(), last);
        for segment in segments {
            let visit = &mut |item: SegmentItem<'_>| {
                if let SegmentItem::GapBefore(zxid) = item {
                    gaps.push(zxid);
                }
            };
            segment.read(upto, visit).unwrap();
            upto = segment.after();
        }
        gaps
    };
    let sources = Sources {
        data_dir: Some(dir.path().to_owned()),
        ..Sources::default()
    };
    let walk = || transactions(&sources, PointInTime::Latest, &mut |_| Ok(()));
    let listed = storage.local_segments().unwrap();
    assert_eq!(gaps(&listed), [0; 0]);
    walk().unwrap();

    std::fs::remove_file(&dirs.logs(&OsFileSystem).unwrap()[1].path).unwrap();
    assert_eq!(gaps(&listed).first(), Some(&last));
    assert_eq!(gaps(&storage.local_segments().unwrap()), [last]);
    walk().unwrap_err();
}

/// Creates a data directory with the snapshot of an empty tree.
fn empty_directory(path: &Path) -> DataDirs {
    let fixture = DataDirs::new(java("rolled-logs/data").data_dir.unwrap(), None);
    let first = fixture.snapshots(&OsFileSystem).unwrap().pop().unwrap();
    let dirs = DataDirs::new(path, None);
    std::fs::create_dir(dirs.snap_dir()).unwrap();
    std::fs::copy(&first.path, dirs.snap_dir().join("snapshot.0")).unwrap();
    dirs
}

/// Writes a log file that creates a session for each time and zxid.
fn write_log(dirs: &DataDirs, txns: impl IntoIterator<Item = (i64, i64)>) {
    let mut batch = LogBatch::default();
    for (time_ms, zxid) in txns {
        let txn = Txn::CreateSession { timeout_ms: 4000 };
        let header = TxnHeader {
            client_id: zxid,
            cxid: 0,
            zxid,
            time_ms,
            kind: txn.kind(),
        };
        let entry = LogEntry {
            header,
            txn,
            digest: None,
        };
        batch.push_with(|out| entry.encode(out)).unwrap();
    }
    let options = LogOptions {
        pre_alloc: 4096,
        ..LogOptions::default()
    };
    let files = std::sync::Arc::new(OsFileSystem);
    let mut log = LogWriter::new(files, dirs.log_dir(), options, None);
    log.write(&batch).unwrap();
    log.sync().unwrap();
}

/// Visits every transaction from the start of the history, and fails if any is missing.
fn transactions(
    sources: &Sources,
    upto: PointInTime,
    each: &mut dyn FnMut(&Transaction<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let start = sources.walk(
        &PointInTime::Zxid(0),
        &upto,
        &|_| true,
        &mut |event| match event {
            HistoryEvent::Transaction(transaction) => each(transaction),
            HistoryEvent::Gap { after, upto } => anyhow::bail!("gap ({after:#x}, {upto:#x}]"),
        },
    )?;
    anyhow::ensure!(start.is_none(), "the history starts at {start:x?}");
    Ok(())
}

#[test]
fn the_oldest_snapshot_is_one_that_the_log_continues() {
    let files = &zooid_store::OsFileSystem;
    let fixture = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../testdata/java-3.9.5/rolled-logs/data"
    );
    let root = tempfile::tempdir().unwrap();
    let (source, copy) = (
        DataDirs::new(fixture, None),
        DataDirs::new(root.path(), None),
    );
    let (logs, snapshots) = (
        source.logs(files).unwrap(),
        source.snapshots(files).unwrap(),
    );
    std::fs::create_dir(copy.snap_dir()).unwrap();
    for file in logs[1..]
        .iter()
        .chain([&snapshots[0], snapshots.last().unwrap()])
    {
        let name = file.path.file_name().unwrap();
        std::fs::copy(&file.path, copy.snap_dir().join(name)).unwrap();
    }
    let oldest = Storage::of_server(&copy, None).oldest_local_snapshot(0);
    assert_eq!(oldest.unwrap(), Some(snapshots[0].zxid));
}

/// Selects each path in turn, in each depth, and compares what is promised with the whole tree.
#[test]
fn a_selection_has_the_same_nodes_as_the_whole_tree() {
    use crate::{Depth, Selection};
    let mut omitted = 0;
    for fixture in ["standalone-all/data", "ensemble/s2/data"] {
        let sources = java(fixture);
        let digests = digests(&sources);
        for (zxid, _) in digests.iter().step_by(digests.len() / 12) {
            let at = PointInTime::Zxid(*zxid);
            let whole = sources.tree_at(&at).unwrap().tree;
            let paths: Vec<String> = whole.by_last_change().map(|node| node.path()).collect();
            for path in paths.iter().take(25) {
                for depth in [Depth::Node, Depth::Children, Depth::Subtree] {
                    let selection = Selection::of(path, depth).strict();
                    let part = sources.selected_at(&at, &selection).unwrap().tree;
                    omitted += whole.len() - part.len();
                    let is_promised = |other: &&String| {
                        zooid_tree::visit::is_below(path, other)
                            || depth == Depth::Subtree && zooid_tree::visit::is_below(other, path)
                    };
                    let context = format!("{fixture} at {zxid:#x}, {path} {depth:?}");
                    for other in paths.iter().filter(is_promised) {
                        assert_eq!(
                            Node::at(&part, other),
                            Node::at(&whole, other),
                            "{other}: {context}"
                        );
                    }
                    if depth > Depth::Node {
                        let stat = |tree: &zooid_tree::Tree| tree.get(path).unwrap().stat();
                        assert_eq!(stat(&part), stat(&whole), "{context}");
                    }
                }
            }
        }
    }
    assert!(omitted > 1000, "only {omitted} nodes were left out");
}

#[test]
fn a_member_replays_only_within_its_budget() {
    use crate::{BudgetExceeded, Query, Record, ReplayBudget, ReplaySource, SizeLimit};
    use std::time::{Duration, Instant};
    let sources = java("standalone-all/data");
    let (digests, dirs) = (digests(&sources), sources.dirs().unwrap());
    let last_logged = |nodes, seconds, committed| {
        let size = SizeLimit {
            nodes,
            bytes: i64::MAX,
        };
        let deadline = Instant::now() + Duration::from_secs(seconds);
        let source = ReplaySource::of_member(
            &dirs,
            ReplayBudget::new(size, deadline, committed, true).into(),
            usize::MAX,
        );
        let query = Query::Log {
            path: "/".to_owned(),
            is_recursive: true,
            since: PointInTime::Zxid(0),
            until: PointInTime::Latest,
            max_count: None,
            only_deletions: false,
        };
        let mut last = 0;
        let result = source.run(&query, None, &mut |record| {
            if let Record::Transaction(transaction) = record {
                last = transaction.zxid;
            }
            Ok(())
        });
        result
            .map(|_| last)
            .map_err(|error| error.downcast::<BudgetExceeded>().unwrap())
    };
    let middle = digests[digests.len() / 2].0;
    assert!(last_logged(usize::MAX, 600, i64::MAX).unwrap() > middle);
    assert!((1..=middle).contains(&last_logged(usize::MAX, 600, middle).unwrap()));
    assert_eq!(
        last_logged(usize::MAX, 0, i64::MAX),
        Err(BudgetExceeded::Time)
    );
    // The first limit rejects the snapshot, and the second the nodes that the log adds.
    for nodes in [1, 8] {
        assert_eq!(last_logged(nodes, 600, i64::MAX), Err(BudgetExceeded::Size));
    }
}

#[test]
fn the_newest_changes_are_those_of_the_whole_log() {
    use crate::{Query, ReplaySource};
    let mut cut = 0;
    for fixture in [
        "standalone-all/data",
        "rolled-logs/data",
        "ensemble/s2/data",
    ] {
        let sources = java(fixture);
        for (count, only_deletions) in [1, 2, 7, 30, 1000]
            .into_iter()
            .flat_map(|count| [(count, false), (count, true)])
        {
            let mut newest = |max_count| {
                let (since, until) = (PointInTime::Zxid(0), PointInTime::Latest);
                let query = Query::Log {
                    path: "/".to_owned(),
                    is_recursive: true,
                    since,
                    until,
                    max_count,
                    only_deletions,
                };
                let mut records = Vec::new();
                let summary = ReplaySource::of_files(&sources).run(&query, None, &mut |record| {
                    records.push(record);
                    Ok(())
                });
                cut += usize::from(summary.unwrap().is_cut);
                // A leader writes `/zookeeper/config` without a transaction, so its old value depends on the snapshot.
                for record in &mut records {
                    if let crate::Record::Transaction(found) = record {
                        found
                            .nodes
                            .retain(|node| node.path != zooid_proto::path::CONFIG);
                    }
                }
                records.split_off(records.len().saturating_sub(count))
            };
            assert_eq!(
                newest(Some(count)),
                newest(None),
                "{fixture} {count} {only_deletions}"
            );
        }
    }
    assert!(cut > 12, "{cut}");
}
