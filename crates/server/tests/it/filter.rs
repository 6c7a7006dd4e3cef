//! Tests whole sessions through a mock TLS filter. After a greeting, each byte is encoded with its
//! position, which exposes lost, duplicated or undecoded bytes. A proxy splits the stream at random
//! points.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::{AbortHandle, JoinHandle};
use zooid_client::{Client, CreateMode, Options, acl};
use zooid_config::{Config, ConfigSources};
use zooid_ports::free_address;
use zooid_proto::filter::{Filter, FilterError};
use zooid_proto::records::Id;
use zooid_runtime::net::filtered_socket::{
    ConnectionDirection, FilterFactory, FilteredSocket, Filters,
};
use zooid_server::{StartError, serve_with};

const DEADLINE: Duration = Duration::from_secs(120);

/// A deterministic pseudorandom number generator.
struct Rng(u64);

impl Rng {
    fn new() -> Rng {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        Rng(NEXT
            .fetch_add(1, Ordering::Relaxed)
            .wrapping_mul(0x9E37_79B9_7F4A_7C15))
    }

    fn below(&mut self, limit: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % limit as u64) as usize
    }
}

/// The greeting that each end sends first. Its last byte may arrive with the first record.
const GREETING: &[u8] = b"stand-in for TLS, version 1";

/// The identity that the greeting authenticates.
const PROVED: &str = "192.0.2.1";

/// A filter whose records have a two-byte length prefix. An empty record closes the stream.
struct StandIn {
    rng: Rng,
    has_greeted: bool,
    is_agreed: bool,
    is_closed: bool,
    sent: u8,
    received: u8,
    partial: Vec<u8>,
}

fn key(position: &mut u8) -> u8 {
    *position = position.wrapping_add(1);
    position.wrapping_mul(31) ^ 0x5A
}

impl Filter for StandIn {
    fn receive(&mut self, wire: &[u8], plain: &mut dyn FnMut(&[u8])) -> Result<(), FilterError> {
        self.partial.extend_from_slice(wire);
        if !self.is_agreed {
            let known = GREETING.len().min(self.partial.len());
            if self.partial[..known] != GREETING[..known] {
                return Err(FilterError::new("not the greeting"));
            }
            if known < GREETING.len() {
                return Ok(());
            }
            self.partial.drain(..known);
            self.is_agreed = true;
        }
        while let [high, low, rest @ ..] = &self.partial[..] {
            let length = usize::from(u16::from_be_bytes([*high, *low]));
            if rest.len() < length {
                break;
            }
            let content = rest[..length].iter();
            let content: Vec<u8> = content.map(|byte| byte ^ key(&mut self.received)).collect();
            self.is_closed |= length == 0;
            plain(&content);
            self.partial.drain(..2 + length);
        }
        Ok(())
    }

    fn send(&mut self, mut plain: &[u8], wire: &mut Vec<u8>) -> Result<(), FilterError> {
        if !std::mem::replace(&mut self.has_greeted, true) {
            wire.extend_from_slice(GREETING);
        }
        assert!(self.is_agreed || plain.is_empty(), "too early");
        while !plain.is_empty() {
            let length = (1 + self.rng.below(1000)).min(plain.len());
            let (content, rest) = plain.split_at(length);
            wire.extend_from_slice(&(length as u16).to_be_bytes());
            wire.extend(content.iter().map(|byte| byte ^ key(&mut self.sent)));
            plain = rest;
        }
        Ok(())
    }

    fn is_handshaking(&self) -> bool {
        !self.is_agreed
    }

    fn is_closed(&self) -> bool {
        self.is_closed
    }

    fn close(&mut self, wire: &mut Vec<u8>) {
        wire.extend_from_slice(&[0, 0]);
    }

    fn identities(&self) -> Vec<Id<'static>> {
        vec![Id {
            scheme: Some("ip".into()),
            id: Some(PROVED.into()),
        }]
    }
}

fn new_stand_in() -> StandIn {
    StandIn {
        rng: Rng::new(),
        has_greeted: false,
        is_agreed: false,
        is_closed: false,
        sent: 0,
        received: 0,
        partial: Vec::new(),
    }
}

fn stand_in() -> Option<FilterFactory> {
    Some(Arc::new(|_: ConnectionDirection<'_>| {
        Box::new(new_stand_in())
    }))
}

/// Starts a proxy that passes each accepted connection to `carry`, with a connection to the server.
async fn between<C>(
    to: SocketAddr,
    carry: fn(TcpStream, TcpStream) -> C,
) -> (SocketAddr, AbortHandle)
where
    C: Future<Output = ()> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let accepting = tokio::spawn(async move {
        loop {
            let (client, _) = listener.accept().await.unwrap();
            // If the server is not up yet, the proxy drops the connection too.
            if let Ok(server) = TcpStream::connect(to).await {
                client.set_nodelay(true).unwrap();
                server.set_nodelay(true).unwrap();
                tokio::spawn(carry(client, server));
            }
        }
    });
    (address, accepting.abort_handle())
}

/// Forwards bytes in chunks of random length.
async fn cut(client: TcpStream, server: TcpStream) {
    async fn pass(mut from: impl AsyncReadExt + Unpin, mut to: impl AsyncWriteExt + Unpin) {
        let (mut rng, mut buffer) = (Rng::new(), [0; 4096]);
        loop {
            let most = 1 + rng.below(buffer.len());
            match from.read(&mut buffer[..most]).await {
                Ok(read) if read > 0 && to.write_all(&buffer[..read]).await.is_ok() => {}
                _ => break,
            }
        }
        let _ = to.shutdown().await;
    }
    let ((from_client, to_client), (from_server, to_server)) =
        (client.into_split(), server.into_split());
    tokio::join!(pass(from_client, to_server), pass(from_server, to_client));
}

/// Applies the filter on behalf of a plaintext client.
async fn encode(client: TcpStream, server: TcpStream) {
    let mut wire = FilteredSocket::new(
        server,
        stand_in().as_ref(),
        ConnectionDirection::Dialed("server"),
    );
    if wire.handshake(DEADLINE).await.is_err() {
        return;
    }
    let (mut from_server, mut to_server) = wire.split();
    let (mut from_client, mut to_client) = client.into_split();
    let there = async {
        let mut buffer = [0; 4096];
        while let Ok(read) = from_client.read(&mut buffer).await {
            if read == 0 || to_server.write_all(&buffer[..read]).await.is_err() {
                break;
            }
        }
        let _ = to_server.end().await;
    };
    let back = async {
        while let Ok(arrived) = from_server.read().await {
            if arrived.is_empty() || to_client.write_all(&arrived).await.is_err() {
                break;
            }
        }
        let _ = to_client.shutdown().await;
    };
    tokio::join!(there, back);
}

struct Running {
    stop: oneshot::Sender<()>,
    ended: JoinHandle<Result<(), StartError>>,
}

impl Running {
    fn start(dir: &Path, lines: &str, filters: Filters) -> Running {
        let text = format!("dataDir={}\ntickTime=2000\n{lines}", dir.display());
        let config = Config::load(ConfigSources {
            text: Some(text.into_bytes()),
            ..ConfigSources::default()
        });
        let config = config.unwrap_or_else(|error| panic!("{error}")).config;
        let (stop, stopped) = oneshot::channel();
        let stopped = async move {
            let _ = stopped.await;
        };
        Running {
            stop,
            ended: tokio::spawn(serve_with(config, filters, stopped)),
        }
    }

    async fn end(self) {
        self.stop.send(()).unwrap();
        let ended = tokio::time::timeout(DEADLINE, self.ended).await;
        ended.expect("it stops").unwrap().unwrap();
    }
}

async fn connected(to: SocketAddr) -> Client {
    let deadline = tokio::time::Instant::now() + DEADLINE;
    loop {
        match Client::connect(&to.to_string(), Options::default()).await {
            Ok(client) => return client,
            Err(error) => assert!(tokio::time::Instant::now() < deadline, "{to}: {error}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn create(client: &Client, path: &str, data: &[u8]) {
    let (acl, mode) = (acl::open(), CreateMode::Persistent);
    client.create(path, data, &acl, mode).await.unwrap();
}

fn content(length: usize) -> Vec<u8> {
    (0..length).map(|at| (at * 7 + at / 251) as u8).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_talks_through_a_filter() {
    let dir = tempfile::tempdir().unwrap();
    let address = free_address([127, 0, 0, 21]);
    let filters = Filters {
        clients: stand_in(),
        members: None,
    };
    let lines = format!(
        "clientPort={}\nclientPortAddress=127.0.0.21",
        address.port()
    );
    let server = Running::start(dir.path(), &lines, filters);
    let (cutter, _) = between(address, cut).await;
    let (entrance, _) = between(cutter, encode).await;

    let client = connected(entrance).await;
    let proved = client.who_am_i().await.unwrap();
    assert!(proved.iter().any(|one| one.user == PROVED), "{proved:?}");
    for length in [0, 1, 1000, 300_000] {
        let (path, data) = (format!("/{length}"), content(length));
        create(&client, &path, &data).await;
        let (read, stat, watch) = client.get_watch(&path).await.unwrap();
        assert_eq!(read.unwrap_or_default(), data);
        client
            .set(&path, b"changed", Some(stat.version))
            .await
            .unwrap();
        assert_eq!(watch.event().await.unwrap().path, path);
    }
    client.close().await;

    // A client may send data together with the end of its handshake.
    let mut early = new_stand_in();
    early.is_agreed = true;
    let mut said = Vec::new();
    early.send(b"srvr", &mut said).unwrap();
    let mut client = TcpStream::connect(address).await.unwrap();
    client.write_all(&said).await.unwrap();
    let (mut answer, mut text) = (Vec::new(), Vec::new());
    client.read_to_end(&mut answer).await.unwrap();
    early.is_agreed = false;
    let decoded = early.receive(&answer, &mut |plain| text.extend_from_slice(plain));
    decoded.unwrap();
    assert!(text.starts_with(b"Zookeeper version"), "{text:?}");
    assert!(early.is_closed, "the server says goodbye");

    // A client without the filter is disconnected.
    let mut stranger = TcpStream::connect(address).await.unwrap();
    stranger.write_all(b"ruok").await.unwrap();
    let mut answer = Vec::new();
    let _ = stranger.read_to_end(&mut answer).await;
    assert_eq!(answer, GREETING);
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_talk_through_a_filter() {
    let hosts = [1u8, 2, 3].map(|sid| [127, 0, 1, sid]);
    let ports = hosts.map(|host| [free_address(host), free_address(host), free_address(host)]);
    let mut passed = Vec::new();
    for [quorum, election, _] in ports {
        passed.push((between(quorum, cut).await.0, between(election, cut).await.0));
    }
    let mut members = Vec::new();
    for (own, [quorum, election, client]) in ports.into_iter().enumerate() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("myid"), (own + 1).to_string()).unwrap();
        let mut lines = format!(
            "clientPort={}\nclientPortAddress={}\ninitLimit=10\nsyncLimit=5\n",
            client.port(),
            client.ip()
        );
        for (other, (to_quorum, to_election)) in passed.iter().enumerate() {
            // A member listens on its own address, and the others reach it through the proxies.
            let (quorum, election) = match own == other {
                true => (quorum, election),
                false => (*to_quorum, *to_election),
            };
            let (host, sid) = (quorum.ip(), other + 1);
            let (quorum, election) = (quorum.port(), election.port());
            lines += &format!("server.{sid}={host}:{quorum}:{election}\n");
        }
        let filters = Filters {
            clients: None,
            members: stand_in(),
        };
        members.push((Running::start(dir.path(), &lines, filters), client, dir));
    }
    let data = content(300_000);
    for (writer, (_, address, _)) in members.iter().enumerate() {
        let client = connected(*address).await;
        let path = format!("/{writer}");
        create(&client, &path, &data).await;
        for (_, address, _) in &members {
            let reader = connected(*address).await;
            reader.sync("/").await.unwrap();
            assert_eq!(reader.get(&path).await.unwrap().0.as_ref(), Some(&data));
            reader.close().await;
        }
        client.close().await;
    }
    for (member, _, _) in members {
        member.end().await;
    }
}
