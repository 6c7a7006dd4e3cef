//! Validates, applies and reverts a configuration reload on this server, and saves the policy in its files.

mod clients;
pub(crate) mod commit;
mod files;
pub(crate) mod messages;
pub(crate) mod summary;

pub use crate::compat::reload::*;
pub use messages::{Change, Edits, LockedOutClient, Plan, UserEdit};

use crate::admin::cluster::membership;
use crate::ensemble::config_files;
use crate::platform::file_stamp::{FileStamp, stamp};
use crate::resources::memory_limit;
use crate::security::logins;
use crate::settings::{log_level, preflight};
use crate::state::Server;
use files::{EditedFiles, PASSWORD_FILE, SASL_PROVIDER_KEY, user_names};
use messages::PolicyPlan;
use parking_lot::MutexGuard;
use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use summary::AccessSummary;
use zooid_config::internal::{
    ConfigTexts, MemberConfig, Policy, describe_settings, parse_extensions,
};
use zooid_config::{ActiveValues, Config, ReloadedConfig, SettingChange};
use zooid_node::internal::{AccessChange, policy_state};
use zooid_node::throttle::ConnectionThrottle;
use zooid_store::OsFileSystem;

/// The number of locked-out clients that one member names.
const MAX_NAMED_CLIENTS: usize = 100;

const LOG_LEVEL: &str = "log.level";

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
    /// The last policy version that is in the files.
    saved_version: i64,
    /// The access version, the files and the error of the last [`AccessSummary`].
    summarised: Option<(u64, Vec<Option<FileStamp>>, Option<String>)>,
    /// Computes fingerprints. Every reload replaces it, which invalidates all earlier plans.
    hasher: RandomState,
    undo: Option<Undo>,
}

/// The state before the last reload.
struct Undo {
    id: u64,
    member: MemberConfig,
    files: EditedFiles,
}

struct Validated {
    plan: Plan,
    next: MemberConfig,
    files: EditedFiles,
    removed_users: BTreeSet<String>,
}

fn current(server: &Server) -> (Arc<Policy>, MemberConfig) {
    let (policy, member) = policy_state(&server.shared).snapshot();
    (
        policy,
        member.expect("every step begins with `follow_policy`"),
    )
}

impl Reloader {
    pub(crate) fn new(values: ActiveValues) -> Reloader {
        Reloader {
            initial: Some(values),
            activated: None,
            saved_version: 0,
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
            let files = EditedFiles::read(&config, values.file())
                .or_else(|_| EditedFiles::read(&config, None));
            let texts = files.map(|it| it.texts()).unwrap_or_default();
            if shared.exchanges.get().is_none()
                && let Err(error) = logins::reload(&config, shared)
            {
                tracing::error!(error, "cannot load the SASL users");
            }
            state.configure(shared, MemberConfig::new(config, values, texts));
        }
        let policy = state.current();
        // The tree of a member without a leader can have an uncommitted policy.
        let is_committed =
            shared.is_running() && state.is_settled() && Arc::ptr_eq(&policy, &state.current());
        let mut save_error = None;
        if self.saved_version != policy.version && is_committed && !state.is_closed() {
            match save_policy(server, &policy) {
                Ok(()) => (self.saved_version, self.summarised) = (policy.version, None),
                Err(error) => save_error = Some(error),
            }
        }
        let (version, config) = (shared.live_config.access_version(), server.config());
        if let Some(old) = self.activated.as_mut().filter(|old| *old != config) {
            update_components(server, old, config);
            old.clone_from(config);
        }
        let stamps = config.sasl.files().chain(config.file.as_deref()).map(stamp);
        let inputs = Some((version, stamps.collect(), save_error.clone()));
        if self.summarised != inputs {
            let (policy, member) = current(server);
            let mut summary = AccessSummary::new(&member, &policy);
            state.set_deviation(shared, summary.deviation);
            summary.report.save_error = save_error;
            if self.saved_version == policy.version {
                summary.report.unsaved =
                    summary::unsaved(&member.texts, &member.config.sasl, &policy);
            }
            *server.runtime().access.write() = Some(summary.into());
            self.summarised = inputs;
        }
    }

    /// The change that rebuilds a lost policy from this member's files.
    pub(crate) fn read_saved_policy(server: &Server) -> commit::PolicyChange {
        commit::PolicyChange::of_files(&current(server).1)
    }

    pub(crate) fn plan(&self, server: &Server, edits: &Edits) -> Result<Plan, String> {
        let validated = self.validate(server, edits)?;
        validated.files.check_writable()?;
        Ok(validated.plan)
    }

    pub(crate) fn apply(
        &mut self,
        server: &Server,
        edits: &Edits,
        fingerprint: Option<&str>,
        id: u64,
    ) -> Result<(), String> {
        let Validated {
            plan,
            next,
            files,
            removed_users,
        } = self.validate(server, edits)?;
        if fingerprint.is_some_and(|it| it != plan.fingerprint) {
            return Err(
                "the configuration changed during this reload: run the command again".to_owned(),
            );
        }
        let state = policy_state(&server.shared);
        // Saving would mark the files as up to date.
        if state.is_unconfirmed() && files.has_changes() {
            return Err("it changes no file until the other members confirm its access rules: see `zooid status`. To change only \
                 the others, use --partial without --local (and stop it first if the command is 0.1.1's)".to_owned());
        }
        // This change may supersede one that the member has yet to receive.
        if server.member().is_some() && !server.shared.is_running() {
            state.require_confirmation(&server.shared, true);
        }
        let (_, previous) = current(server);
        if let Err(error) = files.save().and_then(|()| activate(server, next, &files)) {
            return Err(match files.restore() {
                Ok(()) => error,
                Err(other) => format!("{error}; the edits remain saved: {other}"),
            });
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
            files,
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
        undo.files.restore()?;
        activate(server, undo.member, &undo.files)?;
        (server.runtime().events).record(server.clock.now().wall_ms, "reload_reverted", "");
        tracing::warn!("reverted the last reload, because it failed on another member");
        Ok(true)
    }

    fn validate(&self, server: &Server, edits: &Edits) -> Result<Validated, String> {
        let (policy, mut member) = current(server);
        let running = &member.config;
        let mut files = EditedFiles::read(running, member.values.file())?;
        let on_disk = files.texts();
        files.set_texts(on_disk.updated(&policy, &member.texts));
        files.edit(running, &policy, edits)?;
        let texts = files.texts();
        let next = member
            .values
            .reload(running, texts.config.clone(), &texts.overrides);
        let next = next.map_err(|error| error.to_string())?;
        for SettingChange {
            key, needs_restart, ..
        } in &next.changes
        {
            match (needs_restart, files.keys.contains(key)) {
                (true, true) => {
                    return Err(format!(
                        "this change of {key} needs a restart: edit the configuration file"
                    ));
                }
                (false, false) if edits.is_exclusive => {
                    return Err(format!(
                        "{key} has changed in the configuration file: run `zooid reload` first"
                    ));
                }
                _ => {}
            }
        }
        let (old_users, mut users) = (
            user_names(&running.sasl, &policy),
            user_names(&next.live.sasl, &policy),
        );
        if let Some(user) = &edits.user {
            users.clone_from(&old_users);
            users.remove(&user.name);
            users.extend(user.hashes.first().map(|_| user.name.clone()));
        }
        let removed_users = &old_users - &users;
        let access = AccessChange {
            old: &running.settings,
            new: &next.live.settings,
            removed_users: &removed_users,
        };
        let locked_out = access.locked_out(&server.shared);
        let named = locked_out.iter().take(MAX_NAMED_CLIENTS);
        let mut settings = next.values.shared_settings();
        settings.insert(
            "the number of SASL users".to_owned(),
            users.len().to_string(),
        );
        let [changes, needs_restart] = [false, true].map(|needs_restart| {
            let selected = next
                .changes
                .iter()
                .filter(|it| it.needs_restart == needs_restart);
            Vec::from_iter(selected.cloned().map(|it| Change {
                key: it.key,
                old: it.old,
                new: it.new,
            }))
        });
        let id = running.ensemble.as_ref().map(|own| own.sid);
        let members = id.map(|_| membership(server).members);
        let mut plan = Plan {
            id,
            members: members.unwrap_or_default().into_keys().collect(),
            fingerprint: format!("{:x}", self.hasher.hash_one(&changes)),
            changes,
            needs_restart,
            has_user: edits
                .user
                .as_ref()
                .is_some_and(|user| old_users.contains(&user.name)),
            locked_out_count: locked_out.len(),
            locked_out: named
                .map(|link| clients::describe(&server.shared, link))
                .collect(),
            warnings: check(running, &next, &files)?,
            settings,
            policy: Some(PolicyPlan {
                is_serving: server.shared.is_serving() && server.shared.is_running(),
                is_unconfirmed: policy_state(&server.shared).is_unconfirmed(),
                enables_sasl: edits.user.is_some() && files.keys.contains(SASL_PROVIDER_KEY),
                ..policy_plan(&policy, edits, [&on_disk, &member.texts], &next.values)
            }),
        };
        // A command that changes one thing does not repeat the warnings about an unchanged file.
        if (edits.user.is_some() || !edits.settings.is_empty())
            && on_disk.config == member.texts.config
            && let Ok(mut before) =
                (member.values).reload(running, on_disk.config.clone(), &on_disk.overrides)
        {
            (before.warnings).retain(|it| {
                it.key
                    .as_ref()
                    .is_none_or(|key| !edits.settings.contains_key(key))
            });
            (plan.warnings).retain(|text| before.warnings.iter().all(|it| it.to_string() != *text));
        }
        let slot = server.shared.live_config.reserve(&next.live);
        slot.ok_or("this server has loaded too many different configurations: restart it")?;
        if edits.user.is_none() && !removed_users.is_empty() {
            let names = Vec::from_iter(removed_users.iter().map(String::as_str)).join(", ");
            plan.warnings
                .push(format!("this removes SASL users: {names}"));
        }
        if let Some(status) = server
            .member()
            .filter(|_| outdates_invitations(edits, &plan))
        {
            let pending = status.hosts.invitations.pending();
            plan.warnings.extend(pending.iter().filter(|(_, it)| it.is_new).map(|(id, _)| {
                format!(
                    "unless the policy takes the whole change, this withdraws the invitation of server.{id}: stop that \
                     server if it has started, and repeat the `zooid member` command"
                )
            }));
        }
        // The tool that generates a file would undo a needless change, and may then restart the server.
        let can_start = || {
            member
                .values
                .reload(running, on_disk.config.clone(), &on_disk.overrides)
                .is_ok()
        };
        if texts == on_disk.updated(&policy, &on_disk) && (texts == on_disk || can_start()) {
            files.set_texts(on_disk);
        }
        let unsaved = summary::unsaved(&files.texts(), &next.live.sasl, &policy).join(", ");
        if !unsaved.is_empty() && edits.user.is_none() {
            plan.warnings.push(format!(
                "the policy overrides the files for {unsaved}: change those with --set, --unset or `zooid user`"
            ));
        }
        (member.config, member.values, member.texts) = (next.live, next.values, files.texts());
        Ok(Validated {
            plan,
            next: member,
            files,
            removed_users,
        })
    }
}

fn policy_plan(
    policy: &Policy,
    edits: &Edits,
    texts: [&ConfigTexts; 2],
    next: &ActiveValues,
) -> PolicyPlan {
    let replaced = edits.settings.iter().map(|(key, value)| {
        let values = texts
            .iter()
            .filter_map(|it| it.replaced_by(key, value.is_none()));
        (key.clone(), values.collect())
    });
    let stored = |key: &str| policy.settings.get(key)?.value.clone();
    let files = texts[0].config.iter().chain([&texts[0].overrides]);
    PolicyPlan {
        saved_version: files.map(|it| policy.version_in(it)).fold(0, i64::max),
        replaced: replaced.collect(),
        sources: describe_settings(next, stored),
        ..PolicyPlan::default()
    }
}

/// Writes each version of the policy to the files once, for Java and earlier releases.
fn save_policy(server: &Server, policy: &Policy) -> Result<(), String> {
    let (_, mut member) = current(server);
    let file = member
        .values
        .file()
        .filter(|_| member.texts.config.is_some());
    let mut files = EditedFiles::read(&member.config, file)?;
    let on_disk = files.texts();
    if policy.version_in(&on_disk.overrides) >= policy.version {
        return Ok(());
    }
    files.set_texts(on_disk.updated(policy, &on_disk));
    member.texts.is_config_writable = on_disk.is_config_writable;
    member.texts = member.texts.updated(policy, &member.texts);
    if let Some(path) = files.update_users(&member.config, policy)? {
        member.texts.set(PASSWORD_FILE, Some(&path));
    }
    member.apply(policy).map_err(|error| error.to_string())?;
    files.save()?;
    activate(server, member, &files)
}

/// An invitation has a copy of the users and settings, so its server could admit clients that the others now refuse.
fn outdates_invitations(edits: &Edits, plan: &Plan) -> bool {
    edits.user.is_some() || plan.changes.iter().any(|it| it.key != LOG_LEVEL)
}

/// Runs the checks that depend on the process, and returns all warnings.
fn check(
    running: &Config,
    next: &ReloadedConfig,
    files: &EditedFiles,
) -> Result<Vec<String>, String> {
    let mut warnings = files.warnings.clone();
    // An override that this reload sets hides the configured value on purpose.
    let is_expected = |key: &String| files.keys.contains(key);
    let unexpected = (next.warnings.iter()).filter(|it| {
        !(it.key.as_ref().is_some_and(is_expected)
            && zooid_config::internal::is_overridden(next, it))
    });
    warnings.extend(unexpected.map(ToString::to_string));
    if let Some(control) = changed_level(running, &next.live, files) {
        warnings.extend(control.check(next.live.messages.level.as_deref())?);
    }
    let schemes = &next.live.settings.enforced_schemes;
    if !schemes.is_empty() && *schemes != running.settings.enforced_schemes {
        warnings.push(
            "the data API and the console also require a login; their callers are not listed"
                .to_owned(),
        );
    }
    if next.changes.iter().any(|change| change.needs_restart)
        && let Err(error) = preflight::check(&next.stored, &OsFileSystem)
    {
        warnings.push(format!("the next start would fail: {error}"));
    }
    Ok(warnings)
}

/// Returns the log's control if the reload sets the level. Otherwise one that was set over HTTP stays.
fn changed_level(
    old: &Config,
    new: &Config,
    files: &EditedFiles,
) -> Option<&'static dyn log_level::LogLevel> {
    log_level::current()
        .filter(|_| old.messages.level != new.messages.level || files.keys.contains(LOG_LEVEL))
}

/// Switches to `new`. After an error, nothing has changed.
fn activate(server: &Server, new: MemberConfig, files: &EditedFiles) -> Result<(), String> {
    // Users must be able to log in before they are required to.
    logins::reload(&new.config, &server.shared)?;
    if let Some(control) = changed_level(server.config(), &new.config, files) {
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
    server.room.configure(new, &extensions);
    let throttle = &new.settings.connection_throttle;
    if old.settings.connection_throttle != *throttle {
        let now = server.clock.now();
        *shared.throttle.lock() =
            ConnectionThrottle::new(throttle.clone(), now.wall_ms as u64, now.mono_ms);
    }
}
