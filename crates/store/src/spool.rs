//! Stores a snapshot that is being received in a temporary file.

use crate::error::{IoContext, StoreError};
use crate::files::{File, FileSystem, UNFINISHED};
use simd_adler32::Adler32;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const CHUNK_BYTES: usize = 256 << 10;

/// A temporary file that is never synced. It is removed on drop, or by the next start.
pub struct Spool {
    files: Arc<dyn FileSystem>,
    path: PathBuf,
    file: Box<dyn File>,
    len: u64,
    /// The transfer format has no checksum, and a failed writeback is not reported without a sync.
    checksum: Adler32,
}

impl Spool {
    /// Creates an empty file in `dir`.
    pub fn create(files: Arc<dyn FileSystem>, dir: &Path) -> Result<Spool, StoreError> {
        // An earlier transfer may still wait for its installation.
        let path = (0u32..)
            .map(|number| dir.join(format!("{UNFINISHED}snapshot-transfer.{number}")))
            .find(|path| !matches!(files.stat(path), Ok(Some(_))))
            .expect("a name is unused");
        let file = files.create(&path).on("create", &path)?;
        Ok(Spool {
            files,
            path,
            file,
            len: 0,
            checksum: Adler32::new(),
        })
    }

    /// Appends `bytes`.
    pub fn append(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        self.file
            .write_at(bytes, self.len)
            .on("write to", &self.path)?;
        self.len += bytes.len() as u64;
        self.checksum.write(bytes);
        Ok(())
    }

    /// Passes the content to `consume` in chunks.
    pub fn read(&self, mut consume: impl FnMut(&[u8]) -> Result<(), String>) -> Result<(), String> {
        let (mut chunk, mut offset, mut checksum) = (vec![0; CHUNK_BYTES], 0, Adler32::new());
        loop {
            let read = self.file.read_at(&mut chunk, offset).on("read", &self.path);
            match read.map_err(|error| error.to_string())? {
                0 if checksum.finish() == self.checksum.finish() => return Ok(()),
                0 => {
                    return Err(format!(
                        "{} has changed since it was written: check the disk",
                        self.path.display()
                    ));
                }
                len => {
                    checksum.write(&chunk[..len]);
                    consume(&chunk[..len])?;
                    offset += len as u64;
                }
            }
        }
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        let _ = self.files.remove(&self.path);
    }
}
