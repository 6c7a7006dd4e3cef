//! Reads one log file, following the end-of-log rules of Java's `FileTxnLog`.

use crate::error::{CorruptLog, CorruptionKind, IoContext, StoreError};
use crate::files::{File, FileSystem};
use crate::layout::DataDirs;
use crate::log_format::{
    END_BYTE, ENTRY_HEADER_BYTES, HEADER_LEN, MAGIC, TXN_HEADER_BYTES, payload_zxid,
};
use crate::log_index::{LogIndex, MARK_INTERVAL_BYTES};
use std::ops::Range;
use std::path::{Path, PathBuf};

/// Size in bytes of the unit that a disk writes atomically.
const SECTOR_BYTES: u64 = 512;
/// Size of one read in bytes.
const CHUNK_BYTES: usize = 256 << 10;

/// One entry of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogEntry<'a> {
    /// Offset of the entry in the file.
    pub offset: u64,
    /// The transaction's zxid.
    pub zxid: i64,
    /// Adler-32 of the payload.
    pub checksum: u32,
    /// Transaction header, record and digest.
    pub payload: &'a [u8],
}

/// The reason that a file has no further entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EndReason {
    /// The file ends before or inside the next entry.
    Eof,
    /// The next entry has length 0, which indicates padding.
    ZeroLength,
    /// The next entry does not end with `B`, so it was only partly written.
    NoEndByte,
}

/// The position at which a file's entries end, and the reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogEnd {
    /// Offset just past the last entry.
    pub offset: u64,
    /// The reason that no entry follows.
    pub reason: EndReason,
}

/// Reads the entries of one file.
#[derive(Debug)]
pub struct LogReader {
    file: Box<dyn File>,
    path: PathBuf,
    len: u64,
    max_payload: usize,
    /// Offset of the next entry.
    at: u64,
    header: [u8; HEADER_LEN as usize],
    last_zxid: Option<i64>,
    last_entry: Option<u64>,
    end: Option<LogEnd>,
    /// The entry that ends at `at`. Its payload is a range of `buf`.
    entry: Option<CurrentEntry>,
    buf: Vec<u8>,
    /// Offset of `buf[0]` in the file.
    buf_at: u64,
    /// The index that this reader extends, and the offset from which its next mark is due.
    index: Option<(LogIndex, u64)>,
}

#[derive(Debug)]
struct CurrentEntry {
    offset: u64,
    zxid: i64,
    checksum: u32,
    payload: Range<usize>,
}

enum ReadStep {
    End(EndReason),
    Entry {
        len: usize,
        stored: u64,
        computed: u32,
    },
}

impl LogReader {
    /// Opens a file and checks its magic number. As in Java, the version and dbid are ignored.
    ///
    /// `max_payload` is Java's read limit (`jute.maxbuffer` plus its extra size). Java writes
    /// longer entries unchecked and then fails to start on them (ZOOKEEPER-4306). This reader
    /// accepts them if they are intact.
    pub fn open(
        files: &dyn FileSystem,
        path: &Path,
        max_payload: usize,
    ) -> Result<LogReader, StoreError> {
        let file = files.open_read(path).on("open", path)?;
        let len = file.len().on("read", path)?;
        let mut reader = LogReader {
            file,
            path: path.to_path_buf(),
            len,
            max_payload,
            at: 0,
            header: [0; HEADER_LEN as usize],
            last_zxid: None,
            last_entry: None,
            end: None,
            entry: None,
            buf: Vec::new(),
            buf_at: 0,
            index: None,
        };
        let have = reader.fill(HEADER_LEN as usize)?;
        if have < HEADER_LEN as usize {
            return Err(reader.corrupt(None, CorruptionKind::ShortHeader { len }));
        }
        if reader.buf[..4] != MAGIC {
            let found = reader.buf[..4]
                .try_into()
                .expect("the slice has four bytes");
            return Err(reader.corrupt(None, CorruptionKind::Magic(found)));
        }
        let (header, _) = reader
            .buf
            .split_first_chunk()
            .expect("the buffer holds a complete header");
        reader.header = *header;
        reader.at = HEADER_LEN;
        Ok(reader)
    }

    /// Seeks to the entry at `offset`, which must come from an earlier [`LogEntry::offset`].
    pub fn skip_to(&mut self, offset: u64) {
        self.at = offset;
        self.buf.clear();
        self.buf_at = offset;
        self.entry = None;
        self.end = None;
    }

    /// Skips ahead to the last [mark](DataDirs::log_marks) at or before `zxid`, if there is one. From
    /// now on the reader adds marks for later readers.
    pub fn seek(&mut self, dirs: &DataDirs, zxid: i64) -> Result<(), StoreError> {
        self.index = Some((dirs.index.clone(), MARK_INTERVAL_BYTES));
        let marks = dirs.index.marks(&self.path, self.len);
        // Another program may have replaced the file since the mark was recorded.
        if let Some(mark) = marks.iter().rfind(|mark| mark.zxid <= zxid)
            && mark.offset > self.at
            && self.intact_zxid_at(mark.offset, self.max_payload)? == Some(mark.zxid)
        {
            self.skip_to(mark.offset);
        }
        Ok(())
    }

    /// Returns the file header: magic number, version (4 bytes) and dbid (8 bytes).
    pub fn header(&self) -> &[u8; HEADER_LEN as usize] {
        &self.header
    }

    /// Returns the next entry, or `None` at the end of the log.
    pub fn next_entry(&mut self) -> Result<Option<LogEntry<'_>>, StoreError> {
        self.advance()?;
        Ok(self.entry())
    }

    /// Advances to the next entry. Returns `false` at the end of the log.
    pub fn advance(&mut self) -> Result<bool, StoreError> {
        Ok(self.advance_checking(true)?.is_some())
    }

    /// Returns the next entry and its stored checksum without comparing the two, for tools that
    /// display or repair a corrupt log. All other checks apply.
    pub fn next_unchecked(&mut self) -> Result<Option<(LogEntry<'_>, u64)>, StoreError> {
        let stored = self.advance_checking(false)?;
        Ok(self.entry().zip(stored))
    }

    /// Advances to the next entry and returns its stored checksum.
    fn advance_checking(&mut self, verify_checksum: bool) -> Result<Option<u64>, StoreError> {
        self.entry = None;
        if self.end.is_some() {
            return Ok(None);
        }
        let (len, stored, computed) = match self.check_next()? {
            ReadStep::Entry {
                len,
                stored,
                computed,
            } => (len, stored, computed),
            ReadStep::End(reason) => {
                self.end = Some(LogEnd {
                    offset: self.at,
                    reason,
                });
                return Ok(None);
            }
        };
        let start = self.index() + ENTRY_HEADER_BYTES;
        let payload = start..start + len;
        if verify_checksum && stored != u64::from(computed) {
            let zxid = payload_zxid(&self.buf[payload]);
            return Err(self.corrupt(zxid, CorruptionKind::Checksum { stored, computed }));
        }
        let Some(zxid) = payload_zxid(&self.buf[payload.clone()]) else {
            return Err(self.corrupt(None, CorruptionKind::TooShort(len)));
        };
        if let Some((index, next_mark)) = &mut self.index
            && self.at >= *next_mark
        {
            *next_mark = index.record(&self.path, self.at, &self.buf[payload.clone()]);
        }
        self.entry = Some(CurrentEntry {
            offset: self.at,
            zxid,
            checksum: computed,
            payload,
        });
        self.last_entry = Some(self.at);
        self.at += entry_len(len);
        self.last_zxid = Some(zxid);
        Ok(Some(stored))
    }

    /// Returns the entry that [`LogReader::advance`] moved to.
    pub fn entry(&self) -> Option<LogEntry<'_>> {
        let found = self.entry.as_ref()?;
        Some(LogEntry {
            offset: found.offset,
            zxid: found.zxid,
            checksum: found.checksum,
            payload: &self.buf[found.payload.clone()],
        })
    }

    /// Returns the end of the log, once the reader has reached it.
    pub fn end(&self) -> Option<LogEnd> {
        self.end
    }

    /// Returns the offset at which the next entry would start.
    pub fn position(&self) -> u64 {
        self.at
    }

    /// Returns the last zxid read.
    pub fn last_zxid(&self) -> Option<i64> {
        self.last_zxid
    }

    /// Returns the offset of the last entry read.
    pub fn last_entry(&self) -> Option<u64> {
        self.last_entry
    }

    /// Returns the length of the file, including padding, at the time it was opened.
    pub fn file_len(&self) -> u64 {
        self.len
    }

    /// Returns the path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    fn check_next(&mut self) -> Result<ReadStep, StoreError> {
        if self.fill(ENTRY_HEADER_BYTES)? < ENTRY_HEADER_BYTES {
            return Ok(ReadStep::End(EndReason::Eof));
        }
        let (stored, declared) = head(&self.buf[self.index()..]);
        let len = match usize::try_from(declared) {
            Ok(0) => return Ok(ReadStep::End(EndReason::ZeroLength)),
            Ok(len) => len,
            Err(_) => return Err(self.corrupt(None, CorruptionKind::Length(declared))),
        };
        // Verify an oversized entry in constant memory before buffering it, so that a corrupt
        // length cannot force a large allocation.
        if len > self.max_payload && !self.is_intact(self.at)? {
            return Err(self.corrupt(None, CorruptionKind::Length(declared)));
        }
        let total = ENTRY_HEADER_BYTES + len + 1;
        if self.fill(total)? < total {
            return Ok(ReadStep::End(EndReason::Eof));
        }
        let entry = &self.buf[self.index()..][..total];
        if entry[total - 1] != END_BYTE {
            return Ok(ReadStep::End(EndReason::NoEndByte));
        }
        let payload = &entry[ENTRY_HEADER_BYTES..total - 1];
        let computed = simd_adler32::adler32(&payload);
        Ok(ReadStep::Entry {
            len,
            stored,
            computed,
        })
    }

    /// Returns whether the entry at `offset` has a valid end byte and checksum. Uses constant
    /// memory regardless of the declared length.
    fn is_intact(&self, offset: u64) -> Result<bool, StoreError> {
        Ok(self.intact_zxid_at(offset, i32::MAX as usize)?.is_some())
    }

    /// Returns the zxid of the entry at `offset` if it is intact and has at most `max` payload
    /// bytes.
    fn intact_zxid_at(&self, offset: u64, max: usize) -> Result<Option<i64>, StoreError> {
        let mut fixed = [0; ENTRY_HEADER_BYTES + TXN_HEADER_BYTES];
        if self.read_at(&mut fixed, offset)? < fixed.len() {
            return Ok(None);
        }
        let (stored, declared) = head(&fixed);
        let len = match usize::try_from(declared) {
            Ok(len) if len >= TXN_HEADER_BYTES && len <= max && stored >> 32 == 0 => len,
            _ => return Ok(None),
        };
        let mut last = [0];
        let last_at = offset + entry_len(len) - 1;
        if self.read_at(&mut last, last_at)? == 0 || last[0] != END_BYTE {
            return Ok(None);
        }
        let sum = self.sum(offset + ENTRY_HEADER_BYTES as u64, len)?;
        let good = sum.is_some_and(|sum| u64::from(sum) == stored);
        Ok(if good {
            payload_zxid(&fixed[ENTRY_HEADER_BYTES..])
        } else {
            None
        })
    }

    /// Returns the Adler-32 of `len` bytes at offset `from`, or `None` if the file is too short.
    fn sum(&self, from: u64, len: usize) -> Result<Option<u32>, StoreError> {
        let mut adler = simd_adler32::Adler32::new();
        let mut chunk = vec![0; len.min(CHUNK_BYTES)];
        let mut left = len;
        while left > 0 {
            let want = left.min(CHUNK_BYTES);
            let have = self.read_at(&mut chunk[..want], from + (len - left) as u64)?;
            if have == 0 {
                return Ok(None);
            }
            adler.write(&chunk[..have]);
            left -= have;
        }
        Ok(Some(adler.finish()))
    }

    /// Returns the offset and zxid of the first intact entry after offset `from` with a zxid above
    /// `last`. Every byte offset is a candidate, so a corrupt length cannot hide later entries.
    pub fn find_entry_after(
        &self,
        from: u64,
        last: Option<i64>,
    ) -> Result<Option<(u64, i64)>, StoreError> {
        let mut window = vec![0; CHUNK_BYTES];
        let mut at = from;
        while at + (ENTRY_HEADER_BYTES + TXN_HEADER_BYTES) as u64 <= self.len {
            let have = self.read_at(&mut window, at)?;
            if have < ENTRY_HEADER_BYTES {
                break;
            }
            for i in candidates(&window[..have]) {
                let offset = at + i as u64;
                if offset == from {
                    continue;
                }
                if let Some(zxid) = self.intact_zxid_at(offset, self.max_payload)?
                    && last.is_none_or(|last| zxid > last)
                {
                    return Ok(Some((offset, zxid)));
                }
            }
            // Overlap the windows so that an entry head that spans two of them is not missed.
            at += (have - (ENTRY_HEADER_BYTES - 1)) as u64;
        }
        Ok(None)
    }

    /// Returns whether the file contains only zeros from `offset` on.
    pub fn is_zero_from(&self, offset: u64) -> Result<bool, StoreError> {
        let zeros = vec![0; CHUNK_BYTES];
        let mut chunk = vec![0; CHUNK_BYTES];
        let mut at = offset;
        while at < self.len {
            let have = self.read_at(&mut chunk, at)?;
            if chunk[..have] != zeros[..have] {
                return Ok(false);
            }
            if have < CHUNK_BYTES {
                break;
            }
            at += have as u64;
        }
        Ok(true)
    }

    /// Returns the end of the run of intact entries that starts at `offset`.
    pub fn end_of_entries(&self, mut offset: u64) -> Result<u64, StoreError> {
        while self.intact_zxid_at(offset, self.max_payload)?.is_some() {
            let mut fixed = [0; ENTRY_HEADER_BYTES];
            self.read_at(&mut fixed, offset)?;
            let (_, declared) = head(&fixed);
            offset += entry_len(usize::try_from(declared).unwrap_or(0));
        }
        Ok(offset)
    }

    /// Returns whether a sector of the entry at `offset` never reached the disk: between the start
    /// of the entry and `until`, the bytes up to a 512-byte sector boundary are all zero.
    ///
    /// A crash leaves this pattern in an unsynced batch. Flipped bits and short runs of zeros
    /// indicate corruption instead.
    pub fn has_unwritten_sector(&self, offset: u64, until: u64) -> Result<bool, StoreError> {
        let mut fixed = [0; ENTRY_HEADER_BYTES];
        if self.read_at(&mut fixed, offset)? < fixed.len() {
            return Ok(true);
        }
        let (stored, declared) = head(&fixed);
        let len = usize::try_from(declared).unwrap_or(0).min(self.max_payload);
        let end = (offset + entry_len(len)).min(until).min(self.len);
        let mut sector = [0; SECTOR_BYTES as usize];
        let mut at = offset;
        while at < end {
            let next = (at / SECTOR_BYTES + 1) * SECTOR_BYTES;
            let want = &mut sector[..(next - at) as usize];
            let have = self.read_at(want, at)?;
            let zero = want[..have].iter().all(|byte| *byte == 0);
            let proves = match (at == offset, have) {
                // The upper half of the checksum field is always zero, so it proves nothing.
                (true, ..=4) => false,
                // The sector holds part of the checksum. If it was lost, the remaining part must
                // still match.
                (true, 5..=7) => {
                    let rest = u32::MAX >> (8 * (have - 4));
                    let sum = self.sum(offset + ENTRY_HEADER_BYTES as u64, len)?;
                    sum.is_some_and(|sum| u64::from(sum & rest) == stored)
                }
                _ => true,
            };
            if zero && proves {
                return Ok(true);
            }
            at = next;
        }
        Ok(false)
    }

    /// Returns whether a single flipped bit explains the corruption of the entry at `offset`.
    /// `next` is the offset of the following entry, if any.
    ///
    /// A crash does not flip bits, but it can appear to if a lost sector held only a few bytes of
    /// the entry.
    pub fn is_one_bit_off(&self, offset: u64, next: Option<u64>) -> Result<bool, StoreError> {
        let mut fixed = [0; ENTRY_HEADER_BYTES];
        if self.read_at(&mut fixed, offset)? < fixed.len() {
            return Ok(false);
        }
        let (stored, declared) = head(&fixed);
        let payload = offset + ENTRY_HEADER_BYTES as u64;
        // Check the length field and the end byte, if the next entry reveals the true length.
        if let Some(len) = next.and_then(|next| next.checked_sub(payload + 1))
            && let Ok(len) = i32::try_from(len)
            && (len ^ declared).count_ones() <= 1
            && self
                .sum(payload, len.cast_unsigned() as usize)?
                .map(u64::from)
                == Some(stored)
        {
            let changed = if len == declared {
                payload + u64::from(len.cast_unsigned())
            } else {
                let bit = (len ^ declared).trailing_zeros();
                payload - 1 - u64::from(bit / 8)
            };
            return self.is_written(offset, changed);
        }
        let len = match usize::try_from(declared) {
            Ok(len) if len <= self.max_payload => len,
            _ => return Ok(false),
        };
        let Some(computed) = self.sum(payload, len)? else {
            return Ok(false);
        };
        let difference = stored ^ u64::from(computed);
        if difference.count_ones() == 1 {
            return self.is_written(
                offset,
                offset + 7 - u64::from(difference.trailing_zeros() / 8),
            );
        }
        let Ok(stored) = u32::try_from(stored) else {
            return Ok(false);
        };
        for at in flipped_bytes(stored, computed, len) {
            if self.is_written(offset, payload + at as u64)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether flipping one bit in the length or end byte would make the last entry, at
    /// `offset`, intact. A crash cannot cause this, and treating it as the end of the log would
    /// discard an acknowledged transaction.
    pub fn has_single_bit_flip(&self, offset: u64) -> Result<bool, StoreError> {
        let mut fixed = [0; ENTRY_HEADER_BYTES];
        if self.read_at(&mut fixed, offset)? < fixed.len() {
            return Ok(false);
        }
        let (stored, declared) = head(&fixed);
        let flipped = (0..31).map(|bit| (declared ^ 1 << bit, 0));
        for (len, bits) in std::iter::once((declared, 1)).chain(flipped) {
            let len = match usize::try_from(len) {
                Ok(len) if len >= TXN_HEADER_BYTES && len <= self.max_payload => len,
                _ => continue,
            };
            let mut end = [0];
            let end_at = offset + entry_len(len) - 1;
            if end_at < self.len
                && self.read_at(&mut end, end_at)? == 1
                && (end[0] ^ END_BYTE).count_ones() == bits
                && self
                    .sum(offset + ENTRY_HEADER_BYTES as u64, len)?
                    .map(u64::from)
                    == Some(stored)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether the sector that contains offset `at` has a non-zero byte at or after
    /// `start`.
    fn is_written(&self, start: u64, at: u64) -> Result<bool, StoreError> {
        let mut sector = [0; SECTOR_BYTES as usize];
        let begin = (at / SECTOR_BYTES * SECTOR_BYTES).max(start);
        let part = &mut sector[..(SECTOR_BYTES - begin % SECTOR_BYTES) as usize];
        let have = self.read_at(part, begin)?;
        Ok(part[..have].iter().any(|byte| *byte != 0))
    }

    /// Buffers at least `want` bytes from the current position, or fewer at the end of the file.
    /// The buffer never grows beyond the bytes that the file contains.
    fn fill(&mut self, want: usize) -> Result<usize, StoreError> {
        let start = self.index();
        let have = self.buf.len() - start;
        if have >= want {
            return Ok(have);
        }
        let left = self.len.saturating_sub(self.at + have as u64);
        let more = (want - have).max(CHUNK_BYTES);
        let more = usize::try_from(left).map_or(more, |left| left.min(more));
        self.buf.drain(..start);
        self.buf_at = self.at;
        self.buf.resize(have + more, 0);
        let mut filled = have;
        while filled < self.buf.len() {
            let offset = self.buf_at + filled as u64;
            match self
                .file
                .read_at(&mut self.buf[filled..], offset)
                .on("read", &self.path)?
            {
                0 => break,
                n => filled += n,
            }
        }
        self.buf.truncate(filled);
        Ok(filled)
    }

    fn index(&self) -> usize {
        usize::try_from(self.at - self.buf_at).map_or(self.buf.len(), |i| i.min(self.buf.len()))
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> Result<usize, StoreError> {
        let mut have = 0;
        while have < buf.len() {
            match self.file.read_at(&mut buf[have..], offset + have as u64) {
                Ok(0) => break,
                Ok(n) => have += n,
                Err(error) => return Err(error).on("read", &self.path),
            }
        }
        Ok(have)
    }

    fn corrupt(&self, zxid: Option<i64>, what: CorruptionKind) -> StoreError {
        let after = self.last_zxid;
        let file = self.path.clone();
        CorruptLog {
            file,
            offset: self.at,
            zxid,
            after,
            what,
        }
        .into()
    }
}

impl From<CorruptLog> for StoreError {
    fn from(damage: CorruptLog) -> Self {
        StoreError::CorruptLog(Box::new(damage))
    }
}

/// Returns the positions in `len` bytes at which a flipped bit would change their Adler-32 from
/// `stored` to `computed`. Such a flip changes the low sum by a power of two, and the high sum by
/// that amount times the distance to the end.
fn flipped_bytes(stored: u32, computed: u32, len: usize) -> impl Iterator<Item = usize> {
    const MODULUS: u64 = 65521;
    let minus = |a: u32, b: u32| (u64::from(a) + MODULUS - u64::from(b)) % MODULUS;
    let low = minus(stored & 0xffff, computed & 0xffff);
    let high = minus(stored >> 16, computed >> 16);
    let power = |low: u64| low.is_power_of_two() && low <= 0x80;
    let distance = match power(low) || power(MODULUS - low) {
        // The modulus is prime, so Fermat's little theorem gives the inverse.
        true => high * power_mod(low, MODULUS - 2, MODULUS) % MODULUS,
        false => len as u64 + 1,
    };
    let first = if distance == 0 { MODULUS } else { distance };
    (first..=len as u64)
        .step_by(MODULUS as usize)
        .map(move |distance| len - distance as usize)
}

fn power_mod(mut base: u64, mut exponent: u64, modulus: u64) -> u64 {
    let mut result = 1;
    while exponent > 0 {
        if exponent & 1 == 1 {
            result = result * base % modulus;
        }
        base = base * base % modulus;
        exponent >>= 1;
    }
    result
}

/// Returns the positions at which an entry could start: the upper half of the checksum field is
/// zero and the length covers at least a transaction header.
fn candidates(window: &[u8]) -> impl Iterator<Item = usize> + '_ {
    let mut i = 0;
    std::iter::from_fn(move || {
        while i + ENTRY_HEADER_BYTES <= window.len() {
            let here = i;
            i += 1;
            let bytes = &window[here..here + ENTRY_HEADER_BYTES];
            if bytes[..4] != [0; 4] {
                continue;
            }
            match i32::from_be_bytes([bytes[8], bytes[9], bytes[10], bytes[11]]) {
                // Skip padding: the next length field cannot end within this run of zeros.
                0 if bytes[4..8] == [0; 4] => {
                    let zeros = leading_zeros(&window[here..]);
                    i = (here + zeros)
                        .saturating_sub(ENTRY_HEADER_BYTES)
                        .max(here + 1);
                }
                len if len >= TXN_HEADER_BYTES as i32 => return Some(here),
                _ => {}
            }
        }
        None
    })
}

/// Counts the zeros at the start of `bytes`, in blocks, because a log has up to 64 MiB of padding.
fn leading_zeros(bytes: &[u8]) -> usize {
    const BLOCK: &[u8] = &[0; 512];
    let skipped = BLOCK.len()
        * bytes
            .chunks(BLOCK.len())
            .take_while(|block| *block == BLOCK)
            .count();
    skipped
        + bytes[skipped..]
            .iter()
            .take_while(|byte| **byte == 0)
            .count()
}

fn head(bytes: &[u8]) -> (u64, i32) {
    let stored = bytes[..8].try_into().expect("the slice has eight bytes");
    let declared = bytes[8..12].try_into().expect("the slice has four bytes");
    (u64::from_be_bytes(stored), i32::from_be_bytes(declared))
}

fn entry_len(payload: usize) -> u64 {
    (ENTRY_HEADER_BYTES + payload + 1) as u64
}
