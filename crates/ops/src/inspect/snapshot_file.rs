//! Reads a snapshot and explains why a file is not one.

use anyhow::{anyhow, bail};
use std::fs::File;
use std::io::Read;
use std::path::Path;
use zooid_proto::Compression;
use zooid_store::snapshot::{SnapshotSink, read_file};
use zooid_store::{OsFileSystem, StoreError};

/// Adds the file's actual type, or advice on corruption, to a read error.
pub(super) fn explain(path: &Path, error: StoreError) -> anyhow::Error {
    let StoreError::CorruptSnapshot { .. } = &error else {
        return error.into();
    };
    let mut start = [0; 4];
    let read = File::open(path).and_then(|mut file| file.read_exact(&mut start));
    let path = path.display();
    let is_plain = Compression::of_name(&path.to_string()) == Compression::Plain;
    match (read, &start) {
        (Ok(()), b"ZKLG") => {
            anyhow!("{path} is a transaction log, not a snapshot: zooid txnlog {path} shows it")
        }
        (Ok(()), [0x1f, 0x8b, ..]) if is_plain => {
            anyhow!(
                "{path} is compressed by gzip, but its name does not say so: it must end with .gz"
            )
        }
        (Ok(()), [0x82, b'S', b'N', b'A']) if is_plain => {
            anyhow!(
                "{path} is compressed by snappy, but its name does not say so: it must end with .snappy"
            )
        }
        _ => anyhow!(
            "{error}; a server falls back to an older snapshot and the logs after it, if they exist: check with \
             zooid verify"
        ),
    }
}

/// Reads a snapshot into a sink. Fails with the cause if the file is corrupt.
pub(super) fn read_intact(path: &Path, sink: &mut dyn SnapshotSink) -> anyhow::Result<()> {
    if path.is_dir() {
        bail!(
            "{}: is a directory; snapshots are the files snapshot.* in it",
            path.display()
        );
    }
    read_file(&OsFileSystem, path, sink).map_err(|error| explain(path, error))?;
    Ok(())
}
