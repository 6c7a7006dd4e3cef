//! Adapts the released functions that return only a part of a survey.

#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

use zooid_health::{EnsembleSample, MemberSample};
use zooid_proto::members::Membership;

use super::{query_peers, survey};
use crate::state::Server;

/// Returns the part of [`survey`] that the serving members report.
pub async fn sample(server: &Server) -> EnsembleSample {
    survey(server, |_| true).await.sample().clone()
}

/// Queries the other members concurrently, and omits those whose client address is unknown.
pub async fn observe_peers(
    server: &Server,
    membership: &Membership,
    own_id: i64,
) -> Vec<MemberSample> {
    let observed = query_peers(server, membership, own_id).await;
    observed.into_iter().map(|member| member.sample).collect()
}
