//! Describes a client that a reload would lock out.

use super::messages::LockedOutClient;
use std::sync::atomic::Ordering::Relaxed;
use zooid_node::ServerState;
use zooid_node::auth::{SUPER, user_of};
use zooid_node::link::ConnHandle;

pub(super) fn describe(shared: &ServerState, link: &ConnHandle) -> LockedOutClient {
    let (session, ids) = (link.counters.session.load(Relaxed), link.identities());
    let logins = ids.iter().filter(|id| !matches!(id.scheme(), "ip" | SUPER));
    LockedOutClient {
        address: link.peer,
        session: format!("{session:#x}"),
        users: logins
            .map(|id| format!("{}:{}", id.scheme(), user_of(id)))
            .collect(),
        ephemerals: shared.tree.read().ephemeral_count_of(session),
    }
}
