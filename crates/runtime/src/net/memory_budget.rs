//! Enforces the memory budget that all clients share for unsent replies, unsent events and large
//! requests.
//!
//! Small requests are served normally even when the budget is exhausted. Large replies and large
//! requests wait in FIFO queues, and a client that stalls while others wait is disconnected.
//!
//! A turn is granted to the head of the queue even if that task is not polling for it. A connection
//! that blocks on something else, such as an event that its client does not read, must therefore
//! call [`ConnectionBudget::leave_line`] and queue again later.

use crate::resources::memory_limit;
use std::collections::VecDeque;
use std::future::{Future, pending};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Mutex, MutexGuard, Notify, Semaphore, SemaphorePermit};
use tokio::time::{Instant, Sleep, sleep_until};
use zooid_config::{ClientLimits, Config};
use zooid_node::conn::ConnFlow;
use zooid_node::{Conn, ServerState};

/// A request is large if it is still incomplete after this many bytes.
pub const LARGE_REQUEST_BYTES: usize = ConnFlow::LARGE_REQUEST_BYTES;

/// A client that holds no more than this many bytes is never disconnected for stalling.
const STALL_EXEMPT_BYTES: usize = 4 << 10;

/// How long a client may stall while others wait. Each disconnect halves the timeout, so that many
/// stalled clients cannot block the queue for long.
const MAX_STALL_TIMEOUT: Duration = Duration::from_secs(5);
const MIN_STALL_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a client may stall while the process's memory is exhausted.
const EXHAUSTED_STALL_TIMEOUT: Duration = Duration::from_millis(100);

/// The number of bytes that counts as progress.
const MIN_PROGRESS_BYTES: usize = 16 << 10;

/// How often to poll for free budget.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Divides the client memory limit to give the budget for requests. A request is in memory several
/// times: as received, as a transaction, in the log and in the tree.
const REQUEST_BUDGET_DIVISOR: u64 = 4;

/// Bytes for each permit of the semaphore.
const BYTES_PER_PERMIT: u64 = 1024;

/// Returns the client limits, capped to this machine's memory.
pub fn limits(config: &Config) -> ClientLimits {
    let limits = config.settings.client_limits.clone();
    limits.within(memory_limit::at_most(usize::MAX, 4) as u64)
}

/// The memory budget that all clients share.
pub struct MemoryBudget {
    shared: Arc<ServerState>,
    bytes: AtomicI64,
    /// Notified at each measurement that finds both this budget and the process's memory exhausted.
    exhausted: Notify,
    /// The holder of this lock produces the next large reply.
    reply_queue: Mutex<()>,
    requests: Semaphore,
    permits: parking_lot::Mutex<RequestPermits>,
    /// The stall timeouts for reading replies and for sending requests.
    stall_timeouts: [StallTimeout; 2],
}

/// The size of the semaphore for large requests.
#[derive(Default)]
struct RequestPermits {
    /// The permits that exist. After a reload, this exceeds `limit` until permits are returned.
    total: usize,
    limit: u32,
    /// The largest request so far. It may still be queued, and fewer permits would never serve it.
    largest: u32,
}

impl RequestPermits {
    fn resize(&mut self, semaphore: &Semaphore) {
        let wanted = self.limit.max(self.largest) as usize;
        if wanted > self.total {
            semaphore.add_permits(wanted - self.total);
            self.total = wanted;
        } else if wanted < self.total {
            self.total -= semaphore.forget_permits(self.total - wanted);
        }
    }
}

/// A permit that a connection has waited for.
pub enum MemoryPermit<'r> {
    /// Allows producing one large reply.
    Reply(MutexGuard<'r, ()>),
    /// Allows receiving one large request.
    Request(SemaphorePermit<'r>),
}

impl MemoryBudget {
    /// Creates an unused budget.
    pub fn new(config: &Config, shared: Arc<ServerState>) -> MemoryBudget {
        shared.output_budget.store(0, Ordering::Relaxed);
        let budget = MemoryBudget {
            shared,
            bytes: AtomicI64::new(0),
            exhausted: Notify::new(),
            reply_queue: Mutex::new(()),
            requests: Semaphore::new(0),
            permits: parking_lot::Mutex::default(),
            stall_timeouts: Default::default(),
        };
        budget.configure(config);
        budget
    }

    /// Applies the client limits of `config` to this budget and to all connections.
    pub(crate) fn configure(&self, config: &Config) {
        let scaled = limits(config);
        let tree_memory = memory_limit::for_tree_and_watches(config);
        self.shared
            .client_limits
            .configure(config, &scaled, tree_memory);
        let bytes = i64::try_from(scaled.all_bytes).unwrap_or(i64::MAX);
        let mut permits = self.permits.lock();
        let before =
            self.bytes.swap(bytes, Ordering::Relaxed) - self.withheld().swap(0, Ordering::Relaxed);
        self.free().fetch_add(bytes - before, Ordering::Relaxed);
        let units = scaled.all_bytes / REQUEST_BUDGET_DIVISOR / BYTES_PER_PERMIT;
        permits.limit = u32::try_from(units).unwrap_or(u32::MAX);
        permits.resize(&self.requests);
    }

    /// Limits replies and events to the `bytes` that fit in the measured memory.
    pub(crate) fn set_measured(&self, bytes: i64, is_exhausted: bool) {
        let _permits = self.permits.lock();
        let withheld = (self.bytes.load(Ordering::Relaxed) - bytes).max(0);
        let before = self.withheld().swap(withheld, Ordering::Relaxed);
        self.free().fetch_add(before - withheld, Ordering::Relaxed);
        if is_exhausted && self.is_full() {
            self.exhausted.notify_waiters();
        }
    }

    /// Whether the budget is exhausted, so that large replies must queue.
    pub fn is_full(&self) -> bool {
        self.free().load(Ordering::Relaxed) < 0
    }

    /// It changes under the lock of `permits`, as `bytes` does.
    fn withheld(&self) -> &AtomicI64 {
        &self.shared.client_limits.withheld_bytes
    }

    fn free(&self) -> &AtomicI64 {
        &self.shared.output_budget
    }

    /// Returns `(used, limit)` in bytes, first for replies and events, then for large requests.
    pub fn sums(&self) -> [(i64, i64); 2] {
        let unit = BYTES_PER_PERMIT as i64;
        let permits = self.permits.lock();
        let requests = permits.total as i64 * unit;
        let free = self.requests.available_permits() as i64 * unit;
        let left = self.free().load(Ordering::Relaxed);
        let bytes = self.bytes.load(Ordering::Relaxed) - self.withheld().load(Ordering::Relaxed);
        [(bytes - left, bytes), (requests - free, requests)]
    }

    /// Waits until the budget is no longer exhausted. The reply may then exceed what is free.
    pub async fn for_reply(&self) -> MemoryPermit<'_> {
        // The lock is fair and is held while polling, so only the head of the queue polls and no
        // later waiter can overtake it.
        let turn = self.reply_queue.lock().await;
        while self.is_full() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        MemoryPermit::Reply(turn)
    }

    /// Waits for budget for a request of `bytes`. A request larger than the budget takes all of it.
    pub async fn for_request(&self, bytes: usize) -> MemoryPermit<'_> {
        let units = u32::try_from(bytes as u64 / BYTES_PER_PERMIT + 1).unwrap_or(u32::MAX);
        let units = {
            let mut permits = self.permits.lock();
            let units = units.min(permits.limit);
            permits.largest = permits.largest.max(units);
            permits.resize(&self.requests);
            units
        };
        if let Ok(permit) = self.requests.try_acquire_many(units) {
            self.stall_timeouts[SENDING].reset_to_max();
            return MemoryPermit::Request(permit);
        }
        let permit = self.requests.acquire_many(units).await;
        MemoryPermit::Request(permit.expect("the semaphore is never closed"))
    }

    /// Whether other clients are waiting to send a large request.
    fn has_waiters(&self) -> bool {
        // A queued waiter has already been assigned all available permits.
        self.requests.available_permits() == 0
    }

    /// Charges output to the budget until the returned guard is dropped.
    pub fn hold(&self, bytes: usize) -> ChargedOutput<'_> {
        let bytes = bytes as i64;
        self.free().fetch_sub(bytes, Ordering::Relaxed);
        ChargedOutput {
            budget: self,
            bytes,
        }
    }
}

/// The part of the budget that one connection holds or waits for.
pub struct ConnectionBudget<'r> {
    pub(crate) budget: &'r MemoryBudget,
    pub(crate) waits: Option<Pin<Box<dyn Future<Output = MemoryPermit<'r>> + Send + 'r>>>,
    pub(crate) reply: Option<MutexGuard<'r, ()>>,
    /// The permits of unanswered large requests, each with the connection's write count up to that
    /// request.
    requests: VecDeque<(u64, SemaphorePermit<'r>)>,
    /// The large request being received.
    pub(crate) partial_request: Option<PartialRequest<'r>>,
}

/// A partially received large request.
pub(crate) struct PartialRequest<'r> {
    permit: SemaphorePermit<'r>,
    progress: TransferProgress,
    /// Fires when the client's progress is next checked.
    end: Pin<Box<Sleep>>,
}

impl<'r> ConnectionBudget<'r> {
    /// Creates a share that holds nothing.
    pub fn new(budget: &'r MemoryBudget) -> ConnectionBudget<'r> {
        ConnectionBudget {
            budget,
            waits: None,
            reply: None,
            requests: VecDeque::new(),
            partial_request: None,
        }
    }

    /// Joins the queue for a large reply, or for a request of `request_bytes`, unless it has already.
    pub(crate) fn join_queue(&mut self, request_bytes: Option<usize>) {
        self.waits.get_or_insert_with(|| match request_bytes {
            Some(bytes) => Box::pin(self.budget.for_request(bytes)),
            None => Box::pin(self.budget.for_reply()),
        });
    }

    /// Waits for the permit that the connection has queued for. `received` bytes of its next request
    /// have arrived. Cancelling this keeps the position in the queue.
    pub(crate) async fn granted(&mut self, received: usize) {
        let Some(waits) = &mut self.waits else { return };
        match waits.await {
            MemoryPermit::Reply(turn) => self.reply = Some(turn),
            MemoryPermit::Request(permit) => {
                let progress = TransferProgress::of_sending(received);
                let end = Box::pin(sleep_until(progress.end(self.budget)));
                self.partial_request = Some(PartialRequest {
                    permit,
                    progress,
                    end,
                });
            }
        }
        self.waits = None;
    }

    /// Passes the turn for a large reply on, if this connection has it.
    pub(crate) fn end_turn(&mut self) {
        self.reply = None;
    }

    /// Records that `consumed` bytes of input were processed.
    pub fn record_consumed(&mut self, consumed: usize, conn: &Conn) {
        if consumed > 0
            && let Some(arriving) = self.partial_request.take()
        {
            // The permit outlives the read, because the request stays in memory until it is
            // answered.
            self.requests.push_back((conn.writes(), arriving.permit));
        }
        self.release_answered(conn);
    }

    /// Releases the permits of large requests that have been answered.
    pub fn release_answered(&mut self, conn: &Conn) {
        while let Some((writes, _)) = self.requests.front()
            && *writes <= conn.answered_writes()
        {
            self.requests.pop_front();
        }
    }

    /// Leaves the wait queue. Call this before blocking elsewhere, or an unpolled turn would block
    /// the queue.
    pub fn leave_line(&mut self) {
        self.waits = None;
    }

    /// Whether a partially received request holds permits that other clients are waiting for.
    pub fn blocks_others(&self) -> bool {
        self.partial_request.is_some() && self.budget.has_waiters()
    }

    /// Records how many bytes of the next request have arrived.
    pub fn has_received(&mut self, bytes: usize) {
        if let Some(PartialRequest { progress, end, .. }) = &mut self.partial_request {
            progress.record_progress(bytes);
            end.as_mut().reset(progress.end(self.budget));
        }
    }

    /// Completes when the client stalls in a large request while others are waiting.
    pub async fn request_stalled(&mut self, bytes: usize) {
        loop {
            let Some(PartialRequest { progress, end, .. }) = &mut self.partial_request else {
                return pending().await;
            };
            end.as_mut().await;
            if progress.is_too_slow(bytes, self.budget) {
                return;
            }
            end.as_mut().reset(progress.end(self.budget));
        }
    }
}

/// Output charged to the budget. The full amount stays charged until the last byte is sent.
pub struct ChargedOutput<'r> {
    budget: &'r MemoryBudget,
    bytes: i64,
}

impl ChargedOutput<'_> {
    /// Completes if the client stalls while the process cannot afford to wait for it.
    pub(crate) async fn evicted(&self, pace: &TransferProgress) {
        loop {
            self.budget.exhausted.notified().await;
            if self.bytes > STALL_EXEMPT_BYTES as i64
                && pace.since.elapsed() >= EXHAUSTED_STALL_TIMEOUT
            {
                return;
            }
        }
    }

    /// Whether to disconnect the client, checked at [`TransferProgress::end`]. `more` bytes are queued after
    /// this output.
    pub fn is_read_too_slowly(&self, pace: &mut TransferProgress, more: usize) -> bool {
        let bytes = usize::try_from(self.bytes).unwrap_or(0);
        pace.is_too_slow(bytes + more, self.budget)
    }
}

impl Drop for ChargedOutput<'_> {
    fn drop(&mut self) {
        let free = self.budget.free();
        let left = free.fetch_add(self.bytes, Ordering::Relaxed) + self.bytes;
        // No connection is waiting, so restore the full stall timeout.
        if left > 0 && self.budget.reply_queue.try_lock().is_ok() {
            self.budget.stall_timeouts[READING].reset_to_max();
        }
    }
}

const READING: usize = 0;
const SENDING: usize = 1;

/// The current stall timeout, in milliseconds.
struct StallTimeout(AtomicU64);

impl Default for StallTimeout {
    fn default() -> StallTimeout {
        StallTimeout(AtomicU64::new(MAX_STALL_TIMEOUT.as_millis() as u64))
    }
}

impl StallTimeout {
    fn now(&self) -> Duration {
        Duration::from_millis(self.0.load(Ordering::Relaxed))
    }

    fn lose(&self) {
        let less = (self.now() / 2).max(MIN_STALL_TIMEOUT);
        self.0.store(less.as_millis() as u64, Ordering::Relaxed);
    }

    fn reset_to_max(&self) {
        let all = MAX_STALL_TIMEOUT.as_millis() as u64;
        self.0.store(all, Ordering::Relaxed);
    }
}

/// Tracks a client's progress in reading a reply or sending a request.
pub struct TransferProgress {
    side: usize,
    since: Instant,
    bytes: usize,
}

impl TransferProgress {
    /// Starts tracking a client that has `left` bytes to read.
    pub fn for_reply(left: usize) -> TransferProgress {
        TransferProgress::new(READING, left)
    }

    /// Starts tracking a client that has sent `bytes`.
    pub fn of_sending(bytes: usize) -> TransferProgress {
        TransferProgress::new(SENDING, bytes)
    }

    fn new(side: usize, bytes: usize) -> TransferProgress {
        TransferProgress {
            side,
            since: Instant::now(),
            bytes,
        }
    }

    /// Records the current number of bytes left to read, or sent.
    pub fn record_progress(&mut self, bytes: usize) {
        if self.bytes.abs_diff(bytes) >= MIN_PROGRESS_BYTES {
            *self = TransferProgress::new(self.side, bytes);
        }
    }

    /// Returns the deadline for the next progress.
    pub fn end(&self, room: &MemoryBudget) -> Instant {
        self.since + room.stall_timeouts[self.side].now()
    }

    /// Whether to disconnect the client, checked at [`TransferProgress::end`]. `bytes` is the memory that it
    /// holds.
    fn is_too_slow(&mut self, bytes: usize, room: &MemoryBudget) -> bool {
        *self = TransferProgress::new(self.side, self.bytes);
        let others_wait = match self.side {
            READING => room.is_full() || room.reply_queue.try_lock().is_err(),
            _ => room.has_waiters(),
        };
        let is_too_slow = others_wait && bytes > STALL_EXEMPT_BYTES;
        if is_too_slow {
            room.stall_timeouts[self.side].lose();
        }
        is_too_slow
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::testing::server;
    use std::pin::pin;
    use std::task::{Context, Waker};

    fn waits(turn: Pin<&mut impl Future>) -> bool {
        turn.poll(&mut Context::from_waker(Waker::noop()))
            .is_pending()
    }

    #[tokio::test]
    async fn large_replies_are_built_one_at_a_time_within_the_budget() {
        let server = server(&[]);
        let room = &server.memory_budget;
        let [(used, all), _] = room.sums();
        assert_eq!(used, 0);
        let held = room.hold(all as usize + 1);
        assert!(room.is_full());
        let mut first = pin!(room.for_reply());
        let mut second = pin!(room.for_reply());
        assert!(waits(first.as_mut()) && waits(second.as_mut()));
        drop(held);
        let turn = first.await;
        assert!(waits(second.as_mut()), "the first has not made its reply");
        drop(turn);
        second.await;
        assert_eq!(room.sums()[0], (0, all));
    }

    #[tokio::test]
    async fn a_request_larger_than_the_budget_takes_all_of_it() {
        let server = server(&[]);
        let room = &server.memory_budget;
        let [_, (_, all)] = room.sums();
        let long = room.for_request(2 * all as usize).await;
        assert_eq!(room.sums()[1], (all, all));
        let mut next = pin!(room.for_request(1));
        assert!(waits(next.as_mut()));
        drop(long);
        next.await;
        assert_eq!(room.sums()[1], (0, all));
    }

    #[tokio::test]
    async fn a_reload_resizes_the_budget_while_it_is_in_use() {
        let server = server(&[]);
        let (room, mut config) = (&server.memory_budget, Config::clone(&server.config()));
        let mut resize = |bytes| {
            let limits = &mut config.settings.client_limits;
            (limits.all_bytes, limits.all_bytes_is_set) = (bytes, true);
            room.configure(&config);
        };
        resize(8 << 20);
        let _output = room.hold(6 << 20);
        let first = room.for_request(3 << 19).await;
        let mut second = pin!(room.for_request(1 << 20));
        assert!(waits(second.as_mut()) && !room.is_full());
        resize(1 << 20);
        assert!(room.is_full());
        // The queued request is larger than the new budget.
        drop(first);
        assert!(!waits(second.as_mut()));
        resize(64 << 20);
        assert_eq!(room.sums(), [(6 << 20, 64 << 20), (0, 16 << 20)]);
    }

    #[tokio::test]
    async fn a_partly_sent_reply_is_charged_in_full() {
        let server = server(&[]);
        let room = &server.memory_budget;
        let _others = room.hold(room.sums()[0].1 as usize + 1);
        for (reply, is_in_the_way) in [(135_000, true), (1500, false)] {
            let held = room.hold(reply);
            let mut pace = TransferProgress::for_reply(1500);
            assert_eq!(held.is_read_too_slowly(&mut pace, 0), is_in_the_way);
        }
    }
}
