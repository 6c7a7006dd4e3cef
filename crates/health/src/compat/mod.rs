//! Adapts the released items that take or return an [`EnsembleSample`] or unparsed responses.

#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

pub(crate) mod sample;

use zooid_model::api::integrity::MemberDataState;
use zooid_proto::members::{Member, Membership};

use crate::activity::Activity;
use crate::ensemble::EnsembleView;
use crate::observation::Observation;
use crate::ranking::Rankings;
use crate::{
    BackupHealth, Diagnosis, DiagnosisInputs, Finding, LastElection, MemberSample, Metrics,
    ServerReport, Status, Survey, Verdict,
};
pub use sample::EnsembleSample;

impl Survey {
    /// Starts a survey that has only the reports of serving members.
    pub fn new(sample: EnsembleSample) -> Survey {
        let mut members = sample::Observations::default();
        members.extend(sample.members.into_iter().map(Observation::from));
        Survey {
            members,
            unknown: sample.unknown,
            shared: sample.shared,
            membership: sample.membership,
            in_quorum: sample.in_quorum,
            has_digests: sample.has_digests,
            strays: Vec::new(),
        }
    }

    /// Returns the members' reports.
    pub fn sample(&self) -> &EnsembleSample {
        self.members.sample.get_or_init(|| EnsembleSample {
            members: self.members().cloned().collect(),
            unknown: self.unknown.clone(),
            shared: self.shared.clone(),
            membership: self.membership.clone(),
            in_quorum: self.in_quorum.clone(),
            has_digests: self.has_digests,
        })
    }

    /// Returns the members, so that a caller can add the baselines of earlier samples.
    pub fn members_mut(&mut self) -> &mut [MemberSample] {
        self.members.lend(self.sample().clone())
    }

    /// Adds a member's response to `srvr zooid`, whether it serves or not.
    pub fn add_response(&mut self, address: &str, response: &str) {
        self.update(address, |one| one.read(response));
    }

    /// Adds the response to `srvr zooid` of a member that does not serve.
    pub fn add_idle_response(&mut self, address: &str, response: &str) {
        self.update(address, |one| one.read_idle(response));
    }

    /// Adds the membership that one member reports.
    pub fn add_membership(&mut self, address: &str, membership: Membership) {
        self.update(address, |one| one.membership = Some(membership.clone()));
    }

    /// Runs all checks. `verdict` must be the evaluation of this survey.
    pub fn diagnose(&self, verdict: &Verdict, setup: &DiagnosisInputs) -> Diagnosis {
        self.diagnose_with(verdict, setup, &[])
    }

    fn update(&mut self, address: &str, change: impl Fn(&mut Observation)) {
        let members = self.members.iter_mut();
        members
            .filter(|one| one.address == address)
            .for_each(change);
        self.identify_idle_members();
    }
}

impl EnsembleView for EnsembleSample {
    fn members(&self) -> impl Iterator<Item = &MemberSample> {
        self.members.iter()
    }

    fn unknown(&self) -> &[i64] {
        &self.unknown
    }

    fn shared(&self) -> &[(Vec<String>, Vec<i64>)] {
        &self.shared
    }

    fn membership(&self) -> Option<&Membership> {
        self.membership.as_ref()
    }
}

impl EnsembleSample {
    /// Returns the members that have a report.
    pub fn serving(&self) -> impl Iterator<Item = (&MemberSample, &ServerReport)> {
        EnsembleView::serving(self)
    }

    /// Returns the leader, if exactly one member reports that role.
    pub fn leader(&self) -> Option<(&MemberSample, &ServerReport)> {
        EnsembleView::leader(self)
    }

    /// Whether the sample is of a single standalone server.
    pub fn is_standalone(&self) -> bool {
        EnsembleView::is_standalone(self)
    }

    /// Returns a member's entry in the membership.
    pub fn config_of(&self, member: &MemberSample) -> Option<&Member> {
        EnsembleView::config_of(self, member)
    }

    /// Whether a member has no vote.
    pub fn is_observer(&self, member: &MemberSample) -> bool {
        EnsembleView::is_observer(self, member)
    }

    /// Whether the voters form a quorum without `stopped`, provided that all the others are up.
    pub fn has_quorum_without(&self, stopped: &[&MemberSample]) -> bool {
        EnsembleView::has_quorum_without(self, stopped)
    }

    /// Returns the replication lag of a member. Without a report from the leader, the highest zxid stands in.
    pub fn lag_of(&self, report: &ServerReport) -> Option<i64> {
        EnsembleView::lag_of(self, report)
    }

    /// Returns one of the [`SIZES`] for the whole ensemble.
    pub fn size(&self, name: &str) -> Option<i64> {
        EnsembleView::size(self, name)
    }

    /// Describes the known sizes in one line.
    pub fn describe_size(&self) -> String {
        EnsembleView::describe_size(self)
    }
}

impl Activity {
    /// Compares two samples that were taken `seconds` apart.
    pub fn between(before: &EnsembleSample, after: &EnsembleSample, seconds: f64) -> Activity {
        let [before, after] = [before, after].map(|one| Survey::new(one.clone()));
        crate::activity::between(&before, &after, seconds)
    }
}

impl Rankings {
    /// Reads the rankings from the members' metrics. Apache ZooKeeper has none.
    pub fn of(sample: &EnsembleSample) -> Rankings {
        crate::ranking::rankings(&Survey::new(sample.clone()))
    }
}

impl BackupHealth {
    /// Returns the most recent state that any member reports, or `None` if no member reports a backup.
    pub fn of(sample: &EnsembleSample) -> Option<BackupHealth> {
        crate::backup::backup_health(&Survey::new(sample.clone())).map(|it| it.health)
    }
}

impl LastElection {
    /// Returns `None` if the leader does not report its elections.
    pub fn of(sample: &EnsembleSample) -> Option<LastElection> {
        crate::elections::last_election(&Survey::new(sample.clone()))
    }
}

impl<'a> Status<'a> {
    /// Combines a sample with the verdict on it.
    pub fn new(sample: &EnsembleSample, verdict: &'a Verdict) -> Status<'a> {
        Status::of(&Survey::new(sample.clone()), verdict)
    }
}

/// Evaluates the health of an ensemble from the reports of its serving members. [`Survey::evaluate`] also considers
/// the others.
pub fn evaluate(sample: &EnsembleSample) -> Verdict {
    Survey::new(sample.clone()).evaluate()
}

/// Runs all checks. `verdict` must be the evaluation of `sample`.
pub fn diagnose(sample: &EnsembleSample, verdict: &Verdict, setup: &DiagnosisInputs) -> Diagnosis {
    Survey::new(sample.clone()).diagnose(verdict, setup)
}

/// Runs the strict checks for a rolling operation: any blocker means that no member may stop.
///
/// If `min_zxid` is given, every member must have applied it.
pub fn check_consistency(sample: &EnsembleSample, min_zxid: Option<i64>) -> Vec<Finding> {
    crate::consistency::rolling_checks(&Survey::new(sample.clone()), min_zxid)
}

/// Returns a note for each member that refused any of the words.
pub fn whitelist_findings(sample: &EnsembleSample) -> Vec<Finding> {
    crate::whitelist::refused_words(&Survey::new(sample.clone()))
}

/// Returns the data state in a response to `srvr zooid`. Apache ZooKeeper and older releases report none.
pub fn srvr_data_state(response: &str) -> Option<MemberDataState> {
    Some(crate::observation::parse_data(&Metrics::parse(response))?.state)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::ensemble;
    use crate::{HealthState, ProbeFailure};

    #[test]
    fn changes_through_the_sample_and_added_responses_combine() {
        let mut survey = Survey::new(ensemble());
        assert_eq!(*survey.sample(), ensemble());
        survey.add_response("host1:2181", "Report: {\"id\":1}\n");
        survey.members_mut().swap(0, 1);
        assert_eq!(survey.reports().next().unwrap().0.id, Some(1));

        let member = &mut survey.members_mut()[0];
        (member.id, member.report) = (None, Err(ProbeFailure::NotServing));
        assert_eq!(survey.evaluate().state, HealthState::Degraded);
        let idle = "Server ID: 2\nzk_data_state{state=\"foreign\"}\t1\n";
        survey.add_idle_response("host2:2181", idle);
        assert_eq!(survey.sample().members[1].id, Some(2));
        survey.members_mut().reverse();
        assert!(survey.unreliable_peers(3).contains_key(&2));
    }
}
