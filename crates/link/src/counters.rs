//! Keeps the target's sequence counters at or above those of the source.
//!
//! A counter is the number of children that a node has ever had. The target misses the children
//! that were deleted before a full sync, and the ephemeral children that a link skips.

use std::collections::HashMap;

use zooid_client::{Client, Error};
use zooid_proto::path::{name, parent};
use zooid_subtree::sequence::{CounterFailure, Counters, check_distant_raise, next_number, suffix};
use zooid_subtree::{MAX_IN_FLIGHT, ReadFields, read_nodes};

use crate::map::PathMap;

pub(crate) const STAT_ONLY: ReadFields = ReadFields {
    children: false,
    ..ReadFields::CHILDREN
};

/// The minimum next sequence number of each parent, by path in the source.
#[derive(Debug, Default)]
pub struct SourceCounters(HashMap<String, u32>);

impl SourceCounters {
    /// Records that the next sequential child of `path` gets at least the number `next`.
    pub fn record(&mut self, path: &str, next: u32) {
        match self.0.get_mut(path) {
            Some(known) => *known = next.max(*known),
            None if next > 0 => _ = self.0.insert(path.to_owned(), next),
            None => {}
        }
    }

    /// Records the number in a sequential name, for sources that do not report their counters.
    pub fn record_name(&mut self, path: &str) {
        if let (Some(parent), Some(number)) = (parent(path), suffix(name(path))) {
            self.record(parent, number + 1);
        }
    }

    /// Forgets a deleted node. A new node at its path starts from 0.
    pub fn forget(&mut self, path: &str) {
        if !self.0.is_empty() {
            self.0.remove(path);
        }
    }

    /// Returns the counters by path in the target.
    pub(crate) fn into_target_paths(self, map: &PathMap) -> Vec<(String, u32)> {
        let counters = self.0.into_iter();
        let counters = counters.filter_map(|(path, next)| Some((map.to(&path)?, next)));
        counters.collect()
    }
}

/// A target node whose counter is too low.
#[derive(Debug)]
pub struct LaggingSequenceCounter {
    /// The path in the target.
    pub path: String,
    /// The target's counter.
    pub current: u32,
    /// The source's counter.
    pub required: u32,
    /// Raising the counter of a childless container makes the server delete it.
    pub(crate) is_childless: bool,
}

/// Returns the nodes whose counters are below `wanted`. Missing nodes are skipped.
pub(crate) async fn find_low(
    client: &Client,
    wanted: &[(String, u32)],
) -> Result<Vec<LaggingSequenceCounter>, Error> {
    let mut low = Vec::new();
    for chunk in wanted.chunks(MAX_IN_FLIGHT) {
        let paths: Vec<String> = chunk.iter().map(|(path, _)| path.clone()).collect();
        let visits = read_nodes(client, paths, STAT_ONLY).await?;
        for ((path, wanted), visit) in chunk.iter().zip(visits) {
            let Some(visit) = visit else { continue };
            let current = visit.stat().map_or(0, next_number);
            if current < *wanted {
                low.push(LaggingSequenceCounter {
                    path: path.clone(),
                    current,
                    required: *wanted,
                    is_childless: visit.stat().is_none_or(|stat| stat.num_children == 0),
                });
            }
        }
    }
    Ok(low)
}

/// Returns the bounds that raise these counters.
pub(crate) fn bounds(low: &[LaggingSequenceCounter]) -> Counters {
    let mut counters = Counters::default();
    for counter in low {
        counters.require(&counter.path, counter.required);
    }
    counters
}

/// What a switchover does if a counter is too far behind for steps, and cannot jump.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CounterGapPolicy {
    /// It fails before it fences the source.
    Refuse,
    /// It continues, and reports the counter.
    Ignore,
}

/// The cause of a refused switchover: the counters that would restart in the target.
#[derive(Debug, thiserror::Error)]
#[error("the target cannot continue the source's sequence numbers")]
pub struct CounterGapError(pub Vec<CounterFailure>);

impl CounterGapPolicy {
    /// Checks that the target would raise each of these counters, without changing any.
    pub(crate) async fn check_ahead(
        self,
        target: &Client,
        low: &[LaggingSequenceCounter],
    ) -> anyhow::Result<()> {
        let mut failures = Vec::new();
        for counter in low {
            let counters = (counter.current, counter.required);
            failures.extend(check_distant_raise(target, &counter.path, counters).await?);
        }
        self.check(&failures)
    }

    /// Checks the result of a raise.
    pub(crate) fn check(self, failures: &[CounterFailure]) -> anyhow::Result<()> {
        let gaps: Vec<_> = failures
            .iter()
            .filter(|it| it.is_distant())
            .cloned()
            .collect();
        match self == CounterGapPolicy::Ignore || gaps.is_empty() {
            true => Ok(()),
            false => Err(CounterGapError(gaps).into()),
        }
    }
}
