//! `GET /v1/nodes/..`: plain reads, long polls and watch streams.

use super::conditions::{NodeEtag, Preconditions};
use crate::api::context::RequestContext;
use crate::api::problem::Problem;
use crate::api::response::{json, json_line, reply};
use axum::body::Bytes;
use axum::http::StatusCode;
use axum::http::header::ACCEPT;
use axum::response::Response;
use serde::Serialize;
use std::time::Duration;
use tokio::sync::mpsc::Sender;
use tokio::time::{Instant, sleep_until, timeout};
use zooid_http::{RequestControl, axum, channel_body};
use zooid_model::api::Encoding;
use zooid_model::api::nodes::{MissingNode, Node};
use zooid_model::id::parse_id;
use zooid_proto::client::{ExistsRequest, GetDataRequest, GetDataResponse};
use zooid_proto::{ErrorCode, OpCode};

/// The media type for the raw data.
const BYTES: &str = "application/octet-stream";

/// The media type for a watch stream.
const EVENTS: &str = "text/event-stream";

/// The default timeout of a long poll.
const DEFAULT_WAIT: Duration = Duration::from_secs(30);

/// Proxies usually close idle connections after a few minutes.
const MAX_WAIT: Duration = Duration::from_secs(600);

/// Lets both ends of a stream detect a dead connection.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);

/// A stream buffers one event, in two chunks. A slow reader misses intermediate states, but never the latest.
const BUFFERED_CHUNKS: usize = 2;

/// A node, or `None` if it does not exist.
type OptionalNode = Option<GetDataResponse<'static>>;

/// The state that a long poll waits for the node to leave.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LongPollBaseline {
    /// Its version, which is negative after a wrap. A node that does not exist also counts as -1.
    Version(i32),
    /// Its `mzxid`, which no other state of a node at this path shares.
    Set(i64),
}

impl LongPollBaseline {
    fn read(text: &str) -> Result<LongPollBaseline, Problem> {
        let text = text.trim();
        let version = text.parse().ok();
        let known = parse_id(text)
            .map(LongPollBaseline::Set)
            .or(version.map(LongPollBaseline::Version));
        known.ok_or_else(|| {
            let why = format!(
                "invalid wait={text:?}: use a version, -1 for a node that does not exist, or a mzxid such \
                 as 0x1a"
            );
            Problem::new(StatusCode::BAD_REQUEST, why)
        })
    }

    fn is_of(self, found: &OptionalNode) -> bool {
        match self {
            LongPollBaseline::Version(version) => {
                found.as_ref().map_or(-1, |node| node.stat.version) == version
            }
            LongPollBaseline::Set(zxid) => mzxid_of(found) == Some(zxid),
        }
    }
}

/// The `mzxid` of the node, if it exists.
fn mzxid_of(found: &OptionalNode) -> Option<i64> {
    found.as_ref().map(|node| node.stat.mzxid)
}

pub(super) async fn get(context: RequestContext) -> Result<Response, Problem> {
    let (path, query) = (context.path()?, context.query(&["wait", "timeout"])?);
    let accepts = |kind: &str| {
        let all = context.headers.get_all(ACCEPT).iter();
        let mut all = all.filter_map(|value| value.to_str().ok());
        all.any(|value| value.contains(kind))
    };
    let known = query.text("wait").map(LongPollBaseline::read).transpose()?;
    if accepts(EVENTS) {
        return stream(context, path).await;
    }
    let max_wait = query.time("timeout")?.unwrap_or(DEFAULT_WAIT).min(MAX_WAIT);
    if max_wait.is_zero() {
        let why = "timeout must be positive: omit wait for an immediate response";
        return Err(Problem::new(StatusCode::BAD_REQUEST, why));
    }
    let conditions = Preconditions::of(&context.headers)?;
    let found = match known {
        Some(known) => wait(&context, &path, known, max_wait).await?,
        None => read_node(&context, &path, false).await?,
    };
    let node = found.ok_or(ErrorCode::NoNode)?;
    let reply = match accepts(BYTES) {
        true => {
            let data = node.data.unwrap_or_default().into_owned();
            reply(StatusCode::OK, BYTES, data)
        }
        false => json(StatusCode::OK, &to_node(&path, &node)),
    };
    conditions.read(NodeEtag::of_data(&node.stat), reply)
}

/// Reads a node. With `watch`, the waiters on its path are notified of the next change.
async fn read_node(
    context: &RequestContext,
    path: &str,
    watch: bool,
) -> Result<OptionalNode, Problem> {
    loop {
        let request = GetDataRequest {
            path: Some(path.into()),
            watch,
        };
        match context.submit(OpCode::GetData, &request).await {
            Err(problem) if problem.code() == Some(ErrorCode::NoNode) => {}
            answer => {
                let answer = answer?;
                let node = answer.read::<GetDataResponse<'_>>()?;
                return Ok(Some(GetDataResponse {
                    data: node.data.map(|data| data.into_owned().into()),
                    stat: node.stat,
                }));
            }
        }
        if !watch {
            return Ok(None);
        }
        // `getData` sets no watch on a missing node.
        let request = ExistsRequest {
            path: Some(path.into()),
            watch,
        };
        match context.submit(OpCode::Exists, &request).await {
            Err(problem) if problem.code() == Some(ErrorCode::NoNode) => return Ok(None),
            // The node was created in between.
            answer => drop(answer?),
        }
    }
}

/// Waits until the node changes or is replaced, the timeout expires or the client disconnects. Returns the state then.
async fn wait(
    context: &RequestContext,
    path: &str,
    known: LongPollBaseline,
    max_wait: Duration,
) -> Result<OptionalNode, Problem> {
    let end = Instant::now() + max_wait;
    let mut waiter = context.api.sessions.subscribe(&context.principal, path)?;
    let mut found = read_node(context, path, true).await?;
    // A recreated node restarts at version 0.
    let first = mzxid_of(&found);
    let mut is_over = false;
    while !is_over && known.is_of(&found) && mzxid_of(&found) == first {
        // Waiters are numerous, so they hold no data.
        drop(found);
        if let Some(line) = &context.control {
            line.waits();
        }
        tokio::select! {
            is_open = waiter.changed() => {
                if !is_open {
                    waiter = context.api.sessions.subscribe(&context.principal, path)?;
                }
            }
            () = sleep_until(end) => is_over = true,
            () = disconnected(context.control.as_ref()) => is_over = true,
        }
        if let Some(line) = &context.control {
            line.reacquire_permit().await;
        }
        found = read_node(context, path, !is_over).await?;
    }
    Ok(found)
}

/// Completes when the client disconnects.
async fn disconnected(line: Option<&RequestControl>) {
    match line {
        Some(line) => line.disconnected().await,
        None => std::future::pending().await,
    }
}

/// Streams the current state and each later one.
async fn stream(context: RequestContext, path: String) -> Result<Response, Problem> {
    // Errors must be reported before the response status is sent.
    read_node(&context, &path, false).await?;
    if let Some(line) = &context.control {
        line.waits();
    }
    let (events, body) = channel_body(BUFFERED_CHUNKS);
    tokio::spawn(async move {
        tokio::select! {
            sent = send_states(&context, &path, &events) => {
                if let Err(problem) = sent {
                    let _ = events.send(event("problem", None, &problem.body())).await;
                }
            }
            () = events.closed() => {}
            () = disconnected(context.control.as_ref()) => {}
        }
    });
    Ok(reply(StatusCode::OK, EVENTS, body))
}

async fn send_states(
    context: &RequestContext,
    path: &str,
    events: &Sender<Bytes>,
) -> Result<(), Problem> {
    let mut waiter = context.api.sessions.subscribe(&context.principal, path)?;
    let mut sent = None;
    loop {
        if let Some(line) = &context.control {
            line.reacquire_permit().await;
        }
        let found = read_node(context, path, true).await?;
        context.access.authorize().await?;
        let state = mzxid_of(&found);
        if sent != Some(state) {
            let event = match &found {
                Some(node) => event("node", state, &to_node(path, node)),
                None => event("missing", None, &MissingNode { path: path.into() }),
            };
            drop(found);
            if let Some(line) = &context.control {
                line.sends(event.len());
            }
            send(events, event).await;
            sent = Some(state);
        }
        if let Some(line) = &context.control {
            line.waits();
        }
        let is_open = loop {
            match timeout(HEARTBEAT_INTERVAL, waiter.changed()).await {
                Ok(is_open) => break is_open,
                Err(_) => {
                    context.access.authorize().await?;
                    let _ = events.send(Bytes::from_static(b":\n\n")).await;
                }
            }
        };
        if !is_open {
            waiter = context.api.sessions.subscribe(&context.principal, path)?;
        }
    }
}

/// Sends an event and waits until most of it is written, or the reader disconnects.
async fn send(events: &Sender<Bytes>, mut event: Bytes) {
    // The last byte leaves the queue only when the chunk before it is nearly written.
    let end = event.split_off(event.len() - 1);
    let _ = events.send(event).await;
    let _ = events.send(end).await;
    let _ = events.reserve_many(BUFFERED_CHUNKS).await;
}

/// Formats a server-sent event.
fn event(name: &str, id: Option<i64>, data: &impl Serialize) -> Bytes {
    let id = id.map_or(String::new(), |id| format!("id: {id:#x}\n"));
    let mut text = format!("event: {name}\n{id}data: {}\n", json_line(data));
    text.shrink_to_fit();
    text.into()
}

fn to_node(path: &str, node: &GetDataResponse<'_>) -> Node {
    let (data, encoding) = node.data.as_deref().map(Encoding::encode).unzip();
    let data = data.map(String::from);
    Node {
        path: path.to_owned(),
        data,
        encoding: encoding.unwrap_or_default(),
        stat: (&node.stat).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_proto::records::Stat;

    #[tokio::test]
    async fn an_event_is_sent_when_its_reader_has_it() {
        let (events, body) = channel_body(BUFFERED_CHUNKS);
        let sent = event("missing", None, &());
        let sending = tokio::spawn(async move {
            for _ in 0..3 {
                send(&events, event("missing", None, &())).await;
            }
        });
        tokio::task::yield_now().await;
        assert!(!sending.is_finished());
        let read = axum::body::to_bytes(body, 1 << 10).await.unwrap();
        assert_eq!(read, sent.repeat(3));
        sending.await.unwrap();
    }

    #[test]
    fn wait_takes_a_version_or_an_mzxid() {
        let read =
            |text| LongPollBaseline::read(text).map_err(|problem| problem.detail().to_owned());
        assert_eq!(read("-1"), Ok(LongPollBaseline::Version(-1)));
        assert_eq!(read("-2"), Ok(LongPollBaseline::Version(-2)));
        assert_eq!(read(" 3"), Ok(LongPollBaseline::Version(3)));
        assert_eq!(read("0x1a"), Ok(LongPollBaseline::Set(26)));
        for text in ["", "-", "0x", "1a", "99999999999"] {
            assert!(read(text).is_err_and(|why| why.contains("0x1a")), "{text}");
        }
        let found = |mzxid| {
            let stat = Stat {
                mzxid,
                ..Stat::default()
            };
            Some(GetDataResponse { data: None, stat })
        };
        assert!(
            LongPollBaseline::Version(0).is_of(&found(26))
                && LongPollBaseline::Version(-1).is_of(&None)
        );
        assert!(LongPollBaseline::Set(26).is_of(&found(26)));
        assert!(
            !LongPollBaseline::Set(26).is_of(&found(27)) && !LongPollBaseline::Set(26).is_of(&None)
        );
    }
}
