//! Describes the intact part of a log file.

use std::path::{Path, PathBuf};

/// The part of a log file that is known to hold intact entries.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogExtent {
    /// The log file.
    pub path: PathBuf,
    /// The last zxid.
    pub last_zxid: i64,
    /// The offset at which that entry ends.
    pub len: u64,
}

impl LogExtent {
    /// Extends the last of `extents`, or adds one if `path` is another file.
    pub fn extend(extents: &mut Vec<LogExtent>, path: &Path, last_zxid: i64, len: u64) {
        match extents.last_mut() {
            Some(last) if last.path.as_os_str() == path.as_os_str() => {
                (last.last_zxid, last.len) = (last_zxid, len);
            }
            _ => extents.push(LogExtent {
                path: path.to_owned(),
                last_zxid,
                len,
            }),
        }
    }
}
