//! While a subtree ACL is enforced, a Java learner is synchronised only if the quorum needs it.

use zooid_proto::provenance::Provenance;
use zooid_zab::{Peer, Role, Sid};

use crate::world::World;

/// Three Zooid voters with a rule. Server 3 leads, and no observer has started.
fn protected(observers: i64, observer_master_port: u16) -> World {
    let mut world = World::with(3, observers, |it| {
        it.observer_master_port = observer_master_port;
    });
    for server in world.servers.values_mut() {
        server.params.fast_failover = true;
        server.origin.provenance = Some(Provenance::default());
        server.prepare = |peer: &mut Peer| peer.set_enforces_subtree_acls(true);
    }
    (1..=3).for_each(|sid| world.start(sid));
    assert_eq!(world.settle(10_000), 3);
    world
}

/// Restarts a member as one that sends neither heartbeats nor data reports, and is missing the last write.
fn roll_back(world: &mut World, sid: Sid) {
    world.crash(sid);
    world.propose(3);
    world.pass(100);
    let server = world.servers.get_mut(&sid).unwrap();
    (server.origin, server.params.fast_failover) = (Default::default(), false);
    server.prepare = |_| {};
    server.roles.clear();
    world.start(sid);
}

fn assert_stays_out(world: &mut World, sid: Sid) {
    let end = world.now + 20_000;
    world.until(30_000, |world| {
        assert!(!world.serves(sid));
        world.now >= end
    });
    assert!(world.serves(2) && world.serves(3));
}

fn excluded(world: &World) -> Vec<Sid> {
    let leader = &world.servers[&world.leader().unwrap()];
    Vec::from_iter(leader.peer.as_ref().unwrap().quorum_view().excluded)
}

#[test]
fn a_java_voter_stays_out_until_the_last_rule_is_removed() {
    let mut world = protected(0, 0);
    roll_back(&mut world, 1);
    assert_stays_out(&mut world, 1);
    assert_eq!(excluded(&world), [1]);
    // The leader's delay limits the attempts of a learner that has no backoff.
    world.wire.clear();
    world.until(5_000, |world| world.wire.iter().any(|it| it.0 == 1));
    let role = world.servers[&1].role;
    world.pass(900);
    assert!(matches!(role, Role::Following { .. }) && world.servers[&1].role == role);
    let leader = world.servers.get_mut(&3).unwrap().peer.as_mut().unwrap();
    leader.set_enforces_subtree_acls(false);
    world.settle(10_000);
    assert_eq!(excluded(&world), []);
}

#[test]
fn a_java_observer_stays_out_under_a_leader_and_an_observer_master() {
    for observer_master_port in [0, 2191] {
        let mut world = protected(1, observer_master_port);
        roll_back(&mut world, 4);
        assert_stays_out(&mut world, 4);
        let disk = &world.servers[&4].disk;
        assert_eq!((disk.accepted, disk.current), (1, 0));
    }
}

#[test]
fn a_new_term_waits_for_the_zooid_follower() {
    let mut world = protected(0, 0);
    roll_back(&mut world, 1);
    for sid in [2, 3] {
        world.crash(sid);
    }
    world.start(3);
    world.start(2);
    world.servers.get_mut(&2).unwrap().hold = true;
    world.pass(500);
    assert!(!world.serves(1));
    world.release_all(2);
    assert_stays_out(&mut world, 1);
}

#[test]
fn a_java_voter_serves_only_while_the_quorum_needs_it() {
    let mut world = protected(0, 0);
    roll_back(&mut world, 1);
    world.pass(1_000);
    world.crash(2);
    world.settle(10_000);
    assert!(world.serves(1));
    world.start(2);
    world.until(5_000, |world| !world.serves(1));
    assert_stays_out(&mut world, 1);
}
