//! `GET /v1/changes`: streams each committed change once, in log order and identically from every member.
//!
//! - [`reader`]: one connection; [`subscription`]: its prefixes and permissions; [`cursor`]: its position
//! - [`ring`]: the newest changes, in memory; [`source`]: pages from the feed, the log and the backup
//! - [`scan`]: the current tree, for `from=state`
//! - [`acl_index`]: the ACLs at the time of a change; [`restrictions`], [`lookahead`]: later ACLs that hide it
//! - [`page`], [`encode`]: changes as events; [`send_budget`]: memory for unshared events

mod acl_index;
mod cursor;
mod encode;
mod error;
mod lookahead;
mod page;
mod reader;
mod restrictions;
mod ring;
mod scan;
mod send_budget;
mod source;
mod stamps;
mod subscription;
#[cfg(test)]
mod tests;

pub(super) use acl_index::path_hash;
pub(super) use restrictions::ReadRestrictions;

use super::ApiState;
use super::context::RequestContext;
use super::problem::Problem;
use super::query::Query;
use super::response::reply;
use cursor::{Cursor, StampedCursor};
use error::StreamError;
use lookahead::AclLookahead;
use page::{ChangePage, DataMode};
use reader::{CatchUpReader, Reader, STATE};
use ring::PageRing;
use scan::TreeScan;
use send_budget::{Client, SendBudget};
use source::{PageSource, SourceStart, check_ancestry};
use stamps::Stamps;
use std::io;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, OnceLock};
use std::time::Instant;
use subscription::Subscription;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use zooid_backup::PointInTime;
use zooid_http::axum::http::{HeaderValue, StatusCode};
use zooid_http::axum::response::Response;
use zooid_http::axum::routing::get;
use zooid_http::axum::{Extension, Router};
use zooid_http::{RequestControl, channel_body};
use zooid_node::auth::SUPER;
use zooid_node::{ConnWaker, feed};
use zooid_proto::client::Empty;
use zooid_proto::zxid::counter;
use zooid_proto::{OpCode, path};
use zooid_runtime::resources::memory_limit;
use zooid_runtime::{OpenStream, Server};
use zooid_tree::visit::is_below;

/// The threads that read files. Each task reads one page, so readers take turns.
const FILE_THREADS: usize = 2;

/// The maximum number of readers that are served from files or scan the tree. Others wait for a slot.
const CATCH_UP_SLOTS: usize = 16;

/// The memory of one slot: large data, both raw and encoded.
const CATCH_UP_BYTES: usize = 4 << 20;

/// The slots for `before=true`, each of which builds a tree.
const CATCH_UP_TREE_SLOTS: usize = 1;

/// The limit for large, unshared events in flight.
const MAX_IN_FLIGHT_BYTES: usize = 64 << 20;

/// Each change is compared with every prefix.
const MAX_PREFIXES: usize = 100;

pub(super) fn routes() -> Router<Arc<ApiState>> {
    let streams: Arc<OnceLock<Arc<ChangeStreamState>>> = Arc::default();
    let route = Router::new().route("/v1/changes", get(changes));
    route.layer(Extension(streams))
}

/// The state that all readers share.
struct ChangeStreamState {
    server: Arc<Server>,
    /// Indexed by whether previous values are requested, as are the slots.
    rings: [Arc<PageRing>; 2],
    catch_up: [Arc<Semaphore>; 2],
    send_budget: SendBudget,
    stamps: Arc<Stamps>,
    /// Runs blocking reads. It is `None` only during drop.
    files: Option<Runtime>,
}

impl ChangeStreamState {
    fn new(server: &Arc<Server>) -> io::Result<Arc<ChangeStreamState>> {
        let files = Builder::new_current_thread()
            .max_blocking_threads(FILE_THREADS)
            .thread_name("changes-files")
            .build()?;
        let readers = memory_limit::at_most(CATCH_UP_SLOTS * CATCH_UP_BYTES, 16) / CATCH_UP_BYTES;
        Ok(Arc::new(ChangeStreamState {
            server: server.clone(),
            rings: [false, true].map(|with_tree| PageRing::new(server.clone(), with_tree)),
            catch_up: [readers.max(1), CATCH_UP_TREE_SLOTS]
                .map(|slots| Arc::new(Semaphore::new(slots))),
            send_budget: SendBudget::new(memory_limit::at_most(MAX_IN_FLIGHT_BYTES, 16)),
            stamps: Stamps::new(server.clone()),
            files: Some(files),
        }))
    }

    /// Waits for a catch-up slot and opens a source.
    async fn open(
        &self,
        begin: SourceStart,
        with_tree: bool,
        subscription: Subscription,
    ) -> Result<CatchUpReader, StreamError> {
        let slots = self.catch_up[usize::from(with_tree)].clone();
        let slot = slots.acquire_owned().await?;
        let server = self.server.clone();
        // The task owns the slot, so a cancelled request does not release it while the read is still running.
        let open = move || {
            let source = PageSource::open(&server, begin, with_tree, Box::new(NoopWake))?;
            let lookahead = (!subscription.bypasses_acls)
                .then(|| AclLookahead::new(source.fork(Box::new(NoopWake)), subscription));
            Ok(CatchUpReader {
                lookahead,
                source,
                _slot: slot,
            })
        };
        self.blocking(open).await?
    }

    /// Waits for a catch-up slot and starts a scan of the tree.
    async fn state(&self, subscription: &Subscription) -> Result<TreeScan, StreamError> {
        let slot = self.catch_up[0].clone().acquire_owned().await?;
        TreeScan::begin(&self.server.shared, subscription, slot)
    }

    /// Whether all catch-up slots are in use.
    fn is_full(&self, with_tree: bool) -> bool {
        self.catch_up[usize::from(with_tree)].available_permits() == 0
    }

    /// Advances the lookahead by one step. Returns whether it is complete.
    async fn look_ahead(
        &self,
        mut catch_up: CatchUpReader,
    ) -> Result<(CatchUpReader, bool), StreamError> {
        let server = self.server.clone();
        let step = move || {
            let is_complete = match &mut catch_up.lookahead {
                Some(lookahead) => lookahead.advance(&server.shared.settings())?,
                None => true,
            };
            Ok((catch_up, is_complete))
        };
        self.blocking(step).await?
    }

    /// Reads the next page of a catch-up.
    async fn page(
        &self,
        mut catch_up: CatchUpReader,
    ) -> Result<(CatchUpReader, Option<ChangePage>), StreamError> {
        // This page is dropped once it is sent, so it does not count against the ring.
        let used_bytes: Arc<AtomicUsize> = Arc::default();
        let read = move || {
            catch_up
                .source
                .page(&used_bytes)
                .map(|page| (catch_up, page))
        };
        self.blocking(read).await?
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, StreamError> {
        let files = self.files.as_ref().expect("the files are set until drop");
        Ok(files.spawn_blocking(work).await?)
    }
}

impl Drop for ChangeStreamState {
    fn drop(&mut self) {
        self.rings.iter().for_each(|ring| ring.close());
        if let Some(files) = self.files.take() {
            files.shutdown_background();
        }
    }
}

/// A catch-up reads on demand, so it needs no wake-up.
struct NoopWake;

impl ConnWaker for NoopWake {
    fn wake(&self) {}
}

/// `GET /v1/changes`
async fn changes(
    context: RequestContext,
    Extension(streams): Extension<Arc<OnceLock<Arc<ChangeStreamState>>>>,
) -> Result<Response, Problem> {
    let names = ["from", "prefix", "data", "before"];
    let query = Query::with_lists(&context.uri, &names, &["prefix"])?;
    let from = match context.headers.get("last-event-id") {
        // A browser sends this header when it reconnects.
        Some(id) => StartPosition::read(id.to_str().unwrap_or("?"))?,
        None => query
            .text("from")
            .map_or(Ok(StartPosition::Now), StartPosition::read)?,
    };
    let (prefixes, data) = (prefixes(query.texts("prefix"))?, data(query.text("data"))?);
    let with_tree = query.flag("before")?;
    // Links, and the `zooid changes` of 0.1.4, send both parameters and no User-Agent. They read each ID as a zxid.
    let reads_zxids = !context.headers.contains_key("user-agent")
        && query.text("data").and(query.text("before")).is_some();
    let stamp = match from {
        StartPosition::Cursor(StampedCursor(cursor, time_ms)) => {
            time_ms.map(|time_ms| (cursor.zxid, time_ms))
        }
        _ => None,
    };
    // Apply the client port's authentication requirements.
    context.submit(OpCode::WhoAmI, &Empty {}).await?;
    if let StartPosition::Cursor(StampedCursor(cursor, _)) = from
        && !reads_zxids
    {
        reject_if_ahead(&context, cursor, stamp.is_some()).await?;
    }
    let RequestContext {
        api,
        principal,
        access,
        control,
        ..
    } = context;
    if let Some(line) = &control {
        line.waits();
    }
    let streams = match streams.get() {
        Some(streams) => streams.clone(),
        None => {
            let new = ChangeStreamState::new(&api.server).map_err(StreamError::from)?;
            streams.get_or_init(|| new).clone()
        }
    };
    let ids = principal.all_ids();
    let subscription = Subscription {
        prefixes,
        data,
        bypasses_acls: api.server.shared.settings().skip_acl
            || ids.iter().any(|id| id.scheme() == SUPER),
        has_stamps: !reads_zxids && streams.stamps.are_understood(stamp.is_some()).await,
        ids,
    };
    let ring = streams.rings[usize::from(with_tree)].clone();
    let replaced = api.server.shared.feed.snapshots();
    let committed = feed::committed(&api.server.shared).unwrap_or(0);
    let opened = async {
        let guard = match from {
            StartPosition::Cursor(StampedCursor(cursor, _)) => {
                // Not on the file threads: a slow backup must not delay readers that are served from memory.
                let server = api.server.clone();
                spawn_blocking(move || check_ancestry(&server, cursor.zxid)).await??;
                ring.join(SourceStart::Recent, committed).await?
            }
            StartPosition::Oldest | StartPosition::Later(_) => {
                ring.join(SourceStart::Recent, committed).await?
            }
            StartPosition::Now => ring.join(SourceStart::Now, committed).await?,
            // The scan checks the tree's own ACLs, and no earlier change follows it.
            StartPosition::State => ring.join(SourceStart::Now, 0).await?,
        };
        if let Some(stamp) = stamp.filter(|(zxid, _)| *zxid <= committed) {
            streams.stamps.verify(&ring, stamp).await?;
        }
        let begin = match from {
            StartPosition::Now | StartPosition::State => None,
            StartPosition::Cursor(StampedCursor(cursor, _)) => match ring.next(cursor) {
                ring::RingPoll::Lagging => Some(SourceStart::After(cursor.after())),
                _ => None,
            },
            StartPosition::Later(ms) => Some(SourceStart::Later(ms)),
            StartPosition::Oldest => Some(SourceStart::Oldest),
        };
        let catch_up = match begin {
            Some(begin) => Some(streams.open(begin, with_tree, subscription.clone()).await?),
            None => None,
        };
        let state = match from {
            StartPosition::State => Some(streams.state(&subscription).await?),
            _ => None,
        };
        Ok::<_, StreamError>((guard, catch_up, state))
    };
    // The wait for a slot can be long, so watch for a disconnect.
    let (guard, catch_up, state) = tokio::select! {
        biased;
        opened = opened => opened?,
        () = wait_for_disconnect(control.as_ref()) => {
            let why = "the client disconnected before the stream started";
            return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, why));
        }
    };
    let cursor = match (from, &catch_up, &state) {
        (StartPosition::Cursor(cursor), ..) => cursor.0,
        (_, Some(catch_up), _) => Cursor::end_of(catch_up.source.position),
        (_, _, Some(state)) => Cursor::end_of(state.zxid()),
        _ => Cursor::end_of(ring.head().unwrap_or(0)),
    };
    for prefix in &subscription.prefixes {
        api.server
            .count_denied_read("changes", prefix, &subscription.ids);
    }
    let stream = OpenStream {
        peer: principal.peer,
        ids: subscription.ids.clone(),
        prefixes: subscription.prefixes.clone(),
    };
    let (out, body) = channel_body(1);
    let reader = Reader {
        updates: ring.updates(),
        streams,
        ring,
        _guard: guard,
        _registration: api.server.register_stream(stream),
        stamps_due: (!reads_zxids && !subscription.has_stamps).then(Instant::now),
        subscription,
        cursor,
        stamp,
        unverified: stamp.filter(|(zxid, _)| *zxid > committed),
        state,
        // The initial zxid of an epoch names no transaction, so no cursor would reach it.
        shown: if counter(committed) == 0 {
            0
        } else {
            committed
        },
        catch_up,
        out,
        client: Arc::new(Client(control.as_ref().map(RequestControl::socket))),
        last_sent: Instant::now(),
        has_caught_up: false,
        replaced,
        access,
        ahead: None,
    };
    tokio::spawn(reader.run());
    let mut response = reply(StatusCode::OK, "text/event-stream", body);
    // nginx buffers a proxied response unless it has this header.
    let unbuffered = HeaderValue::from_static("no");
    (response.headers_mut()).insert("x-accel-buffering", unbuffered);
    Ok(response)
}

/// Every cursor was committed, so a member that is still behind one after a sync has another history. A member that cannot
/// sync leaves the decision to [`Reader`].
async fn reject_if_ahead(
    context: &RequestContext,
    cursor: Cursor,
    has_stamp: bool,
) -> Result<(), StreamError> {
    let behind = || {
        feed::committed(&context.api.server.shared)
            .filter(|last| reader::is_ahead_of(cursor, *last))
    };
    if behind().is_some()
        && context.sync().await
        && let Some(committed) = behind()
    {
        return Err(match has_stamp {
            true => StreamError::Diverged(cursor.zxid),
            false => StreamError::Missing {
                after: cursor.zxid,
                next: Some(committed),
                backup_error: None,
            },
        });
    }
    Ok(())
}

/// Completes when the client disconnects.
async fn wait_for_disconnect(line: Option<&RequestControl>) {
    match line {
        Some(line) => line.disconnected().await,
        None => std::future::pending().await,
    }
}

/// The value of `from`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StartPosition {
    Now,
    Oldest,
    /// A scan of the tree, then its changes.
    State,
    Cursor(StampedCursor),
    /// The first change after this time, in Unix milliseconds.
    Later(i64),
}

impl StartPosition {
    fn read(text: &str) -> Result<StartPosition, Problem> {
        for (word, wanted) in [
            ("oldest", StartPosition::Oldest),
            (STATE, StartPosition::State),
        ] {
            if text.trim().eq_ignore_ascii_case(word) {
                return Ok(wanted);
            }
        }
        if let Ok(cursor) = text.parse() {
            return Ok(StartPosition::Cursor(cursor));
        }
        match text.parse() {
            Ok(PointInTime::Latest) => Ok(StartPosition::Now),
            Ok(PointInTime::Time(ms)) => Ok(StartPosition::Later(ms)),
            Ok(PointInTime::Zxid(_)) | Err(_) => Err(bad(format!(
                "from={text:?} is not a valid start: use now, oldest, state, a zxid (0x1a), the id of an event, \
                 a time (2026-12-24T14:03:05Z) or an age (2h)"
            ))),
        }
    }
}

/// Validates prefixes, and removes trailing slashes and overlaps.
fn prefixes<'q>(texts: impl Iterator<Item = &'q str>) -> Result<Vec<String>, Problem> {
    let trimmed = texts.map(|text| match text.trim_end_matches('/') {
        "" => "/",
        trimmed => trimmed,
    });
    let mut trimmed: Vec<&str> = trimmed.collect();
    // Ancestors sort before their descendants.
    trimmed.sort_by_key(|prefix| prefix.len());
    let mut all: Vec<String> = Vec::new();
    for prefix in trimmed {
        let wrong = |error| bad(format!("prefix={prefix:?} is not a path: {error}"));
        path::validate(prefix).map_err(wrong)?;
        if all.iter().any(|top| is_below(prefix, top)) {
            continue;
        }
        if all.len() == MAX_PREFIXES {
            let why = format!("prefix names more than {MAX_PREFIXES} nodes: use a common ancestor");
            return Err(bad(why));
        }
        all.push(prefix.to_owned());
    }
    if all.is_empty() {
        all.push("/".to_owned());
    }
    Ok(all)
}

fn data(text: Option<&str>) -> Result<DataMode, Problem> {
    match text.unwrap_or("full").trim().to_lowercase().as_str() {
        "full" => Ok(DataMode::Full),
        "hash" => Ok(DataMode::Hash),
        "none" => Ok(DataMode::None),
        other => Err(bad(format!("data is full, hash or none, not {other:?}"))),
    }
}

fn bad(detail: String) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, detail)
}

impl From<StreamError> for Problem {
    fn from(error: StreamError) -> Problem {
        let status = match error {
            StreamError::Missing { .. } | StreamError::Diverged(_) => StatusCode::GONE,
            StreamError::TooLarge => StatusCode::NOT_IMPLEMENTED,
            StreamError::Replaced | StreamError::Failed(_) => StatusCode::SERVICE_UNAVAILABLE,
        };
        Problem::new(status, error.to_string()).with_cause(error.cause())
    }
}
