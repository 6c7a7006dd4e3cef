//! Keeps the target's sequence counters at or above those of the source.
//!
//! A counter is the number of children that a node has ever had. The target misses the children
//! that were deleted before a full sync, and the ephemeral children that a link skips.

use std::collections::{BTreeMap, HashMap, HashSet};

use sha2::{Digest as _, Sha256};
use zooid_client::{Client, Error};
use zooid_proto::path::parent;
use zooid_subtree::sequence::{CounterFailure, Counters, check_distant_raise, next_number};
use zooid_subtree::{MAX_IN_FLIGHT, Node, ReadFields, read_nodes};

use crate::change::{Change, Kind, NodeLifetime};
use crate::difference::walk;
use crate::map::PathMap;

pub(crate) const STAT_ONLY: ReadFields = ReadFields {
    children: false,
    ..ReadFields::CHILDREN
};

/// The number of counters that a link's state holds.
const MAX_PENDING: usize = 1000;

/// Counters that the target has yet to reach, by the hash of the target path, because a link's state is world-readable.
pub(crate) type PendingCounters = BTreeMap<String, u32>;

/// The minimum next sequence number of each parent, by path in the source.
#[derive(Debug, Default)]
pub struct SourceCounters {
    all: HashMap<String, SourceCounter>,
    /// The parents that have got a replicated child after a gap. Its name may be ahead of the target's counter.
    urgent: HashSet<String>,
}

#[derive(Debug, Default)]
struct SourceCounter {
    next: u32,
    /// Whether the source has issued a number whose create may not have reached the target.
    has_gap: bool,
}

impl SourceCounters {
    /// Records that the next sequential child of `path` gets at least the number `next`.
    pub fn record(&mut self, path: &str, next: u32) {
        if next > 0 {
            let known = self.entry(path);
            known.next = next.max(known.next);
        }
    }

    /// Follows a change. For a create, `next` is the parent's counter after it, or 0 if that is unknown.
    pub fn observe(&mut self, change: &Change, next: u32) {
        match (change.kind, parent(&change.path)) {
            (Kind::Create, Some(parent)) if next > 0 => {
                let is_ephemeral = change.mode == Some(NodeLifetime::Ephemeral);
                let known = self.entry(parent);
                known.has_gap |= is_ephemeral || known.next != 0 && next != known.next + 1;
                known.next = next.max(known.next);
                if known.has_gap && !is_ephemeral && !self.urgent.contains(parent) {
                    self.urgent.insert(parent.to_owned());
                }
            }
            // A new node at its path starts from 0.
            (Kind::Delete, _) if !self.all.is_empty() => {
                self.all.remove(&change.path);
                self.urgent.remove(&change.path);
            }
            _ => {}
        }
    }

    /// Follows the creation of a node that the link may not read.
    pub(crate) fn observe_hidden(&mut self, path: &str) {
        if let Some(parent) = parent(path) {
            self.entry(parent).has_gap = true;
        }
    }

    fn entry(&mut self, path: &str) -> &mut SourceCounter {
        if !self.all.contains_key(path) {
            self.all.insert(path.to_owned(), SourceCounter::default());
        }
        self.all.get_mut(path).expect("it was just inserted")
    }

    /// Adds the counters that a promotion must raise if the link is killed before it has done so itself.
    pub(crate) fn add_pending(&self, map: &PathMap, pending: &mut PendingCounters) {
        for path in &self.urgent {
            if let Some(to) = map.to(path) {
                add_pending(pending, &to, self.all[path].next);
            }
        }
    }

    /// Returns the counters by path in the target.
    pub(crate) fn into_target_paths(self, map: &PathMap) -> Vec<(String, u32)> {
        let counters = self.all.into_iter().filter(|(_, counter)| counter.next > 0);
        counters
            .filter_map(|(path, counter)| Some((map.to(&path)?, counter.next)))
            .collect()
    }
}

fn pending_key(path: &str) -> String {
    hex::encode(&Sha256::digest(path)[..8])
}

pub(crate) fn add_pending(pending: &mut PendingCounters, path: &str, next: u32) {
    let key = pending_key(path);
    if pending.len() < MAX_PENDING || pending.contains_key(&key) {
        pending.insert(key, next);
    }
}

/// Finds the paths of the `pending` counters in the target.
pub(crate) async fn find_pending(
    client: &Client,
    map: &PathMap,
    pending: &PendingCounters,
) -> anyhow::Result<Vec<(String, u32)>> {
    let mut found = Vec::new();
    if !pending.is_empty() {
        let visit = |node: Node| {
            found.extend(
                pending
                    .get(&pending_key(&node.path))
                    .map(|next| (node.path, *next)),
            )
        };
        walk(client, &map.target_roots(), visit).await?;
    }
    Ok(found)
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
