//! The evidence and the rules that keep members with incomplete, foreign or wrong data from
//! overriding the others. `peer/repair` acts on them.

mod digests;
mod eligibility;
mod report;
mod reports;
mod startup;
mod state;
mod status;

pub use digests::DigestTrace;
pub(crate) use digests::DigestVerdict;
pub(crate) use eligibility::Eligibility;
pub(crate) use report::{DataReport, is_report};
pub(crate) use reports::MemberReports;
pub(crate) use startup::reconcile;
pub(crate) use state::RepairState;
pub use status::{DataState, DataStatus};
