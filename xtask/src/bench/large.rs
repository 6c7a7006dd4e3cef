//! Benchmarks the cost of the tree's size: memory, startup time, and requests during snapshots.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, bail, ensure};

use super::cluster::{Cluster, Product, data_dir};
use super::load::bench;
use super::results::{RATE, Recorder, Row};
use super::{Options, fresh, remove, succeed};

pub(crate) const MILLION: usize = 1_000_000;

/// Disables snapshots, except the one at startup.
pub(crate) const NO_SNAPSHOTS: &[&str] = &["snapCount=2000000000", "snapSizeLimitInKb=-1"];

/// Forces back-to-back snapshots: at 500 writes per second, the next one is due immediately.
const SNAPSHOTS: &[&str] = &["snapCount=100", "snapSizeLimitInKb=-1"];

/// Forces back-to-back snapshots under full load. A lower count would measure the rolling of the log.
const SNAPSHOTS_UNDER_LOAD: &[&str] = &["snapCount=20000", "snapSizeLimitInKb=-1"];

/// The serial collector, with a heap sized for a million nodes. A larger heap would inflate Java's memory result.
pub(crate) const JAVA_SMALL: &[&str] = &["-Xmx1g", "-XX:+UseSerialGC"];

/// A heap large enough to avoid garbage collection pauses.
const JAVA_LARGE: &[&str] = &["-Xms4g", "-Xmx4g", "-XX:+UseSerialGC"];

/// How long after its first reply a server's memory is read.
const MEMORY_SAMPLE_DELAY: Duration = Duration::from_millis(500);

/// The path length in characters and the data size in bytes.
pub(crate) const PATH: usize = 40;
pub(crate) const DATA: usize = 100;

/// Children per parent.
pub(crate) const PER_PARENT: usize = 1000;

/// The `zooid bench` arguments that create or reuse a tree of the given size.
pub(crate) fn tree(nodes: usize) -> String {
    format!("--root /b --keys {nodes} --per-parent {PER_PARENT} --path-length {PATH} --size {DATA}")
}

/// The total size of the node names and data in such a tree, in bytes.
pub(crate) fn payload(nodes: usize) -> f64 {
    // The parent is `/b/pN`. The rest of the path is a slash and the node name.
    let name = |key: usize| PATH - format!("/b/p{}/", key / PER_PARENT).len();
    let parents = (0..nodes).step_by(PER_PARENT);
    let names: usize = parents
        .map(|key| name(key) * PER_PARENT.min(nodes - key))
        .sum();
    (names + nodes * DATA) as f64
}

/// Measures the startup time and memory of an empty server, and of one that loads a million nodes.
pub(crate) fn footprint(options: &Options, recorder: &Recorder) -> Result<()> {
    let startup = |product: Product, server: &Cluster, tree: &str| {
        let row = Row::new("footprint", &format!("startup, {tree}"), 1, "ms");
        recorder.sample(&row, product.column(), server.startup_ms)
    };
    let memory = |product: Product, server: &Cluster, tree: &str| {
        std::thread::sleep(MEMORY_SAMPLE_DELAY);
        let row = Row::new("footprint", &format!("memory, {tree}"), 1, "MB");
        recorder.sample(&row, product.column(), server.resident()? / 1e6)
    };
    let turns = || (0..options.rounds).flat_map(|_| Product::zookeepers());
    if options.wants("idle") {
        for product in turns() {
            let server = Cluster::launch(product, 1, &fresh("idle")?, &[], JAVA_SMALL)?;
            startup(product, &server, "empty")?;
            memory(product, &server, "empty")?;
        }
    }
    if !options.wants("start") && !options.wants("memory") {
        return Ok(());
    }
    let dir = with_snapshot(MILLION)?;
    for product in turns() {
        let start = |java| {
            // The previous server's dirty pages would slow this one's fsyncs.
            succeed(&mut Command::new("sync"))?;
            let server = Cluster::launch(product, 1, &dir, NO_SNAPSHOTS, java)?;
            let nodes = server.metric("zk_znode_count")?;
            ensure!(
                nodes >= MILLION as f64,
                "{product:?} loaded only {nodes} nodes"
            );
            Ok(server)
        };
        let mut server = start(JAVA_LARGE)?;
        startup(product, &server, "a million nodes")?;
        if product == Product::Java {
            server.stop()?;
            server = start(JAVA_SMALL)?;
        }
        memory(product, &server, "a million nodes")?;
        server.stop()?;
    }
    remove(&dir)
}

/// Creates a directory whose latest snapshot contains all nodes. Java takes a snapshot at each startup.
fn with_snapshot(nodes: usize) -> Result<std::path::PathBuf> {
    let dir = fresh("snapshot")?;
    let start = |product| Cluster::launch(product, 1, &dir, NO_SNAPSHOTS, JAVA_LARGE);
    let server = start(Product::Zooid)?;
    bench(&server, &format!("fill {}", tree(nodes)))?;
    server.stop()?;
    start(Product::Java)?.stop()?;
    Ok(dir)
}

/// Runs the selected measurements of requests during snapshots.
pub(crate) fn snapshots(options: &Options, recorder: &Recorder) -> Result<()> {
    if options.wants("snapshot") {
        Product::zookeepers()
            .try_for_each(|product| snapshot(product, MILLION, options.rounds, recorder))?;
    }
    if options.wants("snapshot-5m") {
        snapshot(Product::Zooid, 5 * MILLION, options.rounds, recorder)?;
    }
    for millions in &options.large_trees {
        large_tree_writes(*millions, options.seconds.ceil() as usize, recorder)?;
    }
    Ok(())
}

/// Measures latency under a fixed request rate, without snapshots and with back-to-back snapshots.
fn snapshot(product: Product, nodes: usize, rounds: usize, recorder: &Recorder) -> Result<()> {
    let dir = fresh("snapshots")?;
    let start = |lines| Cluster::launch(product, 1, &dir, lines, JAVA_LARGE);
    let load = format!(
        "mixed --writes 10 --rate 5000 --existing {} --warm-up 3 --seconds 8",
        tree(nodes)
    );
    // The tree is populated before the measurement starts.
    let server = start(NO_SNAPSHOTS)?;
    bench(&server, &format!("fill {}", tree(nodes)))?;
    server.stop()?;
    for _ in 0..rounds {
        for (state, lines) in [("during", SNAPSHOTS), ("without", NO_SNAPSHOTS)] {
            let server = start(lines)?;
            // Both servers also take a snapshot at startup, which must not be measured.
            std::thread::sleep(Duration::from_secs(2));
            let measurements = bench(&server, &load)?;
            for requests in ["reads", "writes"] {
                let label = format!(
                    "{} M nodes, {requests} {state} snapshots, p99.9",
                    nodes / MILLION
                );
                let tail = measurements.get(&format!("{requests}_us/p99.9"))?;
                recorder.sample(
                    &Row::new("snapshots", &label, 1, "µs"),
                    product.column(),
                    tail,
                )?;
            }
            server.stop()?;
            thin(&dir)?;
        }
    }
    remove(&dir)
}

/// Measures what a large tree costs Zooid's writes: their rate with the default snapshot policy, and their p99 while
/// snapshots are written back to back. `seconds` is the duration of a short run.
fn large_tree_writes(millions: usize, seconds: usize, recorder: &Recorder) -> Result<()> {
    println!("writes with {millions} M nodes");
    let dir = fresh("large-writes")?;
    let start = |lines| Cluster::launch(Product::Zooid, 1, &dir, lines, &[]);
    // The runs must be long enough to include snapshots, whose duration grows with the tree.
    let short = format!("set --outstanding 1 --seconds {}", 2 * seconds);
    let single = format!(
        "set --outstanding 1 --seconds {}",
        seconds * (2 + millions * 3 / 2)
    );
    let measure = |server: Cluster, load: &str, result: &str| -> Result<(f64, f64)> {
        let before = server.metric("zk_cnt_snapshottime")?;
        let value = bench(&server, load)?.get(result)?;
        let snapshots = server.metric("zk_cnt_snapshottime")? - before;
        server.stop()?;
        thin(&dir)?;
        Ok((value, snapshots))
    };
    let server = start(NO_SNAPSHOTS)?;
    bench(&server, &format!("fill {}", tree(millions * MILLION)))?;
    let (quiet_p99, _) = measure(server, &short, "latency_us/p99")?;
    let (busy_p99, forced) = measure(start(SNAPSHOTS_UNDER_LOAD)?, &single, "latency_us/p99")?;
    ensure!(forced > 0.0, "no snapshot completed during `{single}`");
    let (large_rate, empty_rate) = rate_over_snapshot_cycles(start(&[])?, seconds)?;
    remove(&dir)?;
    for (label, unit, value) in [
        ("set 32 x 16", RATE, large_rate),
        ("set 32 x 16 on an empty server", RATE, empty_rate),
        ("set 32 x 1 during snapshots, p99", "µs", busy_p99),
        ("set 32 x 1 without snapshots, p99", "µs", quiet_p99),
    ] {
        let row = Row::new(&format!("{millions} M nodes"), label, 1, unit);
        recorder.sample(&row, Product::Zooid.column(), value)?;
    }
    Ok(())
}

/// Returns the mean set rates of `large` and of an empty server.
///
/// The measurement ends with a snapshot, so that it includes their true share of the time. The servers alternate,
/// because the speed of a virtual machine drifts.
fn rate_over_snapshot_cycles(large: Cluster, seconds: usize) -> Result<(f64, f64)> {
    const MIN_SLICES: u32 = 8;
    const MAX_SLICES: u32 = 300;
    let empty = Cluster::start(Product::Zooid, 1, &[], None, super::cluster::Delay::NONE)?;
    let rate = |server: &Cluster, seconds: usize| {
        bench(server, &format!("set --warm-up 0.1 --seconds {seconds}"))?.get("rate")
    };
    let (mut large_sum, mut empty_sum, mut snapshots) = (0.0, 0.0, 0.0);
    for slices in 1..=MAX_SLICES {
        large_sum += rate(&large, seconds)?;
        let before = std::mem::replace(&mut snapshots, large.metric("zk_cnt_snapshottime")?);
        // Otherwise a snapshot would advance at the expense of the empty server.
        empty_sum += large.while_paused(|| rate(&empty, 1))?;
        if slices >= MIN_SLICES && snapshots > before {
            let slices = f64::from(slices);
            return Ok((large_sum / slices, empty_sum / slices));
        }
    }
    bail!("no snapshot completed in {MAX_SLICES} runs of {seconds} s")
}

/// Removes all but the two latest snapshots, to avoid filling the disk.
fn thin(dir: &Path) -> Result<()> {
    let version = data_dir(dir, 1).join("version-2");
    let mut snapshots = Vec::new();
    for entry in std::fs::read_dir(&version)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if let Some(zxid) = name.strip_prefix("snapshot.")
            && let Ok(zxid) = u64::from_str_radix(zxid, 16)
        {
            snapshots.push((zxid, version.join(name)));
        }
    }
    snapshots.sort();
    let old = snapshots.len().saturating_sub(2);
    for (_, file) in &snapshots[..old] {
        std::fs::remove_file(file)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_data_of_a_tree() {
        // /b/p0/ has 6 characters, so a name has 34.
        assert_eq!(payload(10), (10 * 134) as f64);
        // The last 500 are in /b/p10/.
        assert_eq!(payload(10_500), (10_000 * 134 + 500 * 133) as f64);
    }
}
