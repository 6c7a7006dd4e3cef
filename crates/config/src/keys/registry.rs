//! Lists the names of a configuration key, and parses its values.

use crate::keys::{KeySpec, SettingScope, ValueType};
use crate::syntax::java;

/// A value read by its [`ValueType`].
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum ParsedValue {
    Number(i64),
    Double(f64),
    Bool(bool),
    Text(String),
}

/// The consequence of a value that does not parse.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ParseFailurePolicy {
    Fatal,
    Default,
}

/// Keys with a misleading name, and a standard name for each.
const ALIASES: &[(&str, &str)] = &[("backup.place", "backup.location")];

impl KeySpec {
    /// Returns all names of this entry. A key family keeps its `*`.
    pub fn names(&self) -> Vec<String> {
        match self.name.split_once("[quorum.]") {
            Some((before, after)) => {
                vec![
                    format!("{before}{after}"),
                    format!("{before}quorum.{after}"),
                ]
            }
            None => {
                let aliases = ALIASES.iter().filter(|(name, _)| *name == self.name);
                let names = [self.name]
                    .into_iter()
                    .chain(aliases.map(|(_, alias)| *alias));
                names.map(str::to_owned).collect()
            }
        }
    }

    /// Returns whether leaving the key out differs from setting it to its default.
    pub(crate) fn differs_when_unset(&self) -> bool {
        self.unit.contains("unset: ")
    }

    /// Splits `unit` into the accepted values, and what Zooid does if the key is unset.
    ///
    /// The second part is a value, a value with a remark after a comma, or a phrase. It is empty if
    /// there is no default. `default` itself cannot serve, because it also describes Java servers.
    pub(crate) fn values_and_effective_default(&self) -> (&'static str, &'static str) {
        let split = ["unset: ", "default: "].map(|label| self.unit.split_once(label));
        match split.into_iter().flatten().next() {
            Some((values, default)) => (values.trim_end_matches("; "), default),
            None => (self.unit, self.default),
        }
    }

    /// Returns Zooid's default value, or the key that supplies it. `None` if it is absent or computed.
    pub(crate) fn effective_default(&self) -> Option<&'static str> {
        let value = self.values_and_effective_default().1.split(", ").next()?;
        (!self.default.is_empty()).then_some(value)
    }

    /// Returns the system properties that Apache ZooKeeper reads, highest precedence first.
    pub fn properties(&self) -> Vec<String> {
        let prefixed = self
            .names()
            .into_iter()
            .map(|name| format!("zookeeper.{name}"));
        match self.form {
            SettingScope::File => Vec::new(),
            SettingScope::FileOrProperty | SettingScope::Property => prefixed.collect(),
            SettingScope::PropertyOrBare => prefixed.chain(self.names()).collect(),
            SettingScope::CommandLine => self.names(),
        }
    }

    /// Whether the value must not be shown.
    pub fn secret(&self) -> bool {
        let name = self.name.to_ascii_lowercase();
        name.ends_with("password") || name.ends_with("superdigest")
    }

    pub(crate) fn matches(&self, name: &str) -> bool {
        match self.name.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None if self.name.contains('[') => self.names().iter().any(|own| own == name),
            None => self.name == name || ALIASES.contains(&(self.name, name)),
        }
    }

    /// Describes the expected value for messages.
    pub(crate) fn expected(&self) -> String {
        let unit = if self.unit.is_empty() {
            String::new()
        } else {
            format!(" ({})", self.unit)
        };
        let kind = match self.kind {
            ValueType::Path => "a path",
            ValueType::Text => "a text",
            ValueType::Host => "a host name or an address",
            ValueType::JavaClass => "a Java class name",
            ValueType::List => "a comma-separated list",
            ValueType::Int | ValueType::DecimalInt | ValueType::StrictInt => {
                "a whole number of at most 32 bits"
            }
            ValueType::Long | ValueType::DecimalLong => "a whole number of at most 64 bits",
            ValueType::Double | ValueType::StrictDouble => "a number",
            ValueType::Bool => "true or false",
            ValueType::OnlyIf(word) => {
                return format!("{word} to enable, anything else to disable");
            }
            ValueType::Unless(word) => {
                return format!("{word} to disable, anything else to enable");
            }
        };
        format!("{kind}{unit}")
    }

    pub(crate) fn parse(&self, text: &str) -> Result<ParsedValue, ParseFailurePolicy> {
        let strict = matches!(self.form, SettingScope::File | SettingScope::FileOrProperty);
        let by_form = if strict {
            ParseFailurePolicy::Fatal
        } else {
            ParseFailurePolicy::Default
        };
        let int = |strict: bool| {
            if strict {
                decimal_int(text)
            } else {
                java::decode(text, 32)
            }
        };
        match self.kind {
            ValueType::Path
            | ValueType::Text
            | ValueType::Host
            | ValueType::JavaClass
            | ValueType::List => Ok(ParsedValue::Text(text.to_owned())),
            ValueType::Int => int(strict).map(ParsedValue::Number).ok_or(by_form),
            ValueType::DecimalInt => decimal_int(text).map(ParsedValue::Number).ok_or(by_form),
            ValueType::StrictInt => decimal_int(text)
                .map(ParsedValue::Number)
                .ok_or(ParseFailurePolicy::Fatal),
            ValueType::Long if !strict => java::decode(text, 64)
                .map(ParsedValue::Number)
                .ok_or(ParseFailurePolicy::Default),
            ValueType::Long | ValueType::DecimalLong => {
                java::decimal(text).map(ParsedValue::Number).ok_or(by_form)
            }
            ValueType::Double => java::double(text)
                .map(ParsedValue::Double)
                .ok_or(ParseFailurePolicy::Default),
            ValueType::StrictDouble => java::double(text)
                .map(ParsedValue::Double)
                .ok_or(ParseFailurePolicy::Fatal),
            ValueType::Bool if strict => java::strict_bool(text)
                .map(ParsedValue::Bool)
                .ok_or(ParseFailurePolicy::Fatal),
            ValueType::Bool => Ok(ParsedValue::Bool(java::lenient_bool(text))),
            ValueType::OnlyIf(word) => Ok(ParsedValue::Bool(text == word)),
            ValueType::Unless(word) => Ok(ParsedValue::Bool(text != word)),
        }
    }

    /// Returns the parsed default, or `None` if there is none or it is computed.
    pub(crate) fn default_value(&self) -> Option<ParsedValue> {
        if self.default.is_empty() {
            None
        } else {
            self.parse(self.default).ok()
        }
    }
}

fn decimal_int(text: &str) -> Option<i64> {
    java::decimal::<i32>(text).map(i64::from)
}

#[cfg(test)]
mod tests {

    use crate::MANUAL_NAMES;
    use crate::keys::lookup::find;
    use crate::keys::table::KEYS;
    use crate::nearest;
    use std::collections::BTreeSet;

    #[test]
    fn key_names_are_unique() {
        let mut seen = BTreeSet::new();
        for spec in KEYS {
            for name in spec.names() {
                assert!(seen.insert(name.clone()), "{name} stands twice");
            }
        }
    }

    #[test]
    fn the_table_is_in_the_order_of_the_enum() {
        for (index, spec) in KEYS.iter().enumerate() {
            assert_eq!(spec.key as usize, index);
        }
    }

    #[test]
    fn every_default_is_of_its_kind_and_every_doc_is_a_sentence() {
        for spec in KEYS {
            assert!(
                spec.default.is_empty() || spec.parse(spec.default).is_ok(),
                "{}: default {}",
                spec.name,
                spec.default
            );
            assert!(spec.doc.ends_with('.'), "{}: {}", spec.name, spec.doc);
            assert!(
                !spec.doc.contains('|'),
                "{}: breaks a table of the manual",
                spec.name
            );
        }
    }

    #[test]
    fn a_manual_name_maps_to_a_known_key_and_is_not_a_key_itself() {
        for (manual, works) in MANUAL_NAMES {
            assert!(find(works).is_some(), "{works}");
            assert!(find(manual).is_none(), "{manual}");
        }
    }

    #[test]
    fn the_nearest_name_is_near() {
        assert_eq!(nearest("tickTme").as_deref(), Some("tickTime"));
        assert_eq!(nearest("ticktime").as_deref(), Some("tickTime"));
        assert_eq!(nearest("dataDri").as_deref(), Some("dataDir"));
        assert_eq!(nearest("maxClientCnxn").as_deref(), Some("maxClientCnxns"));
        assert_eq!(nearest("zookeeper.snapCount").as_deref(), Some("snapCount"));
        assert_eq!(
            nearest("throttledOpWaitTime").as_deref(),
            Some("throttled_op_wait_time")
        );
        assert_eq!(nearest("somethingElse"), None);
        assert_eq!(nearest("x"), None);
        assert_eq!(nearest(&"x".repeat(1 << 20)), None);
    }
}
