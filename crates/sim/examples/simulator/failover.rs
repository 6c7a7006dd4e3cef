//! Runs the scenarios of fast failover.
//!
//! `simulator failover [--only NAME] [--seed S] [--seeds N]` runs N seeds of each scenario whose name
//! contains NAME. `--run SEED` prints the last `--tail` lines of one run's event log.

use std::process::ExitCode;

use zooid_sim::ensemble::failover::FAILOVER_SCENARIOS;
use zooid_sim::ensemble::run::run_with;
use zooid_sim::ensemble::world::SimulationStats;

use crate::parallel::on_all_processors;

/// The number of failures that are printed for each scenario.
const MAX_PRINTED_FAILURES: usize = 3;

pub(crate) fn main(mut args: impl Iterator<Item = String>) -> ExitCode {
    let (mut first, mut seeds, mut tail, mut single) = (1, 20, 60, None);
    let mut only = String::new();
    while let Some(arg) = args.next() {
        let value = args.next().unwrap_or_default();
        match (arg.as_str(), value.parse::<u64>()) {
            ("--seed", Ok(value)) => first = value,
            ("--seeds", Ok(value)) => seeds = value,
            ("--run", Ok(value)) => single = Some(value),
            ("--tail", Ok(value)) => tail = value as usize,
            ("--only", _) => only = value,
            _ => {
                eprintln!(
                    "invalid option {arg}: use --only NAME, --seed S, --seeds N, --run SEED, --tail N"
                );
                return ExitCode::from(2);
            }
        }
    }
    let all = FAILOVER_SCENARIOS.iter();
    let scenarios: Vec<_> = all.filter(|one| one.name.contains(&only)).collect();
    let Some(scenario) = scenarios.first() else {
        eprintln!("no scenario's name contains {only:?}");
        return ExitCode::from(2);
    };
    if let Some(seed) = single {
        let (plan, profile) = scenario.setup(seed);
        println!("{}\n{profile}", plan.summary());
        let outcome = run_with(&plan, &profile, true);
        for line in &outcome.story[outcome.story.len().saturating_sub(tail)..] {
            println!("{line}");
        }
        println!("{}", outcome.tally);
        return ExitCode::from(u8::from(outcome.failure.is_some()));
    }
    let results = on_all_processors(&scenarios, |scenario| {
        let (mut stats, mut failures) = (SimulationStats::default(), Vec::new());
        for seed in first..first + seeds {
            let outcome = scenario.run(seed, None);
            stats.add(&outcome.tally);
            failures.extend(outcome.failure.map(|why| format!("seed {seed}: {why}")));
        }
        let missing = scenario.missing(&stats).into_iter();
        failures.extend(missing.map(|mark| format!("never covered: {mark}")));
        (stats, failures)
    });
    let mut failed = 0;
    for (scenario, (stats, failures)) in scenarios.iter().zip(results) {
        println!(
            "{} {}: {:.1} h, {} answered writes, {} failures",
            if failures.is_empty() { "ok" } else { "FAIL" },
            scenario.name,
            stats.hours(),
            stats.answered,
            failures.len()
        );
        for failure in failures.iter().take(MAX_PRINTED_FAILURES) {
            println!("    {failure}");
        }
        failed += usize::from(!failures.is_empty());
    }
    println!("{} passed, {failed} failed", scenarios.len() - failed);
    ExitCode::from(u8::from(failed > 0))
}
