//! Archives snapshots in the background, so that a large one does not delay log segments.

use super::round::{Context, Round};
use crate::state::Server;
use std::time::{Duration, UNIX_EPOCH};
use tokio::task::{JoinError, JoinHandle};
use tokio::time::timeout;
use zooid_backup::lineage::TxnFingerprint;
use zooid_backup::{BackupError, BackupObject, Timeline, TimelineEntry, last_logged_before};
use zooid_node::{ClockReading, feed};
use zooid_proto::zxid::counter;
use zooid_store::layout::ZxidFile;
use zooid_store::{OsFileSystem, StoreError, purge};

/// How long a round waits for a snapshot step. A small snapshot completes within one round.
const STEP_TIMEOUT: Duration = Duration::from_millis(300);

/// The snapshots of one timeline.
pub(super) struct SnapshotArchiver {
    /// The zxid of the newest archived snapshot. The next field is its time in Unix milliseconds.
    newest: i64,
    newest_ms: i64,
    /// The archived log has no gap from this zxid onwards.
    log_from: i64,
    /// The zxid and time of the newest snapshot with other keys.
    replaced: (i64, i64),
    step: SnapshotPhase,
}

enum SnapshotPhase {
    Idle,
    /// A snapshot is being selected or written.
    Taking(JoinHandle<Option<Result<ZxidFile, StoreError>>>),
    /// The snapshot waits until the archived log reaches its zxid.
    Taken(ZxidFile),
    Storing(i64, JoinHandle<Result<BackupObject, BackupError>>),
}

impl SnapshotArchiver {
    /// Creates the state for a timeline that needs a snapshot and whose log starts at `zxid`.
    pub(super) fn after(zxid: i64) -> SnapshotArchiver {
        SnapshotArchiver {
            newest: -1,
            newest_ms: 0,
            log_from: zxid,
            replaced: (-1, 0),
            step: SnapshotPhase::Idle,
        }
    }

    /// Creates the state for an existing timeline that resumes after `position`.
    pub(super) fn of(line: &TimelineEntry, position: i64) -> SnapshotArchiver {
        let span = line.spans.last().filter(|span| span.upto >= position);
        match (span, line.snapshots.last()) {
            (Some(span), Some(newest)) => SnapshotArchiver {
                newest: newest.zxid(),
                newest_ms: newest.time_ms(),
                log_from: span.from.min(newest.zxid()),
                ..SnapshotArchiver::after(position)
            },
            _ => SnapshotArchiver::after(position),
        }
    }

    /// Checks the archive for objects that were removed externally, and schedules a snapshot if so.
    pub(super) fn check(&mut self, stored: Option<&TimelineEntry>, position: i64) {
        let is_restorable =
            |line: &TimelineEntry| line.spans.last().is_some_and(|span| span.upto >= position);
        if self.are_complete() && !stored.is_some_and(is_restorable) {
            tracing::warn!(
                "archived objects have disappeared from the backup; taking a new snapshot"
            );
            *self = SnapshotArchiver::after(position);
        }
    }

    /// Requires a new snapshot at or after `zxid`, because the keys have changed.
    pub(super) fn require_from(&mut self, zxid: i64) {
        self.replaced = (self.newest, self.newest_ms);
        (self.newest, self.log_from) = (-1, zxid);
    }

    /// Records a gap that ends at `upto`.
    pub(super) fn gap(&mut self, upto: i64) {
        self.log_from = upto;
    }

    /// Whether the timeline is restorable up to its end.
    pub(super) fn are_complete(&self) -> bool {
        self.newest >= self.log_from
    }

    /// Advances the current snapshot as far as it can without a long wait, leaving the rest to
    /// later rounds. Returns the snapshot once it is archived.
    pub(super) async fn advance(
        &mut self,
        round: Round<'_>,
        timeline: &Timeline,
        position: i64,
    ) -> Result<Option<BackupObject>, BackupError> {
        let (source, now) = (round.context, round.now);
        loop {
            self.step = match std::mem::replace(&mut self.step, SnapshotPhase::Idle) {
                SnapshotPhase::Idle
                    if self.is_due(position, source.config.snapshot_interval_ms, now) =>
                {
                    self.take(source)
                }
                SnapshotPhase::Idle => return Ok(None),
                SnapshotPhase::Taking(mut taking) => match timeout(STEP_TIMEOUT, &mut taking).await
                {
                    Ok(taken) => match joined(taken).flatten() {
                        Some(file) => SnapshotPhase::Taken(file?),
                        None => return Ok(None),
                    },
                    Err(_) => {
                        self.step = SnapshotPhase::Taking(taking);
                        return Ok(None);
                    }
                },
                // The start of an epoch has the state of the last transaction, beyond which an idle log does not go.
                SnapshotPhase::Taken(file)
                    if file.zxid > position
                        && counter(file.zxid) == 0
                        && last_logged_before(&source.server.dirs, file.zxid)?
                            == Some(position).filter(|it| counter(*it) > 0) =>
                {
                    SnapshotPhase::Taken(ZxidFile {
                        zxid: position,
                        ..file
                    })
                }
                SnapshotPhase::Taken(file) if file.zxid > position => {
                    self.step = SnapshotPhase::Taken(file);
                    return Ok(None);
                }
                // The next round takes another snapshot.
                SnapshotPhase::Taken(file) if !is_committed(&source.server, file.zxid)? => {
                    return Ok(None);
                }
                SnapshotPhase::Taken(file) => {
                    let (archive, timeline) = (source.archive.clone(), timeline.clone());
                    let zxid = file.zxid;
                    let mut time_ms = modified_ms(&file).unwrap_or(now.wall_ms);
                    if self.replaced.0 == zxid {
                        // Of two snapshots of one state, a restore takes the later one.
                        time_ms = time_ms.max(self.replaced.1 + 1);
                    }
                    let put = async move { archive.put_snapshot(&timeline, &file, time_ms).await };
                    SnapshotPhase::Storing(zxid, tokio::spawn(put))
                }
                SnapshotPhase::Storing(zxid, mut storing) => {
                    match timeout(STEP_TIMEOUT, &mut storing).await {
                        Ok(stored) => {
                            let stored = joined(stored).transpose()?;
                            if stored.is_some() {
                                (self.newest, self.newest_ms) = (zxid, now.wall_ms);
                            }
                            return Ok(stored);
                        }
                        Err(_) => {
                            self.step = SnapshotPhase::Storing(zxid, storing);
                            return Ok(None);
                        }
                    }
                }
            };
        }
    }

    fn take(&self, source: &Context) -> SnapshotPhase {
        let from = self.log_from.max(self.newest + 1);
        // After a gap, prefer the oldest snapshot, which makes the most history restorable.
        let wants_oldest = !self.are_complete();
        let server = source.server.clone();
        let take = move || choose(&server, from, wants_oldest);
        let taking = source
            .server_runtime
            .spawn(async { tokio::task::spawn_blocking(take).await });
        let taking = async { joined(taking.await).and_then(joined) };
        SnapshotPhase::Taking(tokio::spawn(taking))
    }

    /// A snapshot is due after a gap, and periodically if there are new transactions.
    fn is_due(&self, position: i64, interval_ms: u64, now: ClockReading) -> bool {
        let age = u64::try_from(now.wall_ms - self.newest_ms).unwrap_or(0);
        !self.are_complete() || position > self.newest && age >= interval_ms
    }
}

/// Returns a valid existing snapshot at or after `from`, or takes a new one.
fn choose(server: &Server, from: i64, wants_oldest: bool) -> Result<ZxidFile, StoreError> {
    let mut files = server.dirs.snapshots(&OsFileSystem)?;
    let upto = feed::committed(&server.shared).unwrap_or(0);
    files.retain(|file| (from..=upto).contains(&file.zxid));
    if wants_oldest {
        files.reverse();
    }
    for file in files {
        let is_valid = server.snapshots.is_known_good(&file) || purge::verify(&OsFileSystem, &file);
        if is_valid && is_committed(server, file.zxid)? {
            return Ok(file);
        }
    }
    server.snapshots.take_next()
}

/// Whether a zxid that the archived log has passed was committed. A snapshot can contain a
/// transaction that the next leader truncated.
fn is_committed(server: &Server, zxid: i64) -> Result<bool, StoreError> {
    // A member that has just received a snapshot has no log.
    let is_current = feed::committed(&server.shared) == Some(zxid);
    Ok(counter(zxid) == 0 || is_current || TxnFingerprint::find(&server.dirs, zxid)?.is_some())
}

fn modified_ms(file: &ZxidFile) -> Option<i64> {
    let written = std::fs::metadata(&file.path).and_then(|meta| meta.modified());
    let since = written.ok()?.duration_since(UNIX_EPOCH).ok()?;
    i64::try_from(since.as_millis()).ok()
}

/// Returns a task's result, or `None` if shutdown cancelled it.
fn joined<T>(ended: Result<T, JoinError>) -> Option<T> {
    match ended.map_err(JoinError::try_into_panic) {
        Ok(value) => Some(value),
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        Err(Err(_)) => None,
    }
}
