//! Dumps, compares and repairs snapshots and transaction logs, in the output formats of Apache ZooKeeper's tools.
//!
//! The reports can exceed the available memory, so each function streams to a writer that the caller provides.

mod compare;
pub mod format;
mod json;
mod log_dump;
mod log_file;
mod repair;
mod sizes;
mod snapshot_dump;
mod snapshot_file;
mod txn;

pub use compare::{Thresholds, changed_nodes, compare_sizes};
pub use format::Format;
pub use log_dump::{LogDump, dump_log};
pub use repair::{RepairDecision, RepairResult, chop, fix_checksums};
pub use sizes::{ncdu, summary};
pub use snapshot_dump::dump_snapshot;
