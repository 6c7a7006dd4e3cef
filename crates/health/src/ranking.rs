//! Combines the members' rankings of clients and subtrees by cost and growth.

use std::collections::BTreeMap;
use std::ops::Add;

use serde::Serialize;
use zooid_model::api::members::{Traffic, TrafficRate};

use crate::activity;
use crate::survey::Survey;

/// The number of entries of each kind in [`Traffic`].
const MAX_RATES: usize = 10;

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

/// Reads the rankings from the members' metrics. Apache ZooKeeper has none.
pub fn rankings(survey: &Survey) -> Rankings {
    let clients = |metric| combine(survey, metric, "client", f64::add);
    let mut client_loads = loads(
        &clients("hot_client_cost_per_second"),
        &clients("hot_client_growth_bytes_per_second"),
    );
    let delayed = clients("hot_client_delayed_connections");
    for load in &mut client_loads {
        load.delayed_connections = Some(delayed.get(&load.name).copied().unwrap_or(0.0));
    }
    let subtree_loads = loads(
        &combine(survey, "hot_subtree_cost_per_second", "path", f64::add),
        // Every member applies every write.
        &combine(
            survey,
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

impl Survey {
    /// Returns the lists of `zooid top` under their names in `/metrics`.
    pub fn traffic(&self) -> Traffic {
        let mut lists = BTreeMap::<String, Vec<TrafficRate>>::new();
        let mut add = |subject: &str, unit: &str, labels: &[(&str, &str)], value: f64| {
            let mut rate = TrafficRate::default();
            rate.metric = format!("hot_{subject}_{unit}_per_second");
            rate.labels = labels
                .iter()
                .map(|&(name, value)| (name.to_owned(), value.to_owned()))
                .collect();
            rate.per_second = value.ceil() as u64;
            lists.entry(rate.metric.clone()).or_default().push(rate);
        };
        let (activity, rankings) = (activity::between(self, self, 0.0), rankings(self));
        for one in activity.paths {
            add(
                "path",
                "requests",
                &[("path", &one.path), ("kind", &one.kind)],
                one.requests_per_second,
            );
        }
        for one in activity.clients {
            add(
                "client",
                "requests",
                &[("client", &one.client)],
                one.requests_per_second,
            );
        }
        for (subject, label, loads) in [
            ("client", "client", rankings.client_loads),
            ("subtree", "path", rankings.subtree_loads),
        ] {
            for load in loads {
                let labels = [(label, load.name.as_str())];
                add(subject, "cost", &labels, load.cost_per_second);
                add(
                    subject,
                    "growth_bytes",
                    &labels,
                    load.growth_bytes_per_second,
                );
            }
        }
        let mut traffic = Traffic::default();
        for mut list in lists.into_values() {
            list.retain(|rate| rate.per_second > 0);
            list.sort_by_key(|rate| std::cmp::Reverse(rate.per_second));
            traffic.rates.extend(list.into_iter().take(MAX_RATES));
        }
        let missing = self.serving().filter(|(member, report)| {
            !report.kind.is_zooid()
                || report.metrics.get().is_none()
                || self.report_of(member).is_some_and(|own| own.hides_traffic)
        });
        traffic.missing = missing.map(|(one, _)| one.address.clone()).collect();
        traffic
    }
}

type Values = BTreeMap<String, f64>;

fn combine(survey: &Survey, metric: &str, label: &str, merge: fn(f64, f64) -> f64) -> Values {
    let mut values = Values::new();
    for metrics in survey.serving().filter_map(|(_, one)| one.metrics.get()) {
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
        let loads = rankings(&sample).subtree_loads;
        let rows = loads
            .iter()
            .map(|it| (&*it.name, it.cost_per_second, it.growth_bytes_per_second));
        assert_eq!(
            Vec::from_iter(rows),
            [("/z", 18.0, 0.0), ("/leak", 0.0, 5.0), ("/a", 16.0, 0.0)]
        );
    }
}
