//! Orders the replacement of members.

use zooid_health::Survey;
use zooid_health::{MemberSample, ServerReport};

use super::Target;

/// The replacement of one member.
#[derive(Debug, Clone, PartialEq)]
pub struct Step<'e> {
    /// The member.
    pub member: &'e MemberSample,
    /// Its current state.
    pub report: &'e ServerReport,
    /// The reason for its position in the order.
    pub reason: &'static str,
}

/// Returns the remaining steps: observers, then followers by increasing connection count, then the
/// leader. `first` holds the server IDs of followers to move ahead of the others.
pub fn steps<'e>(observed: &'e Survey, to: Target, first: &[i64]) -> Vec<Step<'e>> {
    let mut steps: Vec<(_, Step<'e>)> = observed
        .serving()
        .filter(|(_, report)| !to.is(&report.kind))
        .map(|(member, report)| {
            let is_preferred = member.id.is_some_and(|id| first.contains(&id));
            let (rank, reason) = match report.mode.as_str() {
                _ if observed.is_observer(member) => (0, "an observer has no vote"),
                "leader" => (
                    3,
                    "the leader comes last, so that there is only one election",
                ),
                "standalone" => (3, "a standalone server"),
                _ if is_preferred => (1, "requested with --first"),
                _ => (2, "a follower: no election"),
            };
            let order = (rank, report.connections, member.id, member.address.clone());
            (
                order,
                Step {
                    member,
                    report,
                    reason,
                },
            )
        })
        .collect();
    steps.sort_by(|(one, _), (other, _)| one.cmp(other));
    steps.into_iter().map(|(_, step)| step).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_health::ServerImplementation;
    use zooid_health::testing::{change, ensemble, stop};

    fn order(observed: &Survey, to: Target, first: &[i64]) -> Vec<i64> {
        steps(observed, to, first)
            .iter()
            .map(|step| step.member.id.unwrap())
            .collect()
    }

    #[test]
    fn observers_then_followers_then_the_leader() {
        let mut observed = ensemble();
        assert_eq!(order(&observed, Target::Zooid, &[]), [4, 1, 2, 3]);
        change(&mut observed, 1, |report| report.connections = 11);
        assert_eq!(order(&observed, Target::Zooid, &[]), [4, 2, 1, 3]);
        assert_eq!(order(&observed, Target::Zooid, &[1, 3]), [4, 1, 2, 3]);
    }

    #[test]
    fn migrated_members_are_skipped() {
        let mut observed = ensemble();
        assert_eq!(order(&observed, Target::Java, &[]), [] as [i64; 0]);
        for id in [1, 4] {
            change(&mut observed, id, |report| {
                report.kind = ServerImplementation::Zooid("1".to_owned());
            });
        }
        assert_eq!(order(&observed, Target::Zooid, &[]), [2, 3]);
        assert_eq!(order(&observed, Target::Java, &[]), [4, 1]);
        stop(&mut observed, 2);
        assert_eq!(order(&observed, Target::Zooid, &[]), [3]);
    }
}
