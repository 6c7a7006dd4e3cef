//! Maps the hash of a full path to a node ID, or that of an ACL to its ID.
//!
//! The index is split into 1024 tables. A resize moves only one table's entries, which bounds the
//! worst-case insert latency in a large tree.
//!
//! The shards cover unequal shares of the hash space, the largest twice the smallest. Equal shards
//! would all resize at the same node count, leaving the index twice as large as necessary.
//!
//! The tables hold only IDs, because up to half of their slots are empty. Part of the hash (the
//! tag) is stored with the owner of the path, where it takes no extra space.

use foldhash::quality::FixedState;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use std::hash::{BuildHasher, Hasher};
use zooid_proto::path::last_slash;

const SHARDS: usize = 1024;

/// The hash of a path. Trees with the same seed produce the same hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PathHash(pub(crate) u64);

impl PathHash {
    /// Returns a pseudo-random index below `end`, for use in external tables.
    pub fn below(self, end: usize) -> usize {
        self.0 as usize % end
    }

    /// Maps the hash, as a fraction x of its range, to the shard at x (4 - x) / 3. The curve is
    /// steeper near zero, so the first shards cover less of the hash space.
    fn shard(self) -> usize {
        const ONE: u64 = 1 << 16;
        let x = self.0 >> 48;
        (x * (4 * ONE - x) * SHARDS as u64 / (3 * ONE * ONE)) as usize
    }

    /// Returns 32 bits of the hash that barely overlap the bits that select the shard.
    pub(crate) fn tag(self) -> u32 {
        (self.0 >> 20) as u32
    }
}

/// Computes the path hashes of an index.
#[derive(Debug, Clone)]
pub(crate) struct PathHasher(FixedState);

impl PathHasher {
    pub(crate) fn hash(&self, path: &str) -> PathHash {
        self.hash_bytes(path.as_bytes())
    }

    fn hash_bytes(&self, path: &[u8]) -> PathHash {
        let mut hasher = self.0.build_hasher();
        hasher.write(path);
        PathHash(hasher.finish())
    }
}

#[derive(Debug)]
pub(crate) struct PathIndex {
    shards: Vec<HashTable<u32>>,
    hasher: PathHasher,
}

impl PathIndex {
    pub(crate) fn new(seed: u64) -> PathIndex {
        PathIndex {
            shards: (0..SHARDS).map(|_| HashTable::new()).collect(),
            hasher: PathHasher(FixedState::with_seed(seed)),
        }
    }

    pub(crate) fn hash(&self, path: &str) -> PathHash {
        self.hasher.hash(path)
    }

    pub(crate) fn hash_bytes(&self, path: &[u8]) -> PathHash {
        self.hasher.hash_bytes(path)
    }

    pub(crate) fn hasher(&self) -> PathHasher {
        self.hasher.clone()
    }

    /// Looks up a path. The closure compares a candidate's path; about one candidate in a hundred
    /// is a false match, so it should compare the tag first.
    pub(crate) fn find(&self, hash: PathHash, is_match: impl Fn(u32) -> bool) -> Option<u32> {
        let shard = &self.shards[hash.shard()];
        shard.find(spread(hash.tag()), |&id| is_match(id)).copied()
    }

    /// Loads entries into the CPU's cache. The misses overlap in this short loop, whereas
    /// full lookups would wait for one after the other.
    pub(crate) fn prefetch(&self, hashes: impl Iterator<Item = PathHash>) {
        for hash in hashes {
            std::hint::black_box(self.find(hash, |_| true));
        }
    }

    /// Inserts a path that is not yet in the index. `tag_of` returns the tag of an indexed ID.
    pub(crate) fn insert(&mut self, hash: PathHash, id: u32, tag_of: impl Fn(u32) -> u32) {
        let shard = &mut self.shards[hash.shard()];
        shard.insert_unique(spread(hash.tag()), id, |&id| spread(tag_of(id)));
    }

    /// Removes a path, which must be in the index.
    pub(crate) fn remove(&mut self, hash: PathHash, id: u32) {
        let entry = self.shards[hash.shard()]
            .find_entry(spread(hash.tag()), |&entry| entry == id)
            .expect("every node but the root is in the index");
        entry.remove();
    }
}

/// The tags and IDs that a loader has not yet entered into the index, by shard. Filling one shard at a
/// time keeps it in the CPU's cache, and sizes it once.
#[derive(Debug, Default)]
pub(crate) struct Unindexed(Vec<Vec<(u32, u32)>>);

impl Unindexed {
    pub(crate) fn push(&mut self, hash: PathHash, id: u32) {
        self.shards()[hash.shard()].push((hash.tag(), id));
    }

    fn shards(&mut self) -> &mut [Vec<(u32, u32)>] {
        if self.0.is_empty() {
            self.0.resize_with(SHARDS, Vec::new);
        }
        &mut self.0
    }
}

/// Consecutive shards of an index, with the entries that they lack.
#[derive(Debug)]
pub(crate) struct IndexPart<'i> {
    shards: &'i mut [HashTable<u32>],
    missing: &'i mut [Vec<(u32, u32)>],
}

impl PathIndex {
    /// Divides the index into at most `count` parts.
    pub(crate) fn parts<'i>(
        &'i mut self,
        unindexed: &'i mut Unindexed,
        count: usize,
    ) -> impl Iterator<Item = IndexPart<'i>> {
        let len = SHARDS.div_ceil(count);
        let parts = self
            .shards
            .chunks_mut(len)
            .zip(unindexed.shards().chunks_mut(len));
        parts.map(|(shards, missing)| IndexPart { shards, missing })
    }

    /// Returns the shard of one path.
    pub(crate) fn part_of<'i>(
        &'i mut self,
        unindexed: &'i mut Unindexed,
        hash: PathHash,
    ) -> IndexPart<'i> {
        let shard = hash.shard();
        IndexPart {
            shards: &mut self.shards[shard..=shard],
            missing: &mut unindexed.shards()[shard..=shard],
        }
    }
}

impl IndexPart<'_> {
    /// Inserts the missing entries. Returns an ID whose path is in the index already.
    pub(crate) fn fill(
        self,
        tag_of: impl Fn(u32) -> u32,
        is_same: impl Fn(u32, u32) -> bool,
    ) -> Result<(), u32> {
        let rehash = |&id: &u32| spread(tag_of(id));
        for (shard, missing) in self.shards.iter_mut().zip(self.missing) {
            shard.reserve(missing.len(), rehash);
            for (tag, id) in std::mem::take(missing) {
                let is_match = |&other: &u32| tag_of(other) == tag && is_same(other, id);
                match shard.entry(spread(tag), is_match, rehash) {
                    Entry::Occupied(_) => return Err(id),
                    Entry::Vacant(slot) => drop(slot.insert(id)),
                }
            }
        }
        Ok(())
    }
}

/// Spreads a tag over 64 bits: the table takes its control bits from the top and the bucket index
/// from the bottom.
fn spread(tag: u32) -> u64 {
    u64::from(tag).wrapping_mul(0x9E37_79B9_7F4A_7C15)
}

/// Splits a path into the parent's path (`""` for the root) and the name.
pub(crate) fn split(path: &str) -> Option<(&str, &str)> {
    let slash = last_slash(path)?;
    Some((&path[..slash], &path[slash + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_have_shares_between_one_and_two() {
        let mut shares = [0u64; SHARDS];
        for top in 0..1 << 16 {
            shares[PathHash(top << 48 | 0x0000_FFFF_FFFF_FFFF).shard()] += 1;
        }
        // Shares are in units of 1/65,536 of the hash space.
        let (least, most) = (shares.iter().min(), shares.iter().max());
        assert_eq!((least, most), (Some(&48), Some(&96)));
    }

    #[test]
    fn finds_what_was_inserted_and_nothing_else() {
        let paths: Vec<String> = (0..20_000).map(|n| format!("/dir{}/n{n}", n % 7)).collect();
        let mut index = PathIndex::new(1);
        let tags: Vec<u32> = paths.iter().map(|path| index.hash(path).tag()).collect();
        for (id, path) in paths.iter().enumerate() {
            index.insert(index.hash(path), id as u32, |id| tags[id as usize]);
        }
        let find = |index: &PathIndex, path: &str| {
            index.find(index.hash(path), |id| paths[id as usize] == path)
        };
        for (id, path) in paths.iter().enumerate() {
            assert_eq!(find(&index, path), Some(id as u32));
        }
        assert_eq!(find(&index, "/dir0/n20000"), None);
        index.remove(index.hash(&paths[77]), 77);
        assert_eq!(find(&index, &paths[77]), None);
        assert_eq!(find(&index, &paths[78]), Some(78));
    }
}
