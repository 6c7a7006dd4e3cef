//! Builds the targets in `fuzz/` with libFuzzer on the stable toolchain and runs them from the checked-in corpus.
//!
//! A test run has a fixed seed and execution count, so it is deterministic. A run with `--for` uses a random seed.
//!
//! Most of a test run is spent compiling the libraries again with coverage instrumentation. A sampled run
//! (`INTEROP_SAMPLE=1`) links those of the other tests instead: it runs the whole corpus and fewer, unguided mutations.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, bail};

use crate::parts::{BUILD, TEST_FEATURES};
use crate::test::duration;
use crate::{checked, lanes, repo, target, tools};

struct Target {
    name: &'static str,
    /// The number of executions in a test run: at most two seconds on an idle machine. The corpus already contains what
    /// the fixed seed can find; use `--for` to search for more.
    runs: u32,
}

const fn fuzzed(name: &'static str, runs: u32) -> Target {
    Target { name, runs }
}

const TARGETS: &[Target] = &[
    fuzzed("frames", 6_000),
    fuzzed("handshake", 10_000),
    fuzzed("log", 3_000),
    fuzzed("snapshot_plain", 6_000),
    fuzzed("snapshot_gz", 6_000),
    fuzzed("snapshot_snappy", 8_000),
    fuzzed("config", 100),
    fuzzed("quota", 40_000),
    fuzzed("acl", 80_000),
    fuzzed("path", 80_000),
    fuzzed("jks", 40_000),
    fuzzed("pem", 20_000),
    fuzzed("subject", 80_000),
    fuzzed("tls", 1_000),
    fuzzed("jaas", 20_000),
    fuzzed("digest_md5", 20_000),
    fuzzed("scram", 12_000),
    fuzzed("principal", 6_000),
    fuzzed("dns", 10_000),
    fuzzed("keeper_codec", 10_000),
    fuzzed("keeper_requests", 4_000),
];

/// The maximum input size in bytes, which the memory bounds assume.
const MAX_LEN: &str = "-max_len=8192";

/// The time limit per target in a test run, in seconds.
const MAX_SECONDS: u32 = 60;

/// A sampled run divides the number of executions by this.
const SAMPLE_DIVISOR: u32 = 4;

struct Wish {
    targets: Vec<&'static Target>,
    /// Seconds for each target.
    for_s: Option<u64>,
    replay: Option<PathBuf>,
}

/// Builds and runs the targets. Returns true if no input failed.
pub(crate) fn fuzz(arguments: &[&str]) -> Result<bool> {
    let wish = Wish::read(arguments)?;
    for tool in ["c++", "clippy"] {
        if let Err(reason) = tools::provide(tool) {
            bail!("{reason}");
        }
    }
    let start = Instant::now();
    let is_sampled =
        wish.for_s.is_none() && std::env::var("INTEROP_SAMPLE").is_ok_and(|it| it == "1");
    build(is_sampled)?;
    println!("built in {}", duration(start.elapsed()));
    let bins = checked();
    if let (Some(file), [target]) = (&wish.replay, &wish.targets[..]) {
        let status = Command::new(bins.join(target.name)).arg(file).status()?;
        return Ok(status.success());
    }
    let (mut passed, mut failed) = (0, 0);
    // Each target saturates one CPU.
    let lanes = std::thread::available_parallelism().map_or(1, usize::from);
    let fuzzed = |target: &Target| {
        let start = Instant::now();
        let outcome = run(target, &bins, wish.for_s, is_sampled)?;
        match &outcome {
            Ok(stats) => {
                let took = duration(start.elapsed());
                println!("ok {}: {stats} in {took}", target.name);
            }
            Err(why) => println!("FAIL {}: {why}", target.name),
        }
        Ok(outcome.is_ok())
    };
    for outcome in lanes::run(lanes, wish.targets, |_| false, fuzzed) {
        let outcome: Result<bool> = outcome;
        match outcome? {
            true => passed += 1,
            false => failed += 1,
        }
    }
    println!("{passed} passed, {failed} failed");
    Ok(failed == 0)
}

/// Runs one target and returns its statistics or its failure.
fn run(
    target: &Target,
    bins: &Path,
    for_s: Option<u64>,
    is_sampled: bool,
) -> Result<Result<String, String>> {
    let name = target.name;
    let kept = repo().join("fuzz/corpus").join(name);
    let found = work_dir().join("corpus").join(name);
    let artifacts = repo().join("fuzz/artifacts").join(name);
    if for_s.is_none() && found.exists() {
        // Inputs found by earlier runs would make this run nondeterministic.
        fs::remove_dir_all(&found)?;
    }
    // Use an empty working directory, so that relative paths in a configuration resolve to nothing.
    let nowhere = work_dir().join("nowhere");
    for dir in [&found, &artifacts, &nowhere] {
        fs::create_dir_all(dir).with_context(|| dir.display().to_string())?;
    }
    let log = work_dir().join(format!("{name}.log"));
    let file = File::create(&log).with_context(|| log.display().to_string())?;
    let mut command = Command::new(bins.join(name));
    command
        .args([MAX_LEN, "-rss_limit_mb=2048", "-print_final_stats=1"])
        .arg(format!("-artifact_prefix={}/", artifacts.display()));
    let mut runs = target.runs;
    if is_sampled {
        runs /= SAMPLE_DIVISOR;
        // Without coverage of the libraries, libFuzzer would discard most of the corpus as redundant.
        command.arg("-keep_seed=1");
    }
    match for_s {
        Some(seconds) => command
            .arg(format!("-max_total_time={seconds}"))
            .arg("-timeout=20"),
        // Compared values may be addresses, which differ between runs.
        None => command
            .args(["-seed=1", "-use_cmp=0", "-timeout=200"])
            .arg(format!("-runs={runs}"))
            .arg(format!("-max_total_time={MAX_SECONDS}")),
    };
    let status = command
        .args([&found, &kept])
        .current_dir(&nowhere)
        .stdin(Stdio::null())
        .stdout(file.try_clone()?)
        .stderr(file)
        .status()
        .with_context(|| format!("cannot start {name}"))?;
    let text = String::from_utf8_lossy(&fs::read(&log)?).into_owned();
    let stats = stats(&text);
    if status.success() {
        return Ok(stats.ok_or_else(|| format!("said nothing of its end ({})", log.display())));
    }
    let mut why = format!("ended with {status} (log: {})", log.display());
    // Omit the hex dump of the input and the fuzzer's own function list.
    let telling = |line: &&str| {
        line.contains("panicked at")
            || line.starts_with("==")
            || line.contains("allocation of")
            || line.contains("Base64:")
    };
    let lines: Vec<&str> = text.lines().collect();
    for (at, line) in lines.iter().enumerate().filter(|(_, line)| telling(line)) {
        why += &format!("\n  {line}");
        if line.contains("panicked at") {
            why += &format!("\n  {}", lines.get(at + 1).unwrap_or(&""));
        }
    }
    if let Some((_, input)) = text.rsplit_once("Test unit written to ") {
        let input = input.lines().next().unwrap_or_default();
        why += &format!("\n  again: cargo xtask fuzz {name} --replay {input}");
    }
    Ok(Err(why))
}

/// Parses the execution count and coverage from libFuzzer's final output.
fn stats(log: &str) -> Option<String> {
    let done = log.lines().rev().find(|line| line.contains("\tDONE "))?;
    let mut words = done.split_whitespace();
    let runs = words.next()?.trim_start_matches('#').to_owned();
    let coverage = words.skip_while(|word| *word != "cov:").nth(1)?.to_owned();
    let corpus = log.lines().find(|line| line.contains("\tINITED "))?;
    let inited = corpus.split_whitespace().next()?.trim_start_matches('#');
    Some(format!(
        "{runs} executions, the first {inited} for the corpus, {coverage} edges covered"
    ))
}

/// Builds the targets, sharing compiled dependencies with the other tests. Clippy does the compilation, so a warning
/// fails the build and no separate lint pass is needed.
fn build(is_sampled: bool) -> Result<()> {
    let wrapper = if is_sampled {
        "xtask/compile.sh"
    } else {
        "fuzz/instrument.sh"
    };
    let mut cargo = Command::new("cargo");
    cargo
        .args(["build", TEST_FEATURES])
        .args(BUILD)
        .env("RUSTC_WORKSPACE_WRAPPER", repo().join(wrapper))
        .current_dir(repo());
    for target in TARGETS {
        cargo.args(["--bin", target.name]);
    }
    let status = cargo.status().context("cannot start cargo")?;
    if !status.success() {
        bail!("cargo build ended with {status}");
    }
    Ok(())
}

fn work_dir() -> PathBuf {
    target().join("fuzz")
}

impl Wish {
    fn read(arguments: &[&str]) -> Result<Wish> {
        let mut wish = Wish {
            targets: Vec::new(),
            for_s: None,
            replay: None,
        };
        let mut words = arguments.iter();
        while let Some(&word) = words.next() {
            match word {
                "--for" => {
                    let time = words.next().and_then(|time| seconds(time));
                    wish.for_s = Some(time.context("--for needs a time: 90s, 10m or 1h")?);
                }
                "--replay" => {
                    let file = words.next().context("--replay needs a file")?;
                    wish.replay = Some(file.into());
                }
                name => match TARGETS.iter().find(|target| target.name == name) {
                    Some(target) => wish.targets.push(target),
                    None => {
                        let known: Vec<&str> = TARGETS.iter().map(|target| target.name).collect();
                        bail!("unknown target {name}; there are: {}", known.join(" "));
                    }
                },
            }
        }
        if wish.replay.is_some() && wish.targets.len() != 1 {
            bail!("--replay needs one target");
        }
        if wish.targets.is_empty() {
            wish.targets = TARGETS.iter().collect();
        }
        Ok(wish)
    }
}

/// Parses `90s`, `10m` or `1h` into seconds.
fn seconds(time: &str) -> Option<u64> {
    let unit = match time.chars().next_back()? {
        's' => 1,
        'm' => 60,
        'h' => 3600,
        _ => return None,
    };
    let number: u64 = time[..time.len() - 1].parse().ok()?;
    number.checked_mul(unit)
}

/// Reports targets that are in the directory but not in the table, and the reverse.
pub(crate) fn differences() -> std::io::Result<Vec<String>> {
    let mut problems = Vec::new();
    let mut there = Vec::new();
    for entry in fs::read_dir(repo().join("fuzz/fuzz_targets"))? {
        let path = entry?.path();
        if let Some(name) = path.file_stem() {
            there.push(name.to_string_lossy().into_owned());
        }
    }
    for name in &there {
        if !TARGETS.iter().any(|target| target.name == name) {
            problems.push(format!(
                "fuzz/fuzz_targets/{name}.rs: not in the table of xtask/src/fuzz.rs"
            ));
        }
    }
    for Target { name, .. } in TARGETS {
        if !there.iter().any(|found| found == name) {
            problems.push(format!(
                "xtask/src/fuzz.rs: there is no fuzz/fuzz_targets/{name}.rs"
            ));
        }
        if fs::read_dir(repo().join("fuzz/corpus").join(name)).is_err() {
            problems.push(format!("fuzz/corpus/{name}: no inputs are kept"));
        }
    }
    Ok(problems)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_units() {
        assert_eq!(seconds("90s"), Some(90));
        assert_eq!(seconds("2h"), Some(7200));
        for wrong in ["", "s", "5", "1d", "-1s", "99999999999999999999h"] {
            assert_eq!(seconds(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn a_file_is_replayed_on_one_target() {
        assert!(Wish::read(&["--replay", "x"]).is_err());
        assert!(Wish::read(&["frames", "--replay", "x"]).is_ok());
        assert!(Wish::read(&["frame"]).is_err());
        assert_eq!(Wish::read(&["--for", "1h"]).unwrap().for_s, Some(3600));
    }

    #[test]
    fn the_end_of_a_run_is_read() {
        let log = "#17\tINITED cov: 9 ft: 1 corp: 1/1b exec/s: 0 rss: 29Mb\n\
                   #300\tDONE   cov: 12 ft: 8 corp: 4/8b lim: 63 exec/s: 6 rss: 31Mb\n\
                   Done 300 runs in 9 second(s)\n";
        assert_eq!(
            stats(log).unwrap(),
            "300 executions, the first 17 for the corpus, 12 edges covered"
        );
        assert_eq!(stats("#17\tINITED cov: 9"), None);
    }
}
