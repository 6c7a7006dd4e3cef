//! The role of a leader: handles the requests that learners forward, and those of its own clients
//! that need a quorum's confirmation.

use super::LogAppend;
use super::leases::LeaseRenewals;
use super::pipeline::{PendingReply, Pipeline, QueuedOperation, ReplyTarget, UnloggedReply};
use super::proposer::Proposer;
use crate::clients::sessions::SessionOwner;
use crate::conn::{PendingHandshake, Request, RequestKind};
use crate::protocol::refusal::Refusal;
use crate::time::ClockReading;
use crate::writes::alarms::Author;
use crate::writes::prep::Requester;
use std::collections::BTreeSet;
use zooid_proto::quorum::{SESSION_MOVE_CXID, Touch};
use zooid_proto::txn::kind;
use zooid_proto::{ErrorCode, OpClass, OpCode, Reader};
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

/// The state of one term as the leader.
pub(super) struct Leader {
    pub proposer: Proposer,
    /// The leases of the leader's own clients. It is `None` without fast failover.
    pub leases: Option<LeaseRenewals>,
    /// The renewals that the peer has yet to take.
    pub renewals: Vec<Vec<Touch>>,
    /// How many of the queued [`QueuedOperation::Confirm`] a quorum has confirmed.
    pub confirmations: usize,
    /// The pending syncs of learners: the number of proposals that precede each, and the learner.
    learner_syncs: Vec<(usize, u64)>,
    /// With fast failover, the time since which this leader has heard a quorum, monotonic ms.
    quorum_contact_ms: i64,
    ended_sessions: EndedSessions,
}

impl Leader {
    pub(super) fn new(
        pipeline: &mut Pipeline,
        leases: Option<LeaseRenewals>,
        now: ClockReading,
    ) -> Leader {
        Leader {
            proposer: Proposer::new(pipeline, leases.is_some()),
            leases,
            renewals: Vec::new(),
            confirmations: 0,
            learner_syncs: Vec::new(),
            quorum_contact_ms: now.mono_ms,
            ended_sessions: EndedSessions::default(),
        }
    }

    /// Handles a request of the leader's own client.
    pub(super) fn submit(
        &mut self,
        pipeline: &mut Pipeline,
        request: Request,
        peer: Option<&Peer>,
        now: ClockReading,
    ) {
        match request {
            Request::Session(sync)
                if matches!(sync.kind, RequestKind::Sync | RequestKind::ReadBarrier) =>
            {
                if let Some(sync) = pipeline.admit(sync, now) {
                    self.sync(pipeline, sync);
                }
            }
            Request::Resume { handshake, session } if self.leases.is_some() => {
                self.resume_with_quorum(pipeline, handshake, session, now);
            }
            request => self.proposer.submit(pipeline, request, peer, now),
        }
    }

    /// Answers the handshake of a session that moves to the leader, once the move is committed.
    fn resume_with_quorum(
        &mut self,
        pipeline: &mut Pipeline,
        handshake: PendingHandshake,
        id: i64,
        now: ClockReading,
    ) {
        match pipeline.attach_known(&handshake, id, now) {
            Some(session) if !session.is_local() => {
                pipeline.grant_lease(&session, session.timeout_ms(), now.mono_ms);
                self.proposer.deadlines.extend(id, session.timeout_ms());
                self.log_move(pipeline, id, ReplyTarget::Open { handshake, session }, now);
            }
            local @ Some(_) => Proposer::resume(pipeline, handshake, local),
            // A deposed leader does not know the newest sessions, and its expiries never commit.
            None => self.confirm(pipeline, UnloggedReply::SessionEnded(handshake)),
        }
    }

    /// Records that the end of a session was applied.
    pub(super) fn session_ended(&mut self, pipeline: &Pipeline, session: i64) {
        if pipeline.settings.local_sessions {
            self.ended_sessions.insert(session);
        }
        self.proposer.deadlines.remove(session);
    }

    /// Whether there are proposals, syncs, deadlines or renewals for the peer.
    pub(super) fn has_output(&self) -> bool {
        !self.proposer.appends.is_empty()
            || !self.learner_syncs.is_empty()
            || !self.proposer.deadlines.is_empty()
            || !self.renewals.is_empty()
    }

    /// Takes the proposals and syncs produced since the last call, in request order.
    pub(super) fn take_outputs(&mut self) -> Vec<LeaderOutput> {
        let syncs = std::mem::take(&mut self.learner_syncs);
        let mut syncs = syncs.into_iter().peekable();
        let mut made = Vec::with_capacity(self.proposer.appends.len() + syncs.len());
        for (at, append) in self.proposer.take_appends().into_iter().enumerate() {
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

    /// Handles a client request that a learner forwarded.
    pub(super) fn learner_request(
        &mut self,
        pipeline: &mut Pipeline,
        learner: u64,
        request: &LearnerRequest,
        peer: &Peer,
        now: ClockReading,
    ) {
        if request.op == kind::CREATE_SESSION {
            return self.open_for_learner(pipeline, learner, request, now);
        }
        let op = OpCode::from_i32(request.op).filter(|op| {
            op.class() == OpClass::Write && !matches!(op, OpCode::Check) || *op == OpCode::Sync
        });
        let Some(op) = op else {
            tracing::warn!(
                learner,
                op = request.op,
                "a learner forwarded a request with an unknown operation code"
            );
            return self.refuse_learner(pipeline, request, ErrorCode::Unimplemented, now);
        };
        if op == OpCode::Sync {
            let turn = (self.proposer.appends.len(), learner);
            return self.learner_syncs.push(turn);
        }
        let sessions = &pipeline.shared.sessions;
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
            None if self.may_be_elsewhere(pipeline, request.session) => Ok(()),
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
            alarms: pipeline.alarms.raised(),
            subtree_acls: Some(&pipeline.shared.subtree_acls),
        };
        // The learner is Java, or has yet to learn of the alarm.
        let author = Author::new(request.session, &request.identities);
        if session_check.is_ok() && pipeline.alarms.refuses_request(author, op, &request.body) {
            return self.refuse_learner(pipeline, request, ErrorCode::QuotaExceeded, now);
        }
        let tree = pipeline.shared.tree.read();
        let settings = &*pipeline.settings;
        let made = match session_check {
            // This precedes all other checks. The new owner may have a request with the same xid,
            // and would take any other result for the reply to it.
            Err(ErrorCode::SessionMoved) if op != OpCode::CloseSession => {
                Err(ErrorCode::SessionMoved)
            }
            _ => (self.proposer.prep).request(settings, &tree, &requester, op, &request.body, now),
        };
        if let Err(code) = &made {
            pipeline.count_quota(*code, op, &request.body);
        }
        // Even a rejected request needs a transaction: the learner answers its client on commit.
        let append = made.unwrap_or_else(|code| {
            let refusal = Refusal::without_results(code);
            self.proposer.prep.refuse(&tree, &requester, refusal, now)
        });
        drop(tree);
        // If the client now reconnects to the leader, its reads must wait for this transaction.
        if let Some(session) = session {
            session.proposed(append.zxid);
        }
        self.proposer
            .enqueue(pipeline, append, ReplyTarget::NoClient);
    }

    fn may_be_elsewhere(&self, pipeline: &Pipeline, session: i64) -> bool {
        let settings = &*pipeline.settings;
        settings.local_sessions
            && (session >> 56) as u8 != settings.server_id
            && !self.ended_sessions.contains(session)
    }

    fn open_for_learner(
        &mut self,
        pipeline: &mut Pipeline,
        learner: u64,
        request: &LearnerRequest,
        now: ClockReading,
    ) {
        let timeout_ms = Reader::new(&request.body).i32().unwrap_or_default();
        let sessions = &pipeline.shared.sessions;
        let session = sessions.open_for_learner(request.session, timeout_ms, learner, now);
        let append = self.proposer.opening(pipeline, &session, now);
        self.proposer
            .enqueue(pipeline, append, ReplyTarget::NoClient);
    }

    fn refuse_learner(
        &mut self,
        pipeline: &mut Pipeline,
        request: &LearnerRequest,
        code: ErrorCode,
        now: ClockReading,
    ) {
        let requester = Requester {
            xid: request.cxid,
            ..Requester::internal(Some(request.session))
        };
        let tree = pipeline.shared.tree.read();
        let refusal = Refusal::of(OpCode::from_i32(request.op), &request.body, code);
        let append = self.proposer.prep.refuse(&tree, &requester, refusal, now);
        drop(tree);
        if let Some(session) = pipeline.shared.sessions.get(request.session) {
            session.proposed(append.zxid);
        }
        self.proposer
            .enqueue(pipeline, append, ReplyTarget::NoClient);
    }

    /// Returns whether a session that a client resumes on `learner` is alive. If so, the learner
    /// becomes its owner.
    pub(super) fn revalidate(
        &mut self,
        pipeline: &mut Pipeline,
        learner: u64,
        session: i64,
        timeout_ms: i32,
        now: ClockReading,
    ) -> bool {
        let (sessions, woken) = (&pipeline.shared.sessions, &mut pipeline.woken);
        let is_valid = sessions.revalidate(session, timeout_ms, learner, now, woken);
        if is_valid && self.leases.is_some() {
            self.proposer.deadlines.extend(session, timeout_ms);
            self.log_move(pipeline, session, ReplyTarget::NoClient, now);
        }
        is_valid
    }

    /// Proposes the transaction that records a session's move.
    fn log_move(
        &mut self,
        pipeline: &mut Pipeline,
        session: i64,
        reply: ReplyTarget,
        now: ClockReading,
    ) {
        let requester = Requester {
            xid: SESSION_MOVE_CXID,
            ..Requester::internal(Some(session))
        };
        let tree = pipeline.shared.tree.read();
        let moved = Refusal::without_results(ErrorCode::SessionMoved);
        let append = self.proposer.prep.refuse(&tree, &requester, moved, now);
        drop(tree);
        self.proposer.enqueue(pipeline, append, reply);
    }

    /// Handles a `sync` or a read barrier of the leader's own client.
    fn sync(&mut self, pipeline: &mut Pipeline, request: PendingReply) {
        if request.is_malformed_sync() {
            let refusal = UnloggedReply::Refusal(request, ErrorCode::MarshallingError);
            return pipeline.answer_in_order(refusal);
        }
        self.confirm(pipeline, UnloggedReply::Sync(request));
    }

    /// Enqueues an answer that follows all earlier transactions and needs a quorum's confirmation.
    fn confirm(&mut self, pipeline: &mut Pipeline, answer: UnloggedReply) {
        self.learner_syncs
            .push((self.proposer.appends.len(), ConnId::LOCAL.0));
        pipeline.queue.push_back(QueuedOperation::Confirm(answer));
    }

    /// Records the time since which this leader has heard a quorum. Clients could not reach it during
    /// an outage, whether it was paused or partitioned, so their sessions get that time back.
    pub(super) fn record_quorum_contact(
        &mut self,
        pipeline: &Pipeline,
        contact_ms: i64,
        now: ClockReading,
    ) {
        let gap_ms = contact_ms - self.quorum_contact_ms;
        if self.is_outage(pipeline, gap_ms) {
            tracing::info!(
                outage_ms = gap_ms,
                "session expiry is postponed: the leader had no contact with a quorum"
            );
            pipeline.shared.sessions.postpone_expiry(gap_ms, now);
        }
        self.quorum_contact_ms += gap_ms.max(0);
    }

    /// Whether this leader has heard a quorum recently enough to expire sessions.
    pub(super) fn hears_quorum(&self, pipeline: &Pipeline, now: ClockReading) -> bool {
        !self.is_outage(pipeline, now.mono_ms - self.quorum_contact_ms)
    }

    fn is_outage(&self, pipeline: &Pipeline, gap_ms: i64) -> bool {
        self.leases.is_some()
            && gap_ms > MIN_OUTAGE_MS.max(pipeline.settings.tick_time_ms.into())
            && !without(PeerSafeguard::ExpiryNeedsContact)
    }

    /// Extends sessions for the member on `conn`. Returns those that are ending.
    pub(super) fn extend_sessions(
        &mut self,
        pipeline: &Pipeline,
        conn: ConnId,
        mut sessions: Vec<Touch>,
        now: ClockReading,
    ) -> Vec<Touch> {
        let from = match conn {
            ConnId::LOCAL => SessionOwner::Here,
            learner => SessionOwner::Learner(learner.0),
        };

        sessions.retain(|it| {
            let is_renewed =
                (pipeline.shared.sessions).renew(it.session_id, it.timeout_ms, from, now);
            if is_renewed {
                self.proposer.deadlines.extend(it.session_id, it.timeout_ms);
            }
            !is_renewed
        });
        sessions
    }
}

/// How many ended sessions a leader remembers at least.
const MIN_ENDED_SESSIONS: usize = 50_000;

/// The global sessions that ended most recently in a leader's term. Without this record, a delayed
/// write of such a session would pass for that of a learner's local session.
#[derive(Default)]
struct EndedSessions {
    newer: BTreeSet<i64>,
    older: BTreeSet<i64>,
}

impl EndedSessions {
    fn insert(&mut self, session: i64) {
        if self.newer.len() == MIN_ENDED_SESSIONS {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(session);
    }

    fn contains(&self, session: i64) -> bool {
        self.newer.contains(&session) || self.older.contains(&session)
    }
}
