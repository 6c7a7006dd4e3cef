//! Credentials, exports, terminal output, templates, DNS and link state.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::net::UdpSocket;
use std::os::unix::fs::PermissionsExt as _;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use super::*;

/// `ann:secret`.
const ANN: &str = "Authorization: Basic YW5uOnNlY3JldA==";

fn stdout(output: &Output) -> String {
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{said}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn credentials_come_from_an_option_a_file_or_the_environment() {
    let fixture = Fixture::start();
    let acl = r#"[{"scheme":"auth","id":"","permissions":"cdrwa"}]"#;
    let ops = format!(r#"[{{"op":"create","path":"/a","data":"private","acl":{acl}}}]"#);
    assert_eq!(fixture.ask("POST /v1/multi", &[ANN], &ops).status, 200);
    fs::write(fixture.file("t"), r#"{{ get("/a") }}"#).unwrap();
    fs::write(
        fixture.file("auth"),
        "digest:bob:x\r\n\ndigest:ann:secret\n",
    )
    .unwrap();
    let render = |options: &str, variable: &str| {
        let mut command = fixture.tool(&format!("config render t --server {{}}{options}"));
        command.env("ZOOID_AUTH", variable).output().unwrap()
    };
    assert_eq!(stdout(&render(" --auth digest:ann:secret", "")), "private");
    assert_eq!(stdout(&render(" --auth-file auth", "")), "private");
    assert_eq!(stdout(&render("", "digest:ann:secret")), "private");
    assert!(!render("", "").status.success());
    let overridden = render(" --auth digest:bob:x", "digest:ann:secret");
    assert!(!overridden.status.success());
    let said = String::from_utf8(render("", "hunter2").stderr).unwrap();
    assert!(
        said.contains("ZOOID_AUTH") && !said.contains("hunter2"),
        "{said}"
    );
    for command in ["backup", "dns", "du", "undo", "link run", "lock", "restore"] {
        let help = stdout(&fixture.run(&format!("{command} --help")));
        assert!(help.contains("--auth-file"), "{command}");
    }
}

#[test]
fn an_export_is_private() {
    let fixture = Fixture::start();
    fixture.create_empty(&["/a"]);
    for name in ["a.json", "a.tar"] {
        fs::write(fixture.file(&format!("{name}.part")), "left over").unwrap();
        stdout(&fixture.run(&format!("cli -server {{}} export /a {name}")));
        let mode = fs::metadata(fixture.file(name))
            .unwrap()
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o600, "{name}");
    }
}

#[test]
fn json_output_has_no_terminal_escapes() {
    let mut fixture = Fixture::start();
    let (text, name) = ("a\u{9b}2J", "b\u{202e}");
    fixture.create_empty(&["/g", "/zooid", "/zooid/links"]);
    let state = json!({ "from": text, "map": { "/a": text } }).to_string();
    fixture.create([
        (format!("/g/{name}"), text.to_owned()),
        (format!("/zooid/links/{name}"), state),
    ]);
    let check = |fixture: &Fixture, words: &str| {
        let mut child = fixture.tool(words).stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap())
            .lines()
            .map(Result::unwrap);
        let line = lines.find(|line| line.contains("202e") || line.contains(name));
        let _ = child.kill();
        child.wait().unwrap();
        let line = line.unwrap_or_else(|| panic!("{words} does not show the node"));
        assert!(!line.contains(['\u{9b}', '\u{202e}']), "{words}: {line:?}");
    };
    for words in [
        "members /g --json --server {}",
        "members /g --json --watch --server {}",
        &format!("watch /g/{name} --json --server {{}}"),
        "link status --json --to {}",
        "du {} --json",
        "txnlog --json data",
    ] {
        check(&fixture, words);
    }
    // A start writes a snapshot.
    kill_process(Pid::from_child(&fixture.server.child), Signal::TERM).unwrap();
    fixture.server.child.wait().unwrap();
    fixture.server = Server::launch(&mut fixture.tool("serve -c zoo.cfg"));
    fixture.server.await_clients();
    let mut snapshot = None;
    eventually("a snapshot has the nodes", || {
        let files = fs::read_dir(fixture.file("data/version-2")).unwrap();
        let mut names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
        snapshot = names.find(|name| name.starts_with("snapshot.") && name != "snapshot.0");
        snapshot.is_some()
    });
    for form in ["--json --data", "--ncdu"] {
        let name = snapshot.as_ref().unwrap();
        check(&fixture, &format!("snapshot {form} data/version-2/{name}"));
    }
}

fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "timed out until {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn a_template_reads_listed_and_unlisted_nodes_in_a_loop() {
    let fixture = Fixture::start();
    fixture.create_empty(&["/h", "/other"]);
    fixture.create((0..2000).map(|at| (format!("/h/{at}"), r#"{"n":1}"#.to_owned())));
    fixture.create((0..50).map(|at| (format!("/other/{at}"), "x".to_owned())));
    let template = r#"{% for n in children("/h") %}{{ json("/h/" ~ n).n + 1 }}{% endfor -%}
        {% for n in range(51) %}{{ get("/other/" ~ n, "-") }}{% endfor %}"#;
    fs::write(fixture.file("t"), template).unwrap();
    let text = stdout(&fixture.run("config render t --server {}"));
    assert_eq!(text, "2".repeat(2000) + &"x".repeat(50) + "-");
}

#[test]
fn a_long_template_loop_ends_on_sigterm() {
    let fixture = Fixture::start();
    let pipe = fixture.file("t");
    assert!(
        Command::new("mkfifo")
            .arg(&pipe)
            .status()
            .unwrap()
            .success()
    );
    let mut render = Server::launch(&mut fixture.tool("config render t --server {}"));
    // The write returns once the command reads its template, after it has installed its signal handlers.
    let template = "{% for a in range(99999) %}".repeat(3) + &"{% endfor %}".repeat(3);
    let writer = std::thread::spawn(move || fs::write(pipe, template));
    eventually("it reads its template", || writer.is_finished());
    kill_process(Pid::from_child(&render.child), Signal::TERM).unwrap();
    eventually("it has ended", || {
        render.child.try_wait().unwrap().is_some()
    });
}

/// The last byte of the one address that `web.test` has.
fn resolve(server: SocketAddr) -> u8 {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let question = b"\0\x01\0\0\0\x01\0\0\0\0\0\0\x03web\x04test\0\0\x01\0\x01";
    socket.send_to(question, server).unwrap();
    let mut answer = [0; 512];
    let size = socket.recv(&mut answer).unwrap();
    answer[size - 1]
}

fn register(fixture: &Fixture, service: &str, address: &str) {
    let record = json!({ "name": service, "id": "1", "address": address, "port": 80 });
    fixture.create_empty(&[&format!("/services/{service}")]);
    fixture.create([(format!("/services/{service}/1"), record.to_string())]);
}

#[test]
fn a_newer_service_does_not_take_a_dns_name() {
    let fixture = Fixture::start();
    fixture.create_empty(&["/services"]);
    register(&fixture, "Web", "10.0.0.1");
    register(&fixture, "web", "10.0.0.2");
    let mut dns =
        Server::launch(&mut fixture.tool("dns --zone test --listen 127.0.0.1:0 --server {}"));
    let address = dns.wait_for("listening on ").parse().unwrap();
    dns.wait_for("answering");
    assert_eq!(resolve(address), 1);
    assert!(
        dns.said.contains(r#"owner="Web" hidden="web""#),
        "{}",
        dns.said
    );
}

#[test]
fn dns_shares_the_mdns_port() {
    let fixture = Fixture::start();
    fixture.create_empty(&["/services"]);
    register(&fixture, "web", "10.0.0.1");
    // The port is fixed, so each run takes a loopback address of its own.
    let [high, low] = fixture.server.port.to_be_bytes();
    let address = SocketAddr::from(([127, 53, high, low], 5353));
    let responder = Socket::new(Domain::IPV4, Type::DGRAM, None).unwrap();
    responder.set_reuse_address(true).unwrap();
    responder.bind(&address.into()).unwrap();
    let words = format!("dns --zone test --listen {address} --server {{}}");
    let mut dns = Server::launch(&mut fixture.tool(&words));
    dns.wait_for("answering");
    assert_eq!(resolve(address), 1);
}

#[test]
fn a_link_rejects_state_that_others_can_modify() {
    let (source, target) = (Fixture::start(), Fixture::start());
    source.create_empty(&["/app"]);
    target.create_empty(&["/app", "/app/own", "/zooid", "/zooid/links"]);
    let state = r#"{"theirs":{"/app":0}}"#.to_owned();
    target.create([("/zooid/links/standby".to_owned(), state)]);
    let link = format!(
        "link run --name standby --map /app --from 127.0.0.1:{} --to {{}} --auth digest:ann:secret",
        source.http
    );
    let mut refused = Server::launch(&mut target.tool(&link));
    refused.wait_for("/zooid in the target can be modified by \"world:anyone\"");
    assert_eq!(refused.child.wait().unwrap().code(), Some(1));
    assert_eq!(target.ask("GET /v1/nodes/app/own", &[], "").status, 200);

    // That link has not logged in at the source, so everyone can modify the ID that it has created there.
    let mut command = target.tool(&format!("{link} --from-user ann"));
    let mut refused = Server::launch(command.env("ZOOID_FROM_PASSWORD", "secret"));
    refused.wait_for("the source's /zooid/id can be modified by everyone");

    let mut trusting = Server::launch(&mut target.tool(&format!("{link} --trust world:anyone")));
    trusting.wait_for("full sync complete");
}
