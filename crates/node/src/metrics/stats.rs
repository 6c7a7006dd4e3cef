//! Server-wide metrics. Hot counters are striped by connection to avoid cache-line contention
//! between workers, and readers sum the stripes. Values that few threads record go into a
//! [`Summary`].

use crate::metrics::hottest::{HotspotTracker, Sampler};
use crate::metrics::namespaces::NamespaceMetrics;
use crate::metrics::operations::OperationMetrics;
use crate::metrics::stages::StageHistograms;
pub use crate::metrics::summary::{Summary, SummaryView};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

const STRIPES: usize = 16;

/// Packet counts and latencies since startup or the last `srst`.
#[derive(Default)]
pub struct Stats {
    stripes: [StatsShard; STRIPES],
    /// The latency of writes and handshakes, ms.
    pub updates: Summary,
    /// The latency of sampled reads, ms.
    pub read_ms: Summary,
    /// Counters of infrequent events.
    pub events: EventCounters,
    /// Requests by operation, since the start.
    pub operations: OperationMetrics,
    /// Sessions that clients have created on this server, since the start.
    pub sessions_created: AtomicU64,
    /// Latency histograms for requests and write stages, since startup.
    pub stages: StageHistograms,
    /// The busiest paths and clients.
    pub hottest: HotspotTracker,
    /// Bytes read and written per namespace.
    pub namespaces: NamespaceMetrics,
    /// Whether request sampling is disabled.
    sampling_disabled: AtomicBool,
}

/// Counters of events outside the hot request path.
#[derive(Debug, Default)]
pub struct EventCounters {
    /// Handshakes.
    pub connection_requests: AtomicU64,
    /// Handshakes that the token bucket refused.
    pub connections_dropped: AtomicU64,
    /// Handshakes that tried to resume a session.
    pub revalidations: AtomicU64,
    /// Connections closed for a large request.
    pub large_requests_rejected: AtomicU64,
    /// Writes refused because they waited too long.
    pub throttled_ops: AtomicU64,
    /// Sessions that expired.
    pub sessions_expired: AtomicU64,
    /// Connections refused because there were too many.
    pub connections_rejected: AtomicU64,
    /// Connections closed because they opened no session.
    pub sessionless_expired: AtomicU64,
    /// Connections closed because there is no leader or the server is stopping.
    pub closed_not_serving: AtomicU64,
    /// Clients that named this ensemble.
    pub ensemble_auth_succeeded: AtomicU64,
    /// Clients that named another ensemble.
    pub ensemble_auth_failed: AtomicU64,
    /// Clients whose ensemble name was not checked.
    pub ensemble_auth_skipped: AtomicU64,
    /// Bytes of watch events.
    pub watch_bytes: AtomicU64,
    /// Watches fired per change, by event type: created, deleted, data changed, children changed.
    pub fired: [Summary; 4],
    /// The token bucket's deficit at each handshake.
    pub token_deficit: Summary,
    /// Transactions replayed at startup.
    pub startup_txns: Summary,
    /// The time to load the snapshot and replay the log, ms.
    pub startup_ms: Summary,
    /// The size of the last batch of replies in bytes; -1 before the first.
    last_response: LastResponseSize,
}

#[derive(Debug)]
struct LastResponseSize(AtomicI64);

impl Default for LastResponseSize {
    fn default() -> LastResponseSize {
        LastResponseSize(AtomicI64::new(-1))
    }
}

#[derive(Default)]
#[repr(align(128))]
struct StatsShard {
    received: AtomicU64,
    received_bytes: AtomicU64,
    sent: AtomicU64,
    /// Reads, which are answered immediately and so count with a latency of 0.
    reads: AtomicU64,
    latency_sum_ms: AtomicI64,
    latency_count: AtomicI64,
    /// One more than the shortest latency, so that 0 means none.
    latency_min_plus_1: AtomicI64,
    latency_max_ms: AtomicI64,
    reply_bytes: AtomicU64,
    /// One more than the size of the smallest batch of replies, so that 0 means none.
    response_min_plus_1: AtomicI64,
    response_max: AtomicI64,
}

/// The sums over all stripes at one point in time.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Totals {
    /// Packets received.
    pub received: u64,
    /// Bytes received.
    pub received_bytes: u64,
    /// Packets sent.
    pub sent: u64,
    /// Reads answered.
    pub reads: u64,
    /// Shortest latency, ms.
    pub latency_min_ms: i64,
    /// Longest latency, ms.
    pub latency_max_ms: i64,
    /// Sum of latencies, ms.
    pub latency_sum_ms: i64,
    /// Number of latencies.
    pub latency_count: i64,
    /// Bytes sent, excluding watch events.
    pub reply_bytes: u64,
    /// The size of the last batch of replies in bytes; -1 before the first.
    pub response_last: i64,
    /// The size of the smallest batch of replies.
    pub response_min: i64,
    /// The size of the largest batch of replies.
    pub response_max: i64,
}

impl Totals {
    /// Mean latency, ms.
    pub fn latency_avg_ms(&self) -> f64 {
        if self.latency_count == 0 {
            0.0
        } else {
            self.latency_sum_ms as f64 / self.latency_count as f64
        }
    }
}

impl Stats {
    /// Disables request sampling, and with it the path, client and stage metrics. It affects only
    /// connections accepted later.
    pub fn disable_sampling(&self) {
        self.sampling_disabled.store(true, Ordering::Relaxed);
    }

    /// Creates a request sampler. See [`Sampler::new`] for `seed`.
    pub(crate) fn sampler(&self, seed: u64) -> Sampler {
        match self.sampling_disabled.load(Ordering::Relaxed) {
            true => Sampler::off(),
            false => Sampler::new(seed),
        }
    }

    fn stripe(&self, conn: u64) -> &StatsShard {
        &self.stripes[conn as usize % STRIPES]
    }

    /// Records packets received on a connection, with their total size.
    pub fn received(&self, conn: u64, packets: u64, bytes: u64) {
        let stripe = self.stripe(conn);
        stripe.received.fetch_add(packets, Ordering::Relaxed);
        stripe.received_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Records packets sent on a connection.
    pub fn sent(&self, conn: u64, packets: u64) {
        self.stripe(conn).sent.fetch_add(packets, Ordering::Relaxed);
    }

    /// Records a batch of output on a connection, of which `event_bytes` are watch events.
    pub fn sent_bytes(&self, conn: u64, bytes: usize, event_bytes: usize) {
        let stripe = self.stripe(conn);
        // Subtract here: the difference of two separately updated counters could briefly decrease.
        let replies = bytes.saturating_sub(event_bytes) as u64;
        stripe.reply_bytes.fetch_add(replies, Ordering::Relaxed);
        let bytes = bytes as i64;
        // Avoid contended writes: most replies have the same size as the previous one.
        let last = &self.events.last_response.0;
        if last.load(Ordering::Relaxed) != bytes {
            last.store(bytes, Ordering::Relaxed);
        }
        if bytes > stripe.response_max.load(Ordering::Relaxed) {
            stripe.response_max.fetch_max(bytes, Ordering::Relaxed);
        }
        let min = stripe.response_min_plus_1.load(Ordering::Relaxed);
        if min == 0 || bytes + 1 < min {
            stripe
                .response_min_plus_1
                .store(bytes + 1, Ordering::Relaxed);
        }
    }

    /// Records immediately answered reads of a connection, and their replies.
    pub fn reads(&self, conn: u64, count: u64) {
        let stripe = self.stripe(conn);
        stripe.reads.fetch_add(count, Ordering::Relaxed);
        stripe.sent.fetch_add(count, Ordering::Relaxed);
        self.latency(conn, 0, count as i64);
    }

    /// Records `count` writes and handshakes with a latency of `latency_ms` each.
    pub fn record_update_latency(&self, conn: u64, latency_ms: i64, count: u64) {
        if count > 0 {
            self.updates.add_many(latency_ms, count);
            self.latency(conn, latency_ms, count as i64);
        }
    }

    /// Records `count` requests with a latency of `latency_ms` each.
    pub fn latency(&self, conn: u64, latency_ms: i64, count: i64) {
        let stripe = self.stripe(conn);
        stripe.latency_count.fetch_add(count, Ordering::Relaxed);
        // Avoid locked instructions: most requests take less than a millisecond.
        if latency_ms != 0 {
            stripe
                .latency_sum_ms
                .fetch_add(latency_ms * count, Ordering::Relaxed);
        }
        if latency_ms > stripe.latency_max_ms.load(Ordering::Relaxed) {
            stripe
                .latency_max_ms
                .fetch_max(latency_ms, Ordering::Relaxed);
        }
        let min = stripe.latency_min_plus_1.load(Ordering::Relaxed);
        if min == 0 || latency_ms + 1 < min {
            stripe
                .latency_min_plus_1
                .store(latency_ms + 1, Ordering::Relaxed);
        }
    }

    /// Sums the stripes.
    pub fn totals(&self) -> Totals {
        let mut totals = Totals {
            latency_min_ms: i64::MAX,
            response_last: self.events.last_response.0.load(Ordering::Relaxed),
            response_min: i64::MAX,
            response_max: -1,
            ..Totals::default()
        };
        for stripe in &self.stripes {
            totals.received += stripe.received.load(Ordering::Relaxed);
            totals.received_bytes += stripe.received_bytes.load(Ordering::Relaxed);
            totals.reads += stripe.reads.load(Ordering::Relaxed);
            totals.sent += stripe.sent.load(Ordering::Relaxed);
            totals.latency_sum_ms += stripe.latency_sum_ms.load(Ordering::Relaxed);
            totals.latency_count += stripe.latency_count.load(Ordering::Relaxed);
            let max = stripe.latency_max_ms.load(Ordering::Relaxed);
            totals.latency_max_ms = totals.latency_max_ms.max(max);
            totals.reply_bytes += stripe.reply_bytes.load(Ordering::Relaxed);
            let min = stripe.response_min_plus_1.load(Ordering::Relaxed);
            if min > 0 {
                let max = stripe.response_max.load(Ordering::Relaxed);
                totals.response_min = totals.response_min.min(min - 1);
                totals.response_max = totals.response_max.max(max);
            }
            let min = stripe.latency_min_plus_1.load(Ordering::Relaxed);
            if min > 0 {
                totals.latency_min_ms = totals.latency_min_ms.min(min - 1);
            }
        }
        if totals.latency_min_ms == i64::MAX {
            totals.latency_min_ms = 0;
        }
        if totals.response_min == i64::MAX {
            totals.response_min = -1;
        }
        totals
    }

    /// Resets the metrics, as `srst` does.
    pub fn reset(&self) {
        self.updates.reset();
        self.read_ms.reset();
        self.namespaces.reset();
        let events = &self.events;
        for counter in [
            &events.connection_requests,
            &events.connections_dropped,
            &events.revalidations,
            &events.large_requests_rejected,
            &events.throttled_ops,
            &events.sessions_expired,
            &events.connections_rejected,
            &events.sessionless_expired,
            &events.closed_not_serving,
            &events.watch_bytes,
        ] {
            counter.store(0, Ordering::Relaxed);
        }
        events.fired.iter().for_each(Summary::reset);
        for summary in [
            &events.token_deficit,
            &events.startup_txns,
            &events.startup_ms,
        ] {
            summary.reset();
        }
        for stripe in &self.stripes {
            stripe.received_bytes.store(0, Ordering::Relaxed);
            stripe.reads.store(0, Ordering::Relaxed);
            stripe.reply_bytes.store(0, Ordering::Relaxed);
        }
        self.reset_server_stats();
    }

    /// Resets only packet counts, latencies and response sizes, which Java keeps in `ServerStats`.
    pub fn reset_server_stats(&self) {
        self.events.last_response.0.store(-1, Ordering::Relaxed);
        for stripe in &self.stripes {
            stripe.received.store(0, Ordering::Relaxed);
            stripe.sent.store(0, Ordering::Relaxed);
            stripe.latency_sum_ms.store(0, Ordering::Relaxed);
            stripe.latency_count.store(0, Ordering::Relaxed);
            stripe.latency_min_plus_1.store(0, Ordering::Relaxed);
            stripe.latency_max_ms.store(0, Ordering::Relaxed);
            stripe.response_min_plus_1.store(0, Ordering::Relaxed);
            stripe.response_max.store(0, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stripes_add_up() {
        let stats = Stats::default();
        let nothing = Totals {
            response_last: -1,
            response_min: -1,
            response_max: -1,
            ..Totals::default()
        };
        assert_eq!(stats.totals(), nothing);
        stats.latency(1, 4, 1);
        stats.latency(2, 8, 2);
        stats.received(1, 3, 60);
        let totals = stats.totals();
        assert_eq!(
            (
                totals.latency_min_ms,
                totals.latency_max_ms,
                totals.received
            ),
            (4, 8, 3)
        );
        assert_eq!(totals.latency_count, 3);
        stats.sent_bytes(1, 20, 0);
        stats.sent_bytes(2, 70, 40);
        stats.sent_bytes(1, 30, 30);
        let totals = stats.totals();
        let response = (
            totals.response_last,
            totals.response_min,
            totals.response_max,
        );
        assert_eq!((response, totals.reply_bytes), ((30, 20, 70), 50));
        stats.reset();
        assert_eq!(stats.totals(), nothing);
    }
}
