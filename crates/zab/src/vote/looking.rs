//! A running election: exchanges votes until a quorum agrees or an existing leader is found.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use zooid_proto::vote::PeerState;

use super::{Ballot, Candidacy, Context, ElectionOutput, Vote, hand_over};
use crate::io::Sid;
use crate::java::JavaQuirk;
use crate::mutations::{PeerSafeguard, without};

/// The maximum retransmission interval of a non-voter. Java backs off to a minute, but these
/// notifications are answered outside the election and cannot delay it.
const MAX_NON_VOTER_INTERVAL_MS: u64 = 1000;

const ALREADY_LEADING: &str = "it is already their established leader";

/// The result of an election.
#[derive(Debug)]
pub(super) struct Decision {
    /// The winning vote. Its round becomes this server's round.
    pub(super) vote: Vote,
    pub(super) supporters: BTreeSet<Sid>,
    /// The rule that ended the election, for the log.
    pub(super) reason: Cow<'static, str>,
}

impl Decision {
    fn new(vote: Vote, supporters: BTreeSet<Sid>, why: impl Into<Cow<'static, str>>) -> Decision {
        Decision {
            vote,
            supporters,
            reason: why.into(),
        }
    }
}

/// The state that exists only while this server is LOOKING.
#[derive(Debug)]
pub(super) struct LookingState {
    /// The vote from before this election. As in Java, non-voters get this one as their reply.
    pub(super) previous: Vote,
    /// Whether the server observes, instead of following, if another server wins.
    pub(super) observer: bool,
    /// Ballots of voters that already have a leader, from any round (Java's `outofelection`).
    settled: BTreeMap<Sid, Ballot>,
    /// Voters that replied to the current proposal with their leader, and so did not count it.
    missed_proposal: BTreeSet<Sid>,
    /// When to retransmit the proposal.
    resend_at: u64,
    /// The retransmission interval. It doubles with each retransmission.
    interval_ms: u64,
    /// Whether the proposal has timed out at least once in this election.
    has_resent: bool,
    /// Whether a vote for a non-voter has ended a round. It does so once per election, so that a
    /// misconfigured server cannot keep the others from deciding.
    has_voided_round: bool,
    /// When to stop waiting for a better vote. It suspends retransmission while it is set.
    decide_at: Option<u64>,
}

impl LookingState {
    /// Enters the next round and sends the initial vote to all voters.
    pub(super) fn start(
        candidacy: Candidacy,
        previous: Vote,
        cx: &mut Context,
        now: u64,
        step: &mut ElectionOutput,
    ) -> LookingState {
        cx.next_round();
        let is_candidate = cx.electorate.committed().is_voter(cx.sid) && !cx.handing_over;
        let (zxid, epoch) = match candidacy.observer {
            true if candidacy.zxid == -1 && cx.is_voter() => (-1, i64::MIN),
            true => (i64::MIN, i64::MIN),
            false => (candidacy.zxid, candidacy.current_epoch),
        };
        cx.round.initial = Vote {
            leader: if is_candidate { cx.sid } else { i64::MIN },
            zxid,
            round: cx.round.number,
            epoch,
        };
        let mut campaign = LookingState {
            previous,
            observer: candidacy.observer,
            settled: BTreeMap::new(),
            missed_proposal: BTreeSet::new(),
            resend_at: now,
            interval_ms: cx.settings.min_notification_ms,
            has_resent: false,
            has_voided_round: false,
            decide_at: None,
        };
        campaign.propose(cx.round.initial, cx, now, step);
        campaign
    }

    /// Counts the ballot of a voter that is also looking.
    pub(super) fn on_looking_voter(
        &mut self,
        from: Sid,
        ballot: Ballot,
        cx: &mut Context,
        now: u64,
        step: &mut ElectionOutput,
    ) -> Option<Decision> {
        let vote = ballot.vote;
        // A voter that cannot stand has no proposal that would move the others to its round.
        let has_no_proposal = cx.is_voter() && cx.round.proposal.leader == i64::MIN;
        if has_no_proposal && vote.round < cx.round.number && cx.electorate.contains(vote.leader) {
            cx.round.number = vote.round.saturating_sub(1);
        }
        if vote.round < cx.round.number {
            // A vote from an older round never counts. The reply moves its sender to this round.
            self.missed_proposal.remove(&from);
            send_proposal_to(from, cx, step);
            return None;
        }
        if names_non_voter(&vote, cx) && !std::mem::replace(&mut self.has_voided_round, true) {
            self.start_round_after(vote.round, cx, now, step);
            return self.try_decide(cx, now);
        }
        // A non-voter only asks who leads. A voter that is looking replies with its previous
        // leader, which Java would then try to follow.
        if !cx.is_voter() || !cx.electorate.contains(vote.leader) {
            return None;
        }
        // A server that may have lost data neither votes nor receives votes.
        if cx.abstains() || vote.zxid == -1 {
            return None;
        }
        if vote.round > cx.round.number {
            // The old round's proposal is void, so the new vote competes with the initial one.
            cx.round.number = vote.round;
            cx.round.received.clear();
            cx.round.initial.round = vote.round;
            let best = match cx.prefers(&vote, &cx.round.initial) {
                true => vote,
                false => cx.round.initial,
            };
            self.propose(best, cx, now, step);
        } else if cx.prefers(&vote, &cx.round.proposal) {
            self.propose(vote, cx, now, step);
        } else if self.missed_proposal.remove(&from) {
            // Java leaves this voter waiting for the next retransmission.
            send_proposal_to(from, cx, step);
        }
        cx.round.received.insert(from, ballot);
        self.try_decide(cx, now)
    }

    /// Counts the ballot of a voter that follows or leads, and joins its leader if possible.
    pub(super) fn on_settled_voter(
        &mut self,
        from: Sid,
        ballot: Ballot,
        cx: &mut Context,
        now: u64,
    ) -> Option<Decision> {
        let vote = ballot.vote;
        self.missed_proposal.insert(from);
        // Followers that have not yet noticed the hand-over must not re-elect this server.
        let stale = cx.handing_over && vote.leader == cx.sid;
        if stale || !cx.electorate.contains(vote.leader) {
            return None;
        }
        if vote.round == cx.round.number {
            // Java stores this ballot as version 0 but compares it with the original version, so
            // only the leaders have to match.
            let stored = Ballot {
                version: 0,
                ..ballot
            };
            cx.round.received.insert(from, stored);
            if let Some(supporters) = established_quorum(&cx.round.received, &ballot, cx) {
                return Some(Decision::new(vote, supporters, ALREADY_LEADING));
            }
        }
        self.settled.insert(from, ballot);
        if let Some(supporters) = established_quorum(&self.settled, &ballot, cx) {
            return Some(Decision::new(vote, supporters, ALREADY_LEADING));
        }
        let from_leader = ballot.state == PeerState::Leading && vote.leader == from;
        // With two voters, the leader cannot have a follower yet. This server follows it whatever
        // its own oracle says, as Java does: if this one is granted, the leader is about to lose
        // its grant.
        if from_leader && cx.settings.has_oracle && cx.electorate.voters().len() <= 2 {
            let why = "the quorum oracle allows it to lead";
            return Some(Decision::new(vote, BTreeSet::from([from]), why));
        }
        // Under TLS, a voter that has joined since this server was invited does not admit it yet.
        let is_unlisted = cx.electorate.committed().member(cx.sid).is_none();
        if from_leader && is_unlisted && cx.reachability.leaders.get(&from) == Some(&true) {
            let why = "it is established, and this server is not a member";
            return Some(Decision::new(vote, BTreeSet::from([from]), why));
        }
        // A server that has lost data may have promised a later epoch, so it completes no quorum.
        let from_leader = from_leader && !cx.abstains();
        if from_leader && self.completes_quorum_of(&ballot, cx) {
            let why = "it is already leading, and this server completes its quorum";
            return Some(Decision::new(vote, BTreeSet::from([from]), why));
        }
        let own = &cx.round.initial;
        let has_own_history = (vote.epoch, vote.zxid) >= (own.epoch, own.zxid);
        let may_join = |(sid, is_established)| sid == from && (is_established || has_own_history);
        if from_leader && cx.reachability.unverifiable_leaders().any(may_join) {
            let why = "it is already leading, and reaches a quorum";
            return Some(Decision::new(vote, BTreeSet::from([from]), why));
        }
        self.try_decide(cx, now)
    }

    /// Reconsiders the proposal after the failure detector's view has changed.
    pub(super) fn on_reachability(
        &mut self,
        cx: &mut Context,
        now: u64,
        step: &mut ElectionOutput,
    ) -> Option<Decision> {
        if cx.handing_over {
            return self.try_endorse(cx, now);
        }
        let proposal = cx.round.proposal;
        if proposal.leader != cx.sid && !cx.reachability.may_stand(proposal.leader) {
            self.start_round_after(cx.round.number, cx, now, step);
        } else if cx.is_voter() && !cx.abstains() {
            // A vote that was passed over may count now.
            let looking = cx
                .round
                .received
                .values()
                .filter(|ballot| ballot.state == PeerState::Looking);
            let votes = looking.map(|ballot| ballot.vote).chain([cx.round.initial]);
            let best = votes.fold(
                proposal,
                |best, vote| if cx.prefers(&vote, &best) { vote } else { best },
            );
            if best != proposal {
                self.propose(best, cx, now, step);
            }
        }
        // Voters report their role only in reply to a notification, and after a long partition the
        // next retransmission could be a minute away.
        self.interval_ms = cx.settings.min_notification_ms;
        self.resend_at = self.resend_at.min(now.saturating_add(self.interval_ms));
        for &sid in cx.reachability.leaders.keys() {
            send_proposal_to(sid, cx, step);
        }
        self.try_decide(cx, now)
    }

    /// Whether the leader that sent `ballot` would have a quorum if this server joined it.
    ///
    /// Java joins only a quorum that already exists. If an elected leader's follower gives up too
    /// early, the leader then waits out `initLimit` while that follower looks for a leader. Joining
    /// commits this server to nothing, since discovery decides whether the leader is established.
    fn completes_quorum_of(&self, ballot: &Ballot, cx: &Context) -> bool {
        let (vote, own) = (&ballot.vote, &cx.round.initial);
        let committed = cx.electorate.committed();
        let mut quorum = ballot.supporters(&self.settled);
        quorum.insert(cx.sid);
        cx.is_voter()
            // The leader would reject a learner with a newer history.
            && (vote.epoch, vote.zxid) >= (own.epoch, own.zxid)
            && committed.weight(vote.leader) != 0
            // One interval gives followers time to reply, and other voters time to elect a leader.
            && self.has_resent
            && !cx.model.has(JavaQuirk::JoinExcludesOwnVote)
            && committed.decides(&quorum, None)
    }

    /// Decides for the proposal if a quorum agrees and no better vote can arrive. If one still can,
    /// starts the finalize wait.
    ///
    /// No better vote can arrive when every voter either is unreachable or has sent a
    /// [fresh](Ballot::fresh), identical vote. An unreachable voter may return at this moment with
    /// a newer history. Whatever is committed in that history is also on a member of the quorum,
    /// whose ACKEPOCH exposes a leader without it. The risk is therefore another election, which
    /// the wait would not rule out either.
    pub(super) fn try_decide(&mut self, cx: &Context, now: u64) -> Option<Decision> {
        if cx.handing_over {
            return None;
        }
        let own = Ballot::own(cx.round.proposal);
        let supporters = own.supporters(&cx.round.received);
        if !cx.electorate.is_quorum(&supporters) {
            self.decide_at = None;
            return None;
        }
        let deadline = now.saturating_add(cx.settings.finalize_wait_ms);
        if cx.model.has(JavaQuirk::AlwaysWaitsToFinalize) {
            self.decide_at = Some(deadline);
            return None;
        }
        let is_final = |sid: &Sid| {
            let ballot = cx.round.received.get(sid);
            cx.is_unreachable(*sid)
                || ballot.is_some_and(|ballot| ballot.fresh && ballot.agrees(&own))
        };
        if cx.electorate.voters().iter().all(is_final) {
            let why = "all other voters agree or are unreachable";
            return Some(Decision::new(own.vote, supporters, why));
        }
        // A notification that changes nothing does not restart the wait. Otherwise one server that
        // sends every 100 ms would keep all others looking.
        self.decide_at.get_or_insert(deadline);
        None
    }

    /// Records a ballot during a hand-over, and endorses the best candidate if it is time to.
    pub(super) fn endorse(
        &mut self,
        from: Sid,
        ballot: Ballot,
        cx: &mut Context,
        now: u64,
    ) -> Option<Decision> {
        hand_over::record(from, ballot, cx, now);
        self.try_endorse(cx, now)
    }

    /// Like [`LookingState::endorse`], for the ballots that arrived since this server stopped leading.
    pub(super) fn endorse_any(
        &mut self,
        early: BTreeMap<Sid, Ballot>,
        cx: &mut Context,
        now: u64,
    ) -> Option<Decision> {
        for (from, ballot) in early.into_iter().filter(|(_, ballot)| ballot.fresh) {
            hand_over::record(from, ballot, cx, now);
        }
        self.try_endorse(cx, now)
    }

    fn try_endorse(&mut self, cx: &Context, now: u64) -> Option<Decision> {
        let Some(best) = hand_over::best_successor(cx) else {
            self.decide_at = None;
            return None;
        };
        let deadline = now.saturating_add(hand_over::ENDORSE_DELAY_MS);
        let deadline = *self.decide_at.get_or_insert(deadline);
        if now < deadline && hand_over::expects_better_than(&best, cx) {
            return None;
        }
        let why = "this server has stepped down and endorses it";
        Some(Decision::new(best, BTreeSet::from([best.leader]), why))
    }

    pub(super) fn next_timeout(&self) -> u64 {
        self.decide_at.unwrap_or(self.resend_at)
    }

    /// Ends the wait for a better vote, or retransmits the proposal.
    pub(super) fn on_timeout(
        &mut self,
        cx: &Context,
        now: u64,
        step: &mut ElectionOutput,
    ) -> Option<Decision> {
        if self.decide_at.is_none() {
            self.interval_ms = (self.interval_ms * 2).min(max_interval_ms(cx));
            self.has_resent = true;
            self.broadcast(cx, now, step);
            return None;
        }
        if cx.handing_over {
            return self.try_endorse(cx, now);
        }
        let own = Ballot::own(cx.round.proposal);
        let why = format!(
            "no better vote arrived within {} ms",
            cx.settings.finalize_wait_ms
        );
        Some(Decision::new(
            own.vote,
            own.supporters(&cx.round.received),
            why,
        ))
    }

    /// The first notification on a new connection to the voter `sid`.
    pub(super) fn first_frame(&mut self, sid: Sid, cx: &Context) -> Vec<u8> {
        self.missed_proposal.remove(&sid);
        looking_frame(cx)
    }

    /// Starts a new round, which is the only way to make the other voters drop a vote.
    fn start_round_after(
        &mut self,
        round: i64,
        cx: &mut Context,
        now: u64,
        step: &mut ElectionOutput,
    ) {
        cx.round.number = round.wrapping_add(1);
        cx.round.received.clear();
        cx.round.initial.round = cx.round.number;
        self.propose(cx.round.initial, cx, now, step);
    }

    /// Adopts `vote`, which must be from the current round, as the proposal and broadcasts it.
    fn propose(&mut self, vote: Vote, cx: &mut Context, now: u64, step: &mut ElectionOutput) {
        cx.round.proposal = vote;
        self.decide_at = None;
        // Java sends the vote to itself and counts it like any other.
        if cx.is_voter() && !cx.abstains() {
            cx.round.received.insert(cx.sid, Ballot::own(vote));
        }
        self.broadcast(cx, now, step);
    }

    fn broadcast(&mut self, cx: &Context, now: u64, step: &mut ElectionOutput) {
        self.missed_proposal.clear();
        self.resend_at = now.saturating_add(self.interval_ms.min(max_interval_ms(cx)));
        let frame = looking_frame(cx);
        for &sid in cx.electorate.voters().iter().filter(|&&sid| sid != cx.sid) {
            step.sends.push((sid, frame.clone()));
        }
    }
}

/// Whether `vote` names a server that stood for election under an outdated configuration.
///
/// A joining server does that until it learns the committed one. Voters that have logged the proposal
/// to add it adopt the vote, and the others ignore it, so the round could last forever.
fn names_non_voter(vote: &Vote, cx: &Context) -> bool {
    let committed = cx.electorate.committed();
    cx.settings.reconfig
        && committed.version() > 0
        && cx.is_voter()
        && vote.leader != i64::MIN
        && !committed.is_voter(vote.leader)
        && !cx.model.has(JavaQuirk::KeepsVoteForNonVoter)
        && !without(PeerSafeguard::NonVoterEndsRound)
}

/// Returns the supporters of `ballot`'s leader if they form a quorum and the leader itself reports
/// LEADING. Without that confirmation, servers that have not noticed a leader's failure would lead
/// others to follow it.
fn established_quorum(
    ballots: &BTreeMap<Sid, Ballot>,
    ballot: &Ballot,
    cx: &Context,
) -> Option<BTreeSet<Sid>> {
    let (leader, electorate) = (ballot.vote.leader, &cx.electorate);
    let confirmed = if leader == cx.sid {
        // Votes for this server from another round belong to an old election (ZOOKEEPER-1514).
        cx.round.number == ballot.vote.round
    } else {
        let own_report = ballots.get(&leader);
        own_report.is_some_and(|ballot| ballot.state == PeerState::Leading)
    };
    let supporters = ballot.supporters(ballots);
    let is_quorum = if leader == cx.sid || cx.model.has(JavaQuirk::JoinNeedsProposedQuorum) {
        electorate.is_quorum(&supporters)
    } else {
        // Only the committed configuration decides whom to follow. Java also requires the proposed
        // one (`FastLeaderElection.getVoteTracker`), so a leader that was partitioned with a
        // proposed configuration cannot join a successor that never saw it. Following commits to
        // nothing: a leader that has the proposal in its history still needs that configuration's
        // quorum.
        electorate
            .committed()
            .decides(&supporters, electorate.oracle_grantee)
    };
    (confirmed && is_quorum).then_some(supporters)
}

/// The notification that this server broadcasts while it is looking.
fn looking_frame(cx: &Context) -> Vec<u8> {
    match cx.handing_over {
        true => hand_over::probe_frame(cx),
        false => cx.electorate.frame(cx.round.proposal, PeerState::Looking),
    }
}

fn send_proposal_to(sid: Sid, cx: &Context, step: &mut ElectionOutput) {
    let frame = cx.electorate.frame(cx.round.proposal, PeerState::Looking);
    step.sends.push((sid, frame));
}

fn max_interval_ms(cx: &Context) -> u64 {
    let configured = cx.settings.max_notification_ms;
    match cx.is_voter() {
        true => configured,
        false => configured.min(MAX_NON_VOTER_INTERVAL_MS),
    }
}
