//! Verifies that the checkpoints of another writer describe this ensemble's history.
//!
//! A clone has the same server IDs and backup location. If it writes, its checkpoints name
//! transactions that the local log does not have. If it is idle, they stay at a shared transaction
//! while this ensemble moves on. Neither may count as a fresh backup.
//!
//! A slow member shows the same symptoms, but a clone must elect its own leader. A timeline that shares
//! a transaction with this member therefore has this member's history for the rest of that epoch,
//! however long either side lags. A timeout decides only where the epochs differ.

use zooid_backup::lineage::{Ancestry, HistoryPosition};
use zooid_backup::{StoredCheckpoint, TOOL_WRITER, TimelineCheckpoint};
use zooid_node::ClockReading;
use zooid_proto::zxid::epoch;

/// After this many checkpoints, the writer has run a whole round that started after a given commit.
const MIN_RENEWALS: u32 = 3;

/// What a checkpoint means for this ensemble.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CheckpointStatus {
    /// The local history is archived up to `zxid`, and restorable up to that Unix time.
    Archived { zxid: i64, restorable_ms: i64 },
    /// The checkpoint cannot be verified yet.
    Unverified,
    /// The timeline is this ensemble's, but its writer does not receive the new transactions.
    Stalled,
    /// The writer follows another history.
    Foreign,
}

/// A standby member's observations of one timeline.
#[derive(Debug)]
pub(super) struct CheckpointMonitor {
    /// How long a member may take to reach a new epoch before it counts as another ensemble.
    catch_up_ms: i64,
    /// The last position found in the local log, whose file may be purged later.
    verified: Option<HistoryPosition>,
    /// A checkpoint past the local commit point, and the monotonic time at which it was read. It is
    /// retained until it can be verified, because a busy clone's newest one is always ahead.
    ahead: Option<(StoredCheckpoint, i64)>,
    uncovered: Option<UnarchivedCommit>,
    previous: Option<TimelineCheckpoint>,
}

/// The oldest observed local commit that no checkpoint has reached.
#[derive(Debug)]
struct UnarchivedCommit {
    zxid: i64,
    observed_at: ClockReading,
    /// The number of consecutive rounds in which one writer has found nothing to archive.
    renewals: u32,
}

impl CheckpointMonitor {
    pub(super) fn new(catch_up_ms: i64) -> CheckpointMonitor {
        CheckpointMonitor {
            catch_up_ms,
            verified: None,
            ahead: None,
            uncovered: None,
            previous: None,
        }
    }

    /// Evaluates the current checkpoint. `last_commit` is the last local transaction, and `check`
    /// compares a position with the local history.
    pub(super) fn observe<E>(
        &mut self,
        current: StoredCheckpoint,
        last_commit: i64,
        now: ClockReading,
        check: impl FnOnce(&HistoryPosition) -> Result<Ancestry, E>,
    ) -> Result<CheckpointStatus, E> {
        if self.is_commit_unarchived(&current.mark, last_commit, now) {
            return Ok(match self.shares_epoch(last_commit) {
                true => CheckpointStatus::Stalled,
                false => CheckpointStatus::Foreign,
            });
        }
        let (checkpoint, read_ms) = self.ahead.take().unwrap_or((current, now.mono_ms));
        let position = checkpoint.position();
        let ancestry = match self.verified == Some(position) {
            true => Ancestry::Ancestor,
            false => check(&position)?,
        };
        Ok(match ancestry {
            Ancestry::Ancestor => {
                self.verified = Some(position);
                // The writer's clock may be ahead, and its claim that nothing else was committed
                // holds only until the first local commit that it lacks.
                let limit = self
                    .uncovered
                    .as_ref()
                    .map_or(now, |commit| commit.observed_at);
                CheckpointStatus::Archived {
                    zxid: position.zxid,
                    restorable_ms: checkpoint.mark.restorable_ms.min(limit.wall_ms),
                }
            }
            Ancestry::Ahead
                if self.shares_epoch(position.zxid) || now.mono_ms - read_ms < self.catch_up_ms =>
            {
                self.ahead = Some((checkpoint, read_ms));
                CheckpointStatus::Unverified
            }
            Ancestry::Ahead | Ancestry::Diverged => CheckpointStatus::Foreign,
            Ancestry::Unknown => CheckpointStatus::Unverified,
        })
    }

    fn shares_epoch(&self, zxid: i64) -> bool {
        self.verified
            .is_some_and(|shared| epoch(shared.zxid) == epoch(zxid))
    }

    /// Whether the writer keeps renewing its checkpoint without reaching a local commit.
    fn is_commit_unarchived(
        &mut self,
        mark: &TimelineCheckpoint,
        last_commit: i64,
        now: ClockReading,
    ) -> bool {
        if mark.member.starts_with(TOOL_WRITER)
            && self
                .uncovered
                .as_ref()
                .is_some_and(|commit| mark.zxid < commit.zxid)
        {
            return false;
        }
        let previous = self.previous.replace(mark.clone());
        // A writer that advances is only slow, and a member that claims the timeline has not run a round yet.
        let idle = previous.filter(|it| it.zxid == mark.zxid && it.member == mark.member);
        match &mut self.uncovered {
            Some(commit) if mark.zxid < commit.zxid => {
                commit.renewals = idle.map_or(0, |it| commit.renewals + u32::from(it != *mark));
                commit.renewals >= MIN_RENEWALS
                    && now.mono_ms - commit.observed_at.mono_ms >= self.catch_up_ms
            }
            uncovered => {
                *uncovered = (mark.zxid < last_commit).then_some(UnarchivedCommit {
                    zxid: last_commit,
                    observed_at: now,
                    renewals: 0,
                });
                false
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::convert::Infallible;

    const NEXT_EPOCH: i64 = 1 << 32;

    /// Observes one checkpoint per second. `zxids` gives the writer's and the local zxid at each
    /// second, and the two histories agree up to `shared`.
    fn run(shared: i64, zxids: impl Fn(i64) -> (i64, i64)) -> Vec<CheckpointStatus> {
        let mut monitor = CheckpointMonitor::new(15_000);
        let observe = |second: i64| {
            let ((zxid, local), ms) = (zxids(second), second * 1000);
            let mark = TimelineCheckpoint {
                zxid,
                time_ms: ms,
                restorable_ms: ms,
                member: "1".to_owned(),
            };
            let check = |position: &HistoryPosition| {
                Ok::<_, Infallible>(match position.zxid {
                    zxid if zxid > local => Ancestry::Ahead,
                    zxid if zxid > shared => Ancestry::Diverged,
                    _ => Ancestry::Ancestor,
                })
            };
            let now = ClockReading {
                mono_ms: ms,
                wall_ms: ms,
            };
            monitor
                .observe(StoredCheckpoint::new(mark, None), local, now, check)
                .unwrap()
        };
        (0..30).map(observe).collect()
    }

    fn archived(zxid: i64, restorable_ms: i64) -> CheckpointStatus {
        CheckpointStatus::Archived {
            zxid,
            restorable_ms,
        }
    }

    #[test]
    fn a_member_of_this_ensemble_keeps_the_backup_fresh() {
        assert_eq!(run(i64::MAX, |_| (7, 7))[29], archived(7, 29_000));
        let busy = run(i64::MAX, |second| (second * 10, second * 10 + 5));
        assert_eq!(busy[29], archived(290, 29_000));
        let lagging_locally = run(i64::MAX, |second| (second * 10 + 5, second * 10));
        assert_eq!(lagging_locally[29], archived(285, 28_000));
        assert!(
            ![busy, lagging_locally]
                .concat()
                .contains(&CheckpointStatus::Foreign)
        );
    }

    #[test]
    fn an_idle_clone_is_fresh_only_until_the_first_local_commit() {
        let verdicts = run(7, |second| (7, if second < 5 { 7 } else { NEXT_EPOCH + 1 }));
        assert_eq!(verdicts[19], archived(7, 5000));
        assert_eq!(verdicts[20], CheckpointStatus::Foreign);
    }

    #[test]
    fn a_clone_that_writes_is_never_fresh() {
        for (local_rate, detected_at) in [(0, 15), (1, 3), (20, 1)] {
            let verdicts = run(7, |second| (10 + second * 10, 7 + second * local_rate));
            let first = verdicts
                .iter()
                .position(|one| *one != CheckpointStatus::Unverified);
            assert_eq!(first, Some(detected_at));
            assert_eq!(verdicts[detected_at], CheckpointStatus::Foreign);
        }
    }

    #[test]
    fn lag_within_a_shared_epoch_never_counts_as_a_clone() {
        let lagging_locally = run(i64::MAX, |second| (7 + second, 7));
        assert!(!lagging_locally.contains(&CheckpointStatus::Foreign));
        let stalled_writer = run(i64::MAX, |second| (7, 7 + second));
        assert_eq!(stalled_writer[29], CheckpointStatus::Stalled);
    }

    #[test]
    fn a_writer_that_advances_slowly_is_not_an_idle_clone() {
        let verdicts = run(i64::MAX, |second| (7 + second, NEXT_EPOCH + 1));
        assert_eq!(verdicts[29], archived(36, 0));
    }
}
