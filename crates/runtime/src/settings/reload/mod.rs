//! Applies and reverts a configuration reload on this server, and saves the policy in its data directory.

mod clients;
pub(crate) mod commit;
mod edits;
mod files;
pub(crate) mod messages;
mod password_watch;
pub(crate) mod summary;
mod validation;

pub use crate::compat::reload::*;
pub use messages::{Change, Edits, LockedOutClient, Plan, UserEdit};

use crate::ensemble::config_files;
use crate::platform::file_stamp::stamp;
use crate::resources::memory_limit;
use crate::security::logins;
use crate::state::Server;
use parking_lot::MutexGuard;
use password_watch::{PasswordWatch, Stamps};
use std::collections::BTreeSet;
use std::hash::RandomState;
use std::sync::Arc;
use std::time::Instant;
use summary::AccessSummary;
use validation::{Request, Validated, changed_level, outdates_invitations};
use zooid_config::internal::{
    MemberConfig, MemberSources, OverriddenLine, Policy, parse_extensions,
};
use zooid_config::{ActiveValues, Config};
use zooid_node::internal::{AccessChange, policy_state};
use zooid_node::throttle::ConnectionThrottle;

/// Runs one step of a reload. It blocks on file I/O.
pub(crate) fn with_reloader<T>(
    server: &Server,
    step: impl FnOnce(&mut Reloader) -> Result<T, String>,
) -> Result<T, String> {
    let own = MutexGuard::try_map(server.runtime().reloader.lock(), Option::as_mut).ok();
    let mut reloader = (own.or_else(|| server.enabled_reloader()))
        .ok_or("this server is embedded in a program that does not support reloading")?;
    let _rewriting = config_files::REWRITING.lock();
    reloader.follow_policy(server);
    let result = step(&mut reloader);
    reloader.follow_policy(server);
    result
}

/// Like [`with_reloader`], on a thread that may block.
pub(crate) async fn run_step<T: Send + 'static>(
    server: &Arc<Server>,
    step: impl FnOnce(&mut Reloader, &Server) -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    let server = server.clone();
    let task = tokio::task::spawn_blocking(move || with_reloader(&server, |it| step(it, &server)));
    task.await.map_err(|error| error.to_string())?
}

pub(crate) struct Reloader {
    /// The values at startup, until the first step passes them to the engine.
    initial: Option<ActiveValues>,
    /// The configuration that the components of the runtime have.
    activated: Option<Config>,
    /// The last committed policy, and the sources that include it.
    settled: Option<(Arc<Policy>, Arc<MemberSources>)>,
    /// The last sources whose files were written.
    saved: Option<Arc<MemberSources>>,
    passwords: PasswordWatch,
    /// Why the last change of the files with users is not in force.
    users_error: Option<String>,
    /// The overridden lines that the log has named.
    logged: Vec<OverriddenLine>,
    /// The access version, the files and the errors of the last [`AccessSummary`].
    summarised: Option<(u64, Stamps, [Option<String>; 2])>,
    /// Computes fingerprints. Every reload replaces it, which invalidates all earlier plans.
    hasher: RandomState,
    undo: Option<Undo>,
}

/// The state before the last reload.
struct Undo {
    id: u64,
    member: MemberConfig,
    /// The keys that the reload has set or removed.
    keys: BTreeSet<String>,
}

fn current(server: &Server) -> (Arc<Policy>, MemberConfig) {
    let (policy, member) = policy_state(&server.shared).snapshot();
    (
        policy,
        member.expect("every step begins with `follow_policy`"),
    )
}

/// The policy, unless the member has no leader. Its tree can then lack changes, or have uncommitted ones.
fn committed_policy(server: &Server) -> Option<Arc<Policy>> {
    let state = policy_state(&server.shared);
    let policy = state.current();
    (server.shared.is_running() && Arc::ptr_eq(&policy, &state.current())).then_some(policy)
}

impl Reloader {
    pub(crate) fn new(values: ActiveValues) -> Reloader {
        Reloader {
            initial: Some(values),
            activated: None,
            settled: None,
            saved: None,
            passwords: PasswordWatch::default(),
            users_error: None,
            logged: Vec::new(),
            summarised: None,
            hasher: RandomState::new(),
            undo: None,
        }
    }

    /// Does the part of a change that may block. The engine has already changed the access rules.
    fn follow_policy(&mut self, server: &Server) {
        let (shared, state) = (&server.shared, policy_state(&server.shared));
        if let Some(values) = self.initial.take() {
            let config = self.activated.insert(server.config().clone()).clone();
            if shared.exchanges.get().is_none()
                && let Err(error) = logins::reload(&config, shared)
            {
                tracing::error!(error, "cannot load the SASL users");
            }
            let member = MemberConfig::new(config, values);
            // They were among the warnings of the start.
            self.logged = member.sources.overridden(&Policy::default());
            state.configure(shared, member);
        }
        self.watch_passwords(server);
        self.settle(server);
        let save_error = self.save(server).err();
        let (version, config) = (shared.live_config.access_version(), server.config());
        if let Some(old) = self.activated.as_mut().filter(|old| *old != config) {
            update_components(server, old, config);
            old.clone_from(config);
        }
        let stamps = config.sasl.files().chain(config.file.as_deref()).map(stamp);
        let errors = [save_error.clone(), self.users_error.clone()];
        let inputs = Some((version, stamps.collect(), errors));
        if self.summarised != inputs {
            let (policy, member) = current(server);
            let mut summary = AccessSummary::new(&member, &policy);
            summary.report.save_error = save_error;
            summary.report.users_error.clone_from(&self.users_error);
            for line in summary
                .overridden
                .iter()
                .filter(|it| !self.logged.contains(it))
            {
                tracing::warn!("{}", line.warning());
            }
            self.logged.clone_from(&summary.overridden);
            let edits = summary.overriding_edits();
            let old = server.runtime().access.write().replace(summary.into());
            if !edits.is_empty() && edits != old.unwrap_or_default().overriding_edits() {
                let edits = edits.describe();
                tracing::warn!(
                    edits,
                    "edits override the policy on this member, until you undo them or all members have them"
                );
            }
            self.summarised = inputs;
        }
    }

    /// Reads the users again if their files have changed. That needs no reload.
    fn watch_passwords(&mut self, server: &Server) {
        let state = policy_state(&server.shared);
        let Some(old) = state.sources() else { return };
        let stamps = || Stamps::from_iter(old.user_files().map(|file| stamp(&file)));
        let before = stamps();
        // The files on the disk must not be older than those in memory.
        let is_saved = self
            .saved
            .as_ref()
            .is_some_and(|it| it.saved().users == old.saved().users);
        if !(is_saved || old.saved().users.is_none())
            || !self.passwords.is_due(&before, Instant::now())
        {
            return;
        }
        let mut new = MemberSources::clone(&old);
        self.users_error = new.read_users().err();
        if let Some(error) = &self.users_error {
            return tracing::error!(
                error,
                "cannot reload the SASL users; keeping the previous ones"
            );
        }
        if stamps() == before && !new.has_same_users(&old) {
            set_sources(server, new);
            tracing::info!("reloaded the SASL users");
        }
    }

    /// Includes a committed policy in the sources.
    fn settle(&mut self, server: &Server) {
        let state = policy_state(&server.shared);
        let (Some(policy), Some(sources)) = (committed_policy(server), state.sources()) else {
            return;
        };
        let is_settled = (self.settled.as_ref())
            .is_some_and(|it| Arc::ptr_eq(&it.0, &policy) && Arc::ptr_eq(&it.1, &sources));
        // A closed member would not start with the overrides of a policy that it cannot apply.
        if !is_settled && !state.is_closed() {
            for warning in sources.ignored_deletions(&policy) {
                tracing::warn!("{warning}");
            }
            let mut sources = Arc::unwrap_or_clone(sources);
            sources.settle(&policy);
            self.settled = Some((policy, set_sources(server, sources)));
        }
    }

    /// Writes the server's own files, once after each change.
    fn save(&mut self, server: &Server) -> Result<(), String> {
        let Some(sources) = policy_state(&server.shared).sources() else {
            return Ok(());
        };
        if self
            .saved
            .as_ref()
            .is_none_or(|it| !Arc::ptr_eq(it, &sources))
        {
            files::save(&server.config().data_dir, sources.saved())?;
            self.saved = Some(sources);
        }
        Ok(())
    }

    /// The change that rebuilds a lost policy from what this member has saved.
    pub(crate) fn saved_policy(server: &Server) -> commit::PolicyChange {
        let saved = current(server).1.sources.local_changes(&Policy::default());
        commit::PolicyChange::of_overrides(saved)
    }

    fn validate(&self, server: &Server, edits: &Edits) -> Result<Validated, String> {
        let (policy, member) = current(server);
        Request {
            server,
            policy: &policy,
            member: &member,
            edits,
        }
        .validate(&self.hasher)
    }

    pub(crate) fn plan(&self, server: &Server, edits: &Edits) -> Result<Plan, String> {
        let validated = self.validate(server, edits)?;
        files::check_writable(&server.config().data_dir, validated.next.sources.saved())?;
        Ok(validated.plan)
    }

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

    /// Completes a command that has committed `version`. `edits` are what remains for this member to reload.
    pub(crate) fn finish(
        &mut self,
        server: &Server,
        edits: Option<&Edits>,
        version: i64,
    ) -> Result<(), String> {
        // An unread edit of the same name would otherwise undo the command at the next start.
        let (policy, member) = current(server);
        let text = files::read_config(member.values.file());
        if let Ok(on_disk) = text.and_then(|text| member.read_sources(text.as_deref())) {
            let mut sources = Arc::unwrap_or_clone(member.sources);
            sources.discard_edits_before(&on_disk, &policy, version);
            set_sources(server, sources);
            self.follow_policy(server);
        }
        match edits {
            Some(edits) => self.switch(server, edits, self.validate(server, edits)?, 0),
            None => Ok(()),
        }
    }

    fn switch(
        &mut self,
        server: &Server,
        edits: &Edits,
        validated: Validated,
        id: u64,
    ) -> Result<(), String> {
        let Validated {
            plan,
            next,
            keys,
            removed_users,
        } = validated;
        let (_, previous) = current(server);
        if let Err(error) = activate(server, next, &keys) {
            return Err(
                match files::save(&server.config().data_dir, previous.sources.saved()) {
                    Ok(()) => error,
                    Err(other) => format!("{error}; the edits remain saved: {other}"),
                },
            );
        }
        let access = AccessChange {
            old: &previous.config.settings,
            new: server.shared.settings(),
            removed_users: &removed_users,
        };
        access.disconnect(&server.shared);
        if let Some(member) = server
            .member()
            .filter(|_| outdates_invitations(edits, &plan))
        {
            member.hosts.invitations.pending().clear();
        }
        let (events, now) = (&server.runtime().events, server.clock.now());
        for Change { key, old, new } in &plan.changes {
            events.record(now.wall_ms, "setting_changed", key);
            tracing::info!(key, old, new, "setting changed");
        }
        for Change { key, .. } in &plan.needs_restart {
            tracing::warn!(key, "the changed setting needs a restart");
        }
        self.hasher = RandomState::new();
        self.undo = Some(Undo {
            id,
            member: previous,
            keys,
        });
        Ok(())
    }

    /// Reverts the reload `id`. Returns `false` if that is not the last one applied.
    pub(crate) fn revert(&mut self, server: &Server, id: u64) -> Result<bool, String> {
        // If the request to apply is still on its way, it must now fail.
        self.hasher = RandomState::new();
        let Some(undo) = self.undo.take_if(|undo| undo.id == id) else {
            return Ok(false);
        };
        activate(server, undo.member, &undo.keys)?;
        (server.runtime().events).record(server.clock.now().wall_ms, "reload_reverted", "");
        tracing::warn!("reverted the last reload, because it failed on another member");
        Ok(true)
    }
}

/// Replaces the sources of the running configuration.
fn set_sources(server: &Server, sources: MemberSources) -> Arc<MemberSources> {
    let (mut member, sources) = (current(server).1, Arc::new(sources));
    member.sources = sources.clone();
    policy_state(&server.shared).configure(&server.shared, member);
    sources
}

/// Saves the files of `new`, and switches to it. After an error, only those files may have changed.
fn activate(server: &Server, new: MemberConfig, keys: &BTreeSet<String>) -> Result<(), String> {
    files::save(&new.config.data_dir, new.sources.saved())?;
    logins::reload(&new.config, &server.shared)?;
    if let Some(control) = changed_level(server.config(), &new.config, keys) {
        control.configure(new.config.messages.level.as_deref());
    }
    policy_state(&server.shared).configure(&server.shared, new);
    Ok(())
}

/// Passes the settings to the components that keep a copy.
fn update_components(server: &Server, old: &Config, new: &Config) {
    let shared = &server.shared;
    if let Some(auditor) = shared.auditor.get() {
        auditor.reload(&new.settings);
    }
    let extensions = Arc::new(parse_extensions(new));
    *server.runtime().extensions.write() = extensions.clone();
    shared
        .capacity
        .set_max_tree_bytes(memory_limit::for_tree(&extensions));
    zooid_node::internal::leader_priority(shared)
        .set(zooid_config::internal::leader_priority(&extensions));
    server.room.configure(new, &extensions);
    let throttle = &new.settings.connection_throttle;
    if old.settings.connection_throttle != *throttle {
        let now = server.clock.now();
        *shared.throttle.lock() =
            ConnectionThrottle::new(throttle.clone(), now.wall_ms as u64, now.mono_ms);
    }
}
