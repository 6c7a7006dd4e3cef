//! Commits the changes of the policy that have no fallback in the members' files: subtree ACLs and old passwords.
//!
//! - `SubtreeAcl::default()` has neither an enforced rule nor a trial.
//! - A user's *lines* are its `NAME:HASH` entries in the format of the password file.
//! - A *standby* ensemble is a copy of another one, its *source*.

use super::operation::{Caller, Operation};
use super::policy::{MAX_ATTEMPTS, TOO_MANY_CONFLICTS, explain_invalid};
use super::policy_view::AclEntry;
use crate::Server;
use crate::settings::reload::commit::{CommitResult, PolicyChange};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use zooid_config::{ChangeSet, Policy, SubtreeAcl};
use zooid_node::acl::masked;
use zooid_node::{MAX_RULE_PATHS, Settings, validate_rule, validate_rule_syntax};
use zooid_proto::records::{Acl, perms};
use zooid_sasl::{with_old_password, without_old_password};

/// The paths that one entry of the audit log names.
const MAX_AUDITED_PATHS: usize = 20;

type Rules = BTreeMap<String, SubtreeAcl>;

/// Commits one update. The reply is the new version of the policy.
#[derive(Serialize, Deserialize)]
pub struct UpdatePolicy {
    /// The change.
    pub update: PolicyUpdate,
    /// The highest version that the files of a member include.
    pub saved_version: i64,
}

/// A change that is computed from the current policy.
#[derive(Clone, Serialize, Deserialize)]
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
    /// Replaces the rules at several paths.
    ReplaceSubtreeAcls(Vec<RuleReplacement>),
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

/// A change of the rules at one path.
#[derive(Clone, Serialize, Deserialize)]
pub struct RuleReplacement {
    /// The top of the subtree.
    pub path: String,
    /// The rules that the operator has seen. If they have changed since, the update is refused.
    pub old: PathRules,
    /// The rules that replace them.
    pub new: PathRules,
}

/// The enforced ACL and the trial at one path.
#[derive(Clone, Serialize, Deserialize)]
pub struct PathRules(Option<Vec<AclEntry>>, Option<Vec<AclEntry>>);

impl PathRules {
    /// Copies the rules.
    pub fn of(rules: &SubtreeAcl) -> PathRules {
        let copy = |acl: &Vec<Acl<'_>>| acl.iter().map(AclEntry::of).collect();
        PathRules(
            rules.enforced.as_ref().map(copy),
            rules.trial.as_ref().map(copy),
        )
    }

    fn to_rules(&self) -> SubtreeAcl {
        SubtreeAcl {
            enforced: self.0.as_deref().map(to_acl),
            trial: self.1.as_deref().map(to_acl),
        }
    }
}

fn to_acl(entries: &[AclEntry]) -> Vec<Acl<'static>> {
    entries.iter().map(AclEntry::to_acl).collect()
}

impl PolicyUpdate {
    /// Returns all subtree ACLs after this update.
    pub fn rules_after(&self, old: &Rules) -> Rules {
        let mut new = old.clone();
        new.extend(self.replaced_rules(old));
        // A path without rules has no entry.
        new.retain(|_, rules| *rules != SubtreeAcl::default());
        new
    }

    /// Returns each rule that this update sets: its path, whether it is a trial, and its ACL.
    pub fn new_rules(&self) -> Vec<(&str, bool, Vec<Acl<'static>>)> {
        match self {
            PolicyUpdate::SetSubtreeAcl {
                path,
                acl,
                is_trial,
            } => vec![(path, *is_trial, to_acl(acl))],
            PolicyUpdate::ReplaceSubtreeAcls(all) => {
                let mut rules = Vec::new();
                for RuleReplacement { path, old, new } in all {
                    let PathRules(old_enforced, old_trial) = old;
                    let PathRules(new_enforced, new_trial) = new;
                    for (is_trial, old, new) in [
                        (false, old_enforced, new_enforced),
                        (true, old_trial, new_trial),
                    ] {
                        // A rule that stays the same, or is removed, is not new.
                        if new != old
                            && let Some(acl) = new
                        {
                            rules.push((path.as_str(), is_trial, to_acl(acl)));
                        }
                    }
                }
                rules
            }
            // A removal or a change of a password sets no rule.
            _ => Vec::new(),
        }
    }

    /// The rules afterwards at each path that this update names.
    fn replaced_rules(&self, old: &Rules) -> Rules {
        let rules_at = |path: &String| old.get(path).cloned().unwrap_or_default();
        match self {
            PolicyUpdate::SetSubtreeAcl {
                path,
                acl,
                is_trial,
            } => {
                let mut rules = rules_at(path);
                match is_trial {
                    true => rules.trial = Some(to_acl(acl)),
                    // A trial previews the next enforced rule, so enforcing a rule ends it.
                    false => (rules.enforced, rules.trial) = (Some(to_acl(acl)), None),
                }
                [(path.clone(), rules)].into()
            }
            PolicyUpdate::RemoveSubtreeAcl {
                path,
                is_trial_only,
            } => {
                let mut rules = rules_at(path);
                rules.trial = None;
                if !is_trial_only {
                    rules.enforced = None;
                }
                [(path.clone(), rules)].into()
            }
            PolicyUpdate::ReplaceSubtreeAcls(all) => {
                (all.iter().map(|it| (it.path.clone(), it.new.to_rules()))).collect()
            }
            PolicyUpdate::RotatePassword { .. } | PolicyUpdate::DiscardOldPassword { .. } => {
                Rules::new()
            }
        }
    }

    /// Checks each new rule, and that the update does not raise the number of paths above the limit.
    pub(super) fn validate_rules(&self, settings: &Settings, old: &Rules) -> Result<(), String> {
        for (path, _, acl) in self.new_rules() {
            match self {
                // This skips the check that each scheme is enabled, so that a standby ensemble can get the rules of its source
                // before their users. Until then, they admit nobody.
                PolicyUpdate::ReplaceSubtreeAcls(_) => validate_rule_syntax(path, &acl)?,
                _ => validate_rule(settings, path, &acl)?,
            }
        }
        let paths = self.rules_after(old).len();
        // A policy that is already above the limit can still be changed, as long as it does not grow.
        if paths > MAX_RULE_PATHS && paths > old.len() {
            return Err(format!(
                "at most {MAX_RULE_PATHS} paths can have a subtree ACL: remove one, or cover several with one rule"
            ));
        }
        Ok(())
    }

    /// Refuses a replacement of rules that have changed since the operator's preview.
    ///
    /// Rules that already equal the new ones are no conflict: another run has made the same change. Other updates have no preview.
    fn require_seen_rules(&self, current: &Rules) -> Result<(), String> {
        let PolicyUpdate::ReplaceSubtreeAcls(all) = self else {
            return Ok(());
        };
        let conflict = all.iter().find(|it| {
            let current = current.get(&it.path).cloned().unwrap_or_default();
            current != it.old.to_rules() && current != it.new.to_rules()
        });
        match conflict {
            Some(it) => Err(format!(
                "the rules at {:?} have changed since the preview: run the command again",
                it.path
            )),
            None => Ok(()),
        }
    }

    /// Logs each changed rule with its earlier ACL, because the policy has no history.
    fn log_rules(&self, before: &Rules, caller: &Caller) {
        // `masked` keeps the password hashes of `digest` entries out of the log. `None` means that there is no such rule.
        let describe = |acl: Option<Vec<Acl<'_>>>| {
            let entries = Vec::from_iter(masked(&acl?).iter().map(|it| {
                let letters = String::from_iter(perms::letters(it.perms));
                format!("{}:{}:{letters}", it.id.scheme(), it.id.name())
            }));
            Some(entries.join(","))
        };
        for (path, new) in self.replaced_rules(before) {
            let old = before.get(&path).cloned().unwrap_or_default();
            for (mode, old, new) in [
                ("enforced", old.enforced, new.enforced),
                ("trial", old.trial, new.trial),
            ] {
                if old != new {
                    let [old, new] =
                        [old, new].map(|acl| describe(acl).unwrap_or_else(|| "none".to_owned()));
                    let administrator = &caller.name;
                    tracing::info!(path, mode, old, new, administrator, "changed a subtree ACL");
                }
            }
        }
    }

    /// Validates this update against `policy`, and returns the change to commit.
    fn change(&self, server: &Server, policy: &Policy) -> Result<PolicyChange, String> {
        match self {
            PolicyUpdate::SetSubtreeAcl { .. }
            | PolicyUpdate::RemoveSubtreeAcl { .. }
            | PolicyUpdate::ReplaceSubtreeAcls(_) => {
                let old = &policy.subtree_acls;
                self.require_seen_rules(old)?;
                self.validate_rules(&server.shared.settings(), old)?;
                Ok(PolicyChange::of_subtree_acls(self.replaced_rules(old)))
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

/// Returns the lines in force of a user. Fails for a user in the JAAS file, which cannot hold the two passwords of a rotation.
fn user_lines(server: &Server, policy: &Policy, name: &str) -> Result<String, String> {
    // The summary caches where each user is defined, and `sources` has the member's password files and overrides. An embedding
    // program that cannot reload has neither, so every user is unknown there.
    let summary = server.access.read().clone().unwrap_or_default();
    let sources = server.shared.policy.sources();
    let is_jaas_user = (summary.users.get(name)).is_some_and(|source| source.is_in_jaas());
    if is_jaas_user {
        // The advice names the operator's password file. If there is none, it adds the step that configures one.
        let (file, configure_step) = match sources.and_then(|it| it.password_file()) {
            Some(file) => (file.display().to_string(), ""),
            None => (
                "FILE".to_owned(),
                ", run `zooid reload --set sasl.passwordFile=FILE`",
            ),
        };
        return Err(format!(
            "the JAAS file defines the user {name}, and has room for one password. Move the user first: enter its current \
             password with `zooid passwd {file} {name}` on each member{configure_step}, and then delete the user from the JAAS files"
        ));
    }
    // `users` returns a copy, so `remove` only takes the lines out of that.
    let lines = sources.and_then(|it| it.users(policy).remove(name));
    lines.ok_or_else(|| format!("there is no user {name}"))
}

fn set_user(name: &str, lines: String) -> PolicyChange {
    PolicyChange::of_overrides(ChangeSet {
        users: [(name.to_owned(), Some(lines))].into(),
        ..ChangeSet::default()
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
            PolicyUpdate::ReplaceSubtreeAcls(all) => {
                let paths = all.iter().take(MAX_AUDITED_PATHS).map(|it| &*it.path);
                let paths = Vec::from_iter(paths).join(" ");
                format!("replace the subtree ACLs of {} paths: {paths}", all.len())
            }
            PolicyUpdate::RotatePassword { name, .. } => format!("rotate the password of {name}"),
            PolicyUpdate::DiscardOldPassword { name } => {
                format!("discard the old password of {name}")
            }
        })
    }

    async fn run(self, server: &Arc<Server>, caller: &Caller) -> Result<i64, String> {
        let state = &server.shared.policy;
        for _ in 0..MAX_ATTEMPTS {
            if let Some(why) = state.invalid() {
                return Err(explain_invalid(&why));
            }
            let policy = state.current();
            let change = self.update.change(server, &policy);
            let change = change.map_err(|why| format!("nothing was changed: {why}"))?;
            // The new version must exceed any that a member has saved, which can be ahead of the policy after a restore.
            let change = change.after(self.saved_version);
            match change.commit(server, policy.version).await? {
                CommitResult::Done(version) => {
                    self.update.log_rules(&policy.subtree_acls, caller);
                    return Ok(version);
                }
                // Another change came first, so the update is computed again from the new policy.
                CommitResult::Conflict => {}
                CommitResult::Unsupported => {
                    let why = "nothing was changed: the leader runs Apache ZooKeeper or an earlier Zooid release";
                    return Err(why.to_owned());
                }
            }
        }
        Err(TOO_MANY_CONFLICTS.to_owned())
    }
}
