//! Holds the state of paged listings: for each paged directory, its children sorted by name.

use crate::arena::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

/// A full chunk is split in two, which bounds the IDs that an insert moves.
const MAX_CHUNK: usize = 512;

/// The listing state of a tree. None of it is replicated or stored.
#[derive(Debug, Default)]
pub(crate) struct Listings {
    /// Readers share the tree, so they build indexes under this mutex. Code that applies
    /// transactions has exclusive access to the tree, and never blocks on it.
    pub(crate) indexes: Mutex<BTreeMap<NodeId, IndexedDirectory>>,
    /// Directories whose listing is close to the reply limit of Java clients.
    pub(crate) large: BTreeSet<NodeId>,
    /// The encoded children of the last long listing, until that directory changes.
    pub(crate) cached: Mutex<Option<(NodeId, Arc<Vec<u8>>)>>,
}

#[derive(Debug)]
pub(crate) struct IndexedDirectory {
    pub(crate) index: NameIndex,
    /// Every child at or above this position is in the index. Transactions preserve that: a new
    /// child is indexed at once, and a delete only moves the last child to a lower position.
    pub(crate) unindexed: usize,
    /// Creates and deletes since the last page request.
    pub(crate) idle_changes: usize,
}

/// Node IDs in name order. The names stay in the tree, and `name_of` must know every indexed ID.
#[derive(Debug, Default)]
pub(crate) struct NameIndex {
    /// No chunk is empty.
    chunks: Vec<Vec<NodeId>>,
}

impl NameIndex {
    /// Adds a node, unless it is already present.
    pub(crate) fn insert<'t>(&mut self, id: NodeId, name_of: impl Fn(NodeId) -> &'t [u8]) {
        let Some((at, found)) = self.search(name_of(id), &name_of) else {
            return self.chunks.push(vec![id]);
        };
        let Err(position) = found else { return };
        let chunk = &mut self.chunks[at];
        chunk.insert(position, id);
        if chunk.len() == MAX_CHUNK {
            let upper = chunk.split_off(MAX_CHUNK / 2);
            chunk.shrink_to_fit();
            self.chunks.insert(at + 1, upper);
        }
    }

    /// Removes a node, if it is present.
    pub(crate) fn remove<'t>(&mut self, id: NodeId, name_of: impl Fn(NodeId) -> &'t [u8]) {
        let Some((at, Ok(position))) = self.search(name_of(id), &name_of) else {
            return;
        };
        let chunk = &mut self.chunks[at];
        chunk.remove(position);
        if chunk.is_empty() {
            self.chunks.remove(at);
        } else if chunk.len() < chunk.capacity() / 4 {
            chunk.shrink_to_fit();
        }
    }

    /// Returns the nodes whose names sort after `name`.
    pub(crate) fn after<'t>(
        &self,
        name: &[u8],
        name_of: impl Fn(NodeId) -> &'t [u8],
    ) -> impl Iterator<Item = NodeId> {
        let (at, skipped) = match self.search(name, &name_of) {
            Some((at, Ok(position))) => (at, position + 1),
            Some((at, Err(position))) => (at, position),
            None => (0, 0),
        };
        self.chunks[at..].iter().flatten().skip(skipped).copied()
    }

    /// Returns the chunk in which `name` belongs, and the result of a binary search in it.
    fn search<'t>(
        &self,
        name: &[u8],
        name_of: &impl Fn(NodeId) -> &'t [u8],
    ) -> Option<(usize, Result<usize, usize>)> {
        let later = self.chunks.get(1..)?;
        let at = later.partition_point(|chunk| name_of(chunk[0]) <= name);
        let found = self.chunks[at].binary_search_by(|&id| name_of(id).cmp(name));
        Some((at, found))
    }
}
