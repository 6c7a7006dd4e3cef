//! Shares a member's leader priority between its configuration, its peer and its metrics.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32};

use zooid_zab::Peer;

/// The value of `leaderPriority`, and whether it applies.
#[derive(Debug, Default)]
pub struct LeaderPriority {
    value: AtomicU32,
    is_suspended: AtomicBool,
}

impl LeaderPriority {
    /// Takes effect at the member's next tick.
    pub fn set(&self, value: u32) {
        self.value.store(value, Relaxed);
    }

    /// The configured value.
    pub fn get(&self) -> u32 {
        self.value.load(Relaxed)
    }

    /// Whether this member leads because of an operator's transfer, and ignores higher priorities.
    pub fn is_suspended(&self) -> bool {
        self.is_suspended.load(Relaxed)
    }

    pub(crate) fn exchange_with(&self, peer: &mut Peer) {
        peer.set_priority(self.get());
        self.is_suspended.store(peer.is_operators_choice(), Relaxed);
    }
}
