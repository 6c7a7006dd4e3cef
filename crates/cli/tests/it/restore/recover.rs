//! Recovery from quorum loss, including old members that return.

use std::fs;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use zooid_client::{Client, CreateMode, acl};

use crate::restore::members::Ensemble;
use crate::restore::servers::{Server, assert_says, connect, copy, run, zooid};
use crate::server::WAIT_TIMEOUT;

fn recover(ensemble: &Ensemble, id: usize, words: &[&str]) -> (Option<i32>, String) {
    run(zooid()
        .args(["recover", "-c"])
        .arg(ensemble.config(id))
        .args(words))
}

async fn put(client: &Client, path: &str) {
    let (open, mode) = (acl::open(), CreateMode::Persistent);
    let created = client.create(path, path, &open, mode).await;
    created.unwrap_or_else(|error| panic!("{error}"));
}

async fn has(client: &Client, path: &str) -> bool {
    client.exists(path).await.expect(path).is_some()
}

/// Waits until a member's status report contains `line`.
async fn await_report(member: &Server, line: &str) {
    let (started, address) = (Instant::now(), member.address());
    loop {
        let report =
            zooid_probe::four_letter_word(&address, "srvr zooid\n", None, WAIT_TIMEOUT).await;
        let report = report.unwrap_or_default();
        if report.contains(line) {
            return;
        }
        assert!(started.elapsed() < WAIT_TIMEOUT, "no {line:?} in {report}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// `/known` is durable on member 1, because every quorum included that member when it was written.
async fn all_with_known(ensemble: &Ensemble) -> [Server; 3] {
    let [one, two] = [1, 2].map(|id| ensemble.found(id));
    let client = one.client().await;
    put(&client, "/known").await;
    // This session is still open when the quorum is lost.
    let lock = client
        .create("/lock", "", &acl::open(), CreateMode::Ephemeral)
        .await;
    lock.expect("an ephemeral node");
    client.abandon().await;
    let three = ensemble.start(3);
    three.client().await.close().await;
    [one, two, three]
}

#[tokio::test]
async fn a_member_with_old_data_follows_the_recovered_ensemble() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let ensemble = Ensemble::new(dir.path(), 3);
    let [one, two, three] = all_with_known(&ensemble).await;
    // Members 2 and 3 continue without member 1, and then both fail.
    drop(one);
    let client = connect(&format!("{},{}", two.address(), three.address())).await;
    put(&client, "/unknown").await;
    client.close().await;

    let (code, said) = recover(&ensemble, 1, &["--lost", "2,3", "--yes"]);
    assert_eq!(code, Some(1), "{said}");
    assert_says(
        &said,
        &[
            "NOTHING WAS CHANGED",
            "server.2 may be running",
            "server.3 may be running",
        ],
    );
    drop((two, three));
    let old = copy(&ensemble.data(3), &dir.path().join("old3"));

    let before =
        fs::read(ensemble.data(1).join("version-2/currentEpoch")).expect("it led or followed");
    let (code, said) = recover(&ensemble, 1, &[]);
    assert_eq!(code, Some(0), "{said}");
    let advice = [
        "server.1 has the latest data",
        "server.2: does not answer, and its data is not available",
        "Writes after 0x",
        "--lost 2,3 --yes",
    ];
    assert_says(&said, &advice);
    let (code, said) = recover(&ensemble, 1, &["--yes"]);
    assert_eq!(code, Some(1), "{said}");
    assert_says(&said, &["--lost"]);
    let epoch = fs::read(ensemble.data(1).join("version-2/currentEpoch")).expect("it is there");
    assert_eq!(epoch, before, "nothing was changed");

    // With the data of member 2 there is a quorum.
    let second = copy(&ensemble.data(2), &dir.path().join("copy"));
    let (code, said) = recover(
        &ensemble,
        1,
        &[second.to_str().expect("text"), "--lost", "3", "--yes"],
    );
    assert_eq!(code, Some(1), "{said}");
    assert_says(&said, &["form a quorum"]);

    // The log of a member may be elsewhere.
    let bare = copy(&ensemble.data(2), &dir.path().join("bare"));
    for entry in fs::read_dir(bare.join("version-2")).expect("a copy") {
        let path = entry.expect("readable").path();
        if path.display().to_string().contains("/log.") {
            fs::remove_file(path).expect("it is there");
        }
    }
    let (code, said) = run(zooid()
        .arg("recover")
        .arg(&bare)
        .arg("-c")
        .arg(ensemble.config(1)));
    assert_eq!(code, Some(1), "{said}");
    assert_says(&said, &["has snapshots and no log"]);

    let (code, said) = recover(&ensemble, 1, &["--lost", "2,3", "--yes"]);
    assert_eq!(code, Some(0), "{said}");
    let steps = [
        "Done.",
        "The members are",
        "server.3=",
        "Start this member first",
    ];
    assert_says(&said, &steps);
    let record = fs::read_to_string(ensemble.data(1).join("zooid-recovered")).expect("a record");
    assert_says(&record, &["\"given_up\":[2,3]"]);

    // Member 2 is recreated with the same files.
    fs::remove_dir_all(ensemble.data(2).join("version-2")).expect("it was there");
    copy(
        &ensemble.data(1).join("version-2"),
        &ensemble.data(2).join("version-2"),
    );
    let [one, two] = [1, 2].map(|id| ensemble.start(id));
    let client = connect(&format!("{},{}", one.address(), two.address())).await;
    assert!(has(&client, "/known").await && !has(&client, "/unknown").await);
    assert!(
        !has(&client, "/lock").await,
        "the old sessions have expired"
    );
    put(&client, "/new").await;
    client.close().await;

    // Member 3 returns with more of the old history than any other member.
    let three = ensemble.start(3);
    let client = three.client().await;
    client.sync("/").await.expect("there is a leader");
    assert!(has(&client, "/new").await && !has(&client, "/unknown").await);
    client.close().await;

    // Writes that only the old members had can be restored from their data directories.
    let advised = format!(
        "restore --into {} --keep-new --dry-run --data-dir",
        one.address()
    );
    let (code, said) = run(zooid().args(advised.split(' ')).arg(&old));
    assert_eq!(code, Some(0), "{said}");
    assert_says(&said, &["+ /unknown", "1 nodes would be created"]);
    let (code, said) = run(zooid()
        .args([
            "restore",
            "--into",
            &one.address(),
            "--path",
            "/unknown",
            "--data-dir",
        ])
        .arg(old));
    assert_eq!(code, Some(0), "{said}");
    assert_says(&said, &["1 nodes created"]);
    drop((one, two, three));
}

#[tokio::test]
async fn a_member_that_knows_more_of_the_past_does_not_win() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let ensemble = Ensemble::new(dir.path(), 3);
    let [one, two, three] = all_with_known(&ensemble).await;
    drop(one);
    let client = connect(&format!("{},{}", two.address(), three.address())).await;
    put(&client, "/unknown").await;
    client.close().await;
    // A clean stop records everything that member 2 knows to be committed.
    two.client().await.close().await;
    let mut two = two;
    kill_process(Pid::from_child(&two.child), Signal::TERM).expect("it runs");
    assert!(two.child.wait().expect("it exits").success());
    drop(three);
    let (code, said) = recover(&ensemble, 1, &["--lost", "2,3", "--yes"]);
    assert_eq!(code, Some(0), "{said}");

    // Member 2 wrongly starts with its old data before any new write. It must not lead, although it has more of the old
    // epoch. No quorum has served the fork yet, so it keeps its data until it is reset.
    let [one, two] = [1, 2].map(|id| ensemble.start(id));
    await_report(&two, r#"{member="1",state="foreign"}"#).await;
    drop(two);
    let (code, said) = run(zooid().args(["reset", "-c"]).arg(ensemble.config(2)));
    assert_eq!(code, Some(0), "{said}");
    let two = ensemble.start(2);
    let client = one.client().await;
    put(&client, "/new").await;
    client.close().await;
    let three = ensemble.start(3);
    for server in [&two, &three] {
        let client = server.client().await;
        client.sync("/").await.expect("there is a leader");
        assert!(has(&client, "/known").await && !has(&client, "/unknown").await);
        client.close().await;
    }
}

#[tokio::test]
async fn a_recovery_ends_the_wait_for_an_absent_member() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let ensemble = Ensemble::new(dir.path(), 3);
    ensemble.list_client_ports();
    let [one, two, three] = all_with_known(&ensemble).await;
    drop(one);
    put(&three.client().await, "/unknown").await;
    drop((two, three));
    fs::remove_dir_all(ensemble.data(2).join("version-2")).expect("it was there");
    let [one, two] = [1, 2].map(|id| ensemble.start(id));
    await_report(&two, r#"zk_data_recovery{cause="empty"}"#).await;

    drop(one);
    let (code, said) = recover(&ensemble, 1, &["--lost", "3", "--yes"]);
    assert_eq!(code, Some(0), "{said}");
    assert_says(&said, &["may be lost"]);
    let _one = ensemble.start(1);
    let client = two.client().await;
    assert!(has(&client, "/known").await && !has(&client, "/unknown").await);
}

#[tokio::test]
async fn the_zxid_of_a_member_with_only_tls_is_read() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let ensemble = Ensemble::new(dir.path(), 3);
    let [one, two, three] = all_with_known(&ensemble).await;
    drop(one);
    put(&two.client().await, "/unknown").await;
    drop((two, three));
    ensemble.require_tls();
    let (_two, started) = (ensemble.start(2), Instant::now());
    loop {
        let (_, said) = recover(&ensemble, 1, &[]);
        if said.contains("it has newer data, up to 0x") {
            break;
        }
        assert!(started.elapsed() < WAIT_TIMEOUT, "{said}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

#[tokio::test]
async fn migrate_does_not_advise_restarting_a_foreign_member() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [ensemble, other] = ["a", "b"].map(|name| Ensemble::new(&dir.path().join(name), 3));
    ensemble.list_client_ports();
    let [one, _two, three] = all_with_known(&ensemble).await;
    drop((three, all_with_known(&other).await));
    fs::remove_dir_all(ensemble.data(3)).expect("it was there");
    fs::rename(other.data(3), ensemble.data(3)).expect("it was there");
    let three = ensemble.start(3);
    await_report(&three, "zk_data_state{state=\"foreign\"}\t1").await;
    for (words, exit) in [("check", 1), ("plan", 1), ("follow --patience 1", 3)] {
        let words = format!("migrate {words} --to java --admin-port 0 {}", one.address());
        let (code, said) = run(zooid().args(words.split(' ')));
        assert_eq!(code, Some(exit), "{said}");
        assert_says(&said, &["is foreign"]);
        for advice in ["restart it", "If you are replacing it"] {
            assert!(!said.contains(advice), "{said}");
        }
    }
}

#[tokio::test]
async fn survivor_serves_alone_and_a_repeated_recovery_raises_its_zxids() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let ensemble = Ensemble::new(dir.path(), 3);
    drop(all_with_known(&ensemble).await);
    let alone = ["--lost", "2,3", "--alone", "--yes"];
    let (code, said) = recover(&ensemble, 1, &alone);
    assert_eq!(code, Some(0), "{said}");
    assert_says(&said, &["The only member is", "--above-zxid"]);
    let above = ["--above-zxid", "0x7000000000000005"];
    let (code, said) = recover(&ensemble, 1, &[&alone[..], &above].concat());
    assert_eq!(code, Some(0), "{said}");

    let survivor = ensemble.start(1);
    let client = survivor.client().await;
    assert!(has(&client, "/known").await && !has(&client, "/lock").await);
    put(&client, "/later").await;
    let stat = client.exists("/later").await.expect("it answers");
    assert!(stat.expect("it exists").czxid > 0x7000_0000_0000_0005);
}
