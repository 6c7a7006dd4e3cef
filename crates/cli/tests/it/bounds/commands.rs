//! The conventions of `docs/reference/cli.md`: server selection, exit codes and `--json`, checked for every command.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::sync::LazyLock;

use super::*;

/// They pass their arguments on to zooid-kafka.
const FORWARDING: [&str; 2] = ["link to-kafka", "link from-kafka"];

/// The commands whose exit code for a usage error is not 2.
const USAGE_CODES: [(&str, i32); 2] = [
    (
        "lock semaphore elect register members wait barrier queue watch config",
        125,
    ),
    ("txnlog purge initialize ls get set create rm tree", 1),
];

/// A run of each command that has `--json`, in order. `{http}` is the HTTP port.
const JSON_RUNS: &[(&str, &str)] = &[
    ("version", ""),
    ("context list", ""),
    ("create", "/a 1"),
    ("set", "/a 2"),
    ("get", "/a"),
    ("ls", "/"),
    ("tree", "/a"),
    ("cli", "get /a"),
    ("watch", "/a"),
    ("lock", "--list /l"),
    ("semaphore", "--list /l"),
    ("elect", "--list /l"),
    ("members", "/g"),
    ("du", "{}"),
    ("limit list", "--server {}"),
    ("admin list", "--data-dir data"),
    ("user list", "--data-dir data"),
    ("user add", "bob --password-file zoo.cfg -c zoo.cfg"),
    ("user passwd", "bob --password-file zoo.cfg -c zoo.cfg"),
    ("passwd", "bob --password-file zoo.cfg -c zoo.cfg"),
    ("user remove", "bob -c zoo.cfg"),
    ("subtree-acl set", "/b world:anyone:r -c zoo.cfg"),
    ("subtree-acl list", "-c zoo.cfg"),
    ("subtree-acl check", "/b --as world:anyone -c zoo.cfg"),
    ("subtree-acl denials", "-c zoo.cfg"),
    ("subtree-acl apply", "acls.txt -c zoo.cfg"),
    ("subtree-acl remove", "/b -c zoo.cfg"),
    ("reload", "-c zoo.cfg"),
    ("check-config", "-c zoo.cfg"),
    ("verify", "-c zoo.cfg"),
    ("session list", "--data-dir data"),
    ("session show", "0x1 --data-dir data"),
    ("rebalance", "--data-dir data"),
    ("status", "{} --admin-port {http}"),
    ("doctor", "{} --admin-port {http}"),
    ("top", "{} --admin-port {http}"),
    (
        "changes",
        "--server 127.0.0.1:{http} --from oldest --no-follow",
    ),
    ("log", "--data-dir data /a"),
    ("show", "--data-dir data /a@0x2"),
    ("diff", "--data-dir data --at 0x2 /a"),
    ("txnlog", "data/version-2/log.1"),
    ("snapshot", "data/version-2/snapshot.0"),
    ("backup", "--backup backup --data-dir data"),
    ("backup list", "--backup backup"),
    ("backup verify", "--backup backup"),
    ("restore", "--backup backup --data-dir copy"),
    ("recover", "--config copy.cfg"),
    ("link status", "--to {}"),
    ("migrate plan", "{} --admin-port {http}"),
    ("migrate check", "{} --admin-port {http}"),
    ("migrate follow", "{} --admin-port {http}"),
    (
        "bench",
        "--server {} --connections 1 --keys 1 --warm-up 0 --seconds 50ms",
    ),
    ("rm", "/a"),
    ("undo", "/a -c zoo.cfg"),
    ("admin add", "ann -c zoo.cfg"),
    ("admin remove", "ann -c zoo.cfg"),
    ("limit set", "ip:192.0.2.1 --block -c zoo.cfg"),
    ("limit remove", "ip:192.0.2.1 -c zoo.cfg"),
    ("session close", "0x1 -c zoo.cfg"),
    ("context add", "own --server {}"),
    ("context use", "own"),
    ("context current", ""),
    ("context remove", "own"),
    ("tls init", "--member zk1"),
    ("tls check", "tls/ca.pem"),
    ("backup keygen", "backup.key"),
    ("init", "zk1 zk2 zk3"),
];

/// Their `--json` needs an ensemble, which the `operators`, `members` and `link` suites have.
const NEEDS_ENSEMBLE: &[&str] = &[
    "leave",
    "reset",
    "truncate",
    "link verify",
    "link switch",
    "link promote",
    "transfer-leader",
    "member list",
    "member add",
    "member remove",
    "member replace",
];

/// They print one JSON object per line until they are stopped.
const STREAMS: [&str; 3] = ["watch", "top", "migrate follow"];

fn run(words: &str) -> Output {
    server::zooid()
        .args(words.split_whitespace())
        .output()
        .unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Returns the help of every command that `zooid help` leads to.
fn all_commands() -> &'static BTreeMap<String, String> {
    static COMMANDS: LazyLock<BTreeMap<String, String>> = LazyLock::new(read_commands);
    &COMMANDS
}

fn read_commands() -> BTreeMap<String, String> {
    let mut commands = BTreeMap::new();
    let mut pending = vec![String::new()];
    while let Some(command) = pending.pop() {
        let output = run(&format!("help {command}"));
        assert!(
            output.status.success() && output.stderr.is_empty(),
            "{command}: {output:?}"
        );
        let help = text(&output.stdout);
        let lists = help.split("ommands:\n").skip(1);
        let lines = lists.flat_map(|list| list.lines().take_while(|line| line.starts_with("  ")));
        let names = lines.filter_map(|line| line[2..].split(' ').next());
        let children = names.filter(|name| !["", "help"].contains(name));
        let children = children.map(|name| format!("{command} {name}").trim().to_owned());
        pending.extend(children.filter(|child| !FORWARDING.contains(&child.as_str())));
        commands.insert(command, help);
    }
    assert!(commands.len() > 60, "{:?}", commands.keys());
    commands
}

/// A command whose only default server is the fixture's.
fn tool(fixture: &Fixture, words: &str) -> Command {
    let mut command = fixture.tool(words.replace("{http}", &fixture.http.to_string()).trim());
    command.env("ZOOID_SERVER", fixture.address());
    command.env("XDG_CONFIG_HOME", fixture.file("config"));
    command
}

#[test]
fn usage_errors_have_the_documented_exit_code_and_no_output() {
    let fixture = Fixture::start();
    for command in all_commands().keys() {
        let first = command.split(' ').next().unwrap();
        let exception = USAGE_CODES
            .iter()
            .find(|(names, _)| names.split(' ').any(|name| name == first));
        let output = tool(&fixture, &format!("{command} --no-such-option"))
            .output()
            .unwrap();
        let expected = exception.map_or(2, |(_, code)| *code);
        assert_eq!(
            output.status.code(),
            Some(expected),
            "{command}: {output:?}"
        );
        assert!(output.stdout.is_empty(), "{command}: {output:?}");
        assert!(
            text(&output.stderr).contains("--no-such-option"),
            "{command}: {output:?}"
        );
    }
}

#[test]
fn json_output_is_only_json() {
    let has_json = |help: &str| {
        help.lines()
            .any(|line| line.split_whitespace().take(2).any(|word| word == "--json"))
    };
    for (command, _) in all_commands().iter().filter(|(_, help)| has_json(help)) {
        let is_covered = JSON_RUNS.iter().any(|(name, _)| name == command);
        assert!(
            is_covered || NEEDS_ENSEMBLE.contains(&command.as_str()),
            "add `{command}` to JSON_RUNS"
        );
    }
    let fixture = Fixture::start();
    std::fs::write(fixture.file("acls.txt"), "/c world:anyone:r").unwrap();
    let mut failures = Vec::new();
    for (name, arguments) in JSON_RUNS {
        if *name == "recover" {
            let config = format!(
                "dataDir=copy\ninitLimit=5\nsyncLimit=5\nstandaloneEnabled=false\nserver.1=127.0.0.1:1:2;{}\n",
                fixture.address()
            );
            std::fs::write(fixture.file("copy.cfg"), config).unwrap();
            std::fs::write(fixture.file("copy/myid"), "1").unwrap();
        }
        let mut command = tool(&fixture, &format!("{name} --json {arguments}"));
        let (mut stdout, mut stderr) = (String::new(), String::new());
        if STREAMS.contains(name) {
            let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
            BufReader::new(child.stdout.take().unwrap())
                .read_line(&mut stdout)
                .unwrap();
            child.kill().unwrap();
            child.wait().unwrap();
        } else {
            let output = command.output().unwrap();
            (stdout, stderr) = (text(&output.stdout), text(&output.stderr));
        }
        let values = serde_json::Deserializer::from_str(&stdout).into_iter();
        match values.collect::<Result<Vec<Value>, _>>() {
            Ok(values) if !values.is_empty() => {}
            result => failures.push(format!("{name}: {result:?}\n{stdout}{stderr}\n")),
        }
    }
    assert!(failures.is_empty(), "{}", failures.concat());
}

#[test]
fn every_client_command_has_the_shared_options() {
    for (command, help) in all_commands()
        .iter()
        .filter(|(_, help)| help.contains("--sasl "))
    {
        // The shell documents its options by hand, under the names of zkCli.sh.
        let timeout = if command == "cli" {
            "-timeout"
        } else {
            "--session-timeout"
        };
        for option in [timeout, "--auth-file", "--tls-ca"] {
            assert!(help.contains(option), "{command} has no {option}");
        }
        for option in ["--context", "--config", "-server"] {
            assert!(
                help.contains(option) || command == "context add",
                "{command} has no {option}"
            );
        }
    }
}

#[test]
fn flags_variables_and_contexts_select_the_ensemble() {
    let (one, two) = (Fixture::start(), Fixture::start());
    one.create([("/which".to_owned(), "one".to_owned())]);
    two.create([("/which".to_owned(), "two".to_owned())]);
    std::fs::write(one.file("t"), "{{ get('/which') }}\n").unwrap();
    let run = |variable: &str, words: &str| {
        let output = tool(&one, words)
            .env("ZOOID_SERVER", variable)
            .output()
            .unwrap();
        assert!(output.status.success(), "{words}: {output:?}");
        text(&output.stdout)
    };
    let second = &two.address();
    run("", "context add one --server {}");
    let added = run("", &format!("context add two --server {second}"));
    // The message ends with the command that selects the context.
    run("", added.rsplit("zooid ").next().unwrap());
    assert!(run("", "context list").contains(&format!("* two   {second}")));
    for command in [
        "get OPTIONS/which",
        "cli OPTIONSget /which",
        "config render OPTIONSt",
    ] {
        for (variable, options, expected) in [
            ("", "", "two\n"),
            (&*one.address(), "", "one\n"),
            (second, "--context one --session-timeout 30s ", "one\n"),
            (second, "--server={} ", "one\n"),
            (second, "-server {} ", "one\n"),
        ] {
            let words = command.replace("OPTIONS", options);
            assert_eq!(
                run(variable, &words),
                expected,
                "ZOOID_SERVER={variable} {words}"
            );
        }
    }
    let path = one.file("config/zooid/contexts.json");
    let dangling = std::fs::read_to_string(&path)
        .unwrap()
        .replacen("\"two\"", "\"Two\"", 1);
    std::fs::write(&path, dangling).unwrap();
    let output = tool(&one, "context list").output().unwrap();
    assert!(
        !output.status.success() && text(&output.stderr).contains("zooid context use"),
        "{output:?}"
    );
    run("", "context use two");
    run("", "context remove two");
    let listed: Value = serde_json::from_str(&run("", "context list --json")).unwrap();
    assert_eq!(
        listed,
        json!([{ "current": false, "name": "one", "server": one.address() }])
    );
}

#[test]
fn a_probably_mistaken_timeout_causes_a_warning() {
    let fixture = Fixture::start();
    let stderr = |options: &str| {
        let output = tool(&fixture, &format!("wait / {options}"))
            .output()
            .unwrap();
        assert!(output.status.success(), "{options}: {output:?}");
        text(&output.stderr)
    };
    assert!(stderr("--timeout 30s").contains("--wait"));
    let warnings = stderr("--timeout 900");
    assert!(
        warnings.contains("--wait") && warnings.contains("the server granted"),
        "{warnings}"
    );
    assert_eq!(stderr("--timeout 30000"), "");
    assert_eq!(stderr("--session-timeout 30s --wait 60000ms"), "");
}
