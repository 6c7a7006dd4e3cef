//! Decides which members a survey queries, and when it must query them again. The commands and the server bring their
//! own connections.

use crate::reports::observation::Observation;

/// Each round finds the members that only those of the previous round list.
const MAX_DISCOVERY_ROUNDS: usize = 3;

/// What the reports so far have led to.
#[derive(Debug)]
pub enum Discovery<Member> {
    /// These members have not been queried yet. None ends the discovery.
    Further(Vec<Member>),
    /// The discovery is complete, but has changed the ensemble, so the reports are outdated.
    Outdated,
}

/// A way to query the members of an ensemble.
#[expect(
    async_fn_in_trait,
    reason = "each caller knows whether its future is Send"
)]
pub trait MemberQueries {
    /// Identifies a member.
    type Member;

    /// Returns the members that are known so far.
    fn known(&self) -> Vec<Self::Member>;

    /// Queries members concurrently. One that has timed out before fails at once.
    async fn query(&mut self, members: Vec<Self::Member>) -> Vec<Observation>;

    /// Looks for the members that the last reports list.
    async fn discover(&mut self) -> Discovery<Self::Member>;

    /// Whether a member has timed out, and the reports must account for that.
    fn has_waited(&self) -> bool;
}

/// Returns the reports of all members, as they were after the last timeout.
pub async fn collect_reports(members: &mut impl MemberQueries) -> Vec<Observation> {
    let mut reports = members.query(members.known()).await;
    for _ in 0..MAX_DISCOVERY_ROUNDS {
        match members.discover().await {
            Discovery::Further(further) if further.is_empty() => break,
            Discovery::Further(further) => reports.extend(members.query(further).await),
            Discovery::Outdated => {
                reports = members.query(members.known()).await;
                break;
            }
        }
    }
    // The others answered before a member timed out, so they may still vouch for one that has just stopped.
    if members.has_waited() {
        reports = members.query(members.known()).await;
    }
    reports
}
