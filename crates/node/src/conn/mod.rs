//! The sans-IO state machine of one client connection: framing, handshake, authentication and reply
//! ordering. It consumes and produces bytes, answers reads itself, and submits writes to the core.

mod administrator;
mod auth;
mod burst;
mod dialect;
mod ending;
mod flow;
mod frame;
mod handshake;
mod limit;
mod operator;
mod pacing;
mod pings;
mod queued_reads;
mod reply_gate;
mod request;
mod sampled;
mod slow_reads;
pub(crate) mod submission;
mod verification;

pub use flow::{ConnFlow, FlowAction};
use pacing::Pacing;
use queued_reads::is_queueable;
pub(crate) use request::log_refused_watch;
pub(crate) use sampled::{SampledRead, first_path};
use slow_reads::ReadBatch;
pub(crate) use slow_reads::{SlowRead, SlowReadCause};
pub(crate) use submission::{
    PendingHandshake, Request, RequestKind, SessionRequest, Submission, SubmissionKind,
};
pub use verification::{AuthRequest, AuthResult};

use crate::access::administrators::Credential;
use crate::clients::account::ExceededLimit;
use crate::clients::admission::{Admission, Permit, RequestSize};
use crate::clients::handle::{CloseMode, ConnHandle, NO_OPERATION, READ_BARRIER, bump};
use crate::clients::keeper::Dialect;
use crate::clients::scheduler::READ_SLICE;
use crate::clients::sessions::Session;
use crate::metrics::cost::Cost;
use crate::metrics::hottest::Sampler;
use crate::metrics::operations::TrafficAccumulator;
use crate::state::live_config::CachedSettings;
use crate::state::shared::ServerState;
use crate::time::ClockReading;
use parking_lot::RwLockReadGuard;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use verification::SaslExchangeState;
use zooid_proto::OpCode;
use zooid_proto::records::Id;
use zooid_tree::Tree;

/// The output size, in bytes, at which control returns to the driver so that it can send.
const OUTPUT_FLUSH_BYTES: usize = 64 * 1024;

/// Replies of up to this many bytes are produced even under memory pressure.
const MAX_SMALL_REPLY_BYTES: usize = 4 * 1024;

/// A request submitted to the core: a write, or a read that is queued between two writes.
pub struct WriteRequest {
    /// The connection that receives the reply.
    pub handle: Arc<ConnHandle>,
    /// The requesting session.
    pub session: Arc<Session>,
    /// The requested operation.
    pub op: OpCode,
    /// The client's request ID.
    pub xid: i32,
    /// The request without its header.
    pub body: Vec<u8>,
    /// Identities of the connection when the request was read.
    pub ids: Arc<[Id<'static>]>,
    /// Monotonic time at which it was read, ms.
    pub received_ms: i64,
    /// Whether this write is sampled for per-stage latency.
    pub is_measured: bool,
}

impl WriteRequest {
    /// The number of bytes that a body is accounted for until the request is answered.
    pub(crate) fn counted(body: &[u8]) -> u32 {
        u32::try_from(body.len()).unwrap_or(u32::MAX)
    }
}

/// The result of one call of [`Conn::handle_input`].
#[must_use]
pub struct ReceiveResult {
    /// Bytes of the input that were handled.
    pub consumed: usize,
    /// Bytes of the output that are watch events.
    pub event_bytes: usize,
    /// Connections whose session moved to this one. The driver must wake them.
    pub woken: Vec<Arc<ConnHandle>>,
    /// The driver's next action.
    pub next: DriverAction,
}

/// What the driver of a connection does next, after it has sent the output.
#[derive(Debug, PartialEq, Eq)]
pub enum DriverAction {
    /// Read more bytes, and call again with all remaining input when they arrive or when woken.
    More,
    /// Call again with the remaining input: the limit on the output or the cost of one call was
    /// reached.
    Again,
    /// Call again with the remaining input when woken: the next request is blocked, usually by an
    /// unanswered write. See also [`Conn::resume_ms`].
    Wait,
    /// Call [`Conn::take_auth_request`], verify the credentials on a thread that may block, pass the
    /// result to [`Conn::set_auth_result`], and then call again.
    Authenticate,
    /// Answer a four-letter word, then close.
    Word([u8; 4]),
    /// Close the connection.
    Close(CloseReason),
}

/// Why a connection ends.
#[derive(Debug, PartialEq, Eq)]
pub enum CloseReason {
    /// An orderly close. Queued output is sent first.
    Flush,
    /// An immediate close, caused by the core or by a bad request. Nothing more is sent.
    Now,
    /// Authentication failed, or is required and was not attempted. The error reply is sent first.
    Unauthenticated {
        /// The reason, as one line of text.
        why: String,
    },
    /// The client expects a different ensemble and should try its next address.
    OtherEnsemble {
        /// The ensemble name that the client sent, with control characters escaped.
        name: String,
    },
    /// The bytes are not a frame of a ZooKeeper client.
    NotAFrame {
        /// The length as read.
        length: i32,
        /// Whether the handshake had already been received.
        established: bool,
    },
    /// The first frame is not a handshake.
    NotAHandshake {
        /// The length of the frame.
        length: usize,
    },
    /// The client has seen a newer state than this server has.
    ClientAhead {
        /// The last zxid that the client has seen.
        seen: i64,
        /// The last zxid that this server has applied.
        have: i64,
    },
    /// The server is not serving.
    NotServing,
    /// The server is in read-only mode, and the client requires write access or is resuming a
    /// global session.
    ReadOnly,
    /// Unsent output exceeded its limit because the client is not reading.
    Overflow,
    /// A reconnecting client tried to restore more watches than a limit allows.
    TooManyWatches(ExceededLimit),
    /// The connection rate limit was exceeded (`connection_throttle_tokens`).
    Throttled,
    /// The limit on the bytes of large requests in flight was exceeded.
    LargeRequest {
        /// Length of the request.
        length: usize,
    },
}

/// One client connection.
pub struct Conn {
    shared: Arc<ServerState>,
    /// Refreshed at the start of each batch.
    settings: CachedSettings,
    admission: Arc<Admission>,
    handle: Arc<ConnHandle>,
    state: State,
    dialect: Dialect,
    /// Whether the client sent the readOnly byte, and so expects one.
    supports_read_only: bool,
    timeout_ms: i32,
    /// The session that the handshake names, if it has the password; otherwise 0.
    resumed_session: i64,
    /// The number of requests submitted to the core whose replies have not been collected.
    unanswered: usize,
    /// How many of those are queued reads.
    queued_reads: usize,
    /// The total body size of the unanswered requests.
    in_flight_bytes: u64,
    /// The number of write replies collected so far.
    answers: u64,
    /// Reads that were answered but are not yet added to the statistics.
    reads: u64,
    /// When the next read became blocked, monotonic ms.
    waits_since_ms: Option<i64>,
    /// The reads answered since the last slow-read check.
    answered: ReadBatch,
    /// Requests not yet added to the per-operation statistics.
    run: TrafficAccumulator,
    sampler: Sampler,
    pacing: Pacing,
    ranked: sampled::RankedTotals,
    /// Bytes of watch events in the output of the current `handle_input` call.
    event_bytes: usize,
    burst: Option<Box<burst::Burst>>,
    ids: Arc<[Id<'static>]>,
    /// Refreshed whenever the connection locks the tree for a read.
    subtree_acls: crate::access::subtree_acls::CachedSubtreeAcls,
    /// Set for an administrator.
    credential: Option<Box<Credential>>,
    /// The access version at which the login in progress began.
    login_version: Option<u64>,
    is_local: bool,
    limits: limit::ConnLimits,
    exchange: SaslExchangeState,
    /// Credentials that the driver has yet to take for verification.
    auth_request: Option<Box<AuthRequest>>,
    /// A verification result that the next `handle_input` call answers.
    auth_result: Option<Box<AuthResult>>,
    /// Set under memory pressure: large replies are deferred.
    defer_large_replies: bool,
    /// See [`Conn::set_defer_bulk_replies`].
    defer_bulk_replies: bool,
    /// Whether the current call has the turn for a large reply.
    has_reply_turn: bool,
    /// Whether a read was deferred and is waiting for memory.
    has_deferred_reply: bool,
    /// Whether the next request was deferred before. Handling it again does not show that the
    /// client is alive, so it does not touch the session.
    is_deferred: bool,
    /// Whether the driver withholds the input, because the connection waits for memory.
    is_suspended: bool,
    /// The bytes at the start of the input that had arrived when the last read barrier began.
    linearized_bytes: usize,
    /// The bytes at the start of the input whose pings have been answered ahead of their turn.
    pings_answered_bytes: usize,
}

enum State {
    Handshake,
    Opening,
    Open(Arc<Session>),
    /// closeSession was submitted. Later requests are never executed. An operator's connection does
    /// not belong to the session, and has `None`.
    Leaving(Option<Arc<Session>>),
}

/// State shared by the frames of one call of [`Conn::handle_input`].
struct ReceiveContext<'t> {
    now: ClockReading,
    shared: &'t ServerState,
    /// The current settings, looked up once for all frames.
    settings: &'t crate::Settings,
    /// Replies and events for the client.
    out: &'t mut Vec<u8>,
    /// Writes for the core.
    submit: &'t mut Vec<Submission>,
    woken: Vec<Arc<ConnHandle>>,
    /// The tree, locked by the first read.
    tree: Option<RwLockReadGuard<'t, Tree>>,
    /// Whether the session's expiry has already been extended.
    is_touched: bool,
    /// The offset of the current frame in the input.
    consumed: usize,
    /// All input of this call, from its first frame.
    input: &'t [u8],
    /// Whether more input may unblock the current frame.
    awaits_input: bool,
    /// Whether the session's lease allows replies. It is read once: a reply must not overtake
    /// events that were withheld a moment earlier.
    has_lease: bool,
    /// Whether a read must wait for a read barrier.
    needs_read_barrier: bool,
    /// The cost of the requests so far.
    cost: Cost,
    /// The cost of the reads among them.
    read_cost: Cost,
    /// Whether the current frame waits for a rate limit or for its turn.
    is_delayed: bool,
}

/// The result of handling one frame.
enum FrameResult {
    Done,
    /// The frame is not consumed, and is handled again on a later call.
    Blocked,
    End(DriverAction),
}

impl FrameResult {
    fn close(closing: CloseReason) -> FrameResult {
        FrameResult::End(DriverAction::Close(closing))
    }
}

impl Conn {
    /// Creates the state for a newly accepted connection. The caller has already registered `link`.
    pub fn new(shared: Arc<ServerState>, handle: Arc<ConnHandle>) -> Conn {
        let ids = handle.identities();
        Conn {
            run: TrafficAccumulator::default(),
            sampler: shared.stats.sampler(handle.id),
            pacing: Pacing::default(),
            ranked: sampled::RankedTotals::default(),
            admission: Admission::new(shared.clone()),
            settings: CachedSettings::load(&shared.live_config),
            shared,
            handle,
            state: State::Handshake,
            dialect: Dialect::Undecided,
            supports_read_only: false,
            timeout_ms: 0,
            resumed_session: 0,
            unanswered: 0,
            queued_reads: 0,
            in_flight_bytes: 0,
            answers: 0,
            reads: 0,
            waits_since_ms: None,
            answered: ReadBatch::default(),
            event_bytes: 0,
            burst: None,
            ids,
            credential: None,
            login_version: None,
            subtree_acls: Default::default(),
            is_local: false,
            limits: limit::ConnLimits::default(),
            exchange: SaslExchangeState::NotStarted,
            auth_request: None,
            auth_result: None,
            defer_large_replies: false,
            defer_bulk_replies: false,
            has_reply_turn: false,
            has_deferred_reply: false,
            is_deferred: false,
            is_suspended: false,
            linearized_bytes: 0,
            pings_answered_bytes: 0,
        }
    }

    /// The part of the connection that is shared with the core.
    pub fn handle(&self) -> &Arc<ConnHandle> {
        &self.handle
    }

    /// Extends the session's expiry by its full timeout, because the client has shown activity.
    pub fn touch(&self, now: ClockReading) {
        if let State::Open(session) = &self.state {
            self.shared.sessions.touch(session, self.timeout_ms, now);
        }
    }

    /// Sets whether large replies are deferred. While they are, a read with a large reply blocks
    /// itself and all later requests: [`Conn::handle_input`] returns [`DriverAction::Wait`], and
    /// [`Conn::has_deferred_reply`] returns `true`.
    pub fn set_defer_large_replies(&mut self, defer_large_replies: bool) {
        self.defer_large_replies = defer_large_replies;
    }

    /// Like [`Conn::set_defer_large_replies`], for replies that need much of the free memory, and those to
    /// ClickHouse that exceed `multiRead.maxResponseBytes`. Each may take the whole memory budget, so a driver allows them
    /// for one connection at a time.
    pub(crate) fn set_defer_bulk_replies(&mut self, defer_bulk_replies: bool) {
        self.defer_bulk_replies = defer_bulk_replies;
    }

    /// Whether the last call of [`Conn::handle_input`] deferred a large reply. Clears the flag.
    pub fn has_deferred_reply(&mut self) -> bool {
        std::mem::take(&mut self.has_deferred_reply)
    }

    /// The number of writes submitted to the core, including the handshake.
    pub fn writes(&self) -> u64 {
        self.answers + self.unanswered as u64
    }

    /// The number of writes that the core has answered, even if the client has not read the replies.
    pub fn answered_writes(&self) -> u64 {
        self.answers + self.handle.answers()
    }

    /// Whether a handshake was answered.
    pub fn has_session(&self) -> bool {
        matches!(self.state, State::Open(_) | State::Leaving(_))
    }

    /// Takes the credentials that [`DriverAction::Authenticate`] announced.
    pub fn take_auth_request(&mut self) -> Option<AuthRequest> {
        self.auth_request.take().map(|proof| *proof)
    }

    /// Accepts a verification result. The next call of [`Conn::handle_input`] answers the client.
    pub fn set_auth_result(&mut self, judged: AuthResult) {
        self.auth_result = Some(Box::new(judged));
    }

    /// Handles as many frames of `input` as it can, and what the core has put into the mailbox.
    /// Replies and events are appended to `out`, writes to `submit`.
    pub fn handle_input(
        &mut self,
        input: &[u8],
        now: ClockReading,
        out: &mut Vec<u8>,
        submit: &mut Vec<Submission>,
    ) -> ReceiveResult {
        let max_output = if self.defer_large_replies {
            MAX_SMALL_REPLY_BYTES
        } else {
            OUTPUT_FLUSH_BYTES
        };
        let mut frames = 0;
        let shared = self.shared.clone();
        let settings = self.settings.refresh(&shared.live_config).clone();
        let mut batch = ReceiveContext {
            now,
            shared: &shared,
            settings: &settings,
            out,
            submit,
            woken: Vec::new(),
            tree: None,
            is_touched: self.is_deferred,
            consumed: 0,
            input,
            awaits_input: false,
            has_lease: self.has_lease(now),
            needs_read_barrier: shared.has_linearizable_reads(),
            cost: Cost::ZERO,
            read_cost: Cost::ZERO,
            is_delayed: false,
        };
        let judged = self.auth_result.take();
        let ended = judged.and_then(|judged| self.reply_to_auth(*judged, &mut batch));
        let ended = match self.burst {
            Some(_) => self.continue_burst(&mut batch),
            None => ended,
        };
        let ended = ended.or_else(|| self.check_access(&batch));
        let next = loop {
            if let Some(next) = ended {
                break next;
            }
            if self.may_have_rules() {
                self.refresh_rules(now);
            }
            if let Some(next) = self.collect(&mut batch) {
                break next;
            }
            let is_slice_over = batch.cost >= READ_SLICE && batch.tree.is_some();
            if is_slice_over || batch.out.len() >= max_output {
                break DriverAction::Again;
            }
            if self.is_throttled(&mut batch) {
                break DriverAction::Wait;
            }
            let frame = match self.next_frame(&input[batch.consumed..]) {
                Ok(Some(frame)) => frame,
                Ok(None) => break DriverAction::More,
                Err(next) => break next,
            };
            let step = match self.state {
                State::Handshake => self.handshake(frame, &mut batch),
                State::Opening => FrameResult::Blocked,
                State::Leaving(_) => FrameResult::Done,
                State::Open(_) => self.request(frame, &mut batch),
            };
            if self.burst.is_some() {
                // A read has found events that must precede its reply. It is handled again.
                break DriverAction::Again;
            }
            if matches!(step, FrameResult::Blocked) {
                break match batch.awaits_input {
                    true => DriverAction::More,
                    false => DriverAction::Wait,
                };
            }
            self.end_request(now);
            frames += 1;
            self.rank_cost(frame, now);
            batch.consumed += 4 + frame.len();
            if let FrameResult::End(next) = step {
                break next;
            }
        };
        batch.tree = None;
        self.end_slice(&next, &batch);
        let ReceiveContext {
            woken, consumed, ..
        } = batch;
        self.linearized_bytes = self.linearized_bytes.saturating_sub(consumed);
        self.pings_answered_bytes = self.pings_answered_bytes.saturating_sub(consumed);
        if frames > 0 {
            self.handle.count_received(frames, now);
            self.run.end(&shared.stats.operations, self.handle.id);
            shared
                .stats
                .received(self.handle.id, frames, consumed as u64);
        }
        if self.reads > 0 {
            shared
                .stats
                .reads(self.handle.id, std::mem::take(&mut self.reads));
        }
        ReceiveResult {
            consumed,
            event_bytes: std::mem::take(&mut self.event_bytes),
            woken,
            next,
        }
    }

    /// Unregisters the connection and removes its watches.
    pub fn closed(&self) {
        while self.close_slice() {}
    }

    /// Does a bounded part of [`Conn::closed`], and returns whether more remains.
    pub fn close_slice(&self) -> bool {
        self.shared.handles.write().remove(&self.handle.id);
        self.shared.remove_watch_slice(self.handle.id)
    }

    /// Collects the mailbox. It is usually empty, which is checked without a lock.
    #[inline]
    fn collect(&mut self, batch: &mut ReceiveContext<'_>) -> Option<DriverAction> {
        if self.handle.has_pending_output() && !self.withholds_mailbox(batch) {
            self.empty_mailbox(batch)
        } else {
            None
        }
    }

    fn empty_mailbox(&mut self, batch: &mut ReceiveContext<'_>) -> Option<DriverAction> {
        let mut mailbox = self.handle.collect()?;
        if let Some(close) = self.check_access(batch) {
            return Some(close);
        }
        if !mailbox.shared.is_empty() {
            self.begin_burst(&mut mailbox);
        }
        let (now, out) = (batch.now, &mut *batch.out);
        // The handshake response must precede any reply or event in the same mailbox.
        if let Some(session) = mailbox.established {
            self.establish(session, out);
        }
        if mailbox.refused {
            self.refuse_session(out);
        }
        // The driver's buffer is in the CPU's cache, and has room for the reads that follow.
        if out.is_empty() && out.capacity() < mailbox.frames.len() {
            *out = mailbox.frames;
        } else {
            out.extend_from_slice(&mailbox.frames);
        }
        let (mut answers, mut barriers, mut reads, mut bytes) = (0, 0, 0, 0);
        // Replies in one batch mostly have the same latency, so equal values are recorded together.
        let (mut latency_ms, mut alike) = (0, 0);
        let (handle, stats) = (&self.handle, &self.shared.stats);
        for part in mailbox.answered.parts() {
            for answered in part {
                answers += 1;
                bytes += u64::from(answered.bytes);
                if answered.op == READ_BARRIER {
                    barriers += 1;
                    continue;
                }
                if answered.op == NO_OPERATION {
                    bump(&handle.counters.sent, 1);
                    continue;
                }
                handle.counters.answered(answered, now.mono_ms);
                if is_queueable(answered.op) {
                    reads += 1;
                    continue;
                }
                let took_ms = (now.mono_ms - answered.received_ms).max(0);
                if took_ms != latency_ms {
                    stats.record_update_latency(handle.id, latency_ms, alike);
                    (latency_ms, alike) = (took_ms, 0);
                }
                alike += 1;
                if answered.is_measured {
                    handle.trace.end(&stats.stages);
                }
            }
        }
        stats.record_update_latency(handle.id, latency_ms, alike);
        self.count_answered(answers, bytes);
        if let [[first], _] = mailbox.answered.parts() {
            self.record_replies(first, answers, now);
        }
        self.queued_reads -= reads as usize;
        // The statistics of reads include their replies.
        self.reads += reads;
        let sent = answers as u64 - barriers - reads + mailbox.events;
        bump(&self.handle.counters.sent, mailbox.events);
        self.event_bytes += mailbox.event_bytes;
        self.handle
            .counters
            .outstanding
            .store(self.unanswered as u64, Ordering::Relaxed);
        self.shared.stats.sent(self.handle.id, sent);
        if self.burst.is_some() {
            return Some(DriverAction::Again);
        }
        mailbox.close.map(|close| {
            DriverAction::Close(match close {
                CloseMode::Flush => CloseReason::Flush,
                CloseMode::Now => CloseReason::Now,
                CloseMode::Overflow => CloseReason::Overflow,
            })
        })
    }

    /// Accounts for a request of `bytes` that goes to the core, and returns its permit.
    #[inline]
    fn admit(&mut self, bytes: u32, size: RequestSize, window_share: Cost) -> Permit {
        let (permit, is_alone) = self.admission.acquire(size, window_share);
        if is_alone && self.unanswered == 0 {
            self.pacing
                .record_idle_member(bytes, self.shared.scheduler.write_tickets());
        }
        self.unanswered += 1;
        self.in_flight_bytes += u64::from(bytes);
        self.handle.account().add(bytes.into());
        permit
    }

    fn count_answered(&mut self, answers: usize, bytes: u64) {
        self.unanswered -= answers;
        self.answers += answers as u64;
        self.in_flight_bytes -= bytes;
        self.handle.account().add(-(bytes as i64));
    }

    /// Counts a packet that is not the answer to a request of a session.
    fn sent(&self) {
        bump(&self.handle.counters.sent, 1);
        self.shared.stats.sent(self.handle.id, 1);
    }
}

fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

impl Drop for Conn {
    fn drop(&mut self) {
        // Replies that arrive from now on are never collected, so release their bytes here.
        self.count_answered(self.unanswered, self.in_flight_bytes);
        let operations = &self.shared.stats.operations;
        self.run.end(operations, self.handle.id);
        self.closed();
    }
}
