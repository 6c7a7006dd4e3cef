//! `cargo xtask test`: selects, schedules and reports the test parts.

use std::collections::BTreeMap;
use std::fs;
use std::thread::{JoinHandle, ScopedJoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use crate::lanes;
use crate::parts::{Kind, PARTS, Part, QUICK, Schedule};
use crate::run::{self, Output, State, SuiteOptions};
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
                part.timeout_s / 60
            );
        }
        return Ok(true);
    }
    let logs = run::logs();
    fs::create_dir_all(&logs).with_context(|| format!("cannot create {}", logs.display()))?;
    let start = Instant::now();
    let mut stages: [Vec<&Part>; 4] = Default::default();
    for &part in &options.parts {
        stages[stage(part) as usize].push(part);
    }
    let [first, crates, suites, mut background] = stages;
    // Parts that call cargo go last: at the lowest priority they would hold its lock while installs wait.
    background.sort_by_key(|part| !part.needs_server());
    let is_exclusive = |prepared: &Prepared| prepared.part.schedule == Schedule::Exclusive;
    let run = |prepared: Prepared| {
        println!("       {}: {}", prepared.part.name, prepared.part.about);
        run_prepared(prepared, &options)
    };
    // Concurrent uses of apt would conflict, as would concurrent installs of one suite. So the first parts get their
    // tools before the downloads start, and the later parts are prepared after the downloads end.
    let first = first.into_iter().map(prepare).collect();
    let crates: Vec<Prepared> = crates.into_iter().map(prepare).collect();
    let mut downloads = Some(download_ahead([&suites[..], &background[..]].concat()));
    let mut outcomes = lanes::run(options.lanes, first, is_exclusive, run);
    let built = !outcomes.iter().any(|o| o.name == "build" && o.failed());
    let mut install = |part: &'static Part| {
        if let Some(downloads) = downloads.take() {
            if !downloads.is_finished() {
                println!("       waiting for downloads");
            }
            downloads
                .join()
                .expect("the thread of the downloads does not panic");
        }
        if !built && part.needs_server() {
            return Prepared::failed(part, "there is no server to test");
        }
        println!("       {}: install", part.name);
        prepare(part)
    };
    let run_serially = |parts: Vec<Prepared>| lanes::run(1, parts, is_exclusive, run);
    std::thread::scope(|scope| {
        // With one lane, everything runs sequentially.
        let mut begin = |parts| match options.lanes {
            0 | 1 => {
                outcomes.extend(run_serially(parts));
                None
            }
            _ => Some(scope.spawn(move || run_serially(parts))),
        };
        let crates = begin(crates);
        let background = begin(background.into_iter().map(&mut install).collect());
        let suites = suites.into_iter().map(&mut install).collect();
        let end = |parts: Option<ScopedJoinHandle<Vec<Outcome>>>| {
            let ended = parts.map(|parts| parts.join().expect("a part does not panic"));
            ended.unwrap_or_default()
        };
        // A concurrent build would starve a suite of CPU.
        outcomes.extend(end(crates));
        outcomes.extend(lanes::run(options.lanes, suites, is_exclusive, run));
        outcomes.extend(end(background));
    });
    print_table(&outcomes, start.elapsed());
    Ok(!outcomes.iter().any(Outcome::failed))
}

/// The phase in which a part runs.
#[derive(Debug, PartialEq, Eq)]
enum Stage {
    /// Up to the build.
    First,
    /// The crate tests, which run while the later parts are installed.
    Crates,
    Suites,
    /// In parallel with the last two phases.
    Background,
}

fn stage(part: &Part) -> Stage {
    match part.kind {
        _ if part.schedule == Schedule::Background => Stage::Background,
        Kind::CargoTest(_) | Kind::TestBinaries(_) => Stage::Crates,
        Kind::Install | Kind::Suite { .. } => Stage::Suites,
        _ => Stage::First,
    }
}

impl Options {
    fn parse(arguments: &[&str]) -> Result<Options> {
        let mut options = Options {
            parts: Vec::new(),
            list: false,
            suites: SuiteOptions {
                server: "zooid",
                is_sampled: false,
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
        let named = |part: &Part| names.is_empty() || names.contains(&part.name);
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

/// Installs the tools of these parts and runs their network-bound installs, while the first parts use the CPU. Each part
/// repeats both steps and reports any failure.
fn download_ahead(parts: Vec<&'static Part>) -> JoinHandle<()> {
    std::thread::spawn(move || {
        let needed = parts.iter().flat_map(|part| part.tools);
        tools::provide_all(&needed.copied().collect());
        for part in parts.into_iter().filter(|part| part.downloads()) {
            if part.tools.iter().all(|tool| tools::is_there(tool)) {
                run::download(part);
            }
        }
    })
}

fn prepare(part: &'static Part) -> Prepared {
    let start = Instant::now();
    let mut output = Output::default();
    let state =
        run::prepare(part, &mut output).unwrap_or_else(|error| State::Failed(format!("{error:#}")));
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
        "\n       {:<13}{:>8}{:>8}{:>8}{:>9}",
        "part", "passed", "failed", "skipped", "time"
    );
    let mut sum = Tally::default();
    for outcome in outcomes {
        let Tally {
            passed,
            failed,
            skipped,
        } = outcome.tally;
        println!(
            "{:<6} {:<13}{passed:>8}{failed:>8}{skipped:>8}{:>9}",
            outcome.word(),
            outcome.name,
            duration(outcome.took)
        );
        sum += outcome.tally;
    }
    println!("{:<44}{:>9}", "", duration(took));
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
        assert_eq!(names(&[]).len(), PARTS.len());
    }

    #[test]
    fn suites_follow_what_runs_alone_before_them() {
        let first = PARTS.iter().take_while(|part| !part.needs_server());
        let first: Vec<_> = first.map(|part| part.name).collect();
        assert_eq!(first.first(), Some(&"tidy"));
        assert!(first.contains(&"build"));
        let suites = PARTS.iter().filter(|part| part.needs_server());
        assert_eq!(first.len() + suites.count(), PARTS.len());
    }

    #[test]
    fn the_build_comes_before_all_that_needs_it() {
        let stage_of = |name| stage(PARTS.iter().find(|part| part.name == name).unwrap());
        assert_eq!(stage_of("build"), Stage::First);
        assert_eq!(stage_of("unit"), Stage::Crates);
        assert_eq!(stage_of("oracle"), Stage::Suites);
        assert_eq!(stage_of("simulation"), Stage::Background);
        let first = PARTS.iter().filter(|part| stage(part) == Stage::First);
        assert!(first.into_iter().all(|part| !part.needs_server()));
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
