//! Lists a backup location: as a whole for a catalog, or in parts whose cost does not grow with its age.
//!
//! - A *foreign* name is one that is not part of a backup.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use crate::bucket_url::{NameRange, Visitor};
use crate::catalog::{Catalog, TimelineEntry, partition_conflicts};
use crate::checkpoint::StoredCheckpoint;
use crate::checkpoint_requests::mark_name;
use crate::coverage::LogCoverage;
use crate::error::BackupError;
use crate::names::{ARCHIVE_DIR, BackupObject, BackupObjectKind, CHECKPOINT_OBJECT, Timeline};
use crate::repository::Repository;

/// How much a catalog says about the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Detail {
    /// It has each segment.
    Segments,
    /// One segment, which does not exist as an object, stands for each range without a gap.
    Ranges,
}

/// How many transactions before a snapshot its first segment usually begins, at most.
const USUAL_SEGMENT_ENTRIES: [i64; 2] = [1 << 8, 1 << 16];

impl Repository {
    /// Lists the whole location, and reads each timeline's checkpoint.
    pub(crate) fn catalog(&self, detail: Detail) -> Result<Catalog, BackupError> {
        let listed = self.list(detail)?;
        let mut checkpoints = BTreeMap::new();
        for timeline in listed.timelines() {
            let read = self.read_checkpoint(timeline)?;
            checkpoints.insert(timeline.clone(), read.map(|(checkpoint, _)| checkpoint));
        }
        let catalog = listed.into_catalog(&checkpoints);
        // A writer may have added segments between the listing and the read of its checkpoint, which
        // would look like a gap. A listing made after the read has everything that it covers.
        let is_ahead = |entry: &TimelineEntry| {
            let listed_end = entry.objects().map(BackupObject::upto).max();
            let mark = entry.progress.as_ref();
            mark.is_some_and(|mark| listed_end.is_none_or(|end| mark.zxid > end))
        };
        if !catalog.timelines.iter().any(is_ahead) {
            return Ok(catalog);
        }
        // Free the first listing before the second is built: both can be large.
        drop(catalog);
        Ok(self.list(detail)?.into_catalog(&checkpoints))
    }

    /// Adds to a catalog what was stored after the end of its log, without listing the older segments again. It therefore misses
    /// a new segment that starts before that end, and may see a gap that does not exist. If the number of gaps grows, it returns
    /// `None`, and the caller must list the whole location.
    pub(crate) fn extend_catalog(&self, known: &Catalog) -> Result<Option<Catalog>, BackupError> {
        let (mut listing, mut checkpoints) = (Listing::default(), BTreeMap::new());
        for timeline in self.timelines(None)? {
            let checkpoint = self.read_checkpoint(&timeline)?.map(|(read, _)| read);
            // Snapshots are few, so all are listed again. The checkpoint was read first, so that it is not ahead of the listing.
            listing.objects.extend(self.snapshots(&timeline, 0)?);
            // A timeline that is new since `known` has no segments to reuse, and its log is listed from zxid 0.
            let entry = known.timelines.iter().find(|it| it.timeline == timeline);
            let segments = entry.map_or(&[][..], |it| &it.pieces);
            listing.objects.extend_from_slice(segments);
            let end = segments.iter().map(BackupObject::upto).max().unwrap_or(0);
            let mut added = LogRanges::new();
            self.visit_segments(&timeline, end, &mut |segment| {
                added.add(segment);
                ControlFlow::Continue(())
            })?;
            listing.objects.extend(added.finish());
            checkpoints.insert(timeline, checkpoint);
        }
        let extended = listing.into_catalog(&checkpoints);
        let gaps = |it: &Catalog| {
            it.timelines
                .iter()
                .map(|entry| entry.gaps.len())
                .sum::<usize>()
        };
        Ok((gaps(&extended) <= gaps(known)).then_some(extended))
    }

    /// Returns the part of the catalog from which a replay can reach `zxid`, and continue. Of a timeline that has
    /// ended before that part, it has only the last snapshot.
    pub(crate) fn catalog_from(&self, zxid: i64) -> Result<Catalog, BackupError> {
        // A timeline's base is the index of its newest snapshot from which a replay can reach `zxid`. The first pass finds the
        // newest base of all timelines, so that the second need not list the log of those that have ended before it.
        let mut timelines = Vec::new();
        let mut newest_base_zxid = 0;
        for timeline in self.timelines(None)? {
            let snapshots = self.snapshots(&timeline, 0)?;
            let base = snapshots.iter().rposition(|it| it.upto() <= zxid);
            if let Some(base) = base {
                newest_base_zxid = newest_base_zxid.max(snapshots[base].zxid());
            }
            // If every snapshot is later than `zxid`, the whole timeline is needed, from its first snapshot.
            timelines.push((timeline, snapshots, base.unwrap_or(0)));
        }
        let (mut listing, mut checkpoints) = (Listing::default(), BTreeMap::new());
        for (timeline, mut snapshots, base) in timelines {
            let checkpoint = self.read_checkpoint(&timeline)?.map(|(read, _)| read);
            let has_ended_before =
                (checkpoint.as_ref()).is_some_and(|it| it.progress.zxid < newest_base_zxid);
            // The replay starts at a later snapshot of another timeline. One snapshot keeps this timeline in the catalog. Its
            // checkpoint is left out, because without the log it would look like a gap at the end.
            if has_ended_before {
                listing.objects.extend(snapshots.pop());
                continue;
            }
            // This is empty if the timeline has no snapshot.
            let through_base = snapshots.get(..=base).unwrap_or_default();
            let after = self.start_of_log(&timeline, through_base)?;
            listing.objects.extend(snapshots.drain(base..));
            self.visit_segments(&timeline, after, &mut |segment| {
                listing.objects.push(segment);
                ControlFlow::Continue(())
            })?;
            checkpoints.insert(timeline, checkpoint);
        }
        Ok(listing.into_catalog(&checkpoints))
    }

    /// Returns a zxid from which a listing of the log finds the segment that continues the last of `snapshots`. Names
    /// can only be listed forwards, so it tries ever earlier starts: two usual distances, the previous snapshot, and 0.
    pub(crate) fn start_of_log(
        &self,
        timeline: &Timeline,
        snapshots: &[BackupObject],
    ) -> Result<i64, BackupError> {
        let mut zxids = snapshots.iter().rev().map(BackupObject::zxid);
        // Without a snapshot, the log is needed from its start.
        let base = zxids.next().unwrap_or(0);
        let previous_snapshot = zxids.next();
        let near = USUAL_SEGMENT_ENTRIES.map(|entries| base - entries);
        for after in near.into_iter().chain(previous_snapshot) {
            // Look only at the first listed segment. If there is none, or it starts after the snapshot, the needed one may have
            // an earlier name.
            let mut is_early_enough = false;
            self.visit_segments(timeline, after, &mut |first| {
                is_early_enough = first.zxid() <= base;
                ControlFlow::Break(())
            })?;
            if is_early_enough {
                return Ok(after);
            }
        }
        Ok(0)
    }

    /// Lists all names at the location, and sorts them into backup objects, `mark` objects and foreign ones.
    fn list(&self, detail: Detail) -> Result<Listing, BackupError> {
        let mut listing = Listing::default();
        let mut logs = BTreeMap::<Timeline, LogRanges>::new();
        self.location
            .visit(NameRange::all(ARCHIVE_DIR), &mut |object| {
                let below = below_archive(&object.name);
                match BackupObject::parse(below, object.bytes) {
                    Some(stored)
                        if detail == Detail::Ranges
                            && matches!(stored.kind, BackupObjectKind::Piece { .. }) =>
                    {
                        // Join segments as they are listed, so that memory does not grow with the log.
                        let log = logs
                            .entry(stored.timeline.clone())
                            .or_insert_with(LogRanges::new);
                        log.add(stored);
                    }
                    Some(stored) => listing.objects.push(stored),
                    // S3 consoles and sync tools create an empty key for each directory.
                    None if object.bytes == 0 && below.parse::<Timeline>().is_ok() => {}
                    None => match marked_timeline(below) {
                        Some(timeline) => listing.with_mark.push(timeline),
                        None => listing.foreign.push(object.name),
                    },
                }
                ControlFlow::Continue(())
            })?;
        listing
            .objects
            .extend(logs.into_values().flat_map(LogRanges::finish));
        listing.foreign.sort();
        Ok(listing)
    }

    /// Returns the timelines after `after`, in the order of their names.
    pub(crate) fn timelines(&self, after: Option<&Timeline>) -> Result<Vec<Timeline>, BackupError> {
        // `0` is the character after `/`, so this sorts after the objects of that timeline.
        let after = after.map(|timeline| format!("{timeline}0"));
        let names = self.location.entries(ARCHIVE_DIR, after.as_deref())?;
        let timelines = BTreeSet::from_iter(names.iter().filter_map(|name| name.parse().ok()));
        Ok(Vec::from_iter(timelines))
    }

    /// Returns the snapshots of the zxid `from` and later ones, oldest first.
    pub(crate) fn snapshots(
        &self,
        timeline: &Timeline,
        from: i64,
    ) -> Result<Vec<BackupObject>, BackupError> {
        let mut snapshots = Vec::new();
        self.visit_objects(timeline, "snapshot.", from, &mut |snapshot| {
            snapshots.push(snapshot);
            ControlFlow::Continue(())
        })?;
        Ok(snapshots)
    }

    /// Passes the segments whose first transaction is after the zxid `after` to `visit`, in the order of their names.
    pub(crate) fn visit_segments(
        &self,
        timeline: &Timeline,
        after: i64,
        visit: Visitor<'_, BackupObject>,
    ) -> Result<(), BackupError> {
        self.visit_objects(timeline, "log.", after.saturating_add(1), visit)
    }

    /// Returns the extent, gaps and conflicts of the log in `(after, upto]`. A segment whose first transaction is at or
    /// before `after` is not listed, even if it reaches into that range.
    pub(crate) fn log_coverage(
        &self,
        timeline: &Timeline,
        after: i64,
        upto: i64,
    ) -> Result<LogCoverage, BackupError> {
        let mut coverage = LogCoverage::after(after);
        self.visit_segments(timeline, after, &mut |segment| {
            if segment.zxid() >= upto {
                return ControlFlow::Break(());
            }
            coverage.add(segment);
            ControlFlow::Continue(())
        })?;
        // This checks the last overlapping segments for conflicts.
        coverage.end_group();
        Ok(coverage)
    }

    /// Passes a timeline to `visit` in slices of about `max_segments`. Each slice but the last ends with the
    /// snapshot with which the next begins, so that it can be replayed alone.
    pub(crate) fn visit_slices(
        &self,
        entry: &TimelineEntry,
        max_segments: usize,
        visit: &mut dyn FnMut(TimelineEntry) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        let slice = |objects: Vec<BackupObject>, mark| TimelineEntry {
            continued_in: entry.continued_in.clone(),
            ..TimelineEntry::new(entry.timeline.clone(), objects, mark)
        };
        let mut snapshots = &entry.snapshots[..];
        let mut segments: Vec<BackupObject> = Vec::new();
        // The listing's callback cannot return an error, so it leaves that of `visit` here and stops.
        let mut result = Ok(());
        self.visit_segments(&entry.timeline, 0, &mut |next| {
            // `passed` counts the snapshots whose fuzzy window ends before `next`. A slice needs two: its first and its last.
            let passed = snapshots.partition_point(|snapshot| snapshot.upto() <= next.zxid());
            if segments.len() >= max_segments && passed > 1 {
                let last = &snapshots[passed - 1];
                // The slice's log only has to reach the end of its last snapshot.
                let needed = segments.iter().filter(|it| it.zxid() < last.upto());
                // Only the last slice gets the checkpoint. In an earlier one, it would look like a gap at the end.
                result = visit(slice(
                    needed.chain(&snapshots[..passed]).cloned().collect(),
                    None,
                ));
                // The segments of the fuzzy window belong to both slices.
                segments.retain(|it| it.upto() > last.zxid());
                snapshots = &snapshots[passed - 1..];
            }
            segments.push(next);
            if result.is_ok() {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        result?;
        segments.extend_from_slice(snapshots);
        visit(slice(segments, entry.progress.clone()))
    }

    /// Passes the objects whose names have `prefix` and then a zxid of at least `from` to `visit`. Other names are
    /// skipped.
    fn visit_objects(
        &self,
        timeline: &Timeline,
        prefix: &str,
        from: i64,
        visit: Visitor<'_, BackupObject>,
    ) -> Result<(), BackupError> {
        let directory = format!("{ARCHIVE_DIR}/{timeline}");
        // A name with exactly this zxid is longer than the offset, so it sorts after it and is included.
        let after = format!("{prefix}{:016x}", from.max(0));
        let range = NameRange {
            prefix,
            after: Some(&after),
            ..NameRange::all(&directory)
        };
        self.location.visit(range, &mut |object| {
            let stored = BackupObject::parse(below_archive(&object.name), object.bytes);
            stored.map_or(ControlFlow::Continue(()), &mut *visit)
        })
    }
}

/// Returns a name without the top-level directory.
fn below_archive(name: &str) -> &str {
    let below = name.strip_prefix(ARCHIVE_DIR).unwrap_or_default();
    below.strip_prefix('/').unwrap_or_default()
}

/// Returns the timeline whose `mark` object has this name.
fn marked_timeline(name: &str) -> Option<Timeline> {
    let (timeline, file) = name.split_once('/')?;
    if file != CHECKPOINT_OBJECT {
        return None;
    }
    timeline.parse().ok()
}

/// The names under the top-level directory.
#[derive(Default)]
struct Listing {
    objects: Vec<BackupObject>,
    /// The timelines that have a `mark` object.
    with_mark: Vec<Timeline>,
    foreign: Vec<String>,
}

impl Listing {
    fn timelines(&self) -> BTreeSet<&Timeline> {
        let timelines = self.objects.iter().map(|stored| &stored.timeline);
        timelines.chain(&self.with_mark).collect()
    }

    /// Combines the names with the checkpoints. A `mark` object that could not be decoded counts as foreign.
    fn into_catalog(
        mut self,
        checkpoints: &BTreeMap<Timeline, Option<StoredCheckpoint>>,
    ) -> Catalog {
        let mut marks = Vec::new();
        for (timeline, checkpoint) in checkpoints.clone() {
            match checkpoint {
                Some(read) => marks.push((timeline, read.progress, read.continued_in)),
                None if self.with_mark.contains(&timeline) => {
                    self.foreign.push(mark_name(&timeline))
                }
                None => {}
            }
        }
        Catalog::new(self.objects, marks, self.foreign)
    }
}

/// Joins the segments of one timeline for [`Detail::Ranges`].
struct LogRanges {
    coverage: LogCoverage,
    ranges: Vec<BackupObject>,
    conflicts: Vec<BackupObject>,
}

impl LogRanges {
    fn new() -> LogRanges {
        LogRanges {
            coverage: LogCoverage::after(0),
            ranges: Vec::new(),
            conflicts: Vec::new(),
        }
    }

    fn add(&mut self, segment: BackupObject) {
        let group = self.coverage.add(segment);
        self.join(&group);
    }

    /// Returns one segment for each range without a gap, and those that contradict each other.
    fn finish(mut self) -> Vec<BackupObject> {
        let group = self.coverage.end_group();
        self.join(&group);
        [self.ranges, self.conflicts].concat()
    }

    /// Adds a group of overlapping segments to the ranges. Those that contradict each other stay apart, so that the
    /// catalog reports them.
    fn join(&mut self, group: &[BackupObject]) {
        let (conflicts, segments) = partition_conflicts(group);
        self.conflicts.extend(conflicts.into_iter().cloned());
        for segment in segments {
            match self.ranges.last_mut() {
                // The segment overlaps or continues the last range. Otherwise it follows a gap, and starts a new one.
                Some(range) if segment.zxid() <= range.upto() => extend(range, segment),
                _ => self.ranges.push(segment.clone()),
            }
        }
    }
}

/// Makes the segment that stands for a range also cover `segment`, which overlaps or continues it.
fn extend(range: &mut BackupObject, segment: &BackupObject) {
    range.bytes += segment.bytes;
    let end = segment.end();
    // Both are segments, so the patterns always match. The end moves only if `segment` reaches further.
    if let BackupObjectKind::Piece {
        last,
        last_ms,
        last_sum,
        ..
    } = &mut range.kind
        && let Some(fingerprint) = end.fingerprint
        && end.zxid > *last
    {
        *last = end.zxid;
        *last_ms = fingerprint.time_ms;
        *last_sum = fingerprint.checksum;
    }
}
