//! Serves learners, as a leader or as an observer master.

pub(crate) mod handler;
pub(crate) mod handlers;
pub(crate) mod sync;
