//! Startup, preservation and scrubbing on damaged, stale and rearranged directories.

use crate::replaced::{apply, entry, incoming, tree};
use std::path::Path;
use std::sync::Arc;
use zooid_node::disk::Disk;
use zooid_node::log::{Log, SnapshotPolicy};
use zooid_node::snapshot::SnapshotTask;
use zooid_node::startup::{self, Redundancy, StartupError, StartupOptions};
use zooid_node::{ClockReading, LogAppend, ServerState, Settings, disk_job, scrub};
use zooid_proto::provenance::{Position, Provenance, RecoveryCause};
use zooid_sim::disk::{Crash, Disk as Platter, FaultyFileSystem};
use zooid_store::log::{LogOptions, LogWriter};
use zooid_store::snapshot::Compression;
use zooid_store::{DataDirs, FileSystem, kept};
use zooid_zab::{DataOrigin, DiskOp, PeerSettings};

const E1: i64 = 1 << 32;
const E2: i64 = 2 << 32;
const E3: i64 = 3 << 32;
const COMMITTED: i64 = E2 + 8;
const LAST: i64 = E2 + 10;
const OLD_LOG: &str = "/logs/version-2/log.100000001";
const LOG: &str = "/logs/version-2/log.200000001";
const SNAPSHOT: &str = "/data/version-2/snapshot.0";
const CURRENT: &str = "/data/version-2/currentEpoch";
const ACCEPTED: &str = "/data/version-2/acceptedEpoch";
const RECORD: &str = "/data/version-2/zooid-record";
const LOG_RECORD: &str = "/logs/version-2/zooid-record";

type Files = FaultyFileSystem;
type Change = fn(&Files);

fn dirs() -> DataDirs {
    DataDirs::new("/data", Some("/logs".into()))
}

fn member() -> StartupOptions {
    StartupOptions::new(Redundancy::Replicated, 0)
}

fn java() -> StartupOptions {
    let mut options = member();
    options.keeps_record = false;
    options
}

struct Server {
    shared: Arc<ServerState>,
    disk: Disk,
}

impl Server {
    fn try_start(files: &Files, options: &StartupOptions) -> Result<Server, StartupError> {
        let (files, settings): (Arc<dyn FileSystem>, _) =
            (Arc::new(files.clone()), Settings::default());
        let opened = startup::open(
            &files,
            &dirs(),
            &settings,
            options,
            &mut |_| {},
            ClockReading::default,
        )?;
        let log = LogOptions {
            pre_alloc: 4096,
            size_limit: None,
            force_sync: options.recover.max_unsynced < u64::MAX,
        };
        let writer = LogWriter::new(files.clone(), dirs().log_dir(), log, Some(opened.last_zxid));
        let log = Log::new(writer, SnapshotPolicy::new(1000, None, 1));
        let disk = Disk::new(files, dirs(), opened.shared.clone(), log, options.format);
        Ok(Server {
            shared: opened.shared,
            disk,
        })
    }

    fn start(files: &Files, options: &StartupOptions) -> Server {
        Server::try_start(files, options).unwrap()
    }

    fn finish(&mut self) {
        while self.disk.step().unwrap().is_some() {}
        scrub::flush_record(&self.shared).unwrap();
    }

    fn run(&mut self, op: DiskOp) {
        self.disk.submit(disk_job(0, op), None);
        self.finish();
    }

    fn install(&mut self, zxids: impl IntoIterator<Item = i64>) {
        let theirs = tree("ours", zxids);
        let op = DiskOp::InstallSnapshot {
            zxid: theirs.last_processed_zxid(),
        };
        self.disk
            .submit(disk_job(0, op), Some(Box::new(incoming(theirs))));
        self.finish();
    }

    /// Logs and applies transactions, as a peer that knows no commit after [`COMMITTED`].
    fn log(&mut self, zxids: impl IntoIterator<Item = i64>) {
        let mut provenance = self.shared.provenance.latest().unwrap_or_default();
        for zxid in zxids {
            let payload = entry("ours", zxid);
            provenance.timeline.observe(self.state().0, zxid, &payload);
            provenance.committed = Position::new(zxid >> 32, zxid.min(COMMITTED));
            apply(&mut self.shared.tree.write(), &payload);
            self.disk.append(
                0,
                LogAppend {
                    zxid,
                    payload: payload.into(),
                },
            );
        }
        self.shared.provenance.publish(provenance, false);
        self.finish();
    }

    fn change_provenance(&self, change: impl FnOnce(&mut Provenance)) {
        let mut provenance = self.shared.provenance.latest().unwrap();
        change(&mut provenance);
        self.shared.provenance.publish(provenance, true);
    }

    fn snapshot(&self) {
        let files = self.disk.files().clone();
        let mut task =
            SnapshotTask::begin(&self.shared, files, &dirs().snap_dir(), Compression::Plain)
                .unwrap();
        while task.step(&self.shared, 100).unwrap() {}
        task.finish(&self.shared, true).unwrap();
    }

    fn origin(&self) -> DataOrigin {
        let mut origin = DataOrigin::default();
        self.shared
            .storage
            .configure(&mut PeerSettings::of(1), &mut origin);
        origin
    }

    fn state(&self) -> (i64, Option<RecoveryCause>) {
        let recovery = self.origin().provenance.and_then(|known| known.recovery);
        (self.shared.tree.read().last_processed_zxid(), recovery)
    }
}

/// A running member with one log for each of two epochs.
fn running(seed: u64) -> (Files, Server) {
    let files = Files::new(Platter::new(5, ["/data/version-2", "/logs/version-2"]));
    let [_, server] = [E1, E2].map(|start| {
        let mut server = Server::start(&files, &StartupOptions::new(Redundancy::Replicated, seed));
        server.run(DiskOp::AcceptedEpoch(start >> 32));
        server.run(DiskOp::CurrentEpoch(start >> 32));
        server.log(start + 1..=start + 10);
        server
    });
    (files, server)
}

fn stopped() -> Files {
    let (files, mut server) = running(1);
    server.disk.close().unwrap();
    files
}

fn history(last: i64) -> impl Iterator<Item = i64> {
    (E1 + 1..=E1 + 10).chain(E2 + 1..=last)
}

fn read(files: &Files, path: &str) -> Vec<u8> {
    let file = files.open_read(Path::new(path)).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    assert_eq!(file.read_at(&mut bytes, 0).unwrap(), bytes.len());
    bytes
}

fn edit(files: &Files, path: &str, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = read(files, path);
    change(&mut bytes);
    let mut file = files.open_write(Path::new(path)).unwrap();
    file.write_at(&bytes, 0).unwrap();
    file.set_len(bytes.len() as u64).unwrap();
    file.sync_data().unwrap();
}

fn remove(files: &Files, paths: &[&str]) {
    for path in paths.iter().map(Path::new) {
        files.remove(path).unwrap();
        files.sync_dir(path.parent().unwrap()).unwrap();
    }
}

fn contents(files: &Files) -> Vec<Vec<u8>> {
    let in_dir = |dir: &'static str| {
        let entries = files.list(Path::new(dir)).unwrap().into_iter();
        entries.map(move |entry| read(files, &format!("{dir}/{}", entry.name)))
    };
    in_dir("/data/version-2")
        .chain(in_dir("/logs/version-2"))
        .collect()
}

/// Whether each preserved copy is a routine one.
fn copies(files: &Files) -> Vec<bool> {
    let all = kept::list_preserved(files, &dirs()).unwrap();
    all.iter().map(|copy| copy.is_routine).collect()
}

/// The disks that a crash at any operation of `action` can leave.
fn crashes(files: &Files, action: impl FnOnce()) -> Vec<Files> {
    files.record();
    action();
    let mut moments = files.take_boundaries();
    moments.push(files.disk());
    let crash = |(moment, seed): (&Platter, u64)| {
        [Crash::Kill, Crash::Power(seed)].map(|how| Files::new(moment.crash(how)))
    };
    moments.iter().zip(0..).flat_map(crash).collect()
}

/// Each fault, the readable prefix, and whether files have to be removed.
#[rustfmt::skip]
const FAULTS: &[(&str, Change, i64, bool)] = &[
    ("missing log", |f| remove(f, &[LOG]), E1 + 10, false),
    ("missing epoch", |f| remove(f, &[OLD_LOG]), 0, true),
    ("short log", |f| edit(f, LOG, |b| b.truncate(600)), E2 + 3, true),
    ("short epoch", |f| edit(f, OLD_LOG, |b| b.truncate(600)), E1 + 3, true),
    ("zeroed sector", |f| edit(f, LOG, |b| b[512..1024].fill(0)), E2 + 2, true),
    ("flipped bit", |f| edit(f, LOG, |b| b[650] ^= 1), E2 + 3, true),
    ("bad header", |f| edit(f, LOG, |b| b[1] ^= 1), E1 + 10, true),
    ("no snapshot", |f| remove(f, &[SNAPSHOT]), LAST, false),
    ("bad snapshot", |f| edit(f, SNAPSHOT, |b| b[99] ^= 1), LAST, true),
    ("no base", |f| remove(f, &[SNAPSHOT, OLD_LOG]), 0, true),
    ("unmounted logs", |f| remove(f, &[OLD_LOG, LOG, LOG_RECORD]), 0, false),
    ("other logs", |f| edit(f, LOG_RECORD, |b| *b = read(&running(2).0, RECORD)), 0, true),
    ("only epochs", |f| remove(f, &[SNAPSHOT, OLD_LOG, LOG, RECORD, LOG_RECORD]), 0, false),
    ("no log or record", |f| remove(f, &[OLD_LOG, LOG, RECORD, LOG_RECORD]), 0, false),
    ("empty currentEpoch", |f| edit(f, CURRENT, Vec::clear), LAST, false),
    ("old acceptedEpoch", |f| edit(f, ACCEPTED, |b| b[0] = b'1'), LAST, false),
    ("bad records", |f| for path in [RECORD, LOG_RECORD] { edit(f, path, |b| b.fill(0)) }, LAST, false),
];

#[test]
fn a_damaged_member_recovers_with_its_prefix_after_a_crash_at_any_step() {
    for &(name, fault, prefix, is_preserved) in FAULTS {
        let files = stopped();
        fault(&files);
        let cause = match files.stat(Path::new(RECORD)).unwrap() {
            Some(_) => RecoveryCause::Damaged,
            None => RecoveryCause::MissingLog,
        };
        for files in crashes(&files, || drop(Server::start(&files, &member()))) {
            let state = Server::start(&files, &member()).state();
            assert_eq!(state, (prefix, Some(cause)), "{name}");
            assert_eq!(copies(&files).contains(&false), is_preserved, "{name}");
        }
        assert_eq!(Server::start(&files, &java()).state().0, prefix, "{name}");
    }
}

#[test]
fn returned_files_complete_a_member_after_a_crash_at_any_step() {
    let files = stopped();
    let missing = [SNAPSHOT, OLD_LOG].map(|path| (Path::new(path), read(&files, path)));
    remove(&files, &[SNAPSHOT, OLD_LOG]);
    for files in crashes(&files, || drop(Server::start(&files, &member()))) {
        drop(Server::start(&files, &member()));
        for (path, bytes) in &missing {
            files.create(path).unwrap().write_at(bytes, 0).unwrap();
        }
        assert_eq!(Server::start(&files, &member()).state().0, LAST);
    }
}

#[test]
fn java_data_is_intact_once_its_log_volume_is_mounted() {
    for (is_volume, cause) in [(true, None), (false, Some(RecoveryCause::Damaged))] {
        let files = stopped();
        let logs = [OLD_LOG, LOG].map(|path| (Path::new(path), read(&files, path)));
        remove(&files, &[OLD_LOG, LOG, RECORD, LOG_RECORD]);
        Server::start(&files, &member()).disk.close().unwrap();
        for (path, bytes) in &logs {
            files.create(path).unwrap().write_at(bytes, 0).unwrap();
        }
        if is_volume {
            remove(&files, &[LOG_RECORD]);
        }
        assert_eq!(Server::start(&files, &member()).state(), (LAST, cause));
    }
}

#[test]
fn a_bare_snapshot_is_intact_after_a_crash_at_any_step() {
    let files = stopped();
    Server::start(&files, &java()).snapshot();
    remove(&files, &[SNAPSHOT, OLD_LOG, LOG, RECORD, LOG_RECORD]);
    remove(&files, &[CURRENT, ACCEPTED]);
    for files in crashes(&files, || drop(Server::start(&files, &member()))) {
        assert_eq!(Server::start(&files, &member()).state(), (LAST, None));
    }
}

#[test]
fn a_sole_voter_refuses_damage_after_a_kill_and_changes_nothing() {
    for &(name, fault, prefix, _) in FAULTS {
        let (files, _) = running(1);
        fault(&files);
        let before = contents(&files);
        let error = Server::try_start(&files, &StartupOptions::new(Redundancy::SoleVoter, 0)).err();
        assert!(
            matches!(error, Some(StartupError::Damaged { last_zxid, .. }) if last_zxid == prefix),
            "{name}: {error:?}"
        );
        assert!(
            contents(&files) == before && copies(&files).is_empty(),
            "{name}"
        );
    }
}

#[test]
fn the_position_of_a_clean_stop_holds_until_the_next_write() {
    let files = stopped();
    remove(&files, &[LOG]);
    let bound = |files| Server::start(files, &member()).origin().max_acknowledged;
    assert_eq!(
        [bound(&files), bound(&files)],
        [Some(Position::new(2, LAST)); 2]
    );
    Server::start(&files, &member()).log([E2 + 1]);
    let crashed = Files::new(files.disk().crash(Crash::PowerNothingKept));
    assert_eq!(bound(&crashed), None);

    let files = stopped();
    Server::start(&files, &java()).log([LAST + 1]);
    remove(&files, &[LOG]);
    assert_eq!(bound(&files), None);
}

#[test]
fn legitimate_changes_are_no_damage() {
    fn under_java(files: &Files) -> Server {
        let mut server = Server::start(files, &java());
        server.run(DiskOp::AcceptedEpoch(3));
        server
    }
    #[rustfmt::skip]
    let cases: &[(&str, Change, i64)] = &[
        ("appended", |f| under_java(f).log([LAST + 1]), LAST + 1),
        ("truncated", |f| under_java(f).run(DiskOp::Truncate { zxid: COMMITTED }), COMMITTED),
        ("installed", |f| under_java(f).install(history(COMMITTED)), COMMITTED),
        ("purged", |f| { under_java(f).snapshot(); remove(f, &[SNAPSHOT, OLD_LOG]) }, LAST),
        ("logs moved alone", |f| remove(f, &[LOG_RECORD]), LAST),
        ("logs moved with the record", |f| remove(f, &[RECORD]), LAST),
        ("upgrade", |f| remove(f, &[RECORD, LOG_RECORD]), LAST),
        ("one bad record", |f| edit(f, RECORD, Vec::clear), LAST),
        ("reset", |f| drop(kept::set_aside(f, &dirs(), "").unwrap()), 0),
        ("one snapshot", |f| {
            under_java(f).snapshot();
            remove(f, &[SNAPSHOT, OLD_LOG, LOG, RECORD, LOG_RECORD, CURRENT, ACCEPTED]);
        }, LAST),
    ];
    for (name, change, last) in cases {
        let files = stopped();
        change(&files);
        assert_eq!(
            Server::start(&files, &member()).state(),
            (*last, None),
            "{name}"
        );
    }
}

#[test]
fn a_standalone_server_accepts_a_restore_to_an_earlier_state() {
    let alone = StartupOptions::new(Redundancy::Standalone, 0);
    for restorer in [&alone, &java()] {
        let files = stopped();
        Server::start(&files, &alone).disk.close().unwrap();
        Server::start(&files, restorer).install(1..=3);
        assert_eq!(Server::start(&files, &alone).state(), (3, None));
    }
}

#[test]
fn a_crash_is_no_damage() {
    let files = stopped();
    let crashed = crashes(&files, || {
        let mut server = Server::start(&files, &member());
        server.run(DiskOp::Truncate { zxid: COMMITTED });
        server.log(COMMITTED + 1..=LAST);
        server.install(history(COMMITTED));
        server.disk.close().unwrap();
    });
    for (n, files) in crashed.iter().enumerate() {
        let (last, recovery) = Server::start(files, &member()).state();
        assert!(last >= COMMITTED && recovery.is_none(), "crash {n}");
    }
}

#[test]
fn an_unsynced_tail_may_be_lost() {
    let (files, mut options) = (stopped(), member());
    options.recover.max_unsynced = u64::MAX;
    let mut server = Server::start(&files, &options);
    server.log([LAST + 1]);
    server.disk.close().unwrap();
    let files = Files::new(files.disk().crash(Crash::PowerNothingKept));
    assert_eq!(Server::start(&files, &options).state(), (LAST, None));
}

#[test]
fn only_the_loss_of_committed_data_gets_a_full_copy() {
    for (zxid, is_routine) in [(COMMITTED, true), (COMMITTED - 1, false)] {
        let (files, mut server) = running(1);
        server.run(DiskOp::Truncate { zxid });
        assert_eq!(copies(&files), [is_routine]);
        let (files, mut server) = running(1);
        server.install(history(zxid));
        assert_eq!(copies(&files), [is_routine]);
    }
    let (files, mut server) = running(1);
    server.install(history(COMMITTED).chain([E3 + 1]));
    assert_eq!(copies(&files), [true]);
}

#[test]
fn a_diverged_state_is_preserved_and_outlasts_routine_copies() {
    let (files, mut server) = running(1);
    let mut provenance = server.shared.provenance.latest().unwrap();
    provenance.recovery = Some(RecoveryCause::Diverged);
    server.shared.provenance.publish(provenance.clone(), true);
    server.install(history(LAST));
    provenance.recovery = None;
    server.shared.provenance.publish(provenance, true);
    for _ in 0..5 {
        server.log([LAST + 1]);
        server.run(DiskOp::Truncate { zxid: LAST });
    }
    assert_eq!(copies(&files), [true, true, true, false]);
    while kept::evict_one(&files, &dirs()).unwrap().is_some() {}
    assert_eq!(copies(&files), [false]);
}

#[test]
fn a_running_server_rewrites_its_files() {
    for &(name, fault, ..) in FAULTS {
        let (files, mut server) = running(1);
        let finds_damage = |server: &Server| {
            scrub::verify_files(&files, &server.shared, &mut |_| true);
            scrub::needs_repair(&files, &server.shared)
        };
        let before = contents(&files);
        server.finish();
        assert!(!finds_damage(&server) && contents(&files) == before);
        fault(&files);
        assert!(finds_damage(&server), "{name}");
        server.disk.repair_files().unwrap();
        server.log([LAST + 1]);
        assert!(!finds_damage(&server), "{name}");
        assert_eq!(server.shared.storage.scrub_stats().repairs, 1, "{name}");
        let files = Files::new(files.disk().crash(Crash::PowerNothingKept));
        assert_eq!(
            Server::start(&files, &member()).state(),
            (LAST + 1, None),
            "{name}"
        );
    }
}

#[test]
fn a_log_that_startup_reads_without_replaying_is_scrubbed() {
    let (files, server) = running(1);
    server.snapshot();
    let mut server = Server::start(&files, &member());
    server.run(DiskOp::AcceptedEpoch(3));
    server.run(DiskOp::CurrentEpoch(3));
    server.log([E3 + 1]);
    edit(&files, LOG, |bytes| bytes[650] ^= 1);
    scrub::verify_files(&files, &server.shared, &mut |_| true);
    server.disk.close().unwrap();
    assert_eq!(Server::start(&files, &member()).state(), (E3 + 1, None));
}

#[test]
fn the_snapshot_of_an_empty_ensemble_does_not_outlive_an_earlier_state() {
    let files = Files::new(Platter::new(5, ["/data/version-2", "/logs/version-2"]));
    let mut server = Server::start(&files, &member());
    server.run(DiskOp::AcceptedEpoch(1));
    server.run(DiskOp::CurrentEpoch(1));
    server.change_provenance(|it| it.committed = Position::new(1, 0));
    server.shared.tree.write().set_last_processed_zxid(E1);
    server.snapshot();
    server.disk.close().unwrap();
    Server::start(&files, &member()).install(1..=3);
    assert_eq!(Server::start(&files, &member()).state(), (3, None));
}

#[test]
fn a_detour_is_recorded_in_an_epoch_that_the_member_has_not_served() {
    let alone = StartupOptions::new(Redundancy::Standalone, 0);
    for voters in [None, Some([].into()), Some([1, 2, 3].into())] {
        let (files, mut server) = running(1);
        server.change_provenance(|it| it.voters = voters);
        server.run(DiskOp::AcceptedEpoch(3));
        server.run(DiskOp::CurrentEpoch(3));
        for options in [&alone, &alone, &member()] {
            let found = Server::start(&files, options).origin().provenance.unwrap();
            assert_eq!(
                (found.standalone_after, found.committed.epoch, found.voters),
                (Some(LAST), 3, None)
            );
        }
    }
}

#[test]
fn a_transaction_that_only_a_snapshot_has_is_preserved() {
    let (files, server) = running(1);
    server.shared.tree.write().set_last_processed_zxid(LAST + 1);
    server.snapshot();
    Server::start(&files, &member()).install(history(LAST));
    assert_eq!(copies(&files), [false]);
}

#[test]
fn preserved_directories_stay_bounded_across_crashes() {
    let preserve =
        |files: &Files| drop(kept::preserve(files, &dirs(), |_| String::new(), None).unwrap());
    let mut files = stopped();
    (0..5).for_each(|_| preserve(&files));
    for seed in 0..20 {
        let crashed = Files::new(files.disk().crash(Crash::Power(seed)));
        assert_eq!(copies(&crashed).len(), kept::MAX_PRESERVED_DIRS);
    }
    for _ in 0..2 {
        let crashed = crashes(&files, || preserve(&files)).into_iter();
        files = crashed.max_by_key(|files| copies(files).len()).unwrap();
        assert_eq!(copies(&files).len(), kept::MAX_PRESERVED_DIRS + 1);
    }
}

/// Covers the rules that random faults rarely need. `simulator mutations` covers the others.
#[cfg(feature = "mutations")]
#[test]
fn removal_of_each_rule_is_caught() {
    use zooid_zab::mutations::RepairSafeguard::{self, *};
    #[rustfmt::skip]
    let tests: &[(RepairSafeguard, fn())] = &[
        (CoveredLogScrubbed, a_log_that_startup_reads_without_replaying_is_scrubbed),
        (RewoundTailPreserved, a_transaction_that_only_a_snapshot_has_is_preserved),
        (DetourRecorded, a_detour_is_recorded_in_an_epoch_that_the_member_has_not_served),
    ];
    for &(rule, test) in tests {
        RepairSafeguard::disable([rule]);
        let result = std::panic::catch_unwind(test);
        RepairSafeguard::disable([]);
        assert!(result.is_err(), "{rule:?}");
    }
}

#[test]
fn a_marker_of_format_1_ties_the_cut_files_to_the_commit() {
    let files = stopped();
    remove(&files, &[OLD_LOG]);
    Server::start(&files, &member());
    assert_eq!(read(&files, "/data/zooid-replaced.1/cut1.2.200000008"), b"");
}
