//! Limits client TLS handshakes in flight and counts their outcomes.

use crate::net::rejection_log::RejectionLogLimiter;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

/// Divides the limit to give one address's share, so that a client that never completes its
/// handshakes cannot lock out others.
const PER_ADDRESS_DIVISOR: u32 = 2;

/// The TLS handshakes in flight, and counters of their outcomes.
#[derive(Default)]
pub struct TlsHandshakeTracker {
    pub(super) in_flight: Mutex<HashMap<IpAddr, u32>>,
    /// Failed handshakes.
    pub failed: AtomicU64,
    /// Connections closed because too many handshakes were in flight.
    pub exceeded: AtomicU64,
    /// Remote connections to a port that accepts plaintext.
    pub plain_remote: AtomicU64,
    /// Loopback connections to a port that accepts plaintext.
    pub plain_local: AtomicU64,
    /// Rate-limits the log lines about closed connections.
    pub(super) log_limiter: RejectionLogLimiter,
}

impl TlsHandshakeTracker {
    /// Returns the number of handshakes in flight.
    pub fn in_flight_count(&self) -> u64 {
        self.in_flight.lock().values().copied().map(u64::from).sum()
    }

    /// Returns the lowest limit that allows the handshakes in flight.
    pub(crate) fn required_limit(&self) -> u64 {
        let busiest = self.in_flight.lock().values().copied().max().unwrap_or(0);
        (u64::from(busiest) * u64::from(PER_ADDRESS_DIVISOR)).max(self.in_flight_count())
    }

    /// Counts a connection to a port that accepts plaintext. As in Java, only servers with TLS
    /// count these.
    pub fn count_plain(&self, address: IpAddr) {
        let counter = match address.is_loopback() {
            true => &self.plain_local,
            false => &self.plain_remote,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    /// Logs why a connection was closed, rate-limited per reason.
    pub fn log_closed(&self, peer: SocketAddr, why: &str) {
        if let Some(times) = self.log_limiter.record(why, Instant::now()) {
            tracing::warn!(%peer, times, "connection closed: {why}");
        }
    }

    /// Resets the `failed` and `exceeded` counters.
    pub fn reset(&self) {
        for counter in [&self.failed, &self.exceeded] {
            counter.store(0, Ordering::Relaxed);
        }
    }

    /// Counts a new handshake, or returns the limit that was reached and its description.
    pub(super) fn add(&self, address: IpAddr, limit: u32) -> Result<(), (u32, &'static str)> {
        let mut in_flight = self.in_flight.lock();
        let all: u32 = in_flight.values().sum();
        if all >= limit {
            return Err((limit, "too many TLS handshakes"));
        }
        let of_address = limit.div_ceil(PER_ADDRESS_DIVISOR);
        let here = in_flight.entry(address).or_default();
        if *here >= of_address {
            return Err((of_address, "too many TLS handshakes from one address"));
        }
        *here += 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_cannot_have_all_handshakes() {
        let handshakes = TlsHandshakeTracker::default();
        let [one, other, third] = [1, 2, 3].map(|last| IpAddr::from([10, 0, 0, last]));
        for _ in 0..3 {
            assert!(handshakes.add(one, 5).is_ok());
        }
        assert!(
            handshakes
                .add(one, 5)
                .unwrap_err()
                .1
                .contains("from one address")
        );
        assert!(handshakes.add(other, 5).is_ok() && handshakes.add(third, 5).is_ok());
        assert_eq!(
            handshakes.add(third, 5),
            Err((5, "too many TLS handshakes"))
        );
        assert_eq!(handshakes.in_flight_count(), 5);
        assert!(TlsHandshakeTracker::default().add(one, 1).is_ok());
    }
}
