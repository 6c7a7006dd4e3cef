//! Defines what an administrator asks a reload to change, and what a member reports.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use zooid_proto::Secret;
use zooid_sasl::{Service, users};

/// The edits that a member saves before it reloads.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Edits {
    /// New values by key. `None` removes the key.
    pub settings: BTreeMap<String, Option<String>>,
    /// A change of a user.
    pub user: Option<UserEdit>,
    /// Refuses the reload if it would also apply other changes to the configuration file.
    pub is_exclusive: bool,
    /// The keys whose new value is the default that replaces a line, because they were to be unset.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) defaults: BTreeSet<String>,
    /// Whether `None` only ends a local override, and leaves the policy in force.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_policy: bool,
}

/// A SASL user's new password hashes, or its removal.
#[derive(Clone, Serialize, Deserialize)]
pub struct UserEdit {
    pub(crate) name: String,
    /// Empty to remove the user.
    pub(crate) hashes: Vec<String>,
    /// Gives a new file the same decoy on all members, or comparing them would reveal which users exist.
    pub(super) decoy_seed: users::Seed,
    /// The lines of the same password with the user's current salt, if its new hashes cannot be compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub with_current_salt: Option<String>,
}

impl UserEdit {
    /// Hashes the password for the SASL `services`, as [`users::edit`] does. `None` removes the user.
    ///
    /// `random` seeds the salts and the decoy.
    pub fn new(
        name: &str,
        password: Option<&Secret>,
        services: &[Service],
        random: users::Seed,
    ) -> UserEdit {
        // Editing an empty password file yields a comment, the decoy, and the user's `NAME:HASH` lines. Only each `HASH` is kept.
        // A removal yields no such line.
        let file = users::edit(b"", name, password, services, &random);
        let hashes = file
            .lines()
            .filter_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        UserEdit {
            name: name.to_owned(),
            hashes: hashes.map(str::to_owned).collect(),
            decoy_seed: random,
            with_current_salt: None,
        }
    }

    /// The user's lines of a password file, or `None` for a removal.
    pub(super) fn lines(&self) -> Option<String> {
        if self.hashes.is_empty() {
            return None;
        }
        let line = |hash| format!("{}:{hash}\n", self.name);
        Some(self.hashes.iter().map(line).collect())
    }
}

/// The effect of a reload on one member.
#[derive(Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Plan {
    /// The settings that take effect.
    pub changes: Vec<Change>,
    /// The settings that take effect only after a restart.
    pub needs_restart: Vec<Change>,
    /// Whether the edited user exists before the reload.
    pub has_user: bool,
    /// Whether it has the new password already.
    #[serde(default)]
    pub has_password: bool,
    /// Whether all users stay as they are, and where they are stored.
    #[serde(default)]
    pub keeps_users: bool,
    /// The number of connected clients that lose access.
    pub locked_out_count: usize,
    /// The first of those clients.
    pub locked_out: Vec<LockedOutClient>,
    /// Findings that do not prevent the reload.
    pub warnings: Vec<String>,
    /// The resulting settings that members should agree on.
    pub settings: BTreeMap<String, String>,
    /// The member's server ID, unless it is standalone.
    pub id: Option<i64>,
    /// The server IDs in its membership.
    pub members: Vec<i64>,
    /// Differs if the configuration has changed since the plan was made.
    pub fingerprint: String,
    /// Its part about the policy.
    #[serde(default)]
    pub policy: PolicyPlan,
}

/// What a member contributes to a change of the policy.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PolicyPlan {
    /// Whether it can submit the change.
    pub is_serving: bool,
    /// The version that its files include. After a restore, that can be ahead of the policy.
    pub saved_version: i64,
    /// Whether the first user must also enable the scheme.
    pub enables_sasl: bool,
    /// The keys to unset that only its configuration sets.
    pub only_in_file: BTreeSet<String>,
    /// The keys to unset whose line a default can replace, or has replaced.
    pub defaults: BTreeMap<String, String>,
    /// The value and the source of each reloadable setting afterwards, by key.
    pub sources: BTreeMap<String, (String, String)>,
}

/// A setting's change. Secrets are hidden.
#[derive(Debug, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Change {
    /// The key.
    pub key: String,
    /// The value before, if the key was set.
    pub old: Option<String>,
    /// The value after, if the key is set.
    pub new: Option<String>,
}

/// A client that could not connect again after the reload.
#[derive(Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LockedOutClient {
    /// Its address.
    pub address: SocketAddr,
    /// Its session ID, in hexadecimal.
    pub session: String,
    /// Its logins, as `scheme:user`.
    pub users: Vec<String>,
    /// The nodes that are deleted when its session expires.
    pub ephemerals: usize,
}

impl Edits {
    /// Turns the `--unset` of `key` into an override of its line with `default`.
    pub fn unset_to_default(&mut self, key: &str, default: &str) {
        (self.settings).insert(key.to_owned(), Some(default.to_owned()));
        self.defaults.insert(key.to_owned());
    }
}
