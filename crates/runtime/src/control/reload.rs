//! The three steps with which `zooid reload` changes the members' own files: on all of them, or on none.
//!
//! The command collects a plan from each member, applies it on each in turn, and reverts those members if one fails. Each
//! `run_step` leaves the summary up to date.

use super::operation::{Caller, Operation};
use crate::Server;
use crate::settings::adoption::adopt;
use crate::settings::reload::{Edits, Plan, run_step};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Validates a reload and reports its effect.
#[derive(Serialize, Deserialize)]
pub struct PlanReload(Edits);

/// Saves the edits and reloads, unless the plan is out of date.
#[derive(Serialize, Deserialize)]
pub struct ApplyReload {
    edits: Edits,
    fingerprint: String,
    id: u64,
}

/// Reverts the reload with this ID. The reply is `false` if that is not the last one applied.
#[derive(Serialize, Deserialize)]
pub struct RevertReload(u64);

impl PlanReload {
    /// Plans a reload after these edits.
    pub fn new(edits: &Edits) -> PlanReload {
        PlanReload(edits.clone())
    }
}

impl RevertReload {
    /// Reverts the [`ApplyReload`] with this `id`.
    pub fn new(id: u64) -> RevertReload {
        RevertReload(id)
    }
}

impl ApplyReload {
    /// `id` is random, and identifies the reload to [`RevertReload`].
    pub fn new(edits: &Edits, plan: &Plan, id: u64) -> ApplyReload {
        ApplyReload {
            edits: edits.clone(),
            fingerprint: plan.fingerprint.clone(),
            id,
        }
    }
}

impl Operation for PlanReload {
    const NAME: &'static str = "planReload";
    type Reply = Plan;

    fn audit(&self) -> Option<String> {
        None
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<Plan, String> {
        run_step(server, move |reloader, server| {
            reloader.plan(server, &self.0)
        })
        .await
    }
}

impl Operation for ApplyReload {
    const NAME: &'static str = "reload";
    type Reply = ();

    fn audit(&self) -> Option<String> {
        Some(describe(&self.edits))
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<(), String> {
        run_step(server, move |reloader, server| {
            reloader.apply(server, &self.edits, &self.fingerprint, self.id)
        })
        .await?;
        // If this member is the last to get an edit, the policy adopts it before the command returns. Left to the background
        // task, the adoption could follow a script's next edit of the same line, and win over it as the later change.
        let summary = server.access.read().clone().unwrap_or_default();
        let is_valid = server.shared.policy.invalid().is_none();
        // A commit needs a standalone server or a leader (`is_running`), and must not overwrite an invalid policy.
        let can_commit = server.shared.is_running() && is_valid;
        if !summary.pending_edits.is_empty() && can_commit {
            // `adopt` commits only what all members have. Its result is ignored: the reload has succeeded, and the background
            // task makes its own attempts.
            adopt(server, &summary).await;
        }
        Ok(())
    }
}

impl Operation for RevertReload {
    const NAME: &'static str = "revertReload";
    type Reply = bool;

    fn audit(&self) -> Option<String> {
        // The request is audited by its name alone.
        Some(String::new())
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<bool, String> {
        run_step(server, move |reloader, server| {
            reloader.revert(server, self.0)
        })
        .await
    }
}

/// Lists the edited keys and the user for the audit log. It omits the values, which can be secrets.
pub(super) fn describe(edits: &Edits) -> String {
    let verb = |is_set| if is_set { "set" } else { "remove" };
    let Edits { settings, user, .. } = edits;
    let keys = settings
        .iter()
        .map(|(key, value)| format!("{} {key}", verb(value.is_some())));
    // An edit without password hashes removes the user.
    let user = user
        .iter()
        .map(|it| format!("{} user {}", verb(!it.hashes.is_empty()), it.name));
    Vec::from_iter(keys.chain(user)).join(", ")
}
