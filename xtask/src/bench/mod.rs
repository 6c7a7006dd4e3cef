//! Compares Zooid with Apache ZooKeeper and an echo server (`compare`), and measures how it scales (`scale`).
//!
//! `server` starts the server under test and `load` runs `zooid bench`. `loads`, `large`, `crowds` and `tls` contain
//! the benchmarks, and `page` formats their results. `scale` draws its charts with `plot`. `targets` adds
//! ensembles and etcd, which `cluster` starts.

mod cluster;
mod crowds;
mod large;
mod load;
mod loads;
mod page;
mod plot;
mod scale;
mod server;
mod targets;
mod tls;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use page::Page;
pub(crate) use scale::scale;

use crate::{repo, target, tools};

/// The JVM options under load: the fastest combination of collector and heap size tried on two cores.
const JAVA_FLAGS: &[&str] = &["-Xms1g", "-Xmx1g", "-XX:+UseSerialGC"];

/// The default of `--seconds`.
const TARGET_SECONDS: usize = 4;

/// Each row's name, its `--help` description, and whether `--quick` includes it.
const ROWS: &[(&str, &str, bool)] = &[
    (
        "get",
        "getData, 32 x 16, compared with Java and the echo server",
        true,
    ),
    ("set", "setData, 32 x 16", true),
    ("create", "create, 32 x 16", true),
    ("mixed", "90% getData and 10% setData, 32 x 16", true),
    (
        "sync",
        "1, 10 and 100 clients, each with one request in flight",
        true,
    ),
    ("memory", "resident memory of a million nodes", false),
    (
        "start",
        "startup time with a snapshot of a million nodes",
        false,
    ),
    (
        "snapshot",
        "latency while a snapshot of a million nodes is written",
        false,
    ),
    ("snapshot-5m", "the same with five million nodes", false),
    ("fanout", "one change to 10,000 watchers", true),
    ("storm", "5,000 new sessions", true),
    ("tls-get", "getData over TLS 1.3, 32 x 16", true),
    ("tls-set", "setData over TLS 1.3, 32 x 16", true),
    ("tls-storm", "500 new sessions over TLS 1.3", true),
    (
        "tls-failover",
        "leader failover, with quorum and client TLS",
        false,
    ),
    (
        "idle",
        "an empty server: memory, binary size, startup time",
        true,
    ),
];

type Part = fn(&Options) -> Result<Vec<page::Line>>;

/// The benchmark groups, in execution order.
const PARTS: &[(&str, Part)] = &[
    ("loads", loads::run),
    ("crowds", crowds::run),
    ("tls", tls::loads),
    ("tls-failover", tls::fail_over),
    ("memory", large::memory),
    ("start", large::start),
    ("snapshot", large::snapshots),
    ("snapshot-5m", large::snapshots_5m),
    ("idle", crowds::idle),
];

/// The options of a comparison.
pub(crate) struct Options {
    quick: bool,
    only: Vec<String>,
    rounds: usize,
    /// Whether to run the workloads of `targets` in place of the rows.
    targets: bool,
    /// The measured duration of each of those workloads.
    seconds: usize,
    /// The sizes of their large trees, in millions of nodes.
    large_trees: Vec<usize>,
}

impl Options {
    fn parse(words: &[&str]) -> Result<Options> {
        let mut options = Options {
            quick: false,
            only: Vec::new(),
            rounds: 0,
            targets: false,
            seconds: TARGET_SECONDS,
            large_trees: Vec::new(),
        };
        let mut words = words.iter();
        while let Some(word) = words.next() {
            match *word {
                "--quick" => options.quick = true,
                "--only" => {
                    let row = words.next().context("--only ROW")?;
                    if !ROWS.iter().any(|(name, _, _)| name == row) {
                        let names: Vec<&str> = ROWS.iter().map(|row| row.0).collect();
                        bail!("unknown row {row}; expected one of {}", names.join(", "));
                    }
                    options.only.push((*row).to_owned());
                }
                "--rounds" => {
                    let count = words.next().context("--rounds COUNT")?;
                    options.rounds = count.parse().context("--rounds COUNT")?;
                }
                "--targets" => options.targets = true,
                "--seconds" => options.seconds = positive(words.next(), "--seconds SECONDS")?,
                "--large-tree" => {
                    let millions = positive(words.next(), "--large-tree MILLIONS")?;
                    options.large_trees.push(millions);
                }
                other => bail!(
                    "unknown option: {other} (--quick, --only ROW, --rounds COUNT, --targets, --seconds SECONDS, \
                     --large-tree MILLIONS)"
                ),
            }
        }
        if options.targets && (options.quick || !options.only.is_empty()) {
            bail!("--targets cannot be combined with --quick or --only");
        }
        if !options.targets
            && (options.seconds != TARGET_SECONDS || !options.large_trees.is_empty())
        {
            bail!("--seconds and --large-tree need --targets");
        }
        if options.rounds == 0 {
            options.rounds = if options.quick || options.targets {
                1
            } else {
                3
            };
        }
        Ok(options)
    }

    /// Returns whether a row is selected.
    fn wants(&self, name: &str) -> bool {
        let quick = ROWS.iter().any(|row| row.0 == name && row.2);
        if self.only.is_empty() {
            !self.quick || quick
        } else {
            self.only.iter().any(|only| only == name)
        }
    }

    /// The command line that reproduces this run.
    fn command(&self) -> String {
        let mut text = "cargo xtask bench-compare".to_owned();
        if self.quick {
            text += " --quick";
        }
        if self.targets {
            text += &format!(" --targets --seconds {}", self.seconds);
        }
        for millions in &self.large_trees {
            text += &format!(" --large-tree {millions}");
        }
        for row in &self.only {
            text += &format!(" --only {row}");
        }
        text + &format!(" --rounds {}", self.rounds)
    }
}

fn positive(word: Option<&&str>, usage: &str) -> Result<usize> {
    let number = word.and_then(|word| word.parse().ok()).filter(|it| *it > 0);
    number.with_context(|| format!("{usage}: expected a positive integer"))
}

/// Runs the selected rows. Without `--only`, writes `bench/RESULTS.md`, or `bench/QUICK.md` with `--quick`.
pub(crate) fn compare(words: &[&str]) -> Result<bool> {
    let options = Options::parse(words)?;
    if options.targets {
        prepare("compare")?;
        return targets::run(&options);
    }
    prepare("echo")?;
    let (mut lines, mut failed) = (Vec::new(), Vec::new());
    let mut page = Page::new(&options.command())?;
    for (name, part) in PARTS {
        // One failure must not discard the other results.
        match part(&options) {
            Ok(more) => lines.extend(more),
            Err(error) => {
                eprintln!("{name} failed: {error:#}");
                failed.push(format!("{name} failed: {error:#}"));
            }
        }
        page.set(&lines, &failed)?;
        // Save results now in case a later row fails. A partial run does not overwrite the full report.
        if options.only.is_empty() {
            page.write(options.quick)?;
        }
    }
    println!("{}", page.text());
    Ok(failed.is_empty())
}

/// Builds the server and an example of `zooid-bench`, and fetches Apache ZooKeeper.
fn prepare(example: &str) -> Result<()> {
    for tool in ["java", "mvn"] {
        if let Err(reason) = tools::provide(tool) {
            bail!("{reason}");
        }
    }
    if std::env::var_os("ZOOID").is_none() {
        succeed(Command::new("cargo").args(["build", "--release", "--package", "zooid-cli"]))?;
    }
    if prebuilt(example).is_none() {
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
            .env("INTEROP_OUT", interop_out()),
    )
}

fn interop_out() -> PathBuf {
    std::env::var_os("INTEROP_OUT").map_or_else(|| target().join("interop"), PathBuf::from)
}

/// The binary of an example of `zooid-bench`: the echo server or the load generator `compare`.
fn example(name: &str) -> PathBuf {
    prebuilt(name).unwrap_or_else(|| target().join("release/examples").join(name))
}

/// The binary that `$BENCH_ECHO` or `$BENCH_COMPARE` names.
fn prebuilt(example: &str) -> Option<PathBuf> {
    std::env::var_os(format!("BENCH_{}", example.to_uppercase())).map(PathBuf::from)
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

/// The help of `bench-compare`.
pub(crate) fn rows() -> String {
    let row = |(name, about, quick): &(&str, &str, bool)| {
        let mark = if *quick { " (quick)" } else { "" };
        format!("    {name:<16}  {about}{mark}\n")
    };
    ROWS.iter().map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_choose_rows() {
        let all = Options::parse(&[]).expect("nothing is fine");
        assert!(all.wants("memory") && all.wants("get") && all.rounds == 3);
        let quick = Options::parse(&["--quick"]).expect("known");
        assert!(!quick.wants("memory") && quick.wants("get") && quick.rounds == 1);
        let only = Options::parse(&["--only", "idle", "--rounds", "5"]).expect("known");
        assert!(only.wants("idle") && !only.wants("get") && only.rounds == 5);
        assert_eq!(
            only.command(),
            "cargo xtask bench-compare --only idle --rounds 5"
        );
        assert!(Options::parse(&["--only", "nothing"]).is_err());
        assert!(Options::parse(&["--loud"]).is_err());
    }

    #[test]
    fn options_of_the_targets_are_checked() {
        let parse = |line: &str| Options::parse(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(
            parse("--targets --large-tree 10").expect("known").command(),
            "cargo xtask bench-compare --targets --seconds 4 --large-tree 10 --rounds 1"
        );
        for line in [
            "--large-tree 1",
            "--targets --quick",
            "--targets --seconds 0",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
