//! Determines which voters are in the quorum, including those that could not be queried.

use std::collections::{BTreeMap, BTreeSet};

use zooid_model::api::integrity::{Integrity, MemberDataState};
pub use zooid_model::api::members::Presence;
use zooid_proto::members::{Membership, Role};

use crate::reports::observation::Observation;
use crate::reports::report::ProbeFailure;
use crate::survey::Survey;

/// The presence of every member.
pub(crate) struct QuorumStatus {
    membership: Membership,
    /// The ID in `membership` of each of `Survey::members`.
    pub(crate) ids: Vec<Option<i64>>,
    presence: BTreeMap<i64, Presence>,
    /// The members whose data is incomplete or may be wrong, even if they are up.
    doubtful: BTreeSet<i64>,
    /// The voters that have no room for more data.
    pub(crate) full: BTreeSet<i64>,
    /// The voters that have left a proposal unacknowledged for `syncLimit`.
    pub(crate) stalled: BTreeSet<i64>,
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
        let closed = closed.filter(|(one, _)| {
            one.own
                .as_ref()
                .is_some_and(crate::checks::access::refuses_clients)
        });
        let closed = closed.filter_map(|(_, id)| *id).collect();
        for id in &survey.unknown {
            doubtful.extend(integrity.fault_of(Some(*id), None).map(|_| *id));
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
            let is_up = match (&member.report, &member.own) {
                _ if member.query_failure().is_some() => continue,
                (Ok(report), _) => !report.is_read_only(),
                (Err(_), Some(own)) => own.state == "leader",
                // Apache ZooKeeper with `leaderServes=no` responds as if it had no leader.
                (Err(_), None) => id.is_some_and(|id| survey.in_quorum.contains(&id)),
            };
            presence.extend(id.map(|id| (id, presence_of(is_up))));
        }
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
            full: survey.full_voters(),
            stalled: survey
                .leader_view()
                .map(|it| it.stalled)
                .unwrap_or_default(),
            closed,
            is_available: survey.has_quorum(),
            is_split: !integrity.groups.is_empty(),
            has_all_voters,
        };
        // Without a membership, the IDs here are only positions.
        if survey.membership.is_some() {
            quorum.resolve(|quorum, id| quorum.witnessed(survey, integrity, id));
        }
        quorum.infer_unknown_voters(survey);
        quorum.resolve(|quorum, id| quorum.is_ruled_out(survey, id).then_some(false));
        quorum.infer_idle_leader(survey);
        quorum
    }

    /// Asks `is_up` about each member whose presence is still unknown.
    fn resolve(&mut self, is_up: impl Fn(&QuorumStatus, i64) -> Option<bool>) {
        let unknown = (self.presence.iter()).filter(|(_, it)| **it == Presence::Unknown);
        let found = unknown.filter_map(|(id, _)| Some((*id, presence_of(is_up(self, *id)?))));
        let found = Vec::from_iter(found);
        self.presence.extend(found);
    }

    /// Whether the members that responded see `id` in the quorum, or `None` if they cannot tell.
    fn witnessed(&self, survey: &Survey, integrity: &Integrity, id: i64) -> Option<bool> {
        // The leader keeps a frozen learner's connection for `syncLimit`, long after its heartbeats have stopped.
        let is_learner = (survey.leader_report()).is_some_and(|it| it.learners.contains(&id));
        if is_learner && survey.contact_lost_ms(id).is_some() {
            return Some(false);
        }
        let mut reports = survey.reports();
        if survey.in_quorum.contains(&id) || reports.any(|(_, it)| it.learners.contains(&id)) {
            return Some(true);
        }
        // An observer may be connected to a follower instead.
        let leader = survey.leader_view().filter(|_| !self.is_observer(id));
        (leader.map(|it| it.following.contains(&id)))
            // A heartbeat also names no leader while its sender merely suspects that leader.
            .or_else(|| survey.statement_of(id)?.leader.map(|_| true))
            .or_else(|| survey.named_leaders().contains(&id).then_some(true))
            .or_else(|| {
                let fault = integrity.fault_of(Some(id), None);
                (fault == Some(MemberDataState::Foreign)).then_some(false)
            })
    }

    /// Resolves unknown voters from the leader's count of synchronised followers.
    fn infer_unknown_voters(&mut self, survey: &Survey) {
        let leader = survey.leader().filter(|_| self.has_all_voters);
        let Some(followers) = leader.and_then(|(_, one)| one.metric("synced_followers")) else {
            return;
        };
        // The count does not say which of the unknown voters it includes, unless that is all or none.
        let is_up = match followers + 1 {
            counted if counted >= self.voter_count() as i64 => true,
            // A leader that counts no quorum still has followers, such as one with a hung disk.
            counted
                if counted <= self.voters(Presence::Up).len() as i64
                    && self.holds_without(None) =>
            {
                false
            }
            _ => return,
        };
        self.resolve(|quorum, id| (!quorum.is_observer(id)).then_some(is_up));
    }

    /// Whether a member that no witness sees in the quorum is known to be outside it. The caller's failure to query it
    /// does not show that: the member may serve behind a firewall, or in a quorum that the others are cut off from.
    fn is_ruled_out(&self, survey: &Survey, id: i64) -> bool {
        let members = || survey.members.iter().zip(&self.ids);
        let failure =
            members().find_map(|(one, its)| one.query_failure().filter(|_| *its == Some(id)));
        let Some(failure) = failure else {
            return false;
        };
        let is_refused = matches!(failure, ProbeFailure::Refused(_));
        let running = members().filter(|(one, _)| one.is_running());
        let running = BTreeSet::from_iter(running.filter_map(|(_, id)| *id));
        if self.is_available {
            // Each possible master of an observer has listed its learners.
            let has_reported = |id: &i64| survey.member(*id).is_some_and(|one| one.own.is_some());
            let is_unlisted = self.voters(Presence::Unknown).is_empty()
                && self.voters(Presence::Up).iter().all(has_reported);
            return is_unlisted || is_refused && zooid_zab::is_quorum(&self.membership, &running);
        }
        let others = &BTreeSet::from_iter(self.presence.keys().copied()) - &running;
        let mut waits = survey.members.iter().filter_map(Observation::wait);
        let is_only_server = self.presence.len() == 1
            && survey.members.len() == 1
            && !matches!(failure, ProbeFailure::Unknown(_));
        is_only_server
            || self.has_all_voters && !zooid_zab::is_quorum(&self.membership, &others)
            || is_refused && waits.all(|wait| !wait.doubts_refusal_by(id))
    }

    /// Recognises a Java leader with `leaderServes=no`: the only voter that is not serving, if no other is known to lead.
    fn infer_idle_leader(&mut self, survey: &Survey) {
        let has_follower = survey.serving().any(|(_, one)| one.mode == "follower");
        let has_leader =
            survey.serving().any(|(_, one)| one.is_leader()) || survey.leader_view().is_some();
        if !has_follower || has_leader || self.voters(Presence::Up).len() + 1 != self.voter_count()
        {
            return;
        }
        // If the sampling server already knows a leader that is not serving, another idle voter is really down.
        let idle = survey.members.iter().zip(&self.ids).filter(|(member, _)| {
            member.report == Err(ProbeFailure::NotServing)
                && member.own.is_none()
                && !survey.is_observer(member)
        });
        if let [(member, Some(id))] = idle.collect::<Vec<_>>()[..]
            && (survey.named_leaders().iter()).all(|named| Some(*named) == member.id)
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
        self.remains_without(stopped, &self.doubtful)
    }

    /// Whether the voters that are up form a quorum without `stopped` and without `unfit`.
    pub(crate) fn remains_without(&self, stopped: Option<i64>, unfit: &BTreeSet<i64>) -> bool {
        let mut up = self.voters(Presence::Up);
        up.retain(|id| Some(*id) != stopped && !unfit.contains(id));
        zooid_zab::is_quorum(&self.membership, &up)
    }

    /// Whether the voters whose state is unknown could be a quorum of their own.
    pub(crate) fn may_serve_unseen(&self) -> bool {
        zooid_zab::is_quorum(&self.membership, &self.voters(Presence::Unknown))
    }

    /// Whether no write can commit, because the quorum needs a stalled voter.
    pub(crate) fn is_stalled(&self) -> bool {
        !self.stalled.is_empty() && !self.remains_without(None, &self.stalled)
    }

    /// Whether clients can do without `stopped`: it admits none itself, or a quorum of the other voters does.
    pub(crate) fn admits_clients_without(&self, stopped: Option<i64>) -> bool {
        stopped.is_some_and(|id| self.closed.contains(&id))
            || self.remains_without(stopped, &self.closed)
    }

    /// Whether the sample leaves the state of some voters open. That includes an ensemble that serves although the
    /// reachable voters are no quorum.
    pub(crate) fn is_incomplete(&self) -> bool {
        !self.voters(Presence::Unknown).is_empty() || !self.holds_without(None)
    }
}

fn presence_of(is_up: bool) -> Presence {
    if is_up { Presence::Up } else { Presence::Down }
}
