//! Stores the checkpoints of timelines.
//!
//! A checkpoint normally overwrites the timeline's `mark` object. While a location refuses that, it is
//! flagged as immutable, and every checkpoint becomes a new object:
//!
//! ```text
//! immutable-1
//! checkpoints-1/TIMELINE/COUNTDOWN-RANDOM
//! ```
//!
//! The countdown makes the newest checkpoint sort first, so that a listing of one key finds it. The flag can be wrong,
//! because a permission can change between two requests. A server therefore retests it, and removes it.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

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

/// The flag is retested after this many appended checkpoints, which take five minutes by default.
const RETEST_WRITES: u32 = 60;

/// The checkpoints at one location.
#[derive(Debug)]
pub(crate) struct CheckpointStore {
    location: Arc<Location>,
    /// Whether the flag was present at the last read.
    is_immutable: AtomicBool,
    appended: AtomicU32,
}

impl CheckpointStore {
    pub(crate) fn new(location: Arc<Location>) -> CheckpointStore {
        CheckpointStore {
            location,
            is_immutable: AtomicBool::new(false),
            appended: AtomicU32::new(0),
        }
    }

    /// Returns whether the location is flagged as immutable.
    pub(crate) fn is_immutable(&self) -> Result<bool, BackupError> {
        let is_flagged = match self.location.read_small(IMMUTABLE) {
            // Credentials may be limited to the directory of the objects. The `mark` objects are
            // then the only checkpoints, and at worst understate how recent the backup is.
            Err(error) if error.is_refusal() => false,
            flag => flag?.is_some(),
        };
        self.is_immutable.store(is_flagged, Ordering::Relaxed);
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
        let mark = mark_name(timeline);
        if !self.is_immutable.load(Ordering::Relaxed) {
            // One refusal proves nothing.
            let written = match self.location.put_small(&mark, &text) {
                Err(error) if error.is_refusal() => self.location.put_small(&mark, &text),
                written => written,
            };
            match written {
                Err(refusal) if refusal.is_refusal() => self.set_flag(refusal)?,
                written => return written,
            }
        }
        self.location.put_small(&self.next_name(timeline)?, &text)?;
        let appended = self.appended.fetch_add(1, Ordering::Relaxed) + 1;
        if appended.is_multiple_of(RETEST_WRITES) {
            self.retest(&mark, &text);
        }
        Ok(())
    }

    fn set_flag(&self, refusal: BackupError) -> Result<(), BackupError> {
        // If no new object can be created either, the cause is a missing permission.
        if self.location.put_small(IMMUTABLE, IMMUTABLE_TEXT).is_err() && !self.is_immutable()? {
            return Err(refusal);
        }
        tracing::info!(%refusal, "the backup location forbids overwriting; each checkpoint is now a new object");
        self.is_immutable.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Removes the flag if `mark` can be replaced. Only the second write shows that, because a lock expires.
    fn retest(&self, mark: &str, text: &str) {
        let is_mutable = (0..2).all(|_| self.location.put_small(mark, text).is_ok());
        if is_mutable && self.location.remove(&[IMMUTABLE.to_owned()]).is_ok() {
            tracing::info!(
                "the backup location allows overwriting again; checkpoints-1 is no longer used"
            );
            self.is_immutable.store(false, Ordering::Relaxed);
        }
    }

    fn read_object(
        &self,
        name: &str,
    ) -> Result<Option<(StoredCheckpoint, CheckpointDetails)>, BackupError> {
        let text = self.location.read_small(name)?;
        Ok(text.and_then(|text| StoredCheckpoint::decode(&text)))
    }

    fn newest_name(&self, timeline: &Timeline) -> Result<Option<String>, BackupError> {
        self.location
            .first(&format!("{CHECKPOINTS}/{timeline}"), None)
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
