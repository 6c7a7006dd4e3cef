//! Turns the requests of a server's own clients into transactions, on a standalone server or a
//! leader.

use super::LogAppend;
use super::deadlines::DeadlineChanges;
use super::pipeline::{
    PendingReply, Pipeline, QueuedOperation, ReplyTarget, SessionUpgradeCheck, UnloggedReply,
};
use crate::clients::sessions::{Session, SessionOwner};
use crate::conn::{PendingHandshake, Request, RequestKind, WriteRequest};
use crate::time::ClockReading;
use crate::writes::alarms::Author;
use crate::writes::prep::{PrepProcessor, Requester};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use zooid_proto::{ErrorCode, OpCode};
use zooid_zab::Peer;

/// The state of a server that prepares transactions and expires sessions.
pub(super) struct Proposer {
    pub prep: PrepProcessor,
    /// The transactions that have yet to be logged or proposed.
    pub appends: Vec<LogAppend>,
    pub deadlines: DeadlineChanges,
}

impl Proposer {
    /// Continues from the tree, which holds whatever has survived of earlier terms.
    pub(super) fn new(pipeline: &mut Pipeline, has_fast_failover: bool) -> Proposer {
        let prep = PrepProcessor::new(&pipeline.shared.tree.read());
        pipeline.durable_zxid = prep.last_zxid();
        Proposer {
            prep,
            appends: Vec::new(),
            deadlines: DeadlineChanges::new(&pipeline.settings, has_fast_failover),
        }
    }

    /// Handles a request that needs no confirmation by a quorum other than a commit.
    #[inline]
    pub(super) fn submit(
        &mut self,
        pipeline: &mut Pipeline,
        request: Request,
        peer: Option<&Peer>,
        now: ClockReading,
    ) {
        match request {
            Request::Open(handshake) => {
                let sessions = &pipeline.shared.sessions;
                let session = sessions.create(handshake.timeout_ms, &handshake.handle, now);
                let append = self.opening(pipeline, &session, now);
                self.enqueue(pipeline, append, ReplyTarget::Open { handshake, session });
            }
            Request::OpenLocal(handshake) => pipeline.open_local(handshake, now),
            Request::Resume { handshake, session } => {
                let session = pipeline.attach_known(&handshake, session, now);
                Proposer::resume(pipeline, handshake, session);
            }
            Request::Session(request) => {
                let Some(request) = pipeline.admit(request, now) else {
                    return;
                };
                // The queue already holds the session's earlier writes.
                match request.kind {
                    RequestKind::Write => self.write(pipeline, request, peer, now),
                    RequestKind::QueuedRead => {
                        pipeline.answer_in_order(UnloggedReply::Read(request))
                    }
                    RequestKind::Sync | RequestKind::ReadBarrier => {
                        pipeline.answer_in_order(UnloggedReply::Sync(request))
                    }
                }
            }
        }
    }

    /// Answers the handshake of a reconnecting client. `session` is `None` if it has ended.
    pub(super) fn resume(
        pipeline: &mut Pipeline,
        handshake: PendingHandshake,
        session: Option<Arc<Session>>,
    ) {
        let applied = pipeline.shared.tree.read().last_processed_zxid();
        if session
            .as_ref()
            .is_none_or(|session| session.last_proposed() <= applied)
        {
            pipeline.answer_handshake(handshake, session);
        } else if let Some(barrier) = pipeline.resume_with_barrier(handshake, session) {
            // The queue is in zxid order and already holds all of the session's proposals, so its tail is
            // a sufficient barrier.
            pipeline.answer_in_order(UnloggedReply::Barrier(barrier));
        }
    }

    pub(super) fn take_appends(&mut self) -> Vec<LogAppend> {
        // The next batch is likely to be of a similar size.
        let next = Vec::with_capacity(self.appends.len());
        std::mem::replace(&mut self.appends, next)
    }

    fn write(
        &mut self,
        pipeline: &mut Pipeline,
        mut request: PendingReply,
        peer: Option<&Peer>,
        now: ClockReading,
    ) {
        let unaudited = request.begin_audit(&pipeline.shared);
        let refused = unaudited.or_else(|| pipeline.check_subtree_acls(&mut request, now));
        let closes = request.op == OpCode::CloseSession;
        if closes && request.session.is_local() {
            return pipeline.answer_in_order(UnloggedReply::CloseLocal(request));
        }
        let wait_ms = pipeline.settings.throttled_op_wait_ms;
        let made = if let Some(code) = refused {
            Err(code)
        } else if wait_ms > 0 && now.mono_ms - request.received_ms > wait_ms && !closes {
            let throttled = &pipeline.shared.stats.events.throttled_ops;
            throttled.fetch_add(1, Ordering::Relaxed);
            Err(ErrorCode::ThrottledOp)
        } else {
            self.prepare_write(pipeline, &request, peer, now)
        };
        // With fast failover, the request may have to be sent to the next leader. A refusal takes its
        // shape from the request.
        if made.is_ok() && !pipeline.shared.is_fast_failover_active() {
            request.shorten();
        }
        match made {
            Ok(append) => {
                request.session.proposed(append.zxid);
                let refusal = None;
                self.enqueue(pipeline, append, ReplyTarget::Write { request, refusal });
            }
            Err(code) => pipeline.answer_in_order(UnloggedReply::Refusal(request, code)),
        }
    }

    /// Prepares the transaction for a client's write.
    fn prepare_write(
        &mut self,
        pipeline: &mut Pipeline,
        request: &WriteRequest,
        peer: Option<&Peer>,
        now: ClockReading,
    ) -> Result<LogAppend, ErrorCode> {
        let (session, op, body) = (&request.session, request.op, &request.body[..]);
        if (pipeline.alarms).refuses_request(Author::new(session.id, &request.ids), op, body) {
            return Err(ErrorCode::QuotaExceeded);
        }
        let need = pipeline.need(session, op, body);
        if need == SessionUpgradeCheck::Upgrade
            && pipeline.shared.sessions.make_global(session, now)
        {
            // The createSession transaction must precede the ephemeral node that the session will
            // own.
            let append = self.opening(pipeline, session, now);
            self.enqueue(pipeline, append, ReplyTarget::NoClient);
        }
        let tree = pipeline.shared.tree.read();
        let session_check = session.claim(SessionOwner::Here);
        let requester = Requester {
            session: Some(session.id),
            session_check,
            ephemeral_check: match need {
                SessionUpgradeCheck::Refused => Err(ErrorCode::EphemeralOnLocalSession),
                _ if session.is_local() => Err(ErrorCode::SessionExpired),
                _ => session_check,
            },
            xid: request.xid,
            ids: &request.ids,
            peer,
            alarms: pipeline.alarms.raised(),
            subtree_acls: Some(&pipeline.shared.subtree_acls),
        };
        let settings = &*pipeline.settings;
        let made = (self.prep).request(settings, &tree, &requester, op, body, now);
        made.inspect_err(|code| pipeline.count_quota(*code, op, body))
    }

    /// Prepares the createSession transaction of a global session.
    pub(super) fn opening(
        &mut self,
        pipeline: &Pipeline,
        session: &Session,
        now: ClockReading,
    ) -> LogAppend {
        self.deadlines.extend(session.id, session.timeout_ms());
        let tree = pipeline.shared.tree.read();
        let settings = &*pipeline.settings;
        self.prep
            .open_session(settings, &tree, session.id, session.timeout_ms(), now)
    }

    /// Prepares and enqueues a transaction that the server itself initiates.
    pub(super) fn internal(
        &mut self,
        pipeline: &mut Pipeline,
        op: OpCode,
        session: Option<&Session>,
        body: &[u8],
        now: ClockReading,
    ) {
        let made = {
            let tree = pipeline.shared.tree.read();
            let requester = Requester::internal(session.map(|session| session.id));
            self.prep
                .request(&pipeline.settings, &tree, &requester, op, body, now)
        };
        if let Ok(append) = made {
            self.enqueue(pipeline, append, ReplyTarget::NoClient);
        }
    }

    pub(super) fn enqueue(
        &mut self,
        pipeline: &mut Pipeline,
        append: LogAppend,
        reply: ReplyTarget,
    ) {
        self.appends.push(append.clone());
        pipeline
            .queue
            .push_back(QueuedOperation::Apply(append, reply));
    }
}
