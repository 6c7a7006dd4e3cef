//! Applies and reverts a configuration reload on this server, and saves the policy in its data directory.
//!
//! A command's change is checked by `validation`, and put into force here. What follows from any change, also from one
//! of the policy, is decided by `actions` and executed by `reconcile`.
//!
//! - A *command* is a run of `zooid reload` or `zooid user`. Its `edits` are the settings and the user that it sets or removes.
//! - An edit of the operator's files is *unread* until a reload or a start applies it. It then counts as a new change.

mod actions;
mod clients;
pub(crate) mod commit;
mod edits;
mod files;
pub(crate) mod messages;
mod password_watch;
mod reconcile;
pub(crate) mod summary;
mod validation;

pub use messages::{Change, Edits, LockedOutClient, Plan, UserEdit};

use crate::Server;
use crate::ensemble::config_files;
use crate::security::logins;
use actions::SettingsState;
use std::collections::BTreeSet;
use std::hash::RandomState;
use std::sync::Arc;
use validation::{ReloadRequest, ValidatedReload, changed_log_level, outdates_invitations};
use zooid_config::{ActiveValues, MemberConfig, MemberSources, Policy};
use zooid_node::AccessChange;

/// The ID of a reload that follows a committed policy. No command reverts one.
const NO_RELOAD_ID: u64 = 0;

/// The program that embeds this server has not passed the sources of its configuration.
#[derive(Debug, thiserror::Error)]
#[error("this server is embedded in a program that does not support reloading")]
pub(crate) struct ReloadUnsupported;

/// Runs one step of a reload, while no other runs. It blocks on file I/O.
fn with_reloader<T>(
    server: &Server,
    step: impl FnOnce(&mut Reloader) -> T,
) -> Result<T, ReloadUnsupported> {
    let mut reloader = server.reloader.lock();
    let reloader = reloader.as_mut().ok_or(ReloadUnsupported)?;
    // A reconfiguration must not rewrite the configuration file while the step reads it.
    let _rewriting = config_files::REWRITING.lock();
    // The step starts from the latest policy, and its caller finds the result saved and summarised.
    reloader.reconcile(server);
    let result = step(reloader);
    reloader.reconcile(server);
    Ok(result)
}

/// Like [`with_reloader`], on a thread that may block.
pub(crate) async fn run_step<T: Send + 'static>(
    server: &Arc<Server>,
    step: impl FnOnce(&mut Reloader, &Server) -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    let server = server.clone();
    let task = tokio::task::spawn_blocking(move || with_reloader(&server, |it| step(it, &server)));
    match task.await {
        Ok(Ok(result)) => result,
        Ok(Err(unsupported)) => Err(unsupported.to_string()),
        Err(panic) => Err(panic.to_string()),
    }
}

/// Brings the saved files, the users and the access summary up to date. It blocks on file I/O.
pub(crate) fn refresh_blocking(server: &Server) -> Result<(), ReloadUnsupported> {
    with_reloader(server, |_| ())
}

/// Like [`refresh_blocking`], on a thread that may block.
pub(crate) async fn refresh(server: &Arc<Server>) -> Result<(), String> {
    run_step(server, |_, _| Ok(())).await
}

/// Executes the reloads of one server.
pub(crate) struct Reloader {
    phase: Phase,
    /// Computes the fingerprints of plans. Every reload replaces it, which invalidates all earlier plans.
    plan_hasher: RandomState,
    undo: Option<Undo>,
}

enum Phase {
    /// No step has run, so the engine does not have these startup values yet.
    Starting(Box<ActiveValues>),
    /// The last pass has ended in this state.
    Running(Box<SettingsState>),
}

/// What [`Reloader::revert`] needs to undo the last reload.
struct Undo {
    id: u64,
    previous: MemberConfig,
    /// The keys that the reload has set or removed.
    keys: BTreeSet<String>,
}

impl Reloader {
    pub(crate) fn new(values: ActiveValues) -> Reloader {
        Reloader {
            phase: Phase::Starting(Box::new(values)),
            plan_hasher: RandomState::new(),
            undo: None,
        }
    }

    /// Executes the actions for all changes since the last call.
    fn reconcile(&mut self, server: &Server) {
        let new = match &self.phase {
            Phase::Starting(values) => {
                let at_start = reconcile::start(server, ActiveValues::clone(values));
                reconcile::reconcile(server, &at_start)
            }
            Phase::Running(old) => reconcile::reconcile(server, old),
        };
        self.phase = Phase::Running(Box::new(new));
    }

    /// The change that rebuilds a lost policy from what this member has saved.
    pub(crate) fn saved_policy(server: &Server) -> commit::PolicyChange {
        let (_, running) = running_config(server);
        // Under an empty policy, every saved value is a local override.
        let saved = running.sources.local_changes(&Policy::default());
        commit::PolicyChange::of_overrides(saved)
    }

    /// Computes the configuration after `edits` from the running one and the files. It changes nothing.
    fn validate(&self, server: &Server, edits: &Edits) -> Result<ValidatedReload, String> {
        let (policy, running) = running_config(server);
        let request = ReloadRequest {
            server,
            policy: &policy,
            running: &running,
            edits,
        };
        request.validate(&self.plan_hasher)
    }

    /// Describes the effect of `edits`. Fails if they are invalid, or if this member could not save them.
    pub(crate) fn plan(&self, server: &Server, edits: &Edits) -> Result<Plan, String> {
        let validated = self.validate(server, edits)?;
        files::check_writable(&server.config().data_dir, validated.next.sources.saved())?;
        Ok(validated.plan)
    }

    /// Applies `edits` as the reload `id`, unless their plan would no longer have this `fingerprint`.
    pub(crate) fn apply(
        &mut self,
        server: &Server,
        edits: &Edits,
        fingerprint: &str,
        id: u64,
    ) -> Result<(), String> {
        let validated = self.validate(server, edits)?;
        if fingerprint != validated.plan.fingerprint {
            return Err(
                "the configuration changed during this reload: run the command again".to_owned(),
            );
        }
        self.switch(server, edits, validated, id)
    }

    /// Completes a command that has committed the policy `version`. `edits` are what remains for this member to reload.
    ///
    /// With `None`, the policy has taken the whole change.
    pub(crate) fn finish(
        &mut self,
        server: &Server,
        edits: Option<&Edits>,
        version: i64,
    ) -> Result<(), String> {
        self.discard_superseded_edits(server, version);
        let Some(edits) = edits else { return Ok(()) };
        let validated = self.validate(server, edits)?;
        self.switch(server, edits, validated, NO_RELOAD_ID)
    }

    /// Marks the operator's lines as read for the names that the policy `version` has changed.
    ///
    /// An unread edit of such a name would otherwise undo the command at the next start.
    fn discard_superseded_edits(&mut self, server: &Server, version: i64) {
        let (policy, running) = running_config(server);
        let text = files::read_config(running.values.file());
        // The command is committed, so an unreadable file must not fail it. Its edits then stay unread.
        let Ok(on_disk) = text.and_then(|text| running.read_sources(text.as_deref())) else {
            return;
        };
        // Only the lines of the changed names are taken from `on_disk`. Other edits wait for a reload.
        let mut sources = Arc::unwrap_or_clone(running.sources);
        sources.discard_edits_before(&on_disk, &policy, version);
        replace_sources(server, sources);
        // This saves the new sources now, because the validation in `finish` reads the server's own files from the disk.
        self.reconcile(server);
    }

    /// Puts a validated reload into force, and remembers how to revert it. After an error, the previous settings stay.
    fn switch(
        &mut self,
        server: &Server,
        edits: &Edits,
        validated: ValidatedReload,
        id: u64,
    ) -> Result<(), String> {
        let ValidatedReload {
            plan,
            next,
            keys,
            removed_users,
        } = validated;
        let (_, previous) = running_config(server);
        if let Err(error) = activate(server, next, &keys) {
            // Some files may have been written, and the next start must not apply the refused edits.
            let restored = files::save(&server.config().data_dir, previous.sources.saved());
            return Err(match restored {
                Ok(()) => error,
                Err(other) => format!("{error}; the edits remain saved: {other}"),
            });
        }
        // This disconnects the clients that have lost access. The new rules are already in force, so they cannot reconnect.
        let access = AccessChange {
            old: &previous.config.settings,
            new: &server.shared.settings(),
            removed_users: &removed_users,
        };
        access.disconnect(&server.shared);
        // An invitation from `zooid member` gives a joining server a copy of the settings and users, which is now out of date.
        if outdates_invitations(edits, &plan)
            && let Some(member) = server.member()
        {
            member.hosts.invitations.pending().clear();
        }
        record_changes(server, &plan);
        // New hash keys invalidate the fingerprints of all earlier plans.
        self.plan_hasher = RandomState::new();
        self.undo = Some(Undo { id, previous, keys });
        Ok(())
    }

    /// Reverts the reload `id`. Returns `false` if that is not the last one applied.
    pub(crate) fn revert(&mut self, server: &Server, id: u64) -> Result<bool, String> {
        // A revert can overtake the request that applies `id`, which must then fail. New hash keys invalidate its fingerprint, so
        // they are drawn even if there is nothing to undo.
        self.plan_hasher = RandomState::new();
        let Some(undo) = self.undo.take_if(|undo| undo.id == id) else {
            return Ok(false);
        };
        activate(server, undo.previous, &undo.keys)?;
        (server.events).record(server.clock.now().wall_ms, "reload_reverted", "");
        tracing::warn!("reverted the last reload, because it failed on another member");
        Ok(true)
    }
}

/// Returns the policy, and the running configuration under it.
fn running_config(server: &Server) -> (Arc<Policy>, MemberConfig) {
    let (policy, running) = server.shared.policy.snapshot();
    let running = running.expect("the first pass has passed the configuration to the engine");
    (policy, running)
}

/// Replaces the sources of the running configuration, and returns them as the engine has them.
fn replace_sources(server: &Server, sources: MemberSources) -> Arc<MemberSources> {
    let (_, mut running) = running_config(server);
    let sources = Arc::new(sources);
    running.sources = sources.clone();
    server.shared.policy.configure(&server.shared, running);
    sources
}

/// Saves the files of `new`, and switches to it. `keys` are those that the command has set or removed.
///
/// After an error, only those files may have changed.
fn activate(server: &Server, new: MemberConfig, keys: &BTreeSet<String>) -> Result<(), String> {
    // The steps that can fail come first. The logins may need the password file that the save writes.
    files::save(&new.config.data_dir, new.sources.saved())?;
    logins::reload(&new.config, &server.shared)?;
    // A log level that was set over HTTP stays, unless the reload changes or names `log.level`. Validation has checked the new one.
    if let Some(control) = changed_log_level(&server.config(), &new.config, keys) {
        control.configure(new.config.messages.level.as_deref());
    }
    server.shared.policy.configure(&server.shared, new);
    Ok(())
}

/// Writes the changes of an applied plan to the log and to the server's events.
fn record_changes(server: &Server, plan: &Plan) {
    let (events, now) = (&server.events, server.clock.now());
    for Change { key, old, new } in &plan.changes {
        events.record(now.wall_ms, "setting_changed", key);
        tracing::info!(key, old, new, "setting changed");
    }
    for Change { key, .. } in &plan.needs_restart {
        tracing::warn!(key, "the changed setting needs a restart");
    }
}
