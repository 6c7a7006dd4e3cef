//! An in-process server for tests.

use std::fs;
use std::path::Path;
use std::time::Duration;

use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use zooid_client::{Client, Options};
use zooid_config::{Config, ConfigSources};
use zooid_ports::PortReservation;
use zooid_runtime::startup::test_settings::{CLIENT_PORT_ONLY, SERVER, lines};
use zooid_server::{StartError, serve_with};

use crate::partition::PartitionSwitch;

/// A timeout that is long enough for startup on a heavily loaded machine.
pub(crate) const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);

/// A server on a free loopback port. Dropping it deletes its data.
#[derive(Debug)]
pub struct Server {
    port: PortReservation,
    address: String,
    files: TempDir,
    settings: String,
    partition_switch: PartitionSwitch,
    running: Option<RunningServer>,
}

#[derive(Debug)]
struct RunningServer {
    stop: oneshot::Sender<()>,
    ended: JoinHandle<Result<(), StartError>>,
}

impl Server {
    /// Starts a server and waits until it serves clients.
    pub async fn start() -> Server {
        Server::with("").await
    }

    /// Like [`Server::start`], but with additional `zoo.cfg` lines, such as `tickTime=100`.
    pub async fn with(settings: &str) -> Server {
        let mut server = Server::new(settings);
        server.start_again().await;
        server
    }

    pub(crate) fn new(settings: &str) -> Server {
        let port = PortReservation::take();
        Server {
            address: format!("127.0.0.1:{}", port.number),
            port,
            files: tempfile::tempdir().expect("the data directory can be created"),
            settings: settings.to_owned(),
            partition_switch: PartitionSwitch::default(),
            running: None,
        }
    }

    /// Configures the server as an ensemble member by writing `myid` and adding the membership.
    pub(crate) fn join(&mut self, number: usize, members: &str) {
        let data = self.files.path().join("data");
        fs::create_dir_all(&data).expect("the data directory can be created");
        fs::write(data.join("myid"), number.to_string()).expect("the myid file can be written");
        self.settings.push_str(members);
    }

    /// Returns the client address as `host:port`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the directory that contains the server's files.
    pub fn directory(&self) -> &Path {
        self.files.path()
    }

    /// Opens a new session with this server.
    pub async fn client(&self) -> Client {
        connect(&self.address).await
    }

    /// Restarts a stopped server with its existing data.
    pub async fn start_again(&mut self) {
        self.launch();
        let start = Instant::now();
        while TcpStream::connect(&self.address).await.is_err() {
            let running = self.running.as_mut().expect("it was launched");
            if running.ended.is_finished() {
                panic!("the server did not start: {:?}", (&mut running.ended).await);
            }
            assert!(
                start.elapsed() < STARTUP_TIMEOUT,
                "the server does not start"
            );
            sleep(Duration::from_millis(1)).await;
        }
    }

    pub(crate) fn launch(&mut self) {
        if self.running.is_some() {
            return;
        }
        let data = self.files.path().join("data");
        let mut text = zooid_config::with_setting(b"", "dataDir", Some(&data.to_string_lossy()));
        let settings = format!(
            "clientPort={}\n{}{}{}\n",
            self.port.number,
            lines(CLIENT_PORT_ONLY),
            lines(SERVER),
            self.settings
        );
        text.extend(settings.bytes());
        let sources = ConfigSources {
            text: Some(text),
            ..ConfigSources::default()
        };
        let loaded = Config::load(sources).unwrap_or_else(|error| panic!("{error}"));
        let (stop, stopped) = oneshot::channel();
        let stopped = async move { drop(stopped.await) };
        let ended = tokio::spawn(serve_with(
            loaded.config,
            self.partition_switch.filters(),
            stopped,
        ));
        self.running = Some(RunningServer { stop, ended });
    }

    /// Shuts the server down gracefully.
    pub async fn stop(&mut self) {
        let Some(RunningServer { stop, ended }) = self.running.take() else {
            return;
        };
        drop(stop);
        let ended = ended.await.expect("the server does not panic");
        ended.unwrap_or_else(|error| panic!("{error}"));
        // The listener tasks exit slightly later, so wait until the port is released.
        let start = Instant::now();
        while !self.port.is_free() {
            assert!(
                start.elapsed() < STARTUP_TIMEOUT,
                "{} stays taken",
                self.address
            );
            sleep(Duration::from_millis(1)).await;
        }
    }

    /// Simulates a network partition by dropping all traffic to and from the server.
    pub fn cut_off(&self) {
        self.partition_switch.partition();
    }

    /// Ends the partition. Connections that lost data during it fail.
    pub fn heal(&self) {
        self.partition_switch.heal();
    }
}

pub(crate) async fn connect(addresses: &str) -> Client {
    let options = Options {
        patience: STARTUP_TIMEOUT,
        ..Options::default()
    };
    let client = Client::connect(addresses, options).await;
    client.unwrap_or_else(|error| panic!("{error}"))
}
