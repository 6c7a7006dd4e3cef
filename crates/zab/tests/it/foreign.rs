//! Voters with data from another history or from a separate restore.

use zooid_zab::{Input, Peer, Sid};

use crate::network::Network;
use crate::world::{World, txn};

/// Restarts server 1 with a volume from epoch 3 of another ensemble.
fn with_old_volume(voters: i64, plain: &[Sid], prepare: Option<fn(&mut Peer)>) -> Network {
    let mut net = Network::start(World::new(voters, 0), plain, 1);
    net.write_interval_ms = 2_000;
    net.world.crash(1);
    let server = net.world.servers.get_mut(&1).unwrap();
    (server.disk.current, server.disk.accepted) = (3, 3);
    server.disk.log = [0x1_0000_0001, 0x3_0000_0001]
        .map(|zxid| txn(zxid, 1, b"old"))
        .into();
    server.prepare = prepare.unwrap_or(server.prepare);
    net.world.start(1);
    net
}

/// Ways to cause an election while a quorum of the members keeps running.
const DISTURBANCES: [fn(&mut Network); 4] = [
    |net| net.pause(net.leader(), 1_500),
    // The leader refuses this one if the others are no quorum without it.
    |net| _ = net.transfer(net.leader(), None),
    |net| net.world.disconnect(|_, _| true),
    |net| {
        net.cut_off(net.leader());
        net.pass(3_000);
        net.heal();
    },
];

fn restart_leader(net: &mut Network) {
    let leader = net.leader();
    net.world.input(leader, Input::Stop);
    net.until(10_000, |net| net.world.servers[&leader].stopped);
    net.world.crash(leader);
    net.pass(3_000);
    net.world.servers.get_mut(&leader).unwrap().stopped = false;
    net.world.start(leader);
}

fn check_both_histories_survive(net: &mut Network, disturb: fn(&mut Network)) {
    let acknowledged = net.world.servers[&net.leader()].state.clone();
    disturb(net);
    net.pass(15_000);
    let servers = &net.world.servers;
    assert!(servers[&net.leader()].state.starts_with(&acknowledged));
    assert!(!net.world.serves(1) && net.world.serves(2));
    assert_eq!(
        (servers[&1].disk.accepted, servers[&1].disk.log.len()),
        (3, 2)
    );
}

#[test]
fn old_volume_wins_no_election() {
    for voters in [3, 5] {
        for first in DISTURBANCES {
            let mut net = with_old_volume(voters, &[], None);
            net.pass(300);
            // These elections take the quorum past the old volume's epoch.
            for disturb in [first, restart_leader, restart_leader, restart_leader] {
                check_both_histories_survive(&mut net, disturb);
            }
            net.world.input(1, Input::Stop);
            assert!(net.world.servers[&1].stopped);
        }
    }
}

#[test]
fn old_volume_withdraws_without_heartbeats() {
    let mut net = with_old_volume(3, &[1, 2, 3], None);
    net.pass(40_000);
    assert_eq!(net.world.epoch(net.leader()), 1, "no step-down");
    check_both_histories_survive(&mut net, restart_leader);
}

#[cfg(feature = "mutations")]
#[test]
fn quorum_ignores_an_old_volume_under_java_until_it_is_emptied() {
    let java = |peer: &mut Peer| peer.imitate(zooid_zab::java::JavaRelease::V3_9);
    let mut net = with_old_volume(3, &[1], Some(java));
    net.pass(80_000);
    assert_eq!(net.world.epoch(net.leader()), 1, "no step-down");
    for disturb in DISTURBANCES {
        check_both_histories_survive(&mut net, disturb);
    }
    net.world.crash(1);
    let disk = &mut net.world.servers.get_mut(&1).unwrap().disk;
    (disk.current, disk.accepted, disk.log) = (0, 0, Vec::new());
    net.world.start(1);
    net.settle(20_000);
}

#[test]
fn member_that_meets_a_deposed_leader_still_votes() {
    let mut net = Network::new(5, 0);
    let epoch = net.epoch();
    net.pause(4, 3_000);
    net.pause(5, 3_000);
    net.pass(2_990);
    assert!(net.serve_after(&[1, 2, 3], epoch));
    (1..=3).for_each(|sid| net.world.crash(sid));
    net.world.start(1);
    net.settle(30_000);
    assert_eq!(net.leader(), 1);
}

/// Three stopped members that were restored `gap` epochs apart, with `sessions` expired sessions.
fn restored(gap: i64, sessions: i64) -> World {
    let mut world = World::new(3, 0);
    for (sid, server) in &mut world.servers {
        let epoch = 1_000_000 + sid * gap;
        server.disk.base = vec![txn(0x1_0000_0001, 1, b"backup")];
        server.disk.base_zxid = epoch << 32 | sessions;
        (server.disk.current, server.disk.accepted) = (65_537, epoch);
        server.params.announces_extensions = true;
        server.origin.is_unused_restore = true;
    }
    world
}

#[test]
fn unused_restore_adopts_the_writes_since_an_earlier_one() {
    for gap in [0, 1, 4, 5_000] {
        for (sessions, late) in [(0, 1), (0, 3), (2, 2), (2, 3)] {
            for loses_leader in [true, gap > 1_000] {
                println!("gap {gap}, {sessions} sessions, server {late}, {loses_leader}");
                let mut world = restored(gap, sessions);
                (1..=3)
                    .filter(|&sid| sid != late)
                    .for_each(|sid| world.start(sid));
                let leader = world.settle(5_000);
                for _ in 0..5 {
                    world.propose(leader);
                }
                world.deliver();
                if loses_leader {
                    world.crash(leader);
                }
                world.start(late);
                world.settle(30_000);
                assert_eq!(world.servers[&late].state.len(), 6);
            }
        }
    }
}
