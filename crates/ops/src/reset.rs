//! Moves a member's data aside, so that the member synchronises from the ensemble.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, bail};
use zooid_backup::RESTORED;
use zooid_backup::lineage::LINEAGE;
use zooid_config::{Config, Role, stored_membership_path};
use zooid_runtime::claim;
use zooid_store::error::IoContext as _;
use zooid_store::truncate::finish_emptying;
use zooid_store::{DataDirs, FileSystem as _, OsFileSystem, kept, record};

use crate::data_dir::{RECOVERED, data_files};
use crate::files::write_atomically;
use crate::{bootstrap, fork, members};

/// The file in `dataDir` that makes the next start reset the member.
const REQUEST: &str = "zooid-reset";

/// The reset of one server.
#[derive(Debug)]
pub struct Reset<'a> {
    config: &'a Config,
    dirs: DataDirs,
}

impl Reset<'_> {
    /// Prepares the reset of the server with this configuration, without reading anything.
    pub fn new(config: &Config) -> Reset<'_> {
        let dirs = zooid_runtime::open::directories(config);
        Reset { config, dirs }
    }

    /// Returns the number of snapshots and logs that a reset would move.
    ///
    /// # Errors
    /// The directory is missing. Or no other voter is known to have the data, and `force` is not set.
    pub fn check(&self, force: bool) -> anyhow::Result<usize> {
        let dir = self.dirs.data_dir();
        if !dir.is_dir() {
            bail!(
                "{} is not a directory: pass the member's zoo.cfg with -c, or its --data-dir",
                dir.display()
            );
        }
        let files = data_files(&self.dirs)?.len();
        if files > 0 && !force && !self.is_requested() && !self.has_other_voters()? {
            bail!(
                "{} may hold the only copy of its data, because no other voter is known. If it belongs to an ensemble, \
                 pass the member's zoo.cfg with -c. To start with an empty tree, add --force",
                dir.display()
            );
        }
        Ok(files)
    }

    /// Fails if a server is using the directories.
    pub fn require_stopped(&self) -> anyhow::Result<()> {
        claim::check(&self.dirs, &OsFileSystem).map_err(|error| {
            anyhow::anyhow!("cannot reset a running server: stop it, or add --on-restart: {error}")
        })
    }

    /// Makes the next start of the server perform the reset.
    pub fn request(&self) -> anyhow::Result<()> {
        let path = self.request_file();
        write_atomically(&path, "").with_context(|| format!("cannot write {}", path.display()))
    }

    /// Returns the file whose removal cancels a request.
    pub fn request_file(&self) -> PathBuf {
        self.dirs.data_dir().join(REQUEST)
    }

    /// Returns whether a reset was requested or interrupted.
    pub fn is_requested(&self) -> bool {
        self.request_file().exists()
    }

    /// Performs the reset. Returns the preserved copy, or `None` if there was no data.
    pub fn run(&self) -> anyhow::Result<Option<DataDirs>> {
        let (dirs, data_dir) = (&self.dirs, self.dirs.data_dir());
        let _locks = claim::claim(dirs, &OsFileSystem, true)?;
        // A reset must also work on files that cannot be read, so it assumes the worst of them.
        let may_found_another =
            self.has_other_voters().unwrap_or(true) && self.file_lists_one_voter().unwrap_or(true);
        // From here on, a server completes the reset instead of starting on a part of the files.
        self.request()?;
        finish_emptying(&OsFileSystem, dirs)?;
        let reason = "`zooid reset` moved a ZooKeeper server's data here. Remove it when it is no longer needed.";
        let copy = kept::set_aside(&OsFileSystem, dirs, reason)?;
        // These describe the old data. With --peers, a recovery record would make this member the only voter.
        for name in [RESTORED, RECOVERED, LINEAGE] {
            let path = data_dir.join(name);
            match copy.as_ref().filter(|_| path.exists()) {
                Some(copy) => fs::rename(&path, copy.data_dir().join(name)).on("move", &path)?,
                None => OsFileSystem.remove(&path).on("remove", &path)?,
            }
        }
        // The file of a member that founded its ensemble alone still lists only that member. Without
        // the stored membership, it would found another one.
        let file = self.config.file.as_deref();
        if !may_found_another {
            fork::retire_membership_files(data_dir, "reset", file)?;
        }
        for dirs in copy.iter().chain([dirs]) {
            fork::set_ownership(dirs, &self.dirs)?;
        }
        for (path, dir) in [
            (dirs.initialize_marker(), dirs.data_log_dir()),
            (self.request_file(), data_dir),
        ] {
            OsFileSystem.remove(&path).on("remove", &path)?;
            OsFileSystem.sync_dir(dir).on("sync directory", dir)?;
        }
        Ok(copy)
    }

    fn file_lists_one_voter(&self) -> anyhow::Result<bool> {
        let Some(file) = &self.config.file else {
            return Ok(false);
        };
        let listed = members::from_config_file(file)?.membership;
        let members = listed.members.values();
        Ok(members.filter(|it| it.role == Role::Participant).count() == 1)
    }

    fn has_other_voters(&self) -> anyhow::Result<bool> {
        let config = self.config;
        let base = stored_membership_path(config.file.as_deref(), &config.data_dir);
        let membership = match (&config.membership, bootstrap::newest_list(&base)) {
            (Some(configured), _) if !configured.members.is_empty() => configured.clone(),
            (_, Some(stored)) => members::from_config_file(&stored)?.membership,
            _ => {
                let recorded = record::read_provenance(&OsFileSystem, &self.dirs)?;
                let replicated = recorded.filter(|it| it.standalone_after.is_none());
                return Ok(replicated
                    .and_then(|it| it.voters)
                    .is_some_and(|voters| voters.len() > 1));
            }
        };
        if membership.members.is_empty() {
            bail!(
                "the membership that is stored in {} is empty: restore it, or add --force",
                config.data_dir.display()
            );
        }
        let mut voters = membership
            .members
            .values()
            .filter(|it| it.role == Role::Participant);
        Ok(match config.my_id {
            Some(own) => voters.any(|voter| voter.id != own),
            None => voters.count() > 1,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_config::{ConfigSources, examine};

    #[test]
    fn a_membership_is_retired_only_if_the_member_cannot_found_another_ensemble() {
        let one = "server.1=127.0.0.1:1:2\n";
        let two = "server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\n";
        let damaged = "server.1=127.0.0.1:1:2\nserver.2=127.0";
        for (listed, stored, is_kept) in [
            (one, two, true),
            (one, damaged, true),
            (one, "\0\0\0\0", true),
            (one, "", true),
            ("server.1=?", two, true),
            (one, one, false),
            (two, damaged, false),
        ] {
            let [dir, data] = [(); 2].map(|()| tempfile::tempdir().unwrap());
            let (file, data) = (dir.path().join("zoo.cfg"), data.path());
            let text = format!("dataDir={}\nreconfigEnabled=true\n{listed}", data.display());
            fs::write(&file, text).unwrap();
            fs::write(data.join("myid"), "1").unwrap();
            let list = data.join("zoo.cfg.dynamic.7");
            fs::write(&list, stored).unwrap();
            let sources = ConfigSources {
                file: Some(file),
                ..ConfigSources::default()
            };
            Reset::new(&examine(sources).config.unwrap()).run().unwrap();
            assert_eq!(list.exists(), is_kept, "{listed:?} {stored:?}");
        }
    }
}
