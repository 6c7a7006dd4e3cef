//! Keeps clients connected during an election, and settles the requests that they had in flight.
//!
//! Once a later epoch is established, an earlier proposal is in its history or will never commit. A
//! link to the leader is FIFO and a history is a prefix, so the committed writes of a session are a
//! prefix of those that wait. They are answered as the history is applied. The others did not happen,
//! and are submitted again in their original order.

use super::LogAppend;
use super::leases::LeaseRenewals;
use super::pipeline::{PendingReply, Pipeline, QueuedOperation, ReplyTarget, UnloggedReply};
use super::waiting::{WaitReason, WaitingRequests};
use crate::clients::handle::close_cause::CloseCause;
use crate::conn::{Request, SessionRequest};
use crate::time::ClockReading;
use std::sync::atomic::Ordering;
use zooid_proto::txn::{TxnHeader, kind};
use zooid_proto::{Jute, OpCode, Reader};

/// How often a request is submitted again. It may be the very reason why the link to the leader breaks.
const MAX_RESENDS: usize = 2;

/// When the latest holds began, oldest first, monotonic ms. A request that predates all of them has
/// used up its resends.
#[derive(Default)]
pub(super) struct RecentHolds([Option<i64>; MAX_RESENDS + 1]);

impl RecentHolds {
    pub(super) fn record(&mut self, now: ClockReading) {
        self.0.rotate_left(1);
        self.0[MAX_RESENDS] = Some(now.mono_ms);
    }

    pub(super) fn latest(&self) -> Option<i64> {
        self.0[MAX_RESENDS]
    }

    fn may_resend(&self, request: &PendingReply) -> bool {
        Some(request.received_ms) > self.0[0]
    }
}

/// The state of a member that has no leader, but keeps its clients.
pub(super) struct Holding {
    pub leases: LeaseRenewals,
    pub requests: HeldRequests,
}

/// The requests that pass from one term to the next.
pub(super) struct HeldRequests {
    /// Those that an earlier leader may have received.
    pub in_flight: WaitingRequests,
    /// Those that arrived since the election began, and must not overtake the others.
    pub unsent: Vec<Request>,
}

impl Holding {
    pub(super) fn new(mut leases: LeaseRenewals, unsent: Vec<Request>) -> Holding {
        leases.abandon_in_flight();
        let in_flight = WaitingRequests::default();
        Holding {
            leases,
            requests: HeldRequests { in_flight, unsent },
        }
    }

    /// Holds a request. Handshakes are never held: their clients are not connected yet, and try
    /// another server.
    pub(super) fn submit(&mut self, pipeline: &mut Pipeline, request: Request) {
        match request {
            Request::Session(_) => self.requests.unsent.push(request),
            handshake => pipeline.disconnect(handshake.into_link()),
        }
    }

    /// Takes over the requests that a learner had sent to its leader.
    pub(super) fn keep_forwarded(&mut self, pipeline: &mut Pipeline, forwarded: WaitingRequests) {
        for (session, requests) in forwarded.into_sessions() {
            for work in requests {
                match work {
                    WaitReason::Transaction(_, ReplyTarget::Open { handshake, .. }) => {
                        pipeline.disconnect(handshake.handle);
                    }
                    work => self.requests.in_flight.push(session, work),
                }
            }
        }
    }

    /// Takes over the requests of a leader's own clients, which then wait like those of a learner.
    pub(super) fn keep_uncommitted(&mut self, pipeline: &mut Pipeline) {
        for item in std::mem::take(&mut pipeline.queue) {
            if let Some((session, work)) = as_waiting(pipeline, item) {
                self.requests.in_flight.push(session, work);
            }
        }
    }
}

impl HeldRequests {
    /// Ends the hold, once every earlier request that will ever commit is applied. Returns the
    /// requests that the caller must submit, in order.
    pub(super) fn settle(
        self,
        pipeline: &mut Pipeline,
        recent_holds: &RecentHolds,
    ) -> Vec<Request> {
        let connected = pipeline.connected_sessions();
        let tree = pipeline.shared.tree.read();
        for session in connected.iter().filter(|session| !session.is_local()) {
            // A connected session is missing from the tree only if its upgrade did not commit.
            if !tree.sessions().contains_key(&session.id) {
                pipeline.shared.sessions.revert_upgrade(session);
                pipeline.shared.sessions.track_expiry(session.clone());
            }
        }
        drop(tree);
        let (mut requests, mut resent) = (Vec::new(), 0);
        let waiting = self.in_flight.into_sessions();
        let mut waiting: Vec<_> = waiting.map(|(_, requests)| requests).collect();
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
                        pipeline.answer_in_order(answer);
                        continue;
                    }
                },
            };
            if pipeline.is_open(&request.handle) && !recent_holds.may_resend(&request) {
                tracing::warn!(
                    session = format_args!("0x{:x}", request.session.id),
                    op = ?request.op,
                    bytes = request.body.len(),
                    attempts = MAX_RESENDS + 1,
                    "connection closed: the link to the leader was lost each time its request was sent; \
                     if the request is large, check that all members have the same jute.maxbuffer"
                );
                request.handle.set_close_cause(CloseCause::server(
                    "the link to the leader was lost each time its request was sent",
                ));
                pipeline.disconnect(request.handle.clone());
            }
            resent += u64::from(pipeline.is_open(&request.handle));
            requests.push(revert_admission(pipeline, request));
        }
        let stats = &pipeline.shared.ensemble.failover;
        (stats.connections_kept).fetch_add(connected.len() as u64, Ordering::Relaxed);
        (stats.requests_resubmitted).fetch_add(resent, Ordering::Relaxed);
        requests.extend(self.unsent);
        for request in &requests {
            if let Request::Session(SessionRequest { request, .. }) = request
                && !pipeline.is_open(&request.handle)
            {
                request.handle.fence();
            }
        }
        requests
    }
}

/// Converts an entry of a leader's queue, and returns it with its session if a client still waits
/// for it.
fn as_waiting(pipeline: &mut Pipeline, work: QueuedOperation) -> Option<(i64, WaitReason)> {
    use QueuedOperation::{Answer, Apply, Confirm};
    match work {
        Apply(append, ReplyTarget::NoClient) => {
            disconnect_if_expiry(pipeline, &append);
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
            pipeline.disconnect(handshake.handle);
            None
        }
        Confirm(answer) => Some((answer.session()?, WaitReason::Sync(answer))),
        Answer(answer) => Some((answer.session()?, WaitReason::EarlierReplies(answer))),
    }
}

/// A connection discards requests once its session is expiring, so it cannot continue even if the
/// expiry never commits.
fn disconnect_if_expiry(pipeline: &mut Pipeline, append: &LogAppend) {
    let header = TxnHeader::read(&mut Reader::new(&append.payload))
        .expect("a locally encoded transaction decodes");
    if header.kind == kind::CLOSE_SESSION {
        pipeline.disconnect_session(header.client_id);
    }
}

/// Returns a request to the state in which its connection submitted it.
fn revert_admission(pipeline: &Pipeline, request: PendingReply) -> Request {
    let sessions = &pipeline.shared.sessions;
    request.session.end_write();
    if !sessions.holds(&request.session) {
        request.handle.fence();
    } else if request.op == OpCode::CloseSession {
        sessions.revert_close(&request.session);
        sessions.track_expiry(request.session.clone());
    }
    Request::Session(request.into_request())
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
