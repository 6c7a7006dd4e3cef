//! Limits the share of a CPU and of the disk that a snapshot takes while clients are writing.
//!
//! The snapshot thread sleeps between short bursts, when it holds no lock. A low thread priority is
//! no alternative: the core would wait for a preempted thread that holds the tree lock.

use std::time::{Duration, Instant};

/// How long the snapshot works between pauses.
const BURST_DURATION: Duration = Duration::from_micros(250);

/// The length of a pause as a multiple of the burst before it.
const PAUSE_FACTOR: u32 = 3;

/// A burst is long if the thread was preempted or the disk is slow. This limit keeps the snapshot
/// from being slowed down twice.
const MAX_PAUSE: Duration = Duration::from_millis(2);

/// The log is idle if it has not grown for this long.
const IDLE_TIMEOUT: Duration = Duration::from_millis(100);

/// The log may always grow by this much before the snapshot stops pausing.
const MIN_LOG_ALLOWANCE_BYTES: u64 = 64 << 20;

/// What the snapshot thread does after a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    /// Continue without pauses.
    FullSpeed,
    /// Continue the burst.
    Burst,
    /// End the burst, and sleep for [`SnapshotPacer::pause`].
    Pause,
}

/// The pacing state of one snapshot.
#[derive(Debug)]
pub(super) struct SnapshotPacer {
    logged_bytes: u64,
    /// Pacing ends at this log size, because a restart would replay all of it.
    max_logged_bytes: u64,
    log_grew_at: Option<Instant>,
    /// `None` between bursts.
    burst_start: Option<Instant>,
}

impl SnapshotPacer {
    /// Starts pacing at the log size `logged_bytes`. `snapshot_bytes` is the size of the last snapshot.
    pub(super) fn new(logged_bytes: u64, snapshot_bytes: u64) -> SnapshotPacer {
        SnapshotPacer {
            logged_bytes,
            max_logged_bytes: logged_bytes + snapshot_bytes.max(MIN_LOG_ALLOWANCE_BYTES),
            log_grew_at: None,
            burst_start: None,
        }
    }

    /// Decides what follows a step that ran from `start` to `now`.
    pub(super) fn after_step(&mut self, logged_bytes: u64, start: Instant, now: Instant) -> Pace {
        if std::mem::replace(&mut self.logged_bytes, logged_bytes) != logged_bytes {
            self.log_grew_at = Some(now);
        }
        let is_idle = self.log_grew_at.is_none_or(|at| now - at >= IDLE_TIMEOUT);
        if is_idle || logged_bytes >= self.max_logged_bytes {
            self.burst_start = None;
            return Pace::FullSpeed;
        }
        match now - *self.burst_start.get_or_insert(start) < BURST_DURATION {
            true => Pace::Burst,
            false => Pace::Pause,
        }
    }

    /// Ends the burst at `now` and returns how long to sleep.
    pub(super) fn pause(&mut self, now: Instant) -> Duration {
        let burst = self.burst_start.take().map(|start| now - start);
        (burst.unwrap_or_default() * PAUSE_FACTOR).min(MAX_PAUSE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_micros(100);

    /// Runs 3,000 steps, with `logged` giving the log size at each. Returns the time slept.
    fn slept(snapshot_bytes: u64, step: Duration, logged: impl Fn(u64) -> u64) -> Duration {
        let mut pacer = SnapshotPacer::new(logged(0), snapshot_bytes);
        let (mut now, mut slept) = (Instant::now(), Duration::ZERO);
        for number in 1..=3000 {
            let start = now;
            now += step;
            if pacer.after_step(logged(number), start, now) == Pace::Pause {
                let pause = pacer.pause(now);
                now += pause;
                slept += pause;
            }
        }
        slept
    }

    #[test]
    fn a_snapshot_works_a_quarter_of_the_time_while_the_log_grows() {
        assert_eq!(slept(0, STEP, |number| number), 3 * 3000 * STEP);
    }

    #[test]
    fn a_snapshot_of_an_idle_server_does_not_pause() {
        assert_eq!(slept(0, STEP, |_| 500), Duration::ZERO);
        let after_one_write = slept(0, STEP, |number| number.min(1));
        assert!(!after_one_write.is_zero() && after_one_write < IDLE_TIMEOUT);
    }

    #[test]
    fn slow_steps_get_bounded_pauses() {
        let step = Duration::from_millis(50);
        assert_eq!(slept(0, step, |number| number), 3000 * MAX_PAUSE);
    }

    #[test]
    fn pacing_ends_when_the_log_has_grown_by_the_size_of_a_snapshot() {
        let logged = |number| number << 20;
        assert_eq!(slept(301 << 20, STEP, logged), 3 * 300 * STEP);
        assert_eq!(slept(0, STEP, logged), 3 * 63 * STEP);
    }
}
