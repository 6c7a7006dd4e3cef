//! Decides whether a position is an ancestor of a data directory's state.
//!
//! A zxid alone does not identify a transaction once a history has been cut or copied:
//!
//! - A restore, a recovery or the loss of writes abandons a range of zxids. The server's
//!   [epoch history](zooid_proto::timeline::Timeline) records those ranges, and members pass it on to each other.
//! - A wiped or cloned ensemble reuses zxids. A [`TxnFingerprint`] distinguishes its transactions.

use std::fmt;
use std::io::ErrorKind;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use zooid_model::id::{HexId, parse_hex, parse_id};
use zooid_proto::zxid::{epoch, make};
use zooid_store::layout::{SNAPSHOT, zxid_of};
use zooid_store::tail::has_gap;
use zooid_store::{AtomicFile, DataDirs, OsFileSystem, record};

use crate::earlier_formats::restores::unrecorded_fork;
use crate::error::{BackupError, IoAction};
use crate::local_log;
use crate::names::EpochHistory;
use crate::restore_marker::restored_files;

pub use crate::local_log::TxnFingerprint;
pub use crate::restore_marker::is_renewal;

/// Name of the file in `dataDir` that can record forks outside the epoch history. Apache ZooKeeper ignores it.
pub const LINEAGE: &str = "zooid-lineage";

/// The version of the [`LINEAGE`] file.
const FORMAT_VERSION: u32 = 1;

/// A point in a history. Its text form is `0xZXID` or `0xZXID-TIME-CHECKSUM`, all in hexadecimal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistoryPosition {
    /// The last transaction.
    pub zxid: i64,
    /// That transaction's fingerprint. Without it, a wipe or a clone cannot be detected.
    pub fingerprint: Option<TxnFingerprint>,
}

impl From<i64> for HistoryPosition {
    fn from(zxid: i64) -> HistoryPosition {
        let fingerprint = None;
        HistoryPosition { zxid, fingerprint }
    }
}

impl fmt::Display for HistoryPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.zxid)?;
        match self.fingerprint {
            Some(TxnFingerprint { time_ms, checksum }) => write!(f, "-{time_ms:x}-{checksum:08x}"),
            None => Ok(()),
        }
    }
}

impl FromStr for HistoryPosition {
    type Err = String;

    fn from_str(text: &str) -> Result<HistoryPosition, String> {
        let parse = || match text.split('-').collect::<Vec<_>>()[..] {
            [zxid] => parse_id(zxid).map(HistoryPosition::from),
            [zxid, time, checksum] => Some(HistoryPosition {
                zxid: parse_id(zxid)?,
                fingerprint: Some(TxnFingerprint {
                    time_ms: parse_hex(time)?,
                    checksum: parse_hex(checksum)?.try_into().ok()?,
                }),
            }),
            _ => None,
        };
        parse().ok_or_else(|| format!("{text:?} is not a position: expected a zxid such as 0x1a"))
    }
}

/// How a position relates to the local history. Only `Ancestor` is safe to resume from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ancestry {
    /// The local history contains the position.
    Ancestor,
    /// The position was abandoned at a fork, or belongs to another ensemble.
    Diverged,
    /// The position is past the local history. This member lags, or the histories differ.
    Ahead,
    /// This member has no evidence either way. Another member may have.
    Unknown,
}

/// The start of a timeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimelineFork {
    /// The last transaction retained from the parent timeline.
    pub last_zxid: i64,
    /// The first epoch of the new timeline.
    pub epoch: i64,
}

impl TimelineFork {
    /// The first zxid of the new timeline.
    fn resumes_at(&self) -> i64 {
        make(self.epoch, 0)
    }
}

#[derive(Serialize, Deserialize)]
struct LineageFile {
    format: u32,
    forks: Vec<ForkRecord>,
}

#[derive(Serialize, Deserialize)]
struct ForkRecord {
    last_zxid: HexId,
    epoch: i64,
}

/// The history of one data directory.
#[derive(Debug, Clone)]
pub struct Lineage {
    dirs: DataDirs,
    history: EpochHistory,
    /// The forks of `history`, oldest first.
    forks: Vec<TimelineFork>,
}

impl Lineage {
    /// Reads the history of a data directory. An unreadable [`LINEAGE`] file is an error.
    pub fn read(dirs: &DataDirs) -> Result<Lineage, BackupError> {
        // A directory that only Apache ZooKeeper has used has no record, and so an empty epoch history.
        let recorded = record::read_provenance(&OsFileSystem, dirs)?;
        Lineage::new(dirs, recorded.unwrap_or_default().timeline)
    }

    /// Combines the epoch history of a server with the forks in its directory's lineage file.
    pub fn new(
        dirs: &DataDirs,
        mut history: zooid_proto::timeline::Timeline,
    ) -> Result<Lineage, BackupError> {
        for fork in stored_forks(dirs)? {
            // Members that were restored separately each recorded their own fork, but the ensemble continued only that of its
            // first leader. So skip a fork whose abandoned range overlaps that of one in the epoch history.
            let overlaps = |(last_zxid, epoch)| {
                last_zxid < fork.resumes_at() && fork.last_zxid < make(epoch, 0)
            };
            if !history.forks().any(overlaps) {
                history.record_fork(fork.last_zxid, fork.epoch);
            }
        }
        let forks = history
            .forks()
            .map(|(last_zxid, epoch)| TimelineFork { last_zxid, epoch });
        Ok(Lineage {
            dirs: dirs.clone(),
            forks: forks.collect(),
            history,
        })
    }

    /// Returns the epoch history, with all forks.
    pub fn into_timeline(self) -> zooid_proto::timeline::Timeline {
        self.history
    }

    /// Durably adds a fork to the [`LINEAGE`] file. Call this before writing any state of the new epoch.
    pub fn record_fork(dirs: &DataDirs, fork: TimelineFork) -> Result<(), BackupError> {
        let mut forks = Lineage::read(dirs)?.forks;
        // An earlier fork that resumes after the new one's `last_zxid` lies in the abandoned range, and is dropped.
        forks.retain(|earlier| earlier.resumes_at() <= fork.last_zxid);
        forks.push(fork);
        let records = forks.iter().map(|fork| ForkRecord {
            last_zxid: HexId(fork.last_zxid),
            epoch: fork.epoch,
        });
        let file = LineageFile {
            format: FORMAT_VERSION,
            forks: records.collect(),
        };
        let text = serde_json::to_string(&file).expect("a lineage file serializes to JSON") + "\n";
        let path = dirs.data_dir().join(LINEAGE);
        AtomicFile::replace(&path, text.as_bytes(), 0o644)
            .map_err(|error| BackupError::io(IoAction::Write, &path.display().to_string(), error))
    }

    /// Returns the forks, oldest first.
    pub fn forks(&self) -> &[TimelineFork] {
        &self.forks
    }

    /// Returns the newest fork, if it is a restore and no server has changed the data since. `last_zxid` is where the data ends now,
    /// not the fork's field of that name.
    pub fn unused_restore(&self, last_zxid: i64) -> Option<TimelineFork> {
        // Data that has moved on to another epoch has been used.
        let fork = self
            .forks
            .last()
            .filter(|fork| fork.epoch == epoch(last_zxid))?;
        // The state is unchanged if it still ends at a snapshot that the restore wrote, and all of those still exist.
        let mut snapshots = restored_files(self.dirs.data_dir());
        snapshots.retain(|name| zxid_of(name, SNAPSHOT).is_some());
        let is_at_restored_state = snapshots
            .iter()
            .any(|name| zxid_of(name, SNAPSHOT) == Some(last_zxid));
        // A leader's snapshot can have the same zxid, but it replaces the older snapshots too.
        let is_in_place = snapshots
            .iter()
            .all(|name| self.dirs.snap_dir().join(name).exists());
        (is_at_restored_state && is_in_place).then_some(*fork)
    }

    /// Returns whether a zxid lies in a range that a fork or a later leader abandoned.
    pub fn is_abandoned(&self, zxid: i64) -> bool {
        self.history.has_abandoned(zxid) || self.history.is_superseded(zxid)
    }

    /// Returns whether the data, which has reached `head`, was restored or recovered after `zxid`. A renewal reveals a fork
    /// that was not recorded.
    pub fn has_forked_since(&self, zxid: i64, head: i64) -> bool {
        self.forks.iter().any(|fork| zxid < fork.resumes_at()) || is_renewal(zxid, head)
    }

    /// Returns whether transactions are known to lie between `previous` and `zxid`, which starts an epoch in the local log.
    pub(crate) fn has_gap(&self, previous: i64, zxid: i64) -> Result<bool, BackupError> {
        Ok(has_gap(&OsFileSystem, &self.dirs, previous, zxid)?)
    }

    /// Classifies a zxid of this ensemble without I/O. `head` is the last committed zxid.
    pub fn check_zxid(&self, zxid: i64, head: i64) -> Ancestry {
        if self.is_abandoned(zxid) {
            return Ancestry::Diverged;
        }
        if zxid > head {
            return Ancestry::Ahead;
        }
        // Every renewal between the position and the head must be a recorded fork. An unrecorded one may have abandoned the
        // position. So walk the forks in between, and check each stretch of history from one to the next.
        let mut reached = zxid;
        for fork in &self.forks {
            if zxid < fork.resumes_at() && fork.resumes_at() <= head {
                if is_renewal(reached, fork.last_zxid) {
                    return Ancestry::Unknown;
                }
                reached = fork.resumes_at();
            }
        }
        // The last stretch ends at the head. Zxid 0 is the empty tree, from which every history starts, so a renewal here does not
        // put it in doubt. The loop makes no such exception: it answers `Unknown` for 0 too, which is stricter than necessary but safe.
        let is_empty_tree = zxid == 0;
        match !is_empty_tree && is_renewal(reached, head) {
            true => Ancestry::Unknown,
            false => Ancestry::Ancestor,
        }
    }

    /// Classifies a position, comparing its fingerprint with the local log if it has one. That
    /// reads one log file.
    pub fn check(&self, position: &HistoryPosition, head: i64) -> Result<Ancestry, BackupError> {
        let ancestry = self.check_zxid(position.zxid, head);
        // A fingerprint can only refute an ancestor: another ensemble may have used the same zxid.
        let (Ancestry::Ancestor, Some(expected)) = (ancestry, position.fingerprint) else {
            return Ok(ancestry);
        };
        Ok(
            match local_log::is_logged(&self.dirs, position.zxid, expected)? {
                Some(true) => Ancestry::Ancestor,
                Some(false) => Ancestry::Diverged,
                // The local log no longer has the transaction, or cannot be read there.
                None => Ancestry::Unknown,
            },
        )
    }
}

/// Returns the completed forks that are known outside the epoch history: from the [`LINEAGE`] file and the restore marker.
fn stored_forks(dirs: &DataDirs) -> Result<Vec<TimelineFork>, BackupError> {
    let mut forks = recorded_forks(dirs)?;
    let epochs = Vec::from_iter(forks.iter().map(|fork| fork.epoch));
    let unrecorded = unrecorded_fork(dirs, &epochs)?;
    forks.extend(unrecorded.map(|(last_zxid, epoch)| TimelineFork { last_zxid, epoch }));
    if !forks.is_empty() {
        // A fork is recorded before its snapshot is written, and counts only from then on.
        let files = [dirs.snapshots(&OsFileSystem)?, dirs.logs(&OsFileSystem)?].concat();
        forks.retain(|fork| files.iter().any(|file| file.zxid >= fork.resumes_at()));
    }
    Ok(forks)
}

/// Reads the forks in the [`LINEAGE`] file. Without that file, there are none.
fn recorded_forks(dirs: &DataDirs) -> Result<Vec<TimelineFork>, BackupError> {
    let path = dirs.data_dir().join(LINEAGE);
    let name = path.display().to_string();
    let bytes = match std::fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        read => read.map_err(|error| BackupError::io(IoAction::Read, &name, error))?,
    };
    // Ignoring a damaged file would make abandoned zxids look like ancestors, so the operator must decide.
    let invalid = |why: String| {
        let advice =
            "delete it; readers with a cursor from before the last restore then start over";
        BackupError::damaged(&name, format!("{why}: {advice}"))
    };
    let file: LineageFile =
        serde_json::from_slice(&bytes).map_err(|error| invalid(error.to_string()))?;
    if file.format != FORMAT_VERSION {
        return Err(invalid(format!("unsupported format {}", file.format)));
    }
    let forks = file.forks.into_iter().map(|record| TimelineFork {
        last_zxid: record.last_zxid.0,
        epoch: record.epoch,
    });
    Ok(forks.collect())
}
