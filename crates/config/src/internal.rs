//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

use std::path::Path;

pub use crate::overrides::edits_file::EDITS_FILE;
pub use crate::overrides::member_sources::{
    ChangeSet, MemberSources, OverriddenLine, describe_saved, password_text_under,
};
pub use crate::overrides::policy::{
    PasswordMode, Policy, PolicyEntry, SECRET_PASSWORDS_KEY, SubtreeAcl, is_access_setting,
    is_replicated, is_stricter,
};
pub use crate::overrides::precedence::{Changes, Lines, comparable_hash};
pub use crate::overrides::reloadable::USERS_FILE;
pub use crate::overrides::saved_files::{
    LAST_READ_FILE, PASSWORD_FILE_KEY, SavedFiles, has_marker,
};
pub use crate::reload::member_config::{MemberConfig, PolicyConflict};
use crate::sections::ensemble;
pub use crate::sections::ensemble::MembershipError;
pub use crate::sections::stored_membership::{
    CARRIED_OVER, MembershipChoice, StoredVersions, choose_membership, highest_stored_id,
    list_as_observer, membership_file, read_stored_versions, stored_members, void_marker,
    void_versions,
};
use crate::{Config, Membership, SaslConfig, SaslCredentials, load};

/// Returns the membership of the server whose configuration `file` has this text.
pub fn read_membership(file: &Path, text: &[u8]) -> Result<Membership, MembershipError> {
    ensemble::read_for_tool(&mut load::values_of(file, text), file)
}

/// Returns the membership in the text of a configuration, and whether it applies.
pub fn configured_membership(config: &Config) -> (Membership, MembershipChoice) {
    let file = config.file.as_deref();
    let mut values = load::values_of(file.unwrap_or("".as_ref()), config.initial_text.as_bytes());
    values.joins.clone_from(&config.joins);
    ensemble::choose(&values, file, &config.data_dir, config.settings.reconfig)
}

/// Parses the extensions of a configuration that was just loaded. A running server keeps the result.
pub fn parse_extensions(config: &crate::Config) -> crate::Extensions {
    config.parse_extensions()
}

/// Whether `db.autocreate` is `all-voters`, which is the default.
pub fn autocreates_with_all_voters(config: &crate::Config) -> bool {
    config.parse_extensions().autocreates_with_all_voters
}

/// The value of `session.secretPasswords`, if it is set.
pub fn secret_passwords(extensions: &crate::Extensions) -> Option<bool> {
    extensions.secret_passwords
}

pub fn conditional_commit(extensions: &crate::Extensions) -> bool {
    extensions.conditional_commit
}

pub fn last_counter(extensions: &crate::Extensions) -> u32 {
    extensions.last_counter
}

pub fn leader_priority(extensions: &crate::Extensions) -> u32 {
    extensions.leader_priority
}

pub fn read_password_file(sasl: &SaslConfig) -> Result<Option<Vec<u8>>, String> {
    sasl.read_password_file().map_err(|error| error.to_string())
}

/// Loads the credentials, with `passwords` as the content of the password file.
pub fn logins_with(
    sasl: &SaslConfig,
    passwords: Option<&[u8]>,
    seed: [u8; 32],
) -> Result<SaslCredentials, String> {
    let logins = sasl.logins_with(passwords, &Default::default(), seed);
    logins.map_err(|error| error.to_string())
}
