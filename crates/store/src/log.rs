//! Writes the transaction log in batches, with one write and one `fdatasync` per batch.
//!
//! A file consists of a 16-byte header and contiguous entries. Each entry is a checksum (the
//! Adler-32 of the payload, stored as a long), a length, the payload and the byte `B`. All bytes
//! after the last entry are zero.

use crate::direct::{BLOCK_BYTES, DirectLog, MAX_DIRECT_BYTES};
use crate::error::{EntryError, IoContext, StoreError};
use crate::files::{File, FileSystem, unfinished};
use crate::layout::{DataDirs, log_name};
pub use crate::log_format::{
    END_BYTE, ENTRY_HEADER_BYTES, HEADER_LEN, MAGIC, TXN_HEADER_BYTES, payload_time, payload_zxid,
};
use crate::log_index::{LogIndex, MARK_INTERVAL_BYTES};
use crate::log_reader::LogReader;
use crate::zero_fill::ZeroFill;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use zooid_proto::zxid::{counter, epoch};

/// Maximum payload length that a Java server reads with default settings: `jute.maxbuffer` plus its
/// extra size.
pub const MAX_PAYLOAD: usize = 2_097_150;
/// Maximum number of bytes that the writer leaves unsynced. A single longer entry is synced on its
/// own.
///
/// No intact entry can therefore lie further than this past an entry torn by a crash. Recovery
/// relies on this bound to distinguish a torn batch from corruption of acknowledged data.
pub const MAX_UNSYNCED: u64 = 8 << 20;

const VERSION: i32 = 2;
/// Java's `FilePadding` extends the file when fewer than this many bytes remain.
const PAD_MARGIN: u64 = 4096;

/// Settings of a [`LogWriter`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogOptions {
    /// The step in bytes by which files grow (`preAllocSize`). Zero disables padding.
    pub pre_alloc: u64,
    /// The log rolls once the written length exceeds this many bytes (`txnLogSizeLimitInKb`). Java
    /// compares the padded length instead, so there a limit below the padding yields one file per
    /// batch.
    pub size_limit: Option<u64>,
    /// Whether [`LogWriter::sync`] flushes to disk (`forceSync`).
    pub force_sync: bool,
}

impl Default for LogOptions {
    fn default() -> Self {
        LogOptions {
            pre_alloc: 64 << 20,
            size_limit: None,
            force_sync: true,
        }
    }
}

/// A contiguous buffer of entries in their on-disk encoding.
#[derive(Debug, Clone)]
pub struct LogBatch {
    bytes: Vec<u8>,
    zxids: Option<(i64, i64)>,
    entries: usize,
    /// Boundaries that split the batch into chunks, each synced before the next is written. The
    /// first chunk starts at offset 0 and has no element here.
    boundaries: Vec<SyncBoundary>,
    max_payload: usize,
}

#[derive(Debug, Clone, Copy)]
struct SyncBoundary {
    /// Offset of the chunk in the batch.
    at: usize,
    /// The last zxid before the chunk.
    after: i64,
    /// The first zxid in the chunk.
    first: i64,
}

/// A closed log file. All its entries are durable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClosedLog {
    /// Path of the file, whose name contains the first zxid.
    pub path: PathBuf,
    /// The last zxid in the file.
    pub last_zxid: i64,
}

/// Appends to the transaction log in one directory.
///
/// After an I/O error the writer rejects all further writes, because a retried `fdatasync` may
/// report success even though the dirty pages were dropped.
#[derive(Debug)]
pub struct LogWriter {
    files: Arc<dyn FileSystem>,
    dir: PathBuf,
    options: LogOptions,
    current: Option<OpenLog>,
    last_zxid: Option<i64>,
    closed: Vec<ClosedLog>,
    poisoned: bool,
    zero_fill: Option<ZeroFill>,
    is_direct: bool,
    index: LogIndex,
}

#[derive(Debug)]
struct OpenLog {
    path: PathBuf,
    file: Box<dyn File>,
    /// If set, it holds the entries until the sync.
    direct: Option<DirectLog>,
    /// Why `direct` is unset although direct writes are enabled.
    direct_error: Option<std::io::Error>,
    /// The last zxid written to the file.
    last_zxid: i64,
    /// Offset of the end of the last entry.
    end: u64,
    /// All bytes before this offset are durable.
    synced: u64,
    /// File length, including padding.
    padded: u64,
    /// [`LogWriter::fill_ahead`] writes no zeros before this offset.
    filled: u64,
    /// Set if zeros or a large batch are in the page cache, which only `fdatasync` covers.
    has_cached_writes: bool,
    /// The offset from which the next index mark is due.
    next_mark: u64,
}

impl Default for LogBatch {
    fn default() -> Self {
        LogBatch::new(MAX_PAYLOAD)
    }
}

impl LogBatch {
    /// Creates an empty batch that accepts payloads of up to `max_payload` bytes (`jute.maxbuffer`
    /// plus its extra size; see [`MAX_PAYLOAD`]).
    pub fn new(max_payload: usize) -> LogBatch {
        let max_payload = max_payload.min(i32::MAX as usize);
        LogBatch {
            bytes: Vec::new(),
            zxids: None,
            entries: 0,
            boundaries: Vec::new(),
            max_payload,
        }
    }

    /// Appends an entry. On error the batch is unchanged.
    pub fn push(&mut self, payload: &[u8]) -> Result<(), EntryError> {
        self.push_with(|out| out.extend_from_slice(payload))
    }

    /// Appends an entry, calling `encode` to append its payload to the batch's buffer.
    pub fn push_with(&mut self, encode: impl FnOnce(&mut Vec<u8>)) -> Result<(), EntryError> {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&[0; ENTRY_HEADER_BYTES]);
        encode(&mut self.bytes);
        let result = self.seal(start);
        if result.is_err() {
            self.bytes.truncate(start);
        }
        result
    }

    fn seal(&mut self, start: usize) -> Result<(), EntryError> {
        let payload = self.bytes.get(start + ENTRY_HEADER_BYTES..).unwrap_or(&[]);
        let len = payload.len();
        let max = self.max_payload;
        if len > max {
            return Err(EntryError::TooLong { len, max });
        }
        let zxid = payload_zxid(payload).ok_or(EntryError::TooShort { len })?;
        let previous = self.zxids.map(|(_, last)| last);
        // Validate everything before the batch's counters change, so that the caller can undo a
        // rejected entry by truncating the buffer.
        if let Some(previous) = previous {
            check_order(previous, zxid)?;
        }
        let checksum = u64::from(simd_adler32::adler32(&payload));
        self.bytes[start..start + 8].copy_from_slice(&checksum.to_be_bytes());
        let len = u32::try_from(len).expect("no longer than max_payload");
        self.bytes[start + 8..start + 12].copy_from_slice(&len.to_be_bytes());
        self.bytes.push(END_BYTE);
        // Start a new chunk if this entry takes the current one past `MAX_UNSYNCED`. An entry is
        // never split, so an oversized one forms a chunk of its own.
        let chunk = self.boundaries.last().map_or(0, |boundary| boundary.at);
        if let Some(after) = previous
            && start > chunk
            && (self.bytes.len() - chunk) as u64 > MAX_UNSYNCED
        {
            self.boundaries.push(SyncBoundary {
                at: start,
                after,
                first: zxid,
            });
        }
        self.zxids = Some((self.zxids.map_or(zxid, |(first, _)| first), zxid));
        self.entries += 1;
        Ok(())
    }

    /// Empties the batch without releasing its memory.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.zxids = None;
        self.entries = 0;
        self.boundaries.clear();
    }

    /// Returns the number of entries.
    pub fn entries(&self) -> usize {
        self.entries
    }

    /// Returns whether the batch has no entries.
    pub fn is_empty(&self) -> bool {
        self.entries == 0
    }

    /// Returns the encoded entries.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the first and last zxid.
    pub fn zxids(&self) -> Option<(i64, i64)> {
        self.zxids
    }

    /// Returns whether the batch should be written before more entries are added. This keeps most
    /// writes within [`MAX_UNSYNCED`]; a longer batch is synced in chunks.
    pub fn is_full(&self) -> bool {
        self.bytes.len() as u64 >= MAX_UNSYNCED / 2
    }
}

impl LogWriter {
    /// Creates a writer that continues after `last_zxid`, the server's last known zxid. With
    /// `None`, any zxid may come first. The writer never appends to an existing file: the first
    /// batch creates a new one.
    pub fn new(
        files: Arc<dyn FileSystem>,
        dir: impl Into<PathBuf>,
        options: LogOptions,
        last_zxid: Option<i64>,
    ) -> LogWriter {
        let dir = dir.into();
        LogWriter {
            files,
            dir,
            options,
            current: None,
            last_zxid,
            closed: Vec::new(),
            poisoned: false,
            zero_fill: None,
            is_direct: false,
            index: LogIndex::default(),
        }
    }

    /// Records [marks](DataDirs::log_marks) for the readers of `dirs`.
    pub fn enable_index(&mut self, dirs: &DataDirs) {
        self.index = dirs.index.clone();
    }

    /// Enables [`LogWriter::fill_ahead`] once `warmup_batches` batches have been written. It pays
    /// only on a file system that overwrites blocks in place, and has no effect without syncs.
    pub fn enable_zero_fill(&mut self, warmup_batches: u64) {
        self.zero_fill = (self.options.force_sync).then(|| ZeroFill::new(warmup_batches));
    }

    /// Syncs a small batch with one [direct write](FileSystem::open_direct), from the next file on. Its
    /// entries are in the file only after the sync. It has no effect without syncs or padding.
    pub fn enable_direct_writes(&mut self) {
        self.is_direct = self.options.force_sync && self.options.pre_alloc > 0;
    }

    /// The error because of which the current file uses the page cache instead of direct writes.
    pub fn direct_write_error(&self) -> Option<&std::io::Error> {
        self.current.as_ref()?.direct_error.as_ref()
    }

    /// Overwrites the padding ahead of the last entry with zeros, if the next batches would reach a
    /// hole. The file's content and length do not change. Call it between batches, after the last
    /// one has been acknowledged.
    ///
    /// With `is_idle` or direct writes the zeros are synced now; otherwise the next batch's sync
    /// includes them. A full disk only ends the filling of this file. Any other error disables the writer.
    pub fn fill_ahead(&mut self, is_idle: bool) -> Result<(), StoreError> {
        let Some(fill) = &self.zero_fill else {
            return Ok(());
        };
        self.check_usable()?;
        // This runs on the writer's own thread and starts after `end`, so it cannot overwrite an
        // entry or outlive the file. A second thread would gain nothing: a sync waits for all dirty
        // pages of the file.
        let next_range = |log: &OpenLog| fill.next_range(log.end, log.filled, log.padded);
        let Some(range) = self.current.as_ref().and_then(next_range) else {
            return Ok(());
        };
        self.poison_on_error(|log| {
            let current = log.current.as_mut().expect("a log file is open");
            current.write_zeros(range)?;
            if is_idle { log.sync_current() } else { Ok(()) }
        })
    }

    /// Writes a batch, in a single write unless it exceeds [`MAX_UNSYNCED`]. The entries are not
    /// durable, and must not be acknowledged, until [`LogWriter::sync`] returns.
    pub fn write(&mut self, batch: &LogBatch) -> Result<(), StoreError> {
        let Some((first, last)) = batch.zxids else {
            return Ok(());
        };
        self.check_usable()?;
        // An out-of-order batch is rejected before any I/O, so the writer stays usable.
        if let Some(previous) = self.last_zxid {
            check_order(previous, first)?;
        }
        self.poison_on_error(|log| {
            let mut chunk = (0, first);
            // A chunk and its successor together exceed `MAX_UNSYNCED`, so writing the successor
            // first syncs the chunk, unless `forceSync` is off.
            for boundary in &batch.boundaries {
                log.write_bytes(&batch.bytes[chunk.0..boundary.at], chunk.1, boundary.after)?;
                chunk = (boundary.at, boundary.first);
            }
            log.write_bytes(&batch.bytes[chunk.0..], chunk.1, last)
        })?;
        self.last_zxid = Some(last);
        if let Some(fill) = &mut self.zero_fill {
            fill.record_batch(batch.bytes.len() as u64);
        }
        Ok(())
    }

    /// Makes all written entries durable with `fdatasync`. Does nothing if they already are.
    pub fn sync(&mut self) -> Result<(), StoreError> {
        self.check_usable()?;
        self.poison_on_error(LogWriter::sync_current)
    }

    /// Syncs and closes the current file. The next batch starts a new one.
    pub fn roll(&mut self) -> Result<(), StoreError> {
        // Sync before closing. Later syncs cover only the new file, so a crash could otherwise
        // leave a gap before its first entry.
        self.sync()?;
        self.close();
        Ok(())
    }

    /// Returns the files closed since the last call, oldest first.
    pub fn take_closed(&mut self) -> Vec<ClosedLog> {
        std::mem::take(&mut self.closed)
    }

    fn close(&mut self) {
        if let Some(OpenLog {
            path, last_zxid, ..
        }) = self.current.take()
        {
            self.closed.push(ClosedLog { path, last_zxid });
        }
    }

    /// Returns the length of the current file including padding, or 0 if no file is open. Java
    /// compares this length with `snapSizeLimitInKb`.
    pub fn padded_len(&self) -> u64 {
        self.current.as_ref().map_or(0, |current| current.padded)
    }

    /// Returns the length of the current file excluding padding, or 0 if no file is open.
    pub fn written_len(&self) -> u64 {
        self.current.as_ref().map_or(0, |current| current.end)
    }

    /// Returns the path of the current file.
    pub fn current_file(&self) -> Option<&Path> {
        self.current.as_ref().map(|current| current.path.as_path())
    }

    /// Returns the last zxid written.
    pub fn last_zxid(&self) -> Option<i64> {
        self.last_zxid
    }

    /// Rolls the log and continues after `last_zxid`. Call this after truncating the log or
    /// replacing the state with a snapshot from the leader.
    pub fn restart_after(&mut self, last_zxid: Option<i64>) -> Result<(), StoreError> {
        self.roll()?;
        self.last_zxid = last_zxid;
        Ok(())
    }

    /// Returns whether an earlier error has disabled the writer.
    pub fn has_failed(&self) -> bool {
        self.poisoned
    }

    fn check_usable(&self) -> Result<(), StoreError> {
        if self.poisoned {
            Err(StoreError::GivenUp)
        } else {
            Ok(())
        }
    }

    fn poison_on_error<T>(
        &mut self,
        step: impl FnOnce(&mut LogWriter) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let result = step(self);
        self.poisoned |= result.is_err();
        result
    }

    fn write_bytes(&mut self, bytes: &[u8], first: i64, last: i64) -> Result<(), StoreError> {
        let len = bytes.len() as u64;
        let over = |current: &OpenLog| {
            let unsynced = current.end - current.synced;
            unsynced > 0 && unsynced + len > MAX_UNSYNCED
        };
        // Enforce the `MAX_UNSYNCED` bound that recovery relies on. The sync may roll the log, so
        // it must precede the check for an open file.
        if self.options.force_sync && self.current.as_ref().is_some_and(over) {
            self.sync_current()?;
        }
        if self.current.is_none() {
            self.current = Some(self.create(first)?);
        }
        let pre_alloc = self.options.pre_alloc;
        let current = self.current.as_mut().expect("a log file is open");
        current.pad(pre_alloc, len)?;
        match &mut current.direct {
            Some(direct) if bytes.len() <= MAX_DIRECT_BYTES => direct.push(bytes),
            Some(direct) => {
                current.has_cached_writes = true;
                direct
                    .write_through(&mut *current.file, bytes)
                    .on("write to", &current.path)?;
            }
            None => (current.file.write_at(bytes, current.end)).on("write to", &current.path)?,
        }
        if current.end >= current.next_mark {
            current.next_mark =
                self.index
                    .record(&current.path, current.end, &bytes[ENTRY_HEADER_BYTES..]);
        }
        current.end += len;
        current.last_zxid = last;
        current.padded = current.padded.max(current.end);
        Ok(())
    }

    fn sync_current(&mut self) -> Result<(), StoreError> {
        let Some(current) = &mut self.current else {
            return Ok(());
        };
        if current.synced < current.end || current.has_cached_writes {
            if self.options.force_sync {
                current.sync()?;
            }
            current.synced = current.end;
            current.has_cached_writes = false;
        }
        // The size limit is checked only here, so a file never closes with unsynced entries.
        if self
            .options
            .size_limit
            .is_some_and(|limit| current.end > limit)
        {
            self.close();
        }
        Ok(())
    }

    /// Creates a log file whose header is durable before its name is. Java fails to start if the
    /// newest log is shorter than 16 bytes or contains only zeros.
    fn create(&self, first_zxid: i64) -> Result<OpenLog, StoreError> {
        let path = self.dir.join(log_name(first_zxid));
        self.check_replaceable(&path)?;
        self.index.forget(&path);
        let temp_path = unfinished(&path);
        let mut file = self.files.create(&temp_path).on("create", &temp_path)?;
        file.write_at(&header(), 0).on("write to", &temp_path)?;
        if self.options.force_sync {
            file.sync_data().on("sync", &temp_path)?;
        }
        // Shared directories of virtual machines and some network file systems cannot rename an
        // open file.
        drop(file);
        self.files
            .rename(&temp_path, &path)
            .on("rename", &temp_path)?;
        let file = self.files.open_write(&path).on("open", &path)?;
        // Syncing the data does not persist the directory entry. Without this, a power failure
        // could lose the whole file after its entries were acknowledged.
        if self.options.force_sync {
            self.files
                .sync_dir(&self.dir)
                .on("sync directory", &self.dir)?;
        }
        let direct = (self.is_direct).then(|| DirectLog::open(&*self.files, &path, &header()));
        let (direct, direct_error) = match direct.transpose() {
            Ok(direct) => (direct, None),
            Err(error) => (None, Some(error)),
        };
        Ok(OpenLog {
            path,
            file,
            direct,
            direct_error,
            last_zxid: first_zxid,
            end: HEADER_LEN,
            synced: HEADER_LEN,
            padded: HEADER_LEN,
            filled: 0,
            has_cached_writes: false,
            next_mark: MARK_INTERVAL_BYTES,
        })
    }

    /// Checks that `path` is absent or holds no intact entry. A crash can leave such a file, and
    /// its zxid is then assigned again. Any other file must not be overwritten.
    fn check_replaceable(&self, path: &Path) -> Result<(), StoreError> {
        match self.files.stat(path).on("look at", path)? {
            None => return Ok(()),
            Some(meta) if meta.len == 0 && !meta.is_dir => return Ok(()),
            Some(_) => {}
        }
        let mut old = LogReader::open(&*self.files, path, MAX_PAYLOAD)?;
        match old.next_entry()? {
            None => Ok(()),
            Some(entry) => Err(StoreError::WouldOverwrite {
                path: path.to_path_buf(),
                zxid: entry.zxid,
            }),
        }
    }
}

impl OpenLog {
    fn sync(&mut self) -> Result<(), StoreError> {
        if let Some(direct) = self.direct.as_mut().filter(|_| self.synced < self.end) {
            // A direct write must not extend the file, and syncs only its own blocks.
            let fits = self.end.next_multiple_of(BLOCK_BYTES as u64) <= self.padded;
            if fits && !self.has_cached_writes {
                return direct.sync().on("sync", &self.path);
            }
            direct
                .write_to(&mut *self.file)
                .on("write to", &self.path)?;
        }
        self.file.sync_data().on("sync", &self.path)
    }

    fn write_zeros(&mut self, range: Range<u64>) -> Result<(), StoreError> {
        assert!(self.end <= range.start, "zeros would overwrite an entry");
        self.filled = range.end;
        let len = (range.end - range.start) as usize;
        let written = match &mut self.direct {
            Some(direct) => direct.write_zeros(len, range.start),
            None => {
                self.has_cached_writes = true;
                self.file.write_at(&vec![0; len], range.start)
            }
        };
        match written {
            // The blocks that were allocated remain available to entries, and the log fails only
            // when an entry does not fit.
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::StorageFull | ErrorKind::QuotaExceeded
                ) =>
            {
                self.filled = u64::MAX;
                Ok(())
            }
            written => written.on("write to", &self.path),
        }
    }

    /// Extends the file as Java's `FilePadding` does, and further if the batch would not fit, so
    /// that writing entries does not change the file length. Writing only the last byte creates a
    /// sparse region of zeros.
    fn pad(&mut self, step: u64, batch: u64) -> Result<(), StoreError> {
        if step == 0 || self.end + PAD_MARGIN < self.padded && self.end + batch <= self.padded {
            return Ok(());
        }
        let mut padded = self.padded;
        if self.end + PAD_MARGIN >= padded {
            padded = if self.end > padded {
                (self.end + step) / step * step
            } else {
                padded + step
            };
        }
        while padded < self.end + batch {
            padded += step;
        }
        self.file
            .write_at(&[0], padded - 1)
            .on("extend", &self.path)?;
        self.padded = padded;
        self.has_cached_writes = true;
        Ok(())
    }
}

/// Returns the 16-byte file header, as written by Java 3.9.5.
pub fn header() -> [u8; HEADER_LEN as usize] {
    let mut bytes = [0; HEADER_LEN as usize];
    bytes[..4].copy_from_slice(&MAGIC);
    bytes[4..8].copy_from_slice(&VERSION.to_be_bytes());
    bytes
}

/// Checks that `zxid` may be appended after `previous`. It must be the next zxid of the same epoch,
/// a zxid of a later epoch, or `previous` again (an undecodable request is logged with the
/// preceding zxid).
pub fn check_order(previous: i64, zxid: i64) -> Result<(), EntryError> {
    let good = match epoch(zxid) == epoch(previous) {
        true => zxid == previous || zxid == previous + 1 && counter(zxid) != 0,
        false => zxid > previous,
    };
    if good {
        Ok(())
    } else {
        Err(EntryError::OutOfOrder { previous, zxid })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mem::MemFileSystem;

    fn payload(zxid: i64, extra: usize) -> Vec<u8> {
        let mut bytes = vec![0; TXN_HEADER_BYTES + extra];
        bytes[12..20].copy_from_slice(&zxid.to_be_bytes());
        bytes
    }

    fn batch(zxids: impl IntoIterator<Item = i64>) -> LogBatch {
        let mut batch = LogBatch::default();
        for zxid in zxids {
            batch.push(&payload(zxid, 20)).unwrap();
        }
        batch
    }

    fn writer(files: &MemFileSystem, pre_alloc: u64) -> LogWriter {
        files.create_dirs(Path::new("/d")).unwrap();
        let options = LogOptions {
            pre_alloc,
            ..LogOptions::default()
        };
        LogWriter::new(Arc::new(files.clone()), "/d", options, None)
    }

    #[test]
    fn entries_that_cannot_be_read_back_do_not_reach_the_log() {
        let mut batch = LogBatch::default();
        batch
            .push(&payload(5, MAX_PAYLOAD - TXN_HEADER_BYTES))
            .unwrap();
        let before = batch.bytes().len();
        assert_eq!(
            batch.push(&payload(6, MAX_PAYLOAD - TXN_HEADER_BYTES + 1)),
            Err(EntryError::TooLong {
                len: MAX_PAYLOAD + 1,
                max: MAX_PAYLOAD
            })
        );
        assert_eq!(batch.push(&[0; 31]), Err(EntryError::TooShort { len: 31 }));
        let hole = EntryError::OutOfOrder {
            previous: 5,
            zxid: 7,
        };
        assert_eq!(batch.push(&payload(7, 0)), Err(hole));
        assert_eq!((batch.bytes().len(), batch.entries()), (before, 1));
        batch.push(&payload(6, 0)).unwrap();
        assert_eq!(batch.zxids(), Some((5, 6)));
    }

    #[test]
    fn a_batch_over_the_unsynced_limit_is_synced_in_chunks() {
        // With `jute.maxbuffer` above 4 MiB, a single entry can exceed the bound.
        let long = MAX_UNSYNCED as usize + 100;
        let third = MAX_UNSYNCED as usize / 3;
        let entries = [third, third, third, third, long, 20];
        let mut batch = LogBatch::new(usize::MAX);
        for (zxid, extra) in (1..).zip(entries) {
            batch.push(&payload(zxid, extra)).unwrap();
        }
        let chunks = [1, 3, 5, 6];
        let boundaries: Vec<i64> = batch
            .boundaries
            .iter()
            .map(|boundary| boundary.first)
            .collect();
        assert_eq!(boundaries, chunks[1..]);
        // With a small size limit each chunk gets its own file, which shows that it was synced
        // before the next was written.
        let files = MemFileSystem::default();
        let mut log = writer(&files, 0);
        log.options.size_limit = Some(100);
        log.write(&batch).unwrap();
        log.sync().unwrap();
        let names: Vec<_> = files.contents().into_keys().collect();
        let expected = chunks.map(|zxid| PathBuf::from(format!("/d/log.{zxid:x}")));
        assert_eq!(names, expected);
        let closed = log.take_closed();
        let ends: Vec<(PathBuf, i64)> = closed.into_iter().map(|c| (c.path, c.last_zxid)).collect();
        // The last file is below the limit and stays open.
        let [a, b, c, _] = expected;
        assert_eq!(ends, [(a, 2), (b, 4), (c, 5)]);
        let mut zxids = Vec::new();
        for name in names {
            let mut reader = LogReader::open(&files, &name, usize::MAX).unwrap();
            while let Some(entry) = reader.next_entry().unwrap() {
                zxids.push(entry.zxid);
            }
        }
        assert_eq!(zxids, [1, 2, 3, 4, 5, 6]);
        batch.clear();
        assert!(batch.boundaries.is_empty());
    }

    #[test]
    fn zookeeper_4925_a_hole_is_refused_at_write() {
        assert!(check_order(5, 6).is_ok());
        assert!(check_order(5, 5).is_ok());
        assert!(check_order(5, 7).is_err());
        assert!(check_order(5, 4).is_err());
        assert!(check_order(0x1_0000_0005, 0x2_0000_0001).is_ok());
        assert!(check_order(0x2_0000_0001, 0x1_0000_0006).is_err());
        assert!(check_order(0x1_ffff_ffff, 0x2_0000_0000).is_ok());
        let mut log = writer(&MemFileSystem::default(), 0);
        log.write(&batch([1, 2])).unwrap();
        assert!(matches!(log.write(&batch([4])), Err(StoreError::Entry(_))));
        // The batch was rejected before any I/O, so the writer is still usable.
        log.write(&batch([3])).unwrap();
        log.sync().unwrap();
    }

    #[test]
    fn files_grow_in_the_steps_of_java() {
        let files = MemFileSystem::default();
        let mut log = writer(&files, 4096);
        log.write(&batch([1])).unwrap();
        assert_eq!(log.padded_len(), 16 + 4096);
        log.write(&batch([2])).unwrap();
        assert_eq!(log.padded_len(), 16 + 2 * 4096);
        log.write(&batch(3..200)).unwrap();
        assert_eq!(log.padded_len(), 16 + 4 * 4096);
        assert!(log.written_len() < log.padded_len());
        assert_eq!(
            files.get("/d/log.1").unwrap().len() as u64,
            log.padded_len()
        );
        let mut bare = writer(&files, 0);
        bare.write(&batch([0x1_0000_0001])).unwrap();
        assert_eq!(bare.padded_len(), bare.written_len());
    }

    #[test]
    fn a_file_is_created_by_its_first_entry_and_closed_by_a_roll() {
        let files = MemFileSystem::default();
        let mut log = writer(&files, 64);
        log.sync().unwrap();
        assert!(files.contents().is_empty());
        log.write(&batch([10, 11])).unwrap();
        log.roll().unwrap();
        log.roll().unwrap();
        log.write(&batch([12])).unwrap();
        log.sync().unwrap();
        let names: Vec<_> = files.contents().into_keys().collect();
        assert_eq!(names, [Path::new("/d/log.a"), Path::new("/d/log.c")]);
    }

    #[test]
    fn the_size_limit_rolls_after_the_sync() {
        let files = MemFileSystem::default();
        let mut log = writer(&files, 1 << 20);
        log.options.size_limit = Some(100);
        for zxid in 1..=4 {
            log.write(&batch([zxid])).unwrap();
            log.sync().unwrap();
        }
        let names: Vec<_> = files.contents().into_keys().collect();
        assert_eq!(names, [Path::new("/d/log.1"), Path::new("/d/log.3")]);
    }

    #[test]
    fn a_file_with_entries_is_never_replaced() {
        let files = MemFileSystem::default();
        let mut log = writer(&files, 64);
        log.write(&batch([1, 2])).unwrap();
        log.sync().unwrap();
        let before = files.get("/d/log.1").unwrap();
        let mut again = writer(&files, 64);
        assert!(matches!(
            again.write(&batch([1])),
            Err(StoreError::WouldOverwrite { zxid: 1, .. })
        ));
        assert!(matches!(again.sync(), Err(StoreError::GivenUp)));
        assert_eq!(files.get("/d/log.1").unwrap(), before);
        // A file with no entries, or with only a torn first entry, may be replaced.
        for len in [0, 16, 40] {
            files.put("/d/log.1", &before[..len]);
            let mut again = writer(&files, 64);
            again.write(&batch([1, 2])).unwrap();
            assert_eq!(files.get("/d/log.1").unwrap(), before);
        }
    }
}
