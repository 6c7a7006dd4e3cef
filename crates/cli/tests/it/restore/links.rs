//! Links whose source was cloned, moved, rolled back or fenced. The tests follow the advice in each error.

use std::fs;

use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use serde_json::{Value, json};
use zooid_client::{Acl, Client, acl, perms};

use crate::restore::accidents::{expect, has, put, take_backup};
use crate::restore::backups::restore;
use crate::restore::members::Ensemble;
use crate::restore::servers::{Server, assert_says, copy};
use crate::restore::sites::{AS_SUPER, Link, Site, command, run_quoted};
use crate::server::WAIT_TIMEOUT;

const RECORD: &str = "/zooid/links/standby/source";
const CLONE_ERROR: &str = "may be a clone";
const ROLLBACK_ERROR: &str = "the target may have newer data";

async fn text(client: &Client, path: &str) -> String {
    let (data, _) = client.get(path).await.expect(path);
    String::from_utf8(data.unwrap_or_default()).expect("text")
}

/// Sets `/app` so often that the few transactions of sessions do not decide which history is ahead.
async fn advance(client: &Client, value: &str) {
    for _ in 0..30 {
        client.set("/app", value, None).await.expect("it exists");
    }
}

async fn await_value(target: &Client, value: &str) {
    let arrived = async {
        loop {
            let (_, watch) = target.exists_watch("/app").await.expect("a session");
            if text(target, "/app").await == value {
                return;
            }
            watch.event().await.expect("a session");
        }
    };
    let arrived = tokio::time::timeout(WAIT_TIMEOUT, arrived).await;
    arrived.unwrap_or_else(|_| panic!("{value:?} was not replicated"));
}

/// Returns the option that an error advises for one start.
fn advised_option(error: &str) -> &str {
    let (advice, _) = error.split_once(", and remove that option").expect(error);
    advice.rsplit_once(" with ").expect(error).1
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_follows_a_clone_only_with_consent() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [production, staging] = ["production", "staging"].map(|name| Site::new(dir.path(), name));
    let standby = Server::alone(&dir.path().join("standby"), &[]);
    let (source, target) = (production.start(), standby.client().await);
    put(&source.client().await, "/app").await;
    Link::synced(&production.http(), &standby, "").stop();
    drop(source);
    copy(&production.data, &staging.data);
    let (_source, clone) = (production.start(), staging.start());
    advance(&clone.client().await, "staging").await;

    let error = Link::refused(&staging.http(), &standby, "", CLONE_ERROR);
    assert_eq!(text(&target, "/app").await, "");
    let status = format!("link status --to {}", standby.address());
    expect(1, command(&status), &["failed"]);
    // The refusal has changed neither the checkpoint nor the record.
    Link::resumed(&production.http(), &standby, "").stop();

    let consent = advised_option(&error);
    Link::synced(&staging.http(), &standby, consent).stop();
    assert_eq!(text(&target, "/app").await, "staging");
    // A leftover option does not cover the next move.
    Link::resumed(&staging.http(), &standby, consent).stop();
    Link::refused(&production.http(), &standby, consent, CLONE_ERROR);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_switchover_rejects_a_clone() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [production, staging] = ["production", "staging"].map(|name| Site::new(dir.path(), name));
    let (source, standby) = (
        production.start(),
        Server::alone(&dir.path().join("b"), &[]),
    );
    put(&source.client().await, "/app").await;
    Link::synced(&production.http(), &standby, "").stop();
    drop(source);
    copy(&production.data, &staging.data);
    let (source, clone) = (production.start(), staging.start());
    let _link = Link::resumed(&production.http(), &standby, "");
    let (real, cloned) = (production.http(), staging.http());
    let link = format!("--name standby --to {}", standby.address());
    let switch = |from: &str, clients: &Server, options: &str| {
        let clients = clients.address();
        format!("link switch {link} --from {from} --from-clients {clients} {options}")
    };

    let advice = format!("the link runs with: --from {real}");
    let unrecorded = [CLONE_ERROR, &advice];
    for (clients, options) in [(&clone, ""), (&clone, "--dry-run"), (&source, "")] {
        expect(1, command(&switch(&cloned, clients, options)), &unrecorded);
    }
    // Each of these waits for a lagging member, so they run concurrently.
    let both = format!("{real},{cloned}");
    let mixed = [
        switch(&real, &clone, ""),
        switch(&real, &clone, "--dry-run"),
        switch(&both, &clone, ""),
        switch(&both, &source, ""),
    ];
    std::thread::scope(|scope| {
        for line in &mixed {
            scope.spawn(move || expect(1, command(line), &["written through --from-clients"]));
        }
    });
    for server in [&source, &clone] {
        assert!(!has(&server.client().await, "/zooid/closed").await);
    }
    let target = standby.client().await;
    advance(&source.client().await, "replicated").await;
    await_value(&target, "replicated").await;

    let done = ["The target accepts writes"];
    expect(0, command(&switch(&real, &source, "")), &done);
    // A run that finds the link ended checks its source too.
    expect(1, command(&switch(&cloned, &clone, "")), &unrecorded);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_without_a_record_can_be_switched() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let site = Site::new(dir.path(), "source");
    let (source, standby) = (site.start(), Server::alone(&dir.path().join("b"), &[]));
    put(&source.client().await, "/app").await;
    let _link = Link::synced(&site.http(), &standby, "");
    let target = standby.client().await;
    target.delete(RECORD, None).await.expect("it exists");
    let (from, clients, to) = (site.http(), source.address(), standby.address());
    let switch =
        format!("link switch --name standby --from {from} --from-clients {clients} --to {to}");
    expect(0, command(&switch), &["The target accepts writes"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_without_a_record_adopts_its_source() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let site = Site::new(dir.path(), "source");
    let standby = Server::alone(&dir.path().join("standby"), &[]);
    let (source, target) = (site.start(), standby.client().await);
    put(&source.client().await, "/app").await;
    Link::synced(&site.http(), &standby, "").stop();
    let record = format!(r#"{{"format":1,"addresses":["{}"]}}"#, site.http());
    assert_eq!(text(&target, RECORD).await, record);

    target.set(RECORD, "{", None).await.expect("it exists");
    Link::refused(&site.http(), &standby, "", "then delete that node");
    // This is also the state that version 0.1.0 leaves.
    target.delete(RECORD, None).await.expect("it exists");
    Link::resumed(&site.http(), &standby, "").stop();
    assert_eq!(text(&target, RECORD).await, record);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_resumes_from_another_member_of_its_source() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let ensemble = Ensemble::new(dir.path(), 2);
    let ports: [u16; 3] = zooid_ports::free_ports();
    let members = [1, 2].map(|id| {
        let port = ports[id];
        let http = format!("admin.serverAddress=127.0.0.1\nadmin.serverPort={port}");
        ensemble.add_settings(id, &format!("admin.enableServer=true\n{http}"));
        ensemble.start(id)
    });
    let standby = Server::alone(&dir.path().join("standby"), &[]);
    let (client, target) = (members[0].client().await, standby.client().await);
    put(&client, "/app").await;
    Link::synced(&format!("127.0.0.1:{}", ports[1]), &standby, "").stop();

    let _link = Link::resumed(&format!("127.0.0.1:{}", ports[2]), &standby, "");
    client.set("/app", "later", None).await.expect("it exists");
    await_value(&target, "later").await;
}

/// How a source returns to an earlier state.
#[derive(Clone, Copy)]
enum Rollback {
    /// `zooid restore`, which starts a new epoch.
    Restore,
    /// A copy of its files, such as a disk snapshot.
    OldFiles,
}

/// Replicates one change, and then rolls the source back to the point before it. Returns the source and the standby.
async fn roll_back(site: &Site, how: Rollback) -> (Server, Server) {
    let [standby, old, backup] =
        ["standby", "old", "backup"].map(|it| site.data.with_file_name(it));
    let (source, standby) = (site.start(), Server::alone(&standby, &[]));
    put(&source.client().await, "/app").await;
    Link::synced(&site.http(), &standby, "").stop();
    drop(source);
    copy(&site.data, &old);

    let source = site.start();
    let link = Link::resumed(&site.http(), &standby, "");
    let client = source.client().await;
    advance(&client, "overwritten").await;
    client.set("/app", "newer", None).await.expect("it exists");
    await_value(&standby.client().await, "newer").await;
    link.stop();
    drop(source);

    fs::remove_dir_all(&site.data).expect("it exists");
    match how {
        Rollback::Restore => {
            expect(0, take_backup(&old, &backup), &[]);
            expect(0, restore(&backup, &site.data, &[]), &[]);
        }
        Rollback::OldFiles => drop(copy(&old, &site.data)),
    }
    (site.start(), standby)
}

async fn assert_rollback_needs_consent(how: Rollback, options: &str) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let site = Site::new(dir.path(), "source");
    let (_source, standby) = roll_back(&site, how).await;
    let error = Link::refused(&site.http(), &standby, options, ROLLBACK_ERROR);
    let target = standby.client().await;
    assert_eq!(text(&target, "/app").await, "newer");
    let consent = advised_option(&error);
    assert_eq!(consent, "--allow-deletes 1");
    Link::synced(&site.http(), &standby, &format!("{options} {consent}")).stop();
    assert_eq!(text(&target, "/app").await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_back_one_node_after_a_restore_needs_consent() {
    assert_rollback_needs_consent(Rollback::Restore, "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_back_to_a_copy_of_old_files_needs_consent() {
    assert_rollback_needs_consent(Rollback::OldFiles, "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_rollback_still_needs_consent() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let site = Site::new(dir.path(), "source");
    let (source, standby) = roll_back(&site, Rollback::Restore).await;
    let (from, target) = (site.http(), standby.client().await);
    put(&target, "/app/extra").await;
    let no_delete = [Acl::new(perms::ALL & !perms::DELETE, "world", "anyone")];
    target
        .set_acl("/app", &no_delete, None)
        .await
        .expect("it exists");
    Link::refused(
        &from,
        &standby,
        "--allow-deletes 2 --conflicts overwrite",
        "the target rejects the change",
    );
    target
        .set_acl("/app", &acl::open(), None)
        .await
        .expect("it exists");

    let error = Link::refused(&from, &standby, "", ROLLBACK_ERROR);
    assert_eq!(text(&target, "/app").await, "newer");
    Link::synced(&from, &standby, advised_option(&error)).stop();
    // After the rollback, an ordinary full sync overwrites nodes without consent.
    advance(&source.client().await, "later").await;
    Link::synced(&from, &standby, "--ephemerals keep").stop();
    assert_eq!(text(&target, "/app").await, "later");
}

#[tokio::test(flavor = "multi_thread")]
async fn consent_covers_one_rollback() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (site, backup) = (Site::new(dir.path(), "source"), dir.path().join("second"));
    let (source, standby) = roll_back(&site, Rollback::Restore).await;
    let mut link = Link::synced(&site.http(), &standby, "--allow-deletes 1");
    expect(0, take_backup(&site.data, &backup), &[]);
    let (client, target) = (source.client().await, standby.client().await);
    client.set("/app", "newest", None).await.expect("it exists");
    await_value(&target, "newest").await;
    drop(source);
    fs::remove_dir_all(&site.data).expect("it exists");
    expect(0, restore(&backup, &site.data, &[]), &[]);

    let _source = site.start();
    let reason = link.await_log("cannot resume from the checkpoint");
    assert!(!reason.contains("from=state"), "{reason}");
    link.await_failure(ROLLBACK_ERROR);
    assert_eq!(text(&target, "/app").await, "newest");
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_options_do_not_hide_a_rollback() {
    for how in [Rollback::Restore, Rollback::OldFiles] {
        assert_rollback_needs_consent(how, "--ephemerals keep").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_that_is_newer_than_its_source_can_be_promoted() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let site = Site::new(dir.path(), "source");
    let (_source, standby) = roll_back(&site, Rollback::Restore).await;
    let error = Link::refused(&site.http(), &standby, "", ROLLBACK_ERROR);
    let link = format!("--name standby --to {}", standby.address());
    expect(0, run_quoted(&error, &link), &[]);
    assert_eq!(text(&standby.client().await, "/app").await, "newer");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_that_loses_nothing_needs_no_consent() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (site, backup) = (Site::new(dir.path(), "source"), dir.path().join("backup"));
    let (source, standby) = (site.start(), Server::alone(&dir.path().join("b"), &[]));
    put(&source.client().await, "/app").await;
    Link::synced(&site.http(), &standby, "").stop();
    drop(source);
    expect(0, take_backup(&site.data, &backup), &[]);
    fs::remove_dir_all(&site.data).expect("it exists");
    expect(0, restore(&backup, &site.data, &[]), &[]);

    let source = site.start();
    put(&source.client().await, "/app/new").await;
    Link::synced(&site.http(), &standby, "--ephemerals keep").stop();
    assert!(has(&standby.client().await, "/app/new").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_of_the_source_shows_its_write_fences() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [from, to] = ["source", "target"].map(|name| Site::new(dir.path(), name));
    let (source, target) = (from.start(), to.start());
    put(&source.client().await, "/app").await;
    let _link = Link::synced(&from.http(), &target, "");
    let (from, clients, to) = (from.http(), source.address(), target.address());
    let status = format!("link status --to {clients}");
    let fences = || {
        let said = expect(0, command(&format!("{status} --json")), &[]);
        serde_json::from_str::<Value>(&said).expect(&said)["fences"].take()
    };
    assert_eq!(fences(), json!([]));

    let switch = format!("link switch --name standby --from {from} --from-clients {clients}");
    expect(0, command(&format!("{switch} --to {to}")), &[]);
    let line = "Write fence: /app rejects writes with NotReadOnly";
    expect(0, command(&status), &[&format!("{line}.")]);
    assert_eq!(fences(), json!([{"path": "/app", "exemptSession": null}]));

    let client = source.client().await;
    let exempted = client.set("/zooid/closed", "/app 0x12", None).await;
    exempted.expect("it exists");
    let exempt = format!("{line}, except from session 0x12.");
    expect(0, command(&status), &[&exempt]);
    assert_eq!(fences(), json!([{"path": "/app", "exemptSession": "0x12"}]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_that_the_target_denies_works_with_auth() {
    for (world, error) in [
        ("c", "cannot read the target"),
        ("r", "the target rejects the change"),
    ] {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let [from, to] = ["source", "target"].map(|name| Site::new(dir.path(), name));
        let (source, target) = (from.start(), to.start());
        for path in ["/app", "/app/config"] {
            put(&source.client().await, path).await;
        }
        let cli = format!("cli --server {} {AS_SUPER}", target.address());
        let create = format!("{cli} create /app theirs world:anyone:{world}");
        expect(0, command(&create), &[]);

        let overwrite = "--conflicts overwrite";
        let said = Link::refused(&from.http(), &target, overwrite, error);
        assert_says(&said, &["with --auth"]);
        // The first attempt has left link state that everyone can modify.
        let options = format!("{overwrite} {AS_SUPER}");
        let said = Link::refused(&from.http(), &target, &options, "can be modified by");
        let restrict = said.split('`').nth(1).expect(&said);
        expect(0, command(&format!("{cli} {restrict}")), &[]);
        Link::synced(&from.http(), &target, &options).stop();
        assert!(has(&target.client().await, "/app/config").await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_switchover_that_may_not_fence_works_with_auth() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [from, to] = ["source", "target"].map(|name| Site::new(dir.path(), name));
    let (source, target) = (from.start(), to.start());
    put(&source.client().await, "/app").await;
    let (from, clients, to) = (from.http(), source.address(), target.address());
    let protect = format!("cli --server {clients} create /private x digest:ann:hash:cdrwa");
    expect(0, command(&protect), &[]);
    let _link = Link::synced(&from, &target, AS_SUPER);

    let switch =
        format!("link switch --name standby --from {from} --from-clients {clients} --to {to}");
    expect(1, command(&switch), &["authenticate as super with --auth"]);
    let switched = command(&format!("{switch} {AS_SUPER}"));
    expect(0, switched, &["The target accepts writes"]);
}

/// The source continues in the next epoch, so its zxid is neither lower nor much higher than the checkpoint.
#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_across_an_election_needs_consent() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (ensemble, [port]) = (Ensemble::new(dir.path(), 1), zooid_ports::free_ports());
    let settings =
        "standaloneEnabled=false\nadmin.enableServer=true\nadmin.serverAddress=127.0.0.1";
    ensemble.add_settings(1, &format!("{settings}\nadmin.serverPort={port}"));
    let (source, http) = (ensemble.start(1), format!("127.0.0.1:{port}"));
    let standby = Server::alone(&dir.path().join("standby"), &[]);
    let (client, target) = (source.client().await, standby.client().await);
    put(&client, "/app").await;
    let link = Link::synced(&http, &standby, "");
    // The image is taken within the epoch, so the source is only paused.
    let pid = Pid::from_child(&source.child);
    kill_process(pid, Signal::STOP).expect("it runs");
    waitpid(Some(pid), WaitOptions::UNTRACED).expect("it stops");
    let old = copy(&ensemble.data(1), &dir.path().join("old"));
    kill_process(pid, Signal::CONT).expect("it is stopped");
    client.set("/app", "newer", None).await.expect("it exists");
    await_value(&target, "newer").await;
    drop(source);
    fs::remove_dir_all(ensemble.data(1)).expect("it exists");
    fs::rename(old, ensemble.data(1)).expect("it exists");

    let _source = ensemble.start(1);
    link.await_failure(ROLLBACK_ERROR);
    // A change of options discards the cursor.
    let error = Link::refused(&http, &standby, "--ephemerals keep", ROLLBACK_ERROR);
    assert_eq!(text(&target, "/app").await, "newer");
    Link::synced(&http, &standby, advised_option(&error)).stop();
    assert_eq!(text(&target, "/app").await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_does_not_write_to_another_ensemble_at_the_address_of_its_target() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let [from, to, other] = ["source", "standby", "other"].map(|it| Site::new(dir.path(), it));
    let unrelated = other.start();
    let client = unrelated.client().await;
    put(&client, "/app").await;
    advance(&client, "theirs").await;
    drop(unrelated);
    let (source, standby) = (from.start(), to.start());
    put(&source.client().await, "/app").await;
    let link = Link::synced(&from.http(), &standby, "--conflicts overwrite");
    drop(standby);
    fs::remove_dir_all(&to.data).expect("it exists");
    fs::rename(&other.data, &to.data).expect("it exists");

    let unrelated = to.start();
    link.await_failure("no longer leads to the link's target");
    let client = unrelated.client().await;
    assert_eq!(text(&client, "/app").await, "theirs");
    assert!(!has(&client, "/zooid").await);
}
