//! The three steps with which `zooid reload` changes all members or none.

use super::operation::{Caller, Operation};
use crate::reload::{Edits, Plan, Reloader, with_reloader};
use crate::state::Server;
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

    /// Values can be secrets. The server's log has those that are not.
    fn audit(&self) -> Option<String> {
        let verb = |is_set| if is_set { "set" } else { "remove" };
        let Edits { settings, user, .. } = &self.edits;
        let keys = settings
            .iter()
            .map(|(key, value)| format!("{} {key}", verb(value.is_some())));
        let user = user
            .iter()
            .map(|it| format!("{} user {}", verb(!it.hashes.is_empty()), it.name));
        Some(Vec::from_iter(keys.chain(user)).join(", "))
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<(), String> {
        run_step(server, move |reloader, server| {
            reloader.apply(server, &self.edits, &self.fingerprint, self.id)
        })
        .await
    }
}

impl Operation for RevertReload {
    const NAME: &'static str = "revertReload";
    type Reply = bool;

    fn audit(&self) -> Option<String> {
        Some(String::new())
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<bool, String> {
        run_step(server, move |reloader, server| {
            reloader.revert(server, self.0)
        })
        .await
    }
}

async fn run_step<T: Send + 'static>(
    server: &Arc<Server>,
    step: impl FnOnce(&mut Reloader, &Server) -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    let server = server.clone();
    let task = tokio::task::spawn_blocking(move || with_reloader(&server, |it| step(it, &server)));
    task.await.map_err(|error| error.to_string())?
}
