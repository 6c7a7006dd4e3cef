//! Limits the query rate and the connections of each client.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

/// The size of the counter table. Addresses that collide share a counter.
const COUNTER_TABLE_SIZE: usize = 4096;

/// Counts events per address in the current second.
#[derive(Debug)]
pub(super) struct RateLimiter {
    limit: u32,
    started: Instant,
    hash: RandomState,
    /// The upper half holds a second, the lower half the count in that second.
    counters: Box<[AtomicU64]>,
}

impl RateLimiter {
    /// Allows `limit` events per second, or any number if it is 0.
    pub(super) fn new(limit: u32) -> RateLimiter {
        RateLimiter {
            limit,
            started: Instant::now(),
            hash: RandomState::new(),
            counters: (0..COUNTER_TABLE_SIZE).map(|_| AtomicU64::new(0)).collect(),
        }
    }

    /// Counts an event and returns whether it is within the limit.
    pub(super) fn allows(&self, client: IpAddr) -> bool {
        self.limit == 0
            || client.to_canonical().is_loopback()
            || self.counts(client, self.started.elapsed().as_secs())
    }

    fn counts(&self, client: IpAddr, second: u64) -> bool {
        let which = self.hash.hash_one(network(client)) as usize % COUNTER_TABLE_SIZE;
        let count = |now: u64| match now >> 32 == second {
            true => now + 1,
            false => second << 32 | 1,
        };
        let order = Ordering::Relaxed;
        let before = self.counters[which].try_update(order, order, |now| Some(count(now)));
        let before = before.unwrap_or_else(|now| now);
        count(before) & u64::from(u32::MAX) <= self.limit.into()
    }
}

/// Identifies a client: an IPv4 address, or an IPv6 /64.
fn network(client: IpAddr) -> u128 {
    match client.to_canonical() {
        IpAddr::V4(address) => u128::from(u32::from(address)),
        IpAddr::V6(address) => u128::from(address) >> 64 << 64,
    }
}

/// The /24 of an IPv4 address. Responses to any address in it load the same link.
pub(super) fn subnet(client: IpAddr) -> IpAddr {
    match client.to_canonical() {
        IpAddr::V4(address) => {
            let [a, b, c, _] = address.octets();
            [a, b, c, 0].into()
        }
        // Already counted by /64.
        address @ IpAddr::V6(_) => address,
    }
}

/// Counts the connections of each client.
#[derive(Debug, Clone, Default)]
pub(super) struct ConnectionLimiter(Arc<Mutex<HashMap<u128, usize>>>);

/// A connection permit, which is released on drop.
#[derive(Debug)]
pub(super) struct ConnectionPermit {
    limiter: ConnectionLimiter,
    network: u128,
}

impl ConnectionLimiter {
    /// Returns `None` if the client already has `limit` connections.
    pub(super) fn acquire(&self, client: IpAddr, limit: usize) -> Option<ConnectionPermit> {
        let network = network(client);
        let mut taken = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let count = taken.entry(network).or_default();
        if *count >= limit {
            return None;
        }
        *count += 1;
        let limiter = self.clone();
        Some(ConnectionPermit { limiter, network })
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut taken = self
            .limiter
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = taken.get_mut(&self.network) {
            *count -= 1;
            if *count == 0 {
                taken.remove(&self.network);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_count_restarts_every_second() {
        let rate = RateLimiter::new(3);
        let client = IpAddr::from([192, 0, 2, 1]);
        let allowed = |second| (0..5).filter(|_| rate.counts(client, second)).count();
        assert_eq!(allowed(0), 3);
        assert_eq!(allowed(1), 3);
        assert!(rate.allows([127, 0, 0, 1].into()));
        assert!((0..5).all(|_| RateLimiter::new(0).allows(client)));
    }

    #[test]
    fn a_closed_connection_frees_its_permit() {
        let limiter = ConnectionLimiter::default();
        let client = IpAddr::from([192, 0, 2, 1]);
        let first = limiter.acquire(client, 1);
        assert!(first.is_some() && limiter.acquire(client, 1).is_none());
        assert!(limiter.acquire([192, 0, 2, 2].into(), 1).is_some());
        drop(first);
        assert!(limiter.acquire(client, 1).is_some());
        assert!(limiter.0.lock().unwrap().is_empty());
    }
}
