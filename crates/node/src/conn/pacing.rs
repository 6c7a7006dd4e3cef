//! Charges a connection for its requests, and delays them for a rate limit, a read permit or the
//! write window.
//!
//! A delayed request stays at the start of the input, so the session's order is unaffected. The C
//! client sends no pings while it waits, and disconnects after two thirds of its session timeout
//! without a reply. No request is therefore delayed for more than one third.

use super::{Conn, DriverAction, ReceiveContext, State};
use crate::clients::handle::{CompletedRequest, SESSION_OPENED};
use crate::clients::scheduler::{READ_SLICE, Ticket};
use crate::metrics::cost::{Cost, RateLimit};
use crate::time::ClockReading;
use std::sync::Arc;
use zooid_proto::client::{MultiHeader, RequestHeader};
use zooid_proto::{Jute, OpClass, OpCode, Reader};
use zooid_tree::NodeRef;

/// A connection may have writes of this cost in flight outside the window. It spares a pipeline of 16
/// small writes the window's lock.
const WRITE_ALLOWANCE: Cost = Cost::REQUEST.times(20);

/// Pipelined writes take up to this share of the window in one turn, so that they stay batched.
const WRITE_QUANTUM: Cost = Cost::REQUEST.times(64);

/// Events count this many times in the window, because the other members have watchers too.
const FAN_OUT_WEIGHT: usize = 3;

/// A pipeline looks up the watchers of one in this many writes.
const FAN_OUT_CHECK_INTERVAL: usize = 20;

/// The expected cost of each child in a listing.
const LISTED_CHILD: Cost = Cost::of_bytes(20);

/// A listing of this many children needs a permit.
const MIN_PERMIT_CHILDREN: usize = 512;

/// The longest delay of one request is the session timeout divided by this.
const DELAYS_PER_TIMEOUT: i64 = 3;

/// Pings overtake delayed requests once these have blocked the input for the session timeout divided
/// by this. kazoo waits for less than a quarter of a short timeout for the reply to a ping.
const BACKLOGS_PER_TIMEOUT: i64 = 8;

/// The scheduling state of one connection.
#[derive(Default)]
pub(super) struct Pacing {
    /// Between calls of [`Conn::handle_input`], only a delayed request has a ticket.
    read_ticket: Option<Ticket>,
    write_ticket: Option<Ticket>,
    /// The cost of the most expensive recent slice of reads. It halves with each later one.
    recent_reads: Cost,
    /// The expected cost of the events of one write.
    fan_out_per_write: Cost,
    /// The meter's fan-out at the last reply.
    fan_out_seen: Cost,
    /// If the oldest unanswered request is small and found the member idle, the count of write tickets at that time.
    found_idle: Option<u64>,
    rate_limits: Vec<Arc<RateLimit>>,
    /// When the rate limits allow the next request, monotonic ms.
    throttled_until_ms: Option<i64>,
    /// While the next request is delayed, the time up to which the meter has the wait, monotonic ms.
    delay_recorded_ms: Option<i64>,
    /// When the next request runs without its turn, monotonic ms. Its first delay sets this.
    deadline_ms: Option<i64>,
    /// When pings begin to overtake, monotonic ms. The first delay since the input ran out sets this.
    read_ahead_ms: Option<i64>,
}

impl Pacing {
    /// Gives up the tickets, which block other connections unless they are used promptly.
    #[inline]
    pub(super) fn leave_queues(&mut self) {
        (self.read_ticket, self.write_ticket) = (None, None);
    }

    fn is_overdue(&self, now: ClockReading) -> bool {
        self.deadline_ms.is_some_and(|ms| now.mono_ms >= ms)
    }

    /// Whether the next request is delayed, and the input after it is searched for pings.
    #[inline]
    pub(super) fn reads_ahead(&self) -> bool {
        (self.delay_recorded_ms.zip(self.read_ahead_ms)).is_some_and(|(now_ms, ms)| now_ms >= ms)
    }

    pub(super) fn record_idle_member(&mut self, request_bytes: u32, write_tickets: u64) {
        self.found_idle =
            (Cost::of_request(request_bytes as usize) <= WRITE_ALLOWANCE).then_some(write_tickets);
    }
}

impl Conn {
    /// While a request is delayed, the monotonic time in ms at which [`DriverAction::Wait`] ends even
    /// without a wake-up. The driver should let other connections run before it calls again.
    #[inline]
    pub fn resume_ms(&self) -> Option<i64> {
        let pacing = &self.pacing;
        let now_ms = pacing.delay_recorded_ms?;
        // No request is handled during a burst, so the end of its throttling would not end the wait.
        let throttled_ms = (pacing.throttled_until_ms)
            .filter(|_| self.burst.is_none())
            .map(|ms| ms.min(self.limits.next_check_ms(now_ms)));
        let read_ahead_ms = pacing.read_ahead_ms.filter(|ms| *ms > now_ms);
        let times = [pacing.deadline_ms, throttled_ms, read_ahead_ms];
        times.into_iter().flatten().min()
    }

    /// Charges the connection for a request that it has answered or submitted.
    #[inline]
    pub(super) fn charge(&mut self, cost: Cost, batch: &mut ReceiveContext<'_>) {
        batch.cost += cost;
        self.handle.meter.charge_request(cost);
        if !self.pacing.rate_limits.is_empty() {
            self.charge_rate_limits(cost, batch.now);
        }
    }

    #[cold]
    fn charge_rate_limits(&mut self, cost: Cost, now: ClockReading) {
        let limits = self.pacing.rate_limits.iter();
        self.pacing.throttled_until_ms = limits.map(|limit| limit.charge(cost, now.mono_ms)).max();
    }

    /// Whether a rate limit delays the next request. This needs only its header, so a large request
    /// waits before it takes memory.
    #[inline]
    pub(super) fn is_throttled(&mut self, batch: &mut ReceiveContext<'_>) -> bool {
        if let Some(limits) = self.handle.meter.new_rate_limits() {
            self.pacing.rate_limits = limits;
            // A new connection queues behind the others, so reconnecting gains nothing.
            self.charge_rate_limits(Cost::ZERO, batch.now);
        }
        (self.pacing.throttled_until_ms).is_some_and(|until_ms| self.throttle(until_ms, batch))
    }

    #[cold]
    fn throttle(&mut self, until_ms: i64, batch: &mut ReceiveContext<'_>) -> bool {
        use OpCode::{Auth, CloseSession, Ping, Sasl};
        // An overdue request is still charged, so the following ones repay the debt.
        if batch.now.mono_ms >= until_ms || self.pacing.is_overdue(batch.now) {
            self.pacing.throttled_until_ms = None;
            return false;
        }
        let frame = batch.input.get(batch.consumed + 4..).unwrap_or_default();
        let header = RequestHeader::read(&mut Reader::of_request(frame));
        let is_free = |op| {
            matches!(
                OpCode::from_i32(op),
                Some(Ping | Auth | Sasl | CloseSession)
            )
        };
        if !matches!(self.state, State::Open(_)) || !header.is_ok_and(|it| !is_free(it.op)) {
            return false;
        }
        self.pacing.leave_queues();
        self.delay(batch);
        true
    }

    /// Whether a read may run now. It needs a permit if its reply is long, or it follows expensive
    /// reads. The caller holds the tree's read lock.
    #[inline]
    pub(super) fn admit_read(
        &mut self,
        code: i32,
        body: &[u8],
        batch: &mut ReceiveContext<'_>,
    ) -> bool {
        let mut expected = self.pacing.recent_reads;
        // Otherwise all watchers of a large directory or node would read it at once.
        if code == OpCode::GetChildren.code() || code == OpCode::GetChildren2.code() {
            let children = target(body, batch).map_or(0, |node| node.child_count());
            expected = expected.max(LISTED_CHILD.times(children));
            if children >= MIN_PERMIT_CHILDREN {
                expected = expected.max(READ_SLICE);
            }
        } else if code == OpCode::GetData.code() && batch.read_cost == Cost::ZERO {
            // Pipelined reads are spared the second lookup.
            let bytes = target(body, batch).map_or(0, |node| node.data_len());
            expected = expected.max(Cost::of_bytes(bytes));
        }
        // The turn for a large reply is exclusive already, and waiting would forfeit it.
        expected < READ_SLICE
            || code == OpCode::Ping.code()
            || self.has_reply_turn
            || self.acquire_read_permit(expected, batch)
    }

    /// Whether a further slice of a burst may be sent now. It needs a permit like a slice of reads, or
    /// other clients would wait for one slice of every watcher.
    pub(super) fn admit_events(&mut self, batch: &mut ReceiveContext<'_>) -> bool {
        let is_admitted = self.acquire_read_permit(READ_SLICE, batch);
        if is_admitted {
            self.pacing.deadline_ms = None;
            self.end_delay(batch.now);
        }
        is_admitted
    }

    fn acquire_read_permit(&mut self, expected: Cost, batch: &mut ReceiveContext<'_>) -> bool {
        if self.pacing.is_overdue(batch.now) {
            return true;
        }
        if let Some(ticket) = &mut self.pacing.read_ticket {
            if ticket.is_granted() {
                return true;
            }
        } else {
            let Some(ticket) = batch.shared.scheduler.request_read(&self.handle, expected) else {
                return true;
            };
            // Even a free permit is held across a return to the driver. With one thread, it would
            // otherwise be free for every connection that is ready to run.
            if self.pacing.read_ticket.insert(ticket).is_granted() {
                self.handle.wake();
            }
        }
        self.pacing.write_ticket = None;
        self.delay(batch);
        false
    }

    /// Returns its share of the write window if a request may go to the core now. It is then charged,
    /// and must be submitted.
    #[inline]
    pub(super) fn admit_write(
        &mut self,
        op: OpCode,
        body: &[u8],
        batch: &mut ReceiveContext<'_>,
    ) -> Option<Cost> {
        if (self.pacing.write_ticket.as_mut()).is_none_or(Ticket::is_granted) {
            let cost = Cost::of_write(op, body);
            if self.unanswered % FAN_OUT_CHECK_INTERVAL == FAN_OUT_CHECK_INTERVAL - 1 {
                self.predict_fan_out(op, body);
            }
            let weight = 1 + usize::from(
                op == OpCode::Multi && cost >= READ_SLICE && creates_or_deletes(body),
            );
            let share = cost.times(weight) + self.pacing.fan_out_per_write.times(FAN_OUT_WEIGHT);
            let in_flight =
                share.times(self.unanswered + 1) + Cost::of_bytes(self.in_flight_bytes as usize);
            let is_exempt = in_flight <= WRITE_ALLOWANCE;
            if is_exempt || self.enter_window(share, body.len(), batch) {
                self.charge(cost, batch);
                return Some(if is_exempt { Cost::ZERO } else { share });
            }
        }
        self.pacing.read_ticket = None;
        if self.pacing.is_overdue(batch.now) {
            // It runs outside the window. `waitingBytes` still bounds the writes in flight.
            self.pacing.write_ticket = None;
            self.charge(Cost::of_write(op, body), batch);
            return Some(Cost::ZERO);
        }
        self.delay(batch);
        None
    }

    /// Replies show the fan-out only after a whole window of writes has fired its events.
    #[cold]
    fn predict_fan_out(&mut self, op: OpCode, body: &[u8]) {
        let path = super::first_path(op, body);
        let watchers = path.map_or(0, |it| self.shared.watches.lock().max_watchers(&it));
        self.pacing.fan_out_per_write = self
            .pacing
            .fan_out_per_write
            .max(Cost::EVENT.times(watchers));
    }

    fn enter_window(&mut self, share: Cost, body_bytes: usize, batch: &ReceiveContext<'_>) -> bool {
        let slot = &mut self.pacing.write_ticket;
        slot.take_if(|ticket| ticket.share() < share);
        let ticket = slot.get_or_insert_with(|| {
            // The rest of the input probably consists of similar writes.
            let similar = (batch.input.len() - batch.consumed) / body_bytes.max(1);
            let wanted = share.times(similar).min(WRITE_QUANTUM).max(share);
            batch.shared.scheduler.request_write(&self.handle, wanted)
        });
        let is_granted = ticket.is_granted();
        if is_granted {
            ticket.spend(share);
        }
        is_granted
    }

    /// Learns the commit latency and the fan-out from `count` replies, of which `first` is the oldest.
    pub(super) fn record_replies(
        &mut self,
        first: &CompletedRequest,
        count: usize,
        now: ClockReading,
    ) {
        // A member is also idle between two batches of a pipeline, but the write then waits for the second.
        let found_idle = self
            .pacing
            .found_idle
            .take()
            .is_some_and(|it| it == self.shared.scheduler.write_tickets());
        // A failed write has no opcode here. It, a `sync` or a local session may need no commit.
        let is_commit = match OpCode::from_i32(first.op) {
            _ if first.op == SESSION_OPENED => !self.settings.local_sessions,
            Some(OpCode::CloseSession | OpCode::Sync) | None => false,
            Some(op) => op.class() == OpClass::Write,
        };
        if is_commit {
            (self.shared.scheduler).record_commit(first.received_ms, now.mono_ms, found_idle);
        }
        let pacing = &mut self.pacing;
        let mut fan_out = self.handle.meter.fan_out();
        fan_out -= pacing.fan_out_seen;
        pacing.fan_out_seen += fan_out;
        pacing.fan_out_per_write = pacing.fan_out_per_write.divided_by(2);
        if fan_out > Cost::ZERO {
            pacing.fan_out_per_write = pacing.fan_out_per_write.max(fan_out.divided_by(count));
            self.charge_rate_limits(fan_out, now);
        }
    }

    /// Begins or continues the wait of the current request.
    fn delay(&mut self, batch: &mut ReceiveContext<'_>) {
        batch.is_delayed = true;
        let (now_ms, timeout_ms) = (batch.now.mono_ms, i64::from(self.timeout_ms));
        if self.end_delay(batch.now).is_none() {
            self.touch(batch.now);
        }
        let pacing = &mut self.pacing;
        pacing.delay_recorded_ms = Some(now_ms);
        (pacing.deadline_ms).get_or_insert(now_ms + timeout_ms / DELAYS_PER_TIMEOUT);
        (pacing.read_ahead_ms).get_or_insert(now_ms + timeout_ms / BACKLOGS_PER_TIMEOUT);
        if pacing.reads_ahead()
            && !self.answer_pings_ahead(batch.input, batch.consumed, batch.has_lease, batch.out)
        {
            self.await_lease(batch);
        }
    }

    /// Records the wait so far. Returns `None` if there is none.
    #[inline]
    fn end_delay(&mut self, now: ClockReading) -> Option<()> {
        let since_ms = self.pacing.delay_recorded_ms.take()?;
        self.handle.meter.record_delay(now.mono_ms - since_ms);
        Some(())
    }

    /// Records that the current request has been consumed.
    #[inline]
    pub(super) fn end_request(&mut self, now: ClockReading) {
        self.is_deferred = false;
        self.pacing.deadline_ms = None;
        self.end_delay(now);
    }

    /// Ends a call of [`Conn::handle_input`].
    #[inline]
    pub(super) fn end_slice(&mut self, next: &DriverAction, batch: &ReceiveContext<'_>) {
        let pacing = &mut self.pacing;
        if batch.read_cost > Cost::ZERO {
            pacing.recent_reads = batch.read_cost.max(pacing.recent_reads.divided_by(2));
        }
        if *next == DriverAction::More {
            pacing.read_ahead_ms = None;
        }
        if *next == DriverAction::Again && batch.consumed == 0 {
            // Events have filled the output. A delayed request keeps its position, but cannot use a grant.
            pacing.read_ticket.take_if(Ticket::is_granted);
            pacing.write_ticket.take_if(Ticket::is_granted);
        } else if !batch.is_delayed {
            pacing.leave_queues();
            self.end_delay(batch.now);
        }
    }
}

/// Judges a multi by its first operation. These take twice as long as their cost says.
fn creates_or_deletes(multi: &[u8]) -> bool {
    let first = MultiHeader::read(&mut Reader::of_request(multi));
    first.is_ok_and(|it| {
        matches!(
            OpCode::from_i32(it.op),
            Some(OpCode::Create | OpCode::Create2 | OpCode::Delete)
        )
    })
}

/// The node that a request names.
fn target<'t>(body: &[u8], batch: &'t ReceiveContext<'_>) -> Option<NodeRef<'t>> {
    let path = Reader::of_request(body).str().ok()??;
    batch.tree.as_ref()?.get(&path)
}
