//! Chooses the step of each round on a member's timeline, and updates the state with that step's results.
//!
//! - The *restorable limit* is the time at which a gap after the newest snapshot begins, or 0 without a snapshot. No later
//!   point can be restored.

use zooid_proto::zxid::counter;

use super::findings::Findings;
use super::head::{self, TimelineHead, TimelineProgress};
use super::invariant::invariant;
use super::inventory::Inventory;
use super::lease::{LeaseStatus, WriterLease};
use super::member::{ArchiverOptions, BackupMember, Relation};
use super::writer::TimelineWriter;
use crate::checkpoint::{Contents, Predecessor, StoredCheckpoint};
use crate::keys::EncryptionKeys;
use crate::lineage::HistoryPosition;
use crate::mutations::Rule;
use crate::names::Timeline;
use crate::retention::FullListing;

/// The most rounds between two listings. Listing costs money, so the pause doubles while nothing unusual happens.
const MAX_PAUSE_ROUNDS: u32 = 60;

/// A gap is reported once the pause has grown to this, because the other members may fill it first.
const GAP_REPORT_PAUSE_ROUNDS: u32 = 4;

/// The member's timeline, and its part in writing it.
#[derive(Debug)]
pub(super) struct TrackedTimeline {
    options: ArchiverOptions,
    state: WriterState,
    pub(super) inventory: Inventory,
    /// The last position that is known to be in the local history, whose log may be purged later.
    verified: HistoryPosition,
    /// The writer ID in the last checkpoint that this process has read while it did not write.
    seen_writer_id: Option<i64>,
    /// The contents in the last checkpoint, if another writer has stored it.
    seen_contents: Option<Contents>,
    progress: TimelineProgress,
    listings: ListingSchedule,
}

/// Whether this process writes the timeline.
#[derive(Debug)]
enum WriterState {
    /// Another process writes the timeline, or did so recently.
    Standby(WriterLease),
    /// It has put its ID into the checkpoint. Of several members that do so together, the last one finds its own.
    Claiming,
    Writing(TimelineWriter),
}

/// What a member with a timeline does after it has read the checkpoint.
#[derive(Debug)]
pub(super) enum RoundStep {
    /// Leave the timeline, and search for one that reaches `min_zxid`.
    Leave {
        min_zxid: i64,
        is_taken_by_clone: bool,
    },
    /// Do nothing in this round.
    Wait,
    /// Verify the writer's progress, and read the checkpoint again by that monotonic time.
    Watch { until_ms: i64 },
    /// Put this process's ID into the checkpoint, and call [`TrackedTimeline::on_claimed`].
    Claim,
    /// Find the end of the timeline, and call [`TrackedTimeline::on_resumed`].
    Resume,
    /// Upload what is new, and renew the lease.
    Write,
    /// Store a last checkpoint of this former writer, so that a member with the log takes over.
    ReleaseLease(Box<TimelineWriter>),
    /// Upload the log that the timeline lacks, without the lease. The server has stopped.
    UploadRest,
}

/// Spaces the routine listings of the location with an exponential backoff, counted in rounds.
#[derive(Debug, Default)]
struct ListingSchedule {
    pause_rounds: u32,
    elapsed_rounds: u32,
}

impl TrackedTimeline {
    /// Starts on standby, on an existing timeline of the member's history.
    pub(super) fn found(options: ArchiverOptions, head: &TimelineHead, wall_ms: i64) -> Self {
        invariant!(head.relation == Relation::Own);
        let inventory = Inventory::new(head.timeline.clone(), head.zxid());
        let verified = head.checkpoint.position();
        TrackedTimeline::new(
            options,
            WriterState::standby(),
            inventory,
            verified,
            wall_ms,
        )
    }

    /// Starts as the writer of a new timeline, whose first checkpoint has the position `first`.
    pub(super) fn begun(
        options: ArchiverOptions,
        mut writer: TimelineWriter,
        inventory: Inventory,
        first: HistoryPosition,
        wall_ms: i64,
    ) -> Self {
        // The first checkpoint names a transaction that is not uploaded yet, so the writer starts before it.
        writer.position = HistoryPosition::from(log_start_of_new_timeline(first));
        let state = WriterState::Writing(writer);
        TrackedTimeline::new(options, state, inventory, first, wall_ms)
    }

    fn new(
        options: ArchiverOptions,
        state: WriterState,
        inventory: Inventory,
        verified: HistoryPosition,
        wall_ms: i64,
    ) -> Self {
        let zxid = verified.zxid;
        TrackedTimeline {
            options,
            state,
            inventory,
            verified,
            seen_writer_id: None,
            seen_contents: None,
            progress: TimelineProgress { zxid, wall_ms },
            listings: ListingSchedule::default(),
        }
    }

    pub(super) fn timeline(&self) -> &Timeline {
        &self.inventory.timeline
    }

    pub(super) fn is_writing(&self) -> bool {
        matches!(self.state, WriterState::Writing(_))
    }

    /// Returns the writer and the inventory that it updates. Only the steps `Write` and `Resume` have one.
    pub(super) fn writer_mut(&mut self) -> Option<(&mut TimelineWriter, &mut Inventory)> {
        invariant!(self.is_writing(), "only a writer performs this step");
        match &mut self.state {
            WriterState::Writing(writer) => Some((writer, &mut self.inventory)),
            WriterState::Standby(_) | WriterState::Claiming => None,
        }
    }

    /// Returns the gap that the member's next timeline would have after this one.
    pub(super) fn as_predecessor(&self, restorable_ms: i64) -> Predecessor {
        Predecessor::new(self.timeline(), self.verified.zxid, restorable_ms)
    }

    /// Makes a writer take over from itself, so that it continues from the stored checkpoint instead of its memory.
    pub(super) fn restart_writer(&mut self) {
        if self.is_writing() {
            self.state = WriterState::Claiming;
        }
    }

    /// Reacts if the location has lost checkpoints, as a volume does that is unmounted or mounted again. `stored` is the
    /// newest checkpoint there.
    pub(super) fn check_for_rollback(&mut self, stored: Option<&StoredCheckpoint>) {
        let Some(stored) = stored else {
            // The other objects may be gone as well, so a writer lists at once. A standby adopts the contents of the next
            // checkpoint, even if they are the same as before.
            self.seen_contents = None;
            if self.is_writing() {
                self.listings.reset();
            }
            return;
        };
        // The newest checkpoint is this writer's, but older than the last one that it stored. The objects in between may be gone
        // too, so it must not continue from its position in memory.
        if let WriterState::Writing(writer) = &self.state
            && self.has_written(stored)
            && stored.progress.time_ms < writer.checkpoint_ms
            && Rule::OlderCheckpointIsResumed.applies()
        {
            self.restart_writer();
        }
    }

    /// Whether a checkpoint is known to be of the local history, without a look at the log.
    pub(super) fn is_verified(&self, checkpoint: &StoredCheckpoint) -> bool {
        checkpoint.position() == self.verified || self.has_written(checkpoint)
    }

    /// Whether this process has stored the checkpoint.
    fn has_written(&self, checkpoint: &StoredCheckpoint) -> bool {
        checkpoint.writer_id == Some(self.options.writer_id)
    }

    /// Stands in for a checkpoint that has disappeared, with the last position that this member has verified.
    pub(super) fn head_without_checkpoint(&self) -> TimelineHead {
        let (timeline, unknown_time_ms) = (self.timeline().clone(), 0);
        TimelineHead::inferred(timeline, self.verified, unknown_time_ms, Relation::Own)
    }

    /// Chooses the step of a round from the timeline's checkpoint, which was read after `member`. `is_last` marks the round
    /// after the server has stopped.
    pub(super) fn next_step(
        &mut self,
        head: &TimelineHead,
        member: &BackupMember,
        is_last: bool,
        findings: &mut Findings,
        now_ms: i64,
    ) -> RoundStep {
        invariant!(&head.timeline == self.timeline());
        invariant!(!(is_last && member.may_write), "it would keep the lease");
        let step = self.step_for_lease(head, member, now_ms);
        if matches!(step, RoundStep::Leave { .. }) {
            return step;
        }
        invariant!(matches!(step, RoundStep::Write) == self.is_writing());
        let had_log = findings.has_log;
        findings.has_log = member.has_log_after(head.zxid());
        if self.is_writing() {
            // A member that has joined an idle ensemble from a snapshot has no log file. When an election raises its zxid, it
            // cannot show that no transaction lies in between, and would record a gap. It releases the lease to a member that can.
            // `had_log` limits that to the round of the change, so it does write if it wins the lease again.
            let lacks_evidence = had_log && !findings.has_log && member.first_logged.is_none();
            if lacks_evidence && let Some(writer) = self.stand_by() {
                return RoundStep::ReleaseLease(Box::new(writer));
            }
            return RoundStep::Write;
        }
        // From here on, this process is on standby, or has a confirmed claim.
        if head.relation == Relation::Ahead {
            // A head stays `Ahead` only if the member could not catch up with a quorum. It then cannot tell whether it lags or the
            // checkpoint is a clone's.
            return RoundStep::Wait;
        }
        self.adopt_checkpoint(head);
        // A stopped server cannot wait for the lease.
        if is_last { RoundStep::UploadRest } else { step }
    }

    /// Returns the step that follows from who holds the lease. A writer or claimant that has lost it goes on standby.
    fn step_for_lease(
        &mut self,
        head: &TimelineHead,
        member: &BackupMember,
        now_ms: i64,
    ) -> RoundStep {
        // `leave(0)` accepts any timeline in the next search. `is_taken_by_clone` only makes the caller log a warning, which would
        // mislead if the timeline was closed, or if there is no evidence either way.
        let leave = |min_zxid| RoundStep::Leave {
            min_zxid,
            is_taken_by_clone: head.is_open() && head.relation != Relation::Unknown,
        };
        let is_foreign =
            head.relation == Relation::Foreign && Rule::ForeignCheckpointIsLeft.applies();
        if is_foreign || !head.is_open() {
            return leave(0);
        }
        let stored = head.stored_checkpoint();
        // `None` means that the checkpoint was deleted. No other writer has stored one then, so a writer or claimant carries on.
        let holds_lease = stored.is_none_or(|it| self.has_written(it));
        let lease = match &mut self.state {
            // The head can look open although this writer has closed the timeline, if the checkpoint was deleted.
            WriterState::Writing(writer) if writer.has_closed_timeline => return leave(0),
            WriterState::Writing(_) if holds_lease => return RoundStep::Write,
            WriterState::Claiming if holds_lease || !Rule::ClaimIsReadBack.applies() => {
                return RoundStep::Resume;
            }
            // Another process has stored the checkpoint since. The second call judges its lease as a standby.
            WriterState::Writing(_) | WriterState::Claiming => {
                self.stand_by();
                return self.step_for_lease(head, member, now_ms);
            }
            WriterState::Standby(lease) => lease,
        };
        // An `Unknown` timeline may end with a clone's transaction, so the member does not claim it, but returns to the search,
        // which waits for evidence. An epoch start (counter 0) is no transaction, and raises no such doubt.
        let is_doubtful = head.relation == Relation::Unknown && counter(head.zxid()) > 0;
        match lease.observe(stored, member, self.options.timing(), now_ms) {
            // The writer is a clone's, and ignores the local commit `missing`. Requiring that zxid keeps the search from returning
            // to this timeline.
            LeaseStatus::Foreign { missing } => leave(missing),
            LeaseStatus::HeldUntil(until_ms) => RoundStep::Watch { until_ms },
            LeaseStatus::Expired if is_doubtful => leave(0),
            LeaseStatus::Expired if member.may_write => RoundStep::Claim,
            // It may not take over, so it has no deadline before the next regular round.
            LeaseStatus::Expired => RoundStep::Watch { until_ms: i64::MAX },
        }
    }

    /// Goes on standby with a lease that is yet to be observed. Returns the writer, if this process was one.
    fn stand_by(&mut self) -> Option<TimelineWriter> {
        match std::mem::replace(&mut self.state, WriterState::standby()) {
            WriterState::Writing(writer) => Some(writer),
            WriterState::Standby(_) | WriterState::Claiming => None,
        }
    }

    /// Adopts the position and the contents in another writer's checkpoint. A new writer or a change of the gaps makes a
    /// listing due.
    fn adopt_checkpoint(&mut self, head: &TimelineHead) {
        invariant!(
            !self.is_writing(),
            "a writer knows more than its checkpoint"
        );
        // Only a position that is proven to be in the local history may become `verified`.
        if head.relation == Relation::Own {
            // The checkpoint has moved back, so the objects after it must be listed again.
            if head.zxid() < self.verified.zxid {
                self.inventory.rewind(head.zxid());
            }
            self.verified = head.checkpoint.position();
        }
        if self.seen_writer_id != head.checkpoint.writer_id {
            self.seen_writer_id = head.checkpoint.writer_id;
            self.listings.reset();
        }
        // The same contents are adopted only once, so that they do not undo what this member's listings have found since. A
        // stored checkpoint can have none.
        if let Some(recorded) = &head.details.contents
            && self.seen_contents.as_ref() != Some(recorded)
        {
            let known = &self.inventory.contents;
            if known.gaps != recorded.gaps || known.predecessor != recorded.predecessor {
                self.listings.reset();
            }
            self.inventory.contents = recorded.clone();
            self.seen_contents = Some(recorded.clone());
        }
    }

    /// Counts a round on standby, and returns whether it must list the location. It does so in every round while the end of
    /// the timeline is not known to be restorable.
    pub(super) fn start_watch(&mut self, head: &TimelineHead) -> bool {
        let is_due = self.listings.count_round();
        let is_restorable =
            head.checkpoint.is_complete() && self.inventory.restorable_limit_ms().is_none();
        is_due || !is_restorable
    }

    /// Returns the latest restorable time that both another writer's checkpoint and this member's listings support.
    /// Returns `None` if the timeline may have a clone's transactions. The member must then keep its own log.
    pub(super) fn confirmed_restorable_ms(
        &self,
        head: &TimelineHead,
        keys: &EncryptionKeys,
    ) -> Option<i64> {
        if head.relation != Relation::Own || self.inventory.has_conflict {
            return None;
        }
        // A checkpoint of the tool can record no keys, and the tool may have used others than this member's. Nothing then counts as
        // restorable.
        let has_unknown_keys =
            head.checkpoint.is_from_tool() && head.details.keys.is_empty() && keys.encrypt();
        let limit_ms = match has_unknown_keys {
            true => 0,
            false => self.inventory.restorable_limit_ms().unwrap_or(i64::MAX),
        };
        Some(head.checkpoint.progress.restorable_ms.min(limit_ms))
    }

    /// Records that this process has stored its claim. The next round reads it back.
    pub(super) fn on_claimed(&mut self) {
        invariant!(matches!(self.state, WriterState::Standby(_)));
        self.state = WriterState::Claiming;
    }

    /// Makes this process the writer, after its claim was confirmed and `writer` has found the end of the timeline.
    pub(super) fn on_resumed(&mut self, writer: TimelineWriter) {
        invariant!(matches!(self.state, WriterState::Claiming));
        self.state = WriterState::Writing(writer);
    }

    /// Counts a round as the writer, and adopts the listing of a finished retention pass. Returns whether the round must
    /// list the location. A writer that is about to release the lease does not list, and only uploads.
    pub(super) fn start_write(
        &mut self,
        retention: Option<FullListing>,
        member: &BackupMember,
    ) -> bool {
        // The pass may have started on a timeline that this member has since left.
        let retention = retention.filter(|it| it.timeline == *self.timeline());
        if let Some(listing) = &retention {
            self.inventory.adopt(listing);
        }
        // A writer that may no longer write releases the lease in this round.
        if !member.may_write {
            return false;
        }
        let is_due = self.listings.count_round();
        // The pass may have found gaps, which only a round with a listing fills and reports.
        is_due || retention.is_some()
    }

    /// Lists again soon if the writer's listing lacks the snapshot `previous_snapshot_zxid`, which was the newest before.
    pub(super) fn on_end_listed(&mut self, previous_snapshot_zxid: i64) {
        if self.inventory.contents.snapshot_zxid < previous_snapshot_zxid {
            self.listings.reset();
        }
    }

    /// Whether the writer must close the timeline, because it has objects of another ensemble.
    pub(super) fn must_close(&self) -> bool {
        self.inventory.has_conflict && Rule::MixedTimelineIsClosed.applies()
    }

    /// Records that the writer has closed the timeline. If the round then fails, the next one leaves the timeline.
    pub(super) fn on_closed(&mut self) {
        if let Some((writer, _)) = self.writer_mut() {
            writer.has_closed_timeline = true;
        }
    }

    /// Forgets another writer's contents, which this writer is about to replace. Returns the number of known gaps, for
    /// [`TrackedTimeline::on_uploaded`].
    pub(super) fn start_upload(&mut self) -> usize {
        self.seen_contents = None;
        self.inventory.contents.gaps.len()
    }

    /// Records how far the writer has come, also if its upload has failed midway. A member that may no longer write goes
    /// on standby.
    pub(super) fn on_uploaded(
        &mut self,
        previous_gaps: usize,
        member: &BackupMember,
        findings: &mut Findings,
    ) {
        if let Some((writer, _)) = self.writer_mut() {
            findings.restorable_ms = writer.restorable_ms;
            self.verified = writer.position;
        }
        // The upload has changed the gaps. Frequent listings show whether another member fills them.
        if self.inventory.contents.gaps.len() != previous_gaps {
            self.listings.reset();
        }
        if !member.may_write {
            self.stand_by();
        }
    }

    /// Whether a stopping member may have transactions that the timeline lacks, at its end or in a gap.
    pub(super) fn has_rest_to_upload(&self, head: &TimelineHead, member: &BackupMember) -> bool {
        let has_later_transactions = member.last_transaction.unwrap_or(0) > head.zxid();
        let has_gaps = !self.inventory.contents.gaps.is_empty();
        (has_later_transactions || has_gaps) && Rule::StoppingMemberUploads.applies()
    }

    /// Completes a routine listing, which has found the `others` at the location and began at `started_wall_ms`. Updates
    /// the reports of gaps and of another ensemble. Returns the older twin of this timeline, if there is one.
    pub(super) fn on_others_listed(
        &mut self,
        others: &[TimelineHead],
        member: &BackupMember,
        started_wall_ms: i64,
        findings: &mut Findings,
    ) -> Option<Timeline> {
        // The other timelines are compared with where this one ended at the previous listing, not with its end now. A writer of the
        // same ensemble has had time to reach that zxid.
        let previous = self.progress;
        self.progress = TimelineProgress {
            zxid: self.verified.zxid,
            wall_ms: started_wall_ms,
        };
        self.listings.on_listed();

        let gap_end_ms = self.inventory.gap_end_ms();
        // `None` sorts first, so a gap is new if none was reported, or if it ends later than the reported one.
        let is_new_gap = gap_end_ms > findings.gap_end_ms;
        // The backoff restarts when an upload or a checkpoint changes the gaps, so a long pause means that nobody has filled them.
        let had_time_to_fill = self.listings.pause_rounds >= GAP_REPORT_PAUSE_ROUNDS;
        // Only a new gap is held back. The report of one that has shrunk or closed is updated at once.
        if !is_new_gap || had_time_to_fill {
            findings.gap_end_ms = gap_end_ms;
        }

        let (own, timing) = (self.timeline(), self.options.timing());
        let reported = findings.other_writer.as_ref().map(|(timeline, _)| timeline);
        findings.other_writer = head::other_writer(others, own, reported, member, previous, timing)
            .map(|it| (it.timeline.clone(), it.checkpoint.progress.time_ms));
        head::older_twin(others, own, previous).map(|it| it.timeline.clone())
    }
}

impl WriterState {
    fn standby() -> WriterState {
        WriterState::Standby(WriterLease::default())
    }
}

impl ListingSchedule {
    /// Counts a round, and returns whether a listing is due in it.
    fn count_round(&mut self) -> bool {
        self.elapsed_rounds += 1;
        self.elapsed_rounds >= self.pause_rounds
    }

    /// Starts the next pause, which is twice as long.
    fn on_listed(&mut self) {
        self.pause_rounds = (self.pause_rounds * 2).clamp(1, MAX_PAUSE_ROUNDS);
        self.elapsed_rounds = 0;
    }

    /// Makes a listing due, and restarts the backoff.
    fn reset(&mut self) {
        self.pause_rounds = 0;
    }
}

/// Returns the zxid after which a new timeline's log begins, given the position in its first checkpoint.
pub(super) fn log_start_of_new_timeline(first: HistoryPosition) -> i64 {
    match first.fingerprint {
        // The local log has that transaction. The timeline includes it, and can later be identified by it.
        Some(_) => first.zxid - 1,
        // Without a fingerprint, the local log has no transaction at that zxid to upload.
        None => first.zxid,
    }
}
