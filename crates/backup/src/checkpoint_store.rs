//! Stores the checkpoints of timelines.
//!
//! A checkpoint normally overwrites the timeline's `mark` object. Once a location refuses that, it is
//! flagged as immutable, and every checkpoint becomes a new object:
//!
//! ```text
//! immutable-1
//! checkpoints-1/TIMELINE/COUNTDOWN-RANDOM
//! ```
//!
//! The countdown makes the newest checkpoint sort first, so that a listing of one key finds it.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::checkpoint::{CheckpointDetails, StoredCheckpoint};
use crate::error::BackupError;
use crate::location::Location;
use crate::names::{ARCHIVE_DIR, CHECKPOINT_OBJECT, Timeline};

/// The object whose presence flags a location as immutable.
const IMMUTABLE: &str = "immutable-1";
const IMMUTABLE_TEXT: &str =
    "This location forbids overwriting. Checkpoints are in checkpoints-1.\n";
/// The directory of append-only checkpoints, format 1. Earlier releases ignore it.
const CHECKPOINTS: &str = "checkpoints-1";

/// The checkpoints at one location.
#[derive(Debug)]
pub(crate) struct CheckpointStore {
    location: Arc<Location>,
    /// Set once the flag was seen. The flag is never removed.
    is_immutable: AtomicBool,
}

impl CheckpointStore {
    pub(crate) fn new(location: Arc<Location>) -> CheckpointStore {
        CheckpointStore {
            location,
            is_immutable: AtomicBool::new(false),
        }
    }

    /// Returns whether the location has refused to overwrite a checkpoint.
    pub(crate) fn is_immutable(&self) -> Result<bool, BackupError> {
        if self.is_immutable.load(Ordering::Relaxed) {
            return Ok(true);
        }
        let is_flagged = match self.location.read_small(IMMUTABLE) {
            // Credentials may be limited to the directory of the objects. The `mark` objects are
            // then the only checkpoints, and at worst understate how recent the backup is.
            Err(error) if error.is_refusal() => false,
            flag => flag?.is_some(),
        };
        self.is_immutable.fetch_or(is_flagged, Ordering::Relaxed);
        Ok(is_flagged)
    }

    /// Reads a timeline's newest checkpoint. Returns `None` if it is missing or malformed.
    pub(crate) fn read(
        &self,
        timeline: &Timeline,
    ) -> Result<Option<(StoredCheckpoint, CheckpointDetails)>, BackupError> {
        let mark = self.read_object(&mark_name(timeline))?;
        if !self.is_immutable()? {
            return Ok(mark);
        }
        let appended = match self.newest_name(timeline)? {
            Some(name) => self.read_object(&name)?,
            None => None,
        };
        // An earlier release may have replaced `mark` after its lock expired. On a tie, the appended
        // checkpoint wins.
        let candidates = mark.into_iter().chain(appended);
        Ok(candidates.max_by_key(|(checkpoint, _)| checkpoint.mark.zxid))
    }

    pub(crate) fn write(
        &self,
        timeline: &Timeline,
        checkpoint: &StoredCheckpoint,
        details: &CheckpointDetails,
    ) -> Result<(), BackupError> {
        let text = checkpoint.encode(details);
        if !self.is_immutable.load(Ordering::Relaxed) {
            let refusal = match self.location.put_small(&mark_name(timeline), &text) {
                Err(error) if error.is_refusal() => error,
                written => return written,
            };
            // If no new object can be created either, the cause is a missing permission.
            if self.location.put_small(IMMUTABLE, IMMUTABLE_TEXT).is_err()
                && !self.is_immutable()?
            {
                return Err(refusal);
            }
            self.is_immutable.store(true, Ordering::Relaxed);
        }
        self.location.put_small(&self.next_name(timeline)?, &text)
    }

    fn read_object(
        &self,
        name: &str,
    ) -> Result<Option<(StoredCheckpoint, CheckpointDetails)>, BackupError> {
        let text = self.location.read_small(name)?;
        Ok(text.and_then(|text| StoredCheckpoint::decode(&text)))
    }

    fn newest_name(&self, timeline: &Timeline) -> Result<Option<String>, BackupError> {
        let directory = format!("{CHECKPOINTS}/{timeline}");
        let first = self.location.first(&directory);
        first.map_err(|error| self.location.failed("list", &directory, error))
    }

    /// Returns a name that sorts before the newest one. Concurrent writers get different names.
    fn next_name(&self, timeline: &Timeline) -> Result<String, BackupError> {
        let directory = format!("{CHECKPOINTS}/{timeline}");
        let countdown = match self.newest_name(timeline)? {
            None => u64::MAX,
            Some(name) => countdown(&name)
                .and_then(|newest| newest.checked_sub(1))
                .ok_or_else(|| {
                    let cause =
                        io::Error::new(ErrorKind::InvalidData, "it is not a checkpoint; remove it");
                    self.location.failed("continue after", &name, cause)
                })?,
        };
        let random = getrandom::u32().map_err(io::Error::other);
        let random = random.map_err(|error| self.location.failed("write", &directory, error))?;
        Ok(format!("{directory}/{countdown:016x}-{random:08x}"))
    }
}

fn countdown(name: &str) -> Option<u64> {
    let (countdown, _) = name.rsplit('/').next()?.split_once('-')?;
    u64::from_str_radix(countdown, 16).ok()
}

pub(crate) fn mark_name(timeline: &Timeline) -> String {
    format!("{ARCHIVE_DIR}/{timeline}/{CHECKPOINT_OBJECT}")
}
