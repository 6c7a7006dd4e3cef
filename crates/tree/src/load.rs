//! Builds a tree from the sections of a snapshot.

use crate::acl::AclId;
use crate::arena::{NodeId, ROOT};
use crate::index::split;
use crate::owner::EphemeralType;
use crate::tree::{InsertPosition, Tree, TreeOptions};
use hashbrown::HashMap;
use std::collections::BTreeMap;
use zooid_proto::records::{Acl, StatPersisted};

/// The reason that a snapshot does not describe a valid tree.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// A node precedes its parent. Java also requires parents first.
    #[error("node {0:?} precedes its parent in the snapshot")]
    NoParent(String),
    /// A path occurs twice.
    #[error("node {0:?} appears twice in the snapshot")]
    Twice(String),
    /// The extended node type is unknown. Java also fails on this.
    #[error("node {path:?} has the ephemeral owner {owner:#x}, which is an unknown extended type")]
    IllegalOwner {
        /// The node's path.
        path: String,
        /// The stored ephemeral owner.
        owner: i64,
    },
    /// No node has the empty path.
    #[error("the snapshot has no root node")]
    NoRoot,
}

/// Builds a tree from a snapshot's contents in file order: sessions, ACLs, then nodes.
#[derive(Debug)]
pub struct TreeLoader {
    options: TreeOptions,
    seed: u64,
    sessions: BTreeMap<i64, i32>,
    lists: HashMap<i64, Vec<Acl<'static>>, foldhash::quality::FixedState>,
    ids: HashMap<i64, AclId, foldhash::quality::FixedState>,
    tree: Option<Tree>,
    /// Caches the previous node's parent, which is usually also the next node's.
    dir: (String, NodeId),
}

impl TreeLoader {
    /// Creates a loader for a tree with the given options.
    pub fn new(options: TreeOptions) -> TreeLoader {
        TreeLoader::with_seed(options, 0)
    }

    /// Like [`TreeLoader::new`], with a hash seed as in [`Tree::with_seed`].
    pub fn with_seed(options: TreeOptions, seed: u64) -> TreeLoader {
        TreeLoader {
            options,
            seed,
            sessions: BTreeMap::new(),
            lists: HashMap::default(),
            ids: HashMap::default(),
            tree: None,
            dir: (String::new(), ROOT),
        }
    }

    /// Adds a session and its timeout. A repeated ID replaces the earlier entry.
    pub fn add_session(&mut self, id: i64, timeout_ms: i32) {
        self.sessions.insert(id, timeout_ms);
    }

    /// Adds an entry of the ACL table. ACLs that no node references are dropped.
    pub fn add_acl(&mut self, id: i64, list: Vec<Acl<'_>>) {
        let list = list.into_iter().map(zooid_proto::Jute::into_owned);
        self.lists.insert(id, list.collect());
    }

    /// Adds a node. The root has the empty path. An ACL ID that is missing from the table is not an
    /// error, but leaves the node [unresolved](AclId::UNRESOLVED).
    pub fn add_node(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        acl_id: i64,
        stat: &StatPersisted,
    ) -> Result<(), LoadError> {
        let class = EphemeralType::of(
            stat.ephemeral_owner,
            self.options.extended_types,
            self.options.emulate353,
        );
        if class == EphemeralType::Illegal {
            return Err(LoadError::IllegalOwner {
                path: path.to_owned(),
                owner: stat.ephemeral_owner,
            });
        }
        let Some(tree) = &mut self.tree else {
            return self.add_root(path, data, acl_id, stat);
        };
        let no_parent = || LoadError::NoParent(path.to_owned());
        if path.is_empty() || path == "/" {
            return Err(LoadError::Twice(path.to_owned()));
        }
        let (dir, name) = split(path).ok_or_else(no_parent)?;
        let parent = if dir == self.dir.0 {
            self.dir.1
        } else {
            let id = tree.find_dir(dir).ok_or_else(no_parent)?;
            self.dir.0.clear();
            self.dir.0.push_str(dir);
            self.dir.1 = id;
            id
        };
        let hash = tree.index.hash(path);
        if tree.find_hashed(path, hash).is_some() {
            return Err(LoadError::Twice(path.to_owned()));
        }
        let acl = acl_of(tree, &mut self.lists, &mut self.ids, acl_id);
        let position = InsertPosition {
            parent,
            path,
            name,
            hash,
        };
        tree.attach(position, data, acl, stat);
        Ok(())
    }

    /// Returns the tree, with quota usage recomputed. The caller must still set its last processed
    /// zxid to the zxid in the snapshot's name.
    pub fn finish(self) -> Result<Tree, LoadError> {
        let mut tree = self.tree.ok_or(LoadError::NoRoot)?;
        tree.sessions = self.sessions;
        for &acl in self.ids.values() {
            tree.acls.release(acl);
        }
        tree.acls.reclaim();
        tree.quota_rebuild();
        Ok(tree)
    }

    fn add_root(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        acl_id: i64,
        stat: &StatPersisted,
    ) -> Result<(), LoadError> {
        if !path.is_empty() {
            return Err(LoadError::NoParent(path.to_owned()));
        }
        let mut tree = Tree::with_root_only(self.options, self.seed, data, AclId::OPEN);
        let acl = acl_of(&mut tree, &mut self.lists, &mut self.ids, acl_id);
        tree.make_root(acl, stat);
        self.tree = Some(tree);
        Ok(())
    }
}

/// Maps a snapshot's ACL ID to the tree's. The loader holds one reference to each ACL until it
/// finishes.
fn acl_of(
    tree: &mut Tree,
    lists: &mut HashMap<i64, Vec<Acl<'static>>, foldhash::quality::FixedState>,
    ids: &mut HashMap<i64, AclId, foldhash::quality::FixedState>,
    acl_id: i64,
) -> AclId {
    if acl_id == -1 {
        return AclId::OPEN;
    }
    *ids.entry(acl_id)
        .or_insert_with(|| match lists.remove(&acl_id) {
            Some(list) => tree.acls.intern(Some(&list)),
            None => tree.acls.add_use(AclId::UNRESOLVED),
        })
}

impl Tree {
    fn make_root(&mut self, acl: AclId, stat: &StatPersisted) {
        self.before_change(ROOT);
        let before = self.nodes[ROOT].acl;
        self.acls.add_use(acl);
        self.acls.release(before);
        let root = &mut self.nodes[ROOT];
        root.acl = acl;
        root.czxid = stat.czxid;
        root.mzxid = stat.mzxid;
        root.pzxid = stat.pzxid;
        root.ctime = stat.ctime;
        root.mtime = stat.mtime;
        root.version = stat.version;
        root.cversion = stat.cversion;
        root.aversion = stat.aversion;
        self.changed(ROOT);
        self.track_counter(ROOT);
    }
}
