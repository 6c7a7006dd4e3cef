//! Validates a reload on this member, and describes its effect. It changes nothing.

use super::messages::{Change, Edits, Plan, PolicyPlan};
use super::{clients, edits, files};
use crate::admin::cluster::membership;
use crate::settings::{log_level, preflight};
use crate::state::Server;
use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use zooid_config::internal::{MemberConfig, MemberSources, Policy};
use zooid_config::{Config, ReloadedConfig};
use zooid_node::internal::AccessChange;
use zooid_store::OsFileSystem;

/// The number of locked-out clients that one member names.
const MAX_NAMED_CLIENTS: usize = 100;

const LOG_LEVEL: &str = "log.level";

/// A reload of the running configuration `member`.
pub(super) struct Request<'a> {
    pub(super) server: &'a Server,
    pub(super) policy: &'a Policy,
    pub(super) member: &'a MemberConfig,
    pub(super) edits: &'a Edits,
}

pub(super) struct Validated {
    pub(super) plan: Plan,
    pub(super) next: MemberConfig,
    /// The keys that the edits set or remove.
    pub(super) keys: BTreeSet<String>,
    pub(super) removed_users: BTreeSet<String>,
}

impl Request<'_> {
    /// Reads the files.
    pub(super) fn validate(&self, hasher: &RandomState) -> Result<Validated, String> {
        let Request {
            server,
            policy,
            member,
            edits,
        } = *self;
        let text = files::read_config(member.values.file())?;
        let mut on_disk = member.read_sources(text.as_deref())?;
        let (only, mut unread) = (self.only_keys(), Vec::new());
        if let Some(keys) = &only {
            let later = std::mem::replace(&mut on_disk, MemberSources::clone(&member.sources));
            on_disk.take_lines(&later, keys);
            unread = unread_keys(&on_disk, &later);
        }
        let to_unset = edits
            .settings
            .iter()
            .filter(|(_, value)| value.is_none())
            .map(|(key, _)| key);
        let only_in_file = BTreeSet::from_iter(
            to_unset
                .clone()
                .filter(|key| on_disk.is_only_in_file(key, policy))
                .cloned(),
        );
        let defaults = to_unset.clone().filter_map(|key| {
            Some((
                key.clone(),
                on_disk.default_for_unset(key, policy)?.to_owned(),
            ))
        });
        let mut sources = on_disk.clone();
        let keys = edits::apply(&mut sources, edits, &member.config, policy)?;
        let reloaded = member.reload(text.as_deref(), sources, policy, only.as_ref());
        let (next, reloaded) = reloaded.map_err(|error| error.to_string())?;
        self.check_changes(&reloaded, &keys)?;

        let [old_users, users] =
            [member, &next].map(|it| edits::user_names(&it.sources, &it.config.sasl, policy));
        let removed_users = &old_users - &users;
        let access = AccessChange {
            old: &member.config.settings,
            new: &next.config.settings,
            removed_users: &removed_users,
        };
        let locked_out = access.locked_out(&server.shared);
        let mut settings = next.values.shared_settings();
        settings.insert(
            "the number of SASL users".to_owned(),
            users.len().to_string(),
        );
        let needs_restart = changes(&reloaded, true);
        let id = member.config.ensemble.as_ref().map(|own| own.sid);
        let members = id.map(|_| membership(server).members);
        let mut plan = Plan {
            id,
            members: members.unwrap_or_default().into_keys().collect(),
            // It omits the changes, because the policy may change a value before this member applies them.
            fingerprint: format!(
                "{:x}",
                hasher.hash_one((on_disk.operator_lines(), &needs_restart))
            ),
            changes: changes(&reloaded, false),
            needs_restart,
            has_user: (edits.user.as_ref()).is_some_and(|user| old_users.contains(&user.name)),
            locked_out_count: locked_out.len(),
            locked_out: (locked_out.iter().take(MAX_NAMED_CLIENTS))
                .map(|link| clients::describe(&server.shared, link))
                .collect(),
            warnings: self.file_warnings(&reloaded, text.as_deref(), on_disk.clone()),
            settings,
            policy: Some(PolicyPlan {
                is_serving: server.shared.is_serving() && server.shared.is_running(),
                saved_version: on_disk.saved_version(policy),
                enables_sasl: edits.user.is_some() && keys.contains(edits::SASL_PROVIDER_KEY),
                sources: next.describe_settings(policy),
                only_in_file,
                defaults: Some(defaults.collect()),
                ..PolicyPlan::default()
            }),
        };
        plan.warnings
            .extend(check_process(&member.config, &reloaded, &keys)?);
        plan.warnings
            .extend(self.side_effects(&plan, &removed_users));
        plan.warnings.extend(self.explain_unset(&next.sources));
        plan.warnings.extend(unread.iter().map(|key| {
            format!(
                "{key} has changed in the configuration file: run `zooid reload` to apply that too"
            )
        }));
        Ok(Validated {
            plan,
            next,
            keys,
            removed_users,
        })
    }

    /// The keys of a command that sets or unsets, and so leaves the edits of other keys unread.
    fn only_keys(&self) -> Option<BTreeSet<String>> {
        let Edits {
            settings,
            user,
            is_exclusive,
            ..
        } = self.edits;
        (!settings.is_empty() && user.is_none() && !is_exclusive)
            .then(|| settings.keys().cloned().collect())
    }

    /// Says what applies to each unset key that has a line.
    fn explain_unset(&self, next: &MemberSources) -> Vec<String> {
        let ([lines, _], overridden) = (next.operator_lines(), next.overridden(self.policy));
        let mut warnings = Vec::new();
        for (key, value) in &self.edits.settings {
            if self.edits.defaults.contains(key) {
                warnings.push(format!("the default of {key} applies as a run-time value, because the server does not delete its line"));
            } else if value.is_none()
                && lines.contains_key(key)
                && overridden.iter().all(|it| it.name != *key)
            {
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
        keys: &BTreeSet<String>,
    ) -> Result<(), String> {
        for change in &reloaded.changes {
            let key = &change.key;
            match (change.needs_restart, keys.contains(key)) {
                (true, true) => {
                    return Err(format!(
                        "this change of {key} needs a restart: edit the configuration file"
                    ));
                }
                (false, false) if self.edits.is_exclusive => {
                    return Err(format!(
                        "{key} has changed in the configuration file: run `zooid reload` first"
                    ));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// The warnings about the files. A command that changes one thing repeats none about the others, unless they were edited.
    fn file_warnings(
        &self,
        reloaded: &ReloadedConfig,
        text: Option<&[u8]>,
        on_disk: MemberSources,
    ) -> Vec<String> {
        let is_command = self.edits.user.is_some() || !self.edits.settings.is_empty();
        let only = self.only_keys();
        let is_unchanged =
            only.is_some() || on_disk.operator_lines() == self.member.sources.operator_lines();
        let before = (is_command && is_unchanged).then(|| {
            self.member
                .reload(text, on_disk, self.policy, only.as_ref())
                .ok()
        });
        let mut known = before
            .flatten()
            .map(|(_, it)| it.warnings)
            .unwrap_or_default();
        known.retain(|it| {
            it.key
                .as_ref()
                .is_none_or(|key| !self.edits.settings.contains_key(key))
        });
        let new = reloaded.warnings.iter().filter(|it| !known.contains(it));
        new.map(ToString::to_string).collect()
    }

    /// Describes what the reload does besides its changes.
    fn side_effects(&self, plan: &Plan, removed_users: &BTreeSet<String>) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.edits.user.is_none() && !removed_users.is_empty() {
            let names = Vec::from_iter(removed_users.iter().map(String::as_str)).join(", ");
            warnings.push(format!("this removes SASL users: {names}"));
        }
        if let Some(status) = self
            .server
            .member()
            .filter(|_| outdates_invitations(self.edits, plan))
        {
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

/// The settings whose lines differ in a later read of the files.
fn unread_keys(sources: &MemberSources, later: &MemberSources) -> Vec<String> {
    let ([old, _], [new, _]) = (sources.operator_lines(), later.operator_lines());
    let keys = BTreeSet::from_iter(old.keys().chain(new.keys())).into_iter();
    keys.filter(|key| old.get(*key) != new.get(*key))
        .cloned()
        .collect()
}

fn changes(reloaded: &ReloadedConfig, needs_restart: bool) -> Vec<Change> {
    let selected = reloaded
        .changes
        .iter()
        .filter(|it| it.needs_restart == needs_restart);
    selected
        .cloned()
        .map(|it| Change {
            key: it.key,
            old: it.old,
            new: it.new,
        })
        .collect()
}

/// An invitation has a copy of the users and settings, so its server could admit clients that the others now refuse.
pub(super) fn outdates_invitations(edits: &Edits, plan: &Plan) -> bool {
    edits.user.is_some() || plan.changes.iter().any(|it| it.key != LOG_LEVEL)
}

/// Runs the checks that depend on the process, and returns their warnings.
fn check_process(
    running: &Config,
    next: &ReloadedConfig,
    keys: &BTreeSet<String>,
) -> Result<Vec<String>, String> {
    let mut warnings = Vec::new();
    if let Some(control) = changed_level(running, &next.live, keys) {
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
pub(super) fn changed_level(
    old: &Config,
    new: &Config,
    keys: &BTreeSet<String>,
) -> Option<&'static dyn log_level::LogLevel> {
    log_level::current()
        .filter(|_| old.messages.level != new.messages.level || keys.contains(LOG_LEVEL))
}
