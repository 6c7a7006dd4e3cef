//! Reloads the configuration of an ensemble: on all members, or on none.
//!
//! Users and ensemble-wide settings change in one transaction. Without a quorum of this release, and for
//! the other settings, each member changes its own files.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};

use anyhow::{Context as _, anyhow, bail, ensure};
use zooid_config::internal::{SECRET_PASSWORDS_KEY, is_replicated, is_stricter};
use zooid_runtime::control::reload::{ApplyReload, PlanReload, RevertReload};
use zooid_runtime::internal::{
    AcceptPolicy, CommitPolicy, FinishReload, ListUsers, PolicyPlan, policy_plan,
    unset_only_overrides, unset_to_default,
};
pub use zooid_runtime::settings::reload::{Change, Edits, LockedOutClient, Plan, UserEdit, enable};

use crate::administrator::{Administrator, CallError, Member};
use crate::policy_views::PolicyViews;

/// The members that a reload changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Scope {
    /// All of them.
    All,
    /// Those that are reachable and can reload.
    Available,
    /// The local administrator's own.
    Local,
}

/// A reload that its members have validated.
pub struct Reload {
    edits: Edits,
    /// The keys that the caller has unset, if `edits` has another form of that.
    unset: Vec<String>,
    scope: Scope,
    /// Whether a member runs a server that cannot reload.
    has_older: bool,
    /// The members that run release 0.1.2, and wait for the others to confirm their access rules.
    unconfirmed: Vec<Member>,
    /// The effect on each member, by ascending server ID.
    pub plans: Vec<(Member, Plan)>,
    /// The members that [`Scope::Available`] leaves out, each with the reason.
    pub skipped: Vec<(Member, String)>,
}

impl Reload {
    /// Validates a reload without applying it.
    ///
    /// # Errors
    /// A member in the scope is unavailable, or refuses the configuration.
    pub async fn plan(admin: &Administrator, edits: Edits, scope: Scope) -> anyhow::Result<Reload> {
        let reload = Reload::plan_as_given(admin, edits, scope).await?;
        let Some(edits) = reload.resolve_unset()? else {
            return Ok(reload);
        };
        let mut resolved = Reload::plan_as_given(admin, edits, scope).await?;
        resolved.unset = reload.keys_to_unset().cloned().collect();
        Ok(resolved)
    }

    async fn plan_as_given(
        admin: &Administrator,
        edits: Edits,
        scope: Scope,
    ) -> anyhow::Result<Reload> {
        let request = PlanReload::new(&edits);
        let replies = if scope == Scope::Local {
            let member = admin.local_member();
            let member = member
                .context("--local needs the --config or --data-dir of a member on this host")?;
            let reply = admin.call(&member, &request).await;
            vec![(member, reply)]
        } else {
            admin.call_all(&request).await?
        };
        let (mut plans, mut skipped, mut refused) = (Vec::new(), Vec::new(), Vec::new());
        let has_older = replies
            .iter()
            .any(|it| matches!(it.1, Err(CallError::Unsupported)));
        for (member, reply) in replies {
            match reply {
                Ok(plan) => plans.push((Member::new(plan.id, member.address), plan)),
                Err(error @ (CallError::Unreachable(_) | CallError::Unsupported)) => {
                    skipped.push((member, error.to_string()))
                }
                Err(error) => refused.push((member, error.to_string())),
            }
        }
        // A removed server that still runs has no valid configuration.
        let is_removed = |id: i64| {
            !plans.is_empty() && plans.iter().all(|(_, plan)| !plan.members.contains(&id))
        };
        let removed = refused.extract_if(.., |(member, _)| member.id.is_some_and(is_removed));
        let removed = Vec::from_iter(
            removed.map(|(member, _)| (member, "it is no longer a member: stop it".to_owned())),
        );
        if !refused.is_empty() || plans.is_empty() {
            bail!("nothing was changed:{}{}", list(&refused), list(&skipped));
        }
        plans.sort_by_key(|(member, _)| member.id);
        plans.dedup_by(|(a, _), (b, _)| a.id.is_some() && a.id == b.id);
        // The membership decides: discovery can miss a member, and a context can list a removed one.
        let missing = without_plan(&plans);
        let is_ensemble = scope != Scope::Local && plans[0].1.id.is_some();
        if is_ensemble && (skipped.is_empty() || missing.is_empty()) {
            skipped = missing;
        }
        let unconfirmed = Vec::from_iter(
            plans
                .iter()
                .filter(|it| is_unconfirmed(&it.1))
                .map(|it| it.0.clone()),
        );
        if scope == Scope::Available && unconfirmed.len() < plans.len() {
            let why = "it waits for the others to confirm its access rules";
            skipped.extend(
                plans
                    .extract_if(.., |it| is_unconfirmed(&it.1))
                    .map(|it| (it.0, why.to_owned())),
            );
        }
        let mut reload = Reload {
            edits,
            unset: Vec::new(),
            scope,
            has_older,
            unconfirmed,
            plans,
            skipped,
        };
        if !reload.reaches_skipped() {
            reload.require_all()?;
        }
        if reload.enables_secret_passwords() {
            let views = PolicyViews::collect(admin, None).await?;
            views.require_support(SECRET_PASSWORDS_KEY, false)?;
        }
        reload.skipped.extend(removed);
        Ok(reload)
    }

    fn keys_to_unset(&self) -> impl Iterator<Item = &String> {
        let all = self.edits.settings.iter();
        all.filter(|(_, value)| value.is_none()).map(|(key, _)| key)
    }

    /// Returns other edits if an `--unset` must do something else than return to the files. Only the plans show that.
    fn resolve_unset(&self) -> anyhow::Result<Option<Edits>> {
        let plans = Vec::from_iter(self.plans.iter().map(|(_, plan)| policy_plan(plan)));
        let is_supported = (plans.iter()).all(|it| it.is_some_and(|it| it.defaults.is_some()));
        let (mut edits, mut is_changed) = (self.edits.clone(), false);
        for key in self.keys_to_unset() {
            // The policy adopts each override of a sole member at once.
            if is_supported && self.scope == Scope::Local && self.plans[0].1.members.len() > 1 {
                unset_only_overrides(&mut edits);
                return Ok(Some(edits));
            }
            let is_only_in_file = |plan: &PolicyPlan| plan.only_in_file.contains(key);
            let default_of = |plan: &PolicyPlan| plan.defaults.as_ref()?.get(key).cloned();
            let default = if plans.iter().all(|it| it.is_some_and(is_only_in_file)) {
                let defaults =
                    Option::<Vec<_>>::from_iter(plans.iter().map(|it| default_of((*it)?)));
                Some(defaults.and_then(|mut all| all.pop()).with_context(|| {
                    format!(
                        "nothing was changed: the configuration sets {key}, and --unset needs a writable zoo.cfg on every member and \
                         a fixed default to override that. Remove {key} there and run `zooid reload`, or override it with --set"
                    )
                })?)
            } else {
                // A repeated command keeps the default that it has set.
                let mut overriding = plans.iter().flatten().filter(|it| !is_only_in_file(it));
                overriding.find_map(|it| default_of(it))
            };
            if let Some(default) = default.filter(|_| is_supported) {
                unset_to_default(&mut edits, key, &default);
                is_changed = true;
            }
        }
        Ok(is_changed.then_some(edits))
    }

    /// The keys whose default would admit clients that the value in force refuses.
    pub(crate) fn lifted_rules(&self) -> BTreeSet<&str> {
        let changes = self.plans.iter().flat_map(|(_, plan)| &plan.changes);
        let lifted = changes.filter(|Change { key, old, .. }| {
            let default = self.edits.settings.get(key).and_then(Option::as_deref);
            let values = old.as_deref().zip(default);
            self.unset.contains(key)
                && values.is_some_and(|(old, default)| is_stricter(key, old, default))
        });
        lifted.map(|it| it.key.as_str()).collect()
    }

    fn enables_secret_passwords(&self) -> bool {
        let mut changes = self.plans.iter().flat_map(|(_, plan)| &plan.changes);
        changes.any(|it| {
            let is_on = |value: &String| value.eq_ignore_ascii_case("true");
            it.key == SECRET_PASSWORDS_KEY && it.new.as_ref().is_some_and(is_on)
        })
    }

    fn require_all(&self) -> anyhow::Result<()> {
        ensure!(
            self.skipped.is_empty() || self.scope != Scope::All,
            "nothing was changed:{}\nTo change only the other members, add --partial",
            list(&self.skipped)
        );
        Ok(())
    }

    /// Whether the edits have a part for the policy.
    pub(crate) fn changes_policy(&self) -> bool {
        let is_shared =
            self.edits.user.is_some() || self.edits.settings.keys().any(|key| is_replicated(key));
        is_shared && (self.scope != Scope::Local || self.plans[0].1.id.is_none())
    }

    /// Whether the members that are down get all edits when they return.
    pub(crate) fn reaches_skipped(&self) -> bool {
        !self.has_older
            && self.changes_policy()
            && self.submitter().is_some()
            && self.edits.settings.keys().all(|key| is_replicated(key))
    }

    /// A member that can submit a change of the policy.
    ///
    /// No policy is created while a member runs release 0.1.1. An existing one must get the change, because that member
    /// applies it again after its upgrade.
    fn submitter(&self) -> Option<&Member> {
        let plans =
            (self.plans.iter()).filter_map(|(member, plan)| Some((member, policy_plan(plan)?)));
        let is_current = plans.clone().count() == self.plans.len();
        let serving = plans.filter(|(_, it)| it.is_serving && (is_current || it.saved_version > 0));
        // In a reset, a member that has kept the last valid policy restores it.
        Some(serving.max_by_key(|it| it.1.saved_version)?.0)
    }

    /// Like [`Reload::apply`]. Returns whether the policy has changed. `is_reset` replaces an invalid one.
    pub(crate) async fn commit(
        &self,
        admin: &Administrator,
        is_reset: bool,
    ) -> anyhow::Result<bool> {
        if let Some(member) = self
            .submitter()
            .filter(|_| self.changes_policy() || is_reset)
        {
            let plans = self
                .plans
                .iter()
                .filter_map(|it| policy_plan(&it.1).cloned())
                .collect();
            let request = CommitPolicy {
                edits: self.edits.clone(),
                plans,
                is_reset,
            };
            match admin.call(member, &request).await {
                Ok(Some(version)) => return self.finish(admin, version).await.map(|()| true),
                Ok(None) => self.require_all()?,
                Err(error @ CallError::Unreachable(_)) => bail!(
                    "{member}: {error}\nAll members have the change or none: run the command again"
                ),
                Err(error) => bail!("{member}: {error}"),
            }
        }
        ensure!(
            !is_reset,
            "nothing was changed: --reset-policy needs a quorum, and a leader that runs this release"
        );
        self.edit_files(admin).await.map(|()| false)
    }

    /// Lets the members that wait for a confirmation apply the policy. Returns them.
    pub(crate) async fn accept_policy(&self, admin: &Administrator) -> anyhow::Result<Vec<Member>> {
        for member in &self.unconfirmed {
            (admin.call(member, &AcceptPolicy {}).await)
                .map_err(|error| anyhow!("{member}: {error}"))?;
        }
        Ok(self.unconfirmed.clone())
    }

    /// Waits until the members have the policy, and applies the changes of their own.
    async fn finish(&self, admin: &Administrator, version: i64) -> anyhow::Result<()> {
        let (mut own, mut failed) = (self.edits.clone(), Vec::new());
        own.settings.retain(|key, _| !is_replicated(key));
        own.user = None;
        for (member, plan) in &self.plans {
            if policy_plan(plan).is_none() {
                let request = ApplyReload::new(&self.edits, plan, RandomState::new().hash_one(()));
                let error = admin.call(member, &request).await.err();
                failed.extend(error.map(|error| (member.clone(), error.to_string())));
                continue;
            }
            let is_edited =
                |it: &Change| !own.is_exclusive && !self.edits.settings.contains_key(&it.key);
            let has_more = !own.settings.is_empty() || plan.changes.iter().any(is_edited);
            let request = FinishReload {
                version,
                edits: has_more.then(|| own.clone()),
            };
            match admin.call(member, &request).await {
                // The member catches up by itself. The change may also have revoked the caller.
                Err(CallError::Unreachable(_) | CallError::Denied(_)) if !has_more => {}
                result => failed.extend(
                    result
                        .err()
                        .map(|error| (member.clone(), error.to_string())),
                ),
            }
        }
        ensure!(
            failed.is_empty(),
            "the policy has changed, but:{}\nCorrect that, and run the command again",
            list(&failed)
        );
        Ok(())
    }

    /// Returns the number of connected clients that lose access.
    pub fn locked_out(&self) -> usize {
        self.plans
            .iter()
            .map(|(_, plan)| plan.locked_out_count)
            .sum()
    }

    /// Describes each setting in which the members differ after the reload.
    pub fn disagreements(&self) -> Vec<String> {
        let keys =
            BTreeSet::from_iter(self.plans.iter().flat_map(|(_, plan)| plan.settings.keys()));
        let describe = |key: &String| {
            let values = self.plans.iter().map(|(member, plan)| {
                (
                    member,
                    plan.settings.get(key).map_or("the default", String::as_str),
                )
            });
            let distinct = BTreeSet::from_iter(values.clone().map(|(_, value)| value));
            let values =
                Vec::from_iter(values.map(|(member, value)| format!("{value} on {member}")));
            (distinct.len() > 1).then(|| format!("{key} differs: {}", values.join(", ")))
        };
        // Priorities exist to differ.
        let keys = keys.into_iter().filter(|key| *key != "leaderPriority");
        keys.filter_map(describe).collect()
    }

    /// Applies the reload, even if it locks clients out.
    ///
    /// # Errors
    /// A member failed. The error says which members have the change.
    pub async fn apply(&self, admin: &Administrator) -> anyhow::Result<()> {
        self.commit(admin, false).await.map(drop)
    }

    /// Changes each member in turn, and reverts them if one fails.
    async fn edit_files(&self, admin: &Administrator) -> anyhow::Result<()> {
        let id = RandomState::new().hash_one(());
        // In this fixed order, the loser of two concurrent reloads fails before it overtakes the winner.
        for (index, (member, plan)) in self.plans.iter().enumerate() {
            let Err(error) = admin
                .call(member, &ApplyReload::new(&self.edits, plan, id))
                .await
            else {
                continue;
            };
            // A member whose reply was lost may have applied it.
            let reached = index + usize::from(matches!(error, CallError::Unreachable(_)));
            let mut kept = Vec::new();
            for (at, (member, _)) in self.plans[..reached].iter().enumerate().rev() {
                match admin.call(member, &RevertReload::new(id)).await {
                    Ok(is_reverted) if is_reverted || at == index => {}
                    Ok(_) => kept.push((
                        member.clone(),
                        "it has reloaded or restarted since".to_owned(),
                    )),
                    Err(error) => kept.push((member.clone(), error.to_string())),
                }
            }
            return Err(match kept.is_empty() {
                true => anyhow!("{member}: {error}\nAll members have their previous settings"),
                false => anyhow!(
                    "{member}: {error}\nRun the command again, because these members may keep the change:{}",
                    list(&kept)
                ),
            });
        }
        Ok(())
    }
}

/// Saves and applies one setting, and no other change.
///
/// # Errors
/// As [`Reload::plan`] and [`Reload::apply`]; or the setting would lock a client out.
pub async fn set(
    admin: &Administrator,
    key: &str,
    value: &str,
    skip_unavailable: bool,
) -> anyhow::Result<()> {
    let mut edits = Edits::default();
    edits
        .settings
        .insert(key.to_owned(), Some(value.to_owned()));
    edits.is_exclusive = true;
    let reload = Reload::plan(admin, edits, Scope::Available).await?;
    ensure!(
        skip_unavailable || reload.skipped.is_empty(),
        "cannot set {key} on all members:{}",
        list(&reload.skipped)
    );
    ensure!(
        reload.locked_out() == 0,
        "setting {key} would lock out connected clients"
    );
    reload.apply(admin).await
}

/// Returns the source of each user, and a message for each member that did not answer.
pub(crate) async fn users(
    admin: &Administrator,
) -> anyhow::Result<(BTreeMap<String, String>, Vec<String>)> {
    let (replies, failures) = admin.gather(&ListUsers {}).await?;
    let names = BTreeSet::from_iter(replies.iter().flat_map(|it| it.1.keys()));
    let users = names.into_iter().map(|name| {
        let sources = replies
            .iter()
            .map(|(member, all)| (member, all.get(name).map_or("none", |it| it)));
        let source = match Vec::from_iter(BTreeSet::from_iter(sources.clone().map(|it| it.1)))[..] {
            [common] => common.to_owned(),
            _ => Vec::from_iter(sources.map(|(member, source)| format!("{source} on {member}")))
                .join(", "),
        };
        (name.clone(), source)
    });
    Ok((users.collect(), failures))
}

fn is_unconfirmed(plan: &Plan) -> bool {
    policy_plan(plan).is_some_and(|it| it.is_unconfirmed)
}

/// Returns the servers that are in a membership but have no plan.
fn without_plan(plans: &[(Member, Plan)]) -> Vec<(Member, String)> {
    let mut ids = BTreeSet::from_iter(plans.iter().flat_map(|(_, plan)| &plan.members));
    ids.retain(|id| plans.iter().all(|(_, plan)| plan.id != Some(**id)));
    let why = "its client address is unknown: list all members in --server";
    Vec::from_iter(
        ids.into_iter()
            .map(|id| (Member::new(Some(*id), ""), why.to_owned())),
    )
}

fn list(reasons: &[(Member, String)]) -> String {
    reasons
        .iter()
        .map(|(member, why)| format!("\n  {member}: {why}"))
        .collect()
}
