//! `DELETE /v1/sessions/0x..`: closes another client's session. Only an administrator may do so.

use crate::admin::http::access::SEND_SECRET;
use crate::api::context::RequestContext;
use crate::api::problem::Problem;
use axum::http::StatusCode;
use std::sync::Arc;
use zooid_http::axum;
use zooid_node::audit::{AuditEntry, Operation, Outcome};
use zooid_runtime::record_close;
use zooid_runtime::tasks::local_client;

pub(in crate::api::views) async fn close(context: &RequestContext, id: i64) -> Result<(), Problem> {
    let (who, server) = (&context.principal, &context.api.server);
    let user = context.credentials.require_administrator(server).map_err(|(status, why)| {
        let why = format!("closing another client's session requires all permissions on /: {why}; {SEND_SECRET}");
        Problem::new(status, why)
    })?;
    let ended = match local_client::close_session(server, id).await {
        Ok(false) => return Err(super::super::no_session(id)),
        result => result.map(drop),
    };
    if ended.is_ok() {
        record_close(server, id, format!("{user} from {}", who.peer.ip()));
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
        user,
        ?outcome,
        "an operator requested that a session be closed"
    );
    ended.map_err(|why| {
        let why = format!("cannot close the session 0x{id:x}: {why}");
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, why)
    })
}
