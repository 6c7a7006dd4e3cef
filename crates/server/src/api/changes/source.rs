//! Produces pages of committed transactions from any position: from the feed, the log or the backup. All reads block.

use super::acl_index::{AclIndex, size_limit};
use super::cursor::Cursor;
use super::error::StreamError;
use super::page::{ChangePage, PAGE_BYTES};
use parking_lot::RwLock;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;
use zooid_backup::lineage::Ancestry;
use zooid_backup::payload_time;
use zooid_history::{
    LocalLog, LogItem, ReadError, ReadItem, Snapshot, Storage, TimeSeekResult, TransactionReader,
};
use zooid_node::feed::{CommitFeedReader, Event, committed};
use zooid_node::{ConnWaker, LogAppend, ServerState};
use zooid_proto::Reader;
use zooid_proto::zxid::counter;
use zooid_runtime::Server;
use zooid_store::snapshot::{SnapshotMeta, SnapshotNode, SnapshotSink};
use zooid_store::{OsFileSystem, StoreError};
use zooid_tree::SnapshotWalk;
use zooid_tree::walk::NodeRecord;

/// Readers that lose a member reconnect within this time. Buffering this much keeps them out of the catch-up slots.
const RECONNECT_WINDOW: Duration = Duration::from_secs(120);

/// How long a read waits until this member has synced transactions that the other members have committed.
const LOG_SYNC_TIMEOUT: Duration = Duration::from_secs(5);

/// The overhead counted per transaction, so that the page size also bounds many small ones.
const ENTRY_BYTES: usize = 32;

/// The nodes of the live tree that are copied under one lock.
const WALK_STEP_NODES: usize = 1024;

/// Where a source starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SourceStart {
    /// After a transaction.
    After(i64),
    /// At the first transaction after this time, in Unix milliseconds.
    Later(i64),
    /// As early as possible.
    Oldest,
    /// Early enough for readers that reconnect.
    Recent,
    /// At the live tree, without reading any file. If that tree is not at a committed transaction, at the newest
    /// snapshot.
    Now,
}

/// The server's commit feed, which falls back to its log files.
struct FeedLog {
    changes: CommitFeedReader,
    /// Earlier events are dropped.
    after: i64,
    current: Option<LogAppend>,
}

impl LocalLog for FeedLog {
    const VERIFIES_DIGESTS: bool = false;

    fn advance(&mut self) -> Result<LogItem, StoreError> {
        loop {
            match self.changes.next_event()? {
                None => return Ok(LogItem::End),
                Some(Event::Transaction(append)) if append.zxid > self.after => {
                    return Ok(LogItem::Transaction(self.current.insert(append).zxid));
                }
                Some(Event::Gap { upto, .. }) if upto > self.after => {
                    return Ok(LogItem::Gap(upto));
                }
                Some(_) => {}
            }
        }
    }
}

/// A reader of the commit feed, and its wake-ups.
struct FeedSubscription {
    changes: CommitFeedReader,
    woken: Receiver<()>,
}

/// Wakes a [`LogCursor`] that waits for the log, and its owner.
struct CursorWake(SyncSender<()>, Box<dyn ConnWaker>);

impl ConnWaker for CursorWake {
    fn wake(&self) {
        let _ = self.0.try_send(());
        self.1.wake();
    }
}

/// Reads committed transactions in order.
pub(super) struct LogCursor {
    reader: TransactionReader<FeedLog>,
    woken: Receiver<()>,
    storage: Storage,
}

impl LogCursor {
    fn new(feed: FeedSubscription, storage: &Storage, after: i64) -> LogCursor {
        let FeedSubscription { changes, woken } = feed;
        let log = FeedLog {
            changes,
            after,
            current: None,
        };
        LogCursor {
            reader: TransactionReader::new(log, storage.clone(), after, i64::MAX),
            woken,
            storage: storage.clone(),
        }
    }

    /// Returns the next transaction, or `None` at the present. After a gap it continues, unless the backup failed.
    pub(super) fn next(&mut self) -> Result<Option<LogAppend>, StreamError> {
        let mut item = self.reader.advance();
        // Callers take `None` for the present, so the unsynced end of the log must not produce it.
        while matches!(item, Ok(ReadItem::End)) && self.reader.local().changes.is_waiting_for_log()
        {
            if self.woken.recv_timeout(LOG_SYNC_TIMEOUT).is_err() {
                return Err(StreamError::Failed(format!(
                    "this member has not synced its log for {LOG_SYNC_TIMEOUT:?}: check its disk, and use another member"
                )));
            }
            item = self.reader.advance();
        }
        match item {
            Ok(ReadItem::Transaction(zxid)) => Ok(match self.reader.backup_entry() {
                Some((_, payload)) => Some(LogAppend {
                    zxid,
                    payload: payload.into(),
                }),
                None => self.reader.local().current.take(),
            }),
            Ok(ReadItem::Gap { after, .. }) => Err(missing(&self.storage, after, None)),
            Ok(ReadItem::Limit | ReadItem::End) => Ok(None),
            Err(error) => Err(unreadable(&self.storage, self.reader.position(), error)),
        }
    }
}

/// A sequence of pages, and the index that follows them.
pub(super) struct PageSource {
    server: Arc<Server>,
    log: LogCursor,
    /// The feed's count of state replacements when this source was opened.
    pub(super) replaced: u64,
    /// The index after the last page.
    pub(super) index: Arc<RwLock<AclIndex>>,
    /// The last transaction of the last page.
    pub(super) position: i64,
    /// Transactions that were read for the next pages.
    pending: VecDeque<LogAppend>,
    /// An error that follows the pending transactions.
    error: Option<StreamError>,
}

impl PageSource {
    /// Builds the index for a start position. `wake` is called when a new transaction commits.
    pub(super) fn open(
        server: &Arc<Server>,
        begin: SourceStart,
        with_tree: bool,
        wake: Box<dyn ConnWaker>,
    ) -> Result<PageSource, StreamError> {
        let shared = &server.shared;
        if with_tree && !size_limit(shared).allows(&shared.tree.read()) {
            return Err(StreamError::TooLarge);
        }
        let replaced = shared.feed.snapshots();
        // The ring never waits for an object store.
        let config = server.config();
        let backup = config.backup.as_ref();
        let backup = backup.filter(|_| !matches!(begin, SourceStart::Recent | SourceStart::Now));
        let mut storage = Storage::of_server(&server.dirs, backup);
        let (changes, base) =
            if begin == SourceStart::Now && is_at_commit(shared, &shared.tree.read()) {
                // Subscribing before the walk starts makes the feed buffer every transaction that the walk omits.
                (
                    subscribe(server, None, wake),
                    BaseIndex::live(shared, with_tree)?,
                )
            } else {
                let base = BaseIndex::stored(server, &mut storage, begin, with_tree)?;
                (subscribe(server, Some(base.zxid), wake), base)
            };
        let mut source = PageSource {
            server: server.clone(),
            log: LogCursor::new(changes, &storage, base.zxid),
            replaced,
            index: Arc::new(RwLock::new(base.index)),
            position: base.zxid,
            pending: VecDeque::new(),
            error: None,
        };
        source.skip(base.skip_upto, begin)?;
        Ok(source)
    }

    /// Applies the transactions that precede the start position to the index.
    fn skip(&mut self, upto: i64, begin: SourceStart) -> Result<(), StreamError> {
        let used_bytes = Arc::default();
        while let Some(next) = self.log.next()? {
            let is_early = matches!(begin, SourceStart::Later(ms) if payload_time(&next.payload).is_some_and(|time| time <= ms));
            let is_wanted = next.zxid > upto && !is_early;
            self.pending.push_back(next);
            if is_wanted {
                break;
            }
            self.apply(&used_bytes)?;
        }
        Ok(())
    }

    /// Opens a second cursor that starts after the last page.
    pub(super) fn fork(&self, wake: Box<dyn ConnWaker>) -> LogCursor {
        let changes = subscribe(&self.server, Some(self.position), wake);
        LogCursor::new(changes, &self.log.storage, self.position)
    }

    /// Builds a page from the pending transactions.
    fn apply(&mut self, used_bytes: &Arc<AtomicUsize>) -> Result<ChangePage, StreamError> {
        let mut index = self.index.write();
        let page = ChangePage::new(self.position, &mut self.pending, &mut index, used_bytes)?;
        self.position = page.upto;
        // The tree may have been larger in the past than it is now.
        match index.is_within_limit() {
            true => Ok(page),
            false => Err(StreamError::TooLarge),
        }
    }

    /// Returns the next page, or `None` at the present.
    pub(super) fn page(
        &mut self,
        used_bytes: &Arc<AtomicUsize>,
    ) -> Result<Option<ChangePage>, StreamError> {
        let gathered = match self.pending.is_empty() {
            true => gather(&mut self.error, || self.log.next()),
            false => Ok(Vec::new()),
        };
        // Checked after the read: transactions of a replaced state must not reach the index.
        if self.server.shared.feed.snapshots() != self.replaced {
            return Err(StreamError::Replaced);
        }
        self.pending.extend(gathered?);
        if self.pending.is_empty() {
            return Ok(None);
        }
        self.apply(used_bytes).map(Some)
    }

    /// Moves a cursor to the present, once there are no more pages. That can be the initial zxid of an epoch.
    pub(super) fn advance_to_end(&mut self, cursor: Cursor) -> Result<Cursor, StreamError> {
        let end = self.log.reader.local().changes.position();
        match cursor.is_between(self.position, end) {
            true => Err(StreamError::Diverged(cursor.zxid)),
            false => Ok(cursor.max(Cursor::end_of(end))),
        }
    }
}

/// Rejects a zxid that is not, or not provably, in this server's history. This reads a file.
pub(super) fn check_ancestry(server: &Server, zxid: i64) -> Result<(), StreamError> {
    // A member that has had no leader yet cannot tell. The reader's later checks cover it.
    let Some(head) = committed(&server.shared) else {
        return Ok(());
    };
    match server.lineage()?.check_zxid(zxid, head) {
        Ancestry::Ancestor => Ok(()),
        // A member may still catch up with the cursor. A standalone server cannot lag.
        Ancestry::Ahead if server.is_member() => Ok(()),
        Ancestry::Ahead | Ancestry::Diverged | Ancestry::Unknown => {
            Err(StreamError::Diverged(zxid))
        }
    }
}

fn subscribe(server: &Server, after: Option<i64>, wake: Box<dyn ConnWaker>) -> FeedSubscription {
    let (sender, woken) = sync_channel(1);
    let changes = CommitFeedReader::new(
        &server.shared,
        Arc::new(OsFileSystem),
        server.dirs.clone(),
        after,
        false,
        Box::new(CursorWake(sender, wake)),
    );
    FeedSubscription { changes, woken }
}

/// Whether the locked tree is exactly at a committed transaction. A member without a leader may have applied
/// uncommitted ones, and the initial zxid of an epoch does not tell which transaction came last.
fn is_at_commit(shared: &ServerState, tree: &zooid_tree::Tree) -> bool {
    let zxid = tree.last_processed_zxid();
    shared.is_running() && (zxid == 0 || counter(zxid) != 0)
}

/// Reads the transactions of one page. An error that follows some of them is kept for the next call, because a
/// cursor continues after a gap and would not report it again.
fn gather(
    kept: &mut Option<StreamError>,
    mut next: impl FnMut() -> Result<Option<LogAppend>, StreamError>,
) -> Result<Vec<LogAppend>, StreamError> {
    if let Some(error) = kept.take() {
        return Err(error);
    }
    let (mut all, mut bytes) = (Vec::new(), 0);
    while bytes < PAGE_BYTES {
        match next() {
            Ok(Some(next)) => {
                bytes += next.payload.len() + ENTRY_BYTES;
                all.push(next);
            }
            Ok(None) => break,
            Err(error) if all.is_empty() => return Err(error),
            Err(error) => {
                *kept = Some(error);
                break;
            }
        }
    }
    Ok(all)
}

/// The index at the point from which a source reads the log.
struct BaseIndex {
    index: AclIndex,
    zxid: i64,
    /// Transactions up to this one only update the index.
    skip_upto: i64,
}

impl BaseIndex {
    /// Indexes the live tree. The walk is copy-on-write, so the result is exact although writes continue.
    fn live(shared: &ServerState, with_tree: bool) -> Result<BaseIndex, StreamError> {
        let (walk, generation) = {
            let tree = shared.tree.read();
            if !is_at_commit(shared, &tree) {
                return Err(StreamError::Replaced);
            }
            (tree.begin_walk(), shared.generation())
        };
        let zxid = walk.zxid;
        let read = |sink: &mut dyn SnapshotSink| read_walk(shared, walk, generation, sink);
        match AclIndex::load(
            &shared.settings(),
            zxid,
            with_tree.then(|| size_limit(shared)),
            read,
        ) {
            Ok((index, _)) => Ok(BaseIndex {
                index,
                zxid,
                skip_upto: zxid,
            }),
            Err(_) if shared.generation() != generation => Err(StreamError::Replaced),
            Err(error) => Err(error),
        }
    }

    /// Loads the best snapshot for a start position, and narrows `storage` to what follows it.
    fn stored(
        server: &Server,
        storage: &mut Storage,
        begin: SourceStart,
        with_tree: bool,
    ) -> Result<BaseIndex, StreamError> {
        let load = |after: i64, must_be_exact| {
            BaseIndex::load(server, storage, after, must_be_exact, with_tree)
        };
        match begin {
            // A member can receive another timeline while a reader is connected.
            SourceStart::After(zxid) => {
                check_ancestry(server, zxid)?;
                // Each reader that moves to a new member comes here, so it must not list the whole backup.
                let recent = storage.for_reading_after(zxid)?;
                match BaseIndex::load(server, &recent, zxid, true, with_tree) {
                    // An older snapshot can stand in for one that is damaged.
                    Err(StreamError::Missing { .. }) if has_snapshot_upto(&recent, zxid) => {
                        load(zxid, true)
                    }
                    loaded => loaded.inspect(|_| *storage = recent),
                }
            }
            SourceStart::Later(ms) => match storage
                .seek_time(ms)
                .map_err(|error| unreadable(storage, 0, error))?
            {
                TimeSeekResult::Within(after) => load(after, true),
                // An ensemble's first zxid is not 1, so only reading shows whether anything is missing.
                TimeSeekResult::Empty | TimeSeekResult::BeforeOldest(_) => load(0, true),
            },
            SourceStart::Now => load(i64::MAX, false),
            SourceStart::Recent => {
                let snapshots = storage.snapshots()?;
                let chosen = snapshots
                    .iter()
                    .find(|one| is_old(one))
                    .or(snapshots.last());
                load(chosen.map_or(i64::MAX, Snapshot::zxid), false)
            }
            SourceStart::Oldest => {
                let local = storage.oldest_local_snapshot(0)?;
                // A backup that was configured late may not reach as far back as the local files. An unreadable
                // one counts as none.
                let stored = storage.backup_snapshots().unwrap_or_default();
                let oldest = stored.last().map(Snapshot::zxid);
                let older = oldest.filter(|zxid| local.is_none_or(|local| *zxid < local));
                match older.map(|zxid| load(zxid, false)) {
                    Some(Err(StreamError::Missing { .. })) | None => {
                        load(local.unwrap_or(0), false)
                    }
                    Some(loaded) => loaded,
                }
            }
        }
    }

    /// Loads the newest readable snapshot up to `after`. With `must_be_exact`, it may include no later transaction.
    fn load(
        server: &Server,
        storage: &Storage,
        after: i64,
        must_be_exact: bool,
        with_tree: bool,
    ) -> Result<BaseIndex, StreamError> {
        let mut backup_error = None;
        for snapshot in storage.snapshots_upto(after) {
            let snapshot = snapshot.map_err(|error| unreadable(storage, after, error))?;
            let zxid = snapshot.zxid();
            let tree_limit = with_tree.then(|| size_limit(&server.shared));
            match AclIndex::load(&server.shared.settings(), zxid, tree_limit, |sink| {
                snapshot.read(sink)
            }) {
                Ok((index, exact_from)) if exact_from <= after || !must_be_exact => {
                    let skip_upto = if after == i64::MAX {
                        exact_from
                    } else {
                        after.max(exact_from)
                    };
                    return Ok(BaseIndex {
                        index,
                        zxid,
                        skip_upto,
                    });
                }
                Err(StreamError::TooLarge) => return Err(StreamError::TooLarge),
                Err(error) if snapshot.local_file().is_none() => {
                    backup_error = Some(error.to_string())
                }
                // An older snapshot can stand in for one that is damaged or too fuzzy.
                _ => {}
            }
        }
        Err(missing(storage, after, backup_error))
    }
}

fn has_snapshot_upto(storage: &Storage, zxid: i64) -> bool {
    let snapshots = storage.snapshots().unwrap_or_default();
    snapshots.iter().any(|snapshot| snapshot.zxid() <= zxid)
}

fn is_old(snapshot: &Snapshot) -> bool {
    let modified = snapshot
        .local_file()
        .and_then(|file| file.path.metadata().ok()?.modified().ok());
    modified.is_some_and(|time| time.elapsed().is_ok_and(|age| age >= RECONNECT_WINDOW))
}

/// Streams a walk of the live tree into a sink, as if it were a snapshot.
fn read_walk(
    shared: &ServerState,
    mut walk: SnapshotWalk,
    generation: u64,
    sink: &mut dyn SnapshotSink,
) -> anyhow::Result<SnapshotMeta> {
    for (id, timeout_ms) in &walk.sessions {
        sink.session(*id, *timeout_ms).map_err(anyhow::Error::msg)?;
    }
    for (id, acl) in &walk.acls {
        sink.acl(*id, acl).map_err(anyhow::Error::msg)?;
    }
    let (mut records, mut has_more) = (Vec::new(), true);
    while has_more {
        records.clear();
        let tree = shared.tree.read();
        anyhow::ensure!(
            shared.generation() == generation,
            "the data tree was replaced by a snapshot"
        );
        has_more = tree.walk_step(&mut walk, WALK_STEP_NODES, &mut records);
        drop(tree);
        let mut reader = Reader::new(&records);
        while reader.remaining() > 0 {
            let NodeRecord {
                path,
                data,
                acl_id,
                stat,
            } = NodeRecord::read(&mut reader)?;
            let data = data.as_deref();
            sink.node(&SnapshotNode {
                path,
                data,
                acl_id,
                stat,
            })
            .map_err(anyhow::Error::msg)?;
        }
    }
    Ok(SnapshotMeta::default())
}

fn missing(storage: &Storage, after: i64, backup_error: Option<String>) -> StreamError {
    let mut snapshots = storage.snapshots().unwrap_or_default();
    snapshots
        .retain(|one| one.zxid() > after && (backup_error.is_none() || one.local_file().is_some()));
    let next = snapshots.last().map(Snapshot::zxid);
    StreamError::Missing {
        after,
        next,
        backup_error,
    }
}

/// An unreadable backup counts as none. A server that has only the public key can never read it, so a reader that
/// retried would wait forever.
fn unreadable(storage: &Storage, after: i64, error: ReadError) -> StreamError {
    match error {
        ReadError::Backup(error) => missing(storage, after, Some(error.to_string())),
        ReadError::Local(error) => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The third transaction was purged, and the cursor continues at the fourth.
    #[test]
    fn a_gap_after_a_page_is_reported() {
        let append = |zxid| {
            let payload = Arc::from([0_u8].as_slice());
            Ok(Some(LogAppend { zxid, payload }))
        };
        let missing = StreamError::Missing {
            after: 2,
            next: None,
            backup_error: None,
        };
        let log = [append(1), append(2), Err(missing), append(4), Ok(None)];
        let mut log = log.into_iter();
        let mut kept = None;
        let mut page = || {
            gather(&mut kept, || {
                log.next().expect("the log is not read past its end")
            })
        };
        let first = page().expect("there are two before the gap");
        assert!(first.iter().map(|one| one.zxid).eq([1, 2]));
        let second = page();
        assert!(
            matches!(second, Err(StreamError::Missing { after: 2, .. })),
            "{second:?}"
        );
    }
}
