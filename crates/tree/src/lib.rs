//! The replicated data tree and its watches.
//!
//! The crate is deterministic: it uses no clock, file, socket or thread, and the same transactions
//! produce the same tree on every server.
//!
//! - [`tree`]: the tree and its read API, built on `arena`, `payload` and `index`
//! - [`apply`]: applying transactions, both live and during replay
//! - [`walk`]: incremental, consistent snapshots while transactions are applied
//! - [`visit`]: incremental traversal that sees each node in its current state
//! - [`listing`]: children in name order, one page at a time; `listing_cache`: whole listings
//! - [`load`]: building a tree from a snapshot
//! - [`acl`], [`owner`], [`quota`], [`digest`]: ACLs, node lifetimes, quotas and the tree digest
//! - `reap`: the search for container and TTL nodes that are due for removal
//! - `memory`: the estimate of a tree's memory
//! - [`watch`]: watches and the events that they produce

pub mod acl;
mod allocation;
pub mod apply;
mod arena;
mod counters;
pub mod digest;
mod index;
pub mod listing;
mod listing_cache;
pub mod load;
mod memory;
mod name_index;
mod name_sort;
pub mod owner;
mod payload;
pub mod quota;
mod reap;
mod slab;
mod subtree_size;
pub mod tree;
pub mod visit;
pub mod walk;
pub mod watch;

pub use acl::AclId;
pub use apply::{Change, ChangeKind, ChangeListener, TxnResult};
pub use counters::{CounterNearOverflow, HIGH_CHILD_COUNTER};
pub use digest::{DIGEST_VERSION, digest_after_stat_change, node_digest};
pub use index::PathHash;
pub use listing::LargeListing;
pub use load::batch::{BatchHasher, BatchLoader, IndexJob, SnapshotBatch};
pub use load::{LoadError, TreeLoader};
pub use owner::EphemeralType;
pub use quota::{QuotaStats, QuotaView, quota_subtree};
pub use reap::{ReapCursor, ReapStep};
pub use subtree_size::{SubtreeCounter, SubtreeSize};
pub use tree::{NodeRef, Tree, TreeOptions, client_cversion};
pub use visit::Traversal;
pub use walk::SnapshotWalk;
pub use watch::{ConnId, Mode, TriggeredEvent, WatchSummary, WatchType, WatchUsage, Watches};
