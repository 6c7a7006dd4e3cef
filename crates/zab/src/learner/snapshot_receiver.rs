//! Finds the end of a snapshot in the byte stream from the leader, which does not announce its
//! length.

use zooid_proto::quorum::{Limits, SnapshotDecoder, SnapshotStreamError};

/// A snapshot that is still arriving.
#[derive(Debug)]
pub(crate) struct SnapshotReceiver {
    zxid: i64,
    started_at: u64,
    total: u64,
    decoder: SnapshotDecoder,
}

/// The result of [`SnapshotReceiver::push`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SnapshotChunk {
    /// The bytes that belong to the snapshot.
    pub(crate) bytes: Vec<u8>,
    /// The bytes after the snapshot, once it is complete.
    pub(crate) rest: Option<Vec<u8>>,
}

impl SnapshotReceiver {
    pub(crate) fn new(zxid: i64, now: u64, limits: Limits) -> SnapshotReceiver {
        SnapshotReceiver {
            zxid,
            started_at: now,
            total: 0,
            decoder: SnapshotDecoder::new(limits),
        }
    }

    pub(crate) fn zxid(&self) -> i64 {
        self.zxid
    }

    pub(crate) fn started_at(&self) -> u64 {
        self.started_at
    }

    /// The number of snapshot bytes received so far.
    pub(crate) fn total(&self) -> u64 {
        self.total
    }

    pub(crate) fn push(&mut self, bytes: &[u8]) -> Result<SnapshotChunk, SnapshotStreamError> {
        self.decoder.push(bytes);
        let complete = self.decoder.skip_items()?;
        let rest = complete.then(|| self.decoder.take_rest());
        let taken = bytes.len() - rest.as_ref().map_or(0, Vec::len);
        self.total += taken as u64;
        let bytes = bytes[..taken].to_vec();
        Ok(SnapshotChunk { bytes, rest })
    }
}
