//! Answers point-in-time queries from a data directory, a backup, or both.

use std::path::PathBuf;

use anyhow::{anyhow, bail};
use zooid_backup::{Extent, PointInTime, payload_time};
use zooid_node::{Depth, Selection};
use zooid_proto::txn::{LogEntry, Txn};
use zooid_proto::zxid::counter;
use zooid_store::{DataDirs, OsFileSystem};

use crate::effects::parts;
use crate::reader::{ReadItem, TransactionReader};
use crate::replay::{
    HistoryEvent, NodeFilter, PathPredicate, Replay, Transaction, TreeAt, Visitor,
};
use crate::storage::{BackupLocation, Storage, TimeSeekResult};

const FILE_CLOCK_MS: i64 = 10;

/// The locations of a history. Each supplies what the other is missing.
#[derive(Debug, Clone, Default)]
pub struct Sources {
    /// The `dataDir` of a server, which may be running. Its `version-2` directory is also accepted.
    pub data_dir: Option<PathBuf>,
    /// The `dataLogDir`, if it differs.
    pub log_dir: Option<PathBuf>,
    /// A backup: a directory or the URL of an object store.
    pub backup: Option<String>,
    /// The decryption keys of the backup.
    pub key_file: Option<PathBuf>,
}

/// The data directory is empty, and no backup was given.
#[derive(Debug, thiserror::Error)]
#[error("{} has no snapshot and no log", .0.display())]
pub struct NoHistoryError(pub PathBuf);

/// The history does not determine the state at a point in time. The text names no file and no node.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UnavailablePoint(pub(crate) String);

/// A member was asked about the present, but cannot confirm that its files have all acknowledged writes.
#[derive(Debug, thiserror::Error)]
#[error("this member's history may end before the requested time")]
pub struct OutdatedHistory;

/// The start of a history that does not reach back as far as a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistoryStart {
    /// The last transaction whose changes are unavailable.
    pub zxid: i64,
    /// A Unix time in milliseconds after which all changes are available.
    pub time_ms: Option<i64>,
}

impl std::fmt::Display for HistoryStart {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the available history starts at {:#x}", self.zxid)?;
        self.time_ms
            .map_or(Ok(()), |ms| write!(f, " ({})", PointInTime::Time(ms)))
    }
}

/// The history does not contain a transaction.
#[derive(Debug)]
pub struct TransactionNotFound {
    /// The requested zxid.
    pub zxid: i64,
    /// The start of the available history, if the transaction precedes it.
    pub history_start: Option<i64>,
}

impl std::fmt::Display for TransactionNotFound {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.history_start {
            Some(start) => write!(
                f,
                "{:#x} is too old: the available history starts at {start:#x}",
                self.zxid
            ),
            None => write!(
                f,
                "there is no transaction {:#x} in this history",
                self.zxid
            ),
        }
    }
}

impl std::error::Error for TransactionNotFound {}

impl Sources {
    /// Returns whether the directory belongs to an ensemble member, whose log may end in uncommitted transactions.
    pub fn is_member(&self) -> bool {
        self.dirs()
            .is_some_and(|dirs| dirs.snap_dir().join(zooid_store::epochs::CURRENT).exists())
    }

    /// Returns the tree at a point in time.
    ///
    /// # Errors
    /// The history does not cover that point, has a gap before it, or contradicts its digests. A time is
    /// also rejected if a clock was set back across it.
    pub fn tree_at(&self, at: &PointInTime) -> anyhow::Result<TreeAt> {
        self.selected_at(at, &Selection::all())
    }

    /// Like [`Sources::tree_at`], but the tree may lack the nodes that are not selected.
    pub fn selected_at(&self, at: &PointInTime, selection: &Selection) -> anyhow::Result<TreeAt> {
        selected_at(&self.open(at)?, at, selection)
    }

    /// Visits the transactions and gaps in `(after, upto]`, with the nodes that `filter` selects.
    ///
    /// If the available history starts later than `after`, returns the zxid at which it starts.
    pub fn walk(
        &self,
        after: &PointInTime,
        upto: &PointInTime,
        filter: &dyn Fn(&str) -> bool,
        visitor: Visitor<'_>,
    ) -> anyhow::Result<Option<i64>> {
        self.walk_selected((after, upto), &Selection::all(), filter, visitor)
    }

    /// Like [`Sources::walk`], for a filter that accepts only selected paths.
    pub fn walk_selected(
        &self,
        (after, upto): (&PointInTime, &PointInTime),
        selection: &Selection,
        filter: PathPredicate<'_>,
        visitor: Visitor<'_>,
    ) -> anyhow::Result<Option<i64>> {
        let filter = NodeFilter::of(filter);
        let start = walk_selected(&self.open(upto)?, (after, upto), selection, filter, visitor)?;
        Ok(start.map(|start| start.zxid))
    }

    /// Passes one transaction, with the nodes that `filter` selects, to `inspect`.
    ///
    /// # Errors
    /// [`TransactionNotFound`], or a failure to read the history.
    pub fn transaction<T>(
        &self,
        zxid: i64,
        filter: &dyn Fn(&str) -> bool,
        inspect: impl FnMut(&Transaction<'_>) -> T,
    ) -> anyhow::Result<T> {
        let storage = self.open(&PointInTime::Zxid(zxid))?;
        transaction(&storage, zxid, NodeFilter::of(filter), inspect)
    }

    /// Returns whether the data directory has a snapshot at or before `zxid`.
    pub fn has_local_snapshot(&self, zxid: i64) -> bool {
        let snapshots = Storage::new(self.dirs(), None)
            .snapshots()
            .unwrap_or_default();
        snapshots.last().is_some_and(|oldest| oldest.zxid() <= zxid)
    }

    /// The data directories among the sources.
    pub fn dirs(&self) -> Option<DataDirs> {
        let dir = self.data_dir.as_deref()?;
        let canonical = dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
        let dir = DataDirs::outer(&canonical).unwrap_or(dir);
        Some(DataDirs::new(dir, self.log_dir.clone()))
    }

    /// Opens the backup at once: the caller named it, so a failure to read it must not go unnoticed.
    pub(crate) fn open(&self, at: &PointInTime) -> anyhow::Result<Storage> {
        let mut dirs = self.dirs();
        if let Some(found) = &dirs
            && found.snapshots(&OsFileSystem)?.is_empty()
            && found.logs(&OsFileSystem)?.is_empty()
        {
            dirs = None;
        }
        let backup = self.backup.clone().map(|url| BackupLocation {
            url,
            key_file: self.key_file.clone(),
            extent: Extent::WithPredecessors,
        });
        if dirs.is_none() && backup.is_none() {
            return Err(match &self.data_dir {
                Some(dir) => NoHistoryError(dir.clone()).into(),
                None => anyhow!("no history source: specify a data directory or a backup"),
            });
        }
        let storage = Storage::new(dirs, backup);
        storage.open_backup(at)?;
        Ok(storage)
    }
}

/// See [`Sources::tree_at`].
pub(crate) fn selected_at(
    storage: &Storage,
    at: &PointInTime,
    selection: &Selection,
) -> anyhow::Result<TreeAt> {
    let upto = resolve_covered(storage, at)?;
    if let PointInTime::Time(time_ms) = at
        && let Some(later) = later_match(storage, upto, *time_ms)?
    {
        bail!(UnavailablePoint(format!(
            "{at} is ambiguous, because the log's timestamps run backwards there (a server's clock was wrong): it \
                 can mean --at {upto:#x} or --at {later:#x}. `zooid log` shows the transactions between them"
        )));
    }
    let base = load_base(storage, upto, selection)?;
    if base.exact_from > upto || base.written_ms.is_some() && precedes_log(storage, &base, at)? {
        bail!(UnavailablePoint(format!(
            "{}, after {at}",
            start_of(storage, &base)
        )));
    }
    let reject_gaps: Visitor<'_> = &mut |event| match event {
        HistoryEvent::Transaction(_) => Ok(()),
        HistoryEvent::Gap { after, upto } => Err(UnavailablePoint(format!(
            "the transactions after {after:#x}, up to {upto:#x}, are missing"
        ))
        .into()),
    };
    let (replay, is_complete) = replay(
        storage,
        base,
        (i64::MAX, upto),
        NodeFilter::of(&|_| false),
        reject_gaps,
    )?;
    let end = replay.position();
    if let PointInTime::Zxid(zxid) = at
        && end < *zxid
        && (!is_complete || *zxid > storage.last_zxid())
    {
        bail!(UnavailablePoint(format!(
            "there is no transaction {at} yet: the log ends at {end:#x}"
        )));
    }
    replay.finish()
}

/// See [`Sources::walk`].
pub(crate) fn walk_selected(
    storage: &Storage,
    (after, upto): (&PointInTime, &PointInTime),
    selection: &Selection,
    filter: NodeFilter<'_>,
    visitor: Visitor<'_>,
) -> anyhow::Result<Option<HistoryStart>> {
    let (since, after, upto) = (
        after,
        resolve(storage, after)?,
        resolve_covered(storage, upto)?,
    );
    let base = load_base(storage, after, selection)?;
    let is_missing =
        base.exact_from > after && !base.is_pristine() || precedes_log(storage, &base, since)?;
    let missing = is_missing.then(|| start_of(storage, &base));
    let start = base.exact_from.max(after);
    let (replay, _) = replay(storage, base, (start, upto), filter, visitor)?;
    replay.finish()?;
    Ok(missing)
}

/// Whether a time lies before the oldest log, and may precede changes that the snapshot has.
fn precedes_log(storage: &Storage, base: &Replay, at: &PointInTime) -> anyhow::Result<bool> {
    let PointInTime::Time(ms) = *at else {
        return Ok(false);
    };
    let is_logged = matches!(storage.seek_time(ms)?, TimeSeekResult::Within(_));
    Ok(!is_logged
        && !base.is_pristine()
        && start_of(storage, base)
            .time_ms
            .is_none_or(|start| start > ms))
}

/// A snapshot records no time, but its last transaction precedes both its file and the next transaction.
fn start_of(storage: &Storage, base: &Replay) -> HistoryStart {
    let next_ms = || {
        let mut reader = TransactionReader::open(storage, base.exact_from, i64::MAX).ok()?;
        matches!(reader.advance().ok()?, ReadItem::Transaction(_))
            .then(|| payload_time(reader.entry().1))?
    };
    HistoryStart {
        zxid: base.exact_from,
        // A file's clock is coarser than the log's.
        time_ms: base
            .written_ms
            .map(|ms| ms + FILE_CLOCK_MS)
            .into_iter()
            .chain(next_ms())
            .min(),
    }
}

/// See [`Sources::transaction`].
pub(crate) fn transaction<T>(
    storage: &Storage,
    zxid: i64,
    filter: NodeFilter<'_>,
    mut inspect: impl FnMut(&Transaction<'_>) -> T,
) -> anyhow::Result<T> {
    let mut found = None;
    let (before, at) = (PointInTime::Zxid(zxid - 1), PointInTime::Zxid(zxid));
    let selection = nodes_of(storage, zxid, filter.selects)?;
    // Without the transaction, the walk only finds where the history starts.
    let is_logged = selection.is_some();
    let selection = selection.unwrap_or_else(|| Selection::of("/", Depth::Node));
    let history_start = walk_selected(storage, (&before, &at), &selection, filter, &mut |event| {
        if let HistoryEvent::Transaction(transaction) = event
            && is_logged
        {
            found = Some(inspect(transaction));
        }
        Ok(())
    })?;
    Ok(found.ok_or(TransactionNotFound {
        zxid,
        history_start: history_start.map(|start| start.zxid),
    })?)
}

/// Selects the nodes that a transaction changes and `filter` accepts. Returns `None` if the history lacks it.
fn nodes_of(
    storage: &Storage,
    zxid: i64,
    filter: PathPredicate<'_>,
) -> anyhow::Result<Option<Selection>> {
    let mut reader = TransactionReader::open(storage, zxid - 1, zxid)?;
    loop {
        match reader.advance()? {
            ReadItem::Transaction(found) if found == zxid => break,
            ReadItem::Transaction(_) | ReadItem::Gap { .. } => {}
            ReadItem::Limit | ReadItem::End => return Ok(None),
        }
    }
    let entry = LogEntry::decode(reader.entry().1)?;
    let paths: Vec<&str> = match &entry.txn {
        // Only the tree shows which nodes the session owned.
        Txn::CloseSession { paths: None } => return Ok(Some(Selection::all())),
        Txn::CloseSession { paths } => paths
            .iter()
            .flatten()
            .flatten()
            .map(|path| &**path)
            .collect(),
        txn => parts(txn).iter().filter_map(Txn::path).collect(),
    };
    let mut selection = Selection::of("/", Depth::Node);
    for path in paths.into_iter().filter(|path| filter(path)) {
        selection.add(path, Depth::Node);
    }
    Ok(Some(selection))
}

/// Like [`resolve`], but rejects a time before which transactions may be missing, as a restore does.
pub(crate) fn resolve_covered(storage: &Storage, at: &PointInTime) -> anyhow::Result<i64> {
    if storage.budget().is_some_and(|budget| !budget.is_current) {
        let zxid = resolve(storage, at)?;
        let is_past = match at {
            PointInTime::Time(_) => matches!(
                TransactionReader::open(storage, zxid, i64::MAX)?.advance()?,
                ReadItem::Transaction(_)
            ),
            _ => zxid <= storage.last_zxid(),
        };
        anyhow::ensure!(is_past, OutdatedHistory);
    }
    if !matches!(at, PointInTime::Time(_)) {
        return resolve(storage, at);
    }
    match storage.backup()?.map(|backup| backup.chain(at)) {
        Some(Ok(chain)) if chain.pieces.is_empty() && storage.dirs().is_none() => {
            return Ok(chain.snapshot.upto());
        }
        Some(Ok(_)) => return resolve(storage, at),
        Some(Err(uncovered)) if storage.dirs().is_none() => return Err(uncovered.into()),
        Some(Err(_)) | None => {}
    }
    let zxid = resolve(storage, at)?;
    if let Ok(ReadItem::Gap { after, upto }) =
        TransactionReader::open(storage, zxid, i64::MAX)?.advance()
    {
        bail!(UnavailablePoint(format!(
            "the state at {at} is unknown: the transactions after {after:#x}, up to {upto:#x}, are missing. Specify a zxid instead"
        )));
    }
    Ok(zxid)
}

/// Returns the last zxid that belongs to a point in time.
pub(crate) fn resolve(storage: &Storage, at: &PointInTime) -> anyhow::Result<i64> {
    let time_ms = match at {
        PointInTime::Latest => return Ok(i64::MAX),
        PointInTime::Zxid(zxid) => return Ok(*zxid),
        PointInTime::Time(time_ms) => *time_ms,
    };
    let mut last = match storage.seek_time(time_ms)? {
        TimeSeekResult::Within(after) => after,
        TimeSeekResult::BeforeOldest(after) => return Ok(after),
        TimeSeekResult::Empty => return Ok(i64::MAX),
    };
    let mut reader = TransactionReader::open(storage, last, i64::MAX)?;
    loop {
        match reader.advance()? {
            ReadItem::Transaction(zxid) => {
                if payload_time(reader.entry().1).is_some_and(|time| time > time_ms) {
                    return Ok(last);
                }
                last = zxid;
            }
            ReadItem::Gap { .. } => {}
            ReadItem::Limit | ReadItem::End => return Ok(last),
        }
    }
}

/// Returns the last transaction after `zxid` whose time is not after `time_ms`. One exists only if a clock was set
/// back.
fn later_match(storage: &Storage, zxid: i64, time_ms: i64) -> anyhow::Result<Option<i64>> {
    let mut reader = TransactionReader::open(storage, zxid, storage.time_bound(time_ms)?)?;
    let mut found = None;
    loop {
        match reader.advance() {
            Ok(ReadItem::Transaction(zxid)) => {
                if payload_time(reader.entry().1).is_some_and(|time| time <= time_ms) {
                    found = Some(zxid);
                }
            }
            Ok(ReadItem::Gap { .. }) => {}
            // Damage after the requested point must not prevent reading the state before it.
            Ok(ReadItem::Limit | ReadItem::End) | Err(_) => return Ok(found),
        }
    }
}

/// Loads the newest snapshot that is exact at `zxid` or, if there is none, the oldest readable one.
fn load_base(storage: &Storage, zxid: i64, selection: &Selection) -> anyhow::Result<Replay> {
    let snapshots = storage.snapshots()?;
    let (later, earlier) = snapshots.split_at(snapshots.partition_point(|one| one.zxid() > zxid));
    let (mut errors, mut fuzzy) = (Vec::new(), None);
    for snapshot in earlier {
        match Replay::load(storage, snapshot, selection) {
            Ok(base) if base.exact_from == zxid => {
                let (mut base, _) = replay(
                    storage,
                    base,
                    (i64::MAX, zxid),
                    NodeFilter::of(&|_| false),
                    &mut |_| Ok(()),
                )?;
                base.exact_from += i64::from(base.is_inexact());
                if base.exact_from <= zxid {
                    return Ok(base);
                }
                fuzzy = Some(base);
            }
            Ok(replay) if replay.exact_from < zxid => return Ok(replay),
            Ok(replay) => fuzzy = Some(replay),
            Err(error) => errors.push(format!("{error:#}")),
        }
    }
    if let Some(replay) = fuzzy {
        return Ok(replay);
    }
    for snapshot in later.iter().rev() {
        match Replay::load(storage, snapshot, selection) {
            Ok(replay) => return Ok(replay),
            Err(error) => errors.push(format!("{error:#}")),
        }
    }
    if errors.is_empty() {
        bail!("there is no snapshot to replay the log on");
    }
    bail!("no snapshot can be read: {}", errors.join("; "))
}

/// Applies transactions up to `upto`, and visits those after `start`. After a gap it continues from the next
/// snapshot. Also returns whether the history reaches `upto`.
fn replay(
    storage: &Storage,
    mut replay: Replay,
    (mut start, upto): (i64, i64),
    filter: NodeFilter<'_>,
    visitor: Visitor<'_>,
) -> anyhow::Result<(Replay, bool)> {
    let mut reader = TransactionReader::open(storage, replay.position(), upto)?;
    loop {
        match reader.advance()? {
            ReadItem::Transaction(zxid) => {
                let observer = (zxid > start).then_some((filter, &mut *visitor as Visitor<'_>));
                replay.apply(reader.entry(), observer)?;
            }
            ReadItem::Gap { after, upto: end } => {
                let snapshots = storage.snapshots()?;
                // The log resumes with a new epoch, so the snapshot before it has a zxid of an earlier one.
                let resumes = if counter(end) == 0 { after + 1 } else { end };
                let mut later = snapshots.iter().rev().filter(|one| one.zxid() >= resumes);
                let next = later
                    .find_map(|snapshot| Replay::load(storage, snapshot, &replay.selection).ok());
                let known_from = next.as_ref().map_or(end, |next| next.exact_from);
                visitor(HistoryEvent::Gap {
                    after,
                    upto: known_from,
                })?;
                let Some(next) = next else {
                    return Ok((replay, false));
                };
                start = start.max(known_from);
                reader = TransactionReader::open(storage, next.position(), upto)?;
                replay = next;
            }
            ReadItem::Limit => return Ok((replay, true)),
            ReadItem::End => return Ok((replay, false)),
        }
    }
}
