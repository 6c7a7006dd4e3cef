//! Validates a reload on this member, and describes its effect. It changes nothing.
//!
//! - The `edits` of a request are what the command sets or removes. A *plain* reload has none, and only reads the files again.
//! - An *exclusive* command is refused if it would also apply an edit of the configuration file.
//! - An *invitation*, from `zooid member`, gives a joining server a copy of the settings and users.
//! - The command collects all members' plans, and then asks each member to apply its own. The member validates again, and
//!   refuses if the plan's fingerprint has changed.
//! - A *run-time value* is one from a local override or the policy.

use super::messages::{Change, Edits, Plan, PolicyPlan};
use super::{clients, edits, files};
use crate::Server;
use crate::admin::cluster::membership;
use crate::settings::{log_level, preflight};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use zooid_config::{Config, MemberConfig, MemberSources, Policy, ReloadedConfig, Warning};
use zooid_node::AccessChange;
use zooid_sasl::{has_old_password, is_current_password};
use zooid_store::OsFileSystem;

/// The number of locked-out clients that one member names.
const MAX_NAMED_CLIENTS: usize = 100;

const LOG_LEVEL: &str = "log.level";

/// A reload of the `running` configuration, with the `edits` of a command.
pub(super) struct ReloadRequest<'a> {
    pub(super) server: &'a Server,
    pub(super) policy: &'a Policy,
    pub(super) running: &'a MemberConfig,
    pub(super) edits: &'a Edits,
}

/// A reload that this member can apply.
pub(super) struct ValidatedReload {
    pub(super) plan: Plan,
    /// The configuration afterwards.
    pub(super) next: MemberConfig,
    /// The keys that the edits set or remove.
    pub(super) keys: BTreeSet<String>,
    pub(super) removed_users: BTreeSet<String>,
}

/// What a reload takes from the member's files, before the command's edits.
struct FileInput {
    /// The content of the configuration file, if there is one.
    text: Option<Vec<u8>>,
    sources: MemberSources,
    /// The keys whose edited lines this reload does not apply.
    unread_keys: Vec<String>,
}

impl ReloadRequest<'_> {
    /// Reads the files, applies the edits in memory, and describes the result. `hasher` computes the plan's fingerprint.
    pub(super) fn validate(&self, hasher: &RandomState) -> Result<ValidatedReload, String> {
        let ReloadRequest {
            server,
            policy,
            running,
            edits,
        } = *self;
        let input = self.read_files()?;
        // `input.sources` stays without the command's edits, as the baseline for the plan and the warnings.
        let mut sources = input.sources.clone();
        let keys = edits::apply(&mut sources, edits, &running.config, policy)?;
        let only = self.only_keys();
        // `next` is the configuration afterwards, and `reloaded` lists its changes and warnings.
        let reloaded = running.reload(input.text.as_deref(), sources, policy, only.as_ref());
        let (next, reloaded) = reloaded.map_err(|error| error.to_string())?;
        self.check_changes(&reloaded, &keys)?;

        let old_users = edits::user_names(&running.sources, &running.config.sasl, policy);
        let new_users = edits::user_names(&next.sources, &next.config.sasl, policy);
        let removed_users = &old_users - &new_users;
        let access = AccessChange {
            old: &running.config.settings,
            new: &next.config.settings,
            removed_users: &removed_users,
        };
        let locked_out = access.locked_out(&server.shared);

        // The command compares these between members, and reports differences. The users are compared only by their number.
        let mut settings = next.values.shared_settings();
        settings.insert(
            "the number of SASL users".to_owned(),
            new_users.len().to_string(),
        );
        let (changes, needs_restart) = split_changes(&reloaded);
        // The fingerprint detects a change of the operator's files between the plan and `Reloader::apply`. `operator_lines` has the
        // users and the reloadable settings, and `needs_restart` covers the other settings. `changes` is left out, because it also
        // depends on the policy, which may change in between.
        let fingerprint = hasher.hash_one((input.sources.operator_lines(), &needs_restart));
        // A standalone server has no server ID and no members.
        let id = running.config.ensemble.as_ref().map(|own| own.sid);
        // `zooid user` needs this to refuse to add a user that exists, or to change one that does not.
        let has_user = (edits.user.as_ref()).is_some_and(|user| old_users.contains(&user.name));
        let (has_password, keeps_users) = self.compare_users(&next.sources);
        let mut plan = Plan {
            id,
            members: match id {
                Some(_) => membership(server).members.into_keys().collect(),
                None => Vec::new(),
            },
            fingerprint: format!("{fingerprint:x}"),
            changes,
            needs_restart,
            has_user,
            has_password,
            keeps_users,
            locked_out_count: locked_out.len(),
            locked_out: (locked_out.iter().take(MAX_NAMED_CLIENTS))
                .map(|connection| clients::describe(&server.shared, connection))
                .collect(),
            warnings: Vec::new(),
            settings,
            policy: self.policy_plan(&input.sources, &next, &keys),
        };
        // The warnings are added last, because `side_effects` reads the plan.
        plan.warnings = [
            self.file_warnings(&reloaded, &input),
            check_process(&running.config, &reloaded, &keys)?,
            self.side_effects(&plan, &removed_users),
            self.explain_unset(&next.sources),
            explain_unread(&input.unread_keys),
        ]
        .concat();
        Ok(ValidatedReload {
            plan,
            next,
            keys,
            removed_users,
        })
    }

    /// Returns [`Plan::has_password`] and [`Plan::keeps_users`].
    fn compare_users(&self, next: &MemberSources) -> (bool, bool) {
        let (mut before, mut after) = (
            self.running.sources.users(self.policy),
            next.users(self.policy),
        );
        let Some((user, new)) =
            (self.edits.user.as_ref()).and_then(|user| Some((user, user.lines()?)))
        else {
            return (false, before == after);
        };
        let (name, new) = (&user.name, user.with_current_salt.as_ref().unwrap_or(&new));
        let Some(own) = before.remove(name) else {
            return (false, false);
        };
        after.remove(name);
        let has_password = is_current_password(name, &own, new);
        // The edit would also end a rotation, or move a user from the members' files to the policy.
        let is_replicated = self
            .policy
            .users
            .get(name)
            .is_some_and(|entry| entry.value.as_ref() == Some(&own));
        (
            has_password,
            has_password && is_replicated && !has_old_password(&own) && before == after,
        )
    }

    /// Reads the files. A command with [`ReloadRequest::only_keys`] takes just the lines of those keys from them.
    fn read_files(&self) -> Result<FileInput, String> {
        let text = files::read_config(self.running.values.file())?;
        let on_disk = self.running.read_sources(text.as_deref())?;
        let Some(keys) = self.only_keys() else {
            return Ok(FileInput {
                text,
                sources: on_disk,
                unread_keys: Vec::new(),
            });
        };
        let mut sources = MemberSources::clone(&self.running.sources);
        sources.take_lines(&on_disk, &keys);
        Ok(FileInput {
            text,
            unread_keys: differing_keys(&sources, &on_disk),
            sources,
        })
    }

    /// The only keys whose lines this reload takes from the files, or `None` for all lines.
    ///
    /// A `--set` or `--unset` must not apply edits of other keys in passing. A plain reload is meant to apply them all, and a
    /// command about a user starts from the current password file.
    fn only_keys(&self) -> Option<BTreeSet<String>> {
        let edits = self.edits;
        let changes_only_settings = !edits.settings.is_empty() && edits.user.is_none();
        // An exclusive command must see the other edits, to refuse them.
        if changes_only_settings && !edits.is_exclusive {
            Some(edits.settings.keys().cloned().collect())
        } else {
            None
        }
    }

    /// What the command needs from this member to change the policy. `before` are the sources without its edits.
    fn policy_plan(
        &self,
        before: &MemberSources,
        next: &MemberConfig,
        edited_keys: &BTreeSet<String>,
    ) -> PolicyPlan {
        let (shared, policy) = (&self.server.shared, self.policy);
        // For each `--unset`, report whether only a line sets the key, and which default could override that line. The server
        // never deletes a line, so the command decides from all members' plans whether to set that default instead.
        let (mut only_in_file, mut defaults) = (BTreeSet::new(), BTreeMap::new());
        let to_unset = self
            .edits
            .settings
            .iter()
            .filter(|(_, value)| value.is_none());
        for (key, _) in to_unset {
            if before.is_only_in_file(key, policy) {
                only_in_file.insert(key.clone());
            }
            if let Some(default) = before.default_for_unset(key, policy) {
                defaults.insert(key.clone(), default.to_owned());
            }
        }
        let (accepts_requests, can_commit) = (shared.is_serving(), shared.is_running());
        PolicyPlan {
            // Submitting a transaction needs both. A server can commit if it is standalone or has a leader.
            is_serving: accepts_requests && can_commit,
            // The policy version that this member's files include. The new version must exceed it.
            saved_version: before.saved_version(policy),
            // Users can log in only once a setting enables SASL. `edits::apply` adds that setting if a user changes without
            // it, and the command then commits it with the user.
            enables_sasl: self.edits.user.is_some()
                && edited_keys.contains(edits::SASL_PROVIDER_KEY),
            // Here, a setting's source is where its value comes from, such as a line or the policy.
            sources: next.describe_settings(policy),
            only_in_file,
            defaults,
        }
    }

    /// Says what applies to each unset key that has a line in the configuration: the default, or that line.
    fn explain_unset(&self, next: &MemberSources) -> Vec<String> {
        let overridden = next.overridden(self.policy);
        let mut warnings = Vec::new();
        for (key, value) in &self.edits.settings {
            let has_line_in_force = next.setting_lines().contains_key(key)
                && overridden.iter().all(|line| line.name != *key);
            // `defaults` has the keys whose `--unset` sets the default. Any other `--unset` still has the value `None`.
            if self.edits.defaults.contains(key) {
                warnings.push(format!("the default of {key} applies as a run-time value, because the server does not delete its line"));
            } else if value.is_none() && has_line_in_force {
                warnings.push(format!(
                    "{key} now has the value of its line in the configuration"
                ));
            }
        }
        warnings
    }

    /// Refuses an edit that needs a restart, and a change that an exclusive command would apply in passing.
    fn check_changes(
        &self,
        reloaded: &ReloadedConfig,
        edited_keys: &BTreeSet<String>,
    ) -> Result<(), String> {
        for change in &reloaded.changes {
            let key = &change.key;
            let is_requested = edited_keys.contains(key);
            if is_requested && change.needs_restart {
                return Err(format!(
                    "this change of {key} needs a restart: edit the configuration file"
                ));
            }
            // A change that needs a restart is not applied now, so even an exclusive command tolerates it.
            if self.edits.is_exclusive && !is_requested && !change.needs_restart {
                return Err(format!(
                    "{key} has changed in the configuration file: run `zooid reload` first"
                ));
            }
        }
        Ok(())
    }

    /// The warnings about the files, except the [unrelated](ReloadRequest::unrelated_warnings) ones.
    fn file_warnings(&self, reloaded: &ReloadedConfig, input: &FileInput) -> Vec<String> {
        let unrelated = self.unrelated_warnings(input);
        let related = reloaded
            .warnings
            .iter()
            .filter(|it| !unrelated.contains(it));
        related.map(ToString::to_string).collect()
    }

    /// The warnings that a command does not repeat: those about other keys that the files cause without it too.
    ///
    /// A plain reload repeats all warnings, and so does a command that also applies an edit of the files.
    fn unrelated_warnings(&self, input: &FileInput) -> Vec<Warning> {
        let (running, edits, only) = (self.running, self.edits, self.only_keys());
        let is_plain_reload = edits.user.is_none() && edits.settings.is_empty();
        let applies_file_edits =
            only.is_none() && input.sources.operator_lines() != running.sources.operator_lines();
        if is_plain_reload || applies_file_edits {
            return Vec::new();
        }
        let (text, sources) = (input.text.as_deref(), input.sources.clone());
        // A trial reload without the command's edits shows which warnings the files cause alone. If the files are valid only
        // with the edits, there is nothing to compare, and all warnings are shown.
        let Ok((_, without_command)) = running.reload(text, sources, self.policy, only.as_ref())
        else {
            return Vec::new();
        };
        let is_edited = |key: &String| edits.settings.contains_key(key);
        let mut warnings = without_command.warnings;
        warnings.retain(|warning| !warning.key.as_ref().is_some_and(is_edited));
        warnings
    }

    /// Describes what the reload does besides its changes.
    fn side_effects(&self, plan: &Plan, removed_users: &BTreeSet<String>) -> Vec<String> {
        let mut warnings = Vec::new();
        // A command about a user removes one on purpose, so it needs no warning.
        if self.edits.user.is_none() && !removed_users.is_empty() {
            let names = Vec::from_iter(removed_users.iter().map(String::as_str)).join(", ");
            warnings.push(format!("this removes SASL users: {names}"));
        }
        if outdates_invitations(self.edits, plan)
            && let Some(status) = self.server.member()
        {
            // The warning names only the servers that have yet to enter the membership (`is_new`). Invitations are withdrawn only
            // if a member must reload by itself. If the policy can hold the whole change, none does, but only the command knows that.
            let pending = status.hosts.invitations.pending();
            warnings.extend(pending.iter().filter(|(_, it)| it.is_new).map(|(id, _)| {
                format!(
                    "unless the policy takes the whole change, this withdraws the invitation of server.{id}: stop that \
                     server if it has started, and repeat the `zooid member` command"
                )
            }));
        }
        warnings
    }
}

/// The settings whose lines differ between two reads of the files.
fn differing_keys(one: &MemberSources, other: &MemberSources) -> Vec<String> {
    let (one, other) = (one.setting_lines(), other.setting_lines());
    let keys = BTreeSet::from_iter(one.keys().chain(other.keys())).into_iter();
    keys.filter(|key| one.get(*key) != other.get(*key))
        .cloned()
        .collect()
}

/// Warns of each edited line that the reload does not apply.
fn explain_unread(keys: &[String]) -> Vec<String> {
    let explain = |key| {
        format!("{key} has changed in the configuration file: run `zooid reload` to apply that too")
    };
    keys.iter().map(explain).collect()
}

/// Returns the changes that take effect now, and those that need a restart.
fn split_changes(reloaded: &ReloadedConfig) -> (Vec<Change>, Vec<Change>) {
    let (mut immediate, mut after_restart) = (Vec::new(), Vec::new());
    for setting in reloaded.changes.iter().cloned() {
        let change = Change {
            key: setting.key,
            old: setting.old,
            new: setting.new,
        };
        if setting.needs_restart {
            after_restart.push(change);
        } else {
            immediate.push(change);
        }
    }
    (immediate, after_restart)
}

/// Whether the reload withdraws the pending invitations of new members.
///
/// An invitation has a copy of the users and settings, so its server could admit clients that the others now refuse.
/// Only a change of the log level is exempt.
pub(super) fn outdates_invitations(edits: &Edits, plan: &Plan) -> bool {
    edits.user.is_some() || plan.changes.iter().any(|it| it.key != LOG_LEVEL)
}

/// Runs the checks that need more than the configuration, such as the log's syntax and the key stores of the next start.
/// Returns their warnings. Only an invalid log level is an error.
fn check_process(
    running: &Config,
    next: &ReloadedConfig,
    keys: &BTreeSet<String>,
) -> Result<Vec<String>, String> {
    let mut warnings = Vec::new();
    if let Some(control) = changed_log_level(running, &next.live, keys) {
        warnings.extend(control.check(next.live.messages.level.as_deref())?);
    }
    // A new login requirement also affects HTTP callers, but the plan's locked-out clients are only those of the client ports.
    let schemes = &next.live.settings.enforced_schemes;
    if !schemes.is_empty() && *schemes != running.settings.enforced_schemes {
        warnings.push(
            "the data API and the console also require a login; their callers are not listed"
                .to_owned(),
        );
    }
    // `live` is the configuration after the reload, and `stored` that of the next start. They differ only if a change needs a restart.
    if next.changes.iter().any(|change| change.needs_restart)
        && let Err(error) = preflight::check(&next.stored, &OsFileSystem)
    {
        warnings.push(format!("the next start would fail: {error}"));
    }
    Ok(warnings)
}

/// Returns the log's control if the reload sets the level. Otherwise a level that was set over HTTP stays.
pub(super) fn changed_log_level(
    old: &Config,
    new: &Config,
    edited_keys: &BTreeSet<String>,
) -> Option<&'static dyn log_level::LogLevel> {
    // A command that names the key sets the level even to the same configured value, which ends a level from HTTP.
    let sets_level = old.messages.level != new.messages.level || edited_keys.contains(LOG_LEVEL);
    if sets_level {
        log_level::current()
    } else {
        None
    }
}
