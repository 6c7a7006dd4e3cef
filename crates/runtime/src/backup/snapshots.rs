//! Archives snapshots in the background, so that a large one does not delay log segments.
//!
//! - One snapshot can take many rounds. A request asks for a snapshot with a zxid of at least `from`. Its `upto` is the end
//!   of the archived log.

use crate::Server;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use tokio::runtime::Handle;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::timeout;
use zooid_backup::continuous::SnapshotRequest;
use zooid_backup::lineage::TxnFingerprint;
use zooid_backup::{Archive, BackupError, BackupObject, Timeline, last_logged_before};
use zooid_node::feed;
use zooid_proto::zxid::counter;
use zooid_store::layout::ZxidFile;
use zooid_store::{OsFileSystem, StoreError, purge};

/// How long a round waits for a snapshot step. A small snapshot completes within one round.
const STEP_TIMEOUT: Duration = Duration::from_millis(300);

/// The progress of one snapshot.
#[derive(Default)]
pub(super) enum SnapshotUpload {
    #[default]
    Idle,
    /// It is being selected or written.
    Taking(JoinHandle<Option<Result<ZxidFile, StoreError>>>),
    /// It waits until the archived log reaches its zxid.
    Taken(ZxidFile),
    Storing(JoinHandle<Result<BackupObject, BackupError>>),
}

impl SnapshotUpload {
    /// Advances as far as it can without a long wait. Returns the snapshot once it is archived, and `None` if a later round must
    /// call again. A finished task resets the state to `Idle` first, so the call after an error starts afresh.
    pub(super) async fn advance(
        &mut self,
        server: &Arc<Server>,
        server_runtime: &Handle,
        archive: &Archive,
        timeline: &Timeline,
        request: SnapshotRequest,
    ) -> Result<Option<BackupObject>, BackupError> {
        loop {
            match self {
                SnapshotUpload::Idle => *self = take(server.clone(), server_runtime, request),
                SnapshotUpload::Taking(taking) => {
                    let Ok(taken) = timeout(STEP_TIMEOUT, taking).await else {
                        return Ok(None);
                    };
                    *self = SnapshotUpload::Idle;
                    match joined(taken).flatten() {
                        Some(file) => *self = SnapshotUpload::Taken(file?),
                        // Shutdown has cancelled the task.
                        None => return Ok(None),
                    }
                }
                SnapshotUpload::Taken(file) => {
                    // In an idle epoch, the archived log would never reach the snapshot. It is stored under the zxid of the last
                    // transaction instead, which names the same state.
                    if is_epoch_start_after(server, file.zxid, request.upto)? {
                        file.zxid = request.upto;
                    }
                    // The archived log has only committed transactions. Until it gets this far, the snapshot may have uncommitted ones.
                    if file.zxid > request.upto {
                        return Ok(None);
                    }
                    let file = file.clone();
                    // The log may have passed the zxid without containing it, if a new leader truncated that transaction. The state
                    // is reset first, so that the next round then takes another snapshot.
                    *self = SnapshotUpload::Idle;
                    if !is_committed(server, file.zxid)? {
                        return Ok(None);
                    }
                    let time_ms = time_in_name_ms(server, &file, request);
                    let (archive, timeline) = (archive.clone(), timeline.clone());
                    let put = async move { archive.put_snapshot(&timeline, &file, time_ms).await };
                    *self = SnapshotUpload::Storing(tokio::spawn(put));
                }
                SnapshotUpload::Storing(storing) => {
                    let Ok(stored) = timeout(STEP_TIMEOUT, storing).await else {
                        return Ok(None);
                    };
                    *self = SnapshotUpload::Idle;
                    return joined(stored).transpose();
                }
            }
        }
    }
}

/// Starts to choose or write a snapshot. That runs on the server's blocking pool, because the backup's has a low
/// priority and would hold the tree's lock for longer.
fn take(server: Arc<Server>, server_runtime: &Handle, request: SnapshotRequest) -> SnapshotUpload {
    let take = move || choose(&server, request.from, request.wants_oldest);
    let taking = server_runtime.spawn(async { tokio::task::spawn_blocking(take).await });
    // The two results are those of the task on the server's runtime, and of the blocking task that it awaits.
    SnapshotUpload::Taking(tokio::spawn(async {
        joined(taking.await).and_then(joined)
    }))
}

/// Whether `zxid` is the start of an epoch, and `last` the transaction before it. Both then name the same state, and
/// the log of an idle ensemble never goes beyond `last`.
fn is_epoch_start_after(server: &Server, zxid: i64, last: i64) -> Result<bool, StoreError> {
    Ok(zxid > last
        && counter(zxid) == 0
        && counter(last) > 0
        && last_logged_before(&server.dirs, zxid)? == Some(last))
}

/// Returns the newest valid snapshot on disk with a zxid from `from` up to the last commit, or takes a new one if there is none.
///
/// `wants_oldest` is set while the timeline lacks a usable snapshot, as after a gap. The oldest makes the longest period restorable.
fn choose(server: &Server, from: i64, wants_oldest: bool) -> Result<ZxidFile, StoreError> {
    let mut files = server.dirs.snapshots(&OsFileSystem)?;
    // A member that has not had a leader yet knows of no commit.
    let last_committed = feed::committed(&server.shared).unwrap_or(0);
    files.retain(|file| (from..=last_committed).contains(&file.zxid));
    // The listing has the newest first.
    if wants_oldest {
        files.reverse();
    }
    for file in files {
        // `verify` reads the file, so it is skipped for one that the server already knows to be intact.
        let is_valid = server.snapshots.is_known_good(&file) || purge::verify(&OsFileSystem, &file);
        if is_valid && is_committed(server, file.zxid)? {
            return Ok(file);
        }
    }
    server.snapshots.take_next()
}

/// Whether a zxid at or below the last commit was itself committed. A snapshot can contain a
/// transaction that the next leader truncated.
fn is_committed(server: &Server, zxid: i64) -> Result<bool, StoreError> {
    // An epoch start has no transaction that could be truncated.
    let is_epoch_start = counter(zxid) == 0;
    // A member that has just received a snapshot has no log, but that zxid is its commit point.
    let is_current = feed::committed(&server.shared) == Some(zxid);
    // Any other zxid was committed if the local log still has it.
    Ok(is_epoch_start || is_current || TxnFingerprint::find(&server.dirs, zxid)?.is_some())
}

/// Returns the time under which a snapshot is archived: when it was written, but after an archived one of the same zxid.
/// A restore takes the later of the two, and the earlier may have other encryption keys.
fn time_in_name_ms(server: &Server, file: &ZxidFile, request: SnapshotRequest) -> i64 {
    let written_ms = modified_ms(file).unwrap_or(server.clock.now().wall_ms);
    match request.previous {
        Some((zxid, previous_ms)) if zxid == file.zxid => written_ms.max(previous_ms + 1),
        _ => written_ms.max(0),
    }
}

/// Returns the file's modification time in Unix milliseconds, or `None` if it is unreadable or out of range.
fn modified_ms(file: &ZxidFile) -> Option<i64> {
    let written = std::fs::metadata(&file.path).and_then(|meta| meta.modified());
    let since = written.ok()?.duration_since(UNIX_EPOCH).ok()?;
    i64::try_from(since.as_millis()).ok()
}

/// Returns a task's result, or `None` if shutdown cancelled it. A panic of the task continues in the caller.
fn joined<T>(ended: Result<T, JoinError>) -> Option<T> {
    match ended.map_err(JoinError::try_into_panic) {
        Ok(value) => Some(value),
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        Err(Err(_)) => None,
    }
}
