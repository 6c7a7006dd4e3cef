//! The ZooKeeper Atomic Broadcast protocol (ZAB): election, discovery, synchronisation and
//! broadcast.
//!
//! The crate performs no I/O and reads no clock. A driver passes each [`Input`] to a [`Peer`] and
//! executes the resulting [`Effect`]s. Transactions are opaque except for their header and the
//! configuration in a reconfiguration.

pub mod boot;
mod cause;
mod core;
mod detector;
mod election;
pub mod io;
#[cfg(feature = "mutations")]
pub mod java;
#[cfg(not(feature = "mutations"))]
mod java;
mod leader;
mod learner;
mod log_limiter;
mod master;
mod membership;
#[cfg_attr(not(feature = "mutations"), doc(hidden))]
pub mod mutations;
mod packets;
mod peer;
mod repair;
pub mod status;
mod storage;
mod transfer_error;
mod vote;

pub use boot::{DataOrigin, LogSyncPolicy, PeerSettings, RecoveredPeerState};
pub use cause::ElectionCause;
pub use io::{
    ConnId, DiskOp, DiskOpId, Effect, Input, LearnerRequest, Port, Proposal, Role, Sid, SyncReport,
};
pub use log_limiter::LogLimiter;
pub use membership::own_hosts::{IsLocalFn, OwnHosts};
pub use membership::quorum::is_quorum;
pub use membership::reconfig::ReconfigRequest;
pub use mutations::report::ReportSafeguard;
pub use packets::conditional_commit::{LOGGED, REQUEST_LOGGED};
pub use peer::Peer;
pub use peer::view::{JoinFailure, MemberView, QuorumView};
pub use repair::{DataReport, Eligibility, VotingEvidence, is_unlogged_proposal, reconcile};
pub use repair::{DataState, DataStatus, DigestTrace};
pub use status::{LeaderMeasurement, LearnerStatus, Status, ZabState};
pub use storage::headroom::Headroom;
pub use transfer_error::TransferError;
