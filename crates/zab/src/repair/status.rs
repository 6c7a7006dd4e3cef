//! The condition of each member's data, for operators.

use std::collections::BTreeMap;

use zooid_proto::provenance::RecoveryCause;

use crate::io::Sid;

/// The condition of one member's data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum DataState {
    /// No fault is known.
    #[default]
    Intact,
    /// The member is new, and has found no history to join.
    Founding,
    /// The member needs the history of a leader.
    Recovering(RecoveryCause),
    /// The data belongs to another history. The member keeps it, and stays out.
    Foreign,
    /// The members' digests differ, and no quorum shows which is right.
    Disputed,
}

/// What a member knows about its own data and that of the others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DataStatus {
    /// The condition of its own data.
    pub state: DataState,
    /// The voters whose absence keeps it from voting.
    pub waiting_for: Vec<Sid>,
    /// The connected members that report on their data. One is foreign if it conflicts with this one.
    pub members: BTreeMap<Sid, DataState>,
    /// Set until a restart if it has helped to elect a leader that may lack writes after this zxid. Also
    /// set while it abstains because no voter has the commits after this zxid.
    pub lost_after: Option<i64>,
    /// Set while it abstains because a voter's log is missing: the last zxid of the most complete copy.
    pub log_missing_after: Option<i64>,
    /// The number of recoveries that it has completed.
    pub repairs: u64,
}
