//! Fast failover in simulated ensembles: each scenario holds with all safeguards. `simulator mutations`
//! checks that it fails without the one that it targets. `docs/internals/simulation.md` lists the invariants.

use zooid_sim::ensemble::failover::{FAILOVER_SCENARIOS, failover_scenario};
use zooid_sim::ensemble::parity::DISTURBANCES;
use zooid_sim::ensemble::world::SimulationStats;

/// The seeds that always run. Later ones follow until the scenario's events are covered.
const MIN_SEEDS: u64 = 2;
const MAX_SEEDS: u64 = 24;

fn holds(name: &str) {
    let scenario = failover_scenario(name).expect("the scenario exists");
    let mut stats = SimulationStats::default();
    for seed in 1..=MAX_SEEDS {
        let outcome = scenario.run(seed, None);
        if let Some(why) = outcome.failure {
            panic!("{why}\nrepeat it: simulator failover --only {name} --run {seed}");
        }
        stats.add(&outcome.tally);
        if seed >= MIN_SEEDS && scenario.missing(&stats).is_empty() {
            return;
        }
    }
    panic!("never covered: {:?}", scenario.missing(&stats));
}

macro_rules! scenarios {
    ($($name:ident)*) => {
        $(#[test] fn $name() { holds(stringify!($name)); })*

        #[test]
        fn every_scenario_has_a_test() {
            let all: Vec<&str> = FAILOVER_SCENARIOS.iter().map(|one| one.name).collect();
            assert_eq!(all, [$(stringify!($name)),*]);
        }
    };
}

scenarios! {
    the_leader_fails_during_a_pipeline
    a_second_leader_fails_before_its_quorum
    a_link_breaks_within_an_epoch
    a_client_moves_while_the_leader_changes
    a_member_misses_an_epoch_without_move_marks
    a_deposed_leader_keeps_answering
    a_leader_that_could_not_hear_expires_no_session
    a_member_answers_and_freezes
    a_client_closes_its_session_on_a_cut_off_member
    a_linearizable_read_waits_on_a_cut_off_member
    a_client_keeps_sending_to_a_cut_off_member
    watches_fire_across_elections
    reads_keep_their_place_between_pipelined_writes
    local_sessions_are_upgraded_during_elections
    nodes_are_swept_during_elections
    a_request_breaks_the_link_to_the_leader
    a_client_moves_behind_an_observer_master
    a_client_waits_for_memory_for_longer_than_its_timeout
    a_client_waits_for_memory_on_a_cut_off_member
    no_connection_starves_at_a_full_write_window
    delayed_requests_keep_their_order_across_elections
    throttled_clients_keep_their_connections
    a_client_is_throttled_on_a_cut_off_member
    members_with_and_without_fast_failover
    the_membership_changes_while_clients_are_held
    the_power_fails_while_a_voter_is_added
    clients_do_not_notice_a_killed_leader
    clients_do_not_notice_a_stopped_leader
    clients_do_not_notice_a_leadership_transfer
    clients_do_not_notice_a_frozen_leader
    clients_do_not_notice_a_cut_off_leader
    clients_do_not_notice_a_leader_that_cannot_send
    clients_do_not_notice_a_leader_that_cannot_receive
    writes_continue_after_a_permitted_stop
}

#[test]
fn fast_failover_makes_no_disturbance_worse() {
    const PARITY_SEEDS: u64 = 8;
    for disturbance in DISTURBANCES {
        for seed in 1..=PARITY_SEEDS {
            if let Some(why) = disturbance.run(seed, false).failure {
                let name = disturbance.name();
                panic!("{why}\nrepeat it: simulator parity --only {name} --run {seed}");
            }
        }
    }
}

/// Seeds that need a renewal and its round at once, a SYN in every second of an outage, and an
/// observer that leaves a defeated candidate.
#[test]
fn recovery_is_fast_enough_for_short_sessions() {
    for (name, seed) in [
        ("all_members_are_throttled", 3),
        ("all_members_are_throttled", 23),
        ("an_observer_is_cut_off", 29),
        ("all_links_drop_packets", 53),
    ] {
        let disturbance = DISTURBANCES.iter().find(|one| one.name() == name);
        let outcome = disturbance
            .expect("the disturbance exists")
            .run(seed, false);
        assert_eq!(outcome.failure, None, "{name}, seed {seed}");
    }
}
