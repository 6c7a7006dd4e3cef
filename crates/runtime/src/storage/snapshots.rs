//! Writes snapshots in the background, one at a time.

mod pacer;

use crate::platform;
use crate::storage::history_start::HistoryStart;
use pacer::{Pace, SnapshotPacer};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use zooid_node::ServerState;
use zooid_node::snapshot::SnapshotTask;
use zooid_node::stats::Summary;
use zooid_store::layout::ZxidFile;
use zooid_store::snapshot::Compression;
use zooid_store::{DataDirs, FileSystem, StoreError};

/// The number of nodes serialized per acquisition of the tree lock, which bounds how long writes
/// wait.
const NODES_PER_LOCK: usize = 256;

/// The polling interval while waiting for a snapshot in progress.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Takes snapshots of one server, one at a time.
pub struct Snapshotter {
    pub(crate) shared: Arc<ServerState>,
    pub(crate) files: Arc<dyn FileSystem>,
    dirs: DataDirs,
    compression: Compression,
    /// Whether the last-zxid section is written.
    last_zxid_section: bool,
    running: AtomicBool,
    /// Set while disk space is low: snapshots are not paced.
    is_urgent: AtomicBool,
    /// Snapshots written by this process: they are known to be good.
    written: Mutex<Vec<ZxidFile>>,
    /// The setting of the directory that has no room for a large write, and the missing bytes.
    pub(crate) shortage: Mutex<Option<(&'static str, u64)>>,
    pub(crate) history: Arc<HistoryStart>,
    /// How long each one took, ms.
    pub time_ms: Summary,
}

impl Snapshotter {
    /// Snapshots of `shared` into `dirs`.
    pub fn new(
        shared: Arc<ServerState>,
        files: Arc<dyn FileSystem>,
        dirs: DataDirs,
        compression: Compression,
        last_zxid_section: bool,
    ) -> Snapshotter {
        Snapshotter {
            shared,
            files,
            dirs,
            compression,
            last_zxid_section,
            running: AtomicBool::new(false),
            is_urgent: AtomicBool::new(false),
            written: Mutex::default(),
            shortage: Mutex::default(),
            history: Arc::default(),
            time_ms: Summary::default(),
        }
    }

    /// Whether this process wrote the file.
    pub fn is_known_good(&self, file: &ZxidFile) -> bool {
        self.written
            .lock()
            .iter()
            .any(|known| known.path == file.path && known.len == file.len)
    }

    /// The number of snapshots that this process has completed.
    pub(crate) fn written_count(&self) -> usize {
        self.written.lock().len()
    }

    pub(crate) fn set_urgent(&self, is_urgent: bool) {
        self.is_urgent.store(is_urgent, Ordering::Relaxed);
    }

    /// Records a snapshot that the log thread has written.
    pub fn record_written(&self, file: ZxidFile) {
        self.record_time(&file);
        self.written.lock().push(file);
    }

    /// Reports the age of the newest snapshot as a cleanup job sees it.
    pub(crate) fn record_time(&self, file: &ZxidFile) {
        if let Ok(Some(meta)) = self.files.stat(&file.path) {
            self.shared
                .backlog
                .record_snapshot_time(meta.modified_s.saturating_mul(1000));
        }
    }

    /// Starts a thread that takes a snapshot, unless one is running.
    pub fn start_in_background(self: &Arc<Self>) {
        self.try_start_in_background();
    }

    /// Like [`Snapshotter::start_in_background`], and returns whether the snapshot has started.
    pub(crate) fn try_start_in_background(self: &Arc<Self>) -> bool {
        // The log thread calls this and must not block. Skipping only lengthens the next recovery.
        if self.running.swap(true, Ordering::AcqRel) {
            tracing::warn!("skipping a snapshot because the previous one is still being written");
            return false;
        }
        let this = self.clone();
        // Registered here, so that the log sees the snapshot even before the thread runs.
        let pending = self.shared.backlog.begin_snapshot();
        let started = std::thread::Builder::new()
            .name("snapshot".into())
            .spawn(move || {
                if let Err(error) = this.take() {
                    // This is not fatal, because the log still reaches back to the previous
                    // snapshot.
                    tracing::error!(%error, "cannot write a snapshot");
                }
                this.running.store(false, Ordering::Release);
                drop(pending);
            });
        if let Err(error) = &started {
            self.running.store(false, Ordering::Release);
            tracing::error!(%error, "cannot start the snapshot thread");
        }
        started.is_ok()
    }

    /// Waits for any snapshot in progress, then takes a new one.
    pub fn take_next(&self) -> Result<ZxidFile, StoreError> {
        while self.running.swap(true, Ordering::AcqRel) {
            std::thread::sleep(POLL_INTERVAL);
        }
        let taken = self.take();
        self.running.store(false, Ordering::Release);
        taken
    }

    /// Takes a snapshot of the tree as it is now, while it is being changed.
    pub fn take(&self) -> Result<ZxidFile, StoreError> {
        let start = Instant::now();
        let mut task = SnapshotTask::begin(
            &self.shared,
            self.files.clone(),
            &self.dirs.snap_dir(),
            self.compression,
        )?;
        self.write_nodes(&mut task)?;
        let count = task.node_count();
        let file = task.finish(&self.shared, self.last_zxid_section)?;
        let ms = start.elapsed().as_millis() as u64;
        self.time_ms.add(ms as i64);
        tracing::info!(
            file = %file.path.display(),
            nodes = count,
            bytes = file.len,
            ms,
            "snapshot written"
        );
        // Only a file that is synced and renamed counts as known good.
        self.record_written(file.clone());
        Ok(file)
    }

    /// Writes all nodes, in bursts while the log is being written.
    fn write_nodes(&self, task: &mut SnapshotTask) -> Result<(), StoreError> {
        let backlog = &self.shared.backlog;
        let mut pacer = SnapshotPacer::new(backlog.logged_bytes(), backlog.snapshot_bytes());
        // A descriptor of its own leaves every write error for the task's syncs to report.
        let file = std::fs::File::open(task.temp_path()).ok();
        loop {
            let start = Instant::now();
            if !task.step(&self.shared, NODES_PER_LOCK)? {
                return Ok(());
            }
            match pacer.after_step(backlog.logged_bytes(), start, Instant::now()) {
                _ if self.is_urgent.load(Ordering::Relaxed) => {}
                // Let requests run first, even with fewer CPUs than threads.
                Pace::FullSpeed => std::thread::yield_now(),
                Pace::Burst => {}
                Pace::Pause => {
                    // A sync of the log then waits for at most one burst of snapshot data.
                    if let Some(file) = &file {
                        platform::write_back(file);
                    }
                    std::thread::sleep(pacer.pause(Instant::now()));
                }
            }
        }
    }
}
