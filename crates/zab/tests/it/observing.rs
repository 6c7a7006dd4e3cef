//! Observer masters (`observerMasterPort`): byte compatibility with 3.9.5, and ensembles in which
//! masters fail and return.

use std::sync::Arc;
use zooid_zab::{ConnId, Effect, Input, LearnerRequest, Port, RecoveredPeerState, Role, Sid};

use crate::harness::{Harness, UPTODATE, ack, bare, boot, commit, hex, newleader, proposal};
use crate::members::config_txn;
use crate::world::{World, config, txn};

const DIFF_1: &str = "0000000d 0000000100000001 ffffffff ffffffff";
const DIFF_3: &str = "0000000d 0000000100000003 ffffffff ffffffff";

fn master(mut boot: RecoveredPeerState) -> RecoveredPeerState {
    boot.params.observer_master_port = 2191;
    boot
}

/// Plays the leader's side of starting epoch 2 with a learner that is up to date.
fn begin_epoch_2(harness: &mut Harness, leader: ConnId, diff: &str) {
    harness.give(leader, LEADERINFO);
    harness.give(leader, diff);
    harness.give(leader, &newleader(0x2_0000_0000));
    harness.give(leader, UPTODATE);
}

/// A follower in epoch 2 with (1, 1) to (1, 3), and its connection to the leader.
fn follower() -> (Harness, ConnId) {
    let (mut harness, leader) =
        Harness::follow(master(boot(1, 3, &[(0x1_0000_0001, 0x1_0000_0003)])));
    begin_epoch_2(&mut harness, leader, DIFF_3);
    harness.take(leader);
    assert!(matches!(
        harness.role(),
        Role::Following { serving: true, .. }
    ));
    (harness, leader)
}

/// OBSERVERINFO of server 7, which has accepted epoch 1.
const OBSERVERINFO: &str =
    "00000010 0000000100000000 00000014 0000000000000007 00010000 0000000000000000 ffffffff";
const LEADERINFO: &str = "00000011 0000000200000000 00000004 00010000 ffffffff";

fn ack_epoch(zxid: i64) -> String {
    format!("00000012 {zxid:016x} 00000004 00000001 ffffffff")
}

fn inform(entry: &zooid_zab::Proposal) -> String {
    let (zxid, bytes) = (entry.zxid, &entry.bytes);
    format!(
        "00000008{zxid:016x}{:08x}{}ffffffff",
        bytes.len(),
        hex(bytes)
    )
}

/// Connects an observer at `position`, and returns what it received through NEWLEADER.
fn observer(harness: &mut Harness, n: u64, position: i64) -> (ConnId, String) {
    let conn = harness.accept_on(Port::ObserverMaster, n);
    harness.give(conn, OBSERVERINFO);
    assert_eq!(harness.take(conn), bare(LEADERINFO));
    harness.give(conn, &ack_epoch(position));
    let got = harness.take(conn);
    (conn, got)
}

fn live(harness: &mut Harness, n: u64) -> ConnId {
    let (conn, _) = observer(harness, n, 0x1_0000_0003);
    harness.give(conn, &ack(0x2_0000_0000));
    assert_eq!(harness.take(conn), UPTODATE);
    harness.give(conn, &ack(0x2_0000_0000));
    conn
}

#[test]
fn observer_receives_diff_and_later_commits() {
    let (mut harness, leader) = follower();
    let (conn, got) = observer(&mut harness, 50, 0x1_0000_0001);
    let mut wanted = bare("0000000d 0000000100000003 ffffffff ffffffff");
    for zxid in [0x1_0000_0002, 0x1_0000_0003] {
        wanted += &(proposal(&txn(zxid, 5, &[0; 8])) + &commit(zxid));
    }
    assert_eq!(got, wanted + &newleader(0x2_0000_0000));
    harness.give(conn, &ack(0x2_0000_0000));
    assert_eq!(
        harness.take(conn),
        UPTODATE,
        "it does not wait for other servers"
    );
    harness.give(conn, &ack(0x2_0000_0000));

    let (one, two) = (txn(0x2_0000_0001, 1, b"one"), txn(0x2_0000_0002, 1, b"two"));
    harness.give(leader, &proposal(&one));
    harness.give(leader, &proposal(&two));
    assert_eq!(harness.take(conn), "", "nothing is committed");
    harness.give(leader, &commit(one.zxid));
    assert_eq!(harness.take(conn), inform(&one));
    // A new observer is synchronised to the last commit, not to the end of the log.
    let (late, got) = observer_of(&mut harness, 51, 8, 0x1_0000_0003);
    let wanted = bare("0000000d 0000000200000001 ffffffff ffffffff")
        + &proposal(&one)
        + &commit(one.zxid)
        + &newleader(0x2_0000_0000);
    assert_eq!(got, wanted);
    harness.give(leader, &commit(two.zxid));
    assert_eq!(harness.take(conn), inform(&two));
    assert_eq!(harness.take(late), inform(&two), "before its own ACK, too");

    harness.pass(1000);
    assert_eq!(
        harness.take(conn),
        bare("00000005 0000000200000002 ffffffff ffffffff")
    );
    let status = harness.peer.status();
    let synced: Vec<(Sid, bool)> = status
        .learners
        .iter()
        .map(|one| (one.sid, one.synced))
        .collect();
    assert_eq!(synced, [(7, true), (8, false)]);
}

fn observer_of(harness: &mut Harness, n: u64, sid: i64, position: i64) -> (ConnId, String) {
    let conn = harness.accept_on(Port::ObserverMaster, n);
    let info = OBSERVERINFO.replace("0000000000000007", &format!("{sid:016x}"));
    harness.give(conn, &info);
    assert_eq!(harness.take(conn), bare(LEADERINFO));
    harness.give(conn, &ack_epoch(position));
    let got = harness.take(conn);
    (conn, got)
}

#[test]
fn empty_observer_receives_a_snapshot() {
    let mut boot = boot(1, 3, &[(0x1_0000_0001, 0x1_0000_0003)]);
    // The master's log does not reach back far enough.
    boot.log = vec![(0x1_0000_0003, 0x1_0000_0003)];
    boot.recent.drain(..2);
    let (mut harness, leader) = Harness::follow(master(boot));
    begin_epoch_2(&mut harness, leader, DIFF_3);
    let (conn, got) = observer(&mut harness, 50, 0);
    let snap = bare("0000000f 0000000100000003 ffffffff ffffffff");
    assert_eq!(got, snap + &newleader(0x2_0000_0000));
    let zxid = 0x1_0000_0003;
    assert!(harness.done.contains(&Effect::SendSnapshot { conn, zxid }));
}

#[test]
fn an_observer_that_is_ahead_waits_for_its_master() {
    let (mut harness, leader) = follower();
    // Another follower has already sent it (2, 1).
    let (conn, got) = observer(&mut harness, 50, 0x2_0000_0001);
    assert_eq!(got, "");
    let (one, two) = (txn(0x2_0000_0001, 1, b"one"), txn(0x2_0000_0002, 1, b"two"));
    harness.give(leader, &proposal(&one));
    harness.give(leader, &commit(one.zxid));
    let wanted = bare("0000000d 0000000200000001 ffffffff ffffffff") + &newleader(0x2_0000_0000);
    assert_eq!(harness.take(conn), wanted);
    harness.give(leader, &proposal(&two));
    harness.give(leader, &commit(two.zxid));
    assert_eq!(harness.take(conn), inform(&two));
    // A transaction from an older epoch may be uncommitted, as in any server's log.
    let (_, got) = observer_of(&mut harness, 51, 8, 0x1_0000_0009);
    assert!(
        got.starts_with(&bare("0000000e 0000000100000003 ffffffff ffffffff")),
        "TRUNC"
    );
}

#[test]
fn observer_requests_are_forwarded_and_answered_in_order() {
    let (mut harness, leader) = follower();
    let conn = live(&mut harness, 50);
    let request = "00000001 ffffffffffffffff 00000014 0700001b57890000 00000000 fffffff6 00002710
         ffffffff";
    harness.give(conn, request);
    assert_eq!(harness.take(leader), bare(request));
    // The follower's own `sync` is answered first, then the observer's.
    harness.input(Input::Forward(LearnerRequest {
        session: 9,
        cxid: 1,
        op: 9,
        body: vec![],
        identities: Arc::default(),
    }));
    let sync = "00000001 ffffffffffffffff 00000010 0700001b57890000 00000001 00000009 ffffffff";
    harness.give(conn, sync);
    assert!(harness.take(leader).ends_with(&bare(sync)));
    assert_eq!(harness.peer.status().pending_syncs, 2);
    let done = "00000007 0000000000000000 ffffffff ffffffff";
    harness.give(leader, done);
    assert_eq!(
        (harness.take(conn), harness.done.last()),
        (String::new(), Some(&Effect::Synced))
    );
    harness.give(leader, done);
    assert_eq!(harness.take(conn), bare(done));

    // Revalidation replies are matched to requests in order.
    let question = "00000006 ffffffffffffffff 0000000c 0700001b57890000 00002710 ffffffff";
    harness.give(conn, question);
    harness.input(Input::AskRevalidation {
        session: 0x0700_001b_5789_0000,
        timeout_ms: 10_000,
    });
    assert_eq!(harness.take(leader), bare(question).repeat(2));
    let yes = "00000006 ffffffffffffffff 00000009 0700001b57890000 01 ffffffff";
    harness.give(leader, yes);
    // The observer's answer waits until the session's earlier writes are committed.
    let barrier = "00000001 ffffffffffffffff 00000015 0700001b57890000 80000000 00000009 000000012f
         ffffffff";
    assert_eq!(harness.take(leader), bare(barrier));
    assert_eq!(harness.take(conn), "");
    harness.give(leader, done);
    assert_eq!(harness.take(conn), bare(yes));
    let told = |harness: &Harness| {
        let told = harness.done.iter();
        told.filter(|effect| matches!(effect, Effect::RevalidationDone { .. }))
            .count()
    };
    assert_eq!(told(&harness), 0);
    harness.give(leader, yes);
    assert_eq!((harness.take(conn), told(&harness)), (String::new(), 1));
    // The next PING reply reports both the revalidated session and the observer's active sessions.
    harness.give(
        conn,
        "00000005 0000000100000003 0000000c 0700001b57890001 00007530 ffffffff",
    );
    harness.give(leader, "00000005 0000000200000000 ffffffff ffffffff");
    assert_eq!(
        harness.take(leader),
        bare(
            "00000005 0000000200000000 00000018 0700001b57890000 00002710
             0700001b57890001 00007530 ffffffff"
        )
    );
}

#[test]
fn reconfiguration_is_relayed_to_observers() {
    let mut params = master(boot(1, 3, &[(0x1_0000_0001, 0x1_0000_0003)]));
    params.params.reconfig = true;
    let (mut harness, leader) = Harness::follow(params);
    begin_epoch_2(&mut harness, leader, DIFF_3);
    let conn = live(&mut harness, 50);
    let list = config_txn(0x2_0000_0001, &config(3, 1, 0x2_0000_0001));
    harness.give(leader, &proposal(&list));
    harness.give(
        leader,
        "00000009 0000000200000001 00000008 0000000000000002 ffffffff",
    );
    let bytes = &list.bytes;
    let wanted = format!(
        "00000013{:016x}{:08x}{:016x}{}ffffffff",
        list.zxid,
        bytes.len() + 8,
        2,
        hex(bytes)
    );
    assert_eq!(harness.take(conn), wanted);
}

#[test]
fn master_rejects_followers_and_early_observers() {
    let (mut harness, leader) = follower();
    let conn = harness.accept_on(Port::ObserverMaster, 50);
    harness.give(conn, &OBSERVERINFO.replacen("00000010", "0000000b", 1));
    assert!(harness.closed(conn), "FOLLOWERINFO");
    let conn = live(&mut harness, 51);
    harness.give(conn, &ack(0x2_0000_0001));
    assert!(harness.closed(conn), "observers acknowledge nothing");
    let conn = harness.accept_on(Port::ObserverMaster, 52);
    harness.give(conn, "7fffffff");
    for _ in 0..11 {
        harness.pass(2_000);
        harness.give(leader, "00000005 0000000200000000 ffffffff ffffffff");
    }
    assert!(harness.closed(conn), "silence");
    let conn = live(&mut harness, 53);
    harness.input(Input::Closed { conn: leader });
    assert!(harness.closed(conn), "who has no leader has no observers");
    let early = harness.accept_on(Port::ObserverMaster, 54);
    assert!(harness.closed(early));

    // While the follower is not up to date, observers may wait for one tick.
    let (mut harness, leader) =
        Harness::follow(master(boot(1, 3, &[(0x1_0000_0001, 0x1_0000_0001)])));
    let conn = harness.accept_on(Port::ObserverMaster, 50);
    harness.give(conn, OBSERVERINFO);
    assert_eq!(harness.take(conn), "");
    begin_epoch_2(&mut harness, leader, DIFF_1);
    assert_eq!(harness.take(conn), bare(LEADERINFO));
    let (mut harness, _) = Harness::follow(master(boot(1, 3, &[])));
    let conn = harness.accept_on(Port::ObserverMaster, 50);
    harness.give(conn, OBSERVERINFO);
    harness.pass(3_000);
    assert!(harness.closed(conn));

    let (mut harness, _) = Harness::follow(boot(1, 3, &[]));
    let conn = harness.accept_on(Port::ObserverMaster, 50);
    assert!(harness.closed(conn), "without observerMasterPort");
    let mut harness = Harness::lead(master(boot(3, 3, &[])));
    let conn = harness.accept_on(Port::ObserverMaster, 50);
    assert!(harness.closed(conn), "at a leader, as in Java");
}

fn with_masters(voters: i64, observers: i64) -> World {
    World::with(voters, observers, |params| {
        params.observer_master_port = 2191
    })
}

fn master_of(world: &World, observer: Sid) -> Sid {
    let peer = world.servers[&observer].peer.as_ref().unwrap();
    peer.status().master.expect("an observer has one")
}

#[test]
fn observers_fail_over_between_masters() {
    let mut world = with_masters(5, 3);
    world.start_all();
    let leader = world.settle(30_000);
    let status = |world: &World, sid: Sid| world.servers[&sid].peer.as_ref().unwrap().status();
    let learners = status(&world, leader).learners;
    assert!(
        learners.iter().all(|one| !one.observer),
        "the leader has followers only"
    );
    (0..20).for_each(|_| {
        world.propose(leader);
    });
    world.deliver();
    world.check_same();
    for round in 0..2 {
        let lost = master_of(&world, 6);
        assert_ne!(lost, leader);
        assert!(status(&world, lost).learners.iter().any(|one| one.sid == 6));
        world.crash(lost);
        world.until(10_000, World::is_settled);
        assert!(
            ![lost, leader].contains(&master_of(&world, 6)),
            "round {round}"
        );
        world.propose(leader);
        world.deliver();
        world.check_same();
    }
    // Now the leader fails.
    for sid in 1..=5 {
        if world.servers[&sid].peer.is_none() {
            world.start(sid);
        }
    }
    world.settle(30_000);
    world.crash(leader);
    let second = world.settle(30_000);
    world.propose(second);
    world.deliver();
    world.check_same();
    assert_eq!(world.servers[&8].state.len(), 23);
}

#[test]
fn observer_rotates_through_masters_with_a_delay_per_pass() {
    let mut observer = master(boot(1, 3, &[]));
    observer.params.reconnect_delay_ms = 60_000;
    observer.config = config(4, 0, 0).replacen("21121:participant", "21121:observer", 1);
    let mut harness = Harness::new(observer);
    harness.vote(2, 1, 2, 2, 0, 0);
    harness.vote(3, 2, 1, 2, 0, 0);
    harness.pass(300);
    assert!(matches!(harness.role(), Role::Observing { leader: 2, .. }));
    let mut tried = Vec::new();
    for _ in 0..3 {
        harness.pass(25);
        let (conn, sid) = dialed(&harness);
        tried.push(sid);
        harness.input(Input::Closed { conn });
    }
    tried.sort_unstable();
    assert_eq!(tried, [2, 3, 4]);
    let (before, started) = (harness.quorum.len(), harness.now);
    while harness.quorum.len() == before {
        harness.pass(25);
        assert!(harness.now < started + 60_100, "it comes again");
    }
    assert!(
        harness.now > started + 100,
        "after {} ms",
        harness.now - started
    );
    let (conn, _) = dialed(&harness);
    harness.input(Input::Dialed { conn });
    let info = "00000010 0000000000000000 00000014 0000000000000001 00010000 0000000000000000
         ffffffff";
    assert_eq!(harness.take(conn), bare(info));
}

#[test]
fn an_observer_that_holds_clients_shortens_its_delays() {
    let mut world = World::with(3, 1, |params| {
        params.reconnect_delay_ms = 60_000;
        params.observer_election_delay_ms = 60_000;
    });
    world.start_all();
    let leader = world.settle(200_000);
    let observer = world.servers.get_mut(&4).unwrap().peer.as_mut().unwrap();
    observer.set_holds_clients(true);
    world.crash(leader);
    world.settle(2_000);
}

/// The observer's last connection attempt to a master, and that master's ID.
fn dialed(harness: &Harness) -> (ConnId, Sid) {
    let dials = harness.done.iter().rev();
    let mut masters = dials.filter_map(|effect| match effect {
        Effect::Dial {
            conn,
            sid,
            port: Port::ObserverMaster,
            addresses,
            ..
        } => {
            assert_eq!(addresses, &["127.0.0.1:2191"]);
            Some((*conn, *sid))
        }
        _ => None,
    });
    masters.next().expect("it has dialed")
}

#[test]
fn a_barrier_needs_a_write_once_the_leader_and_this_follower_are_no_quorum() {
    let mut params = boot(1, 3, &[(0x1_0000_0001, 0x1_0000_0003)]);
    params.params.reconfig = true;
    let (mut harness, leader) = Harness::follow(params);
    begin_epoch_2(&mut harness, leader, DIFF_3);
    harness.take(leader);
    let sync = bare(
        "00000001 ffffffffffffffff 00000015 0000000000000000 80000000 00000009 000000012f ffffffff",
    );
    let multi = bare(
        "00000001 ffffffffffffffff 00000019 0000000000000000 80000002 0000000e ffffffff01ffffffff ffffffff",
    );
    let done = "00000007 0000000000000000 ffffffff ffffffff";
    harness.peer.request_barrier(1);
    harness.give(leader, done);
    assert_eq!(harness.take(leader), sync);
    assert_eq!(harness.peer.completed_barrier(), Some(1));

    harness.peer.request_barrier(2);
    let five = config_txn(0x2_0000_0001, &config(5, 0, 0x2_0000_0001));
    harness.give(leader, &proposal(&five));
    harness.take(leader);
    harness.give(leader, done);
    assert_eq!(harness.take(leader), multi + &sync);
    assert_eq!(harness.peer.completed_barrier(), Some(1));
    harness.give(leader, done);
    assert_eq!(harness.peer.completed_barrier(), Some(2));
}
