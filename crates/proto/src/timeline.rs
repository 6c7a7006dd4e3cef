//! Identifies a history by the points at which its epochs began.
//!
//! An epoch has one leader, which proposes only after a quorum has its history. Every server that
//! sees an epoch's first transaction therefore learns the same two facts: what that transaction is,
//! and which one precedes it. They need no agreement, so they can be recorded under any leader, and
//! they stay true while another implementation uses the data.

use crate::random::mix;
use crate::zxid::{counter, epoch, make};
use crate::{JuteError, Reader, Writer};

/// The number of recorded starts. The oldest and the forks are dropped last.
const MAX_STARTS: usize = 64;

/// The session, xid, zxid and time of a transaction. Java may encode the rest differently on each
/// member.
const FINGERPRINTED_BYTES: usize = 28;

/// The first transaction of an epoch or of a detour or, with counter 0, a fork.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct EpochStart {
    zxid: i64,
    previous: i64,
    fingerprint: i64,
}

impl EpochStart {
    fn is_fork(&self) -> bool {
        counter(self.zxid) == 0
    }

    fn skips(&self, zxid: i64) -> bool {
        self.previous < zxid && zxid < self.zxid
    }

    fn replaces(&self, other: &EpochStart) -> bool {
        // A fork has no transaction, so a log passes over it without abandoning it.
        let passes = other.is_fork() && !self.is_fork() && other.previous <= self.previous;
        self.zxid == other.zxid || self.skips(other.zxid) && !passes
    }
}

fn fingerprint(txn: &[u8]) -> i64 {
    let header = txn.iter().take(FINGERPRINTED_BYTES);
    header.fold(0, |hash, &byte| mix(hash ^ u64::from(byte))) as i64
}

/// The known starts of a history's epochs. It may be incomplete, which proves nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Timeline {
    /// In zxid order.
    starts: Vec<EpochStart>,
}

impl Timeline {
    /// Records the transaction `txn` if it is the first of its epoch. `previous` is the last zxid
    /// before it, or `zxid - 1` if that is unknown.
    #[inline]
    pub fn observe(&mut self, previous: i64, zxid: i64, txn: &[u8]) {
        if counter(zxid) == 1 {
            self.begin_epoch(previous.max(0), zxid, txn);
        }
    }

    #[cold]
    fn begin_epoch(&mut self, previous: i64, zxid: i64, txn: &[u8]) {
        let fingerprint = fingerprint(txn);
        match self.start_at(zxid) {
            Some(known) if known.fingerprint == fingerprint => return,
            // The data was replaced while no timeline was kept.
            Some(_) => self.starts.clear(),
            None => {}
        }
        self.insert(EpochStart {
            zxid,
            previous,
            fingerprint,
        });
    }

    /// Records the first transaction that a standalone server adds to a member's data. Another member
    /// that does the same assigns the same zxid.
    pub fn begin_detour(&mut self, zxid: i64, txn: &[u8]) {
        if counter(zxid) > 1 {
            self.insert(EpochStart {
                zxid,
                previous: zxid - 1,
                fingerprint: fingerprint(txn),
            });
        }
    }

    /// Records that an operator abandoned all transactions between `last_zxid` and `epoch`.
    pub fn record_fork(&mut self, last_zxid: i64, epoch: i64) {
        self.insert(EpochStart {
            zxid: make(epoch, 0),
            previous: last_zxid,
            fingerprint: 0,
        });
    }

    fn insert(&mut self, start: EpochStart) {
        self.starts.retain(|known| !start.replaces(known));
        let at = self.starts.partition_point(|known| known.zxid < start.zxid);
        self.starts.insert(at, start);
        if self.starts.len() > MAX_STARTS {
            let oldest = (1..MAX_STARTS / 2).find(|&at| !self.starts[at].is_fork());
            self.starts.remove(oldest.unwrap_or(1));
        }
    }

    fn start_at(&self, zxid: i64) -> Option<&EpochStart> {
        let at = self.starts.binary_search_by_key(&zxid, |start| start.zxid);
        at.ok().map(|at| &self.starts[at])
    }

    /// Adds what a leader knows, once this server has its history. An unknown predecessor replaces no known one.
    pub fn adopt(&mut self, leader: &Timeline) {
        for start in &leader.starts {
            let is_known = |own: &EpochStart| {
                own == start
                    || own.fingerprint == start.fingerprint && start.previous == start.zxid - 1
            };
            if !self.start_at(start.zxid).is_some_and(is_known) {
                self.insert(*start);
            }
        }
    }

    /// Forgets the epochs that began after transactions beyond `last_zxid`.
    pub fn truncate(&mut self, last_zxid: i64) {
        self.starts.retain(|start| match counter(start.zxid) {
            0 | 1 => start.previous <= last_zxid,
            _ => start.zxid <= last_zxid,
        });
    }

    /// The last retained zxid and the new epoch of each fork, oldest first.
    pub fn forks(&self) -> impl Iterator<Item = (i64, i64)> {
        let forks = self.starts.iter().filter(|start| start.is_fork());
        forks.map(|fork| (fork.previous, epoch(fork.zxid)))
    }

    /// Whether a log that passes from `previous` to the transaction `txn` of a later epoch is known to
    /// lack transactions between them.
    pub fn has_gap(&self, previous: i64, zxid: i64, txn: &[u8]) -> bool {
        let is_skipped = |start: &EpochStart| {
            let ends_early = previous < start.previous && counter(start.previous) > 0;
            zxid > start.zxid || ends_early && start.fingerprint == fingerprint(txn)
        };
        epoch(zxid) > epoch(previous) && self.start_at(make(epoch(zxid), 1)).is_some_and(is_skipped)
    }

    /// The zxid that is recorded to precede `txn`, the first transaction of an epoch.
    pub fn predecessor(&self, zxid: i64, txn: &[u8]) -> Option<i64> {
        let start = self.start_at(zxid)?;
        (start.fingerprint == fingerprint(txn)).then_some(start.previous)
    }

    /// The newest epoch whose start is recorded.
    pub fn last_epoch(&self) -> Option<i64> {
        self.starts.last().map(|start| epoch(start.zxid))
    }

    /// Whether this history is known not to contain the transaction `zxid`.
    pub fn has_abandoned(&self, zxid: i64) -> bool {
        counter(zxid) != 0 && self.starts.iter().any(|start| start.skips(zxid))
    }

    /// Whether a fork abandoned `zxid`.
    pub fn is_superseded(&self, zxid: i64) -> bool {
        (self.starts.iter()).any(|start| start.is_fork() && start.skips(zxid))
    }

    /// Whether this history began with an empty tree after the transaction `zxid`.
    pub fn begins_after(&self, zxid: i64) -> bool {
        let first = self.starts.first().filter(|first| first.previous == 0);
        counter(zxid) != 0 && first.is_some_and(|first| first.skips(zxid))
    }

    /// Whether the newest epoch that both know began with different transactions.
    pub fn conflicts_with(&self, other: &Timeline) -> bool {
        let shared = self.newest_shared(other);
        shared.is_some_and(|(ours, theirs)| ours.fingerprint != theirs.fingerprint)
    }

    /// Whether this history has abandoned a transaction on which an epoch of `other` builds.
    pub fn has_abandoned_part_of(&self, other: &Timeline) -> bool {
        // A shared transaction implies a shared history up to it.
        let shared = self.newest_shared(other).map_or(0, |(ours, _)| ours.zxid);
        let mut later = other.starts.iter().filter(|start| start.zxid > shared);
        later.any(|start| self.has_abandoned(start.previous))
    }

    /// Whether both histories are known to have the same leader's transactions in the epoch of `zxid`.
    pub fn shares_epoch(&self, other: &Timeline, zxid: i64) -> bool {
        let first = |of: &Timeline| {
            let mut starts = of.starts.iter();
            let start = starts.rfind(|it| it.zxid <= zxid && epoch(it.zxid) == epoch(zxid));
            let start = start.filter(|it| !it.is_fork());
            start.map(|it| (it.zxid, it.fingerprint))
        };
        first(self).is_some() && first(self) == first(other)
    }

    /// Returns the last common transaction of two histories that have parted without a fork, as a clone and its
    /// original do. Each comes with its last zxid.
    pub fn divergence(&self, end: i64, other: &Timeline, other_end: i64) -> Option<i64> {
        let has_parted = self.conflicts_with(other)
            || self.has_abandoned(other_end)
            || other.has_abandoned(end)
            || self.has_abandoned_part_of(other)
            || other.has_abandoned_part_of(self);
        self.last_common(other).filter(|_| has_parted)
    }

    /// Returns the earlier end of the newest epoch that both histories have, unless a fork follows it.
    pub fn last_common(&self, other: &Timeline) -> Option<i64> {
        let common = self.starts.iter().rfind(|it| {
            let theirs = other.start_at(it.zxid);
            theirs.is_some_and(|theirs| theirs.fingerprint == it.fingerprint)
        })?;
        let next = [self, other].map(|of| of.starts.iter().find(|it| it.zxid > common.zxid));
        let is_forked = next.iter().flatten().any(|it| it.is_fork());
        let last_common = next.iter().flatten().map(|it| it.previous).min();
        last_common.filter(|_| !is_forked)
    }

    /// The zxid of the transaction after `zxid`, as far as the recorded starts show.
    pub fn successor(&self, zxid: i64) -> i64 {
        let start = self
            .starts
            .iter()
            .find(|it| !it.is_fork() && it.skips(zxid + 1));
        start.map_or(zxid + 1, |it| it.zxid)
    }

    /// Whether both histories have the same fork, and neither has a transaction between it and `zxid`.
    pub fn shares_fork(&self, other: &Timeline, zxid: i64) -> bool {
        let fork = |of: &Timeline| {
            let start = of.starts.iter().rfind(|it| it.zxid <= zxid);
            start.copied().filter(EpochStart::is_fork)
        };
        counter(zxid) == 0 && fork(self).is_some() && fork(self) == fork(other)
    }

    fn newest_shared(&self, other: &Timeline) -> Option<(EpochStart, EpochStart)> {
        let mut ours = self.starts.iter().rev().filter(|start| !start.is_fork());
        ours.find_map(|start| Some((*start, *other.start_at(start.zxid)?)))
    }

    /// Appends the encoding that members store and exchange.
    pub fn encode(&self, to: &mut Writer<'_>) {
        to.count(Some(self.starts.len()));
        for start in &self.starts {
            to.i64(start.zxid);
            to.i64(start.previous);
            to.i64(start.fingerprint);
        }
    }

    /// Reads the result of [`Timeline::encode`].
    pub fn decode(from: &mut Reader<'_>) -> Result<Timeline, JuteError> {
        let mut starts = Vec::new();
        for _ in 0..from.count()?.unwrap_or(0) {
            starts.push(EpochStart {
                zxid: from.i64()?,
                previous: from.i64()?,
                fingerprint: from.i64()?,
            });
        }
        starts.sort_by_key(|start| start.zxid);
        starts.drain(..starts.len().saturating_sub(MAX_STARTS));
        Ok(Timeline { starts })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A history with ten transactions in each of `epochs`.
    fn timeline(name: &str, epochs: impl IntoIterator<Item = i64>) -> Timeline {
        let (mut timeline, mut last) = (Timeline::default(), 0);
        for epoch in epochs {
            timeline.observe(last, make(epoch, 1), name.as_bytes());
            last = make(epoch, 10);
        }
        timeline
    }

    #[test]
    fn equal_zxids_are_not_equal_histories() {
        let ours = timeline("a", [1, 2]);
        assert!(ours.conflicts_with(&timeline("b", [1])));
        assert!(!ours.conflicts_with(&timeline("a", [1])));
        assert!(!ours.conflicts_with(&Timeline::default()));
    }

    #[test]
    fn histories_without_a_shared_epoch_are_told_apart() {
        let ours = timeline("a", [1, 4]);
        assert!(ours.has_abandoned_part_of(&timeline("b", [2, 3])));
        assert!(!ours.has_abandoned_part_of(&timeline("a", [1, 4, 5])));
        assert!(ours.has_abandoned(make(1, 11)));
        assert!(!ours.has_abandoned(make(1, 10)));
        // A snapshot can be named after the start of an epoch without transactions.
        assert!(!ours.has_abandoned(make(2, 0)));
    }

    #[test]
    fn a_leader_cannot_erase_a_known_predecessor() {
        let (mut known, mut unknown) = (timeline("a", [1, 2]), timeline("a", [1]));
        unknown.observe(make(2, 0), make(2, 1), b"a");
        known.adopt(&unknown);
        unknown.adopt(&known);
        assert_eq!(unknown, timeline("a", [1, 2]));
    }

    #[test]
    fn a_fork_and_the_origin_outlast_many_elections() {
        let mut ours = timeline("a", [1, 2]);
        ours.record_fork(make(1, 5), 100);
        let mut last = make(1, 5);
        for epoch in 101..400 {
            ours.observe(last, make(epoch, 1), b"a");
            last = make(epoch, 1);
        }
        assert_eq!(ours.starts.len(), MAX_STARTS);
        let mut follower = timeline("a", [1, 2]);
        follower.adopt(&ours);
        assert_eq!(follower, ours);
        assert_eq!(ours.forks().collect::<Vec<_>>(), [(make(1, 5), 100)]);
        assert!(ours.is_superseded(make(2, 3)) && !ours.is_superseded(make(398, 2)));
        assert!(ours.conflicts_with(&timeline("b", [1])));
    }
}
