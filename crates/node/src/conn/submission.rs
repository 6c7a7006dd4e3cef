//! Converts between the released [`CoreRequest`] and the requests that the core works with.
//!
//! `CoreRequest` cannot gain variants. A request that a connection makes on its own behalf is
//! therefore encoded as a write with the opcode `check`, which no client's request has here, and its
//! kind in the xid. Only this module knows that encoding.

use super::queued_reads::is_queueable;
use super::{Conn, CoreRequest, WriteRequest};
use crate::Settings;
use crate::admission::{Admission, Permit, RequestSize};
use crate::cost::Cost;
use crate::link::{ConnHandle, NO_OPERATION, SESSION_OPENED};
use crate::sessions::Session;
use crate::time::ClockReading;
use std::sync::Arc;
use zooid_proto::OpCode;

const RENEW_LEASE: (OpCode, i32) = (OpCode::Check, 0);
const READ_BARRIER: (OpCode, i32) = (OpCode::Check, 1);

/// A decoded [`CoreRequest`].
pub(crate) enum Submission {
    /// Renew the session's lease, then wake the connection. This has no reply and needs no permit.
    RenewLease {
        link: Arc<ConnHandle>,
        session: Arc<Session>,
    },
    Request(Request),
}

/// A request that the core either answers, or drops together with its connection.
pub(crate) enum Request {
    /// A new global session.
    Open(PendingHandshake),
    /// A new local session, which does not involve the leader.
    OpenLocal(PendingHandshake),
    /// A session that a client resumes. Its password has been verified.
    Resume {
        handshake: PendingHandshake,
        session: i64,
    },
    Session(SessionRequest),
}

/// A handshake that the core has not completed.
pub(crate) struct PendingHandshake {
    pub link: Arc<ConnHandle>,
    /// The negotiated session timeout.
    pub timeout_ms: i32,
    /// Monotonic time at which it was read, ms.
    pub received_ms: i64,
    /// The operation that the connection's counters show for it.
    pub op: i32,
    pub permit: Permit,
}

/// A request that is answered in the order of its session.
pub(crate) struct SessionRequest {
    pub kind: RequestKind,
    pub request: Box<WriteRequest>,
    pub permit: Permit,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestKind {
    Write,
    /// A read between two writes of its connection.
    QueuedRead,
    Sync,
    /// A `sync` without a reply, which precedes linearizable reads.
    ReadBarrier,
}

impl Submission {
    #[inline]
    pub(crate) fn decode(
        request: CoreRequest,
        settings: &Settings,
        admission: &Arc<Admission>,
    ) -> Submission {
        let handshake = |link, timeout_ms, received_ms, op| PendingHandshake {
            link,
            timeout_ms,
            received_ms,
            op,
            permit: admission.adopt(RequestSize::HANDSHAKE, Cost::ZERO),
        };
        Submission::Request(match request {
            CoreRequest::Write(request) => Request::Session(SessionRequest {
                kind: match (request.op, request.xid) {
                    RENEW_LEASE => {
                        let WriteRequest { link, session, .. } = *request;
                        return Submission::RenewLease { link, session };
                    }
                    READ_BARRIER => RequestKind::ReadBarrier,
                    (OpCode::Sync, _) => RequestKind::Sync,
                    (op, _) if is_queueable(op.code()) => RequestKind::QueuedRead,
                    _ => RequestKind::Write,
                },
                permit: admission.adopt(
                    RequestSize::of_request(settings, &request.body),
                    request.link.meter.take_window_share(request.xid),
                ),
                request,
            }),
            CoreRequest::Open {
                link,
                timeout_ms,
                received_ms,
            } => {
                let handshake = handshake(link, timeout_ms, received_ms, SESSION_OPENED);
                match settings.local_sessions {
                    true => Request::OpenLocal(handshake),
                    false => Request::Open(handshake),
                }
            }
            CoreRequest::Revalidate {
                link,
                session,
                timeout_ms,
                received_ms,
            } => Request::Resume {
                // As in Java, resuming a session is not counted as an operation.
                handshake: handshake(link, timeout_ms, received_ms, NO_OPERATION),
                session,
            },
        })
    }
}

impl Request {
    /// Drops the request, and returns its connection.
    pub(crate) fn into_link(self) -> Arc<ConnHandle> {
        match self {
            Request::Open(handshake)
            | Request::OpenLocal(handshake)
            | Request::Resume { handshake, .. } => handshake.link,
            Request::Session(SessionRequest { request, .. }) => request.link,
        }
    }
}

impl Conn {
    pub(super) fn lease_renewal(&self, session: Arc<Session>, now: ClockReading) -> CoreRequest {
        self.request_without_body(RENEW_LEASE, session, now)
    }

    pub(super) fn read_barrier(&self, session: Arc<Session>, now: ClockReading) -> CoreRequest {
        self.request_without_body(READ_BARRIER, session, now)
    }

    pub(super) fn request_without_body(
        &self,
        (op, xid): (OpCode, i32),
        session: Arc<Session>,
        now: ClockReading,
    ) -> CoreRequest {
        CoreRequest::Write(Box::new(WriteRequest {
            link: self.link.clone(),
            session,
            op,
            xid,
            body: Vec::new(),
            ids: self.ids.clone(),
            received_ms: now.mono_ms,
            is_measured: false,
        }))
    }
}
