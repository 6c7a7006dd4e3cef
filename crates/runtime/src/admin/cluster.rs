//! Collects the reports of this server and of the other members, for `zooid-health` to evaluate.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;
use zooid_health::{
    EnsembleSample, FourLetterReply, MemberSample, Metrics, ProbeFailure, ServerImplementation,
    ServerReport, Survey, colocated_client_port, parse_srvr, srvr_data_fault,
};
use zooid_model::api::integrity::MemberDataState;
use zooid_proto::members::{Member, Membership};
use zooid_zab::Role;

use crate::admin::ask::CommandContext;
use crate::admin::others::{CandidateAddress, candidate_addresses};
use crate::admin::{data_metrics, health_metrics, member, responses, text};
use crate::state::{MemberState, Server};

/// The limit for all queries to one member.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// Bounds the work for a membership that is far too large by mistake.
const MAX_MEMBERS: usize = 100;

/// A member's report, and its unparsed response if it does not serve.
type Observation = (MemberSample, Option<String>);

/// Returns the part of [`survey`] that the serving members report.
pub async fn sample(server: &Server) -> EnsembleSample {
    survey(server, |_| true).await.sample().clone()
}

/// Surveys this server, and the other members that `is_queried` selects.
pub async fn survey(server: &Server, is_queried: impl Fn(&Member) -> bool) -> Survey {
    let Some(seen) = server.member_state() else {
        return Survey::new(EnsembleSample {
            members: vec![observe_self(server, None).0],
            ..EnsembleSample::default()
        });
    };
    let membership = membership(server);
    let own_id = seen.status.sid;
    let mut queried = membership.clone();
    queried
        .members
        .retain(|id, one| *id == own_id || is_queried(one));
    let mut observed = query_peers(server, &queried, own_id).await;
    // A server that is joining or has been removed is not a member.
    let own = membership.members.get(&own_id);
    observed.extend(own.map(|own| observe_self(server, Some(own))));
    observed.sort_by_key(|(member, _)| member.id);
    let is_located = |id: &i64| observed.iter().any(|(member, _)| member.id == Some(*id));
    let listed = membership.members.keys().copied();
    // The queries took time, in which the quorum may have been lost.
    let seen = server.member_state().unwrap_or(seen);
    let mut survey = Survey::new(EnsembleSample {
        unknown: listed.filter(|id| !is_located(id)).collect(),
        members: observed.iter().map(|(member, _)| member.clone()).collect(),
        membership: Some(membership),
        in_quorum: in_quorum(&seen),
        has_digests: true,
        ..EnsembleSample::default()
    });
    for (member, response) in observed {
        if let Some(response) = response {
            survey.add_idle_response(&member.address, &response);
        }
    }
    survey
}

/// Returns the active membership, or the configured one before the first synchronisation.
pub fn membership(server: &Server) -> Membership {
    let active = member::in_force(server);
    // The tree of a foreign member may list the hosts of another ensemble.
    let is_foreign =
        data_metrics::state_of(server.member_state().as_ref()) == MemberDataState::Foreign;
    match active.members.is_empty() || is_foreign {
        true => server.config.membership.clone().unwrap_or_default(),
        false => active,
    }
}

/// Explains why its data keeps this member from serving, if it does.
pub fn data_fault(server: &Server) -> Option<String> {
    match data_metrics::state_of(server.member_state().as_ref()).is_fault() {
        true => srvr_data_fault(&health_metrics::idle_lines(server)),
        false => None,
    }
}

/// Returns the members that this server knows to be in the quorum without asking them.
pub fn in_quorum(seen: &MemberState) -> BTreeSet<i64> {
    match seen.status.role {
        Role::Following {
            leader,
            serving: true,
            ..
        } => [leader, seen.status.sid].into(),
        Role::Leading { serving: true, .. } => {
            let learners = seen.status.learners.iter();
            let synced = learners.filter(|one| one.voting && !one.observer && one.synced);
            synced.map(|one| one.sid).chain([seen.status.sid]).collect()
        }
        _ => BTreeSet::new(),
    }
}

fn observe_self(server: &Server, config: Option<&Member>) -> Observation {
    let listed = config.and_then(|config| {
        candidate_addresses(server, config)
            .first()
            .map(CandidateAddress::to_string)
    });
    let bound = (*server.client_address.read()).or(server.tls_address());
    let ask = CommandContext {
        server,
        conn: None,
        argument: responses::ZOOID_ARGUMENT,
        now: server.clock.now(),
    };
    let member = MemberSample {
        address: (listed.or(bound.map(|address| address.to_string()))).unwrap_or_default(),
        id: server.config.ensemble.as_ref().map(|ensemble| ensemble.sid),
        // A leader with `leaderServes=no` runs without serving.
        report: match server.shared.is_serving() || server.shared.is_running() {
            true => parse_srvr(&text::srvr(&responses::server_stats(&ask))),
            false => Err(ProbeFailure::NotServing),
        },
    };
    let response = member
        .report
        .is_err()
        .then(|| health_metrics::idle_lines(server));
    (member, response)
}

/// Queries the other members concurrently, and omits those whose client address is unknown.
pub async fn observe_peers(
    server: &Server,
    membership: &Membership,
    own_id: i64,
) -> Vec<MemberSample> {
    let observed = query_peers(server, membership, own_id).await;
    observed.into_iter().map(|(member, _)| member).collect()
}

async fn query_peers(server: &Server, membership: &Membership, own_id: i64) -> Vec<Observation> {
    let own = membership.members.get(&own_id);
    let peers = membership.members.values().filter(|one| one.id != own_id);
    let mut tasks = JoinSet::new();
    for peer in peers.take(MAX_MEMBERS) {
        let (mut guesses, mut configured) = (Vec::new(), Vec::new());
        for place in candidate_addresses(server, peer) {
            // This server's port cannot be that of another member on the same host.
            let ports = own.zip(place.local_port());
            match ports.and_then(|(own, port)| colocated_client_port(own, port, peer)) {
                Some(port)
                    if peer.client.is_none()
                        || (place.uses_tls() && peer.secure_client().is_none()) =>
                {
                    guesses.push(place.at_port(port))
                }
                _ => configured.push(place),
            }
        }
        tasks.spawn(observe_peer(peer.id, configured, guesses));
    }
    tasks.join_all().await.into_iter().flatten().collect()
}

async fn observe_peer(
    id: i64,
    configured: Vec<CandidateAddress>,
    guesses: Vec<CandidateAddress>,
) -> Option<Observation> {
    let observation = |place: &CandidateAddress, report| MemberSample {
        address: place.to_string(),
        id: Some(id),
        report,
    };
    let attempts = async {
        let mut first_failure = None;
        for place in &configured {
            let (report, response) = match query(place).await {
                // The address is this server's or another member's, so the assumed port was wrong.
                Err(error) if error.kind() == ErrorKind::AddrInUse => continue,
                Ok((Ok(report), _)) if report.server_id.is_some_and(|other| other != id) => {
                    continue;
                }
                Ok(reply) => reply,
                Err(error) => (Err(failure(&error)), None),
            };
            if matches!(report, Ok(_) | Err(ProbeFailure::NotServing)) {
                return Some((observation(place, report), response));
            }
            first_failure.get_or_insert((observation(place, report), None));
        }
        for place in &guesses {
            if let Ok((Ok(report), _)) = query(place).await
                && report.server_id == Some(id)
            {
                return Some((observation(place, Ok(report)), None));
            }
        }
        first_failure
    };
    timeout(QUERY_TIMEOUT, attempts).await.unwrap_or_else(|_| {
        let failure = ProbeFailure::Unreachable("no answer in time".to_owned());
        Some((observation(configured.first()?, Err(failure)), None))
    })
}

async fn query(
    place: &CandidateAddress,
) -> io::Result<(Result<ServerReport, ProbeFailure>, Option<String>)> {
    let mut text = place.send_command("srvr zooid\n").await?;
    if text.is_empty() {
        // A server that closes before it has read the argument can lose its response to the reset.
        text = place.send_command("srvr").await?;
    }
    let mut report = parse_srvr(&text);
    if let Ok(report) = &mut report
        && report.kind == ServerImplementation::Java
    {
        let response = place.send_command("mntr").await.ok();
        report.set_metrics(FourLetterReply::parse(response.as_deref(), Metrics::parse));
    }
    let response = report.is_err().then_some(text);
    Ok((report, response))
}

fn failure(error: &io::Error) -> ProbeFailure {
    match error.kind() {
        ErrorKind::ConnectionRefused => ProbeFailure::Refused(error.to_string()),
        // The member may well serve clients that have a suitable certificate.
        ErrorKind::InvalidData => ProbeFailure::Unknown(format!("TLS failed: {error}")),
        _ => ProbeFailure::Unreachable(error.to_string()),
    }
}
