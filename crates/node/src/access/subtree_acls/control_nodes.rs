//! Applies a subtree's rules to the nodes that act on it from outside: its fence, its quota and its ancestors' ACLs.
//!
//! Each of them can stop the subtree's writes, as `setACL` inside it can, so changing one needs ADMIN.
//!
//! A fence is checked on the leader, in `writes/prep`, because only the leader knows the fences in flight.

use super::{SubtreeAcls, SubtreeCheck, SubtreeRule};
use crate::Settings;
use crate::time::ClockReading;
use std::collections::BTreeSet;
use std::sync::Arc;
use zooid_proto::OpCode;
use zooid_proto::path::QUOTA;
use zooid_proto::records::{Id, perms};
use zooid_proto::reserved::{CLOSED, SYSTEM_SUBTREES};
use zooid_tree::quota_subtree;
use zooid_tree::visit::is_below;

impl SubtreeCheck<'_> {
    /// Whether the request may create, delete or change `path`, as far as that affects a quota.
    #[inline]
    pub(super) fn may_change_quota(self, path: &str) -> bool {
        let Some(directory) = path.strip_prefix(QUOTA).filter(|it| it.starts_with('/')) else {
            return true;
        };
        // A child of a limits node disables that quota at the next start.
        let ends = path.match_indices('/').map(|(slash, _)| slash);
        let mut ancestors = ends.chain([path.len()]).map(|end| &path[..end]);
        match ancestors.find_map(quota_subtree) {
            Some(top) => self.may_control(quota_scope(top), path),
            // Every tenant's `setquota` creates the directories above its own.
            None if self.acls.rules_below(directory).next().is_some() => true,
            None => self.may_control(directory, path),
        }
    }

    /// Whether the request may delete all quotas that are stored at or below `top`.
    pub(super) fn may_remove_quotas(self, top: &str) -> bool {
        let directory = top.strip_prefix(QUOTA).filter(|it| it.starts_with('/'));
        self.may_change_quota(top)
            && directory.is_none_or(|it| self.may_control(quota_scope(it), top))
    }

    /// Whether the request may set the ACL of `path`, which decides who can create or delete the subtrees below it.
    /// Where a rule covers `path` itself, the operator has decided that.
    pub(super) fn may_restrict_ancestor(self, path: &str) -> bool {
        self.acls.enforced(path).is_some() || self.may_control(path, path)
    }

    /// Whether every rule in the subtree `top` lets the request control it through the node `path`.
    #[cold]
    fn may_control(self, top: &str, path: &str) -> bool {
        let mut denying = self.acls.denying_control(self.settings, top, self.ids);
        denying.all(|rule| {
            self.denials.add(rule, path);
            rule.is_trial
        })
    }
}

/// A quota on a system subtree can stop the writes of every link, and so of every replicated subtree.
fn quota_scope(top: &str) -> &str {
    match top.is_empty() || is_system(top) {
        true => "/",
        false => top,
    }
}

fn is_system(path: &str) -> bool {
    SYSTEM_SUBTREES.iter().any(|top| is_below(path, top))
}

impl SubtreeAcls {
    /// Whether `ids` may add, remove or change the fences of the subtrees `tops`. It counts the denials.
    ///
    /// The leader decides this, because only it knows which fences a write replaces.
    pub(crate) fn may_change_fences(
        &self,
        settings: &Settings,
        tops: &BTreeSet<String>,
        (op, ids): (OpCode, &[Id<'static>]),
        now: ClockReading,
    ) -> bool {
        let denials = super::RequestDenials::default();
        let mut denying = (tops.iter()).flat_map(|top| self.denying_control(settings, top, ids));
        let is_permitted = denying.all(|rule| {
            denials.add(rule, CLOSED);
            rule.is_trial
        });
        denials.count(op, ids, now);
        is_permitted
    }

    /// The rules that decide any request in the subtree `top`, and do not grant ADMIN to `ids`.
    pub(super) fn denying_control<'a>(
        &'a self,
        settings: &'a Settings,
        top: &'a str,
        ids: &'a [Id<'static>],
    ) -> impl Iterator<Item = &'a Arc<SubtreeRule>> {
        let region = &self.regions[self.locate(top)];
        let from = self.rules.partition_point(|rule| *rule.path <= *top);
        let below = (self.rules[from..].iter())
            .take_while(move |rule| rule.path.starts_with(top))
            .filter(move |rule| is_below(&rule.path, top) && !is_system(&rule.path));
        let rules = region.enforced.iter().chain(&region.trial).chain(below);
        rules.filter(move |rule| !rule.grants(settings, perms::ADMIN, ids))
    }
}
