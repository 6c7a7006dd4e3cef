//! `GET /v1/changes`: the `data` of each server-sent event.
//!
//! The server writes [`ChangeEvent`], [`StateEvent`] and [`Heartbeat`] with a faster encoder that is tested against these
//! types.

use super::common::{AclEntry, Encoding, ProblemCause, Stat, is_false, present};
use crate::id::HexId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The kind of a change to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ChangeKind {
    /// The node was created.
    Create,
    /// Its data was set.
    Set,
    /// Its ACL was set.
    Acl,
    /// It was deleted.
    Delete,
}

/// What ends the life of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum NodeMode {
    /// Only a delete.
    Persistent,
    /// The end of its session.
    Ephemeral,
    /// The deletion of its last child.
    Container,
    /// Its time to live.
    Ttl,
}

/// A committed change. A caller that may only list the parent receives `id`, `zxid`, `time`, `kind` and `path`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ChangeEvent {
    /// The cursor after this event, such as `0x1a` or `0x1a.2`.
    pub id: String,
    /// The transaction.
    pub zxid: HexId,
    /// Its time, Unix milliseconds.
    pub time: i64,
    /// The session that made the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub session: Option<HexId>,
    /// The kind of change.
    pub kind: ChangeKind,
    /// The node.
    pub path: String,
    /// The mode of a created node.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub mode: Option<NodeMode>,
    /// The time to live of a created TTL node, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub ttl: Option<i64>,
    /// The stat fields that the change set.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub stat: Option<ChangedStat>,
    /// The parent's `cversion` after a `create`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub parent_cversion: Option<i32>,
    /// The ACL after a `create` or `acl` change.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub acl: Option<Vec<AclEntry>>,
    /// The data after a `create` or `set`.
    #[serde(flatten)]
    pub content: Content,
    /// The node before the change, with `before=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub before: Option<PreviousNode>,
}

/// The stat fields that a change set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum ChangedStat {
    /// After a `create`: all of them.
    Create(Stat),
    /// After a `set`.
    #[serde(rename_all = "camelCase")]
    Set {
        /// The transaction.
        mzxid: HexId,
        /// Its time, Unix milliseconds.
        mtime: i64,
        /// The new data version.
        version: i32,
        /// The data size in bytes.
        data_length: i32,
    },
    /// After an `acl` change.
    Acl {
        /// The new ACL version.
        aversion: i32,
    },
}

/// Node data in the form that the `data` parameter selects.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Content {
    /// With `data=full`; null if the node has no data.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<Option<String>>,
    /// The encoding of `data`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub encoding: Option<Encoding>,
    /// With `data=hash`; null if the node has no data.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sha256: Option<Option<String>>,
}

/// A node as it was before a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct PreviousNode {
    /// Its stat.
    pub stat: Stat,
    /// Its ACL, for an `acl` change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub acl: Option<Vec<AclEntry>>,
    /// Its data.
    #[serde(flatten)]
    pub content: Content,
    /// Present if the data was left out to bound the size of the transaction's events.
    #[serde(default, skip_serializing_if = "is_false")]
    pub data_omitted: bool,
}

/// A node of the initial tree, with `from=state`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StateEvent {
    /// Always `state`.
    pub kind: String,
    /// The node.
    pub path: String,
    /// Its mode.
    pub mode: NodeMode,
    /// The time to live of a TTL node, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub ttl: Option<i64>,
    /// Its stat.
    pub stat: Stat,
    /// Its ACL.
    pub acl: Vec<AclEntry>,
    /// Its data.
    #[serde(flatten)]
    pub content: Content,
}

/// The `heartbeat` event. Its SSE `id` is the reader's cursor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Heartbeat {
    /// The last transaction of this server.
    pub zxid: HexId,
}

/// The `end` event: why the stream ends, and where to resume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct StreamEnd {
    /// The reason.
    pub detail: String,
    /// The cursor to resume from.
    #[serde(rename = "place")]
    pub cursor: String,
    /// Whether this server no longer has the changes after the cursor.
    pub too_old: bool,
    /// `diverged` if the cursor belongs to another history.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub cause: Option<ProblemCause>,
    /// The transaction after which this server has all changes again.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub next: Option<HexId>,
}
