//! The oracle for health verdicts detects a member that reports less than it has observed.

use zooid_sim::ensemble::failover::failover_scenario;
use zooid_sim::ensemble::plan::{FaultKind, Plan};
use zooid_sim::ensemble::run::{Outcome, run};
use zooid_zab::ReportSafeguard;

/// Finds a seed that breaks V1 without `guard`, and passes with it.
fn detects(guard: ReportSafeguard, seeds: impl Iterator<Item = u64>, run: impl Fn(u64) -> Outcome) {
    ReportSafeguard::disable(Some(guard));
    let found = seeds.map(|seed| (seed, run(seed).failure));
    let found = found.take(40).find_map(|(seed, why)| Some((seed, why?)));
    ReportSafeguard::disable(None);
    let (seed, why) = found.expect("no seed detects the mutation");
    println!("seed {seed}: {why}");
    assert!(why.starts_with("V1:"), "{why}");
    assert_eq!(run(seed).failure, None);
}

fn detects_in_scenario(guard: ReportSafeguard) {
    let scenario = failover_scenario("writes_continue_after_a_permitted_stop").unwrap();
    detects(guard, 1.., |seed| scenario.run(seed, None));
}

#[test]
fn a_stalled_voter_that_counts_as_synchronised_is_detected() {
    detects_in_scenario(ReportSafeguard::StalledVoterReported);
}

#[test]
fn an_unreported_cut_between_followers_is_detected() {
    detects_in_scenario(ReportSafeguard::ContactsReported);
}

#[test]
fn random_runs_detect_a_stalled_voter_that_counts_as_synchronised() {
    let is_short_with_a_long_disk_fault = |seed: &u64| {
        let plan = Plan::of(*seed);
        let long_us = 2 * plan.sync_limit * plan.tick_ms * 1000;
        let mut faults = plan.faults.iter();
        plan.storm_us <= 300_000_000
            && faults.any(|it| matches!(it.kind, FaultKind::SlowDisk(_)) && it.lasts_us > long_us)
    };
    let seeds = (1..).filter(is_short_with_a_long_disk_fault);
    detects(ReportSafeguard::StalledVoterReported, seeds, |seed| {
        run(&Plan::of(seed), false)
    });
}
