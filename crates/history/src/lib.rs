//! Reads past transactions from the log and the backup, and derives their effects on the tree.
//!
//! `zooid log`, `show`, `diff`, `undo` and `restore`, the change stream and the history and backup views all use
//! this crate, so they agree on the same input. All reads block.
//!
//! - [`Sources`]: the tree at a point in time, and each node before and after a transaction
//! - [`Storage`]: the snapshots and log segments of a data directory and its backup
//! - [`TransactionReader`]: transactions in order, with gaps in the local log filled from the backup
//! - [`effects`]: what one transaction does to nodes; [`NodeTracker`]: the same for one path, without a tree
//! - [`diff`], [`RestorePreview`], [`restore_action`]: differences between trees
//! - `query`: the queries of the commands, for files and for a member; `access`, `budget`: their limits; `wire`: their HTTP form
//! - `backwards`: the newest changes; `deleted`: the deletion of a subtree; `members`: one answer from several members
//! - [`AuditIndex`]: the client of each session
//! - `undo`, with the feature of that name: reverts a transaction, or brings back a subtree

mod access;
mod audit;
mod backwards;
mod budget;
mod deleted;
mod diff;
mod effects;
mod members;
mod node;
mod query;
mod reader;
mod replay;
mod restore;
mod segment;
mod series;
mod sources;
mod storage;
#[cfg(test)]
mod tests;
mod tracker;
#[cfg(feature = "undo")]
pub mod undo;
mod wire;

pub use access::ReadAccess;
pub use audit::{AuditIndex, AuditedClient};
pub use budget::SizeLimit;
pub use budget::{BudgetExceeded, ReplayBudget};
pub use deleted::EarlierDeletions;
pub use diff::diff;
pub use effects::{
    EffectKind, EphemeralOwners, NodeEffect, NodeEffectIter, NodeMode, effects, operation_name,
    parts,
};
pub use members::{Answer, AskMembers, ask_members};
pub use node::{ChangeKind, Node, NodeChange};
pub use query::{
    LoggedTransaction, PastNode, Query, QuerySummary, Record, ReplaySource, UndoRefusal,
};
pub use reader::{LocalLog, LogItem, ReadItem, TransactionReader};
pub use replay::replay_selected;
pub use replay::{ChainError, HistoryEvent, Transaction, TreeAt, Visitor, replay_chain};
pub use restore::{NodeState, RestoreAction, RestorePreview, restore_action};
pub use segment::{Segment, SegmentItem};
pub use sources::{HistoryStart, OutdatedHistory, UnavailablePoint};
pub use sources::{NoHistoryError, Sources, TransactionNotFound};
pub use storage::{ReadError, Snapshot, Storage, TimeSeekResult};
pub use tracker::NodeTracker;
pub use wire::{QUERY_PARAMETERS, ReplayRecord, ReplayResult};
pub use zooid_node::{Depth, Selection};
