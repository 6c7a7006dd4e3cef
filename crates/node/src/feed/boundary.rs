//! Verifies an epoch boundary that the timeline omits, with the digests on both sides of it.
//!
//! A digest is a sum over all nodes. If nothing is missing, two neighbouring digests differ by exactly
//! the later transaction's effect. Only the nodes of those two transactions are therefore rebuilt, and
//! the memory does not depend on the size of the tree.

use crate::continuity::{operations, skips_version};
use crate::recover::{explained, wraps_counter};
use std::collections::BTreeSet;
use zooid_proto::path;
use zooid_proto::records::Acl;
use zooid_proto::txn::{DeleteTxn, LogEntry, Txn, TxnHeader};
use zooid_store::internal::{read_if_intact, with_boundary_check};
use zooid_store::snapshot::{SnapshotNode, SnapshotSink};
use zooid_store::tail::{LogRangeItem, LogRangeReader};
use zooid_store::{DataDirs, FileSystem, StoreError};
use zooid_tree::{DIGEST_VERSION, Tree, TreeLoader, TreeOptions, node_digest};

/// Makes the log readers of `dirs` verify epoch boundaries. They may then read whole snapshots, so
/// they must not run on the core or the log thread.
pub fn with_verified_boundaries(dirs: DataDirs) -> DataDirs {
    with_boundary_check(dirs, Some(skips_changes))
}

/// Whether the log from `next` on builds on another tree than the one after `previous`, if that is known.
fn skips_changes(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    previous: i64,
    next: i64,
) -> Result<Option<bool>, StoreError> {
    let last = first_success(files, dirs, previous - 1, previous)?;
    let first = first_success(files, dirs, next - 1, i64::MAX)?;
    let (last, Ok(first)) = (LogEntry::decode(&last).ok(), LogEntry::decode(&first)) else {
        return Ok(None);
    };
    // Without its list of nodes, the effect of the transaction is unknown.
    if matches!(first.txn, Txn::CloseSession { paths: None }) {
        return Ok(None);
    }
    // Most epochs begin with a session's transaction, which needs no replay.
    let changes_nodes = paths(&first.txn).next().is_some();
    if !changes_nodes && last.as_ref().map(digest) == Some(digest(&first)) {
        return Ok(digest(&first).map(|_| false));
    }
    let entries = || last.iter().chain([&first]);
    let tracked = (entries().flat_map(|entry| paths(&entry.txn)))
        .flat_map(|path| std::iter::successors(Some(path), |path| path::parent(path)))
        .collect();
    let mut state = PartialTree::load(files, dirs, &tracked, first.header.zxid)?;
    let mut log = LogRangeReader::open(files, dirs, state.tree.last_processed_zxid(), previous)?;
    while let Some(item) = log.next_found(files)? {
        if let LogRangeItem::Transaction { payload, .. } = item
            && let Ok(entry) = LogEntry::decode(payload)
        {
            state.apply(&entry, &tracked);
        } else {
            (state.is_exact, state.other_digest) = (false, None);
        }
    }
    if changes_nodes && !state.is_exact {
        return Ok(None);
    }
    if skips_version(&state.tree, &first.txn) {
        return Ok(Some(true));
    }
    let before = state.other_digest;
    state.apply(&first, &tracked);
    let Some((old, new)) = before.zip(state.other_digest) else {
        return Ok(None);
    };
    let off_by = new.wrapping_sub(old);
    let is_java_error = |entry: &LogEntry<'_>| {
        wraps_counter(&entry.txn)
            || explained(off_by, entry, &state.tree)
            || explained(off_by.wrapping_neg(), entry, &state.tree)
    };
    Ok(Some(off_by != 0 && !entries().any(is_java_error)))
}

/// Returns the first transaction in `(after, upto]` that is not a rejected write, which has no digest.
/// It is empty if a gap or damage comes first; the caller's own reader reports those.
fn first_success(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    after: i64,
    upto: i64,
) -> Result<Vec<u8>, StoreError> {
    let mut log = LogRangeReader::open(files, dirs, after, upto)?;
    loop {
        match log.next_found(files) {
            Ok(Some(LogRangeItem::Transaction { payload, .. })) => {
                if !LogEntry::decode(payload).is_ok_and(|it| matches!(it.txn, Txn::Error { .. })) {
                    return Ok(payload.to_vec());
                }
            }
            Ok(_) | Err(StoreError::CorruptLog(_)) => return Ok(Vec::new()),
            Err(error) => return Err(error),
        }
    }
}

fn digest(entry: &LogEntry<'_>) -> Option<i64> {
    let known = entry.digest.filter(|it| it.version == DIGEST_VERSION);
    known.map(|it| it.tree_digest)
}

fn paths<'t>(txn: &'t Txn<'_>) -> impl Iterator<Item = &'t str> {
    let closed = match txn {
        Txn::CloseSession { paths: Some(paths) } => &paths[..],
        _ => &[],
    };
    let closed = closed.iter().flatten().map(AsRef::as_ref);
    closed.chain(operations(txn).iter().filter_map(Txn::path))
}

/// A tree that has only the tracked nodes.
struct PartialTree {
    tree: Tree,
    /// Whether those nodes reflect every transaction so far.
    is_exact: bool,
    /// The digest of all other nodes, if it is known.
    other_digest: Option<i64>,
}

impl PartialTree {
    /// Loads the newest snapshot that includes nothing from `next` on.
    fn load(
        files: &dyn FileSystem,
        dirs: &DataDirs,
        tracked: &BTreeSet<&str>,
        next: i64,
    ) -> Result<PartialTree, StoreError> {
        for file in dirs.snapshots(files)?.iter().filter(|it| it.zxid < next) {
            let mut filter = NodeFilter {
                tracked,
                loader: TreeLoader::new(TreeOptions::default()),
                other_digest: 0,
            };
            if let Some(meta) = read_if_intact(files, file, &mut filter)?
                && meta.end_of_window(file.zxid) < next
                && let Ok(mut tree) = filter.loader.finish()
            {
                tree.set_last_processed_zxid(file.zxid);
                return Ok(PartialTree {
                    tree,
                    is_exact: true,
                    other_digest: Some(filter.other_digest),
                });
            }
        }
        Ok(PartialTree {
            tree: Tree::new(TreeOptions::default()),
            is_exact: false,
            other_digest: None,
        })
    }

    fn apply(&mut self, entry: &LogEntry<'_>, tracked: &BTreeSet<&str>) {
        match &entry.txn {
            Txn::Error { .. } => return,
            Txn::CreateSession { .. } => {}
            // The session may own an untracked child of a tracked node.
            Txn::CloseSession { paths: None } => self.is_exact = false,
            txn => drop(self.tree.apply(&entry.header, txn, &mut ())),
        }
        // With zxid 0, a deletion leaves the parent's stat as the transaction has set it.
        for path in paths(&entry.txn).filter(|path| !tracked.contains(path)) {
            let delete = Txn::Delete(DeleteTxn { path: path.into() });
            self.tree.apply(&TxnHeader::default(), &delete, &mut ());
        }
        self.other_digest = digest(entry).map(|all| all.wrapping_sub(self.tree.digest()));
    }
}

/// Loads the root and the tracked nodes of a snapshot, and sums the digests of the others.
struct NodeFilter<'a> {
    tracked: &'a BTreeSet<&'a str>,
    loader: TreeLoader,
    other_digest: i64,
}

impl SnapshotSink for NodeFilter<'_> {
    fn session(&mut self, _id: i64, _timeout_ms: i32) -> Result<(), String> {
        Ok(())
    }

    fn acl(&mut self, _id: i64, _acl: &[Acl<'_>]) -> Result<(), String> {
        Ok(())
    }

    fn node(&mut self, node: &SnapshotNode<'_>) -> Result<(), String> {
        if node.path.is_empty() || self.tracked.contains(&*node.path) {
            let added = self.loader.add_node(&node.path, node.data, -1, &node.stat);
            return added.map_err(|error| error.to_string());
        }
        let digest = node_digest(&node.path, node.data, &node.stat);
        self.other_digest = self.other_digest.wrapping_add_unsigned(digest);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
