//! Reads `zoo.cfg`, system properties and environment variables as Apache ZooKeeper 3.9.5 does.
//!
//! One table defines all keys and is the source of warnings, messages and the manual.
//! [`Config::load`] builds the typed configuration, and [`check`] produces a report about it.
//!
//! Each module uses only those above it:
//!
//! | module | responsibility |
//! |---|---|
//! | `os`, `problem` | file access; errors and warnings |
//! | `syntax` | Java's rules for text |
//! | `keys` | which settings exist |
//! | `parsing`, [`container`] | reading `zoo.cfg`, options and variables into strings |
//! | `sections` | converting the strings into the typed [`Config`] |
//! | `overrides` | deciding which run-time changes override the operator's files |
//! | `load` | the configuration at a start |
//! | `reload` | the next configuration of a running server |
//! | `reports` | the comparison with Apache ZooKeeper, and the reference |
//!
//! # Terms
//!
//! - The *policy* holds the settings, users and subtree ACLs that commands have set for all members. It is replicated with
//!   the data.
//! - The *operator's files* are `zoo.cfg` and the password file. A *name* is the key of a setting, or a user, and a *line*
//!   is its value in those files. A name is *held* if the policy has an entry that replaces the line.
//! - An *override* is a value that replaces a line: the policy's, or a *local* one of this member alone. A local override
//!   precedes the policy, which precedes the line.
//! - The server's *own files* in `dataDir` have the *saved values*. *The overrides*, `zooid.overrides.cfg`, have the
//!   settings. `zooid.users` has all users in force, and the overrides name it as the password file while it is in use.
//! - A *marker* is a comment in a file with the ID and the version of the policy that the file includes. To *settle* a
//!   committed policy is to turn the values in force into the saved values, which changes no value in force.
//! - An *edit* is a line that differs from its *fingerprint*, the hash that the server saved when it last read the line. An
//!   edit of a held name is *pending*: it is a local override until it is undone or the policy changes that name, as it
//!   does once all members have the edit. Its *original* is the fingerprint and the saved value before it.
//! - *Layers* are the lines, fingerprints, saved values and originals of either the settings or the users.
//! - The *decoy* is the nameless line of a password file, with which SASL answers unknown users as if they existed.

pub mod container;
mod keys;
mod load;
mod os;
mod overrides;
mod parsing;
mod problem;
mod reload;
mod reports;
mod sections;
mod syntax;

pub use keys::lookup::{find, is_key, nearest};
pub use keys::security_keys::is_unknown_security_key;
pub use keys::table::{KEYS, Key, MANUAL_NAMES};
pub use keys::{KeySpec, SettingScope, SupportLevel, ValueType};
pub use load::configured_membership;
pub use load::read_membership;
pub use load::{
    ConfigCheckReport, ConfigSources, LoadedConfig, ValidationResult, check, check_with,
    config_file_from_environment, examine,
};
pub use os::{environment, may_exist};
pub use overrides::edits_file::EDITS_FILE;
pub use overrides::member_sources::{
    ChangeSet, MemberSources, OverriddenLine, describe_saved, password_text_under,
};
pub use overrides::policy::{
    PasswordMode, Policy, PolicyEntry, SECRET_PASSWORDS_KEY, SubtreeAcl, is_access_setting,
    is_replicated, is_stricter,
};
pub use overrides::precedence::{Changes, Lines, comparable_hash};
pub use overrides::reloadable::OVERRIDES_FILE;
pub use overrides::reloadable::USERS_FILE;
pub use overrides::saved_files::{LAST_READ_FILE, PASSWORD_FILE_KEY, SavedFiles, has_marker};
pub use parsing::flags::{SCRIPT_VARIABLES, SystemProperty};
pub use parsing::jvm::{SystemProperties, builtin_property};
pub use parsing::rewrite::{with_dynamic_file, with_dynamic_file_for, with_setting};
pub use problem::{ConfigError, Problem, PropertySource, ValueOrigin, Warning, WarningSeverity};
pub use reload::active_values::{ActiveValues, ReloadedConfig, SettingChange, check_reloadable};
pub use reload::member_config::{MemberConfig, PolicyConflict};
pub use reports::compare::{JavaSettings, SettingDifference, SettingImpact};
pub use reports::exposure::exposure;
pub use reports::java_defaults::{DefaultDifference, default_differences};
pub use reports::manual::render_markdown;
pub use sections::admin::{AdminConfig, AdminHttps, ApiAccess};
pub use sections::audit::{AuditConfig, LogFormat, MessagesConfig};
pub use sections::auth::AuthSettings;
pub use sections::backup::{BackupConfig, BackupWriterChoice};
pub use sections::config::{Config, FourLetterWords, LogConfig, PurgeConfig, SnapshotConfig};
pub use sections::ensemble::EnsembleConfig;
pub use sections::ensemble::MembershipError;
pub use sections::metrics::{MetricsConfig, MetricsProvider};
pub use sections::quorum_sasl::{
    AcceptedPeerCredentials, MemberLogin, MembersSasl, QuorumCredentialsFile,
};
pub use sections::sasl::{SaslConfig, SaslCredentials, SaslCredentialsError};
pub use sections::settings::{ClientLimits, DigestAlgorithm, Settings, ThrottleSettings};
pub use sections::stored_membership::stored_membership_path;
pub use sections::stored_membership::{
    CARRIED_OVER, MembershipChoice, StoredVersions, choose_membership, highest_stored_id,
    list_as_observer, membership_file, read_stored_versions, stored_members, void_marker,
    void_versions,
};
pub use sections::tls::{ClientAuth, ClientsTls, MembersTls, StoreConfig, TlsConfig};
pub use syntax::input::{BYTE_ORDER_MARK, encoding_problem};
pub use zooid_proto::Compression;
pub use zooid_proto::members::{
    ClientAddress, ClientAddresses, Member, MemberAddress, Membership, Role,
};
pub use zooid_proto::properties;
