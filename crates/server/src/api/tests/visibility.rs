//! Names and past values that the client port would not disclose stay hidden.

use super::*;
use std::fs::{self, File};
use std::path::PathBuf;
use std::time::SystemTime;
use zooid_client::acl::open;

fn files(dir: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir.join("version-2")).unwrap();
    let entries = entries.map(Result::unwrap);
    let matching = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
    matching.map(|entry| entry.path()).collect()
}

/// Restarts the server, which begins a new log file.
async fn restart(server: TestServer, client: Client, dir: &Path, host: u8) -> (TestServer, Client) {
    client.close().await;
    server.stop().await;
    let server = TestServer::start(dir, host, PLAIN_PORT).await;
    let client = server.owner(None).await;
    (server, client)
}

/// All changes of a node, requested one per page.
async fn paged_history(server: &TestServer, path: &str, headers: &str) -> Value {
    let (mut changes, mut before) = (Vec::new(), String::new());
    loop {
        let target = format!("/v1/history{path}?limit=1{before}");
        let page = server.json(&target, headers).await;
        changes.extend(page["changes"].as_array().unwrap().clone());
        match &page["next"] {
            Value::String(next) => before = format!("&before={next}"),
            _ => return changes.into(),
        }
    }
}

fn field<'v>(changes: &'v Value, key: &str) -> Vec<&'v str> {
    let changes = changes.as_array().unwrap().iter();
    changes
        .map(|one| one[key].as_str().unwrap_or("-"))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_present_acl_does_not_apply_across_a_gap_in_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path(), 70, PLAIN_PORT).await;
    let client = server.owner(None).await;
    create(&client, "/key", "", &private()).await;
    let (server, client) = restart(server, client, dir.path(), 70).await;
    client.set("/key", b"SECRET", None).await.unwrap();
    let kept = files(dir.path(), "log.");
    let (server, client) = restart(server, client, dir.path(), 70).await;
    client.set("/key", b"harmless", None).await.unwrap();
    client.set_acl("/key", &open(), None).await.unwrap();
    let mut lost = files(dir.path(), "log.");
    lost.retain(|log| !kept.contains(log));
    let (server, client) = restart(server, client, dir.path(), 70).await;
    client.set("/key", b"public", None).await.unwrap();
    assert_eq!(lost.len(), 1);
    fs::remove_file(&lost[0]).unwrap();

    let history = server.json("/v1/history/key", "").await;
    assert_eq!(field(&history["changes"], "data"), ["public", "-", "-"]);
    assert!(history["trouble"].as_str().unwrap().contains("gap"));
    assert_eq!(paged_history(&server, "/key", "").await, history["changes"]);
    // The ACL that the node was created with is known to allow its owner.
    let history = server.json("/v1/history/key", OWNER_HEADER).await;
    assert_eq!(field(&history["changes"], "data"), ["public", "SECRET", ""]);
    client.close().await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_a_node_does_not_reopen_its_past() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path(), 71, PLAIN_PORT).await;
    let client = server.owner(None).await;
    let mut first_change = 0;
    for path in ["/deleted", "/recreated"] {
        create(&client, path, "SECRET", &open()).await;
        let stat = client.set(path, b"SECRET too", None).await.unwrap();
        first_change = stat.mzxid;
        client.set_acl(path, &private(), None).await.unwrap();
        client.delete(path, None).await.unwrap();
    }
    create(&client, "/recreated", "new", &open()).await;
    create(&client, "/dir", "", &open()).await;
    create(&client, "/dir/SECRET", "", &open()).await;
    client.set_acl("/dir", &private(), None).await.unwrap();
    client.delete("/dir/SECRET", None).await.unwrap();
    client.delete("/dir", None).await.unwrap();
    // A restriction that was lifted again hides nothing.
    create(&client, "/reopened", "PUBLIC", &open()).await;
    client.set_acl("/reopened", &private(), None).await.unwrap();
    client.set_acl("/reopened", &open(), None).await.unwrap();
    client.delete("/reopened", None).await.unwrap();
    create(&client, LAST_NODE, "", &open()).await;

    let check = async |server: &TestServer| {
        let skips_set_acl = format!("/v1/history/recreated?before={:#x}", first_change + 1);
        for target in [
            "/v1/history/deleted",
            "/v1/history/recreated",
            &skips_set_acl,
            "/v1/changes?from=oldest",
            "/v1/changes?from=0x1&before=true",
        ] {
            let anonymous = server.get(target, "").await;
            assert!(!anonymous.contains("SECRET"), "{target}: {anonymous}");
            let owner = server.get(target, OWNER_HEADER).await;
            assert!(owner.contains("SECRET too"), "{target}: {owner}");
        }
        for target in ["/v1/history/reopened", "/v1/changes?from=oldest"] {
            assert!(server.get(target, "").await.contains("PUBLIC"), "{target}");
        }
        let paged = paged_history(server, "/recreated", "").await;
        assert_eq!(field(&paged, "kind"), ["create", "delete", "create"]);
        assert_eq!(field(&paged, "data"), ["new", "-", "-"]);
    };
    check(&server).await;

    // The in-memory changes start at an old enough snapshot, so that readers now get all of this from the log.
    let token = zooid_runtime::security::admin_token::AdminToken::read(dir.path()).unwrap();
    let bearer = format!("Authorization: Bearer {}\r\n", token.secret.reveal());
    server.get("/commands/snapshot", &bearer).await;
    let (server, client) = restart(server, client, dir.path(), 71).await;
    for snapshot in files(dir.path(), "snapshot.") {
        let file = File::open(snapshot).unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    }
    check(&server).await;
    client.close().await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_node_is_judged_by_an_acl_from_an_older_log_file() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path(), 72, PLAIN_PORT).await;
    let client = server.owner(None).await;
    create(&client, "/closed", "1", &private()).await;
    create(&client, "/open", "1", &open()).await;
    let (server, client) = restart(server, client, dir.path(), 72).await;
    for path in ["/closed", "/open"] {
        client.set(path, b"2", None).await.unwrap();
        client.delete(path, None).await.unwrap();
    }
    let closed = &server.json("/v1/history/closed", "").await["changes"];
    assert_eq!(field(closed, "kind"), ["delete", "create"]);
    assert_eq!(field(closed, "session"), ["0x0", "0x0"]);
    assert_eq!(field(closed, "client"), ["-", "-"]);
    let open = &server.json("/v1/history/open", "").await["changes"];
    assert_eq!(field(open, "data"), ["-", "2", "1"]);
    assert_eq!(paged_history(&server, "/open", "").await, *open);
    client.close().await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_that_names_a_subtree_needs_no_permission_above_it() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path(), 73, PLAIN_PORT).await;
    let client = server.owner(None).await;
    create(&client, "/closed", "", &private()).await;
    create(&client, "/closed/NAME", "", &open()).await;
    create(&client, "/closed/NAME/below", "", &open()).await;
    create(&client, LAST_NODE, "", &open()).await;
    let all = server.get("/v1/changes?from=oldest", "").await;
    assert!(!all.contains("NAME"), "{all}");
    let target = format!("/v1/changes?from=oldest&prefix=/closed/NAME&prefix={LAST_NODE}");
    let named = server.send(&Request::get(&target, "")).await.unwrap();
    assert!(named.body.contains("/closed/NAME/below"), "{named:?}");
    // Without this header nginx holds the events back.
    assert!(named.head.contains("x-accel-buffering: no"), "{named:?}");
    client.close().await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_view_bounds_its_paths() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path(), 76, PLAIN_PORT).await;
    let client = server.owner(None).await;
    let view = format!("/v1/sessions/{:#x}", client.credentials().id);
    let deep = format!("/w{}", "/a".repeat(500_000));
    let _short = client.exists_watch("/short").await.unwrap();
    let _deep = client.exists_watch(&deep).await.unwrap();
    let session = server.json(&view, "").await;
    assert_eq!(field(&session["watched"], "path"), ["/short"]);

    let (mut watches, acl) = (Vec::new(), open());
    for number in 0..6 {
        let long = format!("/{number}{}", "a".repeat(600_000));
        watches.push(client.exists_watch(&format!("{long}b")).await.unwrap());
        let created = client.create(&long, &b""[..], &acl, CreateMode::Ephemeral);
        created.await.unwrap();
    }
    let session = server.json(&view, "").await;
    assert_eq!(session["ephemeral_paths"].as_array().unwrap().len(), 2);
    assert!(field(&session["watched"], "path").len() <= 3);
    client.close().await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hot_paths_end_at_the_first_node_that_not_everyone_may_list() {
    let enforced = "enforce.auth.enabled=true\nenforce.auth.schemes=digest\n";
    let requested = format!("{enforced}metricsProvider.hottest=10\n");
    for (settings, expected) in [("", 1), (enforced, 0), (&requested, 1)] {
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path(), 74, &format!("{PLAIN_PORT}{settings}")).await;
        let client = server.owner(None).await;
        for path in ["/tokens", "/tokens/SECRET-1", "/tokens/SECRET-2"] {
            create(&client, path, "", &private()).await;
            client.get(path).await.unwrap();
        }
        client.sync("/").await.unwrap();
        let metrics = server.get("/metrics", "").await;
        assert!(!metrics.contains("SECRET"), "{metrics}");
        let sample = "hot_path_requests_per_second{path=\"/tokens\",kind=\"read\"";
        assert_eq!(metrics.matches(sample).count(), expected, "{settings}");
        client.close().await;
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_browser_may_use_a_configured_host_name() {
    let dir = tempfile::tempdir().unwrap();
    let settings = format!("{PLAIN_PORT}admin.hostNames=zk.example.org, Console.Example.org\n");
    let server = TestServer::start(dir.path(), 75, &settings).await;
    server.owner(None).await.close().await;
    for (host, status) in [("console.example.org", 200), ("other.example.org", 403)] {
        let headers = format!("Host: {host}\r\nSec-Fetch-Site: same-origin\r\n");
        let response = server.send(&Request::get("/v1/nodes", &headers)).await;
        assert_eq!(response.unwrap().status, status, "{host}");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_stream_is_authorized_with_every_acknowledged_acl() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path(), 77, PLAIN_PORT).await;
    let client = server.owner(None).await;
    // Each reader delays the ring's batches, which makes its index lag further.
    let mut readers = Vec::new();
    for _ in 0..100 {
        let mut reader = TcpStream::connect(server.http).await.unwrap();
        let request = b"GET /v1/changes?before=true&prefix=/idle HTTP/1.0\r\n\r\n";
        reader.write_all(request).await.unwrap();
        reader.readable().await.unwrap();
        readers.push(reader);
    }
    for round in 0..10 {
        let (path, last) = (format!("/a{round}"), format!("{LAST_NODE}{round}"));
        create(&client, &path, "SECRET", &open()).await;
        create(&client, &last, "", &open()).await;
        let target = format!("/v1/changes?from=0x1&before=true&prefix={path}&prefix={last}");
        assert!(server.get(&target, "").await.contains("SECRET"));
        client.set_acl(&path, &private(), None).await.unwrap();
        let events = server.get(&target, "").await;
        assert!(!events.contains("SECRET"), "{events}");
    }
    drop(readers);
    client.close().await;
    server.stop().await;
}
