//! Measures disk space, keeps a reserve for a full disk and explains disk-full errors.

use crate::platform;
use crate::state::error::StartError;
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use zooid_store::{DataDirs, StoreError};

/// A disk with fewer free bytes is full: a server cannot start a log on it.
pub const FULL_BYTES: u64 = 1 << 20;

/// With this much free space, startup skips the write probe, which costs a few milliseconds.
const SKIP_PROBE_FREE_BYTES: u64 = 64 << 20;

/// The space reserved for when the disk fills up. It fits the lock file, log and
/// snapshot of a small server, so that the operator can start it and delete nodes and files.
pub const RESERVE_BYTES: u64 = 8 << 20;

/// The reserve is allocated only if this multiple of its size is free.
pub(crate) const RESERVE_FREE_FACTOR: u64 = 4;

/// ext4 withholds up to this much free space even from root.
const METADATA_RESERVE_BYTES: u64 = 16 << 20;

/// How much other writers may change the free space of one volume between two measurements.
const SHARED_TOLERANCE_BYTES: u64 = 4 << 20;

/// The reserve's file name. It is next to the lock file, where Java reads no files.
pub const RESERVE_FILE: &str = "zooid.reserve";

/// The name of the temporary file that probes for free space.
const PROBE_FILE: &str = "zooid.room";

/// The free space of a file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FreeSpace {
    /// Bytes that this process may still write.
    pub bytes: u64,
    /// Files that it may still create; `None` where the file system does not count them.
    pub files: Option<u64>,
}

/// Returns the free space of the file system that holds `path` or its nearest existing ancestor. A
/// file system that reports no size, such as ramfs, counts as unlimited.
pub fn free(path: &Path) -> io::Result<FreeSpace> {
    let mut path = path;
    let stat = loop {
        match (statvfs(path), path.parent()) {
            (Err(rustix::io::Errno::NOENT), Some(parent)) if !parent.as_os_str().is_empty() => {
                path = parent;
            }
            (stat, _) => break stat?,
        }
    };
    let counted = stat.f_blocks > 0;
    let bytes = stat.f_bavail.saturating_mul(stat.f_frsize);
    Ok(FreeSpace {
        bytes: if counted { bytes } else { u64::MAX },
        files: (stat.f_files > 0).then_some(stat.f_favail),
    })
}

/// Returns what this process can write to `dir`.
///
/// A file system with reserved blocks reports none while root can still write, and some report no
/// free inodes because they do not count them. A write probe decides.
pub(crate) fn writable(dir: &Path) -> io::Result<FreeSpace> {
    let mut free = free(dir)?;
    if free.files == Some(0) && try_to_write(dir).is_ok() {
        free.files = None;
    }
    if free.bytes == 0 {
        let stat = statvfs(dir)?;
        let reserved = stat
            .f_bfree
            .saturating_mul(stat.f_frsize)
            .saturating_sub(METADATA_RESERVE_BYTES);
        if reserved > 0 && try_to_write(dir).is_ok() {
            free.bytes = reserved;
        }
    }
    free.bytes = platform::usable_bytes(dir, free.bytes);
    Ok(free)
}

/// Whether two directories use the same space. They do unless something shows that they are separate.
pub(crate) fn is_shared(one: &Path, other: &Path) -> bool {
    let (Ok(a), Ok(b)) = (statvfs(one), statvfs(other)) else {
        return true;
    };
    match (platform::storage_id(one), platform::storage_id(other)) {
        // A directory with a quota has its own size.
        (Some(one), Some(other)) => one == other && a.f_blocks == b.f_blocks,
        _ => {
            let [a, b] = [a, b].map(|it| it.f_bavail.saturating_mul(it.f_frsize));
            a.abs_diff(b) <= SHARED_TOLERANCE_BYTES
        }
    }
}

/// If a disk is full, returns a message with the directory, the free space and the remedy.
///
/// When the reported space is low, a write probe decides. The reported value applies to
/// unprivileged users, and root can write more.
pub fn explain_full(dirs: &DataDirs) -> Option<String> {
    let dirs = [dirs.data_log_dir(), dirs.data_dir()];
    dirs.into_iter().find_map(|dir| {
        let has_plenty =
            |free: FreeSpace| free.bytes >= SKIP_PROBE_FREE_BYTES && free.files != Some(0);
        if free(dir).is_ok_and(has_plenty) {
            return None;
        }
        let refused = try_to_write(dir).err()?;
        is_out_of_space(&refused).then(|| out_of_space_message(dir, &refused))
    })
}

/// Adds the remedy to an error that was caused by a full disk.
pub fn explained(error: StartError, dirs: &DataDirs) -> StartError {
    let (path, source) = match &error {
        StartError::Directories(StoreError::Io { path, source, .. })
        | StartError::Store(StoreError::Io { path, source, .. }) => (path.as_path(), source),
        StartError::Io(source) => (dirs.data_log_dir(), source),
        _ => return error,
    };
    if !is_out_of_space(source) {
        return error;
    }
    let in_data = path.starts_with(dirs.data_dir());
    let dir = if in_data {
        dirs.data_dir()
    } else {
        dirs.data_log_dir()
    };
    StartError::DiskFull {
        why: out_of_space_message(dir, source),
        source: Box::new(error),
    }
}

/// Whether the error is a full disk or an exceeded quota.
pub fn is_out_of_space(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

fn out_of_space_message(dir: &Path, refused: &io::Error) -> String {
    let what = match free(dir) {
        _ if refused.kind() == io::ErrorKind::QuotaExceeded => {
            "the user's disk quota is exhausted".to_owned()
        }
        Ok(FreeSpace { files: Some(0), .. }) => "no more files can be created".to_owned(),
        Ok(free) => format!("{} bytes are free", free.bytes),
        Err(error) => error.to_string(),
    };
    format!(
        "the disk of {} is full: {what}; free some space and restart the server, which then purges old snapshots \
         and logs (autopurge.snapRetainCount); no acknowledged write is lost",
        dir.display()
    )
}

/// Allocates [`FULL_BYTES`] in a probe file and removes it.
fn try_to_write(dir: &Path) -> io::Result<()> {
    let path = dir.join(PROBE_FILE);
    let written = std::fs::File::create(&path).and_then(|mut file| {
        match fallocate(&file, FallocateFlags::empty(), 0, FULL_BYTES) {
            Err(rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS) => {
                file.write_all(&vec![0; FULL_BYTES as usize])
            }
            allocated => Ok(allocated?),
        }
    });
    let _ = std::fs::remove_file(&path);
    written
}

/// Allocates the reserve if the disk has enough space. The server also runs without one.
pub fn hold_reserve(dirs: &DataDirs) {
    let path = reserve_file(dirs);
    if let Err(error) = allocate(&path) {
        tracing::debug!(%error, file = %path.display(), "no reserve on this disk");
        release_reserve(dirs);
    }
}

/// Releases the reserve, so that the log or a start can use its space.
pub fn release_reserve(dirs: &DataDirs) {
    let _ = std::fs::remove_file(reserve_file(dirs));
}

fn reserve_file(dirs: &DataDirs) -> PathBuf {
    dirs.data_log_dir().join(RESERVE_FILE)
}

fn allocate(path: &Path) -> io::Result<()> {
    if std::fs::metadata(path).is_ok_and(|meta| meta.len() == RESERVE_BYTES) {
        return Ok(());
    }
    if free(path)?.bytes < RESERVE_FREE_FACTOR * RESERVE_BYTES {
        return Err(io::ErrorKind::StorageFull.into());
    }
    let file = std::fs::File::create(path)?;
    fallocate(&file, FallocateFlags::empty(), 0, RESERVE_BYTES)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reserve_is_really_allocated_and_given_up() {
        use std::os::unix::fs::MetadataExt;
        let dir = tempfile::tempdir().unwrap();
        let dirs = DataDirs::new(dir.path(), None);
        let file = dir.path().join(RESERVE_FILE);
        for _ in 0..2 {
            hold_reserve(&dirs);
            let meta = std::fs::metadata(&file).unwrap();
            assert_eq!(meta.len(), RESERVE_BYTES);
            assert!(meta.blocks() * 512 >= RESERVE_BYTES);
        }
        release_reserve(&dirs);
        assert!(!file.exists());
    }

    #[test]
    fn a_directory_that_is_to_be_made_is_as_free_as_its_parent() {
        let dir = tempfile::tempdir().unwrap();
        assert!(free(&dir.path().join("a/b")).unwrap().bytes > 0);
    }

    #[test]
    fn a_full_disk_is_detected_by_the_error_not_by_free_space() {
        let dir = tempfile::tempdir().unwrap();
        let dirs = DataDirs::new(dir.path(), None);
        assert_eq!(explain_full(&dirs), None);
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
        // The disk has space, but the quota is exceeded.
        let refused = StoreError::Io {
            doing: "write to",
            path: dir.path().join("version-2/log.1"),
            source: io::ErrorKind::QuotaExceeded.into(),
        };
        let told = explained(refused.into(), &dirs).to_string();
        assert!(told.contains("is full: the user's disk quota"), "{told}");
        let other = StartError::Io(io::ErrorKind::PermissionDenied.into());
        assert!(matches!(explained(other, &dirs), StartError::Io(_)));
    }
}
