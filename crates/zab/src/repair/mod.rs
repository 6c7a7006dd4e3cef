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
pub use eligibility::{Eligibility, VotingEvidence};
pub use report::DataReport;
pub(crate) use report::{UNKNOWN_WRITE, is_report};
pub(crate) use reports::MemberReports;
pub use startup::{is_unlogged_proposal, reconcile};
pub(crate) use state::RepairState;
pub use status::{DataState, DataStatus};
