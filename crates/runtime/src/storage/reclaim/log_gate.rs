//! Pauses the log before a write that would not fit, because a failed write stops the server.

use super::decision::{AMPLE_BYTES, MARGIN_INODES, Volume};
use super::volumes;
use crate::resources::memory_limit;
use crate::storage::space::{self, FULL_BYTES};
use std::time::{Duration, Instant};
use zooid_node::disk::Disk;
use zooid_store::DataDirs;
use zooid_store::log::MAX_UNSYNCED;

/// Another program can fill the volume at any time, so a measurement is valid only for this multiple
/// of its duration. That is about a millisecond on a local disk.
const VALIDITY_FACTOR: u32 = 500;

/// How often a paused log looks for space.
pub(super) const PAUSE_INTERVAL: Duration = Duration::from_millis(100);

/// The log leaves enough for a restart.
const MIN_FREE_BYTES: u64 = FULL_BYTES + (256 << 10);

/// The checksum, length and end marker of a log entry.
const ENTRY_OVERHEAD_BYTES: u64 = 13;

/// Queued transactions stay in memory. A member leaves the quorum at half of this, unless it is a
/// leader that cannot hand over. The write is then tried, so that its failure causes an election.
const MAX_QUEUED_BYTES: usize = 128 << 20;

/// Decides whether the log's volume has room for the next operation.
pub(super) struct LogGate {
    dirs: DataDirs,
    /// The last measurement, and the bytes logged before it.
    measured: Option<(Volume, u64)>,
    valid_until: Instant,
    /// The usual duration of a measurement.
    cost: Duration,
    is_paused: bool,
    has_released_reserve: bool,
}

impl LogGate {
    pub(super) fn new(dirs: DataDirs) -> LogGate {
        LogGate {
            dirs,
            measured: None,
            valid_until: Instant::now(),
            cost: Duration::ZERO,
            is_paused: false,
            has_released_reserve: false,
        }
    }

    /// Whether the next step of `disk` must wait. Call it between batches.
    pub(super) fn must_pause(&mut self, disk: &Disk, logged_bytes: u64, now: Instant) -> bool {
        if disk.queued_writes().next().is_none() {
            return false;
        }
        if now < self.valid_until && (self.is_paused || self.fits(disk, logged_bytes)) {
            return self.is_paused;
        }
        self.measure(logged_bytes);
        if !self.fits(disk, logged_bytes) && !self.has_released_reserve {
            space::release_reserve(&self.dirs);
            self.has_released_reserve = true;
            self.measure(logged_bytes);
        }
        self.is_paused = !self.fits(disk, logged_bytes)
            && disk.queued_writes().flatten().sum::<u64>()
                < memory_limit::at_most(MAX_QUEUED_BYTES, 4) as u64;
        if self.is_paused {
            self.valid_until = now + PAUSE_INTERVAL;
        }
        self.is_paused
    }

    /// Whether the last measurement has found the volume full, whatever its size.
    pub(super) fn is_short(&self) -> bool {
        self.is_paused
            || self
                .measured
                .is_some_and(|(it, _)| it.inodes < MARGIN_INODES)
    }

    /// Takes the reserve back. Call it once the disk has room again.
    pub(super) fn restore_reserve(&mut self) {
        if std::mem::take(&mut self.has_released_reserve) {
            space::hold_reserve(&self.dirs);
        }
    }

    fn measure(&mut self, logged_bytes: u64) {
        let start = Instant::now();
        let volume = volumes::measure(&self.dirs.log_dir(), &[]);
        self.measured = volume.ok().map(|volume| (volume, logged_bytes));
        // One preempted measurement must not postpone the next.
        self.cost = start
            .elapsed()
            .min(2 * self.cost + Duration::from_micros(1));
        self.valid_until = start + self.cost * VALIDITY_FACTOR;
    }

    /// On a volume that cannot be measured, the write is simply tried.
    fn fits(&self, disk: &Disk, logged_bytes: u64) -> bool {
        let Some((volume, logged_before)) = self.measured else {
            return true;
        };
        let free = volume.free.saturating_sub(logged_bytes - logged_before);
        let needs_file = disk.log_file().is_none() || disk.queued_writes().next() == Some(None);
        let mut batch_bytes = 0;
        for len in disk.queued_writes().map_while(|len| len) {
            if free >= AMPLE_BYTES || batch_bytes >= MAX_UNSYNCED / 2 {
                break;
            }
            batch_bytes += len + ENTRY_OVERHEAD_BYTES;
        }
        free >= batch_bytes + MIN_FREE_BYTES && (volume.inodes > 0 || !needs_file)
    }
}
