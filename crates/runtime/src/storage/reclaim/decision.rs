//! Decides, without I/O, when disk usage requires a snapshot, a purge or the capacity alarm.
//!
//! Thresholds scale with the *available* space: the free space plus the server's own files. Other
//! files on a shared volume therefore only make it count as a smaller volume.

use crate::storage::space::FULL_BYTES;
use zooid_node::capacity::Level;

/// The margin, and the log after a snapshot, are each this fraction of the available space.
const SHARE_DIVISOR: u64 = 8;

/// The margin holds the writes in flight when the alarm is raised, and the deletes after it. Its
/// minimum is one full batch.
const MIN_MARGIN_BYTES: u64 = 4 << 20;
const MAX_MARGIN_BYTES: u64 = 512 << 20;

/// The last space on a disk that cannot be freed is for sessions and deletes, about 20,000 of them.
const EXHAUSTED_BYTES: u64 = MIN_MARGIN_BYTES / 2;

/// With this much space beside the next snapshot, no volume is under pressure.
pub(crate) const AMPLE_BYTES: u64 = MAX_MARGIN_BYTES * 5 / 2;

/// The margin in inodes. A snapshot, a log, the epochs and the record each need one at a time.
pub(super) const MARGIN_INODES: u64 = 16;

/// The number of checks while the log grows by one margin.
const CHECKS_PER_MARGIN: u64 = 16;

/// The space on one file system.
#[derive(Debug, Clone, Copy)]
pub(super) struct Volume {
    /// Free space, including what the snapshot in progress has taken.
    pub(super) free: u64,
    /// The files that can still be created.
    pub(super) inodes: u64,
    /// Snapshots and logs.
    pub(super) own: u64,
}

impl Volume {
    /// The one rule for a low disk: it lacks room for its next large write and two margins.
    pub(super) fn is_low(self, write_bytes: u64, current: Level) -> bool {
        self.free < self.threshold(write_bytes, Level::Low, current)
            || self.lacks_inodes(Level::Low, current)
    }

    pub(super) fn lacks_inodes(self, level: Level, current: Level) -> bool {
        self.inodes < margins(MARGIN_INODES, level, current)
    }

    fn share(self) -> u64 {
        (self.free.saturating_add(self.own) / SHARE_DIVISOR).max(MIN_MARGIN_BYTES)
    }

    fn margin(self) -> u64 {
        self.share().min(MAX_MARGIN_BYTES)
    }

    /// The free space below which `level` applies.
    fn threshold(self, snapshot_bytes: u64, level: Level, current: Level) -> u64 {
        snapshot_bytes + margins(self.margin(), level, current)
    }
}

/// What must stay free to avoid `level`. Leaving a level takes half a margin more.
fn margins(margin: u64, level: Level, current: Level) -> u64 {
    let count = if level == Level::Full { 1 } else { 2 };
    count * margin + if current >= level { margin / 2 } else { 0 }
}

/// One measurement of a server's disks.
#[derive(Debug, Clone, Copy)]
pub(super) struct Usage {
    pub(super) log_volume: Volume,
    /// `None` if the snapshots are on the log's volume.
    pub(super) snapshot_volume: Option<Volume>,
    /// The expected size of the next snapshot.
    pub(super) snapshot_bytes: u64,
    /// The log that the next snapshot would release.
    pub(super) log_bytes: u64,
    /// How much the tree has shrunk since a snapshot was last requested.
    pub(super) deleted_bytes: u64,
    /// The level after the previous measurement.
    pub(super) level: Level,
}

/// The state of the snapshot or of the purge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Remedy {
    /// The configuration forbids it.
    Disabled,
    /// It cannot start now, or would have no effect.
    Unavailable,
    Ready,
    Running,
}

/// What a measurement requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Decision {
    pub(super) level: Level,
    pub(super) starts_snapshot: bool,
    pub(super) starts_purge: bool,
    /// Whether the log should wait for the snapshot or purge, which it is about to outrun.
    pub(super) delays_log: bool,
    /// Whether the log has no room for new locks either.
    pub(super) is_exhausted: bool,
}

impl Usage {
    /// Whether nothing is to be done, whatever the size of the server's own files.
    pub(super) fn is_ample(&self) -> bool {
        let free = self.log_volume.free.min(self.snapshot_volume().free);
        free >= self.snapshot_bytes + AMPLE_BYTES
            && !self.is_log_long()
            && !self.is_under_pressure()
    }

    /// Whether either volume is low enough to give up history.
    pub(super) fn is_under_pressure(&self) -> bool {
        self.log_volume.is_low(0, self.level)
            || self
                .snapshot_volume()
                .is_low(self.snapshot_bytes, self.level)
    }

    /// The free space that the log's volume needs to stay out of, or to leave, `level`.
    pub(super) fn log_threshold(&self, level: Level, current: Level) -> u64 {
        let snapshot_bytes = self.snapshot_volume.map_or(self.snapshot_bytes, |_| 0);
        self.log_volume.threshold(snapshot_bytes, level, current)
    }

    /// The free space that the snapshots' volume needs not to be low.
    pub(super) fn snapshot_threshold(&self) -> u64 {
        self.snapshot_volume()
            .threshold(self.snapshot_bytes, Level::Low, self.level)
    }

    pub(super) fn fits_snapshot(&self) -> bool {
        self.snapshot_volume().free >= self.snapshot_bytes + FULL_BYTES
            && self.snapshot_volume().inodes >= MARGIN_INODES / 2
    }

    /// How much may be logged before the next measurement.
    pub(super) fn check_interval_bytes(&self) -> u64 {
        self.log_volume.margin().min(self.log_volume.free) / CHECKS_PER_MARGIN
    }

    pub(super) fn decide(&self, snapshot: Remedy, purge: Remedy) -> Decision {
        let reclaims = self.is_under_pressure() && purge != Remedy::Disabled;
        let starts_purge = reclaims && purge == Remedy::Ready;
        let is_purging = starts_purge || purge == Remedy::Running;
        // Each snapshot needs new writes, so a disk that stays low causes no loop.
        let frees_space = self.log_bytes >= self.log_volume.margin() / 4
            || self.deleted_bytes >= self.snapshot_volume().margin() / 4;
        let starts_snapshot = snapshot == Remedy::Ready
            && !is_purging
            && self.fits_snapshot()
            && (self.is_log_long() || reclaims && frees_space);
        let is_reclaiming =
            reclaims && (is_purging || starts_snapshot || snapshot == Remedy::Running);
        // Only the log's volume raises the alarm, because only a failed log write stops a server.
        let full = match is_purging {
            // The purge is about to return the space of the previous snapshot.
            true => self.log_volume.margin(),
            false => self.log_threshold(Level::Full, self.level),
        };
        // Btrfs counts a new file late, so the snapshot's blocks may be counted as free twice.
        let may_be_inflated = snapshot == Remedy::Running
            && self.snapshot_volume.is_none()
            && !self.is_under_pressure()
            && !self.is_ample();
        let level = if self.log_volume.free < full
            || self.log_volume.lacks_inodes(Level::Full, self.level)
        {
            Level::Full
        } else if is_reclaiming || may_be_inflated {
            self.level
        } else if self.is_under_pressure() {
            Level::Low
        } else {
            Level::Normal
        };
        let is_nearly_full = self.log_volume.free < self.log_threshold(Level::Full, Level::Full);
        Decision {
            level,
            starts_snapshot,
            starts_purge,
            delays_log: is_reclaiming && is_nearly_full,
            is_exhausted: !is_reclaiming && self.log_volume.free < EXHAUSTED_BYTES
                || self.log_volume.inodes < MARGIN_INODES / 2,
        }
    }

    /// A snapshot that is larger than the log would use more space than it releases.
    fn is_log_long(&self) -> bool {
        self.log_bytes >= self.log_volume.share().max(self.snapshot_bytes)
    }

    fn snapshot_volume(&self) -> Volume {
        self.snapshot_volume.unwrap_or(self.log_volume)
    }
}

/// Estimates the file size for `node_bytes` of nodes from the last snapshot, whose file also shows
/// the compression and the size of the sessions and ACLs. New data counts as incompressible.
pub(super) fn estimate_snapshot(
    node_bytes: u64,
    last_node_bytes: u64,
    last_file_bytes: u64,
) -> u64 {
    let grown = last_file_bytes + node_bytes.saturating_sub(last_node_bytes);
    grown.min(node_bytes + last_file_bytes.saturating_sub(last_node_bytes))
}

#[cfg(test)]
mod tests {
    use super::Remedy::{Disabled, Ready, Running, Unavailable};
    use super::*;
    use Level::{Full, Low, Normal};

    /// All sizes are in MiB.
    fn usage([free, own, snapshot, log]: [u64; 4], level: Level) -> Usage {
        Usage {
            log_volume: Volume {
                free: free << 20,
                inodes: u64::MAX,
                own: own << 20,
            },
            snapshot_volume: None,
            snapshot_bytes: snapshot << 20,
            log_bytes: log << 20,
            deleted_bytes: 0,
            level,
        }
    }

    fn outcome(usage: Usage, snapshot: Remedy, purge: Remedy) -> String {
        let decision = usage.decide(snapshot, purge);
        let actions = [
            (decision.starts_snapshot, " snapshot"),
            (decision.starts_purge, " purge"),
            (decision.delays_log, " delay"),
        ];
        let actions: String = actions
            .iter()
            .filter_map(|(is_due, name)| is_due.then_some(*name))
            .collect();
        format!("{:?}{actions}", decision.level)
    }

    #[test]
    fn one_volume() {
        // Free, own, next snapshot and log. With 800 MiB available, the margin is 100.
        #[rustfmt::skip]
        let cases = [
            ("short log", [701, 99, 1, 99], Normal, Ready, Ready, "Normal"),
            ("long log", [700, 100, 1, 100], Normal, Ready, Ready, "Normal snapshot"),
            ("long log, larger tree", [550, 250, 150, 100], Normal, Ready, Ready, "Normal"),
            ("long log, external purge", [700, 100, 1, 100], Normal, Ready, Disabled, "Normal snapshot"),
            ("long log, not serving", [700, 100, 1, 100], Normal, Unavailable, Ready, "Normal"),
            ("just enough", [250, 550, 50, 30], Normal, Ready, Ready, "Normal"),
            ("the purge goes first", [249, 551, 50, 30], Normal, Ready, Ready, "Normal purge"),
            ("then the snapshot", [249, 551, 50, 30], Normal, Ready, Unavailable, "Normal snapshot"),
            ("nothing to gain", [249, 551, 50, 24], Normal, Ready, Unavailable, "Low"),
            ("purging is off", [249, 551, 50, 30], Normal, Ready, Disabled, "Low"),
            ("the log outruns a snapshot", [199, 601, 50, 30], Normal, Running, Unavailable, "Normal delay"),
            ("it has outrun it", [149, 651, 50, 30], Normal, Running, Unavailable, "Full delay"),
            ("two large snapshots", [200, 600, 300, 0], Low, Ready, Ready, "Low purge delay"),
            ("the log outruns a purge", [99, 701, 300, 0], Low, Ready, Running, "Full delay"),
            ("the largest tree", [450, 350, 350, 0], Low, Ready, Unavailable, "Low"),
            ("too large", [449, 351, 351, 0], Low, Ready, Unavailable, "Full"),
            ("no room for a snapshot", [50, 750, 50, 700], Normal, Ready, Unavailable, "Full"),
            ("a start on the reserve", [8, 792, 1, 790], Normal, Ready, Unavailable, "Full snapshot delay"),
            ("the alarm holds", [199, 601, 50, 0], Full, Ready, Unavailable, "Full"),
            ("not during a snapshot", [400, 400, 50, 0], Full, Running, Unavailable, "Full"),
            ("the alarm clears", [200, 600, 50, 0], Full, Ready, Unavailable, "Low"),
            ("the warning holds", [299, 501, 50, 0], Low, Ready, Unavailable, "Low"),
            ("the warning clears", [300, 500, 50, 0], Low, Ready, Ready, "Normal"),
            ("shared, 5 GB free", [5000, 300, 50, 100], Normal, Ready, Ready, "Normal"),
            ("shared, 100 MB free", [100, 2, 1, 1], Normal, Ready, Ready, "Normal"),
            ("shared, 3 MB free", [3, 0, 0, 0], Normal, Ready, Unavailable, "Full"),
            ("years of history", [5000, 900_000, 2000, 4096], Normal, Ready, Disabled, "Normal"),
            ("no accounting", [u64::MAX >> 20, 9000, 2000, 4096], Normal, Ready, Ready, "Normal"),
        ];
        for (name, sizes, level, snapshot, purge, expected) in cases {
            assert_eq!(
                outcome(usage(sizes, level), snapshot, purge),
                expected,
                "{name}"
            );
        }
    }

    #[test]
    fn separate_volumes() {
        // The log's volume as above, then the free space beside 900 MiB of snapshots.
        #[rustfmt::skip]
        let cases = [
            ("the log needs no room for a snapshot", [200, 600, 900, 50], 9000, Ready, "Normal"),
            ("low log volume", [199, 601, 900, 601], 9000, Unavailable, "Normal snapshot"),
            ("low snapshot volume", [800, 0, 300, 0], 400, Ready, "Normal purge"),
            ("full snapshot volume", [300, 500, 900, 500], 0, Unavailable, "Low"),
            ("both full", [99, 701, 900, 701], 0, Unavailable, "Full"),
        ];
        for (name, sizes, free, purge, expected) in cases {
            let mut usage = usage(sizes, Normal);
            usage.snapshot_volume = Some(Volume {
                free: free << 20,
                inodes: u64::MAX,
                own: 900 << 20,
            });
            assert_eq!(outcome(usage, Ready, purge), expected, "{name}");
        }
    }

    #[test]
    fn inodes_have_margins_too() {
        for (inodes, level, purge, expected) in [
            (32, Normal, Ready, "Normal"),
            (31, Normal, Ready, "Normal purge"),
            (31, Normal, Unavailable, "Low"),
            (15, Low, Unavailable, "Full"),
            (23, Full, Unavailable, "Full"),
            (40, Full, Unavailable, "Normal"),
        ] {
            let mut usage = usage([5000, 10, 1, 1], level);
            usage.log_volume.inodes = inodes;
            assert_eq!(outcome(usage, Ready, purge), expected, "{inodes}");
        }
    }

    #[test]
    fn deletes_replace_a_large_snapshot() {
        let mut usage = usage([449, 351, 320, 0], Full);
        assert!(!usage.decide(Ready, Unavailable).starts_snapshot);
        usage.deleted_bytes = 31 << 20;
        assert!(usage.decide(Ready, Unavailable).starts_snapshot);
    }

    #[test]
    fn ample_space_needs_no_directory_listing() {
        let sizes = |own| [1380, own, 100, 170];
        assert!(usage(sizes(0), Full).is_ample());
        assert!(!usage([1379, 0, 100, 0], Normal).is_ample());
        assert!(!usage([1380, 0, 100, 173], Normal).is_ample());
        for own in (0..30).map(|shift| 1 << shift) {
            assert_eq!(
                outcome(usage(sizes(own), Full), Ready, Ready),
                "Normal",
                "{own}"
            );
        }
    }

    #[test]
    fn the_estimate_follows_the_last_snapshot() {
        for (nodes, last_file, expected) in [
            (150, 110, 160),
            (50, 110, 60),
            (150, 20, 70),
            (50, 20, 20),
            (10, 20, 10),
        ] {
            assert_eq!(estimate_snapshot(nodes, 100, last_file), expected);
        }
    }
}
