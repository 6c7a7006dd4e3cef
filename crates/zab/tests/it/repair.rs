//! Members with missing, old, foreign or wrong data.

use zooid_proto::provenance::{Position, Provenance, RecoveryCause};
use zooid_zab::{DataState, DataStatus, DigestTrace, Peer, Port, Proposal, Sid};

use crate::world::{Disk, Event, Rng, World, txn};

/// An ensemble with self-repair that has not started.
fn new_world(voters: i64) -> World {
    let mut world = World::new(voters, 0);
    for server in world.servers.values_mut() {
        server.params.fast_failover = true;
        server.origin.provenance = Some(Provenance::default());
    }
    world
}

/// Commits three transactions, and lets the members report them.
fn write(world: &mut World) {
    let leader = world.settle(10_000);
    for _ in 0..3 {
        world.propose(leader);
    }
    world.pass(2_000);
}

fn serving(voters: i64) -> World {
    let mut world = new_world(voters);
    world.start_all();
    write(&mut world);
    world
}

/// Stops all members, after member 1 has missed three of six transactions.
fn with_lagging_member(mut world: World) -> World {
    world.crash(1);
    write(&mut world);
    world.crash(2);
    world.crash(3);
    world
}

type Volume = (Disk, Option<Provenance>);

fn volume(world: &World, sid: Sid) -> Volume {
    let server = &world.servers[&sid];
    (server.disk.clone(), server.origin.provenance.clone())
}

fn mount(world: &mut World, sid: Sid, volume: Volume) {
    world.crash(sid);
    let server = world.servers.get_mut(&sid).unwrap();
    (server.disk, server.origin.provenance) = volume;
}

fn wipe(world: &mut World, sid: Sid) {
    mount(world, sid, volume(&new_world(3), sid));
}

fn cut_log(world: &mut World, sid: Sid, entries: usize) {
    let server = world.servers.get_mut(&sid).unwrap();
    server.disk.log.truncate(entries);
    server.origin.provenance.as_mut().unwrap().recovery = Some(RecoveryCause::Damaged);
}

/// Appends two transactions as a standalone server.
fn write_alone(world: &mut World, sid: Sid) {
    world.crash(sid);
    let server = world.servers.get_mut(&sid).unwrap();
    let last = server.disk.log.last().map_or(0, |txn| txn.zxid);
    (server.origin.provenance.as_mut().unwrap()).serve_alone(last);
    (server.disk.log).extend([1, 2].map(|n| txn(last + n, 1, b"alone")));
}

/// The first transaction of another ensemble.
fn foreign_txn() -> Proposal {
    let mut first = txn(0x1_0000_0001, 1, b"old");
    first.bytes = [&[9], &first.bytes[1..]].concat().into();
    first
}

/// The volume of a member that has served another ensemble, and knows the commits up to `committed`.
fn foreign_volume(committed: i64) -> Volume {
    let (mut disk, mut provenance) = (volume(&new_world(3), 1).0, Provenance::default());
    (disk.current, disk.accepted, disk.log) = (1, 1, vec![foreign_txn()]);
    provenance.committed = Position::new(1, committed);
    (disk, Some(provenance))
}

/// Continues the first three transactions of a stopped member in epoch 100.
fn fork(world: &mut World, sid: Sid) {
    let server = world.servers.get_mut(&sid).unwrap();
    let disk = &mut server.disk;
    disk.base = std::mem::take(&mut disk.log);
    (disk.base_zxid, disk.current, disk.accepted) = (100 << 32, 100, 100);
    (server.origin.provenance.as_mut().unwrap()).fork(0x1_0000_0003, 100);
}

fn crash_all(world: &mut World) {
    (1..=world.servers.len() as Sid).for_each(|sid| world.crash(sid));
}

fn start(world: &mut World, sids: &[Sid]) {
    sids.iter().for_each(|&sid| world.start(sid));
}

fn peer(world: &mut World, sid: Sid) -> &mut Peer {
    world.servers.get_mut(&sid).unwrap().peer.as_mut().unwrap()
}

pub(crate) fn status(world: &mut World, sid: Sid) -> DataStatus {
    peer(world, sid).data_status()
}

/// Waits until all running members serve, and returns the length of their history.
fn served(world: &mut World) -> usize {
    let leader = world.settle(10_000);
    world.servers[&leader].state.len()
}

/// Delivers consecutive sends in one read, so that a member answers them all from one state.
fn deliver_coalesced(world: &mut World) {
    while world.deliver_one() {
        while let [
            (to, Event::Bytes(conn, bytes)),
            (next_to, Event::Bytes(next, more)),
            ..,
        ] = world.queue.make_contiguous()
            && (*to, *conn) == (*next_to, *next)
        {
            bytes.append(more);
            world.queue.remove(1);
        }
    }
}

fn assert_foreign(world: &mut World, sid: Sid) {
    let log = world.servers[&sid].disk.log.clone();
    world.start(sid);
    deliver_coalesced(world);
    world.pass(30_000);
    // A cold start must not favour it either.
    for _ in 0..2 {
        let leader = world.leader().expect("the others serve");
        assert_eq!(status(world, sid).state, DataState::Foreign);
        assert_eq!(status(world, leader).members[&sid], DataState::Foreign);
        assert_eq!(world.servers[&sid].disk.log, log);
        crash_all(world);
        world.start_all();
        world.pass(5_000);
    }
    wipe(world, sid);
    world.start(sid);
    world.settle(10_000);
}

#[test]
fn empty_members_found_at_once_or_after_a_tick() {
    let mut world = new_world(3);
    world.start_all();
    world.settle(100);

    let mut world = new_world(3);
    start(&mut world, &[1, 2]);
    world.pass(1_900);
    assert_eq!(status(&mut world, 1).waiting_for, [3]);
    world.settle(1_000);
}

#[test]
fn members_that_were_reset_found_nothing_while_a_voter_is_absent() {
    for has_data in [true, false] {
        let mut world = serving(3);
        crash_all(&mut world);
        for sid in if has_data { 2..=3 } else { 1..=3 } {
            wipe(&mut world, sid);
            world
                .servers
                .get_mut(&sid)
                .unwrap()
                .params
                .awaits_all_voters = true;
        }
        start(&mut world, &[2, 3]);
        world.pass(100_000);
        assert_eq!(status(&mut world, 2).waiting_for, [1]);
        world.start(1);
        assert_eq!(served(&mut world), if has_data { 3 } else { 0 });
    }
}

#[test]
fn members_without_their_logs_follow_only_an_intact_copy() {
    // The entries that each member keeps as its snapshot, or `None` if it has its log. Member 1 has three of six.
    for (kept, outcome) in [
        ([Some(2), Some(4), Some(5)], None),
        ([Some(0), Some(0), Some(0)], None),
        ([None, Some(2), Some(4)], None),
        ([None, Some(2), Some(2)], Some(3)),
        ([Some(2), Some(4), None], Some(6)),
    ] {
        let mut world = with_lagging_member(serving(3));
        for (server, entries) in world.servers.values_mut().zip(kept) {
            let known = server.origin.provenance.insert(Provenance::default());
            if let Some(entries) = entries {
                server.disk.log.truncate(entries);
                known.recovery = Some(RecoveryCause::MissingLog);
            }
        }
        world.start_all();
        world.pass(30_000);
        let leader = world.leader().map(|sid| &world.servers[&sid]);
        assert_eq!(leader.map(|it| it.state.len()), outcome, "{kept:?}");
        let is_waiting = status(&mut world, 2).log_missing_after.is_some();
        assert_eq!(is_waiting, outcome.is_none(), "{kept:?}");
    }
}

#[test]
fn member_that_lost_data_waits_for_the_intact_copy() {
    let faults: [fn(&mut World); 2] = [|it| wipe(it, 2), |it| cut_log(it, 2, 4)];
    for fault in faults {
        let mut world = with_lagging_member(serving(3));
        fault(&mut world);
        start(&mut world, &[1, 2]);
        world.pass(100_000);
        assert_eq!(world.leader(), None);
        assert_eq!(status(&mut world, 2).waiting_for, [3]);
        world.start(3);
        assert_eq!(served(&mut world), 6);
        let status = status(&mut world, 2);
        assert_eq!((status.repairs, status.lost_after), (1, None));
    }
}

#[test]
fn cleanly_stopped_member_needs_only_a_copy_of_its_own_log() {
    let mut world = with_lagging_member(serving(3));
    let server = world.servers.get_mut(&2).unwrap();
    server.origin.max_acknowledged = Some(Position::new(1, 0x1_0000_0006));
    cut_log(&mut world, 2, 1);
    start(&mut world, &[1, 2]);
    world.pass(10_000);
    assert_eq!(world.leader(), None);
    world.crash(1);
    world.start(3);
    assert_eq!(served(&mut world), 6);
}

#[test]
fn known_loss_waits_until_the_files_are_back_or_an_operator_accepts_it() {
    for is_accepted in [false, true] {
        let mut world = with_lagging_member(serving(3));
        let log = world.servers[&2].disk.log.clone();
        cut_log(&mut world, 2, 3);
        wipe(&mut world, 3);
        world.start_all();
        world.pass(100_000);
        assert_eq!(world.leader(), None);
        assert_eq!(status(&mut world, 2).lost_after, Some(0x1_0000_0003));
        let sid = if is_accepted { 1 } else { 2 };
        world.crash(sid);
        match is_accepted {
            true => fork(&mut world, sid),
            false => world.servers.get_mut(&sid).unwrap().disk.log = log,
        }
        world.start(sid);
        assert_eq!(served(&mut world), if is_accepted { 3 } else { 6 });
    }
}

/// Member 1 misses three transactions, and member 2 loses them. Member 3 returns without them, sends the
/// first report on each connection because of its ID, and stalls at a random point.
fn assert_loss_is_reported(has_old_image: bool) {
    for seed in 1..=100 {
        let (mut world, mut rng) = (serving(3), Rng(seed));
        let image = volume(&world, 3);
        write(&mut world);
        let mut world = with_lagging_member(world);
        match has_old_image {
            true => mount(&mut world, 3, image),
            false => wipe(&mut world, 3),
        }
        wipe(&mut world, 2);
        start(&mut world, &[1, 2]);
        world.pass(10_000);
        world.start(3);
        for _ in 0..rng.below(40) {
            world.deliver_any(&mut rng);
        }
        let mut delayed = Vec::new();
        for _ in 0..20 {
            while let Some(&(to, _)) = world.queue.front() {
                match to {
                    3 => delayed.extend(world.queue.pop_front()),
                    _ => assert!(world.deliver_one()),
                }
            }
            world.skip(50);
        }
        world.queue = delayed.into_iter().chain(world.queue.drain(..)).collect();
        assert_eq!(served(&mut world), 6, "seed {seed}");
        let lost_after = (1..=3).find_map(|sid| status(&mut world, sid).lost_after);
        assert_eq!(lost_after, Some(0x1_0000_0006), "seed {seed}");
    }
}

#[test]
fn loss_is_reported_before_a_member_knows_that_it_is_wiped() {
    assert_loss_is_reported(false);
}

#[test]
fn loss_is_reported_before_a_member_knows_that_it_is_outdated() {
    assert_loss_is_reported(true);
}

#[test]
fn witness_exposes_an_old_image() {
    let mut world = serving(3);
    let image = volume(&world, 2);
    write(&mut world);
    let mut world = with_lagging_member(world);
    mount(&mut world, 2, image);
    start(&mut world, &[1, 2]);
    world.pass(10_000);
    let outdated = DataState::Recovering(RecoveryCause::Outdated);
    assert_eq!(status(&mut world, 2).state, outdated);
    world.start(3);
    assert_eq!(served(&mut world), 9);
}

#[test]
fn intact_member_keeps_the_writes_that_an_undetected_image_lost() {
    let world = serving(3);
    let image = volume(&world, 2);
    let mut world = with_lagging_member(world);
    mount(&mut world, 2, image);
    start(&mut world, &[1, 2]);
    assert_eq!(served(&mut world), 3);
    assert_foreign(&mut world, 3);
}

#[test]
fn volume_of_another_ensemble_stays_out() {
    for epoch in [1, 7] {
        // It returns before the others have reported their first transactions.
        let mut world = new_world(3);
        start(&mut world, &[1, 2]);
        let leader = world.settle(10_000);
        for _ in 0..3 {
            world.propose(leader);
        }
        world.deliver();
        let disk = &mut world.servers.get_mut(&3).unwrap().disk;
        (disk.current, disk.accepted, disk.log) = (epoch, epoch, vec![foreign_txn()]);
        assert_foreign(&mut world, 3);
    }
}

#[test]
fn standalone_detour_stays_out() {
    let mut world = serving(3);
    write_alone(&mut world, 1);
    write(&mut world);
    assert_foreign(&mut world, 1);
}

#[test]
fn recorded_fork_ends_the_wait_and_supersedes_the_absent_member() {
    let mut world = with_lagging_member(serving(3));
    wipe(&mut world, 2);
    fork(&mut world, 1);
    start(&mut world, &[1, 2]);
    assert_eq!(served(&mut world), 3);
    world.start(3);
    assert_eq!(served(&mut world), 3);
    assert_eq!(repairs(&mut world), [0, 1, 1]);
}

#[test]
fn growth_keeps_the_data_in_any_order() {
    let orders: [&[Sid]; 5] = [&[1, 2, 3], &[2, 1, 3], &[3, 2, 1], &[1, 3], &[3, 1]];
    for order in orders {
        for delay_ms in [0, 500, 60_000] {
            let mut world = new_world(3);
            write_alone(&mut world, 1);
            for &sid in order {
                world.pass(delay_ms);
                world.start(sid);
            }
            assert_eq!(served(&mut world), 2, "{order:?} after {delay_ms} ms");
            for &sid in order {
                assert_eq!(status(&mut world, sid).lost_after, None);
            }
        }
    }
}

#[test]
fn standalone_detour_from_an_idle_epoch_continues_the_history() {
    let mut world = serving(3);
    crash_all(&mut world);
    world.start_all();
    world.settle(10_000);
    crash_all(&mut world);
    write_alone(&mut world, 1);
    start(&mut world, &[1, 2]);
    world.pass(5_000);
    assert_eq!(status(&mut world, 1).waiting_for, [3]);
    world.start(3);
    assert_eq!(served(&mut world), 5);
}

#[test]
fn standalone_detour_below_a_later_epoch_stays_out() {
    let mut world = serving(3);
    write_alone(&mut world, 1);
    crash_all(&mut world);
    start(&mut world, &[2, 3]);
    world.settle(10_000);
    assert_foreign(&mut world, 1);
}

#[test]
fn uncommitted_proposal_of_an_empty_ensemble_is_replaced() {
    for sid in 1..=3 {
        let others = [sid % 3 + 1, (sid + 1) % 3 + 1];
        let mut world = new_world(3);
        start(&mut world, &others);
        write(&mut world);
        crash_all(&mut world);
        start(&mut world, &others);
        write(&mut world);
        mount(&mut world, sid, foreign_volume(0));
        world.start(sid);
        deliver_coalesced(&mut world);
        assert_eq!(served(&mut world), 6);
        assert_eq!(status(&mut world, sid).repairs, 1);
    }
}

#[test]
fn uncommitted_proposal_of_an_empty_ensemble_does_not_block_growth() {
    let mut world = new_world(3);
    write_alone(&mut world, 1);
    start(&mut world, &[2, 3]);
    assert_eq!(world.settle(10_000), 3);
    world.crash(2);
    world.propose(3);
    world.pass(5_000);
    start(&mut world, &[1, 2]);
    world.pass(5_000);
    assert_eq!(served(&mut world), 2);
}

#[test]
fn member_that_missed_the_growth_of_its_empty_ensemble_takes_a_snapshot() {
    let mut world = new_world(3);
    write_alone(&mut world, 1);
    start(&mut world, &[2, 3]);
    world.settle(10_000);
    world.crash(3);
    world.start(1);
    assert_eq!(served(&mut world), 2);
    world.pass(2_000);
    world.start(3);
    assert_eq!(served(&mut world), 2);
    assert_eq!(world.servers[&3].disk.base.len(), 2);
}

#[test]
fn unused_restore_does_not_replace_a_newly_founded_ensemble() {
    let mut world = serving(3);
    crash_all(&mut world);
    fork(&mut world, 1);
    world.servers.get_mut(&1).unwrap().origin.is_unused_restore = true;
    mount(&mut world, 2, foreign_volume(0x1_0000_0001));
    start(&mut world, &[1, 2]);
    world.pass(10_000);
    assert_eq!(world.servers[&2].disk.log, [foreign_txn()]);
    assert_eq!(status(&mut world, 1).members[&2], DataState::Foreign);
}

#[test]
fn vote_that_an_empty_member_passes_on_merges_no_histories() {
    let mut world = serving(3);
    crash_all(&mut world);
    mount(&mut world, 1, foreign_volume(0x1_0000_0001));
    wipe(&mut world, 2);
    world.servers.get_mut(&2).unwrap().origin.provenance = None;
    for server in world.servers.values_mut() {
        server.params.fast_failover = false;
        server.params.announces_extensions = true;
    }
    world.start_all();
    for _ in 0..100 {
        // Members 1 and 3 reach each other only on the quorum port.
        while let Some((to, event)) = world.queue.front() {
            let end = (*to, event.conn());
            if matches!(event, Event::Bytes(..))
                && world.port[&end] == Port::Election
                && ![*to, world.dials[&end].remote.0].contains(&2)
            {
                world.queue.pop_front();
            } else {
                world.deliver_one();
            }
        }
        world.skip(50);
    }
    assert_eq!(world.leader(), Some(3));
    assert_eq!(world.servers[&1].disk.log, [foreign_txn()]);
}

/// Gives member N the Nth digest after the leader's last transaction.
fn set_digests(world: &mut World, digests: &[i64]) {
    let leader = world.leader().unwrap();
    let zxid = world.next_zxid(leader) - 1;
    for (sid, &digest) in (1..).zip(digests) {
        let mut trace = DigestTrace::default();
        trace.record(zxid, digests[leader as usize - 1], digest);
        peer(world, sid).set_digests(&trace);
        world.effects(sid);
    }
    world.pass(3_000);
}

fn repairs(world: &mut World) -> [u64; 3] {
    [1, 2, 3].map(|sid| status(world, sid).repairs)
}

#[test]
fn minority_digest_is_repaired_even_on_the_leader() {
    for wrong in [[1, 0, 0], [0, 0, 1]] {
        let mut world = serving(3);
        assert_eq!(world.leader(), Some(3));
        set_digests(&mut world, &wrong);
        assert_eq!(served(&mut world), 3);
        assert_eq!(repairs(&mut world), wrong.map(i64::unsigned_abs));
    }
}

#[test]
fn diverged_observer_without_heartbeats_reconnects_to_the_voters() {
    let mut world = World::new(3, 1);
    for server in world.servers.values_mut() {
        server.origin.provenance = Some(Provenance::default());
    }
    world.start_all();
    write(&mut world);
    let leader = world.leader().unwrap();
    world.disconnect(|from, to| from == 4 && to != leader);
    world.pass(2_000);
    set_digests(&mut world, &[0, 0, 0, 1]);
    assert_eq!(status(&mut world, 4).repairs, 1);
}

#[test]
fn digests_without_a_majority_change_nothing() {
    let mut world = serving(3);
    set_digests(&mut world, &[1, 2, 3]);
    assert_eq!(repairs(&mut world), [0; 3]);
    for sid in 1..=3 {
        assert_eq!(status(&mut world, sid).state, DataState::Disputed);
    }
}

#[test]
fn second_repair_waits_unless_the_quorum_needs_it() {
    let mut world = serving(3);
    set_digests(&mut world, &[1, 0, 0]);
    set_digests(&mut world, &[1, 0, 0]);
    world.pass(20_000);
    assert!(!world.serves(1));
    world.crash(3);
    assert_eq!(served(&mut world), 3);
}

/// Covers the rules that random faults rarely need. `simulator mutations` covers the others.
#[cfg(feature = "mutations")]
#[test]
fn removal_of_each_rule_is_caught() {
    use zooid_zab::mutations::RepairSafeguard::{self, *};
    #[rustfmt::skip]
    let tests: &[(RepairSafeguard, fn())] = &[
        (CommitAwaited, known_loss_waits_until_the_files_are_back_or_an_operator_accepts_it),
        (EmptyEnsembleYields, uncommitted_proposal_of_an_empty_ensemble_is_replaced),
        (EmptyEnsembleYields, uncommitted_proposal_of_an_empty_ensemble_does_not_block_growth),
        (OwnHostChecked, crate::voters::server_exits_if_its_id_belongs_to_another_host),
        (StrangerRefused, crate::voters::second_host_with_an_id_is_admitted_only_once_the_first_is_gone),
        (RestoreOriginReported, unused_restore_does_not_replace_a_newly_founded_ensemble),
        (ObserverReconnects, diverged_observer_without_heartbeats_reconnects_to_the_voters),
        (LeaderHeardFirst, vote_that_an_empty_member_passes_on_merges_no_histories),
    ];
    let missed = tests.iter().filter_map(|&(rule, test)| {
        RepairSafeguard::disable([rule]);
        let result = std::panic::catch_unwind(test);
        RepairSafeguard::disable([]);
        result.is_ok().then_some(rule)
    });
    assert_eq!(missed.collect::<Vec<_>>(), []);
}

/// A leader of release 0.1.1 sends a DIFF to a learner at zxid 0.
#[cfg(feature = "mutations")]
#[test]
fn member_that_served_empty_requests_the_snapshot_from_an_earlier_release() {
    use zooid_zab::mutations::RepairSafeguard::{self, *};
    let test = member_that_missed_the_growth_of_its_empty_ensemble_takes_a_snapshot;
    RepairSafeguard::disable([ZeroGetsSnapshot]);
    test();
    RepairSafeguard::disable([ZeroGetsSnapshot, EmptyTreeReplaced]);
    let result = std::panic::catch_unwind(test);
    RepairSafeguard::disable([]);
    assert!(result.is_err());
}

#[test]
fn start_of_an_epoch_is_published_with_its_first_transaction() {
    let mut world = new_world(3);
    world.start_all();
    let leader = world.settle(10_000);
    world.propose(leader);
    world.deliver();
    for server in world.servers.values() {
        let timeline = &server.origin.provenance.as_ref().unwrap().timeline;
        assert_eq!(timeline.last_epoch(), Some(1));
    }
}
