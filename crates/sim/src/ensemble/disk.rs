//! The disk of a simulated member: the real storage code on a faulty file system, with simulated
//! latency and crashes.

use std::collections::VecDeque;
use std::sync::Arc;

use zooid_node::disk::{Disk as Worker, DiskJob, DiskStepResult, SnapshotFormat};
use zooid_node::log::{Log, SnapshotPolicy};
use zooid_node::snapshot::SnapshotTask;
use zooid_node::startup::StartupOptions;
use zooid_node::transfer::IncomingSnapshot;
use zooid_node::{ClockReading, ServerState, Settings};
use zooid_store::layout::{DirLocks, ZxidFile};
use zooid_store::log::{LogOptions, LogWriter};
use zooid_store::purge::{MIN_RETAIN, purge, verify};
use zooid_store::snapshot::Compression;
use zooid_store::{DataDirs, StoreError};
use zooid_zab::{DiskOp, DiskOpId};

use super::durable_state::DurableState;
use super::history::{EMPTY, Histories, HistoryId};
use super::plan::DriverGuarantee;
use super::volume::{FileContent, Volume};
use crate::dice::hash;
use crate::disk::{Crash, Faults, FaultyFileSystem, Op};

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
    /// Set by a failed operation or a clean stop. No further one runs until the server restarts.
    is_closed: bool,
    pub(super) volume: Volume,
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
            is_closed: false,
            volume: Volume::empty(seed, seed.is_multiple_of(2)),

            breaks,
        }
    }

    /// Runs a start until the machine loses power at a random step of it.
    pub(super) fn interrupt_start(
        &mut self,
        settings: &Settings,
        options: &StartupOptions,
        now: ClockReading,
    ) {
        self.volume.files.record();
        // The next start reports any error.
        let _ = self.volume.open(settings, options, now);
        let steps = self.volume.files.take_boundaries();
        let step = &steps[hash(options.seed, 3, 0) as usize % steps.len()];
        self.volume.files = FaultyFileSystem::new(step.crash(Crash::Power(options.seed)));
        self.volume.dirs = self.volume.reopened_dirs();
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
        let files = Arc::new(self.volume.files.clone());
        let options = LogOptions {
            pre_alloc: 1024,
            ..LogOptions::default()
        };
        let dir = self.volume.dirs.log_dir();
        let writer = LogWriter::new(files.clone(), dir, options, Some(last_zxid));
        let log = Log::new(writer, SnapshotPolicy::new(snapshot_every, None, seed));
        let format = SnapshotFormat {
            compression: Compression::Plain,
            last_zxid_section: true,
        };
        let dirs = self.volume.dirs.clone();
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
        hung_until_us: u64,
    ) -> u64 {
        (new.begins_us, new.done_us) = (now_us, now_us.max(hung_until_us) + latency_us);
        if let Some(last) = self.pending.back() {
            let both = matches!((&last.op, &new.op), (DiskOp::Append(_), DiskOp::Append(_)));
            if both && last.begins_us > now_us && last.done_us >= hung_until_us {
                (new.begins_us, new.done_us) = (last.begins_us, last.done_us);
            } else {
                new.begins_us = last.done_us.max(now_us);
                new.done_us = new.begins_us.max(hung_until_us) + latency_us;
            }
        }
        let done_us = new.done_us;
        self.pending.push_back(new);
        self.jobs.push_back(job);
        done_us
    }

    /// The current history and files, if the next operation may remove transactions.
    pub(super) fn removable(&self) -> Option<(HistoryId, Vec<FileContent>)> {
        let removes = matches!(
            self.pending.front()?.op,
            DiskOp::Truncate { .. } | DiskOp::InstallSnapshot { .. }
        );
        removes.then(|| (self.said.chain, self.volume.live_contents()))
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
            if self.volume.is_damaged && !matches!(first.op, DiskOp::Append(_)) {
                return Some(self.next_or_exit(disk, histories, None, 0));
            }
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
        let refused = refused[hash(lasts_us, 1, self.volume.files.ops()) as usize % refused.len()];
        Some(self.next_or_exit(disk, histories, Some(refused), lasts_us))
    }

    /// Executes a batch that may fail, in which case the server is down for `lasts_us`.
    fn next_or_exit(
        &mut self,
        disk: &mut OpenStorage,
        histories: &mut Histories,
        refused: Option<Op>,
        lasts_us: u64,
    ) -> Result<CompletedDiskOps, u64> {
        self.record_possible_histories(histories);
        let done = self.next(disk, refused);
        self.is_closed = done.is_err();
        done.map_err(|_| lasts_us)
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
        self.volume.files.set_faults(Faults {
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
        self.volume.files.set_faults(Faults::default());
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

    /// Completes the queued operations, and records a clean stop.
    pub(super) fn close(
        &mut self,
        disk: &mut OpenStorage,
        histories: &mut Histories,
    ) -> Result<(), StoreError> {
        self.record_possible_histories(histories);
        self.is_closed = true;
        while !self.pending.is_empty() {
            self.next(disk, None)?;
        }
        disk.worker.close()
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
        if self.is_closed {
            self.pending.clear();
        } else {
            self.record_possible_histories(histories);
        }
        self.is_closed = false;
        let all = self.pending.len();
        let kept = match choice % 4 {
            0 => 0,
            1 => all,
            _ => hash(choice, 1, 0) as usize % (all + 1),
        };
        while self.pending.len() > all - kept && self.next(disk, None).is_ok() {}
        let mut raw = self.volume.files.disk();
        if !self.pending.is_empty() {
            self.volume.files.record();
            // The result is irrelevant, because the process is dead.
            let _ = self.next(disk, None);
            let mut steps = self.volume.files.take_boundaries();
            steps.push(self.volume.files.disk());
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
        self.volume.files = FaultyFileSystem::new(raw.crash(how));
        self.volume.dirs = self.volume.reopened_dirs();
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
    pub(super) fn repair_files(&mut self) -> Result<Option<i64>, StoreError> {
        self.worker.repair_files()
    }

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
