//! `zooid undo`, and the commands that it advises.

use zooid_client::CreateMode::{Ephemeral, Persistent, PersistentSequential};
use zooid_client::{Client, Op, acl};

use crate::history::fixture::{Fixture, Output, create};

/// Deletes nodes in one transaction, and returns its zxid.
async fn delete(client: &Client, paths: &[&str]) -> i64 {
    let operations: Vec<Op<'_>> = paths.iter().map(|path| Op::delete(path, None)).collect();
    client.multi(&operations).await.unwrap();
    zooid_subtree::last_zxid(client).await.unwrap()
}

fn undo(fixture: &Fixture, zxid: i64) -> Output {
    fixture.run(&format!(
        "undo {zxid:#x} --data-dir data --server {}",
        fixture.clients
    ))
}

/// Runs the one command that a message advises.
fn follow_advice(fixture: &Fixture, output: &Output) {
    let advised: Vec<&str> = output
        .stderr
        .lines()
        .filter_map(|line| line.strip_prefix("  zooid "))
        .collect();
    assert_eq!(advised.len(), 1, "{output:?}");
    let restored = fixture.run(advised[0]);
    assert_eq!(restored.code, Some(0), "{restored:?}");
}

async fn children(client: &Client, path: &str) -> Vec<String> {
    let mut names = client.get_children(path).await.unwrap().0;
    names.sort();
    names
}

async fn start(host: u8) -> (Fixture, Client) {
    let mut fixture = Fixture::new(host);
    fixture.start("");
    let client = fixture.client().await;
    create(&client, "/app", "", Persistent).await;
    (fixture, client)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recreated_node_continues_its_sequence() {
    let (fixture, client) = start(21).await;
    let next = async || {
        client
            .create("/app/n-", "", &acl::open(), PersistentSequential)
            .await
            .unwrap()
    };
    for _ in 0..9 {
        client.delete(&next().await, None).await.unwrap();
    }
    create(&client, "/app/ordinary", "", Persistent).await;
    let output = undo(&fixture, delete(&client, &["/app/ordinary", "/app"]).await);
    assert_eq!((output.code, &*output.stderr), (Some(0), ""), "{output:?}");
    assert_eq!(children(&client, "/app").await, ["ordinary"]);
    assert_eq!(next().await, "/app/n-0000000010");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revert_that_exceeds_the_request_limit_advises_a_restore() {
    let (fixture, client) = start(22).await;
    for path in ["/app/a", "/app/b", "/app/c"] {
        create(&client, path, &"x".repeat(600_000), Persistent).await;
    }
    let output = undo(
        &fixture,
        delete(&client, &["/app/a", "/app/b", "/app/c", "/app"]).await,
    );
    assert!(
        output.code == Some(1) && output.stderr.contains("jute.maxbuffer"),
        "{output:?}"
    );
    follow_advice(&fixture, &output);
    assert_eq!(children(&client, "/app").await, ["a", "b", "c"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_ephemeral_child_advises_a_restore() {
    let (fixture, client) = start(23).await;
    create(&client, "/app/config", "", Persistent).await;
    create(&client, "/app/lock", "", Ephemeral).await;
    let output = undo(
        &fixture,
        delete(&client, &["/app/config", "/app/lock", "/app"]).await,
    );
    assert!(
        output.code == Some(1) && output.stderr.contains("ephemeral"),
        "{output:?}"
    );
    create(&client, "/unrelated", "", Persistent).await;
    follow_advice(&fixture, &output);
    assert_eq!(children(&client, "/app").await, ["config"]);
    assert!(client.exists("/unrelated").await.unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn one_batch_of_a_recursive_delete_advises_a_restore_of_all() {
    let (mut fixture, client) = start(24).await;
    for path in ["/app/a", "/app/b", "/app/c", "/app/earlier", "/other"] {
        create(&client, path, "", Persistent).await;
    }
    // The write after it separates this deletion from the series.
    let alone = delete(&client, &["/app/earlier"]).await;
    client.set("/other", "x", None).await.unwrap();
    delete(&client, &["/app/a"]).await;
    fixture.start("");
    client.sync("/").await.unwrap();
    let middle = delete(&client, &["/app/b"]).await;
    let last = delete(&client, &["/app/c", "/app"]).await;

    let orphan = undo(&fixture, middle);
    assert!(
        orphan.code == Some(1) && orphan.stderr.contains("zooid undo /app"),
        "{orphan:?}"
    );
    let output = undo(&fixture, last);
    assert!(
        output.code == Some(0)
            && output
                .stderr
                .contains("one of 3 transactions that deleted the 4 nodes of /app"),
        "{output:?}"
    );
    follow_advice(&fixture, &output);
    assert_eq!(children(&client, "/app").await, ["a", "b", "c"]);
    let output = undo(&fixture, alone);
    assert_eq!((output.code, &*output.stderr), (Some(0), ""), "{output:?}");
}

/// Copies the data directory, so that later sessions do not appear in its log.
fn copy_history(from: &Fixture, to: &std::path::Path) {
    std::fs::create_dir_all(to.join("version-2")).unwrap();
    for file in [from.files("log."), from.files("snapshot.")].concat() {
        std::fs::copy(&file, to.join("version-2").join(file.file_name().unwrap())).unwrap();
    }
}

fn undo_from(history: &std::path::Path, target: &Fixture, zxid: i64, more: &str) -> Output {
    let (history, server) = (history.display(), target.clients);
    target.run(&format!(
        "undo {zxid:#x} --data-dir {history} --server {server}{more}"
    ))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_history_of_another_ensemble_is_rejected() {
    // Both ensembles get the same paths, versions and zxids, but at different times.
    let mut ensembles = Vec::new();
    for host in [25, 26] {
        let (fixture, client) = start(host).await;
        create(&client, "/app/gone", "", Persistent).await;
        let set = client.set("/app", "new", None).await.unwrap().mzxid;
        let deleted = delete(&client, &["/app/gone"]).await;
        ensembles.push((fixture, client, [set, deleted]));
    }
    let [(source, _, zxids), (other, client, _)] = &ensembles[..] else {
        unreachable!()
    };
    for zxid in *zxids {
        let output = undo_from(&source.path("data"), other, zxid, " --assume-same-ensemble");
        assert!(
            output.code == Some(1) && output.stderr.contains("did not write this history"),
            "{output:?}"
        );
    }
    assert_eq!(client.get("/app").await.unwrap().0.unwrap(), b"new");
    assert!(children(client, "/app").await.is_empty());

    copy_history(source, &source.path("copy"));
    for zxid in *zxids {
        let output = undo_from(&source.path("copy"), source, zxid, "");
        assert_eq!(output.code, Some(0), "{output:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_that_lacks_the_transaction_is_rejected() {
    let (source, client) = start(27).await;
    let mut clone = Fixture::new(28);
    copy_history(&source, &clone.path("data"));
    clone.start("");
    create(&client, "/app/later", "", Persistent).await;
    let output = undo_from(
        &source.path("data"),
        &clone,
        delete(&client, &["/app/later"]).await,
        "",
    );
    assert!(
        output.code == Some(1) && output.stderr.contains("did not write this history"),
        "{output:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chroot_and_an_unverifiable_ensemble_are_rejected_with_advice() {
    let (fixture, client) = start(29).await;
    let (zxid, copy) = (delete(&client, &["/app"]).await, fixture.path("copy"));
    copy_history(&fixture, &copy);
    let output = undo_from(&copy, &fixture, zxid, "/tenant");
    let advice = format!("use --server {}/\n", fixture.clients);
    assert!(
        output.code == Some(1) && output.stderr.ends_with(&advice),
        "{output:?}"
    );
    let output = undo_from(&copy, &fixture, zxid, "/");
    assert_eq!(output.code, Some(1), "{output:?}");
    let (_, flag) = output.stderr.trim().split_once(", add").unwrap();
    let output = undo_from(&copy, &fixture, zxid, flag);
    assert_eq!(output.code, Some(0), "{output:?}");
    assert!(client.exists("/app").await.unwrap().is_some());
}
