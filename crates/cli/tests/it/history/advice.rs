//! Runs the commands and options that the messages of the history and backup commands recommend.

use std::fs;

use zooid_client::CreateMode::Persistent;

use crate::history::fixture::{Fixture, Output, create};

#[track_caller]
fn succeeds(fixture: &Fixture, line: &str) -> Output {
    let output = fixture.run(line);
    assert_eq!(output.code, Some(0), "{line}: {output:?}");
    output
}

/// Runs a command that fails, and returns the arguments of the quoted command in its error.
#[track_caller]
fn advised(fixture: &Fixture, line: &str) -> String {
    let output = fixture.run(line);
    assert_ne!(output.code, Some(0), "{line}: {output:?}");
    let quoted = output
        .stderr
        .split_once("`zooid ")
        .and_then(|(_, rest)| rest.split_once('`'));
    quoted
        .unwrap_or_else(|| panic!("{line}: {output:?}"))
        .0
        .to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_history_commands_recommend_commands_that_work() {
    let mut fixture = Fixture::new(31);
    fixture.start("");
    let client = fixture.client().await;
    let created = create(&client, "/gone", "", Persistent).await;
    client.delete("/gone", None).await.unwrap();

    let log = advised(&fixture, "show /gone --data-dir data");
    let shown = succeeds(&fixture, &format!("{log} --data-dir data")).stdout;
    assert!(shown.contains(&format!("{created:#x}")), "{shown}");

    let server = fixture.clients;
    let undo = format!("undo {created:#x} --path /other --data-dir data --server {server}");
    let show = advised(&fixture, &undo);
    let shown = succeeds(&fixture, &format!("{show} --data-dir data")).stdout;
    assert!(shown.contains("/gone"), "{shown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_and_restore_recommend_commands_that_work() {
    let mut fixture = Fixture::new(32);
    fixture.start("dataLogDir=logs");
    let client = fixture.client().await;
    create(&client, "/app", "", Persistent).await;
    client.close().await;
    fixture.stop();

    fs::write(fixture.path("empty.txt"), "").unwrap();
    let back_up = "backup --backup backup --data-dir data --key-file";
    let keygen = advised(&fixture, &format!("{back_up} empty.txt"));
    succeeds(&fixture, &format!("{keygen} key.txt"));
    let without_log = fixture.run("backup --backup partial --data-dir data");
    assert!(
        without_log.stderr.contains("with --log-dir"),
        "{without_log:?}"
    );
    succeeds(&fixture, &format!("{back_up} key.txt --log-dir logs"));

    let restore = "restore --backup backup --key-file key.txt --data-dir new";
    let list = advised(&fixture, &format!("{restore} --timeline ?"));
    let listed = succeeds(&fixture, &format!("{list} --backup backup")).stdout;
    let timeline = listed
        .split_once("timeline ")
        .and_then(|(_, rest)| rest.split_once(':'));
    let restore = format!("{restore} --timeline {}", timeline.unwrap().0);
    succeeds(&fixture, &restore);
    succeeds(&fixture, "show /app --data-dir new");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_names_every_directory_that_is_in_its_way() {
    let mut fixture = Fixture::new(33);
    fixture.start("dataLogDir=logs");
    fixture.client().await.close().await;
    fixture.stop();
    succeeds(
        &fixture,
        "backup --backup backup --data-dir data --log-dir logs",
    );

    let restore = "restore --backup backup --data-dir data/ --log-dir logs";
    let error = fixture.run(restore).stderr;
    let command = error.split('`').nth(1).expect(&error);
    let mut shell = std::process::Command::new("sh");
    let moved = shell
        .args(["-c", command])
        .current_dir(fixture.path("."))
        .status();
    assert!(moved.unwrap().success(), "{command}");
    succeeds(&fixture, restore);
}
