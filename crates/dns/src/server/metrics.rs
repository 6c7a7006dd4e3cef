//! Counts responses and tracks the staleness of the services.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use tokio::time::Instant;

/// The response codes in numeric order (RFC 1035). No others are sent.
pub(super) const CODES: [&str; 6] = [
    "noerror", "formerr", "servfail", "nxdomain", "notimp", "refused",
];

/// Counters since startup.
#[derive(Debug, Default)]
pub(super) struct QueryCounters {
    pub(super) answers: [AtomicU64; CODES.len()],
    pub(super) limited: AtomicU64,
    stale_since: Mutex<Option<Instant>>,
}

impl QueryCounters {
    pub(super) fn answered(&self, answer: &[u8]) {
        let code = answer.get(3).map(|flags| usize::from(flags & 0xf));
        if let Some(count) = code.and_then(|code| self.answers.get(code)) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(super) fn limited(&self) {
        self.limited.fetch_add(1, Ordering::Relaxed);
    }

    /// Records since when the services may be stale. `None` means that they are current.
    pub(super) fn stale_since(&self, since: Option<Instant>) {
        *self
            .stale_since
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = since;
    }

    pub(super) fn stale_seconds(&self) -> Option<f64> {
        let since = self
            .stale_since
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        since.map(|since| since.elapsed().as_secs_f64())
    }
}
