//! Latency histograms for whole requests and for each stage of a write. The disk stage is measured
//! for every transaction, and everything else for weighted samples.

use crate::metrics::hottest::Access;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

/// A stage of the write pipeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// The request was read from its connection and is waiting for the core.
    Queue,
    /// The transaction is being queued, written and synced to this server's log.
    Disk,
    /// The transaction is proposed but not yet committed.
    Quorum,
    /// The transaction is committed but not yet applied.
    Apply,
    /// The reply is waiting for the connection to collect it.
    Reply,
}

impl Stage {
    /// All stages, in pipeline order.
    pub const ALL: [Stage; 5] = [
        Stage::Queue,
        Stage::Disk,
        Stage::Quorum,
        Stage::Apply,
        Stage::Reply,
    ];

    /// The stage's name in metric labels.
    pub fn name(self) -> &'static str {
        match self {
            Stage::Queue => "queue",
            Stage::Disk => "disk",
            Stage::Quorum => "quorum",
            Stage::Apply => "apply",
            Stage::Reply => "reply",
        }
    }
}

/// The upper bounds of the buckets, µs. They range from an uncontended read to a write slow enough
/// to expire a session.
const LIMITS_US: [u64; 20] = [
    2, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000,
    500_000, 1_000_000, 2_500_000, 10_000_000,
];

/// A latency histogram.
#[derive(Debug, Default)]
pub struct Histogram {
    /// The last bucket counts the values above all bounds.
    buckets: [AtomicU64; LIMITS_US.len() + 1],
    sum_us: AtomicU64,
}

/// A point-in-time copy of a [`Histogram`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistogramView {
    /// The upper bound of each bucket in µs, with its non-cumulative count.
    pub buckets: Vec<(u64, u64)>,
    /// The number of values, including those above all bounds.
    pub count: u64,
    /// The sum of all values, µs.
    pub sum_us: u64,
}

impl Histogram {
    /// Records `times` requests with the same latency.
    pub fn add(&self, us: u64, times: u64) {
        let index = LIMITS_US.partition_point(|limit| *limit < us);
        self.buckets[index].fetch_add(times, Ordering::Relaxed);
        self.sum_us
            .fetch_add(us.saturating_mul(times), Ordering::Relaxed);
    }

    /// Returns the current counts.
    pub fn view(&self) -> HistogramView {
        let counts = self.buckets.each_ref();
        let counts = counts.map(|count| count.load(Ordering::Relaxed));
        HistogramView {
            buckets: LIMITS_US.into_iter().zip(counts).collect(),
            count: counts.iter().sum(),
            sum_us: self.sum_us.load(Ordering::Relaxed),
        }
    }
}

/// A clock that returns µs since an arbitrary origin.
pub type MicrosecondClock = Box<dyn Fn() -> u64 + Send + Sync>;

/// The latency histograms. Without a clock, only the disk stage is measured.
#[derive(Default)]
pub struct StageHistograms {
    histograms: [Histogram; Stage::ALL.len()],
    reads: Histogram,
    writes: Histogram,
    clock: OnceLock<MicrosecondClock>,
}

impl StageHistograms {
    /// Sets the clock. Later calls are ignored.
    pub fn set_clock(&self, clock: MicrosecondClock) {
        let _ = self.clock.set(clock);
    }

    /// The histogram of a stage.
    pub fn of(&self, stage: Stage) -> &Histogram {
        &self.histograms[stage as usize]
    }

    /// The end-to-end latency, from reading a request to sending its reply.
    pub fn end_to_end(&self, kind: Access) -> &Histogram {
        match kind {
            Access::Read => &self.reads,
            Access::Write => &self.writes,
        }
    }

    /// The time now; 0 without a clock.
    pub(crate) fn now_us(&self) -> u64 {
        self.clock.get().map_or(0, |clock| clock())
    }
}

/// The timings of a connection's traced write, of which there is one at a time. A flag on the
/// request identifies that write, because a client may reuse xids.
#[derive(Debug, Default)]
pub(crate) struct WriteTrace {
    is_active: AtomicBool,
    weight: AtomicU32,
    /// The weight of samples skipped during a trace, which is added to the next trace.
    skipped_weight: AtomicU32,
    since_us: AtomicU64,
    started_us: AtomicU64,
}

impl WriteTrace {
    /// Starts tracing a write. Returns `false` if a trace is in progress or there is no clock.
    pub(crate) fn begin(&self, stages: &StageHistograms, weight: u32) -> bool {
        if stages.clock.get().is_none() {
            return false;
        }
        let skipped_weight = self.skipped_weight.load(Ordering::Relaxed);
        let weight = skipped_weight.saturating_add(weight);
        if self.is_active.load(Ordering::Relaxed) {
            self.skipped_weight.store(weight, Ordering::Relaxed);
            return false;
        }
        self.skipped_weight.store(0, Ordering::Relaxed);
        self.weight.store(weight, Ordering::Relaxed);
        let now_us = stages.now_us();
        self.started_us.store(now_us, Ordering::Relaxed);
        self.since_us.store(now_us, Ordering::Relaxed);
        self.is_active.store(true, Ordering::Relaxed);
        true
    }

    /// Ends a stage at `now_us`. `None` skips a stage that is measured elsewhere.
    pub(crate) fn ended(&self, stages: &StageHistograms, stage: Option<Stage>, now_us: u64) {
        let since_us = self.since_us.swap(now_us, Ordering::Relaxed);
        if let Some(stage) = stage {
            let times = self.weight.load(Ordering::Relaxed);
            let took_us = now_us.saturating_sub(since_us);
            stages.of(stage).add(took_us, times.into());
        }
    }

    /// Ends the trace when the connection collects the reply.
    pub(crate) fn end(&self, stages: &StageHistograms) {
        let now_us = stages.now_us();
        self.ended(stages, Some(Stage::Reply), now_us);
        let took_us = now_us.saturating_sub(self.started_us.load(Ordering::Relaxed));
        let times = self.weight.load(Ordering::Relaxed);
        stages.end_to_end(Access::Write).add(took_us, times.into());
        self.is_active.store(false, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[test]
    fn a_time_counts_in_the_first_bucket_that_holds_it() {
        let histogram = Histogram::default();
        histogram.add(50, 1);
        histogram.add(51, 2);
        histogram.add(u64::MAX, 1);
        let view = histogram.view();
        assert_eq!(view.buckets[4..7], [(50, 1), (100, 2), (250, 0)]);
        assert_eq!((view.count, view.buckets.len()), (4, LIMITS_US.len()));
    }

    #[test]
    fn one_write_of_a_connection_is_measured_at_a_time() {
        let (stages, trace) = (StageHistograms::default(), WriteTrace::default());
        assert!(!trace.begin(&stages, 1), "there is no clock");
        let time = Arc::new(AtomicU64::new(1000));
        let clock = time.clone();
        stages.set_clock(Box::new(move || clock.load(Ordering::Relaxed)));
        assert!(trace.begin(&stages, 8));
        assert!(!trace.begin(&stages, 3));
        trace.ended(&stages, Some(Stage::Queue), 1070);
        time.store(1300, Ordering::Relaxed);
        trace.end(&stages);
        let queue = stages.of(Stage::Queue).view();
        assert_eq!((queue.count, queue.sum_us), (8, 8 * 70));
        assert_eq!(stages.of(Stage::Reply).view().sum_us, 8 * 230);
        assert_eq!(stages.end_to_end(Access::Write).view().sum_us, 8 * 300);
        assert!(trace.begin(&stages, 2));
        trace.end(&stages);
        assert_eq!(stages.of(Stage::Reply).view().count, 8 + 3 + 2);
    }
}
