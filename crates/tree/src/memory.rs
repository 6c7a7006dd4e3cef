//! Estimates the memory that a tree uses.
//!
//! The estimate depends only on the tree's contents, so members agree on it and a delete lowers it.
//! It omits the slots of deleted nodes, which new nodes reuse.

use crate::acl::acl_bytes;
use crate::arena::{Node, NodeExtension};
use crate::payload::stored_bytes;
use crate::tree::Tree;
use zooid_proto::records::Acl;

/// A node, with its average share of the path index and of its parent's lists of children.
const NODE_BYTES: usize = size_of::<Node>() + 16;

/// An extension, with the shortest list of children or an entry in an index of owned nodes.
const EXTENSION_BYTES: usize = size_of::<NodeExtension>() + 16;

/// A session in the tree, in the index of ephemeral nodes, and in a server's session table.
const SESSION_BYTES: usize = 320;

impl Tree {
    /// Estimates the memory of the nodes, ACLs, quotas, sessions and their indexes in constant time.
    #[inline]
    pub fn memory_bytes(&self) -> u64 {
        let fixed = self.count * NODE_BYTES
            + self.exts.len() * EXTENSION_BYTES
            + self.sessions.len() * SESSION_BYTES;
        let variable = self.payloads.used_bytes
            + self.dir_path_bytes
            + self.acls.used_bytes
            + self.quotas.used_bytes;
        (fixed + variable) as u64
    }

    /// The bytes of paths and data, and the memory of the ACLs and sessions.
    pub fn content_bytes(&self) -> i64 {
        self.approximate_data_size()
            + (self.acls.used_bytes + self.sessions.len() * SESSION_BYTES) as i64
    }

    /// What a session adds to [`Tree::memory_bytes`].
    pub const SESSION_BYTES: usize = SESSION_BYTES;

    /// What a new ACL adds to [`Tree::memory_bytes`].
    pub fn acl_bytes(list: &[Acl<'_>]) -> usize {
        acl_bytes(list)
    }

    /// What a persistent leaf adds to [`Tree::memory_bytes`], without its ACL.
    pub fn leaf_bytes(name_len: usize, data_len: usize) -> u64 {
        (NODE_BYTES + stored_bytes(1 + name_len + data_len)) as u64
    }

    /// What an ACL would add to [`Tree::memory_bytes`]: nothing if a node already has it.
    pub fn added_acl_bytes(&self, list: &[Acl<'_>]) -> u64 {
        match self.acls.contains(list) {
            true => 0,
            false => acl_bytes(list) as u64,
        }
    }

    /// Frees some blocks of slots that deleted nodes have left empty. Returns whether there may be more.
    pub fn trim(&mut self) -> bool {
        self.nodes.trim() || self.exts.trim()
    }
}
