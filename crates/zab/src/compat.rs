//! Keeps the released items that the product does not use: former names, and adapters.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::disallowed_fields
)]

use crate::mutations::RepairSafeguard;
pub use crate::{
    DiskOpId as Token, LeaderMeasurement as Sample, LearnerRequest as Forwarded,
    LogSyncPolicy as FromLog, PeerSettings as Params, RecoveredPeerState as Boot,
    ZabState as Progress,
};
use crate::{Effect, Peer, PeerOutput};

pub(crate) mod boot {
    pub use crate::boot::{
        LogSyncPolicy as FromLog, PeerSettings as Params, RecoveredPeerState as Boot,
    };
}

pub(crate) mod io {
    pub use crate::io::{DiskOpId as Token, LearnerRequest as Forwarded};
}

pub(crate) mod status {
    pub use crate::status::{LeaderMeasurement as Sample, ZabState as Progress};
}

impl Peer {
    /// Like [`Peer::poll_output`], for a driver without fast failover, which needs no notices.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        loop {
            if let PeerOutput::Effect(effect) = self.poll_output()? {
                return Some(effect);
            }
        }
    }
}

/// Rules that were merged into others.
#[allow(non_upper_case_globals, missing_docs)]
impl RepairSafeguard {
    pub const DetourWaits: Self = Self::WaitForVoters;
    pub const IdleEpochCompared: Self = Self::DetourCompared;
    pub const FoundingSuperseded: Self = Self::EmptyEnsembleYields;
    pub const FoundingForgotten: Self = Self::EmptyEnsembleYields;
    pub const EmptySnapshotIgnored: Self = Self::EmptyEnsembleYields;
}
