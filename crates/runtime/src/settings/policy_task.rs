//! Follows the policy in the background, and commits this member's own changes to it.
//!
//! Those are the operator's edits of names that the policy holds, the local overrides that all members share, and the
//! secret for session passwords.

use crate::admin::cluster;
use crate::security::certificates::leave_no_core_dumps;
use crate::security::file_modes::restrict_data;
use crate::settings::reload::commit::{Commit, PolicyChange};
use crate::settings::reload::summary::{AccessSummary, USERS};
use crate::settings::reload::{run_step, with_reloader};
use crate::state::Server;
use crate::tasks::local_client::Waker;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use zooid_config::OVERRIDES_FILE;
use zooid_config::internal::{Policy, PolicyEdits, has_secret_passwords, parse_extensions};
use zooid_health::Leadership;
use zooid_health::internal::access_of;
use zooid_node::internal::{
    lacks_session_secret, policy_state, waive_session_secret, wants_secret_passwords,
};

/// How soon a member notices a leader, a changed file, or the agreement of the others.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Puts the policy into effect. Until then, a server whose tree has one admits only administrators.
pub(crate) fn start(server: &Arc<Server>) {
    let (state, changed) = (policy_state(&server.shared), Arc::new(Notify::new()));
    if with_reloader(server, |_| Ok(())).is_err() {
        let config = server.config();
        let loaded = config
            .file
            .as_ref()
            .and_then(|_| std::fs::read(config.data_dir.join(OVERRIDES_FILE)).ok());
        state.rely_on_files(&server.shared, loaded.unwrap_or_default());
        if has_secret_passwords(&parse_extensions(config)) {
            tracing::warn!(
                "session.secretPasswords has no effect in a program that does not support reloading"
            );
        }
    }
    if state.listener.set(Box::new(Waker(changed.clone()))).is_ok() {
        tokio::spawn(run(Arc::downgrade(server), changed));
    }
}

async fn run(server: Weak<Server>, changed: Arc<Notify>) {
    let mut follower = PolicyFollower::default();
    while let Some(server) = server
        .upgrade()
        .filter(|it| !it.runtime().core.has_exited())
    {
        follower.follow(&server).await;
        drop(server);
        let _ = tokio::time::timeout(CHECK_INTERVAL, changed.notified()).await;
    }
}

/// What the task has last seen, so that it acts once on each change.
#[derive(Default)]
struct PolicyFollower {
    version: i64,
    fault: Option<String>,
    /// The generation of the tree, and whether the server was running, when its files were last made private.
    restricted: Option<(u64, bool)>,
    /// A leader that runs Java or release 0.1.1. Each refused commit would cost a transaction.
    unsupported: Option<Leadership>,
    /// Why the secret for session passwords could not be committed.
    secret_error: Option<String>,
}

impl PolicyFollower {
    async fn follow(&mut self, server: &Arc<Server>) {
        let state = policy_state(&server.shared);
        let (policy, fault) = (state.current(), state.invalid().or(state.conflict()));
        if let Some(why) = fault.as_ref().filter(|_| fault != self.fault) {
            tracing::error!(
                why,
                only_administrators = state.is_closed(),
                "cannot apply the policy; see `zooid status`"
            );
        }
        if policy.version != self.version {
            announce(server, &policy, self.version);
        }
        // A repair replaces the tree, and may leave a new copy.
        let repairs = Some((server.shared.generation(), server.shared.is_running()));
        let has_secrets = policy.has_hashes() || wants_secret_passwords(&server.shared);
        if has_secrets && std::mem::replace(&mut self.restricted, repairs) != repairs {
            leave_no_core_dumps();
            let dirs = server.dirs.clone();
            tokio::task::spawn_blocking(move || restrict_data(&dirs));
        }
        (self.version, self.fault) = (policy.version, fault);
        if run_step(server, |_, _| Ok(())).await.is_err() {
            return;
        }
        let summary = server.runtime().access.read().clone().unwrap_or_default();
        let is_refused = self.unsupported.is_some() && self.unsupported == server.leadership();
        if !server.shared.is_running() || !server.shared.is_serving() {
            return;
        }
        let may_commit = state.invalid().is_none() && !is_refused;
        if lacks_session_secret(&server.shared) {
            if !may_commit || !self.commit_secret(server, summary.report.version).await {
                waive_session_secret(&server.shared);
            }
        } else if may_commit {
            self.commit_changes(server, &summary).await;
        }
    }

    /// Commits an empty change, which gives the policy a secret. Returns whether new sessions should keep waiting for one.
    async fn commit_secret(&mut self, server: &Server, version: i64) -> bool {
        let why = match PolicyChange::default().commit(server, version).await {
            Ok(Commit::Done(_) | Commit::Conflict) => return true,
            Err(_) if !server.shared.is_running() => return true,
            Ok(Commit::Unsupported) => {
                self.unsupported = server.leadership();
                "the leader cannot store a policy".to_owned()
            }
            Err(why) => why,
        };
        if self.secret_error.replace(why.clone()).as_ref() != Some(&why) {
            tracing::error!(
                why,
                "session.secretPasswords has no effect, because there is no secret; see `zooid status`"
            );
        }
        false
    }

    async fn commit_changes(&mut self, server: &Server, summary: &AccessSummary) {
        let (change, source) = if !summary.uncommitted_edits.is_empty() {
            (
                PolicyChange::of_files(summary.uncommitted_edits.clone()),
                "edited files",
            )
        } else if let Some(common) = common_changes(server, summary).await {
            (
                PolicyChange::of_overrides(common),
                "the overrides of all members",
            )
        } else {
            return;
        };
        let changes = change.describe();
        match change.commit(server, summary.report.version).await {
            Ok(Commit::Done(_)) => {
                // They apply on members whose files have not changed.
                tracing::warn!(source, changes, "committed changes to the policy")
            }
            Ok(Commit::Conflict) => {}
            Ok(Commit::Unsupported) => {
                tracing::warn!(
                    source,
                    changes,
                    "the leader cannot store a policy, so only this member has the changes"
                );
                self.unsupported = server.leadership();
            }
            Err(error) => tracing::debug!(error, source, "cannot commit changes to the policy"),
        }
    }
}

/// Logs the entries of `policy` after the version `known`.
fn announce(server: &Server, policy: &Policy, known: i64) {
    let later = policy.settings.iter().filter(|it| it.1.version > known);
    let settings = Vec::from_iter(later.map(|it| it.0.as_str())).join(",");
    let users = policy
        .users
        .values()
        .filter(|it| it.version > known)
        .count();
    tracing::info!(version = policy.version, settings, users, "policy loaded");
    if policy.has_hashes()
        && (server.config().backup.as_ref()).is_some_and(|it| it.key_file.is_none())
    {
        tracing::warn!("the backup has password hashes, and is not encrypted: set backup.keyFile");
    }
}

/// Returns the local overrides that every member has, so that committing them changes no value in force.
///
/// Without a policy, the members have no secret under which to compare values. An empty change then creates one.
async fn common_changes(server: &Server, summary: &AccessSummary) -> Option<PolicyEdits> {
    let own = &summary.report;
    if own.local_changes.is_empty() {
        return None;
    }
    let mut common = own.local_changes.clone();
    if server.member().is_some() {
        let survey = cluster::survey(server, |_| true).await;
        for id in cluster::membership(server).members.into_keys() {
            let (_, report) = survey.reports().find(|(_, it)| it.id == Some(id))?;
            let report = access_of(report).filter(|it| it.version == own.version)?;
            common.retain(|key, value| report.local_changes.get(key) == Some(value));
        }
    }
    if policy_state(&server.shared).current().secret == [0; 32] {
        return Some(PolicyEdits::default());
    }
    let mut edits = summary.local_changes.clone();
    edits.settings.retain(|key, _| common.contains_key(key));
    edits.users.retain(|_, _| common.contains_key(USERS));
    Some(edits).filter(|it| !it.is_empty())
}
