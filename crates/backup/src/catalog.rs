//! Determines what can be restored from the object names, without reading the objects.

use std::collections::{BTreeMap, HashMap};

use crate::error::BackupError;
use crate::lineage::{HistoryPosition, TxnFingerprint};
use crate::names::{BackupObject, BackupObjectKind, Timeline};
use crate::point_in_time::PointInTime;

/// All timelines at a backup location.
#[derive(Debug, Clone, Default)]
pub struct Catalog {
    /// The timelines, ordered by their end time, latest last.
    pub timelines: Vec<TimelineEntry>,
    /// Names of objects that are not part of a backup.
    pub foreign: Vec<String>,
}

/// The catalog entry of one timeline.
#[derive(Debug, Clone)]
pub struct TimelineEntry {
    /// The timeline's name.
    pub timeline: Timeline,
    /// The snapshots, oldest first.
    pub snapshots: Vec<BackupObject>,
    /// The log segments, in zxid order.
    pub pieces: Vec<BackupObject>,
    /// The checkpoint written by the member that uploads the backup.
    pub progress: Option<TimelineCheckpoint>,
    /// The restorable ranges.
    pub spans: Vec<RestorableRange>,
    /// The ranges that cannot be restored: between two spans, or between the last span and the
    /// checkpoint.
    pub gaps: Vec<RestorableRange>,
    /// Total size of all objects in bytes.
    pub bytes: u64,
    /// The timeline that supersedes this one, if two members of the ensemble each started one.
    pub continued_in: Option<Timeline>,
}

/// An inclusive range of restore points.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RestorableRange {
    /// The first zxid.
    pub from: i64,
    /// The time of `from`, as Unix time in milliseconds.
    pub from_ms: i64,
    /// The last zxid.
    pub upto: i64,
    /// The time of `upto`, or a later time up to which no further transaction was committed, as
    /// Unix time in milliseconds.
    pub upto_ms: i64,
    /// The zxid of the span's first snapshot, after which its log starts. A gap has no snapshot, and repeats `from` here.
    start: i64,
}

impl RestorableRange {
    /// Returns whether the span contains the entire log range that `snapshot` needs.
    fn has(&self, snapshot: &BackupObject) -> bool {
        self.start <= snapshot.zxid() && snapshot.upto() <= self.upto
    }

    /// Returns the gap from the end of this span to a later point. Its `from` is the last point that is still restorable.
    fn gap_upto(&self, upto: i64, upto_ms: i64) -> RestorableRange {
        RestorableRange {
            start: self.upto,
            from: self.upto,
            from_ms: self.upto_ms,
            upto,
            upto_ms,
        }
    }
}

/// A timeline's checkpoint: the position up to which the backup is complete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimelineCheckpoint {
    /// The zxid of the last stored transaction.
    pub zxid: i64,
    /// No later transaction was committed before this Unix time in milliseconds.
    pub time_ms: i64,
    /// The latest restorable point, as Unix time in milliseconds. It precedes `time_ms` only while
    /// a snapshot upload is pending, at the start of a timeline or after a gap.
    pub restorable_ms: i64,
    /// The server ID or host name of the writer.
    pub member: String,
}

/// Identifies a timeline's last transaction. A server whose log has the same transaction continues
/// the timeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastTransaction {
    /// The transaction's zxid.
    pub zxid: i64,
    /// The transaction's Unix time in milliseconds.
    pub time_ms: i64,
    /// The Adler-32 of its log entry, as in `zooid_store::log_reader::LogEntry::checksum`.
    pub checksum: u32,
}

/// The snapshot and log segments needed to reach a restore point.
#[derive(Debug, Clone)]
pub struct RestoreChain {
    /// The timeline that the objects belong to.
    pub timeline: Timeline,
    /// The base snapshot.
    pub snapshot: BackupObject,
    /// The segments to replay, in order. They may overlap.
    pub pieces: Vec<BackupObject>,
    /// The restore point at which replay stops.
    pub at: PointInTime,
}

/// The retention policy. If both limits are set, the one that retains more applies. If neither is
/// set, everything is retained.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Retention {
    /// Keeps every point in the last `age_ms` milliseconds restorable.
    pub age_ms: Option<i64>,
    /// Retains this many snapshots, and everything after the oldest of them.
    pub snapshots: Option<usize>,
}

/// How long segments that a larger one supersedes are retained, for readers still using them.
const SUPERSEDED_RETENTION_MS: i64 = 6 * 3_600_000;

/// A timeline that ended less than this many milliseconds before another may belong to a failed
/// ensemble whose backup is now needed.
pub(crate) const TIMELINE_AMBIGUITY_MS: i64 = 7 * 86_400_000;

impl Catalog {
    /// Groups objects by their timeline. Each of `marks` has a timeline, its checkpoint, and the timeline that
    /// supersedes it.
    pub(crate) fn new(
        objects: impl IntoIterator<Item = BackupObject>,
        mut marks: Vec<(Timeline, TimelineCheckpoint, Option<Timeline>)>,
        foreign: Vec<String>,
    ) -> Catalog {
        let mut entries = BTreeMap::<Timeline, Vec<BackupObject>>::new();
        for stored in objects {
            entries
                .entry(stored.timeline.clone())
                .or_default()
                .push(stored);
        }
        // A timeline that has a checkpoint but no objects restores nothing, and gets no entry.
        let mut timelines: Vec<TimelineEntry> = entries
            .into_iter()
            .map(|(timeline, objects)| {
                let mark = marks.iter().position(|(of, ..)| *of == timeline);
                let (mark, continued_in) = match mark.map(|at| marks.swap_remove(at)) {
                    Some((_, mark, continued_in)) => (Some(mark), continued_in),
                    None => (None, None),
                };
                TimelineEntry {
                    continued_in,
                    ..TimelineEntry::new(timeline, objects, mark)
                }
            })
            .collect();
        timelines.sort_by_key(TimelineEntry::last_ms);
        Catalog { timelines, foreign }
    }

    /// Returns the catalog that would result from removing the named objects.
    pub fn without(&self, names: &[String]) -> Catalog {
        let entries = self.timelines.iter();
        let marks = entries.clone().filter_map(|entry| {
            let mark = entry.progress.clone()?;
            Some((entry.timeline.clone(), mark, entry.continued_in.clone()))
        });
        let objects = entries.flat_map(TimelineEntry::objects);
        let objects = objects.filter(|stored| !names.contains(&stored.name()));
        Catalog::new(objects.cloned(), marks.collect(), self.foreign.clone())
    }

    /// Returns the timeline that a server should continue: the one whose last transaction is also
    /// in the server's log. `own` looks up a zxid in that log, and returns the transaction's Unix
    /// time in milliseconds and its Adler-32. If several timelines match, the one that ends latest wins.
    pub fn continued(
        &self,
        mut own: impl FnMut(i64) -> Option<(i64, u32)>,
    ) -> Option<&TimelineEntry> {
        let mut entries = self.timelines.iter().rev();
        entries.find(|entry| {
            entry
                .newest()
                .is_some_and(|newest| own(newest.zxid) == Some((newest.time_ms, newest.checksum)))
        })
    }

    /// Returns the objects needed to restore `at`, from `timeline` if given, or otherwise from the
    /// newest timeline that covers `at`.
    pub fn chain(
        &self,
        at: &PointInTime,
        timeline: Option<&Timeline>,
    ) -> Result<RestoreChain, BackupError> {
        let wanted =
            |entry: &&TimelineEntry| timeline.is_none_or(|timeline| *timeline == entry.timeline);
        let mut entries = self.timelines.iter().rev().filter(wanted).peekable();
        if entries.peek().is_none() {
            return Err(BackupError::NotCovered(match timeline {
                Some(timeline) => format!("the backup has no timeline {timeline}"),
                None => "the backup location holds no backup".to_owned(),
            }));
        }
        if let Some(chain) = entries.find_map(|entry| entry.chain(at)) {
            return Ok(chain);
        }
        // No timeline covers the point. The rest only builds an error that says what can be restored instead.
        let spans = self.timelines.iter().filter(wanted).flat_map(|l| &l.spans);
        // `first` is from the timeline that ends earliest, and `last` from the one that ends latest.
        let (Some(first), Some(last)) = (spans.clone().next(), spans.clone().last()) else {
            return Err(BackupError::NotCovered(
                "every snapshot in the backup is missing log segments that it needs".to_owned(),
            ));
        };
        // Any span covers `Latest`, so that arm cannot be reached here.
        let is_before = |span: &&RestorableRange| match at {
            PointInTime::Latest => false,
            PointInTime::Zxid(zxid) => span.upto < *zxid,
            PointInTime::Time(ms) => span.upto_ms < *ms,
        };
        let nearest = spans.filter(is_before).max_by_key(|span| span.upto_ms);
        let nearest = nearest.map_or(String::new(), |span| {
            let nearest = format_point(span.upto, span.upto_ms);
            format!("; the nearest earlier restorable point is {nearest}")
        });
        Err(BackupError::NotCovered(format!(
            "the backup cannot restore {at}: it begins with {} and ends with {}{nearest}",
            format_point(first.from, first.from_ms),
            format_point(last.upto, last.upto_ms),
        )))
    }

    /// Returns the objects that the retention policy allows to be removed. Each timeline's newest
    /// complete chain is always retained, because it may be the only backup of another ensemble.
    ///
    /// This considers only names and `now_ms`. Use `Archive::prune` to delete safely.
    pub fn outdated(&self, keep: &Retention, now_ms: i64) -> Vec<BackupObject> {
        let entries = self.timelines.iter();
        let old = entries.flat_map(|entry| entry.outdated(keep, now_ms));
        old.collect()
    }
}

/// Formats a restore point for a message.
fn format_point(zxid: i64, ms: i64) -> String {
    format!("{} (zxid {zxid:#x})", PointInTime::Time(ms))
}

impl TimelineEntry {
    /// Sorts the objects of a timeline, and works out which ranges they can restore.
    pub(crate) fn new(
        timeline: Timeline,
        objects: Vec<BackupObject>,
        mark: Option<TimelineCheckpoint>,
    ) -> TimelineEntry {
        let bytes = objects.iter().map(|stored| stored.bytes).sum();
        let (mut snapshots, mut pieces): (Vec<BackupObject>, Vec<BackupObject>) = objects
            .into_iter()
            .partition(|stored| matches!(stored.kind, BackupObjectKind::Snapshot { .. }));
        snapshots.sort_by_key(|stored| (stored.zxid(), stored.upto()));
        // Among segments with the same start, sort the longest first.
        pieces.sort_by_key(|stored| (stored.zxid(), std::cmp::Reverse(stored.upto())));
        let mut entry = TimelineEntry {
            timeline,
            snapshots,
            pieces,
            progress: mark,
            spans: Vec::new(),
            gaps: Vec::new(),
            bytes,
            continued_in: None,
        };
        entry.find_spans_and_gaps();
        entry
    }

    /// Returns all objects except the checkpoint.
    pub fn objects(&self) -> impl Iterator<Item = &BackupObject> {
        self.snapshots.iter().chain(&self.pieces)
    }

    /// Returns the last transaction, or `None` if the timeline has only snapshots.
    pub fn newest(&self) -> Option<LastTransaction> {
        let last = self.pieces.iter().max_by_key(|segment| segment.upto())?;
        match last.kind {
            BackupObjectKind::Piece {
                last,
                last_ms,
                last_sum,
                ..
            } => Some(LastTransaction {
                zxid: last,
                time_ms: last_ms,
                checksum: last_sum,
            }),
            // `pieces` has only segments.
            BackupObjectKind::Snapshot { .. } => None,
        }
    }

    /// Returns the last transaction as a position, or `None` if the timeline has only snapshots.
    pub fn last_position(&self) -> Option<HistoryPosition> {
        self.pieces
            .iter()
            .max_by_key(|segment| segment.upto())
            .map(BackupObject::end)
    }

    /// Returns the latest time in any object or the checkpoint, as Unix time in milliseconds.
    pub fn last_ms(&self) -> i64 {
        let objects = self.objects().map(BackupObject::time_ms);
        let mark = self.progress.as_ref().map(|mark| mark.time_ms);
        objects.chain(mark).max().unwrap_or_default()
    }

    /// Returns whether another timeline with the same history supersedes this one.
    pub fn is_continued(&self) -> bool {
        self.continued_in.is_some()
    }

    /// Returns whether "latest" could refer to this timeline even though `newest` ends later. That
    /// is the case if the two overlap in time, as those of two ensembles do, and this one ended
    /// recently.
    pub fn may_be_latest(&self, newest: &TimelineEntry) -> bool {
        // A timeline whose name has no start time overlaps no other.
        let began = |entry: &TimelineEntry| entry.timeline.start_time_ms().unwrap_or(i64::MAX);
        let (end, newest_end) = (self.last_ms(), newest.last_ms());
        let overlaps = began(self) <= newest_end && began(newest) <= end;
        overlaps && !self.spans.is_empty() && newest_end - end < TIMELINE_AMBIGUITY_MS
    }

    /// Returns the segments that contradict another one, because two ensembles wrote this timeline.
    /// No restore uses them.
    pub fn conflicts(&self) -> Vec<&BackupObject> {
        partition_conflicts(&self.pieces).0
    }

    /// Returns the restorable ranges. Each begins with a snapshot whose fuzzy window the log covers, and ends where the
    /// log after it does.
    fn restorable_spans(&self) -> Vec<RestorableRange> {
        let mut spans: Vec<RestorableRange> = Vec::new();
        for snapshot in &self.snapshots {
            // A snapshot within the previous span starts no new one: the same log follows it.
            if let Some(span) = spans.last_mut()
                && snapshot.zxid() <= span.upto
            {
                // This snapshot may be consistent at an earlier zxid than the previous, fuzzy one.
                if snapshot.upto() < span.from {
                    (span.from, span.from_ms) = (snapshot.upto(), snapshot.time_ms());
                }
                continue;
            }
            // Follow the log until it ends or has a gap.
            let last = self.segments_after(snapshot, |_| false).pop();
            let upto = last.map_or(snapshot.zxid(), BackupObject::upto);
            let covers_fuzzy_window = upto >= snapshot.upto();
            if covers_fuzzy_window {
                // The span ends at the snapshot's time if no log follows, or if the snapshot is dated after the last transaction.
                let last_ms = last.map_or(0, BackupObject::time_ms);
                spans.push(RestorableRange {
                    start: snapshot.zxid(),
                    from: snapshot.upto(),
                    from_ms: snapshot.time_ms(),
                    upto,
                    upto_ms: last_ms.max(snapshot.time_ms()),
                });
            }
        }
        spans
    }

    /// Sets `spans` and `gaps`. A checkpoint at the end of the last span extends its time, and one beyond it shows a gap.
    fn find_spans_and_gaps(&mut self) {
        let mut spans = self.restorable_spans();
        let between = |pair: &[RestorableRange]| pair[0].gap_upto(pair[1].from, pair[1].from_ms);
        self.gaps = spans.windows(2).map(between).collect();
        if let (Some(mark), Some(last)) = (&self.progress, spans.last_mut()) {
            if mark.zxid <= last.upto {
                // Nothing more was committed until the checkpoint's time, so the last state is valid until then. The log is
                // uploaded before its checkpoint, so the span may already end later.
                last.upto_ms = last.upto_ms.max(mark.time_ms);
            } else {
                self.gaps.push(last.gap_upto(mark.zxid, mark.time_ms));
            }
        }
        self.spans = spans;
    }

    /// Returns the contiguous segments that follow a snapshot, up to the first that satisfies
    /// `enough`. Where segments overlap, picks the one that reaches furthest. With `|_| false`, it continues to the next gap.
    pub(crate) fn segments_after(
        &self,
        snapshot: &BackupObject,
        enough: impl Fn(&BackupObject) -> bool,
    ) -> Vec<&BackupObject> {
        let mut chosen: Vec<&BackupObject> = Vec::new();
        let mut position = snapshot.zxid();
        let mut best: Option<&BackupObject> = None;
        let (_, undisputed) = partition_conflicts(&self.pieces);
        let mut segments = undisputed.into_iter().peekable();
        loop {
            // Segments are sorted by their start. Of those that leave no gap after `position`, find the one that ends last.
            while let Some(segment) = segments.next_if(|segment| segment.zxid() <= position) {
                if best.is_none_or(|best| segment.upto() > best.upto()) {
                    best = Some(segment);
                }
            }
            match best {
                Some(segment) if segment.upto() > position => {
                    chosen.push(segment);
                    position = segment.upto();
                    if enough(segment) {
                        return chosen;
                    }
                }
                // No segment continues the log: it ends here, or has a gap.
                _ => return chosen,
            }
        }
    }

    /// Returns the chain from a span's first snapshot to its end, or `None` if this timeline has no such snapshot.
    pub fn full_chain(&self, span: &RestorableRange) -> Option<RestoreChain> {
        let first = |one: &&BackupObject| one.zxid() == span.start && span.has(one);
        let snapshot = self.snapshots.iter().find(first)?;
        let pieces = self.segments_after(snapshot, |_| false).into_iter();
        Some(RestoreChain {
            timeline: self.timeline.clone(),
            snapshot: snapshot.clone(),
            pieces: pieces.cloned().collect(),
            at: PointInTime::Latest,
        })
    }

    /// Returns the newest snapshot at or before `at` and the segments that reach that point, if a span covers it.
    fn chain(&self, at: &PointInTime) -> Option<RestoreChain> {
        let covers = |span: &RestorableRange| match at {
            PointInTime::Latest => true,
            PointInTime::Zxid(zxid) => (span.from..=span.upto).contains(zxid),
            PointInTime::Time(ms) => (span.from_ms..=span.upto_ms).contains(ms),
        };
        // Every span covers `Latest`, so the search begins with the newest.
        let span = self.spans.iter().rev().find(|span| covers(span))?;
        let fits = |snapshot: &&BackupObject| span.has(snapshot) && snapshot.is_at_or_before(at);
        let snapshot = self.snapshots.iter().rev().find(fits)?;
        let enough = |segment: &BackupObject| match at {
            PointInTime::Latest => false,
            PointInTime::Zxid(zxid) => segment.upto() >= *zxid,
            // This segment contains the first transaction after the restore point.
            PointInTime::Time(ms) => segment.time_ms() > *ms,
        };
        let pieces = match at {
            // The snapshot is exactly that state, and `segments_after` would still return one segment.
            PointInTime::Zxid(zxid) if *zxid == snapshot.zxid() => Vec::new(),
            _ => self.segments_after(snapshot, enough),
        };
        Some(RestoreChain {
            timeline: self.timeline.clone(),
            snapshot: snapshot.clone(),
            pieces: pieces.into_iter().cloned().collect(),
            at: *at,
        })
    }

    /// Returns the objects before the oldest snapshot that the policy retains, and the superseded segments.
    fn outdated(&self, keep: &Retention, now_ms: i64) -> Vec<BackupObject> {
        let base = self.retention_bases(keep, now_ms).pop();
        let mut old = base.map_or_else(Vec::new, |base| self.before(base));
        for (segment, _) in self.superseded(now_ms) {
            if !old.contains(segment) {
                old.push(segment.clone());
            }
        }
        old
    }

    /// Returns the snapshots that could be the oldest retained one without violating the policy, oldest first. Without a
    /// limit there are none, so nothing is removed.
    pub(crate) fn retention_bases(&self, keep: &Retention, now_ms: i64) -> Vec<&BackupObject> {
        // A snapshot outside every span lacks the log of its fuzzy window, so it cannot replace older ones.
        let is_complete =
            |snapshot: &&BackupObject| self.spans.iter().any(|span| span.has(snapshot));
        let mut bases: Vec<&BackupObject> = self.snapshots.iter().filter(is_complete).collect();
        // Each limit allows some number of the oldest snapshots. With both, the one that retains more applies.
        // By age, a base must be at least `age_ms` old, so that the start of that period stays restorable.
        let allowed_by_age = keep.age_ms.map(|age_ms| {
            let since_ms = now_ms.saturating_sub(age_ms);
            let newest_aged = bases.iter().rposition(|it| it.time_ms() <= since_ms);
            newest_aged.map_or(0, |index| index + 1)
        });
        // By count, a base and the snapshots after it must number `count` or more, and at least one always stays.
        let allowed_by_count = keep
            .snapshots
            .map(|count| (bases.len() + 1).saturating_sub(count.max(1)));
        let allowed = allowed_by_age.into_iter().chain(allowed_by_count).min();
        bases.truncate(allowed.unwrap_or(0));
        bases
    }

    /// Returns the objects that no restore point from `base` onwards needs.
    pub(crate) fn before(&self, base: &BackupObject) -> Vec<BackupObject> {
        let newest = self.newest();
        let is_before = |stored: &&BackupObject| stored.precedes(base, newest);
        self.objects().filter(is_before).cloned().collect()
    }

    /// Returns each segment whose grace period has passed, with the longer segment that covers it. The period counts from the
    /// last transaction of the longer one. Conflicting segments are neither returned nor used as a cover.
    pub(crate) fn superseded(&self, now_ms: i64) -> Vec<(&BackupObject, &BackupObject)> {
        let mut superseded = Vec::new();
        // Among segments with the same start, the longest sorts first.
        let mut longest: Option<&BackupObject> = None;
        let (_, undisputed) = partition_conflicts(&self.pieces);
        for segment in undisputed {
            match longest {
                Some(longest) if segment.upto() <= longest.upto() => {
                    if longest.time_ms() < now_ms.saturating_sub(SUPERSEDED_RETENTION_MS) {
                        superseded.push((segment, longest));
                    }
                }
                _ => longest = Some(segment),
            }
        }
        superseded
    }
}

/// Splits segments into those that contradict another one and the rest, both in order.
pub(crate) fn partition_conflicts(
    segments: &[BackupObject],
) -> (Vec<&BackupObject>, Vec<&BackupObject>) {
    // The value that the names give each property, or `None` if they disagree.
    let mut agreed = HashMap::new();
    for (property, value) in segments.iter().flat_map(properties) {
        let agreed = agreed.entry(property).or_insert(Some(value));
        *agreed = agreed.filter(|agreed| *agreed == value);
    }
    // A name does not show which side is right, so every segment that states a disputed property is a conflict.
    let is_disputed = |(property, _)| agreed[&property].is_none();
    (segments.iter()).partition(|segment| properties(segment).any(is_disputed))
}

/// A property of a transaction that has one value in one history.
#[derive(PartialEq, Eq, Hash)]
enum Property {
    /// The zxid that follows this one.
    Successor(i64),
    /// The timestamp of the transaction with this zxid.
    Time(i64),
}

/// Returns what a segment's name states about its transactions.
fn properties(stored: &BackupObject) -> impl Iterator<Item = (Property, i64)> {
    let stated = match stored.kind {
        BackupObjectKind::Piece {
            first,
            after,
            last,
            first_ms,
            last_ms,
            ..
        } => Some([
            (Property::Successor(after), first),
            (Property::Time(first), first_ms),
            (Property::Time(last), last_ms),
        ]),
        BackupObjectKind::Snapshot { .. } => None,
    };
    stated.into_iter().flatten()
}

impl BackupObject {
    /// Whether no restore point from `base` onwards needs this object. `newest` is the timeline's last transaction.
    pub(crate) fn precedes(&self, base: &BackupObject, newest: Option<LastTransaction>) -> bool {
        match self.kind {
            BackupObjectKind::Snapshot { zxid, .. } => zxid < base.zxid(),
            BackupObjectKind::Piece { last, .. } => {
                let ends_before_replay = last <= base.zxid();
                // The segment with the timeline's last transaction stays: an ensemble identifies its timeline by it.
                let has_later_segment = newest.is_some_and(|it| last < it.zxid);
                ends_before_replay && has_later_segment
            }
        }
    }

    /// Whether the object has no transaction after `at`.
    pub(crate) fn is_at_or_before(&self, at: &PointInTime) -> bool {
        match at {
            PointInTime::Latest => true,
            PointInTime::Zxid(zxid) => self.upto() <= *zxid,
            PointInTime::Time(ms) => self.time_ms() <= *ms,
        }
    }

    /// Returns the last zxid whose effects the object may include, with a segment's fingerprint of it.
    pub(crate) fn end(&self) -> HistoryPosition {
        let fingerprint = match self.kind {
            BackupObjectKind::Snapshot { .. } => None,
            BackupObjectKind::Piece {
                last_ms, last_sum, ..
            } => Some(TxnFingerprint {
                time_ms: last_ms,
                checksum: last_sum,
            }),
        };
        HistoryPosition {
            zxid: self.upto(),
            fingerprint,
        }
    }

    /// Returns the zxid after which replay starts: a snapshot's zxid, or the zxid that precedes a
    /// segment's first transaction.
    pub fn zxid(&self) -> i64 {
        match self.kind {
            BackupObjectKind::Snapshot { zxid, .. } => zxid,
            BackupObjectKind::Piece { after, .. } => after,
        }
    }

    /// Returns the last zxid whose effects the object may include.
    pub fn upto(&self) -> i64 {
        match self.kind {
            BackupObjectKind::Snapshot { upto, .. } => upto,
            BackupObjectKind::Piece { last, .. } => last,
        }
    }

    /// Returns the time of the last transaction, as Unix time in milliseconds.
    pub fn time_ms(&self) -> i64 {
        match self.kind {
            BackupObjectKind::Snapshot { time_ms, .. } => time_ms,
            BackupObjectKind::Piece { last_ms, .. } => last_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use zooid_proto::Compression;

    fn stored(kind: BackupObjectKind) -> BackupObject {
        BackupObject {
            timeline: "t".parse().unwrap(),
            kind,
            checksum: 0,
            compression: Compression::Plain,
            zstd: true,
            encrypted: false,
            bytes: 1,
        }
    }

    /// Creates a snapshot object. In these tests, a transaction's time equals its zxid.
    fn snapshot(zxid: i64, upto: i64) -> BackupObject {
        let time_ms = upto;
        stored(BackupObjectKind::Snapshot {
            zxid,
            upto,
            time_ms,
        })
    }

    fn piece(after: i64, last: i64) -> BackupObject {
        stored(BackupObjectKind::Piece {
            first: after + 1,
            after,
            last,
            first_ms: after + 1,
            last_ms: last,
            last_sum: 0,
        })
    }

    fn catalog(objects: &[BackupObject]) -> Catalog {
        Catalog::new(objects.to_vec(), Vec::new(), Vec::new())
    }

    /// Determines by exhaustive search whether `zxid` can be restored.
    fn is_restorable(objects: &[BackupObject], zxid: i64) -> bool {
        let reaches = |start: i64| {
            let mut position = start;
            while position < zxid {
                let next = objects.iter().filter_map(|stored| match stored.kind {
                    BackupObjectKind::Piece { after, last, .. } if after <= position => Some(last),
                    _ => None,
                });
                match next.max().filter(|last| *last > position) {
                    Some(last) => position = last,
                    None => return false,
                }
            }
            true
        };
        let mut objects = objects.iter();
        objects.any(|stored| match stored.kind {
            BackupObjectKind::Snapshot {
                zxid: start, upto, ..
            } => upto <= zxid && reaches(start),
            BackupObjectKind::Piece { .. } => false,
        })
    }

    /// Asserts that the chain has no gap up to `zxid`.
    fn assert_contiguous(chain: &RestoreChain, zxid: i64) {
        assert!(chain.snapshot.upto() <= zxid);
        let mut position = chain.snapshot.zxid();
        for piece in &chain.pieces {
            assert!(piece.zxid() <= position, "a hole in {chain:?}");
            position = position.max(piece.upto());
        }
        assert!(position >= zxid, "{chain:?} does not reach {zxid}");
    }

    fn objects() -> impl Strategy<Value = Vec<BackupObject>> {
        let snapshots = prop::collection::vec((0..40_i64, 0..4_i64), 1..5);
        let pieces = prop::collection::vec((0..40_i64, 1..12_i64), 0..12);
        (snapshots, pieces).prop_map(|(snapshots, pieces)| {
            let snapshots = snapshots
                .into_iter()
                .map(|(at, more)| snapshot(at, at + more));
            let pieces = pieces.into_iter().map(|(at, len)| piece(at, at + len));
            // Object names are unique.
            let mut objects: Vec<BackupObject> = snapshots.chain(pieces).collect();
            objects.sort_by_key(BackupObject::name);
            objects.dedup();
            objects
        })
    }

    proptest! {
        #[test]
        fn a_contiguous_chain_is_found_whenever_one_exists(objects in objects()) {
            let catalog = catalog(&objects);
            for zxid in 0..60 {
                for at in [PointInTime::Zxid(zxid), PointInTime::Time(zxid)] {
                    let chain = catalog.chain(&at, None);
                    prop_assert_eq!(chain.is_ok(), is_restorable(&objects, zxid), "{} of {:?}", at, &catalog);
                    if let Ok(chain) = chain {
                        assert_contiguous(&chain, zxid);
                    }
                }
            }
            let last = catalog.timelines[0].spans.last().map(|span| span.upto);
            match (catalog.chain(&PointInTime::Latest, None), last) {
                (Ok(chain), Some(last)) => assert_contiguous(&chain, last),
                (latest, last) => prop_assert!(latest.is_err() && last.is_none()),
            }
        }

        #[test]
        fn retention_honours_its_limits(
            objects in objects(), count in 0..4_usize, since in 0..50_i64, now in 0..2_i64,
        ) {
            let now = 50 + now * SUPERSEDED_RETENTION_MS;
            let keep = Retention { age_ms: Some(now - since), snapshots: Some(count) };
            let old = catalog(&objects).outdated(&keep, now);
            let rest: Vec<BackupObject> =
                objects.iter().filter(|one| !old.contains(one)).cloned().collect();
            for zxid in since..60 {
                prop_assert_eq!(is_restorable(&objects, zxid), is_restorable(&rest, zxid), "zxid {} of {:?}", zxid, &rest);
            }
            let newest = |objects: &[BackupObject]| catalog(objects).timelines[0].newest();
            prop_assert_eq!(newest(&objects), newest(&rest));
            prop_assert_eq!(catalog(&objects).outdated(&Retention::default(), 0), []);
        }
    }

    #[test]
    fn names_say_what_they_say() {
        for one in [snapshot(5, 7), piece(1 << 32, (1 << 32) + 9)] {
            let name = one.name();
            let below = name.split_once('/').unwrap().1;
            assert_eq!(BackupObject::parse(below, 1), Some(one));
            assert_eq!(BackupObject::parse(&below.to_ascii_uppercase(), 1), None);
        }
        let name = piece(0xf, 0x1f).name();
        let times = "19700101T000000016Z-19700101T000000031Z";
        let zxids = "0000000000000010.000000000000000f-000000000000001f";
        let expected = format!("archive-1/t/log.{zxids}.{times}.00000000-00000000.zst");
        assert_eq!(name, expected);
    }

    #[test]
    fn the_backup_of_a_stopped_ensemble_is_retained() {
        let other = |stored: BackupObject| BackupObject {
            timeline: "other".parse().unwrap(),
            ..stored
        };
        let off = [snapshot(0, 0), piece(0, 5), snapshot(5, 5), piece(5, 9)];
        let on = [snapshot(0, 0), piece(0, 99)].map(other);
        let all = [&off[..], &on].concat();
        let keep = Retention {
            age_ms: Some(1),
            snapshots: None,
        };
        let old = catalog(&all).outdated(&keep, 1000);
        assert_eq!(old, off[..2]);
    }

    #[test]
    fn a_timeline_that_ended_long_ago_is_not_the_latest() {
        let line = |began_ms: i64, last_ms: i64| {
            let timeline = Timeline::begin(began_ms);
            let objects = [snapshot(began_ms, began_ms), piece(began_ms, last_ms)];
            let objects = objects.map(|stored| BackupObject {
                timeline: timeline.clone(),
                ..stored
            });
            TimelineEntry::new(timeline, objects.into(), None)
        };
        let short = line(5000, 9000);
        assert!(short.may_be_latest(&line(1000, 20_000)));
        assert!(!short.may_be_latest(&line(1000, 20_000 + TIMELINE_AMBIGUITY_MS)));
        // A restored ensemble abandoned the earlier timeline.
        assert!(!short.may_be_latest(&line(10_000, 20_000)));
    }

    #[test]
    fn a_server_continues_its_own_timeline() {
        let objects = [snapshot(0, 0), piece(0, 9)];
        let catalog = catalog(&objects);
        assert!(
            catalog
                .continued(|zxid| (zxid == 9).then_some((9, 0)))
                .is_some()
        );
        assert!(catalog.continued(|zxid| Some((zxid, 1))).is_none());
        assert!(catalog.continued(|_| None).is_none());
    }
}
