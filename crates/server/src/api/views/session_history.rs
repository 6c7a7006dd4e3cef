//! `GET /v1/sessions/{id}/history`, and the clients that other views name. Only administrators may read them.
//!
//! Members have no credential of their own for each other's client ports, so this one asks the others with the caller's
//! secret, as `zooid session show` would.

use crate::admin::http::access::{SEND_SECRET, presented_secret};
use crate::admin::member;
use crate::api::context::RequestContext;
use crate::api::problem::Problem;
use std::time::Duration;
use tokio::task::JoinSet;
use zooid_client::{Security, Tls};
use zooid_health::{MemberRecords, ReadSessions, SessionEvidence};
use zooid_model::api::session_history::SessionHistory;
use zooid_model::id::HexId;
use zooid_proto::admin::AdminSecret;
use zooid_runtime::admin::peer_queries::client_ports;
use zooid_runtime::control::Operation;
use zooid_runtime::read_sessions;

/// The limit for connecting to another member, and again for its reply.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// Bounds the work for a membership that is far too large by mistake.
const MAX_MEMBERS: usize = 100;

pub(super) async fn show(context: &RequestContext, id: i64) -> Result<SessionHistory, Problem> {
    Ok(gather(context, vec![HexId(id)]).await?.history(HexId(id)))
}

/// Asks all members for their records of at most 1,000 sessions. Fails unless the caller is an administrator.
pub(super) async fn gather(
    context: &RequestContext,
    sessions: Vec<HexId>,
) -> Result<SessionEvidence, Problem> {
    let server = &context.api.server;
    (context.credentials.require_administrator(server)).map_err(|(status, why)| {
        let why =
            format!("only an administrator may read the session history: {why}; {SEND_SECRET}");
        Problem::new(status, why)
    })?;
    let own_id = server.config().ensemble.as_ref().map(|own| own.sid);
    let membership = member::in_force(server);
    let peers = membership
        .members
        .values()
        .filter(|it| own_id.is_some_and(|own| own != it.id));
    let mut queries = JoinSet::new();
    for peer in peers.take(MAX_MEMBERS) {
        let (id, ports) = (peer.id, client_ports(server, peer));
        let ports = ports.into_iter().map(|(address, tls)| {
            (
                address,
                tls.map(|it| Tls::new(move |host| it.connect(host))),
            )
        });
        let (ports, sessions) = (usable_ports(context, ports.collect()), sessions.clone());
        let secret = ensemble_secret(context);
        queries.spawn(async move {
            let reply = async { query(id, ports?, secret?, ReadSessions { sessions }).await };
            reply.await.map_err(|why| format!("server.{id}: {why}"))
        });
    }
    let own = read_sessions(server, sessions).await;
    let mut evidence = SessionEvidence::default();
    let others = queries.join_all().await;
    for result in others
        .into_iter()
        .chain([own.map_err(|why| format!("this member: {why}"))])
    {
        match result {
            Ok(reply) => evidence.replies.push(reply),
            Err(why) => evidence.failures.push(why),
        }
    }
    evidence.replies.sort_by_key(|it| it.member);
    evidence.failures.sort();
    // The credential may have been revoked meanwhile.
    context.access.authorize().await?;
    Ok(evidence)
}

/// The caller's secret, if the other members accept it too.
fn ensemble_secret(context: &RequestContext) -> Result<AdminSecret, String> {
    let credential = context.credentials.administrator.as_ref();
    let secret = presented_secret(&context.headers).and_then(|it| it.parse().ok());
    match (credential, secret) {
        (Some(credential), Some(secret)) if !credential.is_local_token() => Ok(secret),
        _ => Err(
            "not asked: log in with a secret from `zooid admin add`, or use `zooid session show`"
                .to_owned(),
        ),
    }
}

type ClientPort = (String, Option<Tls>);

/// Orders a member's ports, TLS first. A secret that arrived encrypted is never sent on in plaintext.
fn usable_ports(
    context: &RequestContext,
    mut ports: Vec<ClientPort>,
) -> Result<Vec<ClientPort>, String> {
    if ports.is_empty() {
        return Err("its server.N line has no client port".to_owned());
    }
    ports.sort_by_key(|(_, tls)| tls.is_none());
    ports.retain(|(_, tls)| tls.is_some() || !context.access.has_tls());
    match ports.is_empty() {
        true => Err(
            "not asked: it has no TLS client port for your secret; use `zooid session show`"
                .to_owned(),
        ),
        false => Ok(ports),
    }
}

/// Returns the first reply of member `id`, or the failure of its first port.
async fn query(
    id: i64,
    ports: Vec<ClientPort>,
    secret: AdminSecret,
    request: ReadSessions,
) -> Result<MemberRecords, String> {
    let mut first_failure = None;
    for (address, tls) in ports {
        let security = Security { tls, login: None }.with_administrator(secret.clone());
        let name = ReadSessions::NAME;
        let reply = zooid_probe::control::call::<MemberRecords>(
            &address,
            &security,
            name,
            &request,
            QUERY_TIMEOUT,
        );
        let failure = match reply.await {
            Ok(reply) if reply.member == Some(id) => return Ok(reply),
            Ok(_) => {
                format!("{address} is another server: add the client ports to the server.N lines")
            }
            Err(error) => error.to_string(),
        };
        first_failure.get_or_insert(failure);
    }
    Err(first_failure.unwrap_or_default())
}
