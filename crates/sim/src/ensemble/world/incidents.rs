//! Records what clients lose during a run, for the comparison in [`parity`](crate::ensemble::parity).

use std::collections::BTreeMap;

use super::Simulation;
use super::clients::RequestKind;
use crate::ensemble::episode::{Ending, StorageFault};

/// The losses of one run.
#[derive(Debug, Default)]
pub(crate) struct Incidents {
    pub(crate) disconnects: Vec<Disconnect>,
    /// When a client learnt that its session had expired, µs.
    pub(crate) expiries: Vec<u64>,
    /// The sessions of the clients that the profile has killed, and when each expired, µs.
    pub(crate) locks: Vec<(i64, Option<u64>)>,
    /// The number of storage episodes with each ending.
    pub(crate) endings: BTreeMap<(StorageFault, Ending), u64>,
    /// The faults after which R1 accepted any history.
    pub(crate) undetectable_faults: u64,
    /// The episodes in which all voters lost writes, and no member ever reported that.
    pub(crate) unreported_losses: u64,
}

/// The loss of an established connection that its client did not choose.
#[derive(Debug)]
pub(crate) struct Disconnect {
    pub(crate) at_us: u64,
    pub(crate) client: usize,
    pub(crate) server: usize,
    /// Whether the server was the target of a fault.
    pub(crate) is_faulty: bool,
    /// Whether a leader could have expired the session.
    pub(crate) is_global: bool,
    /// Whether no reply was possible: the server was paused, or a request needed the leader.
    pub(crate) is_blocked: bool,
    /// Whether the client had given up on an earlier handshake. A server that processes it late takes
    /// the session from the newer connection, with or without fast failover.
    pub(crate) follows_stale_handshake: bool,
}

impl Incidents {
    pub(super) fn record_expiry(&mut self, session: i64, now_us: u64) {
        if let Some((_, freed_us)) = self.locks.iter_mut().find(|(id, _)| *id == session) {
            freed_us.get_or_insert(now_us);
        }
    }
}

impl Simulation {
    fn global_session(&self, c: usize) -> Option<i64> {
        let (id, _) = self.clients[c].session?;
        self.committed.session(id)?.created.map(|_| id)
    }

    pub(super) fn record_disconnect(&mut self, c: usize) {
        let follows_stale_handshake = std::mem::take(&mut self.clients[c].has_stale_handshake);
        let connection = self.clients[c]
            .connection
            .as_ref()
            .expect("the client is connected");
        let server = &self.servers[connection.server];
        let needs_leader = |kind: RequestKind| kind.changes_data() || kind == RequestKind::Sync;
        self.incidents.disconnects.push(Disconnect {
            at_us: self.now_us,
            client: c,
            follows_stale_handshake,
            server: connection.server,
            is_faulty: server.faulty_until_us > self.now_us,
            is_global: self.global_session(c).is_some(),
            is_blocked: server.paused > 0
                || connection
                    .pending
                    .iter()
                    .any(|request| needs_leader(request.kind)),
        });
    }

    /// Lets every client with a global session die silently.
    pub(super) fn kill_clients(&mut self) {
        for c in 0..self.clients.len() {
            if let Some(id) = self.global_session(c) {
                self.incidents.locks.push((id, None));
                self.end_client(c, true);
            }
        }
    }
}
