//! Operators' commands against a running server: reruns, comparisons with the current state, and sampling.

use std::io::{BufRead as _, BufReader};

use zooid_health::{STARTING_QUERY, STARTING_REPLY};

use super::*;

/// Checks the exit code, and returns the standard output and the standard error.
fn run(fixture: &Fixture, code: i32, words: &str) -> (String, String) {
    let output = fixture
        .tool(words)
        .env("XDG_CONFIG_HOME", fixture.file("config"))
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(code), "{words}: {output:?}");
    [output.stdout, output.stderr]
        .map(|it| String::from_utf8(it).unwrap())
        .into()
}

#[test]
fn a_finished_change_can_be_repeated() {
    let fixture = Fixture::start();
    run(&fixture, 0, "admin add ann -c zoo.cfg");
    for change in [
        "context add prod --server {}",
        "context use prod",
        "reload --set log.level=warn -c zoo.cfg",
        "passwd bob --password-file ann.token -c zoo.cfg",
        "user remove bob -c zoo.cfg",
        "limit add x509:/O=A/CN=app --block -c zoo.cfg",
        "limit remove x509:app -c zoo.cfg",
        "admin remove ann -c zoo.cfg",
    ] {
        for _ in 0..2 {
            assert_ne!(run(&fixture, 0, change).0, "", "{change}");
        }
    }
}

#[test]
fn a_change_is_compared_with_the_clients_and_users() {
    let fixture = Fixture::start();
    let mut watcher = fixture
        .tool("watch / --json --server {}")
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut events = BufReader::new(watcher.stdout.take().unwrap());
    events.read_line(&mut String::new()).unwrap();
    let warned = fixture.run("limit set ip:127.0.0.7/24 --block -c zoo.cfg");
    watcher.kill().unwrap();
    watcher.wait().unwrap();
    assert!(
        warned.status.success()
            && String::from_utf8_lossy(&warned.stdout).contains("127.0.0.1:")
            && String::from_utf8_lossy(&warned.stderr).contains("has connected clients"),
        "{warned:?}"
    );
    run(&fixture, 0, "limit rm ip:127.0.0.0/24 -c zoo.cfg");
    assert!(
        run(&fixture, 1, "limit set ip:10.0.0.7/2 --block -c zoo.cfg")
            .1
            .contains("--force")
    );
    assert!(
        run(
            &fixture,
            0,
            "limit set sasl:nobody --block --dry-run -c zoo.cfg"
        )
        .1
        .contains("matches no session")
    );
    assert_eq!(run(&fixture, 0, "limit ls -c zoo.cfg").0, "No rules.\n");
    run(
        &fixture,
        0,
        "limit set ip:10.0.0.7/2 --block --force -c zoo.cfg",
    );

    run(
        &fixture,
        0,
        "user add bob --password-file zoo.cfg -c zoo.cfg",
    );
    let warning = run(&fixture, 0, "cli -c zoo.cfg setAcl / sasl:bob:r,sasl:bbo:r").1;
    assert!(
        warning.contains("no user bbo") && !warning.contains("bob"),
        "{warning}"
    );
}

#[test]
fn a_file_overrides_the_current_context() {
    let (fixture, other) = (Fixture::start(), Fixture::start());
    run(
        &fixture,
        0,
        &format!("context add other --server {}", other.address()),
    );
    run(&fixture, 0, "context use other");
    run(&fixture, 0, "create /a -c zoo.cfg");
    assert_eq!(
        run(&fixture, 0, "-c zoo.cfg create -s /a/n").0,
        "/a/n0000000000\n"
    );
    run(&fixture, 1, "get /a");
    run(&fixture, 0, "create /container -c data.cfg");
    assert_eq!(run(&fixture, 0, "get /container").0, "data.cfg\n");
}

#[test]
fn du_finds_the_largest_subtrees_beyond_its_node_limit() {
    let fixture = Fixture::start();
    fixture.create_empty(&["/a", "/deep", "/queue"]);
    fixture.create((0..3000).map(|n| (format!("/a/{n}"), "x".repeat(10))));
    fixture.create((0..200).map(|n| (format!("/queue/{n}"), "x".repeat(5000))));
    let levels = [("", 0), ("/b", 0), ("/b/c", 2000)];
    fixture.create(
        (0..200).flat_map(|n| {
            levels.map(|(rest, size)| (format!("/deep/{n}{rest}"), "x".repeat(size)))
        }),
    );
    let du = |options| {
        serde_json::from_str::<Value>(&run(&fixture, 0, &format!("du {{}} --json{options}")).0)
            .unwrap()
    };
    let (exact, sampled) = (du(""), du(" --max-nodes 300"));
    assert_eq!(
        (&exact["estimated"], &sampled["estimated"]),
        (&json!(false), &json!(true))
    );
    let number = |value: &Value| value.as_u64().unwrap();
    assert!(number(&exact["nodes"]) - number(&sampled["not_read"]) <= 300);
    for rank in 0..3 {
        let (exact, sampled) = (&exact["subtrees"][rank], &sampled["subtrees"][rank]);
        assert_eq!(
            (&exact["path"], &exact["nodes"]),
            (&sampled["path"], &sampled["nodes"])
        );
        assert!(
            number(&exact["bytes"]).abs_diff(number(&sampled["bytes"]))
                < number(&exact["bytes"]) / 10,
            "{exact} {sampled}"
        );
    }
}

#[test]
fn a_renewal_keeps_the_names() {
    let fixture = Fixture::start();
    run(
        &fixture,
        0,
        "tls init --member a.example,b.example,10.0.0.1",
    );
    assert!(
        run(&fixture, 0, "tls init --renew --member a.example")
            .0
            .contains("a.example, b.example, 10.0.0.1,")
    );
    let (issued, warning) = run(
        &fixture,
        0,
        "tls init --renew --replace-names --member a.example",
    );
    assert!(
        !issued.contains("b.example") && warning.contains("drops b.example, 10.0.0.1"),
        "{warning}"
    );
}

#[test]
fn status_tells_a_loading_server_from_a_stalled_one() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let status = |timeout| {
        let output = server::zooid()
            .args(["status", &address, "--admin-port=0", "--timeout", timeout])
            .output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    assert!(status("50ms").contains("DOWN"));
    std::thread::spawn(move || {
        let mut held = Vec::new();
        for mut stream in listener.incoming().flatten() {
            let mut line = String::new();
            let _ = BufReader::new(&stream).read_line(&mut line);
            match line == STARTING_QUERY {
                true => drop(stream.write_all(STARTING_REPLY.as_bytes())),
                false => held.push(stream),
            }
        }
    });
    assert!(status("4s").contains("STARTING"));
}
