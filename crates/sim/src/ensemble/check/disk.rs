//! The durability invariants:
//!
//! - D1: data reported as durable is recovered.
//! - D2: neither `currentEpoch` nor the log's epoch exceeds `acceptedEpoch`.
//! - D3: a durable `currentEpoch` implies that epoch's initial history.
//! - D5: nothing is acknowledged before it is durable.
//! - D6: epochs never decrease.
//! - D7: logs have no gaps.

use super::order::follows;
use crate::ensemble::disk::Disk;
pub use crate::ensemble::durable_state::DurableState;
use crate::ensemble::history::{EMPTY, Histories, HistoryId};
use zooid_proto::zxid::epoch;
use zooid_zab::DiskOp;

/// Checks the ledger after an operation has become durable.
pub fn durable(now: &DurableState, op: &DiskOp, before: &DurableState) -> Result<(), String> {
    if now.accepted < before.accepted || now.current < before.current {
        return Err(format!(
            "D6: an epoch decreased: acceptedEpoch {} -> {}, currentEpoch {} -> {}",
            before.accepted, now.accepted, before.current, now.current
        ));
    }
    if now.current > now.accepted || epoch(now.zxid) > now.accepted {
        return Err(format!(
            "D2: inconsistent epochs on disk: the last zxid is {:x}, currentEpoch {}, acceptedEpoch {}",
            now.zxid, now.current, now.accepted
        ));
    }
    if let DiskOp::Append(txn) = op
        && !follows(before.zxid, txn.zxid)
    {
        return Err(format!(
            "D7: zxid {:x} was logged out of order, after {:x}",
            txn.zxid, before.zxid
        ));
    }
    Ok(())
}

/// Checks the state that a server recovered. It must equal or extend one of the histories in
/// `possible`, which the disk may have held when the previous process ended.
pub fn check_recovered_state(
    found: &DurableState,
    before: &DurableState,
    possible: &[HistoryId],
    histories: &Histories,
) -> Result<(), String> {
    if found.accepted < before.accepted || found.current < before.current {
        return Err(format!(
            "D1: acceptedEpoch {} and currentEpoch {} were durable, but the files contain {} and {}",
            before.accepted, before.current, found.accepted, found.current
        ));
    }
    let fits = |chain: &HistoryId| match *chain {
        EMPTY => found.chain == EMPTY,
        chain => histories.contains(found.chain, chain),
    };
    if possible.iter().any(fits) {
        return Ok(());
    }
    Err(format!(
        "D1: {} was durable, but recovery yields {}",
        histories.tail(before.chain, 6),
        histories.tail(found.chain, 6)
    ))
}

/// Checks that a durable `currentEpoch` comes with the initial history of that epoch's leader.
pub fn has_history(
    ledger: &DurableState,
    initial: Option<HistoryId>,
    histories: &Histories,
) -> Result<(), String> {
    let Some(initial) = initial else {
        return Ok(());
    };
    let chain = ledger.chain;
    let next = histories.prefix(chain, histories.length(initial) + 1);
    let goes_on = next == initial || epoch(histories.last(next)) >= ledger.current;
    if histories.contains(chain, initial) && goes_on {
        return Ok(());
    }
    Err(format!(
        "D3: currentEpoch {} became durable with the history {}, but its leader started with {}",
        ledger.current,
        histories.tail(chain, 6),
        histories.tail(initial, 6)
    ))
}

/// Checks a transaction's ACK as it is sent.
pub fn acknowledges(disk: &Disk, zxid: i64) -> Result<(), String> {
    let durable = disk.said.zxid;
    if durable < zxid {
        return Err(format!(
            "D5: zxid {zxid:x} was acknowledged, but the log is durable only up to {durable:x}"
        ));
    }
    Ok(())
}

/// Checks the ACK of an epoch's initial history as it is sent.
pub fn acknowledges_history(disk: &Disk, of_epoch: i64) -> Result<(), String> {
    if disk.said.current != of_epoch {
        return Err(format!(
            "D5: NEWLEADER of epoch {of_epoch} was acknowledged while the durable currentEpoch is {}",
            disk.said.current
        ));
    }
    let unsafe_op = |op: &DiskOp| {
        matches!(
            op,
            DiskOp::Truncate { .. } | DiskOp::InstallSnapshot { .. } | DiskOp::CurrentEpoch(_)
        )
    };
    if let Some(pending) = disk.pending.iter().find(|pending| unsafe_op(&pending.op)) {
        return Err(format!(
            "D5: NEWLEADER was acknowledged while the disk operation {:?} is in flight",
            pending.op
        ));
    }
    Ok(())
}

/// Checks that an epoch is durable before it is promised or announced.
pub fn check_epoch_durable(disk: &Disk, of_epoch: i64) -> Result<(), String> {
    if disk.said.accepted < of_epoch {
        return Err(format!(
            "D5: a packet refers to epoch {of_epoch} while acceptedEpoch is {}",
            disk.said.accepted
        ));
    }
    Ok(())
}
