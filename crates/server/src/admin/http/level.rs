//! Serves the log level. Any caller can read it, and only administrators can change it.

use super::access::SEND_SECRET;
use super::{AdminState, authorize};
use axum::body::to_bytes;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use std::sync::Arc;
use zooid_http::{Caller, axum};
use zooid_runtime::settings::log_level;

/// The maximum filter length in bytes, which is enough for a directive per module.
const MAX_FILTER_BYTES: usize = 1024;

const NO_LOG: &str = "the log level of this process cannot be changed\n";

pub(super) async fn show() -> Response {
    match log_level::current() {
        Some(level) => (StatusCode::OK, level.get() + "\n").into_response(),
        None => (StatusCode::NOT_IMPLEMENTED, NO_LOG).into_response(),
    }
}

/// Sets the level to the request body. An empty body restores the configured level.
pub(super) async fn set(State(admin): State<Arc<AdminState>>, request: Request) -> Response {
    let (request, body) = request.into_parts();
    let Some(caller) = request.extensions.get::<Caller>().cloned() else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    let by = match authorize(&admin, &caller, &request, "loglevel").await {
        Ok(by) => by,
        Err((status, why)) => return (status, format!("{why}: {SEND_SECRET}\n")).into_response(),
    };
    let Some(level) = log_level::current() else {
        return (StatusCode::NOT_IMPLEMENTED, NO_LOG).into_response();
    };
    let Ok(body) = to_bytes(body, MAX_FILTER_BYTES).await else {
        return StatusCode::PAYLOAD_TOO_LARGE.into_response();
    };
    let (before, wanted) = (level.get(), String::from_utf8_lossy(&body));
    if let Err(why) = level.set(wanted.trim()) {
        return (StatusCode::BAD_REQUEST, why + "\n").into_response();
    }
    let now = level.get();
    by.audit(&admin.server, "loglevel", true);
    tracing::warn!(peer = %caller.address, user = by.user, before, now, "an operator changed the log level");
    (StatusCode::OK, now + "\n").into_response()
}
