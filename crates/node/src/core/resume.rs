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

use super::{ServerCore, UnloggedReply};
use crate::conn::PendingHandshake;
use crate::link::{CloseMode, CompletedRequest, Mailbox};
use crate::service::ServingMode;
use crate::sessions::Session;
use crate::time::ClockReading;
use std::sync::Arc;
use zooid_zab::mutations::{PeerSafeguard, without};

/// Holds the reads of a resumed session until it reaches the head of the core's queue.
pub(super) struct ReconnectBarrier {
    handshake: PendingHandshake,
    pub session: Arc<Session>,
}

impl ServerCore {
    /// Resumes a session whose liveness this server decides: any session on a leader or standalone
    /// server, or a local one on a learner. The caller has verified the password.
    pub(super) fn resume_locally(
        &mut self,
        handshake: PendingHandshake,
        id: i64,
        now: ClockReading,
    ) {
        let (sessions, woken) = (&self.shared.sessions, &mut self.woken);
        let attached = sessions.attach_known(id, handshake.timeout_ms, &handshake.link, now, woken);
        let needs_quorum = self.has_fast_failover() && self.shared.service() == ServingMode::Leader;
        match attached.ok() {
            Some(session) if needs_quorum && !session.is_local() => {
                self.resume_on_leader(handshake, session, now);
            }
            // A deposed leader does not know the newest sessions, and its expiries never commit.
            None if needs_quorum => self.confirm(UnloggedReply::SessionEnded(handshake)),
            session => self.resume(handshake, session),
        }
    }

    /// Closes the previous connection of a session whose move is applied. The new connection is
    /// attached only afterwards, except on the leader, which has closed the previous one already.
    pub(super) fn session_moved(&mut self, session: i64) {
        if self.has_fast_failover()
            && self.shared.service() != ServingMode::Leader
            && !without(PeerSafeguard::MoveClosesConnection)
        {
            self.disconnect_session(session);
        }
    }

    /// Disconnects the client of a session, if it is connected to this server.
    pub(super) fn disconnect_session(&mut self, session: i64) {
        let session = self.shared.sessions.get(session);
        if let Some(link) = session.and_then(|session| session.link()) {
            self.disconnect(link);
        }
    }

    /// Answers the handshake of a reconnecting client. `session` is `None` if it has ended.
    pub(super) fn resume(&mut self, handshake: PendingHandshake, session: Option<Arc<Session>>) {
        let is_learner = self.shared.service() == ServingMode::Learner;
        // A learner does not see what other members have forwarded, so it always needs the barrier.
        let may_have_writes = |session: &Session| {
            is_learner || session.last_proposed() > self.shared.tree.read().last_processed_zxid()
        };
        let session = match session {
            Some(session)
                if may_have_writes(&session) && !without(PeerSafeguard::ResumeBarrier) =>
            {
                session
            }
            session => return self.answer_handshake(handshake, session),
        };
        let link = handshake.link.clone();
        link.post(|mailbox| mailbox.established = Some(session.clone()));
        self.woken.push(link);
        // A connection with a blocked read may appear silent. Counting the barrier as a write in
        // flight keeps the session from expiring meanwhile.
        session.begin_write();
        let barrier = ReconnectBarrier {
            handshake,
            session: session.clone(),
        };
        if is_learner {
            self.await_earlier_writes(&session, barrier);
        } else {
            // The queue is in zxid order and already holds all of the session's proposals, so its
            // tail is a sufficient barrier.
            self.answer_in_order(UnloggedReply::Barrier(barrier));
        }
    }

    /// Unblocks the reads of a resumed session whose earlier writes are applied. `zxid` is the last
    /// applied transaction.
    pub(super) fn release_barrier(&mut self, barrier: ReconnectBarrier, zxid: i64) {
        barrier.session.end_write();
        self.complete(barrier.handshake, zxid, |_| {});
    }

    /// Accepts or rejects a handshake immediately, without a barrier.
    pub(super) fn answer_handshake(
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
            link,
            received_ms,
            op,
            permit,
            ..
        } = handshake;
        drop(permit);
        let wake = link.post(|mailbox| {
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
        self.woken.extend(wake.then_some(link));
    }
}
