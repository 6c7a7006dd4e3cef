//! Runs the workloads on all products, which take turns within each round because a virtual machine's speed drifts.

use std::cell::RefCell;
use std::collections::BTreeMap;

use anyhow::{Context, Result};

use super::cluster::{Cluster, Delay, Product};
use super::generators::generate;
use super::results::{Recorder, Row, Spread, rounded};
use super::tls::Identity;
use super::workloads::{self, COLLECTOR_TRIAL, Group, Load, Workload};
use super::{Options, distinct};

/// Several times the live data of any workload, and small enough for three members in 16 GiB.
const JAVA_HEAP: [&str; 2] = ["-Xms3g", "-Xmx3g"];

const COLLECTORS: [&str; 3] = ["-XX:+UseSerialGC", "-XX:+UseParallelGC", "-XX:+UseG1GC"];

const NIO: &str = "-Dzookeeper.serverCnxnFactory=org.apache.zookeeper.server.NIOServerCnxnFactory";
const NETTY: &str =
    "-Dzookeeper.serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory";

/// Lets Java wait for further writes before a sync, which can help on a slow disk.
const BATCHING: &[&str] = &[
    NIO,
    "-Dzookeeper.flushDelay=1",
    "-Dzookeeper.maxWriteQueuePollTime=1",
    "-Dzookeeper.maxBatchSize=32",
];

const TRIAL_ROUNDS: usize = 2;

pub(crate) struct LoadRunner<'a> {
    options: &'a Options,
    recorder: &'a Recorder,
    /// By cluster size. Each is selected when it is first needed.
    collectors: RefCell<BTreeMap<usize, &'a str>>,
}

impl<'a> LoadRunner<'a> {
    pub(crate) fn new(options: &'a Options, recorder: &'a Recorder) -> Self {
        LoadRunner {
            options,
            recorder,
            collectors: RefCell::default(),
        }
    }

    /// Measures the selected workloads of `groups` on clusters of `size` members.
    pub(crate) fn run(&self, groups: &[Group], size: usize, tls: Option<&Identity>) -> Result<()> {
        let selected: Vec<(&Group, &Workload)> = groups
            .iter()
            .filter(|group| group.sizes.contains(&size))
            .flat_map(|group| group.workloads.iter().map(move |it| (group, it)))
            .filter(|(_, Workload(row, ..))| self.options.wants(row))
            .collect();
        let products = selected.iter().flat_map(|(group, _)| group.products);
        let mut clusters = Vec::new();
        for product in distinct(products.filter(|it| it.is_available(size))) {
            let step = format!("the start of {size} x {}", product.column());
            let started = self.start(*product, size, tls, groups[0].delay);
            clusters.extend(self.recorder.attempt(&step, started)?.unwrap_or_default());
        }
        for (group, workload) in selected {
            let clusters = clusters
                .iter()
                .filter(|it| group.products.contains(&it.product));
            self.measure(group, workload, &Vec::from_iter(clusters), size)?;
        }
        Ok(())
    }

    /// Records all rounds of a workload. Of a product's clusters, only the best one counts for each metric.
    fn measure(
        &self,
        group: &Group,
        workload: &Workload,
        clusters: &[&Cluster],
        size: usize,
    ) -> Result<()> {
        let Workload(_, label, load, metrics) = workload;
        let label = group.delay.label() + label;
        let mut rounds: Vec<Vec<Option<Vec<f64>>>> = vec![Vec::new(); clusters.len()];
        let mut order = Vec::from_iter(0..clusters.len());
        for _ in 0..self.options.rounds {
            for &at in &order {
                // A cluster that fails leaves this workload, because each attempt may last a whole timeout.
                if rounds[at].contains(&None) {
                    continue;
                }
                let cluster = clusters[at];
                let values = (cluster.set_delay(group.delay))
                    .and_then(|()| generate(*load, cluster, self.options.seconds))
                    .and_then(|output| {
                        metrics
                            .iter()
                            .map(|(_, path, _)| output.get(path))
                            .collect()
                    });
                let step = format!("{label} on {size} x {}", cluster.product.column());
                rounds[at].push(self.recorder.attempt(&step, values)?);
            }
            order.reverse();
        }
        for (index, (suffix, _, unit)) in metrics.iter().enumerate() {
            let row = Row::new(group.table, &format!("{label}{suffix}"), size, unit);
            for product in distinct(clusters.iter().map(|it| it.product)) {
                let own = clusters
                    .iter()
                    .zip(&rounds)
                    .filter(|it| it.0.product == product);
                let series = own
                    .map(|(_, rounds)| rounds.iter().map(|it| Some(it.as_ref()?[index])).collect());
                for value in best(series, &row) {
                    self.recorder.sample(&row, product.column(), value)?;
                }
            }
        }
        Ok(())
    }

    /// Java gets a cluster for each connection factory, and one that batches. None is fastest in all rows.
    fn start(
        &self,
        product: Product,
        size: usize,
        tls: Option<&Identity>,
        delay: Delay,
    ) -> Result<Vec<Cluster>> {
        if product != Product::Java {
            return Ok(vec![Cluster::start(product, size, &[], tls, delay)?]);
        }
        let collector = self.collector(size)?;
        let (variants, loads): (&[&[&str]], _) = match tls {
            Some(_) => (&[&[NETTY]], workloads::TLS_WARM_UP),
            None if delay.sync_ms > 0 => (&[&[NIO], &[NETTY], BATCHING], workloads::WARM_UP),
            None => (&[&[NIO], &[NETTY]], workloads::WARM_UP),
        };
        let start = |&variant| {
            let flags = [&JAVA_HEAP[..], &[collector], variant].concat();
            let cluster = Cluster::start(product, size, &flags, tls, delay)?;
            // The members' compilers share the cores.
            warm_up(&cluster, loads, self.options.warm_up_seconds * size as f64)?;
            Ok(cluster)
        };
        variants.iter().map(start).collect()
    }

    /// Returns the garbage collector that is fastest on clusters of this size.
    fn collector(&self, size: usize) -> Result<&'a str> {
        if let Some(collector) = self.collectors.borrow().get(&size) {
            return Ok(collector);
        }
        let mut trials = Vec::new();
        for collector in
            (self.options.collector.as_deref()).map_or(COLLECTORS.to_vec(), |it| vec![it])
        {
            let flags = [JAVA_HEAP[0], JAVA_HEAP[1], collector, NIO];
            let cluster = Cluster::start(Product::Java, size, &flags, None, Delay::NONE)?;
            warm_up(
                &cluster,
                &[COLLECTOR_TRIAL],
                self.options.warm_up_seconds * size as f64 / 2.0,
            )?;
            trials.push((collector, cluster, 0.0));
        }
        for _ in 0..TRIAL_ROUNDS {
            for (_, cluster, mean_rate) in &mut trials {
                let output = generate(COLLECTOR_TRIAL, cluster, self.options.seconds)?;
                *mean_rate += output.get("rate")? / TRIAL_ROUNDS as f64;
            }
        }
        trials.sort_by(|a, b| f64::total_cmp(&b.2, &a.2));
        let fastest = trials.first().context("no collector was tried")?.0;
        let rates = trials.iter().map(|(name, _, rate)| {
            format!("{} {}", name.trim_start_matches("-XX:+Use"), rounded(*rate))
        });
        let (heap, rates) = (JAVA_HEAP.join(" "), Vec::from_iter(rates).join(", "));
        self.recorder.fact(
            &format!("JVM options, cluster of {size}"),
            &format!("`{heap} {fastest}` (requests/s in the trial: {rates})"),
        )?;
        self.collectors.borrow_mut().insert(size, fastest);
        Ok(fastest)
    }
}

/// Returns the samples with the best median.
fn best(series: impl Iterator<Item = Vec<Option<f64>>>, row: &Row) -> Vec<Option<f64>> {
    let sign = if row.is_higher_better() { 1.0 } else { -1.0 };
    let score = |samples: &[Option<f64>]| {
        Spread::of(samples.iter().flatten().copied()).map_or(f64::MIN, |it| sign * it.median)
    };
    series
        .max_by(|a, b| score(a).total_cmp(&score(b)))
        .unwrap_or_default()
}

fn warm_up(cluster: &Cluster, loads: &[Load], seconds: f64) -> Result<()> {
    if seconds > 0.0 {
        println!("warming up for {seconds} s");
        for load in loads {
            generate(*load, cluster, seconds / loads.len() as f64)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::results::RATE;

    #[test]
    fn the_best_median_depends_on_the_unit_and_is_no_failure() {
        let series = [
            [1.0, 2.0, 9.0].map(Some).to_vec(),
            vec![Some(3.0)],
            vec![None],
        ];
        let best = |unit| best(series.iter().cloned(), &Row::new("", "", 1, unit));
        assert_eq!(
            (best("µs"), best(RATE)),
            (series[0].clone(), series[1].clone())
        );
    }
}
