//! Reports the metrics and the health of the DNS server.

use crate::server::metrics::CODES;
use crate::server::responder::Responder;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use zooid_http::probe::ProbeSource;
use zooid_http::prometheus::{MetricType, MetricsPage};

#[derive(Clone)]
pub(super) struct DnsProbe(pub(super) Arc<Responder>);

impl ProbeSource for DnsProbe {
    fn metrics(&self) -> String {
        let counts = &self.0.counts;
        let zone = self.0.origin().to_ascii();
        let mut metrics = MetricsPage::new(&[("zone", zone.trim_end_matches('.'))]);
        metrics.add(
            "dns_works",
            MetricType::Gauge,
            "1 if the services are loaded, 0 if queries fail.",
            u8::from(self.0.is_loaded()),
        );
        metrics.add(
            "dns_stale_seconds",
            MetricType::Gauge,
            "Seconds since the services were last known to be current.",
            format!("{:.3}", counts.stale_seconds().unwrap_or(0.0)),
        );
        metrics.add(
            "dns_services",
            MetricType::Gauge,
            "Services with an instance in the answers.",
            self.0.services().len(),
        );
        let answers = counts
            .answers
            .iter()
            .map(|count| count.load(Ordering::Relaxed));
        let answers: Vec<_> = CODES.into_iter().zip(answers).collect();
        metrics.counters(
            "dns_answers_total",
            "Responses by response code.",
            "code",
            &answers,
        );
        metrics.add(
            "dns_limited_total",
            MetricType::Counter,
            "Queries over the rate limit, which were redirected to TCP.",
            counts.limited.load(Ordering::Relaxed),
        );
        metrics.finish()
    }

    fn health(&self) -> (bool, String) {
        let (healthy, text) = match (self.0.is_loaded(), self.0.counts.stale_seconds()) {
            (true, None) => (true, "works\n"),
            // All replicas lose ZooKeeper together. Failing the probe would remove them all, and defeat `--keep`.
            (true, Some(_)) => (true, "stale: serving the last known services\n"),
            (false, _) => (false, "the services cannot be read: queries fail\n"),
        };
        (healthy, text.to_owned())
    }
}
