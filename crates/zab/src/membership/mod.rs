//! Defines who is a member, what a quorum is, and how both change.

pub(crate) mod own_hosts;
pub(crate) mod quorum;
pub(crate) mod reconfig;
