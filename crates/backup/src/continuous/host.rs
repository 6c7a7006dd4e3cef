//! Defines what the rounds of the backup need from a server and from the storage.

use super::member::BackupMember;
use crate::checkpoint::{CheckpointDetails, StoredCheckpoint};
use crate::coverage::LogCoverage;
use crate::error::BackupError;
use crate::keys::EncryptionKeys;
use crate::lineage::TxnFingerprint;
use crate::names::{BackupObject, Timeline};
use crate::retention::FullListing;

/// A reading of both clocks, in milliseconds.
#[derive(Debug, Clone, Copy)]
pub struct ClockReading {
    pub mono_ms: i64,
    pub wall_ms: i64,
}

/// What an attempt to upload the log has found.
#[derive(Debug)]
pub enum LogUpload {
    /// This segment was stored. The size is that of its transactions.
    Stored(BackupObject, usize),
    /// The local log lacks the transactions up to this zxid.
    Missing(i64),
    /// The local log has no further transaction.
    End,
}

/// Describes the snapshot that a timeline needs.
#[derive(Debug, Clone, Copy)]
pub struct SnapshotRequest {
    /// Its lowest zxid.
    pub from: i64,
    /// The end of the archived log, which it must not pass.
    pub upto: i64,
    /// Whether the oldest such snapshot is best, as it is after a gap.
    pub wants_oldest: bool,
    /// The zxid and time of the newest archived one. Of two snapshots of one state, a restore takes the later.
    pub previous: Option<(i64, i64)>,
}

/// One member and its backup location.
#[expect(async_fn_in_trait, reason = "the rounds run on one thread")]
pub trait ArchiverHost {
    fn now(&self) -> ClockReading;

    /// Describes the member, unless it has no valid data to back up.
    fn member(&self) -> Result<Option<BackupMember>, BackupError>;

    /// Returns whether the member, if read next, has every write that was acknowledged before this call.
    async fn await_quorum(&self) -> bool;

    /// Looks up a transaction in the local log.
    fn fingerprint(&self, zxid: i64) -> Result<Option<TxnFingerprint>, BackupError>;

    /// Whether the local transaction `zxid` is the expected one, or `None` if it is not in the log.
    fn is_logged(&self, zxid: i64, expected: TxnFingerprint) -> Result<Option<bool>, BackupError>;

    /// Records that the log is archived up to `archived`, and that only the part after `needed` is read again.
    fn release_log(&self, archived: i64, needed: i64);

    fn keys(&self) -> &EncryptionKeys;

    /// The age at which objects expire, if there is one.
    fn retention_ms(&self) -> Option<i64>;

    fn new_timeline(&self) -> Timeline;

    /// Lists the timelines after a name, in order.
    async fn timelines(&self, after: Option<&Timeline>) -> Result<Vec<Timeline>, BackupError>;

    async fn read_checkpoint(
        &self,
        timeline: &Timeline,
    ) -> Result<(Option<StoredCheckpoint>, CheckpointDetails), BackupError>;

    /// Stores the checkpoint after the one that this host has last read or written.
    async fn write_checkpoint(
        &self,
        timeline: &Timeline,
        checkpoint: StoredCheckpoint,
        details: CheckpointDetails,
    ) -> Result<(), BackupError>;

    /// Lists the segments that begin between two zxids.
    async fn list_log(
        &self,
        timeline: &Timeline,
        after: i64,
        upto: i64,
    ) -> Result<LogCoverage, BackupError>;

    /// Lists the snapshots from a zxid onwards, oldest first.
    async fn list_snapshots(
        &self,
        timeline: &Timeline,
        from: i64,
    ) -> Result<Vec<BackupObject>, BackupError>;

    /// Uploads one segment of the local transactions in `(after, upto]`.
    async fn upload_log(
        &mut self,
        timeline: &Timeline,
        after: i64,
        upto: i64,
    ) -> Result<LogUpload, BackupError>;

    /// Starts or continues the upload of a snapshot, which can take many rounds. Returns it once it is stored.
    async fn upload_snapshot(
        &mut self,
        timeline: &Timeline,
        request: SnapshotRequest,
    ) -> Result<Option<BackupObject>, BackupError>;

    /// Forgets the snapshot in progress.
    fn cancel_snapshot(&mut self);

    /// Starts a retention pass in the background, unless one is running.
    fn start_retention(&mut self, timeline: &Timeline);

    /// Returns what a finished retention pass has seen, once.
    fn take_full_listing(&mut self) -> Option<FullListing>;
}
