//! Warns in the log about sessions whose end will delay all other clients.

use crate::state::shared::ServerState;
use crate::time::ClockReading;

const CHECK_INTERVAL_MS: i64 = 10_000;

/// The number of a session's ephemeral nodes that causes a warning.
const MIN_REPORTED_NODES: usize = 100_000;

#[derive(Default)]
pub(super) struct EphemeralWarnings {
    next_check_ms: i64,
    /// The sessions that were above the threshold at the last check.
    reported: Vec<i64>,
}

impl EphemeralWarnings {
    pub(super) fn tick(&mut self, shared: &ServerState, now: ClockReading) {
        if now.mono_ms < self.next_check_ms {
            return;
        }
        self.next_check_ms = now.mono_ms + CHECK_INTERVAL_MS;
        let tree = shared.tree.read();
        let large: Vec<_> = tree
            .ephemeral_counts()
            .filter(|&(_, nodes)| nodes >= MIN_REPORTED_NODES)
            .collect();
        drop(tree);
        for &(id, nodes) in large.iter().filter(|(id, _)| !self.reported.contains(id)) {
            let handle = shared.sessions.get(id).and_then(|session| session.handle());
            tracing::warn!(
                session = format_args!("0x{id:x}"),
                peer = handle.map(|handle| tracing::field::display(handle.peer)),
                nodes,
                "a session owns many ephemeral nodes, and all clients will wait while one transaction deletes \
                 them; spread the nodes over several sessions"
            );
        }
        self.reported = large.into_iter().map(|(id, _)| id).collect();
    }
}
