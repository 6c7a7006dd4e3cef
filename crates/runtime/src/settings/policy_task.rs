//! Follows the policy in the background, and adds the changes to it that the members have made by themselves.
//!
//! Those come from release 0.1.1, from edited files, and from commands that found no quorum.

use crate::admin::cluster;
use crate::security::certificates::leave_no_core_dumps;
use crate::security::file_modes::restrict_data;
use crate::settings::reload::commit::{Commit, PolicyChange};
use crate::settings::reload::summary::USERS;
use crate::settings::reload::{run_step, with_reloader};
use crate::state::Server;
use crate::tasks::local_client::Waker;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use zooid_config::OVERRIDES_FILE;
use zooid_health::internal::{AccessReport, access_of};
use zooid_node::internal::policy_state;

/// How soon a member notices a leader, a changed file, or the agreement of the others.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A shorter wait for another member's confirmation is not logged.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(3);

/// Logs the start and the end of a wait for the other members' confirmation.
#[derive(Default)]
struct ConfirmationLog {
    waiting_since: Option<Instant>,
    has_warned: bool,
}

impl ConfirmationLog {
    fn update(&mut self, is_unconfirmed: bool) {
        if !is_unconfirmed {
            if std::mem::take(self).has_warned {
                tracing::info!("the access rules are confirmed; admitting clients");
            }
        } else if self
            .waiting_since
            .get_or_insert_with(Instant::now)
            .elapsed()
            >= CONFIRMATION_TIMEOUT
            && !std::mem::replace(&mut self.has_warned, true)
        {
            tracing::warn!(
                "admitting only administrators until the other members confirm the access rules; see `zooid status`"
            );
        }
    }
}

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
    }
    if state.listener.set(Box::new(Waker(changed.clone()))).is_ok() {
        tokio::spawn(run(Arc::downgrade(server), changed));
    }
}

async fn run(server: Weak<Server>, changed: Arc<Notify>) {
    let (mut version, mut fault, mut restricted) = (0, None, None);
    let mut confirmation = ConfirmationLog::default();
    while let Some(server) = server
        .upgrade()
        .filter(|it| !it.runtime().core.has_exited())
    {
        let state = policy_state(&server.shared);
        let (policy, now) = (state.current(), state.invalid().or(state.conflict()));
        if let Some(why) = now.as_ref().filter(|_| now != fault) {
            tracing::error!(
                why,
                only_administrators = state.is_closed(),
                "cannot apply the policy; see `zooid status`"
            );
        }
        if server.shared.is_running() {
            confirmation.update(state.is_unconfirmed());
        }
        if policy.version != version {
            let later = policy.settings.iter().filter(|it| it.1.version > version);
            let settings = Vec::from_iter(later.map(|it| it.0.as_str())).join(",");
            let users = policy
                .users
                .values()
                .filter(|it| it.version > version)
                .count();
            tracing::info!(version = policy.version, settings, users, "policy loaded");
            if policy.has_hashes() {
                leave_no_core_dumps();
                if server
                    .config()
                    .backup
                    .as_ref()
                    .is_some_and(|it| it.key_file.is_none())
                {
                    tracing::warn!(
                        "the backup has password hashes, and is not encrypted: set backup.keyFile"
                    );
                }
            }
        }
        // A repair replaces the tree, and may leave a new copy.
        let repairs = Some((server.shared.generation(), server.shared.is_running()));
        if policy.has_hashes() && std::mem::replace(&mut restricted, repairs) != repairs {
            let dirs = server.dirs.clone();
            tokio::task::spawn_blocking(move || restrict_data(&dirs));
        }
        (version, fault) = (policy.version, now);
        if run_step(&server, |_, _| Ok(())).await.is_ok()
            && server.shared.is_serving()
            && state.is_settled()
            && fault.is_none()
        {
            adopt_common_changes(&server).await;
        }
        drop(server);
        let _ = tokio::time::timeout(CHECK_INTERVAL, changed.notified()).await;
    }
}

async fn adopt_common_changes(server: &Server) {
    let summary = server.runtime().access.read().clone().unwrap_or_default();
    let own = &summary.report;
    if own.local_changes.is_empty() {
        return;
    }
    let (mut common, survey) = (
        own.local_changes.clone(),
        cluster::survey(server, |_| true).await,
    );
    let members = server.member().map(|_| cluster::membership(server).members);
    let reports = Vec::from_iter(members.unwrap_or_default().into_keys().map(|id| {
        let report = survey.reports().find(|(_, it)| it.id == Some(id));
        report
            .and_then(|it| access_of(it.1))
            .filter(|it| it.version == own.version)
    }));
    let policy = policy_state(&server.shared).current();
    common.retain(|key, value| {
        let users = policy.users.values().filter(|_| key == USERS);
        let last_change = users
            .chain(policy.settings.get(key))
            .map(|it| it.version)
            .fold(0, i64::max);
        let has_change = |it: &AccessReport| {
            it.local_changes.get(key) == Some(value) || it.settings.contains(value)
        };
        // A member that has lost or missed a value cannot object. Otherwise a restart would spread a `--local` change.
        let has_missed = |it: &AccessReport| {
            it.unconfirmed_after
                .is_some_and(|saved| saved < last_change)
        };
        let holders = reports.iter().flatten().filter(|it| has_change(it)).count();
        (server.member().is_none() || holders > reports.len() / 2)
            && reports
                .iter()
                .all(|report| report.is_some_and(|it| has_change(it) || has_missed(it)))
    });
    if common.is_empty() {
        return;
    }
    // Without a policy, all fingerprints are 0. An empty change creates the secret for the next round.
    let keys = Vec::from_iter(
        common
            .iter()
            .filter(|it| *it.1 != 0)
            .map(|it| it.0.as_str()),
    );
    match PolicyChange::of_local(&summary, &keys)
        .commit(server, own.version)
        .await
    {
        Ok(Commit::Done(_)) if !keys.is_empty() => tracing::info!(
            changes = keys.join(","),
            "added the members' common changes to the policy"
        ),
        Ok(_) => {}
        Err(error) => tracing::debug!(
            error,
            "cannot add the members' common changes to the policy"
        ),
    }
}
