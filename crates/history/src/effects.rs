//! Derives the changes that a transaction makes to nodes.

use std::borrow::Cow;
use std::collections::BTreeSet;

use zooid_proto::records::Acl;
use zooid_proto::reserved::is_policy;
use zooid_proto::txn::{LogEntry, Txn};
use zooid_tree::Tree;

/// One change to one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeEffect<'t> {
    /// The index of the operation in [`parts`].
    pub part: usize,
    /// The node's path.
    pub path: Cow<'t, str>,
    /// What happened to the node.
    pub kind: EffectKind<'t>,
}

/// What an operation does to a node. Data may be null, and an empty ACL is unrestricted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(
    missing_docs,
    reason = "the fields are those of the transaction record"
)]
pub enum EffectKind<'t> {
    /// The node is created. A `parent_cversion` of -1 increments the parent's.
    Create {
        data: Option<&'t [u8]>,
        acl: &'t [Acl<'t>],
        mode: NodeMode,
        parent_cversion: i32,
    },
    /// The data is replaced.
    SetData {
        data: Option<&'t [u8]>,
        version: i32,
    },
    /// The ACL is replaced.
    SetAcl { acl: &'t [Acl<'t>], version: i32 },
    /// The node is deleted.
    Delete,
}

/// The lifetime of a new node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeMode {
    /// Exists until it is deleted.
    Persistent,
    /// Owned by the transaction's session.
    Ephemeral,
    /// Removed after its last child.
    Container,
    /// Has a time to live, in milliseconds.
    Ttl(i64),
}

impl<'t> EffectKind<'t> {
    /// Returns the effect of a single-node operation, or `None` for any other transaction.
    pub fn of(txn: &'t Txn<'_>) -> Option<EffectKind<'t>> {
        let (data, acl, mode, parent_cversion) = match txn {
            Txn::Create(txn) | Txn::Create2(txn) => {
                let mode = match txn.ephemeral {
                    true => NodeMode::Ephemeral,
                    false => NodeMode::Persistent,
                };
                (&txn.data, &txn.acl, mode, txn.parent_cversion)
            }
            Txn::CreateContainer(txn) => (
                &txn.data,
                &txn.acl,
                NodeMode::Container,
                txn.parent_cversion,
            ),
            Txn::CreateTtl(txn) => (
                &txn.data,
                &txn.acl,
                NodeMode::Ttl(txn.ttl_ms),
                txn.parent_cversion,
            ),
            Txn::SetData(txn) | Txn::Reconfig(txn) => {
                let (data, version) = (txn.data.as_deref(), txn.version);
                return Some(EffectKind::SetData { data, version });
            }
            Txn::SetAcl(txn) => {
                let (acl, version) = (txn.acl.as_deref().unwrap_or_default(), txn.version);
                return Some(EffectKind::SetAcl { acl, version });
            }
            Txn::Delete(_) | Txn::DeleteContainer(_) => return Some(EffectKind::Delete),
            Txn::CreateSession { .. }
            | Txn::CloseSession { .. }
            | Txn::Check(_)
            | Txn::Error { .. }
            | Txn::Multi(_) => return None,
        };
        Some(EffectKind::Create {
            // The policy has password hashes.
            data: match txn.path().is_some_and(is_policy) {
                true => Some(&[]),
                false => data.as_deref(),
            },
            acl: acl.as_deref().unwrap_or_default(),
            mode,
            parent_cversion,
        })
    }
}

/// The ephemeral nodes as they were before a transaction. With `closeSessionTxn.enabled=false`, the log does not
/// record which nodes a closed session owned.
pub trait EphemeralOwners {
    /// Returns the paths that a session owns, in any order.
    fn paths_of(&self, session: i64) -> Vec<String>;

    /// Returns whether a node that a `closeSession` lists still exists.
    fn has_listed(&self, session: i64, path: &str) -> bool;
}

impl EphemeralOwners for Tree {
    fn paths_of(&self, session: i64) -> Vec<String> {
        self.ephemerals(session).collect()
    }

    fn has_listed(&self, _: i64, path: &str) -> bool {
        self.get(path).is_some()
    }
}

/// For callers that ignore the deletions caused by closed sessions.
impl EphemeralOwners for () {
    fn paths_of(&self, _: i64) -> Vec<String> {
        Vec::new()
    }

    fn has_listed(&self, _: i64, _: &str) -> bool {
        false
    }
}

/// Returns the name of a transaction's operation, as `Request.op2String` does in Java.
pub fn operation_name(txn: &Txn<'_>) -> &'static str {
    match txn {
        Txn::CreateSession { .. } => "createSession",
        Txn::CloseSession { .. } => "closeSession",
        Txn::Create(_) => "create",
        Txn::Create2(_) => "create2",
        Txn::CreateContainer(_) => "createContainer",
        Txn::CreateTtl(_) => "createTTL",
        Txn::Delete(_) => "delete",
        Txn::DeleteContainer(_) => "deleteContainer",
        Txn::SetData(_) => "setData",
        Txn::Reconfig(_) => "reconfig",
        Txn::SetAcl(_) => "setACL",
        Txn::Check(_) => "check",
        Txn::Error { .. } => "error",
        Txn::Multi(_) => "multi",
    }
}

/// Returns the operations that a transaction applies. A failed multi applies none.
pub fn parts<'t, 'a>(txn: &'t Txn<'a>) -> &'t [Txn<'a>] {
    match txn {
        Txn::Multi(parts) if parts.iter().any(|part| matches!(part, Txn::Error { .. })) => &[],
        Txn::Multi(parts) => parts,
        single => std::slice::from_ref(single),
    }
}

/// Returns the effects of a transaction, in an order that is the same on every server.
///
/// A closed session deletes the nodes that the transaction lists, then its other nodes sorted by path. The result
/// does not borrow `owners`, so the caller can update them while it iterates.
pub fn effects<'t>(entry: &'t LogEntry<'_>, owners: &dyn EphemeralOwners) -> NodeEffectIter<'t> {
    let mut closed = Vec::new();
    if let Txn::CloseSession { paths } = &entry.txn {
        let session = entry.header.client_id;
        let mut unlisted: BTreeSet<String> = owners.paths_of(session).into_iter().collect();
        for path in paths.iter().flatten().flatten() {
            if owners.has_listed(session, path) {
                unlisted.remove(&**path);
                closed.push(Cow::Borrowed(&**path));
            }
        }
        closed.extend(unlisted.into_iter().map(Cow::Owned));
    }
    NodeEffectIter {
        parts: parts(&entry.txn).iter().enumerate(),
        closed: closed.into_iter(),
    }
}

/// The iterator that [`effects`] returns.
#[derive(Debug)]
pub struct NodeEffectIter<'t> {
    parts: std::iter::Enumerate<std::slice::Iter<'t, Txn<'t>>>,
    closed: std::vec::IntoIter<Cow<'t, str>>,
}

impl<'t> Iterator for NodeEffectIter<'t> {
    type Item = NodeEffect<'t>;

    #[inline]
    fn next(&mut self) -> Option<NodeEffect<'t>> {
        if let Some(path) = self.closed.next() {
            let kind = EffectKind::Delete;
            return Some(NodeEffect {
                part: 0,
                path,
                kind,
            });
        }
        self.parts.find_map(|(part, txn)| {
            let (kind, path) = (EffectKind::of(txn)?, txn.path()?.into());
            Some(NodeEffect { part, path, kind })
        })
    }
}
