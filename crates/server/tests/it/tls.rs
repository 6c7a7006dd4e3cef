//! Tests a real server's TLS ports: which clients are admitted, and how rejections are logged.

#[path = "../../../tls/tests/it/support.rs"]
mod support;

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::BytesMut;
use rcgen::date_time_ymd;
use support::{Authority, load, named};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tracing::subscriber::{DefaultGuard, NoSubscriber};
use zooid_client::{Client, ErrorCode, Options, Security};
use zooid_config::{Config, ConfigSources};
use zooid_runtime::net::filtered_socket::FilteredSocket;
use zooid_server::{StartError, serve};
use zooid_tls::{Context, Settings, StoreFile};

/// The timeout for every wait.
const DEADLINE: Duration = Duration::from_secs(60);

/// The captured server log. Each test has its own thread and log.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl io::Write for Log {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(text);
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Log {
    fn text(&self) -> String {
        String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
    }

    /// Waits for a line that contains `text` and returns the rest of it.
    async fn wait_for(&self, text: &str) -> String {
        let deadline = tokio::time::Instant::now() + DEADLINE;
        loop {
            let said = self.text();
            if let Some((_, behind)) = said.split_once(text) {
                return behind.lines().next().unwrap_or_default().to_owned();
            }
            let is_late = tokio::time::Instant::now() > deadline;
            assert!(!is_late, "no {text:?} in:\n{said}");
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }
}

struct Running {
    plain: SocketAddr,
    secure: SocketAddr,
    log: Log,
    stop: oneshot::Sender<()>,
    ended: JoinHandle<Result<(), StartError>>,
    _logs: DefaultGuard,
    _data: tempfile::TempDir,
}

impl Running {
    /// Starts a server with the key store `keys` and additional configuration `lines`.
    async fn start(authority: &Authority, keys: &StoreFile, lines: &str) -> Running {
        let log = Log::default();
        let writer = log.clone();
        let subscriber = tracing_subscriber::fmt().with_ansi(false);
        let subscriber = subscriber.with_writer(move || writer.clone()).finish();
        // With a single subscriber, `tracing` disables a call site for all threads if a thread without one
        // reaches it first. A global subscriber prevents that.
        let _ = tracing::subscriber::set_global_default(NoSubscriber::new());
        let logs = tracing::subscriber::set_default(subscriber);
        let data = tempfile::tempdir().unwrap();
        let text = format!(
            "dataDir={}\n4lw.commands.whitelist=*\nssl.keyStore.location={}\nssl.trustStore.location={}\n{lines}",
            data.path().display(),
            keys.location.display(),
            authority.path("ca.pem").display(),
        );
        let config = Config::load(ConfigSources {
            text: Some(text.into_bytes()),
            ..ConfigSources::default()
        });
        let config = config.unwrap_or_else(|error| panic!("{error}")).config;
        let (stop, stopped) = oneshot::channel();
        let ended = tokio::spawn(serve(config, async move {
            let _ = stopped.await;
        }));
        let serving = log.wait_for("serving clients ").await;
        let port = |name: &str| {
            let mut words = serving.split_whitespace();
            let address = words.find_map(|word| word.strip_prefix(name));
            let port = address.and_then(|address| address.rsplit(':').next()?.parse().ok());
            SocketAddr::from(([127, 0, 0, 1], port.unwrap_or(0)))
        };
        Running {
            plain: port("address="),
            secure: port("tls_address="),
            log,
            stop,
            ended,
            _logs: logs,
            _data: data,
        }
    }

    async fn end(self) {
        self.stop.send(()).unwrap();
        let ended = tokio::time::timeout(DEADLINE, self.ended).await;
        ended.expect("it stops").unwrap().unwrap();
    }

    async fn metrics(&self, client: &Context) -> String {
        ask(self.secure, client, b"mntr").await.unwrap()
    }
}

fn server_keys(authority: &Authority) -> StoreFile {
    (authority.issue(&named("zk1", &["127.0.0.1"]))).unwrap()
}

/// Returns a client context that trusts `authority` and presents the certificate in `keys`.
fn client(authority: &Authority, keys: Option<StoreFile>) -> Context {
    load(Settings {
        keys,
        trust: authority.trust(),
        ..Settings::default()
    })
}

fn ann(authority: &Authority) -> Context {
    client(authority, authority.issue(&named("ann", &["127.0.0.1"])))
}

/// Sends bytes over TLS and reads the whole response.
async fn ask(to: SocketAddr, client: &Context, say: &[u8]) -> Result<String, String> {
    let asked = async {
        let socket = TcpStream::connect(to).await?;
        let mut wire = FilteredSocket::with(socket, Some(client.connect("127.0.0.1")));
        wire.handshake(DEADLINE).await?;
        let (socket, said) = wire.outgoing(say)?;
        socket.write_all(said).await?;
        let mut answer = BytesMut::new();
        while wire.read(&mut answer).await? > 0 {}
        Ok::<_, io::Error>(String::from_utf8_lossy(&answer).into_owned())
    };
    let answer = tokio::time::timeout(DEADLINE, asked).await;
    answer.unwrap().map_err(|error| error.to_string())
}

/// Sends plaintext bytes and reads the whole response.
async fn ask_plainly(to: SocketAddr, say: &[u8]) -> String {
    let mut socket = TcpStream::connect(to).await.unwrap();
    socket.write_all(say).await.unwrap();
    let mut answer = Vec::new();
    // A reset counts as an empty response.
    let _ = tokio::time::timeout(DEADLINE, socket.read_to_end(&mut answer)).await;
    String::from_utf8(answer).unwrap()
}

#[track_caller]
fn assert_says(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in:\n{text}");
    }
}

#[tokio::test]
async fn a_server_with_nothing_but_a_secure_port_knows_its_clients_by_certificate() {
    let authority = Authority::new("Zoo CA");
    let keys = server_keys(&authority);
    let server = Running::start(&authority, &keys, "secureClientPort=0").await;
    let ann = ann(&authority);
    let port = format!("secureClientPort={}\n", server.secure.port());
    let conf = ask(server.secure, &ann, b"conf").await.unwrap();
    assert_says(&conf, &["clientPort=-1\n", &port]);
    let security = Security {
        tls: Some(ann.into()),
        login: None,
    };
    let address = server.secure.to_string();
    let client = Client::connect_secure(&address, Options::default(), &security).await;
    let client = client.unwrap();
    let proved = client.who_am_i().await.unwrap();
    let is_ann = |one: &zooid_client::Identity| one.scheme == "x509" && one.user == "CN=ann";
    assert!(proved.iter().any(is_ann), "{proved:?}");
    client.close().await;
    server.end().await;
}

#[tokio::test]
async fn one_port_takes_tls_and_plain_text() {
    let authority = Authority::new("Zoo CA");
    let keys = server_keys(&authority);
    let lines = "clientPort=0\nclient.portUnification=true\nssl.clientAuth=want";
    let server = Running::start(&authority, &keys, lines).await;
    assert_eq!(server.secure.port(), 0);
    assert_eq!(ask_plainly(server.plain, b"ruok").await, "imok");
    for client in [ann(&authority), client(&authority, None)] {
        let answer = ask(server.plain, &client, b"ruok").await;
        assert_eq!(answer.unwrap(), "imok");
    }
    server.end().await;
}

#[tokio::test]
async fn only_tls_counts_as_a_handshake_where_plain_text_comes_too() {
    let authority = Authority::new("Zoo CA");
    let keys = server_keys(&authority);
    let lines =
        "clientPort=0\nclient.portUnification=true\nnetty.server.outstandingHandshake.limit=2";
    let server = Running::start(&authority, &keys, lines).await;
    let mut silent = Vec::new();
    for _ in 0..3 {
        silent.push(TcpStream::connect(server.plain).await.unwrap());
    }
    assert_eq!(ask_plainly(server.plain, b"ruok").await, "imok");
    for socket in &mut silent {
        // A connection over the limit may already have been reset.
        let _ = socket.write_all(&[0x16, 3, 1]).await;
    }
    let why = "too many TLS handshakes from one address in flight (netty.server.outstandingHandshake.limit)";
    assert_says(&server.log.wait_for(why).await, &["limit=1"]);
    server.end().await;
}

/// The log names each cause, and so does the client where the protocol reports it.
#[tokio::test]
async fn each_failed_handshake_is_a_line_with_its_cause() {
    let authority = Authority::new("Zoo CA");
    let other = Authority::new("Other CA");
    let keys = server_keys(&authority);
    let lines = "clientPort=0\nsecureClientPort=0\nssl.clientHostnameVerification=true";
    let server = Running::start(&authority, &keys, lines).await;
    let mut old = named("old", &["127.0.0.1"]);
    old.not_after = date_time_ymd(2020, 2, 3);
    let elsewhere = named("ben", &["ben.example"]);
    let cases = [
        (
            None,
            "sent no certificate, but clientAuth=need",
            "the peer asks for a certificate",
        ),
        (
            authority.issue(&old),
            "has expired: CN=old ended at 2020-02-03",
            "our certificate (CN=old) has expired",
        ),
        (
            authority.issue(&elsewhere),
            "is for ben.example, not for 127.0.0.1",
            "refuses our certificate (CN=ben): usually it lacks the host name",
        ),
        (
            other.issue(&named("cat", &["127.0.0.1"])),
            "was issued by CN=Other CA",
            "does not trust the CA of our certificate (CN=cat)",
        ),
    ];
    for (keys, cause, heard) in cases {
        let refused = ask(server.secure, &client(&authority, keys), b"ruok").await;
        assert_says(&refused.unwrap_err(), &[heard]);
        server.log.wait_for(cause).await;
    }
    let distrusts = ask(server.secure, &ann(&other), b"ruok").await;
    assert_says(&distrusts.unwrap_err(), &["issued by CN=Zoo CA"]);
    let cause = "the peer does not trust the CA of our certificate (CN=zk1)";
    server.log.wait_for(cause).await;

    // The ports are swapped.
    let plain = "a client without TLS, on the TLS port (secureClientPort)";
    assert_eq!(ask_plainly(server.secure, b"ruok").await, "");
    server.log.wait_for(plain).await;
    assert_eq!(
        ask_plainly(server.secure, b"GET / HTTP/1.1\r\n\r\n").await,
        ""
    );
    server.log.wait_for("an HTTP client").await;
    let swapped = ask(server.plain, &ann(&authority), b"ruok").await;
    assert_says(
        &swapped.unwrap_err(),
        &["the port may not have TLS enabled"],
    );
    let cause = "a TLS client on a plaintext port";
    server.log.wait_for(cause).await;

    // Send input that only resembles TLS, then a truncated handshake.
    ask_plainly(server.secure, &[0x16; 500]).await;
    server
        .log
        .wait_for("its handshake failed: TLS failed: ")
        .await;
    let mut half = TcpStream::connect(server.secure).await.unwrap();
    half.write_all(&[0x16, 3, 1]).await.unwrap();
    half.shutdown().await.unwrap();
    server
        .log
        .wait_for("closed the connection during the TLS handshake")
        .await;

    let said = server.log.text();
    let lines = said
        .lines()
        .filter(|line| line.contains("its handshake failed"));
    assert_eq!(lines.count(), 7, "{said}");
    let metrics = server.metrics(&ann(&authority)).await;
    let counted = [
        "zk_unsuccessful_handshake\t9\n",
        "zk_auth_failed_count\t9\n",
        "zk_outstanding_tls_handshake\t0\n",
        "zk_non_mtls_local_conn_count\t1\n",
    ];
    assert_says(&metrics, &counted);
    server.end().await;
}

#[tokio::test]
async fn a_new_certificate_is_taken_over_and_a_bad_one_is_not() {
    let authority = Authority::new("Zoo CA");
    let mut old = named("zk1", &["127.0.0.1"]);
    old.not_after = date_time_ymd(2021, 1, 1);
    let (keys, new) = (authority.issue(&old).unwrap(), server_keys(&authority));
    let lines = "secureClientPort=0\nssl.clientAuth=none";
    let server = Running::start(&authority, &keys, lines).await;
    let expired = "the TLS certificate has expired";
    server.log.wait_for(expired).await;
    let client = client(&authority, None);
    let refused = ask(server.secure, &client, b"ruok").await.unwrap_err();
    assert_says(&refused, &["has expired"]);

    std::fs::rename(&new.location, &keys.location).unwrap();
    let taken = "reloaded the TLS certificates";
    server.log.wait_for(taken).await;
    assert_eq!(ask(server.secure, &client, b"ruok").await.unwrap(), "imok");
    let metrics = server.metrics(&client).await;
    let days = metrics.split_once("zk_clients_certificate_days_left\t");
    let days = days.and_then(|(_, behind)| behind.lines().next()?.parse::<i64>().ok());
    assert!(days.is_some_and(|days| days > 0), "{metrics}");

    std::fs::write(&keys.location, "no certificate").unwrap();
    let kept = "cannot reload the changed TLS certificates";
    let why = server.log.wait_for(kept).await;
    assert_says(&why, &[keys.location.to_str().unwrap()]);
    assert_eq!(ask(server.secure, &client, b"ruok").await.unwrap(), "imok");
    server.end().await;
}

/// One address cannot use up the handshake limit and lock out other clients.
#[tokio::test]
async fn handshakes_that_do_not_end_are_bounded_in_time_and_number() {
    let authority = Authority::new("Zoo CA");
    let keys = server_keys(&authority);
    let lines = "secureClientPort=0\nssl.clientAuth=none\nnio.sessionlessCnxnTimeout=1000\n\
                 netty.server.outstandingHandshake.limit=6";
    let server = Running::start(&authority, &keys, lines).await;
    let client = client(&authority, None);
    let mut half = Vec::new();
    for begin in [&[0x16, 3, 1][..], &[], &[0x16], &[0x16, 3, 1, 2, 0]] {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 2], 0).into()).unwrap();
        // A connection over the limit may be reset before `connect` returns.
        let Ok(mut socket) = socket.connect(server.secure).await else {
            continue;
        };
        let _ = socket.write_all(begin).await;
        half.push(socket);
    }
    let why = "too many TLS handshakes from one address in flight (netty.server.outstandingHandshake.limit)";
    assert_says(&server.log.wait_for(why).await, &["limit=3"]);
    assert_eq!(ask(server.secure, &client, b"ruok").await.unwrap(), "imok");
    for mut socket in half {
        let mut rest = Vec::new();
        let ended = tokio::time::timeout(DEADLINE, socket.read_to_end(&mut rest));
        let _ = ended.await.expect("each ends by itself");
    }
    let why = "its handshake took longer than 1000 ms (nio.sessionlessCnxnTimeout)";
    server.log.wait_for(why).await;
    let counted = [
        "zk_tls_handshake_exceeded\t1\n",
        "zk_unsuccessful_handshake\t2\n",
        "zk_sessionless_connections_expired\t1\n",
        "zk_outstanding_tls_handshake\t0\n",
    ];
    assert_says(&server.metrics(&client).await, &counted);
    server.end().await;
}

#[tokio::test]
async fn a_tls_error_after_the_handshake_is_logged_with_its_cause() {
    let authority = Authority::new("Zoo CA");
    let keys = server_keys(&authority);
    let server = Running::start(&authority, &keys, "secureClientPort=0").await;
    let socket = TcpStream::connect(server.secure).await.unwrap();
    let mut wire = FilteredSocket::with(socket, Some(ann(&authority).connect("127.0.0.1")));
    wire.handshake(DEADLINE).await.unwrap();
    let (socket, said) = wire.outgoing(b"ruok").unwrap();
    let mut damaged = said.to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    socket.write_all(&damaged).await.unwrap();
    server.log.wait_for("connection closed: TLS failed: ").await;
    server.end().await;
}

#[tokio::test]
async fn the_watches_of_an_address_are_bounded_over_all_its_ports() {
    let authority = Authority::new("Zoo CA");
    let keys = server_keys(&authority);
    let lines = "clientPort=0\nsecureClientPort=0\nssl.clientAuth=none\nwatches.address=2";
    let server = Running::start(&authority, &keys, lines).await;
    let security = Security {
        tls: Some(client(&authority, None).into()),
        login: None,
    };
    let (plain, secure) = (server.plain.to_string(), server.secure.to_string());
    let one = Client::connect(&plain, Options::default()).await.unwrap();
    let two = Client::connect_secure(&secure, Options::default(), &security).await;
    let two = two.unwrap();
    one.exists_watch("/a").await.unwrap();
    let _b = two.exists_watch("/b").await.unwrap();
    // Just after the handshake, the log thread may still poll the connection, and only this thread's lines are captured.
    let (line, start) = (
        "a watch was refused: the client watches too many paths",
        tokio::time::Instant::now(),
    );
    while !server.log.text().contains(line) && start.elapsed() < DEADLINE {
        let refused = two.exists_watch("/c").await.map(drop).unwrap_err();
        assert_eq!(refused.code(), Some(ErrorCode::QuotaExceeded));
    }
    let why = server.log.wait_for(line).await;
    assert_says(&why, &["limit=2", "watches.address"]);
    one.close().await;
    two.close().await;
    server.end().await;
}
