//! The learner's side of the core: forwards requests to the leader and matches commits to the
//! waiting clients. It also starts and ends terms for every role.

use super::UnloggedReply;
use super::apply::QueuedOperation;
use super::local_sessions::{SessionUpgradeCheck, refusal};
use super::replies::{PendingReply, ReplyTarget};
use super::resume::ReconnectBarrier;
use super::{LogAppend, ServerCore};
use crate::conn::{PendingHandshake, RequestKind};
use crate::keeper::multi::Form;
use crate::link::CloseMode;
use crate::service::ServingMode;
use crate::sessions::{Session, SessionExpiryQueue};
use crate::time::ClockReading;
use hashbrown::HashMap;
use std::collections::VecDeque;
use std::sync::Arc;
use zooid_proto::client::SyncRequest;
use zooid_proto::ops::Request;
use zooid_proto::quorum::Touch;
use zooid_proto::txn::{TxnHeader, kind};
use zooid_proto::{ErrorCode, Jute, OpCode, Reader, Writer};
use zooid_zab::LearnerRequest;
use zooid_zab::mutations::{PeerSafeguard, without};

/// The cxid of a `sync` that a learner sends on its own behalf. No transaction may have it.
///
/// A Java follower that serves observers matches commits to forwarded requests by session and cxid
/// alone. With cxid 0 it would take the session's creation or expiry for the answer to this `sync`,
/// skip that transaction, and exit at the next one.
const BARRIER_CXID: i32 = i32::MIN;

/// Requests to send to the leader, and the clients that wait for the answers.
#[derive(Default)]
pub(super) struct LeaderRequests {
    pub requests: Vec<LeaderRequest>,
    /// The requests in flight for each session, in reply order.
    pub waiting: HashMap<i64, VecDeque<WaitReason>, foldhash::fast::FixedState>,
    /// The sessions of the syncs in flight, oldest first. The leader's answer names no session, so
    /// answers are matched by order.
    syncs: VecDeque<i64>,
    /// Reconnecting clients whose sessions the leader has yet to revalidate.
    pub revalidations: HashMap<i64, VecDeque<Revalidation>, foldhash::fast::FixedState>,
}

impl LeaderRequests {
    pub(super) fn has_requests(&self) -> bool {
        !self.requests.is_empty()
    }
}

impl WaitReason {
    /// Whether the transaction with `header` is this request's. The creation and the expiry of a
    /// session have cxid 0, which a client may also use.
    #[inline]
    pub(super) fn is_answered_by(&self, header: &TxnHeader) -> bool {
        let WaitReason::Transaction(cxid, reply) = self else {
            return false;
        };
        *cxid == header.cxid
            && match (reply, header.kind) {
                (ReplyTarget::Write { request, .. }, kind::CLOSE_SESSION) => {
                    request.op == OpCode::CloseSession
                }
                (ReplyTarget::Write { .. }, kind::CREATE_SESSION) => false,
                _ => true,
            }
    }
}

pub(super) enum WaitReason {
    /// The transaction with the xid of the request.
    Transaction(i32, ReplyTarget),
    /// The leader's answer to a sync.
    Sync(UnloggedReply),
    /// Only the session's earlier replies.
    EarlierReplies(UnloggedReply),
}

pub(super) struct Revalidation {
    pub handshake: PendingHandshake,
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

impl ServerCore {
    /// Starts serving as a learner, once the leader confirms that this server is up to date.
    pub(crate) fn learn(&mut self, now: ClockReading) {
        self.begin_feed();
        self.begin_term(ServingMode::Learner, now);
        self.shared.set_service(ServingMode::Learner);
    }

    /// Starts a term of the change feed. Everything applied so far is committed.
    pub(super) fn begin_feed(&self) {
        let applied = self.shared.tree.read().last_processed_zxid();
        self.shared.feed.begin_term(applied);
    }

    /// Prepares the sessions for `service`. The caller publishes the new service once everything
    /// else is ready.
    pub(super) fn begin_term(&mut self, service: ServingMode, now: ClockReading) {
        assert!(self.queue.is_empty(), "the previous term has not ended");
        self.sweeps.begin_term(self.has_fast_failover(), now);
        // Only the server that prepares transactions may expire a global session. A learner does
        // not see the activity of clients on other members.
        self.expiry = match service {
            ServingMode::Leader | ServingMode::Alone => SessionExpiryQueue::default(),
            _ => SessionExpiryQueue::of_local(),
        };
        let tree = self.shared.tree.read();
        crate::closed::warn_if_closed(&tree);
        // The tree is the authority on which sessions exist. Each one gets a full timeout again,
        // because its client could not send heartbeats during the election. With fast failover,
        // `inherit_deadlines` then shortens those of clients that were silent before it.
        let stored = tree.sessions().iter().map(|(id, ms)| (*id, *ms));
        let reporting = service == ServingMode::Learner || self.has_fast_failover();
        let sessions = &self.shared.sessions;
        let kept = self.kept_sessions(now);
        sessions.begin_term_with(&kept, stored, reporting, now);
        drop(tree);
        self.restart_renewals(kept, now);
    }

    /// Applies what is committed, so that only uncommitted work remains, and stops accepting more.
    pub(super) fn end_term(&mut self) {
        self.advance_all();
        let applied = self.shared.tree.read().last_processed_zxid();
        match self.shared.service() {
            ServingMode::Leader | ServingMode::Learner => self.shared.feed.end_term(Some(applied)),
            // A member at startup, or a standalone server before a restore.
            ServingMode::Alone => self.shared.feed.end_term(None),
            ServingMode::ReadOnly | ServingMode::Nothing => {}
        }
        self.shared.set_service(ServingMode::Nothing);
        self.leader_requests.requests.clear();
        self.leader_requests.syncs.clear();
        self.appends.clear();
        self.learner_syncs.clear();
        self.deadline_changes.clear();
        self.confirmations = 0;
        self.measured = 0;
    }

    /// Ends the term: disconnects all clients and discards their pending requests. A transaction
    /// that was already proposed may still commit in the next term.
    pub(crate) fn stop_serving(&mut self) {
        self.end_term();
        for link in self.shared.links.read().values() {
            // Writes that this connection has already queued must not execute in the next term.
            link.fence();
            // Replies to committed writes stay valid under any leader, so they are flushed. A
            // client whose reconfig removed its own server or the leader still receives the result.
            link.close(if link.has_pending_output() {
                CloseMode::Flush
            } else {
                CloseMode::Now
            });
            self.woken.push(link.clone());
        }
        // These requests get no error reply, because their outcome is unknown: the next leader may
        // still commit them. Their clients see a connection loss.
        self.leader_requests = LeaderRequests::default();
        self.queue.clear();
        for submit in self.held.take().unwrap_or_default() {
            self.disconnect(submit.into_link());
        }
        // Only now that every connection is closing may replies go out without a lease.
        self.shared.sessions.set_has_leases(false);
        self.leases = Default::default();
    }

    /// Takes the requests for the leader that were produced since the last call.
    pub(crate) fn take_leader_requests(&mut self) -> Vec<LeaderRequest> {
        std::mem::take(&mut self.leader_requests.requests)
    }

    /// Accepts a transaction that was committed, or that was recovered from the end of the log. The
    /// next [`ServerCore::advance`] applies it.
    pub(crate) fn committed(&mut self, append: LogAppend) {
        // The core's queue is gated on this zxid. In an ensemble it tracks the commit point, which
        // can be ahead of this server's own log.
        self.durable_zxid = append.zxid;
        if self.shared.service() == ServingMode::Leader {
            assert!(
                append.zxid <= self.prep.last_zxid(),
                "a leader commits what it made"
            );
            // The leader queued the transaction when it prepared it.
            return;
        }
        let header = TxnHeader::read(&mut Reader::new(&append.payload))
            .expect("the header of a transaction was read when it came");
        let session = header.client_id;
        let is_held = self.held.is_some();
        if is_held {
            self.reconcile(&header);
        }
        // The leader preserves each session's order, so only the session's oldest request can
        // match.
        let is_it = |first: &WaitReason| {
            first.is_answered_by(&header) && !(is_held && without(PeerSafeguard::HeldWritesMatched))
        };
        let waiting = self.leader_requests.waiting.get_mut(&session);
        let asked = waiting.and_then(|all| pop_if(all, is_it));
        let reply = match asked {
            Some(WaitReason::Transaction(_, reply)) => reply,
            // Nobody waits here: the transaction came from another member's client, from the leader
            // itself, or from an earlier term.
            _ => ReplyTarget::NoClient,
        };
        self.queue.push_back(QueuedOperation::Apply(append, reply));
        // After the push, so that the replies held behind this transaction follow it in the queue.
        self.release(session);
    }

    /// Completes the oldest sync in flight.
    pub(crate) fn synced(&mut self) {
        if self.shared.service() == ServingMode::Leader {
            self.confirmations += 1;
            return;
        }
        let Some(session) = self.leader_requests.syncs.pop_front() else {
            return;
        };
        let Some(all) = self.leader_requests.waiting.get_mut(&session) else {
            return;
        };
        // The leader answers in order, so the session's earlier requests have already completed.
        if let Some(WaitReason::Sync(sync)) =
            pop_if(all, |first| matches!(first, WaitReason::Sync(_)))
        {
            self.answer_in_order(sync);
        }
        self.release(session);
    }

    /// Enqueues the session's replies that were waiting only for its earlier replies.
    pub(super) fn release(&mut self, session: i64) {
        while let Some(all) = self.leader_requests.waiting.get_mut(&session) {
            let is_due = |first: &WaitReason| matches!(first, WaitReason::EarlierReplies(_));
            match pop_if(all, is_due) {
                Some(WaitReason::EarlierReplies(answer)) => self.answer_in_order(answer),
                _ if all.is_empty() => drop(self.leader_requests.waiting.remove(&session)),
                _ => return,
            }
        }
    }

    /// Handles the leader's answer to a session revalidation.
    pub(crate) fn revalidation_done(&mut self, session: i64, valid: bool, now: ClockReading) {
        let Some(all) = self.leader_requests.revalidations.get_mut(&session) else {
            return;
        };
        let first = all.pop_front();
        if all.is_empty() {
            self.leader_requests.revalidations.remove(&session);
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
        let (sessions, woken) = (&self.shared.sessions, &mut self.woken);
        let attached = valid
            .then(|| sessions.attach_valid(session, timeout_ms, &handshake.link, now, woken))
            .and_then(Result::ok);
        if !self.has_fast_failover() {
            return self.resume(handshake, attached);
        }
        // The move is applied, and with it all of the session's earlier writes.
        if let Some(session) = &attached {
            self.grant_lease(session, timeout_ms, asked_ms);
        }
        self.answer_handshake(handshake, attached);
    }

    /// Queues a barrier after all that a session has in flight.
    pub(super) fn await_earlier_writes(&mut self, session: &Session, barrier: ReconnectBarrier) {
        let barrier = UnloggedReply::Barrier(barrier);
        if session.is_local() {
            // A local session writes through this member only.
            self.wait(session.id, WaitReason::EarlierReplies(barrier));
            return self.release(session.id);
        }
        // The leader, Java's too, answers a sync after committing all that it had proposed. It has
        // just made this member the session's owner, so it refuses what other members forward later.
        self.forward_barrier(session.id);
        self.wait(session.id, WaitReason::Sync(barrier));
    }

    /// Sends a `sync` that no client has asked for.
    pub(super) fn forward_barrier(&mut self, session: i64) {
        let mut body = Vec::new();
        let path = Some("/".into());
        SyncRequest { path }.write(&mut Writer::for_network(&mut body));
        self.leader_requests
            .requests
            .push(LeaderRequest::Forward(LearnerRequest {
                session,
                cxid: BARRIER_CXID,
                op: OpCode::Sync.code(),
                body,
                identities: Arc::default(),
            }));
        self.leader_requests.syncs.push_back(session);
    }

    /// Registers a session that was opened anywhere in the ensemble.
    pub(super) fn learn_session(&self, id: i64, timeout_ms: i32) {
        if self.shared.sessions.get(id).is_none() {
            // On a learner only local sessions expire, so the time does not matter.
            let sessions = &self.shared.sessions;
            sessions.restore(id, timeout_ms, ClockReading::default());
        }
    }

    pub(super) fn forward_open(&mut self, handshake: PendingHandshake, now: ClockReading) {
        // The learner assigns the ID, but the client learns it only when the transaction that creates
        // the session is applied. No client holds a session that a new leader could lack.
        let sessions = &self.shared.sessions;
        let session = sessions.create(handshake.timeout_ms, &handshake.link, now);
        let reply = ReplyTarget::Open {
            handshake,
            session: session.clone(),
        };
        self.forward_create_session(&session, reply);
    }

    pub(super) fn forward_resume(
        &mut self,
        handshake: PendingHandshake,
        session: i64,
        now: ClockReading,
    ) {
        let known = self.shared.sessions.get(session);
        if known.as_ref().is_some_and(|known| known.is_local()) {
            return self.resume_locally(handshake, session, now);
        }
        // Fence first: the leader would accept a write that the old connection forwards after the
        // revalidation request.
        if let Some(previous) = known.and_then(|known| known.link()) {
            previous.fence();
        }
        let timeout_ms = handshake.timeout_ms;
        let request = LeaderRequest::Revalidate {
            session,
            timeout_ms,
        };
        self.leader_requests.requests.push(request);
        let all = self
            .leader_requests
            .revalidations
            .entry(session)
            .or_default();
        all.push_back(Revalidation {
            handshake,
            asked_ms: now.mono_ms,
        });
    }

    fn forward_create_session(&mut self, session: &Session, reply: ReplyTarget) {
        self.leader_requests
            .requests
            .push(LeaderRequest::Forward(LearnerRequest {
                session: session.id,
                cxid: 0,
                op: kind::CREATE_SESSION,
                body: session.timeout_ms().to_be_bytes().to_vec(),
                identities: Arc::default(),
            }));
        self.wait(session.id, WaitReason::Transaction(0, reply));
    }

    pub(super) fn forward(&mut self, mut request: PendingReply, now: ClockReading) {
        let unaudited = request.begin_audit(&self.shared);
        let (op, xid) = (request.op, request.xid);
        let session = request.session.clone();
        if request.kind == RequestKind::ReadBarrier {
            self.forward_barrier(session.id);
            let barrier = WaitReason::Sync(UnloggedReply::Sync(request));
            return self.wait(session.id, barrier);
        }
        // With fast failover, the request may have to be sent to the next leader. The reply to a
        // sync repeats its path.
        let body = match self.has_fast_failover() || op == OpCode::Sync {
            true => request.body.clone(),
            false => request.take_body(),
        };
        if session.is_local() && op == OpCode::CloseSession {
            let answer = UnloggedReply::CloseLocal(request);
            self.wait(session.id, WaitReason::EarlierReplies(answer));
            return self.release(session.id);
        }
        // A Java leader creates no transaction for a malformed request, so the client would wait
        // forever.
        let is_readable = match op {
            OpCode::Sync => !request.is_malformed_sync(),
            // A leader with the extensions also answers a malformed one.
            _ if Form::of(op, &body).is_some() => self.shared.has_write_extensions(),
            _ => Request::decode(op, &body).is_ok(),
        };
        let refusal_here = unaudited.or((!is_readable).then_some(ErrorCode::MarshallingError));
        // Even a local rejection waits its turn: a client expects replies in request order.
        if let Some(code) = refusal_here {
            let answer = UnloggedReply::Refusal(request, code);
            self.wait(session.id, WaitReason::EarlierReplies(answer));
            return self.release(session.id);
        }
        let need = self.need(&session, op, &body);
        // The upgrade is forwarded first, so the leader knows the session before it prepares the
        // request that needs it.
        if need == SessionUpgradeCheck::Upgrade && self.shared.sessions.make_global(&session, now) {
            self.forward_create_session(&session, ReplyTarget::NoClient);
        }
        let identities = request.ids.clone();
        let awaited = if op == OpCode::Sync {
            self.leader_requests.syncs.push_back(session.id);
            WaitReason::Sync(UnloggedReply::Sync(request))
        } else {
            let reply = ReplyTarget::Write {
                request,
                refusal: refusal(need, op, &body),
            };
            WaitReason::Transaction(xid, reply)
        };
        self.leader_requests
            .requests
            .push(LeaderRequest::Forward(LearnerRequest {
                session: session.id,
                cxid: xid,
                op: op.code(),
                body,
                identities,
            }));
        self.wait(session.id, awaited);
    }

    pub(super) fn wait(&mut self, session: i64, work: WaitReason) {
        let all = self.leader_requests.waiting.entry(session).or_default();
        all.push_back(work);
    }
}

fn pop_if(
    all: &mut VecDeque<WaitReason>,
    is_due: impl FnOnce(&WaitReason) -> bool,
) -> Option<WaitReason> {
    all.front().is_some_and(is_due).then(|| all.pop_front())?
}
