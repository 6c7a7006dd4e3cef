//! Sets, lists and removes the subtree ACLs of an ensemble.

use anyhow::bail;
use zooid_model::terminal::escape;
use zooid_proto::records::Acl;
use zooid_runtime::internal::{AclEntry, DenialView, PolicyUpdate, SubtreeAclView};
use zooid_subtree::path::is_within;

use crate::administrator::Administrator;
use crate::policy_views::{PolicyViews, UpdateOutcome};

/// For this long after a trial's last denial, enforcing its path must be forced.
const RECENT_DENIAL_SECONDS: u64 = 3600;

/// How a rule is set.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RuleMode {
    /// Its denials are only counted.
    Trial,
    /// It is enforced, unless the trial at its path has recently denied a request, or it would override a trial below.
    Enforced,
    /// It is enforced in any case.
    Forced,
}

/// Returns the rules with the denials of all members, and a message for each member that did not answer.
///
/// # Errors
/// No member answered.
pub async fn list(admin: &Administrator) -> anyhow::Result<(Vec<SubtreeAclView>, Vec<String>)> {
    let views = PolicyViews::collect(admin, None).await?;
    Ok((merged(&views)?, views.skipped()))
}

/// Sets or replaces a rule.
///
/// # Errors
/// The rule is invalid, a member may not support it, or see [`RuleMode::Enforced`].
pub async fn set(
    admin: &Administrator,
    path: &str,
    acl: &[Acl<'_>],
    mode: RuleMode,
) -> anyhow::Result<UpdateOutcome> {
    let views = PolicyViews::collect(admin, None).await?;
    let rules = merged(&views)?;
    views.require_support("subtree ACLs", !rules.is_empty())?;
    let trial = rules.iter().find(|it| it.is_trial && it.path == path);
    if let Some(last) = trial.and_then(|it| it.last_denial.as_ref())
        && mode == RuleMode::Enforced
        && last.age_seconds < RECENT_DENIAL_SECONDS
    {
        bail!(
            "nothing was changed: in the last hour, the trial at {} would have denied a request: {}\n\
             Give that client a login or a permission, and repeat the trial. To deny it, add --force",
            escape(path),
            describe_denial(last)
        );
    }
    if let Some(inner) = trial_below(&rules, path).filter(|_| mode == RuleMode::Enforced) {
        bail!(
            "nothing was changed: the rule at {0} is only on trial, so this rule would decide its requests\n\
             Enforce the rule at {0} first. To apply this rule there, add --force",
            escape(inner)
        );
    }
    let update = PolicyUpdate::SetSubtreeAcl {
        path: path.to_owned(),
        acl: acl.iter().map(AclEntry::of).collect(),
        is_trial: mode == RuleMode::Trial,
    };
    views.commit(admin, update).await
}

/// Returns a path below `top` that has only a trial, and would fall under an enforced rule at `top`.
fn trial_below<'a>(rules: &'a [SubtreeAclView], top: &str) -> Option<&'a str> {
    let is_below = |path: &str| path != top && is_within(path, top);
    let enforced = rules.iter().filter(|it| !it.is_trial && is_below(&it.path));
    let trials = rules.iter().filter(|it| it.is_trial && is_below(&it.path));
    (trials.map(|it| it.path.as_str()))
        .find(|path| !enforced.clone().any(|it| is_within(path, &it.path)))
}

/// Removes the rules at a path, or only its trial. Returns `None` if there is no such rule.
///
/// # Errors
/// The ensemble has no quorum.
pub async fn remove(
    admin: &Administrator,
    path: &str,
    is_trial_only: bool,
) -> anyhow::Result<Option<UpdateOutcome>> {
    let views = PolicyViews::collect(admin, None).await?;
    let (_, newest) = views.newest()?;
    let mut rules = newest.subtree_acls.iter();
    // A member without a quorum may lack the rule.
    if newest.is_serving && !rules.any(|it| it.path == path && (it.is_trial || !is_trial_only)) {
        return Ok(None);
    }
    let path = path.to_owned();
    let update = PolicyUpdate::RemoveSubtreeAcl {
        path,
        is_trial_only,
    };
    views.commit(admin, update).await.map(Some)
}

/// Describes a denied request in one line, for a terminal.
pub fn describe_denial(denial: &DenialView) -> String {
    let age = match denial.age_seconds {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    };
    let DenialView {
        operation,
        path,
        client,
        ..
    } = denial;
    escape(&format!("{operation} {path} by {client}, {age} ago")).to_string()
}

/// The newest rules, each with the denials of all members that have it.
fn merged(views: &PolicyViews) -> anyhow::Result<Vec<SubtreeAclView>> {
    let mut rules = views.newest()?.1.subtree_acls.clone();
    for rule in &mut rules {
        let all = views.all().flat_map(|view| &view.subtree_acls);
        let same = Vec::from_iter(all.filter(|it| {
            it.path == rule.path && it.is_trial == rule.is_trial && it.acl == rule.acl
        }));
        rule.denials = same.iter().map(|it| it.denials).sum();
        let denials = same.iter().filter_map(|it| it.last_denial.clone());
        rule.last_denial = denials.min_by_key(|it| it.age_seconds);
    }
    Ok(rules)
}
