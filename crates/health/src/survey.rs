//! Holds the reports of all members at one point in time.

use crate::ensemble::SIZES;
use crate::ensemble::lag;
use crate::reports::report::ServerReport;
use std::collections::BTreeSet;
use zooid_proto::members::{Member, Role};

use zooid_proto::members::Membership;

use crate::ensemble::MemberSample;
use crate::reports::observation::Observation;
use crate::reports::report::ProbeFailure;
use crate::reports::self_report::SelfReport;

/// Everything that was collected from an ensemble or a standalone server.
#[derive(Debug, Clone, Default)]
pub struct Survey {
    /// The members whose client address is known, ordered by server ID and then by address.
    pub members: Vec<Observation>,
    /// The IDs of the members whose client address is unknown.
    pub unknown: Vec<i64>,
    pub(crate) shared: Vec<(Vec<String>, Vec<i64>)>,
    /// The membership, or `None` for a standalone server or if no member provided it.
    pub membership: Option<Membership>,
    pub(crate) in_quorum: BTreeSet<i64>,
    pub(crate) has_digests: bool,
    pub(crate) strays: Vec<String>,
}

/// What a collector knows besides the members' reports.
#[derive(Debug, Default)]
pub struct SurveyBuilder {
    /// Addresses that do not map to one member each, with the server IDs that responded there.
    pub shared: Vec<(Vec<String>, Vec<i64>)>,
    /// The membership, or `None` for a standalone server or if no member provided it.
    pub membership: Option<Membership>,
    /// The members that the sampling server knows from its own Zab state to be in the quorum.
    pub in_quorum: BTreeSet<i64>,
    /// Whether the sample is deep enough to compare digests.
    pub has_digests: bool,
    /// The given addresses that do not answer, and belong to no member.
    pub strays: Vec<String>,
}

impl SurveyBuilder {
    /// Completes the survey with the members whose client address is known.
    pub fn build(self, mut members: Vec<Observation>) -> Survey {
        members.sort_by_key(|one| (one.id.unwrap_or(i64::MAX), one.address.clone()));
        let listed = self.membership.iter().flat_map(|all| all.members.keys());
        let unknown = listed.filter(|id| members.iter().all(|one| one.id != Some(**id)));
        let mut survey = Survey {
            unknown: unknown.copied().collect(),
            members,
            shared: self.shared,
            membership: self.membership,
            in_quorum: self.in_quorum,
            has_digests: self.has_digests,
            strays: self.strays,
        };
        survey.identify_idle_members();
        survey
    }
}

/// Returns the members, so that a caller can add the results of further queries.
pub fn observations_mut(survey: &mut Survey) -> &mut [Observation] {
    &mut survey.members
}

impl Survey {
    /// Returns the members whose client address is known, ordered by server ID and then by address.
    pub fn members(&self) -> impl Iterator<Item = &MemberSample> {
        self.members.iter().map(|one| &one.sample)
    }

    /// Returns the IDs of the members whose client address is unknown.
    pub fn unknown(&self) -> &[i64] {
        &self.unknown
    }

    /// Returns the addresses that do not map to one member each, with the server IDs that responded there.
    pub fn shared(&self) -> &[(Vec<String>, Vec<i64>)] {
        &self.shared
    }

    /// Returns the membership, or `None` for a standalone server or if no member provided it.
    pub fn membership(&self) -> Option<&Membership> {
        self.membership.as_ref()
    }

    /// Returns the members that have a report.
    pub fn serving(&self) -> impl Iterator<Item = (&MemberSample, &ServerReport)> {
        let members = self.members();
        members.filter_map(|member| Some((member, member.report.as_ref().ok()?)))
    }

    /// Returns the leader, if exactly one member reports that role.
    pub fn leader(&self) -> Option<(&MemberSample, &ServerReport)> {
        let mut leaders = self.serving().filter(|(_, report)| report.is_leader());
        leaders.next().filter(|_| leaders.next().is_none())
    }

    /// Whether the sample is of a single standalone server.
    pub fn is_standalone(&self) -> bool {
        self.members().count() == 1 && self.serving().any(|(_, one)| one.mode == "standalone")
    }

    /// Returns a member's entry in the membership.
    pub fn config_of(&self, member: &MemberSample) -> Option<&Member> {
        self.membership()?.members.get(&member.id?)
    }

    /// Whether a member has no vote.
    pub fn is_observer(&self, member: &MemberSample) -> bool {
        match self.config_of(member) {
            Some(config) => config.role == Role::Observer,
            None => (member.report.as_ref()).is_ok_and(|report| report.mode == "observer"),
        }
    }

    /// Whether the voters form a quorum without `stopped`, provided that all the others are up.
    pub fn has_quorum_without(&self, stopped: &[&MemberSample]) -> bool {
        let (membership, ids) = self.voting_view();
        let mut remaining: BTreeSet<i64> = membership.members.keys().copied().collect();
        for (member, id) in self.members().zip(ids) {
            let same = |one: &&MemberSample| one.address == member.address;
            if let Some(id) = id.filter(|_| stopped.iter().any(same)) {
                remaining.remove(&id);
            }
        }
        zooid_zab::is_quorum(&membership, &remaining)
    }

    /// Returns the membership to compute quorums in, and the ID that each of `members` has there.
    ///
    /// If the membership is unknown, the observed members stand in for it with equal weights.
    pub fn voting_view(&self) -> (Membership, Vec<Option<i64>>) {
        if let Some(membership) = self.membership() {
            let ids = self.members().map(|member| member.id);
            return (membership.clone(), ids.collect());
        }
        let members = (1..).zip(self.members()).map(|(id, member)| {
            let config = Member {
                id,
                addresses: Vec::new(),
                role: match self.is_observer(member) {
                    true => Role::Observer,
                    false => Role::Participant,
                },
                client: None,
                client_is_static: false,
            };
            (id, config)
        });
        let membership = Membership {
            members: members.collect(),
            ..Membership::default()
        };
        let ids = membership.members.keys().copied().map(Some).collect();
        (membership, ids)
    }

    /// Returns the number of proposals that a follower has not acknowledged, if its leader reports that.
    pub(crate) fn measured_lag(&self, member: &MemberSample) -> Option<i64> {
        self.leader_report()?.lags.get(&member.id?).copied()
    }

    /// Returns the replication lag of a serving member. Where no leader measures it, it is estimated from the zxids, which
    /// were sampled at different times.
    pub fn lag_of(&self, member: &MemberSample) -> Option<i64> {
        let report = member.report.as_ref().ok()?;
        let newest = || self.serving().map(|(_, one)| one.zxid).max();
        let leader = self.leader().map(|(_, leader)| leader.zxid);
        self.measured_lag(member)
            .or_else(|| lag(report, leader.or_else(newest)?))
    }

    /// Returns one of the [`SIZES`] for the whole ensemble.
    ///
    /// Watches and local sessions belong to one member, so their total needs a value from every serving member.
    pub fn size(&self, name: &str) -> Option<i64> {
        let values = self.serving().map(|(_, report)| report.metric(name));
        match name {
            "watch_count" | "local_sessions" => values.reduce(|a, b| Some(a? + b?))?,
            _ => values.flatten().max(),
        }
    }

    /// Describes the known sizes in one line.
    pub fn describe_size(&self) -> String {
        let known = SIZES
            .iter()
            .filter_map(|(title, name)| Some(format!("{} {title}", self.size(name)?)));
        let mut parts: Vec<String> = known.collect();
        if parts.is_empty() {
            let nodes = self.serving().map(|(_, report)| report.nodes).max();
            parts.push(format!("{} nodes", nodes.unwrap_or(0)));
        }
        format!("Size: {}\n", parts.join(", "))
    }

    /// A member that does not serve opens no session, so only its response may reveal its server ID.
    pub(crate) fn identify_idle_members(&mut self) {
        while let Some(at) = self.members.iter().position(|one| {
            let is_new = one.reported_id.is_some_and(|id| self.member(id).is_none());
            one.id.is_none() && one.report.is_err() && is_new
        }) {
            let id = self.members[at].reported_id;
            self.members[at].sample.id = id;
            self.members.sort_by_key(|one| one.id.unwrap_or(i64::MAX));
            self.unknown.retain(|other| Some(*other) != id);
        }
    }

    /// Whether the ensemble processes requests. A server leads, follows or observes only while a quorum exists.
    pub(crate) fn has_quorum(&self) -> bool {
        !self.in_quorum.is_empty() || self.serving().any(|(_, report)| !report.is_read_only())
    }

    /// Returns what a member reports about itself.
    pub fn report_of(&self, member: &MemberSample) -> Option<&SelfReport> {
        self.at(&member.address)?.own.as_ref()
    }

    /// Returns the members that report themselves.
    pub fn reports(&self) -> impl Iterator<Item = (&MemberSample, &SelfReport)> {
        (self.members.iter()).filter_map(|one| Some((&one.sample, one.own.as_ref()?)))
    }

    /// Explains why a member does not serve clients, in its own words if possible.
    pub fn trouble(&self, member: &MemberSample) -> Option<String> {
        let state = self.report_of(member).map(|own| own.state.as_str());
        Some(match (member.report.as_ref().err()?, state) {
            (ProbeFailure::NotServing, Some("looking")) => {
                "is running, but has no leader".to_owned()
            }
            (ProbeFailure::NotServing, Some("leader")) => {
                "leads, but serves no clients (leaderServes=no)".to_owned()
            }
            (ProbeFailure::NotServing, Some(state)) => {
                format!("does not serve clients: its state is {state}")
            }
            (failure, _) => failure.to_string(),
        })
    }

    /// Returns the leader's own report, if exactly one server reports that role.
    pub(crate) fn leader_report(&self) -> Option<&SelfReport> {
        let reports = self.reports().map(|(_, own)| own);
        let mut leaders = reports.filter(|one| one.state == "leader");
        leaders.next().filter(|_| leaders.next().is_none())
    }

    pub(crate) fn at(&self, address: &str) -> Option<&Observation> {
        self.members.iter().find(|one| one.address == address)
    }

    pub(crate) fn member(&self, id: i64) -> Option<&Observation> {
        self.members.iter().find(|one| one.id == Some(id))
    }

    /// Returns the members whose own membership is known.
    pub(crate) fn views(&self) -> impl Iterator<Item = (&MemberSample, &Membership)> {
        (self.members.iter()).filter_map(|one| Some((&one.sample, one.membership.as_ref()?)))
    }

    pub(crate) fn membership_of(&self, member: &MemberSample) -> Option<&Membership> {
        self.at(&member.address)?.membership.as_ref()
    }
}
