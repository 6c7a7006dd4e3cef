//! Checks a leader's packets byte for byte against those of 3.9.5.

use std::sync::Arc;
use zooid_zab::{ConnId, Effect, Input, LearnerRequest, Port, Proposal, ReconfigRequest, Role};

use crate::harness::{
    Harness, UPTODATE, ack, bare, boot, commit, newleader, notification, proposal, unhex,
};
use crate::world::{self, txn};

#[test]
fn leader_packets_in_an_empty_ensemble() {
    // The disk is slow, so each step has to wait for it.
    let mut harness = Harness::lead(boot(3, 3, &[]));
    harness.hold = true;
    let conn = harness.accept(1);
    harness.give(
        conn,
        "0000000b 0000000000000000 00000014 0000000000000001 00010000 0000000000000000 ffffffff",
    );
    assert_eq!(harness.take(conn), "", "LEADERINFO waits for the disk");
    harness.release();
    assert_eq!(
        harness.take(conn),
        bare("00000011 0000000100000000 00000004 00010000 ffffffff")
    );
    harness.give(conn, "00000012 0000000000000000 00000004 00000000 ffffffff");
    let expected = bare("0000000d 0000000000000000 ffffffff ffffffff") + &newleader(0x1_0000_0000);
    assert_eq!(harness.take(conn), expected);
    harness.give(conn, &ack(0x1_0000_0000));
    assert_eq!(
        harness.take(conn),
        "",
        "UPTODATE waits for the leader's own word"
    );
    assert!(matches!(
        harness.role(),
        Role::Leading { serving: false, .. }
    ));
    harness.hold = false;
    harness.release();
    assert_eq!(harness.take(conn), UPTODATE);
    harness.give(conn, &ack(0x1_0000_0000));
    assert!(matches!(
        harness.role(),
        Role::Leading {
            epoch: 1,
            serving: true
        }
    ));
    harness.pass(1000);
    assert_eq!(
        harness.take(conn),
        bare("00000005 0000000100000000 ffffffff ffffffff")
    );
    // Broadcast.
    harness.give(
        conn,
        "00000001 ffffffffffffffff 00000014 0100001b57890000 00000000 fffffff6 00002710 ffffffff",
    );
    let wanted = Effect::Request {
        conn,
        request: LearnerRequest {
            session: 0x0100_001b_5789_0000,
            cxid: 0,
            op: -10,
            body: vec![0, 0, 0x27, 0x10],
            identities: Arc::default(),
        },
    };
    assert_eq!(harness.done.last(), Some(&wanted));
    let bytes = unhex(
        "0100001b57890000 00000000 0000000100000001 000001a1fc6d641b fffffff6 00002710
         00000002 0000000051c6d660",
    );
    harness.hold = true;
    let one = Proposal {
        zxid: 0x1_0000_0001,
        bytes: bytes.into(),
    };
    harness.input(Input::Propose(one.clone()));
    assert_eq!(harness.take(conn), proposal(&one));
    harness.input(Input::LearnerSync { conn });
    harness.give(conn, &ack(one.zxid));
    assert_eq!(harness.take(conn), "", "one of three is not a quorum");
    harness.hold = false;
    harness.release();
    let sync = bare("00000007 0000000000000000 ffffffff ffffffff");
    assert_eq!(harness.take(conn), commit(one.zxid) + &sync);
    harness.input(Input::LearnerSync { conn });
    assert_eq!(harness.take(conn), sync);
    harness.give(
        conn,
        "00000005 0000000100000006 00000018 0100001b57890000 00002710
         0200001b57a00000 00002710 ffffffff",
    );
    let touched = harness
        .done
        .iter()
        .filter(|effect| matches!(effect, Effect::Touched { .. }));
    assert_eq!(touched.count(), 2);
    harness.give(
        conn,
        "00000006 ffffffffffffffff 0000000c 0100001b57890000 00002710 ffffffff",
    );
    let session = 0x0100_001b_5789_0000;
    let timeout_ms = 10_000;
    assert_eq!(
        harness.done.last(),
        Some(&Effect::Revalidate {
            conn,
            session,
            timeout_ms
        })
    );
    let valid = true;
    harness.input(Input::Revalidated {
        conn,
        session,
        valid,
    });
    assert_eq!(
        harness.take(conn),
        bare("00000006 ffffffffffffffff 00000009 0100001b57890000 01 ffffffff")
    );
}

#[test]
fn only_a_reply_to_a_later_ping_completes_a_barrier() {
    let mut harness = Harness::lead(boot(3, 3, &[]));
    let conn = harness.join(1, 1, 0, 0, 0);
    harness.give(conn, &ack(0x1_0000_0000));
    harness.give(conn, &ack(0x1_0000_0000));
    harness.peer.request_barrier(7);
    harness.effects();
    harness.peer.request_barrier(8);
    for (zxid, completed) in [(0x1_0000_0000_i64, None), (-1, None), (-2, Some(8))] {
        harness.give(conn, &format!("00000005 {zxid:016x} 00000000 ffffffff"));
        assert_eq!(harness.peer.completed_barrier(), completed, "{zxid}");
    }
    assert!(!harness.done.contains(&Effect::Synced));
}

#[test]
fn leader_sends_diff_or_trunc() {
    let log = [
        (0x1_0000_0001, 0x1_0000_0009),
        (0x2_0000_0001, 0x2_0000_0004),
    ];
    let mut harness = Harness::lead(boot(3, 3, &log));
    let conn = harness.join(1, 1, 1, 1, 0x1_0000_0009);
    let mut expected = bare("0000000d 0000000200000004 ffffffff ffffffff");
    for zxid in 0x2_0000_0001..=0x2_0000_0004 {
        expected += &proposal(&txn(zxid, 5, &[0; 8]));
        expected += &commit(zxid);
    }
    expected += &newleader(0x3_0000_0000);
    assert_eq!(harness.take(conn), expected);
    let conn = harness.join(2, 2, 2, 1, 0x2_0000_0006);
    let expected = bare("0000000e 0000000200000004 ffffffff ffffffff") + &newleader(0x3_0000_0000);
    assert_eq!(harness.take(conn), expected);
}

#[test]
fn leader_sends_snapshot_to_a_learner_far_behind() {
    let mut harness = Harness::lead(boot(3, 3, &[(0x1_0000_0005, 0x1_0000_0009)]));
    let conn = harness.join(1, 1, 1, 1, 0x1_0000_0003);
    let begin = bare("0000000f 0000000100000009 ffffffff ffffffff");
    let sent = harness.take(conn);
    assert_eq!(sent, begin.clone() + &newleader(0x2_0000_0000));
    let at = |wanted: &Effect| harness.done.iter().position(|effect| effect == wanted);
    let zxid = 0x1_0000_0009;
    let state = at(&Effect::SendSnapshot { conn, zxid }).expect("the state is sent");
    let packet = Effect::Send {
        conn,
        bytes: unhex(&begin),
    };
    assert!(
        at(&packet).expect("SNAP is sent") < state,
        "SNAP goes before the state"
    );
}

#[test]
fn learner_at_zxid_zero_receives_a_snapshot_unless_the_leader_is_empty() {
    let (diff, snap) = ("0000000d", "0000000f");
    for (log, nodes, expected) in [(&[(1, 3)][..], 4, snap), (&[], 5, snap), (&[], 4, diff)] {
        let mut harness = Harness::lead(boot(3, 3, log));
        harness.input(Input::StateSize { nodes });
        let conn = harness.join(1, 1, 0, 0, 0);
        assert_eq!(&harness.take(conn)[..8], expected, "{log:?}, {nodes} nodes");
    }
}

#[test]
fn leader_rejects_a_learner_with_newer_history() {
    let mut harness = Harness::lead(boot(3, 3, &[(0x1_0000_0001, 0x1_0000_0009)]));
    let conn = harness.join(1, 1, 1, 1, 0x1_0000_000a);
    assert!(harness.closed(conn));
    // A learner that only reports its position is neither counted nor rejected.
    let mut harness = Harness::lead(boot(3, 3, &[(0x1_0000_0001, 0x1_0000_0009)]));
    let conn = harness.accept(7);
    harness.give(
        conn,
        "0000000b 0000000200000000 00000014 0000000000000002 00010000 0000000000000000 ffffffff",
    );
    harness.take(conn);
    harness.give(conn, "00000012 0000000200000003 00000004 ffffffff ffffffff");
    assert!(!harness.closed(conn));
    assert_eq!(harness.take(conn), "");
}

#[test]
fn leader_gives_up_once_too_few_voters_can_accept_its_epoch() {
    let mut harness = Harness::lead(boot(3, 3, &[(0x1_0000_0001, 0x1_0000_0009)]));
    harness.join(1, 1, 1, 1, 0x1_0000_000a);
    let conn = harness.accept(7);
    harness.give(
        conn,
        "0000000b 0000000200000000 00000014 0000000000000002 00010000 0000000000000000 ffffffff",
    );
    assert!(!harness.closed(conn));
    harness.give(conn, "00000012 0000000200000003 00000004 ffffffff ffffffff");
    assert!(harness.closed(conn));
}

#[test]
fn outstanding_proposals_and_their_acks_follow_newleader() {
    // ZOOKEEPER-4394, 4685
    let mut harness = Harness::lead(boot(3, 3, &[]));
    let first = harness.join(1, 1, 0, 0, 0);
    harness.give(first, &ack(0x1_0000_0000));
    harness.take(first);
    let one = txn(0x1_0000_0001, 5, &[1]);
    harness.hold = true;
    harness.input(Input::Propose(one.clone()));
    let second = harness.join(2, 2, 1, 0, 0);
    let expected = bare("0000000d 0000000000000000 ffffffff ffffffff")
        + &newleader(0x1_0000_0000)
        + &proposal(&one);
    assert_eq!(harness.take(second), expected);
    harness.give(second, &ack(one.zxid));
    harness.give(first, &ack(one.zxid));
    assert_eq!(
        harness.applied(),
        [] as [i64; 0],
        "its history is not known to be there"
    );
    harness.give(second, &ack(0x1_0000_0000));
    assert_eq!(harness.applied(), [one.zxid]);
    assert_eq!(
        harness.take(second),
        UPTODATE.to_owned() + &commit(one.zxid)
    );
}

#[test]
fn ack_is_discarded_when_its_proposal_is_truncated() {
    // In an ensemble of five, a follower acknowledges, reconnects and is truncated. Its earlier ACK
    // must not count.
    let mut harness = Harness::lead_of_five();
    let first = harness.join(1, 1, 0, 0, 0);
    let second = harness.join(2, 2, 0, 0, 0);
    for conn in [first, second] {
        harness.give(conn, &ack(0x1_0000_0000));
    }
    let one = txn(0x1_0000_0001, 5, &[1]);
    harness.input(Input::Propose(one.clone()));
    harness.give(first, &ack(one.zxid));
    harness.input(Input::Closed { conn: first });
    let again = harness.join(9, 1, 1, 1, one.zxid);
    assert!(harness.take(again).starts_with("0000000d") || !harness.closed(again));
    harness.give(second, &ack(one.zxid));
    assert_eq!(harness.applied(), [] as [i64; 0]);
    harness.give(again, &ack(0x1_0000_0000));
    harness.give(again, &ack(one.zxid));
    assert_eq!(harness.applied(), [one.zxid]);
}

#[test]
fn invalid_learners_are_rejected() {
    let mut harness = Harness::lead(boot(3, 3, &[]));
    for (n, packet) in [
        // Another protocol, a client, absurd lengths, the leader's own ID, an out-of-order packet,
        // a missing ID, and an epoch without a successor.
        "474554202f20485454502f312e310d0a0d0a",
        "0000000b0000000000000000ffffff00",
        "0000000b00000000000000007fffffff",
        "0000000b 0000000000000000 00000014 0000000000000003 00010000 0000000000000000 ffffffff",
        "00000003 0000000000000000 ffffffff ffffffff",
        "0000000b 0000000000000000 ffffffff ffffffff",
        "0000000b 7fffffff00000000 00000014 0000000000000002 00010000 0000000000000000 ffffffff",
        "0000000b 0000000000000000 00000014 0000000000000002 00000001 0000000000000000 ffffffff",
        "0000000b 0000000000000000 00000014 0000000000000002 00010000 0000000000000009 ffffffff",
    ]
    .into_iter()
    .enumerate()
    {
        let conn = harness.accept(100 + n as u64);
        harness.give(conn, packet);
        assert!(harness.closed(conn), "{packet}");
    }
    let silent = harness.accept(200);
    harness.pass(19_000);
    let own = harness.accept(201);
    harness.give(own, "");
    harness.pass(2_500);
    assert!(harness.closed(silent) || harness.role() == Role::Looking);
}

#[test]
fn duplicate_server_id_does_not_displace_an_active_learner() {
    let mut harness = Harness::lead(boot(3, 3, &[]));
    let first = harness.join(1, 1, 0, 0, 0);
    harness.give(first, &ack(0x1_0000_0000));
    harness.take(first);
    let twin = harness.accept(2);
    harness.give(
        twin,
        "0000000b 0000000000000000 00000014 0000000000000001 00010000 0000000000000000 ffffffff",
    );
    assert_eq!(harness.take(twin), "", "the first is alive");
    assert!(!harness.closed(first));
    harness.input(Input::Closed { conn: first });
    assert!(
        harness.take(twin).starts_with("00000011"),
        "it is admitted now"
    );
}

#[test]
fn early_learner_is_parked() {
    let mut harness = Harness::new(boot(3, 3, &[]));
    let conn = harness.accept(50);
    harness.give(
        conn,
        "0000000b 0000000000000000 00000014 0000000000000001 00010000 0000000000000000 ffffffff",
    );
    let flood = harness.accept(51);
    harness.give(flood, &"00".repeat(5000));
    assert!(harness.closed(flood) && !harness.closed(conn));
    for conn in harness.election.clone() {
        harness.input(Input::Dialed { conn });
    }
    let votes = harness.election[0];
    let config = world::config(3, 0, 0);
    let mut body = 0i32.to_be_bytes().to_vec();
    for field in [3i64, 0, 1, 0] {
        body.extend_from_slice(&field.to_be_bytes());
    }
    body.extend_from_slice(&2i32.to_be_bytes());
    body.extend_from_slice(&(config.len() as i32).to_be_bytes());
    body.extend_from_slice(config.as_bytes());
    let mut frame = (body.len() as i32).to_be_bytes().to_vec();
    frame.extend_from_slice(&body);
    harness.input(Input::Received {
        conn: votes,
        bytes: &frame,
    });
    harness.pass(300);
    assert_eq!(
        harness.take(conn),
        bare("00000011 0000000100000000 00000004 00010000 ffffffff")
    );
}

#[test]
fn silent_parked_connections_are_evicted_first() {
    let mut harness = Harness::new(boot(3, 3, &[]));
    let member = harness.accept(1000);
    harness.give(member, "0000000b");
    let silent: Vec<ConnId> = (1..=200).map(|n| harness.accept(1000 + n)).collect();
    assert!(!harness.closed(member));
    let kept = silent.iter().filter(|&&conn| !harness.closed(conn)).count();
    assert_eq!(kept, 127);
}

/// Connects server 1 with the given `acceptedEpoch`, then disconnects it.
fn connect_with_epoch(harness: &mut Harness, n: u64, accepted: i64) {
    let conn = harness.accept(n);
    let info = format!(
        "0000000b {:016x} 00000014 0000000000000001 00010000 0000000000000000 ffffffff",
        accepted << 32
    );
    harness.give(conn, &info);
    harness.input(Input::Closed { conn });
}

/// For one minute, a voter with the given `acceptedEpoch` connects to a leader of epoch 1 every
/// `every_ms`. Returns whether the leader still leads, and how many warnings it emitted.
fn after_repeated_connects(accepted: i64, every_ms: u64) -> (bool, usize) {
    let mut harness = Harness::lead_of_five();
    let followers = [(1, 2), (2, 3)].map(|(n, sid)| harness.join(n, sid, 0, 0, 0));
    for conn in followers {
        harness.give(conn, &ack(0x1_0000_0000));
    }
    let begin = harness.now;
    let mut next = 1000;
    while harness.now < begin + 60_000 && matches!(harness.role(), Role::Leading { .. }) {
        if (harness.now - begin).is_multiple_of(every_ms) {
            next += 1;
            connect_with_epoch(&mut harness, next, accepted);
        }
        harness.pass(500);
        for conn in followers {
            harness.give(conn, "00000005 0000000000000000 ffffffff ffffffff");
        }
    }
    let is_warning = |effect: &&Effect| matches!(effect, Effect::Remark { what, .. } if what.contains("promised"));
    let warnings = harness.done.iter().filter(is_warning).count();
    (matches!(harness.role(), Role::Leading { .. }), warnings)
}

#[test]
fn leader_steps_down_only_for_a_persistent_voter_with_plausible_epoch() {
    assert_eq!(after_repeated_connects(7, 2000), (false, 0));
    assert_eq!(
        after_repeated_connects(7, 20_000),
        (true, 0),
        "now and then"
    );
    let last = i64::from(i32::MAX) - 3;
    assert_eq!(
        after_repeated_connects(last, 2000),
        (true, 1),
        "no failed elections explain it"
    );
}

#[test]
fn reconfiguration_is_rejected_when_disabled() {
    let harness = Harness::lead(boot(3, 3, &[]));
    let request = ReconfigRequest {
        version: -1,
        ..ReconfigRequest::default()
    };
    assert_eq!(
        harness.peer.reconfigure(&request, 1),
        Err(zooid_proto::ErrorCode::ReconfigDisabled)
    );
}

#[test]
fn learner_waiting_for_quorum_may_be_silent() {
    let mut harness = Harness::lead_of_five();
    let conn = harness.join(1, 1, 0, 0, 0);
    harness.join(2, 2, 0, 0, 0);
    harness.give(conn, &ack(0x1_0000_0000));
    // The second follower loads its snapshot for longer than `syncLimit`, but within `initLimit`.
    harness.pass(15_000);
    assert!(!harness.closed(conn));
    assert!(matches!(
        harness.role(),
        Role::Leading { serving: false, .. }
    ));
    harness.pass(6_000);
    assert!(harness.closed(conn));
    assert_eq!(harness.role(), Role::Looking);
}

#[test]
fn a_leader_whose_only_follower_dies_before_it_is_established_does_not_wait_for_init_limit() {
    let mut harness = Harness::lead(boot(3, 3, &[]));
    let conn = harness.join(1, 1, 0, 0, 0);
    harness.input(Input::Closed { conn });
    harness.pass(1_500);
    assert!(matches!(
        harness.role(),
        Role::Leading { serving: false, .. }
    ));
    harness.pass(1_000);
    assert_eq!(harness.role(), Role::Looking);
    // The leader keeps waiting if the follower reconnects in time.
    let mut harness = Harness::lead(boot(3, 3, &[]));
    let conn = harness.join(1, 1, 0, 0, 0);
    harness.input(Input::Closed { conn });
    harness.pass(1_500);
    harness.join(4, 1, 0, 0, 0);
    harness.pass(3_000);
    assert!(matches!(
        harness.role(),
        Role::Leading { serving: false, .. }
    ));
}

/// Its voters have found another leader. Java would wait for `initLimit`.
#[test]
fn leader_without_followers_restarts_election() {
    let mut harness = Harness::lead(boot(3, 3, &[]));
    harness.pass(1_800);
    assert!(matches!(
        harness.role(),
        Role::Leading { serving: false, .. }
    ));
    harness.pass(200);
    assert_eq!(harness.role(), Role::Looking);
}

/// Releases before 3.5 send FOLLOWERINFO without a configuration version.
#[test]
fn operators_are_told_of_a_release_that_nobody_has_tried() {
    let told = |info: &str| {
        let mut harness = Harness::lead(boot(3, 3, &[]));
        let learner = harness.accept(1);
        harness.give(learner, info);
        let old = |effect: &&Effect| matches!(effect, Effect::Remark { what, .. } if what.contains("before 3.5"));
        harness.done.iter().filter(old).count()
    };
    assert_eq!(
        told("0000000b 0000000000000000 0000000c 0000000000000001 00010000 ffffffff"),
        1
    );
    assert_eq!(
        told(
            "0000000b 0000000000000000 00000014 0000000000000001 00010000 0000000000000000 ffffffff"
        ),
        0
    );
}

#[test]
fn stopping_leader_does_not_answer_votes() {
    let mut harness = Harness::lead(boot(3, 3, &[]));
    harness.hold = true;
    let learner = harness.accept(1);
    harness.give(
        learner,
        "0000000b 0000000000000000 00000014 0000000000000001 00010000 0000000000000000 ffffffff",
    );
    let since = harness.done.len();
    harness.input(Input::Stop);
    let closed: Vec<_> = harness.done[since..]
        .iter()
        .filter_map(|effect| match effect {
            Effect::Close { conn } => Some(*conn),
            _ => None,
        })
        .collect();
    let at = |conn| closed.iter().position(|&one| one == conn);
    let votes = at(harness.election[0]).expect("the connection for votes is closed");
    assert!(votes < at(learner).expect("that of the learner, too"));
    let late = ConnId::accepted(9);
    harness.input(Input::Accepted {
        conn: late,
        port: Port::Election,
    });
    assert_eq!(harness.done.last(), Some(&Effect::Close { conn: late }));
    assert_eq!(harness.votes_sent(since), 0);
    assert!(
        !harness.done.contains(&Effect::Stopped),
        "the disk has work"
    );
    harness.release();
    assert_eq!(harness.done.last(), Some(&Effect::Stopped));
}

/// Installing a snapshot or truncating may take longer than the shutdown allows.
#[test]
fn hand_over_is_abandoned_on_trunc_or_snap() {
    for (sync, goes) in [
        ("0000000d 0000000100000000 ffffffff ffffffff", false),
        ("0000000e 0000000000000000 ffffffff ffffffff", true),
        ("0000000f 0000000100000000 ffffffff ffffffff", true),
    ] {
        let mut harness = Harness::lead(boot(3, 3, &[]));
        for (n, sid) in [(1, 1), (2, 2)] {
            let conn = harness.join(n, sid, 0, 0, 0);
            harness.give(conn, &ack(0x1_0000_0000));
        }
        assert!(matches!(
            harness.role(),
            Role::Leading { serving: true, .. }
        ));
        harness.input(Input::Stop);
        let conn = harness.election[0];
        let bytes = notification(3, 0, [1, 0x1_0000_0000, 2, 1]);
        harness.input(Input::Received {
            conn,
            bytes: &bytes,
        });
        // Server 2 would be a better candidate and may still vote.
        harness.pass(200);
        assert!(matches!(harness.role(), Role::Following { leader: 1, .. }));
        let conn = *harness.quorum.last().expect("it dials the next leader");
        harness.input(Input::Dialed { conn });
        harness.give(conn, "00000011 0000000200000000 00000004 00010000 ffffffff");
        harness.give(conn, sync);
        assert_eq!(harness.done.contains(&Effect::Stopped), goes, "{sync}");
    }
}

#[test]
fn former_leader_stops_reporting_leading() {
    let mut harness = Harness::lead(boot(3, 3, &[]));
    let conn = harness.election[0];
    let vote = |harness: &mut Harness, round| {
        let since = harness.done.len();
        let frame = notification(3, 0, [1, 0, round, 0]);
        harness.input(Input::Received {
            conn,
            bytes: &frame,
        });
        harness.votes_sent(since)
    };
    assert_eq!(vote(&mut harness, 1), 1, "it leads");
    harness.hold = true;
    let learner = harness.accept(1);
    harness.give(
        learner,
        "0000000b 0000000000000000 00000014 0000000000000001 00010000 0000000000000000 ffffffff",
    );
    // Its supporter has moved to a later round. The leader replies LEADING once more, then steps
    // down.
    vote(&mut harness, 2);
    assert_eq!(harness.role(), Role::Looking);
    assert_eq!(vote(&mut harness, 2), 0, "it leads no more");
    let since = harness.done.len();
    harness.release();
    assert!(harness.votes_sent(since) > 0, "it votes");
}
