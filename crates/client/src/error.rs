//! Client errors, which identify the operation, the path and the error code.

use std::fmt;

use zooid_proto::path::PathError;
use zooid_proto::{ErrorCode, JuteError};

/// The reason that a request received no reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum NoReplyReason {
    /// The connection was lost after the request was sent. The request may have been executed.
    Connection,
    /// The session expired.
    Expired,
    /// A server rejected the session's credentials.
    AuthFailed,
    /// The session was closed by this client.
    Closed,
}

impl fmt::Display for NoReplyReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            NoReplyReason::Connection => "ConnectionLoss",
            NoReplyReason::Expired => "SessionExpired",
            NoReplyReason::AuthFailed => "AuthFailed",
            NoReplyReason::Closed => "the session is closed",
        })
    }
}

/// An error returned by a client operation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The server replied with an error code.
    #[error("{op} failed: {} for {path}", code_name(*.code))]
    Refused {
        /// The operation.
        op: &'static str,
        /// The path of the request.
        path: String,
        /// The raw error code. See [`Error::code`].
        code: i32,
    },
    /// The request received no reply.
    #[error("{op} failed: {loss} for {path}")]
    Lost {
        /// The operation.
        op: &'static str,
        /// The path of the request or, for a failed login, the rejected user and the reason.
        path: String,
        /// The reason that no reply arrived.
        loss: NoReplyReason,
    },
    /// One operation of a multi failed, so none was executed.
    #[error("multi failed: {} for {path} (operation {index})", code_name(*.code))]
    Multi {
        /// The zero-based index of the failed operation.
        index: usize,
        /// The path of the failed operation.
        path: String,
        /// The raw error code.
        code: i32,
        /// The codes of all operations: 0 before `index`, -2 after it.
        codes: Vec<i32>,
    },
    /// The path is invalid. The request was not sent.
    #[error("{op} failed: the path {path:?} is not valid: {source}")]
    Path {
        /// The operation.
        op: &'static str,
        /// The path.
        path: String,
        /// The validation error.
        source: PathError,
    },
    /// The connect string is invalid.
    #[error("server address {address:?}: {reason}")]
    Address {
        /// The connect string, or its invalid part.
        address: String,
        /// The reason that it is invalid.
        reason: &'static str,
    },
    /// No server accepted the session.
    #[error("cannot connect to {}", list(.attempts))]
    Connect {
        /// The last failure of each server.
        attempts: Vec<FailedAttempt>,
    },
    /// A reply could not be decoded.
    #[error("{op} {path}: the reply is malformed: {source}")]
    Reply {
        /// The operation.
        op: &'static str,
        /// The path of the request.
        path: String,
        /// The decoding error.
        source: JuteError,
    },
    /// The watch ended because its buffer overflowed. Events were lost.
    #[error("the watch on {path} ended: more than {limit} events were waiting")]
    WatchOverflow {
        /// The watched path.
        path: String,
        /// The capacity of the buffer, in events.
        limit: usize,
    },
}

/// A failed attempt to connect to a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedAttempt {
    /// `host:port` as given.
    pub address: String,
    /// The error reported by the operating system or the server.
    pub reason: String,
    /// Whether the connection was refused, which means that no server is listening.
    pub refused: bool,
    /// What else went wrong. Programs match on this, because `reason` can be reworded.
    pub kind: FailureKind,
}

/// The kind of a [`FailedAttempt`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum FailureKind {
    /// The host name or the SRV records did not resolve.
    Unresolved,
    /// Connecting, the handshake or the login timed out.
    TimedOut,
    /// The server closed or reset the connection.
    Closed,
    /// The server requires a client certificate.
    NeedsCertificate,
    /// TLS failed in another way, or only one side uses it.
    Tls,
    /// The response was HTTP.
    HttpPort,
    /// The server has no leader, and grants no session or only a read-only one.
    NotServing,
    /// The server ignores the administrator's secret, as Apache ZooKeeper does.
    IgnoresSecret,
    /// Any other failure.
    #[default]
    Other,
}

impl FailureKind {
    pub(crate) fn of(error: &std::io::Error) -> FailureKind {
        use std::io::ErrorKind::{BrokenPipe, ConnectionReset, TimedOut, UnexpectedEof};
        let filter = error
            .get_ref()
            .and_then(|it| it.downcast_ref::<zooid_proto::filter::FilterError>());
        match (filter, error.kind()) {
            (Some(filter), _) if filter.needs_certificate => FailureKind::NeedsCertificate,
            (Some(_), _) => FailureKind::Tls,
            (_, TimedOut) => FailureKind::TimedOut,
            (_, BrokenPipe | ConnectionReset | UnexpectedEof) => FailureKind::Closed,
            _ => FailureKind::Other,
        }
    }
}

impl Error {
    /// Returns the server's error code or, for a lost request, the code that the Java client
    /// reports.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Error::Refused { code, .. } | Error::Multi { code, .. } => ErrorCode::from_i32(*code),
            Error::Lost { loss, .. } => Some(match loss {
                NoReplyReason::Connection => ErrorCode::ConnectionLoss,
                NoReplyReason::Expired | NoReplyReason::Closed => ErrorCode::SessionExpired,
                NoReplyReason::AuthFailed => ErrorCode::AuthFailed,
            }),
            _ => None,
        }
    }

    /// Returns `true` if the request may have been executed despite the error, for example because
    /// the connection was lost before the reply.
    ///
    /// If this returns `false`, nothing was changed and the request is safe to retry.
    pub fn may_have_executed(&self) -> bool {
        match self {
            // A request still waiting for a connection at expiry was never sent.
            Error::Lost { loss, .. } => *loss != NoReplyReason::Expired,
            Error::Reply { .. } => true,
            _ => matches!(
                self.code(),
                Some(
                    ErrorCode::ConnectionLoss
                        | ErrorCode::OperationTimeout
                        | ErrorCode::RequestTimeout
                )
            ),
        }
    }

    /// Returns `true` if the server reported that the node does not exist.
    pub fn is_no_node(&self) -> bool {
        self.code() == Some(ErrorCode::NoNode)
    }
}

fn code_name(code: i32) -> String {
    ErrorCode::from_i32(code).map_or_else(|| format!("error {code}"), |code| code.name().to_owned())
}

fn list(attempts: &[FailedAttempt]) -> String {
    let each: Vec<String> = attempts
        .iter()
        .map(|attempt| format!("{} ({})", attempt.address, attempt.reason))
        .collect();
    each.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_name_operation_path_and_code() {
        let error = Error::Refused {
            op: "GetData",
            path: "/a".into(),
            code: -101,
        };
        assert_eq!(error.to_string(), "GetData failed: NoNode for /a");
        assert!(error.is_no_node() && !error.may_have_executed());
        let lost = |loss| Error::Lost {
            op: "Create",
            path: "/a".into(),
            loss,
        };
        assert!(lost(NoReplyReason::Connection).may_have_executed());
        assert!(!lost(NoReplyReason::Expired).may_have_executed());
        let unknown = Error::Refused {
            op: "GetData",
            path: "/a".into(),
            code: -999,
        };
        assert_eq!(unknown.to_string(), "GetData failed: error -999 for /a");
        assert_eq!(unknown.code(), None);
    }
}
