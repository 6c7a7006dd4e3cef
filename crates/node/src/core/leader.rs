//! The leader's side of the core: starts a term and handles the requests that learners forward.

use super::apply::QueuedOperation;
use super::replies::{PendingReply, ReplyTarget};
use super::{LogAppend, ServerCore, UnloggedReply};
use crate::conn::PendingHandshake;
use crate::prep::{PrepProcessor, Requester};
use crate::service::ServingMode;
use crate::sessions::{Session, SessionOwner};
use crate::time::ClockReading;
use std::sync::Arc;
use zooid_proto::leadership::TransferRequest;
use zooid_proto::quorum::SESSION_MOVE_CXID;
use zooid_proto::txn::kind;
use zooid_proto::{ErrorCode, OpClass, OpCode, Reader, zxid};
use zooid_zab::mutations::{PeerSafeguard, without};
use zooid_zab::{ConnId, LearnerRequest, Peer};

/// A gap in a leader's contact with its quorum counts as an outage if it exceeds both this and one
/// tick, ms. The leader pings twice per tick.
const MIN_OUTAGE_MS: i64 = 250;

/// An output of the leader's core. The order of outputs is significant.
pub(crate) enum LeaderOutput {
    Proposal(LogAppend),
    /// The position of a learner's sync among the proposals.
    Sync {
        learner: u64,
    },
}

impl ServerCore {
    /// Starts preparing the transactions of `epoch`, once a quorum has this server's history.
    pub(crate) fn lead(&mut self, epoch: i64, now: ClockReading) {
        let first = zxid::make(epoch, 0);
        // The feed starts first, so that it begins at the last applied zxid and not at the epoch
        // marker, which appears in no log.
        self.begin_feed();
        self.shared.tree.write().set_last_processed_zxid(first);
        self.begin_term(ServingMode::Leader, now);
        // Pending changes from an earlier term are discarded. Whatever survived is in the tree.
        self.prep = PrepProcessor::new(&self.shared.tree.read());
        self.durable_zxid = first;
        self.quorum_contact_ms = now.mono_ms;
        self.ended_sessions = Default::default();
        // Publish the role last: connections start submitting as soon as they see it.
        self.shared.set_service(ServingMode::Leader);
    }

    /// Whether there are proposals, syncs, deadlines or requests for the peer.
    pub(crate) fn has_peer_output(&self) -> bool {
        !self.appends.is_empty()
            || !self.learner_syncs.is_empty()
            || !self.deadline_changes.is_empty()
            || self.leader_requests.has_requests()
    }

    /// Takes the proposals and syncs produced since the last call, in request order.
    pub(crate) fn take_leader_outputs(&mut self) -> Vec<LeaderOutput> {
        let syncs = std::mem::take(&mut self.learner_syncs);
        let mut syncs = syncs.into_iter().peekable();
        let mut made = Vec::with_capacity(self.appends.len() + syncs.len());
        for (at, append) in self.take_appends().into_iter().enumerate() {
            // A sync records how many proposals preceded it. Emitting it any earlier would let the
            // learner answer before those proposals commit.
            while let Some((_, learner)) = syncs.next_if(|(before, _)| *before <= at) {
                made.push(LeaderOutput::Sync { learner });
            }
            made.push(LeaderOutput::Proposal(append));
        }
        made.extend(syncs.map(|(_, learner)| LeaderOutput::Sync { learner }));
        made
    }

    /// Takes the leadership transfer that the last prepared request has been promised.
    pub(crate) fn take_accepted_transfer(&mut self) -> Option<TransferRequest> {
        self.prep.accepted_transfer.take()
    }

    /// Handles a client request that a learner forwarded.
    pub(crate) fn learner_request(
        &mut self,
        learner: u64,
        request: &LearnerRequest,
        peer: &Peer,
        now: ClockReading,
    ) {
        // The term has ended. The request needs no answer, because a learner that loses its leader
        // sends it again or disconnects its client.
        if self.shared.service() != ServingMode::Leader {
            return;
        }
        if request.op == kind::CREATE_SESSION {
            return self.open_for_learner(learner, request, now);
        }
        let op = OpCode::from_i32(request.op).filter(|op| {
            op.class() == OpClass::Write && !matches!(op, OpCode::Check) || *op == OpCode::Sync
        });
        let Some(op) = op else {
            return self.refuse_learner(learner, request, ErrorCode::Unimplemented, now);
        };
        if op == OpCode::Sync {
            let turn = (self.appends.len(), learner);
            return self.learner_syncs.push(turn);
        }
        let sessions = &self.shared.sessions;
        let session = sessions.get(request.session);
        if op == OpCode::CloseSession
            && let Some(session) = &session
        {
            // If the session has already expired, this request closes nothing.
            sessions.begin_close(session);
        }
        // A request from a member that no longer owns the session is rejected. Otherwise a delayed
        // write could take effect after those that the client sent through its new server.
        let session_check = match &session {
            Some(session) => session.claim(SessionOwner::Learner(learner)),
            // The session may be local to the learner, unless its ID carries this server's ID.
            None if self.may_be_elsewhere(request.session) => Ok(()),
            None => Err(ErrorCode::SessionExpired),
        };
        // An ephemeral node needs a live global session, or no transaction would ever delete it.
        let ephemeral_check = match &session {
            Some(session) if !session.is_local() => session_check,
            _ => Err(ErrorCode::SessionExpired),
        };
        let requester = Requester {
            session: Some(request.session),
            session_check,
            ephemeral_check,
            xid: request.cxid,
            ids: &request.identities,
            peer: Some(peer),
        };
        let tree = self.shared.tree.read();
        let settings = &self.shared.settings;
        let made = match session_check {
            // This precedes all other checks. The new owner may have a request with the same xid,
            // and would take any other result for the reply to it.
            Err(ErrorCode::SessionMoved) if op != OpCode::CloseSession => {
                Err(ErrorCode::SessionMoved)
            }
            _ => (self.prep).request(settings, &tree, &requester, op, &request.body, now),
        };
        if let Err(code) = &made {
            self.count_quota(*code, op, &request.body);
        }
        // Even a rejected request needs a transaction: the learner answers its client on commit.
        let append = made.unwrap_or_else(|code| self.prep.refuse(&tree, &requester, code, now));
        drop(tree);
        // If the client now reconnects to the leader, its reads must wait for this transaction.
        if let Some(session) = session {
            session.proposed(append.zxid);
        }
        self.enqueue(append, ReplyTarget::NoClient);
    }

    fn may_be_elsewhere(&self, session: i64) -> bool {
        let settings = &self.shared.settings;
        settings.local_sessions
            && (session >> 56) as u8 != settings.server_id
            && !self.ended_sessions.contains(session)
    }

    fn open_for_learner(&mut self, learner: u64, request: &LearnerRequest, now: ClockReading) {
        let timeout_ms = Reader::new(&request.body).i32().unwrap_or_default();
        let sessions = &self.shared.sessions;
        let session = sessions.open_for_learner(request.session, timeout_ms, learner, now);
        let append = self.opening(&session, now);
        self.enqueue(append, ReplyTarget::NoClient);
    }

    fn refuse_learner(
        &mut self,
        learner: u64,
        request: &LearnerRequest,
        code: ErrorCode,
        now: ClockReading,
    ) {
        tracing::warn!(
            learner,
            op = request.op,
            "a learner forwarded a request with an unknown operation code"
        );
        let requester = Requester {
            xid: request.cxid,
            ..Requester::internal(Some(request.session))
        };
        let tree = self.shared.tree.read();
        let append = self.prep.refuse(&tree, &requester, code, now);
        drop(tree);
        self.enqueue(append, ReplyTarget::NoClient);
    }

    /// Returns whether a session that a client resumes on `learner` is alive. If so, the learner
    /// becomes its owner.
    pub(crate) fn revalidate(
        &mut self,
        learner: u64,
        session: i64,
        timeout_ms: i32,
        now: ClockReading,
    ) -> bool {
        let (sessions, woken) = (&self.shared.sessions, &mut self.woken);
        let is_valid = self.shared.service() == ServingMode::Leader
            && sessions.revalidate(session, timeout_ms, learner, now, woken);
        if is_valid && self.has_fast_failover() {
            self.extend_deadline(session, timeout_ms);
            self.log_move(session, ReplyTarget::NoClient, now);
        }
        is_valid
    }

    /// Answers the handshake of a session that has moved to the leader, once the move is committed.
    pub(super) fn resume_on_leader(
        &mut self,
        handshake: PendingHandshake,
        session: Arc<Session>,
        now: ClockReading,
    ) {
        self.grant_lease(&session, session.timeout_ms(), now.mono_ms);
        self.extend_deadline(session.id, session.timeout_ms());
        self.log_move(session.id, ReplyTarget::Open { handshake, session }, now);
    }

    /// Proposes the transaction that records a session's move.
    fn log_move(&mut self, session: i64, reply: ReplyTarget, now: ClockReading) {
        let requester = Requester {
            xid: SESSION_MOVE_CXID,
            ..Requester::internal(Some(session))
        };
        let tree = self.shared.tree.read();
        let append = (self.prep).refuse(&tree, &requester, ErrorCode::SessionMoved, now);
        drop(tree);
        self.enqueue(append, reply);
    }

    /// Handles a `sync` or a read barrier of the leader's own client.
    pub(super) fn sync_on_leader(&mut self, request: PendingReply) {
        if request.is_malformed_sync() {
            let refusal = UnloggedReply::Refusal(request, ErrorCode::MarshallingError);
            return self.answer_in_order(refusal);
        }
        self.confirm(UnloggedReply::Sync(request));
    }

    /// Enqueues an answer that follows all earlier transactions and needs a quorum's confirmation.
    pub(super) fn confirm(&mut self, answer: UnloggedReply) {
        self.learner_syncs
            .push((self.appends.len(), ConnId::LOCAL.0));
        self.queue.push_back(QueuedOperation::Confirm(answer));
    }

    /// Records the time since which this leader has heard a quorum. Clients could not reach it during
    /// an outage, whether it was paused or partitioned, so their sessions get that time back.
    pub(crate) fn record_quorum_contact(&mut self, contact_ms: i64, now: ClockReading) {
        let gap_ms = contact_ms - self.quorum_contact_ms;
        if self.is_outage(gap_ms) {
            tracing::info!(
                outage_ms = gap_ms,
                "session expiry is postponed: the leader had no contact with a quorum"
            );
            self.shared.sessions.postpone_expiry(gap_ms, now);
        }
        self.quorum_contact_ms += gap_ms.max(0);
    }

    /// Whether this leader has heard a quorum recently enough to expire sessions.
    pub(super) fn hears_quorum(&self, now: ClockReading) -> bool {
        !self.is_outage(now.mono_ms - self.quorum_contact_ms)
    }

    fn is_outage(&self, gap_ms: i64) -> bool {
        self.has_fast_failover()
            && gap_ms > MIN_OUTAGE_MS.max(self.shared.settings.tick_time_ms.into())
            && !without(PeerSafeguard::ExpiryNeedsContact)
    }

    /// Extends a session for which a learner reported client activity.
    pub(crate) fn touched(&mut self, session: i64, timeout_ms: i32, now: ClockReading) {
        if let Some(session) = self.shared.sessions.get(session) {
            self.shared.sessions.extend(&session, timeout_ms, now);
            self.extend_deadline(session.id, timeout_ms);
        }
    }
}
