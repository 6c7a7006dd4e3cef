//! Compares the timelines of one location: which of them a restore point can mean, and what is missing between them.
//!
//! - A timeline is *recent* for a week ([`TIMELINE_AMBIGUITY_MS`]) after its last write: its ensemble may have just failed.

use std::collections::BTreeMap;

use zooid_proto::zxid::epoch;

use crate::archive::Archive;
use crate::catalog::{Catalog, RestoreChain, TIMELINE_AMBIGUITY_MS, TimelineEntry};
use crate::checkpoint::CheckpointDetails;
use crate::coverage::Gap;
use crate::error::BackupError;
use crate::mutations::Rule;
use crate::names::{BackupObject, EpochHistory, Timeline};
use crate::point_in_time::PointInTime;

/// A time in the backup that is further than this in the future was written with a wrong clock.
pub(crate) const MAX_CLOCK_SKEW_MS: i64 = 5 * 60_000;

/// A catalog, and what the checkpoints record about its timelines.
#[derive(Debug)]
pub struct TimelineRelations<'a> {
    catalog: &'a Catalog,
    details: BTreeMap<&'a Timeline, CheckpointDetails>,
}

impl<'a> TimelineRelations<'a> {
    /// Reads the checkpoints, unless there is only one timeline. This call blocks.
    pub fn read(archive: &Archive, catalog: &'a Catalog) -> Result<Self, BackupError> {
        TimelineRelations::new(catalog, |timeline| match catalog.timelines.len() {
            // A single timeline has nothing to be compared with.
            1 => Ok(None),
            _ => Ok(archive
                .inner
                .read_checkpoint(timeline)?
                .map(|(_, details)| details)),
        })
    }

    /// Collects the details in each timeline's checkpoint with `read`. They are empty for a timeline without one.
    pub(crate) fn new(
        catalog: &'a Catalog,
        read: impl Fn(&Timeline) -> Result<Option<CheckpointDetails>, BackupError>,
    ) -> Result<Self, BackupError> {
        let mut details = BTreeMap::new();
        for entry in &catalog.timelines {
            details.insert(&entry.timeline, read(&entry.timeline)?.unwrap_or_default());
        }
        Ok(TimelineRelations { catalog, details })
    }

    /// Returns the other timelines that a request for the point of `chain` could mean, latest first.
    ///
    /// If there is one, the operator must choose. A chain from another catalog has none.
    pub fn alternatives(&self, chain: &RestoreChain, now_ms: i64) -> Vec<&'a TimelineEntry> {
        let entries = self.catalog.timelines.iter().rev();
        let Some(chosen) = entries.clone().find(|it| it.timeline == chain.timeline) else {
            return Vec::new();
        };
        // The catalog takes the timeline with the highest end time for the latest. If a wrong clock has written that time, any
        // other timeline that restores something may be the real latest.
        let ends_in_future = chosen.last_ms() > now_ms + MAX_CLOCK_SKEW_MS;
        let is_alternative = |other: &&TimelineEntry| {
            let covers = || self.catalog.chain(&chain.at, Some(&other.timeline)).is_ok();
            match chain.at {
                // A continued timeline is represented by the one that supersedes it.
                _ if other.timeline == chosen.timeline || other.is_continued() => false,
                PointInTime::Latest if ends_in_future => !other.spans.is_empty(),
                PointInTime::Latest => {
                    // `chosen` ends last, but may be another ensemble's. In the order of the tests: it overlaps a recent `other` in
                    // time, replaced it (two tests), or is its clone.
                    other.may_be_latest(chosen)
                        || restarts_at_lower_zxid(chosen, other)
                        || self.has_displaced(chosen, other)
                        || self.may_be_from_clone(chain, chosen, other, chosen.last_ms())
                }
                // Even if `other` does not cover that time, the operator may want the original instead of its clone.
                PointInTime::Time(ms) => {
                    covers() || self.may_be_from_clone(chain, chosen, other, ms)
                }
                PointInTime::Zxid(_) => covers(),
            }
        };
        entries.filter(is_alternative).collect()
    }

    /// Returns the timeline of the same ensemble that ended before `entry` began, and the transactions that both lack.
    /// Returns `None` if the checkpoint records no such timeline or it was deleted, if `entry` restores nothing yet, if
    /// retention has since passed that gap, or if it was filled.
    pub fn gap_before(&self, entry: &TimelineEntry) -> Option<(&'a Timeline, Gap)> {
        let contents = self.details.get(&entry.timeline)?.contents.as_ref()?;
        let recorded = contents.predecessor.as_ref()?;
        // A timeline that has lost its objects records itself as its predecessor. That is no gap between two timelines.
        let mut entries =
            (self.catalog.timelines.iter()).filter(|it| it.timeline != entry.timeline);
        let earlier = entries.find(|it| recorded.is(&it.timeline))?;
        // The recorded gap ends at the timeline's first snapshot. If the oldest one is now later, retention has deleted it.
        let has_expired = entry.snapshots.first()?.zxid() > recorded.gap.upto;
        let first = entry.spans.first()?;
        // `zooid backup` can extend the earlier timeline from the log of a removed member.
        // A span across the whole gap fills it, unless the histories have parted: that span may then have a clone's transactions.
        let is_filled = self.last_common_zxid(entry, earlier).is_none()
            && (earlier.spans.iter())
                .any(|it| it.from <= recorded.gap.after && first.from <= it.upto);
        // Restores resume only at the first span, which need not begin where the recorded gap ends.
        let gap = Gap {
            upto: first.from,
            upto_ms: first.from_ms,
            ..recorded.gap
        };
        let is_empty = gap.upto <= gap.after;
        (!is_empty && !has_expired && !is_filled).then_some((&earlier.timeline, gap))
    }

    /// Whether `chain`, from the timeline `chosen`, may have a clone's transactions, while `other` may be the original's timeline.
    ///
    /// Any of three signs suggests a clone. `other` must also be worth offering: it restores something, and is recent at `at_ms`.
    fn may_be_from_clone(
        &self,
        chain: &RestoreChain,
        chosen: &TimelineEntry,
        other: &TimelineEntry,
        at_ms: i64,
    ) -> bool {
        // The last zxid that the objects of the chain contain.
        let end =
            (chain.pieces.iter().map(BackupObject::upto)).fold(chain.snapshot.upto(), i64::max);
        // A writer closes its timeline when it finds a clone's objects in it.
        // What lies beyond its closing checkpoint may therefore be the clone's. This makes `chosen` itself suspect, so it
        // holds against every `other`.
        let passes_closing_checkpoint =
            chosen.is_continued() && chosen.progress.as_ref().is_some_and(|mark| mark.zxid < end);
        // The chain reaches past the point at which the two histories parted.
        let has_diverged = self
            .last_common_zxid(chosen, other)
            .is_some_and(|zxid| zxid < end);
        // `other` began first, and was still written when `chosen` began. An ensemble normally writes one timeline at a time, so
        // the overlap suggests two ensembles, and a clone begins after its original.
        let began_beside = other.timeline < chosen.timeline
            && chosen
                .timeline
                .start_time_ms()
                .is_some_and(|ms| ms <= other.last_ms());
        let is_recent = at_ms - other.last_ms() < TIMELINE_AMBIGUITY_MS;
        let is_restorable = !other.spans.is_empty();
        // A `Rule` always applies, except in the simulation test that disables it.
        (passes_closing_checkpoint || has_diverged || began_beside)
            && is_recent
            && is_restorable
            && Rule::RestoreAsks.applies()
    }

    /// Returns the last transaction that two timelines share, if their histories have parted without a fork, as a
    /// clone's does. Returns `None` if they have not, or if their epoch histories do not show it.
    fn last_common_zxid(&self, one: &TimelineEntry, other: &TimelineEntry) -> Option<i64> {
        let history = |entry: &TimelineEntry| {
            let end = entry.progress.as_ref().map_or(0, |mark| mark.zxid);
            (self.history(entry), end)
        };
        let ((one, end), (other, other_end)) = (history(one), history(other));
        one.divergence(end, other, other_end)
    }

    /// Whether `newest` has recently taken the place of another ensemble's timeline without a restore, as it does
    /// after all members have lost their data.
    fn has_displaced(&self, newest: &TimelineEntry, earlier: &TimelineEntry) -> bool {
        let is_recent = newest.last_ms() - earlier.last_ms() < TIMELINE_AMBIGUITY_MS;
        // A timeline that restores nothing is no alternative.
        let Some(last) = earlier.spans.last() else {
            return false;
        };
        let own = self.history(newest);
        // A fork into a later epoch means that an operator has replaced the earlier history on purpose.
        let is_restored = own.forks().any(|(_, forked)| forked > epoch(last.upto));
        // `newest` cannot descend from `earlier` if it began with an empty tree after that one's last zxid, or if the two began
        // the same epoch with different transactions.
        let is_unrelated = own.begins_after(last.upto) || own.conflicts_with(self.history(earlier));
        is_recent && !is_restored && is_unrelated
    }

    /// Returns the epoch history in a timeline's checkpoint, which is empty if unknown. `entry` must be in the catalog.
    fn history(&self, entry: &TimelineEntry) -> &EpochHistory {
        &self.details[&entry.timeline].history
    }
}

/// Returns whether `later` began after `earlier` ended, and at a lower zxid.
///
/// A restore or recovery always raises the zxid, so `later` then does not descend from `earlier`.
fn restarts_at_lower_zxid(later: &TimelineEntry, earlier: &TimelineEntry) -> bool {
    let first_zxid = later.objects().map(BackupObject::zxid).min().unwrap_or(0);
    let last_zxid = earlier.objects().map(BackupObject::upto).max().unwrap_or(0);
    // A name without a start time cannot rule it out.
    let follows = (later.timeline.start_time_ms()).is_none_or(|began| began > earlier.last_ms());
    follows && !earlier.spans.is_empty() && first_zxid < last_zxid
}
