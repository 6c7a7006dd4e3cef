//! Decides what the driver of a client connection waits for: backpressure and timeouts.
//!
//! The driver repeats three steps: it calls [`ConnFlow::handle_input`], sends the output, and executes
//! [`ConnFlow::next_action`]. It owns the socket, the timer and the queues for memory.

use super::{AuthRequest, CloseReason, Conn, DriverAction, ReceiveResult, Submission};
use crate::clients::handle::CloseMode;
use crate::clients::handle::close_cause::CloseCause;
use crate::time::ClockReading;
use std::sync::atomic::Ordering;

const MIN_CHECK_INTERVAL_MS: i64 = 20;

/// A connection with its flow control.
pub struct ConnFlow {
    conn: Conn,
    /// Set while the connection waits for memory, which suspends its requests.
    queued: Option<Queued>,
    /// Whether the next call of `handle_input` may produce a large reply.
    has_reply_turn: bool,
    /// Whether memory is reserved for the large request that is arriving.
    has_request_memory: bool,
    /// When a connection without a session is closed, monotonic ms.
    handshake_deadline_ms: i64,
    /// The latest time that the driver has reported, monotonic ms.
    now_ms: i64,
}

struct Queued {
    /// The length of the request that waits, or `None` if a reply does.
    request_bytes: Option<usize>,
    /// When the wait began or the client was last checked, monotonic ms.
    since_ms: i64,
    /// The unread bytes in the socket at that check.
    unread: usize,
    /// The length of the input at the last call of `handle_input`.
    received: usize,
    /// When the client was last seen to send, monotonic ms.
    active_ms: i64,
}

/// What the driver does before it calls [`ConnFlow::receive`] again. A wake-up ends any wait.
#[non_exhaustive]
pub enum FlowAction {
    /// Let other connections run.
    Continue,
    /// Wait for a wake-up, without reading the socket.
    AwaitWake,
    /// Read more input. Close the connection at [`ConnFlow::timeout_ms`].
    AwaitInput,
    /// Queue for the turn to produce a large reply. Call [`ConnFlow::memory_granted`], or
    /// [`ConnFlow::keepalive_due`] at [`ConnFlow::timeout_ms`]. See also [`ConnFlow::reads_ahead`].
    AwaitReplyMemory,
    /// Like `AwaitReplyMemory`, for a request of this many bytes.
    AwaitRequestMemory(usize),
    /// Verify the credentials on a thread that may block, and call [`Conn::set_auth_result`].
    Verify(Box<AuthRequest>),
    /// Answer a four-letter word, then close.
    Word([u8; 4]),
    /// Close the connection.
    Close(CloseReason),
    /// Wait for a wake-up or [`ConnFlow::timeout_ms`], and then let other connections run. See also
    /// [`ConnFlow::reads_ahead`].
    AwaitTurn,
}

impl ConnFlow {
    /// A request is large if it is still incomplete after this many bytes.
    pub const LARGE_REQUEST_BYTES: usize = 64 << 10;

    /// A driver need not count the unread bytes in a socket beyond this number.
    pub const MAX_UNREAD_BYTES: usize = 16 << 10;

    /// Takes a new connection, which must have a session within `handshake_timeout_ms`.
    pub fn new(conn: Conn, handshake_timeout_ms: u64, now: ClockReading) -> ConnFlow {
        conn.handle.set_caught_up(true);
        ConnFlow {
            conn,
            queued: None,
            has_reply_turn: false,
            has_request_memory: false,
            handshake_deadline_ms: now.mono_ms.saturating_add_unsigned(handshake_timeout_ms),
            now_ms: now.mono_ms,
        }
    }

    /// The connection.
    #[inline]
    pub fn conn(&mut self) -> &mut Conn {
        &mut self.conn
    }

    /// Like [`Conn::handle_input`], within the memory that the connection may use. `out` must be empty, and
    /// all of it must be sent.
    #[inline]
    pub fn handle_input(
        &mut self,
        input: &[u8],
        now: ClockReading,
        out: &mut Vec<u8>,
        submit: &mut Vec<Submission>,
    ) -> ReceiveResult {
        self.now_ms = now.mono_ms;
        let conn = &mut self.conn;
        if let Some(queued) = &mut self.queued
            && std::mem::replace(&mut queued.received, input.len()) < input.len()
        {
            conn.touch(now);
            queued.active_ms = now.mono_ms;
        }
        let has_turn = std::mem::take(&mut self.has_reply_turn);
        let is_exhausted = conn.shared.output_budget.load(Ordering::Relaxed) < 0;
        // Only a reply that is larger than this is checked against the limit.
        conn.answered.reply_bytes = 0;
        conn.set_defer_large_replies(is_exhausted && !has_turn);
        conn.has_reply_turn = has_turn;
        conn.set_defer_bulk_replies(!has_turn);
        // Events are delivered even while the connection's requests wait for memory.
        conn.is_suspended = self.queued.is_some();
        let result = conn.handle_input(
            if conn.is_suspended { &[] } else { input },
            now,
            out,
            submit,
        );
        let is_queued = conn.is_suspended && result.next == DriverAction::More;
        if (is_queued || conn.has_deferred_reply)
            && !conn.answer_pings_ahead(&input[result.consumed..], 0, conn.has_lease(now), out)
        {
            conn.renew_lease(now, submit);
        }
        if result.consumed > 0 {
            self.has_request_memory = false;
        }
        if let DriverAction::Close(CloseReason::Now | CloseReason::Overflow) = result.next {
            out.clear();
        }
        result
    }

    /// Decides what follows once the output is sent. `next` is from the last result of
    /// [`ConnFlow::receive`], and `input` is what that has not consumed.
    #[inline]
    pub fn next_action(&mut self, next: DriverAction, input: &[u8]) -> FlowAction {
        match next {
            DriverAction::Again => FlowAction::Continue,
            DriverAction::Wait if self.conn.has_deferred_reply() => self.queue(None, input),
            DriverAction::Wait if self.conn.resume_ms().is_some() => FlowAction::AwaitTurn,
            DriverAction::Wait => FlowAction::AwaitWake,
            DriverAction::More => match (&self.queued, input.first_chunk()) {
                (Some(queued), _) => queued.action(),
                (None, Some(length))
                    if input.len() >= Self::LARGE_REQUEST_BYTES && !self.has_request_memory =>
                {
                    self.queue(Some(u32::from_be_bytes(*length) as usize), input)
                }
                (None, _) => FlowAction::AwaitInput,
            },
            DriverAction::Authenticate => {
                let request = self.conn.auth_request.take();
                FlowAction::Verify(request.expect("the connection has credentials to verify"))
            }
            DriverAction::Word(word) => FlowAction::Word(word),
            DriverAction::Close(reason) => FlowAction::Close(reason),
        }
    }

    fn queue(&mut self, request_bytes: Option<usize>, input: &[u8]) -> FlowAction {
        let queued = Queued {
            request_bytes,
            since_ms: self.now_ms,
            unread: 0,
            received: input.len(),
            active_ms: self.now_ms,
        };
        self.queued.insert(queued).action()
    }

    /// Whether new input also ends the wait for a turn or for memory, because it may contain a ping.
    /// `input` is what [`ConnFlow::receive`] has not consumed.
    #[inline]
    pub fn reads_ahead(&self, input: &[u8]) -> bool {
        // More input than this would need memory of its own.
        input.len() < Self::LARGE_REQUEST_BYTES
            && (self.queued.is_some() || self.conn.pacing.reads_ahead())
    }

    /// When the wait for input, memory or a turn times out, monotonic ms.
    #[inline]
    pub fn timeout_ms(&self) -> Option<i64> {
        let Some(queued) = &self.queued else {
            return match self.conn.has_session() {
                true => self.conn.resume_ms(),
                false => Some(self.handshake_deadline_ms),
            };
        };
        let timeout_ms = self.conn.handle.counters.timeout_ms.load(Ordering::Relaxed);
        Some(queued.since_ms + i64::from(timeout_ms / 4).max(MIN_CHECK_INTERVAL_MS))
    }

    /// Ends the wait for memory.
    pub fn memory_granted(&mut self) {
        if let Some(queued) = self.queued.take() {
            match queued.request_bytes {
                Some(_) => self.has_request_memory = true,
                None => self.has_reply_turn = true,
            }
        }
    }

    /// Keeps the session of a client that waits for memory, if the client is alive. Its pings may be
    /// behind a large request, so the number of `unread` bytes in its socket counts as activity.
    pub fn keepalive_due(&mut self, unread: usize, now: ClockReading) {
        let Some(queued) = &mut self.queued else {
            return;
        };
        // Once the count saturates, new input cannot be detected and the client is assumed to be alive.
        if unread > queued.unread || unread >= Self::MAX_UNREAD_BYTES {
            self.conn.touch(now);
            queued.active_ms = now.mono_ms;
        }
        let silent_ms = now.mono_ms - queued.active_ms;
        if self.conn.has_session() && silent_ms >= i64::from(self.conn.timeout_ms) * 2 / 3 {
            // The C client does not ping while a request is in flight. It must reconnect before its
            // session expires, which a stream of events would prevent.
            if self.conn.shared.may_log_rejection(now) {
                tracing::warn!(
                    peer = %self.conn.handle.peer,
                    silent_ms,
                    "connection closed: the client sends no pings while its request waits for memory \
                     (waitingBytes.all); it can resume its session"
                );
            }
            self.conn.handle.set_close_cause(CloseCause::server(
                "the client sent no pings while its request waited for memory (waitingBytes.all)",
            ));
            return self.conn.handle.close(CloseMode::Now);
        }
        (queued.since_ms, queued.unread) = (now.mono_ms, unread);
    }

    /// Records that the socket has not accepted all output. The driver must leave the queue for
    /// memory, where it would block the connections behind it. The next action rejoins it.
    pub fn send_blocked(&mut self) {
        self.conn.handle.set_caught_up(false);
        if self.conn.resume_ms().is_some() {
            self.conn.pacing.leave_queues();
            // No grant will wake the connection, which must queue again after the send.
            self.conn.handle.wake();
        }
    }

    /// Records that the socket has accepted more of a blocked output, of which `unsent` bytes remain.
    pub fn send_progressed(&mut self, unsent: usize, now: ClockReading) {
        self.now_ms = now.mono_ms;
        match unsent {
            0 => self.conn.handle.set_caught_up(true),
            // The client's pings are not read meanwhile, so its reading keeps the session alive.
            _ => self.conn.touch(now),
        }
    }
}

impl Queued {
    fn action(&self) -> FlowAction {
        self.request_bytes
            .map_or(FlowAction::AwaitReplyMemory, FlowAction::AwaitRequestMemory)
    }
}
