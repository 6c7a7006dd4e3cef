//! Locates snapshots and log segments in a data directory and its backup.

use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::UNIX_EPOCH;

use anyhow::bail;
use zooid_backup::{
    BackupError, BackupObject, Extent, History, History as Backup, PointInTime, payload_time,
};
use zooid_config::BackupConfig;
use zooid_node::with_verified_boundaries;
use zooid_store::continuity::oldest_continued_snapshot;
use zooid_store::layout::ZxidFile;
use zooid_store::log_reader::LogReader;
use zooid_store::snapshot::{SnapshotMeta, SnapshotSink, passes_precheck, read_any, read_file};
use zooid_store::tail::LogRangeReader;
use zooid_store::{DataDirs, OsFileSystem, StoreError};

use crate::budget::ReplayBudget;

/// No limit on entry length, because Java writes entries that exceed its own read limit.
pub(crate) const MAX_ENTRY_BYTES: usize = i32::MAX as usize;

/// A failure to read the history.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The data directory cannot be read.
    #[error(transparent)]
    Local(#[from] StoreError),
    /// The backup cannot be read. The local files may still be usable.
    #[error("{0}")]
    Backup(Arc<BackupError>),
}

impl From<BackupError> for ReadError {
    fn from(error: BackupError) -> ReadError {
        ReadError::Backup(Arc::new(error))
    }
}

/// Where a backup is stored.
#[derive(Debug, Clone)]
pub(crate) struct BackupLocation {
    /// A directory, or the URL of an object store.
    pub(crate) url: String,
    /// The decryption keys, if the backup is encrypted.
    pub(crate) key_file: Option<PathBuf>,
    /// A server serves only what is provably its own.
    pub(crate) extent: Extent,
}

/// A data directory, a backup, or both.
///
/// The backup is opened when the local files first prove insufficient, because an object store can be slow. Clones
/// share that listing, or the failure to obtain it.
#[derive(Debug, Clone)]
pub struct Storage {
    dirs: Option<DataDirs>,
    location: Option<BackupLocation>,
    backup: Arc<OnceLock<Result<Backup, Arc<BackupError>>>>,
    /// Set if a running member replays its own files.
    budget: Option<Arc<ReplayBudget>>,
}

/// The result of [`Storage::seek_time`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeSeekResult {
    /// The time lies in the segment that follows this zxid.
    Within(i64),
    /// The time precedes the oldest segment, which follows this zxid.
    BeforeOldest(i64),
    /// There are no transactions.
    Empty,
}

impl Storage {
    /// Creates a storage without reading anything.
    pub(crate) fn new(dirs: Option<DataDirs>, backup: Option<BackupLocation>) -> Storage {
        Storage {
            dirs: dirs.map(with_verified_boundaries),
            location: backup,
            backup: Arc::default(),
            budget: None,
        }
    }

    /// Creates the storage of a member's own files, whose readers stop when the budget is exhausted.
    pub(crate) fn with_budget(dirs: &DataDirs, budget: Arc<ReplayBudget>) -> Storage {
        Storage {
            budget: Some(budget),
            ..Storage::new(Some(dirs.clone()), None)
        }
    }

    pub(crate) fn budget(&self) -> Option<&Arc<ReplayBudget>> {
        self.budget.as_ref()
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.budget().is_some_and(|budget| budget.is_exhausted())
    }

    /// Returns the last zxid that may be read.
    pub(crate) fn last_zxid(&self) -> i64 {
        self.budget().map_or(i64::MAX, |budget| budget.last_zxid)
    }

    /// Creates the storage of a server.
    pub fn of_server(dirs: &DataDirs, backup: Option<&BackupConfig>) -> Storage {
        let location = backup.map(|config| BackupLocation {
            url: config.location.clone(),
            key_file: config.key_file.clone(),
            extent: Extent::Own,
        });
        Storage::new(Some(dirs.clone()), location)
    }

    /// Returns a storage that lists only what a reader needs of the backup to continue after `zxid`.
    pub fn for_reading_after(&self, zxid: i64) -> Result<Storage, StoreError> {
        // A member that has received a snapshot keeps its older ones, but its log does not continue them.
        let usable = self.oldest_local_snapshot(zxid)?.unwrap_or(i64::MAX)..=zxid;
        let local = self.snapshots()?.into_iter().map(|it| it.zxid());
        let local = local.filter(|it| usable.contains(it)).max();
        let location = self.location.clone().map(|location| BackupLocation {
            extent: Extent::From(local.unwrap_or(zxid)),
            ..location
        });
        let storage = Storage {
            dirs: self.dirs.clone(),
            location,
            backup: Arc::default(),
            budget: self.budget.clone(),
        };
        if local.is_none() {
            // Its snapshots now compete with the local ones. A failure is kept for the first read that needs it.
            let _ = storage.backup();
        }
        Ok(storage)
    }

    pub(crate) fn dirs(&self) -> Option<&DataDirs> {
        self.dirs.as_ref()
    }

    pub(crate) fn backup(&self) -> Result<Option<&Backup>, ReadError> {
        self.open_backup(&PointInTime::Latest)
    }

    /// Without a data directory, `at` selects the timeline. Only the first call has an effect.
    pub(crate) fn open_backup(&self, at: &PointInTime) -> Result<Option<&Backup>, ReadError> {
        let Some(BackupLocation {
            url,
            key_file,
            extent,
        }) = &self.location
        else {
            return Ok(None);
        };
        let open = || {
            History::select(url, key_file.as_deref(), self.dirs(), at, *extent).map_err(Arc::new)
        };
        match self.backup.get_or_init(open) {
            Ok(backup) => Ok(Some(backup)),
            Err(error) => Err(ReadError::Backup(error.clone())),
        }
    }

    fn backup_if_open(&self) -> Option<&Backup> {
        self.backup.get()?.as_ref().ok()
    }

    /// Returns the local snapshots, and those of the backup if it is already open, newest first.
    pub fn snapshots(&self) -> Result<Vec<Snapshot>, StoreError> {
        let files = self.dirs().map(|dirs| dirs.snapshots(&OsFileSystem));
        let files = files.transpose()?.into_iter().flatten();
        let mut all: Vec<Snapshot> = files
            .map(|file| Snapshot(SnapshotOrigin::Local(file)))
            .collect();
        all.extend(self.backup_if_open().into_iter().flat_map(stored_snapshots));
        // The sort is stable, so a local file precedes its copy in the backup.
        all.sort_by_key(|snapshot| std::cmp::Reverse(snapshot.zxid()));
        Ok(all)
    }

    /// Returns the snapshots in the backup, newest first.
    pub fn backup_snapshots(&self) -> Result<Vec<Snapshot>, ReadError> {
        let mut all: Vec<Snapshot> = self
            .backup()?
            .into_iter()
            .flat_map(stored_snapshots)
            .collect();
        all.sort_by_key(|snapshot| std::cmp::Reverse(snapshot.zxid()));
        Ok(all)
    }

    /// Yields the snapshots from which a replay can reach `zxid`, best first. The backup is opened only if the caller
    /// rejects every local one.
    pub fn snapshots_upto(&self, zxid: i64) -> impl Iterator<Item = Result<Snapshot, ReadError>> {
        let first = self.snapshots().map_err(ReadError::from);
        let is_complete = self.backup_if_open().is_some();
        let rest = (!is_complete)
            .then_some(self)
            .into_iter()
            .map(Storage::backup_snapshots);
        let all = std::iter::once(first)
            .chain(rest)
            .flat_map(|listing| match listing {
                Ok(snapshots) => snapshots.into_iter().map(Ok).collect(),
                Err(error) => vec![Err(error)],
            });
        all.filter(move |found| !found.as_ref().is_ok_and(|snapshot| snapshot.zxid() > zxid))
    }

    /// See [`oldest_continued_snapshot`].
    pub fn oldest_local_snapshot(&self, needed: i64) -> Result<Option<i64>, StoreError> {
        self.dirs()
            .map_or(Ok(None), |dirs| oldest_continued_snapshot(dirs, needed))
    }

    /// Returns each segment's preceding zxid and first time, in log order, going back at least to `time_ms`.
    fn starts_covering(&self, time_ms: i64) -> Result<Vec<(i64, i64)>, ReadError> {
        let mut starts = self
            .dirs()
            .map(segment_starts)
            .transpose()?
            .unwrap_or_default();
        let is_local = starts
            .first()
            .is_some_and(|(after, first_ms)| *first_ms <= time_ms || *after == 0);
        let backup = match is_local {
            true => self.backup_if_open(),
            false => self.backup()?,
        };
        starts.extend(backup.into_iter().flat_map(Backup::begins));
        starts.sort_unstable();
        Ok(starts)
    }

    /// Returns the end of the last segment that starts at or before a time.
    pub(crate) fn time_bound(&self, time_ms: i64) -> Result<i64, ReadError> {
        let starts = self.starts_covering(time_ms)?;
        let later = starts
            .iter()
            .rev()
            .take_while(|(_, first_ms)| *first_ms > time_ms);
        Ok(later.last().map_or(i64::MAX, |(after, _)| *after))
    }

    /// Finds the segment that contains a time, given in Unix milliseconds.
    pub fn seek_time(&self, time_ms: i64) -> Result<TimeSeekResult, ReadError> {
        let starts = self.starts_covering(time_ms)?;
        // Clocks can step back, so the search is linear: it stops at the first segment that starts too late.
        let in_time = starts
            .iter()
            .take_while(|(_, first_ms)| *first_ms <= time_ms);
        Ok(match (in_time.last(), starts.first()) {
            (Some((after, _)), _) => TimeSeekResult::Within(*after),
            (None, Some((after, _))) => TimeSeekResult::BeforeOldest(*after),
            (None, None) => TimeSeekResult::Empty,
        })
    }
}

fn stored_snapshots(backup: &Backup) -> impl Iterator<Item = Snapshot> {
    let stored = backup.snapshots().iter();
    stored.map(|stored| {
        Snapshot(SnapshotOrigin::Backup(
            backup.clone().into(),
            stored.clone(),
        ))
    })
}

/// Returns whether the directories show that the range `(after, upto]` has no transaction.
pub(crate) fn is_empty_range(dirs: &DataDirs, after: i64, upto: i64) -> Result<bool, StoreError> {
    let mut tail = LogRangeReader::open(&OsFileSystem, dirs, after, upto)?;
    Ok(tail.next_found(&OsFileSystem)?.is_none())
}

/// Returns, for each local segment, the preceding zxid and the time of its first transaction.
fn segment_starts(dirs: &DataDirs) -> Result<Vec<(i64, i64)>, StoreError> {
    let mut all = Vec::new();
    for log in dirs.logs(&OsFileSystem)?.iter().filter(|log| log.len > 0) {
        let mut reader = LogReader::open(&OsFileSystem, &log.path, MAX_ENTRY_BYTES)?;
        if let Some(first) = reader.next_entry()? {
            all.push((
                first.zxid - 1,
                payload_time(first.payload).unwrap_or_default(),
            ));
        }
        all.extend(
            dirs.log_marks(log)
                .iter()
                .map(|mark| (mark.zxid - 1, mark.time_ms)),
        );
    }
    Ok(all)
}

/// A snapshot in the data directory or the backup. It displays as its file name.
#[derive(Debug, Clone)]
pub struct Snapshot(SnapshotOrigin);

#[derive(Debug, Clone)]
enum SnapshotOrigin {
    Local(ZxidFile),
    Backup(Box<Backup>, BackupObject),
}

impl Snapshot {
    /// Returns the zxid after which the log must be replayed.
    pub fn zxid(&self) -> i64 {
        match &self.0 {
            SnapshotOrigin::Local(file) => file.zxid,
            SnapshotOrigin::Backup(_, stored) => stored.zxid(),
        }
    }

    /// Returns the file, unless the snapshot is in the backup.
    pub fn local_file(&self) -> Option<&ZxidFile> {
        match &self.0 {
            SnapshotOrigin::Local(file) => Some(file),
            SnapshotOrigin::Backup(..) => None,
        }
    }

    /// Returns when a local snapshot was written, in Unix milliseconds.
    pub(crate) fn written_ms(&self) -> Option<i64> {
        let written = self.local_file()?.path.metadata().ok()?.modified().ok()?;
        written
            .duration_since(UNIX_EPOCH)
            .ok()?
            .as_millis()
            .try_into()
            .ok()
    }

    /// Streams the snapshot into a sink.
    pub fn read(&self, sink: &mut dyn SnapshotSink) -> anyhow::Result<SnapshotMeta> {
        match &self.0 {
            SnapshotOrigin::Local(file) => {
                if !passes_precheck(&OsFileSystem, file)? {
                    bail!("the snapshot is incomplete");
                }
                Ok(read_file(&OsFileSystem, &file.path, sink)?)
            }
            SnapshotOrigin::Backup(backup, stored) => Ok(read_any(backup.read(stored)?, sink)?),
        }
    }
}

impl fmt::Display for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            SnapshotOrigin::Local(file) => file.path.display().fmt(f),
            SnapshotOrigin::Backup(_, stored) => f.write_str(&stored.name()),
        }
    }
}
