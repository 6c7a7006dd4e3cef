//! Provides all readings of the system clocks.

use crate::platform::{self, coarse_monotonic_ms};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use zooid_node::ClockReading;

/// Reads the wall clock and a monotonic clock that starts at zero with the server.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    start: Instant,
    /// The start time according to [`coarse_monotonic_ms`].
    start_ms: i64,
}

impl Clock {
    /// A clock that starts now.
    pub fn start() -> Clock {
        let start = Instant::now();
        let start_ms = coarse_monotonic_ms(start);
        Clock { start, start_ms }
    }

    /// Returns the current time.
    pub fn now(&self) -> ClockReading {
        let wall = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        ClockReading {
            mono_ms: self.start.elapsed().as_millis() as i64,
            wall_ms: wall.as_millis() as i64,
        }
    }

    /// Returns the monotonic time, up to 10 ms stale, at a third of the cost. Intended for hot
    /// paths.
    pub fn coarse_ms(&self) -> i64 {
        coarse_monotonic_ms(self.start) - self.start_ms
    }

    /// Microseconds since the start of the server.
    pub fn micros(&self) -> u64 {
        self.start.elapsed().as_micros() as u64
    }

    /// Converts a monotonic time in milliseconds to an `Instant`.
    pub fn instant(&self, mono_ms: i64) -> Instant {
        self.start + Duration::from_millis(mono_ms.max(0) as u64)
    }
}

/// Returns the Unix time in milliseconds, as stale as [`Clock::coarse_ms`].
pub fn coarse_wall_ms() -> i64 {
    platform::coarse_wall_ms()
}
