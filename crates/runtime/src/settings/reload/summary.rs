//! Summarises the access rules that this member enforces, and how they differ from the policy.

use super::edits::{has_kerberos, jaas_users};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use zooid_config::internal::{
    Lines, MemberConfig, OverriddenLine, Policy, PolicyEdits, SECRET_PASSWORDS_KEY,
    comparable_hash, has_secret_passwords, parse_extensions,
};
use zooid_health::internal::AccessReport;

/// The key of all changed users in [`AccessReport::local_changes`].
pub(crate) const USERS: &str = "users";

#[derive(Default)]
pub(crate) struct AccessSummary {
    pub(crate) report: AccessReport,
    /// The source of each user.
    pub(crate) users: BTreeMap<String, String>,
    /// Whether clients can log in with Kerberos, and so under other names than those of `users`.
    pub(crate) has_kerberos: bool,
    /// The operator's lines that have no effect.
    pub(super) overridden: Vec<OverriddenLine>,
    /// The overrides that only this member has.
    pub(crate) local_changes: PolicyEdits,
    /// The changed lines of the names that the policy holds.
    pub(crate) pending_edits: PolicyEdits,
    /// Those of them that are not among `local_changes`, because they change no value.
    pub(crate) idle_edits: PolicyEdits,
    /// The names whose local changes stand for the operator's lines.
    pub(crate) edited_names: BTreeSet<String>,
}

impl AccessSummary {
    /// Reads the JAAS file and the configuration file.
    pub(super) fn new(member: &MemberConfig, policy: &Policy) -> AccessSummary {
        let sources = &member.sources;
        let (stored, jaas) = (sources.users(policy), jaas_users(&member.config.sasl));
        let local_changes = sources.local_changes(policy);
        let overridden = sources.overridden(policy);
        let mut rules = login_rules(member, policy);
        for name in stored.keys().chain(&jaas) {
            let hash = stored.get(name).map_or("", |lines| comparable_hash(lines));
            // An operator's files may have been salted on each host.
            let is_held = policy.users.contains_key(name) || local_changes.users.contains_key(name);
            let hash = if is_held || !hash.contains('$') {
                hash
            } else {
                ""
            };
            rules.insert(format!("user {name}"), describe_secret(policy, hash));
        }
        // The next server reads the file as it is now.
        let file = member.values.file().filter(|it| it.is_file());
        let stricter = overridden.iter().filter(|it| it.is_stricter);
        let report = AccessReport {
            version: policy.version,
            has_access_rules: policy.has_access_rules(),
            fingerprint: fingerprint(policy, &rules),
            overridden: overridden.iter().map(|it| it.name.clone()).collect(),
            unset: (stricter.clone().filter(|it| it.is_unset))
                .map(|it| it.name.clone())
                .collect(),
            stricter: stricter.map(|it| it.name.clone()).collect(),
            local_changes: fingerprints_of(&local_changes, policy),
            held_lines: fingerprints_of(&sources.held_lines(policy), policy),
            java_lines: member
                .missing_lines(&file.and_then(|it| fs::read(it).ok()).unwrap_or_default()),
            java_users: stored
                .keys()
                .filter(|it| !jaas.contains(*it))
                .cloned()
                .collect(),
            rules,
            ..AccessReport::default()
        };
        AccessSummary {
            report,
            users: user_sources(member, policy, &stored, &jaas),
            has_kerberos: has_kerberos(&member.config.sasl),
            overridden,
            local_changes,
            pending_edits: sources.pending_edits(policy),
            idle_edits: sources.idle_edits(policy),
            edited_names: sources.edited_names(policy),
        }
    }

    /// The edits that override the policy on this member.
    pub(super) fn overriding_edits(&self) -> PolicyEdits {
        let mut edits = self.pending_edits.clone();
        (edits.settings).retain(|key, line| self.local_changes.settings.get(key) == Some(line));
        (edits.users).retain(|name, lines| self.local_changes.users.get(name) == Some(lines));
        edits
    }
}

fn user_sources(
    member: &MemberConfig,
    policy: &Policy,
    stored: &Lines,
    jaas: &BTreeSet<String>,
) -> BTreeMap<String, String> {
    let mut users = BTreeMap::from_iter(jaas.iter().map(|name| (name.clone(), "JAAS".to_owned())));
    for name in stored.keys() {
        let source = match member.sources.is_policy_user(name, policy) {
            true => "policy",
            false => "password file",
        };
        let hidden = if jaas.contains(name) {
            "JAAS, and "
        } else {
            ""
        };
        users.insert(name.clone(), format!("{hidden}{source}"));
    }
    users
}

/// Members of release 0.1.2 compare these with their own, so their input must not change.
fn fingerprints_of(changes: &PolicyEdits, policy: &Policy) -> BTreeMap<String, u32> {
    let settings = (changes.settings.iter())
        .map(|(name, value)| (name.clone(), conceal(policy, &(name, value))));
    let hashes = Vec::from_iter(
        (changes.users.iter()).map(|(name, it)| (name, it.as_deref().map(comparable_hash))),
    );
    let users = (!hashes.is_empty()).then(|| (USERS.to_owned(), conceal(policy, &hashes)));
    settings.chain(users).collect()
}

fn login_rules(member: &MemberConfig, policy: &Policy) -> BTreeMap<String, String> {
    let (config, settings) = (&member.config, &member.config.settings);
    let list = |mut items: Vec<String>| {
        items.sort();
        format!("[{}]", items.join(","))
    };
    let administrators = parse_extensions(config).administrators.into_iter();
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
    // Members of release 0.1.2 must get the same fingerprint while the setting is off.
    if has_secret_passwords(&parse_extensions(config)) {
        rules.insert(SECRET_PASSWORDS_KEY.to_owned(), "true".to_owned());
    }
    rules
}

fn describe_secret(policy: &Policy, hash: &str) -> String {
    match conceal(policy, &hash) {
        0 => "set".to_owned(),
        fingerprint => format!("set ({fingerprint:08x})"),
    }
}

/// Anyone can read a fingerprint, so a hash enters one only under the policy's secret.
fn conceal(policy: &Policy, value: &impl serde::Serialize) -> u32 {
    match policy.secret == [0; 32] {
        true => 0,
        false => fingerprint(policy, value),
    }
}

fn fingerprint(policy: &Policy, value: &impl serde::Serialize) -> u32 {
    let json = serde_json::to_vec(value).expect("all keys are strings");
    let digest = Sha256::new_with_prefix(policy.secret)
        .chain_update(json)
        .finalize();
    u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]])
}
