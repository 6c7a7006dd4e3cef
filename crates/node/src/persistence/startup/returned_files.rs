//! Takes back the files that an earlier start has set aside, once an operator has filled the gap before them.
//!
//! A start cuts damaged data to its readable prefix. If all members lack the same file, they wait,
//! and the logs after the gap must count again when that file is back.

use std::path::PathBuf;

use zooid_proto::provenance::RecoveryCause;
use zooid_store::error::IoContext;
use zooid_store::kept::{copy_back, preserved_dirs};
use zooid_store::{DataDirs, FileSystem, StoreError};

use super::Assessment;

/// An empty file that ties a preserved copy to the member's state. Serving or accepting a later epoch
/// changes the name, so files of a history that has moved on are never taken back. This is format 1.
fn marker(copy: &DataDirs, found: &Assessment) -> PathBuf {
    let known = &found.record.provenance;
    let witnessed = known.witnessed.values().map(|position| position.zxid);
    let commit = witnessed.fold(known.committed.zxid, i64::max);
    let epoch = found.epochs.accepted;
    copy.data_dir().join(format!("cut1.{epoch:x}.{commit:x}"))
}

pub(super) fn mark(
    files: &dyn FileSystem,
    copy: &DataDirs,
    found: &Assessment,
) -> Result<(), StoreError> {
    let (path, dir) = (marker(copy, found), copy.data_dir());
    files.create(&path).on("create", &path)?;
    files.sync_dir(dir).on("sync directory", dir)
}

/// Returns whether files were added to `dirs`.
pub(super) fn take_back(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    found: &Assessment,
) -> Result<bool, StoreError> {
    let has_grown = found.recovered.last_zxid > found.record.synced;
    if !has_grown || found.record.provenance.recovery != Some(RecoveryCause::Damaged) {
        return Ok(false);
    }
    let mut count = 0;
    for copy in preserved_dirs(files, dirs)?.iter().rev() {
        let path = marker(copy, found);
        if files.stat(&path).on("look at", &path)?.is_some() {
            count += copy_back(files, copy, dirs)?;
        }
    }
    if count > 0 {
        tracing::info!(
            count,
            "missing files are back: restored the files that followed them"
        );
    }
    Ok(count > 0)
}
