//! The server under test and a fault-injecting proxy in front of it.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::Poll;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::timeout;
use zooid_client::{Client, CreateMode, Data, Error, Options, SessionState, acl};

/// The timeout for any single wait.
pub(crate) const DEADLINE: Duration = Duration::from_secs(20);
/// The minor version of the 3.x release that supports all calls.
const NEWEST: u32 = 9;

pub(crate) type Failure = Box<dyn std::error::Error + Send + Sync>;
pub(crate) type Outcome = Result<(), Failure>;

pub(crate) struct Lab {
    pub(crate) kind: String,
    pub(crate) port: u16,
    /// The server's 3.x minor version. Older releases do not support all calls.
    pub(crate) minor: u32,
    numbers: AtomicU32,
}

impl Lab {
    /// `release` is that of a server of Apache ZooKeeper, such as `3.5.10`.
    pub(crate) fn new(kind: &str, port: &str, release: Option<&String>) -> Lab {
        let minor = match release {
            Some(release) => release.split('.').nth(1).and_then(|n| n.parse().ok()),
            None => Some(NEWEST),
        };
        Lab {
            kind: kind.to_owned(),
            port: port.parse().expect("a port"),
            minor: minor.expect("a release such as 3.5.10"),
            numbers: AtomicU32::new(0),
        }
    }

    /// Returns the zxid to expect in an event. Servers before 3.9 do not report it.
    pub(crate) fn told(&self, zxid: i64) -> i64 {
        if self.minor < 9 { -1 } else { zxid }
    }

    /// Returns a client whose chroot is a new node.
    pub(crate) async fn client(&self) -> Result<Client, Error> {
        let chroot = self.chroot().await?;
        self.connect(&chroot).await
    }

    pub(crate) async fn chroot(&self) -> Result<String, Error> {
        let number = self.numbers.fetch_add(1, Ordering::Relaxed);
        let root = self.connect("").await?;
        let path = format!("/check-{number}");
        root.create(&path, Data::NULL, &acl::open(), CreateMode::Persistent)
            .await?;
        root.close().await;
        Ok(path)
    }

    pub(crate) async fn connect(&self, chroot: &str) -> Result<Client, Error> {
        let address = format!("127.0.0.1:{}{chroot}", self.port);
        Client::connect(&address, options()).await
    }

    /// Sends a request about the server to `interop/harness/control.py`.
    pub(crate) async fn server(&self, verb: &str) -> Outcome {
        let harness = format!("127.0.0.1:{}", std::env::var("HARNESS_PORT")?);
        let mut stream = TcpStream::connect(harness).await?;
        let (line, mut reply) = (format!("{verb} {}\n", self.port), String::new());
        stream.write_all(line.as_bytes()).await?;
        stream.read_to_string(&mut reply).await?;
        match reply.as_str() {
            "ok " => Ok(()),
            _ => Err(format!("{verb}: {reply}").into()),
        }
    }
}

pub(crate) fn options() -> Options {
    Options {
        session_timeout: Duration::from_secs(10),
        ..Options::default()
    }
}

pub(crate) async fn within<F: Future>(future: F) -> Result<F::Output, Failure> {
    timeout(DEADLINE, future)
        .await
        .map_err(|_| format!("nothing happened within {DEADLINE:?}").into())
}

pub(crate) async fn state(client: &Client, wanted: SessionState) -> Outcome {
    let mut events = client.session_events();
    while client.state() != wanted {
        if within(events.next()).await?.is_none() && client.state() != wanted {
            return Err(format!("{:?} instead of {wanted:?}", client.state()).into());
        }
    }
    Ok(())
}

/// Polls a future once to send its request, then drops it.
pub(crate) async fn begin(future: impl Future) {
    let mut future = pin!(future);
    poll_fn(|context| {
        let _ = future.as_mut().poll(context);
        Poll::Ready(())
    })
    .await;
}

/// The fault that a proxy applies to its connections.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Gate {
    Open,
    /// Forwards requests but withholds replies.
    Mute,
    Cut,
}

/// Forwards connections to the server, subject to its gate.
pub(crate) struct Proxy {
    port: u16,
    gate: watch::Sender<Gate>,
}

impl Proxy {
    pub(crate) async fn new(to: u16) -> Result<Proxy, Failure> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let port = listener.local_addr()?.port();
        let (sender, gate) = watch::channel(Gate::Open);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                if *gate.borrow() != Gate::Cut {
                    tokio::spawn(forward(client, to, gate.clone()));
                }
            }
        });
        Ok(Proxy { port, gate: sender })
    }

    pub(crate) async fn client(&self, chroot: &str) -> Result<Client, Error> {
        Client::connect(&format!("127.0.0.1:{}{chroot}", self.port), options()).await
    }

    pub(crate) fn set(&self, gate: Gate) {
        self.gate.send_replace(gate);
    }
}

async fn forward(mut client: TcpStream, to: u16, mut gate: watch::Receiver<Gate>) {
    let Ok(mut server) = TcpStream::connect(("127.0.0.1", to)).await else {
        return;
    };
    let (mut from_client, mut to_client) = client.split();
    let (mut from_server, mut to_server) = server.split();
    let mut open = gate.clone();
    let replies = async {
        let mut buffer = vec![0; 65_536];
        loop {
            let n = from_server.read(&mut buffer).await?;
            let passes = open.wait_for(|gate| *gate == Gate::Open).await.is_ok();
            if n == 0 || !passes {
                return std::io::Result::Ok(());
            }
            to_client.write_all(&buffer[..n]).await?;
        }
    };
    tokio::select! {
        _ = tokio::io::copy(&mut from_client, &mut to_server) => {}
        _ = replies => {}
        _ = gate.wait_for(|gate| *gate == Gate::Cut) => {}
    }
}
