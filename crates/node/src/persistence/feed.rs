//! Delivers each committed transaction exactly once and in order, starting from any zxid that the
//! log still holds.
//!
//! The core adds transactions to the [`CommitFeed`] as it applies them. A [`CommitFeedReader`] reader takes recent
//! transactions from there and older ones from the log. Without readers, a commit costs one atomic
//! load.

#![allow(missing_docs)]

pub(crate) mod boundary;
mod reader;

use crate::clients::handle::ConnWaker;
use crate::persistence::append::LogAppend;
use parking_lot::Mutex;
pub use reader::{CommitFeedReader, committed, stored};
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use zooid_proto::zxid::counter;

/// The size limit of the in-memory buffer, in bytes. Lagging readers fall back to the log.
const MAX_BYTES: usize = 16 << 20;

/// The overhead accounted per transaction, so that the limit also bounds many small ones.
const ENTRY_BYTES: usize = 64;

/// An item that a reader receives.
#[derive(Debug, Clone)]
pub enum Event {
    Transaction(LogAppend),
    /// The transactions in `(after, upto]` are unavailable: they were purged, or the leader sent a
    /// snapshot instead.
    Gap {
        after: i64,
        upto: i64,
    },
    /// The log files that end at or before `upto` are now immutable.
    LogClosed {
        upto: i64,
    },
}

/// Buffers the most recent committed transactions while there are readers.
pub struct CommitFeed {
    readers: AtomicUsize,
    /// The last zxid that is durable in the log.
    logged: AtomicI64,
    state: Mutex<FeedState>,
}

struct FeedState {
    /// Consecutive committed transactions.
    recent: VecDeque<LogAppend>,
    bytes: usize,
    /// The zxid that precedes the first of `recent`. It is `None` until a member has learned which
    /// transactions in its log are committed.
    before: Option<i64>,
    /// Whether applied transactions are committed. A member without a leader also applies the tail
    /// of its log, which the next leader may truncate.
    committing: bool,
    /// The zxid of the last installed snapshot.
    snapshot: i64,
    /// Incremented when a state replacement starts, and again when it completes.
    snapshots: u64,
    is_replaced: bool,
    log_closed: i64,
    /// Purge retains the log after this zxid, even if no reader is registered.
    retained_after: Option<i64>,
    readers: BTreeMap<u64, ReaderRegistration>,
    next_reader: u64,
}

struct ReaderRegistration {
    position: i64,
    retains_log: bool,
    /// Whether the reader has caught up and is waiting to be woken.
    waits: bool,
    wake: Box<dyn ConnWaker>,
}

enum FeedPoll {
    Event(Event),
    Nothing,
    /// The next transactions are committed, but neither in memory nor durable in the log yet.
    NotDurable,
    /// The next transactions are no longer in memory. The log has all of them up to `upto`.
    InLog {
        upto: i64,
    },
}

impl CommitFeed {
    /// The feed of a server whose log ends at `zxid`.
    pub(crate) fn new(zxid: i64) -> CommitFeed {
        CommitFeed {
            readers: AtomicUsize::new(0),
            logged: AtomicI64::new(zxid),
            state: Mutex::new(FeedState {
                recent: VecDeque::new(),
                bytes: 0,
                before: Some(zxid),
                committing: true,
                snapshot: i64::MIN,
                snapshots: 0,
                is_replaced: false,
                log_closed: zxid,
                retained_after: None,
                readers: BTreeMap::new(),
                next_reader: 0,
            }),
        }
    }

    /// Adds an applied transaction. The caller holds the tree's write lock and a new reader
    /// registers under the read lock, so no reader misses a transaction.
    pub(crate) fn applied(&self, append: &LogAppend) {
        if self.readers.load(Ordering::Relaxed) > 0 {
            self.state.lock().push(append);
        }
    }

    /// Records that the log is durable up to `zxid`.
    pub(crate) fn logged(&self, zxid: i64) {
        if self.logged.load(Ordering::Relaxed) == zxid {
            return;
        }
        // `SeqCst` pairs with `CommitFeedReader::new`: a concurrent new reader either sees this zxid or is
        // woken.
        self.logged.store(zxid, Ordering::SeqCst);
        if self.readers.load(Ordering::SeqCst) > 0 {
            self.state.lock().wake();
        }
    }

    /// Records that the log rolled over to a new file after `zxid`.
    pub fn log_closed(&self, zxid: i64) {
        let mut state = self.state.lock();
        state.log_closed = zxid;
        state.wake();
    }

    /// Starts a term with a leader. Everything applied up to `zxid` is committed, as is everything
    /// applied from now on.
    pub(crate) fn begin_term(&self, zxid: i64) {
        let mut state = self.state.lock();
        state.begin_after(zxid);
        state.committing = true;
        // A reader that restarted during the replacement has read the old files, and must restart
        // again.
        if std::mem::take(&mut state.is_replaced) {
            state.snapshots += 1;
        }
        state.wake();
    }

    /// Ends the term because the leader is lost. `committed` is the last zxid known to be
    /// committed, or `None` for a member that has just started.
    pub(crate) fn end_term(&self, committed: Option<i64>) {
        let mut state = self.state.lock();
        state.committing = false;
        match committed {
            Some(zxid) if state.recent.is_empty() => state.begin_after(zxid),
            Some(_) => {}
            None => state.before = None,
        }
    }

    /// Records that a snapshot replaces all transactions up to `zxid`.
    pub(crate) fn snapshot(&self, zxid: i64) {
        let mut state = self.state.lock();
        state.snapshot = zxid;
        state.snapshots += 1;
        state.is_replaced = true;
    }

    /// A counter that changes at the start and at the end of each state replacement. After a
    /// change, an old zxid may identify a different transaction.
    pub fn snapshots(&self) -> u64 {
        self.state.lock().snapshots
    }

    /// The zxid after which purge must retain the log.
    pub fn log_retained_after(&self) -> Option<i64> {
        let state = self.state.lock();
        let keeping = state.readers.values().filter(|reader| reader.retains_log);
        let positions = keeping.map(|reader| reader.position);
        positions.chain(state.retained_after).min()
    }

    /// Makes purge retain the log after `zxid`, for a consumer that reads only periodically and
    /// costs the core nothing in between. `None` releases the log.
    pub fn retain_log_after(&self, zxid: Option<i64>) {
        self.state.lock().retained_after = zxid;
    }

    fn next(&self, id: u64, position: i64, log_closed: i64) -> FeedPoll {
        let state = &mut *self.state.lock();
        let reader = state
            .readers
            .get_mut(&id)
            .expect("a reader is registered until it is dropped");
        reader.position = position;
        // Checked first: after a snapshot is installed, the log no longer covers this position.
        if position < state.snapshot {
            return FeedPoll::Event(Event::Gap {
                after: position,
                upto: state.snapshot,
            });
        }
        // A reader learns that a file is closed only after it has received all of its transactions.
        if state.log_closed > log_closed && state.log_closed <= position {
            return FeedPoll::Event(Event::LogClosed {
                upto: state.log_closed,
            });
        }
        if let Some(before) = state.before {
            // A transaction can be committed by a quorum before it is durable here. Read the log
            // only once it reaches the buffer; until then the reader waits and `logged` wakes it.
            if position < before && before <= self.logged.load(Ordering::SeqCst) {
                return FeedPoll::InLog { upto: before };
            }
            let seen = state.recent.partition_point(|one| one.zxid <= position);
            if position >= before
                && let Some(next) = state.recent.get(seen)
            {
                return FeedPoll::Event(Event::Transaction(next.clone()));
            }
        }
        // Set under the lock that every wake-up takes, so none is lost between the checks above and
        // the wait.
        reader.waits = true;
        state.forget_read();
        // The initial zxid of an epoch is never logged, so there is no write to wait for.
        match state.before {
            Some(before) if position < before && counter(before) != 0 => FeedPoll::NotDurable,
            _ => FeedPoll::Nothing,
        }
    }
}

impl FeedState {
    fn push(&mut self, append: &LogAppend) {
        // Without a leader, an applied transaction may still be truncated. Readers must not see it.
        if !self.committing {
            return;
        }
        self.bytes += append.payload.len() + ENTRY_BYTES;
        self.recent.push_back(append.clone());
        // The core never waits for a slow reader, which falls back to the log instead.
        while self.bytes > MAX_BYTES {
            self.forget_oldest();
        }
        self.wake();
    }

    /// Drops the transactions that every reader has consumed while they are still in this CPU's
    /// cache, which is cheaper than leaving it to the core. The last one stays as the commit
    /// position.
    fn forget_read(&mut self) {
        let read = self.readers.values().map(|reader| reader.position).min();
        while self.recent.len() > 1 && Some(self.recent[0].zxid) <= read {
            self.forget_oldest();
        }
    }

    fn forget_oldest(&mut self) {
        let oldest = self
            .recent
            .pop_front()
            .expect("the buffer of recent transactions is not empty");
        self.bytes -= oldest.payload.len() + ENTRY_BYTES;
        // The buffer stays contiguous: everything up to this zxid must now come from the log.
        self.before = Some(oldest.zxid);
    }

    /// Restarts the buffer: the next committed transaction follows `zxid`.
    fn begin_after(&mut self, zxid: i64) {
        let last = self.recent.back().map(|last| last.zxid).or(self.before);
        // An epoch starts with a zxid whose counter is 0, which appears in no log.
        self.before = last.filter(|_| counter(zxid) == 0).or(Some(zxid));
        self.recent.clear();
        self.bytes = 0;
    }

    fn wake(&mut self) {
        for reader in self.readers.values_mut() {
            if std::mem::take(&mut reader.waits) {
                reader.wake.wake();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ServerState;
    use crate::Settings;
    use crate::time::ClockReading;
    use std::sync::Arc;
    use zooid_store::DataDirs;
    use zooid_store::FileSystem as _;
    use zooid_store::mem::MemFileSystem;
    use zooid_tree::{Tree, TreeOptions};

    struct NoopWake;

    impl ConnWaker for NoopWake {
        fn wake(&self) {}
    }

    /// A Java leader's snapshot may have the initial zxid of an epoch, which no transaction has.
    /// The old log may still exist when the reader checks.
    #[test]
    fn a_snapshot_at_the_start_of_an_epoch_is_a_gap() {
        let tree = Tree::new(TreeOptions::default());
        let shared = Arc::new(ServerState::new(
            Settings::default(),
            tree,
            ClockReading::default(),
        ));
        let dirs = DataDirs::new("/data", None);
        let files = MemFileSystem::default();
        for dir in [dirs.log_dir(), dirs.snap_dir()] {
            files.create_dirs(&dir).unwrap();
        }
        let files = Arc::new(files);
        let mut changes =
            CommitFeedReader::new(&shared, files, dirs, Some(5), false, Box::new(NoopWake));
        let epoch = 3 << 32;
        shared.feed.begin_term(5);
        shared.feed.end_term(Some(5));
        shared.feed.snapshot(epoch);
        shared.feed.begin_term(epoch);
        let event = changes.next_event().unwrap();
        assert!(
            matches!(event, Some(Event::Gap { after: 5, upto }) if upto == epoch),
            "{event:?}"
        );
        assert!(changes.next_event().unwrap().is_none());
        assert_eq!(changes.position(), epoch);
    }

    /// A quorum of other members can commit a transaction before this member has synced it.
    #[test]
    fn a_reader_that_waits_for_the_log_has_not_caught_up() {
        let tree = Tree::new(TreeOptions::default());
        let shared = Arc::new(ServerState::new(
            Settings::default(),
            tree,
            ClockReading::default(),
        ));
        let mut readers = [1, 5].map(|after| {
            let (files, dirs) = (
                Arc::new(MemFileSystem::default()),
                DataDirs::new("/data", None),
            );
            CommitFeedReader::new(&shared, files, dirs, Some(after), false, Box::new(NoopWake))
        });
        shared.feed.logged(4);
        shared.feed.begin_term(5);
        for (reader, is_waiting) in readers.iter_mut().zip([true, false]) {
            assert!(reader.next_event().unwrap().is_none());
            assert_eq!(reader.is_waiting_for_log(), is_waiting);
        }
    }

    #[test]
    fn nothing_is_buffered_without_readers() {
        let tree = Tree::new(TreeOptions::default());
        let shared = Arc::new(ServerState::new(
            Settings::default(),
            tree,
            ClockReading::default(),
        ));
        let kept_after = |zxid| {
            let payload = Arc::from([0; 32]);
            shared.feed.applied(&LogAppend { zxid, payload });
            shared.feed.state.lock().recent.len()
        };
        assert_eq!(kept_after(1), 0);
        let (files, dirs) = (
            Arc::new(MemFileSystem::default()),
            DataDirs::new("/data", None),
        );
        let reader =
            CommitFeedReader::new(&shared, files, dirs, Some(1), false, Box::new(NoopWake));
        assert_eq!(kept_after(2), 1);
        drop(reader);
        assert_eq!(kept_after(3), 0);
    }

    #[test]
    fn transactions_are_dropped_once_all_readers_have_them() {
        let tree = Tree::new(TreeOptions::default());
        let shared = Arc::new(ServerState::new(
            Settings::default(),
            tree,
            ClockReading::default(),
        ));
        let [mut quick, mut slow] = [(); 2].map(|()| {
            let (files, dirs) = (
                Arc::new(MemFileSystem::default()),
                DataDirs::new("/data", None),
            );
            CommitFeedReader::new(&shared, files, dirs, None, false, Box::new(NoopWake))
        });
        for zxid in 1..=5 {
            let payload = Arc::from([0_u8].as_slice());
            shared.feed.applied(&LogAppend { zxid, payload });
        }
        for (reader, kept) in [(&mut quick, 5), (&mut slow, 1)] {
            let events = std::iter::from_fn(|| reader.next_event().unwrap());
            assert_eq!(events.count(), 5);
            assert_eq!(shared.feed.state.lock().recent.len(), kept);
        }
    }

    /// A reader that restarts before the replacement completes still finds the old files.
    #[test]
    fn a_state_replacement_is_counted_at_its_start_and_end() {
        let feed = CommitFeed::new(5);
        let before = feed.snapshots();
        feed.end_term(None);
        feed.snapshot(2);
        let begun = feed.snapshots();
        assert_ne!(begun, before);
        feed.begin_term(2);
        let done = feed.snapshots();
        assert_ne!(done, begun);
        // A leader change alone does not replace the state.
        feed.end_term(Some(2));
        feed.begin_term(2);
        assert_eq!(feed.snapshots(), done);
    }
}
