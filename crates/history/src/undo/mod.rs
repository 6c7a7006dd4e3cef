//! Reverts a past transaction with a new one, provided that its nodes have not changed since.

mod identity;
mod subtree;

use std::collections::HashSet;

use zooid_backup::PointInTime;
use zooid_client::{Client, Data, Error, ErrorCode, Op, OpResult, Stat};
use zooid_proto::path::CONFIG;
use zooid_proto::reserved;
use zooid_proto::reserved::is_guarded;
use zooid_subtree::path::{ancestors, is_within};
use zooid_subtree::sequence::{CounterFailure, Counters};
use zooid_tree::EphemeralType;

use crate::node::{ChangeKind, Node, NodeChange};
use crate::query::{Record, undo_records};
use crate::replay::NodeFilter;
pub use crate::series::RecursiveDelete;
use crate::sources::Sources;
pub use identity::EnsembleMatch;
pub use subtree::DeletedSubtree;

/// The default of `jute.maxbuffer`. A server closes the connection on a larger request.
const DEFAULT_MAX_REQUEST_BYTES: usize = 0xF_FFFF;

/// The size of an operation in a multi, excluding its path, data and ACL.
const OP_OVERHEAD_BYTES: usize = 25;

/// The size of an ACL entry, excluding its scheme and ID.
const ACL_OVERHEAD_BYTES: usize = 12;

/// Why a transaction was not reverted.
#[derive(Debug, thiserror::Error)]
pub enum UndoError {
    /// The transaction changed the ensemble's membership.
    #[error("{CONFIG} holds the ensemble's membership, which only a reconfig can change")]
    Membership,
    /// The transaction deleted an ephemeral node.
    #[error(
        "{path} was an ephemeral node of session {session:#x}, and only its client can create it again"
    )]
    Ephemeral {
        /// The node.
        path: String,
        /// Its owner.
        session: i64,
    },
    /// Later transactions changed these nodes.
    #[error("{}", .0.join("; "))]
    Conflicts(Vec<String>),
    /// A node cannot be created because its parent was deleted later.
    #[error("the parent of {0} no longer exists")]
    NoParent(String),
    /// The ACLs do not allow a write.
    #[error("permission denied for {0}")]
    NoAuth(String),
    /// The connection was closed on a request that exceeds the default size limit.
    #[error(
        "the server closed the connection on a request of {0} bytes, which exceeds the default jute.maxbuffer of \
         {DEFAULT_MAX_REQUEST_BYTES}"
    )]
    TooLarge(usize),
    /// Another client error. After a connection loss, the outcome is unknown.
    #[error(transparent)]
    Client(#[from] Error),
}

/// The result of [`UndoPlan::apply`].
#[derive(Debug)]
pub struct UndoResult {
    /// The new transaction, if the reply identifies it.
    pub zxid: Option<i64>,
    /// The recreated nodes whose sequence counters could not be restored, or the error that interrupted that step.
    pub counters: Result<Vec<CounterFailure>, Error>,
}

/// The subtrees and the point in time with which a restore achieves what an undo cannot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreScope {
    /// The last transaction to keep.
    pub zxid: i64,
    /// The topmost persistent nodes that were changed or deleted.
    pub roots: Vec<String>,
}

/// The plan to revert one transaction.
#[derive(Debug)]
pub struct UndoPlan {
    zxid: i64,
    /// The original changes, last first, so that parents are created before their children.
    changes: Vec<NodeChange>,
    series: Option<RecursiveDelete>,
}

impl UndoPlan {
    /// Reads what a transaction did to the nodes that `filter` selects.
    pub fn plan(
        sources: &Sources,
        zxid: i64,
        filter: &dyn Fn(&str) -> bool,
    ) -> anyhow::Result<UndoPlan> {
        let storage = sources.open(&PointInTime::Zxid(zxid))?;
        UndoPlan::from_records(zxid, undo_records(&storage, zxid, NodeFilter::of(filter))?)
    }

    /// Plans to revert a transaction from the records of [`Query::Undo`].
    pub fn from_records(zxid: i64, records: Vec<Record>) -> anyhow::Result<UndoPlan> {
        let (mut changes, mut series) = (Vec::new(), None);
        for record in records {
            match record {
                Record::Change(change) => changes.push(change),
                Record::RecursiveDelete(found) => series = Some(found),
                _ => {}
            }
        }
        let mut paths = changes.iter().map(|change| &change.path);
        if let Some(path) = paths.find(|path| is_within(path, reserved::ROOT)) {
            anyhow::bail!(
                "cannot revert {zxid:#x}: {path:?} is Zooid's own state for links and write fences, which is never \
                 reverted. If the transaction changed other nodes, select them with --path"
            );
        }
        anyhow::ensure!(
            !changes.iter().any(|change| is_guarded(&change.path)),
            "cannot revert {zxid:#x}: it changed access rules. Use zooid admin, limit, user or reload instead"
        );
        changes.reverse();
        Ok(UndoPlan {
            zxid,
            changes,
            series,
        })
    }

    /// Returns the changes that the undo makes, in order.
    pub fn changes(&self) -> impl ExactSizeIterator<Item = NodeChange> {
        self.changes.iter().map(|change| NodeChange {
            path: change.path.clone(),
            before: change.after.clone(),
            after: change.before.clone(),
        })
    }

    /// Returns the recursive delete that the transaction is only a part of, if any.
    pub fn series(&self) -> Option<&RecursiveDelete> {
        self.series.as_ref()
    }

    /// Returns the restore that brings back the same nodes, or the whole subtree of a recursive delete.
    pub fn restore_scope(&self) -> RestoreScope {
        if let Some(series) = &self.series {
            return RestoreScope {
                zxid: series.first_zxid - 1,
                roots: vec![series.root.clone()],
            };
        }
        let is_persistent =
            |node: &Node| !matches!(node.owner_class(), EphemeralType::Ephemeral(_));
        let restorable = self
            .changes
            .iter()
            .filter(|change| change.before.as_ref().is_some_and(is_persistent));
        let paths: HashSet<&str> = restorable.map(|change| &*change.path).collect();
        let roots = paths
            .iter()
            .filter(|path| !ancestors(path).any(|above| paths.contains(above)));
        let mut roots: Vec<String> = roots.map(|path| (*path).to_owned()).collect();
        roots.sort_unstable();
        RestoreScope {
            zxid: self.zxid - 1,
            roots,
        }
    }

    /// Returns the size of the request, if a server with the default `jute.maxbuffer` would reject it.
    pub fn excess_size(&self) -> Option<usize> {
        let size = |change: &NodeChange| {
            let data = change.before.as_ref().and_then(|node| node.data.as_ref());
            let created = change
                .before
                .iter()
                .filter(|_| change.kind() != ChangeKind::Modified);
            let acl = created.flat_map(|node| &node.acl);
            let acl = acl
                .map(|entry| entry.id.scheme().len() + entry.id.name().len() + ACL_OVERHEAD_BYTES);
            OP_OVERHEAD_BYTES + change.path.len() + data.map_or(0, Vec::len) + acl.sum::<usize>()
        };
        Some(self.changes.iter().map(size).sum()).filter(|bytes| *bytes > DEFAULT_MAX_REQUEST_BYTES)
    }

    /// Checks, without a connection, that a client can make the changes at all.
    pub fn validate(&self) -> Result<(), UndoError> {
        for change in &self.changes {
            if change.path == CONFIG {
                return Err(UndoError::Membership);
            }
            if let Some(EphemeralType::Ephemeral(session)) =
                change.before.as_ref().map(Node::owner_class)
                && change.kind() != ChangeKind::Modified
            {
                return Err(UndoError::Ephemeral {
                    path: change.path.clone(),
                    session,
                });
            }
        }
        Ok(())
    }

    /// Determines whether the client's ensemble committed the transaction that was planned from `sources`.
    ///
    /// Call it before [`UndoPlan::apply`], whose checks pass on any ensemble that lacks a deleted node.
    pub async fn identify(
        &self,
        client: &Client,
        sources: &Sources,
    ) -> anyhow::Result<EnsembleMatch> {
        identity::identify(client, sources, self.zxid, &self.changes).await
    }

    /// Compares the nodes of a plan with those of a running ensemble, without reading the history again.
    pub async fn identify_by_nodes(&self, client: &Client) -> anyhow::Result<EnsembleMatch> {
        identity::identify_by_nodes(client, self.zxid, &self.changes).await
    }

    /// Checks that every node is still as the transaction left it.
    pub async fn check(&self, client: &Client) -> Result<(), UndoError> {
        self.validate()?;
        // Without the sync, a change that this server has not applied yet would go unnoticed.
        client.sync("/").await?;
        let mut conflicts = Vec::new();
        for change in &self.changes {
            let current = client.exists(&change.path).await?;
            conflicts.extend(conflict(change, current.as_ref()));
        }
        match conflicts.is_empty() {
            true => Ok(()),
            false => Err(UndoError::Conflicts(conflicts)),
        }
    }

    /// Checks the nodes, reverts all of them atomically, and then restores the sequence counters of recreated ones.
    pub async fn apply(&self, client: &Client) -> Result<UndoResult, UndoError> {
        self.check(client).await?;
        // A multi cannot contain a setACL, so an ACL change is always alone in its transaction.
        if let [change] = &self.changes[..]
            && let (Some(before), Some(after)) = (&change.before, &change.after)
            && change.kind() == ChangeKind::Modified
            && before.stat.aversion != after.stat.aversion
        {
            let set = client.set_acl(&change.path, &before.acl, Some(after.stat.aversion));
            set.await.map_err(|error| self.classify(error))?;
            return Ok(UndoResult {
                zxid: None,
                counters: Ok(Vec::new()),
            });
        }
        // Each operation carries the checked version, so a write after the check fails the whole multi.
        let operations: Vec<Op<'_>> = self.changes.iter().flat_map(operations).collect();
        let results = client
            .multi(&operations)
            .await
            .map_err(|error| self.classify(error))?;
        let zxid = results.iter().find_map(|result| match result {
            OpResult::Set(stat) => Some(stat.mzxid),
            OpResult::Created { stat, .. } if stat.czxid > 0 => Some(stat.czxid),
            _ => None,
        });
        let mut counters = Counters::default();
        for change in self
            .changes
            .iter()
            .filter(|change| change.kind() != ChangeKind::Modified)
        {
            if let Some(before) = &change.before {
                counters.require(&change.path, before.stat.cversion.cast_unsigned());
            }
        }
        Ok(UndoResult {
            zxid,
            counters: counters.raise(client).await,
        })
    }

    fn classify(&self, error: Error) -> UndoError {
        let (Error::Multi { path, .. } | Error::Refused { path, .. } | Error::Lost { path, .. }) =
            &error
        else {
            return error.into();
        };
        let conflict = |what: &str| UndoError::Conflicts(vec![format!("{path} {what}")]);
        match (error.code(), self.excess_size()) {
            (Some(ErrorCode::NotEmpty), _) => conflict("has children now"),
            (Some(ErrorCode::BadVersion | ErrorCode::NodeExists), _) => {
                conflict("was changed concurrently")
            }
            (Some(ErrorCode::NoNode), _) => UndoError::NoParent(path.clone()),
            (Some(ErrorCode::NoAuth), _) => UndoError::NoAuth(path.clone()),
            (Some(ErrorCode::ConnectionLoss), Some(bytes)) => UndoError::TooLarge(bytes),
            _ => error.into(),
        }
    }
}

/// Describes how the current node differs from the one that the transaction left.
fn conflict(change: &NodeChange, current: Option<&Stat>) -> Option<String> {
    let what = match (current, change.after.as_ref().map(|node| &node.stat)) {
        (Some(now), None) => format!("was created again by {:#x}", now.czxid),
        (None, Some(_)) => "was deleted later".to_owned(),
        (Some(now), Some(left)) if now.czxid != left.czxid => {
            format!("was deleted, and created again by {:#x}", now.czxid)
        }
        (Some(now), Some(left)) if now.version != left.version => {
            format!("was changed by {:#x}", now.mzxid)
        }
        (Some(now), Some(left)) if now.aversion != left.aversion => "has a newer ACL".to_owned(),
        _ => return None,
    };
    Some(format!("{} {what}", change.path))
}

/// Returns the operations that reverse one change.
fn operations(change: &NodeChange) -> Vec<Op<'_>> {
    let path = &*change.path;
    let version = change.after.as_ref().map(|node| node.stat.version);
    if let (Some(before), ChangeKind::Modified) = (&change.before, change.kind()) {
        return vec![Op::set(path, before.data.as_deref(), version)];
    }
    let delete = change.after.as_ref().map(|_| Op::delete(path, version));
    let create = change.before.as_ref().map(|node| Op::Create {
        path,
        data: Data::from(node.data.as_deref()),
        acl: &node.acl,
        mode: zooid_subtree::create_mode(node.owner_class()),
    });
    delete.into_iter().chain(create).collect()
}
