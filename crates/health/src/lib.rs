//! Parses server reports and evaluates the health of an ensemble, without any I/O.
//!
//! A caller collects one [`ServerReport`] per member into a [`Survey`] and calls [`Survey::evaluate`]. `zooid status`,
//! `top`, `doctor`, `/stopz` and `GET /v1/members` differ only in how they collect the reports.

#![cfg_attr(not(feature = "internal"), allow(dead_code, unreachable_pub))]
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
#[cfg(feature = "internal")]
#[doc(hidden)]
pub mod internal;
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

pub use agreement::current_memberships;
pub use backup::BackupHealth;
pub use diagnosis::{AnonymousAccess, Check, CheckOutcome, Diagnosis, DiagnosisInputs};
pub use elections::{LastElection, Leadership};
pub use ensemble::{MemberSample, MemberSummary, SIZES, colocated_client_port, lag};
pub use finding::{Finding, Level, merge as merge_findings, worst};
pub use integrity::srvr_data_fault;
pub use metrics::Metrics;
pub use quorum::Presence;
pub use redact::{redact_config, redact_metrics};
pub use report::{
    Clients, Connection, DigestMismatchBaseline, DiskUsage, FourLetterReply, ProbeFailure,
    ServerImplementation, ServerReport, Version, conf_membership, parse_conf, parse_digests,
    parse_srvr, srvr_mode, srvr_zxid,
};
pub use roster::RosterEntry;
pub use self_report::{FullReport, ReportRequest, SelfReport};
pub use status::Status;
pub use survey::Survey;
pub use verdict::{HealthState, MemberVerdict, Verdict};
pub use whitelist::WHITELIST;
