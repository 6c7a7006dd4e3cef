//! Handles the files in `dataDir` that only earlier releases have written.

use serde_json::Value;
use zooid_config::{Config, OVERRIDES_FILE};
use zooid_store::{DataDirs, FileSystem, StoreError};

use crate::security::file_modes::{OTHERS, restrict, secrets_of};

/// Judges a restore marker of 0.1.0, which has no `finished`.
///
/// It has `files` only if the restore succeeded. A server can have started on it even without `files`. A snapshot is taken as
/// a sign that one has done so, and an upgrade must not stop it from starting.
pub(crate) fn is_restore_finished(
    marker: &Value,
    dirs: &DataDirs,
    files: &dyn FileSystem,
) -> Result<bool, StoreError> {
    Ok(marker["files"].is_array() || !dirs.snapshots(files)?.is_empty())
}

/// Makes the overrides private if they hold a hash. Release 0.1.1 left them world-readable.
pub(crate) fn restrict_overrides(config: &Config) {
    let file = config.data_dir.join(OVERRIDES_FILE);
    if !secrets_of(&file).is_empty()
        && let Err(error) = restrict(&file, OTHERS)
    {
        tracing::warn!(file = %file.display(), %error, "cannot hide a password hash from other users");
    }
}
