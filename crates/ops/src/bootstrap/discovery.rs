//! Probes peers, and answers their probes while this member waits.
//!
//! A waiting member answers a query on the election port. A running server does not, and is
//! recognised by its client port. The caller speaks first, because proxies that detect the protocol
//! (Istio) forward nothing until it does.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use zooid_config::Config;
use zooid_probe::four_letter_word;
use zooid_proto::defaults::CLIENT_PORT;
use zooid_runtime::security::certificates;

use super::negotiation::PeerState;
use super::peer_set::{MAX_MEMBERS, PeerSet};
use crate::addresses::endpoint::ClientEndpoint;

/// The interval between two rounds of probes.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// The timeout of each step of a probe: name resolution, connection and answer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// A waiting member's answer. ` ready` follows once it has negotiation all initial members.
const GREETING: &str = "zooid: an empty member";

/// Asks a member whether it is waiting. It is shorter than the first field of a vote connection, so a running server
/// waits for more instead of reporting a protocol error.
const QUERY: &[u8; 7] = b"zooid?\n";
/// Limit for the answer to a query.
const MAX_ANSWER_BYTES: u64 = 256;
/// The first bytes of a TLS alert and of a TLS handshake record.
const TLS_RECORD_TYPES: [u8; 2] = [0x15, 0x16];

/// The peers' client port. All members are assumed to have this member's settings.
#[derive(Clone)]
pub(super) struct ClientPort {
    port: u16,
    /// Set if the port accepts only TLS.
    tls: Option<zooid_tls::Context>,
}

impl ClientPort {
    pub(super) fn new(config: &Config) -> anyhow::Result<ClientPort> {
        let secure = ClientEndpoint::of(config).filter(|endpoint| endpoint.secure);
        Ok(match secure {
            Some(endpoint) => ClientPort {
                port: endpoint.port,
                tls: Some(hello_context(config)?),
            },
            None => ClientPort {
                port: config.client_port.unwrap_or(CLIENT_PORT),
                tls: None,
            },
        })
    }

    /// Returns whether a server runs on `host`. Silence on the election port is not enough: a slow
    /// empty member must not be mistaken for one with data.
    async fn has_server(&self, host: &str) -> bool {
        let address = format!("{host}:{}", self.port);
        let Some(tls) = &self.tls else {
            let answer = four_letter_word(&address, "srvr", None, PROBE_TIMEOUT).await;
            return answer.is_ok_and(|answer| !answer.is_empty());
        };
        // Any TLS record proves that a server runs. A full handshake would need a client certificate, and the server's
        // own is often unfit for that. Nothing is trusted here: members authenticate on the quorum ports.
        let first_byte = async {
            let mut hello = Vec::new();
            tls.connect(host).send(&[], &mut hello).ok()?;
            let mut socket = TcpStream::connect(&address).await.ok()?;
            socket.write_all(&hello).await.ok()?;
            socket.read_u8().await.ok()
        };
        let first_byte = timeout(2 * PROBE_TIMEOUT, first_byte).await;
        matches!(first_byte, Ok(Some(byte)) if TLS_RECORD_TYPES.contains(&byte))
    }
}

/// A context that can produce a ClientHello, also in an image without the system's CA certificates.
fn hello_context(config: &Config) -> anyhow::Result<zooid_tls::Context> {
    let clients = config.clients_tls.as_ref().context("TLS is off")?;
    let mut settings = certificates::settings(&clients.tls);
    settings.trust = settings.trust.or_else(|| settings.keys.clone());
    Ok(zooid_tls::Context::load(settings)?)
}

/// Answers queries with [`GREETING`]. A connection that sends anything else is from a running server that wants votes,
/// and is closed.
pub(super) async fn answer_queries(listener: TcpListener, is_ready: Arc<AtomicBool>) {
    loop {
        let Ok((mut socket, _)) = listener.accept().await else {
            sleep(POLL_INTERVAL).await;
            continue;
        };
        let is_ready = is_ready.clone();
        tokio::spawn(async move {
            let mut query = [0; QUERY.len()];
            let read = timeout(PROBE_TIMEOUT, socket.read_exact(&mut query)).await;
            if !matches!(read, Ok(Ok(_))) || query != *QUERY {
                return;
            }
            let ready = match is_ready.load(Ordering::Relaxed) {
                true => " ready",
                false => "",
            };
            let line = format!("{GREETING}{ready}\n");
            let _ = timeout(PROBE_TIMEOUT, socket.write_all(line.as_bytes())).await;
        });
    }
}

/// Returns the peers that answer, by ordinal. Ordinals are consecutive, but a DNS name may be
/// briefly missing, so the probes extend past the highest known one.
pub(super) async fn probe_peers(
    peer_set: &PeerSet,
    clients: &ClientPort,
) -> BTreeMap<usize, PeerState> {
    let last = peer_set.ordinal.max(peer_set.options.initial_members) + 2;
    let mut probes = JoinSet::new();
    for ordinal in (0..last.min(MAX_MEMBERS)).filter(|ordinal| *ordinal != peer_set.ordinal) {
        let host = peer_set.host(ordinal);
        let (port, clients) = (peer_set.election_port(), clients.clone());
        probes.spawn(async move { (ordinal, probe(&host, port, &clients).await) });
    }
    let mut peers = BTreeMap::new();
    while let Some(probe) = probes.join_next().await {
        if let Ok((ordinal, Some(peer))) = probe {
            peers.insert(ordinal, peer);
        }
    }
    peers
}

async fn probe(host: &str, port: u16, clients: &ClientPort) -> Option<PeerState> {
    let answer = query_port(host, port).await?;
    match answer.trim_end().strip_prefix(GREETING) {
        Some("") => Some(PeerState::Empty),
        Some(_) => Some(PeerState::Ready),
        None => clients.has_server(host).await.then_some(PeerState::Running),
    }
}

/// Returns an election port's answer, which may be empty, or `None` if nothing listens.
async fn query_port(host: &str, port: u16) -> Option<String> {
    let addresses = timeout(PROBE_TIMEOUT, lookup_host((host, port))).await;
    let addresses: Vec<_> = addresses.ok()?.ok()?.collect();
    for address in addresses {
        if let Some(answer) = exchange(address).await {
            return Some(answer);
        }
    }
    None
}

/// Returns what arrives before the end of the connection or the timeout, or `None` if nothing listens.
async fn exchange(address: SocketAddr) -> Option<String> {
    let mut socket = timeout(PROBE_TIMEOUT, TcpStream::connect(address))
        .await
        .ok()?
        .ok()?;
    let mut answer = Vec::new();
    let _ = timeout(PROBE_TIMEOUT, async {
        socket.write_all(QUERY).await?;
        socket.take(MAX_ANSWER_BYTES).read_to_end(&mut answer).await
    })
    .await;
    Some(String::from_utf8_lossy(&answer).into_owned())
}

/// Returns whether the member on this host is waiting for its peers.
pub async fn is_waiting(election_port: u16) -> bool {
    let answer = query_port("localhost", election_port).await;
    answer.is_some_and(|answer| answer.starts_with(GREETING))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn listen() -> (TcpListener, u16) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        (listener, port)
    }

    async fn waiting_member() -> u16 {
        let (listener, port) = listen().await;
        tokio::spawn(answer_queries(listener, Arc::new(AtomicBool::new(false))));
        port
    }

    #[tokio::test]
    async fn a_waiting_member_is_found_through_a_proxy_that_detects_the_protocol() {
        let member = waiting_member().await;
        let (proxy, port) = listen().await;
        tokio::spawn(async move {
            let (mut caller, _) = proxy.accept().await.unwrap();
            caller.peek(&mut [0]).await.unwrap();
            let mut member = TcpStream::connect(("127.0.0.1", member)).await.unwrap();
            let _ = tokio::io::copy_bidirectional(&mut caller, &mut member).await;
        });
        assert_eq!(
            query_port("127.0.0.1", port).await,
            Some(format!("{GREETING}\n"))
        );
    }

    #[tokio::test]
    async fn a_voter_is_not_greeted() {
        let mut voter = TcpStream::connect(("127.0.0.1", waiting_member().await))
            .await
            .unwrap();
        voter.write_all(&(-65536_i64).to_be_bytes()).await.unwrap();
        assert!(voter.read_u8().await.is_err());
    }
}
