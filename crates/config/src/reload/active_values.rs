//! Computes the configuration that a running server has after a reload.
//!
//! *Values* are the texts of the settings with their origins, from which a `Config` is built. A *reloadable* key can change
//! without a restart. A *key family*, such as `authProvider.*`, is one `Key` with several names.
//!
//! The *sources* are the configuration file, options and environment variables. To *gather* is to read them into values and a `Config`.
//! The *member sources* are the reloadable settings and the users, from the operator's files and those that the server saves.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use crate::keys::lookup;
use crate::keys::secrets;
use crate::keys::table::Key;
use crate::load::{ConfigSources, LoadedConfig, Overrides, gather_stored, gather_with};
use crate::overrides::member_sources::MemberSources;
use crate::overrides::misspelling::reject_misspelt;
use crate::overrides::reloadable::is_reloadable;
use crate::parsing::values::{Values, display_value};
use crate::problem::{ConfigError, ValueOrigin, Warning, WarningSeverity};
use crate::sections::admin::AdminConfig;
use crate::sections::audit::MessagesConfig;
use crate::sections::config::{Config, four_letter_words};
use crate::sections::ensemble::IMPLIED_BY_MEMBERSHIP;
use crate::sections::read::positive;
use crate::sections::sasl::{self, SaslConfig};
use crate::sections::settings::{Settings, check_session_timeouts};
use crate::sections::zooid_keys;

/// The sources of a running server, and the values that it uses.
#[derive(Clone)]
pub struct ActiveValues {
    pub(crate) sources: ConfigSources,
    pub(crate) values: Values,
    /// The files as they were at the start.
    pub(crate) member_sources: Arc<MemberSources>,
    /// Whether the policy has users, which the password file may not have yet.
    pub(crate) has_policy_users: bool,
}

/// A setting whose configured value differs from the one in use. Secrets are hidden.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SettingChange {
    /// The key.
    pub key: String,
    /// The value in use, if the key is set.
    pub old: Option<String>,
    /// The configured value, if the key is set.
    pub new: Option<String>,
    /// Whether a reload keeps the old value.
    pub needs_restart: bool,
}

/// A validated reload.
#[non_exhaustive]
pub struct ReloadedConfig {
    /// The running configuration, with the new values of reloadable keys.
    pub live: Config,
    /// The values of `live`, from which the next reload starts.
    pub values: ActiveValues,
    /// The configuration after the next restart.
    pub stored: Config,
    /// The differences.
    pub changes: Vec<SettingChange>,
    /// The warnings about the sources.
    pub warnings: Vec<Warning>,
}

impl ActiveValues {
    /// Like [`Config::load`], for a server that can reload.
    ///
    /// # Errors
    /// As [`Config::load`].
    pub fn load(sources: ConfigSources) -> Result<(LoadedConfig, ActiveValues), ConfigError> {
        let gathered = gather_stored(sources.clone());
        let (mut values, config) = valid((gathered.values, gathered.config))?;
        // The password file is read twice: for the member sources, and to validate the configuration. `valid` has passed, so the
        // second read succeeded. If the member sources are missing, the first one failed, so the file has changed in between.
        let member_sources = gathered.member_sources.map(Arc::new).ok_or_else(|| {
            values.problem_key(Key::SaslPasswordFile, "the file changed while it was read");
            ConfigError {
                problems: values.problems.clone(),
            }
        })?;
        let warnings = values.warnings.clone();
        Ok((
            LoadedConfig { config, warnings },
            ActiveValues {
                sources,
                values,
                member_sources,
                has_policy_users: false,
            },
        ))
    }

    /// Returns the configuration file, unless there is none or a container's variables replace it.
    pub fn file(&self) -> Option<&Path> {
        let variables = self.sources.variables.as_ref();
        let is_replaced = variables.is_some_and(|it| !it.text().is_empty());
        if is_replaced {
            None
        } else {
            self.sources.file.as_deref()
        }
    }

    /// Returns the reloadable settings that members should agree on. It omits those with their default value, so that a member
    /// that spells out a default equals one that does not set the key.
    pub fn shared_settings(&self) -> BTreeMap<String, String> {
        // A path and a memory limit depend on the host, and the suffix of a provider's key is arbitrary.
        let may_differ = |key| {
            matches!(
                key,
                Key::SaslPasswordFile | Key::AuthProvider | Key::MaxTreeBytes
            )
        };
        (self.values.all())
            .filter(|(spec, _)| is_reloadable(spec.key) && !may_differ(spec.key))
            .filter(|(spec, value)| spec.parse(&value.text).ok() != spec.default_value())
            .map(|(spec, value)| (value.name.clone(), display_value(spec, &value.text)))
            .collect()
    }

    /// Computes the successor of `running` from the content of [`ActiveValues::file`] and of
    /// [`OVERRIDES_FILE`](crate::OVERRIDES_FILE).
    ///
    /// # Errors
    /// The configuration is invalid, either as a whole or without the values that need a restart.
    pub fn reload(
        &self,
        running: &Config,
        text: Option<Vec<u8>>,
        overrides: &[u8],
    ) -> Result<ReloadedConfig, ConfigError> {
        self.reload_keys(running, text, overrides, &|_| true)
    }

    /// Like [`ActiveValues::reload`], for the keys that `is_selected` accepts.
    pub(crate) fn reload_keys(
        &self,
        running: &Config,
        text: Option<Vec<u8>>,
        overrides: &[u8],
        is_selected: &dyn Fn(&str) -> bool,
    ) -> Result<ReloadedConfig, ConfigError> {
        let sources = ConfigSources {
            text,
            ..self.sources.clone()
        };
        let gathered = gather_with(sources, Overrides::Text(overrides));
        let (new, stored) = valid((gathered.values, gathered.config))?;
        // The values in use take only the changes that need no restart.
        let (mut merged, mut changes) = (self.values.clone(), Vec::new());
        for (key, name) in differences(&self.values, &new) {
            // Zooid accepts some keys of Apache ZooKeeper without using them, so a change of those is not reported.
            let has_effect = key.spec().class.has_effect();
            // These values change with the membership, through `reconfig`. A reload neither takes them nor asks for a restart.
            let is_from_membership = is_implied(&self.values, key, name)
                || is_implied(&new, key, name)
                || follows_membership(key, &stored);
            if !has_effect || !is_selected(name) || is_from_membership {
                continue;
            }
            // A reload can switch `reconfigEnabled` on. Switching it off needs a restart, because a reconfiguration may be in progress.
            let disables_reconfig =
                key == Key::ReconfigEnabled && running.settings.reconfig && !new.bool(key);
            let needs_restart = !is_reloadable(key) || disables_reconfig;
            if !needs_restart {
                merged.copy_from(&new, key, name);
                // A start takes a value such as `ture` for the default. A reload refuses it, but only in a line that has changed.
                reject_misspelt(&mut merged, key);
            }
            let shown = |values: &Values| {
                Some(display_value(
                    key.spec(),
                    &values.value_named(key, name)?.text,
                ))
            };
            changes.push(SettingChange {
                key: name.to_owned(),
                old: shown(&self.values),
                new: shown(&new),
                needs_restart,
            });
        }
        // The mixture of old and new values must be valid too. Its warnings would repeat those of `new`.
        let live = rebuild(&mut merged, running);
        sasl::check(
            &mut merged,
            &live.sasl,
            &live.settings,
            self.has_policy_users,
        );
        merged.warnings.clear();
        let (values, live) = valid((merged, Some(live)))?;
        let mut warnings = new.warnings;
        // Severities rise from `Note` over `Warning` to `Danger`, so this drops only the notes.
        warnings.retain(|warning| warning.level > WarningSeverity::Note);
        // `new` was checked without the policy's users, so its warning that SASL has no users is wrong.
        if self.has_policy_users {
            warnings.retain(|it| Some(it) != new.no_users_warning.as_ref());
        }
        let sources = self.sources.clone();
        Ok(ReloadedConfig {
            live,
            values: ActiveValues {
                sources,
                values,
                member_sources: self.member_sources.clone(),
                has_policy_users: self.has_policy_users,
            },
            stored,
            changes,
            warnings,
        })
    }
}

/// Checks that a running server can change a key.
///
/// # Errors
/// The key is unknown, or needs a restart.
pub fn check_reloadable(key: &str) -> Result<(), String> {
    // The suffix of a key family is written to a file unescaped, so a key with any other character counts as unknown.
    let is_plain = key
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    let spec = if is_plain { lookup::find(key) } else { None };
    match spec {
        Some(spec) if is_reloadable(spec.key) => Ok(()),
        Some(spec) if spec.form == crate::keys::SettingScope::CommandLine => Err(format!(
            "{key} cannot change at run time, and zoo.cfg cannot set it: on each member, add -D{key}=VALUE to \
             SERVER_JVMFLAGS in the java.env beside zoo.cfg, and restart them one at a time"
        )),
        Some(_) => Err(format!(
            "{key} cannot change at run time: set it in each member's zoo.cfg, and restart them one at a time"
        )),
        None => Err(match lookup::nearest(key) {
            Some(nearest) => format!("unknown setting {key:?}: did you mean {nearest}?"),
            None => format!("unknown setting {key:?}"),
        }),
    }
}

/// Returns the values with their configuration, or all their errors.
pub(crate) fn valid(
    (values, config): (Values, Option<Config>),
) -> Result<(Values, Config), ConfigError> {
    match config {
        Some(config) if values.problems.is_empty() => Ok((values, config)),
        _ => Err(ConfigError {
            problems: values.problems,
        }),
    }
}

/// Each key, with the name of its line, whose text differs between the two or that only one of them sets.
pub(crate) fn differences<'v>(
    one: &'v Values,
    other: &'v Values,
) -> impl Iterator<Item = (Key, &'v str)> {
    let all = one.all().chain(other.all());
    let names = BTreeSet::from_iter(all.map(|(spec, value)| (spec.key, value.name.as_str())));
    names.into_iter().filter(move |&(key, name)| {
        let text_in = |values: &'v Values| values.value_named(key, name).map(|it| &it.text);
        text_in(one) != text_in(other)
    })
}

/// Whether the server has derived a value from the stored membership, so that no operator has set it.
fn is_implied(values: &Values, key: Key, name: &str) -> bool {
    let value = values.value_named(key, name);
    value.is_some_and(|it| it.origin == ValueOrigin::Option(IMPLIED_BY_MEMBERSHIP))
}

/// Whether `key` is part of the dynamic membership in `stored`, the configuration in the files.
///
/// A reconfiguration rewrites such a key and applies it at once, so a difference from the values of the start is no pending change.
fn follows_membership(key: Key, stored: &Config) -> bool {
    let own = stored.my_id.zip(stored.membership.as_ref());
    let own = own.and_then(|(id, membership)| membership.members.get(&id));
    let is_membership_key = match key {
        Key::Server | Key::Group | Key::Weight | Key::PeerType | Key::DynamicConfigFile => true,
        // A client address is part of the membership only if this member's `server.N` entry has it.
        Key::ClientPort | Key::ClientPortAddress => {
            own.is_some_and(|it| it.plaintext_client().is_some())
        }
        Key::SecureClientPort | Key::SecureClientPortAddress => {
            own.is_some_and(|it| it.secure_client().is_some())
        }
        _ => false,
    };
    // Without these two, the membership is static, and a change of it needs a restart.
    is_membership_key && stored.settings.reconfig && stored.dynamic_config_file.is_some()
}

/// Reads again the parts of the configuration that depend on reloadable keys. Errors are recorded in `v`.
pub(crate) fn rebuild(v: &mut Values, running: &Config) -> Config {
    let mut clients_tls = running.clients_tls.clone();
    if let Some(tls) = &mut clients_tls {
        tls.handshake_limit = positive(v.int(Key::NettyHandshakeLimit));
    }
    // Only the reloadable fields of `new` and `admin` are used. All others come from `running`: a program that embeds the server may
    // have assigned them in code, so `v` may not have their values.
    let (new, admin) = (
        Settings::read(v, running.ensemble.as_ref()),
        AdminConfig::read(v),
    );
    let config = Config {
        clients_tls,
        properties: secrets::hide_values(&v.properties),
        max_client_cnxns: v.int(Key::MaxClientCnxns),
        max_cnxns: positive(v.int(Key::MaxCnxns)),
        max_identities: zooid_keys::max_identities(v),
        max_tree_bytes: zooid_keys::max_tree_bytes(v),
        is_session_bytes_set: v.value(Key::WaitingBytesSession).is_some(),
        administrators: zooid_keys::administrators(v),
        secret_passwords: zooid_keys::secret_passwords(v),
        leader_priority: zooid_keys::leader_priority(v),
        settings: Settings {
            min_session_timeout_ms: new.min_session_timeout_ms,
            max_session_timeout_ms: new.max_session_timeout_ms,
            super_digest: new.super_digest,
            digest_auth: new.digest_auth,
            auth: new.auth,
            enforced_schemes: new.enforced_schemes,
            enforce_quota: new.enforce_quota,
            reconfig: new.reconfig,
            outstanding_limit: new.outstanding_limit,
            multi_read_max_ops: new.multi_read_max_ops,
            multi_read_max_bytes: new.multi_read_max_bytes,
            throttled_op_wait_ms: new.throttled_op_wait_ms,
            slow_request_ms: new.slow_request_ms,
            client_limits: new.client_limits,
            connection_throttle: new.connection_throttle,
            ..running.settings.clone()
        },
        sasl: SaslConfig::read(v),
        four_letter_words: four_letter_words(v),
        admin: AdminConfig {
            api: admin.api,
            api_is_set: admin.api_is_set,
            ..running.admin.clone()
        },
        messages: MessagesConfig::read(v),
        ..running.clone()
    };
    check_session_timeouts(v, &config.settings);
    config
}
