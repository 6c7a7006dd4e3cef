//! Computes the next configuration of a running server: after a reload, or under another policy.

pub(crate) mod active_values;
pub(crate) mod member_config;
