//! Runs one or several members of Zooid, Apache ZooKeeper or etcd on loopback.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use zooid_ports::PortReservation;

use super::server::{Kind, Server, Settings};
use super::{JAVA_FLAGS, fresh, remove, succeed};
use crate::{target, tools};

/// A compared implementation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Product {
    Zooid,
    /// Zooid with `forceSync=no`, which shows the limit that the CPUs set.
    ZooidUnsynced,
    /// One echo server with a synced log per member, which shows the limit that sockets and disk set together.
    DurableEcho,
    Java,
    Etcd,
}

/// Running members, killed on drop.
pub(crate) struct Cluster {
    product: Product,
    members: Vec<Server>,
    dir: PathBuf,
    _ports: Vec<PortReservation>,
}

impl Cluster {
    /// Starts `size` members with empty data directories, and waits until all of them serve.
    pub(crate) fn start(product: Product, size: usize) -> Result<Cluster> {
        let dir = fresh("cluster")?;
        if product == Product::DurableEcho {
            let members = vec![Server::start_echo(Some((&dir, size)))?];
            return Ok(Cluster {
                product,
                members,
                dir,
                _ports: Vec::new(),
            });
        }
        // Each member uses one port for clients and two for its peers.
        let reserved: Vec<_> = (0..3 * size).map(|_| PortReservation::take()).collect();
        let ports: Vec<u16> = reserved.iter().map(|port| port.number).collect();
        let mut members = Vec::new();
        for id in 1..=size {
            let dir = dir.join(id.to_string());
            members.push(match product {
                Product::Etcd => spawn_etcd(&dir, id, &ports)?,
                _ => spawn_zookeeper(product, &dir, id, &ports)?,
            });
        }
        for member in &mut members {
            member.wait_until(|member| match product {
                Product::Etcd => {
                    http_get(member, "/health").is_ok_and(|it| it.contains("\"true\""))
                }
                _ => member.is_serving(),
            })?;
        }
        Ok(Cluster {
            product,
            members,
            dir,
            _ports: reserved,
        })
    }

    /// The client addresses of all members, separated by commas.
    pub(crate) fn addresses(&self) -> String {
        let addresses: Vec<&str> = self.members.iter().map(|it| it.address.as_str()).collect();
        addresses.join(",")
    }

    /// The client address of a follower, or of the only member.
    pub(crate) fn follower(&self) -> Result<String> {
        if let [member] = &self.members[..] {
            return Ok(member.address.clone());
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

    /// Kills the members and deletes their data.
    pub(crate) fn remove(self) -> Result<()> {
        drop(self.members);
        remove(&self.dir)
    }
}

fn spawn_zookeeper(product: Product, dir: &Path, id: usize, ports: &[u16]) -> Result<Server> {
    let kind = match product {
        Product::Java => Kind::Java,
        _ => Kind::Zooid,
    };
    let mut lines = Vec::new();
    if product == Product::ZooidUnsynced {
        lines.push("forceSync=no".to_owned());
    }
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
        java: JAVA_FLAGS,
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

/// Returns the etcd binary: `$BENCH_ETCD`, or conda-forge's, which is installed on first use.
pub(crate) fn etcd() -> Result<PathBuf> {
    if let Some(binary) = std::env::var_os("BENCH_ETCD") {
        return Ok(binary.into());
    }
    let prefix = target().join("bench-etcd");
    let binary = prefix.join("bin/etcd");
    if !binary.exists() {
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
