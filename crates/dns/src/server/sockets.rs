//! Receives queries over UDP and TCP.

use crate::server::Responder;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;

use crate::QueryTransport;
use anyhow::Context as _;
use socket2::{Domain, Socket, Type};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::server::limits::ConnectionLimiter;

/// The longest UDP query accepted. Real ones are under 512 bytes.
const MAX_QUERY_BYTES: usize = 4096;
/// Limits on concurrent TCP connections.
const MAX_CONNECTIONS: usize = 256;
const MAX_CONNECTIONS_PER_CLIENT: usize = 64;
/// The limit for each read and write on a TCP connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay after a socket error, which may recur at once.
const ERROR_DELAY: Duration = Duration::from_millis(100);

/// The port of multicast DNS (RFC 6762), and the default of `--listen`.
const MDNS_PORT: u16 = 5353;

/// The sockets of all addresses.
pub(super) struct Listeners(Vec<(UdpSocket, TcpListener)>);

impl Listeners {
    pub(super) async fn bind(addresses: &[SocketAddr]) -> anyhow::Result<Listeners> {
        let mut ports = Vec::new();
        for address in addresses {
            let cannot = |protocol| format!("cannot listen on {address} ({protocol})");
            let tcp = TcpListener::bind(address).await;
            let tcp = tcp.with_context(|| cannot("TCP"))?;
            // Use the TCP port, which the system chooses for port 0.
            let udp = bind_udp(tcp.local_addr()?).await;
            ports.push((udp.with_context(|| cannot("UDP"))?, tcp));
        }
        Ok(Listeners(ports))
    }

    /// Spawns the tasks that serve the sockets.
    pub(super) fn serve(self, responder: &Arc<Responder>) {
        let workers = available_parallelism().map_or(1, usize::from);
        let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        let limiter = ConnectionLimiter::default();
        for (udp, tcp) in self.0 {
            if let Ok(address) = tcp.local_addr() {
                tracing::info!("listening on {address}");
            }
            let udp = Arc::new(udp);
            for _ in 0..workers {
                tokio::spawn(packets(udp.clone(), responder.clone()));
            }
            let accept = connections(tcp, responder.clone(), permits.clone(), limiter.clone());
            tokio::spawn(accept);
        }
    }
}

/// Binds a UDP socket. An mDNS responder such as Avahi holds port 5353 on the wildcard address and allows sharing. A socket
/// on a loopback address gets the unicast packets for that address and leaves it all other traffic.
async fn bind_udp(address: SocketAddr) -> io::Result<UdpSocket> {
    let is_shareable = address.port() == MDNS_PORT && address.ip().is_loopback();
    match UdpSocket::bind(address).await {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse && is_shareable => {}
        bound => return bound,
    }
    let socket = Socket::new(Domain::for_address(address), Type::DGRAM, None)?;
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into()).map_err(|error| {
        let advice = "5353 is also the mDNS port: choose another one with --listen";
        io::Error::new(error.kind(), format!("{error}; {advice}"))
    })?;
    tracing::info!(%address, "sharing the UDP port with another program, usually an mDNS responder");
    UdpSocket::from_std(socket.into())
}

async fn packets(socket: Arc<UdpSocket>, responder: Arc<Responder>) {
    let mut query = [0; MAX_QUERY_BYTES];
    let mut answer = Vec::new();
    loop {
        let (size, client) = match socket.recv_from(&mut query).await {
            Ok(received) => received,
            Err(error) => {
                tracing::debug!("UDP: {error}");
                sleep(ERROR_DELAY).await;
                continue;
            }
        };
        if responder.answer_packet(client.ip(), &query[..size], &mut answer) {
            // The client retries if the response is dropped.
            let _ = socket.try_send_to(&answer, client);
        }
    }
}

async fn connections(
    listener: TcpListener,
    responder: Arc<Responder>,
    permits: Arc<Semaphore>,
    limiter: ConnectionLimiter,
) {
    loop {
        // Further clients wait in the listen backlog.
        let Ok(permit) = permits.clone().acquire_owned().await else {
            return;
        };
        let (stream, client) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::debug!("TCP: {error}");
                sleep(ERROR_DELAY).await;
                continue;
            }
        };
        let Some(client_permit) = limiter.acquire(client.ip(), MAX_CONNECTIONS_PER_CLIENT) else {
            continue;
        };
        let responder = responder.clone();
        tokio::spawn(async move {
            if let Err(error) = connection(stream, client.ip(), &responder).await {
                tracing::trace!("{client}: {error}");
            }
            drop((permit, client_permit));
        });
    }
}

/// Answers queries in order. Each message has a length prefix.
async fn connection(
    mut stream: TcpStream,
    client: IpAddr,
    responder: &Responder,
) -> io::Result<()> {
    let (mut query, mut answer) = (Vec::new(), Vec::new());
    loop {
        let size = timeout(IDLE_TIMEOUT, stream.read_u16()).await??;
        query.resize(size.into(), 0);
        timeout(IDLE_TIMEOUT, stream.read_exact(&mut query)).await??;
        if !responder.answer(QueryTransport::Tcp, client, &query, &mut answer) {
            return Ok(());
        }
        responder.counts.answered(&answer);
        let size = u16::try_from(answer.len()).map_err(io::Error::other)?;
        // One write, because some clients do not reassemble segments.
        answer.splice(..0, size.to_be_bytes());
        timeout(IDLE_TIMEOUT, stream.write_all(&answer)).await??;
    }
}
