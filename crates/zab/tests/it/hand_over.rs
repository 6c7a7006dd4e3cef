//! Planned changes of leader, slow disks, and ensembles in which some members lack fast failover.

use zooid_zab::{ElectionCause, Input, Sid, TransferError};

use crate::network::{Network, STALLED};
use crate::world::World;

/// The limit for a planned change of leader, with 2 ms round trips.
const HAND_OVER_MS: u64 = 20;

#[test]
fn stopped_leader_names_a_successor_and_exits_at_once() {
    for voters in [3, 5] {
        let mut net = Network::new(voters, 0);
        net.write_interval_ms = 1;
        net.pass(20);
        net.set_disk_ms(voters, 2);
        let (epoch, others) = (net.epoch(), (1..voters).collect::<Vec<Sid>>());
        net.world.input(voters, Input::Stop);
        net.until(HAND_OVER_MS, |net| {
            net.serve_after(&others, epoch) && net.world.servers[&voters].stopped
        });
        assert_eq!(net.world.servers[&voters].disk.current, epoch + 1);
        assert_eq!(
            (net.cause(1), net.cause(voters)),
            (ElectionCause::Transfer, ElectionCause::Shutdown)
        );
    }
}

#[test]
fn whole_ensemble_stops_at_once() {
    let mut net = Network::new(3, 0);
    for sid in [3, 2, 1] {
        net.world.input(sid, Input::Stop);
    }
    net.until(HAND_OVER_MS, |net| {
        net.world.servers.values().all(|server| server.stopped)
    });
}

#[test]
fn transfer_reaches_its_target_despite_a_stalled_follower() {
    let mut net = Network::new(5, 0);
    net.set_disk_ms(4, STALLED);
    for (at, to, successor) in [(5, None, 3), (3, Some(1), 1), (2, Some(2), 2)] {
        net.pass(500);
        let epoch = net.epoch();
        assert_eq!(net.transfer(at, to), Ok(Some(successor)));
        net.until(HAND_OVER_MS, |net| net.serve_after(&[1, 2, 3, 5], epoch));
        assert_eq!(
            (net.leader(), net.cause(5)),
            (successor, ElectionCause::Transfer)
        );
    }
}

/// The ways in which a follower can stop acknowledging before the leader suspects it.
const UNDETECTED_FAULTS: [fn(&mut Network, Sid); 2] = [
    |net, sid| net.pause(sid, 30_000),
    |net, sid| net.set_disk_ms(sid, STALLED),
];

#[test]
pub(crate) fn leader_stays_if_the_named_successor_does_not_respond() {
    for fail in UNDETECTED_FAULTS {
        let mut net = Network::new(3, 0);
        fail(&mut net, 1);
        net.world.propose(3);
        assert_eq!(net.transfer(3, Some(1)), Ok(Some(1)));
        net.pass(100);
        assert_eq!(net.transfer(3, Some(1)), Err(TransferError::InProgress));
        net.pass(2_000);
        assert_eq!((net.leader(), net.departures(3)), (3, 0));
        assert_eq!(net.transfer(3, Some(1)), Err(TransferError::NotReady(1)));
        let epoch = net.epoch();
        assert_eq!(net.transfer(3, Some(2)), Ok(Some(2)));
        net.until(HAND_OVER_MS, |net| net.serve_after(&[2, 3], epoch));
    }
}

#[test]
fn another_follower_replaces_a_chosen_successor_that_does_not_respond() {
    for fail in UNDETECTED_FAULTS {
        let mut net = Network::new(3, 0);
        let epoch = net.epoch();
        fail(&mut net, 2);
        net.world.propose(3);
        assert_eq!(net.transfer(3, None), Ok(Some(2)));
        net.pass(200);
        let logged = net.peer(1).logged();
        net.pass(100);
        assert!(net.peer(1).logged() > logged, "writes continue");
        net.until(2_000, |net| net.serve_after(&[1, 3], epoch));
        assert_eq!((net.leader(), net.epoch()), (1, epoch + 1));
    }
}

#[test]
fn refused_transfer_names_the_cause_and_changes_nothing() {
    let mut net = Network::new(3, 1);
    for (at, to, error) in [
        (3, Some(3), TransferError::AlreadyLeader(3)),
        (3, Some(4), TransferError::NotVoter(4)),
        (3, Some(9), TransferError::NotVoter(9)),
        (1, Some(2), TransferError::NotLeader { leader: 3 }),
        (1, None, TransferError::NotLeader { leader: 3 }),
    ] {
        assert_eq!(net.transfer(at, to), Err(error));
    }
    net.cut_off(1);
    net.pass(1_500);
    assert_eq!(net.transfer(3, Some(1)), Err(TransferError::NotReady(1)));
    assert_eq!(net.transfer(3, None), Err(TransferError::NoQuorum));
    assert_eq!(net.transfer(1, Some(1)), Err(TransferError::NoLeader));
    assert_eq!(net.departures(3), 0);
    net.world.propose(3);
    assert_eq!(net.transfer(3, Some(2)), Ok(Some(2)));
    assert_eq!(net.transfer(3, Some(2)), Err(TransferError::InProgress));
}

#[test]
pub(crate) fn leader_with_a_stalled_disk_hands_over_after_sync_limit() {
    let mut net = Network::new(3, 0);
    let epoch = net.epoch();
    net.set_disk_ms(3, STALLED);
    let took = net.until(10_500, |net| net.serve_after(&[1, 2], epoch));
    assert!(took >= 10_000, "{took} ms");
    assert_eq!(net.cause(3), ElectionCause::SlowDisk);
    net.until(1_200, |net| net.peer(3).is_isolated());
    net.set_disk_ms(3, 0);
    net.settle(100);
    assert_eq!((net.epoch(), net.isolated), (epoch + 1, [3].into()));
}

#[test]
fn leader_with_a_stalled_disk_hands_over_each_time() {
    let mut net = Network::new(3, 0);
    for _ in 0..2 {
        let epoch = net.epoch();
        net.set_disk_ms(3, STALLED);
        net.until(10_500, |net| net.serve_after(&[1, 2], epoch));
        net.set_disk_ms(3, 0);
        net.settle(1_000);
        net.pass(15_000);
        assert_eq!(net.transfer(net.leader(), Some(3)), Ok(Some(3)));
        net.until(100, |net| net.world.is_settled() && net.leader() == 3);
    }
}

#[test]
fn leader_with_a_stalled_disk_yields_to_followers_without_heartbeats() {
    for plain in [&[1][..], &[1, 2]] {
        let mut net = Network::start(World::new(3, 0), plain, 1);
        let epoch = net.epoch();
        assert_eq!(net.leader(), 3);
        net.set_disk_ms(3, STALLED);
        net.until(11_000, |net| net.serve_after(&[1, 2], epoch));
        assert_eq!(net.cause(3), ElectionCause::SlowDisk);
    }
}

#[test]
fn leader_hands_over_before_its_backlog_exceeds_the_bound() {
    let mut net = Network::new(3, 0);
    let epoch = net.epoch();
    net.write_bytes = 900_000;
    net.set_disk_ms(3, STALLED);
    net.until(4_500, |net| net.serve_after(&[1, 2], epoch));
}

#[test]
fn leader_with_a_slow_disk_hands_over_once_in_ten_minutes() {
    let mut net = Network::new(3, 0);
    net.write_interval_ms = 200;
    let epoch = net.epoch();
    net.set_disk_ms(3, 500);
    let took = net.until(62_000, |net| net.serve_after(&[1, 2], epoch));
    assert!(took >= 60_000, "{took} ms");
    net.settle(3_000);
    net.write_interval_ms = 0;
    net.pass(2_000);
    assert_eq!(net.transfer(net.leader(), Some(3)), Ok(Some(3)));
    net.write_interval_ms = 200;
    net.pass(120_000);
    assert_eq!((net.leader(), net.epoch()), (3, epoch + 2));
}

#[test]
fn leader_stays_if_the_other_disks_are_no_better() {
    for slow in [&[1, 2, 3][..], &[2, 3]] {
        let mut net = Network::new(3, 0);
        net.write_interval_ms = 200;
        for &sid in slow {
            net.set_disk_ms(sid, 500);
        }
        net.pass(90_000);
        assert_eq!((net.all_departures(), net.isolated.len()), (0, 0));
    }
}

#[test]
fn ensemble_recovers_after_all_disks_stall() {
    let mut net = Network::new(3, 0);
    for ms in [STALLED, 0] {
        for sid in net.sids() {
            net.set_disk_ms(sid, ms);
        }
        net.pass(15_000);
    }
    net.settle(0);
    assert_ne!(net.cause(3), ElectionCause::SlowDisk);
}

#[test]
pub(crate) fn follower_with_a_stalled_disk_serves_until_its_backlog_is_full() {
    let mut net = Network::new(3, 0);
    net.set_disk_ms(1, STALLED);
    net.pass(20_000);
    assert_eq!((net.all_departures(), net.isolated.len()), (0, 0));
    net.write_bytes = 900_000;
    net.until(5_500, |net| !net.world.serves(1));
    net.write_bytes = 8;
    net.until(1_200, |net| net.peer(1).is_isolated());
    assert_eq!(net.all_departures(), 1);
}

#[test]
fn member_whose_disk_stalls_during_an_election_is_isolated() {
    let mut net = Network::new(5, 0);
    net.set_disk_ms(4, STALLED);
    net.pass(200);
    let epoch = net.epoch();
    net.pause(5, 30_000);
    net.until(900, |net| net.serve_after(&[1, 2, 3], epoch));
    net.until(1_200, |net| net.peer(4).is_isolated());
    assert_eq!(net.isolated, [4].into());
}

/// The ways in which a member can lack fast failover.
fn plain_members() -> Vec<fn(&mut crate::world::Server)> {
    vec![
        |server| server.params.announces_extensions = true,
        #[cfg(feature = "mutations")]
        |server| server.prepare = |peer| peer.imitate(zooid_zab::java::JavaRelease::V3_8),
        #[cfg(feature = "mutations")]
        |server| server.prepare = |peer| peer.imitate(zooid_zab::java::JavaRelease::V3_9),
    ]
}

/// One ensemble for each kind of plain member. Those reject a heartbeat by closing the connection.
fn mixed(voters: i64, plain: &[Sid]) -> impl Iterator<Item = Network> {
    plain_members().into_iter().map(move |prepare| {
        let mut world = World::new(voters, 0);
        for sid in plain {
            prepare(world.servers.get_mut(sid).unwrap());
        }
        Network::start(world, plain, 1)
    })
}

#[test]
fn sync_limit_applies_if_a_plain_member_leads_or_is_needed() {
    for plain in [3, 1] {
        for mut net in mixed(3, &[plain]) {
            let (epoch, departures) = (net.epoch(), net.all_departures());
            net.pause(3, 30_000);
            net.pass(9_000);
            assert_eq!((net.all_departures(), net.isolated.len()), (departures, 0));
            net.until(2_500, |net| net.serve_after(&[1, 2], epoch));
        }
    }
}

#[test]
fn quorum_with_fast_failover_does_not_wait_for_a_plain_member() {
    for mut net in mixed(5, &[1]) {
        let epoch = net.epoch();
        net.pause(5, 30_000);
        net.until(800, |net| net.serve_after(&[2, 3, 4], epoch));
        net.until(11_000, |net| net.serve_after(&[1, 2, 3, 4], epoch));
    }
}

#[test]
fn transfer_prefers_a_follower_with_fast_failover() {
    for mut net in mixed(3, &[2]) {
        let epoch = net.epoch();
        assert_eq!(net.transfer(3, None), Ok(Some(1)));
        net.until(1_000, |net| net.serve_after(&[1, 2, 3], epoch));
        assert_eq!(net.leader(), 1);
    }
}

#[test]
fn transfer_falls_back_to_an_election_among_plain_members() {
    for mut net in mixed(3, &[1, 2]) {
        let epoch = net.epoch();
        assert_eq!(net.transfer(3, Some(1)), Err(TransferError::Unsupported(1)));
        assert_eq!(net.transfer(3, None), Ok(None));
        net.until(1_000, |net| net.serve_after(&[1, 2, 3], epoch));
        assert_ne!(net.leader(), 3);
    }
}

#[test]
fn member_that_is_rolled_back_gets_no_heartbeats() {
    for prepare in plain_members() {
        let mut net = Network::new(3, 0);
        net.world.crash(1);
        net.pass(2_000);
        let server = net.world.servers.get_mut(&1).unwrap();
        server.params.fast_failover = false;
        prepare(server);
        net.world.start(1);
        net.settle(1_000);
        net.world.election_bytes.clear();
        net.pass(10_000);
        let traffic: Vec<_> = net.world.election_bytes.keys().copied().collect();
        assert_eq!((traffic, net.all_departures()), (vec![(2, 3), (3, 2)], 0));
    }
}

#[test]
fn stopped_leader_exits_once_a_successor_with_a_quorum_of_its_own_leads() {
    let mut world = World::new(3, 0);
    for server in world.servers.values_mut() {
        server
            .disk
            .config
            .insert_str(0, "group.1=1:2:3\nweight.2=5\n");
    }
    let mut net = Network::start(world, &[1, 2, 3], 1);
    assert_eq!(net.leader(), 3);
    net.world.input(3, Input::Stop);
    net.until(1_000, |net| net.world.servers[&3].stopped);
    assert_eq!(net.leader(), 2);
}

#[test]
fn learner_that_waits_for_its_disk_requests_no_expired_timer() {
    let mut net = Network::start(World::new(3, 0), &[1, 2, 3], 1);
    net.write_interval_ms = 0;
    net.pass(100);
    net.set_disk_ms(1, STALLED);
    assert_eq!(net.transfer(2, Some(2)), Err(TransferError::Unsupported(2)));
    assert_eq!(net.transfer(3, None), Ok(None));
    net.pass(1_000);
    assert_eq!(net.world.servers[&1].held.len(), 1, "acceptedEpoch");
    // The leader's close never arrives. The network fails on a timer that makes no progress.
    net.cut_off(1);
    net.pass(30_000);
}

#[test]
fn members_that_joined_a_named_leader_replace_it_in_one_election() {
    for offset_ms in [0, 30, 60, 90] {
        let mut net = Network::new(3, 0);
        assert_eq!(net.transfer(3, Some(1)), Ok(Some(1)));
        net.pass(100);
        for sid in [2, 3] {
            net.world.crash(sid);
            net.pass(100);
            net.world.start(sid);
            net.settle(1_000);
            net.pass(1_000 + offset_ms);
        }
        let (epoch, departures) = (net.epoch(), net.all_departures());
        net.pause(1, 7_000);
        net.until(550, |net| net.serve_after(&[2, 3], epoch));
        assert_eq!(net.all_departures(), departures + 2);
    }
}
