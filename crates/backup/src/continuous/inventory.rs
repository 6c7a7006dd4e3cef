//! Follows the objects of one timeline by listing only its end, and fills its gaps from the local log.

use zooid_proto::internal::successor;
use zooid_proto::timeline::Timeline as EpochHistory;
use zooid_proto::zxid::counter;

use super::host::{Host, LogUpload};
use crate::catalog::TimelineEntry;
use crate::checkpoint::Contents;
use crate::coverage::{Gap, MAX_GAPS};
use crate::error::BackupError;
use crate::key_history::KeyHistory;
use crate::lineage::HistoryPosition;
use crate::mutations::Rule;
use crate::names::{BackupObject, Timeline};
use crate::retention::FullListing;

/// What a member knows of the objects of its timeline.
#[derive(Debug)]
pub(super) struct Inventory {
    pub(super) timeline: Timeline,
    /// The next listing begins after this zxid.
    listed_after: i64,
    last_segment: Option<BackupObject>,
    /// The newest snapshot.
    pub(super) snapshot: Option<BackupObject>,
    /// The part that a writer records. Its `snapshot_zxid` is where the listing of snapshots begins.
    pub(super) contents: Contents,
    pub(super) has_conflict: bool,
}

impl Inventory {
    /// Trusts everything up to `zxid`. The writer's retention pass verifies that part.
    pub(super) fn new(timeline: Timeline, zxid: i64) -> Inventory {
        Inventory {
            timeline,
            listed_after: zxid,
            last_segment: None,
            snapshot: None,
            contents: Contents::default(),
            has_conflict: false,
        }
    }

    /// Lists what was added since the last call, and the gaps. The log should reach `zxid`, as it did at `time_ms`.
    pub(super) async fn refresh(
        &mut self,
        host: &impl Host,
        zxid: i64,
        time_ms: i64,
    ) -> Result<(), BackupError> {
        let tail = host
            .list_log(&self.timeline, self.listed_after, i64::MAX)
            .await?;
        let mut snapshots = host
            .list_snapshots(&self.timeline, self.contents.snapshot_zxid)
            .await?;
        if snapshots.is_empty() && self.contents.snapshot_zxid > 0 {
            snapshots = host.list_snapshots(&self.timeline, 0).await?;
        }
        let known = [self.contents.gaps.clone(), tail.gaps_upto(zxid, time_ms)].concat();
        self.set_gaps(known);
        self.has_conflict |= tail.has_conflict();
        self.last_segment = tail.last().cloned();
        // The last segment is listed again, which shows if it is deleted or gets a rival.
        self.listed_after = tail.last().map_or(self.listed_after, BackupObject::zxid);
        self.set_snapshot(snapshots.pop());
        if self.snapshot.is_none() {
            // Nothing before the first snapshot is restorable, so nothing is missing there.
            self.contents.gaps.clear();
            self.listed_after = self.last_segment.as_ref().map_or(zxid, BackupObject::zxid);
        }
        self.recheck_gaps(host).await
    }

    async fn recheck_gaps(&mut self, host: &impl Host) -> Result<(), BackupError> {
        let mut remaining = Vec::new();
        for gap in &self.contents.gaps {
            let listed = host.list_log(&self.timeline, gap.after, gap.upto).await?;
            let dated = |part: Gap| Gap {
                after_ms: part.after_ms.max(gap.after_ms),
                ..part
            };
            remaining.extend(
                listed
                    .gaps_upto(gap.upto, gap.upto_ms)
                    .into_iter()
                    .map(dated),
            );
        }
        self.set_gaps(remaining);
        Ok(())
    }

    /// Uploads the local transactions of each gap that ends by `verified`. All members have the same transactions,
    /// so this needs no lease.
    pub(super) async fn fill_gaps(
        &mut self,
        host: &mut impl Host,
        keys: &KeyHistory,
        verified: i64,
        history: &EpochHistory,
    ) -> Result<(), BackupError> {
        let mut has_uploaded = false;
        for gap in self.contents.gaps.clone() {
            if gap.upto > verified
                || !self.may_add_after(host, keys, gap.after)
                || !Rule::GapsAreFilled.applies()
            {
                continue;
            }
            // The first zxid of an epoch is in no segment, so the next transaction closes such a gap.
            let upto = match counter(gap.upto) {
                0 => successor(history, gap.upto).min(verified),
                _ => gap.upto,
            };
            let mut after = gap.after;
            while after < upto {
                after = match host.upload_log(&self.timeline, after, upto).await? {
                    LogUpload::Stored(segment, _) => {
                        has_uploaded = true;
                        tracing::info!(
                            upto = format_args!("{:#x}", segment.upto()),
                            "archived transactions that were missing from the backup"
                        );
                        segment.upto()
                    }
                    LogUpload::Missing(zxid) => zxid,
                    LogUpload::End => break,
                };
            }
        }
        match has_uploaded {
            true => self.recheck_gaps(host).await,
            false => Ok(()),
        }
    }

    /// Whether the log after `zxid` has this member's keys.
    pub(super) fn may_add_after(&self, host: &impl Host, keys: &KeyHistory, zxid: i64) -> bool {
        keys.matches(host.keys(), &self.entry(), zxid)
    }

    /// Replaces what was known of the part that a retention pass has listed.
    pub(super) fn adopt(&mut self, listing: &FullListing) {
        self.has_conflict |= listing.coverage.has_conflict();
        // The first snapshot may have been stored since the listing.
        let Some(first_snapshot) = listing.first_snapshot else {
            return;
        };
        let listed = listing.coverage.gaps_upto(0, 0).into_iter();
        let later = self
            .contents
            .gaps
            .iter()
            .filter(|it| it.upto > listing.coverage.end());
        let gaps = listed
            .chain(later.copied())
            .filter(|it| it.upto > first_snapshot);
        self.set_gaps(gaps.collect());
        self.contents
            .predecessor
            .take_if(|it| it.gap.upto < first_snapshot);
    }

    pub(super) fn add_gap(&mut self, gap: Gap) {
        self.set_gaps([&self.contents.gaps[..], &[gap]].concat());
    }

    fn set_gaps(&mut self, mut gaps: Vec<Gap>) {
        gaps.sort_by_key(|gap| gap.after);
        gaps.dedup_by(|next, gap| {
            let overlaps = next.after <= gap.upto;
            if overlaps && next.upto > gap.upto {
                gap.upto = next.upto;
                gap.upto_ms = next.upto_ms;
            }
            overlaps
        });
        self.contents.gaps = gaps.split_off(gaps.len().saturating_sub(MAX_GAPS));
    }

    /// Sets the newest snapshot. The first one ends the gap after the previous timeline.
    pub(super) fn set_snapshot(&mut self, snapshot: Option<BackupObject>) {
        let predecessor = &mut self.contents.predecessor;
        if let Some((Some(snapshot), it)) = predecessor.as_mut().map(|it| (snapshot.as_ref(), it))
            && it.gap.upto == i64::MAX
        {
            it.gap.upto = snapshot.upto();
            it.gap.upto_ms = snapshot.time_ms();
        }
        predecessor.take_if(|it| it.gap.upto <= it.gap.after);
        self.contents.snapshot_zxid = snapshot.as_ref().map_or(0, BackupObject::zxid);
        self.snapshot = snapshot;
    }

    /// The furthest position in the listed objects.
    pub(super) fn end(&self) -> Option<HistoryPosition> {
        let objects = self.snapshot.iter().chain(&self.last_segment);
        objects.map(BackupObject::end).max_by_key(|it| it.zxid)
    }

    /// The end of the listed log.
    pub(super) fn log_end(&self) -> Option<HistoryPosition> {
        self.last_segment.as_ref().map(BackupObject::end)
    }

    /// The zxid after which the log has no gap.
    pub(super) fn log_start(&self) -> i64 {
        let gaps = self
            .contents
            .gaps
            .last()
            .filter(|_| Rule::SnapshotAfterGap.applies());
        gaps.map_or(0, |gap| gap.upto)
    }

    /// The latest restorable time, unless a snapshot and the log after it reach the end.
    pub(super) fn restorable_limit_ms(&self) -> Option<i64> {
        let Some(snapshot) = &self.snapshot else {
            return Some(0);
        };
        let mut gaps = self.contents.gaps.iter();
        gaps.find(|gap| gap.upto > snapshot.zxid())
            .map(|gap| gap.after_ms)
    }

    /// When the newest period ends that cannot be restored.
    pub(super) fn gap_end_ms(&self) -> Option<i64> {
        // Without a log, the snapshots are of an ensemble that has only held elections.
        let has_transactions = |gap: &&Gap| {
            counter(gap.after) > 0 || counter(gap.upto) > 0 || self.last_segment.is_some()
        };
        let before = self
            .contents
            .predecessor
            .iter()
            .map(|it| &it.gap)
            .filter(|gap| gap.upto < i64::MAX);
        self.contents
            .gaps
            .iter()
            .chain(before)
            .filter(has_transactions)
            .map(|gap| gap.upto_ms)
            .max()
    }

    /// The newest objects, which show whether the timeline is encrypted.
    pub(super) fn entry(&self) -> TimelineEntry {
        let objects = self.snapshot.iter().chain(&self.last_segment).cloned();
        TimelineEntry::new(self.timeline.clone(), objects.collect(), None)
    }
}
