//! Applies transactions to the tree, both live and during replay (`DataTree.processTxn` in Java).
//!
//! The server that created a transaction has already validated it, so versions, permissions and
//! children are not checked here. Replay must be tolerant, however: a fuzzy snapshot may already
//! include some effects of later transactions, and reapplying them must produce the same tree.

use crate::acl::AclId;
use crate::arena::NodeId;
use crate::index::PathHash;
use crate::index::split;
use crate::owner::{CONTAINER_OWNER, ttl_owner};
use crate::tree::{InsertPosition, Tree};
use std::borrow::Cow;
use zooid_proto::path::CONFIG;
use zooid_proto::records::{Acl, Stat, StatPersisted};
use zooid_proto::txn::{SetDataTxn, Txn, TxnHeader};
use zooid_proto::{Buf, ErrorCode};

/// The nodes of a closing session whose index entries are prefetched together.
const CLOSE_BATCH: usize = 64;

/// The kind of change to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeKind {
    /// The node was created.
    Created,
    /// The node was deleted.
    Deleted,
    /// The node's data was replaced.
    DataChanged,
}

/// A change that may trigger watches. Changes are reported in the order in which they occur, and
/// their ACL IDs are valid until the next transaction is applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change<'p> {
    /// The kind of change.
    pub kind: ChangeKind,
    /// The path of the changed node.
    pub path: Cow<'p, str>,
    /// The node's ACL; for a deleted node, its ACL at the time of deletion.
    pub acl: AclId,
    /// The parent's ACL. It is the open ACL for data changes, which trigger no child watch.
    pub parent_acl: AclId,
    /// The zxid of the transaction.
    pub zxid: i64,
}

/// Receives changes while a transaction is applied.
pub trait ChangeListener {
    /// Records one change.
    fn change(&mut self, change: Change<'_>);
}

impl ChangeListener for Vec<Change<'static>> {
    fn change(&mut self, change: Change<'_>) {
        self.push(Change {
            path: change.path.into_owned().into(),
            ..change
        });
    }
}

/// Discards changes when there are no watches, as during recovery.
impl ChangeListener for () {
    fn change(&mut self, _: Change<'_>) {}
}

/// The result of a transaction, from which the reply is built (`ProcessTxnResult` in Java).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TxnResult<'t> {
    /// The transaction type. It is -1 for every operation of a failed multi.
    pub kind: i32,
    /// 0, or the error code that explains why the transaction had no effect. Outside replay, this
    /// is the code carried by an error transaction.
    pub err: i32,
    /// The transaction's path, including the suffix of a sequential node.
    pub path: Option<&'t str>,
    /// The node's stat right after a create, `setData` or `setACL`.
    pub stat: Option<Stat>,
    /// The results of a multi's operations.
    pub multi: Vec<TxnResult<'t>>,
}

/// The header fields of the transaction being applied.
#[derive(Clone, Copy)]
struct TxnContext {
    zxid: i64,
    time_ms: i64,
    session: i64,
}

struct NewNode<'n> {
    path: &'n str,
    data: Option<&'n [u8]>,
    acl: Option<&'n [Acl<'n>]>,
    owner: i64,
    parent_cversion: i32,
    /// Whether to update the parent's cversion if the node already exists. Only a plain create
    /// does.
    corrects_parent: bool,
}

fn created_data<'t>(txn: &'t Txn<'_>) -> Option<&'t Buf<'t>> {
    match txn {
        Txn::Create(create) | Txn::Create2(create) => Some(&create.data),
        Txn::CreateContainer(create) => Some(&create.data),
        Txn::CreateTtl(create) => Some(&create.data),
        _ => None,
    }
}

impl Tree {
    /// Applies a transaction and reports its changes to `changes`. Invalidates the IDs of ACLs that
    /// the previous transaction left unused.
    pub fn apply<'t>(
        &mut self,
        header: &TxnHeader,
        txn: &'t Txn<'_>,
        changes: &mut impl ChangeListener,
    ) -> TxnResult<'t> {
        // Unused ACLs are freed only now, because the previous transaction's changes refer to them.
        self.acls.reclaim();
        self.walks.prune();
        let ctx = TxnContext {
            zxid: header.zxid,
            time_ms: header.time_ms,
            session: header.client_id,
        };
        let applied = self.apply_part(ctx, txn, changes);
        // Advance the zxid once, at the end: a snapshot named after it must include the entire
        // transaction.
        self.last_zxid = self.last_zxid.max(header.zxid);
        applied
    }

    /// Removes a session and its ephemeral nodes without a transaction. Recovery does this for
    /// owners that are missing from the session table. The parents' pzxid is raised to `zxid`.
    pub fn kill_session(&mut self, session: i64, zxid: i64, changes: &mut impl ChangeListener) {
        self.acls.reclaim();
        self.walks.prune();
        let ctx = TxnContext {
            zxid,
            time_ms: 0,
            session,
        };
        self.close_session(ctx, None::<std::iter::Empty<&str>>, changes);
    }

    /// Writes the ensemble configuration to `/zookeeper/config`. Each member does this locally at
    /// startup and after synchronisation. `config_version` is a zxid.
    pub fn set_config(&mut self, data: &[u8], config_version: i64, now_ms: i64) {
        let ctx = TxnContext {
            zxid: config_version,
            time_ms: now_ms,
            session: 0,
        };
        if let Some(id) = self.find(CONFIG) {
            self.replace_data(id, CONFIG, Some(data), -1, ctx);
        }
    }

    fn apply_part<'t>(
        &mut self,
        ctx: TxnContext,
        txn: &'t Txn<'_>,
        changes: &mut impl ChangeListener,
    ) -> TxnResult<'t> {
        let mut applied = TxnResult {
            kind: txn.kind(),
            path: txn.path(),
            ..TxnResult::default()
        };
        let result = match txn {
            Txn::Create(create) | Txn::Create2(create) => {
                let new = NewNode {
                    path: &create.path,
                    data: create.data.as_deref(),
                    acl: create.acl.as_deref(),
                    owner: if create.ephemeral { ctx.session } else { 0 },
                    parent_cversion: create.parent_cversion,
                    corrects_parent: matches!(txn, Txn::Create(_)),
                };
                self.create(ctx, new, changes)
            }
            Txn::CreateContainer(create) => {
                let new = NewNode {
                    path: &create.path,
                    data: create.data.as_deref(),
                    acl: create.acl.as_deref(),
                    owner: CONTAINER_OWNER,
                    parent_cversion: create.parent_cversion,
                    corrects_parent: false,
                };
                self.create(ctx, new, changes)
            }
            Txn::CreateTtl(create) => {
                let new = NewNode {
                    path: &create.path,
                    data: create.data.as_deref(),
                    acl: create.acl.as_deref(),
                    owner: ttl_owner(create.ttl_ms),
                    parent_cversion: create.parent_cversion,
                    corrects_parent: false,
                };
                self.create(ctx, new, changes)
            }
            Txn::Delete(delete) | Txn::DeleteContainer(delete) => {
                self.delete(ctx, &delete.path, changes).map(|()| None)
            }
            Txn::SetData(set) | Txn::Reconfig(set) => self.set_data(ctx, set, changes),
            Txn::SetAcl(set) => self.set_acl(&set.path, set.acl.as_deref(), set.version),
            Txn::CreateSession { timeout_ms } => {
                self.sessions.insert(ctx.session, *timeout_ms);
                Ok(None)
            }
            Txn::CloseSession { paths } => {
                let paths = paths.as_deref().map(|paths| paths.iter().flatten());
                self.close_session(ctx, paths.map(|paths| paths.map(AsRef::as_ref)), changes);
                Ok(None)
            }
            Txn::Check(_) => Ok(None),
            Txn::Error { err } => {
                applied.err = *err;
                Ok(None)
            }
            Txn::Multi(parts) => {
                self.multi(ctx, parts, changes, &mut applied);
                Ok(None)
            }
        };
        match result {
            Ok(id) => {
                applied.stat = id.map(|id| self.node(id).stat());
                // Creating a quota stats node immediately overwrites its data with a fresh count.
                // As in Java, the reply reports the length of the data that the client sent.
                if let (Some(stat), Some(data)) = (&mut applied.stat, created_data(txn)) {
                    stat.data_length = data.as_deref().map_or(0, <[u8]>::len) as i32;
                }
            }
            Err(err) => applied.err = err.code(),
        }
        applied
    }

    /// Applies a multi. If it contains an error, nothing is applied: operations before the first
    /// error report 0, and later ones report their own code or -2.
    fn multi<'t>(
        &mut self,
        ctx: TxnContext,
        parts: &'t [Txn<'_>],
        changes: &mut impl ChangeListener,
        applied: &mut TxnResult<'t>,
    ) {
        let is_error = |part: &Txn<'_>| matches!(part, Txn::Error { .. });
        // Look for an error before applying anything, since there is no rollback.
        let first_error = parts.iter().position(is_error);
        applied.multi.reserve_exact(parts.len());
        for (i, part) in parts.iter().enumerate() {
            self.prefetch_multi(i, parts[i..].iter().map(Txn::path));
            let result = match (first_error, part) {
                (None, Txn::Multi(_)) => TxnResult {
                    kind: part.kind(),
                    err: ErrorCode::BadArguments.code(),
                    ..TxnResult::default()
                },
                (None, _) => self.apply_part(ctx, part, changes),
                (Some(first), _) => TxnResult {
                    kind: zooid_proto::txn::kind::ERROR,
                    err: match part {
                        Txn::Error { err } => *err,
                        _ if i < first => 0,
                        _ => ErrorCode::RuntimeInconsistency.code(),
                    },
                    ..TxnResult::default()
                },
            };
            if applied.err == 0 {
                applied.err = result.err;
            }
            applied.multi.push(result);
        }
    }

    fn create(
        &mut self,
        ctx: TxnContext,
        new: NewNode<'_>,
        changes: &mut impl ChangeListener,
    ) -> Result<Option<NodeId>, ErrorCode> {
        let (dir, name) = split_below_root(new.path)?;
        let parent = self.find_dir(dir).ok_or(ErrorCode::NoNode)?;
        let hash = self.index.hash(new.path);
        if let Some(id) = self.find_hashed(new.path, hash) {
            // A fuzzy snapshot may contain the node but not the ACL that it references.
            self.replace_acl(id, new.acl);
            if new.corrects_parent {
                self.raise_cversion(parent, new.parent_cversion, ctx.zxid);
            }
            return Err(ErrorCode::NodeExists);
        }
        self.raise_cversion(parent, new.parent_cversion, ctx.zxid);
        let stat = StatPersisted {
            czxid: ctx.zxid,
            mzxid: ctx.zxid,
            ctime: ctx.time_ms,
            mtime: ctx.time_ms,
            version: 0,
            cversion: 0,
            aversion: 0,
            ephemeral_owner: new.owner,
            pzxid: ctx.zxid,
        };
        let acl = self.acls.intern(new.acl);
        let position = InsertPosition {
            parent,
            path: new.path,
            name,
            hash,
        };
        let ttls = self.ttls.len();
        let id = self.attach(position, new.data, acl, &stat);
        self.ttls_created += (self.ttls.len() - ttls) as u64;
        // The node now holds its own reference to the ACL.
        self.acls.release(acl);
        self.quota_created(new.path, new.data.map_or(0, <[u8]>::len));
        let parent_acl = self.nodes[parent].acl;
        changes.change(Change {
            kind: ChangeKind::Created,
            path: new.path.into(),
            acl,
            parent_acl,
            zxid: ctx.zxid,
        });
        Ok(Some(id))
    }

    /// Raises the parent's cversion, but never lowers it: replay may recreate a child that was
    /// created and deleted before the snapshot serialised the parent.
    fn raise_cversion(&mut self, parent: NodeId, cversion: i32, zxid: i64) {
        let now = self.nodes[parent].cversion;
        let cversion = if cversion == -1 {
            now.wrapping_add(1)
        } else {
            cversion
        };
        if cversion > now {
            self.update_stat(parent, |node| {
                node.cversion = cversion;
                node.pzxid = zxid;
            });
            self.track_counter(parent);
        }
    }

    fn delete(
        &mut self,
        ctx: TxnContext,
        path: &str,
        changes: &mut impl ChangeListener,
    ) -> Result<(), ErrorCode> {
        let (dir, _) = split_below_root(path)?;
        let parent = self.find_dir(dir).ok_or(ErrorCode::NoNode)?;
        // Update pzxid even if the node is missing: a fuzzy snapshot may have serialised the parent
        // before the deletion.
        self.raise_pzxid(parent, ctx.zxid);
        let hash = self.index.hash(path);
        let id = self.find_hashed(path, hash).ok_or(ErrorCode::NoNode)?;
        self.delete_node(ctx, id, path, hash, changes);
        Ok(())
    }

    #[inline]
    fn raise_pzxid(&mut self, parent: NodeId, zxid: i64) {
        if zxid > self.nodes[parent].pzxid {
            self.update_stat(parent, |node| node.pzxid = zxid);
        }
    }

    fn delete_node(
        &mut self,
        ctx: TxnContext,
        id: NodeId,
        path: &str,
        hash: PathHash,
        changes: &mut impl ChangeListener,
    ) {
        let parent = self.nodes[id].parent;
        // Read the ACLs while the node still exists: the change reports them.
        let (acl, parent_acl) = (self.nodes[id].acl, self.nodes[parent].acl);
        self.remove_descendants(id);
        self.remove_leaf(id, path, hash);
        changes.change(Change {
            kind: ChangeKind::Deleted,
            path: path.into(),
            acl,
            parent_acl,
            zxid: ctx.zxid,
        });
    }

    /// Removes the descendants of a node that is being deleted. They exist only during replay, when
    /// a fuzzy snapshot contains the children of a later node at the same path. Later transactions
    /// recreate them.
    fn remove_descendants(&mut self, top: NodeId) {
        if self.children_of(top).is_empty() {
            return;
        }
        let mut below = Vec::new();
        self.for_each_in_subtree(top, |id| below.push(id));
        // `below` lists parents first, so in reverse order every node is a leaf when it is removed.
        for &id in below[1..].iter().rev() {
            let path = self.path_of(id);
            let hash = self.index.hash(&path);
            self.remove_leaf(id, &path, hash);
        }
    }

    /// Removes a node and its descendants from a tree that has only a part of the data. The parent's stat is unchanged.
    pub fn forget(&mut self, path: &str) {
        let hash = self.index.hash(path);
        if let Some(id) = self.find_hashed(path, hash) {
            self.remove_descendants(id);
            self.remove_leaf(id, path, hash);
        }
    }

    fn remove_leaf(&mut self, id: NodeId, path: &str, hash: PathHash) {
        let bytes = self.data_len_of(id);
        self.detach(id, path, hash);
        self.quota_deleted(path, bytes);
    }

    fn set_data(
        &mut self,
        ctx: TxnContext,
        set: &SetDataTxn<'_>,
        changes: &mut impl ChangeListener,
    ) -> Result<Option<NodeId>, ErrorCode> {
        let id = self.find(&set.path).ok_or(ErrorCode::NoNode)?;
        self.replace_data(id, &set.path, set.data.as_deref(), set.version, ctx);
        changes.change(Change {
            kind: ChangeKind::DataChanged,
            path: (&*set.path).into(),
            acl: self.nodes[id].acl,
            parent_acl: AclId::OPEN,
            zxid: ctx.zxid,
        });
        Ok(Some(id))
    }

    fn replace_data(
        &mut self,
        id: NodeId,
        path: &str,
        data: Option<&[u8]>,
        version: i32,
        ctx: TxnContext,
    ) {
        // Active snapshot walks and the digest need the node's old state, so this must come first.
        self.before_change(id);
        let before = self.put_data(id, data) as i64;
        let node = &mut self.nodes[id];
        node.version = version;
        node.mzxid = ctx.zxid;
        node.mtime = ctx.time_ms;
        self.changed(id);
        let grown = data.map_or(0, <[u8]>::len) as i64 - before;
        self.data_size += grown;
        self.quota_used(path, 0, grown);
    }

    fn set_acl(
        &mut self,
        path: &str,
        acl: Option<&[Acl<'_>]>,
        aversion: i32,
    ) -> Result<Option<NodeId>, ErrorCode> {
        let id = self.find(path).ok_or(ErrorCode::NoNode)?;
        self.update_stat(id, |node| node.aversion = aversion);
        self.replace_acl(id, acl);
        Ok(Some(id))
    }

    fn replace_acl(&mut self, id: NodeId, acl: Option<&[Acl<'_>]>) {
        // The new ACL may be missing from the table that an active walk copied at its start.
        self.save_for_walks(id);
        let acl = self.acls.intern(acl);
        let before = std::mem::replace(&mut self.nodes[id].acl, acl);
        self.acls.release(before);
    }

    /// Closes a session. Deletes the `paths` listed in the transaction, and then any other
    /// ephemeral nodes that the session owns.
    fn close_session<'p>(
        &mut self,
        ctx: TxnContext,
        paths: Option<impl Iterator<Item = &'p str>>,
        changes: &mut impl ChangeListener,
    ) {
        for path in paths.into_iter().flatten() {
            // Missing nodes are ignored.
            let _ = self.delete(ctx, path, changes);
        }
        let ids = Vec::from_iter(self.ephemerals.remove(&ctx.session).unwrap_or_default());
        // In a fuzzy snapshot, one of the nodes can be below another and go with it.
        let exists = |tree: &Tree, id: NodeId| !tree.nodes[id].payload.is_vacant();
        let (mut paths, mut batch) = (String::new(), Vec::new());
        for ids in ids.chunks(CLOSE_BATCH) {
            paths.clear();
            for &id in ids.iter().filter(|&&id| exists(self, id)) {
                let start = paths.len();
                self.append_path(id, &mut paths);
                batch.push((self.index.hash(&paths[start..]), id, start..paths.len()));
            }
            self.index.prefetch(batch.iter().map(|(hash, ..)| *hash));
            for (hash, id, range) in batch.drain(..) {
                if exists(self, id) {
                    self.raise_pzxid(self.nodes[id].parent, ctx.zxid);
                    self.delete_node(ctx, id, &paths[range], hash, changes);
                }
            }
        }
        self.sessions.remove(&ctx.session);
    }
}

/// Splits a path into parent path and name. Rejects the root, which cannot be created or deleted,
/// and paths without a slash.
fn split_below_root(path: &str) -> Result<(&str, &str), ErrorCode> {
    match split(path) {
        None => Err(ErrorCode::NoNode),
        Some(("", "")) => Err(ErrorCode::BadArguments),
        Some(parts) => Ok(parts),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::TreeOptions;
    use zooid_proto::txn::CreateTxn;

    #[test]
    fn a_create_updates_node_parent_and_digest_as_in_java() {
        let mut tree = Tree::new(TreeOptions::default());
        assert_eq!((tree.digest(), tree.node_count()), (0x51C6_D660, 5));
        assert_eq!(tree.approximate_data_size(), 44);
        let txn = Txn::Create(CreateTxn {
            path: "/t4".into(),
            data: Some(b""[..].into()),
            acl: Some(vec![Acl::new(31, "world", "anyone")]),
            ephemeral: false,
            parent_cversion: 1,
        });
        let header = TxnHeader {
            client_id: 1,
            cxid: 1,
            zxid: 2,
            time_ms: 1_795_236_150_324,
            kind: txn.kind(),
        };
        let mut changes = Vec::new();
        let applied = tree.apply(&header, &txn, &mut changes);
        assert_eq!((applied.err, applied.path), (0, Some("/t4")));
        assert_eq!(tree.digest(), 0x7681_C339);
        assert_eq!((changes.len(), &*changes[0].path), (1, "/t4"));
        assert_eq!(tree.get("/").map(|root| root.stat().cversion), Some(0));
    }
}
