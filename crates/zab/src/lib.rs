//! The ZooKeeper Atomic Broadcast protocol (ZAB): election, discovery, synchronisation and
//! broadcast.
//!
//! The crate performs no I/O and reads no clock. A driver passes each [`Input`] to a [`Peer`] and
//! executes the resulting [`Effect`]s. Transactions are opaque except for their header and the
//! configuration in a reconfiguration.

pub mod boot;
mod cause;
mod conditional_commit;
mod connection_manager;
mod core;
mod deadlines;
mod designation;
mod detector;
mod election;
#[cfg(test)]
mod election_fixtures;
mod handler;
mod handlers;
mod headroom;
mod history;
pub mod io;
#[cfg(feature = "mutations")]
pub mod java;
#[cfg(not(feature = "mutations"))]
mod java;
mod leader;
mod leader_info;
mod learner;
mod log_limiter;
mod master_rotation;
#[cfg_attr(not(feature = "mutations"), doc(hidden))]
pub mod mutations;
mod outbox;
mod own_hosts;
mod peer;
mod quorum;
mod reconfig;
mod relay;
mod renewal;
mod repair;
mod role_exit;
mod snapshot_receiver;
pub mod status;
mod store;
mod sync;
mod transfer_error;
mod vote;

pub use boot::{DataOrigin, LogSyncPolicy, PeerSettings, RecoveredPeerState};
pub use cause::ElectionCause;
pub use conditional_commit::{LOGGED, REQUEST_LOGGED};
pub use headroom::Headroom;
pub use io::{
    ConnId, DiskOp, DiskOpId, Effect, Input, LearnerRequest, Port, Proposal, Role, Sid, SyncReport,
};
pub use log_limiter::LogLimiter;
pub use mutations::report::ReportSafeguard;
pub use own_hosts::{IsLocalFn, OwnHosts};
pub use peer::Peer;
pub use peer::view::{JoinFailure, MemberView, QuorumView};
pub use quorum::is_quorum;
pub use reconfig::ReconfigRequest;
pub use repair::{DataReport, Eligibility, VotingEvidence, is_unlogged_proposal, reconcile};
pub use repair::{DataState, DataStatus, DigestTrace};
pub use status::{LeaderMeasurement, LearnerStatus, Status, ZabState};
pub use transfer_error::TransferError;
