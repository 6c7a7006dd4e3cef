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
    let mut common = summary.report.clone();
    if !has_changes(&common) {
        return Adoption::Decided;
    }
    let all_answered = retain_common(server, &mut common).await;
    if !has_changes(&common) {
        return Adoption::Decided;
    }
    if !all_answered {
        return Adoption::Undecided;
    }
    // Without a policy, the members have no secret under which to compare values. An empty change creates one.
    let (change, adopted) = match policy.secret == [0; 32] {
        true => Default::default(),
        false => change_of(summary, &common, &policy),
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

pub(crate) fn has_changes(report: &AccessReport) -> bool {
    !report.local_changes.is_empty() || !report.idle_edits.is_empty()
}

/// Removes from `own` the changes that another member lacks. Returns whether all members have reported this policy.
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
                (own.idle_edits).retain(|key, it| other.idle_edits.get(key) == Some(it));
            }
            _ => all_answered = false,
        }
    }
    all_answered
}

/// Returns the transaction for the changes in `common`, and the values that it changes in the policy.
fn change_of(
    summary: &AccessSummary,
    common: &AccessReport,
    policy: &Policy,
) -> (PolicyChange, PolicyEdits) {
    let select = |all: &PolicyEdits, names: &BTreeMap<String, u32>| {
        let mut edits = all.clone();
        edits.settings.retain(|key, _| names.contains_key(key));
        edits.users.retain(|_, _| names.contains_key(USERS));
        edits
    };
    let adopted = select(&summary.local_changes, &common.local_changes);
    let edited = summary.pending_edits.settings.keys().cloned().collect();
    let change = PolicyChange::of_overrides(adopted.clone())
        .standing_for_lines(edited)
        .renewing(&select(&summary.idle_edits, &common.idle_edits), policy);
    (change, adopted)
}

fn log(adopted: &PolicyEdits, old: &Policy) {
    if !adopted.is_empty() {
        let changes = adopted.describe();
        tracing::info!(
            changes,
            "the policy has adopted the changes that all members have"
        );
    }
    for key in adopted.settings.keys().filter(|key| is_access_setting(key)) {
        if (old.settings.get(key)).is_some_and(|it| !it.is_edit && it.value.is_some()) {
            tracing::warn!(
                key,
                "a change on all members has replaced the access setting of a command; deleting the line does not restore it"
            );
        }
    }
}
