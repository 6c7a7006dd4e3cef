//! A vector with stable indices whose free slots are reused.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::{Index, IndexMut};

const CHUNK: usize = 4096;

/// The value of `Node::ext` for a node without an extension.
pub(crate) const NONE: u32 = u32::MAX;

/// Index of a node in its slab.
pub(crate) type NodeId = u32;

/// Stores values under stable 32-bit IDs, in chunks that never move.
#[derive(Debug, Default)]
pub(crate) struct Slab<T> {
    chunks: Vec<Vec<T>>,
    /// The lowest is reused first, so that a few new values do not keep every chunk allocated.
    free: BinaryHeap<Reverse<u32>>,
    /// The chunks that [`Slab::trim`] has emptied. Their slots read as `vacant`, and are not in `free`.
    released: Vec<usize>,
    vacant: T,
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
        self.end() as usize - self.free.len() - self.released.len() * CHUNK
    }

    pub(crate) fn insert(&mut self, value: T) -> u32 {
        if let Some(id) = self
            .free
            .pop()
            .map(|it| it.0)
            .or_else(|| self.released.pop().map(|it| self.restore(it)))
        {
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
            }
        }
        id
    }

    pub(crate) fn remove(&mut self, id: u32) -> T {
        self.free.push(Reverse(id));
        std::mem::take(&mut self[id])
    }

    /// Frees the chunks that hold no value, except the last, which defines [`Slab::end`].
    pub(crate) fn trim(&mut self) {
        let mut vacancies = vec![0; self.chunks.len()];
        self.free
            .iter()
            .for_each(|&Reverse(id)| vacancies[id as usize / CHUNK] += 1);
        vacancies.pop();
        if !vacancies.contains(&CHUNK) {
            return;
        }
        for number in (0..vacancies.len()).filter(|&it| vacancies[it] == CHUNK) {
            self.chunks[number] = Vec::new();
            self.released.push(number);
        }
        self.free
            .retain(|&Reverse(id)| !self.chunks[id as usize / CHUNK].is_empty());
        self.free.shrink_to_fit();
    }

    /// Allocates a released chunk again, and takes its first slot.
    #[cold]
    fn restore(&mut self, number: usize) -> u32 {
        self.chunks[number].resize_with(CHUNK, T::default);
        let first = (number * CHUNK) as u32;
        self.free
            .extend((first + 1..first + CHUNK as u32).map(Reverse));
        first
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
