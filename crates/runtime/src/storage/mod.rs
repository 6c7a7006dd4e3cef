//! Runs the threads that write, check and purge the data files, and keeps disk space free for them.

pub mod disk;
pub(crate) mod earlier_formats;
mod history_span;
pub(crate) mod history_start;
pub(crate) mod nested_database;
pub(crate) mod parallel_load;
pub mod purge;
pub(crate) mod reclaim;
pub(crate) mod scrub;
pub mod snapshots;
pub mod space;
