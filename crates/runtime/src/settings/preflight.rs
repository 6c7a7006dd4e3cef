//! Checks that a server could start with a configuration, without changing a file.

use crate::security::certificates::TlsContexts;
use crate::security::logins;
use crate::settings::storage_options::{
    config_files, directories, is_declared_new, startup_options,
};
use crate::state::error::StartError;
use crate::storage::{earlier_formats, nested_database};
use zooid_config::Config;
use zooid_node::startup::Redundancy;
use zooid_store::{DataDirs, FileSystem, StoreError, epochs};

/// Checks that a server could use the files in this configuration, without starting it.
pub fn check(config: &Config, files: &dyn FileSystem) -> Result<(), StartError> {
    preflight(config, files).map(drop)
}

/// Loads the key stores, trust stores, JAAS file, user file and keytabs, and checks the directories.
///
/// A start runs it before it takes a port or changes a data directory.
pub(crate) fn preflight(
    config: &Config,
    files: &dyn FileSystem,
) -> Result<TlsContexts, StartError> {
    let security = TlsContexts::load(config)?;
    logins::check(config)?;
    check_data(config, files)?;
    Ok(security)
}

/// Checks that the directories are usable, before startup modifies anything.
fn check_data(config: &Config, files: &dyn FileSystem) -> Result<(), StartError> {
    let dirs = directories(config);
    let checked = dirs.check(files, config.datadir_autocreate);
    checked.map_err(StartError::Directories)?;
    check_restore_finished(&dirs, files)?;
    // If `dataDir` is set one or two levels too high, it looks empty, and the server would create a second database beside the
    // real one. `explain` returns a message only if the server has no data, but finds misplaced data. An empty member with other
    // voters (`Replicated`) synchronises from them instead, unless the `initialize` file lets its empty database vote.
    let redundancy = startup_options(config).redundancy;
    let would_create_database =
        redundancy != Redundancy::Replicated || is_declared_new(files, &dirs);
    if would_create_database && let Some(why) = nested_database::explain(config, &dirs) {
        return Err(std::io::Error::other(why).into());
    }
    // A standalone server has no `acceptedEpoch` and `currentEpoch` files.
    if config.ensemble.is_some() {
        check_epochs(&dirs, files, redundancy)?;
    }
    check_membership_writable(config, files)
}

/// Fails if a member's epoch files are unreadable, or are invalid while it has no other voter to repair them from.
fn check_epochs(
    dirs: &DataDirs,
    files: &dyn FileSystem,
    redundancy: Redundancy,
) -> Result<(), StartError> {
    match epochs::read_both(files, &dirs.snap_dir()) {
        Err(StoreError::Epoch { path, mut what }) if redundancy == Redundancy::SoleVoter => {
            what += "; restore the file from a backup, or start a new epoch with `zooid truncate`";
            Err(StoreError::Epoch { path, what }.into())
        }
        // With other voters, the start repairs invalid epoch files.
        Ok(_) | Err(StoreError::Epoch { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Checks that a member with reconfiguration could write a new membership.
fn check_membership_writable(config: &Config, files: &dyn FileSystem) -> Result<(), StartError> {
    if !config.settings.reconfig {
        return Ok(());
    }
    // A standalone server has no membership to write.
    let Some(config_files) = config_files(config, files) else {
        return Ok(());
    };
    match config_files.check(files) {
        // Java starts with a dynamic file that is read-only, and logs each membership that it fails to write.
        // A configuration that names a dynamic file therefore gets only a warning. Any other is refused.
        Err(error) if config.dynamic_config_file.is_some() => tracing::warn!("{error}"),
        checked => checked.map_err(StartError::Directories)?,
    }
    Ok(())
}

/// Fails if `zooid restore` started writing to the directories and did not finish. The server would
/// otherwise serve an empty or partial tree, and back it up as the newest timeline.
fn check_restore_finished(dirs: &DataDirs, files: &dyn FileSystem) -> Result<(), StartError> {
    // A restore records its progress in this JSON file. Without the file, the directory was not restored.
    let path = dirs.data_dir().join(zooid_backup::RESTORED);
    let record: serde_json::Value = match std::fs::read(&path) {
        // A malformed record becomes `null`, which has neither of the fields below.
        Ok(bytes) => serde_json::from_slice(&bytes).unwrap_or_default(),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        Err(error) => {
            let text = format!("cannot read {}: {error}", path.display());
            return Err(std::io::Error::new(error.kind(), text).into());
        }
    };
    let is_finished = match record["finished"].as_bool() {
        Some(is_finished) => is_finished,
        None => earlier_formats::is_restore_finished(&record, dirs, files)?,
    };
    if is_finished {
        return Ok(());
    }
    Err(StartError::Io(std::io::Error::other(format!(
        "a restore into {} did not finish: run `zooid restore` again; to start on the directory as it is, \
         remove {}",
        dirs.data_dir().display(),
        path.display()
    ))))
}
