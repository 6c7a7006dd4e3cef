//! Measures the work that clients cause. Scheduling, rate limits and rankings share this measure,
//! which needs no clock.

use parking_lot::Mutex;
use std::ops::{Add, AddAssign, SubAssign};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use zooid_proto::client::MultiHeader;
use zooid_proto::keeper::{Operation, WriteOp};
use zooid_proto::{Jute, OpCode, Reader};

/// An amount of work. The unit is one byte of a request or reply.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cost(u64);

impl Cost {
    /// No work.
    pub const ZERO: Cost = Cost(0);

    /// One small request. For reads and writes alike, a KiB of data takes about as long again.
    pub const REQUEST: Cost = Cost(1024);

    /// Looking up or changing one node of many, as in a multi. It covers the node's part of the reply.
    pub const NODE: Cost = Cost(256);

    /// Sending one event to one watcher.
    pub const EVENT: Cost = Cost(64);

    /// The bytes that [`Cost::REQUEST`] includes.
    const SMALL_REQUEST_BYTES: usize = 256;

    /// The cost of copying or scanning `bytes`.
    #[inline]
    pub const fn of_bytes(bytes: usize) -> Cost {
        Cost(bytes as u64)
    }

    /// The cost of a request that transfers `bytes`.
    #[inline]
    pub fn of_request(bytes: usize) -> Cost {
        Cost::REQUEST + Cost::of_bytes(bytes.saturating_sub(Cost::SMALL_REQUEST_BYTES))
    }

    /// The cost of a write and its reply, without the events that it fires.
    #[inline]
    pub fn of_write(op: OpCode, body: &[u8]) -> Cost {
        let mut cost = Cost::of_request(body.len());
        if op == OpCode::Multi {
            // The core rejects a malformed multi.
            let from = &mut Reader::of_request(body);
            while MultiHeader::read(from)
                .is_ok_and(|it| !it.done && WriteOp::read(it.op, from).is_ok())
            {
                cost += Cost::NODE;
            }
        }
        cost
    }

    /// This cost, `count` times.
    #[inline]
    pub const fn times(self, count: usize) -> Cost {
        Cost(self.0.saturating_mul(count as u64))
    }

    /// The number of units.
    #[inline]
    pub const fn units(self) -> u64 {
        self.0
    }

    /// The equivalent number of small requests, rounded down.
    pub const fn requests(self) -> u64 {
        self.0 / Cost::REQUEST.0
    }

    /// One of `count` equal parts.
    pub(crate) const fn divided_by(self, count: usize) -> Cost {
        Cost(self.0 / count as u64)
    }
}

impl Add for Cost {
    type Output = Cost;

    #[inline]
    fn add(self, other: Cost) -> Cost {
        Cost(self.0.saturating_add(other.0))
    }
}

impl AddAssign for Cost {
    #[inline]
    fn add_assign(&mut self, other: Cost) {
        *self = *self + other;
    }
}

impl SubAssign for Cost {
    #[inline]
    fn sub_assign(&mut self, other: Cost) {
        self.0 -= other.0;
    }
}

/// A limit on the cost per second of all connections that share it.
#[derive(Debug)]
pub struct RateLimit {
    per_second: Cost,
    /// When the rate will have covered all cost so far, monotonic ns.
    paid_until_ns: Mutex<i128>,
}

impl RateLimit {
    /// Unused rate accumulates for this long.
    const BURST_MS: i64 = 100;

    /// Allows the equivalent of this many small requests per second, and at least one.
    pub fn new(requests_per_second: u64) -> RateLimit {
        RateLimit {
            per_second: Cost(requests_per_second.max(1).saturating_mul(Cost::REQUEST.0)),
            paid_until_ns: Mutex::new(i128::MIN),
        }
    }

    /// Records work that a connection has caused, and returns when its next request may start.
    /// These times only increase, so connections take turns.
    pub(crate) fn charge(&self, cost: Cost, now_ms: i64) -> i64 {
        const NS_PER_MS: i128 = 1_000_000;
        let mut paid_until_ns = self.paid_until_ns.lock();
        let start_ns = (*paid_until_ns).max(i128::from(now_ms - Self::BURST_MS) * NS_PER_MS);
        *paid_until_ns =
            start_ns + i128::from(cost.0) * 1000 * NS_PER_MS / i128::from(self.per_second.0);
        i64::try_from(*paid_until_ns / NS_PER_MS).unwrap_or(i64::MAX)
    }
}

/// The cost of one connection, and the rate limits that apply to it.
#[derive(Debug, Default)]
pub struct CostMeter {
    requests: AtomicU64,
    fan_out: AtomicU64,
    delayed_ms: AtomicU64,
    rate_limits: Mutex<Vec<Arc<RateLimit>>>,
    /// Spares the connection the lock of `rate_limits`.
    has_new_rate_limits: AtomicBool,
}

impl CostMeter {
    /// The cost of all requests so far, including the events that they fired on this member.
    pub fn total(&self) -> Cost {
        Cost(self.requests.load(Ordering::Relaxed)) + self.fan_out()
    }

    /// How long requests have waited for a rate limit or for their turn, ms.
    pub fn delayed_ms(&self) -> u64 {
        self.delayed_ms.load(Ordering::Relaxed)
    }

    /// Charges the events that a write of this connection has fired. Call it before posting the reply.
    pub fn charge_fan_out(&self, cost: Cost) {
        self.fan_out.fetch_add(cost.0, Ordering::Relaxed);
    }

    /// Replaces the rate limits. The caller must wake the connection.
    pub fn set_rate_limits(&self, limits: Vec<Arc<RateLimit>>) {
        *self.rate_limits.lock() = limits;
        self.has_new_rate_limits.store(true, Ordering::Release);
    }

    /// The rate limits, if they were set since the last call.
    #[inline]
    pub(crate) fn new_rate_limits(&self) -> Option<Vec<Arc<RateLimit>>> {
        let is_new = &self.has_new_rate_limits;
        (is_new.load(Ordering::Relaxed) && is_new.swap(false, Ordering::Acquire))
            .then(|| self.rate_limits.lock().clone())
    }

    pub(crate) fn fan_out(&self) -> Cost {
        Cost(self.fan_out.load(Ordering::Relaxed))
    }

    /// Only the connection calls this, so it needs no locked instruction.
    #[inline]
    pub(crate) fn charge_request(&self, cost: Cost) {
        let total = Cost(self.requests.load(Ordering::Relaxed)) + cost;
        self.requests.store(total.0, Ordering::Relaxed);
    }

    pub(crate) fn record_delay(&self, ms: i64) {
        (self.delayed_ms).fetch_add(ms.max(0) as u64, Ordering::Relaxed);
    }
}
