//! Samples the metrics of elections and failover. A standalone server has none.

use crate::admin::metric_family::Sample;
use crate::admin::metrics::MetricsSnapshot;
use crate::ensemble::elections::{Election, ElectionLog, ElectionTotals};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use zooid_health::{Leadership, impaired_voters};
use zooid_node::LeaderPriority;
use zooid_node::ensemble_stats::FailoverStats;
use zooid_zab::ElectionCause;

fn log<'a>(at: &'a MetricsSnapshot<'_>) -> Option<&'a ElectionLog> {
    at.member.as_ref().map(|member| &member.roles.election_log)
}

fn last<'a>(at: &'a MetricsSnapshot<'_>) -> Option<&'a Election> {
    log(at)?.recent().next_back()
}

fn with_cause(cause: ElectionCause, value: f64) -> Sample {
    Sample::new("", vec![("cause", cause.name().into())], value)
}

fn unlabelled(value: Option<f64>) -> Vec<Sample> {
    Vec::from_iter(value.map(|value| Sample::new("", Vec::new(), value)))
}

pub(super) fn leadership(at: &MetricsSnapshot<'_>, value: fn(Leadership) -> i64) -> Vec<Sample> {
    let current = log(at).and_then(ElectionLog::leadership);
    unlabelled(current.map(|current| value(current) as f64))
}

pub(super) fn priority(at: &MetricsSnapshot<'_>, value: fn(&LeaderPriority) -> f64) -> Vec<Sample> {
    unlabelled(log(at).map(|_| value(&at.server.shared.leader_priority)))
}

pub(super) fn fast_failover_enabled(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    unlabelled(log(at).map(|_| at.server.config().fast_failover.into()))
}

pub(super) fn fast_failover_active(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let current = log(at).and_then(ElectionLog::leadership);
    unlabelled(current.map(|_| at.server.shared.is_fast_failover_active().into()))
}

pub(super) fn linearizable_reads_active(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    match at.server.shared.has_linearizable_reads() {
        true => fast_failover_active(at),
        false => Vec::new(),
    }
}

/// Every cause is listed from the start, so that `increase` sees its first election.
pub(super) fn by_cause(at: &MetricsSnapshot<'_>, value: fn(ElectionTotals) -> f64) -> Vec<Sample> {
    let samples = log(at).map(|log| {
        ElectionCause::ALL
            .iter()
            .map(move |&cause| with_cause(cause, value(log.totals(cause))))
    });
    samples.into_iter().flatten().collect()
}

pub(super) fn last_duration(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    Vec::from_iter(last(at).map(|last| with_cause(last.cause, last.duration_ms as f64 / 1000.0)))
}

pub(super) fn last_age(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let age_ms = last(at).map(|last| (at.now.mono_ms - last.ended.mono_ms).max(0));
    unlabelled(age_ms.map(|ms| ms as f64 / 1000.0))
}

pub(super) fn connections(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let stats = at
        .member
        .as_ref()
        .map(|_| &at.server.shared.ensemble.failover);
    let counters = stats.map(|stats| {
        [
            ("kept", &stats.connections_kept),
            ("closed", &stats.connections_released),
        ]
    });
    let sample = |(result, counter): (&'static str, &AtomicU64)| {
        Sample::new(
            "",
            vec![("result", result.into())],
            counter.load(Relaxed) as f64,
        )
    };
    counters.into_iter().flatten().map(sample).collect()
}

pub(super) fn failover(
    at: &MetricsSnapshot<'_>,
    counter: fn(&FailoverStats) -> &AtomicU64,
) -> Vec<Sample> {
    let stats = at
        .member
        .as_ref()
        .map(|_| &at.server.shared.ensemble.failover);
    unlabelled(stats.map(|stats| counter(stats).load(Relaxed) as f64))
}

pub(super) fn impaired(at: &MetricsSnapshot<'_>) -> Vec<Sample> {
    let Some((seen, member)) = at.member.as_ref().zip(at.server.member()) else {
        return Vec::new();
    };
    let view = member.view.lock().clone();
    let samples = impaired_voters(seen.status.sid, &view)
        .into_iter()
        .map(|(id, fault)| {
            let labels = vec![("member", id.to_string().into()), ("fault", fault.into())];
            Sample::new("", labels, 1.0)
        });
    samples.collect()
}
