//! Writes a file's dirty pages to the disk without a journal commit or a flush of the disk's cache.
#![allow(unsafe_code)]

use std::fs::File;
use std::os::fd::AsRawFd;

/// Writes the dirty pages of `file` and waits for them. This makes nothing durable.
///
/// Open `file` for this purpose only. The kernel reports a write error once to each open file, and
/// this call discards it.
pub fn write_back(file: &File) {
    let flags = libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    // SAFETY: the descriptor is open as long as `file` is borrowed, and the call takes only
    // numbers: no memory of ours is read or written. A length of 0 means the whole file.
    unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, flags) };
}
