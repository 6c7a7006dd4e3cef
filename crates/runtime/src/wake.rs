//! Wakes the connections for which the core has output.

use std::sync::Arc;
use tokio::runtime::Handle;
use zooid_node::ConnHandle;

/// Up to this many connections are woken at once.
const MAX_UNPACED: usize = 128;
/// The watchers that a worker serves before it polls the sockets again.
const WATCHERS_PER_WORKER: usize = 16;

/// Wakes a herd of watchers in groups. Tokio runs tasks in order, so every other client would
/// otherwise wait for the whole herd.
#[inline]
pub(crate) fn wake_all(links: impl ExactSizeIterator<Item = Arc<ConnHandle>>) {
    if links.len() <= MAX_UNPACED {
        return links.for_each(|link| link.wake());
    }
    let (watchers, others): (Vec<_>, Vec<_>) = links.partition(|link| link.has_only_events());
    others.iter().for_each(|link| link.wake());
    if !watchers.is_empty() {
        tokio::spawn(wake_in_groups(watchers));
    }
}

async fn wake_in_groups(watchers: Vec<Arc<ConnHandle>>) {
    let workers = Handle::current().metrics().num_workers();
    for group in watchers.chunks(WATCHERS_PER_WORKER * workers) {
        group.iter().for_each(|link| link.wake());
        tokio::task::yield_now().await;
    }
}
