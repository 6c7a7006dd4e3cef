//! Stops a backup directory from filling a disk that it shares with the data.
//!
//! - `place` is the value of `backup.location`: a directory, a `file://` URL, or the URL of a bucket.
//! - A disk is *low* if the server's capacity level for it is not `Level::Normal`.

use crate::Server;
use crate::storage::{reclaim, space};
use std::path::{Path, PathBuf};
use zooid_backup::BackupError;
use zooid_node::capacity::Level;
use zooid_store::{DataDirs, OsFileSystem};

/// About the largest log segment that the backup writes.
const SEGMENT_BYTES: u64 = 32 << 20;

/// Fails if the backup is on the data disk, and that disk is low or lacks the room for the backup's next objects.
pub(super) fn check(place: &str, server: &Server) -> Result<(), BackupError> {
    let Some(dir) = on_data_disk(place, &server.dirs) else {
        return Ok(());
    };
    // The newest snapshot comes first, and gives the size estimate. If the listing fails, only a segment is counted.
    let snapshots = server.dirs.snapshots(&OsFileSystem).unwrap_or_default();
    // The server's next snapshot, and the backup's copy of one.
    let bytes = 2 * snapshots.first().map_or(0, |file| file.len) + SEGMENT_BYTES;
    if server.shared.capacity.disk() == Level::Normal && reclaim::has_room(&dir, bytes) {
        return Ok(());
    }
    Err(BackupError::Usage(format!(
        "{} shares the data disk, which cannot spare {bytes} bytes: move the backup to another disk, or \
         lower backup.retainDays",
        dir.display(),
    )))
}

/// Returns the backup directory if it is on the same disk as a data directory.
pub(super) fn on_data_disk(place: &str, dirs: &DataDirs) -> Option<PathBuf> {
    let dir = Path::new(place.strip_prefix("file://").unwrap_or(place));
    let is_bucket = place.contains("://") && !place.starts_with("file://");
    if is_bucket {
        return None;
    }
    // The backup directory may not have been created yet.
    let existing = dir.ancestors().find(|dir| dir.exists())?;
    let own = [dirs.data_dir(), dirs.data_log_dir()];
    let is_shared = own.into_iter().any(|own| space::is_shared(own, existing));
    is_shared.then(|| dir.to_path_buf())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_local_directory_can_share_the_data_disk() {
        let own = tempfile::tempdir().unwrap();
        let dirs = DataDirs::new(own.path(), None);
        let place = own.path().join("not/there/yet").display().to_string();
        for place in [place.clone(), format!("file://{place}")] {
            assert!(on_data_disk(&place, &dirs).is_some(), "{place}");
        }
        for place in ["s3://bucket/backups", "/proc"] {
            assert_eq!(on_data_disk(place, &dirs), None, "{place}");
        }
    }
}
