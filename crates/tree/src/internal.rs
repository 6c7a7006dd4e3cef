//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

pub use crate::load::batch::{BatchHasher, BatchLoader, IndexJob, SnapshotBatch};
pub use crate::reap::{ReapCursor, ReapStep};
pub use crate::subtree_size::{SubtreeCounter, SubtreeSize};
use crate::{ConnId, WatchUsage, Watches};

/// The name of the node that holds the usage of a quota.
pub const QUOTA_STATS: &str = crate::quota::STATS;

/// The paths that have a quota, in order.
pub fn quota_paths(tree: &crate::Tree) -> impl Iterator<Item = &str> {
    tree.quotas.paths()
}

/// Grows whenever [`quota_paths`] may have changed.
#[inline]
pub fn quota_version(tree: &crate::Tree) -> u64 {
    tree.quotas.version
}

pub fn bytes_of(watches: &Watches, conn: ConnId) -> usize {
    watches.bytes_of(conn)
}

pub fn holders(watches: &Watches) -> impl Iterator<Item = (ConnId, usize, usize, &WatchUsage)> {
    watches.holders()
}

/// A connection's watched paths from position `start` on, each with whether it has a recursive watch there.
pub fn watched_paths(
    watches: &Watches,
    conn: ConnId,
    start: usize,
) -> impl Iterator<Item = (&str, bool)> {
    watches.paths_of(conn, start)
}

/// A node's data, even if it is the policy.
pub fn stored_data<'t>(node: &crate::NodeRef<'t>) -> &'t [u8] {
    node.stored_data().unwrap_or_default()
}

/// Frees some blocks of slots that deleted nodes have left empty. Returns whether there may be more.
pub fn trim_tree(tree: &mut crate::Tree) -> bool {
    tree.nodes.trim() || tree.exts.trim()
}

/// Like [`trim_tree`], for the slots of removed watches.
pub fn trim_watches(watches: &mut Watches) -> bool {
    watches.trim()
}

pub fn listing_bytes(node: &crate::NodeRef<'_>) -> usize {
    node.listing_bytes()
}

pub fn max_watchers(watches: &Watches, path: &str) -> usize {
    watches.max_watchers(path)
}

#[inline]
pub fn prefetch_multi<'p>(
    tree: &crate::Tree,
    done: usize,
    rest: impl ExactSizeIterator<Item = Option<&'p str>>,
) {
    tree.prefetch_multi(done, rest);
}

/// Removes a node and its descendants from a tree that has only a part of the data. The parent's stat is unchanged.
pub fn forget(tree: &mut crate::Tree, path: &str) {
    tree.forget(path);
}

/// Like [`forget`], for a node's data only. The tree's digest and size are then meaningless.
pub fn forget_data(tree: &mut crate::Tree, path: &str) {
    if let Some(id) = tree.find(path) {
        tree.put_data(id, None);
    }
}
