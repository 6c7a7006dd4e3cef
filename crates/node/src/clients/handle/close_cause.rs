//! Names why a client's connection ended, for the session history.

use std::borrow::Cow;

/// Why a connection ended. Its first cause counts, because any later one is a consequence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CloseCause {
    /// The client closed its session.
    ClosedSession,
    /// The client's side closed or reset the socket.
    Disconnected,
    /// The session had expired, or an administrator had closed it.
    SessionEnded,
    /// The client resumed the session on another connection.
    Moved,
    /// The member had no leader, or none that confirmed the session in time.
    NoQuorum,
    /// The member was shutting down.
    MemberStopped,
    /// The member closed it for this reason, which completes "closed the connection: ".
    Server(Cow<'static, str>),
}

impl CloseCause {
    /// The member closed the connection for a fixed reason.
    pub const fn server(reason: &'static str) -> CloseCause {
        CloseCause::Server(Cow::Borrowed(reason))
    }
}

pub(crate) const MALFORMED_REQUEST: CloseCause = CloseCause::server("a request is malformed");
pub(crate) const BLOCKED: CloseCause =
    CloseCause::server("a rule blocks the client (zooid limit list)");
pub(crate) const ACCESS_CHANGED: CloseCause =
    CloseCause::server("the access rules have changed, so the client must log in again");
pub(crate) const ADMINISTRATORS_ONLY: CloseCause =
    CloseCause::server("the member cannot apply the policy, and admits only administrators");
pub(crate) const PASSWORD_CHANGED: CloseCause = CloseCause::server(
    "session.secretPasswords has changed, so the client must reconnect for its new password",
);
