//! Measures the file systems of the data directories.

use super::policy::Volume;
use crate::space;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};
use zooid_store::DataDirs;
use zooid_store::files::UNFINISHED;
use zooid_store::layout::SNAPSHOT;

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// Whether the snapshots and the logs use the same space. A directory with a quota has the device
/// of its file system, but its own size.
pub(super) fn are_shared(dirs: &DataDirs) -> bool {
    let identify = |dir: &Path| {
        let blocks = rustix::fs::statvfs(dir).ok()?.f_blocks;
        Some((fs::metadata(dir).ok()?.dev(), blocks))
    };
    dirs.data_dir() == dirs.data_log_dir()
        || identify(&dirs.snap_dir()) == identify(&dirs.log_dir())
}

/// Measures the volume of `dir`, and the server's files in the `listed` directories on it.
pub(super) fn measure(dir: &Path, listed: &[PathBuf]) -> io::Result<Volume> {
    let mut volume = Volume {
        free: space::writable_bytes(dir)?,
        own: 0,
    };
    let unfinished_snapshot = format!("{UNFINISHED}{SNAPSHOT}");
    for dir in listed {
        for entry in fs::read_dir(dir)?.flatten() {
            // Removing a file that a preserved copy links to frees nothing.
            let meta = entry.metadata().ok().filter(|meta| meta.nlink() == 1);
            // Logs are sparse, so their length says little.
            let bytes = meta.map_or(0, |meta| meta.blocks() * BLOCK_BYTES);
            match entry
                .file_name()
                .to_string_lossy()
                .starts_with(&unfinished_snapshot)
            {
                true => volume.free = volume.free.saturating_add(bytes),
                false => volume.own += bytes,
            }
        }
    }
    Ok(volume)
}
