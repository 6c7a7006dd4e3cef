//! Keeps a session's requests in order when its client reconnects.
//!
//! Within one connection, a read waits for the connection's unanswered writes. A session can also
//! have writes in flight from an earlier connection, to this server or to another member. Two rules
//! extend the ordering to those writes:
//!
//! 1. **Fencing.** Once a session is resumed, writes from its earlier connections are dropped.
//! 2. **Barrier.** The new connection gets its session immediately, but its handshake counts as an
//!    unanswered write, and so blocks reads, until the session's earlier writes are applied here.
//!
//! With fast failover, the leader also logs the move as an error transaction, because the previous
//! member may keep its connection across an election and must never send its writes again. That
//! transaction follows all earlier writes, so the handshake waits for it instead of for a barrier.

use super::Pipeline;
use crate::clients::handle::{CloseMode, CompletedRequest, Mailbox, SESSION_OPENED};
use crate::clients::sessions::Session;
use crate::conn::PendingHandshake;
use crate::time::ClockReading;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use zooid_zab::mutations::{PeerSafeguard, without};

/// Holds the reads of a resumed session until it reaches the head of the core's queue.
pub(crate) struct ReconnectBarrier {
    handshake: PendingHandshake,
    pub session: Arc<Session>,
}

impl Pipeline {
    /// Attaches a connection to a session whose liveness this server decides: any session on a leader
    /// or standalone server, or a local one on a learner. Returns `None` if the session has ended.
    pub(crate) fn attach_known(
        &mut self,
        handshake: &PendingHandshake,
        id: i64,
        now: ClockReading,
    ) -> Option<Arc<Session>> {
        let (sessions, woken) = (&self.shared.sessions, &mut self.woken);
        sessions
            .attach_known(id, handshake.timeout_ms, &handshake.handle, now, woken)
            .ok()
    }

    /// Answers the handshake of a reconnecting client. `session` is `None` if it has ended. Returns
    /// the barrier, which the caller must queue after the session's earlier writes.
    pub(crate) fn resume_with_barrier(
        &mut self,
        handshake: PendingHandshake,
        session: Option<Arc<Session>>,
    ) -> Option<ReconnectBarrier> {
        let session = match session {
            Some(session) if !without(PeerSafeguard::ResumeBarrier) => session,
            session => {
                self.answer_handshake(handshake, session);
                return None;
            }
        };
        let handle = handshake.handle.clone();
        handle.post(|mailbox| mailbox.established = Some(session.clone()));
        self.woken.push(handle);
        // A connection with a blocked read may appear silent. Counting the barrier as a write in
        // flight keeps the session from expiring meanwhile.
        session.begin_write();
        Some(ReconnectBarrier { handshake, session })
    }

    /// Unblocks the reads of a resumed session whose earlier writes are applied. `zxid` is the last
    /// applied transaction.
    pub(super) fn release_barrier(&mut self, barrier: ReconnectBarrier, zxid: i64) {
        barrier.session.end_write();
        self.complete(barrier.handshake, zxid, |_| {});
    }

    /// Accepts or rejects a handshake immediately, without a barrier.
    pub(crate) fn answer_handshake(
        &mut self,
        handshake: PendingHandshake,
        session: Option<Arc<Session>>,
    ) {
        let zxid = self.shared.tree.read().last_processed_zxid();
        match session {
            Some(_) => self.complete(handshake, zxid, |mailbox| mailbox.established = session),
            None => self.reject_handshake(handshake, zxid),
        }
    }

    /// Tells a reconnecting client that its session has ended.
    pub(super) fn reject_handshake(&mut self, handshake: PendingHandshake, zxid: i64) {
        self.complete(handshake, zxid, |mailbox| {
            mailbox.refused = true;
            mailbox.close.get_or_insert(CloseMode::Flush);
        });
    }

    /// Completes a handshake, which then no longer counts as an outstanding request.
    pub(super) fn complete(
        &mut self,
        handshake: PendingHandshake,
        zxid: i64,
        outcome: impl FnOnce(&mut Mailbox),
    ) {
        let PendingHandshake {
            handle,
            received_ms,
            op,
            permit,
            ..
        } = handshake;
        drop(permit);
        if op == SESSION_OPENED {
            let created = &self.shared.stats.sessions_created;
            created.fetch_add(1, Ordering::Relaxed);
        }
        let wake = handle.post(|mailbox| {
            outcome(mailbox);
            mailbox.answered.push(CompletedRequest {
                op,
                xid: 0,
                zxid,
                received_ms,
                bytes: 0,
                is_measured: false,
            });
        });
        self.woken.extend(wake.then_some(handle));
    }
}
