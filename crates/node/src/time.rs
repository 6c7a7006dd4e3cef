//! Clock values, which callers pass in: this crate reads no clock.

/// A simultaneous reading of the monotonic clock and the wall clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ClockReading {
    /// Monotonic time, ms since an arbitrary origin.
    pub mono_ms: i64,
    /// Unix time, ms.
    pub wall_ms: i64,
}
