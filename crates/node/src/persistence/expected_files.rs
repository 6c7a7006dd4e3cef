//! Tracks what a running server's directories must contain: its record and the files that a
//! restart needs.
//!
//! The log thread updates this state, and the threads that write the record and scrub the files
//! read it. The log thread waits for their I/O only when it needs a durable record.

use crate::persistence::provenance::ProvenanceSlot;
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, OnceLock};
use zooid_proto::provenance::{Position, Provenance};
use zooid_store::epochs::{self, Epochs};
use zooid_store::layout::ZxidFile;
use zooid_store::record::{Record, RecordImage};
use zooid_store::recover::{LogExtent, RecoveryBase, RecoveryResult};
use zooid_store::truncate::TruncationResult;
use zooid_store::{DataDirs, FileSystem, StoreError};
use zooid_zab::mutations::RepairSafeguard;
use zooid_zab::{DataOrigin, PeerSettings};

/// The number of snapshots that the record lists.
const MAX_RECORDED_SNAPSHOTS: usize = 32;

/// The expected content of a server's directories.
#[derive(Default)]
pub struct StorageState {
    /// Unset for a server that was not started by [`crate::persistence::startup::open`], or keeps no record.
    pub(crate) recorder: OnceLock<Recorder>,
    /// Never locked during I/O.
    pub(crate) inventory: Mutex<Inventory>,
    awaits_all_voters: AtomicBool,
}

/// The results of scrubbing since startup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScrubStats {
    /// Complete passes over the files that a restart needs.
    pub passes: u64,
    /// Bytes verified.
    pub bytes: u64,
    /// How often lost or damaged files were rewritten from memory.
    pub repairs: u64,
    /// Whether a lost or damaged file has not been rewritten yet.
    pub needs_repair: bool,
}

impl StorageState {
    /// Passes what startup has found to a member's peer.
    pub fn configure(&self, params: &mut PeerSettings, origin: &mut DataOrigin) {
        if self.awaits_all_voters() {
            params.awaits_all_voters = true;
        }
        if let Some(recorder) = self.recorder.get() {
            let record = &recorder.written.lock().record;
            origin.provenance = Some(record.provenance.clone());
            origin.max_acknowledged = record.stopped_at;
            params.skips_sync = recorder.mode.skips_sync;
        }
    }

    /// Returns the results of scrubbing.
    pub fn scrub_stats(&self) -> ScrubStats {
        self.inventory.lock().stats
    }

    /// Whether [`StorageState::await_all_voters`] was called.
    pub fn awaits_all_voters(&self) -> bool {
        self.awaits_all_voters.load(SeqCst)
    }

    /// Keeps an empty member from founding an ensemble while a voter is absent. Call it before its peer is configured.
    pub fn await_all_voters(&self) {
        self.awaits_all_voters.store(true, SeqCst);
    }
}

/// What is durable in the directories.
#[derive(Clone, Default)]
pub(crate) struct Inventory {
    /// Changes when a truncation or replacement begins, which invalidates a scrub in progress.
    pub(crate) revision: u64,
    /// The snapshot that a restart would load.
    pub(crate) snapshot: Option<ZxidFile>,
    /// The logs that a restart would read.
    pub(crate) logs: Vec<LogExtent>,
    /// Files in which scrubbing has found damage.
    pub(crate) damaged: Vec<PathBuf>,
    pub(crate) stats: ScrubStats,
    /// Set at a clean stop.
    pub(crate) is_closed: bool,
    /// The next values of the record's fields with these names.
    pub(crate) synced: i64,
    pub(crate) epochs: Option<Epochs>,
    pub(crate) stopped_at: Option<Position>,
    pub(crate) snapshots: Vec<i64>,
}

impl Inventory {
    pub(crate) fn record_recovery(&mut self, recovered: &RecoveryResult) {
        self.logs = match RepairSafeguard::CoveredLogScrubbed.applies() {
            true => [recovered.covered_extents(), recovered.extents()].concat(),
            false => recovered.extents().to_vec(),
        };
        if let RecoveryBase::Snapshot { file, .. } = &recovered.base {
            self.record_snapshot(file);
        }
    }

    pub(crate) fn record_snapshot(&mut self, file: &ZxidFile) {
        if !self.snapshots.contains(&file.zxid) {
            self.snapshots.insert(0, file.zxid);
        }
        self.snapshots.truncate(MAX_RECORDED_SNAPSHOTS);
        if self
            .snapshot
            .as_ref()
            .is_none_or(|old| old.zxid <= file.zxid)
        {
            // A restart also reads the last log that begins before the snapshot.
            let covered = self
                .logs
                .iter()
                .take_while(|log| log.last_zxid <= file.zxid);
            self.logs.drain(..covered.count().saturating_sub(1));
            self.snapshot = Some(file.clone());
        }
    }

    /// Stops checking the files, because they are about to change.
    pub(crate) fn forget_files(&mut self) {
        self.revision += 1;
        self.snapshot = None;
        self.logs.clear();
        self.damaged.clear();
    }

    /// Resumes checking what a truncation to `zxid` has left of the files `before` it.
    pub(crate) fn record_truncation(
        &mut self,
        before: Inventory,
        done: &TruncationResult,
        zxid: i64,
    ) {
        self.snapshot = before
            .snapshot
            .filter(|file| !done.snapshots.contains(&file.path));
        self.logs = before.logs;
        self.logs.retain(|log| !done.logs.contains(&log.path));
        if let Some((path, len)) = &done.cut {
            LogExtent::extend(&mut self.logs, path, zxid, *len);
        }
        // A log that was already lost or short must not wait for entries that no longer exist.
        for log in &mut self.logs {
            log.last_zxid = log.last_zxid.min(zxid);
        }
    }

    /// Returns the needed files that are missing or too short.
    pub(crate) fn lost_files(&self, files: &dyn FileSystem) -> Vec<PathBuf> {
        let base = self.snapshot.as_ref().map_or(0, |file| file.zxid);
        let logs = self.logs.iter().enumerate();
        // The last log may be open, so it must exist even if the snapshot covers it.
        let logs = logs.filter(|(i, log)| log.last_zxid > base || i + 1 == self.logs.len());
        let is_lost = |path: &Path, len| {
            (files.stat(path)).is_ok_and(|meta| meta.is_none_or(|meta| meta.len < len))
        };
        logs.map(|(_, log)| (&log.path, log.len))
            .chain(self.snapshot.iter().map(|file| (&file.path, file.len)))
            .filter(|(path, len)| is_lost(path, *len))
            .map(|(path, _)| path.clone())
            .collect()
    }

    fn fill(&self, record: &mut Record) {
        record.is_live &= !self.is_closed;
        record.synced = self.synced;
        record.epochs = self.epochs;
        record.stopped_at = self.stopped_at;
        record.snapshots.clone_from(&self.snapshots);
    }
}

#[derive(Clone, Copy, Default)]
pub(crate) struct RecorderMode {
    pub(crate) is_standalone: bool,
    /// With `forceSync=no`, an append does not raise the synced position.
    pub(crate) skips_sync: bool,
}

/// Writes the record of a running server.
pub(crate) struct Recorder {
    files: Arc<dyn FileSystem>,
    dirs: DataDirs,
    pub(crate) mode: RecorderMode,
    /// Set while a thread may have taken an urgent provenance that is not durable yet.
    is_committing: AtomicBool,
    written: Mutex<WrittenRecord>,
}

struct WrittenRecord {
    record: Record,
    image: RecordImage,
    /// Whether the record has been updated since it was last durable.
    is_unsynced: bool,
}

impl Recorder {
    /// Commits the first record of this run.
    pub(crate) fn start(
        files: Arc<dyn FileSystem>,
        dirs: DataDirs,
        mode: RecorderMode,
        mut record: Record,
        inventory: &Inventory,
    ) -> Result<Recorder, StoreError> {
        inventory.fill(&mut record);
        let image = record.commit(&*files, &dirs)?;
        Ok(Recorder {
            files,
            dirs,
            mode,
            is_committing: AtomicBool::new(false),
            written: Mutex::new(WrittenRecord {
                record,
                image,
                is_unsynced: false,
            }),
        })
    }

    /// Returns once every urgent provenance published so far is durable.
    pub(crate) fn commit_urgent(
        &self,
        storage: &StorageState,
        slot: &ProvenanceSlot,
    ) -> Result<(), StoreError> {
        let is_urgent = slot.take_urgent();
        if is_urgent || self.is_committing.load(SeqCst) {
            // A repeated call must not skip the write.
            self.write(storage, slot, is_urgent)
                .inspect_err(|_| self.is_committing.store(true, SeqCst))?;
        }
        Ok(())
    }

    /// Writes the current record if it has changed, and durably if it `must_sync` or is urgent.
    pub(crate) fn write(
        &self,
        storage: &StorageState,
        slot: &ProvenanceSlot,
        must_sync: bool,
    ) -> Result<(), StoreError> {
        // The values are read under this lock, so an older one never overwrites a newer one.
        let WrittenRecord {
            record,
            image,
            is_unsynced,
        } = &mut *self.written.lock();
        // The log thread waits while this flag is set, so a routine write must never set it.
        if slot.has_urgent() {
            self.is_committing.store(true, SeqCst);
            slot.take_urgent();
        }
        let must_sync = must_sync || self.is_committing.load(SeqCst);
        let mut next = record.clone();
        storage.inventory.lock().fill(&mut next);
        next.provenance = slot.latest().unwrap_or(next.provenance);
        if !must_sync && next == *record {
            return Ok(());
        }
        *record = next;
        *is_unsynced = true;
        if must_sync {
            self.restore_directories();
            *image = record.commit(&*self.files, &self.dirs)?;
            *is_unsynced = false;
            self.is_committing.store(false, SeqCst);
            return Ok(());
        }
        // The older record remains true. The presence check notices the difference and commits.
        if let Err(error) = record.update(&*self.files, &self.dirs, image) {
            tracing::debug!(%error, "cannot update the record");
        }
        Ok(())
    }

    /// Whether a power failure could undo an update. With `forceSync=no`, that is accepted.
    pub(crate) fn needs_sync(&self) -> bool {
        !self.mode.skips_sync && self.written.lock().is_unsynced
    }

    /// Whether the record and the epoch files have the content that this server wrote.
    pub(crate) fn is_metadata_intact(&self, expected: Option<Epochs>) -> bool {
        let has_epochs = |Epochs { current, accepted }| {
            let read = |name| epochs::read(&*self.files, &self.dirs.snap_dir(), name).ok();
            read(epochs::CURRENT) == Some(Some(current))
                && read(epochs::ACCEPTED) == Some(Some(accepted))
        };
        expected.is_none_or(has_epochs)
            && self
                .written
                .lock()
                .image
                .is_on_disk(&*self.files, &self.dirs)
    }

    /// Recreates a removed `version-2` directory, but not its parent, which may be a mount point.
    /// The write that follows reports any failure.
    pub(crate) fn restore_directories(&self) {
        for dir in self.dirs.version_dirs(&*self.files) {
            if let (Ok(None), Some(parent)) = (self.files.stat(&dir), dir.parent())
                && let Ok(Some(_)) = self.files.stat(parent)
            {
                let _ = self
                    .files
                    .create_dirs(&dir)
                    .and_then(|()| self.files.sync_dir(parent));
            }
        }
    }
}

/// Returns the last zxid up to `synced` that is known to be committed.
pub(crate) fn committed_up_to(provenance: &Provenance, synced: i64) -> i64 {
    match provenance.is_unreplicated() || provenance.standalone_after.is_some() {
        // A standalone server commits a transaction as soon as it is synced.
        true => synced,
        false => provenance.committed.zxid.min(synced),
    }
}
