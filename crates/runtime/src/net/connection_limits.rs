//! Enforces the limits on client connections.

use crate::Server;
use crate::net::filtered_socket::FilteredSocket;
pub use crate::net::rejection_log::RejectionLogLimiter;
use crate::resources::descriptors::{self, RESERVED_CONNECTIONS};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use zooid_config::ClientLimits;
use zooid_node::SessionEvent;
use zooid_node::account::ClientUsage;

/// Counts and limits the connections on all client ports.
pub struct ConnectionLimiter {
    /// `None` follows the server's limits.
    limits: Option<ClientLimits>,
    counts: Mutex<ConnectionCounts>,
    refused: RejectionLogLimiter,
    /// The reserved connections for other hosts and for this one. They are separate, so that no
    /// remote client can fail a local probe.
    reserved: [Arc<Semaphore>; 2],
}

#[derive(Default)]
struct ConnectionCounts {
    by_address: HashMap<IpAddr, AddressUsage>,
    all: u32,
    /// The sockets that wait for their close, and the time of the last one's turn.
    closing: u64,
    last_close: Option<Instant>,
    /// The number of clients that the open file limit allowed when it was last read.
    limit: u64,
}

/// Closes keep this interval once they are `CLOSE_BURST` ahead of it.
const CLOSE_INTERVAL: Duration = Duration::from_micros(250);
const CLOSE_BURST: Duration = Duration::from_millis(50);

const MAX_CLOSING: u64 = 8192;

impl ConnectionCounts {
    /// Returns the turn of a socket, unless it is to be closed at once.
    fn defer_close(&mut self, now: Instant) -> Option<Instant> {
        // Every client must still be able to reconnect.
        if self.closing >= MAX_CLOSING || u64::from(self.all) + self.closing > self.limit / 2 {
            return None;
        }
        let turn = self
            .last_close
            .map_or(now, |last| now.max(last + CLOSE_INTERVAL));
        self.last_close = Some(turn);
        let is_deferred = turn > now + CLOSE_BURST;
        self.closing += u64::from(is_deferred);
        is_deferred.then_some(turn)
    }
}

/// The connections from one address.
struct AddressUsage {
    /// Counts per port. As in Java, the per-address limit applies to each port separately.
    at: [u32; 3],
    account: Arc<ClientUsage>,
}

/// The transports that a port accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum PortSecurity {
    /// Plain text.
    Plain,
    /// Plain text and TLS.
    Both,
    /// TLS.
    Secure,
}

/// A connection permit, released on drop.
pub struct ConnectionPermit {
    limiter: Arc<ConnectionLimiter>,
    address: IpAddr,
    security: PortSecurity,
    account: Arc<ClientUsage>,
}

impl ConnectionPermit {
    /// Returns the resource account shared by all connections from this address.
    pub fn account(&self) -> Arc<ClientUsage> {
        self.account.clone()
    }
}

/// The right of a connection to stay open.
pub(crate) enum Admission {
    Ordinary(ConnectionPermit),
    /// Beyond a limit, only for a four-letter word or an administrator.
    Reserved {
        _permit: OwnedSemaphorePermit,
        account: Arc<ClientUsage>,
    },
}

/// How long a reserved connection may stay silent, so that idle sockets cannot hold the reserve.
const RESERVED_TIMEOUT_MS: u64 = 2000;

impl Admission {
    pub(crate) fn account(&self) -> Arc<ClientUsage> {
        match self {
            Admission::Ordinary(permit) => permit.account(),
            Admission::Reserved { account, .. } => account.clone(),
        }
    }

    /// The time allowed for the TLS handshake, and again for the session's.
    pub(crate) fn handshake_timeout_ms(&self, server: &Server) -> u64 {
        match self {
            Admission::Ordinary(_) => server.config().sessionless_timeout_ms,
            Admission::Reserved { .. } => RESERVED_TIMEOUT_MS,
        }
    }
}

impl ConnectionLimiter {
    /// Creates a limiter with no connections, whose accounts have fixed limits.
    pub fn new(limits: ClientLimits) -> ConnectionLimiter {
        ConnectionLimiter {
            limits: Some(limits),
            ..ConnectionLimiter::reloadable()
        }
    }

    /// Creates a limiter with no connections, whose accounts follow the server's limits.
    pub(crate) fn reloadable() -> ConnectionLimiter {
        let taken = ConnectionCounts {
            limit: descriptors::for_clients(),
            ..ConnectionCounts::default()
        };
        ConnectionLimiter {
            limits: None,
            counts: Mutex::new(taken),
            refused: RejectionLogLimiter::default(),
            reserved: [(); 2].map(|()| Arc::new(Semaphore::new(RESERVED_CONNECTIONS as usize))),
        }
    }

    /// Acquires a connection permit, or returns `None` if a limit is reached.
    pub fn take(
        self: &Arc<Self>,
        server: &Server,
        address: IpAddr,
        security: PortSecurity,
    ) -> Option<ConnectionPermit> {
        // One lock covers the checks and the increment, because both ports accept concurrently.
        let mut taken = self.counts.lock();
        let here = taken.by_address.get(&address);
        let here = here.map_or(0, |here| here.at[security as usize]);
        let of_address = server.config().client_connection_limit();
        if let Some(limit) = of_address.filter(|limit| here >= *limit) {
            let why = "too many connections from one address (maxClientCnxns)";
            return self.refuse(server, address, limit.into(), why);
        }
        let all = taken.all;
        if let Some(limit) = server.config().max_cnxns.filter(|limit| all >= *limit) {
            let why = "too many connections (maxCnxns)";
            return self.refuse(server, address, limit.into(), why);
        }
        let limit = server.max_connections_in_memory();
        if u64::from(all) >= limit {
            let why = "too many connections: the memory is full; add memory or members";
            return self.refuse(server, address, limit, why);
        }
        // The open file limit can be raised at run time, so it is read again before refusing.
        let open = u64::from(all) + taken.closing;
        if open >= taken.limit {
            taken.limit = descriptors::for_clients();
        }
        if open >= taken.limit {
            let why = "too many connections: the open file limit (ulimit -n) is reached";
            return self.refuse(server, address, taken.limit, why);
        }
        taken.all += 1;
        let here = taken
            .by_address
            .entry(address)
            .or_insert_with(|| AddressUsage {
                at: [0; 3],
                account: self.new_account(server),
            });
        here.at[security as usize] += 1;
        Some(ConnectionPermit {
            limiter: self.clone(),
            address,
            security,
            account: here.account.clone(),
        })
    }

    /// Like [`ConnectionLimiter::take`], but falls back to a reserved connection.
    pub(crate) fn admit(
        self: &Arc<Self>,
        server: &Server,
        address: IpAddr,
        security: PortSecurity,
        is_local: bool,
    ) -> Option<Admission> {
        if let Some(permit) = self.take(server, address, security) {
            return Some(Admission::Ordinary(permit));
        }
        // A remote host with many connections is probably the cause, and would use up the reserve.
        let held =
            (self.counts.lock().by_address.get(&address)).map_or(0, |it| it.at[security as usize]);
        let is_at_limit = server
            .config()
            .client_connection_limit()
            .is_some_and(|limit| held >= limit);
        if !is_local && (is_at_limit || u64::from(held) >= RESERVED_CONNECTIONS) {
            return None;
        }
        let reserve = self.reserved[usize::from(is_local)].clone();
        Some(Admission::Reserved {
            _permit: reserve.try_acquire_owned().ok()?,
            account: self.new_account(server),
        })
    }

    /// Closes a socket that its client has closed. Thousands of closes at once would delay the other clients, so they
    /// take turns, during which they count only toward the open file limit.
    pub(crate) async fn close(&self, admission: Admission, wire: FilteredSocket) {
        let Some(turn) = self.counts.lock().defer_close(Instant::now()) else {
            return wire.end().await;
        };
        drop(admission);
        tokio::time::sleep_until(turn.into()).await;
        wire.end().await;
        self.counts.lock().closing -= 1;
    }

    fn new_account(&self, server: &Server) -> Arc<ClientUsage> {
        let fixed = self.limits.clone().map(ClientUsage::new);
        Arc::new(fixed.unwrap_or_else(|| ClientUsage::of_server(&server.shared)))
    }

    fn refuse(
        &self,
        server: &Server,
        address: IpAddr,
        limit: u64,
        why: &'static str,
    ) -> Option<ConnectionPermit> {
        let rejected = &server.shared.stats.events.connections_rejected;
        rejected.fetch_add(1, Ordering::Relaxed);
        if let Some(times) = self.refused.record(why, Instant::now()) {
            tracing::warn!(%address, limit, times, "{why}");
            let event = SessionEvent::AddressRefused(address, why, server.clock.now().wall_ms);
            server.shared.session_events.push(event);
        }
        None
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut taken = self.limiter.counts.lock();
        taken.all -= 1;
        if let Some(here) = taken.by_address.get_mut(&self.address) {
            here.at[self.security as usize] -= 1;
            if here.at == [0; 3] {
                taken.by_address.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_burst_of_closes_waits_and_only_with_descriptors_to_spare() {
        for (limit, deferred) in [(1000, 0), (4000, 1001), (100_000, MAX_CLOSING)] {
            let now = Instant::now();
            let mut counts = ConnectionCounts {
                all: 1000,
                limit,
                ..ConnectionCounts::default()
            };
            assert!((0..200).all(|_| counts.defer_close(now).is_none()));
            let turns = Vec::from_iter((0..10_000).filter_map(|_| counts.defer_close(now)));
            assert_eq!((turns.len() as u64, counts.closing), (deferred, deferred));
            assert!(turns.windows(2).all(|it| it[1] - it[0] == CLOSE_INTERVAL));
        }
    }
}
