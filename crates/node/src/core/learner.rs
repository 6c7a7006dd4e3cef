//! The role of a follower or an observer: forwards requests to the leader.

use super::hold::{HeldRequests, Holding};
use super::leases::LeaseRenewals;
use super::pipeline::{
    PendingReply, Pipeline, ReplyTarget, SessionUpgradeCheck, UnloggedReply, refusal,
};
use super::waiting::{WaitReason, WaitingRequests};
use crate::clients::sessions::Session;
use crate::conn::{PendingHandshake, Request, RequestKind};
use crate::protocol::keeper_multi::Form;
use crate::time::ClockReading;
use crate::writes::alarms::Author;
use hashbrown::HashMap;
use std::collections::VecDeque;
use std::sync::Arc;
use zooid_proto::client::SyncRequest;
use zooid_proto::quorum::Touch;
use zooid_proto::txn::kind;
use zooid_proto::{ErrorCode, Jute, OpCode, Writer, ops};
use zooid_zab::LearnerRequest;
use zooid_zab::mutations::{PeerSafeguard, without};

/// The cxid of a `sync` that a learner sends on its own behalf. No transaction may have it.
///
/// A Java follower that serves observers matches commits to forwarded requests by session and cxid
/// alone. With cxid 0 it would take the session's creation or expiry for the answer to this `sync`,
/// skip that transaction, and exit at the next one.
const BARRIER_CXID: i32 = i32::MIN;

/// The state of one term as a learner.
pub(super) struct Learner {
    /// The requests that the peer has yet to take.
    pub requests: Vec<LeaderRequest>,
    pub waiting: WaitingRequests,
    /// It is `None` without fast failover.
    pub leases: Option<LeaseRenewals>,
    /// Whether the leader understands Keeper's write extensions.
    pub leader_has_extensions: bool,
    /// The requests that arrived since the election began. It is `Some` until the outcome of the
    /// earlier ones is known.
    held: Option<Vec<Request>>,
    /// The sessions of the syncs in flight, oldest first. The leader's answer names no session, so
    /// answers are matched by order.
    syncs: VecDeque<i64>,
    /// Reconnecting clients whose sessions the leader has yet to revalidate.
    revalidations: HashMap<i64, VecDeque<Revalidation>, foldhash::fast::FixedState>,
}

struct Revalidation {
    handshake: PendingHandshake,
    /// When the leader was asked, monotonic ms.
    asked_ms: i64,
}

/// A request from a learner to its leader.
#[derive(Debug)]
pub(crate) enum LeaderRequest {
    /// A write or a sync.
    Forward(LearnerRequest),
    /// Asks whether a session is still alive.
    Revalidate { session: i64, timeout_ms: i32 },
    /// Asks to extend sessions. A leader also sends this to itself.
    Renew(Vec<Touch>),
}

impl Learner {
    pub(super) fn new(
        leases: Option<LeaseRenewals>,
        held: Option<HeldRequests>,
        leader_has_extensions: bool,
    ) -> Learner {
        let (waiting, held) = held.map(|held| (held.in_flight, held.unsent)).unzip();
        Learner {
            requests: Vec::new(),
            waiting: waiting.unwrap_or_default(),
            leases,
            leader_has_extensions,
            held,
            syncs: VecDeque::new(),
            revalidations: HashMap::default(),
        }
    }

    pub(super) fn is_holding(&self) -> bool {
        self.held.is_some()
    }

    /// Stops holding requests, and returns those from before this term.
    pub(super) fn take_held(&mut self) -> Option<HeldRequests> {
        let unsent = self.held.take()?;
        let in_flight = std::mem::take(&mut self.waiting);
        Some(HeldRequests { in_flight, unsent })
    }

    /// Ends the term. Returns `None` if its clients cannot be held, because they have no leases.
    pub(super) fn into_holding(self, pipeline: &mut Pipeline) -> Option<Holding> {
        let mut holding = Holding::new(self.leases?, self.held.unwrap_or_default());
        for revalidation in self.revalidations.into_values().flatten() {
            pipeline.disconnect(revalidation.handshake.handle);
        }
        holding.keep_forwarded(pipeline, self.waiting);
        Some(holding)
    }

    pub(super) fn submit(&mut self, pipeline: &mut Pipeline, request: Request, now: ClockReading) {
        if let Some(held) = &mut self.held {
            return held.push(request);
        }
        match request {
            Request::Open(handshake) => self.forward_open(pipeline, handshake, now),
            Request::OpenLocal(handshake) => pipeline.open_local(handshake, now),
            Request::Resume { handshake, session } => {
                self.forward_resume(pipeline, handshake, session, now)
            }
            Request::Session(request) => {
                let Some(request) = pipeline.admit(request, now) else {
                    return;
                };
                match request.kind {
                    RequestKind::Write | RequestKind::Sync => self.forward(pipeline, request, now),
                    RequestKind::QueuedRead => self.queue_read(pipeline, request),
                    RequestKind::ReadBarrier => {
                        self.await_barrier(request.session.id, UnloggedReply::Sync(request))
                    }
                }
            }
        }
    }

    /// Places a read directly after the session's earlier writes, which enter the queue on commit.
    fn queue_read(&mut self, pipeline: &mut Pipeline, request: PendingReply) {
        let (session, read) = (request.session.id, UnloggedReply::Read(request));
        if without(PeerSafeguard::QueuedReadsWait) {
            return pipeline.answer_in_order(read);
        }
        self.waiting.answer_in_turn(pipeline, session, read);
    }

    fn forward_open(
        &mut self,
        pipeline: &mut Pipeline,
        handshake: PendingHandshake,
        now: ClockReading,
    ) {
        // The learner assigns the ID, but the client learns it only when the transaction that creates
        // the session is applied. No client holds a session that a new leader could lack.
        let sessions = &pipeline.shared.sessions;
        let session = sessions.create(handshake.timeout_ms, &handshake.handle, now);
        let reply = ReplyTarget::Open {
            handshake,
            session: session.clone(),
        };
        self.forward_create_session(&session, reply);
    }

    fn forward_resume(
        &mut self,
        pipeline: &mut Pipeline,
        handshake: PendingHandshake,
        session: i64,
        now: ClockReading,
    ) {
        let known = pipeline.shared.sessions.get(session);
        if known.as_ref().is_some_and(|known| known.is_local()) {
            let session = pipeline.attach_known(&handshake, session, now);
            return self.resume(pipeline, handshake, session);
        }
        // Fence first: the leader would accept a write that the old connection forwards after the
        // revalidation request.
        if let Some(previous) = known.and_then(|known| known.handle()) {
            previous.fence();
        }
        let timeout_ms = handshake.timeout_ms;
        let request = LeaderRequest::Revalidate {
            session,
            timeout_ms,
        };
        self.requests.push(request);
        let all = self.revalidations.entry(session).or_default();
        all.push_back(Revalidation {
            handshake,
            asked_ms: now.mono_ms,
        });
    }

    fn forward_create_session(&mut self, session: &Session, reply: ReplyTarget) {
        self.requests.push(LeaderRequest::Forward(LearnerRequest {
            session: session.id,
            cxid: 0,
            op: kind::CREATE_SESSION,
            body: session.timeout_ms().to_be_bytes().to_vec(),
            identities: Arc::default(),
        }));
        self.waiting
            .push(session.id, WaitReason::Transaction(0, reply));
    }

    /// Forwards a write or a `sync`.
    fn forward(&mut self, pipeline: &mut Pipeline, mut request: PendingReply, now: ClockReading) {
        let unaudited = request.begin_audit(&pipeline.shared);
        let refused = unaudited.or_else(|| pipeline.check_subtree_acls(&mut request, now));
        let (op, xid) = (request.op, request.xid);
        let session = request.session.clone();
        // With fast failover, the request may have to be sent to the next leader. The reply to a
        // sync repeats its path.
        let body = match self.leases.is_some() || op == OpCode::Sync {
            true => request.body.clone(),
            false => request.take_body(),
        };
        if session.is_local() && op == OpCode::CloseSession {
            let answer = UnloggedReply::CloseLocal(request);
            return self.waiting.answer_in_turn(pipeline, session.id, answer);
        }
        // A Java leader creates no transaction for a malformed request, so the client would wait
        // forever.
        let is_readable = match op {
            OpCode::Sync => !request.is_malformed_sync(),
            // A leader with the extensions also answers a malformed one.
            _ if Form::of(op, &body).is_some() => self.leader_has_extensions,
            _ => ops::Request::decode(op, &body).is_ok(),
        };
        let refusal_here = refused.or((!is_readable).then_some(ErrorCode::MarshallingError));
        let refusal_here = refusal_here.or_else(|| {
            let author = Author::new(session.id, &request.ids);
            let is_refused = pipeline.alarms.refuses_request(author, op, &body);
            is_refused.then_some(ErrorCode::QuotaExceeded)
        });
        // Even a local rejection waits its turn: a client expects replies in request order.
        if let Some(code) = refusal_here {
            // The refusal takes its shape from the request.
            request.request.body = body;
            let answer = UnloggedReply::Refusal(request, code);
            return self.waiting.answer_in_turn(pipeline, session.id, answer);
        }
        let need = pipeline.need(&session, op, &body);
        // The upgrade is forwarded first, so the leader knows the session before it prepares the
        // request that needs it.
        if need == SessionUpgradeCheck::Upgrade
            && pipeline.shared.sessions.make_global(&session, now)
        {
            self.forward_create_session(&session, ReplyTarget::NoClient);
        }
        let identities = request.ids.clone();
        let awaited = if op == OpCode::Sync {
            self.syncs.push_back(session.id);
            WaitReason::Sync(UnloggedReply::Sync(request))
        } else {
            let reply = ReplyTarget::Write {
                request,
                refusal: refusal(need, op, &body),
            };
            WaitReason::Transaction(xid, reply)
        };
        self.requests.push(LeaderRequest::Forward(LearnerRequest {
            session: session.id,
            cxid: xid,
            op: op.code(),
            body,
            identities,
        }));
        self.waiting.push(session.id, awaited);
    }

    /// Sends a `sync` that no client has asked for.
    pub(super) fn forward_barrier(&mut self, session: i64) {
        let mut body = Vec::new();
        let path = Some("/".into());
        SyncRequest { path }.write(&mut Writer::for_network(&mut body));
        self.requests.push(LeaderRequest::Forward(LearnerRequest {
            session,
            cxid: BARRIER_CXID,
            op: OpCode::Sync.code(),
            body,
            identities: Arc::default(),
        }));
        self.syncs.push_back(session);
    }

    /// Handles the leader's answer to a session revalidation.
    pub(super) fn revalidation_done(
        &mut self,
        pipeline: &mut Pipeline,
        session: i64,
        valid: bool,
        now: ClockReading,
    ) {
        let Some(all) = self.revalidations.get_mut(&session) else {
            return;
        };
        let first = all.pop_front();
        if all.is_empty() {
            self.revalidations.remove(&session);
        }
        let Some(Revalidation {
            handshake,
            asked_ms,
        }) = first
        else {
            return;
        };
        let timeout_ms = handshake.timeout_ms;
        // The leader's answer decides, even if the session is not in this server's table.
        let (sessions, woken) = (&pipeline.shared.sessions, &mut pipeline.woken);
        let attached = valid
            .then(|| sessions.attach_valid(session, timeout_ms, &handshake.handle, now, woken))
            .and_then(Result::ok);
        if self.leases.is_none() {
            return self.resume(pipeline, handshake, attached);
        }
        // The move is applied, and with it all of the session's earlier writes.
        if let Some(session) = &attached {
            pipeline.grant_lease(session, timeout_ms, asked_ms);
        }
        pipeline.answer_handshake(handshake, attached);
    }

    /// Answers the handshake of a reconnecting client. A learner does not see what other members have
    /// forwarded, so the client's reads always need a barrier.
    fn resume(
        &mut self,
        pipeline: &mut Pipeline,
        handshake: PendingHandshake,
        session: Option<Arc<Session>>,
    ) {
        let Some(barrier) = pipeline.resume_with_barrier(handshake, session) else {
            return;
        };
        let (session, is_local) = (barrier.session.id, barrier.session.is_local());
        let barrier = UnloggedReply::Barrier(barrier);
        if is_local {
            // A local session writes through this member only.
            return self.waiting.answer_in_turn(pipeline, session, barrier);
        }
        // The leader has just made this member the session's owner, so it refuses what other members
        // forward later.
        self.await_barrier(session, barrier);
    }

    /// Delays an answer until the leader, Java's too, has committed all that it has proposed so far.
    fn await_barrier(&mut self, session: i64, answer: UnloggedReply) {
        self.forward_barrier(session);
        self.waiting.push(session, WaitReason::Sync(answer));
    }

    /// Completes the oldest sync in flight.
    pub(super) fn synced(&mut self, pipeline: &mut Pipeline) {
        if let Some(session) = self.syncs.pop_front() {
            self.waiting.synced(pipeline, session);
        }
    }
}
