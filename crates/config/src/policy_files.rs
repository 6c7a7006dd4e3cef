//! Applies the policy to the content of a member's files.
//!
//! A comment in each file, its *marker*, names the policy version that the file includes. Only later
//! entries apply to it. An edit after that version therefore stands, whereas a file that is lost,
//! outdated or regenerated catches up.

use std::collections::BTreeMap;

use zooid_proto::text::decode_lossy;

use crate::policy::{
    Policy, PolicyEntry, fingerprint, grants_access, is_access_setting, is_replicated,
};
use crate::properties;
use crate::reloadable::{override_lines, with_override};
use crate::rewrite::{natural_lines, with_setting};
use crate::values::java_trim;

const MARKER: &str = "# zooid-policy format=1 ";

/// Precedes the name of an access setting that a command has saved in `zoo.cfg`, but not in the policy. Its line would
/// otherwise look like the operator's own, and never join the policy.
const UNREPLICATED: &str = "# zooid-unreplicated format=1 ";

/// The content of the files that hold a member's settings.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ConfigTexts {
    /// `None` if the server cannot read a configuration file again.
    pub config: Option<Vec<u8>>,
    /// Empty if there is no such file.
    pub overrides: Vec<u8>,
    /// Whether changes are saved in the configuration file, or else in the overrides.
    pub is_config_writable: bool,
}

impl Policy {
    /// The version of this policy that a file includes, or 0.
    pub fn version_in(&self, text: &[u8]) -> i64 {
        let (text, prefix) = (
            decode_lossy(text),
            format!("{MARKER}id={:x} version=", self.id),
        );
        let mut lines = text.split(['\r', '\n']).map(str::trim);
        lines
            .find_map(|line| line.strip_prefix(&prefix)?.parse().ok())
            .unwrap_or(0)
    }

    fn mark(&self, text: &mut Vec<u8>) {
        let marker = format!("{MARKER}id={:x} version={}\n", self.id, self.version);
        let mut lines = natural_lines(text);
        lines.retain(|line| !line.starts_with(MARKER.as_bytes()));
        lines.insert(0, marker.as_bytes());
        *text = lines.concat();
    }

    /// Returns a password file with the changes that it has missed, if there are any.
    pub fn update_users(&self, text: &[u8]) -> Option<Vec<u8>> {
        let missed = entries_after(&self.users, self.version_in(text));
        let (first, _) = missed.first_key_value()?;
        // This also gives a new file its decoy.
        let text = zooid_sasl::users::edit(text, first, None, &[], &self.secret);
        let kept = text
            .split_inclusive('\n')
            .filter(|line| !missed.contains_key(user_of(line)));
        let added = missed.values().filter_map(|entry| entry.value.as_deref());
        let mut text = String::from_iter(kept.chain(added)).into_bytes();
        self.mark(&mut text);
        Some(text)
    }
}

impl ConfigTexts {
    /// Applies the changes that these files have missed, except to the lines that an operator has edited
    /// since the server read `previous`.
    pub fn updated(&self, policy: &Policy, previous: &ConfigTexts) -> ConfigTexts {
        let (mut texts, saved) = (self.clone(), policy.version_in(&self.overrides));
        if let Some(config) = texts.config.as_mut().filter(|_| self.is_config_writable) {
            let (version, lines) = (policy.version_in(config), self.configured());
            let (missed, before) = (
                entries_after(&policy.settings, version),
                previous.configured(),
            );
            for (&name, entry) in &missed {
                // A generated file has no marker, so only a value that was never replaced shows an edit.
                let is_edited = lines.get(name).is_some_and(|value| {
                    let has_returned = entry.value.is_none()
                        && entry.version <= saved
                        && !grants_access(name, value);
                    before.get(name) != Some(value)
                        || version == 0
                            && (has_returned || !entry.replaced.contains(&fingerprint(value)))
                });
                mark_unreplicated(config, name, false);
                if !is_edited {
                    *config = with_setting(config, name, entry.value.as_deref());
                }
            }
            if !missed.is_empty() {
                policy.mark(config);
            }
        }
        if saved < policy.version {
            let (overrides, mark) = (&mut texts.overrides, "\u{feff}".as_bytes());
            *overrides = overrides.strip_prefix(mark).unwrap_or(overrides).to_vec();
            for (name, entry) in entries_after(&policy.settings, saved) {
                let value = entry.value.as_deref().filter(|_| !self.is_config_writable);
                *overrides = with_override(overrides, name, value);
            }
            policy.mark(overrides);
        }
        texts
    }

    /// Sets or removes a setting in the file that takes changes.
    pub fn set(&mut self, name: &str, mut value: Option<&str>) {
        if let Some(config) = self.config.as_mut().filter(|_| self.is_config_writable) {
            mark_unreplicated(config, name, value.is_some() && is_access_setting(name));
            *config = with_setting(config, name, value.take());
        }
        self.overrides = with_override(&self.overrides, name, value);
    }

    /// The settings in the configuration file.
    pub fn configured(&self) -> BTreeMap<String, String> {
        settings_in(self.config.as_deref().unwrap_or_default())
    }

    /// The settings in the overrides.
    pub fn overridden(&self) -> BTreeMap<String, String> {
        settings_in(&override_lines(&self.overrides))
    }

    /// The fingerprint of the configured value that a change of `name` replaces, if it must not return.
    pub fn replaced_by(&self, name: &str, is_removal: bool) -> Option<i64> {
        let value = self.configured().remove(name)?;
        // Removing an override uncovers the value in a read-only file.
        (self.is_config_writable || !is_removal).then(|| fingerprint(&value))
    }

    /// The settings whose values under the policy are not those in the files.
    pub fn unsaved(&self, policy: &Policy) -> Vec<String> {
        let merged = |it: &ConfigTexts| {
            BTreeMap::from_iter(it.configured().into_iter().chain(it.overridden()))
        };
        let (written, effective) = (merged(self), merged(&self.updated(policy, self)));
        policy
            .settings
            .keys()
            .filter(|&name| written.get(name) != effective.get(name))
            .cloned()
            .collect()
    }

    /// The settings that this member has changed, and that it would lose with its files.
    pub fn local_changes(&self, policy: &Policy) -> BTreeMap<String, Option<String>> {
        let texts = self.updated(policy, self);
        let (overridden, mut configured) = (texts.overridden(), texts.configured());
        let config = decode_lossy(texts.config.as_deref().unwrap_or_default());
        let marked = Vec::from_iter(
            config
                .split(['\r', '\n'])
                .filter_map(|it| it.trim().strip_prefix(UNREPLICATED)),
        );
        configured.retain(|name, value| {
            let is_held = |it: &PolicyEntry| {
                it.value.is_some()
                    || is_access_setting(name)
                    || it.replaced.contains(&fingerprint(value))
            };
            self.is_config_writable
                && (marked.contains(&&**name) || policy.settings.get(name).is_some_and(is_held))
        });
        let names = overridden
            .keys()
            .chain(configured.keys())
            .chain(policy.settings.keys());
        let changes = names.filter(|name| is_replicated(name)).filter_map(|name| {
            let value = overridden.get(name).or(configured.get(name));
            let stored = policy.settings.get(name).and_then(|it| it.value.as_ref());
            (value != stored).then(|| (name.clone(), value.cloned()))
        });
        changes.collect()
    }
}

fn mark_unreplicated(config: &mut Vec<u8>, name: &str, is_marked: bool) {
    let marker = format!("{UNREPLICATED}{name}\n");
    let mut lines = natural_lines(config);
    lines.retain(|line| line.trim_ascii() != marker.trim().as_bytes());
    // A line break in the name would end the comment.
    if is_marked && !name.contains(char::is_control) {
        lines.insert(0, marker.as_bytes());
    }
    *config = lines.concat();
}

/// Whether a file includes any policy.
pub fn has_marker(text: &[u8]) -> bool {
    decode_lossy(text).contains(MARKER)
}

/// The lines of each user in a password file.
pub fn users_in(text: &[u8]) -> BTreeMap<String, String> {
    let mut users = BTreeMap::<String, String>::new();
    for line in decode_lossy(text)
        .split(['\r', '\n'])
        .filter(|it| !user_of(it).is_empty())
    {
        users
            .entry(user_of(line).to_owned())
            .or_default()
            .extend([line.trim(), "\n"]);
    }
    users
}

/// Empty for a comment and for the decoy.
fn user_of(line: &str) -> &str {
    let name = line.split_once(':').map(|it| it.0.trim());
    name.filter(|it| !it.starts_with('#')).unwrap_or_default()
}

fn entries_after(
    all: &BTreeMap<String, PolicyEntry>,
    version: i64,
) -> BTreeMap<&str, &PolicyEntry> {
    let later = all.iter().filter(|(_, entry)| entry.version > version);
    later.map(|(name, entry)| (name.as_str(), entry)).collect()
}

fn settings_in(text: &[u8]) -> BTreeMap<String, String> {
    let entries = properties::parse(text).unwrap_or_default().into_iter();
    entries
        .map(|it| {
            (
                java_trim(&it.key).to_owned(),
                java_trim(&it.value).to_owned(),
            )
        })
        .collect()
}
