//! Measures the memory of the process, and limits the tree, the watches, queued output and connections to what is left.
//!
//! Their estimates bound them between two measurements. Each measurement corrects for everything that
//! the estimates omit, such as fragmentation and caches.
//!
//! An embedded server relies on the estimates alone.
//!
//! Watches may use the memory that the tree leaves, and the largest watchers are disconnected when it grows. If they
//! counted toward `maxTreeBytes`, one leaking client could stop all writes.

use crate::Server;
use crate::platform;
use crate::resources::memory_limit::MEMORY_RELEASE;
use crate::state::MeasuredMemory;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

/// The next measurement comes before growth at this rate could use the free memory.
const MAX_GROWTH_PER_MS: i64 = 2 << 20;
const MIN_INTERVAL_MS: i64 = 10;
const MAX_INTERVAL_MS: i64 = 1000;

/// How soon a resized container is noticed.
const LIMIT_INTERVAL: Duration = Duration::from_secs(5);

/// Growth stops a twelfth of the limit and this much below it. That reserve is for writes in flight,
/// locks, the program's code and the kernel.
const BASE_RESERVE_BYTES: i64 = 16 << 20;

/// Less unexplained growth is not worth a purge of the allocator.
const MIN_PURGED_BYTES: i64 = 2 << 20;

/// The longest time between purges while memory is short.
const PURGE_INTERVAL: Duration = Duration::from_secs(1);

/// Trimming locks the tree, so the next waits for this multiple of its duration.
const TRIM_BACKOFF_FACTOR: u32 = 50;

/// What an idle connection with TLS takes, including the kernel's share. One without TLS takes two thirds of it.
const CONNECTION_BYTES: i64 = 12 << 10;

/// One measurement, in bytes.
#[derive(Debug, Clone, Copy)]
struct MemoryUsage {
    limit: i64,
    resident: i64,
    tree: i64,
    watches: i64,
    output: i64,
    /// A count.
    connections: i64,
}

impl MemoryUsage {
    fn reserve(&self) -> i64 {
        (self.limit / 12 + BASE_RESERVE_BYTES).min(self.limit / 4)
    }

    /// What the tree may still take. It is negative once the reserve is in use.
    fn free(&self) -> i64 {
        self.limit - self.reserve() - self.resident
    }

    /// Clients yield before the tree does, or one of them could raise the alarm.
    fn free_for_clients(&self) -> i64 {
        self.free() - self.limit / 16
    }

    fn is_exhausted(&self) -> bool {
        self.free() < -self.reserve() / 3
    }

    fn overhead(&self) -> i64 {
        self.resident - self.tree - self.watches - self.output
    }

    /// It is rounded, because each change is sent to the other members.
    fn tree_limit(&self) -> u64 {
        let step = (self.limit / 256).max(1);
        ((self.tree + self.free()) / step * step).max(step) as u64
    }

    /// The first eighth of the memory ranks with the tree, as the default of `watches.bytes` promises.
    fn watch_limit(&self) -> u64 {
        let promised = (self.watches + self.free()).clamp(self.limit / 64, self.limit / 8);
        (self.watches + self.free_for_clients()).max(promised) as u64
    }

    /// One reply at a time may exceed the `budget` for output, and use half of the reserve.
    fn reply_limit(&self, budget: i64) -> u64 {
        (self.output + self.free() + self.reserve() / 2 - budget).max(self.reserve() / 8) as u64
    }

    /// A few connections rank with the tree, so that clients can still come to delete nodes.
    fn connection_limit(&self) -> u64 {
        // The gauge does not see the kernel's share of the open connections.
        let free = self.free_for_clients() - self.connections * CONNECTION_BYTES / 8;
        (self.connections + free / CONNECTION_BYTES).max(self.limit / 64 / CONNECTION_BYTES) as u64
    }

    fn report(&self) -> MeasuredMemory {
        let connections = (self.connections * CONNECTION_BYTES * 2 / 3).min(self.overhead());
        let uses = [
            ("tree", self.tree),
            ("watches", self.watches),
            ("replies", self.output),
            ("connections", connections),
            ("other", self.overhead() - connections),
        ];
        MeasuredMemory {
            max_connections: self.connection_limit(),
            uses: uses.map(|(name, bytes)| (name, bytes.max(0) as u64)),
        }
    }

    /// A buffer can take twice the length of its contents.
    fn output_limit(&self) -> i64 {
        (self.output + self.free_for_clients() / 2).max(self.limit / 64)
    }
}

struct MemoryMonitor<G> {
    gauge: G,
    limit: u64,
    limit_read_at: Instant,
    /// The lowest overhead since the last purge.
    min_overhead: i64,
    purged_at: Instant,
    /// Whether memory may have been freed since the last trim.
    is_trim_due: bool,
    next_trim: Instant,
}

/// Keeps a server within the memory of its process, which must hold nothing else.
pub fn monitor_memory(server: &Arc<Server>) {
    let (Some(gauge), Some(limit)) = (platform::memory_gauge(), platform::memory_limit()) else {
        tracing::info!("memory cannot be measured on this system, so its limits rely on estimates");
        return;
    };
    let mut monitor = MemoryMonitor {
        gauge,
        limit,
        limit_read_at: Instant::now(),
        min_overhead: 0,
        purged_at: Instant::now(),
        is_trim_due: false,
        next_trim: Instant::now(),
    };
    let server = Arc::downgrade(server);
    let run = move || {
        while let Some(free) = server.upgrade().map(|server| monitor.check(&server)) {
            let interval_ms = free.unwrap_or(0) / MAX_GROWTH_PER_MS;
            thread::sleep(Duration::from_millis(
                interval_ms.clamp(MIN_INTERVAL_MS, MAX_INTERVAL_MS) as u64,
            ));
        }
    };
    if let Err(error) = thread::Builder::new().name("memory".into()).spawn(run) {
        tracing::error!(%error, "cannot start the memory monitor, so the limits rely on estimates");
    }
}

impl<G: Fn() -> Option<u64>> MemoryMonitor<G> {
    /// Updates the limits, and returns the free memory. Without a measurement they keep their values.
    fn check(&mut self, server: &Server) -> Option<i64> {
        if server.config().max_tree_bytes == Some(0) {
            server
                .shared
                .set_measured_memory(u64::MAX, u64::MAX, u64::MAX, false);
            server.memory_budget.set_measured(i64::MAX, false);
            *server.memory.lock() = None;
            return Some(i64::MAX);
        }
        if self.limit_read_at.elapsed() >= LIMIT_INTERVAL {
            self.limit = platform::memory_limit().unwrap_or(self.limit);
            self.limit_read_at = Instant::now();
        }
        let was_running = server.shared.is_running();
        let mut usage = self.measure(server)?;
        if self.release_unused(server, &usage) {
            usage = self.measure(server)?;
            self.min_overhead = usage.overhead();
        }
        // A member that synchronises holds a tree or a log that no estimate includes yet.
        if was_running && server.shared.is_running() {
            *server.memory.lock() = Some(usage.report());
            // Stalled readers go before any write is refused for their sake.
            server
                .memory_budget
                .set_measured(usage.output_limit(), usage.free() < 0);
            let [(_, budget), _] = server.memory_budget.sums();
            // TLS encrypts a copy.
            let copies = 1 + u64::from(server.config().clients_tls.is_some());
            server.shared.set_measured_memory(
                usage.tree_limit(),
                usage.watch_limit(),
                usage.reply_limit(budget) / copies,
                usage.is_exhausted(),
            );
        }
        Some(usage.free())
    }

    fn measure(&self, server: &Server) -> Option<MemoryUsage> {
        let watches = server.shared.watches.lock().bytes() as i64;
        let tree = server.shared.tree.read().memory_bytes() as i64;
        let [(output, _), _] = server.memory_budget.sums();
        let (limit, resident) = (self.limit as i64, (self.gauge)()? as i64);
        Some(MemoryUsage {
            limit,
            resident,
            tree,
            watches,
            output,
            connections: server.shared.handles.read().len() as i64,
        })
    }

    /// Returns freed memory to the system before it distorts the limits, and says whether it has.
    fn release_unused(&mut self, server: &Server, usage: &MemoryUsage) -> bool {
        self.min_overhead = self.min_overhead.min(usage.overhead());
        let tolerance = (usage.free_for_clients() / 4).max(MIN_PURGED_BYTES);
        let has_grown = usage.overhead() - self.min_overhead >= tolerance;
        // Overhead that has been freed since does not shrink by itself, and must not hold an alarm.
        let is_short = usage.free_for_clients() < usage.tree / 3;
        let is_due = has_grown || is_short && self.purged_at.elapsed() >= PURGE_INTERVAL;
        self.is_trim_due |= is_due;
        let trims = self.is_trim_due && Instant::now() >= self.next_trim;
        if trims {
            let start = Instant::now();
            // Each call takes the lock again, so requests are served in between.
            while server.shared.tree.write().trim() {}
            while server.shared.watches.lock().trim() {}
            self.next_trim = start + start.elapsed() * TRIM_BACKOFF_FACTOR;
            self.is_trim_due = false;
        }
        let purges = is_due || trims;
        if purges && let Some(release) = MEMORY_RELEASE.get() {
            release();
            self.purged_at = Instant::now();
        }
        purges
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_are_refused_while_the_tree_still_has_room() {
        let with = |resident_mib: i64, connections| MemoryUsage {
            limit: 128 << 20,
            resident: (resident_mib << 20) + connections * CONNECTION_BYTES * 2 / 3,
            tree: (resident_mib - 10) << 20,
            watches: 0,
            output: 0,
            connections,
        };
        let full = (0..)
            .map(|count| with(55, count))
            .find(|it| it.connection_limit() <= it.connections as u64)
            .unwrap();
        assert!(
            full.connections > 3000 && full.tree_limit() > full.tree as u64 + (8 << 20),
            "{full:?}"
        );
        assert_eq!(with(110, 0).connection_limit(), 170);
    }

    #[test]
    fn clients_yield_before_the_tree() {
        // Resident, tree, watches and output in MiB of 1,024, and the limits of the last three.
        for (name, sizes, limits, is_exhausted) in [
            ("empty", [10, 0, 0, 0], [912, 848, 424], false),
            ("fragmented", [900, 500, 0, 0], [520, 22, 16], false),
            ("many watches", [880, 400, 450, 0], [440, 428, 16], false),
            ("stalled readers", [880, 650, 0, 200], [692, 42, 189], false),
            ("exhausted", [960, 820, 100, 0], [780, 62, 16], true),
        ] {
            let [resident, tree, watches, output] = sizes.map(|mib: i64| mib << 20);
            let usage = MemoryUsage {
                limit: 1 << 30,
                resident,
                tree,
                watches,
                output,
                connections: 0,
            };
            let found = [
                usage.tree_limit(),
                usage.watch_limit(),
                usage.output_limit() as u64,
            ];
            assert_eq!(
                (found.map(|it| it >> 20), usage.is_exhausted()),
                (limits, is_exhausted),
                "{name}"
            );
        }
    }
}
