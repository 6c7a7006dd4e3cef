//! Tests the target side of a link against real servers.

use std::time::Duration;

use serde_json::json;
use zooid_client::{Acl, Client, CreateMode, ErrorCode, Options, acl, perms};
use zooid_link::{
    AclPolicy, Change, ConflictPolicy, EphemeralPolicy, Kind, NodeLifetime, PathMap,
    SupersededError, Target, TargetOptions, TrustedIdentities,
};
use zooid_test::Server;

fn options(conflicts: ConflictPolicy) -> TargetOptions {
    TargetOptions {
        name: "one".to_owned(),
        from: "A".to_owned(),
        map: PathMap::new(&["/a=/x/b".to_owned()]).expect("it is right"),
        conflicts,
        ..TargetOptions::default()
    }
}

fn change(kind: Kind, path: &str, data: &str) -> Change {
    Change {
        zxid: 1,
        time: 5,
        session: 7,
        kind,
        path: path.to_owned(),
        mode: (kind != Kind::Set && kind != Kind::Delete).then_some(NodeLifetime::Persistent),
        acl: (kind != Kind::Set && kind != Kind::Delete).then(|| acl::open().to_vec()),
        data: Some(data.as_bytes().to_vec()),
    }
}

async fn data(client: &Client, path: &str) -> Option<String> {
    match client.get(path).await {
        Ok((data, _)) => Some(String::from_utf8(data.unwrap_or_default()).expect("it is text")),
        Err(error) if error.is_no_node() => None,
        Err(error) => panic!("{error}"),
    }
}

async fn target(server: &Server, conflicts: ConflictPolicy) -> Target {
    let target = Target::with(server.client().await, options(conflicts)).await;
    target.expect("nothing is in the way")
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_arrive_in_order_and_once_whatever_breaks() {
    let mut server = Server::start().await;
    // A stopped in-process server leaves its sockets open, so the client needs its timeout to notice.
    let soon = Options {
        session_timeout: Duration::from_secs(4),
        ..Options::default()
    };
    let client = Client::connect(server.address(), soon)
        .await
        .expect("it serves");
    let mut target = Target::with(client, options(ConflictPolicy::Refuse))
        .await
        .expect("it opens");
    assert_eq!(target.cursor(), None);
    target
        .copy(vec![change(Kind::State, "/a", "root")], json!("0x0"), 0)
        .await
        .expect("it is copied");
    let create = change(Kind::Create, "/a/n", "0");
    target
        .apply(vec![create], &[], json!("0x1"))
        .await
        .expect("it is sent");
    for number in 1..=400 {
        if number % 150 == 0 {
            server.stop().await;
            server.start_again().await;
        }
        let set = change(Kind::Set, "/a/n", &number.to_string());
        target
            .apply(vec![set], &[], json!(format!("0x{number:x}")))
            .await
            .expect("it is sent");
    }
    target.flush().await.expect("all is applied");
    let client = server.client().await;
    let (data, stat) = client.get("/x/b/n").await.expect("it is there");
    assert_eq!(
        (&data.expect("it has data")[..], stat.version),
        (&b"400"[..], 400),
        "each once"
    );
    assert_eq!(target.cursor(), Some(&json!("0x190")));
    assert_eq!(target.state().applied, 401);
    // A second instance takes over, and the first one must stop.
    let mut second = Target::with(client, options(ConflictPolicy::Refuse))
        .await
        .expect("it opens");
    assert_eq!(second.cursor(), Some(&json!("0x190")));
    let delete = change(Kind::Delete, "/a/n", "");
    second
        .apply(vec![delete], &[], json!("0x191"))
        .await
        .expect("it is sent");
    second.flush().await.expect("it is applied");
    let set = change(Kind::Set, "/a/n", "late");
    target
        .apply(vec![set], &[], json!("0x191"))
        .await
        .expect("it is sent");
    let error = target
        .flush()
        .await
        .expect_err("it is not the one that writes");
    assert!(
        error.downcast_ref::<SupersededError>().is_some(),
        "{error:#}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_that_has_logged_in_rejects_nodes_that_others_can_modify() {
    let server = Server::start().await;
    let client = server.client().await;
    let added = client.add_auth("digest", b"ann:secret").await;
    added.expect("it is an identity");
    let open = async |trusted: &[&str]| {
        let trust = TrustedIdentities::new(trusted.iter().map(|&id| id.to_owned()).collect());
        let target = Target::with_trust(client.clone(), options(ConflictPolicy::Refuse), &trust);
        target.await.map(drop).map_err(|error| error.to_string())
    };
    assert_eq!(open(&[]).await, Ok(()));
    let node = "/zooid/links/one";
    for path in [
        "/zooid",
        "/zooid/id",
        "/zooid/links",
        node,
        "/zooid/links/one/lock",
    ] {
        let (own, _) = client.get_acl(path).await.expect("it is there");
        for (bit, scheme, id) in [
            (perms::WRITE, "world", "anyone"),
            (perms::CREATE, "ip", "10.0.0.0/8"),
            // The same user name with another password.
            (perms::DELETE, "digest", "ann:c2VjcmV0"),
            (perms::ADMIN, "digest", "bob:c2VjcmV0"),
        ] {
            let list = [&own[..], &[Acl::new(bit, scheme, id)]].concat();
            client.set_acl(path, &list, None).await.expect("it may");
            let why = open(&[]).await.expect_err(path);
            assert!(why.starts_with(&format!("{path} in the target")), "{why}");
            assert!(!why.contains("c2VjcmV0"), "{why}");
            assert_eq!(open(&[&format!("{scheme}:{id}")]).await, Ok(()));
        }
        client.set_acl(path, &own, None).await.expect("it may");
    }
    let (children, _) = client.get_children(node).await.expect("it is there");
    assert_eq!(children, ["lock"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn link_nodes_belong_to_the_authenticated_user() {
    for has_login in [true, false] {
        let server = Server::start().await;
        let client = server.client().await;
        if has_login {
            let added = client.add_auth("digest", b"ann:secret").await;
            added.expect("it is an identity");
        }
        let made = zooid_link::create_link_node(&client, "one").await;
        made.expect("it is made");
        let other = server.client().await;
        for path in ["/zooid", "/zooid/links", "/zooid/links/one"] {
            other.get(path).await.expect("the node is world-readable");
            let set = other.set(path, b"", None).await;
            assert_eq!(set.is_err(), has_login, "{path}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_conflict_policy_picks_the_winner() {
    for (conflicts, expected) in [
        (
            ConflictPolicy::Refuse,
            [Some("theirs"), Some("theirs"), None, Some("")],
        ),
        (
            ConflictPolicy::Overwrite,
            [Some("made"), Some("set"), Some("again"), None],
        ),
    ] {
        let server = Server::start().await;
        let mut target = target(&server, conflicts).await;
        let tree = [
            ("/a", ""),
            ("/a/set", "0"),
            ("/a/gone", "0"),
            ("/a/full", ""),
        ];
        let tree = tree.map(|(path, data)| change(Kind::State, path, data));
        target
            .copy(tree.to_vec(), json!("0x0"), 0)
            .await
            .expect("it is copied");
        let client = server.client().await;
        let make = async |path: &str| {
            client
                .create(path, b"theirs", &acl::open(), CreateMode::Persistent)
                .await
                .expect("it is new")
        };
        make("/x/b/made").await;
        make("/x/b/full/child").await;
        client
            .set("/x/b/set", b"theirs", None)
            .await
            .expect("it is there");
        client.delete("/x/b/gone", None).await.expect("it is there");
        let changes = vec![
            change(Kind::Create, "/a/made", "made"),
            change(Kind::Set, "/a/set", "set"),
            Change {
                acl: Some(acl::open().to_vec()),
                ..change(Kind::Set, "/a/gone", "again")
            },
            change(Kind::Delete, "/a/full", ""),
            change(Kind::Create, "/a/other", "other"),
        ];
        target
            .apply(changes, &[], json!("0x1"))
            .await
            .expect("it is sent");
        target.flush().await.expect("all is applied or counted");
        let found = [
            data(&client, "/x/b/made").await,
            data(&client, "/x/b/set").await,
            data(&client, "/x/b/gone").await,
            data(&client, "/x/b/full").await,
        ];
        assert_eq!(
            found.each_ref().map(Option::as_deref),
            expected,
            "{conflicts:?}"
        );
        assert_eq!(
            data(&client, "/x/b/other").await.as_deref(),
            Some("other"),
            "no conflict there"
        );
        let kinds: Vec<_> = target
            .state()
            .conflicts
            .iter()
            .map(|(kind, count)| (&**kind, *count))
            .collect();
        assert_eq!(
            kinds,
            [
                ("changed", 1),
                ("children", 1),
                ("exists", 1),
                ("missing", 1)
            ]
        );
        // A replayed change is not a conflict.
        let again = vec![
            change(Kind::Create, "/a/other", "other"),
            change(Kind::Delete, "/a/never", ""),
        ];
        target
            .apply(again, &[], json!("0x2"))
            .await
            .expect("it is sent");
        target.flush().await.expect("it is applied");
        assert_eq!(target.state().conflicts.values().sum::<u64>(), 4);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_writes_only_what_differs() {
    let server = Server::start().await;
    let mut target = target(&server, ConflictPolicy::Refuse).await;
    let tree = |data: &str| -> Vec<Change> {
        let nodes = (0..1500).map(|at| change(Kind::State, &format!("/a/n{at}"), "same"));
        nodes.chain([change(Kind::State, "/a", data)]).collect()
    };
    target
        .copy(tree("1"), json!("0x1"), 0)
        .await
        .expect("it is copied");
    let client = server.client().await;
    let (_, before) = client.get("/x/b/n7").await.expect("it is there");
    client
        .create("/x/b/n7/extra", b"", &acl::open(), CreateMode::Persistent)
        .await
        .expect("it is new");
    let found = target.compare(tree("1")).await.expect("it is compared");
    assert_eq!(
        found
            .iter()
            .map(|one| (&*one.path, one.what.word()))
            .collect::<Vec<_>>(),
        [("/x/b/n7/extra", "extra")]
    );
    target.allow_deletes(1);
    target
        .copy(tree("2"), json!("0x2"), 0)
        .await
        .expect("it is copied");
    assert_eq!(target.compare(tree("2")).await.expect("it is compared"), []);
    let (_, after) = client.get("/x/b/n7").await.expect("it is there");
    assert_eq!((before.mzxid, target.state().copies), (after.mzxid, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn ephemeral_nodes_are_left_out_or_kept_with_their_owner() {
    for (ephemerals, expected) in [
        (EphemeralPolicy::Leave, None),
        (EphemeralPolicy::Keep, Some("0x7")),
    ] {
        let server = Server::start().await;
        let all = TargetOptions {
            ephemerals,
            acls: AclPolicy::new(&["world:anyone:cdrwa".to_owned()]).expect("it is right"),
            ..options(ConflictPolicy::Refuse)
        };
        let mut target = Target::with(server.client().await, all)
            .await
            .expect("it opens");
        target
            .copy(vec![change(Kind::State, "/a", "")], json!("0x0"), 0)
            .await
            .expect("it is copied");
        let member = Change {
            mode: Some(NodeLifetime::Ephemeral),
            ..change(Kind::Create, "/a/member", "1")
        };
        let changes = vec![member, change(Kind::Set, "/a/member", "2")];
        target
            .apply(changes, &[], json!("0x1"))
            .await
            .expect("it is sent");
        target.flush().await.expect("it is applied");
        let client = server.client().await;
        assert_eq!(
            data(&client, "/x/b/member/owner").await.as_deref(),
            expected
        );
        target
            .apply(
                vec![change(Kind::Delete, "/a/member", "")],
                &[],
                json!("0x2"),
            )
            .await
            .expect("it is sent");
        target.flush().await.expect("it is applied");
        assert_eq!(data(&client, "/x/b/member").await, None);
        assert!(target.state().conflicts.is_empty());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_oversized_change_is_an_error() {
    let server = Server::start().await;
    let mut target = target(&server, ConflictPolicy::Refuse).await;
    target
        .copy(vec![change(Kind::State, "/a", "")], json!("0x0"), 0)
        .await
        .expect("it is copied");
    let large = change(Kind::Create, "/a/large", &"x".repeat(1 << 20));
    target
        .apply(vec![large], &[], json!("0x2"))
        .await
        .expect("it is sent");
    let error = target
        .flush()
        .await
        .expect_err("it cannot be done")
        .to_string();
    assert!(
        error.contains("/x/b/large") && error.contains("jute.maxbuffer"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn acls_change_in_order_with_the_rest() {
    let server = Server::start().await;
    let mut target = target(&server, ConflictPolicy::Refuse).await;
    target
        .copy(vec![change(Kind::State, "/a", "")], json!("0x0"), 0)
        .await
        .expect("it is copied");
    let closed = Change {
        acl: Some(acl::read().to_vec()),
        ..change(Kind::Acl, "/a/n", "")
    };
    let changes = vec![
        change(Kind::Create, "/a/n", "1"),
        change(Kind::Set, "/a/n", "2"),
        closed,
    ];
    target
        .apply(changes, &[], json!("0x1"))
        .await
        .expect("it is sent");
    target.flush().await.expect("it is applied");
    let client = server.client().await;
    assert_eq!(
        client.get_acl("/x/b/n").await.expect("it is there").0,
        acl::read()
    );
    target
        .apply(vec![change(Kind::Set, "/a/n", "3")], &[], json!("0x2"))
        .await
        .expect("it is sent");
    let error = target
        .flush()
        .await
        .expect_err("the write is denied")
        .to_string();
    assert!(
        error.contains("/x/b/n") && error.contains("log in"),
        "{error}"
    );
    let denied = client
        .set("/x/b/n", b"", None)
        .await
        .expect_err("the request is denied");
    assert_eq!(denied.code(), Some(ErrorCode::NoAuth));
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_deleted_early_are_recreated() {
    let server = Server::start().await;
    let mut target = target(&server, ConflictPolicy::Refuse).await;
    let container = Change {
        mode: Some(NodeLifetime::Container),
        ..change(Kind::State, "/a/c", "data")
    };
    let tree = vec![change(Kind::State, "/a", ""), container];
    target
        .copy(tree, json!("0x0"), 0)
        .await
        .expect("it is copied");
    let client = server.client().await;
    client
        .delete("/x/b/c", None)
        .await
        .expect("as the server does by itself");
    let child = change(Kind::Create, "/a/c/child", "1");
    target
        .apply(vec![child], &[], json!("0x1"))
        .await
        .expect("it is sent");
    target.flush().await.expect("it is applied");
    assert_eq!(data(&client, "/x/b/c").await.as_deref(), Some("data"));
    assert_eq!(data(&client, "/x/b/c/child").await.as_deref(), Some("1"));
    assert!(target.state().conflicts.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn full_syncs_preserve_foreign_nodes() {
    let server = Server::start().await;
    let client = server.client().await;
    let make = async |path: &str, data: &[u8]| {
        client
            .create(path, data, &acl::open(), CreateMode::Persistent)
            .await
            .expect("it is new")
    };
    for path in ["/x", "/x/b", "/y"] {
        make(path, b"").await;
    }
    for path in ["/x/b/own", "/x/b/both", "/y/precious"] {
        make(path, b"theirs").await;
    }
    let tree = |all: &[(&str, &str)]| -> Vec<Change> {
        let nodes = all.iter();
        nodes
            .map(|(path, data)| change(Kind::State, path, data))
            .collect()
    };
    let mut first = target(&server, ConflictPolicy::Refuse).await;
    let nodes = tree(&[("/a", ""), ("/a/both", "source"), ("/a/n", "1")]);
    first
        .copy(nodes, json!("0x1"), 0)
        .await
        .expect("it is copied");
    // A restart with another subtree runs a full sync, without the versions that were written before.
    let more = TargetOptions {
        map: PathMap::new(&["/a=/x/b".to_owned(), "/c=/y".to_owned()]).expect("it is right"),
        ..options(ConflictPolicy::Refuse)
    };
    let mut second = Target::with(server.client().await, more)
        .await
        .expect("it opens");
    assert_eq!(second.cursor(), None);
    let both = ("/a/both", "source");
    for (nodes, expected) in [
        (
            tree(&[("/a", ""), both, ("/a/n", "2"), ("/c", "")]),
            Some("2"),
        ),
        (tree(&[("/a", ""), both, ("/c", "")]), None),
    ] {
        second
            .copy(nodes, json!("0x2"), 0)
            .await
            .expect("it is copied");
        assert_eq!(
            data(&client, "/x/b/n").await.as_deref(),
            expected,
            "the link has made it"
        );
        for path in ["/x/b/own", "/x/b/both", "/y/precious"] {
            assert_eq!(
                data(&client, path).await.as_deref(),
                Some("theirs"),
                "{path}"
            );
        }
    }
    assert_eq!(second.state().conflicts["exists"], 3, "one for each copy");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partly_applied_batch_can_be_replayed() {
    let server = Server::start().await;
    let mut first = target(&server, ConflictPolicy::Refuse).await;
    let tree = ["/a", "/a/locked"].map(|path| change(Kind::State, path, ""));
    first
        .copy(tree.to_vec(), json!("0x0"), 0)
        .await
        .expect("it is copied");
    // The ACL change splits the batch, and the second part fails.
    let locked = Change {
        acl: Some(acl::read().to_vec()),
        ..change(Kind::Acl, "/a/locked", "")
    };
    let begin = [
        change(Kind::Create, "/a/n", "0"),
        change(Kind::Set, "/a/n", "1"),
    ];
    let mut changes = begin.to_vec();
    changes.extend([locked, change(Kind::Set, "/a/locked", "1")]);
    first
        .apply(changes, &[], json!("0x1"))
        .await
        .expect("it is sent");
    first.flush().await.expect_err("the write is denied");

    let client = server.client().await;
    assert_eq!(data(&client, "/x/b/n").await.as_deref(), Some("1"));
    let mut second = target(&server, ConflictPolicy::Refuse).await;
    assert_eq!(second.cursor(), Some(&json!("0x0")));
    let mut changes = begin.to_vec();
    changes.push(change(Kind::Set, "/a/n", "2"));
    second
        .apply(changes, &[], json!("0x1"))
        .await
        .expect("it is sent");
    second.flush().await.expect("it is applied");
    assert_eq!(data(&client, "/x/b/n").await.as_deref(), Some("2"));
    assert!(second.state().conflicts.is_empty());
    // Changes after the replay cause conflicts again.
    client
        .set("/x/b/n", b"theirs", None)
        .await
        .expect("it is there");
    let new = Change {
        zxid: 2,
        ..change(Kind::Set, "/a/n", "3")
    };
    second
        .apply(vec![new], &[], json!("0x2"))
        .await
        .expect("it is sent");
    second.flush().await.expect("it is counted");
    assert_eq!(data(&client, "/x/b/n").await.as_deref(), Some("theirs"));
    assert_eq!(second.state().conflicts["changed"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn ttl_nodes_become_persistent_where_there_are_none() {
    let server = Server::start().await;
    let mut target = target(&server, ConflictPolicy::Refuse).await;
    target
        .copy(vec![change(Kind::State, "/a", "")], json!("0x0"), 0)
        .await
        .expect("it is copied");
    for path in ["/a/one", "/a/two"] {
        let create = Change {
            mode: Some(NodeLifetime::Ttl(60_000)),
            ..change(Kind::Create, path, "1")
        };
        target
            .apply(vec![create], &[], json!("0x1"))
            .await
            .expect("it is sent");
    }
    target.flush().await.expect("it is applied");
    let client = server.client().await;
    for path in ["/x/b/one", "/x/b/two"] {
        assert_eq!(data(&client, path).await.as_deref(), Some("1"), "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn acls_change_in_fenced_subtrees_but_not_on_foreign_nodes() {
    let server = Server::start().await;
    let mut target = target(&server, ConflictPolicy::Refuse).await;
    let tree = ["/a", "/a/mine", "/a/theirs"].map(|path| change(Kind::State, path, ""));
    target
        .copy(tree.to_vec(), json!("0x0"), 0)
        .await
        .expect("it is copied");
    let client = server.client().await;
    client
        .set("/x/b/theirs", b"theirs", None)
        .await
        .expect("it is there");
    client
        .create(
            "/zooid/closed",
            b"/x/b",
            &acl::open(),
            CreateMode::Persistent,
        )
        .await
        .expect("it is new");
    let changes = ["/a/mine", "/a/theirs"].map(|path| Change {
        acl: Some(acl::read().to_vec()),
        ..change(Kind::Acl, path, "")
    });
    target
        .apply(changes.to_vec(), &[], json!("0x1"))
        .await
        .expect("it is sent");
    target.flush().await.expect("it is applied");
    for (path, expected) in [
        ("/x/b/mine", acl::read().to_vec()),
        ("/x/b/theirs", acl::open().to_vec()),
    ] {
        let (list, _) = client.get_acl(path).await.expect("it is there");
        assert_eq!(list, expected, "{path}");
    }
    assert_eq!(target.state().conflicts["changed"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ensemble_from_a_backup_of_the_source_is_told_how_to_get_its_own_id() {
    let server = Server::start().await;
    let client = server.client().await;
    let id = zooid_link::ensemble_id(&client).await.expect("it is made");
    let same = TargetOptions {
        from: id,
        ..options(ConflictPolicy::Refuse)
    };
    let error = Target::with(client, same)
        .await
        .expect_err("they have the same");
    assert!(error.to_string().contains("delete /zooid/id"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_preserves_foreign_nodes() {
    let server = Server::start().await;
    let client = server.client().await;
    let make = async |path: &str, data: &[u8]| {
        client
            .create(path, data, &acl::open(), CreateMode::Persistent)
            .await
            .expect("it is new")
    };
    for (path, data) in [("/x", ""), ("/x/b", ""), ("/x/b/both", "theirs")] {
        make(path, data.as_bytes()).await;
    }
    let mut target = target(&server, ConflictPolicy::Refuse).await;
    let tree = ["/a", "/a/both", "/a/full"].map(|path| change(Kind::State, path, ""));
    target
        .copy(tree.to_vec(), json!("0x0"), 5)
        .await
        .expect("it is copied");
    make("/x/b/full/child", b"theirs").await;
    let changes = vec![
        change(Kind::Set, "/a/both", "source"),
        change(Kind::Delete, "/a/full", ""),
    ];
    target
        .apply(changes, &[], json!("0x1"))
        .await
        .expect("it is sent");
    target.flush().await.expect("it is applied");
    for path in ["/x/b/both", "/x/b/full/child"] {
        assert_eq!(
            data(&client, path).await.as_deref(),
            Some("theirs"),
            "{path}"
        );
    }
}

const KEY: &str = "/x/b/key";

fn private() -> Vec<Acl<'static>> {
    vec![Acl::new(perms::ALL, "ip", "127.0.0.1")]
}

fn restricted(kind: Kind, data: &str) -> Change {
    Change {
        acl: Some(private()),
        ..change(kind, "/a/key", data)
    }
}

async fn replicate(target: &mut Target, change: Change) -> anyhow::Result<()> {
    target.apply(vec![change], &[], json!("0x1")).await?;
    target.flush().await
}

/// Returns a link whose target has another client's node at [`KEY`], with these permissions for everyone.
async fn with_foreign_key(server: &Server, conflicts: ConflictPolicy, perms: i32) -> Target {
    let mut target = target(server, conflicts).await;
    let root = vec![change(Kind::State, "/a", "")];
    target.copy(root, json!("0x0"), 0).await.unwrap();
    let acl = [Acl::new(perms, "world", "anyone")];
    let created = target
        .client()
        .create(KEY, b"theirs", &acl, CreateMode::Persistent);
    created.await.unwrap();
    target
}

/// Sends restricted data for [`KEY`] by `send`, with and without the permission to set its ACL.
async fn check_acl_comes_with_data(
    conflicts: ConflictPolicy,
    send: impl AsyncFn(&Server, Target) -> anyhow::Result<()>,
) {
    for perms in [perms::READ | perms::WRITE, perms::ALL] {
        let server = Server::start().await;
        let result = send(&server, with_foreign_key(&server, conflicts, perms).await).await;
        let client = server.client().await;
        let found = data(&client, KEY).await.unwrap();
        if perms == perms::ALL {
            result.unwrap();
            assert_eq!(found, "secret");
            assert_eq!(client.get_acl(KEY).await.unwrap().0, private());
        } else {
            assert_eq!(found, "theirs");
            let error = result.unwrap_err().to_string();
            assert!(error.contains(KEY) && error.contains("withheld"), "{error}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_create_withholds_data_whose_acl_cannot_be_set() {
    check_acl_comes_with_data(ConflictPolicy::Overwrite, async |server, mut first| {
        let create = restricted(Kind::Create, "secret");
        if replicate(&mut first, create.clone()).await.is_ok() {
            return Ok(());
        }
        replicate(&mut target(server, ConflictPolicy::Overwrite).await, create).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_sync_withholds_data_whose_acl_cannot_be_set() {
    check_acl_comes_with_data(ConflictPolicy::Overwrite, async |_, mut target| {
        let tree = vec![
            change(Kind::State, "/a", ""),
            restricted(Kind::State, "secret"),
        ];
        target.copy(tree, json!("0x1"), 0).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_link_withholds_data_whose_acl_cannot_be_set() {
    check_acl_comes_with_data(ConflictPolicy::Refuse, async |server, mut first| {
        replicate(&mut first, restricted(Kind::Create, "")).await?;
        let mut second = target(server, ConflictPolicy::Refuse).await;
        replicate(&mut second, restricted(Kind::Set, "secret")).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kept_node_with_an_open_acl_stays_kept() {
    let server = Server::start().await;
    let mut target = with_foreign_key(&server, ConflictPolicy::Refuse, perms::ALL).await;
    for change in [
        restricted(Kind::Create, ""),
        change(Kind::Create, "/a/key/missing/child", ""),
        restricted(Kind::Set, "theirs"),
    ] {
        replicate(&mut target, change).await.unwrap();
        replicate(&mut target, restricted(Kind::Set, "secret"))
            .await
            .unwrap();
        assert_eq!(data(target.client(), KEY).await.unwrap(), "theirs");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn data_is_not_written_under_the_acl_of_a_parent_or_child() {
    let server = Server::start().await;
    let mut target = with_foreign_key(&server, ConflictPolicy::Overwrite, perms::ALL).await;
    let client = server.client().await;
    replicate(&mut target, restricted(Kind::Create, ""))
        .await
        .unwrap();
    client.delete(KEY, None).await.unwrap();
    replicate(&mut target, change(Kind::Set, "/a/key", "secret"))
        .await
        .unwrap();
    assert_eq!(data(&client, KEY).await, None);
    for change in [
        change(Kind::Create, "/a/key/open", ""),
        restricted(Kind::Set, "secret"),
    ] {
        replicate(&mut target, change).await.unwrap();
    }
    assert_eq!(client.get_acl(KEY).await.unwrap().0, private());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_sync_after_a_restart_overwrites_no_unnoticed_write() {
    let server = Server::start().await;
    let client = server.client().await;
    let tree = |data| {
        vec![
            change(Kind::State, "/a", ""),
            change(Kind::State, "/a/n", data),
        ]
    };
    for data in ["1", "2", "3"] {
        let mut link = target(&server, ConflictPolicy::Refuse).await;
        link.copy(tree(data), json!("0x1"), 0).await.expect(data);
    }
    let mut link = target(&server, ConflictPolicy::Refuse).await;
    link.copy(tree("3"), json!("0x1"), 0).await.unwrap();
    client.set("/x/b/n", &b"theirs"[..], None).await.unwrap();
    replicate(&mut link, change(Kind::Set, "/a", "later"))
        .await
        .unwrap();

    let mut link = target(&server, ConflictPolicy::Refuse).await;
    let error = link.copy(tree("4"), json!("0x2"), 0).await.unwrap_err();
    assert!(error.to_string().contains("--allow-deletes 2"), "{error}");
    assert_eq!(data(&client, "/x/b/n").await.as_deref(), Some("theirs"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_sync_deletes_only_the_nodes_of_the_link() {
    let server = Server::start().await;
    let client = server.client().await;
    let tree = |names: &str| {
        let paths = names.split_whitespace().map(|name| format!("/a/{name}"));
        Vec::from_iter(
            ["/a".to_owned()]
                .into_iter()
                .chain(paths)
                .map(|path| change(Kind::State, &path, "")),
        )
    };
    let create = async |path| {
        client
            .create(path, "theirs", &acl::open(), CreateMode::Persistent)
            .await
            .unwrap()
    };
    let sync = async |names, allowed| {
        let mut link = target(&server, ConflictPolicy::Refuse).await;
        link.allow_deletes(allowed);
        let result = link.copy(tree(names), json!("0x1"), 0).await;
        let mut found = client.get_children("/x/b").await.unwrap().0;
        found.sort();
        (
            link,
            result.map_err(|error| error.to_string()),
            found.join(" "),
        )
    };
    assert_eq!(sync("one two three four", 0).await.1, Ok(()));
    assert_eq!(sync("one two three", 0).await.2, "one three two");

    // What another client wrote while no instance ran is recognised, also after a refusal.
    client
        .set("/x/b/three", &b"theirs"[..], None)
        .await
        .unwrap();
    create("/x/b/stopped").await;
    let (mut link, result, found) = sync("one two", 0).await;
    assert_eq!((result, &*found), (Ok(()), "one stopped three two"));
    create("/x/b/running").await;
    replicate(&mut link, change(Kind::Set, "/a", ""))
        .await
        .unwrap();
    let (_, result, found) = sync("one", 0).await;
    let error = result.unwrap_err();
    assert!(
        error.contains("/x/b/running, /x/b/two.") && error.contains("--allow-deletes 2"),
        "{error}"
    );
    assert_eq!(found, "one running stopped three two");
    assert_eq!(sync("one", 2).await.2, "one stopped three");
    assert_eq!(sync("", 0).await.2, "stopped three");
}
