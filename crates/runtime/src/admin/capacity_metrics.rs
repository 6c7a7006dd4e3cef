//! Samples the metrics of the tree's memory and the capacity alarms.

use crate::admin::metric_family::Sample;
use crate::admin::metrics::MetricsSnapshot;
use zooid_node::capacity::Resource;

pub(super) fn tree_bytes(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    vec![unlabelled(at.server.shared.tree.read().memory_bytes())]
}

pub(super) fn tree_limit(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    Vec::from_iter(at.server.shared.capacity.max_tree_bytes().map(unlabelled))
}

pub(super) fn memory_uses(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let measured = *at.server.memory.lock();
    let uses = measured.into_iter().flat_map(|it| it.uses);
    let sample = |(name, bytes): (&str, u64)| {
        Sample::new("", vec![("use", name.to_owned().into())], bytes as f64)
    };
    uses.map(sample).collect()
}

pub(super) fn levels(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    by_resource(|resource| at.server.shared.capacity.level(resource) as u8)
}

pub(super) fn alarms(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    by_resource(|resource| at.server.shared.capacity.has_alarm(resource).into())
}

pub(super) fn refused_writes(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    vec![unlabelled(at.server.shared.capacity.refused_writes())]
}

fn unlabelled(value: u64) -> Sample {
    Sample::new("", Vec::new(), value as f64)
}

fn by_resource(value: impl Fn(Resource) -> u8) -> Vec<Sample> {
    let samples = Resource::ALL.iter().map(|&resource| {
        let labels = vec![("resource", resource.name().into())];
        Sample::new("", labels, value(resource).into())
    });
    samples.collect()
}
