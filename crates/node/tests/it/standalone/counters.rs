//! A parent whose child counter reaches its end, or jumps, and a node whose versions wrap.

use crate::standalone::driver::{Frame, OPTIONS, PeerId, World, create, delete, handshake};
use crate::support::counter_jump::{counter_jump, first_failure};
use zooid_proto::ErrorCode;
use zooid_proto::client::create_mode::{PERSISTENT, PERSISTENT_SEQUENTIAL};
use zooid_proto::client::{MultiOp, MultiRequest, SetAclRequest, SetDataRequest};
use zooid_proto::ops::Request;
use zooid_proto::records::{Acl, Id, StatPersisted, perms};
use zooid_tree::{CounterNearOverflow, HIGH_CHILD_COUNTER, TreeLoader};

fn with_counter(cversion: i32) -> World {
    let fresh = StatPersisted::default();
    with_stat(StatPersisted { cversion, ..fresh })
}

fn with_stat(busy: StatPersisted) -> World {
    let mut loader = TreeLoader::new(OPTIONS);
    let fresh = StatPersisted::default();
    loader.add_node("", None, -1, &fresh).unwrap();
    loader.add_node("/busy", None, -1, &busy).unwrap();
    World::around(loader.finish().unwrap(), World::settings())
}

fn reported(world: &World) -> Vec<CounterNearOverflow> {
    world.shared.tree.read().high_counters().collect()
}

#[test]
fn only_sequential_creates_fail_at_the_limit_and_the_digest_stays_that_of_the_tree() {
    let mut world = with_counter(i32::MAX - 1);
    let (client, _) = world.connect(10_000);
    let sequential = || create("/busy/n", b"", PERSISTENT_SEQUENTIAL);
    let plain = create("/busy/a", b"", PERSISTENT);
    world.send_all(client, &[sequential(), sequential(), sequential(), plain]);
    world.send(client, &delete("/busy/a"));
    world.sync();
    let codes: Vec<_> = world.frames(client).iter().map(|one| one.err()).collect();
    let (ok, exists) = (ErrorCode::Ok, ErrorCode::NodeExists);
    assert_eq!(codes, [ok, exists, exists, ok, ok]);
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

fn counter(world: &World) -> i32 {
    let tree = world.shared.tree.read();
    tree.get("/busy").unwrap().persisted().cversion
}

/// Sends a multi, and returns the position and the error of the operation that fails.
fn multi(world: &mut World, client: PeerId, ops: &[MultiOp<'_>]) -> Option<(usize, ErrorCode)> {
    world.send(client, &Request::Multi(MultiRequest { ops: ops.to_vec() }));
    world.sync();
    match world.frames(client).pop() {
        Some(Frame::Reply { body, .. }) => first_failure(&body),
        other => panic!("expected a reply, got {other:?}"),
    }
}

#[test]
fn a_jump_only_raises_the_counter_and_keeps_the_digest() {
    let mut world = with_counter(7);
    let (client, _) = world.connect(10_000);
    for (next, expected) in [(1_500_000, 1_500_000), (5, 1_500_002), (1 << 30, 1 << 30)] {
        assert_eq!(
            multi(&mut world, client, &counter_jump("/busy", next)),
            None
        );
        assert_eq!(counter(&world), expected);
    }
    // A create in flight behind the jump gets the raised number.
    let ops = counter_jump("/busy", 1_500_000_000).to_vec();
    let sequential = create("/busy/n", b"", PERSISTENT_SEQUENTIAL);
    world.send_all(client, &[Request::Multi(MultiRequest { ops }), sequential]);
    world.sync();
    assert!(world.shared.tree.read().get("/busy/n1500000000").is_some());
    let mismatches = &world.shared.digest_mismatches;
    assert_eq!(mismatches.load(std::sync::atomic::Ordering::Relaxed), 0);
}

#[test]
fn a_jump_needs_a_step_before_it_a_possible_value_and_admin_permission() {
    let mut world = with_counter(7);
    let (client, _) = world.connect(10_000);
    let (jump, beyond) = (counter_jump("/busy", 99), counter_jump("/busy", 1 << 31));
    let alone = multi(&mut world, client, &jump[2..]);
    assert_eq!(alone, Some((0, ErrorCode::BadArguments)));
    let beyond = multi(&mut world, client, &beyond);
    assert_eq!(beyond, Some((2, ErrorCode::InvalidAcl)));
    let acl = vec![Acl::new(perms::ALL & !perms::ADMIN, "world", "anyone")];
    let request = SetAclRequest {
        path: Some("/busy".into()),
        acl: Some(acl),
        version: -1,
    };
    world.send(client, &Request::SetAcl(request));
    assert_eq!(
        multi(&mut world, client, &jump),
        Some((2, ErrorCode::NoAuth))
    );
    let alone = multi(&mut world, client, &jump[2..]);
    assert_eq!(alone, Some((0, ErrorCode::NoAuth)));
    assert_eq!(counter(&world), 7);
}

#[test]
fn only_an_administrator_raises_a_counter_into_the_last_quarter() {
    let mut world = with_counter(7);
    let (client, _) = world.connect(10_000);
    let high = HIGH_CHILD_COUNTER.cast_unsigned();
    let jump = counter_jump("/busy", high);
    assert_eq!(
        multi(&mut world, client, &jump),
        Some((2, ErrorCode::NoAuth))
    );
    assert_eq!(
        multi(&mut world, client, &jump[2..]),
        Some((0, ErrorCode::NoAuth))
    );
    assert_eq!(
        multi(&mut world, client, &counter_jump("/busy", high - 9)),
        None
    );

    let administrator = world.accept_as(vec![Id {
        scheme: Some("super".into()),
        id: Some("".into()),
    }]);
    world.bytes(administrator, &handshake(10_000, 0, [0; 16]));
    world.sync();
    assert_eq!(multi(&mut world, administrator, &jump), None);
    assert_eq!(counter(&world), HIGH_CHILD_COUNTER);
    let further = counter_jump("/busy", high + 9);
    assert_eq!(
        multi(&mut world, client, &further),
        Some((2, ErrorCode::NoAuth))
    );
}

#[test]
fn of_two_conditional_writes_one_fails_where_versions_would_be_minus_one() {
    let mut world = with_stat(StatPersisted {
        version: -2,
        aversion: -2,
        ..StatPersisted::default()
    });
    let (client, _) = world.connect(10_000);
    let writes = |version| {
        let (path, data) = (Some("/busy".into()), None);
        let acl = Some(vec![Acl::new(perms::ALL, "world", "anyone")]);
        [
            Request::SetData(SetDataRequest {
                path: path.clone(),
                data,
                version,
            }),
            Request::SetAcl(SetAclRequest { path, acl, version }),
        ]
    };
    world.send_all(client, &[writes(-2), writes(0), writes(0)].concat());
    world.sync();
    let codes: Vec<_> = world.frames(client).iter().map(|one| one.err()).collect();
    let (ok, stale) = (ErrorCode::Ok, ErrorCode::BadVersion);
    assert_eq!(codes, [ok, ok, ok, ok, stale, stale]);
}
