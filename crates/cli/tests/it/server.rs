//! Runs the binary as a server for tests.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

/// The timeout for every wait in the tests.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a command for the binary, without the environment variables that configure it.
pub(crate) fn zooid() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_zooid"));
    let others = ["ZOOCFGDIR", "ZOOCFG", "ZOOID_LOG"];
    let others = others.iter().chain(&zooid_options::VARIABLES);
    for name in zooid_config::SCRIPT_VARIABLES.iter().chain(others) {
        command.env_remove(name);
    }
    // Hides the developer's contexts.
    command.env("XDG_CONFIG_HOME", "/nonexistent");
    command
}

/// A running server; it is killed when it is dropped.
pub(crate) struct Server {
    pub(crate) child: Child,
    pub(crate) lines: Receiver<String>,
    /// The log lines that have been consumed so far.
    pub(crate) said: String,
    pub(crate) port: u16,
}

impl Server {
    /// Starts the binary.
    pub(crate) fn launch(command: &mut Command) -> Server {
        let mut child = command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the binary starts");
        let stderr = child.stderr.take().expect("it is piped");
        let (line, lines) = channel();
        std::thread::spawn(move || {
            for text in BufReader::new(stderr).lines().map_while(Result::ok) {
                if line.send(text).is_err() {
                    break;
                }
            }
        });
        Server {
            child,
            lines,
            said: String::new(),
            port: 0,
        }
    }

    /// Waits until the server accepts clients.
    pub(crate) fn await_clients(&mut self) {
        let address = self.wait_for("serving clients address=");
        let port = address
            .split_whitespace()
            .next()
            .and_then(|word| word.rsplit(':').next());
        self.port = port.and_then(|port| port.parse().ok()).expect("a port");
    }

    /// Waits for a log line that contains `text`, and returns the rest of that line.
    pub(crate) fn wait_for(&mut self, text: &str) -> String {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let line = self.lines.recv_timeout(left);
            let line = line.unwrap_or_else(|error| {
                // Reports keep only the start of a message, so the last line comes first.
                let last = self.said.lines().last().unwrap_or_default();
                panic!("no {text:?} ({error}) after {last:?} in:\n{}", self.said)
            });
            self.said.push_str(&line);
            self.said.push('\n');
            if let Some((_, behind)) = line.split_once(text) {
                return behind.to_owned();
            }
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
