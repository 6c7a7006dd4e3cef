//! Runs Zooid, Apache ZooKeeper or the echo server with a common configuration, and measures its startup time, memory
//! and CPU time.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use zooid_ports::PortReservation;

use super::{example, succeed};
use crate::{target, zooid};

/// The server implementation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Zooid,
    Java,
    /// Only parses frames, which gives an upper bound on performance.
    Echo,
}

impl Kind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::Zooid => "zooid",
            Kind::Java => "java",
            Kind::Echo => "echo",
        }
    }
}

/// The startup timeout, sized for five million nodes in Java.
const START: Duration = Duration::from_secs(300);

/// How long to wait for a starting server's reply before retrying. Java accepts connections before it serves, and never
/// answers some of them.
const UNANSWERED: Duration = Duration::from_millis(100);

/// The interval between attempts to reach a starting server.
const STEP: Duration = Duration::from_millis(1);

/// Settings common to all servers. Sessions survive pauses on a saturated machine, and the backlog absorbs a connection
/// storm, which Java's default of 50 would not.
const CONFIGURATION: &str = "tickTime=2000
4lw.commands.whitelist=*
admin.enableServer=false
maxClientCnxns=0
maxSessionTimeout=600000
clientPortListenBacklog=4096
";

/// The startup options of a server.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Settings<'a> {
    /// Additional `zoo.cfg` lines.
    pub(crate) lines: &'a [&'a str],
    /// JVM options.
    pub(crate) java: &'a [&'a str],
}

/// A running server, killed on drop.
pub(crate) struct Server {
    child: Child,
    pub(crate) address: String,
    /// The time from process start to the first reply.
    pub(crate) start: Duration,
    spawned: Instant,
    /// The directory with the server's log.
    dir: PathBuf,
}

impl Server {
    /// Starts a server in a directory, reusing its `data` subdirectory if present.
    pub(crate) fn start(kind: Kind, dir: &Path, settings: Settings<'_>) -> Result<Server> {
        if kind == Kind::Echo {
            return Server::start_echo(None);
        }
        // The reservation is needed only until the server listens.
        let port = PortReservation::take();
        let mut server = Server::spawn(kind, dir, settings, port.number)?;
        server.wait_until(Server::is_serving)?;
        Ok(server)
    }

    /// Starts Zooid or Java without waiting for it to serve.
    pub(crate) fn spawn(
        kind: Kind,
        dir: &Path,
        settings: Settings<'_>,
        port: u16,
    ) -> Result<Server> {
        std::fs::create_dir_all(dir)?;
        let file = dir.join("zoo.cfg");
        let mut text = format!(
            "dataDir={}\nclientPort={port}\n{CONFIGURATION}",
            dir.join("data").display()
        );
        for line in settings.lines {
            text.push_str(line);
            text.push('\n');
        }
        std::fs::write(&file, text)?;
        let mut command = match kind {
            Kind::Java => java(settings.java),
            _ => {
                let mut command = Command::new(zooid());
                command.args(["serve", "--config"]);
                command
            }
        };
        command.arg(&file);
        Server::spawn_command(command, dir, port)
    }

    /// Starts a server that will listen on `port`, with its output in `dir`.
    pub(crate) fn spawn_command(mut command: Command, dir: &Path, port: u16) -> Result<Server> {
        std::fs::create_dir_all(dir)?;
        let log = std::fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(dir.join("server.log"))?;
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        let spawned = Instant::now();
        let child = command
            .spawn()
            .with_context(|| format!("cannot start {:?}", command.get_program()))?;
        Ok(Server {
            child,
            address: format!("127.0.0.1:{port}"),
            start: Duration::ZERO,
            spawned,
            dir: dir.to_owned(),
        })
    }

    /// Waits until the server is ready, and records its startup time.
    pub(crate) fn wait_until(&mut self, is_ready: impl Fn(&Server) -> bool) -> Result<()> {
        while !is_ready(self) {
            if let Some(status) = self.child.try_wait()? {
                bail!("the server in {} exited with {status}", self.dir.display());
            }
            if self.spawned.elapsed() > START {
                bail!("the server in {} is not responding", self.dir.display());
            }
            std::thread::sleep(STEP);
        }
        self.start = self.spawned.elapsed();
        Ok(())
    }

    /// Whether Zooid or Java serves clients.
    pub(crate) fn is_serving(&self) -> bool {
        let answer = self.word_within("srvr", UNANSWERED);
        answer.is_ok_and(|answer| answer.contains("version:"))
    }

    /// Starts the echo server. `log` is the directory and the number of replicas, if it must sync writes.
    pub(crate) fn start_echo(log: Option<(&Path, usize)>) -> Result<Server> {
        let mut command = Command::new(example("echo"));
        if let Some((dir, replicas)) = log {
            command.arg("100").arg(dir).arg(replicas.to_string());
        }
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start the echo server")?;
        let mut address = String::new();
        BufReader::new(child.stdout.take().context("no stdout")?).read_line(&mut address)?;
        Ok(Server {
            child,
            address: address.trim().to_owned(),
            start: Duration::ZERO,
            spawned: Instant::now(),
            dir: PathBuf::new(),
        })
    }

    /// Sends a four-letter word and returns the reply.
    pub(crate) fn word(&self, word: &str) -> Result<String> {
        self.word_within(word, Duration::from_secs(30))
    }

    fn word_within(&self, word: &str, timeout: Duration) -> Result<String> {
        let mut stream = TcpStream::connect(&self.address)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.write_all(word.as_bytes())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer)
    }

    /// Returns an `mntr` value, or 0 if it is absent. Java omits a metric until it has a value.
    pub(crate) fn metric(&self, name: &str) -> Result<f64> {
        let answer = self.word("mntr")?;
        let value = answer
            .lines()
            .filter_map(|line| line.split_once('\t'))
            .find(|(found, _)| *found == name);
        Ok(value.map_or(Ok(0.0), |(_, value)| value.trim().parse())?)
    }

    /// Resident memory, bytes.
    pub(crate) fn resident(&self) -> Result<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id()))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let words = line.context("no VmRSS")?;
        let kib: u64 = words.trim().trim_end_matches("kB").trim().parse()?;
        Ok(kib * 1024)
    }

    /// Sends a signal, such as `STOP`.
    pub(crate) fn signal(&self, name: &str) -> Result<()> {
        let pid = self.child.id().to_string();
        succeed(Command::new("kill").args(["-s", name, &pid]))
    }

    /// Stops the server gracefully and waits for it to exit.
    pub(crate) fn stop(mut self) -> Result<()> {
        // The echo server exits when its standard input closes.
        if self.child.stdin.take().is_none() {
            self.signal("TERM")?;
        }
        self.child.wait()?;
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn java(flags: &[&str]) -> Command {
    let library = target().join("interop/oracle/lib");
    let library = std::env::var_os("INTEROP_OUT")
        .map_or(library, |out| PathBuf::from(out).join("oracle/lib"));
    let mut command = Command::new("java");
    command
        .args(flags)
        .arg("-Dzookeeper.admin.enableServer=false")
        .arg("-cp")
        .arg(format!("{0}:{0}/*", library.display()))
        .arg("org.apache.zookeeper.server.quorum.QuorumPeerMain");
    command
}
