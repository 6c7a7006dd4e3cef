//! A minimal client session that parses as little of each reply as possible.

use crate::frames::framed;
use crate::outcome::name_of;
use crate::plan::BenchConfig;
use anyhow::{Context, bail};
use bytes::{Buf, BytesMut};
use std::future::poll_fn;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::spawn_blocking;
use zooid_client::{Login, SaslChallenge, SaslStepResult, Security, Stream, is_refusal};
use zooid_proto::client::{
    AuthPacket, ConnectRequest, ConnectResponse, Empty, RequestHeader, SaslRequest, xid,
};
use zooid_proto::ops::{OpCode, Request};
use zooid_proto::{Jute, Reader, Writer};

/// The size of the length prefix and the reply header.
const REPLY_HEADER_BYTES: usize = 4 + 16;

/// Connections per loopback source address. An address has 28,000 ephemeral ports by default, and closed connections
/// hold theirs in TIME_WAIT.
const CONNECTIONS_PER_SOURCE: usize = 12_000;

/// Addresses of the loopback network to connect from: 127.0.1.1 to 127.0.250.1.
const SOURCE_ADDRESSES: usize = 250;

/// The most common reasons for a closed connection. If the server closes it while a large request is being written, the
/// client sees a reset.
pub(crate) const CLOSED: &str =
    "the server closed the connection; a request may exceed its jute.maxbuffer, see its log";

/// The handshake timeout.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);

/// Opens sessions.
pub(crate) struct SessionConnector {
    name: String,
    /// Sessions use these servers in turn.
    addresses: Vec<SocketAddr>,
    timeout_ms: i32,
    security: Security,
    /// The scheme and credentials of each `addAuth` request.
    auth: Vec<(String, Vec<u8>)>,
    opened: AtomicUsize,
}

impl SessionConnector {
    pub(crate) async fn new(
        plan: &BenchConfig,
        auth: &[(String, Vec<u8>)],
    ) -> anyhow::Result<SessionConnector> {
        let mut addresses = Vec::new();
        for server in plan.server.split(',') {
            let found = tokio::net::lookup_host(zooid_proto::address::endpoint(server)?).await;
            let address = found
                .with_context(|| format!("cannot resolve the server address {server:?}"))?
                .min_by_key(SocketAddr::is_ipv6)
                .with_context(|| format!("{server:?} has no address"))?;
            addresses.push(address);
        }
        Ok(SessionConnector {
            name: plan.server.clone(),
            addresses,
            timeout_ms: plan.timeout_ms,
            security: plan.security.clone(),
            auth: auth.to_vec(),
            opened: AtomicUsize::new(0),
        })
    }

    /// Connects to the server. On loopback, rotates through the source addresses.
    async fn connect(&self) -> std::io::Result<TcpStream> {
        let opened = self.opened.fetch_add(1, Ordering::Relaxed);
        let server = self.addresses[opened % self.addresses.len()];
        let group = opened / CONNECTIONS_PER_SOURCE % SOURCE_ADDRESSES;
        let socket = match server {
            SocketAddr::V4(_) => TcpSocket::new_v4()?,
            SocketAddr::V6(_) => TcpSocket::new_v6()?,
        };
        if let IpAddr::V4(address) = server.ip()
            && address.is_loopback()
            && group > 0
            && crate::platform::HAS_LOOPBACK_NETWORK
        {
            let source = Ipv4Addr::new(127, 0, group as u8, 1);
            socket.set_reuseaddr(true)?;
            socket.bind((source, 0).into())?;
        }
        let stream = socket.connect(server).await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    }
}

/// A session with a server.
pub(crate) struct Connection {
    pub(crate) stream: Stream,
    pub(crate) replies: ReplyBuffer,
}

impl Connection {
    pub(crate) async fn open(target: &SessionConnector) -> anyhow::Result<Connection> {
        match tokio::time::timeout(HANDSHAKE_TIMEOUT, Connection::handshake(target)).await {
            Ok(done) => done,
            Err(_) => bail!(
                "{}: timed out after {} s waiting for a session",
                target.name,
                HANDSHAKE_TIMEOUT.as_secs()
            ),
        }
    }

    async fn handshake(target: &SessionConnector) -> anyhow::Result<Connection> {
        let name = &target.name;
        let socket = match target.connect().await {
            Ok(stream) => stream,
            Err(error) if matches!(error.raw_os_error(), Some(23 | 24)) => bail!(
                "{error}: this process reached its open file limit (ulimit -n) after {} connections",
                target.opened.load(Ordering::Relaxed) - 1
            ),
            Err(error) => {
                return Err(error).with_context(|| format!("cannot reach {name}"));
            }
        };
        let stream = Stream::new(socket, target.security.tls.as_ref(), name).await;
        let mut connection = Connection {
            stream: stream.with_context(|| format!("TLS handshake with {name} failed"))?,
            replies: ReplyBuffer::default(),
        };
        let mut frame = vec![0; 4];
        ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            timeout_ms: target.timeout_ms,
            session_id: 0,
            password: Some(vec![0; 16].into()),
            read_only: Some(false),
        }
        .write(&mut Writer::for_network(&mut frame));
        if let Some(secret) = target.security.administrator() {
            secret.append_to_handshake(&mut Writer::for_network(&mut frame));
        }
        let length = i32::try_from(frame.len() - 4).expect("a handshake is short");
        frame[..4].copy_from_slice(&length.to_be_bytes());
        connection.send(frame).await?;
        let reply =
            connection.frame().await.map_err(|error| {
                match is_explained(&error) {
            true => error,
            false => error.context(format!(
                "{name} closed the connection during the handshake; it may have reached maxClientCnxns or ulimit -n"
            )),
        }
            })?;
        let response = ConnectResponse::read(&mut Reader::new(&reply))
            .with_context(|| format!("{name} does not speak ZooKeeper's protocol"))?;
        if response.session_id == 0 {
            bail!("{name} refused a session");
        }
        if let Some(login) = &target.security.login {
            connection.log_in(login, name).await?;
        }
        for (scheme, credentials) in &target.auth {
            let request = framed(&Request::Auth(AuthPacket {
                kind: 0,
                scheme: Some(scheme.into()),
                auth: Some(credentials.into()),
            }));
            let added = connection.call(&request).await;
            added.with_context(|| format!("{name} rejected the {scheme} credentials"))?;
        }
        Ok(connection)
    }

    /// Authenticates before the first request.
    async fn log_in(&mut self, login: &Login, server: &str) -> anyhow::Result<()> {
        let mut exchange = login.exchange(server);
        let mut challenge = SaslChallenge::Begin;
        loop {
            let (after, proof) = spawn_blocking(move || {
                let proof = exchange.answer(challenge);
                (exchange, proof)
            })
            .await?;
            exchange = after;
            let token = match proof {
                SaslStepResult::Complete => return Ok(()),
                SaslStepResult::Failed(why) => {
                    bail!("SASL authentication of {login} failed: {why}")
                }
                SaslStepResult::Token(token) => Some(token.into()),
            };
            let answer = self
                .round_trip(&framed(&Request::Sasl(SaslRequest { token })))
                .await?;
            let body = answer.map_err(|code| {
                anyhow::anyhow!(
                    "{server} rejected the SASL authentication of {login}: {}",
                    name_of(code)
                )
            })?;
            let answer = SaslRequest::read(&mut Reader::new(&body))?;
            challenge = SaslChallenge::Token(answer.token.map(|token| token.into_owned()));
        }
    }

    /// The next frame, without its length.
    pub(crate) async fn frame(&mut self) -> anyhow::Result<BytesMut> {
        loop {
            if let Some(frame) = self.replies.take()? {
                return Ok(frame);
            }
            self.fill().await?;
        }
    }

    /// Waits for incoming data while flushing pending output.
    pub(crate) async fn fill(&mut self) -> anyhow::Result<()> {
        let arrived = self.stream.receive(&mut self.replies.input).await;
        reject_eof(arrived)
    }

    /// Flushes all pending output.
    pub(crate) async fn send(&mut self, mut frames: Vec<u8>) -> anyhow::Result<()> {
        self.stream.send(&mut frames).context(CLOSED)?;
        self.stream.flush().await.context(CLOSED)
    }

    /// Sends one request and returns its reply body or error. Skips events and pings that arrive first.
    pub(crate) async fn round_trip(
        &mut self,
        frame: &[u8],
    ) -> anyhow::Result<Result<BytesMut, i32>> {
        self.send(frame.to_vec()).await?;
        loop {
            let mut reply = self.frame().await?;
            let head =
                ReplySummary::of(&reply).context("the server sent a reply without a header")?;
            if matches!(head.xid, xid::NOTIFICATION | xid::PING) {
                continue;
            }
            reply.advance(16);
            return Ok(if head.err == 0 {
                Ok(reply)
            } else {
                Err(head.err)
            });
        }
    }

    /// Sends one request that must succeed.
    pub(crate) async fn call(&mut self, frame: &[u8]) -> anyhow::Result<BytesMut> {
        match self.round_trip(frame).await? {
            Ok(body) => Ok(body),
            Err(code) => bail!("the server answered {}", name_of(code)),
        }
    }

    /// Sends a ping. Its reply is skipped later.
    pub(crate) async fn ping(&mut self) -> anyhow::Result<()> {
        // Held sessions never read replies, so drain them here.
        let there = poll_fn(|context| {
            let arrived = (self.stream).poll_receive(context, &mut self.replies.input);
            Poll::Ready(arrived)
        });
        if let Poll::Ready(arrived) = there.await {
            reject_eof(arrived)?;
        }
        while self.replies.take()?.is_some() {}
        let mut frame = vec![0, 0, 0, 8];
        RequestHeader {
            xid: xid::PING,
            op: OpCode::Ping.code(),
        }
        .write_to(&mut frame);
        self.send(frame).await
    }

    pub(crate) async fn close(mut self) -> anyhow::Result<()> {
        self.call(&framed(&Request::CloseSession(Empty {}))).await?;
        Ok(())
    }
}

/// The end of the stream is an error.
fn reject_eof(arrived: std::io::Result<usize>) -> anyhow::Result<()> {
    match arrived {
        Ok(0) => bail!(CLOSED),
        Ok(_) => Ok(()),
        Err(error) if is_refusal(&error) => Err(error.into()),
        Err(error) => Err(error).context(CLOSED),
    }
}

/// Whether TLS already reported the cause, so that no hint is needed.
fn is_explained(error: &anyhow::Error) -> bool {
    error.downcast_ref().is_some_and(is_refusal)
}

trait WriteTo {
    fn write_to(&self, out: &mut Vec<u8>);
}

impl WriteTo for RequestHeader {
    fn write_to(&self, out: &mut Vec<u8>) {
        zooid_proto::Jute::write(self, &mut Writer::for_network(out));
    }
}

/// The parsed fields of a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReplySummary {
    pub(crate) xid: i32,
    pub(crate) err: i32,
}

impl ReplySummary {
    fn of(frame: &[u8]) -> Option<ReplySummary> {
        let number = |at: usize| Some(i32::from_be_bytes(*frame.get(at..)?.first_chunk()?));
        Some(ReplySummary {
            xid: number(0)?,
            err: number(12)?,
        })
    }
}

/// The receive buffer of a connection.
#[derive(Default)]
pub(crate) struct ReplyBuffer {
    input: BytesMut,
}

impl ReplyBuffer {
    /// Waits for bytes on a connection that another thread sends on.
    pub(crate) async fn arrive(&mut self, stream: &Mutex<Stream>) -> anyhow::Result<()> {
        let arrived = poll_fn(|context| {
            let mut stream = stream.lock().expect("the stream mutex is not poisoned");
            stream.poll_receive(context, &mut self.input)
        });
        reject_eof(arrived.await)
    }

    /// Release a buffer that grew during a burst.
    pub(crate) fn shrink(&mut self) {
        if self.input.is_empty() {
            self.input = BytesMut::new();
        }
    }

    /// Calls `each` with every whole reply.
    pub(crate) fn each(&mut self, mut each: impl FnMut(ReplySummary)) -> anyhow::Result<()> {
        let mut at = 0;
        while let Some(head) = self.input.get(at..at + REPLY_HEADER_BYTES) {
            let length = i32::from_be_bytes(*head.first_chunk().expect("20 bytes"));
            let end = at
                + 4
                + usize::try_from(length)
                    .context("the server sent a reply with a negative length")?;
            if self.input.len() < end {
                break;
            }
            each(ReplySummary::of(&head[4..]).expect("16 bytes"));
            at = end;
        }
        self.input.advance(at);
        Ok(())
    }

    /// Removes one complete frame from the buffer.
    fn take(&mut self) -> anyhow::Result<Option<BytesMut>> {
        let Some(head) = self.input.first_chunk::<4>() else {
            return Ok(None);
        };
        let length = usize::try_from(i32::from_be_bytes(*head))
            .context("the server does not speak ZooKeeper's protocol")?;
        if self.input.len() < 4 + length {
            return Ok(None);
        }
        self.input.advance(4);
        Ok(Some(self.input.split_to(length)))
    }
}
