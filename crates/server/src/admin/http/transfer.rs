//! Implements the `snapshot` and `restore` commands.

use super::access::CallerInfo;
use super::redaction::redacted_copy;
use super::{AdminState, json, json_response};
use crate::admin::commands::Command;
use crate::admin::query::query;
use crate::admin::value::{Fields, fields};
use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, HeaderValue};
use axum::response::{IntoResponse, Response};
use parking_lot::Mutex;
use std::fs::File;
use std::io::{self, BufReader};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::sync::{Mutex as Turn, OwnedMutexGuard, oneshot};
use tokio::task::spawn_blocking;
use zooid_config::AdminConfig;
use zooid_http::{FileBody, axum, save};
use zooid_node::auth::SUPER;
use zooid_node::capacity::Level;
use zooid_node::transfer::IncomingSnapshot;
use zooid_proto::records::Acl;
use zooid_proto::reserved::{ADMINISTRATORS, POLICY};
use zooid_runtime::storage::space;
use zooid_runtime::tasks::inbox::RestoreRequest;
use zooid_store::files::unfinished;
use zooid_store::snapshot::{SnapshotNode, SnapshotSink, read_any};

/// Divides the free space to give an upload's size limit, because it is written a second time.
const FREE_SPACE_DIVISOR: u64 = 3;

const NEEDS_ADMINISTRATOR: &str = "only an administrator can restore credentials or limit rules, or restore a server that \
                                   stores credentials: send Authorization: Bearer SECRET";

/// A rate limit of one operation per interval.
struct TransferRateLimit {
    every: Duration,
    last: Mutex<Option<Instant>>,
}

impl TransferRateLimit {
    fn allows(&self, now: Instant) -> bool {
        let mut last = self.last.lock();
        let is_over = last.is_none_or(|last| now.duration_since(last) > self.every);
        if is_over {
            *last = Some(now);
        }
        is_over
    }
}

pub(super) struct SnapshotTransfers {
    snapshots: TransferRateLimit,
    restores: TransferRateLimit,
    /// Held while a snapshot is written or read. That occupies one worker for a long time, so the
    /// other must stay free for all other requests.
    working: Arc<Turn<()>>,
    /// Serializes restores, because they share one upload file.
    restoring: Arc<Turn<()>>,
}

impl SnapshotTransfers {
    pub(super) fn new(config: &AdminConfig) -> SnapshotTransfers {
        let ms = u64::try_from(config.rate_limiter_interval_ms).unwrap_or(0);
        let limit = |every| TransferRateLimit {
            every,
            last: Mutex::default(),
        };
        SnapshotTransfers {
            // 3.9.5 interprets the setting as microseconds here, and scripts rely on that.
            snapshots: limit(Duration::from_micros(ms)),
            restores: limit(Duration::from_millis(ms)),
            working: Arc::default(),
            restoring: Arc::default(),
        }
    }
}

/// Takes a snapshot and streams it. The file stays on disk like any other snapshot.
pub(super) async fn snapshot(
    admin: &AdminState,
    command: &Command,
    asked: Option<&str>,
    by: &CallerInfo,
) -> Response {
    let server = &admin.server;
    let counters = &server.transferred;
    let answer = |status| status_response(command, status);
    if !server.config().admin.snapshot_enabled {
        return answer(StatusCode::SERVICE_UNAVAILABLE);
    }
    if !server.config().snapshot.serialize_last_processed_zxid {
        return answer(StatusCode::INTERNAL_SERVER_ERROR);
    }
    if !admin.transfers.snapshots.allows(Instant::now()) {
        counters.snapshots_limited.fetch_add(1, Ordering::Relaxed);
        return answer(StatusCode::TOO_MANY_REQUESTS);
    }
    let streaming = query(asked.unwrap_or_default().as_bytes(), "streaming");
    let streaming = streaming.is_none_or(|value| value.eq_ignore_ascii_case("true"));
    let wants_hashes =
        query(asked.unwrap_or_default().as_bytes(), "hashes").is_some_and(|it| it == "true");
    let hides_hashes = streaming && !(wants_hashes && by.ids.iter().any(|id| id.scheme() == SUPER));
    let (snapshots, dir) = (server.snapshots.clone(), server.dirs.snap_dir());
    let shared = server.shared.clone();
    let working = admin.transfers.working.clone().lock_owned().await;
    let taken = spawn_blocking(move || {
        let _working = working;
        require_room(shared.capacity.disk() == Level::Normal)?;
        let mut taken = snapshots.take_next().map_err(io::Error::other)?;
        // Open before a purge can remove it.
        let mut file = File::open(&taken.path)?;
        if hides_hashes && shared.tree.read().get(POLICY).is_some() {
            require_room(zooid_runtime::has_room(&dir, taken.len))?;
            (file, taken.len) = redacted_copy(file, &dir)?;
        }
        Ok::<_, io::Error>((taken, file))
    });
    let taken = taken
        .await
        .unwrap_or_else(|error| Err(io::Error::other(error)));
    let (taken, file) = match taken {
        Ok(taken) => taken,
        Err(error) => {
            tracing::error!(%error, "cannot take the requested snapshot");
            counters.snapshot_errors.fetch_add(1, Ordering::Relaxed);
            return match space::is_out_of_space(&error) {
                true => response_with_reason(
                    command,
                    StatusCode::INSUFFICIENT_STORAGE,
                    &error.to_string(),
                ),
                false => answer(StatusCode::INTERNAL_SERVER_ERROR),
            };
        }
    };
    if let Err((status, why)) = by.check_again(server).await {
        return response_with_reason(command, status, why);
    }
    tracing::info!(
        peer = %by.peer,
        user = by.user,
        zxid = format_args!("{:#x}", taken.zxid),
        sent = streaming,
        "took a snapshot at an operator's request"
    );
    let mut reply = match streaming {
        false => answer(StatusCode::OK),
        true => {
            let stream = HeaderValue::from_static("application/octet-stream");
            let body = Body::new(FileBody::new(file, taken.len));
            ([(CONTENT_TYPE, stream)], body).into_response()
        }
    };
    for (name, value) in [
        ("last_zxid", format!("{:#x}", taken.zxid)),
        ("snapshot_size", taken.len.to_string()),
    ] {
        if let Ok(value) = HeaderValue::try_from(value) {
            reply.headers_mut().insert(name, value);
        }
    }
    reply
}

fn require_room(has_room: bool) -> io::Result<()> {
    let why = "the disk is nearly full: delete nodes or add space (docs/guides/capacity.md)";
    has_room
        .then_some(())
        .ok_or_else(|| io::Error::new(io::ErrorKind::StorageFull, why))
}

/// Replaces the server's state with an uploaded snapshot.
pub(super) async fn restore(
    admin: &AdminState,
    command: &Command,
    body: Body,
    by: &CallerInfo,
) -> Response {
    let server = &admin.server;
    let counters = &server.transferred;
    if !server.config().admin.restore_enabled {
        return status_response(command, StatusCode::SERVICE_UNAVAILABLE);
    }
    if !server.config().snapshot.serialize_last_processed_zxid {
        return status_response(command, StatusCode::INTERNAL_SERVER_ERROR);
    }
    if server.is_member() {
        let why = "an ensemble member cannot be restored over HTTP: take a backup with `zooid backup`, stop all \
             members, and run `zooid restore` on one (docs/guides/restore.md)";
        return response_with_reason(command, StatusCode::CONFLICT, why);
    }
    if axum::body::HttpBody::is_end_stream(&body) {
        return status_response(command, StatusCode::BAD_REQUEST);
    }
    // A server that has administrators leaves restores to them.
    let is_super = by.ids.iter().any(|id| id.scheme() == SUPER);
    if !is_super
        && server
            .shared
            .tree
            .read()
            .get(ADMINISTRATORS)
            .is_some_and(|node| node.child_count() > 0)
    {
        return response_with_reason(command, StatusCode::FORBIDDEN, NEEDS_ADMINISTRATOR);
    }
    let Ok(restoring) = admin.transfers.restoring.clone().try_lock_owned() else {
        let why = "another restore is in progress: retry when it has finished";
        return response_with_reason(command, StatusCode::CONFLICT, why);
    };
    if !admin.transfers.restores.allows(Instant::now()) {
        counters.restores_limited.fetch_add(1, Ordering::Relaxed);
        return status_response(command, StatusCode::TOO_MANY_REQUESTS);
    }
    // Log first, because the restore continues if the caller disconnects.
    tracing::warn!(peer = %by.peer, user = by.user, "an operator is uploading a snapshot that will replace all data");
    let begun = Instant::now();
    match install_upload(admin, body, restoring, by, is_super).await {
        Ok(zxid) => {
            let ms = i64::try_from(begun.elapsed().as_millis()).unwrap_or(i64::MAX);
            counters.restore_ms.add(ms);
            tracing::warn!(
                zxid = format_args!("{zxid:#x}"),
                ms,
                "restored a snapshot at an operator's request: clients must reconnect"
            );
            let answer = fields! { "last_zxid": zxid };
            json_response(StatusCode::OK, json::reply(command.names[0], &answer, None))
        }
        Err(error) => {
            tracing::error!(%error, "cannot restore the uploaded snapshot");
            counters.restore_errors.fetch_add(1, Ordering::Relaxed);
            let why = error.to_string();
            response_with_reason(command, StatusCode::INTERNAL_SERVER_ERROR, &why)
        }
    }
}

async fn install_upload(
    admin: &AdminState,
    body: Body,
    restoring: OwnedMutexGuard<()>,
    by: &CallerInfo,
    is_super: bool,
) -> io::Result<i64> {
    let server = &admin.server;
    // If a crash leaves this file, the next start removes it.
    let upload = Upload(unfinished(&server.dirs.snap_dir().join("restore")));
    // A full disk would stop the server.
    let most = space::free(&upload.0)?.bytes / FREE_SPACE_DIVISOR;
    save(body, File::create(&upload.0)?, most).await?;
    let settings = server.shared.settings().clone();
    let working = admin.transfers.working.clone().lock_owned().await;
    let read = spawn_blocking(move || {
        let _working = working;
        let file = BufReader::new(File::open(&upload.0)?);
        let read = IncomingSnapshot::of_snapshot(&settings, |sink| match is_super {
            true => read_any(file, sink),
            false => read_any(file, &mut UnprivilegedSink(sink)),
        });
        // Remove the file before the next restore can start, even if the caller has disconnected.
        drop(upload);
        Ok::<_, io::Error>((read.map_err(io::Error::other)?, restoring))
    });
    let ((incoming, zxid), _restoring) = read.await.map_err(io::Error::other)??;
    let is_authorized = by.check_again(server).await;
    is_authorized.map_err(|(_, why)| io::Error::other(why))?;
    let (done, is_done) = oneshot::channel();
    let restored = RestoreRequest {
        zxid,
        state: Box::new(incoming),
        done,
    };
    let stopped = || io::Error::other("this server is stopping");
    server.restore(restored);
    is_done.await.map_err(|_| stopped())?;
    Ok(zxid)
}

/// Rejects a snapshot that has the ACL of credentials and limit rules.
struct UnprivilegedSink<'s>(&'s mut dyn SnapshotSink);

impl SnapshotSink for UnprivilegedSink<'_> {
    fn session(&mut self, id: i64, timeout_ms: i32) -> Result<(), String> {
        self.0.session(id, timeout_ms)
    }

    fn acl(&mut self, id: i64, acl: &[Acl<'_>]) -> Result<(), String> {
        match acl.iter().any(|entry| entry.id.scheme() == SUPER) {
            true => Err(NEEDS_ADMINISTRATOR.to_owned()),
            false => self.0.acl(id, acl),
        }
    }

    fn node(&mut self, node: &SnapshotNode<'_>) -> Result<(), String> {
        self.0.node(node)
    }
}

/// The uploaded file, which is removed on drop.
struct Upload(PathBuf);

impl Drop for Upload {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}

/// Builds a response with the reason among its fields, as in Java.
fn response_with_reason(command: &Command, status: StatusCode, why: &str) -> Response {
    let answer = fields! { "error": why.to_owned() };
    json_response(status, json::reply(command.names[0], &answer, None))
}

/// Builds a response in which only the status reports the result.
fn status_response(command: &Command, status: StatusCode) -> Response {
    json_response(
        status,
        json::reply(command.names[0], &Fields::default(), None),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::commands::by_name;
    use crate::admin::http::access;
    use crate::admin::testing::{server, server_in};
    use std::pin::pin;
    use std::task::{Context, Waker};
    use zooid_node::administrators::hash;
    use zooid_runtime::net::rejection_log::RejectionLogLimiter;

    fn by() -> CallerInfo {
        CallerInfo {
            peer: ([127, 0, 0, 1], 9).into(),
            user: String::new(),
            ids: Vec::new(),
            request: None,
        }
    }

    fn admin() -> AdminState {
        admin_of(server(&["srvr"]))
    }

    fn admin_of(server: Arc<zooid_runtime::Server>) -> AdminState {
        AdminState {
            listings: Default::default(),
            transfers: SnapshotTransfers::new(&server.config().admin),
            refused: RejectionLogLimiter::default(),
            server,
        }
    }

    #[tokio::test]
    async fn a_snapshot_that_is_taken_after_a_revocation_is_not_sent() {
        for (is_revoked, status) in [(false, StatusCode::OK), (true, StatusCode::UNAUTHORIZED)] {
            let dir = tempfile::tempdir().unwrap();
            let admin = admin_of(server_in(&["srvr"], dir.path()));
            std::fs::create_dir_all(admin.server.dirs.snap_dir()).unwrap();
            let (secret, administrators) = ("a".repeat(32), &admin.server.shared.administrators);
            administrators.configure([(hash(&secret.parse().unwrap()), "alice".into())].into());
            let request = axum::http::Request::builder()
                .header("Authorization", format!("Bearer {secret}"))
                .extension(zooid_http::Caller {
                    address: by().peer,
                    has_tls: false,
                    identities: Arc::default(),
                    foreign: None,
                });
            let (request, ()) = request.body(()).unwrap().into_parts();
            let by = access::check(&admin.server, &request).await.unwrap();

            let other = admin.transfers.working.clone().lock_owned().await;
            let mut waiting = pin!(snapshot(&admin, by_name("snapshot").unwrap(), None, &by));
            let mut context = Context::from_waker(Waker::noop());
            assert!(waiting.as_mut().poll(&mut context).is_pending());
            if is_revoked {
                administrators.configure([].into());
            }
            drop(other);
            assert_eq!(waiting.await.status(), status);
        }
    }

    #[test]
    fn a_snapshot_waits_for_another_one_without_a_worker() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .max_blocking_threads(1)
            .build()
            .unwrap();
        let admin = admin();
        runtime.block_on(async {
            let other = admin.transfers.working.clone().lock_owned().await;
            let (command, by) = (by_name("snapshot").unwrap(), by());
            let mut waiting = pin!(snapshot(&admin, command, None, &by));
            let mut context = Context::from_waker(Waker::noop());
            assert!(waiting.as_mut().poll(&mut context).is_pending());
            // Had the snapshot started, it would have failed by now: this server has no data
            // directory.
            spawn_blocking(|| ()).await.unwrap();
            let errors = &admin.server.transferred.snapshot_errors;
            assert!(waiting.as_mut().poll(&mut context).is_pending());
            assert_eq!(errors.load(Ordering::Relaxed), 0);
            drop(other);
            let reply = waiting.await;
            assert_eq!(reply.status(), StatusCode::INTERNAL_SERVER_ERROR);
        });
    }

    #[tokio::test]
    async fn one_restore_at_a_time() {
        let admin = admin();
        let restored = async || {
            let command = by_name("restore").unwrap();
            restore(&admin, command, Body::from("no snapshot"), &by())
                .await
                .status()
        };
        let other = admin.transfers.restoring.clone().lock_owned().await;
        assert_eq!(restored().await, StatusCode::CONFLICT);
        drop(other);
        // An authorized request fails later, because this server has no data directory.
        assert_eq!(restored().await, StatusCode::INTERNAL_SERVER_ERROR);
        assert_eq!(restored().await, StatusCode::TOO_MANY_REQUESTS);
    }

    #[test]
    fn one_in_the_interval_is_allowed() {
        let limit = TransferRateLimit {
            every: Duration::from_secs(2),
            last: Mutex::default(),
        };
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        assert!(limit.allows(at(0)) && !limit.allows(at(1)) && limit.allows(at(3)));
        assert!(!limit.allows(at(4)) && limit.allows(at(6)));
    }
}
