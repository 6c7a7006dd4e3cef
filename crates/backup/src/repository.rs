//! Reads and writes the objects at a backup location, with compression and encryption.
//!
//! An object's name has the checksum of its plaintext. An encrypted snapshot also has a *checksum object* with that of its
//! ciphertext, so that a server with only the public key can verify it.

use crate::checkpoint_store::CheckpointStore;
use crate::error::{BackupError, IoAction, has_cause};
use crate::keys::EncryptionKeys;
use crate::location::Location;
use crate::log_segment::LogSegment;
use crate::names::{ARCHIVE_DIR, BackupObject, BackupObjectKind, Timeline};
use crate::transfer;
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;
use zooid_proto::Compression;
use zooid_proto::zxid::counter;
use zooid_store::layout::ZxidFile;
use zooid_store::log::header;
use zooid_store::snapshot::{DiscardingSink, read_file};
use zooid_store::{OsFileSystem, StoreError};

/// The zstd compression level. This is the default, which is about as fast as a disk.
const ZSTD_LEVEL: i32 = 3;
/// The directory with the checksums of encrypted snapshots, format 1. A backup can be without it.
const CHECKSUMS: &str = "checksums-1";
/// The first bytes of every encrypted object.
const AGE_MAGIC: &[u8] = b"age-encryption.org/v1\n";
/// Size of one read in bytes.
const CHUNK_BYTES: usize = 256 << 10;

/// Blocking access to the objects at one location.
#[derive(Debug, Clone)]
pub(crate) struct Repository {
    pub(crate) location: Arc<Location>,
    pub(crate) checkpoints: Arc<CheckpointStore>,
    pub(crate) keys: EncryptionKeys,
    /// Whether new objects are compressed.
    pub(crate) zstd: bool,
}

impl Repository {
    pub(crate) fn new(place: &str, keys: EncryptionKeys) -> Result<Repository, BackupError> {
        Ok(Repository {
            location: Arc::new(Location::open(place)?),
            checkpoints: Arc::default(),
            keys,
            zstd: true,
        })
    }

    /// Removes objects and their checksum objects, ignoring those that no longer exist.
    pub(crate) fn remove(&self, old: &[BackupObject]) -> Result<(), BackupError> {
        // Checksum objects go last. If the removal is interrupted, a snapshot that remains can then still be verified.
        let checksums = old.iter().filter_map(checksum_name);
        let names: Vec<String> = old
            .iter()
            .map(BackupObject::name)
            .chain(checksums)
            .collect();
        let removed = self.location.remove(&names);
        removed.map_err(|error| self.failed(IoAction::Remove, ARCHIVE_DIR, error))
    }

    pub(crate) fn failed(&self, action: IoAction, name: &str, error: io::Error) -> BackupError {
        self.location.failed(action, name, error)
    }

    pub(crate) fn damaged(&self, stored: &BackupObject, what: impl Into<String>) -> BackupError {
        BackupError::damaged(&self.location.display_name(&stored.name()), what)
    }

    /// Uploads a segment, which must not be empty, as an Apache ZooKeeper log file.
    pub(crate) fn put_segment(
        &self,
        timeline: Timeline,
        segment: LogSegment,
    ) -> Result<BackupObject, BackupError> {
        let (kind, log) = segment.into_parts().expect("a segment with transactions");
        let parts = [&header()[..], log.bytes()];
        let mut sum = crc32fast::Hasher::new();
        parts.iter().for_each(|part| sum.update(part));
        self.put(
            BackupObject {
                timeline,
                kind,
                checksum: sum.finalize(),
                compression: Compression::Plain,
                zstd: self.zstd,
                encrypted: self.keys.encrypt(),
                bytes: 0,
            },
            |out| parts.iter().try_for_each(|part| out.write_all(part)),
        )
    }

    /// Verifies a local snapshot, and uploads it under a name that has its fuzzy window, its checksum and `time_ms`, the Unix time
    /// of its last transaction or at which it was taken.
    pub(crate) fn put_snapshot(
        &self,
        timeline: Timeline,
        snapshot: &ZxidFile,
        time_ms: i64,
    ) -> Result<BackupObject, BackupError> {
        let path = &snapshot.path;
        let failed = |source| StoreError::Io {
            doing: "read",
            path: path.clone(),
            source,
        };
        // Apache ZooKeeper writes a snapshot under its final name, so the file may still grow. Its checksum is computed before it
        // is validated, and again during the upload. If the two agree, the uploaded bytes are the validated ones.
        let checksum = copy_file(path, &mut io::sink()).map_err(failed)?;
        let meta = read_file(&OsFileSystem, path, &mut DiscardingSink)?;
        // The zxid of the snapshot's digest is the end of its fuzzy window. It is ignored if its counter is 0, as in the snapshot
        // of an idle new leader: that zxid only starts an epoch, so no log would ever reach it.
        let digest_zxid = (meta.digest.map(|digest| digest.zxid))
            .filter(|zxid| counter(*zxid) > 0)
            .unwrap_or(0);
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let compression = Compression::of_name(&name);
        let stored = BackupObject {
            timeline,
            kind: BackupObjectKind::Snapshot {
                zxid: snapshot.zxid,
                // Without a later digest, the window is empty.
                upto: digest_zxid.max(snapshot.zxid),
                time_ms,
            },
            checksum,
            compression,
            // A snapshot that ZooKeeper has compressed is not compressed again.
            zstd: self.zstd && compression == Compression::Plain,
            encrypted: self.keys.encrypt(),
            bytes: 0,
        };
        self.put(stored, |out| match copy_file(path, out)? == checksum {
            true => Ok(()),
            false => Err(io::Error::other(format!(
                "{} changed during the upload: try again",
                path.display()
            ))),
        })
    }

    /// Stores the bytes that `fill` writes, compressed and encrypted as `stored` specifies, and then the checksum
    /// object of an encrypted snapshot. Returns `stored` with its size, which stays 0 if the object already existed.
    fn put(
        &self,
        mut stored: BackupObject,
        fill: impl Fn(&mut dyn Write) -> io::Result<()>,
    ) -> Result<BackupObject, BackupError> {
        let name = stored.name();
        // The bytes pass through zstd, then age (the encryption), then the upload. The layers are finished in that order, because
        // each writes its last bytes into the next. The closure runs again if the bucket turns out to require checksums.
        let put = self.location.upload(&name, |upload| {
            let upload = CountingWriter::new(upload);
            let mut out = match stored.encrypted {
                true => EncryptionLayer::Age(self.keys.wrap(upload)?),
                false => EncryptionLayer::Plain(upload),
            };
            if stored.zstd {
                let mut packed = zstd::Encoder::new(out, ZSTD_LEVEL)?;
                packed.include_checksum(true)?;
                fill(&mut packed)?;
                out = packed.finish()?;
            } else {
                fill(&mut out)?;
            }
            let upload = match out {
                EncryptionLayer::Plain(upload) => upload,
                EncryptionLayer::Age(out) => out.finish()?,
            };
            let written = (upload.bytes, upload.summary());
            upload.inner.finish()?;
            Ok(written)
        });
        let (bytes, summary) = match put.map_err(|error| self.failed(IoAction::Write, &name, error))
        {
            // No checksum object is written: each encryption differs, so `summary` would not describe the existing object.
            Err(error) if self.is_locked(&name, &error) => return Ok(stored),
            put => put?,
        };
        if let Some(name) = checksum_name(&stored) {
            match self.location.put_small(&name, &summary) {
                // An immutable bucket already has a checksum object of this name, which cannot be replaced.
                Err(error) if self.is_locked(&name, &error) => {}
                put => put?,
            }
        }
        stored.bytes = bytes;
        Ok(stored)
    }

    /// Returns whether an upload failed because an immutable bucket already has the object, after a
    /// retry or from another member. The name includes the checksum, so the contents are the same.
    fn is_locked(&self, name: &str, error: &BackupError) -> bool {
        error.is_refusal() && self.location.read(name).is_ok()
    }

    /// Verifies an encrypted object without the secret key. A snapshot is compared with the
    /// checksum recorded at upload. Any other object must be fully readable and in age's format.
    pub(crate) fn check_ciphertext(&self, stored: &BackupObject) -> Result<(), BackupError> {
        let (name, mut magic) = (stored.name(), Vec::new());
        let mut read = CountingWriter::new(io::sink());
        let mut read_all = || {
            let mut object = self.location.read(&name)?;
            (&mut object)
                .take(AGE_MAGIC.len() as u64)
                .read_to_end(&mut magic)?;
            io::copy(&mut magic.as_slice().chain(object), &mut read)
        };
        read_all().map_err(|error| self.failed(IoAction::Read, &name, error))?;
        // A missing checksum object is no damage: the upload may have been interrupted before it.
        let recorded = match checksum_name(stored) {
            Some(name) => self.location.read_small(&name)?,
            None => None,
        };
        if magic != AGE_MAGIC || recorded.is_some_and(|sum| sum != read.summary().as_bytes()) {
            return Err(self.damaged(stored, "it differs from what was uploaded"));
        }
        Ok(())
    }

    /// Opens an object as a stream of the original Apache ZooKeeper file.
    pub(crate) fn open(&self, stored: &BackupObject) -> Result<Box<dyn Read + Send>, BackupError> {
        let open = || {
            let object = self
                .location
                .read(&stored.name())
                .map_err(StorageError::from)?;
            let mut object: Box<dyn Read + Send> = Box::new(StorageReader(object));
            if stored.encrypted {
                object = self.keys.unwrap(object)?;
            }
            Ok(match stored.zstd {
                true => Box::new(zstd::Decoder::new(object)?),
                false => object,
            })
        };
        open().map_err(|error| self.unreadable(stored, error))
    }

    /// Classifies a read error as a storage or access failure, or as corruption of the object.
    pub(crate) fn unreadable(&self, stored: &BackupObject, error: io::Error) -> BackupError {
        // Decryption reports a missing or wrong key with this kind. The object itself may be intact.
        let is_key_missing = error.kind() == io::ErrorKind::PermissionDenied;
        if has_cause::<StorageError>(&error) || is_key_missing {
            return self.failed(IoAction::Read, &stored.name(), error);
        }
        self.damaged(stored, error.to_string())
    }
}

/// Copies a file to `out` and returns its CRC-32.
fn copy_file(path: &Path, out: &mut dyn Write) -> io::Result<u32> {
    let mut file = std::fs::File::open(path)?;
    let mut sum = crc32fast::Hasher::new();
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let read = file.read(&mut chunk)?;
        if read == 0 {
            return Ok(sum.finalize());
        }
        sum.update(&chunk[..read]);
        out.write_all(&chunk[..read])?;
    }
}

/// Returns the name of the object that holds an encrypted snapshot's checksum.
fn checksum_name(stored: &BackupObject) -> Option<String> {
    let has_checksum = stored.encrypted && matches!(stored.kind, BackupObjectKind::Snapshot { .. });
    has_checksum.then(|| stored.name().replacen(ARCHIVE_DIR, CHECKSUMS, 1) + ".crc32")
}

/// The optional encryption layer of an upload.
enum EncryptionLayer<W: Write> {
    Plain(W),
    Age(crate::keys::EncryptingWriter<W>),
}

impl<W: Write> Write for EncryptionLayer<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            EncryptionLayer::Plain(out) => out.write(bytes),
            EncryptionLayer::Age(out) => out.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            EncryptionLayer::Plain(out) => out.flush(),
            EncryptionLayer::Age(out) => out.flush(),
        }
    }
}

/// Tags an error as coming from the storage. The decryption and decompression layers pass it
/// through, so an untagged error indicates a corrupt object.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct StorageError(io::Error);

impl From<io::Error> for StorageError {
    fn from(error: io::Error) -> StorageError {
        StorageError(error)
    }
}

impl From<StorageError> for io::Error {
    fn from(error: StorageError) -> io::Error {
        io::Error::new(error.0.kind(), error)
    }
}

/// Reads a stored object, and tags its errors as [`StorageError`].
struct StorageReader(Box<dyn Read + Send>);

impl Read for StorageReader {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        // `transfer::count` adds the size to the process's total of transferred bytes, and returns it unchanged.
        self.0
            .read(buf)
            .map(transfer::count)
            .map_err(|error| match error.kind() {
                // Callers retry this one, so it is no failure of the storage.
                io::ErrorKind::Interrupted => error,
                _ => StorageError(error).into(),
            })
    }
}

/// A writer that computes the length and CRC-32 of the bytes written.
struct CountingWriter<W> {
    inner: W,
    bytes: u64,
    sum: crc32fast::Hasher,
}

impl<W> CountingWriter<W> {
    fn new(inner: W) -> CountingWriter<W> {
        let (bytes, sum) = (0, crc32fast::Hasher::new());
        CountingWriter { inner, bytes, sum }
    }

    /// Returns the contents of a checksum object: the CRC-32 and the length.
    fn summary(&self) -> String {
        format!("{:08x} {}\n", self.sum.clone().finalize(), self.bytes)
    }
}

impl<W: Write> Write for CountingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = transfer::count(self.inner.write(bytes)?);
        self.bytes += written as u64;
        self.sum.update(&bytes[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}
