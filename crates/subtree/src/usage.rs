//! Accounts for the space that subtrees use, and ranks the largest and widest nodes.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};

use zooid_proto::path::parent;

use crate::path::relative;
use crate::read::NodeReadResult;
use crate::tracker::ProgressListener;
use crate::walk::Walker;

/// The size of a subtree.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Size {
    /// The number of nodes.
    pub nodes: u64,
    /// The bytes of data and paths, which is how ZooKeeper counts.
    pub bytes: u64,
}

/// Accumulates the sizes of the nodes below a root.
pub struct Usage {
    root: String,
    depth: usize,
    limit: usize,
    /// The size of everything that was added.
    pub total: Size,
    /// Nodes whose children could not be listed.
    pub unreadable: u64,
    /// Nodes that were found but not read, because of the walker's node limit.
    pub unvisited: u64,
    subtrees: HashMap<String, Size>,
    /// The counts from [`Usage::count_as_child`].
    children: HashMap<String, u64>,
    widest: Ranking,
    largest: Ranking,
}

impl Usage {
    /// Tracks subtrees down to `depth` levels below `root`. Each ranking has at most `limit` entries.
    pub fn new(root: &str, depth: usize, limit: usize) -> Usage {
        Usage {
            root: root.to_owned(),
            depth,
            limit,
            total: Size::default(),
            unreadable: 0,
            unvisited: 0,
            subtrees: HashMap::new(),
            children: HashMap::new(),
            widest: Ranking::new(limit),
            largest: Ranking::new(limit),
        }
    }

    /// Adds all nodes of a walk.
    ///
    /// # Errors
    /// The walk fails.
    pub async fn add_walk(
        &mut self,
        walker: Walker,
        observer: &mut impl ProgressListener,
    ) -> Result<(), zooid_client::Error> {
        let mut walker = walker.without_child_names();
        while let Some(visit) = walker.next().await? {
            let stat = visit.stat().copied().unwrap_or_default();
            self.add(visit.path(), stat.data_length.unsigned_abs().into());
            self.set_child_count(visit.path(), stat.num_children.unsigned_abs().into());
            self.unreadable += u64::from(matches!(visit, NodeReadResult::Unreadable(_)));
            observer.progress(1);
        }
        self.unvisited += walker.unvisited();
        Ok(())
    }

    /// Adds the subtree of an in-memory tree.
    pub fn add_tree(&mut self, tree: &zooid_tree::Tree) {
        let mut paths = vec![self.root.clone()];
        while let Some(path) = paths.pop() {
            let Some(node) = tree.get(&path) else {
                continue;
            };
            self.add(&path, node.data().map_or(0, <[u8]>::len) as u64);
            self.set_child_count(&path, node.child_count() as u64);
            paths.extend(node.children().map(|name| crate::path::child(&path, name)));
        }
    }

    /// Adds a node. Nodes outside the root are ignored.
    pub fn add(&mut self, path: &str, data_length: u64) {
        if relative(path, &self.root).is_some() {
            self.largest.offer(data_length, path);
            self.add_size(
                path,
                Size {
                    nodes: 1,
                    bytes: data_length + path.len() as u64,
                },
            );
        }
    }

    /// Adds to the subtree at `path` and to those that contain it.
    pub(crate) fn add_size(&mut self, path: &str, Size { nodes, bytes }: Size) {
        let Some(rest) = relative(path, &self.root) else {
            return;
        };
        self.total.nodes += nodes;
        self.total.bytes += bytes;
        let prefix = path.len() - rest.len();
        let ends = rest.match_indices('/').skip(1).map(|(at, _)| at);
        let ends = ends.chain((!rest.is_empty()).then_some(rest.len()));
        for end in ends.take(self.depth) {
            let size = get_or_default(&mut self.subtrees, &path[..prefix + end]);
            size.nodes += nodes;
            size.bytes += bytes;
        }
    }

    /// Counts a node towards its parent's children, for sources that give no child counts.
    pub fn count_as_child(&mut self, path: &str) {
        if let Some(parent) = parent(path).filter(|parent| relative(parent, &self.root).is_some()) {
            *get_or_default(&mut self.children, parent) += 1;
        }
    }

    pub(crate) fn set_child_count(&mut self, path: &str, children: u64) {
        self.widest.offer(children, path);
    }

    /// Returns the largest subtrees below the root.
    pub fn subtrees(&self) -> Vec<(&str, Size)> {
        let all = self.subtrees.iter();
        let mut all: Vec<_> = all.map(|(path, size)| (path.as_str(), *size)).collect();
        all.sort_by_key(|(path, size)| (Reverse(size.bytes), *path));
        all.truncate(self.limit);
        all
    }

    /// Returns the nodes with the most children.
    pub fn widest(&self) -> Vec<(u64, &str)> {
        let mut all = self.widest.sorted();
        all.extend(self.children.iter().map(|(path, n)| (*n, path.as_str())));
        all.sort_by_key(|(count, path)| (Reverse(*count), *path));
        all.truncate(self.limit);
        all
    }

    /// Returns the nodes with the most data.
    pub fn largest(&self) -> Vec<(u64, &str)> {
        self.largest.sorted()
    }
}

/// Like `entry().or_default()`, but allocates the key only when it is new.
fn get_or_default<'a, V: Default>(map: &'a mut HashMap<String, V>, key: &str) -> &'a mut V {
    if !map.contains_key(key) {
        map.insert(key.to_owned(), V::default());
    }
    map.get_mut(key).expect("the key was inserted")
}

/// The paths with the highest non-zero values.
struct Ranking {
    limit: usize,
    heap: BinaryHeap<Reverse<(u64, Reverse<String>)>>,
}

impl Ranking {
    fn new(limit: usize) -> Ranking {
        let heap = BinaryHeap::new();
        Ranking { limit, heap }
    }

    fn offer(&mut self, value: u64, path: &str) {
        let lowest = self.heap.peek().map_or(0, |Reverse((value, _))| *value);
        if value == 0 || (self.heap.len() >= self.limit && value <= lowest) {
            return;
        }
        self.heap.push(Reverse((value, Reverse(path.to_owned()))));
        if self.heap.len() > self.limit {
            self.heap.pop();
        }
    }

    fn sorted(&self) -> Vec<(u64, &str)> {
        let all = self.heap.iter();
        let mut all: Vec<_> = all
            .map(|Reverse((value, Reverse(path)))| (*value, path.as_str()))
            .collect();
        all.sort_by_key(|(value, path)| (Reverse(*value), *path));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TREE: [(&str, u64); 7] = [
        ("/", 0),
        ("/a", 10),
        ("/a/b", 0),
        ("/a/b/c", 100),
        ("/a/b/d", 7),
        ("/ab", 50),
        ("/ab/x", 1),
    ];

    fn usage(root: &str, depth: usize, limit: usize) -> Usage {
        let mut usage = Usage::new(root, depth, limit);
        for (path, data) in TREE {
            usage.add(path, data);
            usage.count_as_child(path);
        }
        usage
    }

    #[test]
    fn subtrees_include_all_descendants() {
        let all = usage("/", 2, 2);
        let size = |nodes, bytes| Size { nodes, bytes };
        assert_eq!(all.total, size(7, 168 + 1 + 2 + 4 + 6 + 6 + 3 + 5));
        assert_eq!(
            all.subtrees(),
            [("/a", size(4, 135)), ("/a/b", size(3, 123))]
        );
        assert_eq!(all.largest(), [(100, "/a/b/c"), (50, "/ab")]);
        assert_eq!(all.widest(), [(2, "/"), (2, "/a/b")]);
    }

    #[test]
    fn nodes_outside_the_root_are_ignored() {
        let part = usage("/a", 1, 9);
        assert_eq!(part.total.nodes, 4);
        assert_eq!(part.subtrees().len(), 1);
        assert_eq!(part.widest(), [(2, "/a/b"), (1, "/a")]);
        assert_eq!(usage("/none", 1, 9).total.nodes, 0);
    }

    #[test]
    fn a_limit_of_zero_gives_empty_rankings() {
        assert!(usage("/", 0, 0).largest().is_empty());
    }
}
