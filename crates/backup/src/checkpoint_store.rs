//! Stores each checkpoint of a timeline as a new object.
//!
//! ```text
//! checkpoints-2/TIMELINE/ffffffffffff/ff/fe-RANDOM
//! ```
//!
//! The digits count down, so a listing of one key finds the newest checkpoint. They are split into directories of 256
//! entries, because MinIO and file systems read a whole directory to list its first key.
//!
//! A *timeline* is one continuous history in a backup. Its *checkpoint* records how far it is complete, and which member
//! writes it: a member *claims* the timeline by storing a checkpoint with its own name. A checkpoint's *sequence number* is
//! the number of checkpoints before it.
//!
//! Timelines are found by listing `archive-1`, the directory with the snapshots and log segments. So a new timeline's first
//! checkpoint is also stored there, as the object `mark`.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::checkpoint::LegacyState;
use crate::checkpoint_requests::{Checkpoint, CheckpointObjects, get_if_named, mark_name};
use crate::earlier_formats;
use crate::error::BackupError;
use crate::names::Timeline;

const FORMAT_2_DIR: &str = "checkpoints-2";

/// The checkpoints of one directory differ in this many bits of their sequence numbers.
pub(crate) const DIRECTORY_BITS: u32 = 8;

/// The checkpoints at one location, as one process has last seen them.
#[derive(Debug, Default)]
pub(crate) struct CheckpointStore {
    cursors: Mutex<BTreeMap<Timeline, CheckpointCursor>>,
}

/// What the next checkpoint of a timeline follows.
#[derive(Debug, Clone, Default)]
struct CheckpointCursor {
    next_sequence: u64,
    legacy_state: LegacyState,
}

impl CheckpointStore {
    /// Reads a timeline's newest checkpoint: that of format 2, unless a legacy one is newer. It
    /// remembers what it has seen for the next write. Returns `None` if the timeline has none that is well-formed.
    pub(crate) async fn read(
        &self,
        objects: &impl CheckpointObjects,
        timeline: &Timeline,
    ) -> Result<Option<Checkpoint>, BackupError> {
        // The legacy objects are read last. One that was read first could be replaced meanwhile, and would then seem new.
        let name = objects.newest(&format_2_dir(timeline)).await?;
        let text = get_if_named(objects, name.as_deref()).await?;
        // `seen` names the legacy objects that the writer of `newest` knew, and `legacy` those that exist now.
        let (newest, seen) = text.as_deref().and_then(LegacyState::decode).unzip();
        // Without a checkpoint of format 2, nothing was seen, and every legacy object counts as new.
        let seen = seen.unwrap_or_default();

        let legacy = earlier_formats::checkpoints::read(objects, timeline, &seen).await?;
        let cursor = CheckpointCursor {
            next_sequence: next_sequence(name.as_deref()),
            legacy_state: legacy.state,
        };
        self.cursors().insert(timeline.clone(), cursor);
        Ok(legacy.unseen.or(newest))
    }

    /// Stores the checkpoint after the one that was last read or written here, or else the first one. It does not
    /// supersede a legacy checkpoint that was written since, so that writer's claim is never missed.
    pub(crate) async fn write(
        &self,
        objects: &impl CheckpointObjects,
        timeline: &Timeline,
        checkpoint: Checkpoint,
    ) -> Result<(), BackupError> {
        let mut cursor = self.cursors().get(timeline).cloned().unwrap_or_default();
        if cursor.legacy_state.mark_crc32.is_none() {
            let text = checkpoint.0.encode(&checkpoint.1);
            match objects.put(&mark_name(timeline), &text).await {
                Ok(()) => cursor.legacy_state.mark_crc32 = Some(crc32fast::hash(text.as_bytes())),
                // An immutable bucket refuses this if another member was first.
                Err(error) => tracing::debug!(%error, "cannot create the timeline's mark"),
            }
        }
        let name = format_2_name(timeline, cursor.next_sequence, objects.random()?);
        let text = cursor.legacy_state.encode(&checkpoint.0, &checkpoint.1);
        // A request that fails may still have stored the object.
        cursor.next_sequence = cursor.next_sequence.saturating_add(1);
        self.cursors().insert(timeline.clone(), cursor);
        objects.put(&name, &text).await
    }

    fn cursors(&self) -> MutexGuard<'_, BTreeMap<Timeline, CheckpointCursor>> {
        // Cursors are only replaced as a whole, so a panic cannot leave one inconsistent.
        self.cursors.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns how many checkpoints precede the one with this name, or `None` if it is no checkpoint's. In either format, the
/// name ends with 16 hexadecimal digits that count down, a dash and 8 random digits. Format 2 has slashes among the 16.
pub(crate) fn sequence(name: &str) -> Option<u64> {
    let (path, random) = name.rsplit_once('-')?;
    let digits = path.replace('/', "");
    let countdown = digits.get(digits.len().checked_sub(16)?..)?;
    let is_hex = |text: &str| text.bytes().all(|it| it.is_ascii_hexdigit());
    if random.len() != 8 || !is_hex(random) || !is_hex(countdown) {
        return None;
    }
    let countdown = u64::from_str_radix(countdown, 16).ok()?;
    Some(u64::MAX - countdown)
}

/// Returns the sequence number that follows the checkpoint named `newest`, or 0 without one.
fn next_sequence(newest: Option<&str>) -> u64 {
    let newest = newest.and_then(sequence);
    newest.map_or(0, |it| it.saturating_add(1))
}

pub(crate) fn format_2_dir(timeline: &Timeline) -> String {
    format!("{FORMAT_2_DIR}/{timeline}")
}

/// Returns the directory that has the checkpoint with this sequence number. The complement of that number counts down.
pub(crate) fn directory_of(timeline: &Timeline, sequence: u64) -> String {
    // The first 14 of the 16 digits name two levels of directories. The last two are in the object's own name.
    let digits = format!("{:014x}", !sequence >> DIRECTORY_BITS);
    let (high, low) = digits.split_at(12);
    format!("{}/{high}/{low}", format_2_dir(timeline))
}

/// Returns the name of a checkpoint. `random` gives concurrent writers different names.
fn format_2_name(timeline: &Timeline, sequence: u64, random: u32) -> String {
    let directory = directory_of(timeline, sequence);
    format!("{directory}/{:02x}-{random:08x}", !sequence & 0xff)
}
