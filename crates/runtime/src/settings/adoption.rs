//! Commits to the policy the changes that every member has. It is the only way from a member's files to the policy.
//!
//! An adoption changes no value in force. The member that gets a change last finds the agreement, so a member asks the
//! others only after a change of its own.

use crate::admin::cluster;
use crate::settings::reload::commit::{Commit, PolicyChange};
use crate::settings::reload::summary::{AccessSummary, USERS};
use crate::state::Server;
use std::collections::BTreeMap;
use zooid_config::internal::{Policy, PolicyEdits, is_access_setting};
use zooid_health::internal::{AccessReport, access_of};
use zooid_node::internal::policy_state;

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

/// Asks the other members for their changes, and commits those that all have.
pub(crate) async fn adopt(server: &Server, summary: &AccessSummary) -> Adoption {
    let policy = policy_state(&server.shared).current();
    if !has_changes(summary) {
        return Adoption::Decided;
    }
    let mut common = summary.report.clone();
    let all_answered = retain_common(server, &mut common).await;
    let mut adopted = select(&summary.local_changes, &common.local_changes);
    // An edit that changes no value is complete once all members have the same line.
    let completed = select(&summary.idle_edits, &common.held_lines);
    let has_secret = policy.secret != [0; 32];
    if has_secret && adopted.is_empty() && completed.is_empty() {
        return Adoption::Decided;
    }
    if !all_answered {
        return Adoption::Undecided;
    }
    let change = if has_secret {
        PolicyChange::of_overrides(adopted.clone())
            .standing_for_lines(summary.edited_names.clone())
            .renewing(&completed, &policy)
    } else {
        // The members could not compare their values. An empty change creates the secret for that.
        adopted = PolicyEdits::default();
        PolicyChange::default()
    };
    match change.commit(server, common.version).await {
        Ok(Commit::Done(_)) => {
            log(&adopted, &policy);
            Adoption::Decided
        }
        // The other change leads to the next attempt.
        Ok(Commit::Conflict) => Adoption::Decided,
        Ok(Commit::Unsupported) => {
            let changes = adopted.describe();
            tracing::warn!(
                changes,
                "the leader cannot store a policy, so a new disk would lose the changes"
            );
            Adoption::Unsupported
        }
        Err(error) => {
            tracing::debug!(error, "cannot commit changes to the policy");
            Adoption::Undecided
        }
    }
}

pub(crate) fn has_changes(summary: &AccessSummary) -> bool {
    !summary.local_changes.is_empty() || !summary.idle_edits.is_empty()
}

/// Removes from `own` the changes and lines that another member lacks. Returns whether all members have reported this policy.
async fn retain_common(server: &Server, own: &mut AccessReport) -> bool {
    if server.member().is_none() {
        return true;
    }
    let (survey, mut all_answered) = (cluster::survey(server, |_| true).await, true);
    for id in cluster::membership(server).members.into_keys() {
        let report = survey.reports().find(|(_, it)| it.id == Some(id));
        match report.and_then(|(_, it)| access_of(it)) {
            Some(other) if other.version == own.version => {
                (own.local_changes).retain(|key, it| other.local_changes.get(key) == Some(it));
                // A new version of an entry would end the other's override.
                (own.held_lines).retain(|key, it| {
                    other.held_lines.get(key) == Some(it) && !other.local_changes.contains_key(key)
                });
            }
            _ => all_answered = false,
        }
    }
    all_answered
}

fn select(all: &PolicyEdits, common: &BTreeMap<String, u32>) -> PolicyEdits {
    let mut edits = all.clone();
    edits.settings.retain(|key, _| common.contains_key(key));
    edits.users.retain(|_, _| common.contains_key(USERS));
    edits
}

fn log(adopted: &PolicyEdits, old: &Policy) {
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
        if entry.is_some_and(|it| !it.is_edit && it.value.is_some()) {
            tracing::warn!(
                name,
                "a change on all members has replaced the access setting or password of a command; deleting the line does not restore it"
            );
        }
    }
}
