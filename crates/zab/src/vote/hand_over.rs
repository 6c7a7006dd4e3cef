//! The election rules of a leader that is shutting down and helps a successor take over.
//!
//! The leader steps down and stays in the ensemble as a voter that is not a candidate. It endorses
//! one of the first candidates that has its whole history by reporting that it follows that
//! candidate. In an ensemble of three, the endorsement and the candidate's own vote form a quorum,
//! so even a Java candidate leads without its 200 ms wait (`FastLeaderElection.checkLeader`). The
//! old leader then completes the write quorum as a follower, and exits once the other voters have
//! joined. A leader that only yields follows the same rules, but keeps running. So does the winner of an election
//! to which no quorum has connected.

use std::collections::BTreeSet;

use zooid_proto::vote::PeerState;

use super::{Ballot, Context, ElectionOutput, Vote};
use crate::io::Sid;

/// The time between probes. It must exceed Java's finalize wait, which each notification restarts.
const PROBE_INTERVAL_MS: u64 = 250;

/// How long an endorsement waits for a better candidate. This equals Java's finalize wait.
///
/// A Java server counts its own vote only after that vote has passed through its queue. If the
/// endorsement arrives just after a better vote, the server switches its vote and still leads. It
/// then waits `initLimit` for followers that have switched as well. The endorsement must therefore
/// not arrive while votes from busy servers are still in flight.
pub(super) const ENDORSE_DELAY_MS: u64 = 200;

/// The time between the first successful probe and the one that confirms it. A Java server that
/// joins an established leader reports that leader's epoch as soon as it decides, shortly before it
/// is up to date.
const CONFIRM_DELAY_MS: u64 = 100;

/// A notification that every voter answers and none counts, because it is from round 0.
///
/// It must name a real voter. During its finalize wait, Java looks up the weight of a vote before
/// it validates the vote, and an unknown server aborts its election
/// (`QuorumHierarchical.getWeight`).
pub(super) fn probe_frame(cx: &Context) -> Vec<u8> {
    let vote = Vote {
        leader: cx.sid,
        zxid: i64::MIN,
        round: 0,
        epoch: i64::MIN,
    };
    cx.electorate.frame(vote, PeerState::Looking)
}

/// Whether the reachable voters can elect another server.
///
/// A winner to which no quorum has connected completes their quorum, as long as one of them may have its whole history.
pub(super) fn can_elect_another(cx: &Context) -> bool {
    // These voters would elect nobody, or an empty leader: they abstain, yield as well, or have no data.
    let needs_help = |sid: &Sid| {
        let ballot = cx.round.received.get(sid);
        cx.has_failed_to_lead
            && ballot.is_some_and(|it| it.vote.zxid < cx.round.initial.zxid.min(1))
    };
    let voters = cx.electorate.voters().iter().copied();
    let others =
        voters.filter(|sid| *sid != cx.sid && !cx.is_unreachable(*sid) && !needs_help(sid));
    let mut quorum = BTreeSet::from_iter(others);
    // A vote for this server dates from before it yielded.
    let may_succeed = |sid: &Sid| {
        let vote = cx.round.received.get(sid).map(|it| it.vote);
        vote.is_none_or(|vote| vote.leader == cx.sid || is_eligible(&vote, cx))
    };
    if cx.has_failed_to_lead && quorum.iter().any(may_succeed) {
        quorum.insert(cx.sid);
    }
    cx.electorate.is_quorum(&quorum)
}

/// Records a ballot from any round. Its sender will be notified of the endorsement.
pub(super) fn record(from: Sid, ballot: Ballot, cx: &mut Context, now: u64) {
    cx.round.received.insert(from, ballot);
    cx.add_vote_requester(from, now);
}

/// The best received vote for an eligible successor.
pub(super) fn best_successor(cx: &Context) -> Option<Vote> {
    let votes = cx.round.received.values().map(|ballot| ballot.vote);
    let eligible = votes.filter(|vote| is_eligible(vote, cx));
    eligible.max_by_key(|vote| (vote.epoch, vote.zxid, vote.leader))
}

/// Whether a reachable voter that would win a tie against `best` has yet to vote.
pub(super) fn expects_better_than(best: &Vote, cx: &Context) -> bool {
    cx.electorate.voters().iter().any(|&sid| {
        sid > best.leader
            && sid != cx.sid
            && !cx.is_unreachable(sid)
            && !cx.round.received.contains_key(&sid)
    })
}

/// Records a ballot that arrives after the endorsement, and returns the successor that it leads to,
/// if that one is eligible. The endorsed candidate may have seen a better vote before the
/// endorsement.
pub(super) fn track_successor(from: Sid, ballot: &Ballot, cx: &mut Context) -> Option<Vote> {
    cx.round.received.insert(from, *ballot);
    let mut vote = ballot.vote;
    // The candidate that a vote names may have switched in turn. The bound stops a cycle of votes.
    for _ in 0..cx.electorate.voters().len() {
        match cx.round.received.get(&vote.leader) {
            Some(next) if next.vote.leader != vote.leader => vote = next.vote,
            _ => break,
        }
    }
    is_eligible(&vote, cx).then_some(vote)
}

/// A successor is another voter with a weight whose history is at least as new as this server's.
fn is_eligible(vote: &Vote, cx: &Context) -> bool {
    let own = &cx.round.initial;
    (vote.epoch, vote.zxid) >= (own.epoch, own.zxid)
        && vote.leader != cx.sid
        && cx.electorate.contains(vote.leader)
        && cx.electorate.committed().weight(vote.leader) != 0
}

/// Polls the other voters until a quorum without this server follows the successor.
#[derive(Debug, Default)]
pub(super) struct HandOverPoll {
    send_at: u64,
    /// Voters that reported following the successor in its new epoch.
    followers: BTreeSet<Sid>,
    /// Whether a quorum was seen once already, so that the next one confirms it.
    confirming: bool,
}

impl HandOverPoll {
    pub(super) fn send(&mut self, leader: Sid, cx: &Context, now: u64, step: &mut ElectionOutput) {
        self.send_at = now.saturating_add(PROBE_INTERVAL_MS);
        let frame = probe_frame(cx);
        for &sid in cx.electorate.voters() {
            if sid != cx.sid && sid != leader {
                step.sends.push((sid, frame.clone()));
            }
        }
    }

    /// Counts a reply. Returns whether the hand-over is complete.
    pub(super) fn on_reply(
        &mut self,
        from: Sid,
        ballot: &Ballot,
        successor: &Vote,
        cx: &Context,
        now: u64,
    ) -> bool {
        // A follower reports the new epoch only once it is up to date.
        let same = (ballot.vote.leader, ballot.vote.epoch) == (successor.leader, successor.epoch);
        if !same || ballot.state != PeerState::Following {
            return false;
        }
        self.followers.insert(from);
        let mut quorum = self.followers.clone();
        quorum.insert(successor.leader);
        if !cx.electorate.is_quorum(&quorum) {
            return false;
        }
        if self.confirming {
            return true;
        }
        self.confirming = true;
        self.followers.clear();
        self.send_at = now.saturating_add(CONFIRM_DELAY_MS);
        false
    }

    pub(super) fn discard_replies(&mut self) {
        self.followers.clear();
    }

    pub(super) fn next_timeout(&self) -> u64 {
        self.send_at
    }
}
