//! Tracks parents whose child counter is close to overflowing.
//!
//! A parent counts the children ever created under it in an `i32`, and sequential nodes take their
//! suffixes from that counter. As in Java, it saturates at `i32::MAX`, after which sequential
//! creates fail.

use crate::arena::NodeId;
use crate::tree::Tree;

/// The counter value at which a parent is reported: three quarters of the range.
pub const HIGH_CHILD_COUNTER: i32 = zooid_proto::HIGH_CHILD_COUNTER;

/// A parent whose child counter has reached [`HIGH_CHILD_COUNTER`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CounterNearOverflow {
    /// Path of the parent.
    pub path: String,
    /// Number of children that can be created before the counter saturates.
    pub remaining: i32,
}

impl Tree {
    /// Returns the parents whose child counter is close to overflowing, without scanning other
    /// nodes.
    pub fn high_counters(&self) -> impl Iterator<Item = CounterNearOverflow> + '_ {
        self.high_counters.iter().map(|&id| CounterNearOverflow {
            path: self.path_of(id),
            remaining: i32::MAX - self.nodes[id].cversion,
        })
    }

    /// Must be called after every assignment to a node's child counter.
    #[inline]
    pub(crate) fn track_counter(&mut self, id: NodeId) {
        if self.nodes[id].cversion >= HIGH_CHILD_COUNTER {
            self.high_counters.insert(id);
        }
    }
}
