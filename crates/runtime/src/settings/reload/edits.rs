//! Applies the edits of a command to a member's sources, in memory.

use super::messages::{Edits, UserEdit};
use std::collections::BTreeSet;
use zooid_config::{Config, MemberSources, Policy, SaslConfig, check_reloadable};
use zooid_sasl::{Users, users};

pub(super) const SASL_PROVIDER_KEY: &str = "authProvider.sasl";
pub(super) const SASL_PROVIDER: &str =
    "org.apache.zookeeper.server.auth.SASLAuthenticationProvider";

/// Makes the edits as local overrides. Returns the keys that were set or removed.
pub(super) fn apply(
    sources: &mut MemberSources,
    edits: &Edits,
    running: &Config,
    policy: &Policy,
) -> Result<BTreeSet<String>, String> {
    let mut settings = edits.settings.clone();
    if let Some(user) = &edits.user {
        let has_changed = edit_user(sources, user, &running.sasl, policy)?;
        // A change of a user also enables the SASL provider, without which no ACL could name a `sasl` identity.
        if has_changed && !running.settings.auth.sasl {
            settings.insert(SASL_PROVIDER_KEY.to_owned(), Some(SASL_PROVIDER.to_owned()));
        }
    }
    for (key, value) in &settings {
        check_reloadable(key)?;
        let is_unset_to_default = edits.defaults.contains(key);
        match value.as_deref() {
            // An `--unset` of a key that only a line sets. The server never deletes a line, so the default overrides it.
            Some(default) if is_unset_to_default => sources.unset(key, Some(default), policy)?,
            Some(value) => sources.set(key, value, policy)?,
            // `--local --unset` ends only this member's override. The policy's value applies again, or else the line.
            None if edits.keeps_policy => sources.end_override(key, policy)?,
            // An `--unset` for all members: the line applies again, if there is one.
            None => sources.unset(key, None, policy)?,
        }
    }
    Ok(settings.into_keys().collect())
}

/// Sets or removes a user, unless the JAAS file defines it. Returns `false` for the removal of an unknown user.
fn edit_user(
    sources: &mut MemberSources,
    user: &UserEdit,
    sasl: &SaslConfig,
    policy: &Policy,
) -> Result<bool, String> {
    let (name, lines) = (&user.name, user.lines());
    // The server never writes the JAAS file, so the password there would stay valid.
    if jaas_users(sasl).contains(name) {
        return Err(format!(
            "the JAAS file or superPassword defines the user {name}: change it there, and repeat this command if `zooid user list` shows another source too"
        ));
    }
    let is_removal = lines.is_none();
    if is_removal && !sources.users(policy).contains_key(name) {
        return Ok(false);
    }
    sources.set_user(name, lines.as_deref(), policy, &user.decoy_seed)?;
    Ok(true)
}

/// Returns the users with a password, from the JAAS file, the password files and the policy.
pub(super) fn user_names(
    sources: &MemberSources,
    sasl: &SaslConfig,
    policy: &Policy,
) -> BTreeSet<String> {
    let mut names = jaas_users(sasl);
    names.extend(sources.users(policy).into_keys());
    names
}

/// Whether the JAAS file gives the server a Kerberos key for clients. An invalid file gives none.
pub(super) fn has_kerberos(sasl: &SaslConfig) -> bool {
    // `None` leaves out the password file. These credentials serve no login, so any seed will do.
    sasl.logins_with(None, &Default::default(), users::Seed::default())
        .map_err(|error| error.to_string())
        .is_ok_and(|it| it.kerberos.is_some())
}

/// Returns the users that the JAAS file or `superPassword` defines. An invalid file has none: validation reports its error.
pub(super) fn jaas_users(sasl: &SaslConfig) -> BTreeSet<String> {
    // `None` leaves out the password file. Only the names are used, so any seed will do.
    let users = sasl
        .logins_with(None, &Default::default(), users::Seed::default())
        .map_err(|error| error.to_string())
        .unwrap_or_default()
        .users;
    users
        .iter()
        .flat_map(Users::names)
        .map(str::to_owned)
        .collect()
}
