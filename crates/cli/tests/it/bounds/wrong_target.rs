//! Ordinary slips that must not write to another ensemble or node, or lose data.

use super::*;

/// Runs a command with the fixture's context file. Returns the exit code and all output.
fn run(fixture: &Fixture, words: &str, input: &str) -> (Option<i32>, String) {
    std::fs::write(fixture.file("input"), input).unwrap();
    let mut command = fixture.tool(words);
    command.env("XDG_CONFIG_HOME", fixture.file("config"));
    command.stdin(std::fs::File::open(fixture.file("input")).unwrap());
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code(), text)
}

fn succeeds(fixture: &Fixture, words: &str) -> String {
    let (code, text) = run(fixture, words, "");
    assert_eq!(code, Some(0), "{words}: {text}");
    text
}

fn exists(fixture: &Fixture, path: &str) -> bool {
    fixture.ask(&format!("GET /v1/nodes{path}"), &[], "").status == 200
}

#[test]
fn undo_does_not_send_a_local_log_to_the_current_context() {
    let fixture = Fixture::start();
    fixture.create_empty(&["/a"]);
    let zxid = fixture.ask("GET /v1/nodes/a", &[], "").etag();
    let zxid = zxid
        .trim_matches('"')
        .split_once('@')
        .unwrap()
        .1
        .trim_start_matches("0x");
    succeeds(&fixture, "context add prod --server {}");
    succeeds(&fixture, "context use prod");
    let undo = format!("undo 0x{zxid} --data-dir data");
    let (code, text) = run(&fixture, &undo, "");
    assert_eq!(code, Some(1), "{text}");
    assert!(
        text.contains("--context") && exists(&fixture, "/a"),
        "{text}"
    );
    succeeds(&fixture, &format!("{undo} --context prod"));
    assert!(!exists(&fixture, "/a"));
    assert!(succeeds(&fixture, "context remove prod").contains("localhost:2181"));
}

#[test]
fn naming_a_member_keeps_the_chroot_of_the_context() {
    let fixture = Fixture::start();
    fixture.create_empty(&["/staging"]);
    succeeds(&fixture, "context add staging --server {}/staging");
    succeeds(&fixture, "create /db --context staging --server {}");
    assert!(exists(&fixture, "/staging/db") && !exists(&fixture, "/db"));
    succeeds(&fixture, "create /db --context staging --server {}/");
    assert!(exists(&fixture, "/db"));
}

#[test]
fn changes_stay_in_the_chroot() {
    let fixture = Fixture::start();
    fixture.create_empty(&["/staging", "/staging/db", "/db"]);
    let http = format!("127.0.0.1:{}", fixture.http);
    succeeds(
        &fixture,
        &format!("context add staging --server {{}}/staging --http-server {http}"),
    );
    let changes = "changes --context staging --from oldest --no-follow";
    let text = succeeds(&fixture, changes);
    assert!(
        text.contains(" /staging/db") && !text.contains(" /db"),
        "{text}"
    );
    let (code, text) = run(&fixture, &format!("{changes} --prefix /db"), "");
    assert_eq!(code, Some(1), "{text}");
    let (_, advice) = text.trim().split_once(": use ").unwrap();
    let text = succeeds(&fixture, &format!("{changes} {advice}"));
    assert!(
        text.lines().count() == 1 && text.contains(" /staging/db"),
        "{text}"
    );
    let mut named = fixture.tool(&format!(
        "changes --server {http} --from oldest --no-follow"
    ));
    let output = named
        .env("ZOOID_SERVER", "127.0.0.1:1/staging")
        .output()
        .unwrap();
    assert!(
        String::from_utf8_lossy(&output.stdout).contains(" /db"),
        "{output:?}"
    );
}

#[test]
fn connection_options_may_precede_the_command() {
    let fixture = Fixture::start();
    succeeds(&fixture, "context add prod --server {}");
    succeeds(&fixture, "--context prod create /a 1");
    assert_eq!(
        succeeds(&fixture, "--server {} --session-timeout 30s get /a"),
        "1\n"
    );
    succeeds(&fixture, "--context prod queue put /q job");
    assert!(exists(&fixture, "/q"));
}

#[test]
fn context_current_prints_the_name() {
    let fixture = Fixture::start();
    succeeds(&fixture, "context add prod --server {}");
    let (code, text) = run(&fixture, "context current", "");
    assert!(
        code == Some(1) && text.contains("zooid context use NAME"),
        "{text}"
    );
    succeeds(&fixture, "context use prod");
    assert_eq!(succeeds(&fixture, "context current"), "prod\n");
}

#[test]
fn shell_commands_point_to_the_shell() {
    let fixture = Fixture::start();
    fixture.create_empty(&["/a"]);
    succeeds(&fixture, "context add prod --server {}");
    succeeds(&fixture, "context use prod");
    for (name, arguments) in [
        ("export", "/a a.json"),
        ("import", "a.json /b"),
        ("stat", "/b"),
    ] {
        let (code, text) = run(&fixture, &format!("{name} {arguments}"), "");
        assert_eq!(code, Some(2), "{text}");
        let advice = text.split('`').nth(1).expect(&text);
        succeeds(
            &fixture,
            &format!("{} {arguments}", &advice["zooid ".len()..]),
        );
    }
}

#[test]
fn bench_uses_the_credentials_and_the_chroot() {
    let fixture = Fixture::start();
    let auth = "--auth digest:bob:pw";
    succeeds(
        &fixture,
        &format!("create --server {{}} {auth} /private x auth::cdrwa"),
    );
    let bench = "bench fill --server {}/private --root /load --keys 1 --connections 1";
    let (code, text) = run(&fixture, bench, "");
    assert!(code == Some(1) && text.contains("NoAuth"), "{text}");
    succeeds(&fixture, &format!("{bench} {auth}"));
    assert!(exists(&fixture, "/private/load/k0") && !exists(&fixture, "/load"));
    let (code, text) = run(&fixture, &format!("{bench} --auth nope:secret"), "");
    assert!(
        code == Some(1) && text.contains("rejected the nope credentials"),
        "{text}"
    );
}

#[test]
fn relative_paths_fail_after_a_failed_cd_in_a_script() {
    let fixture = Fixture::start();
    fixture.create_empty(&["/app", "/app/cache", "/other", "/other/cache"]);
    let script = "cd /app\ncd typo\nrm cache\ncd other\nrm cache\n";
    let (code, text) = run(&fixture, "cli --server {}", script);
    assert_eq!(code, Some(1), "{text}");
    assert!(exists(&fixture, "/app/cache") && exists(&fixture, "/other/cache"));
    run(&fixture, "cli --server {}", "cd typo\ncd /app\nrm cache\n");
    assert!(!exists(&fixture, "/app/cache"));
}

#[test]
fn data_that_looks_like_a_java_property_is_not_dropped() {
    let fixture = Fixture::start();
    let (code, text) = run(&fixture, "create /jvm -Dlevel=debug --server {}", "");
    assert!(code == Some(1) && !exists(&fixture, "/jvm"), "{text}");
    succeeds(&fixture, "create --server {} /jvm -- -Dlevel=debug");
    assert_eq!(
        succeeds(&fixture, "get /jvm --server {}"),
        "-Dlevel=debug\n"
    );
}

#[test]
fn a_bundle_replaces_no_file_and_omits_unknown_keys() {
    let fixture = Fixture::start();
    let config = "dataDir=data\nclientPort=2181\nssl.keyStore.password=\nc2VjcmV0==\n";
    std::fs::write(fixture.file("w.cfg"), config).unwrap();
    let doctor = format!(
        "doctor {{}} --admin-port {} -c w.cfg --bundle",
        fixture.http
    );
    assert_eq!(run(&fixture, &format!("{doctor} w.cfg"), "").0, Some(2));
    assert_eq!(
        std::fs::read_to_string(fixture.file("w.cfg")).unwrap(),
        config
    );
    run(&fixture, &format!("{doctor} w.tar.gz"), "");
    let mut tar = Vec::new();
    let file = std::fs::File::open(fixture.file("w.tar.gz")).unwrap();
    flate2::read::GzDecoder::new(file)
        .read_to_end(&mut tar)
        .unwrap();
    let tar = String::from_utf8_lossy(&tar);
    assert!(
        tar.contains("clientPort=2181") && tar.contains("unknown setting"),
        "{tar}"
    );
    assert!(!tar.contains("c2VjcmV0"), "{tar}");
}

#[test]
fn tls_check_takes_the_certificate_variables() {
    let fixture = Fixture::start();
    let mut command = fixture.tool("tls check {}");
    let output = command
        .env("ZOOID_TLS_CA", "no-such-ca.pem")
        .output()
        .unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(text.contains("no-such-ca.pem"), "{text}");
}
