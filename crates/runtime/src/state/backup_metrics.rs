//! Collects the backup's metrics, and what a member reports about it.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use zooid_backup::continuous::ArchiverStatus;
use zooid_backup::{BackupError, Timeline};
use zooid_health::BackupReport;
use zooid_node::{ClockReading, ServerState, feed};

/// The backup's progress and its counters since startup.
#[derive(Debug, Default)]
pub struct BackupMetrics {
    /// The latest restorable point in time, in Unix milliseconds, or 0 if unknown.
    restorable_ms: AtomicI64,
    /// When this server last stored an object, in Unix milliseconds, or 0 if never.
    stored_ms: AtomicI64,
    /// Whether this server writes the backup now.
    writes: AtomicBool,
    stored: AtomicU64,
    failed: AtomicU64,
    bytes: AtomicU64,
    dropped_bytes: AtomicU64,
    progress: Mutex<Progress>,
}

/// What the last round found.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    pub(crate) timeline: Option<Timeline>,
    pub(crate) may_write: Option<bool>,
    pub(crate) writer_id: Option<i64>,
    pub(crate) is_named: bool,
    pub(crate) has_log: bool,
    /// The commit point at which the ensemble had no transaction, and so needed no backup.
    pub(crate) empty_at: Option<i64>,
    pub(crate) is_unreadable: bool,
    /// The end of the newest gap, in Unix milliseconds.
    pub(crate) gap_end_ms: Option<i64>,
    /// A timeline that another ensemble has written at the location, and when it last did.
    pub(crate) other_writer: Option<(Timeline, i64)>,
    /// When the next round is overdue, in monotonic milliseconds. `None` without a leader.
    pub(crate) overdue_ms: Option<i64>,
    /// When the backup started or last knew of a restorable point, in monotonic milliseconds.
    pub(crate) known_ms: Option<i64>,
    pub(crate) error: Option<BackupError>,
    /// Why the settings or the key file are not in effect. A member that has loaded keys still writes with them.
    pub(crate) config_error: Option<BackupError>,
    pub(crate) key_fingerprint: Option<u32>,
}

/// A sample of the metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BackupMetricsSnapshot {
    /// The latest restorable point in time, in Unix milliseconds.
    pub restorable_ms: Option<i64>,
    /// When this server last stored an object, in Unix milliseconds.
    pub stored_ms: Option<i64>,
    /// Whether this server writes the backup now.
    pub writes: bool,
    /// Objects that it has stored.
    pub stored: u64,
    /// Attempts that failed.
    pub failed: u64,
    /// Bytes that it has stored.
    pub bytes: u64,
    /// Bytes of log that were purged before they were archived.
    pub dropped_bytes: u64,
}

impl BackupMetrics {
    /// Returns the current metrics.
    pub fn view(&self) -> BackupMetricsSnapshot {
        let known = |ms: &AtomicI64| Some(ms.load(Ordering::Relaxed)).filter(|ms| *ms > 0);
        let count = |count: &AtomicU64| count.load(Ordering::Relaxed);
        BackupMetricsSnapshot {
            restorable_ms: known(&self.restorable_ms),
            stored_ms: known(&self.stored_ms),
            writes: self.writes.load(Ordering::Relaxed),
            stored: count(&self.stored),
            failed: count(&self.failed),
            bytes: count(&self.bytes),
            dropped_bytes: count(&self.dropped_bytes),
        }
    }

    pub(crate) fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Only an administrator learns the names of files and buckets from an error.
    pub(crate) fn report(
        &self,
        shared: &ServerState,
        now: ClockReading,
        is_administrator: bool,
    ) -> BackupReport {
        if let Some(committed) = feed::committed(shared) {
            self.observe_commit(committed);
        }
        let (seen, progress) = (self.view(), self.progress());
        let age = |unix_ms: i64| (now.wall_ms - unix_ms).max(0) / 1000;
        let unknown_ms = progress.known_ms.map_or(0, |ms| now.mono_ms - ms);
        let error = progress.error.as_ref().or(progress.config_error.as_ref());
        BackupReport {
            timeline: progress.timeline.as_ref().map(Timeline::to_string),
            // Until its first round, the others must reckon with this member.
            may_write: progress.may_write.unwrap_or(true),
            is_named: progress.is_named,
            writes: seen.writes,
            writer_id: progress.writer_id,
            is_ready: progress.error.is_none() && Some(now.mono_ms) < progress.overdue_ms,
            has_log: progress.has_log,
            is_empty: progress.empty_at == Some(0),
            is_unreadable: progress.is_unreadable,
            age_seconds: age(seen.restorable_ms.unwrap_or(0)),
            unknown_seconds: seen.restorable_ms.is_none().then_some(unknown_ms / 1000),
            gap_age_seconds: progress.gap_end_ms.map(age),
            other_writer: (progress.other_writer.as_ref())
                .map(|(timeline, ms)| (timeline.to_string(), age(*ms))),
            key_fingerprint: progress.key_fingerprint,
            has_config_error: progress.config_error.is_some(),
            error: error.map(|error| match error {
                _ if is_administrator => error.to_string(),
                BackupError::Usage(text) if !text.contains('/') => text.clone(),
                BackupError::Io { doing, cause, .. } => {
                    let file = match progress.error {
                        Some(_) => "a file of the backup",
                        None => "backup.keyFile or backup.location",
                    };
                    format!(
                        "cannot {doing} {file}: {}; its log has the details",
                        cause.kind()
                    )
                }
                _ => zooid_health::HIDDEN_BACKUP_ERROR.to_owned(),
            }),
        }
    }

    /// An empty backup counts as restorable only until the next commit.
    fn observe_commit(&self, committed: i64) {
        let mut progress = self.progress();
        if progress
            .empty_at
            .take_if(|zxid| *zxid != committed)
            .is_some()
        {
            self.restorable(0);
        }
    }

    /// Records that there was nothing to back up at a commit point and a Unix time.
    pub(crate) fn empty(&self, committed: i64, ms: i64) {
        let mut progress = self.progress();
        progress.empty_at = Some(committed);
        self.restorable(ms);
    }

    pub(crate) fn stored(&self, bytes: u64, now_ms: i64) {
        self.stored.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.stored_ms.store(now_ms, Ordering::Relaxed);
    }

    pub(crate) fn failed(&self) {
        self.failed.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn dropped(&self, bytes: u64) {
        self.dropped_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Records the result of a round.
    pub(crate) fn publish(&self, status: ArchiverStatus) {
        let mut progress = self.progress();
        progress.empty_at = None;
        progress.timeline = status.timeline;
        progress.has_log = status.has_log;
        progress.gap_end_ms = status.gap_end_ms;
        progress.other_writer = status.other_writer;
        self.writes.store(status.writes, Ordering::Relaxed);
        self.restorable(status.restorable_ms);
    }

    fn restorable(&self, ms: i64) {
        self.restorable_ms.store(ms, Ordering::Relaxed);
    }
}
