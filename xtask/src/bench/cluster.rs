//! Runs one or several members of a compared product on loopback.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use zooid_ports::PortReservation;

use super::server::{Kind, Server, Settings};
use super::tls::Identity;
use super::{example, fresh, remove, succeed};
use crate::{repo, target, tools};

/// A cluster is idle if it uses no CPU tick in this time.
const IDLE_INTERVAL: Duration = Duration::from_millis(30);

/// The longest wait for a cluster's background work.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);

/// A compared implementation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Product {
    Zooid,
    Baseline,
    Java,
    Etcd,
    /// The example `limit` with these flags. It only replicates and syncs writes.
    Minimal(&'static str),
    /// The example `echo`, which is the minimal server for reads.
    Echo,
}

impl Product {
    pub(crate) fn column(self) -> &'static str {
        match self {
            Product::Zooid => Kind::Zooid.column(),
            Product::Baseline => Kind::Baseline.column(),
            Product::Java => Kind::Java.column(),
            Product::Etcd => "etcd",
            Product::Minimal("") | Product::Echo => "minimal server",
            Product::Minimal(flags) => flags,
        }
    }

    pub(crate) fn is_available(self, size: usize) -> bool {
        match self {
            Product::Baseline => Kind::Baseline.is_available(),
            Product::Echo => size == 1,
            _ => true,
        }
    }
}

/// Running members. Dropping the cluster kills them and deletes their data, but not their logs.
pub(crate) struct Cluster {
    pub(crate) product: Product,
    pub(crate) dir: PathBuf,
    /// The certificate to trust, if clients must use TLS.
    pub(crate) certificate: Option<PathBuf>,
    members: Vec<Server>,
    addresses: Vec<String>,
    _ports: Vec<PortReservation>,
}

impl Cluster {
    /// Starts `size` members with empty data directories, and waits until all of them serve.
    pub(crate) fn start(
        product: Product,
        size: usize,
        java: &[&str],
        tls: Option<&Identity>,
    ) -> Result<Cluster> {
        // Each member uses one port for clients and two for its peers.
        let reserved: Vec<_> = (0..3 * size).map(|_| PortReservation::take()).collect();
        let ports: Vec<u16> = reserved.iter().map(|port| port.number).collect();
        let dir = fresh(&format!("clusters/{}", ports[0]))?;
        let spawn = |id: usize| {
            let dir = dir.join(id.to_string());
            let zookeeper = |kind| spawn_zookeeper(kind, &dir, id, &ports, java, tls);
            match product {
                Product::Zooid => zookeeper(Kind::Zooid),
                Product::Baseline => zookeeper(Kind::Baseline),
                Product::Java => zookeeper(Kind::Java),
                Product::Etcd => spawn_etcd(&dir, id, &ports),
                Product::Minimal(flags) => spawn_minimal(flags, &dir, &ports[..size]),
                Product::Echo => Server::start_echo(),
            }
        };
        let (mut members, addresses): (Vec<Server>, Vec<String>);
        if let Product::Minimal(_) = product {
            // The leader starts its followers.
            members = vec![spawn(1)?];
            addresses = ports[..size]
                .iter()
                .map(|port| format!("127.0.0.1:{port}"))
                .collect();
        } else {
            members = (1..=size).map(spawn).collect::<Result<_>>()?;
            addresses = members.iter().map(|it| it.address.clone()).collect();
        }
        for member in &mut members {
            member.wait_until(|member| match product {
                Product::Etcd => {
                    http_get(member, "/health").is_ok_and(|it| it.contains("\"true\""))
                }
                Product::Minimal(_) | Product::Echo => {
                    addresses.iter().all(|it| TcpStream::connect(it).is_ok())
                }
                _ => member.is_serving(),
            })?;
        }
        Ok(Cluster {
            product,
            dir,
            certificate: tls.map(|it| it.certificate.clone()),
            members,
            addresses,
            _ports: reserved,
        })
    }

    /// The client addresses of all members, separated by commas.
    pub(crate) fn addresses(&self) -> String {
        self.addresses.join(",")
    }

    /// The client address of a follower, or of the only member.
    pub(crate) fn follower(&self) -> Result<String> {
        // The minimal server's leader has the last address.
        if self.members.len() == 1 {
            return Ok(self.addresses[0].clone());
        }
        for member in &self.members {
            let is_follower = match self.product {
                Product::Etcd => http_get(member, "/metrics")?.contains("etcd_server_is_leader 0"),
                _ => member.word("srvr")?.contains("Mode: follower"),
            };
            if is_follower {
                return Ok(member.address.clone());
            }
        }
        bail!("no member of {} is a follower", self.addresses())
    }

    /// The process IDs of all members.
    pub(crate) fn pids(&self) -> Result<Vec<String>> {
        let mut pids: Vec<String> = self.members.iter().map(|it| it.pid().to_string()).collect();
        if pids.len() < self.addresses.len() {
            let children = Command::new("pgrep").args(["-P", &pids[0]]).output()?;
            pids.extend(
                String::from_utf8(children.stdout)?
                    .lines()
                    .map(String::from),
            );
        }
        Ok(pids)
    }

    /// Waits for snapshots, garbage collection and compilation, which would slow the next product's measurement.
    pub(crate) fn wait_until_idle(&self) -> Result<()> {
        let ticks = || {
            self.members
                .iter()
                .map(Server::cpu_ticks)
                .sum::<Result<u64>>()
        };
        let deadline = Instant::now() + IDLE_TIMEOUT;
        loop {
            let before = ticks()?;
            std::thread::sleep(IDLE_INTERVAL);
            if ticks()? == before || Instant::now() > deadline {
                return Ok(());
            }
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.members.clear();
        for id in 1..=self.addresses.len() {
            // The next run deletes what remains.
            let _ = remove(&self.dir.join(format!("{id}/data")));
        }
    }
}

fn spawn_minimal(flags: &str, dir: &Path, ports: &[u16]) -> Result<Server> {
    let data = dir.join("data");
    std::fs::create_dir_all(&data)?;
    let mut command = Command::new(example("limit"));
    command.args(flags.split_whitespace()).arg(data);
    command.args(ports.iter().map(u16::to_string));
    Server::spawn_command(command, dir, ports[0])
}

fn spawn_zookeeper(
    kind: Kind,
    dir: &Path,
    id: usize,
    ports: &[u16],
    java: &[&str],
    tls: Option<&Identity>,
) -> Result<Server> {
    let mut lines = tls.map(Identity::settings).unwrap_or_default();
    if ports.len() > 3 {
        std::fs::create_dir_all(dir.join("data"))?;
        std::fs::write(dir.join("data/myid"), id.to_string())?;
        lines.extend(["initLimit=10", "syncLimit=5"].map(String::from));
        for (ports, id) in ports.chunks(3).zip(1..) {
            lines.push(format!("server.{id}=127.0.0.1:{}:{}", ports[1], ports[2]));
        }
    }
    let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
    let settings = Settings {
        lines: &lines,
        java,
    };
    Server::spawn(kind, dir, settings, ports[3 * (id - 1)])
}

fn spawn_etcd(dir: &Path, id: usize, ports: &[u16]) -> Result<Server> {
    let url = |port: u16| format!("http://127.0.0.1:{port}");
    let peer = |(ports, id): (&[u16], usize)| format!("m{id}={}", url(ports[1]));
    let peers: Vec<String> = ports.chunks(3).zip(1..).map(peer).collect();
    let own = &ports[3 * (id - 1)..];
    let mut command = Command::new(etcd()?);
    command.args(["--name", &format!("m{id}")]);
    command.arg("--data-dir").arg(dir.join("data"));
    command.args(["--listen-client-urls", &url(own[0])]);
    command.args(["--advertise-client-urls", &url(own[0])]);
    command.args(["--listen-peer-urls", &url(own[1])]);
    command.args(["--initial-advertise-peer-urls", &url(own[1])]);
    // Otherwise it logs each request that takes over 100 ms.
    command.args(["--log-level", "error"]);
    command.args(["--initial-cluster", &peers.join(",")]);
    Server::spawn_command(command, dir, own[0])
}

fn http_get(server: &Server, path: &str) -> Result<String> {
    let mut stream = TcpStream::connect(&server.address)?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

/// Returns the etcd binary: `$BENCH_ETCD`, or one that is installed on first use. Debian's is newer than conda-forge's.
pub(crate) fn etcd() -> Result<PathBuf> {
    if let Some(binary) = std::env::var_os("BENCH_ETCD") {
        return Ok(binary.into());
    }
    let prefix = target().join("bench/etcd");
    let binary = prefix.join("bin/etcd");
    let mut from_debian = Command::new(repo().join("xtask/src/bench/install-etcd"));
    if !binary.exists() && succeed(from_debian.arg(&prefix)).is_err() {
        remove(&prefix)?;
        let install = || {
            tools::provide("micromamba").map_err(anyhow::Error::msg)?;
            let mut command = Command::new("micromamba");
            command.args("create -y -q --override-channels -c conda-forge etcd -p".split(' '));
            succeed(command.arg(&prefix))
        };
        install().context("cannot install etcd; set BENCH_ETCD to an etcd binary")?;
    }
    Ok(binary)
}
