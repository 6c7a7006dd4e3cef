//! Reads the overrides as earlier releases have stored them.

pub(crate) mod line_prefixes;
pub(crate) mod policy_in_file;
