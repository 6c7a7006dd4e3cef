//! Rebuilds a tree from a snapshot and the transactions after it.

use std::collections::HashSet;
use std::sync::Arc;

use anyhow::{Context as _, anyhow};
use zooid_backup::{Archive, BackupError, RestoreChain};
use zooid_node::recover::Recovery;
use zooid_node::{Selection, Settings};
use zooid_proto::txn::{LogEntry, Txn, TxnHeader};
use zooid_store::recover::{EntryLocation, RecoveryTarget as _};
use zooid_tree::Tree;

use crate::access::AccessFilter;
use crate::budget::{BudgetExceeded, ReplayBudget, SizeLimit, TimedSink};
use crate::effects::effects;
use crate::node::{Node, NodeChange};
use crate::storage::{Snapshot, Storage};

/// The tree at a point in time.
pub struct TreeAt {
    /// The tree.
    pub tree: Tree,
    /// The last transaction that it contains.
    pub zxid: i64,
    /// The time of that transaction in Unix milliseconds. It may be unknown if the tree is that of a snapshot.
    pub time_ms: Option<i64>,
    /// See [`Recovery::needs_whole_tree`].
    pub needs_whole_tree: bool,
}

impl std::fmt::Debug for TreeAt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} nodes at {:#x}", self.tree.len(), self.zxid)
    }
}

/// A transaction, with the state of its nodes before and after.
#[derive(Debug)]
pub struct Transaction<'a> {
    /// Its session, zxid and time.
    pub header: TxnHeader,
    /// Its record.
    pub txn: &'a Txn<'a>,
    /// The changed nodes, each once, in the order of their first change.
    pub nodes: Vec<NodeChange>,
}

/// An item of the history.
#[derive(Debug)]
pub enum HistoryEvent<'a, 'b> {
    /// A transaction.
    Transaction(&'b Transaction<'a>),
    /// The changes in `(after, upto]` are unavailable.
    Gap {
        /// The last transaction before the gap.
        after: i64,
        /// The last zxid of the gap.
        upto: i64,
    },
}

/// Receives the events of a walk. An error ends the walk.
pub type Visitor<'v> = &'v mut dyn FnMut(HistoryEvent<'_, '_>) -> anyhow::Result<()>;

/// Selects paths.
pub(crate) type PathPredicate<'f> = &'f dyn Fn(&str) -> bool;

/// Decides which nodes of a transaction are reported.
#[derive(Clone, Copy)]
pub(crate) struct NodeFilter<'f> {
    pub(crate) selects: PathPredicate<'f>,
    /// `None` if the reader may see everything.
    pub(crate) access: Option<&'f AccessFilter<'f>>,
}

impl<'f> NodeFilter<'f> {
    pub(crate) fn of(selects: PathPredicate<'f>) -> NodeFilter<'f> {
        let access = None;
        NodeFilter { selects, access }
    }
}

/// The data does not record `extendedTypesEnabled`. It is tried first, because TTL nodes look ephemeral without it.
/// With it, a snapshot fails to load if it has sessions of server 255.
fn recovery(extended_types: bool, digest: bool, selection: &Selection) -> Recovery<'static> {
    let settings = Settings {
        extended_types,
        digest,
        ..Settings::default()
    };
    let mut recovery = Recovery::new(&settings, |_| {});
    recovery.select(selection);
    recovery
}

/// A tree to which transactions are applied.
pub(crate) struct Replay {
    recovery: Recovery<'static>,
    /// The tree is exact from this zxid on. Java's snapshots are fuzzy: they include some later transactions.
    pub(crate) exact_from: i64,
    /// When the snapshot was written, if that is known.
    pub(crate) written_ms: Option<i64>,
    time_ms: Option<i64>,
    pub(crate) selection: Selection,
    budget: Option<Arc<ReplayBudget>>,
}

impl Replay {
    pub(crate) fn load(
        storage: &Storage,
        snapshot: &Snapshot,
        selection: &Selection,
    ) -> anyhow::Result<Replay> {
        let load = |extended_types| {
            let mut recovery = recovery(extended_types, true, selection);
            recovery.begin();
            let meta = match storage.budget() {
                None => snapshot.read(&mut recovery)?,
                Some(budget) => {
                    recovery.limit(budget.size.nodes, budget.size.bytes);
                    let meta = snapshot.read(&mut TimedSink::new(&mut recovery, budget));
                    if recovery.is_too_large() {
                        budget.exhaust(BudgetExceeded::Size);
                    }
                    meta?
                }
            };
            let loaded = recovery.end_snapshot(snapshot.zxid(), &meta);
            loaded.map_err(|error| anyhow!(error))?;
            anyhow::Ok(Replay {
                recovery,
                exact_from: meta.end_of_window(snapshot.zxid()),
                written_ms: snapshot.written_ms(),
                time_ms: None,
                selection: selection.clone(),
                budget: storage.budget().cloned(),
            })
        };
        load(true)
            .or_else(|_| load(false))
            .with_context(|| snapshot.to_string())
    }

    /// Returns the last applied zxid.
    pub(crate) fn position(&self) -> i64 {
        self.tree().last_processed_zxid()
    }

    /// Whether no client has changed the tree yet, so that no history precedes it.
    pub(crate) fn is_pristine(&self) -> bool {
        let root = self.tree().get("/").map(|node| node.persisted());
        root.is_some_and(|it| (it.pzxid, it.cversion, it.mzxid, it.aversion) == (0, 0, 0, 0))
    }

    /// See [`Recovery::is_inexact`].
    pub(crate) fn is_inexact(&self) -> bool {
        self.recovery.is_inexact()
    }

    /// Applies a transaction, and reports the selected nodes to the observer if there is one.
    pub(crate) fn apply(
        &mut self,
        (at, payload): (EntryLocation<'_>, &[u8]),
        observer: Option<(NodeFilter<'_>, Visitor<'_>)>,
    ) -> anyhow::Result<()> {
        let entry = LogEntry::decode(payload).with_context(|| {
            let EntryLocation { file, offset, zxid } = at;
            format!(
                "{}: cannot decode transaction {zxid:#x} at offset {offset}",
                file.display()
            )
        })?;
        self.time_ms = Some(entry.header.time_ms);
        let Some((filter, visitor)) = observer else {
            self.apply_entry(at, &entry);
            return Ok(());
        };
        let mut seen = HashSet::new();
        let paths = effects(&entry, self.tree()).map(|effect| effect.path);
        let paths = paths.filter(|path| (filter.selects)(path) && seen.insert(path.clone()));
        let nodes = paths.map(|path| NodeChange {
            before: Node::at(self.tree(), &path),
            after: None,
            path: path.into_owned(),
        });
        let mut nodes: Vec<NodeChange> = nodes.collect();
        let zxid = entry.header.zxid;
        let before = filter.access.map(|access| {
            let check = |node: &NodeChange| access.check(self.tree(), zxid - 1, &node.path);
            (access, Vec::from_iter(nodes.iter().map(check)))
        });
        self.apply_entry(at, &entry);
        for node in &mut nodes {
            node.after = Node::at(self.tree(), &node.path);
        }
        if let Some((access, before)) = before {
            let changes = nodes.into_iter().zip(before);
            let admit = |(node, before)| access.admit_change(node, before, (self.tree(), zxid));
            nodes = changes.filter_map(admit).collect();
        }
        visitor(HistoryEvent::Transaction(&Transaction {
            header: entry.header,
            txn: &entry.txn,
            nodes,
        }))
    }

    fn apply_entry(&mut self, at: EntryLocation<'_>, entry: &LogEntry<'_>) {
        self.recovery.apply(at, entry);
        if let Some(budget) = &self.budget
            && !budget.size.allows(self.tree())
        {
            budget.exhaust(BudgetExceeded::Size);
        }
    }

    /// Verifies the tree against the digests in the log, and returns it.
    pub(crate) fn finish(self) -> anyhow::Result<TreeAt> {
        Ok(TreeAt {
            zxid: self.position(),
            time_ms: self.time_ms,
            needs_whole_tree: self.recovery.needs_whole_tree(),
            tree: self.recovery.finish_exact()?,
        })
    }

    fn tree(&self) -> &Tree {
        self.recovery.tree().expect("the snapshot is loaded")
    }
}

/// An error from [`replay_chain`].
#[derive(Debug, thiserror::Error)]
pub enum ChainError {
    /// The tree exceeds the limit.
    #[error("cannot rebuild the historical tree: it exceeds the size limit")]
    TooLarge,
    /// An object cannot be read.
    #[error(transparent)]
    Backup(BackupError),
    /// The objects are intact, but the result fails verification.
    #[error("{0}")]
    Inconsistent(String),
}

/// Builds the tree of a restore point, verifying each object's checksum and the final digest.
pub fn replay_chain(
    archive: &Archive,
    chain: &RestoreChain,
    limit: Option<SizeLimit>,
) -> Result<TreeAt, ChainError> {
    Ok(rebuild(archive, chain, &Selection::all(), limit, true)?.0)
}

/// Also returns [`Recovery::is_inexact`].
pub(crate) fn rebuild(
    archive: &Archive,
    chain: &RestoreChain,
    selection: &Selection,
    limit: Option<SizeLimit>,
    verifies_digests: bool,
) -> Result<(TreeAt, bool), ChainError> {
    let replay = |extended_types| {
        let mut recovery = recovery(extended_types, verifies_digests, selection);
        if let Some(limit) = limit {
            recovery.limit(limit.nodes, limit.bytes);
        }
        let end = match archive.replay(chain, &mut recovery) {
            Err(_) if recovery.is_too_large() => return Err(ChainError::TooLarge),
            end => end.map_err(ChainError::Backup)?,
        };
        let (is_inexact, needs_whole_tree) = (recovery.is_inexact(), recovery.needs_whole_tree());
        let recovered = recovery
            .finish()
            .map_err(|error| ChainError::Inconsistent(error.to_string()))?;
        let state = TreeAt {
            tree: recovered.tree,
            zxid: end.zxid,
            time_ms: Some(end.time_ms),
            needs_whole_tree,
        };
        Ok((state, is_inexact))
    };
    replay(true).or_else(|error| match error {
        ChainError::Backup(BackupError::Damaged { .. }) => replay(false).map_err(|_| error),
        error => Err(error),
    })
}

/// Builds the selected part of a restore point's tree. Also returns whether the chain's snapshot is inexact there.
pub fn replay_selected(
    archive: &Archive,
    chain: &RestoreChain,
    selection: &Selection,
    verifies_digests: bool,
) -> Result<(TreeAt, bool), ChainError> {
    rebuild(archive, chain, selection, None, verifies_digests)
}
