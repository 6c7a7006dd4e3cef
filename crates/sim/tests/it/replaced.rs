//! A leader's state, or its history, takes the place of a server's own: a crash at each operation of the
//! disk leaves the state before or the state after, and what the leader did not have stays somewhere.

use std::path::Path;
use std::sync::Arc;
use zooid_node::disk::{Disk, DiskStepResult, SnapshotFormat, write_snapshot};
use zooid_node::log::{Log, SnapshotPolicy};
use zooid_node::recover::Recovery;
use zooid_node::snapshot::SnapshotTask;
use zooid_node::transfer::{IncomingSnapshot, OutgoingSnapshot};
use zooid_node::{ClockReading, LogAppend, ServerState, Settings, disk_job};
use zooid_proto::txn::{CreateTxn, LogEntry, Txn, TxnHeader};
use zooid_sim::disk::{Crash, Disk as Platter, FaultyFileSystem};
use zooid_store::compact::{PendingCompaction, keep_only, staging_dirs};
use zooid_store::layout::ZxidFile;
use zooid_store::log::{LogOptions, LogWriter};
use zooid_store::recover::{RecoverOptions, recover};
use zooid_store::snapshot::Compression;
use zooid_store::truncate::finish_emptying;
use zooid_store::{DataDirs, FileSystem, StoreError};
use zooid_tree::{Tree, TreeOptions};
use zooid_zab::DiskOp;

const FORMAT: SnapshotFormat = SnapshotFormat {
    compression: Compression::Plain,
    last_zxid_section: true,
};

/// Transactions of an ensemble: each creates a node that is named after it.
pub(crate) fn entry(ensemble: &str, zxid: i64) -> Vec<u8> {
    let txn = Txn::Create(CreateTxn {
        path: format!("/{ensemble}-{zxid:x}").into(),
        data: Some(vec![7; 100].into()),
        acl: None,
        ephemeral: false,
        parent_cversion: -1,
    });
    let header = TxnHeader {
        client_id: 1,
        cxid: 1,
        zxid,
        time_ms: zxid + ensemble.len() as i64,
        kind: txn.kind(),
    };
    let mut payload = Vec::new();
    let digest = None;
    LogEntry {
        header,
        txn,
        digest,
    }
    .encode(&mut payload);
    payload
}

pub(crate) fn tree(ensemble: &str, zxids: impl IntoIterator<Item = i64>) -> Tree {
    let mut tree = Tree::new(TreeOptions::default());
    for zxid in zxids {
        apply(&mut tree, &entry(ensemble, zxid));
    }
    tree
}

pub(crate) fn apply(tree: &mut Tree, payload: &[u8]) {
    let entry = LogEntry::decode(payload).unwrap();
    tree.apply(&entry.header, &entry.txn, &mut ());
}

struct Server {
    shared: Arc<ServerState>,
    disk: Disk,
    token: u64,
}

fn dirs() -> DataDirs {
    DataDirs::new("/data", None)
}

/// What a directory gives: its nodes, by name, and the last zxid.
fn load(files: &dyn FileSystem, dirs: &DataDirs) -> Result<Tree, String> {
    finish_emptying(files, dirs).map_err(|error| error.to_string())?;
    let mut recovery = Recovery::new(&Settings::default(), |_| {});
    let recovered = recover(files, dirs, &RecoverOptions::default(), &mut recovery)
        .map_err(|error| error.to_string())?;
    let tree = recovery.finish().map_err(|error| error.to_string())?;
    recovered
        .repair_directory(files, dirs)
        .map_err(|error| error.to_string())?;
    Ok(tree.tree)
}

impl Server {
    fn start(files: &FaultyFileSystem) -> Server {
        let tree = load(files, &dirs()).unwrap();
        let files: Arc<dyn FileSystem> = Arc::new(files.clone());
        let last = tree.last_processed_zxid();
        let shared = Arc::new(ServerState::new(
            Settings::default(),
            tree,
            ClockReading::default(),
        ));
        let options = LogOptions {
            pre_alloc: 4096,
            ..LogOptions::default()
        };
        let writer = LogWriter::new(files.clone(), dirs().log_dir(), options, Some(last));
        let log = Log::new(writer, SnapshotPolicy::new(1000, None, 1));
        let disk = Disk::new(files, dirs(), shared.clone(), log, FORMAT);
        Server {
            shared,
            disk,
            token: 0,
        }
    }

    /// Does one operation; what it reported, its end last.
    fn ask(
        &mut self,
        op: DiskOp,
        incoming: Option<IncomingSnapshot<'static>>,
    ) -> Vec<DiskStepResult> {
        self.token += 1;
        self.disk
            .submit(disk_job(self.token, op), incoming.map(Box::new));
        self.finish()
    }

    fn finish(&mut self) -> Vec<DiskStepResult> {
        std::iter::from_fn(|| self.disk.step().unwrap()).collect()
    }

    /// Logs and applies transactions.
    fn log(&mut self, ensemble: &str, zxids: impl IntoIterator<Item = i64>) {
        for zxid in zxids {
            let payload = entry(ensemble, zxid);
            apply(&mut self.shared.tree.write(), &payload);
            self.token += 1;
            let payload = payload.into();
            self.disk.append(self.token, LogAppend { zxid, payload });
        }
        assert_eq!(
            self.finish().last(),
            Some(&DiskStepResult::Done(self.token))
        );
    }
}

/// The state of another server, as it comes in.
pub(crate) fn incoming(tree: Tree) -> IncomingSnapshot<'static> {
    receive(tree, IncomingSnapshot::new(&Settings::default()))
}

fn receive(tree: Tree, mut incoming: IncomingSnapshot<'static>) -> IncomingSnapshot<'static> {
    let from = ServerState::new(Settings::default(), tree, ClockReading::default());
    let mut outgoing = OutgoingSnapshot::begin(&from);
    let mut bytes = Vec::new();
    while outgoing.step(&from, 100, &mut bytes).unwrap() {}
    incoming.take(&bytes).unwrap();
    incoming
}

/// A server that has logged five transactions and a snapshot after the third.
fn with_data() -> FaultyFileSystem {
    let files = FaultyFileSystem::new(Platter::new(5, ["/data/version-2"]));
    let mut server = Server::start(&files);
    // The first snapshot of a new server, then one after the third transaction.
    server.ask(DiskOp::Keep { zxid: 0 }, None);
    server.log("ours", 1..=3);
    server.ask(DiskOp::Keep { zxid: 3 }, None);
    server.log("ours", 4..=5);
    files
}

fn names(tree: &Tree) -> Vec<String> {
    let root = tree.get("/").unwrap();
    let mut names: Vec<String> = root.children().map(str::to_owned).collect();
    names.sort();
    names
}

/// Returns the state in each directory of preserved data.
fn kept(files: &FaultyFileSystem) -> Vec<Result<Vec<String>, String>> {
    let entries = files.list(Path::new("/data")).unwrap();
    let entries = entries
        .iter()
        .filter(|entry| entry.name.starts_with("zooid-replaced."));
    entries
        .map(|dir| {
            let dirs = DataDirs::new(Path::new("/data").join(&dir.name), None);
            load(files, &dirs).map(|tree| names(&tree))
        })
        .collect()
}

/// Lets `change` happen to a server with data, and looks at what a crash at each operation leaves. Either
/// the old state is still there, or the new one is and, where `keeps`, the old one is preserved.
fn crash_everywhere(keeps: bool, change: impl Fn(&mut Server)) {
    crash_everywhere_on(with_data(), keeps, change);
}

fn crash_everywhere_on(files: FaultyFileSystem, keeps: bool, change: impl Fn(&mut Server)) {
    let before = names(&load(&files, &dirs()).unwrap());
    let mut server = Server::start(&files);
    files.record();
    change(&mut server);
    let mut moments = files.take_boundaries();
    assert!(!moments.is_empty());
    moments.push(files.disk());
    let after = names(&server.shared.tree.read());
    assert_ne!(before, after);
    let mut seen = (0, 0);
    for (n, moment) in moments.iter().enumerate() {
        let ways = (0..20).map(Crash::Power);
        let all = [Crash::Kill, Crash::PowerNothingKept, Crash::PowerAllKept];
        for how in all.into_iter().chain(ways) {
            let files = FaultyFileSystem::new(moment.crash(how));
            let state = match load(&files, &dirs()) {
                Ok(tree) => names(&tree),
                Err(error) => panic!("{how:?} before operation {n}: {error}"),
            };
            if state == before {
                seen.0 += 1;
                continue;
            }
            assert_eq!(state, after, "{how:?} before operation {n}");
            seen.1 += 1;
            let kept = kept(&files);
            let whole = kept.iter().any(|kept| kept.as_ref() == Ok(&before));
            assert_eq!(whole, keeps, "{how:?} before operation {n}: {kept:?}");
        }
    }
    assert!(seen.0 > 0 && seen.1 > 0, "{seen:?}");
}

#[test]
fn an_empty_leader_does_not_take_the_only_copy() {
    let empty = 0x1_0000_0000;
    crash_everywhere(true, |server| {
        let mut theirs = tree("theirs", []);
        theirs.set_last_processed_zxid(empty);
        let op = DiskOp::InstallSnapshot { zxid: empty };
        let steps = server.ask(op, Some(incoming(theirs)));
        assert_eq!(steps.last(), Some(&DiskStepResult::Done(server.token)));
    });
}

#[test]
fn another_history_does_not_take_the_only_copy() {
    crash_everywhere(true, |server| {
        let zxid = 0x1_0000_0004;
        let op = DiskOp::InstallSnapshot { zxid };
        server.ask(op, Some(incoming(tree("theirs", 0x1_0000_0001..=zxid))));
    });
}

#[test]
fn a_server_that_was_away_keeps_nothing() {
    crash_everywhere(false, |server| {
        let op = DiskOp::InstallSnapshot { zxid: 9 };
        server.ask(op, Some(incoming(tree("ours", 1..=9))));
    });
}

#[test]
fn a_spooled_snapshot_preserves_only_another_history() {
    for (keeps, ensemble) in [(false, "ours"), (true, "theirs")] {
        crash_everywhere(keeps, |server| {
            let files = server.disk.files().clone();
            let spooled = IncomingSnapshot::spooled(&Settings::default(), files, &dirs()).unwrap();
            let incoming = receive(tree(ensemble, 1..=9), spooled);
            server.ask(DiskOp::InstallSnapshot { zxid: 9 }, Some(incoming));
        });
    }
}

#[test]
fn an_end_that_was_never_committed_is_not_kept() {
    crash_everywhere(false, |server| {
        let steps = server.ask(DiskOp::Truncate { zxid: 4 }, None);
        assert_eq!(steps.last(), Some(&DiskStepResult::Done(server.token)));
    });
}

#[test]
fn data_without_a_way_back_are_kept() {
    crash_everywhere(true, |server| {
        // The oldest snapshot is newer.
        let steps = server.ask(DiskOp::Truncate { zxid: 2 }, None);
        assert_eq!(
            steps.last(),
            Some(&DiskStepResult::CannotTruncate(server.token))
        );
    });
}

#[test]
fn data_beyond_the_in_flight_window_is_preserved() {
    let files = FaultyFileSystem::new(Platter::new(5, ["/data/version-2"]));
    let mut server = Server::start(&files);
    server.ask(DiskOp::Keep { zxid: 0 }, None);
    server.log("ours", 1..=3);
    // What a snapshot covers was committed.
    snapshot(&server, &files).unwrap();
    server.log("ours", 4..=5);
    drop(server);
    crash_everywhere_on(files, true, |server| {
        let steps = server.ask(DiskOp::Truncate { zxid: 2 }, None);
        assert_eq!(steps.last(), Some(&DiskStepResult::Done(server.token)));
    });
}

/// A snapshot as the server takes them while it serves.
fn snapshot(server: &Server, files: &FaultyFileSystem) -> Result<ZxidFile, StoreError> {
    let (shared, files) = (&server.shared, Arc::new(files.clone()));
    let mut task = SnapshotTask::begin(shared, files, &dirs().snap_dir(), Compression::Plain)?;
    while task.step(shared, 100)? {}
    task.finish(shared, true)
}

#[test]
fn a_snapshot_of_a_replaced_state_gets_no_name() {
    let files = with_data();
    let mut server = Server::start(&files);
    let shared = server.shared.clone();
    let begun = SnapshotTask::begin(
        &shared,
        Arc::new(files.clone()),
        &dirs().snap_dir(),
        Compression::Plain,
    );
    let mut task = begun.unwrap();
    while task.step(&shared, 100).unwrap() {}
    let op = DiskOp::InstallSnapshot { zxid: 3 };
    server.ask(op, Some(incoming(tree("theirs", 1..=3))));
    assert!(matches!(
        task.finish(&shared, true),
        Err(StoreError::Superseded)
    ));
    assert_eq!(
        names(&load(&files, &dirs()).unwrap()),
        names(&tree("theirs", 1..=3))
    );
}

/// Returns what each kind of crash leaves, before each operation of `change` and after the last.
fn crashes(files: &FaultyFileSystem, change: impl FnOnce()) -> Vec<FaultyFileSystem> {
    files.record();
    change();
    let mut moments = files.take_boundaries();
    moments.push(files.disk());
    let ways = || {
        (0..2)
            .map(Crash::Power)
            .chain([Crash::Kill, Crash::PowerNothingKept])
    };
    let crashed = moments
        .iter()
        .flat_map(|moment| ways().map(|how| moment.crash(how)));
    crashed.map(FaultyFileSystem::new).collect()
}

#[test]
fn a_compaction_survives_two_crashes_at_any_step() {
    let (files, scratch) = (with_data(), Path::new("/scratch"));
    files.create_dirs(scratch).unwrap();
    files.sync_dir(Path::new("/")).unwrap();
    let shared = Server::start(&files).shared;
    let expected = names(&shared.tree.read());
    let resume = |files: &FaultyFileSystem| {
        // A release that ignores the marker refuses the directory, or finds all of the data.
        if let Ok(tree) = load(&FaultyFileSystem::new(files.disk()), &dirs()) {
            assert_eq!(names(&tree), expected);
        }
        if let Some(pending) = PendingCompaction::find(files, &dirs()).unwrap() {
            pending.finish(files, &dirs(), scratch).unwrap();
            assert_eq!(dirs().logs(files).unwrap(), []);
        }
    };
    let crashed = crashes(&files, || {
        let staging = staging_dirs(scratch, 7);
        files.create_dirs(&staging.snap_dir()).unwrap();
        let staged =
            write_snapshot(&(Arc::new(files.clone()) as _), &staging, &shared, FORMAT).unwrap();
        PendingCompaction::begin(&files, &dirs(), &staged, 7).unwrap();
        let marker = Path::new("/data/version-2/snapshot.5.zooid-compact1-0000000000000007");
        assert!(files.stat(marker).unwrap().is_some());
        resume(&files);
    });
    assert!(
        crashed
            .iter()
            .any(|files| load(&FaultyFileSystem::new(files.disk()), &dirs()).is_err())
    );
    for files in &crashed {
        for files in crashes(files, || resume(files)) {
            resume(&files);
            assert_eq!(names(&load(&files, &dirs()).unwrap()), expected);
        }
    }
}

#[test]
fn a_compaction_in_place_survives_a_crash_at_any_step() {
    let files = with_data();
    let server = Server::start(&files);
    let compact = || keep_only(&files, &dirs(), &snapshot(&server, &files).unwrap()).unwrap();
    for files in crashes(&files, compact) {
        assert_eq!(
            names(&load(&files, &dirs()).unwrap()),
            names(&server.shared.tree.read())
        );
    }
    assert_eq!(dirs().logs(&files).unwrap(), []);
}

#[test]
fn a_log_is_released_only_when_it_is_closed_and_covered() {
    let files = with_data();
    let mut server = Server::start(&files);
    let covered = |server: &Server| {
        server
            .disk
            .release_covered_logs(&dirs().logs(&files).unwrap())
    };
    server.log("ours", 6..=7);
    snapshot(&server, &files).unwrap();
    assert_eq!(covered(&server), Some((7, 4)), "log.6 is open");
    server.log("ours", 8..=9);
    assert_eq!(server.disk.roll_for_snapshot().unwrap(), 9);
    assert_eq!(covered(&server), Some((7, 4)), "log.6 has later entries");
    assert!(server.disk.needed_log_bytes() > 0);
    snapshot(&server, &files).unwrap();
    assert_eq!(
        (covered(&server), server.disk.needed_log_bytes()),
        (Some((9, 6)), 0)
    );
}

#[test]
fn scrubbing_closes_a_purged_log() {
    let files = with_data();
    let mut server = Server::start(&files);
    server.log("ours", 6..=500);
    let scrubbed = |purges: bool| {
        let mut total = 0;
        zooid_node::scrub::verify_files(&files, &server.shared, &mut |bytes| {
            if purges && total == 0 {
                files.remove(Path::new("/data/version-2/log.6")).unwrap();
            }
            total += bytes;
            true
        });
        total
    };
    assert!(scrubbed(false) > 70_000);
    assert!(scrubbed(true) < 70_000);
    assert!(!server.shared.storage.scrub_stats().needs_repair);
}
