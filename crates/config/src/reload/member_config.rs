//! Computes a member's configuration under a policy, and after a reload.
//!
//! Once a command has changed a user, the server saves all users in its own password file, which the overrides then name.
//!
//! *Login settings* are the authentication settings that Apache ZooKeeper has too, such as `superDigest` and `authProvider.*`.
//! *Access settings* are those, and Zooid's own settings about who has access. `MemberSources` holds the lines, overrides and users.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use crate::keys::table::Key;
use crate::load::{ConfigSources, Overrides, gather_with};
use crate::overrides::member_sources::{MemberSources, OverriddenLine};
use crate::overrides::policy::{Policy, is_access_setting, is_login_setting, is_replicated};
use crate::overrides::reloadable::{OVERRIDES_FILE, is_reloadable, is_users_file, with_override};
use crate::overrides::saved_files::{PASSWORD_FILE_KEY, names_users_file, parse_overrides};
use crate::parsing::values::{Values, display_value};
use crate::problem::{ConfigError, ValueOrigin, Warning};
use crate::reload::active_values::{ActiveValues, ReloadedConfig, differences, rebuild, valid};
use crate::sections::config::Config;

/// A running configuration with the sources that it was made from.
#[derive(Clone)]
pub struct MemberConfig {
    /// The configuration in effect.
    pub config: Config,
    /// Its values.
    pub values: ActiveValues,
    /// The files as the server has last read or saved them. Other edits wait for a reload.
    pub sources: Arc<MemberSources>,
    /// What applies where the configuration file is silent.
    fallback: Values,
}

/// Why a configuration cannot take all settings of the policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PolicyConflict {
    /// The errors of the configuration.
    pub why: String,
    /// Whether it lacks an access rule, so that the member must not admit clients.
    pub concerns_access: bool,
}

impl MemberConfig {
    /// Prepares a configuration that was just loaded for changes. It reads the options and variables again, which may block.
    pub fn new(config: Config, values: ActiveValues) -> MemberConfig {
        // `configured` adds the file's current text to the fallback, so the fallback is built with an empty text in its place. A
        // configuration that cannot be read again, such as a pipe or a program's text, is part of the fallback instead.
        let can_reread_file = values.file().is_some_and(Path::is_file);
        let text = match can_reread_file {
            true => Vec::new(),
            false => config.initial_text.clone().into(),
        };
        let sources = ConfigSources {
            text: Some(text),
            ..values.sources.clone()
        };
        let mut fallback = gather_with(sources, Overrides::Ignored).values;
        // Without the file, the other sources need not be valid.
        fallback.problems.clear();
        MemberConfig {
            sources: values.member_sources.clone(),
            config,
            values,
            fallback,
        }
    }

    /// The values that the configuration file `text` has with the options and variables, and without the overrides.
    fn configured(&self, text: &[u8]) -> Values {
        let (mut values, file) = (self.fallback.clone(), self.values.file());
        values.add_file(file.unwrap_or(Path::new("zoo.cfg")), text);
        values
    }

    /// Gives the replicated settings their values under `policy`. It reads no file.
    ///
    /// # Errors
    /// Some new values are invalid on this member, so those settings keep their old values. If one is an access setting, all access
    /// settings do. The remaining settings have changed.
    pub fn apply(&mut self, policy: &Policy) -> Result<(), PolicyConflict> {
        self.values.has_policy_users = policy.has_users();
        let (old, new) = (self.values.values.clone(), self.sources.values(policy));
        // The password file is not replicated, but saving the policy's first user switches to the server's own.
        let follows_policy =
            |&(key, name): &(Key, &str)| is_replicated(name) || key == Key::SaslPasswordFile;
        let changed = Vec::from_iter(differences(&old, &new).filter(follows_policy));
        let Err(error) = self.take(&new, &changed) else {
            return Ok(());
        };
        // The changes are invalid as a whole. The access settings depend on each other, so they are taken together or not
        // at all. Each other setting is taken if it is valid by itself.
        let (access, others): (Vec<_>, Vec<_>) = changed
            .into_iter()
            .partition(|(_, name)| is_access_setting(name));
        let concerns_access = self.take(&new, &access).is_err();
        for setting in others {
            // An invalid one keeps its value. The conflict is reported with `error`.
            let _ = self.take(&new, &[setting]);
        }
        Err(PolicyConflict {
            why: error.to_string(),
            concerns_access,
        })
    }

    /// Copies these settings from `new`, and rebuilds the configuration. If that is invalid, nothing changes.
    fn take(&mut self, new: &Values, settings: &[(Key, &str)]) -> Result<(), ConfigError> {
        if settings.is_empty() {
            return Ok(());
        }
        let mut merged = self.values.values.clone();
        for &(key, name) in settings {
            merged.copy_from(new, key, name);
        }
        let config = rebuild(&mut merged, &self.config);
        // A start or a reload reports the warnings, so they must not accumulate here.
        merged.warnings.clear();
        // `copy_from` takes only values, so the errors from reading `new` are added here. Any of them fails this call, even if it
        // is about a key outside `settings`.
        merged.problems.extend(new.problems.iter().cloned());
        (self.values.values, self.config) = valid((merged, Some(config)))?;
        Ok(())
    }

    /// Reads the member's files again. `text` is the content of [`ActiveValues::file`], if there is one.
    ///
    /// # Errors
    /// A file is unreadable or malformed.
    pub fn read_sources(&self, text: Option<&[u8]>) -> Result<MemberSources, String> {
        let sources = ConfigSources {
            text: self.text_or_initial(text),
            ..self.values.sources.clone()
        };
        let gathered = gather_with(sources, Overrides::StoredIn(&self.config.data_dir));
        // `problems` are returned only to explain why there are no member sources. Invalid values alone are no error yet, because a
        // command may still replace them. `reload` checks the result.
        let problems = gathered.values.problems;
        gathered
            .member_sources
            .ok_or_else(|| ConfigError { problems }.to_string())
    }

    /// Returns `text`, or else the text of the start. A program can pass its configuration as text, without a file.
    fn text_or_initial(&self, text: Option<&[u8]>) -> Option<Vec<u8>> {
        text.or(self.values.sources.text.as_deref())
            .map(<[u8]>::to_vec)
    }

    /// Returns the successor of this configuration, with the changes and the warnings. With `only`, no other key changes.
    ///
    /// # Errors
    /// As [`ActiveValues::reload`].
    pub fn reload(
        &self,
        text: Option<&[u8]>,
        sources: MemberSources,
        policy: &Policy,
        only: Option<&BTreeSet<String>>,
    ) -> Result<(MemberConfig, ReloadedConfig), ConfigError> {
        let overrides = overrides_to_check(&sources, policy);
        let mut values = self.values.clone();
        // `reload_keys` checks whether SASL has users. It reads the password file from the disk, which lacks any user that is not
        // saved yet, so this flag tells it about all users in force.
        values.has_policy_users = !sources.users(policy).is_empty();
        let is_selected = |name: &str| only.is_none_or(|keys| keys.contains(name));
        let text = self.text_or_initial(text);
        let mut reloaded = values.reload_keys(&self.config, text, &overrides, &is_selected)?;
        add_policy_warnings(&mut reloaded.warnings, &sources, policy);
        // The switch to or from the server's own password file is no change that the operator has made.
        reloaded.changes.retain(|change| {
            let mut paths = change.old.iter().chain(&change.new);
            !(change.key == PASSWORD_FILE_KEY && paths.any(|path| is_users_file(path)))
        });
        let next = MemberConfig {
            config: reloaded.live.clone(),
            values: reloaded.values.clone(),
            sources: Arc::new(sources),
            fallback: self.fallback.clone(),
        };
        Ok((next, reloaded))
    }

    /// The edits after which the configuration file `text` alone has the login settings in use, as Apache ZooKeeper needs it.
    ///
    /// Each is `KEY=VALUE`, or `no KEY` for a line to delete. Apache ZooKeeper reads neither the policy nor the overrides.
    pub fn missing_lines(&self, text: &[u8]) -> Vec<String> {
        let (values, configured) = (&self.values.values, self.configured(text));
        let has_provider = |text: &str| {
            configured
                .family(Key::AuthProvider)
                .iter()
                .any(|it| it.text == text)
        };
        let edits = differences(values, &configured).filter(|(_, name)| is_login_setting(name));
        let edits = edits.filter_map(|(key, name)| match values.value_named(key, name) {
            // The suffix of a provider's key is arbitrary, so the same class under another suffix suffices.
            Some(value) if key == Key::AuthProvider && has_provider(&value.text) => None,
            Some(value) => Some(format!("{name}={}", display_value(key.spec(), &value.text))),
            None => Some(format!("no {name}")),
        });
        edits.collect()
    }

    /// The value and the source of each reloadable setting that is set.
    pub fn describe_settings(&self, policy: &Policy) -> BTreeMap<String, (String, String)> {
        let reloadable = self
            .values
            .values
            .all()
            .filter(|(spec, _)| is_reloadable(spec.key));
        let described = reloadable.filter_map(|(spec, value)| {
            // This hides the server's own password file: it gives the operator's instead, or `None` if there is none.
            let value = self.sources.shown(value)?;
            let policy_value = policy
                .settings
                .get(&value.name)
                .and_then(|it| it.value.as_ref());
            let source = match &value.origin {
                // The policy's values are saved among the overrides, so the origin alone does not identify them.
                _ if policy_value == Some(&value.text) => "policy".to_owned(),
                ValueOrigin::File { path, .. } if path.ends_with(OVERRIDES_FILE) => {
                    OVERRIDES_FILE.to_owned()
                }
                ValueOrigin::File { .. } => "configuration file".to_owned(),
                other => other.to_string(),
            };
            Some((value.name, (display_value(spec, &value.text), source)))
        });
        described.collect()
    }
}

/// The text of the overrides with which a reload is checked.
///
/// The checks read the password file that the overrides name. The server's own is saved only after the checks, so while it does not
/// exist, the returned text leads to the operator's file instead.
fn overrides_to_check(sources: &MemberSources, policy: &Policy) -> Vec<u8> {
    let overrides = sources.overrides(policy);
    let names_unsaved_file = names_users_file(&overrides) && !sources.has_users_file();
    if !names_unsaved_file {
        return overrides;
    }
    // `parse_overrides` omits the server's own file. That leaves the path that a command has set, or else `None`, which
    // removes the override and uncovers the operator's line.
    let settings = parse_overrides(&overrides);
    with_override(
        &overrides,
        PASSWORD_FILE_KEY,
        settings.get(PASSWORD_FILE_KEY),
    )
}

/// Adds warnings about the operator's lines and deletions that have no effect, because a command has set another value.
///
/// `warnings` already covers overridden settings, but was made from the text of the overrides, without the users and the policy.
fn add_policy_warnings(warnings: &mut Vec<Warning>, sources: &MemberSources, policy: &Policy) {
    let users = sources.overridden_users(policy);
    warnings.extend(users.iter().map(OverriddenLine::warning));
    warnings.extend(sources.ignored_deletions(policy));
    // The server never deletes a line, so `zooid reload --unset` overrides it with the default (`is_unset`). In the overrides, that
    // looks like any other value. The warning that names the `--unset` therefore replaces the earlier ones about that key.
    for line in sources.overridden(policy).iter().filter(|it| it.is_unset) {
        warnings.retain(|it| it.key.as_ref() != Some(&line.name));
        warnings.push(line.warning());
    }
}
