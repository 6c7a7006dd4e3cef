//! The commands that inspect and change a running ensemble.

pub(crate) mod doctor;
pub(crate) mod member;
pub(crate) mod migrate;
pub(crate) mod rebalance;
pub(crate) mod reload;
pub(crate) mod session;
pub(crate) mod status;
pub(crate) mod top;
pub(crate) mod transfer_leader;
