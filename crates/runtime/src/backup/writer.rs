//! Uploads the log segments and checkpoints of the timeline that this server writes.

use super::log_retention::LogRetentionHold;
use super::metrics::BackupMetrics;
use super::segment_reader::{self, SegmentReadResult};
use super::snapshots::SnapshotArchiver;
use super::writer_lease::WriterLease;
use crate::state::Server;
use zooid_backup::lineage::{HistoryPosition, TxnFingerprint};
use zooid_backup::{
    Archive, BackupError, LogSegment, StoredCheckpoint, Timeline, TimelineCheckpoint,
};
use zooid_node::ClockReading;
use zooid_proto::timeline::Timeline as EpochHistory;
use zooid_proto::zxid::counter;
use zooid_store::tail::LogPosition as LogCursor;

/// The size limit of a merged log segment.
const MAX_MERGED_BYTES: usize = 8 << 20;
/// The time span after which log segments are merged, which gives fewer than 200 per day.
const MERGE_INTERVAL_MS: i64 = 10 * 60_000;

/// The state of a timeline that this server writes.
pub(super) struct TimelineWriter {
    pub(super) timeline: Timeline,
    /// The last archived zxid. Earlier transactions are archived, except for gaps.
    pub(super) position: i64,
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

/// The destination of a round's uploads.
pub(super) struct Destination<'a> {
    pub(super) archive: &'a Archive,
    pub(super) metrics: &'a BackupMetrics,
    /// The start of the round, which precedes the read of the commit point.
    pub(super) now: ClockReading,
}

impl Destination<'_> {
    async fn put(&self, timeline: &Timeline, segment: LogSegment) -> Result<(), BackupError> {
        let stored = self.archive.put_segment(timeline, segment).await?;
        self.metrics.stored(stored.bytes, self.now.wall_ms);
        Ok(())
    }
}

impl TimelineWriter {
    pub(super) fn new(
        timeline: Timeline,
        position: HistoryPosition,
        snapshots: SnapshotArchiver,
        retention_due_ms: i64,
    ) -> TimelineWriter {
        TimelineWriter {
            timeline,
            position: position.zxid,
            fingerprint: position.fingerprint,
            cursor: None,
            snapshots,
            unmerged: UnmergedSegments::default(),
            retention_due_ms,
        }
    }

    /// Archives the transactions up to `committed`.
    pub(super) async fn upload_log(
        &mut self,
        server: &Server,
        hold: &LogRetentionHold,
        to: &Destination<'_>,
        committed: i64,
    ) -> Result<(), BackupError> {
        while self.position < committed {
            let before = self.cursor.clone();
            match segment_reader::next(server, self.position, committed, &mut self.cursor)? {
                SegmentReadResult::Gap(upto) => self.skip_gap(upto, committed),
                SegmentReadResult::Segment(segment) if segment.is_empty() => break,
                SegmentReadResult::Segment(segment) => {
                    if self.unmerged.bytes + segment.bytes() > MAX_MERGED_BYTES {
                        self.merge(server, to).await?;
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
            self.merge(server, to).await?;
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
                "transactions are missing from the local log: the backup has a gap until the next snapshot"
            );
        }
        (self.position, self.fingerprint) = (upto, None);
        self.snapshots.gap(upto);
        self.unmerged = UnmergedSegments::default();
    }

    /// Archives the recent small segments again as one. A later retention pass removes the
    /// originals.
    async fn merge(&mut self, server: &Server, to: &Destination<'_>) -> Result<(), BackupError> {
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

    /// Writes the checkpoint, which also renews the writer lease.
    pub(super) async fn write_checkpoint(
        &self,
        to: &Destination<'_>,
        member: &str,
        lease: &mut WriterLease,
        history: EpochHistory,
    ) -> Result<(), BackupError> {
        let time_ms = to.now.wall_ms;
        if self.snapshots.are_complete() {
            to.metrics.restorable(time_ms);
        }
        let mark = TimelineCheckpoint {
            zxid: self.position,
            time_ms,
            restorable_ms: to.metrics.view().restorable_ms.unwrap_or(0),
            member: member.to_owned(),
        };
        let checkpoint = lease.sign(StoredCheckpoint::new(mark, self.fingerprint));
        to.archive
            .put_checkpoint_with(&self.timeline, checkpoint, history)
            .await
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
