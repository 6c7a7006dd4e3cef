//! Defines the data tree, its read API and the primitives that modify it.

use crate::acl::{AclId, AclTable};
use crate::allocation::allocated;
use crate::arena::{NONE, Node, NodeExtension, NodeId, ROOT, Slab};
use crate::digest::{child_digest, is_internal_dir, node_digest, with_new_stat};
use crate::index::{PathHash, PathIndex, split};
use crate::name_index::Listings;
use crate::owner::EphemeralType;
use crate::payload::{Payload, PayloadStore, RelocatedPayload};
use crate::quota::Quotas;
use crate::walk::ActiveWalks;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;
use zooid_proto::path::{self};
use zooid_proto::records::{Acl, Stat, StatPersisted, perms};
use zooid_proto::reserved::{POLICY_MAGIC, is_policy};

/// The paths that [`Tree::prefetch`] loads. Their cache lines fit a second-level cache many times.
const MAX_PREFETCHED: usize = 256;
/// A shorter multi gains nothing from that.
const MIN_PREFETCHED: usize = 16;

/// Hashing a longer path takes more time than a cache miss.
const MAX_PREFETCHED_PATH_BYTES: usize = 512;

/// Settings that affect the digest and the interpretation of ephemeral owners.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TreeOptions {
    /// `zookeeper.digest.enabled`. When it is off, the digest is 0.
    pub digest_enabled: bool,
    /// `zookeeper.extendedTypesEnabled`.
    pub extended_types: bool,
    /// `zookeeper.emulate353TTLNodes`.
    pub emulate353: bool,
}

impl Default for TreeOptions {
    fn default() -> Self {
        TreeOptions {
            digest_enabled: true,
            extended_types: false,
            emulate353: false,
        }
    }
}

/// The nodes and the session table. Modified only through [`Tree::apply`](crate::apply).
#[derive(Debug)]
pub struct Tree {
    pub(crate) options: TreeOptions,
    pub(crate) nodes: Slab<Node>,
    pub(crate) exts: Slab<NodeExtension>,
    pub(crate) payloads: PayloadStore,
    pub(crate) index: PathIndex,
    pub(crate) acls: AclTable,
    pub(crate) sessions: BTreeMap<i64, i32>,
    /// Ephemeral nodes by session. A live session keeps an empty entry after its last ephemeral
    /// node is deleted, because Java's `dump` lists it.
    pub(crate) ephemerals: BTreeMap<i64, BTreeSet<NodeId>>,
    pub(crate) ephemeral_count: usize,
    pub(crate) containers: BTreeSet<NodeId>,
    pub(crate) ttls: BTreeSet<NodeId>,
    pub(crate) ttls_created: u64,
    ttls_deleted: u64,
    /// Parents whose child counter is close to overflowing.
    pub(crate) high_counters: BTreeSet<NodeId>,
    pub(crate) quotas: Quotas,
    pub(crate) last_zxid: i64,
    pub(crate) digest: u64,
    pub(crate) count: usize,
    pub(crate) data_size: i64,
    /// The memory of the full paths that parents keep.
    pub(crate) dir_path_bytes: usize,
    pub(crate) walks: ActiveWalks,
    pub(crate) listings: Listings,
}

impl Tree {
    /// Creates the tree of a new server: `/`, `/zookeeper`, `/zookeeper/quota` and
    /// `/zookeeper/config`.
    pub fn new(options: TreeOptions) -> Tree {
        Tree::with_seed(options, 0)
    }

    /// Like [`Tree::new`], with a seed for the hash tables. Clients choose the paths, so the seed
    /// should be secret from them. It affects no result.
    pub fn with_seed(options: TreeOptions, seed: u64) -> Tree {
        let mut tree = Tree::with_root_only(options, seed, Some(b""), AclId::OPEN);
        let fresh = StatPersisted::default();
        let read = [Acl::new(perms::READ, "world", "anyone")];
        let config_acl = tree.acls.intern(Some(&read));
        let config_stat = StatPersisted {
            aversion: -1,
            ..StatPersisted::default()
        };
        for (path, acl, stat) in [
            ("/zookeeper", AclId::OPEN, &fresh),
            (path::QUOTA, AclId::OPEN, &fresh),
            (path::CONFIG, config_acl, &config_stat),
        ] {
            let (dir, name) = split(path).expect("an absolute path");
            let parent = tree
                .find_dir(dir)
                .expect("a parent is visited before its children");
            let hash = tree.index.hash(path);
            let position = InsertPosition {
                parent,
                path,
                name,
                hash,
            };
            tree.attach(position, Some(b""), acl, stat);
        }
        // The node now holds its own reference to the ACL.
        tree.acls.release(config_acl);
        tree
    }

    /// Creates a tree that contains only the root.
    pub(crate) fn with_root_only(
        options: TreeOptions,
        seed: u64,
        data: Option<&[u8]>,
        acl: AclId,
    ) -> Tree {
        let mut tree = Tree {
            options,
            nodes: Slab::default(),
            exts: Slab::default(),
            payloads: PayloadStore::default(),
            index: PathIndex::new(seed),
            acls: AclTable::new(seed),
            sessions: BTreeMap::new(),
            ephemerals: BTreeMap::new(),
            ephemeral_count: 0,
            containers: BTreeSet::new(),
            ttls: BTreeSet::new(),
            ttls_created: 0,
            ttls_deleted: 0,
            high_counters: BTreeSet::new(),
            quotas: Quotas::default(),
            last_zxid: 0,
            digest: 0,
            count: 1,
            // Java counts the root under both of its names, "" and "/".
            data_size: 1 + data.map_or(0, |data| data.len() as i64),
            dir_path_bytes: 0,
            walks: ActiveWalks::default(),
            listings: Listings::default(),
        };
        tree.acls.add_use(acl);
        let payload = tree.payloads.add(ROOT, b"", data);
        let root = tree.nodes.insert(Node {
            acl,
            parent: ROOT,
            ext: NONE,
            payload,
            ..Node::default()
        });
        assert_eq!(root, ROOT, "the root is the first node");
        tree.add_digest(ROOT);
        tree
    }

    /// Returns the node at `path`. As in Java, `""` is an alias of `/`.
    #[inline]
    pub fn get(&self, path: &str) -> Option<NodeRef<'_>> {
        let id = self.find(path)?;
        Some(self.node(id))
    }

    /// Returns the hash of a path, for repeated lookups.
    #[inline]
    pub fn hash(&self, path: &str) -> PathHash {
        self.index.hash(path)
    }

    /// Returns the node at `path`, given its precomputed hash.
    #[inline]
    pub fn get_hashed(&self, path: &str, hash: PathHash) -> Option<NodeRef<'_>> {
        let is_root = path.is_empty() || path == "/";
        let id = if is_root {
            Some(ROOT)
        } else {
            self.find_hashed(path, hash)
        };
        Some(self.node(id?))
    }

    /// Loads the nodes and index entries of the first 256 `paths` into the CPU's cache, which
    /// shortens the lookups that follow. The paths need not exist or be valid.
    pub fn prefetch<'p>(&self, paths: impl Iterator<Item = &'p [u8]>) {
        let mut hashes = Vec::with_capacity(MAX_PREFETCHED);
        let paths = paths
            .take(MAX_PREFETCHED)
            .filter(|path| path.len() <= MAX_PREFETCHED_PATH_BYTES);
        hashes.extend(paths.map(|path| self.index.hash_bytes(path)));
        // Each loop is short, so that the misses of its iterations overlap.
        let mut ids = [ROOT; MAX_PREFETCHED];
        for (id, &hash) in ids.iter_mut().zip(&hashes) {
            *id = self.index.find(hash, |_| true).unwrap_or(ROOT);
        }
        for &id in ids[..hashes.len()].iter().filter(|&&id| id != ROOT) {
            let node = &self.nodes[id];
            std::hint::black_box((node.czxid, node.tag, self.payloads.digest(node.payload)));
        }
    }

    /// Prefetches the next batch of a long multi, if one is due after `done` operations.
    #[inline]
    pub fn prefetch_multi<'p>(
        &self,
        done: usize,
        rest: impl ExactSizeIterator<Item = Option<&'p str>>,
    ) {
        if done.is_multiple_of(MAX_PREFETCHED) && rest.len() >= MIN_PREFETCHED {
            self.prefetch(rest.map(|path| path.unwrap_or_default().as_bytes()));
        }
    }

    /// Returns the ACL with the given ID. The open ACL is empty.
    #[inline]
    pub fn acl(&self, id: AclId) -> &[Acl<'static>] {
        self.acls.get(id)
    }

    /// Like [`Tree::acl`], for a caller that keeps the ACL after the tree has changed.
    pub fn shared_acl(&self, id: AclId) -> Arc<[Acl<'static>]> {
        self.acls.get(id).clone()
    }

    /// Returns each distinct ACL in use, excluding the open ACL.
    pub fn acls(&self) -> impl Iterator<Item = &[Acl<'static>]> {
        self.acls.iter().map(|(_, list)| &**list)
    }

    /// Whether the ACL of any node outside the subtree `top` is `selected`. The open ACL never is. This visits only that
    /// subtree and the distinct ACLs.
    pub fn has_acl_outside(&self, top: &str, selected: impl Fn(&[Acl<'static>]) -> bool) -> bool {
        let mut uses_inside = BTreeMap::<AclId, usize>::new();
        if let Some(top) = self.find(top) {
            self.for_each_in_subtree(top, |id| {
                *uses_inside.entry(self.nodes[id].acl).or_default() += 1
            });
        }
        self.acls.iter().any(|(id, list)| {
            self.acls.uses(id) > uses_inside.get(&id).copied().unwrap_or(0) && selected(list)
        })
    }

    /// Returns the number of distinct ACLs in use.
    pub fn acl_count(&self) -> usize {
        self.acls.len()
    }

    /// Returns the number of nodes whose ACL was missing from the snapshot and has not been
    /// repaired by a transaction. After replay, any such node indicates corruption.
    pub fn unresolved_acls(&self) -> usize {
        self.acls.uses(AclId::UNRESOLVED)
    }

    /// Returns the paths of up to `limit` nodes with an unresolved ACL.
    pub fn unresolved_paths(&self, limit: usize) -> Vec<String> {
        if self.unresolved_acls() == 0 {
            return Vec::new();
        }
        (0..self.nodes.end())
            .filter(|&id| {
                let node = &self.nodes[id];
                !node.payload.is_vacant() && node.acl == AclId::UNRESOLVED
            })
            .take(limit)
            .map(|id| self.path_of(id))
            .collect()
    }

    /// Returns the number of descendants of `path`, or 0 if it does not exist.
    pub fn all_descendants(&self, path: &str) -> usize {
        let Some(id) = self.find(path) else { return 0 };
        if id == ROOT {
            return self.count - 1;
        }
        match self.nodes[id].ext {
            NONE => 0,
            ext => self.exts[ext].descendants as usize,
        }
    }

    /// Adjusts the descendant counts of a node that has children, and of its ancestors.
    fn count_descendants(&mut self, mut id: NodeId, change: i32) {
        while id != ROOT {
            let node = &self.nodes[id];
            let count = &mut self.exts[node.ext].descendants;
            *count = count.wrapping_add_signed(change);
            id = node.parent;
        }
    }

    /// Returns the zxid of the last applied transaction.
    pub fn last_processed_zxid(&self) -> i64 {
        self.last_zxid
    }

    /// Sets the last processed zxid, for example after loading a snapshot or starting an epoch.
    pub fn set_last_processed_zxid(&mut self, zxid: i64) {
        self.last_zxid = zxid;
    }

    /// Returns the sum of [`node_digest`] over all nodes, or 0 if digests are disabled.
    pub fn digest(&self) -> i64 {
        self.digest as i64
    }

    /// Returns the node count as Java reports it, counting the root twice. A new tree has 5.
    pub fn node_count(&self) -> usize {
        self.count + 1
    }

    /// Returns the number of nodes, counting the root once.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Returns `false`, because the root always exists.
    pub fn is_empty(&self) -> bool {
        false
    }

    /// Returns the total length of all paths (in characters) and data (in bytes), as Java counts
    /// it.
    pub fn approximate_data_size(&self) -> i64 {
        self.data_size
    }

    /// Returns the number of ephemeral nodes.
    pub fn ephemerals_count(&self) -> usize {
        self.ephemeral_count
    }

    /// The number of TTL nodes that transactions have created in this tree.
    pub fn ttl_nodes_created(&self) -> u64 {
        self.ttls_created
    }

    /// The number of TTL nodes that transactions have deleted from this tree.
    pub fn ttl_nodes_deleted(&self) -> u64 {
        self.ttls_deleted
    }

    /// Returns the paths of a session's ephemeral nodes. The order is unspecified, but identical on
    /// servers that applied the same transactions to the same tree.
    pub fn ephemerals(&self, session: i64) -> impl Iterator<Item = String> + '_ {
        self.ephemeral_nodes(session).map(|node| node.path())
    }

    /// Returns the nodes of [`Tree::ephemerals`].
    pub fn ephemeral_nodes(&self, session: i64) -> impl Iterator<Item = NodeRef<'_>> {
        let ids = self.ephemerals.get(&session);
        ids.into_iter().flatten().map(|&id| self.node(id))
    }

    /// Returns the number of a session's ephemeral nodes.
    pub fn ephemeral_count_of(&self, session: i64) -> usize {
        self.ephemerals.get(&session).map_or(0, |ids| ids.len())
    }

    /// Returns each of [`Tree::ephemeral_sessions`] with the number of its nodes.
    pub fn ephemeral_counts(&self) -> impl Iterator<Item = (i64, usize)> {
        self.ephemerals
            .iter()
            .map(|(&session, ids)| (session, ids.len()))
    }

    /// Returns the sessions that own or have owned ephemeral nodes, as listed by `dump`.
    pub fn ephemeral_sessions(&self) -> impl Iterator<Item = i64> + '_ {
        self.ephemerals.keys().copied()
    }

    /// Returns the sessions and their timeouts in milliseconds.
    pub fn sessions(&self) -> &BTreeMap<i64, i32> {
        &self.sessions
    }

    /// Returns the sessions that own ephemeral nodes but are missing from the session table. After
    /// recovery, a standalone server or leader closes them with
    /// [`Tree::kill_session`](crate::apply).
    pub fn orphan_sessions(&self) -> Vec<i64> {
        let owners = self.ephemerals.keys().copied();
        owners
            .filter(|id| !self.sessions.contains_key(id))
            .collect()
    }

    /// Returns all nodes, ordered by the last change to their data or children, newest first.
    pub fn by_last_change(&self) -> impl Iterator<Item = NodeRef<'_>> {
        let ids = (0..self.nodes.end()).filter(|&id| !self.nodes[id].payload.is_vacant());
        let mut heap: BinaryHeap<(i64, NodeId)> = ids
            .map(|id| (self.nodes[id].mzxid.max(self.nodes[id].pzxid), id))
            .collect();
        std::iter::from_fn(move || heap.pop().map(|(_, id)| self.node(id)))
    }

    /// Returns the paths of childless container and TTL nodes that are due for removal at `now_ms`.
    ///
    /// A container is due if it has had a child, or has been unused for longer than a non-zero
    /// `max_never_used_ms`. A TTL node is due once its TTL has expired. This scans every container
    /// and TTL node.
    pub fn reap_candidates(&self, now_ms: i64, max_never_used_ms: i64) -> Vec<String> {
        (self.containers.iter().chain(&self.ttls))
            .filter(|&&id| self.is_reapable(id, now_ms, max_never_used_ms))
            .map(|&id| self.path_of(id))
            .collect()
    }

    pub(crate) fn node(&self, id: NodeId) -> NodeRef<'_> {
        NodeRef {
            tree: self,
            node: &self.nodes[id],
            id,
        }
    }

    #[inline]
    pub(crate) fn find(&self, path: &str) -> Option<NodeId> {
        if path.is_empty() || path == "/" {
            return Some(ROOT);
        }
        self.find_hashed(path, self.index.hash(path))
    }

    /// Looks up a path other than the root, given its precomputed hash.
    pub(crate) fn find_hashed(&self, path: &str, hash: PathHash) -> Option<NodeId> {
        let is_match = |id| self.nodes[id].tag == hash.tag() && self.is_at(id, path);
        self.index.find(hash, is_match)
    }

    /// Looks up a parent by the part of a path before its last slash. Here only `""` is the root.
    pub(crate) fn find_dir(&self, dir: &str) -> Option<NodeId> {
        if dir == "/" { None } else { self.find(dir) }
    }

    /// Returns whether `path` is the node's path. Names contain no slash, so matching the suffix
    /// avoids searching for the last one.
    #[inline]
    pub(crate) fn is_at(&self, id: NodeId, path: &str) -> bool {
        let node = &self.nodes[id];
        let rest = path
            .as_bytes()
            .strip_suffix(self.payloads.name(node.payload));
        let dir = rest.and_then(|rest| rest.strip_suffix(b"/"));
        dir == Some(self.dir_path(node.parent).as_bytes())
    }

    /// Returns the path of a node that has children.
    #[inline]
    pub(crate) fn dir_path(&self, id: NodeId) -> &str {
        match self.nodes[id].ext {
            NONE => "",
            ext => &self.exts[ext].path,
        }
    }

    pub(crate) fn path_of(&self, id: NodeId) -> String {
        let mut path = String::new();
        self.append_path(id, &mut path);
        path
    }

    #[inline]
    pub(crate) fn append_path(&self, id: NodeId, to: &mut String) {
        if id == ROOT {
            return to.push('/');
        }
        let (dir, name) = (self.dir_path(self.nodes[id].parent), text(self.name_of(id)));
        to.reserve(dir.len() + 1 + name.len());
        to.push_str(dir);
        to.push('/');
        to.push_str(name);
    }

    #[inline]
    pub(crate) fn name_of(&self, id: NodeId) -> &[u8] {
        self.payloads.name(self.nodes[id].payload)
    }

    #[inline]
    pub(crate) fn data_of(&self, id: NodeId) -> Option<&[u8]> {
        self.payloads.view(self.nodes[id].payload).data
    }

    /// Returns the data length, or 0 for null data.
    #[inline]
    pub(crate) fn data_len_of(&self, id: NodeId) -> usize {
        self.payloads.data_len(self.nodes[id].payload)
    }

    /// Replaces a node's data without updating its version or the digest. Returns the old length.
    pub(crate) fn put_data(&mut self, id: NodeId, data: Option<&[u8]>) -> usize {
        let (before, payload, moved) = self.payloads.set_data(id, self.nodes[id].payload, data);
        self.nodes[id].payload = payload;
        self.apply_move(moved);
        before
    }

    fn apply_move(&mut self, moved: Option<RelocatedPayload>) {
        if let Some(moved) = moved {
            moved.apply(&mut self.nodes[moved.owner].payload);
        }
    }

    #[inline]
    pub(crate) fn children_of(&self, id: NodeId) -> &[NodeId] {
        match self.nodes[id].ext {
            NONE => &[],
            ext => &self.exts[ext].children,
        }
    }

    #[inline]
    pub(crate) fn owner_of(&self, id: NodeId) -> i64 {
        match self.nodes[id].ext {
            NONE => 0,
            ext => self.exts[ext].owner,
        }
    }

    pub(crate) fn class(&self, owner: i64) -> EphemeralType {
        EphemeralType::of(owner, self.options.extended_types, self.options.emulate353)
    }

    #[inline]
    pub(crate) fn class_of(&self, id: NodeId) -> EphemeralType {
        self.class(self.owner_of(id))
    }

    #[inline]
    pub(crate) fn persisted(&self, id: NodeId) -> StatPersisted {
        let node = &self.nodes[id];
        StatPersisted {
            czxid: node.czxid,
            mzxid: node.mzxid,
            ctime: node.ctime,
            mtime: node.mtime,
            version: node.version,
            cversion: node.cversion,
            aversion: node.aversion,
            ephemeral_owner: self.owner_of(id),
            pzxid: node.pzxid,
        }
    }

    /// Visits a node and all its descendants, parents first.
    pub(crate) fn for_each_in_subtree(&self, top: NodeId, mut visit: impl FnMut(NodeId)) {
        let mut open = vec![top];
        while let Some(id) = open.pop() {
            visit(id);
            open.extend_from_slice(self.children_of(id));
        }
    }

    /// Returns a node's contribution to the tree digest.
    #[inline]
    pub(crate) fn digest_of(&self, id: NodeId) -> u64 {
        if self.options.digest_enabled {
            u64::from(self.payloads.digest(self.nodes[id].payload))
        } else {
            self.compute_digest(id)
        }
    }

    fn compute_digest(&self, id: NodeId) -> u64 {
        let node = &self.nodes[id];
        let stat = self.persisted(id);
        if id == ROOT {
            return node_digest("", self.data_of(id), &stat);
        }
        let name_and_data = self.payloads.name_and_data(node.payload);
        child_digest(self.dir_path(node.parent), name_and_data, &stat)
    }

    pub(crate) fn add_digest(&mut self, id: NodeId) {
        if self.options.digest_enabled {
            self.store_digest(id, self.compute_digest(id));
        }
    }

    #[inline]
    pub(crate) fn store_digest(&mut self, id: NodeId, digest: u64) {
        self.payloads
            .set_digest(self.nodes[id].payload, digest as u32);
        self.digest = self.digest.wrapping_add(digest);
    }

    fn subtract_digest(&mut self, id: NodeId) {
        if self.options.digest_enabled {
            self.digest = self.digest.wrapping_sub(self.digest_of(id));
        }
    }

    /// Must be called before any change to a node's persisted state, and [`Tree::changed`] after
    /// it.
    pub(crate) fn before_change(&mut self, id: NodeId) {
        self.save_for_walks(id);
        self.subtract_digest(id);
    }

    pub(crate) fn changed(&mut self, id: NodeId) {
        self.add_digest(id);
    }

    /// Changes only a node's stat. The cost is independent of the data length.
    pub(crate) fn update_stat(&mut self, id: NodeId, change: impl FnOnce(&mut Node)) {
        self.save_for_walks(id);
        let old = self.persisted(id);
        change(&mut self.nodes[id]);
        let node = &self.nodes[id];
        if !self.options.digest_enabled || id != ROOT && is_internal_dir(self.dir_path(node.parent))
        {
            return;
        }
        let before = self.digest_of(id);
        let after = with_new_stat(before, &old, &self.persisted(id));
        self.payloads.set_digest(node.payload, after as u32);
        self.digest = self.digest.wrapping_sub(before).wrapping_add(after);
    }

    /// Adds a node. Its parent must exist, and its path must not.
    pub(crate) fn attach(
        &mut self,
        position: InsertPosition<'_>,
        data: Option<&[u8]>,
        acl: AclId,
        stat: &StatPersisted,
    ) -> NodeId {
        let id = self.link(position, data, acl, stat);
        let nodes = &self.nodes;
        self.index.insert(position.hash, id, |id| nodes[id].tag);
        self.count_descendants(position.parent, 1);
        self.add_digest(id);
        id
    }

    /// Adds a node to its parent. The caller updates the index, the descendant counts and the digest.
    #[inline]
    pub(crate) fn link(
        &mut self,
        position: InsertPosition<'_>,
        data: Option<&[u8]>,
        acl: AclId,
        stat: &StatPersisted,
    ) -> NodeId {
        let InsertPosition {
            parent,
            path,
            name,
            hash,
        } = position;
        let dir = self.ext_for_children(parent);
        let pos = u32::try_from(self.exts[dir].children.len()).expect("fewer than 2^32 nodes");
        let ext = match stat.ephemeral_owner {
            0 => NONE,
            owner => self.exts.insert(NodeExtension {
                owner,
                ..NodeExtension::default()
            }),
        };
        let id = self.nodes.insert(Node {
            czxid: stat.czxid,
            mzxid: stat.mzxid,
            pzxid: stat.pzxid,
            ctime: stat.ctime,
            mtime: stat.mtime,
            version: stat.version,
            cversion: stat.cversion,
            aversion: stat.aversion,
            acl: self.acls.add_use(acl),
            parent,
            pos,
            ext,
            tag: hash.tag(),
            payload: Payload::default(),
        });
        self.nodes[id].payload = self.payloads.add(id, name.as_bytes(), data);
        self.walks.mark_created(id);
        self.track_counter(id);
        self.exts[dir].children.push(id);
        self.after_link(parent, id, pos as usize + 1);
        self.count += 1;
        self.data_size += (utf16_len(path) + data.map_or(0, <[u8]>::len)) as i64;
        match self.class(stat.ephemeral_owner) {
            EphemeralType::Void | EphemeralType::Illegal => {}
            EphemeralType::Container => drop(self.containers.insert(id)),
            EphemeralType::Ttl(_) => drop(self.ttls.insert(id)),
            EphemeralType::Ephemeral(session) => {
                self.ephemerals.entry(session).or_default().insert(id);
                self.ephemeral_count += 1;
            }
        }
        id
    }

    /// Removes a leaf node. Its ACL stays readable until the next transaction.
    pub(crate) fn detach(&mut self, id: NodeId, path: &str, hash: PathHash) {
        assert!(
            id != ROOT && self.children_of(id).is_empty(),
            "only leaves go"
        );
        self.before_change(id);
        match self.class_of(id) {
            EphemeralType::Void | EphemeralType::Illegal => {}
            EphemeralType::Container => drop(self.containers.remove(&id)),
            EphemeralType::Ttl(_) => self.ttls_deleted += u64::from(self.ttls.remove(&id)),
            EphemeralType::Ephemeral(session) => {
                if let Some(ids) = self.ephemerals.get_mut(&session) {
                    ids.remove(&id);
                }
                self.ephemeral_count -= 1;
            }
        }
        self.before_unlink(id);
        self.index.remove(hash, id);
        self.high_counters.remove(&id);
        let data_len = self.data_len_of(id);
        let node = self.nodes.remove(id);
        let moved = self.payloads.remove(node.payload);
        self.apply_move(moved);
        if node.ext != NONE {
            self.exts.remove(node.ext);
        }
        self.acls.release(node.acl);
        self.count -= 1;
        self.count_descendants(node.parent, -1);
        self.data_size -= (utf16_len(path) + data_len) as i64;
        self.unlink_child(node.parent, node.pos);
    }

    /// Returns the extension of a node that is about to get a child, creating it if necessary.
    fn ext_for_children(&mut self, id: NodeId) -> u32 {
        let mut ext = self.nodes[id].ext;
        if ext == NONE {
            ext = self.exts.insert(NodeExtension::default());
            self.nodes[id].ext = ext;
        }
        if self.exts[ext].path.is_empty() && id != ROOT {
            self.exts[ext].path = self.path_of(id).into();
            self.dir_path_bytes += allocated(self.exts[ext].path.len());
        }
        ext
    }

    fn unlink_child(&mut self, parent: NodeId, pos: u32) {
        let ext = self.nodes[parent].ext;
        let children = &mut self.exts[ext].children;
        children.swap_remove(pos as usize);
        if let Some(&moved) = children.get(pos as usize) {
            self.nodes[moved].pos = pos;
        } else if children.is_empty() {
            self.dir_path_bytes -= allocated(self.exts[ext].path.len());
            if self.exts[ext].owner == 0 {
                self.exts.remove(ext);
                self.nodes[parent].ext = NONE;
            } else {
                self.exts[ext].path = Box::default();
                self.exts[ext].children = Vec::new();
            }
        } else if children.capacity() > 64 && children.len() < children.capacity() / 4 {
            let half = children.capacity() / 2;
            children.shrink_to(half);
        }
    }

    /// Like [`forget`], for a node's data only. The tree's digest and size are then meaningless.
    pub fn forget_data(&mut self, path: &str) {
        if let Some(id) = self.find(path) {
            self.put_data(id, None);
        }
    }
}

/// The position at which a new node is inserted.
#[derive(Clone, Copy)]
pub(crate) struct InsertPosition<'p> {
    pub(crate) parent: NodeId,
    pub(crate) path: &'p str,
    /// The last component of the path.
    pub(crate) name: &'p str,
    pub(crate) hash: PathHash,
}

/// A read-only reference to a node.
#[derive(Debug, Clone, Copy)]
pub struct NodeRef<'t> {
    pub(crate) tree: &'t Tree,
    node: &'t Node,
    pub(crate) id: NodeId,
}

impl<'t> NodeRef<'t> {
    /// Returns the data, or `None` if it is null.
    ///
    /// The replicated policy has password hashes, so it reads as empty.
    #[inline]
    pub fn data(&self) -> Option<&'t [u8]> {
        match self.stored_data() {
            Some(data) if data.starts_with(POLICY_MAGIC) && self.is_policy() => Some(&[]),
            data => data,
        }
    }

    #[cold]
    fn is_policy(&self) -> bool {
        is_policy(&self.path())
    }

    /// The node's data, even if it is the policy.
    #[inline]
    pub fn stored_data(&self) -> Option<&'t [u8]> {
        self.tree.data_of(self.id)
    }

    /// Returns the data length, or 0 for null data.
    pub fn data_len(&self) -> usize {
        self.tree.data_len_of(self.id)
    }

    /// Returns the stat as clients see it.
    pub fn stat(&self) -> Stat {
        let children = self.child_count() as i32;
        Stat {
            czxid: self.node.czxid,
            mzxid: self.node.mzxid,
            ctime: self.node.ctime,
            mtime: self.node.mtime,
            version: self.node.version,
            cversion: client_cversion(self.node.cversion, children),
            aversion: self.node.aversion,
            ephemeral_owner: self.owner_class().session(),
            data_length: self.tree.data_len_of(self.id) as i32,
            num_children: children,
            pzxid: self.node.pzxid,
        }
    }

    /// Appends the encoded [`NodeRef::stat`] to `out`.
    pub fn write_stat(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.stat().bytes());
    }

    /// Returns the stat as it is stored on disk.
    #[inline]
    pub fn persisted(&self) -> StatPersisted {
        self.tree.persisted(self.id)
    }

    /// Returns the ID of the node's ACL; see [`Tree::acl`].
    pub fn acl(&self) -> AclId {
        self.node.acl
    }

    /// Returns the number of children.
    #[inline]
    pub fn child_count(&self) -> usize {
        self.tree.children_of(self.id).len()
    }

    /// Returns the names of the children, in unspecified order.
    pub fn children(&self) -> impl ExactSizeIterator<Item = &'t str> + use<'t> {
        let tree = self.tree;
        let ids = tree.children_of(self.id).iter();
        ids.map(move |&id| text(tree.name_of(id)))
    }

    /// Returns the names of the children as bytes, which avoids validating each as UTF-8.
    pub fn children_bytes(&self) -> impl ExactSizeIterator<Item = &'t [u8]> + use<'t> {
        let tree = self.tree;
        let ids = tree.children_of(self.id).iter();
        ids.map(move |&id| tree.name_of(id))
    }

    /// Returns the children and their names in unspecified order, skipping the first `skipped` in
    /// constant time.
    pub fn child_nodes(
        &self,
        skipped: usize,
    ) -> impl ExactSizeIterator<Item = (&'t str, NodeRef<'t>)> + use<'t> {
        let tree = self.tree;
        let ids = tree.children_of(self.id).get(skipped..);
        let ids = ids.unwrap_or_default().iter();
        ids.map(move |&id| (text(tree.name_of(id)), tree.node(id)))
    }

    /// Returns the node's lifetime class.
    pub fn owner_class(&self) -> EphemeralType {
        self.tree.class_of(self.id)
    }

    /// Returns the full path.
    pub fn path(&self) -> String {
        self.tree.path_of(self.id)
    }

    /// Returns the time of the last data change, as Unix time in milliseconds.
    pub fn mtime(&self) -> i64 {
        self.node.mtime
    }

    /// Returns the zxid of the last data change.
    pub fn mzxid(&self) -> i64 {
        self.node.mzxid
    }

    /// Returns the zxid of the last creation or deletion of a child.
    pub fn pzxid(&self) -> i64 {
        self.node.pzxid
    }

    /// Returns the node's contribution to the tree digest, even if digests are disabled.
    pub fn digest(&self) -> u64 {
        self.tree.digest_of(self.id)
    }
}

/// Computes the cversion that clients see, child creations plus deletions, from the creations and
/// the current child count (`DataNode.copyStat` in Java). It starts out negative for nodes with
/// built-in children.
pub fn client_cversion(creates: i32, children: i32) -> i32 {
    creates.wrapping_mul(2).wrapping_sub(children)
}

/// Converts a stored name to a string. Names come from paths, so they are valid UTF-8.
pub(crate) fn text(name: &[u8]) -> &str {
    std::str::from_utf8(name).expect("a name is a part of a path, which is text")
}

/// Returns the length in UTF-16 code units, which is how Java measures strings.
fn utf16_len(text: &str) -> usize {
    if text.is_ascii() {
        return text.len();
    }
    let starts = text.bytes().filter(|b| b & 0xC0 != 0x80).count();
    starts + text.bytes().filter(|&b| b >= 0xF0).count()
}

impl Tree {
    /// The paths that have a quota, in order.
    pub fn quota_paths(&self) -> impl Iterator<Item = &str> {
        self.quotas.paths()
    }

    /// Grows whenever [`Tree::quota_paths`] may have changed.
    #[inline]
    pub fn quota_version(&self) -> u64 {
        self.quotas.version
    }
}
