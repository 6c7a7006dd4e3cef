//! Detects missing transactions where the log passes from one epoch to the next.
//!
//! Zxids are consecutive only within an epoch, so the log alone does not show such a gap.

use zooid_proto::timeline::Timeline;
use zooid_proto::zxid::{counter, epoch};
use zooid_zab::mutations::RepairSafeguard;

/// What is known about the history that a log must contain.
#[derive(Debug, Clone, Default)]
pub(crate) struct Continuity {
    pub(crate) timeline: Timeline,
    /// A committed transaction that this server has logged, or 0.
    pub(crate) committed: i64,
}

impl Continuity {
    /// Adds the transaction that the log has after `previous`, unless others are missing before it.
    pub(crate) fn advance(&mut self, previous: i64, zxid: i64, txn: &[u8]) -> Result<(), String> {
        if epoch(zxid) > epoch(previous) && RepairSafeguard::EpochGapsDetected.applies() {
            let skips_commit =
                (previous + 1..zxid).contains(&self.committed) && counter(self.committed) > 0;
            if skips_commit || self.timeline.has_gap(previous, zxid, txn) {
                return Err(format!("transactions after {previous:#x} are missing"));
            }
        }
        // Java logs some entries twice.
        if zxid > previous {
            self.timeline.observe(previous, zxid, txn);
        }
        Ok(())
    }
}
