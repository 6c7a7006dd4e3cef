//! Reads committed transactions from the log and then from memory.

use crate::clients::handle::ConnWaker;
use crate::persistence::append::LogAppend;
use crate::persistence::feed::boundary::with_verified_boundaries;
use crate::persistence::feed::{Event, FeedPoll, ReaderRegistration};
use crate::state::shared::ServerState;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use zooid_store::tail::{LogPosition, LogRangeItem, LogRangeReader};
use zooid_store::{DataDirs, FileSystem, StoreError};

/// The last zxid that this server knows to be committed. A [`CommitFeedReader`] reader created now reaches
/// at least this point. Returns `None` for a member that has not had a leader yet.
pub fn committed(shared: &ServerState) -> Option<i64> {
    // The read lock keeps the core from applying transactions.
    let tree = shared.tree.read();
    let state = shared.feed.state.lock();
    match state.committing {
        true => Some(tree.last_processed_zxid()),
        false => state.recent.back().map(|last| last.zxid).or(state.before),
    }
}

/// The zxid up to which this server's snapshots and log have the transactions that it has applied.
pub fn stored(shared: &ServerState) -> i64 {
    let snapshot = shared.feed.state.lock().snapshot;
    shared.feed.logged.load(Ordering::SeqCst).max(snapshot)
}

/// A reader of the committed transactions.
pub struct CommitFeedReader {
    shared: Arc<ServerState>,
    files: Arc<dyn FileSystem>,
    dirs: DataDirs,
    id: u64,
    position: i64,
    log_closed: i64,
    /// The open log reader, while catching up from disk.
    tail: Option<LogRangeReader>,
    /// The last position read in the log.
    log_position: Option<LogPosition>,
    is_waiting_for_log: bool,
}

impl CommitFeedReader {
    /// Creates a reader of the transactions after the zxid `after`, or of future transactions if it
    /// is `None`.
    ///
    /// `wake` is called when an event becomes available after [`CommitFeedReader::next_event`] returned
    /// `None`. With `retains_log`, purge retains the transactions that this reader has not read, so a
    /// reader that stops must be dropped or the disk fills up.
    pub fn new(
        shared: &Arc<ServerState>,
        files: Arc<dyn FileSystem>,
        dirs: DataDirs,
        after: Option<i64>,
        retains_log: bool,
        wake: Box<dyn ConnWaker>,
    ) -> CommitFeedReader {
        // The read lock keeps the core from applying transactions until this reader is registered.
        let tree = shared.tree.read();
        let applied = tree.last_processed_zxid();
        let position = after.unwrap_or(applied);
        let mut state = shared.feed.state.lock();
        // Nothing is buffered without readers, so the buffer must restart at the current position.
        if state.readers.is_empty() && state.committing {
            state.begin_after(applied);
        }
        let id = state.next_reader;
        state.next_reader += 1;
        let reader = ReaderRegistration {
            position,
            retains_log,
            waits: false,
            wake,
        };
        state.readers.insert(id, reader);
        let readers = state.readers.len();
        shared.feed.readers.store(readers, Ordering::SeqCst);
        CommitFeedReader {
            shared: shared.clone(),
            files,
            dirs: with_verified_boundaries(dirs),
            id,
            position,
            log_closed: position,
            tail: None,
            log_position: None,
            is_waiting_for_log: false,
        }
    }

    /// Resumes at an earlier reader's log position instead of scanning from the start of the file.
    pub fn from_log_position(mut self, place: Option<LogPosition>) -> CommitFeedReader {
        self.log_position = place;
        self
    }

    /// The last position read in the log, from which a later reader can resume.
    pub fn log_position(&self) -> Option<LogPosition> {
        let place = self.tail.as_ref().and_then(LogRangeReader::log_position);
        place.or_else(|| self.log_position.clone())
    }

    /// The last transaction that was read, or reported missing.
    pub fn position(&self) -> i64 {
        self.position
    }

    /// Whether the last [`CommitFeedReader::next_event`] returned `None` although more transactions
    /// are committed. The reader is woken once they are durable in this server's log.
    pub fn is_waiting_for_log(&self) -> bool {
        self.is_waiting_for_log
    }

    /// Returns the next event, or `None` if the reader has caught up or
    /// [waits for the log](CommitFeedReader::is_waiting_for_log). This may read files.
    pub fn next_event(&mut self) -> Result<Option<Event>, StoreError> {
        self.is_waiting_for_log = false;
        loop {
            // An open log range is read to its end first. The buffer may have moved on meanwhile,
            // in which case the feed sends the reader back to the log.
            if let Some(event) = self.next_in_log()? {
                return Ok(Some(event));
            }
            let feed = &self.shared.feed;
            match feed.next(self.id, self.position, self.log_closed) {
                FeedPoll::Nothing => return Ok(None),
                FeedPoll::NotDurable => {
                    self.is_waiting_for_log = true;
                    return Ok(None);
                }
                FeedPoll::InLog { upto } => {
                    let files = &*self.files;
                    let provenance = self.shared.provenance.latest().unwrap_or_default();
                    let tail = LogRangeReader::open(files, &self.dirs, self.position, upto)?;
                    let mut tail = tail.with_provenance(provenance);
                    if let Some(place) = &self.log_position {
                        tail.skip_to(files, place)?;
                    }
                    self.tail = Some(tail);
                }
                FeedPoll::Event(event) => {
                    match &event {
                        Event::Transaction(append) => self.position = append.zxid,
                        Event::Gap { upto, .. } => self.position = *upto,
                        Event::LogClosed { upto } => self.log_closed = *upto,
                    }
                    return Ok(Some(event));
                }
            }
        }
    }

    fn next_in_log(&mut self) -> Result<Option<Event>, StoreError> {
        let Some(tail) = &mut self.tail else {
            return Ok(None);
        };
        let event = match tail.next_found(&*self.files)? {
            None => {
                self.position = self.position.max(tail.position());
                self.log_position = self.log_position();
                self.tail = None;
                return Ok(None);
            }
            Some(LogRangeItem::Gap { after, upto }) => {
                self.position = upto;
                Event::Gap { after, upto }
            }
            Some(LogRangeItem::Transaction { zxid, payload }) => {
                self.position = zxid;
                let payload = payload.into();
                Event::Transaction(LogAppend { zxid, payload })
            }
        };
        Ok(Some(event))
    }
}

impl Drop for CommitFeedReader {
    fn drop(&mut self) {
        let feed = &self.shared.feed;
        let mut state = feed.state.lock();
        state.readers.remove(&self.id);
        feed.readers.store(state.readers.len(), Ordering::Relaxed);
        if state.readers.is_empty() {
            let last = state.recent.back().map(|last| last.zxid);
            state.before = last.or(state.before);
            state.bytes = 0;
            let recent = std::mem::take(&mut state.recent);
            // Free the buffer outside the lock, which the core may be waiting for.
            drop(state);
            drop(recent);
        }
    }
}
