//! Inspects files and their writers.

use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{MemfdFlags, memfd_create};

use super::lease;
use super::processes::other_processes;

const BTRFS: u32 = 0x9123_683e;
const EXT4: u32 = 0xef53;
const OVERLAYFS: u32 = 0x794c_7630;
const RAMFS: u32 = 0x8584_58f6;
const TMPFS: u32 = 0x0102_1994;
const XFS: u32 = 0x5846_5342;

/// Returns for each file whether any process has it open for writing, or `None` if that is unknown.
pub fn are_written(files: &[&Path]) -> Vec<Option<bool>> {
    // A missing or unreadable file is reported by whichever step needs it.
    let is_written = |path| File::open(path).map_or(Some(false), |file| lease::is_written(&file));
    files.iter().map(is_written).collect()
}

/// Finds another process that has one of the files open for writing, as far as `/proc` shows it.
pub fn find_writer(files: &[&Path]) -> Option<(u32, PathBuf)> {
    let identity = |meta: Metadata| (meta.dev(), meta.ino());
    let wanted = files
        .iter()
        .filter_map(|path| Some((identity(fs::metadata(path).ok()?), path)));
    let wanted: Vec<_> = wanted.collect();
    for pid in other_processes() {
        let Ok(open) = fs::read_dir(format!("/proc/{pid}/fd")) else {
            continue;
        };
        for open in open.flatten() {
            // Compare inodes, because the file has a different path inside a container.
            let Ok(inode) = fs::metadata(open.path()).map(identity) else {
                continue;
            };
            let found = wanted.iter().find(|(id, _)| *id == inode);
            if let Some((_, path)) = found
                && writes(pid, &open.file_name().to_string_lossy())
            {
                return Some((pid, path.to_path_buf()));
            }
        }
    }
    None
}

/// Whether a process's descriptor is open for writing, according to the last octal digit of its
/// flags.
fn writes(pid: u32, fd: &str) -> bool {
    let info = fs::read_to_string(format!("/proc/{pid}/fdinfo/{fd}")).unwrap_or_default();
    let flags = info.lines().find_map(|line| line.strip_prefix("flags:"));
    flags.is_some_and(|flags| !flags.trim().ends_with(['0', '4']))
}

/// Whether a directory is in memory or in a container's writable layer.
pub fn is_volatile(dir: &Path) -> Option<bool> {
    let magic = rustix::fs::statfs(dir).ok()?.f_type as u32;
    Some(matches!(magic, TMPFS | RAMFS | OVERLAYFS))
}

/// Whether a directory's file system is known to overwrite a file's blocks in place. Copy-on-write
/// file systems, such as Btrfs and ZFS, allocate new blocks for every write.
pub fn overwrites_in_place(dir: &Path) -> bool {
    rustix::fs::statfs(dir).is_ok_and(|stat| matches!(stat.f_type as u32, EXT4 | XFS))
}

/// Identifies the storage that a directory takes its space from. Returns `None` for a file system
/// that may share it with others, such as ZFS, NFS or an overlay.
pub(crate) fn storage_id(dir: &Path) -> Option<(u32, u64)> {
    match rustix::fs::statfs(dir).ok()?.f_type as u32 {
        kind @ (EXT4 | XFS | TMPFS) => Some((kind, fs::metadata(dir).ok()?.dev())),
        // Each subvolume has its own device number, but changes only the upper half of this ID.
        BTRFS => Some((BTRFS, rustix::fs::statvfs(dir).ok()?.f_fsid & 0xffff_ffff)),
        _ => None,
    }
}

/// Corrects the free bytes that a file system reports. Btrfs fails writes with about 2 MiB left.
pub(crate) fn usable_bytes(dir: &Path, reported: u64) -> u64 {
    const BTRFS_UNUSABLE_BYTES: u64 = 4 << 20;
    // With more space, the difference is not worth a system call.
    let is_affected = reported < 16 * BTRFS_UNUSABLE_BYTES && is_btrfs(dir);
    reported.saturating_sub(if is_affected { BTRFS_UNUSABLE_BYTES } else { 0 })
}

/// Brings the reported free space up to date. Btrfs does that only with a commit, every 30 seconds.
pub(crate) fn settle_free_space(dir: &Path) {
    if is_btrfs(dir)
        && let Ok(dir) = File::open(dir)
    {
        let _ = rustix::fs::syncfs(dir);
    }
}

fn is_btrfs(dir: &Path) -> bool {
    rustix::fs::statfs(dir).is_ok_and(|stat| stat.f_type as u32 == BTRFS)
}

/// Stores `text` in an in-memory file that lives as long as this process, and returns its path.
pub fn memory_file(text: &str) -> io::Result<String> {
    let mut file = File::from(memfd_create("logins", MemfdFlags::CLOEXEC)?);
    file.write_all(text.as_bytes())?;
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    std::mem::forget(file);
    Ok(path)
}

/// Returns whether standard error is the stream that systemd names in `JOURNAL_STREAM`.
pub fn is_journal_stream(stream: &str) -> bool {
    let stderr = fs::metadata("/proc/self/fd/2");
    stderr.is_ok_and(|file| stream == format!("{}:{}", file.dev(), file.ino()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_memory_file_can_be_read_by_path() {
        let path = memory_file("Server {};").unwrap();
        assert_eq!(std::fs::read_to_string(path).unwrap(), "Server {};");
    }
}
