//! Rates Apache ZooKeeper releases as members of a mixed ensemble.

use zooid_health::{Finding, Level, MemberSample, ServerReport, Version};

use super::Target;

/// A range of releases and its known problems.
struct Release {
    /// The first release of the range, and the first one after it.
    from: Version,
    to: Version,
    level: Level,
    /// The problems, with ZOOKEEPER issue numbers.
    text: &'static str,
    advice: &'static str,
}

const fn release(
    from: (u32, u32, u32),
    to: (u32, u32, u32),
    level: Level,
    text: &'static str,
    advice: &'static str,
) -> Release {
    Release {
        from: Version(from.0, from.1, from.2),
        to: Version(to.0, to.1, to.2),
        level,
        text,
        advice,
    }
}

const MAY_LOSE_WRITES: &str = "may lose acknowledged writes when it crashes while it catches up (4643, 4646, \
    4785), may not be counted afterwards (4685), and fails on writes in flight when it joins a Java \
    leader (4394)";
const MAY_FAIL_TO_JOIN: &str = "may fail when it joins a Java leader during writes (4394), but not a Zooid \
    leader; restart it after a change from observer to voter, before it leads (4352)";
const CONTINUE: &str =
    "continue: the risk exists at every restart of Java, and ends when this member is replaced";

/// Covers all versions without a gap.
const RELEASES: &[Release] = &[
    release(
        (0, 0, 0),
        (3, 5, 0),
        Level::Blocker,
        "is too old: it cannot read the lists of members that Zooid sends",
        "upgrade Java to 3.9.5 first",
    ),
    release(
        (3, 5, 0),
        (3, 6, 0),
        Level::Risk,
        "does not know the transaction that ends a session and lists its nodes, and was not tested \
         with Zooid",
        "upgrade Java to 3.9.5 first",
    ),
    release(
        (3, 6, 0),
        (3, 8, 0),
        Level::Risk,
        "has the protocol of 3.8, but was not tested with Zooid",
        "upgrade Java to 3.8.5 or 3.9.5 first",
    ),
    release((3, 8, 0), (3, 8, 5), Level::Risk, MAY_LOSE_WRITES, CONTINUE),
    release((3, 8, 5), (3, 9, 0), Level::Note, MAY_FAIL_TO_JOIN, ""),
    release((3, 9, 0), (3, 9, 2), Level::Risk, MAY_LOSE_WRITES, CONTINUE),
    release((3, 9, 2), (3, 9, 3), Level::Note, MAY_FAIL_TO_JOIN, ""),
    release(
        (3, 9, 3),
        (3, 9, 4),
        Level::Risk,
        "may send incomplete data to others if it was synchronised and not restarted since (4925)",
        "restart it before it can become the leader, or replace it early with --first ID",
    ),
    release((3, 9, 4), (3, 11, 0), Level::Ok, "is tested with Zooid", ""),
    release(
        (3, 11, 0),
        (u32::MAX, 0, 0),
        Level::Risk,
        "is newer than the releases that were tested",
        "try the migration on a copy of the ensemble first",
    ),
];

/// Returns the finding for a Java member's release.
pub(super) fn assess(member: &MemberSample, server: &ServerReport, to: Target) -> Option<Finding> {
    let version = server.version;
    let known = RELEASES
        .iter()
        .find(|one| (one.from..one.to).contains(&version))?;
    let level = match to {
        Target::Zooid => known.level,
        // The member already runs Java and is not replaced.
        Target::Java => known.level.min(Level::Risk),
    };
    let text = format!("Java {version} {}", known.text);
    Some(Finding::new(level, member.name(), text, known.advice))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_release_is_in_one_range() {
        for pair in RELEASES.windows(2) {
            assert!(pair[0].from < pair[0].to);
            assert_eq!(pair[0].to, pair[1].from);
        }
    }
}
