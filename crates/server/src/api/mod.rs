//! The data API: the routes below `/v1` on the HTTP port. Their bodies are the types of [`zooid_model::api`].
//!
//! - [`auth`]: the authorization layer; [`visibility`]: which names, data and past values a caller may see
//! - [`context`]: the extractor that every handler starts with; [`query`]: query strings
//! - [`session_pool`]: the client sessions through which requests reach the tree
//! - [`response`], [`problem`]: successful and error responses
//! - [`nodes`]: znodes, children and ACLs; [`changes`]: the change stream; [`views`]: the ensemble
//! - [`leadership`]: the transfer of leadership
//! - [`metrics_history`]: recent metrics for the console; [`openapi`]: the description of all routes

pub(crate) mod auth;
mod changes;
pub(crate) mod context;
mod leadership;
mod metrics_history;
mod nodes;
mod openapi;
pub(crate) mod problem;
pub(crate) mod query;
pub(crate) mod response;
mod second_tree;
pub(crate) mod session_pool;
#[cfg(test)]
mod tests;
mod views;
mod whoami;

use auth::Principal;
use metrics_history::SampleRing;
use parking_lot::Mutex;
use problem::Problem;
use session_pool::{Reply, SessionPool};
use std::sync::Arc;
use zooid_http::axum::Router;
use zooid_http::axum::http::StatusCode;
use zooid_http::axum::middleware::from_fn_with_state;
use zooid_http::axum::routing::any;
use zooid_proto::Jute;
use zooid_runtime::Server;
pub(crate) use zooid_runtime::security::visibility;

/// The state that all handlers share.
pub(crate) struct ApiState {
    pub(crate) server: Arc<Server>,
    sessions: SessionPool,
    metrics: Mutex<SampleRing>,
}

/// All routes, with their `/v1` prefix. Starts the metrics sampler.
pub(crate) fn router(server: Arc<Server>) -> Router {
    let api = Arc::new(ApiState {
        sessions: SessionPool::new(server.clone()),
        metrics: Mutex::default(),
        server,
    });
    tokio::spawn(metrics_history::run_sampler(Arc::downgrade(&api)));
    Router::new()
        .merge(nodes::routes())
        .merge(changes::routes())
        .merge(views::routes())
        .merge(leadership::routes())
        .merge(metrics_history::routes())
        .route_layer(from_fn_with_state(api.clone(), auth::authorize))
        .merge(openapi::routes())
        .method_not_allowed_fallback(async || {
            let why = "method not allowed: the Allow header lists the supported ones";
            Problem::new(StatusCode::METHOD_NOT_ALLOWED, why)
        })
        .route("/v1", any(unknown))
        .route("/v1/{*path}", any(unknown))
        .with_state(api)
}

async fn unknown() -> Problem {
    let why = "unknown route: /v1/openapi.json lists all routes";
    Problem::new(StatusCode::NOT_FOUND, why)
}

impl ApiState {
    /// Submits a request as a client with these identities. ACLs, quotas, auditing, ordering and limits apply as usual.
    pub(crate) async fn submit<'a>(
        &self,
        who: &Principal,
        op: i32,
        request: &impl Jute<'a>,
    ) -> Result<Reply, Problem> {
        self.sessions.submit(who, op, request).await
    }
}
