//! Tests of the API against running servers.

mod administrators;
mod ended;
mod limits;
mod matrix;
mod requests;
#[path = "../../../../tls/tests/it/support.rs"]
mod support;
mod visibility;

use crate::StartError;
use bytes::BytesMut;
use serde_json::Value;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use zooid_client::{Acl, Client, CreateMode, Options, Security};
use zooid_config::{ActiveValues, ConfigSources};
use zooid_runtime::net::filtered_socket::FilteredSocket;
use zooid_tls::Context;

const DEADLINE: Duration = Duration::from_secs(120);

/// The digest credentials of the user who owns the protected nodes.
const OWNER: &str = "owner:pw";
const OWNER_HEADER: &str = "Authorization: digest owner:pw\r\n";

/// The last node that a test creates. A change stream is read up to its event.
const LAST_NODE: &str = "/last-node";

struct TestServer {
    clients: SocketAddr,
    http: SocketAddr,
    stop: oneshot::Sender<()>,
    stopped: JoinHandle<Result<(), StartError>>,
}

struct Request<'a> {
    method: &'a str,
    target: &'a str,
    /// Complete header lines.
    headers: &'a str,
    body: &'a str,
    source: Ipv4Addr,
    tls: Option<&'a Context>,
}

impl<'a> Request<'a> {
    fn get(target: &'a str, headers: &'a str) -> Request<'a> {
        Request {
            method: "GET",
            target,
            headers,
            body: "",
            source: Ipv4Addr::LOCALHOST,
            tls: None,
        }
    }
}

#[derive(Debug)]
struct Response {
    status: u16,
    head: String,
    body: String,
}

impl TestServer {
    /// Starts a server on `127.0.0.host`, which no other test may use. `PORT` in `settings` stands for the client port.
    async fn start(dir: &Path, host: u8, settings: &str) -> TestServer {
        let ip = Ipv4Addr::new(127, 0, 0, host);
        let [clients, http] = zooid_ports::free_ports().map(|port| (ip, port).into());
        TestServer::start_at(dir, clients, http, settings).await
    }

    async fn start_at(
        dir: &Path,
        clients: SocketAddr,
        http: SocketAddr,
        settings: &str,
    ) -> TestServer {
        let ip = http.ip();
        let text = format!(
            "dataDir={}\nforceSync=no\nadmin.serverAddress={ip}\nadmin.serverPort={}\n{}",
            dir.display(),
            http.port(),
            settings
                .replace("PORT", &clients.port().to_string())
                .replace("HOST", &ip.to_string()),
        );
        let file = dir.join("zoo.cfg");
        std::fs::write(&file, text).unwrap();
        let loaded = ActiveValues::load(ConfigSources {
            file: Some(file),
            ..ConfigSources::default()
        });
        let (loaded, values) = loaded.unwrap_or_else(|error| panic!("{error}"));
        let config = loaded.config;
        let (stop, signal) = oneshot::channel();
        let stopped = tokio::spawn(crate::serve_process(config, values, async move {
            let _ = signal.await;
        }));
        let started = Instant::now();
        while TcpStream::connect(http).await.is_err() {
            assert!(started.elapsed() < DEADLINE && !stopped.is_finished());
            sleep(Duration::from_millis(10)).await;
        }
        TestServer {
            clients,
            http,
            stop,
            stopped,
        }
    }

    /// A client that is logged in as [`OWNER`].
    async fn owner(&self, tls: Option<&Context>) -> Client {
        let started = Instant::now();
        loop {
            match self.connect(tls, Some(OWNER)).await {
                Ok(client) => return client,
                Err(error) => assert!(started.elapsed() < DEADLINE, "{error}"),
            }
            sleep(Duration::from_millis(10)).await;
        }
    }

    async fn connect(
        &self,
        tls: Option<&Context>,
        digest: Option<&str>,
    ) -> Result<Client, zooid_client::Error> {
        let security = Security {
            tls: tls.cloned().map(Into::into),
            login: None,
        };
        let address = self.clients.to_string();
        let client = Client::connect_secure(&address, Options::default(), &security).await?;
        if let Some(digest) = digest {
            client.add_auth("digest", digest.as_bytes()).await?;
        }
        Ok(client)
    }

    /// Sends one request. An error means that the TLS handshake was rejected.
    async fn send(&self, request: &Request<'_>) -> io::Result<Response> {
        let text = exchange(self.http, request, |text| {
            text.contains("text/event-stream") && text.contains(LAST_NODE)
        });
        let text = timeout(DEADLINE, text).await.expect(request.target)?;
        let (head, body) = text
            .split_once("\r\n\r\n")
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok(Response {
            status: head.split(' ').nth(1).unwrap().parse().unwrap(),
            head: head.to_owned(),
            body: body.to_owned(),
        })
    }

    /// The body of a successful `GET`.
    async fn get(&self, target: &str, headers: &str) -> String {
        let response = self.send(&Request::get(target, headers)).await.unwrap();
        assert_eq!(response.status, 200, "{target}: {}", response.body);
        response.body
    }

    async fn json(&self, target: &str, headers: &str) -> Value {
        serde_json::from_str(&self.get(target, headers).await).unwrap()
    }

    async fn stop(self) {
        self.stop.send(()).unwrap();
        let stopped = timeout(DEADLINE, self.stopped).await;
        stopped.expect("the server stops").unwrap().unwrap();
    }
}

/// Reads the response until the connection closes or `is_complete` accepts it.
async fn exchange(
    server: SocketAddr,
    request: &Request<'_>,
    is_complete: impl Fn(&str) -> bool,
) -> io::Result<String> {
    let Request {
        method,
        target,
        headers,
        body,
        ..
    } = request;
    let host = match headers.contains("Host: ") {
        true => String::new(),
        false => format!("Host: {server}\r\n"),
    };
    let length = body.len();
    // HTTP/1.0 keeps the response free of chunk headers.
    let text = format!(
        "{method} {target} HTTP/1.0\r\n{host}Content-Length: {length}\r\n{headers}\r\n{body}"
    );
    let socket = TcpSocket::new_v4()?;
    socket.set_nodelay(true)?;
    socket.bind((request.source, 0).into())?;
    let filter = request.tls.map(|tls| tls.connect(&server.ip().to_string()));
    let mut wire = FilteredSocket::with(socket.connect(server).await?, filter);
    wire.handshake(DEADLINE).await?;
    let (socket, bytes) = wire.outgoing(text.as_bytes())?;
    socket.write_all(bytes).await?;
    let mut response = BytesMut::new();
    while wire.read(&mut response).await? > 0 && !is_complete(&String::from_utf8_lossy(&response)) {
    }
    Ok(String::from_utf8_lossy(&response).into_owned())
}

const PLAIN_PORT: &str = "clientPort=PORT\nclientPortAddress=HOST\n";

/// All permissions for the creator, and none for anyone else.
fn private() -> [Acl<'static>; 1] {
    [Acl::new(31, "auth", "")]
}

async fn create(client: &Client, path: &str, data: &str, acl: &[Acl<'static>]) {
    let created = client.create(path, data.as_bytes(), acl, CreateMode::Persistent);
    created.await.expect(path);
}
