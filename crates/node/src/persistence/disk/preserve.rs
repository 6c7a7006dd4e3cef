//! Decides which copy to keep of the transactions that a truncation or a snapshot replaces.
//!
//! Data that was committed gets a full copy and a warning. A tail that was not known to be
//! committed is the routine result of a failover, and goes to one small file.

use super::{Disk, LargeWrite};
use crate::persistence::ancestry;
use crate::persistence::expected_files::committed_up_to;
use std::path::{Path, PathBuf};
use zooid_proto::provenance::RecoveryCause;
use zooid_proto::zxid;
use zooid_store::truncate::TruncationPlan;
use zooid_store::{DataDirs, StoreError, cut_entries, kept};
use zooid_zab::mutations::RepairSafeguard;

impl Disk {
    /// Preserves the transactions from after `zxid` to `last_zxid`, which `plan` removes.
    pub(super) fn preserve_truncated(
        &self,
        plan: &TruncationPlan,
        zxid: i64,
        last_zxid: i64,
    ) -> Result<(), StoreError> {
        let is_routine = !plan.removes_committed() && !self.loses_committed(zxid, true);
        if is_routine && self.save_tail(zxid, last_zxid)? {
            return Ok(());
        }
        self.preserve_files(plan.truncated_file())
    }

    /// Preserves whatever `theirs`, which is about to be installed, may lack.
    pub(super) fn preserve_replaced(
        &self,
        theirs: &dyn ancestry::OtherState,
        their_zxid: i64,
    ) -> Result<(), StoreError> {
        let ours = self.shared.tree.read();
        let (applied, has_nodes) = (ours.last_processed_zxid(), super::has_nodes(&ours));
        let contains_tree = ancestry::descends_from(theirs, &ours, i64::MAX);
        let committed = Some(self.committed)
            .filter(|&zxid| zxid > 0)
            .unwrap_or(applied)
            .min(applied);
        let contains_committed = contains_tree || ancestry::descends_from(theirs, &ours, committed);
        drop(ours);
        if !contains_committed || self.loses_committed(their_zxid, has_nodes) {
            return self.preserve_files(None);
        }
        let last_zxid = self.last_logged();
        // After a restart, the tree includes the tail, and the recorded commit may be absent or purged.
        let snapshot = self.shared.storage.inventory.lock().snapshot.clone();
        let base = snapshot.map_or(applied, |file| file.zxid.min(applied));
        let is_known = self.committed > 0 || !contains_tree;
        // An earlier state contains this tree if the transactions since have changed no node.
        let is_same_epoch = zxid::epoch(their_zxid) == zxid::epoch(last_zxid)
            && RepairSafeguard::RewoundTailPreserved.applies();
        let shared = if is_same_epoch { their_zxid } else { last_zxid };
        let save_after = |zxid: i64| self.save_tail(zxid.min(shared), last_zxid);
        if is_known && save_after(committed)?
            || contains_tree && (save_after(base)? || save_after(applied)?)
        {
            return Ok(());
        }
        self.preserve_files(None)
    }

    /// Raises the known commit. It is kept here, because the provenance may already describe the
    /// leader's history when this server's own is cut.
    pub(super) fn track_commit(&mut self) {
        if let Some(provenance) = self.shared.provenance.latest() {
            self.committed = self
                .committed
                .max(committed_up_to(&provenance, self.last_logged()));
        }
    }

    /// Whether continuing from the leader's `zxid` discards transactions that clients have seen.
    fn loses_committed(&self, zxid: i64, has_nodes: bool) -> bool {
        let provenance = self.shared.provenance.latest().unwrap_or_default();
        let is_cut = zxid < self.committed || provenance.timeline.has_abandoned(self.committed);
        provenance.recovery == Some(RecoveryCause::Diverged) && self.last_logged() > 0
            || has_nodes && is_cut && zxid::counter(self.committed) > 0
    }

    /// Returns `false` if the entries cannot be saved as one file.
    fn save_tail(&self, zxid: i64, last_zxid: i64) -> Result<bool, StoreError> {
        if last_zxid <= zxid || !RepairSafeguard::TailPreserved.applies() {
            return Ok(true);
        }
        let Some(file) = cut_entries::save_tail(&*self.files, &self.dirs, zxid, last_zxid)? else {
            return Ok(false);
        };
        tracing::info!(
            file = %file.display(),
            after = format_args!("0x{zxid:x}"),
            last = format_args!("0x{last_zxid:x}"),
            "saved the end of the log, which was not known to be committed"
        );
        Ok(true)
    }

    /// Preserves the current files before a state that lacks their data replaces them. `cut` is a
    /// log file that is about to be truncated.
    pub(super) fn preserve_files(&self, cut: Option<&Path>) -> Result<(), StoreError> {
        let (nodes, zxid) = {
            let tree = self.shared.tree.read();
            (tree.len(), tree.last_processed_zxid())
        };
        let note = |kept: &DataDirs| {
            format!(
                "This directory holds a ZooKeeper server's data up to zxid 0x{zxid:x} ({nodes} nodes). It was replaced by a snapshot, from the leader or from a restore, that does not include this data.\nTo read it, serve a copy:\n{}\nRemove it when it is no longer needed.\n",
                preserved_data_command(kept)
            )
        };
        // The other files are linked.
        let copied = cut.and_then(|path| self.files.stat(path).ok()?);
        let kind = LargeWrite::Copy(copied.map_or(0, |meta| meta.len));
        let kept = self.with_room(kind, || kept::preserve(&*self.files, &self.dirs, note, cut))?;
        let way_back = preserved_data_command(&kept);
        tracing::warn!(
            nodes,
            zxid = format_args!("0x{zxid:x}"),
            "this server's data is being replaced by a snapshot that does not include it; the old data is kept in \
             {}: to read it, serve a copy ({way_back})",
            zooid_store::kept::locations(&kept)
        );
        Ok(())
    }
}

/// The command that serves a copy of preserved data. A server would add to, and purge, the original.
/// A diverged tree does not match the digests in its log.
fn preserved_data_command(kept: &DataDirs) -> String {
    let mut dirs = vec![kept.snap_dir(), kept.log_dir()];
    dirs.dedup();
    let copy = |dir: &PathBuf| {
        let quoted = dir.to_string_lossy().replace('\'', r"'\''");
        format!("cp -R '{quoted}' COPY && ")
    };
    format!(
        "mkdir COPY && {}zooid serve --data-dir COPY --client-port PORT -Dzookeeper.admin.enableServer=false -Dzookeeper.digest.enabled=false",
        dirs.iter().map(copy).collect::<String>()
    )
}
