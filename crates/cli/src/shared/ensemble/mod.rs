//! The arguments and the output that the commands which inspect an ensemble share.

pub(crate) mod args;
pub(crate) mod print;
pub(crate) mod sessions;
