//! Starts standalone servers with an HTTP port, and links between them.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::restore::servers::{Server, run, zooid};
use crate::server::WAIT_TIMEOUT;

/// The option that authenticates as the super user of every site.
pub(crate) const AS_SUPER: &str = "--auth digest:super:secret";
/// The setting that defines that user.
pub(crate) const SUPER_DIGEST: &str =
    "DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=";
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Runs `zooid` with the arguments in `line`, which are separated by spaces.
pub(crate) fn command(line: &str) -> (Option<i32>, String) {
    run(zooid().args(line.split_whitespace()))
}

/// Runs the first command that a message quotes, followed by the options `connection`.
pub(crate) fn run_quoted(said: &str, connection: &str) -> (Option<i32>, String) {
    let (_, rest) = said.split_once("`zooid ").expect(said);
    let (line, _) = rest.split_once('`').expect(said);
    command(&format!("{line} {connection}"))
}

/// A standalone server that keeps its ports across restarts.
pub(crate) struct Site {
    pub(crate) data: PathBuf,
    pub(crate) http_port: u16,
    config: PathBuf,
}

impl Site {
    pub(crate) fn new(dir: &Path, name: &str) -> Site {
        let [client_port, http_port] = zooid_ports::free_ports();
        let (data, config) = (dir.join(name), dir.join(format!("{name}.cfg")));
        let settings = format!(
            "dataDir={}\nclientPort={client_port}\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={http_port}\n\
             admin.rateLimiterIntervalInMS=1\n{SUPER_DIGEST}\n",
            data.display()
        );
        fs::write(&config, settings).expect("writable");
        Site {
            data,
            http_port,
            config,
        }
    }

    pub(crate) fn http(&self) -> String {
        format!("127.0.0.1:{}", self.http_port)
    }

    pub(crate) fn start(&self) -> Server {
        let mut server = Server::launch(zooid().args(["serve", "-c"]).arg(&self.config));
        server.await_clients();
        let started = Instant::now();
        while TcpStream::connect(self.http()).is_err() {
            assert!(started.elapsed() < WAIT_TIMEOUT, "no HTTP port");
            std::thread::sleep(POLL_INTERVAL);
        }
        server
    }
}

/// The link `standby` for `/app`.
pub(crate) struct Link(Server);

impl Link {
    fn launch(from: &str, to: &Server, options: &str) -> Server {
        let to = to.address();
        let line = format!("link run --name standby --map /app --from {from} --to {to} {options}");
        Server::launch(zooid().args(line.split_whitespace()))
    }

    /// Starts the link, and waits until it has completed a full sync.
    pub(crate) fn synced(from: &str, to: &Server, options: &str) -> Link {
        let mut process = Link::launch(from, to, options);
        process.wait_for("full sync complete");
        Link(process)
    }

    /// Starts the link, and waits until it resumes from its checkpoint.
    pub(crate) fn resumed(from: &str, to: &Server, options: &str) -> Link {
        let mut process = Link::launch(from, to, options);
        process.wait_for("resuming from the checkpoint");
        Link(process)
    }

    /// Starts a link that must fail with `error`, and returns the rest of that line.
    pub(crate) fn refused(from: &str, to: &Server, options: &str, error: &str) -> String {
        Link(Link::launch(from, to, options)).await_failure(error)
    }

    /// Waits until the link logs `text`, and returns the rest of that line.
    pub(crate) fn await_log(&mut self, text: &str) -> String {
        self.0.wait_for(text)
    }

    /// Waits until the link fails with `error`, and returns the rest of that line.
    pub(crate) fn await_failure(mut self, error: &str) -> String {
        let rest = self.await_log(error);
        assert_eq!(self.0.child.wait().expect("it exits").code(), Some(1));
        rest
    }

    /// Stops the link cleanly, so that the next instance does not wait for its lock.
    pub(crate) fn stop(mut self) {
        kill_process(Pid::from_child(&self.0.child), Signal::TERM).expect("it runs");
        assert!(self.0.child.wait().expect("it exits").success());
    }
}
