//! A vector with stable indices whose free slots are reused.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::{Index, IndexMut};

const CHUNK: usize = 4096;

/// The chunks that one call of [`Slab::trim`] frees.
const MAX_TRIMMED_CHUNKS: usize = 64;

/// The value of `Node::ext` for a node without an extension.
pub(crate) const NONE: u32 = u32::MAX;

/// Index of a node in its slab.
pub(crate) type NodeId = u32;

/// Stores values under stable 32-bit IDs, in chunks that never move.
#[derive(Debug, Default)]
pub(crate) struct Slab<T> {
    chunks: Vec<Vec<T>>,
    /// The free slots of each chunk.
    free: Vec<FreeSlots>,
    /// The allocated chunks that have free slots. The lowest slot is reused first, so that a few new
    /// values do not keep every chunk allocated.
    reusable: BinaryHeap<Reverse<usize>>,
    /// The chunks that [`Slab::trim`] has emptied. Their slots read as `vacant`.
    released: Vec<usize>,
    len: usize,
    vacant: T,
}

/// A set of slots in one chunk.
#[derive(Debug)]
struct FreeSlots {
    count: usize,
    /// One bit for each of the `words` that is not zero.
    summary: u64,
    /// One bit per slot.
    words: [u64; CHUNK / 64],
}

impl FreeSlots {
    const EMPTY: FreeSlots = FreeSlots {
        count: 0,
        summary: 0,
        words: [0; CHUNK / 64],
    };

    fn insert(&mut self, slot: usize) {
        self.count += 1;
        self.summary |= 1 << (slot / 64);
        self.words[slot / 64] |= 1 << (slot % 64);
    }

    /// The set must not be empty.
    fn pop_lowest(&mut self) -> usize {
        let at = self.summary.trailing_zeros() as usize;
        let word = &mut self.words[at];
        let slot = at * 64 + word.trailing_zeros() as usize;
        *word &= *word - 1;
        if *word == 0 {
            self.summary &= self.summary - 1;
        }
        self.count -= 1;
        slot
    }
}

impl<T: Default> Slab<T> {
    /// Returns the exclusive upper bound of all IDs allocated so far.
    pub(crate) fn end(&self) -> u32 {
        match self.chunks.last() {
            None => 0,
            Some(last) => ((self.chunks.len() - 1) * CHUNK + last.len()) as u32,
        }
    }

    /// Returns the number of values.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn insert(&mut self, value: T) -> u32 {
        self.len += 1;
        if let Some(id) = self.take_free_slot() {
            self[id] = value;
            return id;
        }
        let id = self.end();
        assert!(id < NONE, "a tree holds fewer than 2^32 - 1 nodes");
        match self.chunks.last_mut() {
            Some(last) if last.len() < CHUNK => last.push(value),
            _ => {
                let mut chunk = Vec::with_capacity(CHUNK);
                chunk.push(value);
                self.chunks.push(chunk);
                self.free.push(FreeSlots::EMPTY);
            }
        }
        id
    }

    pub(crate) fn remove(&mut self, id: u32) -> T {
        let number = id as usize / CHUNK;
        if self.free[number].count == 0 {
            self.reusable.push(Reverse(number));
        }
        self.free[number].insert(id as usize % CHUNK);
        self.len -= 1;
        std::mem::take(&mut self[id])
    }

    /// Frees some chunks that hold no value, except the last, which defines [`Slab::end`]. Returns
    /// whether there may be more.
    pub(crate) fn trim(&mut self) -> bool {
        let (last, mut budget) = (self.chunks.len().saturating_sub(1), MAX_TRIMMED_CHUNKS);
        self.reusable.retain(|&Reverse(number)| {
            let is_freed = budget > 0 && number != last && self.free[number].count == CHUNK;
            if is_freed {
                budget -= 1;
                self.chunks[number] = Vec::new();
                self.released.push(number);
            }
            !is_freed
        });
        budget == 0
    }

    fn take_free_slot(&mut self) -> Option<u32> {
        if self.reusable.is_empty() {
            let number = self.released.pop()?;
            self.restore(number);
        }
        let &Reverse(number) = self.reusable.peek()?;
        let slot = self.free[number].pop_lowest();
        if self.free[number].count == 0 {
            self.reusable.pop();
        }
        Some((number * CHUNK + slot) as u32)
    }

    /// Allocates a released chunk again. Its slots are still marked as free.
    #[cold]
    fn restore(&mut self, number: usize) {
        self.chunks[number].resize_with(CHUNK, T::default);
        self.reusable.push(Reverse(number));
    }
}

impl<T> Index<u32> for Slab<T> {
    type Output = T;
    fn index(&self, id: u32) -> &T {
        let chunk = &self.chunks[id as usize / CHUNK];
        chunk.get(id as usize % CHUNK).unwrap_or_else(|| {
            assert!(chunk.is_empty(), "the ID was never allocated");
            &self.vacant
        })
    }
}

impl<T> IndexMut<u32> for Slab<T> {
    fn index_mut(&mut self, id: u32) -> &mut T {
        &mut self.chunks[id as usize / CHUNK][id as usize % CHUNK]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_trim_frees_a_bounded_number_of_chunks() {
        let (mut slab, chunks) = (Slab::default(), MAX_TRIMMED_CHUNKS + 3);
        let ids = Vec::from_iter((0..chunks * CHUNK).map(|_| slab.insert(1u8)));
        ids.iter().for_each(|&id| assert_eq!(slab.remove(id), 1));
        // A trim examines these entries, and not each free slot.
        assert_eq!(slab.reusable.len(), chunks);
        assert!(slab.trim());
        assert_eq!(slab.released.len(), MAX_TRIMMED_CHUNKS);
        assert!(!slab.trim());
        assert_eq!((slab.released.len(), slab.len()), (chunks - 1, 0));
    }

    #[test]
    fn the_lowest_free_slot_is_reused_first() {
        let mut slab = Slab::default();
        (0..10_000).for_each(|n| assert_eq!(slab.insert(n), n));
        for id in [9_000, 64, 4_096, 63, 4_095, 0] {
            slab.remove(id);
        }
        let reused = [0; 7].map(|value| slab.insert(value));
        assert_eq!(reused, [0, 63, 64, 4_095, 4_096, 9_000, 10_000]);
    }
}
