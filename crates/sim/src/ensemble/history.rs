//! Stores every history that any server ever had as one tree of transactions.
//!
//! A history is identified by a hash, and two histories are compared by walking towards the root.
//! The digest in a history's last transaction identifies its data tree, so a tree recovered from
//! disk or received from a leader can be mapped back to its history.

use std::collections::BTreeMap;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use zooid_proto::txn::LogEntry;
use zooid_proto::zxid::counter;
use zooid_tree::{Tree, TreeOptions};
use zooid_zab::Proposal;

use super::divergence::correct_digest;
use crate::dice::hash;

/// The ID of a history: a hash of all its transactions in order.
pub type HistoryId = u64;

/// The history without any transaction.
pub const EMPTY: HistoryId = 0;

#[derive(Debug)]
struct HistoryEntry {
    before: HistoryId,
    txn: Proposal,
    length: u64,
    digest: i64,
    /// Whether the last digest that was logged up to here is wrong.
    is_misstated: bool,
}

/// All histories of a run.
#[derive(Debug)]
pub struct Histories {
    links: HashMap<HistoryId, HistoryEntry, FixedState>,
    /// Histories by last zxid and tree digest.
    states: HashMap<(i64, i64), HistoryId, FixedState>,
    /// The tree digests that transactions do not state correctly, by the digest of their bytes.
    overrides: BTreeMap<u64, i64>,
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
            overrides: BTreeMap::new(),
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
        let logged = entry.and_then(|entry| Some(entry.digest?.tree_digest));
        let made = self.overrides.get(&digest(&txn.bytes)).copied().or(logged);
        let digest = made.unwrap_or(self.digest(before));
        let link = HistoryEntry {
            before,
            txn: txn.clone(),
            length: self.length(before) + 1,
            digest,
            is_misstated: logged.map_or(self.is_misstated(before), |logged| logged != digest),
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
        let state = (tree.last_processed_zxid(), correct_digest(tree));
        self.states.get(&state).copied()
    }

    /// Whether `tree` can be the result of a history.
    pub(crate) fn produces(&self, chain: HistoryId, tree: &Tree) -> bool {
        let zxid = tree.last_processed_zxid();
        (self.last(chain) == zxid || counter(zxid) == 0)
            && self.digest(chain) == correct_digest(tree)
    }

    /// Whether each session of `tree` occurs in a history. The digest omits sessions.
    pub(crate) fn has_sessions_of(&self, chain: HistoryId, tree: &Tree) -> bool {
        let txns = self.txns_after(chain, EMPTY);
        let occurs = |id: &i64| {
            txns.iter()
                .any(|txn| txn.bytes.starts_with(&id.to_be_bytes()))
        };
        tree.sessions().keys().all(occurs)
    }

    /// Whether a diverged leader wrote the last digest in a history.
    pub(crate) fn is_misstated(&self, chain: HistoryId) -> bool {
        self.links.get(&chain).is_some_and(|link| link.is_misstated)
    }

    /// Sets the tree digest after a transaction, before any history contains it.
    pub(crate) fn override_digest(&mut self, txn: &Proposal, tree_digest: i64) {
        self.overrides.insert(digest(&txn.bytes), tree_digest);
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
        self.links.get(&chain).map_or(0, |link| link.txn.zxid)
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
            && link.txn.zxid > zxid
        {
            chain = link.before;
        }
        chain
    }

    /// The transactions that `chain` has after its prefix `prefix`, oldest first.
    pub(crate) fn txns_after(&self, mut chain: HistoryId, prefix: HistoryId) -> Vec<Proposal> {
        let mut txns = Vec::new();
        while let Some(link) = self.links.get(&chain).filter(|_| chain != prefix) {
            txns.push(link.txn.clone());
            chain = link.before;
        }
        txns.reverse();
        txns
    }

    /// The longest history with which both begin.
    pub(crate) fn common_prefix(&self, one: HistoryId, other: HistoryId) -> HistoryId {
        let mut one = self.prefix(one, self.length(other));
        let mut other = self.prefix(other, self.length(one));
        while one != other {
            (one, other) = (self.links[&one].before, self.links[&other].before);
        }
        one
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
            zxids.push(format!("{:x}", link.txn.zxid));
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
