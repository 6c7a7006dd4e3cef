//! Exchanges, in the data reports, the version of the policy that each member confirms.

use super::Peer;

impl Peer {
    /// Sets the version that this member confirms. Returns whether it has changed, which produces outputs.
    #[inline]
    pub(crate) fn set_policy_version(&mut self, version: Option<i64>) -> bool {
        let has_changed = version != std::mem::replace(&mut self.core.policy_version, version);
        if has_changed {
            self.core.elections.reports.needs_review = true;
            self.run_transitions();
        }
        has_changed
    }

    /// The version up to which the policy is known to be the last word on access.
    pub(crate) fn confirmed_policy_version(&self) -> i64 {
        let elections = &self.core.elections;
        let confirming = || {
            (elections.reports.reporting()).filter_map(|(sid, it)| Some((sid, it.policy_version?)))
        };
        // Any voter that is absent, runs another release or has changed its files may know of a later change.
        let is_unopposed =
            |&voter: &_| voter == self.core.params.sid || confirming().any(|(sid, _)| sid == voter);
        match !self.core.repair.is_enabled || elections.voters().iter().all(is_unopposed) {
            true => i64::MAX,
            false => confirming().map(|(_, version)| version).fold(0, i64::max),
        }
    }

    /// Whether an operator has just restored or recovered this member's data, with its policy.
    pub(crate) fn has_chosen_data(&self) -> bool {
        self.core.data_report(false).is_chosen()
    }
}
