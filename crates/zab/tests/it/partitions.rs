//! One-way and partial partitions.

use zooid_zab::{ElectionCause, Sid};

use crate::detection::FAILOVER_MS;
use crate::network::Network;
use crate::world::Rng;

/// The members that `sid` exchanges packets with, including itself.
fn neighbours(net: &Network, sid: Sid) -> Vec<Sid> {
    net.sids()
        .into_iter()
        .filter(|&other| net.connects(sid, other))
        .collect()
}

fn reaches_quorum(net: &Network, sid: Sid) -> bool {
    neighbours(net, sid).len() > net.sids().len() / 2
}

/// Whether a leader that reaches a quorum serves together with all of its neighbours.
fn is_available(net: &Network) -> bool {
    let leader = net.world.leader();
    leader.is_some_and(|sid| reaches_quorum(net, sid) && net.serve_after(&neighbours(net, sid), 0))
}

/// Checks an ensemble that has just been partitioned, and again after the partition heals.
fn check_partition(net: &mut Network, limit_ms: u64, max_elections: i64) {
    let (leader, epoch) = (net.leader(), net.epoch());
    let is_possible = net.sids().iter().any(|&sid| reaches_quorum(net, sid));
    if reaches_quorum(net, leader) {
        net.pass(3_000);
        assert!(
            is_available(net) && net.epoch() == epoch,
            "{}",
            net.world.describe()
        );
    } else if is_possible {
        net.until(limit_ms, is_available);
    }
    net.pass(7_000);
    assert_eq!(is_available(net), is_possible, "{}", net.world.describe());
    for sid in net.sids() {
        assert_ne!(
            net.world.serves(sid),
            net.peer(sid).is_isolated(),
            "{sid}:\n{}",
            net.world.describe()
        );
    }
    assert!(
        net.epoch() <= epoch + max_elections,
        "{}",
        net.world.describe()
    );
    net.heal();
    net.settle(6_000);
}

#[test]
pub(crate) fn every_pattern_of_one_way_cuts_among_three() {
    let directions = [(1, 2), (2, 1), (1, 3), (3, 1), (2, 3), (3, 2)];
    for unacknowledged_ms in [300, u64::MAX] {
        for pattern in 1..64 {
            println!("pattern {pattern:06b}, TCP sends for {unacknowledged_ms} ms");
            let mut net = Network::new(3, 0);
            net.unacknowledged_ms = unacknowledged_ms;
            // Equal logs let any member that reaches a quorum lead.
            net.write_interval_ms = 0;
            net.pass(10 + pattern);
            for (bit, &(from, to)) in directions.iter().enumerate() {
                if pattern >> bit & 1 == 1 {
                    net.cut_one_way(from, to);
                }
            }
            check_partition(&mut net, FAILOVER_MS, 1);
        }
    }
}

#[test]
fn random_one_way_cuts_among_five() {
    let seeds = std::env::var("ZAB_PARTITIONS").map_or(60, |n| n.parse().expect("a number"));
    for seed in 1..=seeds {
        println!("seed {seed}");
        let (mut net, mut rng) = (Network::new(5, 0), Rng(seed));
        net.write_interval_ms = 0;
        net.pass(10 + rng.below(100));
        let percent = 15 + rng.below(30);
        for (from, to) in (1..=5).flat_map(|from| (1..=5).map(move |to| (from, to))) {
            if from != to && rng.below(100) < percent {
                net.cut_one_way(from, to);
            }
        }
        // The old leader may have to step down first, and the new one may hand over once.
        check_partition(&mut net, 1_400, 2);
    }
}

#[test]
fn leader_cut_one_way_under_load_is_replaced() {
    for is_inbound in [false, true] {
        for unacknowledged_ms in [200, 400, u64::MAX] {
            let mut net = Network::new(3, 0);
            (net.unacknowledged_ms, net.write_interval_ms) = (unacknowledged_ms, 5);
            let epoch = net.epoch();
            for follower in [1, 2] {
                match is_inbound {
                    true => net.cut_one_way(follower, 3),
                    false => net.cut_one_way(3, follower),
                }
            }
            net.until(FAILOVER_MS + 50, |net| net.serve_after(&[1, 2], epoch));
            assert!(net.isolated.iter().all(|&sid| sid == 3));
        }
    }
}

#[test]
pub(crate) fn chain_moves_leadership_to_the_member_that_reaches_all() {
    let mut net = Network::new(3, 0);
    let epoch = net.epoch();
    net.cut(3, 2);
    net.until(1_050, |net| net.peer(2).is_isolated());
    assert_eq!(net.cause(2), ElectionCause::PartialPartition);
    net.until(4_000, |net| net.serve_after(&[1, 2, 3], epoch));
    assert_eq!(
        (net.leader(), net.cause(3)),
        (1, ElectionCause::PartialPartition)
    );
    net.pass(30_000);
    assert_eq!((net.epoch(), net.isolated), (epoch + 1, [2].into()));
}

/// Leaves only the connections of member 1, except the one to `without`.
fn reduce_to_hub(net: &mut Network, without: Option<Sid>) {
    for a in 2..=5 {
        for b in a + 1..=5 {
            net.cut(a, b);
        }
    }
    if let Some(sid) = without {
        net.cut(1, sid);
    }
}

#[test]
pub(crate) fn hub_takes_over_from_a_leader_that_has_lost_its_quorum() {
    let mut net = Network::new(5, 0);
    let epoch = net.epoch();
    reduce_to_hub(&mut net, None);
    net.until(1_200, |net| net.serve_after(&[1, 2, 3, 4, 5], epoch));
    assert_eq!((net.leader(), net.epoch()), (1, epoch + 1));
    assert!(!net.isolated.contains(&1));
}

#[test]
fn hub_with_a_shorter_log_is_not_elected() {
    let mut net = Network::new(5, 0);
    net.cut_off(1);
    net.pass(3_000);
    let epoch = net.epoch();
    net.heal();
    reduce_to_hub(&mut net, Some(5));
    net.pass(30_000);
    assert_eq!((net.world.leader(), net.epoch()), (None, epoch));
    net.heal();
    net.settle(6_000);
    let state = &net.world.servers[&net.leader()].state;
    assert!(net.world.committed.values().all(|txn| state.contains(txn)));
}

#[test]
fn flapping_links_cause_a_bounded_number_of_elections() {
    let mut net = Network::new(3, 0);
    net.write_interval_ms = 500;
    let epoch = net.epoch();
    for _ in 0..30 {
        net.cut_off(net.leader());
        net.pass(900);
        net.heal();
        net.pass(4_000);
    }
    assert!(
        net.epoch() <= epoch + 3,
        "{} elections",
        net.epoch() - epoch
    );

    // Whoever leads loses one link, for long enough to hand over.
    let mut net = Network::new(3, 0);
    net.write_interval_ms = 500;
    for _ in 0..12 {
        let leader = net.leader();
        net.cut(leader, leader % 3 + 1);
        net.pass(6_000);
        net.heal();
        net.pass(4_000);
    }
    let elections = net.epoch() - epoch;
    assert!(
        (1..=6).contains(&elections),
        "{elections} elections in two minutes"
    );
}
