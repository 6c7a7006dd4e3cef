//! Runs `zooid bench` and parses its JSON output.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, bail};
use serde_json::Value;

use super::cluster::Cluster;
use super::succeed;
use crate::zooid;

/// The JSON output of one run.
#[derive(Debug, Clone)]
pub(crate) struct Measurements(pub(crate) Value);

impl Measurements {
    /// Returns the number at a JSON path such as `latency_us/p99.9`.
    pub(crate) fn get(&self, way: &str) -> Result<f64> {
        let value = way.split('/').fold(&self.0, |value, name| &value[name]);
        value
            .as_f64()
            .with_context(|| format!("the output of zooid bench has no {way}: {}", self.0))
    }
}

/// Runs `zooid bench` against a server with the given arguments. Fails if any reply is an error.
pub(crate) fn bench(server: &Cluster, words: &str) -> Result<Measurements> {
    measure(bench_command(&server.addresses, words), words)
}

/// Runs a load generator that prints the JSON of `zooid bench`. `words` names the run in errors.
pub(crate) fn measure(mut command: Command, words: &str) -> Result<Measurements> {
    // Dirty pages from the previous workload would slow this one's fsyncs.
    succeed(&mut Command::new("sync"))?;
    let output = command
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()?;
    if !output.status.success() {
        bail!("the load `{words}` failed with {}", output.status);
    }
    Ok(Measurements(serde_json::from_slice(&output.stdout)?))
}

/// A run that keeps its sessions and watches open until it is dropped.
pub(crate) struct Held {
    child: Child,
    pub(crate) measurements: Measurements,
}

impl Held {
    pub(crate) fn start(server: &Cluster, words: &str) -> Result<Held> {
        let mut child = bench_command(&server.addresses, words)
            .arg("--hold")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let mut line = String::new();
        BufReader::new(child.stdout.take().context("no stdout")?).read_line(&mut line)?;
        if line.is_empty() {
            bail!("zooid bench {words} failed with {}", child.wait()?);
        }
        Ok(Held {
            child,
            measurements: Measurements(serde_json::from_str(&line)?),
        })
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        // The sessions need not be closed, because the server is stopped next.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub(crate) fn bench_command(address: &str, words: &str) -> Command {
    let mut command = Command::new(zooid());
    command
        .args(["bench", "--json", "--server", address])
        .args(words.split_whitespace());
    command
}
