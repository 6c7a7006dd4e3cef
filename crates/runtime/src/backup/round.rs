//! Defines the inputs and the outcome of one round of the backup.

use super::log_retention::LogRetentionHold;
use super::selection::{ExcludedTimeline, LocalHistory};
use super::writer_lease::catch_up_ms;
use crate::state::Server;
use crate::state::backup_metrics::BackupMetrics;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use zooid_backup::lineage::Ancestry;
use zooid_backup::{Archive, BackupError, LogSegment, StoredCheckpoint, Timeline, TimelineEntry};
use zooid_config::BackupConfig;
use zooid_node::ClockReading;
use zooid_proto::zxid::epoch;

/// How long a round waits for the leader or the quorum, before it archives what it has without a checkpoint.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);

/// What all rounds share.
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
    /// The writer IDs that members of this ensemble have reported to this process.
    pub(super) peer_writer_ids: Mutex<BTreeSet<i64>>,
}

impl Context {
    /// Whether a member of this ensemble is known to have written a checkpoint. A clone has the same server IDs.
    pub(super) fn is_from_peer(&self, checkpoint: &StoredCheckpoint) -> bool {
        (checkpoint.writer_id).is_some_and(|id| self.peer_writer_ids.lock().contains(&id))
    }

    /// Reports that there is nothing to back up. This claims no stored point, and a [`Context::sync`] could commit the
    /// first transaction, which would make an ensemble that has lost its data start a timeline.
    pub(super) fn report_empty(&self, committed: i64, now: ClockReading) {
        if !self.server.shared.is_read_only() {
            self.metrics.empty(committed, now.wall_ms);
        }
    }

    /// Returns whether the commit point, if read next, covers every write that was acknowledged before this call.
    ///
    /// Only then may a round claim its start as a restorable time. Recent traffic does not show this: after a pause,
    /// a member reads messages that are as old as the pause.
    pub(super) async fn sync(&self) -> bool {
        let Some(member) = self.server.member() else {
            return true;
        };
        if !self.server.shared.is_running() {
            return false;
        }
        let synced = tokio::time::timeout(SYNC_TIMEOUT, member.sync()).await;
        synced.unwrap_or_else(|_| {
            tracing::warn!(timeout = ?SYNC_TIMEOUT, "the backup is waiting for a quorum to answer");
            false
        })
    }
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
    pub(super) first_epoch: Option<i64>,
}

impl Round<'_> {
    pub(super) async fn put(
        self,
        timeline: &Timeline,
        segment: LogSegment,
    ) -> Result<(), BackupError> {
        let stored = self.context.archive.put_segment(timeline, segment).await?;
        self.context.metrics.stored(stored.bytes, self.now.wall_ms);
        Ok(())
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

    /// Whether this member still waits for others, as it has since `since_ms`.
    pub(super) fn defers(self, since_ms: &mut Option<i64>, waits: i64) -> bool {
        let waited_ms = self.now.mono_ms - *since_ms.get_or_insert(self.now.mono_ms);
        waited_ms < waits.saturating_mul(catch_up_ms(&self.context.config))
    }
}
