//! Finds the gaps and conflicts in a listing of log segments, in memory that does not grow with the listing.
//!
//! A segment has the transactions after the zxid `after` (`zxid()`), from `first` through `last` (`upto()`).

use serde::{Deserialize, Serialize};

use crate::catalog::partition_conflicts;
use crate::lineage::HistoryPosition;
use crate::names::{BackupObject, BackupObjectKind};

/// Only the newest gaps are kept. `zooid backup list` shows all of them.
pub(crate) const MAX_GAPS: usize = 8;

/// Overlapping segments are compared in groups of at most this many. A merged segment covers 120 by default.
const MAX_GROUP_SEGMENTS: usize = 4096;

/// A range of transactions that a backup lacks. The times are Unix milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// The last zxid before the range.
    #[serde(rename = "after_zxid", with = "hex_zxid")]
    pub after: i64,
    /// Its time, or 0 if that is unknown.
    pub after_ms: i64,
    /// The last zxid of the range.
    #[serde(rename = "upto_zxid", with = "hex_zxid")]
    pub upto: i64,
    /// When the backup continues.
    pub upto_ms: i64,
}

/// What the segments of a timeline cover after some zxid.
#[derive(Debug, Clone)]
pub struct LogCoverage {
    /// The highest zxid so far, or the one after which the listing began.
    end: i64,
    last: Option<BackupObject>,
    gaps: Vec<Gap>,
    has_conflict: bool,
    /// The latest segments, which overlap each other.
    group: Vec<BackupObject>,
}

impl LogCoverage {
    /// Starts with no segments. The log is expected to continue after `zxid`.
    pub(crate) fn after(zxid: i64) -> LogCoverage {
        LogCoverage {
            end: zxid,
            last: None,
            gaps: Vec::new(),
            has_conflict: false,
            group: Vec::new(),
        }
    }

    /// Adds the next segment in the order of names. Returns the group that it ends, or nothing if it joins that group. A
    /// snapshot is ignored.
    pub(crate) fn add(&mut self, segment: BackupObject) -> Vec<BackupObject> {
        let BackupObjectKind::Piece {
            first,
            after,
            first_ms,
            ..
        } = segment.kind
        else {
            return Vec::new();
        };
        // A segment that overlaps no earlier one starts a new group. The size limit bounds the memory.
        let ends_group = after >= self.end || self.group.len() >= MAX_GROUP_SEGMENTS;
        let ended = if ends_group {
            self.end_group()
        } else {
            Vec::new()
        };
        // Its name says that nothing lies between `after` and `first`, so an earlier segment that ends there contradicts it.
        // Before the first segment, `self.end` is only where the listing began, and need not be a transaction.
        let skips_previous_end = self.last.is_some() && after < self.end && self.end < first;
        self.has_conflict |= skips_previous_end;
        if after > self.end {
            // Nothing covers the zxids between the end so far and this segment. Only the newest gaps are kept.
            self.gaps.push(self.gap_upto(after, first_ms));
            self.gaps.drain(..self.gaps.len().saturating_sub(MAX_GAPS));
        }
        if segment.upto() > self.end {
            self.end = segment.upto();
            self.last = Some(segment.clone());
        }
        self.group.push(segment);
        ended
    }

    /// Checks the current group of overlapping segments for conflicts, and returns it. Call it after the last segment.
    pub(crate) fn end_group(&mut self) -> Vec<BackupObject> {
        let group = std::mem::take(&mut self.group);
        if group.len() > 1 {
            let (conflicts, _) = partition_conflicts(&group);
            self.has_conflict |= !conflicts.is_empty();
        }
        group
    }

    pub(crate) fn end(&self) -> i64 {
        self.end
    }

    /// The segment that reaches furthest.
    pub(crate) fn last(&self) -> Option<&BackupObject> {
        self.last.as_ref()
    }

    /// Whether two segments contradict each other, because two ensembles have written them.
    pub(crate) fn has_conflict(&self) -> bool {
        self.has_conflict
    }

    /// The gaps before and between the segments.
    pub(crate) fn inner_gaps(&self) -> &[Gap] {
        &self.gaps
    }

    /// Returns the gaps of a log that should reach `zxid`, which it had at `time_ms`.
    pub(crate) fn gaps_upto(&self, zxid: i64, time_ms: i64) -> Vec<Gap> {
        let at_end = (self.end < zxid).then(|| self.gap_upto(zxid, time_ms));
        self.gaps.iter().copied().chain(at_end).collect()
    }

    /// Returns the end of the log, if it reaches `zxid` without a gap or a conflict.
    pub(crate) fn end_if_complete(&self, zxid: i64) -> Option<HistoryPosition> {
        if self.has_conflict || self.has_gap_upto(zxid) {
            return None;
        }
        self.last().map(BackupObject::end)
    }

    /// Whether a log that should reach `zxid` has a gap, or ends earlier.
    pub(crate) fn has_gap_upto(&self, zxid: i64) -> bool {
        !self.gaps.is_empty() || self.end < zxid
    }

    /// Returns the gap from the current end of the log to `upto`.
    fn gap_upto(&self, upto: i64, upto_ms: i64) -> Gap {
        Gap {
            after: self.end,
            after_ms: self.last.as_ref().map_or(0, BackupObject::time_ms),
            upto,
            upto_ms,
        }
    }
}

/// Stores a zxid as in the other keys of a checkpoint.
pub(crate) mod hex_zxid {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use zooid_model::id::HexId;

    pub(crate) fn serialize<S: Serializer>(zxid: &i64, to: S) -> Result<S::Ok, S::Error> {
        HexId(*zxid).serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<i64, D::Error> {
        HexId::deserialize(from).map(|id| id.0)
    }
}
