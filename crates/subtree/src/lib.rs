//! Reads and writes whole subtrees through a client session.
//!
//! Three primitives carry all traffic:
//!
//! - [`Walker`] reads a subtree with pipelined requests and bounded memory.
//! - [`BatchWriter`] groups writes into transactions and reports the outcome of each.
//! - [`sequence::Counters`] raises the sequence counters of copied nodes.
//!
//! Every copy, also that of a restore or a link, takes its subtree ACLs from [`protection`]. A one-off copy asks
//! [`Preflight`] what the target would reject.
//!
//! The operations [`copy`], [`delete`], [`diff`], [`Exporter`], [`outline`] and [`usage`] are built on
//! them. An operation reports progress and per-node problems through a [`ProgressTracker`] and continues;
//! it returns an [`OperationError`] only if it cannot continue.
//!
//! The operations that loop over nodes return boxed futures, so that they are compiled in this crate, which is optimised for speed.

pub mod acl;
pub mod copy;
mod create;
pub mod delete;
pub mod diff;
pub mod display;
pub mod export;
mod exporter;
pub mod filter;
pub mod outline;
pub mod path;
mod preflight;
pub mod protection;
pub mod quota;
mod read;
mod sample;
pub mod sequence;
mod set_acl;
mod source;
mod tracker;
pub mod usage;
mod walk;
mod write;

pub use create::{create_mode, create_with_parents, ensure_path};
pub use delete::delete_all;
pub use exporter::Exporter;
pub use preflight::{ChildWrites, Preflight};
pub use read::{
    MAX_IN_FLIGHT, Node, NodeReadResult, ReadFields, UnreadableNode, last_zxid, read_node,
    read_nodes,
};
pub use sample::estimate_usage;
pub use set_acl::set_acl_recursive;
pub use source::Source;
pub use tracker::{OperationError, Problem, ProgressListener, ProgressTracker, Summary};
pub use walk::Walker;
pub use write::{BatchWriter, CompletedWrite, MAX_BATCH_BYTES, MAX_BATCH_OPS, Status, Write};
