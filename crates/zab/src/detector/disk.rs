//! Samples the latency and the backlog of this member's disk.

use crate::storage::store::{PendingWrite, Store};

/// Unsynced transactions stay in memory. Beyond this size, a follower loses its connection and a
/// leader hands over.
const MAX_BACKLOG_BYTES: u64 = 64 << 20;

/// The reported latency is the maximum of the current and the previous window of this length.
const WINDOW_MS: u64 = 5_000;

/// The operation that is being timed.
#[derive(Debug)]
struct Probe {
    /// Its value is the total size of the appends up to this operation.
    write: PendingWrite<u64>,
    since: u64,
}

#[derive(Debug, Default)]
pub(crate) struct DiskMonitor {
    probe: Option<Probe>,
    /// The total size of the appends that are known to be durable.
    synced_bytes: u64,
    window_start: u64,
    /// The highest latencies in the current and the previous window.
    peaks: [u64; 2],
}

impl DiskMonitor {
    /// Times the newest pending operation, unless one is being timed already.
    pub(crate) fn sample(&mut self, store: &Store, now: u64) {
        self.on_persisted(store, now);
        if now >= self.window_start + WINDOW_MS {
            (self.window_start, self.peaks) = (now, [0, self.peaks[0]]);
        }
        let write = store.last_write();
        if store.is_idle() {
            self.synced_bytes = *write.value();
        } else {
            self.probe.get_or_insert(Probe { write, since: now });
        }
    }

    pub(crate) fn on_persisted(&mut self, store: &Store, now: u64) {
        if let Some(probe) = self.probe.take_if(|probe| store.is_done(&probe.write)) {
            self.peaks[0] = self.peaks[0].max(now.saturating_sub(probe.since));
            self.synced_bytes = *probe.write.value();
        }
    }

    /// How long the operation that is being timed has been pending.
    pub(crate) fn busy_ms(&self, now: u64) -> u64 {
        self.probe
            .as_ref()
            .map_or(0, |probe| now.saturating_sub(probe.since))
    }

    pub(crate) fn latency_ms(&self, now: u64) -> u64 {
        self.busy_ms(now).max(self.peaks[0]).max(self.peaks[1])
    }

    pub(crate) fn is_backlog_full(&self, store: &Store) -> bool {
        store.last_write().value() - self.synced_bytes >= MAX_BACKLOG_BYTES
    }
}
