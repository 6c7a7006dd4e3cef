//! Parses the output of `mntr`.

use std::collections::BTreeMap;

/// Metric values by name, without the `zk_` prefix. A name includes its labels: `disk_free_bytes{dir="log"}`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Metrics(pub BTreeMap<String, String>);

impl Metrics {
    /// Parses tab-separated names and values, and skips other lines.
    pub fn parse(text: &str) -> Metrics {
        let pairs = text.lines().filter_map(|line| line.split_once('\t'));
        let pairs = pairs.map(|(name, value)| {
            let name = name.strip_prefix("zk_").unwrap_or(name);
            (name.to_owned(), value.trim().to_owned())
        });
        Metrics(pairs.collect())
    }

    /// Returns a value as an integer. The Prometheus provider prints integers with a fraction.
    pub fn number(&self, name: &str) -> Option<i64> {
        let exact = self.0.get(name)?.parse().ok();
        exact.or_else(|| Some(self.float(name)? as i64))
    }

    /// Returns a value, unless it is absent or NaN.
    pub fn float(&self, name: &str) -> Option<f64> {
        let value: f64 = self.0.get(name)?.parse().ok()?;
        (!value.is_nan()).then_some(value)
    }

    /// Returns the full name and the labels of each series of `metric`.
    pub(crate) fn series<'a>(
        &'a self,
        metric: &'a str,
    ) -> impl Iterator<Item = (&'a str, BTreeMap<String, String>)> {
        let names = self.0.keys();
        names.filter_map(move |name| Some((name.as_str(), labels(name, metric)?)))
    }

    /// Returns the value of `label` in each series of `metric` that is 1.
    pub(crate) fn active_labels(&self, metric: &str, label: &str) -> impl Iterator<Item = String> {
        let active = self.0.keys().filter(|name| self.number(name) == Some(1));
        active.filter_map(move |name| labels(name, metric)?.remove(label))
    }
}

/// Formats an age in the largest unit of which it has at least two.
pub(crate) fn format_age(seconds: i64) -> String {
    match seconds {
        ..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        7200..172_800 => format!("{} h", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// Parses the labels of `series` if it belongs to `metric`.
fn labels(series: &str, metric: &str) -> Option<BTreeMap<String, String>> {
    let mut rest = series.strip_prefix(metric)?.strip_prefix('{')?;
    let mut labels = BTreeMap::new();
    while let Some((label, quoted)) = rest.split_once("=\"") {
        let mut value = String::new();
        let mut chars = quoted.char_indices();
        let end = loop {
            match chars.next()? {
                (at, '"') => break at,
                (_, '\\') => match chars.next()?.1 {
                    'n' => value.push('\n'),
                    other => value.push(other),
                },
                (_, other) => value.push(other),
            }
        };
        labels.insert(label.trim_matches([',', ' ']).to_owned(), value);
        rest = &quoted[end + 1..];
    }
    Some(labels)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_both_providers_are_parsed() {
        let text = "zk_version\t3.9.5\nzk_synced_followers\t2.0\nzk_x\t3\nzk_p99\tNaN\n";
        let metrics = Metrics::parse(text);
        assert_eq!(metrics.number("synced_followers"), Some(2));
        assert_eq!(metrics.number("x"), Some(3));
        assert_eq!(metrics.number("version"), None);
        assert_eq!(metrics.number("p99"), None);
    }

    #[test]
    fn label_values_are_unescaped() {
        let found = labels(r#"hot{path="/a\"},b=\\",kind="read",}"#, "hot").unwrap();
        assert_eq!(found["path"], "/a\"},b=\\");
        assert_eq!(found["kind"], "read");
        assert_eq!(labels("hotter{a=\"b\"}", "hot"), None);
        assert_eq!(labels("hot{a=\"b", "hot"), None);
    }
}
