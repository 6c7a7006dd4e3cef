//! Decides whether a timeline of a backup belongs to this ensemble.

use crate::state::Server;
use zooid_backup::lineage::{Ancestry, HistoryPosition, Lineage};
use zooid_backup::{
    BackupError, Catalog, Timeline, TimelineEntry, last_logged_before, restored_from,
};
use zooid_proto::internal::shares_epoch;
use zooid_proto::timeline::Timeline as EpochHistory;
use zooid_proto::zxid::{counter, epoch, make};
use zooid_store::{DataDirs, OsFileSystem};

/// A timeline whose checkpoint is younger than this has an active writer.
const ACTIVE_WRITER_WINDOW_MS: i64 = 60_000;

/// A timeline that a clone writes, although the local log may contain its last transaction.
pub(super) struct ExcludedTimeline {
    pub(super) timeline: Timeline,
    /// The exclusion ends once the timeline reaches this zxid. If that transaction is also in the
    /// local log, the writer was a lagging member and not a clone.
    pub(super) until_zxid: i64,
}

/// This server's history, for comparison with the timelines of a backup.
pub(super) struct LocalHistory {
    dirs: DataDirs,
    lineage: Lineage,
    epochs: EpochHistory,
    is_member: bool,
    /// The first zxid of the current epoch. Until the next transaction, only the leader reports it as committed.
    epoch_start: i64,
    pub(super) committed: i64,
    /// The first transaction in the log.
    pub(super) first_logged: Option<i64>,
}

impl LocalHistory {
    pub(super) fn read(server: &Server) -> Result<LocalHistory, BackupError> {
        Ok(LocalHistory {
            committed: zooid_node::feed::committed(&server.shared).unwrap_or(0),
            first_logged: server.dirs.logs(&OsFileSystem)?.first().map(|log| log.zxid),
            dirs: server.dirs.clone(),
            lineage: server.lineage()?,
            epochs: server.epoch_history(),
            is_member: server.member().is_some(),
            epoch_start: server
                .member_state()
                .map_or(0, |it| make(it.status.current_epoch, 0)),
        })
    }

    pub(super) fn has_reached(&self, zxid: i64) -> bool {
        zxid <= self.committed.max(self.epoch_start)
    }

    /// Whether the log has the transactions after `zxid`.
    pub(super) fn has_log_after(&self, zxid: i64) -> bool {
        zxid >= self.committed || self.first_logged.is_some_and(|first| first <= zxid + 1)
    }

    /// Compares a position of the history `theirs` with the log or, where that was purged or replaced by a snapshot,
    /// with the recorded epochs.
    pub(super) fn check(
        &self,
        position: &HistoryPosition,
        theirs: &EpochHistory,
    ) -> Result<Ancestry, BackupError> {
        if self.is_member && position.zxid == self.epoch_start {
            return Ok(Ancestry::Ancestor);
        }
        let ancestry = self.lineage.check(position, self.committed)?;
        if ancestry != Ancestry::Unknown || !shares_epoch(&self.epochs, theirs, position.zxid) {
            return Ok(ancestry);
        }
        let is_proven = match self.is_member {
            // An idle clone has a later epoch, but has not recorded yet where the shared one ended.
            true => {
                counter(self.committed) > 0
                    || last_logged_before(&self.dirs, self.committed)? >= Some(position.zxid)
            }
            // Clones of a standalone server share its epoch, so only a gap may join their logs.
            false => !self.has_log_after(position.zxid),
        };
        Ok(if is_proven {
            Ancestry::Ancestor
        } else {
            ancestry
        })
    }

    /// Compares the end of a timeline with this history. `Ancestor` includes a timeline that this member has yet to reach.
    pub(super) fn check_timeline(
        &self,
        line: &TimelineEntry,
        theirs: &EpochHistory,
        excluded: &[ExcludedTimeline],
    ) -> Result<Ancestry, BackupError> {
        let end = end_of(line);
        // Restored or recovered data never continues its source timeline, whose ensemble may still be running.
        if line.is_continued()
            || restored_from(self.dirs.data_dir()).as_ref() == Some(&line.timeline)
            || self.lineage.has_forked_since(end.zxid, self.committed)
            || (excluded.iter()).any(|it| it.timeline == line.timeline && end.zxid < it.until_zxid)
            || !line.conflicts().is_empty()
        {
            return Ok(Ancestry::Diverged);
        }
        let Some(last) = line.last_position() else {
            return Ok(Ancestry::Unknown);
        };
        // An epoch has one leader, so the rest of the current one will arrive.
        let is_current = self.is_member
            && epoch(last.zxid) == epoch(self.committed)
            && shares_epoch(&self.epochs, theirs, last.zxid);
        Ok(match self.check(&last, theirs)? {
            Ancestry::Ahead if is_current => Ancestry::Ancestor,
            Ancestry::Ahead | Ancestry::Unknown if self.epochs.conflicts_with(theirs) => {
                Ancestry::Diverged
            }
            ancestry => ancestry,
        })
    }
}

pub(super) fn entry<'c>(catalog: &'c Catalog, timeline: &Timeline) -> Option<&'c TimelineEntry> {
    catalog.timelines.iter().find(|it| it.timeline == *timeline)
}

/// Returns the position after which a timeline continues.
pub(super) fn end_of(line: &TimelineEntry) -> HistoryPosition {
    let restorable = line.spans.last().map_or(0, |span| span.upto);
    let last = line.last_position().filter(|last| last.zxid >= restorable);
    last.unwrap_or(restorable.into())
}

pub(super) fn is_active(line: &TimelineEntry, now_ms: i64) -> bool {
    let mark = line.mark.as_ref();
    mark.is_some_and(|mark| now_ms - mark.time_ms < ACTIVE_WRITER_WINDOW_MS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_backup::{Archive, EncryptionKeys, LogSegment};
    use zooid_store::log::TXN_HEADER_BYTES;

    #[tokio::test]
    async fn a_member_without_the_log_recognises_its_timeline_by_the_epochs() {
        let dir = tempfile::tempdir().unwrap();
        let archive =
            Archive::open(&dir.path().to_string_lossy(), EncryptionKeys::default()).unwrap();
        let (mut segment, mut payload) =
            (LogSegment::new(make(1, 8)), vec![0; TXN_HEADER_BYTES + 9]);
        payload[12..20].copy_from_slice(&make(1, 9).to_be_bytes());
        segment.push(&payload).unwrap();
        archive
            .put_segment(&Timeline::begin(1), segment)
            .await
            .unwrap();
        let line = archive.catalog().await.unwrap().timelines.remove(0);
        let dirs = DataDirs::new(dir.path(), None);
        std::fs::create_dir(dirs.log_dir()).unwrap();
        let history = |first: &[u8], end: Option<i64>| {
            let mut epochs = EpochHistory::default();
            epochs.observe(0, make(1, 1), first);
            if let Some(end) = end {
                epochs.observe(end, make(2, 1), b"next");
            }
            epochs
        };
        for (case, epochs, committed, expected) in [
            (
                "after a snapshot",
                history(b"a", None),
                make(1, 20),
                Ancestry::Ancestor,
            ),
            (
                "lagging",
                history(b"a", None),
                make(1, 5),
                Ancestry::Ancestor,
            ),
            (
                "later epoch",
                history(b"a", Some(make(1, 9))),
                make(2, 1),
                Ancestry::Ancestor,
            ),
            (
                "clone",
                history(b"a", Some(make(1, 8))),
                make(2, 1),
                Ancestry::Diverged,
            ),
            (
                "idle clone",
                history(b"a", None),
                make(2, 0),
                Ancestry::Unknown,
            ),
            (
                "other ensemble",
                history(b"b", None),
                make(1, 20),
                Ancestry::Diverged,
            ),
            (
                "no record",
                EpochHistory::default(),
                make(1, 20),
                Ancestry::Unknown,
            ),
        ] {
            let local = LocalHistory {
                dirs: dirs.clone(),
                lineage: Lineage::new(&dirs, epochs.clone()).unwrap(),
                epochs,
                is_member: true,
                epoch_start: 0,
                committed,
                first_logged: None,
            };
            let found = local.check_timeline(&line, &history(b"a", None), &[]);
            assert_eq!(found.unwrap(), expected, "{case}");
        }
    }
}
