//! Failure detection: fast replacement of a failed leader, and no election without one.

use zooid_zab::{ElectionCause, Port, Sid, ZabState};

use crate::network::Network;
use crate::world::{Rng, World};

/// The limit for replacing a silent leader on a LAN.
pub(crate) const FAILOVER_MS: u64 = 700;

/// Freezes the leader, and returns how long the others take to serve again.
fn replace_frozen_leader(net: &mut Network, pause_ms: u64, limit_ms: u64) -> u64 {
    let (leader, epoch) = (net.leader(), net.epoch());
    let others: Vec<Sid> = net
        .sids()
        .into_iter()
        .filter(|&sid| sid != leader)
        .collect();
    net.pause(leader, pause_ms);
    net.until(limit_ms, |net| net.serve_after(&others, epoch))
}

#[test]
pub(crate) fn frozen_leader_is_replaced_and_rejoins() {
    for (voters, observers) in [(3, 0), (5, 0), (3, 2)] {
        for offset_ms in [0, 30, 60, 90] {
            let mut net = Network::new(voters, observers);
            assert_eq!(net.cause(1), ElectionCause::Startup);
            net.pass(offset_ms);
            let (leader, epoch) = (net.leader(), net.epoch());
            replace_frozen_leader(&mut net, 7_000, 550);
            assert_eq!(net.cause(1), ElectionCause::LeaderUnresponsive);
            net.settle(7_000);
            assert_eq!(net.cause(leader), ElectionCause::QuorumLost);
            assert_eq!((net.epoch(), net.isolated.len()), (epoch + 1, 0));
            // A long freeze is no reason to back off.
            net.pass(2_000);
            replace_frozen_leader(&mut net, 7_000, 550);
        }
    }
}

#[test]
fn busy_members_keep_their_roles() {
    for sids in [&[3][..], &[1], &[1, 2], &[2, 3], &[1, 2, 3]] {
        for ms in [700, 8_000] {
            let mut net = Network::new(3, 1);
            net.occupy(sids, ms);
            net.pass(3_000);
            assert_eq!(net.all_departures(), 0, "{sids:?} for {ms} ms");
        }
    }
}

#[test]
fn busy_leader_is_replaced_once_it_freezes() {
    let mut net = Network::new(3, 0);
    net.occupy(&[3], 3_000);
    replace_frozen_leader(&mut net, 7_000, FAILOVER_MS);
}

#[test]
fn a_longer_failure_timeout_on_the_leader_tolerates_its_pauses() {
    let mut world = World::new(3, 0);
    let leader = &mut world.servers.get_mut(&3).expect("a member").params;
    (leader.fast_failover, leader.failure_timeout_ms) = (true, Some(4_000));
    let mut net = Network::start(world, &[3], 1);
    net.pass(1_000);
    let took = replace_frozen_leader(&mut net, 7_000, 4_100);
    assert!(took >= 3_800, "replaced after {took} ms");
}

#[test]
pub(crate) fn cut_off_leader_steps_down_and_reports_isolation() {
    let mut net = Network::new(3, 0);
    let epoch = net.epoch();
    net.cut_off(3);
    let took = net.until(FAILOVER_MS, |net| net.serve_after(&[1, 2], epoch));
    net.until(1_100 - took, |net| {
        net.peer(3).is_isolated() && !net.world.serves(3)
    });
    assert_eq!(net.cause(3), ElectionCause::QuorumLost);
    net.pass(25_000);
    net.heal();
    net.settle(3_000);
    assert!(!net.peer(3).is_isolated());
    assert_eq!((net.epoch(), net.isolated), (epoch + 1, [3].into()));
}

#[test]
pub(crate) fn cut_follower_releases_its_clients_and_causes_no_election() {
    for cut_ms in [1_200, 3_000, 7_700, 25_000] {
        let mut net = Network::new(3, 0);
        let epoch = net.epoch();
        net.cut_off(1);
        let took = net.until(1_050, |net| net.peer(1).is_isolated());
        assert!(took >= 900 && !net.world.serves(1), "{took} ms");
        net.pass(cut_ms - took);
        net.heal();
        net.settle(3_000);
        net.pass(20_000);
        assert_eq!((net.epoch(), net.isolated), (epoch, [1].into()));
    }
}

#[test]
pub(crate) fn follower_that_alone_suspects_keeps_its_role() {
    let mut net = Network::new(3, 0);
    net.cut_one_way(3, 1);
    net.pass(580);
    net.heal();
    net.pass(5_000);
    assert_eq!((net.all_departures(), net.isolated.len()), (0, 0));
}

#[test]
fn flapping_or_pausing_follower_causes_no_election() {
    for seed in 1..=4 {
        println!("seed {seed}");
        let (mut net, mut rng) = (Network::new(3, 0), Rng(seed));
        net.write_interval_ms = 500;
        let epoch = net.epoch();
        for _ in 0..15 {
            let ms = 100 + rng.below(6_000);
            match rng.below(2) {
                0 => net.cut_off(1),
                _ => net.pause(1, ms),
            }
            net.pass(ms);
            net.heal();
            net.pass(100 + rng.below(3_000));
        }
        net.settle(3_000);
        assert_eq!(net.epoch(), epoch);
        assert_eq!(net.departures(2) + net.departures(3), 0);
    }
}

#[test]
pub(crate) fn member_returns_soon_after_a_partition_heals() {
    // TCP retransmits after 6.2 s, and next after 12.6 s.
    let mut net = Network::new(3, 0);
    net.cut_off(1);
    net.pass(6_500);
    net.heal();
    net.settle(3_000);
}

#[test]
pub(crate) fn new_connection_replaces_a_silent_one_at_once() {
    let mut net = Network::with(3, |params| params.tick_ms = 20_000);
    net.cut_off(1);
    net.pass(6_500);
    net.heal();
    net.until(3_000, |net| {
        net.peer(1).is_connected(2) && net.peer(1).is_connected(3)
    });
    net.settle(100);
}

#[test]
pub(crate) fn blocked_election_port_alone_changes_nothing() {
    let mut net = Network::new(3, 0);
    net.write_interval_ms = 0;
    net.cut_port = Some(Port::Election);
    net.cut_off(3);
    net.pass(30_000);
    assert_eq!((net.all_departures(), net.isolated.len()), (0, 0));
}

#[test]
pub(crate) fn stall_of_the_whole_machine_causes_no_election() {
    for ms in [600, 2_000, 8_000] {
        let mut net = Network::new(3, 1);
        for sid in net.sids() {
            net.pause(sid, ms + 50 * sid as u64);
        }
        net.pass(ms + 5_000);
        assert_eq!((net.all_departures(), net.isolated.len()), (0, 0));
    }
}

#[test]
pub(crate) fn member_that_was_late_is_more_patient_for_a_while() {
    let mut net = Network::new(3, 0);
    net.pause(1, 480);
    net.pass(2_000);
    net.pause(3, 1_300);
    net.pass(20_000);
    assert_eq!((net.all_departures(), net.isolated.len()), (0, 0));
    replace_frozen_leader(&mut net, 7_000, FAILOVER_MS);
}

#[test]
pub(crate) fn false_suspicions_raise_the_timeout_until_the_ensemble_is_quiet() {
    let mut net = Network::new(3, 0);
    net.write_interval_ms = 0;
    let epoch = net.epoch();
    for _ in 0..8 {
        net.pause(net.leader(), 1_500);
        net.pass(20_000);
    }
    assert_eq!(net.epoch(), epoch + 2, "at 500 ms and at 1 s");
    net.pass(1_200_000);
    replace_frozen_leader(&mut net, 7_000, FAILOVER_MS);
}

fn is_synchronizing(net: &Network, sid: Sid) -> bool {
    net.peer(sid).status().progress == ZabState::Synchronization
}

#[test]
pub(crate) fn synchronisation_that_stalls_its_leader_completes() {
    let mut net = Network::new(3, 1);
    net.write_interval_ms = 0;
    let completes = (0..6).any(|_| {
        net.world.crash(4);
        net.world.start(4);
        net.set_disk_ms(4, 100);
        net.until(1_000, |net| is_synchronizing(net, 4));
        let epoch = net.epoch();
        // The pause is too long to count as a false suspicion.
        net.pause(net.leader(), 3_000);
        net.pass(4_000);
        net.settle(0);
        net.epoch() == epoch
    });
    assert!(completes, "every attempt has deposed the leader");
}

#[test]
pub(crate) fn synchronisation_that_saturates_the_network_completes() {
    let mut net = Network::new(3, 0);
    net.world.crash(1);
    net.world.start(1);
    net.set_disk_ms(1, 100);
    let completes = (0..4).any(|_| {
        net.until(5_000, |net| is_synchronizing(net, 1));
        let departures = net.departures(1);
        net.cut_off(1);
        net.pass(2_500);
        net.heal();
        net.until(5_000, |net| {
            net.world.serves(1) || net.departures(1) > departures
        });
        net.world.serves(1)
    });
    assert!(completes, "every attempt was aborted");
}

#[test]
fn wan_with_loss_and_pauses_has_no_election_in_an_hour() {
    let mut net = Network::start(World::new(3, 0), &[], 75);
    (net.loss_per_mille, net.write_interval_ms) = (10, 5_000);
    let (departures, end) = (net.all_departures(), net.world.now + 3_600_000);
    println!("seed {}", net.rng.0);
    while net.world.now < end {
        let (sid, gap_ms) = (1 + net.rng.below(3) as Sid, net.rng.below(40_000));
        net.pause(sid, 300);
        net.pass(300 + gap_ms);
    }
    assert_eq!((net.all_departures(), net.isolated.len()), (departures, 0));
}

#[test]
pub(crate) fn timeout_grows_with_the_round_trip_time() {
    let mut net = Network::start(World::new(3, 0), &[], 150);
    net.write_interval_ms = 0;
    net.pass(5_000);
    let departures = net.all_departures();
    net.pause(net.leader(), 1_000);
    net.pass(20_000);
    assert_eq!(net.all_departures(), departures);
    replace_frozen_leader(&mut net, 20_000, 4_000);
}

#[test]
fn short_ticks_keep_working() {
    let mut net = Network::with(3, |params| params.tick_ms = 20);
    let departures = net.all_departures();
    net.pass(5_000);
    assert_eq!(net.all_departures(), departures);
    replace_frozen_leader(&mut net, 2_000, 400);
    net.settle(3_000);
}

#[test]
fn slow_election_isolates_no_healthy_member() {
    let mut net = Network::new(3, 1);
    for sid in net.sids() {
        net.set_disk_ms(sid, if sid == 4 { 1 } else { 900 });
    }
    let took = replace_frozen_leader(&mut net, 20_000, 8_000);
    assert!(took > 3_000, "{took} ms");
    assert_eq!(net.isolated, [].into());
}

#[test]
fn slower_voter_does_not_isolate_the_first_to_suspect() {
    let mut net = Network::new(3, 0);
    net.pause(2, 490);
    net.pass(1_000);
    let took = replace_frozen_leader(&mut net, 20_000, 2_200);
    assert!(took > 1_200, "{took} ms");
    assert_eq!(net.isolated, [].into());
}

#[test]
fn observer_that_loses_only_its_leader_is_isolated() {
    let mut net = Network::new(3, 1);
    net.cut(3, 4);
    net.until(1_050, |net| {
        net.peer(4).is_isolated() && !net.world.serves(4)
    });
    assert_eq!(net.cause(4), ElectionCause::PartialPartition);
    net.pass(20_000);
    assert_eq!(net.all_departures(), 1);
}
