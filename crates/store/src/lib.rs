//! Durable storage in the on-disk formats of Apache ZooKeeper 3.9.5.
//!
//! This crate does not depend on the data tree. It treats a snapshot as a stream of sessions, ACLs
//! and nodes, and a log entry's payload as opaque bytes with a zxid.
//!
//! - [`files`]: the file system interface, with a real and an in-memory implementation
//! - [`layout`]: directories, file names and locking; [`inherited`]: the files that Apache ZooKeeper wrote
//! - [`log`]: writing the transaction log; [`log_reader`]: reading one log file
//! - [`scan`]: reading across log files and detecting gaps and torn tails; [`tail`]: reading the
//!   log of a running server
//! - [`snapshot`]: writing and reading plain, gzip and snappy snapshots
//! - [`recover`]: rebuilding the state from a snapshot and the log
//! - [`purge`]: removing old files; [`truncate`]: removing uncommitted transactions; [`kept`]:
//!   preserving replaced data; [`cut_entries`]: preserving removed log entries
//! - [`record`]: the evidence from which a start detects lost data
//! - [`epochs`]: the epoch files of a quorum member
//! - [`AtomicFile`]: atomic replacement of any other file
//!
//! The crate reads no clock and starts no threads. Allocations grow with the bytes actually read,
//! never with a length declared in a file.

mod atomic_file;
pub mod compact;
pub mod continuity;
pub mod cut_entries;
mod direct;
mod durable;
mod epoch_boundary;
pub mod epochs;
pub mod error;
mod extent;
pub mod files;
pub mod inherited;
pub mod kept;
pub mod layout;
pub mod log;
mod log_format;
mod log_index;
pub mod log_reader;
pub mod mem;
pub mod purge;
pub mod record;
pub mod recover;
pub mod scan;
pub mod snapshot;
pub mod spool;
pub mod tail;
pub mod truncate;
mod zero_fill;

pub use atomic_file::AtomicFile;
pub use epoch_boundary::{read_if_intact, with_boundary_check};
pub use error::{CorruptLog, CorruptionKind, StoreError};
pub use files::{FileSystem, OsFileSystem};
pub use layout::DataDirs;
pub use log_index::LogMark;
