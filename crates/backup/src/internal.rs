//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

pub use crate::archive::has_displaced;
pub use crate::checkpoint::CheckpointDetails;
pub use crate::error::needs_other_key;
pub use crate::key_history::{KeyHistory, KeyRange, require_encryption};
pub use crate::local_log::is_logged;

use crate::{Archive, BackupError, EncryptionKeys, StoredCheckpoint, Timeline};

pub fn keys_of(archive: &Archive) -> &EncryptionKeys {
    &archive.inner.keys
}

/// Reads a key file that the server also reads at startup. Returns `None` for a pipe, which can be read only once.
pub fn reread_keys(file: &std::path::Path) -> Option<Result<EncryptionKeys, BackupError>> {
    (file.is_file() || file.is_dir() || !file.exists()).then(|| EncryptionKeys::read(Some(file)))
}

/// Reads a timeline's checkpoint. Without one, the details are empty.
pub async fn read_checkpoint(
    archive: &Archive,
    timeline: &Timeline,
) -> Result<(Option<StoredCheckpoint>, CheckpointDetails), BackupError> {
    archive.read_details(timeline).await
}

pub async fn write_checkpoint(
    archive: &Archive,
    timeline: &Timeline,
    checkpoint: StoredCheckpoint,
    details: CheckpointDetails,
) -> Result<(), BackupError> {
    archive.write_details(timeline, checkpoint, details).await
}

/// Replaces the keys, and returns whether the recipients have changed. New recipients are refused while the handle has a
/// clone: a late upload with the old keys could pass for one with the new keys.
pub fn replace_keys(archive: &mut Archive, keys: EncryptionKeys) -> Result<bool, BackupError> {
    let has_changed = keys.names() != archive.inner.keys.names();
    match std::sync::Arc::get_mut(&mut archive.inner) {
        Some(inner) => inner.keys = keys,
        None if has_changed => {
            let why = "the new keys apply once a running transfer ends; if this persists, check backup.location";
            return Err(BackupError::Usage(why.to_owned()));
        }
        None => {}
    }
    Ok(has_changed)
}

/// Tells sets of recipients apart. It is not a cryptographic hash.
pub fn key_fingerprint(archive: &Archive) -> u32 {
    crc32fast::hash(String::from_iter(archive.inner.keys.names()).as_bytes())
}
