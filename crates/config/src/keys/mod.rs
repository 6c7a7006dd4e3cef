//! Defines the configuration keys: the table of all of them, and the lookup of a key by its name.

pub(crate) mod lookup;
pub(crate) mod registry;
pub(crate) mod secrets;
pub(crate) mod security_keys;
pub(crate) mod table;

use table::Key;

/// One entry of the table in `table.rs`.
#[derive(Debug)]
pub struct KeySpec {
    /// The key's identifier.
    pub key: Key,
    /// The section of the table that contains the key.
    pub section: &'static str,
    /// The name in `zoo.cfg`, or the full property name for [`SettingScope::CommandLine`]. A trailing `*`
    /// matches any suffix, and `[quorum.]` marks an optional part.
    pub name: &'static str,
    /// Where Apache ZooKeeper reads it from.
    pub form: SettingScope,
    /// The type of the value.
    pub kind: ValueType,
    /// The default as text; empty when there is none or when it is computed.
    pub default: &'static str,
    /// Unit and bounds, in words. It ends with `unset: …` if leaving the key out differs from setting the default.
    pub unit: &'static str,
    /// How Zooid supports the key.
    pub class: SupportLevel,
    /// A one-sentence description.
    pub doc: &'static str,
}

/// Where a setting may be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SettingScope {
    /// In the file only. An invalid value prevents startup.
    File,
    /// In the file, or else as `-Dzookeeper.<name>`. An invalid value prevents startup.
    FileOrProperty,
    /// `<name>` in the file is the same as `-Dzookeeper.<name>`, and wins over it. A bad value means
    /// the default for most kinds.
    Property,
    /// As [`SettingScope::Property`], and `-D<name>` is read when neither of the two is set.
    PropertyOrBare,
    /// As `-D<name>` only, because the file can define only properties that start with
    /// `zookeeper.`.
    CommandLine,
}

/// The type of a value and the rules by which Java parses it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueType {
    /// A path of a file or a directory.
    Path,
    /// Any string.
    Text,
    /// A host name or an address.
    Host,
    /// The name of a Java class.
    JavaClass,
    /// A comma-separated list.
    List,
    /// 32 bits. As a property also `0x10`, `#10` and octal `010`, as `Integer.getInteger` reads it.
    Int,
    /// A 32-bit integer, always decimal. An invalid property means the default.
    DecimalInt,
    /// A 32-bit integer, always decimal. An invalid value prevents startup.
    StrictInt,
    /// As [`ValueType::Int`] with 64 bits.
    Long,
    /// As [`ValueType::DecimalInt`] with 64 bits.
    DecimalLong,
    /// A floating-point number. An invalid value means the default.
    Double,
    /// A floating-point number. An invalid value prevents startup.
    StrictDouble,
    /// `true` or `false` in any case; as a property everything but `true` is false.
    Bool,
    /// On only if the value is exactly this word.
    OnlyIf(&'static str),
    /// On unless the value is exactly this word.
    Unless(&'static str),
}

/// How Zooid supports a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SupportLevel {
    /// The key has the same effect as in Apache ZooKeeper.
    Honoured,
    /// Only Zooid has the key, so a migration may add it.
    Extension,
    /// The key is accepted but has no effect, for the given reason.
    NoEffect(&'static str),
}

impl SupportLevel {
    /// Whether the server acts on the key.
    pub fn has_effect(self) -> bool {
        !matches!(self, SupportLevel::NoEffect(_))
    }
}
