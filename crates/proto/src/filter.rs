//! Defines the interface for byte-stream layers, such as TLS, between a socket and the protocol.
//!
//! A filter performs no I/O and reads no clock. A driver moves bytes between it and the socket, so
//! the same filter serves client, peer and simulated connections. A connection without a filter
//! carries its bytes unchanged.

use crate::records::Id;

/// A fatal filter error. The driver must close the connection.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
#[non_exhaustive]
pub struct FilterError {
    /// What failed, and what to do about it.
    pub message: String,
    /// Whether the peer has asked for a certificate that this side does not have.
    pub needs_certificate: bool,
}

impl FilterError {
    /// Creates an error of no particular kind.
    pub fn new(message: impl Into<String>) -> FilterError {
        FilterError {
            message: message.into(),
            needs_certificate: false,
        }
    }
}

/// One end of a filtered connection.
///
/// The driver first exchanges bytes until [`Filter::is_handshaking`] is false. Later control
/// messages, such as a key update, go out with the next send.
pub trait Filter: Send {
    /// Consumes bytes from the wire, split at any point, and passes the plaintext to `plain`.
    ///
    /// An incomplete record is buffered until the rest arrives. Plaintext can arrive together with
    /// the last bytes of the handshake.
    fn receive(&mut self, wire: &[u8], plain: &mut dyn FnMut(&[u8])) -> Result<(), FilterError>;

    /// Appends pending control messages to `wire`, followed by the encoded form of `plain`.
    ///
    /// Call this with an empty `plain` to advance the handshake. After the handshake, it always
    /// consumes all of `plain`.
    fn send(&mut self, plain: &[u8], wire: &mut Vec<u8>) -> Result<(), FilterError>;

    /// Returns whether the handshake is in progress. The driver must hold back plaintext until it
    /// ends.
    fn is_handshaking(&self) -> bool;

    /// Returns whether the peer sent a close notification. A stream that ends without one is
    /// truncated.
    fn is_closed(&self) -> bool;

    /// Appends a close notification to `wire`. Nothing may be sent or received after it.
    fn close(&mut self, wire: &mut Vec<u8>);

    /// Returns the peer identities that the handshake authenticated, such as a certificate subject.
    fn identities(&self) -> Vec<Id<'static>> {
        Vec::new()
    }

    /// Returns the peer's certificate chain in DER, leaf first.
    fn peer_certificates(&self) -> Vec<Vec<u8>> {
        Vec::new()
    }
}
