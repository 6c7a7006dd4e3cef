//! Logs slow reads. A connection answers reads in batches and only its driver has a clock, so the
//! whole batch is timed and the read with the largest reply is reported.

use super::Conn;
use super::sampled::first_path;
use crate::clients::handle::ConnHandle;
use crate::state::shared::ServerState;
use crate::time::ClockReading;
use std::sync::atomic::Ordering;
use zooid_proto::client::RequestHeader;
use zooid_proto::{Jute, OpCode, Reader};

/// Reads that were answered together.
#[derive(Debug, Default)]
pub(super) struct ReadBatch {
    /// The size of the largest reply in bytes, or 0 if there was no read.
    pub(super) reply_bytes: usize,
    /// The input offset of the request with the largest reply.
    pub(super) at: usize,
    /// When a read started waiting for the client's earlier write or for memory, monotonic ms.
    pub(super) waited_since_ms: Option<i64>,
    /// Whether it waited for memory.
    pub(super) waited_for_memory: bool,
}

impl Conn {
    /// Logs a warning if the reads that [`Conn::handle_input`] answered were slow. `input` and `begun`
    /// are the arguments of that call. `now_ms` returns the monotonic time, and is called only if
    /// the warning is enabled.
    #[inline]
    pub fn log_slow_reads(
        &mut self,
        input: &[u8],
        begun: ClockReading,
        now_ms: impl FnOnce() -> i64,
    ) {
        if self.answered.reply_bytes == 0 {
            return;
        }
        let reads = std::mem::take(&mut self.answered);
        let threshold_ms = self.settings.slow_request_ms;
        if threshold_ms > 0 {
            let now_ms = now_ms();
            let ms = now_ms - reads.waited_since_ms.unwrap_or(begun.mono_ms);
            if ms > threshold_ms {
                self.log_slow(&reads, input, ms, now_ms);
            }
        }
    }

    #[cold]
    fn log_slow(&self, reads: &ReadBatch, input: &[u8], ms: i64, now_ms: i64) {
        let mut from = Reader::of_request(input.get(reads.at + 4..).unwrap_or_default());
        let header = RequestHeader::read(&mut from).ok();
        let op = header.and_then(|header| OpCode::from_i32(header.op));
        let path = op.and_then(|op| first_path(op, from.rest()));
        let read = SlowRead {
            op,
            path: path.map(Into::into),
            ms,
            reply_bytes: reads.reply_bytes,
            cause: match (reads.waited_since_ms, reads.waited_for_memory) {
                (Some(_), true) => SlowReadCause::Memory,
                (Some(_), false) => SlowReadCause::EarlierWrites,
                (None, _) => SlowReadCause::Execution,
            },
        };
        read.log(&self.shared, &self.handle, now_ms);
    }
}

/// A read that exceeded the warning threshold.
pub(crate) struct SlowRead {
    pub op: Option<OpCode>,
    pub path: Option<Box<str>>,
    pub ms: i64,
    pub reply_bytes: usize,
    pub cause: SlowReadCause,
}

/// What took most of a slow read's time.
pub(crate) enum SlowReadCause {
    Memory,
    EarlierWrites,
    Execution,
}

impl SlowRead {
    /// Logs a rate-limited warning.
    #[cold]
    pub(crate) fn log(&self, shared: &ServerState, handle: &ConnHandle, now_ms: i64) {
        let Some(times) = shared.slow_reads.lock().record(&(), now_ms) else {
            return;
        };
        let session = handle.counters.session.load(Ordering::Relaxed);
        tracing::warn!(
            peer = %handle.peer,
            session = format_args!("0x{session:x}"),
            operation = self.op.map(tracing::field::debug),
            path = self.path.as_deref(),
            ms = self.ms,
            reply_bytes = self.reply_bytes,
            times,
            "slow read, most time spent {} (request.warningthresholdms)",
            match self.cause {
                SlowReadCause::Memory => "waiting for memory held by other clients (see client_memory_bytes)",
                SlowReadCause::EarlierWrites => "waiting for earlier writes",
                SlowReadCause::Execution => "waiting for the tree lock or building the reply",
            }
        );
    }
}
