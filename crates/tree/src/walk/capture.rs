//! Advances a snapshot walk, and saves the nodes that a transaction is about to change.

use crate::SnapshotWalk;
use crate::arena::{NodeId, ROOT};
use crate::tree::Tree;
use crate::walk::SLOTS_PER_NODE;
use crate::walk::STEP_BYTES;
use crate::walk::WalkState;
use crate::walk::lock;
use std::sync::{Arc, Mutex};
use zooid_proto::Jute;
use zooid_proto::Writer;

impl Tree {
    /// Begins a walk over the current state of the tree. Copies the sessions and the ACL table.
    pub fn begin_walk(&self) -> SnapshotWalk {
        let end = self.nodes.end() as usize;
        let state = Arc::new(Mutex::new(WalkState {
            todo: vec![!0; end.div_ceil(64)],
            cursor: 0,
            end,
            chain: Vec::new(),
            saved: Default::default(),
            finished: false,
        }));
        // The tree is borrowed, so no transaction can run between the registration and the copies
        // below. They all describe the same zxid.
        lock(&self.walks.active).push(Arc::clone(&state));
        SnapshotWalk {
            zxid: self.last_zxid,
            digest: self.digest(),
            node_count: self.count,
            sessions: self.sessions.iter().map(|(&id, &ms)| (id, ms)).collect(),
            acls: self
                .acls
                .iter()
                .map(|(id, list)| (id.file_id(), Arc::clone(list)))
                .collect(),
            state,
        }
    }

    /// Appends the records of about `nodes` more nodes to `out`, parents before children. A record
    /// consists of the path (empty for the root), data, ACL ID and stat.
    ///
    /// Returns `false` once nothing was left to write, so the caller can flush and clear `out` in a
    /// `while` loop. A step may append nothing and still return `true`.
    ///
    /// Records saved by transactions do not count towards `nodes`.
    ///
    /// # Panics
    /// Panics if the walk was begun on a different tree and this one has fewer nodes.
    pub fn walk_step(&self, walk: &mut SnapshotWalk, nodes: usize, out: &mut Vec<u8>) -> bool {
        let mut state = lock(&walk.state);
        if state.finished {
            return false;
        }
        let before = out.len();
        // Emit saved records first: they may be the parents of nodes that this step writes.
        out.append(&mut state.saved.pop_front().unwrap_or_default());
        if !state.saved.is_empty() {
            return true;
        }
        let mut scan_budget = nodes.saturating_mul(SLOTS_PER_NODE);
        let mut written = 0;
        while written < nodes && out.len() - before < STEP_BYTES {
            if let Some(id) = state.chain.pop() {
                // A transaction may already have saved this node.
                if state.take(id) {
                    self.write_record(id, out);
                    written += 1;
                }
                continue;
            }
            let Some(id) = state.next() else {
                // A step that produced output must return `true`, or the caller would not flush it.
                state.finished = out.len() == before;
                break;
            };
            if self.nodes[id].payload.is_vacant() {
                state.take(id);
                // Vacant slots produce no output. Without a separate budget, one step could scan a
                // sparse arena to its end and delay transactions.
                scan_budget = scan_budget.saturating_sub(1);
                if scan_budget == 0 {
                    break;
                }
                continue;
            }
            self.push_chain(id, &mut state);
        }
        !state.finished
    }

    /// Saves a node's current state for the walks that have not written it. Must be called before
    /// the node changes.
    pub(crate) fn save_for_walks(&mut self, id: NodeId) {
        if self.walks.active().is_empty() {
            return;
        }
        let walks = std::mem::take(self.walks.active());
        for state in &walks {
            let mut state = lock(state);
            // Only the first change saves a node, so the record is its state at the walk's start.
            if !state.is_todo(id) {
                continue;
            }
            // A step may have stopped partway through a chain. Set it aside so that only this node
            // and its ancestors are saved. The step skips any that were written here.
            let interrupted = std::mem::take(&mut state.chain);
            self.push_chain(id, &mut state);
            let mut saved = match state.saved.back() {
                Some(last) if last.len() < STEP_BYTES => state.saved.pop_back().unwrap_or_default(),
                _ => Vec::new(),
            };
            while let Some(id) = state.chain.pop() {
                if state.take(id) {
                    self.write_record(id, &mut saved);
                }
            }
            if saved.len() >= STEP_BYTES {
                saved.shrink_to_fit();
            }
            state.saved.push_back(saved);
            state.chain = interrupted;
        }
        *self.walks.active() = walks;
    }

    /// Queues a node so that its unwritten ancestors are written first.
    fn push_chain(&self, id: NodeId, state: &mut WalkState) {
        state.chain.push(id);
        let mut at = id;
        while at != ROOT {
            at = self.nodes[at].parent;
            // Parents are written before children, so all ancestors of a written node are written.
            if !state.is_todo(at) {
                break;
            }
            state.chain.push(at);
        }
    }

    fn write_record(&self, id: NodeId, out: &mut Vec<u8>) {
        let node = &self.nodes[id];
        let mut to = Writer::disk(out);
        if id == ROOT {
            to.str(Some(""));
        } else {
            let (dir, name) = (self.dir_path(node.parent), self.name_of(id));
            to.count(Some(dir.len() + 1 + name.len()));
            to.raw(dir.as_bytes());
            to.raw(b"/");
            to.raw(name);
        }
        to.buf(self.data_of(id));
        to.i64(node.acl.file_id());
        self.persisted(id).write(&mut to);
    }
}
