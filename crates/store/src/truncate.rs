//! Removes transactions that the leader never committed.

use crate::error::{IoContext, StoreError};
use crate::files::{FileSystem, read_small};
use crate::layout::{DataDirs, ZxidFile};
use crate::log::HEADER_LEN;
use crate::scan::LogScan;
use crate::snapshot::{DiscardingSink, SnapshotMeta, passes_precheck, read_file};
use std::path::{Path, PathBuf};

/// The result of a truncation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TruncationResult {
    /// The zxid of the snapshot that recovery will start from.
    pub base: i64,
    /// Snapshots that were removed because they included effects of truncated transactions.
    pub snapshots: Vec<PathBuf>,
    /// Later logs that were removed.
    pub logs: Vec<PathBuf>,
    /// The log that was shortened, and its new length.
    pub cut: Option<(PathBuf, u64)>,
}

/// A planned truncation.
#[derive(Debug)]
pub struct TruncationPlan {
    base: i64,
    newer: Vec<ZxidFile>,
    logs: Vec<ZxidFile>,
    cut: Option<(PathBuf, u64)>,
}

/// Truncates the directory so that `zxid` is its last transaction. The caller must then run
/// recovery.
///
/// Fails without modifying anything unless `zxid` is in the log (or is the zxid of a snapshot) and
/// a valid snapshot without effects of later transactions remains. (Java keeps newer snapshots, so
/// truncated transactions reappear on the next start, and it keeps the next higher entry if `zxid`
/// is missing.) After a crash during truncation, the directory recovers to `zxid` or later.
pub fn truncate(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    zxid: i64,
    max_payload: usize,
) -> Result<TruncationResult, StoreError> {
    TruncationPlan::plan(files, dirs, zxid, max_payload)?.execute(files, dirs)
}

impl TruncationPlan {
    /// Determines what must be removed, without modifying anything.
    pub fn plan(
        files: &dyn FileSystem,
        dirs: &DataDirs,
        zxid: i64,
        max_payload: usize,
    ) -> Result<TruncationPlan, StoreError> {
        let refused = |what: String| StoreError::Truncate { zxid, what };
        let snapshots = dirs.snapshots(files)?;
        let (base, newer) = choose_base(files, snapshots, zxid)?;
        let base = base.ok_or_else(|| {
            refused(format!(
                "no good snapshot in {} ends at or before it; fetch a snapshot from the leader \
                 instead",
                dirs.snap_dir().display()
            ))
        })?;
        let logs = dirs.logs(files)?;
        let cut = match find_truncation_point(files, &logs, base, zxid, max_payload)? {
            TruncationPoint::Missing => {
                let dir = dirs.log_dir();
                let dir = dir.display();
                return Err(refused(format!(
                    "it is not in the logs of {dir} after snapshot {base:#x}; fetch a snapshot \
                     from the leader instead"
                )));
            }
            TruncationPoint::Last => None,
            TruncationPoint::Before { file, offset } => Some((file, offset)),
        };
        Ok(TruncationPlan {
            base,
            newer,
            logs,
            cut,
        })
    }

    /// Plans to remove `snapshots`, and the log from the file and offset in `cut` onwards.
    pub fn at_offset(
        files: &dyn FileSystem,
        dirs: &DataDirs,
        snapshots: Vec<ZxidFile>,
        cut: Option<(PathBuf, u64)>,
    ) -> Result<TruncationPlan, StoreError> {
        let base = dirs
            .snapshots(files)?
            .into_iter()
            .find(|file| !snapshots.contains(file));
        Ok(TruncationPlan {
            base: base.map_or(0, |file| file.zxid),
            newer: snapshots,
            logs: dirs.logs(files)?,
            cut,
        })
    }

    /// Returns whether the truncation removes a snapshot, and therefore committed transactions.
    pub fn removes_committed(&self) -> bool {
        !self.newer.is_empty()
    }

    /// Returns the log that will be shortened.
    pub fn truncated_file(&self) -> Option<&Path> {
        self.cut.as_ref().map(|(file, _)| file.as_path())
    }

    /// Performs the truncation.
    pub fn execute(
        self,
        files: &dyn FileSystem,
        dirs: &DataDirs,
    ) -> Result<TruncationResult, StoreError> {
        // The order makes this crash-safe. Remove snapshots first: while the log is intact, an
        // older snapshot still recovers the previous state. Then remove logs newest first, syncing
        // after each, so that no gap can appear.
        let mut done = TruncationResult {
            base: self.base,
            snapshots: Vec::new(),
            logs: Vec::new(),
            cut: None,
        };
        for snapshot in self.newer {
            files.remove(&snapshot.path).on("remove", &snapshot.path)?;
            done.snapshots.push(snapshot.path);
        }
        // The removals must be durable before the log shrinks. A snapshot that reappeared after a
        // crash would restore the truncated transactions.
        let snap_dir = dirs.snap_dir();
        files.sync_dir(&snap_dir).on("sync directory", &snap_dir)?;
        let log_dir = dirs.log_dir();
        let Some((file, offset)) = self.cut else {
            return Ok(done);
        };
        // A log that would keep only its header is removed: its name is a truncated zxid.
        let keeps_entries = offset > HEADER_LEN;
        for log in self.logs.into_iter().rev() {
            let is_cut = log.path == file;
            if !is_cut || !keeps_entries {
                files.remove(&log.path).on("remove", &log.path)?;
                files.sync_dir(&log_dir).on("sync directory", &log_dir)?;
                done.logs.push(log.path);
            }
            if is_cut {
                break;
            }
        }
        // Shorten this file last. Doing so while later logs exist would leave a gap.
        if keeps_entries {
            let mut log = files.open_write(&file).on("open", &file)?;
            log.set_len(offset).on("cut", &file)?;
            log.sync_data().on("sync", &file)?;
            done.cut = Some((file, offset));
        }
        Ok(done)
    }
}

/// Marker file in the snapshot directory while all snapshots and logs are being removed. It lists
/// those files.
const REMOVAL_MARKER: &str = "zooid-emptying";

/// Removes all snapshots and logs, but not the epoch files.
///
/// A crash partway through would leave an older state, as if later transactions had never been
/// acknowledged. [`finish_emptying`] prevents this by completing the removal.
pub fn remove_all(files: &dyn FileSystem, dirs: &DataDirs) -> Result<(), StoreError> {
    let dir = dirs.snap_dir();
    let marker = dir.join(REMOVAL_MARKER);
    let mut file = files.create(&marker).on("create", &marker)?;
    file.write_at(&contents(files, dirs)?.concat().into_bytes(), 0)
        .on("write to", &marker)?;
    // The marker must be durable before the first file is removed.
    file.sync_data().on("sync", &marker)?;
    files.sync_dir(&dir).on("sync directory", &dir)?;
    remove_marked(files, dirs, &marker)
}

fn remove_marked(files: &dyn FileSystem, dirs: &DataDirs, marker: &Path) -> Result<(), StoreError> {
    let (logs, snapshots) = (dirs.logs(files)?, dirs.snapshots(files)?);
    for old in logs.iter().chain(&snapshots) {
        files.remove(&old.path).on("remove", &old.path)?;
    }
    for dir in [dirs.log_dir(), dirs.snap_dir()] {
        files.sync_dir(&dir).on("sync directory", &dir)?;
    }
    // The marker is removed only after all other removals are durable.
    files.remove(marker).on("remove", marker)
}

/// Completes a [`remove_all`] that a crash interrupted. A server calls this before reading its
/// data.
///
/// If another server, such as Java's, has written to the directory since, all data is left in
/// place.
pub fn finish_emptying(files: &dyn FileSystem, dirs: &DataDirs) -> Result<(), StoreError> {
    let marker = dirs.snap_dir().join(REMOVAL_MARKER);
    let Some(meta) = files.stat(&marker).on("look at", &marker)? else {
        return Ok(());
    };
    let limit = usize::try_from(meta.len).unwrap_or(usize::MAX);
    let listed = read_small(files, &marker, limit).on("read", &marker)?;
    let listed = String::from_utf8_lossy(&listed);
    // A crash while writing the marker leaves an incomplete list, but nothing has been removed yet.
    // A file that is unlisted or has a different length therefore cancels the removal.
    let known = |file: &String| listed.split_inclusive('\n').any(|line| line == file);
    match contents(files, dirs)?.iter().all(known) {
        true => remove_marked(files, dirs, &marker),
        false => files.remove(&marker).on("remove", &marker),
    }
}

/// Returns one line per log and snapshot, with its name and length.
fn contents(files: &dyn FileSystem, dirs: &DataDirs) -> Result<Vec<String>, StoreError> {
    let (logs, snapshots) = (dirs.logs(files)?, dirs.snapshots(files)?);
    let line = |file: &ZxidFile| {
        let name = file.path.file_name().unwrap_or_default().display();
        format!("{name} {}\n", file.len)
    };
    Ok(logs.iter().chain(&snapshots).map(line).collect())
}

enum TruncationPoint {
    /// The start of the data to remove: the first later entry, or corruption.
    Before { file: PathBuf, offset: u64 },
    /// The zxid is already the last one.
    Last,
    /// The zxid is not in the log.
    Missing,
}

/// Returns the zxid of the newest valid snapshot without effects after `zxid`, and all snapshots
/// that have such effects.
fn choose_base(
    files: &dyn FileSystem,
    snapshots: Vec<ZxidFile>,
    zxid: i64,
) -> Result<(Option<i64>, Vec<ZxidFile>), StoreError> {
    let mut newer = Vec::new();
    for snapshot in snapshots {
        if snapshot.zxid > zxid {
            newer.push(snapshot);
            continue;
        }
        match check(files, &snapshot)? {
            // A fuzzy snapshot may include effects of transactions after the zxid in its name.
            Some(meta) if meta.end_of_window(snapshot.zxid) > zxid => newer.push(snapshot),
            Some(_) => return Ok((Some(snapshot.zxid), newer)),
            None => {}
        }
    }
    Ok((None, newer))
}

fn check(files: &dyn FileSystem, snapshot: &ZxidFile) -> Result<Option<SnapshotMeta>, StoreError> {
    if !passes_precheck(files, snapshot)? {
        return Ok(None);
    }
    match read_file(files, &snapshot.path, &mut DiscardingSink) {
        Ok(meta) => Ok(Some(meta)),
        Err(StoreError::CorruptSnapshot { .. }) => Ok(None),
        // An I/O error does not prove that the snapshot is invalid. Skipping it could leave effects
        // of truncated transactions on disk.
        Err(error) => Err(error),
    }
}

/// Finds the truncation point. Scanning from the base snapshot also verifies every entry that
/// remains.
fn find_truncation_point(
    files: &dyn FileSystem,
    logs: &[ZxidFile],
    base: i64,
    zxid: i64,
    max_payload: usize,
) -> Result<TruncationPoint, StoreError> {
    let mut scan = LogScan::new(files, logs.to_vec(), base + 1, Some(base), max_payload);
    let mut last = base;
    loop {
        match scan.advance() {
            Ok(true) => {}
            Ok(false) => break,
            // Corruption after the truncation point is removed with the rest.
            Err(StoreError::CorruptLog(damage)) if last == zxid => {
                return Ok(TruncationPoint::Before {
                    file: damage.file,
                    offset: damage.offset,
                });
            }
            Err(error) => return Err(error),
        }
        let (Some(entry), Some(file)) = (scan.entry(), scan.file()) else {
            break;
        };
        if entry.zxid > zxid {
            // The log skips the requested zxid, so the histories diverge before it.
            if last != zxid {
                return Ok(TruncationPoint::Missing);
            }
            let (file, offset) = (file.to_path_buf(), entry.offset);
            return Ok(TruncationPoint::Before { file, offset });
        }
        last = last.max(entry.zxid);
    }
    Ok(if last == zxid {
        TruncationPoint::Last
    } else {
        TruncationPoint::Missing
    })
}
