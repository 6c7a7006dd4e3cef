//! `GET /v1/sessions`: client sessions and what they own.

use super::recipes::RecipeKind;
use crate::id::HexId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A page of sessions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Sessions {
    /// The sessions, by ID.
    pub sessions: Vec<Session>,
    /// The value of `after` for the next page; null on the last page.
    #[schema(required)]
    pub next: Option<HexId>,
    /// The number of sessions on all pages.
    pub total: usize,
    /// With `scope=ensemble`: the members whose client addresses are missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unavailable: Vec<UnavailableMember>,
}

/// A member that did not list its clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UnavailableMember {
    /// The server ID.
    pub member: i64,
    /// The cause, or what to change.
    pub reason: String,
}

/// A session. Only `/v1/sessions/{id}` includes its nodes, watches and locks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Session {
    /// The session ID.
    pub session: HexId,
    /// The client's address, if known.
    #[schema(required)]
    pub client: Option<String>,
    /// When the client connected, Unix milliseconds.
    #[schema(required)]
    pub since_ms: Option<i64>,
    /// The ID of the server that the client is connected to, if known.
    #[schema(required)]
    pub member: Option<i64>,
    /// The negotiated session timeout.
    pub timeout_ms: i32,
    /// The time since the client's last request or ping.
    #[schema(required)]
    pub last_heard_ms: Option<i64>,
    /// Whether it is a local session, which other members do not know.
    pub local: bool,
    /// The number of its ephemeral nodes.
    pub ephemerals: usize,
    /// The number of its watches, if it is connected to this server.
    #[schema(required)]
    pub watches: Option<usize>,
    /// Its user names. Null unless the caller is an administrator and the client is connected to this server.
    #[schema(required)]
    pub identities: Option<Vec<String>>,
    /// The recent rate of requests and pings, if known.
    pub requests_per_second: Option<u64>,
    /// What the session owns.
    #[serde(flatten)]
    pub details: Option<SessionDetails>,
}

/// What a session owns, as far as the caller may see it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SessionDetails {
    /// Its ephemeral nodes.
    pub ephemeral_paths: Vec<String>,
    /// Its watches, if it is connected to this server.
    pub watched: Vec<WatchedPath>,
    /// The locks, leases and leaderships that it holds.
    pub holds: Vec<QueuePosition>,
    /// Those that it waits for.
    pub waits: Vec<QueuePosition>,
}

/// The watches of a session on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WatchedPath {
    /// The node.
    pub path: String,
    /// `data`, `children`, `persistent` or `persistent recursive`.
    pub kinds: Vec<String>,
}

/// A session's position in the wait queue of a recipe.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct QueuePosition {
    /// The kind of recipe.
    pub kind: RecipeKind,
    /// The library whose node names the recipe uses: `Curator` or `kazoo`.
    pub by: String,
    /// The path of the recipe.
    pub path: String,
    /// The session's node.
    pub node: String,
    /// The position, from 0.
    #[serde(rename = "place")]
    pub position: usize,
}
