//! Remembers entry offsets in memory, so that readers need not scan a long log from its start.
//!
//! The writer and all readers add the entries that they pass. A search of the file cannot replace
//! this, because node data can imitate an entry.
//!
//! A log can be long, because it rolls only with a snapshot: cleanup jobs count files. The clones of a `DataDirs` share one
//! index.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use zooid_proto::zxid::counter;

use crate::log_format::{payload_time, payload_zxid};

/// The distance between marks, which is about 100,000 small transactions.
pub(crate) const MARK_INTERVAL_BYTES: u64 = 8 << 20;

/// This covers 64 GiB of log. The oldest marks are dropped first.
const MAX_MARKS: usize = 8192;

/// An entry at which a reader can start. The preceding zxid belongs to the same epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogMark {
    /// The transaction's zxid.
    pub zxid: i64,
    /// The transaction's Unix time in milliseconds.
    pub time_ms: i64,
    pub(crate) offset: u64,
}

/// At most one mark for each file and interval.
type Marks = BTreeMap<(PathBuf, u64), LogMark>;

/// The marks of one log directory. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct LogIndex(Arc<Mutex<Marks>>);

impl LogIndex {
    /// Marks the entry at `offset`, and returns the offset from which the next mark is due.
    pub(crate) fn record(&self, path: &Path, offset: u64, payload: &[u8]) -> u64 {
        let zxid = payload_zxid(payload).filter(|&zxid| counter(zxid) > 1);
        let (Some(zxid), Some(time_ms)) = (zxid, payload_time(payload)) else {
            return offset;
        };
        let interval = offset / MARK_INTERVAL_BYTES;
        let mut marks = self.lock();
        marks.entry((path.to_owned(), interval)).or_insert(LogMark {
            zxid,
            time_ms,
            offset,
        });
        if marks.len() > MAX_MARKS {
            let oldest = marks.values().map(|mark| mark.zxid).min();
            marks.retain(|_, mark| Some(mark.zxid) != oldest);
        }
        (interval + 1) * MARK_INTERVAL_BYTES
    }

    /// Returns the marks in a file of `len` bytes, in order. The length excludes truncated entries.
    pub(crate) fn marks(&self, path: &Path, len: u64) -> Vec<LogMark> {
        let marks = self.lock();
        let in_file = marks.range((path.to_owned(), 0)..(path.to_owned(), u64::MAX));
        in_file
            .map(|(_, mark)| *mark)
            .filter(|mark| mark.offset < len)
            .collect()
    }

    /// Drops the marks of an earlier file with this name.
    pub(crate) fn forget(&self, path: &Path) {
        self.lock().retain(|(file, _), _| file != path);
    }

    fn lock(&self) -> MutexGuard<'_, Marks> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A cache does not distinguish the values that hold it.
impl PartialEq for LogIndex {
    fn eq(&self, _: &LogIndex) -> bool {
        true
    }
}

impl Eq for LogIndex {}
