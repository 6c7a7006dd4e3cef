//! Runs the workloads on all products, which take turns within each round because a virtual machine's speed drifts.

use std::cell::OnceCell;

use anyhow::{Context, Result};

use super::cluster::{Cluster, Delay, Product};
use super::generators::generate;
use super::results::{Recorder, Row, rounded};
use super::tls::Identity;
use super::workloads::{self, COLLECTOR_TRIAL, Group, Load, Workload};
use super::{Options, distinct};

/// Several times the live data of any workload, and small enough for three members in 16 GiB.
const JAVA_HEAP: [&str; 2] = ["-Xms3g", "-Xmx3g"];

const COLLECTORS: [&str; 3] = ["-XX:+UseSerialGC", "-XX:+UseParallelGC", "-XX:+UseG1GC"];

const FACTORIES: [(&str, &str); 2] = [
    (
        "NIO",
        "-Dzookeeper.serverCnxnFactory=org.apache.zookeeper.server.NIOServerCnxnFactory",
    ),
    (
        "Netty",
        "-Dzookeeper.serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
    ),
];

const TRIAL_ROUNDS: usize = 2;

pub(crate) struct LoadRunner<'a> {
    options: &'a Options,
    recorder: &'a Recorder,
    /// Selected when Java is first needed.
    java_flags: OnceCell<[&'a str; 4]>,
}

impl<'a> LoadRunner<'a> {
    pub(crate) fn new(options: &'a Options, recorder: &'a Recorder) -> Self {
        LoadRunner {
            options,
            recorder,
            java_flags: OnceCell::new(),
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
            clusters.extend(
                self.recorder
                    .attempt(&step, self.start(*product, size, tls, groups[0].delay))?,
            );
        }
        for (group, workload) in selected {
            let mut clusters: Vec<_> = clusters
                .iter()
                .filter(|it| group.products.contains(&it.product))
                .collect();
            for _ in 0..self.options.rounds {
                // A product that fails leaves this workload, because each attempt may last a whole timeout.
                for cluster in std::mem::take(&mut clusters) {
                    if self.measure(group, workload, cluster, size)? {
                        clusters.push(cluster);
                    }
                }
            }
        }
        Ok(())
    }

    /// Records one sample of each metric. Returns whether the load succeeded.
    fn measure(
        &self,
        group: &Group,
        workload: &Workload,
        cluster: &Cluster,
        size: usize,
    ) -> Result<bool> {
        let Workload(_, label, load, metrics) = workload;
        let column = cluster.product.column();
        let label = group.delay.label() + label;
        let output = (cluster.set_delay(group.delay))
            .and_then(|()| generate(*load, cluster, self.options.seconds));
        let values = output.and_then(|output| {
            metrics
                .iter()
                .map(|(_, path, _)| output.get(path))
                .collect::<Result<Vec<f64>>>()
        });
        let values = self
            .recorder
            .attempt(&format!("{label} on {size} x {column}"), values)?;
        for (index, (suffix, _, unit)) in metrics.iter().enumerate() {
            let row = Row::new(group.table, &format!("{label}{suffix}"), size, unit);
            self.recorder
                .sample(&row, column, values.as_ref().map(|values| values[index]))?;
        }
        Ok(values.is_some())
    }

    fn start(
        &self,
        product: Product,
        size: usize,
        tls: Option<&Identity>,
        delay: Delay,
    ) -> Result<Cluster> {
        if product != Product::Java {
            return Cluster::start(product, size, &[], tls, delay);
        }
        let cluster = Cluster::start(product, size, self.java_flags()?, tls, delay)?;
        let loads = if tls.is_some() {
            workloads::TLS_WARM_UP
        } else {
            workloads::WARM_UP
        };
        // The members' compilers share the cores.
        warm_up(&cluster, loads, self.options.warm_up_seconds * size as f64)?;
        Ok(cluster)
    }

    /// Returns the options with the connection factory and the collector that are fastest on one server.
    fn java_flags(&self) -> Result<&[&'a str; 4]> {
        if let Some(flags) = self.java_flags.get() {
            return Ok(flags);
        }
        let collectors =
            (self.options.collector.as_deref()).map_or(COLLECTORS.to_vec(), |it| vec![it]);
        let mut trials = Vec::new();
        for (factory_name, factory) in FACTORIES {
            for collector in &collectors {
                let flags = [JAVA_HEAP[0], JAVA_HEAP[1], collector, factory];
                let cluster = Cluster::start(Product::Java, 1, &flags, None, Delay::NONE)?;
                warm_up(
                    &cluster,
                    &[COLLECTOR_TRIAL],
                    self.options.warm_up_seconds / 2.0,
                )?;
                let name = format!(
                    "{factory_name} with {}",
                    collector.trim_start_matches("-XX:+Use")
                );
                trials.push((name, flags, cluster, 0.0));
            }
        }
        for _ in 0..TRIAL_ROUNDS {
            for (.., cluster, mean_rate) in &mut trials {
                let output = generate(COLLECTOR_TRIAL, cluster, self.options.seconds)?;
                *mean_rate += output.get("rate")? / TRIAL_ROUNDS as f64;
            }
        }
        trials.sort_by(|a, b| f64::total_cmp(&b.3, &a.3));
        let (fastest, flags, ..) = trials.first().context("no options were tried")?;
        let rates = trials
            .iter()
            .map(|(name, .., rate)| format!("{name} {}", rounded(*rate)));
        let (heap, rates) = (JAVA_HEAP.join(" "), Vec::from_iter(rates).join(", "));
        self.recorder.fact(
            "JVM options",
            &format!("`{heap}`, {fastest} (requests/s in the trial: {rates})"),
        )?;
        Ok(self.java_flags.get_or_init(|| *flags))
    }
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
