//! Tells from a timeline's checkpoint whether it has a writer, and whether that belongs to this ensemble.
//!
//! A writer renews the checkpoint in each round. Clocks of different machines are never compared.
//!
//! The lease only avoids duplicate work. Members exchange no messages about it, so a crashed writer is replaced only after
//! a timeout.

use super::member::{ArchiverOptions, BackupMember};
use crate::catalog::TimelineCheckpoint;
use crate::checkpoint::StoredCheckpoint;
use crate::lineage::HistoryPosition;
use crate::mutations::Rule;

/// The writer ID in the checkpoint of a writer that has stopped.
pub(super) const RELEASED: i64 = 0;

/// The minimum of [`ArchiverTiming::long_lease_ms`], since storage can be slow.
const MIN_LONG_LEASE_MS: i64 = 15_000;

/// The second renewal after a commit comes from a round that began after that commit.
const CONCLUSIVE_RENEWALS: u32 = 2;

/// The durations that follow from `backup.intervalInSeconds`.
#[derive(Debug, Clone, Copy)]
pub(super) struct ArchiverTiming {
    pub(super) interval_ms: i64,
}

impl ArchiverOptions {
    pub(super) fn timing(self) -> ArchiverTiming {
        ArchiverTiming {
            interval_ms: self.interval_ms,
        }
    }
}

impl ArchiverTiming {
    /// The lease of a writer that is not connected, such as this member's previous process. It allows half an interval for a late
    /// renewal.
    fn short_lease_ms(self) -> i64 {
        self.interval_ms * 3 / 2
    }

    /// The lease of a writer that runs, and may only be slow.
    pub(super) fn long_lease_ms(self) -> i64 {
        (self.interval_ms * 4).max(MIN_LONG_LEASE_MS)
    }

    /// How much longer a member waits if it would leave a gap. The others take over in that time.
    fn deferral_ms(self) -> i64 {
        2 * self.long_lease_ms()
    }

    /// The time in which any member that knows the timeline continues it, even one that must first sit out a lease and the
    /// deferral.
    pub(super) fn evidence_ms(self) -> i64 {
        2 * self.long_lease_ms() + self.deferral_ms()
    }

    /// The pause between a claim and reading it back, in which concurrent claims arrive.
    pub(super) fn claim_ms(self) -> i64 {
        (self.interval_ms / 4).min(1000)
    }

    /// The pause between two searches for a timeline, for a member that may begin one.
    pub(super) fn search_ms(self) -> i64 {
        self.interval_ms.min(5000)
    }

    /// The pause after a search without a result. Members that may write begin a timeline in turn, so they must search often enough
    /// to find that of the member before them. The others need not.
    pub(super) fn search_interval_ms(self, member: &BackupMember) -> i64 {
        match member.may_write {
            true => self.search_ms(),
            false => self.interval_ms,
        }
    }
}

/// What the checkpoint says about its writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LeaseStatus {
    /// This member may take over at that monotonic time, unless the checkpoint changes.
    HeldUntil(i64),
    Expired,
    /// The writer does not see the local commit `missing`, so it is a clone's.
    Foreign {
        missing: i64,
    },
}

/// A standby member's observations of one checkpoint.
#[derive(Debug, Default)]
pub(super) struct WriterLease {
    observed: Option<UnchangedCheckpoint>,
    unarchived: Option<UnarchivedCommit>,
}

/// The oldest observed local commit that the checkpoint lacks.
#[derive(Debug, Clone, Copy)]
struct UnarchivedCommit {
    zxid: i64,
    /// How often the same writer has renewed the checkpoint since.
    renewals: u32,
}

/// A checkpoint, or its absence, that has not changed since `since_ms`.
#[derive(Debug)]
struct UnchangedCheckpoint {
    checkpoint: Option<StoredCheckpoint>,
    since_ms: i64,
    expires_ms: i64,
}

impl WriterLease {
    /// Returns the state of the lease. The lease runs from the moment at which this member first saw the checkpoint, so each
    /// renewal restarts it. `checkpoint` is `None` if it was deleted. It must be read after `member` was captured, so that a renewal
    /// that a later call sees was stored after the commits in `member`.
    pub(super) fn observe(
        &mut self,
        checkpoint: Option<&StoredCheckpoint>,
        member: &BackupMember,
        timing: ArchiverTiming,
        now_ms: i64,
    ) -> LeaseStatus {
        // This comes first, because it compares with the previous checkpoint, which `observed` still holds.
        if let Some(missing) = checkpoint.and_then(|it| self.missing_commit(it, member)) {
            return LeaseStatus::Foreign { missing };
        }
        // A changed checkpoint restarts the lease.
        self.observed
            .take_if(|it| it.checkpoint.as_ref() != checkpoint);
        let observed = self.observed.get_or_insert_with(|| UnchangedCheckpoint {
            checkpoint: checkpoint.cloned(),
            since_ms: now_ms,
            expires_ms: i64::MAX,
        });
        // The delay is computed again in each round, because it shrinks when the writer disconnects. The expiry only moves earlier:
        // a writer that connects again has restarted, and does not get the long lease back.
        let expires_ms = observed.since_ms + takeover_delay_ms(checkpoint, member, timing);
        observed.expires_ms = observed.expires_ms.min(expires_ms);
        match now_ms < observed.expires_ms {
            true => LeaseStatus::HeldUntil(observed.expires_ms),
            false => LeaseStatus::Expired,
        }
    }

    /// Returns a local commit that the writer has ignored for so many renewals that it must belong to a clone. A writer
    /// renews only after its quorum has answered, so each round includes all earlier commits of its ensemble.
    fn missing_commit(
        &mut self,
        checkpoint: &StoredCheckpoint,
        member: &BackupMember,
    ) -> Option<i64> {
        let archived = checkpoint.progress.zxid;
        let previous = self.observed.as_ref().and_then(|it| it.checkpoint.as_ref());
        let is_same_writer = |previous: &StoredCheckpoint| {
            previous.writer_id == checkpoint.writer_id
                && previous.progress.member == checkpoint.progress.member
        };
        match (&mut self.unarchived, previous) {
            // The same writer still holds the lease, and still lacks the commit that is being watched.
            (Some(commit), Some(previous))
                if archived < commit.zxid && is_same_writer(previous) && is_held(checkpoint) =>
            {
                let is_renewed = checkpoint.progress.time_ms > previous.progress.time_ms;
                if is_renewed {
                    commit.renewals += 1;
                }
            }
            // No commit was watched, it is archived now, or the writer has changed or stopped. The count starts again with the
            // member's newest transaction, if the checkpoint lacks that.
            _ => {
                let newest = member.last_transaction.filter(|last| archived < *last);
                self.unarchived = newest.map(|zxid| UnarchivedCommit { zxid, renewals: 0 });
            }
        }
        let commit = self.unarchived?;
        let is_conclusive = commit.renewals >= CONCLUSIVE_RENEWALS;
        (is_conclusive && Rule::IdleCloneIsLeft.applies()).then_some(commit.zxid)
    }
}

/// Returns the checkpoint of a timeline that has no writer, and claims no restorable point.
pub(super) fn released_checkpoint(position: HistoryPosition, time_ms: i64) -> StoredCheckpoint {
    let mark = TimelineCheckpoint {
        zxid: position.zxid,
        // `restorable_ms >= time_ms` claims that the whole timeline is restorable, so the time must exceed the 0 below.
        time_ms: time_ms.max(1),
        restorable_ms: 0,
        member: String::new(),
    };
    StoredCheckpoint {
        writer_id: Some(RELEASED),
        ..StoredCheckpoint::new(mark, position.fingerprint)
    }
}

/// Whether the checkpoint's writer has a lease. One that has stopped has released it, and `zooid backup` takes none.
fn is_held(checkpoint: &StoredCheckpoint) -> bool {
    checkpoint.writer_id != Some(RELEASED) && !checkpoint.is_from_tool()
}

/// Returns for how long an unchanged checkpoint keeps `member` from taking over.
fn takeover_delay_ms(
    checkpoint: Option<&StoredCheckpoint>,
    member: &BackupMember,
    timing: ArchiverTiming,
) -> i64 {
    // The checkpoint was deleted, so the writer is unknown. If it runs, it stores the checkpoint again within the long lease.
    let Some(checkpoint) = checkpoint else {
        return timing.long_lease_ms();
    };
    // A connected writer may only be slow, and gets the long lease. Any other has probably crashed, and gets the short one.
    let is_writer_connected = member.connected.contains(&checkpoint.progress.member);
    // In a server both rules apply, so `is_long` equals `is_writer_connected`.
    let is_long = match is_writer_connected {
        true => Rule::ConnectedWriterIsAwaited.applies(),
        false => !Rule::AbsentWriterIsReplaced.applies(),
    };
    let lease_ms = if !is_held(checkpoint) {
        0
    } else if is_long {
        timing.long_lease_ms()
    } else {
        timing.short_lease_ms()
    };
    // A member without the unarchived log would leave a gap, so it lets the others go first, if any other may write.
    let leaves_gap = !member.is_only_writer && !member.has_log_after(checkpoint.progress.zxid);
    match leaves_gap && Rule::MemberWithLogGoesFirst.applies() {
        true => lease_ms + timing.deferral_ms(),
        false => lease_ms,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_without_the_log_waits_only_if_another_may_write() {
        let mark = TimelineCheckpoint {
            zxid: 5,
            time_ms: 1,
            restorable_ms: 1,
            member: "1".to_owned(),
        };
        let checkpoint = StoredCheckpoint {
            writer_id: Some(7),
            ..StoredCheckpoint::new(mark, None)
        };
        let waits_ms = |is_only_writer| {
            let member = BackupMember {
                committed: 9,
                is_only_writer,
                ..BackupMember::default()
            };
            takeover_delay_ms(
                Some(&checkpoint),
                &member,
                ArchiverTiming { interval_ms: 5000 },
            )
        };
        assert_eq!([waits_ms(true), waits_ms(false)], [7500, 47_500]);
    }
}
