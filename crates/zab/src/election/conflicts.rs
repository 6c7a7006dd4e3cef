//! Detects a voter whose data belongs to another history than that of the serving quorum.
//!
//! A server enters an epoch only after a quorum has promised to reject all earlier ones. Within one
//! history, the leader of an earlier epoch therefore steps down within `syncLimit`, and its
//! followers leave within another. An earlier epoch that outlasts this is from another history.

use std::collections::BTreeMap;

use tracing::error;
use zooid_proto::vote::Notification;

use crate::boot::PeerSettings;
use crate::io::Sid;

/// Counts the ticks in which a member's `currentEpoch` was seen to exceed an established epoch.
/// Unlike a duration, the count does not grow while either side is paused.
#[derive(Debug, Default)]
struct EpochConflict {
    /// The member's epoch and the established one.
    epochs: (i64, i64),
    ticks: u64,
    next_tick: u64,
}

impl EpochConflict {
    fn observe(&mut self, epochs: (i64, i64), now: u64, tick_ms: u64) -> u64 {
        if self.epochs != epochs {
            (self.epochs, self.ticks, self.next_tick) = (epochs, 0, now);
        }
        if epochs.0 > epochs.1 && now >= self.next_tick {
            (self.ticks, self.next_tick) = (self.ticks + 1, now + tick_ms);
        }
        self.ticks
    }
}

#[derive(Debug, Default)]
struct Voter {
    /// The epoch and zxid of its last LOOKING vote. Its own are no higher.
    last_vote: (i64, i64),
    conflict: EpochConflict,
    is_foreign: bool,
}

/// The evidence that this server or another voter has a foreign history.
#[derive(Debug)]
pub(crate) struct HistoryConflicts {
    tick_ms: u64,
    /// The most ticks for which a superseded epoch can still appear to be established.
    max_stale_ticks: u64,
    /// The epoch of this server's established role, if it has one.
    pub(crate) serving_epoch: Option<i64>,
    own: EpochConflict,
    voters: BTreeMap<Sid, Voter>,
}

impl HistoryConflicts {
    pub(super) fn new(params: &PeerSettings) -> HistoryConflicts {
        HistoryConflicts {
            tick_ms: params.tick_ms,
            max_stale_ticks: params.sync_limit.saturating_add(1).saturating_mul(2),
            serving_epoch: None,
            own: EpochConflict::default(),
            voters: BTreeMap::new(),
        }
    }

    /// Records that this server, in epoch `own`, has refused an established leader of `epoch`.
    pub(crate) fn on_refused_leader(&mut self, own: i64, epoch: i64, now: u64) {
        self.own.observe((own, epoch), now, self.tick_ms);
    }

    /// Whether this server has refused an earlier epoch for longer than one history allows.
    pub(crate) fn is_self_foreign(&self) -> bool {
        self.own.ticks > self.max_stale_ticks
    }

    /// Records a voter's LOOKING vote, and returns whether the election may count it.
    ///
    /// This covers servers that do not withdraw by themselves, such as Java. It waits twice as
    /// long, because a voter that gets no replies cannot detect the conflict.
    pub(super) fn admits(&mut self, sid: Sid, vote: &Notification<'_>, now: u64) -> bool {
        let voter = self.voters.entry(sid).or_default();
        let position = (vote.peer_epoch, vote.zxid);
        if voter.last_vote != position {
            *voter = Voter::default();
            voter.last_vote = position;
        }
        if let Some(epoch) = self.serving_epoch
            && vote.leader == sid
            && !voter.is_foreign
        {
            let epochs = (vote.peer_epoch, epoch);
            if voter.conflict.observe(epochs, now, self.tick_ms) / 2 > self.max_stale_ticks {
                voter.is_foreign = true;
                error!(
                    member = sid,
                    member_epoch = vote.peer_epoch,
                    epoch,
                    "ignoring the votes of a member with data from another history, such as an old volume or a \
                     separate restore: stop it before you restart any other member, run `zooid reset -c zoo.cfg` \
                     there, and start it again"
                );
            }
        }
        !voter.is_foreign
    }

    /// Whether `sid` is known to vote with an epoch and zxid of at most `position`.
    pub(crate) fn votes_at_most(&self, sid: Sid, position: (i64, i64)) -> bool {
        let voter = self.voters.get(&sid);
        voter.is_some_and(|voter| voter.last_vote <= position)
    }
}
