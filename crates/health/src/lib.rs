//! Parses server reports and evaluates the health of an ensemble, without any I/O.
//!
//! A caller collects one [`ServerReport`] per member into a [`Survey`] and calls [`Survey::evaluate`]. `zooid status`,
//! `top`, `doctor`, `/stopz` and `GET /v1/members` differ only in how they collect the reports.

pub mod activity;
mod checks;
mod collect;
mod diagnosis;
mod elections;
mod ensemble;
mod finding;
mod history;
mod priorities;
mod quorum;
pub mod ranking;
mod reports;
mod roster;
mod session_history;
mod status;
mod survey;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod transfer;
mod verdict;
mod witnesses;

pub use checks::access::PolicyWait;
pub use checks::access::{REFUSES_CLIENTS, srvr_refuses_clients};
pub use checks::agreement::current_memberships;
pub use checks::backup::BackupHealth;
pub use checks::backup::HIDDEN_BACKUP_ERROR;
pub use checks::backup::{BackupStatus, backup_health};
pub use checks::consistency::rolling_checks;
pub use checks::impairments::impaired_voters;
pub use checks::integrity::srvr_data_fault;
pub use checks::integrity::{explain_data_fault, unexplained_failure};
pub use checks::resources::has_capacity_alarm;
pub use checks::whitelist::WHITELIST;
pub use checks::whitelist::refused_words;
pub use collect::{Discovery, MemberQueries, collect_reports};
pub use diagnosis::{AnonymousAccess, Check, CheckOutcome, Diagnosis, DiagnosisInputs};
pub use elections::last_election;
pub use elections::{LastElection, Leadership};
pub use ensemble::{MemberSample, MemberSummary, SIZES, colocated_client_port, lag};
pub use finding::merge;
pub use finding::{Finding, Level, merge as merge_findings, worst};
pub use history::HistorySpan;
pub use priorities::{LeaderPriorities, leader_priorities};
pub use quorum::Presence;
pub use reports::member_facts::{MemberFacts, member_mode};
pub use reports::metrics::Metrics;
pub use reports::observation::Observation;
pub use reports::redact::{redact_config, redact_metrics};
pub use reports::report::{
    Clients, Connection, DigestMismatchBaseline, DiskUsage, FourLetterReply, ProbeFailure,
    ServerImplementation, ServerReport, Version, conf_membership, parse_conf, parse_digests,
    parse_srvr, srvr_mode, srvr_zxid,
};
pub use reports::report::{STARTING_QUERY, STARTING_REPLY};
pub use reports::self_report::{AccessReport, BackupReport, IsolationReport, PasswordReport};
pub use reports::self_report::{FullReport, ReportRequest, SelfReport};
pub use reports::wait::{SENDS_NO_VOTE, Wait, WaitFacts, WaitReason};
pub use roster::RosterEntry;
pub use session_history::{
    ConnectionEnd, ConnectionRecord, EndCause, EndRecord, EndedSessions, MAX_SESSIONS, MemberEvent,
    MemberEventKind, MemberRecords, ReadSessions, Record, RecordSource, SessionClients,
    SessionEndKind, SessionEvidence, SessionFilter, find_ended, find_sessions,
};
pub use status::Status;
pub use survey::Survey;
pub use survey::{SurveyBuilder, observations_mut};
pub use verdict::{HealthState, MemberVerdict, Verdict};
