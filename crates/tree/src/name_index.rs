//! Holds the state of paged listings: for each paged directory, its children sorted by name.
//!
//! One index serves all paging, including `/v1/children`. `name_sort` builds it in bounded steps during the first page
//! requests, and transactions then maintain it. The price is that a search reads every page.

use crate::arena::NodeId;
use crate::listing_cache::ListingCache;
use crate::name_sort::NameSort;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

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
    pub(crate) cached: Mutex<ListingCache>,
}

#[derive(Debug)]
pub(crate) struct IndexedDirectory {
    pub(crate) index: NameIndex,
    /// Until the index is complete, this yields the children that it lacks. A new child is indexed
    /// at once.
    pub(crate) sort: Option<NameSort>,
    /// Creates and deletes since the last page request.
    pub(crate) idle_changes: usize,
}

impl IndexedDirectory {
    pub(crate) fn new(child_count: usize) -> IndexedDirectory {
        IndexedDirectory {
            index: NameIndex::default(),
            sort: Some(NameSort::new(child_count)),
            idle_changes: 0,
        }
    }

    /// Does one step of building the index, and returns whether it is complete.
    pub(crate) fn build<'t>(
        &mut self,
        children: &[NodeId],
        name_of: impl Fn(NodeId) -> &'t [u8],
    ) -> bool {
        if let Some(sort) = &mut self.sort {
            self.index.insert(&sort.step(children, &name_of), &name_of);
            self.sort.take_if(|sort| sort.is_finished());
        }
        self.sort.is_none()
    }

    /// Must be called while the child's name can still be read.
    pub(crate) fn remove<'t>(&mut self, child: NodeId, name_of: impl Fn(NodeId) -> &'t [u8]) {
        self.index.remove(child, name_of);
        if let Some(sort) = &mut self.sort {
            sort.exclude(child);
        }
    }
}

/// Node IDs in name order. The names stay in the tree, and `name_of` must know every indexed ID.
#[derive(Debug, Default)]
pub(crate) struct NameIndex {
    /// No chunk is empty.
    chunks: Vec<Vec<NodeId>>,
}

impl NameIndex {
    /// Adds the nodes that are not present yet. `ids` must be in name order, without duplicates.
    /// Nodes that fall between the same two entries share one search.
    pub(crate) fn insert<'t>(&mut self, mut ids: &[NodeId], name_of: impl Fn(NodeId) -> &'t [u8]) {
        while let Some((&first, rest)) = ids.split_first() {
            let count = match self.search(name_of(first), &name_of) {
                None => {
                    self.chunks.push(vec![first]);
                    1
                }
                Some((_, Ok(_))) => 1,
                Some((at, Err(position))) => {
                    let rest = &rest[..rest.len().min(MAX_CHUNK / 2 - 1)];
                    let next = self.chunks[at..].iter().flatten().nth(position);
                    let is_before = |&id: &_| next.is_none_or(|&next| name_of(id) < name_of(next));
                    let count = 1 + rest.partition_point(is_before);
                    self.insert_at(at, position, &ids[..count]);
                    count
                }
            };
            ids = &ids[count..];
        }
    }

    fn insert_at(&mut self, at: usize, position: usize, ids: &[NodeId]) {
        let chunk = &mut self.chunks[at];
        chunk.splice(position..position, ids.iter().copied());
        if chunk.len() >= MAX_CHUNK {
            let upper = chunk.split_off(chunk.len() / 2);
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
