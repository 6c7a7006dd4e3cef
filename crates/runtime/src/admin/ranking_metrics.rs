//! Samples the rankings of clients and subtrees by cost, growth and delay.

use crate::admin::metric_family::Sample;
use crate::admin::metrics::MetricsSnapshot;
use std::collections::BTreeMap;
use zooid_node::cost::Cost;
use zooid_node::ranking::{Ranking, Rankings};

/// Selects a ranking, with the amount that counts as 1 in its metric.
type Quantity = fn(&Rankings) -> (&Ranking, f64);

pub(super) const COST: Quantity = |all| (&all.cost, Cost::REQUEST.units() as f64);
pub(super) const GROWTH: Quantity = |all| (&all.growth, 1.0);
pub(super) const DELAY: Quantity = |all| (&all.delay, 1000.0);

fn shown(at: &MetricsSnapshot<'_>) -> usize {
    match at.shows_hottest() {
        true => at.server.shared.stats.hottest.shown(),
        false => 0,
    }
}

pub(super) fn clients(at: &MetricsSnapshot<'_>, quantity: Quantity) -> Vec<Sample> {
    let (ranking, unit) = quantity(&at.server.shared.rankings);
    let rates = ranking.clients(shown(at), at.now.wall_ms).into_iter();
    let samples = rates.map(|(client, rate)| {
        Sample::new("", vec![("client", client.to_string().into())], rate / unit)
    });
    samples.collect()
}

/// Paths whose visible parts are equal are summed.
pub(super) fn subtrees(at: &MetricsSnapshot<'_>, quantity: Quantity) -> Vec<Sample> {
    let shared = &at.server.shared;
    let (ranking, unit) = quantity(&shared.rankings);
    let mut sums = BTreeMap::<String, f64>::new();
    for (path, rate) in ranking.subtrees(shown(at), at.now.wall_ms) {
        let visible = at.visible_path(&path);
        *sums.entry(visible.to_owned()).or_default() += rate / unit;
    }
    let samples = sums
        .into_iter()
        .map(|(path, sum)| Sample::new("", vec![("path", path.into())], sum));
    samples.collect()
}
