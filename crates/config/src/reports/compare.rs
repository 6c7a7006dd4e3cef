//! Compares the settings of a running Apache ZooKeeper server with those that Zooid would start with.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;

use crate::keys::lookup;
use crate::keys::table::{Key, KeySpec};
use crate::keys::{SettingScope, SupportLevel, ValueType};
use crate::load::{self, ConfigSources};
use crate::parsing::flags;
use crate::parsing::values::{PropertyValue, Value, Values, display_value};
use crate::problem::ValueOrigin;
use crate::sections::auth;
use crate::sections::config::Config;
use crate::{default_differences, is_unknown_security_key};

const FILE: &str = "zoo.cfg";
const SCRIPT: &str = "java.env";

/// The settings of a running Apache ZooKeeper server. They include its passwords.
pub struct JavaSettings {
    file: Option<Vec<u8>>,
    /// Whether the properties include those that the server has set from its file.
    has_all_properties: bool,
    values: Values,
}

/// A setting in which Zooid would differ from the server that it replaces. No field contains a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SettingDifference {
    /// The key, without the prefix `zookeeper.`.
    pub key: String,
    /// What the difference affects.
    pub impact: SettingImpact,
    /// Both values, in a sentence.
    pub text: String,
    /// The name of a file, and the line to append to it. The line is a comment if it omits the value.
    pub line: Option<(&'static str, String)>,
}

/// What a [`SettingDifference`] affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum SettingImpact {
    /// Data or access.
    Critical,
    /// Data or access, unless the server's own host has another value than the compared configuration.
    Unconfirmed,
    /// Only performance or diagnostics.
    Minor,
}

impl JavaSettings {
    /// Reads the server's configuration file, if it is known, and all its system properties.
    pub fn from_properties(
        file: Option<Vec<u8>>,
        properties: BTreeMap<String, String>,
    ) -> JavaSettings {
        let properties = properties.into_iter().map(|(name, value)| PropertyValue {
            name,
            value,
            origin: ValueOrigin::NoFile,
        });
        JavaSettings {
            has_all_properties: true,
            ..JavaSettings::new(file, properties.collect())
        }
    }

    /// Reads the server's configuration file, if it is known, and the options and environment of its JVM.
    ///
    /// # Errors
    /// The options name a file that cannot be read.
    pub fn from_process(
        file: Option<Vec<u8>>,
        options: Vec<String>,
        env: &[(String, String)],
    ) -> Result<JavaSettings, String> {
        let options = flags::of_process(options, env);
        match options.errors.into_iter().next() {
            Some(error) => Err(error),
            None => Ok(JavaSettings::new(file, options.properties)),
        }
    }

    fn new(file: Option<Vec<u8>>, properties: Vec<PropertyValue>) -> JavaSettings {
        let mut values = file_values(file.as_deref());
        values.add_properties(properties);
        JavaSettings {
            has_all_properties: file.is_some(),
            file,
            values,
        }
    }

    /// Returns the lowest `jute.maxbuffer` with which Zooid accepts every request and packet that this server does.
    pub fn required_max_buffer(&self) -> i64 {
        // Java limits a packet to the sum of both settings, and Zooid to twice `jute.maxbuffer`.
        let limit = self.values.long(Key::JuteMaxBuffer);
        limit.max((limit + self.values.long(Key::JuteMaxBufferExtra) + 1) / 2)
    }

    /// Returns how Zooid would differ from this server, which has the release `version` and, in an ensemble, the
    /// server ID `id`. Zooid starts with `sources`, or else with only the server's file.
    pub fn differences(
        &self,
        version: (u32, u32, u32),
        id: Option<i64>,
        sources: Option<&ConfigSources>,
    ) -> Vec<SettingDifference> {
        let (zooid, config) = match sources {
            Some(sources) => load::gather(sources.clone()),
            None => (file_values(self.file.as_deref()), None),
        };
        // Without a `myid` in its `dataDir`, the file could be any member's.
        let is_own_file = match &config {
            Some(config) if id.is_some() => config.my_id.map(|own| Some(own) == id),
            _ => Some(true),
        };
        let all = self.values.all().chain(zooid.all());
        let mut keys: BTreeSet<_> = all
            .map(|(spec, value)| (spec.key, value.name.as_str()))
            .collect();
        keys.insert((Key::JuteMaxBuffer, Key::JuteMaxBuffer.spec().name));
        let compare =
            |(key, name): (Key, &str)| self.compare(key.spec(), name, &zooid, is_own_file);
        let mut found: Vec<_> = keys.into_iter().filter_map(compare).collect();
        found.extend(
            self.changed_defaults(version, &config.unwrap_or_else(Config::default_standalone)),
        );
        found.extend(self.unknown_security_keys(sources.map(|_| &zooid)));
        found
    }

    fn compare(
        &self,
        spec: &KeySpec,
        name: &str,
        zooid: &Values,
        is_own_file: Option<bool>,
    ) -> Option<SettingDifference> {
        let raised = match spec.key {
            Key::JuteMaxBuffer => self.raised_max_buffer(),
            _ => None,
        };
        let old = raised.as_ref().or(self.values.value_named(spec.key, name));
        let new = zooid.value_named(spec.key, name);
        let is_same = match spec.key {
            // The suffix of these keys is arbitrary, so only the sets of values matter.
            Key::AuthProvider | Key::SaslSuperUser => {
                old.is_none_or(|old| has_in_family(zooid, spec.key, old))
                    && new.is_none_or(|new| has_in_family(&self.values, spec.key, new))
            }
            _ => is_equivalent(spec, old, new),
        };
        // A reconfiguration moves a client port into the member's line, so only two values can differ.
        let is_moved = is_client_endpoint(spec.key) && old.zip(new).is_none();
        if is_same || !spec.class.has_effect() || is_membership(spec.key) || is_moved {
            return None;
        }
        let is_critical = affects_data_or_access(spec);
        let is_known = match spec.form {
            SettingScope::File | SettingScope::FileOrProperty => self.file.is_some(),
            _ if secures_metrics(spec) => self.file.is_some(),
            _ => self.has_all_properties,
        };
        if old.is_none() && (!is_critical || !is_known || may_be_added(spec.key)) {
            return None;
        }
        // Another member keeps its own file, which need not equal the compared one in every line.
        let may_vary = is_own_file != Some(true) && (!is_critical || varies_by_host(spec));
        let may_be_wrong = is_own_file.is_none() && spec.key == Key::DataDir;
        if may_vary && old.is_none_or(is_in_file) && !may_be_wrong {
            return None;
        }
        let shown = |value: Option<&Value>| match (value, spec.default) {
            (Some(value), _) => display_value(spec, &value.text),
            (None, default) if default.is_empty() || spec.differs_when_unset() => {
                "unset".to_owned()
            }
            (None, default) => default.to_owned(),
        };
        let mut text = match &raised {
            Some(_) => format!(
                "{name} must be {} to cover Java's jute.maxbuffer.extrasize",
                shown(old)
            ),
            None => format!("{name} is {} in Java", shown(old)),
        };
        let _ = match new {
            Some(new) if spec.secret() => {
                write!(text, ", but {} gives Zooid another value", new.origin)
            }
            Some(value) => write!(text, ", but {} gives Zooid {}", value.origin, shown(new)),
            None => write!(text, ", but {} in Zooid without this setting", shown(None)),
        };
        // The file takes precedence over a property.
        let prefers_file = old.into_iter().chain(new).any(is_in_file);
        Some(SettingDifference {
            key: name.to_owned(),
            impact: match is_critical {
                true if may_vary && new.is_some() => SettingImpact::Unconfirmed,
                true => SettingImpact::Critical,
                false => SettingImpact::Minor,
            },
            text,
            line: old.map(|old| line(spec, name, &old.text, prefers_file)),
        })
    }

    /// Returns [`Self::required_max_buffer`] if it exceeds the server's own `jute.maxbuffer`.
    fn raised_max_buffer(&self) -> Option<Value> {
        let required = self.required_max_buffer();
        (required > self.values.long(Key::JuteMaxBuffer)).then(|| Value {
            name: Key::JuteMaxBuffer.spec().name.to_owned(),
            text: required.to_string(),
            origin: ValueOrigin::NoFile,
        })
    }

    /// Returns the keys that neither side sets, and whose default in that release is not Zooid's.
    fn changed_defaults(
        &self,
        version: (u32, u32, u32),
        config: &Config,
    ) -> Vec<SettingDifference> {
        let changed = default_differences(version).filter_map(|default| {
            let name = short_name(default.property);
            let spec = lookup::find(name)?;
            let is_unset = self.values.value(spec.key).is_none() && !default.is_set(config);
            let is_critical = affects_data_or_access(spec);
            is_unset.then(|| SettingDifference {
                key: name.to_owned(),
                impact: match is_critical {
                    true => SettingImpact::Critical,
                    false => SettingImpact::Minor,
                },
                text: format!(
                    "{}; {} keeps the default of this Java release",
                    default.effect,
                    default.setting()
                ),
                line: is_critical.then(|| line(spec, name, default.value, false)),
            })
        });
        changed.collect()
    }

    /// Omits the keys in `validated`, which the validation of Zooid's configuration reports.
    fn unknown_security_keys(&self, validated: Option<&Values>) -> Vec<SettingDifference> {
        let is_reported =
            |name: &String| validated.is_some_and(|values| values.properties.contains_key(name));
        let names = self.values.properties.keys();
        names
            .filter(|name| is_unknown_security_key(name) && !is_reported(name))
            .map(|name| SettingDifference {
                key: short_name(name).to_owned(),
                impact: SettingImpact::Critical,
                text: format!("{} is set in Java and looks like a security setting, but Zooid does not know it", short_name(name)),
                line: None,
            })
            .collect()
    }
}

fn file_values(file: Option<&[u8]>) -> Values {
    let mut values = Values::default();
    values.add_file(Path::new(FILE), file.unwrap_or_default());
    values
}

fn short_name(property: &str) -> &str {
    property.strip_prefix("zookeeper.").unwrap_or(property)
}

fn is_in_file(value: &Value) -> bool {
    matches!(value.origin, ValueOrigin::File { .. })
}

fn has_in_family(values: &Values, key: Key, value: &Value) -> bool {
    let is_x509 = value.text.strip_prefix(auth::PACKAGE) == Some("X509AuthenticationProvider");
    is_x509 && auth::has_x509(values) || values.family(key).iter().any(|own| own.text == value.text)
}

fn is_equivalent(spec: &KeySpec, old: Option<&Value>, new: Option<&Value>) -> bool {
    fn items(list: &Value) -> BTreeSet<&str> {
        list.text.split(',').map(str::trim).collect()
    }
    let parsed = |value: Option<&Value>| {
        let own = value.and_then(|value| spec.parse(&value.text).ok());
        own.or_else(|| spec.default_value())
    };
    match (spec.kind, old, new) {
        (ValueType::Path, Some(old), Some(new)) => Path::new(&old.text) == Path::new(&new.text),
        (ValueType::List, Some(old), Some(new)) => items(old) == items(new),
        (_, Some(_), None) if spec.differs_when_unset() => false,
        _ => parsed(old) == parsed(new),
    }
}

/// A reconfiguration rewrites these keys while the server runs.
fn is_membership(key: Key) -> bool {
    use Key::*;
    matches!(key, Server | Group | Weight | PeerType | DynamicConfigFile)
}

fn is_client_endpoint(key: Key) -> bool {
    use Key::*;
    matches!(
        key,
        ClientPort | ClientPortAddress | SecureClientPort | SecureClientPortAddress
    )
}

/// Whole sections count, so that a new security key needs no entry here.
fn affects_data_or_access(spec: &KeySpec) -> bool {
    use Key::*;
    match spec.key {
        DataDir
        | DataLogDir
        | DatadirAutocreate
        | DbAutocreate
        | ForceSync
        | SnapshotTrustEmpty
        | DigestEnabled
        | CloseSessionTxn
        | SnapRetainCount
        | PurgeInterval
        | JuteMaxBuffer
        | ExtendedTypesEnabled
        | Emulate353TtlNodes
        | EnforceQuota
        | LocalSessionsEnabled
        | LocalSessionsUpgradingEnabled
        | ReadOnlyMode
        | OraclePath
        | MultiAddressEnabled
        | ReconfigEnabled
        | SkipAcl
        | ClientPortUnification
        | TickTime
        | MinSessionTimeout
        | MaxSessionTimeout
        | AuditEnable => true,
        _ if secures_metrics(spec) || is_client_endpoint(spec.key) => true,
        AdminIdleTimeout
        | AdminRateLimiterInterval
        | SslHandshakeDetectionTimeout
        | ClientCertReload
        | SslQuorumReloadCertFiles => false,
        _ => [AuthProvider, QuorumSaslEnable, SslQuorum, AdminEnableServer]
            .iter()
            .any(|key| key.spec().section == spec.section),
    }
}

/// Java reads these keys only from its file.
fn secures_metrics(spec: &KeySpec) -> bool {
    spec.key == Key::MetricsHttpsPort || spec.name.starts_with("metricsProvider.ssl.")
}

/// Keys that only Zooid has, or that its own checks advise to set for a migration.
fn may_be_added(key: Key) -> bool {
    use Key::*;
    key.spec().class == SupportLevel::Extension
        || matches!(
            key,
            SaslPrincipal
                | SslHostnameVerification
                | PurgeInterval
                | SnapRetainCount
                | FourLetterWhitelist
                | AdminServerAddress
                | AdminServerPort
                | AdminEnableServer
        )
}

fn varies_by_host(spec: &KeySpec) -> bool {
    matches!(
        spec.key,
        Key::DataDir | Key::DataLogDir | Key::OraclePath | Key::LoginConfig
    ) || spec.section == Key::AdminEnableServer.spec().section
        || is_client_endpoint(spec.key)
        || spec.name.contains("keyStore.")
        || spec.name.contains("trustStore.password")
}

/// Returns a file's name, and the line that sets a key in it.
fn line(spec: &KeySpec, name: &str, value: &str, prefers_file: bool) -> (&'static str, String) {
    // The name and the value come from the network. A shell runs the line, and splits the variable at spaces.
    let is_word = |text: &str| {
        text.chars()
            .all(|c| c.is_ascii_alphanumeric() || "_-+.,:/=@*".contains(c))
    };
    let fits_script = is_word(name) && is_word(value);
    let is_command_line = spec.form == SettingScope::CommandLine;
    let (comment, value) = match spec.secret() || is_command_line && !fits_script {
        true => ("# ", "<value>"),
        false => ("", value),
    };
    let property = match spec.form {
        SettingScope::CommandLine => spec.name.to_owned(),
        form if form == SettingScope::File || prefers_file || !fits_script => {
            return (
                FILE,
                format!("{comment}{}={}", escape(name, "=: "), escape(value, "")),
            );
        }
        _ => format!("zookeeper.{name}"),
    };
    (
        SCRIPT,
        format!("{comment}SERVER_JVMFLAGS=\"$SERVER_JVMFLAGS -D{property}={value}\""),
    )
}

/// Escapes text for a properties file.
fn escape(text: &str, separators: &str) -> String {
    let escaped = text
        .encode_utf16()
        .map(|unit| match u8::try_from(unit).map(char::from) {
            Ok(c) if c == '\\' || separators.contains(c) => format!("\\{c}"),
            Ok(c @ ' '..='~') => c.to_string(),
            _ => format!("\\u{unit:04x}"),
        });
    escaped.collect()
}

#[cfg(test)]
mod tests {
    use super::SettingImpact::*;
    use super::*;
    use crate::keys::table::KEYS;

    const BASE: &str = "dataDir=/var/lib/zk-not-here\nclientPort=2181\n";
    /// A release whose defaults are all Zooid's.
    const RELEASE: (u32, u32, u32) = (3, 5, 10);

    fn java(lines: &str, properties: &[&str]) -> JavaSettings {
        let options = properties.iter().map(|one| format!("-D{one}")).collect();
        JavaSettings::from_process(Some(format!("{BASE}{lines}").into()), options, &[]).unwrap()
    }

    fn zooid(lines: &str, flags: &str) -> ConfigSources {
        ConfigSources {
            text: Some(format!("{BASE}{lines}").into()),
            env: vec![("SERVER_JVMFLAGS".to_owned(), flags.to_owned())],
            ..ConfigSources::default()
        }
    }

    fn impacts(java: &JavaSettings, id: Option<i64>, zooid: &ConfigSources) -> Vec<SettingImpact> {
        let found = java.differences(RELEASE, id, Some(zooid));
        found.iter().map(|one| one.impact).collect()
    }

    /// Requires differences, and that their lines remove them all.
    fn assert_lines_suffice(java: &JavaSettings) {
        let found = java.differences(RELEASE, None, Some(&zooid("", "")));
        assert_ne!(found, []);
        let (mut lines, mut flags) = (String::new(), String::new());
        for difference in found {
            match difference.line.unwrap() {
                (FILE, line) => lines += &format!("{line}\n"),
                (_, line) => flags += line[line.find(" -D").unwrap()..].trim_end_matches('"'),
            }
        }
        assert_eq!(
            java.differences(RELEASE, None, Some(&zooid(&lines, &flags))),
            []
        );
    }

    #[test]
    fn losing_tls_for_metrics_is_critical() {
        let java = java("metricsProvider.httpsPort=7001", &[]);
        assert_eq!(impacts(&java, None, &zooid("", "")), [Critical]);
    }

    #[test]
    fn the_lines_reproduce_every_property() {
        for value in ["7", "true", "no"] {
            let public = KEYS.iter().filter(|spec| !spec.secret());
            let names = public.flat_map(KeySpec::properties);
            let properties = names.map(|name| (name.replace('*', "1"), value.to_owned()));
            assert_lines_suffice(&JavaSettings::from_properties(
                Some(BASE.into()),
                properties.collect(),
            ));
        }
        for property in [
            "zookeeper.X509AuthenticationProvider.superUser=CN=Jörg\\, \"$(x)\"\nskipACL=yes",
            "zookeeper.jute.maxbuffer.extrasize=9000000",
            "zookeeper.snapCount=100000",
        ] {
            assert_lines_suffice(&java("", &[property]));
        }
    }

    #[test]
    fn the_defaults_of_a_newer_release_are_named() {
        let found = |flags| java("", &[]).differences((3, 10, 0), None, Some(&zooid("", flags)));
        let admin = &found("")[0];
        let option = "-Dzookeeper.admin.enableServer=false";
        assert!(admin.impact == Critical && admin.line.as_ref().unwrap().1.contains(option));
        let rest = found(option);
        assert!(rest.iter().all(|one| one.impact == Minor));
        assert!(rest[0].text.contains("maxNeverUsedIntervalMs=300000"));
    }

    #[test]
    fn secrets_and_shell_syntax_are_not_printed() {
        let java = java(
            "ssl.keyStore.password=hunter2\nssl.vendor.trustStore.pin=hunter2",
            &[
                "zookeeper.DigestAuthenticationProvider.superDigest=super:hunter2",
                "java.security.auth.login.config=$(x)",
            ],
        );
        let found = java.differences(
            RELEASE,
            None,
            Some(&zooid("ssl.keyStore.password=hunter3", "")),
        );
        assert_eq!(
            Vec::from_iter(found.iter().map(|one| one.impact)),
            [Critical; 4]
        );
        assert!(!format!("{found:?}").contains("hunter"), "{found:?}");
        for (_, line) in found.into_iter().filter_map(|one| one.line) {
            assert!(
                line.starts_with("# ") && line.contains("=<value>"),
                "{line}"
            );
        }
    }

    #[test]
    fn another_spelling_is_no_difference() {
        let class = |name| format!("{}{name}AuthenticationProvider", auth::PACKAGE);
        let x509 = format!("zookeeper.authProvider.x509={}", class("X509"));
        let java = java(
            &format!("secureClientPort=1\nauthProvider.1={}", class("SASL")),
            &[
                "jute.maxbuffer=0xa00000",
                "zookeeper.4lw.commands.whitelist=conf, mntr",
                "zookeeper.skipACL=no",
                &x509,
            ],
        );
        let lines = format!(
            "secureClientPort=1\nauthProvider.a={}\n4lw.commands.whitelist=mntr,conf",
            class("SASL")
        );
        assert_eq!(
            impacts(&java, None, &zooid(&lines, "-Djute.maxbuffer=10485760")),
            []
        );
    }

    #[test]
    fn a_setting_that_only_zooid_gets_can_be_critical() {
        let added = |lines| impacts(&java("", &[]), None, &zooid(lines, ""));
        assert_eq!(added("skipACL=yes"), [Critical]);
        assert_eq!(added("dataLogDir=/elsewhere"), [Critical]);
        assert_eq!(added("tickTime=200"), [Critical]);
        assert_eq!(added("clientPort=2199"), [Critical]);
        assert_eq!(
            added("api.access=none\nssl.quorum.commonNames=true\nsnapCount=5"),
            []
        );
    }

    #[test]
    fn without_the_file_only_properties_are_compared() {
        let java = JavaSettings::from_properties(None, BTreeMap::new());
        assert_eq!(impacts(&java, None, &zooid("reconfigEnabled=true", "")), []);
        assert_eq!(impacts(&java, None, &zooid("skipACL=yes", "")), [Critical]);
    }

    #[test]
    fn another_member_may_have_its_own_key_store() {
        let first = zooid("ssl.keyStore.location=/1.jks", "");
        let in_file = java("ssl.keyStore.location=/2.jks", &[]);
        assert_eq!(impacts(&in_file, Some(2), &first), []);
        assert_eq!(impacts(&in_file, None, &first), [Critical]);
        let without_myid = zooid("dataDir=/elsewhere", "");
        assert_eq!(
            impacts(&java("", &[]), Some(2), &without_myid),
            [Unconfirmed]
        );
        let in_option = java("", &["zookeeper.ssl.keyStore.location=/2.jks"]);
        assert_eq!(impacts(&in_option, Some(2), &first), [Unconfirmed]);
        assert_eq!(impacts(&in_option, Some(2), &zooid("", "")), [Critical]);
        assert_eq!(
            impacts(&java("sslQuorum=true", &[]), Some(2), &first),
            [Critical]
        );
    }
}
