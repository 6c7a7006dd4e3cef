//! Connections, watches and requests in flight survive an election.

use crate::ensemble::{ClientId, Hello, MemberIndex, NEW, World, create, settings};
use std::sync::atomic::Ordering;
use zooid_node::Settings;
use zooid_proto::ErrorCode;
use zooid_proto::ErrorCode::{NoNode, NodeExists, Ok};
use zooid_proto::client::create_mode::{EPHEMERAL, PERSISTENT, PERSISTENT_SEQUENTIAL};
use zooid_proto::client::{ExistsRequest, SyncRequest};
use zooid_proto::ops::Request;
use zooid_zab::Input;

const LEADER: MemberIndex = 2;

pub(crate) fn exists(path: &str, watch: bool) -> Request<'static> {
    let path = Some(path.to_owned().into());
    Request::Exists(ExistsRequest { path, watch })
}

pub(crate) fn sync() -> Request<'static> {
    let path = Some("/".into());
    Request::Sync(SyncRequest { path })
}

pub(crate) fn global_sessions() -> Settings {
    Settings {
        local_sessions: false,
        read_only_mode: false,
        ..settings()
    }
}

pub(crate) fn codes(
    world: &mut World,
    client: ClientId,
    requests: &[Request<'_>],
) -> Vec<ErrorCode> {
    let replies = world.ask(client, requests);
    replies.into_iter().map(|reply| reply.1).collect()
}

/// Interrupts a pipeline after each number of packets, and checks that it completes exactly once.
fn pipeline_survives(settings: &Settings, at: MemberIndex, interrupt: impl Fn(&mut World)) {
    pipeline_survives_in(|| World::new(settings), at, interrupt);
}

pub(crate) fn pipeline_survives_in(
    new_world: impl Fn() -> World,
    at: MemberIndex,
    interrupt: impl Fn(&mut World),
) {
    let pipeline = [
        create("/a", PERSISTENT),
        create("/a", PERSISTENT),
        sync(),
        create("/a/n", PERSISTENT_SEQUENTIAL),
        create("/a/e", EPHEMERAL),
        sync(),
        exists("/a/n0000000000", false),
        exists("/a/n0000000002", false),
        create("/b", PERSISTENT),
        // No later write shows that the leader has answered this.
        sync(),
    ];
    let expected = [Ok, NodeExists, Ok, Ok, Ok, Ok, Ok, NoNode, Ok, Ok];
    let mut resubmitted = 0;
    for packets in 0.. {
        let mut world = new_world();
        let (client, _) = world.client(at, NEW);
        // An empty leader cannot ask for a truncation, and would send a snapshot.
        world.ask(client, &[create("/first", PERSISTENT)]);
        let watches = [exists("/a", true), exists("/b", true)];
        assert_eq!(codes(&mut world, client, &watches), [NoNode; 2]);
        world.stop_after(packets);
        let mut replies = codes(&mut world, client, &pipeline);
        if !world.has_packets_in_flight() {
            break;
        }
        interrupt(&mut world);
        assert!(!world.is_closed(client), "after {packets} packets");
        replies.extend(codes(&mut world, client, &[]));
        assert_eq!(replies, expected, "member {at}, after {packets} packets");
        assert_eq!(world.events(client), ["/a", "/b"]);
        let shared = world.shared(at);
        assert_eq!(shared.outstanding.load(Ordering::Relaxed), 0);
        resubmitted += shared
            .ensemble
            .failover
            .requests_resubmitted
            .load(Ordering::Relaxed);
        let children = shared
            .tree
            .read()
            .get("/a")
            .expect("it was created")
            .persisted()
            .cversion;
        assert_eq!(children, 2, "member {at}, after {packets} packets");
    }
    assert!(resubmitted > 0, "no request was in flight");
}

#[test]
fn a_pipeline_survives_the_loss_of_the_leader_at_every_packet() {
    for settings in [global_sessions(), settings()] {
        for (at, is_delivered) in [(0, false), (0, true), (1, false), (1, true)] {
            pipeline_survives(&settings, at, |world| {
                world.fail(LEADER, is_delivered);
                world.until_replaced(LEADER);
            });
        }
    }
}

#[test]
fn a_pipeline_survives_a_broken_link_within_an_epoch() {
    for settings in [global_sessions(), settings()] {
        for is_delivered in [false, true] {
            pipeline_survives(&settings, 0, |world| {
                world.fail(0, is_delivered);
                world.heal();
                world.until_all_serve();
            });
        }
    }
}

#[test]
fn a_pipeline_on_the_leader_survives_its_own_loss_of_the_role() {
    for settings in [global_sessions(), settings()] {
        for is_delivered in [false, true] {
            pipeline_survives(&settings, LEADER, |world| {
                world.operate(LEADER, |member, now| member.yield_leadership(now));
                world.fail(LEADER, is_delivered);
                world.heal();
                world.pass(TRANSFER_MS);
                world.until_all_serve();
            });
        }
    }
}

/// Long enough for a leader to stop waiting for its followers, ms.
const TRANSFER_MS: i64 = 1_100;

#[test]
fn a_write_that_was_left_behind_is_not_sent_to_the_next_leader() {
    let mut world = World::new(&global_sessions());
    let (old, session) = world.client(0, NEW);
    world.stop_after(0);
    assert_eq!(world.ask(old, &[create("/late", PERSISTENT)]), []);
    world.fail(0, false);
    let (new, _) = world.client(1, Hello { session, ..NEW });
    assert_eq!(codes(&mut world, new, &[exists("/late", false)]), [NoNode]);
    world.heal();
    world.fail(LEADER, false);
    world.until_replaced(LEADER);
    assert!(world.is_closed(old));
    let requests = [sync(), exists("/late", false), create("/next", PERSISTENT)];
    assert_eq!(codes(&mut world, new, &requests), [Ok, NoNode, Ok]);
}

#[test]
fn a_resumed_session_waits_for_its_earlier_writes() {
    for (first, second) in (0..3).flat_map(|first| (0..3).map(move |second| (first, second))) {
        let mut world = World::new(&global_sessions());
        let (old, session) = world.client(first, NEW);
        world.stall_disks();
        assert_eq!(world.ask(old, &[create("/a", PERSISTENT)]), []);
        let new = world.begin_handshake(second, Hello { session, ..NEW });
        assert_eq!(world.handshake(new), None);
        world.resume_disks();
        assert_eq!(world.handshake(new).map(|it| it.session_id), Some(session));
        assert_eq!(codes(&mut world, new, &[exists("/a", false)]), [Ok]);
        assert!(world.is_closed(old), "from {first} to {second}");
    }
}

#[test]
fn held_clients_do_not_see_an_uncommitted_write() {
    let mut world = World::new(&global_sessions());
    let (writer, _) = world.client(LEADER, NEW);
    let (reader, _) = world.client(0, NEW);
    // Both followers log the proposal, but the leader never hears of that.
    world.stop_after(2);
    assert_eq!(world.ask(writer, &[create("/a", PERSISTENT)]), []);
    world.fail(0, false);
    assert_eq!(codes(&mut world, reader, &[exists("/a", true)]), [NoNode]);
    world.heal();
    world.until_all_serve();
    assert_eq!(codes(&mut world, reader, &[exists("/a", false)]), [Ok]);
    assert_eq!(world.events(reader), ["/a"]);
}

#[test]
fn clients_are_kept_only_between_leaders_with_fast_failover() {
    // Member 2 leads first, and member 1 next.
    for (is_fast, is_kept) in [
        ([true, true, true], true),
        ([false, true, true], false),
        ([true, false, true], false),
        ([true, true, false], false),
    ] {
        let mut world = World::mixed(&global_sessions(), ["participant"; 3], is_fast);
        let (client, _) = world.client(0, NEW);
        world.isolate(LEADER);
        world.until_replaced(LEADER);
        assert!(world.shared(0).is_learning());
        assert_eq!(!world.is_closed(client), is_kept, "{is_fast:?}");
    }
}

#[test]
fn a_stopping_follower_answers_the_requests_that_it_has_forwarded() {
    let mut world = World::new(&global_sessions());
    let (client, _) = world.client(0, NEW);
    world.stall_disks();
    assert_eq!(world.ask(client, &[create("/a", PERSISTENT)]), []);
    world.operate(0, |member, now| member.input(Input::Stop, now));
    assert!(!world.is_closed(client));
    world.resume_disks();
    assert_eq!(codes(&mut world, client, &[]), [Ok]);
    assert!(world.is_closed(client));
}
