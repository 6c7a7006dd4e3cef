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

    pub(crate) fn policy_witnesses(&self) -> PolicyWitnesses {
        let (core, elections) = (&self.core, &self.core.elections);
        let reports = || {
            let related = (elections.reports.reporting()).filter(|&(sid, _)| {
                core.committed.member(sid).is_some() && !elections.reports.is_conflicting(sid)
            });
            related.filter_map(|(sid, it)| Some((sid, it.policy?)))
        };
        let is_present =
            |&voter: &_| voter == core.params.sid || reports().any(|(sid, _)| sid == voter);
        PolicyWitnesses {
            reports: reports().map(|(_, report)| report).collect(),
            has_all_voters: !core.repair.is_enabled || elections.voters().iter().all(is_present),
        }
    }

    /// Whether an operator has just restored or recovered this member's data, with its policy.
    pub(crate) fn has_chosen_data(&self) -> bool {
        self.core.data_report(false).is_chosen()
    }
}
