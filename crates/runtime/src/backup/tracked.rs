//! Follows the ensemble's timeline, as its writer or on standby, and changes between the two.

use super::inventory::{self, Inventory};
use super::monitor::{CheckpointMonitor, CheckpointStatus};
use super::round::{ABANDON, Context, Outcome, Round};
use super::selection::{LocalHistory, end_of, entry};
use super::snapshots::SnapshotArchiver;
use super::succession::Peers;
use super::writer::TimelineWriter;
use super::writer_lease::{Lease, WriterLease, catch_up_ms};
use crate::state::Server;
use zooid_backup::internal::{
    CheckpointDetails, keys_of, read_checkpoint, require_encryption, write_checkpoint,
};
use zooid_backup::lineage::{Ancestry, HistoryPosition};
use zooid_backup::{
    BackupError, StoredCheckpoint, TOOL_WRITER, Timeline, TimelineCheckpoint, TimelineEntry,
    last_logged_before,
};
use zooid_proto::zxid::counter;

/// This ensemble's timeline.
pub(super) struct TrackedTimeline {
    pub(super) timeline: Timeline,
    /// Set while this server writes it.
    pub(super) writer: Option<TimelineWriter>,
    inventory: Inventory,
    /// The zxid of the last checkpoint.
    pub(super) archived: Option<i64>,
    lease: WriterLease,
    monitor: CheckpointMonitor,
    /// Since when it has left the vacant lease to other members, in monotonic milliseconds.
    deferred_since_ms: Option<i64>,
    /// Whether it was the writer until its keys changed, and so does not defer to other members.
    is_restarting: bool,
    /// A commit point at the start of an epoch, and the last transaction before it.
    epoch_start: Option<(i64, i64)>,
}

impl TrackedTimeline {
    pub(super) fn new(context: &Context, timeline: Timeline) -> TrackedTimeline {
        TrackedTimeline {
            timeline,
            writer: None,
            inventory: Inventory::default(),
            archived: None,
            lease: WriterLease::new(context.config.interval_ms.cast_signed(), context.writer_id),
            monitor: CheckpointMonitor::new(catch_up_ms(&context.config)),
            deferred_since_ms: None,
            is_restarting: false,
            epoch_start: None,
        }
    }

    /// Makes a writer take over from itself, which records its keys and requires a snapshot with them.
    pub(super) fn restart_writer(&mut self) {
        self.is_restarting = self.writer.take().is_some();
    }

    pub(super) async fn advance(&mut self, round: Round<'_>) -> Result<Outcome, BackupError> {
        let context = round.context;
        let read = read_checkpoint(&context.archive, &self.timeline).await;
        context.metrics.progress().is_unreadable = read.is_err();
        let (checkpoint, details) = read?;
        let checkpoint = checkpoint.as_ref();
        if checkpoint.is_some_and(|it| it.continued_in.is_some()) {
            return Ok(Outcome::Search);
        }
        self.archived = checkpoint.map(|it| it.mark.zxid).or(self.archived);
        let lease = self.lease.observe(checkpoint, round.now.mono_ms);
        let foreign = checkpoint.filter(|it| it.writer_id != Some(context.writer_id));
        if let Some((writer, foreign)) = self.writer.as_ref().zip(foreign) {
            // `zooid backup` takes no lease, and may have run on a clone.
            match LocalHistory::read(&context.server)?
                .check(&foreign.position(), &details.history)?
            {
                Ancestry::Diverged => return Ok(ABANDON),
                _ if !foreign.mark.member.starts_with(TOOL_WRITER) => self.writer = None,
                Ancestry::Ahead | Ancestry::Unknown if foreign.mark.zxid > writer.position => {
                    self.writer = None;
                }
                _ => {}
            }
        }
        // A new writer, or one that needs a snapshot, may have left a gap.
        let is_complete = checkpoint.is_some_and(|it| it.mark.restorable_ms >= it.mark.time_ms);
        if lease == Lease::Taken || !is_complete {
            self.inventory.reset();
        }
        if self.writer.is_none() {
            let outcome = self.stand_by(round, lease, checkpoint, details).await?;
            if outcome != Outcome::Keep || self.writer.is_none() {
                return Ok(outcome);
            }
        } else if !round.is_last && self.archived.is_some() {
            // A failed listing must not stop the uploads.
            let outcome = self
                .inventory
                .run(round, &self.timeline, self.writer.as_mut())
                .await;
            if !matches!(outcome, Ok(Outcome::Search | Outcome::Abandon { .. })) {
                self.write(round).await?;
            }
            return outcome;
        }
        self.write(round).await.map(|()| Outcome::Keep)
    }

    async fn write(&mut self, round: Round<'_>) -> Result<(), BackupError> {
        let Some(writer) = &mut self.writer else {
            return Ok(());
        };
        let written = writer.advance(round).await;
        self.archived = writer.checkpointed.or(self.archived);
        self.writer.take_if(|_| !round.may_write);
        written
    }

    /// Adopts the writer's progress once that is verified, and takes over if there is no writer.
    async fn stand_by(
        &mut self,
        round: Round<'_>,
        mut lease: Lease,
        checkpoint: Option<&StoredCheckpoint>,
        details: CheckpointDetails,
    ) -> Result<Outcome, BackupError> {
        let Context {
            server,
            hold,
            metrics,
            ..
        } = round.context;
        let is_restarting = std::mem::take(&mut self.is_restarting);
        if lease == Lease::Renewed && server.member().is_none() {
            return Ok(ABANDON);
        }
        let has_unknown_writer =
            lease != Lease::Vacant && !checkpoint.is_some_and(|it| round.context.is_from_peer(it));
        if round.is_last {
            return inventory::flush(round, &self.timeline, has_unknown_writer)
                .await
                .map(|()| Outcome::Keep);
        }
        // The last round must recognise the writer, which may have failed by then.
        if has_unknown_writer
            && lease != Lease::Overdue
            && checkpoint.is_some_and(|it| !round.is_original(it.mark.zxid))
        {
            Peers::ask(round.context).await;
        }
        // The inventory needs the log that the checkpoint releases.
        let outcome = self
            .inventory
            .run(round, &self.timeline, self.writer.as_mut())
            .await?;
        if outcome != Outcome::Keep {
            return Ok(outcome);
        }
        // Read the commit point after the checkpoint, so that the checkpoint is rarely ahead of it.
        let local = LocalHistory::read(server)?;
        if let Some(checkpoint) = checkpoint {
            let last_commit = self.last_commit(server, local.committed)?;
            let check = |position: &HistoryPosition| local.check(position, &details.history);
            match (self.monitor).observe(
                checkpoint.clone(),
                last_commit,
                server.clock.now(),
                check,
            )? {
                CheckpointStatus::Archived {
                    zxid,
                    restorable_ms,
                } => {
                    hold.stored(zxid, zxid);
                    // The command of release 0.1.1 may have used another key.
                    let has_unknown_keys = checkpoint.mark.member.starts_with(TOOL_WRITER)
                        && details.keys.is_empty()
                        && keys_of(&round.context.archive).encrypt();
                    let restorable_ms = if has_unknown_keys { 0 } else { restorable_ms };
                    metrics.restorable(
                        restorable_ms.min(self.inventory.restorable_limit_ms.unwrap_or(i64::MAX)),
                    );
                }
                CheckpointStatus::Stalled if round.may_write => {
                    tracing::warn!(member = checkpoint.mark.member, timeline = %self.timeline, "the backup's writer is not archiving new transactions; taking over");
                    return self.take_over(round, Some(checkpoint)).await;
                }
                CheckpointStatus::Unverified | CheckpointStatus::Stalled => {}
                // To a member that is cut off with its leader, the majority looks like a clone.
                CheckpointStatus::Foreign if !round.context.sync().await => {
                    return Ok(Outcome::Keep);
                }
                CheckpointStatus::Foreign => {
                    return Ok(Outcome::Abandon {
                        until_zxid: last_commit,
                    });
                }
            }
        }
        if !round.may_write || matches!(lease, Lease::Taken | Lease::Renewed) {
            self.deferred_since_ms = None;
            return Ok(Outcome::Keep);
        }
        let (peers, archived) = (Peers::ask(round.context).await, self.archived.unwrap_or(0));
        if round.is_original(archived)
            && checkpoint.is_some_and(|it| peers.has_stopped(&it.mark.member))
        {
            lease = Lease::Vacant;
        }
        let waits = peers.waits(Some(&self.timeline), local.has_log_after(archived));
        if lease != Lease::Vacant
            || !is_restarting && round.defers(&mut self.deferred_since_ms, waits)
        {
            return Ok(Outcome::Keep);
        }
        self.take_over(round, checkpoint).await
    }

    /// The first zxid of an epoch has no transaction, so no checkpoint needs to reach it.
    fn last_commit(&mut self, server: &Server, committed: i64) -> Result<i64, BackupError> {
        Ok(match self.epoch_start {
            _ if counter(committed) > 0 => committed,
            Some((start, last)) if start == committed => last,
            _ => {
                let last = last_logged_before(&server.dirs, committed)?.unwrap_or(0);
                self.epoch_start.insert((committed, last)).1
            }
        })
    }

    /// Claims the timeline, unless another process has replaced the checkpoint `seen`.
    ///
    /// Two clones have different transactions with the same zxids. A process that may be one therefore writes only
    /// once it has read its claim back in the next round: of several that claim together, only the last finds its own.
    async fn take_over(
        &mut self,
        round: Round<'_>,
        seen: Option<&StoredCheckpoint>,
    ) -> Result<Outcome, BackupError> {
        let Context {
            archive,
            config,
            name,
            writer_id,
            metrics,
            ..
        } = round.context;
        let catalog = archive.catalog().await?;
        let Some(line) = entry(&catalog, &self.timeline) else {
            return Ok(Outcome::Search);
        };
        let end = end_of(line);
        if !self.is_own(round, line).await? {
            return Ok(Outcome::Search);
        }
        require_encryption(keys_of(archive), std::slice::from_ref(line))?;
        let (current, mut details) = read_checkpoint(archive, &self.timeline).await?;
        if current.as_ref() != seen {
            return Ok(Outcome::Keep);
        }
        let mut claim = current.unwrap_or_else(|| checkpoint_at_end(line));
        let is_confirmed = claim.writer_id == Some(*writer_id) || round.is_original(end.zxid);
        (claim.mark.member, claim.writer_id) = (name.clone(), Some(*writer_id));
        let mut snapshots = SnapshotArchiver::of(line, end.zxid);
        if is_confirmed {
            // New keys are recorded before the first object that needs them.
            details.keys.continue_with(keys_of(archive), end.zxid);
        }
        if details.keys.check_snapshots(line) || details.keys.needs_snapshot() {
            snapshots.require_from(end.zxid);
            claim.mark.restorable_ms = 0;
            metrics.restorable(0);
        }
        let keys = details.keys.clone();
        write_checkpoint(archive, &self.timeline, claim, details).await?;
        self.monitor = CheckpointMonitor::new(catch_up_ms(config));
        if is_confirmed {
            tracing::info!(timeline = %self.timeline, after = format_args!("{:#x}", end.zxid), "resuming the backup");
            self.writer = Some(TimelineWriter::new(
                round,
                self.timeline.clone(),
                end,
                snapshots,
                keys,
            ));
            self.deferred_since_ms = None;
        }
        Ok(Outcome::Keep)
    }

    /// Whether this server may append to the timeline as it is now. A clone may have continued it.
    async fn is_own(&self, round: Round<'_>, line: &TimelineEntry) -> Result<bool, BackupError> {
        let server = &round.context.server;
        Ok(match round.ancestry(line).await? {
            Ancestry::Ancestor => true,
            // Another member has identified the timeline, which ends before the local log starts.
            Ancestry::Unknown => {
                let first = LocalHistory::read(server)?.first_logged;
                line.pieces.is_empty() || first.is_none_or(|first| first > end_of(line).zxid)
            }
            Ancestry::Ahead | Ancestry::Diverged => false,
        })
    }
}

/// Derives the checkpoint of a timeline that has none.
fn checkpoint_at_end(line: &TimelineEntry) -> StoredCheckpoint {
    let HistoryPosition { zxid, fingerprint } = end_of(line);
    let mark = TimelineCheckpoint {
        zxid,
        time_ms: fingerprint.map_or(0, |last| last.time_ms),
        restorable_ms: line.spans.last().map_or(0, |span| span.upto_ms),
        member: String::new(),
    };
    StoredCheckpoint::new(mark, fingerprint)
}
