//! Parses the options of `bench-compare`.

use std::path::PathBuf;
use std::str::FromStr;

use anyhow::{Context, Result, bail, ensure};

use Scope::{OnRequest, Published, Quick};

/// Which runs include a row.
#[derive(Clone, Copy, PartialEq)]
enum Scope {
    /// The default run and `--quick`.
    Quick,
    /// The default run.
    Published,
    OnRequest,
}

#[rustfmt::skip]
const ROWS: &[(&str, Scope, &str)] = &[
    ("get", Quick, "getData, 32 x 16"),
    ("set", Quick, "setData, 32 x 16"),
    ("create", Quick, "create, 32 x 16"),
    ("sync", Quick, "1 to 100 clients, each with one request in flight"),
    ("typical", Published, "three members with 1 ms syncs and 1 ms between them; needs root"),
    ("slow-disk", Published, "writes with 1 ms and 4 ms syncs; needs root"),
    ("counts", Published, "system calls and context switches per write"),
    ("application", Published, "a mix of requests from 1,000 sessions"),
    ("java-client", Published, "setData from Apache ZooKeeper's client"),
    ("rate", Published, "latency at fixed request rates"),
    ("fanout", Quick, "one change to 10,000 watchers"),
    ("storm", Quick, "5,000 new sessions"),
    ("tls-get", Quick, "getData over TLS 1.3, 32 x 16"),
    ("tls-set", Quick, "setData over TLS 1.3, 32 x 16"),
    ("tls-storm", Quick, "500 new sessions over TLS 1.3"),
    ("idle", Quick, "memory and startup time of an empty server"),
    ("memory", Published, "memory and startup time with a million nodes"),
    ("start", Published, "the same as memory"),
    ("failover", Published, "write downtime after the leader is killed or frozen"),
    ("tls-failover", OnRequest, "a killed leader, with quorum and client TLS"),
    ("mixed", Published, "getData with 10% and 50% setData, 32 x 16"),
    ("snapshot", OnRequest, "latency while a snapshot of a million nodes is written"),
    ("snapshot-5m", OnRequest, "the same with five million nodes"),
    ("designs", OnRequest, "writes on each design of the minimal server"),
    ("sync-designs", OnRequest, "its designs of group commit, with 1 ms syncs; needs root"),
];

/// The rows that `--targets` selects.
const WRITE_ROWS: [&str; 5] = ["sync", "set", "create", "mixed", "application"];

pub(crate) struct Options {
    /// The selected rows. Empty in the default run.
    only: Vec<&'static str>,
    pub(crate) rounds: usize,
    /// The measured duration of each load.
    pub(crate) seconds: f64,
    /// The duration of Java's warm-up, per member.
    pub(crate) warm_up_seconds: f64,
    /// The JVM option of the only garbage collector to try.
    pub(crate) collector: Option<String>,
    /// Tree sizes in millions of nodes.
    pub(crate) large_trees: Vec<usize>,
    /// Results files to render instead of measuring.
    pub(crate) render: Vec<PathBuf>,
}

impl Options {
    pub(crate) fn parse(words: &[&str]) -> Result<Options> {
        let is_quick = words.contains(&"--quick");
        let mut options = Options {
            only: Vec::new(),
            rounds: if is_quick || words.contains(&"--targets") {
                1
            } else {
                3
            },
            seconds: 1.5,
            warm_up_seconds: 20.0,
            collector: None,
            large_trees: Vec::new(),
            render: Vec::new(),
        };
        let mut words = words.iter().copied();
        while let Some(flag) = words.next() {
            let mut value = || {
                words
                    .next()
                    .with_context(|| format!("{flag} needs a value"))
            };
            match flag {
                "--quick" => {}
                "--targets" => options.only.extend(WRITE_ROWS),
                "--only" => {
                    let name = value()?;
                    let row = ROWS.iter().find(|row| row.0 == name);
                    let row = row.with_context(|| {
                        format!("unknown row {name}; the rows are:\n{}", rows())
                    })?;
                    options.only.push(row.0);
                }
                "--rounds" => match number(flag, value()?, 0)? {
                    0 => {}
                    rounds => options.rounds = rounds,
                },
                "--seconds" => options.seconds = number(flag, value()?, 0.1)?,
                "--warm-up" => options.warm_up_seconds = number(flag, value()?, 0.0)?,
                "--large-tree" => options.large_trees.push(number(flag, value()?, 1)?),
                "--collector" => options.collector = Some(value()?.into()),
                "--render" => options.render.push(value()?.into()),
                _ => bail!("unknown option {flag}; see `cargo xtask help`"),
            }
        }
        if is_quick && options.only.is_empty() {
            options
                .only
                .extend(ROWS.iter().filter(|row| row.1 == Quick).map(|row| row.0));
        }
        Ok(options)
    }

    /// Whether the run measures every table of the page.
    pub(crate) fn is_complete(&self) -> bool {
        self.only.is_empty()
    }

    /// Returns whether a row is selected.
    pub(crate) fn wants(&self, name: &str) -> bool {
        let row = ROWS
            .iter()
            .find(|row| row.0 == name)
            .expect("ROWS lists every row");
        self.only.contains(&name) || self.is_complete() && row.1 != OnRequest
    }

    /// The command line that reproduces this run.
    pub(crate) fn command(&self) -> String {
        let mut text = format!(
            "cargo xtask bench-compare --rounds {} --seconds {} --warm-up {}",
            self.rounds, self.seconds, self.warm_up_seconds
        );
        text.extend(self.collector.iter().map(|it| format!(" --collector {it}")));
        text.extend(self.only.iter().map(|row| format!(" --only {row}")));
        text.extend(
            self.large_trees
                .iter()
                .map(|it| format!(" --large-tree {it}")),
        );
        text
    }
}

fn number<T: FromStr + PartialOrd + std::fmt::Display>(
    flag: &str,
    word: &str,
    min: T,
) -> Result<T> {
    let number: T = word
        .parse()
        .ok()
        .with_context(|| format!("{flag}: invalid number {word}"))?;
    ensure!(number >= min, "{flag}: {word} is less than {min}");
    Ok(number)
}

/// The output of `bench-compare rows`.
pub(crate) fn rows() -> String {
    let row = |(name, scope, about): &(&str, Scope, &str)| {
        let mark = match scope {
            Quick => " (quick)",
            Published => "",
            OnRequest => " (on request)",
        };
        format!("    {name:<16}  {about}{mark}\n")
    };
    ROWS.iter().map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Options> {
        Options::parse(&line.split_whitespace().collect::<Vec<_>>())
    }

    #[test]
    fn options_choose_rows_and_rounds() {
        for (line, wanted, unwanted, rounds) in [
            ("", "memory", "designs", 3),
            ("--quick", "get", "memory", 1),
            ("--quick --only memory", "memory", "get", 1),
            ("--only idle --rounds 5", "idle", "get", 5),
            ("--targets --seconds 4 --large-tree 10", "mixed", "idle", 1),
        ] {
            let options = parse(line).unwrap();
            assert!(options.wants(wanted) && !options.wants(unwanted), "{line}");
            assert_eq!(
                (options.rounds, options.is_complete()),
                (rounds, line.is_empty()),
                "{line}"
            );
        }
        for line in [
            "--only nothing",
            "--loud",
            "--seconds 0",
            "--seconds NaN",
            "--rounds",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
