//! Reads the members' leader priorities, and explains why the highest one does not lead.

use std::cmp::Reverse;
use std::fmt;

use serde::Serialize;

use crate::survey::Survey;

/// The priorities of the serving voters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LeaderPriorities {
    /// The highest first.
    members: Vec<MemberPriority>,
    /// Whether a manual transfer has chosen the leader.
    suspended: bool,
    #[serde(skip)]
    is_leader_preferred: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
struct MemberPriority {
    id: i64,
    priority: i64,
}

/// Returns `None` without a leader, or if no serving voter has a priority.
pub fn leader_priorities(survey: &Survey) -> Option<LeaderPriorities> {
    let of_leader = &survey.leader()?.1.health_metrics;
    let voters = (survey.serving()).filter(|(_, report)| report.mode.as_str() != "observer");
    let mut members = Vec::from_iter(voters.filter_map(|(member, report)| {
        Some(MemberPriority {
            id: member.id?,
            priority: report.health_metrics.number("leader_priority").unwrap_or(0),
        })
    }));
    members.sort_by_key(|it| (Reverse(it.priority), it.id));
    let highest = members.first().filter(|it| it.priority > 0)?.priority;
    Some(LeaderPriorities {
        members,
        suspended: of_leader.number("leader_priority_suspended") == Some(1),
        is_leader_preferred: of_leader.number("leader_priority") >= Some(highest),
    })
}

impl fmt::Display for LeaderPriorities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let members = self.members.iter();
        let list =
            Vec::from_iter(members.map(|it| format!("server.{} has {}", it.id, it.priority)));
        write!(f, "Leader priority: {}.", list.join(", "))?;
        let best = self.members[0].id;
        match (self.is_leader_preferred, self.suspended) {
            (true, _) => Ok(()),
            (false, true) => write!(
                f,
                " A manual transfer chose the leader. It stays until the next election, or `zooid transfer-leader {best}`."
            ),
            (false, false) => write!(
                f,
                " A Zooid leader hands over once server.{best} has been healthy for 30 s, at most every 10 min."
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::metrics::Metrics;
    use crate::testing::{change, ensemble};

    fn describe(of_follower: &str, of_leader: &str) -> Option<String> {
        let mut sample = ensemble();
        for (id, text) in [(2, of_follower), (3, of_leader)] {
            change(&mut sample, id, |one| {
                one.health_metrics = Metrics::parse(text)
            });
        }
        leader_priorities(&sample).map(|it| it.to_string())
    }

    #[test]
    fn the_line_says_why_the_preferred_member_does_not_lead() {
        let (none, high) = ("zk_leader_priority\t0\n", "zk_leader_priority\t7\n");
        assert_eq!(describe(none, none), None);
        assert_eq!(
            describe(none, high).unwrap(),
            "Leader priority: server.3 has 7, server.1 has 0, server.2 has 0."
        );
        assert!(
            describe(high, none)
                .unwrap()
                .contains("once server.2 has been healthy")
        );
        let chosen = describe(
            high,
            "zk_leader_priority\t0\nzk_leader_priority_suspended\t1\n",
        );
        assert!(chosen.unwrap().ends_with("`zooid transfer-leader 2`."));
    }
}
