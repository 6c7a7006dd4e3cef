//! File operations on a data directory, with errors that explain ownership problems.

use std::io;
use std::path::{Path, PathBuf};

use zooid_store::{AtomicFile, FileSystem as _, OsFileSystem};

/// Returns the names in a directory, or none if it cannot be read.
pub(crate) fn file_names(dir: &Path) -> impl Iterator<Item = String> + use<> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok())
}

/// Returns the membership files in a directory.
pub(crate) fn membership_files(dir: &Path) -> impl Iterator<Item = PathBuf> {
    let names = file_names(dir).filter(|name| name.contains(".dynamic."));
    names.map(|name| dir.join(name))
}

/// Replaces a file so that a crash leaves either the old or the new content.
pub(crate) fn write_atomically(path: &Path, text: &str) -> io::Result<()> {
    AtomicFile::replace(path, text.as_bytes(), 0o666).map_err(|error| with_owner(error, path))
}

/// Creates a directory and its parents.
pub(crate) fn create_dirs(dir: &Path) -> io::Result<()> {
    OsFileSystem
        .create_dirs(dir)
        .map_err(|error| with_owner(error, dir))
}

/// Adds the owner, the user and the remedy to a failure to create `path`.
pub(crate) fn with_owner(error: io::Error, path: &Path) -> io::Error {
    if error.kind() != io::ErrorKind::PermissionDenied {
        return error;
    }
    let existing = path.ancestors().find(|path| path.exists());
    match existing.map(|path| (path, OsFileSystem.may_write(path))) {
        Some((path, Err(why))) => io::Error::new(why.kind(), format!("{}: {why}", path.display())),
        _ => error,
    }
}
