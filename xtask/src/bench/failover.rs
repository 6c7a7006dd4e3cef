//! Measures how long writes stop after a leader fails, with `interop/run failover`.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::Result;

use super::results::{Recorder, Row};
use super::server::Kind;
use super::{JAVA_RELEASE, Options, fresh, interop_out, remove, succeed};
use crate::repo;

/// The row name, the label, the arguments of the suite, and the samples per round. A frozen Java leader takes longest.
const FAULTS: [(&str, &str, &str, usize); 3] = [
    ("failover", "leader killed", "--faults kill-leader", 2),
    ("failover", "leader frozen", "--faults pause-leader", 1),
    (
        "tls-failover",
        "leader killed",
        "--faults kill-leader --tls",
        2,
    ),
];

/// The timeouts of ZooKeeper's sample configuration.
const TIMEOUTS: &str = "--set tickTime=2000 --set initLimit=10 --set syncLimit=5";

pub(crate) fn run(options: &Options, recorder: &Recorder) -> Result<()> {
    for (name, label, words, per_round) in FAULTS.into_iter().filter(|it| options.wants(it.0)) {
        let row = Row::new(name, label, 3, "ms");
        for kind in Kind::compared() {
            let times = measure(kind, words, per_round * options.rounds);
            match recorder.attempt(&format!("{label} on {}", kind.column()), times)? {
                Some(times) => times
                    .into_iter()
                    .try_for_each(|ms| recorder.sample(&row, kind.column(), ms))?,
                None => recorder.sample(&row, kind.column(), None)?,
            }
        }
    }
    Ok(())
}

fn measure(kind: Kind, words: &str, samples: usize) -> Result<Vec<f64>> {
    let dir = fresh("failover")?;
    let file = dir.join("samples.json");
    let letter = if kind == Kind::Java { "j" } else { "z" };
    let words =
        format!("failover --failover {words} {TIMEOUTS} --kinds {letter} --rounds {samples}");
    let mut command = Command::new(repo().join("interop/run"));
    command.args(words.split(' ')).arg("--samples").arg(&file);
    command
        .env("ZOOID", kind.zooid_binary())
        .env("REFERENCE", JAVA_RELEASE);
    command
        .env("INTEROP_OUT", interop_out())
        .env("TMPDIR", &dir);
    succeed(command.stdout(std::process::Stdio::null()))?;
    let by_kind: BTreeMap<String, BTreeMap<String, Vec<f64>>> =
        serde_json::from_slice(&std::fs::read(file)?)?;
    remove(&dir)?;
    Ok(by_kind
        .into_values()
        .flatten()
        .flat_map(|(_, times)| times)
        .collect())
}
