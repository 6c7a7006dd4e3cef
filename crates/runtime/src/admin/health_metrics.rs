//! Selects the metrics that `srvr zooid` includes, so that health checks work under the default whitelist.
//!
//! `srvr` needs no authentication, so nothing here may reveal paths, data or clients.

use crate::Server;
use crate::admin::metrics::{METRICS, MetricSource, MetricsSnapshot};
use crate::admin::value::Fields;
use crate::admin::{text, zooid_metrics};
use crate::platform::is_volatile;
use zooid_health::Metrics;
use zooid_http::prometheus::write_labels;

const JAVA_METRICS: [&str; 8] = [
    "packets_received",
    "bytes_received_count",
    "response_bytes",
    "quorum_size",
    "synced_followers",
    "synced_observers",
    "open_file_descriptor_count",
    "max_file_descriptor_count",
];

const ZOOID_GAUGES: [&str; 14] = [
    "certificate_renewal_overdue",
    "max_buffer_bytes",
    "leader_id",
    "leader_epoch",
    "leader_priority",
    "leader_priority_suspended",
    "fast_failover_enabled",
    "linearizable_reads_active",
    "last_election_duration_seconds",
    "last_election_age_seconds",
    "disk_free_bytes",
    "disk_free_inodes",
    "backup_restorable_age_seconds",
    "backup_writes",
];

const CAPACITY_GAUGES: [&str; 5] = [
    "memory_used_bytes",
    "tree_memory_bytes",
    "tree_memory_limit_bytes",
    "capacity_level",
    "capacity_alarm",
];

/// The metrics that a member also reports while it does not serve.
const DATA_METRICS: [&str; 9] = [
    "data_state",
    "data_recovery",
    "peer_data_state",
    "waiting_for_member",
    "writes_possibly_lost",
    "data_repairs_total",
    "scrub_repairs_total",
    "scrub_repair_pending",
    "preserved_data_bytes",
];

const LIMIT_METRICS: [&str; 6] = [
    "client_limit",
    "client_limit_demand",
    "client_addresses_at_limit",
    "client_limit_rules",
    "client_connections_limit",
    "hard_quotas_unenforced",
];

/// Returns the metrics under the names that `mntr zooid` gives them with the default provider.
pub(super) fn collect(at: &MetricsSnapshot<'_>) -> Fields {
    let mut out = Fields::default();
    for metric in METRICS
        .iter()
        .filter(|metric| JAVA_METRICS.contains(&metric.name))
    {
        let value = match metric.source {
            MetricSource::Gauge(read) => read(at),
            MetricSource::Counter(read) => Some(read(at).into()),
            _ => None,
        };
        if let Some(value) = value {
            out.add(metric.name, value);
        }
    }
    add_own(at, &ZOOID_GAUGES, &mut out);
    add_own(at, &CAPACITY_GAUGES, &mut out);
    add_own(at, &DATA_METRICS, &mut out);
    add_own(at, &LIMIT_METRICS, &mut out);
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

/// Returns the lines that `srvr zooid` adds to the response of a server that does not serve.
pub(super) fn idle_lines(server: &Server) -> String {
    // `zooid recover` uses the zxid to find the most up-to-date member after quorum loss.
    let zxid = server.shared.tree.read().last_processed_zxid();
    let mut lines = format!("Zxid: 0x{zxid:x}\n");
    if let Some(ensemble) = &server.config().ensemble {
        lines += &format!("Server ID: {}\n", ensemble.sid);
    }
    let mut metrics = Fields::default();
    let at = MetricsSnapshot::now(server, server.clock.now());
    add_own(&at, &DATA_METRICS, &mut metrics);
    lines + &text::lines(&metrics, "zk_", "\t")
}

/// Converts metrics to the form that the health checks read.
pub(super) fn by_name(metrics: &Fields) -> Metrics {
    let pairs = metrics
        .iter()
        .map(|(name, value)| (name.to_owned(), value.to_string()));
    Metrics(pairs.collect())
}

fn add_own(at: &MetricsSnapshot<'_>, names: &[&str], out: &mut Fields) {
    for metric in zooid_metrics::OWN
        .iter()
        .filter(|own| names.contains(&own.name))
    {
        for sample in (metric.samples)(at) {
            let mut name = metric.name.to_owned();
            write_labels(&mut name, &sample.labels, "");
            match metric.name {
                // An election usually takes less than a second.
                "last_election_duration_seconds" => out.add(name, sample.value),
                _ => out.add(name, sample.value as i64),
            }
        }
    }
}
