//! Changes a user's password on all members while the old one keeps working, and ends that later.

use std::collections::BTreeMap;

use anyhow::ensure;
use zooid_proto::Secret;
use zooid_runtime::PolicyUpdate;
use zooid_sasl::{Salt, Service, hash_with_salt};

use crate::access::policy_views::{PolicyViews, UpdateOutcome};
use crate::administrator::Administrator;

/// The number of clients that an error names.
const MAX_NAMED_CLIENTS: usize = 10;

/// For each user with an old password, the addresses of the connected clients that have logged in with it.
pub type OldPasswords = BTreeMap<String, Vec<String>>;

/// Returns the old passwords of the members that answer.
///
/// # Errors
/// The members cannot be located.
pub async fn list(admin: &Administrator) -> anyhow::Result<OldPasswords> {
    Ok(merged(&PolicyViews::collect(admin, None).await?))
}

/// Returns the salt of a user's SCRAM keys.
///
/// # Errors
/// No member answers.
pub async fn current_salt(admin: &Administrator, name: &str) -> anyhow::Result<Option<Salt>> {
    Ok(PolicyViews::collect(admin, Some(name))
        .await?
        .newest()?
        .1
        .salt
        .clone())
}

/// Sets a new password, and keeps the current one. `fresh_salt` is for a user that has no SCRAM keys. Returns `None` if the
/// user has both already.
///
/// # Errors
/// The user is unknown or has two passwords, or a member may not support that.
pub async fn rotate(
    admin: &Administrator,
    name: &str,
    password: &Secret,
    services: &[Service],
    fresh_salt: Salt,
) -> anyhow::Result<Option<UpdateOutcome>> {
    let views = PolicyViews::collect(admin, Some(name)).await?;
    let salt = views.newest()?.1.salt.clone().unwrap_or(fresh_salt);
    views.require_support("two passwords", false)?;
    let update = PolicyUpdate::RotatePassword {
        name: name.to_owned(),
        hashes: hash_with_salt(name, password, services, &salt),
    };
    // A user with two passwords accepts only a repetition.
    let is_repeated = merged(&views).contains_key(name);
    let outcome = views.commit(admin, update).await?;
    Ok((!is_repeated).then_some(outcome))
}

/// Removes a user's old password. Returns `None` if it has none.
///
/// # Errors
/// A connected client has logged in with it, or a member does not say whether one has. `is_forced` accepts both.
pub async fn discard_old(
    admin: &Administrator,
    name: &str,
    is_forced: bool,
) -> anyhow::Result<Option<UpdateOutcome>> {
    let views = PolicyViews::collect(admin, None).await?;
    let is_serving = views.newest()?.1.is_serving;
    let clients = match merged(&views).remove(name) {
        None if is_serving => return Ok(None),
        clients => clients.unwrap_or_default(),
    };
    ensure!(
        is_forced || clients.is_empty(),
        "nothing was changed: these clients have logged in with the old password, and could not connect again: {}{}\n\
         Restart them with the new password, or add --force",
        clients[..clients.len().min(MAX_NAMED_CLIENTS)].join(", "),
        if clients.len() > MAX_NAMED_CLIENTS {
            ", and more"
        } else {
            ""
        }
    );
    ensure!(
        is_forced || views.skipped().is_empty(),
        "nothing was changed: clients of these members may use the old password:\n  {}\nTo discard it anyway, add --force",
        views.skipped().join("\n  ")
    );
    let name = name.to_owned();
    let update = PolicyUpdate::DiscardOldPassword { name };
    views.commit(admin, update).await.map(Some)
}

fn merged(views: &PolicyViews) -> OldPasswords {
    let mut all = OldPasswords::new();
    for (name, clients) in views.all().flat_map(|view| &view.old_passwords) {
        all.entry(name.clone())
            .or_default()
            .extend_from_slice(clients);
    }
    all
}
