//! Tracks subtree quotas, whose limits and usage are stored as text in nodes under
//! `/zookeeper/quota`.

mod accounting;

use crate::index::split;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound::{Included, Unbounded};
use zooid_proto::path::QUOTA;

const LIMITS: &str = "zookeeper_limits";
/// The name of the node that holds the usage of a quota.
pub const STATS: &str = "zookeeper_stats";

/// The values in a limits or stats node (`StatsTrack` in Java). The format is `count=3,bytes=100`,
/// optionally followed by `=` and further keys.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct QuotaStats {
    values: BTreeMap<String, i64>,
}

impl QuotaStats {
    /// Parses the text, or returns `None` where Java would throw. Empty text has no values.
    pub fn parse(text: &str) -> Option<QuotaStats> {
        let mut values = BTreeMap::new();
        if text.is_empty() {
            return Some(QuotaStats { values });
        }
        // Java drops trailing empty parts and collapses runs of separators.
        let mut rest = text.trim_end_matches([',', ';']);
        if rest.is_empty() {
            return Some(QuotaStats { values });
        }
        loop {
            let end = rest.find([',', ';']).unwrap_or(rest.len());
            let mut parts = rest[..end].trim_end_matches('=').split('=');
            let (key, value) = (parts.next()?, parts.next()?);
            let value = if value.is_empty() {
                -1
            } else {
                value.parse().ok()?
            };
            values.insert(key.to_owned(), value);
            if end == rest.len() {
                return Some(QuotaStats { values });
            }
            rest = rest[end..].trim_start_matches([',', ';']);
        }
    }

    /// Parses a node's data. Returns `None` if it is null, not UTF-8 or malformed.
    pub fn of_data(data: Option<&[u8]>) -> Option<QuotaStats> {
        QuotaStats::parse(std::str::from_utf8(data?).ok()?)
    }

    /// Returns whether a client may write this data to a limits or stats node
    /// (`StatsTrack.isValidStatsData` in 3.9.7).
    pub fn is_valid(data: Option<&[u8]>) -> bool {
        QuotaStats::of_data(data).is_some_and(|stats| !stats.values.contains_key(""))
    }

    fn counted(count: i64, bytes: i64) -> QuotaStats {
        let values = [("count", count), ("bytes", bytes)];
        QuotaStats {
            values: values.map(|(key, value)| (key.to_owned(), value)).into(),
        }
    }

    fn get(&self, key: &str) -> i64 {
        self.values.get(key).copied().unwrap_or(-1)
    }

    /// Returns the node count or its soft limit, or -1 if unset.
    pub fn count(&self) -> i64 {
        self.get("count")
    }

    /// Returns the data size in bytes or its soft limit, or -1 if unset.
    pub fn bytes(&self) -> i64 {
        self.get("bytes")
    }

    /// Returns the hard limit on the node count, or -1 if unset.
    pub fn count_hard_limit(&self) -> i64 {
        self.get("countHardLimit")
    }

    /// Returns the hard limit on the data size in bytes, or -1 if unset.
    pub fn byte_hard_limit(&self) -> i64 {
        self.get("byteHardLimit")
    }

    fn add(&mut self, count: i64, bytes: i64) {
        let (count, bytes) = (
            self.count().wrapping_add(count),
            self.bytes().wrapping_add(bytes),
        );
        self.values.insert("count".to_owned(), count);
        self.values.insert("bytes".to_owned(), bytes);
    }
}

impl fmt::Display for QuotaStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "count={},bytes={}", self.count(), self.bytes())?;
        let more = || {
            self.values
                .iter()
                .filter(|(key, _)| *key != "count" && *key != "bytes")
        };
        if more().next().is_some() {
            // Older parsers stop at this `=`, so they never see keys that they do not know.
            write!(f, "=")?;
        }
        more().try_for_each(|(key, value)| write!(f, ";{key}={value}"))
    }
}

/// The quota that applies to a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuotaView {
    /// The root of the subtree that the quota covers.
    pub path: String,
    /// The limits, or `None` if the limits node cannot be parsed.
    pub limits: Option<QuotaStats>,
    /// The usage, or `None` if the stats node is missing or cannot be parsed.
    pub usage: Option<QuotaStats>,
}

/// Maps each path that has a quota to the path of its stats node.
#[derive(Debug, Default)]
pub(crate) struct Quotas {
    stats_by_path: BTreeMap<Box<str>, Box<str>>,
    /// The memory of that map.
    pub(crate) used_bytes: usize,
    /// The number of changes to that map.
    pub(crate) version: u64,
}

impl Quotas {
    pub(crate) fn paths(&self) -> impl Iterator<Item = &str> {
        self.stats_by_path.keys().map(|path| &**path)
    }

    /// Returns the deepest quota at or above `path`. As in Java, the root never has one.
    fn deepest(&self, path: &str) -> Option<(&str, &str)> {
        let mut at = path;
        while !self.stats_by_path.is_empty() && !at.is_empty() {
            // A quota above `at` is also a prefix of every key between the two. Skipping to the prefix
            // shared with the preceding key avoids a search per ancestor.
            let mut earlier = self
                .stats_by_path
                .range::<str, _>((Unbounded, Included(at)));
            let (top, stats) = earlier.next_back()?;
            let shared = top
                .bytes()
                .zip(at.bytes())
                .take_while(|(a, b)| a == b)
                .count();
            if shared < at.len() {
                at = &at[..at.as_bytes()[..=shared]
                    .iter()
                    .rposition(|&byte| byte == b'/')?];
            }
            if at.len() == top.len() {
                return Some((top, stats));
            }
        }
        None
    }

    fn add(&mut self, path: &str) {
        // A limits node directly under `/zookeeper/quota` would be a quota on the root, which
        // crashes Java.
        if !path.is_empty() {
            let stats = format!("{QUOTA}{path}/{STATS}");
            if self
                .stats_by_path
                .insert(path.into(), stats.into())
                .is_none()
            {
                self.used_bytes += Self::entry_bytes(path);
                self.version += 1;
            }
        }
    }

    fn remove(&mut self, path: &str) {
        if self.stats_by_path.remove(path).is_some() {
            self.used_bytes -= Self::entry_bytes(path);
            self.version += 1;
        }
    }

    fn entry_bytes(path: &str) -> usize {
        2 * (size_of::<Box<str>>() + path.len()) + QUOTA.len() + STATS.len()
    }
}

/// Returns the subtree that a limits or stats node describes, with `""` for the root.
#[inline]
pub fn quota_subtree(path: &str) -> Option<&str> {
    let (subtree, name) = split_quota_path(path)?;
    matches!(name, LIMITS | STATS).then_some(subtree)
}

/// Splits a path under `/zookeeper/quota` into the subtree that it describes (`""` for the root)
/// and the node's name.
fn split_quota_path(path: &str) -> Option<(&str, &str)> {
    let (dir, name) = split(path.strip_prefix(QUOTA)?)?;
    (dir.is_empty() || dir.starts_with('/')).then_some((dir, name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const PATH: &str = "(/[!éè]{1,2}){1,3}";

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn the_deepest_ancestor_has_the_quota(tops in prop::collection::vec(PATH, 0..30), path in PATH) {
            let mut quotas = Quotas::default();
            tops.iter().for_each(|top| quotas.add(top));
            let covering = tops.iter().filter(|top| format!("{path}/").starts_with(&format!("{top}/")));
            prop_assert_eq!(quotas.deepest(&path).map(|found| found.0), covering.max().map(String::as_str));
        }
    }
}
