//! Answers the liveness, readiness and safe-to-stop probes.

use crate::admin::member;
use zooid_config::Role as MemberRole;
use zooid_runtime::Server;
use zooid_runtime::admin::cluster;
use zooid_zab::Role;

/// The text of a positive or a negative response.
pub(super) type ProbeResult = Result<String, String>;

/// Whether the core is running. A restart would not help a member that recovers, waits or is foreign.
pub(super) fn liveness(server: &Server) -> ProbeResult {
    match server.has_core_exited() {
        false => Ok("lives".to_owned()),
        true => Err("this server is shutting down".to_owned()),
    }
}

/// Whether the server takes part in the ensemble, and can apply its access rules. That includes a leader with `leaderServes=no`.
pub(super) fn is_ready(server: &Server) -> ProbeResult {
    let shared = &server.shared;
    if shared.is_serving() || shared.is_running() {
        if shared.policy.is_closed() {
            return Err(zooid_health::REFUSES_CLIENTS.to_owned());
        }
        return Ok(format!("serves as {}", member::mode(server)));
    }
    if let Some(fault) = cluster::data_fault(server) {
        return Err(fault);
    }
    Err(match server.member_state() {
        None => "this server is stopping".to_owned(),
        Some(seen) => match seen.status.role {
            Role::Looking => "this member has no leader: an election is in progress".to_owned(),
            _ => format!(
                "this member does not serve yet: {}",
                seen.status.progress.name()
            ),
        },
    })
}

/// Whether the other voters keep a quorum if this one stops.
pub(super) async fn may_stop(server: &Server) -> ProbeResult {
    let Some(seen) = server.member_state() else {
        return Err("this server is standalone: no other server can serve its clients".to_owned());
    };
    // An observer that is down would only cost the timeout.
    let survey = cluster::survey(server, |one| one.role == MemberRole::Participant).await;
    survey.explain_stop(seen.status.sid)
}
