//! Connects the rounds of the backup to this server and its backup location.
//!
//! - `disk_space::check` precedes each write. It fails if the backup is on the data disk, and that disk is short of space.

use super::log_retention::LogRetentionHold;
use super::segment_reader::{self, SegmentReadResult};
use super::snapshots::SnapshotUpload;
use super::{disk_space, member};
use crate::Server;
use crate::state::backup_metrics::BackupMetrics;

use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::oneshot::{self, Receiver};
use zooid_backup::continuous::{
    ArchiverHost, BackupMember, ClockReading, LogUpload, SnapshotRequest,
};
use zooid_backup::lineage::TxnFingerprint;
use zooid_backup::{
    Archive, BackupError, BackupObject, CheckpointDetails, EncryptionKeys, FullListing,
    LogCoverage, PruneResult, Retention, StoredCheckpoint, Timeline,
};
use zooid_config::BackupConfig;
use zooid_store::tail::LogPosition;

/// How long a round waits for the leader or the quorum, before it archives what it has without a checkpoint.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);

const DAY_MS: i64 = 86_400_000;

pub(super) struct ServerHost {
    pub(super) server: Arc<Server>,
    pub(super) config: BackupConfig,
    pub(super) archive: Archive,
    pub(super) hold: Arc<LogRetentionHold>,
    pub(super) metrics: Arc<BackupMetrics>,
    /// A snapshot repeatedly locks the tree, and a low-priority thread would hold the lock longer.
    pub(super) server_runtime: Handle,
    pub(super) transfers: Transfers,
}

/// The work that continues from one round to the next.
#[derive(Default)]
pub(super) struct Transfers {
    /// Where the last read of the log has ended, and at which zxid.
    cursor: Option<(i64, LogPosition)>,
    snapshot: SnapshotUpload,
    retention: Option<Receiver<FullListing>>,
}

impl ArchiverHost for ServerHost {
    fn now(&self) -> ClockReading {
        let now = self.server.clock.now();
        ClockReading {
            mono_ms: now.mono_ms,
            wall_ms: now.wall_ms,
        }
    }

    fn member(&self) -> Result<Option<BackupMember>, BackupError> {
        member::describe(&self.server)
    }

    /// Returns whether this member now has every write that was acknowledged before the call, which a checkpoint claims.
    ///
    /// It sends a `sync` through the leader. Recent traffic from the leader would not prove that: after a pause of the process, a
    /// member reads messages that are as old as the pause.
    async fn await_quorum(&self) -> bool {
        // A standalone server is its own quorum.
        let Some(member) = self.server.member() else {
            return true;
        };
        // It has no leader, or is stopping.
        if !self.server.shared.is_running() {
            return false;
        }
        let synced = tokio::time::timeout(SYNC_TIMEOUT, member.sync()).await;
        synced.unwrap_or_else(|_| {
            tracing::warn!(timeout = ?SYNC_TIMEOUT, "the backup is waiting for a quorum to answer");
            false
        })
    }

    fn fingerprint(&self, zxid: i64) -> Result<Option<TxnFingerprint>, BackupError> {
        Ok(TxnFingerprint::find(&self.server.dirs, zxid)?)
    }

    fn is_logged(&self, zxid: i64, expected: TxnFingerprint) -> Result<Option<bool>, BackupError> {
        Ok(zooid_backup::is_logged(&self.server.dirs, zxid, expected)?)
    }

    fn release_log(&self, archived: i64, needed: i64) {
        self.hold.on_archived(archived, needed);
    }

    fn keys(&self) -> &EncryptionKeys {
        self.archive.keys()
    }

    fn retention_ms(&self) -> Option<i64> {
        self.config.retain_days.map(|days| i64::from(days) * DAY_MS)
    }

    fn new_timeline(&self) -> Timeline {
        Timeline::begin(self.now().wall_ms)
    }

    async fn timelines(&self, after: Option<&Timeline>) -> Result<Vec<Timeline>, BackupError> {
        self.archive.list_timelines(after).await
    }

    async fn read_checkpoint(
        &self,
        timeline: &Timeline,
    ) -> Result<(Option<StoredCheckpoint>, CheckpointDetails), BackupError> {
        self.archive.read_details(timeline).await
    }

    async fn write_checkpoint(
        &self,
        timeline: &Timeline,
        checkpoint: StoredCheckpoint,
        details: CheckpointDetails,
    ) -> Result<(), BackupError> {
        disk_space::check(&self.config.location, &self.server)?;
        self.archive
            .append_checkpoint(timeline, checkpoint, details)
            .await
    }

    async fn list_log(
        &self,
        timeline: &Timeline,
        after: i64,
        upto: i64,
    ) -> Result<LogCoverage, BackupError> {
        self.archive.list_log(timeline, after, upto).await
    }

    async fn list_snapshots(
        &self,
        timeline: &Timeline,
        from: i64,
    ) -> Result<Vec<BackupObject>, BackupError> {
        self.archive.list_snapshots(timeline, from).await
    }

    /// Uploads one segment of the transactions in `(after, upto]`, or reports that the local log lacks the next ones.
    async fn upload_log(
        &mut self,
        timeline: &Timeline,
        after: i64,
        upto: i64,
    ) -> Result<LogUpload, BackupError> {
        disk_space::check(&self.config.location, &self.server)?;
        // The cursor saves a search in the log files, if this read continues the previous one.
        let mut cursor = match self.transfers.cursor.take() {
            Some((zxid, position)) if zxid == after => Some(position),
            _ => None,
        };
        let segment = match segment_reader::next(&self.server, after, upto, &mut cursor)? {
            SegmentReadResult::Gap(gap_end) => return Ok(LogUpload::Missing(gap_end)),
            SegmentReadResult::Segment(segment) => segment,
        };
        self.transfers.cursor = cursor.map(|position| (segment.last(), position));
        // The local log has nothing more up to `upto`, or its disk did not catch up in time.
        if segment.is_empty() {
            return Ok(LogUpload::End);
        }
        let bytes = segment.bytes();
        let stored = self.archive.put_segment(timeline, segment).await?;
        self.metrics.stored(stored.bytes, self.now().wall_ms);
        Ok(LogUpload::Stored(stored, bytes))
    }

    /// Starts or continues the upload of a snapshot, which can take many rounds. Returns `None` until it is stored.
    async fn upload_snapshot(
        &mut self,
        timeline: &Timeline,
        request: SnapshotRequest,
    ) -> Result<Option<BackupObject>, BackupError> {
        disk_space::check(&self.config.location, &self.server)?;
        let upload = &mut self.transfers.snapshot;
        let stored = upload
            .advance(
                &self.server,
                &self.server_runtime,
                &self.archive,
                timeline,
                request,
            )
            .await?;
        Ok(stored.inspect(|it| self.metrics.stored(it.bytes, self.now().wall_ms)))
    }

    /// Stops following the snapshot. A task that is already taking or storing it runs to its end.
    fn cancel_snapshot(&mut self) {
        self.transfers.snapshot = SnapshotUpload::default();
    }

    /// Starts a retention pass in the background, unless one is running. A listing of the previous pass that `take_full_listing`
    /// has not taken is dropped, because the new pass makes a newer one.
    fn start_retention(&mut self, timeline: &Timeline) {
        // The channel is empty only while the pass runs: a finished one has sent its listing or dropped the sender.
        let previous = self.transfers.retention.as_mut().map(Receiver::try_recv);
        let is_running = matches!(previous, Some(Err(TryRecvError::Empty)));
        if is_running {
            return;
        }
        let keep = Retention {
            age_ms: self.retention_ms(),
            snapshots: self.config.retain_snapshots.map(|count| count as usize),
        };
        let job = self
            .archive
            .retention_job(timeline.clone(), keep, self.now().wall_ms);
        let metrics = self.metrics.clone();
        let (finished, receiver) = oneshot::channel();
        self.transfers.retention = Some(receiver);
        tokio::task::spawn_blocking(move || match job() {
            // The listing has succeeded. `pruned` is the separate result of the deletions.
            Ok((listing, pruned)) => {
                report_retention(pruned, &metrics);
                // The receiver is gone if the backup has stopped.
                let _ = finished.send(listing);
            }
            Err(error) => report_retention(Err(error), &metrics),
        });
    }

    fn take_full_listing(&mut self) -> Option<FullListing> {
        // There is none if no pass was started, or if it still runs, has failed or was already taken.
        self.transfers.retention.as_mut()?.try_recv().ok()
    }
}

/// Logs the result of a retention pass. Its error, or each damaged object, counts as a failure.
fn report_retention(pruned: Result<PruneResult, BackupError>, metrics: &BackupMetrics) {
    let (removed, errors) = match pruned {
        Ok(pruned) => (pruned.removed, pruned.damaged),
        Err(error) => (0, vec![error]),
    };
    if removed > 0 {
        tracing::info!(removed, "removed expired backup objects");
    }
    for error in errors {
        metrics.failed();
        tracing::error!(%error, "backup retention is incomplete; run `zooid backup verify`");
    }
}
