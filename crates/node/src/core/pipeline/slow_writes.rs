//! Logs slow writes, with the stage that took most of the time.

use super::Pipeline;
use super::replies::PendingReply;
use crate::conn::first_path;
use crate::state::service::ServingMode;
use crate::time::ClockReading;
use std::net::SocketAddr;
use zooid_proto::OpCode;
use zooid_tree::TxnResult;
use zooid_zab::LogLimiter;

/// The minimum interval between log lines. Each line counts the slow writes since the previous one.
const LOG_INTERVAL_MS: i64 = 1000;

/// Rate-limits slow-write warnings.
#[derive(Default)]
pub(super) struct SlowWriteLimiter {
    /// The core's latest clock reading, monotonic ms.
    now_ms: i64,
    limiter: LogLimiter<LOG_INTERVAL_MS>,
    /// The pending warning. Logging may block, so it is deferred until the tree is unlocked.
    next: Option<SlowWrite>,
}

struct SlowWrite {
    peer: SocketAddr,
    session: i64,
    op: OpCode,
    path: Option<Box<str>>,
    ms: i64,
    queue_ms: i64,
    times: u64,
    stage: &'static str,
}

impl SlowWriteLimiter {
    pub(super) fn set_clock(&mut self, now: ClockReading) {
        self.now_ms = now.mono_ms;
    }

    /// Logs the pending warning. The caller must hold no lock.
    #[inline]
    pub(super) fn flush(&mut self) {
        if let Some(write) = self.next.take() {
            SlowWriteLimiter::log(&write);
        }
    }

    #[cold]
    fn log(write: &SlowWrite) {
        tracing::warn!(
            peer = %write.peer,
            session = format_args!("0x{:x}", write.session),
            operation = ?write.op,
            path = write.path.as_deref(),
            ms = write.ms,
            queue_ms = write.queue_ms,
            times = write.times,
            "slow write, most time spent {} (request.warningthresholdms)",
            write.stage
        );
    }
}

impl Pipeline {
    /// Checks the latency of a completed write from one of this server's clients.
    #[inline]
    pub(super) fn log_if_slow(&mut self, request: &PendingReply, applied: Option<&TxnResult<'_>>) {
        let threshold_ms = self.settings.slow_request_ms;
        let ms = self.slow.now_ms - request.received_ms;
        if ms > threshold_ms && threshold_ms > 0 {
            self.log_slow_write(request, applied, ms);
        }
    }

    #[cold]
    fn log_slow_write(&mut self, request: &PendingReply, applied: Option<&TxnResult<'_>>, ms: i64) {
        let slow = &mut self.slow;
        let Some(times) = slow.limiter.record(&(), slow.now_ms) else {
            return;
        };
        let queue_ms = request.dequeued_ms - request.received_ms;
        let stage = match self.shared.service() {
            _ if queue_ms > ms / 2 => "waiting for earlier writes",
            ServingMode::Standalone => "writing the transaction log",
            _ => "waiting for a quorum",
        };
        // A failed write has no applied path, so fall back to the path in the request.
        let done = applied.and_then(|applied| {
            let first = applied.multi.iter().find_map(|part| part.path);
            applied.path.or(first)
        });
        let asked = || first_path(request.op, &request.body).map(Into::into);
        slow.next = Some(SlowWrite {
            peer: request.handle.peer,
            session: request.session.id,
            op: request.op,
            path: done.map(Into::into).or_else(asked),
            ms,
            queue_ms,
            times,
            stage,
        });
    }
}
