//! Remembers across restarts which nodes of the target other clients have changed.
//!
//! A running link recognises such a node by its version. A new instance knows no versions, so it takes a node for
//! another client's if it is in the stored set, if it is newer than the checkpoint, or if it has a value that the
//! source has had neither at the checkpoint nor since. Where the source no longer shows those values, `checksum` decides.

use std::collections::{HashMap, HashSet};
use std::hash::BuildHasher as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use zooid_client::{Acl, Stat};
use zooid_model::link::Checksums;

use super::batch::Expected;
use super::checksum;
use super::kept_nodes::{KeptNodes, PathHash, short_hash};
use super::{SupersededError, Target};
use crate::change::{Change, Kind};
use crate::difference::walk;
use crate::node::ReplicaNodes;
use crate::options::ConflictPolicy;
use crate::progress::ProgressLog;
use crate::session::{KEPT, has_transient_cause};

/// The number of paths that are stored, which fits one request. Only the comparison with the source finds any others.
const MAX_STORED_PATHS: usize = 40_000;

/// The stored form of [`KeptNodes`].
#[derive(Default, Serialize, Deserialize)]
struct KeptRecord {
    /// The concatenated hashes, in Base64.
    paths: String,
}

/// The source's nodes, for [`Target::find_conflicts`].
#[derive(Debug, Default)]
pub struct SourceContents(HashMap<u64, SourceContent>);

impl SourceContents {
    /// Takes every node for one that has changed since the checkpoint.
    pub(crate) fn forget_data(&mut self) {
        self.0
            .values_mut()
            .for_each(|content| content.is_replicated = false);
    }
}

#[derive(Debug)]
struct SourceContent {
    data: Option<PathHash>,
    /// Whether the checkpoint covers the last change of the data.
    is_replicated: bool,
    acl: u64,
}

/// The replicas whose originals have changed since the checkpoint, so that only the source's past can vouch for them.
#[derive(Debug, Default)]
pub struct UnverifiedNodes {
    data: HashMap<String, UnverifiedNode>,
    acls: HashMap<String, UnverifiedAcl>,
}

/// An ACL that was changed in the target, and differs from the source's present one.
#[derive(Debug)]
struct UnverifiedAcl {
    hash: u64,
    /// The source's values that the link may have written.
    candidates: Vec<Vec<Acl<'static>>>,
    /// Whether they include the value at the checkpoint.
    is_complete: bool,
    /// Whether the source is known to have changed it since.
    is_changed: bool,
}

#[derive(Debug)]
struct UnverifiedNode {
    data: TargetData,
    /// Whether it differs from the source at the checkpoint, if that value is known.
    differs: Option<bool>,
    /// Whether the source is known to have changed it since.
    is_changed: bool,
}

#[derive(Debug, Clone, Copy)]
struct TargetData(PathHash);

impl TargetData {
    /// Null and empty data are no conflict: a full sync may have left the one for the other.
    fn equals(self, source: PathHash) -> bool {
        self.0 == source || source == PathHash::default() && self.0 == short_hash(b"")
    }
}

impl UnverifiedNodes {
    /// Whether no further value of the source can change the result.
    pub fn is_empty(&self) -> bool {
        self.data.is_empty() && self.acls.is_empty()
    }

    /// Takes the SHA-256 of a value that a node had at or before the checkpoint. The last one counts.
    pub fn observe_replicated(&mut self, path: &str, hash: &[u8]) {
        if let (Some(node), Some(hash)) = (self.data.get_mut(path), hash.first_chunk()) {
            node.differs = Some(!node.data.equals(*hash));
        }
    }

    /// Takes an ACL that a node has had. `is_replicated` says that the checkpoint covers it.
    pub fn observe_acl(&mut self, path: &str, acl: Vec<Acl<'static>>, is_replicated: bool) {
        if let Some(node) = self.acls.get_mut(path) {
            node.is_complete |= is_replicated;
            if !node.candidates.contains(&acl) {
                node.candidates.push(acl);
            }
        }
    }

    /// Takes a change after the checkpoint.
    pub fn observe_change(&mut self, path: &str, kind: Kind) {
        if let Some(node) = self.data.get_mut(path) {
            // A create is rejected if the target has the node.
            node.is_changed |= matches!(kind, Kind::Set | Kind::Delete);
        }
        if let Some(node) = self.acls.get_mut(path) {
            node.is_changed |= kind == Kind::Acl;
        }
    }

    /// Notes that all changes since the checkpoint were observed. The source's other nodes overwrite nothing.
    pub fn complete(&mut self) {
        self.data
            .retain(|_, node| node.is_changed || node.differs.is_some());
        for node in self.acls.values_mut() {
            node.is_complete |= !node.is_changed;
        }
    }

    /// Takes a deletion at or before the checkpoint, which voids the node's earlier values.
    pub fn observe_deleted(&mut self, path: &str) {
        if let Some(node) = self.data.get_mut(path) {
            node.differs = None;
        }
    }

    /// Takes the SHA-256 of a value that a node has had at or after the checkpoint. Replacing an equal one loses nothing.
    pub fn observe_later(&mut self, path: &str, hash: &[u8]) {
        if let (Some(node), Some(hash)) = (self.data.get(path), hash.first_chunk())
            && node.data.equals(*hash)
        {
            self.data.remove(path);
        }
    }
}

impl Target {
    /// Whether a link that resumes must call [`Target::find_conflicts`] first.
    pub fn keeps_conflicts(&self) -> bool {
        self.options.conflicts == ConflictPolicy::Refuse
    }

    /// Adds a source node to `contents`, or removes a deleted one. Its data must be its SHA-256. `is_replicated` says that
    /// the checkpoint covers its last change.
    pub fn add_content(&self, contents: &mut SourceContents, change: Change, is_replicated: bool) {
        let Some(path) = self.options.map.to(&change.path) else {
            return;
        };
        let (key, exists) = (self.hasher.hash_one(&path), change.kind != Kind::Delete);
        // An ACL that cannot be replicated is reported when a change needs it.
        match ReplicaNodes::new(&self.options, &path, change) {
            Ok(Some(ReplicaNodes { node, .. })) if exists => {
                let data = node.data.and_then(|hash| hash.first_chunk().copied());
                contents.0.insert(
                    key,
                    SourceContent {
                        data,
                        is_replicated,
                        acl: self.acl_hash(&node.acl),
                    },
                );
            }
            _ => _ = contents.0.remove(&key),
        }
    }

    /// Reads the target's subtrees, and learns the versions that this instance would know had it written them. Returns
    /// the nodes for [`Target::keep_differing`], by their paths in the source.
    ///
    /// # Errors
    /// A node is unreadable, or those of [`Target::apply`].
    pub async fn find_conflicts(
        &mut self,
        contents: SourceContents,
    ) -> anyhow::Result<UnverifiedNodes> {
        let (roots, mut progress) = (self.options.map.target_roots(), ProgressLog::default());
        self.versions.reserve(contents.0.len());
        loop {
            let (client, mut kept, mut count) = (self.client.clone(), KeptNodes::default(), 0);
            let (mut unverified, mut sums, mut extra) =
                (UnverifiedNodes::default(), Checksums::default(), Vec::new());
            let walked = walk(&client, &roots, |found| {
                count += 1;
                progress.report("reading the target", count, None);
                let is_persistent = found.stat.ephemeral_owner == 0;
                checksum::add(&mut sums, &found.path, [is_persistent.into(), 0, 0]);
                let key = self.hasher.hash_one(&found.path);
                let source = contents.0.get(&key);
                // Also for a node that the source has deleted since: its ACL may have changed before that.
                self.versions.record_acl(&found.path, found.stat.aversion);
                let data = TargetData(short_hash(found.data.as_deref().unwrap_or_default()));
                let is_equal = source.and_then(|it| it.data).map(|hash| data.equals(hash));
                let differs = is_equal == Some(false) && source.is_some_and(|it| it.is_replicated);
                // A later node that only the target has is no replica. A full sync decides about it.
                let is_replica = source.is_some() || found.stat.czxid <= self.checkpoint_zxid;
                if differs || is_replica && self.was_changed_by_others(&found.path, &found.stat) {
                    kept.set(&found.path, true);
                    self.versions.record(&found.path, Some(Expected::Foreign));
                    return;
                }
                if is_replica
                    && is_equal != Some(true)
                    && let Some(path) = self.options.map.from(&found.path)
                {
                    unverified.data.insert(
                        path,
                        UnverifiedNode {
                            data,
                            differs: None,
                            is_changed: false,
                        },
                    );
                }
                if source.is_none() {
                    self.versions.record_extra(&found.path, found.stat.version);
                    extra.extend(is_persistent.then(|| (found.path.clone(), found.stat.version)));
                }
                if let Some(source) = source {
                    self.versions
                        .record(&found.path, Some(Expected::Version(found.stat.version)));
                    let (may_be_old, is_changed) = (
                        self.unverified.has_earlier_conflicts,
                        found.stat.aversion != 0,
                    );
                    let hash = (may_be_old || is_changed).then(|| self.acl_hash(&found.acl));
                    let Some(hash) = hash.filter(|hash| *hash != source.acl) else {
                        return;
                    };
                    if may_be_old {
                        self.unverified.suspects.insert(key);
                    }
                    if is_changed && let Some(path) = self.options.map.from(&found.path) {
                        unverified.acls.insert(
                            path,
                            UnverifiedAcl {
                                hash,
                                candidates: Vec::new(),
                                is_complete: false,
                                is_changed: false,
                            },
                        );
                    }
                }
            });
            match walked.await {
                Err(error) if has_transient_cause(&error) => _ = self.read().await?,
                walked => {
                    walked?;
                    // If the target has only the link's nodes, the extra ones are those that the source has deleted since.
                    if self
                        .stored
                        .checksums
                        .is_some_and(|stored| stored.nodes == sums.nodes)
                    {
                        for (path, version) in extra {
                            self.versions
                                .record(&path, Some(Expected::Version(version)));
                        }
                    }
                    // This drops the paths of deleted nodes.
                    let before = &self.versions.kept;
                    kept.is_changed = before.is_changed || before.hashes != kept.hashes;
                    self.versions.kept = kept;
                    return Ok(unverified);
                }
            }
        }
    }

    /// Completes [`Target::find_conflicts`], once `nodes` has seen the values that the source still knows.
    ///
    /// # Errors
    /// The source's changes could overwrite another client's write, or those of [`Target::apply`].
    pub async fn keep_differing(&mut self, nodes: UnverifiedNodes) -> anyhow::Result<()> {
        let differing = nodes
            .data
            .iter()
            .filter(|(_, node)| node.differs == Some(true));
        for path in differing.filter_map(|(path, _)| self.options.map.to(path)) {
            self.versions.record(&path, Some(Expected::Foreign));
        }
        let data = nodes.data.iter().filter(|(_, node)| node.differs.is_none());
        let acls = nodes.acls.iter().filter(|(_, node)| !node.is_complete);
        let paths = data.map(|(path, _)| path).chain(acls.map(|(path, _)| path));
        let paths: HashSet<String> = paths.filter_map(|path| self.options.map.to(path)).collect();
        self.check_unverifiable(paths.iter().map(String::as_str).collect())
            .await?;
        self.start_checksum();
        for (path, node) in nodes.acls.into_iter().filter(|(_, node)| node.is_complete) {
            let Some(path) = self.options.map.to(&path) else {
                continue;
            };
            let mut replicas = node
                .candidates
                .into_iter()
                .map(|acl| self.options.acls.of(&path, acl));
            if replicas.all(|acl| acl.is_ok_and(|acl| self.acl_hash(&acl) != node.hash)) {
                // The source's next change of this ACL is a conflict.
                self.versions.record_acl(&path, 0);
            }
        }
        let nodes = self.versions.kept.hashes.len();
        if nodes > 0 {
            tracing::warn!(
                nodes,
                "keeping the target's version of nodes that other clients have changed"
            );
        }
        self.store_kept().await
    }

    /// Whether an earlier instance has kept a node, or it has changed while none ran.
    pub(super) fn was_changed_by_others(&self, path: &str, stat: &Stat) -> bool {
        stat.mzxid > self.checkpoint_zxid || self.versions.kept.contains(path)
    }

    fn acl_hash(&self, acl: &[Acl<'_>]) -> u64 {
        self.hasher.hash_one(zooid_subtree::acl::format(acl))
    }

    /// Reads what earlier instances have kept, and when the last of them wrote. A link that is new or overwrites keeps nothing.
    pub(super) async fn load_kept(&mut self) -> anyhow::Result<()> {
        let stored = STANDARD.decode(self.load_record::<KeptRecord>(KEPT).await?.paths)?;
        if self.stored.copies == 0 || !self.keeps_conflicts() {
            self.versions.kept.is_changed = !stored.is_empty();
            return Ok(());
        }
        self.versions.kept.hashes = stored.as_chunks().0.iter().copied().collect();
        let stat = self.client.exists(&self.node).await?;
        self.checkpoint_zxid = stat.map_or(i64::MAX, |stat| stat.mzxid);
        Ok(())
    }

    /// Stores the kept nodes if they have changed. This must precede the checkpoint that passes their conflict.
    pub(super) async fn store_kept(&mut self) -> anyhow::Result<()> {
        if !std::mem::take(&mut self.versions.kept.is_changed) {
            return Ok(());
        }
        // The late writes of an instance that has lost the lock look like another client's, but they change the state too.
        let expected = self.next_version;
        if self.in_flight.is_empty()
            && !zooid_proto::version::matches(expected, self.read().await?.1)
        {
            return Err(SupersededError(self.node.clone()).into());
        }
        let kept = &self.versions.kept;
        let bytes: Vec<u8> = kept
            .hashes
            .iter()
            .take(MAX_STORED_PATHS)
            .flatten()
            .copied()
            .collect();
        self.store_record(
            KEPT,
            &KeptRecord {
                paths: STANDARD.encode(bytes),
            },
        )
        .await
    }
}
