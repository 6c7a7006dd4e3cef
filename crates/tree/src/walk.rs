//! Serialises a snapshot of the tree in small steps, while transactions are applied between them.
//!
//! Unlike Java's fuzzy snapshots, the result is exactly the tree as it was when the walk began. The
//! walk is copy-on-write: before a transaction changes a node that has not been written yet, it
//! serialises the old state of that node, and of any unwritten ancestors, into buffers that the
//! next steps emit. One bit per node records what remains to be written.
//!
//! As a result, IDs freed or allocated during the walk are harmless, every ACL written is in the
//! table copied at the start, and the digest taken at the start matches the nodes.

mod capture;

use crate::arena::NodeId;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use zooid_proto::records::{Acl, StatPersisted};
use zooid_proto::{Jute, jute};

/// A step ends after writing this many bytes, regardless of the node count.
const STEP_BYTES: usize = 1 << 20;

/// Limits the vacant slots that a step scans to this many per requested node.
const SLOTS_PER_NODE: usize = 16;

/// A walk in progress, with the state copied at its start. Dropping it cancels the walk.
#[derive(Debug)]
pub struct SnapshotWalk {
    /// The walk writes the tree as of this transaction.
    pub zxid: i64,
    /// The tree digest at `zxid`, or 0 if digests are disabled.
    pub digest: i64,
    /// Number of nodes that will be written.
    pub node_count: usize,
    /// Sessions and their timeouts in ms.
    pub sessions: Vec<(i64, i32)>,
    /// All ACLs that the written nodes reference, keyed by their snapshot IDs. The open ACL (ID -1)
    /// is omitted.
    pub acls: Vec<(i64, Arc<[Acl<'static>]>)>,
    state: Arc<Mutex<WalkState>>,
}

#[derive(Debug)]
struct WalkState {
    /// One bit per arena slot that existed at the start, set until the slot is written.
    todo: Vec<u64>,
    /// Slots below this index are written or vacant, except for those in `chain`.
    cursor: usize,
    /// Number of arena slots at the start of the walk.
    end: usize,
    /// A stack of nodes to write next, with ancestors on top.
    chain: Vec<NodeId>,
    /// Old node records saved by transactions, in order. One growing buffer would need twice their
    /// size while it moves, and would stay allocated for the rest of the walk.
    saved: VecDeque<Vec<u8>>,
    finished: bool,
}

/// The active walks of a tree. The mutexes are for walkers, which share the tree with readers. Code
/// that applies transactions has exclusive access to the tree, so it never blocks on them.
#[derive(Debug, Default)]
pub(crate) struct ActiveWalks {
    active: Mutex<Vec<Arc<Mutex<WalkState>>>>,
}

impl ActiveWalks {
    fn active(&mut self) -> &mut Vec<Arc<Mutex<WalkState>>> {
        let active = self.active.get_mut();
        active.unwrap_or_else(PoisonError::into_inner)
    }

    /// Excludes a newly created node from all active walks.
    pub(crate) fn mark_created(&mut self, id: NodeId) {
        // The node may reuse a slot that was vacant when the walk began and is still marked
        // pending.
        for state in self.active() {
            lock(state).take(id);
        }
    }

    /// Removes walks that have finished or were dropped.
    pub(crate) fn prune(&mut self) {
        let active = self.active();
        if !active.is_empty() {
            // The tree holds one reference, so a count of 1 means that the walker has dropped its
            // own.
            active.retain(|state| Arc::strong_count(state) > 1 && !lock(state).finished);
        }
    }
}

impl WalkState {
    fn is_todo(&self, id: NodeId) -> bool {
        let id = id as usize;
        // Slots allocated after the start hold only nodes that are not part of the snapshot.
        id < self.end && self.todo[id / 64] >> (id % 64) & 1 == 1
    }

    /// Marks a slot as written, and returns whether it was still pending.
    fn take(&mut self, id: NodeId) -> bool {
        let todo = self.is_todo(id);
        if todo {
            self.todo[id as usize / 64] &= !(1 << (id % 64));
        }
        todo
    }

    /// Returns the lowest slot that has not been written.
    fn next(&mut self) -> Option<NodeId> {
        let mut word = self.cursor / 64;
        while let Some(&bits) = self.todo.get(word) {
            if bits != 0 {
                self.cursor = word * 64 + bits.trailing_zeros() as usize;
                // The last word has set bits beyond the final slot.
                return (self.cursor < self.end).then_some(self.cursor as NodeId);
            }
            word += 1;
        }
        self.cursor = self.end;
        None
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// One record of a walk, as [`Tree::walk_step`] writes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeRecord<'a> {
    /// The full path; `""` for the root.
    pub path: std::borrow::Cow<'a, str>,
    /// The data, which may be null.
    pub data: jute::Buf<'a>,
    /// The ID in the ACL table, or -1 for the open ACL.
    pub acl_id: i64,
    /// The persisted stat.
    pub stat: StatPersisted,
}

impl<'a> NodeRecord<'a> {
    /// Reads one record.
    pub fn read(from: &mut jute::Reader<'a>) -> Result<NodeRecord<'a>, jute::JuteError> {
        Ok(NodeRecord {
            path: Jute::read(from)?,
            data: from.buf()?,
            acl_id: from.i64()?,
            stat: Jute::read(from)?,
        })
    }
}
