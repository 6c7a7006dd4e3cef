//! Defines the usage of the subtrees at one scrape.

use std::collections::BTreeMap;
use zooid_node::RequestCounts;

/// The usage at one scrape.
#[derive(Default)]
pub(super) struct UsageReport {
    pub listed: BTreeMap<String, Usage>,
    /// The quotas that exceed the limit on series, or whose paths the reader may not see.
    pub unlisted: usize,
    /// The highest [`Usage::ratio`] of those.
    pub unlisted_ratio: Option<f64>,
}

/// The usage of one subtree. A value is `None` if it is unknown or unlimited.
#[derive(Default)]
pub(super) struct Usage {
    pub nodes: Option<f64>,
    pub bytes: Option<f64>,
    pub node_limit: Option<f64>,
    pub byte_limit: Option<f64>,
    pub requests: RequestCounts,
}

impl Usage {
    /// The used share of the nearer limit. A limit of 0 makes a subtree read-only, and has none.
    pub(super) fn ratio(&self) -> Option<f64> {
        let pairs = [(self.nodes, self.node_limit), (self.bytes, self.byte_limit)];
        let ratios = pairs.map(|(used, limit)| Some(used? / limit.filter(|it| *it > 0.0)?));
        ratios.into_iter().flatten().reduce(f64::max)
    }
}
