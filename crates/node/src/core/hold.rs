//! Keeps clients connected during an election, and settles the requests that they had in flight.
//!
//! Once a later epoch is established, an earlier proposal is in its history or will never commit. A
//! link to the leader is FIFO and a history is a prefix, so the committed writes of a session are a
//! prefix of those that wait. They are answered as the history is applied. The others did not happen,
//! and are submitted again in their original order.

use super::apply::QueuedOperation;
use super::learner::WaitReason;
use super::replies::{PendingReply, ReplyTarget};
use super::{LogAppend, ServerCore, UnloggedReply};
use crate::conn::{Request, SessionRequest};
use crate::link::ConnHandle;
use crate::service::ServingMode;
use crate::sessions::Session;
use crate::time::ClockReading;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use zooid_proto::txn::{TxnHeader, kind};
use zooid_proto::{Jute, OpCode, Reader};

/// The session of the barrier that ends a hold. No client has it.
const NO_SESSION: i64 = 0;

/// How often a request is submitted again. It may be the very reason why the link to the leader breaks.
const MAX_RESENDS: usize = 2;

/// When the latest holds began, oldest first, monotonic ms. A request that predates all of them has
/// used up its resends.
#[derive(Default)]
pub(super) struct RecentHolds([Option<i64>; MAX_RESENDS + 1]);

impl RecentHolds {
    fn record(&mut self, now: ClockReading) {
        self.0.rotate_left(1);
        self.0[MAX_RESENDS] = Some(now.mono_ms);
    }

    fn latest(&self) -> Option<i64> {
        self.0[MAX_RESENDS]
    }

    fn may_resend(&self, request: &PendingReply) -> bool {
        Some(request.received_ms) > self.0[0]
    }
}

impl ServerCore {
    /// Ends the term but keeps its connections. Reads continue while their leases last, and all other
    /// requests wait for [`ServerCore::end_hold`] or [`ServerCore::stop_serving`].
    pub(crate) fn begin_hold(&mut self, now: ClockReading) {
        self.end_term();
        if self.held.is_none() {
            self.held = Some(Vec::new());
            self.recent_holds.record(now);
        }
        self.leases.abandon_in_flight();
        // Handshakes are not held: their clients are not connected yet, and try another server.
        let revalidations = std::mem::take(&mut self.leader_requests.revalidations);
        for revalidation in revalidations.into_values().flatten() {
            self.disconnect(revalidation.handshake.link);
        }
        for (session, requests) in std::mem::take(&mut self.leader_requests.waiting) {
            for work in requests {
                match work {
                    WaitReason::Transaction(_, ReplyTarget::Open { handshake, .. }) => {
                        self.disconnect(handshake.link);
                    }
                    work => self.wait(session, work),
                }
            }
        }
        // From here on, the requests of a leader's own clients wait like those of a learner.
        for item in std::mem::take(&mut self.queue) {
            if let Some((session, work)) = self.as_waiting(item) {
                self.wait(session, work);
            }
        }
    }

    /// Converts an entry of a leader's queue, and returns it with its session if a client still waits
    /// for it.
    fn as_waiting(&mut self, work: QueuedOperation) -> Option<(i64, WaitReason)> {
        use QueuedOperation::{Answer, Apply, Confirm};
        match work {
            Apply(append, ReplyTarget::NoClient) => {
                self.disconnect_if_expiry(&append);
                None
            }
            Apply(_, ReplyTarget::Write { request, refusal }) => {
                let (session, xid) = (request.session.id, request.xid);
                let reply = ReplyTarget::Write { request, refusal };
                Some((session, WaitReason::Transaction(xid, reply)))
            }
            Apply(_, ReplyTarget::Open { handshake, .. })
            | Answer(UnloggedReply::SessionEnded(handshake))
            | Confirm(UnloggedReply::SessionEnded(handshake)) => {
                self.disconnect(handshake.link);
                None
            }
            Confirm(answer) => Some((answer.session()?, WaitReason::Sync(answer))),
            Answer(answer) => Some((answer.session()?, WaitReason::EarlierReplies(answer))),
        }
    }

    /// A connection discards requests once its session is expiring, so it cannot continue even if the
    /// expiry never commits.
    fn disconnect_if_expiry(&mut self, append: &LogAppend) {
        let header = TxnHeader::read(&mut Reader::new(&append.payload))
            .expect("a locally encoded transaction decodes");
        if header.kind == kind::CLOSE_SESSION {
            self.disconnect_session(header.client_id);
        }
    }

    /// Queues a request that must not overtake those from before the election.
    pub(super) fn hold(&mut self, submit: Request) {
        let is_handshake = !matches!(submit, Request::Session(_));
        match &mut self.held {
            Some(held) if !is_handshake || self.shared.service() != ServingMode::Nothing => {
                held.push(submit);
            }
            _ => self.disconnect(submit.into_link()),
        }
    }

    /// Prepares a session's waiting requests for a committed transaction of that session.
    pub(super) fn reconcile(&mut self, header: &TxnHeader) {
        let session = header.client_id;
        let is_write = |it: &WaitReason| matches!(it, WaitReason::Transaction(..));
        let earlier = self
            .leader_requests
            .waiting
            .get_mut(&session)
            .and_then(|all| {
                let oldest_write = all.iter().position(is_write)?;
                let is_match = all[oldest_write].is_answered_by(header);
                is_match.then(|| all.drain(..oldest_write).collect::<Vec<_>>())
            });
        let Some(earlier) = earlier else {
            // Another connection has written for this session, so the order of this one is lost.
            if !matches!(
                header.kind,
                kind::ERROR | kind::CREATE_SESSION | kind::CLOSE_SESSION
            ) {
                self.disconnect_session(session);
            }
            return;
        };
        // The answer to a sync was lost with the old link. This write was proposed after the sync, so
        // the state just before it is recent enough.
        for work in earlier {
            if let WaitReason::Sync(answer) | WaitReason::EarlierReplies(answer) = work {
                self.answer_in_order(answer);
            }
        }
    }

    /// Asks the leader to commit all that it has received. A leader that this member has rejoined may
    /// still be working on requests from the previous link.
    pub(crate) fn request_hold_barrier(&mut self) {
        self.forward_barrier(NO_SESSION);
    }

    /// Whether requests are held.
    pub(crate) fn is_holding(&self) -> bool {
        self.held.is_some()
    }

    /// Whether a request of a learner's client waits for the leader.
    pub(crate) fn has_forwarded_requests(&self) -> bool {
        !self.leader_requests.waiting.is_empty()
    }

    /// The sessions that have a connection on this server which may still submit requests.
    pub(crate) fn connected_sessions(&self) -> Vec<Arc<Session>> {
        let mut sessions = self.shared.sessions.all();
        sessions.retain(|session| self.is_connected(session));
        sessions
    }

    /// The sessions that continue in the next term if clients are held. Those include every local
    /// session, whose client could not reconnect during the hold and so gets that time back.
    pub(super) fn kept_sessions(&self, now: ClockReading) -> Vec<Arc<Session>> {
        let Some(since_ms) = self.recent_holds.latest().filter(|_| self.is_holding()) else {
            return Vec::new();
        };
        let sessions = &self.shared.sessions;
        sessions.postpone_expiry(now.mono_ms - since_ms, now);
        let mut kept = sessions.all();
        kept.retain(|session| session.is_local() || self.is_connected(session));
        kept
    }

    fn is_connected(&self, session: &Session) -> bool {
        session.link().is_some_and(|link| self.is_open(&link))
    }

    /// A waiting request keeps the handle of its connection alive after the socket has closed.
    fn is_open(&self, link: &ConnHandle) -> bool {
        !link.is_fenced() && self.shared.links.read().contains_key(&link.id)
    }

    /// Ends the hold, once every earlier request that will ever commit is applied. Returns the
    /// requests that the caller must submit, in order.
    pub(crate) fn end_hold(&mut self) -> Vec<Request> {
        self.advance_all();
        let connected = self.connected_sessions();
        let tree = self.shared.tree.read();
        for session in connected.iter().filter(|session| !session.is_local()) {
            // A connected session is missing from the tree only if its upgrade did not commit.
            if !tree.sessions().contains_key(&session.id) {
                self.shared.sessions.revert_upgrade(session);
                self.shared.sessions.track_expiry(session.clone());
            }
        }
        drop(tree);
        let (mut requests, mut resent) = (Vec::new(), 0);
        let waiting = std::mem::take(&mut self.leader_requests.waiting);
        let mut waiting: Vec<_> = waiting.into_values().collect();
        // An oversized request breaks the link again, and must not take other sessions' with it.
        waiting.sort_by_cached_key(|all| all.iter().map(WaitReason::write_bytes).max());
        for work in waiting.into_iter().flatten() {
            let request = match work {
                WaitReason::Transaction(_, ReplyTarget::Write { request, .. }) => request,
                // An upgrade is repeated by the write that needs it.
                WaitReason::Transaction(..) => continue,
                WaitReason::Sync(answer) | WaitReason::EarlierReplies(answer) => match answer {
                    UnloggedReply::Refusal(request, _)
                    | UnloggedReply::CloseLocal(request)
                    | UnloggedReply::Read(request)
                    | UnloggedReply::Sync(request) => request,
                    // What it waited for came from a fenced connection, and is dropped.
                    UnloggedReply::Barrier(_) | UnloggedReply::SessionEnded(_) => {
                        self.answer_in_order(answer);
                        continue;
                    }
                },
            };
            if self.is_open(&request.link) && !self.recent_holds.may_resend(&request) {
                tracing::warn!(
                    session = format_args!("0x{:x}", request.session.id),
                    op = ?request.op,
                    bytes = request.body.len(),
                    attempts = MAX_RESENDS + 1,
                    "connection closed: the link to the leader was lost each time its request was sent; \
                     if the request is large, check that all members have the same jute.maxbuffer"
                );
                self.disconnect(request.link.clone());
            }
            resent += u64::from(self.is_open(&request.link));
            requests.push(self.revert_admission(request));
        }
        let stats = &self.shared.ensemble.failover;
        (stats.connections_kept).fetch_add(connected.len() as u64, Ordering::Relaxed);
        (stats.requests_resubmitted).fetch_add(resent, Ordering::Relaxed);
        requests.extend(self.held.take().unwrap_or_default());
        for request in &requests {
            if let Request::Session(SessionRequest { request, .. }) = request
                && !self.is_open(&request.link)
            {
                request.link.fence();
            }
        }
        requests
    }

    /// Returns a request to the state in which its connection submitted it.
    fn revert_admission(&self, request: PendingReply) -> Request {
        let sessions = &self.shared.sessions;
        request.session.end_write();
        if !sessions.holds(&request.session) {
            request.link.fence();
        } else if request.op == OpCode::CloseSession {
            sessions.revert_close(&request.session);
            sessions.track_expiry(request.session.clone());
        }
        Request::Session(request.into_request())
    }
}

impl WaitReason {
    fn write_bytes(&self) -> usize {
        match self {
            WaitReason::Transaction(_, ReplyTarget::Write { request, .. }) => request.body.len(),
            _ => 0,
        }
    }
}

impl UnloggedReply {
    fn session(&self) -> Option<i64> {
        match self {
            UnloggedReply::Refusal(request, _)
            | UnloggedReply::CloseLocal(request)
            | UnloggedReply::Read(request)
            | UnloggedReply::Sync(request) => Some(request.session.id),
            UnloggedReply::Barrier(barrier) => Some(barrier.session.id),
            UnloggedReply::SessionEnded(_) => None,
        }
    }
}
