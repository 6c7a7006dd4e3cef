//! The settings that control synchronisation and connections.

use zooid_zab::{ConnId, DiskOp, Effect, Input, LogSyncPolicy, PeerSettings, Port, Role};

use crate::harness::{Harness, ack, boot, commit, hex, newleader, proposal};
use crate::members::{member, reconfig, request};
use crate::world::{World, txn};

const DIFF: &str = "0000000d";
const SNAP: &str = "0000000f";

/// Returns what a leader with 100 transactions, ten of them cached, sends to a learner that lags by
/// `lag`.
fn sent(change: impl Fn(&mut PeerSettings), nodes: u64, lag: i64) -> String {
    let mut boot = boot(3, 3, &[(0x1_0000_0001, 0x1_0000_0064)]);
    boot.recent.drain(..90);
    boot.params.history_entries = 20;
    change(&mut boot.params);
    let mut harness = Harness::lead(boot);
    harness.input(Input::StateSize { nodes });
    let conn = harness.join(1, 1, 1, 1, 0x1_0000_0064 - lag);
    harness.take(conn)[..8].to_owned()
}

#[test]
fn lag_limit_selects_diff_or_snapshot() {
    let usual = |_: &mut PeerSettings| {};
    assert_eq!(sent(usual, 270, 90), DIFF);
    assert_eq!(sent(usual, 269, 90), SNAP);
    assert_eq!(sent(usual, 1, 20), DIFF, "as many as are kept");
    assert_eq!(sent(usual, 1, 21), SNAP);
    assert_eq!(sent(|params| params.history_entries = 90, 1, 90), DIFF);

    let half = |params: &mut PeerSettings| params.from_log = LogSyncPolicy::PerMille(500);
    assert_eq!(sent(half, 180, 90), DIFF);
    assert_eq!(sent(half, 179, 90), SNAP);
    assert_eq!(sent(half, 1, 20), SNAP, "this many are not in memory");
    assert_eq!(sent(half, 1, 10), DIFF);

    let never = |params: &mut PeerSettings| params.from_log = LogSyncPolicy::Never;
    assert_eq!(sent(never, 1 << 40, 11), SNAP);
    assert_eq!(sent(never, 1, 10), DIFF);

    let always = |params: &mut PeerSettings| params.from_log = LogSyncPolicy::Always;
    assert_eq!(sent(always, 1, 90), DIFF);
}

#[test]
fn force_snapshot_applies_to_every_learner() {
    let force = |params: &mut PeerSettings| params.force_snapshot = true;
    for lag in [0, 5, 90] {
        assert_eq!(sent(force, 1 << 40, lag), SNAP, "{lag}");
    }
    let mut boot = boot(3, 3, &[(0x1_0000_0001, 0x1_0000_0064)]);
    boot.params.force_snapshot = true;
    let mut harness = Harness::lead(boot);
    let conn = harness.join(1, 1, 1, 0, 0x1_0000_0065);
    assert!(harness.take(conn).starts_with(SNAP), "in place of TRUNC");
    let zxid = 0x1_0000_0064;
    assert!(harness.done.contains(&Effect::SendSnapshot { conn, zxid }));

    // A whole ensemble also works with this setting.
    let mut world = World::with(3, 1, |params| params.force_snapshot = true);
    world.start_all();
    let leader = world.settle(10_000);
    world.propose(leader);
    world.deliver();
    world.crash(leader);
    let second = world.settle(10_000);
    world.propose(second);
    world.start(leader);
    world.settle(10_000);
}

/// A leader, server 3, that is still synchronising server 1, and another learner's connection.
fn busy(change: impl Fn(&mut PeerSettings), position: i64) -> (Harness, ConnId) {
    let mut boot = boot(3, 3, &[(0x1_0000_0005, 0x1_0000_0009)]);
    change(&mut boot.params);
    let mut harness = Harness::lead(boot);
    let conn = harness.join(1, 1, 1, 1, position);
    (harness, conn)
}

#[test]
fn observers_are_throttled_by_concurrent_syncs() {
    for (position, limits) in [(0x1_0000_0001, (1, 9)), (0x1_0000_0008, (9, 1))] {
        let limit =
            |params: &mut PeerSettings| (params.max_snap_syncs, params.max_diff_syncs) = limits;
        let (mut harness, first) = busy(limit, position);
        let refused = harness.join(2, 7, 1, 1, position);
        assert!(harness.closed(refused), "at 0x{position:x}");
        let voter = harness.join(3, 2, 1, 1, position);
        assert!(!harness.closed(voter), "members that vote need not wait");
        let other = if position == 0x1_0000_0001 {
            0x1_0000_0008
        } else {
            0x1_0000_0001
        };
        let other = harness.join(4, 8, 1, 1, other);
        assert!(!harness.closed(other), "there is a limit for each");
        for done in [first, voter] {
            harness.give(done, &ack(0x2_0000_0000));
        }
        let again = harness.join(5, 7, 1, 1, position);
        assert!(!harness.closed(again));
        assert!(harness.take(again).ends_with(&newleader(0x2_0000_0000)));
        let one_more = harness.join(6, 9, 1, 1, position);
        assert!(harness.closed(one_more), "observers count");
    }
}

#[test]
fn election_handshake_times_out() {
    for (greeting_ms, timeout_ms) in [(300, 300), (0, 10_000)] {
        let mut boot = boot(1, 3, &[]);
        boot.params.greeting_ms = greeting_ms;
        let mut harness = Harness::new(boot);
        let conn = ConnId::accepted(1);
        let port = Port::Election;
        harness.input(Input::Accepted { conn, port });
        harness.pass(timeout_ms - 1);
        assert!(!harness.closed(conn), "{greeting_ms}");
        harness.pass(1);
        assert!(harness.closed(conn), "{greeting_ms}");
    }
}

#[test]
fn refused_leader_connection_is_retried_after_a_delay() {
    let mut boot = boot(1, 3, &[]);
    boot.params.connect_retry_ms = 400;
    let (mut harness, conn) = Harness::follow(boot);
    let dials = harness.quorum.len();
    harness.input(Input::Closed { conn });
    harness.pass(399);
    assert_eq!(harness.quorum.len(), dials);
    harness.pass(1);
    assert_eq!(harness.quorum.len(), dials + 1);
}

#[test]
fn leader_is_retried_while_its_election_link_is_briefly_down() {
    let mut boot = boot(1, 3, &[]);
    boot.params.leader_down_ms = 100;
    boot.params.connect_retry_ms = 40;
    let mut harness = Harness::new(boot);
    harness.vote(2, 1, 2, 2, 0, 0);
    harness.vote(3, 2, 1, 2, 0, 0);
    harness.pass(300);
    harness.input(Input::Closed {
        conn: ConnId::accepted(1),
    });
    for refusals in 1..=4 {
        assert!(matches!(harness.role(), Role::Following { leader: 2, .. }));
        let conn = *harness.quorum.last().expect("it dials its leader");
        harness.input(Input::Closed { conn });
        harness.pass(40);
        assert_eq!(harness.quorum.len(), 4.min(refusals + 1));
    }
    assert_eq!(harness.role(), Role::Looking);
}

/// How long an observer that has lost its leader waits before it votes, in ms.
fn silence(seed: u64, delay_ms: u64) -> u64 {
    let mut observer = boot(1, 3, &[]);
    observer.params.seed = seed;
    observer.params.observer_election_delay_ms = delay_ms;
    observer.config = observer
        .config
        .replacen("21121:participant", "21121:observer", 1);
    let mut harness = Harness::new(observer);
    harness.vote(2, 1, 2, 2, 0, 0);
    harness.vote(3, 2, 1, 2, 0, 0);
    harness.pass(300);
    assert!(matches!(harness.role(), Role::Observing { leader: 2, .. }));
    let conn = *harness.quorum.last().expect("it dials its leader");
    harness.input(Input::Dialed { conn });
    // The leader uses an unsupported protocol version.
    let (start, since) = (harness.now, harness.done.len());
    harness.give(conn, "00000011 0000000200000000 00000004 00000001 ffffffff");
    assert_eq!(harness.role(), Role::Looking);
    let vote = |effect: &Effect| matches!(effect, Effect::Send { conn, .. } if harness.election.contains(conn));
    let mut now = start;
    while !harness.done[since..].iter().any(&vote) {
        now += 1;
        assert!(now < start + 20_000, "it looks for a leader again");
        harness.peer.handle(Input::Tick, now);
        while let Some(effect) = harness.peer.poll_output() {
            harness.done.push(effect);
        }
    }
    now - start
}

#[test]
fn an_observer_may_wait_before_it_looks_for_a_leader() {
    assert!((0..5).all(|seed| silence(seed, 0) < 30));
    let waits: Vec<u64> = (0..10).map(|seed| silence(seed, 5000)).collect();
    assert!(waits.iter().all(|&ms| ms <= 5000), "{waits:?}");
    assert!(waits.iter().any(|&ms| ms > 1000), "{waits:?}");
}

#[test]
fn retry_delay_does_not_extend_connect_timeout() {
    let mut boot = boot(1, 3, &[]);
    boot.params.connect_retry_ms = 60_000;
    let (mut harness, conn) = Harness::follow(boot);
    harness.input(Input::Closed { conn });
    assert!(matches!(harness.role(), Role::Following { .. }));
    harness.pass(2_100);
    assert_eq!(harness.role(), Role::Looking);
}

fn without_log(params: &mut PeerSettings) {
    params.reconfig = true;
    params.observer_logs = false;
}

#[test]
fn observer_without_log_restarts_from_its_disk_state() {
    let mut world = World::with(3, 1, without_log);
    world.start_all();
    let leader = world.settle(10_000);
    for _ in 0..10 {
        world.propose(leader);
    }
    world.deliver();
    assert_eq!(world.servers[&4].state.len(), 10);
    for sid in 1..=4 {
        let logged = if sid == 4 { 0 } else { 10 };
        assert_eq!(world.servers[&sid].disk.log.len(), logged, "server {sid}");
    }
    // A new epoch starts, whose history is not on the observer's disk.
    world.crash(leader);
    let second = world.settle(10_000);
    world.propose(second);
    world.deliver();
    assert_eq!(world.servers[&4].state.len(), 11);
    assert_eq!(world.servers[&4].disk.current, 1);
    world.start(leader);
    world.crash(4);
    world.start(4);
    assert_eq!(world.servers[&4].state.len(), 0);
    let leader = world.settle(10_000);
    world.propose(leader);
    world.deliver();
    world.check_same();
    assert_eq!(world.servers[&4].state.len(), 12);
}

/// Returns the connection to server 2, which is elected and has sent LEADERINFO for `epoch`.
fn led_into(harness: &mut Harness, epoch: i64) -> ConnId {
    harness.vote(2, 1, 2, 2, 0, epoch - 1);
    harness.vote(3, 2, 1, 2, 0, epoch - 1);
    harness.pass(300);
    let conn = *harness.quorum.last().expect("it dials its leader");
    harness.input(Input::Dialed { conn });
    let info = format!("00000011 0000000{epoch}00000000 00000004 00010000 ffffffff");
    harness.give(conn, &info);
    conn
}

/// The leader sends TRUNC to an observer without a log, whose disk does not have that history.
#[test]
fn in_memory_history_is_not_truncated() {
    let mut observer = boot(1, 3, &[(0x1_0000_0001, 0x1_0000_0003)]);
    without_log(&mut observer.params);
    observer.config = observer
        .config
        .replacen("21121:participant", "21121:observer", 1);
    let mut harness = Harness::new(observer);
    for (epoch, packet) in [
        (2, "0000000d 0000000100000004 ffffffff ffffffff"),
        (3, "0000000e 0000000100000003 ffffffff ffffffff"),
    ] {
        let conn = led_into(&mut harness, epoch);
        harness.give(conn, packet);
        if epoch == 2 {
            let entry = txn(0x1_0000_0004, 5, &[0; 8]);
            harness.give(conn, &proposal(&entry));
            harness.give(conn, &commit(entry.zxid));
            harness.give(conn, &newleader(0x2_0000_0000));
            assert_eq!(harness.applied(), [0x1_0000_0004]);
            harness.input(Input::Closed { conn });
        } else {
            assert!(harness.closed(conn));
        }
    }
    let promises = [DiskOp::AcceptedEpoch(2), DiskOp::AcceptedEpoch(3)];
    assert_eq!(harness.disk(), promises);
}

/// The leader already counts its acknowledgements for the proposed configuration.
#[test]
fn observer_without_log_persists_state_when_proposed_as_voter() {
    let mut observer = boot(1, 3, &[(0x1_0000_0001, 0x1_0000_0003)]);
    without_log(&mut observer.params);
    let voter = observer.config.clone();
    let role = ("21121:participant", "21121:observer");
    observer.config = voter.replacen(role.0, role.1, 1);
    let version = voter.rfind("version=").expect("it has one");
    let voter = format!("{}version=100000004", &voter[..version]);
    let mut harness = Harness::new(observer);
    let entry = txn(0x1_0000_0004, 5, &[0; 8]);
    let newleader = |epoch: i64| {
        let (length, list) = (voter.len(), hex(voter.as_bytes()));
        format!("0000000a{:016x}{length:08x}{list}ffffffff", epoch << 32)
    };
    let mut before = 0;
    for epoch in [2, 3] {
        let conn = led_into(&mut harness, epoch);
        harness.take(conn);
        let diff = entry.zxid + epoch - 2;
        harness.give(conn, &format!("0000000d {diff:016x} ffffffff ffffffff"));
        let sent = txn(diff, 5, &[0; 8]);
        harness.give(conn, &proposal(&sent));
        harness.give(conn, &commit(sent.zxid));
        harness.give(conn, &newleader(epoch));
        let ops = harness.disk().split_off(before);
        before += ops.len();
        let at = |op: &DiskOp| ops.iter().position(|one| one == op);
        if epoch == 2 {
            assert_eq!(harness.take(conn), "", "nothing is acknowledged");
            assert!(harness.closed(conn));
            let kept = at(&DiskOp::Keep { zxid: entry.zxid }).expect("it is kept");
            assert_eq!(ops[kept + 1], DiskOp::CurrentEpoch(1));
        } else {
            let logged = at(&DiskOp::Append(sent.clone())).expect("it is logged");
            assert!(at(&DiskOp::CurrentEpoch(3)).is_some_and(|epoch| epoch > logged));
            assert_eq!(harness.take(conn), ack(0x3_0000_0000));
        }
    }
    assert_eq!(harness.applied(), [0x1_0000_0004, 0x1_0000_0005]);
}

#[test]
fn an_observer_without_a_log_writes_its_state_before_it_votes() {
    let mut world = World::empty();
    let members: Vec<String> = (1..=4)
        .map(|sid| match sid {
            4 => member(4).replace(":participant", ":observer"),
            _ => member(sid),
        })
        .collect();
    for sid in 1..=4 {
        let mut params = PeerSettings::of(sid);
        without_log(&mut params);
        world.add(params, members.join("\n") + "\nversion=0");
    }
    world.start_all();
    let leader = world.settle(10_000);
    for _ in 0..5 {
        world.propose(leader);
    }
    world.deliver();
    world.crash(leader);
    let second = world.settle(10_000);
    world.start(leader);
    let leader = world.settle(10_000);
    assert_eq!(leader, second);
    assert!(world.servers[&4].disk.log.is_empty());
    let joining = member(4);
    // Its state must be durable before any server relies on it.
    world.servers.get_mut(&4).unwrap().hold = true;
    let zxid = reconfig(&mut world, leader, &request(Some(&joining), None));
    world.deliver();
    let server = &world.servers[&4];
    let ops: Vec<&DiskOp> = server.held.iter().map(|held| &held.1).collect();
    let keep = DiskOp::Keep { zxid };
    let at = ops.iter().position(|op| **op == keep).expect("it is kept");
    assert_eq!(*ops[at + 1], DiskOp::CurrentEpoch(2));
    assert_eq!(server.role, Role::Looking);
    world.pass(1000);
    assert_eq!(world.servers[&4].role, Role::Looking, "it does not vote");
    world.release_all(4);
    world.settle(10_000);
    let disk = &world.servers[&4].disk;
    assert_eq!(
        (disk.base.len(), disk.base_zxid, disk.current),
        (6, zxid, 2)
    );
    // Its vote counts: with one other server down, three of four continue.
    let gone = (1..=3).find(|&sid| sid != leader).unwrap();
    world.crash(gone);
    let leader = world.settle(10_000);
    world.propose(leader);
    world.deliver();
    assert_eq!(world.servers[&4].disk.log.len(), 1);
    world.crash(4);
    world.start(4);
    world.settle(10_000);
    assert_eq!(world.servers[&4].state.len(), 7);
}
