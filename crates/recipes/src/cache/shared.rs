//! Stores a cache's nodes and each reader's pending changes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use zooid_client::Stat;

use super::{Change, Node};

/// State that the task writes and the handles read.
#[derive(Debug, Default)]
pub(super) struct SharedCache(Mutex<CacheState>);

#[derive(Debug, Default)]
struct CacheState {
    nodes: BTreeMap<String, Arc<Node>>,
    /// The paths with a scheduled or running read. Only a serving cache tracks them.
    pending: BTreeSet<String>,
    readers: BTreeMap<u64, UnreadChanges>,
    last_reader: u64,
    is_closed: bool,
}

/// The nodes that have changed since a reader last saw them.
#[derive(Debug, Default)]
struct UnreadChanges {
    order: VecDeque<String>,
    old: BTreeMap<String, Option<Arc<Node>>>,
    waker: Option<Waker>,
}

impl UnreadChanges {
    fn record(&mut self, path: &str, old: Option<Arc<Node>>) {
        if !self.old.contains_key(path) {
            self.old.insert(path.to_owned(), old);
            self.order.push_back(path.to_owned());
        }
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

/// Returns the key range of a node's descendants. `0` is the character after `/`.
pub(super) fn below(path: &str) -> (Bound<String>, Bound<String>) {
    let path = path.trim_end_matches('/');
    let (from, to) = (format!("{path}/"), format!("{path}0"));
    (Bound::Excluded(from), Bound::Excluded(to))
}

/// Returns `true` if both are the same version of a node, so that there is no change to report.
fn same(one: Option<&Arc<Node>>, other: Option<&Arc<Node>>) -> bool {
    let key = |node: &Arc<Node>| (node.stat.czxid, node.stat.mzxid);
    one.map(key) == other.map(key)
}

impl CacheState {
    fn replace(&mut self, path: &str, new: Option<Arc<Node>>) {
        let old = match &new {
            Some(new) => self.nodes.insert(path.to_owned(), new.clone()),
            None => self.nodes.remove(path),
        };
        if !same(old.as_ref(), new.as_ref()) {
            for reader in self.readers.values_mut() {
                reader.record(path, old.clone());
            }
        }
    }
}

impl SharedCache {
    fn lock(&self) -> MutexGuard<'_, CacheState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn get(&self, path: &str) -> Option<Arc<Node>> {
        self.lock().nodes.get(path).cloned()
    }

    pub(super) fn all(&self) -> BTreeMap<String, Arc<Node>> {
        self.lock().nodes.clone()
    }

    pub(super) fn children(&self, path: &str) -> BTreeMap<String, Arc<Node>> {
        let skip = path.trim_end_matches('/').len() + 1;
        let state = self.lock();
        let below = state.nodes.range(below(path));
        let children = below.filter(|(path, _)| !path[skip..].contains('/'));
        children
            .map(|(path, node)| (path.clone(), node.clone()))
            .collect()
    }

    pub(super) fn update_pending(&self, update: impl FnOnce(&mut BTreeSet<String>)) {
        update(&mut self.lock().pending);
    }

    pub(super) fn is_pending(&self, path: &str) -> bool {
        let state = self.lock();
        state.pending.contains(path) || state.pending.range(below(path)).next().is_some()
    }

    pub(super) fn put(&self, path: &str, node: Node) {
        self.lock().replace(path, Some(Arc::new(node)));
    }

    /// Updates a node's stat, provided that it describes the cached data.
    pub(super) fn put_stat(&self, path: &str, stat: Stat) {
        if let Some(node) = self.lock().nodes.get_mut(path)
            && (node.stat.czxid, node.stat.mzxid) == (stat.czxid, stat.mzxid)
        {
            Arc::make_mut(node).stat = stat;
        }
    }

    /// Removes a node and its descendants.
    pub(super) fn remove(&self, path: &str) {
        let mut state = self.lock();
        let gone: Vec<String> = state
            .nodes
            .range(below(path))
            .map(|(path, _)| path.clone())
            .collect();
        for path in gone.iter().rev().map(String::as_str).chain([path]) {
            state.replace(path, None);
        }
    }

    /// Removes every child subtree of `path` except those in `names`.
    pub(super) fn retain_children(&self, path: &str, names: &BTreeSet<&str>) {
        let skip = path.trim_end_matches('/').len() + 1;
        let mut state = self.lock();
        let is_gone = |path: &&String| {
            let name = path[skip..].split('/').next().unwrap_or_default();
            !names.contains(name)
        };
        let below = state.nodes.range(below(path)).map(|(path, _)| path);
        let gone: Vec<String> = below.filter(is_gone).cloned().collect();
        for path in gone.iter().rev() {
            state.replace(path, None);
        }
    }

    /// Marks the cache as finished and wakes all readers.
    pub(super) fn end(&self) {
        let mut state = self.lock();
        state.is_closed = true;
        for reader in state.readers.values_mut() {
            if let Some(waker) = reader.waker.take() {
                waker.wake();
            }
        }
    }

    /// Creates a reader for which every cached node is pending.
    pub(super) fn reader(self: &Arc<Self>) -> ChangeSubscriber {
        let mut state = self.lock();
        state.last_reader += 1;
        let id = state.last_reader;
        let order: VecDeque<String> = state.nodes.keys().cloned().collect();
        let old = order.iter().map(|path| (path.clone(), None)).collect();
        let waker = None;
        state
            .readers
            .insert(id, UnreadChanges { order, old, waker });
        let shared = self.clone();
        ChangeSubscriber { shared, id }
    }
}

/// A consumer of the cache's changes.
#[derive(Debug)]
pub(super) struct ChangeSubscriber {
    shared: Arc<SharedCache>,
    id: u64,
}

impl Drop for ChangeSubscriber {
    fn drop(&mut self) {
        self.shared.lock().readers.remove(&self.id);
    }
}

impl ChangeSubscriber {
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Change>> {
        let mut state = self.shared.lock();
        let CacheState {
            nodes,
            readers,
            is_closed,
            ..
        } = &mut *state;
        let unseen = readers
            .get_mut(&self.id)
            .expect("a reader is registered until it is dropped");
        while let Some(path) = unseen.order.pop_front() {
            let old = unseen.old.remove(&path).flatten();
            let new = nodes.get(&path).cloned();
            if !same(old.as_ref(), new.as_ref()) {
                return Poll::Ready(Some(Change { path, old, new }));
            }
        }
        if *is_closed {
            return Poll::Ready(None);
        }
        unseen.waker = Some(context.waker().clone());
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(czxid: i64, mzxid: i64) -> Node {
        let stat = Stat {
            czxid,
            mzxid,
            ..Stat::default()
        };
        Node { data: None, stat }
    }

    /// Returns the next change as its path and its old and new mzxid.
    fn next(reader: &mut ChangeSubscriber) -> Option<(String, Option<i64>, Option<i64>)> {
        match reader.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(Some(Change { path, old, new })) => {
                let mzxid = |node: Option<Arc<Node>>| node.map(|node| node.stat.mzxid);
                Some((path, mzxid(old), mzxid(new)))
            }
            _ => None,
        }
    }

    #[test]
    fn a_reader_receives_existing_nodes_and_merged_changes() {
        let shared = Arc::new(SharedCache::default());
        shared.put("/a", node(1, 1));
        let mut reader = shared.reader();
        assert_eq!(next(&mut reader), Some(("/a".into(), None, Some(1))));
        assert_eq!(next(&mut reader), None);

        shared.put("/a", node(1, 2));
        shared.put("/a/b", node(3, 3));
        shared.put("/a", node(1, 4));
        shared.remove("/a/b");
        assert_eq!(next(&mut reader), Some(("/a".into(), Some(1), Some(4))));
        assert_eq!(next(&mut reader), None);
        // The node is recreated with the same version between two polls.
        shared.put("/a", node(5, 5));
        assert_eq!(next(&mut reader), Some(("/a".into(), Some(4), Some(5))));
    }

    #[test]
    fn children_go_with_their_descendants_and_neighbours_stay() {
        let shared = Arc::new(SharedCache::default());
        for path in ["/a", "/a/b", "/a/b/c", "/a/bc", "/a-b", "/a0"] {
            shared.put(path, node(1, 1));
        }
        let paths = |nodes: BTreeMap<String, Arc<Node>>| nodes.into_keys().collect::<Vec<_>>();
        assert_eq!(paths(shared.children("/a")), ["/a/b", "/a/bc"]);
        assert_eq!(paths(shared.children("/")), ["/a", "/a-b", "/a0"]);
        shared.retain_children("/a", &BTreeSet::from(["bc"]));
        assert_eq!(paths(shared.all()), ["/a", "/a-b", "/a/bc", "/a0"]);
        shared.remove("/a");
        assert_eq!(paths(shared.all()), ["/a-b", "/a0"]);
    }
}
