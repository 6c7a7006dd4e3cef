//! Makes room for the large writes of a synchronisation or repair, and waits if there is none.
//!
//! All of this runs on the log thread, so its purges overlap no truncation or installation.

use super::decision::estimate_snapshot;
use super::node_bytes;
use crate::storage::purge;
use crate::storage::snapshots::Snapshotter;
use crate::storage::space::{self, FULL_BYTES, RESERVE_BYTES};
use crate::tasks::inbox::MemberInput;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::UnboundedSender;
use zooid_node::capacity::Level;
use zooid_node::{LargeWrite, SpaceProvider};
use zooid_store::purge::{Retention, verify};
use zooid_store::{DataDirs, FileSystem, StoreError};

/// How often free space is measured while a write waits for it.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A write is repeated after this long in any case: its size may be overestimated, the leader's tree
/// may shrink, and quotas are not measured.
const RETRY_INTERVAL: Duration = Duration::from_secs(300);

/// What a member asks for beyond the write itself: its reserve file, and as much for the log.
const OPERATING_BYTES: u64 = 2 * RESERVE_BYTES;

/// Purges for one server, and implements its [`SpaceProvider`].
pub(crate) struct RoomMaker {
    pub(super) snapshots: Arc<Snapshotter>,
    pub(super) files: Arc<dyn FileSystem>,
    pub(super) dirs: DataDirs,
    pub(super) member: Option<UnboundedSender<MemberInput>>,
    /// See [`purge::retain_range`].
    pub(super) retain: Option<RangeInclusive<usize>>,
    pub(super) state: WaitState,
}

#[derive(Default)]
pub(super) struct WaitState {
    is_waiting: AtomicBool,
    is_stopping: AtomicBool,
    /// Whether a spool has failed since the last large write that succeeded.
    has_spool_failed: AtomicBool,
}

impl RoomMaker {
    /// Whether the log thread is waiting for space.
    pub(crate) fn is_waiting(&self) -> bool {
        self.state.is_waiting.load(Relaxed)
    }

    /// Publishes that the log has begun or ceased to wait for space.
    pub(super) fn set_log_paused(&self, is_paused: bool) {
        if self.state.is_waiting.swap(is_paused, Relaxed) == is_paused {
            return;
        }
        let dir = self.dirs.data_log_dir();
        *self.snapshots.shortage.lock() =
            is_paused.then(|| (self.setting_of(dir), OPERATING_BYTES));
        let dir = dir.display();
        match is_paused {
            true => {
                tracing::error!(%dir, remedy = "add space", "the log is paused because its disk is full")
            }
            false => tracing::info!(%dir, "the log continues"),
        }
    }

    fn setting_of(&self, dir: &Path) -> &'static str {
        match dir == self.dirs.data_dir() {
            true => "dataDir",
            false => "dataLogDir",
        }
    }

    /// Makes a waiting write, and every later one, fail instead.
    pub(crate) fn stop_waiting(&self) {
        self.state.is_stopping.store(true, Relaxed);
    }

    /// Makes room for a snapshot of the tree, and returns its estimated size.
    pub(crate) fn prepare_snapshot(&self) -> u64 {
        let shared = &self.snapshots.shared;
        let snapshots = self.dirs.snapshots(&*self.files).unwrap_or_default();
        let bytes = estimate_snapshot(
            node_bytes(&shared.tree.read()),
            shared.backlog.snapshot_bytes(),
            snapshots.first().map_or(0, |file| file.len),
        );
        self.make_room(bytes);
        bytes
    }

    /// Returns when a spool of `bytes`, which has failed, is worth another transfer.
    pub(crate) fn await_spool(&self, bytes: u64) {
        self.make_room(bytes);
        let is_repeated = self.state.has_spool_failed.swap(true, Relaxed);
        let dir = self.dirs.data_dir();
        if is_repeated || free(dir) < bytes + FULL_BYTES {
            self.wait(dir, self.report_shortage(dir, bytes));
        }
    }

    /// Runs one purge that keeps `count` snapshots, and returns whether it has removed anything.
    pub(super) fn purge(&self, count: usize, retention: Retention) -> bool {
        let (files, dirs) = (&*self.files, &self.dirs);
        if purge::remove_archives(files, dirs) {
            crate::platform::settle_free_space(dirs.data_log_dir());
            return true;
        }
        // A snapshot that becomes the only one is always read back.
        let is_good =
            |file: &_| count > 1 && self.snapshots.is_known_good(file) || verify(files, file);
        let oldest = purge::for_space(files, dirs, retention, is_good);
        if let (Some(oldest), Some(member)) = (oldest, &self.member) {
            let first = purge::log_start(dirs, files).unwrap_or(oldest + 1);
            let _ = member.send(MemberInput::LogStartsAt(first));
        }
        crate::platform::settle_free_space(dirs.data_log_dir());
        oldest.is_some()
    }

    /// Purges as little as is needed to write `bytes` to `dataDir`.
    fn make_room(&self, bytes: u64) {
        let needed = self.snapshots.shared.feed.log_retained_after();
        if self.retain.is_some()
            && free(self.dirs.data_dir()) < bytes + FULL_BYTES
            && purge::remove_archives(&*self.files, &self.dirs)
        {
            crate::platform::settle_free_space(self.dirs.data_dir());
        }
        for count in self.retain.clone().into_iter().flatten().rev() {
            if free(self.dirs.data_dir()) >= bytes + FULL_BYTES {
                return;
            }
            let snapshots = self.dirs.snapshots(&*self.files).unwrap_or_default();
            let logs = self.dirs.logs(&*self.files).unwrap_or_default();
            let retention = Retention::new(count, needed);
            if retention.removes_any(&snapshots, &logs) {
                self.purge(count.min(snapshots.len()), retention);
            }
        }
    }

    /// Publishes that a write of `bytes` has failed, and returns the free space that it needs.
    fn report_shortage(&self, dir: &Path, bytes: u64) -> u64 {
        let free_bytes = free(dir);
        let wanted_bytes = bytes.max(free_bytes).saturating_add(OPERATING_BYTES);
        let missing_bytes = wanted_bytes - free_bytes;
        let shortage = (self.setting_of(dir), missing_bytes);
        if self.snapshots.shortage.lock().replace(shortage) != Some(shortage) {
            let remedy = match &self.retain {
                None => "add space, or remove autopurge.purgeInterval=0",
                Some(retain) if *retain.start() > 1 => {
                    "add space, or remove autopurge.snapRetainCount"
                }
                Some(_) => "add space",
            };
            tracing::error!(
                dir = %dir.display(),
                free_bytes,
                missing_bytes,
                remedy,
                "the disk has no room to synchronise or repair this server's data"
            );
        }
        wanted_bytes
    }

    /// Waits for `wanted_bytes` of free space. Returns `false` if the server stops.
    fn wait(&self, dir: &Path, wanted_bytes: u64) -> bool {
        let (start, state) = (Instant::now(), &self.state);
        let capacity = &self.snapshots.shared.capacity;
        capacity.set_disk(capacity.disk().max(Level::Low));
        state.is_waiting.store(true, Relaxed);
        while !state.is_stopping.load(Relaxed) && start.elapsed() < RETRY_INTERVAL {
            thread::sleep(POLL_INTERVAL);
            let missing_bytes = wanted_bytes.saturating_sub(free(dir));
            match &mut *self.snapshots.shortage.lock() {
                Some((_, published)) if missing_bytes > 0 => *published = missing_bytes,
                _ => break,
            }
        }
        state.is_waiting.store(false, Relaxed);
        *self.snapshots.shortage.lock() = None;
        !state.is_stopping.load(Relaxed)
    }

    /// Returns the data directory whose full disk has caused `error`.
    fn full_dir(&self, error: &StoreError) -> Option<&Path> {
        match error {
            StoreError::CannotKeep { source, .. } => self.full_dir(source),
            StoreError::Io { path, source, .. } if space::is_out_of_space(source) => {
                // One directory may be inside the other.
                let dirs = [self.dirs.data_dir(), self.dirs.data_log_dir()].into_iter();
                let parents = dirs.filter(|dir| path.starts_with(dir));
                parents.max_by_key(|dir| dir.as_os_str().len())
            }
            _ => None,
        }
    }
}

impl SpaceProvider for RoomMaker {
    fn run(
        &self,
        kind: LargeWrite,
        write: &mut dyn FnMut() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let is_copy = matches!(kind, LargeWrite::Copy(_));
        let mut bytes = match kind {
            LargeWrite::Copy(bytes) => bytes,
            _ => self.prepare_snapshot(),
        };
        while let Err(error) = write() {
            let Some(dir) = self.full_dir(&error) else {
                return Err(error);
            };
            if !is_copy {
                let before = free(dir);
                if bytes <= before {
                    // The tree compresses worse than the last snapshot.
                    bytes = node_bytes(&self.snapshots.shared.tree.read()).max(before);
                }
                self.make_room(bytes);
                if free(dir) >= before.saturating_add(FULL_BYTES) {
                    continue;
                }
            }
            let wanted_bytes = self.report_shortage(dir, bytes);
            // A repair is repeated later, and a standalone server has no other member to serve meanwhile.
            if kind == LargeWrite::Repair || self.member.is_none() || !self.wait(dir, wanted_bytes)
            {
                return Err(error);
            }
        }
        self.state.has_spool_failed.store(false, Relaxed);
        *self.snapshots.shortage.lock() = None;
        Ok(())
    }
}

/// A volume that cannot be measured causes no purge, and its write is simply tried.
fn free(dir: &Path) -> u64 {
    space::writable(dir)
        .map_or(
            u64::MAX,
            |free| if free.files == Some(0) { 0 } else { free.bytes },
        )
        .min(u64::MAX / 2)
}
