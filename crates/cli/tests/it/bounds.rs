//! The binary against hostile or unusual node contents: memory per request, conditional requests, and the tools.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use serde_json::{Value, json};
use socket2::{Domain, Socket, Type};

mod commands;
mod conditions;
mod memory;
mod operations;
mod text_files;
mod tools;
mod wrong_target;

use crate::server::{self, Server, WAIT_TIMEOUT};

/// `ulimit -d` of the server, KiB.
const MEMORY_CAP_KIB: usize = 512 << 10;

/// A server under a memory cap, with its HTTP port.
struct Fixture {
    server: Server,
    http: u16,
    dir: tempfile::TempDir,
}

struct Reply {
    status: u16,
    head: String,
    body: Vec<u8>,
}

impl Reply {
    fn json(&self) -> Value {
        serde_json::from_slice(&self.body).expect("the body is JSON")
    }

    fn etag(&self) -> String {
        let tag = self
            .head
            .lines()
            .find_map(|line| line.strip_prefix("etag: "));
        tag.expect("the reply has an ETag").to_owned()
    }
}

impl Fixture {
    fn start() -> Fixture {
        let dir = tempfile::tempdir().expect("a temporary directory");
        // A bound socket that does not listen keeps the port from others, and lets the server take it.
        let reserved = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
        reserved.set_reuse_address(true).expect("an option");
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        reserved.bind(&any.into()).expect("a free port");
        let address = reserved.local_addr().ok().and_then(|it| it.as_socket());
        let http = address.expect("an address").port();
        let config = format!(
            "dataDir=data\nclientPort=0\nclientPortAddress=127.0.0.1\nforceSync=no\n\
             admin.serverAddress=127.0.0.1\nadmin.serverPort={http}\n"
        );
        std::fs::write(dir.path().join("zoo.cfg"), config).expect("room for a file");
        let mut command = Command::new("sh");
        let script = format!("ulimit -d {MEMORY_CAP_KIB} && exec \"$0\" serve -c zoo.cfg");
        command.args(["-c", &script, env!("CARGO_BIN_EXE_zooid")]);
        let mut server = Server::launch(command.env_clear().current_dir(dir.path()));
        server.await_clients();
        if !server.said.contains("Started AdminServer") {
            server.wait_for("Started AdminServer");
        }
        Fixture { server, http, dir }
    }

    /// Sends `METHOD /target` with header lines and a body.
    fn ask(&self, request: &str, headers: &[&str], body: &str) -> Reply {
        let mut stream = TcpStream::connect(("127.0.0.1", self.http)).expect("it serves");
        stream
            .set_read_timeout(Some(WAIT_TIMEOUT))
            .expect("a timeout");
        let (port, length) = (self.http, body.len());
        let head =
            format!("{request} HTTP/1.0\r\nHost: 127.0.0.1:{port}\r\nContent-Length: {length}");
        let text = [&[&*head], headers, &["", body]].concat().join("\r\n");
        stream.write_all(text.as_bytes()).expect("it reads");
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes).expect("it answers");
        let end = bytes.windows(4).position(|four| four == b"\r\n\r\n");
        let body = bytes.split_off(end.expect("the server has answered") + 4);
        let head = String::from_utf8(bytes).expect("the head is text");
        let status = head[9..12].parse().expect("a status");
        Reply { status, head, body }
    }

    /// Creates nodes from their paths and data, in requests of less than 1 MB.
    fn create(&self, nodes: impl IntoIterator<Item = (String, String)>) {
        let (mut nodes, mut ops) = (nodes.into_iter().peekable(), String::new());
        while let Some((path, data)) = nodes.next() {
            ops += &format!(",{}", json!({ "op": "create", "path": path, "data": data }));
            if ops.len() > 100_000 || nodes.peek().is_none() {
                let reply = self.ask("POST /v1/multi", &[], &format!("[{}]", &ops[1..]));
                assert_eq!(reply.status, 200, "{}", reply.json());
                ops.clear();
            }
        }
    }

    fn create_empty(&self, paths: &[&str]) {
        self.create(paths.iter().map(|&path| (path.to_owned(), String::new())));
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.server.port)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// A command of the binary. `{}` in its words stands for the client address.
    fn tool(&self, words: &str) -> Command {
        let mut command = server::zooid();
        command.args(words.replace("{}", &self.address()).split(' '));
        command.env_remove("ZOOID_AUTH").stdin(Stdio::null());
        command.current_dir(self.dir.path());
        command
    }

    fn run(&self, words: &str) -> Output {
        self.tool(words).output().expect("the binary starts")
    }
}
