//! Extends a sample with the responses of members that do not serve, and with each member's view of the membership.

use std::collections::BTreeMap;

use zooid_proto::members::Membership;

use crate::ensemble::{EnsembleSample, MemberSample};
use crate::metrics::Metrics;
use crate::report::{NOT_SERVING, ProbeFailure, srvr_server_id, srvr_zxid};
use crate::self_report::SelfReport;

/// Everything that was collected from an ensemble. New inputs go here, because [`EnsembleSample`] cannot gain a field.
#[derive(Debug, Clone)]
pub struct Survey {
    sample: EnsembleSample,
    /// The metrics of the members that run without serving, by client address.
    idle: BTreeMap<String, Metrics>,
    /// The last zxid of each of those members.
    idle_zxids: BTreeMap<String, i64>,
    /// The membership that each member reports, by client address.
    memberships: BTreeMap<String, Membership>,
    /// What each Zooid server reports about itself, by client address.
    reports: BTreeMap<String, SelfReport>,
}

impl Survey {
    /// Starts a survey that has only the reports of serving members.
    pub fn new(sample: EnsembleSample) -> Survey {
        Survey {
            sample,
            idle: BTreeMap::new(),
            idle_zxids: BTreeMap::new(),
            memberships: BTreeMap::new(),
            reports: BTreeMap::new(),
        }
    }

    /// Returns the members' reports.
    pub fn sample(&self) -> &EnsembleSample {
        &self.sample
    }

    /// Returns the members, so that a caller can add the baselines of earlier samples.
    pub fn members_mut(&mut self) -> &mut [MemberSample] {
        &mut self.sample.members
    }

    /// Adds a member's response to `srvr zooid`, whether it serves or not.
    pub fn add_response(&mut self, address: &str, response: &str) {
        if response.starts_with(NOT_SERVING) {
            self.add_idle_response(address, response);
        }
        if let Some(report) = SelfReport::parse(response) {
            if let Some(membership) = report.membership() {
                self.add_membership(address, membership);
            }
            self.reports.insert(address.to_owned(), report);
        }
    }

    /// Adds the response to `srvr zooid` of a member that does not serve.
    pub fn add_idle_response(&mut self, address: &str, response: &str) {
        let metrics = Metrics::parse(response);
        self.idle.insert(address.to_owned(), metrics);
        if let Some(zxid) = srvr_zxid(response) {
            self.idle_zxids.insert(address.to_owned(), zxid);
        }
        let members = &mut self.sample.members;
        // Such a member opens no session, so its server ID may still be unknown.
        if let Some(id) = srvr_server_id(response)
            && members.iter().all(|one| one.id != Some(id))
            && let Some(member) = members.iter_mut().find(|one| one.address == address)
            && member.id.is_none()
        {
            member.id = Some(id);
            members.sort_by_key(|one| one.id.unwrap_or(i64::MAX));
            self.sample.unknown.retain(|other| *other != id);
        }
    }

    /// Adds the membership that one member reports.
    pub fn add_membership(&mut self, address: &str, membership: Membership) {
        self.memberships.insert(address.to_owned(), membership);
    }

    /// Returns the metrics in a member's response to `srvr zooid`, whether it serves or not.
    pub(crate) fn metrics_of<'a>(&'a self, member: &'a MemberSample) -> Option<&'a Metrics> {
        match &member.report {
            Ok(report) => Some(&report.health_metrics),
            Err(_) => self.idle.get(&member.address),
        }
    }

    /// Returns the last zxid of the member at `address`, whether it serves or not.
    pub(crate) fn zxid_at(&self, address: &str) -> Option<i64> {
        let serving = self
            .sample
            .serving()
            .find(|(one, _)| one.address == address);
        let zxid = serving.map(|(_, report)| report.zxid);
        zxid.or(self.idle_zxids.get(address).copied())
    }

    /// Returns what a member reports about itself.
    pub fn report_of(&self, member: &MemberSample) -> Option<&SelfReport> {
        self.reports.get(&member.address)
    }

    /// Returns the members that report themselves.
    pub fn reports(&self) -> impl Iterator<Item = (&MemberSample, &SelfReport)> {
        (self.sample.members.iter()).filter_map(|one| Some((one, self.report_of(one)?)))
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
        let mut leaders = self.reports.values().filter(|one| one.state == "leader");
        leaders.next().filter(|_| leaders.next().is_none())
    }

    /// Whether the leader has voter `id` in sync, or `None` if the leader does not say.
    pub(crate) fn is_in_sync(&self, id: i64) -> Option<bool> {
        let leader = self.leader_report()?;
        Some(leader.id == Some(id) || leader.learners.contains(&id))
    }

    pub(crate) fn member(&self, id: i64) -> Option<&MemberSample> {
        self.sample.members.iter().find(|one| one.id == Some(id))
    }

    /// Returns the members whose own membership is known.
    pub(crate) fn views(&self) -> impl Iterator<Item = (&MemberSample, &Membership)> {
        (self.sample.members.iter()).filter_map(|one| Some((one, self.membership_of(one)?)))
    }

    pub(crate) fn membership_of(&self, member: &MemberSample) -> Option<&Membership> {
        self.memberships.get(&member.address)
    }
}
