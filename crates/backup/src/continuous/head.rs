//! Describes the end of each timeline at the location, and draws conclusions from comparing them.

use super::lease::{ArchiverTiming, released_checkpoint};
use super::member::{BackupMember, Relation};
use crate::checkpoint::{CheckpointDetails, Predecessor, StoredCheckpoint};
use crate::keys::EncryptionKeys;
use crate::lineage::HistoryPosition;
use crate::mutations::Rule;
use crate::names::Timeline;

/// A timeline's newest checkpoint, and how that relates to one member's history.
#[derive(Debug)]
pub(super) struct TimelineHead {
    pub(super) timeline: Timeline,
    pub(super) checkpoint: StoredCheckpoint,
    pub(super) details: CheckpointDetails,
    pub(super) relation: Relation,
    /// False if `checkpoint` is a substitute that was not read from the location.
    is_stored: bool,
}

/// Where a member's own timeline ended when it last listed the other timelines, and when that was.
#[derive(Debug, Clone, Copy)]
pub(super) struct TimelineProgress {
    pub(super) zxid: i64,
    pub(super) wall_ms: i64,
}

impl TimelineHead {
    /// Describes a timeline by the checkpoint that was read from the location.
    pub(super) fn stored(
        timeline: Timeline,
        checkpoint: StoredCheckpoint,
        details: CheckpointDetails,
        relation: Relation,
    ) -> TimelineHead {
        TimelineHead {
            timeline,
            checkpoint,
            details,
            relation,
            is_stored: true,
        }
    }

    /// Describes a timeline without a usable checkpoint, which is otherwise known to have reached `end` at `time_ms`.
    pub(super) fn inferred(
        timeline: Timeline,
        end: HistoryPosition,
        time_ms: i64,
        relation: Relation,
    ) -> TimelineHead {
        TimelineHead {
            timeline,
            // The substitute has no writer with a lease, and claims no restorable point.
            checkpoint: released_checkpoint(end, time_ms),
            details: CheckpointDetails::default(),
            relation,
            is_stored: false,
        }
    }

    /// The checkpoint, if it was read from the location.
    pub(super) fn stored_checkpoint(&self) -> Option<&StoredCheckpoint> {
        self.is_stored.then_some(&self.checkpoint)
    }

    /// The last archived zxid.
    pub(super) fn zxid(&self) -> i64 {
        self.checkpoint.progress.zxid
    }

    /// The zxid of the newest snapshot, or 0 if the checkpoint records none.
    pub(super) fn snapshot_zxid(&self) -> i64 {
        let contents = self.details.contents.as_ref();
        contents.map_or(0, |it| it.snapshot_zxid)
    }

    /// Whether no other timeline supersedes it.
    pub(super) fn is_open(&self) -> bool {
        self.checkpoint.continued_in.is_none()
    }

    /// Whether the checkpoint alone is enough to judge the timeline: it is closed, and so no candidate, or it says more about its
    /// history than a zxid.
    fn is_identified(&self) -> bool {
        !self.is_open()
            || self.checkpoint.fingerprint.is_some()
            || self.details.history.last_epoch().is_some()
            || self.details.contents.is_some()
    }

    /// Whether the checkpoint records encryption keys, and a member with `keys` would write plaintext.
    pub(super) fn is_key_missing(&self, keys: &EncryptionKeys) -> bool {
        !keys.encrypt() && !self.details.keys.is_empty()
    }

    /// Returns the checkpoint with which a process claims the lease. It changes only the writer.
    pub(super) fn claim(&self, member: &BackupMember, writer_id: i64) -> StoredCheckpoint {
        let mut claim = self.checkpoint.clone();
        claim.progress.member.clone_from(&member.name);
        claim.writer_id = Some(writer_id);
        claim
    }

    /// The last transaction that it shares with `member`, if a clone has continued it or the member is a clone. Returns `None` if
    /// it is not foreign, or the two epoch histories show no such point.
    fn last_common_zxid(&self, member: &BackupMember) -> Option<i64> {
        if self.relation != Relation::Foreign {
            return None;
        }
        let last_common = member.history.last_common(&self.details.history)?;
        // An epoch history does not record where its newest epoch ends, so the member may have stopped earlier.
        Some(last_common.min(member.last_transaction.unwrap_or(i64::MAX)))
    }

    /// Returns the gap that a new timeline of `member` would have after this one. Returns `None` if this one has no part
    /// of the member's history.
    fn as_predecessor(&self, member: &BackupMember) -> Option<Predecessor> {
        // Only a restore replaces a standalone server's tree. Its old zxids then mean other transactions, whatever the relation.
        let is_restored = member.is_standalone && member.state_replacements > 0;
        // `after` is the last transaction of the member's history that this timeline has.
        let after = match self.relation {
            Relation::Own | Relation::Unknown if is_restored => return None,
            Relation::Own | Relation::Unknown => self.zxid(),
            // Only the part before a clone has diverged counts. For `Ahead`, no such part is known.
            Relation::Foreign | Relation::Ahead => self.last_common_zxid(member)?,
        };
        let contents = self.details.contents.as_ref();
        // The gap before this timeline reaches beyond `after`, because it has no snapshot yet, or only a clone's. It then restores
        // nothing of the member's history, so the new timeline inherits that gap.
        if let Some(earlier) = contents.and_then(|it| it.predecessor.as_ref())
            && earlier.gap.upto > after
        {
            return Some(earlier.reopened());
        }
        let after_ms = self.checkpoint.progress.time_ms;
        Some(Predecessor::new(&self.timeline, after, after_ms))
    }
}

/// Returns the timelines that a member must compare with its history by their last segment: those without a checkpoint, and
/// those whose checkpoint has only a zxid. That takes a listing of their whole log, so none are returned if
/// one of `heads` is already `Own`.
pub(super) fn unidentified<'a>(
    timelines: &'a [Timeline],
    heads: &[TimelineHead],
) -> Vec<&'a Timeline> {
    if heads.iter().any(|it| it.relation == Relation::Own) {
        return Vec::new();
    }
    let is_identified = |timeline: &Timeline| {
        (heads.iter()).any(|it| it.timeline == *timeline && it.is_identified())
    };
    timelines.iter().filter(|it| !is_identified(it)).collect()
}

/// Returns a timeline of the same ensemble that makes `own` redundant. Of two twins the older one stays, so that both writers
/// choose the same. It must have reached `progress`, the end of `own` at the previous listing, and be restorable up to its end.
pub(super) fn older_twin<'a>(
    heads: &'a [TimelineHead],
    own: &Timeline,
    progress: TimelineProgress,
) -> Option<&'a TimelineHead> {
    if !Rule::YoungerTwinEnds.applies() {
        return None;
    }
    let can_replace_own = |it: &&TimelineHead| {
        it.relation == Relation::Own && it.zxid() >= progress.zxid && it.checkpoint.is_complete()
    };
    // Names sort by start time.
    let mut older = heads.iter().filter(|it| it.timeline < *own && it.is_open());
    older.find(can_replace_own)
}

/// Returns the latest timeline that another ensemble has written beside `own`. A restore then asks which one is meant.
/// `reported` is the previous result, and `progress` is where `own` ended at the previous listing.
pub(super) fn other_writer<'a>(
    heads: &'a [TimelineHead],
    own: &Timeline,
    reported: Option<&Timeline>,
    member: &BackupMember,
    progress: TimelineProgress,
    timing: ArchiverTiming,
) -> Option<&'a TimelineHead> {
    if !Rule::OtherWriterIsReported.applies() {
        return None;
    }
    let is_from_other_ensemble = |head: &&TimelineHead| {
        let written_ms = head.checkpoint.progress.time_ms;
        match head.relation {
            Relation::Foreign => {
                // A foreign timeline that ended before `own` began is only a former history, as after a restore, unless it is a
                // clone's. If the name of `own` has no time, an overlap cannot be ruled out.
                let overlaps_in_time = own.start_time_ms().is_none_or(|ms| written_ms > ms);
                let is_from_clone = head.last_common_zxid(member).is_some();
                overlaps_in_time || is_from_clone
            }
            // An idle clone has no transaction of its own, so it does not look foreign. It shows by renewing a checkpoint that this
            // ensemble passed more than a long lease ago, which is the most that a slow writer of its own is granted. Once
            // reported, it stays so while it is behind.
            Relation::Own | Relation::Unknown => {
                let is_renewed = written_ms > progress.wall_ms + timing.long_lease_ms();
                head.zxid() < progress.zxid && (is_renewed || reported == Some(&head.timeline))
            }
            // This member may only lag.
            Relation::Ahead => false,
        }
    };
    // A closed timeline has a known successor, and a run of the tool is no sign of a second ensemble.
    heads
        .iter()
        .filter(|it| it.timeline != *own && it.is_open() && !it.checkpoint.is_from_tool())
        .filter(is_from_other_ensemble)
        .max_by_key(|it| it.checkpoint.progress.time_ms)
}

/// Returns where the archived history of `member` ends, for a timeline that it begins. A restore or a loss of all
/// data starts a history without a predecessor. `previous` is the timeline that this process has left.
pub(super) fn predecessor(
    heads: &[TimelineHead],
    member: &BackupMember,
    previous: Option<&Predecessor>,
) -> Option<Predecessor> {
    if !Rule::PredecessorIsRecorded.applies() {
        return None;
    }
    // Only a server's continuous backup counts as a predecessor, not the one-off backups of the tool. Of the servers'
    // timelines, the one with the most of the member's history leaves the smallest gap.
    let furthest = heads
        .iter()
        .filter(|it| !it.checkpoint.is_from_tool())
        .filter_map(|it| it.as_predecessor(member))
        .max_by_key(|it| it.gap.after);
    // The heads can miss the timeline that this process has left. For example, clones of a standalone server stay in one epoch,
    // so their epoch histories do not show where they have diverged.
    furthest.or_else(|| previous.cloned())
}
