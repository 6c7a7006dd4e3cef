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

pub fn preserved_dirs(
    files: &dyn FileSystem,
    dirs: &DataDirs,
) -> Result<Vec<DataDirs>, StoreError> {
    crate::kept::preserved_dirs(files, dirs)
}

pub fn copy_locations(copy: &DataDirs) -> String {
    crate::kept::locations(copy)
}

pub fn preserved_locations(preserved: &crate::kept::PreservedData) -> &str {
    &preserved.locations
}

pub fn copy_back(
    files: &dyn FileSystem,
    from: &DataDirs,
    to: &DataDirs,
) -> Result<usize, StoreError> {
    crate::kept::copy_back(files, from, to)
}

pub fn next_pair_id(pair_id: i64) -> i64 {
    crate::record::next_pair_id(pair_id)
}
