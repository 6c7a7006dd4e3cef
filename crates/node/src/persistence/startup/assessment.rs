//! Compares a server's files with its record, and plans the removal of what is damaged.
//!
//! A server that ignores the record, such as Java, can have used the directory, so the record may be stale.
//! It counts only as far as no legitimate operation of such a server explains a difference.

use super::options::{Damage, ProgressFn, Redundancy, StartupError, StartupOptions};
use super::prefix::{Prefix, PrefixSearch};
use crate::persistence::continuity::Continuity;
use crate::persistence::disk::resolve_epochs;
use crate::persistence::expected_files::committed_up_to;
use crate::persistence::recover::RecoveredTree;
use std::path::PathBuf;
use zooid_config::Settings;
use zooid_proto::provenance::{Position, Provenance, RecoveryCause};
use zooid_proto::zxid;
use zooid_store::compact::PendingCompaction;
use zooid_store::epochs::{self, Epochs};
use zooid_store::error::IoContext;
use zooid_store::layout::ZxidFile;
use zooid_store::record::{self, Record, StoredRecords};
use zooid_store::recover::{RecoveryBase, RecoveryResult};
use zooid_store::truncate::TruncationPlan;
use zooid_store::{DataDirs, FileSystem, StoreError, kept};
use zooid_zab::mutations::RepairSafeguard;

/// The readable state of a server's directories, and their damage.
pub struct Assessment {
    /// Why the data may be incomplete.
    pub damage: Option<Damage>,
    /// How the longest readable prefix was read.
    pub recovered: RecoveryResult,
    /// The state at the end of that prefix.
    pub tree: RecoveredTree,
    /// The history of the data.
    pub provenance: Provenance,
    pub(super) record: Record,
    pub(super) epochs: Epochs,
    /// For a copy that ends early, the zxid up to which the original had synced.
    pub(super) original_synced: Option<i64>,
    /// Whether an earlier start has found the member damaged.
    pub(super) was_recovering: bool,
    removal: Option<Removal>,
}

/// The files that stand in the way of the readable prefix.
struct Removal {
    reason: String,
    snapshots: Vec<ZxidFile>,
    logs: Vec<ZxidFile>,
    /// The file and offset from which the remaining log is removed.
    cut: Option<(PathBuf, u64)>,
}

/// Reads the data in `dirs`, without changing anything.
pub fn assess(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    settings: &Settings,
    options: &StartupOptions,
    progress: &mut ProgressFn<'_>,
) -> Result<Assessment, StartupError> {
    if let Some(pending) = PendingCompaction::find(files, dirs)? {
        let what = format!(
            "has an unfinished compaction, whose snapshot is in {}: run `zooid purge --compact DIR` again with \
             the same DIR and other arguments",
            pending.staging_dirs("DIR".as_ref()).data_dir().display()
        );
        let path = dirs.data_dir().to_owned();
        return Err(StoreError::Directory { path, what }.into());
    }
    // The record is read first, so that it is also a lower bound beside a running server.
    let stored = match options.keeps_record {
        true => record::read(files, dirs)?,
        false => StoredRecords::default(),
    };
    let has_record = stored.newest.is_some() || stored.is_unreadable;
    let mut record = stored.newest.unwrap_or_default();
    let (snapshots, mut logs) = (dirs.snapshots(files)?, dirs.logs(files)?);
    let on_disk = EpochFiles::read(files, dirs);
    // Java keeps no record. A snapshot that was restored by itself has no epoch file.
    let lacks_log = options.keeps_record
        && options.expects_log
        && !has_record
        && on_disk.current > Some(0)
        && logs.is_empty();
    if record.provenance.recovery == Some(RecoveryCause::MissingLog) && !logs.is_empty() {
        // A volume without a record has been mounted since, and is as Java left it. Other logs may be from an
        // interrupted synchronisation.
        let path = dirs.log_dir().join(record::FILE_NAME);
        let was_written = files.stat(&path).on("look at", &path)?.is_some();
        record.provenance.recovery = was_written.then_some(RecoveryCause::Damaged);
    }
    let mut damage = None;
    if stored.is_unreadable {
        damage = Some(Damage::UnreadableRecord(
            dirs.snap_dir().join(record::FILE_NAME),
        ));
    } else if stored.is_mismatched
        && !logs.is_empty()
        && RepairSafeguard::DirectoriesPaired.applies()
    {
        damage = Some(Damage::MismatchedLogs(dirs.data_log_dir().to_owned()));
        // Either volume may be the wrong one.
        record.stopped_at = None;
        logs.clear();
    }
    if RepairSafeguard::StaleRecordDiscounted.applies() {
        discount_stale(&mut record, on_disk, &snapshots, &logs, options.redundancy);
    }
    // A copy of a running server's files is not atomic: its log may end before the record's claim, and at any
    // unwritten region. A member with peers treats that as damage, so that it outvotes no intact one.
    let copied = stored
        .is_live_copy
        .then(|| copied_at_least(&logs, &snapshots));
    let (mut options, original_synced) = (options.clone(), copied.map(|_| record.synced));
    if let Some(copied) = copied.filter(|_| options.redundancy != Redundancy::Replicated) {
        record.synced = record.synced.min(copied);
        options.recover.max_unsynced = u64::MAX;
    }
    let options = &options;
    let mut search = PrefixSearch {
        files,
        dirs,
        settings,
        options,
        continuity: Continuity::new(&record),
        snapshots,
        logs,
        damage,
        lacks_snapshot: false,
    };
    let prefix = search.run(progress)?;
    let last_zxid = prefix.recovered.last_zxid.max(0);
    if last_zxid < record.synced && RepairSafeguard::SyncedPositionChecked.applies() {
        search.damage.get_or_insert(Damage::Incomplete {
            last_zxid,
            synced: original_synced.unwrap_or(record.synced),
            log_dir: dirs.log_dir(),
        });
    }
    let removal = Removal::plan(&search, &prefix)?;
    let (epochs, epoch_damage) =
        check_epochs(files, dirs, options, &record, on_disk, &prefix.recovered)?;
    let mut provenance = record.provenance.clone();
    // An empty tree without a log is rather a backup that excludes the logs.
    if let Some(copied) = copied.filter(|_| {
        last_zxid > 0 || options.redundancy != Redundancy::Replicated || !search.logs.is_empty()
    }) {
        // The record can be newer than the log. If all voters are such copies, none has its later commits.
        for commit in provenance
            .witnessed
            .values_mut()
            .chain([&mut provenance.committed])
        {
            commit.zxid = commit.zxid.min(copied.max(last_zxid));
        }
    }
    if prefix.timeline.conflicts_with(&provenance.timeline) {
        // Another program has replaced the history that the record describes.
        provenance = Provenance::default();
        provenance.recovery = record.provenance.recovery;
    }
    provenance.timeline = prefix.timeline;
    let mut damage = search.damage.or(epoch_damage);
    if lacks_log {
        damage.get_or_insert(Damage::MissingLog(dirs.log_dir()));
        provenance.recovery = Some(RecoveryCause::MissingLog);
    }
    // Java records no commits, so the logs beyond the damage must show what is missing. Otherwise a
    // fault on all members would let them serve the prefix.
    if let Some(reached) = dirs.logs(files)?.last().map(|log| log.zxid - 1)
        && matches!(damage, Some(Damage::File(_)))
        && reached > last_zxid.max(provenance.committed.zxid)
        && (record.epochs).is_none_or(|known| known.accepted < zxid::epoch(reached))
    {
        provenance.committed = Position::new(zxid::epoch(reached), reached);
    }
    if !has_record && on_disk == EpochFiles::default() && last_zxid > 0 && damage.is_none() {
        provenance.serve_alone(last_zxid);
    }
    if options.redundancy != Redundancy::Replicated
        && provenance
            .recovery
            .is_some_and(|cause| cause != RecoveryCause::Empty)
    {
        damage.get_or_insert(Damage::Unrepaired);
    }
    Ok(Assessment {
        damage,
        recovered: prefix.recovered,
        tree: prefix.tree,
        was_recovering: provenance.recovery.is_some(),
        provenance,
        record,
        epochs,
        original_synced: original_synced.filter(|synced| *synced > last_zxid),
        removal,
    })
}

impl Assessment {
    /// Fails if the data is damaged and a server with these options cannot repair it.
    pub fn admit(mut self, options: &StartupOptions) -> Result<Assessment, StartupError> {
        match self.damage.take_if(|_| options.refuses_damage()) {
            None => Ok(self),
            Some(damage) => Err(StartupError::Damaged {
                damage: Box::new(damage),
                last_zxid: self.recovered.last_zxid.max(0),
            }),
        }
    }

    /// Preserves all files, then cuts them to the readable prefix. Returns the copy, or `None` if
    /// nothing had to be removed. After a crash, the same prefix is found again.
    pub fn remove_damage(
        &self,
        files: &dyn FileSystem,
        dirs: &DataDirs,
    ) -> Result<Option<DataDirs>, StoreError> {
        self.remove_damage_after(files, dirs, |_| Ok(()))
    }

    /// Like [`Assessment::remove_damage`], and passes the copy to `on_preserved` before any file is removed.
    pub(super) fn remove_damage_after(
        &self,
        files: &dyn FileSystem,
        dirs: &DataDirs,
        on_preserved: impl FnOnce(&DataDirs) -> Result<(), StoreError>,
    ) -> Result<Option<DataDirs>, StoreError> {
        let Some(Removal {
            reason,
            snapshots,
            logs,
            cut,
        }) = &self.removal
        else {
            return Ok(None);
        };
        let shortened = cut
            .as_ref()
            .filter(|(_, offset)| *offset > 0)
            .map(|(path, _)| &**path);
        // Otherwise every failed start would make another copy, and evict the complete one.
        if let Some(path) = shortened {
            files.may_write(path).on("write to", path)?;
        }
        let note = |_: &DataDirs| {
            format!(
                "This directory holds a ZooKeeper server's files as they were found damaged:\n{reason}\n\
                 `zooid verify` and `zooid txnlog` read them. Remove it when it is no longer needed.\n"
            )
        };
        let copy = kept::preserve(files, dirs, note, shortened)?;
        tracing::warn!(dir = %copy.data_dir().display(), "preserved the damaged files");
        on_preserved(&copy)?;
        for log in logs.iter().rev() {
            files.remove(&log.path).on("remove", &log.path)?;
        }
        files
            .sync_dir(&dirs.log_dir())
            .on("sync directory", &dirs.log_dir())?;
        TruncationPlan::at_offset(files, dirs, snapshots.clone(), cut.clone())?
            .execute(files, dirs)?;
        Ok(Some(copy))
    }
}

impl Removal {
    fn plan(search: &PrefixSearch<'_>, prefix: &Prefix) -> Result<Option<Removal>, StoreError> {
        let (Some(damage), recovered) = (&search.damage, &prefix.recovered) else {
            return Ok(None);
        };
        let base = match &recovered.base {
            RecoveryBase::Snapshot { file, .. } => Some(file),
            _ => None,
        };
        let snapshots = search.dirs.snapshots(search.files)?.into_iter();
        let snapshots: Vec<_> = snapshots.take_while(|file| Some(file) != base).collect();
        let mut logs = search.dirs.logs(search.files)?;
        logs.retain(|log| !search.logs.contains(log));
        let cut = match recovered.extents().last() {
            _ if !prefix.ends_at_damage && recovered.torn_tail.is_none() => None,
            Some(last) => Some((last.path.clone(), last.len)),
            // No log that was read has a usable entry after the snapshot.
            None => {
                let first_read = search
                    .logs
                    .iter()
                    .rfind(|log| log.zxid <= recovered.last_zxid);
                first_read
                    .or(search.logs.first())
                    .map(|log| (log.path.clone(), 0))
            }
        };
        let is_needed = cut.is_some() || !snapshots.is_empty() || !logs.is_empty();
        Ok(is_needed.then(|| Removal {
            reason: damage.to_string(),
            snapshots,
            logs,
            cut,
        }))
    }
}

/// The zxid that a complete copy of these files reaches. Copy tools list a directory before they read it, so a listed
/// snapshot is complete, and so is the predecessor of a listed log.
fn copied_at_least(logs: &[ZxidFile], snapshots: &[ZxidFile]) -> i64 {
    let ends = (logs.iter().map(|log| log.zxid - 1)).chain(snapshots.iter().map(|file| file.zxid));
    ends.filter(|&end| zxid::counter(end) > 0)
        .max()
        .unwrap_or(0)
}

/// The values of the epoch files that are readable.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct EpochFiles {
    current: Option<i64>,
    accepted: Option<i64>,
}

impl EpochFiles {
    fn read(files: &dyn FileSystem, dirs: &DataDirs) -> EpochFiles {
        let read = |name| epochs::read(files, &dirs.snap_dir(), name).ok().flatten();
        EpochFiles {
            current: read(epochs::CURRENT),
            accepted: read(epochs::ACCEPTED),
        }
    }
}

/// Withdraws the claims of `record` that another program may have invalidated since.
fn discount_stale(
    record: &mut Record,
    on_disk: EpochFiles,
    snapshots: &[ZxidFile],
    logs: &[ZxidFile],
    redundancy: Redundancy,
) {
    // A later leader may have truncated the uncommitted tail.
    if let Some(Epochs { current, accepted }) = record.epochs
        && (on_disk.accepted > Some(accepted) || on_disk.current > Some(current))
    {
        record.synced = committed_up_to(&record.provenance, record.synced);
        record.stopped_at = None;
    }
    record
        .stopped_at
        .take_if(|at| logs.iter().chain(snapshots).any(|file| file.zxid > at.zxid));
    // A restore has replaced every snapshot by an unknown one of an earlier state. A
    // member must still synchronise, because it has acknowledged more.
    let is_restored =
        |file: &ZxidFile| !record.snapshots.contains(&file.zxid) && file.zxid < record.synced;
    let is_replaced =
        !record.snapshots.is_empty() && !snapshots.is_empty() && snapshots.iter().all(is_restored);
    if is_replaced && redundancy == Redundancy::Standalone {
        (record.synced, record.epochs) = (0, None);
        record.provenance = Provenance::default();
    }
}

/// Returns the epochs to start with. If the files are damaged, these are the highest known values.
fn check_epochs(
    files: &dyn FileSystem,
    dirs: &DataDirs,
    options: &StartupOptions,
    record: &Record,
    on_disk: EpochFiles,
    recovered: &RecoveryResult,
) -> Result<(Epochs, Option<Damage>), StoreError> {
    let recorded = record.epochs.unwrap_or(Epochs {
        current: 0,
        accepted: 0,
    });
    if options.redundancy == Redundancy::Standalone {
        let current = (on_disk.current.min(on_disk.accepted)).unwrap_or(recorded.current);
        let accepted = recorded.accepted.max(current);
        return Ok((Epochs { current, accepted }, None));
    }
    let (current, accepted) = (on_disk.current.unwrap_or(0), on_disk.accepted.unwrap_or(0));
    let damage = match resolve_epochs(files, dirs, recovered.last_zxid) {
        Err(error @ StoreError::Epoch { .. }) => Some(Damage::File(error)),
        Err(error) => return Err(error),
        // A sole voter has promised nothing to anyone else.
        Ok(_) if current < recorded.current || accepted < recorded.accepted => options
            .repairs_itself()
            .then(|| Damage::LostEpoch(dirs.snap_dir())),
        Ok(epochs) => {
            let is_lost = recovered.base == RecoveryBase::New && accepted.max(current) > 0;
            let damage =
                (is_lost && options.keeps_record).then(|| Damage::OnlyEpochs(dirs.snap_dir()));
            return Ok((epochs, damage));
        }
    };
    // A flipped bit can raise `currentEpoch` beyond anything that a leader would accept.
    let is_accepted_plausible = record.epochs.is_some() && accepted >= recorded.accepted;
    let current = if is_accepted_plausible {
        current.min(accepted)
    } else {
        current
    };
    let current = current
        .max(recorded.current)
        .max(zxid::epoch(recovered.last_zxid.max(0)));
    let accepted = accepted.max(recorded.accepted).max(current);
    Ok((Epochs { current, accepted }, damage))
}
