//! The outputs of a [`Peer`](crate::Peer) that only Zooid's extensions need.

use zooid_proto::provenance::Provenance;
use zooid_proto::quorum::Touch;

use crate::io::{ConnId, Effect, Sid};

/// An output of a peer. Effects and notices must be handled in the order in which they appear.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerOutput {
    /// An action for the driver.
    Effect(Effect),
    /// Information for the state machine.
    Notice(Notice),
}

/// Information for a state machine that keeps its clients across elections, or repairs itself.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Notice {
    /// Leader only: a learner is up to date. Its earlier connections deliver no further request.
    LearnerJoined {
        /// The learner's connection.
        conn: ConnId,
        /// The learner's server ID.
        sid: Sid,
    },
    /// Leader only: extend these sessions, then call
    /// [`Peer::confirm_renewal`](crate::Peer::confirm_renewal).
    RenewalRequested {
        /// The learner's connection, or [`ConnId::LOCAL`].
        conn: ConnId,
        /// The sessions, with their timeouts.
        sessions: Vec<Touch>,
    },
    /// The leader has extended the sessions of the oldest
    /// [`Peer::renew_sessions`](crate::Peer::renew_sessions), and a quorum has followed it since.
    Renewed {
        /// The sessions that were not extended, because they have ended or are ending.
        rejected: Vec<Touch>,
    },
    /// Store this provenance for the next start.
    #[non_exhaustive]
    ProvenanceChanged {
        /// The new value.
        provenance: Box<Provenance>,
        /// Whether it must be durable before any later disk operation starts.
        is_urgent: bool,
    },
}
