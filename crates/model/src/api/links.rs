//! `GET /v1/links`: replication links into this ensemble, and write-fenced subtrees.

use super::common::{RawJson, is_false};
use crate::id::HexId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// The links whose target is this ensemble.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Links {
    /// The links, by name.
    pub links: Vec<Link>,
    /// The subtrees that reject writes; null if the caller may not read `/zooid/closed`.
    #[schema(required)]
    pub closed: Option<Vec<ClosedSubtree>>,
    /// False if a size limit cut the response short.
    pub complete: bool,
}

/// One link. The keys of its progress are absent if its state node is unreadable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Link {
    /// The name of the link.
    pub name: String,
    /// Whether it wrote its state in the last 30 seconds, and has neither ended nor failed.
    pub works: bool,
    /// When it last wrote its state, Unix milliseconds.
    pub written_ms: i64,
    /// Present if the link was told to stop for good.
    #[serde(default, skip_serializing_if = "is_false")]
    pub ended: bool,
    /// Present while a switchover is unfinished, in which case the source may reject writes.
    #[serde(default, skip_serializing_if = "is_false")]
    pub switching: bool,
    /// The contents of its state node.
    #[serde(flatten)]
    pub progress: Option<LinkProgress>,
}

/// The replication progress of a link.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LinkProgress {
    /// The ID of the source ensemble.
    #[schema(required)]
    pub from: Option<String>,
    /// Source subtrees and their paths in this ensemble.
    pub map: BTreeMap<String, String>,
    /// The number of conflicts, by kind.
    pub conflicts: BTreeMap<String, u64>,
    /// When the last applied change was made, Unix milliseconds.
    #[schema(required)]
    pub time_ms: Option<u64>,
    /// The number of changes applied.
    #[schema(required)]
    pub applied: Option<u64>,
    /// The number of full syncs.
    #[schema(required)]
    pub copies: Option<u64>,
    /// The replication lag; at least as long as the source has been unreachable. Null if unknown.
    #[schema(required)]
    pub lag_ms: Option<i64>,
    /// When it last received anything from the source, Unix milliseconds.
    #[schema(required)]
    pub source_heard_ms: Option<u64>,
    /// Whether it is running but has received nothing from the source for 15 seconds.
    pub cut_off: bool,
    /// The number of source nodes that it may not read and does not replicate.
    #[serde(default)]
    pub unreadable: u64,
    /// The mapped subtrees that do not exist in the source.
    #[serde(default)]
    pub missing_subtrees: Vec<String>,
    /// Whether it exited with an error.
    #[serde(default)]
    pub failed: bool,
    /// The checkpoint from which it resumes; null until the first full sync completes.
    #[schema(required)]
    #[serde(rename = "place")]
    pub cursor: Option<RawJson>,
}

/// A subtree that rejects writes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClosedSubtree {
    /// Its root.
    pub path: String,
    /// The one session that may still write there.
    #[schema(required)]
    pub session: Option<HexId>,
}
