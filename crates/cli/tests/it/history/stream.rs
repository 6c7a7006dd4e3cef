//! Where the change stream starts, and which cursors it rejects.

use std::fs;
use std::io::{BufRead as _, BufReader};

use serde_json::Value;
use zooid_client::Acl;
use zooid_client::CreateMode::{Ephemeral, Persistent};

use crate::history::fixture::{Fixture, create, items, text};

const BACKUP: &str = "backup.place=backup\nbackup.intervalInSeconds=1";

fn values<'v>(changes: &'v [Value], key: &str) -> Vec<&'v str> {
    changes.iter().map(|change| text(change, key)).collect()
}

/// The snapshots and the log are deleted, so ACLs, owners and previous values can only come from the tree.
#[tokio::test(flavor = "multi_thread")]
async fn a_live_reader_starts_from_the_tree_without_reading_files() {
    let mut fixture = Fixture::new(11);
    fixture.start("closeSessionTxn.enabled=false");
    let client = fixture.client().await;
    create(&client, "/lock", "held", Ephemeral).await;
    client.add_auth("digest", b"ann:secret").await.unwrap();
    client
        .create("/private", "", &[Acl::new(31, "auth", "")], Persistent)
        .await
        .unwrap();
    for file in [fixture.files("log."), fixture.files("snapshot.")].concat() {
        fs::remove_file(file).unwrap();
    }
    let streams = [("false", Value::Null), ("true", "held".into())].map(|(before, previous)| {
        let lines =
            BufReader::new(fixture.request(&format!("/v1/changes?from=now&before={before}")))
                .lines();
        let mut events = lines.filter_map(|line| {
            serde_json::from_str::<Value>(line.unwrap().strip_prefix("data: ")?).ok()
        });
        assert!(
            events
                .next()
                .is_some_and(|heartbeat| heartbeat["zxid"].is_string()),
            "before={before}"
        );
        (events, previous)
    });
    client.set("/private", "hidden", None).await.unwrap();
    client.close().await;
    for (mut events, previous) in streams {
        let change = events.find(|event| event["kind"].is_string()).unwrap();
        assert_eq!(
            (text(&change, "kind"), text(&change, "path")),
            ("delete", "/lock")
        );
        assert_eq!(change["before"]["data"], previous);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_abandons_later_cursors_and_keeps_earlier_ones() {
    let mut fixture = Fixture::new(12);
    fixture.start(BACKUP);
    let client = fixture.client().await;
    fixture.await_backup(1);
    let first = create(&client, "/config", "first", Persistent).await;
    let good = client.set("/config", "good", None).await.unwrap().mzxid;
    let bad = client.set("/config", "BAD", None).await.unwrap().mzxid;
    client.close().await;
    fixture.await_backup(bad);
    fixture.stop();
    fs::rename(fixture.path("data"), fixture.path("lost")).unwrap();
    let restored = fixture.run(&format!(
        "restore --backup backup --data-dir data --at {good:#x}"
    ));
    assert_eq!(restored.code, Some(0), "{restored:?}");
    fixture.start(BACKUP);

    let rejects_abandoned_cursors = |fixture: &Fixture| {
        for cursor in [format!("{bad:#x}"), format!("{bad:#x}.1")] {
            assert_eq!(
                fixture.status(&format!("/v1/changes?from={cursor}")),
                410,
                "{cursor}"
            );
        }
        let rejected = fixture.changes(&format!("--from {bad:#x}"));
        assert!(
            rejected.code == Some(3) && rejected.stderr.contains("from=state"),
            "{rejected:?}"
        );
    };
    let log = "log /config --json --reverse --data-dir data --backup backup";
    rejects_abandoned_cursors(&fixture);
    assert_eq!(
        values(
            &fixture.changes("--from state --prefix /config").json(),
            "data"
        ),
        ["good"]
    );
    let client = fixture.client().await;
    let new = client.set("/config", "new", None).await.unwrap().mzxid;
    client.close().await;
    rejects_abandoned_cursors(&fixture);
    let expected = ["first", "good", "new"];
    assert_eq!(
        values(
            &fixture.changes(&format!("--from {first:#x}")).json(),
            "data"
        ),
        expected[1..]
    );
    assert_eq!(
        values(&fixture.changes("--from oldest").json(), "data"),
        expected
    );
    let view = fixture.get("/v1/history/config");
    assert_eq!(
        values(items(&view["changes"]), "data"),
        ["new", "good", "first"]
    );
    let logged = fixture.run(log).json();
    assert!(
        logged
            .iter()
            .map(|one| text(&one["nodes"][0]["after"], "text"))
            .eq(expected),
        "{logged:?}"
    );

    // After a purge, the history before the fork comes from the old timeline, which also has the abandoned write.
    fixture.await_backup(new);
    fixture.start(BACKUP);
    let client = fixture.client().await;
    let newest = client.set("/config", "newest", None).await.unwrap().mzxid;
    client.close().await;
    fixture.purge(newest);
    rejects_abandoned_cursors(&fixture);
    let logged = fixture.run(log);
    assert_eq!(logged.code, Some(0), "{logged:?}");
    let view = fixture.get("/v1/history/config").to_string();
    for output in [logged.stdout, view, fixture.changes("--from oldest").stdout] {
        assert!(
            output.contains("\"first\"") && !output.contains("BAD"),
            "{output}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standalone_server_rejects_a_cursor_that_it_has_not_reached() {
    let mut fixture = Fixture::new(13);
    fixture.start("");
    assert_eq!(fixture.status("/v1/changes?from=0x1000"), 410);
    assert_eq!(fixture.changes("--from 0x1000").code, Some(3));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_cannot_be_decrypted_counts_as_none() {
    let mut fixture = Fixture::new(14);
    fs::write(
        fixture.path("key.pub"),
        fixture.run("backup keygen key.txt").stdout,
    )
    .unwrap();
    let settings = format!("{BACKUP}\nbackup.keyFile=key.pub");
    fixture.start(&settings);
    let client = fixture.client().await;
    fixture.await_backup(1);
    let old = create(&client, "/old", "", Persistent).await;
    let purged = create(&client, "/purged", "", Persistent).await;
    client.close().await;
    fixture.await_backup(purged);
    fixture.start(&settings);
    let client = fixture.client().await;
    let new = create(&client, "/new", "", Persistent).await;
    client.close().await;
    fixture.purge(new);

    let target = format!("/v1/changes?from={old:#x}");
    assert_eq!(fixture.status(&target), 410);
    let problem = fixture.get(&target);
    assert!(
        text(&problem, "detail").contains("the backup cannot be read"),
        "{problem}"
    );
    assert_eq!(fixture.changes(&format!("--from {old:#x}")).code, Some(3));
    assert_eq!(
        values(&fixture.changes("--from oldest").json(), "path"),
        ["/new"]
    );
}

#[test]
fn changes_recognizes_the_client_port() {
    let mut fixture = Fixture::new(15);
    fixture.start("");
    let output = fixture.run(&format!(
        "changes --server {} --no-follow --timeout 5",
        fixture.clients
    ));
    assert!(
        output.code == Some(1) && output.stderr.contains("is a client port"),
        "{output:?}"
    );
    assert_eq!(fixture.changes("--from now").code, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cursor_from_before_an_empty_disk_is_refused() {
    let mut fixture = Fixture::new(55);
    let mut cursors = Vec::new();
    for _ in 0..2 {
        fixture.stop();
        let _ = fs::remove_dir_all(fixture.path("data"));
        fixture.start("");
        for ahead in &cursors {
            assert_eq!(fixture.changes(&format!("--from {ahead}")).code, Some(3));
        }
        let client = fixture.client().await;
        for path in ["/a", "/b"] {
            create(&client, path, "", Persistent).await;
        }
        cursors.push(text(&fixture.changes("--from oldest").json()[0], "id").to_owned());
    }
    let bare = cursors[1].split_once('@').unwrap().0;
    assert_eq!(
        fixture.changes(&format!("--from {}", cursors[0])).code,
        Some(3)
    );
    for valid in [bare, &cursors[1]] {
        assert_eq!(
            values(&fixture.changes(&format!("--from {valid}")).json(), "path"),
            ["/b"]
        );
    }
}
