//! Selects the metrics that `srvr zooid` includes, so that health checks work under the default whitelist.
//!
//! `srvr` needs no authentication, so nothing here may depend on paths, data or clients.

use crate::admin::metrics::{METRICS, MetricSource, MetricsSnapshot};
use crate::admin::own;
use crate::admin::value::Fields;
use crate::platform::is_volatile;

const GAUGES: [&str; 5] = [
    "quorum_size",
    "synced_followers",
    "synced_observers",
    "open_file_descriptor_count",
    "max_file_descriptor_count",
];

const ZOOID_GAUGES: [&str; 10] = [
    "max_buffer_bytes",
    "leader_id",
    "leader_epoch",
    "fast_failover_enabled",
    "linearizable_reads_active",
    "last_election_duration_seconds",
    "last_election_age_seconds",
    "disk_free_bytes",
    "backup_restorable_age_seconds",
    "backup_writes",
];

/// Returns the metrics under the names that `mntr zooid` gives them with the default provider.
pub(super) fn collect(at: &MetricsSnapshot<'_>) -> Fields {
    let mut out = Fields::default();
    for metric in METRICS
        .iter()
        .filter(|metric| GAUGES.contains(&metric.name))
    {
        if let MetricSource::Gauge(read) = metric.source
            && let Some(value) = read(at)
        {
            out.add(metric.name, value);
        }
    }
    for metric in own::OWN
        .iter()
        .filter(|own| ZOOID_GAUGES.contains(&own.name))
    {
        for sample in (metric.samples)(at) {
            let name = match sample.labels.first() {
                Some((label, value)) => format!("{}{{{label}=\"{value}\"}}", metric.name),
                None => metric.name.to_owned(),
            };
            match metric.name {
                // An election usually takes less than a second.
                "last_election_duration_seconds" => out.add(name, sample.value),
                _ => out.add(name, sample.value as i64),
            }
        }
    }
    for (peers, days) in at.server.security.days_left() {
        out.add(format!("{peers}_certificate_days_left"), days);
    }
    let syncs = at.server.disk.sync_ms.view();
    out.add("cnt_fsynctime", syncs.count);
    out.add("sum_fsynctime", syncs.sum);
    let dirs = &at.server.dirs;
    for (label, dir) in [("data", dirs.data_dir()), ("log", dirs.data_log_dir())] {
        if let Some(is_volatile) = is_volatile(dir) {
            let name = format!("disk_volatile{{dir=\"{label}\"}}");
            out.add(name, i64::from(is_volatile));
        }
    }
    out
}
