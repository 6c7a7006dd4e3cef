//! TLS on quorum connections, as with `sslQuorum`.
//!
//! Keys and random bytes differ between runs. Message lengths do not, provided that the
//! certificates have Ed25519 keys, whose signatures have a fixed length. A seed therefore still
//! reproduces its run.

use std::fmt;

use zooid_proto::filter::Filter;
use zooid_zab::Input;

use super::LinkId;
use super::Simulation;

/// The TLS state of one side of a connection.
pub(super) struct TlsEndpoint {
    filter: Box<dyn Filter>,
    /// Whether the handshake is complete and the member knows of the connection.
    pub(super) is_established: bool,
}

impl fmt::Debug for TlsEndpoint {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(to, "TLS, agreed: {}", self.is_established)
    }
}

impl TlsEndpoint {
    /// Encrypts `plain`, and returns it with any pending handshake bytes.
    pub(super) fn cipher(&mut self, plain: &[u8]) -> Result<Vec<u8>, String> {
        let mut wire = Vec::new();
        let sent = self.filter.send(plain, &mut wire);
        sent.map(|()| wire).map_err(|error| error.to_string())
    }
}

impl Simulation {
    /// Creates both TLS endpoints of a connection to server `to`, if TLS is enabled.
    pub(super) fn tls_endpoints(&self, to: usize) -> Option<[TlsEndpoint; 2]> {
        let tls = self.plan.tls.as_ref()?;
        let filters = [tls.connect(&format!("s{}", to + 1)), tls.accept()];
        Some(filters.map(|filter| TlsEndpoint {
            filter,
            is_established: false,
        }))
    }

    /// Decrypts received bytes if TLS is enabled, and returns the plaintext.
    pub(super) fn decipher(&mut self, id: LinkId, side: usize, bytes: Vec<u8>) -> Vec<u8> {
        if self.plan.tls.is_none() {
            return bytes;
        }
        let Some(link) = self.net.link(id) else {
            return Vec::new();
        };
        let (server, port) = (link.servers[side], link.port);
        let Some(endpoint) = link
            .tls_endpoints
            .as_mut()
            .map(|tls_endpoints| &mut tls_endpoints[side])
        else {
            return bytes;
        };
        let mut plain = Vec::new();
        let taken = (endpoint.filter).receive(&bytes, &mut |part| plain.extend_from_slice(part));
        let answer = endpoint.cipher(&[]);
        let agrees = !endpoint.is_established && !endpoint.filter.is_handshaking();
        endpoint.is_established |= agrees;
        let answer = taken.map_err(|error| error.to_string()).and(answer);
        match answer {
            Ok(answer) if answer.is_empty() => {}
            Ok(answer) => self.transmit(id, side, answer),
            Err(error) => self.fail(format!("server {}: {error}", server + 1)),
        }
        let conn = self.net.link(id).and_then(|link| link.ends[side]);
        if let Some(conn) = conn.filter(|_| agrees) {
            self.count_coverage("a handshake of TLS");
            let input = match side {
                0 => Input::Dialed { conn },
                _ => Input::Accepted { conn, port },
            };
            self.input(server, input);
        }
        plain
    }
}
