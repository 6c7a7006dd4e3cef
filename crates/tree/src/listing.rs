//! Lists children in name order, one page at a time, and tracks directories with large listings.
//!
//! A directory stores its children unordered. One that fits a page is sorted on each request. A
//! larger one gets a sorted index when it is first paged, so all other directories pay nothing.

use crate::arena::NodeId;
use crate::name_index::IndexedDirectory;
use crate::name_sort::sort_by_name;
use crate::tree::{NodeRef, Tree, text};
use std::sync::{Arc, PoisonError};
use zooid_proto::Writer;

/// The most children that one call of [`Tree::child_page`] returns.
pub const MAX_PAGE_CHILDREN: usize = 2048;

/// The listing size at which a directory is reported: 80% of the reply that a Java client accepts
/// by default.
pub const LARGE_LISTING_BYTES: usize = 0xfffff * 4 / 5;

/// An index is dropped after this many creates and deletes in its directory without a page request,
/// or after as many as the directory has children if that is more.
const MIN_IDLE_CHANGES: usize = 1 << 20;

/// A listing's size is estimated whenever the child count reaches a multiple of this.
const ESTIMATE_INTERVAL: usize = 128;
/// A cached directory must be large enough for [`Tree::track_child`] to see its changes.
const MIN_CACHED_CHILDREN: usize = 4 * ESTIMATE_INTERVAL;
/// Bounds the cached listing, which `maxTreeBytes` does not count.
const MAX_CACHED_BYTES: usize = 8 << 20;

/// The number of names that an estimate reads.
const ESTIMATE_SAMPLES: usize = 16;

/// Bytes of the length that precedes a name on the wire.
const LENGTH_BYTES: usize = 4;

/// Consecutive children of a directory, in the byte order of their names.
#[derive(Debug)]
pub struct ChildPage<'t> {
    /// The children. Empty while the directory is being indexed.
    pub children: Vec<(&'t str, NodeRef<'t>)>,
    /// Whether the listing continues after these children.
    pub has_more: bool,
}

/// A directory whose listing has reached [`LARGE_LISTING_BYTES`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LargeListing {
    /// Path of the directory.
    pub path: String,
    /// Number of children.
    pub children: usize,
    /// Estimated size of a getChildren reply.
    pub bytes: usize,
}

impl NodeRef<'_> {
    /// Appends the names of the children as a jute list. A long listing is cached, because all
    /// watchers of a directory request it after each change.
    #[inline]
    pub fn write_children(&self, to: &mut Writer<'_>) {
        to.count(Some(self.child_count()));
        if self.child_count() < MIN_CACHED_CHILDREN || !self.write_cached_names(to) {
            self.write_names(to);
        }
    }

    /// The size of the encoded names.
    pub fn listing_bytes(&self) -> usize {
        if self.child_count() >= MIN_CACHED_CHILDREN
            && let Ok(Some((id, names))) = self.tree.listings.cached.lock().as_deref()
            && *id == self.id
        {
            return names.len();
        }
        self.children_bytes()
            .map(|name| LENGTH_BYTES + name.len())
            .sum()
    }

    #[inline]
    fn write_names(&self, to: &mut Writer<'_>) {
        self.children_bytes().for_each(|name| to.buf(Some(name)));
    }

    /// Returns `false` if the listing is too long to cache.
    fn write_cached_names(&self, to: &mut Writer<'_>) -> bool {
        let cache = || {
            self.tree
                .listings
                .cached
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
        };
        let cached = cache().clone();
        if let Some((_, names)) = cached.filter(|(id, _)| *id == self.id) {
            to.raw(&names);
            return true;
        }
        let estimate = self.tree.estimate_listing(self.id);
        if estimate > MAX_CACHED_BYTES {
            return false;
        }
        let mut names = Vec::with_capacity(estimate);
        self.write_names(&mut Writer::for_network(&mut names));
        to.raw(&names);
        *cache() = (names.len() <= MAX_CACHED_BYTES).then(|| (self.id, Arc::new(names)));
        true
    }
}

impl Tree {
    /// Returns the first children of `path` whose names sort after `after`, or `None` if the node
    /// does not exist. The work is a small multiple of [`MAX_PAGE_CHILDREN`], so the first calls for
    /// a large directory return empty pages.
    pub fn child_page(&self, path: &str, after: &str) -> Option<ChildPage<'_>> {
        let parent = self.find(path)?;
        let (children, after) = (self.children_of(parent), after.as_bytes());
        let name_of = |id| self.name_of(id);
        let mut ids: Vec<NodeId>;
        if children.len() <= MAX_PAGE_CHILDREN {
            ids = children.to_vec();
            ids.retain(|&id| name_of(id) > after);
            sort_by_name(&mut ids, name_of);
        } else {
            let indexes = self.listings.indexes.lock();
            let mut indexes = indexes.unwrap_or_else(PoisonError::into_inner);
            let directory = indexes.entry(parent);
            let directory = directory.or_insert_with(|| IndexedDirectory::new(children.len()));
            directory.idle_changes = 0;
            if !directory.build(children, name_of) {
                return Some(ChildPage {
                    children: Vec::new(),
                    has_more: true,
                });
            }
            let following = directory.index.after(after, name_of);
            ids = following.take(MAX_PAGE_CHILDREN + 1).collect();
        }
        let page = ids.iter().take(MAX_PAGE_CHILDREN);
        Some(ChildPage {
            children: page.map(|&id| (text(name_of(id)), self.node(id))).collect(),
            has_more: ids.len() > MAX_PAGE_CHILDREN,
        })
    }

    /// Returns the directories with a large listing, without scanning other nodes.
    pub fn large_listings(&self) -> impl Iterator<Item = LargeListing> + '_ {
        self.listings.large.iter().map(|&id| LargeListing {
            path: self.path_of(id),
            children: self.children_of(id).len(),
            bytes: self.estimate_listing(id),
        })
    }

    /// Must be called after a node has been added to its parent's children.
    #[inline]
    pub(crate) fn after_link(&mut self, parent: NodeId, child: NodeId, count: usize) {
        if count >= ESTIMATE_INTERVAL {
            self.track_child(parent, child, true);
        }
    }

    /// Must be called before a node is removed, while its name can still be read.
    #[inline]
    pub(crate) fn before_unlink(&mut self, child: NodeId) {
        let parent = self.nodes[child].parent;
        if self.children_of(parent).len() >= ESTIMATE_INTERVAL {
            self.track_child(parent, child, false);
        }
    }

    /// A directory loses its listing state before it shrinks below [`ESTIMATE_INTERVAL`] children.
    /// Smaller ones can therefore skip this, and a reused node ID inherits nothing.
    fn track_child(&mut self, parent: NodeId, child: NodeId, is_added: bool) {
        let cached = self.listings.cached.get_mut();
        (cached.unwrap_or_else(PoisonError::into_inner)).take_if(|(id, _)| *id == parent);
        let count = self.children_of(parent).len();
        if count.is_multiple_of(ESTIMATE_INTERVAL) {
            let is_leaving = !is_added && count == ESTIMATE_INTERVAL;
            if !is_leaving && self.estimate_listing(parent) >= LARGE_LISTING_BYTES {
                self.listings.large.insert(parent);
            } else {
                self.listings.large.remove(&parent);
            }
        }
        let indexes = self.listings.indexes.get_mut();
        let indexes = indexes.unwrap_or_else(PoisonError::into_inner);
        let Some(directory) = indexes.get_mut(&parent) else {
            return;
        };
        directory.idle_changes += 1;
        let name_of = |id| self.payloads.name(self.nodes[id].payload);
        if count <= MAX_PAGE_CHILDREN / 2 || directory.idle_changes > count.max(MIN_IDLE_CHANGES) {
            indexes.remove(&parent);
        } else if is_added {
            directory.index.insert(&[child], name_of);
        } else {
            directory.remove(child, name_of);
        }
    }

    /// Extrapolates the size of a getChildren reply from evenly spaced names.
    fn estimate_listing(&self, parent: NodeId) -> usize {
        let children = self.children_of(parent);
        let samples = (0..ESTIMATE_SAMPLES).map(|n| n * children.len() / ESTIMATE_SAMPLES);
        let names = samples.filter_map(|at| children.get(at));
        let bytes: usize = names.map(|&id| LENGTH_BYTES + self.name_of(id).len()).sum();
        bytes * children.len() / ESTIMATE_SAMPLES
    }
}

#[cfg(test)]
mod tests;
