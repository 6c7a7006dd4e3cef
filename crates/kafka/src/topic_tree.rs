//! Rebuilds the tree at one zxid from the messages of compacted topics.

use std::collections::{BTreeMap, HashMap};

use zooid_link::{Change, Kind};

use crate::message::ChangeMessage;

/// The tree as of `last_zxid`.
pub(crate) struct TopicTree {
    last_zxid: i64,
    nodes: BTreeMap<String, Change>,
    /// The later changes, by partition and with their offsets.
    pub(crate) later: HashMap<i32, Vec<(i64, ChangeMessage)>>,
    pub(crate) rest: Vec<ChangeMessage>,
}

impl TopicTree {
    pub(crate) fn new(last_zxid: i64) -> TopicTree {
        TopicTree {
            last_zxid,
            nodes: BTreeMap::new(),
            later: HashMap::new(),
            rest: Vec::new(),
        }
    }

    pub(crate) fn take(&mut self, partition: i32, offset: i64, message: ChangeMessage) {
        if message.is_state {
            // A full tree supersedes all earlier messages, including those with higher zxids from another
            // history.
            for (_, before) in self.later.remove(&partition).unwrap_or_default() {
                self.put(before.change);
            }
        }
        match message.position.zxid > self.last_zxid {
            true => self
                .later
                .entry(partition)
                .or_default()
                .push((offset, message)),
            false => self.put(message.change),
        }
    }

    fn put(&mut self, change: Change) {
        // A message without mode or ACL is of a node that was deleted soon afterwards.
        let is_there = change.kind != Kind::Delete && change.mode.is_some() && change.acl.is_some();
        match is_there {
            true => {
                _ = self.nodes.insert(
                    change.path.clone(),
                    Change {
                        kind: Kind::State,
                        ..change
                    },
                )
            }
            false => _ = self.nodes.remove(&change.path),
        }
    }

    /// Compaction may have removed a node's state at `last_zxid`, leaving only a later one, which then stands in
    /// for it. Returns the zxid up to which replayed changes may not fit the tree.
    pub(crate) fn complete(&mut self) -> i64 {
        let mut rest = std::mem::take(&mut self.rest);
        rest.sort_by_key(|message| message.position);
        let mut entries = std::collections::HashSet::new();
        // Compaction may have removed a change from one partition on which a change in another depends.
        let until = rest.last().map_or(0, |message| message.position.zxid);
        for message in rest {
            let is_first = entries.insert(message.change.path.clone());
            let was_there = matches!(message.change.kind, Kind::Set | Kind::Acl);
            if is_first && was_there && !self.nodes.contains_key(&message.change.path) {
                self.put(message.change);
            }
        }
        until
    }

    /// Returns the nodes, except those without a parent.
    pub(crate) fn nodes(self, is_root: impl Fn(&str) -> bool) -> Vec<Change> {
        let mut attributes: HashMap<String, ()> = HashMap::new();
        let mut nodes = Vec::with_capacity(self.nodes.len());
        for (path, node) in self.nodes {
            let parent = match path.rsplit_once('/') {
                Some(("", _)) | None => "/",
                Some((parent, _)) => parent,
            };
            if is_root(&path) || is_root("/") && parent == "/" || attributes.contains_key(parent) {
                attributes.insert(path, ());
                nodes.push(node);
            }
        }
        nodes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::Position;
    use zooid_link::NodeLifetime;

    fn message(zxid: i64, kind: Kind, path: &str) -> ChangeMessage {
        let change = Change {
            zxid,
            time: 0,
            session: 0,
            kind,
            path: path.to_owned(),
            mode: Some(NodeLifetime::Persistent),
            acl: Some(Vec::new()),
            data: None,
        };
        let is_state = kind == Kind::State;
        let position = Position {
            zxid: if is_state { 0 } else { zxid },
            index: 1,
        };
        ChangeMessage {
            parent_counter: 0,
            position,
            is_state,
            origins: Vec::new(),
            change,
        }
    }

    fn paths(tree: TopicTree) -> Vec<String> {
        let nodes = tree.nodes(|path| path == "/a");
        nodes.into_iter().map(|node| node.path).collect()
    }

    #[test]
    fn later_changes_are_not_in_the_tree() {
        let mut tree = TopicTree::new(5);
        for (offset, message) in [
            message(3, Kind::State, "/a"),
            message(3, Kind::State, "/a/gone"),
            message(4, Kind::Create, "/a/b"),
            message(5, Kind::Delete, "/a/gone"),
            message(6, Kind::Delete, "/a/b"),
            message(6, Kind::Create, "/a/new"),
        ]
        .into_iter()
        .enumerate()
        {
            tree.take(0, i64::try_from(offset).expect("it is small"), message);
        }
        assert_eq!(tree.later[&0][0].0, 4);
        assert_eq!(tree.complete(), 0);
        assert_eq!(paths(tree), ["/a", "/a/b"]);
    }

    #[test]
    fn a_later_state_stands_in_for_a_compacted_one() {
        let mut tree = TopicTree::new(5);
        tree.put(message(3, Kind::State, "/a").change);
        // /a/b existed at 5, but only its message of 7 remains. /a/new did not exist.
        tree.put(message(4, Kind::Create, "/a/b/c").change);
        tree.rest = vec![
            message(8, Kind::Set, "/a/new"),
            message(6, Kind::Create, "/a/new"),
            message(7, Kind::Set, "/a/b"),
        ];
        assert_eq!(tree.complete(), 8);
        assert_eq!(paths(tree), ["/a", "/a/b", "/a/b/c"]);
    }

    #[test]
    fn a_node_without_its_parent_waits_for_it() {
        let mut tree = TopicTree::new(5);
        tree.put(message(3, Kind::State, "/a/b/c").change);
        tree.put(message(3, Kind::State, "/a").change);
        assert_eq!(paths(tree), ["/a"]);
    }
}
