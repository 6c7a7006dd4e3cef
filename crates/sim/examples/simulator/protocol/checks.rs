//! The invariants of the search, and the committed history against which they are checked.

use zooid_proto::zxid::epoch;
use zooid_zab::Sid;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Invariant {
    /// No peer panics or reports a fatal error, and an epoch has one leader.
    Sound,
    /// When a serving member first applies a transaction, a quorum has it on disk.
    Durable,
    /// Each serving member has a prefix of one history, and a new leader all of the earlier epochs.
    NothingLost,
    /// A `sync` or a barrier reflects all that any member had applied before it was sent.
    Fresh,
    /// A member answers a `sync` before it applies its client's next write.
    Ordered,
    /// While a quorum runs, all running members come to serve the whole history.
    Live,
}

impl Invariant {
    pub(super) fn name(self) -> &'static str {
        match self {
            Invariant::Sound => "Z1",
            Invariant::Durable => "Z2",
            Invariant::NothingLost => "Z3",
            Invariant::Fresh => "Z4",
            Invariant::Ordered => "Z5",
            Invariant::Live => "Z6",
        }
    }
}

/// An event without which a scenario would check less than it claims.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Coverage {
    /// A follower applies a transaction before its leader does.
    FollowerFirst,
    NewLeader,
    Truncation,
    Snapshot,
    /// A `sync` or a barrier completes.
    Answer,
    /// Two leaders serve, and a `sync` or a barrier waits at a member of the old epoch, which lacks a transaction
    /// that the new leader had committed before the request.
    TwoLeaders,
    /// The isolated server stops serving before the partition heals.
    StepDown,
    /// A server that lacks a committed transaction has won an election, so discovery must stop it.
    StaleWinner,
}

/// All that any serving member has applied.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Committed {
    pub(super) zxids: Vec<i64>,
    /// Each established epoch, with its leader.
    leaders: Vec<(i64, Sid)>,
}

impl Committed {
    /// Records the history that a member serves. Returns whether it commits more.
    pub(super) fn serve(&mut self, history: &[i64]) -> Result<bool, Invariant> {
        if self.zxids.starts_with(history) {
            return Ok(false);
        }
        if !history.starts_with(&self.zxids) {
            return Err(Invariant::NothingLost);
        }
        self.zxids = history.to_vec();
        Ok(true)
    }

    /// Records that `sid` is the established leader of `led`, and begins it with `history`.
    pub(super) fn establish(
        &mut self,
        led: i64,
        sid: Sid,
        history: &[i64],
    ) -> Result<(), Invariant> {
        if self.leaders.iter().any(|&(other, _)| other == led) {
            return Err(Invariant::Sound);
        }
        self.leaders.push((led, sid));
        let mut earlier = self.zxids.iter().filter(|&&zxid| epoch(zxid) < led);
        match earlier.all(|zxid| history.contains(zxid)) {
            true => Ok(()),
            false => Err(Invariant::NothingLost),
        }
    }

    pub(super) fn leader_count(&self) -> usize {
        self.leaders.len()
    }
}
