//! The fork that a restore starts, and the history on both sides of it.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use zooid_backup::lineage::{Lineage, TimelineFork};
use zooid_client::{CreateMode, acl};
use zooid_store::{DataDirs, record};

use crate::restore::accidents::{expect, has, put, take_backup, write_nodes};
use crate::restore::backups::restore;
use crate::restore::members::Ensemble;
use crate::restore::servers::Server;
use crate::restore::sites::command;
use crate::server::WAIT_TIMEOUT;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

async fn next_second() {
    let previous = jiff::Timestamp::now().as_second();
    while jiff::Timestamp::now().as_second() == previous {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn forks(data: &Path) -> Vec<TimelineFork> {
    let lineage = Lineage::read(&DataDirs::new(data, None));
    lineage.expect("readable").forks().to_vec()
}

/// How a new ensemble is restored.
enum Procedure {
    Once,
    OnceWithEarlierRelease,
    OnEachMember,
}

async fn assert_one_fork(procedure: Procedure) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [original, backup] = ["original", "backup"].map(|name| dir.path().join(name));
    let server = Server::alone(&original, &[]);
    let client = server.client().await;
    put(&client, "/app").await;
    // The fork deletes this node, in a transaction that the backup does not have.
    let lock = client
        .create("/app/lock", "", &acl::open(), CreateMode::Ephemeral)
        .await;
    lock.expect("an ephemeral node");
    drop(server);
    expect(0, take_backup(&original, &backup), &[]);

    let ensemble = Ensemble::new(dir.path(), 3);
    expect(0, restore(&backup, &ensemble.data(1), &[]), &[]);
    let mut expected = forks(&ensemble.data(1));
    match procedure {
        Procedure::Once => {}
        Procedure::OnceWithEarlierRelease => {
            fs::remove_file(ensemble.data(1).join("version-2").join(record::FILE_NAME))
                .expect("a record");
        }
        Procedure::OnEachMember => {
            for id in [2, 3] {
                next_second().await;
                next_second().await;
                expect(0, restore(&backup, &ensemble.data(id), &[]), &[]);
            }
            expected = forks(&ensemble.data(2));
        }
    }
    let [one, two] = [1, 2].map(|id| ensemble.start(id));
    put(&one.client().await, "/app/new").await;
    for (id, member) in (1..).zip(&[one, two, ensemble.start(3)]) {
        let (client, data) = (member.client().await, ensemble.data(id));
        assert!(has(&client, "/app/new").await && !has(&client, "/app/lock").await);
        let started = Instant::now();
        while forks(&data) != expected {
            assert!(started.elapsed() < WAIT_TIMEOUT, "{id}: {:?}", forks(&data));
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let log = format!(
            "log /app --backup {} --data-dir {}",
            backup.display(),
            data.display()
        );
        expect(0, command(&log), &["create"]);
    }
}

#[tokio::test]
async fn empty_members_learn_the_fork_of_a_restored_one() {
    assert_one_fork(Procedure::Once).await;
}

#[tokio::test]
async fn empty_members_learn_the_fork_of_an_earlier_release() {
    assert_one_fork(Procedure::OnceWithEarlierRelease).await;
}

#[tokio::test]
async fn members_that_were_restored_separately_agree_on_one_fork() {
    assert_one_fork(Procedure::OnEachMember).await;
}

#[tokio::test]
async fn repeated_restores_never_reuse_a_zxid() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [original, backup, first, second, third] =
        ["original", "backup", "first", "second", "third"].map(|name| dir.path().join(name));
    write_nodes(&original, &["/a"]).await;
    expect(0, take_backup(&original, &backup), &[]);
    expect(0, restore(&backup, &first, &[]), &[]);
    let mut tokens = write_nodes(&first, &["/b"]).await;
    expect(0, take_backup(&first, &backup), &[]);

    // No record connects these two, so the clock orders them.
    for data in [&second, &third] {
        next_second().await;
        expect(0, restore(&backup, data, &[]), &[]);
        tokens.extend(write_nodes(data, &["/lock"]).await);
    }

    // The data that a restore replaces may have gone through more elections than the clock allows for.
    let elected = zooid_proto::zxid::epoch(tokens[2]) + 5000;
    tokens.push(zooid_proto::zxid::make(elected, 1000));
    fs::write(third.join("version-2/acceptedEpoch"), elected.to_string()).expect("room");
    fs::rename(third.join("version-2"), third.join("version-2.old")).expect("it exists");
    expect(0, restore(&backup, &third, &[]), &[]);
    tokens.extend(write_nodes(&third, &["/lock"]).await);
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:x?}");
}

#[tokio::test]
async fn history_commands_cover_the_same_points_as_a_restore() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [data, backup] = ["data", "backup"].map(|name| dir.path().join(name));
    let created = write_nodes(&data, &["/cfg"]).await[0];
    expect(0, take_backup(&data, &backup), &[]);
    write_nodes(&data, &["/cfg/unsaved"]).await;
    let unsaved = format!("{:.3}", jiff::Timestamp::now());
    let alone = format!("--backup {}", backup.display());
    for line in [
        format!("show /cfg@{unsaved}"),
        format!("log /cfg --until {unsaved}"),
    ] {
        expect(
            1,
            command(&format!("{line} {alone}")),
            &["the backup cannot restore"],
        );
    }

    // Each start takes a snapshot, and the purge then removes the log that both backups could share.
    for restart in 0..6 {
        write_nodes(&data, &[&format!("/{restart}")]).await;
    }
    expect(0, command(&format!("purge {} -n 3", data.display())), &[]);
    expect(0, take_backup(&data, &backup), &[]);
    let both = |line: &str| command(&format!("{line} {alone} --data-dir {}", data.display()));
    expect(0, both(&format!("show /cfg@{created:#x}")), &[]);
    expect(0, both(&format!("show {created:#x}")), &["/cfg"]);
    expect(0, both("log /cfg"), &["create"]);
    expect(1, both(&format!("show /cfg@{unsaved}")), &["are missing"]);
}
