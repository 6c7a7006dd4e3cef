//! Summarises the access rules that this member enforces, and how they differ from the policy.
//!
//! - A *rule* is a named setting or user that decides who has access. Members compare their rules to detect differences.
//! - A *stored* user has password hashes in a password file or the policy. The JAAS file can define the same name too.

use super::edits::{has_kerberos, jaas_users};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::{fmt, fs};
use zooid_config::{
    ChangeSet, Lines, MemberConfig, OverriddenLine, Policy, SECRET_PASSWORDS_KEY, comparable_hash,
};
use zooid_health::AccessReport;

/// The key of all changed users in [`AccessReport::local_changes`].
pub(crate) const USERS: &str = "users";

/// The access rules of this member, as of the last change.
#[derive(Default)]
pub(crate) struct AccessSummary {
    /// The part that other members and `zooid status` see.
    pub(crate) report: AccessReport,
    /// The source of each user.
    pub(crate) users: BTreeMap<String, UserSource>,
    /// Whether clients can log in with Kerberos, and so under other names than those of `users`.
    pub(crate) has_kerberos: bool,
    /// The operator's lines that have no effect.
    pub(super) overridden: Vec<OverriddenLine>,
    /// The overrides that only this member has.
    pub(crate) local_changes: ChangeSet,
    /// The changed lines of the names that the policy holds.
    pub(crate) pending_edits: ChangeSet,
    /// Those of them that are not among `local_changes`, because they change no value.
    pub(crate) idle_edits: ChangeSet,
    /// The names whose local changes stand for the operator's lines.
    pub(crate) edited_names: BTreeSet<String>,
}

/// What defines a user's password. It is displayed as in `zooid user list`.
#[derive(Clone, Copy)]
pub(crate) enum UserSource {
    Jaas,
    Policy { is_also_in_jaas: bool },
    PasswordFile { is_also_in_jaas: bool },
}

impl UserSource {
    pub(crate) fn is_in_jaas(self) -> bool {
        match self {
            UserSource::Jaas => true,
            UserSource::Policy { is_also_in_jaas }
            | UserSource::PasswordFile { is_also_in_jaas } => is_also_in_jaas,
        }
    }
}

impl fmt::Display for UserSource {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self {
            UserSource::Jaas => return formatter.write_str("JAAS"),
            UserSource::Policy { .. } => "policy",
            UserSource::PasswordFile { .. } => "password file",
        };
        let prefix = if self.is_in_jaas() { "JAAS, and " } else { "" };
        write!(formatter, "{prefix}{name}")
    }
}

impl AccessSummary {
    /// Summarises the `running` configuration under `policy`. It reads the JAAS file and the configuration file.
    pub(super) fn new(running: &MemberConfig, policy: &Policy) -> AccessSummary {
        let sources = &running.sources;
        let (stored, jaas) = (sources.users(policy), jaas_users(&running.config.sasl));
        let local_changes = sources.local_changes(policy);
        let overridden = sources.overridden(policy);
        let mut rules = login_rules(running, policy);
        // Each user is a rule too. A user that only the JAAS file defines has no stored hash, so only its name is compared.
        for name in stored.keys().chain(&jaas) {
            let hash = stored.get(name).map_or("", |lines| comparable_hash(lines));
            // A user in the policy or among the local changes is expected to have the same salt on all members, as a command gives it.
            // Other lines may have been salted on each host. Equal passwords would then look different, so their hash is left out.
            let has_shared_salt =
                policy.users.contains_key(name) || local_changes.users.contains_key(name);
            // Only SCRAM keys contain `$`. A DIGEST-MD5 hash has no salt.
            let is_salted = hash.contains('$');
            let comparable = if is_salted && !has_shared_salt {
                ""
            } else {
                hash
            };
            rules.insert(format!("user {name}"), describe_secret(policy, comparable));
        }
        let names_of = |is_listed: fn(&OverriddenLine) -> bool| {
            let listed = overridden.iter().filter(move |line| is_listed(line));
            listed.map(|line| line.name.clone())
        };
        // After a rollback to Apache ZooKeeper, Java would read the configuration file as it is now, and only the JAAS users.
        // The report lists what it would lack. A pipe cannot be read again, so it counts as empty, like an unreadable file.
        let file = running.values.file().filter(|it| it.is_file());
        let text = file.and_then(|it| fs::read(it).ok()).unwrap_or_default();
        let unknown_to_java = stored.keys().filter(|name| !jaas.contains(*name));
        let report = AccessReport {
            version: policy.version,
            has_access_rules: policy.has_access_rules(),
            fingerprint: fingerprint(policy, &rules),
            overridden: names_of(|_| true).collect(),
            // A line is stricter if it would refuse clients that are now admitted, and unset if `--unset` has put the default in force.
            unset: names_of(|line| line.is_stricter && line.is_unset).collect(),
            stricter: names_of(|line| line.is_stricter).collect(),
            local_changes: fingerprints_of(&local_changes, policy),
            held_lines: fingerprints_of(&sources.held_lines(policy), policy),
            java_lines: running.missing_lines(&text),
            java_users: unknown_to_java.cloned().collect(),
            rules,
            ..AccessReport::default()
        };
        AccessSummary {
            report,
            users: user_sources(running, policy, &stored, &jaas),
            has_kerberos: has_kerberos(&running.config.sasl),
            overridden,
            local_changes,
            pending_edits: sources.pending_edits(policy),
            idle_edits: sources.idle_edits(policy),
            edited_names: sources.edited_names(policy),
        }
    }

    /// The pending edits that override the policy on this member: those whose line is also the local change in force.
    pub(super) fn overriding_edits(&self) -> ChangeSet {
        let mut edits = self.pending_edits.clone();
        (edits.settings).retain(|key, line| self.local_changes.settings.get(key) == Some(line));
        (edits.users).retain(|name, lines| self.local_changes.users.get(name) == Some(lines));
        edits
    }
}

/// Returns the source of each user: of the `stored` ones, which have password hashes, and of those in the JAAS file.
fn user_sources(
    running: &MemberConfig,
    policy: &Policy,
    stored: &Lines,
    jaas: &BTreeSet<String>,
) -> BTreeMap<String, UserSource> {
    let mut users = BTreeMap::from_iter(jaas.iter().map(|name| (name.clone(), UserSource::Jaas)));
    for name in stored.keys() {
        let is_also_in_jaas = jaas.contains(name);
        let source = if running.sources.is_policy_user(name, policy) {
            UserSource::Policy { is_also_in_jaas }
        } else {
            UserSource::PasswordFile { is_also_in_jaas }
        };
        users.insert(name.clone(), source);
    }
    users
}

/// Returns a fingerprint for each changed setting, and one under [`USERS`] for all changed users together.
///
/// Members of the previous release compare these with their own, so their input must not change.
fn fingerprints_of(changes: &ChangeSet, policy: &Policy) -> BTreeMap<String, u32> {
    let mut fingerprints = BTreeMap::new();
    for (key, value) in &changes.settings {
        fingerprints.insert(key.clone(), conceal(policy, &(key, value)));
    }
    if !changes.users.is_empty() {
        let users = changes.users.iter();
        // `comparable_hash` prefers the unsalted hash, which is equal wherever the passwords are. `None` is a removed user.
        let hashes = users.map(|(name, lines)| (name, lines.as_deref().map(comparable_hash)));
        fingerprints.insert(USERS.to_owned(), conceal(policy, &Vec::from_iter(hashes)));
    }
    fingerprints
}

/// Describes each setting that decides who has access, by name, in a form that members can compare.
fn login_rules(running: &MemberConfig, policy: &Policy) -> BTreeMap<String, String> {
    let (config, settings) = (&running.config, &running.config.settings);
    // The order of the items has no meaning, so it must not make members differ.
    let list = |mut items: Vec<String>| {
        items.sort();
        format!("[{}]", items.join(","))
    };
    // Each administrator has a name and the hash of its credential,
    // of which eight characters suffice for a comparison.
    let administrators = config.administrators.iter();
    let administrators = administrators.map(|(hash, name)| format!("{name}:{hash:.8}"));
    let super_digest = settings
        .super_digest
        .as_ref()
        .map(|it| describe_secret(policy, it));
    let rules = [
        (
            "the required login",
            list(settings.enforced_schemes.clone()),
        ),
        ("the scheme sasl", settings.auth.sasl.to_string()),
        (
            "allowSaslFailedClients",
            settings.auth.keeps_sasl_failed.to_string(),
        ),
        ("skipACL", settings.skip_acl.to_string()),
        (
            "api.access",
            format!("{:?}", config.admin.api).to_lowercase(),
        ),
        ("superUser", list(settings.auth.sasl_super_users.clone())),
        ("superDigest", super_digest.unwrap_or("unset".to_owned())),
        ("administrators", list(administrators.collect())),
    ];
    let mut rules = BTreeMap::from(rules.map(|(name, value)| (name.to_owned(), value)));
    // It is listed only when it is on, as in the fingerprints of the previous release.
    if config.secret_passwords == Some(true) {
        rules.insert(SECRET_PASSWORDS_KEY.to_owned(), "true".to_owned());
    }
    rules
}

/// Says that a password is set, with a fingerprint of its hash if the policy has a secret to conceal that.
fn describe_secret(policy: &Policy, hash: &str) -> String {
    match conceal(policy, &hash) {
        // The policy has no secret.
        0 => "set".to_owned(),
        fingerprint => format!("set ({fingerprint:08x})"),
    }
}

/// The fingerprint of a value that may hold a password hash, or 0 while the policy has no secret.
///
/// Anyone can read a fingerprint, so without the secret it would let them guess the password.
fn conceal(policy: &Policy, value: &impl serde::Serialize) -> u32 {
    if policy.has_secret() {
        fingerprint(policy, value)
    } else {
        0
    }
}

/// The first 32 bits of the SHA-256 of the policy's secret and the JSON of `value`.
fn fingerprint(policy: &Policy, value: &impl serde::Serialize) -> u32 {
    let json = serde_json::to_vec(value).expect("all keys are strings");
    let digest = Sha256::new_with_prefix(policy.secret)
        .chain_update(json)
        .finalize();
    u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]])
}
