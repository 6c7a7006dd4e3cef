//! Stores nodes in chunks that never move, so that growth copies nothing. Nodes refer to each other
//! by 32-bit IDs to stay small.

use crate::acl::AclId;
use crate::payload::Payload;
pub(crate) use crate::slab::{NONE, NodeId, Slab};

/// The ID of the root, which is created first and never removed.
pub(crate) const ROOT: NodeId = 0;

/// The fields common to all nodes. Those needed only by parents and owned nodes are in [`NodeExtension`].
#[derive(Debug, Default)]
pub(crate) struct Node {
    pub(crate) czxid: i64,
    pub(crate) mzxid: i64,
    pub(crate) pzxid: i64,
    pub(crate) ctime: i64,
    pub(crate) mtime: i64,
    pub(crate) version: i32,
    /// Number of children ever created, which is the form stored on disk.
    pub(crate) cversion: i32,
    pub(crate) aversion: i32,
    pub(crate) acl: AclId,
    pub(crate) parent: NodeId,
    /// Index in the parent's list of children, for constant-time removal.
    pub(crate) pos: u32,
    /// Index of the [`NodeExtension`], or [`NONE`].
    pub(crate) ext: u32,
    /// Part of the path's hash. It is stored here because the index holds only IDs.
    pub(crate) tag: u32,
    pub(crate) payload: Payload,
}

// Node size dominates the memory use of a large tree, so a new field must justify its bytes.
const _: () = assert!(size_of::<Node>() <= 80);

/// The additional fields of nodes that have children or an owner.
#[derive(Debug, Default)]
pub(crate) struct NodeExtension {
    /// 0, a session ID, or the marker of a container or TTL node.
    pub(crate) owner: i64,
    /// The full path, from which children derive their own. Empty for the root and for leaves.
    pub(crate) path: Box<str>,
    pub(crate) children: Vec<NodeId>,
    /// The number of nodes below this one. The root does not maintain it.
    pub(crate) descendants: u32,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trimmed_slots_are_vacant_and_are_reused() {
        let mut slab = Slab::default();
        (0..16_384).for_each(|n| assert_eq!(slab.insert(n), n));
        let removed = Vec::from_iter((0..16_384).filter(|&id| id != 5_000));
        removed
            .iter()
            .for_each(|&id| assert_eq!(slab.remove(id), id));
        slab.trim();
        assert_eq!(
            (slab.len(), slab.end(), slab[7], slab[5_000]),
            (1, 16_384, 0, 5_000)
        );
        let mut reused = Vec::from_iter(removed.iter().map(|_| slab.insert(1)));
        reused.sort_unstable();
        assert_eq!((reused, slab.len(), slab[7]), (removed, 16_384, 1));
    }

    #[test]
    fn slabs_reuse_ids_and_keep_the_others() {
        let mut slab = Slab::default();
        let ids: Vec<u32> = (0..10_000u64).map(|n| slab.insert(n)).collect();
        assert_eq!((ids[9_999], slab.end()), (9_999, 10_000));
        assert_eq!(slab.remove(5_000), 5_000);
        assert_eq!(
            (slab.insert(7), slab[5_000], slab[5_001]),
            (5_000, 7, 5_001)
        );
        assert_eq!(slab.end(), 10_000);
    }
}
