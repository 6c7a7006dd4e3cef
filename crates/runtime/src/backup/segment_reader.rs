//! Reads committed transactions as log segments for the archive. It reads the log files rather than
//! memory, so the backup adds no work to the core.
//!
//! - The local log has a gap where it was purged, or where the leader sent a snapshot instead.

use crate::Server;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;
use zooid_backup::{BackupError, LogSegment, last_logged_before};
use zooid_node::feed::{CommitFeedReader, Event};
use zooid_node::handle::ConnWaker;
use zooid_proto::zxid::counter;
use zooid_store::tail::LogPosition;
use zooid_store::{FileSystem, OsFileSystem};

/// How long to wait for the local disk, which may lag the quorum.
const DISK_TIMEOUT: Duration = Duration::from_secs(2);

/// What comes next in the log.
pub(super) enum SegmentReadResult {
    /// A segment, which is empty at the end of the log.
    Segment(LogSegment),
    /// The transactions up to this zxid are missing.
    Gap(i64),
}

/// Reads the next segment of the transactions in `(after, upto]`. `cursor` is where the previous call has stopped in the log files.
pub(super) fn next(
    server: &Server,
    after: i64,
    upto: i64,
    cursor: &mut Option<LogPosition>,
) -> Result<SegmentReadResult, BackupError> {
    let next = read_from(server, after, LogSegment::new(after), upto, cursor)?;
    // An epoch start is in no log, so a read after it can report a false gap. A second read, from the last transaction before it
    // and without the cursor, shows whether anything is missing. If it yields no transaction, the gap stands.
    // Its segment still begins at `after`, so that it continues the one that the backup has stored last.
    if matches!(next, SegmentReadResult::Gap(_))
        && counter(after) == 0
        && let Some(last) = last_logged_before(&server.dirs, after)?
        && let SegmentReadResult::Segment(segment) =
            read_from(server, last, LogSegment::new(after), upto, &mut None)?
        && !segment.is_empty()
    {
        return Ok(SegmentReadResult::Segment(segment));
    }
    Ok(next)
}

/// Fills `segment` with the transactions in `(after, upto]`. It starts at `cursor` in the log files, if that is set,
/// and leaves it where it has stopped.
fn read_from(
    server: &Server,
    after: i64,
    segment: LogSegment,
    upto: i64,
    cursor: &mut Option<LogPosition>,
) -> Result<SegmentReadResult, BackupError> {
    let (waker, woken) = sync_channel(1);
    let files: Arc<dyn FileSystem> = Arc::new(OsFileSystem);
    let (shared, dirs) = (&server.shared, server.dirs.clone());
    // The backup's `LogRetentionHold` already protects the log from the purge, within a limit.
    let retains_log = false;
    let changes = CommitFeedReader::new(
        shared,
        files,
        dirs,
        Some(after),
        retains_log,
        Box::new(Waker(waker)),
    );
    let mut changes = changes.from_log_position(cursor.take());
    let next = read(&mut changes, segment, upto, &woken);
    *cursor = changes.log_position();
    next
}

/// Adds transactions to `segment` until it is full, or reaches `upto` or a gap. It waits briefly on `woken` for those
/// that are committed but not on the local disk yet.
fn read(
    changes: &mut CommitFeedReader,
    mut segment: LogSegment,
    upto: i64,
    woken: &Receiver<()>,
) -> Result<SegmentReadResult, BackupError> {
    while changes.position() < upto && !segment.is_full() {
        match changes.next_event()? {
            Some(Event::Transaction(append)) => segment.push(&append.payload)?,
            // A segment cannot span a gap, so it ends here. The next call finds the gap again.
            Some(Event::Gap { .. }) if !segment.is_empty() => break,
            Some(Event::Gap { upto, .. }) => return Ok(SegmentReadResult::Gap(upto)),
            // The end of a log file does not end a segment.
            Some(Event::LogClosed { .. }) => {}
            // `None` means that nothing more can be read now. If `upto` is an epoch start, no transaction will ever reach it.
            None if counter(upto) == 0 => break,
            // The rest is not on disk yet. Wait for it, and return the partial segment after the timeout.
            None if woken.recv_timeout(DISK_TIMEOUT).is_err() => break,
            // Woken in time: read again.
            None => {}
        }
    }
    Ok(SegmentReadResult::Segment(segment))
}

/// Wakes [`read`] when the reader has a new event.
struct Waker(SyncSender<()>);

impl ConnWaker for Waker {
    fn wake(&self) {
        // This fails only if a wake-up is already pending, or the read has ended.
        let _ = self.0.try_send(());
    }
}
