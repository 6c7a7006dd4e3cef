//! Measures how long writes stop after a leader fails, with `interop/run failover`.

use std::collections::BTreeMap;

use anyhow::Result;

use super::cluster::Product;
use super::results::{Recorder, Row};
use super::{Options, fresh, interop, remove, succeed};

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
        for product in Product::zookeepers() {
            let times = measure(product, words, per_round * options.rounds);
            match recorder.attempt(&format!("{label} on {}", product.column()), times)? {
                Some(times) => times
                    .into_iter()
                    .try_for_each(|ms| recorder.sample(&row, product.column(), ms))?,
                None => recorder.sample(&row, product.column(), None)?,
            }
        }
    }
    Ok(())
}

fn measure(product: Product, words: &str, samples: usize) -> Result<Vec<f64>> {
    let dir = fresh("failover")?;
    let file = dir.join("samples.json");
    let letter = if product == Product::Java { "j" } else { "z" };
    let words =
        format!("failover --failover {words} {TIMEOUTS} --kinds {letter} --rounds {samples}");
    let mut command = interop(&words);
    command.arg("--samples").arg(&file).env("TMPDIR", &dir);
    command.env("ZOOID", product.zooid_binary());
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
