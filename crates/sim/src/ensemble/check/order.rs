//! The ordering invariants: prefix consistency (I3), integrity (I4), agreement (I5), total order
//! (I6), primary order (I7, I8), primary integrity (I9), durability (D1), contiguity (D7), and one
//! state per history (D8).
//!
//! Everything that any server ever delivered must form one sequence. A server delivers only while
//! it is serving; what it applied before that may still be truncated.

use std::collections::{BTreeMap, BTreeSet};

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use zooid_proto::zxid::{counter, epoch, make};
use zooid_zab::Proposal;

use crate::ensemble::history::{EMPTY, Histories, HistoryId, digest};

/// The delivered sequence, and the broadcasts that produced it.
#[derive(Debug)]
pub struct OrderChecker {
    /// The longest history that any server has delivered.
    delivered: HistoryId,
    /// The digests of the transactions that primaries broadcast, by zxid.
    broadcast: BTreeMap<i64, Vec<u64>>,
    /// The digests of the transactions of standalone servers, restores and abandoned epochs.
    inherited: BTreeSet<u64>,
    /// A checksum of the state after each history.
    sums: HashMap<HistoryId, u64, FixedState>,
    /// The initial history of each epoch whose leader was established.
    established: BTreeMap<i64, HistoryId>,
}

impl Default for OrderChecker {
    fn default() -> Self {
        OrderChecker {
            delivered: EMPTY,
            broadcast: BTreeMap::new(),
            inherited: BTreeSet::new(),
            sums: HashMap::with_hasher(FixedState::with_seed(2)),
            established: BTreeMap::new(),
        }
    }
}

/// Whether `next` follows `before` without a gap.
pub fn follows(before: i64, next: i64) -> bool {
    next == before + 1 || (epoch(next) > epoch(before) && counter(next) == 1)
}

impl OrderChecker {
    /// The longest delivered history.
    pub fn delivered(&self) -> HistoryId {
        self.delivered
    }

    /// Records a transaction that was written outside the ensemble.
    pub(crate) fn inherit(&mut self, txn: &Proposal) {
        self.inherited.insert(digest(&txn.bytes));
    }

    pub(crate) fn is_inherited(&self, txn: &Proposal) -> bool {
        self.inherited.contains(&digest(&txn.bytes))
    }

    /// Allows epochs and zxids to be used again, by members that have lost all record of them.
    pub(crate) fn forget_epochs(&mut self) {
        self.inherited
            .extend(std::mem::take(&mut self.broadcast).into_values().flatten());
        self.established.clear();
    }

    /// Replaces the delivered history.
    pub(crate) fn rebase(&mut self, chain: HistoryId) {
        self.delivered = chain;
        self.established.clear();
    }

    /// Records that a leader starts serving with this history.
    pub fn established(
        &mut self,
        leader_epoch: i64,
        chain: HistoryId,
        histories: &Histories,
    ) -> Result<(), String> {
        // Compare only with what older epochs delivered. A leader may learn that a quorum has its
        // history after another already leads a newer epoch, and then commits nothing more.
        let older = histories.upto(self.delivered, make(leader_epoch, 0));
        if !histories.contains(chain, older) {
            return Err(format!(
                "D1: the leader of epoch {leader_epoch} has the history {}, which lacks the delivered history {}",
                histories.tail(chain, 6),
                histories.tail(self.delivered, 6)
            ));
        }
        self.established.insert(leader_epoch, chain);
        Ok(())
    }

    /// Records and checks a broadcast by a primary.
    pub fn broadcast(&mut self, txn: &Proposal, before: i64) -> Result<(), String> {
        if !follows(before, txn.zxid) {
            return Err(format!(
                "I7: zxid {:x} was broadcast out of order, after {before:x}",
                txn.zxid
            ));
        }
        let all = self.broadcast.entry(txn.zxid).or_default();
        if !all.is_empty() {
            return Err(format!("I1: zxid {:x} was broadcast twice", txn.zxid));
        }
        all.push(digest(&txn.bytes));
        Ok(())
    }

    /// Checks a transaction that a server applies, whether or not it is serving.
    pub fn applied(&mut self, before: i64, txn: &Proposal) -> Result<(), String> {
        let known = self.broadcast.get(&txn.zxid);
        if !known.is_some_and(|all| all.contains(&digest(&txn.bytes))) && !self.is_inherited(txn) {
            return Err(format!(
                "I4: no leader broadcast transaction {:x}",
                txn.zxid
            ));
        }
        if !follows(before, txn.zxid) {
            return Err(format!(
                "D7: zxid {:x} was applied out of order, after {before:x}",
                txn.zxid
            ));
        }
        Ok(())
    }

    /// Checks that equal histories produce equal states.
    pub fn state(&mut self, chain: HistoryId, sum: u64) -> Result<(), String> {
        let known = *self.sums.entry(chain).or_insert(sum);
        if known != sum {
            return Err("D8: the same history produced two different trees".into());
        }
        Ok(())
    }

    /// Records that a serving server has delivered `chain`. Returns `true` if it is the first to do
    /// so.
    pub fn deliver(&mut self, chain: HistoryId, histories: &Histories) -> Result<bool, String> {
        let (old, new) = (self.delivered, chain);
        if histories.length(new) <= histories.length(old) {
            if histories.contains(old, new) {
                return Ok(false);
            }
        } else if histories.contains(new, old) {
            self.delivered = new;
            let zxid = histories.last(new);
            // If an older epoch delivers a transaction late, every later leader must have started
            // with it. No leader could know those of a standalone server.
            for (&later, &initial) in self.established.range(epoch(zxid) + 1..) {
                let txns = histories.txns_after(new, old);
                if !histories.contains(initial, new)
                    && !txns.iter().all(|txn| self.is_inherited(txn))
                {
                    return Err(format!(
                        "I9: zxid {zxid:x} was delivered, but the leader of epoch {later} started with the history {}",
                        histories.tail(initial, 6)
                    ));
                }
            }
            return Ok(true);
        }
        Err(format!(
            "I3: a server delivered {} where others delivered {}",
            histories.tail(new, 8),
            histories.tail(old, 8)
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn txn(zxid: i64, byte: u8) -> Proposal {
        Proposal {
            zxid,
            bytes: vec![byte].into(),
        }
    }

    #[test]
    fn a_split_history_is_seen() {
        let mut histories = Histories::default();
        let mut order = OrderChecker::default();
        let one = histories.extend(EMPTY, &txn(0x1_0000_0001, 1));
        let two = histories.extend(one, &txn(0x1_0000_0002, 2));
        let other = histories.extend(one, &txn(0x1_0000_0002, 3));
        assert_eq!(order.deliver(two, &histories), Ok(true));
        assert_eq!(order.deliver(one, &histories), Ok(false));
        assert!(order.deliver(other, &histories).unwrap_err().contains("I3"));
        assert!(order.established(2, one, &histories).is_err());
        assert!(order.established(2, two, &histories).is_ok());
        assert!(order.established(1, one, &histories).is_ok());
    }

    #[test]
    fn only_broadcast_transactions_may_be_applied() {
        let mut order = OrderChecker::default();
        let first = txn(0x1_0000_0001, 1);
        assert!(order.applied(0, &first).is_err());
        assert_eq!(order.broadcast(&first, 0x1_0000_0000), Ok(()));
        assert_eq!(order.applied(0, &first), Ok(()));
        assert!(order.applied(0, &txn(0x1_0000_0001, 2)).is_err());
        assert!(order.broadcast(&first, 0x1_0000_0000).is_err());
    }
}
