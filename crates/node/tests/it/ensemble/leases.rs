//! A member confirms with a quorum what it lets a client believe: that its view is current, and that
//! its session is alive.

use crate::ensemble::failover::{codes, exists, global_sessions, sync};
use crate::ensemble::{Hello, NEW, World, create};
use std::sync::atomic::Ordering;
use zooid_node::Settings;
use zooid_proto::ErrorCode::{NoNode, Ok};
use zooid_proto::client::Empty;
use zooid_proto::client::create_mode::{EPHEMERAL, PERSISTENT};
use zooid_proto::ops::Request;

const SHORT: Hello = Hello {
    timeout_ms: 2_000,
    ..NEW
};

#[test]
fn a_leader_without_a_quorum_answers_no_sync_and_expires_no_handshake() {
    let mut world = World::new(&global_sessions());
    let (client, _) = world.client(2, NEW);
    assert_eq!(codes(&mut world, client, &[sync()]), [Ok]);
    let unknown = Hello { session: 7, ..NEW };
    let (_, response) = world.connect(2, unknown).expect("a response");
    assert_eq!(response.session_id, 0);
    world.silence(2);
    assert_eq!(codes(&mut world, client, &[sync()]), []);
    assert!(world.connect(2, unknown).is_none());
}

#[test]
fn a_lock_holder_is_disconnected_before_its_lock_is_free() {
    for at in [0, 2] {
        let mut world = World::new(&global_sessions());
        let (holder, _) = world.client(at, SHORT);
        assert_eq!(
            codes(&mut world, holder, &[create("/lock", EPHEMERAL)]),
            [Ok]
        );
        world.silence(at);
        let cut_ms = world.now_ms();
        while !world.is_closed(holder) {
            let replies = world.ask(holder, &[exists("/lock", false)]);
            let elapsed_ms = world.now_ms() - cut_ms;
            assert_eq!(
                replies.len(),
                usize::from(elapsed_ms < 500),
                "after {elapsed_ms} ms"
            );
            assert!(
                elapsed_ms <= 1_340,
                "still connected after 2/3 of the timeout"
            );
            world.pass(10);
        }
        assert!(world.shared(1).tree.read().get("/lock").is_some());
    }
}

#[test]
fn a_client_that_was_silent_for_most_of_its_timeout_is_served() {
    for at in [0, 2] {
        let mut world = World::new(&global_sessions());
        let (client, _) = world.client(at, SHORT);
        for _ in 0..3 {
            world.pass(1_900);
            assert_eq!(codes(&mut world, client, &[exists("/", false)]), [Ok]);
        }
    }
}

#[test]
fn reads_continue_while_all_disks_are_stalled() {
    let mut world = World::new(&global_sessions());
    let (writer, _) = world.client(0, NEW);
    let (reader, _) = world.client(0, SHORT);
    world.stall_disks();
    assert_eq!(world.ask(writer, &[create("/a", PERSISTENT), sync()]), []);
    for _ in 0..30 {
        world.pass(100);
        assert_eq!(codes(&mut world, reader, &[exists("/a", false)]), [NoNode]);
    }
}

#[test]
fn events_do_not_keep_the_session_of_a_silent_client_alive() {
    let mut world = World::new(&global_sessions());
    let (writer, _) = world.client(1, NEW);
    let (silent, _) = world.client(0, SHORT);
    let paths: Vec<String> = (0..40).map(|n| format!("/{n}")).collect();
    let watches: Vec<_> = paths.iter().map(|path| exists(path, true)).collect();
    world.ask(silent, &watches);
    for path in &paths {
        world.pass(100);
        world.ask(writer, &[create(path, PERSISTENT)]);
    }
    assert!(world.is_closed(silent));
    world.replies(silent);
    assert!(
        world.events(silent).len() >= 20,
        "one event per 100 ms of its timeout"
    );
}

/// The round trip spans two periodic reports, and each client starts a renewal of its own.
#[test]
fn overlapping_renewals_do_not_keep_silent_sessions_alive() {
    let mut world = World::new(&Settings {
        tick_time_ms: 100,
        ..global_sessions()
    });
    let clients = [(); 2].map(|()| world.client(0, SHORT).0);
    world.pass(1_000);
    world.set_delays(30, 0);
    for client in clients {
        assert_eq!(codes(&mut world, client, &[exists("/", false)]), []);
        world.pass(30);
    }
    world.pass(1_900);
    assert_eq!(clients.map(|client| world.is_closed(client)), [false; 2]);
    world.pass(600);
    assert_eq!(clients.map(|client| world.is_closed(client)), [true; 2]);
}

#[test]
fn a_pause_of_the_leader_does_not_count_against_sessions() {
    let mut world = World::new(&global_sessions());
    let (holder, _) = world.client(0, SHORT);
    world.ask(holder, &[create("/lock", EPHEMERAL)]);
    world.pass(300);
    world.pause_all(4_000);
    world.pass(1_000);
    assert!(world.shared(1).tree.read().get("/lock").is_some());
    world.pass(4_000);
    assert!(world.shared(1).tree.read().get("/lock").is_none());
}

#[test]
fn a_linearizable_read_waits_for_a_quorum_and_for_earlier_writes() {
    for at in [0, 2] {
        let mut world = World::new(&Settings {
            large_request_threshold: 0,
            ..global_sessions()
        });
        world.shared(at).enable_linearizable_reads();
        let (writer, _) = world.client(1, NEW);
        let (reader, _) = world.client(at, NEW);
        let reads = [exists("/a", false), exists("/a", false)];
        assert_eq!(codes(&mut world, reader, &reads), [NoNode; 2]);
        world.stall_disks();
        assert_eq!(world.ask(writer, &[create("/a", PERSISTENT)]), []);
        assert_eq!(codes(&mut world, reader, &reads), []);
        world.resume_disks();
        assert_eq!(codes(&mut world, reader, &[]), [Ok; 2]);
        let large_bytes = &world.shared(at).large_request_bytes;
        assert_eq!(large_bytes.load(Ordering::Relaxed), 0);
        world.silence(at);
        assert_eq!(codes(&mut world, reader, &reads), []);
    }
}

#[test]
fn a_waiting_linearizable_read_counts_as_activity() {
    let mut world = World::new(&global_sessions());
    world.shared(0).enable_linearizable_reads();
    let (writer, _) = world.client(1, NEW);
    let (reader, _) = world.client(0, SHORT);
    world.pass(400);
    world.stall_disks();
    assert_eq!(world.ask(writer, &[create("/a", PERSISTENT)]), []);
    assert_eq!(codes(&mut world, reader, &[exists("/a", false)]), []);
    world.pass(4_000);
    world.resume_disks();
    assert_eq!(codes(&mut world, reader, &[]), [Ok]);
    assert!(!world.is_closed(reader));
}

/// The random scenarios of the simulator reach this case too rarely to detect the mutation.
#[cfg(feature = "mutations")]
#[test]
fn a_waiting_read_without_activity_is_detected() {
    use zooid_zab::mutations::{PeerSafeguard, disable};

    disable(Some(PeerSafeguard::WaitingReadIsActivity));
    let result = std::panic::catch_unwind(a_waiting_linearizable_read_counts_as_activity);
    disable(None);
    assert!(result.is_err());
}

#[test]
fn a_closing_client_gets_no_event_without_a_lease() {
    let mut world = World::new(&global_sessions());
    let (client, _) = world.client(0, SHORT);
    let handle = world.shared(0).handles.read().values().next().cloned();
    world.silence(0);
    assert_eq!(world.ask(client, &[Request::CloseSession(Empty {})]), []);
    world.pass(600);
    // A member that can receive but not send still applies commits, and posts their events.
    let handle = handle.expect("the client is connected");
    handle.post(|mailbox| mailbox.frames.extend([0, 0, 0, 1, 7]));
    handle.wake();
    world.pass(10);
    assert!(!world.is_closed(client));
    assert_eq!(world.frames(client).len(), 0);
}

#[test]
fn a_follower_of_three_renews_in_one_round_trip() {
    let mut world = World::new(&global_sessions());
    let (client, _) = world.client(0, SHORT);
    world.isolate(1);
    world.pass(1_000);
    world.stop_after(2);
    assert_eq!(codes(&mut world, client, &[exists("/", false)]), [Ok]);
}

#[test]
fn a_member_that_was_frozen_beyond_the_timeout_sends_no_event() {
    let mut world = World::new(&global_sessions());
    let (client, _) = world.client(0, SHORT);
    let handle = world.shared(0).handles.read().values().next().cloned();
    world.silence(0);
    world.pause_all(2_100);
    let handle = handle.expect("the client is connected");
    handle.post(|mailbox| mailbox.frames.extend([0, 0, 0, 1, 7]));
    handle.wake();
    world.pass(0);
    assert_eq!(world.frames(client).len(), 0);
}
