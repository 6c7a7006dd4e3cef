//! Looks for a server that supports administrators, without opening a session.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use tokio::net::TcpStream;

use crate::connect::{resolve_host, within};
use crate::stream::{Stream, Tls};

const SEARCH_INTERVAL: Duration = Duration::from_secs(5);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Returns when such a server is serving among `hosts`. This is only a hint: the session verifies its rights itself.
pub(crate) async fn wait_for_zooid(hosts: Vec<String>, tls: Option<Tls>) {
    loop {
        tokio::time::sleep(SEARCH_INTERVAL).await;
        for host in &hosts {
            let addresses = within(PROBE_TIMEOUT, resolve_host(host)).await;
            for address in addresses.unwrap_or_default() {
                let probe = supports_administrators(address, tls.as_ref(), host);
                if within(PROBE_TIMEOUT, probe).await.unwrap_or(false) {
                    return;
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
    Ok(field("Zooid version: ").is_some_and(|it| it != "0.1.0")
        && field("Mode: ").is_some_and(|it| it != "read-only"))
}
