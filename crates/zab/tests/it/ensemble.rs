//! Election, broadcast, failure and recovery in whole ensembles, with disks that complete at once.

use crate::world::{self, Rng, World, zxids};
use zooid_zab::{Input, Role};

#[test]
fn three_servers_elect_and_broadcast() {
    let mut world = World::new(3, 0);
    world.start_all();
    let leader = world.settle(5_000);
    assert_eq!(leader, 3);
    for _ in 0..10 {
        world.propose(leader);
    }
    world.deliver();
    world.check_same();
    assert_eq!(world.servers[&1].state.len(), 10);
    assert!(world.now < 1_500, "at {}", world.now);
}

#[test]
fn single_server_becomes_leader() {
    let mut world = World::with(1, 0, |params| params.standalone_enabled = false);
    world.start_all();
    assert_eq!(world.settle(5_000), 1);
    world.propose(1);
    assert_eq!(world.servers[&1].state.len(), 1);
}

#[test]
fn leader_failure_loses_no_committed_transaction() {
    let mut world = World::new(3, 1);
    world.start_all();
    let first = world.settle(5_000);
    (0..5).for_each(|_| {
        world.propose(first);
    });
    world.deliver();
    world.crash(first);
    let second = world.settle(5_000);
    assert_ne!(first, second);
    assert_eq!(world.servers[&second].state.len(), 5);
    (0..5).for_each(|_| {
        world.propose(second);
    });
    world.deliver();
    world.start(first);
    world.settle(70_000);
    assert_eq!(world.servers[&first].state.len(), 10);
    assert_eq!(world.servers[&4].state.len(), 10);
}

/// The voter's own attempts to lead failed before they had a quorum. In Java it stays out until the
/// epoch ends.
#[test]
fn leader_steps_down_for_a_voter_with_a_later_accepted_epoch() {
    let mut world = World::new(3, 1);
    world.start_all();
    let leader = world.settle(5_000);
    world.crash(1);
    world.propose(leader);
    world.deliver();
    world.servers.get_mut(&1).unwrap().disk.accepted = 7;
    world.start(1);
    let came = world.now;
    world.pass(5_000);
    assert!(
        !world.serves(1) && world.leader() == Some(leader),
        "not at once"
    );
    let leader = world.settle(20_000);
    assert!(world.now - came < 15_000, "{} ms", world.now - came);
    let epoch = world.epoch(leader);
    assert!(epoch > 7, "epoch {epoch}");
    world.propose(leader);
    world.pass(60_000);
    assert_eq!((world.leader(), world.epoch(leader)), (Some(leader), epoch));
    world.check_same();
    // An observer does not justify an election.
    world.crash(4);
    world.servers.get_mut(&4).unwrap().disk.accepted = 70;
    world.start(4);
    world.pass(60_000);
    assert!(!world.serves(4));
    assert_eq!((world.leader(), world.epoch(leader)), (Some(leader), epoch));
}

#[test]
fn partitioned_leader_rejoins_without_its_uncommitted_transactions() {
    let mut world = World::new(3, 0);
    world.start_all();
    let old = world.settle(5_000);
    world.propose(old);
    world.deliver();
    (1..=3)
        .filter(|&sid| sid != old)
        .for_each(|sid| world.split(old, sid));
    world.propose(old);
    world.propose(old);
    world.until(60_000, |world| {
        world.leader().is_some_and(|leader| leader != old)
    });
    let new = world.leader().unwrap();
    world.propose(new);
    world.deliver();
    world.until(60_000, |world| world.servers[&old].role == Role::Looking);
    // Its whole log has been applied.
    assert_eq!(world.servers[&old].state.len(), 3);
    world.heal();
    world.settle(120_000);
    assert_eq!(
        zxids(&world.servers[&old].state),
        [0x1_0000_0001, 0x2_0000_0001]
    );
}

#[test]
fn an_empty_disk_is_filled_by_a_snapshot() {
    let mut world = World::with(3, 0, |params| params.history_entries = 3);
    world.start_all();
    let leader = world.settle(5_000);
    (0..10).for_each(|_| {
        world.propose(leader);
    });
    world.deliver();
    // After a restart, the servers cannot tell whether their logs start at the beginning of the
    // history.
    (1..=3).for_each(|sid| world.crash(sid));
    world.servers.get_mut(&1).unwrap().disk = world::Disk {
        config: world::config(3, 0, 0),
        ..world::Disk::default()
    };
    world.start_all();
    let leader = world.settle(60_000);
    assert_eq!(world.servers[&1].state.len(), 10);
    assert!(world.servers[&1].disk.log.is_empty());
    world.propose(leader);
    world.deliver();
    world.check_same();
    assert_eq!(world.servers[&1].disk.log.len(), 1);
}

/// A learner misses twenty transactions, more than the leader caches, and reconnects. Returns how
/// often it was synchronised from the log instead of by snapshot.
fn sent_log_to_one_far_behind(nodes: Option<u64>) -> u64 {
    let mut world = World::with(3, 0, |params| params.history_entries = 3);
    world.start_all();
    let leader = world.settle(5_000);
    world.propose(leader);
    world.deliver();
    world.crash(1);
    (0..20).for_each(|_| {
        world.propose(leader);
    });
    world.deliver();
    if let Some(nodes) = nodes {
        world.input(leader, Input::StateSize { nodes });
    }
    world.start(1);
    world.settle(60_000);
    assert_eq!(world.servers[&1].state.len(), 21);
    world.servers[&leader].sent_log
}

#[test]
fn a_learner_far_behind_is_served_from_the_log() {
    assert_eq!(sent_log_to_one_far_behind(None), 1);
}

#[test]
fn learner_gets_snapshot_when_lag_exceeds_state_size() {
    assert_eq!(sent_log_to_one_far_behind(Some(60)), 1);
    assert_eq!(sent_log_to_one_far_behind(Some(59)), 0);
}

/// In any order of votes, acknowledgements, disconnects and disk completions, the next leader is
/// elected without the 200 ms wait for votes that cannot arrive.
#[test]
fn failover_skips_finalize_wait() {
    let mut slow = Vec::new();
    for seed in 1..=400 {
        let mut rng = Rng(seed);
        let mut world = World::new(3, 0);
        world.start_all();
        let old = world.settle(5_000);
        world.pass(5_000);
        for sid in 1..=3 {
            world.servers.get_mut(&sid).unwrap().hold = true;
        }
        for _ in 0..rng.below(4) {
            world.propose(old);
            for _ in 0..rng.below(6) {
                world.step(&mut rng);
            }
        }
        let begin = world.now;
        match rng.below(2) {
            0 => world.crash(old),
            _ => world.input(old, Input::Stop),
        }
        while world.leader().is_none_or(|leader| leader == old) {
            if world.servers[&old].stopped && world.servers[&old].peer.is_some() {
                world.crash(old);
            }
            if !world.step(&mut rng) {
                world.jump();
            }
        }
        let took = world.now - begin;
        if took > 100 {
            slow.push((seed, took));
        }
    }
    assert!(slow.is_empty(), "seeds and ms: {slow:?}");
}

#[test]
fn graceful_stop_leaves_followers_in_sync() {
    let mut world = World::new(3, 0);
    world.start_all();
    let old = world.settle(5_000);
    world.propose(old);
    world.propose(old);
    world.input(old, Input::Stop);
    world.until(1_000, |world| world.servers[&old].stopped);
    world.crash(old);
    let begin = world.now;
    let new = world.settle(5_000);
    assert_ne!(old, new);
    assert_eq!(world.servers[&new].state.len(), 2);
    println!("{} ms without a leader", world.now - begin);
}

/// The leader steps down and exits once the others are in sync with a new leader. A quorum exists
/// throughout.
#[test]
fn stopping_leader_exits_once_others_follow_its_successor() {
    for seed in 1..=300 {
        let mut rng = Rng(seed);
        let mut world = World::new(if seed % 3 == 0 { 5 } else { 3 }, 0);
        world.start_all();
        let old = world.settle(5_000);
        world.pass(5_000);
        world.propose(old);
        let begin = world.now;
        world.input(old, Input::Stop);
        let mut stepped_back = false;
        while !world.servers[&old].stopped {
            if !world.step(&mut rng) {
                world.jump();
            }
            stepped_back |= !world.serves(old);
            assert!(
                !stepped_back || !world.serves(old),
                "seed {seed}: it takes no clients again"
            );
        }
        let took = world.now - begin;
        assert!(took < 1_000, "seed {seed}: {took} ms");
        let new = world.leader();
        assert!(new.is_some_and(|new| new != old), "seed {seed}: {new:?}");
        world.crash(old);
        let new = new.expect("it was looked at");
        world.propose(new);
        world.deliver();
        assert_eq!(world.servers[&new].state.len(), 2, "seed {seed}");
    }
}

#[test]
fn an_ensemble_that_is_stopped_as_a_whole_does_not_wait() {
    for voters in [3, 5] {
        for seed in 1..=100 {
            let mut rng = Rng(seed);
            let mut world = World::new(voters, 0);
            world.start_all();
            let leader = world.settle(5_000);
            let begin = world.now;
            world.input(leader, Input::Stop);
            for sid in (1..=voters).filter(|&sid| sid != leader) {
                world.step(&mut rng);
                world.input(sid, Input::Stop);
            }
            while let Some(sid) = (1..=voters).find(|sid| !world.servers[sid].stopped) {
                // A process that has exited has closed its connections.
                let ended =
                    |sid: &i64| world.servers[sid].stopped && world.servers[sid].peer.is_some();
                if let Some(ended) = (1..=voters).find(ended) {
                    world.crash(ended);
                } else if !world.step(&mut rng) {
                    world.jump();
                }
                assert!(
                    world.now - begin < 1_000,
                    "{voters} servers, seed {seed}: {sid} waits"
                );
            }
        }
    }
}

/// No follower is left to acknowledge the proposals in flight. The leader loses its quorum and must
/// still stop.
#[test]
fn stopping_leader_that_loses_followers_does_not_stand_again() {
    for offset in 0..20 {
        let mut world = World::new(3, 0);
        world.start_all();
        let old = world.settle(5_000);
        world.pass(5_000 + offset * 100);
        world.propose(old);
        for sid in (1..=3).filter(|sid| *sid != old) {
            world.crash(sid);
        }
        world.input(old, Input::Stop);
        world.pass(4_100);
        assert!(world.servers[&old].stopped, "{offset}");
    }
}

#[test]
fn leader_skips_hand_over_if_others_are_not_a_quorum() {
    let mut world = World::new(3, 0);
    world.start_all();
    let old = world.settle(5_000);
    world.crash(if old == 1 { 2 } else { 1 });
    world.deliver();
    world.input(old, Input::Stop);
    world.deliver();
    assert!(world.servers[&old].stopped);
}

fn pair() -> World {
    let mut world = World::with(2, 0, |params| params.oracle = true);
    world.start_all();
    world
}

fn oracle(world: &mut World, sid: i64, alone: bool) {
    world.input(sid, Input::Oracle { alone });
}

/// Compare Java's `QuorumOracleMaj`.
#[test]
fn oracle_lets_leader_of_two_continue_alone() {
    let mut world = pair();
    let leader = world.settle(10_000);
    let other = 3 - leader;
    world.propose(leader);
    world.deliver();
    oracle(&mut world, leader, true);
    // While the other voter is connected, its acknowledgement is required.
    world.servers.get_mut(&other).unwrap().hold = true;
    world.propose(leader);
    world.deliver();
    assert_eq!(world.servers[&leader].state.len(), 1);
    // The waiting proposal commits without the other voter, but only once it is durable on the
    // leader.
    world.servers.get_mut(&leader).unwrap().hold = true;
    world.propose(leader);
    world.deliver();
    world.crash(other);
    world.pass(3_000);
    assert_eq!(world.servers[&leader].state.len(), 2);
    world.release_all(leader);
    world.pass(3_000);
    assert_eq!(world.servers[&leader].state.len(), 3);
    world.pass(30_000);
    assert_eq!(world.leader(), Some(leader));
    // The other voter returns and catches up. From then on both are required again.
    world.start(other);
    assert_eq!(world.settle(20_000), leader);
    assert_eq!(world.servers[&other].state.len(), 3);
    world.split(1, 2);
    oracle(&mut world, leader, false);
    world.until(30_000, |world| world.leader().is_none());
}

#[test]
fn an_oracle_lets_the_follower_of_two_take_over() {
    let mut world = pair();
    let leader = world.settle(10_000);
    let other = 3 - leader;
    world.propose(leader);
    world.deliver();
    world.crash(leader);
    world.pass(30_000);
    assert_eq!(
        world.leader(),
        None,
        "the oracle has not allowed it to lead"
    );
    oracle(&mut world, other, true);
    world.until(5_000, |world| world.leader() == Some(other));
    world.propose(other);
    world.deliver();
    assert_eq!(world.servers[&other].state.len(), 2);
    // The former leader returns and follows, whatever its own oracle says.
    for alone in [false, true] {
        world.start(leader);
        oracle(&mut world, leader, alone);
        assert_eq!(world.settle(20_000), other);
        assert_eq!(world.servers[&leader].state.len(), 2);
        world.crash(leader);
        world.pass(1_000);
    }
    // Without the oracle's grant, the leader stops serving.
    oracle(&mut world, other, false);
    world.until(5_000, |world| world.leader().is_none());
}
