//! Rebuilds the tree from a data directory by loading a snapshot and replaying the log after it.

pub(crate) mod loader;
pub(crate) mod selection;

use crate::Settings;
use crate::persistence::continuity::{Continuity, last_change, operations};
use crate::state::shared::DigestLog;
use loader::SnapshotLoader;
use selection::{Kept, Selection};
use std::collections::VecDeque;
use std::mem;
use std::path::PathBuf;
use zooid_proto::records::{Acl, StatPersisted};
use zooid_proto::txn::{LogEntry, Txn};
use zooid_proto::zxid;
use zooid_store::recover::{EntryLocation, Progress, RecoveryTarget};
use zooid_store::snapshot::{SnapshotDigest, SnapshotMeta, SnapshotNode, SnapshotSink};
use zooid_tree::owner::CONTAINER_OWNER;
use zooid_tree::{DIGEST_VERSION, EphemeralType, LoadError, Tree, TreeOptions, node_digest};
use zooid_zab::Proposal;

/// Builds a tree from the records that the store reads.
pub struct Recovery<'p> {
    options: TreeOptions,
    state: State,
    digests: DigestChecker,
    nodes: u64,
    bytes: i64,
    /// The nodes and bytes of the snapshot that the selection has kept.
    kept: (u64, i64),
    /// The maximum number of nodes and bytes in the tree.
    limits: (u64, i64),
    is_too_large: bool,
    /// `None` selects the whole tree.
    selection: Option<Selection>,
    /// Whether a node or its data was left out. Digests cover the whole tree, so they are then ignored.
    is_partial: bool,
    /// The digest of all nodes that the snapshot has had so far, if the selection asks for it.
    snapshot_digest: Option<u64>,
    needs_whole_tree: bool,
    tail: CommittedLogTail,
    pub(crate) continuity: Continuity,
    /// Whether the tree is returned even if the log's last digests do not match it.
    pub(crate) tolerates_mismatch: bool,
    progress: Box<dyn FnMut(RecoveryProgress<'_>) + Send + 'p>,
}

/// The tail of the log, which an ensemble member retains to synchronize lagging members.
#[derive(Debug, Clone, Default)]
pub struct CommittedLogTail {
    max_entries: usize,
    max_bytes: usize,
    bytes: usize,
    /// The most recent entries, without gaps.
    pub recent: VecDeque<Proposal>,
    /// The first and last zxid of each run of consecutive entries within an epoch, oldest first.
    /// Each run directly follows the previous one.
    pub runs: Vec<(i64, i64)>,
}

impl CommittedLogTail {
    fn clear(&mut self) {
        self.bytes = 0;
        self.recent.clear();
        self.runs.clear();
    }

    fn record(&mut self, zxid: i64, payload: &[u8]) {
        match self.runs.last_mut() {
            // Java logs some entries twice.
            Some((_, last)) if zxid <= *last => return,
            Some((_, last)) if zxid == *last + 1 => *last = zxid,
            Some((_, last)) if zxid::follows(*last, zxid) => self.runs.push((zxid, zxid)),
            _ => {
                self.clear();
                self.runs.push((zxid, zxid));
            }
        }
        if self.max_entries == 0 {
            return;
        }
        self.bytes += payload.len();
        self.recent.push_back(Proposal {
            zxid,
            bytes: payload.into(),
        });
        while self.recent.len() > self.max_entries || self.bytes > self.max_bytes {
            let Some(oldest) = self.recent.pop_front() else {
                break;
            };
            self.bytes -= oldest.bytes.len();
        }
    }
}

/// A progress report during recovery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecoveryProgress<'a> {
    /// Progress reported by the store.
    Store(Progress<'a>),
    /// The number of snapshot nodes read so far.
    Nodes(u64),
}

/// The number of nodes between progress reports.
const NODES_PER_REPORT: u64 = 1 << 16;

enum State {
    Loading(SnapshotLoader),
    Replaying(Box<Tree>),
}

/// The recorded digests that did not match the tree.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DigestMismatches {
    /// The number of mismatches.
    pub count: u64,
    /// The first mismatch in the log.
    pub first: Option<DigestMismatch>,
    /// The zxid of a mismatched snapshot digest, unless a later digest in the log matched. Java
    /// records this digest while it applies transactions, so the snapshot may contain part of the
    /// next one.
    pub snapshot: Option<i64>,
}

/// A digest in the log that does not match the tree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DigestMismatch {
    /// The log file.
    pub file: PathBuf,
    /// The offset of the entry in the file.
    pub offset: u64,
    /// zxid of the entry.
    pub zxid: i64,
    /// The digest in the entry.
    pub expected: i64,
    /// The digest of the tree.
    pub found: i64,
}

/// A recovered tree.
pub struct RecoveredTree {
    /// The tree.
    pub tree: Tree,
    /// Digest mismatches during replay that were not fatal.
    pub mismatches: DigestMismatches,
    /// The digests sampled during replay, for the `hash` command.
    pub digest_log: DigestLog,
    /// The tail of the log, if [`Recovery::retain_tail`] requested it.
    pub tail: CommittedLogTail,
    /// Sessions that owned ephemeral nodes but were not in the session table. Their nodes were
    /// removed.
    pub orphan_sessions: Vec<i64>,
}

/// Why the data cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// A snapshot that Java took under load was missing ACLs, and no later transaction supplied
    /// them.
    #[error(
        "{count} nodes refer to an ACL that is in neither the snapshot nor the log, the first is {first}: the \
         data is damaged; start from an older snapshot with its logs, or from another member's data"
    )]
    UnresolvedAcls {
        /// The number of affected nodes.
        count: usize,
        /// The path of one affected node.
        first: String,
    },
    /// The recovered state differs from the state that was served.
    #[error(
        "log {file} does not match the data tree: the digest in the entry at offset {offset} (zxid 0x{zxid:x}) is \
         {expected:#x}, the tree's digest is {found:#x}, and no later digest matches, so the recovered data \
         differs from what was served; restore the directory from a backup; to serve the data as it is, start once with \
         -Dzookeeper.digest.enabled=false",
        file = .0.file.display(), offset = .0.offset, zxid = .0.zxid, expected = .0.expected,
        found = .0.found
    )]
    Digest(Box<DigestMismatch>),
    /// The data contains TTL nodes, which would be mistaken for ephemeral nodes and deleted.
    #[error(
        "the data contains TTL nodes (owner 0x{owner:x}), but extendedTypesEnabled is off: Apache ZooKeeper would \
         delete them; set extendedTypesEnabled=true (or -Dzookeeper.extendedTypesEnabled=true)"
    )]
    TtlNodes {
        /// The `ephemeralOwner` of one such node.
        owner: i64,
    },
}

impl<'p> Recovery<'p> {
    /// Creates a recovery that reports to `progress`.
    pub fn new(
        settings: &Settings,
        progress: impl FnMut(RecoveryProgress<'_>) + Send + 'p,
    ) -> Recovery<'p> {
        let options = TreeOptions {
            digest_enabled: settings.digest,
            extended_types: settings.extended_types,
            emulate353: settings.emulate353,
        };
        Recovery {
            options,
            state: State::Replaying(Box::new(Tree::new(options))),
            digests: DigestChecker::default(),
            nodes: 0,
            bytes: 0,
            kept: (0, 0),
            limits: (u64::MAX, i64::MAX),
            is_too_large: false,
            selection: None,
            is_partial: false,
            snapshot_digest: None,
            needs_whole_tree: false,
            tail: CommittedLogTail::default(),
            continuity: Continuity::default(),
            tolerates_mismatch: false,
            progress: Box::new(progress),
        }
    }

    /// Fails the recovery if the tree exceeds `nodes` nodes or `bytes` bytes of paths, data, ACLs and sessions. Use
    /// it for a tree that is loaded alongside the live one.
    pub fn limit(&mut self, nodes: usize, bytes: i64) {
        self.limits = (nodes as u64, bytes);
    }

    /// Lets the recovery leave out the nodes that `selection` does not have.
    pub fn select(&mut self, selection: &Selection) {
        self.selection = (!selection.is_all()).then(|| selection.clone());
    }

    /// Whether the recovery failed because it exceeded [`Recovery::limit`].
    pub fn is_too_large(&self) -> bool {
        self.is_too_large
    }

    fn fits(&mut self, nodes: u64, bytes: i64) -> Result<(), String> {
        self.is_too_large = nodes > self.limits.0 || bytes > self.limits.1;
        match self.is_too_large {
            true => Err("the tree exceeds the size limit for this operation".to_owned()),
            false => Ok(()),
        }
    }

    /// Retains the tail of the log, up to `max_entries` entries and `max_bytes` bytes.
    pub fn retain_tail(&mut self, max_entries: usize, max_bytes: usize) {
        self.tail = CommittedLogTail {
            max_entries,
            max_bytes,
            ..CommittedLogTail::default()
        };
    }

    /// Returns the tree once the store has finished. Ephemeral nodes whose session is not in the
    /// session table are removed, as a standalone server does at startup.
    pub fn finish(self) -> Result<RecoveredTree, RecoveryError> {
        let State::Replaying(mut tree) = self.state else {
            unreachable!("the store ends a snapshot before it is done");
        };
        if tree.unresolved_acls() > 0 {
            let first = tree.unresolved_paths(1).pop().unwrap_or_default();
            return Err(RecoveryError::UnresolvedAcls {
                count: tree.unresolved_acls(),
                first,
            });
        }
        let orphan_sessions = tree.orphan_sessions();
        let ttl_owner = orphan_sessions
            .iter()
            .find(|owner| (**owner as u64) >> 56 == 0xFF);
        if let Some(owner) = ttl_owner.filter(|_| !self.options.extended_types) {
            return Err(RecoveryError::TtlNodes { owner: *owner });
        }
        // Verify digests before removing orphans, which changes the tree without a transaction.
        let (mismatches, digest_log) = match self.tolerates_mismatch {
            true => (self.digests.mismatches, self.digests.log),
            false => self.digests.verify(&tree)?,
        };
        for session in &orphan_sessions {
            let zxid = tree.last_processed_zxid();
            tree.kill_session(*session, zxid, &mut ());
        }
        Ok(RecoveredTree {
            tree: *tree,
            mismatches,
            digest_log,
            tail: self.tail,
            orphan_sessions,
        })
    }

    /// The tree so far; `None` while a snapshot is read.
    pub fn tree(&self) -> Option<&Tree> {
        match &self.state {
            State::Replaying(tree) => Some(tree),
            State::Loading(_) => None,
        }
    }

    /// Whether the tree is at the end of its snapshot's fuzzy window and contradicts that snapshot's
    /// digest. It may then contain part of the next transaction, which Java was applying.
    pub fn is_inexact(&self) -> bool {
        let mismatch = self.digests.mismatches.snapshot;
        mismatch.is_some() && mismatch == self.tree().map(Tree::last_processed_zxid)
    }

    /// Whether a digest disagreed with the data before nodes were left out. Only the whole tree shows whether a later
    /// digest matches, as it does after Java's fuzzy snapshots.
    pub fn needs_whole_tree(&self) -> bool {
        self.needs_whole_tree
    }

    /// Whether the last transaction that may have changed the tree has a matching digest.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.digests.matched.is_some()
    }

    /// Applies one decoded transaction, as [`RecoveryTarget::txn`] does for an encoded one.
    ///
    /// # Panics
    /// If a snapshot is still being read.
    pub fn apply(&mut self, at: EntryLocation<'_>, entry: &LogEntry<'_>) {
        let State::Replaying(tree) = &mut self.state else {
            unreachable!("the snapshot ends before the log is replayed");
        };
        tree.apply(&entry.header, &entry.txn, &mut ());
        if self.options.digest_enabled && !self.is_partial {
            self.digests.compare(at, entry, tree);
        }
        let Some(selection) = &mut self.selection else {
            return;
        };
        if !self.is_partial && tree.memory_bytes() <= selection.max_whole_tree_bytes {
            return;
        }
        // An unselected node is created and then removed, because its creation changes its parent's stat.
        for path in operations(&entry.txn).iter().filter_map(created_path) {
            let Some(node) = tree.get(path) else { continue };
            match selection.keeps(path, node.stat().ephemeral_owner != 0) {
                Kept::Whole => continue,
                Kept::WithoutData => tree.forget_data(path),
                Kept::Nothing => tree.forget(path),
            }
            self.needs_whole_tree |=
                self.digests.unresolved.is_some() || self.digests.mismatches.snapshot.is_some();
            (self.is_partial, self.digests) = (true, DigestChecker::default());
        }
    }

    /// Returns the tree exactly as of the last transaction, for point-in-time queries. Unlike
    /// [`Recovery::finish`], it retains every session and its nodes.
    pub fn finish_exact(self) -> Result<Tree, RecoveryError> {
        let State::Replaying(tree) = self.state else {
            unreachable!("the snapshot is fully loaded before the tree is read");
        };
        self.digests.verify(&tree)?;
        Ok(*tree)
    }

    /// Returns the tree of a snapshot that another server sent.
    pub(crate) fn into_tree(self) -> Tree {
        match self.state {
            State::Replaying(tree) => *tree,
            State::Loading(_) => unreachable!("the snapshot is fully loaded"),
        }
    }

    /// Completes the tree of a snapshot. Only then has every node been checked.
    pub(crate) fn end_nodes(&mut self) -> Result<(), String> {
        if let State::Loading(loader) = &mut self.state {
            let loader = mem::replace(loader, SnapshotLoader::new(self.options));
            let tree = loader.finish().map_err(|error| error.to_string())?;
            self.state = State::Replaying(Box::new(tree));
        }
        Ok(())
    }

    fn loader(&mut self) -> &mut SnapshotLoader {
        match &mut self.state {
            State::Loading(loader) => loader,
            State::Replaying(_) => unreachable!("the store begins before it fills"),
        }
    }
}

impl SnapshotSink for Recovery<'_> {
    fn session(&mut self, id: i64, timeout_ms: i32) -> Result<(), String> {
        self.kept.1 += Tree::SESSION_BYTES as i64;
        self.fits(self.kept.0, self.kept.1)?;
        self.loader().add_session(id, timeout_ms);
        Ok(())
    }

    fn acl(&mut self, id: i64, acl: &[Acl<'_>]) -> Result<(), String> {
        // The loader holds the snapshot's table beside the ACLs of the tree.
        self.kept.1 += 2 * Tree::acl_bytes(acl) as i64;
        self.fits(self.kept.0, self.kept.1)?;
        self.loader().add_acl(id, acl);
        Ok(())
    }

    fn node(&mut self, node: &SnapshotNode<'_>) -> Result<(), String> {
        self.nodes += 1;
        if self.nodes.is_multiple_of(NODES_PER_REPORT) {
            (self.progress)(RecoveryProgress::Nodes(self.nodes));
        }
        let bytes = (node.path.len() + node.data.map_or(0, <[u8]>::len)) as i64;
        self.bytes += bytes;
        if let Some(sum) = &mut self.snapshot_digest {
            *sum = sum.wrapping_add(node_digest(&node.path, node.data, &node.stat));
        }
        let newest = &mut self.continuity.newest_in_snapshot;
        *newest = last_change(node).max(*newest);
        let whole_tree_bytes = self.bytes as u64 + self.nodes * Tree::leaf_bytes(0, 0);
        let kept = match &mut self.selection {
            Some(selection) if whole_tree_bytes > selection.max_whole_tree_bytes => {
                selection.keeps(&node.path, is_ephemeral(&node.stat, self.options))
            }
            _ => Kept::Whole,
        };
        self.is_partial |= kept != Kept::Whole;
        let (nodes, bytes) = match kept {
            Kept::Whole => (1, bytes),
            Kept::WithoutData => (1, node.path.len() as i64),
            Kept::Nothing => (0, 0),
        };
        self.kept = (self.kept.0 + nodes, self.kept.1 + bytes);
        self.fits(self.kept.0, self.kept.1)?;
        let added = match kept {
            Kept::Whole => self.loader().add_node(node),
            Kept::WithoutData => self.loader().add_node(&SnapshotNode {
                data: None,
                ..node.clone()
            }),
            Kept::Nothing => Ok(()),
        };
        added.map_err(|error: LoadError| error.to_string())
    }
}

impl RecoveryTarget for Recovery<'_> {
    fn begin(&mut self) {
        self.state = State::Loading(SnapshotLoader::new(self.options));
        self.digests = DigestChecker::default();
        (self.nodes, self.bytes, self.is_partial) = (0, 0, false);
        self.kept = (0, 0);
        let checks_snapshot = self.selection.as_ref().is_some_and(|it| it.checks_snapshot);
        self.snapshot_digest = (checks_snapshot && self.options.digest_enabled).then_some(0);
        self.needs_whole_tree = false;
        self.continuity.newest_in_snapshot = 0;
        self.tail.clear();
    }

    fn end_snapshot(&mut self, zxid: i64, meta: &SnapshotMeta) -> Result<(), String> {
        self.end_nodes()?;
        let State::Replaying(tree) = &mut self.state else {
            unreachable!("the nodes have ended");
        };
        tree.set_last_processed_zxid(zxid);
        if self.options.digest_enabled && !self.is_partial {
            self.digests.begin(meta.digest, tree);
        } else if let (Some(sum), Some(stored)) = (self.snapshot_digest, meta.digest) {
            let is_known = stored.version == DIGEST_VERSION && stored.zxid > 0;
            self.needs_whole_tree = is_known && stored.value != sum.cast_signed();
        }
        Ok(())
    }

    fn fresh(&mut self) {
        self.state = State::Replaying(Box::new(Tree::new(self.options)));
    }

    fn txn(&mut self, at: EntryLocation<'_>, payload: &[u8]) -> Result<(), String> {
        let entry = LogEntry::decode(payload).map_err(|error| error.to_string())?;
        let previous = self.tree().map_or(0, Tree::last_processed_zxid);
        self.continuity.advance(previous, at.zxid, payload)?;
        self.tail.record(at.zxid, payload);
        let contradicts = |tree| {
            self.continuity
                .is_contradicted_by(tree, at.zxid, &entry.txn)
        };
        let contradicts = !self.is_partial && self.tree().is_some_and(contradicts);
        let matched = self.digests.unresolved.is_none();
        self.apply(at, &entry);
        if (contradicts || matched && self.digests.unresolved.is_some())
            && self.continuity.reject_start(at.zxid, !contradicts)
        {
            // No learner may be synchronised across it.
            self.tail.clear();
        }
        if self.options.digest_enabled && entry.digest.is_some() {
            self.continuity.on_digest(self.is_confirmed());
        }
        let size = self.tree().map(|tree| (tree.len(), tree.content_bytes()));
        size.map_or(Ok(()), |(nodes, bytes)| self.fits(nodes as u64, bytes))
    }

    fn progress(&mut self, progress: &Progress<'_>) {
        (self.progress)(RecoveryProgress::Store(*progress));
    }
}

/// Compares the digests in the log with the tree during replay.
///
/// A digest covers the whole tree, so if the last one matches, the tree is the one that was served,
/// regardless of earlier mismatches. Java computes some digests incorrectly (see [`explained`]),
/// reports them and continues. A mismatch is therefore fatal only if it persists to the end of the
/// log.
#[derive(Default)]
struct DigestChecker {
    /// A fuzzy snapshot may contain parts of transactions up to this digest's zxid. Nothing is
    /// compared before it.
    window: Option<SnapshotDigest>,
    mismatches: DigestMismatches,
    /// The first unexplained mismatch since the last matching digest.
    unresolved: Option<DigestMismatch>,
    /// The last matching digest, unless transactions without a digest changed the tree after it.
    matched: Option<MatchedDigest>,
    /// The log file that contains `matched`.
    file: PathBuf,
    /// The offset of the logged digests from the tree's, while it has a known cause.
    off_by: i64,
    /// Whether a create below an exhausted child counter may have come since digests last agreed. Stored
    /// digests, such as Java's, can then be computed with the counter wrapped, although the tree keeps it at its
    /// maximum. The error spreads to every transaction until the leader has none in flight.
    counter_wrapped: bool,
    log: DigestLog,
}

struct MatchedDigest {
    offset: u64,
    zxid: i64,
    digest: i64,
}

impl DigestChecker {
    /// Starts the comparison after a snapshot is loaded.
    fn begin(&mut self, digest: Option<SnapshotDigest>, tree: &Tree) {
        let zxid = tree.last_processed_zxid();
        self.window = digest.filter(|digest| digest.zxid >= zxid && digest.zxid > 0);
        self.end_window(zxid, tree);
        // The create may be the last transaction before the snapshot.
        self.counter_wrapped = tree.high_counters().any(|counter| counter.remaining == 0);
    }

    /// Returns whether the fuzzy window had already ended. Compares the snapshot's digest on
    /// reaching its end.
    fn end_window(&mut self, zxid: i64, tree: &Tree) -> bool {
        match self.window {
            None => true,
            Some(digest) => {
                if zxid >= digest.zxid {
                    self.window = None;
                    let known = digest.version == DIGEST_VERSION && zxid == digest.zxid;
                    if known && digest.value != tree.digest() {
                        self.mismatches.count += 1;
                        self.mismatches.snapshot = Some(zxid);
                    }
                }
                false
            }
        }
    }

    /// Compares the digests after a transaction is applied.
    fn compare(&mut self, at: EntryLocation<'_>, entry: &LogEntry<'_>, tree: &Tree) {
        self.counter_wrapped |= wraps_counter(&entry.txn);
        // The digest of a repeated entry describes an earlier state of the tree.
        if at.zxid != tree.last_processed_zxid() || !self.end_window(at.zxid, tree) {
            return;
        }
        self.log.record(at.zxid, tree.digest());
        let Some(digest) = entry.digest.filter(|d| d.version == DIGEST_VERSION) else {
            if !matches!(entry.txn, Txn::Error { .. }) {
                self.matched = None;
            }
            return;
        };
        let (expected, found) = (digest.tree_digest, tree.digest());
        let off_by = expected.wrapping_sub(found);
        if off_by == 0 {
            self.unresolved = None;
            self.mismatches.snapshot = None;
            self.off_by = 0;
            self.counter_wrapped = false;
            if self.file.as_os_str() != at.file.as_os_str() {
                self.file = at.file.to_path_buf();
            }
            self.matched = Some(MatchedDigest {
                offset: at.offset,
                zxid: at.zxid,
                digest: expected,
            });
            return;
        }
        let mismatch = DigestMismatch {
            file: at.file.to_path_buf(),
            offset: at.offset,
            zxid: at.zxid,
            expected,
            found,
        };
        self.matched = None;
        self.mismatches.count += 1;
        self.mismatches
            .first
            .get_or_insert_with(|| mismatch.clone());
        let more = off_by.wrapping_sub(self.off_by);
        if more == 0
            || self.counter_wrapped
            || explained(more, entry, tree)
            || explained(off_by, entry, tree)
        {
            self.off_by = off_by;
        } else {
            self.unresolved.get_or_insert(mismatch);
        }
    }

    /// Checks the final result after the last transaction.
    fn verify(self, tree: &Tree) -> Result<(DigestMismatches, DigestLog), RecoveryError> {
        if let Some(mismatch) = self.unresolved {
            return Err(RecoveryError::Digest(Box::new(mismatch)));
        }
        // Entries repeated out of order may have undone later transactions.
        if let Some(matched) = self.matched
            && matched.digest != tree.digest()
        {
            return Err(RecoveryError::Digest(Box::new(DigestMismatch {
                file: self.file,
                offset: matched.offset,
                zxid: matched.zxid,
                expected: matched.digest,
                found: tree.digest(),
            })));
        }
        Ok((self.mismatches, self.log))
    }
}

fn created_path<'t>(operation: &'t Txn<'_>) -> Option<&'t str> {
    match operation {
        Txn::Create(txn) | Txn::Create2(txn) => Some(&txn.path),
        Txn::CreateContainer(txn) => Some(&txn.path),
        Txn::CreateTtl(txn) => Some(&txn.path),
        _ => None,
    }
}

fn is_ephemeral(stat: &StatPersisted, options: TreeOptions) -> bool {
    let class = EphemeralType::of(
        stat.ephemeral_owner,
        options.extended_types,
        options.emulate353,
    );
    class.session() != 0
}

/// Whether a transaction creates a child below a parent whose child counter is exhausted.
pub(crate) fn wraps_counter(txn: &Txn<'_>) -> bool {
    // -1 means "increment the current value".
    match txn {
        Txn::Create(txn) | Txn::Create2(txn) => txn.parent_cversion < -1,
        Txn::CreateContainer(txn) => txn.parent_cversion < -1,
        Txn::CreateTtl(txn) => txn.parent_cversion < -1,
        Txn::Multi(parts) => parts.iter().any(wraps_counter),
        _ => false,
    }
}

/// Whether the mismatch arises because Java computed the digest with a different owner for a
/// created node. `PrepRequestProcessor` derives the owner from the request's flags, and `DataTree`
/// from the transaction type. Java accepts requests where they disagree: create with container
/// flags, and createContainer with ordinary flags.
pub(crate) fn explained(off_by: i64, entry: &LogEntry<'_>, tree: &Tree) -> bool {
    operations(&entry.txn).iter().any(|part| {
        let Some(path) = created_path(part) else {
            return false;
        };
        let Some(node) = tree.get(path) else {
            return false;
        };
        [0, entry.header.client_id, CONTAINER_OWNER]
            .iter()
            .any(|owner| {
                let mut stat = node.persisted();
                stat.ephemeral_owner = *owner;
                let other = node_digest(path, node.data(), &stat);
                off_by == (other as i64).wrapping_sub(node.digest() as i64)
            })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;
    use zooid_proto::txn::{CreateTxn, TxnHeader};

    #[test]
    fn a_partial_recovery_checks_the_digest_of_the_whole_snapshot() {
        let stat = StatPersisted::default();
        let nodes = [("", "root"), ("/a", "kept"), ("/b", "dropped")];
        let sum: u64 = nodes
            .iter()
            .map(|(path, data)| node_digest(path, Some(data.as_bytes()), &stat))
            .sum();
        let digest = SnapshotDigest {
            zxid: 1,
            version: DIGEST_VERSION,
            value: sum.cast_signed(),
        };
        for damaged in ["/a", "/b", "none"] {
            let mut recovery = Recovery::new(&Settings::default(), |_| {});
            recovery.select(&Selection::subtrees(["/a"]).strict().checking_snapshot());
            recovery.begin();
            for (path, data) in nodes {
                let data = Some(if path == damaged {
                    b"wrong"
                } else {
                    data.as_bytes()
                });
                recovery
                    .node(&SnapshotNode {
                        path: path.into(),
                        data,
                        acl_id: -1,
                        stat,
                    })
                    .unwrap();
            }
            let meta = SnapshotMeta {
                digest: Some(digest),
                ..SnapshotMeta::default()
            };
            recovery.end_snapshot(1, &meta).unwrap();
            assert_eq!(recovery.needs_whole_tree(), damaged != "none", "{damaged}");
        }
    }

    #[test]
    fn a_tree_is_refused_where_it_grows_too_large() {
        let node = |path: &'static str, data: &'static [u8]| SnapshotNode {
            path: path.into(),
            data: Some(data),
            acl_id: -1,
            stat: StatPersisted::default(),
        };
        let mut recovery = Recovery::new(&Settings::default(), |_| {});
        recovery.limit(100, 1000);
        recovery.begin();
        recovery.node(&node("", b"")).unwrap();
        recovery.node(&node("/a", &[7; 900])).unwrap();
        assert!(!recovery.is_too_large());
        assert!(recovery.node(&node("/b", &[7; 100])).is_err());
        assert!(recovery.is_too_large());

        // Only the selected nodes count.
        let mut partial = Recovery::new(&Settings::default(), |_| {});
        partial.limit(2, 1000);
        partial.select(&Selection::subtrees(["/b"]).strict());
        partial.begin();
        for (path, data) in [("", &b""[..]), ("/a", &[7; 2000]), ("/b", &[7; 900])] {
            partial.node(&node(path, data)).unwrap();
        }
        assert!(partial.node(&node("/b/c", b"")).is_err());

        // The limit also applies to nodes created during log replay.
        recovery.begin();
        recovery.node(&node("", b"")).unwrap();
        recovery.end_snapshot(0, &SnapshotMeta::default()).unwrap();
        let mut create = |zxid, path: &'static str| {
            let txn = Txn::Create(CreateTxn {
                path: path.into(),
                data: Some(vec![7; 600].into()),
                acl: Some(vec![Acl::new(31, "world", "anyone")]),
                ephemeral: false,
                parent_cversion: 1,
            });
            let header = TxnHeader {
                client_id: 1,
                cxid: 1,
                zxid,
                time_ms: 1,
                kind: txn.kind(),
            };
            let digest = None;
            let mut payload = Vec::new();
            LogEntry {
                header,
                txn,
                digest,
            }
            .encode(&mut payload);
            let at = EntryLocation {
                file: Path::new("log.1"),
                offset: 0,
                zxid,
            };
            let applied = recovery.txn(at, &payload);
            (applied.is_ok(), recovery.is_too_large())
        };
        assert_eq!(create(1, "/a"), (true, false));
        assert_eq!(create(2, "/b"), (false, true));
    }
}
