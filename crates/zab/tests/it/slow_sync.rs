//! Checks that a synchronisation times out only without progress. `initLimit` is 20 s, `syncLimit` 10 s.

use zooid_zab::{ConnId, Input, Role};

use crate::following::empty_state;
use crate::harness::{Harness, SIGNATURE, UPTODATE, ack, boot, newleader, unhex};
use crate::world::txn;

const LOG: [(i64, i64); 1] = [(0x1_0000_0005, 0x1_0000_0009)];
const NEWLEADER: i64 = 0x2_0000_0000;

/// Reports that `conn` takes one byte per second. The synchronisation's data ends at byte `end`.
fn trickle(harness: &mut Harness, conn: ConnId, bytes: std::ops::Range<u64>, end: Option<u64>) {
    for sent in bytes {
        let unsent = end.map(|end| end.saturating_sub(sent));
        harness.peer.record_output(conn, sent, unsent, harness.now);
        harness.pass(1000);
    }
}

fn is_established(harness: &Harness) -> bool {
    matches!(harness.role(), Role::Leading { serving: true, .. })
}

#[test]
fn leader_waits_for_a_silent_follower_that_its_quorum_needs() {
    let mut harness = Harness::lead(boot(3, 3, &LOG));
    let conn = harness.join(1, 1, 1, 1, 0x1_0000_0003);
    trickle(&mut harness, conn, 0..60, None);
    trickle(&mut harness, conn, 60..120, Some(120));
    harness.give(conn, &ack(NEWLEADER));
    harness.pass(3000);
    assert!(is_established(&harness) && !harness.closed(conn));
}

#[test]
fn bytes_after_the_history_are_no_progress() {
    let mut harness = Harness::lead(boot(3, 3, &LOG));
    let conn = harness.join(1, 1, 1, 1, 0x1_0000_0003);
    trickle(&mut harness, conn, 0..49, Some(30));
    assert!(!harness.closed(conn));
    trickle(&mut harness, conn, 49..53, Some(30));
    assert!(harness.closed(conn));
}

#[test]
fn follower_may_receive_the_writes_of_its_transfer_slowly() {
    let mut harness = Harness::lead(boot(3, 3, &LOG));
    let other = harness.join(2, 2, 1, 1, 0x1_0000_0009);
    harness.give(other, &ack(NEWLEADER));
    let conn = harness.join(1, 1, 1, 1, 0x1_0000_0003);
    // The established leader now needs the learner.
    harness.input(Input::Closed { conn: other });
    harness.input(Input::Propose(txn(NEWLEADER + 1, 5, &[0; 8])));
    trickle(&mut harness, conn, 0..60, Some(60));
    harness.give(conn, &ack(NEWLEADER));
    trickle(&mut harness, conn, 60..120, Some(120));
    assert!(is_established(&harness) && !harness.closed(conn));
    // After its reply to UPTODATE, only acknowledgements count.
    harness.give(conn, &ack(NEWLEADER));
    trickle(&mut harness, conn, 120..132, None);
    assert!(harness.closed(conn));
}

#[test]
fn ready_follower_is_pinged_while_another_reports_progress() {
    let mut harness = Harness::lead_of_five();
    let (ready, slow) = (harness.join(1, 1, 0, 0, 0), harness.join(2, 2, 0, 0, 0));
    harness.give(ready, &ack(0x1_0000_0000));
    for _ in 0..12 {
        harness.take(ready);
        harness.pass(5000);
        harness.give(slow, &ack(0));
        assert!(harness.take(ready).starts_with("00000005"), "PING");
        assert!(!is_established(&harness), "progress is no acknowledgement");
    }
    harness.give(slow, &ack(0x1_0000_0000));
    assert_eq!(harness.take(ready), UPTODATE);
    harness.pass(3000);
    assert!(is_established(&harness));
}

#[test]
fn learner_reports_progress_only_to_zooid() {
    for (version, report) in [("00010000", String::new()), ("00010001", ack(0))] {
        let (mut harness, conn) = Harness::follow(boot(1, 3, &[]));
        let leader_info = format!("00000011 0000000200000000 00000004 {version} ffffffff");
        harness.give(conn, &leader_info);
        harness.take(conn);
        harness.hold = true;
        harness.give(conn, "0000000f 0000000100000000 ffffffff ffffffff");
        let stream = unhex(&(empty_state() + SIGNATURE));
        for bytes in stream.chunks(100) {
            harness.pass(5000);
            harness.input(Input::Received { conn, bytes });
            assert_eq!(harness.take(conn), report);
        }
        harness.pass(5000);
        harness.give(conn, &newleader(NEWLEADER));
        assert_eq!(harness.take(conn), "", "the disk may hang");
        assert!(harness.peer.is_sync_awaiting_disk());
        for expected in [&report, ""] {
            harness.peer.record_disk_progress(harness.now);
            harness.effects();
            assert_eq!(harness.take(conn), expected);
        }
    }
}

#[test]
fn abandoned_installation_keeps_the_history() {
    let (mut harness, conn) = Harness::follow(boot(1, 3, &LOG));
    harness.give(conn, "00000011 0000000200000000 00000004 00010000 ffffffff");
    harness.hold = true;
    let snap = "0000000f 0000000200000007 ffffffff ffffffff";
    let stream = [snap, &empty_state(), SIGNATURE, &newleader(NEWLEADER)];
    harness.give(conn, &stream.concat());
    harness.take(conn);
    harness.peer.abandon_install(harness.held[0]);
    harness.release();
    assert_eq!(harness.take(conn), "");
    let status = harness.peer.status();
    assert_eq!((status.role, status.last_zxid), (Role::Looking, LOG[0].1));
}
