//! A leader hands over to a member with a higher priority.

use zooid_zab::{ElectionCause, Input, Sid};

use crate::network::{Network, STALLED};

fn prefer(net: &mut Network, sid: Sid, priority: u32) {
    let peer = net.world.servers.get_mut(&sid).unwrap().peer.as_mut();
    peer.unwrap().set_priority(priority);
}

fn until_leader(net: &mut Network, sid: Sid, ms: u64) -> u64 {
    net.until(ms, |net| net.world.is_settled() && net.leader() == sid)
}

#[test]
fn the_highest_priority_leads_after_half_a_minute() {
    let mut net = Network::new(5, 0);
    let epoch = net.epoch();
    prefer(&mut net, 1, 20);
    prefer(&mut net, 2, 10);
    assert!(until_leader(&mut net, 1, 31_000) >= 30_000);
    assert_eq!(net.cause(5), ElectionCause::Priority);
    assert!(!net.peer(1).is_operators_choice());
    net.pass(60_000);
    assert_eq!((net.leader(), net.epoch()), (1, epoch + 1));
}

#[test]
fn an_equal_priority_or_an_observer_moves_nothing() {
    let mut net = Network::new(3, 1);
    let epoch = net.epoch();
    for (sid, priority) in [(1, 5), (3, 5), (4, 9)] {
        prefer(&mut net, sid, priority);
    }
    net.pass(40_000);
    assert_eq!((net.leader(), net.epoch()), (3, epoch));
}

#[test]
fn a_preferred_member_must_be_healthy_without_interruption() {
    let faults: [fn(&mut Network); 4] = [
        |net| net.set_disk_ms(1, STALLED),
        |net| net.set_disk_ms(1, 400),
        |net| net.cut(1, 2),
        |net| net.pause(1, 3_000),
    ];
    for fault in faults {
        let mut net = Network::new(3, 0);
        prefer(&mut net, 1, 1);
        for _ in 0..3 {
            fault(&mut net);
            net.pass(20_000);
            assert_eq!(net.leader(), 3);
        }
        net.heal();
        net.set_disk_ms(1, 0);
        until_leader(&mut net, 1, 120_000);
    }
}

#[test]
fn an_unsteady_preferred_member_does_not_keep_a_healthy_one_from_leading() {
    for unsteady_priority in [10, 20] {
        let mut net = Network::new(3, 0);
        prefer(&mut net, 1, 10);
        prefer(&mut net, 2, unsteady_priority);
        for _ in 0..2 {
            net.pass(10_000);
            net.pause(2, 2_000);
            net.pass(4_000);
        }
        until_leader(&mut net, 1, 3_000);
    }
}

#[test]
fn members_that_become_healthy_almost_together_cause_one_hand_over() {
    let mut net = Network::new(3, 0);
    let epoch = net.epoch();
    prefer(&mut net, 2, 10);
    net.pass(1_000);
    prefer(&mut net, 1, 20);
    until_leader(&mut net, 1, 31_000);
    assert_eq!(net.epoch(), epoch + 1);
}

#[test]
fn a_manual_transfer_holds_until_the_next_election() {
    let mut net = Network::new(3, 0);
    prefer(&mut net, 3, 1);
    assert_eq!(net.transfer(3, Some(1)), Ok(Some(1)));
    net.pass(60_000);
    assert!(net.leader() == 1 && net.peer(1).is_operators_choice());
    // The hold ends with the role, whichever member leads next.
    net.set_disk_ms(3, 100);
    net.pass(500);
    net.world.input(1, Input::Stop);
    net.until(1000, |net| net.world.leader() == Some(2));
    assert!(!net.peer(1).is_operators_choice() && !net.peer(2).is_operators_choice());
    net.set_disk_ms(3, 0);
    net.until(35_000, |net| net.world.leader() == Some(3));
}

#[test]
fn a_member_that_fails_whenever_it_leads_causes_few_elections() {
    let mut net = Network::new(3, 0);
    net.write_interval_ms = 1000;
    prefer(&mut net, 1, 1);
    let mut terms = 0;
    while net.run(120_000, |net| net.world.leader() == Some(1)) {
        terms += 1;
        assert!(
            terms <= 2,
            "each other member hands over once in ten minutes"
        );
        net.pause(1, 9_000);
        net.pass(10_000);
    }
    assert!(terms > 0);
    until_leader(&mut net, 1, 600_000);
}
