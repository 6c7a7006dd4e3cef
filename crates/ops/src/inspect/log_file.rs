//! Opens a transaction log and describes its start and end.

use anyhow::bail;
use std::path::Path;
use zooid_store::log_reader::{EndReason, LogReader};
use zooid_store::{CorruptionKind, OsFileSystem, StoreError};

/// The longest entry with a wrong checksum that still counts as an entry. Valid entries have no limit.
const MAX_DAMAGED: usize = 64 << 20;

/// Opens a log. The error for a snapshot names the right command.
pub(super) fn open(path: &Path) -> anyhow::Result<LogReader> {
    match LogReader::open(&OsFileSystem, path, MAX_DAMAGED) {
        Err(StoreError::CorruptLog(damage)) if damage.what == CorruptionKind::Magic(*b"ZKSN") => {
            let path = path.display();
            bail!("{path} is a snapshot, not a transaction log: zooid snapshot {path} shows it")
        }
        opened => Ok(opened?),
    }
}

/// The first line of `TxnLogToolkit`.
pub(super) fn title(log: &LogReader) -> String {
    let [_, _, _, _, v0, v1, v2, v3, dbid @ ..] = *log.header();
    format!(
        "ZooKeeper Transactional Log File with dbid {} txnlog format version {}\n",
        i64::from_be_bytes(dbid),
        i32::from_be_bytes([v0, v1, v2, v3])
    )
}

/// Returns whether the log ends after a complete entry. A crash or a running server leaves a partial one.
pub(super) fn ends_complete(log: &LogReader, warn: &mut impl FnMut(String)) -> bool {
    let path = log.path().display();
    match log.end() {
        Some(end) if end.reason == EndReason::NoEndByte => {
            warn(format!(
                "{path}: the last entry, at offset {}, is incomplete; a starting server \
                 removes it",
                end.offset
            ));
            false
        }
        Some(end) if end.reason == EndReason::Eof && end.offset < log.file_len() => {
            warn(format!(
                "{path}: the file ends inside the entry at offset {}; it was cut off, or is being written",
                end.offset
            ));
            true
        }
        _ => true,
    }
}
