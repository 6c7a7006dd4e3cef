//! Encodes a range of the log for a learner.

use zooid_proto::provenance::Provenance;
use zooid_proto::quorum::LeaderPacket;
use zooid_store::tail::{LogRangeItem, LogRangeReader};
use zooid_store::{DataDirs, FileSystem, StoreError};

use crate::persistence::feed::boundary::with_verified_boundaries;

/// Passes a PROPOSAL and a COMMIT for each transaction in `(after, upto]` to `send`, in parts of about
/// `part_bytes`, until it returns `false`.
///
/// An error must end the connection, or the learner would apply the next transactions after a gap.
pub fn encode_log(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    provenance: Provenance,
    (after, upto): (i64, i64),
    part_bytes: usize,
    send: &mut dyn FnMut(Vec<u8>) -> bool,
) -> Result<(), StoreError> {
    let dirs = with_verified_boundaries(dirs.clone());
    let log = LogRangeReader::open(files, &dirs, after, upto)?;
    let mut log = log.with_provenance(provenance);
    let mut part = Vec::new();
    let mut last = after;
    while let Some(LogRangeItem::Transaction { zxid, payload }) = log.next_found(files)? {
        last = zxid;
        let txn = payload.into();
        LeaderPacket::Proposal { zxid, txn }.encode(&mut part);
        LeaderPacket::Commit { zxid }.encode(&mut part);
        if part.len() >= part_bytes && !send(std::mem::take(&mut part)) {
            return Ok(());
        }
    }
    if !part.is_empty() {
        send(part);
    }
    if last < upto {
        return Err(StoreError::LogTooShort {
            last_zxid: last,
            zxid: upto,
        });
    }
    Ok(())
}
