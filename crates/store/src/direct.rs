//! Appends to a log file in whole blocks, as [`FileSystem::open_direct`] requires.
//!
//! Like the page cache, it rewrites the last, partial block with each batch. The bytes of earlier
//! entries do not change, so a torn write cannot damage them.

use crate::files::{File, FileSystem};
use std::io;
use std::path::Path;

/// The alignment of offsets, lengths and memory in a direct write.
pub(crate) const BLOCK_BYTES: usize = 4096;

/// A longer batch goes through the page cache. It has no use for a saved system call, and would need a
/// large aligned copy.
pub(crate) const MAX_DIRECT_BYTES: usize = 256 << 10;

/// The end of a log file: its last, partial block and the entries that are not written yet.
#[derive(Debug)]
pub(crate) struct DirectLog {
    file: Box<dyn File>,
    /// The file offset of `tail`.
    offset: u64,
    tail: AlignedBuffer,
}

impl DirectLog {
    /// Continues a file that contains only `header`. Fails if the file system refuses direct
    /// I/O, or needs larger blocks.
    pub(crate) fn open(
        files: &dyn FileSystem,
        path: &Path,
        header: &[u8],
    ) -> io::Result<DirectLog> {
        let (file, mut tail) = (files.open_direct(path)?, AlignedBuffer::zeroed(BLOCK_BYTES));
        // A read has the alignment rules of a write, whose failure would stop the server.
        file.read_at(&mut tail.memory[tail.start..][..BLOCK_BYTES], 0)?;
        tail.len = 0;
        tail.extend(header);
        Ok(DirectLog {
            file,
            offset: 0,
            tail,
        })
    }

    pub(crate) fn push(&mut self, entries: &[u8]) {
        self.tail.extend(entries);
    }

    /// Makes the entries durable. The file must extend to the end of their last block.
    pub(crate) fn sync(&mut self) -> io::Result<()> {
        self.file.write_at(self.tail.blocks(), self.offset)?;
        self.offset += self.tail.drop_whole_blocks() as u64;
        self.file.sync_data()
    }

    /// Durably overwrites whole blocks after the last entry with zeros.
    pub(crate) fn write_zeros(&mut self, len: usize, offset: u64) -> io::Result<()> {
        self.file
            .write_at(AlignedBuffer::zeroed(len).blocks(), offset)?;
        self.file.sync_data()
    }

    /// Writes the entries through an ordinary handle instead, which the caller must sync.
    pub(crate) fn write_to(&mut self, file: &mut dyn File) -> io::Result<()> {
        file.write_at(&self.tail.blocks()[..self.tail.len], self.offset)?;
        self.offset += self.tail.drop_whole_blocks() as u64;
        Ok(())
    }

    /// Like [`DirectLog::write_to`], followed by further entries of at least one block. Their last,
    /// partial block waits for the sync.
    pub(crate) fn write_through(&mut self, file: &mut dyn File, entries: &[u8]) -> io::Result<()> {
        let (head, rest) = entries.split_at(BLOCK_BYTES - self.tail.len % BLOCK_BYTES);
        let (blocks, partial) = rest.split_at(rest.len() / BLOCK_BYTES * BLOCK_BYTES);
        // The kernel would first read a block that is only partly overwritten.
        self.push(head);
        self.write_to(file)?;
        file.write_at(blocks, self.offset)?;
        self.offset += blocks.len() as u64;
        self.push(partial);
        Ok(())
    }
}

/// Bytes that begin at an aligned address, followed by zeros up to the end of a block.
#[derive(Debug)]
struct AlignedBuffer {
    memory: Vec<u8>,
    /// The index of the first aligned byte.
    start: usize,
    len: usize,
}

impl AlignedBuffer {
    fn zeroed(len: usize) -> AlignedBuffer {
        let memory = vec![0; len.next_multiple_of(BLOCK_BYTES) + BLOCK_BYTES];
        let start = memory.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
        AlignedBuffer { memory, start, len }
    }

    fn blocks(&self) -> &[u8] {
        &self.memory[self.start..][..self.len.next_multiple_of(BLOCK_BYTES)]
    }

    fn extend(&mut self, bytes: &[u8]) {
        let len = self.len + bytes.len();
        let padded = len.next_multiple_of(BLOCK_BYTES);
        if padded > self.memory.len() - self.start {
            let AlignedBuffer {
                mut memory, start, ..
            } = AlignedBuffer::zeroed(padded.next_power_of_two());
            memory[start..][..self.len].copy_from_slice(&self.blocks()[..self.len]);
            (self.memory, self.start) = (memory, start);
        }
        let memory = &mut self.memory[self.start..];
        memory[self.len..len].copy_from_slice(bytes);
        memory[len..padded].fill(0);
        self.len = len;
    }

    /// Keeps only the last, partial block. Returns the number of bytes dropped.
    fn drop_whole_blocks(&mut self) -> usize {
        let dropped = self.len / BLOCK_BYTES * BLOCK_BYTES;
        let padded = self.blocks().len();
        if dropped > 0 {
            self.memory[self.start..].copy_within(dropped..padded, 0);
        }
        self.len -= dropped;
        dropped
    }
}
