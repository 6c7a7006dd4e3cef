//! Summarises the access rules that this member enforces, and how they differ from the policy.

use super::files::{SASL_PROVIDER_KEY, is_own_password_file, jaas_users, stored_users};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fs;
use zooid_config::SaslConfig;
use zooid_config::internal::{
    ADMINISTRATORS_KEY, ConfigTexts, MemberConfig, Policy, is_access_setting, parse_extensions,
    users_in,
};
use zooid_health::internal::AccessReport;
use zooid_zab::internal::PolicyReport;

/// The key of all changed users in [`AccessReport::local_changes`].
pub(crate) const USERS: &str = "users";

/// The settings that require a login, and the scheme that they need.
const LOGIN_REQUIREMENTS: [&str; 4] = [
    "sessionRequireClientSASLAuth",
    "enforce.auth.enabled",
    "enforce.auth.schemes",
    SASL_PROVIDER_KEY,
];

/// New values of settings or users. `None` removes one.
pub(super) type Changes = BTreeMap<String, Option<String>>;

#[derive(Default)]
pub(crate) struct AccessSummary {
    pub(crate) report: AccessReport,
    /// The source of each user.
    pub(crate) users: BTreeMap<String, String>,
    /// What this member has changed outside the policy.
    pub(super) local_settings: Changes,
    pub(super) local_users: Changes,
    /// Covers password hashes even without a secret, so only the other members may see it.
    pub(super) deviation: PolicyReport,
}

impl AccessSummary {
    /// Reads the member's files.
    pub(super) fn new(member: &MemberConfig, policy: &Policy) -> AccessSummary {
        let sasl = &member.config.sasl;
        let (stored, jaas) = (stored_users(sasl, policy), jaas_users(sasl));
        let local_users = local_users(member, policy, &stored);
        let local_settings = local_settings(member, policy);
        let mut users = BTreeMap::new();
        for name in stored.keys().chain(&jaas) {
            let source = match policy.users.contains_key(name) && !local_users.contains_key(name) {
                _ if !stored.contains_key(name) => "JAAS",
                true => "policy",
                false => "password file",
            };
            let is_hidden = stored.contains_key(name) && jaas.contains(name);
            users.insert(
                name.clone(),
                format!("{}{source}", if is_hidden { "JAAS, and " } else { "" }),
            );
        }
        let logins = login_rules(member, policy);
        let mut rules = logins.clone();
        for name in users.keys() {
            let hash = stored.get(name).map_or("", |lines| comparable(lines));
            // An operator's files may have been salted on each host.
            let is_held = policy.users.contains_key(name) || local_users.contains_key(name);
            let hash = if is_held || !hash.contains('$') {
                hash
            } else {
                ""
            };
            rules.insert(format!("user {name}"), describe_secret(policy, hash));
        }
        let hashes = Vec::from_iter(
            local_users
                .iter()
                .map(|(name, it)| (name, it.as_deref().map(comparable))),
        );
        let changes = local_settings
            .iter()
            .map(|(name, value)| (name.clone(), conceal(policy, &(name, value))));
        let changed_users =
            (!local_users.is_empty()).then(|| (USERS.to_owned(), conceal(policy, &hashes)));
        let passwords = Vec::from_iter(stored.iter().map(|(name, it)| (name, comparable(it))));
        let (settings, auth) = (&member.config.settings, &member.config.settings.auth);
        let schemes = [settings.digest_auth, auth.x509, auth.ensemble, auth.key];
        let enforced = (logins, schemes, &settings.super_digest, passwords, &jaas);
        let deviation = PolicyReport {
            version: policy.version,
            changes: access_changes(policy, &local_settings, &hashes),
            rules: fingerprint(policy, &enforced).max(1),
        };
        // The next server reads the file as it is now.
        let file = member
            .values
            .file()
            .filter(|it| member.texts.config.is_some() && it.is_file());
        let texts = member.texts.updated(policy, &member.texts);
        let lines = texts.configured().into_iter().chain(texts.overridden());
        let lines = lines.filter(|(name, _)| is_access_setting(name));
        let report = AccessReport {
            version: policy.version,
            has_access_rules: policy.has_access_rules(),
            fingerprint: fingerprint(policy, &rules),
            local_changes: changes.chain(changed_users).collect(),
            settings: lines
                .map(|(name, value)| conceal(policy, &(name, Some(value))))
                .collect(),
            java_lines: member.missing_lines(file.and_then(|it| fs::read(it).ok()).as_deref()),
            java_users: stored.into_keys().filter(|it| !jaas.contains(it)).collect(),
            rules,
            ..AccessReport::default()
        };
        AccessSummary {
            report,
            users,
            local_settings,
            local_users,
            deviation,
        }
    }
}

/// The settings and users that the policy overrides, because a file was replaced.
pub(super) fn unsaved(texts: &ConfigTexts, sasl: &SaslConfig, policy: &Policy) -> Vec<String> {
    let [written, effective] = [&Policy::default(), policy].map(|it| stored_users(sasl, it));
    let differs = |name: &&String| {
        let [written, effective] =
            [&written, &effective].map(|it| it.get(*name).map(|it| comparable(it)));
        written != effective
    };
    let users = policy
        .users
        .keys()
        .filter(differs)
        .map(|name| format!("user {name}"));
    texts.unsaved(policy).into_iter().chain(users).collect()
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
    rules.map(|(name, value)| (name.to_owned(), value)).into()
}

/// The settings that this member has changed outside the policy.
fn local_settings(member: &MemberConfig, policy: &Policy) -> Changes {
    let mut local_settings = Changes::new();
    // Release 0.1.1 does not mark its lines. If commands manage the users, the required login goes with them.
    let has_own_users = (member.config.sasl.password_file.as_deref())
        .is_some_and(|it| is_own_password_file(it, &member.config));
    if member.texts.is_config_writable && has_own_users {
        let lines = member
            .texts
            .configured()
            .into_iter()
            .map(|(name, value)| (name, Some(value)));
        local_settings.extend(lines.filter(|(name, _)| {
            LOGIN_REQUIREMENTS.contains(&&**name) && !policy.settings.contains_key(name)
        }));
    }
    local_settings.extend(member.texts.local_changes(policy));
    local_settings
}

/// Computes [`PolicyReport::changes`] from the changed settings, and the hashes of the changed users.
fn access_changes(
    policy: &Policy,
    local_settings: &Changes,
    hashes: &[(&String, Option<&str>)],
) -> u32 {
    let mut access = local_settings.clone();
    access.retain(|key, _| is_access_setting(key));
    let flag = u32::from(access.contains_key(ADMINISTRATORS_KEY)) * PolicyReport::ADMINISTRATORS;
    match access.is_empty() && hashes.is_empty() {
        true => 0,
        false => (fingerprint(policy, &(access, hashes)) << 1).max(2) | flag,
    }
}

/// The users that differ from the policy, or else from the operator's password file.
fn local_users(
    member: &MemberConfig,
    policy: &Policy,
    stored: &BTreeMap<String, String>,
) -> Changes {
    let is_own = |path: &_| is_own_password_file(path, &member.config);
    let original = match member
        .config
        .sasl
        .password_file
        .as_deref()
        .is_some_and(is_own)
    {
        true => {
            let file = member
                .configured_password_file()
                .filter(|it| !is_own_password_file(it, &member.config));
            users_in(&file.and_then(|it| fs::read(it).ok()).unwrap_or_default())
        }
        false => stored.clone(),
    };
    let expected = |name| {
        policy
            .users
            .get(name)
            .map_or(original.get(name), |it| it.value.as_ref())
    };
    let names = stored
        .keys()
        .chain(original.keys())
        .chain(policy.users.keys());
    let changed = names.filter(|&name| {
        stored.get(name).map(|it| comparable(it)) != expected(name).map(|it| comparable(it))
    });
    changed
        .map(|name| (name.clone(), stored.get(name).cloned()))
        .collect()
}

/// A user's DIGEST-MD5 hash, which has no salt, or else all of its lines.
fn comparable(lines: &str) -> &str {
    lines.lines().find(|it| !it.contains('$')).unwrap_or(lines)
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
