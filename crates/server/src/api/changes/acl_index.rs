//! Tracks ACLs and ephemeral owners at a log position, to derive and filter change events.

use super::cursor::Cursor;
use super::error::StreamError;
use super::restrictions::{ReadRestrictions, RestrictedAcl, may_read};
use crate::api::second_tree;
use crate::api::visibility::ReadPermissions;
use anyhow::anyhow;
use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, Hash, Hasher, RandomState};
use std::sync::{Arc, LazyLock};
use zooid_history::{EffectKind, EphemeralOwners, NodeEffect, NodeMode, SizeLimit, effects, parts};
use zooid_model::api::changes::ChangeKind;
use zooid_node::recover::Recovery;
use zooid_node::{ServerState, Settings};
use zooid_proto::path;
use zooid_proto::records::{Acl, Stat, perms};
use zooid_proto::txn::{LogEntry, TxnHeader};
use zooid_store::recover::RecoveryTarget as _;
use zooid_store::snapshot::{SnapshotMeta, SnapshotNode, SnapshotSink};
use zooid_tree::Tree;
use zooid_tree::owner::EphemeralType;

/// The size limit of the second tree, which supplies previous values.
const MAX_NODES: usize = 1_000_000;

/// The size of the second tree that can be built now.
pub(super) fn size_limit(shared: &ServerState) -> SizeLimit {
    second_tree::limit_now(shared, MAX_NODES)
}

/// The number of ACLs kept for deduplication. Most nodes share one of a few.
const RECENT_ACLS: usize = 32;

/// The previous values that the events of one transaction may carry, in bytes of JSON. A multi or the end of a
/// session can remove any amount of data.
const MAX_BEFORE_BYTES: usize = 16 << 20;

/// A change of one node.
#[derive(Debug)]
pub(super) struct Change {
    pub(super) cursor: Cursor,
    pub(super) kind: ChangeKind,
    pub(super) path: Box<str>,
    /// The index of the operation within a multi.
    pub(super) part: usize,
    /// The node's ACL after the change or, for a delete, before it.
    pub(super) node: RestrictedAcl,
    /// The ACL that a `setACL` replaced. For other changes it equals `node`.
    pub(super) previous_acl: RestrictedAcl,
    /// The ancestors that not everyone could list, each with the length of its path. Of neighbors with the same ACL only
    /// the deepest is kept.
    pub(super) ancestors: Vec<(usize, RestrictedAcl)>,
    /// The previous state, if the index has a tree.
    pub(super) before: Option<Box<PreviousNodeState>>,
}

/// A node before a change.
#[derive(Debug)]
pub(super) struct PreviousNodeState {
    pub(super) stat: Stat,
    pub(super) data: Option<Box<[u8]>>,
    /// Set if `data` was left out because of [`MAX_BEFORE_BYTES`].
    pub(super) is_data_omitted: bool,
    /// Set if the change replaced it.
    pub(super) acl: Option<Vec<Acl<'static>>>,
}

pub(super) struct AclIndex {
    /// Determines which owners are sessions.
    settings: Settings,
    /// The ACLs that do not let everyone read, by path hash.
    restricted: HashMap<u64, Arc<[Acl<'static>]>>,
    recent: Vec<Arc<[Acl<'static>]>>,
    /// The owners of ephemeral nodes, by path hash.
    owners: HashMap<u64, i64>,
    ephemerals: HashMap<i64, BTreeSet<Box<str>>>,
    tree: Option<Tree>,
    /// Set only in the ring's index, which follows the present.
    pub(super) restrictions: Option<ReadRestrictions>,
}

impl AclIndex {
    /// Builds the index from the snapshot that `read` streams. Also returns the zxid from which the index is exact,
    /// because Java's snapshots are fuzzy. With `tree_limit`, the index has a second tree.
    pub(super) fn load(
        settings: &Settings,
        zxid: i64,
        tree_limit: Option<SizeLimit>,
        read: impl FnOnce(&mut dyn SnapshotSink) -> anyhow::Result<SnapshotMeta>,
    ) -> Result<(AclIndex, i64), StreamError> {
        let mut settings = settings.clone();
        settings.digest = false;
        let mut loading = AclIndexLoader {
            lists: HashMap::new(),
            tree: tree_limit.map(|_| Recovery::new(&settings, |_| {})),
            index: AclIndex {
                settings,
                restricted: HashMap::new(),
                recent: Vec::new(),
                owners: HashMap::new(),
                ephemerals: HashMap::new(),
                tree: None,
                restrictions: None,
            },
        };
        if let (Some(tree), Some(SizeLimit { nodes, bytes })) = (&mut loading.tree, tree_limit) {
            tree.limit(nodes, bytes);
            tree.begin();
        }
        let meta = match read(&mut loading) {
            Err(_) if loading.tree.as_ref().is_some_and(Recovery::is_too_large) => {
                return Err(StreamError::TooLarge);
            }
            meta => meta?,
        };
        let mut index = loading.index;
        if let Some(mut tree) = loading.tree {
            let ended = tree.end_snapshot(zxid, &meta);
            ended.map_err(|error| anyhow!(error))?;
            index.tree = Some(tree.finish_exact()?);
        }
        Ok((index, meta.end_of_window(zxid)))
    }

    /// Whether everyone may read every node, and no deleted node was restricted.
    pub(super) fn is_open(&self) -> bool {
        self.restricted.is_empty()
            && self
                .restrictions
                .as_ref()
                .is_none_or(ReadRestrictions::is_empty)
    }

    /// Whether the second tree, if there is one, has stayed within its limit.
    pub(super) fn is_within_limit(&self) -> bool {
        self.tree
            .as_ref()
            .is_none_or(|tree| second_tree::limit(MAX_NODES).allows(tree))
    }

    /// Whether the ACLs that a path has had since `zxid` still let the caller see a change of that time.
    pub(super) fn still_allows(
        &self,
        hash: u64,
        zxid: i64,
        visibility: &ReadPermissions<'_>,
    ) -> bool {
        let mut restrictions = self.restrictions.iter();
        may_read(visibility, &self.list(hash))
            && restrictions.all(|all| all.allow(hash, zxid, visibility))
    }

    /// Applies a transaction, and appends what it changed, in order.
    pub(super) fn apply(&mut self, entry: &LogEntry<'_>, changes: &mut Vec<Change>) {
        let first = changes.len();
        let mut budget = MAX_BEFORE_BYTES;
        let mut effects = effects(entry, self).peekable();
        // The tree advances one operation at a time, so each part of a multi sees the previous part's result.
        for (part, txn) in parts(&entry.txn).iter().enumerate() {
            while let Some(effect) = effects.next_if(|effect| effect.part == part) {
                changes.push(self.apply_effect(&entry.header, &effect, &mut budget));
            }
            if let Some(tree) = &mut self.tree {
                tree.apply(&entry.header, txn, &mut ());
            }
        }
        let own = &mut changes[first..];
        let count = own.len();
        for (index, change) in own.iter_mut().enumerate() {
            change.cursor = Cursor::at(entry.header.zxid, index, count);
        }
    }

    fn apply_effect(
        &mut self,
        header: &TxnHeader,
        effect: &NodeEffect<'_>,
        budget: &mut usize,
    ) -> Change {
        let (part, path) = (effect.part, &*effect.path);
        let kind = match effect.kind {
            EffectKind::Create { acl, mode, .. } => {
                self.put(
                    path,
                    acl,
                    (mode == NodeMode::Ephemeral).then_some(header.client_id),
                );
                ChangeKind::Create
            }
            EffectKind::SetAcl { acl, .. } => {
                let (hash, list) = (path_hash(path), self.shared(acl));
                if let Some(restrictions) = &mut self.restrictions {
                    restrictions.set_acl(hash, header.zxid, list.clone());
                }
                let previous_acl = self.list(hash);
                self.set_acl_of(hash, list);
                return Change {
                    previous_acl,
                    ..self.change(part, ChangeKind::Acl, path, budget)
                };
            }
            EffectKind::SetData { .. } => ChangeKind::Set,
            EffectKind::Delete => {
                // A deletion is filtered by the ACL that the node had until then.
                let change = self.change(part, ChangeKind::Delete, path, budget);
                self.remove(path);
                return change;
            }
        };
        self.change(part, kind, path, budget)
    }

    fn change(&self, part: usize, kind: ChangeKind, path: &str, budget: &mut usize) -> Change {
        let node = self
            .tree
            .as_ref()
            .and_then(|tree| Some((tree, tree.get(path)?)));
        let before = node.map(|(tree, node)| {
            let left = budget.checked_sub(node.data().map_or(0, json_bytes));
            *budget = left.unwrap_or(*budget);
            Box::new(PreviousNodeState {
                stat: node.stat(),
                data: left.and(node.data()).map(Into::into),
                is_data_omitted: left.is_none(),
                acl: (kind == ChangeKind::Acl).then(|| tree.acl(node.acl()).to_vec()),
            })
        });
        let (mut node, mut ancestors) = (None, Vec::<(usize, RestrictedAcl)>::new());
        if !self.restricted.is_empty() {
            for (length, hash) in path_hashes(path) {
                node = self.list(hash);
                if let Some(acl) = node.as_ref().filter(|_| length < path.len()) {
                    ancestors.pop_if(|(_, above)| {
                        above.as_ref().is_some_and(|above| Arc::ptr_eq(above, acl))
                    });
                    ancestors.push((length, node.clone()));
                }
            }
        }
        Change {
            cursor: Cursor::end_of(0),
            kind,
            path: path.into(),
            part,
            previous_acl: node.clone(),
            node,
            ancestors,
            before,
        }
    }

    fn list(&self, hash: u64) -> RestrictedAcl {
        self.restricted.get(&hash).cloned()
    }

    fn set_acl_of(&mut self, hash: u64, list: RestrictedAcl) {
        match list {
            Some(list) => drop(self.restricted.insert(hash, list)),
            None => drop(self.restricted.remove(&hash)),
        }
    }

    fn put(&mut self, path: &str, acl: &[Acl<'_>], session: Option<i64>) {
        let hash = path_hash(path);
        let list = self.shared(acl);
        self.set_acl_of(hash, list);
        if let Some(restrictions) = &mut self.restrictions {
            restrictions.create(hash);
        }
        if let Some(session) = session {
            self.owners.insert(hash, session);
            let own = self.ephemerals.entry(session).or_default();
            own.insert(path.into());
        }
    }

    fn remove(&mut self, path: &str) {
        let hash = path_hash(path);
        self.restricted.remove(&hash);
        if let Some(session) = self.owners.remove(&hash)
            && let Some(own) = self.ephemerals.get_mut(&session)
        {
            own.remove(path);
            if own.is_empty() {
                self.ephemerals.remove(&session);
            }
        }
    }

    /// Returns the shared copy of an ACL, or `None` if it lets everyone read.
    fn shared(&mut self, acl: &[Acl<'_>]) -> RestrictedAcl {
        if is_open(acl) {
            return None;
        }
        if let Some(at) = self.recent.iter().position(|own| is_same(own, acl)) {
            self.recent.swap(0, at);
            return Some(self.recent[0].clone());
        }
        let own = acl.iter().cloned().map(zooid_proto::Jute::into_owned);
        let own: Arc<[Acl<'static>]> = own.collect();
        self.recent.truncate(RECENT_ACLS - 1);
        self.recent.insert(0, own.clone());
        Some(own)
    }
}

impl EphemeralOwners for AclIndex {
    fn paths_of(&self, session: i64) -> Vec<String> {
        let paths = self.ephemerals.get(&session).into_iter().flatten();
        paths.map(|path| path.to_string()).collect()
    }

    fn has_listed(&self, session: i64, path: &str) -> bool {
        self.owners.get(&path_hash(path)) == Some(&session)
    }
}

/// Roughly the length of data in JSON, where a control character takes six bytes.
fn json_bytes(data: &[u8]) -> usize {
    data.len() + 5 * data.iter().filter(|byte| **byte < b' ').count()
}

static PATH_HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

fn names(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|name| !name.is_empty())
}

/// The key of a path. It is computed name by name, so that [`path_hashes`] takes linear time.
pub(crate) fn path_hash(path: &str) -> u64 {
    let mut hasher = PATH_HASHER.build_hasher();
    names(path).for_each(|name| name.hash(&mut hasher));
    hasher.finish()
}

/// The path length and the key of each node from the root down to `path`.
pub(super) fn path_hashes(path: &str) -> impl Iterator<Item = (usize, u64)> {
    let (mut hasher, mut length) = (PATH_HASHER.build_hasher(), 0);
    let root = (1, hasher.finish());
    std::iter::once(root).chain(names(path).map(move |name| {
        name.hash(&mut hasher);
        length += 1 + name.len();
        (length, hasher.finish())
    }))
}

/// The node whose children include this path. The root counts as its own parent.
pub(super) fn parent(path: &str) -> &str {
    path::parent(path).unwrap_or("/")
}

fn is_open(acl: &[Acl<'_>]) -> bool {
    let reads = |entry: &Acl<'_>| {
        entry.perms & perms::READ != 0
            && (entry.id.scheme(), entry.id.name()) == ("world", "anyone")
    };
    acl.is_empty() || acl.iter().any(reads)
}

fn is_same(own: &[Acl<'static>], acl: &[Acl<'_>]) -> bool {
    fn shorter<'s, 'a>(list: &'s [Acl<'static>]) -> &'s [Acl<'a>] {
        list
    }
    shorter(own) == acl
}

/// Builds the index from snapshot records.
struct AclIndexLoader {
    index: AclIndex,
    lists: HashMap<i64, RestrictedAcl>,
    tree: Option<Recovery<'static>>,
}

impl SnapshotSink for AclIndexLoader {
    fn session(&mut self, id: i64, timeout_ms: i32) -> Result<(), String> {
        let tree = self.tree.as_mut();
        tree.map_or(Ok(()), |tree| tree.session(id, timeout_ms))
    }

    fn acl(&mut self, id: i64, acl: &[Acl<'_>]) -> Result<(), String> {
        let list = self.index.shared(acl);
        self.lists.insert(id, list);
        let tree = self.tree.as_mut();
        tree.map_or(Ok(()), |tree| tree.acl(id, acl))
    }

    fn node(&mut self, node: &SnapshotNode<'_>) -> Result<(), String> {
        let path = if node.path.is_empty() {
            "/"
        } else {
            &node.path
        };
        let list = match self.lists.get(&node.acl_id) {
            Some(list) => list.clone(),
            None if node.acl_id == -1 => None,
            // A fuzzy snapshot may omit the ACL, and a later transaction supplies it. Deny access until then.
            None => self.index.shared(&[Acl::new(0, "world", "anyone")]),
        };
        let index = &mut self.index;
        if list.is_some() {
            let hash = path_hash(path);
            index.set_acl_of(hash, list);
        }
        let (owner, settings) = (node.stat.ephemeral_owner, &index.settings);
        let class = EphemeralType::of(owner, settings.extended_types, settings.emulate353);
        if let EphemeralType::Ephemeral(session) = class {
            let hash = path_hash(path);
            index.owners.insert(hash, session);
            let own = index.ephemerals.entry(session).or_default();
            own.insert(path.into());
        }
        let tree = self.tree.as_mut();
        tree.map_or(Ok(()), |tree| tree.node(node))
    }
}
