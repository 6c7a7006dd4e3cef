//! Performs the I/O of a member's rounds: reads the location, asks the state machine, and executes its step.

use super::findings::Findings;
use super::head::{self, TimelineHead};
use super::host::{ArchiverHost, LogUpload};
use super::inventory::Inventory;
use super::lease::{RELEASED, released_checkpoint};
use super::machine::{ArchiverStatus, Machine, SearchResult};
use super::member::{ArchiverOptions, BackupMember, Relation};
use super::tracked::{RoundStep, TrackedTimeline, log_start_of_new_timeline};
use super::writer::TimelineWriter;
use crate::catalog::TimelineEntry;
use crate::checkpoint::{CheckpointDetails, Predecessor, StoredCheckpoint};
use crate::error::BackupError;
use crate::key_history::{KeyHistory, require_encryption};
use crate::lineage::HistoryPosition;
use crate::mutations::Rule;
use crate::names::{EpochHistory, Timeline};

/// The backup of one member.
pub struct Archiver<H> {
    host: H,
    options: ArchiverOptions,
    machine: Machine,
}

/// One round of a member that has a timeline. It only borrows the machine's state, so cancelling it loses none.
struct TimelineRound<'a, H> {
    host: &'a mut H,
    options: ArchiverOptions,
    /// The member as it was at the start of the round.
    member: &'a BackupMember,
    tracked: &'a mut TrackedTimeline,
    findings: &'a mut Findings,
}

/// How a round on a timeline has ended.
enum RoundOutcome {
    /// The next round is due after the usual interval.
    Stay,
    /// The next round is due by this monotonic time, if that is earlier.
    StayUntil(i64),
    /// The member searches for a timeline that reaches `min_zxid`.
    Leave { min_zxid: i64 },
    /// The timeline was closed in favour of one with this name, which is yet to begin.
    Replace(Timeline),
}

impl<H: ArchiverHost> Archiver<H> {
    pub fn new(host: H, options: ArchiverOptions) -> Archiver<H> {
        Archiver {
            host,
            options,
            machine: Machine::new(options),
        }
    }

    pub fn host(&mut self) -> &mut H {
        &mut self.host
    }

    pub fn status(&self) -> ArchiverStatus {
        self.machine.status(self.host.now().wall_ms)
    }

    /// For how long the other members wait for a round of this one.
    pub fn round_timeout_ms(&self) -> i64 {
        self.options.timing().long_lease_ms()
    }

    /// Reports that the host's encryption keys have changed. A writer records them in its next round.
    pub fn on_new_keys(&mut self) {
        self.machine.on_new_keys();
    }

    /// Runs one round, and returns the monotonic time of the next. `is_last` marks the round after the server has
    /// stopped, which may follow a cancelled one.
    pub async fn round(&mut self, is_last: bool) -> Result<i64, BackupError> {
        let timing = self.options.timing();
        let started_ms = self.host.now().mono_ms;
        let next_ms = started_ms + timing.interval_ms;
        // The member has no valid data to back up, as before its first leader or during a repair.
        let Some(mut member) = self.host.member()? else {
            return Ok(next_ms);
        };
        if is_last {
            // A stopped server must release the lease, and neither claim nor begin a timeline.
            member.may_write = false;
        }
        self.machine.start_round(&member);
        if self.machine.is_searching() {
            self.search(&member).await?;
        }
        // The search has neither found nor begun a timeline.
        let Some((tracked, findings)) = self.machine.tracked_mut() else {
            return Ok(started_ms + timing.search_interval_ms(&member));
        };
        let mut round = TimelineRound {
            host: &mut self.host,
            options: self.options,
            member: &member,
            tracked,
            findings,
        };
        match round.run(is_last).await? {
            RoundOutcome::Stay => return Ok(next_ms),
            RoundOutcome::StayUntil(until_ms) => return Ok(next_ms.min(until_ms)),
            RoundOutcome::Leave { min_zxid } => self.machine.leave(min_zxid),
            RoundOutcome::Replace(successor) => {
                // If `begin` lacks a quorum, the next round searches. A `min_zxid` of 0 excludes no timeline from that search.
                self.machine.leave(0);
                // `begin` needs no heads to find the predecessor, because `leave` has remembered the closed timeline.
                self.begin(successor, &[]).await?;
            }
        }
        // Nothing is archived between two timelines, so the next round follows after the short pause that a claim also uses.
        Ok(self.host.now().mono_ms + timing.claim_ms())
    }

    /// Shows the machine all timelines at the location, and begins a new one if it says so.
    async fn search(&mut self, member: &BackupMember) -> Result<(), BackupError> {
        if !member.may_write {
            // Retaining its log could last forever: the location may be a directory on the writer's host, whose progress this
            // member never sees.
            self.host.release_log(member.committed, member.committed);
        }
        let heads = read_all_heads(&self.host, member).await?;
        match self.machine.choose(&heads, member, self.host.now()) {
            SearchResult::Found | SearchResult::Wait => Ok(()),
            SearchResult::Begin => {
                refuse_plaintext_beside(&self.host, &heads).await?;
                self.begin(self.host.new_timeline(), &heads).await
            }
        }
    }

    /// Stores the first checkpoint of a new timeline, beside those in `heads`, and makes this member its writer. Without a
    /// quorum it does nothing, and the search continues.
    async fn begin(
        &mut self,
        timeline: Timeline,
        heads: &[TimelineHead],
    ) -> Result<(), BackupError> {
        // The checkpoint promises that no write before `wall_ms` is missing. So read the clock, then catch up with a quorum, and
        // only then read the member's state, which has every write that was acknowledged by that time.
        let wall_ms = self.host.now().wall_ms;
        let has_quorum = self.host.await_quorum().await;
        let member = match self.host.member()? {
            Some(member) if has_quorum => member,
            _ => return Ok(()),
        };
        let first = match member.first_transaction_of(&timeline) {
            Some(zxid) => HistoryPosition {
                zxid,
                fingerprint: self.host.fingerprint(zxid)?,
            },
            // Its last transaction is unknown, or precedes a restore. The timeline then begins at a bare zxid.
            None => HistoryPosition::from(member.committed),
        };
        // The log begins after this zxid. It includes `first` if the local log has that transaction.
        let log_start = log_start_of_new_timeline(first);
        let mut inventory = Inventory::new(timeline.clone(), log_start);
        inventory.contents.predecessor =
            find_predecessor(&self.host, heads, &member, self.machine.findings())?;
        let mut keys = KeyHistory::default();
        keys.continue_with(self.host.keys(), log_start);

        // `start` only initialises the writer, with nothing restorable yet. The stored checkpoint has this process's ID.
        let start = released_checkpoint(first, wall_ms);
        let mut writer = TimelineWriter::new(&mut self.host, self.options, &start, keys);
        writer
            .write_checkpoint(&self.host, &inventory, &member, self.options.writer_id)
            .await?;
        if heads.is_empty() {
            tracing::info!(%timeline, "starting the backup");
        } else {
            tracing::warn!(%timeline, "starting a new backup timeline: the existing ones predate a restore, or belong to another ensemble");
        }
        let tracked = TrackedTimeline::begun(self.options, writer, inventory, first, wall_ms);
        self.machine.on_begun(tracked);
        Ok(())
    }
}

impl<H: ArchiverHost> TimelineRound<'_, H> {
    /// Reads the timeline's checkpoint, and performs the step that the machine chooses.
    async fn run(&mut self, is_last: bool) -> Result<RoundOutcome, BackupError> {
        let head = self.read_own_head().await?;
        let now_ms = self.host.now().mono_ms;
        let step = self
            .tracked
            .next_step(&head, self.member, is_last, self.findings, now_ms);
        match step {
            RoundStep::Leave {
                min_zxid,
                is_taken_by_clone,
            } => {
                if is_taken_by_clone {
                    tracing::warn!(timeline = %head.timeline, "a clone of this ensemble is writing to the same backup timeline; switching to another timeline; give each ensemble its own backup.location");
                }
                Ok(RoundOutcome::Leave { min_zxid })
            }
            RoundStep::Wait => Ok(RoundOutcome::Stay),
            RoundStep::Watch { until_ms } => {
                self.watch(&head).await?;
                Ok(RoundOutcome::StayUntil(until_ms))
            }
            RoundStep::Claim => self.claim(head).await,
            RoundStep::Resume => self.resume(head).await,
            RoundStep::Write => self.write().await,
            RoundStep::ReleaseLease(mut writer) => {
                writer
                    .write_checkpoint(self.host, &self.tracked.inventory, self.member, RELEASED)
                    .await?;
                Ok(RoundOutcome::Stay)
            }
            RoundStep::UploadRest => {
                self.upload_rest(&head).await?;
                Ok(RoundOutcome::Stay)
            }
        }
    }

    /// Reads the checkpoint of the member's timeline, and compares it with the local log unless that was done before.
    async fn read_own_head(&mut self) -> Result<TimelineHead, BackupError> {
        let timeline = self.tracked.timeline().clone();
        let (stored, details) = self.host.read_checkpoint(&timeline).await?;
        self.tracked.check_for_rollback(stored.as_ref());
        match stored {
            None => Ok(self.tracked.head_without_checkpoint()),
            Some(checkpoint) if self.tracked.is_verified(&checkpoint) => Ok(TimelineHead::stored(
                timeline,
                checkpoint,
                details,
                Relation::Own,
            )),
            Some(checkpoint) => {
                relate_checkpoint(self.host, timeline, checkpoint, details, self.member).await
            }
        }
    }

    /// Verifies another writer's progress, fills its gaps from the local log, and releases the log that is archived.
    async fn watch(&mut self, head: &TimelineHead) -> Result<(), BackupError> {
        let mark = &head.checkpoint.progress;
        // Listings back off, except while the end of the timeline is not known to be restorable.
        let must_list = self.tracked.start_watch(head);
        if must_list {
            let inventory = &mut self.tracked.inventory;
            inventory
                .refresh(self.host, mark.zxid, mark.time_ms)
                .await?;
            // A gap is filled only with transactions that the checkpoint covers and this member knows to be committed.
            let (keys, upto) = (&head.details.keys, mark.zxid.min(self.member.committed));
            inventory
                .fill_gaps(self.host, keys, upto, &self.member.history)
                .await?;
            // This updates the member's status. A twin that it returns is ignored, because only the writer closes a timeline.
            self.list_other_timelines().await?;
        }
        // Releasing comes last, because the gaps are filled from that log. With `None`, the timeline may have a clone's
        // transactions, so the member keeps its own.
        if let Some(restorable_ms) = self.tracked.confirmed_restorable_ms(head, self.host.keys()) {
            self.host.release_log(mark.zxid, mark.zxid);
            self.findings.restorable_ms = restorable_ms;
        }
        Ok(())
    }

    /// Stores the checkpoint again with this process's ID. The next round shows whether another member's claim came later.
    async fn claim(&mut self, head: TimelineHead) -> Result<RoundOutcome, BackupError> {
        // A member without a key must not take the lease of an encrypted timeline. Keys are recorded before their first use, so
        // the checkpoint alone does not prove encryption: the claim fails only if the newest objects are encrypted.
        if head.is_key_missing(self.host.keys()) {
            let (inventory, mark) = (&mut self.tracked.inventory, &head.checkpoint.progress);
            inventory
                .refresh(self.host, mark.zxid, mark.time_ms)
                .await?;
            require_encryption(self.host.keys(), &[inventory.newest_objects()])?;
        }
        let claim = head.claim(self.member, self.options.writer_id);
        self.host
            .write_checkpoint(&head.timeline, claim, head.details)
            .await?;
        self.tracked.on_claimed();
        let read_back_ms = self.host.now().mono_ms + self.options.timing().claim_ms();
        Ok(RoundOutcome::StayUntil(read_back_ms))
    }

    /// Becomes the writer after a confirmed claim: finds the end of the timeline, records any new keys, and uploads.
    async fn resume(&mut self, head: TimelineHead) -> Result<RoundOutcome, BackupError> {
        let (member, inventory) = (self.member, &mut self.tracked.inventory);
        let mut writer =
            TimelineWriter::new(self.host, self.options, &head.checkpoint, head.details.keys);
        list_end(self.host, &mut writer, inventory, member, self.findings).await?;
        // This fails if the member would add plaintext to an encrypted timeline.
        require_encryption(self.host.keys(), &[inventory.newest_objects()])?;
        let has_unused_keys = writer.continue_with_keys(self.host.keys());
        if has_unused_keys {
            // New keys are recorded before the first object that needs them.
            writer
                .write_checkpoint(self.host, inventory, member, self.options.writer_id)
                .await?;
        }
        tracing::info!(timeline = %head.timeline, after = format_args!("{:#x}", writer.position.zxid), "resuming the backup");
        self.tracked.on_resumed(writer);
        self.upload().await
    }

    /// Performs a writer's round: lists the location if that is due, and uploads. If the listing shows that another member
    /// has begun an older timeline of this ensemble, it closes this one.
    async fn write(&mut self) -> Result<RoundOutcome, BackupError> {
        // The background job that deletes expired objects lists the whole timeline. If it has finished, the inventory adopts its
        // result, and a listing is due.
        let retention_listing = self.host.take_full_listing();
        let must_list = self.tracked.start_write(retention_listing, self.member);
        let listed = match must_list {
            true => self.list_as_writer().await,
            false => Ok(None),
        };
        // A failed listing must not stop the uploads, so its error is returned after them.
        let outcome = self.upload().await?;
        match (outcome, listed?) {
            (RoundOutcome::Stay, Some(twin)) => {
                tracing::info!(timeline = %twin, "two members started a backup at the same time; continuing the older timeline");
                self.close(&twin).await?;
                // The search must accept the twin even if that is slightly behind this timeline.
                Ok(RoundOutcome::Leave { min_zxid: 0 })
            }
            // There is no twin, or the upload has already closed the timeline.
            (outcome, _) => Ok(outcome),
        }
    }

    /// Lists the end of the member's timeline, and then the other timelines. Returns its older twin, if it has one.
    async fn list_as_writer(&mut self) -> Result<Option<Timeline>, BackupError> {
        if let Some((writer, inventory)) = self.tracked.writer_mut() {
            let previous_snapshot_zxid = inventory.contents.snapshot_zxid;
            list_end(self.host, writer, inventory, self.member, self.findings).await?;
            self.tracked.on_end_listed(previous_snapshot_zxid);
        }
        self.list_other_timelines().await
    }

    /// Lets the writer upload its log, checkpoint and snapshot. A timeline with another ensemble's objects is closed
    /// instead.
    async fn upload(&mut self) -> Result<RoundOutcome, BackupError> {
        if self.tracked.must_close() {
            tracing::warn!(timeline = %self.tracked.timeline(), "another ensemble has added objects to the backup timeline; starting a new one; give each ensemble its own backup.location");
            let successor = self.host.new_timeline();
            self.close(&successor).await?;
            return Ok(RoundOutcome::Replace(successor));
        }
        let previous_gap_count = self.tracked.start_upload();
        // Only a writer gets here, so the `else` is a safeguard.
        let Some((writer, inventory)) = self.tracked.writer_mut() else {
            return Ok(RoundOutcome::Stay);
        };
        let uploaded = writer
            .advance(self.host, inventory, self.member.may_write)
            .await;
        // A failed upload may have stored some objects, so its progress is recorded before the error is returned.
        self.tracked
            .on_uploaded(previous_gap_count, self.member, self.findings);
        uploaded.map(|()| RoundOutcome::Stay)
    }

    /// Marks the timeline as superseded, so that no member continues it, and a restore does not find it ambiguous.
    async fn close(&mut self, successor: &Timeline) -> Result<(), BackupError> {
        let timeline = self.tracked.timeline();
        // It reads the checkpoint again, because this round may have stored a newer one. If that is gone, there is nothing to mark.
        if let (Some(mut checkpoint), details) = self.host.read_checkpoint(timeline).await? {
            checkpoint.continued_in = Some(successor.clone());
            self.host
                .write_checkpoint(timeline, checkpoint, details)
                .await?;
        }
        self.tracked.on_closed();
        Ok(())
    }

    /// Uploads the log after the timeline's end, without the lease. A member that stops may have the last copy, and may
    /// never return.
    async fn upload_rest(&mut self, head: &TimelineHead) -> Result<(), BackupError> {
        if !self.tracked.has_rest_to_upload(head, self.member) {
            return Ok(());
        }
        let (member, inventory) = (self.member, &mut self.tracked.inventory);
        let keys = head.details.keys.clone();
        let mut writer = TimelineWriter::new(self.host, self.options, &head.checkpoint, keys);
        list_end(self.host, &mut writer, inventory, member, self.findings).await?;
        // `list_end` has filled the gaps that it could. If the last transaction is unknown, 0 makes the loop append nothing.
        let last = member.last_transaction.unwrap_or(0);
        while writer.position.zxid < last {
            // This fails if the timeline has another ensemble's objects, or other keys than this member's.
            writer.check_append_without_lease(inventory, self.host.keys())?;
            let after = writer.position.zxid;
            match self.host.upload_log(&head.timeline, after, last).await? {
                LogUpload::Stored(segment, _) => writer.skip_to(segment.end()),
                // Only the holder of the lease may skip transactions, because it must record the gap and store a snapshot after it.
                LogUpload::Missing(_) | LogUpload::End => {
                    let why = "this server's log does not continue the timeline";
                    return Err(BackupError::Usage(why.to_owned()));
                }
            }
        }
        // The log now ends after the stored checkpoint, so store a new one, which takes no lease. If this member is a clone, that
        // is how the original ensemble learns of the upload.
        if writer.position.zxid > head.zxid() {
            writer
                .write_checkpoint(self.host, inventory, member, RELEASED)
                .await?;
        }
        Ok(())
    }

    /// Reads the checkpoints of the newest other timelines, to update the predecessor and the member's status (gaps, and another
    /// ensemble at the location). Returns the older twin of the member's timeline, if it has one.
    async fn list_other_timelines(&mut self) -> Result<Option<Timeline>, BackupError> {
        let started_wall_ms = self.host.now().wall_ms;
        // Only the few newest timelines are watched. `keep_newest` moves this bound past the others, so they are not listed again.
        let after = self.findings.list_after.as_ref();
        let listed = self.host.timelines(after).await?;
        self.tracked
            .inventory
            .forget_deleted_predecessor(&listed, after);
        let mut others = self.findings.keep_newest(listed);
        others.retain(|it| it != self.tracked.timeline());
        let heads = read_heads(self.host, &others, self.member).await?;
        if self.is_predecessor_gap_filled(&heads).await? {
            self.tracked.inventory.contents.predecessor = None;
        }
        Ok(self
            .tracked
            .on_others_listed(&heads, self.member, started_wall_ms, self.findings))
    }

    /// Whether the transactions between the previous timeline and this one have since been added to the previous one. Its
    /// checkpoint may not say so, because an idle clone overwrites it, so this lists its log.
    async fn is_predecessor_gap_filled(&self, heads: &[TimelineHead]) -> Result<bool, BackupError> {
        let Some((previous, gap)) = self.tracked.inventory.fillable_predecessor(heads) else {
            return Ok(false);
        };
        let log = self.host.list_log(previous, gap.after, gap.upto).await?;
        let Some(end) = log.end_if_complete(gap.upto) else {
            return Ok(false);
        };
        // A clone may have added that log. Segments have no epoch history, so the member's own stands in for the timeline's.
        let relation = relate(self.host, previous, end, &self.member.history, self.member).await?;
        Ok(relation.may_be_own())
    }
}

/// Lists the end of a timeline for its writer, which then continues after the objects of other members, and replaces
/// those that have disappeared.
async fn list_end(
    host: &mut impl ArchiverHost,
    writer: &mut TimelineWriter,
    inventory: &mut Inventory,
    member: &BackupMember,
    findings: &Findings,
) -> Result<(), BackupError> {
    let previous_snapshot_zxid = inventory.contents.snapshot_zxid;
    inventory
        .refresh(host, writer.position.zxid, writer.time_ms)
        .await?;
    if let Some(end) = inventory.end_after(writer.position.zxid) {
        // Someone else has stored objects beyond the writer's position. They have no epoch history, so the member's own stands in.
        let relation = relate(host, &inventory.timeline, end, &member.history, member).await?;
        writer.on_later_objects(inventory, relation)?;
    }
    writer.check_for_lost_snapshots(inventory, previous_snapshot_zxid);
    if inventory.is_lost() {
        // All snapshots have disappeared. The location may be another one now, such as a volume that was not mounted before. If it
        // has an older timeline of this ensemble, only the period after that one is lost.
        let mut older = host.timelines(None).await?;
        older.retain(|it| *it < inventory.timeline);
        let heads = read_heads(host, &older, member).await?;
        if let Some(predecessor) = find_predecessor(host, &heads, member, findings)? {
            inventory.limit_loss(predecessor, &older);
        }
    }
    inventory
        .fill_gaps(host, &writer.keys, writer.position.zxid, &member.history)
        .await
}

/// Describes every timeline at the location, in the order of their names. Where a checkpoint is missing or records only
/// a zxid, the timeline's last segment stands in for it, unless another checkpoint is already `Own`.
async fn read_all_heads(
    host: &impl ArchiverHost,
    member: &BackupMember,
) -> Result<Vec<TimelineHead>, BackupError> {
    let timelines = host.timelines(None).await?;
    let mut heads = read_heads(host, &timelines, member).await?;
    for timeline in head::unidentified(&timelines, &heads) {
        let log = host.list_log(timeline, 0, i64::MAX).await?;
        // Without a segment, there is nothing more to learn.
        let Some(last) = log.last() else {
            continue;
        };
        // With an empty epoch history, only a matching transaction in the local log can prove the timeline to be `Own`.
        let unknown = EpochHistory::default();
        let relation = relate(host, timeline, last.end(), &unknown, member).await?;
        let head = TimelineHead::inferred(timeline.clone(), last.end(), last.time_ms(), relation);
        heads.retain(|it| it.timeline != *timeline);
        heads.push(head);
    }
    heads.sort_by(|a, b| a.timeline.cmp(&b.timeline));
    Ok(heads)
}

/// Reads the checkpoints of the timelines that have one, and compares each with the local history.
async fn read_heads(
    host: &impl ArchiverHost,
    timelines: &[Timeline],
    member: &BackupMember,
) -> Result<Vec<TimelineHead>, BackupError> {
    let mut heads = Vec::new();
    for timeline in timelines {
        if let (Some(checkpoint), details) = host.read_checkpoint(timeline).await? {
            let timeline = timeline.clone();
            heads.push(relate_checkpoint(host, timeline, checkpoint, details, member).await?);
        }
    }
    Ok(heads)
}

/// Compares a stored checkpoint with the local history, and returns both as the timeline's head.
async fn relate_checkpoint(
    host: &impl ArchiverHost,
    timeline: Timeline,
    checkpoint: StoredCheckpoint,
    details: CheckpointDetails,
    member: &BackupMember,
) -> Result<TimelineHead, BackupError> {
    let position = checkpoint.position();
    let relation = relate(host, &timeline, position, &details.history, member).await?;
    Ok(TimelineHead::stored(
        timeline, checkpoint, details, relation,
    ))
}

/// Compares a position of a timeline, whose epoch history is `theirs`, with the local history. If the position is ahead, the
/// member may only lag, so it catches up with a quorum and compares again. [`Relation::Ahead`] means that it could not catch up.
async fn relate(
    host: &impl ArchiverHost,
    timeline: &Timeline,
    position: HistoryPosition,
    theirs: &EpochHistory,
    member: &BackupMember,
) -> Result<Relation, BackupError> {
    let compare = |member: &BackupMember| -> Result<Relation, BackupError> {
        // `Some(true)`: the local log has the same transaction at this zxid. `Some(false)`: it has another one. `None`: the log
        // lacks the zxid or was not consulted, which leaves only the epoch histories as evidence.
        let is_logged = match member.comparable_fingerprint(position) {
            Some(expected) => host.is_logged(position.zxid, expected)?,
            // The position has no fingerprint, or lies beyond the last commit, where the next leader may truncate the local log.
            None => None,
        };
        Ok(member.relation(timeline, position.zxid, theirs, is_logged))
    };
    let relation = compare(member)?;
    if relation != Relation::Ahead {
        return Ok(relation);
    }
    if Rule::QuorumBeforeForeign.applies() && !host.await_quorum().await {
        return Ok(Relation::Ahead);
    }
    match host.member()? {
        // The member no longer lags, so `after_catching_up` turns a position that is still `Ahead` into `Foreign`.
        Some(caught_up) => Ok(compare(&caught_up)?.after_catching_up()),
        // The member has no valid data any more, so the question stays open.
        None => Ok(Relation::Ahead),
    }
}

/// Returns the timeline among `heads` at which the archived history of `member` ends, and dates the gap after it.
fn find_predecessor(
    host: &impl ArchiverHost,
    heads: &[TimelineHead],
    member: &BackupMember,
    findings: &Findings,
) -> Result<Option<Predecessor>, BackupError> {
    // The timeline that this process has left is the fallback if no head has a part of the member's history.
    let previous = findings.previous_timeline.as_ref();
    let Some(mut found) = head::predecessor(heads, member, previous) else {
        return Ok(None);
    };
    // The checkpoint's time can be too late, because an idle clone may have renewed it. The gap begins no later than its first
    // transaction, if the local log has that.
    if let Some(first_missing) = host.fingerprint(found.gap.after + 1)? {
        found.gap.after_ms = found.gap.after_ms.min(first_missing.time_ms);
    }
    Ok(Some(found))
}

/// Fails if this member has no key, and the newest snapshot of one of the timelines in `heads` is encrypted.
async fn refuse_plaintext_beside(
    host: &impl ArchiverHost,
    heads: &[TimelineHead],
) -> Result<(), BackupError> {
    // With a key it writes no plaintext. Without one, a forgotten key file must not silently begin an unencrypted timeline.
    if host.keys().encrypt() {
        return Ok(());
    }
    for head in heads {
        let snapshots = host
            .list_snapshots(&head.timeline, head.snapshot_zxid())
            .await?;
        let entry = TimelineEntry::new(head.timeline.clone(), snapshots, None);
        require_encryption(host.keys(), &[entry])?;
    }
    Ok(())
}
