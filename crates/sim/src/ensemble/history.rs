//! Stores every history that any server ever had as one tree of transactions.
//!
//! A history is identified by a hash, and two histories are compared by walking towards the root.
//! The digest in a history's last transaction identifies its data tree, so a tree recovered from
//! disk or received from a leader can be mapped back to its history.

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use zooid_proto::txn::LogEntry;
use zooid_tree::{Tree, TreeOptions};
use zooid_zab::Proposal;

#[doc(hidden)]
pub use crate::compat::ensemble_history::*;
use crate::dice::hash;

/// The ID of a history: a hash of all its transactions in order.
pub type HistoryId = u64;

/// The history without any transaction.
pub const EMPTY: HistoryId = 0;

#[derive(Debug, Clone, Copy)]
struct HistoryEntry {
    before: HistoryId,
    zxid: i64,
    length: u64,
    digest: i64,
}

/// All histories of a run.
#[derive(Debug)]
pub struct Histories {
    links: HashMap<HistoryId, HistoryEntry, FixedState>,
    /// Histories by last zxid and tree digest.
    states: HashMap<(i64, i64), HistoryId, FixedState>,
    /// The digest of a new tree.
    new: i64,
}

impl Default for Histories {
    fn default() -> Self {
        let new = Tree::new(TreeOptions::default()).digest();
        let mut states = HashMap::with_hasher(FixedState::with_seed(3));
        states.insert((0, new), EMPTY);
        Histories {
            links: HashMap::with_hasher(FixedState::with_seed(1)),
            states,
            new,
        }
    }
}

impl Histories {
    /// The history `before` with one more transaction.
    pub fn extend(&mut self, before: HistoryId, txn: &Proposal) -> HistoryId {
        let chain = hash(before, txn.zxid as u64, digest(&txn.bytes)).max(1);
        if self.links.contains_key(&chain) {
            return chain;
        }
        // A rejected write changes nothing and has no digest.
        let entry = LogEntry::decode(&txn.bytes).ok();
        let made = entry.and_then(|entry| entry.digest);
        let digest = made.map_or(self.digest(before), |digest| digest.tree_digest);
        let link = HistoryEntry {
            before,
            zxid: txn.zxid,
            length: self.length(before) + 1,
            digest,
        };
        self.links.insert(chain, link);
        self.states.entry((txn.zxid, digest)).or_insert(chain);
        chain
    }

    /// The digest of the tree that a history produces.
    pub fn digest(&self, chain: HistoryId) -> i64 {
        self.links.get(&chain).map_or(self.new, |link| link.digest)
    }

    /// The history that produced a tree, if any server had it.
    pub fn of_tree(&self, tree: &Tree) -> Option<HistoryId> {
        let state = (tree.last_processed_zxid(), tree.digest());
        self.states.get(&state).copied()
    }

    /// Also registers a history's tree under `zxid`, the initial zxid of a new epoch.
    pub fn begins_epoch(&mut self, zxid: i64, chain: HistoryId) {
        let digest = self.digest(chain);
        self.states.entry((zxid, digest)).or_insert(chain);
    }

    /// Whether any server had this history.
    pub fn is_known(&self, chain: HistoryId) -> bool {
        chain == EMPTY || self.links.contains_key(&chain)
    }

    /// The number of transactions in a history.
    pub fn length(&self, chain: HistoryId) -> u64 {
        self.links.get(&chain).map_or(0, |link| link.length)
    }

    /// The last zxid of a history, or 0 if it is empty.
    pub fn last(&self, chain: HistoryId) -> i64 {
        self.links.get(&chain).map_or(0, |link| link.zxid)
    }

    /// The first `length` transactions of a history.
    pub fn prefix(&self, mut chain: HistoryId, length: u64) -> HistoryId {
        while let Some(link) = self.links.get(&chain)
            && link.length > length
        {
            chain = link.before;
        }
        chain
    }

    /// The transactions of a history up to `zxid`.
    pub fn upto(&self, mut chain: HistoryId, zxid: i64) -> HistoryId {
        while let Some(link) = self.links.get(&chain)
            && link.zxid > zxid
        {
            chain = link.before;
        }
        chain
    }

    /// The zxids that `chain` has after its prefix `prefix`, oldest first.
    pub fn zxids_after(&self, mut chain: HistoryId, prefix: HistoryId) -> Vec<i64> {
        let mut zxids = Vec::new();
        while let Some(link) = self.links.get(&chain).filter(|_| chain != prefix) {
            zxids.push(link.zxid);
            chain = link.before;
        }
        zxids.reverse();
        zxids
    }

    /// Whether `chain` begins with all of `prefix`.
    pub fn contains(&self, chain: HistoryId, prefix: HistoryId) -> bool {
        self.prefix(chain, self.length(prefix)) == prefix
    }

    /// The zxids of the last few transactions, oldest first, for messages.
    pub fn tail(&self, mut chain: HistoryId, count: usize) -> String {
        let mut zxids = Vec::new();
        while let Some(link) = self.links.get(&chain)
            && zxids.len() < count
        {
            zxids.push(format!("{:x}", link.zxid));
            chain = link.before;
        }
        if chain != EMPTY {
            zxids.push("..".into());
        }
        zxids.reverse();
        format!("[{}]", zxids.join(" "))
    }
}

/// A digest of bytes that is the same in all runs.
pub fn digest(bytes: &[u8]) -> u64 {
    let mut sum = 0xcbf2_9ce4_8422_2325_u64 ^ bytes.len() as u64;
    for chunk in bytes.chunks(8) {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        sum = (sum ^ u64::from_le_bytes(word)).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        sum ^= sum >> 29;
    }
    sum
}
