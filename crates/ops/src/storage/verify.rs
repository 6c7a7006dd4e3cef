//! Verifies a data directory without modifying it, and determines whether a server would start.

use std::path::PathBuf;

use zooid_config::Config;
use zooid_node::disk::resolve_epochs;
use zooid_node::recover::{RecoveredTree, RecoveryError};
use zooid_node::startup::{self, Damage, Redundancy, StartupError};
use zooid_node::with_verified_boundaries;
use zooid_proto::provenance::RecoveryCause;
use zooid_proto::records::Acl;
use zooid_proto::txn::LogEntry;
use zooid_proto::zxid::follows;
use zooid_runtime::StartError;
use zooid_store::kept::{PreservedData, list_preserved};
use zooid_store::layout::{LOCK_FILE, ZxidFile};
use zooid_store::log_reader::{EndReason, LogReader};
use zooid_store::recover::{RecoveryBase, RecoveryResult, Warning as StoreWarning};
use zooid_store::snapshot::{SnapshotNode, SnapshotSink, passes_precheck, read_file};
use zooid_store::tail::has_gap;
use zooid_store::{CorruptLog, DataDirs, FileSystem, StoreError};

/// The result of verifying a data directory.
#[derive(Debug)]
pub struct Report {
    /// The live process named in the lock file. Files that it is writing look incomplete.
    pub lock_holder: Option<u32>,
    /// Each snapshot, with its contents or its defect.
    pub snapshots: Vec<(ZxidFile, Result<SnapshotCounts, SnapshotDefect>)>,
    /// Each log file, in zxid order.
    pub logs: Vec<LogReport>,
    /// Problems that do not prevent a start.
    pub warnings: Vec<Warning>,
    /// The state that a server would start with, or why it would not serve this data.
    pub outcome: Result<StartupState, Failure>,
}

/// What a member would have to repair from its peers, and the copies that earlier repairs have left.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct RepairState {
    /// The damage that the next start would find.
    pub damage: Option<Damage>,
    /// Why the member is already recovering.
    pub recovery: Option<RecoveryCause>,
    /// The preserved copies.
    pub preserved: Vec<PreservedData>,
}

/// The contents of an intact snapshot.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotCounts {
    /// Number of sessions.
    pub sessions: u64,
    /// Number of nodes.
    pub nodes: u64,
}

/// Why a snapshot cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotDefect {
    /// The content is corrupt.
    #[error("DAMAGED at byte {offset} of its content: {what}")]
    Damaged {
        /// The offset in the uncompressed content.
        offset: u64,
        /// Description of the corruption.
        what: String,
    },
    /// The header or the trailer is missing.
    #[error("UNFINISHED: its header or trailer is missing")]
    Unfinished,
    /// The file cannot be read.
    #[error("UNREADABLE: {0}")]
    Unreadable(StoreError),
}

/// The contents of one log file.
#[derive(Debug)]
pub struct LogReport {
    /// The file.
    pub file: ZxidFile,
    /// Number of entries read.
    pub entries: u64,
    /// The first and last zxid, if there are entries.
    pub zxids: Option<(i64, i64)>,
    /// The defects found; empty if the file is intact.
    pub defects: Vec<LogDefect>,
}

/// A defect in a log file. Offsets are in bytes from the start of the file.
#[derive(Debug, thiserror::Error)]
pub enum LogDefect {
    /// Transactions are missing between two entries.
    #[error("transactions between {after:#x} and {before:#x} are MISSING before offset {offset}")]
    Gap {
        /// The last zxid before the gap.
        after: i64,
        /// The first zxid after the gap.
        before: i64,
        /// The offset of that entry.
        offset: u64,
    },
    /// An entry has a valid checksum but is not a transaction.
    #[error("the entry at offset {offset} (zxid {zxid:#x}) does NOT DECODE: {reason}")]
    Undecodable {
        /// The entry's offset.
        offset: u64,
        /// The entry's zxid.
        zxid: i64,
        /// The decoder's error.
        reason: String,
    },
    /// The file has no bytes.
    #[error("empty")]
    Empty,
    /// The newest log ends inside an entry, as it can after a crash.
    #[error("ends with an unfinished write at offset {0}")]
    TornTail(u64),
    /// An older log ends inside an entry.
    #[error("ends INSIDE an entry at offset {0}")]
    Truncated(u64),
    /// An entry is corrupt. In the newest log, recovery decides whether this is a torn batch.
    #[error("corrupt at offset {}{}: {}", .0.offset, zxid_suffix(.0.zxid), .0.what)]
    Corrupt(Box<CorruptLog>),
    /// The file cannot be read.
    #[error("UNREADABLE: {0}")]
    Unreadable(StoreError),
}

fn zxid_suffix(zxid: Option<i64>) -> String {
    zxid.map_or(String::new(), |zxid| format!(" (zxid {zxid:#x})"))
}

/// A problem that does not prevent a start.
#[derive(Debug, thiserror::Error)]
pub enum Warning {
    /// The current user cannot write to the directory, which is usual when inspecting a copy.
    #[error("a server run by this user could not start here: {0}")]
    NotWritable(StoreError),
    /// The epoch files are invalid. A standalone server ignores them.
    #[error("a member of an ensemble would treat this as damage: {0}")]
    Epochs(StoreError),
    /// Recovery found crash damage or skipped a file.
    #[error("{0}{repair}", repair = repair_note(.0))]
    Recovery(StoreWarning),
    /// Some logged digests do not match the tree. Later ones do, or the server is a member with peers.
    #[error(
        "{count} digests in the log do not match the tree, the first at offset {offset} of {} \
         (zxid {zxid:#x})", .file.display()
    )]
    LogDigests {
        /// Number of mismatches.
        count: u64,
        /// The log file with the first mismatch.
        file: PathBuf,
        /// The offset of the first mismatch.
        offset: u64,
        /// The zxid of the first mismatch.
        zxid: i64,
    },
    /// The digest of the snapshot with this zxid does not match its tree.
    #[error(
        "the digest in the snapshot (zxid {0:#x}) does not match its tree, and no later \
         transaction shows which is right"
    )]
    SnapshotDigest(i64),
    /// This session owns ephemeral nodes but is not in the session table.
    #[error("the ephemeral nodes of the unknown session {0:#x} would be removed")]
    OrphanSession(i64),
}

fn repair_note(warning: &StoreWarning) -> &'static str {
    match warning {
        StoreWarning::TornTail(_) => " (a starting server truncates it)",
        StoreWarning::EmptyLog(_) => " (a starting server removes it)",
        _ => "",
    }
}

/// The state that a server would start with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartupState {
    /// The base snapshot, or `None` if `snapshot.trust.empty` allows starting from the log alone.
    pub snapshot: Option<PathBuf>,
    /// Number of log entries replayed.
    pub log_entries: u64,
    /// The last zxid.
    pub last_zxid: i64,
    /// Number of nodes.
    pub nodes: usize,
    /// Number of sessions.
    pub sessions: usize,
}

/// Why a server would not serve the data in a directory.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The path is not an accessible directory.
    #[error("{}: {reason}", .dir.display())]
    NoDirectory {
        /// The path.
        dir: PathBuf,
        /// What was found instead.
        reason: String,
    },
    /// The path is the `version-2` subdirectory of a data directory.
    #[error("{} is the version directory inside dataDir: verify {} instead", .dir.display(), .outer.display())]
    InnerDirectory {
        /// The path.
        dir: PathBuf,
        /// The data directory that contains it.
        outer: PathBuf,
    },
    /// The files cannot be read or trusted.
    #[error("the server would NOT start: {0}")]
    Store(#[from] StoreError),
    /// A startup check fails.
    #[error("the server would NOT start: {0}")]
    Startup(StartError),
    /// The tree cannot be recovered from the files.
    #[error("the server would NOT start: {}: {reason}", .dir.display())]
    Recovery {
        /// The data directory.
        dir: PathBuf,
        /// The cause.
        reason: RecoveryError,
    },
    /// The directory is empty, which is also what a failed backup looks like.
    #[error("{}: there is no data; a server would start with an empty database", .0.display())]
    Empty(PathBuf),
    /// The directory is empty, and the server may not create a database.
    #[error(
        "the server would start without data and not join the ensemble: {} is empty, and \
         zookeeper.db.autocreate is off; create {} to allow it", .dir.display(), .marker.display()
    )]
    Uninitialised {
        /// The data directory.
        dir: PathBuf,
        /// The file that allows a new database.
        marker: PathBuf,
    },
}

/// Reads every snapshot and log in `dirs`, then recovers the state as a server with `config` would.
pub fn verify(files: &dyn FileSystem, dirs: &DataDirs, config: &Config) -> Report {
    verify_with_repairs(files, dirs, config).0
}

/// Like [`verify`], and also reports whether a member would start as recovering.
pub fn verify_with_repairs(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    config: &Config,
) -> (Report, RepairState) {
    let mut repair = RepairState {
        preserved: list_preserved(files, dirs).unwrap_or_default(),
        ..RepairState::default()
    };
    let (mut snapshots, mut logs, mut warnings) = (Vec::new(), Vec::new(), Vec::new());
    let outcome = list_files(files, dirs).and_then(|(snapshot_files, log_files)| {
        for file in snapshot_files {
            let contents = check_snapshot(files, &file);
            snapshots.push((file, contents));
        }
        let (count, mut last_zxid) = (log_files.len(), None);
        for (index, file) in log_files.into_iter().enumerate() {
            logs.push(check_log(
                files,
                dirs,
                file,
                index + 1 == count,
                &mut last_zxid,
            ));
        }
        simulate_startup(files, dirs, config, &mut warnings, &mut repair)
    });
    let report = Report {
        lock_holder: lock_holder(dirs),
        snapshots,
        logs,
        warnings,
        outcome,
    };
    (report, repair)
}

/// Returns the snapshots and the logs.
fn list_files(
    files: &dyn FileSystem,
    dirs: &DataDirs,
) -> Result<(Vec<ZxidFile>, Vec<ZxidFile>), Failure> {
    for dir in [dirs.data_dir(), dirs.data_log_dir()] {
        let reason = match files.stat(dir) {
            Err(error) => error.to_string(),
            Ok(None) => "there is no such directory".to_owned(),
            Ok(Some(meta)) if !meta.is_dir => "is not a directory".to_owned(),
            Ok(Some(_)) => continue,
        };
        let dir = dir.to_owned();
        return Err(Failure::NoDirectory { dir, reason });
    }
    let (snapshots, logs) = (dirs.snapshots(files)?, dirs.logs(files)?);
    let absolute = dirs.data_dir().canonicalize().unwrap_or_default();
    if snapshots.is_empty()
        && logs.is_empty()
        && let Some(outer) = DataDirs::outer(&absolute)
    {
        return Err(Failure::InnerDirectory {
            dir: dirs.data_dir().to_owned(),
            outer: outer.to_owned(),
        });
    }
    Ok((snapshots, logs))
}

fn lock_holder(dirs: &DataDirs) -> Option<u32> {
    let text = std::fs::read_to_string(dirs.data_dir().join(LOCK_FILE)).ok()?;
    let pid: u32 = text.trim().parse().ok()?;
    zooid_runtime::platform::process_exists(pid).then_some(pid)
}

fn check_snapshot(
    files: &dyn FileSystem,
    file: &ZxidFile,
) -> Result<SnapshotCounts, SnapshotDefect> {
    if !passes_precheck(files, file).map_err(SnapshotDefect::Unreadable)? {
        return Err(SnapshotDefect::Unfinished);
    }
    let mut counts = SnapshotCounts::default();
    match read_file(files, &file.path, &mut counts) {
        Ok(_) => Ok(counts),
        Err(StoreError::CorruptSnapshot { offset, what, .. }) => {
            Err(SnapshotDefect::Damaged { offset, what })
        }
        Err(error) => Err(SnapshotDefect::Unreadable(error)),
    }
}

impl SnapshotSink for SnapshotCounts {
    fn session(&mut self, _id: i64, _timeout_ms: i32) -> Result<(), String> {
        self.sessions += 1;
        Ok(())
    }
    fn acl(&mut self, _id: i64, _acl: &[Acl<'_>]) -> Result<(), String> {
        Ok(())
    }
    fn node(&mut self, _node: &SnapshotNode<'_>) -> Result<(), String> {
        self.nodes += 1;
        Ok(())
    }
}

/// Reads one log. `last_zxid` carries the highest zxid from one file to the next.
fn check_log(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    file: ZxidFile,
    is_newest: bool,
    last_zxid: &mut Option<i64>,
) -> LogReport {
    let mut log = LogReport {
        file,
        entries: 0,
        zxids: None,
        defects: Vec::new(),
    };
    if log.file.len == 0 {
        log.defects.push(LogDefect::Empty);
        return log;
    }
    let defect = match read_entries(files, dirs, &mut log, last_zxid) {
        Ok(None) => return log,
        Ok(Some(offset)) if is_newest => LogDefect::TornTail(offset),
        Ok(Some(offset)) => LogDefect::Truncated(offset),
        Err(StoreError::CorruptLog(damage)) => LogDefect::Corrupt(damage),
        Err(error) => LogDefect::Unreadable(error),
    };
    log.defects.push(defect);
    log
}

/// Adds each entry to `log`. Returns the offset of an incomplete last entry.
fn read_entries(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    log: &mut LogReport,
    last_zxid: &mut Option<i64>,
) -> Result<Option<u64>, StoreError> {
    let mut reader = LogReader::open(files, &log.file.path, i32::MAX as usize)?;
    while let Some(entry) = reader.next_entry()? {
        let (zxid, offset) = (entry.zxid, entry.offset);
        if let Some(after) = *last_zxid
            && zxid > after + 1
            && (!follows(after, zxid)
                || has_gap(files, &with_verified_boundaries(dirs.clone()), after, zxid)
                    .unwrap_or(true))
        {
            log.defects.push(LogDefect::Gap {
                after,
                before: zxid,
                offset,
            });
        }
        if let Err(error) = LogEntry::decode(entry.payload) {
            let reason = error.to_string();
            log.defects.push(LogDefect::Undecodable {
                offset,
                zxid,
                reason,
            });
        }
        *last_zxid = (*last_zxid).max(Some(zxid));
        log.entries += 1;
        log.zxids = Some((log.zxids.map_or(zxid, |(first, _)| first), zxid));
    }
    Ok(reader.end().and_then(|end| match end.reason {
        EndReason::Eof if end.offset == reader.file_len() => None,
        EndReason::ZeroLength => None,
        EndReason::Eof | EndReason::NoEndByte => Some(end.offset),
    }))
}

/// The options of the server that uses `dirs`. Without a configuration file, the record tells
/// whether that is a member with peers.
pub(crate) fn offline_options(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    config: &Config,
) -> Result<startup::StartupOptions, StoreError> {
    let mut options = zooid_runtime::settings::storage_options::startup_options(config);
    if config.file.is_none()
        && let Some(record) = zooid_store::record::read(files, dirs)?.newest
        && record.epochs.is_some()
        && record
            .provenance
            .voters
            .is_none_or(|voters| voters.len() > 1)
    {
        options.redundancy = Redundancy::Replicated;
    }
    Ok(options)
}

/// Runs the read-only steps of a server's startup.
fn simulate_startup(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    config: &Config,
    warnings: &mut Vec<Warning>,
    repair: &mut RepairState,
) -> Result<StartupState, Failure> {
    dirs.check_separation(files)?;
    match zooid_runtime::check(config, files) {
        Ok(()) => {}
        Err(StartError::Directories(error @ StoreError::NotWritable { .. })) => {
            warnings.push(Warning::NotWritable(error));
        }
        Err(error) => return Err(Failure::Startup(error)),
    }
    let dir = dirs.data_dir().to_owned();
    let options = offline_options(files, dirs, config)?;
    let found = startup::assess(files, dirs, &config.settings, &options, &mut |_| {})
        .and_then(|found| found.admit(&options))
        .map_err(|error| match error {
            StartupError::Recovery(reason) => Failure::Recovery {
                dir: dir.clone(),
                reason,
            },
            error => match zooid_runtime::startup::open::explain_refusal(error, config) {
                StartError::Store(source) | StartError::Data { source, .. } => source.into(),
                error => Failure::Startup(error),
            },
        })?;
    (repair.damage, repair.recovery) = (found.damage, found.provenance.recovery);
    let RecoveryResult {
        base,
        log,
        last_zxid,
        warnings: mut store_warnings,
        ..
    } = found.recovered;
    let RecoveredTree {
        tree,
        mismatches,
        orphan_sessions,
        ..
    } = found.tree;
    if options.redundancy == Redundancy::Standalone {
        warnings.extend(
            resolve_epochs(files, dirs, last_zxid)
                .err()
                .map(Warning::Epochs),
        );
    }
    if repair.damage.is_some() {
        // These assume a crash, and would contradict the report of the damage.
        store_warnings.clear();
    }
    warnings.extend(store_warnings.into_iter().map(Warning::Recovery));
    warnings.extend(mismatches.first.map(|first| Warning::LogDigests {
        count: mismatches.count,
        file: first.file,
        offset: first.offset,
        zxid: first.zxid,
    }));
    warnings.extend(mismatches.snapshot.map(Warning::SnapshotDigest));
    warnings.extend(orphan_sessions.into_iter().map(Warning::OrphanSession));
    let snapshot = match base {
        RecoveryBase::Snapshot { file, .. } => Some(file.path),
        RecoveryBase::Trusted => None,
        RecoveryBase::New => return Err(Failure::Empty(dir)),
        RecoveryBase::Uninitialised => {
            let marker = dirs.initialize_marker();
            return Err(Failure::Uninitialised { dir, marker });
        }
    };
    Ok(StartupState {
        snapshot,
        log_entries: log.entries,
        last_zxid,
        nodes: tree.len(),
        sessions: tree.sessions().len(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;
    use zooid_config::{ConfigSources, SystemProperty};
    use zooid_store::OsFileSystem;

    fn fixture(name: &str) -> Report {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testdata/java-3.9.5");
        verify_with(
            &root.join(name).join("data"),
            "-Dzookeeper.extendedTypesEnabled=true",
        )
    }

    fn verify_with(dir: &Path, property: &str) -> Report {
        let sources = ConfigSources {
            data_dir: Some(dir.to_owned()),
            system_properties: SystemProperty::from_word(property).into_iter().collect(),
            ..ConfigSources::default()
        };
        let config = Config::load(sources).unwrap().config;
        verify(&OsFileSystem, &DataDirs::new(dir, None), &config)
    }

    #[test]
    fn corruption_is_reported_with_file_offset_zxid_and_remedy() {
        let report = fixture("corrupt-crc-middle");
        let defects = &report.logs[0].defects;
        assert!(
            matches!(&defects[..], [LogDefect::Corrupt(at)] if at.offset == 3580),
            "{defects:?}"
        );
        let text = report.outcome.unwrap_err().to_string();
        for part in [
            "log.1",
            "offset 3580",
            "zxid 0x",
            "would NOT start",
            "backup",
        ] {
            assert!(text.contains(part), "no {part} in {text}");
        }
    }

    #[test]
    fn a_zxid_gap_is_reported() {
        let report = fixture("corrupt-zxid-gap");
        let mut defects = report.logs.iter().flat_map(|log| &log.defects);
        assert!(
            defects.any(|defect| matches!(defect, LogDefect::Gap { .. })),
            "{report:?}"
        );
        assert!(report.outcome.is_err());
    }

    #[test]
    fn a_missing_or_empty_directory_fails() {
        let missing = fixture("no-such-fixture").outcome;
        assert!(
            matches!(missing, Err(Failure::NoDirectory { .. })),
            "{missing:?}"
        );
        let empty = tempfile::tempdir().unwrap();
        let outcome = |property| verify_with(empty.path(), property).outcome;
        assert!(matches!(
            outcome("-Dzookeeper.db.autocreate=true"),
            Err(Failure::Empty(_))
        ));
        assert!(matches!(
            outcome("-Dzookeeper.db.autocreate=false"),
            Err(Failure::Uninitialised { .. })
        ));
    }
}
