//! Reads and writes snapshot files, with the compression that the file name indicates.
//!
//! A snapshot is a stream of sessions, ACLs and nodes, protected by running Adler-32 checksums
//! (seals). Its file name holds the last zxid that it is guaranteed to include.
//!
//! - [`encode`]: serialises the uncompressed content
//! - [`parse`]: parses that content, without I/O
//! - [`xerial`]: the snappy stream format that Java uses

pub mod encode;
pub mod parse;
pub mod xerial;

pub use encode::{SnapshotEncoder, put_node};
pub use parse::{ChecksumTrailer, SnapshotItem, SnapshotMeta, SnapshotParser};

use crate::error::{IoContext, StoreError};
use crate::files::{File, FileSystem, unfinished};
use crate::layout::{SNAPSHOT, ZxidFile};
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use std::borrow::Cow;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
pub use zooid_proto::Compression;
use zooid_proto::records::{Acl, StatPersisted};

/// Size of the I/O buffers in bytes.
const CHUNK_BYTES: usize = 256 << 10;

/// Number of bytes written between syncs. A single sync at the end would stall log syncs on the
/// same disk until the entire snapshot was flushed.
const SYNC_INTERVAL_BYTES: u64 = 8 << 20;

/// One node of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotNode<'a> {
    /// The node's path. The root has the empty path.
    pub path: Cow<'a, str>,
    /// The node's data. Null and empty data are distinct.
    pub data: Option<&'a [u8]>,
    /// ID in this snapshot's ACL table, or -1 for `world:anyone` with all permissions. A snapshot
    /// that Java took under load may use IDs that are missing from its table.
    pub acl_id: i64,
    /// The node's persisted stat.
    pub stat: StatPersisted,
}

/// The digest section.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotDigest {
    /// The last transaction that the digest includes, which is the end of the fuzzy window.
    pub zxid: i64,
    /// Version of the digest algorithm; currently 2.
    pub version: i32,
    /// The sum over all nodes. Both this and `zxid` are 0 if no transaction has been applied.
    pub value: i64,
}

/// Receives the contents of a snapshot in file order. An error rejects the entire snapshot.
pub trait SnapshotSink {
    /// Receives a session and its negotiated timeout.
    fn session(&mut self, id: i64, timeout_ms: i32) -> Result<(), String>;
    /// Receives an entry of the ACL table.
    fn acl(&mut self, id: i64, acl: &[Acl<'_>]) -> Result<(), String>;
    /// Receives a node. Implementations must reject a node that precedes its parent.
    fn node(&mut self, node: &SnapshotNode<'_>) -> Result<(), String>;
}

/// A sink that discards everything, for verifying a snapshot's seals.
#[derive(Debug, Clone, Copy, Default)]
pub struct DiscardingSink;

impl SnapshotSink for DiscardingSink {
    fn session(&mut self, _id: i64, _timeout_ms: i32) -> Result<(), String> {
        Ok(())
    }
    fn acl(&mut self, _id: i64, _acl: &[Acl<'_>]) -> Result<(), String> {
        Ok(())
    }
    fn node(&mut self, _node: &SnapshotNode<'_>) -> Result<(), String> {
        Ok(())
    }
}

/// Returns the file name of a snapshot.
pub fn snapshot_name(zxid: i64, compression: Compression) -> String {
    format!("{SNAPSHOT}.{zxid:x}{}", compression.suffix())
}

/// Cheaply checks whether a file looks like a complete snapshot, as Java does to select candidates.
/// For a compressed file, only the magic number is checked.
pub fn passes_precheck(files: &dyn FileSystem, snapshot: &ZxidFile) -> Result<bool, StoreError> {
    let path = &snapshot.path;
    let mut bytes = [0; 8];
    let (want, at, expected): (usize, u64, &[u8]) = match Compression::of_name(&name(path)) {
        Compression::Plain if snapshot.len < 10 => return Ok(false),
        Compression::Plain => (5, snapshot.len - 5, &[0, 0, 0, 1, b'/']),
        Compression::Gz => (2, 0, &[0x1f, 0x8b]),
        Compression::Snappy => (8, 0, &xerial::MAGIC),
    };
    let file = files.open_read(path).on("open", path)?;
    let mut source = FileReader { file, at };
    let mut have = 0;
    while have < want {
        match source.read(&mut bytes[have..want]).on("read", path)? {
            0 => return Ok(false),
            n => have += n,
        }
    }
    Ok(bytes[..want] == *expected)
}

/// Reads an entire snapshot file into `sink`, inferring the compression from its name.
pub fn read_file(
    files: &dyn FileSystem,
    path: &Path,
    sink: &mut dyn SnapshotSink,
) -> Result<SnapshotMeta, StoreError> {
    let file = files.open_read(path).on("open", path)?;
    let source = FileReader { file, at: 0 };
    let corrupt = |offset, what| {
        let path = path.to_path_buf();
        StoreError::CorruptSnapshot { path, offset, what }
    };
    let result = match Compression::of_name(&name(path)) {
        Compression::Plain => read_content(source, sink),
        Compression::Gz => read_content(GzDecoder::new(source), sink),
        Compression::Snappy => read_content(xerial::Decoder::new(source), sink),
    };
    match result {
        Ok(meta) => Ok(meta),
        Err(ReadError::Corrupt { offset, what }) => Err(corrupt(offset, what)),
        Err(ReadError::Io { offset, source }) => match source.kind() {
            // Decompressors report corrupt input with these error kinds.
            io::ErrorKind::InvalidData
            | io::ErrorKind::InvalidInput
            | io::ErrorKind::UnexpectedEof => Err(corrupt(offset, source.to_string())),
            _ => Err(source).on("read", path),
        },
    }
}

/// Reads an entire snapshot into `sink`, detecting the compression from its first bytes.
///
/// # Errors
/// The same as for [`read_content`].
pub fn read_any(
    mut input: impl Read,
    sink: &mut dyn SnapshotSink,
) -> Result<SnapshotMeta, ReadError> {
    let mut first = [0; xerial::MAGIC.len()];
    let mut have = 0;
    while have < first.len() {
        match input.read(&mut first[have..]) {
            Ok(0) => break,
            Ok(read) => have += read,
            Err(source) if source.kind() == io::ErrorKind::Interrupted => {}
            Err(source) => return Err(ReadError::Io { offset: 0, source }),
        }
    }
    let all = first[..have].chain(input);
    match first {
        xerial::MAGIC => read_content(xerial::Decoder::new(all), sink),
        [0x1f, 0x8b, ..] => read_content(GzDecoder::new(all), sink),
        _ => read_content(all, sink),
    }
}

/// An error from reading snapshot content.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The content is not a valid snapshot, or the sink rejected it.
    #[error("the snapshot is damaged at byte {offset}: {what}")]
    Corrupt {
        /// Offset in the content.
        offset: u64,
        /// Description of the problem.
        what: String,
    },
    /// Reading the input failed.
    #[error("cannot read the snapshot after byte {offset}: {source}")]
    Io {
        /// Offset in the content.
        offset: u64,
        /// The underlying I/O error.
        source: io::Error,
    },
}

/// Reads all uncompressed content into `sink`. The buffer grows to fit the largest node, and only
/// as bytes arrive.
pub fn read_content(
    mut input: impl Read,
    sink: &mut dyn SnapshotSink,
) -> Result<SnapshotMeta, ReadError> {
    let mut parser = SnapshotParser::new();
    let mut window = ReadBuffer::default();
    loop {
        let offset = parser.position();
        let corrupt = |what| ReadError::Corrupt { offset, what };
        let bytes = window.bytes();
        let want = match parser.step(bytes).map_err(corrupt)? {
            parse::ParseStep::Item { item, consumed } => {
                match item {
                    SnapshotItem::Header => Ok(()),
                    SnapshotItem::Session { id, timeout_ms } => sink.session(id, timeout_ms),
                    SnapshotItem::Acl { id, acl } => sink.acl(id, &acl),
                    SnapshotItem::Node(node) => sink.node(&node),
                }
                .map_err(corrupt)?;
                window.start += consumed;
                continue;
            }
            parse::ParseStep::Tail if window.ended || bytes.len() > parse::MAX_TAIL => {
                return parser.finish(bytes).map_err(corrupt);
            }
            parse::ParseStep::Tail => bytes.len() + 1,
            parse::ParseStep::More { .. } if window.ended => {
                return Err(corrupt("the file ends inside its content".to_string()));
            }
            parse::ParseStep::More { want } => want,
        };
        let filled = window.fill(&mut input, want);
        filled.map_err(|source| ReadError::Io { offset, source })?;
    }
}

/// A buffer of bytes that have been read but not yet parsed.
#[derive(Default)]
struct ReadBuffer {
    buf: Vec<u8>,
    start: usize,
    end: usize,
    ended: bool,
}

impl ReadBuffer {
    fn bytes(&self) -> &[u8] {
        &self.buf[self.start..self.end]
    }

    /// Reads until `want` bytes are buffered or the input ends. The buffer doubles as it fills, so
    /// it stays within twice the size of the data received.
    fn fill(&mut self, input: &mut impl Read, want: usize) -> io::Result<()> {
        // A read that fills the buffer shows that larger reads would save system calls.
        if self.end == self.buf.len() && self.end < CHUNK_BYTES {
            self.buf.resize(2 * self.end, 0);
        }
        self.buf.copy_within(self.start..self.end, 0);
        self.end -= self.start;
        self.start = 0;
        // The parser restarts an incomplete item after every fill, so grow geometrically to avoid
        // quadratic work.
        let want = want.max(self.end.saturating_mul(2));
        while self.end < want && !self.ended {
            if self.end == self.buf.len() {
                let more = self
                    .buf
                    .len()
                    .clamp(CHUNK_BYTES / 32, CHUNK_BYTES.max(self.end));
                self.buf.resize(self.end + more, 0);
            }
            match input.read(&mut self.buf[self.end..]) {
                Ok(0) => self.ended = true,
                Ok(n) => self.end += n,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Writes a snapshot file atomically: under a temporary name, then synced, then renamed. An
/// existing file with the final name stays intact until the rename. Dropping the writer before
/// [`SnapshotWriter::finish`] removes the temporary file.
pub struct SnapshotWriter {
    files: Arc<dyn FileSystem>,
    encoder: Option<SnapshotEncoder<Compressor>>,
    temp_path: PathBuf,
    path: PathBuf,
    zxid: i64,
}

#[derive(Debug)]
enum Compressor {
    Plain(FileWriter),
    Gz(GzEncoder<FileWriter>),
    Snappy(xerial::Encoder<FileWriter>),
}

impl SnapshotWriter {
    /// Starts the snapshot of a state that includes every effect up to `zxid`, and writes the
    /// sessions and the ACL table.
    pub fn create<'a>(
        files: Arc<dyn FileSystem>,
        dir: &Path,
        zxid: i64,
        compression: Compression,
        sessions: impl ExactSizeIterator<Item = (i64, i32)>,
        acls: impl ExactSizeIterator<Item = (i64, &'a [Acl<'a>])>,
    ) -> Result<SnapshotWriter, StoreError> {
        assert!(
            zxid >= 0,
            "a snapshot of zxid {zxid} would not be found again"
        );
        let path = dir.join(snapshot_name(zxid, compression));
        let temp_path = unfinished(&path);
        let file = files.create(&temp_path).on("create", &temp_path)?;
        let target = FileWriter {
            file,
            at: 0,
            synced: 0,
            buf: Vec::new(),
        };
        let compressor = match compression {
            Compression::Plain => Compressor::Plain(target),
            Compression::Gz => {
                Compressor::Gz(GzEncoder::new(target, flate2::Compression::default()))
            }
            Compression::Snappy => Compressor::Snappy(xerial::Encoder::new(target)),
        };
        let mut writer = SnapshotWriter {
            files,
            encoder: None,
            temp_path,
            path,
            zxid,
        };
        let encoder = SnapshotEncoder::new(compressor, sessions, acls);
        writer.encoder = Some(encoder.on("write to", &writer.temp_path)?);
        Ok(writer)
    }

    /// Writes a node. The root (the empty path) must come first, and parents before their children.
    pub fn node(&mut self, node: &SnapshotNode<'_>) -> Result<(), StoreError> {
        self.encoder().node(node).on("write to", &self.temp_path)
    }

    /// Writes nodes that [`put_node`] encoded.
    pub fn nodes(&mut self, encoded: &[u8]) -> Result<(), StoreError> {
        self.encoder()
            .nodes(encoded)
            .on("write to", &self.temp_path)
    }

    /// Returns the path of the file until [`SnapshotWriter::finish`] renames it.
    pub fn temp_path(&self) -> &Path {
        &self.temp_path
    }

    /// Writes the trailing sections, syncs the file and renames it to its final name.
    ///
    /// With default settings Java reads both sections or neither, so it cannot load a file that has
    /// `last_zxid` without `digest`.
    pub fn finish(
        mut self,
        digest: Option<SnapshotDigest>,
        last_zxid: Option<i64>,
    ) -> Result<ZxidFile, StoreError> {
        let encoder = self.encoder.take().expect("finish takes the writer");
        let compressor = encoder
            .finish(digest, last_zxid)
            .on("write to", &self.temp_path)?;
        let mut target = compressor.finish().on("write to", &self.temp_path)?;
        target.flush().on("write to", &self.temp_path)?;
        target.file.sync_data().on("sync", &self.temp_path)?;
        let len = target.at;
        drop(target);
        self.files
            .rename(&self.temp_path, &self.path)
            .on("rename", &self.temp_path)?;
        let dir = self.path.parent().unwrap_or(Path::new("."));
        self.files.sync_dir(dir).on("sync directory", dir)?;
        Ok(ZxidFile {
            path: self.path.clone(),
            zxid: self.zxid,
            len,
        })
    }

    fn encoder(&mut self) -> &mut SnapshotEncoder<Compressor> {
        self.encoder
            .as_mut()
            .expect("the encoder is set until finish")
    }
}

impl Drop for SnapshotWriter {
    fn drop(&mut self) {
        // After `finish`, the temporary file has been renamed and this has no effect.
        let _ = self.files.remove(&self.temp_path);
    }
}

impl Compressor {
    fn finish(self) -> io::Result<FileWriter> {
        match self {
            Compressor::Plain(target) => Ok(target),
            Compressor::Gz(encoder) => encoder.finish(),
            Compressor::Snappy(encoder) => encoder.finish(),
        }
    }
}

impl Write for Compressor {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Compressor::Plain(out) => out.write(bytes),
            Compressor::Gz(out) => out.write(bytes),
            Compressor::Snappy(out) => out.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Debug)]
struct FileWriter {
    file: Box<dyn File>,
    at: u64,
    /// Number of bytes already synced.
    synced: u64,
    buf: Vec<u8>,
}

impl Write for FileWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buf.len() + bytes.len() > CHUNK_BYTES {
            self.flush()?;
        }
        if bytes.len() >= CHUNK_BYTES {
            self.file.write_at(bytes, self.at)?;
            self.at += bytes.len() as u64;
            self.sync_if_due()?;
        } else {
            self.buf.extend_from_slice(bytes);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        if !self.buf.is_empty() {
            self.file.write_at(&self.buf, self.at)?;
            self.at += self.buf.len() as u64;
            self.buf.clear();
            self.sync_if_due()?;
        }
        Ok(())
    }
}

impl FileWriter {
    fn sync_if_due(&mut self) -> io::Result<()> {
        if self.at - self.synced >= SYNC_INTERVAL_BYTES {
            self.file.sync_data()?;
            self.synced = self.at;
        }
        Ok(())
    }
}

#[derive(Debug)]
struct FileReader {
    file: Box<dyn File>,
    at: u64,
}

impl Read for FileReader {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let n = self.file.read_at(buf, self.at)?;
        self.at += n as u64;
        Ok(n)
    }
}

fn name(path: &Path) -> Cow<'_, str> {
    path.file_name().unwrap_or_default().to_string_lossy()
}
