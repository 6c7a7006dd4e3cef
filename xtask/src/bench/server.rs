//! Runs Zooid, Apache ZooKeeper or the echo server with a common configuration, and measures its startup time, memory
//! and CPU time.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use zooid_ports::PortReservation;

use super::{JAVA_RELEASE, example, interop_out, prebuilt, succeed};
use crate::zooid;

/// The server implementation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Zooid,
    Java,
    /// The Zooid binary that `$BENCH_BASELINE` names. Its results are never published.
    Baseline,
}

impl Kind {
    pub(crate) fn compared() -> impl Iterator<Item = Kind> {
        [Kind::Zooid, Kind::Baseline, Kind::Java]
            .into_iter()
            .filter(|kind| kind.is_available())
    }

    pub(crate) fn is_available(self) -> bool {
        self != Kind::Baseline || prebuilt("baseline").is_some()
    }

    pub(crate) fn column(self) -> &'static str {
        match self {
            Kind::Zooid => "Zooid",
            Kind::Java => "ZooKeeper",
            Kind::Baseline => "baseline",
        }
    }

    pub(crate) fn zooid_binary(self) -> PathBuf {
        prebuilt("baseline")
            .filter(|_| self == Kind::Baseline)
            .unwrap_or_else(zooid)
    }
}

/// The startup timeout, sized for five million nodes in Java.
const START: Duration = Duration::from_secs(300);

/// How long to wait for a starting server's reply before retrying. Java accepts connections before it serves, and never
/// answers some of them.
const UNANSWERED: Duration = Duration::from_millis(100);

/// The shortest interval between attempts to reach a starting server.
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
                let mut command = Command::new(kind.zooid_binary());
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
            // Frequent polls would slow a long startup. This overstates it by at most 1%.
            std::thread::sleep(STEP.max(self.spawned.elapsed() / 100));
        }
        self.start = self.spawned.elapsed();
        Ok(())
    }

    /// Whether Zooid or Java serves clients.
    pub(crate) fn is_serving(&self) -> bool {
        let answer = self.word_within("srvr", UNANSWERED);
        answer.is_ok_and(|answer| answer.contains("version:"))
    }

    pub(crate) fn start_echo() -> Result<Server> {
        let mut child = Command::new(example("echo"))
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

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The user and system CPU time of all threads, in clock ticks.
    pub(crate) fn cpu_ticks(&self) -> Result<u64> {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.pid()))?;
        let (_, fields) = stat.rsplit_once(") ").context("no process name")?;
        let times = fields.split(' ').skip(11).take(2);
        Ok(times.map(str::parse::<u64>).sum::<Result<_, _>>()?)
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
        self.signal("TERM")?;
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

pub(crate) fn java_class_path() -> String {
    let library = interop_out().join("oracle").join(JAVA_RELEASE).join("lib");
    format!("{0}:{0}/*", library.display())
}

fn java(flags: &[&str]) -> Command {
    let mut command = Command::new("java");
    command
        .args(flags)
        .arg("-Dzookeeper.admin.enableServer=false")
        .arg("-cp")
        .arg(java_class_path())
        .arg("org.apache.zookeeper.server.quorum.QuorumPeerMain");
    command
}
