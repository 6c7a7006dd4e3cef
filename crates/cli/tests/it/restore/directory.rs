//! Restores into an empty data directory, for a standalone server and for an ensemble.

use std::fs;
use std::time::Duration;

use zooid_client::{Client, CreateMode, acl};

use crate::restore::backups::{back_up, restore};
use crate::restore::members::Ensemble;
use crate::restore::servers::{Server, assert_says, connect, run, zooid};

async fn put(client: &Client, path: &str) -> i64 {
    let (open, mode) = (acl::open(), CreateMode::Persistent);
    let created = client.create2(path, path, &open, mode).await;
    created.unwrap_or_else(|error| panic!("{error}")).1.czxid
}

async fn has(client: &Client, path: &str) -> bool {
    client.exists(path).await.expect(path).is_some()
}

#[tokio::test]
async fn a_backup_of_one_server_becomes_three_others() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (data, place) = (dir.path().join("old"), dir.path().join("backup"));
    let server = Server::alone(&data, &[]);
    let client = server.client().await;
    put(&client, "/one").await;
    let owned = client
        .create("/owner", "", &acl::open(), CreateMode::Ephemeral)
        .await;
    owned.expect("an ephemeral node");
    let then = put(&client, "/two").await;
    put(&client, "/three").await;
    client.close().await;
    drop(server);
    back_up(&data, &place).await;

    let ensemble = Ensemble::new(dir.path(), 3);
    let at = format!("0x{then:x}");
    for id in 1..=3 {
        // The epoch comes from the clock. Members 1 and 2 get different ones, as they usually do.
        let second = jiff::Timestamp::now().as_second();
        while id == 2 && jiff::Timestamp::now().as_second() == second {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let number = id.to_string();
        let (code, said) = restore(
            &place,
            &ensemble.data(id),
            &["--at", &at, "--myid", &number],
        );
        assert_eq!(code, Some(0), "{said}");
        assert_says(
            &said,
            &[&format!("zxid {at}"), "Start it first", "zooid user list"],
        );
    }
    let members = [1, 2, 3].map(|id| ensemble.start(id));
    let addresses = members.each_ref().map(Server::address).join(",");
    let client = connect(&addresses).await;
    assert!(has(&client, "/one").await && has(&client, "/two").await);
    assert!(!has(&client, "/three").await);
    let list = client.get_config().await.expect("readable").0;
    let list = String::from_utf8(list.unwrap_or_default()).expect("text");
    assert_says(&list, &["server.1=", "server.3="]);
    put(&client, "/new").await;
    client.close().await;
    for member in &members {
        let client = member.client().await;
        client.sync("/").await.expect("there is a leader");
        assert!(has(&client, "/new").await && !has(&client, "/owner").await);
        client.close().await;
    }

    // A member that has lost its disk must not rejoin with the restored, older state.
    let [one, two, three] = members;
    drop(three);
    fs::remove_dir_all(ensemble.data(3).join("version-2")).expect("it was there");
    let config = ensemble.config(3);
    let (code, said) = run(zooid()
        .args(["restore", "--backup"])
        .arg(&place)
        .arg("-c")
        .arg(config));
    assert_eq!(code, Some(1), "{said}");
    assert_says(&said, &["server.1 may be running", "needs no backup"]);
    assert!(!ensemble.data(3).join("version-2").exists());
    drop((one, two));
}

#[tokio::test]
async fn members_of_the_backup_that_do_not_apply_are_named() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [data, first, second] = ["old", "first", "second"].map(|name| dir.path().join(name));
    let server = Server::alone(&data, &[]);
    put(&server.client().await, "/one").await;
    drop(server);
    back_up(&data, &first).await;
    let ensemble = Ensemble::new(dir.path(), 4);
    let restore = |place: &std::path::Path, id: usize, members: &[usize]| {
        ensemble.configure(id, members);
        let (code, said) = run(zooid()
            .args(["restore", "--backup"])
            .arg(place)
            .arg("-c")
            .arg(ensemble.config(id)));
        assert_eq!(code, Some(0), "{said}");
        said
    };
    // The members of this history come from a restore, and from no reconfiguration.
    restore(&first, 1, &[1, 3, 4]);
    back_up(&ensemble.data(1), &second).await;

    let said = restore(&second, 3, &[1, 2, 3]);
    assert_says(&said, &["the backup lists others", "server.4="]);
    let said = restore(&second, 3, &[1, 3, 4]);
    assert!(!said.contains("lists others"), "{said}");
}

#[tokio::test]
async fn data_of_a_server_are_not_replaced() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (data, place) = (dir.path().join("old"), dir.path().join("backup"));
    let server = Server::alone(&data, &[]);
    let client = server.client().await;
    put(&client, "/one").await;
    client.close().await;
    drop(server);
    back_up(&data, &place).await;

    let (code, said) = restore(&place, &data, &[]);
    assert_eq!(code, Some(1), "{said}");
    assert_says(&said, &["holds data of a server", "move it away first"]);

    // A restored directory may be replaced until a server has written to it.
    let new = dir.path().join("new");
    for _ in 0..2 {
        let (code, said) = restore(&place, &new, &[]);
        assert_eq!(code, Some(0), "{said}");
    }
    let server = Server::alone(&new, &[]);
    let client = server.client().await;
    assert!(has(&client, "/one").await);
    put(&client, "/two").await;
    let (code, said) = restore(&place, &new, &[]);
    assert_eq!(code, Some(1), "{said}");
    assert_says(&said, &["process", "uses"]);
    client.close().await;
    drop(server);
    let (code, said) = restore(&place, &new, &[]);
    assert_eq!(code, Some(1), "{said}");
    assert_says(&said, &["holds data of a server"]);

    // An interrupted restore leaves no file list, so the snapshot is assumed to be a server's.
    let record = new.join("zooid-restored");
    fs::write(&record, r#"{"files":null}"#).expect("room");
    let (code, said) = restore(&place, &new, &[]);
    assert_eq!(code, Some(1), "{said}");

    let (code, said) = restore(&place, &dir.path().join("other"), &["--at", "0x1000"]);
    assert_eq!(code, Some(1), "{said}");
    assert_says(&said, &["cannot restore 0x1000"]);
}

#[tokio::test]
async fn the_list_that_the_configuration_names_stays() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (data, place) = (dir.path().join("old"), dir.path().join("backup"));
    let server = Server::alone(&data, &[]);
    let client = server.client().await;
    put(&client, "/one").await;
    client.close().await;
    drop(server);
    back_up(&data, &place).await;

    let ensemble = Ensemble::new(dir.path(), 3);
    let (config, new) = (ensemble.config(1), ensemble.data(1));
    let text = fs::read_to_string(&config).expect("it was written");
    let (list, rest): (Vec<&str>, Vec<&str>) =
        text.lines().partition(|line| line.starts_with("server."));
    let [named, old] = ["0", "9"].map(|version| new.join(format!("zoo1.cfg.dynamic.{version}")));
    for path in [&named, &old] {
        fs::write(path, list.join("\n")).expect("room");
    }
    let rest = format!(
        "{}\ndynamicConfigFile={}\n",
        rest.join("\n"),
        named.display()
    );
    fs::write(&config, rest).expect("room");
    let mut command = zooid();
    command.args(["restore", "--myid", "1", "--backup"]);
    let (code, said) = run(command.arg(&place).arg("-c").arg(&config));
    assert_eq!(code, Some(0), "{said}");
    assert!(named.exists() && !old.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_has_the_newest_policy_of_its_own_history() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (data, place) = (
        |name: &str| dir.path().join(name),
        dir.path().join("backup"),
    );
    let succeed = |words: &[&str], name: &str| {
        let (code, said) = run(zooid().args(words).arg("--data-dir").arg(data(name)));
        assert_eq!(code, Some(0), "{said}");
        said
    };
    let change = async |name: &str, limits: &[u32]| {
        let server = Server::alone(&data(name), &[]);
        let (client, mut zxids) = (server.client().await, Vec::new());
        for limit in limits {
            succeed(&["reload", "--set", &format!("maxCnxns={limit}")], name);
            zxids.push(put(&client, &format!("/{limit}")).await);
        }
        drop(server);
        succeed(&["backup", "--backup", place.to_str().expect("text")], name);
        format!("{:#x}", zxids[0])
    };
    let at = change("old", &[101, 102]).await;
    let (_, said) = restore(&place, &data("probe"), &["--json"]);
    let restored: serde_json::Value = said.parse().expect("JSON");
    let point = [
        "--timeline",
        restored["timeline"].as_str().expect("a name"),
        "--at",
        &at,
    ];
    let expect = |name: &str, more: &[&str], limit: u32| {
        let (code, said) = restore(&place, &data(name), &[&point, more].concat());
        assert_eq!(code, Some(0), "{said}");
        let _server = Server::alone(&data(name), &[]);
        assert_says(
            &succeed(&["reload"], name),
            &[&format!("maxCnxns={limit} (policy)")],
        );
    };
    change("unrelated", &[201, 202, 203]).await;
    expect("chosen", &["--policy-at", &at], 101);
    expect("first", &[], 102);
    change("first", &[103]).await;
    expect("second", &[], 103);
}
