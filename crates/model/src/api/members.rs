//! `GET /v1/members`: the health of the ensemble and of each member.

use super::common::present;
use super::integrity::Integrity;
use crate::id::HexId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// The ensemble, as its members report it, and the state of their data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EnsembleHealth {
    /// When the members were polled, Unix milliseconds.
    pub time_ms: i64,
    /// The ID of the server that answered; null if it is standalone.
    #[schema(required)]
    pub own: Option<i64>,
    /// The server ID of the leader.
    #[schema(required)]
    pub leader: Option<i64>,
    /// The overall verdict.
    pub state: EnsembleState,
    /// Whether the ensemble serves clients.
    pub serves: bool,
    /// Whether quorum survives the failure of any one member.
    pub survives_one_loss: bool,
    /// The verdict in one line.
    pub summary: String,
    /// The members, by server ID.
    pub members: Vec<Member>,
    /// Problems that need attention.
    pub warnings: Vec<Finding>,
    /// Findings that do not affect the state.
    #[serde(default)]
    pub notes: Vec<Finding>,
    /// The state of the members' data.
    #[serde(default)]
    pub integrity: Integrity,
    /// Each server's own view, including the running servers that are not members.
    #[serde(default)]
    pub servers: Vec<ServerView>,
    /// The busiest clients and paths, with `traffic=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub traffic: Option<Traffic>,
}

/// One server's view of itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ServerView {
    /// The server ID; null if it is standalone or unknown.
    #[schema(required)]
    pub id: Option<i64>,
    /// The client address; null if it is unknown.
    #[schema(required)]
    pub address: Option<String>,
    /// The role that `zooid status` shows, in lower case, such as `leader`, `waiting`, `down` or `removed`.
    pub role: String,
    /// The voters in its own membership; null if it reported none.
    #[schema(required)]
    pub voters: Option<Vec<i64>>,
    /// The settings that should be equal on all members.
    pub settings: BTreeMap<String, String>,
    /// The number of requests that it has received; null if it reported none.
    #[schema(required)]
    pub requests: Option<i64>,
    /// The estimated memory of its tree; null if it reported none.
    pub tree_bytes: Option<i64>,
    /// Its `maxTreeBytes`; null if it has no limit or reported none.
    pub tree_limit_bytes: Option<i64>,
    /// The free space for its snapshots or its log, whichever is less; null if it reported none.
    pub disk_free_bytes: Option<i64>,
    /// If it is down, when the last of the others lost contact with it, in Unix milliseconds; null if that is unknown.
    pub down_since_ms: Option<i64>,
    /// Its start and its most recent events; empty if it reported none.
    #[serde(default)]
    pub events: Vec<ServerEvent>,
}

/// A change that one server has made or applied.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ServerEvent {
    /// The time, in Unix milliseconds.
    pub time_ms: i64,
    /// `started`, `data_recovered`, `files_repaired`, `setting_changed`, `reload_reverted`, `member_added`,
    /// `member_removed`, `member_promoted`, `member_demoted` or `member_address_changed`. Releases may add kinds.
    pub kind: String,
    /// The setting's key, `users` or `server.N`; empty for the other kinds.
    pub subject: String,
}

/// The busiest clients, subtrees and paths of an ensemble.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Traffic {
    /// The highest rates of each kind.
    pub rates: Vec<TrafficRate>,
    /// The client addresses of the serving members whose traffic is not included.
    pub missing: Vec<String>,
}

/// One rate, over all members.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TrafficRate {
    /// The name in `/metrics`, such as `hot_path_requests_per_second`.
    pub metric: String,
    /// The labels: `client`, or `path` and possibly `kind`.
    pub labels: BTreeMap<String, String>,
    /// The rate, rounded up.
    pub per_second: u64,
}

/// The overall health of an ensemble.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum EnsembleState {
    /// It serves, without warnings.
    Healthy,
    /// It serves, with at least one warning.
    Warning,
    /// It does not serve.
    Down,
}

/// One member. It has either `trouble` or the keys of its report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Member {
    /// The server ID; null for a standalone server.
    #[schema(required)]
    pub id: Option<i64>,
    /// The client address; null if it is unknown.
    #[schema(required)]
    pub address: Option<String>,
    /// The addresses for other members, each as `host:quorum port:election port`; null for a standalone server.
    #[schema(required)]
    pub member_addresses: Option<Vec<String>>,
    /// Whether it is a voter; null for a standalone server.
    #[schema(required)]
    pub votes: Option<bool>,
    /// Whether it takes part in the ensemble. A member can be up without giving a report.
    pub presence: Presence,
    /// Why the member gave no report.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub trouble: Option<String>,
    /// What the member reported.
    #[serde(flatten)]
    pub report: Option<MemberReport>,
    /// Transactions behind the leader. Null across epochs; absent without a report and for a standalone server.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag: Option<Option<u32>>,
    /// Whether the ensemble keeps serving if this member stops.
    pub may_stop: bool,
    /// The reason for `may_stop`.
    pub may_stop_why: String,
}

/// Whether a member takes part in the ensemble.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Presence {
    /// It leads, follows or observes.
    Up,
    /// It is stopped, unreachable or without a leader.
    Down,
    /// It could not be queried, and the other members' reports do not decide the question.
    Unknown,
}

/// What a serving member reports about itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MemberReport {
    /// The implementation.
    pub kind: ServerKind,
    /// The Apache ZooKeeper version that it is, or is compatible with.
    pub version: String,
    /// The Zooid version; null for Apache ZooKeeper.
    #[schema(required)]
    pub zooid_version: Option<String>,
    /// `leader`, `follower`, `observer`, `standalone` or `read-only`.
    pub role: String,
    /// When it took that role, Unix milliseconds.
    #[schema(required)]
    pub since_ms: Option<i64>,
    /// The last transaction that it applied.
    pub zxid: HexId,
    /// The epoch of that transaction.
    pub epoch: i64,
    /// The number of znodes.
    pub nodes: u64,
    /// The number of client connections.
    pub connections: u64,
}

/// A server implementation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ServerKind {
    /// Zooid.
    Zooid,
    /// Apache ZooKeeper.
    Java,
}

/// A problem and its remedy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Finding {
    /// The member or subject that it concerns.
    pub about: String,
    /// What is wrong.
    pub text: String,
    /// What to do.
    pub advice: String,
}
