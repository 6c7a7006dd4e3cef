//! `DELETE /v1/sessions/0x..`: closes another client's session. Only an administrator may do so.

use crate::api::context::RequestContext;
use crate::api::problem::Problem;
use crate::operator;
use axum::http::StatusCode;
use std::sync::Arc;
use zooid_http::axum;
use zooid_node::audit::{AuditEntry, Operation, Outcome};

/// How often a local session is taken over if its client keeps reconnecting.
const MAX_ATTEMPTS: usize = 3;

pub(in crate::api::views) async fn close(context: &RequestContext, id: i64) -> Result<(), Problem> {
    let (who, server) = (&context.principal, &context.api.server);
    if let Err((status, why)) = context.credentials.require_administrator(server) {
        let why = format!("closing another client's session requires all permissions on /: {why}");
        return Err(Problem::new(status, why));
    }
    let timeout_ms = match server.shared.sessions.get(id) {
        Some(session) => session.timeout_ms(),
        None => return Err(super::super::no_session(id)),
    };
    let mut ended = Ok(());
    for _ in 0..MAX_ATTEMPTS {
        ended = operator::end_session(server, id, timeout_ms).await;
        if ended.is_ok() || server.shared.sessions.get(id).is_none() {
            break;
        }
    }
    let outcome = match &ended {
        Ok(()) => Outcome::Success,
        Err(_) => Outcome::Failure,
    };
    if let Some(auditor) = server.shared.auditor.get() {
        let ids: Arc<[_]> = who.ids.clone().into();
        auditor.note(&AuditEntry {
            session: Some(id),
            client: Some((&ids, who.peer.ip())),
            ..AuditEntry::for_server(Operation::CloseSession, outcome)
        });
    }
    tracing::info!(session = format_args!(
        "0x{id:x}"), peer = %who.peer,
        ?outcome,
        "an operator requested that a session be closed"
    );
    ended.map_err(|why| {
        let why = format!("cannot close the session 0x{id:x}: {why}");
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, why)
    })
}
