//! Traverses subtrees one node at a time, while transactions are applied between steps.
//!
//! Unlike a [`walk`](crate::walk), a visit returns each node in its state at the time it is
//! reached. It adds no work to transactions, so it can run for any length of time. It uses one bit
//! per node.

use crate::arena::NodeId;
use crate::tree::{NodeRef, Tree};

/// A traversal in progress. It must be used only with the tree that created it.
#[derive(Debug)]
pub struct Traversal {
    zxid: i64,
    /// The roots of the remaining subtrees, in reverse order.
    tops: Vec<String>,
    /// The ancestors of the next node.
    open: Vec<TraversalFrame>,
    /// One bit per arena slot, set once its node has been returned.
    visited: Vec<u64>,
}

/// A node whose children are being visited, from last to first.
///
/// Deleting a child moves the last one, which was already visited, into its position, and new
/// children are appended. No surviving child is therefore skipped.
#[derive(Debug)]
struct TraversalFrame {
    id: NodeId,
    left: usize,
}

/// The result of one step of a [`Traversal`].
#[derive(Debug)]
pub enum TraversalStep<'t> {
    /// A node that existed when the visit began.
    Node(NodeRef<'t>),
    /// This step produced no node. Returning anyway lets the caller bound how long it holds the
    /// tree.
    Nothing,
    /// The visit is complete.
    End,
}

impl Tree {
    /// Begins a visit of the subtrees rooted at `tops`, which must not overlap.
    pub fn begin_visit(&self, mut tops: Vec<String>) -> Traversal {
        tops.reverse();
        Traversal {
            zxid: self.last_zxid,
            tops,
            open: Vec::new(),
            visited: vec![0; (self.nodes.end() as usize).div_ceil(64)],
        }
    }
}

impl Traversal {
    /// Returns the last zxid at the start of the visit. Nodes created later are skipped.
    pub fn zxid(&self) -> i64 {
        self.zxid
    }

    /// Returns the next node, parents before children. Nodes deleted in the meantime are skipped.
    ///
    /// # Panics
    /// May panic if the visit was begun on a different tree.
    pub fn next<'t>(&mut self, tree: &'t Tree) -> TraversalStep<'t> {
        let Some(open) = self.open.last_mut() else {
            let Some(top) = self.tops.pop() else {
                return TraversalStep::End;
            };
            return tree
                .find(&top)
                .map_or(TraversalStep::Nothing, |id| self.visit_node(tree, id));
        };
        // The slot may have been reused for another node.
        let children = match existed_at(tree, self.zxid, open.id) {
            true => tree.children_of(open.id),
            false => &[],
        };
        let left = open.left.min(children.len());
        let Some(next) = left.checked_sub(1) else {
            self.open.pop();
            return TraversalStep::Nothing;
        };
        open.left = next;
        self.visit_node(tree, children[next])
    }

    /// Returns the number of subtrees that have not been begun.
    pub(crate) fn tops_left(&self) -> usize {
        self.tops.len()
    }

    /// Skips the descendants of the node returned last.
    pub fn leave(&mut self) {
        self.open.pop();
    }

    fn visit_node<'t>(&mut self, tree: &'t Tree, id: NodeId) -> TraversalStep<'t> {
        let (word, bit) = (id as usize / 64, 1 << (id % 64));
        if !existed_at(tree, self.zxid, id) || self.visited[word] & bit != 0 {
            return TraversalStep::Nothing;
        }
        self.visited[word] |= bit;
        let left = tree.children_of(id).len();
        self.open.push(TraversalFrame { id, left });
        TraversalStep::Node(tree.node(id))
    }
}

/// Returns whether `path` is `top` or one of its descendants.
#[inline]
pub fn is_below(path: &str, top: &str) -> bool {
    let rest = path.strip_prefix(top);
    top == "/" || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns whether a slot still holds the node that it held at `zxid`. A node that reuses the slot
/// has a later czxid.
fn existed_at(tree: &Tree, zxid: i64, id: NodeId) -> bool {
    let node = &tree.nodes[id];
    !node.payload.is_vacant() && node.czxid <= zxid
}
