//! Commits a change of the policy as one transaction.
//!
//! - Each name in the policy has an *entry*, with the policy version that last changed it. A value of `None` is a removal.
//! - An entry *stands for a line* (`is_edit`) if it came from an edit, or is the default with which `--unset` overrides a
//!   line.
//! - A *redacted* policy comes from a snapshot that was exported without secrets.

use super::edits::{SASL_PROVIDER, SASL_PROVIDER_KEY};
use super::messages::{Edits, PolicyPlan};
use crate::Server;
use crate::security::logins::random;
use crate::tasks::local_client::submit_multi;
use std::collections::{BTreeMap, BTreeSet};
use zooid_config::{ChangeSet, PasswordMode, Policy, SubtreeAcl, is_replicated};
use zooid_node::{policy_writer, replace_policy};
use zooid_proto::ErrorCode;

/// What a request needs besides the policy.
const REQUEST_OVERHEAD_BYTES: usize = 1024;

/// The entries that a transaction replaces.
#[derive(Default)]
pub(crate) struct PolicyChange {
    edits: ChangeSet,
    /// The names that stand for the operator's lines.
    edited: BTreeSet<String>,
    /// What the members have replied, for their saved versions.
    plans: Vec<PolicyPlan>,
    /// The new rules by path. A path without rules is removed.
    subtree_acls: BTreeMap<String, SubtreeAcl>,
    password_mode: Option<PasswordMode>,
}

/// The result of an attempt to commit a change.
pub(crate) enum CommitResult {
    /// The policy has this version.
    Done(i64),
    /// Another change has come first.
    Conflict,
    /// The leader runs Java.
    Unsupported,
}

impl PolicyChange {
    /// The part of a command's `edits` that all members share. The first user also enables the SASL scheme.
    pub(crate) fn of_edits(edits: &Edits, plans: Vec<PolicyPlan>) -> PolicyChange {
        let mut settings = edits.settings.clone();
        // The other settings can differ between members, so each member saves them itself.
        settings.retain(|key, _| is_replicated(key));
        if plans.iter().any(|plan| plan.enables_sasl) {
            settings.insert(SASL_PROVIDER_KEY.to_owned(), Some(SASL_PROVIDER.to_owned()));
        }
        let users = edits
            .user
            .iter()
            .map(|user| (user.name.clone(), user.lines()))
            .collect();
        PolicyChange {
            edits: ChangeSet { settings, users },
            // Of a command's values, only the defaults with which `--unset` overrides a line stand for lines.
            edited: edits.defaults.clone(),
            plans,
            ..PolicyChange::default()
        }
    }

    /// Replaces the rules at these paths.
    pub(crate) fn of_subtree_acls(subtree_acls: BTreeMap<String, SubtreeAcl>) -> PolicyChange {
        PolicyChange {
            subtree_acls,
            ..PolicyChange::default()
        }
    }

    /// Sets the mode of session passwords.
    pub(crate) fn of_password_mode(mode: PasswordMode) -> PolicyChange {
        PolicyChange {
            password_mode: Some(mode),
            ..PolicyChange::default()
        }
    }

    /// Makes the change later than a version that the files of a member include.
    pub(crate) fn after(mut self, saved_version: i64) -> PolicyChange {
        // `applied_to` takes the saved versions from the plans, so this one is passed as an otherwise empty plan.
        self.plans.push(PolicyPlan {
            saved_version,
            ..PolicyPlan::default()
        });
        self
    }

    /// Sets or removes exactly these settings and users.
    pub(crate) fn of_overrides(edits: ChangeSet) -> PolicyChange {
        PolicyChange {
            edits,
            ..PolicyChange::default()
        }
    }

    /// Marks these names as edits, so that deleting their lines later unsets them.
    pub(crate) fn standing_for_lines(mut self, keys: BTreeSet<String>) -> PolicyChange {
        self.edited = keys;
        self
    }

    /// Gives the entries of these names a new version with the same value, which ends the members' pending edits.
    ///
    /// Call it after `standing_for_lines`, whose names it corrects.
    pub(crate) fn renewing(mut self, names: &ChangeSet, policy: &Policy) -> PolicyChange {
        for (changes, names, entries) in [
            (&mut self.edits.settings, &names.settings, &policy.settings),
            (&mut self.edits.users, &names.users, &policy.users),
        ] {
            for (name, entry) in entries.iter().filter(|(name, _)| names.contains_key(*name)) {
                changes.insert(name.clone(), entry.value.clone());
                // An entry that a command has set must not start to stand for a line, or deleting the line would unset it.
                if !entry.is_edit {
                    self.edited.remove(name);
                }
            }
        }
        self
    }

    /// Returns the policy after this change. The first change also draws the policy's ID and secret.
    fn applied_to(&self, old: &Policy, wall_ms: i64) -> Policy {
        let mut new = old.clone();
        if !old.exists() {
            new.id = i64::from_be_bytes(random());
        }
        // This is a separate check, because a redacted policy exists but has no secret.
        if !old.has_secret() {
            new.secret = random();
        }
        // A restore can return the policy to a version below the members' saved ones. The new version must exceed those, or a
        // member would keep its saved values as the later change. Using the wall clock also exceeds saved versions that no plan reports.
        let saved = self.plans.iter().map(|plan| plan.saved_version);
        let latest = saved.fold(old.version, i64::max);
        new.version = latest.saturating_add(1).max(wall_ms);
        for (entries, changes) in [
            (&mut new.settings, &self.edits.settings),
            (&mut new.users, &self.edits.users),
        ] {
            for (name, value) in changes {
                let entry = entries.entry(name.clone()).or_default();
                (entry.version, entry.value) = (new.version, value.clone());
                entry.is_edit = self.edited.contains(name);
            }
        }
        new.password_mode = self.password_mode.unwrap_or(old.password_mode);
        new.subtree_acls.extend(self.subtree_acls.clone());
        // A path without rules has no entry.
        (new.subtree_acls).retain(|_, rules| *rules != SubtreeAcl::default());
        new
    }

    /// Submits the change as a transaction, which succeeds only while the policy has the version `expected`.
    pub(crate) async fn commit(
        &self,
        server: &Server,
        expected: i64,
    ) -> Result<CommitResult, String> {
        // The block releases the lock before the `await` below.
        let (request, new) = {
            // The policy changes only under the tree's write lock, so the request matches `old`.
            let tree = server.shared.tree.read();
            let old = server.shared.policy.current();
            if old.version != expected {
                return Ok(CommitResult::Conflict);
            }
            let new = self.applied_to(&old, server.clock.now().wall_ms);
            (replace_policy(&tree, &new), new)
        };
        let limit = server.shared.settings().max_frame_bytes as usize;
        if new.encode().len() + REQUEST_OVERHEAD_BYTES > limit {
            return Err(format!(
                "the policy would exceed jute.maxbuffer ({limit} bytes): remove users or subtree ACLs, or raise that limit"
            ));
        }
        match submit_multi(server, policy_writer(), &request).await {
            Some(ErrorCode::Ok) => Ok(CommitResult::Done(new.version)),
            // The request deletes the znode that is named after the old version, and creates the new one. These errors thus mean
            // that another change has come first.
            Some(ErrorCode::NoNode | ErrorCode::NodeExists | ErrorCode::NotEmpty) => Ok(CommitResult::Conflict),
            // Only a leader that knows the policy accepts the ACL of its node.
            Some(ErrorCode::InvalidAcl) => Ok(CommitResult::Unsupported),
            Some(code) => Err(format!("the leader has refused the change: {}", code.name())),
            // No reply has arrived, so the outcome is unknown.
            None => Err("the member has lost its leader, so all members have the change or none: run the command again".to_owned()),
        }
    }
}
