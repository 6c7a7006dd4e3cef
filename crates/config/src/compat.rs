//! Keeps the released names of items that have moved or were renamed.

pub use crate::{
    AcceptedPeerCredentials as AcceptedMembers, BackupWriterChoice as Archiver,
    ConfigCheckReport as Report, ConfigSources as Sources, LoadedConfig as Loaded,
    QuorumCredentialsFile as LoginsFile, SaslCredentials as Logins,
    SaslCredentialsError as LoginsError, SettingScope as Form, SupportLevel as Class,
    UnimplementedFeature as Area, UnsupportedKeyPolicy as Demand, ValidationResult as Examined,
    ValueOrigin as Origin, ValueType as Kind, WarningSeverity as Level,
    stored_membership_path as kept_lists,
};
pub use zooid_proto::words::FOUR_LETTER_WORDS;

pub(crate) mod container {
    pub use crate::container::ImageConfig as FromVariables;
}

// `part!` does not derive `Eq`, because other parts have floating-point fields.
impl Eq for crate::AdminConfig {}
impl Eq for crate::LogConfig {}
impl Eq for crate::MetricsConfig {}
impl Eq for crate::PurgeConfig {}
impl Eq for crate::SnapshotConfig {}
