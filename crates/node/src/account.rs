//! Accounts for the server memory that clients hold: unanswered requests, unsent replies and
//! events, and watches. Each is limited per connection and per client address, so that one client
//! cannot starve the others.

#[doc(hidden)]
pub use crate::compat::account::*;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use zooid_config::ClientLimits;
use zooid_tree::WatchUsage;

/// The watch allowance that remains when watch memory is full: this many paths per connection, none
/// longer than `MAX_GUARANTEED_PATH_BYTES` bytes.
const GUARANTEED_WATCHES: usize = 1000;
const MAX_GUARANTEED_PATH_BYTES: usize = 1024;

/// The combined resource usage of all connections from one client address.
#[derive(Debug)]
pub struct ClientUsage {
    limits: ClientLimits,
    bytes: AtomicI64,
    watches: Arc<WatchUsage>,
}

/// A limit that a client has reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExceededLimit {
    /// The configuration key that sets the limit.
    pub key: &'static str,
    /// The configured value.
    pub limit: u64,
}

impl ClientUsage {
    /// Creates an account with no usage.
    pub fn new(limits: ClientLimits) -> ClientUsage {
        ClientUsage {
            limits,
            bytes: AtomicI64::new(0),
            watches: Arc::default(),
        }
    }

    /// The active limits, which the server has scaled to its memory.
    pub(crate) fn limits(&self) -> &ClientLimits {
        &self.limits
    }

    /// Adds `bytes`, which may be negative, and returns the new total.
    pub(crate) fn add(&self, bytes: i64) -> i64 {
        self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes
    }

    /// Returns the limit on unsent output that a connection has exceeded, if any.
    ///
    /// The connection has `waiting` unsent bytes, of which `more` were just added. `of_address` is
    /// the total for its address. `is_full` means that the server-wide budget is exhausted.
    /// `is_caught_up` exempts the connection from its own limit.
    pub(crate) fn exceeded_limit(
        &self,
        waiting: usize,
        more: i64,
        of_address: i64,
        is_full: bool,
        is_caught_up: bool,
    ) -> Option<ExceededLimit> {
        let limits = &self.limits;
        if waiting as u64 > limits.session_bytes && !is_caught_up {
            return Some(ExceededLimit {
                key: "waitingBytes.session",
                limit: limits.session_bytes,
            });
        }
        if more <= 0 || waiting <= GUARANTEED_UNSENT_BYTES {
            return None;
        }
        let reached = |key, limit| Some(ExceededLimit { key, limit });
        if is_full {
            reached("waitingBytes.all", limits.all_bytes)
        } else if of_address.unsigned_abs() > limits.address_bytes && of_address > 0 {
            reached("waitingBytes.address", limits.address_bytes)
        } else {
            None
        }
    }

    /// Whether a connection with this many request bytes in flight must wait for replies before it
    /// submits more.
    pub(crate) fn must_wait(&self, in_flight: u64) -> bool {
        let all = self.bytes.load(Ordering::Relaxed);
        in_flight > self.limits.session_bytes
            || u64::try_from(all).is_ok_and(|all| all > self.limits.address_bytes)
    }

    /// The combined watch usage of the address.
    pub(crate) fn watches(&self) -> &Arc<WatchUsage> {
        &self.watches
    }

    /// Returns the watch limit that a new watch exceeds, if any. The connection watches `own`
    /// paths, the newest of which is `length` bytes long, and all watches on the server use `bytes`
    /// of memory.
    ///
    /// New watches may use half of the budget. A reconnecting client may use all of it, so that the
    /// watches of a failed server's clients fit on any other server. One address may use half of
    /// either amount.
    pub(crate) fn too_many_watches(
        &self,
        own: usize,
        length: usize,
        bytes: usize,
        is_reconnect: bool,
    ) -> Option<ExceededLimit> {
        let exceeds = |limit: u64, count: usize| limit > 0 && count as u64 > limit;
        let limits = &self.limits;
        let (address_watches, budget) = match is_reconnect {
            true => (limits.address_watches.saturating_mul(2), limits.watch_bytes),
            false => (limits.address_watches, limits.watch_bytes / 2),
        };
        // A path that several connections watch is stored only once.
        let of_address = self.watches.bytes().min(bytes);
        let is_full = bytes as u64 > budget || of_address as u64 > budget / 2;
        if exceeds(limits.session_watches, own) {
            Some(ExceededLimit {
                key: "watches.session",
                limit: limits.session_watches,
            })
        } else if exceeds(address_watches, self.watches.paths()) {
            Some(ExceededLimit {
                key: "watches.address",
                limit: limits.address_watches,
            })
        } else if is_full && (own > GUARANTEED_WATCHES || length > MAX_GUARANTEED_PATH_BYTES) {
            Some(ExceededLimit {
                key: "watches.bytes",
                limit: limits.watch_bytes,
            })
        } else {
            None
        }
    }
}

impl Default for ClientUsage {
    fn default() -> ClientUsage {
        ClientUsage::new(ClientLimits::default())
    }
}

/// The unsent bytes that a connection may have regardless of other connections. A client that keeps
/// reading stays below this.
pub const GUARANTEED_UNSENT_BYTES: usize = 256 << 10;
