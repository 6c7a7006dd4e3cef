//! A log file whose blocks are allocated and written before the first append.

use rustix::fs::OFlags;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

/// The file is overwritten in a cycle of this size.
const FILE_BYTES: usize = 32 << 20;
const BLOCK_BYTES: usize = 4096;

pub(crate) struct Log {
    file: File,
    /// Whether the file has `O_DIRECT | O_DSYNC`, and so needs no `fdatasync`.
    is_direct: bool,
    /// Holds an aligned copy of the last, partial block, followed by the batch.
    buffer: Vec<u8>,
    /// The file offset of that block, and the bytes in use from there on.
    offset: usize,
    len: usize,
}

impl Log {
    pub(crate) fn create(path: &Path, is_direct: bool) -> io::Result<Log> {
        let mut file = File::create_new(path)?;
        // Larger writes would make the kernel cache, and later write back, larger units.
        for offset in (0..FILE_BYTES).step_by(BLOCK_BYTES) {
            file.write_all_at(&[0; BLOCK_BYTES], offset as u64)?;
        }
        file.sync_all()?;
        if is_direct {
            rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
            let flags = OFlags::DIRECT.bits().cast_signed() | libc::O_DSYNC;
            file = File::options().write(true).custom_flags(flags).open(path)?;
        }
        Ok(Log {
            file,
            is_direct,
            buffer: vec![0; FILE_BYTES],
            offset: 0,
            len: 0,
        })
    }

    /// Returns once `batch` is durable.
    pub(crate) fn append(&mut self, batch: &[u8]) -> io::Result<()> {
        let skipped = self.buffer.as_ptr().align_offset(BLOCK_BYTES);
        let (buffer, partial) = (&mut self.buffer[skipped..], self.len % BLOCK_BYTES);
        buffer.copy_within(self.len - partial..self.len, 0);
        self.offset += self.len - partial;
        self.len = partial + batch.len();
        buffer[partial..self.len].copy_from_slice(batch);
        if self.offset + self.len > FILE_BYTES {
            self.offset = 0;
        }
        let blocks = &buffer[..self.len.next_multiple_of(BLOCK_BYTES)];
        self.file.write_all_at(blocks, self.offset as u64)?;
        if !self.is_direct {
            self.file.sync_data()?;
        }
        Ok(())
    }
}
