//! Checks that the voters which remain after a stop can elect a leader, each by its own membership.

use std::collections::BTreeSet;

use zooid_proto::members::Membership;

use crate::checks::agreement::voters;
use crate::quorum::{Presence, QuorumStatus};
use crate::reports::report::ProbeFailure;
use crate::survey::Survey;

pub(crate) const UNCONFIRMED: &str =
    "too few of the other voters have confirmed their state and membership";
pub(crate) const DISAGREEMENT: &str = "a remaining voter's own membership would have no quorum";
pub(crate) const DISTRUST: &str = "the other voters do not trust each other's certificates";
pub(crate) const DISCONNECTED: &str = "the other voters cannot reach each other to elect a leader";

/// Returns why `stopped` may not stop although enough voters are up.
pub(crate) fn obstacle(
    survey: &Survey,
    quorum: &QuorumStatus,
    stopped: i64,
) -> Option<&'static str> {
    let membership = survey.membership.as_ref()?;
    let mut remaining = confirmed(survey, quorum, stopped);
    // Only the leader notices a stalled follower. With `leaderServes=no`, a Java leader responds without a role.
    let has_idle_leader = survey.members.iter().any(|one| {
        one.report == Err(ProbeFailure::NotServing)
            && one.id.is_some_and(|id| quorum.presence(id) == Presence::Up)
    });
    let is_supervised =
        survey.leader_view().is_some() || survey.leader().is_some() || has_idle_leader;
    if !is_supervised || !zooid_zab::is_quorum(membership, &remaining) {
        return Some(UNCONFIRMED);
    }
    let members = Vec::from_iter(remaining.iter().filter_map(|id| survey.member(*id)));
    let reports = members.iter().filter_map(|one| one.own.as_ref());
    for id in reports.flat_map(|report| report.distrusted.keys()) {
        remaining.remove(id);
    }
    if !zooid_zab::is_quorum(membership, &remaining) {
        return Some(DISTRUST);
    }
    // The current leader needs only its own connections.
    let keeps_leader = (survey.leader_view()).is_some_and(|it| remaining.contains(&it.id));
    let pairs =
        (remaining.iter()).flat_map(|one| remaining.range(one..).map(|other| [*one, *other]));
    let cuts = Vec::from_iter(pairs.filter(|[one, other]| survey.are_disconnected(*one, *other)));
    let disagreement = remaining
        .iter()
        .find_map(|id| match survey.membership_by(*id) {
            Some(own) => {
                let is_stranded =
                    voters(own).contains(id) && !zooid_zab::is_quorum(own, &remaining);
                is_stranded.then_some(DISAGREEMENT)
            }
            // Apache ZooKeeper may reveal only the number of their voters.
            None => {
                let count = survey
                    .member(*id)?
                    .report
                    .as_ref()
                    .ok()?
                    .metric("quorum_size")?;
                (count != quorum.voter_count() as i64).then_some(UNCONFIRMED)
            }
        });
    let can_elect = keeps_leader || has_connected_quorum(membership, &remaining, &cuts);
    disagreement.or((!can_elect).then_some(DISCONNECTED))
}

/// Whether some of `voters` form a quorum without any of the `cuts` between them. One voter that reaches all others
/// is not enough, because it wins no election if its log is shorter than theirs.
fn has_connected_quorum(
    membership: &Membership,
    voters: &BTreeSet<i64>,
    cuts: &[[i64; 2]],
) -> bool {
    let cut = (cuts.iter()).find(|ends| ends.iter().all(|id| voters.contains(id)));
    let holds_without =
        |id: &i64| has_connected_quorum(membership, &(voters - &[*id].into()), cuts);
    zooid_zab::is_quorum(membership, voters)
        && cut.is_none_or(|ends| ends.iter().any(holds_without))
}

/// Whether `id` is a voter in the membership of a serving member.
pub(crate) fn has_vote(survey: &Survey, id: i64) -> bool {
    let serving = survey.views().filter(|(one, _)| one.report.is_ok());
    let mut views = serving.map(|(_, view)| view).chain(&survey.membership);
    views.any(|view| voters(view).contains(&id))
}

/// Returns the other voters that are known to be up, in sync and intact.
pub(crate) fn confirmed(survey: &Survey, quorum: &QuorumStatus, stopped: i64) -> BTreeSet<i64> {
    let is_inferred = survey.reports().next().is_none();
    // With reconfig, a follower has its leader's membership. Otherwise only the follower knows its own.
    let has_reconfig = survey.leader_report().is_some_and(|leader| {
        leader
            .settings
            .get("reconfigEnabled")
            .is_some_and(|value| value == "true")
    });
    let is_heard = |id| {
        let statement = survey.statement_of(id);
        statement.is_some_and(|it| it.has_same_voters && it.leader.is_some())
    };
    let is_confirmed = |id: i64| match survey.member(id).map(|one| &one.report) {
        Some(Ok(report)) if report.mode == "observer" => false,
        _ if survey.is_in_sync(id) == Some(false) => false,
        Some(Ok(_) | Err(ProbeFailure::NotServing)) => true,
        _ if is_heard(id) => true,
        // Without heartbeats, its leader notices only after `syncLimit` that it has stalled.
        Some(Err(ProbeFailure::Unreachable(_))) => false,
        _ => is_inferred || has_reconfig && survey.is_in_sync(id) == Some(true),
    };
    let ids = survey
        .members
        .iter()
        .filter_map(|one| one.id)
        .chain(survey.unknown.iter().copied());
    ids.filter(|id| *id != stopped && has_vote(survey, *id) && is_confirmed(*id))
        .filter(|id| quorum.presence(*id) == Presence::Up && !quorum.is_doubtful(*id))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quorum_that_is_connected_only_through_one_voter_does_not_count() {
        let lines = String::from_iter((1..=5).map(|id| format!("server.{id}=zk{id}:1:2\n")));
        let five = Membership::parse(&lines, true).unwrap();
        assert!(!has_connected_quorum(&five, &[1, 2, 3].into(), &[[2, 3]]));
        assert!(has_connected_quorum(
            &five,
            &[1, 2, 3, 4].into(),
            &[[2, 3], [2, 4]]
        ));
    }
}
