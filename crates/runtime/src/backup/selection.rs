//! Finds the timeline of a backup that belongs to this ensemble.

use crate::state::Server;
use zooid_backup::lineage::{Lineage, TxnFingerprint};
use zooid_backup::{
    BackupError, Catalog, Timeline, TimelineEntry, last_logged_before, restored_from,
};
use zooid_proto::zxid::epoch;
use zooid_store::{DataDirs, OsFileSystem, StoreError};

/// A timeline whose checkpoint is younger than this has an active writer.
const ACTIVE_WRITER_WINDOW_MS: i64 = 60_000;

/// The minimum time for which a member that was synchronised by SNAP leaves the backup to members
/// with a complete log.
const SNAP_DEFERRAL_MS: i64 = 60_000;

/// A timeline that a clone writes, although the local log may contain its last transaction.
pub(super) struct ExcludedTimeline {
    pub(super) timeline: Timeline,
    /// The exclusion ends once the timeline reaches this zxid. If that transaction is also in the
    /// local log, the writer was a lagging member and not a clone.
    pub(super) until_zxid: i64,
}

/// Compares the timelines of a backup with the local history.
pub(super) struct TimelineSelector<'a> {
    dirs: &'a DataDirs,
    lineage: Lineage,
    committed: i64,
    restored_from: Option<Timeline>,
    excluded: &'a [ExcludedTimeline],
}

impl<'a> TimelineSelector<'a> {
    pub(super) fn new(
        server: &'a Server,
        committed: i64,
        excluded: &'a [ExcludedTimeline],
    ) -> Result<TimelineSelector<'a>, BackupError> {
        Ok(TimelineSelector {
            lineage: server.lineage()?,
            dirs: &server.dirs,
            committed,
            restored_from: restored_from(server.dirs.data_dir()),
            excluded,
        })
    }

    /// Returns this ensemble's most advanced timeline.
    pub(super) fn local_timeline<'c>(
        &self,
        catalog: &'c Catalog,
    ) -> Result<Option<&'c TimelineEntry>, StoreError> {
        let mut lines: Vec<&TimelineEntry> = catalog.timelines.iter().collect();
        lines.sort_by_key(|line| last_zxid(line));
        for line in lines.into_iter().rev() {
            if !line.is_continued() && self.is_local(line)? {
                return Ok(Some(line));
            }
        }
        Ok(None)
    }

    /// Returns a timeline of this ensemble that started before `own` and has an active writer.
    pub(super) fn older<'c>(
        &self,
        catalog: &'c Catalog,
        own: &TimelineEntry,
        now_ms: i64,
    ) -> Result<Option<&'c TimelineEntry>, StoreError> {
        // An idle clone keeps renewing a timeline that ends before `own` starts.
        let start = own.pieces.first().map(|segment| segment.upto());
        for line in &catalog.timelines {
            let overlaps = line.timeline < own.timeline && last_zxid(line) >= start;
            if overlaps && is_active(line, now_ms) && self.is_local(line)? {
                return Ok(Some(line));
            }
        }
        Ok(None)
    }

    /// Returns how long to wait for another member to continue a timeline that may belong to this
    /// ensemble, before starting a new one.
    pub(super) fn deferral_ms(
        &self,
        catalog: &Catalog,
        catch_up_ms: i64,
        now_ms: i64,
    ) -> Result<i64, StoreError> {
        let local = LocalRange {
            first: self.dirs.logs(&OsFileSystem)?.first().map(|log| log.zxid),
            logged: last_logged_before(self.dirs, self.committed + 1)?.unwrap_or(self.committed),
        };
        let lines = catalog
            .timelines
            .iter()
            .filter(|line| self.is_candidate(line));
        let mut deferral_ms = 0;
        for line in lines {
            // The log may have reached the timeline's last transaction since `local_timeline` read it.
            if !line.is_continued()
                && (self.is_local(line)? || self.is_catching_up(line, local.logged)?)
            {
                return Ok(i64::MAX);
            }
            deferral_ms = deferral_ms.max(match local.compare(line, now_ms) {
                TimelineRelation::Diverged => 0,
                TimelineRelation::Ahead => catch_up_ms,
                TimelineRelation::Skipped => catch_up_ms.max(SNAP_DEFERRAL_MS),
                TimelineRelation::SkippedAndActive => i64::MAX,
            });
        }
        Ok(deferral_ms)
    }

    /// Whether the current leader wrote the timeline's last transaction, which has yet to reach the
    /// local log. An epoch has one leader, so any shared transaction of that epoch proves it.
    fn is_catching_up(&self, line: &TimelineEntry, logged: i64) -> Result<bool, StoreError> {
        let is_current = |zxid| epoch(zxid) == epoch(self.committed);
        if !last_zxid(line).is_some_and(|last| last > logged && is_current(last)) {
            return Ok(false);
        }
        let mut segments = line.pieces.iter();
        let Some(segment) = segments.rfind(|it| it.upto() <= logged && is_current(it.upto()))
        else {
            return Ok(false);
        };
        let local = TxnFingerprint::find(self.dirs, segment.upto())?;
        Ok(local.is_some_and(|local| local.time_ms == segment.time_ms()))
    }

    /// Whether the local log contains the timeline's last transaction.
    fn is_local(&self, line: &TimelineEntry) -> Result<bool, StoreError> {
        let Some(last) = line.last_position() else {
            return Ok(false);
        };
        Ok(self.is_candidate(line)
            && last.zxid <= self.committed
            && TxnFingerprint::find(self.dirs, last.zxid)? == last.fingerprint)
    }

    /// Restored or recovered data never continues its source timeline, whose ensemble may still be
    /// running.
    fn is_candidate(&self, line: &TimelineEntry) -> bool {
        let last = last_zxid(line);
        let excludes =
            |one: &ExcludedTimeline| one.timeline == line.timeline && last < Some(one.until_zxid);
        self.restored_from.as_ref() != Some(&line.timeline)
            && !last.is_some_and(|last| {
                self.lineage.is_abandoned(last)
                    || self.lineage.has_forked_since(last, self.committed)
            })
            && !self.excluded.iter().any(excludes)
            && line.conflicts().is_empty()
    }
}

fn last_zxid(line: &TimelineEntry) -> Option<i64> {
    line.newest().map(|newest| newest.zxid)
}

fn is_active(line: &TimelineEntry, now_ms: i64) -> bool {
    let mark = line.mark.as_ref();
    mark.is_some_and(|mark| now_ms - mark.time_ms < ACTIVE_WRITER_WINDOW_MS)
}

/// The range of history that a server has.
struct LocalRange {
    /// The first transaction in its log.
    first: Option<i64>,
    /// The last committed transaction in its log, which trails the commit point on a slow disk.
    logged: i64,
}

/// Whether a timeline can belong to this ensemble although the local log lacks its last
/// transaction.
#[derive(Debug, PartialEq, Eq)]
enum TimelineRelation {
    /// No: the log covers that zxid and would contain the transaction.
    Diverged,
    /// Possibly: this server may be lagging.
    Ahead,
    /// Possibly: a snapshot from the leader skipped the transaction, and other members may have it.
    Skipped,
    /// As `Skipped`, but nothing has been committed since and another member is writing the
    /// timeline.
    SkippedAndActive,
}

impl LocalRange {
    fn compare(&self, line: &TimelineEntry, now_ms: i64) -> TimelineRelation {
        let Some(last) = last_zxid(line) else {
            return TimelineRelation::Diverged;
        };
        match self.first {
            _ if last > self.logged => TimelineRelation::Ahead,
            Some(first) if first <= last => TimelineRelation::Diverged,
            None if is_active(line, now_ms) => TimelineRelation::SkippedAndActive,
            _ => TimelineRelation::Skipped,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_backup::{Archive, EncryptionKeys, LogSegment, TimelineCheckpoint};
    use zooid_store::log::TXN_HEADER_BYTES;

    fn piece(last: i64) -> LogSegment {
        let mut piece = LogSegment::new(0);
        for zxid in 1..=last {
            let mut payload = vec![0; TXN_HEADER_BYTES + 9];
            payload[12..20].copy_from_slice(&i64::to_be_bytes(zxid));
            piece.push(&payload).unwrap();
        }
        piece
    }

    #[tokio::test]
    async fn a_member_that_got_a_snapshot_leaves_the_timeline_to_others() {
        let dir = tempfile::tempdir().unwrap();
        let place = dir.path().to_string_lossy();
        let archive = Archive::open(&place, EncryptionKeys::default()).unwrap();
        let timeline = Timeline::begin(1);
        archive.put_segment(&timeline, piece(9)).await.unwrap();
        let mark = TimelineCheckpoint {
            zxid: 9,
            time_ms: 1000,
            restorable_ms: 1000,
            member: "1".to_owned(),
        };
        archive.write_checkpoint(&timeline, &mark).await.unwrap();
        let catalog = archive.catalog().await.unwrap();
        let compare = |first, logged, now_ms| {
            let own = LocalRange { first, logged };
            own.compare(&catalog.timelines[0], now_ms)
        };
        assert_eq!(compare(Some(1), 20, 1000), TimelineRelation::Diverged);
        assert_eq!(compare(Some(1), 8, 1000), TimelineRelation::Ahead);
        // The leader sent a snapshot, and more transactions followed.
        assert_eq!(compare(Some(15), 20, 1000), TimelineRelation::Skipped);
        assert_eq!(compare(None, 9, 1000), TimelineRelation::SkippedAndActive);
        assert_eq!(
            compare(None, 9, 1000 + ACTIVE_WRITER_WINDOW_MS),
            TimelineRelation::Skipped
        );
    }

    #[tokio::test]
    async fn a_member_whose_log_trails_the_backup_starts_no_second_timeline() {
        let dir = tempfile::tempdir().unwrap();
        let dirs = DataDirs::new(dir.path(), None);
        let place = dir.path().join("backup").display().to_string();
        let archive = Archive::open(&place, EncryptionKeys::default()).unwrap();
        let timeline = Timeline::begin(1);
        let logged = archive.put_segment(&timeline, piece(5)).await.unwrap();
        archive.put_segment(&timeline, piece(9)).await.unwrap();
        let catalog = archive.catalog().await.unwrap();
        std::fs::create_dir(dirs.log_dir()).unwrap();
        let mut log = std::fs::File::create(dirs.log_dir().join("log.1")).unwrap();
        std::io::copy(&mut archive.read(&logged).unwrap(), &mut log).unwrap();
        let deferral_ms = |committed| {
            let selector = TimelineSelector {
                dirs: &dirs,
                lineage: Lineage::read(&dirs).unwrap(),
                committed,
                restored_from: None,
                excluded: &[],
            };
            selector.deferral_ms(&catalog, 15_000, 0).unwrap()
        };
        assert_eq!([5, 9].map(deferral_ms), [i64::MAX; 2]);
        // Under a later leader, those transactions may never arrive.
        assert_eq!(deferral_ms(1 << 32), 15_000);
    }
}
