//! `GET /v1/backups`: what can be restored, and the preview of a restore.

use crate::id::HexId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The state of the backup. Only `place` and `health` are present if no backup is configured.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Backups {
    /// The backup location; null if no backup is configured.
    #[schema(required)]
    #[serde(rename = "place")]
    pub location: Option<String>,
    /// `well`, or a description of the problem.
    pub health: String,
    /// Present if a backup is configured.
    #[serde(flatten)]
    pub status: Option<BackupStatus>,
    /// Why the location cannot be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub trouble: Option<String>,
    /// The newest snapshots, newest first. Absent if the location cannot be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub points: Option<Vec<RestorePoint>>,
    /// The newest timeline. Absent if the location is empty or cannot be read.
    #[serde(flatten)]
    pub timeline: Option<BackupTimeline>,
}

/// The freshness of a configured backup, and this server's part in it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupStatus {
    /// The age of the newest restorable point in time.
    #[schema(required)]
    pub age_ms: Option<i64>,
    /// Whether this server writes the backup.
    pub writes: bool,
    /// The number of this server's failed attempts.
    #[schema(required)]
    pub failed: Option<u64>,
}

/// The contents of one timeline.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupTimeline {
    /// The name of the timeline.
    pub timeline: String,
    /// The number of timelines at the location.
    pub timelines: usize,
    /// The stored size of this timeline.
    pub bytes: u64,
    /// The oldest restorable point in time, Unix milliseconds.
    #[schema(required)]
    pub from_ms: Option<i64>,
    /// The newest restorable point in time, Unix milliseconds.
    #[schema(required)]
    pub to_ms: Option<i64>,
    /// The ranges that can be restored.
    pub restorable: Vec<Span>,
    /// The ranges that cannot.
    pub gaps: Vec<Span>,
}

/// A range of transactions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Span {
    /// The first transaction.
    pub from_zxid: HexId,
    /// Its time, Unix milliseconds.
    pub from_ms: i64,
    /// The last transaction.
    pub to_zxid: HexId,
    /// Its time, Unix milliseconds.
    pub to_ms: i64,
}

/// A stored snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RestorePoint {
    /// Always `snapshot`.
    pub kind: String,
    /// Its last transaction.
    pub zxid: HexId,
    /// Its time, Unix milliseconds.
    pub time_ms: i64,
}

/// What a restore to a point in time would change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Preview {
    /// The last transaction that would be restored.
    pub zxid: HexId,
    /// Its time, Unix milliseconds.
    pub time_ms: i64,
    /// The timeline that it belongs to.
    pub timeline: String,
    /// The number of nodes that would be created.
    pub created: u64,
    /// The number of nodes whose data or ACL would change.
    pub changed: u64,
    /// The number of nodes that would be deleted.
    pub deleted: u64,
    /// The first affected nodes, depth first.
    pub first: Vec<PreviewChange>,
    /// False if some nodes were not compared because the caller may not read them.
    pub complete: bool,
}

/// A node that a restore would affect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PreviewChange {
    /// What would happen to it.
    pub kind: PreviewKind,
    /// The node.
    pub path: String,
}

/// What a restore does to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum PreviewKind {
    /// It is created.
    Create,
    /// Its data or ACL is set.
    Change,
    /// It is deleted.
    Delete,
}
