//! The winner of an election to which no quorum connects yields in the next one.

use zooid_zab::{Role, Sid};

use crate::network::Network;
use crate::world::World;

/// How long an elected leader waits for its followers, and the time for an election.
const ONE_ATTEMPT_MS: u64 = 2_600;

/// An idle ensemble that server 1 leads, and whose highest server has a blocked quorum port.
fn firewalled(voters: Sid) -> Network {
    let mut net = Network::new(voters, 0);
    net.write_interval_ms = 0;
    net.transfer(voters, Some(1)).unwrap();
    net.pass(1_000);
    net.firewalled = Some(voters);
    net
}

fn is_elected(net: &Network, sid: Sid) -> bool {
    matches!(net.peer(sid).status().role, Role::Leading { .. })
}

#[test]
fn failed_transfer_costs_one_attempt() {
    for voters in [3, 5] {
        let mut net = firewalled(voters);
        net.transfer(1, Some(voters)).unwrap();
        net.until(100, |net| is_elected(net, voters));
        net.settle(ONE_ATTEMPT_MS);
        assert_ne!(net.leader(), voters);
    }
}

#[test]
fn firewalled_winner_yields_with_or_without_heartbeats() {
    for plain in [&[][..], &[1, 2, 3]] {
        let mut net = Network::start(World::new(3, 0), plain, 1);
        net.write_interval_ms = 0;
        net.pass(100);
        net.firewalled = Some(3);
        net.sids().iter().for_each(|&sid| net.world.crash(sid));
        net.world.start_all();
        net.until(500, |net| is_elected(net, 3));
        net.settle(ONE_ATTEMPT_MS);
        assert_eq!(net.leader(), 2);
    }
}

#[test]
fn others_elect_a_shorter_history_without_its_endorsement() {
    let mut net = firewalled(5);
    (2..=4).for_each(|sid| net.cut(1, sid));
    let uncommitted = net.world.propose(1);
    net.pass(10);
    net.world.crash(1);
    net.until(2_000, |net| is_elected(net, 5));
    net.until(ONE_ATTEMPT_MS, |net| net.serve_after(&[2, 3, 4], 0));
    // It finds their leader with its next retransmission.
    net.until(1_000, |net| net.world.serves(5));
    net.world.check_invariants();
    let state = &net.world.servers[&5].state;
    assert!(state.iter().all(|it| it.zxid != uncommitted));
}

#[test]
fn winner_completes_the_quorum_of_an_equal_history() {
    let mut net = firewalled(3);
    net.world.crash(1);
    net.until(500, |net| is_elected(net, 3));
    net.until(ONE_ATTEMPT_MS, |net| net.serve_after(&[2, 3], 0));
    assert!(is_elected(&net, 2));
    net.world.check_invariants();
}

#[test]
fn winner_stands_at_once_if_the_other_has_a_shorter_history() {
    let mut net = firewalled(3);
    net.cut(1, 2);
    net.world.propose(1);
    net.pass(10);
    net.world.crash(1);
    net.until(2_000, |net| is_elected(net, 3));
    net.until(ONE_ATTEMPT_MS, |net| !is_elected(net, 3));
    net.until(300, |net| is_elected(net, 3));
}

#[test]
fn winner_does_not_leave_the_election_to_empty_servers() {
    let mut net = firewalled(3);
    net.sids().iter().for_each(|&sid| net.world.crash(sid));
    for sid in [1, 2] {
        let disk = &mut net.world.servers.get_mut(&sid).unwrap().disk;
        (disk.log, disk.base, disk.base_zxid) = (Vec::new(), Vec::new(), 0);
        (disk.accepted, disk.current) = (0, 0);
    }
    net.world.start_all();
    net.until(500, |net| is_elected(net, 3));
    net.until(ONE_ATTEMPT_MS, |net| !is_elected(net, 3));
    net.firewalled = None;
    net.settle(300);
    assert_eq!(net.leader(), 3);
}
