//! Indexes this server's transactions, caches the newest ones, and computes what a learner is
//! missing.
//!
//! Every decision is arithmetic on contiguous zxid ranges, called runs, so none needs to read a
//! file. No run extends across a received snapshot, because the log has a gap there
//! (ZOOKEEPER-2846).

use std::collections::VecDeque;

use zooid_proto::zxid::{counter, epoch, follows};

use crate::io::Proposal;
use crate::mutations::{PeerSafeguard, without};

/// The runs of the log and its newest entries.
#[derive(Debug)]
pub(crate) struct History {
    /// The first and last zxid of each run. A run lies within one epoch, and the next run directly
    /// follows it.
    runs: Vec<(i64, i64)>,
    /// A position that directly precedes the first run, in addition to the one implied by that
    /// run's first zxid.
    base: Option<i64>,
    /// The newest entries, a suffix of the runs.
    recent: VecDeque<Proposal>,
    recent_bytes: usize,
    /// The last zxid, from either an entry or a snapshot.
    end: i64,
    max_entries: usize,
    max_bytes: usize,
}

/// How to synchronise a learner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SyncPlan {
    /// The learner keeps its history and receives the entries after `after`.
    Diff {
        /// The zxid in the DIFF packet.
        zxid: i64,
        after: i64,
    },
    /// The learner truncates its history to `zxid` and receives the leader's entries after that.
    Trunc { zxid: i64 },
    /// The learner receives a snapshot.
    Snap,
}

/// The entries of a DIFF or TRUNC. Those from the log precede those from memory.
#[derive(Debug)]
pub(crate) struct SyncEntries<'h> {
    /// The range to read from the log, with an exclusive start and an inclusive end.
    pub(crate) from_log: Option<(i64, i64)>,
    pub(crate) from_memory: Vec<&'h Proposal>,
    /// The total number of entries.
    pub(crate) entries: u64,
}

impl History {
    pub(crate) fn new(
        log: &[(i64, i64)],
        recent: &[Proposal],
        end: i64,
        max_entries: usize,
        max_bytes: usize,
    ) -> History {
        let mut history = History {
            runs: Vec::new(),
            base: Some(end),
            recent: VecDeque::new(),
            recent_bytes: 0,
            end,
            max_entries,
            max_bytes,
        };
        for &(first, last) in log {
            let valid = first <= last && epoch(first) == epoch(last) && last <= end;
            if !valid {
                continue;
            }
            if history
                .runs
                .last()
                .is_some_and(|run| !follows(run.1, first))
            {
                history.runs.clear();
            }
            history.add_run(first, last);
        }
        // A log that ends before the state cannot bring a learner up to date.
        if history.runs.last().is_some_and(|run| run.1 != end) {
            history.runs.clear();
        }
        for (at, proposal) in recent.iter().enumerate() {
            if at > 0 && !follows(recent[at - 1].zxid, proposal.zxid) {
                history.recent.clear();
            }
            history.recent.push_back(proposal.clone());
        }
        if history.recent.back().is_none_or(|last| last.zxid != end) {
            history.recent.clear();
        }
        if history.runs.is_empty() {
            let zxids: Vec<i64> = history.recent.iter().map(|entry| entry.zxid).collect();
            zxids.iter().for_each(|&zxid| history.add_run(zxid, zxid));
        }
        if let Some(&(first, _)) = history.runs.first() {
            history.base = None;
            while history.recent.front().is_some_and(|old| old.zxid < first) {
                history.recent.pop_front();
            }
        }
        history.recent_bytes = history.recent.iter().map(|entry| entry.bytes.len()).sum();
        history
    }

    pub(crate) fn end(&self) -> i64 {
        self.end
    }

    /// Appends an entry.
    ///
    /// # Panics
    /// Panics if that would leave a gap.
    pub(crate) fn push(&mut self, proposal: Proposal) {
        let zxid = proposal.zxid;
        assert!(
            follows(self.end, zxid),
            "0x{zxid:x} does not follow 0x{:x}",
            self.end
        );
        self.add_run(zxid, zxid);
        self.end = zxid;
        self.recent_bytes += proposal.bytes.len();
        self.recent.push_back(proposal);
    }

    /// Evicts cached entries beyond the limits. Entries after `done` stay, because they are not yet
    /// both applied and logged.
    pub(crate) fn evict(&mut self, done: i64) {
        while self.recent.len() > self.max_entries || self.recent_bytes > self.max_bytes {
            let Some(oldest) = self.recent.front().filter(|oldest| oldest.zxid <= done) else {
                return;
            };
            self.recent_bytes -= oldest.bytes.len();
            self.recent.pop_front();
        }
    }

    /// Discards the entries after `zxid`.
    pub(crate) fn truncate(&mut self, zxid: i64) {
        while let Some(last) = self.recent.back().filter(|last| last.zxid > zxid) {
            self.recent_bytes -= last.bytes.len();
            self.recent.pop_back();
        }
        self.runs.retain(|run| run.0 <= zxid);
        if let Some(last) = self.runs.last_mut() {
            last.1 = last.1.min(zxid);
        }
        if self.runs.is_empty() {
            self.base = Some(zxid);
        }
        self.end = zxid;
    }

    /// Restarts the history at a snapshot that ends with `zxid`. No earlier entry can be sent
    /// afterwards.
    pub(crate) fn reset(&mut self, zxid: i64) {
        if !without(PeerSafeguard::BarrierAtState) {
            self.runs.clear();
        }
        self.recent.clear();
        self.recent_bytes = 0;
        self.base = Some(zxid);
        self.end = zxid;
    }

    /// Records that the entries before `zxid` were purged from the log. Those after `applied` stay in
    /// memory, because a log that replaces a lost one can begin after them.
    pub(crate) fn purge_before(&mut self, zxid: i64, applied: i64) {
        let Some(&(first, _)) = self.runs.first() else {
            return;
        };
        if zxid <= first {
            return;
        }
        self.base = None;
        self.runs.retain(|run| run.1 >= zxid);
        match self.runs.first_mut() {
            Some(run) => run.0 = run.0.max(zxid),
            None => self.base = Some(self.end),
        }
        let purged = (self.recent).partition_point(|it| it.zxid < zxid && it.zxid <= applied);
        for entry in self.recent.drain(..purged) {
            self.recent_bytes -= entry.bytes.len();
        }
    }

    /// Whether this history is known to have passed through the position `zxid`.
    pub(crate) fn contains_position(&self, zxid: i64) -> bool {
        self.is_before_first(zxid)
            || zxid == self.end
            || self.run_of(zxid).is_some()
            || (counter(zxid) == 0 && self.runs.first().is_some_and(|run| run.0 < zxid))
    }

    /// The first cached entry after `zxid`.
    pub(crate) fn next_after(&self, zxid: i64) -> Option<&Proposal> {
        // Zxids are consecutive within an epoch, so the usual case needs no search.
        let from_end = usize::try_from(self.end.wrapping_sub(zxid)).ok();
        let guess = from_end.and_then(|count| self.recent.len().checked_sub(count));
        match guess.and_then(|at| self.recent.get(at)) {
            Some(entry) if entry.zxid - 1 == zxid => Some(entry),
            _ => (self.recent).get(self.recent.partition_point(|entry| entry.zxid <= zxid)),
        }
    }

    /// Chooses how to synchronise a learner whose last zxid is `position`
    /// (`LearnerHandler.syncFollower`).
    pub(crate) fn plan(&self, position: i64, last_committed: i64) -> SyncPlan {
        let diff = |after| SyncPlan::Diff {
            zxid: last_committed,
            after,
        };
        if position == last_committed {
            return diff(last_committed);
        }
        if position > last_committed {
            return match counter(position) {
                // The learner led an epoch without transactions, or received a snapshot of one. Its
                // state is what a quorum had at that time, so it has nothing to truncate. Java
                // sends a snapshot.
                0 => diff(last_committed),
                // The leader is empty, and TRUNC cannot ask a learner to discard everything.
                _ if last_committed <= 0 => SyncPlan::Snap,
                _ => SyncPlan::Trunc {
                    zxid: last_committed,
                },
            };
        }
        if position < 0 {
            return SyncPlan::Snap;
        }
        if self.run_of(position).is_some() || self.is_before_first(position) {
            return diff(position);
        }
        // The position is not in this history. Find the last run that starts before it.
        let later = self.runs.partition_point(|run| run.0 <= position);
        let Some(before) = later.checked_sub(1).map(|at| self.runs[at]) else {
            return SyncPlan::Snap;
        };
        if counter(position) == 0 {
            return diff(before.1);
        }
        // One leader wrote both histories within this epoch, so the shorter one is a prefix of the
        // longer. For a different epoch no common point is known.
        if epoch(before.1) == epoch(position) {
            return SyncPlan::Trunc { zxid: before.1 };
        }
        SyncPlan::Snap
    }

    /// The entries after `after`, up to and including `last_committed`.
    pub(crate) fn entries_between(&self, after: i64, last_committed: i64) -> SyncEntries<'_> {
        let entries = self
            .runs
            .iter()
            .map(|&(first, last)| {
                let first = first.max(after.saturating_add(1));
                u64::try_from(last.min(last_committed) - first + 1).unwrap_or(0)
            })
            .sum();
        let from_memory: Vec<&Proposal> = self
            .recent
            .iter()
            .filter(|entry| entry.zxid > after && entry.zxid <= last_committed)
            .collect();
        let from_log = if from_memory.len() as u64 == entries {
            None
        } else {
            let upto = match from_memory.first() {
                Some(first) => self.before(first.zxid),
                None => last_committed,
            };
            Some((after, upto))
        };
        SyncEntries {
            from_log,
            from_memory,
            entries,
        }
    }

    /// The predecessor of `zxid`, which must be in the history and not its first entry.
    fn before(&self, zxid: i64) -> i64 {
        let at = self.runs.partition_point(|run| run.1 < zxid);
        if self.runs[at].0 < zxid {
            zxid - 1
        } else {
            self.runs[at - 1].1
        }
    }

    /// Whether the first run starts directly after the position `zxid`.
    fn is_before_first(&self, zxid: i64) -> bool {
        self.base == Some(zxid) || self.runs.first().is_some_and(|run| run.0 - 1 == zxid)
    }

    fn run_of(&self, zxid: i64) -> Option<(i64, i64)> {
        let at = self.runs.partition_point(|run| run.1 < zxid);
        self.runs.get(at).copied().filter(|run| run.0 <= zxid)
    }

    fn add_run(&mut self, first: i64, last: i64) {
        match self.runs.last_mut() {
            Some(run) if epoch(run.1) == epoch(first) && run.1 + 1 == first => run.1 = last,
            _ => self.runs.push((first, last)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_proto::zxid::make;

    fn entry(zxid: i64) -> Proposal {
        Proposal {
            zxid,
            bytes: vec![0; 40].into(),
        }
    }

    /// Holds (1,1) to (1,5) and (3,1) to (3,4). Epoch 2 had no transactions.
    fn history(keep: usize) -> History {
        let mut history = History::new(&[], &[], 0, keep, usize::MAX);
        for counter in 1..=5 {
            history.push(entry(make(1, counter)));
        }
        for counter in 1..=4 {
            history.push(entry(make(3, counter)));
        }
        history.evict(i64::MAX);
        history
    }

    #[test]
    fn sync_plan_for_each_position() {
        let history = history(100);
        let last_committed = make(3, 3);
        let diff = |after| SyncPlan::Diff {
            zxid: last_committed,
            after,
        };
        for (position, plan) in [
            (0, diff(0)),
            (-1, SyncPlan::Snap),
            (make(1, 2), diff(make(1, 2))),
            (make(1, 5), diff(make(1, 5))),
            (make(1, 7), SyncPlan::Trunc { zxid: make(1, 5) }),
            (make(2, 0), diff(make(1, 5))),
            (make(2, 1), SyncPlan::Snap),
            (make(3, 0), diff(make(1, 5))),
            (make(3, 1), diff(make(3, 1))),
            (make(3, 3), diff(make(3, 3))),
            (
                make(3, 4),
                SyncPlan::Trunc {
                    zxid: last_committed,
                },
            ),
            (make(4, 0), diff(last_committed)),
            (
                make(4, 9),
                SyncPlan::Trunc {
                    zxid: last_committed,
                },
            ),
        ] {
            assert_eq!(
                history.plan(position, last_committed),
                plan,
                "at 0x{position:x}"
            );
        }
    }

    #[test]
    fn diff_never_crosses_a_received_snapshot() {
        // ZOOKEEPER-2846, ZOOKEEPER-2418: the log continues after a snapshot, without the
        // transactions that the snapshot contained.
        let mut history = history(100);
        history.reset(make(4, 7));
        history.push(entry(make(4, 8)));
        history.push(entry(make(5, 1)));
        let last_committed = make(5, 1);
        assert_eq!(history.plan(make(3, 4), last_committed), SyncPlan::Snap);
        assert_eq!(history.plan(make(4, 6), last_committed), SyncPlan::Snap);
        let after = make(4, 7);
        assert_eq!(
            history.plan(after, last_committed),
            SyncPlan::Diff {
                zxid: last_committed,
                after
            }
        );
        assert_eq!(history.entries_between(after, last_committed).entries, 2);
        assert!(!history.contains_position(make(4, 6)));
    }

    #[test]
    fn log_is_used_only_after_its_last_gap() {
        let log = [
            (make(1, 1), make(1, 9)),
            (make(1, 11), make(1, 12)),
            (make(2, 1), make(2, 3)),
        ];
        let history = History::new(&log, &[], make(2, 3), 10, 1000);
        let last_committed = make(2, 3);
        assert_eq!(history.plan(make(1, 9), last_committed), SyncPlan::Snap);
        let after = make(1, 10);
        assert_eq!(
            history.plan(after, last_committed),
            SyncPlan::Diff {
                zxid: last_committed,
                after
            }
        );
    }

    #[test]
    fn a_log_that_ends_before_the_state_is_not_used() {
        let history = History::new(&[(1, 9)], &[], 12, 10, 1000);
        assert_eq!(history.plan(5, 12), SyncPlan::Snap);
    }

    #[test]
    fn uncached_entries_come_from_the_log() {
        let history = history(3);
        let feed = history.entries_between(make(1, 3), make(3, 3));
        assert_eq!(feed.from_log, Some((make(1, 3), make(3, 1))));
        let zxids: Vec<i64> = feed.from_memory.iter().map(|entry| entry.zxid).collect();
        assert_eq!(zxids, [make(3, 2), make(3, 3)]);
        assert_eq!(feed.entries, 5);
        assert_eq!(
            history.entries_between(make(3, 1), make(3, 3)).from_log,
            None
        );
        let feed = history.entries_between(make(1, 3), make(1, 5));
        assert_eq!(feed.from_log, Some((make(1, 3), make(1, 5))));
    }

    #[test]
    fn unapplied_entries_are_not_evicted() {
        let mut history = History::new(&[], &[], 0, 2, usize::MAX);
        (1..=5).for_each(|zxid| history.push(entry(zxid)));
        history.evict(1);
        assert_eq!(history.next_after(1).map(|entry| entry.zxid), Some(2));
        history.evict(5);
        assert_eq!(history.next_after(1).map(|entry| entry.zxid), Some(4));
    }

    #[test]
    fn truncation_is_exact_and_purging_moves_the_start() {
        let mut history = history(100);
        history.truncate(make(1, 4));
        assert_eq!(history.end(), make(1, 4));
        assert!(history.next_after(make(1, 4)).is_none());
        history.push(entry(make(2, 1)));
        history.purge_before(make(1, 3), make(1, 1));
        let unapplied = history.next_after(make(1, 1));
        assert_eq!(unapplied.map(|it| it.zxid), Some(make(1, 2)));
        assert_eq!(history.plan(make(1, 1), make(2, 1)), SyncPlan::Snap);
        assert!(matches!(
            history.plan(make(1, 2), make(2, 1)),
            SyncPlan::Diff { .. }
        ));
        assert!(!history.contains_position(make(1, 1)));
        assert!(history.contains_position(make(1, 3)) && history.contains_position(make(2, 0)));
    }

    #[test]
    fn successor_zxid_is_next_counter_or_start_of_later_epoch() {
        assert!(follows(0, 1) && follows(0, make(1, 1)) && follows(make(1, 3), make(1, 4)));
        assert!(follows(make(1, 3), make(4, 1)) && follows(make(1, 0), make(1, 1)));
        assert!(!follows(make(1, 3), make(1, 5)) && !follows(make(1, 3), make(2, 2)));
        assert!(!follows(make(1, u32::MAX), make(2, 0)) && !follows(make(2, 1), make(1, 2)));
        assert!(!follows(i64::MAX, i64::MIN));
    }
}
