//! Saves the intact entries that the repair of a torn log removes.
//!
//! A sector that the disk lost later looks like an interrupted write, so those entries may have
//! been acknowledged.

use crate::error::{IoContext, StoreError};
use crate::files::FileSystem;
use crate::layout::{DataDirs, list};
use crate::log::HEADER_LEN;
use crate::log_reader::LogReader;
use crate::scan::TornTail;

/// The name prefix of the copies in `dataLogDir`; a sequence number follows.
pub(crate) const PREFIX: &str = "zooid-truncated.";

/// An ordinary power loss can also leave such entries, so only the newest copies are retained.
const MAX_COPIES: u64 = 3;

const CHUNK_BYTES: u64 = 256 << 10;

/// Durably copies the intact entries after the tear to a new file in the log format.
pub(crate) fn save(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    torn: &TornTail,
) -> Result<(), StoreError> {
    let dir = dirs.data_log_dir();
    let path_of = |number: u64| dir.join(format!("{PREFIX}{number}"));
    let names = list(files, dir)?.into_iter().map(|entry| entry.name);
    let numbers = names.filter_map(|name| name.strip_prefix(PREFIX)?.parse::<u64>().ok());
    let number = numbers.max().unwrap_or(0).saturating_add(1);
    // A failed attempt must not use up a number, or repeated attempts would evict older copies.
    let path = dir.join(format!("{PREFIX}tmp"));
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
    files.rename(&path, &path_of(number)).on("rename", &path)?;
    if number > MAX_COPIES {
        let oldest = path_of(number - MAX_COPIES);
        files.remove(&oldest).on("remove", &oldest)?;
    }
    files.sync_dir(dir).on("sync directory", dir)
}
