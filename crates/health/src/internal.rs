//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

use std::collections::BTreeMap;

use zooid_model::api::members::ServerEvent;

use crate::Survey;
use crate::activity::Activity;
use crate::ranking::Rankings;

pub use crate::access::PolicyWait;
pub use crate::access::{REFUSES_CLIENTS, srvr_refuses_clients};
pub use crate::backup::{BackupStatus, backup_health};
pub use crate::consistency::rolling_checks;
pub use crate::elections::last_election;
pub use crate::finding::merge;
pub use crate::impairments::impaired_voters;
pub use crate::integrity::{explain_data_fault, unexplained_failure};
pub use crate::member_facts::{MemberFacts, member_mode};
pub use crate::observation::Observation;
pub use crate::priorities::{LeaderPriorities, leader_priorities};
pub use crate::report::{STARTING_QUERY, STARTING_REPLY};
pub use crate::resources::has_capacity_alarm;
pub use crate::self_report::{AccessReport, BackupReport, IsolationReport, PasswordReport};
pub use crate::session_history::{
    ConnectionEnd, ConnectionRecord, EndCause, EndRecord, EndedSessions, MAX_SESSIONS, MemberEvent,
    MemberEventKind, MemberRecords, ReadSessions, Record, RecordSource, SessionClients,
    SessionEndKind, SessionEvidence, SessionFilter, find_ended, find_sessions,
};
pub use crate::survey::{SurveyBuilder, observations_mut};
pub use crate::wait::{SENDS_NO_VOTE, Wait, WaitFacts, WaitReason};
pub use crate::whitelist::refused_words;

/// Compares two surveys that were taken `seconds` apart.
pub fn activity_between(before: &Survey, after: &Survey, seconds: f64) -> Activity {
    crate::activity::between(before, after, seconds)
}

/// Reads the rankings from the members' metrics.
pub fn rankings(survey: &Survey) -> Rankings {
    crate::ranking::rankings(survey)
}

pub fn backup_of(report: &crate::SelfReport) -> Option<&BackupReport> {
    report.backup.as_ref()
}

pub fn set_uninitialised(report: &mut crate::SelfReport, is_uninitialised: bool) {
    report.is_uninitialised = is_uninitialised;
}

pub fn set_wait(report: &mut crate::SelfReport, wait: Option<Wait>) {
    report.wait = wait;
}

pub fn set_backup(report: &mut crate::SelfReport, backup: Option<BackupReport>) {
    report.backup = backup;
}

pub fn access_of(report: &crate::SelfReport) -> Option<&AccessReport> {
    report.access.as_ref()
}

pub fn set_history(
    report: &mut crate::SelfReport,
    events: Vec<ServerEvent>,
    contacts: BTreeMap<i64, Option<i64>>,
) {
    (report.events, report.contacts) = (events, contacts);
}

pub fn set_access(report: &mut crate::SelfReport, access: AccessReport) {
    report.access = Some(access);
}

/// Replaces a backup error that only an administrator may read.
pub const HIDDEN_BACKUP_ERROR: &str = "ask as an administrator, or see its log";
