//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

pub use crate::epoch_boundary::{read_if_intact, with_boundary_check};

use crate::tail::LogRangeReader;
use crate::{DataDirs, FileSystem, StoreError};
use zooid_proto::provenance::Provenance;

pub fn has_gap(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    previous: i64,
    next: i64,
) -> Result<bool, StoreError> {
    crate::tail::has_gap(files, dirs, previous, next)
}

pub fn with_provenance(reader: LogRangeReader, provenance: Provenance) -> LogRangeReader {
    reader.with_provenance(provenance)
}

pub fn discarded_bytes(spool: &crate::spool::Spool) -> Option<(u64, u64)> {
    spool.discarded_bytes()
}
