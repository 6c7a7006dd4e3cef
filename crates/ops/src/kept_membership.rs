//! Keeps a server's last committed membership when a command replaces its data.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use zooid_config::internal::{
    CARRIED_OVER, MembershipChoice, choose_membership, configured_membership, membership_file,
    read_stored_versions,
};
use zooid_config::{Config, ConfigSources, Membership, examine, stored_membership_path};
use zooid_runtime::config_files::ConfigFiles;
use zooid_runtime::internal::{is_rewritable, retire_memberships, write_membership};
use zooid_store::OsFileSystem;

/// The membership files in a data directory, and the configuration that they are compared with.
pub(crate) struct KeptMembership {
    base: PathBuf,
    configured: Membership,
    choice: MembershipChoice,
}

impl KeptMembership {
    /// `data_dir` differs from that of `config` if it is a copy of another member's.
    pub(crate) fn new(config: Option<&Config>, data_dir: &Path) -> KeptMembership {
        let file = config.and_then(|config| config.file.as_deref());
        let base = stored_membership_path(file, data_dir);
        let listed = config.map(configured_membership);
        let (configured, choice) = match listed.filter(|it| !it.0.members.is_empty()) {
            Some(listed) => listed,
            None => {
                let none = Membership::default();
                let choice = choose_membership(&none, &read_stored_versions(&base), true);
                (none, choice)
            }
        };
        KeptMembership {
            base,
            configured,
            choice,
        }
    }

    /// Like [`KeptMembership::new`], with the configuration in `file`.
    pub(crate) fn of_file(file: Option<&Path>, data_dir: &Path) -> KeptMembership {
        let sources = |file: &Path| ConfigSources {
            file: Some(file.to_owned()),
            ..ConfigSources::default()
        };
        let config = file.and_then(|file| examine(sources(file)).config);
        KeptMembership::new(config.as_ref(), data_dir)
    }

    /// Returns the membership that applies. It is empty if there is none.
    pub(crate) fn current(&self) -> anyhow::Result<Membership> {
        let MembershipChoice::Stored(version) = self.choice else {
            return Ok(self.configured.clone());
        };
        let stored = read_stored_versions(&self.base).remove(&version).flatten();
        stored.with_context(|| {
            let path = membership_file(&self.base, Some(version));
            format!(
                "cannot read the membership in {}: copy that file from another member",
                path.display()
            )
        })
    }

    /// Whether the server knows only its configured lines, and of no reconfiguration.
    pub(crate) fn is_unversioned(&self) -> bool {
        self.configured.version == 0 && read_stored_versions(&self.base).is_empty()
    }

    /// Keeps the members, but not their version: it may be from another history, and would then
    /// override the ensemble's. An unreadable membership stays as it is.
    pub(crate) fn carry_over(&self, label: &str) -> anyhow::Result<()> {
        // The lowest version that still takes precedence over the configured one.
        let lowest = self.configured.version + CARRIED_OVER;
        let is_stored =
            matches!(self.choice, MembershipChoice::Stored(version) if version >= lowest);
        if let Ok(current) = self.current()
            && is_stored
        {
            self.store(current, lowest)?;
            retire_memberships(&self.base, label, |version| version > lowest)?;
        }
        Ok(())
    }

    /// Like [`KeptMembership::carry_over`], for the version that a server has written to its configuration.
    pub(crate) fn carry_over_configured(&self, config: &Config, label: &str) -> anyhow::Result<()> {
        let has_version = config.settings.reconfig && self.configured.version > CARRIED_OVER;
        let file = config
            .file
            .as_deref()
            .filter(|file| has_version && is_rewritable(file));
        let (Some(file), Some(id), Ok(mut current)) = (file, config.my_id, self.current()) else {
            return Ok(());
        };
        current.version = CARRIED_OVER;
        let files = ConfigFiles::find(Some(file), &config.data_dir, id, &OsFileSystem);
        files.commit(&OsFileSystem, &current.to_string())?;
        retire_memberships(file, label, |_| false)?;
        Ok(retire_memberships(&self.base, label, |version| {
            version > CARRIED_OVER
        })?)
    }

    /// Stores a membership that takes precedence over the configured one.
    pub(crate) fn store(&self, membership: Membership, version: i64) -> anyhow::Result<()> {
        if !self.configured.members.is_empty() {
            write_membership(&self.base, &self.configured)?;
            if !read_stored_versions(&self.base).contains_key(&0) {
                write_membership(&self.base, &Membership::default())?;
            }
        }
        let membership = Membership {
            version,
            ..membership
        };
        Ok(write_membership(&self.base, &membership)?)
    }
}
