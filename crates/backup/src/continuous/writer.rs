//! Uploads the log, the snapshots and the checkpoints of the timeline that a member writes.
//!
//! - A checkpoint records that it is complete with `restorable_ms == time_ms`.
//! - After a conflict, the writer closes the timeline.
//! - A *merge* uploads the small log segments of many rounds again as one, from the local log.

use zooid_proto::zxid::counter;

use super::host::{ArchiverHost, LogUpload, SnapshotRequest};
use super::invariant::invariant;
use super::inventory::Inventory;
use super::lease::RELEASED;
use super::member::{ArchiverOptions, BackupMember, Relation};
use crate::catalog::TimelineCheckpoint;
use crate::checkpoint::{CheckpointDetails, StoredCheckpoint};
use crate::coverage::Gap;
use crate::error::BackupError;
use crate::key_history::KeyHistory;
use crate::keys::EncryptionKeys;
use crate::lineage::HistoryPosition;
use crate::mutations::Rule;
use crate::names::{BackupObject, Timeline};

/// The size limit of a merged log segment.
const MAX_MERGED_BYTES: usize = 8 << 20;
/// The time span after which log segments are merged, which gives fewer than 200 per day.
const MERGE_INTERVAL_MS: i64 = 10 * 60_000;
const FIRST_RETENTION_DELAY_MS: i64 = 60_000;
const RETENTION_INTERVAL_MS: i64 = 3_600_000;

/// How far this process has archived a timeline, and what it still owes.
#[derive(Debug)]
pub(super) struct TimelineWriter {
    options: ArchiverOptions,
    /// The last archived transaction. Earlier ones are archived too, except for gaps.
    pub(super) position: HistoryPosition,
    pub(super) keys: KeyHistory,
    /// No later transaction was committed before this Unix time.
    pub(super) time_ms: i64,
    /// The latest restorable time that its checkpoint claims.
    pub(super) restorable_ms: i64,
    /// The time in the last checkpoint that is known to be stored.
    pub(super) checkpoint_ms: i64,
    /// An older snapshot has other keys, or may lack its log.
    min_snapshot_zxid: i64,
    unmerged: Option<UnmergedSegments>,
    retention_due_ms: i64,
    /// Set once it has marked the timeline as superseded. It then writes nothing more.
    pub(super) has_closed_timeline: bool,
}

/// The most recent log segments, which will be merged into one.
#[derive(Debug)]
struct UnmergedSegments {
    /// The zxid that precedes the first segment.
    after: i64,
    count: usize,
    bytes: usize,
    since_ms: i64,
}

impl TimelineWriter {
    /// Continues after a checkpoint. It cancels the host's snapshot in progress, which may be of another timeline or have
    /// other keys.
    pub(super) fn new(
        host: &mut impl ArchiverHost,
        options: ArchiverOptions,
        checkpoint: &StoredCheckpoint,
        keys: KeyHistory,
    ) -> TimelineWriter {
        host.cancel_snapshot();
        TimelineWriter::after(checkpoint, keys, options, host.now().mono_ms)
    }

    /// Returns the state that a checkpoint implies for the next writer, at the monotonic time `now_ms`.
    pub(super) fn after(
        checkpoint: &StoredCheckpoint,
        keys: KeyHistory,
        options: ArchiverOptions,
        now_ms: i64,
    ) -> TimelineWriter {
        let min_snapshot_zxid = match checkpoint.is_complete() {
            // The stored snapshots suffice, so there is no lower bound.
            true => 0,
            // The previous writer still owed a snapshot. Its lower bound is unknown, so only one from the checkpoint onwards is
            // safe.
            false => checkpoint.progress.zxid,
        };
        TimelineWriter {
            options,
            position: checkpoint.position(),
            keys,
            time_ms: checkpoint.progress.time_ms,
            restorable_ms: checkpoint.progress.restorable_ms,
            checkpoint_ms: checkpoint.progress.time_ms,
            min_snapshot_zxid,
            unmerged: None,
            retention_due_ms: now_ms + FIRST_RETENTION_DELAY_MS,
            has_closed_timeline: false,
        }
    }

    /// Continues after the log that other members have stored.
    pub(super) fn skip_to(&mut self, end: HistoryPosition) {
        if end.zxid > self.position.zxid {
            self.position = end;
        }
    }

    /// Claims no restorable point until a snapshot of the current position is stored.
    fn require_snapshot(&mut self) {
        self.min_snapshot_zxid = self.position.zxid;
        self.restorable_ms = 0;
    }

    /// Records that the following objects have `keys`. Returns whether those keys have no snapshot yet, which is then due.
    pub(super) fn continue_with_keys(&mut self, keys: &EncryptionKeys) -> bool {
        self.keys.continue_with(keys, self.position.zxid);
        let needs_snapshot = self.keys.needs_snapshot();
        if needs_snapshot {
            self.require_snapshot();
        }
        needs_snapshot
    }

    /// Reacts to listed objects beyond its position, whose end has `relation` to the local history. It continues after those
    /// of other members, and records those of another ensemble as a conflict.
    pub(super) fn on_later_objects(
        &mut self,
        inventory: &mut Inventory,
        relation: Relation,
    ) -> Result<(), BackupError> {
        match relation {
            Relation::Own | Relation::Unknown => {
                // Only archived log moves the position. The log up to a later snapshot must still be uploaded.
                if let Some(end) = inventory.log_end() {
                    self.skip_to(end);
                }
            }
            Relation::Foreign => inventory.has_conflict = true,
            // Without a quorum, it cannot tell whether it lags or the objects are another ensemble's. The next round retries.
            Relation::Ahead => {
                let why = "the backup is ahead of this member, which has no quorum";
                return Err(BackupError::Usage(why.to_owned()));
            }
        }
        Ok(())
    }

    /// Requires a new snapshot if a fresh listing lacks one on which the checkpoint relies. `previous_snapshot_zxid` was the
    /// newest before that listing.
    pub(super) fn check_for_lost_snapshots(
        &mut self,
        inventory: &Inventory,
        previous_snapshot_zxid: i64,
    ) {
        // Whoever has only the current keys cannot restore from a snapshot with earlier ones.
        let has_lost_all_with_current_keys = self.keys.check_snapshots(&inventory.newest_objects());
        let has_lost_newest = inventory.contents.snapshot_zxid < previous_snapshot_zxid;
        // The comparison above misses this case if `previous_snapshot_zxid` is 0, as for a checkpoint that records no snapshot.
        let has_lost_all = inventory.snapshot.is_none() && self.restorable_ms > 0;
        if has_lost_all_with_current_keys || has_lost_newest || has_lost_all {
            tracing::warn!(
                "archived objects have disappeared from the backup; taking a new snapshot"
            );
            self.require_snapshot();
        }
    }

    /// Fails if a member with `keys` must not add log at this position. A conflict requires closing the timeline, and
    /// other keys must first be recorded in the checkpoint. Only the holder of the lease may do either.
    pub(super) fn check_append_without_lease(
        &self,
        inventory: &Inventory,
        keys: &EncryptionKeys,
    ) -> Result<(), BackupError> {
        let why = if inventory.has_conflict {
            "another ensemble has added objects to the timeline"
        } else if !inventory.has_keys_after(self.position.zxid, keys, &self.keys) {
            "this server's keys differ from the writer's"
        } else {
            return Ok(());
        };
        Err(BackupError::Usage(why.to_owned()))
    }

    /// Brings the archive up to date: first the log, then the checkpoint that covers it, then a snapshot if one is due.
    /// A member that may no longer write releases the lease after the log.
    pub(super) async fn advance(
        &mut self,
        host: &mut impl ArchiverHost,
        inventory: &mut Inventory,
        may_write: bool,
    ) -> Result<(), BackupError> {
        invariant!(
            !self.has_closed_timeline,
            "a closed timeline gets no objects"
        );
        // The order matters: read the clock, wait for a quorum, and then capture the member. `member.committed` then includes every
        // write that was acknowledged before `started`.
        let started = host.now();
        let has_quorum =
            may_write && (!Rule::QuorumBeforeCheckpoint.applies() || host.await_quorum().await);
        // The member has no valid data at the moment, as during a repair.
        let Some(member) = host.member()? else {
            return Ok(());
        };
        self.upload_log(host, inventory, member.committed).await?;
        // The time promises that no earlier write is missing. A standalone server knows that even in its last round, in which
        // `may_write` is false and no quorum is asked.
        if has_quorum || member.is_standalone {
            self.time_ms = started.wall_ms;
        }
        if !may_write {
            return self
                .write_checkpoint(host, inventory, &member, RELEASED)
                .await;
        }
        if started.mono_ms >= self.retention_due_ms {
            self.retention_due_ms = started.mono_ms + RETENTION_INTERVAL_MS;
            host.start_retention(&inventory.timeline);
        }
        // Without a quorum it stores no checkpoint. The lease must expire, because the other members may have a quorum.
        let writer_id = self.options.writer_id;
        let checkpointed = match has_quorum {
            true => {
                self.write_checkpoint(host, inventory, &member, writer_id)
                    .await
            }
            false => Ok(()),
        };
        // A restore needs snapshots but no checkpoint, so they are stored even if that write failed.
        let was_complete = self.is_complete(inventory);
        let has_new_snapshot = self.upload_snapshot(host, inventory).await?;
        if has_new_snapshot && !was_complete && has_quorum {
            // The other members learn at once that the timeline has become restorable.
            self.write_checkpoint(host, inventory, &member, writer_id)
                .await?;
        }
        checkpointed
    }

    /// Uploads the local log up to `committed`, records the parts that it lacks as gaps, and merges small segments. It
    /// then releases the log that no merge will read again.
    async fn upload_log(
        &mut self,
        host: &mut impl ArchiverHost,
        inventory: &mut Inventory,
        committed: i64,
    ) -> Result<(), BackupError> {
        let now_ms = host.now().mono_ms;
        while self.position.zxid < committed {
            match host
                .upload_log(&inventory.timeline, self.position.zxid, committed)
                .await?
            {
                LogUpload::Stored(segment, bytes) => {
                    // If the new segment would make the merged one too large, the earlier ones are merged now, and it starts the
                    // next group.
                    let is_full = |it: &mut UnmergedSegments| it.bytes + bytes > MAX_MERGED_BYTES;
                    let full = self.unmerged.take_if(is_full);
                    self.add_segment(&segment, bytes, now_ms);
                    merge(host, &inventory.timeline, full, segment.zxid()).await?;
                }
                LogUpload::Missing(upto) => self.skip_gap(inventory, upto, host.now().wall_ms),
                // The first zxid of an epoch (counter 0) has no transaction, so the log is expected to end before it.
                LogUpload::End if counter(committed) == 0 => break,
                // A quorum can commit without this member, whose disk may hang.
                LogUpload::End => {
                    let why = format!(
                        "the local log ends before the committed zxid {committed:#x}: the disk is too slow"
                    );
                    return Err(BackupError::Usage(why));
                }
            }
        }
        let due = self
            .unmerged
            .take_if(|it| now_ms - it.since_ms >= MERGE_INTERVAL_MS);
        merge(host, &inventory.timeline, due, self.position.zxid).await?;
        let archived = self.position.zxid;
        // The next merge reads the unmerged transactions from the local log again, so those must stay.
        let needed_after = self.unmerged.as_ref().map_or(archived, |it| it.after);
        invariant!(needed_after <= archived, "only archived log is merged");
        host.release_log(archived, needed_after);
        Ok(())
    }

    /// Moves past a segment that was just stored, and counts it for the next merge.
    fn add_segment(&mut self, segment: &BackupObject, bytes: usize, now_ms: i64) {
        invariant!(
            segment.zxid() == self.position.zxid,
            "segments are contiguous"
        );
        self.position = segment.end();
        let unmerged = self.unmerged.get_or_insert(UnmergedSegments {
            after: segment.zxid(),
            count: 0,
            bytes: 0,
            since_ms: now_ms,
        });
        unmerged.count += 1;
        unmerged.bytes += bytes;
    }

    /// Moves past the transactions up to `upto`, which the local log lacks, and records them as a gap.
    fn skip_gap(&mut self, inventory: &mut Inventory, upto: i64, upto_ms: i64) {
        let after = self.position.zxid;
        self.position = upto.into();
        // A merged segment cannot span the gap.
        self.unmerged = None;
        if inventory.snapshot.is_none() {
            // Nothing is restorable yet, so nothing is lost: the timeline begins after the gap.
            return self.require_snapshot();
        }
        tracing::warn!(
            after = format_args!("{after:#x}"),
            upto = format_args!("{upto:#x}"),
            "transactions are missing from the local log: the backup has a gap unless another member has them"
        );
        let after_ms = self.time_ms;
        inventory.add_gap(Gap {
            after,
            after_ms,
            upto,
            upto_ms,
        });
    }

    /// Starts or continues the upload of a snapshot, if one is due. Returns whether it was stored in this round.
    async fn upload_snapshot(
        &mut self,
        host: &mut impl ArchiverHost,
        inventory: &mut Inventory,
    ) -> Result<bool, BackupError> {
        let Some(request) = self.due_snapshot(inventory, host.now().wall_ms) else {
            // One in progress is no longer needed.
            host.cancel_snapshot();
            return Ok(false);
        };
        let Some(stored) = host.upload_snapshot(&inventory.timeline, request).await? else {
            return Ok(false);
        };
        tracing::info!(
            zxid = format_args!("{:#x}", stored.zxid()),
            bytes = stored.bytes,
            "archived a snapshot"
        );
        self.keys.add_snapshot(&stored);
        inventory.set_snapshot(Some(stored));
        Ok(true)
    }

    /// Describes the snapshot that is due: at once if the end of the timeline is not restorable, and otherwise periodically
    /// if there are new transactions.
    fn due_snapshot(&self, inventory: &Inventory, wall_ms: i64) -> Option<SnapshotRequest> {
        let is_complete = self.is_complete(inventory);
        let newest = inventory.snapshot.as_ref();
        let from = match newest {
            Some(newest) if is_complete => {
                let has_new_transactions = newest.zxid() < self.position.zxid;
                let is_old = wall_ms - newest.time_ms() >= self.options.snapshot_interval_ms;
                if !(has_new_transactions && is_old) {
                    return None;
                }
                // Any snapshot after the archived one will do.
                newest.zxid() + 1
            }
            // The timeline is not complete. The oldest usable snapshot makes the longest period restorable.
            _ => self.first_usable_snapshot_zxid(inventory),
        };
        Some(SnapshotRequest {
            from,
            upto: self.position.zxid,
            wants_oldest: !is_complete,
            // Of two snapshots of one state a restore takes the later, so the host needs to know the archived one.
            previous: newest.map(|it| (it.zxid(), it.time_ms())),
        })
    }

    /// The lowest zxid of a snapshot from which the log reaches the end of the timeline, with the current keys.
    fn first_usable_snapshot_zxid(&self, inventory: &Inventory) -> i64 {
        self.min_snapshot_zxid.max(inventory.log_start())
    }

    /// Whether the current keys restore the timeline up to its end.
    fn is_complete(&self, inventory: &Inventory) -> bool {
        let from = self.first_usable_snapshot_zxid(inventory);
        // The archived log must continue from the snapshot without a gap, and must have reached its end.
        let is_usable = |it: &BackupObject| from <= it.zxid() && it.upto() <= self.position.zxid;
        !self.keys.needs_snapshot() && inventory.snapshot.as_ref().is_some_and(is_usable)
    }

    /// Writes the checkpoint. It renews the lease with this process's `writer_id`, and releases it with [`RELEASED`].
    pub(super) async fn write_checkpoint(
        &mut self,
        host: &impl ArchiverHost,
        inventory: &Inventory,
        member: &BackupMember,
        writer_id: i64,
    ) -> Result<(), BackupError> {
        let restorable_ms = match self.is_complete(inventory) {
            true => self.time_ms,
            // It claims no more than before, and nothing beyond a gap after the newest snapshot. It also stays below `time_ms`,
            // because equal times would mark the checkpoint as complete.
            false => self
                .restorable_ms
                .min(self.time_ms - 1)
                .min(inventory.restorable_limit_ms().unwrap_or(i64::MAX)),
        };
        let mark = TimelineCheckpoint {
            zxid: self.position.zxid,
            time_ms: self.time_ms,
            restorable_ms,
            member: member.name.clone(),
        };
        let checkpoint = StoredCheckpoint {
            writer_id: Some(writer_id),
            ..StoredCheckpoint::new(mark, self.position.fingerprint)
        };
        invariant!(checkpoint.is_complete() == self.is_complete(inventory));
        let mut contents = inventory.contents.clone();
        if !Rule::GapsAreRecorded.applies() {
            contents.gaps.clear();
        }
        let details = CheckpointDetails {
            history: member.history.clone(),
            keys: self.keys.clone(),
            contents: Some(contents),
        };
        host.write_checkpoint(&inventory.timeline, checkpoint, details)
            .await?;
        // These describe the stored checkpoint, so they change only after the write has succeeded.
        self.restorable_ms = restorable_ms;
        self.checkpoint_ms = self.time_ms;
        Ok(())
    }
}

/// Archives small segments again as one. A later retention pass removes the originals.
async fn merge(
    host: &mut impl ArchiverHost,
    timeline: &Timeline,
    segments: Option<UnmergedSegments>,
    upto: i64,
) -> Result<(), BackupError> {
    if let Some(segments) = segments.filter(|it| it.count > 1) {
        // If the local log no longer has them, nothing is lost: the originals stay.
        host.upload_log(timeline, segments.after, upto).await?;
    }
    Ok(())
}
