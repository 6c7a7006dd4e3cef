//! Divides the memory for watches among clients.
//!
//! A client's share is a multiple of the memory that is still free, not a fixed part of the total.
//! Nothing is refused while most of it is free, and a client that leaks always leaves some to the
//! next one.

use super::{ActiveLimits, ClientUsage, ExceededLimit};
use crate::ServerState;
use crate::clients::handle::ConnId;
use crate::clients::handle::close_cause::CloseCause;
use std::cmp::Reverse;
use zooid_tree::{Tree, Watches};

/// The allowance that remains when watch memory is full: this many paths per connection, none
/// longer than `MAX_GUARANTEED_PATH_BYTES` bytes.
const GUARANTEED_WATCHES: usize = 1000;
const MAX_GUARANTEED_PATH_BYTES: usize = 1024;

/// The allowance while the process's memory is exhausted, which still serves locks.
const MIN_GUARANTEED_WATCHES: usize = 16;

/// The capacity of a connection's list in [`Watches`].
const MAX_SESSION_WATCHES: u64 = (1 << 28) - 1;

/// A connection, and an address, may hold this many times the free memory.
const CONNECTION_SHARE: u64 = 2;
const ADDRESS_SHARE: u64 = 8;

/// Returns the lowest `watches.bytes` that admits a new watch of a connection. `all`, `own` and
/// `of_address` are the watch memory of the server, of that connection and of its address.
pub fn required_watch_bytes(all: u64, own: u64, of_address: u64) -> u64 {
    // The last quarter is for clients that reconnect from a failed server.
    required_on_reconnect(all, own, of_address).saturating_mul(4) / 3
}

fn required_on_reconnect(all: u64, own: u64, of_address: u64) -> u64 {
    // A path that several connections watch is stored only once.
    let free = (own / CONNECTION_SHARE).max(of_address.min(all) / ADDRESS_SHARE);
    all.saturating_add(free)
}

fn guaranteed_watches(limits: &ActiveLimits) -> usize {
    match limits.is_memory_exhausted() {
        true => MIN_GUARANTEED_WATCHES,
        false => GUARANTEED_WATCHES,
    }
}

impl ClientUsage {
    /// Returns the limit that the newest watch of `conn` exceeds, if any. The connection watches
    /// `own` paths, and the newest is `length` bytes long.
    pub(crate) fn too_many_watches(
        &self,
        (tree, watches): (&Tree, &Watches),
        conn: ConnId,
        own: usize,
        length: usize,
        is_reconnect: bool,
    ) -> Option<ExceededLimit> {
        let check = |key, limit: u64, count: u64| {
            (limit > 0 && count > limit).then_some(ExceededLimit { key, limit })
        };
        let limits = &self.limits;
        let paths = self.watches.paths() as u64;
        let paths = if is_reconnect {
            paths.div_ceil(2)
        } else {
            paths
        };
        let memory = || {
            if own <= guaranteed_watches(limits) && length <= MAX_GUARANTEED_PATH_BYTES {
                return None;
            }
            let required = match is_reconnect {
                true => required_on_reconnect,
                false => required_watch_bytes,
            };
            let (all, own) = (watches.bytes() as u64, watches.bytes_of(conn) as u64);
            let required = required(all, own, self.watches.bytes() as u64);
            check(
                "watches.bytes",
                limits.watch_bytes(tree.memory_bytes()),
                required,
            )
            .or_else(|| check("watches.bytes", limits.measured_watch_bytes.get(), all))
        };
        check("watches.session", limits.session_watches.get(), own as u64)
            .or_else(|| check("watches.session", MAX_SESSION_WATCHES, own as u64))
            .or_else(|| check("watches.address", limits.address_watches.get(), paths))
            .or_else(memory)
    }
}

/// Disconnects the clients with the most watches if the tree has grown into their memory. Counting
/// watches against the tree instead would let one client stop all writes. The caller must hold no lock.
#[cold]
pub(crate) fn evict_watchers(shared: &ServerState, tree_bytes: u64) {
    let limit = shared.client_limits.retained_watch_bytes(tree_bytes);
    let watches = shared.watches.lock();
    let mut excess = (watches.bytes() as u64).saturating_sub(limit);
    if excess == 0 || !shared.client_limits.shares_memory() {
        return;
    }
    let guaranteed = guaranteed_watches(&shared.client_limits);
    let is_evictable =
        |paths, bytes| paths > guaranteed || bytes > 2 * guaranteed * MAX_GUARANTEED_PATH_BYTES;
    let holders = watches.holders().filter(|it| is_evictable(it.1, it.2));
    let mut holders = Vec::from_iter(holders.map(|(conn, _, bytes, _)| (Reverse(bytes), conn)));
    drop(watches);
    holders.sort_unstable();
    for (Reverse(bytes), conn) in holders {
        // A connection that is already closing still releases its watches.
        let handle = shared.handles.read().get(&conn).cloned();
        if let Some(handle) = handle.filter(|handle| !handle.ends_now()) {
            tracing::warn!(
                peer = %handle.peer,
                bytes,
                limit,
                setting = %"watches.bytes",
                "connection closed: the tree needs the memory of the client's watches"
            );
            handle.disconnect_for(CloseCause::server(
                "the tree needs the memory of the client's watches (watches.bytes)",
            ));
        }
        excess = excess.saturating_sub(bytes as u64);
        if excess == 0 {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::account::demand::demands;
    use crate::clients::handle::{ConnHandle, ConnWaker};
    use crate::time::ClockReading;
    use std::sync::Arc;
    use zooid_config::Config;
    use zooid_tree::{Mode, TreeOptions, WatchType};

    const MEMORY: u64 = 16 << 20;

    struct NoopWake;

    impl ConnWaker for NoopWake {
        fn wake(&self) {}
    }

    /// A server with default settings, whose tree and watches share `MEMORY`.
    fn server() -> ServerState {
        let config = Config::default_standalone();
        let now = ClockReading {
            mono_ms: 0,
            wall_ms: 0,
        };
        let shared = ServerState::new(
            config.settings.clone(),
            Tree::new(TreeOptions::default()),
            now,
        );
        let scaled = config.settings.client_limits.clone().within(MEMORY / 4);
        shared.client_limits.configure(&config, &scaled, MEMORY);
        shared
    }

    /// Adds watches of a new connection until one is refused. Returns their percentage of `MEMORY`.
    fn leak(shared: &ServerState, address: &ClientUsage, conn: ConnId, is_reconnect: bool) -> u64 {
        let (tree, mut watches) = (shared.tree.read(), shared.watches.lock());
        for number in 0.. {
            let path = format!("/{conn:04}/{number:02000}");
            let own = watches.add_counted(conn, &path, Mode::StdData, address.watches());
            if (address.too_many_watches((&tree, &watches), conn, own, path.len(), is_reconnect))
                .is_some()
            {
                watches.remove(conn, &path, WatchType::Any);
                break;
            }
        }
        (watches.bytes_of(conn) as u64 * 100 + MEMORY / 2) / MEMORY
    }

    #[test]
    fn a_leak_leaves_memory_to_its_address_to_others_and_to_reconnects() {
        let shared = server();
        let [one, other, third] = [(); 3].map(|()| ClientUsage::of_server(&shared));
        assert_eq!(leak(&shared, &one, 1, false), 50);
        let demand = demands(&shared, 0)[0];
        assert_eq!(
            (demand.setting, demand.required * 100 / demand.limit),
            ("watches.bytes", 99)
        );
        assert_eq!(leak(&shared, &one, 2, false), 17);
        assert_eq!(leak(&shared, &one, 3, false), 0);
        assert_eq!(leak(&shared, &other, 4, false), 6);
        assert_eq!(leak(&shared, &third, 5, true), 19);
    }

    #[test]
    fn a_growing_tree_evicts_only_the_largest_watcher() {
        let shared = server();
        let handles = [1, 2].map(|conn| {
            leak(&shared, &ClientUsage::of_server(&shared), conn, false);
            let handle = Arc::new(ConnHandle::new(
                conn,
                ([127, 0, 0, 1], 1).into(),
                0,
                Box::new(NoopWake),
            ));
            shared.handles.write().insert(conn, handle.clone());
            handle
        });
        for (tree_bytes, expected) in [(MEMORY / 4, [false; 2]), (MEMORY / 2, [true, false])] {
            evict_watchers(&shared, tree_bytes);
            assert_eq!(handles.each_ref().map(|handle| handle.ends_now()), expected);
        }
    }

    #[test]
    fn by_default_queued_output_is_limited_only_under_memory_pressure() {
        let (shared, config) = (server(), Config::default_standalone());
        let limits = &config.settings.client_limits;
        shared.client_limits.configure(&config, limits, MEMORY);
        let exceeds = |account: &ClientUsage, all: i64| {
            let reached = account.exceeded_limit(20 << 20, 1, all, (1 << 30) - all, false);
            reached.map(|it| it.key)
        };
        let account = ClientUsage::of_server(&shared);
        assert_eq!(exceeds(&account, 256 << 20), None);
        assert_eq!(exceeds(&account, 257 << 20), Some("waitingBytes.session"));
        let fixed = ClientUsage::new(limits.clone());
        assert_eq!(exceeds(&fixed, 20 << 20), Some("waitingBytes.session"));
    }
}
