//! Exchanges the members' reports on their access rules.

use super::Peer;
use crate::policy_report::{PolicyReport, PolicyWitnesses};

impl Peer {
    /// Sets this member's report, which can produce outputs.
    pub(crate) fn set_policy_report(&mut self, report: PolicyReport) {
        if self.core.policy.replace(report) != Some(report) {
            self.core.elections.reports.needs_review = true;
            self.run_transitions();
        }
    }

    /// Whether [`Peer::policy_witnesses`] may have changed since the last call.
    #[inline]
    pub(crate) fn take_policy_review(&mut self) -> bool {
        std::mem::take(&mut self.core.elections.reports.is_reviewed)
    }

    pub(crate) fn policy_witnesses(&self) -> PolicyWitnesses {
        let (core, reports) = (&self.core, &self.core.elections.reports);
        let last = |sid| {
            reports
                .last_of(sid)
                .filter(|_| !reports.is_conflicting(sid))
        };
        let policy = |sid| last(sid)?.policy;
        let others = || {
            core.committed
                .membership()
                .members
                .keys()
                .copied()
                .filter(|&sid| sid != core.params.sid)
        };
        let is_present = |&voter: &_| {
            voter == core.params.sid
                || reports
                    .reporting()
                    .any(|(sid, _)| sid == voter && policy(sid).is_some())
        };
        PolicyWitnesses {
            reports: others().map(|sid| (sid, policy(sid))).collect(),
            unknown: others()
                .filter_map(last)
                .filter(|it| it.policy.is_none())
                .count(),
            has_all_voters: !core.repair.is_enabled
                || core.elections.voters().iter().all(is_present),
        }
    }

    /// Whether an operator has just restored or recovered this member's data, with its policy.
    pub(crate) fn has_chosen_data(&self) -> bool {
        self.core.data_report(false).is_chosen()
    }
}
