//! Protects log files from the purge until they are archived. Retention is bounded, so that a long
//! storage outage cannot fill the disk.
//!
//! - The *limit* is the most unarchived log that the hold protects: `backup.maxLogInMb` or a default, capped by the free space.
//! - The commit `feed` stores the hold, and the purge reads it there.

use crate::Server;
use crate::state::backup_metrics::BackupMetrics;
use crate::storage::{purge, reclaim, space};
use parking_lot::Mutex;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::{Duration, Instant};
use zooid_node::capacity::Level;
use zooid_store::{FileSystem, OsFileSystem};

/// How often the unarchived log is measured.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The number of polls after which an incomplete purge is retried.
const PURGE_RETRY_POLLS: u32 = 15;

/// The default limit on unarchived log, in bytes.
const DEFAULT_MAX_BYTES: u64 = 4 << 30;

/// By default, the unarchived log takes at most `1 / FREE_SPACE_DIVISOR` of the space that would be free without
/// it.
const FREE_SPACE_DIVISOR: u64 = 4;

/// A backup without an error counts as working for this long after its start or its last progress.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);

/// The retention hold that the backup places on the log.
pub(super) struct LogRetentionHold {
    server: Arc<Server>,
    metrics: Arc<BackupMetrics>,
    state: Mutex<RetentionHoldState>,
    progressed_at: Mutex<Instant>,
}

#[derive(Default)]
struct RetentionHoldState {
    /// The last archived zxid. It is 0 until the archive has been read, since anything may be
    /// missing.
    archived: i64,
    /// Transactions after this zxid are retained.
    retained_after: i64,
    /// The log files at the last poll.
    logs: Vec<RetainedLogFile>,
    polls: u32,
}

/// A log file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct RetainedLogFile {
    /// Its first transaction.
    first: i64,
    /// Its disk usage.
    bytes: u64,
}

impl LogRetentionHold {
    /// Retains the whole log, until the backup reports what is archived.
    pub(super) fn new(server: Arc<Server>, metrics: Arc<BackupMetrics>) -> LogRetentionHold {
        server.shared.feed.retain_log_after(Some(0));
        LogRetentionHold {
            server,
            metrics,
            state: Mutex::default(),
            progressed_at: Mutex::new(Instant::now()),
        }
    }

    /// Records that everything up to `zxid` is archived. Transactions after `needed` stay retained,
    /// because they will be read again.
    pub(super) fn on_archived(&self, zxid: i64, needed: i64) {
        debug_assert!(needed <= zxid, "unarchived log is never released here");
        self.state.lock().archived = zxid;
        *self.progressed_at.lock() = Instant::now();
        self.retain_after(needed);
    }

    /// Releases the log up to `zxid` to the purge. The hold never moves back.
    fn retain_after(&self, zxid: i64) {
        let mut state = self.state.lock();
        state.retained_after = zxid.max(state.retained_after);
        let feed = &self.server.shared.feed;
        feed.retain_log_after(Some(state.retained_after));
    }

    /// Releases and purges the oldest files while the limit is exceeded. Runs until shutdown.
    pub(super) async fn watch(self: Arc<Self>) {
        let Some(_) = purge::period(&self.server.config()) else {
            // Purging is disabled, so removing files is up to the operator.
            return;
        };
        loop {
            self.poll().await;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Measures the unarchived log. If it exceeds its limit, releases the oldest files and purges them.
    async fn poll(&self) {
        let logs = self.logs();
        let (archived, retained_after, is_retry_due) = {
            let mut state = self.state.lock();
            let before = std::mem::replace(&mut state.logs, logs.clone());
            let mut purged = purged(&before, &logs, state.archived);
            // Installing a snapshot from the leader also removes files, and those must not be blamed on the limit. Only the limit
            // moves the hold past the archived log, and it has released the files that begin before the hold.
            let has_exceeded_limit = state.archived < state.retained_after;
            purged.retain(|log| has_exceeded_limit && log.first < state.retained_after);
            self.report_purged(&purged, state.archived);
            state.polls = state.polls.wrapping_add(1);
            let is_retry_due = state.polls.is_multiple_of(PURGE_RETRY_POLLS);
            (state.archived, state.retained_after, is_retry_due)
        };
        let Some(needed) = self.first_to_keep(&logs, archived) else {
            return;
        };
        // If an earlier poll has released the excess files, its purge has kept them, probably because a retained snapshot needs
        // them. Another purge is unlikely to help soon, so it is retried only occasionally.
        let is_already_released = needed <= retained_after;
        if is_already_released && !is_retry_due {
            return;
        }
        self.retain_after(needed);
        self.purge().await;
    }

    /// If unarchived log must be given up now, returns the first zxid of the oldest file that can stay.
    fn first_to_keep(&self, logs: &[RetainedLogFile], archived: i64) -> Option<i64> {
        // The limit depends on the free space. If that cannot be measured, nothing is given up.
        let free = space::free(self.server.dirs.data_log_dir()).ok()?;
        let config = self.server.config();
        let config = config.backup.as_ref();
        let configured = config.and_then(|config| config.max_log_bytes);
        // The space that must stay free: the next snapshot, and enough beside it to raise no disk alarm.
        let headroom = self.server.shared.backlog.snapshot_bytes() + reclaim::AMPLE_BYTES;
        let has_error = self.metrics.progress().error.is_some();
        let is_working = !has_error && self.progressed_at.lock().elapsed() < PROGRESS_TIMEOUT;
        let disk = self.server.shared.capacity.disk();
        // While the backup works, the limit is suspended in two cases:
        // - Before the first `on_archived`, all files look unarchived, including those that the backup already has.
        // - On a low or full disk, the limit is unusually small, and the next round releases the same files without a gap.
        // With enough disk space, the limit also applies to a working backup that has fallen behind.
        let is_before_first_report = archived == 0;
        let is_disk_low = disk != Level::Normal;
        if is_working && (is_before_first_report || is_disk_low) {
            return None;
        }
        first_within_limit(logs, archived, |unarchived_bytes| match disk {
            // This overrides the setting, because a full disk stops writes.
            Level::Full => 0,
            _ => limit(configured, unarchived_bytes, free.bytes, headroom),
        })
    }

    /// Runs the server's purge now, which removes the released files that no retained snapshot needs.
    async fn purge(&self) {
        let files: Arc<dyn FileSystem> = Arc::new(OsFileSystem);
        let policy = purge::PurgePolicy::of(&self.server.config());
        purge::once(&files, &self.server.dirs, &self.server.snapshots, policy).await;
    }

    /// Reports files that were removed before they were archived.
    fn report_purged(&self, purged: &[RetainedLogFile], archived: i64) {
        let bytes: u64 = purged.iter().map(|log| log.bytes).sum();
        if bytes > 0 {
            self.metrics.dropped(bytes);
            tracing::error!(
                bytes,
                after = format_args!("0x{archived:x}"),
                "unarchived log exceeded backup.maxLogInMb and was purged: the backup will have a gap unless another member has that log"
            );
        }
    }

    /// Returns the log files and their disk usage, oldest first. It skips what it cannot read, such as a file that was just purged.
    /// The next poll looks again.
    fn logs(&self) -> Vec<RetainedLogFile> {
        let logs = self.server.dirs.logs(&OsFileSystem).unwrap_or_default();
        let logs = logs.into_iter().filter_map(|log| {
            // Log files are preallocated, so count blocks, which have 512 bytes, instead of the length.
            let meta = std::fs::metadata(&log.path).ok()?;
            Some(RetainedLogFile {
                first: log.zxid,
                bytes: meta.blocks() * 512,
            })
        });
        logs.collect()
    }
}

impl Drop for LogRetentionHold {
    fn drop(&mut self) {
        // With the backup gone, nothing would advance the hold or enforce its limit.
        self.server.shared.feed.retain_log_after(None);
    }
}

/// Returns the unarchived files in `before` that no longer exist.
fn purged(
    before: &[RetainedLogFile],
    now: &[RetainedLogFile],
    archived: i64,
) -> Vec<RetainedLogFile> {
    let is_purged = |log: &&RetainedLogFile| !now.iter().any(|other| other.first == log.first);
    unarchived(before, archived)
        .iter()
        .filter(is_purged)
        .copied()
        .collect()
}

/// Returns the files with transactions after `after`, oldest first, excluding the active one.
fn unarchived(logs: &[RetainedLogFile], after: i64) -> &[RetainedLogFile] {
    // A file ends where the next one begins.
    let archived = logs.windows(2).take_while(|pair| pair[1].first <= after);
    let closed = logs.split_last().map_or(logs, |(_, closed)| closed);
    &closed[archived.count()..]
}

/// If the files with transactions after `after` exceed the limit, returns the first zxid of the oldest file that can
/// stay. `limit` computes the limit from their total size.
fn first_within_limit(
    logs: &[RetainedLogFile],
    after: i64,
    limit: impl Fn(u64) -> u64,
) -> Option<i64> {
    let unarchived = unarchived(logs, after);
    let mut bytes: u64 = unarchived.iter().map(|log| log.bytes).sum();
    let limit = limit(bytes);
    let mut purged = 0;
    while bytes > limit {
        bytes -= unarchived[purged].bytes;
        purged += 1;
    }
    if purged == 0 {
        return None;
    }
    // If no closed file stays, the oldest remaining one is the active file.
    let oldest_remaining = unarchived.get(purged).or(logs.last())?;
    Some(oldest_remaining.first)
}

/// Returns the limit on unarchived log, given `backup.maxLogInMb` in bytes, its current size and the `free` space.
fn limit(configured: Option<u64>, unarchived_bytes: u64, free: u64, headroom: u64) -> u64 {
    // The space that would be free without the unarchived log, so that the limit does not shrink as that log grows.
    let available = unarchived_bytes.saturating_add(free);
    let share = available / FREE_SPACE_DIVISOR;
    match configured {
        None => DEFAULT_MAX_BYTES.min(share),
        Some(configured) => {
            // A backup outage must not raise the disk alarm, so even a high setting leaves `headroom` bytes free. On a small disk
            // that could leave nothing for the log, so the cap is at least the share that applies without the setting.
            let cap = available.saturating_sub(headroom).max(share);
            configured.min(cap)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;

    fn logs() -> Vec<RetainedLogFile> {
        let log = |first| RetainedLogFile { first, bytes: 100 };
        [1, 11, 21, 31].map(log).to_vec()
    }

    #[test]
    fn the_oldest_unarchived_files_are_released_first() {
        let logs = logs();
        // The newest file is being written, and does not count.
        assert_eq!(first_within_limit(&logs, 0, |_| 300), None);
        assert_eq!(first_within_limit(&logs, 0, |_| 299), Some(11));
        assert_eq!(first_within_limit(&logs, 0, |_| 100), Some(21));
        assert_eq!(first_within_limit(&logs, 0, |_| 0), Some(31));
        // Archived files do not count.
        assert_eq!(first_within_limit(&logs, 15, |_| 200), None);
        assert_eq!(first_within_limit(&logs, 15, |_| 100), Some(21));
        assert_eq!(first_within_limit(&logs, 30, |_| 0), Some(31));
        assert_eq!(first_within_limit(&logs, 31, |_| 0), None);
        assert_eq!(first_within_limit(&logs[..1], 0, |_| 0), None);
        assert_eq!(first_within_limit(&[], 0, |_| 0), None);
    }

    #[test]
    fn only_unarchived_files_count_as_lost() {
        let (before, now) = (logs(), &logs()[2..]);
        let first = |archived| -> Vec<i64> {
            let purged = purged(&before, now, archived);
            purged.iter().map(|log| log.first).collect()
        };
        assert_eq!(first(0), [1, 11]);
        assert_eq!(first(11), [11]);
        assert!(first(21).is_empty());
    }

    #[test]
    fn the_limit_leaves_free_disk_space() {
        assert_eq!(limit(Some(9 << 30), 0, 8 << 30, 2 << 30), 6 << 30);
        assert_eq!(limit(Some(9 << 30), 0, 2 << 30, 2 << 30), 512 * MB);
        let limit = |set, unarchived, free| limit(set, unarchived, free, 0);
        assert_eq!(limit(None, 0, 1 << 40), 4 << 30);
        assert_eq!(limit(None, 1000 * MB, 3000 * MB), 1000 * MB);
        assert_eq!(limit(Some(9 << 30), 0, 1 << 40), 9 << 30);
        assert_eq!(limit(None, 100 * MB, 0), 25 * MB);
    }
}
