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
//!
//! # Terms
//!
//! - The *location* is the directory or bucket of the backup. The *catalog* says what can be restored from it.
//! - A *timeline* is one continuous history there: snapshots, log segments and checkpoints. A restored or different
//!   ensemble starts a new one. Names begin with the start time, so older timelines sort first.
//! - A *checkpoint* records a timeline's last zxid, its time and its writer (together the `mark`). It is *complete* if the
//!   stored snapshots and log restore everything up to that time.
//! - A timeline is *open* until a writer *closes* it by naming its successor in the checkpoint. It is *continued* if that
//!   successor has the same history, as after a change of keys, or when two members have each begun one.
//! - A *segment* (`Piece`) has the transactions in `(zxid(), upto()]`. The writer merges short segments into a long one,
//!   which *supersedes* them. A *group* is a run of overlapping segments.
//! - For a snapshot, that range is its *fuzzy window*: replay starts after `zxid()`, and is consistent only from `upto()`.
//! - A *base* is a snapshot from which a restore starts; for retention, the oldest one that stays. A *span* is a snapshot
//!   and the gapless log after it. A *chain* is the snapshot and segments that restore one point.
//! - A *gap* is a range of zxids `(after, upto]` that is missing from the backup.
//! - A *predecessor* is the same ensemble's previous timeline, with the gap between its end and this timeline's first
//!   snapshot. That gap is *open* until the snapshot is stored.
//! - A *fingerprint* is a transaction's time and checksum, and a *position* is a zxid with its fingerprint, if that is
//!   known. The *epoch history* records the forks, the first transaction of each epoch, and the zxid before it. Both
//!   distinguish ensembles that use the same zxids.
//! - A *fork* is a restore or a recovery from quorum loss. It resumes at counter 0 of a much later epoch, and *abandons*
//!   the zxids after the point that it keeps, as a truncation does. A *renewal* is a jump of at least 65,536 epochs, which
//!   elections practically never make. A data directory's *lineage* is its epoch history, with the forks in its
//!   `zooid-lineage` file.
//! - A *clone* is an ensemble started from a copy of another's data. It reuses zxids for other transactions, without a
//!   fork.
//! - A *conflict* is a contradiction between objects, which shows that two ensembles have written the same timeline.

mod archive;
mod bucket_url;
mod catalog;
mod checkpoint;
mod checkpoint_objects;
mod checkpoint_requests;
mod checkpoint_store;
#[allow(missing_docs)]
pub mod continuous;
mod coverage;
mod earlier_formats;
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
