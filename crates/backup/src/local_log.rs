//! Looks up transactions in the log of a data directory whose server may be running.

use std::io::ErrorKind;
use std::path::Path;

use zooid_store::log_reader::LogReader;
use zooid_store::{DataDirs, OsFileSystem, StoreError};

/// No limit on entry length, because Java writes entries that exceed its own read limit.
pub(crate) const ANY_LENGTH: usize = i32::MAX as usize;

/// Distinguishes transactions that have the same zxid in different histories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TxnFingerprint {
    /// The transaction's Unix time in milliseconds.
    pub time_ms: i64,
    /// The Adler-32 of its log entry, which covers the session ID and the tree's digest.
    pub checksum: u32,
}

impl TxnFingerprint {
    /// Computes the fingerprint of a log payload. Returns `None` if it has no header.
    pub fn of(payload: &[u8]) -> Option<TxnFingerprint> {
        Some(TxnFingerprint {
            time_ms: payload_time(payload)?,
            checksum: simd_adler32::adler32(&payload),
        })
    }

    /// Looks up a transaction in a local log. Returns `None` if it is not in the readable part.
    pub fn find(dirs: &DataDirs, zxid: i64) -> Result<Option<TxnFingerprint>, StoreError> {
        let logs = dirs.logs(&OsFileSystem)?;
        let Some(log) = logs.iter().rfind(|log| log.zxid <= zxid && log.len > 0) else {
            return Ok(None);
        };
        let Some(mut reader) = open(&log.path)? else {
            return Ok(None);
        };
        reader.seek(dirs, zxid.saturating_sub(1))?;
        while advance(&mut reader)? {
            if let Some(entry) = reader.entry().filter(|entry| entry.zxid >= zxid) {
                return Ok(TxnFingerprint::of(entry.payload).filter(|_| entry.zxid == zxid));
            }
        }
        Ok(None)
    }
}

/// Returns a transaction's Unix time in milliseconds, or `None` if the payload is too short for a
/// header.
pub fn payload_time(payload: &[u8]) -> Option<i64> {
    zooid_store::log::payload_time(payload)
}

/// Returns the last zxid below `limit` in a local log.
pub fn last_before(dirs: &DataDirs, limit: i64) -> Result<Option<i64>, StoreError> {
    let logs = dirs.logs(&OsFileSystem)?;
    for log in logs
        .iter()
        .rev()
        .filter(|log| log.zxid < limit && log.len > 0)
    {
        let Some(mut reader) = open(&log.path)? else {
            continue;
        };
        reader.seek(dirs, limit - 1)?;
        let mut last = None;
        while advance(&mut reader)? && reader.last_zxid() < Some(limit) {
            last = reader.last_zxid();
        }
        if last.is_some() {
            return Ok(last);
        }
    }
    Ok(None)
}

/// Opens a log file. Returns `None` if it was purged since the listing, or has no header yet.
fn open(path: &Path) -> Result<Option<LogReader>, StoreError> {
    match LogReader::open(&OsFileSystem, path, ANY_LENGTH) {
        Err(StoreError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => Ok(None),
        Err(StoreError::CorruptLog(_)) => Ok(None),
        opened => opened.map(Some),
    }
}

/// Advances a reader. A partial entry ends the file, because the server may be writing it.
fn advance(reader: &mut LogReader) -> Result<bool, StoreError> {
    match reader.advance() {
        Err(StoreError::CorruptLog(_)) => Ok(false),
        advanced => advanced,
    }
}
