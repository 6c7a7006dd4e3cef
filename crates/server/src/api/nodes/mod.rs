//! The routes that read and write znodes.
//!
//! - [`read`]: reads, long polls and watch streams; [`children`]: listings; [`acl`]: ACLs
//! - [`write`](mod@write): single writes; [`multi`]: transactions; [`create`]: what both need for a create
//! - [`conditions`]: entity tags and conditional requests; [`multi_reply`]: decodes the reply to a multi

mod acl;
mod children;
mod conditions;
mod create;
mod multi;
mod multi_reply;
mod read;
mod write;

use super::problem::Problem;
use super::{ApiState, whoami};
use axum::body::{Body, to_bytes};
use axum::http::StatusCode;
use axum::routing::{MethodRouter, get, post};
use axum::{Extension, Router};
use std::sync::Arc;
use zooid_http::axum;
use zooid_proto::reserved::is_guarded;
use zooid_proto::{ErrorCode, JuteError, text};

pub(super) fn routes() -> Router<Arc<ApiState>> {
    let node = get(read::get)
        .post(write::post)
        .put(write::put)
        .delete(write::delete);
    let routes = [
        ("/v1/nodes", node),
        ("/v1/children", get(children::get)),
        ("/v1/acl", get(acl::get).put(acl::put)),
    ];
    let budget = Arc::new(multi::MultiBudget::new());
    let all = Router::new()
        .route("/v1/whoami", get(whoami::whoami))
        .route("/v1/multi", post(multi::post).layer(Extension(budget)));
    routes.into_iter().fold(all, with_subpaths)
}

/// Adds the route of the root, and of each path below it.
fn with_subpaths(
    all: Router<Arc<ApiState>>,
    (prefix, methods): (&str, MethodRouter<Arc<ApiState>>),
) -> Router<Arc<ApiState>> {
    all.route(prefix, methods.clone())
        .route(&format!("{prefix}/"), methods.clone())
        .route(&format!("{prefix}/{{*path}}"), methods)
}

/// Rejects a write to a credential or a limit rule. The leader cannot tell every such write from that of a command.
fn check_unguarded(path: &str) -> Result<(), Problem> {
    if !is_guarded(path) {
        return Ok(());
    }
    let why = format!("only zooid admin, limit, user and reload change {path:?}");
    Err(Problem::from(ErrorCode::NoAuth).with_detail(why))
}

fn bad(why: String) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, why)
}

fn unreadable(error: JuteError) -> Problem {
    let why = format!("cannot decode the internal reply: {error}");
    Problem::new(StatusCode::INTERNAL_SERVER_ERROR, why)
}

/// A JSON request body as text. Editors and PowerShell may add a byte order mark or write UTF-16.
async fn text_body(api: &ApiState, sent: Body) -> Result<String, Problem> {
    let bytes = body(api, sent).await?;
    let text =
        text::decode(&bytes).map_err(|error| bad(format!("cannot decode the body: {error}")))?;
    Ok(text.into_owned())
}

/// Reads a request body of at most `jute.maxbuffer` bytes.
async fn body(api: &ApiState, sent: Body) -> Result<Vec<u8>, Problem> {
    let max_bytes = api.server.shared.settings().max_frame_bytes;
    let sent = to_bytes(sent, usize::try_from(max_bytes).unwrap_or(0)).await;
    sent.map(Vec::from).map_err(|error| {
        let why = format!(
            "cannot read the body ({error}): the limit is {max_bytes} bytes (jute.maxbuffer)"
        );
        Problem::new(StatusCode::PAYLOAD_TOO_LARGE, why)
    })
}
