//! Reports the parents that are running out of sequence numbers to callers that have not authenticated.

use crate::Server;
use crate::security::visibility::ReadPermissions;
use std::collections::BTreeMap;

/// The numbers left, by path. Paths are cut like the busiest ones, and to the root where those are hidden. Of paths
/// that become equal, the lowest value counts.
pub(super) fn numbers_left(server: &Server) -> BTreeMap<String, i32> {
    let shared = &server.shared;
    let anyone = ReadPermissions::on(shared, &[]);
    let counters: Vec<_> = shared.tree.read().high_counters().collect();
    let mut lowest = BTreeMap::new();
    for counter in counters {
        let path = match server.config().shows_hottest() {
            true => anyone.visible_prefix(&shared.tree.read(), &counter.path),
            false => "/",
        };
        let left = lowest.entry(path.to_owned()).or_insert(counter.remaining);
        *left = counter.remaining.min(*left);
    }
    lowest
}
