//! Detects whether a new client connection uses TLS and performs its handshake.

use crate::Server;
use crate::net::connection_limits::PortSecurity;
use crate::net::filtered_socket::{ConnectionDirection, FilteredSocket};
use crate::net::foreign_protocols;
pub use crate::net::handshakes::TlsHandshakeTracker;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;

/// By default, handshakes may take half as much memory as `waitingBytes.all`. Each holds up to
/// 100 KiB of buffers.
const BUDGET_BYTES_PER_HANDSHAKE: u64 = 200 << 10;
const MIN_DEFAULT_HANDSHAKES: u32 = 1000;

/// Returns the limit on handshakes in flight, or `None` if clients cannot use TLS.
pub(crate) fn max_handshakes(server: &Server) -> Option<u32> {
    let config = server.config();
    let limit = config.clients_tls.as_ref()?.handshake_limit;
    limit.or_else(|| {
        let count = super::memory_budget::limits(&config).all_bytes / BUDGET_BYTES_PER_HANDSHAKE;
        Some(
            u32::try_from(count)
                .unwrap_or(u32::MAX)
                .max(MIN_DEFAULT_HANDSHAKES),
        )
    })
}

/// The first byte of every TLS connection. No plaintext ZooKeeper client starts with it, because
/// its first frame would be 352 MiB long.
const TLS_HANDSHAKE: u8 = 0x16;

/// A connection that has not yet started the ZooKeeper protocol.
pub struct AcceptedConnection {
    server: Arc<Server>,
    peer: SocketAddr,
    security: PortSecurity,
    /// Whether the connection counts toward the handshakes in flight.
    is_counted: bool,
}

impl AcceptedConnection {
    /// Admits a connection. On the TLS port, returns `None` if too many handshakes are in flight,
    /// or if the server is not serving and is configured to drop connections early.
    pub fn begin(
        server: &Arc<Server>,
        peer: SocketAddr,
        security: PortSecurity,
    ) -> Option<AcceptedConnection> {
        let mut greeting = AcceptedConnection {
            server: server.clone(),
            peer,
            security,
            is_counted: false,
        };
        if let Some(tls) = &server.config().clients_tls {
            if security != PortSecurity::Secure {
                server.handshakes.count_plain(peer.ip());
            } else if tls.drops_early && !server.shared.is_serving() {
                let closed = &server.shared.stats.events.closed_not_serving;
                closed.fetch_add(1, Ordering::Relaxed);
                tracing::debug!(%peer, "connection closed before its handshake: this server does not serve clients now");
                return None;
            } else if !greeting.count() {
                return None;
            }
        }
        Some(greeting)
    }

    /// Counts a TLS handshake. Returns `false` if a limit is reached.
    fn count(&mut self) -> bool {
        let (handshakes, address) = (&self.server.handshakes, self.peer.ip());
        let limit = max_handshakes(&self.server).unwrap_or(MIN_DEFAULT_HANDSHAKES);
        match handshakes.add(address, limit) {
            Ok(()) => self.is_counted = true,
            Err((limit, what)) => {
                handshakes.exceeded.fetch_add(1, Ordering::Relaxed);
                if let Some(times) = handshakes.log_limiter.record(what, Instant::now()) {
                    tracing::warn!(%address, limit, times, "connection closed: {what} in flight (netty.server.outstandingHandshake.limit)");
                }
            }
        }
        self.is_counted
    }

    /// Detects the transport and completes the handshake. Returns `None` if the connection ended.
    pub async fn end(self, stream: TcpStream) -> Option<FilteredSocket> {
        let timeout_ms = self.server.config().sessionless_timeout_ms;
        self.end_within(stream, timeout_ms).await
    }

    pub(crate) async fn end_within(
        mut self,
        stream: TcpStream,
        timeout_ms: u64,
    ) -> Option<FilteredSocket> {
        let timeout = Duration::from_millis(timeout_ms);
        let greeted = self.negotiate(stream, timeout).await;
        let handshakes = &self.server.handshakes;
        let why = match greeted {
            Ok(wire) => return Some(wire),
            // A port probe sends nothing and is not worth logging.
            Err(AcceptError::Closed) => return None,
            Err(AcceptError::Silent) => {
                let expired = &self.server.shared.stats.events.sessionless_expired;
                expired.fetch_add(1, Ordering::Relaxed);
                return None;
            }
            Err(AcceptError::Plain(who)) => {
                format!("{who} without TLS, on the TLS port (secureClientPort)")
            }
            Err(AcceptError::Handshake(error)) => match error.kind() {
                io::ErrorKind::TimedOut => format!(
                    "its handshake took longer than {} ms (nio.sessionlessCnxnTimeout)",
                    timeout.as_millis()
                ),
                // A client that rejects this server sends an alert first. A bare reset is a probe.
                io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => {
                    handshakes.failed.fetch_add(1, Ordering::Relaxed);
                    tracing::debug!(peer = %self.peer, "reset during its handshake");
                    return None;
                }
                _ => format!("its handshake failed: {error}"),
            },
        };
        handshakes.failed.fetch_add(1, Ordering::Relaxed);
        handshakes.log_closed(self.peer, &why);
        None
    }

    async fn negotiate(
        &mut self,
        stream: TcpStream,
        timeout: Duration,
    ) -> Result<FilteredSocket, AcceptError> {
        let begun = Instant::now();
        let server = self.server.clone();
        let mut wire = match (self.security, &server.security.clients) {
            (PortSecurity::Both | PortSecurity::Secure, Some(tls)) => {
                let mut first = [0; 16];
                let seen = tokio::time::timeout(timeout, stream.peek(&mut first)).await;
                let seen = seen.map_err(|_| AcceptError::Silent)?;
                let seen = seen.map_err(|_| AcceptError::Closed)?;
                // On a unified port, only this byte shows that a handshake is starting.
                if first[0] == TLS_HANDSHAKE && !self.is_counted && !self.count() {
                    FilteredSocket::with(stream, None).reset();
                    return Err(AcceptError::Closed);
                }
                let names = [self.peer.ip().to_string()];
                let filter = match &first[..seen] {
                    [] => return Err(AcceptError::Closed),
                    [TLS_HANDSHAKE, ..] => Some(tls.accept_from(&names)),
                    first if self.security == PortSecurity::Secure => {
                        let who = foreign_protocols::name(first).unwrap_or("a client");
                        return Err(AcceptError::Plain(who));
                    }
                    _ => None,
                };
                FilteredSocket::with(stream, filter)
            }
            // The embedding program may supply a filter for the plaintext port.
            _ => FilteredSocket::new(
                stream,
                server.filter.as_ref(),
                ConnectionDirection::Accepted,
            ),
        };
        let left = timeout.saturating_sub(begun.elapsed());
        match wire.handshake(left).await {
            Ok(()) => Ok(wire),
            Err(error) => {
                wire.linger_close().await;
                Err(AcceptError::Handshake(error))
            }
        }
    }
}

impl Drop for AcceptedConnection {
    fn drop(&mut self) {
        if !self.is_counted {
            return;
        }
        let mut in_flight = self.server.handshakes.in_flight.lock();
        let address = self.peer.ip();
        if let Some(count) = in_flight.get_mut(&address) {
            *count -= 1;
            if *count == 0 {
                in_flight.remove(&address);
            }
        }
    }
}

/// Why a connection ended before the ZooKeeper protocol started.
enum AcceptError {
    Closed,
    Silent,
    Plain(&'static str),
    Handshake(io::Error),
}
