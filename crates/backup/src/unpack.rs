//! Restores a backup into an Apache ZooKeeper data directory.

use crate::catalog::RestoreChain;
use crate::error::BackupError;
use crate::local_log::payload_time;
use crate::names::BackupObject;
use crate::replay::{UnpackSummary, transactions};
use crate::repository::Repository;
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;
use zooid_store::files::{File, FileSystem, unfinished};
use zooid_store::log::{LogBatch, LogOptions, LogWriter};
use zooid_store::snapshot::snapshot_name;
use zooid_store::{DataDirs, OsFileSystem, StoreError};

/// Size in bytes after which a new log file is started.
const LOG_BYTES: u64 = 256 << 20;
/// Size of one read in bytes.
const CHUNK_BYTES: usize = 256 << 10;

/// Writes a chain into an empty data directory: its log up to the restore point, and then its snapshot.
pub(crate) fn unpack(
    repository: &Repository,
    chain: &RestoreChain,
    dirs: &DataDirs,
) -> Result<UnpackSummary, BackupError> {
    let files: Arc<dyn FileSystem> = Arc::new(OsFileSystem);
    for dir in [dirs.snap_dir(), dirs.log_dir()] {
        let created = files.create_dirs(&dir);
        created.map_err(|error| file_error("create", &dir, error))?;
    }
    if !dirs.logs(&*files)?.is_empty() || !dirs.snapshots(&*files)?.is_empty() {
        return Err(BackupError::Usage(format!(
            "{} is not empty: specify an empty directory",
            dirs.data_dir().display()
        )));
    }
    let snapshot = &chain.snapshot;
    // The restored point is the snapshot's, until a transaction advances it.
    let mut unpacked = UnpackSummary {
        zxid: snapshot.zxid(),
        time_ms: snapshot.time_ms(),
        transactions: 0,
    };
    let options = LogOptions {
        // No padding: nothing is appended to these files later.
        pre_alloc: 0,
        size_limit: Some(LOG_BYTES),
        force_sync: true,
    };
    let mut log = LogWriter::new(
        Arc::clone(&files),
        dirs.log_dir(),
        options,
        Some(unpacked.zxid),
    );
    // No limit on the size of an entry: a server has already accepted and logged these transactions.
    let mut batch = LogBatch::new(usize::MAX);
    // Write the snapshot last, so that an interrupted restore does not look complete.
    transactions(repository, chain, &mut |_, zxid, payload| {
        batch.push(payload).map_err(StoreError::from)?;
        if batch.is_full() {
            log.write(&batch)?;
            batch.clear();
        }
        unpacked.zxid = zxid;
        // The time is 0, for unknown, if the payload is too short for a header.
        unpacked.time_ms = payload_time(payload).unwrap_or_default();
        unpacked.transactions += 1;
        Ok(())
    })?;
    log.write(&batch)?;
    // Sync and close the last log file before the snapshot appears.
    log.roll()?;
    write_snapshot(repository, snapshot, &*files, dirs)?;
    Ok(unpacked)
}

/// Downloads a snapshot to a temporary file, verifies its checksum, and durably renames it into place.
fn write_snapshot(
    repository: &Repository,
    snapshot: &BackupObject,
    files: &dyn FileSystem,
    dirs: &DataDirs,
) -> Result<(), BackupError> {
    let dir = dirs.snap_dir();
    let path = dir.join(snapshot_name(snapshot.zxid(), snapshot.compression));
    let temp_path = unfinished(&path);
    let mut input = repository.open(snapshot)?;
    let file = files
        .create(&temp_path)
        .map_err(|error| file_error("create", &temp_path, error))?;
    let mut out = ChecksumWriter {
        file,
        offset: 0,
        sum: crc32fast::Hasher::new(),
    };
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let read = input.read(&mut chunk);
        match read.map_err(|error| repository.unreadable(snapshot, error))? {
            0 => break,
            read => out
                .write_all(&chunk[..read])
                .map_err(|error| file_error("write to", &temp_path, error))?,
        }
    }
    if out.sum.finalize() != snapshot.checksum {
        // Best effort: the damage is the error to report, and a server removes unfinished files when it starts.
        let _ = files.remove(&temp_path);
        return Err(repository.damaged(snapshot, "its checksum does not match its name"));
    }
    let result = out.file.sync_data();
    // Some file systems cannot rename an open file.
    drop(out.file);
    let result = result.and_then(|()| files.rename(&temp_path, &path));
    let result = result.and_then(|()| files.sync_dir(&dir));
    result.map_err(|error| file_error("write", &path, error))
}

fn file_error(doing: &'static str, path: &Path, source: io::Error) -> BackupError {
    let path = path.to_path_buf();
    StoreError::Io {
        doing,
        path,
        source,
    }
    .into()
}

/// A file writer that computes the CRC-32 of the bytes written.
struct ChecksumWriter {
    file: Box<dyn File>,
    offset: u64,
    sum: crc32fast::Hasher,
}

impl Write for ChecksumWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_at(bytes, self.offset)?;
        self.offset += bytes.len() as u64;
        self.sum.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
