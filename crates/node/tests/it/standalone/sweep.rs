//! The sweep works through a backlog of container and TTL nodes in bounded slices.

use crate::standalone::driver::World;
use zooid_node::Settings;
use zooid_proto::client::{CreateRequest, CreateTtlRequest, create_mode};
use zooid_proto::ops::Request;
use zooid_proto::records::Acl;

const INTERVAL_MS: i64 = 60_000;

/// Creates unused containers, and then TTL nodes. The TTL nodes are due at the first sweep, and the
/// containers if `never_used_ms` is short enough.
fn backlog(containers: usize, ttls: usize, never_used_ms: i64, per_minute: usize) -> World {
    let mut world = World::new(Settings {
        container_check_interval_ms: INTERVAL_MS,
        container_max_never_used_ms: never_used_ms,
        container_max_per_minute: per_minute,
        ..World::settings()
    });
    let (client, _) = world.connect(4_000);
    let acl = || Some(vec![Acl::new(31, "world", "anyone")]);
    let containers = (0..containers).map(|n| {
        Request::CreateContainer(CreateRequest {
            path: Some(format!("/c{n}").into()),
            data: None,
            acl: acl(),
            flags: create_mode::CONTAINER,
        })
    });
    let ttls = (0..ttls).map(|n| {
        Request::CreateTtl(CreateTtlRequest {
            path: Some(format!("/t{n}").into()),
            data: None,
            acl: acl(),
            flags: create_mode::PERSISTENT_WITH_TTL,
            ttl_ms: 1,
        })
    });
    for request in containers.chain(ttls) {
        world.send(client, &request);
        world.sync();
    }
    // The session expires, so the sweep's transactions are the only ones from here on.
    world.pass(INTERVAL_MS - 1);
    world.sync();
    world
}

/// Returns the number of deletes that are proposed within `ms`, while the disk is stalled.
fn proposed(world: &mut World, ms: i64) -> usize {
    world.pass(ms);
    let count = world.writing().len();
    world.sync();
    count
}

#[test]
fn a_backlog_is_deleted_one_slice_at_a_time_up_to_the_rate_limit() {
    let mut world = backlog(3_000, 10, 1, 1_200);
    let slices = [100; 4].map(|ms| proposed(&mut world, ms));
    assert_eq!(slices, [512, 512, 176, 0]);
    // The TTL nodes did not wait for the containers.
    assert_eq!(world.shared.tree.read().ttl_nodes_deleted(), 10);
    assert_eq!(proposed(&mut world, INTERVAL_MS - 400), 0);
    assert_eq!(proposed(&mut world, 1), 512);
}

#[test]
fn nodes_that_are_not_due_are_examined_in_slices() {
    let mut world = backlog(20_000, 1, 0, 10_000);
    assert_eq!([1, 2, 2].map(|ms| proposed(&mut world, ms)), [0, 0, 1]);
}
