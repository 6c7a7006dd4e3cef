//! A standalone server with an HTTP port, and commands that run against it.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use serde_json::Value;
use zooid_client::{Client, CreateMode, Options, acl};

use crate::server::{Server, WAIT_TIMEOUT, zooid};

pub(crate) struct Fixture {
    /// Dropped first, so that the server is gone before its directory.
    server: Option<Server>,
    dir: tempfile::TempDir,
    pub(crate) clients: SocketAddr,
    pub(crate) http: SocketAddr,
}

/// The result of a command.
#[derive(Debug)]
pub(crate) struct Output {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Output {
    /// Parses the JSON lines of a successful command.
    pub(crate) fn json(&self) -> Vec<Value> {
        assert_eq!(self.code, Some(0), "{self:?}");
        self.stdout
            .lines()
            .map(|line| serde_json::from_str(line).expect(line))
            .collect()
    }
}

impl Fixture {
    /// Each test passes its own `host`, which selects its loopback address.
    pub(crate) fn new(host: u8) -> Fixture {
        let [clients, http] =
            zooid_ports::free_ports().map(|port| ([127, 0, 9, host], port).into());
        let dir = tempfile::tempdir().expect("a temporary directory");
        Fixture {
            server: None,
            dir,
            clients,
            http,
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Starts the server on the directory `data`, after killing a running one. Each start opens a new log file.
    pub(crate) fn start(&mut self, settings: &str) {
        self.stop();
        let (ip, clients, http) = (self.http.ip(), self.clients.port(), self.http.port());
        let config = format!(
            "dataDir=data\nclientPortAddress={ip}\nclientPort={clients}\nadmin.serverAddress={ip}\n\
             admin.serverPort={http}\napi.access=all\nforceSync=no\npreAllocSize=64\n{settings}\n"
        );
        fs::write(self.path("zoo.cfg"), config).expect("a writable directory");
        let mut server = Server::launch(
            zooid()
                .current_dir(self.dir.path())
                .env("ZOOCFGDIR", self.dir.path()),
        );
        server.await_clients();
        server.wait_for("Started AdminServer");
        self.server = Some(server);
    }

    /// Waits for the snapshot that the server writes in the background after its start.
    pub(crate) fn await_snapshot(&mut self) {
        let server = self.server.as_mut().expect("the server runs");
        if !server.said.contains("snapshot written") {
            server.wait_for("snapshot written");
        }
    }

    pub(crate) fn stop(&mut self) {
        self.server = None;
    }

    pub(crate) async fn client(&self) -> Client {
        let options = Options {
            patience: WAIT_TIMEOUT,
            ..Options::default()
        };
        Client::connect(&self.clients.to_string(), options)
            .await
            .expect("the server runs")
    }

    /// Runs a command line in the fixture's directory.
    pub(crate) fn run(&self, line: &str) -> Output {
        self.run_in(self.dir.path(), line)
    }

    /// Runs a command line in a directory without the server's files, which has its own contexts.
    pub(crate) fn run_remotely(&self, line: &str) -> Output {
        let workstation = self.path("workstation");
        fs::create_dir_all(&workstation).expect("a writable directory");
        self.run_in(&workstation, line)
    }

    fn run_in(&self, dir: &Path, line: &str) -> Output {
        let mut command = zooid();
        command
            .current_dir(dir)
            .env("XDG_CONFIG_HOME", dir)
            .args(line.split(' '))
            .stdin(Stdio::null());
        let output = command.output().expect("the binary starts");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Output {
            code: output.status.code(),
            stdout: text(&output.stdout),
            stderr: text(&output.stderr),
        }
    }

    pub(crate) fn changes(&self, options: &str) -> Output {
        self.run(&format!(
            "changes --server {} --json --no-follow {options}",
            self.http
        ))
    }

    /// Sends a request. HTTP/1.0 keeps the response free of chunk headers.
    pub(crate) fn request(&self, target: &str) -> TcpStream {
        let mut socket = TcpStream::connect(self.http).expect("the HTTP port is open");
        socket
            .set_read_timeout(Some(WAIT_TIMEOUT))
            .expect("a valid timeout");
        write!(
            socket,
            "GET {target} HTTP/1.0\r\nHost: {}\r\n\r\n",
            self.http
        )
        .expect("the server reads");
        socket
    }

    /// Returns the status of a response, without waiting for the end of a stream.
    pub(crate) fn status(&self, target: &str) -> u16 {
        let mut start = [0; b"HTTP/1.0 200".len()];
        self.request(target)
            .read_exact(&mut start)
            .expect("a response");
        String::from_utf8_lossy(&start[9..])
            .parse()
            .expect("a status")
    }

    pub(crate) fn get(&self, target: &str) -> Value {
        let mut response = String::new();
        self.request(target)
            .read_to_string(&mut response)
            .expect("a response");
        let (_, body) = response.split_once("\r\n\r\n").expect("a body");
        serde_json::from_str(body).expect(&response)
    }

    /// Waits until the backup has a snapshot and covers a transaction. This needs no decryption key.
    pub(crate) fn await_backup(&self, zxid: i64) {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let objects = objects(self.path("backup"));
            let name = |path: &PathBuf| {
                path.file_name()
                    .unwrap_or_default()
                    .to_string_lossy()
                    .into_owned()
            };
            let has_snapshot = objects
                .iter()
                .any(|path| name(path).starts_with("snapshot.") && !name(path).contains('#'));
            if has_snapshot
                && objects.iter().filter_map(|path| checkpoint(path)).max() >= Some(zxid)
            {
                return;
            }
            assert!(Instant::now() < deadline, "{zxid:#x} is not backed up");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Lists the server's files whose names start with a prefix, oldest first.
    pub(crate) fn files(&self, prefix: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.path("data/version-2")).expect("a data directory");
        let files = entries.filter_map(|entry| {
            let entry = entry.expect("a readable directory");
            let zxid =
                i64::from_str_radix(entry.file_name().to_str()?.strip_prefix(prefix)?, 16).ok()?;
            Some((zxid, entry.path()))
        });
        let mut files: Vec<(i64, PathBuf)> = files.collect();
        files.sort();
        files.into_iter().map(|(_, path)| path).collect()
    }

    /// Removes all but the newest snapshot and log file, once the backup covers `zxid`. An archiver that has not
    /// resumed needs the older log to recognise its timeline.
    pub(crate) fn purge(&self, zxid: i64) {
        self.await_backup(zxid);
        for prefix in ["log.", "snapshot."] {
            for file in self.files(prefix).iter().rev().skip(1) {
                fs::remove_file(file).expect("the file exists");
            }
        }
    }
}

fn objects(path: PathBuf) -> Vec<PathBuf> {
    match fs::read_dir(&path) {
        Ok(entries) => entries
            .flatten()
            .flat_map(|entry| objects(entry.path()))
            .collect(),
        Err(_) => vec![path],
    }
}

fn checkpoint(path: &Path) -> Option<i64> {
    let is_checkpoint = path.iter().any(|part| part == "checkpoints-2");
    let bytes = is_checkpoint.then(|| fs::read(path).ok())??;
    let mark: Value = serde_json::from_slice(&bytes).ok()?;
    zooid_model::id::parse_id(mark["zxid"].as_str()?)
}

/// Creates a node with the open ACL, and returns its zxid.
pub(crate) async fn create(client: &Client, path: &str, data: &str, mode: CreateMode) -> i64 {
    let created = client.create2(path, data, &acl::open(), mode).await;
    created.unwrap_or_else(|error| panic!("{error}")).1.czxid
}

pub(crate) fn text<'v>(value: &'v Value, key: &str) -> &'v str {
    value[key]
        .as_str()
        .unwrap_or_else(|| panic!("no {key} in {value}"))
}

pub(crate) fn items(value: &Value) -> &[Value] {
    value
        .as_array()
        .unwrap_or_else(|| panic!("{value} is not an array"))
}
