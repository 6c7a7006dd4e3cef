//! Puts the policy of the tree into effect.
//!
//! This happens while the tree is locked, so a client that loses access sees no later transaction.

use super::ServerState;
use super::access_change::{AccessChange, connections};
use crate::auth::is_administrator;
use crate::link::ConnWaker;
use crate::policy_node::read_policy;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use zooid_config::internal::{MemberConfig, Policy, parse_extensions};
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
    /// Why the configuration cannot take `policy`.
    conflict: Option<String>,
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
        let (old, policy) = (shared.settings(), &*inner.policy);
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
        let is_closed = inner.conflict.is_some() || inner.invalid.is_some() && !policy.exists();
        self.is_closed.store(is_closed, Ordering::Release);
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
        for link in connections(shared, |ids| is_closed && !is_administrator(ids)) {
            link.disconnect();
        }
        self.listener.get().inspect(|listener| listener.wake());
    }
}

fn publish(shared: &ServerState, member: &MemberConfig) -> Result<(), String> {
    let slot = shared.live_config.reserve(&member.config);
    shared.live_config.publish(
        slot.ok_or("it has loaded too many different configurations, and needs a restart")?,
    );
    shared
        .administrators
        .configure(parse_extensions(&member.config).administrators);
    Ok(())
}
