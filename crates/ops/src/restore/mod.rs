//! Restores a point in time into an empty data directory, or into a running ensemble.
//!
//! [`to_directory`] unpacks a backup and starts a new epoch. [`Source::load`] rebuilds the tree in
//! memory, and [`into_ensemble`] compares it with the live tree and writes the differences.

mod apply;
pub(crate) mod directory;
mod live;
mod plan;
mod protection;
mod report;
mod scan;
mod selection;
mod source;

pub use directory::{DirectoryOptions, DirectoryRestoreResult, to_directory};
pub use live::{LiveOptions, into_ensemble};
pub use report::{Change, Event, SkipReason, Summary};
pub use selection::{BackupSource, RestorePoint, RestoreWarning};
pub use source::{Scope, Source, Target};
