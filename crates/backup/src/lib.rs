//! Backups with point-in-time restore: an ensemble's snapshots and log segments at one storage
//! location.
//!
//! Snapshots and segments are immutable objects whose names describe their contents. Once decrypted
//! and decompressed, they are ordinary Apache ZooKeeper files. `docs/reference/formats.md` describes the
//! format for manual inspection.
//!
//! - [`Archive`]: a backup location; [`LogSegment`]: a log segment to upload; [`TimelineCheckpoint`]: a timeline's
//!   checkpoint
//! - [`Catalog`]: what can be restored, from one listing; [`RestoreChain`]: the objects needed for a
//!   restore point
//! - [`History`]: sequential access to one ensemble's snapshots and log
//! - [`lineage`]: whether a position is an ancestor of a data directory's state
//! - [`restored_from`]: whether a data directory was restored from a backup
//!
//! The default features `cloud` and `encryption` add object stores and age encryption.

mod archive;
mod bucket_url;
mod catalog;
mod checkpoint;
mod checkpoint_objects;
mod checkpoint_store;
#[allow(missing_docs)]
pub mod continuous;
mod coverage;
mod error;
mod history;
mod index;
mod key_history;
#[cfg(feature = "encryption")]
mod keys;
pub mod lineage;
#[cfg(feature = "cloud")]
mod listing;
mod local_log;
mod location;
mod log_segment;
mod mutations;
mod name_sorter;
mod names;
mod point_in_time;
mod point_index;
mod replay;
mod repository;
mod restore_marker;
mod retention;
#[cfg(feature = "cloud")]
mod store;
mod timeline_relations;
mod transfer;
mod unpack;
// The replacements are tested in every build.
#[cfg(any(test, not(feature = "cloud")))]
#[cfg_attr(feature = "cloud", expect(dead_code))]
mod without_cloud;
#[cfg(any(test, not(feature = "encryption")))]
#[cfg_attr(feature = "encryption", expect(dead_code, unreachable_pub))]
mod without_encryption;

#[cfg(not(feature = "cloud"))]
use without_cloud as store;
#[cfg(not(feature = "encryption"))]
use without_encryption as keys;

pub use archive::Archive;
pub use catalog::{
    Catalog, LastTransaction, RestorableRange, RestoreChain, Retention, TimelineCheckpoint,
    TimelineEntry,
};
pub use checkpoint::{CheckpointDetails, Contents};
pub use checkpoint::{StoredCheckpoint, TOOL_WRITER};
pub use coverage::{Gap, LogCoverage};
pub use error::BackupError;
pub use error::{is_read_failure, needs_other_key};
pub use history::Extent;
pub use history::{BackupLogItem, BackupLogReader, History};
pub use key_history::reread_keys;
pub use key_history::{KeyHistory, KeyRange, require_encryption};
pub use keys::EncryptionKeys;
pub use local_log::is_logged;
pub use local_log::{last_before as last_logged_before, payload_time};
pub use log_segment::LogSegment;
pub use names::EpochHistory;
pub use names::{BackupObject, BackupObjectKind, Timeline};
pub use point_in_time::{PointInTime, PointInTimeError};
pub use replay::UnpackSummary;
pub use restore_marker::{RENEWED_EPOCHS, RESTORED, restored_from};
pub use retention::FullListing;
pub use retention::PruneResult;
pub use timeline_relations::TimelineRelations;
pub use transfer::transferred_bytes;
