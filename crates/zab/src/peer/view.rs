//! Describes what a member has observed of the quorum, directly and through heartbeats.
//!
//! Only health reports use this. No decision of the protocol depends on it.

use std::collections::{BTreeMap, BTreeSet};

use zooid_proto::members::Membership;

use super::{Peer, State};
use crate::core::PeerContext;
use crate::detector::{Report, VoterBits};
use crate::io::Sid;
use crate::leader::Leader;
use crate::mutations::report::ReportSafeguard;
use crate::status::ZabState;
use crate::storage::headroom::Headroom;

/// What a member has observed of the quorum.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QuorumView {
    /// This member, and those whose heartbeats it receives.
    pub members: BTreeMap<Sid, MemberView>,
    /// The room that this member has, and the room that the others last reported.
    pub headroom: BTreeMap<Sid, Headroom>,
    /// The members of the committed and the proposed membership that it is in contact with.
    pub contacts: BTreeSet<Sid>,
    /// A logged membership that is not committed yet. An election needs a quorum of both.
    pub proposed: Option<Membership>,
    /// Whether it can neither vote nor accept an epoch until a disk operation completes.
    pub awaits_disk: bool,
    /// Set if it keeps failing to join a leader.
    pub join_failure: Option<JoinFailure>,
    /// The members that ran Apache ZooKeeper when it last heard from them.
    pub java_members: BTreeSet<Sid>,
    /// From a leader: the Java members that it does not synchronise, because a subtree ACL is enforced.
    pub excluded: BTreeSet<Sid>,
}

/// What one member says about itself and about the voters.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberView {
    /// The leader under which it serves, which may be itself.
    pub leader: Option<Sid>,
    /// Whether it is known to count votes as the observing member does.
    pub has_same_voters: bool,
    /// The voters whose heartbeats it receives, or `None` if it does not say.
    pub heard: Option<BTreeSet<Sid>>,
    /// From an established leader: itself, and the voters that follow it.
    pub following: BTreeSet<Sid>,
    /// Those of them that have left a proposal unacknowledged for `syncLimit`.
    pub stalled: BTreeSet<Sid>,
}

/// The last of several consecutive failures to join a leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinFailure {
    /// The leader's server ID.
    pub leader: Sid,
    /// Why the attempt ended.
    pub cause: String,
    /// Whether this member has accepted a later epoch than the leader's.
    pub is_epoch_ahead: bool,
}

impl Peer {
    /// Returns what this member has observed of the quorum.
    pub fn quorum_view(&self) -> QuorumView {
        let (core, elections) = (&self.core, &self.core.elections);
        // The detector's clock does not advance while the member stops, which a hung disk can delay.
        let reports = (elections.detector.current_reports()).filter(|_| self.is_monitored());
        let mut members =
            BTreeMap::from_iter(reports.map(|(sid, report)| (sid, relayed_view(report, core))));
        members.insert(core.params.sid, self.own_view());
        let headroom = core.committed.voters().iter().filter_map(|&sid| {
            let reported = || Some(elections.reports.last_of(sid)?.headroom.own);
            let own = (sid == core.params.sid).then_some(core.headroom.own);
            Some((sid, own.or_else(reported)?))
        });
        // An observer may have no election connection, and those of a frozen member stay open.
        let status = self.status();
        let learners = &status.learners;
        let is_in_contact = |sid: &Sid| {
            (learners.iter().any(|it| it.sid == *sid) || elections.is_connected(*sid))
                && !elections.detector.is_suspected(*sid)
        };
        let listed = [&core.committed, core.last_seen()].map(|it| it.membership().members.keys());
        let listed = listed.into_iter().flatten().copied();
        let proposed = core.proposed_config.as_ref();
        QuorumView {
            members,
            headroom: headroom.collect(),
            contacts: listed.clone().filter(is_in_contact).collect(),
            java_members: listed.filter(|&sid| core.runs_java(sid)).collect(),
            proposed: proposed
                .filter(|it| it.version() > core.committed.version())
                .map(|it| it.membership().clone()),
            awaits_disk: matches!(status.progress, ZabState::Election | ZabState::Discovery)
                && !core.store.is_idle(),
            join_failure: self.join_failures.persistent().cloned(),
            excluded: established_leader(&self.state)
                .map(|leader| leader.excluded_members(core).collect())
                .unwrap_or_default(),
        }
    }

    fn own_view(&self) -> MemberView {
        let core = &self.core;
        let has_heartbeats = core.elections.sends_heartbeats() && self.is_monitored();
        let mut view = MemberView {
            has_same_voters: true,
            heard: has_heartbeats.then(|| heard_voters(core).collect()),
            ..MemberView::default()
        };
        if let Some(leader) = established_leader(&self.state) {
            view.leader = Some(core.params.sid);
            view.following.extend(leader.following_voters(core));
            view.stalled.extend(leader.stalled_voters(core));
        } else if let State::Learning(learner) = &self.state {
            view.leader = learner.is_up_to_date().then(|| learner.leader());
        }
        view
    }
}

/// Encodes a member's own view for its heartbeats.
pub(super) fn voter_bits(state: &State, core: &PeerContext) -> VoterBits {
    if core.committed.voters().len() > u32::BITS as usize {
        return VoterBits::default();
    }
    let leader = established_leader(state);
    VoterBits {
        fingerprint: core.committed.fingerprint(),
        heard: encode(heard_voters(core), core),
        following: leader.map_or(0, |it| encode(it.following_voters(core), core)),
        stalled: leader.map_or(0, |it| encode(it.stalled_voters(core), core)),
    }
}

fn relayed_view(report: &Report, core: &PeerContext) -> MemberView {
    let (bits, standing) = (report.voters, report.standing);
    // The bits of another membership stand for other voters.
    let has_same_voters = bits.fingerprint == core.committed.fingerprint();
    let decode = |bits: u32| {
        let voters = core.committed.voters().iter().zip(0..u32::BITS);
        let selected = voters.filter(|(_, at)| has_same_voters && bits >> at & 1 == 1);
        BTreeSet::from_iter(selected.map(|(sid, _)| *sid))
    };
    MemberView {
        leader: standing.leader.filter(|_| standing.serving),
        has_same_voters,
        heard: has_same_voters.then(|| decode(bits.heard)),
        following: decode(bits.following),
        stalled: decode(bits.stalled),
    }
}

fn encode(sids: impl Iterator<Item = Sid>, core: &PeerContext) -> u32 {
    let voters = core.committed.voters();
    let positions = sids.filter_map(|sid| voters.iter().position(|voter| *voter == sid));
    positions.fold(0, |bits, at| bits | 1 << at)
}

fn heard_voters(core: &PeerContext) -> impl Iterator<Item = Sid> {
    core.committed.voters().iter().copied().filter(|&sid| {
        core.elections.detector.current_report(sid).is_some()
            || !ReportSafeguard::ContactsReported.applies()
    })
}

fn established_leader(state: &State) -> Option<&Leader> {
    match state {
        State::Leading(leader) if leader.is_established() => Some(leader),
        _ => None,
    }
}
