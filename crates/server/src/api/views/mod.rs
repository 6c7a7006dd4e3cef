//! The routes that report on the ensemble. All are read-only, except for closing a session.
//!
//! - [`members`]: health, and which members can stop; [`elections`]: past leaders
//! - [`sessions`]: sessions and what they own; [`peer_clients`]: the addresses of other members' clients
//! - [`session_history`]: who held a session, and why it ended
//! - [`recipes`]: locks, elections, queues and services
//! - [`history`]: the past changes of a node; [`backups`]: what can be restored
//! - [`links`]: replication from other ensembles; [`subtree_acl`]: the rules that cover a path

mod backups;
mod elections;
mod history;
mod links;
mod members;
mod peer_clients;
mod recipes;
mod session_history;
mod sessions;
pub(super) mod subtree_acl;

use super::context::RequestContext;
use super::problem::Problem;
use super::query::Query;
use super::visibility::ReadPermissions;
use super::{ApiState, response};
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use axum::{Extension, Router};
use backups::BackupListingCache;
use elections::EpochCache;
use history::SearchCheckpoints;
use history::replay::{self, BudgetGuard, Horizon, ReplayRequest};
use members::MembersView;
use peer_clients::{PeerClientCache, PeerClients};
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use zooid_backup::{PointInTime, PointInTimeError};
use zooid_history::{QUERY_PARAMETERS, Query as HistoryQuery};
use zooid_http::axum;
use zooid_model::id::parse_id;
use zooid_proto::path;
use zooid_runtime::Server;
use zooid_tree::Mode;

pub(super) fn routes() -> Router<Arc<ApiState>> {
    Router::new()
        .route("/v1/members", get(list_members))
        .route("/v1/sessions", get(list_sessions))
        .route("/v1/sessions/{id}", get(show_session).delete(close_session))
        .route("/v1/sessions/{id}/history", get(show_session_history))
        .route("/v1/recipes", get(list_recipes))
        .route("/v1/history", get(show_history))
        .route("/v1/history/", get(show_history))
        .route("/v1/history/{*path}", get(show_history))
        .route("/v1/replay", get(show_replay))
        .route("/v1/elections", get(list_elections))
        .route("/v1/backups", get(list_backups))
        .route("/v1/links", get(list_links))
        .route("/v1/subtree-acl", get(show_subtree_acl))
        .layer(Extension(Arc::new(ViewState::default())))
}

/// The caches and concurrency limits of the views.
struct ViewState {
    /// Permits for reading files or the backup.
    files: Arc<Semaphore>,
    /// The permit for a restore preview.
    previews: Arc<Semaphore>,
    members: MembersView,
    peer_clients: PeerClientCache,
    checkpoints: SearchCheckpoints,
    epochs: EpochCache,
    backups: BackupListingCache,
    links: links::WriteTimes,
}

/// The number of requests that may read files or the backup at once. Metrics and commands share the few blocking threads
/// ([`zooid_http::WORKERS`]) and must respond even while the disk or the backup storage stalls.
const MAX_FILE_READERS: usize = 1;

/// How long a request waits for a permit. A preview can hold it for minutes.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(10);

impl ViewState {
    /// Waits for a permit to read files or the backup.
    async fn file_permit(&self) -> Result<OwnedSemaphorePermit, Problem> {
        acquire(self.files.clone(), PERMIT_TIMEOUT).await
    }
}

async fn acquire(
    files: Arc<Semaphore>,
    max_wait: Duration,
) -> Result<OwnedSemaphorePermit, Problem> {
    let permit = timeout(max_wait, files.acquire_owned()).await;
    permit.ok().and_then(Result::ok).ok_or_else(|| {
        let why = "this server is reading its log or backup for another request: retry, or use another member";
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, why)
    })
}

impl Default for ViewState {
    fn default() -> ViewState {
        ViewState {
            files: Arc::new(Semaphore::new(MAX_FILE_READERS)),
            previews: Arc::new(Semaphore::new(1)),
            members: MembersView::default(),
            peer_clients: PeerClientCache::default(),
            checkpoints: SearchCheckpoints::default(),
            epochs: EpochCache::default(),
            backups: BackupListingCache::default(),
            links: links::WriteTimes::default(),
        }
    }
}

async fn list_members(
    context: RequestContext,
    Extension(state): Extension<Arc<ViewState>>,
) -> Result<Response, Problem> {
    let with_traffic = context.query(&["traffic"])?.flag("traffic")?;
    Ok(response::json(
        StatusCode::OK,
        &state.members.show(&context.api.server, with_traffic).await,
    ))
}

/// The default page size of `/v1/sessions`.
const DEFAULT_SESSIONS: usize = 100;

/// The clients of the other members with `scope=ensemble`; otherwise none.
async fn peers_in_scope(
    context: &RequestContext,
    state: &ViewState,
    query: &Query,
) -> Result<Arc<PeerClients>, Problem> {
    match query.text("scope") {
        None | Some("server") => Ok(Arc::default()),
        Some("ensemble") => Ok(state.peer_clients.get(&context.api.server).await),
        Some(other) => {
            let why = format!("invalid scope={other:?}: use server or ensemble");
            Err(Problem::new(StatusCode::BAD_REQUEST, why))
        }
    }
}

async fn list_sessions(
    context: RequestContext,
    Extension(state): Extension<Arc<ViewState>>,
) -> Result<Response, Problem> {
    let query = context.query(&["after", "limit", "scope"])?;
    let limit = limit(&query, DEFAULT_SESSIONS, sessions::MAX_LIMIT)?;
    let after = query
        .text("after")
        .map(|text| parse_hex_id(text, "a session"))
        .transpose()?;
    let shows_users = is_administrator(&context);
    let peers = peers_in_scope(&context, &state, &query).await?;
    respond(context, move |server, _| {
        let mut page = sessions::page(server, after, limit, shows_users);
        page.sessions = std::mem::take(&mut page.sessions)
            .into_iter()
            .map(|one| peers.describe(server, one))
            .collect();
        page.unavailable.clone_from(&peers.unavailable);
        Ok(page)
    })
    .await
}

async fn show_session(
    context: RequestContext,
    Extension(state): Extension<Arc<ViewState>>,
    Path(id): Path<String>,
) -> Result<Response, Problem> {
    let query = context.query(&["scope"])?;
    let id = parse_hex_id(&id, "a session")?;
    let shows_users = is_administrator(&context);
    let peers = peers_in_scope(&context, &state, &query).await?;
    respond(context, move |server, visibility| {
        let session = sessions::one(server, visibility, id, shows_users);
        Ok(peers.describe(server, session.ok_or_else(|| no_session(id))?))
    })
    .await
}

async fn show_session_history(
    context: RequestContext,
    Path(id): Path<String>,
) -> Result<Response, Problem> {
    context.query(&[])?;
    let history = session_history::show(&context, parse_hex_id(&id, "a session")?).await?;
    Ok(response::json(StatusCode::OK, &history))
}

/// The client port never reveals other clients' user names, so only administrators see them here.
fn is_administrator(context: &RequestContext) -> bool {
    let server = &context.api.server;
    context.credentials.require_administrator(server).is_ok()
}

async fn close_session(
    context: RequestContext,
    Path(id): Path<String>,
) -> Result<StatusCode, Problem> {
    context.query(&[])?;
    let id = parse_hex_id(&id, "a session")?;
    sessions::close::close(&context, id).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn list_recipes(
    context: RequestContext,
    Extension(state): Extension<Arc<ViewState>>,
) -> Result<Response, Problem> {
    let query = context.query(&["prefix", "scope"])?;
    let prefix = node_path(&query, "prefix")?;
    let peers = peers_in_scope(&context, &state, &query).await?;
    respond(context, move |server, visibility| {
        let mut found = recipes::find(server, visibility, &prefix);
        peers.complete_recipes(&mut found);
        Ok(found)
    })
    .await
}

async fn show_subtree_acl(context: RequestContext) -> Result<Response, Problem> {
    let path = node_path(&context.query(&["path"])?, "path")?;
    respond(context, move |server, visibility| {
        Ok(subtree_acl::covering(server, visibility, &path))
    })
    .await
}

/// A parameter that names a node, by default the root.
fn node_path(query: &Query, name: &str) -> Result<String, Problem> {
    let path = match query.text(name).unwrap_or("/").trim_end_matches('/') {
        "" => "/",
        trimmed => trimmed,
    };
    path::validate(path).map_err(|error| {
        let why = format!("{name}={path:?} is not a valid node path: {error}");
        Problem::new(StatusCode::BAD_REQUEST, why)
    })?;
    Ok(path.to_owned())
}

async fn list_links(
    context: RequestContext,
    Extension(state): Extension<Arc<ViewState>>,
) -> Result<Response, Problem> {
    context.query(&[])?;
    respond(context, move |server, visibility| {
        links::show(server, visibility, &state.links)
    })
    .await
}

/// The default page size of `/v1/history`.
const DEFAULT_CHANGES: usize = 20;

async fn show_history(
    context: RequestContext,
    Extension(state): Extension<Arc<ViewState>>,
) -> Result<Response, Problem> {
    let query = context.query(&["limit", "before"])?;
    let path = context.path()?;
    let limit = limit(&query, DEFAULT_CHANGES, history::MAX_CHANGES)?;
    let before = query
        .text("before")
        .map(|text| parse_hex_id(text, "a zxid"))
        .transpose()?;
    let is_current = before.is_some()
        || Horizon::of(&context, PointInTime::Latest)
            .await
            .is_ok_and(|it| it.is_current);
    let permit = state.file_permit().await?;
    let (context, mut page) = compute(context, move |server, visibility| {
        // Held until the read ends, even if the client disconnects.
        let _permit = permit;
        history::page(server, visibility, &state.checkpoints, &path, before, limit)
    })
    .await?;
    if !is_current {
        let outdated =
            "this member has no quorum, or its log is behind, so the newest changes may be missing";
        page.trouble = Some(
            page.trouble
                .map_or(outdated.to_owned(), |more| format!("{outdated}; {more}")),
        );
    }
    history::clients::name_in_page(&context, &mut page).await;
    respond(context, move |_, _| Ok(page)).await
}

async fn show_replay(
    context: RequestContext,
    Extension(state): Extension<Arc<ViewState>>,
) -> Result<Response, Problem> {
    let known = [&QUERY_PARAMETERS[..], &["data"]].concat();
    let query = Query::with_lists(&context.uri, &known, &["path"])?;
    let request = ReplayRequest {
        query: HistoryQuery::from_parameters(&|name| query.texts(name).collect())
            .map_err(|error| Problem::new(StatusCode::BAD_REQUEST, error.to_string()))?,
        with_data: query.text("data").is_none() || query.flag("data")?,
    };
    let horizon = Horizon::of(&context, request.query.end()).await?;
    let permit = state.file_permit().await?;
    let guard = BudgetGuard::new(&context.api.server, &request.query, horizon);
    let budget = guard.0.clone();
    let (context, mut result) = compute(context, move |server, visibility| {
        let _permit = permit;
        replay::run(server, visibility, &request, budget)
    })
    .await?;
    history::clients::name_in_replay(&context, &mut result).await;
    respond(context, move |_, _| Ok(result)).await
}

async fn list_elections(
    context: RequestContext,
    Extension(state): Extension<Arc<ViewState>>,
) -> Result<Response, Problem> {
    context.query(&[])?;
    let permit = state.file_permit().await?;
    respond(context, move |server, _| {
        let _permit = permit;
        Ok(state.epochs.show(server))
    })
    .await
}

async fn list_backups(
    context: RequestContext,
    Extension(state): Extension<Arc<ViewState>>,
) -> Result<Response, Problem> {
    let query = context.query(&["zxid", "time"])?;
    let at = match (query.text("zxid"), query.text("time")) {
        (None, None) => None,
        (Some(zxid), None) => Some(PointInTime::Zxid(parse_hex_id(zxid, "a zxid")?)),
        (None, Some(time)) => {
            let moment = time.parse::<PointInTime>();
            let wrong =
                |error: PointInTimeError| Problem::new(StatusCode::BAD_REQUEST, error.to_string());
            Some(moment.map_err(wrong)?)
        }
        (Some(_), Some(_)) => {
            let why = "give either zxid or time, not both";
            return Err(Problem::new(StatusCode::BAD_REQUEST, why));
        }
    };
    let Some(at) = at else {
        let members = state.members.show(&context.api.server, false).await;
        let mut findings = members.warnings.into_iter().chain(members.notes);
        let finding = findings.find(|it| it.about == "backup");
        let finding = finding.map(|it| format!("{}: {}", it.text, it.advice));
        // A preview can hold the permit for minutes; meanwhile, serve the cached listing.
        let permit = match state.files.clone().try_acquire_owned() {
            Err(_) if state.backups.is_listed() => None,
            Err(_) => Some(state.file_permit().await?),
            Ok(permit) => Some(permit),
        };
        return respond(context, move |server, _| {
            Ok(backups::show(
                server,
                &state.backups,
                permit.is_some(),
                finding,
            ))
        })
        .await;
    };
    let Ok(preview_permit) = state.previews.clone().try_acquire_owned() else {
        let why = "another preview is in progress: retry later";
        return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, why));
    };
    let permit = state.file_permit().await?;
    respond(context, move |server, visibility| {
        let _permits = (preview_permit, permit);
        backups::preview(server, visibility, &at)
    })
    .await
}

/// Builds a JSON response on a blocking thread, where it delays no other request.
async fn respond<Json: Serialize>(
    context: RequestContext,
    build: impl FnOnce(&Server, &ReadPermissions<'_>) -> Result<Json, Problem> + Send + 'static,
) -> Result<Response, Problem> {
    let (_, text) = compute(context, |server, visibility| {
        build(server, visibility).map(|found| response::json_line(&found))
    })
    .await?;
    Ok(response::reply(StatusCode::OK, "application/json", text))
}

/// Runs `build` on a blocking thread with the caller's permissions, and hands the context back.
async fn compute<T: Send + 'static>(
    context: RequestContext,
    build: impl FnOnce(&Server, &ReadPermissions<'_>) -> Result<T, Problem> + Send + 'static,
) -> Result<(RequestContext, T), Problem> {
    let found = spawn_blocking(move || {
        let server = &context.api.server;
        let ids = context.principal.all_ids();
        let visibility =
            zooid_runtime::security::visibility::ReadPermissions::on(&server.shared, &ids);
        let found = build(server, &visibility)?;
        Ok((context, found))
    });
    let failed = |_| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "internal server error");
    found.await.map_err(failed)?
}

/// The `limit` parameter.
fn limit(query: &Query, default: usize, max: usize) -> Result<usize, Problem> {
    match query.number("limit")?.unwrap_or(default) {
        limit if (1..=max).contains(&limit) => Ok(limit),
        limit => {
            let why = format!(
                "invalid limit={limit}: use 1 to {max}, and continue from the `next` value"
            );
            Err(Problem::new(StatusCode::BAD_REQUEST, why))
        }
    }
}

/// Parses a session ID or zxid. The `0x` is required, so that a decimal number is not misread.
fn parse_hex_id(text: &str, what: &str) -> Result<i64, Problem> {
    parse_id(text).ok_or_else(|| {
        let why = format!("{text:?} is not {what}: write it as 0x100002f3a5b0000");
        Problem::new(StatusCode::BAD_REQUEST, why)
    })
}

fn no_session(id: i64) -> Problem {
    let why = format!("session 0x{id:x} does not exist: it may have expired");
    Problem::new(StatusCode::NOT_FOUND, why)
}

/// The name of a watch mode.
fn watch_name(mode: Mode) -> &'static str {
    match mode {
        Mode::StdData => "data",
        Mode::StdChild => "children",
        Mode::Persistent => "persistent",
        Mode::Recursive => "persistent recursive",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn waiting_for_the_file_permit_times_out_with_advice() {
        let files = Arc::new(Semaphore::new(MAX_FILE_READERS));
        let first = acquire(files.clone(), PERMIT_TIMEOUT).await.unwrap();
        let refused = acquire(files.clone(), Duration::ZERO).await.unwrap_err();
        assert!(refused.detail().contains("another member"));
        drop(first);
        assert!(acquire(files, PERMIT_TIMEOUT).await.is_ok());
    }
}
