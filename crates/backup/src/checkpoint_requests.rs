//! Defines the requests with which checkpoints of every format are read and stored.

use crate::checkpoint::{CheckpointDetails, StoredCheckpoint};
use crate::error::BackupError;
use crate::names::{ARCHIVE_DIR, CHECKPOINT_OBJECT, Timeline};

pub(crate) type Checkpoint = (StoredCheckpoint, CheckpointDetails);

/// The requests that checkpoints need: those of a location, or of the simulation's bucket.
pub(crate) trait CheckpointObjects {
    async fn get(&self, name: &str) -> Result<Option<Vec<u8>>, BackupError>;

    async fn put(&self, name: &str, text: &str) -> Result<(), BackupError>;

    /// Returns the first name below `directory` that has a sequence number.
    async fn newest(&self, directory: &str) -> Result<Option<String>, BackupError>;

    fn random(&self) -> Result<u32, BackupError>;
}

/// Reads the object that a listing has found. Returns `None` if it found none, or the object no longer exists.
pub(crate) async fn get_if_named(
    objects: &impl CheckpointObjects,
    name: Option<&str>,
) -> Result<Option<Vec<u8>>, BackupError> {
    match name {
        Some(name) => objects.get(name).await,
        None => Ok(None),
    }
}

pub(crate) fn mark_name(timeline: &Timeline) -> String {
    format!("{ARCHIVE_DIR}/{timeline}/{CHECKPOINT_OBJECT}")
}
