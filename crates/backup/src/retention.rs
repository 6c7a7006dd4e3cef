//! Deletes the expired objects of one timeline, after verifying the objects that replace them.
//!
//! The log is read as a stream, so only the snapshots are held in memory.
//!
//! - Superseded segments are deleted after a grace period.
//! - The *coverage* ([`LogCoverage`]) tracks the end and the gaps of the segments added so far. Its `add` returns the previous
//!   group when a segment starts a new one, and otherwise nothing. `end_group` returns the last group.
//! - Each checkpoint is a new object, so the old ones are deleted too.
//! - An *immutable* bucket locks each object against deletion for a fixed time after its upload.

use std::io::ErrorKind;
use std::ops::ControlFlow;

use crate::bucket_url::Visitor;
use crate::catalog::{Retention, TimelineEntry};
use crate::coverage::LogCoverage;
use crate::error::{BackupError, IoAction};
use crate::names::{BackupObject, BackupObjectKind, Timeline};
use crate::replay::check;
use crate::repository::Repository;

/// Objects are deleted in batches of this size, which S3 accepts in one request.
const MAX_DELETED_OBJECTS: usize = 1000;

/// The time between two consecutive objects counts as at most this fraction of the retention
/// period. That bounds how much history a clock jump can expire.
const MAX_STEP_DIVISOR: i64 = 10;

/// The outcome of a retention pass.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct PruneResult {
    /// The number of deleted objects.
    pub removed: usize,
    /// Objects that failed verification. What they would have replaced was retained.
    pub damaged: Vec<BackupError>,
}

/// What a retention pass has seen of a whole timeline.
#[derive(Debug, Clone)]
pub struct FullListing {
    pub(crate) timeline: Timeline,
    pub(crate) coverage: LogCoverage,
    /// The zxid of the oldest snapshot that remains.
    pub(crate) first_snapshot: Option<i64>,
}

/// Passes the segments that begin after a zxid to a visitor, in the order of their names.
type SegmentSource<'a> = &'a dyn Fn(i64, Visitor<'_, BackupObject>) -> Result<(), BackupError>;

/// Applies the retention policy to the objects of a catalog entry, without listing them again.
pub(crate) fn prune(
    repository: &Repository,
    entry: &TimelineEntry,
    keep: &Retention,
    now_ms: i64,
) -> Result<PruneResult, BackupError> {
    // The pass expects the segments in the order of a listing, which is that of the zxids in their names.
    let mut segments = Vec::from_iter(&entry.pieces);
    segments.sort_by_key(|segment| (first_zxid(segment), segment.zxid(), segment.upto()));
    let source = |after: i64, visit: Visitor<'_, BackupObject>| {
        let mut later = segments
            .iter()
            .filter(|segment| first_zxid(segment) > after);
        // The result only says whether the visitor stopped early.
        let _ = later.try_for_each(|segment| visit((*segment).clone()));
        Ok(())
    };
    let pass = RetentionPass::new(repository, &source, entry.timeline.clone(), now_ms);
    let (_listing, pruned) = pass.run(entry.snapshots.clone(), keep)?;
    pruned
}

/// Lists a timeline and prunes it. The listing is also returned if the deletion fails.
pub(crate) fn list_and_prune(
    repository: &Repository,
    timeline: &Timeline,
    keep: &Retention,
    now_ms: i64,
) -> Result<(FullListing, Result<PruneResult, BackupError>), BackupError> {
    let source = |after: i64, visit: Visitor<'_, BackupObject>| {
        repository.visit_segments(timeline, after, visit)
    };
    let snapshots = repository.snapshots(timeline, 0)?;
    RetentionPass::new(repository, &source, timeline.clone(), now_ms).run(snapshots, keep)
}

/// Returns the first zxid in an object's name, by which a listing is sorted.
fn first_zxid(stored: &BackupObject) -> i64 {
    match stored.kind {
        BackupObjectKind::Snapshot { zxid, .. } => zxid,
        BackupObjectKind::Piece { first, .. } => first,
    }
}

/// What the first reading of the log has found.
struct LogAnalysis {
    /// The snapshots, the segments of their fuzzy windows, and the first and last segment.
    entry: TimelineEntry,
    coverage: LogCoverage,
    /// The `upto()` of the newest snapshot that is as old as the retention period by the [`AgeClock`], if one is.
    aged_zxid: Option<i64>,
    /// The zxid after which the first group with a superseded segment begins, or `None` if no segment is superseded.
    superseded_after: Option<i64>,
}

/// One application of the retention policy to one timeline.
struct RetentionPass<'a> {
    repository: &'a Repository,
    segments: SegmentSource<'a>,
    timeline: Timeline,
    now_ms: i64,
    /// The snapshot before which everything expires.
    base: Option<BackupObject>,
    /// The objects whose deletion is decided, but not requested yet.
    batch: Vec<BackupObject>,
    result: PruneResult,
}

impl<'a> RetentionPass<'a> {
    fn new(
        repository: &'a Repository,
        segments: SegmentSource<'a>,
        timeline: Timeline,
        now_ms: i64,
    ) -> RetentionPass<'a> {
        RetentionPass {
            repository,
            segments,
            timeline,
            now_ms,
            base: None,
            batch: Vec::new(),
            result: PruneResult::default(),
        }
    }

    /// Reads the log, and deletes what has expired, including old checkpoints. Returns what it has seen, and separately
    /// whether the deletion succeeded.
    fn run(
        mut self,
        snapshots: Vec<BackupObject>,
        keep: &Retention,
    ) -> Result<(FullListing, Result<PruneResult, BackupError>), BackupError> {
        let analysis = self.analyse(snapshots, keep)?;
        let deleted = self.delete_all(&analysis, keep);
        // Old checkpoints are independent of the other objects, so they are removed even if that deletion has failed.
        let checkpoints =
            ignore_failed_removal(self.repository.remove_old_checkpoints(&self.timeline));
        // Without a base, no snapshot has expired. After a failed deletion, any of the listed ones may still exist.
        let oldest_remaining = match &self.base {
            Some(base) if deleted.is_ok() => Some(base),
            _ => analysis.entry.snapshots.first(),
        };
        let listing = FullListing {
            first_snapshot: oldest_remaining.map(BackupObject::zxid),
            timeline: self.timeline,
            coverage: analysis.coverage,
        };
        Ok((listing, deleted.and(checkpoints).map(|()| self.result)))
    }

    /// Reads the names of all segments once, and keeps only what the deletion needs: the coverage, the age of the
    /// snapshots, where superseded segments begin, and the few segments that show whether a snapshot is restorable.
    fn analyse(
        &self,
        snapshots: Vec<BackupObject>,
        keep: &Retention,
    ) -> Result<LogAnalysis, BackupError> {
        let fuzzy = Vec::from_iter(snapshots.iter().filter(|it| it.upto() > it.zxid()));
        // Without an age limit, the result of the clock is not used.
        let mut clock = AgeClock::new(&snapshots, keep.age_ms.unwrap_or(0));
        let mut coverage = LogCoverage::after(0);
        let mut needed = Vec::new();
        let mut superseded_after = None;
        // Notes where the first group with a superseded segment begins. The deletion lists the log again from there, so later
        // groups need no note. A segment that is alone in its group has nothing that could supersede it.
        let mut find_superseded = |group: Vec<BackupObject>| {
            if superseded_after.is_none() && group.len() > 1 {
                let group = self.entry_of(group);
                let has_superseded = !group.superseded(self.now_ms).is_empty();
                superseded_after = has_superseded.then(|| group.pieces[0].zxid());
            }
        };
        (self.segments)(0, &mut |segment| {
            // The segments of a fuzzy window show whether its snapshot is restorable.
            let is_in_window =
                |it: &&BackupObject| segment.zxid() < it.upto() && it.zxid() < segment.upto();
            // The first segment shows `choose_base` whether any log precedes a snapshot.
            let is_first = needed.is_empty();
            if is_first || fuzzy.iter().any(is_in_window) {
                needed.push(segment.clone());
            }
            // A segment that earlier ones cover would move the clock backwards.
            if segment.upto() > coverage.end() {
                clock.add_segment(&segment);
            }
            find_superseded(coverage.add(segment));
            ControlFlow::Continue(())
        })?;
        find_superseded(coverage.end_group());
        // `entry.newest()` must be the timeline's last transaction, so that `delete_before` retains its segment.
        needed.extend(coverage.last().cloned());
        needed.extend_from_slice(&snapshots);
        Ok(LogAnalysis {
            entry: self.entry_of(needed),
            coverage,
            aged_zxid: clock.newest_aged(self.now_ms),
            superseded_after,
        })
    }

    fn entry_of(&self, objects: Vec<BackupObject>) -> TimelineEntry {
        TimelineEntry::new(self.timeline.clone(), objects, None)
    }

    /// Deletes everything before the base snapshot, and then the segments that merged ones supersede. The first part is
    /// flushed on its own, because its failure is an error, whereas a failed removal in the second is only logged.
    fn delete_all(&mut self, analysis: &LogAnalysis, keep: &Retention) -> Result<(), BackupError> {
        self.base = self.choose_base(analysis, keep)?;
        if let Some(base) = self.base.clone() {
            self.delete_before(&base, &analysis.entry)?;
        }
        self.flush()?;
        let superseded = match analysis.superseded_after {
            Some(after) => self.delete_superseded(after, &analysis.entry),
            None => Ok(()),
        };
        ignore_failed_removal(superseded)
    }

    /// Returns the newest intact snapshot that satisfies the policy. Returns `None`, so that nothing expires, if there is no
    /// such snapshot or nothing precedes it.
    fn choose_base(
        &mut self,
        analysis: &LogAnalysis,
        keep: &Retention,
    ) -> Result<Option<BackupObject>, BackupError> {
        let entry = &analysis.entry;
        // The candidates are the restorable snapshots that the policy allows as the oldest retained one, oldest first.
        let mut bases = entry.retention_bases(keep, self.now_ms);
        // `retention_bases` trusts `now_ms`, so a clock that has jumped ahead makes every snapshot look old. Under an age
        // limit, a base must therefore also be old by the `AgeClock`, which such a jump barely moves.
        if keep.age_ms.is_some() {
            bases.retain(|base| analysis.aged_zxid.is_some_and(|aged| base.upto() <= aged));
        }
        // Try the newest candidate first. If it or the log of its fuzzy window is damaged, it restores nothing, so an older
        // snapshot must stay. Later segments are not verified: keeping older objects would not make up for damage there.
        'bases: for base in bases.into_iter().rev() {
            // Nothing would be deleted for this candidate or an older one, so skip the download that verifies it.
            if entry.before(base).is_empty() {
                break;
            }
            let mut needed = vec![base];
            let is_fuzzy = base.upto() > base.zxid();
            if is_fuzzy {
                let ends_window = |segment: &BackupObject| segment.upto() >= base.upto();
                needed.extend(entry.segments_after(base, ends_window));
            }
            for stored in needed {
                if !self.is_intact(stored)? {
                    continue 'bases;
                }
            }
            return Ok(Some(base.clone()));
        }
        Ok(None)
    }

    /// Deletes the snapshots and segments that no restore point from `base` onwards needs. Snapshots go first, so that
    /// none outlives its log.
    fn delete_before(
        &mut self,
        base: &BackupObject,
        entry: &TimelineEntry,
    ) -> Result<(), BackupError> {
        // `precedes` exempts the segment with the timeline's last transaction, by which an ensemble recognises its timeline.
        let newest = entry.newest();
        for snapshot in entry
            .snapshots
            .iter()
            .filter(|it| it.precedes(base, newest))
        {
            self.delete(snapshot.clone())?;
        }
        self.try_each_segment(0, |pass, segment| {
            // Segments are listed by their first zxid, so all further ones follow the base too.
            if first_zxid(&segment) > base.zxid() {
                return Ok(ControlFlow::Break(()));
            }
            if segment.precedes(base, newest) {
                pass.delete(segment)?;
            }
            Ok(ControlFlow::Continue(()))
        })
    }

    /// Deletes the segments after the zxid `after` that a merged segment covers. It skips those before the base, which
    /// are already deleted and counted.
    fn delete_superseded(&mut self, after: i64, entry: &TimelineEntry) -> Result<(), BackupError> {
        let newest = entry.newest();
        let mut coverage = LogCoverage::after(after);
        self.try_each_segment(after, |pass, segment| {
            // This is the test of `delete_before`. A source that is an earlier listing, as in `prune`, still has those segments.
            let is_deleted = pass
                .base
                .as_ref()
                .is_some_and(|base| segment.precedes(base, newest));
            if !is_deleted {
                pass.delete_covered(coverage.add(segment))?;
            }
            Ok(ControlFlow::Continue(()))
        })?;
        self.delete_covered(coverage.end_group())?;
        self.flush()
    }

    /// Deletes the segments of a group that an intact, longer one covers.
    fn delete_covered(&mut self, group: Vec<BackupObject>) -> Result<(), BackupError> {
        let group = self.entry_of(group);
        let superseded = group.superseded(self.now_ms);
        // Each pair is a segment and the longer one that covers it. Chunks let each longer one be verified only once.
        for covered in superseded.chunk_by(|(_, longer), (_, next_longer)| longer == next_longer) {
            let (_, longer) = covered[0];
            if self.is_intact(longer)? {
                for (segment, _) in covered {
                    self.delete((*segment).clone())?;
                }
            }
        }
        Ok(())
    }

    /// Passes the segments that begin after a zxid to `visit`, until it breaks or fails.
    fn try_each_segment(
        &mut self,
        after: i64,
        mut visit: impl FnMut(&mut Self, BackupObject) -> Result<ControlFlow<()>, BackupError>,
    ) -> Result<(), BackupError> {
        // Copy the reference, so that the closure can borrow `self` mutably.
        let segments = self.segments;
        let mut failure = None;
        segments(after, &mut |segment| {
            visit(self, segment).unwrap_or_else(|error| {
                failure = Some(error);
                ControlFlow::Break(())
            })
        })?;
        failure.map_or(Ok(()), Err)
    }

    /// Reads an object back. A damaged or missing one is recorded in the result, and any other error ends the pass.
    fn is_intact(&mut self, stored: &BackupObject) -> Result<bool, BackupError> {
        match verify(self.repository, stored) {
            Ok(()) => Ok(true),
            Err(error) if error.is_data_loss() => {
                self.result.damaged.push(error);
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// Adds an object to the batch, which is deleted once it is full.
    fn delete(&mut self, stored: BackupObject) -> Result<(), BackupError> {
        self.batch.push(stored);
        match self.batch.len() < MAX_DELETED_OBJECTS {
            true => Ok(()),
            false => self.flush(),
        }
    }

    fn flush(&mut self) -> Result<(), BackupError> {
        let batch = std::mem::take(&mut self.batch);
        if !batch.is_empty() {
            self.repository.remove(&batch)?;
        }
        self.result.removed += batch.len();
        Ok(())
    }
}

/// Accepts a failure to delete superseded segments or old checkpoints. They can be only hours old, so an immutable bucket may
/// still lock them. A later pass tries again. Any other failure, such as that of a listing, remains an error.
fn ignore_failed_removal(result: Result<(), BackupError>) -> Result<(), BackupError> {
    match result {
        Err(error) if error.has_failed_to(IoAction::Remove) => {
            tracing::info!(%error, "superseded backup objects are retained for now");
            Ok(())
        }
        result => result,
    }
}

/// Measures the age of each snapshot by the timestamps of the later objects. Each step between two objects is limited, so
/// a jump of the clock ages nothing by much.
struct AgeClock {
    /// The retention period.
    age_ms: i64,
    /// The `upto()` and time of each snapshot that the log has not passed yet. The newest is first, so that `pop` yields the oldest.
    pending: Vec<(i64, i64)>,
    /// The `upto()` of each snapshot that the log has passed, and `elapsed_ms` at that point.
    passed: Vec<(i64, i64)>,
    /// The sum of the steps so far.
    elapsed_ms: i64,
    /// The time of the previous object, or `None` before the first.
    last_ms: Option<i64>,
}

impl AgeClock {
    fn new(snapshots: &[BackupObject], age_ms: i64) -> AgeClock {
        let mut pending = Vec::from_iter(snapshots.iter().map(|it| (it.upto(), it.time_ms())));
        pending.sort_unstable_by(|a, b| b.cmp(a));
        AgeClock {
            age_ms,
            pending,
            passed: Vec::new(),
            elapsed_ms: 0,
            last_ms: None,
        }
    }

    /// Advances the clock to the end of the next segment, past the snapshots before that.
    fn add_segment(&mut self, segment: &BackupObject) {
        self.pass_snapshots_before(segment.upto());
        self.step(segment.time_ms());
    }

    /// Returns the zxid of the newest snapshot that is `age_ms` old.
    fn newest_aged(mut self, now_ms: i64) -> Option<i64> {
        // Pass the snapshots at or after the end of the log too.
        self.pass_snapshots_before(i64::MAX);
        self.step(now_ms);
        let is_aged =
            |(_, at_ms): &&(i64, i64)| self.elapsed_ms.saturating_sub(*at_ms) >= self.age_ms;
        self.passed.iter().rfind(is_aged).map(|(zxid, _)| *zxid)
    }

    /// Advances the clock to each pending snapshot below the zxid `limit`, and notes the elapsed time there.
    fn pass_snapshots_before(&mut self, limit: i64) {
        while let Some((zxid, time_ms)) = self.pending.pop_if(|(zxid, _)| *zxid < limit) {
            self.step(time_ms);
            self.passed.push((zxid, self.elapsed_ms));
        }
    }

    /// Advances the clock to the time of the next object, by at most a tenth of the retention period.
    fn step(&mut self, time_ms: i64) {
        // The added millisecond lets the clock advance even if the division yields 0.
        let max_step = self.age_ms.max(0) / MAX_STEP_DIVISOR + 1;
        // The first object only starts the clock.
        let last_ms = self.last_ms.replace(time_ms).unwrap_or(time_ms);
        // Steps are signed, so a jump and its correction cancel out.
        let step = time_ms.saturating_sub(last_ms).clamp(-max_step, max_step);
        self.elapsed_ms = self.elapsed_ms.saturating_add(step);
    }
}

/// Verifies an object's contents, or its ciphertext if no available key decrypts it.
pub(crate) fn verify(repository: &Repository, stored: &BackupObject) -> Result<(), BackupError> {
    // A missing or wrong secret key is reported as `PermissionDenied`. A server usually has only the public key.
    match check(repository, stored) {
        Err(BackupError::Io { cause, .. })
            if stored.encrypted && cause.kind() == ErrorKind::PermissionDenied =>
        {
            repository.check_ciphertext(stored)
        }
        checked => checked,
    }
}
