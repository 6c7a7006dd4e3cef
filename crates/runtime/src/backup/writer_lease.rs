//! Tells from the checkpoint whether a timeline has a writer, which renews it every interval.
//!
//! This covers the writers that a member cannot ask: a clone, release 0.1.1, or a member behind a firewall.

use zooid_backup::{StoredCheckpoint, TOOL_WRITER};
use zooid_config::BackupConfig;

/// A writer is considered failed after its checkpoint is unchanged for this many intervals.
const LEASE_INTERVALS: i64 = 3;

/// The minimum of [`catch_up_ms`], since storage can be slow.
const MIN_CATCH_UP_MS: i64 = 15_000;

/// The writer ID in the checkpoint of a writer that has stopped.
pub(super) const RELEASED: i64 = 0;

/// A process's observations of one timeline's checkpoint. Clocks of different machines are never compared.
#[derive(Debug)]
pub(super) struct WriterLease {
    interval_ms: i64,
    /// Identifies the checkpoints of this process. A running copy of this server has the same name.
    writer_id: i64,
    /// The last checkpoint of another process, and when it was first seen.
    last_observed: Option<(StoredCheckpoint, i64)>,
}

/// The lease of other processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lease {
    /// None holds it, or it has expired.
    Vacant,
    /// Its holder is new to this process.
    Taken,
    /// The same holder has renewed it.
    Renewed,
    /// It was not renewed since the last round.
    Overdue,
}

impl WriterLease {
    pub(super) fn new(interval_ms: i64, writer_id: i64) -> WriterLease {
        WriterLease {
            interval_ms,
            writer_id,
            last_observed: None,
        }
    }

    /// Evaluates the checkpoint read at monotonic time `now_ms`.
    pub(super) fn observe(&mut self, checkpoint: Option<&StoredCheckpoint>, now_ms: i64) -> Lease {
        let is_held = |it: &&StoredCheckpoint| {
            ![Some(self.writer_id), Some(RELEASED)].contains(&it.writer_id)
        };
        let Some(checkpoint) = checkpoint.filter(is_held) else {
            self.last_observed = None;
            return Lease::Vacant;
        };
        if let Some((seen, since_ms)) = &self.last_observed
            && (seen == checkpoint || checkpoint.mark.member.starts_with(TOOL_WRITER))
        {
            return match now_ms - since_ms >= LEASE_INTERVALS.saturating_mul(self.interval_ms) {
                true => Lease::Vacant,
                false => Lease::Overdue,
            };
        }
        match self.last_observed.replace((checkpoint.clone(), now_ms)) {
            Some((before, _))
                if before.mark.member == checkpoint.mark.member
                    && before.writer_id == checkpoint.writer_id =>
            {
                Lease::Renewed
            }
            _ => Lease::Taken,
        }
    }
}

/// Returns how long another member's round may take, or this member's log may lag.
pub(super) fn catch_up_ms(config: &BackupConfig) -> i64 {
    (config
        .interval_ms
        .cast_signed()
        .saturating_mul(LEASE_INTERVALS))
    .max(MIN_CATCH_UP_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_ends_by_release_or_expiry_and_the_backup_command_never_renews_it() {
        let mut lease = WriterLease::new(1000, 1);
        for (member, writer_id, time_ms, now_ms, expected) in [
            ("7", Some(2), 5, 0, Lease::Taken),
            ("7", Some(2), 6, 1000, Lease::Renewed),
            ("7", Some(2), 6, 3999, Lease::Overdue),
            ("7", Some(2), 6, 4000, Lease::Vacant),
            ("7", Some(1), 7, 4001, Lease::Vacant),
            // A clone has the same name.
            ("7", Some(3), 7, 4002, Lease::Taken),
            ("7", Some(RELEASED), 7, 4003, Lease::Vacant),
            ("8", None, 8, 5000, Lease::Taken),
            (TOOL_WRITER, None, 9, 6000, Lease::Overdue),
            (TOOL_WRITER, None, 10, 8000, Lease::Vacant),
        ] {
            let mark = zooid_backup::TimelineCheckpoint {
                zxid: 1,
                time_ms,
                restorable_ms: time_ms,
                member: member.to_owned(),
            };
            let mut checkpoint = StoredCheckpoint::new(mark, None);
            checkpoint.writer_id = writer_id;
            assert_eq!(
                lease.observe(Some(&checkpoint), now_ms),
                expected,
                "{now_ms}"
            );
        }
    }
}
