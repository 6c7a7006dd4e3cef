//! Renders the metric tables in the Prometheus format. With the Prometheus provider, `mntr` uses
//! the same names.

use crate::admin::java;
pub use crate::admin::metric_family::{Labels, MetricFamily, MetricType, Sample, histogram};
use crate::admin::metrics::{METRICS, Metric, MetricSource, MetricsSnapshot};
use crate::admin::value::{Fields, Value};
use crate::admin::{process, zooid_metrics};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Write as _;
pub use zooid_http::prometheus::CONTENT_TYPE;
use zooid_http::prometheus::{write_header, write_labels};
use zooid_node::stats::SummaryView;

/// The Apache ZooKeeper version whose metric names are used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricNamingVersion {
    /// 3.9.5, which writes a comma after the last label.
    V3_9,
    /// 3.10, where counters end in `_total` and the middle quantile is 0.95.
    V3_10,
}

/// Renders a scrape response. `only` selects samples by name, and an empty list selects all.
pub fn page(at: &MetricsSnapshot<'_>, names: MetricNamingVersion, only: &[String]) -> String {
    let mut families = java_families(at, names);
    families.extend(zooid_metrics::families(at));
    if at.server.config().metrics.export_jvm_info {
        families.extend(process::families(at));
    }
    write(&families, names, only)
}

/// Evaluates only the named families. Of the process metrics, only the resident memory can be selected.
pub fn select(at: &MetricsSnapshot<'_>, wanted: &[&str]) -> Vec<MetricFamily> {
    let java = METRICS
        .iter()
        .filter(|metric| wanted.contains(&metric.name));
    let java = java.filter_map(|metric| family(at, metric, MetricNamingVersion::V3_9));
    let own = zooid_metrics::OWN
        .iter()
        .filter(|own| wanted.contains(&own.name));
    let own = own.map(|own| MetricFamily {
        name: own.name,
        help: own.help,
        kind: own.kind,
        samples: (own.samples)(at),
    });
    let resident = process::resident().filter(|family| wanted.contains(&family.name));
    java.chain(own).chain(resident).collect()
}

/// Adds every sample as `mntr` reports it with the Prometheus provider.
pub fn lines(at: &MetricsSnapshot<'_>, out: &mut Fields) {
    let names = MetricNamingVersion::of(at);
    let mut families = java_families(at, names);
    if at.server.config().metrics.export_jvm_info {
        families.extend(process::families(at));
    }
    add_lines(&families, names, out);
}

/// Like [`lines`], for the Zooid-specific metrics.
pub fn zooid_lines(at: &MetricsSnapshot<'_>, out: &mut Fields) {
    add_lines(
        &zooid_metrics::families(at),
        MetricNamingVersion::of(at),
        out,
    );
}

impl MetricNamingVersion {
    /// Returns the configured naming scheme.
    pub fn of(at: &MetricsSnapshot<'_>) -> MetricNamingVersion {
        match at.server.config().metrics.total_names {
            true => MetricNamingVersion::V3_10,
            false => MetricNamingVersion::V3_9,
        }
    }

    fn end(self, kind: MetricType, name: &str) -> &'static str {
        let has_it = name.ends_with("_total");
        match (self, kind) {
            (MetricNamingVersion::V3_10, MetricType::Counter) if !has_it => "_total",
            _ => "",
        }
    }
}

fn add_lines(families: &[MetricFamily], names: MetricNamingVersion, out: &mut Fields) {
    for family in families {
        let end = names.end(family.kind, family.name);
        for sample in &family.samples {
            let mut name = format!("{}{end}{}", family.name, sample.suffix);
            write_labels(&mut name, &sample.labels, "");
            out.add(name, sample.value);
        }
    }
}

fn write(families: &[MetricFamily], names: MetricNamingVersion, only: &[String]) -> String {
    let mut page = String::with_capacity(64 << 10);
    let last_comma = match names {
        MetricNamingVersion::V3_9 => ",",
        MetricNamingVersion::V3_10 => "",
    };
    let mut name = String::new();
    for family in families {
        let end = names.end(family.kind, family.name);
        let mut is_titled = false;
        let mut title = |page: &mut String| {
            if !std::mem::replace(&mut is_titled, true) {
                let name = format_args!("{}{end}", family.name);
                write_header(page, name, family.kind, family.help);
            }
        };
        if only.is_empty() {
            title(&mut page);
        }
        for sample in &family.samples {
            name.clear();
            let _ = write!(name, "{}{end}{}", family.name, sample.suffix);
            if !only.is_empty() && !only.contains(&name) {
                continue;
            }
            title(&mut page);
            page.push_str(&name);
            write_labels(&mut page, &sample.labels, last_comma);
            let _ = writeln!(page, " {}", number(sample.value));
        }
    }
    page
}

/// Formats a number as Java does, except for infinity (`Collector.doubleToGoString`).
fn number(value: f64) -> String {
    match value {
        f64::INFINITY => "+Inf".to_owned(),
        f64::NEG_INFINITY => "-Inf".to_owned(),
        value => java::double(value),
    }
}

/// A Zooid gauge in the `mntr` table. Unlike Java's gauges, it is present without a leader.
const LEADERLESS_GAUGE: &str = "certificate_days_left";

/// Returns Java's metric families. A member reports the gauges only while it has a leader.
fn java_families(at: &MetricsSnapshot<'_>, names: MetricNamingVersion) -> Vec<MetricFamily> {
    let shown = METRICS.iter().filter(|metric| match metric.source {
        MetricSource::Gauge(_) | MetricSource::GaugeSet(_) => {
            at.has_gauges() || metric.name == LEADERLESS_GAUGE
        }
        _ => true,
    });
    shown
        .filter_map(|metric| family(at, metric, names))
        .collect()
}

fn family(
    at: &MetricsSnapshot<'_>,
    metric: &Metric,
    names: MetricNamingVersion,
) -> Option<MetricFamily> {
    let key = |key: String| vec![("key", Cow::Owned(key))];
    let (kind, samples) = match metric.source {
        MetricSource::Gauge(value) => {
            let value = match (value(at), metric.name) {
                (Some(value), _) => as_number(&value),
                // A follower registers this gauge without a value, which Java's provider reports as
                // 0.
                (None, "synced_observers") if at.is_follower() => 0.0,
                (None, _) => return None,
            };
            (MetricType::Gauge, vec![Sample::new("", Vec::new(), value)])
        }
        MetricSource::GaugeSet(values) => {
            let values = values(at).into_iter();
            let samples = values.map(|(name, value)| Sample::new("", key(name), value as f64));
            let samples: Vec<_> = samples.collect();
            if samples.is_empty() && metric.name == LEADERLESS_GAUGE {
                return None;
            }
            (MetricType::Gauge, samples)
        }
        MetricSource::Counter(value) => {
            let value = value(at) as f64;
            (
                MetricType::Counter,
                vec![Sample::new("", Vec::new(), value)],
            )
        }
        MetricSource::CounterSet(values) => {
            let values = values(at).into_iter();
            let samples = values.map(|(name, value)| Sample::new("", key(name), value as f64));
            (MetricType::Counter, samples.collect())
        }
        MetricSource::Summary(view) => (
            MetricType::Summary,
            summary(Vec::new(), &view(at), false, names),
        ),
        MetricSource::Quantiles(view) => (
            MetricType::Summary,
            summary(Vec::new(), &view(at), true, names),
        ),
        MetricSource::SummarySet(views) => (MetricType::Summary, set(views(at), false, names)),
        MetricSource::QuantilesSet(views) => (MetricType::Summary, set(views(at), true, names)),
    };
    Some(MetricFamily {
        name: metric.name,
        help: metric.help,
        kind,
        samples,
    })
}

fn set(
    views: BTreeMap<String, SummaryView>,
    has_more: bool,
    names: MetricNamingVersion,
) -> Vec<Sample> {
    let views = views.into_iter();
    let all = views.flat_map(|(key, view)| {
        let labels = vec![("key", Cow::Owned(key))];
        summary(labels, &view, has_more, names)
    });
    all.collect()
}

fn summary(
    labels: Labels,
    view: &SummaryView,
    has_more: bool,
    names: MetricNamingVersion,
) -> Vec<Sample> {
    let [p50, p95, p99, _] = view.percentiles;
    let middle = match names {
        MetricNamingVersion::V3_9 => ("0.9", view.p90),
        MetricNamingVersion::V3_10 => ("0.95", p95),
    };
    let quantiles = [("0.5", p50), middle, ("0.99", p99)];
    let shown = if has_more { 3 } else { 1 };
    let mut samples = Vec::with_capacity(5);
    for (rank, value) in &quantiles[..shown] {
        let mut labels = labels.clone();
        labels.push(("quantile", Cow::Borrowed(rank)));
        let value = if !view.has_percentiles {
            f64::NAN
        } else {
            *value as f64
        };
        samples.push(Sample::new("", labels, value));
    }
    samples.push(Sample::new("_count", labels.clone(), view.count as f64));
    samples.push(Sample::new("_sum", labels, view.sum as f64));
    samples
}

fn as_number(value: &Value) -> f64 {
    match value {
        Value::Int(value) => *value as f64,
        Value::Double(value) => *value,
        _ => f64::NAN,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_values_are_escaped() {
        let labels: Labels = vec![
            ("path", "/a\"} 1\n\\b\u{1b}[2J".into()),
            ("kind", "read".into()),
        ];
        let mut out = String::new();
        write_labels(&mut out, &labels, ",");
        assert_eq!(
            out,
            "{path=\"/a\\\"} 1\\n\\\\b\u{fffd}[2J\",kind=\"read\",}"
        );
    }
}
