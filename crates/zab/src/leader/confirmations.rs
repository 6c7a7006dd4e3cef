//! Delays the answers that only a current leader may give, until a quorum has confirmed its role.
//!
//! A round is a PING to the voters, numbered by its negated zxid field, which Java also echoes. A
//! voter that replies has not yet accepted a later epoch. So if a quorum replies to a round that
//! began after a request arrived, no later leader was established before that request. The commit
//! of a proposal made after the request proves the same. So does the request itself for the follower
//! that has sent it, so with three voters a follower needs no round.

use std::collections::{BTreeMap, VecDeque};

use zooid_proto::quorum::{LeaderPacket, Touch, kind::SESSIONS_RENEWED};

use super::{Leader, Phase};
use crate::core::PeerContext;
use crate::io::{ConnId, Effect};
use crate::master::handler::{LearnerHandler, Stage};
use crate::master::handlers::LearnerHandlers;
use crate::mutations::{PeerSafeguard, without};
use crate::packets::renewal;

/// The rounds of one leader, and the answers that wait for them. No request waits for a running round.
/// Those that arrive together share one.
#[derive(Debug, Default)]
pub(super) struct Confirmations {
    /// The highest round that any answer waits for.
    required: i64,
    started: i64,
    /// The outputs that the driver had taken when the last round started.
    taken_at_start: u64,
    confirmed: i64,
    /// Answers that also wait for earlier proposals, in order of arrival. No queue is empty.
    ordered: BTreeMap<ConnId, VecDeque<OrderedAnswer>>,
    /// Renewals do not wait for proposals, so that a slow disk does not stop reads.
    renewals: VecDeque<PendingRenewal>,
    /// The driver's barrier, and its ID.
    barrier: Option<(Prerequisites, u64)>,
}

/// What an answer waits for.
#[derive(Debug, Clone, Copy)]
struct Prerequisites {
    round: i64,
    /// The last proposal before the request. Later ones cannot starve the answer.
    after_zxid: i64,
}

#[derive(Debug)]
struct OrderedAnswer {
    needs: Prerequisites,
    /// SYNC or REVALIDATE.
    packet: LeaderPacket<'static>,
}

#[derive(Debug)]
struct PendingRenewal {
    conn: ConnId,
    round: i64,
    rejected: Vec<Touch>,
}

impl Confirmations {
    pub(super) fn pending_syncs(&self) -> usize {
        let is_sync = |answer: &&OrderedAnswer| matches!(answer.packet, LeaderPacket::Sync);
        self.ordered.values().flatten().filter(is_sync).count()
    }

    /// Discards the answers for a learner that has disconnected.
    pub(super) fn forget(&mut self, conn: ConnId) {
        self.ordered.remove(&conn);
        self.renewals.retain(|renewal| renewal.conn != conn);
    }

    /// The last zxid that the learner on `conn` may apply before its next answer, which it matches by position.
    pub(super) fn last_zxid_before_answer(&self, conn: ConnId) -> i64 {
        let next = self.ordered.get(&conn).and_then(VecDeque::front);
        next.filter(|_| !without(PeerSafeguard::LoggedAfterAnswers))
            .map_or(i64::MAX, |answer| answer.needs.after_zxid)
    }

    /// The round that a request which arrives now must wait for.
    fn require_round(&mut self, safeguard: PeerSafeguard, core: &PeerContext) -> i64 {
        match core.fast_failover && !without(safeguard) {
            true => self.require_next_round(core),
            false => 0,
        }
    }

    /// Returns the first round that begins after this moment, which is when the driver takes its PING.
    fn require_next_round(&mut self, core: &PeerContext) -> i64 {
        let is_unsent = self.started > self.confirmed
            && (self.taken_at_start == core.out.taken()
                || without(PeerSafeguard::RoundAfterRequest));
        self.required = self.started + i64::from(!is_unsent);
        self.required
    }
}

impl Leader {
    /// Answers a `sync` once all proposals that precede it are committed.
    pub(crate) fn learner_sync(&mut self, conn: ConnId, core: &mut PeerContext) {
        self.answer_in_order(conn.direct(), LeaderPacket::Sync, core);
    }

    pub(crate) fn request_barrier(&mut self, id: u64, core: &mut PeerContext) {
        if self.phase == Phase::Broadcast {
            let needs = Prerequisites {
                round: match without(PeerSafeguard::BarrierNeedsQuorum) {
                    true => 0,
                    false => self.confirmations.require_next_round(core),
                },
                // A follower may have applied any proposal.
                after_zxid: match without(PeerSafeguard::BarrierAwaitsProposals) {
                    true => 0,
                    false => self.last_proposed,
                },
            };
            self.confirmations.barrier = Some((needs, id));
            self.advance_rounds(core);
        }
    }

    /// Answers a REVALIDATE. With fast failover, the answer directly follows the commit of the last
    /// proposal so far, which records the session's move or its end.
    pub(crate) fn revalidated(
        &mut self,
        conn: ConnId,
        session_id: i64,
        valid: bool,
        core: &mut PeerContext,
    ) {
        let conn = conn.direct();
        let packet = LeaderPacket::Revalidated { session_id, valid };
        match core.fast_failover {
            true => self.answer_in_order(conn, packet, core),
            false => send_answer(&self.handlers, conn, &packet, core),
        }
    }

    /// Answers a renewal, whose sessions the state machine has just extended.
    pub(crate) fn confirm_renewal(
        &mut self,
        conn: ConnId,
        rejected: Vec<Touch>,
        core: &mut PeerContext,
    ) {
        if self.phase != Phase::Broadcast {
            return;
        }
        let conn = conn.direct();
        // A lease counts from the time of the request, when its sender still followed this leader. The
        // sender also records the new deadlines before it reads the answer.
        if self.is_quorum_with_sender(conn, core)
            && self.confirmations.renewals.iter().all(|it| it.conn != conn)
        {
            return self.answer_renewal(conn, rejected, core);
        }
        let round = (self.confirmations).require_round(PeerSafeguard::RenewalNeedsQuorum, core);
        self.confirmations.renewals.push_back(PendingRenewal {
            conn,
            round,
            rejected,
        });
        self.advance_rounds(core);
    }

    fn answer_in_order(
        &mut self,
        conn: ConnId,
        packet: LeaderPacket<'static>,
        core: &mut PeerContext,
    ) {
        // A leader that steps down discards new proposals, and this answer may depend on one.
        if self.phase != Phase::Broadcast || self.stopping.is_some() {
            return;
        }
        let round = match self.is_quorum_with_sender(conn, core) {
            true => 0,
            false => (self.confirmations).require_round(PeerSafeguard::SyncNeedsQuorum, core),
        };
        let needs = Prerequisites {
            round,
            after_zxid: self.last_proposed,
        };
        let queue = self.confirmations.ordered.entry(conn).or_default();
        queue.push_back(OrderedAnswer { needs, packet });
        self.advance_rounds(core);
    }

    /// Counts a PING reply. A periodic PING has a zxid, which matches no round.
    pub(super) fn count_round_reply(&mut self, conn: ConnId, zxid: i64, core: &mut PeerContext) {
        if (-self.confirmations.started..0).contains(&zxid) {
            let answered = &mut self.handlers.handler_mut(conn).answered_round;
            *answered = (*answered).max(-zxid);
            self.advance_rounds(core);
            self.announce_logged(core);
        }
    }

    /// Includes a learner that has just become up to date in the newest round.
    pub(super) fn repeat_round_for(&mut self, conn: ConnId, core: &mut PeerContext) {
        let round = self.confirmations.started;
        if self.confirmations.confirmed < round {
            core.send_to_learner(conn, &LeaderPacket::Ping { zxid: -round });
        }
    }

    /// Sends the answers that are due, and starts a round for the others.
    pub(super) fn advance_rounds(&mut self, core: &mut PeerContext) {
        while core.next_role.is_none() {
            let round = self.confirmations.started;
            let is_confirmed = |&round: &i64| {
                round > self.confirmations.confirmed
                    && self.is_quorum_with(|learner| learner.answered_round >= round, core)
            };
            // No learner can have answered a round that has not started.
            if round > self.confirmations.confirmed {
                let answered = self.handlers.values().map(|learner| learner.answered_round);
                if let Some(newest) = answered.chain([round]).filter(is_confirmed).max() {
                    self.confirmations.confirmed = newest;
                }
            }
            self.answer_confirmed(core);
            if self.confirmations.required <= round {
                return;
            }
            self.confirmations.started += 1;
            self.confirmations.taken_at_start = core.out.taken();
            // Observers are included only if a pending reconfiguration gives them a vote.
            let voters = self.handlers.select(|learner| {
                learner.stage == Stage::UpToDate
                    && (!learner.observer || core.last_seen().is_voter(learner.sid))
            });
            let ping = LeaderPacket::Ping { zxid: -(round + 1) };
            core.send_to_learners(voters.into_iter(), &ping);
        }
    }

    /// Sends the answers to all requests that preceded the proposal `zxid`, which has a quorum.
    /// Learners match replies by position, so these must go out before its COMMIT.
    pub(super) fn answer_before_commit(&mut self, zxid: i64, core: &mut PeerContext) {
        self.answer_while(|needs| needs.after_zxid < zxid, core);
    }

    /// Sends the answers whose round is confirmed and whose preceding proposals are committed.
    pub(super) fn answer_confirmed(&mut self, core: &mut PeerContext) {
        let confirmed = self.confirmations.confirmed;
        let uncommitted = self.outstanding.front().map_or(i64::MAX, |head| head.zxid);
        let is_due =
            |needs: Prerequisites| needs.round <= confirmed && needs.after_zxid < uncommitted;
        self.answer_while(is_due, core);
        if let Some((_, id)) = (self.confirmations.barrier).take_if(|(needs, _)| is_due(*needs)) {
            core.completed_barrier = Some(id);
        }
        while (self.confirmations.renewals.front()).is_some_and(|it| it.round <= confirmed)
            && let Some(PendingRenewal { conn, rejected, .. }) =
                self.confirmations.renewals.pop_front()
        {
            self.answer_renewal(conn, rejected, core);
        }
    }

    #[inline(never)]
    fn answer_renewal(&self, conn: ConnId, rejected: Vec<Touch>, core: &mut PeerContext) {
        if conn == ConnId::LOCAL {
            core.out.push(Effect::Renewed { rejected });
        } else if self.handlers.is_up_to_date(conn) {
            let bytes = renewal::encode(SESSIONS_RENEWED, &rejected);
            core.out.send_coalesced(conn, bytes.into());
        }
    }

    #[inline]
    fn answer_while(&mut self, is_due: impl Fn(Prerequisites) -> bool, core: &mut PeerContext) {
        if self.confirmations.ordered.is_empty() {
            return;
        }
        self.confirmations.ordered.retain(|&conn, queue| {
            while queue.front().is_some_and(|answer| is_due(answer.needs))
                && let Some(answer) = queue.pop_front()
            {
                send_answer(&self.handlers, conn, &answer.packet, core);
            }
            !queue.is_empty()
        });
    }

    /// The latest time since which a quorum has been heard, if one is connected.
    pub(crate) fn quorum_contact_ms(&self, core: &PeerContext) -> Option<u64> {
        let times = self.handlers.values().map(|learner| learner.last_received);
        let is_quorum_since =
            |since: &u64| self.is_quorum_with(|learner| learner.last_received >= *since, core);
        times.chain([core.now]).filter(is_quorum_since).max()
    }

    /// Whether this server and the learner on `conn` are a quorum.
    fn is_quorum_with_sender(&self, conn: ConnId, core: &PeerContext) -> bool {
        let sender = self.handlers.get(conn).map(|learner| learner.sid);
        self.is_quorum_with(|learner| Some(learner.sid) == sender, core)
    }

    /// Whether this server and the matching up-to-date learners are a quorum in both
    /// configurations.
    fn is_quorum_with(&self, counts: impl Fn(&LearnerHandler) -> bool, core: &PeerContext) -> bool {
        let mut tracker = core.tracker();
        tracker.add(core.params.sid);
        for learner in self.handlers.values() {
            if learner.stage == Stage::UpToDate && counts(learner) {
                tracker.add(learner.sid);
            }
        }
        tracker.is_decided(self.oracle_grantee(core))
    }
}

fn send_answer(
    handlers: &LearnerHandlers,
    conn: ConnId,
    packet: &LeaderPacket<'_>,
    core: &mut PeerContext,
) {
    if conn == ConnId::LOCAL {
        core.out.push(Effect::Synced);
    } else if handlers.is_up_to_date(conn) {
        core.send_to_learner(conn, packet);
    }
}
