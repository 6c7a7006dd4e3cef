//! Reads `zoo.cfg`, system properties and environment variables as Apache ZooKeeper 3.9.5 does.
//!
//! One table defines all keys and is the source of warnings, messages and the manual.
//! [`Config::load`] builds the typed configuration, and [`check`] produces a report about it.

#![cfg_attr(not(feature = "internal"), allow(dead_code, unreachable_pub))]

mod admin;
mod argfile;
mod audit;
mod auth;
mod backup;
mod compare;
mod compat;
mod config;
pub mod container;
mod earlier_files;
mod edits_file;
mod ensemble;
mod exposure;
mod extensions;
mod flags;
mod input;
#[cfg(feature = "internal")]
#[doc(hidden)]
pub mod internal;
mod jaas;
mod java;
mod java_defaults;
mod jvm;
mod keys;
mod load;
mod lookup;
mod manual;
#[cfg(feature = "internal")]
mod member_config;
mod member_sources;
mod metrics;
mod misspelling;
mod os;
#[cfg(feature = "internal")]
mod policy;
#[cfg(feature = "internal")]
mod precedence;
mod problem;
mod quorum_sasl;
mod read;
mod registry;
mod released_keys;
mod reload;
mod reloadable;
mod rewrite;
mod sasl;
mod saved_files;
mod secrets;
mod security_keys;
mod settings;
mod stored_membership;
mod tls;
mod values;

pub use admin::{AdminConfig, AdminHttps, ApiAccess};
pub use audit::{AuditConfig, LogFormat, MessagesConfig};
pub use auth::AuthSettings;
pub use backup::{BackupConfig, BackupWriterChoice};
pub use compare::{JavaSettings, SettingDifference, SettingImpact};
#[doc(hidden)]
pub use compat::*;
pub use config::{Config, FourLetterWords, LogConfig, PurgeConfig, SnapshotConfig};
pub use ensemble::EnsembleConfig;
pub use exposure::exposure;
pub use extensions::Extensions;
pub use flags::{SCRIPT_VARIABLES, SystemProperty};
pub use input::{BYTE_ORDER_MARK, encoding_problem};
pub use java_defaults::{DefaultDifference, default_differences};
pub use jvm::{SystemProperties, builtin_property};
pub use keys::MANUAL_NAMES;
pub use keys::released::{KEYS, Key};
pub use load::{
    ConfigCheckReport, ConfigSources, LoadedConfig, ValidationResult, check, check_with,
    config_file_from_environment, examine,
};
pub use lookup::{is_key, nearest};
pub use manual::render_markdown;
pub use metrics::{MetricsConfig, MetricsProvider};
pub use os::{environment, may_exist};
pub use problem::{ConfigError, Problem, PropertySource, ValueOrigin, Warning, WarningSeverity};
pub use quorum_sasl::{AcceptedPeerCredentials, MemberLogin, MembersSasl, QuorumCredentialsFile};
pub use registry::{
    SettingScope, SupportLevel, UnimplementedFeature, UnsupportedKeyPolicy, ValueType,
};
pub use released_keys::{KeySpec, find};
pub use reload::{ActiveValues, ReloadedConfig, SettingChange, check_reloadable};
pub use reloadable::OVERRIDES_FILE;
pub use rewrite::{with_dynamic_file, with_dynamic_file_for, with_setting};
pub use sasl::{SaslConfig, SaslCredentials, SaslCredentialsError};
pub use security_keys::is_unknown_security_key;
pub use settings::{ClientLimits, DigestAlgorithm, Settings, ThrottleSettings};
pub use stored_membership::stored_membership_path;
pub use tls::{ClientAuth, ClientsTls, MembersTls, OutboundStores, StoreConfig, TlsConfig};
pub use zooid_proto::Compression;
pub use zooid_proto::members::{ClientAddress, Member, MemberAddress, Membership, Role};
pub use zooid_proto::properties;
