//! Lets an operator's connection close the session of another client.

use super::{Conn, RequestKind, State, Submission};
use crate::clients::sessions::Session;
use crate::time::ClockReading;
use std::sync::Arc;
use zooid_proto::OpCode;

impl Conn {
    /// The xid of [`Conn::end_other_session`]. A learner matches commits by session and xid, so it
    /// is one that no client uses.
    pub const OPERATOR_XID: i32 = i32::MIN + 2;

    /// Returns the request that closes a global session without resuming it. A resumption would
    /// disconnect the session's client, which could take the session back before it is closed.
    ///
    /// # Panics
    /// Panics if this connection has received a handshake.
    pub(crate) fn end_other_session(
        &mut self,
        session: Arc<Session>,
        now: ClockReading,
    ) -> Submission {
        assert!(
            matches!(self.state, State::Handshake),
            "the connection is new"
        );
        self.state = State::Leaving(None);
        let header = (OpCode::CloseSession, Conn::OPERATOR_XID);
        self.admit_without_body(RequestKind::Write, header, session, now)
    }
}
