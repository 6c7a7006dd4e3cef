//! Determines where a server with a given configuration accepts local clients.

use zooid_config::Config;

/// The host and port at which a server is queried.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientEndpoint {
    /// The bind address, or `localhost` if the server listens on all addresses.
    pub host: String,
    /// The port.
    pub port: u16,
    /// Whether the port requires TLS.
    pub secure: bool,
}

impl ClientEndpoint {
    /// Returns the plaintext client port if there is one, and otherwise the TLS port.
    pub fn of(config: &Config) -> Option<ClientEndpoint> {
        let (port, address, secure) = match (config.client_port, &config.clients_tls) {
            (Some(port), _) => (port, &config.client_port_address, false),
            (None, Some(tls)) => (tls.port?, &tls.address, true),
            (None, None) => return None,
        };
        let host = local_host(address.as_deref().unwrap_or_default()).to_owned();
        Some(ClientEndpoint { host, port, secure })
    }

    /// Returns `host:port`.
    pub fn address(&self) -> String {
        local_address(&self.host, self.port)
    }
}

fn local_host(bind_address: &str) -> &str {
    match bind_address {
        "" | "0.0.0.0" | "::" => "localhost",
        host => host,
    }
}

/// Returns the `host:port` at which a local process reaches a listener.
pub(crate) fn local_address(bind_address: &str, port: u16) -> String {
    match local_host(bind_address) {
        host if host.contains(':') && !host.starts_with('[') => format!("[{host}]:{port}"),
        host => format!("{host}:{port}"),
    }
}
