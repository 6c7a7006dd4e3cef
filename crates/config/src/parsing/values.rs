//! Merges all sources by precedence, and tracks each key's value, origin and diagnostics.

use crate::keys::lookup;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::keys::registry::{ParseFailurePolicy, ParsedValue};
use crate::keys::security_keys::{REQUIREMENTS, describe_unknown, means_off, requirement_named};
use crate::keys::table::{KEYS, Key, KeySpec};
use crate::keys::{SettingScope, SupportLevel, ValueType};
use crate::parsing::jvm::SystemProperties;
use crate::problem::{Problem, PropertySource, ValueOrigin, Warning, WarningSeverity};
use crate::syntax::input::{as_utf8, encoding_problem, hint, is_plausible_host, strip_bom};
use zooid_proto::properties::{self, Entry};

/// A value with its origin.
#[derive(Debug, Clone)]
pub(crate) struct Value {
    /// The name as written, which distinguishes the keys of a family.
    pub(crate) name: String,
    pub(crate) text: String,
    pub(crate) origin: ValueOrigin,
}

/// The values of all keys, and the errors and warnings found so far.
#[derive(Debug, Clone, Default)]
pub(crate) struct Values {
    values: BTreeMap<Key, Vec<Value>>,
    /// What `System.getProperties` would hold of ZooKeeper in a Java server.
    pub(crate) properties: BTreeMap<String, String>,
    /// The properties that are not ZooKeeper's. A JAAS file can refer to them.
    foreign: BTreeMap<String, String>,
    /// The data directory, once it is known.
    pub(crate) data_dir: PathBuf,
    pub(crate) warnings: Vec<Warning>,
    pub(crate) problems: Vec<Problem>,
    /// A key that Java would not recognise. It is reported as a likely cause if there are other
    /// errors.
    pub(crate) lost: Option<Problem>,
    /// The values of unknown names that differ only in case from a key that requires a login or TLS.
    miscased: Vec<(Key, Value)>,
    /// The one among `warnings` that says that SASL has no users. A reload drops it if the policy has some.
    pub(crate) no_users_warning: Option<Warning>,
    /// [`ConfigSources::is_afar`](crate::Sources::is_afar).
    pub(crate) is_remote: bool,
    /// [`ConfigSources::my_id`](crate::Sources::my_id).
    pub(crate) my_id: Option<i64>,
    /// [`ImageConfig::owners`](crate::container::FromVariables::owners).
    pub(crate) owners: Vec<String>,
    /// [`ConfigSources::joins`](crate::Sources::joins).
    pub(crate) joins: Option<zooid_proto::members::Member>,
    /// The keys that were read, so that a test can check that every honoured key is used.
    #[cfg(test)]
    pub(crate) read: std::cell::RefCell<std::collections::BTreeSet<Key>>,
}

impl Values {
    /// Adds a configuration file. Call this before adding properties, which have lower precedence.
    pub(crate) fn add_file(&mut self, path: &Path, bytes: &[u8]) {
        for Entry { key, value, line } in self.entries(path, bytes) {
            let origin = ValueOrigin::File {
                path: path.to_owned(),
                line,
            };
            self.add_file_entry(key, value, origin);
        }
    }

    /// Parses a properties file and trims keys and values. The last entry for a key wins.
    pub(crate) fn entries(&mut self, path: &Path, bytes: &[u8]) -> Vec<Entry> {
        let place = |line| ValueOrigin::File {
            path: path.to_owned(),
            line,
        };
        if let Some(text) = encoding_problem(bytes) {
            self.problem(Some(&place(0)), text);
            return Vec::new();
        }
        let entries = match properties::parse(bytes) {
            Ok(entries) => entries,
            Err(malformed) => {
                for escape in malformed {
                    let text = "\\u must be followed by four hexadecimal digits (a backslash is \
                                written \\\\)";
                    self.problem(Some(&place(escape.line)), text);
                }
                return Vec::new();
            }
        };
        let mut last: Vec<Entry> = Vec::new();
        let mut index: BTreeMap<String, usize> = BTreeMap::new();
        for entry in entries {
            let entry = Entry {
                key: java_trim(&entry.key).to_owned(),
                value: java_trim(&entry.value).to_owned(),
                ..entry
            };
            match index.get(&entry.key) {
                Some(&at) => {
                    let text = format!("replaces the value of line {}", last[at].line);
                    self.warn(
                        WarningSeverity::Warning,
                        Some(&place(entry.line)),
                        Some(&entry.key),
                        text,
                    );
                    last[at] = entry;
                }
                None => {
                    index.insert(entry.key.clone(), last.len());
                    last.push(entry);
                }
            }
        }
        last
    }

    pub(crate) fn add_file_entry(&mut self, key: String, value: String, origin: ValueOrigin) {
        // Java recognises members by the key's prefix alone.
        let found = if key.starts_with("server.") {
            Some(Key::Server.spec())
        } else {
            lookup::find(&key)
        };
        let Some(spec) = found else {
            self.note_miscased(&key, &value, &origin);
            // Java passes all `metricsProvider.*` keys to the provider instead.
            if !key.starts_with("metricsProvider.") {
                self.properties.insert(format!("zookeeper.{key}"), value);
            }
            if let Some(meant) = strip_bom(&key) {
                return self.report_bom_key(meant, origin);
            }
            let nearest = lookup::nearest(&key);
            let (level, text) = describe_unknown(&key, nearest.as_deref());
            self.warn(level, Some(&origin), Some(&key), text.clone());
            if nearest.as_deref() == Some(Key::DataDir.spec().name) {
                self.lost = Some(Problem {
                    origin: Some(origin),
                    setting: None,
                    text: format!("{key}: {text}"),
                    exit_code: 2,
                });
            }
            return;
        };
        match spec.form {
            // Java turns these keys into properties before it recognises them as members.
            SettingScope::File if matches!(spec.key, Key::Server | Key::Group | Key::Weight) => {
                self.properties
                    .insert(format!("zookeeper.{key}"), value.clone());
            }
            SettingScope::File | SettingScope::FileOrProperty => {}
            SettingScope::Property | SettingScope::PropertyOrBare => {
                self.properties
                    .insert(format!("zookeeper.{key}"), value.clone());
            }
            SettingScope::CommandLine => {
                self.properties.insert(format!("zookeeper.{key}"), value);
                let text = format!(
                    "has no effect in a file, as in Apache ZooKeeper; set -D{key}=… on the command line or in JVMFLAGS"
                );
                return self.warn(WarningSeverity::Warning, Some(&origin), Some(&key), text);
            }
        }
        self.set(
            spec.key,
            Value {
                name: key,
                text: value,
                origin,
            },
        );
    }

    /// Reports a first key preceded by a byte order mark, which Java treats as part of the key.
    fn report_bom_key(&mut self, meant: &str, origin: ValueOrigin) {
        let mark = "the file begins with a byte order mark";
        if meant.is_empty() || meant.starts_with(['#', '!']) {
            let text = format!("{mark}, which is harmless because no key follows it");
            return self.warn(WarningSeverity::Note, Some(&origin), None, text);
        }
        let text = format!(
            "has no effect, as in Apache ZooKeeper: {mark}, which belongs to this key; save it without the mark"
        );
        self.warn(
            WarningSeverity::Danger,
            Some(&origin),
            Some(meant),
            text.clone(),
        );
        self.lost = Some(Problem {
            origin: Some(origin),
            setting: None,
            text: format!("{meant}: {text}"),
            exit_code: 2,
        });
    }

    /// Adds system properties, given in ascending precedence.
    pub(crate) fn add_properties(&mut self, properties: Vec<PropertyValue>) {
        let mut last: BTreeMap<String, PropertyValue> = BTreeMap::new();
        for flag in properties {
            // Java may have been started by the script that reads the overridden variable.
            if let Some(weaker) = last.get(&flag.name)
                && matches!(weaker.origin, ValueOrigin::Variable(_))
                && weaker.origin != flag.origin
                && weaker.value != flag.value
            {
                let text = format!("has no effect: {} takes precedence", flag.origin);
                self.warn_property(WarningSeverity::Warning, &flag.name, &weaker.origin, text);
            }
            last.insert(flag.name.clone(), flag);
        }
        // Add prefixed names first, because they take precedence for `PropertyOrBare` keys.
        let (prefixed, bare): (Vec<_>, Vec<_>) = last
            .into_values()
            .partition(|property| property.name.starts_with("zookeeper."));
        for property in prefixed.into_iter().chain(bare) {
            self.add_property(property);
        }
    }

    /// Returns all system properties, with their real values.
    pub(crate) fn system_properties(&self) -> SystemProperties {
        let mut all = self.foreign.clone();
        all.extend(self.properties.clone());
        SystemProperties(all)
    }

    /// Returns the properties that neither ZooKeeper nor a `${name}` in `referrer` uses, as `-Dname`.
    pub(crate) fn unused_properties(&self, referrer: &str) -> Vec<String> {
        let names = self.foreign.keys();
        let unused = names.filter(|name| !referrer.contains(&format!("${{{name}}}")));
        unused.map(|name| format!("-D{name}")).collect()
    }

    fn warn_property(
        &mut self,
        level: WarningSeverity,
        name: &str,
        origin: &ValueOrigin,
        text: String,
    ) {
        // `ValueOrigin::Property` prints the name itself.
        let key = matches!(origin, ValueOrigin::Variable(_)).then(|| format!("-D{name}"));
        self.warn(level, Some(origin), key.as_deref(), text);
    }

    fn add_property(&mut self, property: PropertyValue) {
        let PropertyValue {
            name,
            value,
            origin,
        } = property;
        let is_command_line =
            matches!(origin, ValueOrigin::Property { by, .. } if by == PropertySource::CommandLine);
        let short = name.strip_prefix("zookeeper.");
        let whole = lookup::find(&name).filter(|spec| spec.name == name);
        let found = whole.or_else(|| lookup::find(short.unwrap_or(&name)));
        let usable = found.is_some_and(|spec| match spec.form {
            SettingScope::File => false,
            SettingScope::FileOrProperty | SettingScope::Property => short.is_some(),
            SettingScope::PropertyOrBare => true,
            SettingScope::CommandLine => spec.name == name,
        });
        let text = match found {
            Some(spec) if usable => {
                self.properties
                    .entry(name.clone())
                    .or_insert_with(|| value.clone());
                return self.add_known_property(spec, &name, value, origin);
            }
            Some(spec) if spec.form == SettingScope::File => {
                "has no effect as a system property, as in Apache ZooKeeper; write it into the \
                 configuration file"
                    .to_owned()
            }
            Some(spec) if short.is_some() || is_command_line => {
                format!(
                    "has no effect, as in Apache ZooKeeper; use -D{}=…",
                    spec.properties()[0]
                )
            }
            Some(spec) => format!("has no effect; use -D{}=… instead", spec.properties()[0]),
            None if short.is_some() || is_command_line => {
                self.note_miscased(short.unwrap_or(&name), &value, &origin);
                let nearest = lookup::nearest(short.unwrap_or(&name));
                let nearest = nearest.map(|near| property_name(&near));
                let (level, text) = describe_unknown(&name, nearest.as_deref());
                self.warn_property(level, &name, &origin, text);
                self.properties.entry(name).or_insert(value);
                return;
            }
            None => {
                self.foreign.insert(name, value);
                return;
            }
        };
        self.warn_property(WarningSeverity::Warning, &name, &origin, text);
        self.properties.entry(name).or_insert(value);
    }

    fn add_known_property(
        &mut self,
        spec: &KeySpec,
        property: &str,
        value: String,
        origin: ValueOrigin,
    ) {
        let name = property.strip_prefix("zookeeper.").unwrap_or(property);
        let Some(stronger) = self.value_named(spec.key, name) else {
            return self.set(
                spec.key,
                Value {
                    name: name.to_owned(),
                    text: value,
                    origin,
                },
            );
        };
        if stronger.text != value {
            let text = format!("has no effect: {} takes precedence", stronger.origin);
            self.warn_property(WarningSeverity::Warning, property, &origin, text);
        }
    }

    /// Sets a key from a command line option, which overrides all other sources.
    pub(crate) fn add_option(&mut self, key: Key, text: String, option: &'static str) {
        let name = key.spec().name.to_owned();
        self.set(
            key,
            Value {
                name,
                text,
                origin: ValueOrigin::Option(option),
            },
        );
    }

    /// Sets a default for running without a file, unless the key is already set.
    pub(crate) fn add_default(&mut self, key: Key, text: &str) {
        if self.value(key).is_none() {
            let name = key.spec().name.to_owned();
            self.set(
                key,
                Value {
                    name,
                    text: text.to_owned(),
                    origin: ValueOrigin::NoFile,
                },
            );
        }
    }

    /// Validates all values against the key table, and reports invalid and ineffective ones.
    pub(crate) fn validate(&mut self) {
        for spec in KEYS {
            for value in self.values.get(&spec.key).cloned().unwrap_or_default() {
                self.validate_value(spec, &value);
                self.warn_if_password_exposed(spec, &value);
            }
        }
        self.reject_miscased();
    }

    fn note_miscased(&mut self, name: &str, text: &str, origin: &ValueOrigin) {
        let requirement =
            requirement_named(strip_bom(name).unwrap_or(name)).filter(|_| !means_off(text));
        // Without such a line, data is elsewhere or a port is open to all. A missing `dataDir` has its own error.
        let hidden_location = strip_bom(name).and_then(lookup::find).filter(|spec| {
            let is_location = matches!(spec.kind, ValueType::Path | ValueType::Host);
            is_location && spec.key != Key::DataDir
                || matches!(spec.key, Key::BackupPlace | Key::Server)
        });
        if let Some(key) = requirement.or(hidden_location.map(|spec| spec.key)) {
            let (name, text, origin) = (name.to_owned(), text.to_owned(), origin.clone());
            self.miscased.push((key, Value { name, text, origin }));
        }
    }

    /// Reports each key in the wrong case, or after a byte order mark, as an error, unless the right key has the same value.
    fn reject_miscased(&mut self) {
        for (key, value) in std::mem::take(&mut self.miscased) {
            if !(self.text(key)).is_some_and(|it| it.eq_ignore_ascii_case(&value.text)) {
                let text = match strip_bom(&value.name) {
                    Some(_) => "a byte order mark belongs to this key, so it would not be enforced: save the file without the mark, or remove the line".to_owned(),
                    None => format!(
                    "keys are case-sensitive, so this would not be enforced: write {}, or remove it",
                    key.spec().name
                ),
                };
                self.problem_value(key.spec(), &value, text);
            }
        }
    }

    /// Warns about a password on the command line, where every local user can read it.
    fn warn_if_password_exposed(&mut self, spec: &KeySpec, value: &Value) {
        let by = PropertySource::CommandLine;
        if spec.secret()
            && matches!(&value.origin, ValueOrigin::Property { by: own, .. } if *own == by)
        {
            let text = "any user on this host can read it in the process list: move it to the configuration file or \
                 SERVER_JVMFLAGS";
            let (origin, name) = (value.origin.clone(), value.name.clone());
            self.warn(WarningSeverity::Danger, Some(&origin), Some(&name), text);
        }
    }

    fn validate_value(&mut self, spec: &'static KeySpec, value: &Value) {
        let shown = display_value(spec, &value.text);
        let hint = hint(&value.text);
        let explained = |text: String| match &hint {
            Some(hint) => format!("{text}; {hint}"),
            None => text,
        };
        if spec.kind == ValueType::Host && !is_plausible_host(&value.text) && self.binds(spec) {
            return self.problem_value(spec, value, format!("expected {}", spec.expected()));
        }
        let parsed = match spec.parse(&value.text) {
            Ok(parsed) => Some(parsed),
            Err(unreadable) if unreadable == ParseFailurePolicy::Fatal && !self.unread(spec) => {
                return self.problem_value(spec, value, format!("expected {}", spec.expected()));
            }
            Err(_) => {
                let default = spec.effective_default().unwrap_or("none");
                let text = format!(
                    "\"{shown}\" is not {}; using the default: {default}",
                    spec.expected()
                );
                let text = explained(text);
                self.warn(
                    WarningSeverity::Warning,
                    Some(&value.origin),
                    Some(&value.name),
                    text,
                );
                None
            }
        };
        let reads_as_off = parsed == Some(ParsedValue::Bool(false)) && !means_off(&value.text);
        // `zooid_keys` rejects any such value of `SecretPasswords`.
        if reads_as_off && REQUIREMENTS.contains(&spec.key) && spec.key != Key::SecretPasswords {
            let text =
                "only true switches it on, so this would not be enforced: write true or false";
            return self.problem_value(spec, value, text);
        }
        if let Some(parsed) = &parsed {
            let text = match (surprising_interpretation(spec, &value.text, parsed), &hint) {
                (Some(text), _) => Some(explained(text)),
                // Member entries are parsed later, which reports the hint as an error.
                (None, Some(hint)) if spec.key != Key::Server => {
                    Some(format!("read as {shown}: {hint}"))
                }
                (None, _) => None,
            };
            if let Some(text) = text {
                self.warn(
                    WarningSeverity::Warning,
                    Some(&value.origin),
                    Some(&value.name),
                    text,
                );
            }
        }
        // A value that equals the default needs no note.
        let asks = match &parsed {
            None => false,
            Some(ParsedValue::Text(text)) => text != spec.default && !text.is_empty(),
            Some(parsed) => spec.default_value().as_ref() != Some(parsed),
        };
        if let SupportLevel::NoEffect(reason) = spec.class
            && asks
        {
            let text = format!("has no effect here: {reason}");
            self.warn(
                WarningSeverity::Note,
                Some(&value.origin),
                Some(&value.name),
                text,
            );
        }
    }

    /// Returns whether the server listens on the address that this key sets.
    fn binds(&self, spec: &KeySpec) -> bool {
        let is_disabled = spec.key == Key::AdminServerAddress && !self.bool(Key::AdminEnableServer);
        !is_disabled && !self.unread(spec)
    }

    /// Whether Java reads this key only if another feature is on, so that an invalid value does not
    /// prevent startup.
    fn unread(&self, spec: &KeySpec) -> bool {
        let provider = spec.name.starts_with("metricsProvider.");
        let election = spec.key == Key::CnxTimeout;
        let prometheus = self
            .text(Key::MetricsProvider)
            .is_some_and(|class| class.contains("Prometheus"));
        election || (provider && !prometheus)
    }

    fn set(&mut self, key: Key, value: Value) {
        let values = self.values.entry(key).or_default();
        match values.iter_mut().find(|own| own.name == value.name) {
            Some(own) => *own = value,
            None => values.push(value),
        }
    }

    /// Sets or unsets a key and the property of its `name`, as they are in `other`.
    pub(crate) fn copy_from(&mut self, other: &Values, key: Key, name: &str) {
        self.values.insert(key, other.family(key));
        let property = format!("zookeeper.{name}");
        match other.properties.get(&property) {
            Some(text) => self.properties.insert(property, text.clone()),
            None => self.properties.remove(&property),
        };
    }

    /// All values of a family.
    pub(crate) fn family(&self, key: Key) -> Vec<Value> {
        self.note(key);
        self.values.get(&key).cloned().unwrap_or_default()
    }

    /// The value of a key that is not a family.
    pub(crate) fn value(&self, key: Key) -> Option<&Value> {
        self.note(key);
        self.values.get(&key)?.first()
    }

    /// The value that a key has under one of its names.
    pub(crate) fn value_named(&self, key: Key, name: &str) -> Option<&Value> {
        self.note(key);
        self.values
            .get(&key)?
            .iter()
            .find(|value| value.name == name)
    }

    /// All values in the order of the table.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&'static KeySpec, &Value)> {
        self.values
            .iter()
            .flat_map(|(key, values)| values.iter().map(|v| (key.spec(), v)))
    }

    /// The origin of a key, for messages about it.
    pub(crate) fn origin(&self, key: Key) -> Option<ValueOrigin> {
        self.value(key).map(|value| value.origin.clone())
    }

    pub(crate) fn text(&self, key: Key) -> Option<String> {
        self.value(key).map(|value| value.text.clone())
    }

    /// The number, or the default where none is set or the value cannot be read.
    pub(crate) fn opt_long(&self, key: Key) -> Option<i64> {
        match self.parsed(key) {
            Some(ParsedValue::Number(number)) => Some(number),
            _ => None,
        }
    }

    /// As [`Values::opt_long`] for a key with a default.
    pub(crate) fn long(&self, key: Key) -> i64 {
        self.opt_long(key).unwrap_or(0)
    }

    pub(crate) fn opt_int(&self, key: Key) -> Option<i32> {
        self.opt_long(key)
            .and_then(|number| i32::try_from(number).ok())
    }

    pub(crate) fn int(&self, key: Key) -> i32 {
        self.opt_int(key).unwrap_or(0)
    }

    pub(crate) fn double(&self, key: Key) -> f64 {
        match self.parsed(key) {
            Some(ParsedValue::Double(number)) => number,
            _ => 0.0,
        }
    }

    pub(crate) fn bool(&self, key: Key) -> bool {
        matches!(self.parsed(key), Some(ParsedValue::Bool(true)))
    }

    fn parsed(&self, key: Key) -> Option<ParsedValue> {
        let spec = key.spec();
        let own = self
            .value(key)
            .and_then(|value| spec.parse(&value.text).ok());
        own.or_else(|| spec.default_value())
    }

    #[cfg(test)]
    fn note(&self, key: Key) {
        self.read.borrow_mut().insert(key);
    }

    #[cfg(not(test))]
    fn note(&self, _: Key) {}

    pub(crate) fn warn(
        &mut self,
        level: WarningSeverity,
        origin: Option<&ValueOrigin>,
        key: Option<&str>,
        text: impl Into<String>,
    ) {
        let (origin, key, text) = (origin.cloned(), key.map(str::to_owned), text.into());
        self.warnings.push(Warning {
            level,
            origin,
            key,
            text,
        });
    }

    /// Records a warning about a key.
    pub(crate) fn warn_key(&mut self, level: WarningSeverity, key: Key, text: impl Into<String>) {
        let origin = self.origin(key);
        self.warn(level, origin.as_ref(), Some(key.spec().name), text);
    }

    pub(crate) fn problem(&mut self, origin: Option<&ValueOrigin>, text: impl Into<String>) {
        self.problems.push(Problem {
            origin: origin.cloned(),
            setting: None,
            text: text.into(),
            exit_code: 2,
        });
    }

    /// Records an error in a value, with a hint about any stray characters in it.
    pub(crate) fn problem_value(&mut self, spec: &KeySpec, value: &Value, text: impl Into<String>) {
        let mut text = text.into();
        if let Some(hint) = hint(&value.text) {
            text = format!("{text}; {hint}");
        }
        self.problems.push(Problem {
            origin: Some(value.origin.clone()),
            setting: Some((value.name.clone(), display_value(spec, &value.text))),
            text,
            exit_code: 2,
        });
    }

    /// Records an error about a key's value or its absence.
    pub(crate) fn problem_key(&mut self, key: Key, text: impl Into<String>) {
        match self.value(key).cloned() {
            Some(value) => self.problem_value(key.spec(), &value, text),
            None => self.problem(None, format!("{}: {}", key.spec().name, text.into())),
        }
    }
}

/// Whether this is the value of `db.autocreate` that only Zooid has.
pub(crate) fn is_all_voters(text: &str) -> bool {
    java_trim(text).eq_ignore_ascii_case("all-voters")
}

/// Java does not know these keys, so nothing requires its rule that a misspelt value means false.
pub(crate) const STRICT_BOOLEANS: [Key; 3] = [
    Key::ConditionalCommit,
    Key::FastFailover,
    Key::LinearizableReads,
];

/// Describes a value that Java accepts but interprets in a surprising way.
fn surprising_interpretation(spec: &KeySpec, text: &str, parsed: &ParsedValue) -> Option<String> {
    // A misspelt value of these keys is an error instead.
    if STRICT_BOOLEANS.contains(&spec.key) {
        return None;
    }
    if spec.key == Key::DbAutocreate && is_all_voters(text) {
        return None;
    }
    let read_as = match (spec.kind, parsed) {
        (ValueType::Bool, ParsedValue::Bool(false)) if !text.eq_ignore_ascii_case("false") => {
            "false; only true is true"
        }
        (ValueType::OnlyIf(word), ParsedValue::Bool(false)) if text.eq_ignore_ascii_case(word) => {
            "off; the value must match exactly"
        }
        (ValueType::OnlyIf("yes"), ParsedValue::Bool(false))
            if text.eq_ignore_ascii_case("true") =>
        {
            "off; only yes is on"
        }
        (ValueType::Unless(word), ParsedValue::Bool(true)) if text.eq_ignore_ascii_case(word) => {
            "on; the value must match exactly"
        }
        (ValueType::Unless("no"), ParsedValue::Bool(true))
            if text.eq_ignore_ascii_case("false") =>
        {
            "on; only no is off"
        }
        (_, ParsedValue::Number(number)) if text.parse() != Ok(*number) => {
            return Some(format!("{text} is read as {number}, as in Java"));
        }
        _ => return None,
    };
    Some(format!("{text:?} is read as {read_as}"))
}

/// Formats a value as an editor would display it, with passwords redacted.
pub(crate) fn display_value(spec: &KeySpec, text: &str) -> String {
    if spec.secret() {
        return "***".to_owned();
    }
    let meant = as_utf8(text);
    let mut shown = String::new();
    for c in meant.as_deref().unwrap_or(text).chars() {
        if c.is_control() {
            shown.extend(c.escape_default());
        } else {
            shown.push(c);
        }
    }
    shown
}

/// Trims like Java's `String.trim`: spaces and all control characters below them.
pub(crate) fn java_trim(text: &str) -> &str {
    text.trim_matches(|c| c <= ' ')
}

fn property_name(key: &str) -> String {
    match lookup::find(key) {
        Some(spec) if spec.form == SettingScope::CommandLine => format!("-D{key}"),
        Some(spec) if spec.form == SettingScope::File => format!("{key} in the configuration file"),
        _ => format!("-Dzookeeper.{key}"),
    }
}

pub(crate) fn without_brackets(host: String) -> String {
    zooid_proto::address::without_brackets(&host).to_owned()
}

/// The Kerberos library's default, `/var/tmp`, is not writable with a read-only root file system.
pub(crate) fn replay_cache(v: &Values) -> PathBuf {
    v.data_dir.join("zooid.rcache")
}

/// A system property and where it was set.
#[derive(Debug)]
pub(crate) struct PropertyValue {
    pub(crate) name: String,
    pub(crate) value: String,
    pub(crate) origin: ValueOrigin,
}
