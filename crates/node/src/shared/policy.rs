//! Puts the policy of the tree into effect.
//!
//! This happens while the tree is locked, so a client that loses access sees no later transaction.
//!
//! A starting member admits only administrators until the others *confirm* its access rules ([`PolicyWitnesses`]).
//! A member that reports only later can still object, once. Further changes close no running member, because they
//! reach the members one by one.

use super::ServerState;
use super::access_change::{AccessChange, connections};
use crate::auth::is_administrator;
use crate::link::ConnWaker;
use crate::policy_node::read_policy;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use zooid_config::internal::{ADMINISTRATORS_KEY, MemberConfig, Policy, parse_extensions};
use zooid_tree::Tree;
use zooid_zab::internal::{
    PolicyReport, PolicyWitnesses, policy_witnesses, set_policy_report, take_policy_review,
};
use zooid_zab::{Peer, Sid};

/// A server's policy, and the configuration that it applies to.
#[derive(Default)]
pub struct PolicyState {
    /// Locked after the tree, and before the connections.
    inner: Mutex<Inner>,
    is_closed: AtomicBool,
    /// Whether `Inner::witnesses` is set.
    needs_confirmation: AtomicBool,
    /// Whether the peer has yet to get `Inner::report`.
    has_new_report: AtomicBool,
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
    /// `None` once this member is confirmed, and follows each change.
    witnesses: Option<PolicyWitnesses>,
    /// The members that had not reported at that time.
    awaited: BTreeSet<Sid>,
    /// The version that this member had followed when one of those objected, even if it could not save it.
    followed_version: i64,
    is_unconfirmed: bool,
    is_opposed: bool,
    /// Whether the member began to wait without any data.
    was_empty: bool,
    /// How the files were last found to deviate, and from which version.
    deviation: Option<PolicyReport>,
    report: Option<PolicyReport>,
}

impl Inner {
    /// The version up to which this member has missed no rule.
    fn known_version(&self) -> i64 {
        let overrides =
            (self.member.as_ref()).map_or(&self.loaded_overrides, |it| &it.texts.overrides);
        self.policy.version_in(overrides).max(self.followed_version)
    }

    /// Stops awaiting the members that have reported under this policy. Returns whether one of them objects.
    fn take_objections(&mut self, witnesses: &PolicyWitnesses) -> bool {
        let version = self.policy.version;
        let own = self
            .deviation
            .filter(|it| it.version == version && !self.awaited.is_empty());
        let Some(own) = own else {
            return false;
        };
        let mut has_objection = false;
        self.awaited.retain(|sid| match witnesses.reports.get(sid) {
            Some(Some(report)) if report.version >= version => {
                has_objection |= report.opposes(own);
                false
            }
            member => member.is_some(),
        });
        if has_objection {
            self.followed_version = version;
        }
        has_objection
    }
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

    /// Whether it is closed because the other members do not confirm its access rules.
    pub fn is_unconfirmed(&self) -> bool {
        self.is_closed() && self.inner.lock().is_unconfirmed
    }

    /// Whether another member has changes that this one does not enforce, and no policy lets tools compare passwords.
    pub fn is_opposed_without_policy(&self) -> bool {
        let inner = self.inner.lock();
        inner.is_opposed && !inner.policy.exists()
    }

    /// While it is unconfirmed, the version that its files include, or -1 if it has started without data or a policy.
    pub fn unconfirmed_after(&self) -> Option<i64> {
        let inner = self.inner.lock();
        let saved = inner.known_version();
        inner
            .is_unconfirmed
            .then_some(if inner.was_empty && saved == 0 {
                -1
            } else {
                saved
            })
    }

    /// Whether it knows that the policy has the latest access rules, so that they may be saved.
    pub fn is_settled(&self) -> bool {
        !self.needs_confirmation.load(Ordering::Acquire)
    }

    /// Sets whether its access rules need the other members' confirmation.
    pub fn require_confirmation(&self, shared: &ServerState, is_required: bool) {
        let is_empty = shared.tree.read().last_processed_zxid() <= 0;
        let mut inner = self.inner.lock();
        inner.was_empty = is_empty;
        inner.witnesses = is_required.then(PolicyWitnesses::default);
        self.update_admission(shared, &mut inner);
    }

    /// Records how the files deviate from a version of the policy.
    pub fn set_deviation(&self, shared: &ServerState, deviation: PolicyReport) {
        let mut inner = self.inner.lock();
        inner.deviation = Some(deviation);
        self.update_admission(shared, &mut inner);
    }

    /// Exchanges reports with the other members. Returns whether the peer may have new outputs.
    #[inline]
    pub(crate) fn exchange_reports(&self, shared: &ServerState, peer: &mut Peer) -> bool {
        (take_policy_review(peer)
            || !self.is_settled()
            || self.has_new_report.load(Ordering::Relaxed))
            && self.exchange(shared, peer)
    }

    #[cold]
    fn exchange(&self, shared: &ServerState, peer: &mut Peer) -> bool {
        let (mut inner, witnesses) = (self.inner.lock(), policy_witnesses(peer));
        inner.is_opposed = inner.deviation.is_some_and(|own| witnesses.oppose(own));
        let needs_check = match &inner.witnesses {
            Some(known) => *known != witnesses,
            None => inner.take_objections(&witnesses),
        };
        if needs_check {
            inner.witnesses = Some(witnesses);
            self.update_admission(shared, &mut inner);
        }
        if shared.is_running()
            && !inner.is_unconfirmed
            && let Some(mut witnesses) = inner.witnesses.take()
        {
            witnesses.reports.retain(|_, report| report.is_none());
            inner.awaited.extend(witnesses.reports.into_keys());
            self.update_admission(shared, &mut inner);
        }
        let is_new = self.has_new_report.swap(false, Ordering::Relaxed);
        inner
            .report
            .filter(|_| is_new)
            .map(|it| set_policy_report(peer, it))
            .is_some()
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
        (inner.loaded_overrides, inner.witnesses) = (overrides, None);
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

    /// Decides whether this member admits clients, and what it reports to the others.
    fn update_admission(&self, shared: &ServerState, inner: &mut Inner) {
        let (policy, saved) = (&inner.policy, inner.known_version());
        let current = inner.deviation.filter(|it| it.version == policy.version);
        let own = PolicyReport {
            version: saved,
            ..current.unwrap_or_default()
        };
        let witnesses = inner.witnesses.as_ref();
        inner.is_unconfirmed =
            witnesses.is_some_and(|it| !it.confirm(own, policy.access_version()));
        self.needs_confirmation
            .store(witnesses.is_some(), Ordering::Release);
        // Two members that have both missed a rule must not confirm it to each other.
        let known = witnesses.map_or(i64::MAX, |_| saved);
        inner.report = inner.deviation.map(|it| PolicyReport {
            version: it.version.min(known),
            ..it
        });
        self.has_new_report.store(true, Ordering::Relaxed);
        if let Some(member) = &inner.member {
            // The files, or the policy, may list a revoked administrator.
            let is_disputed = policy
                .settings
                .get(ADMINISTRATORS_KEY)
                .is_some_and(|it| it.version > saved)
                || witnesses.is_some_and(PolicyWitnesses::have_other_administrators);
            let configured = (!(inner.is_unconfirmed && is_disputed))
                .then(|| parse_extensions(&member.config).administrators);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_cannot_save_the_policy_acts_on_a_late_report() {
        let mut policy = Policy {
            version: 2,
            ..Policy::default()
        };
        policy.users.entry("app".to_owned()).or_default().version = 2;
        let own = PolicyReport {
            version: 2,
            changes: 0,
            rules: 1,
        };
        let mut inner = Inner {
            policy: policy.into(),
            awaited: [3].into(),
            deviation: Some(own),
            ..Inner::default()
        };
        assert_eq!(inner.known_version(), 0);
        let mut witnesses = PolicyWitnesses::default();
        witnesses.reports.insert(
            3,
            Some(PolicyReport {
                changes: 6,
                rules: 6,
                ..own
            }),
        );
        assert!(inner.take_objections(&witnesses));
        assert_eq!(inner.known_version(), 2, "it has missed no rule");
        assert!(!inner.take_objections(&witnesses), "a member objects once");
    }
}
