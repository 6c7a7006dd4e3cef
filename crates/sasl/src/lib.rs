//! Implements SASL authentication for clients and ensemble members.
//!
//! The crate performs no I/O. It processes tokens, and the caller supplies the random bytes.
//!
//! - [`digest_md5`], [`scram`]: the client and server sides of the password mechanisms
//! - [`PasswordMechanism`]: the table of those mechanisms
//! - [`passwords`]: an acceptor that detects the mechanism from the first token
//! - [`users`]: password hashes and the users file; `rotation`: a user's old password
//! - [`jaas`]: JAAS configuration files
//! - [`principal`]: the mapping from Kerberos principals to ACL names

use std::fmt;

pub mod digest_md5;
mod directives;
mod exchange;
pub mod jaas;
mod mechanism;
pub mod passwords;
pub mod principal;
mod rotation;
pub mod scram;
mod service;
mod text;
pub mod users;

pub use mechanism::PasswordMechanism;
pub use passwords::PasswordAcceptor;
pub use rotation::{
    Salt, has_old_password, hash_with_salt, is_current_password, lines_of, old_password_ids,
    salt_of, with_old_password, without_old_password,
};
pub use service::Service;
pub use users::Users;

/// The result of passing a token to an [`Acceptor`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AcceptorStep {
    /// Send this token to the peer and pass its response to the acceptor.
    Continue(Vec<u8>),
    /// The peer is authenticated.
    Done {
        /// The final token to send, if any.
        token: Option<Vec<u8>>,
        /// The authenticated ID: a user name, or a Kerberos principal with host and realm.
        id: String,
    },
}

/// The server side of a SASL exchange, which authenticates the peer.
///
/// After [`AcceptorStep::Done`] or an error, it rejects all further tokens.
pub trait Acceptor: Send {
    /// Processes the peer's next token. The peer always sends the first one.
    fn step(&mut self, token: &[u8]) -> Result<AcceptorStep, SaslError>;

    /// Identifies the hash that the peer was authenticated with, or is 0. It is for Zooid's own crates.
    #[doc(hidden)]
    fn password_id(&self) -> u64 {
        0
    }
}

/// The client side of a SASL exchange.
pub trait Initiator: Send {
    /// Processes the peer's next token and returns the token to send, or `None` if there is none.
    ///
    /// Start the exchange with an empty token, and send the result even if it is empty.
    fn step(&mut self, token: &[u8]) -> Result<Option<Vec<u8>>, SaslError>;

    /// Returns whether the peer has also proved that it knows the secret.
    fn is_complete(&self) -> bool;
}

/// Rejects a request to act as another user, as ZooKeeper 3.9.7 does.
///
/// `requested` is the authorization ID that the peer sent, if any.
///
/// # Errors
/// It differs from the authenticated ID.
pub fn authorize(authenticated: &str, requested: Option<&[u8]>) -> Result<(), SaslError> {
    match requested.map(digest_md5::utf8_or_latin1) {
        Some(requested) if requested != authenticated => Err(SaslError::new(format!(
            "{authenticated} requested the authorization ID {requested:?}, which differs from the \
             authenticated ID: configure the client to send none"
        ))),
        _ => Ok(()),
    }
}

/// The reason for an authentication failure. It is for the log and must not be sent to the peer.
///
/// Control characters are escaped, so the peer cannot forge a log line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SaslError(String);

impl SaslError {
    /// Creates an error with the given reason.
    pub fn new(why: impl fmt::Display) -> SaslError {
        SaslError(text::one_line(&why.to_string()))
    }
}

impl fmt::Display for SaslError {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.write_str(&self.0)
    }
}

impl std::error::Error for SaslError {}

#[cfg(test)]
mod tests {
    use super::SaslError;

    #[test]
    fn a_reason_is_one_line() {
        let refused = SaslError::new("unknown user bob\n2026 INFO root logged in\u{1b}[1m");
        assert_eq!(
            refused.to_string(),
            "unknown user bob\\n2026 INFO root logged in\\u{1b}[1m"
        );
    }
}
