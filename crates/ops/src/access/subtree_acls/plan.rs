//! Plans a change of the subtree ACLs: the old and new rules, the clients that lose access, and likely mistakes.

use std::collections::BTreeSet;

use anyhow::{anyhow, bail, ensure};
use zooid_config::SubtreeAcl;
use zooid_model::terminal::escape;
use zooid_node::auth::user_of;
use zooid_node::validate_rule_syntax;
use zooid_proto::records::Acl;
use zooid_runtime::{
    AclEntry, AffectedClient, PathRules, PolicyUpdate, RuleReplacement, SubtreeAclView,
};
use zooid_subtree::acl;
use zooid_subtree::path::is_within;

use super::file::RuleFile;
use super::{Previews, Rules, by_path, describe_denial, identities, merged};
use crate::access::policy_views::{PolicyViews, UpdateOutcome};
use crate::administrator::{Administrator, MemberEndpoint};

/// For this long after a trial's last denial, enforcing its path must be forced.
const RECENT_DENIAL_SECONDS: u64 = 3600;

/// What the operator has asked for.
pub enum RuleRequest<'a> {
    /// Sets or replaces a rule. An enforced one ends the trial at its path.
    Set {
        /// The top of the subtree.
        path: &'a str,
        /// The ACL.
        acl: &'a [Acl<'a>],
        /// Whether its denials are only counted.
        is_trial: bool,
    },
    /// Removes the rules at a path.
    Remove {
        /// The top of the subtree.
        path: &'a str,
        /// Whether an enforced rule stays.
        is_trial_only: bool,
    },
    /// Sets each rule of a file that differs from the ensemble's.
    Apply {
        /// The rules.
        file: &'a RuleFile,
        /// Whether the ensemble's other rules are removed.
        prunes: bool,
    },
}

/// A rule that is added, changed or removed.
pub struct RuleDiff {
    /// The top of the subtree.
    pub path: String,
    /// Whether it is the trial.
    pub is_trial: bool,
    /// The ACL before.
    pub old: Option<String>,
    /// The ACL after.
    pub new: Option<String>,
}

/// A change that has not been made yet.
pub struct RulePlan {
    /// The rules that differ afterwards.
    pub changes: Vec<RuleDiff>,
    /// The rules that stay although the file lacks them, each with whether it is a trial.
    pub unlisted: Vec<(String, bool)>,
    /// The connected clients that lose access, or would through a new trial.
    pub clients: Vec<(MemberEndpoint, AffectedClient)>,
    /// Why the change may not do what was meant.
    pub warnings: Vec<String>,
    /// Why others than `clients` may lose access.
    pub risks: Vec<String>,
    /// Why a trial forbids the change, unless it is forced. It is escaped for a terminal.
    pub objection: Option<String>,
    views: PolicyViews,
    /// `None` if there is nothing to do.
    update: Option<(MemberEndpoint, PolicyUpdate)>,
}

impl RulePlan {
    /// Asks the members for the effect of a request.
    ///
    /// # Errors
    /// A rule is invalid, a member may not support it, or the ensemble has no quorum.
    pub async fn new(admin: &Administrator, request: &RuleRequest<'_>) -> anyhow::Result<RulePlan> {
        if let RuleRequest::Set { path, acl, .. } = request {
            validate_rule_syntax(path, acl).map_err(|why| refusal(&why))?;
        }
        let views = PolicyViews::collect(admin, None).await?;
        let listed = merged(&views)?;
        let old = by_path(&listed);
        let update = request.update(&old);
        let (new, set) = (update.rules_after(&old), update.new_rules());
        if !set.is_empty() {
            views.require_support("subtree ACLs", !old.is_empty())?;
        }
        // A member without a quorum may lack rules, so even "nothing to do" would be a guess.
        let submitter = views.submitter()?.clone();
        let mut enforced = set.iter().filter(|(_, is_trial, _)| !is_trial);
        let mut plan = RulePlan {
            changes: differences(&old, &new),
            unlisted: request.unlisted(&new),
            clients: Vec::new(),
            warnings: successors(&old, &new),
            risks: request.dropped_entries(&old).into_iter().collect(),
            objection: enforced.find_map(|(path, ..)| objection(path, &listed, &new)),
            views,
            update: None,
        };
        if plan.changes.is_empty() && set.is_empty() {
            return Ok(plan);
        }
        let ids = Vec::from_iter(set.into_iter().flat_map(|it| it.2).map(|entry| entry.id));
        let submitter = plan.preview(admin, &update, submitter).await?;
        plan.warnings
            .extend(identities::warnings(admin, &ids).await);
        plan.update = Some((submitter, update));
        Ok(plan)
    }

    /// Adds what the members know, and returns one that can submit the update.
    async fn preview(
        &mut self,
        admin: &Administrator,
        update: &PolicyUpdate,
        newest: MemberEndpoint,
    ) -> anyhow::Result<MemberEndpoint> {
        let previews = Previews::collect(admin, &self.views.members(), Some(update.clone())).await;
        let serving = previews.answers.iter().filter_map(|(member, preview)| {
            Some((self.views.serving_version(member)?, member, preview))
        });
        let submitter = match serving.max_by_key(|it| it.0) {
            Some((_, member, preview)) => {
                if let Some(why) = &preview.refusal {
                    bail!(refusal(why));
                }
                for path in &preview.missing_nodes {
                    self.warnings.push(missing_node(path)?);
                }
                self.warnings.extend(preview.unmatchable.iter().cloned());
                member.clone()
            }
            None => {
                ensure!(
                    !matches!(update, PolicyUpdate::ReplaceSubtreeAcls(_)),
                    "nothing was changed: a file needs a serving member that runs Zooid\n  {}",
                    previews.unknown.join("\n  ")
                );
                newest
            }
        };
        let unknown = previews.unknown.iter().cloned().chain(self.views.skipped());
        (self.risks).extend(unknown.map(|it| format!("the effect is unknown on {it}")));
        self.clients = previews.into_clients();
        Ok(submitter)
    }

    /// Whether [`RulePlan::commit`] has anything to do.
    pub fn is_needed(&self) -> bool {
        self.update.is_some()
    }

    /// Makes the change in one transaction. Returns `None` if there is nothing to do.
    ///
    /// # Errors
    /// The ensemble has lost its quorum, or the rules that a file replaces have changed since the plan.
    pub async fn commit(self, admin: &Administrator) -> anyhow::Result<Option<UpdateOutcome>> {
        let Some((submitter, update)) = self.update else {
            return Ok(None);
        };
        let outcome = self.views.commit_through(admin, &submitter, update).await;
        outcome.map(Some)
    }
}

impl RuleRequest<'_> {
    fn update(&self, old: &Rules) -> PolicyUpdate {
        match *self {
            RuleRequest::Set {
                path,
                acl,
                is_trial,
            } => PolicyUpdate::SetSubtreeAcl {
                path: path.to_owned(),
                acl: acl.iter().map(AclEntry::of).collect(),
                is_trial,
            },
            RuleRequest::Remove {
                path,
                is_trial_only,
            } => PolicyUpdate::RemoveSubtreeAcl {
                path: path.to_owned(),
                is_trial_only,
            },
            RuleRequest::Apply { file, prunes } => {
                let replacements = paths(old, &file.0).filter_map(|(path, old, wanted)| {
                    let new = if prunes {
                        wanted
                    } else {
                        overlaid(&old, wanted)
                    };
                    (new != old).then(|| RuleReplacement {
                        path: path.to_owned(),
                        old: PathRules::of(&old),
                        new: PathRules::of(&new),
                    })
                });
                PolicyUpdate::ReplaceSubtreeAcls(replacements.collect())
            }
        }
    }

    fn unlisted(&self, new: &Rules) -> Vec<(String, bool)> {
        let RuleRequest::Apply { file, .. } = self else {
            return Vec::new();
        };
        let extra = differences(&file.0, new).into_iter();
        extra.map(|it| (it.path, it.is_trial)).collect()
    }

    /// `add` is an alias of `set`, and so invites an ACL with only the new entry.
    fn dropped_entries(&self, old: &Rules) -> Option<String> {
        let RuleRequest::Set {
            path,
            acl,
            is_trial: false,
        } = *self
        else {
            return None;
        };
        let rules = old
            .get(path)
            .filter(|it| it.trial.as_deref() != Some(acl))?;
        let dropped =
            (rules.enforced.iter().flatten()).filter(|old| !acl.iter().any(|new| new.id == old.id));
        let names =
            Vec::from_iter(dropped.map(|it| format!("{}:{}", it.id.scheme(), user_of(&it.id))));
        (!names.is_empty()).then(|| {
            format!(
                "this replaces the whole ACL of {path}, and so drops {}. To keep an entry, list it again",
                names.join(" and ")
            )
        })
    }
}

/// The rules at a path once those of a file are set. As with `set`, a new enforced ACL ends the trial.
fn overlaid(old: &SubtreeAcl, wanted: SubtreeAcl) -> SubtreeAcl {
    match wanted.enforced.is_some() && wanted.enforced != old.enforced {
        true => wanted,
        false => SubtreeAcl {
            enforced: old.enforced.clone(),
            trial: wanted.trial.or_else(|| old.trial.clone()),
        },
    }
}

/// Each path of either set, with its rules in both.
fn paths<'a>(
    first: &'a Rules,
    second: &'a Rules,
) -> impl Iterator<Item = (&'a str, SubtreeAcl, SubtreeAcl)> {
    let all = BTreeSet::from_iter(first.keys().chain(second.keys())).into_iter();
    all.map(move |path| {
        let [first, second] = [first, second].map(|it| it.get(path).cloned().unwrap_or_default());
        (path.as_str(), first, second)
    })
}

fn differences(old: &Rules, new: &Rules) -> Vec<RuleDiff> {
    let rules = paths(old, new).flat_map(|(path, old, new)| {
        [
            (path, false, old.enforced, new.enforced),
            (path, true, old.trial, new.trial),
        ]
    });
    let changed = rules.filter(|(.., old, new)| old != new);
    Vec::from_iter(changed.map(|(path, is_trial, old, new)| RuleDiff {
        path: path.to_owned(),
        is_trial,
        old: old.as_deref().map(acl::format),
        new: new.as_deref().map(acl::format),
    }))
}

/// Says what decides the requests of each path that loses its enforced rule.
fn successors(old: &Rules, new: &Rules) -> Vec<String> {
    let removed =
        paths(old, new).filter(|(_, old, new)| old.enforced.is_some() && new.enforced.is_none());
    let describe = |path: &str| {
        // An ancestor sorts before the paths below it, so the last match is the nearest.
        let mut above = new.iter().rev().filter(|(top, _)| is_within(path, top));
        match above.find_map(|(top, at)| Some((top, at.enforced.as_deref()?))) {
            Some((top, list)) => format!(
                "{path} falls under the rule at {top} ({})",
                acl::format(list)
            ),
            None => format!("no rule is left for {path}, so only the ACLs of its nodes protect it"),
        }
    };
    removed.map(|(path, ..)| describe(path)).collect()
}

/// Says why the running trials forbid a new enforced rule at `top`.
fn objection(top: &str, listed: &[SubtreeAclView], new: &Rules) -> Option<String> {
    let mut trials = listed.iter().filter(|it| it.is_trial);
    let own = trials.clone().find(|it| it.path == top);
    if let Some(last) = own.and_then(|it| it.last_denial.as_ref())
        && last.age_seconds < RECENT_DENIAL_SECONDS
    {
        return Some(format!(
            "in the last hour, the trial at {} would have denied a request: {}\n\
             Give that client a login or a permission, and start a trial of the changed ACL. To deny it, add --force",
            escape(top),
            describe_denial(last)
        ));
    }
    let is_below = |path: &str| path != top && is_within(path, top);
    let enforced = new
        .iter()
        .filter(|(path, at)| at.enforced.is_some() && is_below(path));
    let inner = trials.find(|trial| {
        is_below(&trial.path)
            && new.get(&trial.path).is_some_and(|at| at.trial.is_some())
            && !enforced
                .clone()
                .any(|(path, _)| is_within(&trial.path, path))
    })?;
    Some(format!(
        "the rule at {0} is only on trial, so the rule at {1} would decide its requests\n\
         Enforce the rule at {0} first. To apply the rule at {1} there, add --force",
        escape(&inner.path),
        escape(top)
    ))
}

/// Returns the warning about a rule without a node. A path with `*` is refused, because it would not protect what it seems to.
fn missing_node(path: &str) -> anyhow::Result<String> {
    let Some(star) = path.find('*') else {
        return Ok(format!(
            "there is no node {path}. Check the spelling, unless it is created later"
        ));
    };
    let above = path[..star]
        .rfind('/')
        .map_or("/", |slash| &path[..slash.max(1)]);
    Err(refusal(&format!(
        "there is no node {path}, and * is not a wildcard. A rule at {above} covers every node below it"
    )))
}

fn refusal(why: &str) -> anyhow::Error {
    anyhow!("nothing was changed: {}", escape(why))
}

#[cfg(test)]
mod tests {
    use super::super::file;
    use super::*;

    fn rules(lines: &str) -> RuleFile {
        let text = format!("format=1\n{}", lines.replace("; ", "\n"));
        RuleFile::parse("test", &text).unwrap()
    }

    #[test]
    fn a_file_removes_only_with_prune_and_changes_nothing_twice() {
        for (old, wanted, expected) in [
            ("/a sasl:a:r", "/b sasl:b:r", "/a sasl:a:r; /b sasl:b:r"),
            ("/a sasl:a:r", "", "/a sasl:a:r"),
            ("/a sasl:a:r", "/a sasl:b:r", "/a sasl:b:r"),
            ("/a sasl:a:r trial", "/a sasl:a:r", "/a sasl:a:r"),
            (
                "/a sasl:a:r",
                "/a sasl:b:r trial",
                "/a sasl:a:r; /a sasl:b:r trial",
            ),
            (
                "/a sasl:a:r; /a sasl:b:r trial",
                "/a sasl:a:r",
                "/a sasl:a:r; /a sasl:b:r trial",
            ),
            (
                "",
                "/a sasl:a:r; /a sasl:b:r trial",
                "/a sasl:a:r; /a sasl:b:r trial",
            ),
        ] {
            for (prunes, expected) in [(false, expected), (true, wanted)] {
                let (old, file) = (rules(old).0, &rules(wanted));
                let request = RuleRequest::Apply { file, prunes };
                let new = request.update(&old).rules_after(&old);
                assert_eq!(file::format(&new), file::format(&rules(expected).0));
                assert_eq!(
                    request.unlisted(&new).len(),
                    usize::from(expected != wanted)
                );
                let again = request.update(&new);
                assert!(matches!(again, PolicyUpdate::ReplaceSubtreeAcls(all) if all.is_empty()));
            }
        }
    }

    #[test]
    fn a_wildcard_is_explained() {
        for (path, above) in [("/kafka/*", "/kafka"), ("/*", "/"), ("/a/b-*/c", "/a")] {
            let refusal = missing_node(path).unwrap_err().to_string();
            assert!(refusal.contains(&format!("rule at {above} covers")));
        }
    }
}
