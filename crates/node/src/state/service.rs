//! The serving mode: which requests a server accepts, and which server prepares their transactions.

use std::sync::atomic::{AtomicU8, Ordering};

/// The serving mode of a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum ServingMode {
    /// Standalone: accepts all requests. A transaction commits once it is on this server's disk.
    Standalone,
    /// Accepts all requests. A transaction commits once a quorum has it.
    Leader,
    /// Accepts all requests, and forwards writes to the leader.
    Learner,
    /// Accepts only reads, because there is no leader (`ReadOnlyZooKeeperServer` in Java).
    ReadOnly,
    /// Accepts no sessions, because there is no leader. With fast failover, clients may stay connected.
    NotServing,
}

const ALL: [ServingMode; 5] = [
    ServingMode::Standalone,
    ServingMode::Leader,
    ServingMode::Learner,
    ServingMode::ReadOnly,
    ServingMode::NotServing,
];

impl ServingMode {
    /// Whether this server prepares transactions.
    pub fn prepares_transactions(self) -> bool {
        matches!(self, ServingMode::Standalone | ServingMode::Leader)
    }
}

/// What connections need to know of the core's role, from which it is derived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ServingState {
    /// Which new sessions and requests are accepted.
    pub mode: ServingMode,
    /// Whether replies need a valid lease: in a term with fast failover, and while its clients are
    /// held during the following election.
    pub has_leases: bool,
    /// See [`ServerState::has_write_extensions`](crate::ServerState::has_write_extensions).
    pub has_write_extensions: bool,
}

const MODE_MASK: u8 = 0b111;
const HAS_LEASES: u8 = 1 << 3;
const HAS_WRITE_EXTENSIONS: u8 = 1 << 4;
/// Set once an operator has stopped the server.
const STOPPING: u8 = 1 << 7;

impl ServingState {
    pub(crate) const STANDALONE: ServingState = ServingState {
        mode: ServingMode::Standalone,
        has_leases: false,
        has_write_extensions: true,
    };

    fn bits(self) -> u8 {
        self.mode as u8
            | (u8::from(self.has_leases) * HAS_LEASES)
            | (u8::from(self.has_write_extensions) * HAS_WRITE_EXTENSIONS)
    }
}

/// The serving state and the shutdown flag, in one atomic so that readers see them consistently. The
/// core changes the state. The server sets the flag on shutdown, while the core may still be
/// finishing its work.
pub(crate) struct AtomicServingState(AtomicU8);

impl AtomicServingState {
    pub(crate) fn new(state: ServingState) -> AtomicServingState {
        AtomicServingState(AtomicU8::new(state.bits()))
    }

    #[inline]
    pub(crate) fn get(&self) -> ServingState {
        let bits = self.0.load(Ordering::Acquire);
        ServingState {
            mode: ALL[usize::from(bits & MODE_MASK)],
            has_leases: bits & HAS_LEASES != 0,
            has_write_extensions: bits & HAS_WRITE_EXTENSIONS != 0,
        }
    }

    /// A part of [`AtomicServingState::get`] that every request needs.
    #[inline]
    pub(crate) fn has_leases(&self) -> bool {
        self.0.load(Ordering::Acquire) & HAS_LEASES != 0
    }

    pub(crate) fn set(&self, state: ServingState) {
        let keep_mark = |before| Some(before & STOPPING | state.bits());
        let changed = self
            .0
            .try_update(Ordering::AcqRel, Ordering::Acquire, keep_mark);
        changed.expect("the update closure always returns Some");
    }

    pub(crate) fn stop(&self) {
        self.0.fetch_or(STOPPING, Ordering::AcqRel);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.0.load(Ordering::Acquire) & STOPPING != 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stop_flag_is_independent_of_the_mode() {
        let current = AtomicServingState::new(ServingState::STANDALONE);
        for is_stopping in [false, true] {
            for mode in ALL {
                for has_leases in [false, true] {
                    let state = ServingState {
                        mode,
                        has_leases,
                        has_write_extensions: !has_leases,
                    };
                    current.set(state);
                    assert_eq!((current.get(), current.is_stopping()), (state, is_stopping));
                }
            }
            let state = current.get();
            current.stop();
            assert_eq!(current.get(), state);
        }
    }
}
