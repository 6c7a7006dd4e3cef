//! A follower applies a proposal before its COMMIT if the leader offers that, and no return of it loses the proposal.

use zooid_proto::provenance::Provenance;
use zooid_zab::{Peer, Sid};

use crate::network::Network;
use crate::world::World;

const LATENCY_MS: u64 = 10;

/// How many network delays a proposal needs until a follower has applied it, if `disabled` turns the setting off.
fn delays_to_follower(disabled: Sid) -> u64 {
    let mut world = World::new(3, 0);
    let server = world.servers.get_mut(&disabled).unwrap();
    server.params.fast_failover = true;
    server.prepare = |peer: &mut Peer| peer.set_conditional_commit(false);
    let mut net = Network::start(world, &[disabled], LATENCY_MS);
    net.write_interval_ms = 0;
    net.pass(100);
    assert_eq!(net.leader(), 3);
    let zxid = net.world.propose(3);
    let is_applied = |net: &Network| net.world.servers[&1].state.iter().any(|it| it.zxid == zxid);
    net.until(100, is_applied) / LATENCY_MS
}

#[test]
fn only_the_leader_turns_it_off() {
    assert_eq!([1, 2, 3].map(delays_to_follower), [1, 1, 3]);
}

/// Follower 1 has applied a proposal and crashed. Its ACK is lost, and the disk of follower 2 hangs.
fn with_lost_ack() -> (World, i64) {
    let mut world = World::new(3, 0);
    for server in world.servers.values_mut() {
        server.params.fast_failover = true;
        server.origin.provenance = Some(Provenance::default());
    }
    world.start_all();
    assert_eq!(world.settle(10_000), 3);
    world.propose(3);
    world.pass(2_000);
    world.servers.get_mut(&2).unwrap().hold = true;
    let zxid = world.propose(3);
    while !has_applied(&world, 1, zxid) {
        world.queue.retain(|(to, _)| *to != 3);
        assert!(world.deliver_one());
    }
    world.queue.retain(|(to, _)| *to != 3);
    world.crash(1);
    assert!(!has_applied(&world, 3, zxid));
    (world, zxid)
}

fn has_applied(world: &World, sid: Sid, zxid: i64) -> bool {
    world.servers[&sid].state.iter().any(|it| it.zxid == zxid)
}

fn restart_without_fast_failover(world: &mut World, sid: Sid) {
    world.servers.get_mut(&sid).unwrap().params.fast_failover = false;
    world.start(sid);
}

#[test]
fn a_follower_that_returns_without_its_ack_waits_for_the_commit() {
    let (mut world, zxid) = with_lost_ack();
    let epoch = world.epoch(3);
    restart_without_fast_failover(&mut world, 1);
    world.pass(300);
    assert!(!world.serves(1) && has_applied(&world, 1, zxid));
    world.release_all(2);
    world.deliver();
    assert!(world.serves(1) && has_applied(&world, 3, zxid));
    assert_eq!(world.epoch(1), epoch);
}

#[test]
fn an_election_keeps_the_proposal_if_no_commit_comes() {
    let (mut world, zxid) = with_lost_ack();
    let epoch = world.epoch(3);
    restart_without_fast_failover(&mut world, 1);
    world.until(5_000, |world| {
        assert!(has_applied(world, 1, zxid));
        world.serves(1)
    });
    assert!(world.epoch(1) > epoch);
}

#[test]
fn a_wiped_follower_recovers_only_once_it_has_the_proposal_again() {
    let (mut world, zxid) = with_lost_ack();
    let server = world.servers.get_mut(&1).unwrap();
    server.disk = World::new(3, 0).servers[&1].disk.clone();
    server.origin.provenance = Some(Provenance::default());
    world.start(1);
    world.servers.get_mut(&1).unwrap().hold = true;
    while !world.serves(1) {
        assert!(world.now < 10_000, "{}", world.describe());
        world.release(1, 1);
        world.pass(10);
    }
    assert!(world.servers[&1].disk.log.iter().any(|it| it.zxid == zxid));
}
