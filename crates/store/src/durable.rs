//! Replaces, copies and removes whole files on a [`FileSystem`].

use crate::error::{IoContext, StoreError};
use crate::files::FileSystem;
use std::io::ErrorKind;
use std::path::Path;

/// Writes `bytes` to `temp_path`, and renames it to `path`.
pub(crate) fn replace_durably(
    files: &dyn FileSystem,
    temp_path: &Path,
    path: &Path,
    bytes: &[u8],
) -> Result<(), StoreError> {
    let mut file = files.create(temp_path).on("create", temp_path)?;
    file.write_at(bytes, 0).on("write to", temp_path)?;
    // Sync before the rename, so that the final name never refers to incomplete contents.
    file.sync_data().on("sync", temp_path)?;
    drop(file);
    files.rename(temp_path, path).on("rename", temp_path)?;
    // The caller may send a promise once this returns, so the rename must be durable too.
    let dir = path.parent().expect("a file is in a directory");
    files.sync_dir(dir).on("sync directory", dir)
}

/// Copies a file and syncs the copy.
pub(crate) fn copy(files: &dyn FileSystem, from: &Path, to: &Path) -> Result<(), StoreError> {
    let source = files.open_read(from).on("open", from)?;
    // The target may be a hard link to a live log, which `create` would truncate.
    remove_if_present(files, to)?;
    let mut target = files.create(to).on("create", to)?;
    let zeros = vec![0; 64 << 10];
    let mut part = zeros.clone();
    let mut at = 0;
    loop {
        let len = source.read_at(&mut part, at).on("read", from)?;
        if len == 0 {
            break;
        }
        // The padding of a log stays sparse.
        if part[..len] != zeros[..len] {
            target.write_at(&part[..len], at).on("write to", to)?;
        }
        at += len as u64;
    }
    target.set_len(at).on("extend", to)?;
    target.sync_data().on("sync", to)
}

pub(crate) fn remove_if_present(files: &dyn FileSystem, path: &Path) -> Result<(), StoreError> {
    match files.remove(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.on("remove", path),
    }
}
