//! Serves the HTTP port: the commands of Java's AdminServer and the health probes.
//!
//! - [`json`]: the response format
//! - [`access`]: authentication and authorization; [`transfer`]: snapshot and restore
//! - [`probes`]: `/livez`, `/readyz`, `/stopz`; [`level`]: `/loglevel`; [`shed`]: `shed_connections`

pub(crate) mod access;
mod json;
mod level;
mod probes;
mod redaction;
mod shed;
#[cfg(test)]
mod testing;
mod transfer;

use crate::admin::commands::{self, Command, CommandEffect, ServingRequirement};
use crate::admin::context::CommandContext;
use crate::admin::listing;
use crate::admin::query::decoded;
use crate::admin::value::Fields;
use crate::{api, console};
use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{ALLOW, CONTENT_TYPE, HeaderName, HeaderValue};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use rustix::system::uname;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::sync::{Mutex, MutexGuard};
use tokio::task::spawn_blocking;
use transfer::SnapshotTransfers;
use zooid_config::{AdminHttps, Config};
use zooid_http::{AcceptedProtocols, Caller, HttpServer, Options, axum};
use zooid_runtime::Server;
use zooid_runtime::net::listen::BoundPort;
use zooid_runtime::net::rejection_log::RejectionLogLimiter;
use zooid_runtime::resources::{descriptors, memory_limit};
pub use zooid_runtime::state::SnapshotTransferMetrics;

/// The error of a command that requires a serving server.
const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests";

/// Binds and serves the HTTP port. A failure is not fatal: it is logged, and the result is `None`.
pub async fn start(server: &Arc<Server>) -> Option<HttpServer> {
    let config = &server.config().admin;
    if !config.enabled {
        return None;
    }
    let (host, port, url) = (&config.address, config.port, &config.command_url);
    match serve(server).await {
        Ok(http) => {
            tracing::info!(
                "Started AdminServer on address {host}, port {port} and command URL {url}"
            );
            Some(http)
        }
        Err(error) => {
            tracing::warn!(
                %host,
                port,
                %error,
                "cannot start the AdminServer; choose another port with admin.serverPort, or disable it with \
                 admin.enableServer=false"
            );
            None
        }
    }
}

async fn serve(server: &Arc<Server>) -> std::io::Result<HttpServer> {
    let config = &server.config().admin;
    let port = u16::try_from(config.port).map_err(|_| std::io::ErrorKind::InvalidInput)?;
    let sockets = BoundPort::new(Some(&config.address), port)
        .await?
        .into_sockets();
    let tls = server.security.admin.clone();
    let speaks = match (config.https, tls) {
        (AdminHttps::Only, Some(tls)) => AcceptedProtocols::Tls(tls),
        (AdminHttps::Also, Some(tls)) => AcceptedProtocols::Both(tls),
        _ => AcceptedProtocols::Plain,
    };
    let options = Options {
        speaks,
        idle: Duration::from_millis(u64::try_from(config.idle_timeout_ms).unwrap_or(0).max(1)),
        connections: descriptors::for_http(),
        names: names(&server.config()),
    };
    let http = HttpServer::start()?.with_max_active_requests(memory_limit::for_http());
    http.serve(sockets, router(server.clone()), options)?;
    Ok(http)
}

/// Returns the host names through which a browser may make changes: those of this machine, of the
/// members and in `admin.hostNames`.
fn names(config: &Config) -> Vec<String> {
    let mut names = vec![
        uname().nodename().to_string_lossy().into_owned(),
        config.admin.address.clone(),
    ];
    names.extend(config.admin.host_names.iter().cloned());
    let members = config
        .membership
        .iter()
        .flat_map(|all| all.members.values());
    let addresses = members.flat_map(|member| &member.addresses);
    names.extend(addresses.map(|address| address.host.clone()));
    names
}

/// Returns all routes of the HTTP port.
pub(crate) fn router(server: Arc<Server>) -> Router {
    // With `admin.commandURL=/`, the command list replaces the console.
    let console = match server.config().admin.command_url.trim_matches('/') {
        "" => Router::new(),
        _ => console::router(),
    };
    let api = api::router(server.clone());
    let admin = Arc::new(AdminState {
        transfers: SnapshotTransfers::new(&server.config().admin),
        listings: ListingThrottle::default(),
        refused: RejectionLogLimiter::default(),
        server,
    });
    Router::new()
        .route("/livez", get(liveness))
        .route("/readyz", get(is_ready))
        .route("/stopz", get(may_stop))
        .route("/metrics", get(metrics).post(metrics))
        .route(
            "/loglevel",
            get(level::show).post(level::set).put(level::set),
        )
        .fallback(command)
        .with_state(admin)
        .merge(console)
        .merge(api)
}

struct AdminState {
    server: Arc<Server>,
    transfers: SnapshotTransfers,
    listings: ListingThrottle,
    /// Rate-limits log lines about unauthorized callers.
    refused: RejectionLogLimiter,
}

/// Needs no login. An administrator's secret adds the busiest paths and clients, where others may not see them.
async fn metrics(
    State(admin): State<Arc<AdminState>>,
    request: axum::http::request::Parts,
) -> Response {
    let is_administrator = access::has_administrator_secret(&admin.server, &request).await;
    let asked = request.uri.query().map(str::to_owned);
    zooid_runtime::admin::scrape::respond(admin.server.clone(), asked, is_administrator).await
}

async fn liveness(State(admin): State<Arc<AdminState>>) -> Response {
    let instance = [(
        zooid_model::api::INSTANCE_HEADER,
        zooid_runtime::admin::instance_id(),
    )];
    (instance, probed(probes::liveness(&admin.server))).into_response()
}

async fn is_ready(State(admin): State<Arc<AdminState>>) -> Response {
    probed(probes::is_ready(&admin.server))
}

async fn may_stop(State(admin): State<Arc<AdminState>>) -> Response {
    probed(probes::may_stop(&admin.server).await)
}

fn probed(probed: probes::ProbeResult) -> Response {
    let (status, text) = match probed {
        Ok(yes) => (StatusCode::OK, yes),
        Err(no) => (StatusCode::SERVICE_UNAVAILABLE, no),
    };
    (status, text + "\n").into_response()
}

/// Handles all paths under `admin.commandURL`.
async fn command(State(admin): State<Arc<AdminState>>, request: Request) -> Response {
    let config = admin.server.config();
    let url = config.admin.command_url.trim_end_matches('/');
    let (request, body) = request.into_parts();
    let path = decoded(request.uri.path());
    let name = match path.strip_prefix(url) {
        Some("" | "/") => "",
        Some(rest) if rest.starts_with('/') => &rest[1..],
        _ => return StatusCode::NOT_FOUND.into_response(),
    };
    let Some(caller) = request.extensions.get::<Caller>().cloned() else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    if admin.server.config().admin.https == AdminHttps::Also && !caller.has_tls {
        let plain = &admin.server.transferred.plain;
        plain.fetch_add(1, Ordering::Relaxed);
    }
    let method = request.method.clone();
    if method == Method::OPTIONS {
        return (StatusCode::OK, ALLOWED).into_response();
    }
    let is_post = method == Method::POST;
    if !is_post && method != Method::GET && method != Method::HEAD {
        return (StatusCode::METHOD_NOT_ALLOWED, ALLOWED).into_response();
    }
    if name.is_empty() {
        return list(url).into_response();
    }
    let Some(command) = commands::by_name(name) else {
        return refusal(StatusCode::OK, name, &format!("Unknown command: {name}"));
    };
    let shared = &admin.server.shared;
    let is_needed = !matches!(command.serving, ServingRequirement::NotNeeded);
    if is_needed && !shared.is_serving() && !shared.is_running() {
        return refusal(StatusCode::OK, name, NOT_SERVING);
    }
    let mut by = None;
    // `CommandEffect` has no variant for this command.
    let sheds = command.names[0] == shed::NAME;
    let needs_post = sheds || matches!(command.kind, CommandEffect::Restore);
    if needs_post || matches!(command.kind, CommandEffect::Snapshot) {
        match authorize(&admin, &caller, &request, command.names[0]).await {
            Ok(proved) => by = Some(proved),
            Err((status, why)) => return refusal(status, name, why),
        }
    }
    if is_post != needs_post {
        let right = if is_post { "GET, HEAD" } else { "POST" };
        let allowed = [(ALLOW, HeaderValue::from_static(right))];
        return (StatusCode::METHOD_NOT_ALLOWED, allowed).into_response();
    }
    if let Some(why) = caller
        .foreign
        .filter(|_| !matches!(command.kind, CommandEffect::Reads))
    {
        return refusal(StatusCode::FORBIDDEN, name, why);
    }
    let (entries, word) = (listing::entries(&admin.server, command.word), command.word);
    let max_entries = memory_limit::at_most(usize::MAX, 16) / ENTRY_BYTES;
    if entries > max_entries {
        let why = format!(
            "{entries} entries exceed the {max_entries} that this server has memory for over HTTP: use \
             the four-letter word {word} (4lw.commands.whitelist)"
        );
        return refusal(StatusCode::SERVICE_UNAVAILABLE, name, &why);
    }
    let _permit = match entries > LARGE_LISTING_ENTRIES {
        true => Some(admin.listings.wait().await),
        false => None,
    };
    let max_bytes = memory_limit::at_most(MAX_PATH_BYTES, 64);
    if listing::paths_exceed(&admin.server, word, max_bytes) {
        let why = format!(
            "the paths exceed the {max_bytes} bytes that HTTP shows: use the four-letter word {word} \
             (4lw.commands.whitelist)"
        );
        return refusal(StatusCode::SERVICE_UNAVAILABLE, name, &why);
    }
    let Some(by) = by else {
        // A caller that may download the whole tree may also see every path.
        let is_administrator =
            listing::lists_paths(word) && access::check(&admin.server, &request).await.is_ok();
        return run(
            &admin.server,
            command,
            request.uri.query(),
            is_administrator,
        )
        .await;
    };
    let response = match command.kind {
        CommandEffect::Snapshot => {
            transfer::snapshot(&admin, command, request.uri.query(), &by).await
        }
        CommandEffect::Restore => transfer::restore(&admin, command, body, &by).await,
        _ => shed::run(&admin.server, body, &by).await,
    };
    by.audit(
        &admin.server,
        command.names[0],
        response.status().is_success(),
    );
    response
}

/// Returns the caller if it is an administrator. Logs the rejection otherwise.
async fn authorize(
    admin: &AdminState,
    caller: &Caller,
    request: &Parts,
    command: &str,
) -> Result<access::CallerInfo, access::AccessRejection> {
    let checked = access::check(&admin.server, request).await;
    if let Err((_, why)) = checked
        && let Some(times) = admin.refused.record(why, Instant::now())
    {
        let peer = caller.address;
        tracing::warn!(%peer, command, times, reason = %why, "rejected an HTTP admin command");
    }
    checked
}

const ALLOWED: [(HeaderName, HeaderValue); 1] =
    [(ALLOW, HeaderValue::from_static("GET, HEAD, POST, OPTIONS"))];

/// The memory of a watch or ephemeral node in a response, excluding its path.
const ENTRY_BYTES: usize = 256;

/// The total length of the paths in such a response.
const MAX_PATH_BYTES: usize = 64 << 20;

/// Longer listings wait for the [`ListingThrottle`].
const LARGE_LISTING_ENTRIES: usize = 50_000;

/// The minimum pause between two of them.
const LARGE_LISTING_INTERVAL: Duration = Duration::from_secs(1);

/// Spaces out large listings. They are copied under locks that block writes, and need no authorization.
#[derive(Default)]
struct ListingThrottle(Mutex<Option<Instant>>);

/// Records the end of a listing when it is dropped.
struct ListingPermit<'a>(MutexGuard<'a, Option<Instant>>);

impl ListingThrottle {
    async fn wait(&self) -> ListingPermit<'_> {
        let last_end = self.0.lock().await;
        if let Some(end) = *last_end {
            tokio::time::sleep(LARGE_LISTING_INTERVAL.saturating_sub(end.elapsed())).await;
        }
        ListingPermit(last_end)
    }
}

impl Drop for ListingPermit<'_> {
    fn drop(&mut self) {
        *self.0 = Some(Instant::now());
    }
}

/// Runs a command without blocking other requests.
async fn run(
    server: &Arc<Server>,
    command: &'static Command,
    query: Option<&str>,
    is_for_administrator: bool,
) -> Response {
    let (server, query) = (server.clone(), query.unwrap_or_default().to_owned());
    let text = spawn_blocking(move || {
        let ask = CommandContext {
            server: &server,
            conn: None,
            is_for_administrator,
            argument: query.as_bytes(),
            now: server.clock.now(),
        };
        let answer = match command.json {
            Some(json) => Some(json(&ask)),
            None => (command.answer)(&ask),
        };
        json::reply(command.names[0], &answer.unwrap_or_default(), None)
    });
    match text.await {
        Ok(text) => json_response(StatusCode::OK, text),
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

/// Builds the response to a rejected command, which echoes the requested name.
fn refusal(status: StatusCode, name: &str, why: &str) -> Response {
    json_response(status, json::reply(name, &Fields::default(), Some(why)))
}

fn json_response(status: StatusCode, json: String) -> Response {
    let mut reply = Response::new(Body::from(json));
    *reply.status_mut() = status;
    let headers = reply.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(
        "x-content-type-options",
        HeaderValue::from_static("nosniff"),
    );
    reply
}

/// Renders links to all commands, as Java does.
fn list(url: &str) -> impl IntoResponse + use<> {
    let mut names: Vec<_> = commands::COMMANDS
        .iter()
        .filter_map(|command| command.names.first())
        .collect();
    names.sort_unstable();
    let url = url
        .replace('&', "&amp;")
        .replace('"', "&quot;")
        .replace('<', "&lt;");
    let handles = names
        .iter()
        .map(|name| format!("<a href=\"{url}/{name}\">{name}</a>\n<br/>\n"));
    let html = HeaderValue::from_static("text/html; charset=utf-8");
    ([(CONTENT_TYPE, html)], handles.collect::<String>())
}
