//! Ensembles until the time is over, or one of them again.
//!
//! `simulator ensemble [--for SECONDS] [--runs N] [--upto M] [--seed S] [--threads N]`: run `i` has the seed S + i.
//! Without `--upto`, N runs at most, until the time is over; with it, N runs whatever time they take,
//! and then others until the time is over, M in all at most. `--java none|some|mixed|only`: members of
//! Java in no run, in those whose seed says so, beside others in all, alone in all (with the feature
//! `mutations`).
//! `simulator ensemble --run SEED`: one run, with all that happened in it. `--shrink SEED` leaves out what the
//! failure of that run does not need. `--tail N`: how many lines of the story are printed.
//!
//! `simulator defaults` has the same options, and runs only ensembles with the shipped defaults.
//! With `--hours N`, either command continues past failures until N ensemble-hours have passed.

use std::ops::Range;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use zooid_sim::ensemble::plan::{JavaMemberMix, Plan};
use zooid_sim::ensemble::profile::Profile;
use zooid_sim::ensemble::run::{Failure, Outcome, run, shrink};
use zooid_sim::ensemble::world::SimulationStats;

/// After so many hours everything that can be seen must have been seen.
const ENOUGH_HOURS: f64 = 300.0;

/// Failures after which a series ends.
const ENOUGH: usize = 3;

/// The same for a series with `--hours`.
const MAX_FAILURES: usize = 100;

/// The number of runs between two progress lines.
const PROGRESS_INTERVAL: u64 = 100;

pub(crate) fn main(mut args: impl Iterator<Item = String>, defaults: bool) -> ExitCode {
    let (mut seconds, mut seed, mut threads, mut tail) = (60, 1, 1, 60);
    let mut runs = u64::MAX;
    let (mut only, mut small, mut hours) = (None, None, None);
    let (mut upto, mut mix) = (0, JavaMemberMix::Some);
    while let Some(arg) = args.next() {
        let value = args.next().unwrap_or_default();
        if arg == "--java" && !defaults {
            mix = match value.as_str() {
                "none" => JavaMemberMix::Pure,
                "some" => JavaMemberMix::Some,
                "mixed" => JavaMemberMix::All,
                "only" => JavaMemberMix::Java,
                _ => {
                    eprintln!("--java none|some|mixed|only");
                    return ExitCode::from(2);
                }
            };
            continue;
        }
        let Ok(value) = value.parse::<u64>() else {
            eprintln!("{arg} needs a number");
            return ExitCode::from(2);
        };
        match arg.as_str() {
            "--for" => seconds = value,
            "--hours" => hours = Some(value as f64),
            "--runs" => runs = value,
            "--upto" => upto = value,
            "--seed" => seed = value,
            "--threads" => threads = value,
            "--tail" => tail = value as usize,
            "--run" => only = Some(value),
            "--shrink" => small = Some(value),
            _ => {
                eprintln!(
                    "what is {arg}? --for S, --runs N, --upto N, --seed N, --threads N, --java WHO, \
                     --hours N, --run N, --shrink N"
                );
                return ExitCode::from(2);
            }
        }
    }
    std::panic::set_hook(Box::new(|info| {
        if let Some(place) = info.location() {
            eprintln!("panic at {place}");
        }
    }));
    let plans = Plans { defaults, mix };
    if let Some(seed) = only {
        return one(&plans.of(seed), tail);
    }
    if let Some(seed) = small {
        let plan = plans.of(seed);
        return match run(&plan, false).failure {
            Some(why) => {
                tell(&shrink(&plan, &why, 200), plans, tail);
                ExitCode::FAILURE
            }
            None => {
                println!("seed {seed} does not fail");
                ExitCode::SUCCESS
            }
        };
    }
    let seeds = Seeds {
        always: seed..seed.saturating_add(runs.min(upto)),
        end: seed.saturating_add(if upto > 0 { upto } else { runs }),
        hours,
    };
    series(seconds, &seeds, plans, threads, tail)
}

/// The seeds of a series: the first ones whatever time it takes, then others until time is over.
struct Seeds {
    always: Range<u64>,
    end: u64,
    /// If set, simulated time ends the series instead of real time.
    hours: Option<f64>,
}

/// The source of a command's plans.
#[derive(Clone, Copy)]
struct Plans {
    defaults: bool,
    mix: JavaMemberMix,
}

impl Plans {
    fn of(self, seed: u64) -> Plan {
        if self.defaults {
            return Plan::with_defaults(seed);
        }
        let mut plan = Plan::of(seed);
        plan.mix(self.mix);
        plan
    }
}

fn one(plan: &Plan, tail: usize) -> ExitCode {
    println!("{}\n{}", plan.summary(), Profile::of(plan));
    for fault in &plan.faults {
        println!("  {fault}");
    }
    let outcome = run(plan, true);
    let from = outcome.story.len().saturating_sub(tail);
    for line in &outcome.story[from..] {
        println!("{line}");
    }
    println!("{}", outcome.tally);
    println!("trace {:016x}", outcome.trace);
    match outcome.failure {
        Some(why) => {
            println!("FAIL {why}");
            ExitCode::FAILURE
        }
        None => ExitCode::SUCCESS,
    }
}

/// All that the threads of a series share.
struct Series {
    next: AtomicU64,
    tally: Mutex<SimulationStats>,
    runs: AtomicU64,
    failures: Mutex<Vec<(u64, String)>>,
}

impl Series {
    fn hours(&self) -> f64 {
        self.tally.lock().expect("no panic").hours()
    }

    fn failed(&self) -> usize {
        self.failures.lock().expect("no panic").len()
    }

    fn record(&self, seed: u64, outcome: Outcome) {
        self.tally.lock().expect("no panic").add(&outcome.tally);
        if let Some(why) = outcome.failure {
            println!("FAIL seed {seed}: {why}");
            self.failures.lock().expect("no panic").push((seed, why));
        }
        let runs = self.runs.fetch_add(1, Ordering::Relaxed) + 1;
        if runs.is_multiple_of(PROGRESS_INTERVAL) {
            println!(
                "at seed {seed}: {:.0} ensemble-hours, {} failing seeds",
                self.hours(),
                self.failed()
            );
        }
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "each run is in one thread and repeatable; the series is bounded by real time"
)]
fn series(seconds: u64, seeds: &Seeds, plans: Plans, threads: u64, tail: usize) -> ExitCode {
    let started = std::time::Instant::now();
    let seed = seeds.always.start;
    let (length, max_failures) = match seeds.hours {
        Some(hours) => (format!("{hours} ensemble-hours"), MAX_FAILURES),
        None => (format!("{seconds} s"), ENOUGH),
    };
    println!("seed {seed}, {length} on {threads} threads");
    let all = Series {
        next: AtomicU64::new(seed),
        tally: Mutex::default(),
        runs: AtomicU64::new(0),
        failures: Mutex::default(),
    };
    std::thread::scope(|scope| {
        for _ in 0..threads.max(1) {
            scope.spawn(|| {
                while all.failed() < max_failures {
                    let seed = all.next.fetch_add(1, Ordering::Relaxed);
                    let late = match seeds.hours {
                        Some(hours) => all.hours() >= hours,
                        None => started.elapsed().as_secs() >= seconds,
                    };
                    if seed >= seeds.end || late && !seeds.always.contains(&seed) {
                        return;
                    }
                    all.record(seed, run(&plans.of(seed), false));
                }
            });
        }
    });
    let tally = all.tally.into_inner().expect("no panic");
    let failures = all.failures.into_inner().expect("no panic");
    let runs = all.runs.into_inner();
    println!("{runs} runs from seed {seed} on");
    println!("{tally}");
    let mut failed = failures.len();
    if let Some((seed, why)) = failures.first().filter(|_| seeds.hours.is_none()) {
        tell(&shrink(&plans.of(*seed), why, 100), plans, tail);
    }
    // Some of the required events need other settings than the defaults.
    if failures.is_empty() && !plans.defaults && tally.hours() > ENOUGH_HOURS {
        for what in tally.missing() {
            println!("FAIL never seen: {what}");
            failed += 1;
        }
    }
    println!("{} passed, {failed} failed", runs - failures.len() as u64);
    ExitCode::from(u8::from(failed > 0))
}

fn tell(failure: &Failure, plans: Plans, tail: usize) {
    println!("{}\n{}", failure.plan.summary(), Profile::of(&failure.plan));
    println!("what the failure of seed {} needs:", failure.seed);
    for fault in &failure.plan.faults {
        println!("  {fault}");
    }
    let from = failure.story.len().saturating_sub(tail);
    for line in &failure.story[from..] {
        println!("{line}");
    }
    println!("FAIL {}", failure.why);
    let command = if plans.defaults {
        "defaults"
    } else {
        "ensemble"
    };
    println!(
        "again: {command} --run {0}, {command} --shrink {0}",
        failure.seed
    );
}
