//! Finds the voters that are in the quorum, but that it cannot rely on.

use std::collections::BTreeSet;

use zooid_zab::QuorumView;

use crate::checks::agreement::voters;
use crate::ensemble::member_name;
use crate::finding::{Finding, Level};
use crate::quorum::{Presence, QuorumStatus};
use crate::reports::quorum_report::QuorumReport;
use crate::survey::Survey;
use crate::witnesses::lacks_heartbeats;

pub(crate) const STALLED: &str = "has left a write unacknowledged for syncLimit";

/// Returns each impaired voter with its fault, as the leader `own_id` sees them. Other members return none.
pub fn impaired_voters(own_id: i64, view: &QuorumView) -> Vec<(i64, &'static str)> {
    let members = QuorumReport::of(view).members;
    let Some(own) = members.get(&own_id) else {
        return Vec::new();
    };
    let following = || (own.following.iter()).filter_map(|id| Some((*id, members.get(id)?)));
    let disconnected = following()
        .filter(|&one| following().any(|other| lacks_heartbeats(one, other)))
        .map(|(id, _)| (id, "disconnected"));
    let stalled = own.stalled.iter().map(|id| (*id, "stalled"));
    stalled.chain(disconnected).collect()
}

/// Returns a finding for each voter that acknowledges nothing.
pub(crate) fn stalled(survey: &Survey) -> impl Iterator<Item = Finding> {
    let ids = survey.leader_view().into_iter().flat_map(|it| it.stalled);
    ids.map(|id| {
        Finding::new(
            Level::Blocker,
            name_of(survey, id),
            format!("{STALLED}, so it does not count towards the quorum"),
            "check the disk of its dataLogDir (by default, dataDir); the member catches up once that responds",
        )
    })
}

/// Returns a finding for each voter without room that has no report, which would have the details.
pub(crate) fn full(survey: &Survey, quorum: &QuorumStatus) -> impl Iterator<Item = Finding> {
    let has_report = |id: i64| survey.member(id).is_some_and(|one| one.report.is_ok());
    let ids = quorum.full.iter().copied();
    let ids = ids.filter(move |id| quorum.presence(*id) == Presence::Up && !has_report(*id));
    ids.map(|id| {
        Finding::new(
            Level::Risk,
            name_of(survey, id),
            "has no room for more data on its disk or in its memory",
            "run `zooid status -c zoo.cfg` on its host for the details (docs/guides/capacity.md)",
        )
    })
}

/// Returns the pairs of voters that follow the leader, but exchange no heartbeats.
pub(crate) fn disconnected_pairs(survey: &Survey) -> Vec<(i64, i64)> {
    let listed = survey.membership.iter().flat_map(voters);
    // A voter that the other does not list sends it nothing, which the finding about the membership covers.
    let has_same_voters =
        |id: &i64| survey.membership_by(*id).map(voters) == survey.membership.as_ref().map(voters);
    let serves = |id: &i64| {
        survey
            .statement_of(*id)
            .is_some_and(|it| it.leader.is_some())
    };
    let ids = BTreeSet::from_iter(listed.filter(serves).filter(has_same_voters));
    let pairs = (ids.iter()).flat_map(|one| ids.range(one..).map(move |other| (*one, *other)));
    pairs
        .filter(|(one, other)| {
            survey.is_in_sync(*one) != Some(false) && survey.is_in_sync(*other) != Some(false)
        })
        .filter(|(one, other)| survey.are_disconnected(*one, *other))
        .collect()
}

/// Returns a finding of `level` for each of the [`disconnected_pairs`].
pub(crate) fn disconnected(survey: &Survey, level: Level) -> impl Iterator<Item = Finding> {
    disconnected_pairs(survey).into_iter().map(move |(one, other)| {
        Finding::new(
            level,
            "quorum",
            format!("server.{one} and server.{other} exchange no heartbeats, so they cannot elect a leader together"),
            "repair the network between their election ports, in both directions",
        )
    })
}

fn name_of(survey: &Survey, id: i64) -> String {
    let address = survey.member(id).map(|one| one.address.as_str());
    member_name(Some(id), address)
}
