//! Local sessions and read-only mode (`UpgradeableSessionTracker` and `ReadOnlyZooKeeperServer` in
//! Java).

use super::ServerCore;
use super::UnloggedReply;
use super::replies::PendingReply;
use crate::conn::{PendingHandshake, Request};
use crate::keeper::multi::{self as keeper_multi, Form};
use crate::link::CloseMode;
use crate::multi;
use crate::service::ServingMode;
use crate::sessions::Session;
use crate::time::ClockReading;
use std::collections::BTreeSet;
use std::sync::Arc;
use zooid_proto::client::{MultiOp, create_mode};
use zooid_proto::{ErrorCode, OpCode, ops};

/// Whether a write requires its local session to be upgraded first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SessionUpgradeCheck {
    /// No upgrade is needed.
    Nothing,
    /// A createSession transaction must first make the session global.
    Upgrade,
    /// An upgrade is needed, but upgrading is disabled.
    Refused,
}

/// How many ended sessions a leader remembers at least.
const MIN_ENDED_SESSIONS: usize = 50_000;

/// The global sessions that ended most recently in a leader's term. Without this record, a delayed
/// write of such a session would pass for that of a learner's local session.
#[derive(Default)]
pub(super) struct EndedSessions {
    newer: BTreeSet<i64>,
    older: BTreeSet<i64>,
}

impl EndedSessions {
    pub(super) fn insert(&mut self, session: i64) {
        if self.newer.len() == MIN_ENDED_SESSIONS {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(session);
    }

    pub(super) fn contains(&self, session: i64) -> bool {
        self.newer.contains(&session) || self.older.contains(&session)
    }
}

impl ServerCore {
    /// Enters read-only mode after a period without a leader. The tree does not change in this
    /// mode.
    pub(crate) fn serve_read_only(&mut self, now: ClockReading) {
        self.advance_all();
        self.begin_term(ServingMode::ReadOnly, now);
        self.shared.set_service(ServingMode::ReadOnly);
    }

    /// Handles a request in read-only mode, where only closing a local session is allowed.
    /// Connections reject other writes themselves, so anything else is left over from an earlier
    /// term.
    pub(super) fn submit_read_only(&mut self, request: Request) {
        match request {
            Request::Session(mut close)
                if close.request.op == OpCode::CloseSession
                    && self.is_current(&close.request.session)
                    && self.shared.sessions.begin_close(&close.request.session) =>
            {
                close.request.session.begin_write();
                close.request.is_measured = false;
                let received_ms = close.request.received_ms;
                let close = PendingReply::new(close, received_ms);
                self.answer_in_order(UnloggedReply::CloseLocal(close));
            }
            request => self.disconnect(request.into_link()),
        }
    }

    /// Opens a local session, which needs no transaction.
    pub(super) fn open_local(&mut self, handshake: PendingHandshake, now: ClockReading) {
        let sessions = &self.shared.sessions;
        let session = sessions.create_local(handshake.timeout_ms, &handshake.link, now);
        self.answer_handshake(handshake, Some(session));
    }

    /// Whether a session belongs to the current term. Local sessions end with their term, slightly
    /// before their connections close.
    #[inline]
    pub(super) fn is_current(&self, session: &Arc<Session>) -> bool {
        !session.is_local() || self.shared.sessions.holds(session)
    }

    /// Determines whether a write needs a session upgrade. Java checks only create, create2 and
    /// multi; the leader rejects any other request for an ephemeral node
    /// (`QuorumZooKeeperServer.checkUpgradeSession`).
    pub(super) fn need(&self, session: &Session, op: OpCode, body: &[u8]) -> SessionUpgradeCheck {
        if !session.is_local() || !creates_ephemeral(op, body) {
            SessionUpgradeCheck::Nothing
        } else if self.shared.settings.local_sessions_upgrading {
            SessionUpgradeCheck::Upgrade
        } else {
            SessionUpgradeCheck::Refused
        }
    }

    /// Expires local sessions on a learner or a read-only server.
    pub(super) fn expire_local(&mut self, now: ClockReading) {
        for session in self.expiry.due(&self.shared.sessions, now) {
            self.record_expiry(&session);
            self.end_local(&session);
        }
    }

    /// Ends a local session without a transaction.
    pub(super) fn end_local(&mut self, session: &Session) {
        let removed = self.shared.sessions.remove(session.id);
        if let Some(link) = removed.and_then(|session| session.link()) {
            self.close(link, CloseMode::Now);
        }
    }
}

fn creates_ephemeral(op: OpCode, body: &[u8]) -> bool {
    match op {
        OpCode::Create | OpCode::Create2 => match ops::Request::decode(op, body) {
            Ok(ops::Request::Create(r) | ops::Request::Create2(r)) => {
                create_mode::is_ephemeral(r.flags)
            }
            _ => false,
        },
        OpCode::Multi => {
            let ops = match Form::of(op, body) {
                Some(_) => keeper_multi::standard_ops(body),
                None => multi::decode(body).unwrap_or_default(),
            };
            ops.iter().any(|op| {
                matches!(op, MultiOp::Create(r) | MultiOp::Create2(r)
                    if create_mode::is_ephemeral(r.flags))
            })
        }
        _ => false,
    }
}

/// Returns the error code that overrides the one in the leader's error transaction, because the
/// leader does not know why the learner did not upgrade the session. A multi keeps the
/// transaction's code.
pub(super) fn refusal(need: SessionUpgradeCheck, op: OpCode, body: &[u8]) -> Option<ErrorCode> {
    let is_single = || op != OpCode::Multi || Form::of(op, body) == Some(Form::Single);
    (need == SessionUpgradeCheck::Refused && is_single())
        .then_some(ErrorCode::EphemeralOnLocalSession)
}
