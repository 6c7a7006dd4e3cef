//! Moves a member's data aside, so that the member synchronises from the ensemble.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, bail};
use zooid_backup::RESTORED;
use zooid_backup::lineage::LINEAGE;
use zooid_config::{Config, Membership, Role};
use zooid_runtime::startup::claim;
use zooid_runtime::startup::open::reset_marker;
use zooid_store::error::IoContext as _;
use zooid_store::truncate::finish_emptying;
use zooid_store::{DataDirs, FileSystem as _, OsFileSystem, kept, record};

use crate::storage::data_dir::{RECOVERED, data_files};
use crate::storage::files::{create_dirs, write_atomically};
use crate::storage::fork;
use crate::storage::kept_membership::KeptMembership;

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
        let dirs = zooid_runtime::settings::storage_options::directories(config);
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
            let advice = match self.config.file {
                Some(_) => "",
                None => " If it belongs to an ensemble, pass the member's zoo.cfg with -c.",
            };
            bail!(
                "{} may hold the only copy of its data, because no other voter is known.{advice} To start with an empty \
                 tree, add --force",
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
        // From here on, a server completes the reset instead of starting on a part of the files.
        if !self.is_requested() {
            self.request()?;
        }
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
        KeptMembership::new(Some(self.config), data_dir).carry_over("reset")?;
        let marker = reset_marker(dirs);
        create_dirs(&dirs.snap_dir())
            .and_then(|()| write_atomically(&marker, "format=1\n"))
            .on("write to", &marker)?;
        for dirs in copy.iter().chain([dirs]) {
            fork::set_ownership(dirs, &self.dirs)?;
        }
        for (path, dir) in [
            (dirs.initialize_marker(), dirs.data_log_dir()),
            (data_dir.join(zooid_store::layout::INITIALIZE), data_dir),
            (self.request_file(), data_dir),
        ] {
            OsFileSystem.remove(&path).on("remove", &path)?;
            OsFileSystem.sync_dir(dir).on("sync directory", dir)?;
        }
        Ok(copy)
    }

    /// Completes a reset at the server's start. Only the server knows its configuration file.
    pub fn finish_at_start(&self) -> anyhow::Result<()> {
        if reset_marker(&self.dirs).exists() && data_files(&self.dirs)?.is_empty() {
            KeptMembership::new(Some(self.config), self.dirs.data_dir())
                .carry_over_configured(self.config, "reset")?;
        }
        Ok(())
    }

    /// Returns the membership that a reset keeps.
    pub fn membership(&self) -> anyhow::Result<Membership> {
        KeptMembership::new(Some(self.config), &self.config.data_dir).current()
    }

    fn has_other_voters(&self) -> anyhow::Result<bool> {
        let config = self.config;
        let membership = self.membership().context("add --force to reset anyway")?;
        if membership.members.is_empty() {
            let recorded = record::read_provenance(&OsFileSystem, &self.dirs)?;
            let replicated = recorded.filter(|it| it.standalone_after.is_none());
            let voters = replicated.and_then(|it| it.voters);
            return Ok(voters.is_some_and(|voters| voters.len() > 1));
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
    fn a_reset_keeps_the_members_without_their_version() {
        let one = "server.1=127.0.0.1:1:2\n";
        let two = "server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\n";
        let damaged = "server.1=127.0.0.1:1:2\nserver.2=127.0";
        for (listed, stored, expected) in [
            (one, two, Some((2, 1))),
            ("server.1=?", two, Some((2, 1))),
            (two, one, Some((1, 1))),
            (one, damaged, None),
            (one, "\0\0\0\0", None),
            (one, "", None),
        ] {
            let [dir, data] = [(); 2].map(|()| tempfile::tempdir().unwrap());
            let (file, data) = (dir.path().join("zoo.cfg"), data.path());
            let text = format!("dataDir={}\nreconfigEnabled=true\n{listed}", data.display());
            fs::write(&file, text).unwrap();
            fs::write(data.join("myid"), "1").unwrap();
            fs::write(data.join("zoo.cfg.dynamic.500000007"), stored).unwrap();
            let sources = ConfigSources {
                file: Some(file),
                ..ConfigSources::default()
            };
            let config = || examine(sources.clone()).config.unwrap();
            Reset::new(&config()).run().unwrap();
            let marker = fs::read_to_string(data.join("version-2/zooid-was-reset"));
            assert_eq!(marker.unwrap(), "format=1\n");
            let kept = config().membership.map(|it| (it.members.len(), it.version));
            assert_eq!(kept, expected, "{listed:?} {stored:?}");
        }
    }

    #[test]
    fn a_reset_drops_the_version_of_a_dynamic_file_too() {
        let lines = "server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\n";
        for (reconfig, expected) in [(true, 1), (false, 0x3_0000_0001)] {
            let [dir, data] = [(); 2].map(|()| tempfile::tempdir().unwrap());
            let (file, data) = (dir.path().join("zoo.cfg"), data.path());
            let dynamic = dir.path().join("zoo.cfg.dynamic.300000000");
            let (root, named) = (data.display(), dynamic.display());
            let text =
                format!("dataDir={root}\nreconfigEnabled={reconfig}\ndynamicConfigFile={named}\n");
            fs::write(&file, &text).unwrap();
            fs::write(data.join("myid"), "1").unwrap();
            for path in [
                dynamic,
                data.join("zoo.cfg.dynamic.0"),
                data.join("zoo.cfg.dynamic.500000007"),
            ] {
                fs::write(path, lines).unwrap();
            }
            let sources = ConfigSources {
                file: Some(file),
                ..ConfigSources::default()
            };
            let config = || examine(sources.clone()).config.unwrap();
            Reset::new(&config()).run().unwrap();
            Reset::new(&config()).finish_at_start().unwrap();
            assert_eq!(
                data.join("zoo.cfg.dynamic.void-1.300000000").exists(),
                reconfig
            );
            assert_eq!(data.join("zoo.cfg.dynamic.300000000").exists(), !reconfig);
            // It may be read-only.
            assert_eq!(
                fs::read_to_string(dir.path().join("zoo.cfg")).unwrap(),
                text
            );
            let kept = config().membership.unwrap();
            assert_eq!((kept.members.len(), kept.version), (2, expected));
        }
    }

    #[test]
    fn the_template_is_still_outdated_after_a_reset() {
        let one = "server.1=127.0.0.1:1:2\n";
        let two = "server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\n";
        let [dir, data] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (file, data) = (dir.path().join("zoo.cfg"), data.path());
        let dynamic = dir.path().join("zoo.cfg.dynamic.300000000");
        let settings = format!("dataDir={}\nreconfigEnabled=true\n", data.display());
        let template = format!("{settings}{one}");
        let rewritten = format!("{settings}dynamicConfigFile={}\n", dynamic.display());
        for (path, text) in [
            (file.clone(), rewritten.as_str()),
            (dir.path().join("zoo.cfg.bak"), &template),
            (dynamic, two),
            (data.join("myid"), "1"),
            (data.join("zoo.cfg.dynamic.0"), one),
            (data.join("zoo.cfg.dynamic.300000000"), two),
        ] {
            fs::write(path, text).unwrap();
        }
        let sources = ConfigSources {
            file: Some(file.clone()),
            ..ConfigSources::default()
        };
        let config = || examine(sources.clone()).config.unwrap();
        Reset::new(&config()).run().unwrap();
        Reset::new(&config()).finish_at_start().unwrap();
        for text in [rewritten, template] {
            fs::write(&file, &text).unwrap();
            let kept = config().membership.unwrap();
            assert_eq!((kept.members.len(), kept.version), (2, 1), "{text}");
        }
    }
}
