//! Decides whether transactions are missing where a log passes from one epoch to a later one.
//!
//! Zxids are consecutive only within an epoch, so the log alone does not show how an epoch ended.
//! The timeline does, but it lacks the oldest epochs and those that began under Java or an earlier
//! release. For these the files decide: whatever replaces a part of the log leaves a snapshot, and a
//! deleted log leaves traces in the later transactions and snapshots.

use crate::error::StoreError;
use crate::files::FileSystem;
use crate::layout::{BoundaryCheck, DataDirs, ZxidFile};
use crate::snapshot::{SnapshotMeta, SnapshotNode, SnapshotSink, passes_precheck, read_file};
use std::io::ErrorKind::NotFound;
use std::sync::PoisonError;
use zooid_proto::path::CONFIG;
use zooid_proto::provenance::Provenance;
use zooid_proto::records::Acl;
use zooid_proto::zxid::{counter, epoch};

/// Bounds the cache. The oldest boundary is dropped first.
const MAX_VERDICTS: usize = 4096;

/// Sets the check that the log readers of `dirs` use. It needs the tree, which this crate does not have.
pub fn with_boundary_check(mut dirs: DataDirs, check: Option<BoundaryCheck>) -> DataDirs {
    dirs.boundaries.check = check;
    dirs
}

/// Reads a snapshot, unless it is unfinished, corrupt or purged, so that another must stand in for it.
pub fn read_if_intact(
    files: &dyn FileSystem,
    snapshot: &ZxidFile,
    sink: &mut dyn SnapshotSink,
) -> Result<Option<SnapshotMeta>, StoreError> {
    match read_file(files, &snapshot.path, sink) {
        Err(StoreError::CorruptSnapshot { .. }) => Ok(None),
        Err(StoreError::Io { source, .. }) if source.kind() == NotFound => Ok(None),
        read => read.map(Some),
    }
}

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
        dirs: &DataDirs,
        provenance: &Provenance,
        snapshots: &[ZxidFile],
    ) -> Result<bool, StoreError> {
        let (timeline, previous, next) = (&provenance.timeline, self.previous, self.next);
        let forks = timeline.forks().filter(|fork| fork.1 <= epoch(next));
        // The timeline is published after a delay. Until then, `committed` ends the earlier epoch.
        let mut known = (snapshots.iter().map(|file| file.zxid))
            .chain(forks.map(|(last_zxid, _)| last_zxid))
            .chain([provenance.committed.zxid]);
        if known.any(|zxid| self.skips(zxid)) {
            return Ok(false);
        }
        if let Some(txn) = self.txn {
            if timeline.has_gap(previous, next, txn) {
                return Ok(false);
            }
            if timeline.predecessor(next, txn) == Some(previous) {
                return Ok(true);
            }
        }
        // The remaining ones are named after the initial zxid of an epoch, which is no transaction.
        let between = (snapshots.iter())
            .filter(|file| previous < file.zxid && file.zxid < next)
            .filter(|file| {
                !timeline
                    .forks()
                    .any(|it| it == (previous, epoch(file.zxid)))
            });
        if !self.is_anchored {
            return Ok(false);
        }
        let mut needs_proof = false;
        for file in between {
            match self.skips_part_of(files, file) {
                Ok(false) => {}
                // It may have replaced a part of the log, which only the digests can now rule out.
                Err(StoreError::CorruptSnapshot { .. }) => needs_proof = true,
                // A purge has removed it since the reader listed the directory.
                Err(StoreError::Io { source, .. }) if source.kind() == NotFound => {
                    needs_proof = true
                }
                Ok(true) | Err(_) => return Ok(false),
            }
        }
        Ok(!self.has_gap(files, dirs, snapshots)?.unwrap_or(needs_proof))
    }

    /// Whether the later transactions and the next snapshot show a gap, or `None` if they cannot decide.
    fn has_gap(
        &self,
        files: &dyn FileSystem,
        dirs: &DataDirs,
        snapshots: &[ZxidFile],
    ) -> Result<Option<bool>, StoreError> {
        let Some(skips_changes) = dirs.boundaries.check else {
            return Ok(None);
        };
        let verdicts = || (dirs.boundaries.verdicts.lock()).unwrap_or_else(PoisonError::into_inner);
        let key = (self.txn).map(|txn| (self.previous, self.next, simd_adler32::adler32(&txn)));
        if let Some(known) = key.and_then(|key| verdicts().get(&key).copied()) {
            return Ok(known);
        }
        // The check reads the log too, and must not call itself.
        let unchecked = with_boundary_check(dirs.clone(), None);
        let mut is_gap = skips_changes(files, &unchecked, self.previous, self.next)?;
        // Digests may be disabled, and never cover the nodes below `/zookeeper`.
        for file in snapshots.iter().rev().filter(|file| file.zxid >= self.next) {
            let mut search = SkippedChangeSearch::new(*self, Some(CONFIG));
            if is_gap == Some(true) || read_if_intact(files, file, &mut search)?.is_some() {
                is_gap = search.is_found.then_some(true).or(is_gap);
                break;
            }
        }
        let mut verdicts = verdicts();
        if verdicts.len() >= MAX_VERDICTS {
            verdicts.pop_first();
        }
        verdicts.extend(key.map(|key| (key, is_gap)));
        Ok(is_gap)
    }

    fn skips(&self, zxid: i64) -> bool {
        self.previous < zxid && zxid < self.next && counter(zxid) != 0
    }

    /// Whether a snapshot reflects a skipped transaction.
    fn skips_part_of(
        &self,
        files: &dyn FileSystem,
        snapshot: &ZxidFile,
    ) -> Result<bool, StoreError> {
        // An unfinished snapshot has replaced nothing.
        if matches!(passes_precheck(files, snapshot), Ok(false)) {
            return Ok(false);
        }
        let mut search = SkippedChangeSearch::new(*self, None);
        let meta = read_file(files, &snapshot.path, &mut search)?;
        Ok(search.is_found || meta.digest.is_some_and(|digest| self.skips(digest.zxid)))
    }
}

/// Searches a snapshot for a node that a skipped transaction has changed.
struct SkippedChangeSearch<'a> {
    boundary: EpochBoundary<'a>,
    /// A node whose zxids may come from a configuration file instead of this history.
    ignored: Option<&'a str>,
    is_found: bool,
}

impl<'a> SkippedChangeSearch<'a> {
    fn new(boundary: EpochBoundary<'a>, ignored: Option<&'a str>) -> Self {
        SkippedChangeSearch {
            boundary,
            ignored,
            is_found: false,
        }
    }
}

impl SnapshotSink for SkippedChangeSearch<'_> {
    fn session(&mut self, _id: i64, _timeout_ms: i32) -> Result<(), String> {
        Ok(())
    }

    fn acl(&mut self, _id: i64, _acl: &[Acl<'_>]) -> Result<(), String> {
        Ok(())
    }

    fn node(&mut self, node: &SnapshotNode<'_>) -> Result<(), String> {
        let zxids = [node.stat.czxid, node.stat.mzxid, node.stat.pzxid];
        self.is_found |= zxids.into_iter().any(|zxid| self.boundary.skips(zxid))
            && self.ignored != Some(&node.path);
        Ok(())
    }
}
