//! Reloads the configuration of an ensemble: on all members, or on none.
//!
//! Users and ensemble-wide settings change in one transaction. Without a quorum of Zooid members, and for
//! the other settings, each member changes its own files.
//!
//! - The *policy* holds the users and settings that are replicated with the data. A *reset* replaces an invalid one.
//! - A *line* is a setting in a member's `zoo.cfg`. A reload never writes or deletes one.
//! - `--unset` removes a value that a command has set, so that the line applies again. If only a line sets the key, it overrides
//!   that line with the key's default instead. In `Edits::settings`, an `--unset` is the value `None`.
//! - An *override* is a value that one member saves and does not replicate. It precedes the policy, which precedes the lines.
//! - A *plan* is a member's description of what the reload would do there. Its `saved_version` is the policy version that the
//!   member's files include.
//! - An *exclusive* reload is refused if it would also apply other changed lines.
//! - `--partial` is `Scope::Available`, and `--local` is `Scope::Local`.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};

use anyhow::{Context as _, anyhow, bail, ensure};
use zooid_config::{SECRET_PASSWORDS_KEY, is_replicated, is_stricter};
use zooid_runtime::control::reload::{ApplyReload, PlanReload, RevertReload};
pub use zooid_runtime::settings::reload::{Change, Edits, LockedOutClient, Plan, UserEdit};
use zooid_runtime::{CommitPolicy, FinishReload, ListUsers, PolicyPlan};

use crate::access::policy_views::PolicyViews;
use crate::administrator::{Administrator, CallError, MemberEndpoint};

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
    /// The keys that the caller has unset. It is empty unless `resolve_unset` has rewritten the edits.
    unset: Vec<String>,
    scope: Scope,
    /// Whether a member runs a server that cannot reload.
    has_unsupported: bool,
    /// The effect on each member, by ascending server ID.
    pub plans: Vec<(MemberEndpoint, Plan)>,
    /// The members that [`Scope::Available`] leaves out, each with the reason.
    pub skipped: Vec<(MemberEndpoint, String)>,
}

/// The members' answers to a request for their plans.
struct PlanReplies {
    /// By ascending server ID. There is at least one.
    plans: Vec<(MemberEndpoint, Plan)>,
    /// The members that are unreachable or cannot reload, each with the reason.
    skipped: Vec<(MemberEndpoint, String)>,
    /// The servers that have refused the reload, but are no longer members.
    removed: Vec<(MemberEndpoint, String)>,
    /// Whether a member runs a server that cannot reload.
    has_unsupported: bool,
}

impl PlanReplies {
    /// Asks the members in the scope. Fails if one refuses the edits, or if none has a plan.
    async fn collect(
        admin: &Administrator,
        edits: &Edits,
        scope: Scope,
    ) -> anyhow::Result<PlanReplies> {
        let request = PlanReload::new(edits);
        let replies = if scope == Scope::Local {
            let member = admin.local_member();
            let member = member
                .context("--local needs the --config or --data-dir of a member on this host")?;
            let reply = admin.call(&member, &request).await;
            vec![(member, reply)]
        } else {
            admin.call_all(&request).await?
        };
        let has_unsupported = replies
            .iter()
            .any(|(_, reply)| matches!(reply, Err(CallError::Unsupported)));
        let (mut plans, mut skipped, mut refused) = (Vec::new(), Vec::new(), Vec::new());
        for (member, reply) in replies {
            match reply {
                // The plan has the member's own server ID, which the caller may not have known.
                Ok(plan) => plans.push((MemberEndpoint::new(plan.id, member.address), plan)),
                Err(error @ (CallError::Unreachable(_) | CallError::Unsupported)) => {
                    skipped.push((member, error.to_string()))
                }
                Err(error) => refused.push((member, error.to_string())),
            }
        }
        // A removed server that still runs has no valid configuration, so its refusal must not stop the reload. It counts as
        // removed if at least one member has a plan, and no plan lists it.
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
        // Two addresses can lead to the same member. Standalone servers have no ID, so they sort first and are never merged.
        plans.sort_by_key(|(member, _)| member.id);
        plans.dedup_by(|(a, _), (b, _)| a.id.is_some() && a.id == b.id);
        Ok(PlanReplies {
            plans,
            skipped,
            removed,
            has_unsupported,
        })
    }
}

impl Reload {
    /// Validates a reload without applying it.
    ///
    /// # Errors
    /// A member in the scope is unavailable, or refuses the configuration.
    pub async fn plan(admin: &Administrator, edits: Edits, scope: Scope) -> anyhow::Result<Reload> {
        let reload = Reload::plan_as_given(admin, edits, scope).await?;
        // The first plans show what an `--unset` means on the members. If that changes the edits, they are planned again.
        let Some(edits) = reload.resolve_unset()? else {
            return Ok(reload);
        };
        let mut resolved = Reload::plan_as_given(admin, edits, scope).await?;
        // The new edits can have a default in place of an `--unset`. `lifted_rules` must still know which keys those were.
        resolved.unset = reload.keys_to_unset().cloned().collect();
        Ok(resolved)
    }

    /// Has the members in the scope validate exactly these edits. Fails unless enough of them can apply the reload.
    async fn plan_as_given(
        admin: &Administrator,
        edits: Edits,
        scope: Scope,
    ) -> anyhow::Result<Reload> {
        let PlanReplies {
            plans,
            mut skipped,
            removed,
            has_unsupported,
        } = PlanReplies::collect(admin, &edits, scope).await?;
        // The list of addresses can miss a member, or name a removed one. The membership therefore decides who is skipped:
        // - no request has failed: the members without a plan were never asked, and are skipped;
        // - every member has a plan: the failed addresses are not members, and nobody is skipped;
        // - otherwise the errors of the requests stay, because they say why a plan is missing.
        let missing = without_plan(&plans);
        // Only a standalone server has no server ID.
        let covers_ensemble = scope != Scope::Local && plans[0].1.id.is_some();
        if covers_ensemble && (skipped.is_empty() || missing.is_empty()) {
            skipped = missing;
        }
        let mut reload = Reload {
            edits,
            unset: Vec::new(),
            scope,
            has_unsupported,
            plans,
            skipped,
        };
        // A skipped member does not matter if it will get the whole change from the policy.
        if !reload.reaches_skipped() {
            reload.require_all()?;
        }
        if reload.enables_secret_passwords() {
            // Java cannot resume a session with a secret password, so every member must answer that it supports it.
            let views = PolicyViews::collect(admin, None).await?;
            // `is_in_use` is false because this reload is only about to switch the setting on.
            let is_in_use = false;
            views.require_support(SECRET_PASSWORDS_KEY, is_in_use)?;
        }
        // The removed servers are added after the checks, because they must not prevent the reload.
        reload.skipped.extend(removed);
        Ok(reload)
    }

    fn keys_to_unset(&self) -> impl Iterator<Item = &String> {
        let all = self.edits.settings.iter();
        all.filter(|(_, value)| value.is_none()).map(|(key, _)| key)
    }

    /// Rewrites the edits in the two cases in which an `--unset` does not simply let the lines apply again:
    ///
    /// - With `--local` in an ensemble of several members, it ends only this member's override, and the policy's value stays.
    /// - If only the lines set the key, it overrides them with the default.
    ///
    /// Returns `None` if the edits are right as given.
    fn resolve_unset(&self) -> anyhow::Result<Option<Edits>> {
        // The overrides of an ensemble's only member move into the policy at once, so `--local` means nothing special there.
        let is_local_in_ensemble = self.scope == Scope::Local && self.plans[0].1.members.len() > 1;
        let (mut edits, mut is_changed) = (self.edits.clone(), false);
        for key in self.keys_to_unset() {
            if is_local_in_ensemble {
                // One flag covers all keys. It is set inside the loop, so that a reload without an `--unset` stays as given.
                edits.keeps_policy = true;
                return Ok(Some(edits));
            }
            if let Some(default) = self.default_to_set(key)? {
                edits.unset_to_default(key, &default);
                is_changed = true;
            }
        }
        Ok(is_changed.then_some(edits))
    }

    /// The default with which an `--unset` of `key` must override the members' lines. `None` if the lines may apply.
    ///
    /// Fails if only the lines set the key, and a member cannot override its line.
    fn default_to_set(&self, key: &str) -> anyhow::Result<Option<String>> {
        let plans = Vec::from_iter(self.plans.iter().map(|(_, plan)| &plan.policy));
        let is_only_in_file = |plan: &PolicyPlan| plan.only_in_file.contains(key);
        let default_of = |plan: &PolicyPlan| plan.defaults.get(key).cloned();
        let is_only_in_files = plans.iter().all(|it| is_only_in_file(it));
        if !is_only_in_files {
            // The lines apply again, unless this command repeats an `--unset` that has already overridden them with the default.
            // That default must stay. A member on which `is_only_in_file` is false reports a default only in that case.
            let mut overriding = plans.into_iter().filter(|it| !is_only_in_file(it));
            return Ok(overriding.find_map(default_of));
        }
        ensure!(
            plans.iter().all(|it| default_of(it).is_some()),
            "nothing was changed: the configuration sets {key}, and --unset needs a writable zoo.cfg on every member and \
             a fixed default to override that. Remove {key} there and run `zooid reload`, or override it with --set"
        );
        // The default is a fixed value, so any member's will do.
        Ok(plans.last().and_then(|it| default_of(it)))
    }

    /// The unset keys whose default would admit clients that the value in force refuses. Lifting such a rule needs `--force`.
    pub fn lifted_rules(&self) -> BTreeSet<&str> {
        let changes = self.plans.iter().flat_map(|(_, plan)| &plan.changes);
        let lifted = changes.filter(|Change { key, old, .. }| {
            // `resolve_unset` has put the default into the edits. An `--unset` that returns to the lines has no value there.
            let default = self.edits.settings.get(key).and_then(Option::as_deref);
            let values = old.as_deref().zip(default);
            self.unset.contains(key)
                && values.is_some_and(|(old, default)| is_stricter(key, old, default))
        });
        lifted.map(|it| it.key.as_str()).collect()
    }

    /// Whether the reload switches `session.secretPasswords` on for any member.
    fn enables_secret_passwords(&self) -> bool {
        let mut changes = self.plans.iter().flat_map(|(_, plan)| &plan.changes);
        changes.any(|it| {
            let is_on = |value: &String| value.eq_ignore_ascii_case("true");
            it.key == SECRET_PASSWORDS_KEY && it.new.as_ref().is_some_and(is_on)
        })
    }

    /// Fails if the scope demands all members, and one was skipped.
    fn require_all(&self) -> anyhow::Result<()> {
        ensure!(
            self.skipped.is_empty() || self.scope != Scope::All,
            "nothing was changed:{}\nTo change only the other members, add --partial",
            list(&self.skipped)
        );
        Ok(())
    }

    /// Whether a setting or a user changes on any member.
    pub fn has_changes(&self) -> bool {
        self.plans
            .iter()
            .any(|(_, plan)| !(plan.changes.is_empty() && plan.keeps_users))
    }

    /// Whether the edits have a part for the policy.
    pub fn changes_policy(&self) -> bool {
        let is_shared =
            self.edits.user.is_some() || self.edits.settings.keys().any(|key| is_replicated(key));
        // `--local` makes an override instead, but a standalone server has no others to differ from.
        let is_standalone = self.plans[0].1.id.is_none();
        is_shared && (self.scope != Scope::Local || is_standalone)
    }

    /// Whether the members that are down get all edits when they return, because the policy takes all of them.
    ///
    /// A member that cannot reload, such as one that runs Java, would never apply the policy.
    pub fn reaches_skipped(&self) -> bool {
        !self.has_unsupported
            && self.changes_policy()
            && self.submitter().is_some()
            && self.edits.settings.keys().all(|key| is_replicated(key))
    }

    /// A member that can submit a change of the policy, or `None` if each member must change its own files instead.
    fn submitter(&self) -> Option<&MemberEndpoint> {
        let candidates = self.plans.iter().filter(|(_, plan)| plan.policy.is_serving);
        // Any candidate can submit an ordinary change. In a reset, the submitter restores the last valid policy that it has kept, so
        // the one with the highest saved version is chosen.
        let (member, _) = candidates.max_by_key(|(_, plan)| plan.policy.saved_version)?;
        Some(member)
    }

    /// Applies the reload through the policy if possible, and otherwise through each member's files.
    ///
    /// Returns whether the policy has changed. `is_reset` replaces an invalid one.
    pub async fn commit(&self, admin: &Administrator, is_reset: bool) -> anyhow::Result<bool> {
        let needs_policy = self.changes_policy() || is_reset;
        if needs_policy && let Some(member) = self.submitter() {
            let plans = self
                .plans
                .iter()
                .map(|(_, plan)| plan.policy.clone())
                .collect();
            let request = CommitPolicy {
                edits: self.edits.clone(),
                plans,
                is_reset,
            };
            match admin.call(member, &request).await {
                Ok(Some(version)) => return self.finish(admin, version).await.map(|()| true),
                // The leader cannot store a policy, so the skipped members would never get the change. `plan_as_given` may have
                // tolerated them only because of the policy, so they are checked now. If that passes, the files are changed below.
                Ok(None) => self.require_all()?,
                // The reply was lost, so the transaction may have been committed.
                Err(error @ CallError::Unreachable(_)) => bail!(
                    "{member}: {error}\nAll members have the change or none: run the command again"
                ),
                Err(error) => bail!("{member}: {error}"),
            }
        }
        // The policy has not changed. Edits can fall back to the members' files, but a reset cannot.
        ensure!(
            !is_reset,
            "nothing was changed: --reset-policy needs a quorum, and a leader that runs Zooid"
        );
        self.edit_files(admin).await.map(|()| false)
    }

    /// Waits until each member has the policy `version`, and has it reload what the policy does not hold.
    async fn finish(&self, admin: &Administrator, version: i64) -> anyhow::Result<()> {
        // The policy has taken the user and the replicated settings. Each member saves the other settings itself.
        let mut per_member = self.edits.clone();
        per_member.settings.retain(|key, _| !is_replicated(key));
        per_member.user = None;
        let mut failed = Vec::new();
        for (member, plan) in &self.plans {
            let remainder = self
                .has_remainder(plan, &per_member)
                .then(|| per_member.clone());
            let result = finish_member(admin, member, version, remainder).await;
            // The policy is committed and is not reverted, so the remaining members must still finish.
            if let Err(error) = result {
                failed.push((member.clone(), error.to_string()));
            }
        }
        ensure!(
            failed.is_empty(),
            "the policy has changed, but:{}\nCorrect that, and run the command again",
            list(&failed)
        );
        Ok(())
    }

    /// Whether a member must still reload after the commit: for the `per_member` settings, or for edits of its files.
    fn has_remainder(&self, plan: &Plan, per_member: &Edits) -> bool {
        // A change that the command has not asked for comes from an edited file. An exclusive reload never applies one.
        let is_file_edit = |change: &Change| !self.edits.settings.contains_key(&change.key);
        let applies_file_edits = !self.edits.is_exclusive && plan.changes.iter().any(is_file_edit);
        !per_member.settings.is_empty() || applies_file_edits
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
        // `leaderPriority` ranks the members as leaders, so it is meant to differ.
        let keys = keys.into_iter().filter(|key| *key != "leaderPriority");
        keys.filter_map(describe).collect()
    }

    /// Applies the reload, even if it locks clients out.
    ///
    /// # Errors
    /// A member failed. The error says which members have the change.
    pub async fn apply(&self, admin: &Administrator) -> anyhow::Result<()> {
        let is_reset = false;
        self.commit(admin, is_reset).await.map(drop)
    }

    /// Changes each member in turn, and reverts them if one fails.
    async fn edit_files(&self, admin: &Administrator) -> anyhow::Result<()> {
        // A random ID, so that a revert cannot undo another command's reload.
        let id = RandomState::new().hash_one(());
        // Applying a reload invalidates a member's other plans. All commands go by ascending server ID, so the loser of two
        // concurrent reloads fails before it overtakes the winner.
        for (index, (member, plan)) in self.plans.iter().enumerate() {
            let request = ApplyReload::new(&self.edits, plan, id);
            let Err(error) = admin.call(member, &request).await else {
                continue;
            };
            // The members that may still have the change after the revert, each with the reason.
            let mut kept = Vec::new();
            // A member whose reply was lost may have applied the reload. If it has not, it replies `false`, which is no failure
            // here. A member that has refused the reload keeps its previous settings by itself.
            if matches!(error, CallError::Unreachable(_))
                && let Err(error) = admin.call(member, &RevertReload::new(id)).await
            {
                kept.push((member.clone(), error.to_string()));
            }
            for (earlier, _) in self.plans[..index].iter().rev() {
                let why = match admin.call(earlier, &RevertReload::new(id)).await {
                    Ok(true) => continue,
                    Ok(false) => "it has reloaded or restarted since".to_owned(),
                    Err(error) => error.to_string(),
                };
                kept.push((earlier.clone(), why));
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

/// Waits until `member` has the policy `version`, and has it apply the `remainder`.
async fn finish_member(
    admin: &Administrator,
    member: &MemberEndpoint,
    version: i64,
    remainder: Option<Edits>,
) -> Result<(), CallError> {
    let only_waits = remainder.is_none();
    let request = FinishReload {
        version,
        edits: remainder,
    };
    match admin.call(member, &request).await {
        // With nothing to apply, neither error matters: an unreachable member catches up by itself, and a denial can mean that
        // the change has just revoked the caller's credential.
        Err(CallError::Unreachable(_) | CallError::Denied(_)) if only_waits => Ok(()),
        result => result,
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
    // `Scope::All` would tolerate a skipped member that the policy reaches later, and its error would suggest `--partial`.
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

/// Returns the source of each SASL user, and a message for each member that did not answer.
///
/// A *source* is what defines the password: the JAAS file, the policy or the password file. If the members disagree, the text lists
/// each member's source, with `none` for one that lacks the user.
pub async fn users(
    admin: &Administrator,
) -> anyhow::Result<(BTreeMap<String, String>, Vec<String>)> {
    let (replies, failures) = admin.gather(&ListUsers {}).await?;
    let names = BTreeSet::from_iter(replies.iter().flat_map(|(_, users)| users.keys()));
    let mut described = BTreeMap::new();
    for name in names {
        let sources = Vec::from_iter(
            (replies.iter())
                .map(|(member, users)| (member, users.get(name).map_or("none", String::as_str))),
        );
        // The name came from a reply, so there is at least one.
        let (_, first) = sources[0];
        let description = if sources.iter().all(|(_, source)| *source == first) {
            first.to_owned()
        } else {
            let each = sources
                .iter()
                .map(|(member, source)| format!("{source} on {member}"));
            Vec::from_iter(each).join(", ")
        };
        described.insert(name.clone(), description);
    }
    Ok((described, failures))
}

/// Returns the servers that are in a membership but have no plan.
fn without_plan(plans: &[(MemberEndpoint, Plan)]) -> Vec<(MemberEndpoint, String)> {
    let mut ids = BTreeSet::from_iter(plans.iter().flat_map(|(_, plan)| &plan.members));
    ids.retain(|id| plans.iter().all(|(_, plan)| plan.id != Some(**id)));
    let why = "its client address is unknown: list all members in --server";
    // The address is unknown, so it is left empty.
    Vec::from_iter(
        ids.into_iter()
            .map(|id| (MemberEndpoint::new(Some(*id), ""), why.to_owned())),
    )
}

/// Formats each member with its reason on an indented line, to follow an error message.
fn list(reasons: &[(MemberEndpoint, String)]) -> String {
    reasons
        .iter()
        .map(|(member, why)| format!("\n  {member}: {why}"))
        .collect()
}
