//! Executes a server's disk operations in order: log appends, epoch updates, truncation, and
//! installation of a leader's snapshot.
//!
//! A driver queues operations with [`Disk::submit`] or [`Disk::append`], and calls [`Disk::step`]
//! until it returns `None`. Consecutive appends are written and synced as one group commit. Every
//! other operation runs on its own. Operations complete in the order in which they were queued.

mod preserve;
mod reclaim;
mod repair;
pub(crate) mod space;

use crate::clients::handle::CloseMode;
use crate::clients::handle::close_cause::CloseCause;
use crate::persistence::append::LogAppend;
use crate::persistence::expected_files::{Inventory, RecorderMode};
use crate::persistence::log::Log;
use crate::persistence::recover::Recovery;
use crate::persistence::snapshot::SnapshotTask;
use crate::persistence::transfer::IncomingSnapshot;
use crate::state::shared::ServerState;
use space::{LargeWrite, SpaceProvider};
use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use zooid_proto::provenance::Provenance;
use zooid_proto::zxid;
use zooid_store::error::IoContext;
use zooid_store::layout::ZxidFile;
use zooid_store::log::ClosedLog;
use zooid_store::recover::{LogExtent, RecoverOptions, recover};
use zooid_store::snapshot::Compression;
use zooid_store::truncate::{TruncationPlan, remove_all};
use zooid_store::{DataDirs, FileSystem, StoreError, epochs};
use zooid_tree::{Tree, TreeOptions};
use zooid_zab::mutations::{PeerSafeguard, RepairSafeguard, without};
use zooid_zab::{DiskOp, DiskOpId};

/// The number of snapshot nodes copied under one read lock of the tree.
const NODES_PER_LOCK: usize = 256;

/// How much of a snapshot that the server waits for is written between two evictions from the page cache.
const EVICTION_INTERVAL_BYTES: u64 = 2 << 20;

/// How snapshots are written.
#[derive(Debug, Clone, Copy)]
pub struct SnapshotFormat {
    /// Whether and how the nodes are compressed.
    pub compression: Compression,
    /// Whether the section with the last zxid is written (`serializeLastProcessedZxid.enabled`).
    pub last_zxid_section: bool,
}

/// The persistent storage of one server.
///
/// It must not be used after an error, because the state of the page cache is unknown after a
/// failed sync.
pub struct Disk {
    files: Arc<dyn FileSystem>,
    dirs: DataDirs,
    pub(crate) shared: Arc<ServerState>,
    log: Log,
    format: SnapshotFormat,
    queue: VecDeque<(DiskOpId, QueuedJob)>,
    /// The token of the last append that is written but not yet synced.
    written: Option<DiskOpId>,
    /// Whether a sync has completed since the last check for a log roll.
    synced: bool,
    /// Set when a restart or a truncation has begun a log file without a snapshot.
    has_extra_log: bool,
    /// Whether direct writes were unavailable for the last batch.
    lacks_direct_writes: bool,
    /// Whether the timeline has seen the first transaction since the start.
    has_observed: bool,
    events: VecDeque<DiskStepResult>,
    mode: RecorderMode,
    /// The last logged zxid that is known to be committed.
    committed: i64,
    release_memory: fn(),
    space: Option<Arc<dyn SpaceProvider>>,
}

enum QueuedJob {
    Append(LogAppend),
    Other(DiskJob, Option<Box<IncomingSnapshot<'static>>>),
}

/// A member's disk operation, with the arguments that [`DiskOp`] does not carry.
pub struct DiskJob {
    /// The token with which its completion is reported.
    pub token: DiskOpId,
    /// The operation.
    pub op: DiskOp,
    /// Whether a truncation removes only transactions that the tree does not contain.
    pub(crate) keeps_tree: bool,
}

/// The result of one step.
#[derive(Debug, PartialEq, Eq)]
pub enum DiskStepResult {
    /// This many transactions were written. They must not be acknowledged until the next step has
    /// synced them.
    Written(usize),
    /// This operation, and all before it, are durable.
    Done(DiskOpId),
    /// No snapshot is old enough to rebuild the truncated state from. The server is now empty.
    CannotTruncate(DiskOpId),
    /// The driver must write the configuration files ([`DiskOp::NextConfig`],
    /// [`DiskOp::CommitConfig`]). The operation is complete once it has.
    Config(DiskOpId, DiskOp),
    /// A log file was closed and receives no more entries.
    Closed(ClosedLog),
    /// The log is long enough for a new snapshot.
    SnapshotDue,
    /// The whole state was written to this snapshot, and all older files were removed.
    Replaced(ZxidFile),
}

impl Disk {
    /// Creates the storage for a state recovered from `dirs`. New transactions go to `log`.
    pub fn new(
        files: Arc<dyn FileSystem>,
        dirs: DataDirs,
        shared: Arc<ServerState>,
        log: Log,
        format: SnapshotFormat,
    ) -> Disk {
        let mut disk = Disk {
            mode: shared
                .storage
                .recorder
                .get()
                .map(|recorder| recorder.mode)
                .unwrap_or_default(),
            committed: 0,
            release_memory: || {},
            space: None,
            files,
            dirs,
            shared,
            log,
            format,
            queue: VecDeque::new(),
            written: None,
            has_observed: false,
            synced: false,
            has_extra_log: true,
            lacks_direct_writes: false,
            events: VecDeque::new(),
        };
        disk.track_commit();
        disk
    }

    /// Sets the function that returns freed memory to the operating system. It is called between
    /// freeing a tree and building the next, if both do not fit.
    pub fn set_memory_release(&mut self, release: fn()) {
        self.release_memory = release;
    }

    /// Sets what makes room for large writes. Without it, each is tried once.
    pub fn set_space_provider(&mut self, space: Arc<dyn SpaceProvider>) {
        self.space = Some(space);
    }

    /// Queues a transaction to be logged.
    pub fn append(&mut self, token: DiskOpId, append: LogAppend) {
        self.queue.push_back((token, QueuedJob::Append(append)));
    }

    /// Queues a job. `incoming` is the state that [`DiskOp::InstallSnapshot`] installs.
    pub fn submit(&mut self, job: DiskJob, incoming: Option<Box<IncomingSnapshot<'static>>>) {
        let token = job.token;
        let work = match job.op {
            DiskOp::Append(proposal) => QueuedJob::Append(LogAppend {
                zxid: proposal.zxid,
                payload: proposal.bytes,
            }),
            _ => QueuedJob::Other(job, incoming),
        };
        self.queue.push_back((token, work));
    }

    /// The file system.
    pub fn files(&self) -> &Arc<dyn FileSystem> {
        &self.files
    }

    /// The log file that is being written.
    pub fn log_file(&self) -> Option<&Path> {
        self.log.writer().current_file()
    }

    /// Performs the next step. Returns `None` if there is no work.
    pub fn step(&mut self) -> Result<Option<DiskStepResult>, StoreError> {
        // Sync before anything else, so that no later operation overtakes an unsynced append.
        if let Some(token) = self.written.take() {
            self.sync_batch()?;
            self.synced = true;
            return Ok(Some(DiskStepResult::Done(token)));
        }
        // The log rolls only here: the batch is synced and its completion already reported, so
        // closing the file does not delay the acknowledgement.
        if std::mem::take(&mut self.synced) {
            let due = self.complete_batch()?;
            self.record_closed_logs();
            self.events
                .extend(due.then_some(DiskStepResult::SnapshotDue));
        }
        if let Some(event) = self.events.pop_front() {
            return Ok(Some(event));
        }
        // Like a roll, this follows the acknowledgement of the last batch.
        self.log.fill_ahead(self.queue.is_empty())?;
        if !self.queue.is_empty() {
            self.prepare_record()?;
        }
        // A batch stops at the first operation that is not an append. Completions are cumulative,
        // so only the token of the last append is kept.
        while let Some((token, QueuedJob::Append(append))) = self.queue.front()
            && !self.log.is_full()
        {
            if self.mode.is_standalone && (!self.has_observed || zxid::counter(append.zxid) == 1) {
                self.observe(append);
                self.has_observed = true;
            }
            self.log.push(std::slice::from_ref(append))?;
            self.written = Some(*token);
            self.queue.pop_front();
        }
        if self.written.is_some() {
            self.log.write()?;
            self.report_fallback();
            return Ok(Some(DiskStepResult::Written(self.log.entries())));
        }
        let Some((_, QueuedJob::Other(job, incoming))) = self.queue.pop_front() else {
            return Ok(None);
        };
        let done = self.execute(job, incoming)?;
        self.record_closed_logs();
        // The events that an operation caused are reported before its completion.
        self.events.push_back(done);
        Ok(self.events.pop_front())
    }

    /// Warns when direct writes become unavailable, but not again for each later file.
    fn report_fallback(&mut self) {
        let error = self.log.writer().direct_write_error();
        if let Some(error) = error.filter(|_| !self.lacks_direct_writes) {
            tracing::warn!(
                dir = %self.dirs.log_dir().display(),
                %error,
                "direct log writes are unavailable; using fdatasync, which is equally durable"
            );
        }
        self.lacks_direct_writes = error.is_some();
    }

    fn sync_batch(&mut self) -> Result<(), StoreError> {
        // Read first, because the sync closes a file that has reached its size limit.
        let (path, len) = (
            self.log_file().map(Path::to_owned),
            self.log.writer().written_len(),
        );
        let bytes = self.log.batch_bytes();
        if let (Some(zxid), Some(path)) = (self.log.sync()?, path) {
            let mut inventory = self.shared.storage.inventory.lock();
            LogExtent::extend(&mut inventory.logs, &path, zxid, len);
            if !self.mode.skips_sync {
                inventory.synced = zxid;
            }
        }
        self.shared.backlog.record_logged(bytes);
        Ok(())
    }

    fn last_logged(&self) -> i64 {
        self.log.writer().last_zxid().unwrap_or(0)
    }

    /// Makes durable what the record must say before the next operation. This rarely writes.
    fn prepare_record(&self) -> Result<(), StoreError> {
        let ServerState {
            storage,
            provenance,
            ..
        } = &*self.shared;
        self.withdraw(|inventory| inventory.stopped_at.take().is_some())?;
        (storage.recorder.get()).map_or(Ok(()), |recorder| {
            self.replace_small_file(|| recorder.commit_urgent(storage, provenance))
        })
    }

    /// Durably withdraws a claim of the record before an operation falsifies it. `lower` returns
    /// whether it has changed anything.
    fn withdraw(&self, lower: impl FnOnce(&mut Inventory) -> bool) -> Result<(), StoreError> {
        let is_lowered = lower(&mut self.shared.storage.inventory.lock());
        if is_lowered && RepairSafeguard::RecordLoweredFirst.applies() {
            self.replace_small_file(|| self.shared.write_record(true))?;
        }
        Ok(())
    }

    /// Announces that the files are about to change, and that the data may then end at `zxid`.
    fn begin_change(&mut self, zxid: i64) -> Result<(), StoreError> {
        self.committed = self.committed.min(zxid);
        self.withdraw(|inventory| {
            inventory.forget_files();
            let before = inventory.synced;
            inventory.synced = before.min(zxid);
            zxid < before
        })
    }

    fn write_epoch(
        &self,
        name: &str,
        field: fn(&mut epochs::Epochs) -> &mut i64,
        epoch: i64,
    ) -> Result<(), StoreError> {
        self.withdraw(|inventory| {
            let higher = inventory
                .epochs
                .as_mut()
                .map(field)
                .filter(|known| **known > epoch);
            higher.map(|known| *known = epoch).is_some()
        })?;
        self.replace_small_file(|| {
            epochs::write(&*self.files, &self.dirs.snap_dir(), name, epoch)
        })?;
        if let Some(known) = &mut self.shared.storage.inventory.lock().epochs {
            *field(known) = epoch;
        }
        Ok(())
    }

    /// Extends a standalone server's timeline. In an ensemble, the peer does that.
    fn observe(&self, append: &LogAppend) {
        let previous = match self.log.entries() {
            0 => self.last_logged(),
            _ => append.zxid - 1,
        };
        let mut provenance = self.shared.provenance.latest().unwrap_or_default();
        provenance
            .timeline
            .observe(previous, append.zxid, &append.payload);
        if provenance.standalone_after.is_some() {
            provenance
                .timeline
                .begin_detour(append.zxid, &append.payload);
        }
        self.shared.provenance.publish(provenance, false);
    }

    /// Rolls the log if it is time to, and returns whether a snapshot is due.
    ///
    /// Without room for another log file, the snapshot is taken without a roll. Failed or skipped
    /// snapshots therefore add no files, and one that succeeds makes room for the next restart.
    fn complete_batch(&mut self) -> Result<bool, StoreError> {
        let (backlog, is_serving) = (&self.shared.backlog, self.shared.is_running());
        let may_roll = self.may_roll();
        let mut is_due = self.log.complete_batch(is_serving, may_roll)?;
        if self.has_extra_log && is_serving && !backlog.is_snapshot_in_progress() {
            self.has_extra_log = false;
            is_due |= backlog.spare_logs() <= 1;
        }
        Ok(is_due)
    }

    fn record_closed_logs(&mut self) {
        let closed = self.log.take_closed();
        for log in &closed {
            self.shared.backlog.record_closed_log(log.last_zxid);
        }
        if let Some(last) = closed.last() {
            self.shared.feed.log_closed(last.last_zxid);
        }
        self.events
            .extend(closed.into_iter().map(DiskStepResult::Closed));
    }

    fn execute(
        &mut self,
        job: DiskJob,
        incoming: Option<Box<IncomingSnapshot<'static>>>,
    ) -> Result<DiskStepResult, StoreError> {
        let (token, op) = (job.token, job.op);
        self.track_commit();
        match op {
            DiskOp::Append(_) => unreachable!("the caller batches appends"),
            DiskOp::AcceptedEpoch(epoch) => {
                self.write_epoch(epochs::ACCEPTED, |epochs| &mut epochs.accepted, epoch)?;
            }
            DiskOp::CurrentEpoch(epoch) => {
                self.write_epoch(epochs::CURRENT, |epochs| &mut epochs.current, epoch)?;
            }
            DiskOp::Truncate { zxid } => {
                if !self.truncate(zxid, job.keeps_tree)? {
                    return Ok(DiskStepResult::CannotTruncate(token));
                }
            }
            DiskOp::InstallSnapshot { zxid } => {
                let incoming = incoming.expect("a received snapshot precedes InstallSnapshot");
                self.install(zxid, *incoming)?;
            }
            DiskOp::Keep { zxid } => {
                self.replace_files(zxid)?;
                tracing::info!(
                    zxid = format_args!("0x{zxid:x}"),
                    "wrote a snapshot because this observer is becoming a voter"
                );
            }
            DiskOp::NextConfig(_) | DiskOp::CommitConfig(_) => {
                return Ok(DiskStepResult::Config(token, op));
            }
        }
        Ok(DiskStepResult::Done(token))
    }

    /// Removes all transactions after `zxid` and rebuilds the tree. Returns `false` if no snapshot
    /// is old enough, in which case all data is removed.
    fn truncate(&mut self, zxid: i64, keeps_tree: bool) -> Result<bool, StoreError> {
        // Abort snapshots in progress first: they may contain the transactions being removed.
        self.shared.supersede();
        let last_zxid = self.last_logged();
        self.log.restart_after(zxid)?;
        self.record_closed_logs();
        self.has_extra_log = true;
        // Planning changes no file, so the data is intact if the truncation turns out to be
        // impossible.
        let plan = match TruncationPlan::plan(&*self.files, &self.dirs, zxid, i32::MAX as usize) {
            Ok(plan) => plan,
            Err(error @ (StoreError::Truncate { .. } | StoreError::CorruptLog(_))) => {
                tracing::warn!(
                    zxid = format_args!("0x{zxid:x}"),
                    %error,
                "cannot truncate the log; the leader will send a snapshot"
                );
                if has_nodes(&self.shared.tree.read()) || !self.dirs.logs(&*self.files)?.is_empty()
                {
                    self.preserve_files(None)?;
                }
                self.begin_change(0)?;
                remove_all(&*self.files, &self.dirs)?;
                self.log.restart_after(0)?;
                // Clients that are held during an election must not read the empty tree.
                for handle in self.shared.handles.read().values() {
                    if handle.counters.session.load(Ordering::Relaxed) != 0 {
                        handle.set_close_cause(CloseCause::NoQuorum);
                        handle.close(CloseMode::Now);
                    }
                }
                self.shared.replace_tree(self.empty());
                return Ok(false);
            }
            Err(error) => return Err(error),
        };
        // The copy must exist before the first file is cut.
        self.preserve_truncated(&plan, zxid, last_zxid)?;
        let before = self.shared.storage.inventory.lock().clone();
        self.begin_change(zxid)?;
        let done = plan.execute(&*self.files, &self.dirs)?;
        if keeps_tree {
            self.shared
                .storage
                .inventory
                .lock()
                .record_truncation(before, &done, zxid);
            return Ok(true);
        }
        if !self.shared.capacity.fits_second_tree() {
            self.free_tree();
        }
        // Transactions cannot be undone in memory, so the tree is rebuilt from the remaining files,
        // exactly as a restart would rebuild it.
        let mut recovery = Recovery::new(&self.shared.settings(), |_| {});
        recovery.tolerates_mismatch = RepairSafeguard::LoggedDigestsAdvisory.applies();
        recovery.continuity.timeline = self.shared.provenance.latest().unwrap_or_default().timeline;
        let options = RecoverOptions {
            max_payload: i32::MAX as usize,
            ..RecoverOptions::default()
        };
        let recovered = recover(&*self.files, &self.dirs, &options, &mut recovery)?;
        let tree = recovery.finish().map_err(|error| StoreError::Truncate {
            zxid,
            what: error.to_string(),
        })?;
        // The leader continues from this zxid. Any other position would leave a gap or a divergent
        // tail, so it is a fatal error.
        if recovered.last_zxid != zxid {
            return Err(StoreError::Truncate {
                zxid,
                what: format!(
                    "the log ends at {:#x} after the truncation",
                    recovered.last_zxid
                ),
            });
        }
        recovered.repair_directory(&*self.files, &self.dirs)?;
        self.shared.backlog.record_recovery(&recovered);
        self.shared
            .storage
            .inventory
            .lock()
            .record_recovery(&recovered);
        if !without(PeerSafeguard::TruncationRebuildsTree) {
            self.shared.replace_tree(tree.tree);
        }
        Ok(true)
    }

    /// Replaces this server's state with the leader's. Older logs become useless, because there is
    /// a gap between them and the new state.
    fn install(
        &mut self,
        zxid: i64,
        incoming: IncomingSnapshot<'static>,
    ) -> Result<(), StoreError> {
        let bad_state = |what| StoreError::BadState { zxid, what };
        // Validate the received state before touching the tree or any file.
        let tree = match incoming.outline(&self.shared).map_err(bad_state)? {
            None => {
                let tree = incoming.finish(zxid).map_err(bad_state)?;
                self.preserve_replaced(&tree, zxid)?;
                tree
            }
            Some(outline) => {
                self.preserve_replaced(&outline, zxid)?;
                drop(outline);
                self.free_tree();
                incoming.finish(zxid).map_err(bad_state)?
            }
        };
        let nodes = tree.len();
        // This also aborts snapshots of the old tree. Until the new snapshot is durable, a crash
        // recovers the old state, and the installation has not been reported as complete.
        self.shared.replace_tree(tree);
        if without(PeerSafeguard::InstallWritesState) {
            return self.log.restart_after(zxid);
        }
        if self.mode.is_standalone {
            // A restored snapshot has no known history.
            let mut provenance = Provenance::default();
            provenance.serve_alone(zxid);
            self.shared.provenance.publish(provenance, true);
            self.prepare_record()?;
        }
        self.replace_files(zxid)?;
        tracing::debug!(
            zxid = format_args!("0x{zxid:x}"),
            nodes,
            "installed the leader's snapshot"
        );
        Ok(())
    }

    /// Writes the state as a snapshot and removes all older files. The log continues after `zxid`.
    fn replace_files(&mut self, zxid: i64) -> Result<(), StoreError> {
        self.begin_change(zxid)?;
        // The new snapshot must be durable before any old file is removed.
        let taken = self.snapshot(LargeWrite::Replacement)?;
        self.log.restart_after(zxid)?;
        self.remove_all_except(&taken.path)?;
        self.shared.storage.inventory.lock().synced = taken.zxid;
        self.committed = 0;
        self.record_closed_logs();
        self.shared.backlog.release_logs(i64::MAX);
        self.events.push_back(DiskStepResult::Replaced(taken));
        Ok(())
    }

    fn snapshot(&self, kind: LargeWrite) -> Result<ZxidFile, StoreError> {
        self.with_room(kind, || {
            write_snapshot(&self.files, &self.dirs, &self.shared, self.format)
        })
    }

    fn with_room<T>(
        &self,
        kind: LargeWrite,
        mut write: impl FnMut() -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let Some(space) = &self.space else {
            return write();
        };
        let mut written = None;
        space.run(kind, &mut || write().map(|value| written = Some(value)))?;
        Ok(written.expect("only a write that succeeded counts"))
    }

    /// Waits for space if `write` finds none. It must write a new file each time.
    fn replace_small_file(
        &self,
        write: impl Fn() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        use std::io::ErrorKind::{QuotaExceeded, StorageFull};
        match write() {
            Err(StoreError::Io { source, .. })
                if self.space.is_some() && matches!(source.kind(), StorageFull | QuotaExceeded) =>
            {
                self.with_room(LargeWrite::Copy(0), write)
            }
            result => result,
        }
    }

    /// Removes all logs, and all snapshots except `snapshot`.
    fn remove_all_except(&self, snapshot: &Path) -> Result<(), StoreError> {
        let (logs, snapshots) = (
            self.dirs.logs(&*self.files)?,
            self.dirs.snapshots(&*self.files)?,
        );
        // Remove snapshots last: after a crash, a snapshot without its log is still a valid state,
        // but a log without its snapshot is not.
        let snapshots = snapshots.iter().filter(|old| old.path != snapshot);
        for old in logs.iter().rev().chain(snapshots) {
            self.files.remove(&old.path).on("remove", &old.path)?;
        }
        // The removals must be durable before completion is reported. Otherwise a crash could bring
        // back an old log with transactions that the new state does not contain.
        for dir in [self.dirs.log_dir(), self.dirs.snap_dir()] {
            self.files.sync_dir(&dir).on("sync directory", &dir)?;
        }
        Ok(())
    }

    /// Makes room for the next tree. No client reads the empty one, and if loading fails, the server
    /// stops with its files intact.
    fn free_tree(&self) {
        self.shared.replace_tree(self.empty());
        (self.release_memory)();
    }

    fn empty(&self) -> Tree {
        let settings = self.shared.settings();
        Tree::new(TreeOptions {
            digest_enabled: settings.digest,
            extended_types: settings.extended_types,
            emulate353: settings.emulate353,
        })
    }
}

/// Writes a snapshot without pausing.
pub fn write_snapshot(
    files: &Arc<dyn FileSystem>,
    dirs: &DataDirs,
    shared: &ServerState,
    format: SnapshotFormat,
) -> Result<ZxidFile, StoreError> {
    let mut task =
        SnapshotTask::begin(shared, files.clone(), &dirs.snap_dir(), format.compression)?;
    let mut evicted_bytes = 0;
    while task.step(shared, NODES_PER_LOCK)? {
        // An eviction also starts the writeback, so the disk works while the next nodes are encoded.
        if task.node_bytes() >= evicted_bytes + EVICTION_INTERVAL_BYTES {
            evicted_bytes = task.node_bytes();
            files.evict(task.temp_path(), evicted_bytes);
        }
    }
    task.finish(shared, format.last_zxid_section)
}

/// Whether the tree has any node other than the built-in ones.
pub(crate) fn has_nodes(tree: &Tree) -> bool {
    tree.by_last_change().any(|node| node.persisted().czxid > 0)
}

/// Determines the current and accepted epochs of a member whose data ends at `last_zxid`.
///
/// A crash after storing a leader's state, but before updating `currentEpoch`, leaves the old epoch
/// in that file (ZOOKEEPER-2354, where Java refuses to start). The data is then treated as
/// belonging to the older epoch. This is safe, because every election prefers the servers that
/// completed synchronization in the newer one.
///
/// This function writes nothing, so a refused start leaves the directory unchanged.
pub fn resolve_epochs(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    last_zxid: i64,
) -> Result<epochs::Epochs, StoreError> {
    let dir = dirs.snap_dir();
    // The leader's epoch is accepted before its state is stored. Data from an epoch that was never
    // accepted cannot result from that crash, and goes through the strict check.
    if let (Some(current), Some(accepted)) = epochs::read_both(files, &dir)?
        && current < zxid::epoch(last_zxid)
        && zxid::epoch(last_zxid) <= accepted
    {
        return Ok(epochs::Epochs { current, accepted });
    }
    epochs::resolve(files, &dir, last_zxid.max(0))
}

/// Like [`resolve_epochs`], but also updates the epoch files to match the result.
pub fn load_epochs(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    last_zxid: i64,
) -> Result<epochs::Epochs, StoreError> {
    let epochs = resolve_epochs(files, dirs, last_zxid)?;
    epochs::persist(files, &dirs.snap_dir(), epochs)?;
    Ok(epochs)
}

/// The job of a server that holds no clients meanwhile.
pub fn disk_job(token: DiskOpId, op: DiskOp) -> DiskJob {
    DiskJob {
        token,
        op,
        keeps_tree: false,
    }
}
