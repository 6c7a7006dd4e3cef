//! Finds how far back the log of a data directory has no gap.

use zooid_proto::zxid::counter;

use crate::error::StoreError;
use crate::files::OsFileSystem;
use crate::layout::DataDirs;
use crate::tail::{LogRangeItem, LogRangeReader};

/// Returns the zxid of the oldest snapshot after which no snapshot replaces part of the log. The search reads a part
/// of each log, so it ends at the first snapshot that is not after `needed`.
pub fn oldest_continued_snapshot(dirs: &DataDirs, needed: i64) -> Result<Option<i64>, StoreError> {
    let mut oldest = None;
    for file in dirs.snapshots(&OsFileSystem)? {
        // A snapshot that the leader sent stands in for transactions that this server never logged.
        if let Some(newer) = oldest
            && (newer <= needed || !is_logged(dirs, file.zxid, newer)?)
        {
            break;
        }
        oldest = Some(file.zxid);
    }
    Ok(oldest)
}

/// Returns whether the log continues the snapshot at `older`, and has the last transaction of that at `newer`.
fn is_logged(dirs: &DataDirs, older: i64, newer: i64) -> Result<bool, StoreError> {
    let mut head = LogRangeReader::open(&OsFileSystem, dirs, older, newer)?;
    if let Some(LogRangeItem::Gap { .. }) = head.next_found(&OsFileSystem)? {
        return Ok(false);
    }
    // The initial zxid of an epoch does not name that transaction, so the log must lead up to it.
    let after = if counter(newer) == 0 {
        older
    } else {
        newer - 1
    };
    let mut tail = LogRangeReader::open(&OsFileSystem, dirs, after, newer)?;
    while let Some(item) = tail.next_found(&OsFileSystem)? {
        if matches!(item, LogRangeItem::Gap { .. }) {
            return Ok(false);
        }
    }
    Ok(true)
}
