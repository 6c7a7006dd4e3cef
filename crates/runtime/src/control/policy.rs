//! The operations that change the replicated policy, and list its users.
//!
//! - A policy is *invalid* if its node in the tree was deleted or cannot be decoded. A running member then keeps the last valid one,
//!   and a *reset* commits a valid one again.
//! - A *step* (`run_step`) has exclusive use of the member's reloader. Before and after it, the reloader saves the policy, reads a
//!   changed password file, and updates the summary. `refresh` is an empty step. Both fail in an embedding program that cannot reload.
//! - The summary is `None` only before the first step.

use super::operation::{Caller, Operation};
use super::reload::describe;
use crate::Server;
use crate::settings::reload::commit::{CommitResult, PolicyChange};
use crate::settings::reload::messages::PolicyPlan;
use crate::settings::reload::{Edits, Reloader, refresh, run_step};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How often a change is repeated if concurrent ones come first.
pub(super) const MAX_ATTEMPTS: usize = 20;

pub(super) const TOO_MANY_CONFLICTS: &str =
    "other commands keep changing the policy: run this one again";

/// How long a member that has a leader may take to apply a committed policy.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(10);
const REPLICATION_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Commits the users and the ensemble-wide settings of a reload. The reply is the new version, or
/// `None` if the leader cannot store a policy.
#[derive(Default, Serialize, Deserialize)]
pub struct CommitPolicy {
    /// The change.
    pub edits: Edits,
    /// What the members have replied to it.
    pub plans: Vec<PolicyPlan>,
    /// Whether to replace an invalid policy.
    pub is_reset: bool,
}

/// Waits for a policy, and then reloads what remains for each member to change by itself.
#[derive(Serialize, Deserialize)]
pub struct FinishReload {
    /// The version of that policy.
    pub version: i64,
    /// `None` if nothing remains.
    pub edits: Option<Edits>,
}

/// Returns each SASL user's name and *source*: whether the JAAS file, the password file or the policy defines its password.
#[derive(Serialize, Deserialize)]
pub struct ListUsers {}

pub(super) fn explain_invalid(why: &str) -> String {
    format!("the policy is invalid, because {why}: replace it with `zooid reload --reset-policy`")
}

impl Operation for CommitPolicy {
    const NAME: &'static str = "commitPolicy";
    type Reply = Option<i64>;

    fn audit(&self) -> Option<String> {
        Some(if self.is_reset {
            "reset".to_owned()
        } else {
            describe(&self.edits)
        })
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<Option<i64>, String> {
        let state = &server.shared.policy;
        // A commit applies its change to `current`, the last valid policy, so any commit of a reset restores that. If the member has
        // seen no valid policy since its start, `current` is empty, and the change must rebuild it from the copy in `dataDir`.
        let has_no_valid_policy = state.invalid().is_some() && !state.current().exists();
        let change = if self.is_reset && has_no_valid_policy {
            run_step(server, |_, server| Ok(Reloader::saved_policy(server))).await?
        } else {
            PolicyChange::of_edits(&self.edits, self.plans)
        };
        for _ in 0..MAX_ATTEMPTS {
            // Only a reset may overwrite an invalid policy.
            if !self.is_reset
                && let Some(why) = state.invalid()
            {
                return Err(explain_invalid(&why));
            }
            // The version is read before the validation, so that a change during it makes the commit conflict.
            let (version, edits) = (state.current().version, self.edits.clone());
            // Two valid changes need not be valid together, so each attempt validates the edits against the current policy.
            // `plan` does that, and its description of their effect is not needed.
            run_step(server, move |reloader, server| {
                reloader.plan(server, &edits)
            })
            .await?;
            match change.commit(server, version).await? {
                CommitResult::Done(version) => return Ok(Some(version)),
                // The leader runs Java. The caller falls back to changing each member's files.
                CommitResult::Unsupported => return Ok(None),
                CommitResult::Conflict => {}
            }
        }
        Err(TOO_MANY_CONFLICTS.to_owned())
    }
}

impl Operation for FinishReload {
    const NAME: &'static str = "finishReload";
    type Reply = ();

    fn audit(&self) -> Option<String> {
        self.edits.as_ref().map(describe)
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<(), String> {
        // `is_running` means that the server processes transactions: it is standalone, or has a leader. A member without a
        // leader does not wait: it gets the policy when it synchronises.
        let deadline = Instant::now() + REPLICATION_TIMEOUT;
        while server.shared.is_running() && server.shared.policy.current().version < self.version {
            if Instant::now() > deadline {
                return Err(
                    "it lags behind the leader, and applies the change when it has caught up"
                        .to_owned(),
                );
            }
            tokio::time::sleep(REPLICATION_POLL_INTERVAL).await;
        }
        run_step(server, move |reloader, server| {
            reloader.finish(server, self.edits.as_ref(), self.version)
        })
        .await?;
        // The step has also tried to save the policy in `dataDir`. The change is in force even if that failed, but after a
        // rollback to a server that ignores the policy, the member would start from those outdated files.
        let summary = server.access.read().clone().unwrap_or_default();
        match &summary.report.save_error {
            Some(why) => Err(format!(
                "it has the change, but would lose it in a rollback: {why}"
            )),
            None => Ok(()),
        }
    }
}

impl Operation for ListUsers {
    const NAME: &'static str = "listUsers";
    type Reply = BTreeMap<String, String>;

    fn audit(&self) -> Option<String> {
        None
    }

    async fn run(self, server: &Arc<Server>, _: &Caller) -> Result<Self::Reply, String> {
        // The list must include a recent change of the password file.
        refresh(server).await?;
        // A successful refresh has published a summary, so the empty default is never used.
        let summary = server.access.read().clone().unwrap_or_default();
        let users = summary.users.iter();
        Ok(users
            .map(|(name, source)| (name.clone(), source.to_string()))
            .collect())
    }
}
