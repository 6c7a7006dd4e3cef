//! Runs ensembles with storage faults and operator mistakes.
//!
//! `simulator storage [--hours N] [--seed S]` runs random episodes, and continues past failures.
//! `--seeds N` instead runs N seeds of each scenario whose name contains the value of `--only`.
//! `--run SEED` prints the last `--tail` lines of one run's event log. With `--protections off`,
//! the members behave like a release without self-repair.
//!
//! A series of random episodes also replays the [`KNOWN_FAILURES`].

use std::collections::BTreeMap;
use std::process::ExitCode;

use zooid_sim::ensemble::storage::{RUN_MINUTES, StorageRun, StorageScenario, StorageStats};
use zooid_sim::ensemble::world::SimulationStats;

use crate::known_failures::KNOWN_FAILURES;
use crate::parallel::on_all_processors;

pub(crate) fn main(mut args: impl Iterator<Item = String>) -> ExitCode {
    let (mut first, mut hours, mut tail, mut is_protected) = (1, 10, 60, true);
    let (mut seeds, mut single, mut only) = (None, None, String::new());
    while let Some(arg) = args.next() {
        let value = args.next().unwrap_or_default();
        match (arg.as_str(), value.parse::<u64>()) {
            ("--hours", Ok(value)) => hours = value,
            ("--seed", Ok(value)) => first = value,
            ("--seeds", Ok(value)) => seeds = Some(value),
            ("--run", Ok(value)) => single = Some(value),
            ("--tail", Ok(value)) => tail = value as usize,
            ("--only", _) => only = value,
            ("--protections", _) if value == "off" => is_protected = false,
            _ => {
                eprintln!(
                    "invalid option {arg} {value}: use --hours N, --seed S, --seeds N, --only NAME, \
                     --run SEED, --tail N, --protections off"
                );
                return ExitCode::from(2);
            }
        }
    }
    let (scenarios, seeds) = if seeds.is_none() && only.is_empty() {
        // The extra minutes make up for the few runs that end early.
        (vec![None], (hours * 60 + hours / 2).div_ceil(RUN_MINUTES))
    } else {
        let all = StorageScenario::all().into_iter();
        let named = all.filter(|one| one.to_string().contains(&only));
        (named.map(Some).collect(), seeds.unwrap_or(20))
    };
    if scenarios.is_empty() {
        eprintln!("no scenario's name contains {only:?}");
        return ExitCode::from(2);
    }
    let setup = |scenario: Option<StorageScenario>, seed| {
        let run = scenario.map_or_else(|| StorageRun::random(seed), |one| one.setup(seed));
        if is_protected { run } else { run.unprotected() }
    };
    if let Some(seed) = single {
        return replay(&setup(scenarios[0], seed), tail);
    }
    let known = match scenarios[..] {
        [None] if is_protected => KNOWN_FAILURES,
        _ => &[],
    };
    let with_seeds = |one| (first..first + seeds).map(move |seed| (one, seed));
    let mut runs: Vec<_> = scenarios.into_iter().flat_map(with_seeds).collect();
    runs.retain(|&(_, seed)| known.iter().all(|it| it.seed != seed));
    let results = on_all_processors(&runs, |&(scenario, seed)| {
        let (outcome, endings) = setup(scenario, seed).run(false);
        if let Some(why) = &outcome.failure {
            let only = scenario.map_or(String::new(), |one| format!("--only {one} "));
            println!("FAIL {only}--run {seed}: {why}");
        }
        (outcome, endings)
    });
    let (mut stats, mut endings) = (SimulationStats::default(), StorageStats::default());
    let mut failures = BTreeMap::new();
    for (outcome, more) in &results {
        stats.add(&outcome.tally);
        endings.add(more);
        if let Some(why) = &outcome.failure {
            let invariant = why
                .split([':', ','])
                .map(str::trim)
                .find(|part| part.len() <= 3);
            *failures
                .entry(invariant.unwrap_or("another check"))
                .or_insert(0) += 1;
        }
    }
    println!("{stats}\n{endings}");
    for (invariant, count) in &failures {
        println!("{count} runs failed {invariant}");
    }
    let failed: usize = failures.values().sum();
    let passed = runs.len() - failed;
    let confirmed = on_all_processors(known, |it| {
        it.confirm(setup(None, it.seed).run(false).0.failure.as_deref())
    });
    let failed = failed + confirmed.iter().filter(|it| !**it).count();
    let failed = failed + usize::from(is_protected && only.is_empty() && exceeds_limits(&endings));
    println!("{passed} passed, {failed} failed");
    ExitCode::from(u8::from(failed > 0 || endings.episodes() == 0))
}

fn exceeds_limits(endings: &StorageStats) -> bool {
    let counts = zooid_sim::count_exemptions(endings);
    counts.iter().for_each(|count| println!("{count}"));
    counts.iter().any(|count| count.exceeds_limit())
}

fn replay(run: &StorageRun, tail: usize) -> ExitCode {
    println!("{run}");
    let (outcome, endings) = run.run(true);
    for line in &outcome.story[outcome.story.len().saturating_sub(tail)..] {
        println!("{line}");
    }
    println!("{endings}\ntrace {:016x}", outcome.trace);
    ExitCode::from(u8::from(outcome.failure.is_some()))
}
