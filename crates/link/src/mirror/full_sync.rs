//! Makes the target's subtrees equal to a scan of the source.

use std::collections::{BTreeMap, HashSet};
use std::hash::BuildHasher as _;
use std::sync::atomic::Ordering;

use anyhow::Context as _;
use serde_json::Value;
use zooid_client::acl;
use zooid_model::id::parse_id;
use zooid_model::link::cursor_zxid;
use zooid_proto::path::parent;
use zooid_proto::zxid::epoch;
use zooid_subtree::delete::is_mass_delete;
use zooid_subtree::{ensure_path, read_node};

use super::Target;
use super::batch::{AclStep, Action, Batch, Expected, Write};
use super::decision::ConflictKind;
use super::staging::StagedNodes;
use crate::change::{Change, NodeLifetime};
use crate::counters::{STAT_ONLY, SourceCounters};
use crate::coverage::SourceCoverage;
use crate::difference::{Difference, DifferenceKind, content_differences, walk};
use crate::map::is_within;
use crate::node::{ReplicaNodes, owner_path};
use crate::options::ConflictPolicy;
use crate::progress::ProgressLog;
use crate::session::{create_protected, delete_if_present, has_transient_cause, is_transient};
use crate::subtree_acls::SourceRules;

/// The child of a link's node that exists from the first write of a rollback to its last. The first write replaces the
/// checkpoint, which was the only other evidence that the target may be newer than the source.
const ROLLBACK: &str = "rollback";
/// The only sign of a restore in a topic or a source that reports no forks. A restore skips at least 65,536 epochs, and
/// elections after the restore point may have used some of them.
const MIN_RESTORE_EPOCH_JUMP: i64 = 0x8000;

/// The error of a full sync that would delete more than half of the replicated nodes in the target.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a full sync would delete {deletes} of the {total} replicated nodes in the target, which was left unchanged: \
     check that the source has the data that you expect, then start the link with --allow-deletes {deletes}, \
     and remove that option after the full sync"
)]
pub struct MassDeletionError {
    /// The number of nodes to delete.
    pub deletes: usize,
    /// The number of nodes in the target's subtrees.
    pub total: usize,
}

/// A scan of the source, in a compact form. [`Target::stage`] adds its nodes.
#[derive(Debug, Default)]
pub struct SourceTree {
    /// The sequence counters of the source.
    pub counters: SourceCounters,
    /// Target nodes within the unreadable parts of the source are never deleted.
    pub coverage: SourceCoverage,
    /// Set if the source has unreadable nodes whose paths are unknown. Nothing is deleted then.
    pub has_unknown_gaps: bool,
    /// Set if the source may lack changes that the target has received from it; see [`Target::may_be_newer_than`].
    pub may_be_older: bool,
    /// The source's subtree ACLs, if they may have changed. They are installed once the sync has passed its checks.
    pub rules: Option<SourceRules>,
    nodes: StagedNodes,
    last_modified: i64,
    progress: ProgressLog,
}

impl Target {
    /// Runs [`Target::begin_full_sync`], [`Target::stage`] and [`Target::finish_full_sync`].
    ///
    /// # Errors
    /// Those of [`Target::finish_full_sync`].
    pub async fn copy(
        &mut self,
        state: Vec<Change>,
        place: Value,
        until: i64,
    ) -> anyhow::Result<()> {
        let mut tree = self.begin_full_sync().await?;
        for node in state {
            self.stage(&mut tree, node)?;
        }
        self.finish_full_sync(tree, place, until).await
    }

    /// Returns whether the target may have changes that a source at `zxid` has lost. This judges by the
    /// zxids alone, so also ask [`SourceEndpoints::has_abandoned`](crate::SourceEndpoints::has_abandoned).
    pub fn may_be_newer_than(&self, zxid: i64) -> bool {
        let applied = self.applied_zxid();
        applied != 0 && (zxid < applied || epoch(zxid) - epoch(applied) >= MIN_RESTORE_EPOCH_JUMP)
    }

    /// Returns the source transaction that the target has reached or was being synced to, or 0.
    pub fn applied_zxid(&self) -> i64 {
        let head = || parse_id(&self.stored.head).unwrap_or(0);
        self.cursor().map_or_else(head, cursor_zxid)
    }

    /// Waits for the changes in flight, and returns an empty tree.
    ///
    /// # Errors
    /// Those of [`Target::apply`].
    pub async fn begin_full_sync(&mut self) -> anyhow::Result<SourceTree> {
        self.flush().await?;
        self.ephemerals.clear();
        self.expiring.clear();
        self.knows_all_modes = false;
        Ok(SourceTree::default())
    }

    /// Adds a source node to `tree`. Nothing is written.
    ///
    /// # Errors
    /// The node's ACL cannot be replicated.
    pub fn stage(&mut self, tree: &mut SourceTree, change: Change) -> anyhow::Result<()> {
        tree.last_modified = tree.last_modified.max(change.time);
        let Some(path) = self.options.map.to(&change.path) else {
            return Ok(());
        };
        if change.mode == Some(NodeLifetime::Ephemeral) {
            self.ephemerals.insert(self.hasher.hash_one(&path));
        }
        if let Some(ReplicaNodes { node, owner }) = ReplicaNodes::new(&self.options, &path, change)?
        {
            self.track_expiring(&path, &node);
            if let Some(owner) = owner {
                tree.nodes.insert(&owner_path(&path), owner);
            }
            tree.nodes.insert(&path, node);
        }
        tree.progress
            .report("reading the source", tree.nodes.len(), None);
        Ok(())
    }

    /// Writes the differences between `tree` and the target, and then the cursor `place`. The tree
    /// may already reflect changes up to the zxid `until`, so replaying those causes no conflicts.
    ///
    /// # Errors
    /// A [`MassDeletionError`], and those of [`Target::protect`] and [`Target::apply`].
    pub async fn finish_full_sync(
        &mut self,
        mut tree: SourceTree,
        place: Value,
        until: i64,
    ) -> anyhow::Result<()> {
        self.flush().await?;
        self.replay_until = 0;
        self.versions.reserve(tree.nodes.len());
        let roots = self.options.map.target_roots();
        let (differences, total) = loop {
            self.read().await?;
            match self.diff(&roots, &mut tree).await {
                Err(error) if has_transient_cause(&error) => {}
                result => break result?,
            }
        };
        let (ownership, foreign, mut differences) = self.split_by_owner(&roots, differences);
        differences
            .retain(|it| it.what != DifferenceKind::Extra || self.is_absent(&tree, &it.path));
        for Difference { path, what, there } in &foreign {
            // In a shared subtree, every extra node is kept, so none needs a record.
            let is_shared = ownership
                .iter()
                .any(|(root, until)| *until != 0 && is_within(path, root));
            let is_known = self.versions.of(path).is_some() || self.versions.kept.contains(path);
            if *what != DifferenceKind::Extra
                || is_known
                || !is_shared && there.is_some_and(|stat| stat.ephemeral_owner == 0)
            {
                self.versions.record(path, Some(Expected::Foreign));
            }
        }
        let is_rollback = tree.may_be_older || self.has_unfinished_rollback().await?;
        let uses_consent = is_rollback && self.check_rollback(&differences)?;
        self.check_differences(&differences).await?;
        self.check_deletes(&differences, total)?;
        if let Some(rules) = &tree.rules {
            let others = foreign.iter().filter(|it| it.what == DifferenceKind::Extra);
            let others: Vec<&str> = others.map(|it| &*it.path).collect();
            self.protect_sparing(rules, false, &others).await?;
        }
        if is_rollback {
            self.set_rollback_marker(true).await?;
        }

        self.next.theirs = ownership;
        let origins = Some(vec![self.options.from.clone()]);
        // The null cursor makes the next instance repeat an interrupted sync.
        let mut start = Batch {
            origins: origins.clone(),
            cursor: Some(Value::Null),
            ..Batch::default()
        };
        for difference in &differences {
            let version = difference.there.map(|stat| Expected::Version(stat.version));
            self.versions.record(&difference.path, version);
        }
        for difference in foreign.iter().filter(|it| it.what != DifferenceKind::Extra) {
            self.conflict(&mut start, ConflictKind::Exists, &difference.path, false);
        }
        self.start_checksum();
        let write_count = tree.nodes.count_missing() + differences.len();
        tracing::info!(
            nodes = tree.nodes.len(),
            writes = write_count,
            kept_in_target = foreign.len(),
            "compared the trees, writing the differences"
        );
        self.create_ancestors(&roots).await?;
        self.write([], start).await?;
        let last = Batch {
            origins,
            time: tree.last_modified,
            ..Batch::default()
        };
        let writes = writes(&tree.nodes, differences)
            .zip(0..)
            .map(|(write, sent)| {
                tree.progress
                    .report("writing the target", sent, Some(write_count));
                write
            });
        self.write(writes, last.clone()).await?;
        drop(tree.nodes);
        self.flush().await?;
        self.knows_all_modes = true;
        self.raise_counters(tree.counters).await?;
        if is_rollback {
            self.set_rollback_marker(false).await?;
        }
        self.next.copies += 1;
        self.replay_until = until;
        let cursor = Some(place);
        self.write([], Batch { cursor, ..last }).await?;
        self.flush().await?;
        if uses_consent {
            self.allowed_deletes.store(0, Ordering::Relaxed);
        }
        Ok(())
    }

    async fn has_unfinished_rollback(&mut self) -> anyhow::Result<bool> {
        let path = format!("{}/{ROLLBACK}", self.node);
        loop {
            match self.client.exists(&path).await {
                Ok(stat) => return Ok(stat.is_some()),
                Err(error) if is_transient(&error) => _ = self.read().await?,
                Err(error) => return Err(error).context(format!("cannot read {path}")),
            }
        }
    }

    async fn set_rollback_marker(&mut self, is_present: bool) -> anyhow::Result<()> {
        let path = format!("{}/{ROLLBACK}", self.node);
        loop {
            let written = match is_present {
                true => create_protected(&self.client, &path, b"").await,
                false => delete_if_present(&self.client, &path).await,
            };
            match written {
                Err(error) if has_transient_cause(&error) => _ = self.read().await?,
                written => return written,
            }
        }
    }

    /// Marks the nodes of `tree` that the target has. Returns all other differences, and the number
    /// of non-ephemeral target nodes.
    async fn diff(
        &mut self,
        roots: &[String],
        tree: &mut SourceTree,
    ) -> anyhow::Result<(Vec<Difference>, usize)> {
        tree.nodes.clear_marks();
        let (mut differences, mut total) = (Vec::new(), 0);
        walk(&self.client, roots, |found| {
            total += usize::from(found.stat.ephemeral_owner == 0);
            tree.progress.report("reading the target", total, None);
            self.versions.record_acl(&found.path, found.stat.aversion);
            let Some(node) = tree.nodes.mark_present(&found.path) else {
                self.versions.record_extra(&found.path, found.stat.version);
                return differences.push(Difference::at(&found, DifferenceKind::Extra));
            };
            let before = differences.len();
            differences.extend(content_differences(node.data, node.acl, &found, roots));
            // `split_by_owner` still needs the old version of a node that differs.
            if differences.len() == before {
                self.versions
                    .record(&found.path, Some(Expected::Version(found.stat.version)));
            }
        })
        .await?;
        Ok((differences, total))
    }

    /// Returns whether a target node that is not in `tree` is known to be absent from the source.
    fn is_absent(&self, tree: &SourceTree, path: &str) -> bool {
        let source_path = self.options.map.from(path);
        let is_hidden = source_path.is_some_and(|path| tree.coverage.hides(&path));
        path != "/" && !tree.has_unknown_gaps && !is_hidden
    }

    /// Fails if the sync would delete or overwrite any node without consent: the target may have its only
    /// current copy. Returns whether the sync relies on the consent.
    fn check_rollback(&self, differences: &[Difference]) -> anyhow::Result<bool> {
        let paths: HashSet<&str> = differences.iter().map(|it| it.path.as_str()).collect();
        let count = paths.len();
        anyhow::ensure!(
            count <= self.allowed_deletes.load(Ordering::Relaxed),
            "the source was restored or has lost writes, or --from leads to a copy of it, so the target may have newer data. A full \
             sync would delete or overwrite {count} of the nodes in the target, which was left unchanged: fail over to it with \
             `zooid link promote`, or roll it back by starting the link with --allow-deletes {count}, and remove that \
             option after the full sync"
        );
        Ok(count > 0)
    }

    /// Fails for a mass deletion without consent.
    fn check_deletes(
        &self,
        differences: &[Difference],
        total: usize,
    ) -> Result<(), MassDeletionError> {
        // After a switchover, the old source still has the ephemeral nodes of its last clients.
        let deletes = differences.iter().filter(|it| {
            it.what == DifferenceKind::Extra
                && it.there.is_some_and(|stat| stat.ephemeral_owner == 0)
        });
        let deletes = deletes.count();
        let is_mass_deletion = is_mass_delete(deletes as u64, total as u64);
        match is_mass_deletion && deletes > self.allowed_deletes.load(Ordering::Relaxed) {
            true => Err(MassDeletionError { deletes, total }),
            false => Ok(()),
        }
    }

    /// Returns the new value of [`State::theirs`](zooid_model::link::State::theirs), the differences
    /// at nodes of other clients, and those that the link may repair. In a subtree that is synced for
    /// the first time, every existing node belongs to another client.
    fn split_by_owner(
        &self,
        roots: &[String],
        differences: Vec<Difference>,
    ) -> (BTreeMap<String, i64>, Vec<Difference>, Vec<Difference>) {
        if self.options.conflicts == ConflictPolicy::Overwrite {
            let ownership = roots.iter().map(|root| (root.clone(), 0));
            return (ownership.collect(), Vec::new(), differences);
        }
        let before = &self.next.theirs;
        let inherit = |root: &String| (root.clone(), before.get(root).copied().unwrap_or(0));
        let mut after: BTreeMap<String, i64> = roots.iter().map(inherit).collect();
        let (foreign, own) = differences.into_iter().partition(|difference| {
            let root = roots.iter().find(|root| is_within(&difference.path, root));
            let (Some(stat), Some(root)) = (&difference.there, root) else {
                return false;
            };
            let Some(foreign_until) = before.get(root) else {
                // 0 means that the link owns everything, but `/` has czxid 0.
                let zxid = after.entry(root.clone()).or_default();
                *zxid = stat.czxid.max(1).max(*zxid);
                return true;
            };
            match self.versions.of(&difference.path) {
                Some(expected) => !expected.matches(stat.version),
                None if self.was_changed_by_others(&difference.path, stat) => true,
                None if *foreign_until == 0 => false,
                None => difference.what == DifferenceKind::Extra || stat.czxid <= *foreign_until,
            }
        });
        (after, foreign, own)
    }

    async fn create_ancestors(&mut self, roots: &[String]) -> anyhow::Result<()> {
        for path in roots.iter().filter_map(|root| parent(root)) {
            loop {
                // A server checks the permission to create before it checks for existence.
                let created = match read_node(&self.client, path, STAT_ONLY).await {
                    Ok(None) => ensure_path(&self.client, path, &acl::open()).await,
                    found => found.map(drop),
                };
                match created {
                    Ok(()) => break,
                    Err(error) if is_transient(&error) => _ = self.read().await?,
                    Err(error) => {
                        return Err(error).context(format!("cannot create {path} in the target"));
                    }
                }
            }
        }
        Ok(())
    }
}

/// Returns the deletes with children first, the creates with parents first, and then the updates.
/// ACLs change last, because a new ACL may forbid the other writes.
fn writes(nodes: &StagedNodes, differences: Vec<Difference>) -> impl Iterator<Item = Write> {
    let (mut deletes, mut updates) = (Vec::new(), Vec::new());
    let mut differences = differences.into_iter().peekable();
    while let Some(Difference { path, what, .. }) = differences.next() {
        let both_differ = differences
            .next_if(|next| next.path == path && next.what != what)
            .is_some();
        let action = match (what, nodes.get(&path)) {
            (_, Some(node)) if both_differ => {
                updates.extend(Write::data_and_acl(
                    &path,
                    node.data.map(Vec::from),
                    node.acl.to_vec(),
                ));
                continue;
            }
            (DifferenceKind::Data(_), Some(node)) => Action::Set {
                data: node.data.map(Vec::from),
                acl: None,
            },
            (DifferenceKind::Acl, Some(node)) => {
                Action::Acl(node.acl.to_vec(), AclStep::Standalone)
            }
            _ => {
                deletes.push(path);
                continue;
            }
        };
        updates.push(Write::new(path, action));
    }
    deletes.sort_unstable();
    let deletes = deletes.into_iter().rev();
    let deletes = deletes.map(|path| Write::new(path, Action::Delete));
    let missing = nodes.missing();
    let creates = missing.map(|(path, node)| Write::create(path.to_owned(), node.to_node()));
    deletes.chain(creates).chain(updates)
}
