//! Puts the policy of the tree into effect.
//!
//! This happens while the tree is locked, so a client that loses access sees no later transaction.
//!
//! | term | meaning |
//! |---|---|
//! | invalid | that znode is unreadable, or was changed under another leader |
//! | conflict | this member's configuration cannot take a setting of the policy |
//! | access rules | the policy's users, and its settings that decide who has access |
//! | closed | only administrators (any `super` identity) are admitted, because the member cannot apply the policy's access rules |
//! | overrides | the file in which a server saves the policy's settings, with the version that it *includes* |
//! | secret | the policy's random key. Secret session passwords are derived from it |
//! | public password | a session password as in Apache ZooKeeper, which anyone can compute from the session ID |

use super::ServerState;
use super::access_change::{AccessChange, connections};
use crate::access::auth::is_administrator;
use crate::access::policy_node::read_policy;
use crate::clients::handle::ConnWaker;
use crate::clients::handle::close_cause::{ADMINISTRATORS_ONLY, PASSWORD_CHANGED};
use crate::clients::sessions::passwords::{MemberSupport, PasswordSetting, has_secret_password};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use zooid_config::{MemberConfig, MemberSources, Policy, PolicyConflict};
use zooid_tree::Tree;

/// A server's policy, and the configuration that it applies to.
#[derive(Default)]
pub struct PolicyState {
    /// Locked after the tree, and before the connections.
    inner: Mutex<Inner>,
    is_closed: AtomicBool,
    /// Is woken after each change.
    pub listener: OnceLock<Box<dyn ConnWaker>>,
}

#[derive(Default)]
struct Inner {
    /// The last valid policy.
    policy: Arc<Policy>,
    /// Why the tree's policy is invalid.
    invalid: Option<String>,
    /// Why the configuration cannot take all of `policy`.
    conflict: Option<PolicyConflict>,
    /// `None` in a program that has not passed the sources of its configuration.
    member: Option<MemberConfig>,
    /// The overrides with which such a program has started.
    loaded_overrides: Vec<u8>,
}

impl PolicyState {
    /// The last valid policy.
    pub fn current(&self) -> Arc<Policy> {
        self.inner.lock().policy.clone()
    }

    /// That policy, with the configuration under it. The latter is `None` in a program that cannot reload.
    pub fn snapshot(&self) -> (Arc<Policy>, Option<MemberConfig>) {
        let inner = self.inner.lock();
        (inner.policy.clone(), inner.member.clone())
    }

    /// The files of that configuration.
    pub fn sources(&self) -> Option<Arc<MemberSources>> {
        Some(self.inner.lock().member.as_ref()?.sources.clone())
    }

    /// Whether only administrators are admitted, because the access rules cannot be established.
    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// Why the tree's policy is invalid.
    pub fn invalid(&self) -> Option<String> {
        self.inner.lock().invalid.clone()
    }

    /// Why this member's configuration cannot take all of the policy.
    pub fn conflict(&self) -> Option<String> {
        Some(self.inner.lock().conflict.as_ref()?.why.clone())
    }

    /// Switches to another configuration, under the current policy.
    pub fn configure(&self, shared: &ServerState, member: MemberConfig) {
        let mut inner = self.inner.lock();
        inner.member = Some(member);
        self.enforce(shared, &mut inner, None);
    }

    /// Lets a server that cannot change its configuration serve while its files include the access rules.
    pub fn rely_on_files(&self, shared: &ServerState, overrides: Vec<u8>) {
        let mut inner = self.inner.lock();
        inner.loaded_overrides = overrides;
        self.enforce(shared, &mut inner, None);
    }

    /// Reads the policy from `tree`, and enforces it if it has changed. If it is invalid, the last valid one stays.
    ///
    /// `is_new_tree` is set at startup and when the whole tree was replaced, as by a snapshot. It is not set after a transaction.
    #[cold]
    pub(crate) fn load(&self, shared: &ServerState, tree: &Tree, is_new_tree: bool) {
        let mut inner = self.inner.lock();
        // `invalid` is cleared here, and the arms below set it again if the policy is still invalid.
        let (old, was_invalid) = (inner.policy.clone(), inner.invalid.take());
        match read_policy(tree) {
            Ok(policy) if policy == *old => {}
            Ok(policy) if policy.exists() => inner.policy = Arc::new(policy),
            // From here on, the tree has no policy although this member has one. Zooid never deletes a policy, so a
            // transaction that did came from another leader.
            Ok(_) if !is_new_tree => {
                inner.invalid = Some("it was deleted under another leader".to_owned())
            }
            // The tree is emptied before a snapshot is installed. The policy stays in force meanwhile.
            Ok(_) if tree.last_processed_zxid() <= 0 => {}
            // The first policy was never committed, so the tree that replaces this member's has none.
            Ok(none) => inner.policy = Arc::new(none),
            Err(why) => inner.invalid = Some(why),
        }
        if old.subtree_acls != inner.policy.subtree_acls {
            shared.subtree_acls.replace(&inner.policy.subtree_acls);
        }
        let is_replaced = !Arc::ptr_eq(&old, &inner.policy);
        if is_replaced || was_invalid != inner.invalid {
            self.enforce(shared, &mut inner, Some(&old));
        }
    }

    /// Publishes the configuration under the current policy, and disconnects the clients that have lost access.
    /// `previous` is the policy before a change of the tree. It is `None` if only the configuration has changed.
    fn enforce(&self, shared: &ServerState, inner: &mut Inner, previous: Option<&Policy>) {
        // `old` keeps the settings before `apply` publishes new ones. The `Arc` is cloned so that `inner` can change below.
        let (old, policy) = (shared.settings(), &*inner.policy.clone());
        // Without `member`, the configuration cannot change, so the server can only check that it has started with this policy.
        inner.conflict = match &mut inner.member {
            Some(member) => apply(shared, member, policy).err(),
            None => check_included(policy, &inner.loaded_overrides).err(),
        };
        configure_passwords(shared, inner.member.as_ref(), policy);
        let lacks_access_rules = inner.conflict.as_ref().is_some_and(|it| it.concerns_access);
        // With an earlier valid policy, the member keeps serving under that one. Without one, its access rules are unknown.
        let has_only_invalid_policy = inner.invalid.is_some() && !policy.exists();
        let is_closed = lacks_access_rules || has_only_invalid_policy;
        // Both stores precede the searches for connections below. A handshake or a login that those searches miss then sees that the
        // member is closed, or that it must authenticate again.
        self.is_closed.store(is_closed, Ordering::Release);
        shared.live_config.invalidate_access();
        if is_closed {
            for handle in connections(shared, |ids| !is_administrator(ids)) {
                handle.disconnect_for(ADMINISTRATORS_ONLY);
            }
        }
        let removed_users = previous.map(|it| removed_users(it, policy));
        AccessChange {
            old: &old,
            new: &shared.settings(),
            removed_users: &removed_users.unwrap_or_default(),
        }
        .disconnect(shared);
        self.wake_listener();
    }

    /// Wakes [`PolicyState::listener`], if one is registered.
    pub(crate) fn wake_listener(&self) {
        self.listener.get().inspect(|listener| listener.wake());
    }
}

/// The users that `new` removes. A removal stays in the policy as an entry without a value, so earlier ones are skipped.
fn removed_users(old: &Policy, new: &Policy) -> BTreeSet<String> {
    let removals = new.users.iter().filter(|(_, entry)| entry.value.is_none());
    let new_removals = removals.filter(|&(name, entry)| old.users.get(name) != Some(entry));
    new_removals.map(|(name, _)| name.clone()).collect()
}

/// Applies the configuration and the policy to the session passwords, and reconnects the clients whose password changes.
fn configure_passwords(shared: &ServerState, member: Option<&MemberConfig>, policy: &Policy) {
    let setting = member.map(|it| match it.config.secret_passwords {
        Some(true) => PasswordSetting::On,
        Some(false) => PasswordSetting::Off,
        None if policy.restricts_clients() || !it.sources.users(policy).is_empty() => {
            PasswordSetting::Secured
        }
        None => PasswordSetting::Unsecured,
    });
    let passwords = &shared.sessions.passwords;
    let old = passwords.state();
    passwords.configure(setting.unwrap_or_default(), policy);
    if old.issues_only_public() != passwords.state().issues_only_public() {
        let mut handles = connections(shared, |_| true);
        handles.retain(|it| has_secret_password(it.counters.session.load(Ordering::Relaxed)));
        for handle in handles {
            handle.disconnect_for(PASSWORD_CHANGED);
        }
    }
    if old.delays_new_sessions() {
        wake_handshakes(shared);
    }
}

/// Records whether the other members support secret session passwords.
pub fn set_password_support(shared: &ServerState, support: MemberSupport) {
    shared.sessions.passwords.set_support(support);
    wake_handshakes(shared);
}

/// Lets new sessions have public passwords instead of waiting, because this member cannot make them secret now.
pub fn waive_session_secret(shared: &ServerState) {
    if shared.sessions.passwords.state().delays_new_sessions() {
        shared.sessions.passwords.waive();
        wake_handshakes(shared);
    }
}

/// Wakes the clients that may wait for the secret of session passwords: those whose session ID is still 0.
fn wake_handshakes(shared: &ServerState) {
    let handles = shared.handles.read();
    let without_session =
        (handles.values()).filter(|it| it.counters.session.load(Ordering::Relaxed) == 0);
    without_session.for_each(|handle| handle.wake());
}

/// Publishes the configuration under `policy`, as far as that applies.
fn apply(
    shared: &ServerState,
    member: &mut MemberConfig,
    policy: &Policy,
) -> Result<(), PolicyConflict> {
    // After a conflict the configuration is still valid, and may have taken other settings. So it is published either way.
    let applied = member.apply(policy);
    shared.live_config.publish(&member.config);
    // The administrators keep their own copy.
    (shared.administrators).configure(member.config.administrators.clone());
    applied
}

/// Checks that the overrides of a server that cannot reload have all of `policy`.
fn check_included(policy: &Policy, overrides: &[u8]) -> Result<(), PolicyConflict> {
    let included = policy.version_in(overrides);
    if included >= policy.version {
        return Ok(());
    }
    Err(PolicyConflict {
        why: "the server is embedded in a program that does not support reloading".to_owned(),
        // `access_version` is the version that last changed an access rule. A server that includes it may keep serving.
        concerns_access: included < policy.access_version(),
    })
}
