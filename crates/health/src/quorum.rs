//! Determines which voters are in the quorum, including those that could not be queried.

use std::collections::{BTreeMap, BTreeSet};

use zooid_model::api::integrity::{Integrity, MemberDataState};
pub use zooid_model::api::members::Presence;
use zooid_proto::members::{Membership, Role};

use crate::ensemble::EnsembleView;
use crate::report::ProbeFailure;
use crate::survey::Survey;

/// The presence of every member.
pub(crate) struct QuorumStatus {
    membership: Membership,
    /// The ID in `membership` of each of `Survey::members`.
    pub(crate) ids: Vec<Option<i64>>,
    presence: BTreeMap<i64, Presence>,
    /// The members whose data is incomplete or may be wrong, even if they are up.
    doubtful: BTreeSet<i64>,
    /// The members that admit only administrators.
    closed: BTreeSet<i64>,
    /// Whether the servers belong to several ensembles, so that their numbers mean nothing.
    pub(crate) is_split: bool,
    /// Whether the ensemble processes requests.
    pub(crate) is_available: bool,
    /// Whether `membership` is known to contain all voters.
    pub(crate) has_all_voters: bool,
}

impl QuorumStatus {
    pub(crate) fn of(survey: &Survey, integrity: &Integrity) -> QuorumStatus {
        let (membership, ids) = survey.voting_view();
        let all = membership.members.keys();
        let mut presence: BTreeMap<_, _> = all.map(|id| (*id, Presence::Unknown)).collect();
        let mut doubtful = BTreeSet::new();
        let closed = survey.members.iter().zip(&ids);
        let closed =
            closed.filter(|(one, _)| one.own.as_ref().is_some_and(crate::access::refuses_clients));
        let closed = closed.filter_map(|(_, id)| *id).collect();
        for id in &survey.unknown {
            let fault = integrity.fault_of(Some(*id), None);
            doubtful.extend(fault.map(|_| *id));
            if fault == Some(MemberDataState::Foreign) {
                presence.insert(*id, Presence::Down);
            }
        }
        for (member, id) in survey.members.iter().zip(&ids) {
            if integrity
                .fault_of(member.id, Some(&member.address))
                .is_some()
                || member
                    .report
                    .as_ref()
                    .is_ok_and(|one| one.still_differs() == Some(true))
            {
                doubtful.extend(*id);
            }
            let observed = match &member.report {
                Ok(report) if !report.is_read_only() => Presence::Up,
                Err(ProbeFailure::Unknown(_)) => continue,
                _ => Presence::Down,
            };
            presence.extend(id.map(|id| (id, observed)));
        }
        presence.extend(survey.in_quorum.iter().map(|id| (*id, Presence::Up)));
        let mut reported_voters =
            (survey.serving()).filter_map(|(_, one)| one.metric("quorum_size"));
        let has_all_voters = survey.membership.is_some()
            || survey.is_standalone()
            || reported_voters.any(|voters| voters == membership.participants() as i64);
        let mut quorum = QuorumStatus {
            membership,
            ids,
            presence,
            doubtful,
            closed,
            is_available: survey.has_quorum(),
            is_split: !integrity.groups.is_empty(),
            has_all_voters,
        };
        for id in quorum.voters(Presence::Unknown) {
            if let Some(is_up) = survey
                .is_in_sync(id)
                .filter(|_| survey.membership.is_some())
            {
                quorum.set_presence(id, is_up);
            }
        }
        quorum.infer_unknown_voters(survey);
        quorum.infer_idle_leader(survey);
        // A member's own word overrides what was inferred about it.
        for (member, id) in survey.members.iter().zip(quorum.ids.clone()) {
            if let (Err(_), Some(own), Some(id)) = (&member.report, &member.own, id) {
                quorum.set_presence(id, own.state == "leader");
            }
        }
        quorum
    }

    fn set_presence(&mut self, id: i64, is_up: bool) {
        let presence = if is_up { Presence::Up } else { Presence::Down };
        self.presence.insert(id, presence);
    }

    /// Resolves unknown voters from the leader's count of synchronised followers.
    fn infer_unknown_voters(&mut self, survey: &Survey) {
        let leader = survey.leader();
        let Some(followers) = leader.and_then(|(_, one)| one.metric("synced_followers")) else {
            return;
        };
        let (up, mut unknown) = (self.voters(Presence::Up), self.voters(Presence::Unknown));
        // A voter that we cannot reach may still be one of those that the leader counts. So the unknown voters are
        // certainly up only if the leader counts every voter.
        let inferred = if followers + 1 >= self.voter_count() as i64 {
            // A refused connection then means a wrong or blocked client port: the leader notices an exit at once.
            let members = survey.members.iter().zip(&self.ids);
            let refused = members.filter(|(one, _)| {
                matches!(one.report, Err(ProbeFailure::Refused(_))) && !survey.is_observer(one)
            });
            unknown.extend(
                refused
                    .filter_map(|(_, id)| *id)
                    .filter(|_| self.has_all_voters),
            );
            Presence::Up
        } else if followers < up.len() as i64 {
            Presence::Down
        } else {
            return;
        };
        let unknown = unknown.into_iter();
        self.presence.extend(unknown.map(|id| (id, inferred)));
    }

    /// Recognises a leader with `leaderServes=no`: the only voter that is not serving while the others follow.
    fn infer_idle_leader(&mut self, survey: &Survey) {
        let has_follower = survey.serving().any(|(_, one)| one.mode == "follower");
        let has_leader = survey.serving().any(|(_, one)| one.is_leader());
        if !has_follower || has_leader || self.voters(Presence::Up).len() + 1 != self.voter_count()
        {
            return;
        }
        // If the sampling server already knows a leader that is not serving, another idle voter is really down.
        let idle = survey.members.iter().zip(&self.ids).filter(|(member, _)| {
            member.report == Err(ProbeFailure::NotServing) && !survey.is_observer(member)
        });
        if let [(_, Some(id))] = idle.collect::<Vec<_>>()[..]
            && survey.in_quorum.is_empty()
            && !self.doubtful.contains(id)
        {
            self.presence.insert(*id, Presence::Up);
        }
    }

    pub(crate) fn presence(&self, id: i64) -> Presence {
        self.presence.get(&id).copied().unwrap_or(Presence::Unknown)
    }

    pub(crate) fn is_doubtful(&self, id: i64) -> bool {
        self.doubtful.contains(&id)
    }

    pub(crate) fn is_observer(&self, id: i64) -> bool {
        let config = self.membership.members.get(&id);
        config.is_some_and(|config| config.role == Role::Observer)
    }

    /// Returns the voters with the given presence.
    pub(crate) fn voters(&self, presence: Presence) -> BTreeSet<i64> {
        let members = self.membership.members.values();
        let voters = members.filter(|one| one.role == Role::Participant);
        let ids = voters.map(|one| one.id);
        ids.filter(|id| self.presence(*id) == presence).collect()
    }

    pub(crate) fn voter_count(&self) -> usize {
        self.membership.participants()
    }

    pub(crate) fn observer_count(&self) -> usize {
        self.membership.observers()
    }

    /// Whether the voters that are known to be up form a quorum without `stopped`.
    pub(crate) fn holds_without(&self, stopped: Option<i64>) -> bool {
        let mut up = self.voters(Presence::Up);
        up.retain(|id| Some(*id) != stopped);
        self.has_all_voters && zooid_zab::is_quorum(&self.membership, &up)
    }

    /// Like [`holds_without`](Self::holds_without), but counts only the voters whose data is not in doubt.
    pub(crate) fn is_intact_without(&self, stopped: Option<i64>) -> bool {
        let mut up = self.voters(Presence::Up);
        up.retain(|id| Some(*id) != stopped && !self.doubtful.contains(id));
        zooid_zab::is_quorum(&self.membership, &up)
    }

    /// Whether clients can do without `stopped`: it admits none itself, or a quorum of the other voters does.
    pub(crate) fn admits_clients_without(&self, stopped: Option<i64>) -> bool {
        let mut up = self.voters(Presence::Up);
        up.retain(|id| Some(*id) != stopped && !self.closed.contains(id));
        stopped.is_some_and(|id| self.closed.contains(&id))
            || zooid_zab::is_quorum(&self.membership, &up)
    }

    /// Whether the sample leaves the state of some voters open. That includes an ensemble that serves although the
    /// reachable voters are no quorum.
    pub(crate) fn is_incomplete(&self) -> bool {
        !self.voters(Presence::Unknown).is_empty() || !self.holds_without(None)
    }
}
