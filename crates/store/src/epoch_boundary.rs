//! Decides whether transactions are missing where a log passes from one epoch to a later one.
//!
//! Zxids are consecutive only within an epoch, so the log alone does not show how an epoch ended.
//! The timeline does, but it lacks the oldest epochs and those that began under Java or an earlier
//! release. For these the files decide: whatever replaces a part of the log leaves a snapshot.

use crate::files::FileSystem;
use crate::layout::ZxidFile;
use crate::snapshot::{SnapshotNode, SnapshotSink, passes_precheck, read_file};
use zooid_proto::internal::predecessor;
use zooid_proto::provenance::Provenance;
use zooid_proto::records::Acl;
use zooid_proto::zxid::{counter, epoch};

/// The point at which a log passes from `previous` to `next`, the first zxid of a later epoch.
#[derive(Clone, Copy)]
pub(crate) struct EpochBoundary<'a> {
    pub(crate) previous: i64,
    pub(crate) next: i64,
    /// The transaction `next`, if the log has it.
    pub(crate) txn: Option<&'a [u8]>,
    /// Whether the reader has seen every log file since `previous`.
    pub(crate) is_anchored: bool,
}

impl EpochBoundary<'_> {
    /// Whether no transaction is missing. Evidence of a missing one overrides any other.
    pub(crate) fn is_contiguous(
        &self,
        files: &dyn FileSystem,
        provenance: &Provenance,
        snapshots: &[ZxidFile],
    ) -> bool {
        let (timeline, previous, next) = (&provenance.timeline, self.previous, self.next);
        let forks = timeline.forks().filter(|fork| fork.1 <= epoch(next));
        // The timeline is published after a delay. Until then, `committed` ends the earlier epoch.
        let mut known = (snapshots.iter().map(|file| file.zxid))
            .chain(forks.map(|(last_zxid, _)| last_zxid))
            .chain([provenance.committed.zxid]);
        if known.any(|zxid| self.skips(zxid)) {
            return false;
        }
        if let Some(txn) = self.txn {
            if timeline.has_gap(previous, next, txn) {
                return false;
            }
            if predecessor(timeline, next, txn) == Some(previous) {
                return true;
            }
        }
        // The remaining ones are named after the initial zxid of an epoch, which is no transaction.
        let mut between = (snapshots.iter())
            .filter(|file| previous < file.zxid && file.zxid < next)
            .filter(|file| {
                !timeline
                    .forks()
                    .any(|it| it == (previous, epoch(file.zxid)))
            });
        self.is_anchored && !between.any(|file| self.may_skip_part_of(files, file))
    }

    fn skips(&self, zxid: i64) -> bool {
        self.previous < zxid && zxid < self.next && counter(zxid) != 0
    }

    /// Whether a snapshot reflects a skipped transaction, or can no longer be read.
    fn may_skip_part_of(&self, files: &dyn FileSystem, snapshot: &ZxidFile) -> bool {
        // An unfinished snapshot has replaced nothing.
        if matches!(passes_precheck(files, snapshot), Ok(false)) {
            return false;
        }
        match read_file(files, &snapshot.path, &mut SkippedChangeSearch(*self)) {
            Ok(meta) => meta.digest.is_some_and(|digest| self.skips(digest.zxid)),
            Err(_) => true,
        }
    }
}

/// Rejects a snapshot at the first node that a skipped transaction has changed.
struct SkippedChangeSearch<'a>(EpochBoundary<'a>);

impl SnapshotSink for SkippedChangeSearch<'_> {
    fn session(&mut self, _id: i64, _timeout_ms: i32) -> Result<(), String> {
        Ok(())
    }

    fn acl(&mut self, _id: i64, _acl: &[Acl<'_>]) -> Result<(), String> {
        Ok(())
    }

    fn node(&mut self, node: &SnapshotNode<'_>) -> Result<(), String> {
        match self.0.skips(node.stat.mzxid) || self.0.skips(node.stat.pzxid) {
            true => Err("the log lacks the last change of this node".to_owned()),
            false => Ok(()),
        }
    }
}
