//! Runs the rounds of the backup, and finds or starts the ensemble's timeline.

use super::round::{Context, Outcome, Round};
use super::selection::{ExcludedTimeline, LocalHistory, end_of, entry, is_active};
use super::snapshots::SnapshotArchiver;
use super::succession::{Peers, may_write, named};
use super::tracked::TrackedTimeline;
use super::writer::TimelineWriter;
use super::writer_lease::catch_up_ms;
use zooid_backup::internal::{
    KeyHistory, key_fingerprint, keys_of, read_checkpoint, replace_keys, require_encryption,
    reread_keys,
};
use zooid_backup::lineage::Ancestry;
use zooid_backup::{BackupError, Timeline};
use zooid_node::feed;
use zooid_proto::zxid::counter;

pub(super) struct Archiver {
    pub(super) context: Context,
    /// `None` while this server searches for its ensemble's timeline.
    tracked: Option<TrackedTimeline>,
    /// The timeline that was last superseded or removed.
    previous: Option<Timeline>,
    excluded: Vec<ExcludedTimeline>,
    /// Since when it has left the start of a timeline to other members, in monotonic milliseconds.
    deferred_since_ms: Option<i64>,
    /// The first epoch in which this process has served as a member.
    first_epoch: Option<i64>,
    /// How often the server's state had been replaced by a snapshot as of the last round.
    state_replacements: u64,
}

impl Archiver {
    pub(super) fn new(context: Context) -> Archiver {
        Archiver {
            context,
            tracked: None,
            previous: None,
            excluded: Vec::new(),
            deferred_since_ms: None,
            first_epoch: None,
            state_replacements: 0,
        }
    }

    /// Runs one round, and publishes its results. `is_last` marks the round after the server has stopped.
    pub(super) async fn round(&mut self, is_last: bool) -> Result<(), BackupError> {
        if !is_last {
            self.reload_keys();
        }
        self.context.metrics.progress().key_fingerprint =
            Some(key_fingerprint(&self.context.archive));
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
        let (may_write, is_named) = (may_write(server) && !is_last, named(server).is_some());
        let mut progress = metrics.progress();
        (progress.timeline, progress.has_log) = (tracked.map(|it| it.timeline.clone()), has_log);
        (progress.may_write, progress.is_named) = (Some(may_write), may_write && is_named);
        let now_ms = server.clock.now().mono_ms;
        progress.overdue_ms = Some(now_ms.saturating_add(catch_up_ms(&self.context.config)));
        if metrics.view().restorable_ms.is_some() {
            progress.known_ms = Some(now_ms);
        }
        result
    }

    /// Adopts a changed key file. The loaded keys stay while it is invalid, as it can be during its replacement.
    fn reload_keys(&mut self) {
        let file = self.context.config.key_file.as_deref();
        let Some((file, keys)) = file.zip(file.and_then(reread_keys)) else {
            return;
        };
        let replaced = keys.and_then(|keys| replace_keys(&mut self.context.archive, keys));
        let had_error = self.context.metrics.progress().config_error.is_some();
        match &replaced {
            Ok(true) => {
                tracing::info!(file = %file.display(), "loaded new backup keys");
                if let Some(tracked) = &mut self.tracked {
                    tracked.restart_writer();
                }
            }
            Err(error) if !had_error => {
                tracing::warn!(%error, "cannot reload the backup keys; still using the previous ones");
            }
            _ => {}
        }
        self.context.metrics.progress().config_error = replaced.err();
    }

    async fn advance(&mut self, is_last: bool) -> Result<(), BackupError> {
        let (server, metrics) = (self.context.server.clone(), self.context.metrics.clone());
        let (shared, now) = (&server.shared, server.clock.now());
        // The final round also runs on a member that has stopped serving because its data is wrong.
        let is_recovering = (shared.provenance.latest()).is_some_and(|it| it.recovery.is_some());
        let Some(committed) = feed::committed(shared).filter(|_| !is_recovering) else {
            return Ok(());
        };
        metrics.observe_commit(committed);
        if committed == 0 {
            self.context.report_empty(0, now);
            return Ok(());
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
            let found = round
                .search(self.previous.as_ref(), &mut self.deferred_since_ms)
                .await;
            metrics.progress().is_unreadable = found.is_err();
            self.tracked = found?;
        }
        let Some(tracked) = &mut self.tracked else {
            return Ok(());
        };
        self.deferred_since_ms = None;
        match tracked.advance(round).await? {
            Outcome::Keep => return Ok(()),
            Outcome::Search => self.previous = Some(tracked.timeline.clone()),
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
        previous: Option<&Timeline>,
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
            false => Peers::ask(self.context).await,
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
                _ if server.member().is_none() => {}
                _ if line.pieces.is_empty() && !is_active(line, self.now.wall_ms) => {}
                _ => undecided.push(line),
            }
        }
        let local = LocalHistory::read(server)?;
        // A leader's zxid does not show that.
        let is_empty = counter(local.committed) == 0
            && local.first_logged.is_none()
            && peers.have_no_transaction();
        match is_empty {
            true => self.context.report_empty(local.committed, self.now),
            false => metrics.restorable(0),
        }
        metrics.progress().gap_end_ms = None;
        // The catalog omits a new timeline while it has only a checkpoint.
        for timeline in peers
            .active_timelines()
            .filter(|it| entry(&catalog, it).is_none())
        {
            if read_checkpoint(archive, &timeline).await?.0.is_some() {
                return Ok(None);
            }
        }
        // After the location was emptied, the writer stores its timeline again.
        let may_return =
            previous.is_some_and(|it| entry(&catalog, it).is_none() && peers.vouch_for(it));
        // An undecided timeline may yet reach this member's log, or the log may reach it.
        let waits = peers.waits(None, undecided.is_empty())
            + i64::from(may_return || !undecided.is_empty());
        if !self.may_write
            || is_empty
            || self.defers(deferred_since_ms, waits)
            || local.first_logged.is_none()
                && undecided.iter().any(|it| is_active(it, self.now.wall_ms))
            || !self.context.sync().await
        {
            return Ok(None);
        }
        require_encryption(keys_of(archive), &catalog.timelines)?;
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
        keys.continue_with(keys_of(archive), start);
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
}
