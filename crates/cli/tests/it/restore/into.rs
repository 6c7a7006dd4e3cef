//! Restores into a running ensemble.

use std::path::Path;
use std::time::Duration;

use zooid_client::{Acl, Client, CreateMode, Op, acl, perms};

use crate::restore::door::{Door, GET_DATA, MULTI, Then};
use crate::restore::servers::{Server, assert_says, copy, run, zooid};

const TTL: &str = "-Dzookeeper.extendedTypesEnabled=true";
/// The hash of `bob:secret`.
const BOB: &str = "bob:fyVmFCwVbTJYrznoSu1koqYEYF0=";

async fn put(client: &Client, path: &str, data: &str) {
    put_as(client, path, data, CreateMode::Persistent).await;
}

async fn put_as(client: &Client, path: &str, data: &str, mode: CreateMode) -> String {
    let created = client.create(path, data, &acl::open(), mode).await;
    created.unwrap_or_else(|error| panic!("{error}"))
}

async fn text(client: &Client, path: &str) -> String {
    let (data, _) = client.get(path).await.expect(path);
    String::from_utf8(data.unwrap_or_default()).expect("it is text")
}

fn restore(data: &Path, server: &Server, words: &[&str]) -> (Option<i32>, String) {
    run(zooid()
        .args(["restore", "--into", &server.address(), "--data-dir"])
        .arg(data)
        .args(words))
}

#[tokio::test]
async fn a_subtree_comes_back_into_a_running_server() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = Server::alone(&dir.path().join("live"), &[TTL]);
    let client = server.client().await;
    for (path, data) in [
        ("/app", "1"),
        ("/app/changed", "before"),
        ("/app/gone", "2"),
        ("/app/gone/below", "3"),
        ("/app/queue", ""),
        ("/other", "old"),
    ] {
        put(&client, path, data).await;
    }
    put_as(&client, "/app/box", "c", CreateMode::Container).await;
    put(&client, "/app/box/one", "").await;
    let ttl = CreateMode::Ttl(Duration::from_secs(3600));
    put_as(&client, "/app/short", "t", ttl).await;
    put_as(&client, "/app/me", "", CreateMode::Ephemeral).await;
    let number = CreateMode::PersistentSequential;
    for _ in 0..3 {
        put_as(&client, "/app/queue/job-", "", number).await;
    }
    client
        .delete("/app/queue/job-0000000002", None)
        .await
        .expect("it is there");
    let bob = [Acl::new(perms::ALL, "digest", BOB)];
    let mode = CreateMode::Persistent;
    client
        .create("/app/secret", "s", &bob, mode)
        .await
        .expect("the ACL allows it");
    let before = copy(&dir.path().join("live"), &dir.path().join("copy"));

    // Simulate an accidental deletion.
    client.add_auth("digest", b"bob:secret").await.expect("yes");
    for path in [
        "/app/gone/below",
        "/app/gone",
        "/app/queue/job-0000000001",
        "/app/queue/job-0000000000",
        "/app/queue",
        "/app/box/one",
        "/app/box",
        "/app/short",
        "/app/secret",
        "/app/me",
    ] {
        client.delete(path, None).await.expect(path);
    }
    client
        .set("/app/changed", "after", None)
        .await
        .expect("yes");
    client.set("/other", "new", None).await.expect("yes");
    put(&client, "/app/new", "n").await;
    put(&client, "/app/new/below", "n").await;
    put_as(&client, "/app/mine", "", CreateMode::Ephemeral).await;
    let [open] = acl::open();
    let two = [open, Acl::new(perms::READ, "ip", "127.0.0.1")];
    client
        .set_acl("/app/changed", &two, None)
        .await
        .expect("yes");

    // The first run only prints the differences.
    let (code, said) = restore(&before, &server, &["--path", "/app", "--dry-run"]);
    assert_eq!(code, Some(0), "{said}");
    let shown = [
        "~ /app/changed data (5 to 6 bytes), acl",
        "+ /app/gone/below (1 bytes)",
        "+ /app/queue/job-0000000001 (0 bytes)",
        "~ /app/queue sequence counter raised to 3",
        "+ /app/box (1 bytes)",
        "+ /app/short (1 bytes)",
        "+ /app/secret (1 bytes)",
        "- /app/new/below",
        "- /app/new",
        "! /app/mine: kept: it is an ephemeral node of a live session",
        "9 nodes would be created, 1 changed, 2 removed",
        "1 ephemeral nodes are not restored",
        "nothing was changed",
    ];
    assert_says(&said, &shown);
    assert!(!said.contains("/other"), "{said}");
    assert_eq!(text(&client, "/app/changed").await, "after");

    let (code, said) = restore(&before, &server, &["--path", "/app"]);
    assert_eq!(code, Some(0), "{said}");
    assert_says(&said, &["9 nodes created, 1 changed, 2 removed"]);
    for (path, data) in [
        ("/app/changed", "before"),
        ("/app/gone/below", "3"),
        ("/app/box", "c"),
        ("/app/short", "t"),
        ("/app/secret", "s"),
        ("/other", "new"),
    ] {
        assert_eq!(text(&client, path).await, data, "{path}");
    }
    assert_eq!(client.get_acl("/app/secret").await.expect("yes").0, bob);
    let (list, _) = client.get_acl("/app/changed").await.expect("yes");
    assert_eq!(list, acl::open());
    let next = put_as(&client, "/app/queue/job-", "", number).await;
    assert_eq!(next, "/app/queue/job-0000000003");
    let missing = client.exists("/app/new").await.expect("yes");
    assert!(missing.is_none());
    let mine = client.exists("/app/mine").await.expect("yes");
    assert!(mine.is_some(), "the session lives");

    // Container and TTL nodes keep their types.
    client
        .delete("/app/queue/job-0000000003", None)
        .await
        .expect("yes");
    let (code, said) = restore(
        &before,
        &server,
        &["--path", "/app", "--dry-run", "--auth", "digest:bob:secret"],
    );
    assert_eq!(code, Some(0), "{said}");
    assert_says(&said, &["nothing differs"]);
    client.close().await;
}

#[tokio::test]
async fn denied_nodes_are_reported_and_the_restore_continues() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = Server::alone(&dir.path().join("live"), &[]);
    let client = server.client().await;
    for path in ["/a", "/a/b", "/a/b/c", "/a/d"] {
        put(&client, path, "then").await;
    }
    let before = copy(&dir.path().join("live"), &dir.path().join("copy"));
    for path in ["/a/b/c", "/a/b"] {
        client.delete(path, None).await.expect(path);
    }
    client.set("/a/d", "now", None).await.expect("yes");
    client.add_auth("digest", b"bob:secret").await.expect("yes");
    let bob = Acl::new(perms::CREATE | perms::ADMIN, "digest", BOB);
    let all = Acl::new(perms::READ | perms::WRITE, "world", "anyone");
    client.set_acl("/a", &[all, bob], None).await.expect("yes");

    let (code, said) = restore(&before, &server, &[]);
    assert_eq!(code, Some(1), "{said}");
    let said_why = [
        "! /a/b: missing CREATE permission on /a, which digest:bob has: authenticate with --auth",
        "! /a: missing ADMIN permission on /a, which digest:bob has",
        "0 nodes created, 1 changed, 0 removed; 2 FAILED, 1 more not attempted",
    ];
    assert_says(&said, &said_why);
    assert_eq!(text(&client, "/a/d").await, "then");

    let (code, said) = restore(&before, &server, &["--auth", "digest:bob:secret", "--json"]);
    assert_eq!(code, Some(0), "{said}");
    assert_says(&said, &["\"created\":2", "\"altered\":1", "\"refused\":0"]);
    assert_eq!(text(&client, "/a/b/c").await, "then");
    client.close().await;
}

#[tokio::test]
async fn a_path_that_was_not_there_changes_nothing() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = Server::alone(&dir.path().join("live"), &[]);
    let before = copy(&dir.path().join("live"), &dir.path().join("copy"));
    let client = server.client().await;
    put(&client, "/new", "n").await;
    for (path, why) in [
        ("/new", "there was no node /new at zxid 0x0"),
        ("/zookeeper/config", "zooid cli reconfig"),
        ("new", "--path \"new\""),
    ] {
        let (code, said) = restore(&before, &server, &["--path", path]);
        assert_eq!(code, Some(1), "{said}");
        assert_says(&said, &[why]);
    }
    assert_eq!(text(&client, "/new").await, "n");
    client.close().await;
}

#[tokio::test]
async fn quotas_come_back_and_nothing_else_of_the_system() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = Server::alone(&dir.path().join("live"), &[]);
    let client = server.client().await;
    put(&client, "/app", "").await;
    for (path, data) in [
        ("/zookeeper/quota/app", ""),
        (
            "/zookeeper/quota/app/zookeeper_limits",
            "count=100,bytes=-1",
        ),
        ("/zookeeper/quota/app/zookeeper_stats", "count=1,bytes=0"),
    ] {
        put(&client, path, data).await;
    }
    let before = copy(&dir.path().join("live"), &dir.path().join("copy"));
    let limits = "/zookeeper/quota/app/zookeeper_limits";
    client
        .set(limits, "count=5,bytes=-1", None)
        .await
        .expect("yes");
    put(&client, "/zookeeper/own", "").await;
    put(&client, "/app/one", "").await;

    let (code, said) = restore(&before, &server, &["--keep-new"]);
    assert_eq!(code, Some(0), "{said}");
    assert_says(&said, &["0 nodes created, 1 changed, 0 removed"]);
    assert_eq!(text(&client, limits).await, "count=100,bytes=-1");
    let stats = text(&client, "/zookeeper/quota/app/zookeeper_stats").await;
    assert!(stats.starts_with("count=2"), "{stats}");
    client.close().await;
}

#[tokio::test]
async fn concurrent_writes_are_preserved() {
    // Interfere before the node is read, and between the read and the write.
    for op in [GET_DATA, MULTI] {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let server = Server::alone(&dir.path().join("live"), &[]);
        let client = server.client().await;
        for path in ["/a", "/a/b", "/a/c"] {
            put(&client, path, "then").await;
        }
        let before = copy(&dir.path().join("live"), &dir.path().join("copy"));
        client.set("/a/b", "now", None).await.expect("yes");
        client.set("/a/c", "now", None).await.expect("yes");

        let mut door = Door::new(server.address(), op).await;
        let address = door.address.to_string();
        let restore = tokio::task::spawn_blocking(move || {
            run(zooid()
                .args(["restore", "--path", "/a", "--into", &address, "--data-dir"])
                .arg(before))
        });
        (&mut door.stopped).await.expect("it comes to that");
        client.set("/a/b", "new", None).await.expect("yes");
        let door = door.then(Then::GoOn);
        let (code, said) = restore.await.expect("it ends");
        door.abort();
        assert_eq!(code, Some(1), "{said}");
        let why = "! /a/b: another client changed it during the restore";
        assert_says(
            &said,
            &[why, "0 nodes created, 1 changed, 0 removed; 1 FAILED"],
        );
        assert_eq!(text(&client, "/a/b").await, "new");
        assert_eq!(text(&client, "/a/c").await, "then");
        client.close().await;
    }
}

#[tokio::test]
async fn it_resumes_after_a_connection_loss() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = Server::alone(&dir.path().join("live"), &[]);
    let client = server.client().await;
    put(&client, "/a", "then").await;
    put(&client, "/a/b", "then").await;
    let before = copy(&dir.path().join("live"), &dir.path().join("copy"));
    client.delete("/a/b", None).await.expect("yes");
    client.set("/a", "now", None).await.expect("yes");

    let mut door = Door::new(server.address(), MULTI).await;
    let address = door.address.to_string();
    let restore = tokio::task::spawn_blocking(move || {
        run(zooid()
            .args(["restore", "--path", "/a", "--into", &address, "--data-dir"])
            .arg(before))
    });
    (&mut door.stopped).await.expect("it comes to that");
    let door = door.then(Then::Break);
    let (code, said) = restore.await.expect("it ends");
    door.abort();
    assert_eq!(code, Some(0), "{said}");
    assert_says(&said, &["connection lost"]);
    assert_eq!(text(&client, "/a").await, "then");
    assert_eq!(text(&client, "/a/b").await, "then");
    client.close().await;
}

#[tokio::test]
async fn numbers_go_on_where_many_were_given_out() {
    const JOBS: usize = 1200;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = Server::alone(&dir.path().join("live"), &[]);
    let client = server.client().await;
    put(&client, "/jobs", "").await;
    let open = acl::open();
    let mode = CreateMode::PersistentSequential;
    let create = Op::create("/jobs/n-", "", &open, mode);
    let names: Vec<String> = (0..JOBS).map(|job| format!("/jobs/n-{job:010}")).collect();
    client.multi(&vec![create; JOBS]).await.expect("room");
    let deletes: Vec<Op<'_>> = names.iter().map(|name| Op::delete(name, None)).collect();
    client.multi(&deletes).await.expect("they are there");
    let before = copy(&dir.path().join("live"), &dir.path().join("copy"));
    client.delete("/jobs", None).await.expect("it is empty");

    let (code, said) = restore(&before, &server, &["--keep-new"]);
    assert_eq!(code, Some(0), "{said}");
    assert_says(
        &said,
        &["1 nodes created, 0 changed, 0 removed; 1 sequence counters raised"],
    );
    assert!(!said.contains('!'), "{said}");
    let next = put_as(&client, "/jobs/n-", "", mode).await;
    assert_eq!(next, "/jobs/n-0000001200");
    client.close().await;
}

#[tokio::test]
async fn data_of_another_ensemble_replace_nothing() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [one, two] = ["one", "two"].map(|name| Server::alone(&dir.path().join(name), &[]));
    let client = one.client().await;
    put(&client, "/theirs", "1").await;
    client.close().await;
    let client = two.client().await;
    put(&client, "/first", "2").await;
    put(&client, "/ours", "2").await;
    let (code, said) = restore(&dir.path().join("one"), &two, &[]);
    assert_eq!(code, Some(1), "{said}");
    assert_says(&said, &["from another ensemble"]);
    assert_eq!(text(&client, "/ours").await, "2");
    let (code, said) = restore(&dir.path().join("one"), &two, &["--keep-new"]);
    assert_eq!(code, Some(0), "{said}");
    assert_eq!(text(&client, "/theirs").await, "1");
    assert_eq!(text(&client, "/ours").await, "2");
    client.close().await;
}
