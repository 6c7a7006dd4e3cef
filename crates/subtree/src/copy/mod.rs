//! Copies, moves and imports subtrees with their data, ACLs, types and sequence counters.
//!
//! A [`CopyPlan`] reads both sides, and refuses a copy that would be inexact or less private than its original. Applying
//! it skips the destination's nodes that are already equal, so repeating a copy resumes it.

mod apply;
mod compare;
mod extra;
mod plan;
mod relocate;

use zooid_client::internal::server_path;
use zooid_client::{Client, CreateMode, Error};
use zooid_proto::path::{parent, validate};

use crate::export::Entry;
use crate::path::is_reserved;
use crate::protection::Exposure;
use crate::read::{ReadFields, read_node};
use crate::tracker::{OperationError, Problem};
use crate::write::Write;
pub use extra::ExtraNodes;
pub use plan::{CopyPlan, PlannedChange};
pub use relocate::{MovePhase, move_subtree};

/// What a copy does with an ephemeral node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Ephemerals {
    /// It omits the node.
    #[default]
    Skip,
    /// It creates the node in this session.
    Create,
    /// It fails.
    Refuse,
}

/// The options of a [`CopyPlan`].
#[derive(Debug, Clone, Copy, Default)]
pub struct CopyOptions {
    /// Replaces data and ACLs that differ, instead of reporting a conflict.
    pub overwrite: bool,
    /// Leaves them as they are instead. With `overwrite`, that applies only to ephemeral nodes.
    pub keeps_existing: bool,
    /// What to do with ephemeral nodes.
    pub ephemerals: Ephemerals,
    /// Ignores the source's subtree ACLs.
    pub accepts_target_access: bool,
    /// Deletes the nodes that the file of an import does not have.
    pub deletes: bool,
    /// Allows this many deletions even if they are more than half of the destination's nodes.
    pub allowed_deletes: u64,
    /// Lists the changes. The plan is not applied.
    pub is_dry_run: bool,
}

/// What a copy skipped or could not know, apart from the problems in the tracker.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CopyReport {
    /// Ephemeral nodes that were skipped.
    pub ephemerals_skipped: u64,
    /// Nodes of an earlier export within `/zooid` or `/zookeeper`.
    pub system_nodes_skipped: u64,
    /// Existing nodes that kept non-default data or a non-default ACL, because the file omits it.
    pub partially_specified: u64,
    /// Existing nodes whose data or ACL differs, with [`CopyOptions::keeps_existing`].
    pub differing_kept: u64,
    /// Existing nodes whose type differs from that of their original.
    pub types_kept: u64,
    /// New nodes that are persistent because the source reveals no type.
    pub untyped: u64,
}

async fn check_destination(client: &Client, to: &str) -> Result<(), OperationError> {
    if let Err(source) = validate(to) {
        let (op, path) = ("Create", to.to_owned());
        return Err(Error::Path { op, path, source }.into());
    }
    check_unreserved(client, to)?;
    match parent(to) {
        Some(parent) if read_node(client, parent, ReadFields::STAT).await?.is_none() => {
            Err(OperationError::Precondition(format!(
                "Node does not exist: {parent} (create it first)"
            )))
        }
        _ => Ok(()),
    }
}

fn check_unreserved(client: &Client, path: &str) -> Result<(), OperationError> {
    match is_reserved(&server_path(client, path)) {
        true => Err(OperationError::Aborted(Problem::Reserved(path.to_owned()))),
        false => Ok(()),
    }
}

fn create(path: String, entry: Entry) -> Write {
    Write::Create {
        path,
        acl: entry.acl(),
        mode: entry.mode.unwrap_or(CreateMode::Persistent),
        data: entry.data.flatten(),
    }
}

fn ephemeral_error(path: &str) -> OperationError {
    OperationError::Precondition(format!(
        "{path} is an ephemeral node, which only its session can create. Nothing was moved"
    ))
}

/// The error of `cp` and `mv`, which install no rules.
fn exposure_error(path: &str) -> OperationError {
    OperationError::Exposed(Exposure {
        path: path.to_owned(),
        reason: "no rule restricts reading there. Set or change one with `zooid subtree-acl set`"
            .to_owned(),
    })
}
