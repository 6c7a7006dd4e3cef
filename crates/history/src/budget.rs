//! Bounds the memory and the time that a running member spends on one replay.

use std::sync::OnceLock;
use std::time::Instant;

use zooid_proto::records::Acl;
use zooid_store::snapshot::{SnapshotNode, SnapshotSink};
use zooid_tree::Tree;

/// The number of snapshot nodes between two readings of the clock.
const NODES_PER_CHECK: u32 = 1024;

/// The maximum size of a tree that is loaded alongside a live one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SizeLimit {
    /// The number of nodes.
    pub nodes: usize,
    /// See [`Tree::content_bytes`].
    pub bytes: i64,
}

impl SizeLimit {
    /// Returns whether a tree is within the limit.
    pub fn allows(&self, tree: &Tree) -> bool {
        tree.len() <= self.nodes && tree.content_bytes() <= self.bytes
    }
}

/// Why a replay was stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BudgetExceeded {
    /// The selected nodes exceed the size limit.
    #[error("the selected nodes exceed the memory limit of a replay")]
    Size,
    /// The deadline has passed.
    #[error("the replay exceeds its time limit")]
    Time,
    /// Nobody waits for the result.
    #[error("the replay was cancelled")]
    Cancelled,
}

/// The limits of one replay.
///
/// Exhaustion is final: every later read ends at once, and the query fails whatever those reads returned. A reader that
/// tolerates errors, such as the search for a readable snapshot, therefore cannot turn it into a wrong result.
#[derive(Debug)]
pub struct ReplayBudget {
    /// The limit of each tree.
    pub(crate) size: SizeLimit,
    deadline: Instant,
    /// The last committed transaction. The log may continue with proposals.
    pub(crate) last_zxid: i64,
    /// Whether the history up to `last_zxid` has every write that was acknowledged before the request.
    pub is_current: bool,
    exceeded: OnceLock<BudgetExceeded>,
}

impl ReplayBudget {
    /// Limits each tree to `size`, and the history to the transactions up to `last_zxid`.
    pub fn new(
        size: SizeLimit,
        deadline: Instant,
        last_zxid: i64,
        is_current: bool,
    ) -> ReplayBudget {
        ReplayBudget {
            size,
            deadline,
            last_zxid,
            is_current,
            exceeded: OnceLock::new(),
        }
    }

    /// Stops the replay. The first reason is kept.
    pub fn exhaust(&self, reason: BudgetExceeded) {
        let _ = self.exceeded.set(reason);
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        if Instant::now() >= self.deadline {
            self.exhaust(BudgetExceeded::Time);
        }
        self.exceeded().is_some()
    }

    pub(crate) fn exceeded(&self) -> Option<BudgetExceeded> {
        self.exceeded.get().copied()
    }
}

/// Passes a snapshot to another sink until the budget is exhausted.
pub(crate) struct TimedSink<'a> {
    sink: &'a mut dyn SnapshotSink,
    budget: &'a ReplayBudget,
    nodes: u32,
}

impl<'a> TimedSink<'a> {
    pub(crate) fn new(sink: &'a mut dyn SnapshotSink, budget: &'a ReplayBudget) -> TimedSink<'a> {
        let nodes = 0;
        TimedSink {
            sink,
            budget,
            nodes,
        }
    }
}

impl SnapshotSink for TimedSink<'_> {
    fn session(&mut self, id: i64, timeout_ms: i32) -> Result<(), String> {
        self.sink.session(id, timeout_ms)
    }

    fn acl(&mut self, id: i64, acl: &[Acl<'_>]) -> Result<(), String> {
        self.sink.acl(id, acl)
    }

    fn node(&mut self, node: &SnapshotNode<'_>) -> Result<(), String> {
        if self.nodes.is_multiple_of(NODES_PER_CHECK) && self.budget.is_exhausted() {
            return Err("the replay was stopped".to_owned());
        }
        self.nodes = self.nodes.wrapping_add(1);
        self.sink.node(node)
    }
}
