//! Runs the rounds of the backup: determines the writer, archives what is missing and applies
//! retention.

use super::disk_space;
use super::log_retention::LogRetentionHold;
use super::metrics::BackupMetrics;
use super::monitor::{CheckpointMonitor, CheckpointStatus};
use super::selection::{ExcludedTimeline, TimelineSelector};
use super::snapshots::{SnapshotArchiver, SnapshotContext};
use super::writer::{Destination, TimelineWriter};
use super::writer_lease::{Holder, WriterLease, catch_up_ms};
use crate::state::Server;
use std::sync::Arc;
use tokio::runtime::Handle;
use zooid_backup::lineage::{Ancestry, HistoryPosition};
use zooid_backup::{
    Archive, BackupError, Retention, StoredCheckpoint, Timeline, TimelineCheckpoint, TimelineEntry,
    last_logged_before,
};
use zooid_config::BackupConfig;
use zooid_node::{ClockReading, feed};
use zooid_proto::zxid::counter;

/// The interval between retention passes.
const RETENTION_INTERVAL_MS: i64 = 3_600_000;
/// The delay before the first retention pass.
const FIRST_RETENTION_DELAY_MS: i64 = 60_000;

const DAY_MS: i64 = 86_400_000;

/// Either writes the backup or stands by to take over.
pub(super) struct Archiver {
    pub(super) server: Arc<Server>,
    pub(super) config: BackupConfig,
    pub(super) archive: Archive,
    pub(super) hold: Arc<LogRetentionHold>,
    pub(super) metrics: Arc<BackupMetrics>,
    pub(super) server_runtime: Handle,
    /// This server's name in the checkpoint.
    pub(super) name: String,
    pub(super) lease: WriterLease,
    /// Whether other members can write the backup too.
    pub(super) has_peers: bool,
    pub(super) excluded: Vec<ExcludedTimeline>,
    pub(super) state: State,
    /// How often the server's state had been replaced by a snapshot as of the last round.
    pub(super) state_replacements: u64,
}

pub(super) enum State {
    /// Searching for this ensemble's timeline. `deferred_since_ms` is the monotonic time at which
    /// it began waiting for another member to continue one.
    Searching { deferred_since_ms: Option<i64> },
    /// Another server writes the timeline.
    Standby(Box<Standby>),
    /// This server writes the timeline.
    Writing(Box<TimelineWriter>),
}

pub(super) const SEARCHING: State = State::Searching {
    deferred_since_ms: None,
};

pub(super) struct Standby {
    timeline: Timeline,
    monitor: CheckpointMonitor,
    /// A commit point at the start of an epoch, and the last transaction before it.
    epoch_start: Option<(i64, i64)>,
}

impl Archiver {
    /// Brings the archive up to date if this server is the writer. `is_last` marks the final round,
    /// after the server has stopped.
    pub(super) async fn round(&mut self, is_last: bool) -> Result<(), BackupError> {
        let now = self.server.clock.now();
        let shared = &self.server.shared;
        let is_running = shared.is_running();
        let (Some(committed), true) = (feed::committed(shared), is_running || is_last) else {
            return Ok(());
        };
        // The final round also runs on a member that has stopped serving because its data is wrong.
        if shared
            .provenance
            .latest()
            .is_some_and(|it| it.recovery.is_some())
        {
            return Ok(());
        }
        if committed == 0 {
            // No transaction has ever been committed.
            self.metrics.restorable(now.wall_ms);
            return Ok(());
        }
        let replacements = shared.feed.snapshots();
        if std::mem::replace(&mut self.state_replacements, replacements) != replacements {
            self.state = SEARCHING;
        }
        if is_last {
            if !self.lease.is_held() {
                return Ok(());
            }
        } else {
            if !self.poll_checkpoint(now).await? {
                return Ok(());
            }
            if let State::Searching { deferred_since_ms } = self.state {
                self.search(deferred_since_ms, now).await?;
            }
        }
        let State::Writing(writer) = &mut self.state else {
            return Ok(());
        };
        let to = Destination {
            archive: &self.archive,
            metrics: &self.metrics,
            now,
        };
        disk_space::check(&self.config.place, &self.server.dirs)?;
        writer
            .upload_log(&self.server, &self.hold, &to, committed)
            .await?;
        // A stopped member does not advance the checkpoint, because the ensemble may commit without
        // it.
        let checkpointed = match is_running || self.server.member().is_none() {
            true => {
                writer
                    .write_checkpoint(
                        &to,
                        &self.name,
                        &mut self.lease,
                        self.server.epoch_history(),
                    )
                    .await
            }
            false => Ok(()),
        };
        // A restore needs snapshots but no checkpoint, so they are stored even if that write failed.
        if !is_last {
            self.maintain(now).await?;
        }
        checkpointed
    }

    /// Reads the checkpoint to determine the writer and whether it has failed. Returns `false` if
    /// the round must be skipped because that is still unknown.
    async fn poll_checkpoint(&mut self, now: ClockReading) -> Result<bool, BackupError> {
        let timeline = match &self.state {
            State::Searching { .. } => return Ok(true),
            State::Standby(standby) => standby.timeline.clone(),
            State::Writing(writer) => writer.timeline.clone(),
        };
        let checkpoint = self.archive.checkpoint(&timeline).await?;
        match (
            self.lease.observe(checkpoint.as_ref(), now.mono_ms),
            &self.state,
        ) {
            (Holder::Local, State::Standby(_)) => self.state = SEARCHING,
            (Holder::Local, _) => {
                if let Some(checkpoint) = checkpoint.filter(|read| !self.lease.is_own(read)) {
                    self.check_additions(timeline, &checkpoint.position())?;
                }
            }
            (_, _) if self.has_peers => self.stand_by(timeline, checkpoint).await?,
            (Holder::Other, _) => self.abandon(timeline, i64::MAX),
            (Holder::Unknown, _) => return Ok(false),
        }
        Ok(true)
    }

    /// Stops writing unless what another process added up to `position` is from this ensemble.
    /// `zooid backup` takes no lease, and may have run on a clone.
    fn check_additions(
        &mut self,
        timeline: Timeline,
        position: &HistoryPosition,
    ) -> Result<(), BackupError> {
        let (State::Writing(writer), Some(committed)) =
            (&self.state, feed::committed(&self.server.shared))
        else {
            return Ok(());
        };
        match self.server.lineage()?.check(position, committed)? {
            Ancestry::Diverged => self.abandon(timeline, i64::MAX),
            // The search resumes the timeline only if the local log has its last transaction.
            Ancestry::Ahead | Ancestry::Unknown if position.zxid > writer.position => {
                self.metrics.writes(false);
                self.state = SEARCHING;
            }
            _ => {}
        }
        Ok(())
    }

    /// Abandons a timeline that a clone of this ensemble writes.
    fn abandon(&mut self, timeline: Timeline, until_zxid: i64) {
        tracing::warn!(
            %timeline,
            "a clone of this ensemble is writing to the same backup timeline; switching to another timeline; give \
             each ensemble its own backup.location"
        );
        self.excluded.retain(|one| one.timeline != timeline);
        self.excluded.push(ExcludedTimeline {
            timeline,
            until_zxid,
        });
        self.lease.reset();
        self.metrics.writes(false);
        self.state = SEARCHING;
    }

    /// Leaves a timeline to another writer, and adopts its progress once that is verified.
    async fn stand_by(
        &mut self,
        timeline: Timeline,
        checkpoint: Option<StoredCheckpoint>,
    ) -> Result<(), BackupError> {
        self.metrics.writes(false);
        if !matches!(self.state, State::Standby(_)) {
            let member = checkpoint.as_ref().map(|read| read.mark.member.as_str());
            tracing::info!(member, %timeline, "another member is writing the backup; this member is on standby");
            self.state = State::Standby(Box::new(Standby {
                timeline: timeline.clone(),
                monitor: CheckpointMonitor::new(self.catch_up_ms()),
                epoch_start: None,
            }));
        }
        // Read the commit point after the checkpoint, so that the checkpoint is rarely ahead of it.
        let (State::Standby(standby), Some(checkpoint), Some(committed)) = (
            &mut self.state,
            checkpoint,
            feed::committed(&self.server.shared),
        ) else {
            return Ok(());
        };
        let dirs = &self.server.dirs;
        let last_commit = match standby.epoch_start {
            _ if counter(committed) > 0 => committed,
            Some((start, last)) if start == committed => last,
            // The first zxid of an epoch has no transaction, so no checkpoint needs to reach it.
            _ => {
                let last = last_logged_before(dirs, committed)?.unwrap_or(0);
                standby.epoch_start = Some((committed, last));
                last
            }
        };
        let check = |position: &HistoryPosition| self.server.lineage()?.check(position, committed);
        match standby.monitor.observe(
            checkpoint.clone(),
            last_commit,
            self.server.clock.now(),
            check,
        )? {
            CheckpointStatus::Archived {
                zxid,
                restorable_ms,
            } => {
                self.hold.stored(zxid, zxid);
                self.metrics.restorable(restorable_ms);
            }
            CheckpointStatus::Unverified => {}
            CheckpointStatus::Stalled => {
                tracing::warn!(member = checkpoint.mark.member, %timeline, "the backup's writer is not archiving new transactions; taking over");
                self.state = SEARCHING;
                self.claim(&timeline, checkpoint).await?;
            }
            CheckpointStatus::Foreign => self.abandon(timeline, last_commit),
        }
        Ok(())
    }

    /// Searches for the timeline whose last transaction is in the local log, or starts a new one.
    async fn search(
        &mut self,
        deferred_since_ms: Option<i64>,
        now: ClockReading,
    ) -> Result<(), BackupError> {
        let catalog = self.archive.catalog().await?;
        // Read this after the catalog, because another member may have archived more in the
        // meantime.
        let Some(committed) = feed::committed(&self.server.shared) else {
            return Ok(());
        };
        let selector = TimelineSelector::new(&self.server, committed, &self.excluded)?;
        if let Some(line) = selector.local_timeline(&catalog)? {
            let timeline = line.timeline.clone();
            let checkpoint = self.archive.checkpoint(&timeline).await?;
            let is_claimed = checkpoint
                .as_ref()
                .is_some_and(|read| self.lease.is_own(read));
            match self.lease.observe(checkpoint.as_ref(), now.mono_ms) {
                Holder::Local if !is_claimed => {
                    let previous = checkpoint.unwrap_or_else(|| end_of(line));
                    self.claim(&timeline, previous).await?;
                }
                Holder::Local => {
                    let position = line.last_position().unwrap_or(HistoryPosition::from(0));
                    let after = format!("0x{:x}", position.zxid);
                    tracing::info!(%timeline, %after, "resuming the backup");
                    self.start_writing(
                        timeline,
                        position,
                        SnapshotArchiver::of(line, position.zxid),
                        now,
                    );
                }
                _ if self.has_peers => self.stand_by(timeline, checkpoint).await?,
                Holder::Other => self.abandon(timeline, i64::MAX),
                Holder::Unknown => {}
            }
            return Ok(());
        }
        if self.has_peers {
            let since = deferred_since_ms.unwrap_or(now.mono_ms);
            if now.mono_ms - since
                < selector.deferral_ms(&catalog, self.catch_up_ms(), now.wall_ms)?
            {
                self.state = State::Searching {
                    deferred_since_ms: Some(since),
                };
                return Ok(());
            }
            if self.lease.observe(None, now.mono_ms) != Holder::Local {
                return Ok(());
            }
        }
        let timeline = Timeline::begin(now.wall_ms);
        match catalog.timelines.last() {
            None => tracing::info!(%timeline, place = self.config.place, "starting the backup"),
            Some(last) => tracing::warn!(
                %timeline,
                place = self.config.place,
                last = last.newest().map(|newest| tracing::field::display(format!("0x{:x}", newest.zxid))),
                "starting a new backup timeline: the existing ones predate a restore or a gap in the log, or belong \
                 to another ensemble"
            ),
        }
        // Include the last transaction, which identifies the timeline later. The first zxid of an
        // epoch has no transaction.
        let position = committed - i64::from(counter(committed) > 0);
        self.start_writing(
            timeline,
            position.into(),
            SnapshotArchiver::after(committed),
            now,
        );
        Ok(())
    }

    /// Rewrites a timeline's checkpoint under this process's name, without advancing it. The next
    /// round resumes the timeline if no other process has claimed it in the meantime.
    async fn claim(
        &mut self,
        timeline: &Timeline,
        mut claim: StoredCheckpoint,
    ) -> Result<(), BackupError> {
        claim.mark.member.clone_from(&self.name);
        let claim = self.lease.sign(claim);
        let history = self.server.epoch_history();
        self.archive
            .put_checkpoint_with(timeline, claim, history)
            .await
    }

    fn catch_up_ms(&self) -> i64 {
        catch_up_ms(self.config.interval_ms.cast_signed())
    }

    fn start_writing(
        &mut self,
        timeline: Timeline,
        position: HistoryPosition,
        snapshots: SnapshotArchiver,
        now: ClockReading,
    ) {
        self.metrics.writes(true);
        let retention_due_ms = now.mono_ms + FIRST_RETENTION_DELAY_MS;
        let writer = TimelineWriter::new(timeline, position, snapshots, retention_due_ms);
        self.state = State::Writing(Box::new(writer));
    }

    /// Archives a snapshot and applies retention when they are due.
    async fn maintain(&mut self, now: ClockReading) -> Result<(), BackupError> {
        let State::Writing(writer) = &mut self.state else {
            return Ok(());
        };
        let source = SnapshotContext {
            server: &self.server,
            archive: &self.archive,
            timeline: &writer.timeline,
            server_runtime: &self.server_runtime,
            interval_ms: self.config.snapshot_interval_ms,
        };
        if let Some(stored) = writer
            .snapshots
            .advance(source, writer.position, now)
            .await?
        {
            self.metrics.stored(stored.bytes, now.wall_ms);
            tracing::info!(
                zxid = format_args!("0x{:x}", stored.zxid()),
                bytes = stored.bytes,
                "archived a snapshot"
            );
        }
        if now.mono_ms >= writer.retention_due_ms {
            writer.retention_due_ms = now.mono_ms + RETENTION_INTERVAL_MS;
            self.apply_retention(now).await?;
        }
        Ok(())
    }

    /// Checks that the archived objects still exist, and removes the expired ones.
    async fn apply_retention(&mut self, now: ClockReading) -> Result<(), BackupError> {
        let State::Writing(writer) = &mut self.state else {
            return Ok(());
        };
        let catalog = self.archive.catalog().await?;
        let mut lines = catalog.timelines.iter();
        let own = lines.find(|line| line.timeline == writer.timeline);
        if let Some(own) = own.filter(|own| !own.conflicts().is_empty()) {
            self.abandon(own.timeline.clone(), i64::MAX);
            return Ok(());
        }
        writer.snapshots.check(own, writer.position);
        let Some(own) = own else {
            return Ok(());
        };
        let selector = TimelineSelector::new(&self.server, writer.position, &self.excluded)?;
        if self.has_peers
            && let Some(older) = selector.older(&catalog, own, now.wall_ms)?
        {
            tracing::info!(timeline = %older.timeline, "two members started a backup at the same time; continuing the older timeline");
            // Mark this timeline as superseded, or a restore would find the two ambiguous.
            if let Some(mark) = &own.mark {
                self.archive
                    .write_final_checkpoint(&own.timeline, mark, &older.timeline)
                    .await?;
            }
            return self.stand_by(older.timeline.clone(), None).await;
        }
        let keep = Retention {
            age_ms: (self.config.retain_days).map(|days| i64::from(days) * DAY_MS),
            snapshots: (self.config.retain_snapshots).map(|count| count as usize),
        };
        // Verification downloads a snapshot. It must not delay the checkpoint, or another member
        // would take over.
        let (archive, own, metrics) = (self.archive.clone(), own.clone(), self.metrics.clone());
        tokio::spawn(async move {
            let errors = match archive.prune(&own, keep, now.wall_ms).await {
                Ok(pruned) => {
                    if pruned.removed > 0 {
                        tracing::info!(removed = pruned.removed, "removed expired backup objects");
                    }
                    pruned.damaged
                }
                Err(error) => vec![error],
            };
            for error in errors {
                metrics.failed();
                tracing::error!(%error, "backup retention is incomplete; run `zooid backup verify`");
            }
        });
        Ok(())
    }
}

/// Derives the checkpoint of a timeline that has none.
fn end_of(line: &TimelineEntry) -> StoredCheckpoint {
    let HistoryPosition { zxid, fingerprint } =
        line.last_position().unwrap_or(HistoryPosition::from(0));
    let mark = TimelineCheckpoint {
        zxid,
        time_ms: fingerprint.map_or(0, |last| last.time_ms),
        restorable_ms: line.spans.last().map_or(0, |span| span.upto_ms),
        member: String::new(),
    };
    StoredCheckpoint::new(mark, fingerprint)
}
