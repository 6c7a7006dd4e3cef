//! Counts the nodes and data of several subtrees in bounded steps, while transactions are applied between them.

use crate::tree::Tree;
use crate::visit::{Traversal, TraversalStep};
use std::collections::{BTreeMap, BTreeSet};
use zooid_proto::path::parent;

/// The size of a subtree, as a quota counts it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SubtreeSize {
    /// The nodes, including the top.
    pub nodes: u64,
    /// The sum of their data lengths.
    pub bytes: u64,
}

/// A count in progress. It must be used only with the tree that it began on.
#[derive(Debug)]
pub struct SubtreeCounter {
    visit: Traversal,
    /// In the order of their paths. Each size excludes the other tops below it.
    tops: Vec<(String, SubtreeSize)>,
}

impl SubtreeCounter {
    /// The subtrees may be nested.
    pub fn new(tree: &Tree, tops: BTreeSet<String>) -> SubtreeCounter {
        // Inner subtrees come first. A traversal skips what it has seen, so it visits each node once.
        let visit = tree.begin_visit(tops.iter().rev().cloned().collect());
        let tops = tops.into_iter().map(|top| (top, SubtreeSize::default()));
        SubtreeCounter {
            visit,
            tops: tops.collect(),
        }
    }

    /// Visits at most `steps` nodes. Returns whether the count is complete.
    pub fn advance(&mut self, tree: &Tree, steps: usize) -> bool {
        for _ in 0..steps {
            match self.visit.next(tree) {
                TraversalStep::End => return true,
                TraversalStep::Nothing => {}
                TraversalStep::Node(node) => {
                    let size = &mut self.tops[self.visit.tops_left()].1;
                    size.nodes += 1;
                    size.bytes += node.data_len() as u64;
                }
            }
        }
        false
    }

    /// Returns the size of each subtree, including the others within it.
    pub fn finish(self) -> BTreeMap<String, SubtreeSize> {
        let mut sizes = BTreeMap::<String, SubtreeSize>::new();
        for (top, size) in self.tops {
            let mut path = &*top;
            while path != "/" {
                path = parent(path).filter(|it| !it.is_empty()).unwrap_or("/");
                if let Some(outer) = sizes.get_mut(path) {
                    outer.nodes += size.nodes;
                    outer.bytes += size.bytes;
                }
            }
            sizes.insert(top, size);
        }
        sizes
    }
}
