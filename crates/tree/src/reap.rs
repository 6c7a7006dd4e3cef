//! Finds the container and TTL nodes that are due for removal, a bounded number of nodes at a time.

use crate::arena::NodeId;
use crate::owner::EphemeralType;
use crate::tree::Tree;

/// The number of node IDs, which one pass covers.
const ID_COUNT: u64 = 1 << NodeId::BITS;

/// A position among the containers, and one among the TTL nodes. Transactions may be applied between
/// its steps.
///
/// The two kinds take turns, and a pass starts where the last one was abandoned. A backlog therefore
/// starves neither the other kind nor the nodes with higher IDs.
#[derive(Debug, Default)]
pub struct ReapCursor {
    /// For containers, and for TTL nodes.
    passes: [Pass; 2],
    /// The index of the pass that yields the next candidate.
    turn: usize,
}

/// One cycle through the node IDs.
#[derive(Debug, Default, Clone, Copy)]
struct Pass {
    next: NodeId,
    ids_left: u64,
}

/// The result of [`ReapCursor::next`].
#[derive(Debug, PartialEq, Eq)]
pub enum ReapStep {
    /// The path of a node that is due.
    Candidate(String),
    /// The budget is used up.
    Paused,
    /// Every node has been examined since [`ReapCursor::begin_pass`].
    End,
}

impl ReapCursor {
    /// Begins a pass over all containers and TTL nodes.
    pub fn begin_pass(&mut self) {
        for pass in &mut self.passes {
            pass.ids_left = ID_COUNT;
        }
    }

    /// Finds the next of the [`Tree::reap_candidates`]. Subtracts the examined nodes from `budget`.
    pub fn next(
        &mut self,
        tree: &Tree,
        now_ms: i64,
        max_never_used_ms: i64,
        budget: &mut usize,
    ) -> ReapStep {
        while self.passes.iter().any(|pass| pass.ids_left > 0) {
            let ids = [&tree.containers, &tree.ttls][self.turn];
            let pass = &mut self.passes[self.turn];
            for &id in ids.range(pass.next..).chain(ids.range(..pass.next)) {
                let skipped = u64::from(id.wrapping_sub(pass.next));
                if skipped >= pass.ids_left {
                    break;
                }
                if *budget == 0 {
                    return ReapStep::Paused;
                }
                *budget -= 1;
                pass.ids_left -= skipped + 1;
                pass.next = id.wrapping_add(1);
                if tree.is_reapable(id, now_ms, max_never_used_ms) {
                    self.turn ^= 1;
                    return ReapStep::Candidate(tree.path_of(id));
                }
            }
            *pass = Pass::default();
            self.turn ^= 1;
        }
        ReapStep::End
    }
}

impl Tree {
    pub(crate) fn is_reapable(&self, id: NodeId, now_ms: i64, max_never_used_ms: i64) -> bool {
        let node = &self.nodes[id];
        let is_idle_for = |ms| ms != 0 && now_ms.saturating_sub(node.mtime) > ms;
        let is_due = match self.class_of(id) {
            EphemeralType::Container => node.cversion > 0 || is_idle_for(max_never_used_ms),
            EphemeralType::Ttl(ttl_ms) => is_idle_for(ttl_ms),
            _ => false,
        };
        is_due && self.children_of(id).is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::AclId;
    use crate::arena::ROOT;
    use crate::tree::{InsertPosition, TreeOptions};
    use zooid_proto::records::StatPersisted;

    const CONTAINER: i64 = i64::MIN;
    const TTL_OF_5_MS: i64 = 0xff << 56 | 5;

    /// Creates `/c0`, `/c1`, … and `/t0`, `/t1`, …, which are all due from 6 ms on.
    fn tree(containers: usize, ttls: usize) -> Tree {
        let mut tree = Tree::new(TreeOptions {
            extended_types: true,
            ..TreeOptions::default()
        });
        let containers = (0..containers).map(|n| (format!("/c{n}"), CONTAINER));
        let ttls = (0..ttls).map(|n| (format!("/t{n}"), TTL_OF_5_MS));
        for (path, ephemeral_owner) in containers.chain(ttls) {
            let position = InsertPosition {
                parent: ROOT,
                path: &path,
                name: &path[1..],
                hash: tree.hash(&path),
            };
            let stat = StatPersisted {
                ephemeral_owner,
                ..StatPersisted::default()
            };
            tree.attach(position, None, AclId::OPEN, &stat);
        }
        tree
    }

    #[test]
    fn nodes_that_are_not_due_are_examined_once_within_the_budget() {
        let (tree, mut cursor) = (tree(250, 150), ReapCursor::default());
        cursor.begin_pass();
        for expected in [
            ReapStep::Paused,
            ReapStep::Paused,
            ReapStep::Paused,
            ReapStep::End,
        ] {
            let mut budget = 100;
            assert_eq!(
                (cursor.next(&tree, 5, 5, &mut budget), budget),
                (expected, 0)
            );
        }
    }

    #[test]
    fn the_kinds_take_turns_and_a_pass_continues_an_abandoned_one() {
        let (tree, mut cursor) = (tree(4, 2), ReapCursor::default());
        let mut pass = |limit| {
            cursor.begin_pass();
            let paths = (0..limit).map_while(|_| match cursor.next(&tree, 6, 5, &mut 1) {
                ReapStep::Candidate(path) => Some(path),
                _ => None,
            });
            Vec::from_iter(paths).concat()
        };
        assert_eq!([pass(1), pass(1), pass(1)], ["/c0", "/t0", "/c1"]);
        assert_eq!(pass(100), "/t1/c2/t0/c3/c0/c1");
    }
}
