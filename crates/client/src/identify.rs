//! Looks for a server that supports administrators, without opening a session.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use tokio::net::TcpStream;

use crate::connect::{resolve_host, shuffle, within};
use crate::stream::{Stream, Tls};

const SEARCH_INTERVAL: Duration = Duration::from_secs(5);
const MAX_SEARCH_INTERVAL: Duration = Duration::from_secs(60);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Waits until such a server is serving, and returns its index in `hosts` and its address. This is only a hint: the
/// session verifies its rights itself. The search slows down with the number of hints that were of no use.
pub(crate) async fn wait_for_zooid(
    hosts: Vec<String>,
    tls: Option<Tls>,
    failed_moves: u32,
) -> (usize, SocketAddr) {
    let mut hosts = Vec::from_iter(hosts.into_iter().enumerate());
    shuffle(&mut hosts);
    loop {
        tokio::time::sleep(MAX_SEARCH_INTERVAL.min(SEARCH_INTERVAL * (failed_moves + 1))).await;
        for (index, host) in &hosts {
            let addresses = within(PROBE_TIMEOUT, resolve_host(host)).await;
            for address in addresses.unwrap_or_default() {
                let probe = supports_administrators(address, tls.as_ref(), host);
                if within(PROBE_TIMEOUT, probe).await.unwrap_or(false) {
                    return (*index, address);
                }
            }
        }
    }
}

async fn supports_administrators(
    address: SocketAddr,
    tls: Option<&Tls>,
    host: &str,
) -> io::Result<bool> {
    let mut stream = Stream::new(TcpStream::connect(address).await?, tls, host).await?;
    stream.send(&mut "srvr zooid\n".into())?;
    let mut response = BytesMut::new();
    while matches!(stream.receive(&mut response).await, Ok(1..))
        && response.len() < MAX_RESPONSE_BYTES
    {}
    let text = String::from_utf8_lossy(&response);
    let field = |name| text.lines().find_map(|line| line.strip_prefix(name));
    Ok(field("Zooid version: ").is_some() && field("Mode: ").is_some_and(|it| it != "read-only"))
}
