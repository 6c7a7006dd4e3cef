//! The history commands through a context, without the server's files.

use std::fs;

use zooid_client::CreateMode::{Container, Ephemeral, Persistent};
use zooid_client::{Acl, Client, Op, acl};

use crate::history::fixture::{Fixture, Output, create};

/// The password of `super` is `secret`.
const SUPER_DIGEST: &str =
    "DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=";
const SUPER: &str = "--auth digest:super:secret";
const BOB: &str = "--auth digest:bob:word";

/// Starts a server, and makes it the workstation's current context.
async fn start(host: u8) -> (Fixture, Client) {
    let mut fixture = Fixture::new(host);
    fixture.start(SUPER_DIGEST);
    let (clients, http) = (fixture.clients, fixture.http);
    // Nothing listens on the first address.
    let down = format!("{}:1", http.ip());
    succeeds(
        &fixture,
        &format!("context add prod --server {clients} --http-server {down},{http}"),
    );
    succeeds(&fixture, "context use prod");
    let client = fixture.client().await;
    create(&client, "/app", "", Persistent).await;
    (fixture, client)
}

#[track_caller]
fn succeeds(fixture: &Fixture, line: &str) -> Output {
    let output = fixture.run_remotely(line);
    assert_eq!(output.code, Some(0), "{line}: {output:?}");
    output
}

#[track_caller]
fn fails(fixture: &Fixture, line: &str, expected: &str) {
    let output = fixture.run_remotely(line);
    assert!(
        output.code == Some(1) && output.stdout.is_empty() && output.stderr.contains(expected),
        "{line}: {output:?}"
    );
}

async fn delete(client: &Client, paths: &[&str]) -> String {
    let operations: Vec<Op<'_>> = paths.iter().map(|path| Op::delete(path, None)).collect();
    client.multi(&operations).await.unwrap();
    format!("{:#x}", zooid_subtree::last_zxid(client).await.unwrap())
}

/// Returns a session of `bob`, and an ACL that admits only him.
async fn bob(fixture: &Fixture) -> (Client, Vec<Acl<'static>>) {
    let client = fixture.client().await;
    client.add_auth("digest", b"bob:word").await.unwrap();
    (client, vec![Acl::new(31, "auth", "")])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_context_gives_the_same_output_as_the_files() {
    let (mut fixture, client) = start(41).await;
    let first = create(&client, "/app/a b+c", "one\n", Persistent).await;
    create(&client, "/app/box", "", Container).await;
    create(&client, "/app/box/lock", "", Ephemeral).await;
    client.set("/app", &b"\xff\x00"[..], None).await.unwrap();
    fixture.start(SUPER_DIGEST);
    client.sync("/").await.unwrap();
    client.set("/app/a b+c", "two\n", None).await.unwrap();
    client
        .set_acl("/app/box", &[Acl::new(13, "world", "anyone")], None)
        .await
        .unwrap();
    let deleted = delete(&client, &["/app/a b+c"]).await;
    for line in [
        "log".to_owned(),
        "log /app".to_owned(),
        "log /app -r --json --reverse".to_owned(),
        "log /app -r --oneline -n 3".to_owned(),
        format!("log /app -r --since {first:#x} --until {deleted}"),
        "log /app -r --since 1h".to_owned(),
        format!("show {deleted}"),
        format!("show {deleted} --json"),
        format!("show /app@{first:#x} --stat"),
        "show /app --json".to_owned(),
        "show /app --list".to_owned(),
        "show /app -r --json".to_owned(),
        "show / -r --list".to_owned(),
        format!("diff --at {first:#x}"),
        format!("diff --at {deleted} --at {first:#x} /app --json"),
        format!("diff --at {first:#x} --name-status"),
    ] {
        let local = fixture.run(&format!("{line} --data-dir data"));
        let remote = succeeds(&fixture, &line);
        assert!(!local.stdout.is_empty(), "{line}: {local:?}");
        assert_eq!(
            (local.stdout, local.stderr),
            (remote.stdout, remote.stderr),
            "{line}"
        );
    }
    fails(&fixture, "show /app/none", "there was no node /app/none");
    let missing = format!("{}: there is no transaction 0x7777", fixture.http);
    fails(&fixture, "show 0x7777", &missing);
    fails(&fixture, "show /app@0x7777", &missing);

    succeeds(&fixture, &format!("undo {deleted}"));
    assert_eq!(client.get("/app/a b+c").await.unwrap().0.unwrap(), b"two\n");
    fails(&fixture, &format!("undo {deleted}"), "was created again");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_current_context_outranks_a_nearby_directory() {
    let (mut fixture, _client) = start(42).await;
    let no_source = fixture.run_remotely("log --data-dir none");
    assert!(
        no_source.stderr.contains("none has no snapshot"),
        "{no_source:?}"
    );
    fixture.stop();
    fails(&fixture, "log /app", &format!("http://{}: ", fixture.http));
    fs::rename(fixture.path("data"), fixture.path("workstation/data")).unwrap();
    fails(&fixture, "log /app", "no member served");
    let local = succeeds(&fixture, "log /app --data-dir data");
    assert!(
        local.stdout.contains("created /app") && local.stderr.is_empty(),
        "{local:?}"
    );
    fails(&fixture, "log /app --context prod", "no member served");
    succeeds(&fixture, "context add bare --server 127.0.9.42:1");
    fails(&fixture, "log /app --context bare", "pass --http-server");
}

#[tokio::test(flavor = "multi_thread")]
async fn past_nodes_obey_their_acl_at_the_time_and_their_last_acl() {
    let (fixture, _client) = start(43).await;
    let (bob, private) = bob(&fixture).await;
    create(&bob, "/app/public", "public", Persistent).await;
    // Private from the start; restricted later; restricted and then deleted; opened later.
    bob.create("/app/dir", "", &private, Persistent)
        .await
        .unwrap();
    create(&bob, "/app/dir/SECRET-1", "", Persistent).await;
    create(&bob, "/app/restricted", "SECRET-2", Persistent).await;
    let exposed = create(&bob, "/app/deleted", "SECRET-3", Persistent).await;
    bob.create("/app/opened", "SECRET-4", &private, Persistent)
        .await
        .unwrap();
    let before = zooid_subtree::last_zxid(&bob).await.unwrap();
    bob.set_acl("/app/restricted", &private, None)
        .await
        .unwrap();
    bob.set_acl("/app/deleted", &private, None).await.unwrap();
    delete(&bob, &["/app/deleted"]).await;
    bob.set("/app/opened", "", None).await.unwrap();
    bob.set_acl("/app/opened", &acl::open(), None)
        .await
        .unwrap();
    for line in [
        format!("log --until {before:#x}"),
        "log /app -r --json".to_owned(),
        format!("show /app@{before:#x} -r --json"),
        format!("diff --at 0x1 --at {before:#x}"),
        format!("diff --at {before:#x} --at 0x1"),
    ] {
        let output = succeeds(&fixture, &line);
        assert!(
            output.stdout.contains("public")
                && !output.stdout.contains("SECRET")
                && output.stderr.contains("may not read"),
            "{line}: {output:?}"
        );
        let own = succeeds(&fixture, &format!("{line} {BOB}"));
        assert!(
            (1..=4).all(|n| own.stdout.contains(&format!("SECRET-{n}"))),
            "{line}: {own:?}"
        );
    }
    fails(&fixture, &format!("show {exposed:#x}"), "permission denied");
    fails(
        &fixture,
        &format!("show /app/deleted@{exposed:#x}"),
        "permission denied",
    );
    fails(&fixture, "log /app/restricted", "permission denied");
    // A guessed name below an unlistable node is not confirmed.
    bob.create("/app/dir/guess", "", &private, Persistent)
        .await
        .unwrap();
    delete(&bob, &["/app/dir/guess"]).await;
    let guess = succeeds(&fixture, "log /app/dir/guess");
    assert_eq!((&*guess.stdout, &*guess.stderr), ("", ""));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_is_complete_or_refused() {
    let (fixture, client) = start(44).await;
    let (bob, private) = bob(&fixture).await;
    create(&bob, "/app/open", "", Persistent).await;
    bob.create("/app/own", "", &private, Persistent)
        .await
        .unwrap();
    let own_acl = bob.get_acl("/app/own").await.unwrap().0;
    let both = delete(&bob, &["/app/open", "/app/own"]).await;
    fails(
        &fixture,
        &format!("undo {both}"),
        "nodes that you may not read",
    );
    let selected = format!("undo {both} --path /app/open --path /app/own");
    fails(&fixture, &selected, "nodes that you may not read");
    assert!(client.exists("/app/open").await.unwrap().is_none());
    succeeds(&fixture, &format!("undo {both} --path /app/open --dry-run"));
    succeeds(&fixture, &format!("undo {both} {BOB}"));
    assert_eq!(bob.get_acl("/app/own").await.unwrap().0, own_acl);

    // Anyone may read this node, but not bob's hash.
    let shared = [private, acl::open().to_vec()].concat();
    bob.create("/app/shared", "", &shared, Persistent)
        .await
        .unwrap();
    let deleted = delete(&bob, &["/app/shared"]).await;
    let shown = succeeds(&fixture, &format!("show {deleted} --json")).stdout;
    assert!(shown.contains("digest:bob:x:"), "{shown}");
    fails(&fixture, &format!("undo {deleted}"), "password hash");
    succeeds(&fixture, &format!("undo {deleted} {SUPER}"));
    assert_eq!(bob.get_acl("/app/shared").await.unwrap().0[0], own_acl[0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_stays_in_its_ensemble_and_its_chroot() {
    let ((fixture, client), (other, _)) = (start(45).await, start(46).await);
    create(&client, "/app/a", "", Persistent).await;
    create(&client, "/outside", "", Persistent).await;
    let both = delete(&client, &["/app/a", "/outside"]).await;
    let (clients, http) = (fixture.clients, fixture.http);
    let mixed = format!(
        "undo {both} --http-server {http} --server {}",
        other.clients
    );
    fails(&fixture, &mixed, "cannot verify that the ensemble");

    succeeds(
        &fixture,
        &format!("context add app --server {clients}/app --http-server {http}"),
    );
    let log = succeeds(&fixture, "log --context app").stdout;
    assert!(log.contains("/app/a") && !log.contains("/outside"), "{log}");
    fails(&fixture, "log /a --context app", "use /app/a");
    fails(
        &fixture,
        &format!("undo {both} --context app"),
        "outside the chroot",
    );
    succeeds(&fixture, &format!("undo {both} --context app --path /app"));
    assert!(client.exists("/app/a").await.unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subtree_acl_hides_the_past_from_before_it_was_set() {
    let (fixture, client) = start(47).await;
    create(&client, "/app/tenant", "", Persistent).await;
    create(&client, "/app/tenant/key", "SECRET", Persistent).await;
    create(&client, "/app/public", "", Persistent).await;
    let both = delete(&client, &["/app/tenant/key", "/app/public"]).await;
    let rule = fixture.run("subtree-acl set /app/tenant ip:192.0.2.1:cdrwa -c zoo.cfg");
    assert_eq!(rule.code, Some(0), "{rule:?}");
    for line in ["log".to_owned(), format!("show {both}")] {
        let shown = succeeds(&fixture, &line).stdout;
        assert!(
            shown.contains("/app/public") && !shown.contains("tenant"),
            "{shown}"
        );
        assert!(
            succeeds(&fixture, &format!("{line} {SUPER}"))
                .stdout
                .contains("SECRET")
        );
    }
    fails(&fixture, "log /app/tenant/key", "permission denied");
    fails(
        &fixture,
        &format!("undo {both}"),
        "nodes that you may not read",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_administrator_sees_the_client_and_its_name_stays_text() {
    let (mut fixture, _client) = start(48).await;
    let client = fixture.client().await;
    let login = "eve\u{1b}[2J\u{9b}\u{202e}\nDate:word";
    client.add_auth("digest", login.as_bytes()).await.unwrap();
    let deleted = delete(&client, &["/app"]).await;
    client.close().await;
    for line in [
        "log /app -n 1",
        "log /app -n 1 --oneline",
        "log /app -n 1 --json",
        &format!("show {deleted}"),
    ] {
        let named = succeeds(&fixture, &format!("{line} {SUPER}")).stdout;
        assert!(
            named.contains("digest:eve") && named.contains("127.0.0.1"),
            "{line}: {named}"
        );
        assert!(
            !named.contains(['\u{1b}', '\u{9b}', '\u{202e}'])
                && named.matches("\nDate").count() <= 1,
            "{line}: {named:?}"
        );
        assert_eq!(fixture.run(&format!("{line} -c zoo.cfg")).stdout, named);
        for unnamed in [
            succeeds(&fixture, line),
            fixture.run(&format!("{line} --data-dir data")),
        ] {
            assert!(
                unnamed.stdout.contains(&deleted)
                    && !unnamed.stdout.contains("eve")
                    && unnamed.stderr.is_empty(),
                "{line}: {unnamed:?}"
            );
        }
    }
    assert!(fixture.get("/v1/history/app")["changes"][0]["session_client"].is_null());
    let denied = fixture.run(&format!(
        "log /app --data-dir data --server {}",
        fixture.clients
    ));
    assert!(
        denied.code == Some(0)
            && denied.stdout.contains(&deleted)
            && denied.stderr.lines().count() == 1,
        "{denied:?}"
    );
    fixture.stop();
    let offline = fixture.run("log /app -c zoo.cfg");
    assert_eq!(
        (offline.code, &*offline.stderr),
        (Some(0), ""),
        "{offline:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_period_before_the_history_is_an_error_that_names_its_start() {
    let (mut fixture, client) = start(51).await;
    succeeds(&fixture, "log /app --since 1h");
    client.close().await;
    fixture.start(SUPER_DIGEST);
    let client = fixture.client().await;
    create(&client, "/app/new", "", Persistent).await;
    fixture.await_snapshot();
    for prefix in ["log.", "snapshot."] {
        fixture
            .files(prefix)
            .iter()
            .rev()
            .skip(1)
            .for_each(|file| fs::remove_file(file).unwrap());
    }
    fails(&fixture, "show /app@1h", "history starts at");
    for period in ["--since 1h", "--since 0x0", "--until 0x1"] {
        let output = fixture.run_remotely(&format!("log /app -r {period}"));
        assert!(
            output.code == Some(1) && output.stderr.contains("history starts at"),
            "{output:?}"
        );
    }
    let notice = succeeds(&fixture, "log /app -r").stderr;
    let start = notice
        .split(['(', ')'])
        .nth(1)
        .unwrap()
        .replacen(' ', "T", 1)
        .replace(' ', "");
    succeeds(&fixture, &format!("log /app -r --since {start}"));
    assert_eq!(succeeds(&fixture, "log /app -r -n 1 --since 1h").stderr, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_newest_changes_are_those_that_the_caller_may_read() {
    let (fixture, client) = start(52).await;
    let (bob, private) = bob(&fixture).await;
    create(&client, "/app/open", "", Persistent).await;
    for number in 0..20 {
        bob.create(&format!("/app/{number}"), "", &private, Persistent)
            .await
            .unwrap();
    }
    let log = succeeds(&fixture, "log /app -r -n 2 --oneline").stdout;
    assert!(
        log.lines().count() == 2 && log.contains("/app/open"),
        "{log}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn one_command_brings_back_a_subtree_that_a_script_deleted() {
    let (fixture, client) = start(53).await;
    // Their data needs several pages.
    let large = "x".repeat(900_000);
    let mut paths = Vec::from_iter((0..12).map(|number| format!("/app/big{number}")));
    for path in &paths {
        create(&client, path, &large, Persistent).await;
    }
    for (path, mode) in [
        ("/app/box", Container),
        ("/app/box/a b", Persistent),
        ("/app/done", Persistent),
    ] {
        create(&client, path, path, mode).await;
    }
    delete(&client, &["/app/done"]).await;
    create(&client, "/app/box-2", "", Persistent).await;
    client.set("/app", "root", None).await.unwrap();
    let export = "cli export /app";
    let before = succeeds(&fixture, export).stdout;
    create(&client, "/app/lock", "", Ephemeral).await;
    fails(&fixture, "undo /app", "give a period with --since");
    paths.extend(
        [
            "/app/lock",
            "/app/box/a b",
            "/app/box",
            "/app/box-2",
            "/app",
        ]
        .map(str::to_owned),
    );
    for path in &paths {
        delete(&fixture.client().await, &[path]).await;
    }
    let listed = succeeds(&fixture, "log /app --deleted --oneline").stdout;
    assert_eq!(listed.lines().count(), paths.len() + 1, "{listed}");
    fails(&fixture, "undo /app/box", "first run `zooid undo /app`");
    let plan = succeeds(&fixture, "undo /app --dry-run").stdout;
    assert!(
        plan.starts_with("Would bring back 16 nodes")
            && client.exists("/app").await.unwrap().is_none(),
        "{plan}"
    );

    // An application has created the root again.
    create(&client, "/app", "", Persistent).await;
    assert!(succeeds(&fixture, "undo /app").stderr.contains("--force"));
    assert_eq!(client.get("/app").await.unwrap().0.unwrap(), b"");
    succeeds(&fixture, "undo /app --force");
    let without_counter = |export: &str| Vec::from_iter(export.lines().skip(1).map(str::to_owned));
    assert!(without_counter(&succeeds(&fixture, export).stdout) == without_counter(&before));
    assert_eq!(client.get("/app").await.unwrap().0.unwrap(), b"root");
    assert!(
        succeeds(&fixture, "undo /app --json")
            .stdout
            .contains(r#""changed": false"#)
    );
    succeeds(&fixture, "undo /app --since 1h");
    assert!(client.exists("/app/done").await.unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subtree_with_a_hidden_node_needs_a_reader_of_all() {
    let (fixture, client) = start(54).await;
    let (bob, private) = bob(&fixture).await;
    bob.create("/app/secret", "word", &private, Persistent)
        .await
        .unwrap();
    delete(&client, &["/app/secret", "/app"]).await;
    fails(&fixture, "undo /app", "may not read");
    succeeds(&fixture, &format!("undo /app {SUPER}"));
    assert!(client.get("/app/secret").await.is_err());
    assert_eq!(bob.get("/app/secret").await.unwrap().0.unwrap(), b"word");
}

#[tokio::test(flavor = "multi_thread")]
async fn deletions_that_may_belong_to_a_subtree_are_named() {
    let (fixture, client) = start(56).await;
    create(&client, "/app/a", "", Persistent).await;
    delete(&fixture.client().await, &["/app/a"]).await;
    create(&fixture.client().await, "/app/b", "", Persistent).await;
    delete(&fixture.client().await, &["/app/b", "/app"]).await;
    let warning = succeeds(&fixture, "undo /app").stderr;
    assert!(warning.contains("1 more node"), "{warning}");
    succeeds(
        &fixture,
        &format!("undo /app {}", warning.split_once("add ").unwrap().1.trim()),
    );
    assert_eq!(client.get_children("/app").await.unwrap().0.len(), 2);
}
