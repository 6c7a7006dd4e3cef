//! Reads the `metricsProvider.*` settings.

use crate::keys::table::Key;
use crate::parsing::values::Values;
use crate::sections::read::{part, port, text};
use crate::sections::tls::TlsConfig;

part! {
    /// The metrics settings.
    MetricsConfig(v) {
        /// The configured provider.
        provider: MetricsProvider = metrics_provider(v),
        /// Host of the Prometheus exporter.
        http_host: String = text(v, Key::MetricsHttpHost),
        /// Port of the Prometheus exporter. A value outside 0 to 65535 is preserved as written.
        /// It is -1 if only `httpsPort` is set.
        http_port: i32 = http_port(v),
        /// The HTTPS port of the Prometheus provider and its TLS settings.
        https: Option<(u16, TlsConfig)> = https(v, provider),
        /// Whether process metrics and their JVM equivalents are exported.
        export_jvm_info: bool = v.bool(Key::MetricsExportJvmInfo),
        /// Whether to use ZooKeeper 3.10's metric names, in which counters end in `_total`.
        total_names: bool = v.bool(Key::MetricsTotalNames),
        /// The number of busiest paths and clients to report; 0 disables tracking.
        hottest: u32 = u32::try_from(v.int(Key::MetricsHottest)).unwrap_or(0),
    }
}

/// The supported metrics providers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricsProvider {
    /// In-process metrics, for `mntr`.
    Default,
    /// An HTTP endpoint for Prometheus.
    Prometheus,
    /// No provider.
    Null,
}

const METRICS_CLASSES: [(&str, MetricsProvider); 3] = [
    (
        "org.apache.zookeeper.metrics.impl.DefaultMetricsProvider",
        MetricsProvider::Default,
    ),
    (
        "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
        MetricsProvider::Prometheus,
    ),
    (
        "org.apache.zookeeper.metrics.impl.NullMetricsProvider",
        MetricsProvider::Null,
    ),
];

fn metrics_provider(v: &mut Values) -> MetricsProvider {
    let class = text(v, Key::MetricsProvider);
    let found = METRICS_CLASSES.iter().find(|(name, _)| *name == class);
    if let Some((_, provider)) = found {
        return *provider;
    }
    let names = METRICS_CLASSES.map(|(name, _)| name).join(", ");
    let text = format!("metrics provider class was not found: expected one of {names}");
    v.problem_key(Key::MetricsProvider, text);
    MetricsProvider::Default
}

fn http_port(v: &Values) -> i32 {
    match v.value(Key::MetricsHttpPort) {
        None if v.int(Key::MetricsHttpsPort) != -1 => -1,
        _ => v.int(Key::MetricsHttpPort),
    }
}

/// Reads the HTTPS port of the Prometheus provider and its TLS settings.
fn https(v: &mut Values, provider: MetricsProvider) -> Option<(u16, TlsConfig)> {
    if provider != MetricsProvider::Prometheus || v.int(Key::MetricsHttpsPort) == -1 {
        return None;
    }
    port(v, Key::MetricsHttpsPort).zip(TlsConfig::of_metrics(v))
}
