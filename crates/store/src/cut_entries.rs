//! Saves removed log entries in `dataLogDir`, as numbered files in the log format.
//!
//! Each kind has its own name and retention, so a routine copy never evicts a more important one.

use crate::durable::{copy, remove_if_present};
use crate::error::{IoContext, StoreError};
use crate::files::FileSystem;
use crate::layout::{DataDirs, list};
use crate::log::{HEADER_LEN, LogBatch, header};
use crate::log_reader::LogReader;
use crate::scan::{LogScan, TornTail};
use std::path::{Path, PathBuf};

/// Intact entries behind a torn write. A sector that the disk lost later looks the same, so they
/// may have been acknowledged.
pub(crate) const TORN_PREFIX: &str = "zooid-truncated.";
/// Entries that were not known to be committed when a leader's history replaced them.
pub(crate) const UNCOMMITTED_PREFIX: &str = "zooid-uncommitted.";
/// A damaged log whose transactions are in a snapshot.
pub(crate) const DAMAGED_PREFIX: &str = "zooid-damaged.";

/// The number of files of each kind that are retained.
const MAX_COPIES: u64 = 3;

/// A longer tail is cheaper to preserve with hard links.
const MAX_TAIL_BYTES: usize = 64 << 20;

const CHUNK_BYTES: u64 = 256 << 10;

/// Durably copies the entries from after `zxid` to `last_zxid`, and returns the copy. Returns `None`
/// if they are too large or not all readable.
pub fn save_tail(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    zxid: i64,
    last_zxid: i64,
) -> Result<Option<PathBuf>, StoreError> {
    let (logs, max_payload) = (dirs.logs(files)?, i32::MAX as usize);
    let mut scan = LogScan::new(files, logs, zxid + 1, Some(zxid), max_payload).with_index(dirs);
    let mut tail = LogBatch::new(max_payload);
    while tail.zxids().is_none_or(|(_, last)| last < last_zxid) {
        let Ok(Some(found)) = scan.next_entry() else {
            return Ok(None);
        };
        if tail.push(found.entry.payload).is_err() || tail.bytes().len() > MAX_TAIL_BYTES {
            return Ok(None);
        }
    }
    let path = temp_path(files, dirs)?;
    let mut copy = files.create(&path).on("create", &path)?;
    copy.write_at(&header(), 0).on("write to", &path)?;
    copy.write_at(tail.bytes(), HEADER_LEN)
        .on("write to", &path)?;
    copy.sync_data().on("sync", &path)?;
    drop(copy);
    add_copy(files, dirs, UNCOMMITTED_PREFIX, &path).map(Some)
}

/// Durably links or copies a damaged log, and returns the copy.
pub fn save_damaged(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    log: &Path,
) -> Result<PathBuf, StoreError> {
    let path = temp_path(files, dirs)?;
    if files.link(log, &path).is_err() {
        copy(files, log, &path)?;
    }
    add_copy(files, dirs, DAMAGED_PREFIX, &path)
}

/// Durably copies the intact entries after the tear.
pub(crate) fn save_behind_tear(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    torn: &TornTail,
) -> Result<(), StoreError> {
    let path = temp_path(files, dirs)?;
    let reader = LogReader::open(files, &torn.file, i32::MAX as usize)?;
    let source = files.open_read(&torn.file).on("open", &torn.file)?;
    let mut copy = files.create(&path).on("create", &path)?;
    copy.write_at(reader.header(), 0).on("write to", &path)?;
    let (mut end, mut written) = (torn.offset, HEADER_LEN);
    while let Some((mut at, _)) = reader.find_entry_after(end, torn.last_zxid)? {
        end = reader.end_of_entries(at)?;
        while at < end {
            let mut chunk = vec![0; (end - at).min(CHUNK_BYTES) as usize];
            let len = source.read_at(&mut chunk, at).on("read", &torn.file)?;
            if len == 0 {
                break;
            }
            copy.write_at(&chunk[..len], written)
                .on("write to", &path)?;
            (at, written) = (at + len as u64, written + len as u64);
        }
    }
    copy.sync_data().on("sync", &path)?;
    drop(copy);
    add_copy(files, dirs, TORN_PREFIX, &path).map(drop)
}

/// A failed attempt must not use up a number, or repeated attempts would evict older copies.
fn temp_path(files: &dyn FileSystem, dirs: &DataDirs) -> Result<PathBuf, StoreError> {
    let path = dirs.data_log_dir().join(format!("{TORN_PREFIX}tmp"));
    // A crash may have left a hard link to a live log.
    remove_if_present(files, &path)?;
    Ok(path)
}

/// Renames `file` to the next copy of its kind, and removes the oldest.
fn add_copy(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    prefix: &str,
    file: &Path,
) -> Result<PathBuf, StoreError> {
    let dir = dirs.data_log_dir();
    let path_of = |number: u64| dir.join(format!("{prefix}{number}"));
    let names = list(files, dir)?.into_iter().map(|entry| entry.name);
    let numbers: Vec<u64> = names
        .filter_map(|name| copy_number(&name, prefix))
        .collect();
    let number = numbers.iter().max().unwrap_or(&0).saturating_add(1);
    files.rename(file, &path_of(number)).on("rename", file)?;
    for old in numbers.into_iter().filter(|old| number - old >= MAX_COPIES) {
        files.remove(&path_of(old)).on("remove", &path_of(old))?;
    }
    files.sync_dir(dir).on("sync directory", dir)?;
    Ok(path_of(number))
}

pub(crate) fn copy_number(name: &str, prefix: &str) -> Option<u64> {
    name.strip_prefix(prefix)?.parse().ok()
}
