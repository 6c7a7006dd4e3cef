//! Removes snapshots and logs that recovery no longer needs.

use crate::error::{IoContext, StoreError};
use crate::files::FileSystem;
use crate::inherited::{self, InheritedFiles};
use crate::layout::{DataDirs, ZxidFile};
use crate::snapshot::{DiscardingSink, passes_precheck, read_file};
use std::path::{Path, PathBuf};

/// Minimum number of snapshots to retain (`autopurge.snapRetainCount`).
pub const MIN_RETAIN: usize = 3;

/// The result of a purge.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PurgeResult {
    /// The removed files, oldest first.
    pub removed: Vec<PathBuf>,
    /// Their total size in bytes, including padding.
    pub bytes: u64,
    /// The number of inherited files that were moved to [`inherited::ARCHIVE_DIR`].
    pub archived: usize,
    /// The zxid of the oldest retained valid snapshot; everything needed to recover from it is
    /// retained. `None` if no snapshot is valid, in which case nothing was removed.
    pub oldest_kept: Option<i64>,
    /// Invalid snapshots, which did not count towards the number to retain.
    pub bad: Vec<PathBuf>,
}

/// Retains the newest `retain` valid snapshots (at least [`MIN_RETAIN`]) and the logs that follow
/// the oldest of them, and removes older files.
///
/// Java's `PurgeTxnLog` counts any file that ends like a snapshot, and so can remove the only valid
/// one. Here `is_good` decides. It should use cached results for snapshots that this process wrote
/// or loaded, and [`verify`] for others. Unlike in Java, files whose names have no parsable zxid
/// are not removed.
pub fn purge(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    retain: usize,
    is_good: impl FnMut(&ZxidFile) -> bool,
) -> Result<PurgeResult, StoreError> {
    purge_before(files, dirs, retain, None, is_good)
}

/// Like [`purge`], but also retains every log that holds `needed` or a later transaction, for a
/// lagging reader.
pub fn purge_before(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    retain: usize,
    needed: Option<i64>,
    is_good: impl FnMut(&ZxidFile) -> bool,
) -> Result<PurgeResult, StoreError> {
    Retention::new(retain.max(MIN_RETAIN), needed).purge(files, dirs, is_good)
}

/// What a purge keeps. Unlike [`purge`], it can keep as little as one snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    snapshots: usize,
    needed: Option<i64>,
    /// See [`Retention::with_covered_logs`].
    covered: Option<(i64, i64)>,
    /// See [`Retention::keeping_from`].
    floor: Option<i64>,
}

impl Retention {
    /// Keeps this many valid `snapshots`, their logs, and the logs from zxid `needed` onwards.
    pub fn new(snapshots: usize, needed: Option<i64>) -> Retention {
        Retention {
            snapshots,
            needed,
            covered: None,
            floor: None,
        }
    }

    /// States that the snapshot at `snapshot_zxid` contains all of the logs that are named up to
    /// `log_zxid`. File names alone cannot show that for the last of them.
    pub fn with_covered_logs(mut self, snapshot_zxid: i64, log_zxid: i64) -> Retention {
        self.covered = Some((snapshot_zxid, log_zxid));
        self
    }

    /// Also keeps the snapshots from `zxid` on, and their logs. They are not verified.
    pub fn keeping_from(mut self, zxid: Option<i64>) -> Retention {
        self.floor = zxid;
        self
    }

    /// Whether a purge would remove any of these files, if all snapshots are valid.
    pub fn removes_any(&self, snapshots: &[ZxidFile], logs: &[ZxidFile]) -> bool {
        let oldest = snapshots.iter().take(self.snapshots).next_back();
        oldest.is_some_and(|oldest| !self.expired(oldest.zxid, snapshots, logs).is_empty())
    }

    /// Removes the files that are not kept. See [`purge`] for `is_good`.
    pub fn purge(
        &self,
        files: &dyn FileSystem,
        dirs: &DataDirs,
        is_good: impl FnMut(&ZxidFile) -> bool,
    ) -> Result<PurgeResult, StoreError> {
        self.purge_keeping(files, dirs, &InheritedFiles::default(), is_good)
    }

    /// Like [`Retention::purge`], but removes none of the `inherited` files.
    pub fn purge_keeping(
        &self,
        files: &dyn FileSystem,
        dirs: &DataDirs,
        inherited: &InheritedFiles,
        mut is_good: impl FnMut(&ZxidFile) -> bool,
    ) -> Result<PurgeResult, StoreError> {
        let snapshots = dirs.snapshots(files)?;
        let mut purged = PurgeResult::default();
        let mut good = 0;
        for snapshot in &snapshots {
            if good == self.snapshots {
                break;
            }
            if is_good(snapshot) {
                purged.oldest_kept = Some(snapshot.zxid);
                good += 1;
            } else {
                purged.bad.push(snapshot.path.clone());
            }
        }
        let Some(oldest) = purged.oldest_kept else {
            return Ok(purged);
        };
        let logs = dirs.logs(files)?;
        let expired = self.expired(oldest, &snapshots, &logs);
        if expired.iter().all(|old| inherited.contains(old)) {
            return Ok(purged);
        }
        for old in expired {
            if inherited.contains(old) {
                inherited::archive(files, old)?;
                purged.archived += 1;
                continue;
            }
            files.remove(&old.path).on("remove", &old.path)?;
            purged.removed.push(old.path.clone());
            purged.bytes += old.len;
        }
        if !purged.removed.is_empty() {
            for dir in [dirs.log_dir(), dirs.snap_dir()] {
                files.sync_dir(&dir).on("sync directory", &dir)?;
            }
        }
        Ok(purged)
    }

    /// Returns the files to remove if the snapshot at `oldest` stays.
    fn expired<'a>(
        &self,
        oldest: i64,
        snapshots: &'a [ZxidFile],
        logs: &'a [ZxidFile],
    ) -> Vec<&'a ZxidFile> {
        let oldest = oldest.min(self.floor.unwrap_or(oldest));
        // Retain the last log that starts at or before a zxid: it may hold later transactions.
        let log_at = |zxid| {
            logs.iter()
                .rfind(|log| log.zxid <= zxid)
                .map_or(0, |log| log.zxid)
        };
        let first_log = match self.covered {
            Some((snapshot, log)) if snapshot <= oldest => log_at(oldest).max(log + 1),
            _ => log_at(oldest),
        };
        let first_log = first_log.min(self.needed.map_or(i64::MAX, log_at));
        let old_logs = logs.iter().filter(|log| log.zxid < first_log);
        let old_snapshots = snapshots.iter().rev().filter(|file| file.zxid < oldest);
        // Remove snapshots before logs, so that an interrupted purge leaves no snapshot whose logs are
        // gone. Logs are removed oldest first, so that it leaves no gap either.
        old_snapshots.chain(old_logs).collect()
    }
}

/// Reads an entire snapshot and verifies its seals.
pub fn verify(files: &dyn FileSystem, snapshot: &ZxidFile) -> bool {
    let is_intact = |path: &Path| read_file(files, path, &mut DiscardingSink).is_ok();
    passes_precheck(files, snapshot).unwrap_or(false) && is_intact(&snapshot.path)
}
