//! `GET /v1/elections`: past epochs and this server's role changes. `POST /v1/leader/transfer`: a change of leader.

use crate::id::HexId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The election history that this server knows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Elections {
    /// The epochs in the transaction log, oldest first.
    pub epochs: Vec<Epoch>,
    /// Whether the whole log was read.
    pub complete: bool,
    /// This server's roles since it started, oldest first.
    pub roles: Vec<RoleChange>,
}

/// The start of an epoch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Epoch {
    /// The epoch number.
    pub epoch: i64,
    /// Its first transaction in the log.
    pub zxid: HexId,
    /// The time of that transaction, Unix milliseconds.
    pub time_ms: i64,
}

/// A change of this server's role.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RoleChange {
    /// When it happened, Unix milliseconds.
    pub time_ms: i64,
    /// The new role.
    pub role: Role,
    /// The server ID of the leader.
    #[schema(required)]
    pub leader: Option<i64>,
    /// The leader's epoch.
    #[schema(required)]
    pub epoch: Option<i64>,
    /// How long the server had no leader before.
    #[schema(required)]
    pub without_leader_ms: Option<i64>,
    /// Why the server had no leader before, such as `transfer`; the `cause` label of `elections_total`.
    #[schema(required)]
    pub cause: Option<String>,
}

/// A verified transfer of leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LeaderTransfer {
    /// The server ID of the leader before the request.
    pub old_leader: i64,
    /// The server ID of the leader now.
    pub new_leader: i64,
    /// The new leader's epoch.
    pub epoch: i64,
    /// False if the requested member was already the leader.
    pub changed: bool,
    /// The time from the request until the new leader was seen to serve.
    pub duration_ms: u64,
}

/// The role of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// In an election.
    Looking,
    /// The leader.
    Leader,
    /// A voting follower.
    Follower,
    /// A non-voting follower.
    Observer,
}
