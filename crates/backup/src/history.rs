//! Reads an ensemble's history from a backup, holding one log segment in memory at a time.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::archive::Archive;
use crate::catalog::{Catalog, RestoreChain, TimelineEntry};
use crate::error::{BackupError, IoAction};
use crate::keys::EncryptionKeys;
use crate::lineage::{Lineage, TxnFingerprint};
use crate::local_log::{ANY_LENGTH, is_logged, last_before};
use crate::names::{BackupObject, BackupObjectKind};
use crate::point_in_time::PointInTime;
use crate::restore_marker::restored_from;
use zooid_store::log_reader::{LogEntry, LogReader};
use zooid_store::mem::MemFileSystem;
use zooid_store::{DataDirs, OsFileSystem};

/// Maximum number of segments compared with a local log. Each comparison reads a file.
const MAX_COMPARED_SEGMENTS: usize = 100;

/// How much of a backup a [`History`] has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Extent {
    /// See [`History::open`].
    Own,
    /// See [`History::open_with_predecessors`].
    WithPredecessors,
    /// What a replay through this zxid needs of the own history. Its cost does not grow with the older part.
    From(i64),
}

/// The history of one ensemble in a backup. It is cheap to clone.
#[derive(Debug, Clone)]
pub struct History {
    archive: Archive,
    /// The selected timelines.
    catalog: Arc<Catalog>,
    snapshots: Arc<[BackupObject]>,
    segments: Arc<[BackupObject]>,
    /// The forks of the data directory, at which an earlier timeline ends.
    lineage: Option<Lineage>,
}

impl History {
    /// Opens a backup location. If it has several timelines, selects those that the data in `dirs`
    /// belongs to or, without `dirs`, the newest one that covers `at`. Transactions that the data
    /// in `dirs` abandoned in a restore or recovery are excluded.
    pub fn open(
        place: &str,
        key_file: Option<&Path>,
        dirs: Option<&DataDirs>,
        at: &PointInTime,
    ) -> Result<History, BackupError> {
        History::select(place, key_file, dirs, at, Extent::Own)
    }

    /// Like [`History::open`], but adds the timelines that a restore would choose for the points before
    /// that history. A purge or a leader's snapshot has removed the log that would link them to `dirs`.
    pub fn open_with_predecessors(
        place: &str,
        key_file: Option<&Path>,
        dirs: Option<&DataDirs>,
        at: &PointInTime,
    ) -> Result<History, BackupError> {
        History::select(place, key_file, dirs, at, Extent::WithPredecessors)
    }

    /// Opens a backup location, and keeps the objects of one history: that of the data in `dirs`, or else of the
    /// timeline that covers `at`.
    pub fn select(
        place: &str,
        key_file: Option<&Path>,
        dirs: Option<&DataDirs>,
        at: &PointInTime,
        extent: Extent,
    ) -> Result<History, BackupError> {
        let archive = Archive::open(place, EncryptionKeys::read(key_file)?)?;
        let mut catalog = match extent {
            Extent::From(zxid) => archive.inner.catalog_from(zxid)?,
            Extent::Own | Extent::WithPredecessors => archive.catalog_now()?,
        };
        let lineage = dirs.map(Lineage::read).transpose()?;
        let mut objects = match dirs.zip(lineage.as_ref()) {
            // The local log is needed only to choose among timelines. A single one is used even if that log does not overlap it.
            Some((dirs, lineage)) if catalog.timelines.len() > 1 => {
                let mut own = objects_of_server(&catalog, dirs, lineage)?;
                if extent == Extent::WithPredecessors {
                    add_predecessors(&mut own, &catalog, dirs, lineage)?;
                }
                if own.is_empty() {
                    return Err(BackupError::Usage(format!(
                        "{place} holds several timelines, and none of them overlaps the log in {}: specify either \
                         the backup or the data directory",
                        dirs.data_log_dir().display()
                    )));
                }
                own
            }
            // There is no data directory, or at most one timeline.
            _ => match newest_covering(&catalog, at) {
                Some(entry) => entry.objects().cloned().collect(),
                None => return Err(BackupError::Usage(format!("{place} holds no backup"))),
            },
        };
        // Drop the objects that start in a range which the data directory has abandoned.
        if let Some(lineage) = &lineage {
            objects.retain(|stored| is_retained(stored, lineage));
        }
        // `History::chain` must not choose a timeline that was not selected.
        catalog.timelines.retain(|entry| {
            objects
                .iter()
                .any(|stored| stored.timeline == entry.timeline)
        });
        let is_snapshot =
            |stored: &BackupObject| matches!(stored.kind, BackupObjectKind::Snapshot { .. });
        let (snapshots, segments): (Vec<_>, Vec<_>) = objects.into_iter().partition(is_snapshot);
        Ok(History {
            archive,
            catalog: catalog.into(),
            snapshots: snapshots.into(),
            segments: segments.into(),
            lineage,
        })
    }

    /// Returns the objects from which a restore would reach `at`, or the reason why it cannot.
    pub fn chain(&self, at: &PointInTime) -> Result<RestoreChain, BackupError> {
        self.catalog.chain(at, None)
    }

    /// Returns all snapshots.
    pub fn snapshots(&self) -> &[BackupObject] {
        &self.snapshots
    }

    /// Opens a snapshot as a stream of the original Apache ZooKeeper file.
    pub fn read(&self, snapshot: &BackupObject) -> Result<Box<dyn Read + Send>, BackupError> {
        self.archive.read(snapshot)
    }

    /// Returns a reader for the transactions.
    pub fn segments(&self) -> BackupLogReader {
        BackupLogReader {
            history: self.clone(),
            reader: None,
            end: 0,
        }
    }

    /// Returns, for each log segment, the preceding zxid and the time of its first transaction.
    pub fn begins(&self) -> impl Iterator<Item = (i64, i64)> + '_ {
        self.segments.iter().filter_map(segment_start)
    }
}

/// Returns the newest timeline that can restore `at`, or else the newest of all. A restored ensemble starts a new
/// timeline, so earlier points are in an older one.
fn newest_covering<'a>(catalog: &'a Catalog, at: &PointInTime) -> Option<&'a TimelineEntry> {
    match catalog.chain(at, None) {
        Ok(chain) => (catalog.timelines.iter()).find(|entry| entry.timeline == chain.timeline),
        Err(_) => catalog.timelines.last(),
    }
}

/// Returns the zxid that precedes a segment and the time of its first transaction, or `None` for a
/// snapshot.
fn segment_start(segment: &BackupObject) -> Option<(i64, i64)> {
    match segment.kind {
        BackupObjectKind::Piece {
            after, first_ms, ..
        } => Some((after, first_ms)),
        BackupObjectKind::Snapshot { .. } => None,
    }
}

/// Returns the objects that belong to a server's history. They come from the timelines that share
/// part of its log, and from the timeline that it was restored from, up to the start of the next
/// one.
fn objects_of_server(
    catalog: &Catalog,
    dirs: &DataDirs,
    lineage: &Lineage,
) -> Result<Vec<BackupObject>, BackupError> {
    let restored = restored_from(dirs.data_dir());
    // Without a local log, this is 0, and no segment matches.
    let log_end = last_before(dirs, i64::MAX)?.unwrap_or(0);
    // `own` collects what matches the local log, and `before` the timeline that the directory was restored from.
    let (mut own, mut before) = (Vec::new(), Vec::new());
    for entry in &catalog.timelines {
        if restored.as_ref() == Some(&entry.timeline) {
            before.extend(entry.objects().cloned());
        } else if let Some(upto) = shared_upto(entry, dirs, log_end)? {
            let objects = entry.objects().filter(|stored| stored.upto() <= upto);
            own.extend(objects.cloned());
        }
    }
    // The pairs are ordered by zxid first, so this is the start of the earliest segment.
    let own_start = own.iter().filter_map(segment_start).min();
    // The source of the restore may continue past the restore point. The caller cuts it at a recorded fork. Without one, the
    // start of the next timeline is the best available bound. The time is compared too, because a restore resumes in a much later
    // epoch: what the source ensemble wrote afterwards still has lower zxids.
    if let Some((after, first_ms)) = own_start
        && lineage.forks().is_empty()
    {
        before.retain(|stored| stored.upto() <= after && stored.time_ms() <= first_ms);
    }
    own.append(&mut before);
    Ok(own)
}

/// Whether an object starts in the directory's history. A segment that spans a fork does, and
/// [`BackupLogReader::advance`] stops inside it.
fn is_retained(stored: &BackupObject, lineage: &Lineage) -> bool {
    match stored.kind {
        BackupObjectKind::Snapshot { upto, .. } => !lineage.is_abandoned(upto),
        BackupObjectKind::Piece { first, .. } => !lineage.is_abandoned(first),
    }
}

/// Adds to `own` the objects of the timelines that precede it and the local log. No shared transaction links those to the data
/// directory, so they must precede it in both zxid and time. Like a restore, it does not choose between two that have the same zxids.
fn add_predecessors(
    own: &mut Vec<BackupObject>,
    catalog: &Catalog,
    dirs: &DataDirs,
    lineage: &Lineage,
) -> Result<(), BackupError> {
    let local = local_start(dirs)?;
    // The known history starts at the lowest zxid in `own` or the local data. Without either, nothing can precede it.
    let Some((start, start_ms)) = own.iter().filter_map(segment_start).chain(local).min() else {
        return Ok(());
    };
    let precedes = |stored: &&BackupObject| {
        // The last zxid counts, so that the object has no transaction of the known history.
        let ends_before_start = stored.upto() <= start;
        // Lower zxids alone prove nothing: another ensemble may have written them later. One segment that began after the known
        // history did is enough to show that. A snapshot is exempt, because its time can be when it was taken, long after its last
        // transaction.
        let began_later = segment_start(stored).is_some_and(|(_, first_ms)| first_ms > start_ms);
        ends_before_start && !began_later
    };
    let mut earlier = Vec::new();
    // A continued timeline is skipped. It can share zxids with its successor, so the two would look ambiguous below.
    for entry in catalog
        .timelines
        .iter()
        .filter(|entry| !entry.is_continued())
    {
        let objects: Vec<_> = entry
            .objects()
            .filter(|it| is_retained(it, lineage))
            .collect();
        // Only a timeline that lies wholly before the start qualifies. One without objects has no range, and is skipped.
        if objects.iter().all(precedes)
            && let Some(from) = objects.iter().map(|it| it.zxid()).min()
            && let Some(upto) = objects.iter().map(|it| it.upto()).max()
        {
            earlier.push((from, upto, objects));
        }
    }
    // Go back from the latest timeline, until one shares zxids with the one before it. Either of those two could be the
    // predecessor, so neither is added, nor any older one.
    earlier.sort_by_key(|(_, upto, _)| *upto);
    while let Some((from, _, objects)) = earlier.pop() {
        let is_ambiguous = earlier.last().is_some_and(|(_, upto, _)| *upto > from);
        if is_ambiguous {
            break;
        }
        own.extend(objects.into_iter().cloned());
    }
    Ok(())
}

/// Returns the zxid that precedes the local log, and the time of its first transaction. Without a log, it returns the
/// zxid of the oldest snapshot, and a time that excludes nothing.
fn local_start(dirs: &DataDirs) -> Result<Option<(i64, i64)>, BackupError> {
    if let Some(log) = dirs.logs(&OsFileSystem)?.first() {
        let first = TxnFingerprint::find(dirs, log.zxid)?;
        return Ok(first.map(|first| (log.zxid - 1, first.time_ms)));
    }
    // Snapshots are listed newest first.
    let snapshots = dirs.snapshots(&OsFileSystem)?;
    Ok(snapshots.last().map(|oldest| (oldest.zxid, i64::MAX)))
}

/// Returns the zxid up to which a timeline matches a server's log, or `i64::MAX` if they have not
/// diverged. Returns `None` if none of the newest segments ends in a transaction from that log. `end` is that log's last zxid.
fn shared_upto(
    entry: &TimelineEntry,
    dirs: &DataDirs,
    end: i64,
) -> Result<Option<i64>, BackupError> {
    // Compare the newest segments first. Those past the local log, as of a stopped server, cannot be compared and are skipped.
    let known = entry
        .pieces
        .iter()
        .rev()
        .filter(|segment| segment.upto() <= end);
    let mut has_diverged = false;
    for segment in known.take(MAX_COMPARED_SEGMENTS) {
        if let BackupObjectKind::Piece {
            last,
            last_ms,
            last_sum,
            ..
        } = segment.kind
        {
            let stored = TxnFingerprint {
                time_ms: last_ms,
                checksum: last_sum,
            };
            if is_logged(dirs, last, stored)? == Some(true) {
                // If no newer segment has differed, the whole timeline counts, including the part past the local log.
                return Ok(Some(if has_diverged { last } else { i64::MAX }));
            }
            // The log has another transaction with this zxid, or none, so this segment is not known to be the server's.
            has_diverged = true;
        }
    }
    Ok(None)
}

/// Reads the transactions of the log segments in zxid order.
#[derive(Debug)]
pub struct BackupLogReader {
    history: History,
    reader: Option<LogReader>,
    /// The current segment's last zxid, according to its name.
    end: i64,
}

/// The result of [`BackupLogReader::advance`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BackupLogItem {
    /// The zxid of the next transaction, which [`BackupLogReader::entry`] returns.
    Entry(i64),
    /// Nothing in the requested range is missing: the next transaction lies beyond it.
    Joined,
    /// The backup ends here or has a gap.
    Nothing,
}

impl BackupLogReader {
    /// Advances to the first transaction in the range `(position, upto]`.
    pub fn advance(&mut self, position: i64, upto: i64) -> Result<BackupLogItem, BackupError> {
        loop {
            if let Some(reader) = &mut self.reader {
                while reader.advance()? {
                    let zxid = reader
                        .entry()
                        .expect("the reader is positioned at an entry")
                        .zxid;
                    let lineage = self.history.lineage.as_ref();
                    // The segment continues past a fork, and its rest is not this directory's history.
                    if lineage.is_some_and(|lineage| lineage.is_abandoned(zxid)) {
                        self.reader = None;
                        return Ok(BackupLogItem::Nothing);
                    }
                    // The reader has consumed this transaction and cannot go back, so the next call opens the segment again.
                    if zxid > upto {
                        self.reader = None;
                        return Ok(BackupLogItem::Joined);
                    }
                    // Earlier transactions are skipped: a segment can begin before `position`.
                    if zxid > position {
                        return Ok(BackupLogItem::Entry(zxid));
                    }
                }
                // The segment is exhausted. A log reader takes a truncated file for a shorter log, so compare with the name.
                let last = reader.last_zxid().unwrap_or_default();
                if last < self.end {
                    let name = reader.path().display().to_string();
                    let what = format!("it ends with zxid 0x{last:x} instead of 0x{:x}", self.end);
                    return Err(BackupError::damaged(&name, what));
                }
                self.reader = None;
            }
            // No segment is open, so continue with the one that has the next transaction and reaches furthest.
            let fits =
                |segment: &&BackupObject| segment.zxid() <= position && segment.upto() > position;
            let segments = self.history.segments.iter().filter(fits);
            let Some(longest) = segments.max_by_key(|segment| segment.upto()).cloned() else {
                return Ok(BackupLogItem::Nothing);
            };
            self.open(&longest)?;
        }
    }

    /// Returns the zxid of the first snapshot after `position`, where the backup resumes after a
    /// gap.
    pub fn resumes_after(&self, position: i64) -> Option<i64> {
        let all = self.history.snapshots.iter().map(BackupObject::zxid);
        all.filter(|zxid| *zxid > position).min()
    }

    /// Returns whether the data directory is known to have had transactions between `position` and `next`,
    /// which starts an epoch in its log.
    pub fn has_gap(&self, position: i64, next: i64) -> Result<bool, BackupError> {
        // Without a data directory, nothing is known.
        let Some(lineage) = &self.history.lineage else {
            return Ok(false);
        };
        lineage.has_gap(position, next)
    }

    /// Returns the most recently found transaction and the name of its segment.
    pub fn entry(&self) -> Option<(&Path, LogEntry<'_>)> {
        let reader = self.reader.as_ref()?;
        Some((reader.path(), reader.entry()?))
    }

    /// Downloads a segment into memory, and makes it the current one.
    fn open(&mut self, segment: &BackupObject) -> Result<(), BackupError> {
        let name = segment.name();
        let mut log = Vec::new();
        let mut input = self.history.archive.read(segment)?;
        let read = input.read_to_end(&mut log);
        read.map_err(|error| BackupError::io(IoAction::Read, &name, error))?;
        // `LogReader` reads only files, so the download becomes a file in memory.
        let files = MemFileSystem::default();
        let path = PathBuf::from(name);
        files.put(&path, log);
        self.reader = Some(LogReader::open(&files, &path, ANY_LENGTH)?);
        self.end = segment.upto();
        Ok(())
    }
}
