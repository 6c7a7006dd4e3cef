//! Only a client's activity extends its session, however unsteady the ensemble is.

use crate::failover::{codes, global_sessions};
use crate::world::{ClientId, Hello, MemberIndex, NEW, World, create, settings};
use zooid_proto::ErrorCode::Ok;
use zooid_proto::client::create_mode::EPHEMERAL;

const HELLO: Hello = Hello {
    timeout_ms: 6_000,
    ..NEW
};

fn take_lock(world: &mut World, at: MemberIndex) -> (ClientId, i64) {
    let (client, session) = world.client(at, HELLO);
    assert_eq!(codes(world, client, &[create("/lock", EPHEMERAL)]), [Ok]);
    (client, session)
}

fn is_locked(world: &World) -> bool {
    world.shared(1).tree.read().get("/lock").is_some()
}

/// Disturbs the ensemble after every `calm_ms` for as long as a session is alive, but for at most
/// 30 s of calm. Returns the sum of the calm periods.
fn lifetime_ms(
    world: &mut World,
    calm_ms: i64,
    is_alive: impl Fn(&World) -> bool,
    disturb: impl Fn(&mut World),
) -> i64 {
    let mut total_ms = 0;
    while is_alive(world) && total_ms < 30_000 {
        world.pass(100);
        total_ms += 100;
        if total_ms % calm_ms == 0 {
            disturb(world);
        }
    }
    total_ms
}

fn rejoin(world: &mut World) {
    world.reconnect(0);
    world.until_all_serve();
}

#[test]
fn a_member_that_keeps_rejoining_extends_no_session() {
    let mut world = World::new(&global_sessions());
    take_lock(&mut world, 0);
    let ms = lifetime_ms(&mut world, 2_000, is_locked, rejoin);
    assert!((5_000..=7_300).contains(&ms), "{ms} ms");
}

#[test]
fn a_local_session_keeps_its_expiry_time_when_its_member_rejoins() {
    for is_connected in [true, false] {
        let mut world = World::new(&settings());
        let (client, session) = world.client(0, HELLO);
        if !is_connected {
            world.close_socket(client);
        }
        let is_alive = |world: &World| world.shared(0).sessions.get(session).is_some();
        let ms = lifetime_ms(&mut world, 2_000, is_alive, rejoin);
        assert!((6_000..=7_300).contains(&ms), "{ms} ms");
    }
}
