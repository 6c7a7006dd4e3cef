//! Validates, applies and reverts a configuration reload on this server.

mod clients;
mod files;
mod messages;

pub use crate::compat::reload::*;
pub use messages::{Change, Edits, LockedOutClient, Plan, UserEdit};

use crate::admin::cluster::membership;
use crate::state::Server;
use crate::{admin_token, config_files, log_level, logins, memory, open};
use files::{EditedFiles, user_names};
use parking_lot::MutexGuard;
use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use zooid_config::internal::parse_extensions;
use zooid_config::{ActiveValues, Config, ReloadedConfig, SettingChange};
use zooid_node::internal::AccessChange;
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
    step(&mut reloader)
}

pub(crate) struct Reloader {
    values: ActiveValues,
    /// Computes fingerprints. Every reload replaces it, which invalidates all earlier plans.
    hasher: RandomState,
    undo: Option<Undo>,
}

/// The state before the last reload.
struct Undo {
    id: u64,
    config: Config,
    values: ActiveValues,
    files: EditedFiles,
}

struct Validated {
    plan: Plan,
    next: ReloadedConfig,
    files: EditedFiles,
    removed_users: BTreeSet<String>,
}

impl Reloader {
    pub(crate) fn new(values: ActiveValues) -> Reloader {
        Reloader {
            values,
            hasher: RandomState::new(),
            undo: None,
        }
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
        fingerprint: &str,
        id: u64,
    ) -> Result<(), String> {
        let Validated {
            plan,
            next,
            files,
            removed_users,
        } = self.validate(server, edits)?;
        if plan.fingerprint != fingerprint {
            return Err(
                "the configuration changed during this reload: run the command again".to_owned(),
            );
        }
        let previous = server.config();
        if let Err(error) = files
            .save()
            .and_then(|()| activate(server, &next.live, &files))
        {
            return Err(match files.restore() {
                Ok(()) => error,
                Err(other) => format!("{error}; the edits remain saved: {other}"),
            });
        }
        let access = AccessChange {
            old: &previous.settings,
            new: &next.live.settings,
            removed_users: &removed_users,
        };
        access.disconnect(&server.shared);
        if let Some(member) = server
            .member()
            .filter(|_| outdates_invitations(edits, &plan))
        {
            member.hosts.invitations.pending().clear();
        }
        for Change { key, old, new } in &plan.changes {
            tracing::info!(key, old, new, "setting changed");
        }
        for Change { key, .. } in &plan.needs_restart {
            tracing::warn!(key, "the changed setting needs a restart");
        }
        self.hasher = RandomState::new();
        let values = std::mem::replace(&mut self.values, next.values);
        self.undo = Some(Undo {
            id,
            config: previous.clone(),
            values,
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
        activate(server, &undo.config, &undo.files)?;
        self.values = undo.values;
        tracing::warn!("reverted the last reload, because it failed on another member");
        Ok(true)
    }

    fn validate(&self, server: &Server, edits: &Edits) -> Result<Validated, String> {
        let running = server.config();
        let files = EditedFiles::new(running, self.values.file(), edits)?;
        let text = files.config.as_ref().map(|file| file.new.clone());
        let next = self.values.reload(running, text, &files.overrides.new);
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
        let (old_users, mut users) = (user_names(&running.sasl), user_names(&next.live.sasl));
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
        };
        if edits.user.is_none() && !removed_users.is_empty() {
            let names = Vec::from_iter(removed_users.iter().map(String::as_str)).join(", ");
            plan.warnings
                .push(format!("this removes SASL users: {names}"));
        }
        if let Some(member) = server
            .member()
            .filter(|_| outdates_invitations(edits, &plan))
        {
            let pending = member.hosts.invitations.pending();
            plan.warnings.extend(pending.iter().filter(|(_, it)| it.is_new).map(|(id, _)| {
                format!(
                    "this withdraws the invitation of server.{id}, which has the previous settings: stop that server if \
                     it has started, and repeat the `zooid member` command"
                )
            }));
        }
        Ok(Validated {
            plan,
            next,
            files,
            removed_users,
        })
    }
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
        && let Err(error) = open::check(&next.stored, &OsFileSystem)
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
fn activate(server: &Server, new: &Config, files: &EditedFiles) -> Result<(), String> {
    let (shared, old) = (&server.shared, server.config());
    let slot = shared.live_config.reserve(new);
    let slot =
        slot.ok_or("this server has loaded too many different configurations: restart it")?;
    // Users must be able to log in before they are required to.
    logins::reload(new, shared)?;
    if let Some(auditor) = shared.auditor.get() {
        auditor.reload(&new.settings);
    }
    let extensions = Arc::new(parse_extensions(new));
    *server.runtime().extensions.write() = extensions.clone();
    shared.live_config.publish(slot);
    shared.live_config.invalidate_access();
    admin_token::configure(server);
    shared
        .capacity
        .set_max_tree_bytes(memory::for_tree(&extensions));
    server.room.configure(new, &extensions);
    let throttle = &new.settings.connection_throttle;
    if old.settings.connection_throttle != *throttle {
        let now = server.clock.now();
        *shared.throttle.lock() =
            ConnectionThrottle::new(throttle.clone(), now.wall_ms as u64, now.mono_ms);
    }
    if let Some(control) = changed_level(old, new, files) {
        control.configure(new.messages.level.as_deref());
    }
    Ok(())
}
