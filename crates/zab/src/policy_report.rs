//! What members report about their access rules, and when such reports confirm those of a starting member.
//!
//! Other releases, and commands without a quorum, change only the members' files. The policy can therefore be
//! outdated, and so can the files of a member that was down.

/// A part of a member's data report.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PolicyReport {
    /// The version of the policy that the member's files include.
    pub version: i64,
    /// The fingerprint of the access rules that it has changed outside the policy, or 0 for none.
    pub changes: u32,
}

impl PolicyReport {
    /// The bit of `changes` that shows a change of the configured administrators.
    pub const ADMINISTRATORS: u32 = 1;
}

/// The reports of the other connected members. Other releases send none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PolicyWitnesses {
    pub(crate) reports: Vec<PolicyReport>,
    pub(crate) has_all_voters: bool,
}

impl PolicyWitnesses {
    /// Whether another member has changed its configured administrators.
    pub fn have_other_administrators(&self) -> bool {
        self.reports
            .iter()
            .any(|it| it.changes & PolicyReport::ADMINISTRATORS != 0)
    }

    /// Whether a member with the report `own` may admit clients under a policy whose last access rule has `version`.
    pub fn confirm(&self, own: PolicyReport, version: i64) -> bool {
        let reports = || self.reports.iter();
        let is_compatible = |it: &&PolicyReport| it.changes == 0 || it.changes == own.changes;
        let supporters = reports()
            .chain([&own])
            .filter(is_compatible)
            .filter(|it| it.version >= version)
            .count();
        let alike = |one: &PolicyReport| reports().filter(|it| it.changes == one.changes).count();
        match reports().filter(|it| !is_compatible(it)).map(alike).max() {
            // If no voter has the rule yet, none can have changed it.
            None => supporters > 0 || self.has_all_voters,
            // Members that have drifted apart must not all wait for each other.
            Some(opponents) if own.changes != 0 && own.version >= version => {
                supporters >= opponents
            }
            Some(opponents) => supporters > opponents,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_of_three_needs_more_support_than_opposition() {
        let report = |version, changes| PolicyReport { version, changes };
        let (behind, current, changed) = (report(1, 0), report(2, 0), report(2, 7));
        for (own, others, expected) in [
            (current, &[][..], true),
            (current, &[changed], false),
            (current, &[changed, current], true),
            (behind, &[], false),
            (behind, &[behind], false),
            (behind, &[behind, behind], true),
            (behind, &[current], true),
            (behind, &[current, changed], false),
            (changed, &[current, current], true),
            (changed, &[report(2, 8), report(2, 9)], true),
            (changed, &[report(2, 8), report(2, 8)], false),
            (report(1, 7), &[report(1, 7), report(1, 7)], true),
        ] {
            let witnesses = PolicyWitnesses {
                reports: others.to_vec(),
                has_all_voters: others.len() == 2,
            };
            assert_eq!(witnesses.confirm(own, 2), expected, "{own:?} {others:?}");
        }
    }
}
