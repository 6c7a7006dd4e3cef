//! Answers the liveness, readiness and safe-to-stop probes.

use crate::admin::member;
use crate::state::Server;
use std::collections::{BTreeMap, BTreeSet};
use zooid_config::Role as MemberRole;
use zooid_runtime::admin::cluster;
use zooid_zab::{Role, is_quorum};

/// The text of a positive or a negative response.
pub(super) type ProbeResult = Result<String, String>;

/// Whether the core is running. A restart would not help a member that recovers, waits or is foreign.
pub(super) fn liveness(server: &Server) -> ProbeResult {
    match server.core.is_closed() {
        false => Ok("lives".to_owned()),
        true => Err("this server is shutting down".to_owned()),
    }
}

/// Whether the server takes part in the ensemble. That includes a leader with `leaderServes=no`.
pub(super) fn is_ready(server: &Server) -> ProbeResult {
    let shared = &server.shared;
    if shared.is_serving() || shared.is_running() {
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
    let own_id = seen.status.sid;
    let membership = cluster::membership(server);
    let mut voters = membership.clone();
    voters
        .members
        .retain(|_, one| one.role == MemberRole::Participant);
    if !voters.members.contains_key(&own_id) {
        return Ok("this member has no vote".to_owned());
    }
    let has_fault = cluster::data_fault(server).is_some();
    // A member that its data keeps out may stop, provided that the others serve.
    if !server.shared.is_running() && !has_fault {
        return Err(
            "this member has no leader: the ensemble has no quorum, or this one has lost it"
                .to_owned(),
        );
    }
    let mut up = BTreeSet::new();
    let mut reasons = BTreeMap::new();
    let is_leader = matches!(seen.status.role, Role::Leading { .. });
    // A leader knows its followers, but not which of them share a dispute with it.
    let asks_peers = !is_leader || has_fault;
    let survey = cluster::survey(server, |one| {
        asks_peers && one.role == MemberRole::Participant
    })
    .await;
    if is_leader {
        up = cluster::in_quorum(&seen);
    } else {
        // A follower notices a stalled leader only after syncLimit, so it counts only voters that respond now.
        for peer in &survey.sample().members {
            let Some(id) = peer.id else { continue };
            let reason = match &peer.report {
                Ok(report) if report.is_leader() || report.mode == "follower" => {
                    up.insert(id);
                    continue;
                }
                Ok(report) => format!("its role is {}", report.mode),
                Err(failure) => failure.to_string(),
            };
            reasons.insert(id, format!("{id} ({}: {reason})", peer.address));
        }
    }
    for (id, reason) in survey.unreliable_peers(own_id) {
        up.remove(&id);
        reasons.insert(id, format!("{id} ({reason})"));
    }
    up.remove(&own_id);
    let others = voters.members.keys().filter(|id| **id != own_id);
    let (present, missing): (Vec<i64>, Vec<i64>) = others.partition(|id| up.contains(id));
    let list = |ids: &[i64]| {
        let describe = |id: &i64| reasons.get(id).cloned().unwrap_or(id.to_string());
        ids.iter().map(describe).collect::<Vec<_>>().join(", ")
    };
    if is_quorum(&membership, &up) {
        Ok(format!(
            "the members {} make a quorum without it",
            list(&present)
        ))
    } else if missing.is_empty() {
        Err("the other voters do not form a quorum, even if all of them are up".to_owned())
    } else {
        Err(format!(
            "the other voters do not form a quorum; not known to be up and in sync: {}",
            list(&missing)
        ))
    }
}
