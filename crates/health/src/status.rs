//! The JSON form of a sample and its verdict.

use std::collections::BTreeMap;

use serde::Serialize;
use zooid_model::api::integrity::Integrity;
use zooid_model::api::members::ServerView;

use crate::checks::backup::{BackupStatus, backup_health};
use crate::elections::{LastElection, last_election};
use crate::ensemble::{MemberSummary, SIZES};
use crate::finding::Finding;
use crate::history::HistorySpan;
use crate::priorities::{LeaderPriorities, leader_priorities};
use crate::quorum::Presence;
use crate::survey::Survey;
use crate::verdict::{HealthState, Verdict};

/// The document that `zooid status --json` prints.
#[derive(Debug, Serialize)]
pub struct Status<'a> {
    state: HealthState,
    serves: bool,
    survives_one_loss: bool,
    summary: &'a str,
    members: Vec<MemberStatus>,
    servers: Vec<ServerView>,
    integrity: Integrity,
    backup: Option<BackupStatus>,
    history: Option<HistorySpan>,
    last_election: Option<LastElection>,
    leader_priorities: Option<LeaderPriorities>,
    sizes: BTreeMap<&'static str, Option<i64>>,
    warnings: Vec<&'a Finding>,
    notes: Vec<&'a Finding>,
}

#[derive(Debug, Serialize)]
struct MemberStatus {
    #[serde(flatten)]
    summary: MemberSummary,
    presence: Presence,
    may_stop: bool,
    may_stop_why: &'static str,
    #[serde(flatten)]
    serving: Option<ServingStatus>,
}

#[derive(Debug, Serialize)]
struct ServingStatus {
    lag: Option<i64>,
    data_bytes: Option<u64>,
    log_bytes: Option<u64>,
    disk_bytes: Option<u64>,
}

impl<'a> Status<'a> {
    /// Combines a survey with the verdict on it.
    pub fn of(survey: &Survey, verdict: &'a Verdict) -> Status<'a> {
        let members = survey.members.iter().zip(&verdict.members);
        let members = members.map(|(member, verdict)| MemberStatus {
            summary: member.summary().with_trouble(survey.trouble(member)),
            presence: verdict.presence,
            may_stop: verdict.may_stop,
            may_stop_why: verdict.reason,
            serving: member.report.as_ref().ok().map(|report| ServingStatus {
                lag: survey.lag_of(member),
                data_bytes: report.disk.map(|disk| disk.data_bytes),
                log_bytes: report.disk.map(|disk| disk.log_bytes),
                disk_bytes: report.disk.map(|disk| disk.total()),
            }),
        });
        Status {
            state: verdict.state,
            serves: verdict.state != HealthState::Unavailable,
            survives_one_loss: verdict.survives_one_loss,
            summary: &verdict.summary,
            members: members.collect(),
            servers: survey.server_views(verdict),
            integrity: survey.integrity(),
            backup: backup_health(survey),
            history: survey.history_span(),
            last_election: last_election(survey),
            leader_priorities: leader_priorities(survey),
            sizes: SIZES.map(|(_, name)| (name, survey.size(name))).into(),
            warnings: verdict.warnings().collect(),
            notes: verdict.notes().collect(),
        }
    }
}
