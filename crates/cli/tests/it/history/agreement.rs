//! Every front end reports the same changes for the same log.

use std::collections::BTreeSet;

use serde_json::Value;
use zooid_client::CreateMode::{Container, Ephemeral, Persistent};
use zooid_client::{Acl, Op, acl};

use crate::history::fixture::{Fixture, create, items, text};

/// A change as `path zxid kind data`.
fn line(path: &str, change: &Value, kind: &str, data: &Value) -> String {
    let data = data.as_str().filter(|_| kind != "acl").unwrap_or("-");
    format!("{path} {} {kind} {data}", text(change, "zxid"))
}

fn from_log(fixture: &Fixture) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for transaction in fixture.run("log --json --data-dir data").json() {
        for node in items(&transaction["nodes"]) {
            let kind = match (text(node, "change"), text(&transaction, "operation")) {
                ("created", _) => "create",
                ("deleted", _) => "delete",
                (_, "setACL") => "acl",
                _ => "set",
            };
            all.insert(line(
                text(node, "path"),
                &transaction,
                kind,
                &node["after"]["text"],
            ));
        }
    }
    all
}

fn from_stream(fixture: &Fixture) -> BTreeSet<String> {
    let changes = fixture.changes("--from oldest").json();
    changes
        .iter()
        .map(|change| {
            line(
                text(change, "path"),
                change,
                text(change, "kind"),
                &change["data"],
            )
        })
        .collect()
}

fn from_view(fixture: &Fixture, paths: &[&str], limit: usize) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for path in paths {
        let mut before = String::new();
        loop {
            let page = fixture.get(&format!("/v1/history{path}?limit={limit}{before}"));
            assert_eq!(page["trouble"], Value::Null);
            all.extend(
                items(&page["changes"])
                    .iter()
                    .map(|change| line(path, change, text(change, "kind"), &change["data"])),
            );
            let Some(next) = page["next"].as_str() else {
                break;
            };
            before = format!("&before={next}");
        }
    }
    all
}

async fn front_ends_agree(host: u8, settings: &str) {
    let mut fixture = Fixture::new(host);
    fixture.start(settings);
    let (client, owner) = (fixture.client().await, fixture.client().await);
    create(&client, "/a", "1", Persistent).await;
    client.set("/a", "2", None).await.unwrap();
    let readable = [
        Acl::new(31, "world", "anyone"),
        Acl::new(1, "ip", "10.0.0.1"),
    ];
    client.set_acl("/a", &readable, None).await.unwrap();
    let open = acl::open();
    client
        .multi(&[
            Op::create("/box", "3", &open, Container),
            Op::delete("/a", None),
        ])
        .await
        .unwrap();
    let failed = [
        Op::create("/never", "", &open, Persistent),
        Op::delete("/a", None),
    ];
    client.multi(&failed).await.unwrap_err();
    // One session closes in the log file that has its nodes' creation, the other in a later one.
    for path in ["/lock", "/released"] {
        create(&client, path, "4", Ephemeral).await;
    }
    client.delete("/released", None).await.unwrap();
    create(&owner, "/released", "5", Persistent).await;
    create(&owner, "/old-lock", "6", Ephemeral).await;
    client.close().await;
    fixture.start(settings);
    fixture.client().await.close().await;
    owner.sync("/").await.unwrap();
    owner.set("/old-lock", "7", None).await.unwrap();
    owner.close().await;
    assert_eq!(fixture.files("log.").len(), 2);

    let log = from_log(&fixture);
    let deleted: Vec<&str> = log
        .iter()
        .filter(|one| one.contains(" delete "))
        .filter_map(|one| one.split(' ').next())
        .collect();
    assert_eq!(deleted, ["/a", "/lock", "/old-lock", "/released"]);
    assert_eq!(log.len(), 13, "{log:#?}");
    assert_eq!(from_stream(&fixture), log);
    let paths = ["/a", "/box", "/never", "/lock", "/released", "/old-lock"];
    for limit in [1, 100] {
        assert_eq!(from_view(&fixture, &paths, limit), log, "limit={limit}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn log_history_and_changes_agree() {
    front_ends_agree(1, "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn they_agree_when_close_session_does_not_list_its_nodes() {
    front_ends_agree(2, "closeSessionTxn.enabled=false").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_restore_preview_agrees_with_a_dry_run() {
    let mut fixture = Fixture::new(3);
    fixture.start("backup.place=backup\nbackup.intervalInSeconds=1");
    let client = fixture.client().await;
    fixture.await_backup(1);
    create(&client, "/was-ephemeral", "", Ephemeral).await;
    let mut at = 0;
    for path in ["/same", "/changed", "/deleted", "/deleted/child", "/taken"] {
        at = create(&client, path, "old", Persistent).await;
    }
    client.set("/changed", "new", None).await.unwrap();
    for path in ["/deleted/child", "/deleted", "/taken", "/was-ephemeral"] {
        client.delete(path, None).await.unwrap();
    }
    for path in ["/was-ephemeral", "/new", "/new/child", "/locks"] {
        create(&client, path, "", Persistent).await;
    }
    for path in ["/taken", "/locks/held"] {
        create(&client, path, "", Ephemeral).await;
    }
    fixture.await_backup(at);

    let preview = fixture.get(&format!("/v1/backups?zxid={at:#x}"));
    let sign = |change: &Value| match text(change, "kind") {
        "create" => '+',
        "delete" => '-',
        _ => '~',
    };
    let previewed: BTreeSet<String> = items(&preview["first"])
        .iter()
        .map(|change| format!("{} {}", sign(change), text(change, "path")))
        .collect();
    let dry_run = fixture.run(&format!(
        "restore --into {} --backup backup --at {at:#x} --dry-run",
        fixture.clients
    ));
    let lines = dry_run
        .stdout
        .lines()
        .filter(|line| line.starts_with(['+', '-', '~']) && !line.contains("sequen"));
    let planned: BTreeSet<String> = lines
        .map(|line| line.split(' ').take(2).collect::<Vec<_>>().join(" "))
        .collect();
    assert_eq!(previewed, planned, "{dry_run:?}");
    assert!(
        previewed.iter().eq([
            "+ /deleted",
            "+ /deleted/child",
            "- /new",
            "- /new/child",
            "~ /changed"
        ]),
        "{previewed:?}"
    );
}
