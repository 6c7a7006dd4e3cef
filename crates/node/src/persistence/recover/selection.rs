//! Selects the nodes that a recovery keeps when its caller needs only a part of the tree.

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use zooid_proto::path::{QUOTA, name, parent};
use zooid_tree::quota::STATS as QUOTA_STATS;
use zooid_tree::quota_subtree;
use zooid_tree::visit::is_below;

/// A tree up to this size is kept whole, because only then can its digests be verified.
const MAX_WHOLE_TREE_BYTES: u64 = 8 << 20;

/// How much is selected at a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Depth {
    /// The node, with its stat as it is stored. Its number of children is unknown.
    Node,
    /// The node, and its children without their data.
    Children,
    /// The node and all its descendants.
    Subtree,
}

/// What a recovery keeps of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kept {
    Nothing,
    WithoutData,
    Whole,
}

/// A set of paths. The recovered tree has the selected nodes and their ancestors, and may have others.
#[derive(Debug, Clone)]
pub struct Selection {
    /// Contains the ancestors of each path.
    paths: HashMap<Box<str>, Depth, FixedState>,
    /// The number of unselected top-level nodes that are still to be kept.
    top_level_sample: usize,
    pub(super) max_whole_tree_bytes: u64,
    pub(super) checks_snapshot: bool,
}

impl Selection {
    /// Selects the whole tree.
    pub fn all() -> Selection {
        Selection::of("/", Depth::Subtree)
    }

    /// Selects one path.
    pub fn of(path: &str, depth: Depth) -> Selection {
        let mut selection = Selection::subtrees([]);
        selection.add(path, depth);
        selection
    }

    /// Selects subtrees for a caller that ignores the usage of quotas, which may then be wrong.
    pub fn subtrees<'p>(roots: impl IntoIterator<Item = &'p str>) -> Selection {
        let mut selection = Selection {
            paths: HashMap::default(),
            top_level_sample: 0,
            max_whole_tree_bytes: MAX_WHOLE_TREE_BYTES,
            checks_snapshot: false,
        };
        for root in roots {
            selection.insert(root, Depth::Subtree);
        }
        selection
    }

    /// Selects another path.
    pub fn add(&mut self, path: &str, depth: Depth) {
        self.insert(path, depth);
        // The tree computes the usage of a quota from the nodes that it limits.
        let counted = match depth {
            Depth::Subtree if is_below(QUOTA, path) => Some(""),
            _ if name(path) == QUOTA_STATS => quota_subtree(path),
            Depth::Subtree if is_below(path, QUOTA) => path.strip_prefix(QUOTA),
            _ => None,
        };
        if let Some(counted) = counted {
            self.insert(
                if counted.is_empty() { "/" } else { counted },
                Depth::Subtree,
            );
            let quota = format!("{QUOTA}{counted}");
            self.insert(&quota, Depth::Subtree);
        }
    }

    /// Also keeps the first `count` top-level nodes, by which a caller can recognise the ensemble.
    pub fn sample_top_level(&mut self, count: usize) {
        self.top_level_sample = count;
    }

    /// Drops the other nodes even from a small tree.
    pub fn strict(mut self) -> Selection {
        self.max_whole_tree_bytes = 0;
        self
    }

    /// Also sums the digests of the nodes that are dropped; see [`Recovery::needs_whole_tree`](super::Recovery::needs_whole_tree).
    pub fn checking_snapshot(mut self) -> Selection {
        self.checks_snapshot = true;
        self
    }

    /// Whether the whole tree is selected.
    pub fn is_all(&self) -> bool {
        self.paths.get("/") == Some(&Depth::Subtree)
    }

    fn insert(&mut self, mut path: &str, depth: Depth) {
        let known = self.paths.entry(path.into()).or_insert(depth);
        *known = depth.max(*known);
        while let Some(above) = parent(path) {
            path = above;
            if !self.paths.contains_key(path) {
                self.paths.insert(path.into(), Depth::Node);
            }
        }
    }

    /// Decides what is kept of a node. An ephemeral child of a selected node is always kept: the end of its session
    /// changes the parent's stat, and the transaction need not name the child.
    pub(super) fn keeps(&mut self, path: &str, is_ephemeral: bool) -> Kept {
        if path.len() <= 1 {
            return Kept::Whole;
        }
        let mut depth = self.paths.get("/").copied().unwrap_or(Depth::Node);
        let slashes = path.bytes().enumerate().skip(1).filter(|it| it.1 == b'/');
        let mut is_top_level = true;
        for (end, _) in slashes {
            if depth == Depth::Subtree {
                return Kept::Whole;
            }
            let Some(&below) = self.paths.get(&path[..end]) else {
                return Kept::Nothing;
            };
            (depth, is_top_level) = (below, false);
        }
        if depth == Depth::Subtree || self.paths.contains_key(path) {
            return Kept::Whole;
        }
        if depth == Depth::Children || is_ephemeral {
            return Kept::WithoutData;
        }
        let is_sampled = is_top_level && self.top_level_sample > 0;
        self.top_level_sample -= usize::from(is_sampled);
        if is_sampled {
            Kept::WithoutData
        } else {
            Kept::Nothing
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(mut selection: Selection, paths: &str) -> String {
        let kept = paths
            .split(' ')
            .filter(|path| selection.keeps(path, false) != Kept::Nothing);
        kept.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn ancestors_are_kept_and_siblings_are_not() {
        let paths = "/a /a/b /a/b/c /a/b/c/d /a/bc /a/x /ab /x/b";
        let at = |depth| kept(Selection::of("/a/b", depth), paths);
        assert_eq!(at(Depth::Node), "/a /a/b");
        assert_eq!(at(Depth::Children), "/a /a/b /a/b/c");
        assert_eq!(at(Depth::Subtree), "/a /a/b /a/b/c /a/b/c/d");
        let child = Selection::of("/a", Depth::Children).keeps("/a/b", false);
        assert_eq!(child, Kept::WithoutData);
        assert_eq!(kept(Selection::all(), paths), paths);
        let mut sampled = Selection::of("/a", Depth::Node);
        sampled.sample_top_level(1);
        assert_eq!(kept(sampled, "/a /a/b /x /x/y /y"), "/a /x");
    }

    #[test]
    fn the_usage_of_a_quota_needs_the_nodes_that_it_limits() {
        let stats = Selection::of("/zookeeper/quota/a/zookeeper_stats", Depth::Node);
        assert_eq!(kept(stats, "/a /a/b/c /b"), "/a /a/b/c");
        let quota = Selection::of("/zookeeper/quota/a", Depth::Subtree);
        assert_eq!(kept(quota, "/a /a/b/c /b"), "/a /a/b/c");
        assert!(Selection::of("/zookeeper", Depth::Subtree).is_all());
        assert!(!Selection::subtrees(["/zookeeper"]).is_all());
        assert!(!Selection::of("/zookeeper/config", Depth::Subtree).is_all());
    }
}
