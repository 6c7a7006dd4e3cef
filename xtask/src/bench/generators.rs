//! Runs the load generator that a workload needs.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use super::cluster::{Cluster, Product};
use super::load::{Measurements, bench_command, measure};
use super::workloads::Load;
use super::{example, java_library, succeed};
use crate::{repo, target};

/// The unmeasured start of each load, in which connections reach a steady state.
const RAMP_UP_SECONDS: f64 = 0.25;

const PERF_EVENTS: [&str; 2] = ["raw_syscalls:sys_enter", "context-switches"];

/// Measures a load for `seconds`, then waits for the cluster's background work.
pub(crate) fn generate(load: Load, cluster: &Cluster, seconds: f64) -> Result<Measurements> {
    let measurements = match load {
        Load::Requests(words) => measure(compare(cluster, words, seconds)?, words),
        Load::Waiting(clients) => compare_with_lone_writes(cluster, clients, seconds),
        Load::Counted => count_events(cluster, seconds),
        Load::JavaClient => measure(java_client(cluster, seconds), "Java client"),
        Load::Bench(words) => {
            let words =
                format!("{words} --timeout 120000 --warm-up {RAMP_UP_SECONDS} --seconds {seconds}");
            let mut command = bench_command(&cluster.addresses, &words);
            if let Some(certificate) = &cluster.certificate {
                command.arg("--tls-ca").arg(certificate);
            }
            measure(command, &words)
        }
    }?;
    cluster.wait_until_idle()?;
    Ok(measurements)
}

/// Builds the command of the `compare` example. A single connection goes to a follower.
fn compare(cluster: &Cluster, words: &str, seconds: f64) -> Result<Command> {
    let words: Vec<&str> = words.split(' ').collect();
    let (shape, options) = words.split_at(3);
    let mut command = Command::new(example("compare"));
    command.arg(match cluster.product {
        Product::Etcd => "etcd",
        _ => "zookeeper",
    });
    command.arg(match shape {
        [_, "1", _] => cluster.followers()?,
        _ => cluster.addresses.clone(),
    });
    command.args(shape).arg(seconds.to_string());
    command
        .arg(format!("warm-up={RAMP_UP_SECONDS}"))
        .args(options);
    if matches!(cluster.product, Product::Minimal(_) | Product::Echo) {
        // They have no nodes to list and delete.
        command.arg("keep");
    }
    Ok(command)
}

/// The limit is the rate at which every client has the latency of a lone one.
fn compare_with_lone_writes(
    cluster: &Cluster,
    clients: usize,
    seconds: f64,
) -> Result<Measurements> {
    let run = |words: &str, seconds| measure(compare(cluster, words, seconds)?, words);
    let lone_us = run("set 1 1 warm-up=0.05", seconds / 4.0)?.get("latency_us/p50")?;
    let mut output = run(&format!("set {clients} 1"), seconds)?;
    let limit = clients as f64 * 1e6 / lone_us;
    output.0["percent_of_limit"] = (output.get("rate")? / limit * 100.0).into();
    output.0["lone_us"] = lone_us.into();
    Ok(output)
}

/// Counts the events of all threads of all members, per write. The counts include about ten writes of setup.
fn count_events(cluster: &Cluster, seconds: f64) -> Result<Measurements> {
    let load = compare(cluster, "set 1 1 keys=1 warm-up=0 keep", seconds)?;
    let report = cluster.dir.join("perf.csv");
    let mut perf = Command::new("perf");
    perf.args(["stat", "-x,", "-e", &PERF_EVENTS.join(",")]);
    perf.args(["-p", &cluster.pids()?, "-o"]).arg(&report);
    perf.arg("--").arg(load.get_program()).args(load.get_args());
    let output =
        measure(perf, "perf stat").context("counting needs perf, and root for its tracepoint")?;
    events_per_write(&std::fs::read_to_string(report)?, output.get("in_all")?)
}

fn events_per_write(report: &str, writes: f64) -> Result<Measurements> {
    let per_write = |event: &str| {
        let line = report
            .lines()
            .find(|line| line.split(',').nth(2) == Some(event));
        let count: Option<f64> = line.and_then(|line| line.split(',').next()?.parse().ok());
        let count = count.with_context(|| format!("perf did not count {event}: {report}"))?;
        Ok((event.to_owned(), count / writes))
    };
    PERF_EVENTS
        .into_iter()
        .map(per_write)
        .collect::<Result<_>>()
        .map(Measurements)
}

fn java_class_path() -> String {
    format!("{0}:{0}/*", java_library().display())
}

fn java_client_classes() -> PathBuf {
    target().join("bench/java-client")
}

pub(crate) fn compile_java_client() -> Result<()> {
    let mut javac = Command::new("javac");
    javac
        .args(["--release", "25"])
        .args(["-nowarn", "-proc:none", "-cp", &java_class_path(), "-d"])
        .arg(java_client_classes());
    succeed(javac.arg(repo().join("xtask/src/bench/JavaClientLoad.java")))
}

fn java_client(cluster: &Cluster, seconds: f64) -> Command {
    let classes = format!("{}:{}", java_class_path(), java_client_classes().display());
    let mut command = Command::new("java");
    // The optimising compiler would still compete with the servers during the measurement.
    command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmn32m"]);
    command.args(["-Dzookeeper.log.level=ERROR", "-cp", &classes]);
    command.args(["JavaClientLoad", &cluster.addresses, "32"]);
    command.args([seconds / 2.0, seconds].map(|it| it.to_string()));
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_that_perf_did_not_count_is_an_error() {
        let report = "# started\n\n130,,raw_syscalls:sys_enter,9,100.00,,\n75,,context-switches,9,100.00,,\n";
        let counts = events_per_write(report, 10.0).unwrap();
        assert_eq!(PERF_EVENTS.map(|it| counts.get(it).unwrap()), [13.0, 7.5]);
        assert!(events_per_write(&report.replace("75", "<not counted>"), 10.0).is_err());
    }
}
