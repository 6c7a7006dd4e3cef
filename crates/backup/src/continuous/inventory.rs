//! Follows the objects of one timeline by listing only its end, and fills its gaps from the local log.
//!
//! - Listings are ordered, and bounded, by a segment's `zxid()`.
//! - A *loss* is the disappearance of all snapshots. It is recorded as a predecessor that names the timeline itself.

use zooid_proto::zxid::counter;

use super::head::TimelineHead;
use super::host::{ArchiverHost, LogUpload};
use super::invariant::invariant;
use crate::catalog::TimelineEntry;
use crate::checkpoint::{Contents, Predecessor};
use crate::coverage::{Gap, LogCoverage, MAX_GAPS};
use crate::error::BackupError;
use crate::key_history::KeyHistory;
use crate::keys::EncryptionKeys;
use crate::lineage::HistoryPosition;
use crate::mutations::Rule;
use crate::names::{BackupObject, EpochHistory, Timeline};
use crate::retention::FullListing;

/// How many transactions before the newest snapshot a segment that ends after it is assumed to begin, at most.
const LOOK_BACK_ENTRIES: i64 = 1 << 16;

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
    /// Whether a listing has shown objects of another ensemble. It is never cleared.
    pub(super) has_conflict: bool,
}

impl Inventory {
    /// Assumes that the log up to `zxid` is stored, and lists only what follows. The writer's retention pass verifies the rest.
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
        host: &impl ArchiverHost,
        zxid: i64,
        time_ms: i64,
    ) -> Result<(), BackupError> {
        let tail = self.list_tail(host, zxid).await?;
        let known = [self.contents.gaps.clone(), tail.gaps_upto(zxid, time_ms)].concat();
        self.set_gaps(known);
        self.has_conflict |= tail.has_conflict();
        self.last_segment = tail.last().cloned();
        // The last segment is listed again, which shows if it is deleted, or if another ensemble stores one for the same zxids.
        self.listed_after = tail.last().map_or(self.listed_after, BackupObject::zxid);
        let newest = self.list_newest_snapshot(host).await?;
        self.set_snapshot(newest);
        if self.snapshot.is_none() {
            // Nothing is restorable without a snapshot, so the next listing need not look for the earlier log.
            self.listed_after = self.last_segment.as_ref().map_or(zxid, BackupObject::zxid);
        }
        self.recheck_gaps(host).await
    }

    /// Lists the end of a log that should reach `zxid`. A segment that spans the start of the listing sorts before it, so
    /// a gap there counts only after a look at the earlier names.
    async fn list_tail(
        &self,
        host: &impl ArchiverHost,
        zxid: i64,
    ) -> Result<LogCoverage, BackupError> {
        let (timeline, start) = (&self.timeline, self.listed_after);
        let tail = host.list_log(timeline, start, i64::MAX).await?;
        // Only the zxids of the gaps matter here, so their end time is 0.
        let begins_with_gap = tail.gaps_upto(zxid, 0).iter().any(|gap| gap.after == start);
        if !begins_with_gap {
            return Ok(tail);
        }
        // The whole log can have very many names. A restore needs it only from the newest snapshot, so look back to that (or to
        // `start`, if earlier), with a margin for a segment that begins before it.
        let from = start.min(self.contents.snapshot_zxid) - LOOK_BACK_ENTRIES;
        let earlier = host.list_log(timeline, from.max(0), start).await?;
        match earlier.last().filter(|it| it.upto() > start) {
            Some(spanning) => host.list_log(timeline, spanning.zxid(), i64::MAX).await,
            None => Ok(tail),
        }
    }

    /// Returns the newest snapshot. Records the loss of all snapshots as a gap, and removes that gap if they return.
    async fn list_newest_snapshot(
        &mut self,
        host: &impl ArchiverHost,
    ) -> Result<Option<BackupObject>, BackupError> {
        let known = self.contents.snapshot_zxid;
        // The listing normally begins at the newest known snapshot. Whether a gap or a loss still counts depends on the oldest one.
        let has_gap = self.contents.predecessor.is_some() || !self.contents.gaps.is_empty();
        let from = if has_gap { 0 } else { known };
        let mut snapshots = host.list_snapshots(&self.timeline, from).await?;
        // The newest known snapshot is gone, but older ones may remain.
        if snapshots.is_empty() && from > 0 {
            snapshots = host.list_snapshots(&self.timeline, 0).await?;
        }
        // Nothing before the first snapshot is restorable, so the log may have expired there.
        let first = snapshots.first().map_or(i64::MAX, BackupObject::zxid);
        self.contents.gaps.retain(|gap| gap.upto > first);
        let (Some(oldest), Some(newest)) = (snapshots.first(), snapshots.last()) else {
            // It is a loss only if there was a snapshot, and it was too young to expire.
            if known > 0 && !self.has_expired(host) && Rule::LossIsRecorded.applies() {
                self.record_loss(host.now().wall_ms);
            }
            return Ok(None);
        };
        if newest.zxid() < known {
            // The newest snapshot is gone. The location may be an older state of the timeline, such as a volume that is mounted
            // again, so the gaps are rebuilt from the whole log.
            let coverage = host.list_log(&self.timeline, 0, i64::MAX).await?;
            self.adopt(&FullListing {
                timeline: self.timeline.clone(),
                coverage,
                first_snapshot: Some(first),
            });
        }
        self.update_predecessor(oldest);
        Ok(snapshots.pop())
    }

    /// Ends the gap before the timeline at the `oldest` snapshot that exists now. Withdraws a loss if that is one of the lost ones.
    fn update_predecessor(&mut self, oldest: &BackupObject) {
        let is_loss = self.loss().is_some();
        match &mut self.contents.predecessor {
            // `set_snapshot` ends the open gap. `refresh` sets the newest snapshot afterwards.
            Some(open) if open.is_open() => self.set_snapshot(Some(oldest.clone())),
            Some(ended) if oldest.upto() >= ended.gap.upto => {}
            Some(_) if is_loss => self.contents.predecessor = None,
            // The snapshot of a displaced writer can arrive after its successor's later one.
            Some(ended) => ended.gap.upto = oldest.upto(),
            None => {}
        }
    }

    /// Whether the newest objects were older than the retention period. A bucket's lifecycle rule deletes those of an
    /// idle ensemble, and the next snapshot has the same state.
    fn has_expired(&self, host: &impl ArchiverHost) -> bool {
        let objects = self.snapshot.iter().chain(&self.last_segment);
        let newest_ms = objects.map(BackupObject::time_ms).max();
        (newest_ms.zip(host.retention_ms()))
            .is_some_and(|(newest_ms, retention_ms)| host.now().wall_ms - newest_ms >= retention_ms)
    }

    /// Makes the timeline its own predecessor. Unlike a gap in the log, this one stays if a member uploads the
    /// transactions again, because no snapshot precedes them.
    fn record_loss(&mut self, now_ms: i64) {
        tracing::warn!(timeline = %self.timeline, "all snapshots have disappeared from the backup, so earlier points cannot be restored; check that backup.location is mounted");
        // The gap covers the whole timeline: from zxid 0 and its start time, or time 0 if its name has none.
        let start_ms = self.timeline.start_time_ms().unwrap_or(0);
        let mut lost = Predecessor::new(&self.timeline, 0, start_ms);
        lost.gap.upto_ms = now_ms;
        self.contents.predecessor = Some(lost);
    }

    /// The period whose objects have disappeared.
    fn loss(&self) -> Option<&Predecessor> {
        let predecessor = self.contents.predecessor.as_ref();
        predecessor.filter(|it| it.is(&self.timeline))
    }

    /// Whether all snapshots have disappeared, and no new one is stored yet.
    pub(super) fn is_lost(&self) -> bool {
        self.loss().is_some() && self.snapshot.is_none()
    }

    /// Makes the lost period begin where `predecessor` ends, if that is one of the `existing` timelines. Earlier points can still
    /// be restored from that one.
    pub(super) fn limit_loss(&mut self, mut predecessor: Predecessor, existing: &[Timeline]) {
        if let Some(loss) = self.loss()
            && existing.iter().any(|it| predecessor.is(it))
        {
            predecessor.gap.upto_ms = loss.gap.upto_ms;
            self.contents.predecessor = Some(predecessor);
        }
    }

    /// Forgets the gap after the previous timeline if that was deleted. `listed` has all timelines after `after`.
    pub(super) fn forget_deleted_predecessor(
        &mut self,
        listed: &[Timeline],
        after: Option<&Timeline>,
    ) {
        let Some(predecessor) = &self.contents.predecessor else {
            return;
        };
        // A listing says nothing about an invalid name, so the gap stays.
        let Ok(previous) = predecessor.timeline.parse::<Timeline>() else {
            return;
        };
        // Names sort by age. A timeline up to `after` was not listed, so its absence proves nothing.
        let is_in_listed_range = after.is_none_or(|after| previous > *after);
        // A predecessor that names this timeline is a loss, which must stay recorded.
        let exists = previous == self.timeline || listed.contains(&previous);
        if is_in_listed_range && !exists {
            self.contents.predecessor = None;
        }
    }

    /// Returns the previous timeline and the gap after it, if log that is added there could close that gap. The gap must
    /// have an end, and that timeline must be among `heads` and not another ensemble's.
    pub(super) fn fillable_predecessor<'a>(
        &self,
        heads: &'a [TimelineHead],
    ) -> Option<(&'a Timeline, Gap)> {
        let predecessor = self.contents.predecessor.as_ref()?;
        let head = heads.iter().find(|it| predecessor.is(&it.timeline))?;
        let is_fillable = !predecessor.is_open() && head.relation.may_be_own();
        is_fillable.then_some((&head.timeline, predecessor.gap))
    }

    /// Makes the next listing begin no later than after `zxid`.
    pub(super) fn rewind(&mut self, zxid: i64) {
        self.listed_after = self.listed_after.min(zxid);
    }

    /// Lists the log within each known gap, and keeps only the parts that are still missing.
    async fn recheck_gaps(&mut self, host: &impl ArchiverHost) -> Result<(), BackupError> {
        let mut remaining = Vec::new();
        for gap in &self.contents.gaps {
            let listed = host.list_log(&self.timeline, gap.after, gap.upto).await?;
            // This listing lacks the segment before the gap, and so the time at which the gap begins.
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

    /// Uploads the local transactions of each gap that ends by `verified`, the zxid up to which the timeline is known to be in the
    /// local history. All members have the same transactions, so this needs no lease. `keys` are those that the checkpoint records.
    pub(super) async fn fill_gaps(
        &mut self,
        host: &mut impl ArchiverHost,
        keys: &KeyHistory,
        verified: i64,
        history: &EpochHistory,
    ) -> Result<(), BackupError> {
        let mut has_uploaded = false;
        for gap in self.contents.gaps.clone() {
            // A segment with other keys than the recorded ones could not be read with the keys that a restore expects.
            let may_fill =
                gap.upto <= verified && self.has_keys_after(gap.after, host.keys(), keys);
            if !may_fill || !Rule::GapsAreFilled.applies() {
                continue;
            }
            // No segment ends at an epoch start, so a gap that ends there is closed only by uploading the next transaction too.
            // `history`, the member's record of each epoch's first transaction, gives its zxid.
            let upto = match counter(gap.upto) {
                0 => history.successor(gap.upto).min(verified),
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
                    // This member lacks that part too, but may have the rest of the gap.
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

    /// Whether the archived log after `zxid` is encrypted with this member's keys, `own`. If none are `recorded`, that holds only
    /// if the member has none and the newest objects are plaintext.
    pub(super) fn has_keys_after(
        &self,
        zxid: i64,
        own: &EncryptionKeys,
        recorded: &KeyHistory,
    ) -> bool {
        recorded.matches(own, &self.newest_objects(), zxid)
    }

    /// Replaces what was known of the part that a retention pass has listed.
    pub(super) fn adopt(&mut self, listing: &FullListing) {
        self.has_conflict |= listing.coverage.has_conflict();
        // The pass saw no snapshot, and so cannot tell which gaps count. One may have been stored since, so the known gaps stay.
        let Some(first_snapshot) = listing.first_snapshot else {
            return;
        };
        let listed = listing.coverage.inner_gaps().iter();
        // The pass knows nothing about the gaps that end after the log that it listed.
        let later = self
            .contents
            .gaps
            .iter()
            .filter(|it| it.upto > listing.coverage.end());
        // Nothing before the first snapshot is restorable, so a gap there no longer counts.
        let gaps = listed.chain(later).filter(|it| it.upto > first_snapshot);
        self.set_gaps(gaps.copied().collect());
        // Likewise for the gap before this timeline, once the snapshot that ended it has expired.
        self.contents
            .predecessor
            .take_if(|it| it.gap.upto < first_snapshot);
    }

    pub(super) fn add_gap(&mut self, gap: Gap) {
        self.set_gaps([&self.contents.gaps[..], &[gap]].concat());
    }

    /// Replaces the known gaps. It sorts them, joins those that touch or overlap, and keeps the newest.
    fn set_gaps(&mut self, mut gaps: Vec<Gap>) {
        gaps.sort_by_key(|gap| gap.after);
        // `gap` is the earlier one, which stays. Returning true removes `next`.
        gaps.dedup_by(|next, gap| {
            let overlaps = next.after <= gap.upto;
            if overlaps && next.upto > gap.upto {
                gap.upto = next.upto;
                gap.upto_ms = next.upto_ms;
            }
            overlaps
        });
        self.contents.gaps = gaps.split_off(gaps.len().saturating_sub(MAX_GAPS));
        invariant!(
            self.contents
                .gaps
                .is_sorted_by(|gap, next| gap.upto < next.after)
        );
    }

    /// Sets the newest snapshot. The first one ends the gap after the previous timeline.
    pub(super) fn set_snapshot(&mut self, snapshot: Option<BackupObject>) {
        if let Some(snapshot) = &snapshot
            && let Some(predecessor) = &mut self.contents.predecessor
            && predecessor.is_open()
        {
            predecessor.gap.upto = snapshot.upto();
            // The snapshot of an idle ensemble can be much older than the gap.
            predecessor.gap.upto_ms = predecessor.gap.upto_ms.max(snapshot.time_ms());
        }
        // The previous timeline may reach that snapshot, which leaves no gap.
        self.contents
            .predecessor
            .take_if(|it| it.gap.upto <= it.gap.after);
        self.contents.snapshot_zxid = snapshot.as_ref().map_or(0, BackupObject::zxid);
        self.snapshot = snapshot;
    }

    /// The furthest position in the listed objects, if it lies after `zxid`.
    pub(super) fn end_after(&self, zxid: i64) -> Option<HistoryPosition> {
        let objects = self.snapshot.iter().chain(&self.last_segment);
        let end = objects.map(BackupObject::end).max_by_key(|it| it.zxid)?;
        (end.zxid > zxid).then_some(end)
    }

    /// The end of the listed log.
    pub(super) fn log_end(&self) -> Option<HistoryPosition> {
        self.last_segment.as_ref().map(BackupObject::end)
    }

    /// The zxid after which the log has no gap: the end of the newest gap, or 0 without one.
    pub(super) fn log_start(&self) -> i64 {
        match self.contents.gaps.last() {
            Some(gap) if Rule::SnapshotAfterGap.applies() => gap.upto,
            _ => 0,
        }
    }

    /// Returns the time after which nothing is restorable: 0 without a snapshot, or the start of the first gap after
    /// the newest one. Returns `None` if that snapshot and the log after it reach the end.
    pub(super) fn restorable_limit_ms(&self) -> Option<i64> {
        let Some(snapshot) = &self.snapshot else {
            return Some(0);
        };
        let mut gaps = self.contents.gaps.iter();
        gaps.find(|gap| gap.upto > snapshot.zxid())
            .map(|gap| gap.after_ms)
    }

    /// Returns when the newest period ends that cannot be restored: a gap in the log, the gap after the previous timeline,
    /// or a loss of all snapshots.
    pub(super) fn gap_end_ms(&self) -> Option<i64> {
        // A gap between two epoch starts (counter 0) in a timeline without any log is not reported: the ensemble has only held
        // elections, so no transaction is missing.
        let may_lack_transactions = |gap: &&Gap| {
            counter(gap.after) > 0 || counter(gap.upto) > 0 || self.last_segment.is_some()
        };
        // An open gap has no end to report yet. A loss is the exception, and is reported at once with the time of its discovery.
        let predecessor = self.contents.predecessor.iter();
        let between_timelines = predecessor.filter(|it| !it.is_open()).map(|it| &it.gap);
        let gaps = self.contents.gaps.iter().chain(between_timelines);
        let loss = self.loss().map(|it| &it.gap);
        gaps.filter(may_lack_transactions)
            .chain(loss)
            .map(|gap| gap.upto_ms)
            .max()
    }

    /// The newest objects, which show whether the timeline is encrypted.
    pub(super) fn newest_objects(&self) -> TimelineEntry {
        let objects = self.snapshot.iter().chain(&self.last_segment).cloned();
        TimelineEntry::new(self.timeline.clone(), objects.collect(), None)
    }
}
