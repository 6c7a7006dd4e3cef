//! Defines the replicated policy: the last change of each user and of each ensemble-wide setting, and the subtree ACLs.
//!
//! Commands change the policy, and a znode stores it. Each member also saves its entries in its own files, with a marker. A
//! *removal* is an entry without a value. A *subtree ACL* applies to all nodes below a path, besides their own ACLs. A
//! stored entry ends with *tags*; unknown ones are dropped.

use std::collections::{BTreeMap, BTreeSet};

use zooid_proto::jute::List;
use zooid_proto::records::Acl;
use zooid_proto::reserved::POLICY_MAGIC;
use zooid_proto::{Jute, JuteError, Reader, Writer};

use crate::keys::lookup;
use crate::keys::table::Key;
use crate::overrides::reloadable::is_reloadable;
use crate::sections::auth::listed;

const FORMAT: i32 = 1;

/// Appends the subtree ACLs to [`FORMAT`]. It is used only while there is one.
const FORMAT_WITH_SUBTREE_ACLS: i32 = 2;

/// The stored name of a removed [`SECRET_PASSWORDS_KEY`] has this prefix.
const REMOVED_LATER_SETTING: &str = "authProvider.removed-";

/// The key that makes session passwords secret.
pub const SECRET_PASSWORDS_KEY: &str = "session.secretPasswords";

/// The entry whose only tag is the [`PasswordMode`]. The previous release keeps it, as the removal of an unused provider.
const PASSWORD_MODE_ENTRY: &str = "authProvider.removed-session.passwordMode";

/// The tag that stores [`PolicyEntry::is_edit`].
const EDIT_TAG: i64 = i64::from_be_bytes(*b"zpl-edit");

/// The users and settings that travel with the data. The default stands for a tree without a policy.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Policy {
    /// Random. It distinguishes the versions of different ensembles.
    pub id: i64,
    /// The time of the last change in Unix ms, so that it also rises across a restore.
    pub version: i64,
    /// Random. It keys the members' fingerprints, their answers to unknown users, and secret session passwords.
    pub secret: [u8; 32],
    /// By key.
    pub settings: BTreeMap<String, PolicyEntry>,
    /// A user's value is its lines of a password file.
    pub users: BTreeMap<String, PolicyEntry>,
    /// By path. They have no form in any file, so a removal leaves no entry.
    pub subtree_acls: BTreeMap<String, SubtreeAcl>,
    /// What the members have agreed about session passwords. They set it themselves.
    pub password_mode: PasswordMode,
}

/// The ensemble-wide state of session passwords. The discriminants are stored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PasswordMode {
    /// Only a member with `session.secretPasswords=true` issues secret passwords.
    #[default]
    Unset = 0,
    /// Every member has reported support for secret passwords, so they are the default while the ensemble is secured.
    Secret = 1,
    /// Every member has turned them off, so a session that began with a secret password may now have the public one.
    Public = 2,
}

/// The rules at one path. At least one of them is set.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SubtreeAcl {
    /// The ACL that a request must pass, besides that of its node.
    pub enforced: Option<Vec<Acl<'static>>>,
    /// The ACL whose denials are only counted.
    pub trial: Option<Vec<Acl<'static>>>,
}

/// The last change of a setting or user.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct PolicyEntry {
    /// The version of the policy that made the change.
    pub version: i64,
    /// `None` after a removal, which outdated files must still learn of.
    pub value: Option<String>,
    /// Whether it stands for the operator's line: an adopted edit, or the default that `--unset` has put in its place.
    pub is_edit: bool,
}

/// Whether the policy can hold this setting: it must be reloadable, and the same on all members.
///
/// Four of the exceptions describe one member or its host. The fifth, `reconfigEnabled`, cannot be switched off on a running member,
/// so the member could not follow every change of the policy.
pub fn is_replicated(name: &str) -> bool {
    use Key::{LeaderPriority, LogLevel, MaxTreeBytes, ReconfigEnabled, SaslPasswordFile};
    lookup::find(name).is_some_and(|spec| {
        is_reloadable(spec.key)
            && !matches!(
                spec.key,
                LeaderPriority | LogLevel | MaxTreeBytes | ReconfigEnabled | SaslPasswordFile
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

/// Whether a reloadable setting decides who has access, including those that only Zooid has.
pub fn is_access_setting(name: &str) -> bool {
    is_login_setting(name)
        || [Key::ApiAccess, Key::Administrators, Key::SecretPasswords]
            .map(|key| key.spec().name)
            .contains(&name)
}

/// Whether the operator's `line` would refuse a client that the other value of this setting admits.
pub fn is_stricter(name: &str, line: &str, in_force: &str) -> bool {
    let is_on = |value: &str| value.eq_ignore_ascii_case("true");
    // Each listed scheme or identity admits more clients, so a line that lacks one is stricter. An empty item names nobody.
    let lists_more_in_force = || {
        listed(in_force)
            .iter()
            .any(|it| !it.is_empty() && !listed(line).contains(it))
    };
    // The callers that a value of `api.access` admits: none, the local ones (also for an empty value), or all.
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
            lists_more_in_force()
        }
        Key::ApiAccess => reach(line) < reach(in_force),
        _ => false,
    })
}

/// Whether removing this value would refuse a client that it admits.
pub(crate) fn is_stricter_without(name: &str, in_force: &str) -> bool {
    // Without schemes, a required login is invalid and not stricter.
    let is_list_of_schemes = name == Key::EnforceAuthSchemes.spec().name;
    let removed = "";
    !is_list_of_schemes && is_stricter(name, removed, in_force)
}

impl Policy {
    /// Whether a policy was committed. The default, with version 0, stands for none.
    pub fn exists(&self) -> bool {
        self.version > 0
    }

    /// Whether [`Policy::secret`] is set. A tree without a policy has none, and neither has a redacted one.
    pub fn has_secret(&self) -> bool {
        self.secret != [0; 32]
    }

    /// Whether it has a user that was not removed.
    pub fn has_users(&self) -> bool {
        self.users.values().any(|entry| entry.value.is_some())
    }

    /// Whether a server that ignores this policy may admit or refuse other clients.
    pub fn has_access_rules(&self) -> bool {
        let mut set = self
            .settings
            .iter()
            .filter(|(_, entry)| entry.value.is_some());
        self.has_users()
            || !self.subtree_acls.is_empty()
            || set.any(|(name, _)| is_access_setting(name))
    }

    /// Whether it requires a login or enforces a subtree ACL.
    pub fn restricts_clients(&self) -> bool {
        let is_on = |key: Key| {
            let entry = self.settings.get(key.spec().name);
            let value = entry.and_then(|it| it.value.as_deref());
            value.is_some_and(|it| it.eq_ignore_ascii_case("true"))
        };
        is_on(Key::SessionRequireClientSaslAuth)
            || is_on(Key::EnforceAuthEnabled)
            || self.subtree_acls.values().any(|it| it.enforced.is_some())
    }

    /// Whether it has no user, setting or subtree ACL, and no removal of one.
    pub fn has_only_secret(&self) -> bool {
        self.settings.is_empty() && self.users.is_empty() && self.subtree_acls.is_empty()
    }

    /// The version that last changed a user or a setting about access, or 0.
    pub fn access_version(&self) -> i64 {
        let settings = self
            .settings
            .iter()
            .filter(|(name, _)| is_access_setting(name));
        settings
            .chain(&self.users)
            .map(|(_, entry)| entry.version)
            .fold(0, i64::max)
    }

    /// Whether it may have the hash of a password.
    pub fn has_hashes(&self) -> bool {
        self.has_users() || self.settings.contains_key(Key::SuperDigest.spec().name)
    }

    /// Returns to the values of `earlier`, as a restore does, with a version above both policies.
    ///
    /// Members' files may already include `self`, and an entry replaces a saved value only if its version is higher than the file's.
    /// So every entry gets the new version. The ID stays, because versions are only comparable under the same ID.
    pub fn revert_to(&mut self, earlier: &Policy) {
        self.version = self.version.max(earlier.version) + 1;
        self.subtree_acls.clone_from(&earlier.subtree_acls);
        for (entries, wanted) in [
            (&mut self.settings, &earlier.settings),
            (&mut self.users, &earlier.users),
        ] {
            // A name that `earlier` lacks stays as a removal, so that the files learn of it.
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
        let has_subtree_acls = !self.subtree_acls.is_empty();
        to.i32(match has_subtree_acls {
            true => FORMAT_WITH_SUBTREE_ACLS,
            false => FORMAT,
        });
        to.i64(self.id);
        to.i64(self.version);
        to.raw(&self.secret);
        for entries in [&self.stored_settings(), &self.users] {
            to.count(Some(entries.len()));
            for (name, entry) in entries {
                to.buf(Some(name.as_bytes()));
                to.i64(entry.version);
                to.buf(entry.value.as_deref().map(str::as_bytes));
                let tag = match name.as_str() {
                    PASSWORD_MODE_ENTRY => Some(self.password_mode as i64),
                    _ => entry.is_edit.then_some(EDIT_TAG),
                };
                to.count(Some(tag.iter().len()));
                tag.into_iter().for_each(|it| to.i64(it));
            }
        }
        if has_subtree_acls {
            to.count(Some(self.subtree_acls.len()));
            for (path, rules) in &self.subtree_acls {
                to.buf(Some(path.as_bytes()));
                rules.enforced.write(to);
                rules.trial.write(to);
            }
        }
        bytes
    }

    /// The settings by the names under which they are stored.
    fn stored_settings(&self) -> BTreeMap<String, PolicyEntry> {
        let stored = self.settings.clone().into_iter().map(|(name, entry)| {
            match name == SECRET_PASSWORDS_KEY && entry.value.is_none() {
                true => (format!("{REMOVED_LATER_SETTING}{name}"), entry),
                false => (name, entry),
            }
        });
        let mode = (self.password_mode != PasswordMode::Unset)
            .then(|| (PASSWORD_MODE_ENTRY.to_owned(), PolicyEntry::default()));
        stored.chain(mode).collect()
    }

    /// Reads the result of [`Policy::encode`]. Anything unknown is an error and is not skipped, because it could be a
    /// login requirement.
    pub fn decode(bytes: &[u8]) -> Result<Policy, String> {
        let from = &mut Reader::new(bytes.strip_prefix(POLICY_MAGIC).ok_or("it is malformed")?);
        let Ok(format @ (FORMAT | FORMAT_WITH_SUBTREE_ACLS)) = from.i32() else {
            return Err("it has the format of a later release".to_owned());
        };
        let policy = match Policy::read(from, format) {
            // A stored policy has a positive version, and no trailing bytes.
            Ok(policy) if policy.exists() && from.remaining() == 0 => policy,
            _ => return Err("it is malformed".to_owned()),
        };
        match policy.settings.keys().find(|name| !is_replicated(name)) {
            Some(name) => Err(format!("it has the unknown setting {name:?}")),
            None => Ok(policy),
        }
    }

    /// Reads the fields after the format number, in the order of [`Policy::encode`].
    ///
    /// Jute allows null for every vector and string. A null vector or name counts as empty, and a null value is a removal.
    fn read(from: &mut Reader<'_>, format: i32) -> Result<Policy, JuteError> {
        let mut policy = Policy::default();
        (policy.id, policy.version) = (from.i64()?, from.i64()?);
        policy.secret.copy_from_slice(from.take(32)?);
        let text = |from: &mut Reader<'_>| -> Result<Option<String>, JuteError> {
            Ok(from.buf()?.map(|it| String::from_utf8_lossy(&it).into()))
        };
        for entries in [&mut policy.settings, &mut policy.users] {
            for _ in 0..from.count()?.unwrap_or(0) {
                let (name, version, value) = (text(from)?, from.i64()?, text(from)?);
                let tags = (0..from.count()?.unwrap_or(0)).map(|_| from.i64());
                let tags = tags.collect::<Result<BTreeSet<_>, _>>()?;
                let name = name.unwrap_or_default();
                if name == PASSWORD_MODE_ENTRY {
                    let mut modes = [PasswordMode::Secret, PasswordMode::Public].into_iter();
                    let stored = modes.find(|&mode| tags.contains(&(mode as i64)));
                    policy.password_mode = stored.unwrap_or_default();
                } else {
                    let is_edit = tags.contains(&EDIT_TAG);
                    entries.insert(
                        name,
                        PolicyEntry {
                            version,
                            value,
                            is_edit,
                        },
                    );
                }
            }
        }
        // This undoes the renaming of `stored_settings`.
        let removal = format!("{REMOVED_LATER_SETTING}{SECRET_PASSWORDS_KEY}");
        if let Some(entry) = policy.settings.remove(&removal) {
            (policy.settings).insert(SECRET_PASSWORDS_KEY.to_owned(), entry);
        }
        if format == FORMAT_WITH_SUBTREE_ACLS {
            for _ in 0..from.count()?.unwrap_or(0) {
                let (path, enforced, trial) = (text(from)?, read_acl(from)?, read_acl(from)?);
                let rules = SubtreeAcl { enforced, trial };
                policy.subtree_acls.insert(path.unwrap_or_default(), rules);
            }
        }
        Ok(policy)
    }
}

/// Reads one ACL of a [`SubtreeAcl`]. A null vector means that it is unset.
fn read_acl(from: &mut Reader<'_>) -> Result<Option<Vec<Acl<'static>>>, JuteError> {
    let acl = List::<Acl<'_>>::read(from)?;
    Ok(acl.map(|entries| entries.into_iter().map(Acl::into_owned).collect()))
}
