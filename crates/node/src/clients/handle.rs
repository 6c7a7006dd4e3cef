//! The state that a connection shares with the core: its mailbox, identities and counters.

pub(crate) mod close_cause;
pub(crate) mod events;
pub(crate) mod lease;
mod rate;
pub(crate) mod session;

pub use crate::clients::account::GUARANTEED_UNSENT_BYTES;
use parking_lot::{Mutex, RwLock};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use zooid_proto::records::Id;

pub use crate::clients::account::active::MAX_IDENTITIES;
use crate::clients::account::{ClientUsage, ExceededLimit};
use crate::metrics::cost::CostMeter;
use crate::metrics::stages::WriteTrace;
use crate::time::ClockReading;
use close_cause::CloseCause;
use events::{EventCursor, QueuedEvents};
use rate::RequestRate;
use session::Session;

/// A connection ID, never reused by one server.
pub type ConnId = u64;

/// Wakes the driver of a connection so that it drains its mailbox. This crate does not wake
/// connections itself; it returns the ones to wake ([`ServerCore::take_woken`](crate::Core::take_woken),
/// [`ReceiveResult::woken`](crate::Progress)).
pub trait ConnWaker: Send + Sync {
    /// May be called from any thread, any number of times.
    fn wake(&self);
}

/// The shared half of a connection.
///
/// The core posts replies and events only while it holds the tree's write lock, and the connection
/// drains the mailbox under the read lock before it answers a read. A watch event therefore
/// precedes the first reply that reveals its change.
pub struct ConnHandle {
    /// The connection ID.
    pub id: ConnId,
    /// Address of the client.
    pub peer: SocketAddr,
    /// When the client connected, Unix time in ms.
    pub since_ms: i64,
    /// Whether the client connected to the TLS-only port.
    pub is_secure: bool,
    has_socket: bool,
    mailbox: Mutex<Mailbox>,
    /// Whether the mailbox has content. It spares the read path the lock.
    pending: AtomicBool,
    /// See [`ConnHandle::is_fenced`].
    fenced: AtomicBool,
    /// See [`ConnHandle::set_caught_up`].
    caught_up: AtomicBool,
    identities: RwLock<Arc<[Id<'static>]>>,
    /// The remaining server-wide budget for unsent output, in bytes.
    budget: Arc<AtomicI64>,
    /// The resource usage of all connections from the same address.
    account: Arc<ClientUsage>,
    exceeded_limit: OnceLock<ExceededLimit>,
    wake: Box<dyn ConnWaker>,
    /// The statistics that `cons` reports.
    pub counters: ConnCounters,
    /// The cost of the connection, and its rate limits.
    pub meter: CostMeter,
    rate: RequestRate,
    pub(crate) is_keeper_client: AtomicBool,
    /// The region of the subtree ACLs in which the connection was last allowed to read, or 0.
    pub(crate) readable_region: AtomicU64,
    /// Identifies the hash with which the client has logged in through SASL, or is 0.
    pub(crate) password_id: AtomicU64,
    /// The stage timings of this connection's traced write.
    pub(crate) trace: WriteTrace,
    /// When the last frame was read, Unix ms.
    pub(crate) last_heard_ms: AtomicI64,
    /// Whether the client has sent a digest login without a colon.
    pub(crate) has_unnamed_login: AtomicBool,
    pub(crate) close_cause: OnceLock<CloseCause>,
}

/// Output from the core that a connection has yet to collect.
#[derive(Default)]
pub struct Mailbox {
    /// Frames to send, in order.
    pub frames: Vec<u8>,
    /// The number of watch events in `frames`.
    pub events: u64,
    /// The total size of those events, in bytes.
    pub event_bytes: usize,
    /// Requests that were answered.
    pub answered: CompletedRequests,
    /// The session that the handshake established.
    pub established: Option<Arc<Session>>,
    /// Whether the session that the client tried to resume has ended.
    pub refused: bool,
    /// Whether the connection ends, and how.
    pub close: Option<CloseMode>,
    /// The events that it shares with other mailboxes.
    pub(crate) shared: Vec<QueuedEvents>,
    /// The size of `shared`. It counts toward the connection's limit, but not toward its address's.
    shared_bytes: usize,
    /// The size of the collected events that the connection is still sending.
    burst_bytes: usize,
}

/// The size of a reply with a stat, rounded up.
const TYPICAL_REPLY_BYTES: usize = 96;

/// Bounds the capacity that a mailbox reserves, which no memory limit counts.
const MAX_RESERVED_REPLIES: usize = 32;

impl Mailbox {
    /// Makes room for `count` replies to writes.
    pub(crate) fn reserve_replies(&mut self, count: usize) {
        let count = count.clamp(1, MAX_RESERVED_REPLIES);
        self.frames.reserve(count * TYPICAL_REPLY_BYTES);
        self.answered.more.reserve(count - 1);
    }
}

/// A list of answered requests. The common case of one entry needs no allocation.
#[derive(Default)]
pub struct CompletedRequests {
    first: Option<CompletedRequest>,
    more: Vec<CompletedRequest>,
}

impl CompletedRequests {
    /// Appends an entry.
    pub fn push(&mut self, answered: CompletedRequest) {
        if self.first.is_none() {
            self.first = Some(answered);
        } else {
            self.more.push(answered);
        }
    }

    /// All entries in order, as two slices.
    pub fn parts(&self) -> [&[CompletedRequest]; 2] {
        [self.first.as_slice(), &self.more]
    }
}

/// A request that the core answered.
#[derive(Debug, Clone, Copy)]
pub struct CompletedRequest {
    /// [`OpCode`](zooid_proto::OpCode) as a number, or [`SESSION_OPENED`].
    pub op: i32,
    /// xid of the request.
    pub xid: i32,
    /// zxid of the reply.
    pub zxid: i64,
    /// Monotonic time at which the request was read, ms.
    pub received_ms: i64,
    /// The request bytes that were accounted while it was in flight.
    pub bytes: u32,
    /// Whether this write is sampled for per-stage latency.
    pub is_measured: bool,
}

/// The default of `waitingBytes.session`: the limit on unsent bytes in one mailbox. A client that
/// stops reading, usually its watch events, is disconnected at this limit and catches up when it
/// reconnects. Java queues without a limit.
pub const MAX_WAITING_BYTES: usize = 16 << 20;

/// The default of `waitingBytes.all`: the limit on unsent bytes in all mailboxes, so that many
/// stalled clients cannot exhaust memory. Above it, a connection is closed when new output takes
/// its mailbox beyond [`GUARANTEED_UNSENT_BYTES`].
pub const MAX_WAITING_BYTES_IN_ALL: i64 = 1 << 30;

/// The maximum total size of a connection's identities in bytes, by default. A digest user name can
/// have any length.
pub const MAX_IDENTITY_BYTES: usize = 1 << 20;

fn identity_usage(ids: &[Id<'_>]) -> u64 {
    let bytes: usize = ids.iter().map(|id| id.name().len()).sum();
    (ids.len()).max(bytes.div_ceil(MAX_IDENTITY_BYTES / MAX_IDENTITIES)) as u64
}

/// The opcode that counters show for a handshake.
pub const SESSION_OPENED: i32 = -10;

/// The opcode that counters show before the first request.
pub const NO_OPERATION: i32 = i32::MIN;

/// The opcode of a completed read barrier, which has no reply.
pub(crate) const READ_BARRIER: i32 = i32::MIN + 1;

/// How a connection ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CloseMode {
    /// After what is queued has been sent.
    Flush,
    /// At once.
    Now,
    /// At once, because unsent output exceeded a limit ([`ConnHandle::exceeded_limit`]).
    Overflow,
}

/// Counters of one connection.
pub struct ConnCounters {
    /// Frames received.
    pub received: AtomicU64,
    /// Frames sent.
    pub sent: AtomicU64,
    /// Writes and handshakes not answered yet.
    pub outstanding: AtomicU64,
    /// Session, 0 before the handshake is done.
    pub session: AtomicI64,
    /// Negotiated session timeout, ms.
    pub timeout_ms: AtomicI32,
    /// The last opcode; [`NO_OPERATION`] before the first request, 0 after a reset.
    pub last_op: AtomicI32,
    /// The last client-assigned xid; -1 after a reset.
    pub last_xid: AtomicI64,
    /// Last zxid sent; -1 after a reset.
    pub last_zxid: AtomicI64,
    /// Monotonic time of the last reply, ms.
    pub last_reply_ms: AtomicI64,
    /// Latency of the last request, ms.
    pub last_latency_ms: AtomicI64,
    /// Shortest latency, ms; `i64::MAX` after a reset.
    pub min_latency_ms: AtomicI64,
    /// Longest latency, ms.
    pub max_latency_ms: AtomicI64,
    /// Sum of latencies, ms.
    pub latency_sum_ms: AtomicI64,
    /// Number of latencies summed.
    pub latency_count: AtomicI64,
}

impl ConnCounters {
    /// The initial values differ from those after a reset, to match Java: a new connection shows
    /// `lop=null` and a minimum latency that stays 0.
    fn new() -> ConnCounters {
        ConnCounters {
            received: AtomicU64::new(0),
            sent: AtomicU64::new(0),
            outstanding: AtomicU64::new(0),
            session: AtomicI64::new(0),
            timeout_ms: AtomicI32::new(0),
            last_op: AtomicI32::new(NO_OPERATION),
            last_xid: AtomicI64::new(0),
            last_zxid: AtomicI64::new(0),
            last_reply_ms: AtomicI64::new(0),
            last_latency_ms: AtomicI64::new(0),
            min_latency_ms: AtomicI64::new(0),
            max_latency_ms: AtomicI64::new(0),
            latency_sum_ms: AtomicI64::new(0),
            latency_count: AtomicI64::new(0),
        }
    }

    /// Resets the counters, as `crst` does.
    pub fn reset(&self) {
        self.received.store(0, Ordering::Relaxed);
        self.sent.store(0, Ordering::Relaxed);
        self.last_op.store(0, Ordering::Relaxed);
        self.last_xid.store(-1, Ordering::Relaxed);
        self.last_zxid.store(-1, Ordering::Relaxed);
        self.last_reply_ms.store(0, Ordering::Relaxed);
        self.last_latency_ms.store(0, Ordering::Relaxed);
        self.min_latency_ms.store(i64::MAX, Ordering::Relaxed);
        self.max_latency_ms.store(0, Ordering::Relaxed);
        self.latency_sum_ms.store(0, Ordering::Relaxed);
        self.latency_count.store(0, Ordering::Relaxed);
    }

    /// Records an answered request. Only the connection writes these counters, so plain loads and
    /// stores suffice and the read path needs no locked instructions.
    pub(crate) fn answered(&self, answered: &CompletedRequest, now_ms: i64) {
        let CompletedRequest {
            op,
            xid,
            zxid,
            received_ms,
            bytes: _,
            is_measured: _,
        } = *answered;
        let latency_ms = (now_ms - received_ms).max(0);
        bump(&self.sent, 1);
        self.last_op.store(op, Ordering::Relaxed);
        // Negative xids are reserved for pings and other protocol messages.
        if xid >= 0 {
            self.last_xid.store(i64::from(xid), Ordering::Relaxed);
        }
        self.last_zxid.store(zxid, Ordering::Relaxed);
        self.last_reply_ms.store(now_ms, Ordering::Relaxed);
        self.last_latency_ms.store(latency_ms, Ordering::Relaxed);
        if latency_ms < self.min_latency_ms.load(Ordering::Relaxed) {
            self.min_latency_ms.store(latency_ms, Ordering::Relaxed);
        }
        if latency_ms > self.max_latency_ms.load(Ordering::Relaxed) {
            self.max_latency_ms.store(latency_ms, Ordering::Relaxed);
        }
        let sum = self.latency_sum_ms.load(Ordering::Relaxed);
        self.latency_sum_ms
            .store(sum + latency_ms, Ordering::Relaxed);
        let count = self.latency_count.load(Ordering::Relaxed);
        self.latency_count.store(count + 1, Ordering::Relaxed);
    }
}

pub(crate) fn bump(counter: &AtomicU64, by: u64) {
    counter.store(counter.load(Ordering::Relaxed) + by, Ordering::Relaxed);
}

impl ConnHandle {
    /// Creates the link of a newly accepted connection.
    pub fn new(
        id: ConnId,
        peer: SocketAddr,
        since_ms: i64,
        wake: Box<dyn ConnWaker>,
    ) -> ConnHandle {
        ConnHandle {
            id,
            peer,
            since_ms,
            is_secure: false,
            has_socket: false,
            mailbox: Mutex::default(),
            pending: AtomicBool::new(false),
            fenced: AtomicBool::new(false),
            caught_up: AtomicBool::new(false),
            identities: RwLock::new(Arc::from([crate::access::auth::ip_identity(peer.ip())])),
            budget: Arc::new(AtomicI64::new(MAX_WAITING_BYTES_IN_ALL)),
            account: Arc::default(),
            exceeded_limit: OnceLock::new(),
            wake,
            counters: ConnCounters::new(),
            meter: CostMeter::default(),
            rate: RequestRate::default(),
            is_keeper_client: AtomicBool::new(false),
            readable_region: AtomicU64::new(0),
            password_id: AtomicU64::new(0),
            trace: WriteTrace::default(),
            last_heard_ms: AtomicI64::new(since_ms),
            has_unnamed_login: AtomicBool::new(false),
            close_cause: OnceLock::new(),
        }
    }

    /// Marks a connection to a client port, as opposed to an in-process session.
    pub fn with_socket(mut self) -> ConnHandle {
        self.has_socket = true;
        self
    }

    /// See [`ConnHandle::with_socket`].
    pub fn has_socket(&self) -> bool {
        self.has_socket
    }

    /// Closes the connection at once. Its session can resume on any server.
    pub fn disconnect(&self) {
        self.close(CloseMode::Now);
        self.wake();
    }

    /// Like [`ConnHandle::disconnect`], with the cause for the session history.
    pub(crate) fn disconnect_for(&self, cause: CloseCause) {
        self.set_close_cause(cause);
        self.disconnect();
    }

    /// Says why the connection is about to be closed. Returns `false` if it already has a cause.
    pub fn set_close_cause(&self, cause: CloseCause) -> bool {
        self.close_cause.set(cause).is_ok()
    }

    #[inline]
    pub(crate) fn count_received(&self, frames: u64, now: ClockReading) {
        self.last_heard_ms.store(now.wall_ms, Ordering::Relaxed);
        let received = &self.counters.received;
        self.rate
            .observe(received.load(Ordering::Relaxed), now.mono_ms);
        bump(received, frames);
    }

    /// Whether the client has asked for ClickHouse Keeper's extensions.
    pub fn is_keeper_client(&self) -> bool {
        self.is_keeper_client.load(Ordering::Relaxed)
    }

    /// The rate of requests and pings in the 5 to 10 seconds before this monotonic time.
    pub fn requests_per_second(&self, now_ms: i64) -> u64 {
        self.rate
            .per_second(self.counters.received.load(Ordering::Relaxed), now_ms)
    }

    /// Sets whether the client connected to the TLS-only port.
    pub fn at_secure_port(mut self, is_secure: bool) -> ConnHandle {
        self.is_secure = is_secure;
        self
    }

    /// Charges the mailbox's bytes to `budget`, the budget that all connections share.
    pub fn with_memory_budget(mut self, budget: Arc<AtomicI64>) -> ConnHandle {
        self.budget = budget;
        self
    }

    /// Charges the connection to the account of its address.
    pub fn with_account(mut self, account: Arc<ClientUsage>) -> ConnHandle {
        self.account = account;
        self
    }

    /// The account of the connection's address.
    pub(crate) fn account(&self) -> &ClientUsage {
        &self.account
    }

    /// The limit that caused [`CloseMode::Overflow`].
    pub fn exceeded_limit(&self) -> Option<ExceededLimit> {
        self.exceeded_limit.get().copied()
    }

    /// The connection's current identities.
    pub fn identities(&self) -> Arc<[Id<'static>]> {
        self.identities.read().clone()
    }

    /// Adds identities, ignoring duplicates. Returns `false`, and adds none, if the result would
    /// exceed `maxIdentities`.
    pub fn add_identities(&self, ids: Vec<Id<'static>>) -> bool {
        let mut current = self.identities.write();
        let mut all = current.to_vec();
        for id in ids {
            if !all.contains(&id) {
                all.push(id);
            }
        }
        let few = identity_usage(&all) <= self.account.limits().identities.get();
        if few {
            *current = all.into();
        }
        few
    }

    /// The lowest `maxIdentities` that allows the connection's identities.
    pub(crate) fn identity_usage(&self) -> u64 {
        identity_usage(&self.identities.read())
    }

    /// Updates the mailbox, and returns whether the connection must be woken. That is unnecessary
    /// if the mailbox already had content. A close always needs a wake-up, because a connection
    /// that is blocked on sending checks for nothing else.
    pub fn post(&self, update: impl FnOnce(&mut Mailbox)) -> bool {
        self.post_with(None, update)
    }

    /// Like [`ConnHandle::post`], for shared events.
    pub(crate) fn post_events(&self, events: EventCursor) -> bool {
        self.post_with(Some(events), |_| {})
    }

    #[inline]
    fn post_with(&self, events: Option<EventCursor>, update: impl FnOnce(&mut Mailbox)) -> bool {
        let mailbox = &mut *self.mailbox.lock();
        let before = mailbox.frames.len();
        let events_before = mailbox.event_bytes;
        let is_over = mailbox.close.is_some();
        update(mailbox);
        if is_over {
            // Nothing is sent after a close.
            mailbox.frames.truncate(before);
            mailbox.event_bytes = events_before;
        }
        let bytes = mailbox.frames.len();
        let more = bytes as i64 - before as i64;
        let budget = self.budget.fetch_sub(more, Ordering::Relaxed) - more;
        let of_address = self.account.add(more);
        let mut added = more;
        if let Some(cursor) = events.filter(|_| !is_over) {
            added += cursor.bytes as i64;
            mailbox.shared_bytes += cursor.bytes;
            mailbox.shared.push(QueuedEvents {
                offset: bytes,
                earlier_event_bytes: mailbox.event_bytes,
                cursor,
            });
        }
        let waiting = bytes + mailbox.shared_bytes;
        let is_caught_up = self.caught_up.load(Ordering::Relaxed);
        let reached = self
            .account
            .exceeded_limit(waiting, added, of_address, budget, is_caught_up);
        if let Some(reached) = reached {
            let _ = self.exceeded_limit.set(reached);
        }
        // Dropping frames leaves a gap in the stream, so the connection must end without sending
        // more. This overrides an earlier request to flush.
        if reached.is_some() || mailbox.close == Some(CloseMode::Overflow) {
            self.release(bytes);
            (mailbox.shared, mailbox.shared_bytes) = (Vec::new(), 0);
            mailbox.frames = Vec::new();
            mailbox.event_bytes = 0;
            mailbox.close = Some(CloseMode::Overflow);
        }
        // `pending` changes only under the mailbox lock, so exactly one caller wakes the
        // connection.
        let waits = self.pending.load(Ordering::Relaxed);
        self.pending.store(true, Ordering::Release);
        !waits || mailbox.close.is_some()
    }

    /// Records whether the socket has accepted all collected output. While it has, a full mailbox
    /// shows a burst of events and not a slow client, so `waitingBytes.session` does not apply. The
    /// limits per address and in total always do.
    pub(crate) fn set_caught_up(&self, is_caught_up: bool) {
        self.caught_up.store(is_caught_up, Ordering::Relaxed);
    }

    /// Returns `bytes` to the server-wide budget and to the address's account.
    fn release(&self, bytes: usize) {
        let bytes = bytes as i64;
        self.budget.fetch_add(bytes, Ordering::Relaxed);
        self.account.add(-bytes);
    }

    /// The unsent bytes in the mailbox. The driver polls this while the client is not reading.
    pub fn waiting(&self) -> usize {
        let mailbox = self.mailbox.lock();
        mailbox.frames.len() + mailbox.shared_bytes + mailbox.burst_bytes
    }

    /// Records that the connection has sent the shared events that it collected.
    pub(crate) fn end_burst(&self) {
        self.mailbox.lock().burst_bytes = 0;
    }

    /// Whether the mailbox holds no reply and no close.
    pub fn has_only_events(&self) -> bool {
        self.peek(|mailbox| {
            mailbox.close.is_none()
                && mailbox.answered.first.is_none()
                && mailbox.frames.len() == mailbox.event_bytes
        })
    }

    /// The number of replies in the mailbox.
    pub(crate) fn answers(&self) -> u64 {
        if !self.has_pending_output() {
            return 0;
        }
        let mailbox = self.mailbox.lock();
        let answers = mailbox.answered.parts().map(<[CompletedRequest]>::len);
        answers.iter().sum::<usize>() as u64
    }

    /// Whether the connection must close without sending its output. The driver polls this while
    /// the client is not reading.
    pub fn ends_now(&self) -> bool {
        self.pending.load(Ordering::Acquire)
            && matches!(
                self.mailbox.lock().close,
                Some(CloseMode::Now | CloseMode::Overflow)
            )
    }

    /// Wakes the driver of the connection.
    pub fn wake(&self) {
        self.wake.wake();
    }

    /// Requests a close. The caller must wake the connection. An earlier close request takes
    /// precedence.
    pub fn close(&self, how: CloseMode) {
        self.post(|mailbox| {
            mailbox.close.get_or_insert(how);
        });
    }

    /// Makes the core drop the writes that this connection still submits.
    pub(crate) fn fence(&self) {
        self.fenced.store(true, Ordering::Relaxed);
    }

    /// Whether the session has moved to another connection, or the term in which this connection
    /// was served has ended. Closing alone is not enough, because the connection may have submitted
    /// a write before it saw the close.
    pub fn is_fenced(&self) -> bool {
        self.fenced.load(Ordering::Relaxed)
    }

    /// Whether the mailbox has content.
    pub fn has_pending_output(&self) -> bool {
        self.pending.load(Ordering::Acquire)
    }

    /// Inspects the mailbox without emptying it.
    pub(crate) fn peek<T>(&self, inspect: impl FnOnce(&Mailbox) -> T) -> T {
        inspect(&self.mailbox.lock())
    }

    /// Empties the mailbox.
    pub(crate) fn collect(&self) -> Option<Mailbox> {
        if !self.pending.load(Ordering::Acquire) {
            return None;
        }
        let mut mailbox = self.mailbox.lock();
        // Cleared under the lock, so a concurrent post is either taken here or triggers a wake-up.
        self.pending.store(false, Ordering::Relaxed);
        let taken = std::mem::take(&mut *mailbox);
        self.release(taken.frames.len());
        mailbox.burst_bytes = taken.shared_bytes;
        Some(taken)
    }

    /// Identifies the hash with which a client has logged in through SASL, or is 0.
    pub fn password_id(&self) -> u64 {
        self.password_id.load(Ordering::Relaxed)
    }

    /// The number of watch events that wait in the mailbox.
    pub fn pending_events(&self) -> u64 {
        self.peek(|mailbox| mailbox.events)
    }
}

impl Drop for ConnHandle {
    fn drop(&mut self) {
        // Output that was never collected is still charged to the shared budget.
        let left = self.mailbox.get_mut().frames.len();
        self.release(left);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_config::ClientLimits;

    struct NoopWake;

    impl ConnWaker for NoopWake {
        fn wake(&self) {}
    }

    fn handle() -> ConnHandle {
        ConnHandle::new(1, ([127, 0, 0, 1], 1).into(), 0, Box::new(NoopWake))
    }

    #[test]
    fn only_the_first_post_wakes() {
        let handle = handle();
        assert!(handle.post(|mailbox| mailbox.events += 1));
        assert!(!handle.post(|mailbox| mailbox.events += 1));
        assert_eq!(handle.collect().unwrap().events, 2);
        assert!(handle.post(|mailbox| mailbox.events += 1));
        assert!(handle.post(|mailbox| mailbox.close = Some(CloseMode::Now)));
    }

    #[test]
    fn total_unsent_output_is_bounded() {
        let limit = 1 << 20;
        let budget = Arc::new(AtomicI64::new(limit));
        let stalled = handle().with_memory_budget(budget.clone());
        let reading = handle().with_memory_budget(budget.clone());
        let post = |handle: &ConnHandle, bytes: usize| {
            handle.post(|mailbox| mailbox.frames.resize(mailbox.frames.len() + bytes, 7));
        };
        post(&stalled, GUARANTEED_UNSENT_BYTES);
        post(&reading, 1000);
        // Simulate other connections using up the rest of the budget.
        budget.fetch_sub(limit, Ordering::Relaxed);
        post(&reading, 1000);
        assert!(!reading.ends_now() && !stalled.ends_now());
        post(&stalled, 1);
        assert!(stalled.ends_now() && !reading.ends_now());
        assert_eq!(stalled.exceeded_limit().unwrap().key, "waitingBytes.all");
        budget.fetch_add(limit, Ordering::Relaxed);
        assert_eq!(budget.load(Ordering::Relaxed), limit - 2000);
        assert_eq!((reading.waiting(), stalled.waiting()), (2000, 0));
        assert_eq!(reading.collect().unwrap().frames.len(), 2000);
        assert_eq!(budget.load(Ordering::Relaxed), limit);
        post(&reading, 30);
        drop(reading);
        assert_eq!(budget.load(Ordering::Relaxed), limit);
    }

    #[test]
    fn unsent_output_per_address_is_bounded() {
        let limits = ClientLimits {
            address_bytes: 1 << 20,
            ..ClientLimits::default()
        };
        let account = Arc::new(ClientUsage::new(limits));
        let [stalled, reading] = [(); 2].map(|()| handle().with_account(account.clone()));
        let post = |handle: &ConnHandle, bytes: usize| {
            handle.post(|mailbox| mailbox.frames.resize(mailbox.frames.len() + bytes, 7));
        };
        post(&reading, GUARANTEED_UNSENT_BYTES);
        post(&stalled, (1 << 20) - GUARANTEED_UNSENT_BYTES);
        assert!(!stalled.ends_now());
        post(&stalled, 1);
        assert!(stalled.ends_now() && !reading.ends_now());
        let reached = stalled.exceeded_limit().unwrap();
        assert_eq!(
            (reached.key, reached.limit),
            ("waitingBytes.address", 1 << 20)
        );
        assert_eq!(account.add(0), GUARANTEED_UNSENT_BYTES as i64);
        drop(reading);
        assert_eq!(account.add(0), 0);
    }

    #[test]
    fn identities_are_bounded() {
        let handle = handle();
        let id = |number: usize| {
            vec![crate::access::auth::ip_identity(
                [10, 0, 1, number as u8].into(),
            )]
        };
        for number in 1..MAX_IDENTITIES {
            assert!(handle.add_identities(id(number)));
        }
        assert_eq!(handle.identities().len(), MAX_IDENTITIES);
        assert!(handle.add_identities(id(1)), "it has that one");
        assert!(!handle.add_identities(id(0)));
        assert_eq!(handle.identities().len(), MAX_IDENTITIES);
    }

    #[test]
    fn unsent_output_per_connection_is_bounded() {
        let handle = ConnHandle::new(1, ([127, 0, 0, 1], 1).into(), 0, Box::new(NoopWake));
        let event = [7; 4096];
        for _ in 0..MAX_WAITING_BYTES / event.len() {
            handle.post(|mailbox| mailbox.frames.extend_from_slice(&event));
        }
        assert!(!handle.ends_now());
        for _ in 0..3 {
            handle.post(|mailbox| mailbox.frames.extend_from_slice(&event));
            assert!(handle.ends_now());
        }
        assert_eq!(handle.exceeded_limit().unwrap().key, "waitingBytes.session");
        let left = handle.collect().unwrap();
        assert_eq!(left.close, Some(CloseMode::Overflow));
        assert_eq!(left.frames.capacity(), 0);
    }

    #[test]
    fn nothing_is_sent_after_a_close() {
        let handle = handle();
        handle.post(|mailbox| mailbox.frames.push(1));
        handle.close(CloseMode::Flush);
        handle.post(|mailbox| mailbox.frames.push(2));
        assert_eq!(handle.collect().unwrap().frames, [1]);
    }

    #[test]
    fn an_orderly_close_flushes_output() {
        let handle = ConnHandle::new(1, ([127, 0, 0, 1], 1).into(), 0, Box::new(NoopWake));
        handle.close(CloseMode::Flush);
        assert!(!handle.ends_now());
        let handle = ConnHandle::new(1, ([127, 0, 0, 1], 1).into(), 0, Box::new(NoopWake));
        handle.close(CloseMode::Now);
        assert!(handle.ends_now());
    }
}
