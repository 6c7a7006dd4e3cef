//! The network delays and log syncs on the path of each operation.

use crate::ensemble::{ClientId, Kind, MemberIndex, NEW, World, create};
use zooid_node::Settings;
use zooid_proto::client::create_mode::{EPHEMERAL, PERSISTENT};
use zooid_proto::client::{DeleteRequest, Empty, ExistsRequest, SyncRequest};
use zooid_proto::ops::Request;

/// One way between members, and one sync. No small sum of them equals another.
const D: i64 = 10;
const S: i64 = 3;

fn start(kinds: &[Kind]) -> World {
    let roles = vec!["participant"; kinds.len()];
    let mut world = World::build(&Settings::default(), &roles, kinds, false);
    assert_eq!(world.leader(), Some(kinds.len() - 1));
    world.pass(100);
    world
}

/// Connects a client to each of `members`, and then slows down the ensemble.
fn connect<const N: usize>(world: &mut World, members: [MemberIndex; N]) -> [ClientId; N] {
    let clients = members.map(|at| world.client(at, NEW).0);
    world.set_delays(D as u64, S as u64);
    clients
}

fn time_until(world: &mut World, mut is_done: impl FnMut(&mut World) -> bool) -> i64 {
    let start = world.now_ms();
    while !is_done(world) {
        assert!(world.now_ms() < start + 20 * D, "it does not end");
        world.pass(1);
    }
    let elapsed = world.now_ms() - start;
    world.pass(4 * D);
    elapsed
}

fn time(world: &mut World, client: ClientId, requests: &[Request<'_>]) -> i64 {
    let mut replies = world.ask(client, requests).len();
    time_until(world, |world| {
        replies += world.replies(client).len();
        replies == requests.len()
    })
}

fn exists(path: &'static str, watch: bool) -> Request<'static> {
    let path = Some(path.into());
    Request::Exists(ExistsRequest { path, watch })
}

fn sync_and_read() -> [Request<'static>; 2] {
    let path = Some("/".into());
    [Request::Sync(SyncRequest { path }), exists("/", false)]
}

#[test]
fn with_three_voters_each_member_needs_one_round_trip() {
    for at in 0..3 {
        let mut world = start(&[Kind::Fast; 3]);
        let [client] = connect(&mut world, [at]);
        assert_eq!(
            time(&mut world, client, &[create("/a", PERSISTENT)]),
            2 * D + S
        );
        assert_eq!(time(&mut world, client, &sync_and_read()), 2 * D);
        assert_eq!(
            time(&mut world, client, &[Request::CloseSession(Empty {})]),
            2 * D + S
        );
        let client = world.begin_handshake(at, NEW);
        let opening = time_until(&mut world, |world| world.handshake(client).is_some());
        assert_eq!(opening, 2 * D + S);
    }
}

#[test]
fn a_lock_reaches_a_follower_without_a_commit() {
    for (holder, expected) in [(2, D + S), (1, 2 * D + S)] {
        let mut world = start(&[Kind::Fast; 3]);
        let [holder, waiter] = connect(&mut world, [holder, 0]);
        time(&mut world, holder, &[create("/lock", EPHEMERAL)]);
        time(&mut world, waiter, &[exists("/lock", true)]);
        let (path, version) = (Some("/lock".into()), -1);
        world.ask(holder, &[Request::Delete(DeleteRequest { path, version })]);
        let hand_over = time_until(&mut world, |world| {
            world.replies(waiter);
            world.events(waiter) == ["/lock"]
        });
        assert_eq!(hand_over, expected);
    }
}

#[test]
fn a_sync_does_not_wait_for_the_round_of_another() {
    let mut world = start(&[Kind::Fast; 3]);
    let [first, second, on_follower] = connect(&mut world, [2, 2, 0]);
    for client in [second, on_follower] {
        world.ask(first, &sync_and_read());
        world.pass(D / 2);
        assert_eq!(time(&mut world, client, &sync_and_read()), 2 * D);
        assert_eq!(world.replies(first).len(), 2);
    }
}

#[test]
fn other_followers_wait_for_the_commit() {
    use Kind::{Fast, Plain, WithoutExtensions};
    for kinds in [
        &[Fast; 5][..],
        &[Plain, Fast, Fast],
        &[WithoutExtensions, Fast, Fast],
        &[Fast, Fast, WithoutExtensions],
    ] {
        let mut world = start(kinds);
        let [client] = connect(&mut world, [0]);
        let write = time(&mut world, client, &[create("/a", PERSISTENT)]);
        assert_eq!(write, 4 * D + S, "{kinds:?}");
    }
}
