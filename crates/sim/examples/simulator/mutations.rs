//! Takes the guards of the protocol away one by one, and finds a seed that detects it.
//!
//! `simulator mutations [--seeds N]`: at most N seeds for each guard (2000). Needs the feature `mutations`.
//! `--only NAME` selects guards by name, and `--only repair` the rules of self-repair.

use std::process::ExitCode;

use zooid_sim::ensemble::failover::failover_scenario;
use zooid_sim::ensemble::scenarios::{SCENARIOS, Safeguard, WATCHED, scenario};
use zooid_sim::ensemble::world::SimulationStats;

use crate::detecting_seeds::search_order;
use crate::parallel::on_all_processors;

pub(crate) fn main(mut args: impl Iterator<Item = String>) -> ExitCode {
    let mut seeds = 2000;
    let mut only = String::new();
    while let Some(arg) = args.next() {
        let value = args.next().unwrap_or_default();
        match (arg.as_str(), value.parse::<u64>()) {
            ("--seeds", Ok(value)) => seeds = value,
            ("--only", _) => only = value,
            _ => {
                eprintln!("what is {arg}? --seeds N, --only GUARD");
                return ExitCode::from(2);
            }
        }
    }
    std::panic::set_hook(Box::new(|_| {}));
    let mut missed = if only.is_empty() { scenarios() } else { 0 };
    println!("{:<34} {:>8} {:>6}  found as", "guard", "scenario", "seed");
    let mut watched = mutations();
    watched.retain(|(guard, _)| guard_name(guard).contains(&only));
    let found = on_all_processors(&watched, |(guard, detector)| {
        search_order(&guard_name(guard), seeds).find_map(|seed| {
            let failure = |without| match detector.parse() {
                Ok(number) => scenario(number).run(seed, without).failure,
                Err(_) => failover_scenario(detector)?.run(seed, without).failure,
            };
            // The second run shows that the mutation causes the failure.
            Some((seed, failure(Some(*guard))?, failure(None)))
        })
    });
    for ((guard, detector), found) in watched.iter().zip(found) {
        let name = guard_name(guard);
        match found {
            Some((seed, _, Some(why))) => {
                missed += 1;
                println!("FAIL {detector}, seed {seed}, also with {name}: {why}");
            }
            Some((seed, why, None)) => {
                let why = why.lines().next().unwrap_or_default();
                println!("{name:<34} {detector:>8} {seed:>6}  {why}");
            }
            None => {
                missed += 1;
                println!("{name:<34} {detector:>8} {:>6}  NOT FOUND", "-");
            }
        }
    }
    #[cfg(feature = "mutations")]
    let detected = crate::repair_mutations::detect(&only, seeds);
    #[cfg(not(feature = "mutations"))]
    let detected: [bool; 0] = [];
    missed += detected.iter().filter(|is_detected| !**is_detected).count();
    let scenarios = if only.is_empty() { SCENARIOS.len() } else { 0 };
    let passed = (watched.len() + detected.len() + scenarios).saturating_sub(missed);
    println!("{passed} passed, {missed} failed");
    ExitCode::from(u8::from(missed > 0 || passed == 0))
}

/// Each safeguard, with the number or the name of a scenario that must detect its absence.
fn mutations() -> Vec<(Safeguard, String)> {
    let all = WATCHED
        .iter()
        .flat_map(|(guard, numbers)| numbers.iter().map(|number| (*guard, number.to_string())));
    #[cfg(feature = "mutations")]
    let all = all.chain(
        zooid_sim::ensemble::failover::FAILOVER_SAFEGUARDS
            .iter()
            .map(|(guards, name)| (Safeguard::Peer(guards), name.to_string())),
    );
    all.collect()
}

fn guard_name(guard: &Safeguard) -> String {
    match guard {
        #[cfg(feature = "mutations")]
        Safeguard::Peer(guards) => {
            let names: Vec<String> = guards.iter().map(|one| format!("{one:?}")).collect();
            names.join(" and ")
        }
        Safeguard::Driver(guard) => format!("{guard:?}"),
    }
}

/// Seeds of each scenario with all guards, and at most, until it has seen what it is for.
const SEEDS: u64 = 4;
const MAX_SEEDS: u64 = 16;

/// And with members of Java among the servers.
const MIXED_SEEDS: u64 = 2;

/// Every scenario with all guards: how many fail, or do not see what they are for.
fn scenarios() -> usize {
    let mut failed = 0;
    let outcomes = on_all_processors(SCENARIOS, |scenario| {
        let mut tally = SimulationStats::default();
        let mut failures = Vec::new();
        let seen = |tally: &SimulationStats| {
            let mut marks = scenario.marks.iter();
            marks.all(|mark| tally.marks.contains_key(mark))
        };
        for seed in 1..=MAX_SEEDS {
            if seed > SEEDS && seen(&tally) {
                break;
            }
            let outcome = scenario.run(seed, None);
            tally.add(&outcome.tally);
            failures.extend(outcome.failure.map(|why| format!("seed {seed}: {why}")));
        }
        let mut mixed = SimulationStats::default();
        for seed in 1..=MIXED_SEEDS {
            let outcome = scenario.run_mixed(seed);
            mixed.add(&outcome.tally);
            failures.extend(
                outcome
                    .failure
                    .map(|why| format!("with members of Java, seed {seed}: {why}")),
            );
        }
        (tally, mixed, failures)
    });
    for (scenario, (tally, mixed, mut failures)) in SCENARIOS.iter().zip(outcomes) {
        let unseen = scenario
            .marks
            .iter()
            .filter(|mark| !tally.marks.contains_key(**mark));
        failures.extend(unseen.map(|mark| format!("never seen: {mark}")));
        println!(
            "{} {:>2} {}: {:.1} h, {} answered writes; with members of Java {:.1} h, {}",
            if failures.is_empty() { "ok" } else { "FAIL" },
            scenario.number,
            scenario.name,
            tally.hours(),
            tally.answered,
            mixed.hours(),
            mixed.answered
        );
        for failure in &failures {
            println!("    {failure}");
        }
        failed += usize::from(!failures.is_empty());
    }
    failed
}
