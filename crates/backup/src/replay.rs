//! Streams and verifies stored snapshots and log segments.
//!
//! An object's name has the CRC-32 of its contents, and a segment's also its last zxid. Only one ensemble should write a
//! timeline.

use crate::catalog::RestoreChain;
use crate::error::BackupError;
use crate::local_log::payload_time;
use crate::names::{BackupObject, BackupObjectKind};
use crate::point_in_time::PointInTime;
use crate::repository::Repository;
use std::io::{self, Read};
use std::path::Path;
use zooid_store::log::{END_BYTE, ENTRY_HEADER_BYTES, HEADER_LEN, MAGIC, payload_zxid};
use zooid_store::recover::{EntryLocation, RecoveryTarget};
use zooid_store::snapshot::{DiscardingSink, ReadError, SnapshotMeta, SnapshotSink, read_any};

/// The payload buffer grows by this many bytes at a time, as data arrives.
const CHUNK_BYTES: usize = 256 << 10;

/// A summary of the restored state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnpackSummary {
    /// The last zxid of the state.
    pub zxid: i64,
    /// The Unix time in milliseconds of that transaction, or of the snapshot if none follows it.
    pub time_ms: i64,
    /// Number of transactions after the snapshot.
    pub transactions: u64,
}

/// Replays a chain's snapshot and subsequent transactions into `into`. If `into` rejects either, the object counts as damaged.
pub(crate) fn replay(
    repository: &Repository,
    chain: &RestoreChain,
    into: &mut dyn RecoveryTarget,
) -> Result<UnpackSummary, BackupError> {
    let snapshot = &chain.snapshot;
    into.begin();
    let meta = read_snapshot(repository, snapshot, into)?;
    let ended = into.end_snapshot(snapshot.zxid(), &meta);
    ended.map_err(|what| repository.damaged(snapshot, what))?;
    let mut done = UnpackSummary {
        zxid: snapshot.zxid(),
        time_ms: snapshot.time_ms(),
        transactions: 0,
    };
    transactions(repository, chain, &mut |segment, zxid, payload| {
        let name = segment.name();
        let at = EntryLocation {
            file: Path::new(&name),
            // The stream does not track offsets. The name and the zxid identify the entry.
            offset: 0,
            zxid,
        };
        let applied = into.txn(at, payload);
        applied.map_err(|what| repository.damaged(segment, format!("zxid {zxid:#x}: {what}")))?;
        done.zxid = zxid;
        done.time_ms = payload_time(payload).unwrap_or_default();
        done.transactions += 1;
        Ok(())
    })?;
    Ok(done)
}

/// Reads and verifies an entire object.
pub(crate) fn check(repository: &Repository, stored: &BackupObject) -> Result<(), BackupError> {
    if let BackupObjectKind::Snapshot { .. } = stored.kind {
        return read_snapshot(repository, stored, &mut DiscardingSink).map(drop);
    }
    let mut segment = LogSegmentReader::open(repository, stored)?;
    // Reading verifies each entry, and at the end the whole segment.
    while segment.next()?.is_some() {}
    Ok(())
}

/// Streams a snapshot into `into`, and verifies it against the checksum in its name.
fn read_snapshot(
    repository: &Repository,
    snapshot: &BackupObject,
    into: &mut dyn SnapshotSink,
) -> Result<SnapshotMeta, BackupError> {
    let mut input = ChecksumReader {
        input: repository.open(snapshot)?,
        sum: crc32fast::Hasher::new(),
    };
    let meta = read_any(&mut input, into).map_err(|error| match error {
        ReadError::Io { source, .. } => repository.unreadable(snapshot, source),
        corrupt @ ReadError::Corrupt { .. } => repository.damaged(snapshot, corrupt.to_string()),
    })?;
    // The checksum covers the whole file, and the compression format may have bytes after the
    // content.
    let rest = io::copy(&mut input, &mut io::sink());
    rest.map_err(|error| repository.unreadable(snapshot, error))?;
    if input.sum.finalize() != snapshot.checksum {
        return Err(repository.damaged(snapshot, "its checksum does not match its name"));
    }
    Ok(meta)
}

/// A reader that computes the CRC-32 of the bytes read.
struct ChecksumReader {
    input: Box<dyn Read + Send>,
    sum: crc32fast::Hasher,
}

impl Read for ChecksumReader {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let read = self.input.read(buf)?;
        self.sum.update(&buf[..read]);
        Ok(read)
    }
}

/// A callback that receives a segment and the zxid and payload of one of its transactions.
pub(crate) type SegmentEntryVisitor<'a> =
    dyn FnMut(&BackupObject, i64, &[u8]) -> Result<(), BackupError> + 'a;

/// Passes each transaction after the chain's snapshot to `each` once, up to the restore point.
pub(crate) fn transactions(
    repository: &Repository,
    chain: &RestoreChain,
    each: &mut SegmentEntryVisitor<'_>,
) -> Result<(), BackupError> {
    let mut position = chain.snapshot.zxid();
    // The time of the transaction at `position`, once a segment has delivered it.
    let mut position_ms = None;
    for segment in &chain.pieces {
        let mut log = LogSegmentReader::open(repository, segment)?;
        // Skip what the snapshot or earlier segments delivered. The bound stays fixed within a segment, because two consecutive
        // entries can share a zxid, and both must be delivered: an undecodable request is logged with the preceding zxid.
        let before = position;
        // A segment that overlaps the previous one must repeat the last delivered transaction, with the same time. Otherwise the
        // two are from different histories. `awaited_ms` is that time while the repeat is outstanding. It is `None` once the
        // repeat is found, and if there is nothing to compare: without an overlap, or before any transaction was delivered.
        let overlaps = segment.zxid() < before;
        let mut awaited_ms = if overlaps { position_ms } else { None };
        while let Some((zxid, payload)) = log.next()? {
            if zxid <= before {
                if zxid == before && payload_time(payload) == awaited_ms {
                    awaited_ms = None;
                }
                continue;
            }
            let has_missed_repeat = awaited_ms.is_some();
            if has_missed_repeat {
                let what = format!(
                    "it contradicts the previous segment at zxid {before:#x}, so two ensembles wrote this timeline"
                );
                return Err(repository.damaged(segment, what));
            }
            let is_past_target = match chain.at {
                PointInTime::Latest => false,
                PointInTime::Zxid(last) => zxid > last,
                PointInTime::Time(ms) => payload_time(payload).is_some_and(|time| time > ms),
            };
            // The rest of the segment is not read, so its CRC-32 is not verified. Each delivered entry has passed its own Adler-32.
            if is_past_target {
                return Ok(());
            }
            each(segment, zxid, payload)?;
            (position, position_ms) = (zxid, payload_time(payload));
        }
    }
    Ok(())
}

/// Streams the entries of a log segment.
struct LogSegmentReader<'a> {
    repository: &'a Repository,
    segment: &'a BackupObject,
    input: Box<dyn Read + Send>,
    sum: crc32fast::Hasher,
    payload: Vec<u8>,
    /// The zxid of the last entry read, or 0 before the first.
    last: i64,
}

impl<'a> LogSegmentReader<'a> {
    /// Opens a segment, and reads past the log file's header.
    fn open(
        repository: &'a Repository,
        segment: &'a BackupObject,
    ) -> Result<LogSegmentReader<'a>, BackupError> {
        let mut reader = LogSegmentReader {
            repository,
            segment,
            input: Box::new(io::BufReader::with_capacity(
                CHUNK_BYTES,
                repository.open(segment)?,
            )),
            sum: crc32fast::Hasher::new(),
            payload: Vec::new(),
            last: 0,
        };
        let mut header = [0; HEADER_LEN as usize];
        if !reader.fill(&mut header)? || header[..4] != MAGIC {
            return Err(repository.damaged(segment, "it is not a ZooKeeper log"));
        }
        Ok(reader)
    }

    /// Returns the next zxid and payload. At the end, verifies the segment against its name and
    /// returns `None`.
    fn next(&mut self) -> Result<Option<(i64, &[u8])>, BackupError> {
        let mut head = [0; ENTRY_HEADER_BYTES];
        if !self.fill(&mut head)? {
            self.finish()?;
            return Ok(None);
        }
        // An entry is an Adler-32 in eight bytes, a length in four, the payload, and an end byte.
        let (sum, len) = head.split_at(8);
        let sum = u64::from_be_bytes(sum.try_into().expect("the checksum slice has eight bytes"));
        let len =
            u32::from_be_bytes(len.try_into().expect("the length slice has four bytes")) as usize;
        // The buffer takes the payload and the end byte. It grows in chunks, because a damaged length can be huge.
        self.payload.clear();
        while self.payload.len() <= len {
            let have = self.payload.len();
            let more = (len + 1 - have).min(CHUNK_BYTES);
            self.payload.resize(have + more, 0);
            // `fill` borrows all of `self`, so the buffer is moved out meanwhile.
            let mut payload = std::mem::take(&mut self.payload);
            let filled = self.fill(&mut payload[have..])?;
            self.payload = payload;
            if !filled {
                return Err(self.corrupt_error("it ends inside a transaction"));
            }
        }
        let payload = &self.payload[..len];
        let end = self.payload[len];
        if end != END_BYTE || sum != u64::from(simd_adler32::adler32(&payload)) {
            return Err(self.corrupt_error("the checksum of a transaction is wrong"));
        }
        let Some(zxid) = payload_zxid(payload) else {
            return Err(self.corrupt_error("a transaction has no header"));
        };
        self.last = zxid;
        Ok(Some((zxid, &self.payload[..len])))
    }

    /// Verifies the last zxid and the checksum of the whole segment against its name.
    fn finish(&mut self) -> Result<(), BackupError> {
        let last = match self.segment.kind {
            BackupObjectKind::Piece { last, .. } => last,
            BackupObjectKind::Snapshot { .. } => return Err(self.corrupt_error("it is a snapshot")),
        };
        if self.last != last || self.sum.clone().finalize() != self.segment.checksum {
            return Err(self.corrupt_error("its last zxid or checksum does not match its name"));
        }
        Ok(())
    }

    fn corrupt_error(&self, what: &str) -> BackupError {
        let what = format!("after zxid {:#x}: {what}", self.last);
        self.repository.damaged(self.segment, what)
    }

    /// Fills `buf`, and adds it to the segment's checksum. Returns `false` if the input ends before the first byte.
    fn fill(&mut self, buf: &mut [u8]) -> Result<bool, BackupError> {
        let mut have = 0;
        while have < buf.len() {
            match self.input.read(&mut buf[have..]) {
                Ok(0) if have == 0 => return Ok(false),
                Ok(0) => return Err(self.corrupt_error("it ends inside a transaction")),
                Ok(read) => have += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(self.repository.unreadable(self.segment, error)),
            }
        }
        self.sum.update(buf);
        Ok(true)
    }
}
