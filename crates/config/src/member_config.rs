//! Computes a member's configuration under a policy, without reading a file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::config::Config;
use crate::keys::Key;
use crate::load::{ConfigSources, Overrides, gather_with};
use crate::policy::{Policy, is_login_setting, is_replicated};
use crate::policy_files::ConfigTexts;
use crate::problem::{ConfigError, ValueOrigin};
use crate::read;
use crate::reload::{ActiveValues, rebuild, valid};
use crate::reloadable::{OVERRIDES_FILE, add_overrides, is_reloadable};
use crate::values::{Values, display_value};

/// A running configuration with the sources that it was made from.
#[derive(Clone)]
pub struct MemberConfig {
    /// The configuration in effect.
    pub config: Config,
    /// Its values.
    pub values: ActiveValues,
    /// The files as the server has last loaded or saved them. Other edits wait for a reload.
    pub texts: ConfigTexts,
    /// What applies where those files are silent.
    fallback: Values,
}

impl MemberConfig {
    /// Reads the options and variables again, which may block.
    pub fn new(config: Config, values: ActiveValues, texts: ConfigTexts) -> MemberConfig {
        let text = match texts.config {
            Some(_) => Vec::new(),
            None => config.initial_text.clone().into(),
        };
        let sources = ConfigSources {
            text: Some(text),
            ..values.sources.clone()
        };
        let (mut fallback, _) = gather_with(sources, Overrides::Ignored);
        fallback.problems.clear();
        MemberConfig {
            config,
            values,
            texts,
            fallback,
        }
    }

    /// The values of a configuration file, without the overrides.
    fn configured(&self, text: Option<&[u8]>) -> Values {
        let (mut values, file) = (self.fallback.clone(), self.values.file());
        values.add_file(
            file.unwrap_or(Path::new("zoo.cfg")),
            text.unwrap_or_default(),
        );
        values
    }

    /// Gives the replicated settings their values under `policy`. After an error, none has changed.
    pub fn apply(&mut self, policy: &Policy) -> Result<(), ConfigError> {
        self.values.has_policy_users = policy.has_users();
        let texts = self.texts.updated(policy, &self.texts);
        let mut new = self.configured(texts.config.as_deref());
        add_overrides(
            &mut new,
            &self.config.data_dir.join(OVERRIDES_FILE),
            &texts.overrides,
        );
        let (old, mut merged, mut has_changed) =
            (&self.values.values, self.values.values.clone(), false);
        for (key, name) in differences(old, &new) {
            // Saving the first user can choose another password file.
            if is_replicated(name) || key == Key::SaslPasswordFile {
                merged.copy_from(&new, key, name);
                has_changed = true;
            }
        }
        if has_changed {
            let config = rebuild(&mut merged, &self.config);
            merged.warnings.clear();
            merged.problems.extend(new.problems);
            (self.values.values, self.config) = valid((merged, Some(config)))?;
        }
        Ok(())
    }

    /// The password file that applies without the overrides.
    pub fn configured_password_file(&self) -> Option<PathBuf> {
        read::path(
            &mut self.configured(self.texts.config.as_deref()),
            Key::SaslPasswordFile,
        )
    }

    /// The edits after which the configuration file `text` alone has the login settings in use.
    pub fn missing_lines(&self, text: Option<&[u8]>) -> Vec<String> {
        let (values, configured) = (&self.values.values, self.configured(text));
        let has_provider = |text: &str| {
            configured
                .family(Key::AuthProvider)
                .iter()
                .any(|it| it.text == text)
        };
        let edits = differences(values, &configured).filter(|it| is_login_setting(it.1));
        let edits = edits.filter_map(|(key, name)| match values.value_named(key, name) {
            Some(value) if key == Key::AuthProvider && has_provider(&value.text) => None,
            Some(value) => Some(format!("{name}={}", display_value(key.spec(), &value.text))),
            None => Some(format!("no {name}")),
        });
        edits.collect()
    }
}

/// The value and the source of each reloadable setting that is set. `stored` are the policy's.
pub fn describe_settings(
    values: &ActiveValues,
    stored: impl Fn(&str) -> Option<String>,
) -> BTreeMap<String, (String, String)> {
    let reloadable = values
        .values
        .all()
        .filter(|(spec, _)| is_reloadable(spec.key));
    let described = reloadable.map(|(spec, value)| {
        let source = match &value.origin {
            _ if stored(&value.name).as_ref() == Some(&value.text) => "policy".to_owned(),
            ValueOrigin::File { path, .. } if path.ends_with(OVERRIDES_FILE) => {
                OVERRIDES_FILE.to_owned()
            }
            ValueOrigin::File { .. } => "configuration file".to_owned(),
            other => other.to_string(),
        };
        (
            value.name.clone(),
            (display_value(spec, &value.text), source),
        )
    });
    described.collect()
}

fn differences<'v>(one: &'v Values, other: &'v Values) -> impl Iterator<Item = (Key, &'v str)> {
    let all = one
        .all()
        .chain(other.all())
        .map(|(spec, it)| (spec.key, it.name.as_str()));
    BTreeSet::from_iter(all)
        .into_iter()
        .filter(move |&(key, name)| {
            let [one, other] = [one, other].map(|it| it.value_named(key, name).map(|it| &it.text));
            one != other
        })
}
