//! Fast failover costs no client its connection in a disturbance that it would otherwise survive.

use crate::ensemble::failover::{codes, exists, global_sessions, sync};
use crate::ensemble::{Hello, NEW, World, create, settings};
use std::sync::atomic::Ordering;
use zooid_node::Settings;
use zooid_proto::ErrorCode::{NoNode, Ok};
use zooid_proto::client::SetDataRequest;
use zooid_proto::client::create_mode::{EPHEMERAL, PERSISTENT};
use zooid_proto::ops::Request;

const LONG: Hello = Hello {
    timeout_ms: 20_000,
    ..NEW
};

#[test]
fn clients_survive_an_outage_of_all_links() {
    for settings in [global_sessions(), settings()] {
        let mut world = World::new(&settings);
        let clients = [0, 1, 2].map(|at| world.client(at, LONG).0);
        world.ask(clients[0], &[create("/lock", EPHEMERAL)]);
        (0..3).for_each(|at| world.silence(at));
        world.pass(4_000);
        (0..3).for_each(|at| world.reconnect(at));
        world.until_all_serve();
        for client in clients {
            let requests = [sync(), exists("/lock", false)];
            assert_eq!(codes(&mut world, client, &requests), [Ok; 2]);
        }
    }
}

#[test]
fn an_isolated_member_releases_its_clients_after_ten_seconds() {
    let mut world = World::new(&global_sessions());
    let (client, _) = world.client(0, LONG);
    world.isolate(0);
    world.pass(9_900);
    assert_eq!(codes(&mut world, client, &[create("/a", PERSISTENT)]), []);
    assert!(!world.is_closed(client));
    world.pass(200);
    assert!(world.is_closed(client));
    world.heal();
    world.until_all_serve();
    let (reader, _) = world.client(0, NEW);
    assert_eq!(codes(&mut world, reader, &[exists("/a", false)]), [NoNode]);
}

#[test]
fn a_request_that_breaks_the_link_costs_only_its_own_connection() {
    let mut world = World::new(&Settings {
        max_frame_bytes: 8 << 20,
        ..global_sessions()
    });
    let [sender, other] = [0, 0].map(|at| world.client(at, LONG).0);
    let oversized = Request::SetData(SetDataRequest {
        path: Some("/".into()),
        data: Some(vec![0; 1500 << 10].into()),
        version: -1,
    });
    world.stop_after(0);
    world.ask(sender, &[oversized]);
    world.ask(other, &[create("/a", PERSISTENT)]);
    // The limit ends the test if the request is resent forever.
    world.stop_after(2_000);
    world.pass(1_000);
    assert!(world.is_closed(sender));
    assert_eq!(codes(&mut world, other, &[sync()]), [Ok; 2]);
    let stats = &world.shared(0).ensemble.failover;
    assert_eq!(stats.requests_resubmitted.load(Ordering::Relaxed), 3);
    assert_eq!(world.shared(0).outstanding.load(Ordering::Relaxed), 0);
}

#[test]
fn nothing_is_resent_for_a_closed_connection() {
    let mut world = World::new(&global_sessions());
    let (client, _) = world.client(0, LONG);
    world.stop_after(0);
    world.ask(client, &[create("/sent", PERSISTENT)]);
    world.fail(0, false);
    world.ask(client, &[create("/held", PERSISTENT)]);
    world.close_socket(client);
    world.heal();
    world.until_all_serve();
    let (reader, _) = world.client(0, NEW);
    let reads = [exists("/sent", false), exists("/held", false)];
    assert_eq!(codes(&mut world, reader, &reads), [NoNode; 2]);
    assert_eq!(world.shared(0).outstanding.load(Ordering::Relaxed), 0);
}

#[test]
fn reads_continue_where_only_sync_limit_replaces_a_frozen_leader() {
    let mut world = World::mixed(&global_sessions(), ["participant"; 3], [false, true, true]);
    let timeout_ms = 2_000;
    let (client, _) = world.client(1, Hello { timeout_ms, ..NEW });
    world.silence(2);
    for _ in 0..8 {
        world.pass(500);
        assert_eq!(codes(&mut world, client, &[exists("/", false)]), [Ok]);
    }
    // Without a new leader, the client is disconnected after syncLimit.
    world.silence(0);
    world.pass(2_000);
    assert!(world.is_closed(client));
}

#[test]
fn a_member_that_has_missed_an_epoch_keeps_its_clients() {
    let mut world = World::new(&global_sessions());
    let (client, _) = world.client(0, LONG);
    world.isolate(0);
    assert_eq!(codes(&mut world, client, &[create("/a", PERSISTENT)]), []);
    for (from, to) in [(2, 1), (1, 2)] {
        let successor = Some(to as i64 + 1);
        let transfer = world.operate(from, |it, now| it.transfer_leadership(successor, now));
        assert!(transfer.is_ok());
        world.pass(1_000);
        assert_eq!(world.leader(), Some(to));
    }
    world.heal();
    world.until_all_serve();
    assert_eq!(codes(&mut world, client, &[]), [Ok]);
}
