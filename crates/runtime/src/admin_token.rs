//! Writes and reads the token that makes the owner of a data directory an administrator.
//!
//! Each start creates a new token, and the server accepts it only from its own host. A copy in a
//! backup therefore grants nothing elsewhere, or after a restart.

use crate::state::Server;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// The name of the token's file in `dataDir`.
pub const TOKEN_FILE: &str = "zooid.admin";

const FORMAT: &str = "format=1";

/// The content of [`TOKEN_FILE`].
#[non_exhaustive]
pub struct AdminToken {
    /// The password to send in the handshake of a new session.
    pub secret: [u8; 16],
    /// The server's client port.
    pub address: SocketAddr,
    /// Whether that port requires TLS.
    pub uses_tls: bool,
}

impl AdminToken {
    /// Reads the token of the server that runs on `data_dir`.
    ///
    /// # Errors
    /// The file is missing, belongs to another user, or has another format.
    pub fn read(data_dir: &Path) -> io::Result<AdminToken> {
        let token = AdminToken::parse(&fs::read_to_string(data_dir.join(TOKEN_FILE))?);
        token.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "unknown format"))
    }

    fn parse(text: &str) -> Option<AdminToken> {
        let [FORMAT, secret, address, transport @ ("plain" | "tls")] =
            Vec::from_iter(text.split_whitespace())[..]
        else {
            return None;
        };
        Some(AdminToken {
            secret: u128::from_str_radix(secret, 16).ok()?.to_be_bytes(),
            address: address.parse().ok()?,
            uses_tls: transport == "tls",
        })
    }
}

/// Writes the file for the current client port. A server also runs without it.
pub(crate) fn publish(server: &Server) {
    // An existing file could have a wider mode, or be a link.
    remove(server);
    let file = server.dirs.data_dir().join(TOKEN_FILE);
    if let Err(error) = write(server, &file) {
        remove(server);
        tracing::warn!(file = %file.display(), %error, "cannot write the administrator token; run zooid limit on another member");
    }
}

fn write(server: &Server, file: &Path) -> io::Result<()> {
    let plain = server
        .client_address
        .read()
        .map(|address| (address, "plain"));
    let secure = server.tls_address().map(|address| (address, "tls"));
    let Some((mut address, transport)) = plain.or(secure) else {
        return Ok(());
    };
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    let mut random = [0; 16];
    getrandom::fill(&mut random).map_err(|error| io::Error::other(error.to_string()))?;
    let secret = u128::from_be_bytes(*server.shared.admin_token.get_or_init(|| random));
    let mut options = OpenOptions::new();
    let mut file = options
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(file)?;
    file.write_all(format!("{FORMAT} {secret:032x} {address} {transport}\n").as_bytes())
}

pub(crate) fn remove(server: &Server) {
    let _ = fs::remove_file(server.dirs.data_dir().join(TOKEN_FILE));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_1_is_read() {
        let sample = "format=1 000102030405060708090a0b0c0d0e0f [::1]:2281 tls\n";
        let token = AdminToken::parse(sample).unwrap();
        assert_eq!(token.secret, std::array::from_fn(|at| at as u8));
        assert_eq!((token.address.port(), token.uses_tls), (2281, true));
        assert!(AdminToken::parse(&sample.replace("=1", "=2")).is_none());
        assert!(AdminToken::parse(&sample[..52]).is_none());
    }
}
