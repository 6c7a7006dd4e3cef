//! Reports the metrics and the health of the links in this process.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use zooid_http::probe::ProbeSource;
use zooid_http::prometheus::{MetricType, write_header, write_labels};
use zooid_model::link::{CONFLICT_KINDS, Problems, State, cursor_zxid};

use crate::clock::now_ms;

/// An active instance is unhealthy after this long without a response from one of its two sides.
const STALL_TIMEOUT_MS: i64 = 30_000;

/// The replication lag.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Lag {
    /// No checkpoint has been seen yet.
    #[default]
    Unknown,
    /// The measured delay of recent changes, in ms.
    Measured(i64),
    /// The receiving side had all changes at this Unix time in ms.
    CompleteAt(i64),
}

/// The current values of one link.
#[derive(Debug, Clone, Default)]
pub struct Values {
    /// Whether this instance is the active one.
    pub is_active: bool,
    /// Set while a full sync is awaited or runs, and the link cannot tell whether it progresses.
    pub is_syncing: bool,
    /// Set from a failed attempt until the next success.
    pub is_retrying: bool,
    /// The Unix time in ms since which both sides have responded.
    pub last_contact_ms: i64,
    /// The replication lag.
    pub lag: Lag,
    /// The receiving side has all changes up to this zxid.
    pub zxid: i64,
    /// The number of replicated changes.
    pub applied: u64,
    /// The number of full syncs.
    pub full_syncs: u64,
    /// The number of recoveries from a failure.
    pub reconnects: u64,
    /// The number of nodes that were looked up in the source.
    pub lookups: u64,
    /// The number of conflicts, by kind.
    pub conflicts: BTreeMap<String, u64>,
    /// The reasons why the replica is incomplete.
    pub problems: Problems,
}

impl Values {
    /// Makes this instance the active one, or a standby.
    pub fn set_active(&mut self, is_active: bool) {
        (self.is_active, self.is_syncing) = (is_active, false);
        self.last_contact_ms = now_ms();
    }

    /// Copies the counters from a link's stored state.
    pub fn set_state(&mut self, state: &State, problems: &Problems) {
        (self.applied, self.full_syncs) = (state.applied, state.copies);
        self.zxid = cursor_zxid(&state.cursor);
        self.conflicts.clone_from(&state.conflicts);
        self.problems.clone_from(problems);
    }

    /// Returns how long an active instance has been stalled.
    fn stalled_ms(&self) -> Option<i64> {
        let silence = now_ms() - self.last_contact_ms;
        (self.is_active && !self.is_syncing && silence >= STALL_TIMEOUT_MS).then_some(silence)
    }

    fn lag_seconds(&self) -> String {
        let ms = match self.lag {
            Lag::Unknown => return "NaN".to_owned(),
            // Nothing is measured during an outage, so its length is the lag.
            Lag::Measured(ms) => ms.max(self.stalled_ms().unwrap_or(0)),
            Lag::CompleteAt(time) => now_ms() - time,
        };
        format!("{}.{:03}", ms.max(0) / 1000, ms.max(0) % 1000)
    }

    fn health(&self) -> (bool, &'static str) {
        match self {
            _ if self.is_retrying => (false, "retrying: see the log"),
            _ if !self.is_active => (true, "waits: this instance is a standby"),
            _ if self.is_syncing => (true, "copies the whole tree"),
            _ if self.stalled_ms().is_some() => (false, "stalled: one side does not respond"),
            _ => (true, "works"),
        }
    }
}

/// A shared handle to the values of one link.
#[derive(Debug, Clone, Default)]
pub struct Metrics(Arc<Mutex<Values>>);

impl Metrics {
    /// Locks the values. Do not hold the guard across an `await`.
    pub fn lock(&self) -> MutexGuard<'_, Values> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

type Sample = fn(&Values) -> String;

const METRICS: [(&str, MetricType, &str, Sample); 10] = [
    (
        "link_works",
        MetricType::Gauge,
        "1 if this instance is active, 0 if it is a standby.",
        |it| u8::from(it.is_active).to_string(),
    ),
    (
        "link_lag_seconds",
        MetricType::Gauge,
        "Replication lag.",
        Values::lag_seconds,
    ),
    (
        "link_place_zxid",
        MetricType::Gauge,
        "All source transactions up to this zxid are replicated.",
        |it| it.zxid.to_string(),
    ),
    (
        "link_place",
        MetricType::Gauge,
        "The same as link_place_zxid.",
        |it| it.zxid.to_string(),
    ),
    (
        "link_changes_applied_total",
        MetricType::Counter,
        "Replicated changes.",
        |it| it.applied.to_string(),
    ),
    (
        "link_copies_total",
        MetricType::Counter,
        "Full syncs.",
        |it| it.full_syncs.to_string(),
    ),
    (
        "link_reconnects_total",
        MetricType::Counter,
        "Recoveries from a failure of the receiving side.",
        |it| it.reconnects.to_string(),
    ),
    (
        "link_asked_total",
        MetricType::Counter,
        "Nodes that to-kafka looked up in the source.",
        |it| it.lookups.to_string(),
    ),
    (
        "link_unreadable_nodes",
        MetricType::Gauge,
        "Source nodes that the link may not read.",
        |it| it.problems.unreadable.to_string(),
    ),
    (
        "link_missing_subtrees",
        MetricType::Gauge,
        "Mapped subtrees that do not exist in the source.",
        |it| it.problems.missing_subtrees.len().to_string(),
    ),
];

/// Serves `/metrics` and `/health` through [`zooid_http::probe::serve`].
#[derive(Debug, Clone)]
pub struct LinkProbe {
    links: Vec<(String, Metrics)>,
    has_names_in_health: bool,
}

impl LinkProbe {
    /// Reports one link. `/health` has only its status.
    pub fn single(name: &str, metrics: &Metrics) -> LinkProbe {
        LinkProbe {
            links: vec![(name.to_owned(), metrics.clone())],
            has_names_in_health: false,
        }
    }

    /// Reports several links. `/health` has a line `NAME: STATUS` for each.
    pub fn named(links: Vec<(String, Metrics)>) -> LinkProbe {
        LinkProbe {
            links,
            has_names_in_health: true,
        }
    }
}

impl ProbeSource for LinkProbe {
    fn metrics(&self) -> String {
        let mut page = String::new();
        let sample = |page: &mut String, name: &str, labels: &[(&str, &str)], value: String| {
            page.push_str(name);
            write_labels(page, labels, "");
            let _ = writeln!(page, " {value}");
        };
        for (name, kind, help, read) in METRICS {
            write_header(&mut page, name, kind, help);
            for (link, metrics) in &self.links {
                sample(&mut page, name, &[("link", link)], read(&metrics.lock()));
            }
        }
        let name = "link_conflicts_total";
        let help = "Changes that conflicted with another client's write to the target.";
        write_header(&mut page, name, MetricType::Counter, help);
        for (link, metrics) in &self.links {
            // Every kind starts at 0, so that Prometheus sees the first conflict as an increase.
            for kind in CONFLICT_KINDS {
                let count = metrics.lock().conflicts.get(kind).copied().unwrap_or(0);
                let labels = [("link", &**link), ("kind", kind)];
                sample(&mut page, name, &labels, count.to_string());
            }
        }
        page
    }

    fn health(&self) -> (bool, String) {
        let (mut are_healthy, mut body) = (true, String::new());
        for (link, metrics) in &self.links {
            let (is_healthy, status) = metrics.lock().health();
            are_healthy &= is_healthy;
            let _ = match self.has_names_in_health {
                true => writeln!(body, "{link}: {status}"),
                false => writeln!(body, "{status}"),
            };
        }
        (are_healthy, body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_sample_names_its_link() {
        let metrics = Metrics::default();
        {
            let mut values = metrics.lock();
            (values.lag, values.zxid) = (Lag::Measured(1050), 7);
            values.conflicts.insert("missing".to_owned(), 3);
        }
        let page = LinkProbe::single("a\"b", &metrics).metrics();
        for line in [
            r#"link_lag_seconds{link="a\"b"} 1.050"#,
            r#"link_place{link="a\"b"} 7"#,
            r#"link_place_zxid{link="a\"b"} 7"#,
            r#"link_conflicts_total{link="a\"b",kind="missing"} 3"#,
            r#"link_conflicts_total{link="a\"b",kind="exists"} 0"#,
        ] {
            assert!(page.lines().any(|it| it == line), "{line} in {page}");
        }
    }

    #[test]
    fn a_stalled_or_retrying_link_is_unhealthy() {
        let metrics = Metrics::default();
        let probe = LinkProbe::named(vec![("a".to_owned(), metrics.clone())]);
        assert!(probe.health().0, "a standby");
        metrics.lock().is_retrying = true;
        assert!(!probe.health().0);
        metrics.lock().is_retrying = false;
        metrics.lock().set_active(true);
        assert_eq!(probe.health(), (true, "a: works\n".to_owned()));
        metrics.lock().lag = Lag::Measured(5);
        metrics.lock().last_contact_ms -= 2 * STALL_TIMEOUT_MS;
        assert!(!probe.health().0);
        let lag: f64 = metrics.lock().lag_seconds().parse().unwrap();
        assert!(lag >= 60.0, "{lag}");
        // A liveness probe must not restart a long full sync.
        metrics.lock().is_syncing = true;
        assert!(probe.health().0);
    }
}
