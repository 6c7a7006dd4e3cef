//! Compares Zooid with Apache ZooKeeper, etcd and a minimal server (`compare`), and measures how it scales (`scale`).
//!
//! `loads` runs the `workloads` on a `cluster` of each product, with the `generators`. `large` and `failover` start
//! their own servers. All of them record `results`, which `page` renders.

mod cluster;
mod environment;
mod failover;
mod generators;
mod large;
mod load;
mod loads;
mod options;
pub(crate) mod page;
mod plot;
mod results;
mod scale;
pub(crate) mod summary;
mod tls;
mod workloads;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, bail};

use loads::LoadRunner;
use options::Options;
pub(crate) use options::rows;
use results::{Recorder, Results};
pub(crate) use scale::scale;

use crate::{repo, target, tools};

/// The compared release of Apache ZooKeeper.
const JAVA_RELEASE: &str = "3.10.0";

/// Measures the selected rows and prints them. A run of all rows also rewrites the benchmark page.
pub(crate) fn compare(words: &[&str]) -> Result<bool> {
    let options = Options::parse(words)?;
    let results = match &options.render[..] {
        [] => Results::read(&[measure(&options)?])?,
        files => Results::read(files)?,
    };
    println!("\n{}", page::report(&results));
    for failure in &results.failures {
        eprintln!("{failure}");
    }
    if options.is_complete() {
        page::publish(&results)?;
        summary::update()?;
    }
    Ok(results.failures.is_empty())
}

/// Returns the path of the raw results.
fn measure(options: &Options) -> Result<PathBuf> {
    prepare(&["compare", "delay", "echo", "limit"])?;
    if options.wants("java-client") {
        generators::compile_java_client()?;
    }
    let identity = tls::identity(&fresh("clusters")?)?;
    let file = target().join(format!(
        "bench/results-{}.jsonl",
        UNIX_EPOCH.elapsed()?.as_secs()
    ));
    let recorder = Recorder::create(&file)?;
    println!("raw results: {}", file.display());
    environment::record(options, &recorder)?;
    let loads = LoadRunner::new(options, &recorder);
    for size in [1, 3] {
        for groups in workloads::ON_ONE_CLUSTER {
            loads.run(groups, size, None)?;
        }
    }
    recorder.attempt("memory and startup", large::footprint(options, &recorder))?;
    failover::run(options, &recorder)?;
    loads.run(workloads::TLS, 1, Some(&identity))?;
    recorder.attempt("snapshots", large::snapshots(options, &recorder))?;
    Ok(file)
}

/// Builds the server and examples of `zooid-bench`, and fetches Apache ZooKeeper.
fn prepare(examples: &[&str]) -> Result<()> {
    for tool in ["java", "mvn"] {
        if let Err(reason) = tools::provide(tool) {
            bail!("{reason}");
        }
    }
    if std::env::var_os("ZOOID").is_none() {
        succeed(Command::new("cargo").args(["build", "--release", "--package", "zooid-cli"]))?;
    }
    for example in examples.iter().filter(|it| prebuilt(it).is_none()) {
        let build = [
            "build",
            "--release",
            "--package",
            "zooid-bench",
            "--example",
            example,
        ];
        succeed(Command::new("cargo").args(build))?;
    }
    succeed(
        Command::new(repo().join("interop/harness/oracle/install"))
            .arg(JAVA_RELEASE)
            .env("INTEROP_OUT", interop_out()),
    )
}

/// The command `interop/run` with these arguments.
fn interop(words: &str) -> Command {
    let mut command = Command::new(repo().join("interop/run"));
    command.args(words.split(' '));
    command.env("INTEROP_OUT", interop_out());
    command.env("REFERENCE", JAVA_RELEASE);
    command
}

fn java_library() -> PathBuf {
    interop_out().join("oracle").join(JAVA_RELEASE).join("lib")
}

fn interop_out() -> PathBuf {
    std::env::var_os("INTEROP_OUT").map_or_else(|| target().join("interop"), PathBuf::from)
}

/// The binary of an example of `zooid-bench`.
fn example(name: &str) -> PathBuf {
    prebuilt(name).unwrap_or_else(|| target().join("release/examples").join(name))
}

/// The binary that `$BENCH_<NAME>` names.
fn prebuilt(name: &str) -> Option<PathBuf> {
    std::path::absolute(std::env::var_os(format!("BENCH_{}", name.to_uppercase()))?).ok()
}

/// Creates an empty directory for a server. All such directories are on the same disk.
fn fresh(name: &str) -> Result<PathBuf> {
    let dir = target().join("bench").join(name);
    remove(&dir)?;
    std::fs::create_dir_all(&dir)?;
    Ok(dir)
}

fn remove(dir: &Path) -> Result<()> {
    if dir.exists() {
        std::fs::remove_dir_all(dir).with_context(|| dir.display().to_string())?;
    }
    Ok(())
}

fn succeed(command: &mut Command) -> Result<()> {
    let status = command.current_dir(repo()).status()?;
    if !status.success() {
        bail!("{:?} failed with {status}", command.get_program());
    }
    Ok(())
}

/// Removes duplicates, and keeps the order.
fn distinct<T: PartialEq>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut found = Vec::new();
    for item in items {
        if !found.contains(&item) {
            found.push(item);
        }
    }
    found
}
