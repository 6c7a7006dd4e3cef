//! The invariants, numbered as in the protocol specification.

pub(crate) mod access;
pub mod clients;
pub mod commit;
pub(crate) mod committed;
pub mod disk;
pub mod epochs;
pub mod order;
pub mod packets;
pub mod quorum;
pub mod reconfig;
pub mod sessions;
pub(crate) mod sweep;
pub(crate) mod watches;
