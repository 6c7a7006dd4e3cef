//! Reads transactions in order from a local log, and fills its gaps from the backup.

use zooid_backup::{BackupLogItem, BackupLogReader};
use zooid_proto::zxid::follows;
use zooid_store::recover::EntryLocation;
use zooid_store::scan::LogScan;
use zooid_store::tail::{LogRangeItem, LogRangeReader};
use zooid_store::{DataDirs, OsFileSystem, StoreError};

use crate::storage::{MAX_ENTRY_BYTES, ReadError, Storage};

/// A server's own transactions: its log files, or its commit feed.
pub trait LocalLog {
    /// Whether the consumer verifies digests. Zxids cannot show whether an epoch had more transactions, so only
    /// such a consumer may assume that the backup's last transaction of an epoch is the end of that epoch.
    const VERIFIES_DIGESTS: bool;

    /// Advances to the next transaction or gap.
    fn advance(&mut self) -> Result<LogItem, StoreError>;
}

/// The result of [`LocalLog::advance`].
#[derive(Debug)]
pub enum LogItem {
    /// The log is positioned at the transaction with this zxid.
    Transaction(i64),
    /// The transactions up to and including this zxid are missing. `i64::MAX` stands for the end of the files.
    Gap(i64),
    /// The rest of the log is corrupt. This is an error unless the backup continues it.
    Corrupt(StoreError),
    /// No transaction is available now.
    End,
}

/// The result of [`TransactionReader::advance`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadItem {
    /// The reader is positioned at the transaction with this zxid.
    Transaction(i64),
    /// Neither source has the transactions in `(after, upto]`. The reader continues after them.
    Gap {
        /// The last transaction before the gap.
        after: i64,
        /// The last zxid of the gap.
        upto: i64,
    },
    /// The reader has reached its upper bound.
    Limit,
    /// No transaction is available now.
    End,
}

/// Joins a local log with the backup.
#[derive(Debug)]
pub struct TransactionReader<L> {
    local: L,
    storage: Storage,
    /// The last zxid that was returned or reported missing.
    position: i64,
    limit: i64,
    /// The backup's segments, and the end of the gap that they are filling.
    filling: Option<(BackupLogReader, i64)>,
    /// The local error that the backup is being searched to get past.
    corruption: Option<StoreError>,
}

impl<L: LocalLog> TransactionReader<L> {
    /// Reads the range `(after, limit]`. `local` must start after the same zxid.
    pub fn new(local: L, storage: Storage, after: i64, limit: i64) -> TransactionReader<L> {
        TransactionReader {
            local,
            storage,
            position: after,
            limit,
            filling: None,
            corruption: None,
        }
    }

    /// Returns the local log, which holds the current transaction unless [`Self::backup_entry`] does.
    pub fn local(&mut self) -> &mut L {
        &mut self.local
    }

    /// Returns the last zxid that was returned or reported missing.
    pub fn position(&self) -> i64 {
        self.position
    }

    /// Returns the location and payload of the current transaction, if it came from the backup.
    pub fn backup_entry(&self) -> Option<(EntryLocation<'_>, &[u8])> {
        self.filling.as_ref()?.0.entry().map(located)
    }

    /// Advances to the next transaction or gap. The reader must not be used after an error.
    pub fn advance(&mut self) -> Result<ReadItem, ReadError> {
        loop {
            if self.position >= self.limit || self.storage.is_exhausted() {
                return Ok(ReadItem::Limit);
            }
            if let Some(item) = self.fill()? {
                return Ok(item);
            }
            let upto = match self.local.advance()? {
                LogItem::Transaction(zxid) => return Ok(self.transaction(zxid)),
                LogItem::End => return Ok(ReadItem::End),
                LogItem::Gap(upto) => upto,
                LogItem::Corrupt(error) => {
                    self.corruption = Some(error);
                    i64::MAX
                }
            };
            match self.storage.backup()? {
                Some(backup) => self.filling = Some((backup.segments(), upto)),
                None => return self.gap(upto),
            }
        }
    }

    /// Continues in the backup. Returns `None` once the local log takes over again.
    fn fill(&mut self) -> Result<Option<ReadItem>, ReadError> {
        let Some((segments, upto)) = &mut self.filling else {
            return Ok(None);
        };
        let upto = *upto;
        let is_closed = match segments.advance(self.position, upto)? {
            BackupLogItem::Entry(zxid) => return Ok(Some(self.transaction(zxid))),
            BackupLogItem::Joined => true,
            BackupLogItem::Nothing => {
                let resumes = segments.resumes_after(self.position);
                if let Some(next) = resumes.filter(|next| *next < upto.min(self.limit)) {
                    return self.gap(next).map(Some);
                }
                self.position >= upto
                    || L::VERIFIES_DIGESTS
                        && upto != i64::MAX
                        && follows(self.position, upto + 1)
                        && !segments.has_gap(self.position, upto + 1)?
            }
        };
        self.filling = None;
        match is_closed {
            true => Ok(None),
            false => self.gap(upto).map(Some),
        }
    }

    fn transaction(&mut self, zxid: i64) -> ReadItem {
        if zxid > self.limit {
            return ReadItem::Limit;
        }
        self.position = zxid;
        ReadItem::Transaction(zxid)
    }

    fn gap(&mut self, upto: i64) -> Result<ReadItem, ReadError> {
        if let Some(error) = self.corruption.take() {
            return Err(error.into());
        }
        if upto == i64::MAX {
            return Ok(ReadItem::End);
        }
        let after = std::mem::replace(&mut self.position, upto);
        Ok(ReadItem::Gap { after, upto })
    }
}

/// The log files of a data directory, whose server may be running.
#[derive(Debug)]
pub(crate) struct DirectoryLog(Option<(DataDirs, LogRangeReader)>);

impl TransactionReader<DirectoryLog> {
    pub(crate) fn open(storage: &Storage, after: i64, limit: i64) -> Result<Self, StoreError> {
        // Without `i64::MAX`, the tail would report the range between the end of the log and `limit` as a gap.
        let open = |dirs: &DataDirs| {
            LogRangeReader::open(&OsFileSystem, dirs, after, i64::MAX)
                .map(|tail| (dirs.clone(), tail))
        };
        let local = DirectoryLog(storage.dirs().map(open).transpose()?);
        let limit = limit.min(storage.last_zxid());
        Ok(TransactionReader::new(local, storage.clone(), after, limit))
    }

    /// Returns the location and payload of the current transaction.
    pub(crate) fn entry(&self) -> (EntryLocation<'_>, &[u8]) {
        let local = || self.local.0.as_ref()?.1.entry().map(located);
        self.backup_entry()
            .or_else(local)
            .expect("the reader is positioned at a transaction")
    }
}

impl Storage {
    /// Returns the time of a transaction in Unix milliseconds, if the log or the backup has it.
    pub fn time_of(&self, zxid: i64) -> Result<Option<i64>, ReadError> {
        let mut reader = TransactionReader::open(self, zxid - 1, zxid)?;
        let is_found = reader.advance()? == ReadItem::Transaction(zxid);
        Ok(is_found
            .then(|| zooid_backup::payload_time(reader.entry().1))
            .flatten())
    }
}

impl LocalLog for DirectoryLog {
    const VERIFIES_DIGESTS: bool = true;

    fn advance(&mut self) -> Result<LogItem, StoreError> {
        let Some((dirs, tail)) = &mut self.0 else {
            return Ok(LogItem::Gap(i64::MAX));
        };
        let item = match tail.next_found(&OsFileSystem) {
            Ok(Some(LogRangeItem::Transaction { zxid, .. })) => {
                return Ok(LogItem::Transaction(zxid));
            }
            Ok(Some(LogRangeItem::Gap { upto, .. })) => return Ok(LogItem::Gap(upto)),
            Ok(None) => return Ok(LogItem::End),
            Err(error) if is_torn_tail(dirs, &error)? => LogItem::Gap(i64::MAX),
            Err(error) => LogItem::Corrupt(error),
        };
        self.0 = None;
        Ok(item)
    }
}

fn located<'e>(
    (file, entry): (&'e std::path::Path, zooid_store::log_reader::LogEntry<'e>),
) -> (EntryLocation<'e>, &'e [u8]) {
    let (offset, zxid) = (entry.offset, entry.zxid);
    (EntryLocation { file, offset, zxid }, entry.payload)
}

/// Returns whether an error is a partial write at the end of the newest log. Such a transaction was never
/// acknowledged, so the history ends cleanly before it.
fn is_torn_tail(dirs: &DataDirs, error: &StoreError) -> Result<bool, StoreError> {
    let StoreError::CorruptLog(damage) = error else {
        return Ok(false);
    };
    let newest = dirs.logs(&OsFileSystem)?.pop();
    let Some(newest) = newest.filter(|newest| newest.path == damage.file) else {
        return Ok(false);
    };
    let mut scan = LogScan::new(&OsFileSystem, vec![newest], 0, None, MAX_ENTRY_BYTES);
    Ok(loop {
        match scan.advance() {
            Ok(true) => {}
            Ok(false) => break scan.torn_tail().is_some(),
            Err(_) => break false,
        }
    })
}
