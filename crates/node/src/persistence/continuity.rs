//! Detects missing transactions where the log passes from one epoch to the next.
//!
//! Zxids are consecutive only within an epoch, so the log alone does not show such a gap.

use std::collections::BTreeSet;
use zooid_proto::path::{CONFIG, parent};
use zooid_proto::timeline::Timeline;
use zooid_proto::txn::Txn;
use zooid_proto::version;
use zooid_proto::zxid::{counter, epoch, make};
use zooid_store::record::Record;
use zooid_store::snapshot::SnapshotNode;
use zooid_tree::Tree;
use zooid_zab::mutations::RepairSafeguard;

/// What is known about the history that a log must contain.
#[derive(Debug, Clone, Default)]
pub(crate) struct Continuity {
    pub(crate) timeline: Timeline,
    /// A committed transaction that this server has logged, or 0.
    committed: i64,
    /// The epoch in which the server has recorded that commit.
    served_epoch: i64,
    standalone_after: Option<i64>,
    /// The last recorded epoch of an intact server that has crashed. The record can miss that epoch's end.
    crash_epoch: Option<i64>,
    /// A gap that an earlier replay has found.
    pub(crate) gap: Option<Gap>,
    /// The newest change in the snapshot. Java's snapshots can be fuzzy up to the end of that epoch.
    pub(crate) newest_in_snapshot: i64,
    /// The earliest unrecorded start of an epoch that no digest has confirmed.
    unconfirmed: Option<UnconfirmedStart>,
    /// That start, once a later transaction builds on another tree than the log yields.
    contradicted: Option<Gap>,
}

/// Transactions are missing at an epoch boundary between these two.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Gap {
    earliest_start: i64,
    revealed_by: i64,
}

#[derive(Debug, Clone)]
struct UnconfirmedStart {
    zxid: i64,
    /// The timeline without its predecessor, because readers take a recorded one as proof.
    fallback: Timeline,
    /// Whether a crash explains why it is unrecorded.
    follows_crash: bool,
}

impl Continuity {
    pub(crate) fn new(record: &Record) -> Continuity {
        let known = &record.provenance;
        Continuity {
            timeline: known.timeline.clone(),
            committed: known.committed.zxid.min(record.synced),
            served_epoch: known.committed.epoch,
            standalone_after: known.standalone_after,
            crash_epoch: (record.epochs.map(|it| it.current))
                .filter(|_| record.stopped_at.is_none() && known.recovery.is_none()),
            ..Continuity::default()
        }
    }

    /// Adds the transaction that the log has after `previous`, unless others are missing before it.
    pub(crate) fn advance(&mut self, previous: i64, zxid: i64, txn: &[u8]) -> Result<(), String> {
        let is_boundary = epoch(zxid) > epoch(previous);
        if is_boundary && RepairSafeguard::EpochGapsDetected.applies() {
            let skips_commit =
                (previous + 1..zxid).contains(&self.committed) && counter(self.committed) > 0;
            let gap = self.gap.filter(|it| it.earliest_start == zxid);
            if let Some(Gap { revealed_by, .. }) =
                gap.filter(|it| epoch(it.revealed_by) > epoch(zxid))
            {
                return Err(format!(
                    "transactions after {previous:#x} are missing, here or at the end of a later epoch before {revealed_by:#x}"
                ));
            }
            if skips_commit || gap.is_some() || self.timeline.has_gap(previous, zxid, txn) {
                return Err(format!("transactions after {previous:#x} are missing"));
            }
        }
        if self.standalone_after == Some(zxid - 1) {
            self.timeline.begin_detour(zxid, txn);
            if let Some(start) = &mut self.unconfirmed {
                start.fallback.begin_detour(zxid, txn);
            }
        }
        // Java logs some entries twice.
        if zxid > previous && counter(zxid) == 1 {
            let is_recorded = self.timeline.predecessor(zxid, txn) == Some(previous)
                || (self.served_epoch, self.committed) == (epoch(zxid), previous);
            if is_boundary && !is_recorded {
                let start = self.unconfirmed.get_or_insert_with(|| UnconfirmedStart {
                    zxid,
                    fallback: self.timeline.clone(),
                    follows_crash: self
                        .crash_epoch
                        .is_some_and(|it| (epoch(previous)..=epoch(zxid)).contains(&it)),
                });
                // A later boundary is a likelier place for a gap than the beginning of the ensemble.
                if start.zxid == make(1, 1) {
                    start.zxid = zxid;
                }
            }
            if let Some(start) = &mut self.unconfirmed {
                start.fallback.observe(zxid - 1, zxid, txn);
            }
            self.timeline.observe(previous, zxid, txn);
        }
        Ok(())
    }

    /// Whether the transaction `zxid` follows an unconfirmed start, and cannot have been prepared on `tree`.
    pub(crate) fn is_contradicted_by(&self, tree: &Tree, zxid: i64, txn: &Txn<'_>) -> bool {
        self.unconfirmed.is_some()
            && zxid > tree.last_processed_zxid()
            && epoch(zxid) > epoch(self.newest_in_snapshot)
            && contradicts(tree, txn)
    }

    /// Records that a transaction contradicts the unconfirmed start, perhaps only by its digest. Returns whether there is one.
    pub(crate) fn reject_start(&mut self, revealed_by: i64, is_only_digest: bool) -> bool {
        let Some(start) = self.unconfirmed.take() else {
            return false;
        };
        self.timeline = start.fallback;
        // A diverged leader leaves the same bytes. The members then compare their digests at run time.
        if !(is_only_digest && start.follows_crash) {
            self.contradicted.get_or_insert(Gap {
                earliest_start: start.zxid,
                revealed_by,
            });
        }
        true
    }

    /// Records a digest. One that matches covers the whole tree, so any missing change has been overwritten.
    pub(crate) fn on_digest(&mut self, matches: bool) {
        self.unconfirmed = None;
        self.contradicted.take_if(|_| matches);
    }

    /// Returns the proven timeline, and any gap.
    pub(crate) fn finish(self) -> (Timeline, Option<Gap>) {
        let timeline = self.unconfirmed.map_or(self.timeline, |it| it.fallback);
        (timeline, self.contradicted)
    }
}

/// The operations of a multi, or else the transaction itself.
pub(crate) fn operations<'t>(txn: &'t Txn<'t>) -> &'t [Txn<'t>] {
    match txn {
        Txn::Multi(parts) => parts,
        one => std::slice::from_ref(one),
    }
}

/// Whether `txn` builds on a change that `tree` does not have: it skips a version, needs a node that is
/// missing, creates one that exists, or deletes one with children.
/// It may overwrite that change, which its digest then cannot reveal.
pub(crate) fn contradicts(tree: &Tree, txn: &Txn<'_>) -> bool {
    // The tree has the state before a multi, so only the first change of each field is checked.
    let (mut created_or_deleted, mut updated) = (BTreeSet::new(), BTreeSet::new());
    operations(txn).iter().any(|operation| {
        // Each member sets the versions of the configuration node by itself.
        let Some(path) = operation.path().filter(|&path| path != CONFIG) else {
            return false;
        };
        let (target, field, new) = match operation {
            Txn::SetData(it) => (Some(path), 0, it.version),
            Txn::SetAcl(it) => (Some(path), 1, it.version),
            Txn::Create(it) | Txn::Create2(it) => (parent(path), 2, it.parent_cversion),
            Txn::CreateContainer(it) => (parent(path), 2, it.parent_cversion),
            Txn::CreateTtl(it) => (parent(path), 2, it.parent_cversion),
            Txn::Delete(_) | Txn::DeleteContainer(_) => {
                let is_first = created_or_deleted.is_empty();
                let is_wrong = tree
                    .get(path)
                    .is_none_or(|node| is_first && node.child_count() > 0);
                return created_or_deleted.insert(path) && is_wrong;
            }
            _ => return false,
        };
        if target != Some(path) && created_or_deleted.insert(path) && tree.get(path).is_some() {
            return true;
        }
        let target =
            target.filter(|it| !created_or_deleted.contains(it) && updated.insert((*it, field)));
        target.is_some_and(|target| {
            let stat = tree.get(target).map(|node| node.persisted());
            stat.is_none_or(|it| {
                let next = [
                    version::next(it.version),
                    version::next(it.aversion),
                    it.cversion.wrapping_add(1),
                ];
                new.wrapping_sub(next[field]) > 0
            })
        })
    })
}

/// The zxid of a node's last change. That of the configuration node can come from a file.
pub(crate) fn last_change(node: &SnapshotNode<'_>) -> i64 {
    match &*node.path {
        CONFIG => 0,
        _ => node.stat.mzxid.max(node.stat.pzxid),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_proto::records::StatPersisted;
    use zooid_proto::txn::SetDataTxn;
    use zooid_tree::{TreeLoader, TreeOptions};

    #[test]
    fn a_skipped_version_minus_one_is_no_gap() {
        let mut loader = TreeLoader::new(TreeOptions::default());
        let stat = StatPersisted {
            version: -2,
            ..StatPersisted::default()
        };
        for path in ["", "/a"] {
            loader.add_node(path, None, -1, &stat).unwrap();
        }
        let tree = loader.finish().unwrap();
        let is_gap = |version| {
            let (path, data) = ("/a".into(), None);
            contradicts(
                &tree,
                &Txn::SetData(SetDataTxn {
                    path,
                    data,
                    version,
                }),
            )
        };
        assert_eq!([-1, 0, 1].map(is_gap), [false, false, true]);
    }
}
