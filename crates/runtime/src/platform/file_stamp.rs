//! Detects that a file has changed, without reading it.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// See [`stamp`].
pub type FileStamp = (i64, i64, u64, u64);

/// Returns the modification time, size and inode of the path's target, to detect a modified or
/// replaced file.
pub fn stamp(path: &Path) -> Option<FileStamp> {
    let found = fs::metadata(path).ok()?;
    Some((found.mtime(), found.mtime_nsec(), found.size(), found.ino()))
}
