//! Detects missing transactions where the log passes from one epoch to the next.
//!
//! Zxids are consecutive only within an epoch, so the log alone does not show such a gap.

use std::collections::BTreeSet;
use zooid_proto::internal::{begin_detour, predecessor};
use zooid_proto::path::parent;
use zooid_proto::timeline::Timeline;
use zooid_proto::txn::Txn;
use zooid_proto::zxid::{counter, epoch};
use zooid_store::record::Record;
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
    /// The first transaction after a gap that an earlier replay has found.
    pub(crate) after_gap: Option<i64>,
    /// The start of an epoch that the tree has yet to confirm.
    pub(crate) unconfirmed: Option<UnconfirmedStart>,
}

#[derive(Debug, Clone)]
pub(crate) struct UnconfirmedStart {
    pub(crate) zxid: i64,
    /// The timeline without its predecessor. It applies if the tree contradicts that predecessor,
    /// because readers take a recorded one as proof.
    pub(crate) fallback: Timeline,
}

impl Continuity {
    pub(crate) fn new(record: &Record) -> Continuity {
        let known = &record.provenance;
        Continuity {
            timeline: known.timeline.clone(),
            committed: known.committed.zxid.min(record.synced),
            served_epoch: known.committed.epoch,
            standalone_after: known.standalone_after,
            ..Continuity::default()
        }
    }

    /// Adds the transaction that the log has after `previous`, unless others are missing before it.
    pub(crate) fn advance(&mut self, previous: i64, zxid: i64, txn: &[u8]) -> Result<(), String> {
        let is_boundary = epoch(zxid) > epoch(previous);
        if is_boundary && RepairSafeguard::EpochGapsDetected.applies() {
            let skips_commit =
                (previous + 1..zxid).contains(&self.committed) && counter(self.committed) > 0;
            if skips_commit
                || self.after_gap == Some(zxid)
                || self.timeline.has_gap(previous, zxid, txn)
            {
                return Err(format!("transactions after {previous:#x} are missing"));
            }
        }
        if self.standalone_after == Some(zxid - 1) {
            begin_detour(&mut self.timeline, zxid, txn);
        }
        // Java logs some entries twice.
        if zxid > previous && counter(zxid) == 1 {
            let is_recorded = predecessor(&self.timeline, zxid, txn) == Some(previous)
                || (self.served_epoch, self.committed) == (epoch(zxid), previous);
            if is_boundary && !is_recorded && self.unconfirmed.is_none() {
                let fallback = self.timeline.clone();
                self.unconfirmed = Some(UnconfirmedStart { zxid, fallback });
            }
            if let Some(start) = &mut self.unconfirmed {
                start.fallback.observe(zxid - 1, zxid, txn);
            }
            self.timeline.observe(previous, zxid, txn);
        }
        Ok(())
    }
}

/// The operations of a multi, or else the transaction itself.
pub(crate) fn operations<'t>(txn: &'t Txn<'t>) -> &'t [Txn<'t>] {
    match txn {
        Txn::Multi(parts) => parts,
        one => std::slice::from_ref(one),
    }
}

/// Whether `txn` raises a version in `tree` by more than one. It then overwrites a missing change, which
/// its digest cannot reveal.
pub(crate) fn skips_version(tree: &Tree, txn: &Txn<'_>) -> bool {
    let mut seen = BTreeSet::new();
    operations(txn).iter().any(|operation| {
        let (path, field, new) = match operation {
            Txn::SetData(it) => (Some(&*it.path), 0, it.version),
            Txn::SetAcl(it) => (Some(&*it.path), 1, it.version),
            Txn::Create(it) | Txn::Create2(it) => (parent(&it.path), 2, it.parent_cversion),
            Txn::CreateContainer(it) => (parent(&it.path), 2, it.parent_cversion),
            Txn::CreateTtl(it) => (parent(&it.path), 2, it.parent_cversion),
            _ => return false,
        };
        let stat = path.and_then(|path| Some(tree.get(path)?.persisted()));
        let old = stat.map(|it| [it.version, it.aversion, it.cversion][field]);
        seen.insert((path, field)) && old.is_some_and(|old| new.wrapping_sub(old) > 1)
    })
}
