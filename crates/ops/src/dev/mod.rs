//! Runs a temporary three-member ensemble on loopback, as child processes.

mod settings;

use std::fs::{self, File, Permissions};
use std::io;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use tempfile::TempDir;
use zooid_probe::{DEFAULT_TIMEOUT, four_letter_word};

use crate::init::{self, ADMIN_FILE, CLIENT_PORT, ELECTION_PORT, HTTP_PORT, QUORUM_PORT};
use settings::DevSettings;

const MEMBERS: u16 = 3;
const HOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// The only variables that members inherit. Others, such as `JVMFLAGS`, may hold the settings of a real server.
const INHERITED_VARIABLES: [&str; 3] = ["PATH", "TZ", "LD_LIBRARY_PATH"];

/// A running ensemble. Dropping it kills the members and deletes their files.
pub struct DevEnsemble {
    // Fields are dropped in this order: no member may write to a directory that is being deleted.
    members: Vec<DevMember>,
    dir: TempDir,
    _ports: ReservedPorts,
}

/// One member and its latest process.
pub struct DevMember {
    /// The server ID.
    pub id: usize,
    /// The client address.
    pub address: String,
    /// The address of the HTTP port.
    pub http_address: String,
    command: Command,
    log: PathBuf,
    process: Child,
    exited_at: Option<Instant>,
}

impl DevEnsemble {
    /// Writes the files and starts the members, on consecutive client ports from `first_port` or on any free ones.
    /// `server` returns a command that accepts `--config` and calls [`exit_with_parent`].
    /// `settings` replace the defaults, and `warn` gets the warnings about them.
    ///
    /// # Errors
    /// A requested port is in use, or a file or process cannot be created.
    pub fn start(
        first_port: Option<u16>,
        settings: &[(String, String)],
        warn: impl Fn(&str),
        server: impl Fn() -> Command,
    ) -> Result<DevEnsemble> {
        let settings = DevSettings::new(settings)?;
        let mut ports = ReservedPorts::default();
        let clients = match first_port {
            Some(first) => ports.exactly(first)?,
            None => ports.at_or_above(CLIENT_PORT)?,
        };
        let quorum = ports.at_or_above(QUORUM_PORT)?;
        let election = ports.at_or_above(ELECTION_PORT)?;
        let http = ports.at_or_above(HTTP_PORT)?;
        let dir = tempfile::Builder::new()
            .prefix("zooid-dev-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir()
            .context("cannot create a temporary directory: check TMPDIR")?;
        let mut common = init::create_administrator(dir.path())?;
        for (index, client) in clients.iter().enumerate() {
            let (id, quorum, election) = (index + 1, quorum[index], election[index]);
            common += &format!("server.{id}={HOST}:{quorum}:{election};{HOST}:{client}\n");
        }
        let mut members = Vec::new();
        for (id, (client, http)) in (1..).zip(clients.into_iter().zip(http)) {
            let own = dir.path().join(id.to_string());
            let (conf, log) = (own.join("conf"), own.join("server.log"));
            let lines = format!("{common}admin.serverAddress={HOST}\nadmin.serverPort={http}\n");
            init::write_member(&own, id, &conf, &own.join("data"), &lines)?;
            let config = conf.join("zoo.cfg");
            settings.write(&config)?;
            if members.is_empty() {
                settings.check(&config)?.iter().for_each(|it| warn(it));
            }
            let mut command = member_command(server(), &config, &log)?;
            command.args(settings.arguments());
            members.push(DevMember {
                id,
                address: format!("{HOST}:{client}"),
                http_address: format!("{HOST}:{http}"),
                process: command.spawn().context("cannot start a member")?,
                command,
                log,
                exited_at: None,
            });
        }
        Ok(DevEnsemble {
            members,
            dir,
            _ports: ports,
        })
    }

    /// Waits until every member serves clients.
    ///
    /// # Errors
    /// A member has exited, or does not serve in time.
    pub async fn wait_ready(&mut self) -> Result<()> {
        let started = Instant::now();
        loop {
            let mut is_ready = true;
            for member in &mut self.members {
                let id = member.id;
                if let Some(status) = member.process.try_wait()? {
                    bail!(
                        "server.{id} did not start ({status}): {}",
                        member.last_log_line()
                    );
                }
                let answer = four_letter_word(&member.address, "srvr", None, DEFAULT_TIMEOUT).await;
                is_ready &= answer.is_ok_and(|answer| zooid_health::srvr_mode(&answer).is_some());
                ensure!(
                    is_ready || started.elapsed() < START_TIMEOUT,
                    "server.{id} does not serve after {START_TIMEOUT:?}: {}",
                    member.last_log_line()
                );
            }
            if is_ready {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Restarts each member `delay` after it exits, until the future is dropped. `report` gets the status of each exit,
    /// and `None` for each restart.
    ///
    /// # Errors
    /// A process cannot be created.
    pub async fn supervise(
        &mut self,
        delay: Duration,
        report: impl Fn(&DevMember, Option<ExitStatus>),
    ) -> Result<()> {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            for member in &mut self.members {
                match (member.process.try_wait()?, member.exited_at) {
                    (Some(status), None) => {
                        member.exited_at = Some(Instant::now());
                        report(member, Some(status));
                    }
                    (_, Some(exit)) if exit.elapsed() >= delay => {
                        member.process =
                            member.command.spawn().context("cannot restart a member")?;
                        member.exited_at = None;
                        report(member, None);
                    }
                    _ => {}
                }
            }
        }
    }

    /// Returns the members, ordered by ID.
    pub fn members(&self) -> &[DevMember] {
        &self.members
    }

    /// Returns the directory that has a subdirectory for each server ID.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the file with the administrator's secret.
    pub fn admin_file(&self) -> PathBuf {
        self.dir().join(ADMIN_FILE)
    }
}

impl DevMember {
    /// Returns the process ID.
    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Returns the last line of the log, which gives the reason after a failure.
    pub fn last_log_line(&self) -> String {
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        log.lines().last().unwrap_or("its log is empty").to_owned()
    }
}

impl Drop for DevMember {
    fn drop(&mut self) {
        // The data is about to be deleted, so a clean shutdown would gain nothing.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn member_command(mut command: Command, config: &Path, log: &Path) -> io::Result<Command> {
    let log = File::options().create(true).append(true).open(log)?;
    let inherited = INHERITED_VARIABLES.map(|name| Some((name, std::env::var_os(name)?)));
    command
        .arg("--config")
        .arg(config)
        .env_clear()
        .envs(inherited.into_iter().flatten())
        .stdin(Stdio::piped())
        .stdout(log.try_clone()?)
        .stderr(log)
        // Ctrl-C reaches only the parent, which would otherwise report the members' exits.
        .process_group(0);
    Ok(command)
}

/// Ends this member when its standard input closes. Only the parent holds that pipe, so this works after SIGKILL too.
pub fn exit_with_parent() {
    std::thread::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        std::process::exit(1);
    });
}

/// Holds the UDP twin of each chosen TCP port, so that a second ensemble skips it while no member listens there.
#[derive(Default)]
struct ReservedPorts(Vec<UdpSocket>);

impl ReservedPorts {
    fn exactly(&mut self, first: u16) -> Result<Vec<u16>> {
        let last = first
            .checked_add(MEMBERS - 1)
            .context("the first port is too high")?;
        for port in first..=last {
            self.reserve(port).with_context(|| {
                format!("cannot use port {port}; omit --port to use any free ports")
            })?;
        }
        Ok((first..=last).collect())
    }

    fn at_or_above(&mut self, first: u16) -> Result<Vec<u16>> {
        let free = (first..=u16::MAX).filter(|port| self.reserve(*port).is_ok());
        let ports: Vec<u16> = free.take(MEMBERS.into()).collect();
        ensure!(
            ports.len() == usize::from(MEMBERS),
            "cannot listen on any port of {HOST}"
        );
        Ok(ports)
    }

    fn reserve(&mut self, port: u16) -> io::Result<()> {
        let reservation = UdpSocket::bind((HOST, port))?;
        TcpListener::bind((HOST, port))?;
        // BSD systems allow the first bind beside another server's wildcard socket, whose local clients we would take.
        TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))?;
        self.0.push(reservation);
        Ok(())
    }
}
