//! Keeps the encoded children of often listed directories, so that a listing costs one copy even while they change.

use crate::arena::NodeId;
use std::collections::BTreeMap;
use std::sync::Arc;
use zooid_proto::Writer;

/// Bytes of the length that precedes a name on the wire.
const LENGTH_BYTES: usize = 4;
/// The upkeep of one change, beside the bytes that it moves.
const CHANGE_BYTES: usize = 1024;
/// Encoding a listing takes about as long as moving its bytes this often. More upkeep than that between two requests is a loss.
const MAX_UPKEEP: usize = 16;

/// The names of a directory's children as on the wire, in the order in which the directory stores them.
#[derive(Debug)]
pub(crate) struct EncodedListing {
    pub(crate) bytes: Vec<u8>,
    /// Where each child begins in `bytes`.
    starts: Vec<u32>,
}

impl EncodedListing {
    /// The names must take less than 4 GiB.
    pub(crate) fn new<'t>(
        names: impl ExactSizeIterator<Item = &'t [u8]>,
        estimate: usize,
    ) -> EncodedListing {
        let mut listing = EncodedListing {
            bytes: Vec::with_capacity(estimate),
            starts: Vec::with_capacity(names.len()),
        };
        names.for_each(|name| listing.push(name));
        listing
    }

    fn memory(&self) -> usize {
        self.bytes.capacity() + self.starts.capacity() * size_of::<u32>()
    }

    fn push(&mut self, name: &[u8]) {
        // Doubling would waste half of the cache.
        let length = LENGTH_BYTES + name.len();
        if self.bytes.capacity() - self.bytes.len() < length {
            self.bytes.reserve_exact(length + self.bytes.len() / 32);
        }
        if self.starts.len() == self.starts.capacity() {
            self.starts.reserve_exact(1 + self.starts.len() / 32);
        }
        self.starts.push(self.bytes.len() as u32);
        Writer::for_network(&mut self.bytes).buf(Some(name));
    }

    /// Like [`Vec::swap_remove`]. Returns the bytes that had to shift.
    fn swap_remove(&mut self, position: usize) -> usize {
        let last = self.starts.pop().expect("the directory has the child") as usize;
        let Some(&start) = self.starts.get(position) else {
            self.bytes.truncate(last);
            return 0;
        };
        let start = start as usize;
        let end = self
            .starts
            .get(position + 1)
            .map_or(last, |&next| next as usize);
        let (old, new) = (end - start, self.bytes.len() - last);
        if old == new {
            self.bytes.copy_within(last.., start);
            self.bytes.truncate(last);
            return 0;
        }
        let moved = self.bytes.split_off(last);
        self.bytes.splice(start..end, moved);
        for later in &mut self.starts[position + 1..] {
            *later = *later - old as u32 + new as u32;
        }
        last - end
    }
}

#[derive(Debug)]
struct Entry {
    /// A reader clones this only while it shares the tree, so a transaction finds no other owner.
    listing: Arc<EncodedListing>,
    /// The upkeep since the last request, in bytes.
    upkeep: usize,
}

/// The cached listings, by directory.
#[derive(Debug, Default)]
pub(crate) struct ListingCache {
    entries: BTreeMap<NodeId, Entry>,
    bytes: usize,
}

impl ListingCache {
    pub(crate) fn get(&mut self, directory: NodeId) -> Option<Arc<EncodedListing>> {
        let entry = self.entries.get_mut(&directory)?;
        entry.upkeep = 0;
        Some(entry.listing.clone())
    }

    /// Makes room by evicting the directories with the following IDs, which is as good as a random choice.
    pub(crate) fn insert(&mut self, directory: NodeId, listing: EncodedListing, max_bytes: usize) {
        self.remove(directory);
        if listing.memory() > max_bytes {
            return;
        }
        self.bytes += listing.memory();
        while self.bytes > max_bytes
            && let Some((&victim, _)) =
                (self.entries.range(directory..).chain(&self.entries)).next()
        {
            self.remove(victim);
        }
        let listing = Arc::new(listing);
        self.entries.insert(directory, Entry { listing, upkeep: 0 });
    }

    pub(crate) fn remove(&mut self, directory: NodeId) {
        self.bytes -= self
            .entries
            .remove(&directory)
            .map_or(0, |it| it.listing.memory());
    }

    /// Follows a change of a directory: `added` is the name of a new child, and otherwise the child at `position` leaves.
    pub(crate) fn update(
        &mut self,
        directory: NodeId,
        added: Option<&[u8]>,
        position: usize,
        max_bytes: usize,
    ) {
        let Some(entry) = self.entries.get_mut(&directory) else {
            return;
        };
        let listing = Arc::get_mut(&mut entry.listing).expect("no reader shares the tree");
        self.bytes -= listing.memory();
        entry.upkeep += CHANGE_BYTES;
        match added {
            Some(name) => listing.push(name),
            None => entry.upkeep += listing.swap_remove(position),
        }
        self.bytes += listing.memory();
        if entry.upkeep > MAX_UPKEEP * listing.bytes.len() || self.bytes > max_bytes {
            self.remove(directory);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_is_bounded_and_drops_a_listing_that_only_changes() {
        let listing = || EncodedListing::new([&b"name"[..]; 1000].into_iter(), 8000);
        let (mut cache, max_bytes) = (ListingCache::default(), 3 * listing().memory());
        (0..10).for_each(|directory| cache.insert(directory, listing(), max_bytes));
        assert_eq!((cache.entries.len(), cache.bytes), (3, max_bytes));
        for position in 0..400 {
            cache.update(8, None, position, max_bytes);
            cache.update(9, None, position, max_bytes);
            assert!(cache.get(9).is_some());
        }
        assert!(cache.get(8).is_none());
    }
}
