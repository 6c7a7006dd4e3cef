//! Decides when a learner's failures to join its leader are an error.

use super::view::JoinFailure;
use crate::log_limiter::LogLimiter;

/// Fewer consecutive failures occur while an election settles.
const MIN_REPORTED_FAILURES: u32 = 5;
/// The minimum interval between two errors in the log.
const REPORT_INTERVAL_MS: i64 = 60_000;

/// The consecutive failures to join one leader.
#[derive(Debug, Default)]
pub(super) struct JoinFailures {
    last: Option<JoinFailure>,
    persists: bool,
    since: u64,
    count: u32,
    log: LogLimiter<REPORT_INTERVAL_MS>,
}

impl JoinFailures {
    pub(super) fn on_served(&mut self) {
        self.last = None;
    }

    /// The last failure, once the series has lasted too long for an election.
    pub(super) fn persistent(&self) -> Option<&JoinFailure> {
        self.last.as_ref().filter(|_| self.persists)
    }

    /// Returns the number of attempts if an error is due. A deposed leader can keep its role for `sync_limit_ms`.
    pub(super) fn on_failure(
        &mut self,
        failure: JoinFailure,
        now: u64,
        sync_limit_ms: u64,
    ) -> Option<u32> {
        let leader = failure.leader;
        if self.last.replace(failure).map(|it| it.leader) != Some(leader) {
            (self.since, self.count) = (now, 0);
        }
        self.count += 1;
        self.persists = self.count >= MIN_REPORTED_FAILURES && now > self.since + sync_limit_ms;
        (self.persists && self.log.record(&(), now as i64).is_some()).then_some(self.count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::Sid;
    use std::ops::Range;

    /// Fails once per second, and returns the seconds with an error.
    fn errors(failures: &mut JoinFailures, leader: Sid, seconds: Range<u64>) -> Vec<u64> {
        let failure = || JoinFailure {
            leader,
            cause: String::new(),
            is_epoch_ahead: false,
        };
        seconds
            .filter(|second| (failures.on_failure(failure(), second * 1000, 10_000)).is_some())
            .collect()
    }

    #[test]
    fn only_failures_that_outlast_a_deposed_leader_are_an_error() {
        let failures = &mut JoinFailures::default();
        assert!(errors(failures, 1, 0..10).is_empty());
        assert!(errors(failures, 2, 10..20).is_empty());
        assert_eq!(failures.persistent(), None);
        failures.on_served();
        assert_eq!(errors(failures, 2, 20..100), [31, 91]);
        assert_eq!(failures.persistent().map(|it| it.leader), Some(2));
        failures.on_served();
        assert_eq!(failures.persistent(), None);
    }
}
