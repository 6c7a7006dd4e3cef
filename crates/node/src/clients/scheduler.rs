//! Shares a member among its connections by [`Cost`]: permits for expensive reads, and a window of
//! writes in flight. `conn/pacing` decides which requests need either.
//!
//! The write window follows the commit latency of an idle member. A member cannot tell the queues of other members from
//! distance, so windows that react to latency under load would enlarge each other.

mod fair_queue;

pub(crate) use fair_queue::Ticket;

use crate::clients::handle::ConnHandle;
use crate::metrics::cost::Cost;
use fair_queue::FairQueue;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering::Relaxed};

/// The reads that a connection answers before it releases the tree and its thread.
pub(crate) const READ_SLICE: Cost = Cost::REQUEST.times(256);

/// The reads that have a permit at once, for each thread. With one slice, the thread would idle until
/// the next connection wakes. A longer read counts as this much, because it occupies one thread.
const READS_PER_THREAD: Cost = READ_SLICE.times(4);

/// The write window on a fast network and disk. It holds the default `globalOutstandingLimit` of
/// small writes, or one write of the default maximum size with room to spare.
const MIN_WINDOW: Cost = Cost::of_bytes(1280 << 10);

/// Bounds the memory of writes in flight, each of which has several copies.
const MAX_WINDOW: Cost = Cost::of_bytes(32 << 20);

/// The throughput that the window allows, however long a commit takes.
const WINDOW_PER_MS: Cost = Cost::of_bytes(256 << 10);

const UNKNOWN_MS: i64 = i64::MAX;

/// The scheduling state of one member.
pub struct Scheduler {
    reads: Arc<FairQueue>,
    read_threads: AtomicUsize,
    writes: Arc<FairQueue>,
    write_tickets: AtomicU64,
    /// The latency of a write that does not queue.
    base_latency_ms: AtomicI64,
    /// Writes that were admitted before this time may have waited for an election.
    term_start_ms: AtomicI64,
}

impl Scheduler {
    pub(crate) fn new() -> Scheduler {
        Scheduler {
            reads: Arc::default(),
            read_threads: AtomicUsize::new(0),
            writes: Arc::default(),
            write_tickets: AtomicU64::new(0),
            base_latency_ms: AtomicI64::new(UNKNOWN_MS),
            term_start_ms: AtomicI64::new(i64::MIN),
        }
    }

    /// Limits long reads to all but one of the threads that drive connections. Without this
    /// call they need no permit.
    pub fn set_threads(&self, threads: usize) {
        self.read_threads.store(threads.max(2) - 1, Relaxed);
    }

    /// The cost of the writes that may be in flight: a bandwidth-delay product, so that distant
    /// members and slow disks keep their throughput.
    pub fn write_window(&self) -> Cost {
        match self.base_latency_ms.load(Relaxed) {
            UNKNOWN_MS => MIN_WINDOW,
            ms => (WINDOW_PER_MS.times(ms as usize)).clamp(MIN_WINDOW, MAX_WINDOW),
        }
    }

    /// The part of the write window that is in use.
    pub fn writes_in_flight(&self) -> Cost {
        self.writes.used()
    }

    /// Queues for one slice of reads, which is `expected` to cost this much. Returns `None` if no
    /// permit is needed.
    pub(crate) fn request_read(&self, handle: &Arc<ConnHandle>, expected: Cost) -> Option<Ticket> {
        let threads = self.read_threads.load(Relaxed);
        let share = expected.clamp(READ_SLICE, READS_PER_THREAD);
        let capacity = READS_PER_THREAD.times(threads);
        (threads > 0).then(|| self.reads.request(handle, share, expected, capacity))
    }

    /// Queues for a share of the write window.
    pub(crate) fn request_write(&self, handle: &Arc<ConnHandle>, share: Cost) -> Ticket {
        self.write_tickets.fetch_add(1, Relaxed);
        self.writes
            .request(handle, share, share, self.write_window())
    }

    /// How often a share of the window has been requested.
    #[inline]
    pub(crate) fn write_tickets(&self) -> u64 {
        self.write_tickets.load(Relaxed)
    }

    /// Returns what a finished write has [spent](Ticket::spend).
    #[inline]
    pub(crate) fn release_write(&self, share: Cost) {
        if share > Cost::ZERO {
            self.writes.release(share);
        }
    }

    /// Records the latency of a committed write. Any write can lower the estimate. Only a small one
    /// that found the member idle can raise it, or a queue would enlarge the window that causes it.
    /// Connections race here, which at worst loses a sample.
    #[inline]
    pub(crate) fn record_commit(&self, admitted_ms: i64, now_ms: i64, was_idle: bool) {
        if admitted_ms < self.term_start_ms.load(Relaxed) {
            self.term_start_ms.fetch_min(now_ms, Relaxed);
            return;
        }
        let base_ms = self.base_latency_ms.load(Relaxed);
        let max_ms = match was_idle {
            // One stalled write must not open the window.
            true => base_ms.saturating_add(1).saturating_mul(2),
            false => base_ms,
        };
        let new_ms = (now_ms - admitted_ms).clamp(0, max_ms);
        if new_ms != base_ms {
            self.base_latency_ms.store(new_ms, Relaxed);
        }
    }

    /// Forgets the latency, because the next leader may be farther away.
    pub(crate) fn begin_term(&self) {
        if self.base_latency_ms.swap(UNKNOWN_MS, Relaxed) != UNKNOWN_MS {
            self.term_start_ms.store(UNKNOWN_MS, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_follows_the_latency_of_an_idle_member_only() {
        let scheduler = Scheduler::new();
        let window_after = |count, latency_ms, was_idle| {
            (0..count).for_each(|_| scheduler.record_commit(0, latency_ms, was_idle));
            scheduler.write_window()
        };
        assert_eq!(window_after(1, 1, true), MIN_WINDOW);
        assert_eq!(window_after(100, 400, false), MIN_WINDOW);
        assert_eq!(window_after(1, 400, true), MIN_WINDOW);
        assert_eq!(window_after(4, 50, true), WINDOW_PER_MS.times(50));
        assert_eq!(window_after(100, 9_000, true), MAX_WINDOW);
        assert_eq!(window_after(1, 2, false), MIN_WINDOW);
    }

    #[test]
    fn a_new_term_measures_again_without_the_election() {
        let scheduler = Scheduler::new();
        scheduler.record_commit(0, 1, true);
        scheduler.begin_term();
        scheduler.record_commit(10, 600, false);
        scheduler.record_commit(20, 601, false);
        assert_eq!(scheduler.write_window(), MIN_WINDOW);
        scheduler.record_commit(600, 650, false);
        assert_eq!(scheduler.write_window(), WINDOW_PER_MS.times(50));
    }
}
