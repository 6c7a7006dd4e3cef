//! Describes a client that a reload would lock out.

use super::messages::LockedOutClient;
use std::sync::atomic::Ordering::Relaxed;
use zooid_node::ServerState;
use zooid_node::auth::{SUPER, user_of};
use zooid_node::handle::ConnHandle;

/// Names the client of a connection by its address, session and logins, and counts the nodes that it would lose.
pub(super) fn describe(shared: &ServerState, connection: &ConnHandle) -> LockedOutClient {
    let (session, ids) = (
        connection.counters.session.load(Relaxed),
        connection.identities(),
    );
    // Neither names a user: `ip` repeats the address, and `super` only marks the privilege to bypass ACLs.
    let logins = ids.iter().filter(|id| !matches!(id.scheme(), "ip" | SUPER));
    LockedOutClient {
        address: connection.peer,
        session: format!("{session:#x}"),
        users: logins
            .map(|id| format!("{}:{}", id.scheme(), user_of(id)))
            .collect(),
        ephemerals: shared.tree.read().ephemeral_count_of(session),
    }
}
