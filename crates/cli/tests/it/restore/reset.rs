//! `zooid reset` on members, and on servers that have the only copy.

use std::fs;

use crate::restore::accidents::{assert_serves, expect, has, put, write_nodes};
use crate::restore::members::Ensemble;
use crate::restore::servers::Server;
use crate::restore::sites::command;

#[tokio::test]
async fn a_member_that_was_reset_synchronises_and_keeps_a_copy() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let ensemble = Ensemble::new(dir.path(), 3);
    let data = ensemble.data(3);
    write_nodes(&data, &["/foreign"]).await;
    let [one, _two] = [1, 2].map(|id| ensemble.found(id));
    put(&one.client().await, "/app").await;

    let reset = |options| {
        command(&format!(
            "reset -c {} {options}",
            ensemble.config(3).display()
        ))
    };
    expect(0, reset("--dry-run"), &["Nothing was changed"]);
    expect(0, reset(""), &["zooid-replaced.1"]);
    expect(0, reset(""), &["has no data"]);
    assert_serves(&data.join("zooid-replaced.1"), "/foreign", "/app").await;
    let three = ensemble.start(3);
    let client = three.client().await;
    assert!(has(&client, "/app").await && !has(&client, "/foreign").await);

    expect(1, reset(""), &["--on-restart"]);
    expect(0, reset("--on-restart"), &["when it next starts"]);
    drop(three);
    let three = ensemble.start(3);
    assert!(has(&three.client().await, "/app").await);
    assert!(data.join("zooid-replaced.2").exists() && !data.join("zooid-reset").exists());
}

#[tokio::test]
async fn the_only_copy_is_reset_only_with_force() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let data = dir.path().join("data");
    let reset = |options| command(&format!("reset --data-dir {} {options}", data.display()));
    expect(1, reset(""), &["is not a directory"]);
    write_nodes(&data, &["/app"]).await;
    for options in ["", "--dry-run", "--on-restart"] {
        expect(1, reset(options), &["the only copy", "--force"]);
    }
    // An idle server has no log open.
    let server = Server::alone(&data, &[]);
    expect(1, reset("--force"), &[]);
    drop(server);
    assert_serves(&data, "/app", "/other").await;
    expect(0, reset("--force"), &["zooid-replaced.1"]);
    assert_serves(&data, "/", "/app").await;
}

/// The stored membership is the only record that the founder of a grown ensemble has peers.
#[tokio::test]
async fn a_reset_founder_keeps_the_stored_membership() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let ensemble = Ensemble::new(dir.path(), 3);
    let [_two, three] = [2, 3].map(|id| {
        ensemble.add_settings(id, "reconfigEnabled=true");
        ensemble.found(id)
    });
    put(&three.client().await, "/app").await;
    let text = fs::read_to_string(ensemble.config(1)).expect("readable");
    let members = Vec::from_iter(text.lines().filter(|line| line.starts_with("server.")));
    let stored = ensemble.data(1).join("zoo1.cfg.dynamic.1");
    fs::write(&stored, members.join("\n")).expect("room");
    ensemble.configure(1, &[1]);
    ensemble.add_settings(1, "reconfigEnabled=true\nstandaloneEnabled=false");
    let reset = format!("reset -c {}", ensemble.config(1).display());
    expect(0, command(&reset), &[]);
    assert!(stored.exists());
    assert!(has(&ensemble.start(1).client().await, "/app").await);
}

/// Two such members would otherwise found an empty ensemble while the third is down.
#[tokio::test]
async fn without_autocreate_a_reset_member_may_not_vote() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let ensemble = Ensemble::new(dir.path(), 3);
    ensemble.add_settings(1, "db.autocreate=false");
    write_nodes(&ensemble.data(1), &["/old"]).await;
    let marker = ensemble.data(1).join("initialize");
    fs::write(&marker, "").expect("room");
    let reset = format!("reset -c {}", ensemble.config(1).display());
    expect(0, command(&reset), &[]);
    assert!(!marker.exists());
}

/// With `--peers`, the membership is stored in the data directory.
#[tokio::test]
async fn an_interrupted_reset_is_completed_and_retires_the_stored_membership() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    write_nodes(dir.path(), &["/app"]).await;
    let [list, recovered, obstacle] = [
        "zoo.cfg.dynamic.7",
        "zooid-recovered",
        "before-reset.zoo.cfg.dynamic.7",
    ]
    .map(|name| dir.path().join(name));
    fs::write(&list, "server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\n").expect("room");
    fs::write(&recovered, r#"{"epoch":7}"#).expect("room");
    fs::create_dir(&obstacle).expect("room");
    let reset = format!("reset --data-dir {}", dir.path().display());
    expect(1, command(&reset), &["zoo.cfg.dynamic.7"]);
    assert!(dir.path().join("zooid-reset").exists());
    fs::remove_dir(obstacle).expect("it exists");
    expect(0, command(&reset), &[]);
    assert!(!list.exists() && !recovered.exists());
    assert_serves(&dir.path().join("zooid-replaced.1"), "/app", "/other").await;
}
