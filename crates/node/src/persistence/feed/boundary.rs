//! Verifies an epoch boundary that the timeline omits, with the digests on both sides of it.
//!
//! A digest is a sum over all nodes. If nothing is missing, two neighbouring digests differ by exactly
//! the later transaction's effect. Only the nodes of those two transactions are therefore rebuilt, and
//! the memory does not depend on the size of the tree. If digests are absent or disagree, a second pass
//! rebuilds the nodes that the log changes between the neighbouring snapshots.

use crate::persistence::continuity::{contradicts, last_change, operations};
use crate::persistence::recover::{explained, wraps_counter};
use std::collections::BTreeSet;
use zooid_proto::path;
use zooid_proto::records::Acl;
use zooid_proto::txn::{DeleteTxn, LogEntry, Txn, TxnHeader};
use zooid_store::snapshot::{SnapshotNode, SnapshotSink};
use zooid_store::tail::{LogRangeItem, LogRangeReader};
use zooid_store::{DataDirs, FileSystem, StoreError, read_if_intact, with_boundary_check};
use zooid_tree::{DIGEST_VERSION, Tree, TreeLoader, TreeOptions, node_digest};
use zooid_zab::mutations::RepairSafeguard;

/// The most paths and data that a check holds in memory. Beyond it, the check decides nothing.
const MAX_TRACKED_BYTES: i64 = 64 << 20;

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
    if !RepairSafeguard::BoundaryDigestsCompared.applies() {
        return Ok(Some(true));
    }
    let last = first_success(files, dirs, previous - 1, previous)?;
    let first = first_success(files, dirs, next - 1, i64::MAX)?;
    let (last, Ok(first)) = (LogEntry::decode(&last).ok(), LogEntry::decode(&first)) else {
        return Ok(None);
    };
    // Most epochs begin with a session's transaction, which needs no replay.
    let has_digest = digest(&first).is_some();
    if has_digest && !changes_nodes(&first.txn) && last.as_ref().map(digest) == Some(digest(&first))
    {
        return Ok(Some(false));
    }
    let boundary = Boundary {
        files,
        dirs,
        previous,
        last,
        first,
    };
    let (mut tracked, first_zxid) = (TrackedPaths::default(), boundary.first.header.zxid);
    boundary
        .neighbours()
        .for_each(|entry| tracked.add(&entry.txn));
    let verdict = boundary.replay(&tracked, first_zxid)?;
    // As at a start, a later trace points to a later boundary, and not to the beginning of the ensemble.
    if verdict == Some(false) || next == zooid_proto::zxid::make(1, 1) && previous == 0 {
        return Ok(verdict);
    }
    let snapshots = Vec::from_iter(dirs.snapshots(files)?.iter().map(|file| file.zxid));
    let (later, earlier) = snapshots.split_at(snapshots.partition_point(|&it| it >= first_zxid));
    let (after, upto) = match verdict {
        // A diverged leader may have logged the earlier digest.
        Some(_) => (earlier.first().copied().unwrap_or(previous), first_zxid),
        None => (first_zxid, later.last().copied().unwrap_or(i64::MAX)),
    };
    let mut end = first_zxid;
    visit_log(files, dirs, (after, upto), |entry, _| {
        tracked.add(&entry.txn);
        end = end.max(entry.header.zxid);
        tracked.bytes <= MAX_TRACKED_BYTES / 4
    })?;
    Ok(boundary.replay(&tracked, end)?.or(verdict))
}

/// An epoch boundary, with the successful transactions on both sides of it.
struct Boundary<'a> {
    files: &'a dyn FileSystem,
    dirs: &'a DataDirs,
    previous: i64,
    last: Option<LogEntry<'a>>,
    first: LogEntry<'a>,
}

impl Boundary<'_> {
    fn neighbours(&self) -> impl Iterator<Item = &LogEntry<'_>> {
        self.last.iter().chain([&self.first])
    }

    /// Whether the transactions up to `end`, whose nodes are all tracked, show a gap, if that is known.
    fn replay(&self, tracked: &TrackedPaths, end: i64) -> Result<Option<bool>, StoreError> {
        let (files, dirs, first) = (self.files, self.dirs, &self.first);
        let mut state = PartialTree::load(files, dirs, tracked, first.header.zxid)?;
        let mut log =
            LogRangeReader::open(files, dirs, state.tree.last_processed_zxid(), self.previous)?;
        while let Some(item) = log.next_found(files)? {
            if let LogRangeItem::Transaction { payload, .. } = item
                && let Ok(entry) = LogEntry::decode(payload)
            {
                state.apply(&entry, tracked);
            } else {
                (state.is_complete, state.other_digest) = (false, None);
            }
        }
        if state.is_complete && contradicts(&state.tree, &first.txn) {
            return Ok(Some(true));
        }
        let before = state.other_digest;
        state.apply(first, tracked);
        let is_exact = state.is_complete && state.has_exact_stats;
        if let Some((old, new)) = before.zip(state.other_digest)
            && (is_exact || !changes_nodes(&first.txn))
        {
            let off_by = new.wrapping_sub(old);
            let is_java_error = |entry: &LogEntry<'_>| {
                wraps_counter(&entry.txn)
                    || explained(off_by, entry, &state.tree)
                    || explained(off_by.wrapping_neg(), entry, &state.tree)
            };
            let matches = off_by == 0 || is_exact && state.untouched_digest == Some(new);
            return Ok(Some(!matches && !self.neighbours().any(is_java_error)));
        }
        let mut is_gap = false;
        visit_log(files, dirs, (first.header.zxid, end), |entry, _| {
            is_gap = state.is_complete && contradicts(&state.tree, &entry.txn);
            state.apply(entry, tracked);
            state.is_complete && !is_gap
        })?;
        Ok(is_gap.then_some(true))
    }
}

/// Passes the transactions in `(after, upto]` and their bytes to `visit`, while it returns `true`.
/// A gap or damage ends the range; the caller's own reader reports those.
fn visit_log(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    (after, upto): (i64, i64),
    mut visit: impl FnMut(&LogEntry<'_>, &[u8]) -> bool,
) -> Result<(), StoreError> {
    let mut log = LogRangeReader::open(files, dirs, after, upto)?;
    loop {
        match log.next_found(files) {
            Ok(Some(LogRangeItem::Transaction { payload, .. }))
                if LogEntry::decode(payload).is_ok_and(|entry| visit(&entry, payload)) => {}
            Ok(_) | Err(StoreError::CorruptLog(_)) => return Ok(()),
            Err(error) => return Err(error),
        }
    }
}

/// Returns the first transaction in `(after, upto]` that is not a rejected write, which has no digest.
/// It is empty if a gap or damage comes first.
fn first_success(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    after: i64,
    upto: i64,
) -> Result<Vec<u8>, StoreError> {
    let mut found = Vec::new();
    visit_log(files, dirs, (after, upto), |entry, payload| {
        if !matches!(entry.txn, Txn::Error { .. }) {
            found = payload.to_vec();
        }
        found.is_empty()
    })?;
    Ok(found)
}

fn changes_nodes(txn: &Txn<'_>) -> bool {
    matches!(txn, Txn::CloseSession { paths: None }) || paths(txn).next().is_some()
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

/// The nodes that a check rebuilds, with their ancestors.
#[derive(Default)]
struct TrackedPaths {
    paths: BTreeSet<String>,
    /// The nodes that are deleted. Their children are tracked too, because none may remain.
    deleted: BTreeSet<String>,
    bytes: i64,
}

impl TrackedPaths {
    fn contains(&self, path: &str) -> bool {
        self.paths.contains(path) || path::parent(path).is_some_and(|it| self.deleted.contains(it))
    }

    fn add(&mut self, txn: &Txn<'_>) {
        let deletes = operations(txn)
            .iter()
            .filter(|it| matches!(it, Txn::Delete(_) | Txn::DeleteContainer(_)));
        self.deleted
            .extend(deletes.filter_map(Txn::path).map(str::to_owned));
        let lineage = |path| std::iter::successors(Some(path), |&path| path::parent(path));
        for path in paths(txn).flat_map(lineage) {
            if self.paths.insert(path.to_owned()) {
                self.bytes += path.len() as i64;
            }
        }
    }
}

/// A tree that has only the tracked nodes.
struct PartialTree {
    tree: Tree,
    /// Whether those nodes reflect every transaction so far.
    is_complete: bool,
    /// Cleared when a closed session may have owned an untracked child of a tracked node.
    has_exact_stats: bool,
    /// The digest of all other nodes according to the log, if it is known.
    other_digest: Option<i64>,
    /// Their digest in the snapshot, while no transaction has changed one.
    untouched_digest: Option<i64>,
}

impl PartialTree {
    fn new(tree: Tree, other_digest: Option<i64>) -> PartialTree {
        PartialTree {
            tree,
            is_complete: other_digest.is_some(),
            has_exact_stats: true,
            other_digest,
            untouched_digest: other_digest,
        }
    }

    /// Loads the newest snapshot that includes nothing from `next` on.
    fn load(
        files: &dyn FileSystem,
        dirs: &DataDirs,
        tracked: &TrackedPaths,
        next: i64,
    ) -> Result<PartialTree, StoreError> {
        for file in dirs.snapshots(files)?.iter().filter(|it| it.zxid < next) {
            let mut filter = NodeFilter {
                tracked,
                loader: TreeLoader::new(TreeOptions::default()),
                other_digest: 0,
                newest: 0,
                bytes: 0,
            };
            let meta = read_if_intact(files, file, &mut filter)?;
            if filter.bytes > MAX_TRACKED_BYTES {
                break;
            }
            if meta.is_some_and(|meta| meta.end_of_window(file.zxid).max(filter.newest) < next)
                && let Ok(mut tree) = filter.loader.finish()
            {
                tree.set_last_processed_zxid(file.zxid);
                return Ok(PartialTree::new(tree, Some(filter.other_digest)));
            }
        }
        Ok(PartialTree::new(Tree::new(TreeOptions::default()), None))
    }

    fn apply(&mut self, entry: &LogEntry<'_>, tracked: &TrackedPaths) {
        self.has_exact_stats &= !matches!(entry.txn, Txn::CloseSession { paths: None });
        match &entry.txn {
            Txn::Error { .. } => return,
            Txn::CreateSession { .. } => {}
            _ if self.tree.approximate_data_size() > MAX_TRACKED_BYTES => self.is_complete = false,
            txn => drop(self.tree.apply(&entry.header, txn, &mut ())),
        }
        // With zxid 0, a deletion leaves the parent's stat as the transaction has set it.
        for path in paths(&entry.txn).filter(|&path| !tracked.contains(path)) {
            let delete = Txn::Delete(DeleteTxn { path: path.into() });
            self.tree.apply(&TxnHeader::default(), &delete, &mut ());
            self.untouched_digest = None;
        }
        self.other_digest = digest(entry).map(|all| all.wrapping_sub(self.tree.digest()));
    }
}

/// Loads the root and the tracked nodes of a snapshot, and sums the digests of the others.
struct NodeFilter<'a> {
    tracked: &'a TrackedPaths,
    loader: TreeLoader,
    other_digest: i64,
    /// The newest change of any node.
    newest: i64,
    /// The size of the tracked nodes.
    bytes: i64,
}

impl SnapshotSink for NodeFilter<'_> {
    fn session(&mut self, _id: i64, _timeout_ms: i32) -> Result<(), String> {
        Ok(())
    }

    fn acl(&mut self, _id: i64, _acl: &[Acl<'_>]) -> Result<(), String> {
        Ok(())
    }

    fn node(&mut self, node: &SnapshotNode<'_>) -> Result<(), String> {
        self.newest = self.newest.max(last_change(node));
        if node.path.is_empty() || self.tracked.contains(&node.path) {
            self.bytes += (node.path.len() + node.data.map_or(0, <[u8]>::len)) as i64;
            if self.bytes > MAX_TRACKED_BYTES {
                return Ok(());
            }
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
