//! Tests the server over raw sockets, with well-behaved and misbehaving clients.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use zooid_http::axum::Router;
use zooid_http::axum::body::{Body, Bytes};
use zooid_http::axum::extract::Extension;
use zooid_http::axum::routing::{get, post};
use zooid_http::{
    AcceptedProtocols, Caller, FileBody, HttpServer, MAX_ACTIVE_REQUESTS, Options, RequestControl,
    channel_body,
};
use zooid_proto::filter::Filter;
use zooid_tls::{ClientAuth, Context, Settings, StoreFile};

/// A host name that does not belong to the server.
const OTHER: &str = "example.com";

/// The connection limit, half of which one address may use. It is below the listen backlog.
const CONNECTIONS: usize = 160;

/// One more than the per-address limit on concurrent requests.
const CROWD: usize = MAX_ACTIVE_REQUESTS / 2 + 1;

/// The number of waiting requests whose clients disconnected.
static GONE: AtomicUsize = AtomicUsize::new(0);

/// The number of data requests that hang without a response.
static HANGING: AtomicUsize = AtomicUsize::new(0);

/// The number of hanging requests that reacquired their permit after waiting.
static WORKING: AtomicUsize = AtomicUsize::new(0);

/// The number of data requests that never finish.
static STUCK: AtomicUsize = AtomicUsize::new(0);

/// The number of connections that the server closed while the client was not reading.
static CLOSED: AtomicUsize = AtomicUsize::new(0);

/// A body size that exceeds a connection's buffers.
const LONG: u64 = 32 << 20;

/// The maximum node size. Most of it stays in server memory if the client does not read.
const NODE: usize = 1 << 20;

fn serve(speaks: AcceptedProtocols, idle: Duration) -> (HttpServer, SocketAddr) {
    let router = Router::new()
        .route(
            "/who",
            get(|Extension(caller): Extension<Caller>| async move {
                format!("{} {}", caller.address.ip(), caller.has_tls)
            }),
        )
        .route(
            "/wait",
            get(|Extension(line): Extension<RequestControl>| async move {
                line.waits();
                line.disconnected().await;
                GONE.fetch_add(1, Ordering::Relaxed);
            }),
        )
        .route(
            "/change",
            post(|body: Bytes| async move { format!("took {}", body.len()) }),
        )
        .route("/v1/change", post(|| async {}))
        .route(
            "/v1/hang",
            get(|| async {
                HANGING.fetch_add(1, Ordering::Relaxed);
                std::future::pending::<()>().await;
            }),
        )
        .route(
            "/v1/stuck",
            get(|| async {
                STUCK.fetch_add(1, Ordering::Relaxed);
                std::future::pending::<()>().await;
            }),
        )
        .route("/v1/node", get(|| async { vec![b'x'; NODE] }))
        .route(
            "/v1/closed",
            get(|Extension(line): Extension<RequestControl>| async move {
                let (out, body) = channel_body(1);
                tokio::spawn(async move {
                    let long = Bytes::from(vec![b'x'; LONG as usize]);
                    // The second send blocks until the connection has consumed the first chunk.
                    for piece in [long.clone(), long] {
                        out.send(piece).await.unwrap();
                    }
                    line.socket().close();
                    out.closed().await;
                    CLOSED.fetch_add(1, Ordering::Relaxed);
                });
                body
            }),
        )
        .route(
            "/v1/again",
            get(|Extension(line): Extension<RequestControl>| async move {
                line.waits();
                line.reacquire_permit().await;
                WORKING.fetch_add(1, Ordering::Relaxed);
                std::future::pending::<()>().await;
            }),
        )
        .route(
            "/long",
            get(|| async {
                let mut file = tempfile::tempfile().unwrap();
                file.set_len(LONG).unwrap();
                file.write_all(b"start").unwrap();
                std::io::Seek::rewind(&mut file).unwrap();
                Body::new(FileBody::new(file, LONG))
            }),
        );
    let socket = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap();
    let http = HttpServer::start().unwrap();
    let options = Options {
        speaks,
        idle,
        connections: CONNECTIONS,
        names: Vec::new(),
    };
    http.serve(vec![socket], router, options).unwrap();
    (http, address)
}

fn plain() -> (HttpServer, SocketAddr) {
    serve(AcceptedProtocols::Plain, Duration::from_secs(30))
}

/// Sends a request and reads until the server closes the connection.
fn ask(address: SocketAddr, request: &str) -> String {
    let mut socket = TcpStream::connect(address).unwrap();
    socket.write_all(request.as_bytes()).unwrap();
    rest(&mut socket)
}

fn rest(socket: &mut TcpStream) -> String {
    let mut reply = Vec::new();
    let _ = socket.read_to_end(&mut reply);
    String::from_utf8_lossy(&reply).into_owned()
}

fn status(reply: &str) -> &str {
    reply.split(' ').nth(1).unwrap_or("none")
}

#[test]
fn a_client_that_closes_its_end_gets_the_reply() {
    let (_http, at) = plain();
    let mut socket = TcpStream::connect(at).unwrap();
    socket.write_all(b"GET /who HTTP/1.0\r\n\r\n").unwrap();
    socket.shutdown(std::net::Shutdown::Write).unwrap();
    let reply = rest(&mut socket);
    assert_eq!(status(&reply), "200", "{reply}");
    assert!(reply.ends_with("\r\n\r\n127.0.0.1 false"), "{reply}");
}

#[test]
fn oversized_requests_get_an_error_status() {
    let (_http, at) = plain();
    let body = "a".repeat(100_000);
    let long = format!(
        "POST /change HTTP/1.0\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    assert_eq!(status(&ask(at, &long)), "413");
    let fits = "POST /change HTTP/1.0\r\ncontent-length: 3\r\n\r\nabc";
    assert!(ask(at, fits).ends_with("took 3"));
    let head = format!("GET /who HTTP/1.1\r\nx: {}\r\n\r\n", "a".repeat(20_000));
    assert_eq!(status(&ask(at, &head)), "431");
}

#[test]
fn a_foreign_page_changes_nothing() {
    let (_http, at) = plain();
    let post = |headers: &str| {
        let request = format!("POST /change HTTP/1.0\r\n{headers}\r\ncontent-length: 0\r\n\r\n");
        status(&ask(at, &request)).to_owned()
    };
    assert_eq!(
        post(&format!("host: {at}\r\norigin: http://{OTHER}")),
        "403"
    );
    assert_eq!(
        post(&format!("host: {OTHER}\r\norigin: http://{OTHER}")),
        "403"
    );
    assert_eq!(post(&format!("host: {at}\r\norigin: http://{at}")), "200");
    assert_eq!(post("host: example.org"), "200");
    let data = format!("POST /v1/change HTTP/1.0\r\norigin: http://{OTHER}\r\n\r\n");
    let refused = ask(at, &data);
    assert_eq!(status(&refused), "403");
    assert!(refused.contains("application/problem+json"), "{refused}");
    assert!(refused.contains("\"status\":403,\"detail\":\"the request comes from"));
}

#[test]
fn idle_clients_time_out_and_cannot_take_all_slots() {
    let (_http, at) = serve(AcceptedProtocols::Plain, Duration::from_millis(300));
    let mut silent: Vec<_> = (0..CONNECTIONS / 2)
        .map(|_| TcpStream::connect(at).unwrap())
        .collect();
    // This address has no connection slot left.
    assert_eq!(ask(at, "GET /who HTTP/1.0\r\n\r\n"), "");
    // Slots become free when the server closes the idle connections.
    for socket in &mut silent {
        rest(socket);
    }
    drop(silent);
    while ask(at, "GET /who HTTP/1.0\r\n\r\n").is_empty() {}
}

#[test]
fn long_polls_do_not_block_others_and_end_on_disconnect() {
    let (_http, at) = plain();
    let waiting: Vec<_> = (0..CROWD)
        .map(|_| {
            let mut socket = TcpStream::connect(at).unwrap();
            socket.write_all(b"GET /wait HTTP/1.1\r\n\r\n").unwrap();
            socket
        })
        .collect();
    assert_eq!(status(&ask(at, "GET /who HTTP/1.0\r\n\r\n")), "200");
    assert_eq!(GONE.load(Ordering::Relaxed), 0);
    drop(waiting);
    while GONE.load(Ordering::Relaxed) < CROWD {
        std::thread::yield_now();
    }
}

/// Sends `count` requests without waiting for responses.
fn send(count: usize, at: SocketAddr, path: &str) -> Vec<TcpStream> {
    let sockets = (0..count).map(|_| {
        let mut socket = TcpStream::connect(at).unwrap();
        let request = format!("GET {path} HTTP/1.1\r\n\r\n");
        socket.write_all(request.as_bytes()).unwrap();
        socket
    });
    sockets.collect()
}

#[test]
fn stalled_data_requests_do_not_block_probes() {
    let (_http, at) = plain();
    let _hanging = send(CROWD, at, "/v1/hang");
    while HANGING.load(Ordering::Relaxed) < CROWD - 1 {
        std::thread::yield_now();
    }
    assert_eq!(status(&ask(at, "GET /who HTTP/1.0\r\n\r\n")), "200");
}

#[test]
fn slow_downloads_leave_permits_for_others() {
    let (_http, at) = serve(AcceptedProtocols::Plain, Duration::from_secs(3600));
    let mut slow = send(CROWD - 1, at, "/v1/node");
    for socket in &mut slow {
        socket.read_exact(&mut [0]).unwrap();
    }
    let change = "POST /v1/change HTTP/1.0\r\n\r\n";
    assert_eq!(status(&ask(at, change)), "200");
}

#[test]
fn a_request_without_a_permit_is_told_to_retry() {
    let (_http, at) = serve(AcceptedProtocols::Plain, Duration::from_secs(2));
    let _stuck = send(CROWD - 1, at, "/v1/stuck");
    while STUCK.load(Ordering::Relaxed) < CROWD - 1 {
        std::thread::yield_now();
    }
    let refused = ask(at, "GET /v1/stuck HTTP/1.0\r\n\r\n");
    assert_eq!(status(&refused), "503", "{refused}");
    assert!(refused.contains("retry-after: 1"), "{refused}");
    assert!(refused.contains("application/problem+json"), "{refused}");
}

#[test]
fn a_connection_is_closed_though_its_client_does_not_read() {
    let (_http, at) = serve(AcceptedProtocols::Plain, Duration::from_secs(3600));
    let mut lazy = send(1, at, "/v1/closed");
    while CLOSED.load(Ordering::Relaxed) == 0 {
        std::thread::yield_now();
    }
    assert!((rest(&mut lazy[0]).len() as u64) < LONG);
}

#[test]
fn a_long_poll_reacquires_its_permit() {
    let (_http, at) = plain();
    let _working = send(CROWD, at, "/v1/again");
    while WORKING.load(Ordering::Relaxed) < CROWD - 1 {
        std::thread::yield_now();
    }
    // The last request waits until another one releases its permit.
    assert_eq!(status(&ask(at, "GET /who HTTP/1.0\r\n\r\n")), "200");
    assert_eq!(WORKING.load(Ordering::Relaxed), CROWD - 1);
}

#[test]
fn a_stalled_reader_is_disconnected_and_blocks_no_others() {
    let (_http, at) = serve(AcceptedProtocols::Plain, Duration::from_millis(300));
    let mut lazy = TcpStream::connect(at).unwrap();
    lazy.write_all(b"GET /long HTTP/1.0\r\n\r\n").unwrap();
    let mut first = [0; 1];
    lazy.read_exact(&mut first).unwrap();
    let eager = ask(at, "GET /long HTTP/1.0\r\n\r\n");
    assert!(eager.len() as u64 > LONG && eager.contains("start"));
    // A failing write reveals the closed connection without reading from it.
    lazy.set_write_timeout(Some(Duration::from_secs(60)))
        .unwrap();
    while lazy.write_all(b"x").is_ok() {}
    assert!((rest(&mut lazy).len() as u64) < LONG);
}

#[test]
fn tls_and_plain_text_share_a_port() {
    let dir = tempfile::tempdir().unwrap();
    let key = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let file = dir.path().join("key.pem");
    std::fs::write(&file, key.signing_key.serialize_pem() + &key.cert.pem()).unwrap();
    let trust = dir.path().join("trust.pem");
    std::fs::write(&trust, key.cert.pem()).unwrap();
    let server = Context::load(Settings {
        keys: Some(StoreFile::at(&file)),
        client_auth: ClientAuth::None,
        ..Settings::default()
    });
    let client = Context::load(Settings {
        trust: Some(StoreFile::at(&trust)),
        ..Settings::default()
    });
    let (server, client) = (server.unwrap(), client.unwrap());
    let wait = Duration::from_secs(30);
    let request = "GET /who HTTP/1.0\r\n\r\n";
    let (_http, both) = serve(AcceptedProtocols::Both(server.clone()), wait);
    let (_other, only) = serve(AcceptedProtocols::Tls(server), wait);
    assert!(ask(both, request).ends_with("127.0.0.1 false"));
    assert_eq!(ask(only, request), "");
    for at in [both, only] {
        let reply = ask_with(client.connect("localhost"), at, request);
        assert!(reply.ends_with("127.0.0.1 true"), "{reply}");
        assert!(
            reply.contains("strict-transport-security: max-age=86400"),
            "{reply}"
        );
    }
}

fn ask_with(mut filter: Box<dyn Filter>, address: SocketAddr, request: &str) -> String {
    let mut socket = TcpStream::connect(address).unwrap();
    let (mut wire, mut plain) = (Vec::new(), Vec::new());
    let mut has_asked = false;
    let mut arrived = [0; 4096];
    loop {
        let is_open = !filter.is_handshaking();
        let say = if is_open && !has_asked { request } else { "" };
        has_asked |= is_open;
        filter.send(say.as_bytes(), &mut wire).unwrap();
        socket.write_all(&std::mem::take(&mut wire)).unwrap();
        let count = socket.read(&mut arrived).unwrap();
        if count == 0 || filter.is_closed() {
            return String::from_utf8(plain).unwrap();
        }
        let mut take = |bytes: &[u8]| plain.extend_from_slice(bytes);
        filter.receive(&arrived[..count], &mut take).unwrap();
    }
}
