//! Accounts for the server memory that clients hold: unanswered requests, unsent replies and
//! events, and watches. Each is limited per connection and per client address, so that one client
//! cannot starve the others.

pub(crate) mod active;
pub(crate) mod demand;
pub(crate) mod watches;

use crate::ServerState;
pub(crate) use active::ActiveLimits;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use zooid_config::ClientLimits;
use zooid_tree::WatchUsage;

/// The combined resource usage of all connections from one client address.
#[derive(Debug)]
pub struct ClientUsage {
    limits: Arc<ActiveLimits>,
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
    /// Creates an account with no usage and fixed limits.
    pub fn new(limits: ClientLimits) -> ClientUsage {
        ClientUsage::with_limits(Arc::new(ActiveLimits::new(&limits)))
    }

    /// Creates an account with no usage, whose limits follow those of the server.
    pub fn of_server(shared: &ServerState) -> ClientUsage {
        ClientUsage::with_limits(shared.client_limits.clone())
    }

    fn with_limits(limits: Arc<ActiveLimits>) -> ClientUsage {
        ClientUsage {
            limits,
            bytes: AtomicI64::new(0),
            watches: Arc::default(),
        }
    }

    /// The active limits, which the server has scaled to its memory.
    pub(crate) fn limits(&self) -> &ActiveLimits {
        &self.limits
    }

    /// Adds `bytes`, which may be negative, and returns the new total.
    pub(crate) fn add(&self, bytes: i64) -> i64 {
        self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes
    }

    /// Returns the limit on unsent output that a connection has exceeded, if any.
    ///
    /// The connection has `waiting` unsent bytes, of which `more` were just added. `of_address` is
    /// the total for its address. `free` is what remains of the server-wide budget.
    /// `is_caught_up` exempts the connection from its own limit.
    pub(crate) fn exceeded_limit(
        &self,
        waiting: usize,
        more: i64,
        of_address: i64,
        free: i64,
        is_caught_up: bool,
    ) -> Option<ExceededLimit> {
        let limits = &self.limits;
        let reached = |key, limit| Some(ExceededLimit { key, limit });
        if waiting as u64 > limits.session_bytes.get()
            && !is_caught_up
            && waiting as u64 > limits.max_queued_bytes(waiting as u64, free)
        {
            reached("waitingBytes.session", limits.session_bytes.get())
        } else if more <= 0
            || waiting <= MIN_GUARANTEED_UNSENT_BYTES
            || waiting <= GUARANTEED_UNSENT_BYTES && !limits.is_memory_exhausted()
        {
            None
        } else if free < 0 {
            reached("waitingBytes.all", limits.output_bytes())
        } else if of_address.unsigned_abs() > limits.address_bytes.get() && of_address > 0 {
            reached("waitingBytes.address", limits.address_bytes.get())
        } else {
            None
        }
    }

    /// Whether a connection with this many request bytes in flight must wait for replies before it
    /// submits more.
    pub(crate) fn must_wait(&self, in_flight: u64) -> bool {
        let all = self.bytes.load(Ordering::Relaxed);
        in_flight > self.limits.session_bytes.get()
            || u64::try_from(all).is_ok_and(|all| all > self.limits.address_bytes.get())
    }

    /// The combined watch usage of the address.
    pub(crate) fn watches(&self) -> &Arc<WatchUsage> {
        &self.watches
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

/// That allowance while the process's memory is exhausted.
const MIN_GUARANTEED_UNSENT_BYTES: usize = 16 << 10;
