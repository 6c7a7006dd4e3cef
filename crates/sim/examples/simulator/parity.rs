//! Compares each disturbance with and without fast failover.
//!
//! `simulator parity [--only NAME] [--seed S] [--seeds N]` runs N seeds of each disturbance whose name
//! contains NAME. `--run SEED` prints the event log of one seed.

use std::process::ExitCode;

use zooid_sim::ensemble::parity::DISTURBANCES;

use crate::parallel::on_all_processors;

/// The number of failures that are printed for each disturbance.
const MAX_PRINTED_FAILURES: usize = 3;

pub(crate) fn main(mut args: impl Iterator<Item = String>) -> ExitCode {
    let (mut first, mut seeds, mut story, mut only) = (1, 20, false, String::new());
    while let Some(arg) = args.next() {
        let value = args.next().unwrap_or_default();
        match (arg.as_str(), value.parse::<u64>()) {
            ("--seed", Ok(value)) => first = value,
            ("--seeds", Ok(value)) => seeds = value,
            ("--run", Ok(value)) => (first, seeds, story) = (value, 1, true),
            ("--only", _) => only = value,
            _ => {
                eprintln!("invalid option {arg}: use --only NAME, --seed S, --seeds N, --run SEED");
                return ExitCode::from(2);
            }
        }
    }
    let selected: Vec<_> = DISTURBANCES
        .iter()
        .filter(|one| one.name().contains(&only))
        .collect();
    if selected.is_empty() {
        eprintln!("no disturbance's name contains {only:?}");
        return ExitCode::from(2);
    }
    let results = on_all_processors(&selected, |disturbance| {
        let (mut lines, mut failures) = (Vec::new(), Vec::new());
        for seed in first..first + seeds {
            let outcome = disturbance.run(seed, story);
            lines.extend(outcome.story);
            failures.extend(outcome.failure.map(|why| format!("seed {seed}: {why}")));
        }
        (lines, failures)
    });
    let mut failed = 0;
    for (disturbance, (lines, failures)) in selected.iter().zip(results) {
        lines.iter().for_each(|line| println!("{line}"));
        let verdict = if failures.is_empty() { "ok" } else { "FAIL" };
        println!(
            "{verdict} {}: {} failures in {seeds} seeds",
            disturbance.name(),
            failures.len()
        );
        for failure in failures.iter().take(MAX_PRINTED_FAILURES) {
            println!("    {failure}");
        }
        failed += usize::from(!failures.is_empty());
    }
    println!("{} passed, {failed} failed", selected.len() - failed);
    ExitCode::from(u8::from(failed > 0))
}
