//! Defines the one type in which requests travel from a connection to the core.

use super::queued_reads::is_queueable;
use super::{Conn, WriteRequest};
use crate::ServerState;
use crate::Settings;
use crate::clients::admission::Admission;
use crate::clients::admission::{Permit, RequestSize};
use crate::clients::handle::{ConnHandle, NO_OPERATION, SESSION_OPENED};
use crate::clients::sessions::Session;
use crate::metrics::cost::Cost;
use crate::time::ClockReading;
use std::sync::Arc;
use zooid_proto::OpCode;

/// A request on its way to the core. A driver only passes it on. Dropping it releases its capacity.
pub struct Submission(pub(crate) SubmissionKind);

pub(crate) enum SubmissionKind {
    /// Renew the session's lease, then wake the connection. This has no reply and needs no permit.
    RenewLease {
        handle: Arc<ConnHandle>,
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
    pub handle: Arc<ConnHandle>,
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
    /// A handshake that resumes the session `resumed`, or else opens one.
    pub(crate) fn handshake(
        handle: Arc<ConnHandle>,
        resumed: Option<i64>,
        (timeout_ms, received_ms): (i32, i64),
        settings: &Settings,
        permit: Permit,
    ) -> Submission {
        let handshake = PendingHandshake {
            handle,
            timeout_ms,
            received_ms,
            // As in Java, resuming a session is not counted as an operation.
            op: resumed.map_or(SESSION_OPENED, |_| NO_OPERATION),
            permit,
        };
        Submission(SubmissionKind::Request(match resumed {
            Some(session) => Request::Resume { handshake, session },
            None if settings.local_sessions => Request::OpenLocal(handshake),
            None => Request::Open(handshake),
        }))
    }

    #[inline]
    pub(crate) fn new(kind: RequestKind, request: Box<WriteRequest>, permit: Permit) -> Submission {
        Submission(SubmissionKind::Request(Request::Session(SessionRequest {
            kind,
            request,
            permit,
        })))
    }

    pub(crate) fn lease_renewal(handle: Arc<ConnHandle>, session: Arc<Session>) -> Submission {
        Submission(SubmissionKind::RenewLease { handle, session })
    }

    /// An operator's request, on the new connection `conn`, to close a global session.
    pub fn close_session(conn: &mut Conn, session: Arc<Session>, now: ClockReading) -> Self {
        conn.end_other_session(session, now)
    }

    /// A new session, for a simulation without connections.
    pub fn open(shared: &Arc<ServerState>, handle: Arc<ConnHandle>, times: (i32, i64)) -> Self {
        let (permit, _) =
            Admission::new(shared.clone()).acquire(RequestSize::HANDSHAKE, Cost::ZERO);
        Submission::handshake(handle, None, times, &shared.settings(), permit)
    }

    /// A write, for a simulation without connections.
    pub fn write(shared: &Arc<ServerState>, request: WriteRequest) -> Self {
        let size = RequestSize::of_request(&shared.settings(), &request.body);
        let (permit, _) = Admission::new(shared.clone()).acquire(size, Cost::ZERO);
        Submission::new(RequestKind::of(request.op), Box::new(request), permit)
    }
}

impl RequestKind {
    /// The kind of a request that a client has sent.
    #[inline]
    pub(crate) fn of(op: OpCode) -> RequestKind {
        match op {
            OpCode::Sync => RequestKind::Sync,
            op if is_queueable(op.code()) => RequestKind::QueuedRead,
            _ => RequestKind::Write,
        }
    }
}

impl Request {
    /// Drops the request, and returns its connection.
    pub(crate) fn into_link(self) -> Arc<ConnHandle> {
        match self {
            Request::Open(handshake)
            | Request::OpenLocal(handshake)
            | Request::Resume { handshake, .. } => handshake.handle,
            Request::Session(SessionRequest { request, .. }) => request.handle,
        }
    }
}

impl Conn {
    /// Admits a request that no frame carried.
    pub(super) fn admit_without_body(
        &mut self,
        kind: RequestKind,
        (op, xid): (OpCode, i32),
        session: Arc<Session>,
        now: ClockReading,
    ) -> Submission {
        let size = RequestSize::of_request(&self.shared.settings(), &[]);
        let request =
            WriteRequest::without_body(self.handle.clone(), session, (op, xid), now.mono_ms);
        Submission::new(kind, request, self.admit(0, size, Cost::ZERO))
    }
}

impl WriteRequest {
    pub(crate) fn without_body(
        handle: Arc<ConnHandle>,
        session: Arc<Session>,
        (op, xid): (OpCode, i32),
        received_ms: i64,
    ) -> Box<WriteRequest> {
        Box::new(WriteRequest {
            ids: handle.identities(),
            handle,
            session,
            op,
            xid,
            body: Vec::new(),
            received_ms,
            is_measured: false,
        })
    }
}
