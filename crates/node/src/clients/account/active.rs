//! Holds the client limits of a running server, which a reload replaces.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use zooid_config::{ClientLimits, Config};

/// The default of `maxIdentities`. Each identity is compared with each ACL entry, and only
/// a client that keeps adding passwords reaches the limit.
pub const MAX_IDENTITIES: usize = 256;

/// By default, stalled clients keep their output until this part of `waitingBytes.all` is in use.
const QUEUED_BYTES_DIVISOR: u64 = 4;

/// A large reply is reported for at least this long.
const PEAK_INTERVAL_MS: i64 = 300_000;

/// A number that the request path reads without a lock.
#[derive(Debug, Default)]
pub(crate) struct Limit(AtomicU64);

impl Limit {
    #[inline]
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }

    pub(crate) fn set(&self, value: u64) {
        self.0.store(value, Relaxed);
    }
}

/// The limits that the accounts of one server share. See [`ClientLimits`] for their meaning.
#[derive(Debug, Default)]
pub struct ActiveLimits {
    pub(crate) session_bytes: Limit,
    pub(crate) address_bytes: Limit,
    pub(crate) all_bytes: Limit,
    /// The part of `all_bytes` for which the process has no memory.
    pub withheld_bytes: AtomicI64,
    pub(crate) identities: Limit,
    pub(super) session_watches: Limit,
    pub(super) address_watches: Limit,
    /// The watch memory that is available however large the tree is.
    min_watch_bytes: Limit,
    /// The memory that the tree and the watches share; 0 if `watches.bytes` is configured.
    shared_bytes: Limit,
    /// The watches that fit in the measured memory.
    pub(crate) measured_watch_bytes: Limit,
    /// The largest reply that fits in the measured memory, beside all other output.
    pub(crate) measured_reply_bytes: Limit,
    /// Set while the process is about to exceed its memory. The allowances of each connection shrink.
    pub(crate) is_memory_exhausted: AtomicBool,
    is_session_bytes_default: AtomicBool,
    /// The largest reply since the current interval began.
    largest_reply: AtomicU64,
    /// The start of that interval, monotonic ms.
    interval_start_ms: AtomicI64,
    /// The largest reply of the previous interval.
    previous_reply: AtomicU64,
}

impl ActiveLimits {
    pub(crate) fn new(limits: &ClientLimits) -> ActiveLimits {
        let active = ActiveLimits::default();
        active.store(limits);
        active.measured_watch_bytes.set(u64::MAX);
        active.measured_reply_bytes.set(u64::MAX);
        active.identities.set(MAX_IDENTITIES as u64);
        active
    }

    /// Applies `config` to all accounts. `scaled` are its limits, fitted to the machine. By default,
    /// watches may also use what the tree leaves of `tree_memory` bytes.
    pub fn configure(&self, config: &Config, scaled: &ClientLimits, tree_memory: u64) {
        let configured = &config.settings.client_limits;
        self.store(scaled);
        self.identities.set(config.max_identities);
        let is_shared = configured.watch_bytes == u64::MAX;
        self.shared_bytes
            .set(if is_shared { tree_memory } else { 0 });
        // A program that embeds the server may have assigned the field.
        let is_default = !config.is_session_bytes_set
            && configured.session_bytes == ClientLimits::default().session_bytes;
        self.is_session_bytes_default.store(is_default, Relaxed);
    }

    fn store(&self, limits: &ClientLimits) {
        self.session_bytes.set(limits.session_bytes);
        self.address_bytes.set(limits.address_bytes);
        self.all_bytes.set(limits.all_bytes);
        self.session_watches.set(limits.session_watches);
        self.address_watches.set(limits.address_watches);
        self.min_watch_bytes.set(limits.watch_bytes);
    }

    /// Returns the server-wide budget for unsent output that is in effect.
    pub(super) fn output_bytes(&self) -> u64 {
        self.all_bytes
            .get()
            .saturating_add_signed(-self.withheld_bytes.load(Relaxed))
    }

    /// Returns the limit on the unsent output of a connection that has `waiting` such bytes, while
    /// `free` bytes of the server-wide budget remain.
    pub(super) fn max_queued_bytes(&self, waiting: u64, free: i64) -> u64 {
        let all = self.output_bytes();
        let others = all.saturating_add_signed(-free).saturating_sub(waiting);
        let spare = match self.is_session_bytes_default.load(Relaxed) {
            true => (all / QUEUED_BYTES_DIVISOR).saturating_sub(others),
            false => 0,
        };
        self.session_bytes.get().max(spare)
    }

    /// Returns the memory for all watches beside a tree of this size.
    pub(super) fn watch_bytes(&self, tree_bytes: u64) -> u64 {
        let unused = self.shared_bytes.get().saturating_sub(tree_bytes);
        self.min_watch_bytes.get().max(unused)
    }

    /// Returns the watch memory above which the largest watchers are disconnected.
    pub(super) fn retained_watch_bytes(&self, tree_bytes: u64) -> u64 {
        let least = if self.is_memory_exhausted() {
            0
        } else {
            self.min_watch_bytes.get()
        };
        (self.measured_watch_bytes.get().max(least)).min(self.watch_bytes(tree_bytes))
    }

    #[inline]
    pub(crate) fn is_memory_exhausted(&self) -> bool {
        self.is_memory_exhausted.load(Relaxed)
    }

    /// Whether the memory for watches shrinks as the tree grows.
    pub(super) fn shares_memory(&self) -> bool {
        self.shared_bytes.get() > 0
    }

    /// Records the size of a reply to which `multiRead.maxResponseBytes` applies.
    pub(crate) fn record_reply(&self, bytes: usize) {
        // The load keeps the cache line shared between threads.
        if bytes as u64 > self.largest_reply.load(Relaxed) {
            self.largest_reply.fetch_max(bytes as u64, Relaxed);
        }
    }

    /// Returns the largest recorded reply of the last few minutes.
    pub(super) fn recent_reply_bytes(&self, now_ms: i64) -> u64 {
        let restart = |start_ms| (now_ms - start_ms >= PEAK_INTERVAL_MS).then_some(now_ms);
        if (self.interval_start_ms.try_update(Relaxed, Relaxed, restart)).is_ok() {
            self.previous_reply
                .store(self.largest_reply.swap(0, Relaxed), Relaxed);
        }
        (self.previous_reply.load(Relaxed)).max(self.largest_reply.load(Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_reply_is_reported_for_one_more_interval() {
        let limits = ActiveLimits::default();
        limits.record_reply(900);
        limits.record_reply(5);
        let seen = [0, 1, 1, 2].map(|n| limits.recent_reply_bytes(n * PEAK_INTERVAL_MS));
        assert_eq!(seen, [900, 900, 900, 0]);
    }
}
