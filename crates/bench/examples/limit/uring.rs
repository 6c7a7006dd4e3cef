//! Submits a turn's sends and its linked write and sync in one system call.
//!
//! This file uses `unsafe`, because the kernel reads an operation's buffer until it completes.

#![allow(unsafe_code)]

use crate::log::Log;
use io_uring::squeue::{Entry, Flags};
use io_uring::types::{Fd, FsyncFlags};
use io_uring::{IoUring, opcode};
use std::io;
use std::net::TcpStream;
use std::os::fd::{AsRawFd, BorrowedFd};

/// The user data of an operation is one of these, or the length of a write.
const SEND: u64 = u64::MAX;
const SYNC: u64 = 0;

pub(crate) struct Ring {
    ring: IoUring,
    log: Log,
    /// The operations in flight that use the log, and the count of writes that they make durable.
    log_operations: usize,
    count: Option<u64>,
    /// The sends in flight, and their buffers.
    sends: usize,
    buffers: Vec<Vec<u8>>,
}

impl Ring {
    /// The ring is leaked, so that no error or panic frees a buffer that is in use.
    pub(crate) fn new(log: Log) -> io::Result<&'static mut Ring> {
        Ok(Box::leak(Box::new(Ring {
            ring: IoUring::new(1024)?,
            log,
            log_operations: 0,
            count: None,
            sends: 0,
            buffers: Vec::new(),
        })))
    }

    /// It is readable when an operation has completed.
    pub(crate) fn descriptor(&self) -> BorrowedFd<'_> {
        // SAFETY: the ring owns the descriptor, and outlives the borrow.
        unsafe { BorrowedFd::borrow_raw(self.ring.as_raw_fd()) }
    }

    pub(crate) fn send(&mut self, to: &TcpStream, bytes: Vec<u8>) -> io::Result<()> {
        let send = opcode::Send::new(Fd(to.as_raw_fd()), bytes.as_ptr(), bytes.len() as u32);
        self.buffers.push(bytes);
        self.sends += 1;
        // SAFETY: `buffers` is cleared only after all sends have completed.
        unsafe { self.push(&[send.flags(libc::MSG_WAITALL).build().user_data(SEND)]) }
    }

    pub(crate) fn append(&mut self, batch: &[u8], count: u64) -> io::Result<()> {
        assert_eq!(self.log_operations, 0);
        let (file, blocks, offset) = self.log.stage(batch);
        let file = Fd(file.as_raw_fd());
        let write = opcode::Write::new(file, blocks.as_ptr(), blocks.len() as u32);
        let write = write.offset(offset).build().user_data(blocks.len() as u64);
        let sync = opcode::Fsync::new(file).flags(FsyncFlags::DATASYNC).build();
        let entries: &[Entry] = match self.log.is_direct {
            true => &[write],
            false => &[write.flags(Flags::IO_LINK), sync.user_data(SYNC)],
        };
        (self.log_operations, self.count) = (entries.len(), Some(count));
        // SAFETY: only this function changes the log's buffer, after the assertion above.
        unsafe { self.push(entries) }
    }

    /// # Safety
    ///
    /// The buffers of `entries` must stay valid and unchanged until they complete.
    unsafe fn push(&mut self, entries: &[Entry]) -> io::Result<()> {
        // SAFETY: guaranteed by the caller.
        unsafe { self.ring.submission().push_multiple(entries) }.map_err(io::Error::other)
    }

    /// Submits all operations and waits for the sends. Returns the count of an append that has
    /// become durable.
    pub(crate) fn submit(&mut self) -> io::Result<Option<u64>> {
        loop {
            for done in self.ring.completion() {
                match done.user_data() {
                    // The client may have disconnected.
                    SEND => self.sends -= 1,
                    expected if u64::try_from(done.result()) == Ok(expected) => {
                        self.log_operations -= 1;
                    }
                    _ => return Err(io::Error::other(format!("cannot write the log: {done:?}"))),
                }
            }
            if self.sends == 0 && self.ring.submission().is_empty() {
                self.buffers.clear();
                return Ok(self.count.take_if(|_| self.log_operations == 0));
            }
            self.ring.submit_and_wait(self.sends)?;
        }
    }
}
