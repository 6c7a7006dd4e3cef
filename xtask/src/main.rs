//! Development commands. See `cargo xtask help`.
//!
//! `parts` lists what `test` runs, `run` executes one part, and `schedule` orders the parts. `job` enforces
//! timeouts, `summary` parses logs, `tools` finds or installs programs, and `tidy` checks repository rules.
//! `release_check` runs those parts and the extended tests, and stores their results.

mod bench;
mod changed;
mod demo;
mod dist;
mod fuzz;
mod instructions;
mod job;
mod lanes;
mod lines;
mod lint;
mod parts;
mod release_check;
mod run;
mod schedule;
mod sim;
mod summary;
mod test;
mod tidy;
mod tools;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, bail};

const HELP: &str = "\
cargo xtask test [PART...] [--changed [REV]|--rest|--all] [--list] [--full|--sample] [--against java] [--lanes COUNT]
    installs what the tests need and runs them: the named parts, or else the first tier, which is
    the lints, the crates' tests, the simulators and the main suites with real clients
    quick             only the crates' tests; needs just Rust and a C compiler
    --changed [REV]   runs the first tier, and the parts that the changes since REV can affect, committed
                      or not; REV defaults to origin/main
    --rest            runs the second tier: every other part that CI runs
    --all             runs both tiers
    --list            lists the selected parts, or else all, and runs nothing
    --full            runs every test, seed and layout of the selected parts, or else of both tiers;
                      the default if only named parts are selected
    --sample          limits each part to a sample; the default otherwise
    --against java    runs the suites of interop/ on Apache ZooKeeper instead, to validate
                      the suites themselves
    --lanes 1         number of suites to run in parallel (default 3)
    With CI=true in the environment nothing may be skipped. ZOOID=FILE tests that binary instead
    of building one.

cargo xtask release-check [GROUP|PART...] [--list|--status] [--for TIME] [--retry|--again] [--seed N]
    runs every test of a release, or the named groups and parts, and continues where the last run stopped;
    exits with 0 only if all of them have passed on this commit
    --list            lists the parts with their estimated durations, and runs nothing
    --status          prints each part's commit and result, and runs nothing
    --for 2h          starts only parts that are estimated to end within this time (s, m, h)
    --retry           also runs the parts that failed or were skipped on this commit
    --again           also runs those that passed
    --seed N          shifts the seeds of the long simulations, the soak and the random disasters by N

cargo xtask tidy [--update]
    checks the project's rules: dependencies between crates, sizes of files, links, wording, foreign hosts
    --update          first regenerates crates/README.md and the figures in README.md

cargo xtask lines [REV]
    counts the code lines of the product, tests and tools, and those added and deleted since REV (default HEAD)

cargo xtask fuzz [TARGET...] [--for TIME] [--replay FILE]
    runs the fuzz targets of fuzz/, all or the named ones, from the checked-in corpus, with a fixed
    seed and number of executions
    --for 10m         runs each target for this duration (s, m, h) with a random seed
    --replay FILE     runs one target on one input

cargo xtask sim [defaults] [--for TIME | --hours N] [--seed N] [--threads N] [--java none|some|mixed|only]
    simulates ensembles under fault injection, with seeds that the tests do not use
    defaults          uses only Zooid members with the shipped settings
    --hours N         runs N ensemble-hours, and continues past failing seeds
    --run N           replays one run and prints its trace (--tail LINES)
    --shrink N        reduces a failing run to the faults that cause the failure

cargo xtask sim storage [--hours N] [--seed N] [--run N]
    adds storage faults and operator mistakes, and prints how they ended
    --seeds N         runs N seeds of each scenario instead (--only NAME)
    --protections off imitates a release without self-repair

cargo xtask dist [--machine amd64|arm64]... [--out DIR]
    builds all release artifacts reproducibly: static binaries, images, Debian packages, wheels,
    manual pages, completions, SBOMs, checksums, in target/dist
    --binary FILE     packages this native binary instead of building one; omits the Python package
    --only image      omits all other artifacts
    --build DIR       cargo's target directory, for comparing two builds

cargo xtask demo kafka
    downloads Apache Kafka, runs it on Zooid and reports each step

cargo xtask bench-compare [--only ROW]... [--rounds COUNT] [--seconds SECONDS] [--warm-up SECONDS]
    compares one and three servers of Zooid, Apache ZooKeeper and etcd, in about 30 minutes; saves the raw results
    in target/bench, and rewrites the figures of docs/reference/benchmarks.md
    --only ROW        measures and prints some rows, and leaves the page; `bench-compare rows` lists them
    --quick           the same for the basic rows, in one round
    --targets         the same for the write and mixed rows, in one round
    --rounds 3        samples of each figure
    --seconds 1.5     duration of each sample
    --warm-up 20      seconds of load per Java member before the first sample
    --collector FLAG  gives Java this collector, such as -XX:+UseG1GC, instead of the winner of a trial
    --large-tree N    also prints the write rate and p99 with N million nodes
    --render FILE     rewrites the page from raw results instead of measuring; repeat it to combine files
    ZOOID, BENCH_ETCD, BENCH_COMPARE, BENCH_ECHO and BENCH_LIMIT name prebuilt binaries; the last three are examples
    of zooid-bench. BENCH_BASELINE names a second Zooid binary, whose results are only printed.

cargo xtask bench-scale [--large] [--quick] [--only PART]...
    measures how costs scale with nodes, sessions, watches, children and values; writes tables and charts
    to target/bench/scale-report. --large goes up to ten million nodes.

cargo xtask bench-instructions [--update]
    counts the instructions of the microbenchmarks (crates/microbench) and compares them with
    bench/instructions.txt, or updates that file";

fn main() -> ExitCode {
    end_quietly_without_a_reader();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match run(&arguments) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// The exit code of a process killed by SIGPIPE.
const AS_BY_SIGPIPE: i32 = 128 + 13;

/// `println!` panics when the pipe is closed, for example by `head`.
fn end_quietly_without_a_reader() {
    let complain = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let text = panic.payload().downcast_ref::<String>();
        if text.is_some_and(|text| text.starts_with("failed printing to stdout")) {
            std::process::exit(AS_BY_SIGPIPE);
        }
        complain(panic);
    }));
}

/// Returns true if all checks passed.
fn run(arguments: &[String]) -> Result<bool> {
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match words.as_slice() {
        [] | ["help", ..] | [.., "--help" | "-h"] => {
            println!("{HELP}");
            Ok(true)
        }
        ["test", rest @ ..] => test::test(rest),
        ["release-check", rest @ ..] => release_check::release_check(rest),
        ["tidy"] => tidy::print(),
        ["tidy", "--update"] => tidy::update().and_then(|()| tidy::print()),
        ["lines"] => lines::print("HEAD"),
        ["lines", revision] => lines::print(revision),
        ["fuzz", rest @ ..] => fuzz::fuzz(rest),
        ["dist", rest @ ..] => dist::dist(rest),
        ["demo", "kafka"] => demo::kafka(),
        ["bench-compare", "rows"] => {
            print!("{}", bench::rows());
            Ok(true)
        }
        ["bench-compare", rest @ ..] => bench::compare(rest),
        ["bench-scale", rest @ ..] => bench::scale(rest),
        ["sim", rest @ ..] => sim::sim(rest),
        ["bench-instructions"] => instructions::run(false),
        ["bench-instructions", "--update"] => instructions::run(true),
        _ => bail!("unknown command: {}\n\n{HELP}", words.join(" ")),
    }
}

/// Returns the repository root. Prefers the path from `cargo run`, because the compiled-in path is wrong when two
/// clones share a target directory.
fn repo() -> PathBuf {
    let xtask = std::env::var_os("CARGO_MANIFEST_DIR")
        .map_or_else(|| PathBuf::from(env!("CARGO_MANIFEST_DIR")), PathBuf::from);
    let root = xtask
        .parent()
        .expect("xtask is a directory of the repository");
    root.to_path_buf()
}

/// Cargo's target directory, which also holds test logs and downloads.
fn target() -> PathBuf {
    match std::env::var_os("CARGO_TARGET_DIR") {
        Some(dir) => repo().join(dir),
        None => repo().join("target"),
    }
}

/// The directory of the test binaries, built with the `checked` profile.
fn checked() -> PathBuf {
    target().join("checked")
}

/// The server binary to benchmark: the release build, or `$ZOOID`.
fn zooid() -> PathBuf {
    named().unwrap_or_else(|| target().join("release/zooid"))
}

/// The server binary to test.
fn tested() -> PathBuf {
    named().unwrap_or_else(|| checked().join("zooid"))
}

fn named() -> Option<PathBuf> {
    let file = std::env::var_os("ZOOID")?;
    Some(std::env::current_dir().unwrap_or_default().join(file))
}
