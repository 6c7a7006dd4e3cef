//! Keeps an empty server from founding a database beside one that a wrong `dataDir` hides.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use zooid_config::Config;
use zooid_store::kept::PRESERVED_DIR_PREFIX;
use zooid_store::layout::zxid_of;
use zooid_store::{DataDirs, FileSystem, OsFileSystem, StoreError};

/// Enough for `zookeeper/data`. A deeper search would find the databases of other servers.
const MAX_DEPTH: u8 = 2;

/// Describes the database in a subdirectory, if there is one and the server has no data of its own.
pub(crate) fn explain(config: &Config, dirs: &DataDirs) -> Option<String> {
    // The start itself fails if its own directories are unreadable.
    if has_data(dirs).unwrap_or(true) {
        return None;
    }
    let roots = [
        ("dataDir", &config.data_dir),
        ("dataLogDir", &config.data_log_dir),
    ];
    roots.into_iter().find_map(|(setting, root)| {
        let empty = root.display();
        let mut entries = OsFileSystem.list(root).into_iter().flatten();
        if entries.any(|it| !it.is_dir && zxid_of(&it.name, "snapshot").is_some()) {
            return Some(format!(
                "{empty} has snapshots outside version-2, so this server does not create a new database. Move the \
                 snapshots and logs to {empty}/version-2, or out of {setting}"
            ));
        }
        let nested = find(root, MAX_DEPTH)?;
        Some(format!(
            "{empty} has no data, but {nested} holds a database, so this server does not create a new one. To use \
             that database, set {setting}={nested} (with the Helm chart: persistence.claimsOf). Otherwise, move \
             it out of {setting}",
            nested = nested.display()
        ))
    })
}

/// Skips hidden directories, in which file servers show their read-only snapshots.
fn find(root: &Path, depth: u8) -> Option<PathBuf> {
    let entries = OsFileSystem.list(root).ok().filter(|_| depth > 0)?;
    let mut names = BTreeSet::from_iter(entries.into_iter().map(|entry| entry.name));
    names.retain(|name| !name.starts_with('.') && !name.starts_with(PRESERVED_DIR_PREFIX));
    let mut dirs = names
        .iter()
        .map(|name| root.join(name))
        .filter(|it| it.is_dir());
    dirs.find_map(|dir| match has_data(&DataDirs::new(&dir, None)) {
        Ok(true) => Some(dir),
        _ => find(&dir, depth - 1),
    })
}

/// Whether the directories have a snapshot or a log.
pub(crate) fn has_data(dirs: &DataDirs) -> Result<bool, StoreError> {
    Ok(!dirs.snapshots(&OsFileSystem)?.is_empty() || !dirs.logs(&OsFileSystem)?.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misplaced_database_is_found() {
        for (dir, is_found) in [
            ("", true),
            ("zookeeper/data/version-2", true),
            ("zooid-replaced.1/version-2", false),
            (".snapshot/hourly.0/version-2", false),
        ] {
            let (root, mut config) = (tempfile::tempdir().unwrap(), Config::default_standalone());
            (config.data_dir, config.data_log_dir) = (root.path().into(), root.path().into());
            std::fs::create_dir_all(root.path().join(dir)).unwrap();
            std::fs::write(root.path().join(dir).join("snapshot.1"), "").unwrap();
            let found = explain(&config, &DataDirs::new(root.path(), None));
            assert_eq!(found.is_some(), is_found, "{dir}");
        }
    }

    #[test]
    fn an_unreadable_subdirectory_is_no_database() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("private");
        std::fs::create_dir(&dir).unwrap();
        // Unlike permissions, a loop also stops root.
        std::os::unix::fs::symlink("version-2", dir.join("version-2")).unwrap();
        assert_eq!(find(root.path(), MAX_DEPTH), None);
    }
}
