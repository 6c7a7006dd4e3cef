//! Commits to the policy the changes that every member has. It is the only way from a member's files to the policy.
//!
//! An adoption changes no value in force. The member that gets a change last finds the agreement, so a member asks the
//! others only after a change of its own.
//!
//! - An *idle edit* is a changed held line that changes no value in force. A member remembers how to undo it until an adoption
//!   *completes* it, by giving the policy's entry a new version with the same value.
//! - Members compare only fingerprints, because a value can be a password hash.
//! - A member's summary has its local changes and idle edits. Its *report* is the part that others see, with only
//!   fingerprints.

use crate::Server;
use crate::admin::cluster;
use crate::settings::reload::commit::{CommitResult, PolicyChange};
use crate::settings::reload::summary::{AccessSummary, USERS};
use std::collections::BTreeMap;
use zooid_config::{ChangeSet, Policy, is_access_setting};
use zooid_health::AccessReport;

/// The result of one attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Adoption {
    /// The policy has the common changes, or there are none.
    Decided,
    /// A member has not answered, or the commit has failed.
    Undecided,
    /// The leader cannot store a policy.
    Unsupported,
}

/// Asks the other members for their local changes, and commits to the policy those that all members have.
pub(crate) async fn adopt(server: &Server, summary: &AccessSummary) -> Adoption {
    let policy = server.shared.policy.current();
    if !has_changes(summary) {
        return Adoption::Decided;
    }
    // This member's own report, which `retain_common` reduces to what the others have too.
    let mut common = summary.report.clone();
    let all_answered = retain_common(server, &mut common).await;
    let mut adopted = select_common(&summary.local_changes, &common.local_changes);
    // An idle edit can be completed once all members have the same line.
    let completed = select_common(&summary.idle_edits, &common.held_lines);
    // Without a secret all fingerprints are 0, so the members could not compare their values.
    let can_compare = policy.has_secret();
    // Nothing is common to the members that have answered. Further answers could only remove more, so they are not needed.
    if can_compare && adopted.is_empty() && completed.is_empty() {
        return Adoption::Decided;
    }
    if !all_answered {
        return Adoption::Undecided;
    }
    let change = if can_compare {
        // An entry that comes from an edit is marked, so that deleting its line later unsets it. `renewing` completes the idle edits.
        PolicyChange::of_overrides(adopted.clone())
            .standing_for_lines(summary.edited_names.clone())
            .renewing(&completed, &policy)
    } else {
        // An empty change creates the secret. Its new version leads to the next attempt. Nothing is adopted, or logged as such.
        adopted = ChangeSet::default();
        PolicyChange::default()
    };
    // The members have compared under this version, so the commit must conflict if the policy has changed since.
    match change.commit(server, common.version).await {
        Ok(CommitResult::Done(_)) => {
            log_adoption(&adopted, &policy);
            Adoption::Decided
        }
        // Another change was committed first. Its new version schedules the next attempt, so no retry is needed.
        Ok(CommitResult::Conflict) => Adoption::Decided,
        Ok(CommitResult::Unsupported) => {
            let changes = adopted.describe();
            tracing::warn!(
                changes,
                "the leader cannot store a policy, so a new disk would lose the changes"
            );
            Adoption::Unsupported
        }
        Err(error) => {
            // This is normal during an election, and the attempt is retried.
            tracing::debug!(error, "cannot commit changes to the policy");
            Adoption::Undecided
        }
    }
}

/// Whether this member has an override or an edit that the policy could adopt.
pub(crate) fn has_changes(summary: &AccessSummary) -> bool {
    !summary.local_changes.is_empty() || !summary.idle_edits.is_empty()
}

/// Queries all members, and removes from the report `own` the changes and lines that one of them lacks.
///
/// Returns whether every member has answered with the same policy version. Only then is the remainder common to all.
async fn retain_common(server: &Server, own: &mut AccessReport) -> bool {
    let is_standalone = server.member().is_none();
    if is_standalone {
        return true;
    }
    // The survey includes this member.
    let survey = cluster::survey(server, |_| true).await;
    let mut all_answered = true;
    for id in cluster::membership(server).members.into_keys() {
        let report = survey.reports().find(|(_, it)| it.id == Some(id));
        match report.and_then(|(_, it)| it.access.as_ref()) {
            Some(other) if other.version == own.version => {
                (own.local_changes).retain(|key, it| other.local_changes.get(key) == Some(it));
                own.held_lines.retain(|key, line| {
                    // Completing an edit gives its policy entry a new version. The later change wins, so the other member
                    // would lose its local change of that name.
                    let is_overridden_there = other.local_changes.contains_key(key);
                    other.held_lines.get(key) == Some(line) && !is_overridden_there
                });
            }
            // The member is unreachable, reports no access rules, or compares its files with another version of the policy.
            _ => all_answered = false,
        }
    }
    all_answered
}

/// The part of `own` that has a fingerprint in `common`. All users share one, so they are selected together.
fn select_common(own: &ChangeSet, common: &BTreeMap<String, u32>) -> ChangeSet {
    let mut selected = own.clone();
    selected.settings.retain(|key, _| common.contains_key(key));
    if !common.contains_key(USERS) {
        selected.users.clear();
    }
    selected
}

/// Logs the adopted changes, and warns of each that replaces a password or access setting that a command had set in the `old` policy.
///
/// The policy keeps no history, so the command's value is lost. An access setting is one that decides which clients are admitted.
fn log_adoption(adopted: &ChangeSet, old: &Policy) {
    if !adopted.is_empty() {
        let changes = adopted.describe();
        tracing::info!(
            changes,
            "the policy has adopted the changes that all members have"
        );
    }
    let access = adopted.settings.keys().filter(|key| is_access_setting(key));
    let settings = access.map(|key| (key, old.settings.get(key)));
    let users = (adopted.users.keys()).map(|name| (name, old.users.get(name)));
    for (name, entry) in settings.chain(users) {
        // `is_edit` marks an entry that came from a line, and a value of `None` is a removal. Neither is a value that a command has set.
        let was_set_by_command = entry.is_some_and(|it| !it.is_edit && it.value.is_some());
        if was_set_by_command {
            tracing::warn!(
                name,
                "a change on all members has replaced the access setting or password of a command; deleting the line does not restore it"
            );
        }
    }
}
