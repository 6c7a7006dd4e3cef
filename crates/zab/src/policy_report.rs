//! What members report about their access rules, and when such reports confirm those of a starting member.
//!
//! Other releases, and commands without a quorum, change only the members' files. The policy can therefore be
//! outdated, and so can the files of a member that was down.

use std::collections::BTreeMap;

use crate::io::Sid;

/// A part of a member's data report.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PolicyReport {
    /// The version of the policy that the member's files include.
    pub version: i64,
    /// The fingerprint of the access rules that it has changed outside the policy, or 0 for none.
    pub changes: u32,
    /// The fingerprint of all access rules that it enforces, or 0 if that is unknown.
    pub rules: u32,
}

impl PolicyReport {
    /// The bit of `changes` that shows a change of the configured administrators.
    pub const ADMINISTRATORS: u32 = 1;

    /// Whether the sender has a change that the member with the report `own` may have missed.
    pub fn opposes(&self, own: PolicyReport) -> bool {
        // The same rule can be a change on one member, and a line of `zoo.cfg` on another.
        self.changes != 0 && self.changes != own.changes && self.rules != own.rules
    }
}

/// What the other members have last reported. A member's opposition outlasts its connection.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PolicyWitnesses {
    /// Has an entry for each other member.
    pub reports: BTreeMap<Sid, Option<PolicyReport>>,
    /// The number of members that run release 0.1.1, which can change access rules but does not report them.
    pub(crate) unknown: usize,
    /// Whether all voters are connected, and have reported.
    pub(crate) has_all_voters: bool,
}

impl PolicyWitnesses {
    /// Whether another member has changed its configured administrators.
    pub fn have_other_administrators(&self) -> bool {
        (self.reports.values().flatten()).any(|it| it.changes & PolicyReport::ADMINISTRATORS != 0)
    }

    /// Whether another member has a change that the member with the report `own` does not enforce.
    pub fn oppose(&self, own: PolicyReport) -> bool {
        self.reports.values().flatten().any(|it| it.opposes(own))
    }

    /// Whether a member with the report `own` may admit clients under a policy whose last access rule has `version`.
    pub fn confirm(&self, own: PolicyReport, version: i64) -> bool {
        let (is_opposed, reports) = (
            self.oppose(own),
            self.reports.values().flatten().chain([&own]),
        );
        // A member can have the disputed change as a line of `zoo.cfg`, which it does not report as one.
        let differs = |it: &PolicyReport| is_opposed && it.rules != own.rules;
        let opponents = reports.clone().filter(|it| differs(it)).count();
        let supporters = reports
            .filter(|it| !differs(it) && it.version >= version)
            .count();
        if own.version < version {
            // If no voter has the rule yet, none can have changed it.
            supporters > opponents + self.unknown || self.has_all_voters && !is_opposed
        } else {
            // A member keeps its own changes, as `--local` promises. One without any may have lost them with its disk.
            own.changes != 0 || supporters > opponents
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION: i64 = 2;

    /// A member, or `None` for one that runs release 0.1.1.
    type Member = Option<PolicyReport>;

    const fn member(version: i64, changes: u32, rules: u32) -> Member {
        Some(PolicyReport {
            version,
            changes,
            rules,
        })
    }

    const BEHIND: Member = member(1, 0, 1);
    const CURRENT: Member = member(2, 0, 1);
    const CHANGED: Member = member(2, 6, 6);
    const DRIFTED: Member = member(2, 8, 8);

    fn is_confirmed(own: Member, others: &[Member], voters: usize) -> bool {
        let reported = others.iter().flatten().count();
        let witnesses = PolicyWitnesses {
            reports: (1..).zip(others.iter().copied()).collect(),
            unknown: others.len() - reported,
            has_all_voters: reported + 1 == voters,
        };
        witnesses.confirm(own.unwrap(), VERSION)
    }

    /// All sequences of `length` members of these kinds.
    fn sequences(kinds: &[Member], length: u32) -> impl Iterator<Item = Vec<Member>> {
        let base = kinds.len();
        (0..base.pow(length)).map(move |number| {
            (0..length)
                .map(|digit| kinds[number / base.pow(digit) % base])
                .collect()
        })
    }

    #[test]
    fn a_member_of_three_needs_more_support_than_opposition() {
        for (own, others, expected) in [
            (CURRENT, &[][..], true),
            (CURRENT, &[None, None], true),
            (CURRENT, &[CHANGED], false),
            (CURRENT, &[CHANGED, CURRENT], true),
            (BEHIND, &[], false),
            (BEHIND, &[BEHIND], false),
            (BEHIND, &[BEHIND, BEHIND], true),
            (BEHIND, &[CURRENT], true),
            (CHANGED, &[CURRENT, CURRENT], true),
            (CHANGED, &[DRIFTED, DRIFTED], true),
            (CURRENT, &[CHANGED, member(2, 0, 6)], false),
            (member(1, 6, 6), &[member(1, 6, 6); 2], true),
        ] {
            assert_eq!(is_confirmed(own, others, 3), expected, "{own:?} {others:?}");
        }
    }

    #[test]
    fn a_new_disk_waits_if_a_majority_may_have_had_a_change() {
        for voters in 2..=7 {
            for others in sequences(
                &[BEHIND, CURRENT, CHANGED, DRIFTED, None],
                voters as u32 - 1,
            ) {
                let suspects = others
                    .iter()
                    .filter(|it| it.is_none_or(|it| it.changes != 0));
                let had_majority = suspects.count() + 1 > voters / 2;
                assert!(
                    !(had_majority && is_confirmed(BEHIND, &others, voters)),
                    "{others:?}"
                );
            }
        }
    }

    #[test]
    fn members_with_equal_rules_never_wait() {
        let kinds = [
            BEHIND,
            CURRENT,
            member(1, 2, 1),
            member(2, 2, 1),
            member(2, 4, 1),
        ];
        for all in (1..=5).flat_map(|voters| sequences(&kinds, voters)) {
            assert!(is_confirmed(all[0], &all[1..], all.len()), "{all:?}");
        }
    }

    #[test]
    fn some_member_serves_however_they_have_drifted() {
        let kinds = [
            CURRENT,
            CHANGED,
            DRIFTED,
            member(2, 6, 8),
            member(2, 4, 4),
            member(2, 0, 4),
        ];
        for all in (1..=5).flat_map(|voters| sequences(&kinds, voters)) {
            let serves = |at: usize| {
                is_confirmed(all[at], &[&all[..at], &all[at + 1..]].concat(), all.len())
            };
            assert!((0..all.len()).any(serves), "{all:?}");
        }
    }
}
