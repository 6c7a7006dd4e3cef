//! The disk of a simulated member: the real storage code on a faulty file system, with simulated
//! latency and crashes.

use std::collections::VecDeque;
use std::sync::Arc;

use zooid_node::disk::{Disk as Worker, DiskJob, DiskStepResult, SnapshotFormat, load_epochs};
use zooid_node::log::{Log, SnapshotPolicy};
use zooid_node::recover::{CommittedLogTail, Recovery};
use zooid_node::snapshot::SnapshotTask;
use zooid_node::transfer::IncomingSnapshot;
use zooid_node::{ServerState, Settings};
use zooid_store::epochs::{self, Epochs};
use zooid_store::layout::{DirLocks, ZxidFile};
use zooid_store::log::{LogOptions, LogWriter};
use zooid_store::purge::{MIN_RETAIN, purge, verify};
use zooid_store::recover::{RecoverOptions, RecoveryBase, recover};
use zooid_store::snapshot::Compression;
use zooid_store::truncate::finish_emptying;
use zooid_store::{DataDirs, StoreError};
use zooid_tree::Tree;
use zooid_zab::{DiskOp, DiskOpId};

use super::durable_state::DurableState;
use super::history::{EMPTY, Histories, HistoryId};
use super::plan::DriverGuarantee;
#[doc(hidden)]
pub use crate::compat::ensemble_disk::*;
use crate::dice::hash;
use crate::disk::{Crash, Disk as RawDisk, Faults, FaultyFileSystem, Op};

/// A member's disk, which outlives its processes.
pub struct Disk {
    /// The state that it has reported as durable.
    pub said: DurableState,
    /// The queued operations, in order.
    pub pending: VecDeque<PendingDiskOp>,
    /// The job of each pending operation.
    jobs: VecDeque<DiskJob>,
    /// The active membership, as stored in the configuration file.
    pub config: String,
    /// The most recently proposed membership.
    pub next_config: Option<String>,
    /// The histories that the last crash may have left.
    pub possible: Vec<HistoryId>,
    /// Whether an operation has failed. No further one runs until the server restarts.
    is_broken: bool,
    pub(super) files: FaultyFileSystem,
    pub(super) dirs: DataDirs,
    breaks: Option<DriverGuarantee>,
}

/// A queued disk operation.
pub struct PendingDiskOp {
    /// The operation's token.
    pub token: DiskOpId,
    /// The operation.
    pub op: DiskOp,
    /// The state that it installs.
    pub incoming: Option<Box<IncomingSnapshot<'static>>>,
    /// The history of the full state that it writes, if any.
    pub whole: Option<HistoryId>,
    /// If set, the operation fails and the server restarts after this time, µs.
    pub fails: Option<u64>,
    /// When it is durable, µs.
    pub done_us: u64,
    /// When it starts, µs. Appends queued before then join its batch.
    pub begins_us: u64,
}

/// A batch of completed operations.
pub struct CompletedDiskOps {
    /// The token of the last operation.
    pub token: DiskOpId,
    /// The operations, in order.
    pub ops: Vec<DiskOp>,
    /// The history of the full state that was written, if any.
    pub whole: Option<HistoryId>,
    /// Whether a truncation found no snapshot to rebuild from.
    pub is_empty: bool,
    /// Whether a snapshot is due.
    pub snapshot_due: bool,
}

/// The result of recovery at startup.
pub(super) struct RecoveredMember {
    pub(super) tree: Tree,
    pub(super) tail: CommittedLogTail,
    pub(super) last_zxid: i64,
    pub(super) is_new: bool,
    pub(super) has_lost_data: bool,
    pub(super) epochs: Epochs,
    pub(super) locks: DirLocks,
}

/// The storage of a running server, including its snapshots.
pub(super) struct OpenStorage {
    worker: Worker,
    files: Arc<FaultyFileSystem>,
    dirs: DataDirs,
    shared: Arc<ServerState>,
    /// The snapshot in progress, and whether all its nodes are written.
    snapshot: Option<(SnapshotTask, bool)>,
    /// Snapshots that this process has written.
    written: Vec<ZxidFile>,
    _locks: DirLocks,
}

/// The file operations that an injected disk error may hit.
const FAILING_OPS: [Op; 4] = [Op::Sync, Op::Write, Op::SyncDir, Op::Create];

/// The number of snapshot nodes written per simulation step.
const NODES_PER_STEP: usize = 16;

impl Disk {
    /// Creates the empty disk of a new server.
    pub fn new(seed: u64, config: &str, breaks: Option<DriverGuarantee>) -> Disk {
        Disk {
            said: DurableState::default(),
            pending: VecDeque::new(),
            jobs: VecDeque::new(),
            config: config.to_owned(),
            next_config: None,
            possible: vec![EMPTY],
            is_broken: false,
            files: FaultyFileSystem::new(RawDisk::new(seed, [])),
            dirs: DataDirs::new("/data", None),
            breaks,
        }
    }

    /// Recovers in the same order as a real server. The last `entries` log entries are retained for
    /// learners.
    pub(super) fn open(
        &self,
        settings: &Settings,
        entries: usize,
    ) -> Result<RecoveredMember, String> {
        let text = |error: StoreError| error.to_string();
        let (files, dirs) = (&self.files, &self.dirs);
        let locks = dirs.open(files, true).map_err(text)?;
        finish_emptying(files, dirs).map_err(text)?;
        let mut recovery = Recovery::new(settings, |_| {});
        recovery.retain_tail(entries, 1 << 20);
        let options = RecoverOptions {
            max_payload: i32::MAX as usize,
            ..RecoverOptions::default()
        };
        let recovered = recover(files, dirs, &options, &mut recovery).map_err(text)?;
        let found = recovery.finish().map_err(|error| error.to_string())?;
        recovered.repair_directory(files, dirs).map_err(text)?;
        dirs.remove_unfinished(files).map_err(text)?;
        let is_new = matches!(recovered.base, RecoveryBase::New);
        let has_lost_data = epochs::has_lost_data(files, &dirs.snap_dir(), is_new);
        Ok(RecoveredMember {
            tree: found.tree,
            tail: found.tail,
            last_zxid: recovered.last_zxid,
            is_new,
            has_lost_data: has_lost_data.map_err(text)?,
            epochs: load_epochs(files, dirs, recovered.last_zxid).map_err(text)?,
            locks,
        })
    }

    /// Starts the storage of a server that has recovered.
    pub(super) fn run(
        &self,
        shared: &Arc<ServerState>,
        last_zxid: i64,
        snapshot_every: u64,
        seed: u64,
        locks: DirLocks,
    ) -> OpenStorage {
        let files = Arc::new(self.files.clone());
        let options = LogOptions {
            pre_alloc: 1024,
            ..LogOptions::default()
        };
        let dir = self.dirs.log_dir();
        let writer = LogWriter::new(files.clone(), dir, options, Some(last_zxid));
        let log = Log::new(writer, SnapshotPolicy::new(snapshot_every, None, seed));
        let format = SnapshotFormat {
            compression: Compression::Plain,
            last_zxid_section: true,
        };
        let dirs = self.dirs.clone();
        OpenStorage {
            worker: Worker::new(files.clone(), dirs.clone(), shared.clone(), log, format),
            files,
            dirs,
            shared: shared.clone(),
            snapshot: None,
            written: Vec::new(),
            _locks: locks,
        }
    }

    /// Queues an operation that takes `latency_us` once it starts. Returns when it will be durable.
    pub(super) fn enqueue(
        &mut self,
        mut new: PendingDiskOp,
        job: DiskJob,
        now_us: u64,
        latency_us: u64,
    ) -> u64 {
        (new.begins_us, new.done_us) = (now_us, now_us + latency_us);
        if let Some(last) = self.pending.back() {
            let both = matches!((&last.op, &new.op), (DiskOp::Append(_), DiskOp::Append(_)));
            if both && last.begins_us > now_us {
                (new.begins_us, new.done_us) = (last.begins_us, last.done_us);
            } else {
                new.begins_us = last.done_us.max(now_us);
                new.done_us = new.begins_us + latency_us;
            }
        }
        let done_us = new.done_us;
        self.pending.push_back(new);
        self.jobs.push_back(job);
        done_us
    }

    /// Executes the next due batch of appends, or one other operation. An error stops the server,
    /// and carries the downtime in µs.
    pub(super) fn work(
        &mut self,
        disk: &mut OpenStorage,
        histories: &mut Histories,
        now_us: u64,
    ) -> Option<Result<CompletedDiskOps, u64>> {
        let first = self
            .pending
            .front()
            .filter(|first| first.done_us <= now_us)?;
        let Some(lasts_us) = first.fails else {
            let done = self.next(disk, None);
            return Some(Ok(
                done.unwrap_or_else(|error| panic!("the disk is good: {error}"))
            ));
        };
        if self.breaks == Some(DriverGuarantee::DiskErrorEnds) {
            self.jobs.pop_front();
            let first = self
                .pending
                .pop_front()
                .expect("a disk operation is pending");
            return Some(Ok(CompletedDiskOps {
                token: first.token,
                ops: vec![first.op],
                whole: first.whole,
                is_empty: false,
                snapshot_due: false,
            }));
        }
        let refused = match first.op {
            DiskOp::Append(_) => &FAILING_OPS[..2],
            _ => &FAILING_OPS,
        };
        let refused = refused[hash(lasts_us, 1, self.files.ops()) as usize % refused.len()];
        self.record_possible_histories(histories);
        let done = self.next(disk, Some(refused));
        self.is_broken = done.is_err();
        Some(done.map_err(|_| lasts_us))
    }

    /// Executes the next batch. The first file operation of the kind `refused` fails.
    fn next(
        &mut self,
        disk: &mut OpenStorage,
        refused: Option<Op>,
    ) -> Result<CompletedDiskOps, StoreError> {
        let first = self.pending.front().expect("a disk operation is pending");
        let (token, done_us) = (first.token, first.done_us);
        let together = matches!(first.op, DiskOp::Append(_));
        self.files.set_faults(Faults {
            fails: refused.map(|refused| (refused, 0)),
            ignores: self.ignored(&first.op),
            ..Faults::default()
        });
        let mut done = CompletedDiskOps {
            token,
            ops: Vec::new(),
            whole: first.whole,
            is_empty: false,
            snapshot_due: false,
        };
        while let Some(next) = self.pending.front()
            && (done.ops.is_empty()
                || together && next.done_us == done_us && matches!(next.op, DiskOp::Append(_)))
        {
            let next = self
                .pending
                .pop_front()
                .expect("a disk operation is pending");
            done.token = next.token;
            done.ops.push(next.op);
            let mut job = self.jobs.pop_front().expect("each operation has a job");
            job.op = self.changed(job.op);
            disk.worker.submit(job, next.incoming);
        }
        while let Some(step) = disk.worker.step()? {
            match step {
                DiskStepResult::CannotTruncate(_) => done.is_empty = true,
                DiskStepResult::SnapshotDue => done.snapshot_due = disk.shared.is_running(),
                DiskStepResult::Replaced(file) => disk.written.push(file),
                DiskStepResult::Written(_)
                | DiskStepResult::Done(_)
                | DiskStepResult::Config(..)
                | DiskStepResult::Closed(_) => {}
            }
        }
        self.files.set_faults(Faults::default());
        Ok(done)
    }

    /// The file operations to skip silently, when a driver guarantee is broken on purpose.
    fn ignored(&self, op: &DiskOp) -> &'static [Op] {
        match (self.breaks, op) {
            (Some(DriverGuarantee::TruncationDurable), DiskOp::Truncate { .. }) => {
                &[Op::Sync, Op::SyncDir]
            }
            (Some(DriverGuarantee::TruncationDropsStates), DiskOp::Truncate { .. }) => {
                &[Op::Remove]
            }
            (
                Some(DriverGuarantee::EpochDurable),
                DiskOp::AcceptedEpoch(_) | DiskOp::CurrentEpoch(_),
            ) => &[Op::SyncDir],
            (Some(DriverGuarantee::StateBeforeRemoval), DiskOp::InstallSnapshot { .. }) => {
                &[Op::Sync]
            }
            _ => &[],
        }
    }

    /// Alters the operation, when a driver guarantee is broken on purpose.
    fn changed(&self, op: DiskOp) -> DiskOp {
        match (self.breaks, op) {
            (Some(DriverGuarantee::TruncationExact), DiskOp::Truncate { zxid }) => {
                DiskOp::Truncate { zxid: zxid + 1 }
            }
            (_, op) => op,
        }
    }

    /// Simulates a crash. A random prefix of the queued operations completes, and the next one
    /// stops at a random step. On a power failure, any unsynced data may be lost as well. Returns
    /// `true` if some queued operation was not in that prefix.
    pub(super) fn crash(
        &mut self,
        disk: &mut OpenStorage,
        histories: &mut Histories,
        power: bool,
        choice: u64,
    ) -> bool {
        if self.is_broken {
            self.pending.clear();
        } else {
            self.record_possible_histories(histories);
        }
        self.is_broken = false;
        let all = self.pending.len();
        let kept = match choice % 4 {
            0 => 0,
            1 => all,
            _ => hash(choice, 1, 0) as usize % (all + 1),
        };
        while self.pending.len() > all - kept && self.next(disk, None).is_ok() {}
        let mut raw = self.files.disk();
        if !self.pending.is_empty() {
            self.files.record();
            // The result is irrelevant, because the process is dead.
            let _ = self.next(disk, None);
            let mut steps = self.files.take_boundaries();
            steps.push(self.files.disk());
            raw = steps.swap_remove(hash(choice, 2, 0) as usize % steps.len());
        }
        self.pending.clear();
        self.jobs.clear();
        let how = match (power, choice >> 8 & 3) {
            (false, _) => Crash::Kill,
            (true, 0) => Crash::PowerNothingKept,
            (true, 1) => Crash::PowerAllKept,
            (true, _) => Crash::Power(choice),
        };
        self.files = FaultyFileSystem::new(raw.crash(how));
        kept < all
    }

    /// Records every history that the disk may hold, depending on how many queued operations
    /// complete.
    fn record_possible_histories(&mut self, histories: &mut Histories) {
        let mut chain = self.said.chain;
        self.possible = vec![chain];
        for pending in &self.pending {
            chain = match (&pending.op, pending.whole) {
                (_, Some(whole)) => whole,
                (DiskOp::Append(txn), _) => histories.extend(chain, txn),
                (DiskOp::Truncate { zxid }, _) => {
                    // A truncation without an old enough snapshot removes everything.
                    self.possible.push(EMPTY);
                    histories.upto(chain, *zxid)
                }
                _ => continue,
            };
            self.possible.push(chain);
        }
    }
}

impl OpenStorage {
    /// Writes a complete snapshot in one step.
    pub(super) fn snapshot(&mut self) -> Result<(), StoreError> {
        while self.snapshot_step()? {}
        Ok(())
    }

    /// Whether a snapshot is being written.
    pub(super) fn writes_snapshot(&self) -> bool {
        self.snapshot.is_some()
    }

    /// Starts a snapshot or writes its next part. Returns `false` once it is complete.
    pub(super) fn snapshot_step(&mut self) -> Result<bool, StoreError> {
        let (task, is_whole) = match self.snapshot.take() {
            None => {
                let (files, dir) = (self.files.clone(), self.dirs.snap_dir());
                let task = SnapshotTask::begin(&self.shared, files, &dir, Compression::Plain)?;
                (task, false)
            }
            Some((task, true)) => {
                self.written.push(task.finish(&self.shared, true)?);
                return Ok(false);
            }
            Some((mut task, false)) => {
                let is_whole = !task.step(&self.shared, NODES_PER_STEP)?;
                (task, is_whole)
            }
        };
        self.snapshot = Some((task, is_whole));
        Ok(true)
    }

    /// Purges old files, and returns the first zxid of the remaining log.
    pub(super) fn purge(&mut self) -> Result<i64, StoreError> {
        let old = self.written.len().saturating_sub(MIN_RETAIN);
        self.written.drain(..old);
        let known = |file: &ZxidFile| {
            let same = |known: &ZxidFile| known.len == file.len && known.path == file.path;
            self.written.iter().any(same)
        };
        purge(&*self.files, &self.dirs, MIN_RETAIN, |file| {
            known(file) || verify(&*self.files, file)
        })?;
        let logs = self.dirs.logs(&*self.files)?;
        Ok(logs.iter().map(|log| log.zxid).min().unwrap_or(0))
    }
}
