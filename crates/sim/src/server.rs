//! A single-stepped server. Each step performs one operation of one of the real server's threads.

use crate::dice::SimRng;
use crate::disk::{FaultCounts, FaultyFileSystem};
use crate::history::History;
use crate::workload::Client;
use std::fmt;
use std::sync::Arc;
use zooid_node::disk::{Disk, DiskStepResult as Done};
use zooid_node::log::{Log, SnapshotPolicy};
use zooid_node::recover::RecoveredTree;
use zooid_node::snapshot::SnapshotTask;
use zooid_node::startup::{self, OpenedData, Redundancy, StartupOptions};
use zooid_node::{ClockReading, LogAppend, ServerCore, ServerState, Settings, Submission, scrub};
use zooid_store::layout::{DirLocks, ZxidFile};
use zooid_store::log::{LogOptions, LogWriter};
use zooid_store::purge::{MIN_RETAIN, purge, verify};
use zooid_store::recover::RecoveryResult;
use zooid_store::snapshot::Compression;
use zooid_store::{DataDirs, FileSystem, StoreError};
use zooid_tree::TreeOptions;

/// How a server is configured.
#[derive(Debug, Clone)]
pub struct Options {
    /// Where its files are.
    pub dirs: DataDirs,
    /// How snapshots are compressed.
    pub compression: Compression,
    /// How logs are written.
    pub log: LogOptions,
    /// snapCount.
    pub snap_count: u64,
    /// Log bytes after which a snapshot is due.
    pub snap_size: Option<u64>,
    /// snapshot.trust.empty.
    pub trust_empty: bool,
    /// Highest byte of session ids.
    pub server_id: u8,
}

impl Default for Options {
    /// One directory `/data`, plain snapshots, and only those that are asked for.
    fn default() -> Options {
        Options {
            dirs: DataDirs::new("/data", None),
            compression: Compression::Plain,
            log: LogOptions {
                pre_alloc: 4096,
                ..LogOptions::default()
            },
            snap_count: 1_000_000,
            snap_size: None,
            trust_empty: false,
            server_id: 1,
        }
    }
}

impl Options {
    /// The state machine's settings.
    pub fn settings(&self) -> Settings {
        Settings {
            extended_types: true,
            server_id: self.server_id,
            container_check_interval_ms: 5000,
            ..Settings::default()
        }
    }

    fn startup(&self, seed: u64) -> StartupOptions {
        let mut options = StartupOptions::new(Redundancy::Standalone, seed);
        options.recover.trust_empty = self.trust_empty;
        options.format.compression = self.compression;
        options
    }

    /// The matching tree options.
    pub fn tree(&self) -> TreeOptions {
        TreeOptions {
            extended_types: true,
            ..TreeOptions::default()
        }
    }
}

/// Optional behaviour of the log. Recovery does not depend on it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LogTuning {
    /// The batches after which zeros are written ahead of the log; `None` for never.
    pub(crate) zero_fill_after: Option<u64>,
    /// Whether snapshots wait for the log to outgrow the last one.
    pub(crate) proportional_snapshots: bool,
    /// Whether each sync writes whole blocks.
    pub(crate) direct_writes: bool,
}

/// A running server.
pub struct Server {
    files: FaultyFileSystem,
    options: Options,
    shared: Arc<ServerState>,
    core: ServerCore,
    disk: Disk,
    /// The last synced zxid, if the core has not been notified of it yet.
    durable: Option<i64>,
    snapshot: Option<SnapshotTask>,
    written: Vec<ZxidFile>,
    client: Client,
    counts: ServerCounters,
    _locks: DirLocks,
}

/// What a server did.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ServerCounters {
    /// Group commits.
    pub batches: u64,
    /// Log rolls for a snapshot.
    pub rolls: u64,
    /// Snapshots that were finished.
    pub snapshots: u64,
    /// Snapshots that failed.
    pub failed_snapshots: u64,
    /// Files that purges removed.
    pub purged: u64,
}

/// One step of a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Clients submit this many writes.
    Ask(u64),
    /// The core is notified of durable transactions and applies them.
    Core,
    /// The log thread performs its next operation: write, sync or roll.
    Log,
    /// The snapshot thread writes about this many nodes.
    Snapshot(usize),
    /// Old files are purged.
    Purge,
    /// The core runs its timed work, the record is written, and the files are scrubbed.
    Tick,
}

/// The result of recovering a data directory.
pub struct RecoveredServer {
    /// The store's recovery report.
    pub recovered: RecoveryResult,
    /// The state.
    pub tree: RecoveredTree,
}

/// Recovers a data directory as a starting server does.
pub fn open(files: &FaultyFileSystem, options: &Options) -> Result<RecoveredServer, String> {
    // Startup keeps only the tree, so the details of its recovery come from a read-only pass.
    let (settings, startup) = (options.settings(), options.startup(files.ops()));
    let found = startup::assess(files, &options.dirs, &settings, &startup, &mut |_| {});
    let now = ClockReading {
        mono_ms: 0,
        wall_ms: 0,
    };
    let (opened, _) = start_up(files, &options.dirs, &settings, &startup, now)?;
    Ok(RecoveredServer {
        recovered: opened.recovered,
        tree: found.map_err(|error| error.to_string())?.tree,
    })
}

/// Locks the directories and runs the real server's startup.
pub(crate) fn start_up(
    files: &FaultyFileSystem,
    dirs: &DataDirs,
    settings: &Settings,
    options: &StartupOptions,
    now: ClockReading,
) -> Result<(OpenedData, DirLocks), String> {
    let files: Arc<dyn FileSystem> = Arc::new(files.clone());
    let locks = dirs
        .open(&*files, true)
        .map_err(|error| error.to_string())?;
    let opened = startup::open(&files, dirs, settings, options, &mut |_| {}, || now);
    Ok((opened.map_err(|error| error.to_string())?, locks))
}

impl Server {
    /// Accepts a request. Those of one connection must arrive in order.
    pub fn accept(&mut self, submission: Submission, now: ClockReading) {
        self.core.accept(submission, now);
    }
}

impl Server {
    /// Starts a server with the same sequence of operations as the real one. `seed` determines the
    /// client requests.
    pub fn start(
        files: FaultyFileSystem,
        options: &Options,
        seed: u64,
        now: ClockReading,
    ) -> Result<Server, String> {
        Server::start_tuned(files, options, LogTuning::default(), seed, now)
    }

    pub(crate) fn start_tuned(
        files: FaultyFileSystem,
        options: &Options,
        tuning: LogTuning,
        seed: u64,
        now: ClockReading,
    ) -> Result<Server, String> {
        let (dirs, startup) = (&options.dirs, options.startup(seed));
        let (opened, locks) = start_up(&files, dirs, &options.settings(), &startup, now)?;
        let (shared, recovered) = (opened.shared, opened.recovered);
        let mut writer = LogWriter::new(
            Arc::new(files.clone()),
            dirs.log_dir(),
            options.log,
            Some(recovered.last_zxid),
        );
        if tuning.direct_writes {
            writer.enable_direct_writes();
        }
        if let Some(batches) = tuning.zero_fill_after {
            writer.enable_zero_fill(batches);
        }
        let mut rule = SnapshotPolicy::new(options.snap_count, options.snap_size, seed);
        if tuning.proportional_snapshots {
            rule = rule.proportional(shared.backlog.clone());
        }
        let disk = Disk::new(
            Arc::new(files.clone()),
            dirs.clone(),
            shared.clone(),
            Log::new(writer, rule),
            startup.format,
        );
        let mut server = Server {
            core: ServerCore::new(shared.clone(), now),
            disk,
            durable: None,
            snapshot: None,
            written: Vec::from_iter(opened.snapshot),
            client: Client::new(seed),
            counts: ServerCounters::default(),
            _locks: locks,
            files,
            options: options.clone(),
            shared,
        };
        if recovered.log.entries > 0 {
            server.snapshot = server.begin_snapshot().ok();
        }
        Ok(server)
    }

    /// Performs one step. An error means that the log cannot be written, and stops the server.
    pub fn step(&mut self, step: Step, now: ClockReading) -> Result<(), StoreError> {
        match step {
            Step::Ask(n) => {
                for _ in 0..n {
                    let submit = self.client.next_request(&self.shared, None, now);
                    self.core.accept(submit, now);
                }
            }
            Step::Core => {
                if let Some(zxid) = self.durable.take() {
                    self.core.durable(zxid);
                }
                while self.core.advance() {}
                self.core.take_woken();
            }
            Step::Tick => {
                self.core.tick(now);
                self.scrub();
            }
            Step::Log => {
                self.log_step()?;
            }
            Step::Snapshot(nodes) => self.snapshot_step(nodes),
            Step::Purge => self.purge(),
        }
        Ok(())
    }

    /// Runs until every submitted request is acknowledged. Snapshots make no progress meanwhile.
    pub fn run_until_acknowledged(
        &mut self,
        history: &mut History,
        now: ClockReading,
    ) -> Result<(), String> {
        let text = |error: StoreError| error.to_string();
        loop {
            self.step(Step::Core, now).map_err(text)?;
            history.record(&self.take_prepared())?;
            if !self.log_step().map_err(text)? {
                return Ok(());
            }
        }
    }

    /// Begins a snapshot of the state as it is now.
    pub fn start_snapshot(&mut self) -> Result<(), String> {
        let begun = self.begin_snapshot().map_err(|error| error.to_string())?;
        self.snapshot = Some(begun);
        Ok(())
    }

    /// Whether a snapshot is being written.
    pub fn is_writing_snapshot(&self) -> bool {
        self.snapshot.is_some()
    }

    /// Takes the transactions prepared since the last call, and queues them for the log.
    pub fn take_prepared(&mut self) -> Vec<LogAppend> {
        let made = self.core.take_appends();
        for append in &made {
            self.disk.append(append.zxid as u64, append.clone());
        }
        made
    }

    /// The last zxid whose reply may have been sent.
    pub fn acknowledged(&self) -> i64 {
        self.shared.tree.read().last_processed_zxid()
    }

    /// The files.
    pub fn files(&self) -> &FaultyFileSystem {
        &self.files
    }

    /// What it did so far.
    pub fn counts(&self) -> ServerCounters {
        self.counts
    }

    /// The server's shared state.
    pub fn shared(&self) -> &Arc<ServerState> {
        &self.shared
    }

    /// Performs one step of the log thread, and returns whether there was work.
    fn log_step(&mut self) -> Result<bool, StoreError> {
        let Some(done) = self.disk.step()? else {
            return Ok(false);
        };
        match done {
            Done::Done(zxid) => {
                self.durable = Some(zxid as i64);
                self.counts.batches += 1;
            }
            Done::SnapshotDue => {
                self.counts.rolls += 1;
                if self.snapshot.is_none() {
                    self.snapshot = self.begin_snapshot().ok();
                }
            }
            _ => {}
        }
        Ok(true)
    }

    fn begin_snapshot(&mut self) -> Result<SnapshotTask, StoreError> {
        let begun = SnapshotTask::begin(
            &self.shared,
            Arc::new(self.files.clone()),
            &self.options.dirs.snap_dir(),
            self.options.compression,
        );
        self.counts.failed_snapshots += u64::from(begun.is_err());
        begun
    }

    /// A failed snapshot is not fatal, because the log reaches back to the previous one.
    fn snapshot_step(&mut self, nodes: usize) {
        let Some(mut task) = self.snapshot.take() else {
            return;
        };
        let done = match task.step(&self.shared, nodes) {
            Ok(true) => {
                self.snapshot = Some(task);
                return;
            }
            Ok(false) => task.finish(&self.shared, true),
            Err(error) => Err(error),
        };
        match done {
            Ok(file) => {
                self.written.push(file);
                self.counts.snapshots += 1;
            }
            Err(_) => self.counts.failed_snapshots += 1,
        }
    }

    fn scrub(&mut self) {
        // As in the runtime, a failed write leaves the older record, which is still true.
        let _ = scrub::sync_record(&self.shared).and_then(|()| scrub::flush_record(&self.shared));
        scrub::verify_files(&self.files, &self.shared, &mut |_| true);
        let is_intact = self.files.fault_counts() == FaultCounts::default();
        assert!(
            !is_intact || !scrub::needs_repair(&self.files, &self.shared),
            "R6: the scrubber rejects intact files"
        );
    }

    fn purge(&mut self) {
        let written = &self.written;
        let purged = purge(&self.files, &self.options.dirs, MIN_RETAIN, |file| {
            let known = |known: &ZxidFile| known.path == file.path && known.len == file.len;
            written.iter().any(known) || verify(&self.files, file)
        });
        if let Ok(purged) = purged {
            self.counts.purged += purged.removed.len() as u64;
        }
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server")
            .field("counts", &self.counts)
            .finish_non_exhaustive()
    }
}

/// Picks a server's next step and advances the clock.
pub fn choose_step(dice: &mut SimRng, now: &mut ClockReading) -> Step {
    let ms = dice.below(20) as i64;
    now.mono_ms += ms;
    now.wall_ms += ms;
    match dice.below(64) {
        0..=15 => Step::Ask(1 + dice.below(5)),
        16..=29 => Step::Core,
        30..=49 => Step::Log,
        50..=60 => Step::Snapshot(1 + dice.below(16) as usize),
        61 => Step::Purge,
        _ => {
            let ms = dice.of(&[0, 100, 2500]);
            now.mono_ms += ms;
            now.wall_ms += ms;
            Step::Tick
        }
    }
}
