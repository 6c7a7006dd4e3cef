//! Replies to writes.

use super::UnloggedReply;
use super::audit_requests::{self, MAX_RETAINED_BYTES};
use super::{LogAppend, Pipeline};
use crate::clients::admission::Permit;
use crate::clients::handle::close_cause::CloseCause;
use crate::clients::handle::{CloseMode, CompletedRequest, ConnHandle, READ_BARRIER};
use crate::clients::sessions::Session;
use crate::conn::{PendingHandshake, RequestKind, SessionRequest, WriteRequest};
use crate::metrics::stages::Stage;
use crate::protocol::keeper_multi::{self, Form};
use crate::protocol::refusal::{Refusal, write_failed_result};
use crate::protocol::reply;
use crate::state::service::ServingMode;
use crate::state::shared::ServerState;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use zooid_proto::client::{MultiHeader, SyncRequest, SyncResponse};
use zooid_proto::txn::{LogEntry, Txn, kind};
use zooid_proto::{ErrorCode, Jute, OpCode, Reader, Writer};
use zooid_tree::{Tree, TxnResult};

/// The opcode that connection statistics show for a failed write. Java records no operation in that
/// case (`FinalRequestProcessor`).
const FAILED_OPCODE: i32 = 0;

/// A request that has no reply yet.
pub(crate) struct PendingReply {
    /// The original request. Without fast failover, a large body is trimmed once it is prepared or
    /// forwarded.
    pub request: Box<WriteRequest>,
    pub kind: RequestKind,
    permit: Permit,
    /// When the core received the request, monotonic ms.
    pub dequeued_ms: i64,
    /// The original body size, which stays accounted until the request is answered.
    bytes: u32,
    /// Whether the request is audited.
    is_audited: bool,
    /// The position of the operation of a multi that a refusal is attributed to.
    pub(super) refused_operation: u32,
}

impl Deref for PendingReply {
    type Target = WriteRequest;

    fn deref(&self) -> &WriteRequest {
        &self.request
    }
}

impl PendingReply {
    #[inline]
    pub(super) fn new(submitted: SessionRequest, dequeued_ms: i64) -> PendingReply {
        let SessionRequest {
            kind,
            request,
            permit,
        } = submitted;
        PendingReply {
            bytes: WriteRequest::counted(&request.body),
            request,
            kind,
            permit,
            dequeued_ms,
            is_audited: false,
            refused_operation: 0,
        }
    }

    /// Returns the request as its connection submitted it, with its permit.
    pub(crate) fn into_request(self) -> SessionRequest {
        SessionRequest {
            kind: self.kind,
            request: self.request,
            permit: self.permit,
        }
    }

    /// Decides whether a write is audited. Returns the error to reject it with if the audit log
    /// cannot record it.
    #[inline]
    pub(crate) fn begin_audit(&mut self, shared: &ServerState) -> Option<ErrorCode> {
        let (is_audited, refusal) = audit_requests::admission(shared, &self.request);
        self.is_audited = is_audited;
        refusal
    }

    /// Ends the request's time in the pipeline, directly before its client learns the outcome.
    #[inline]
    fn finish(self) -> Box<WriteRequest> {
        self.session.end_write();
        drop(self.permit);
        self.request
    }

    /// The refusal of this request. A trimmed body no longer shows its shape.
    fn refusal(&self, code: ErrorCode) -> Refusal {
        match WriteRequest::counted(&self.body) == self.bytes {
            true => {
                Refusal::of(Some(self.op), &self.body, code).at(self.refused_operation as usize)
            }
            false => Refusal::without_results(code),
        }
    }

    /// Whether this is a `sync` whose body cannot be parsed.
    pub(crate) fn is_malformed_sync(&self) -> bool {
        self.kind == RequestKind::Sync
            && SyncRequest::read(&mut Reader::of_request(&self.body)).is_err()
    }

    /// Trims a large body to the part that logging needs.
    #[inline]
    pub(crate) fn shorten(&mut self) {
        if self.request.body.len() > MAX_RETAINED_BYTES {
            self.request.body = audit_requests::copy(self.op, &self.body, self.is_audited);
        }
    }

    /// Takes the body for forwarding, and retains the part that logging needs.
    pub(crate) fn take_body(&mut self) -> Vec<u8> {
        let kept = audit_requests::copy(self.op, &self.body, self.is_audited);
        std::mem::replace(&mut self.request.body, kept)
    }
}

/// The client that is waiting for a transaction to be applied.
pub(crate) enum ReplyTarget {
    /// No client of this server.
    NoClient,
    /// A client's write. If the transaction is an error, `refusal` overrides its error code.
    Write {
        request: PendingReply,
        refusal: Option<ErrorCode>,
    },
    /// A client whose session the transaction opens.
    Open {
        handshake: PendingHandshake,
        session: Arc<Session>,
    },
}

impl Pipeline {
    /// Answers after a transaction was applied.
    pub(super) fn reply(
        &mut self,
        reply: ReplyTarget,
        append: &LogAppend,
        entry: &LogEntry<'_>,
        applied: &TxnResult<'_>,
    ) {
        let zxid = append.zxid;
        match reply {
            ReplyTarget::NoClient => {}
            ReplyTarget::Open { handshake, session } => {
                self.complete(handshake, zxid, |mailbox| {
                    mailbox.established = Some(session)
                });
            }
            ReplyTarget::Write { request, refusal } => {
                self.log_if_slow(&request, Some(applied));
                if request.is_audited {
                    let auditor = self.shared.auditor_or_log();
                    audit_requests::answered(&request.request, auditor, &entry.txn, applied);
                }
                let error = match entry.txn {
                    Txn::Error { err } => Some(err),
                    _ => None,
                };
                // A Java leader reports the move in the results of a multi.
                let moved = ErrorCode::SessionMoved.code();
                if error == Some(moved) || applied.multi.iter().any(|part| part.err == moved) {
                    // The session has moved to another server. Java closes the connection without a
                    // reply.
                    let request = request.finish();
                    request.handle.fence();
                    request.handle.set_close_cause(CloseCause::Moved);
                    return self.close(request.handle, CloseMode::Flush);
                }
                let op = request.op;
                if let Some(form) = Form::of(op, &request.body)
                    && keeper_multi::has_succeeded(&applied.multi)
                {
                    return self.post_keeper_multi(request, form, zxid, applied);
                }
                let shown = if error.is_some() {
                    FAILED_OPCODE
                } else {
                    op.code()
                };
                let close = (op == OpCode::CloseSession).then_some(CloseMode::Flush);
                // The leader decides the outcome. A learner's own error code may replace the
                // leader's, but must never turn a committed write into a failure.
                let refusal = error.and(refusal).map(Refusal::without_results);
                self.post(request, shown, zxid, close, move |out, xid| match refusal {
                    Some(refusal) => refusal.write(out, xid, zxid),
                    None => write_reply(out, op, xid, zxid, entry, applied),
                });
            }
        }
    }

    #[inline(never)]
    fn post_keeper_multi(
        &mut self,
        mut request: PendingReply,
        form: Form,
        zxid: i64,
        applied: &TxnResult<'_>,
    ) {
        let body = std::mem::take(&mut request.request.body);
        self.post(request, OpCode::Multi.code(), zxid, None, |out, xid| {
            keeper_multi::write_reply(out, (xid, zxid), (form, &body), &applied.multi);
        });
    }

    /// Sends a reply that has no transaction.
    #[inline(never)]
    pub(crate) fn answer(&mut self, tree: &Tree, answer: UnloggedReply) {
        self.end_run();
        let zxid = tree.last_processed_zxid();
        match answer {
            UnloggedReply::Read(request) => self.answer_queued_read(tree, request),
            UnloggedReply::Refusal(request, code) => {
                self.log_if_slow(&request, None);
                if request.is_audited && code == ErrorCode::NoAuth {
                    let (auditor, txn) = (
                        self.shared.auditor_or_log(),
                        Txn::Error { err: code.code() },
                    );
                    audit_requests::answered(&request, auditor, &txn, &TxnResult::default());
                }
                let refusal = request.refusal(code);
                self.post(request, FAILED_OPCODE, zxid, None, |out, xid| {
                    refusal.write(out, xid, zxid);
                });
            }
            UnloggedReply::CloseLocal(request) => {
                self.report_close_by_client(request.session.id, &request.handle, self.wall_ms);
                self.shared.sessions.remove(request.session.id);
                let op = OpCode::CloseSession.code();
                self.post(request, op, zxid, Some(CloseMode::Flush), |out, xid| {
                    reply::header(out, xid, zxid, ErrorCode::Ok);
                });
            }
            UnloggedReply::Barrier(barrier) => self.release_barrier(barrier, zxid),
            UnloggedReply::SessionEnded(handshake) => self.reject_handshake(handshake, zxid),
            UnloggedReply::Sync(request) if request.kind == RequestKind::ReadBarrier => {
                self.end_read_barrier(request, zxid);
            }
            UnloggedReply::Sync(mut request) => {
                let op = OpCode::Sync.code();
                let body = std::mem::take(&mut request.request.body);
                self.post(request, op, zxid, None, |out, xid| {
                    // The reply echoes the path of the request.
                    reply::reply_with_error(out, xid, zxid, ErrorCode::Ok, |to| {
                        if let Ok(request) = SyncRequest::read(&mut Reader::of_request(&body)) {
                            SyncResponse { path: request.path }.write(to);
                        }
                    });
                });
            }
        }
    }

    /// Unblocks the reads that wait for a barrier.
    fn end_read_barrier(&mut self, request: PendingReply, zxid: i64) {
        let request = request.finish();
        request.handle.post(|mailbox| {
            mailbox.answered.push(CompletedRequest {
                op: READ_BARRIER,
                xid: request.xid,
                zxid,
                received_ms: request.received_ms,
                bytes: 0,
                is_measured: false,
            });
        });
        self.woken.push(request.handle);
    }

    /// Posts a reply to the client's mailbox. `write` encodes it, given the request's xid.
    pub(super) fn post(
        &mut self,
        request: PendingReply,
        shown: i32,
        zxid: i64,
        close: Option<CloseMode>,
        write: impl FnOnce(&mut Vec<u8>, i32),
    ) {
        let bytes = request.bytes;
        let request = request.finish();
        if request.is_measured {
            self.measure(&request.handle);
        }
        let answered = CompletedRequest {
            op: shown,
            xid: request.xid,
            zxid,
            received_ms: request.received_ms,
            bytes,
            is_measured: request.is_measured,
        };
        let (mut reply_bytes, mut is_first) = (0, false);
        let wake = request.handle.post(|mailbox| {
            let before = mailbox.frames.len();
            is_first = before == mailbox.event_bytes;
            if before == 0 {
                // Every collection takes the buffers, which would then grow from zero by doubling.
                let in_flight = request.handle.counters.outstanding.load(Ordering::Relaxed);
                mailbox.reserve_replies(in_flight as usize);
            }
            write(&mut mailbox.frames, answered.xid);
            reply_bytes = mailbox.frames.len() - before;
            mailbox.answered.push(answered);
            // The close is set in the same update as the reply. If it were posted first, the
            // mailbox would discard the reply.
            if close.is_some() {
                mailbox.close = mailbox.close.or(close);
            }
        });
        let operations = &self.shared.stats.operations;
        self.replies.add_reply(operations, request.op, reply_bytes);
        // A driver may have postponed the wake-up for earlier events.
        if wake || is_first {
            self.woken.push(request.handle);
        }
    }

    /// Records the final stages of a traced write.
    fn measure(&mut self, handle: &ConnHandle) {
        self.measured = self.measured.saturating_sub(1);
        let stages = &self.shared.stats.stages;
        // A standalone server waits only for the disk, which records that stage itself.
        let is_member = self.shared.service() != ServingMode::Standalone;
        let waited = is_member.then_some(Stage::Quorum);
        handle.trace.ended(stages, waited, self.ready_us);
        (handle.trace).ended(stages, Some(Stage::Apply), stages.now_us());
    }
}

fn write_reply(
    out: &mut Vec<u8>,
    op: OpCode,
    xid: i32,
    zxid: i64,
    entry: &LogEntry<'_>,
    applied: &TxnResult<'_>,
) {
    let code = |err| ErrorCode::from_i32(err).unwrap_or(ErrorCode::SystemError);
    match &entry.txn {
        Txn::Error { err } => return reply::header(out, xid, zxid, code(*err)),
        Txn::Multi(txns) => return multi_reply(out, xid, zxid, txns, applied),
        _ if applied.err != 0 => return reply::header(out, xid, zxid, code(applied.err)),
        _ => {}
    }
    reply::reply_with_error(out, xid, zxid, ErrorCode::Ok, |to| match op {
        OpCode::Create => to.str(applied.path),
        OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl => {
            to.str(applied.path);
            to.raw(&applied.stat.unwrap_or_default().bytes());
        }
        OpCode::SetData | OpCode::SetAcl => to.raw(&applied.stat.unwrap_or_default().bytes()),
        // The reply has the format of getData and contains the new membership.
        OpCode::Reconfig => {
            let Txn::Reconfig(set) = &entry.txn else {
                unreachable!("a change of the members makes its own kind of transaction");
            };
            to.buf(set.data.as_deref());
            to.raw(&applied.stat.unwrap_or_default().bytes());
        }
        _ => {}
    });
}

fn multi_reply(out: &mut Vec<u8>, xid: i32, zxid: i64, txns: &[Txn<'_>], applied: &TxnResult<'_>) {
    reply::reply_with_error(out, xid, zxid, ErrorCode::Ok, |to| {
        for (txn, applied) in txns.iter().zip(&applied.multi) {
            multi_result(to, txn, applied);
        }
        MultiHeader {
            op: -1,
            done: true,
            err: -1,
        }
        .write(to);
    });
}

/// One part of the reply to a multi (`OpResult` in Java).
fn multi_result(to: &mut Writer<'_>, txn: &Txn<'_>, applied: &TxnResult<'_>) {
    if applied.kind == kind::ERROR || applied.err != 0 {
        return write_failed_result(to, applied.err);
    }
    // Container and TTL creates are answered as create2.
    let op = match txn.kind() {
        kind::CREATE_CONTAINER | kind::CREATE_TTL => kind::CREATE2,
        kind => kind,
    };
    MultiHeader {
        op,
        done: false,
        err: 0,
    }
    .write(to);
    match op {
        kind::CREATE => to.str(applied.path),
        kind::CREATE2 => {
            to.str(applied.path);
            to.raw(&applied.stat.unwrap_or_default().bytes());
        }
        kind::SET_DATA => to.raw(&applied.stat.unwrap_or_default().bytes()),
        _ => {}
    }
}
