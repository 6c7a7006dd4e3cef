//! Reads the state of a stopped server's data directory, and the records that a restore or a
//! recovery leaves there.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, bail};
use serde::{Deserialize, Serialize};
use zooid_backup::RESTORED;
use zooid_config::{Config, ConfigSources, SystemProperty, examine};
use zooid_node::Settings;
use zooid_node::recover::{Recovery, RecoveryError};
use zooid_proto::txn::LogEntry;
use zooid_store::recover::{RecoveryResult, recover};
use zooid_store::{DataDirs, OsFileSystem};
use zooid_tree::Tree;

use crate::storage::files::write_atomically;

/// The file with one JSON line for each quorum recovery of this directory.
pub(crate) const RECOVERED: &str = "zooid-recovered";

/// Returns the data directories that a configuration file names.
pub fn from_config_file(file: &Path) -> anyhow::Result<DataDirs> {
    if file.try_exists().is_ok_and(|exists| !exists) {
        bail!(
            "{} does not exist: pass the path of the member's configuration file",
            file.display()
        );
    }
    let sources = ConfigSources {
        file: Some(file.to_owned()),
        ..ConfigSources::default()
    };
    match examine(sources).config {
        Some(config) if !config.data_dir.as_os_str().is_empty() => Ok(
            zooid_runtime::settings::storage_options::directories(&config),
        ),
        _ => bail!(
            "{} is invalid or does not set dataDir: run `zooid check-config {}`",
            file.display(),
            crate::shell::quote(file.display())
        ),
    }
}

/// The state that a server would recover from a data directory.
pub(crate) struct RecoveredState {
    pub(crate) tree: Tree,
    pub(crate) recovered: RecoveryResult,
    /// The Unix time in milliseconds of the last transaction, if it follows the snapshot.
    pub(crate) time_ms: Option<i64>,
    pub(crate) settings: Settings,
    /// See [`Recovery::is_inexact`].
    pub(crate) is_inexact: bool,
}

impl RecoveredState {
    /// Reads a directory as a starting server does, and changes nothing.
    pub(crate) fn read(dirs: &DataDirs) -> anyhow::Result<RecoveredState> {
        RecoveredState::read_with(dirs, true)
    }

    /// Like [`RecoveredState::read`]. `digest` enables the comparison of digests.
    pub(crate) fn read_with(dirs: &DataDirs, digest: bool) -> anyhow::Result<RecoveredState> {
        if dirs.snapshots(&OsFileSystem)?.is_empty() && dirs.logs(&OsFileSystem)?.is_empty() {
            bail!(
                "{} has no snapshot and no log: specify the dataDir of a server",
                dirs.data_dir().display()
            );
        }
        match RecoveredState::read_as(dirs, digest, false)? {
            Err(RecoveryError::TtlNodes { .. }) => RecoveredState::read_as(dirs, digest, true)?,
            read => read,
        }
        .with_context(|| dirs.data_dir().display().to_string())
    }

    /// `extended` enables TTL nodes.
    fn read_as(
        dirs: &DataDirs,
        digest: bool,
        extended: bool,
    ) -> anyhow::Result<Result<RecoveredState, RecoveryError>> {
        let property = format!("zookeeper.extendedTypesEnabled={extended}");
        let sources = ConfigSources {
            data_dir: Some(dirs.data_dir().to_owned()),
            system_properties: SystemProperty::from_word(&property).into_iter().collect(),
            ..ConfigSources::default()
        };
        let mut config = Config::load(sources)?.config;
        config.settings.digest = digest;
        let options = zooid_runtime::settings::storage_options::recover_options(&config);
        let mut recovery = Recovery::new(&config.settings, |_| {});
        recovery.retain_tail(1, usize::MAX);
        let recovered = recover(&OsFileSystem, dirs, &options, &mut recovery)?;
        let is_inexact = recovery.is_inexact();
        Ok(recovery.finish().map(|done| {
            let last = done.tail.recent.back();
            let entry = last.and_then(|last| LogEntry::decode(&last.bytes).ok());
            RecoveredState {
                tree: done.tree,
                recovered,
                time_ms: entry.map(|entry| entry.header.time_ms),
                settings: config.settings.clone(),
                is_inexact,
            }
        }))
    }
}

/// The content of [`RESTORED`]: where a directory was restored from.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RestoreRecord {
    #[serde(default)]
    pub(crate) from: String,
    #[serde(default)]
    pub(crate) timeline: String,
    #[serde(default)]
    pub(crate) at: String,
    /// The [`data_files`] that the restore wrote, or `None` while it is unpacking.
    pub(crate) files: Option<Vec<(String, u64)>>,
    /// A server does not start while this is `false`. A stored marker can omit it.
    pub(crate) finished: Option<bool>,
}

impl RestoreRecord {
    /// Returns `None` if there is no valid record. Callers then treat the data as a server's own.
    pub(crate) fn read(dirs: &DataDirs) -> Option<RestoreRecord> {
        serde_json::from_slice(&fs::read(dirs.data_dir().join(RESTORED)).ok()?).ok()
    }

    pub(crate) fn write(&self, dirs: &DataDirs) -> anyhow::Result<()> {
        let path = dirs.data_dir().join(RESTORED);
        let text = serde_json::to_string_pretty(self)? + "\n";
        write_atomically(&path, &text).with_context(|| format!("cannot write {}", path.display()))
    }
}

/// Returns the name and length of each snapshot and log.
pub(crate) fn data_files(dirs: &DataDirs) -> anyhow::Result<Vec<(String, u64)>> {
    let (logs, snapshots) = (dirs.logs(&OsFileSystem)?, dirs.snapshots(&OsFileSystem)?);
    let name = |path: &Path| path.file_name().unwrap_or_default().display().to_string();
    Ok(snapshots
        .iter()
        .chain(&logs)
        .map(|file| (name(&file.path), file.len))
        .collect())
}

/// Returns whether the directories hold exactly what a restore wrote.
pub(crate) fn is_unmodified_restore(dirs: &DataDirs) -> anyhow::Result<bool> {
    let recorded = RestoreRecord::read(dirs).and_then(|record| record.files);
    Ok(recorded == Some(data_files(dirs)?))
}
