//! Serves the `shed_connections` command.

use super::access::CallerInfo;
use super::{json, json_response, refusal};
use crate::admin::value::Fields;
use axum::body::{Body, to_bytes};
use axum::http::StatusCode;
use axum::response::Response;
use serde_json::Value;
use zooid_http::axum;
use zooid_runtime::Server;
use zooid_runtime::admin::shed::shed_connections;

pub(super) const NAME: &str = "shed_connections";

/// The body is an object with one number.
const MAX_BODY_BYTES: usize = 1024;

pub(super) async fn run(server: &Server, body: Body, by: &CallerInfo) -> Response {
    let percentage = match percentage(body).await {
        Ok(percentage) => percentage,
        Err(why) => return refusal(StatusCode::BAD_REQUEST, NAME, &why),
    };
    let connections = shed_connections(server, percentage);
    tracing::warn!(peer = %by.peer, user = by.user, percentage, connections, "an operator closed client connections");
    let mut fields = Fields::default();
    fields.add("connections_shed", connections);
    fields.add("percentage_requested", i64::from(percentage));
    json_response(StatusCode::OK, json::reply(NAME, &fields, None))
}

/// Accepts a quoted number and truncates a fraction, as Java does.
async fn percentage(body: Body) -> Result<u8, String> {
    const INVALID: &str = "Invalid JSON or failed to read request body";
    let body = to_bytes(body, MAX_BODY_BYTES).await;
    let request = match body
        .map_err(|error| format!("{INVALID}: {error}"))?
        .trim_ascii()
    {
        [] => Value::Null,
        body => serde_json::from_slice(body).map_err(|error| format!("{INVALID}: {error}"))?,
    };
    let value = request
        .get("percentage")
        .ok_or("Missing required field: percentage")?;
    match value
        .as_f64()
        .or_else(|| value.as_str()?.trim().parse().ok())
    {
        Some(number @ 0.0..101.0) => Ok(number as u8),
        _ => Err("Percentage must be between 0 and 100".to_owned()),
    }
}
