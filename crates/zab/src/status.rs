//! The status and measurements that a peer exposes to operators.

use crate::io::{ConnId, Role, Sid};

/// The protocol phase of a peer (`ZabState` in Java).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ZabState {
    /// The peer is looking for a leader.
    Election,
    /// The leader and its learners are agreeing on an epoch.
    Discovery,
    /// The leader is replicating its initial history.
    Synchronization,
    /// The peer is up to date.
    Broadcast,
}

impl ZabState {
    /// The name that Java reports for this phase.
    pub fn name(self) -> &'static str {
        match self {
            ZabState::Election => "election",
            ZabState::Discovery => "discovery",
            ZabState::Synchronization => "synchronization",
            ZabState::Broadcast => "broadcast",
        }
    }
}

/// A measurement taken by a leader or an observer master.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaderMeasurement {
    /// A learner has acknowledged a proposal.
    Ack {
        /// The learner's server ID.
        learner: Sid,
        /// The learner's unacknowledged proposals, including this one.
        queued: u64,
        /// The time from the proposal to its acknowledgement.
        ms: u64,
    },
    /// A synchronisation has started. The counts of concurrent synchronisations include it.
    Syncs {
        /// Concurrent SNAP synchronisations, or 0 if this one is of another kind.
        snaps: u64,
        /// Concurrent DIFF and TRUNC synchronisations, or 0 if this one is a SNAP.
        diffs: u64,
    },
}

/// A learner that is connected to this server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LearnerStatus {
    /// The learner's connection.
    pub conn: ConnId,
    /// The learner's server ID.
    pub sid: Sid,
    /// Whether it is an observer.
    pub observer: bool,
    /// Whether its vote counts.
    pub voting: bool,
    /// Whether it is up to date, and has left no proposal unacknowledged for `syncLimit`.
    pub synced: bool,
    /// The number of proposals that it has not acknowledged.
    pub lag: u64,
    /// The last proposal that it acknowledged on this connection, 0 if none.
    pub acked_zxid: i64,
    /// When its last packet arrived, on the peer's clock.
    pub heard_ms: u64,
    /// The number of packets received on this connection.
    pub received: u64,
    /// How many of those packets were client requests.
    pub requests: u64,
}

/// A point-in-time view of a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// The server ID.
    pub sid: Sid,
    /// The last role that the peer reported.
    pub role: Role,
    /// The protocol phase.
    pub progress: ZabState,
    /// The leader, if one is known.
    pub leader: Option<Sid>,
    /// The peer's `acceptedEpoch`.
    pub accepted_epoch: i64,
    /// The peer's `currentEpoch`.
    pub current_epoch: i64,
    /// The last applied zxid. A leader that has committed nothing yet reports the start of its
    /// epoch.
    pub last_zxid: i64,
    /// The last transaction that was proposed or logged.
    pub last_proposed: i64,
    /// The number of proposals that are waiting for a quorum.
    pub outstanding: u64,
    /// The number of unanswered `sync` requests.
    pub pending_syncs: u64,
    /// The duration of the last election.
    pub election_ms: Option<u64>,
    /// The number of voters in the committed configuration.
    pub quorum_size: u64,
    /// The version of the committed configuration.
    pub config_version: i64,
    /// On a learner, the server that sends it commits: the leader or an observer master.
    pub master: Option<Sid>,
    /// The number of DIFF and TRUNC synchronisations sent since the start.
    pub diffs_sent: u64,
    /// The number of snapshots sent since the start.
    pub snapshots_sent: u64,
    /// A leader's learners, or an observer master's observers.
    pub learners: Vec<LearnerStatus>,
}
