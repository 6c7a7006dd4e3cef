//! Frees disk space with snapshots and purges, and publishes the server's disk level.
//!
//! The log thread measures between batches, so no write rate can outrun the checks. The snapshot,
//! the purge and the measurement of a separate `dataDir` run on other threads.

mod decision;
mod large_writes;
mod log_gate;
mod preserved;
mod volumes;

pub(crate) use decision::AMPLE_BYTES;
pub(crate) use large_writes::RoomMaker;
pub(crate) use preserved::evict_preserved;
pub use volumes::has_room;

use crate::storage::snapshots::Snapshotter;
use crate::storage::{purge, space};
use crate::tasks::inbox::MemberInput;
use decision::{Remedy, Usage, estimate_snapshot};
use log_gate::{LogGate, PAUSE_INTERVAL};
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use tokio::sync::mpsc::UnboundedSender;
use volumes::SnapshotVolumeMonitor;
use zooid_config::Config;
use zooid_node::capacity::Level;
use zooid_node::disk::Disk;
use zooid_node::{ServerState, ServingMode};
use zooid_store::inherited::find_archive;
use zooid_store::purge::Retention;
use zooid_store::{DataDirs, StoreError};
use zooid_tree::Tree;

/// How soon the files of other programs are noticed.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// The time between checks while space is being freed.
const BUSY_INTERVAL: Duration = Duration::from_millis(10);

/// The longest delay of one batch. It is well below the failure timeout.
const MAX_LOG_DELAY: Duration = Duration::from_millis(100);

/// The space of a purged file returns only once the scrubber has closed it, and on some file
/// systems later. The alarm waits this long for it.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(300);

/// The pause after a snapshot or purge that has failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// The log does not wait for a long transaction; it uses the tree's previous size instead.
const TREE_LOCK_TIMEOUT: Duration = Duration::from_millis(1);

/// The length of a snapshot node without its path and data.
const NODE_OVERHEAD_BYTES: u64 = 76;

/// Carries out each [`decision`] on one server.
pub(crate) struct SpaceReclaimer {
    shared: Arc<ServerState>,
    snapshots: Arc<Snapshotter>,
    dirs: DataDirs,
    pub(crate) room: Arc<RoomMaker>,
    gate: LogGate,
    compact_remedy: String,
    /// `None` if the snapshots are on the log's volume.
    snapshot_volume: Option<SnapshotVolumeMonitor>,
    /// [`Snapshotter::written_count`] at the last check.
    written_count: usize,
    /// The last measurement.
    usage: Option<Usage>,
    measurement_failed: bool,
    next_check: Instant,
    next_check_bytes: u64,
    applied_zxid: i64,
    /// The uncompressed size of the tree's nodes, and its maximum since the last requested snapshot.
    node_bytes: u64,
    peak_node_bytes: u64,
    snapshot: Option<SnapshotStage>,
    next_snapshot: Instant,
    /// Returns whether it has removed anything.
    purge: Option<JoinHandle<bool>>,
    next_purge: Instant,
    release_deadline: Instant,
}

#[derive(Clone, Copy)]
enum SnapshotStage {
    /// The log has rolled after this zxid. An earlier snapshot would not release the closed file.
    AwaitingApply(i64),
    /// The number of snapshots that were complete before this one.
    Writing(usize),
}

impl SpaceReclaimer {
    pub(crate) fn new(
        config: &Config,
        dirs: DataDirs,
        snapshots: Arc<Snapshotter>,
        member: Option<UnboundedSender<MemberInput>>,
    ) -> SpaceReclaimer {
        let (shared, now) = (snapshots.shared.clone(), Instant::now());
        SpaceReclaimer {
            room: Arc::new(RoomMaker {
                snapshots: snapshots.clone(),
                files: snapshots.files.clone(),
                dirs: dirs.clone(),
                member,
                retain: purge::retain_range(config),
                state: Default::default(),
            }),
            gate: LogGate::new(dirs.clone()),
            compact_remedy: format!(
                "add space, or delete nodes; if the alarm remains, stop the server and run `{}`",
                purge::compact_command(config)
            ),
            snapshot_volume: None,
            written_count: 0,
            usage: None,
            measurement_failed: false,
            next_check: now,
            next_check_bytes: 0,
            applied_zxid: 0,
            node_bytes: 0,
            peak_node_bytes: shared.backlog.snapshot_bytes(),
            snapshot: None,
            next_snapshot: now,
            purge: None,
            next_purge: now,
            release_deadline: now,
            shared,
            snapshots,
            dirs,
        }
    }

    /// Publishes the first level, before any client can write. It starts no snapshot, because a
    /// member's tree may include transactions that are not committed.
    pub(crate) fn start(&mut self, disk: &Disk) -> io::Result<()> {
        if self.dirs.data_dir() != self.dirs.data_log_dir()
            && !space::is_shared(&self.dirs.snap_dir(), &self.dirs.log_dir())
        {
            let monitor = SnapshotVolumeMonitor::start(disk.files().clone(), self.dirs.clone());
            self.snapshot_volume = Some(monitor?);
        }
        self.read_tree();
        if let Ok(usage) = self.measure(disk) {
            let (purge, _) = self.plan_purge(disk, &usage);
            self.publish(usage, usage.decide(Remedy::Unavailable, purge).level);
        }
        Ok(())
    }

    /// When [`SpaceReclaimer::poll`] is due if nothing is logged.
    pub(crate) fn next_check(&self) -> Instant {
        self.next_check
    }

    /// Whether the log has no room for its next step. Call it between batches, and again after
    /// [`SpaceReclaimer::next_check`].
    pub(crate) fn must_pause(&mut self, disk: &Disk, now: Instant) -> bool {
        let was_short = self.gate.is_short();
        let is_paused = self
            .gate
            .must_pause(disk, self.shared.backlog.logged_bytes(), now);
        self.room.set_log_paused(is_paused);
        if self.gate.is_short() != was_short {
            self.next_check = now;
        }
        is_paused
    }

    /// Checks the disks if enough bytes or time have passed. Call it between batches.
    pub(crate) fn poll(&mut self, disk: &mut Disk, now: Instant) -> Result<(), StoreError> {
        let logged_bytes = self.shared.backlog.logged_bytes();
        let has_grown = logged_bytes >= self.next_check_bytes;
        if !has_grown && now < self.next_check {
            return Ok(());
        }
        while self.check(disk)? && has_grown && now.elapsed() < MAX_LOG_DELAY {
            thread::sleep(BUSY_INTERVAL);
        }
        if let Some(usage) = self.usage {
            let next = logged_bytes + usage.check_interval_bytes();
            self.next_check_bytes = if has_grown {
                next
            } else {
                next.min(self.next_check_bytes)
            };
        }
        let is_busy = self.snapshot.is_some() || self.purge.is_some() || self.is_outdated();
        self.next_check = Instant::now()
            + if is_busy {
                BUSY_INTERVAL
            } else if self.room.is_waiting() {
                PAUSE_INTERVAL
            } else {
                IDLE_INTERVAL
            };
        Ok(())
    }

    /// Whether a snapshot would take the space that the log needs.
    pub(crate) fn forbids_snapshot(&self) -> bool {
        self.snapshot_volume.is_none() && self.usage.is_some_and(|usage| !usage.fits_snapshot())
    }

    /// Waits for the purge. Call it before files are cut or replaced, which could remove the one
    /// snapshot that the purge keeps.
    pub(crate) fn finish_purge(&mut self) {
        match self.purge.take().map(JoinHandle::join) {
            None => return,
            Some(Ok(true)) => self.release_deadline = Instant::now() + RELEASE_TIMEOUT,
            Some(_) => self.next_purge = Instant::now() + RETRY_INTERVAL,
        }
        if let Some(monitor) = &mut self.snapshot_volume {
            monitor.invalidate();
        }
    }

    /// Whether the last snapshot or purge has yet to be measured.
    fn is_outdated(&self) -> bool {
        let monitor = self.snapshot_volume.as_ref();
        monitor.is_some_and(SnapshotVolumeMonitor::is_outdated)
    }

    /// Measures and acts. Returns whether the log should wait.
    fn check(&mut self, disk: &mut Disk) -> Result<bool, StoreError> {
        // Completions are read first, so that the measurement includes their effects.
        if self.purge.as_ref().is_some_and(JoinHandle::is_finished) {
            self.finish_purge();
        }
        let snapshot = self.advance_snapshot(disk);
        if let Some(monitor) = &mut self.snapshot_volume {
            let count = self.snapshots.written_count();
            if std::mem::replace(&mut self.written_count, count) != count {
                monitor.invalidate();
            }
            monitor.refresh(!self.usage.is_some_and(|usage| usage.is_ample()));
        }
        let usage = self.measure(disk);
        let had_failed = std::mem::replace(&mut self.measurement_failed, usage.is_err());
        let usage = match usage {
            Ok(usage) => usage,
            Err(error) => {
                // Raising the alarm would refuse writes on a disk that may have room.
                if !had_failed {
                    tracing::error!(%error, "cannot measure disk space: the disk alarm keeps its state, and no space is reclaimed");
                }
                return Ok(false);
            }
        };
        let (purge, steps) = self.plan_purge(disk, &usage);
        let mut decision = usage.decide(snapshot, purge);
        if decision.level > usage.level && Instant::now() < self.release_deadline {
            decision = usage.decide(snapshot, Remedy::Running);
        }
        if self.room.is_waiting() {
            decision.level = Level::Full;
        } else if self.snapshots.shortage.lock().is_some() {
            decision.level = decision.level.max(Level::Low);
        } else if usage.log_volume.free >= space::RESERVE_FREE_FACTOR * space::RESERVE_BYTES
            && decision.level == Level::Normal
        {
            self.gate.restore_reserve();
        }
        self.publish(usage, decision.level);
        self.shared
            .capacity
            .set_disk_exhausted(decision.is_exhausted);
        self.snapshots.set_urgent(usage.is_under_pressure());
        if decision.starts_purge {
            self.start_purge(steps);
        }
        if decision.starts_snapshot {
            self.snapshot = Some(SnapshotStage::AwaitingApply(disk.roll_for_snapshot()?));
        }
        Ok(decision.delays_log)
    }

    fn advance_snapshot(&mut self, disk: &Disk) -> Remedy {
        self.read_tree();
        let is_writing = self.shared.backlog.is_snapshot_in_progress();
        // A member counts as standalone until its core exists.
        let is_starting =
            self.room.member.is_some() && self.shared.service() == ServingMode::Standalone;
        let may_start = !is_starting && self.shared.is_running() && disk.has_only_appends();
        match self.snapshot {
            _ if is_writing => {}
            Some(SnapshotStage::AwaitingApply(_)) if !may_start => self.snapshot = None,
            Some(SnapshotStage::AwaitingApply(zxid)) if self.applied_zxid >= zxid => {
                self.snapshot = Some(SnapshotStage::Writing(self.snapshots.written_count()));
                self.peak_node_bytes = self.node_bytes;
                self.snapshots.start_in_background();
            }
            Some(SnapshotStage::Writing(before)) => {
                self.snapshot = None;
                if self.snapshots.written_count() == before {
                    self.next_snapshot = Instant::now() + RETRY_INTERVAL;
                }
            }
            _ => {}
        }
        if is_writing || self.snapshot.is_some() {
            Remedy::Running
        } else if may_start && Instant::now() >= self.next_snapshot {
            Remedy::Ready
        } else {
            Remedy::Unavailable
        }
    }

    fn read_tree(&mut self) {
        if let Some(tree) = self.shared.tree.try_read_for(TREE_LOCK_TIMEOUT) {
            self.applied_zxid = tree.last_processed_zxid();
            self.node_bytes = node_bytes(&tree);
            self.peak_node_bytes = self.peak_node_bytes.max(self.node_bytes);
        }
    }

    fn measure(&self, disk: &Disk) -> io::Result<Usage> {
        let log_dir = self.dirs.log_dir();
        let separate = self.snapshot_volume.as_ref().map(|it| it.latest());
        let snapshot_volume = separate.transpose()?.map(|latest| latest.volume);
        let last_node_bytes = self.shared.backlog.snapshot_bytes();
        let measure = |listed: &[_]| {
            io::Result::Ok(Usage {
                log_volume: volumes::measure(&log_dir, listed)?,
                snapshot_volume,
                snapshot_bytes: estimate_snapshot(
                    self.node_bytes,
                    last_node_bytes,
                    disk.snapshot_file_bytes(),
                ),
                log_bytes: disk.needed_log_bytes(),
                deleted_bytes: self.peak_node_bytes - self.node_bytes,
                level: self.shared.capacity.disk(),
            })
        };
        match measure(&[])? {
            usage if usage.is_ample() => Ok(usage),
            _ if snapshot_volume.is_some() => measure(&[self.dirs.log_dir()]),
            _ => measure(&self.dirs.version_dirs(&**disk.files())),
        }
    }

    /// Returns the purges that would remove something, the mildest first, with their snapshot counts.
    fn plan_purge(&self, disk: &Disk, usage: &Usage) -> (Remedy, Vec<(usize, Retention)>) {
        let Some(retain) = self.room.retain.clone() else {
            return (Remedy::Disabled, Vec::new());
        };
        // A decision from an outdated measurement would purge more than necessary.
        if self.purge.is_some() || self.is_outdated() {
            return (Remedy::Running, Vec::new());
        }
        if !usage.is_under_pressure()
            || !disk.has_only_appends()
            || Instant::now() < self.next_purge
        {
            return (Remedy::Unavailable, Vec::new());
        }
        let snapshots = match &self.snapshot_volume {
            None => self.dirs.snapshots(&**disk.files()).ok(),
            Some(monitor) => monitor.latest().ok().and_then(|it| it.snapshots.clone()),
        };
        let snapshots = snapshots.unwrap_or_default();
        let logs = self.dirs.logs(&**disk.files()).unwrap_or_default();
        let covered = disk.release_covered_logs(&logs);
        let needed = self.shared.feed.log_retained_after();
        // Every purge for space removes the archives first.
        let has_archive = find_archive(&**disk.files(), &self.dirs.log_dir()).is_some();
        let step = |count: usize| {
            let mut retention = Retention::new(count, needed);
            if let Some((snapshot, log)) = covered {
                retention = retention.with_covered_logs(snapshot, log);
            }
            (has_archive || retention.removes_any(&snapshots, &logs))
                .then_some((count.min(snapshots.len()), retention))
        };
        let steps: Vec<_> = retain.rev().filter_map(step).collect();
        match steps.is_empty() {
            true => (Remedy::Unavailable, steps),
            false => (Remedy::Ready, steps),
        }
    }

    /// Runs `steps` until one removes something. A damaged snapshot can make a step ineffective.
    fn start_purge(&mut self, steps: Vec<(usize, Retention)>) {
        let room = self.room.clone();
        let run = move || {
            let mut steps = steps.into_iter();
            steps.any(|(count, retention)| room.purge(count, retention))
        };
        match thread::Builder::new().name("purge".into()).spawn(run) {
            Ok(purge) => self.purge = Some(purge),
            Err(error) => {
                tracing::error!(%error, "cannot start the purge thread");
                self.next_purge = Instant::now() + RETRY_INTERVAL;
            }
        }
    }

    fn publish(&mut self, mut usage: Usage, level: Level) {
        let before = std::mem::replace(&mut usage.level, level);
        self.usage = Some(usage);
        if level == before {
            return;
        }
        self.shared.capacity.set_disk(level);
        let log_threshold = usage.log_threshold(level, level);
        let (dir, free_bytes, wanted_bytes) = match usage.snapshot_volume {
            Some(volume) if level == Level::Low && !usage.log_volume.is_low(0, level) => (
                self.dirs.data_dir(),
                volume.free,
                usage.snapshot_threshold(),
            ),
            _ => (
                self.dirs.data_log_dir(),
                usage.log_volume.free,
                log_threshold,
            ),
        };
        let (dir, remedy) = (dir.display(), self.remedy(&usage));
        match level {
            Level::Normal => tracing::info!(%dir, free_bytes, "disk space is sufficient again"),
            Level::Low => {
                tracing::warn!(%dir, free_bytes, wanted_bytes, remedy, "the disk is nearly full")
            }
            _ => {
                tracing::error!(%dir, free_bytes, wanted_bytes, remedy, "the disk has no room for more data")
            }
        }
    }

    fn remedy(&self, usage: &Usage) -> &str {
        let mut volumes = usage.snapshot_volume.into_iter().chain([usage.log_volume]);
        let lacks_inodes = volumes.any(|it| it.lacks_inodes(Level::Low, usage.level));
        match &self.room.retain {
            _ if lacks_inodes => "remove other files, because the volume has too few free inodes",
            _ if !usage.fits_snapshot() => &self.compact_remedy,
            None => "add space, run `zooid purge`, or remove autopurge.purgeInterval=0",
            Some(retain) if *retain.start() > 1 => {
                "add space, delete nodes, or remove autopurge.snapRetainCount"
            }
            _ if self.shared.feed.log_retained_after().is_some() => {
                "add space, delete nodes, and check that the backup is not behind"
            }
            _ => "add space, or delete nodes",
        }
    }
}

impl Drop for SpaceReclaimer {
    /// The purge must not outlive the directory locks.
    fn drop(&mut self) {
        self.finish_purge();
    }
}

/// Returns the uncompressed length of a tree's nodes in a snapshot.
pub(crate) fn node_bytes(tree: &Tree) -> u64 {
    let data_bytes = u64::try_from(tree.approximate_data_size()).unwrap_or(0);
    data_bytes + tree.len() as u64 * NODE_OVERHEAD_BYTES
}
