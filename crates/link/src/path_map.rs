//! Maps millions of paths to small values without one allocation per path.

use std::hash::{BuildHasher as _, RandomState};

/// Entries are stored in chunks, so that growth never copies all of them.
const CHUNK_ENTRIES: usize = 256;
const MIN_SLOTS: usize = 16;
const EMPTY: u32 = u32::MAX;

/// An insert-only map. An entry takes its path, its value and about 20 bytes.
#[derive(Debug)]
pub(crate) struct PathMap<V> {
    chunks: Vec<Chunk<V>>,
    len: usize,
    /// A hash table of entry indices with linear probing. It is at most three quarters full. The hash beside each index
    /// spares probes and growth the cache misses of reading other paths.
    slots: Vec<(u32, u32)>,
    hasher: RandomState,
}

#[derive(Debug)]
struct Chunk<V> {
    /// The concatenated paths.
    paths: String,
    /// The end of each path, and its value.
    entries: Vec<(u32, V)>,
}

impl<V> Default for PathMap<V> {
    fn default() -> PathMap<V> {
        PathMap {
            chunks: Vec::new(),
            len: 0,
            slots: vec![(EMPTY, 0); MIN_SLOTS],
            hasher: RandomState::new(),
        }
    }
}

impl<V> PathMap<V> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn get(&self, path: &str) -> Option<&V> {
        let index = self.slots[self.slot(path).0].0;
        (index != EMPTY).then(|| self.entry(index).1)
    }

    pub(crate) fn get_mut(&mut self, path: &str) -> Option<&mut V> {
        let index = self.slots[self.slot(path).0].0;
        (index != EMPTY).then(|| self.value_mut(index))
    }

    /// Returns the value of `path`, after inserting `value` if it has none.
    pub(crate) fn get_or_insert(&mut self, path: &str, value: V) -> &mut V {
        if self.len >= self.slots.len() / 4 * 3 {
            self.grow();
        }
        let (slot, hash) = self.slot(path);
        if self.slots[slot].0 == EMPTY {
            self.slots[slot] = (self.push(path, value), hash);
        }
        self.value_mut(self.slots[slot].0)
    }

    /// Returns the entries in the order of their insertion.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &V)> {
        self.indices().map(|index| self.entry(index))
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        let entries = self.chunks.iter_mut().flat_map(|chunk| &mut chunk.entries);
        entries.map(|(_, value)| value)
    }

    /// Returns the entries in the order of their paths, in which a node precedes its descendants.
    pub(crate) fn sorted(&self) -> impl DoubleEndedIterator<Item = (&str, &V)> {
        let mut indices: Vec<u32> = self.indices().collect();
        indices.sort_unstable_by_key(|&index| self.entry(index).0);
        indices.into_iter().map(|index| self.entry(index))
    }

    fn indices(&self) -> std::ops::Range<u32> {
        0..u32::try_from(self.len).expect("a tree has fewer than 2^32 nodes")
    }

    /// Returns the slot that holds `path`, or the empty slot where it belongs, and the hash of the path.
    fn slot(&self, path: &str) -> (usize, u32) {
        let hash = self.hasher.hash_one(path) as u32;
        (self.probe(hash, |index| self.entry(index).0 == path), hash)
    }

    fn probe(&self, hash: u32, is_match: impl Fn(u32) -> bool) -> usize {
        let mask = self.slots.len() - 1;
        let mut slot = hash as usize & mask;
        while let (index, found) = self.slots[slot]
            && index != EMPTY
            && !(found == hash && is_match(index))
        {
            slot = (slot + 1) & mask;
        }
        slot
    }

    fn entry(&self, index: u32) -> (&str, &V) {
        let chunk = &self.chunks[index as usize / CHUNK_ENTRIES];
        let index = index as usize % CHUNK_ENTRIES;
        let previous = index.checked_sub(1);
        let start = previous.map_or(0, |previous| chunk.entries[previous].0);
        let (end, value) = &chunk.entries[index];
        (&chunk.paths[start as usize..*end as usize], value)
    }

    fn value_mut(&mut self, index: u32) -> &mut V {
        let chunk = &mut self.chunks[index as usize / CHUNK_ENTRIES];
        &mut chunk.entries[index as usize % CHUNK_ENTRIES].1
    }

    fn push(&mut self, path: &str, value: V) -> u32 {
        let index = self.indices().end;
        if self.len.is_multiple_of(CHUNK_ENTRIES) {
            if let Some(full) = self.chunks.last_mut() {
                full.paths.shrink_to_fit();
            }
            self.chunks.push(Chunk {
                paths: String::new(),
                entries: Vec::with_capacity(CHUNK_ENTRIES),
            });
        }
        let chunk = &mut self.chunks[self.len / CHUNK_ENTRIES];
        chunk.paths.push_str(path);
        let end = u32::try_from(chunk.paths.len()).expect("paths are shorter than 16 MiB");
        chunk.entries.push((end, value));
        self.len += 1;
        index
    }

    fn grow(&mut self) {
        let larger = vec![(EMPTY, 0); 2 * self.slots.len()];
        for (index, hash) in std::mem::replace(&mut self.slots, larger) {
            if index != EMPTY {
                let slot = self.probe(hash, |_| false);
                self.slots[slot] = (index, hash);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn it_agrees_with_a_btree_map_across_chunks_and_growth() {
        let (mut map, mut model) = (PathMap::default(), BTreeMap::new());
        for step in 0..5_000_usize {
            let key = step * 7_919 % 1_500;
            let path = format!("/{}/é{key}", "a".repeat(key % 5));
            assert_eq!(map.get(&path), model.get(&path));
            assert_eq!(map.get_mut(&path), model.get_mut(&path));
            *map.get_or_insert(&path, step) += 1;
            *model.entry(path).or_insert(step) += 1;
        }
        assert_eq!((map.len(), map.iter().count()), (1_500, 1_500));
        assert!(map.sorted().eq(model.iter().map(|(k, v)| (&**k, v))));
    }
}
