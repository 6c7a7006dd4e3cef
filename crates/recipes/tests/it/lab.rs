//! A real server and a proxy that drops replies and connections.

use std::net::{SocketAddr, TcpListener as StdListener};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{oneshot, watch};
use zooid_client::{Client, Options};
use zooid_config::{Config, ConfigSources};

/// The timeout for any single wait.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

pub(crate) struct Lab {
    pub(crate) address: SocketAddr,
    /// Dropping this stops the server.
    _stop: oneshot::Sender<()>,
    _dir: tempfile::TempDir,
}

impl Lab {
    pub(crate) async fn start() -> Lab {
        let dir = tempfile::tempdir().unwrap();
        let address = own_address();
        let text = format!(
            "dataDir={}\ntickTime=500\nclientPort={}\nclientPortAddress={}\nadmin.enableServer=false\n",
            dir.path().display(),
            address.port(),
            address.ip()
        );
        let sources = ConfigSources {
            text: Some(text.into_bytes()),
            ..ConfigSources::default()
        };
        let config = Config::load(sources)
            .unwrap_or_else(|error| panic!("{error}"))
            .config;
        let (stop, stopped) = oneshot::channel::<()>();
        tokio::spawn(async move {
            let stopped = async move { drop(stopped.await) };
            zooid_server::serve(config, stopped).await.unwrap();
        });
        Lab {
            address,
            _stop: stop,
            _dir: dir,
        }
    }

    pub(crate) async fn client(&self) -> Client {
        connect(self.address).await
    }

    pub(crate) async fn proxy(&self) -> Proxy {
        Proxy::new(self.address).await
    }
}

/// Returns a free port on an address unique to this lab. On 127.0.0.1, another test could bind it
/// before the server does.
fn own_address() -> SocketAddr {
    static LABS: AtomicU16 = AtomicU16::new(1);
    let [high, low] = LABS.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    let listener = StdListener::bind(SocketAddr::from(([127, 222, high, low], 0))).unwrap();
    listener.local_addr().unwrap()
}

async fn connect(address: SocketAddr) -> Client {
    let options = Options {
        session_timeout: Duration::from_secs(10),
        patience: DEADLINE,
        ..Options::default()
    };
    Client::connect(&address.to_string(), options)
        .await
        .unwrap()
}

/// Ends a client's session as if it had expired.
pub(crate) async fn expire(lab: &Lab, client: &Client) {
    let options = Options {
        attach: Some(client.credentials()),
        patience: DEADLINE,
        ..Options::default()
    };
    let thief = Client::connect(&lab.address.to_string(), options)
        .await
        .unwrap();
    thief.close().await;
}

/// Waits until the condition is true.
pub(crate) async fn until<F: Future<Output = bool>>(what: &str, is_so: impl Fn() -> F) {
    let start = Instant::now();
    while !is_so().await {
        assert!(
            start.elapsed() < DEADLINE,
            "not within {DEADLINE:?}: {what}"
        );
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[derive(Debug, Clone, Copy)]
struct Gate {
    is_open: bool,
    /// Countdown, across all connections, to the reply that is dropped with its connection.
    lost: usize,
}

/// Forwards connections to the server.
pub(crate) struct Proxy {
    address: SocketAddr,
    gate: watch::Sender<Gate>,
}

impl Proxy {
    async fn new(server: SocketAddr) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (gate, seen) = watch::channel(Gate {
            is_open: true,
            lost: 0,
        });
        let count = gate.clone();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                if seen.borrow().is_open {
                    tokio::spawn(forward(client, server, seen.clone(), count.clone()));
                }
            }
        });
        Proxy { address, gate }
    }

    pub(crate) async fn client(&self) -> Client {
        connect(self.address).await
    }

    /// Drops the given upcoming reply and its connection, where 1 is the next reply. The request
    /// still takes effect.
    pub(crate) fn lose(&self, reply: usize) {
        self.gate.send_modify(|gate| gate.lost = reply);
    }

    /// Returns `true` if the reply has been dropped.
    pub(crate) fn has_lost(&self) -> bool {
        self.gate.borrow().lost == 0
    }

    /// Closes all connections and rejects new ones until the proxy is reopened.
    pub(crate) fn cut(&self) {
        self.gate.send_modify(|gate| gate.is_open = false);
    }

    pub(crate) fn open(&self) {
        self.gate.send_modify(|gate| gate.is_open = true);
    }
}

async fn forward(
    client: TcpStream,
    server: SocketAddr,
    mut gate: watch::Receiver<Gate>,
    count: watch::Sender<Gate>,
) {
    let server = TcpStream::connect(server).await.unwrap();
    let (mut from_client, to_client) = client.into_split();
    let (from_server, mut to_server) = server.into_split();
    tokio::select! {
        _ = tokio::io::copy(&mut from_client, &mut to_server) => {}
        _ = replies(from_server, to_client, count) => {}
        _ = gate.wait_for(|gate| !gate.is_open) => {}
    }
}

/// Forwards complete replies until it reaches the one to drop.
async fn replies(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    count: watch::Sender<Gate>,
) -> std::io::Result<()> {
    loop {
        let length = from.read_u32().await?;
        let mut frame = vec![0; length as usize];
        from.read_exact(&mut frame).await?;
        let mut is_lost = false;
        count.send_if_modified(|gate| {
            is_lost = gate.lost == 1;
            gate.lost = gate.lost.saturating_sub(1);
            false
        });
        if is_lost {
            return Ok(());
        }
        to.write_u32(length).await?;
        to.write_all(&frame).await?;
    }
}
