//! Detects missing transactions where the log passes from one epoch to the next.
//!
//! Zxids are consecutive only within an epoch, so the log alone does not show such a gap.

use std::collections::BTreeSet;
use zooid_proto::path::parent;
use zooid_proto::timeline::Timeline;
use zooid_proto::txn::Txn;
use zooid_proto::zxid::{counter, epoch};
use zooid_tree::Tree;
use zooid_zab::mutations::RepairSafeguard;

/// What is known about the history that a log must contain.
#[derive(Debug, Clone, Default)]
pub(crate) struct Continuity {
    pub(crate) timeline: Timeline,
    /// A committed transaction that this server has logged, or 0.
    pub(crate) committed: i64,
    /// The timeline without the predecessors that the tree has yet to confirm. It applies if the tree
    /// contradicts them, because readers take a recorded predecessor as proof.
    pub(crate) fallback: Option<Timeline>,
}

impl Continuity {
    /// Adds the transaction that the log has after `previous`, unless others are missing before it.
    pub(crate) fn advance(&mut self, previous: i64, zxid: i64, txn: &[u8]) -> Result<(), String> {
        if epoch(zxid) > epoch(previous) && RepairSafeguard::EpochGapsDetected.applies() {
            let skips_commit =
                (previous + 1..zxid).contains(&self.committed) && counter(self.committed) > 0;
            if skips_commit || self.timeline.has_gap(previous, zxid, txn) {
                return Err(format!("transactions after {previous:#x} are missing"));
            }
        }
        // Java logs some entries twice.
        if zxid > previous && counter(zxid) == 1 {
            let fallback = self.fallback.get_or_insert_with(|| self.timeline.clone());
            fallback.observe(zxid - 1, zxid, txn);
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
