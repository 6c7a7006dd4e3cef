//! Replaces the files of a stopped server with one snapshot, even if its disk has no room for both.
//!
//! The snapshot then waits on another disk while the old files are removed. Meanwhile an empty
//! marker, which needs no data block, stands in for it. The marker is named like a snapshot, so a
//! release that does not know it finds an incomplete snapshot and not a new database.

use crate::durable::copy;
use crate::error::{IoContext, StoreError};
use crate::files::{FileSystem, unfinished};
use crate::layout::{DataDirs, SNAPSHOT, ZxidFile};
use crate::purge::verify;
use std::path::{Path, PathBuf};

/// The marker's extension starts with this, and is also the name of the staging directory. The
/// digit is the format number.
const STAGING_PREFIX: &str = "zooid-compact1-";

/// Returns the directory in `scratch` in which the compaction `id` stages its snapshot.
pub fn staging_dirs(scratch: &Path, id: u64) -> DataDirs {
    DataDirs::new(scratch.join(format!("{STAGING_PREFIX}{id:016x}")), None)
}

/// A compaction during which the staged snapshot may be the only copy of the data.
#[derive(Debug)]
pub struct PendingCompaction {
    marker: PathBuf,
    zxid: i64,
    id: u64,
}

impl PendingCompaction {
    /// Returns the compaction that was interrupted in `dirs`.
    pub fn find(
        files: &dyn FileSystem,
        dirs: &DataDirs,
    ) -> Result<Option<PendingCompaction>, StoreError> {
        Ok(dirs.snapshots(files)?.into_iter().find_map(|file| {
            let id = marker_id(&file.path)?;
            Some(PendingCompaction {
                marker: file.path,
                zxid: file.zxid,
                id,
            })
        }))
    }

    /// Begins to replace the files with `staged`, a snapshot of their whole state in the
    /// [`staging_dirs`] of `id`.
    pub fn begin(
        files: &dyn FileSystem,
        dirs: &DataDirs,
        staged: &ZxidFile,
        id: u64,
    ) -> Result<PendingCompaction, StoreError> {
        require_valid(files, staged)?;
        for dir in staged.path.ancestors().skip(1).take(3) {
            files.sync_dir(dir).on("sync directory", dir)?;
        }
        let zxid = staged.zxid;
        let marker = dirs
            .snap_dir()
            .join(format!("{SNAPSHOT}.{zxid:x}.{STAGING_PREFIX}{id:016x}"));
        files.create(&marker).on("create", &marker)?;
        Ok(PendingCompaction { marker, zxid, id })
    }

    /// Where the snapshot is staged, if the compaction uses `scratch`.
    pub fn staging_dirs(&self, scratch: &Path) -> DataDirs {
        staging_dirs(scratch, self.id)
    }

    /// Moves the snapshot from `scratch` into `dirs`. It can be repeated after any interruption.
    pub fn finish(
        self,
        files: &dyn FileSystem,
        dirs: &DataDirs,
        scratch: &Path,
    ) -> Result<ZxidFile, StoreError> {
        let (staging, dir) = (self.staging_dirs(scratch), dirs.snap_dir());
        let staged = staging
            .snapshots(files)?
            .into_iter()
            .find(|file| file.zxid == self.zxid);
        let staged = staged.ok_or_else(|| StoreError::Directory {
            path: staging.data_dir().to_owned(),
            what: "does not hold the snapshot of the interrupted compaction: specify the same directory as \
                   before, or if it is lost, reset this member or restore a backup"
                .to_owned(),
        })?;
        require_valid(files, &staged)?;
        // The marker must be durable before any removal is.
        files.sync_dir(&dir).on("sync directory", &dir)?;
        remove_up_to(files, dirs, self.zxid, &self.marker)?;
        let path = dir.join(staged.path.file_name().unwrap_or_default());
        let temp_path = unfinished(&path);
        copy(files, &staged.path, &temp_path)?;
        files.rename(&temp_path, &path).on("rename", &temp_path)?;
        files.sync_dir(&dir).on("sync directory", &dir)?;
        let snapshot = ZxidFile { path, ..staged };
        require_valid(files, &snapshot)?;
        files.remove(&self.marker).on("remove", &self.marker)?;
        files.sync_dir(&dir).on("sync directory", &dir)?;
        Ok(snapshot)
    }
}

/// Verifies `snapshot`, which is in `dirs` and holds their whole state, and removes the other files.
pub fn keep_only(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    snapshot: &ZxidFile,
) -> Result<(), StoreError> {
    require_valid(files, snapshot)?;
    remove_up_to(files, dirs, snapshot.zxid, &snapshot.path)
}

fn remove_up_to(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    zxid: i64,
    except: &Path,
) -> Result<(), StoreError> {
    // Snapshots go first, because one without its logs would pass for an earlier state.
    for (dir, found) in [
        (dirs.snap_dir(), dirs.snapshots(files)?),
        (dirs.log_dir(), dirs.logs(files)?),
    ] {
        for old in found
            .iter()
            .filter(|old| old.zxid <= zxid && old.path != except)
        {
            files.remove(&old.path).on("remove", &old.path)?;
        }
        files.sync_dir(&dir).on("sync directory", &dir)?;
    }
    Ok(())
}

fn require_valid(files: &dyn FileSystem, snapshot: &ZxidFile) -> Result<(), StoreError> {
    files.evict(&snapshot.path, snapshot.len);
    verify(files, snapshot)
        .then_some(())
        .ok_or_else(|| StoreError::Directory {
            path: snapshot.path.clone(),
            what: "is damaged or unreadable: check its disk".to_owned(),
        })
}

fn marker_id(path: &Path) -> Option<u64> {
    let id = path.extension()?.to_str()?.strip_prefix(STAGING_PREFIX)?;
    u64::from_str_radix(id, 16).ok()
}
