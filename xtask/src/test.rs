//! `cargo xtask test`: selects and reports the test parts.

use std::collections::BTreeMap;
use std::fs;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use crate::parts::{PARTS, Part, QUICK};
use crate::run::{self, Output, State, SuiteOptions};
use crate::schedule::{self, Steps};
use crate::summary::Tally;
use crate::tools;

/// Options from the command line and the environment.
pub(crate) struct Options {
    parts: Vec<&'static Part>,
    list: bool,
    suites: SuiteOptions,
    /// Treats a skipped check as a failure.
    ci: bool,
    /// The number of suites that run in parallel.
    lanes: usize,
}

/// Suites spend most of their time waiting.
const LANES: usize = 3;

/// The number of failed checks per part that are repeated below the table.
const MAX_SUMMARY_FAILURES: usize = 3;

/// A suite that is ready to run, or the reason it cannot run.
struct Prepared {
    part: &'static Part,
    output: Output,
    state: State,
    took: Duration,
}

/// The result of a part.
struct Outcome {
    name: &'static str,
    tally: Tally,
    state: State,
    took: Duration,
    cpu: Duration,
    /// The failed checks, one per line.
    failures: Vec<String>,
    /// The skipped checks with their reasons, one per line.
    skips: Vec<String>,
}

/// Runs the selected parts. Returns true if none failed.
pub(crate) fn test(arguments: &[&str]) -> Result<bool> {
    let options = Options::parse(arguments)?;
    if options.list {
        let width = options.parts.iter().map(|part| part.name.len()).max();
        let width = width.unwrap_or_default();
        for part in &options.parts {
            println!(
                "{:<width$} {} (at most {} min)",
                part.name,
                part.about,
                part.timeout_s() / 60
            );
        }
        return Ok(true);
    }
    let logs = run::logs();
    fs::create_dir_all(&logs).with_context(|| format!("cannot create {}", logs.display()))?;
    let start = Instant::now();
    let progress = Progress {
        options: &options,
        prepared: Mutex::default(),
        outcomes: Mutex::default(),
    };
    schedule::run(&options.parts, options.lanes, &progress);
    let mut outcomes = lock(&progress.outcomes);
    outcomes.sort_by_key(|outcome| PARTS.iter().position(|part| part.name == outcome.name));
    print_table(&outcomes, start.elapsed());
    Ok(!outcomes.iter().any(Outcome::failed))
}

/// The parts that are installed, and those that have finished.
struct Progress<'a> {
    options: &'a Options,
    prepared: Mutex<BTreeMap<&'static str, Prepared>>,
    outcomes: Mutex<Vec<Outcome>>,
}

impl Steps for Progress<'_> {
    fn prefetch(&self, parts: &[&'static Part]) {
        tools::provide_all(&parts.iter().flat_map(|part| part.tools()).collect());
        for part in parts.iter().filter(|part| !part.installs_after_build) {
            let prepared = prepare(part, self.options);
            if matches!(prepared.state, State::Passed) {
                lock(&self.prepared).insert(part.name, prepared);
            }
        }
    }

    fn install(&self, part: &'static Part) {
        let build_failed = lock(&self.outcomes)
            .iter()
            .any(|o| o.name == "build" && o.failed());
        let prepared = if build_failed && part.needs_server() {
            Prepared::failed(part, "there is no server to test")
        } else if lock(&self.prepared).contains_key(part.name) {
            return;
        } else {
            prepare(part, self.options)
        };
        lock(&self.prepared).insert(part.name, prepared);
    }

    fn run(&self, part: &'static Part) {
        println!("       {}: {}", part.name, part.about);
        let prepared = lock(&self.prepared).remove(part.name);
        let outcome = run_prepared(prepared.expect("a part is installed first"), self.options);
        lock(&self.outcomes).push(outcome);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no part runs under the lock")
}

impl Options {
    fn parse(arguments: &[&str]) -> Result<Options> {
        let mut options = Options {
            parts: Vec::new(),
            list: false,
            suites: SuiteOptions {
                server: "zooid",
                is_sampled: false,
                builds_tests: false,
            },
            ci: std::env::var("CI").is_ok_and(|value| value == "true"),
            lanes: LANES,
        };
        let mut names = Vec::new();
        let mut is_sampled = None;
        let mut words = arguments.iter();
        while let Some(&word) = words.next() {
            match word {
                "--list" => options.list = true,
                "--full" => is_sampled = Some(false),
                "--sample" => is_sampled = Some(true),
                "--lanes" => {
                    let count = words.next().and_then(|count| count.parse().ok());
                    options.lanes = count.context("--lanes needs a number")?;
                }
                "--against" => match words.next() {
                    Some(&"java") => options.suites.server = "java",
                    Some(&"zooid") => options.suites.server = "zooid",
                    _ => bail!("--against needs a kind of server: java or zooid"),
                },
                name if name == QUICK.name => names.push(name),
                name if PARTS.iter().any(|part| part.name == name) => names.push(name),
                option if option.starts_with('-') => {
                    bail!("unknown option {option}; `cargo xtask help` lists the options");
                }
                _ => {
                    let known: Vec<&str> = PARTS.iter().map(|part| part.name).collect();
                    bail!("unknown part {word}; there are: quick {}", known.join(" "));
                }
            }
        }
        // The samples name layouts that a run against Java does not have.
        options.suites.is_sampled =
            is_sampled.unwrap_or(names.is_empty() && options.suites.server == "zooid");
        let named = |part: &Part| {
            names.contains(&part.name) || names.is_empty() && (part.is_default || options.list)
        };
        options.suites.builds_tests = names.is_empty() || names.contains(&"unit");
        // A suite must not test a stale binary.
        let server = std::env::var_os("ZOOID").is_none()
            && PARTS.iter().any(|part| named(part) && part.needs_server());
        let lists_all = options.list && names.is_empty();
        options.parts = PARTS
            .iter()
            .filter(|part| named(part) || server && part.name == "build")
            .chain((names.contains(&QUICK.name) || lists_all).then_some(&QUICK))
            .collect();
        Ok(options)
    }
}

impl Outcome {
    fn failed(&self) -> bool {
        matches!(self.state, State::Failed(_))
    }

    fn word(&self) -> &'static str {
        match self.state {
            State::Passed => "ok",
            State::Failed(_) => "FAIL",
            State::Skipped(_) => "skip",
        }
    }
}

fn prepare(part: &'static Part, options: &Options) -> Prepared {
    let start = Instant::now();
    let mut output = Output::default();
    let state = run::prepare(part, options.suites, &mut output)
        .unwrap_or_else(|error| State::Failed(format!("{error:#}")));
    Prepared {
        part,
        output,
        state,
        took: start.elapsed(),
    }
}

impl Prepared {
    fn failed(part: &'static Part, why: &str) -> Prepared {
        Prepared {
            part,
            output: Output::default(),
            state: State::Failed(why.to_string()),
            took: Duration::ZERO,
        }
    }
}

/// Runs a prepared part and reports its result.
fn run_prepared(prepared: Prepared, options: &Options) -> Outcome {
    let Prepared {
        part,
        mut output,
        state,
        took,
    } = prepared;
    let start = Instant::now();
    let (mut tally, mut state) = match state {
        State::Passed => run::execute(part, options.suites, &mut output)
            .unwrap_or_else(|error| (Tally::default(), State::Failed(format!("{error:#}")))),
        state => (Tally::default(), state),
    };
    // A part that reports no counts is counted as one check.
    match &state {
        State::Failed(_) if tally.failed == 0 => tally.failed = 1,
        State::Skipped(_) => tally.skipped = 1,
        State::Passed if tally == Tally::default() => tally.passed = 1,
        _ => {}
    }
    if options.ci && tally.skipped > 0 {
        tally.failed += std::mem::take(&mut tally.skipped);
        state = match state {
            State::Failed(why) => State::Failed(why),
            State::Skipped(why) => State::Failed(format!("skipped, which CI=true forbids: {why}")),
            State::Passed => {
                State::Failed("checks were skipped, which CI=true forbids".to_string())
            }
        };
    }
    let outcome = Outcome {
        name: part.name,
        tally,
        state,
        took: took + start.elapsed(),
        cpu: output.cpu,
        failures: output.failures,
        skips: output.skips,
    };
    println!(
        "{}{:<6} {}",
        output.text,
        outcome.word(),
        describe(&outcome)
    );
    outcome
}

fn describe(outcome: &Outcome) -> String {
    let Tally {
        passed,
        failed,
        skipped,
    } = outcome.tally;
    let mut text = format!("{}: {passed} passed, {failed} failed", outcome.name);
    if skipped > 0 {
        text += &format!(", {skipped} skipped");
    }
    text += &format!(" in {}", duration(outcome.took));
    if let State::Failed(why) | State::Skipped(why) = &outcome.state {
        text += &format!(": {why}");
    }
    text
}

fn print_table(outcomes: &[Outcome], took: Duration) {
    println!(
        "\n       {:<21}{:>8}{:>8}{:>8}{:>9}{:>9}",
        "part", "passed", "failed", "skipped", "time", "CPU"
    );
    let mut sum = Tally::default();
    for outcome in outcomes {
        let Tally {
            passed,
            failed,
            skipped,
        } = outcome.tally;
        println!(
            "{:<6} {:<21}{passed:>8}{failed:>8}{skipped:>8}{:>9}{:>9}",
            outcome.word(),
            outcome.name,
            duration(outcome.took),
            duration(outcome.cpu)
        );
        sum += outcome.tally;
    }
    let cpu = outcomes.iter().map(|outcome| outcome.cpu).sum();
    println!("{:<52}{:>9}{:>9}", "", duration(took), duration(cpu));
    for line in skipped(outcomes) {
        println!("{line}");
    }
    // Repeat the failures at the end, in case only the tail of the output is retained.
    for outcome in outcomes.iter().filter(|outcome| outcome.failed()) {
        println!("FAIL   {}", describe(outcome));
        for line in outcome.failures.iter().take(MAX_SUMMARY_FAILURES) {
            println!("     ! {line}");
        }
    }
    println!(
        "{} passed, {} failed, {} skipped",
        sum.passed, sum.failed, sum.skipped
    );
}

/// Lists what was skipped, one line per reason. Each reason says how to provide what is missing.
fn skipped(outcomes: &[Outcome]) -> Vec<String> {
    let mut parts: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for outcome in outcomes {
        let of_part = match &outcome.state {
            State::Skipped(why) => Some(why.as_str()),
            _ => None,
        };
        let of_checks = outcome.skips.iter().map(|line| {
            let reason = line.rsplit_once("]: ").or(line.split_once(": "));
            reason.map_or(line.as_str(), |(_, why)| why)
        });
        for why in of_part.into_iter().chain(of_checks) {
            let names = parts.entry(why).or_default();
            if !names.contains(&outcome.name) {
                names.push(outcome.name);
            }
        }
    }
    let line = |(why, names): (&str, Vec<&str>)| format!("skip   {}: {why}", names.join(", "));
    parts.into_iter().map(line).collect()
}

/// Formats a duration as `4.2s` or `12m 07s`.
pub(crate) fn duration(time: Duration) -> String {
    match time.as_secs() {
        0..60 => format!("{:.1}s", time.as_secs_f64()),
        seconds => format!("{}m {:02}s", seconds / 60, seconds % 60),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(arguments: &[&str]) -> Vec<&'static str> {
        Options::parse(arguments)
            .unwrap()
            .parts
            .iter()
            .map(|part| part.name)
            .collect()
    }

    #[test]
    fn parts_run_in_the_order_of_the_table() {
        assert_eq!(names(&["fmt", "tidy"]), ["tidy", "fmt"]);
    }

    #[test]
    fn the_default_run_omits_only_the_systems_and_quick() {
        let mut omitted = names(&["--list"]);
        assert_eq!(omitted.len(), PARTS.len() + 1);
        omitted.retain(|name| !names(&[]).contains(name));
        assert_eq!(
            omitted,
            [
                "kubelet",
                "spark",
                "hadoop",
                "solr",
                "clickhouse-replicas",
                "quick"
            ]
        );
        assert!(names(&["solr"]).contains(&"solr"));
    }

    #[test]
    fn a_suite_without_a_server_has_failed() {
        let options = Options::parse(&["words"]).unwrap();
        let words = PARTS.iter().find(|part| part.name == "words").unwrap();
        let outcome = run_prepared(Prepared::failed(words, "there is no server"), &options);
        assert!(outcome.failed());
        assert_eq!(outcome.tally.failed, 1);
    }

    #[test]
    fn quick_runs_only_by_name_and_builds_no_server() {
        assert_eq!(names(&["quick"]), ["quick"]);
        assert!(!names(&[]).contains(&"quick"));
        assert!(names(&["--list"]).contains(&"quick"));
    }

    #[test]
    fn only_a_run_of_all_parts_is_sampled_by_default() {
        let is_sampled = |arguments: &[&str]| Options::parse(arguments).unwrap().suites.is_sampled;
        assert!(is_sampled(&[]) && is_sampled(&["simulation", "--sample"]));
        for arguments in [&["simulation"][..], &["--full"], &["--against", "java"]] {
            assert!(!is_sampled(arguments), "{arguments:?}");
        }
    }

    #[test]
    fn skips_are_listed_once_per_reason() {
        let outcome = |name, state, skips: &[&str]| Outcome {
            name,
            tally: Tally::default(),
            state,
            took: Duration::ZERO,
            cpu: Duration::ZERO,
            failures: Vec::new(),
            skips: skips.iter().map(ToString::to_string).collect(),
        };
        let checks = ["skip a: needs root", "skip b[c: d]: needs root"];
        let outcomes = [
            outcome("go", State::Skipped("go is missing".to_owned()), &[]),
            outcome("dns", State::Skipped("needs root".to_owned()), &[]),
            outcome("words", State::Passed, &[]),
            outcome("mount", State::Passed, &checks),
        ];
        assert_eq!(
            skipped(&outcomes),
            ["skip   go: go is missing", "skip   dns, mount: needs root"]
        );
    }

    #[test]
    fn unknown_part_is_reported() {
        let error = Options::parse(&["tidi"]).err().unwrap().to_string();
        assert!(error.contains("unknown part tidi"), "{error}");
        let error = Options::parse(&["--ful"]).err().unwrap().to_string();
        assert!(error.contains("unknown option --ful"), "{error}");
        assert!(Options::parse(&["--against", "etcd"]).is_err());
    }

    #[test]
    fn times_are_short() {
        assert_eq!(duration(Duration::from_millis(4230)), "4.2s");
        assert_eq!(duration(Duration::from_secs(727)), "12m 07s");
    }
}
