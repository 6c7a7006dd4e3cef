//! Reads what only earlier releases have stored.

pub(crate) mod checkpoints;
pub(crate) mod restores;
