//! Keeps the released items that the product does not use: former names, and adapters.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::disallowed_fields
)]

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
