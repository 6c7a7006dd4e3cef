//! Reloads the configuration of an ensemble: on all members, or on none.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};

use anyhow::{Context as _, anyhow, bail, ensure};
use zooid_runtime::control::reload::{ApplyReload, PlanReload, RevertReload};
pub use zooid_runtime::reload::{Change, Edits, LockedOutClient, Plan, UserEdit, enable};

use crate::administrator::{Administrator, CallError, Member};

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
        ensure!(
            skipped.is_empty() || scope == Scope::Available,
            "nothing was changed:{}\nTo change only the other members, add --partial",
            list(&skipped)
        );
        skipped.extend(removed);
        Ok(Reload {
            edits,
            plans,
            skipped,
        })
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
        keys.into_iter().filter_map(describe).collect()
    }

    /// Applies the reload, even if it locks clients out.
    ///
    /// # Errors
    /// A member failed. The others are then reverted, and the error names those that could not be.
    pub async fn apply(&self, admin: &Administrator) -> anyhow::Result<()> {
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
