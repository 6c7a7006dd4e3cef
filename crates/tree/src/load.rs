//! Builds a tree from the sections of a snapshot.

pub(crate) mod batch;

use crate::acl::AclId;
use crate::arena::{NodeId, ROOT};
use crate::digest::node_digest;
use crate::index::{PathHash, Unindexed, split};
use crate::owner::EphemeralType;
use crate::tree::{InsertPosition, Tree, TreeOptions};
use batch::IndexJob;
use hashbrown::HashMap;
use std::collections::BTreeMap;
use zooid_proto::records::{Acl, StatPersisted};

/// The number of directories that a loader remembers.
const CACHED_PARENTS: usize = 1 << 16;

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
    parents: ParentCache,
    unindexed: Unindexed,
}

/// A record of a snapshot.
#[derive(Clone, Copy)]
struct LoadedNode<'n> {
    path: &'n str,
    data: Option<&'n [u8]>,
    acl_id: i64,
    stat: &'n StatPersisted,
}

impl LoadedNode<'_> {
    fn digest(self, options: TreeOptions) -> u32 {
        match options.digest_enabled {
            true => node_digest(self.path, self.data, self.stat) as u32,
            false => 0,
        }
    }

    #[inline]
    fn check_owner(self, options: TreeOptions) -> Result<(), LoadError> {
        let owner = self.stat.ephemeral_owner;
        match EphemeralType::of(owner, options.extended_types, options.emulate353) {
            EphemeralType::Illegal => Err(LoadError::IllegalOwner {
                path: self.path.to_owned(),
                owner,
            }),
            _ => Ok(()),
        }
    }
}

/// Finds most parents without the index, so that the index can be filled at the end.
#[derive(Debug, Default)]
struct ParentCache {
    last: NodeId,
    /// By the hash of the path. An unused slot holds the root.
    recent: Vec<NodeId>,
}

impl ParentCache {
    #[inline]
    fn find(
        &mut self,
        tree: &mut Tree,
        unindexed: &mut Unindexed,
        dir: &str,
    ) -> Result<Option<NodeId>, LoadError> {
        if tree.dir_path(self.last) == dir {
            return Ok(Some(self.last));
        }
        if self.recent.is_empty() {
            self.recent = vec![ROOT; CACHED_PARENTS];
        }
        let hash = tree.index.hash(dir);
        let slot = &mut self.recent[hash.below(CACHED_PARENTS)];
        if tree.dir_path(*slot) != dir {
            // A first child usually follows its parent.
            let previous =
                Some(tree.nodes.end() - 1).filter(|&id| id != ROOT && tree.is_at(id, dir));
            let mut found = previous.or_else(|| tree.find_dir(dir));
            if found.is_none() {
                IndexJob::for_path(tree, unindexed, hash).run()?;
                found = tree.find_dir(dir);
            }
            let Some(found) = found else { return Ok(None) };
            *slot = found;
        }
        self.last = *slot;
        Ok(Some(self.last))
    }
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
            parents: ParentCache::default(),
            unindexed: Unindexed::default(),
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
        let node = LoadedNode {
            path,
            data,
            acl_id,
            stat,
        };
        let Some(tree) = &self.tree else {
            return self.add_root(node);
        };
        let hash = tree.index.hash(path);
        if tree.find_hashed(path, hash).is_some() {
            return Err(LoadError::Twice(path.to_owned()));
        }
        let id = self.link(node, hash, node.digest(self.options))?;
        let Tree { index, nodes, .. } = self.tree.as_mut().expect("the root was added");
        index.insert(hash, id, |id| nodes[id].tag);
        Ok(())
    }

    /// Adds a node below the root, but leaves it out of the index.
    #[inline]
    fn link(
        &mut self,
        node: LoadedNode<'_>,
        hash: PathHash,
        digest: u32,
    ) -> Result<NodeId, LoadError> {
        let path = node.path;
        node.check_owner(self.options)?;
        if path.is_empty() || path == "/" {
            return Err(LoadError::Twice(path.to_owned()));
        }
        let no_parent = || LoadError::NoParent(path.to_owned());
        let (dir, name) = split(path).ok_or_else(no_parent)?;
        let tree = self.tree.as_mut().expect("the root was added");
        let parent = self
            .parents
            .find(tree, &mut self.unindexed, dir)?
            .ok_or_else(no_parent)?;
        let acl = acl_of(tree, &mut self.lists, &mut self.ids, node.acl_id);
        let position = InsertPosition {
            parent,
            path,
            name,
            hash,
        };
        let id = tree.link(position, node.data, acl, node.stat);
        tree.store_digest(id, digest.into());
        Ok(id)
    }

    /// Returns the tree, with quota usage recomputed. The caller must still set its last processed
    /// zxid to the zxid in the snapshot's name.
    pub fn finish(mut self) -> Result<Tree, LoadError> {
        let mut tree = self.tree.ok_or(LoadError::NoRoot)?;
        IndexJob::divide(&mut tree, &mut self.unindexed, 1).try_for_each(IndexJob::run)?;
        tree.count_all_descendants();
        tree.sessions = self.sessions;
        for &acl in self.ids.values() {
            tree.acls.release(acl);
        }
        tree.acls.reclaim();
        tree.quota_rebuild();
        Ok(tree)
    }

    fn add_root(&mut self, node: LoadedNode<'_>) -> Result<(), LoadError> {
        node.check_owner(self.options)?;
        let LoadedNode {
            path,
            data,
            acl_id,
            stat,
        } = node;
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
    /// A parent gets its extension before any descendant does, so one pass from the last suffices.
    fn count_all_descendants(&mut self) {
        for ext in (0..self.exts.end()).rev() {
            let children = &self.exts[ext].children;
            let id = children
                .first()
                .map_or(ROOT, |&child| self.nodes[child].parent);
            if id == ROOT {
                continue;
            }
            let count = self.exts[ext].descendants + children.len() as u32;
            self.exts[ext].descendants = count;
            let parent = self.nodes[id].parent;
            if parent != ROOT {
                self.exts[self.nodes[parent].ext].descendants += count;
            }
        }
    }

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
