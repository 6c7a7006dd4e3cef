//! Runs the rounds of the backup: finds the timeline, and then writes it or stands by.

use super::audit::AuditSchedule;
use super::catch_up_ms;
use super::log_retention::LogRetentionHold;
use super::metrics::BackupMetrics;
use super::monitor::{CheckpointMonitor, CheckpointStatus};
use super::selection::{ExcludedTimeline, LocalHistory, end_of, is_active};
use super::snapshots::SnapshotArchiver;
use super::succession::{Peers, may_write};
use super::writer::TimelineWriter;
use super::writer_lease::{Lease, WriterLease};
use crate::state::Server;
use std::sync::Arc;
use tokio::runtime::Handle;
use zooid_backup::internal::{
    CheckpointDetails, KeyHistory, read_checkpoint, require_encryption, write_checkpoint,
};
use zooid_backup::lineage::{Ancestry, HistoryPosition};
use zooid_backup::{
    Archive, BackupError, Catalog, StoredCheckpoint, TOOL_WRITER, Timeline, TimelineCheckpoint,
    TimelineEntry, last_logged_before,
};
use zooid_config::BackupConfig;
use zooid_node::{ClockReading, feed};
use zooid_proto::zxid::{counter, epoch};

/// What does not change while the backup runs.
pub(super) struct Context {
    pub(super) server: Arc<Server>,
    pub(super) config: BackupConfig,
    pub(super) archive: Archive,
    pub(super) hold: Arc<LogRetentionHold>,
    pub(super) metrics: Arc<BackupMetrics>,
    /// A snapshot repeatedly locks the tree, and a low-priority thread would hold the lock longer.
    pub(super) server_runtime: Handle,
    /// This server's name in the checkpoint.
    pub(super) name: String,
    pub(super) writer_id: i64,
}

pub(super) struct Archiver {
    pub(super) context: Context,
    /// `None` while this server searches for its ensemble's timeline.
    tracked: Option<TrackedTimeline>,
    excluded: Vec<ExcludedTimeline>,
    /// Since when it has left the start of a timeline to other members, in monotonic milliseconds.
    deferred_since_ms: Option<i64>,
    /// The first epoch in which this process has served as a member.
    first_epoch: Option<i64>,
    /// How often the server's state had been replaced by a snapshot as of the last round.
    state_replacements: u64,
}

/// This ensemble's timeline.
pub(super) struct TrackedTimeline {
    pub(super) timeline: Timeline,
    /// Set while this server writes it.
    pub(super) writer: Option<TimelineWriter>,
    pub(super) audit: AuditSchedule,
    /// The latest restorable time, if the objects do not reach the checkpoint.
    pub(super) restorable_limit_ms: Option<i64>,
    /// The zxid of the last checkpoint.
    archived: Option<i64>,
    lease: WriterLease,
    monitor: CheckpointMonitor,
    /// Since when it has left the vacant lease to other members, in monotonic milliseconds.
    deferred_since_ms: Option<i64>,
    /// A commit point at the start of an epoch, and the last transaction before it.
    epoch_start: Option<(i64, i64)>,
}

/// What a round has learned about the tracked timeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Keep,
    /// It was superseded or removed.
    Search,
    /// A clone writes it. See [`ExcludedTimeline::until_zxid`].
    Abandon {
        until_zxid: i64,
    },
}

pub(super) const ABANDON: Outcome = Outcome::Abandon {
    until_zxid: i64::MAX,
};

/// The inputs of one round.
#[derive(Clone, Copy)]
pub(super) struct Round<'a> {
    pub(super) context: &'a Context,
    pub(super) excluded: &'a [ExcludedTimeline],
    /// The start of the round, which precedes every read of the commit point.
    pub(super) now: ClockReading,
    pub(super) may_write: bool,
    /// Whether the server has stopped.
    pub(super) is_last: bool,
    first_epoch: Option<i64>,
}

impl Archiver {
    pub(super) fn new(context: Context) -> Archiver {
        Archiver {
            context,
            tracked: None,
            excluded: Vec::new(),
            deferred_since_ms: None,
            first_epoch: None,
            state_replacements: 0,
        }
    }

    /// Runs one round, and publishes its results. `is_last` marks the round after the server has stopped.
    pub(super) async fn round(&mut self, is_last: bool) -> Result<(), BackupError> {
        let result = self.advance(is_last).await;
        let Context {
            server, metrics, ..
        } = &self.context;
        // A timeline exists only once its first checkpoint is stored.
        self.tracked.take_if(|it| it.archived.is_none());
        let tracked = self.tracked.as_ref();
        let has_log = match tracked.and_then(|it| it.archived) {
            Some(zxid) => LocalHistory::read(server)?.has_log_after(zxid),
            None => false,
        };
        metrics.writes(tracked.is_some_and(|it| it.writer.is_some()));
        let mut progress = metrics.progress();
        (progress.timeline, progress.has_log) = (tracked.map(|it| it.timeline.clone()), has_log);
        progress.ended_ms = Some(server.clock.now().mono_ms);
        if metrics.view().restorable_ms.is_some() {
            progress.known_ms = progress.ended_ms;
        }
        result
    }

    async fn advance(&mut self, is_last: bool) -> Result<(), BackupError> {
        let (server, metrics) = (self.context.server.clone(), self.context.metrics.clone());
        let (shared, now) = (&server.shared, server.clock.now());
        // The final round also runs on a member that has stopped serving because its data is wrong.
        let is_recovering = (shared.provenance.latest()).is_some_and(|it| it.recovery.is_some());
        let Some(committed) = feed::committed(shared).filter(|_| !is_recovering) else {
            return Ok(());
        };
        let was_empty = std::mem::replace(&mut metrics.progress().is_empty, committed == 0);
        if committed == 0 {
            metrics.restorable(now.wall_ms);
            return Ok(());
        } else if was_empty {
            metrics.restorable(0);
        }
        if let Some(member) = server.member_state().filter(|_| shared.is_running()) {
            self.first_epoch = self.first_epoch.or(Some(member.status.current_epoch));
        }
        let replacements = shared.feed.snapshots();
        if std::mem::replace(&mut self.state_replacements, replacements) != replacements
            && let Some(TrackedTimeline { timeline, .. }) = self.tracked.take()
            && server.member().is_none()
        {
            // A standalone server's state is replaced only by a restore.
            let until_zxid = i64::MAX;
            self.excluded.push(ExcludedTimeline {
                timeline,
                until_zxid,
            });
        }
        let round = Round {
            context: &self.context,
            excluded: &self.excluded,
            now,
            may_write: may_write(&server) && !is_last,
            is_last,
            first_epoch: self.first_epoch,
        };
        if self.tracked.is_none() {
            self.tracked = round.search(&mut self.deferred_since_ms).await?;
        }
        let Some(tracked) = &mut self.tracked else {
            return Ok(());
        };
        self.deferred_since_ms = None;
        match tracked.advance(round).await? {
            Outcome::Keep => return Ok(()),
            Outcome::Search => {}
            Outcome::Abandon { until_zxid } => {
                let timeline = tracked.timeline.clone();
                tracing::warn!(
                    %timeline,
                    "a clone of this ensemble is writing to the same backup timeline; switching to another timeline; \
                     give each ensemble its own backup.location"
                );
                self.excluded.retain(|one| one.timeline != timeline);
                self.excluded.push(ExcludedTimeline {
                    timeline,
                    until_zxid,
                });
            }
        }
        self.tracked = None;
        Ok(())
    }
}

impl Round<'_> {
    /// Finds this ensemble's timeline, or starts one if that is this member's turn.
    async fn search(
        self,
        deferred_since_ms: &mut Option<i64>,
    ) -> Result<Option<TrackedTimeline>, BackupError> {
        let Context {
            server,
            archive,
            config,
            metrics,
            hold,
            ..
        } = self.context;
        if !may_write(server) {
            // The location may be a directory on the writer's host, whose progress this member never sees.
            let committed = feed::committed(&server.shared).unwrap_or(0);
            hold.stored(committed, committed);
        }
        // The catalog is read second, so that it has every timeline that a peer has started here.
        let peers = match self.is_last {
            true => Peers::default(),
            false => Peers::ask(server).await,
        };
        let catalog = archive.catalog().await?;
        let mut lines = Vec::from_iter(&catalog.timelines);
        lines.sort_by_key(|line| end_of(line).zxid);
        let mut undecided = Vec::new();
        for line in lines.into_iter().rev() {
            match self.ancestry(line).await? {
                Ancestry::Diverged => {}
                found if found == Ancestry::Ancestor || peers.vouch_for(&line.timeline) => {
                    let mut tracked = TrackedTimeline::new(self.context, line.timeline.clone());
                    tracked.archived = Some(end_of(line).zxid);
                    return Ok(Some(tracked));
                }
                _ if server.member().is_none() || line.pieces.is_empty() => {}
                _ => undecided.push(line),
            }
        }
        metrics.restorable(0);
        metrics.progress().gap_end_ms = None;
        let local = LocalHistory::read(server)?;
        // An undecided timeline may yet reach this member's log, or the log may reach it.
        let waits = peers.waits(None, undecided.is_empty()) + i64::from(!undecided.is_empty());
        if !self.may_write
            || counter(local.committed) == 0 && peers.have_no_transaction()
            || self.defers(deferred_since_ms, waits)
            || local.first_logged.is_none()
                && undecided.iter().any(|it| is_active(it, self.now.wall_ms))
        {
            return Ok(None);
        }
        require_encryption(archive, &catalog.timelines)?;
        let timeline = Timeline::begin(self.now.wall_ms);
        match catalog.timelines.last() {
            _ if metrics.progress().error.is_some() => {}
            None => tracing::info!(%timeline, place = config.place, "starting the backup"),
            Some(last) => tracing::warn!(
                %timeline,
                place = config.place,
                last = format_args!("{:#x}", end_of(last).zxid),
                "starting a new backup timeline: the existing ones predate a restore, or belong to another ensemble"
            ),
        }
        // Include the last transaction, which identifies the timeline later. The first zxid of an
        // epoch has no transaction.
        let start = local.committed - i64::from(counter(local.committed) > 0);
        let (snapshots, mut keys) = (
            SnapshotArchiver::after(local.committed),
            KeyHistory::default(),
        );
        keys.continue_with(archive, start);
        let mut tracked = TrackedTimeline::new(self.context, timeline.clone());
        tracked.writer = Some(TimelineWriter::new(
            self,
            timeline,
            start.into(),
            snapshots,
            keys,
        ));
        Ok(Some(tracked))
    }

    pub(super) async fn ancestry(self, line: &TimelineEntry) -> Result<Ancestry, BackupError> {
        let theirs = self.context.archive.epoch_history(&line.timeline).await?;
        LocalHistory::read(&self.context.server)?.check_timeline(line, &theirs, self.excluded)
    }

    /// Whether a timeline of this history that has reached `zxid` cannot be a clone's. A clone must elect its own
    /// leader, so it has served in no epoch of the original.
    pub(super) fn is_original(self, zxid: i64) -> bool {
        self.first_epoch.is_some_and(|first| first <= epoch(zxid))
    }

    fn defers(self, since_ms: &mut Option<i64>, waits: i64) -> bool {
        let waited_ms = self.now.mono_ms - *since_ms.get_or_insert(self.now.mono_ms);
        waited_ms < waits.saturating_mul(catch_up_ms(&self.context.config))
    }
}

impl TrackedTimeline {
    fn new(context: &Context, timeline: Timeline) -> TrackedTimeline {
        TrackedTimeline {
            timeline,
            writer: None,
            audit: AuditSchedule::default(),
            restorable_limit_ms: None,
            archived: None,
            lease: WriterLease::new(context.config.interval_ms.cast_signed(), context.writer_id),
            monitor: CheckpointMonitor::new(catch_up_ms(&context.config)),
            deferred_since_ms: None,
            epoch_start: None,
        }
    }

    pub(super) fn entry<'c>(&self, catalog: &'c Catalog) -> Option<&'c TimelineEntry> {
        (catalog.timelines.iter()).find(|line| line.timeline == self.timeline)
    }

    async fn advance(&mut self, round: Round<'_>) -> Result<Outcome, BackupError> {
        let context = round.context;
        let (checkpoint, details) = read_checkpoint(&context.archive, &self.timeline).await?;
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
            self.audit.reset();
        }
        if self.writer.is_none() {
            let outcome = self.stand_by(round, lease, checkpoint, details).await?;
            if outcome != Outcome::Keep || self.writer.is_none() {
                return Ok(outcome);
            }
        } else if !round.is_last && self.archived.is_some() {
            // A failed listing must not stop the uploads.
            let audited = self.audit(round).await;
            if !matches!(audited, Ok(Outcome::Search | Outcome::Abandon { .. })) {
                self.write(round).await?;
            }
            return audited;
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
        if lease == Lease::Renewed && server.member().is_none() {
            return Ok(ABANDON);
        }
        if round.is_last {
            return self.flush(round, lease).await.map(|()| Outcome::Keep);
        }
        // The audit needs the log that the checkpoint releases.
        let audited = self.audit(round).await?;
        if audited != Outcome::Keep {
            return Ok(audited);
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
                    metrics.restorable(
                        restorable_ms.min(self.restorable_limit_ms.unwrap_or(i64::MAX)),
                    );
                }
                CheckpointStatus::Stalled if round.may_write => {
                    tracing::warn!(member = checkpoint.mark.member, timeline = %self.timeline, "the backup's writer is not archiving new transactions; taking over");
                    return self.take_over(round, Some(checkpoint)).await;
                }
                CheckpointStatus::Unverified | CheckpointStatus::Stalled => {}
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
        let (peers, archived) = (Peers::ask(server).await, self.archived.unwrap_or(0));
        if round.is_original(archived)
            && checkpoint.is_some_and(|it| peers.has_stopped(&it.mark.member))
        {
            lease = Lease::Vacant;
        }
        let waits = peers.waits(Some(&self.timeline), local.has_log_after(archived));
        if lease != Lease::Vacant || round.defers(&mut self.deferred_since_ms, waits) {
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
        let Some(line) = self.entry(&catalog) else {
            return Ok(Outcome::Search);
        };
        let end = end_of(line);
        if !self.is_own(round, line).await? {
            return Ok(Outcome::Search);
        }
        require_encryption(archive, std::slice::from_ref(line))?;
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
            details.keys.continue_with(archive, end.zxid);
        }
        if details.keys.needs_snapshot() {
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
