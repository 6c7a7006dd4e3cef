//! Reads across log files, detects gaps between entries, and classifies the end of the newest file
//! as clean, torn or corrupt.

use crate::error::{CorruptLog, CorruptionKind, StoreError};
use crate::extent::LogExtent;
use crate::files::FileSystem;
use crate::layout::{DataDirs, ZxidFile};
use crate::log::MAX_UNSYNCED;
use crate::log_reader::{EndReason, LogEnd, LogEntry, LogReader};
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use zooid_proto::zxid::epoch;

const BIT_FLIP_MESSAGE: &str =
    "the last entry is intact except for one flipped bit, and may have been acknowledged";

/// Reads the entries of a sequence of log files, starting at a zxid.
#[derive(Debug)]
pub struct LogScan<'f> {
    files: &'f dyn FileSystem,
    queue: VecDeque<ZxidFile>,
    from: i64,
    max_payload: usize,
    max_unsynced: u64,
    reader: Option<LogReader>,
    /// The highest zxid seen, used to detect gaps.
    previous: Option<i64>,
    ended: Vec<FinishedFile>,
    empty_newest: Option<PathBuf>,
    torn: Option<TornTail>,
    end: Option<EndOfLog>,
    stats: ScanStats,
    /// The length of the entries that `stats.entries` counts.
    entry_bytes: u64,
    /// The parts of files that were read only to reach `from`.
    pub(crate) skipped: Vec<LogExtent>,
    indexed: Option<&'f DataDirs>,
}

/// Statistics of a scan.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ScanStats {
    /// Files opened.
    pub files: usize,
    /// Entries at or after the start zxid.
    pub entries: u64,
    /// Entries before the start zxid.
    pub skipped: u64,
    /// The first and last zxid returned, in file order.
    pub range: Option<(i64, i64)>,
    /// Entries with a lower zxid than an earlier entry, as caused by a copy of a log file.
    pub backwards: u64,
    /// Files that hold such entries.
    pub backwards_in: Vec<PathBuf>,
}

/// The location of the last entry in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndOfLog {
    /// The log file.
    pub file: PathBuf,
    /// Offset of the start of the last entry.
    pub last_entry: u64,
    /// Offset of the end of the last entry.
    pub offset: u64,
}

/// A write at the end of the log that a crash interrupted. It was never acknowledged and can be
/// truncated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TornTail {
    /// The log file.
    pub file: PathBuf,
    /// Offset of the end of the last valid entry.
    pub offset: u64,
    /// Length of the file.
    pub len: u64,
    /// The last valid zxid in the file.
    pub last_zxid: Option<i64>,
    /// The zxid of an intact entry after the tear, if the batch partly reached the disk. Java would
    /// either miss this entry or fail to start.
    pub entry_behind: Option<i64>,
}

#[derive(Debug)]
struct FinishedFile {
    reader: LogReader,
    end: LogEnd,
}

impl<'f> LogScan<'f> {
    /// Creates a scan over the entries of `logs` (oldest first) with a zxid of at least `from`. It
    /// reads the files named `from` or higher, and the last ones named lower.
    ///
    /// `base` is the last zxid that the caller already has. An entry of the same epoch that does
    /// not directly follow it is reported as a gap. (Java accepts a gap between the snapshot and
    /// the first entry.)
    ///
    /// A zero-length newest file is skipped: the server crashed between creating it and writing its
    /// header.
    pub fn new(
        files: &'f dyn FileSystem,
        mut logs: Vec<ZxidFile>,
        from: i64,
        base: Option<i64>,
        max_payload: usize,
    ) -> LogScan<'f> {
        let empty_newest = logs
            .pop_if(|newest| newest.len == 0)
            .map(|newest| newest.path);
        let first = logs
            .iter()
            .rev()
            .find(|log| log.zxid < from)
            .map(|log| log.zxid);
        let queue = logs
            .into_iter()
            .filter(|log| first.is_none_or(|first| log.zxid >= first));
        LogScan {
            files,
            queue: queue.collect(),
            from,
            max_payload,
            max_unsynced: MAX_UNSYNCED,
            reader: None,
            previous: base,
            ended: Vec::new(),
            empty_newest,
            torn: None,
            end: None,
            stats: ScanStats::default(),
            entry_bytes: 0,
            skipped: Vec::new(),
            indexed: None,
        }
    }

    /// Sets how many bytes at the end of the log may be unsynced. A missing sector within that
    /// range counts as a torn write rather than corruption.
    pub fn with_max_unsynced(self, max_unsynced: u64) -> LogScan<'f> {
        LogScan {
            max_unsynced,
            ..self
        }
    }

    /// Uses and extends the [marks](DataDirs::log_marks) of `dirs`.
    pub fn with_index(mut self, dirs: &'f DataDirs) -> LogScan<'f> {
        self.indexed = Some(dirs);
        self
    }

    /// Returns the files that remain to be read, oldest first.
    pub fn pending(&self) -> impl Iterator<Item = &Path> {
        self.queue.iter().map(|log| log.path.as_path())
    }

    /// Returns the next entry, or `None` at the end of the last file.
    pub fn next_entry(&mut self) -> Result<Option<ScanEntry<'_>>, StoreError> {
        self.advance()?;
        let Some(reader) = &self.reader else {
            return Ok(None);
        };
        Ok(reader.entry().map(|entry| ScanEntry {
            file: reader.path(),
            entry,
        }))
    }

    /// Advances to the next entry. Returns `false` at the end of the last file.
    pub fn advance(&mut self) -> Result<bool, StoreError> {
        loop {
            if self.reader.is_none() && !self.open_next()? {
                return Ok(false);
            }
            let reader = self.reader.as_mut().expect("a log reader is open");
            let found = match reader.advance() {
                Ok(found) => found,
                // Tolerate a torn batch only in the newest file: the writer syncs a file before it
                // starts the next.
                Err(StoreError::CorruptLog(damage)) if self.queue.is_empty() => {
                    let torn = self.torn_batch(*damage)?;
                    self.record_end(torn.offset);
                    self.torn = Some(torn);
                    self.reader = None;
                    return Ok(false);
                }
                Err(error) => return Err(error),
            };
            if !found {
                self.finish_file()?;
                continue;
            }
            let LogEntry { zxid, offset, .. } = reader
                .entry()
                .expect("the reader is positioned at an entry");
            let len = reader.position() - offset;
            if zxid < self.from {
                self.stats.skipped += 1;
                LogExtent::extend(&mut self.skipped, reader.path(), zxid, offset + len);
                continue;
            }
            self.check_order(zxid)?;
            self.stats.entries += 1;
            self.entry_bytes += len;
            self.stats.range = Some((self.stats.range.map_or(zxid, |(first, _)| first), zxid));
            return Ok(true);
        }
    }

    /// Returns the entry that [`LogScan::advance`] moved to.
    pub fn entry(&self) -> Option<LogEntry<'_>> {
        self.reader.as_ref()?.entry()
    }

    /// Returns the file being read.
    pub fn file(&self) -> Option<&Path> {
        self.reader.as_ref().map(LogReader::path)
    }

    /// Returns the offset in the file being read.
    pub fn position(&self) -> u64 {
        self.reader.as_ref().map_or(0, LogReader::position)
    }

    /// Returns the statistics so far.
    pub fn stats(&self) -> &ScanStats {
        &self.stats
    }

    /// Returns the length on disk of the entries returned so far.
    pub(crate) fn entry_bytes(&self) -> u64 {
        self.entry_bytes
    }

    /// Returns the newest file if it has zero length. Such a file can be removed.
    pub fn empty_newest(&self) -> Option<&Path> {
        self.empty_newest.as_deref()
    }

    /// Returns the location of the last entry, once the scan is complete.
    pub fn end_of_log(&self) -> Option<&EndOfLog> {
        self.end.as_ref()
    }

    /// Returns the incomplete write at the end of the log, if any, once the scan is complete.
    pub fn torn_tail(&self) -> Option<&TornTail> {
        self.torn.as_ref()
    }

    fn open_next(&mut self) -> Result<bool, StoreError> {
        let Some(next) = self.queue.pop_front() else {
            self.check_tail()?;
            return Ok(false);
        };
        let mut reader = LogReader::open(self.files, &next.path, self.max_payload)?;
        if let Some(dirs) = self.indexed {
            reader.seek(dirs, self.from.saturating_sub(1))?;
        }
        self.reader = Some(reader);
        self.stats.files += 1;
        Ok(true)
    }

    /// Records `offset` in the current file as the end of the log. A later file with entries
    /// overrides it.
    fn record_end(&mut self, offset: u64) {
        if let Some(reader) = &self.reader
            && let Some(last_entry) = reader.last_entry()
        {
            self.end = Some(EndOfLog {
                file: reader.path().to_path_buf(),
                last_entry,
                offset,
            });
        }
    }

    fn finish_file(&mut self) -> Result<(), StoreError> {
        if let Some(end) = self.reader.as_ref().and_then(LogReader::end) {
            self.record_end(end.offset);
        }
        if let Some(reader) = self.reader.take()
            && let Some(end) = reader.end()
        {
            // The tail check covers only the file with the last entry and the files after it.
            if reader.last_zxid().is_some() {
                self.ended.clear();
            }
            self.ended.push(FinishedFile { reader, end });
        }
        Ok(())
    }

    fn check_order(&mut self, zxid: i64) -> Result<(), StoreError> {
        let Some(previous) = self.previous else {
            self.previous = Some(zxid);
            return Ok(());
        };
        if epoch(zxid) == epoch(previous) && zxid > previous + 1 {
            return Err(self.gap_error(previous, zxid).into());
        }
        if zxid < previous {
            self.stats.backwards += 1;
            let file = self.file().map(Path::to_path_buf);
            if let Some(file) = file
                && self.stats.backwards_in.last() != Some(&file)
            {
                self.stats.backwards_in.push(file);
            }
        }
        self.previous = Some(previous.max(zxid));
        Ok(())
    }

    fn gap_error(&self, previous: i64, zxid: i64) -> CorruptLog {
        let torn = self
            .ended
            .iter()
            .rev()
            .find(|ended| match ended.end.reason {
                EndReason::NoEndByte => true,
                EndReason::Eof => ended.end.offset < ended.reader.file_len(),
                EndReason::ZeroLength => false,
            });
        let place = |ended: &FinishedFile| (ended.reader.path().to_path_buf(), ended.end.offset);
        let torn = torn.map(place);
        let before = self.ended.last().map(place);
        let (file, offset) = match (&self.reader, self.entry()) {
            (Some(reader), Some(entry)) => (reader.path().to_path_buf(), entry.offset),
            _ => (PathBuf::new(), 0),
        };
        let what = CorruptionKind::Hole {
            previous,
            torn,
            before,
        };
        CorruptLog {
            file,
            offset,
            zxid: Some(zxid),
            after: Some(previous),
            what,
        }
    }

    /// Inspects the bytes after the apparent end of the log. Java does not, and silently drops
    /// intact entries that follow a corrupt one.
    fn check_tail(&mut self) -> Result<(), StoreError> {
        for FinishedFile { reader, end } in std::mem::take(&mut self.ended).into_iter().rev() {
            if reader.is_zero_from(end.offset)? {
                continue;
            }
            let mut damage = CorruptLog {
                file: reader.path().to_path_buf(),
                offset: end.offset,
                zxid: None,
                after: reader.last_zxid(),
                what: CorruptionKind::Content(String::new()),
            };
            let torn = match reader.find_entry_after(end.offset, self.previous)? {
                None if reader.has_single_bit_flip(end.offset)? => {
                    damage.what = CorruptionKind::Content(BIT_FLIP_MESSAGE.to_owned());
                    return Err(damage.into());
                }
                None => torn_at(&reader, end.offset, None),
                Some(following) => {
                    unsynced_batch(&reader, damage, Some(following), self.max_unsynced)?
                }
            };
            self.torn = Some(torn);
        }
        Ok(())
    }

    /// Classifies an invalid entry in the newest file. It is an error unless a crash during an
    /// unsynced batch explains it.
    fn torn_batch(&self, damage: CorruptLog) -> Result<TornTail, StoreError> {
        let reader = self
            .reader
            .as_ref()
            .expect("the reader that found the damage is open");
        if !matches!(damage.what, CorruptionKind::Checksum { .. }) {
            return Err(damage.into());
        }
        let following = reader.find_entry_after(damage.offset, self.previous)?;
        unsynced_batch(reader, damage, following, self.max_unsynced)
    }
}

/// An entry and the file that contains it.
#[derive(Debug, Clone, Copy)]
pub struct ScanEntry<'a> {
    /// The log file.
    pub file: &'a Path,
    /// The entry.
    pub entry: LogEntry<'a>,
}

/// Decides whether `damage` is a torn write, and returns it as an error if not.
///
/// The writer leaves at most `max_unsynced` bytes unsynced, and a disk writes sectors atomically. A
/// crash therefore explains the damage only if a sector is missing (all zeros) and no entry lies
/// more than `max_unsynced` bytes past it. Anything else is corruption of data that may have been
/// acknowledged, including a flipped bit in an entry whose payload contains zeros.
fn unsynced_batch(
    reader: &LogReader,
    mut damage: CorruptLog,
    following: Option<(u64, i64)>,
    max_unsynced: u64,
) -> Result<TornTail, StoreError> {
    let start = damage.offset;
    let mut end = start;
    let mut next = following;
    while let Some((offset, zxid)) = next {
        end = reader.end_of_entries(offset)?;
        if end - start > max_unsynced {
            break;
        }
        next = reader.find_entry_after(end.saturating_sub(1), Some(zxid))?;
    }
    let next = following.map(|(offset, _)| offset);
    if end - start <= max_unsynced
        && reader.has_unwritten_sector(start, next.unwrap_or(u64::MAX))?
        && !reader.is_one_bit_off(start, next)?
        && !(next.is_none() && reader.has_single_bit_flip(start)?)
    {
        return Ok(torn_at(reader, start, following.map(|(_, zxid)| zxid)));
    }
    if let (Some((offset, zxid)), CorruptionKind::Content(_)) = (following, &damage.what) {
        damage.what = CorruptionKind::EntriesFollow { offset, zxid };
    }
    Err(damage.into())
}

fn torn_at(reader: &LogReader, offset: u64, entry_behind: Option<i64>) -> TornTail {
    TornTail {
        file: reader.path().to_path_buf(),
        offset,
        len: reader.file_len(),
        last_zxid: reader.last_zxid(),
        entry_behind,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::{LogBatch, LogOptions, LogWriter, MAX_PAYLOAD, TXN_HEADER_BYTES};
    use crate::mem::MemFileSystem;
    use std::sync::Arc;

    fn payload(zxid: i64, extra: usize) -> Vec<u8> {
        let mut bytes = vec![7; TXN_HEADER_BYTES + extra];
        bytes[12..20].copy_from_slice(&zxid.to_be_bytes());
        bytes
    }

    fn write(
        files: &MemFileSystem,
        zxids: std::ops::RangeInclusive<i64>,
        extra: usize,
    ) -> Vec<u64> {
        files.create_dirs(Path::new("/d")).unwrap();
        let options = LogOptions {
            pre_alloc: 1 << 16,
            ..LogOptions::default()
        };
        let mut log = LogWriter::new(Arc::new(files.clone()), "/d", options, None);
        let mut batch = LogBatch::default();
        let mut offsets = Vec::new();
        for zxid in zxids {
            offsets.push(16 + batch.bytes().len() as u64);
            batch.push(&payload(zxid, extra)).unwrap();
        }
        log.write(&batch).unwrap();
        log.sync().unwrap();
        offsets
    }

    fn logs(files: &MemFileSystem) -> Vec<ZxidFile> {
        crate::DataDirs::new("/", None)
            .logs(files)
            .unwrap_or_default();
        let named = files.contents().into_iter().filter_map(|(path, bytes)| {
            let name = path.file_name()?.to_str()?;
            let zxid = crate::layout::zxid_of(name, "log")?;
            Some(ZxidFile {
                zxid,
                len: bytes.len() as u64,
                path,
            })
        });
        let mut named: Vec<_> = named.collect();
        named.sort_by_key(|log| log.zxid);
        named
    }

    fn scan(files: &MemFileSystem, from: i64) -> Result<(Vec<i64>, Option<TornTail>), StoreError> {
        let mut scan = LogScan::new(files, logs(files), from, None, MAX_PAYLOAD);
        let mut zxids = Vec::new();
        while let Some(found) = scan.next_entry()? {
            zxids.push(found.entry.zxid);
        }
        Ok((zxids, scan.torn_tail().cloned()))
    }

    fn edit(files: &MemFileSystem, path: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = files.get(path).unwrap();
        change(&mut bytes);
        files.put(path, bytes);
    }

    #[test]
    fn files_from_the_last_one_below_the_start_are_read() {
        let files = MemFileSystem::default();
        for range in [1..=3, 4..=6, 7..=9] {
            write(&files, range, 10);
        }
        assert_eq!(scan(&files, 1).unwrap().0, (1..=9).collect::<Vec<_>>());
        assert_eq!(scan(&files, 5).unwrap().0, (5..=9).collect::<Vec<_>>());
        assert_eq!(scan(&files, 7).unwrap().0, (7..=9).collect::<Vec<_>>());
        assert_eq!(scan(&files, 99).unwrap().0, []);
        let mut from_seven = LogScan::new(&files, logs(&files), 7, None, MAX_PAYLOAD);
        while from_seven.advance().unwrap() {}
        let stats = from_seven.stats();
        assert_eq!((stats.files, stats.skipped, stats.entries), (2, 3, 3));
    }

    #[test]
    fn zookeeper_4925_a_hole_is_refused_at_load() {
        let files = MemFileSystem::default();
        write(&files, 1..=3, 10);
        write(&files, 5..=6, 10);
        let error = scan(&files, 1).unwrap_err().to_string();
        assert!(
            error.contains("after 0x3 are missing") && error.contains("log.5"),
            "{error}"
        );
        assert_eq!(scan(&files, 5).unwrap().0, [5, 6]);
        let mut based = LogScan::new(&files, logs(&files), 4, Some(3), MAX_PAYLOAD);
        assert!(matches!(based.advance(), Err(StoreError::CorruptLog(_))));
        let mut based = LogScan::new(&files, logs(&files), 5, Some(4), MAX_PAYLOAD);
        assert!(based.advance().unwrap());
    }

    #[test]
    fn a_gap_error_names_the_torn_older_file() {
        let files = MemFileSystem::default();
        let offsets = write(&files, 1..=3, 100);
        edit(&files, "/d/log.1", |bytes| {
            bytes[offsets[2] as usize + 60..].fill(0)
        });
        write(&files, 4..=5, 10);
        let error = scan(&files, 1).unwrap_err().to_string();
        let place = format!("log.1 ends inside an entry at {}", offsets[2]);
        assert!(error.contains(&place), "{error}");
        // The usual crash: the next run assigns the same zxid again.
        files.remove(Path::new("/d/log.4")).unwrap();
        write(&files, 3..=4, 10);
        assert_eq!(scan(&files, 1).unwrap().0, [1, 2, 3, 4]);
    }

    #[test]
    fn copies_of_a_log_are_read_again_and_counted() {
        let files = MemFileSystem::default();
        write(&files, 1..=3, 10);
        files.put("/d/log.1.bak", files.get("/d/log.1").unwrap());
        write(&files, 4..=4, 10);
        let mut scan = LogScan::new(&files, logs(&files), 1, None, MAX_PAYLOAD);
        while scan.advance().unwrap() {}
        assert_eq!((scan.stats().entries, scan.stats().backwards), (7, 2));
        assert_eq!(scan.stats().backwards_in, [Path::new("/d/log.1.bak")]);
    }

    #[test]
    fn entries_after_a_corrupt_end_byte_are_not_dropped() {
        let files = MemFileSystem::default();
        let offsets = write(&files, 1..=9, 100);
        edit(&files, "/d/log.1", |bytes| {
            bytes[offsets[4] as usize - 1] = b'C'
        });
        let error = scan(&files, 1).unwrap_err().to_string();
        assert!(
            error.contains("a complete one (zxid 0x5) follows"),
            "{error}"
        );
        assert!(error.contains("last good entry is zxid 0x3"), "{error}");
    }

    #[test]
    fn a_batch_with_a_missing_sector_is_torn_not_damaged() {
        let files = MemFileSystem::default();
        let offsets = write(&files, 1..=40, 100);
        // Sector 2 of the batch never reached the disk, but its neighbours did.
        edit(&files, "/d/log.1", |bytes| bytes[1024..1536].fill(0));
        let (zxids, torn) = scan(&files, 1).unwrap();
        let good = offsets
            .iter()
            .filter(|offset| **offset + 145 <= 1024)
            .count();
        assert_eq!(zxids.len(), good);
        let torn = torn.unwrap();
        assert_eq!(
            (torn.offset, torn.last_zxid),
            (offsets[good], Some(good as i64))
        );
        assert!(torn.entry_behind.is_some());
        // The same missing sector in data acknowledged long ago is corruption.
        let files = MemFileSystem::default();
        write(&files, 1..=40, 500_000);
        edit(&files, "/d/log.1", |bytes| bytes[1024..1536].fill(0));
        assert!(matches!(scan(&files, 1), Err(StoreError::CorruptLog(_))));
        // It counts as a torn write if the log is never synced.
        let scan = LogScan::new(&files, logs(&files), 1, None, MAX_PAYLOAD);
        let mut scan = scan.with_max_unsynced(u64::MAX);
        assert!(!scan.advance().unwrap());
        assert_eq!(scan.torn_tail().unwrap().offset, 16);
    }

    #[test]
    fn a_flipped_bit_among_zeros_is_no_missing_sector() {
        let files = MemFileSystem::default();
        files.create_dirs(Path::new("/d")).unwrap();
        let mut log = LogWriter::new(Arc::new(files.clone()), "/d", LogOptions::default(), None);
        let mut batch = LogBatch::default();
        let mut starts = Vec::new();
        for zxid in 1..=3 {
            starts.push(16 + batch.bytes().len());
            let header = payload(zxid, 0);
            batch
                .push(&[&header[..], &[0; 3000], b"end"].concat())
                .unwrap();
        }
        log.write(&batch).unwrap();
        log.sync().unwrap();
        edit(&files, "/d/log.1", |bytes| bytes.truncate(20_000));
        let clean = files.get("/d/log.1").unwrap();
        let mut inside: Vec<usize> = (starts[1]..starts[1] + 60).collect();
        inside.extend((starts[1] + 60..starts[2]).step_by(97));
        inside.push(starts[2] - 1);
        for at in inside {
            for bit in [0, 5] {
                edit(&files, "/d/log.1", |bytes| bytes[at] ^= 1 << bit);
                assert!(
                    matches!(scan(&files, 1), Err(StoreError::CorruptLog(_))),
                    "{at} {bit}"
                );
                files.put("/d/log.1", clean.clone());
            }
        }
    }

    #[test]
    fn a_flipped_bit_is_damage_wherever_it_is() {
        let files = MemFileSystem::default();
        let offsets = write(&files, 1..=6, 40);
        let clean = files.get("/d/log.1").unwrap();
        let end = offsets[5] + 12 + TXN_HEADER_BYTES as u64 + 40 + 1;
        for at in offsets[0] as usize..end as usize {
            for bit in [0, 7] {
                edit(&files, "/d/log.1", |bytes| bytes[at] ^= 1 << bit);
                let entry = offsets
                    .iter()
                    .rposition(|offset| *offset <= at as u64)
                    .unwrap();
                match scan(&files, 1) {
                    Err(StoreError::CorruptLog(damage)) => {
                        assert_eq!(damage.offset, offsets[entry], "byte {at} bit {bit}");
                    }
                    other => panic!("byte {at} bit {bit}: {other:?}"),
                }
                files.put("/d/log.1", clean.clone());
            }
        }
    }
}
