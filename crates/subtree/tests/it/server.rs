//! Tests the walker, the writer and the counters against a server.

use zooid_client::{Acl, Client, CreateMode, ErrorCode, acl, perms};
use zooid_subtree::sequence::{Counters, MAX_STEPS, next_number};
use zooid_subtree::{BatchWriter, NodeReadResult, ReadFields, Status, Walker, Write, delete_all};
use zooid_test::Server;

fn create(path: &str, data: &[u8], perms: i32) -> Write {
    Write::Create {
        path: path.to_owned(),
        data: Some(data.to_vec()),
        acl: vec![Acl::new(perms, "world", "anyone")],
        mode: CreateMode::Persistent,
    }
}

fn delete(path: &str) -> Write {
    let (path, version) = (path.to_owned(), None);
    Write::Delete { path, version }
}

/// Returns the status of each write, in the order of the writes.
async fn apply(client: &Client, writes: impl IntoIterator<Item = Write>) -> Vec<Status> {
    let mut writer = BatchWriter::new(client);
    for (index, write) in writes.into_iter().enumerate() {
        writer.push(write, index).await.unwrap();
    }
    writer.flush().await.unwrap();
    let mut outcomes = writer.take_outcomes();
    outcomes.sort_by_key(|outcome| outcome.tag);
    outcomes.into_iter().map(|outcome| outcome.status).collect()
}

/// Creates `/t` with 4 children and 1,200 grandchildren, and returns the paths in depth-first order.
async fn populate(client: &Client) -> Vec<String> {
    let mut paths = vec!["/t".to_owned()];
    for name in ["a", "a-b", "b", "c"] {
        paths.push(format!("/t/{name}"));
        paths.extend((0..300).map(|child| format!("/t/{name}/{child:03}")));
    }
    let writes = paths.iter().map(|path| create(path, b"x", perms::ALL));
    let statuses = apply(client, writes).await;
    assert!(statuses.iter().all(|status| *status == Status::Applied));
    paths
}

async fn paths(walker: &mut Walker) -> Vec<String> {
    let mut paths = Vec::new();
    while let Some(visit) = walker.next().await.unwrap() {
        paths.push(visit.path().to_owned());
    }
    paths
}

#[tokio::test]
async fn walks_are_ordered_and_can_be_pruned() {
    let server = Server::start().await;
    let client = server.client().await;
    let all = populate(&client).await;
    assert_eq!(paths(&mut Walker::new(&client, "/t")).await, all);

    let mut walker = Walker::new(&client, "/t").skip(|path| path == "/t/b");
    let mut visited = Vec::new();
    while let Some(visit) = walker.next().await.unwrap() {
        visited.push(visit.path().to_owned());
        if matches!(visit.path(), "/t/a" | "/t/c") {
            walker.skip_children();
        }
    }
    let is_kept = |path: &&String| {
        !["/t/a/", "/t/b", "/t/c/"]
            .iter()
            .any(|p| path.starts_with(p))
    };
    assert!(visited.iter().eq(all.iter().filter(is_kept)));
    assert_eq!(walker.unvisited(), 0);

    let mut walker = Walker::new(&client, "/t").breadth_first(6);
    let upper = ["/t", "/t/a", "/t/a-b", "/t/b", "/t/c", "/t/a/000"];
    assert_eq!(paths(&mut walker).await, upper);
    assert_eq!(walker.unvisited(), 1199);

    let mut missing = Walker::new(&client, "/missing");
    for _ in 0..2 {
        assert!(missing.next().await.unwrap_err().is_no_node());
    }
}

#[tokio::test]
async fn a_walk_reads_large_data_and_reports_unreadable_nodes() {
    let server = Server::start().await;
    let client = server.client().await;
    let large = vec![7; 100_000];
    let writes = [
        create("/t", &large, perms::ALL),
        create("/t/secret", b"x", perms::CREATE | perms::ADMIN),
        create("/t/secret/child", b"x", perms::ALL),
    ];
    apply(&client, writes).await;
    let mut walker = Walker::new(&client, "/t").with_data().with_acl();
    let root = walker.next().await.unwrap().unwrap().readable().unwrap();
    assert_eq!((root.data, root.acl), (Some(large), acl::open().to_vec()));
    let Some(NodeReadResult::Unreadable(secret)) = walker.next().await.unwrap() else {
        panic!("/t/secret must be unreadable");
    };
    assert_eq!(secret.stat.unwrap().num_children, 1);
    assert!(secret.acl.is_some());
    assert!(walker.next().await.unwrap().is_none());
    let error = delete_all(&client, "/t").await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::NoAuth));
}

#[tokio::test]
async fn a_rejection_blocks_only_the_dependent_writes() {
    let server = Server::start().await;
    let client = server.client().await;
    let set_acl = Write::SetAcl {
        path: "/a".into(),
        acl: vec![Acl::new(perms::READ, "world", "anyone")],
        version: None,
    };
    let (writes, expected): (Vec<_>, Vec<_>) = [
        (create("/a", b"", perms::ALL), "Applied"),
        (create("/a", b"", perms::ALL), "NodeExists"),
        (create("/a/kept", b"", perms::ALL), "Applied"),
        (set_acl, "Applied"),
        (create("/a/b", b"", perms::ALL), "NoAuth"),
        (create("/a/b/c", b"", perms::ALL), "Blocked"),
        (create("/z", b"", perms::ALL), "Applied"),
        (delete("/missing"), "Applied"),
        (delete("/a/kept"), "NoAuth"),
        (delete("/a"), "Blocked"),
    ]
    .into_iter()
    .unzip();
    let name = |status: Status| match status {
        Status::Rejected(error) => format!("{:?}", error.code().unwrap()),
        status => format!("{status:?}"),
    };
    let statuses: Vec<_> = apply(&client, writes).await.into_iter().map(name).collect();
    assert_eq!(statuses, expected);
    assert!(client.exists("/z").await.unwrap().is_some());
}

#[tokio::test]
async fn counters_are_raised_or_reported() {
    let server = Server::start().await;
    let client = server.client().await;
    let writes = ["/few", "/high", "/high/a", "/high/b", "/many", "/far"];
    apply(&client, writes.map(|path| create(path, b"", perms::ALL))).await;
    apply(&client, [create("/denied", b"", perms::READ)]).await;
    apply(&client, [create("/last-quarter", b"", perms::ALL)]).await;
    let without_admin = perms::ALL & !perms::ADMIN;
    let writes = ["/steps", "/too-far"].map(|path| create(path, b"", without_admin));
    apply(&client, writes).await;
    let mut counters = Counters::default();
    counters.require("/far", 1_500_000_000);
    counters.require("/last-quarter", 2_000_000_000);
    counters.require("/steps", 1234);
    for (path, next) in [("/denied", 1), ("/few", 3), ("/high", 1), ("/many", 1234)] {
        counters.require(path, next);
    }
    counters.require("/missing", 1);
    counters.require("/too-far", MAX_STEPS + 1);
    let failures = counters.raise(&client).await.unwrap();
    let expected = [
        ("/denied", "(NoAuth)"),
        ("/last-quarter", "needs an administrator"),
        ("/too-far", "needs ADMIN"),
    ];
    assert_eq!(failures.len(), expected.len(), "{failures:?}");
    for (failure, (path, reason)) in failures.iter().zip(expected) {
        assert!(
            failure.path == path && failure.to_string().contains(reason),
            "{failure}"
        );
    }
    for (path, expected) in [
        ("/far", (1_500_000_000, 0)),
        ("/few", (3, 0)),
        ("/high", (2, 2)),
        ("/many", (1234, 0)),
        ("/steps", (1234, 0)),
        ("/too-far", (0, 0)),
    ] {
        let stat = client.exists(path).await.unwrap().unwrap();
        assert_eq!((next_number(&stat), stat.num_children), expected, "{path}");
    }
}

#[tokio::test]
async fn delete_all_removes_a_subtree_with_an_unreadable_leaf() {
    let server = Server::start().await;
    let client = server.client().await;
    populate(&client).await;
    apply(&client, [create("/t/b/secret", b"", perms::WRITE)]).await;
    delete_all(&client, "/t").await.unwrap();
    assert!(delete_all(&client, "/t").await.unwrap_err().is_no_node());
}

#[tokio::test]
async fn a_walk_without_child_names_visits_the_same_nodes() {
    let server = Server::start().await;
    let client = server.client().await;
    let all = populate(&client).await;
    let large = vec![7; 100_000];
    let writes = [
        create("/t/large", &large, perms::ALL),
        create("/t/large-secret", &large, perms::ADMIN),
        create("/t/secret", b"x", perms::ADMIN),
        create("/t/unlisted", b"x", perms::CREATE),
    ];
    apply(&client, writes).await;
    let describe = async |mut walker: Walker| {
        let mut visits = Vec::new();
        while let Some(visit) = walker.next().await.unwrap() {
            let path = visit.path().to_owned();
            let node = visit.readable().ok();
            visits.push((path, node.map(|node| (node.stat, node.data, node.acl))));
        }
        visits
    };
    for (data, acl) in [(true, true), (true, false), (false, true), (false, false)] {
        let fields = ReadFields {
            data,
            acl,
            children: true,
        };
        let walker = || Walker::new(&client, "/t").fields(fields);
        let visits = describe(walker().without_child_names()).await;
        assert_eq!(visits.len(), all.len() + 4);
        assert!(visits == describe(walker()).await, "{fields:?}");
    }
}

#[tokio::test]
async fn a_rejection_blocks_the_writes_of_the_next_batch() {
    let server = Server::start().await;
    let mut writer = BatchWriter::new(&server.client().await).max_ops(2);
    for path in ["/missing/a", "/b", "/missing/a/c", "/b/d", "/b/d/e"] {
        writer
            .push(create(path, b"", perms::ALL), path)
            .await
            .unwrap();
    }
    writer.flush().await.unwrap();
    let outcomes = writer.take_outcomes().into_iter();
    let failed = Vec::from_iter(
        outcomes
            .filter(|it| it.status != Status::Applied)
            .map(|it| (it.tag, it.status == Status::Blocked)),
    );
    assert_eq!(
        (failed, writer.transactions()),
        (vec![("/missing/a", false), ("/missing/a/c", true)], 3)
    );
}
