//! Measures how close the clients of a server are to the limits that Apache ZooKeeper lacks.

use super::watches::required_watch_bytes;
use crate::ServerState;
use std::sync::atomic::Ordering::Relaxed;

/// The use of one limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Demand {
    /// The setting that raises the limit.
    pub setting: &'static str,
    /// The lowest value of the setting that would not affect any current client.
    pub required: u64,
    /// The value in effect.
    pub limit: u64,
}

impl Demand {
    /// Describes the use of a limit.
    pub fn new(setting: &'static str, required: u64, limit: u64) -> Demand {
        Demand {
            setting,
            required,
            limit,
        }
    }
}

/// Returns the use of each enabled limit. `now_ms` is the monotonic time.
pub fn demands(shared: &ServerState, now_ms: i64) -> Vec<Demand> {
    let limits = &shared.client_limits;
    let tree_bytes = shared.capacity.tree_bytes.load(Relaxed);

    let watches = shared.watches.lock();
    let (mut paths, mut address_paths, mut watch_bytes) = (0, 0, 0);
    for (_, own, bytes, address) in watches.holders() {
        paths = paths.max(own as u64);
        address_paths = address_paths.max(address.paths() as u64);
        let required =
            required_watch_bytes(watches.bytes() as u64, bytes as u64, address.bytes() as u64);
        watch_bytes = watch_bytes.max(required);
    }
    drop(watches);

    let (mut queued, mut address_queued, mut identities) = (0, 0, 0);
    for handle in shared.handles.read().values() {
        queued = queued.max(handle.waiting() as u64);
        address_queued = address_queued.max(handle.account().bytes.load(Relaxed).max(0) as u64);
        identities = identities.max(handle.identity_usage());
    }
    let (all, free) = (limits.output_bytes(), shared.output_budget.load(Relaxed));
    let reply = limits.recent_reply_bytes(now_ms);
    let max_reply = shared.settings().multi_read_max_bytes as u64;

    let table = [
        ("watches.bytes", watch_bytes, limits.watch_bytes(tree_bytes)),
        ("watches.session", paths, limits.session_watches.get()),
        (
            "watches.address",
            address_paths,
            limits.address_watches.get(),
        ),
        (
            "waitingBytes.session",
            queued,
            limits.max_queued_bytes(queued, free),
        ),
        (
            "waitingBytes.address",
            address_queued,
            limits.address_bytes.get(),
        ),
        // It also bounds the size of a reply.
        (
            "waitingBytes.all",
            all.saturating_add_signed(-free).max(reply),
            all,
        ),
        ("multiRead.maxResponseBytes", reply, max_reply),
        ("maxIdentities", identities, limits.identities.get()),
    ];
    let enabled = table.into_iter().filter(|it| (1..u64::MAX).contains(&it.2));
    Vec::from_iter(enabled.map(|(setting, required, limit)| Demand::new(setting, required, limit)))
}
