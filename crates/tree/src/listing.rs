//! Lists children in name order, one page at a time, and tracks directories with large listings.
//!
//! A directory stores its children unordered. One that fits a page is sorted on each request. A
//! larger one gets a sorted index when it is first paged, so all other directories pay nothing.

use crate::arena::NodeId;
use crate::listing_cache::{EncodedListing, ListingCache};
use crate::name_index::IndexedDirectory;
use crate::name_sort::sort_by_name;
use crate::tree::{NodeRef, Tree, text};
use std::sync::{MutexGuard, PoisonError};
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
/// The cache of listings, which `maxTreeBytes` does not count, takes this much plus a fraction of the tree's memory.
const MIN_CACHE_BYTES: usize = 8 << 20;
const CACHE_DIVISOR: usize = 16;
const MAX_CACHE_BYTES: usize = 1 << 30;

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
    /// Appends the names of the children as a jute list. A long listing is cached, because clients request it again and again.
    #[inline]
    pub fn write_children(&self, to: &mut Writer<'_>) {
        if self.child_count() < MIN_CACHED_CHILDREN || !self.write_cached_children(to) {
            self.write_children_once(to);
        }
    }

    /// Like [`NodeRef::write_children`], for a scan that should not displace the cached listings.
    #[inline]
    pub fn write_children_once(&self, to: &mut Writer<'_>) {
        to.count(Some(self.child_count()));
        self.children_bytes().for_each(|name| to.buf(Some(name)));
    }

    /// The size of the encoded names.
    pub fn listing_bytes(&self) -> usize {
        if self.child_count() >= MIN_CACHED_CHILDREN
            && let Some(listing) = self.cache().get(self.id)
        {
            return listing.bytes.len();
        }
        self.children_bytes()
            .map(|name| LENGTH_BYTES + name.len())
            .sum()
    }

    fn cache(&self) -> MutexGuard<'_, ListingCache> {
        let cache = self.tree.listings.cached.lock();
        cache.unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns `false` if the listing is too long to cache.
    fn write_cached_children(&self, to: &mut Writer<'_>) -> bool {
        let mut write = |listing: &EncodedListing| {
            to.count(Some(self.child_count()));
            to.raw(&listing.bytes);
        };
        let cached = self.cache().get(self.id);
        if let Some(listing) = cached {
            write(&listing);
            return true;
        }
        let estimate = self.tree.estimate_listing(self.id);
        if estimate > MIN_CACHE_BYTES {
            return false;
        }
        let listing = EncodedListing::new(self.children_bytes(), estimate);
        write(&listing);
        self.cache()
            .insert(self.id, listing, self.tree.max_cache_bytes());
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
        let (count, max_bytes) = (self.children_of(parent).len(), self.max_cache_bytes());
        let cache = self
            .listings
            .cached
            .get_mut()
            .unwrap_or_else(PoisonError::into_inner);
        if count == ESTIMATE_INTERVAL {
            cache.remove(parent);
        } else {
            let node = &self.nodes[child];
            let added = is_added.then(|| self.payloads.name(node.payload));
            cache.update(parent, added, node.pos as usize, max_bytes);
        }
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

    fn max_cache_bytes(&self) -> usize {
        (MIN_CACHE_BYTES + self.memory_bytes() as usize / CACHE_DIVISOR).min(MAX_CACHE_BYTES)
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
