//! The election data that every state shares.

use std::collections::{BTreeMap, BTreeSet};

use zooid_proto::vote::PeerState;

use super::{Ballot, ElectionOutput, Reachability, Vote, VotingConfig};
use crate::boot::PeerSettings;
use crate::io::Sid;
use crate::java::ImplementationModel;
use crate::mutations::DetectorSafeguard;

/// The minimum time between two replies to one non-voter. Without it, two servers that each
/// consider the other a non-voter would reply to each other forever.
const MIN_REPLY_INTERVAL_MS: u64 = 20;

/// The maximum number of servers that are notified when the published vote changes.
const MAX_VOTE_REQUESTERS: usize = 64;

/// The part of [`PeerSettings`] that elections use.
#[derive(Debug)]
pub(super) struct Settings {
    pub(super) finalize_wait_ms: u64,
    pub(super) min_notification_ms: u64,
    pub(super) max_notification_ms: u64,
    pub(super) reconfig: bool,
    pub(super) has_oracle: bool,
}

/// The latest election round. It outlives the election: the next one continues its number, and a
/// hand-over keeps tracking its votes.
#[derive(Debug)]
pub(super) struct Round {
    /// Java's `logicalclock`.
    pub(super) number: i64,
    /// The vote that this server entered the election with.
    pub(super) initial: Vote,
    /// The best vote seen in this round.
    pub(super) proposal: Vote,
    /// The latest ballot of each voter in this round, including this server's own.
    pub(super) received: BTreeMap<Sid, Ballot>,
}

#[derive(Debug)]
pub(super) struct Context {
    pub(super) sid: Sid,
    pub(super) settings: Settings,
    pub(super) model: ImplementationModel,
    pub(super) electorate: VotingConfig,
    pub(super) round: Round,
    /// Servers whose connection broke or was refused.
    pub(super) down: BTreeSet<Sid>,
    pub(super) reachability: Reachability,
    /// Set while a voter has a proposed membership in which this server votes.
    pub(super) is_proposed_voter: bool,
    /// Set when this server, as leader, starts to shut down or yields leadership.
    pub(super) handing_over: bool,
    /// Set while it yields only because it could not form a quorum.
    pub(super) has_failed_to_lead: bool,
    /// Servers that asked for this server's vote, and when they last did.
    vote_requesters: BTreeMap<Sid, u64>,
}

impl Context {
    pub(super) fn new(params: &PeerSettings, electorate: VotingConfig) -> Context {
        let no_vote = Vote {
            leader: i64::MIN,
            zxid: i64::MIN,
            round: -1,
            epoch: i64::MIN,
        };
        Context {
            sid: params.sid,
            settings: Settings {
                finalize_wait_ms: params.finalize_wait_ms,
                min_notification_ms: params.min_notification_ms.max(1),
                max_notification_ms: params.max_notification_ms.max(1),
                reconfig: params.reconfig,
                has_oracle: params.oracle,
            },
            model: ImplementationModel::default(),
            electorate,
            round: Round {
                number: 0,
                initial: no_vote,
                proposal: no_vote,
                received: BTreeMap::new(),
            },
            down: BTreeSet::new(),
            reachability: Reachability::default(),
            is_proposed_voter: false,
            handing_over: false,
            has_failed_to_lead: false,
            vote_requesters: BTreeMap::new(),
        }
    }

    pub(super) fn is_voter(&self) -> bool {
        self.electorate.contains(self.sid) || self.is_proposed_voter
    }

    /// Whether this server entered the latest election without vouching for its data.
    pub(super) fn abstains(&self) -> bool {
        self.round.initial.zxid == -1
    }

    /// Enters the next round without any ballots.
    pub(super) fn next_round(&mut self) {
        // Java's counter wraps around, too.
        self.round.number = self.round.number.wrapping_add(1);
        self.round.received.clear();
        self.vote_requesters.clear();
    }

    /// Forgets the round and all knowledge of other servers, after a membership change.
    pub(super) fn reset(&mut self) {
        self.round.number = 0;
        self.round.received.clear();
        self.down.clear();
        self.reachability = Reachability::default();
        self.vote_requesters.clear();
    }

    /// Whether no vote is expected from `sid`.
    pub(super) fn is_unreachable(&self, sid: Sid) -> bool {
        self.down.contains(&sid)
            || self.reachability.unreachable.contains(&sid)
                && DetectorSafeguard::SkipSuspectedVoters.applies()
    }

    /// Whether this server gives up the vote `than` for `new`.
    pub(super) fn prefers(&self, new: &Vote, than: &Vote) -> bool {
        if !self.reachability.may_stand(new.leader) {
            return false;
        }
        if self.reachability.may_stand(than.leader) {
            return self.electorate.is_better(new, than);
        }
        // Any candidate will do that has this server's history. Another would reject its ACKEPOCH.
        let own = &self.round.initial;
        self.electorate.committed().weight(new.leader) != 0
            && (new.epoch, new.zxid) >= (own.epoch, own.zxid)
    }

    pub(super) fn mark_down(&mut self, sid: Sid) {
        self.down.insert(sid);
        self.vote_requesters.remove(&sid);
    }

    /// Replies to an observer or a server that is about to join.
    pub(super) fn answer_non_voter(
        &mut self,
        from: Sid,
        vote: Vote,
        state: PeerState,
        now: u64,
        step: &mut ElectionOutput,
    ) {
        let too_soon = |&at: &u64| now < at + MIN_REPLY_INTERVAL_MS;
        if self.vote_requesters.get(&from).is_some_and(too_soon) {
            return;
        }
        step.sends.push((from, self.reply(from, vote, state)));
        self.add_vote_requester(from, now);
    }

    pub(super) fn add_vote_requester(&mut self, from: Sid, now: u64) {
        if self.vote_requesters.len() < MAX_VOTE_REQUESTERS
            || self.vote_requesters.contains_key(&from)
        {
            self.vote_requesters.insert(from, now);
        }
    }

    /// Sends a changed vote to the servers that asked for the previous one. Their next
    /// retransmission could be a minute away.
    pub(super) fn notify_vote_requesters(
        &self,
        vote: Vote,
        state: PeerState,
        step: &mut ElectionOutput,
    ) {
        for &sid in self.vote_requesters.keys() {
            step.sends.push((sid, self.reply(sid, vote, state)));
        }
    }

    /// As in Java, a non-voter gets the current round even if the vote is from an older one.
    fn reply(&self, to: Sid, mut vote: Vote, state: PeerState) -> Vec<u8> {
        if !self.electorate.contains(to) {
            vote.round = self.round.number;
        }
        self.electorate.frame(vote, state)
    }
}
