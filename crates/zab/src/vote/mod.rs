//! Fast leader election (`FastLeaderElection`) as a state machine without connections.
//!
//! The result of an election is only a hint. Two servers may settle on different leaders. Discovery
//! and synchronisation ensure that at most one is established, because a leader needs ACKEPOCH for
//! its epoch from a quorum whose histories are not newer than its own. A shortcut taken here can
//! therefore cost another election, but never a transaction.
//!
//! This file holds the states and the transitions between them. [`looking`] has the rules of a
//! running election, [`elected`] those of a server with a role, and [`hand_over`] those of a leader
//! that is shutting down.

mod ballot;
mod context;
mod elected;
mod hand_over;
mod looking;
mod reachability;
#[cfg(test)]
mod tests;
mod voting_config;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use zooid_proto::vote::{Notification, PeerState};

use crate::boot::PeerSettings;
use crate::io::Sid;
use crate::membership::quorum::QuorumVerifier;
use ballot::Ballot;
pub(crate) use ballot::Vote;
use context::Context;
use elected::ElectedState;
use looking::{Decision, LookingState};
pub(crate) use reachability::Reachability;
use voting_config::VotingConfig;

/// The durable state with which a server enters an election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Candidacy {
    /// The last zxid that is durable in its log, or -1 if it may have lost data.
    pub(crate) zxid: i64,
    /// Its durable `currentEpoch`.
    pub(crate) current_epoch: i64,
    /// Selects OBSERVING instead of FOLLOWING. A server that is absent from the configuration is
    /// not an observer: it follows without a vote.
    pub(crate) observer: bool,
}

/// An outcome that the peer must act on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ElectionEvent {
    /// The election has ended. `state` and `vote` are already published.
    Decided {
        /// LEADING, FOLLOWING or OBSERVING.
        state: PeerState,
        /// The winning vote.
        vote: Vote,
    },
    /// A notification carried a newer committed configuration while this server was looking. If
    /// reconfiguration is enabled, the peer activates it and calls
    /// [`Elections::reconfigure`](crate::election::Elections::reconfigure). If the membership
    /// differs, the election is suspended and no further event follows before that call.
    NewerConfig(String),
    /// This server has a role, but a voter has committed this configuration in a later epoch, and it omits a whole
    /// quorum with this server. That quorum has returned after a recovery, and would serve a second tree.
    LeftBehind(String),
    /// A server that elected this one is looking again, and the remaining supporters are short of a
    /// quorum (ZOOKEEPER-3109).
    SupporterLooking {
        /// The former supporter.
        sid: Sid,
    },
    /// The chosen leader is looking again. Unless it is already established, it will not lead.
    LeaderLooking {
        /// During a hand-over, the candidate to follow instead, without another election.
        to: Option<Vote>,
    },
    /// The hand-over is complete: a quorum without this server follows the new leader, or no such
    /// quorum is reachable.
    HandOverDone,
}

/// Whether `n` is a [`FastLeaderElection::membership_notice`]. A real observer always names a leader.
pub(crate) fn is_membership_notice(n: &Notification<'_>) -> bool {
    n.state == Some(PeerState::Observing) && n.leader == i64::MIN
}

/// The output of one input to the state machine.
#[derive(Debug, Default)]
pub(crate) struct ElectionOutput {
    /// Frames to send, in order, each with its recipient.
    pub(crate) sends: Vec<(Sid, Vec<u8>)>,
    /// Events for the peer, in order.
    pub(crate) events: Vec<ElectionEvent>,
}

#[derive(Debug)]
enum State {
    /// The server neither sends nor answers notifications. This is the state before the first
    /// election, between a role and the next election, and while a newer configuration is
    /// activated.
    Suspended {
        /// `None` before the first election and after a membership change.
        last_vote: Option<Vote>,
        /// The role that has just ended and the servers that voted for it. They still count if the
        /// same role is published again without an election.
        ended_role: Option<(PeerState, BTreeSet<Sid>)>,
    },
    /// An election is in progress.
    Looking(LookingState),
    /// The server leads, follows or observes, and reports that to servers that are looking.
    Settled(ElectedState),
}

/// The election state machine of one server.
#[derive(Debug)]
pub(crate) struct FastLeaderElection {
    state: State,
    cx: Context,
    /// The latest LOOKING vote of each voter that arrived while this server was not voting. The
    /// next election replays them. Java drops such votes and waits for their retransmission.
    early: BTreeMap<Sid, Ballot>,
    /// Why the last election ended, for the log.
    reason: String,
}

impl FastLeaderElection {
    pub(crate) fn new(
        params: &PeerSettings,
        committed: Arc<QuorumVerifier>,
        seen: Option<Arc<QuorumVerifier>>,
    ) -> FastLeaderElection {
        FastLeaderElection {
            state: State::Suspended {
                last_vote: None,
                ended_role: None,
            },
            cx: Context::new(params, VotingConfig::new(committed, seen)),
            early: BTreeMap::new(),
            reason: String::new(),
        }
    }

    /// Starts an election in the next round.
    pub(crate) fn start(&mut self, candidacy: Candidacy, now: u64, step: &mut ElectionOutput) {
        let previous = self.current().unwrap_or(Vote {
            leader: self.cx.sid,
            zxid: candidacy.zxid,
            round: -1,
            epoch: candidacy.current_epoch,
        });
        let campaign = LookingState::start(candidacy, previous, &mut self.cx, now, step);
        self.state = State::Looking(campaign);
        // A single voter is a quorum by itself.
        self.advance(step, |campaign, cx, _| campaign.try_decide(cx, now));
        if self.cx.abstains() {
            return;
        }
        let early = std::mem::take(&mut self.early);
        if self.cx.handing_over {
            self.advance(step, |campaign, cx, _| campaign.endorse_any(early, cx, now));
            return self.end_hand_over_if_isolated(step);
        }
        for (from, ballot) in early {
            // Voters in older rounds need no reply: the first proposal has just gone out to them.
            if ballot.vote.round >= self.cx.round.number {
                self.advance(step, |campaign, cx, step| {
                    campaign.on_looking_voter(from, ballot, cx, now, step)
                });
            }
        }
    }

    /// See [`Elections::publish`](crate::election::Elections::publish).
    pub(crate) fn publish(&mut self, role: PeerState, vote: Vote, step: &mut ElectionOutput) {
        assert!(role != PeerState::Looking, "LOOKING cannot be published");
        // Supporters carry over only within one role. A leader that a reconfiguration designated
        // has none.
        let (supporters, unchanged) = match &mut self.state {
            State::Settled(old) if old.role == role => {
                (std::mem::take(&mut old.supporters), old.vote == vote)
            }
            State::Suspended {
                ended_role: Some((ended, supporters)),
                ..
            } if *ended == role => (std::mem::take(supporters), false),
            _ => (BTreeSet::new(), false),
        };
        self.state = State::Settled(ElectedState::new(role, vote, supporters));
        if !unchanged {
            self.cx.notify_vote_requesters(vote, role, step);
        }
    }

    /// Stops sending and answering notifications. Reporting a role that has ended would make other
    /// servers follow, and wait for, a leader that is gone.
    pub(crate) fn suspend(&mut self) {
        let last_vote = self.current();
        let ended_role = match &mut self.state {
            State::Suspended { .. } => return,
            State::Looking(_) => None,
            State::Settled(settled) => {
                Some((settled.role, std::mem::take(&mut settled.supporters)))
            }
        };
        self.state = State::Suspended {
            last_vote,
            ended_role,
        };
    }

    /// Records whether another server needs this one's vote, and returns whether that has changed.
    pub(crate) fn set_proposed_voter(&mut self, is_proposed: bool) -> bool {
        std::mem::replace(&mut self.cx.is_proposed_voter, is_proposed) != is_proposed
    }

    pub(crate) fn withhold_config(&mut self, is_withheld: bool) {
        self.cx.electorate.is_withheld = is_withheld;
    }

    pub(crate) fn enable_reconfig(&mut self) {
        self.cx.settings.reconfig = true;
    }

    /// Replaces the configurations. Returns whether the committed membership changed, which resets
    /// the round and suspends a running election.
    pub(crate) fn reconfigure(
        &mut self,
        committed: Arc<QuorumVerifier>,
        seen: Option<Arc<QuorumVerifier>>,
    ) -> bool {
        let restart = !self.cx.electorate.committed().is_same(&committed);
        self.cx.electorate.reconfigure(committed, seen);
        if !restart {
            return false;
        }
        self.cx.reset();
        self.early.clear();
        if self.is_looking() {
            self.suspend();
        }
        match &mut self.state {
            State::Suspended { last_vote, .. } => *last_vote = None,
            State::Settled(settled) => settled.discard_probe_replies(),
            State::Looking(_) => {}
        }
        true
    }

    /// Handles a notification. `first` marks the first one on its connection.
    pub(crate) fn on_notification(
        &mut self,
        from: Sid,
        n: &Notification<'_>,
        first: bool,
        now: u64,
        step: &mut ElectionOutput,
    ) {
        if from == self.cx.sid {
            return;
        }
        self.buffer_early(from, n, first);
        if self.is_looking() && (self.cx.settings.reconfig || self.cx.electorate.contains(from)) {
            self.check_config(from, n, step);
        } else if let State::Settled(settled) = &self.state
            && let Some(text) = n.config.as_deref()
            && (self.cx.electorate).is_left_behind(self.cx.sid, settled.vote.epoch, from, text)
        {
            step.events.push(ElectionEvent::LeftBehind(text.to_owned()));
        }
        let (own_vote, own_state) = match &self.state {
            State::Suspended { .. } => return,
            State::Looking(campaign) => (campaign.previous, PeerState::Looking),
            State::Settled(settled) => (settled.vote, settled.role),
        };
        if !self.cx.electorate.contains(from) {
            // Any other state marks a reply to this server's own notification.
            if matches!(n.state, None | Some(PeerState::Looking)) {
                self.cx
                    .answer_non_voter(from, own_vote, own_state, now, step);
            }
            return;
        }
        let Some(state) = n.state else { return };
        let ballot = Ballot::new(n, state, !first);
        if let State::Settled(settled) = &mut self.state {
            return settled.on_voter(from, &ballot, &mut self.cx, now, step);
        }
        self.advance(step, |campaign, cx, step| match state {
            PeerState::Looking if cx.handing_over => campaign.endorse(from, ballot, cx, now),
            PeerState::Looking => campaign.on_looking_voter(from, ballot, cx, now, step),
            PeerState::Following | PeerState::Leading => {
                campaign.on_settled_voter(from, ballot, cx, now)
            }
            PeerState::Observing => None,
        });
        if self.cx.has_failed_to_lead {
            self.end_hand_over_if_isolated(step);
        }
    }

    /// Records a new connection. Returns the current proposal if `sid` is to count it.
    ///
    /// Java repeats its last or unsent notification instead. That one may belong to a finished
    /// election, and the receiver takes it for current (ZOOKEEPER-3537, ZOOKEEPER-975).
    pub(crate) fn link_up(&mut self, sid: Sid) -> Option<Vec<u8>> {
        self.cx.down.remove(&sid);
        self.early.remove(&sid);
        match &mut self.state {
            // Two proposed voters exchange their reports in this way.
            State::Looking(campaign)
                if self.cx.electorate.contains(sid) || self.cx.is_proposed_voter =>
            {
                Some(campaign.first_frame(sid, &self.cx))
            }
            _ => None,
        }
    }

    /// Records that the connection to `sid` broke or could not be opened.
    pub(crate) fn link_down(&mut self, sid: Sid, now: u64, step: &mut ElectionOutput) {
        self.cx.mark_down(sid);
        self.early.remove(&sid);
        if self.cx.handing_over {
            self.end_hand_over_if_isolated(step);
        } else {
            self.advance(step, |campaign, cx, _| campaign.try_decide(cx, now));
        }
    }

    /// Records that `sid` is reachable although its connection is not up yet.
    pub(crate) fn link_awaited(&mut self, sid: Sid) {
        self.cx.down.remove(&sid);
    }

    /// Replaces the failure detector's view, and reconsiders a running election.
    pub(crate) fn set_reachability(
        &mut self,
        view: Reachability,
        now: u64,
        step: &mut ElectionOutput,
    ) {
        if view == self.cx.reachability {
            return;
        }
        self.cx.reachability = view;
        if self.cx.handing_over {
            self.end_hand_over_if_isolated(step);
        }
        self.advance(step, |campaign, cx, step| {
            campaign.on_reachability(cx, now, step)
        });
    }

    /// Whether `sids` form a quorum in both configurations.
    pub(crate) fn is_quorum(&self, sids: &BTreeSet<Sid>) -> bool {
        self.cx.electorate.is_quorum(sids)
    }

    /// See [`Elections::oracle`](crate::election::Elections::oracle).
    pub(crate) fn oracle(&mut self, alone: bool, now: u64, step: &mut ElectionOutput) {
        self.cx.electorate.oracle_grantee = alone.then_some(self.cx.sid);
        self.advance(step, |campaign, cx, _| campaign.try_decide(cx, now));
    }

    /// When [`FastLeaderElection::tick`] is next due.
    pub(crate) fn next_timeout(&self) -> Option<u64> {
        match &self.state {
            State::Suspended { .. } => None,
            State::Looking(campaign) => Some(campaign.next_timeout()),
            State::Settled(settled) => settled.next_timeout(),
        }
    }

    pub(crate) fn tick(&mut self, now: u64, step: &mut ElectionOutput) {
        if self.next_timeout().is_none_or(|at| now < at) {
            return;
        }
        if let State::Settled(settled) = &mut self.state {
            return settled.on_timeout(&self.cx, now, step);
        }
        self.advance(step, |campaign, cx, step| {
            campaign.on_timeout(cx, now, step)
        });
    }

    /// Withdraws this server as a candidate until [`FastLeaderElection::end_hand_over`].
    pub(crate) fn begin_hand_over(&mut self) {
        (self.cx.handing_over, self.cx.has_failed_to_lead) = (true, false);
    }

    /// See [`Elections::yield_after_failure`](crate::election::Elections::yield_after_failure).
    pub(crate) fn yield_after_failure(&mut self) {
        (self.cx.handing_over, self.cx.has_failed_to_lead) = (true, true);
    }

    /// Makes this server a candidate again, from its next election on.
    pub(crate) fn end_hand_over(&mut self) {
        (self.cx.handing_over, self.cx.has_failed_to_lead) = (false, false);
    }

    /// See [`Elections::confirm_hand_over`](crate::election::Elections::confirm_hand_over).
    pub(crate) fn confirm_hand_over(&mut self, now: u64, step: &mut ElectionOutput) {
        if let State::Settled(settled) = &mut self.state {
            settled.start_probe(&self.cx, now, step);
        }
    }

    /// See [`Peer::imitate`](crate::Peer::imitate).
    #[cfg(feature = "mutations")]
    pub(crate) fn imitate(&mut self, model: crate::java::ImplementationModel) {
        self.cx.model = model;
    }

    /// The voters of the committed and the proposed configuration.
    pub(crate) fn electorate(&self) -> &BTreeSet<Sid> {
        self.cx.electorate.voters()
    }

    /// Whether other servers count this server's vote.
    pub(crate) fn is_voter(&self) -> bool {
        self.cx.is_voter()
    }

    pub(crate) fn is_looking(&self) -> bool {
        matches!(self.state, State::Looking(_))
    }

    /// Whether `sid` was unreachable at the last attempt.
    pub(crate) fn is_down(&self, sid: Sid) -> bool {
        self.cx.down.contains(&sid)
    }

    /// See [`Elections::current_vote`](crate::election::Elections::current_vote).
    pub(crate) fn current(&self) -> Option<Vote> {
        match &self.state {
            State::Suspended { last_vote, .. } => *last_vote,
            State::Looking(campaign) => Some(campaign.previous),
            State::Settled(settled) => Some(settled.vote),
        }
    }

    /// The notification that reports this server's role, if it has one.
    pub(crate) fn published_frame(&self) -> Option<Vec<u8>> {
        let State::Settled(settled) = &self.state else {
            return None;
        };
        Some(self.cx.electorate.frame(settled.vote, settled.role))
    }

    /// A notification that carries the committed membership, and that no election counts.
    pub(crate) fn membership_notice(&self) -> Vec<u8> {
        let nobody = Vote::designated(i64::MIN, 0);
        self.cx.electorate.frame(nobody, PeerState::Observing)
    }

    /// Why the last election ended.
    pub(crate) fn reason(&self) -> &str {
        &self.reason
    }

    /// Passes an input to the running election, if there is one, and settles on its decision.
    fn advance(
        &mut self,
        step: &mut ElectionOutput,
        input: impl FnOnce(&mut LookingState, &mut Context, &mut ElectionOutput) -> Option<Decision>,
    ) {
        let State::Looking(campaign) = &mut self.state else {
            return;
        };
        let Some(Decision {
            vote,
            supporters,
            reason,
        }) = input(campaign, &mut self.cx, step)
        else {
            return;
        };
        let role = if vote.leader == self.cx.sid {
            PeerState::Leading
        } else if campaign.observer {
            PeerState::Observing
        } else {
            PeerState::Following
        };
        // A server that joins an existing leader adopts that leader's round.
        self.cx.round.number = vote.round;
        self.reason = format!("votes from servers {supporters:?}; {reason}");
        self.state = State::Settled(ElectedState::new(role, vote, supporters));
        step.events
            .push(ElectionEvent::Decided { state: role, vote });
        self.cx.notify_vote_requesters(vote, role, step);
    }

    /// Buffers a LOOKING vote for this server's next election. Any later notification from the same
    /// voter supersedes it.
    fn buffer_early(&mut self, from: Sid, n: &Notification<'_>, first: bool) {
        self.early.remove(&from);
        let looking = n.state == Some(PeerState::Looking);
        let is_counting = self.is_looking() && !self.cx.abstains();
        if looking && !is_counting && self.cx.electorate.contains(from) {
            // Between a role and its election the server only waits for the disk. It does not reply
            // then, so the sender will not repeat the vote, and the vote must count as fresh.
            let between_roles = matches!(
                self.state,
                State::Suspended {
                    ended_role: Some(_),
                    ..
                }
            );
            let is_fresh = (between_roles || self.is_looking()) && !first;
            let ballot = Ballot::new(n, PeerState::Looking, is_fresh);
            self.early.insert(from, ballot);
        }
    }

    /// Reports a newer configuration in a notification. If its membership differs, votes counted
    /// under the old one are meaningless, so the election is suspended.
    fn check_config(&mut self, from: Sid, n: &Notification<'_>, step: &mut ElectionOutput) {
        let Some(text) = n.config.as_deref() else {
            return;
        };
        let Some(config) = self.cx.electorate.parse_if_newer(text) else {
            return;
        };
        // Only its own voters undo an edit. A new host may still have stored the membership without it.
        let is_edited =
            self.cx.electorate.committed().version() == 0 && self.cx.round.initial.zxid > 0;
        if is_edited && !config.is_voter(from) {
            return;
        }
        step.events
            .push(ElectionEvent::NewerConfig(text.to_owned()));
        if self.cx.settings.reconfig && !config.is_same(self.cx.electorate.committed()) {
            self.suspend();
        }
    }

    /// The whole ensemble may be shutting down. Without a quorum of other servers, no successor can
    /// be elected.
    fn end_hand_over_if_isolated(&self, step: &mut ElectionOutput) {
        if self.is_looking() && !hand_over::can_elect_another(&self.cx) {
            step.events.push(ElectionEvent::HandOverDone);
        }
    }
}
