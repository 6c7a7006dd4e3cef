//! Rate-limits log lines about rejected connections.

use parking_lot::Mutex;
use std::sync::OnceLock;
use std::time::Instant;
use zooid_zab::LogLimiter;

/// The minimum interval between log lines for the same reason.
const LOG_INTERVAL_MS: i64 = 1000;

/// The maximum number of reasons logged per interval. Clients control part of the text.
const MAX_REASONS: usize = 16;

/// Allows one log line per second for each reason, with a count. Rejected clients usually retry
/// immediately, and logging every attempt would fill the disk that the transaction log needs.
#[derive(Default)]
pub struct RejectionLogLimiter {
    /// The time of the first rejection, from which the limiter's clock counts.
    start: OnceLock<Instant>,
    reasons: Mutex<LogLimiter<LOG_INTERVAL_MS, String, MAX_REASONS>>,
}

impl RejectionLogLimiter {
    /// Records a rejection. If a log line is due, returns the count for this reason since its last
    /// line.
    pub fn record(&self, why: &str, now: Instant) -> Option<u64> {
        let elapsed = now.saturating_duration_since(*self.start.get_or_init(|| now));
        self.reasons.lock().record(why, elapsed.as_millis() as i64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const LOG_INTERVAL: Duration = Duration::from_secs(1);

    #[test]
    fn rejections_are_logged_once_a_second_per_reason() {
        let refused = RejectionLogLimiter::default();
        let start = Instant::now();
        assert_eq!(refused.record("one", start), Some(1));
        for ms in 0..999 {
            let now = start + Duration::from_millis(ms);
            assert_eq!(refused.record("one", now), None);
        }
        assert_eq!(refused.record("other", start), Some(1));
        assert_eq!(refused.record("one", start + LOG_INTERVAL), Some(1000));
        for more in 2..MAX_REASONS {
            assert_eq!(
                refused.record(&more.to_string(), start + LOG_INTERVAL),
                Some(1)
            );
        }
        assert_eq!(
            refused.record("the place of other", start + LOG_INTERVAL),
            Some(1)
        );
        assert_eq!(refused.record("too many", start + LOG_INTERVAL), None);
    }
}
