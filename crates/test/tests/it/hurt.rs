//! Tests stopping, restarting and partitioning of test servers.

use std::time::Duration;

use zooid_client::{CreateMode, acl};
use zooid_test::{Ensemble, Server};

#[tokio::test(flavor = "multi_thread")]
async fn a_server_comes_back_with_its_data() {
    let mut server = Server::start().await;
    let client = server.client().await;
    let mode = CreateMode::Persistent;
    client.create("/a", b"x", &acl::open(), mode).await.unwrap();
    server.stop().await;
    server.start_again().await;
    let (data, _) = server.client().await.get("/a").await.unwrap();
    assert_eq!(data.as_deref(), Some(&b"x"[..]));
}

#[tokio::test(flavor = "multi_thread")]
async fn another_member_leads_when_one_is_cut_off() {
    let ensemble = Ensemble::start(3).await;
    let client = ensemble.client().await;
    let first = ensemble.leader().await;
    ensemble.members[first].cut_off();
    let second = ensemble.leader().await;
    assert_ne!(first, second);
    ensemble.members[first].heal();

    let mode = CreateMode::Persistent;
    let made = client.create("/a", b"x", &acl::open(), mode).await;
    // The client may have been connected to the partitioned member.
    if made.is_err() {
        let again = client.create("/b", b"x", &acl::open(), mode).await;
        assert!(again.is_ok(), "{made:?}, {again:?}");
    }
    let healed = ensemble.members[first].client().await;
    healed.sync("/").await.unwrap();
    assert!(!healed.get_children("/").await.unwrap().0.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
#[should_panic(expected = "tickTime")]
async fn wrong_settings_are_named() {
    let late = tokio::time::timeout(Duration::from_secs(60), Server::with("tickTime=soon"));
    let _ = late.await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_session_outlives_the_leader() {
    let mut ensemble = zooid_test::Ensemble::start(3).await;
    let client = ensemble.client().await;
    let leader = ensemble.leader().await;
    ensemble.members[leader].stop().await;
    assert_ne!(ensemble.leader().await, leader);
    assert!(!client.state().is_final());
}

#[test]
fn the_manual_has_what_runs_here() {
    let manual = include_str!("../../../../docs/guides/testing.md");
    let blocks = manual.split("\n```rust\n").skip(1);
    let mut blocks = blocks.filter_map(|rest| rest.split("\n```").next());
    let block = blocks.find(|block| block.contains("zooid_test::"));
    assert!(include_str!("hurt.rs").contains(block.unwrap()));
}
