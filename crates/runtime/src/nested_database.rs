//! Keeps an empty server from founding a database beside one that a wrong `dataDir` hides.

use std::path::Path;

use zooid_config::Config;
use zooid_store::kept::PRESERVED_DIR_PREFIX;
use zooid_store::{DataDirs, OsFileSystem};

/// Describes the database in a subdirectory, if there is one and the server has no data of its own.
pub(crate) fn explain(config: &Config, dirs: &DataDirs) -> Option<String> {
    if has_data(dirs) {
        return None;
    }
    let roots = [
        ("dataDir", &config.data_dir),
        ("dataLogDir", &config.data_log_dir),
    ];
    roots.into_iter().find_map(|(setting, root)| {
        let children = std::fs::read_dir(root).ok()?.flatten();
        let mut children = Vec::from_iter(children.map(|entry| entry.path()));
        children.sort();
        let is_database = |dir: &&std::path::PathBuf| {
            !is_preserved_copy(dir) && has_data(&DataDirs::new(*dir, None))
        };
        let nested = children.iter().find(is_database)?.display();
        Some(format!(
            "{} has no data, but {nested} holds a database, so this server does not create a new one. To use \
             that database, set {setting}={nested} (with the Helm chart: persistence.claimsOf). Otherwise, move \
             it out of {setting}",
            root.display()
        ))
    })
}

fn has_data(dirs: &DataDirs) -> bool {
    [DataDirs::snapshots, DataDirs::logs]
        .iter()
        .any(|list| list(dirs, &OsFileSystem).is_ok_and(|files| !files.is_empty()))
}

fn is_preserved_copy(dir: &Path) -> bool {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    name.starts_with(PRESERVED_DIR_PREFIX)
}
