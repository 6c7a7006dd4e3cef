//! Shows that a test fails when any one rule of failure detection is disabled.

use zooid_zab::mutations::DetectorSafeguard;

use crate::{detection, hand_over, partitions};

/// The test that depends on each rule. The match fails to compile if a rule has none.
macro_rules! caught_by {
    ($($guard:ident => $test:path,)*) => {
        #[test]
        fn removal_of_each_rule_is_caught() {
            let mut missed = Vec::new();
            for guard in [$(DetectorSafeguard::$guard),*] {
                let test: fn() = match guard {
                    $(DetectorSafeguard::$guard => $test,)*
                };
                DetectorSafeguard::disable(Some(guard));
                if std::panic::catch_unwind(test).is_ok() {
                    missed.push(guard);
                }
            }
            DetectorSafeguard::disable(None);
            assert_eq!(missed, []);
        }
    };
}

caught_by! {
    Suspicion => detection::frozen_leader_is_replaced_and_rejoins,
    TwoWayContact => partitions::every_pattern_of_one_way_cuts_among_three,
    PreVote => detection::follower_that_alone_suspects_keeps_its_role,
    CheckQuorum => detection::cut_off_leader_steps_down_and_reports_isolation,
    OwnPausesIgnored => detection::stall_of_the_whole_machine_causes_no_election,
    LatenessMargin => detection::member_that_was_late_is_more_patient_for_a_while,
    RoundTripScaling => detection::timeout_grows_with_the_round_trip_time,
    Backoff => detection::false_suspicions_raise_the_timeout_until_the_ensemble_is_quiet,
    SyncBackoff => detection::synchronisation_that_stalls_its_leader_completes,
    AbortBackoff => detection::synchronisation_that_saturates_the_network_completes,
    QuorumLinkProbe => detection::blocked_election_port_alone_changes_nothing,
    Redial => detection::member_returns_soon_after_a_partition_heals,
    ReplaceSilentLink => detection::new_connection_replaces_a_silent_one_at_once,
    SkipSuspectedVoters => detection::frozen_leader_is_replaced_and_rejoins,
    ConstrainedElection => partitions::hub_takes_over_from_a_leader_that_has_lost_its_quorum,
    JoinThroughHub => partitions::hub_takes_over_from_a_leader_that_has_lost_its_quorum,
    ChainHandOver => partitions::chain_moves_leadership_to_the_member_that_reaches_all,
    DiskHandOver => hand_over::leader_with_a_stalled_disk_hands_over_after_sync_limit,
    SuccessorResponds => hand_over::leader_stays_if_the_named_successor_does_not_respond,
    StalledFollowerKept => hand_over::follower_with_a_stalled_disk_serves_until_its_backlog_is_full,
    Isolation => detection::cut_follower_releases_its_clients_and_causes_no_election,
}
