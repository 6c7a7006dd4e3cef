//! Lists the part of a backup location that restoring one point needs.
//!
//! The *outline* is a catalog that has one entry for each gapless range instead of each segment.

use std::ops::ControlFlow;

use crate::catalog::Catalog;
use crate::coverage::LogCoverage;
use crate::error::BackupError;
use crate::index::Detail;
use crate::names::{ARCHIVE_DIR, BackupObject, Timeline};
use crate::point_in_time::PointInTime;
use crate::repository::Repository;

impl Repository {
    /// Returns a catalog (the index of what can be restored) that is accurate for `at`, and for the end of each timeline. It has
    /// all snapshots, but can lack the log elsewhere, which then looks like a gap. With `timeline`, `at` must be in that one.
    pub(crate) fn catalog_at(
        &self,
        at: &PointInTime,
        timeline: Option<&Timeline>,
    ) -> Result<Catalog, BackupError> {
        // This request only tests the store, so that an unreachable one fails once, and not again in each fallback below.
        self.location.first(ARCHIVE_DIR, None)?;
        let has_point = |catalog: &Catalog| catalog.chain(at, timeline).is_ok();
        // An error here is ignored in favour of a full listing: some stores, such as S3 Express, list only whole directories.
        if let Some(catalog) = self.partial_catalog(at).ok().filter(has_point) {
            return Ok(catalog);
        }
        // The point is probably missing. The caller's error then names the restorable ranges, which the outline has without
        // holding every segment in memory.
        let outline = self.catalog(Detail::Ranges)?;
        match has_point(&outline) {
            // The point exists although the partial listing has missed it, and a restore needs the real segments.
            true => self.catalog(Detail::Segments),
            false => Ok(outline),
        }
    }

    /// Builds a catalog with all snapshots, and with only the log that `at` and the end of each timeline need.
    fn partial_catalog(&self, at: &PointInTime) -> Result<Catalog, BackupError> {
        let (mut objects, mut marks) = (Vec::new(), Vec::new());
        for timeline in self.timelines(None)? {
            // Read the checkpoint first. A listing made afterwards has every segment that it covers, and so shows no false gap.
            let checkpoint = self.read_checkpoint(&timeline)?.map(|(read, _)| read);
            // The log must reach the checkpoint. Without one, it may end anywhere.
            let end = checkpoint.as_ref().map_or(0, |it| it.progress.zxid);
            // From zxid 0: all snapshots.
            let snapshots = self.snapshots(&timeline, 0)?;
            match self.segments_at(&timeline, &snapshots, at, end)? {
                Some(segments) => objects.extend(segments),
                // List the whole log: an older snapshot, or a long segment that begins earlier, may bridge what is missing.
                None => self.visit_segments(&timeline, 0, &mut |segment| {
                    objects.push(segment);
                    ControlFlow::Continue(())
                })?,
            }
            objects.extend(snapshots);
            // `continued_in` names the timeline that supersedes this one, if any.
            marks.extend(checkpoint.map(|it| (timeline, it.progress, it.continued_in)));
        }
        // Only a full listing finds the names that are not part of a backup.
        let foreign_names = Vec::new();
        Ok(Catalog::new(objects, marks, foreign_names))
    }

    /// Returns the log from the snapshot before `at` to that point, and from the newest snapshot to `end` or further.
    /// `snapshots` are oldest first, and `end` is the checkpoint's zxid. Returns `None` if `log_after` rejects either part.
    fn segments_at(
        &self,
        timeline: &Timeline,
        snapshots: &[BackupObject],
        at: &PointInTime,
        end: i64,
    ) -> Result<Option<Vec<BackupObject>>, BackupError> {
        let Some(mut segments) = self.log_after(timeline, snapshots, &PointInTime::Latest, end)?
        else {
            return Ok(None);
        };
        let base = snapshots.iter().rposition(|it| it.is_at_or_before(at));
        // A second part is needed only if a restore of `at` starts at an older snapshot. The log after the newest is listed
        // already, and without a snapshot at or before `at`, this timeline cannot restore it.
        if let Some(base) = base
            && base + 1 < snapshots.len()
        {
            // This part need not reach the checkpoint, so its required end is 0.
            let Some(earlier) = self.log_after(timeline, &snapshots[..=base], at, 0)? else {
                return Ok(None);
            };
            segments.extend(earlier);
            // The two parts can share segments.
            segments.sort_by_cached_key(BackupObject::name);
            segments.dedup();
        }
        Ok(Some(segments))
    }

    /// Lists the log after the last of `snapshots` until it has passed `at`. The earlier snapshots only help to find where the
    /// listing must start.
    ///
    /// Returns `None` if there is no snapshot, if the listed log has a gap or a conflict, or if it ends before the zxid `end` or
    /// within the snapshot's fuzzy window.
    fn log_after(
        &self,
        timeline: &Timeline,
        snapshots: &[BackupObject],
        at: &PointInTime,
        end: i64,
    ) -> Result<Option<Vec<BackupObject>>, BackupError> {
        let Some(base) = snapshots.last() else {
            return Ok(None);
        };
        let (mut segments, mut coverage) = (Vec::new(), LogCoverage::after(base.zxid()));
        let start = self.start_of_log(timeline, snapshots)?;
        self.visit_segments(timeline, start, &mut |segment| {
            // `coverage.last()` is the listed segment that reaches furthest, and `coverage.end()` its last zxid.
            let has_passed = coverage.last().is_some_and(|it| !it.is_at_or_before(at));
            // Even after `at`, a segment is needed if it overlaps the listed ones, because it may reveal a conflict, or if it
            // begins within the fuzzy window.
            let is_beyond_listed = segment.zxid() >= coverage.end().max(base.upto());
            if has_passed && is_beyond_listed {
                return ControlFlow::Break(());
            }
            // The listing may start early. A segment that ends before the snapshot says nothing about the log after it.
            if segment.upto() > base.zxid() {
                coverage.add(segment.clone());
            }
            segments.push(segment);
            ControlFlow::Continue(())
        })?;
        // This checks the last overlapping segments for conflicts.
        coverage.end_group();
        let has_gap = coverage.has_gap_upto(end.max(base.upto()));
        Ok((!has_gap && !coverage.has_conflict()).then_some(segments))
    }
}
