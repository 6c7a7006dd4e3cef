//! Distinguishes a restored data directory from those of the original ensemble.
//!
//! The *marker* is the file [`RESTORED`], in which a restore lists the snapshots and logs that it wrote.

use crate::names::Timeline;
use serde::Deserialize;
use std::path::Path;
use zooid_proto::zxid::epoch;

/// Name of the file that a restore writes to the data directory: a JSON object that records the
/// source timeline.
pub const RESTORED: &str = "zooid-restored";

/// Minimum number of epochs skipped when an ensemble restarts from old data. Each election consumes
/// an epoch, and the old members may hold further elections before they are stopped.
pub const RENEWED_EPOCHS: i64 = 0x1_0000;

/// Returns whether the epoch jump between two zxids indicates a restore or recovery.
///
/// This is the only sign of a fork that is missing from the epoch history: one that came from a leader
/// that kept no epoch history, such as Apache ZooKeeper, or that precedes the backup which was restored.
pub fn is_renewal(before: i64, after: i64) -> bool {
    epoch(after) - epoch(before) >= RENEWED_EPOCHS
}

/// Returns the timeline that a data directory was restored from. The original ensemble may still be
/// running, so the restored data must never continue that timeline.
pub fn restored_from(data_dir: &Path) -> Option<Timeline> {
    RestoreMarker::read(data_dir)?.timeline.parse().ok()
}

/// Returns the names of the snapshots and logs that a finished restore wrote. Without such a restore, there are none.
pub(crate) fn restored_files(data_dir: &Path) -> Vec<String> {
    let files = RestoreMarker::read(data_dir).and_then(|marker| marker.files);
    files.into_iter().flatten().map(|(name, _)| name).collect()
}

/// The fields of the [`RESTORED`] file that identify the source.
#[derive(Deserialize)]
struct RestoreMarker {
    timeline: String,
    /// File names and lengths, absent while the restore is in progress.
    files: Option<Vec<(String, u64)>>,
}

impl RestoreMarker {
    /// Returns `None` if the file is missing, as in a directory that was never restored, or is unreadable or malformed.
    fn read(data_dir: &Path) -> Option<RestoreMarker> {
        serde_json::from_slice(&std::fs::read(data_dir.join(RESTORED)).ok()?).ok()
    }
}
