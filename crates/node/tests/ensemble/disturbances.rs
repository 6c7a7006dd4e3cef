//! Fast failover costs no client its connection in a disturbance that it would otherwise survive.

use crate::failover::{codes, exists, global_sessions, sync};
use crate::world::{Hello, NEW, World, create, settings};
use zooid_proto::ErrorCode::{NoNode, Ok};
use zooid_proto::client::create_mode::{EPHEMERAL, PERSISTENT};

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
