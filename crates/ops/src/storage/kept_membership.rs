//! Keeps a server's last committed membership when a command replaces its data.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use zooid_config::{
    CARRIED_OVER, Config, ConfigSources, Membership, MembershipChoice, Role, choose_membership,
    configured_membership, examine, membership_file, read_stored_versions, stored_membership_path,
    void_marker,
};
use zooid_health::{Finding, Level};
use zooid_runtime::ensemble::config_files::configured_members;
use zooid_store::OsFileSystem;

use crate::storage::files::write_atomically;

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
            zooid_runtime::ensemble::config_files::retire(
                &zooid_store::OsFileSystem,
                &self.base,
                label,
                None,
                |version| version > lowest,
            )?;
        }
        Ok(())
    }

    /// Like [`KeptMembership::carry_over`], for the version in the name of the configured dynamic file.
    /// Only a server with `reconfigEnabled=true` gets a new one from its leader.
    pub(crate) fn carry_over_configured(
        mut self,
        config: &Config,
        label: &str,
    ) -> anyhow::Result<()> {
        let named = self.configured.version;
        let (true, Ok(current)) = (
            config.settings.reconfig && named > CARRIED_OVER,
            self.current(),
        ) else {
            return Ok(());
        };
        // The named file is outdated if a stored version has its lines. Version 0 is then free for the
        // lines that a template may bring back, as after a wipe.
        if self.configured.dynamic_file(false) == current.dynamic_file(false)
            && let Some(file) = &config.file
            && let Some(template) = configured_members(file, &OsFileSystem)
        {
            self.configured = template;
        }
        self.configured.version = 0;
        self.store(current, CARRIED_OVER)?;
        let marker = void_marker(&self.base, named);
        write_atomically(&marker, "")
            .with_context(|| format!("cannot write {}", marker.display()))?;
        // This covers a server that ignores the marker.
        // The stored copy has the lines of the configured file, unless it is that file.
        let copy = membership_file(&self.base, Some(named));
        if copy
            .canonicalize()
            .is_ok_and(|it| named_dynamic_file(config).is_some_and(|named| named != it))
        {
            std::fs::remove_file(&copy)
                .with_context(|| format!("cannot remove {}", copy.display()))?;
        }
        Ok(zooid_runtime::ensemble::config_files::retire(
            &zooid_store::OsFileSystem,
            &self.base,
            label,
            None,
            |version| version > CARRIED_OVER,
        )?)
    }

    /// Stores a membership that takes precedence over the configured one.
    pub(crate) fn store(&self, membership: Membership, version: i64) -> anyhow::Result<()> {
        if !self.configured.members.is_empty() {
            zooid_runtime::ensemble::config_files::write_membership(
                &zooid_store::OsFileSystem,
                &self.base,
                &self.configured,
            )?;
            if !read_stored_versions(&self.base).contains_key(&0) {
                zooid_runtime::ensemble::config_files::write_membership(
                    &zooid_store::OsFileSystem,
                    &self.base,
                    &Membership::default(),
                )?;
            }
        }
        let membership = Membership {
            version,
            ..membership
        };
        Ok(zooid_runtime::ensemble::config_files::write_membership(
            &zooid_store::OsFileSystem,
            &self.base,
            &membership,
        )?)
    }
}

/// Returns a note if the ensemble has outgrown the members in `config`, and they could found another with empty disks.
/// A warning would make an ensemble without a fault `Degraded`.
pub fn check_founder(config: &Config) -> Option<Finding> {
    let kept = KeptMembership::new(Some(config), &config.data_dir);
    let voters = |all: &Membership| {
        let members = all.members.values();
        members.filter(|it| it.role == Role::Participant).count()
    };
    let (listed, current) = (voters(&kept.configured), voters(&kept.current().ok()?));
    // A member that has joined later lists itself as an observer.
    let own = kept.configured.members.get(&config.my_id?)?;
    let may_found = own.role == Role::Participant
        && (config.db_autocreate || config.autocreates_with_all_voters);
    (may_found && listed < current).then(|| {
        Finding::new(
            Level::Note,
            "db.autocreate",
            format!("this member's configuration lists {listed} of the {current} voters, so with an empty disk it could found a second ensemble"),
            "set db.autocreate=false in its zoo.cfg; that needs no restart",
        )
    })
}

/// Returns the real path of the `dynamicConfigFile` in the configuration file.
fn named_dynamic_file(config: &Config) -> Option<PathBuf> {
    let entries =
        zooid_config::properties::parse(&std::fs::read(config.file.as_ref()?).ok()?).ok()?;
    let named = entries.iter().rfind(|it| it.key == "dynamicConfigFile")?;
    Path::new(named.value.trim()).canonicalize().ok()
}
