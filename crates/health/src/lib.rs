//! Parses server reports and evaluates the health of an ensemble, without any I/O.
//!
//! A caller collects one [`ServerReport`] per member into a [`Survey`] and calls [`Survey::evaluate`]. `zooid status`,
//! `top`, `doctor`, `/stopz` and `GET /v1/members` differ only in how they collect the reports.

mod access;
pub mod activity;
mod agreement;
mod backup;
mod consistency;
mod diagnosis;
mod elections;
mod ensemble;
mod finding;
mod impairments;
mod integrity;
mod limits;
mod member_facts;
mod metrics;
mod observation;
mod priorities;
mod quorum;
mod quorum_report;
pub mod ranking;
mod redact;
mod report;
mod resources;
mod roster;
mod self_report;
mod session_history;
mod split_brain;
mod status;
mod successors;
mod survey;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod transfer;
mod verdict;
mod wait;
mod whitelist;
mod witnesses;

pub use access::PolicyWait;
pub use access::{REFUSES_CLIENTS, srvr_refuses_clients};
pub use agreement::current_memberships;
pub use backup::BackupHealth;
pub use backup::HIDDEN_BACKUP_ERROR;
pub use backup::{BackupStatus, backup_health};
pub use consistency::rolling_checks;
pub use diagnosis::{AnonymousAccess, Check, CheckOutcome, Diagnosis, DiagnosisInputs};
pub use elections::last_election;
pub use elections::{LastElection, Leadership};
pub use ensemble::{MemberSample, MemberSummary, SIZES, colocated_client_port, lag};
pub use finding::merge;
pub use finding::{Finding, Level, merge as merge_findings, worst};
pub use impairments::impaired_voters;
pub use integrity::srvr_data_fault;
pub use integrity::{explain_data_fault, unexplained_failure};
pub use member_facts::{MemberFacts, member_mode};
pub use metrics::Metrics;
pub use observation::Observation;
pub use priorities::{LeaderPriorities, leader_priorities};
pub use quorum::Presence;
pub use redact::{redact_config, redact_metrics};
pub use report::{
    Clients, Connection, DigestMismatchBaseline, DiskUsage, FourLetterReply, ProbeFailure,
    ServerImplementation, ServerReport, Version, conf_membership, parse_conf, parse_digests,
    parse_srvr, srvr_mode, srvr_zxid,
};
pub use report::{STARTING_QUERY, STARTING_REPLY};
pub use resources::has_capacity_alarm;
pub use roster::RosterEntry;
pub use self_report::{AccessReport, BackupReport, IsolationReport, PasswordReport};
pub use self_report::{FullReport, ReportRequest, SelfReport};
pub use session_history::{
    ConnectionEnd, ConnectionRecord, EndCause, EndRecord, EndedSessions, MAX_SESSIONS, MemberEvent,
    MemberEventKind, MemberRecords, ReadSessions, Record, RecordSource, SessionClients,
    SessionEndKind, SessionEvidence, SessionFilter, find_ended, find_sessions,
};
pub use status::Status;
pub use survey::Survey;
pub use survey::{SurveyBuilder, observations_mut};
pub use verdict::{HealthState, MemberVerdict, Verdict};
pub use wait::{SENDS_NO_VOTE, Wait, WaitFacts, WaitReason};
pub use whitelist::WHITELIST;
pub use whitelist::refused_words;
