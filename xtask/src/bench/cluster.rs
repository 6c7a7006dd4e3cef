//! Controls the members of a compared product, which `interop/tools/bench/launch.py` runs with the suites' harness.

use std::cell::RefCell;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result};
use serde_json::{Value, from_value, json};

use super::tls::Identity;
use super::{example, fresh, interop, java_library, prebuilt, remove, succeed};
use crate::{repo, target, tools, zooid};

/// A compared implementation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Product {
    Zooid,
    /// The Zooid binary that `$BENCH_BASELINE` names. Its results are never published.
    Baseline,
    Java,
    Etcd,
    /// The example `limit` with these flags. It only replicates and syncs writes.
    Minimal(&'static str),
    /// The example `echo`, which is the minimal server for reads.
    Echo,
}

impl Product {
    /// The available implementations of ZooKeeper.
    pub(crate) fn zookeepers() -> impl Iterator<Item = Product> {
        let all = [Product::Zooid, Product::Baseline, Product::Java];
        all.into_iter().filter(|it| it.is_available(1))
    }

    pub(crate) fn column(self) -> &'static str {
        match self {
            Product::Zooid => "Zooid",
            Product::Baseline => "baseline",
            Product::Java => "ZooKeeper",
            Product::Etcd => "etcd",
            Product::Minimal("") | Product::Echo => "minimal server",
            Product::Minimal(flags) => flags,
        }
    }

    pub(crate) fn is_available(self, size: usize) -> bool {
        match self {
            Product::Baseline => prebuilt("baseline").is_some(),
            Product::Echo => size == 1,
            _ => true,
        }
    }

    pub(crate) fn zooid_binary(self) -> PathBuf {
        let baseline = prebuilt("baseline").filter(|_| self == Product::Baseline);
        baseline.unwrap_or_else(zooid)
    }
}

/// The latency that is added for every product.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Delay {
    pub(crate) sync_ms: u8,
    /// Between members.
    pub(crate) round_trip_ms: u8,
}

impl Delay {
    pub(crate) const NONE: Delay = Delay::sync(0);

    pub(crate) const fn sync(sync_ms: u8) -> Delay {
        Delay {
            sync_ms,
            round_trip_ms: 0,
        }
    }

    /// The beginning of a row's label.
    pub(crate) fn label(self) -> String {
        match (self.sync_ms, self.round_trip_ms) {
            (0, 0) => String::new(),
            (sync, 0) => format!("{sync} ms sync: "),
            (sync, round_trip) => format!("{sync} ms sync, {round_trip} ms RTT: "),
        }
    }
}

/// Serving members. Dropping the cluster kills them.
pub(crate) struct Cluster {
    pub(crate) product: Product,
    pub(crate) dir: PathBuf,
    /// The client addresses of all members, separated by commas.
    pub(crate) addresses: String,
    /// The time from process start to the first reply.
    pub(crate) startup_ms: f64,
    /// The certificate to trust, if clients must use TLS.
    pub(crate) certificate: Option<PathBuf>,
    /// The data directories to delete on drop.
    temporary: Vec<PathBuf>,
    launcher: RefCell<Child>,
}

impl Cluster {
    /// Starts `size` members with empty, temporary data directories. [`Cluster::set_delay`] can then slow down what
    /// `delay` names.
    pub(crate) fn start(
        product: Product,
        size: usize,
        java: &[&str],
        tls: Option<&Identity>,
        delay: Delay,
    ) -> Result<Cluster> {
        static STARTED: AtomicUsize = AtomicUsize::new(0);
        let number = STARTED.fetch_add(1, Ordering::Relaxed);
        let dir = fresh(&format!("clusters/{number}"))?;
        let lines = tls.map(Identity::settings).unwrap_or_default();
        let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
        let mut cluster = Cluster::launch_with(product, size, &dir, &lines, java, delay)?;
        cluster.certificate = tls.map(|it| it.certificate.clone());
        cluster.temporary = (1..=size).map(|id| data_dir(&dir, id)).collect();
        Ok(cluster)
    }

    /// Starts `size` members on the data in `dir`, with additional `zoo.cfg` lines and JVM options.
    pub(crate) fn launch(
        product: Product,
        size: usize,
        dir: &Path,
        lines: &[&str],
        java: &[&str],
    ) -> Result<Cluster> {
        Cluster::launch_with(product, size, dir, lines, java, Delay::NONE)
    }

    fn launch_with(
        product: Product,
        size: usize,
        dir: &Path,
        lines: &[&str],
        java: &[&str],
        delay: Delay,
    ) -> Result<Cluster> {
        let delays = [("disk", delay.sync_ms), ("link", delay.round_trip_ms)];
        let delays = Vec::from_iter(delays.iter().filter(|it| it.1 > 0).map(|it| it.0));
        let (name, binary, flags) = match product {
            Product::Zooid | Product::Baseline => ("zooid", product.zooid_binary(), vec![]),
            Product::Java => ("java", java_library(), java.to_vec()),
            Product::Etcd => ("etcd", etcd()?, vec![]),
            Product::Minimal(it) => ("limit", example("limit"), it.split_whitespace().collect()),
            Product::Echo => ("echo", example("echo"), vec![]),
        };
        let spec = json!({
            "product": name, "binary": binary, "folder": dir, "size": size, "lines": lines, "flags": flags,
            "delays": delays, "delay_program": example("delay"),
        });
        let mut command = interop("bench launch");
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut cluster = Cluster {
            product,
            dir: dir.to_owned(),
            addresses: String::new(),
            startup_ms: 0.0,
            certificate: None,
            temporary: Vec::new(),
            launcher: command.arg(spec.to_string()).spawn()?.into(),
        };
        (cluster.startup_ms, cluster.addresses) = from_value(cluster.exchange("")?)?;
        Ok(cluster)
    }

    pub(crate) fn set_delay(&self, delay: Delay) -> Result<()> {
        self.exchange(&format!(
            "delay {} {}\n",
            delay.sync_ms, delay.round_trip_ms
        ))
        .map(drop)
    }

    /// The client addresses of the followers, or of the only member. A single connection uses the first.
    pub(crate) fn followers(&self) -> Result<String> {
        Ok(from_value(self.exchange("followers\n")?)?)
    }

    /// The process IDs of all members, separated by commas.
    pub(crate) fn pids(&self) -> Result<String> {
        Ok(from_value(self.exchange("pids\n")?)?)
    }

    /// An `mntr` value of the first member, or 0 if it is absent. Java omits a metric until it has a value.
    pub(crate) fn metric(&self, name: &str) -> Result<f64> {
        Ok(from_value(self.exchange(&format!("metric {name}\n"))?)?)
    }

    /// The first member's resident memory, in bytes.
    pub(crate) fn resident(&self) -> Result<f64> {
        Ok(from_value(self.exchange("resident\n")?)?)
    }

    /// Waits for snapshots, garbage collection and compilation, which would slow the next product's measurement.
    pub(crate) fn wait_until_idle(&self) -> Result<()> {
        self.exchange("idle\n").map(drop)
    }

    /// Freezes the members while `action` runs.
    pub(crate) fn while_paused<T>(&self, action: impl FnOnce() -> Result<T>) -> Result<T> {
        self.exchange("all pause\n")?;
        let result = action();
        self.exchange("all resume\n").and(result)
    }

    /// Stops the members gracefully.
    pub(crate) fn stop(self) -> Result<()> {
        self.exchange("all stop\n").map(drop)
    }

    fn exchange(&self, request: &str) -> Result<Value> {
        let failure = || format!("the cluster in {} has failed", self.dir.display());
        let Child { stdin, stdout, .. } = &mut *self.launcher.borrow_mut();
        let (stdin, stdout) = stdin.as_mut().zip(stdout.as_mut()).context("no pipes")?;
        stdin.write_all(request.as_bytes()).with_context(failure)?;
        // Only one reply is ever pending, so the buffer takes nothing of the next.
        let reply = BufReader::new(stdout).lines().next();
        Ok(serde_json::from_str(&reply.with_context(failure)??)?)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // `wait` closes the launcher's input, which makes it kill the members.
        let _ = self.launcher.get_mut().wait();
        for dir in &self.temporary {
            // The next run deletes what remains.
            let _ = remove(dir);
        }
    }
}

/// The data directory of a member of the cluster in `dir`.
pub(crate) fn data_dir(dir: &Path, id: usize) -> PathBuf {
    dir.join(format!("{id}/data"))
}

/// Returns the etcd binary: `$BENCH_ETCD`, or one that is installed on first use. Debian's is newer than conda-forge's.
pub(crate) fn etcd() -> Result<PathBuf> {
    if let Some(binary) = std::env::var_os("BENCH_ETCD") {
        return Ok(binary.into());
    }
    let prefix = target().join("bench/etcd");
    let binary = prefix.join("bin/etcd");
    let mut from_debian = Command::new(repo().join("xtask/src/bench/install-etcd"));
    if !binary.exists() && succeed(from_debian.arg(&prefix)).is_err() {
        remove(&prefix)?;
        let install = || {
            tools::provide("micromamba").map_err(anyhow::Error::msg)?;
            let mut command = Command::new("micromamba");
            command.args("create -y -q --override-channels -c conda-forge etcd -p".split(' '));
            succeed(command.arg(&prefix))
        };
        install().context("cannot install etcd; set BENCH_ETCD to an etcd binary")?;
    }
    Ok(binary)
}
