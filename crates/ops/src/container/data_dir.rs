//! Initialises a data directory on first start, as the start scripts of other images do.

use std::io;

use zooid_config::Config;
use zooid_runtime::settings::storage_options::recover_options;
use zooid_runtime::startup::initial_acls::PENDING;
use zooid_runtime::startup::open::has_data;
use zooid_store::layout::INITIALIZE;

use crate::storage::files::{create_dirs, write_atomically};

/// Persists the server ID, and clears `config.owners` unless this server must assign the initial
/// ACLs.
pub fn prepare_data_dir(config: &mut Config) -> io::Result<()> {
    persist_server_id(config)?;
    if config.owners.is_empty() {
        return Ok(());
    }
    // As in Bitnami's image, one server assigns the initial ACLs, once. The marker makes the next
    // start finish an interrupted assignment.
    let pending = config.data_dir.join(PENDING);
    let may_initialise =
        recover_options(config).autocreate || config.data_log_dir.join(INITIALIZE).exists();
    if config.my_id == Some(1) && may_initialise && !has_data(config).map_err(io::Error::other)? {
        write_atomically(&pending, "")?;
    } else if !pending.exists() {
        config.owners.clear();
    }
    Ok(())
}

/// Writes `myid` if it is missing. The file then overrides later changes to the environment.
fn persist_server_id(config: &Config) -> io::Result<()> {
    let (Some(id), dir) = (config.my_id, &config.data_dir) else {
        return Ok(());
    };
    let file = dir.join("myid");
    if file.exists() {
        return Ok(());
    }
    if config.datadir_autocreate {
        create_dirs(dir)?;
    }
    write_atomically(&file, &format!("{id}\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_server_id_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let mut config = Config::default_standalone();
        config.data_dir = dir.path().join("data");
        for id in [3, 4] {
            config.my_id = Some(id);
            persist_server_id(&config).unwrap();
        }
        let written = std::fs::read_to_string(config.data_dir.join("myid"));
        assert_eq!(written.unwrap(), "3\n");
    }

    #[test]
    fn initial_acls_are_assigned_once() {
        let dir = tempfile::tempdir().unwrap();
        let owners = |id| {
            let mut config = Config::default_standalone();
            (config.data_dir, config.my_id) = (dir.path().to_owned(), Some(id));
            config.data_log_dir.clone_from(&config.data_dir);
            config.owners = vec!["ann".to_owned()];
            prepare_data_dir(&mut config).unwrap();
            config.owners.len()
        };
        assert_eq!(owners(2), 0);
        assert_eq!(owners(1), 1);
        std::fs::create_dir(dir.path().join("version-2")).unwrap();
        std::fs::write(dir.path().join("version-2/snapshot.0"), "").unwrap();
        // The previous start was interrupted.
        assert_eq!(owners(1), 1);
        std::fs::remove_file(dir.path().join(PENDING)).unwrap();
        assert_eq!(owners(1), 0);
    }
}
