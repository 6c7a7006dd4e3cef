//! Rebuilds the state from a data directory: selects a snapshot, replays the log, and distinguishes
//! repairable crash damage from fatal corruption.

use crate::cut_entries;
use crate::error::{CorruptLog, CorruptionKind, IoContext, StoreError};
pub use crate::extent::LogExtent;
use crate::files::FileSystem;
use crate::layout::{DataDirs, ZxidFile};
use crate::log::{MAX_PAYLOAD, MAX_UNSYNCED};
use crate::log_reader::LogReader;
use crate::scan::{LogScan, ScanStats, TornTail};
use crate::snapshot::{SnapshotMeta, SnapshotSink, passes_precheck, read_file};
use std::fmt;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// Maximum number of snapshots to try, as in Java's `FileSnap`.
const MAX_CANDIDATES: usize = 100;
/// Size in bytes of one write when the log tail is rewritten.
const CHUNK_BYTES: u64 = 256 << 10;
/// Number of entries between progress reports.
const PROGRESS_INTERVAL: u64 = 1 << 14;

/// The state that recovery rebuilds: the tree and the session table.
///
/// Recovery calls `begin`, then either the [`SnapshotSink`] methods and `end_snapshot`, or `fresh`,
/// and then `txn` for each subsequent log entry. If a snapshot turns out to be corrupt partway
/// through, recovery starts over with another `begin`.
pub trait RecoveryTarget: SnapshotSink {
    /// Discards all state, in preparation for a snapshot or for `fresh`.
    fn begin(&mut self);

    /// Called once the entire snapshot has been read and its seals verified. Replay starts after
    /// `zxid`, which comes from the file name. An error rejects the snapshot.
    fn end_snapshot(&mut self, zxid: i64, meta: &SnapshotMeta) -> Result<(), String>;

    /// Initialises the tree of a new server, because there is no snapshot.
    fn fresh(&mut self);

    /// Applies one log entry: transaction header, record and digest. An error aborts recovery,
    /// since it indicates corruption that the checksum did not detect.
    fn txn(&mut self, at: EntryLocation<'_>, payload: &[u8]) -> Result<(), String>;

    /// Called periodically to report progress.
    fn progress(&mut self, _progress: &Progress<'_>) {}
}

/// The location of a log entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EntryLocation<'a> {
    /// The log file.
    pub file: &'a Path,
    /// Offset of the entry in the file.
    pub offset: u64,
    /// The entry's zxid.
    pub zxid: i64,
}

/// A progress report from recovery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress<'a> {
    /// A snapshot is about to be read.
    Snapshot {
        /// The snapshot file.
        file: &'a Path,
        /// Its length in bytes.
        len: u64,
    },
    /// Entries are being replayed.
    Log {
        /// The log file.
        file: &'a Path,
        /// The last zxid applied.
        zxid: i64,
        /// Entries applied so far.
        entries: u64,
    },
}

/// Settings for [`recover`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecoverOptions {
    /// Whether logs without a snapshot are replayed on a new tree (`snapshot.trust.empty`).
    pub trust_empty: bool,
    /// Whether an empty directory is treated as a new database (`zookeeper.db.autocreate`).
    pub autocreate: bool,
    /// Maximum payload length that is read without prior verification (`jute.maxbuffer` plus its
    /// extra size).
    pub max_payload: usize,
    /// Maximum number of bytes at the end of the log that may be unsynced. If this is unbounded
    /// (`forceSync=no`), a power failure can leave unwritten regions anywhere, and the log ends at
    /// the first one.
    pub max_unsynced: u64,
}

impl Default for RecoverOptions {
    fn default() -> Self {
        RecoverOptions {
            trust_empty: false,
            autocreate: true,
            max_payload: MAX_PAYLOAD,
            max_unsynced: MAX_UNSYNCED,
        }
    }
}

/// The starting point of the recovered state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RecoveryBase {
    /// A snapshot.
    Snapshot {
        /// The snapshot file.
        file: ZxidFile,
        /// A summary of its contents.
        meta: Box<SnapshotMeta>,
    },
    /// A new, empty database. The caller must write `snapshot.0` before the first log entry, and
    /// then call [`remove_initialize_marker`].
    New,
    /// No snapshot exists, and the logs are trusted to start at the first transaction.
    Trusted,
    /// An empty directory that neither the marker nor `db.autocreate` allows to be initialised. The
    /// last zxid is -1, because such a server must not vote as if it had data.
    Uninitialised,
}

/// The result of recovery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveryResult {
    /// The starting point of the replay.
    pub base: RecoveryBase,
    /// Last zxid of the state; -1 for [`RecoveryBase::Uninitialised`].
    pub last_zxid: i64,
    /// Statistics of the log replay.
    pub log: ScanStats,
    /// An incomplete write at the end of the log, which [`RecoveryResult::repair_directory`] truncates.
    pub torn_tail: Option<TornTail>,
    /// The newest log, if it has zero length. [`RecoveryResult::repair_directory`] removes it.
    pub empty_log: Option<PathBuf>,
    /// Warnings to report to the operator.
    pub warnings: Vec<Warning>,
    replayed_bytes: u64,
    replayed_logs: Vec<i64>,
    extents: Vec<LogExtent>,
    covered: Vec<LogExtent>,
    /// Files that the state was read from.
    sources: Vec<PathBuf>,
    /// The last log that has entries, and the byte range in it that may be unsynced.
    unsynced: Option<(PathBuf, Range<u64>)>,
}

/// A non-fatal problem found during recovery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Warning {
    /// A corrupt snapshot was skipped.
    BadSnapshot {
        /// The snapshot file.
        file: PathBuf,
        /// The reason it was rejected.
        what: String,
    },
    /// An incomplete snapshot was skipped.
    UnfinishedSnapshot(PathBuf),
    /// Logs were replayed without a snapshot.
    TrustedLogs,
    /// See [`TornTail`].
    TornTail(TornTail),
    /// See [`RecoveryResult::empty_log`].
    EmptyLog(PathBuf),
    /// Entries had lower zxids than earlier ones and were reapplied, as in Java.
    Backwards {
        /// The number of such entries.
        entries: u64,
        /// The files that contain them.
        files: Vec<PathBuf>,
    },
    /// The snapshot is fuzzy, and the log ends before the last transaction that it reflects.
    WindowBeyondLog {
        /// The last zxid whose effects the snapshot includes.
        window: i64,
        /// The last zxid in the log.
        log: i64,
    },
    /// The snapshot has no digest section after its nodes, as in ZooKeeper 3.5 and older.
    NoDigest(PathBuf),
}

/// Rebuilds the state of `dirs` in `into`, without writing to disk.
///
/// A caller that will serve the state must then call [`RecoveryResult::repair_directory`]. A caller that only
/// inspects the state, or cannot serve it, leaves the directory unchanged.
pub fn recover(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    options: &RecoverOptions,
    into: &mut dyn RecoveryTarget,
) -> Result<RecoveryResult, StoreError> {
    let (logs, snapshots) = (dirs.logs(files)?, dirs.snapshots(files)?);
    match recover_prefix(files, dirs, snapshots, logs, options, into)? {
        (recovered, None) => Ok(recovered),
        (_, Some(damage)) => Err(StoreError::CorruptLog(damage)),
    }
}

/// Like [`recover`], but reads only these `snapshots` and `logs`. If a log is damaged, returns the
/// state before the damage, and the damage.
pub fn recover_prefix(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    snapshots: Vec<ZxidFile>,
    logs: Vec<ZxidFile>,
    options: &RecoverOptions,
    into: &mut dyn RecoveryTarget,
) -> Result<(RecoveryResult, Option<Box<CorruptLog>>), StoreError> {
    let mut warnings = Vec::new();
    let base = match load_snapshot(files, dirs, snapshots, options, into, &mut warnings)? {
        Some((file, meta)) => RecoveryBase::Snapshot {
            file,
            meta: Box::new(meta),
        },
        None => without_snapshot(files, dirs, options, &logs, into)?,
    };
    let from = match &base {
        RecoveryBase::Snapshot { file, .. } => Some(file.zxid),
        RecoveryBase::Trusted => {
            warnings.push(Warning::TrustedLogs);
            None
        }
        RecoveryBase::New | RecoveryBase::Uninitialised => Some(0),
    };
    let mut scan = LogScan::new(
        files,
        logs,
        from.unwrap_or(0) + 1,
        from,
        options.max_payload,
    )
    .with_index(dirs)
    .with_max_unsynced(options.max_unsynced);
    // The scan consumes its list of files, so the list is copied before the replay.
    let mut sources: Vec<PathBuf> = scan.pending().map(Path::to_path_buf).collect();
    if let RecoveryBase::Snapshot { file, .. } = &base {
        sources.push(file.path.clone());
    }
    let mut last_zxid = from.unwrap_or(0);
    let mut extents = Vec::new();
    let damage = match replay(&mut scan, into, &mut last_zxid, &mut extents) {
        Ok(()) => None,
        Err(StoreError::CorruptLog(damage)) => Some(damage),
        Err(error) => return Err(error),
    };

    let stats = scan.stats().clone();
    let replayed_bytes = scan.entry_bytes();
    if base == RecoveryBase::Uninitialised {
        last_zxid = -1;
    }
    let torn_tail = scan.torn_tail().cloned();
    let empty_log = scan.empty_newest().map(Path::to_path_buf);
    let unsynced = scan.end_of_log().map(|end| {
        // The last entry may by itself exceed `MAX_UNSYNCED`, so the range always covers it.
        let from = end.offset.saturating_sub(MAX_UNSYNCED).min(end.last_entry);
        (end.file.clone(), from..end.offset)
    });
    let replayed_logs = extents.iter().map(|log| log.last_zxid).collect();
    let mut covered = std::mem::take(&mut scan.skipped);
    covered.retain(|log| extents.iter().all(|replayed| replayed.path != log.path));
    drop(scan);
    gather_warnings(
        &mut warnings,
        &base,
        last_zxid,
        &stats,
        &torn_tail,
        &empty_log,
    );
    let recovered = RecoveryResult {
        base,
        last_zxid,
        log: stats,
        torn_tail,
        empty_log,
        warnings,
        replayed_bytes,
        replayed_logs,
        extents,
        covered,
        sources,
        unsynced,
    };
    Ok((recovered, damage))
}

impl RecoveryResult {
    /// Returns the length on disk of the log entries that were replayed.
    pub fn replayed_bytes(&self) -> u64 {
        self.replayed_bytes
    }

    /// Returns the last zxid of each log file from which entries were replayed.
    pub fn replayed_logs(&self) -> &[i64] {
        &self.replayed_logs
    }

    /// Returns the log files that were read, although the snapshot has all their entries.
    pub fn covered_extents(&self) -> &[LogExtent] {
        &self.covered
    }

    /// Returns the log files from which entries were replayed.
    pub fn extents(&self) -> &[LogExtent] {
        &self.extents
    }

    /// Makes the directory match the recovered state: truncates unacknowledged writes and makes
    /// everything that was read durable. Must be called before any client is served.
    pub fn repair_directory(
        &self,
        files: &dyn FileSystem,
        dirs: &DataDirs,
    ) -> Result<(), StoreError> {
        self.repair(files, dirs)?;
        // The rewrite only dirties the pages; the sync that follows makes them durable.
        if let Some((file, range)) = &self.unsynced {
            rewrite_range(files, file, range.clone())?;
        }
        sync_sources(files, dirs, &self.sources)?;
        // A new database still needs the marker: a crash before its first snapshot leaves the
        // directory empty again.
        if !matches!(self.base, RecoveryBase::New) {
            remove_initialize_marker(files, dirs)?;
        }
        Ok(())
    }

    /// Removes the torn tail and an empty newest log. If they remained, Java would find them after
    /// the entries of the next run, or refuse to start.
    fn repair(&self, files: &dyn FileSystem, dirs: &DataDirs) -> Result<(), StoreError> {
        if let Some(torn) = &self.torn_tail {
            if torn.entry_behind.is_some() {
                cut_entries::save_behind_tear(files, dirs, torn)?;
            }
            let mut file = files.open_write(&torn.file).on("open", &torn.file)?;
            file.set_len(torn.offset).on("cut", &torn.file)?;
            file.sync_data().on("sync", &torn.file)?;
        }
        if let Some(path) = &self.empty_log {
            files.remove(path).on("remove", path)?;
            let dir = dirs.log_dir();
            files.sync_dir(&dir).on("sync directory", &dir)?;
        }
        Ok(())
    }
}

/// Removes the operator's marker that allows an empty database to vote. It is obsolete once the
/// database has data.
pub fn remove_initialize_marker(files: &dyn FileSystem, dirs: &DataDirs) -> Result<(), StoreError> {
    for marker in dirs.initialize_markers(files)? {
        files.remove(&marker).on("remove", &marker)?;
    }
    Ok(())
}

/// Returns the last zxid in the logs, or `None` if there are no logs. If the newest file has no
/// entries, returns the zxid in its name.
pub fn last_logged_zxid(
    files: &dyn FileSystem,
    logs: &[ZxidFile],
    max_payload: usize,
) -> Result<Option<i64>, StoreError> {
    let Some(newest) = logs.iter().rfind(|log| log.len > 0) else {
        return Ok(None);
    };
    let mut last = newest.zxid;
    let mut reader = LogReader::open(files, &newest.path, max_payload)?;
    while reader.advance()? {
        last = reader.last_zxid().unwrap_or(last);
    }
    Ok(Some(last))
}

fn load_snapshot(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    snapshots: Vec<ZxidFile>,
    options: &RecoverOptions,
    into: &mut dyn RecoveryTarget,
    warnings: &mut Vec<Warning>,
) -> Result<Option<(ZxidFile, SnapshotMeta)>, StoreError> {
    let mut tried = Vec::new();
    let mut unfinished = Vec::new();
    let mut candidates = 0;
    for snapshot in snapshots {
        if candidates == MAX_CANDIDATES {
            break;
        }
        // A crash during a snapshot leaves an incomplete file. As in Java, such files do not count
        // toward the limit.
        if !passes_precheck(files, &snapshot)? {
            if snapshot.zxid > 0 {
                let name = snapshot.path.display();
                unfinished.push(format!("{name} does not end with a snapshot trailer"));
            }
            warnings.push(Warning::UnfinishedSnapshot(snapshot.path));
            continue;
        }
        candidates += 1;
        into.progress(&Progress::Snapshot {
            file: &snapshot.path,
            len: snapshot.len,
        });
        // An earlier candidate may have failed partway through and left some of its nodes.
        into.begin();
        match load_one(files, &snapshot, into) {
            Ok(meta) => {
                if meta.digest.is_none() {
                    warnings.push(Warning::NoDigest(snapshot.path.clone()));
                }
                return Ok(Some((snapshot, meta)));
            }
            // An older snapshot yields the same state, provided that its logs still exist.
            Err(what) => {
                tried.push(format!("{}: {what}", snapshot.path.display()));
                warnings.push(Warning::BadSnapshot {
                    file: snapshot.path,
                    what,
                });
            }
        }
    }
    into.begin();
    // If all snapshots look incomplete and there is no log, Java starts with an empty tree and
    // loses their data (ZOOKEEPER-2325). Here that is accepted only for the initial snapshot.
    let lost = !unfinished.is_empty() && !options.trust_empty && dirs.logs(files)?.is_empty();
    if candidates > 0 || lost {
        tried.extend(unfinished);
        return Err(StoreError::NoValidSnapshot {
            dir: dirs.snap_dir(),
            tried,
        });
    }
    Ok(None)
}

fn load_one(
    files: &dyn FileSystem,
    snapshot: &ZxidFile,
    into: &mut dyn RecoveryTarget,
) -> Result<SnapshotMeta, String> {
    let meta = read_file(files, &snapshot.path, into).map_err(|error| match error {
        StoreError::CorruptSnapshot { offset, what, .. } => format!("at byte {offset}: {what}"),
        error => error.to_string(),
    })?;
    into.end_snapshot(snapshot.zxid, &meta)?;
    Ok(meta)
}

fn without_snapshot(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    options: &RecoverOptions,
    logs: &[ZxidFile],
    into: &mut dyn RecoveryTarget,
) -> Result<RecoveryBase, StoreError> {
    into.begin();
    into.fresh();
    // The oldest logs may have been purged. Replaying the rest on an empty tree would silently lose
    // data, so it requires the caller's consent.
    if options.trust_empty && logs.iter().any(|log| log.len > 0) {
        return Ok(RecoveryBase::Trusted);
    }
    if let Some(last_zxid) = last_logged_zxid(files, logs, options.max_payload)? {
        let (snap_dir, log_dir) = (dirs.snap_dir(), dirs.log_dir());
        return Err(StoreError::SnapshotMissing {
            snap_dir,
            log_dir,
            last_zxid,
        });
    }
    let marked = !dirs.initialize_markers(files)?.is_empty();
    Ok(if marked || options.autocreate {
        RecoveryBase::New
    } else {
        RecoveryBase::Uninitialised
    })
}

fn replay(
    scan: &mut LogScan<'_>,
    into: &mut dyn RecoveryTarget,
    last_zxid: &mut i64,
    extents: &mut Vec<LogExtent>,
) -> Result<(), StoreError> {
    while scan.advance()? {
        let (Some(entry), Some(file)) = (scan.entry(), scan.file()) else {
            break;
        };
        let at = EntryLocation {
            file,
            offset: entry.offset,
            zxid: entry.zxid,
        };
        if let Err(what) = into.txn(at, entry.payload) {
            let damage = CorruptLog {
                file: file.to_path_buf(),
                offset: entry.offset,
                zxid: Some(entry.zxid),
                after: Some(*last_zxid).filter(|&zxid| zxid > 0),
                what: CorruptionKind::Content(what),
            };
            return Err(damage.into());
        }
        *last_zxid = entry.zxid.max(*last_zxid);
        LogExtent::extend(extents, file, entry.zxid, scan.position());
        let entries = scan.stats().entries;
        if entries.is_multiple_of(PROGRESS_INTERVAL) {
            into.progress(&Progress::Log {
                file,
                zxid: entry.zxid,
                entries,
            });
        }
    }
    Ok(())
}

fn gather_warnings(
    warnings: &mut Vec<Warning>,
    base: &RecoveryBase,
    last_zxid: i64,
    stats: &ScanStats,
    torn_tail: &Option<TornTail>,
    empty_log: &Option<PathBuf>,
) {
    if stats.backwards > 0 {
        let files = stats.backwards_in.clone();
        warnings.push(Warning::Backwards {
            entries: stats.backwards,
            files,
        });
    }
    if let RecoveryBase::Snapshot { file, meta } = base {
        let window = meta.end_of_window(file.zxid);
        if window > last_zxid {
            warnings.push(Warning::WindowBeyondLog {
                window,
                log: last_zxid,
            });
        }
    }
    warnings.extend(torn_tail.clone().map(Warning::TornTail));
    warnings.extend(empty_log.clone().map(Warning::EmptyLog));
}

/// Rewrites the end of the log with the same bytes. After a failed sync the kernel keeps the pages
/// but marks them clean, so data that recovery read may not be on disk, and a sync alone would not
/// write it.
fn rewrite_range(files: &dyn FileSystem, path: &Path, range: Range<u64>) -> Result<(), StoreError> {
    let mut file = match files.open_write(path) {
        // This server cannot have written the file, so none of its syncs failed on it.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Ok(()),
        file => file.on("open", path)?,
    };
    let Range { start: mut at, end } = range;
    let mut chunk = vec![0; (end - at).min(CHUNK_BYTES) as usize];
    while at < end {
        let want = (end - at).min(CHUNK_BYTES) as usize;
        match file.read_at(&mut chunk[..want], at).on("read", path)? {
            0 => break,
            have => {
                file.write_at(&chunk[..have], at).on("write to", path)?;
                at += have as u64;
            }
        }
    }
    Ok(())
}

/// Syncs the files that recovery read, and their directories.
///
/// After a process crash, their contents may exist only in the page cache: either the sync never
/// happened, or the writer (Java) does not sync snapshots. Clients will observe this state and
/// their next writes go to a new file, so a power failure must not leave a gap between the two.
fn sync_sources(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    sources: &[PathBuf],
) -> Result<(), StoreError> {
    for path in sources {
        let mut file = files.open_read(path).on("open", path)?;
        file.sync_data().on("sync", path)?;
    }
    for dir in [dirs.log_dir(), dirs.snap_dir()] {
        if files.stat(&dir).on("look at", &dir)?.is_some() {
            files.sync_dir(&dir).on("sync directory", &dir)?;
        }
    }
    Ok(())
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Warning::BadSnapshot { file, what } => {
                write!(f, "snapshot {} is damaged and was skipped: {what}", file.display())
            }
            Warning::UnfinishedSnapshot(file) => {
                write!(f, "snapshot {} is incomplete and was skipped", file.display())
            }
            Warning::TrustedLogs => f.write_str(
                "no snapshot: the logs were replayed from their start, as snapshot.trust.empty asks",
            ),
            Warning::TornTail(torn) => {
                write!(
                    f,
                    "log {} ends with an unfinished write at offset {}",
                    torn.file.display(),
                    torn.offset
                )?;
                if let Some(zxid) = torn.last_zxid {
                    write!(f, " behind zxid {zxid:#x}")?;
                }
                match torn.entry_behind {
                    None => f.write_str("; it is left out. It was not acknowledged, unless this is a copy of a live log"),
                    Some(zxid) => write!(
                        f,
                        "; intact entries from zxid {zxid:#x} follow and are left out: unless the machine crashed, \
                         the disk has lost acknowledged writes; a start saves these entries as {}N in dataLogDir, \
                         which `zooid txnlog` reads",
                        cut_entries::TORN_PREFIX
                    ),
                }
            }
            Warning::EmptyLog(file) => {
                write!(f, "log {} is empty, the server crashed before writing to it", file.display())
            }
            Warning::Backwards { entries, files } => {
                write!(f, "{entries} log entries repeat earlier zxids, in")?;
                files.iter().try_for_each(|file| write!(f, " {}", file.display()))?;
                f.write_str("; is that a copy of a log? Its name must not start with \"log.\"")
            }
            Warning::WindowBeyondLog { window, log } => write!(
                f,
                "the snapshot includes effects up to zxid {window:#x}, but the log ends at \
                 {log:#x}: transactions that were applied here never became durable"
            ),
            Warning::NoDigest(file) => write!(
                f,
                "snapshot {} has no digest; it was written with the digest disabled, or before 3.6",
                file.display()
            ),
        }
    }
}
