//! Local sessions and read-only mode (`UpgradeableSessionTracker` and `ReadOnlyZooKeeperServer` in
//! Java).

use super::Pipeline;
use super::UnloggedReply;
use super::replies::PendingReply;
use crate::clients::sessions::Session;
use crate::conn::{PendingHandshake, Request};
use crate::protocol::keeper_multi::{self, Form};
use crate::protocol::multi;
use crate::time::ClockReading;
use std::sync::Arc;
use zooid_proto::client::{MultiOp, create_mode};
use zooid_proto::{ErrorCode, OpCode, ops};

/// Whether a write requires its local session to be upgraded first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SessionUpgradeCheck {
    /// No upgrade is needed.
    Nothing,
    /// A createSession transaction must first make the session global.
    Upgrade,
    /// An upgrade is needed, but upgrading is disabled.
    Refused,
}

impl Pipeline {
    /// Handles a request in read-only mode, where a local session may only be opened or closed.
    /// Connections reject other writes themselves, so anything else is left over from an earlier
    /// term.
    pub(crate) fn submit_read_only(&mut self, request: Request, now: ClockReading) {
        match request {
            Request::OpenLocal(handshake) => self.open_local(handshake, now),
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
    pub(crate) fn open_local(&mut self, handshake: PendingHandshake, now: ClockReading) {
        let sessions = &self.shared.sessions;
        let session = sessions.create_local(handshake.timeout_ms, &handshake.handle, now);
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
    pub(crate) fn need(&self, session: &Session, op: OpCode, body: &[u8]) -> SessionUpgradeCheck {
        if !session.is_local() || !creates_ephemeral(op, body) {
            SessionUpgradeCheck::Nothing
        } else if self.shared.settings().local_sessions_upgrading {
            SessionUpgradeCheck::Upgrade
        } else {
            SessionUpgradeCheck::Refused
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
pub(crate) fn refusal(need: SessionUpgradeCheck, op: OpCode, body: &[u8]) -> Option<ErrorCode> {
    let is_single = || op != OpCode::Multi || Form::of(op, body) == Some(Form::Single);
    (need == SessionUpgradeCheck::Refused && is_single())
        .then_some(ErrorCode::EphemeralOnLocalSession)
}
