//! Runs the log thread, which drives [`zooid_node::disk::Disk`]. The next batch accumulates during each
//! sync, and for as long afterwards as `group_commit` decides.

mod group_commit;

use crate::platform;
use crate::resources::memory_limit::MEMORY_RELEASE;
use crate::storage::reclaim::{RoomMaker, SpaceReclaimer};
use crate::storage::scrub::Scrubber;
use crate::storage::snapshots::Snapshotter;
use crate::tasks::inbox::{CoreMessage, MemberInput};
use crate::tasks::shared_task;
use group_commit::GroupCommit;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, OnceLock};
use std::thread::{JoinHandle, Thread};
use std::time::{Duration, Instant};
use tokio::sync::mpsc::UnboundedSender;
use zooid_node::disk::{Disk, DiskJob, DiskStepResult};
use zooid_node::stages::Stage;
use zooid_node::stats::Summary;
use zooid_node::transfer::IncomingSnapshot;
use zooid_node::{LogAppend, ServerState};
use zooid_store::StoreError;
use zooid_zab::{DiskOp, DiskOpId};

/// A repair blocks the log, so the next one waits for this multiple of its duration.
const REPAIR_BACKOFF_FACTOR: u32 = 10;

/// The workers finish a longer batch, because applying it on the log thread would delay the next sync.
const MAX_INLINE_BYTES: u64 = 64 << 10;

/// Registers the global allocator's function for [`Disk::set_memory_release`]. Call it before a
/// server starts.
pub fn set_memory_release(release: fn()) {
    MEMORY_RELEASE.get_or_init(|| release);
}

/// A handle to the log thread.
pub struct DiskThread {
    scrubber: Option<Scrubber>,
    jobs: Option<Sender<Job>>,
    thread: Option<JoinHandle<()>>,
    thread_id: Arc<OnceLock<Option<u32>>>,
    /// The thread's CPU time at the last [`DiskThread::has_progressed`].
    cpu_ns: Option<u64>,
    room: Option<Arc<RoomMaker>>,
    stats: Arc<DiskStats>,
}

/// Aborts the process if the log thread panics, because writes would otherwise hang forever.
struct AbortOnPanic;

impl Drop for AbortOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            std::process::abort();
        }
    }
}

struct Job {
    work: DiskJobKind,
    queued: Instant,
}

enum DiskJobKind {
    /// Transactions whose tokens are their zxids.
    Appends(Vec<LogAppend>),
    /// A member's transactions.
    Proposals(Vec<DiskJob>),
    Job(DiskJob, Option<Box<IncomingSnapshot<'static>>>),
    Snapshot,
    Repair,
    /// Makes room for a spool that has begun.
    PrepareSpool,
    /// Completes the abandoned installation with this token once a spool of this size would fit.
    AwaitSpool(DiskOpId, Option<u64>),
    /// Makes the end of the channel a clean stop.
    Close,
}

/// Writes the configuration files of a member.
pub type ConfigWriterFn = Box<dyn FnMut(&DiskOp) -> Result<(), StoreError> + Send>;

/// The dependencies of the log thread.
pub struct DiskThreadContext {
    /// The disk state machine.
    pub disk: Disk,
    /// Used to check whether the server is still running.
    pub shared: Arc<ServerState>,
    /// Starts a snapshot when one is due.
    pub snapshots: Arc<Snapshotter>,
    /// A sync that takes longer is logged.
    pub slow_sync: Duration,
    /// Receives the thread's metrics.
    pub stats: Arc<DiskStats>,
    /// Called in order with the other disk operations.
    pub write_config: ConfigWriterFn,
}

/// The log thread's metrics. Times are in whole milliseconds, as in Java.
#[derive(Debug, Default)]
pub struct DiskStats {
    /// Transactions submitted since startup.
    queued: AtomicU64,
    /// While the thread waits for more transactions, the value of `queued` at which to unpark it. Otherwise 0.
    awaited: AtomicU64,
    /// Transactions submitted since the last reset.
    pub transactions: AtomicU64,
    /// The queue length in transactions, sampled for each batch.
    pub queue_size: Summary,
    /// Transactions per sync.
    pub batch_size: Summary,
    /// How long each transaction waited for the thread.
    pub queue_ms: Summary,
    /// The time from submitting a transaction until it is durable.
    pub queue_and_flush_ms: Summary,
    /// The time to write and sync a batch.
    pub flush_ms: Summary,
    /// The time to sync a batch.
    pub sync_ms: Summary,
    /// Syncs that took longer than `fsync.warningthresholdms`.
    pub slow_syncs: AtomicU64,
}

impl DiskStats {
    fn record_submitted(&self, count: u64) {
        self.queued.fetch_add(count, Ordering::Relaxed);
        self.transactions.fetch_add(count, Ordering::Relaxed);
    }

    /// Samples the queue length, given that `taken` transactions have been written.
    fn sample_queue(&self, taken: u64) {
        let waiting = self.queued.load(Ordering::Relaxed) - taken;
        self.queue_size.add(waiting as i64);
    }

    /// Resets the metrics.
    pub fn reset(&self) {
        self.transactions.store(0, Ordering::Relaxed);
        self.slow_syncs.store(0, Ordering::Relaxed);
        for summary in [
            &self.queue_size,
            &self.batch_size,
            &self.queue_ms,
            &self.queue_and_flush_ms,
            &self.flush_ms,
            &self.sync_ms,
        ] {
            summary.reset();
        }
    }
}

impl DiskThread {
    /// Starts the thread. A `member` is told when a repair has shortened its log.
    pub(crate) fn start(
        mut parts: DiskThreadContext,
        core: UnboundedSender<CoreMessage>,
        member: Option<UnboundedSender<MemberInput>>,
        mut reclaimer: Option<SpaceReclaimer>,
    ) -> std::io::Result<DiskThread> {
        if let Some(&release) = MEMORY_RELEASE.get() {
            parts.disk.set_memory_release(release);
        }
        if let Some(reclaimer) = &mut reclaimer {
            reclaimer.start(&parts.disk)?;
            parts.disk.set_space_provider(reclaimer.room.clone());
        }
        let room = reclaimer.as_ref().map(|reclaimer| reclaimer.room.clone());
        let (jobs, inbox) = channel();
        let repairs = jobs.clone();
        let scrubber = Scrubber::start(
            parts.disk.files().clone(),
            parts.shared.clone(),
            move || {
                let (work, queued) = (DiskJobKind::Repair, Instant::now());
                let _ = repairs.send(Job { work, queued });
            },
        )?;
        let record_thread = scrubber.record_thread();
        let stats = parts.stats.clone();
        let runtime = tokio::runtime::Handle::try_current().ok();
        let thread_id = Arc::new(OnceLock::new());
        let own_id = thread_id.clone();
        let thread = std::thread::Builder::new()
            .name("log".into())
            .spawn(move || {
                let _guard = AbortOnPanic;
                own_id.get_or_init(platform::thread_id);
                let _entered = runtime.as_ref().map(|runtime| runtime.enter());
                let mut worker = Worker {
                    parts,
                    core,
                    waiting: VecDeque::new(),
                    flushing: None,
                    group: GroupCommit::default(),
                    received_count: 0,
                    written_count: 0,
                    batch_offset: 0,
                    member,
                    reclaimer,
                    record_thread,
                    is_repair_due: false,
                    next_repair: Instant::now(),
                    is_closing: false,
                };
                if let Err(error) = worker.run(&inbox) {
                    // Never retry: after a failed sync, the state of the page cache is unknown.
                    let _ = worker.core.send(CoreMessage::DiskFailed(error));
                }
            })?;
        Ok(DiskThread {
            scrubber: Some(scrubber),
            jobs: Some(jobs),
            thread: Some(thread),
            thread_id,
            cpu_ns: None,
            room,
            stats,
        })
    }

    /// Submits transactions to the log. Each one's token is its zxid.
    pub fn append(&self, appends: Vec<LogAppend>) {
        // Counted before the send, so the thread never sees more transactions written than queued.
        self.stats.record_submitted(appends.len() as u64);
        self.send(DiskJobKind::Appends(appends));
    }

    /// Submits a member's transactions together, so that the thread does not start a sync for the
    /// first of them alone.
    pub(crate) fn append_proposals(&self, proposals: Vec<DiskJob>) {
        self.stats.record_submitted(proposals.len() as u64);
        self.send(DiskJobKind::Proposals(proposals));
    }

    /// Submits any other job of a member, with the snapshot that it installs.
    pub(crate) fn submit_job(&self, job: DiskJob, incoming: Option<IncomingSnapshot<'static>>) {
        self.send(DiskJobKind::Job(job, incoming.map(Box::new)));
    }

    /// Whether the thread has run since the last call. Unlike a counter, that covers every long
    /// operation, and a thread whose disk hangs does not run.
    pub(crate) fn has_progressed(&mut self) -> bool {
        let id = self.thread_id.get().copied().flatten();
        let cpu_ns = id.and_then(platform::thread_cpu_ns);
        std::mem::replace(&mut self.cpu_ns, cpu_ns) != cpu_ns && !self.is_waiting_for_space()
    }

    pub(crate) fn is_waiting_for_space(&self) -> bool {
        self.room.as_ref().is_some_and(|room| room.is_waiting())
    }

    /// Makes room for the snapshot that is being spooled. The tree gives the only estimate of its size.
    pub(crate) fn prepare_spool(&self) {
        self.send(DiskJobKind::PrepareSpool);
    }

    /// Completes an abandoned installation once there is room for the next spool, if that needs any.
    pub(crate) fn await_spool(&self, token: DiskOpId, bytes: Option<u64>) {
        self.send(DiskJobKind::AwaitSpool(token, bytes));
    }

    /// Has the record written now, instead of after the next disk operation or poll.
    pub(crate) fn request_record(&self) {
        if let Some(scrubber) = &self.scrubber {
            scrubber.record_thread().unpark();
        }
    }

    /// Starts a snapshot in the background, if the server still serves.
    pub(crate) fn request_snapshot(&self) {
        self.send(DiskJobKind::Snapshot);
    }

    fn send(&self, work: DiskJobKind) {
        let queued = Instant::now();
        // If the thread has exited, it has already reported the error to the core.
        let jobs = self.jobs.as_ref().expect("open until stop");
        let _ = jobs.send(Job { work, queued });
        let submitted = self.stats.queued.load(Ordering::Relaxed);
        if (1..=submitted).contains(&self.stats.awaited.load(Ordering::SeqCst)) {
            self.thread.iter().for_each(|it| it.thread().unpark());
        }
    }

    /// Waits for all submitted operations to complete and joins the thread.
    pub fn stop(mut self) {
        self.room.iter().for_each(|room| room.stop_waiting());
        self.scrubber = None;
        self.send(DiskJobKind::Close);
        // Closing the channel ends the thread only after it has received every queued job.
        self.jobs = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

struct Worker {
    parts: DiskThreadContext,
    core: UnboundedSender<CoreMessage>,
    /// The submission time and size of each group of transactions that is not durable yet.
    waiting: VecDeque<(Instant, u64)>,
    /// The start time and size of the batch being synced.
    flushing: Option<(Instant, u64)>,
    group: GroupCommit,
    /// Transactions taken from the channel since the start.
    received_count: u64,
    /// Transactions written since the start.
    written_count: u64,
    /// The bytes logged before the latest batch.
    batch_offset: u64,
    member: Option<UnboundedSender<MemberInput>>,
    reclaimer: Option<SpaceReclaimer>,
    record_thread: Thread,
    is_repair_due: bool,
    /// The earliest time of the next repair.
    next_repair: Instant,
    is_closing: bool,
}

impl Worker {
    fn run(&mut self, inbox: &Receiver<Job>) -> Result<(), StoreError> {
        while self.wait(inbox) {
            loop {
                if self.flushing.is_none()
                    && !self.is_closing
                    && let Some(reclaimer) = &mut self.reclaimer
                {
                    reclaimer.poll(&mut self.parts.disk, Instant::now())?;
                }
                // Jobs that arrived during the last step join the next batch. A repair needs an empty
                // queue, which a busy server would otherwise never have.
                while !self.is_repair_due
                    && let Ok(job) = inbox.try_recv()
                {
                    self.take(job);
                }
                self.await_writers(inbox);
                let start = Instant::now();
                if self.flushing.is_none()
                    && let Some(reclaimer) = &mut self.reclaimer
                    && reclaimer.must_pause(&self.parts.disk, start)
                {
                    // Nothing in the queue is acknowledged, so a stop may drop it, as a crash would.
                    if self.is_closing {
                        return Ok(());
                    }
                    self.is_repair_due = false;
                    break;
                }
                let Some(step) = self.parts.disk.step()? else {
                    break;
                };
                if !self.report_step(step, start)? {
                    return Ok(());
                }
            }
            if std::mem::take(&mut self.is_repair_due) {
                self.repair()?;
            }
        }
        self.finish_purge();
        if self.is_closing
            && let Err(error) = self.parts.disk.close()
        {
            tracing::warn!(%error, "cannot record the clean stop");
        }
        Ok(())
    }

    /// Waits for a job, or for the next check of disk space. Returns `false` once the channel is closed.
    fn wait(&mut self, inbox: &Receiver<Job>) -> bool {
        let reclaimer = self.reclaimer.as_ref().filter(|_| !self.is_closing);
        let timeout = reclaimer.map_or(Duration::MAX, |reclaimer| {
            reclaimer.next_check() - Instant::now()
        });
        inbox.recv_timeout(timeout).map(|job| self.take(job)) != Err(RecvTimeoutError::Disconnected)
    }

    /// Delays the next batch while more sessions are about to join it.
    fn await_writers(&mut self, inbox: &Receiver<Job>) {
        while let Some((sessions, deadline)) = self.group.awaited()
            && let Some(left) = deadline.checked_duration_since(Instant::now())
            && !self.waiting.is_empty()
            && !self.is_repair_due
        {
            // Waiting on the channel would wake this thread for each session.
            let count = self.received_count + u64::from(sessions);
            self.parts.stats.awaited.store(count, Ordering::SeqCst);
            match inbox.try_recv() {
                Ok(job) => self.take(job),
                Err(_) => std::thread::park_timeout(left),
            }
            self.parts.stats.awaited.store(0, Ordering::Relaxed);
            inbox.try_iter().for_each(|job| self.take(job));
        }
    }

    fn finish_purge(&mut self) {
        if let Some(reclaimer) = &mut self.reclaimer {
            reclaimer.finish_purge();
        }
    }

    /// Returns the means to purge, once no other purge is running.
    fn room(&mut self) -> Option<&RoomMaker> {
        self.finish_purge();
        self.reclaimer.as_ref().map(|reclaimer| &*reclaimer.room)
    }

    fn repair(&mut self) -> Result<(), StoreError> {
        self.finish_purge();
        let start = Instant::now();
        if let (Some(zxid), Some(member)) = (self.parts.disk.repair_files()?, &self.member) {
            let _ = member.send(MemberInput::LogStartsAt(zxid));
        }
        if !self.parts.shared.storage.scrub_stats().needs_repair {
            *self.parts.snapshots.shortage.lock() = None;
        }
        self.next_repair = Instant::now() + start.elapsed() * REPAIR_BACKOFF_FACTOR;
        Ok(())
    }

    fn take(&mut self, job: Job) {
        let Job { work, queued } = job;
        let count = match &work {
            DiskJobKind::Appends(appends) => appends.len() as u64,
            DiskJobKind::Proposals(proposals) => proposals.len() as u64,
            _ => 0,
        };
        if count > 0 {
            let waited = ms(queued.elapsed());
            self.parts.stats.queue_ms.add_many(waited, count);
            self.waiting.push_back((queued, count));
            self.received_count += count;
        }
        if let DiskJobKind::Job(DiskJob { op, .. }, _) = &work
            && matches!(
                op,
                DiskOp::Truncate { .. } | DiskOp::InstallSnapshot { .. } | DiskOp::Keep { .. }
            )
        {
            self.finish_purge();
        }
        match work {
            DiskJobKind::Appends(appends) => {
                let sessions = appends.iter().filter_map(|it| session_of(&it.payload));
                self.group.record_writes(sessions, queued);
                for append in appends {
                    self.parts.disk.append(append.zxid.cast_unsigned(), append);
                }
            }
            DiskJobKind::Proposals(proposals) => {
                let sessions = proposals.iter().filter_map(|job| match &job.op {
                    DiskOp::Append(proposal) => session_of(&proposal.bytes),
                    _ => None,
                });
                self.group.record_writes(sessions, queued);
                for job in proposals {
                    self.parts.disk.submit(job, None);
                }
            }
            DiskJobKind::Job(job, incoming) => self.parts.disk.submit(job, incoming),
            DiskJobKind::Snapshot => self.start_snapshot(),
            DiskJobKind::Repair => self.is_repair_due = queued >= self.next_repair,
            DiskJobKind::PrepareSpool => {
                if let Some(room) = self.room() {
                    room.prepare_snapshot();
                }
            }
            // The peer receives a snapshot only while no operation is in flight, so this overtakes none.
            DiskJobKind::AwaitSpool(token, bytes) => {
                if let (Some(room), Some(bytes)) = (self.room(), bytes) {
                    room.await_spool(bytes);
                }
                let emptied = false;
                let _ = self.core.send(CoreMessage::Persisted { token, emptied });
            }
            DiskJobKind::Close => self.is_closing = true,
        }
    }

    fn start_snapshot(&self) {
        if self
            .reclaimer
            .as_ref()
            .is_some_and(SpaceReclaimer::forbids_snapshot)
        {
            tracing::warn!("skipping a snapshot because the disk has no room for it");
        } else if self.parts.shared.is_running() {
            self.parts.snapshots.start_in_background();
        }
    }

    /// Reports a step's result. Returns `false` if the core has exited.
    fn report_step(&mut self, step: DiskStepResult, start: Instant) -> Result<bool, StoreError> {
        let persisted = |token, emptied| CoreMessage::Persisted { token, emptied };
        let told = match step {
            // Written is not durable. The core hears nothing until the sync has completed.
            DiskStepResult::Written(entries) => {
                let entries = entries as u64;
                self.parts.stats.sample_queue(self.written_count);
                self.parts.stats.batch_size.add(entries as i64);
                self.written_count += entries;
                self.batch_offset = self.parts.shared.backlog.logged_bytes();
                self.flushing = Some((start, entries));
                self.group.begin_sync();
                return Ok(true);
            }
            DiskStepResult::Done(token) => {
                let batch = self.flushing.take();
                if let Some((written, entries)) = batch {
                    self.measure(written, start, Instant::now(), entries);
                }
                // With nothing left to sync, this thread applies the batch and replies, or acknowledges
                // it. It holds no task while it uses the disk, so a stall delays only writes.
                let is_idle = self.parts.stats.queued.load(Ordering::Relaxed) == self.written_count;
                let bytes = self.parts.shared.backlog.logged_bytes() - self.batch_offset;
                let tell = || self.core.send(persisted(token, false)).is_ok();
                let told = match batch.is_some() && is_idle && bytes <= MAX_INLINE_BYTES {
                    true => shared_task::run_woken(tell),
                    false => tell(),
                };
                self.record_thread.unpark();
                told
            }
            DiskStepResult::CannotTruncate(token) => self.core.send(persisted(token, true)).is_ok(),
            DiskStepResult::Config(token, op) => {
                // Written on this thread, so the files change in order with the log and before the
                // completion is reported.
                (self.parts.write_config)(&op)?;
                self.core.send(persisted(token, false)).is_ok()
            }
            DiskStepResult::Closed(log) => {
                tracing::debug!(file = %log.path.display(), "closed a log file");
                return Ok(true);
            }
            DiskStepResult::SnapshotDue => {
                self.start_snapshot();
                return Ok(true);
            }
            DiskStepResult::Replaced(snapshot) => {
                self.parts.snapshots.record_written(snapshot);
                return Ok(true);
            }
        };
        Ok(told)
    }

    /// Records the latencies of a batch whose write began at `written` and whose sync ran from
    /// `synced` to `end`.
    fn measure(&mut self, written: Instant, synced: Instant, end: Instant, entries: u64) {
        self.group.end_sync(synced, end);
        let took = end - synced;
        let stats = &self.parts.stats;
        let disk = self.parts.shared.stats.stages.of(Stage::Disk);
        stats.sync_ms.add(ms(took));
        stats.flush_ms.add(ms(end - written));
        let mut left = entries;
        while left > 0
            && let Some((queued, count)) = self.waiting.front_mut()
        {
            let done = left.min(*count);
            let took = end - *queued;
            stats.queue_and_flush_ms.add_many(ms(took), done);
            disk.add(took.as_micros() as u64, done);
            left -= done;
            *count -= done;
            if *count == 0 {
                self.waiting.pop_front();
            }
        }
        if took > self.parts.slow_sync {
            stats.slow_syncs.fetch_add(1, Ordering::Relaxed);
            tracing::warn!(
                ms = took.as_millis() as u64,
                file = (self.parts.disk.log_file()).map(|it| tracing::field::display(it.display())),
                "slow transaction log fsync is delaying writes"
            );
        }
    }
}

/// A transaction's header begins with its session.
fn session_of(txn: &[u8]) -> Option<i64> {
    txn.first_chunk().copied().map(i64::from_be_bytes)
}

fn ms(took: Duration) -> i64 {
    took.as_millis() as i64
}
