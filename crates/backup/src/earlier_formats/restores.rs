//! Derives the fork of a restore by 0.1.0, which recorded none.

use zooid_proto::zxid::{counter, epoch};
use zooid_store::DataDirs;
use zooid_store::layout::{LOG, SNAPSHOT, zxid_of};

use crate::error::BackupError;
use crate::local_log;
use crate::restore_marker::{is_renewal, restored_files};

/// Returns the last retained zxid and the new epoch, from the files that the marker lists. Returns `None` without a finished
/// restore, if that restore began no new epoch, or if its epoch is among the `recorded_epochs`.
pub(crate) fn unrecorded_fork(
    dirs: &DataDirs,
    recorded_epochs: &[i64],
) -> Result<Option<(i64, i64)>, BackupError> {
    let names = restored_files(dirs.data_dir());
    let zxid = |name: &String| zxid_of(name, SNAPSHOT).or_else(|| zxid_of(name, LOG));
    let mut zxids: Vec<i64> = names.iter().filter_map(zxid).collect();
    zxids.sort_unstable();
    // A restore writes the old state, and then a snapshot at the start of a much later epoch. So `resumed` is that snapshot, and
    // `parent` is the zxid in the name of the newest file of the old state.
    let [.., parent, resumed] = zxids[..] else {
        return Ok(None);
    };
    let is_recorded = recorded_epochs.contains(&epoch(resumed));
    let is_fork = counter(resumed) == 0 && is_renewal(parent, resumed);
    if is_recorded || !is_fork {
        return Ok(None);
    }
    // The fork keeps the history through the last restored transaction. Once that log is purged, `parent` is a lower bound. That is
    // safe: it only makes more zxids count as abandoned.
    let last_zxid = local_log::last_before(dirs, resumed)?.map_or(parent, |last| last.max(parent));
    Ok(Some((last_zxid, epoch(resumed))))
}
