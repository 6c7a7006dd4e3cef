//! Uploads the log segments and checkpoints of the timeline that this server writes.

use super::disk_space;
use super::round::{Context, Round};
use super::segment_reader::{self, SegmentReadResult};
use super::snapshots::SnapshotArchiver;
use super::writer_lease::RELEASED;
use zooid_backup::internal::{CheckpointDetails, KeyHistory, read_checkpoint, write_checkpoint};
use zooid_backup::lineage::{HistoryPosition, TxnFingerprint};
use zooid_backup::{BackupError, StoredCheckpoint, Timeline, TimelineCheckpoint};
use zooid_node::feed;
use zooid_proto::zxid::counter;
use zooid_store::tail::LogPosition as LogCursor;

/// The size limit of a merged log segment.
const MAX_MERGED_BYTES: usize = 8 << 20;
/// The time span after which log segments are merged, which gives fewer than 200 per day.
const MERGE_INTERVAL_MS: i64 = 10 * 60_000;
/// The delay before the first retention pass.
const FIRST_RETENTION_DELAY_MS: i64 = 60_000;

/// The state of a timeline that this server writes.
pub(super) struct TimelineWriter {
    timeline: Timeline,
    /// The last archived zxid. Earlier transactions are archived, except for gaps.
    pub(super) position: i64,
    /// The zxid of the last checkpoint that this writer has stored.
    pub(super) checkpointed: Option<i64>,
    pub(super) keys: KeyHistory,
    /// The fingerprint of `position`, unless a gap or the start of the timeline ends there.
    fingerprint: Option<TxnFingerprint>,
    cursor: Option<LogCursor>,
    pub(super) snapshots: SnapshotArchiver,
    unmerged: UnmergedSegments,
    /// When the next retention pass is due, in monotonic milliseconds.
    pub(super) retention_due_ms: i64,
}

/// The most recent log segments, which will be merged into one.
#[derive(Default)]
struct UnmergedSegments {
    count: usize,
    bytes: usize,
    /// The zxid that precedes the first segment.
    after: i64,
    cursor: Option<LogCursor>,
    since_ms: i64,
}

impl TimelineWriter {
    pub(super) fn new(
        round: Round<'_>,
        timeline: Timeline,
        position: HistoryPosition,
        snapshots: SnapshotArchiver,
        keys: KeyHistory,
    ) -> TimelineWriter {
        round.context.metrics.writes(true);
        TimelineWriter {
            timeline,
            position: position.zxid,
            checkpointed: None,
            fingerprint: position.fingerprint,
            cursor: None,
            snapshots,
            keys,
            unmerged: UnmergedSegments::default(),
            retention_due_ms: round.now.mono_ms + FIRST_RETENTION_DELAY_MS,
        }
    }

    /// Brings the archive up to date. A server that may no longer write then releases the lease.
    pub(super) async fn advance(&mut self, round: Round<'_>) -> Result<(), BackupError> {
        let Context {
            server,
            config,
            metrics,
            ..
        } = round.context;
        disk_space::check(&config.place, server)?;
        let is_current = server.member().is_none() || round.may_write && round.context.sync().await;
        let complete_ms = is_current.then_some(round.now.wall_ms);
        self.upload_log(round).await?;
        let checkpointed = self.write_checkpoint(round.context, complete_ms).await;
        if !round.may_write {
            return checkpointed.and(self.release(round.context).await);
        }
        // A restore needs snapshots but no checkpoint, so they are stored even if that write failed.
        if let Some(stored) = self
            .snapshots
            .advance(round, &self.timeline, self.position)
            .await?
        {
            metrics.stored(stored.bytes, round.now.wall_ms);
            self.keys.add_snapshot(&stored);
            if metrics.view().restorable_ms.is_none() {
                self.write_checkpoint(round.context, complete_ms).await?;
            }
            tracing::info!(
                zxid = format_args!("{:#x}", stored.zxid()),
                bytes = stored.bytes,
                "archived a snapshot"
            );
        }
        checkpointed
    }

    async fn release(&self, context: &Context) -> Result<(), BackupError> {
        let (checkpoint, details) = read_checkpoint(&context.archive, &self.timeline).await?;
        let Some(mut own) = checkpoint.filter(|it| it.writer_id == Some(context.writer_id)) else {
            return Ok(());
        };
        own.writer_id = Some(RELEASED);
        // The successor recognises the last transactions by their epoch.
        let history = context.server.epoch_history();
        write_checkpoint(
            &context.archive,
            &self.timeline,
            own,
            CheckpointDetails { history, ..details },
        )
        .await
    }

    /// Archives the committed transactions.
    async fn upload_log(&mut self, to: Round<'_>) -> Result<(), BackupError> {
        let Context { server, hold, .. } = to.context;
        let committed = feed::committed(&server.shared).unwrap_or(0);
        while self.position < committed {
            let before = self.cursor.clone();
            match segment_reader::next(server, self.position, committed, &mut self.cursor)? {
                SegmentReadResult::Gap(upto) => self.skip_gap(upto, committed),
                SegmentReadResult::Segment(segment) if segment.is_empty() => break,
                SegmentReadResult::Segment(segment) => {
                    if self.unmerged.bytes + segment.bytes() > MAX_MERGED_BYTES {
                        self.merge(to).await?;
                    }
                    let (after, bytes) = (segment.after(), segment.bytes());
                    let last = (segment.last(), segment.last_fingerprint());
                    to.put(&self.timeline, segment).await?;
                    (self.position, self.fingerprint) = last;
                    self.unmerged.add(after, bytes, before, to.now.mono_ms);
                }
            }
        }
        if self.unmerged.count > 0 && to.now.mono_ms - self.unmerged.since_ms >= MERGE_INTERVAL_MS {
            self.merge(to).await?;
        }
        let needed = match self.unmerged.count {
            0 => self.position,
            _ => self.unmerged.after,
        };
        hold.stored(self.position, needed);
        require_caught_up(self.position, committed)
    }

    /// Skips transactions that are missing from the local log.
    fn skip_gap(&mut self, upto: i64, committed: i64) {
        if self.snapshots.are_complete() || upto < committed {
            tracing::warn!(
                after = format_args!("0x{:x}", self.position),
                upto = format_args!("0x{upto:x}"),
                "transactions are missing from the local log: the backup has a gap unless another member has them"
            );
        }
        (self.position, self.fingerprint) = (upto, None);
        self.snapshots.gap(upto);
        self.unmerged = UnmergedSegments::default();
    }

    /// Archives the recent small segments again as one. A later retention pass removes the
    /// originals.
    async fn merge(&mut self, to: Round<'_>) -> Result<(), BackupError> {
        let server = &to.context.server;
        let mut unmerged = std::mem::take(&mut self.unmerged);
        if unmerged.count < 2 {
            return Ok(());
        }
        let next =
            segment_reader::next(server, unmerged.after, self.position, &mut unmerged.cursor)?;
        if let SegmentReadResult::Segment(segment) = next
            && !segment.is_empty()
        {
            to.put(&self.timeline, segment).await?;
        }
        Ok(())
    }

    /// Writes the checkpoint, which also renews the writer lease, if the log is known to be complete up to a Unix time.
    async fn write_checkpoint(
        &mut self,
        context: &Context,
        complete_ms: Option<i64>,
    ) -> Result<(), BackupError> {
        let Some(time_ms) = complete_ms else {
            return Ok(());
        };
        let restorable_ms = match self.snapshots.are_complete() {
            true => time_ms,
            false => context.metrics.view().restorable_ms.unwrap_or(0),
        };
        let mark = TimelineCheckpoint {
            zxid: self.position,
            time_ms,
            restorable_ms,
            member: context.name.clone(),
        };
        let mut checkpoint = StoredCheckpoint::new(mark, self.fingerprint);
        checkpoint.writer_id = Some(context.writer_id);
        let details = CheckpointDetails {
            history: context.server.epoch_history(),
            keys: self.keys.clone(),
        };
        write_checkpoint(&context.archive, &self.timeline, checkpoint, details).await?;
        self.checkpointed = Some(self.position);
        context.metrics.restorable(restorable_ms);
        Ok(())
    }
}

impl UnmergedSegments {
    fn add(&mut self, after: i64, bytes: usize, cursor: Option<LogCursor>, now_ms: i64) {
        if self.count == 0 {
            (self.after, self.cursor, self.since_ms) = (after, cursor, now_ms);
        }
        self.count += 1;
        self.bytes += bytes;
    }
}

/// Fails if the local log lags the commit point, as when this server's disk hangs while the quorum
/// continues. The backup must not be reported as current then. The first zxid of an epoch has no
/// transaction.
fn require_caught_up(position: i64, committed: i64) -> Result<(), BackupError> {
    if position >= committed || counter(committed) == 0 {
        return Ok(());
    }
    Err(BackupError::Usage(format!(
        "the local log ends before the committed zxid 0x{committed:x}: the disk is too slow"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_hangs_is_not_up_to_date() {
        let first = 7 << 32;
        assert!(require_caught_up(first + 2, first + 2).is_ok());
        assert!(require_caught_up(first - 1, first).is_ok());
        assert!(require_caught_up(first + 1, first + 2).is_err());
    }
}
