//! Stores a snapshot that is being received in a temporary file.

use crate::error::{IoContext, StoreError};
use crate::files::{File, FileSystem, UNFINISHED};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The content is compressed in blocks of this size.
const BLOCK_BYTES: usize = 32 << 10;

/// A compressed temporary file that is never synced. It is removed on drop, or by the next start.
pub struct Spool {
    files: Arc<dyn FileSystem>,
    path: PathBuf,
    /// `None` once the content is discarded.
    file: Option<Box<dyn File>>,
    len: u64,
    /// The length and checksum of each block. The transfer format has no checksum, and a failed
    /// writeback is not reported without a sync.
    blocks: Vec<(u32, u32)>,
    /// The content after the last block.
    tail: Vec<u8>,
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
            file: Some(file),
            len: 0,
            blocks: Vec::new(),
            tail: Vec::new(),
        })
    }

    /// Appends `bytes`. A full disk discards the content, and later bytes are only counted.
    pub fn append(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        self.tail.extend_from_slice(bytes);
        let whole = self.tail.len() - self.tail.len() % BLOCK_BYTES;
        let (mut encoder, mut out) = (snap::raw::Encoder::new(), Vec::new());
        for block in self.tail[..whole].chunks(BLOCK_BYTES) {
            let block = encoder.compress_vec(block).expect("a block is small");
            self.blocks.push((block.len() as u32, checksum(&block)));
            out.extend_from_slice(&block);
        }
        self.tail.drain(..whole);
        let offset = self.len;
        self.len += out.len() as u64;
        let Some(file) = self.file.as_mut().filter(|_| whole > 0) else {
            return Ok(());
        };
        let written = file.write_at(&out, offset);
        if let Err(error) = &written
            && matches!(
                error.kind(),
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded
            )
        {
            self.discard();
        }
        written.on("write to", &self.path)
    }

    /// If the content was discarded, returns the length that its file would have, and its own.
    pub fn discarded_bytes(&self) -> Option<(u64, u64)> {
        let content = self.blocks.len() as u64 * BLOCK_BYTES as u64 + self.tail.len() as u64;
        self.file.is_none().then_some((self.len, content))
    }

    /// Passes the content to `consume` in chunks.
    pub fn read(&self, mut consume: impl FnMut(&[u8]) -> Result<(), String>) -> Result<(), String> {
        let path = self.path.display();
        let file = self.file.as_deref();
        let file = file.ok_or_else(|| format!("{path} could not be written"))?;
        let (mut decoder, mut block, mut offset) = (snap::raw::Decoder::new(), Vec::new(), 0);
        for &(len, expected) in &self.blocks {
            block.resize(len as usize, 0);
            let read = read_exact(file, &mut block, offset).on("read", &self.path);
            read.map_err(|error| error.to_string())?;
            offset += u64::from(len);
            let content = (checksum(&block) == expected).then(|| decoder.decompress_vec(&block));
            let Some(Ok(content)) = content else {
                return Err(format!(
                    "{path} has changed since it was written: check the disk"
                ));
            };
            consume(&content)?;
        }
        consume(&self.tail)
    }

    /// Removes the file only once, because a later spool may reuse its name.
    fn discard(&mut self) {
        if self.file.take().is_some() {
            let _ = self.files.remove(&self.path);
        }
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        self.discard();
    }
}

fn checksum(block: &[u8]) -> u32 {
    simd_adler32::adler32(&block)
}

fn read_exact(file: &dyn File, buf: &mut [u8], offset: u64) -> io::Result<()> {
    let mut filled = 0;
    while filled < buf.len() {
        match file.read_at(&mut buf[filled..], offset + filled as u64)? {
            0 => return Err(ErrorKind::UnexpectedEof.into()),
            len => filled += len,
        }
    }
    Ok(())
}
