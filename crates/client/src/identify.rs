//! Finds out whether a server would ignore an administrator's secret, without opening a session.
//!
//! Apache ZooKeeper opens an ordinary session instead, in which ACLs silently hide nodes and watch events.

use std::io;
use std::net::SocketAddr;

use bytes::BytesMut;
use tokio::net::TcpStream;

use crate::stream::{Stream, Tls};

/// The reason for skipping such a server.
pub(crate) const IGNORES_SECRET: &str = "this server ignores the administrator's secret";

const MAX_RESPONSE_BYTES: usize = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Implementation {
    Java,
    /// It may be Apache ZooKeeper, and may serve by the time of the handshake.
    NotServing,
    /// Zooid, or no response. The handshake reports any error.
    Other,
}

/// Asks the server at `address`, whose name is `server`.
pub(crate) async fn identify(
    address: SocketAddr,
    tls: Option<&Tls>,
    server: &str,
) -> Implementation {
    // Apache ZooKeeper closes without reading the argument, and can lose its response to the reset.
    for word in ["srvr zooid\n", "srvr"] {
        let mut response = BytesMut::new();
        let exchange = async {
            let mut stream = Stream::new(TcpStream::connect(address).await?, tls, server).await?;
            stream.send(&mut word.into())?;
            while stream.receive(&mut response).await? > 0 && response.len() < MAX_RESPONSE_BYTES {}
            io::Result::Ok(())
        };
        let _ = exchange.await;
        let text = String::from_utf8_lossy(&response);
        if text.contains("\nMode: ") && !text.contains("Zooid version") {
            return Implementation::Java;
        } else if text.ends_with("not currently serving requests\n") {
            return Implementation::NotServing;
        } else if !text.is_empty() {
            break;
        }
    }
    Implementation::Other
}
