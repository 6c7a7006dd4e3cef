//! Runs the commands and options that the errors of `backup`, `restore` and `recover` recommend.

use std::fs;

use crate::restore::accidents::{expect, put, take_backup};
use crate::restore::members::Ensemble;
use crate::restore::servers::assert_says;
use crate::restore::sites::{AS_SUPER, SUPER_DIGEST, Site, command, run_quoted};

#[tokio::test]
async fn the_membership_is_changed_with_reconfig() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let ensemble = Ensemble::new(dir.path(), 1);
    let settings = format!("standaloneEnabled=false\nreconfigEnabled=true\n{SUPER_DIGEST}");
    ensemble.add_settings(1, &settings);
    let member = ensemble.start(1);
    let (client, server) = (member.client().await, member.address());
    let restore = format!(
        "restore --into {server} --data-dir {} --path /zookeeper/config",
        ensemble.data(1).display()
    );
    let said = expect(1, command(&restore), &["`zooid cli reconfig`"]);

    // `zooid cli` takes its own options before the shell command.
    let [quorum, election, clients] = zooid_ports::free_ports();
    let observer = format!("server.2=127.0.0.1:{quorum}:{election}:observer");
    let reconfig = said.replace("cli ", &format!("cli --server {server} {AS_SUPER} "));
    let added = run_quoted(&reconfig, &format!("-add {observer};{clients}"));
    expect(0, added, &[]);
    let (config, _) = client.get("/zookeeper/config").await.expect("it exists");
    assert_says(
        &String::from_utf8_lossy(&config.expect("data")),
        &[&observer],
    );
}

#[tokio::test]
async fn check_config_explains_the_file_that_was_rejected() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (site, backup) = (Site::new(dir.path(), "data"), dir.path().join("backup"));
    put(&site.start().client().await, "/app").await;
    expect(0, take_backup(&site.data, &backup), &[]);
    let ensemble = Ensemble::new(dir.path(), 3);
    let file = ensemble.config(1);
    let settings = fs::read_to_string(&file).expect("readable");
    fs::write(&file, settings.replace("dataDir=", "#")).expect("writable");

    let restore = format!("restore --backup {}", backup.display());
    for line in [&restore, "recover"] {
        let rejected = command(&format!("{line} -c {}", file.display()));
        let (code, report) = run_quoted(&expect(1, rejected, &["check-config"]), "");
        assert_ne!(code, Some(0), "{report}");
        assert_says(&report, &["zoo1.cfg", "dataDir"]);
    }
}

#[tokio::test]
async fn a_snapshot_download_that_is_denied_works_with_auth() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let site = Site::new(dir.path(), "data");
    let server = site.start();
    let address = server.address();
    let protect = format!("cli --server {address} --auth digest:ann:secret setAcl / auth::cdrwa");
    expect(0, command(&protect), &[]);

    let back_up = format!(
        "backup --backup {} {address} --admin-port {}",
        dir.path().join("backup").display(),
        site.http_port
    );
    let said = expect(1, command(&back_up), &["requires all permissions on /"]);
    let (_, option) = said.rsplit_once(" use ").expect(&said);
    let option = option.replace("USER", "ann").replace("PASSWORD", "secret");
    expect(0, command(&format!("{back_up} {option}")), &[]);
}
