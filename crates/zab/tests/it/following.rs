//! Checks a follower's packets byte for byte against those of 3.9.5.

use std::sync::Arc;
use zooid_proto::records::Id;
use zooid_zab::{ConnId, DiskOp, Effect, Input, LearnerRequest, Role};

use crate::harness::{
    Harness, SIGNATURE, UPTODATE, ack, bare, boot, commit, hex, newleader, proposal, unhex,
};
use crate::world::{self, txn};

#[test]
fn follower_packets_in_an_empty_ensemble() {
    let (mut harness, conn) = Harness::follow(boot(1, 3, &[]));
    assert_eq!(
        harness.take(conn),
        bare(
            "0000000b 0000000000000000 00000014 0000000000000001 00010000 0000000000000000 ffffffff"
        )
    );
    harness.give(conn, "00000011 0000000100000000 00000004 00010000 ffffffff");
    assert_eq!(
        harness.take(conn),
        bare("00000012 0000000000000000 00000004 00000000 ffffffff")
    );
    harness.give(conn, "0000000d 0000000000000000 ffffffff ffffffff");
    harness.give(conn, &newleader(0x1_0000_0000));
    assert_eq!(harness.take(conn), ack(0x1_0000_0000));
    harness.give(conn, UPTODATE);
    assert_eq!(harness.take(conn), ack(0x1_0000_0000));
    harness.give(conn, "00000005 0000000100000000 ffffffff ffffffff");
    assert_eq!(
        harness.take(conn),
        bare("00000005 0000000100000000 00000000 ffffffff")
    );
    assert!(matches!(
        harness.role(),
        Role::Following {
            leader: 2,
            epoch: 1,
            serving: true
        }
    ));
    assert_eq!(
        harness.disk(),
        [DiskOp::AcceptedEpoch(1), DiskOp::CurrentEpoch(1)]
    );
}

#[test]
fn follower_does_not_promise_an_epoch_twice() {
    let mut boot = boot(1, 3, &[(0x2_0000_0001, 0x2_0000_0003)]);
    boot.current_epoch = 2;
    let (mut harness, conn) = Harness::follow(boot);
    harness.take(conn);
    harness.give(conn, "00000011 0000000200000000 00000004 00010000 ffffffff");
    assert_eq!(
        harness.take(conn),
        bare("00000012 0000000200000003 00000004 ffffffff ffffffff")
    );
}

#[test]
fn follower_synchronises_by_diff() {
    // The disk is slow, so each acknowledgement has to wait for it.
    let (mut harness, conn) = Harness::follow(boot(1, 3, &[(0x1_0000_0001, 0x1_0000_0009)]));
    harness.hold = true;
    harness.take(conn);
    harness.give(conn, "00000011 0000000300000000 00000004 00010000 ffffffff");
    assert_eq!(harness.take(conn), "", "a promise waits for the disk");
    harness.release();
    assert_eq!(
        harness.take(conn),
        bare("00000012 0000000100000009 00000004 00000001 ffffffff")
    );
    harness.give(conn, "0000000d 0000000200000004 ffffffff ffffffff");
    harness.give(
        conn,
        "00000002 0000000200000001 00000030
         0300001d887b0000 00000000 0000000200000001 000001a1fc6fabf0 fffffff6
         00004e20  00000002 00000000b5ffde3e  ffffffff
         00000004 0000000200000001 ffffffff ffffffff",
    );
    harness.give(
        conn,
        "00000002 0000000200000002 00000058
         0300001d887b0000 00000001 0000000200000002 000001a1fc6fac2f 00000001
         00000003 2f7431  00000001 31  00000001 0000001f 00000005 776f726c64
         00000006 616e796f6e65  00 00000003
         00000002 0000000147dcf0ee ffffffff
         00000004 0000000200000002 ffffffff ffffffff",
    );
    harness.give(conn, &newleader(0x3_0000_0000));
    // ZOOKEEPER-4643, 4646, 4785: first the history, then the epoch, then the ACK.
    assert_eq!(
        harness.take(conn),
        "",
        "ACK of NEWLEADER waits for the disk"
    );
    let ops: Vec<String> = harness.disk().iter().map(|op| format!("{op:?}")).collect();
    assert!(ops[1].starts_with("Append") && ops[2].starts_with("Append"));
    assert_eq!(ops[3], "CurrentEpoch(3)");
    assert_eq!(ops.len(), 4);
    harness.release();
    assert_eq!(harness.take(conn), ack(0x3_0000_0000));
    harness.give(conn, UPTODATE);
    assert_eq!(harness.take(conn), ack(0x3_0000_0000));
    assert_eq!(harness.applied(), [0x2_0000_0001, 0x2_0000_0002]);
}

#[test]
fn follower_synchronises_by_trunc() {
    let (mut harness, conn) = Harness::follow(boot(1, 3, &[(0x3_0000_0001, 0x3_0000_0005)]));
    harness.take(conn);
    harness.give(conn, "00000011 0000000400000000 00000004 00010000 ffffffff");
    assert_eq!(
        harness.take(conn),
        bare("00000012 0000000300000005 00000004 00000003 ffffffff")
    );
    harness.hold = true;
    harness.give(conn, "0000000e 0000000300000003 ffffffff ffffffff");
    harness.give(conn, &newleader(0x4_0000_0000));
    assert_eq!(harness.disk().len(), 2, "nothing overtakes the cut");
    harness.hold = false;
    harness.release();
    assert_eq!(harness.take(conn), ack(0x4_0000_0000));
    assert_eq!(harness.peer.status().last_proposed, 0x3_0000_0003);
}

/// The snapshot stream of an empty database, as it follows SNAP.
pub(crate) fn empty_state() -> String {
    let zeros = "00".repeat(60);
    let config = world::config(3, 0, 0);
    bare(&format!(
        "00000000
         00000001 0000000000000001 00000001 00000001 00000005 776f726c64 00000006 616e796f6e65
         00000000 00000000 ffffffffffffffff {zeros}
         0000000a 2f7a6f6f6b6565706572 00000000 ffffffffffffffff {zeros}
         00000011 2f7a6f6f6b65657065722f636f6e666967 {:08x} {} 0000000000000001
         0000000000000000 0000000000000000 0000000000000000 000001a1fc6cc8b2
         ffffffff 00000000 ffffffff 0000000000000000 0000000000000000
         00000010 2f7a6f6f6b65657065722f71756f7461 00000000 ffffffffffffffff {zeros}
         00000001 2f",
        config.len(),
        hex(config.as_bytes())
    ))
}

#[test]
fn follower_receives_snapshot_in_any_chunking() {
    for cut in [1, 2, 7, 100, 546, 100_000] {
        let (mut harness, conn) = Harness::follow(boot(1, 3, &[]));
        harness.give(conn, "00000011 0000000200000000 00000004 00010000 ffffffff");
        harness.take(conn);
        let stream = format!(
            "0000000f0000000100000000ffffffffffffffff{}{SIGNATURE}{}",
            empty_state(),
            newleader(0x2_0000_0000)
        );
        for part in unhex(&stream).chunks(cut) {
            harness.input(Input::Received { conn, bytes: part });
        }
        let passed: Vec<u8> = harness
            .done
            .iter()
            .filter_map(|effect| match effect {
                Effect::SnapshotBytes(bytes) => Some(bytes.clone()),
                _ => None,
            })
            .flatten()
            .collect();
        let whole = empty_state() + SIGNATURE;
        assert_eq!(hex(&passed), whole, "in parts of {cut}");
        assert_eq!(harness.take(conn), ack(0x2_0000_0000));
        assert_eq!(
            harness.disk(),
            [
                DiskOp::AcceptedEpoch(2),
                DiskOp::InstallSnapshot {
                    zxid: 0x1_0000_0000
                },
                DiskOp::CurrentEpoch(2)
            ]
        );
    }
}

#[test]
fn snapshot_with_wrong_signature_is_rejected() {
    let (mut harness, conn) = Harness::follow(boot(1, 3, &[]));
    harness.give(conn, "00000011 0000000200000000 00000004 00010000 ffffffff");
    let state = empty_state();
    harness.give(
        conn,
        &format!("0000000f0000000100000000ffffffffffffffff{state}"),
    );
    harness.give(conn, "0000000a42656e57617348656666");
    assert!(harness.done.contains(&Effect::SnapshotAbort));
    assert!(harness.closed(conn));
    assert!(
        !harness
            .disk()
            .iter()
            .any(|op| matches!(op, DiskOp::InstallSnapshot { .. }))
    );
}

#[test]
fn interrupted_snapshot_is_discarded() {
    // ZOOKEEPER-3642
    let (mut harness, conn) = Harness::follow(boot(1, 3, &[(0x1_0000_0001, 0x1_0000_0002)]));
    harness.give(conn, "00000011 0000000200000000 00000004 00010000 ffffffff");
    let state = empty_state();
    harness.give(
        conn,
        &format!("0000000f0000000100000009ffffffffffffffff{}", &state[..400]),
    );
    harness.input(Input::Closed { conn });
    assert!(harness.done.contains(&Effect::SnapshotAbort));
    assert_eq!(harness.role(), Role::Looking);
    assert_eq!(harness.peer.status().last_zxid, 0x1_0000_0002);
}

#[test]
fn follower_packets_during_broadcast() {
    let (mut harness, conn) = live_follower();
    harness.input(Input::Forward(LearnerRequest {
        session: 0x0100_001b_5789_0000,
        cxid: 0,
        op: -10,
        body: 10_000i32.to_be_bytes().to_vec(),
        identities: Arc::default(),
    }));
    assert_eq!(
        harness.take(conn),
        bare(
            "00000001 ffffffffffffffff 00000014 0100001b57890000 00000000 fffffff6 00002710 ffffffff"
        )
    );
    harness.hold = true;
    harness.give(
        conn,
        "00000002 0000000100000001 00000030
         0100001b57890000 00000000 0000000100000001 000001a1fc6d641b fffffff6 00002710
         00000002 0000000051c6d660 ffffffff",
    );
    assert_eq!(harness.take(conn), "", "ACK waits for the disk");
    harness.give(conn, &commit(0x1_0000_0001));
    assert_eq!(harness.applied(), [0x1_0000_0001], "COMMIT does not");
    harness.hold = false;
    harness.release();
    assert_eq!(harness.take(conn), ack(0x1_0000_0001));
    let client = || {
        Arc::new([Id {
            scheme: Some("ip".into()),
            id: Some("127.0.0.1".into()),
        }])
    };
    harness.input(Input::Forward(LearnerRequest {
        session: 0x0100_001b_5789_0000,
        cxid: 1,
        op: 1,
        body: unhex(
            "00000002 2f61 00000005 68656c6c6f 00000001 0000001f 00000005 776f726c64
             00000006 616e796f6e65 00000000",
        ),
        identities: client(),
    }));
    assert_eq!(
        harness.take(conn),
        bare(
            "00000001 ffffffffffffffff 0000003e 0100001b57890000 00000001 00000001
             00000002 2f61 00000005 68656c6c6f 00000001 0000001f 00000005 776f726c64
             00000006 616e796f6e65 00000000
             00000001 00000002 6970 00000009 3132372e302e302e31"
        )
    );
    harness.input(Input::Forward(LearnerRequest {
        session: 0x0100_001b_5789_0000,
        cxid: 2,
        op: 9,
        body: unhex("00000002 2f61"),
        identities: client(),
    }));
    assert_eq!(
        harness.take(conn),
        bare(
            "00000001 ffffffffffffffff 00000016 0100001b57890000 00000002 00000009
             00000002 2f61 00000001 00000002 6970 00000009 3132372e302e302e31"
        )
    );
    assert_eq!(harness.peer.status().pending_syncs, 1);
    harness.give(conn, "00000007 0000000000000000 ffffffff ffffffff");
    harness.give(conn, "00000007 0000000000000000 ffffffff ffffffff");
    let synced = harness
        .done
        .iter()
        .filter(|effect| **effect == Effect::Synced);
    assert_eq!(synced.count(), 1, "an answer to nothing is none");
    for session in [0x0100_001b_5789_0000, 0x0200_001b_57a0_0000] {
        let timeout_ms = 10_000;
        harness.input(Input::Touch {
            session,
            timeout_ms,
        });
    }
    harness.give(conn, "00000005 0000000100000006 ffffffff ffffffff");
    assert_eq!(
        harness.take(conn),
        bare(
            "00000005 0000000100000006 00000018 0100001b57890000 00002710
             0200001b57a00000 00002710 ffffffff"
        )
    );
    harness.input(Input::AskRevalidation {
        session: 0x0100_001b_5789_0000,
        timeout_ms: 10_000,
    });
    assert_eq!(
        harness.take(conn),
        bare("00000006 ffffffffffffffff 0000000c 0100001b57890000 00002710 ffffffff")
    );
    harness.give(
        conn,
        "00000006 ffffffffffffffff 00000009 0100001b57890000 01 ffffffff",
    );
    assert!(harness.done.contains(&Effect::RevalidationDone {
        session: 0x0100_001b_5789_0000,
        valid: true
    }));
}

fn live_follower() -> (Harness, ConnId) {
    let (mut harness, conn) = Harness::follow(boot(1, 3, &[]));
    harness.give(conn, "00000011 0000000100000000 00000004 00010000 ffffffff");
    harness.give(conn, "0000000d 0000000000000000 ffffffff ffffffff");
    harness.give(conn, &newleader(0x1_0000_0000));
    harness.give(conn, UPTODATE);
    harness.take(conn);
    (harness, conn)
}

#[test]
fn proposals_between_newleader_and_uptodate() {
    // ZOOKEEPER-4394, 4685
    let (mut harness, conn) = Harness::follow(boot(1, 3, &[]));
    harness.give(conn, "00000011 0000000100000000 00000004 00010000 ffffffff");
    harness.take(conn);
    harness.hold = true;
    harness.give(conn, "0000000d 0000000000000000 ffffffff ffffffff");
    harness.give(conn, &newleader(0x1_0000_0000));
    let (one, two) = (txn(0x1_0000_0001, 5, &[1]), txn(0x1_0000_0002, 5, &[2]));
    harness.give(
        conn,
        &(proposal(&one) + &proposal(&two) + &commit(one.zxid)),
    );
    assert_eq!(harness.take(conn), "");
    harness.hold = false;
    harness.release();
    harness.give(conn, UPTODATE);
    let newleader = ack(0x1_0000_0000);
    let acks = [newleader.clone(), ack(one.zxid), ack(two.zxid), newleader].concat();
    assert_eq!(harness.take(conn), acks);
    assert_eq!(harness.applied(), [one.zxid]);
    harness.give(conn, &commit(two.zxid));
    assert_eq!(harness.applied(), [one.zxid, two.zxid]);
}

#[test]
fn gap_in_proposals_is_not_logged() {
    // The follower validates the leader's DIFF.
    for bad in [0x1_0000_0004, 0x2_0000_0002, 0x1_0000_0002] {
        let (mut harness, conn) = Harness::follow(boot(1, 3, &[(0x1_0000_0001, 0x1_0000_0002)]));
        harness.give(conn, "00000011 0000000300000000 00000004 00010000 ffffffff");
        harness.give(conn, "0000000d 0000000200000004 ffffffff ffffffff");
        harness.give(conn, &proposal(&txn(bad, 5, &[1])));
        assert_eq!(harness.disk(), [DiskOp::AcceptedEpoch(3)]);
        assert!(harness.closed(conn), "after 0x{bad:x}");
    }
}

#[test]
fn trunc_to_unknown_zxid_is_rejected() {
    for bad in [0i64, -1, 0x1_0000_0001, 0x2_0000_0003, 0x4_0000_0001] {
        let (mut harness, conn) = Harness::follow(boot(1, 3, &[(0x3_0000_0002, 0x3_0000_0005)]));
        harness.give(conn, "00000011 0000000500000000 00000004 00010000 ffffffff");
        harness.give(conn, &format!("0000000e{bad:016x}ffffffffffffffff"));
        assert_eq!(harness.disk(), [DiskOp::AcceptedEpoch(5)], "0x{bad:x}");
        assert!(harness.closed(conn));
    }
}

#[test]
fn out_of_order_commit_is_fatal() {
    let (mut harness, conn) = live_follower();
    harness.give(conn, &commit(0x1_0000_0007));
    assert!(matches!(
        harness.role(),
        Role::Following { serving: true, .. }
    ));
    harness.give(conn, &proposal(&txn(0x1_0000_0001, 5, &[])));
    harness.give(conn, &commit(0x1_0000_0002));
    assert!(matches!(
        harness.done.last(),
        Some(Effect::Role(Role::Looking))
    ));
    assert!(
        harness
            .done
            .iter()
            .any(|effect| matches!(effect, Effect::Fatal(_)))
    );
    assert_eq!(harness.applied(), [] as [i64; 0]);
    assert_eq!(harness.peer.poll_timeout(), None);
}

#[test]
fn server_that_lost_its_data_votes_with_zxid_minus_one() {
    // TRUNC reaches back before the oldest data, so nothing remains. The server's vote must not
    // vouch for data that it acknowledged and no longer has.
    let (mut harness, conn) = Harness::follow(boot(1, 3, &[(0x3_0000_0001, 0x3_0000_0005)]));
    harness.give(conn, "00000011 0000000400000000 00000004 00010000 ffffffff");
    harness.hold = true;
    harness.give(conn, "0000000e 0000000300000003 ffffffff ffffffff");
    let token = harness.held.pop().expect("the cut is asked for");
    let before = harness.done.len();
    harness.input(Input::CannotTruncate { token });
    assert_eq!(harness.role(), Role::Looking);
    assert_eq!(harness.peer.status().last_zxid, 0);
    let votes: Vec<String> = harness.done[before..]
        .iter()
        .filter_map(|effect| match effect {
            Effect::Send { conn, bytes } if harness.election.contains(conn) => Some(hex(bytes)),
            _ => None,
        })
        .collect();
    // LOOKING, for itself, with zxid -1.
    let lost = "000000000000000000000001ffffffffffffffff";
    assert!(
        !votes.is_empty() && votes.iter().all(|vote| vote.contains(lost)),
        "{votes:?}"
    );
}

#[test]
fn failed_leader_is_not_retried() {
    for ended in [false, true] {
        let mut harness = Harness::new(boot(1, 3, &[]));
        harness.vote(2, 1, 2, 2, 0, 0);
        harness.vote(3, 2, 1, 2, 0, 0);
        harness.pass(300);
        let conn = *harness.quorum.last().expect("it dials its leader");
        if ended {
            harness.input(Input::Closed {
                conn: ConnId::accepted(1),
            });
        }
        harness.input(Input::Closed { conn });
        let expected = if ended { 1 } else { 2 };
        harness.pass(50);
        let dials = harness.quorum.len();
        assert_eq!(
            dials,
            expected,
            "refused, and its votes {}",
            if ended { "gone" } else { "there" }
        );
        assert_eq!(harness.role() == Role::Looking, ended);
    }
}

/// A successful role resets the backoff, so earlier failures do not delay an election months later.
#[test]
fn old_failures_do_not_delay_an_election() {
    let (mut harness, mut conn) = Harness::follow(boot(1, 3, &[]));
    for _ in 0..4 {
        harness.give(conn, UPTODATE);
        assert_eq!(harness.role(), Role::Looking, "UPTODATE at the wrong time");
        harness.pass(1_000);
        harness.vote(2, 1, 2, 2, 0, 0);
        harness.vote(3, 2, 1, 2, 0, 0);
        conn = *harness.quorum.last().expect("it dials its leader");
        harness.input(Input::Dialed { conn });
    }
    harness.give(conn, "00000011 0000000100000000 00000004 00010000 ffffffff");
    harness.give(conn, "0000000d 0000000000000000 ffffffff ffffffff");
    harness.give(conn, &newleader(0x1_0000_0000));
    harness.give(conn, UPTODATE);
    assert!(matches!(
        harness.role(),
        Role::Following { serving: true, .. }
    ));
    let before = harness.done.len();
    harness.input(Input::Closed { conn });
    assert!(harness.votes_sent(before) > 0);
}
