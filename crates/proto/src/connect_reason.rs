//! Defines the reasons for a failed connection that our tools distinguish.
//!
//! The released `FilterError` and `FailedAttempt` have no field for a kind. The code that reports a
//! failure and the code that recognises it therefore share these phrases, which can be reworded.

/// The server requires a client certificate.
pub const NEEDS_CERTIFICATE: &str = "the peer asks for a certificate: configure a key store here";
/// The response was HTTP.
pub const HTTP_PORT: &str = "this is an HTTP port";
/// The server grants no session.
pub const NOT_SERVING: &str =
    "the server is not serving: it has no leader, is starting, or has leaderServes=no";
/// The server grants only read-only sessions.
pub const READ_ONLY: &str = "the server is read-only: it has no leader";
/// The stream ended.
pub const CLOSED: &str = "the server closed the connection";
/// Connecting or the handshake timed out.
pub const NO_ANSWER: &str = "no answer";
/// The SASL exchange timed out.
pub const SASL_TIMEOUT: &str = "SASL authentication timed out";
