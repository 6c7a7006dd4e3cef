//! Only a client's activity extends its session, however unsteady the ensemble is.

use crate::ensemble::failover::{codes, exists, global_sessions};
use crate::ensemble::{ClientId, Hello, MemberIndex, NEW, World, create, settings};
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

/// Makes the other one of members 1 and 2 the leader.
fn transfer(world: &mut World) {
    let from = world.leader().expect("there is a leader");
    let to = Some(4 - from as i64);
    let transfer = world.operate(from, |it, now| it.transfer_leadership(to, now));
    assert!(transfer.is_ok());
    assert_eq!(world.leader(), Some(3 - from));
}

fn replace_leader(world: &mut World) {
    let leader = world.leader().expect("there is a leader");
    world.isolate(leader);
    world.until_replaced(leader);
    world.heal();
    world.until_all_serve();
}

#[test]
fn elections_do_not_restart_the_timeout_of_a_dead_client() {
    for at in 0..3 {
        let mut world = World::new(&global_sessions());
        take_lock(&mut world, at);
        let since_ms = world.now_ms();
        let ms = lifetime_ms(&mut world, 2_000, is_locked, replace_leader);
        assert!(ms <= 9_000, "{ms} ms");
        assert!(world.now_ms() - since_ms >= 6_000);
    }
}

#[test]
fn a_client_that_died_with_its_member_expires_although_every_term_is_short() {
    let mut world = World::new(&global_sessions());
    take_lock(&mut world, 0);
    world.isolate(0);
    let ms = lifetime_ms(&mut world, 300, is_locked, transfer);
    assert!((6_000..=10_000).contains(&ms), "{ms} ms");
}

#[test]
fn a_live_client_has_a_full_timeout_after_a_long_outage() {
    let mut world = World::new(&global_sessions());
    take_lock(&mut world, 0);
    world.pass(2_000);
    (0..3).for_each(|at| world.silence(at));
    world.pass(60_000);
    (0..3).for_each(|at| world.reconnect(at));
    while world.leader().is_none() {
        world.pass(10);
    }
    let ms = lifetime_ms(&mut world, 100, is_locked, |_| {});
    assert!((6_000..=7_000).contains(&ms), "{ms} ms");
}

#[test]
fn a_new_leader_honours_the_renewals_that_it_has_missed() {
    let mut world = World::new(&global_sessions());
    let (client, _) = take_lock(&mut world, 2);
    world.pass(5_500);
    world.isolate(1);
    assert_eq!(codes(&mut world, client, &[exists("/", false)]), [Ok]);
    world.heal();
    world.isolate(2);
    world.until_replaced(2);
    assert_eq!(world.leader(), Some(1));
    let ms = lifetime_ms(&mut world, 100, is_locked, |_| {});
    assert!((6_000..=7_000).contains(&ms), "{ms} ms");
}
