//! Restores after the history was cut, replaced or damaged. The tests follow the advice in each error.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::Value;
use zooid_backup::{Archive, EncryptionKeys, PointInTime, Timeline};
use zooid_client::{Client, CreateMode, Options, SessionState, acl};
use zooid_http::client::Request;
use zooid_store::{DataDirs, OsFileSystem};

use crate::restore::backups::{back_up, back_up_as, restore};
use crate::restore::servers::{Server, assert_says, run, zooid};
use crate::restore::sites::{command, run_quoted};
use crate::server::WAIT_TIMEOUT;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Creates a node and returns its path and zxid.
async fn create(client: &Client, path: &str, mode: CreateMode) -> (String, i64) {
    let (path, stat) = client
        .create2(path, "", &acl::open(), mode)
        .await
        .expect(path);
    (path, stat.czxid)
}

pub(crate) async fn put(client: &Client, path: &str) -> i64 {
    create(client, path, CreateMode::Persistent).await.1
}

pub(crate) async fn has(client: &Client, path: &str) -> bool {
    client.exists(path).await.expect(path).is_some()
}

/// Runs a server on `data`, creates the nodes, and kills it. Returns their zxids.
pub(crate) async fn write_nodes(data: &Path, paths: &[&str]) -> Vec<i64> {
    write_nodes_with(data, paths, &[]).await
}

async fn write_nodes_with(data: &Path, paths: &[&str], options: &[&str]) -> Vec<i64> {
    let server = Server::alone(data, options);
    let client = server.client().await;
    let mut zxids = Vec::new();
    for path in paths {
        zxids.push(put(&client, path).await);
    }
    client.close().await;
    zxids
}

pub(crate) async fn assert_serves(data: &Path, present: &str, absent: &str) {
    let server = Server::alone(data, &[]);
    let client = server.client().await;
    assert!(has(&client, present).await && !has(&client, absent).await);
    client.close().await;
}

/// `source` is `--backup` or `--data-dir`.
fn restore_into(
    server: &Server,
    source: &str,
    from: &Path,
    words: &[&str],
) -> (Option<i32>, String) {
    run(zooid()
        .args(["restore", "--into", &server.address(), source])
        .arg(from)
        .args(words))
}

#[track_caller]
pub(crate) fn expect(code: i32, (actual, said): (Option<i32>, String), parts: &[&str]) -> String {
    assert_eq!(actual, Some(code), "{said}");
    assert_says(&said, parts);
    said
}

/// Returns the options at the end of an error.
fn advice(said: &str) -> Vec<&str> {
    let (_, options) = said.rsplit_once(" with ").expect("advice");
    options.split_whitespace().collect()
}

/// Flips a byte in the newest object whose name starts with `prefix`, and returns its name.
fn damage_newest(location: &Path, prefix: &str) -> String {
    let list = |dir: &Path| -> Vec<PathBuf> {
        fs::read_dir(dir)
            .expect("a directory")
            .map(|entry| entry.expect("readable").path())
            .collect()
    };
    let name = |path: &PathBuf| path.file_name().expect("a name").display().to_string();
    let timeline = list(&location.join("archive-1"))
        .into_iter()
        .find(|path| path.is_dir());
    let objects = list(&timeline.expect("a timeline")).into_iter();
    let newest = objects
        .filter(|path| name(path).starts_with(prefix))
        .max()
        .expect("an object");
    let mut bytes = fs::read(&newest).expect("readable");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 0x10;
    fs::write(&newest, bytes).expect("writable");
    name(&newest)
}

#[tokio::test]
async fn a_restore_expires_all_sessions() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [old, location, new] = ["old", "backup", "new"].map(|name| dir.path().join(name));
    let server = Server::alone(&old, &[]);
    let holder = server.client().await;
    let (_, then) = create(&holder, "/released", CreateMode::Ephemeral).await;
    holder.delete("/released", None).await.expect("it exists");
    create(&holder, "/held", CreateMode::Ephemeral).await;
    let credentials = holder.abandon().await;
    drop(server);
    back_up(&old, &location).await;

    expect(
        0,
        restore(&location, &new, &["--at", &format!("{then:#x}")]),
        &[],
    );
    let server = Server::alone(&new, &[]);
    let options = Options {
        attach: Some(credentials),
        patience: WAIT_TIMEOUT,
        ..Options::default()
    };
    match Client::connect(&server.address(), options).await {
        Ok(client) => assert_eq!(client.state(), SessionState::Expired),
        Err(error) => assert_says(&error.to_string().to_lowercase(), &["expired"]),
    }
    let client = server.client().await;
    assert!(!has(&client, "/released").await && !has(&client, "/held").await);
    put(&client, "/later").await;
    client.close().await;
    drop(server);

    // The log alone leads to the same tree: replay across the fork verifies the later digests.
    let snapshots = DataDirs::new(&new, None)
        .snapshots(&OsFileSystem)
        .expect("readable");
    for snapshot in snapshots.iter().filter(|snapshot| snapshot.zxid > 0) {
        fs::remove_file(&snapshot.path).expect("it exists");
    }
    expect(
        0,
        run(zooid().arg("verify").arg(&new)),
        &["snapshot.0 and", " and 0 sessions"],
    );
}

#[tokio::test]
async fn the_timeline_of_an_ensemble_that_restarted_empty_is_not_chosen() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [lost, empty, location, new] =
        ["lost", "empty", "backup", "new"].map(|name| dir.path().join(name));
    write_nodes(&lost, &["/app", "/app/task"]).await;
    let original = Timeline::begin(0);
    back_up_as(&lost, &location, &original, |_, _| {}).await;
    let server = Server::alone(&empty, &[]);
    let restarted = Timeline::begin(jiff::Timestamp::now().as_millisecond() + 2000);
    server.client().await.close().await;
    back_up_as(&empty, &location, &restarted, |_, _| {}).await;
    let (original, restarted) = (original.to_string(), restarted.to_string());

    let choices = [
        format!("--timeline {original}"),
        format!("--timeline {restarted}"),
    ];
    let choices = choices.each_ref().map(String::as_str);
    expect(1, restore(&location, &new, &[]), &choices);
    assert!(!new.join("version-2/snapshot.0").exists());
    expect(
        1,
        restore_into(&server, "--backup", &location, &["--path", "/app"]),
        &choices,
    );

    let wrong = restore_into(
        &server,
        "--backup",
        &location,
        &["--path", "/app", "--timeline", &restarted],
    );
    let said = expect(1, wrong, &["there was no node /app", choices[0]]);
    let words = [&["--path", "/app"], &advice(&said)[..]].concat();
    let point = format!("on timeline {original}");
    expect(
        0,
        restore_into(&server, "--backup", &location, &words),
        &["2 nodes created", &point],
    );
    expect(
        0,
        restore(&location, &new, &["--timeline", &original]),
        &[&point],
    );
    assert_serves(&new, "/app/task", "/other").await;
}

#[tokio::test]
async fn a_timeline_that_ends_in_the_future_is_not_taken_for_the_latest() {
    const DAY_MS: i64 = 86_400_000;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [old, location, restored, new] =
        ["old", "backup", "restored", "new"].map(|name| dir.path().join(name));
    let now_ms = jiff::Timestamp::now().as_millisecond();
    let [abandoned, current] = [now_ms - DAY_MS, now_ms].map(Timeline::begin);
    let zxids = write_nodes(&old, &["/early", "/abandoned"]).await;
    back_up_as(&old, &location, &abandoned, |zxid, payload| {
        if zxid > zxids[1] {
            payload[20..28].copy_from_slice(&(now_ms + 40 * DAY_MS).to_be_bytes());
        }
    })
    .await;
    expect(
        0,
        restore(&location, &restored, &["--at", &format!("{:#x}", zxids[0])]),
        &[],
    );
    write_nodes(&restored, &["/current"]).await;
    back_up_as(&restored, &location, &current, |_, _| {}).await;

    let choice = format!("--timeline {current}");
    expect(1, restore(&location, &new, &[]), &[&choice]);
    expect(
        0,
        restore(&location, &new, &choice.split(' ').collect::<Vec<_>>()),
        &[],
    );
    assert_serves(&new, "/current", "/abandoned").await;
}

#[tokio::test]
async fn a_deleted_path_is_reported_with_its_last_complete_state() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [data, location] = ["data", "backup"].map(|name| dir.path().join(name));
    let server = Server::alone(&data, &[]);
    let client = server.client().await;
    let paths = ["/app", "/app/a", "/app/b"];
    for path in paths {
        put(&client, path).await;
    }
    for (source, from) in [("--backup", &location), ("--data-dir", &data)] {
        for path in paths.iter().rev() {
            client.delete(path, None).await.expect(path);
        }
        if source == "--backup" {
            back_up(&data, &location).await;
        }
        let said = expect(
            1,
            restore_into(&server, source, from, &["--path", "/app"]),
            &["It was deleted at"],
        );
        let words = [&["--path", "/app"], &advice(&said)[..]].concat();
        expect(
            0,
            restore_into(&server, source, from, &words),
            &["restore point: zxid 0x", "3 nodes created"],
        );
    }
    client.close().await;
}

#[tokio::test]
async fn a_server_does_not_start_on_an_unfinished_restore() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [old, location, new] = ["old", "backup", "new"].map(|name| dir.path().join(name));
    write_nodes(&old, &["/early"]).await;
    write_nodes(&old, &["/late"]).await;
    let snapshots = DataDirs::new(&old, None)
        .snapshots(&OsFileSystem)
        .expect("readable");
    for snapshot in snapshots.iter().filter(|snapshot| snapshot.zxid > 0) {
        fs::remove_file(&snapshot.path).expect("it exists");
    }
    back_up(&old, &location).await;
    let segment = damage_newest(&location, "log.");

    let said = expect(1, restore(&location, &new, &[]), &[&segment]);
    let record = new.join("zooid-restored");
    let current = fs::read(&record).expect("a record");
    // The first record is what version 0.1.0 leaves behind.
    for content in [br#"{"files":null}"#.as_slice(), &current] {
        fs::write(&record, content).expect("writable");
        let mut server =
            Server::launch(zooid().args(["--client-port", "0", "--data-dir"]).arg(&new));
        server.wait_for("did not finish: run `zooid restore` again");
        assert_eq!(server.child.wait().expect("it exits").code(), Some(1));
    }
    expect(0, restore(&location, &new, &advice(&said)), &[]);
    assert_serves(&new, "/early", "/late").await;

    // Version 0.1.0 may have served from such a directory ever since.
    fs::write(&record, r#"{"files":null}"#).expect("writable");
    assert_serves(&new, "/early", "/late").await;
}

#[tokio::test]
async fn a_server_does_not_start_empty_after_a_restore_that_wrote_nothing() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [old, location, missing] = ["old", "backup", "missing"].map(|name| dir.path().join(name));
    write_nodes(&old, &["/app"]).await;
    back_up(&old, &location).await;
    let absent = format!("{} holds no backup", missing.display());
    expect(
        1,
        restore(&missing, &dir.path().join("typo"), &[]),
        &[&absent],
    );
    let no_key = ["--key-file", missing.to_str().expect("text")];
    let mistakes = [
        (&missing, &[][..]),
        (&location, &no_key),
        (&location, &["--at", "0x1000"]),
    ];
    for (index, (from, words)) in mistakes.into_iter().enumerate() {
        let new = dir.path().join(index.to_string());
        expect(1, restore(from, &new, words), &["no server starts on"]);
        let mut server =
            Server::launch(zooid().args(["--client-port", "0", "--data-dir"]).arg(&new));
        let advice = server.wait_for("did not finish: run `zooid restore` again");
        assert_eq!(server.child.wait().expect("it exits").code(), Some(1));
        if index == 0 {
            let (_, record) = advice.split_once("remove ").expect("advice");
            fs::remove_file(record).expect("it exists");
            assert_serves(&new, "/zookeeper", "/app").await;
            continue;
        }
        expect(0, restore(&location, &new, &[]), &[]);
        // The same mistake leaves a finished restore usable.
        expect(1, restore(from, &new, words), &[]);
        assert_serves(&new, "/app", "/other").await;
    }
}

#[tokio::test]
async fn a_damaged_snapshot_is_bypassed() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [old, location, new] = ["old", "backup", "new"].map(|name| dir.path().join(name));
    write_nodes(&old, &["/early"]).await;
    // A standalone server writes a snapshot after it has replayed its log.
    let server = Server::alone(&old, &[]);
    let started = Instant::now();
    while DataDirs::new(&old, None)
        .snapshots(&OsFileSystem)
        .expect("readable")
        .len()
        < 2
    {
        assert!(started.elapsed() < WAIT_TIMEOUT, "no second snapshot");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let client = server.client().await;
    put(&client, "/late").await;
    back_up(&old, &location).await;
    let snapshot = damage_newest(&location, "snapshot.");

    expect(0, restore(&location, &new, &[]), &[&snapshot]);
    assert_serves(&new, "/late", "/other").await;
    client.delete("/late", None).await.expect("it exists");
    expect(
        0,
        restore_into(&server, "--backup", &location, &[]),
        &[&snapshot, "1 nodes created"],
    );
    client.close().await;
}

#[tokio::test]
async fn a_time_is_refused_where_the_clock_ran_backwards() {
    /// The position of the time in a transaction's header.
    const TIME: std::ops::Range<usize> = 20..28;
    const START_MS: i64 = 1_790_000_000_000;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [old, location, new] = ["old", "backup", "new"].map(|name| dir.path().join(name));
    // Digests cover the timestamps that this test rewrites.
    let paths = ["/first", "/ahead", "/good", "/later"];
    let zxids = write_nodes_with(&old, &paths, &["-Dzookeeper.digest.enabled=false"]).await;
    // One transaction per minute, and one from a clock that is two hours ahead.
    let time_of = |zxid: i64| START_MS + zxid * 60_000;
    back_up_as(
        &old,
        &location,
        &Timeline::begin(START_MS),
        |zxid, payload| {
            let skew = if zxid == zxids[1] { 7_200_000 } else { 0 };
            payload[TIME].copy_from_slice(&(time_of(zxid) + skew).to_be_bytes());
        },
    )
    .await;
    let at = |zxid| PointInTime::Time(time_of(zxid)).to_string();
    let [first, good] = [zxids[0], zxids[2]].map(|zxid| format!("{zxid:#x}"));
    let choices = format!("--at {first} or --at {good}");

    let assert_lists_the_choice = |(code, listed): (Option<i32>, String)| {
        expect(0, (code, listed.clone()), &["/ahead", "/good"]);
        assert!(
            !listed.contains("/first") && !listed.contains("/later"),
            "{listed}"
        );
    };
    let said = expect(
        1,
        restore(&location, &new, &["--at", &at(zxids[2])]),
        &["ambiguous", &choices],
    );
    assert_lists_the_choice(run_quoted(&said, ""));
    let server = Server::alone(&old, &[]);
    expect(
        1,
        restore_into(&server, "--backup", &location, &["--at", &at(zxids[2])]),
        &[&choices],
    );
    expect(
        0,
        restore(&location, &new, &["--at", &at(zxids[0])]),
        &[&format!("zxid {first} at {}", at(zxids[0]))],
    );
    expect(0, restore(&location, &new, &["--at", &good]), &[]);
    assert_serves(&new, "/good", "/later").await;

    // A data directory with the same log is treated in the same way.
    let copy = dir.path().join("copy");
    expect(0, restore(&location, &copy, &["--exact"]), &[]);
    let dry_run = |zxid| {
        restore_into(
            &server,
            "--data-dir",
            &copy,
            &["--at", &at(zxid), "--dry-run", "--keep-new"],
        )
    };
    let said = expect(1, dry_run(zxids[2]), &[&choices]);
    let range = format!(
        "--data-dir {} --since {first} --until {good}",
        copy.display()
    );
    assert_lists_the_choice(run_quoted(&said, &range));
    expect(
        0,
        dry_run(zxids[0]),
        &[&format!("restore point: zxid {first}")],
    );
}

#[tokio::test]
async fn deleting_most_nodes_needs_consent() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let data = dir.path().join("data");
    let server = Server::alone(&data, &[]);
    let client = server.client().await;
    put(&client, "/app").await;
    let then = format!("{:#x}", put(&client, "/app/gone").await);
    client.delete("/app/gone", None).await.expect("it exists");
    for index in 0..12 {
        put(&client, &format!("/app/{index}")).await;
    }
    let restore = |words: &[&str]| {
        restore_into(
            &server,
            "--data-dir",
            &data,
            &[&["--path", "/app", "--at", &then], words].concat(),
        )
    };

    expect(
        1,
        restore(&[]),
        &["would delete 12 of the 13 nodes", "--allow-deletes 12"],
    );
    expect(
        1,
        restore(&["--allow-deletes", "11"]),
        &["--allow-deletes 12"],
    );
    assert!(has(&client, "/app/0").await && !has(&client, "/app/gone").await);
    expect(
        0,
        restore(&["--dry-run"]),
        &["- /app/11", "--allow-deletes 12"],
    );
    expect(
        0,
        restore(&["--keep-new"]),
        &["1 nodes created, 0 changed, 0 removed"],
    );
    expect(
        0,
        restore(&["--allow-deletes", "12"]),
        &["0 nodes created, 0 changed, 12 removed"],
    );
    client.close().await;
}

#[tokio::test]
async fn sequence_counters_do_not_go_back() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let data = dir.path().join("data");
    let server = Server::alone(&data, &[]);
    let client = server.client().await;
    let take_number = async || {
        let (path, _) = create(&client, "/lock/n-", CreateMode::EphemeralSequential).await;
        client.delete(&path, None).await.expect("it exists");
        path
    };
    put(&client, "/lock").await;
    for _ in 0..9 {
        take_number().await;
    }
    let then = format!("{:#x}", put(&client, "/lock/config").await);
    // The parent is restored both as part of the subtree and as a missing ancestor.
    for root in ["/lock", "/lock/config"] {
        for path in ["/lock/config", "/lock"] {
            client.delete(path, None).await.expect(path);
        }
        expect(
            0,
            restore_into(
                &server,
                "--data-dir",
                &data,
                &["--path", root, "--at", &then],
            ),
            &[],
        );
        assert_eq!(take_number().await, "/lock/n-0000000010");
    }
    client.close().await;
}

#[tokio::test]
async fn a_dry_run_and_the_console_preview_list_the_same_changes() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [data, location, config] = ["data", "backup", "zoo.cfg"].map(|name| dir.path().join(name));
    let [client_port, http_port] = zooid_ports::free_ports();
    let settings = format!(
        "dataDir={}\nclientPort={client_port}\nadmin.serverPort={http_port}\nbackup.place={}\nbackup.intervalInSeconds=1\n",
        data.display(),
        location.display()
    );
    fs::write(&config, settings).expect("writable");
    let mut server = Server::launch(zooid().args(["serve", "-c"]).arg(&config));
    server.await_clients();
    let client = server.client().await;
    let preview = async |query: &str| {
        let (address, started) = (format!("127.0.0.1:{http_port}"), Instant::now());
        loop {
            let response = Request::get(&address, &format!("/v1/backups?{query}"), WAIT_TIMEOUT)
                .send()
                .await;
            if let Some(response) = response.ok().filter(|response| response.status == 200) {
                let body = response.text(usize::MAX).await.expect("a body");
                return serde_json::from_str::<Value>(&body).expect("JSON");
            }
            assert!(started.elapsed() < WAIT_TIMEOUT, "no preview for {query}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    // The backup must have started before the restore point.
    preview("time=latest").await;

    for path in [
        "/same",
        "/data",
        "/acl",
        "/gone",
        "/gone/child",
        "/taken",
        "/zookeeper/quota/same",
    ] {
        put(&client, path).await;
    }
    let (_, then) = create(&client, "/was-ephemeral", CreateMode::Ephemeral).await;
    for path in [
        "/gone/child",
        "/gone",
        "/taken",
        "/was-ephemeral",
        "/zookeeper/quota/same",
    ] {
        client.delete(path, None).await.expect(path);
    }
    client.set("/data", "new", None).await.expect("it exists");
    let restricted = [
        acl::open()[0].clone(),
        zooid_client::Acl::new(1, "ip", "127.0.0.1"),
    ];
    client
        .set_acl("/acl", &restricted, None)
        .await
        .expect("it exists");
    for path in [
        "/new",
        "/new/child",
        "/pinned",
        "/was-ephemeral",
        "/zookeeper/other",
    ] {
        put(&client, path).await;
    }
    for path in ["/pinned/owner", "/taken"] {
        create(&client, path, CreateMode::Ephemeral).await;
    }

    let at = format!("{then:#x}");
    let preview = preview(&format!("zxid={at}")).await;
    let (_, said) = restore_into(
        &server,
        "--backup",
        &location,
        &["--at", &at, "--dry-run", "--json"],
    );
    let lines: Vec<Value> = said
        .lines()
        .map(|line| serde_json::from_str(line).expect(line))
        .collect();
    let paths = |changes: &[Value], kind: &str| {
        let changes = changes.iter().filter(|change| change["kind"] == kind);
        let mut paths: Vec<String> = changes
            .map(|change| change["path"].as_str().expect("a path").to_owned())
            .collect();
        paths.sort();
        paths
    };
    for (in_preview, in_dry_run, expected) in [
        (
            "create",
            "create",
            &["/gone", "/gone/child", "/zookeeper/quota/same"][..],
        ),
        ("change", "alter", &["/acl", "/data"]),
        ("delete", "remove", &["/new", "/new/child"]),
    ] {
        assert_eq!(paths(&lines, in_dry_run), expected);
        assert_eq!(
            paths(preview["first"].as_array().expect("a list"), in_preview),
            expected
        );
    }
    let sum = lines.last().expect("the totals");
    for key in ["timeline", "zxid", "time_ms"] {
        assert!(
            !sum[key].is_null() && sum[key] == preview[key],
            "{key}: {sum} and {preview}"
        );
    }
    client.close().await;
}

#[tokio::test]
async fn restore_and_undo_leave_link_state_alone() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let data = dir.path().join("data");
    let server = Server::alone(&data, &[]);
    let client = server.client().await;
    let before = format!("{:#x}", put(&client, "/app").await);
    put(&client, "/zooid").await;
    let linked = format!("{:#x}", put(&client, "/zooid/links").await);
    client
        .delete("/zooid/links", None)
        .await
        .expect("it exists");
    let identified = format!("{:#x}", put(&client, "/zooid/id").await);
    let restore = |words: &[&str]| restore_into(&server, "--data-dir", &data, words);
    let notice = "Zooid's own state";

    for at in [&before, &linked] {
        put(&client, "/new").await;
        let totals = "0 nodes created, 0 changed, 1 removed";
        expect(0, restore(&["--at", at]), &[totals, notice]);
    }
    expect(
        1,
        restore(&["--at", &linked, "--path", "/zooid"]),
        &[notice],
    );
    let undo = ["undo", &identified, "--server", &server.address()];
    expect(
        1,
        run(zooid().args(undo).arg("--data-dir").arg(&data)),
        &[notice],
    );
    assert!(has(&client, "/zooid/id").await && !has(&client, "/zooid/links").await);

    for path in ["/zooid/id", "/zooid"] {
        client.delete(path, None).await.expect(path);
    }
    expect(0, restore(&["--at", &linked]), &[notice]);
    assert!(!has(&client, "/zooid").await);
    client.close().await;
}

/// Runs `zooid backup` on a data directory.
pub(crate) fn take_backup(data: &Path, location: &Path) -> (Option<i32>, String) {
    run(zooid()
        .args(["backup", "--data-dir"])
        .arg(data)
        .arg("--backup")
        .arg(location))
}

#[tokio::test]
async fn a_missing_log_segment_does_not_roll_back_a_running_server() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [data, location] = ["data", "backup"].map(|name| dir.path().join(name));
    let server = Server::alone(&data, &[]);
    let client = server.client().await;
    for path in ["/app", "/app/a", "/app/b"] {
        put(&client, path).await;
        expect(0, take_backup(&data, &location), &[]);
    }
    let archive = Archive::open(location.to_str().expect("text"), EncryptionKeys::default());
    let catalog = archive
        .expect("a location")
        .catalog()
        .await
        .expect("readable");
    let middle = catalog.timelines[0].pieces[1].name();
    fs::remove_file(location.join(middle)).expect("it exists");

    let restore = |words: &[&str]| restore_into(&server, "--backup", &location, words);
    let said = expect(1, restore(&[]), &["missing the transactions"]);
    assert!(has(&client, "/app/a").await && has(&client, "/app/b").await);
    expect(0, restore(&advice(&said)), &["2 removed"]);
    client.close().await;
}

#[tokio::test]
async fn a_missing_log_segment_stops_a_restore_into_a_directory() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [data, location] = ["data", "backup"].map(|name| dir.path().join(name));
    let server = Server::alone(&data, &[]);
    let client = server.client().await;
    for path in ["/early", "/missing", "/stranded"] {
        put(&client, path).await;
        expect(0, take_backup(&data, &location), &[]);
    }
    let archive = Archive::open(location.to_str().expect("text"), EncryptionKeys::default());
    let catalog = archive.expect("a location").catalog().await;
    let middle = location.join(catalog.expect("readable").timelines[0].pieces[1].name());
    fs::remove_file(&middle).expect("it exists");

    for has_checkpoint in [true, false] {
        if !has_checkpoint {
            fs::remove_file(middle.with_file_name("mark")).expect("it exists");
            fs::remove_dir_all(location.join("checkpoints-2")).expect("it exists");
        }
        let new = dir.path().join(has_checkpoint.to_string());
        let refused = restore(&location, &new, &["--myid", "7"]);
        let said = expect(
            1,
            refused,
            &["missing the transactions", "no server starts"],
        );
        assert!(!new.join("version-2/snapshot.0").exists());
        let (_, line) = said.rsplit_once(" zooid ").expect(&said);
        expect(0, command(line), &[]);
        assert_eq!(fs::read(new.join("myid")).expect("it exists"), b"7\n");
        assert_serves(&new, "/early", "/missing").await;
    }
}

#[tokio::test]
async fn the_backup_of_a_restored_copy_does_not_overwrite_the_original() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [data, location, staging, staged] =
        ["data", "backup", "staging", "staged"].map(|name| dir.path().join(name));
    let server = Server::alone(&data, &[]);
    let client = server.client().await;
    put(&client, "/app").await;
    expect(0, take_backup(&data, &location), &[]);
    expect(0, restore(&location, &staging, &[]), &[]);
    write_nodes(&staging, &["/app/staging"]).await;
    expect(0, take_backup(&staging, &staged), &[]);
    put(&client, "/app/real").await;

    let restore = |words: &[&str]| restore_into(&server, "--backup", &staged, words);
    expect(
        1,
        restore(&["--path", "/app"]),
        &["restored copy", "--keep-new"],
    );
    assert!(has(&client, "/app/real").await && !has(&client, "/app/staging").await);
    let totals = "1 nodes created, 0 changed, 0 removed";
    expect(0, restore(&["--path", "/app", "--keep-new"]), &[totals]);
    client.close().await;
}

#[tokio::test]
async fn a_backup_whose_only_snapshot_is_damaged_is_not_reported_as_restorable() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [data, location, other, new] =
        ["data", "backup", "other", "new"].map(|name| dir.path().join(name));
    write_nodes(&data, &["/app"]).await;
    for _ in 0..2 {
        expect(0, take_backup(&data, &location), &["can be restored up to"]);
    }
    let snapshot = damage_newest(&location, "snapshot.");

    let parts = [snapshot.as_str(), "take a backup to a new location"];
    let verify = ["backup", "verify", "--backup"];
    expect(1, run(zooid().args(verify).arg(&location)), &parts);
    let said = expect(1, take_backup(&data, &location), &parts);
    assert!(!said.contains("can be restored up to"), "{said}");
    expect(0, take_backup(&data, &other), &[]);
    expect(0, restore(&other, &new, &[]), &[]);
    assert_serves(&new, "/app", "/other").await;
}
