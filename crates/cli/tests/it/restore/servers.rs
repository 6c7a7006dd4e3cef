//! Starts loopback servers and runs commands for the restore tests.

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use zooid_client::{Client, Options};

use crate::server::WAIT_TIMEOUT;
pub(crate) use crate::server::{Server, zooid};

/// Runs a command to completion, and returns its exit code and its combined stdout and stderr.
pub(crate) fn run(command: &mut Command) -> (Option<i32>, String) {
    let ended = command.stdin(Stdio::null()).output();
    let Output {
        status,
        stdout,
        stderr,
    } = ended.expect("the binary starts");
    let said = [stdout, stderr].concat();
    (status.code(), String::from_utf8_lossy(&said).into_owned())
}

pub(crate) fn assert_says(said: &str, parts: &[&str]) {
    // Messages are wrapped at a width that depends on the temporary paths in them.
    let unwrapped = said.split_whitespace().collect::<Vec<_>>().join(" ");
    for part in parts {
        assert!(unwrapped.contains(part), "no {part:?} in:\n{said}");
    }
}

impl Server {
    /// Starts a standalone server on the data in `dir`.
    pub(crate) fn alone(dir: &Path, words: &[&str]) -> Server {
        let mut server = Server::launch(
            zooid()
                .args(["--client-port", "0", "--data-dir"])
                .arg(dir)
                .args(words),
        );
        server.await_clients();
        server
    }

    pub(crate) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub(crate) async fn client(&self) -> Client {
        connect(&self.address()).await
    }
}

pub(crate) async fn connect(addresses: &str) -> Client {
    let options = Options {
        patience: WAIT_TIMEOUT,
        ..Options::default()
    };
    let client = Client::connect(addresses, options).await;
    client.unwrap_or_else(|error| panic!("{addresses}: {error}"))
}

/// A copy of a data directory, without the lock.
pub(crate) fn copy(from: &Path, to: &Path) -> PathBuf {
    std::fs::create_dir_all(to).expect("room for a copy");
    for entry in std::fs::read_dir(from).expect("a directory") {
        let path = entry.expect("a readable directory").path();
        let target = to.join(path.file_name().expect("it has a name"));
        if path.is_dir() {
            copy(&path, &target);
        } else if !path.ends_with("zooid.lock") {
            std::fs::copy(&path, &target).expect("room for a copy");
        }
    }
    to.to_owned()
}
