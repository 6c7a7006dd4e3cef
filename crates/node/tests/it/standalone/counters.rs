//! A parent whose child counter reaches its end.

use crate::standalone::driver::{OPTIONS, World, create, delete};
use zooid_proto::ErrorCode;
use zooid_proto::client::create_mode::{PERSISTENT, PERSISTENT_SEQUENTIAL};
use zooid_proto::records::StatPersisted;
use zooid_tree::{CounterNearOverflow, HIGH_CHILD_COUNTER, TreeLoader};

fn with_counter(cversion: i32) -> World {
    let mut loader = TreeLoader::new(OPTIONS);
    let fresh = StatPersisted::default();
    let busy = StatPersisted { cversion, ..fresh };
    loader.add_node("", None, -1, &fresh).unwrap();
    loader.add_node("/busy", None, -1, &busy).unwrap();
    World::around(loader.finish().unwrap(), World::settings())
}

fn reported(world: &World) -> Vec<CounterNearOverflow> {
    world.shared.tree.read().high_counters().collect()
}

#[test]
fn the_logged_digest_stays_that_of_the_tree() {
    let mut world = with_counter(i32::MAX - 1);
    let (client, _) = world.connect(10_000);
    let sequential = || create("/busy/n", b"", PERSISTENT_SEQUENTIAL);
    let plain = create("/busy/a", b"", PERSISTENT);
    world.send_all(client, &[sequential(), sequential(), sequential(), plain]);
    world.send(client, &delete("/busy/a"));
    world.sync();
    let codes: Vec<_> = world.frames(client).iter().map(|one| one.err()).collect();
    let (ok, exists) = (ErrorCode::Ok, ErrorCode::NodeExists);
    assert_eq!(codes, [ok, ok, exists, ok, ok]);
    let mismatches = &world.shared.digest_mismatches;
    assert_eq!(mismatches.load(std::sync::atomic::Ordering::Relaxed), 0);
    assert_eq!(reported(&world)[0].remaining, 0);
}

#[test]
fn a_parent_is_reported_from_three_quarters_until_it_is_recreated() {
    let mut world = with_counter(HIGH_CHILD_COUNTER - 1);
    assert_eq!(reported(&world), []);
    let (client, _) = world.connect(10_000);
    world.send(client, &create("/busy/a", b"", PERSISTENT));
    world.sync();
    let expected = CounterNearOverflow {
        path: "/busy".into(),
        remaining: 536_870_911,
    };
    assert_eq!(reported(&world), std::slice::from_ref(&expected));
    assert_eq!(reported(&with_counter(HIGH_CHILD_COUNTER)), [expected]);
    let recreate = create("/busy", b"", PERSISTENT);
    world.send_all(client, &[delete("/busy/a"), delete("/busy"), recreate]);
    world.sync();
    assert_eq!(reported(&world), []);
}
