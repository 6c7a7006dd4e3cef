//! Reads committed transactions from the log of a running server. The log grows during the read,
//! and its last entries may be uncommitted.

#![allow(missing_docs)]

use crate::epoch_boundary::EpochBoundary;
use crate::error::StoreError;
use crate::files::FileSystem;
use crate::layout::{DataDirs, ZxidFile};
use crate::log_reader::{LogEntry, LogReader};
use crate::record::read_provenance;
use std::collections::VecDeque;
use std::io::ErrorKind::NotFound;
use std::path::{Path, PathBuf};
use zooid_proto::provenance::Provenance;
use zooid_proto::zxid::{counter, follows};

/// A reader for the transactions in a zxid range.
#[derive(Debug)]
pub struct LogRangeReader {
    dirs: DataDirs,
    logs: VecDeque<ZxidFile>,
    snapshots: Vec<ZxidFile>,
    /// If unset, it is read from the record at each epoch boundary.
    provenance: Option<Box<Provenance>>,
    reader: Option<LogReader>,
    /// The last transaction that was read or reported missing.
    position: i64,
    upto: i64,
    /// Whether the log or a snapshot has `position`, and no log file has vanished since.
    anchored: bool,
    /// Whether the reader's current entry follows a gap that was just reported, and has yet to be
    /// returned.
    entry_pending: bool,
}

/// The location of a transaction in the log, which lets a later reader resume without scanning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogPosition {
    path: PathBuf,
    offset: u64,
    zxid: i64,
}

/// The next item in the log: a transaction or a gap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogRangeItem<'a> {
    Transaction {
        zxid: i64,
        /// Transaction header, record and digest.
        payload: &'a [u8],
    },
    /// The log has no transactions in the range `(after, upto]`. If an epoch starts right after
    /// purged files, the gap may be empty; the log cannot show this.
    Gap { after: i64, upto: i64 },
}

impl LogRangeReader {
    /// Opens a reader for the range `(after, upto]`. `upto` must be committed and on disk.
    pub fn open(
        files: &dyn FileSystem,
        dirs: &DataDirs,
        after: i64,
        upto: i64,
    ) -> Result<LogRangeReader, StoreError> {
        let mut logs = VecDeque::from(dirs.logs(files)?);
        // Start at the newest file that may contain `after`.
        while logs.get(1).is_some_and(|next| next.zxid <= after) {
            logs.pop_front();
        }
        // A purge removes a snapshot before the logs that follow it. In this order of listing, a
        // snapshot therefore shows that none of those had been purged.
        let snapshots = dirs.snapshots(files)?;
        Ok(LogRangeReader {
            dirs: dirs.clone(),
            logs,
            provenance: None,
            reader: None,
            position: after,
            upto,
            anchored: snapshots.iter().any(|snapshot| snapshot.zxid == after),
            snapshots,
            entry_pending: false,
        })
    }

    /// Checks epoch boundaries against a running server's provenance, which is newer than its record.
    #[must_use]
    pub fn with_provenance(mut self, provenance: Provenance) -> LogRangeReader {
        self.provenance = Some(Box::new(provenance));
        self
    }

    /// Resumes at a location recorded by an earlier reader, if that location is still valid.
    pub fn skip_to(
        &mut self,
        files: &dyn FileSystem,
        place: &LogPosition,
    ) -> Result<(), StoreError> {
        let is_here = |log: &ZxidFile| log.path == place.path;
        if place.zxid > self.position || !self.logs.front().is_some_and(is_here) {
            return Ok(());
        }
        let mut reader = LogReader::open(files, &place.path, i32::MAX as usize)?;
        reader.skip_to(place.offset);
        // The file may have been replaced by another of the same name, so the offset may point to
        // arbitrary bytes.
        let found = reader.advance().is_ok_and(|found| found);
        if found && reader.last_zxid() == Some(place.zxid) {
            self.anchored |= place.zxid == self.position;
            reader.seek(&self.dirs, self.position)?;
            self.reader = Some(reader);
            self.logs.pop_front();
        }
        Ok(())
    }

    /// Returns the location of the last transaction read.
    pub fn log_position(&self) -> Option<LogPosition> {
        let reader = self.reader.as_ref()?;
        Some(LogPosition {
            path: reader.path().to_path_buf(),
            offset: reader.last_entry()?,
            zxid: reader.last_zxid()?,
        })
    }

    /// Returns the next transaction or gap, or `None` once `upto` is reached.
    pub fn next_found(
        &mut self,
        files: &dyn FileSystem,
    ) -> Result<Option<LogRangeItem<'_>>, StoreError> {
        while self.position < self.upto {
            if !self.entry_pending && !self.advance(files)? {
                return self.end(files);
            }
            self.entry_pending = false;
            let entry = self.reader.as_ref().and_then(LogReader::entry);
            let zxid = entry.expect("the reader is positioned at an entry").zxid;
            if zxid <= self.position {
                self.anchored |= zxid == self.position;
                continue;
            }
            if zxid > self.upto {
                return self.end(files);
            }
            if zxid != self.position + 1 && !self.precedes_epoch(files, zxid)? {
                self.entry_pending = true;
                return Ok(Some(self.gap(zxid - 1)));
            }
            self.position = zxid;
            self.anchored = true;
            let entry = self.reader.as_ref().and_then(LogReader::entry);
            let payload = entry
                .expect("the reader is still positioned at the entry")
                .payload;
            return Ok(Some(LogRangeItem::Transaction { zxid, payload }));
        }
        Ok(None)
    }

    /// Returns the most recently found transaction and the file that contains it.
    pub fn entry(&self) -> Option<(&Path, LogEntry<'_>)> {
        let reader = self.reader.as_ref()?;
        Some((reader.path(), reader.entry()?))
    }

    /// Returns the last zxid that was read or reported missing, or the initial zxid of an epoch
    /// that started after it.
    pub fn position(&self) -> i64 {
        self.position
    }

    /// Handles a log that has no more entries up to `upto`, reporting any remainder as a gap.
    fn end(&mut self, files: &dyn FileSystem) -> Result<Option<LogRangeItem<'static>>, StoreError> {
        // The initial zxid of an epoch (counter 0) belongs to no transaction.
        if counter(self.upto) == 0 && self.precedes_epoch(files, self.upto + 1)? {
            self.position = self.upto;
            return Ok(None);
        }
        Ok(Some(self.gap(self.upto)))
    }

    /// Whether `next` begins a later epoch, and no transaction is missing before it.
    fn precedes_epoch(&self, files: &dyn FileSystem, next: i64) -> Result<bool, StoreError> {
        if !follows(self.position, next) {
            return Ok(false);
        }
        let entry = self.reader.as_ref().and_then(LogReader::entry);
        let boundary = EpochBoundary {
            previous: self.position,
            next,
            txn: entry.filter(|it| it.zxid == next).map(|it| it.payload),
            is_anchored: self.anchored,
        };
        let provenance: &Provenance = match &self.provenance {
            Some(provenance) => provenance,
            None => &read_provenance(files, &self.dirs)?.unwrap_or_default(),
        };
        boundary.is_contiguous(files, &self.dirs, provenance, &self.snapshots)
    }

    fn gap(&mut self, upto: i64) -> LogRangeItem<'static> {
        let after = std::mem::replace(&mut self.position, upto);
        LogRangeItem::Gap { after, upto }
    }

    /// Advances to the next entry. Returns `false` after the last file.
    fn advance(&mut self, files: &dyn FileSystem) -> Result<bool, StoreError> {
        loop {
            if let Some(reader) = &mut self.reader
                && reader.advance()?
            {
                return Ok(true);
            }
            let Some(next) = self.logs.pop_front() else {
                return Ok(false);
            };
            self.reader = match LogReader::open(files, &next.path, i32::MAX as usize) {
                Ok(mut reader) => {
                    reader.seek(&self.dirs, self.position)?;
                    Some(reader)
                }
                // A purge removed the file after the directory was listed.
                Err(StoreError::Io { source, .. }) if source.kind() == NotFound => {
                    self.anchored = false;
                    None
                }
                Err(error) => return Err(error),
            };
        }
    }
}

/// Returns whether transactions are known to lie between `previous` and `next`. Unlike a
/// [`LogRangeReader`], it does not require the log to have `previous`.
pub fn has_gap(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    previous: i64,
    next: i64,
) -> Result<bool, StoreError> {
    if next == previous + 1 {
        return Ok(false);
    }
    let mut log = LogRangeReader::open(files, dirs, previous, next - 1)?;
    log.anchored = true;
    Ok(log.next_found(files)?.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::{LogBatch, LogOptions, LogWriter, TXN_HEADER_BYTES};
    use crate::mem::MemFileSystem;
    use crate::record;
    use crate::snapshot::{Compression, SnapshotNode, SnapshotWriter};
    use std::sync::Arc;
    use zooid_proto::records::StatPersisted;

    const E1: i64 = 1 << 32;
    const E2: i64 = 2 << 32;
    const E3: i64 = 3 << 32;

    fn payload(zxid: i64) -> Vec<u8> {
        let mut payload = vec![0; TXN_HEADER_BYTES + 9];
        payload[12..20].copy_from_slice(&zxid.to_be_bytes());
        payload
    }

    /// Creates a log with one file per list. Each list must be contiguous.
    fn logs(lists: &[&[i64]]) -> (MemFileSystem, DataDirs) {
        let files = MemFileSystem::default();
        let dirs = DataDirs::new("/data", None);
        files.create_dirs(&dirs.log_dir()).unwrap();
        let options = LogOptions {
            pre_alloc: 4096,
            ..LogOptions::default()
        };
        for zxids in lists {
            let mut batch = LogBatch::default();
            for zxid in *zxids {
                batch.push(&payload(*zxid)).unwrap();
            }
            let mut log = LogWriter::new(Arc::new(files.clone()), dirs.log_dir(), options, None);
            log.write(&batch).unwrap();
            log.sync().unwrap();
        }
        (files, dirs)
    }

    /// Returns transactions as `(zxid, zxid)` and gaps as `(after, upto)`.
    fn read(files: &MemFileSystem, dirs: &DataDirs, after: i64, upto: i64) -> Vec<(i64, i64)> {
        let mut tail = LogRangeReader::open(files, dirs, after, upto).unwrap();
        let mut all = Vec::new();
        while let Some(found) = tail.next_found(files).unwrap() {
            all.push(match found {
                LogRangeItem::Transaction { zxid, payload } => {
                    assert_eq!(payload[12..20], zxid.to_be_bytes());
                    (zxid, zxid)
                }
                LogRangeItem::Gap { after, upto } => (after, upto),
            });
        }
        all
    }

    #[test]
    fn it_reads_across_files_and_stops_at_the_last_commit() {
        let (files, dirs) = logs(&[&[1, 2, 3], &[4, 5], &[6]]);
        assert_eq!(read(&files, &dirs, 2, 5), [(3, 3), (4, 4), (5, 5)]);
        assert_eq!(read(&files, &dirs, 5, 5), []);
    }

    #[test]
    fn a_new_epoch_follows_only_a_known_position() {
        let (one, two) = (1 << 32, 2 << 32);
        let (files, dirs) = logs(&[&[one + 1, one + 2], &[two + 1]]);
        let both = [(one + 2, one + 2), (two + 1, two + 1)];
        assert_eq!(read(&files, &dirs, one + 1, two + 1), both);
        assert_eq!(read(&files, &dirs, one + 2, two + 1), both[1..]);
        // The log cannot show whether the first epoch continued after its fifth transaction.
        let unknown = [(one + 5, two), (two + 1, two + 1)];
        assert_eq!(read(&files, &dirs, one + 5, two + 1), unknown);
        let snapshot = dirs.snap_dir().join(format!("snapshot.{:x}", one + 5));
        files.put(snapshot, "");
        assert_eq!(read(&files, &dirs, one + 5, two + 1), both[1..]);
    }

    #[test]
    fn nothing_is_missing_where_an_epoch_begins() {
        let (one, two, three) = (1 << 32, 2 << 32, 3 << 32);
        let (files, dirs) = logs(&[&[one + 1, one + 2], &[two + 1]]);
        assert_eq!(read(&files, &dirs, one + 1, two), [(one + 2, one + 2)]);
        assert_eq!(read(&files, &dirs, two + 1, three), []);
        // The log cannot show what followed the fifth transaction.
        assert_eq!(read(&files, &dirs, one + 5, two), [(one + 5, two)]);
    }

    /// Writes a snapshot whose only node was last changed by `mzxid`.
    fn snapshot(files: &MemFileSystem, dirs: &DataDirs, zxid: i64, mzxid: i64) {
        let (files, dir) = (Arc::new(files.clone()), dirs.snap_dir());
        let (sessions, acls) = (std::iter::empty(), std::iter::empty());
        let mut writer =
            SnapshotWriter::create(files, &dir, zxid, Compression::Plain, sessions, acls).unwrap();
        let stat = StatPersisted {
            mzxid,
            ..StatPersisted::default()
        };
        writer
            .node(&SnapshotNode {
                path: "".into(),
                data: None,
                acl_id: -1,
                stat,
            })
            .unwrap();
        writer.finish(None, None).unwrap();
    }

    fn record(files: &MemFileSystem, dirs: &DataDirs, change: impl FnOnce(&mut Provenance)) {
        let mut provenance = Provenance::default();
        change(&mut provenance);
        record::rewrite(files, dirs, &provenance, 0).unwrap();
    }

    #[test]
    fn any_evidence_of_a_transaction_between_two_epochs_is_a_gap() {
        type Setup = fn(&MemFileSystem, &DataDirs);
        #[rustfmt::skip]
        let cases: &[(&str, Setup, bool)] = &[
            ("no record", |_, _| {}, false),
            ("timeline", |f, d| record(f, d, |it| it.timeline.observe(E1 + 2, E3 + 1, &payload(E3 + 1))), false),
            ("longer epoch", |f, d| record(f, d, |it| it.timeline.observe(E1 + 3, E3 + 1, &payload(E3 + 1))), true),
            ("whole epoch", |f, d| record(f, d, |it| it.timeline.observe(E2 + 1, E3 + 1, &payload(E3 + 1))), true),
            ("replaced history", |f, d| record(f, d, |it| it.timeline.observe(E2 + 1, E3 + 1, b"other")), false),
            ("commit", |f, d| record(f, d, |it| it.committed.zxid = E1 + 2), false),
            ("later commit", |f, d| record(f, d, |it| it.committed.zxid = E1 + 3), true),
            ("fork", |f, d| record(f, d, |it| it.timeline.record_fork(E1 + 2, 3)), false),
            ("later fork", |f, d| record(f, d, |it| it.timeline.record_fork(E1 + 3, 3)), true),
            ("snapshot", |f, d| snapshot(f, d, E1 + 2, E1 + 2), false),
            ("later snapshot", |f, d| snapshot(f, d, E2 + 1, 0), true),
            ("idle epoch", |f, d| snapshot(f, d, E2, E1 + 2), false),
            ("fuzzy snapshot", |f, d| snapshot(f, d, E3, E3 + 1), false),
            ("unfinished snapshot", |f, d| f.put(d.snap_dir().join("snapshot.300000000"), ""), false),
            ("SNAP from an idle leader", |f, d| snapshot(f, d, E3, E1 + 3), true),
        ];
        for &(name, setup, is_gap) in cases {
            let (files, dirs) = logs(&[&[E1 + 1, E1 + 2], &[E3 + 1]]);
            setup(&files, &dirs);
            for upto in [E3, E3 + 1] {
                let mut expected = vec![(E1 + 2, E1 + 2)];
                expected.extend(is_gap.then_some((E1 + 2, E3)));
                expected.extend((upto > E3).then_some((upto, upto)));
                assert_eq!(read(&files, &dirs, E1 + 1, upto), expected, "{name}");
            }
            assert_eq!(
                has_gap(&files, &dirs, E1 + 2, E3 + 1).unwrap(),
                is_gap,
                "{name}"
            );
        }
    }

    #[test]
    fn the_timeline_joins_an_epoch_to_a_purged_transaction() {
        let (files, dirs) = logs(&[&[E2 + 1]]);
        assert_eq!(read(&files, &dirs, E1 + 2, E2 + 1)[0], (E1 + 2, E2));
        record(&files, &dirs, |it| {
            it.timeline.observe(E1 + 2, E2 + 1, &payload(E2 + 1))
        });
        assert_eq!(read(&files, &dirs, E1 + 2, E2 + 1), [(E2 + 1, E2 + 1)]);
    }

    #[test]
    fn a_whole_epoch_may_be_purged_during_the_read() {
        let (files, dirs) = logs(&[&[E1 + 1], &[E2 + 1], &[E3 + 1]]);
        let mut tail = LogRangeReader::open(&files, &dirs, E1, E3 + 1).unwrap();
        tail.next_found(&files).unwrap();
        files.remove(&dirs.logs(&files).unwrap()[1].path).unwrap();
        let gap = LogRangeItem::Gap {
            after: E1 + 1,
            upto: E3,
        };
        assert_eq!(tail.next_found(&files).unwrap(), Some(gap));
    }

    #[test]
    fn a_gap_is_reported_once() {
        let (files, dirs) = logs(&[&[4, 5], &[8, 9]]);
        let all = [(1, 3), (4, 4), (5, 5), (5, 7), (8, 8), (9, 9), (9, 12)];
        assert_eq!(read(&files, &dirs, 1, 12), all);
        assert_eq!(read(&files, &dirs, 3, 4), [(4, 4)]);
        assert_eq!(read(&files, &dirs, 5, 6), [(5, 6)]);
    }

    #[test]
    fn a_transaction_that_was_logged_twice_is_read_once() {
        let (files, dirs) = logs(&[&[1, 2, 3], &[2, 3, 4]]);
        let all = [(1, 1), (2, 2), (3, 3), (4, 4)];
        assert_eq!(read(&files, &dirs, 0, 4), all);
    }

    #[test]
    fn a_later_reader_resumes_at_a_recorded_location() {
        let (files, dirs) = logs(&[&[1, 2, 3, 4], &[5]]);
        let mut first = LogRangeReader::open(&files, &dirs, 0, 3).unwrap();
        while first.next_found(&files).unwrap().is_some() {}
        let place = first.log_position().unwrap();
        assert_eq!(place.zxid, 3);
        let next = |place: &LogPosition, after: i64| {
            let mut tail = LogRangeReader::open(&files, &dirs, after, 5).unwrap();
            tail.skip_to(&files, place).unwrap();
            let skipped = tail.log_position();
            let Some(LogRangeItem::Transaction { zxid, .. }) = tail.next_found(&files).unwrap()
            else {
                panic!("no transaction after {after}");
            };
            (skipped.is_some(), zxid)
        };
        assert_eq!(next(&place, 3), (true, 4));
        assert_eq!(next(&place, 1), (false, 2));
        assert_eq!(next(&place, 4), (true, 5));
        // A location recorded for a different log of the same name is ignored.
        let other = LogPosition {
            offset: place.offset + 1,
            ..place.clone()
        };
        assert_eq!(next(&other, 3), (false, 4));
        let other = LogPosition { zxid: 2, ..place };
        assert_eq!(next(&other, 3), (false, 4));
    }

    #[test]
    fn a_reader_skips_to_the_marks_of_the_writer_or_an_earlier_reader() {
        let (files, written) = logs(&[]);
        let options = LogOptions {
            pre_alloc: 0,
            ..LogOptions::default()
        };
        let mut log = LogWriter::new(Arc::new(files.clone()), written.log_dir(), options, None);
        log.enable_index(&written);
        for zxid in 1..=10i64 {
            let (mut batch, mut payload) = (LogBatch::default(), vec![1; 1 << 20]);
            payload[12..20].copy_from_slice(&zxid.to_be_bytes());
            batch.push(&payload).unwrap();
            log.write(&batch).unwrap();
        }
        let scanned = DataDirs::new("/data", None);
        assert_eq!(read(&files, &scanned, 7, 9), [(8, 8), (9, 9)]);
        assert_eq!(read(&files, &written, 7, 9), [(8, 8), (9, 9)]);
        // From here on, a scan from the start fails.
        let mut file = files.open_write(log.current_file().unwrap()).unwrap();
        file.write_at(b"damage", 100).unwrap();
        for dirs in [&written, &scanned] {
            assert_eq!(read(&files, dirs, 9, 10), [(10, 10)]);
        }
        file.set_len(8 << 20).unwrap();
        assert_eq!(written.log_marks(&written.logs(&files).unwrap()[0]), []);
    }

    #[test]
    fn a_file_may_be_purged_during_the_read() {
        let (files, dirs) = logs(&[&[1, 2], &[3, 4], &[5]]);
        let mut tail = LogRangeReader::open(&files, &dirs, 0, 5).unwrap();
        tail.next_found(&files).unwrap();
        let second = &dirs.logs(&files).unwrap()[1];
        files.remove(&second.path).unwrap();
        tail.next_found(&files).unwrap();
        let gap = LogRangeItem::Gap { after: 2, upto: 4 };
        assert_eq!(tail.next_found(&files).unwrap(), Some(gap));
    }
}
