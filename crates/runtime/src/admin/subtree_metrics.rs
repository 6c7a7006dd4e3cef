//! Reports the usage of each subtree that has a subtree ACL or a quota.

use crate::admin::metric_family::Sample;
use crate::admin::metrics::{LIMITS, MetricsSnapshot, first_set, quota_nodes};
use crate::admin::subtree_usage::{Usage, UsageReport};
use std::collections::BTreeSet;
use zooid_config::MetricsProvider;
use zooid_node::RequestCounts;
use zooid_proto::path::QUOTA;
use zooid_tree::quota_subtree;

fn report<'a>(at: &'a MetricsSnapshot<'_>) -> &'a UsageReport {
    at.subtree_usage.get_or_init(|| collect(at))
}

fn collect(at: &MetricsSnapshot<'_>) -> UsageReport {
    let (shared, mut report) = (&at.server.shared, UsageReport::default());
    let acls = shared.subtree_acls();
    let rules = BTreeSet::from_iter(acls.iter().flat_map(|it| it.rules()).map(|it| &*it.path));
    for (path, requests) in shared.subtree_requests() {
        if rules.contains(&*path) || is_quota_visible(at, &path) {
            let usage = Usage {
                requests,
                ..Usage::default()
            };
            report.listed.insert(path, usage);
        }
    }
    add_quotas(at, &mut report);
    let uncounted = report.listed.iter().filter(|(_, it)| it.nodes.is_none());
    let paths = uncounted.map(|(path, _)| path.clone()).collect();
    for (path, size) in at.server.subtree_sizes.get(shared, paths) {
        if let Some(usage) = report.listed.get_mut(&path) {
            usage.nodes.get_or_insert(size.nodes as f64);
            usage.bytes.get_or_insert(size.bytes as f64);
        }
    }
    report
}

/// Java's metrics name the top-level nodes to everyone. Below those, a reader must be able to find the quota's node.
fn is_quota_visible(at: &MetricsSnapshot<'_>, path: &str) -> bool {
    let node = format!("{QUOTA}{path}");
    path.rfind('/') == Some(0) || at.shows_hottest() && at.visible_path(&node) == node
}

fn add_quotas(at: &MetricsSnapshot<'_>, report: &mut UsageReport) {
    let tree = &at.server.shared.tree;
    if !tree.read().has_quotas() {
        return;
    }
    let known = |value: i64| (value >= 0).then_some(value as f64);
    for (node, limits) in quota_nodes(tree, LIMITS) {
        let quota = quota_subtree(&node)
            .and_then(|path| tree.read().quota_for(path).filter(|it| it.path == path));
        let Some(quota) = quota else { continue };
        let used = quota.usage.unwrap_or_default();
        let usage = Usage {
            nodes: known(used.count()),
            bytes: known(used.bytes()),
            node_limit: known(first_set(limits.count_hard_limit(), limits.count())),
            byte_limit: known(first_set(limits.byte_hard_limit(), limits.bytes())),
            requests: RequestCounts::default(),
        };
        match report.listed.get_mut(&quota.path) {
            Some(listed) => {
                *listed = Usage {
                    requests: listed.requests,
                    ..usage
                }
            }
            None => {
                let ratios = report.unlisted_ratio.into_iter().chain(usage.ratio());
                report.unlisted_ratio = ratios.reduce(f64::max);
                report.unlisted += 1;
            }
        }
    }
}

fn sample(path: &str, value: f64) -> Sample {
    Sample::new("", vec![("path", path.to_owned().into())], value)
}

pub(super) fn gauges(at: &MetricsSnapshot<'_>, value: fn(&Usage) -> Option<f64>) -> Vec<Sample> {
    let listed = report(at).listed.iter();
    let samples = listed.filter_map(|(path, usage)| Some(sample(path, value(usage)?)));
    samples.collect()
}

pub(super) fn ratios(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let mut samples = gauges(at, Usage::ratio);
    samples.extend(report(at).unlisted_ratio.map(|ratio| sample("", ratio)));
    samples
}

pub(super) fn unlisted(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    vec![Sample::new("", Vec::new(), report(at).unlisted as f64)]
}

pub(super) fn requests(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    // That provider disables the sampling of requests.
    if at.server.config().metrics.provider == MetricsProvider::Null {
        return Vec::new();
    }
    let samples = report(at).listed.iter().flat_map(|(path, usage)| {
        let RequestCounts { reads, writes } = usage.requests;
        [("read", reads), ("write", writes)].map(|(kind, count)| {
            let mut sample = sample(path, count as f64);
            sample.labels.push(("kind", kind.into()));
            sample
        })
    });
    samples.collect()
}
