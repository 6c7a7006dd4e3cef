//! Commits the changes of the policy that have no fallback in the members' files: subtree ACLs and old passwords.

use super::operation::{Caller, Operation};
use super::policy::{MAX_ATTEMPTS, TOO_MANY_CONFLICTS, explain_invalid};
use super::policy_view::AclEntry;
use crate::settings::reload::commit::{Commit, PolicyChange};
use crate::state::Server;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use zooid_config::internal::{Policy, PolicyEdits};
use zooid_node::internal::{MAX_RULE_PATHS, policy_state, validate_rule};
use zooid_sasl::internal::{with_old_password, without_old_password};

/// Commits one update. The reply is the new version of the policy.
#[derive(Serialize, Deserialize)]
pub struct UpdatePolicy {
    /// The change.
    pub update: PolicyUpdate,
    /// The highest version that the files of a member include.
    pub saved_version: i64,
}

/// A change that is computed from the current policy.
#[derive(Serialize, Deserialize)]
pub enum PolicyUpdate {
    /// Sets a rule. An enforced one ends the trial at its path.
    SetSubtreeAcl {
        /// The top of the subtree.
        path: String,
        /// The ACL.
        acl: Vec<AclEntry>,
        /// Whether its denials are only counted.
        is_trial: bool,
    },
    /// Removes the rules at a path.
    RemoveSubtreeAcl {
        /// The top of the subtree.
        path: String,
        /// Whether an enforced rule stays.
        is_trial_only: bool,
    },
    /// Changes a user's password, and keeps the current one as the old one.
    RotatePassword {
        /// The user.
        name: String,
        /// The lines of the new password.
        hashes: String,
    },
    /// Removes a user's old password.
    DiscardOldPassword {
        /// The user.
        name: String,
    },
}

impl PolicyUpdate {
    fn change(&self, server: &Server, policy: &Policy) -> Result<PolicyChange, String> {
        let rules_at = |path: &String| policy.subtree_acls.get(path).cloned();
        match self {
            PolicyUpdate::SetSubtreeAcl {
                path,
                acl,
                is_trial,
            } => {
                let acl = Vec::from_iter(acl.iter().map(AclEntry::to_acl));
                validate_rule(server.shared.settings(), path, &acl)?;
                if rules_at(path).is_none() && policy.subtree_acls.len() >= MAX_RULE_PATHS {
                    return Err(format!(
                        "at most {MAX_RULE_PATHS} paths can have a subtree ACL: remove one, or cover several with one rule"
                    ));
                }
                let mut rules = rules_at(path).unwrap_or_default();
                match is_trial {
                    true => rules.trial = Some(acl),
                    false => (rules.enforced, rules.trial) = (Some(acl), None),
                }
                Ok(PolicyChange::of_subtree_acl(path, rules))
            }
            PolicyUpdate::RemoveSubtreeAcl {
                path,
                is_trial_only,
            } => {
                let mut rules = rules_at(path).unwrap_or_default();
                rules.trial = None;
                rules.enforced = rules.enforced.filter(|_| *is_trial_only);
                Ok(PolicyChange::of_subtree_acl(path, rules))
            }
            PolicyUpdate::RotatePassword { name, hashes } => {
                let current = user_lines(server, policy, name)?;
                Ok(set_user(name, with_old_password(name, &current, hashes)?))
            }
            PolicyUpdate::DiscardOldPassword { name } => {
                let current = user_lines(server, policy, name)?;
                Ok(set_user(name, without_old_password(&current)))
            }
        }
    }
}

fn user_lines(server: &Server, policy: &Policy, name: &str) -> Result<String, String> {
    let summary = server.runtime().access.read().clone().unwrap_or_default();
    let sources = policy_state(&server.shared).sources();
    if (summary.users.get(name)).is_some_and(|source| source.starts_with("JAAS")) {
        let (file, setting) = match sources.and_then(|it| it.password_file()) {
            Some(file) => (file.display().to_string(), ""),
            None => (
                "FILE".to_owned(),
                ", run `zooid reload --set sasl.passwordFile=FILE`",
            ),
        };
        return Err(format!(
            "the JAAS file defines the user {name}, and has room for one password. Move the user first: enter its current \
             password with `zooid passwd {file} {name}` on each member{setting}, and then delete the user from the JAAS files"
        ));
    }
    let lines = sources.and_then(|it| it.users(policy).remove(name));
    lines.ok_or_else(|| format!("there is no user {name}"))
}

fn set_user(name: &str, lines: String) -> PolicyChange {
    PolicyChange::of_overrides(PolicyEdits {
        users: [(name.to_owned(), Some(lines))].into(),
        ..PolicyEdits::default()
    })
}

impl Operation for UpdatePolicy {
    const NAME: &'static str = "updatePolicy";
    type Reply = i64;

    fn audit(&self) -> Option<String> {
        let mode = |is_trial: &bool| if *is_trial { "trial " } else { "" };
        Some(match &self.update {
            PolicyUpdate::SetSubtreeAcl { path, is_trial, .. } => {
                format!("set {}subtree ACL {path}", mode(is_trial))
            }
            PolicyUpdate::RemoveSubtreeAcl {
                path,
                is_trial_only,
            } => format!("remove {}subtree ACL {path}", mode(is_trial_only)),
            PolicyUpdate::RotatePassword { name, .. } => format!("rotate the password of {name}"),
            PolicyUpdate::DiscardOldPassword { name } => {
                format!("discard the old password of {name}")
            }
        })
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<i64, String> {
        let state = policy_state(&server.shared);
        for _ in 0..MAX_ATTEMPTS {
            if let Some(why) = state.invalid() {
                return Err(explain_invalid(&why));
            }
            let policy = state.current();
            let change = self.update.change(server, &policy);
            let change = change.map_err(|why| format!("nothing was changed: {why}"))?;
            let change = change.after(self.saved_version);
            match change.commit(server, policy.version).await? {
                Commit::Done(version) => return Ok(version),
                Commit::Conflict => {}
                Commit::Unsupported => {
                    let why = "nothing was changed: the leader runs Apache ZooKeeper or an earlier Zooid release";
                    return Err(why.to_owned());
                }
            }
        }
        Err(TOO_MANY_CONFLICTS.to_owned())
    }
}
