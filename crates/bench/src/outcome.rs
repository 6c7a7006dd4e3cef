//! Collects the results of a run.

use hdrhistogram::Histogram;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};
use zooid_proto::ErrorCode;

/// Latencies are recorded up to this many microseconds.
const MAX_LATENCY_US: u64 = 60_000_000;

/// The number of latency shards, chosen to keep contention between workers low.
const SHARDS: usize = 16;

/// A histogram of microseconds.
pub fn histogram() -> Histogram<u64> {
    Histogram::new_with_max(MAX_LATENCY_US, 3).expect("the bounds are constants")
}

/// The results of a run.
#[derive(Debug, Clone)]
pub struct BenchResult {
    /// Requests answered during the measurement.
    pub requests: u64,
    /// All requests answered, including warm-up and errors.
    pub in_all: u64,
    /// All error replies, by code.
    pub errors: BTreeMap<i32, u64>,
    /// The duration of the measurement.
    pub elapsed: Duration,
    /// Read latencies in microseconds.
    pub reads_us: Histogram<u64>,
    /// Write latencies in microseconds.
    pub writes_us: Histogram<u64>,
    /// How late requests were sent, in microseconds. Only recorded for paced runs.
    pub late_us: Option<Histogram<u64>>,
    /// This process's CPU time during the measurement.
    pub cpu: Duration,
    /// Additional measurements, by name.
    pub more: Vec<(&'static str, f64)>,
}

impl BenchResult {
    pub(crate) fn new() -> BenchResult {
        BenchResult {
            requests: 0,
            in_all: 0,
            errors: BTreeMap::new(),
            elapsed: Duration::ZERO,
            reads_us: histogram(),
            writes_us: histogram(),
            late_us: None,
            cpu: Duration::ZERO,
            more: Vec::new(),
        }
    }

    pub fn rate(&self) -> f64 {
        self.requests as f64 / self.elapsed.as_secs_f64().max(1e-9)
    }

    /// Reads and writes together.
    pub fn latency_us(&self) -> Histogram<u64> {
        let mut all = self.reads_us.clone();
        all.add(&self.writes_us)
            .expect("all histograms have the same bounds");
        all
    }

    /// Formats the error counts, such as `3 (NoNode 2, BadVersion 1)`.
    pub fn errors_in_words(&self) -> String {
        let all: u64 = self.errors.values().sum();
        if all == 0 {
            return "0".into();
        }
        let each: Vec<String> = self
            .errors
            .iter()
            .map(|(code, count)| format!("{} {count}", name_of(*code)))
            .collect();
        format!("{all} ({})", each.join(", "))
    }
}

/// The name of an error code, or its number.
pub(crate) fn name_of(code: i32) -> String {
    ErrorCode::from_i32(code).map_or_else(|| code.to_string(), |code| code.name().to_owned())
}

/// What kind of request it was.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestCategory {
    Read,
    Write,
    /// A setup request, which is not counted.
    Uncounted,
}

/// Collects replies from many tasks.
pub(crate) struct ResultCollector {
    shards: Vec<Mutex<ResultShard>>,
    /// The measurement window.
    pub(crate) from: Instant,
    pub(crate) to: Instant,
}

struct ResultShard {
    requests: u64,
    in_all: u64,
    errors: BTreeMap<i32, u64>,
    reads_us: Histogram<u64>,
    writes_us: Histogram<u64>,
}

impl ResultCollector {
    pub(crate) fn new(from: Instant, to: Instant) -> ResultCollector {
        let part = || ResultShard {
            requests: 0,
            in_all: 0,
            errors: BTreeMap::new(),
            reads_us: histogram(),
            writes_us: histogram(),
        };
        ResultCollector {
            shards: (0..SHARDS).map(|_| Mutex::new(part())).collect(),
            from,
            to,
        }
    }

    /// Records replies received at `now` and returns how many were counted.
    pub(crate) fn add(
        &self,
        task: usize,
        now: Instant,
        replies: impl Iterator<Item = (Instant, RequestCategory, i32)>,
    ) -> u64 {
        let measured = self.from <= now && now < self.to;
        let mut part = self.shards[task % SHARDS]
            .lock()
            .expect("the shard mutex is not poisoned");
        let mut counted = 0;
        for (start, class, err) in replies {
            if err != 0 {
                *part.errors.entry(err).or_default() += 1;
            }
            if class == RequestCategory::Uncounted {
                continue;
            }
            counted += 1;
            if measured {
                let us = now.saturating_duration_since(start).as_micros() as u64;
                let latencies = match class {
                    RequestCategory::Write => &mut part.writes_us,
                    _ => &mut part.reads_us,
                };
                latencies.saturating_record(us.max(1));
            }
        }
        part.in_all += counted;
        if measured {
            part.requests += counted;
        }
        counted
    }

    pub(crate) fn outcome(&self) -> BenchResult {
        let mut outcome = BenchResult::new();
        outcome.elapsed = self.to - self.from;
        for shard in &self.shards {
            let part = shard.lock().expect("the shard mutex is not poisoned");
            outcome.requests += part.requests;
            outcome.in_all += part.in_all;
            for (code, count) in &part.errors {
                *outcome.errors.entry(*code).or_default() += count;
            }
            outcome
                .reads_us
                .add(&part.reads_us)
                .expect("all histograms have the same bounds");
            outcome
                .writes_us
                .add(&part.writes_us)
                .expect("all histograms have the same bounds");
        }
        outcome
    }
}

/// Returns the CPU time that this process has used.
pub(crate) fn cpu() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::new(
        u64::try_from(time.tv_sec).unwrap_or(0),
        u32::try_from(time.tv_nsec).unwrap_or(0),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_answered_in_time_is_measured() {
        let start = Instant::now();
        let second = Duration::from_secs(1);
        let collector = ResultCollector::new(start + second, start + 2 * second);
        let reply = |class, err| std::iter::once((start, class, err));
        collector.add(0, start, reply(RequestCategory::Read, 0));
        collector.add(1, start + second, reply(RequestCategory::Read, 0));
        collector.add(2, start + second, reply(RequestCategory::Write, -101));
        collector.add(3, start + second, reply(RequestCategory::Uncounted, 0));
        collector.add(4, start + 2 * second, reply(RequestCategory::Write, 0));
        let outcome = collector.outcome();
        assert_eq!((outcome.requests, outcome.in_all), (2, 4));
        assert_eq!(outcome.reads_us.len(), 1);
        assert_eq!(outcome.writes_us.len(), 1);
        assert_eq!(outcome.errors_in_words(), "1 (NoNode 1)");
        assert_eq!(outcome.rate(), 2.0);
    }
}
