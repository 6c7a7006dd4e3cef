//! Defines the replicated policy: the last change of each user and of each ensemble-wide setting.

use std::collections::{BTreeMap, BTreeSet};

use zooid_proto::internal::POLICY_MAGIC;
use zooid_proto::{JuteError, Reader, Writer};

use crate::auth::listed;
use crate::keys::Key;
use crate::lookup;
use crate::reloadable::is_reloadable;

const FORMAT: i32 = 1;

/// Stores [`PolicyEntry::is_edit`] among the hints, where release 0.1.2 takes it for the fingerprint of no line.
const EDIT_HINT: i64 = i64::from_be_bytes(*b"zpl-edit");

/// The users and settings that travel with the data. The default stands for a tree without a policy.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Policy {
    /// Random. It distinguishes the versions of different ensembles.
    pub id: i64,
    /// The time of the last change in Unix ms, so that it also rises across a restore.
    pub version: i64,
    /// Random. It keys the members' fingerprints and their answers to unknown users.
    pub secret: [u8; 32],
    /// By key.
    pub settings: BTreeMap<String, PolicyEntry>,
    /// A user's value is its lines of a password file.
    pub users: BTreeMap<String, PolicyEntry>,
}

/// The last change of a setting or user.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct PolicyEntry {
    /// The version of the policy that made the change.
    pub version: i64,
    /// `None` after a removal, which outdated files must still learn of.
    pub value: Option<String>,
    /// Whether it came from an operator's file, so that deleting the line there removes a setting.
    pub is_edit: bool,
    /// Only members that run release 0.1.2 supply and read these fingerprints of their own lines.
    pub hints_for_0_1_2: BTreeSet<i64>,
}

/// Whether the policy holds this setting. The other reloadable ones can differ between members.
pub fn is_replicated(name: &str) -> bool {
    use Key::{LogLevel, MaxTreeBytes, ReconfigEnabled, SaslPasswordFile};
    lookup::find(name).is_some_and(|spec| {
        is_reloadable(spec.key)
            && !matches!(
                spec.key,
                LogLevel | MaxTreeBytes | ReconfigEnabled | SaslPasswordFile
            )
    })
}

/// Whether a reloadable setting decides who has access, in Apache ZooKeeper too.
pub(crate) fn is_login_setting(name: &str) -> bool {
    lookup::find(name).is_some_and(|spec| {
        matches!(
            spec.key,
            Key::AuthProvider
                | Key::SuperDigest
                | Key::SaslSuperUser
                | Key::AllowSaslFailedClients
                | Key::EnforceAuthEnabled
                | Key::EnforceAuthSchemes
                | Key::SessionRequireClientSaslAuth
        )
    })
}

/// Whether a reloadable setting decides who has access.
pub(crate) fn is_access_setting(name: &str) -> bool {
    is_login_setting(name)
        || [Key::ApiAccess, Key::Administrators]
            .map(|key| key.spec().name)
            .contains(&name)
}

/// Whether the operator's `line` would refuse a client that the other value of this setting admits.
pub(crate) fn is_stricter(name: &str, line: &str, in_force: &str) -> bool {
    let is_on = |value: &str| value.eq_ignore_ascii_case("true");
    let has_more = || {
        listed(in_force)
            .iter()
            .any(|it| !it.is_empty() && !listed(line).contains(it))
    };
    let reach = |value: &str| match &*value.to_ascii_lowercase() {
        "none" => 0,
        "all" => 2,
        _ => 1,
    };
    lookup::find(name).is_some_and(|spec| match spec.key {
        Key::SessionRequireClientSaslAuth | Key::EnforceAuthEnabled => {
            is_on(line) && !is_on(in_force)
        }
        Key::AllowSaslFailedClients => is_on(in_force) && !is_on(line),
        Key::EnforceAuthSchemes | Key::SuperDigest | Key::SaslSuperUser | Key::Administrators => {
            has_more()
        }
        Key::ApiAccess => reach(line) < reach(in_force),
        _ => false,
    })
}

/// Whether removing this value would refuse a client that it admits.
pub(crate) fn is_stricter_without(name: &str, in_force: &str) -> bool {
    // Without schemes, a required login is invalid and not stricter.
    name != Key::EnforceAuthSchemes.spec().name && is_stricter(name, "", in_force)
}

impl Policy {
    /// Whether this is more than the default.
    pub fn exists(&self) -> bool {
        self.version > 0
    }

    /// Whether it has a user that was not removed.
    pub fn has_users(&self) -> bool {
        self.users.values().any(|entry| entry.value.is_some())
    }

    /// Whether a server that ignores this policy may admit or refuse other clients.
    pub fn has_access_rules(&self) -> bool {
        let mut set = self.settings.iter().filter(|it| it.1.value.is_some());
        self.has_users() || set.any(|(name, _)| is_access_setting(name))
    }

    /// The version that last changed a user or a setting about access, or 0.
    pub fn access_version(&self) -> i64 {
        let settings = self.settings.iter().filter(|it| is_access_setting(it.0));
        settings
            .chain(&self.users)
            .map(|it| it.1.version)
            .fold(0, i64::max)
    }

    /// Whether it may have the hash of a password.
    pub fn has_hashes(&self) -> bool {
        self.has_users() || self.settings.contains_key(Key::SuperDigest.spec().name)
    }

    /// Returns to the values of `earlier` with a new version, so that files which include this one follow.
    pub fn revert_to(&mut self, earlier: &Policy) {
        self.version = self.version.max(earlier.version) + 1;
        for (entries, wanted) in [
            (&mut self.settings, &earlier.settings),
            (&mut self.users, &earlier.users),
        ] {
            entries.values_mut().for_each(|entry| entry.value = None);
            entries.extend(wanted.clone());
            entries
                .values_mut()
                .for_each(|entry| entry.version = self.version);
        }
    }

    /// Removes everything from which a password could be guessed. Requirements and removed users remain.
    pub fn redact(&mut self) {
        self.secret = [0; 32];
        self.users.retain(|_, entry| entry.value.is_none());
        self.settings.remove(Key::SuperDigest.spec().name);
    }

    /// Returns the data of the policy's node.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = POLICY_MAGIC.to_vec();
        let to = &mut Writer::for_network(&mut bytes);
        to.i32(FORMAT);
        to.i64(self.id);
        to.i64(self.version);
        to.raw(&self.secret);
        for entries in [&self.settings, &self.users] {
            to.count(Some(entries.len()));
            for (name, entry) in entries {
                to.buf(Some(name.as_bytes()));
                to.i64(entry.version);
                to.buf(entry.value.as_deref().map(str::as_bytes));
                let mut hints = Vec::from_iter(entry.hints_for_0_1_2.iter().copied());
                hints.extend(entry.is_edit.then_some(EDIT_HINT));
                to.count(Some(hints.len()));
                hints.into_iter().for_each(|it| to.i64(it));
            }
        }
        bytes
    }

    /// Reads the result of [`Policy::encode`]. Nothing is skipped, because it could be a login requirement.
    pub fn decode(bytes: &[u8]) -> Result<Policy, String> {
        let from = &mut Reader::new(bytes.strip_prefix(POLICY_MAGIC).ok_or("it is malformed")?);
        if !matches!(from.i32(), Ok(FORMAT)) {
            return Err("it has the format of a later release".to_owned());
        }
        let policy = Policy::read(from)
            .ok()
            .filter(|it| it.exists() && from.remaining() == 0);
        let policy = policy.ok_or("it is malformed")?;
        match policy.settings.keys().find(|name| !is_replicated(name)) {
            Some(name) => Err(format!("it has the unknown setting {name:?}")),
            None => Ok(policy),
        }
    }

    fn read(from: &mut Reader<'_>) -> Result<Policy, JuteError> {
        let mut policy = Policy::default();
        (policy.id, policy.version) = (from.i64()?, from.i64()?);
        policy.secret.copy_from_slice(from.take(32)?);
        let text = |from: &mut Reader<'_>| -> Result<Option<String>, JuteError> {
            Ok(from.buf()?.map(|it| String::from_utf8_lossy(&it).into()))
        };
        for entries in [&mut policy.settings, &mut policy.users] {
            for _ in 0..from.count()?.unwrap_or(0) {
                let (name, version, value) = (text(from)?, from.i64()?, text(from)?);
                let hints = (0..from.count()?.unwrap_or(0)).map(|_| from.i64());
                let mut hints_for_0_1_2 = hints.collect::<Result<BTreeSet<_>, _>>()?;
                entries.insert(
                    name.unwrap_or_default(),
                    PolicyEntry {
                        version,
                        value,
                        is_edit: hints_for_0_1_2.remove(&EDIT_HINT),
                        hints_for_0_1_2,
                    },
                );
            }
        }
        Ok(policy)
    }
}
