//! The write pipeline: turns requests into transactions and applies transactions to the tree. It
//! never blocks. Its outputs are the transactions to log and the connections to wake.

mod apply;
mod counters;
mod deadlines;
mod hold;
mod leader;
mod learner;
mod leases;
mod listings;
mod local_sessions;
mod queued_reads;
mod replies;
mod restore;
mod resume;
mod slow_writes;
mod sweep;

use crate::core::resume::ReconnectBarrier;
pub(crate) use leader::LeaderOutput;
pub(crate) use learner::LeaderRequest;

use crate::admission::Admission;
pub use crate::append::LogAppend;
#[doc(hidden)]
pub use crate::compat::core::*;
use crate::conn::{
    Conn, CoreRequest, PendingHandshake, Request, RequestKind, SessionRequest, Submission,
    WriteRequest,
};
use crate::hottest::Sampler;
use crate::link::{CloseMode, ConnHandle};
use crate::operations::TrafficAccumulator;
use crate::prep::{PrepProcessor, Requester};
use crate::service::ServingMode;
use crate::sessions::{Session, SessionExpiryQueue, SessionOwner};
use crate::shared::ServerState;
use crate::stages::Stage;
use crate::summary::SampleRun;
use crate::time::ClockReading;
use apply::QueuedOperation;
use local_sessions::SessionUpgradeCheck;
use replies::{PendingReply, ReplyTarget};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use zooid_proto::quorum::Touch;
use zooid_proto::{ErrorCode, OpCode, Reader};
use zooid_tree::TriggeredEvent;
use zooid_zab::Peer;

/// The maximum number of transactions applied under one write lock of the tree, which bounds how
/// long a reader waits.
const APPLIED_PER_LOCK: usize = 256;

/// The write pipeline of a server. After each call, the driver collects the outputs with
/// [`ServerCore::take_appends`] and [`ServerCore::take_woken`].
pub struct ServerCore {
    shared: Arc<ServerState>,
    admission: Arc<Admission>,
    /// On a learner, the requests that await an answer from the leader.
    leader_requests: learner::LeaderRequests,
    /// On a leader, the pending syncs of learners: the number of `appends` that precede each, and
    /// the learner.
    learner_syncs: Vec<(usize, u64)>,
    /// On a leader, how many of the queued [`QueuedOperation::Confirm`] a quorum has confirmed.
    confirmations: usize,
    /// On a leader with fast failover, the time since which it has heard a quorum, monotonic ms.
    quorum_contact_ms: i64,
    /// The requests that arrived since an election began. It is `Some` until the outcome of the
    /// earlier ones is known.
    held: Option<Vec<Request>>,
    recent_holds: hold::RecentHolds,
    leases: leases::LeaseRenewals,
    /// On a leader, the changes of session deadlines that the peer has yet to replicate.
    deadline_changes: Vec<Touch>,
    ended_sessions: local_sessions::EndedSessions,
    prep: PrepProcessor,
    expiry: SessionExpiryQueue,
    /// Transactions and replies in flight. They complete strictly in this order, which keeps each
    /// session's replies in request order.
    queue: VecDeque<QueuedOperation>,
    durable_zxid: i64,
    sweeps: sweep::SweepSchedule,
    next_counter_check_ms: i64,
    listing_warnings: listings::ListingWarnings,
    appends: Vec<LogAppend>,
    woken: Vec<Arc<ConnHandle>>,
    fired: Vec<TriggeredEvent>,
    wall_ms: i64,
    /// The number of traced writes in flight.
    measured: usize,
    /// When the current batch of transactions became ready to apply, µs.
    ready_us: u64,
    sampler: Sampler,
    /// Replies not yet added to the per-operation statistics.
    replies: TrafficAccumulator,
    applied_ms: SampleRun,
    slow: slow_writes::SlowWriteLimiter,
    queued_reads: queued_reads::QueuedReads,
    /// Transactions applied since the last `take_applied`, committed or not. It is `None`, and
    /// nothing is recorded, until the first call.
    applied: Option<Vec<LogAppend>>,
}

impl ServerCore {
    /// Creates the core for a recovered state.
    pub fn new(shared: Arc<ServerState>, now: ClockReading) -> ServerCore {
        crate::closed::warn_if_closed(&shared.tree.read());
        let prep = PrepProcessor::new(&shared.tree.read());
        let zxid = prep.last_zxid();
        let interval = shared.settings.container_check_interval_ms;
        ServerCore {
            sampler: shared.stats.sampler(0),
            queued_reads: queued_reads::QueuedReads::new(shared.stats.sampler(0), now),
            admission: Admission::new(shared.clone()),
            shared,
            leader_requests: learner::LeaderRequests::default(),
            learner_syncs: Vec::new(),
            confirmations: 0,
            quorum_contact_ms: now.mono_ms,
            held: None,
            recent_holds: hold::RecentHolds::default(),
            leases: leases::LeaseRenewals::default(),
            deadline_changes: Vec::new(),
            ended_sessions: local_sessions::EndedSessions::default(),
            prep,
            expiry: SessionExpiryQueue::default(),
            queue: VecDeque::new(),
            durable_zxid: zxid,
            sweeps: sweep::SweepSchedule::new(interval, now),
            next_counter_check_ms: now.mono_ms,
            listing_warnings: listings::ListingWarnings::default(),
            appends: Vec::new(),
            woken: Vec::new(),
            fired: Vec::new(),
            wall_ms: 0,
            measured: 0,
            ready_us: 0,
            replies: TrafficAccumulator::default(),
            applied_ms: SampleRun::default(),
            slow: slow_writes::SlowWriteLimiter::default(),
            applied: None,
        }
    }

    pub(crate) fn take_applied(&mut self) -> Vec<LogAppend> {
        self.applied.replace(Vec::new()).unwrap_or_default()
    }

    /// Accepts a request from a connection.
    pub fn submit(&mut self, submit: CoreRequest, now: ClockReading) {
        match self.decode(submit) {
            Submission::RenewLease { session, .. } => self.request_renewal(session, now),
            Submission::Request(request) => self.submit_with(request, None, now),
        }
    }

    #[inline]
    pub(crate) fn decode(&self, request: CoreRequest) -> Submission {
        Submission::decode(request, &self.shared.settings, &self.admission)
    }

    /// Accepts a decoded request. In an ensemble, `peer` validates reconfig requests.
    pub(crate) fn submit_with(&mut self, request: Request, peer: Option<&Peer>, now: ClockReading) {
        let service = self.shared.service();
        let is_learner = service == ServingMode::Learner;
        match request {
            request if self.held.is_some() => self.hold(request),
            request if service == ServingMode::Nothing => self.disconnect(request.into_link()),
            Request::OpenLocal(handshake) => self.open_local(handshake, now),
            request if service == ServingMode::ReadOnly => self.submit_read_only(request),
            Request::Session(request) => match self.admit(request, now) {
                None => {}
                Some(read) if read.kind == RequestKind::QueuedRead => self.queue_read(read),
                Some(request) if is_learner => self.forward(request, now),
                Some(write) if write.kind == RequestKind::Write => self.write(write, peer, now),
                Some(sync) => self.sync_on_leader(sync),
            },
            Request::Resume { handshake, session } if is_learner => {
                self.forward_resume(handshake, session, now)
            }
            Request::Resume { handshake, session } => self.resume_locally(handshake, session, now),
            Request::Open(handshake) if is_learner => self.forward_open(handshake, now),
            Request::Open(handshake) => {
                let sessions = &self.shared.sessions;
                let session = sessions.create(handshake.timeout_ms, &handshake.link, now);
                let append = self.opening(&session, now);
                self.enqueue(append, ReplyTarget::Open { handshake, session });
            }
        }
    }

    /// Whether there are transactions to log.
    pub fn has_appends(&self) -> bool {
        !self.appends.is_empty()
    }

    /// The transactions to log now, in order.
    pub fn take_appends(&mut self) -> Vec<LogAppend> {
        // The next batch is likely to be of a similar size.
        let next = Vec::with_capacity(self.appends.len());
        std::mem::replace(&mut self.appends, next)
    }

    /// The connections to wake because their mailboxes have new content. A connection may appear
    /// more than once.
    pub fn take_woken(&mut self) -> std::vec::Drain<'_, Arc<ConnHandle>> {
        self.woken.drain(..)
    }

    /// Notes that all transactions up to `zxid` are on disk. [`ServerCore::advance`] applies them.
    pub fn durable(&mut self, zxid: i64) {
        self.durable_zxid = self.durable_zxid.max(zxid);
        self.shared.feed.logged(zxid);
    }

    /// Sets the time used for latency metrics and slow-write warnings.
    pub fn set_wall_clock(&mut self, now: ClockReading) {
        self.wall_ms = now.wall_ms;
        self.slow.set_clock(now);
        self.queued_reads.set_clock(now);
    }

    /// Applies a batch of durable transactions and sends the replies that are due. Returns `true`
    /// if more are ready: wake the connections first, so that their clients do not wait for the
    /// rest, and then call it again.
    #[must_use]
    pub fn advance(&mut self) -> bool {
        if !self.is_ready() {
            return false;
        }
        let has_more = self.apply_batch();
        self.applied_ms.flush(&self.shared.ensemble.applied_ms);
        self.slow.flush();
        self.queued_reads.flush_warnings(&self.shared);
        has_more
    }

    /// Applies one batch under a single write lock. Returns `true` if more is ready.
    fn apply_batch(&mut self) -> bool {
        let shared = self.shared.clone();
        if self.measured > 0 {
            self.ready_us = shared.stats.stages.now_us();
        }
        // Replies and watch events are posted while this lock is held, so a connection that can
        // read a change already has the corresponding event in its mailbox.
        let mut tree = shared.tree.write();
        for _ in 0..APPLIED_PER_LOCK {
            let item = self.queue.pop_front();
            self.finish(&mut tree, item.expect("the queue has a ready item"));
            if !self.is_ready() {
                return false;
            }
        }
        true
    }

    /// Applies all that can be applied now.
    pub(crate) fn advance_all(&mut self) {
        while self.advance() {}
    }

    fn is_ready(&self) -> bool {
        self.queue.front().is_some_and(|item| match item {
            QueuedOperation::Apply(append, _) => append.zxid <= self.durable_zxid,
            QueuedOperation::Answer(_) => true,
            QueuedOperation::Confirm(_) => self.confirmations > 0,
        })
    }

    /// Runs the timed work: session expiry and the sweep of container and TTL nodes. Call it at
    /// least once per tick.
    pub fn tick(&mut self, now: ClockReading) {
        if matches!(
            self.shared.service(),
            ServingMode::Leader | ServingMode::Learner
        ) {
            self.sweeps.extend_term(now);
        }
        self.warn_of_high_counters(now);
        self.listing_warnings.tick(&self.shared.tree, now);
        self.close_unconfirmed(now);
        match self.shared.service() {
            ServingMode::Leader if !self.hears_quorum(now) => return,
            ServingMode::Alone | ServingMode::Leader => {}
            ServingMode::Learner | ServingMode::ReadOnly => return self.expire_local(now),
            // Sessions do not expire during an election. The next leader decides which survive.
            ServingMode::Nothing => return,
        }
        for session in self.expiry.due(&self.shared.sessions, now) {
            self.record_expiry(&session);
            if session.is_local() {
                self.end_local(&session);
            } else {
                self.internal(OpCode::CloseSession, Some(&session), &[], now);
            }
        }
        self.sweep_if_due(now);
    }

    fn record_expiry(&self, session: &Session) {
        tracing::info!(
            session = format_args!("0x{:x}", session.id),
            timeout_ms = session.timeout_ms(),
            local = session.is_local(),
            "session expired"
        );
        let expired = &self.shared.stats.events.sessions_expired;
        expired.fetch_add(1, Ordering::Relaxed);
    }

    /// The earliest time at which [`ServerCore::tick`] has work, monotonic ms.
    pub fn next_tick_ms(&self, now: ClockReading) -> i64 {
        let tick = i64::from(self.shared.settings.tick_time_ms.max(1));
        let boundary = (now.mono_ms / tick + 1) * tick;
        // Only the server that makes transactions sweeps.
        let sweeps = self.shared.service().prepares_transactions() && self.hears_quorum(now);
        let next_sweep_ms = self.sweeps.due_ms().filter(|_| sweeps);
        let due = next_sweep_ms
            .into_iter()
            .chain(self.leases.next_timeout_ms());
        (due.min()).map_or(boundary, |due| due.clamp(now.mono_ms, boundary))
    }

    /// Requests and internal transactions that are not applied yet.
    pub fn in_flight(&self) -> usize {
        self.queue.len()
    }

    /// Admits a request to the pipeline. Drops it instead if its session has ended, is closing, or has
    /// moved to another connection.
    #[inline]
    fn admit(&mut self, submitted: SessionRequest, now: ClockReading) -> Option<PendingReply> {
        let request = &*submitted.request;
        if request.link.is_fenced() || !self.is_current(&request.session) {
            self.disconnect(request.link.clone());
            return None;
        }
        let closes = request.op == OpCode::CloseSession;
        if closes && !self.shared.sessions.begin_close(&request.session) {
            // The session expired first. That transaction closes the session's own connection, but not an
            // operator's.
            if request.xid == Conn::OPERATOR_XID {
                self.disconnect(request.link.clone());
            }
            return None;
        }
        request.session.begin_write();
        if request.is_measured {
            self.end_queue_stage(&request.link);
        }
        Some(PendingReply::new(submitted, now.mono_ms))
    }

    /// Ends the queue stage of a traced write.
    fn end_queue_stage(&mut self, link: &ConnHandle) {
        self.measured += 1;
        let stages = &self.shared.stats.stages;
        (link.trace).ended(stages, Some(Stage::Queue), stages.now_us());
    }

    fn write(&mut self, mut request: PendingReply, peer: Option<&Peer>, now: ClockReading) {
        let unaudited = request.begin_audit(&self.shared);
        let closes = request.op == OpCode::CloseSession;
        if closes && request.session.is_local() {
            return self.answer_in_order(UnloggedReply::CloseLocal(request));
        }
        let wait_ms = self.shared.settings.throttled_op_wait_ms;
        let made = if let Some(code) = unaudited {
            Err(code)
        } else if wait_ms > 0 && now.mono_ms - request.received_ms > wait_ms && !closes {
            let throttled = &self.shared.stats.events.throttled_ops;
            throttled.fetch_add(1, Ordering::Relaxed);
            Err(ErrorCode::ThrottledOp)
        } else {
            self.prepare_write(&request, peer, now)
        };
        // With fast failover, the request may have to be sent to the next leader.
        if !self.has_fast_failover() {
            request.shorten();
        }
        match made {
            Ok(append) => {
                request.session.proposed(append.zxid);
                let refusal = None;
                self.enqueue(append, ReplyTarget::Write { request, refusal });
            }
            Err(code) => self.answer_in_order(UnloggedReply::Refusal(request, code)),
        }
    }

    /// Prepares the transaction for a client's write.
    fn prepare_write(
        &mut self,
        request: &WriteRequest,
        peer: Option<&Peer>,
        now: ClockReading,
    ) -> Result<LogAppend, ErrorCode> {
        let (session, op, body) = (&request.session, request.op, &request.body[..]);
        let need = self.need(session, op, body);
        if need == SessionUpgradeCheck::Upgrade && self.shared.sessions.make_global(session, now) {
            // The createSession transaction must precede the ephemeral node that the session will
            // own.
            let append = self.opening(session, now);
            self.enqueue(append, ReplyTarget::NoClient);
        }
        let tree = self.shared.tree.read();
        let session_check = session.claim(SessionOwner::Here);
        let requester = Requester {
            session: Some(session.id),
            session_check,
            ephemeral_check: match need {
                SessionUpgradeCheck::Refused => Err(ErrorCode::EphemeralOnLocalSession),
                _ if session.is_local() => Err(ErrorCode::SessionExpired),
                _ => session_check,
            },
            xid: request.xid,
            ids: &request.ids,
            peer,
        };
        let settings = &self.shared.settings;
        let made = (self.prep).request(settings, &tree, &requester, op, body, now);
        made.inspect_err(|code| self.count_quota(*code, op, body))
    }

    /// Counts a write that was rejected for exceeding a quota.
    fn count_quota(&self, code: ErrorCode, op: OpCode, body: &[u8]) {
        // A rejected multi is not attributed to a namespace.
        if code == ErrorCode::QuotaExceeded
            && op != OpCode::Multi
            && let Ok(Some(path)) = Reader::of_request(body).str()
        {
            self.shared.stats.namespaces.exceeded(&path);
        }
    }

    /// Prepares the createSession transaction of a global session.
    fn opening(&mut self, session: &Session, now: ClockReading) -> LogAppend {
        self.extend_deadline(session.id, session.timeout_ms());
        let tree = self.shared.tree.read();
        let settings = &self.shared.settings;
        self.prep
            .open_session(settings, &tree, session.id, session.timeout_ms(), now)
    }

    /// Prepares and enqueues a transaction that the server itself initiates.
    fn internal(&mut self, op: OpCode, session: Option<&Session>, body: &[u8], now: ClockReading) {
        let made = {
            let tree = self.shared.tree.read();
            let requester = Requester::internal(session.map(|session| session.id));
            self.prep
                .request(&self.shared.settings, &tree, &requester, op, body, now)
        };
        if let Ok(append) = made {
            self.enqueue(append, ReplyTarget::NoClient);
        }
    }

    fn enqueue(&mut self, append: LogAppend, reply: ReplyTarget) {
        self.appends.push(append.clone());
        self.queue.push_back(QueuedOperation::Apply(append, reply));
    }

    /// Enqueues a reply that needs no transaction, so that it follows all earlier replies.
    fn answer_in_order(&mut self, answer: UnloggedReply) {
        self.queue.push_back(QueuedOperation::Answer(answer));
    }

    /// Closes a connection at once, which tells its client that a request was dropped. The writes that
    /// it has already submitted are dropped too: none may take effect without an earlier one.
    fn disconnect(&mut self, link: Arc<ConnHandle>) {
        link.fence();
        self.close(link, CloseMode::Now);
    }

    /// Whether the current term has fast failover, or the clients of such a term are held.
    #[inline]
    pub(crate) fn has_fast_failover(&self) -> bool {
        self.shared.sessions.has_leases()
    }
}

/// A reply that needs no transaction, and only waits for the replies before it.
enum UnloggedReply {
    Refusal(PendingReply, ErrorCode),
    /// The reply to closing a local session.
    CloseLocal(PendingReply),
    /// The answer to `sync`, or the end of a read barrier.
    Sync(PendingReply),
    /// The answer to a handshake whose session has ended.
    SessionEnded(PendingHandshake),
    /// A read between two writes of its connection.
    Read(PendingReply),
    /// The point from which a resumed session may read.
    Barrier(ReconnectBarrier),
}
