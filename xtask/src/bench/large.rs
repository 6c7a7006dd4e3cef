//! Benchmarks large trees: memory per node, startup time, and request latency during snapshots.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail, ensure};

use super::load::bench;
use super::page::{Line, figure, median};
use super::server::{Kind, Server, Settings};
use super::{Options, fresh, remove};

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

/// Measures memory per node.
pub(crate) fn memory(options: &Options) -> Result<Vec<Line>> {
    if !options.wants("memory") {
        return Ok(Vec::new());
    }
    println!("memory of a million nodes");
    let mut resident = [0.0; 2];
    let mut empty = [0.0; 2];
    for (at, kind) in [Kind::Zooid, Kind::Java].into_iter().enumerate() {
        let settings = Settings {
            lines: NO_SNAPSHOTS,
            java: JAVA_SMALL,
        };
        let dir = fresh(kind.name())?;
        let server = Server::start(kind, &dir, settings)?;
        empty[at] = server.resident()? as f64;
        bench(&server, &format!("fill {}", tree(MILLION)))?;
        resident[at] = server.resident()? as f64;
        server.stop()?;
        remove(&dir)?;
    }
    let nodes = MILLION as f64;
    let beyond = (resident[0] - empty[0] - payload(MILLION)) / nodes;
    let from = format!(
        "{} MB, including {} MB for an empty server and {} MB of names and data",
        figure(resident[0] / 1e6),
        figure(empty[0] / 1e6),
        figure(payload(MILLION) / 1e6)
    );
    let what = "1 M nodes (paths of 40 characters, 100 B): memory overhead per node";
    Ok(vec![
        Line::new(what).values(vec![beyond], "B").from(from),
        Line::new("1 M nodes: resident memory, Zooid / Java").ratios(
            &[(resident[0] / 1e6, resident[1] / 1e6)],
            &format!("MB; Java with {}", JAVA_SMALL.join(" ")),
        ),
    ])
}

/// Creates a directory whose latest snapshot contains all nodes. Java takes a snapshot at each startup.
fn with_snapshot(nodes: usize) -> Result<std::path::PathBuf> {
    let dir = fresh("snapshot")?;
    let settings = Settings {
        lines: NO_SNAPSHOTS,
        java: JAVA_LARGE,
    };
    let server = Server::start(Kind::Zooid, &dir, settings)?;
    bench(&server, &format!("fill {}", tree(nodes)))?;
    server.stop()?;
    Server::start(Kind::Java, &dir, settings)?.stop()?;
    Ok(dir)
}

/// Measures startup time.
pub(crate) fn start(options: &Options) -> Result<Vec<Line>> {
    if !options.wants("start") {
        return Ok(Vec::new());
    }
    println!("start on a million nodes");
    let dir = with_snapshot(MILLION)?;
    let settings = Settings {
        lines: NO_SNAPSHOTS,
        java: JAVA_LARGE,
    };
    let mut pairs = Vec::new();
    for _ in 0..options.rounds.max(3) {
        let mut took = [0.0; 2];
        for (at, kind) in [Kind::Zooid, Kind::Java].into_iter().enumerate() {
            let server = Server::start(kind, &dir, settings)?;
            took[at] = server.start.as_secs_f64();
            server.stop()?;
        }
        pairs.push((took[1], took[0]));
    }
    remove(&dir)?;
    let rate = |(_, zooid): &(f64, f64)| MILLION as f64 / zooid;
    let what = "startup time with a snapshot of 1 M nodes, until the first reply";
    Ok(vec![
        Line::new(format!("{what}: Java / Zooid")).ratios(&pairs, "s"),
        Line::new(format!("{what}: nodes per second"))
            .values(pairs.iter().map(rate).collect(), "/s"),
    ])
}

/// Measures request latency during snapshots of a million nodes.
pub(crate) fn snapshots(options: &Options) -> Result<Vec<Line>> {
    if !options.wants("snapshot") {
        return Ok(Vec::new());
    }
    let mut lines = snapshot(Kind::Zooid, MILLION, options.rounds)?;
    lines.extend(snapshot(Kind::Java, MILLION, options.rounds)?);
    Ok(lines)
}

/// Measures request latency during snapshots of five million nodes.
pub(crate) fn snapshots_5m(options: &Options) -> Result<Vec<Line>> {
    if !options.wants("snapshot-5m") {
        return Ok(Vec::new());
    }
    snapshot(Kind::Zooid, 5 * MILLION, options.rounds)
}

/// Measures latency under a fixed request rate, without snapshots and with back-to-back snapshots.
fn snapshot(kind: Kind, nodes: usize, rounds: usize) -> Result<Vec<Line>> {
    println!("snapshots of {nodes} nodes: {}", kind.name());
    let dir = fresh("snapshots")?;
    let (mut reads, mut writes) = (Vec::new(), Vec::new());
    let mut busy = Vec::new();
    let settings = |lines| Settings {
        lines,
        java: JAVA_LARGE,
    };
    let load = format!(
        "mixed --writes 10 --rate 5000 --existing {} --warm-up 3 --seconds 8",
        tree(nodes)
    );
    // The tree is populated before the measurement starts.
    let server = Server::start(kind, &dir, settings(NO_SNAPSHOTS))?;
    bench(&server, &format!("fill {}", tree(nodes)))?;
    server.stop()?;
    for _ in 0..rounds {
        let mut tails = [[0.0; 2]; 2];
        for (at, lines) in [SNAPSHOTS, NO_SNAPSHOTS].into_iter().enumerate() {
            let server = Server::start(kind, &dir, settings(lines))?;
            // Both servers also take a snapshot at startup, which must not be measured.
            std::thread::sleep(Duration::from_secs(2));
            let before = (
                server.metric("zk_sum_snapshottime")?,
                server.metric("zk_cnt_snapshottime")?,
            );
            let measurements = bench(&server, &load)?;
            tails[at] = [
                measurements.get("reads_us/p99.9")?,
                measurements.get("writes_us/p99.9")?,
            ];
            if at == 0 {
                let spent = server.metric("zk_sum_snapshottime")? - before.0;
                let count = server.metric("zk_cnt_snapshottime")? - before.1;
                // Warm-up and measurement.
                busy.push((spent / 11e3, count));
            }
            server.stop()?;
            thin(&dir)?;
        }
        reads.push((tails[0][0], tails[1][0]));
        writes.push((tails[0][1], tails[1][1]));
    }
    remove(&dir)?;
    let share = median(busy.iter().map(|(share, _)| 100.0 * share).collect());
    let count = median(busy.iter().map(|(_, count)| *count).collect());
    let line = |what: &str, pairs: &[(f64, f64)]| {
        let name = format!(
            "{}: p99.9 of {what} at 5000/s while a snapshot of {} M nodes is written, relative to no snapshot",
            if kind == Kind::Zooid { "Zooid" } else { "Java" },
            nodes / MILLION
        );
        let unit = format!("us; {count:.0} snapshots in {share:.0} % of the time");
        Line::new(name).ratios(pairs, &unit)
    };
    Ok(vec![line("reads", &reads), line("writes", &writes)])
}

/// Measures what a large tree costs Zooid's writes: their rate with the default snapshot policy, and their p99 while
/// snapshots are written back to back. `seconds` is the duration of a short run.
pub(crate) fn write_targets(millions: usize, seconds: usize) -> Result<Vec<Line>> {
    println!("writes with {millions} M nodes");
    let dir = fresh("large-writes")?;
    let start = |lines| Server::start(Kind::Zooid, &dir, Settings { lines, java: &[] });
    // The runs must be long enough to include snapshots, whose duration grows with the tree.
    let short = format!("set --outstanding 1 --seconds {}", 2 * seconds);
    let single = format!(
        "set --outstanding 1 --seconds {}",
        seconds * (2 + millions * 3 / 2)
    );
    let measure = |server: Server, load: &str, result: &str| -> Result<(f64, f64)> {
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
    let (rates, snapshots) = rate_over_snapshot_cycles(start(&[])?, seconds)?;
    remove(&dir)?;
    let what = format!("Zooid, one server with {millions} M nodes");
    Ok(vec![
        Line::new(format!(
            "{what}: set 32 x 16 relative to an empty tree (target: at least 0.9)"
        ))
        .ratios(&[rates], &format!("/s; {snapshots} snapshots")),
        Line::new(format!(
            "{what}: p99 of set 32 x 1 during snapshots relative to none (target: at most 1.5)"
        ))
        .ratios(&[(busy_p99, quiet_p99)], &format!("us; {forced} snapshots")),
    ])
}

/// Returns the mean set rates of `large` and of an empty server, and the number of snapshots that `large` took.
///
/// The measurement ends with a snapshot, so that it includes their true share of the time. The servers alternate,
/// because the speed of a virtual machine drifts.
fn rate_over_snapshot_cycles(large: Server, seconds: usize) -> Result<((f64, f64), f64)> {
    const MIN_SLICES: u32 = 8;
    const MAX_SLICES: u32 = 300;
    let dir = fresh("empty-writes")?;
    let empty = Server::start(
        Kind::Zooid,
        &dir,
        Settings {
            lines: &[],
            java: &[],
        },
    )?;
    let rate = |server: &Server, seconds: usize| {
        bench(server, &format!("set --warm-up 0.1 --seconds {seconds}"))?.get("rate")
    };
    let (mut large_sum, mut empty_sum, mut snapshots) = (0.0, 0.0, 0.0);
    for slices in 1..=MAX_SLICES {
        large_sum += rate(&large, seconds)?;
        let before = std::mem::replace(&mut snapshots, large.metric("zk_cnt_snapshottime")?);
        // Otherwise a snapshot would advance at the expense of the empty server.
        large.signal("STOP")?;
        empty_sum += rate(&empty, 1)?;
        large.signal("CONT")?;
        if slices >= MIN_SLICES && snapshots > before {
            drop(empty);
            remove(&dir)?;
            let slices = f64::from(slices);
            return Ok(((large_sum / slices, empty_sum / slices), snapshots));
        }
    }
    bail!("no snapshot completed in {MAX_SLICES} runs of {seconds} s")
}

/// Removes all but the two latest snapshots, to avoid filling the disk.
fn thin(dir: &Path) -> Result<()> {
    let version = dir.join("data/version-2");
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
