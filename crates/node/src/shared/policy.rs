//! Puts the policy of the tree into effect.
//!
//! This happens while the tree is locked, so a client that loses access sees no later transaction.
//!
//! Other releases, and commands without a quorum, change only the members' files. An access rule that a member has
//! missed may therefore be outdated, so it waits until another member *confirms* that its files still have that rule.

use super::ServerState;
use super::access_change::{AccessChange, connections};
use crate::auth::is_administrator;
use crate::link::ConnWaker;
use crate::policy_node::read_policy;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};
use zooid_config::internal::{MemberConfig, Policy, parse_extensions};
use zooid_tree::Tree;
use zooid_zab::Peer;
use zooid_zab::internal::{confirmed_policy_version, set_policy_version};

/// A server's policy, and the configuration that it applies to.
#[derive(Default)]
pub struct PolicyState {
    /// Locked after the tree, and before the connections.
    inner: Mutex<Inner>,
    is_closed: AtomicBool,
    /// Whether `Inner::confirmed` is set.
    needs_confirmation: AtomicBool,
    /// The version that this member confirms to the others plus one, or 0 for none.
    reported: AtomicI64,
    /// Is woken after each change.
    pub listener: OnceLock<Box<dyn ConnWaker>>,
}

#[derive(Default)]
struct Inner {
    /// The last valid policy.
    policy: Arc<Policy>,
    /// Why the tree's policy is invalid.
    invalid: Option<String>,
    /// Why the configuration cannot take `policy`.
    conflict: Option<String>,
    /// `None` in a program that has not passed the sources of its configuration.
    member: Option<MemberConfig>,
    /// The overrides with which such a program has started.
    loaded_overrides: Vec<u8>,
    /// The version that other members have confirmed. `None` while this one follows each change.
    confirmed: Option<i64>,
    /// Whether the policy has access rules that are later than both that version and the files.
    is_unconfirmed: bool,
    /// The version from whose access rules the files were last found not to deviate.
    unchanged: Option<i64>,
}

impl PolicyState {
    /// The last valid policy.
    pub fn current(&self) -> Arc<Policy> {
        self.inner.lock().policy.clone()
    }

    /// That policy, with the configuration under it.
    pub fn snapshot(&self) -> (Arc<Policy>, Option<MemberConfig>) {
        let inner = self.inner.lock();
        (inner.policy.clone(), inner.member.clone())
    }

    /// Whether only administrators are admitted, because the access rules are unknown.
    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// Why the tree's policy is invalid.
    pub fn invalid(&self) -> Option<String> {
        self.inner.lock().invalid.clone()
    }

    /// Why this member's configuration cannot take the policy.
    pub fn conflict(&self) -> Option<String> {
        self.inner.lock().conflict.clone()
    }

    /// Whether it is closed because no other member confirms the access rules that it has missed.
    pub fn is_unconfirmed(&self) -> bool {
        self.is_closed() && self.inner.lock().is_unconfirmed
    }

    /// Whether it knows that the policy has the latest access rules, so that they may be saved.
    pub fn is_settled(&self) -> bool {
        !self.needs_confirmation.load(Ordering::Acquire)
    }

    /// Sets whether the access rules that the files have missed need another member's confirmation.
    pub fn require_confirmation(&self, shared: &ServerState, is_required: bool) {
        let mut inner = self.inner.lock();
        inner.confirmed = is_required.then_some(0);
        self.update_admission(shared, &mut inner);
    }

    /// Records that the files have no access rules of their own under this version or, with `None`, that they do.
    pub fn set_unchanged(&self, shared: &ServerState, version: Option<i64>) {
        let mut inner = self.inner.lock();
        inner.unchanged = version;
        self.update_admission(shared, &mut inner);
    }

    /// Exchanges confirmations with the other members. Returns whether the peer has new outputs.
    #[inline]
    pub(crate) fn exchange_confirmations(&self, shared: &ServerState, peer: &mut Peer) -> bool {
        if !self.is_settled() {
            self.confirm(shared, confirmed_policy_version(peer));
        }
        let version = self.reported.load(Ordering::Relaxed) - 1;
        set_policy_version(peer, (version >= 0).then_some(version))
    }

    #[cold]
    fn confirm(&self, shared: &ServerState, version: i64) {
        let mut inner = self.inner.lock();
        if inner.confirmed.is_some_and(|it| it != version) {
            inner.confirmed = Some(version);
            self.update_admission(shared, &mut inner);
        }
        if shared.is_running() && !inner.is_unconfirmed {
            inner.confirmed = None;
            self.update_admission(shared, &mut inner);
        }
    }

    /// Switches to another configuration, under the current policy.
    pub fn configure(&self, shared: &ServerState, member: MemberConfig) {
        let mut inner = self.inner.lock();
        inner.member = Some(member);
        self.enforce(shared, &mut inner, None);
    }

    /// Lets a server that cannot change its configuration serve while its files include the policy.
    pub fn rely_on_files(&self, shared: &ServerState, overrides: Vec<u8>) {
        let mut inner = self.inner.lock();
        inner.loaded_overrides = overrides;
        self.enforce(shared, &mut inner, None);
    }

    /// Reads the policy after a transaction or, with `is_new_tree`, from another tree.
    #[cold]
    pub(crate) fn load(&self, shared: &ServerState, tree: &Tree, is_new_tree: bool) {
        let mut inner = self.inner.lock();
        let (old, was_invalid) = (inner.policy.clone(), inner.invalid.take());
        match read_policy(tree) {
            Ok(policy) if policy == *old => {}
            Ok(policy) if policy.exists() => inner.policy = Arc::new(policy),
            Ok(_) if !is_new_tree => {
                inner.invalid = Some("it was deleted under another leader".to_owned())
            }
            // The tree is emptied before a snapshot is installed.
            Ok(_) if tree.last_processed_zxid() <= 0 => {}
            // The first policy was never committed.
            Ok(none) => inner.policy = Arc::new(none),
            Err(why) => inner.invalid = Some(why),
        }
        if !Arc::ptr_eq(&old, &inner.policy) || was_invalid != inner.invalid {
            self.enforce(shared, &mut inner, Some(&old));
        }
    }

    fn enforce(&self, shared: &ServerState, inner: &mut Inner, previous: Option<&Policy>) {
        let (old, policy) = (shared.settings(), &*inner.policy.clone());
        inner.conflict = match &mut inner.member {
            Some(member) if policy.exists() || previous.is_some() => {
                let applied = member.apply(policy).map_err(|error| error.to_string());
                applied.and_then(|()| publish(shared, member)).err()
            }
            Some(member) => publish(shared, member).err(),
            None => (policy.version_in(&inner.loaded_overrides) < policy.version).then(|| {
                "the server is embedded in a program that does not support reloading".to_owned()
            }),
        };
        self.update_admission(shared, inner);
        shared.live_config.invalidate_access();
        let removed = policy.users.iter().filter(|&(name, entry)| {
            entry.value.is_none() && previous.is_some_and(|it| it.users.get(name) != Some(entry))
        });
        let removed_users = &BTreeSet::from_iter(removed.map(|it| it.0.clone()));
        AccessChange {
            old,
            new: shared.settings(),
            removed_users,
        }
        .disconnect(shared);
        self.listener.get().inspect(|listener| listener.wake());
    }

    /// Decides whether this member admits clients, and which version it confirms.
    fn update_admission(&self, shared: &ServerState, inner: &mut Inner) {
        let policy = &inner.policy;
        let overrides =
            (inner.member.as_ref()).map_or(&inner.loaded_overrides, |it| &it.texts.overrides);
        let saved = policy.version_in(overrides);
        inner.is_unconfirmed = inner
            .confirmed
            .is_some_and(|it| it.max(saved) < policy.access_version());
        // Two members that have both missed a rule must not confirm it to each other.
        let known = inner.confirmed.map_or(i64::MAX, |_| saved);
        let reported = inner
            .unchanged
            .map_or(0, |it| it.min(known).saturating_add(1));
        self.reported.store(reported, Ordering::Relaxed);
        self.needs_confirmation
            .store(inner.confirmed.is_some(), Ordering::Release);
        if let Some(member) = &inner.member {
            // Either the files or the policy may then list a revoked administrator.
            let is_unknown = inner.is_unconfirmed && policy.administrators_version() > saved;
            let configured = (!is_unknown).then(|| parse_extensions(&member.config).administrators);
            shared
                .administrators
                .configure(configured.unwrap_or_default());
        }
        let is_closed = inner.is_unconfirmed
            || inner.conflict.is_some()
            || inner.invalid.is_some() && !policy.exists();
        if !self.is_closed.swap(is_closed, Ordering::AcqRel) && is_closed {
            shared.live_config.invalidate_access();
        }
        if is_closed {
            for link in connections(shared, |ids| !is_administrator(ids)) {
                link.disconnect();
            }
        }
        self.listener.get().inspect(|listener| listener.wake());
    }
}

fn publish(shared: &ServerState, member: &MemberConfig) -> Result<(), String> {
    let slot = shared.live_config.reserve(&member.config);
    shared.live_config.publish(
        slot.ok_or("it has loaded too many different configurations, and needs a restart")?,
    );
    Ok(())
}
