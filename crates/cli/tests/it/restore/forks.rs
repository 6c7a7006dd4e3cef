//! The fork that a restore starts, and the history on both sides of it.

use std::fs;
use std::time::Duration;

use crate::restore::accidents::{expect, take_backup, write_nodes};
use crate::restore::backups::restore;
use crate::restore::sites::command;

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
        let previous = jiff::Timestamp::now().as_second();
        while jiff::Timestamp::now().as_second() == previous {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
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
