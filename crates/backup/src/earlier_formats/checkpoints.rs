//! Reads the checkpoints that precede format 2.
//!
//! A *legacy* checkpoint is the object `mark`, or one of format 1 at a location that is flagged as
//! immutable. Each checkpoint of format 2 names the legacy objects that its writer has seen. Any other one was written
//! later, and takes precedence. That orders the two formats without a clock.

use crate::checkpoint::{LegacyState, StoredCheckpoint};
use crate::checkpoint_requests::{Checkpoint, CheckpointObjects, get_if_named, mark_name};
use crate::error::BackupError;
use crate::names::Timeline;

const FORMAT_1_DIR: &str = "checkpoints-1";
/// Only a location with this object has checkpoints of format 1.
pub(crate) const FORMAT_1_FLAG: &str = "immutable-1";

/// The legacy checkpoints of a timeline.
pub(crate) struct Legacy {
    /// The one that was written after those that the newest checkpoint of format 2 has seen.
    pub(crate) unseen: Option<Checkpoint>,
    /// The objects that exist now.
    pub(crate) state: LegacyState,
}

pub(crate) async fn read(
    objects: &impl CheckpointObjects,
    timeline: &Timeline,
    seen: &LegacyState,
) -> Result<Legacy, BackupError> {
    let mark = objects.get(&mark_name(timeline)).await?;
    let uses_format_1 = objects.get(FORMAT_1_FLAG).await?.is_some();
    let format_1_name = match uses_format_1 {
        true => objects.newest(&format_1_dir(timeline)).await?,
        false => None,
    };
    let format_1 = get_if_named(objects, format_1_name.as_deref()).await?;
    let state = LegacyState {
        mark_crc32: mark.as_deref().map(crc32fast::hash),
        format_1: format_1_name.as_deref().map(file_name),
        writes: seen.writes,
    };
    let [mark, format_1] = [mark, format_1].map(|it| StoredCheckpoint::decode(&it?));

    let is_mark_new = state.mark_crc32 != seen.mark_crc32;
    // A lifecycle rule can delete the newest object of format 1 before an older one, so a different name need not be new.
    // The file names count down, so a smaller string is newer. If none exists now, `None` also compares as less, which is
    // harmless: `format_1` is then `None` too.
    let is_format_1_new = seen.format_1.is_none() || state.format_1 < seen.format_1;
    let unseen = latest_legacy(
        if is_mark_new { mark.as_ref() } else { None },
        if is_format_1_new {
            format_1.as_ref()
        } else {
            None
        },
    );
    Ok(Legacy { unseen, state })
}

/// Returns the legacy checkpoint with the higher zxid. `mark` may have been replaced after its lock expired.
fn latest_legacy(mark: Option<&Checkpoint>, format_1: Option<&Checkpoint>) -> Option<Checkpoint> {
    let candidates = mark.into_iter().chain(format_1);
    candidates.max_by_key(|(it, _)| it.progress.zxid).cloned()
}

fn file_name(name: &str) -> String {
    name.rsplit('/').next().unwrap_or(name).to_owned()
}

fn format_1_dir(timeline: &Timeline) -> String {
    format!("{FORMAT_1_DIR}/{timeline}")
}
