//! Shows that a refactoring has changed no behaviour.
//!
//! `simulator compare --with PROGRAM [--runs N]` runs the seeds 1 to N of `ensemble`, and a tenth as
//! many of `defaults` and of `storage`, here and in another build of the simulator. Their event logs,
//! statistics and trace hashes must be identical. It prints the trace hash of each seed.

#![allow(
    clippy::disallowed_types,
    reason = "it starts simulators, and is no part of a run"
)]

use std::path::Path;
use std::process::{Command, ExitCode};

use crate::parallel::on_all_processors;

pub(crate) fn main(args: impl Iterator<Item = String>) -> ExitCode {
    let args: Vec<String> = args.collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let (other, runs) = match args[..] {
        ["--with", other] => (other, 200_u64),
        ["--with", other, "--runs", runs] | ["--runs", runs, "--with", other] => {
            (other, runs.parse().unwrap_or(0))
        }
        _ => ("", 0),
    };
    if runs == 0 {
        eprintln!("usage: simulator compare --with PROGRAM [--runs N], where N is at least 1");
        return ExitCode::from(2);
    }
    let own = std::env::current_exe().expect("the simulator has a path");
    let mut seeds: Vec<_> = (1..=runs).map(|seed| ("ensemble", seed)).collect();
    for command in ["defaults", "storage"] {
        seeds.extend((1..=runs.div_ceil(10)).map(|seed| (command, seed)));
    }
    let results = on_all_processors(&seeds, |&(command, seed)| {
        let theirs = report(Path::new(other), command, seed)?;
        let ours = report(&own, command, seed)?;
        // Each report ends with its trace, so neither is a prefix of the other.
        match ours.lines().zip(theirs.lines()).find(|(a, b)| a != b) {
            Some((ours, theirs)) => Err(format!("{ours:?} instead of {theirs:?}")),
            None => Ok(ours.lines().next_back().unwrap_or_default().to_owned()),
        }
    });
    let mut failed = 0;
    for ((command, seed), result) in seeds.iter().zip(results) {
        failed += usize::from(result.is_err());
        match result {
            Ok(trace) => println!("{command} --run {seed}: {trace}"),
            Err(why) => println!("FAIL {command} --run {seed}: {why}"),
        }
    }
    println!("{} passed, {failed} failed", seeds.len() - failed);
    ExitCode::from(u8::from(failed > 0))
}

/// Returns all that a simulator prints about one successful run.
fn report(program: &Path, command: &str, seed: u64) -> Result<String, String> {
    let (seed, tail) = (seed.to_string(), usize::MAX.to_string());
    let output = Command::new(program)
        .args([command, "--run", &seed, "--tail", &tail])
        .output()
        .map_err(|error| format!("cannot start {}: {error}", program.display()))?;
    let text = String::from_utf8_lossy(&output.stdout);
    match text.lines().next_back().unwrap_or_default() {
        last if last.starts_with("trace ") => Ok(text.into_owned()),
        last => Err(format!(
            "{} did not complete the run: {last:?}",
            program.display()
        )),
    }
}
