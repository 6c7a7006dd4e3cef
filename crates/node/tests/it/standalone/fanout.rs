//! Transactions with many changes and many watchers.

use super::driver::{Frame, PeerId, World, create, delete, exists, set};
use std::sync::atomic::Ordering;
use zooid_node::CloseReason;
use zooid_node::cost::Cost;
use zooid_proto::ErrorCode;
use zooid_proto::client::event::{CREATED, DATA_CHANGED, DELETED};
use zooid_proto::client::{AddWatchRequest, Empty, SetAclRequest, create_mode::EPHEMERAL};
use zooid_proto::ops::Request;
use zooid_proto::records::Acl;

const NODES: usize = 1_000;
const EVENT_BYTES: usize = 32 + 205;

fn path(number: usize) -> String {
    format!("/app/{number:0200}")
}

/// Connects the owner of `NODES` ephemeral nodes.
fn owner(world: &mut World) -> PeerId {
    let (peer, _) = world.connect(30_000);
    world.send(peer, &create("/app", b"", 0));
    for number in 0..NODES {
        world.send(peer, &create(&path(number), b"", EPHEMERAL));
        world.sync();
    }
    peer
}

fn watch(world: &mut World, peer: PeerId, path: &'static str) {
    let path = Some(path.into());
    world.send(peer, &Request::AddWatch(AddWatchRequest { path, mode: 1 }));
    world.frames(peer);
}

fn watcher(world: &mut World) -> PeerId {
    let (peer, _) = world.connect(30_000);
    watch(world, peer, "/app");
    peer
}

fn event(kind: i32, path: &str) -> Frame {
    Frame::Event {
        kind,
        path: path.into(),
    }
}

fn deletions() -> Vec<Frame> {
    (0..NODES)
        .map(|number| event(DELETED, &path(number)))
        .collect()
}

fn free_bytes(world: &World) -> usize {
    world.shared.output_budget.load(Ordering::Relaxed) as usize
}

#[test]
fn watchers_share_one_copy_of_the_events() {
    let world = &mut World::new(World::settings());
    let owner = owner(world);
    let watchers: Vec<_> = (0..30).map(|_| watcher(world)).collect();
    watch(world, owner, "/app");
    let before = free_bytes(world);
    let close = world.send(owner, &Request::CloseSession(Empty {}));
    world.apply();
    let shared_bytes = before - free_bytes(world);
    assert!((NODES * EVENT_BYTES..NODES * EVENT_BYTES * 3 / 2).contains(&shared_bytes));
    let slices = [(); 8].map(|()| world.step(watchers[0]));
    assert_eq!(slices.iter().sum::<usize>(), NODES * EVENT_BYTES);
    assert!(slices.iter().all(|&bytes| bytes < 70_000), "{slices:?}");
    world.sync();
    for &watcher in &watchers[1..] {
        assert_eq!(world.frames(watcher), deletions());
    }
    assert_eq!(world.frames(owner)[NODES].xid(), close);
    assert_eq!(world.ended(owner), Some(&CloseReason::Flush));
    assert_eq!(free_bytes(world), before);
}

#[test]
fn shared_events_keep_their_place_among_replies() {
    let world = &mut World::new(World::settings());
    let (owner, watcher) = (owner(world), watcher(world));
    // Overlapping watches fire once.
    world.send(watcher, &exists(&path(NODES - 1), true));
    watch(world, watcher, "/");
    let earlier = world.send(watcher, &set("/app", b""));
    world.send(owner, &Request::CloseSession(Empty {}));
    let later = world.send(watcher, &create(&path(7), b"", 0));
    world.apply();
    let read = world.send(watcher, &exists(&path(8), false));
    let mut frames = world.frames(watcher);
    assert_eq!(frames.drain(2..2 + NODES).collect::<Vec<_>>(), deletions());
    assert_eq!(frames[0], event(DATA_CHANGED, "/app"));
    assert_eq!(frames[2], event(CREATED, &path(7)));
    assert_eq!([1, 3, 4].map(|at| frames[at].xid()), [earlier, later, read]);
}

#[test]
fn shared_events_need_read_permission() {
    let world = &mut World::new(World::settings());
    let (owner, watcher) = (owner(world), watcher(world));
    // This client has few events, which are copied.
    let (other, _) = world.connect(30_000);
    for (number, address) in [(NODES - 2, "127.0.0.1"), (NODES - 1, "192.0.2.1")] {
        world.send(other, &exists(&path(number), true));
        let (path, acl) = (
            Some(path(number).into()),
            Some(vec![Acl::new(31, "ip", address)]),
        );
        world.send(
            owner,
            &Request::SetAcl(SetAclRequest {
                path,
                acl,
                version: -1,
            }),
        );
    }
    world.send(owner, &Request::CloseSession(Empty {}));
    // The next transaction removes the unused ACLs from the tree.
    world.connect(30_000);
    assert_eq!(world.frames(watcher), deletions()[..NODES - 1]);
    assert_eq!(world.frames(other)[2..], deletions()[NODES - 2..NODES - 1]);
}

#[test]
fn shared_events_count_toward_the_limit_of_a_stalled_client() {
    let mut settings = World::settings();
    settings.client_limits.session_bytes = 200_000;
    let world = &mut World::new(settings);
    let (owner, watcher, before) = (owner(world), watcher(world), free_bytes(world));
    world.send(owner, &Request::CloseSession(Empty {}));
    world.sync();
    assert_eq!(world.ended(watcher), Some(&CloseReason::Overflow));
    assert_eq!(free_bytes(world), before);
}

#[test]
fn nothing_follows_an_aborted_burst() {
    let world = &mut World::new(World::settings());
    let (owner, watcher, before) = (owner(world), watcher(world), free_bytes(world));
    world.send(owner, &Request::CloseSession(Empty {}));
    world.apply();
    assert!(world.step(watcher) + world.step(watcher) > 0);
    world
        .shared
        .handles
        .read()
        .values()
        .for_each(|handle| handle.disconnect());
    world.sync();
    assert_eq!(world.frames(watcher), []);
    assert_eq!(world.ended(watcher), Some(&CloseReason::Now));
    assert_eq!(free_bytes(world), before);
}

#[test]
fn writes_after_a_pending_close_see_none_of_its_nodes() {
    use ErrorCode::{NoNode, Ok};
    let world = &mut World::new(World::settings());
    let (owner, (other, _)) = (owner(world), world.connect(30_000));
    let earlier = [
        set(&path(0), b"1"),
        delete(&path(1)),
        create(&path(1), b"", 0),
    ];
    world.send_all(other, &earlier);
    world.send_all(
        owner,
        &[
            create("/new", b"", EPHEMERAL),
            set("/new", b"1"),
            Request::CloseSession(Empty {}),
        ],
    );
    let later = [
        set(&path(0), b""),
        set(&path(1), b""),
        set(&path(2), b""),
        delete("/new"),
        create(&path(2), b"", 0),
    ];
    world.send_all(other, &later);
    world.sync();
    let errors: Vec<_> = world.frames(other).iter().map(Frame::err).collect();
    assert_eq!(errors, [Ok, Ok, Ok, NoNode, Ok, NoNode, NoNode, Ok]);
    assert_eq!(world.replayed().all_descendants("/app"), 2);
    assert_eq!(world.shared.digest_mismatches.load(Ordering::Relaxed), 0);
}

#[test]
fn a_costly_transaction_ends_its_batch() {
    let world = &mut World::new(World::settings());
    let (owner, (other, _)) = (owner(world), world.connect(30_000));
    for (request, batches) in [
        (set("/app", b""), 1),
        (set("/app", &[0; 300_000]), 2),
        (Request::CloseSession(Empty {}), 2),
    ] {
        world.send(owner, &request);
        world.send(other, &set("/app", b""));
        assert_eq!(world.apply(), batches);
        world.sync();
    }
}

#[test]
fn the_writer_is_charged_for_its_events() {
    let cost = |watchers| {
        let world = &mut World::new(World::settings());
        let owner = owner(world);
        let handle = world.shared.handles.read().values().next().unwrap().clone();
        for _ in 0..watchers {
            watcher(world);
        }
        world.send(owner, &Request::CloseSession(Empty {}));
        world.sync();
        handle.meter.total()
    };
    assert_eq!(cost(3), cost(0) + Cost::EVENT.times(3 * NODES));
}
