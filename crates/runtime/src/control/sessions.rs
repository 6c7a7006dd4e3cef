//! Lists, closes and disconnects the sessions of clients.

use super::operation::{Caller, Operation};
use crate::Server;
use crate::admin::shed::disconnect;
use crate::session_history::record_close;
use crate::tasks::local_client;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use zooid_model::id::HexId;
use zooid_node::sessions::Session;
use zooid_node::{ConnHandle, connection_users};

/// The Java client pings after a third of its timeout, and may pause for two seconds before it reconnects.
const MIN_MOVABLE_TIMEOUT_MS: i32 = 6000;

/// Lists the sessions that a member knows.
#[derive(Debug, Serialize, Deserialize, Default)]
#[non_exhaustive]
pub struct ListSessions {}

/// The reply to [`ListSessions`].
#[derive(Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberSessions {
    /// Whether the member is standalone or part of a quorum.
    pub is_running: bool,
    /// Whether it accepts clients. A leader may be configured not to.
    pub is_serving: bool,
    /// All global sessions, and the member's local ones.
    pub sessions: Vec<ListedSession>,
}

/// A session, and its connection to the reporting member.
#[derive(Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ListedSession {
    /// The session ID.
    pub session: HexId,
    /// The negotiated timeout.
    pub timeout_ms: i32,
    /// The number of its ephemeral nodes.
    pub ephemerals: usize,
    /// `None` if the client is not connected to this member.
    #[serde(flatten)]
    pub connection: Option<ListedConnection>,
}

/// The connection of a session.
#[derive(Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ListedConnection {
    /// The client's address.
    pub client: SocketAddr,
    /// When the client connected, in Unix ms.
    pub since_ms: i64,
    /// Its users, each as `SCHEME:NAME`.
    pub users: Vec<String>,
    /// The recent rate of requests and pings.
    pub requests_per_second: u64,
    /// The number of its watches.
    pub watches: usize,
    /// Whether the client can be expected to resume its session on another member.
    pub movable: bool,
}

impl Operation for ListSessions {
    const NAME: &'static str = "listSessions";
    type Reply = MemberSessions;

    fn audit(&self) -> Option<String> {
        None
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<MemberSessions, String> {
        let shared = &server.shared;
        let mut ids = BTreeSet::from_iter(shared.sessions.locals());
        ids.extend(shared.tree.read().sessions().keys());
        let mut sessions = Vec::new();
        for id in ids {
            sessions.extend(describe(server, id));
            tokio::task::consume_budget().await;
        }
        Ok(MemberSessions {
            is_running: shared.is_running(),
            is_serving: shared.is_serving(),
            sessions,
        })
    }
}

fn describe(server: &Server, id: i64) -> Option<ListedSession> {
    let shared = &server.shared;
    let session = shared.sessions.get(id)?;
    let handle = session
        .handle()
        .filter(|handle| !handle.ends_now() && shared.handles.read().contains_key(&handle.id));
    let connection = handle.map(|handle| ListedConnection {
        client: handle.peer,
        since_ms: handle.since_ms,
        users: connection_users(&handle),
        requests_per_second: handle.requests_per_second(server.clock.now().mono_ms),
        movable: is_movable(&session, &handle),
        watches: shared.watches.lock().count_of(handle.id),
    });
    Some(ListedSession {
        session: HexId(id),
        timeout_ms: session.timeout_ms(),
        ephemerals: shared.tree.read().ephemeral_count_of(id),
        connection,
    })
}

/// ClickHouse never resumes a session, and a local session exists on one member only.
fn is_movable(session: &Session, handle: &ConnHandle) -> bool {
    handle.has_socket()
        && !handle.is_keeper_client()
        && !session.is_local()
        && session.timeout_ms() >= MIN_MOVABLE_TIMEOUT_MS
}

/// Closes a session, which deletes its ephemeral nodes. The reply tells whether it existed.
#[derive(Debug, Serialize, Deserialize)]
pub struct CloseSession(HexId);

impl CloseSession {
    /// Selects this session.
    pub fn new(id: HexId) -> CloseSession {
        CloseSession(id)
    }
}

impl Operation for CloseSession {
    const NAME: &'static str = "closeSession";
    type Reply = bool;

    fn audit(&self) -> Option<String> {
        Some(self.0.to_string())
    }

    async fn run(self, server: &Arc<Server>, caller: &Caller) -> Result<bool, String> {
        if !server.shared.is_running() {
            return Err("this member has no quorum: see zooid status".to_owned());
        }
        let has_existed = local_client::close_session(server, self.0.0).await?;
        if has_existed {
            let by = format!("{} from {}", caller.name, caller.address.ip());
            record_close(server, self.0.0, by);
        }
        Ok(has_existed)
    }
}

/// Closes the connections of these sessions, which stay alive. The reply is their number.
#[derive(Debug, Serialize, Deserialize)]
pub struct DisconnectSessions(Vec<HexId>);

impl DisconnectSessions {
    /// Selects these sessions.
    pub fn new(ids: Vec<HexId>) -> DisconnectSessions {
        DisconnectSessions(ids)
    }
}

impl Operation for DisconnectSessions {
    const NAME: &'static str = "disconnectSessions";
    type Reply = usize;

    fn audit(&self) -> Option<String> {
        Some(Vec::from_iter(self.0.iter().map(HexId::to_string)).join(","))
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<usize, String> {
        let ids = BTreeSet::from_iter(self.0.iter().map(|id| id.0));
        Ok(disconnect(
            server,
            "an administrator moved the client (zooid rebalance)",
            |handles| {
                handles.retain(|handle| {
                    ids.contains(&handle.counters.session.load(Ordering::Relaxed))
                });
            },
        ))
    }
}
