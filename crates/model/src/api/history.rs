//! `GET /v1/history/{path}`: the past changes of one node.

use super::changes::ChangeKind;
use super::common::{AclEntry, Encoding, is_false};
use crate::id::HexId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A page of the changes of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct History {
    /// The node.
    pub path: String,
    /// The changes, newest first.
    pub changes: Vec<HistoryChange>,
    /// The value of `before` for the next page; null on the last page.
    #[schema(required)]
    pub next: Option<HexId>,
    /// The oldest transaction that was searched.
    pub known_from: HexId,
    /// Why changes may be missing: an unreadable backup, a gap in the log, or a member that is behind.
    #[schema(required)]
    pub trouble: Option<String>,
}

/// One past change of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HistoryChange {
    /// The transaction.
    pub zxid: HexId,
    /// Its time, Unix milliseconds.
    pub time_ms: i64,
    /// The session that made the change; `0x0` if it is hidden from the caller.
    pub session: HexId,
    /// The address of that session, if it is connected to this server.
    #[schema(required)]
    pub client: Option<String>,
    /// The kind of change.
    pub kind: ChangeKind,
    /// The data version after a `create` or `set`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub version: Option<i32>,
    /// The data after a `create` or `set`. Absent if it is null or hidden.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub data: Option<String>,
    /// The encoding of `data`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub encoding: Option<Encoding>,
    /// The data size in bytes. Absent if the data is hidden.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub data_length: Option<usize>,
    /// Present if the node's ACL at that time, or its last ACL, denies the caller or is unknown.
    #[serde(default, skip_serializing_if = "is_false")]
    pub hidden: bool,
    /// The new ACL, without password hashes. Absent if it is hidden.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub acl: Option<Vec<AclEntry>>,
    /// The ACL version after an `acl` change.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub acl_version: Option<i32>,
    /// Present if the end of the session deleted this ephemeral node.
    #[serde(default, skip_serializing_if = "is_false")]
    pub session_ended: bool,
    /// The client of that session, if a member remembers it and the caller may know it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub session_client: Option<crate::api::session_history::SessionClient>,
}
