//! Ends a leader's role voluntarily, for a shutdown or for a voter that has accepted a later epoch.

use tracing::info;

use super::{Leader, Phase, Successor};
use crate::cause::ElectionCause;
use crate::core::{NextRole, PeerContext};
use crate::io::ConnId;
use crate::java::JavaQuirk;
use crate::master::handler::Stage;
use crate::master::handlers::MAX_EPOCHS_AHEAD;
use crate::mutations::RepairSafeguard;

/// A rejected voter reconnects within this many ticks: one tick of election backoff in Zooid, or a
/// second or two for an election in Java.
const MAX_RECONNECT_GAP_TICKS: u64 = 4;

/// The time limit for a hand-over. A Java successor writes a full snapshot before it leads, but a
/// shutdown that takes more than ten seconds is often killed.
pub(crate) const HAND_OVER_TIMEOUT_MS: u64 = 8_000;

impl Leader {
    /// Starts a graceful shutdown. The leader waits for its followers to catch up, then hands over
    /// if they form a quorum without it.
    pub(crate) fn stop(&mut self, core: &mut PeerContext) {
        let until = self.stopping.map(|stopping| stopping.0);
        if self.successor.is_none()
            && let Some(conn) = self.choose_successor(ElectionCause::Shutdown, |_| true, core)
        {
            self.successor = Some((Successor::Follower(conn), ElectionCause::Shutdown));
        }
        self.stopping = Some((until.unwrap_or(core.now + core.ticks(1)), NextRole::Stop));
        self.try_stop(core);
    }

    /// Handles a voter that has accepted a later epoch, through its own failed attempts to lead.
    ///
    /// That voter must not follow this leader. In Java it stays out until the epoch ends, possibly
    /// for months, and leaves the ensemble one failure from an outage. An election costs less, so
    /// the leader steps down if the voter keeps reconnecting for `syncLimit`. The delay lets any
    /// election that is already in progress resolve the problem first.
    ///
    /// This server's next epoch will exceed the accepted one, so each such epoch causes at most one
    /// step-down. The remote side can claim any epoch, so `MAX_EPOCHS_AHEAD` keeps a claim from
    /// exhausting the epochs.
    pub(super) fn step_down_for_later_epoch(
        &mut self,
        conn: ConnId,
        accepted: i64,
        core: &mut PeerContext,
    ) {
        let handler = self.handlers.handler_mut(conn);
        let sid = handler.sid;
        let counts = !handler.observer && core.committed.is_voter(sid);
        let ahead = accepted > self.epoch() && core.committed.weight(sid) != 0;
        if !counts
            || !ahead
            || self.stopping.is_some()
            || core.model.has(JavaQuirk::KeepsEpochDespiteVoterAhead)
            || !RepairSafeguard::LeaderYieldsToPromise.applies()
        {
            return;
        }
        // A voter that would win the election has data from another history, not just a promise.
        let position = (self.epoch(), self.last_proposed);
        if !core.elections.conflicts.votes_at_most(sid, position) {
            self.voters_ahead.remove(&sid);
            return;
        }
        if accepted > self.epoch() + MAX_EPOCHS_AHEAD {
            if self.implausible.insert(sid) {
                let what = format!(
                    "server {sid} claims to have promised epoch {accepted}, but the current epoch is \
                     {}: failed elections cannot explain the gap, so this server remains the leader; if \
                     server {sid} was restored separately, stop it, run `zooid reset -c zoo.cfg` there, and \
                     start it again",
                    self.epoch()
                );
                core.report_peer(conn, Some(sid), what);
            }
            return;
        }
        let max_gap_ms = core.ticks(MAX_RECONNECT_GAP_TICKS);
        let attempts = self.voters_ahead.entry(sid).or_insert((core.now, core.now));
        if core.now > attempts.1 + max_gap_ms {
            attempts.0 = core.now;
        }
        attempts.1 = core.now;
        let since = attempts.0;
        if core.now < since + core.ticks(core.params.sync_limit) {
            return;
        }
        info!(
            sid = core.params.sid,
            learner = sid,
            accepted_epoch = accepted,
            epoch = self.epoch(),
            "stepping down: a learner has accepted a later epoch than this leader's"
        );
        core.yielded_epoch = core.yielded_epoch.max(accepted);
        self.stopping = Some((core.now + core.ticks(1), NextRole::Look));
        self.try_stop(core);
    }

    pub(super) fn try_stop(&mut self, core: &mut PeerContext) {
        let Some((until, next)) = self.stopping else {
            return;
        };
        // A named successor with the whole history needs no other follower to catch up.
        let named = self.named_successor(core);
        let all_acked = self.handlers.iter().all(|(conn, handler)| {
            handler.stage != Stage::UpToDate
                || named.is_some_and(|named| named != conn)
                || !core.committed.is_voter(handler.sid)
                || handler.unacked.is_empty()
        });
        let done = self.phase != Phase::Broadcast || (self.outstanding.is_empty() && all_acked);
        if !done && core.now < until {
            return;
        }
        match next {
            NextRole::Stop if self.has_quorum_without_self(core) => {
                core.hand_over_deadline = Some(core.now + HAND_OVER_TIMEOUT_MS);
                core.elections.begin_hand_over();
                let vote = named.and_then(|conn| self.designate(conn, core));
                core.leave_for(
                    ElectionCause::Shutdown,
                    vote.map_or(NextRole::Look, NextRole::Follow),
                    "this server is shutting down and hands over leadership",
                );
            }
            NextRole::Stop => {
                core.leave_for(ElectionCause::Shutdown, next, "the server is shutting down")
            }
            _ => match self.successor {
                Some((successor, cause)) => self.finish_transfer(successor, cause, core),
                None => core.leave(next, "a new epoch is needed so that all members can follow"),
            },
        }
    }

    /// Whether a graceful shutdown was requested.
    pub(crate) fn is_stopping(&self) -> bool {
        matches!(self.stopping, Some((_, NextRole::Stop)))
    }

    /// Whether the responsive, up-to-date followers form a quorum by themselves.
    pub(super) fn has_quorum_without_self(&self, core: &PeerContext) -> bool {
        let mut tracker = core.tracker();
        for handler in self.handlers.values() {
            let is_alive = self.handlers.is_responsive(handler)
                && !core.elections.detector.is_suspected(handler.sid);
            if handler.stage == Stage::UpToDate && is_alive {
                tracker.add(handler.sid);
            }
        }
        self.phase == Phase::Broadcast && tracker.is_decided(None)
    }
}
