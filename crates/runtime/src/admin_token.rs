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
use zooid_config::Config;
use zooid_proto::admin::AdminSecret;

/// The name of the token's file in `dataDir`.
pub const TOKEN_FILE: &str = "zooid.admin";

const FORMAT: &str = "format=1";

/// The content of [`TOKEN_FILE`].
#[non_exhaustive]
pub struct AdminToken {
    /// The local administrator's secret.
    pub secret: AdminSecret,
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
            secret: secret.parse().ok()?,
            address: address.parse().ok()?,
            uses_tls: transport == "tls",
        })
    }
}

/// Returns a new secret.
///
/// # Errors
/// The system's random number generator fails.
pub fn generate_secret() -> io::Result<AdminSecret> {
    let mut random = [0; 16];
    getrandom::fill(&mut random).map_err(|error| io::Error::other(error.to_string()))?;
    Ok(AdminSecret::new(random))
}

/// Applies the setting `administrators`.
pub(crate) fn configure(server: &Server, config: &Config) {
    server
        .shared
        .administrators
        .configure(config.extensions().administrators);
}

/// Writes the file for the current client port. A server also runs without it.
pub(crate) fn publish(server: &Server) {
    // An existing file could have a wider mode, or be a link.
    remove(server);
    let file = server.dirs.data_dir().join(TOKEN_FILE);
    if let Err(error) = write(server, &file) {
        remove(server);
        tracing::warn!(file = %file.display(), %error, "cannot write the administrator token; administer the ensemble from another member");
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
    let random = generate_secret()?;
    let secret = server
        .shared
        .administrators
        .local_secret
        .get_or_init(|| random)
        .reveal();
    let mut options = OpenOptions::new();
    let mut file = options
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(file)?;
    file.write_all(format!("{FORMAT} {secret} {address} {transport}\n").as_bytes())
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
        assert_eq!(token.secret.reveal(), sample[9..41]);
        assert_eq!((token.address.port(), token.uses_tls), (2281, true));
        assert!(AdminToken::parse(&sample.replace("=1", "=2")).is_none());
        assert!(AdminToken::parse(&sample[..52]).is_none());
    }
}
