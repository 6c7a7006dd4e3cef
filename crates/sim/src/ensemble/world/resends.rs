//! Checks B1: a member resends a write a bounded number of times, and never after it has dropped
//! the write's connection.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::Simulation;
use super::connections::SocketId;
use crate::ensemble::check::committed::RequestId;
use crate::ensemble::history::digest;

const MAX_RESENDS: u32 = 2;

struct SentWrite {
    id: RequestId,
    server: usize,
    socket: SocketId,
    /// How often that server has forwarded it.
    forwards: u32,
}

/// The writes of all clients, by the digest of their body, which contains their ID.
#[derive(Default)]
pub(super) struct SentWrites(HashMap<u64, SentWrite, FixedState>);

impl SentWrites {
    pub(super) fn record(&mut self, id: RequestId, body: &[u8], server: usize, socket: SocketId) {
        self.0.insert(
            digest(body),
            SentWrite {
                id,
                server,
                socket,
                forwards: 0,
            },
        );
    }
}

impl Simulation {
    /// Checks a request that server `s` forwards. An observer master only relays those of others.
    pub(super) fn check_forward(&mut self, s: usize, body_digest: u64) -> Result<(), String> {
        let write = self.sent_writes.0.get_mut(&body_digest);
        let Some(write) = write.filter(|write| write.server == s) else {
            return Ok(());
        };
        let (id, socket, resends) = (write.id, write.socket, write.forwards);
        write.forwards += 1;
        if resends == 0 {
            return Ok(());
        }
        self.count_coverage("a resent write");
        self.log_event(|| format!("resend {}: {id}", s + 1));
        if resends > MAX_RESENDS {
            return Err(format!("B1: write {id} was resent {resends} times"));
        }
        match self.socket(s, socket) {
            Some(_) => Ok(()),
            None => Err(format!("B1: write {id} was resent for a closed connection")),
        }
    }
}
