//! Measures the write and mixed workloads that have performance targets, on Zooid, Apache ZooKeeper and etcd, with one
//! server and with three.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::process::Command;
use std::time::Instant;

use anyhow::Result;

use super::cluster::{Cluster, Product, etcd};
use super::load::{Measurements, measure};
use super::page::{self, figure, median};
use super::plot::{self, BarGroup};
use super::{Options, example, fresh, large, remove};
use crate::repo;

const PAGE: &str = "bench/TARGETS.md";
const CHART: &str = "bench/targets.svg";

/// The measured cluster sizes.
const SIZES: [usize; 2] = [1, 3];

/// The load that lets the JIT compilers finish, for each of [`SIZES`]. Three of them share the cores with the load.
const JAVA_WARM_UP_SECONDS: [usize; 2] = [15, 45];

/// The approximate size of a logged write with a 100-byte value.
const LOG_ENTRY_BYTES: usize = 200;

const METHOD: &str = "\
Servers run one product at a time, with fsync on and default tuning. All members and the load generator share this machine's
cores and disk. Values have 100 bytes, and `32 x 16` means 32 connections with 16 requests in flight each. Connections are spread
evenly over the members; a single connection goes to a follower. Figures are medians over the rounds. A ratio above 1 means that
Zooid is faster. Java first runs under load for 15 s, or 45 s with three members.

- **Disk limit** is what the workload would reach if a bare `pwrite` and `fdatasync` of all its writes in flight, on blocks that are
  already written, were the only cost.
- **Durable echo** is a server without a tree, checksums or sessions. It answers a write after a group commit to one file, or to two of
  three. It sends nothing between members, so with three it overstates what an ensemble can reach.
- **Without sync** is Zooid with `forceSync=no`: what the CPUs allow if the disk costs nothing.
- **etcd** is driven over gRPC: a set or create is a `Put`, and a get is a serializable `Range`, which a member answers locally.
  etcd keeps every revision in a B+tree on disk and does not order the requests of a connection, so the work is not the same.
- **The application mix** has 1,000 sessions and 1 KB values: 50% getData (4 in 10 with a watch), 15% exists, 5% getChildren with a
  watch, 15% setData, 5% multi of three, and 10% creation and deletion of ephemeral nodes. It has no equivalent in etcd.
- **Large trees** are measured with `zooid bench`, alternating with an empty server, so compare their absolute rates only within a row.
";

/// What a row must reach.
#[derive(Clone, Copy)]
enum Target {
    None,
    TimesJava(f64),
    /// The allowed median latency above a bare write and sync, in µs.
    AboveDisk(f64),
}

struct Workload {
    name: &'static str,
    /// The workload argument of the load generator.
    requests: &'static str,
    connections: usize,
    outstanding: usize,
    write_percent: usize,
    /// One for each of [`SIZES`].
    targets: [Target; 2],
}

impl Workload {
    const fn new(
        name: &'static str,
        (requests, write_percent): (&'static str, usize),
        (connections, outstanding): (usize, usize),
        targets: [Target; 2],
    ) -> Workload {
        Workload {
            name,
            requests,
            connections,
            outstanding,
            write_percent,
            targets,
        }
    }

    /// Whether the result is the median latency and not the throughput.
    fn is_latency(&self) -> bool {
        self.connections == 1
    }

    fn is_application(&self) -> bool {
        self.requests == "application"
    }

    /// How many times faster the result `one` is than `other`.
    fn speedup(&self, one: f64, other: f64) -> f64 {
        if self.is_latency() {
            other / one
        } else {
            one / other
        }
    }
}

/// In execution order. Creates come last, because they leave a large tree.
const WORKLOADS: [Workload; 7] = {
    use Target::{AboveDisk, None, TimesJava};
    const SET: (&str, usize) = ("set", 100);
    [
        Workload::new("set", SET, (1, 1), [AboveDisk(40.0), TimesJava(1.8)]),
        Workload::new("set", SET, (32, 1), [TimesJava(2.0), None]),
        Workload::new("set", SET, (32, 16), [TimesJava(8.0); 2]),
        Workload::new("90% get", ("10", 10), (32, 16), [TimesJava(10.0); 2]),
        Workload::new("50% get", ("50", 50), (32, 16), [TimesJava(6.0); 2]),
        Workload::new("application mix", ("application", 30), (1000, 4), [None; 2]),
        Workload::new("create", ("create", 100), (32, 16), [TimesJava(6.0); 2]),
    ]
};

/// The results of one workload and cluster size, by round: requests per second, or the median latency in µs.
#[derive(Default)]
struct Row {
    zooid: Vec<f64>,
    java: Vec<f64>,
    etcd: Vec<f64>,
    disk: Vec<f64>,
    echo: Vec<f64>,
    unsynced: Vec<f64>,
}

/// Rows by the indexes of their cluster size and workload.
type Rows = BTreeMap<(usize, usize), Row>;

/// Runs the workloads, prints the report, and writes it with its chart. Returns `false` if a measurement failed; a
/// missed target is only reported.
pub(crate) fn run(options: &Options) -> Result<bool> {
    let mut text = String::from("# Write performance against Apache ZooKeeper and etcd\n\n");
    writeln!(text, "{METHOD}")?;
    text += &page::environment(&options.command())?;
    writeln!(text, "- {}\n", page::version(&etcd()?)?)?;
    let (mut rows, mut failures) = (Rows::new(), Vec::new());
    for round in 1..=options.rounds {
        for (size_index, size) in SIZES.into_iter().enumerate() {
            for product in [
                Product::ZooidUnsynced,
                Product::DurableEcho,
                Product::Zooid,
                Product::Java,
                Product::Etcd,
            ] {
                println!("round {round} of {}: {size} x {product:?}", options.rounds);
                // One failure must not discard the other results.
                if let Err(error) = measure_product(options, product, size_index, &mut rows) {
                    failures.push(format!("{size} x {product:?} failed: {error:#}"));
                }
            }
        }
    }
    text += &table(&rows);
    let mut lines = Vec::new();
    for millions in &options.large_trees {
        match large::write_targets(*millions, options.seconds) {
            Ok(more) => lines.extend(more),
            Err(error) => failures.push(format!("{millions} M nodes failed: {error:#}")),
        }
    }
    if !lines.is_empty() {
        write!(text, "\n{}", page::table(&lines))?;
    }
    text += "\n![Speed relative to Apache ZooKeeper](targets.svg)\n";
    for failure in &failures {
        writeln!(text, "\n**{failure}**")?;
    }
    std::fs::write(repo().join(PAGE), &text)?;
    std::fs::write(repo().join(CHART), chart(&rows))?;
    println!("{text}");
    Ok(failures.is_empty())
}

fn measure_product(
    options: &Options,
    product: Product,
    size_index: usize,
    rows: &mut Rows,
) -> Result<()> {
    let cluster = Cluster::start(product, SIZES[size_index])?;
    let protocol = match product {
        Product::Etcd => "etcd",
        _ => "zookeeper",
    };
    if product == Product::Java {
        let (servers, seconds) = (cluster.addresses(), JAVA_WARM_UP_SECONDS[size_index]);
        generate(&format!("{protocol} {servers} 50 32 16 {seconds}"))?;
    }
    for (index, workload) in WORKLOADS.iter().enumerate() {
        if matches!(product, Product::Etcd | Product::DurableEcho) && workload.is_application() {
            continue;
        }
        let (servers, result) = match workload.is_latency() {
            true => (cluster.follower()?, "latency_us/p50"),
            false => (cluster.addresses(), "rate"),
        };
        let arguments = format!(
            "{protocol} {servers} {} {} {} {}",
            workload.requests, workload.connections, workload.outstanding, options.seconds
        );
        let value = generate(&arguments)?.get(result)?;
        let row = rows.entry((size_index, index)).or_default();
        match product {
            Product::Zooid => row.zooid.push(value),
            Product::ZooidUnsynced => row.unsynced.push(value),
            Product::DurableEcho => row.echo.push(value),
            Product::Java => row.java.push(value),
            Product::Etcd => row.etcd.push(value),
        }
        // Measured next to Zooid's result, because the latency of a virtual disk drifts.
        if product == Product::Zooid && !workload.is_application() {
            row.disk.push(disk_limit(workload)?);
        }
    }
    cluster.remove()
}

fn generate(arguments: &str) -> Result<Measurements> {
    let mut command = Command::new(example("compare"));
    command.args(arguments.split(' '));
    measure(command, arguments)
}

/// Returns the workload's result if one write and sync of all its writes in flight were the only cost.
fn disk_limit(workload: &Workload) -> Result<f64> {
    const SYNCS: usize = 300;
    let in_flight = workload.connections * workload.outstanding;
    let batch = vec![b'x'; in_flight * workload.write_percent / 100 * LOG_ENTRY_BYTES];
    let dir = fresh("disk")?;
    let file = File::create(dir.join("log"))?;
    // Page-sized writes, because a large one makes the kernel cache, and later write back, larger units.
    for offset in (0..SYNCS * batch.len()).step_by(4096) {
        file.write_all_at(&[0; 4096], offset as u64)?;
    }
    file.sync_all()?;
    let mut times_us = Vec::new();
    for number in 0..SYNCS {
        let start = Instant::now();
        file.write_all_at(&batch, (number * batch.len()) as u64)?;
        file.sync_data()?;
        times_us.push(start.elapsed().as_secs_f64() * 1e6);
    }
    remove(&dir)?;
    Ok(match workload.is_latency() {
        true => median(times_us),
        false => in_flight as f64 / median(times_us) * 1e6,
    })
}

/// The median, or `None` if nothing was measured.
fn middle(values: &[f64]) -> Option<f64> {
    (!values.is_empty()).then(|| median(values.to_vec()))
}

fn speedup(workload: &Workload, one: &[f64], other: &[f64]) -> Option<f64> {
    Some(workload.speedup(middle(one)?, middle(other)?))
}

fn label(workload: &Workload) -> String {
    let Workload { name, .. } = workload;
    let suffix = if workload.is_latency() { ", p50" } else { "" };
    format!(
        "{name}, {} x {}{suffix}",
        workload.connections, workload.outstanding
    )
}

fn table(rows: &Rows) -> String {
    let mut text = String::from(
        "| workload | servers | Zooid | Java | etcd | disk limit | durable echo | without sync | ratio to Java | ratio to etcd | target |\n\
         |---|---|---|---|---|---|---|---|---|---|---|\n",
    );
    for (&(size_index, index), row) in rows {
        let workload = &WORKLOADS[index];
        let unit = if workload.is_latency() { " µs" } else { "/s" };
        let cell = |values: &[f64]| middle(values).map(|value| format!("{value:.0}{unit}"));
        let to_java = speedup(workload, &row.zooid, &row.java);
        let verdict = |is_met: Option<bool>| match is_met {
            Some(true) => "met",
            Some(false) => "**missed**",
            None => "**not measured**",
        };
        let target = match workload.targets[size_index] {
            Target::None => None,
            Target::TimesJava(wanted) => {
                let is_met = to_java.map(|ratio| ratio >= wanted);
                Some(format!("{wanted} x Java: {}", verdict(is_met)))
            }
            Target::AboveDisk(us) => {
                let both = middle(&row.zooid).zip(middle(&row.disk));
                let is_met = both.map(|(zooid, disk)| zooid <= disk + us);
                Some(format!("disk limit + {us} µs: {}", verdict(is_met)))
            }
        };
        let cells = [
            Some(label(workload)),
            Some(SIZES[size_index].to_string()),
            cell(&row.zooid),
            cell(&row.java),
            cell(&row.etcd),
            cell(&row.disk),
            cell(&row.echo),
            cell(&row.unsynced),
            to_java.map(figure),
            speedup(workload, &row.zooid, &row.etcd).map(figure),
            target,
        ];
        text += &format!("| {} |\n", cells.map(Option::unwrap_or_default).join(" | "));
    }
    text
}

fn chart(rows: &Rows) -> String {
    let group = |(&(size_index, index), row): (&(usize, usize), &Row)| {
        let workload = &WORKLOADS[index];
        let servers = ["1 server", "3 servers"][size_index];
        let to_java = |values: &Vec<f64>| speedup(workload, values, &row.java);
        BarGroup {
            label: format!("{servers}: {}", label(workload)),
            values: [&row.zooid, &row.java, &row.etcd].map(to_java).to_vec(),
        }
    };
    let groups: Vec<BarGroup> = rows.iter().map(group).collect();
    let title = "Speed relative to Apache ZooKeeper 3.9.5 (longer is faster)";
    plot::bars(title, &["Zooid", "Java", "etcd"], &groups)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_judges_targets_and_inverts_latency_ratios() {
        let row = |zooid: &[f64], java: &[f64], disk: &[f64]| Row {
            zooid: zooid.to_vec(),
            java: java.to_vec(),
            disk: disk.to_vec(),
            ..Row::default()
        };
        let rows = Rows::from([
            ((0, 0), row(&[150.0], &[300.0], &[100.0])),
            ((1, 0), row(&[200.0], &[400.0], &[100.0])),
            ((1, 2), row(&[700.0, 900.0, 100.0], &[100.0], &[])),
            ((1, 3), row(&[700.0], &[], &[])),
        ]);
        let text = table(&rows);
        let lines: Vec<&str> = text.lines().skip(2).collect();
        assert_eq!(
            lines,
            [
                "| set, 1 x 1, p50 | 1 | 150 µs | 300 µs |  | 100 µs |  |  | 2.00 |  | disk limit + 40 µs: **missed** |",
                "| set, 1 x 1, p50 | 3 | 200 µs | 400 µs |  | 100 µs |  |  | 2.00 |  | 1.8 x Java: met |",
                "| set, 32 x 16 | 3 | 700/s | 100/s |  |  |  |  | 7.00 |  | 8 x Java: **missed** |",
                "| 90% get, 32 x 16 | 3 | 700/s |  |  |  |  |  |  |  | 10 x Java: **not measured** |",
            ]
        );
        // The background, and two bars for each row that has Java's result.
        assert_eq!(chart(&rows).matches("<rect").count(), 1 + 6);
    }
}
