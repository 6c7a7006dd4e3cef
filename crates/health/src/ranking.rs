//! Combines the members' rankings of clients and subtrees by cost and growth.

use std::collections::BTreeMap;
use std::ops::Add;

use serde::Serialize;

use crate::ensemble::EnsembleSample;

/// The heaviest clients and subtrees. Each list alternates between the highest cost and the highest growth.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Rankings {
    /// By client address.
    pub client_loads: Vec<Load>,
    /// By subtree.
    pub subtree_loads: Vec<Load>,
}

/// The load that a client causes, or that a subtree receives.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Load {
    /// The address or path.
    pub name: String,
    /// The cost on all members, in small requests.
    pub cost_per_second: f64,
    /// The net growth of paths and data.
    pub growth_bytes_per_second: f64,
    /// The average number of a client's connections that the servers delay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delayed_connections: Option<f64>,
}

impl Rankings {
    /// Reads the rankings from the members' metrics. Apache ZooKeeper has none.
    pub fn of(sample: &EnsembleSample) -> Rankings {
        let clients = |metric| combine(sample, metric, "client", f64::add);
        let mut client_loads = loads(
            &clients("hot_client_cost_per_second"),
            &clients("hot_client_growth_bytes_per_second"),
        );
        let delayed = clients("hot_client_delayed_connections");
        for load in &mut client_loads {
            load.delayed_connections = Some(delayed.get(&load.name).copied().unwrap_or(0.0));
        }
        let subtree_loads = loads(
            &combine(sample, "hot_subtree_cost_per_second", "path", f64::add),
            // Every member applies every write.
            &combine(
                sample,
                "hot_subtree_growth_bytes_per_second",
                "path",
                f64::max,
            ),
        );
        Rankings {
            client_loads,
            subtree_loads,
        }
    }
}

type Values = BTreeMap<String, f64>;

fn combine(
    sample: &EnsembleSample,
    metric: &str,
    label: &str,
    merge: fn(f64, f64) -> f64,
) -> Values {
    let mut values = Values::new();
    for metrics in sample.serving().filter_map(|(_, one)| one.metrics.get()) {
        for (name, mut labels) in metrics.series(metric) {
            let value = values
                .entry(labels.remove(label).unwrap_or_default())
                .or_default();
            *value = merge(*value, metrics.float(name).unwrap_or(0.0));
        }
    }
    values
}

fn loads(cost: &Values, growth: &Values) -> Vec<Load> {
    let rank = |values: &Values, name: &str| match values.get(name) {
        Some(own) => values.values().filter(|other| *other > own).count(),
        None => usize::MAX,
    };
    let names = cost
        .keys()
        .chain(growth.keys().filter(|name| !cost.contains_key(*name)));
    let mut loads = Vec::from_iter(names.map(|name| Load {
        name: name.clone(),
        cost_per_second: cost.get(name).copied().unwrap_or(0.0),
        growth_bytes_per_second: growth.get(name).copied().unwrap_or(0.0),
        delayed_connections: None,
    }));
    loads.sort_by_cached_key(|load| (rank(cost, &load.name), 0).min((rank(growth, &load.name), 1)));
    loads
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ensemble, set_metric};

    #[test]
    fn a_cheap_leak_ranks_second_and_its_growth_counts_once() {
        let mut sample = ensemble();
        for id in [1, 2] {
            for (metric, path, value) in [
                ("cost", "/a", "8"),
                ("cost", "/z", "9"),
                ("growth_bytes", "/leak", "5"),
            ] {
                let name = format!("hot_subtree_{metric}_per_second{{path=\"{path}\"}}");
                set_metric(&mut sample, id, &name, value);
            }
        }
        let loads = Rankings::of(&sample).subtree_loads;
        let rows = loads
            .iter()
            .map(|it| (&*it.name, it.cost_per_second, it.growth_bytes_per_second));
        assert_eq!(
            Vec::from_iter(rows),
            [("/z", 18.0, 0.0), ("/leak", 0.0, 5.0), ("/a", 16.0, 0.0)]
        );
    }
}
