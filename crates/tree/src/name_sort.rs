//! Sorts the children of a directory by name in bounded steps, while transactions are applied
//! between them.
//!
//! It is a merge sort: the first steps each sort one run, and the others merge all runs. Reading a
//! name costs two cache misses, so both phases read many names in one loop, where the misses overlap.

use crate::arena::NodeId;
use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

/// The length of a run. A merge step takes as many children, and up to one more block from each run.
pub(crate) const STEP_CHILDREN: usize = 8192;

/// The merge takes children from a run in blocks of this size, and orders the blocks by one name each.
const BLOCK_CHILDREN: usize = 16;

/// A sort in progress. It yields every child that exists throughout, and no deleted one.
///
/// Each step yields higher names than the previous one, unless children are deleted meanwhile. A
/// child can then come late, or twice.
#[derive(Debug)]
pub(crate) struct NameSort {
    /// Every original child at or above this position is in a run. Transactions preserve that,
    /// because a delete only moves the last child to a lower position.
    unsorted: usize,
    /// What remains of each run, in descending order. None is empty.
    runs: Vec<Vec<NodeId>>,
    /// These IDs may be vacant or belong to other nodes by now, so their names must not be read.
    deleted: BTreeSet<NodeId>,
}

impl NameSort {
    pub(crate) fn new(child_count: usize) -> NameSort {
        NameSort {
            unsorted: child_count,
            runs: Vec::new(),
            deleted: BTreeSet::new(),
        }
    }

    /// Records that a child is deleted.
    pub(crate) fn exclude(&mut self, child: NodeId) {
        self.deleted.insert(child);
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.unsorted == 0 && self.runs.is_empty()
    }

    /// Returns the next children in name order, or none while it still sorts runs.
    pub(crate) fn step<'t>(
        &mut self,
        children: &[NodeId],
        name_of: impl Fn(NodeId) -> &'t [u8],
    ) -> Vec<NodeId> {
        let end = self.unsorted.min(children.len());
        self.unsorted = end.saturating_sub(STEP_CHILDREN);
        let mut ids = match end {
            0 => self.take_lowest(&name_of),
            _ => children[self.unsorted..end].to_vec(),
        };
        sort_by_name(&mut ids, name_of);
        // A child that a delete has moved can be in two runs.
        ids.dedup();
        let is_only_run = self.is_finished();
        if end > 0 && !is_only_run {
            ids.reverse();
            self.runs.push(std::mem::take(&mut ids));
        }
        ids
    }

    /// Removes the children with the lowest names from the runs, and returns them unordered.
    fn take_lowest<'t>(&mut self, name_of: impl Fn(NodeId) -> &'t [u8]) -> Vec<NodeId> {
        // Deleted children sort first. They count toward the step, so that it stays bounded.
        let name_of = |id| match self.deleted.contains(&id) {
            true => &[],
            false => name_of(id),
        };
        let block_start = |run: &[NodeId]| run.len().saturating_sub(BLOCK_CHILDREN);
        // A run's next block, by its highest name.
        let block = |at, run: &[NodeId]| Some(Reverse((name_of(*run.get(block_start(run))?), at)));
        let runs = self.runs.iter().enumerate();
        let mut blocks = BinaryHeap::from_iter(runs.filter_map(|(at, run)| block(at, run)));
        let (mut taken, mut highest) = (Vec::new(), &[][..]);
        while taken.len() < STEP_CHILDREN
            && let Some(Reverse((name, at))) = blocks.pop()
        {
            let run = &mut self.runs[at];
            taken.extend(run.drain(block_start(run)..));
            highest = highest.max(name);
            blocks.extend(block(at, run));
        }
        // The next block of each run may begin below the highest name that was taken.
        for run in &mut self.runs {
            let start = block_start(run);
            let kept = start + run[start..].partition_point(|&id| name_of(id) > highest);
            taken.extend(run.drain(kept..));
        }
        self.runs.retain(|run| !run.is_empty());
        taken.retain(|id| !self.deleted.contains(id));
        taken
    }
}

/// Sorts nodes by name. Most comparisons need only the first bytes after the common prefix.
pub(crate) fn sort_by_name<'t>(ids: &mut [NodeId], name_of: impl Fn(NodeId) -> &'t [u8]) {
    let names = Vec::from_iter(ids.iter().map(|&id| name_of(id)));
    let prefix = names.iter().copied().reduce(common_prefix);
    let prefix_len = prefix.map_or(0, <[u8]>::len);
    let keys = names.iter().map(|&name| (head(&name[prefix_len..]), name));
    let mut keyed = Vec::from_iter(keys.zip(ids.iter().copied()));
    keyed.sort_unstable_by_key(|&(key, _)| key);
    for (id, (_, sorted)) in ids.iter_mut().zip(keyed) {
        *id = sorted;
    }
}

fn common_prefix<'a>(a: &'a [u8], b: &[u8]) -> &'a [u8] {
    match b.starts_with(a) {
        true => a,
        false => &a[..a.iter().zip(b).take_while(|(a, b)| a == b).count()],
    }
}

/// The first eight bytes, padded with zeros, as a number of the same order.
fn head(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(std::array::from_fn(|at| {
        bytes.get(at).copied().unwrap_or(0)
    }))
}
