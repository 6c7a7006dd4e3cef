//! An in-process ensemble for tests.

use std::fmt::Write as _;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use zooid_client::Client;
use zooid_ports::PortReservation;
use zooid_runtime::startup::test_settings;

use crate::server::{STARTUP_TIMEOUT, Server, connect};

/// Timeout for `srvr`, to which a partitioned member never responds.
const SRVR_TIMEOUT: Duration = Duration::from_millis(500);

/// An in-process ensemble whose members can be stopped, partitioned and restored individually.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), zooid_client::Error> {
/// let mut ensemble = zooid_test::Ensemble::start(3).await;
/// let client = ensemble.client().await;
/// let leader = ensemble.leader().await;
/// ensemble.members[leader].stop().await;
/// client.sync("/").await.or_else(|_| Ok::<_, zooid_client::Error>(()))?;
/// assert_ne!(ensemble.leader().await, leader);
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Ensemble {
    /// The members. The member at index 0 has server ID 1.
    pub members: Vec<Server>,
    address: String,
    _ports: Vec<PortReservation>,
}

impl Ensemble {
    /// Starts `size` members and waits until all of them serve clients.
    pub async fn start(size: usize) -> Ensemble {
        Ensemble::with(size, "").await
    }

    /// Like [`Ensemble::start`], but with additional `zoo.cfg` lines.
    pub async fn with(size: usize, settings: &str) -> Ensemble {
        let settings = format!(
            "{}{settings}\n",
            test_settings::lines(test_settings::MEMBER)
        );
        let mut members: Vec<Server> = (0..size).map(|_| Server::new(&settings)).collect();
        let ports: Vec<PortReservation> = (0..2 * size).map(|_| PortReservation::take()).collect();
        let mut lines = String::new();
        for (at, pair) in ports.chunks(2).enumerate() {
            let (quorum, election) = (pair[0].number, pair[1].number);
            let _ = writeln!(lines, "server.{}=127.0.0.1:{quorum}:{election}", at + 1);
        }
        for (at, member) in members.iter_mut().enumerate() {
            member.join(at + 1, &lines);
            member.launch();
        }
        let addresses: Vec<&str> = members.iter().map(Server::address).collect();
        let ensemble = Ensemble {
            address: addresses.join(","),
            members,
            _ports: ports,
        };
        ensemble.client().await.close().await;
        // A member that has never synchronised does not vote, so a test could not yet stop the leader.
        let start = Instant::now();
        for member in &ensemble.members {
            while !reports(member, "Mode: ").await {
                assert!(start.elapsed() < STARTUP_TIMEOUT, "a member does not serve");
                sleep(Duration::from_millis(10)).await;
            }
        }
        ensemble
    }

    /// Returns a connect string that lists all members.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Opens a new session with any member.
    pub async fn client(&self) -> Client {
        connect(&self.address).await
    }

    /// Waits until there is a leader and returns its index in [`Ensemble::members`].
    pub async fn leader(&self) -> usize {
        let start = Instant::now();
        loop {
            for (at, member) in self.members.iter().enumerate() {
                if reports(member, "Mode: leader").await {
                    return at;
                }
            }
            assert!(start.elapsed() < STARTUP_TIMEOUT, "no member leads");
            sleep(Duration::from_millis(10)).await;
        }
    }
}

/// Whether the member's answer to `srvr` contains `text`.
async fn reports(member: &Server, text: &str) -> bool {
    let ask = async {
        let mut stream = TcpStream::connect(member.address()).await?;
        stream.write_all(b"srvr").await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        std::io::Result::Ok(answer)
    };
    let answer = timeout(SRVR_TIMEOUT, ask).await;
    matches!(answer, Ok(Ok(answer)) if answer.contains(text))
}
