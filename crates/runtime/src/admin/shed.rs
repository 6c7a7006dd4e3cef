//! Disconnects clients, so that they spread over the other members.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use zooid_node::{CloseCause, ConnHandle};

use crate::Server;

/// Closes `percentage` percent of the client connections, chosen at random, and returns their number.
pub fn shed_connections(server: &Server, percentage: u8) -> usize {
    disconnect(
        server,
        "an administrator shed connections (shed_connections)",
        |handles| {
            let random = RandomState::new();
            handles.sort_by_cached_key(|handle| random.hash_one(handle.id));
            handles.truncate((handles.len() * usize::from(percentage) + 50) / 100);
        },
    )
}

/// Closes the client connections that `select` retains, and returns their number. Their sessions stay
/// alive. The in-process sessions of the HTTP API cannot move, and are exempt.
pub(crate) fn disconnect(
    server: &Server,
    reason: &'static str,
    select: impl FnOnce(&mut Vec<Arc<ConnHandle>>),
) -> usize {
    let mut handles: Vec<_> = server.shared.handles.read().values().cloned().collect();
    handles.retain(|handle| handle.has_socket());
    select(&mut handles);
    for handle in &handles {
        handle.set_close_cause(CloseCause::server(reason));
        handle.disconnect();
    }
    handles.len()
}
