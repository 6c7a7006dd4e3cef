//! Backs up a data directory while its server may be writing to it.

use std::path::Path;
use std::time::UNIX_EPOCH;

use anyhow::{Context as _, bail};
use zooid_backup::lineage::{Lineage, TxnFingerprint};
use zooid_backup::{
    Archive, Catalog, CheckpointDetails, EpochHistory, LogSegment, StoredCheckpoint,
    TimelineCheckpoint, TimelineEntry, is_logged, last_logged_before, payload_time, restored_from,
};
use zooid_model::id::HexId;
use zooid_node::with_verified_boundaries;
use zooid_probe::{DEFAULT_TIMEOUT, four_letter_word};
use zooid_proto::zxid::{counter, epoch};
use zooid_store::layout::ZxidFile;
use zooid_store::log::MAX_PAYLOAD;
use zooid_store::log_reader::LogEntry;
use zooid_store::scan::LogScan;
use zooid_store::snapshot::{DiscardingSink, passes_precheck, read_file};
use zooid_store::tail::has_gap;
use zooid_store::{
    CorruptLog, CorruptionKind, DataDirs, FileSystem as _, OsFileSystem, StoreError, epochs, record,
};

use super::destination::Destination;
use super::{CreatedBackup, Server, TOOL_WRITER, now_ms};

/// How often a log must be unreadable at one position before it counts as corrupt.
const MAX_READ_ATTEMPTS: usize = 5;

/// One backup in progress.
struct Upload<'a> {
    archive: &'a Archive,
    dirs: DataDirs,
    /// The server's commit point, if it was queried.
    committed: Option<i64>,
    to: Destination<'a>,
    /// While a gap is filled: the local history, and the timeline's. Only transactions of both were committed.
    histories: Option<(&'a EpochHistory, &'a EpochHistory)>,
    created: CreatedBackup,
}

pub(super) async fn back_up(
    archive: &Archive,
    data_dir: &Path,
    log_dir: Option<&Path>,
    server: Option<Server<'_>>,
) -> anyhow::Result<CreatedBackup> {
    let canonical = data_dir.canonicalize();
    let canonical = canonical.with_context(|| data_dir.display().to_string())?;
    let data_dir = DataDirs::outer(&canonical).unwrap_or(&canonical);
    let dirs = DataDirs::new(data_dir, log_dir.map(Path::to_path_buf));
    if let Some(cause) = record::read_provenance(&OsFileSystem, &dirs)?.and_then(|it| it.recovery) {
        bail!(
            "{} belongs to a member that is recovering ({}): back up another member",
            data_dir.display(),
            cause.name()
        );
    }
    let started_ms = now_ms();
    // List the finished snapshots before asking for the commit point. The server applies only
    // committed transactions, so the answer then covers the fuzzy window of each of them.
    let mut snapshots = Vec::new();
    for snapshot in dirs.snapshots(&OsFileSystem)? {
        if passes_precheck(&OsFileSystem, &snapshot)? {
            snapshots.push(snapshot);
        }
    }
    let committed = match server {
        Some(server) => Some(commit_point(server).await?),
        None => None,
    };
    let catalog = archive.catalog().await?;
    let head = snapshots.first().map_or(0, |newest| newest.zxid);
    let own = local_timeline(&catalog, &dirs, head)?;
    if let Some(filled) = fill_gaps(archive, &catalog, &dirs)
        .await?
        .filter(|_| own.is_none())
    {
        return Ok(filled);
    }
    if own.is_none() {
        refuse_outdated_member(archive, &catalog, &dirs, head).await?;
    }
    let (to, created) = Destination::choose(archive, &catalog, own, started_ms).await?;
    // A snapshot from before the end of a superseded timeline leaves no point between the two.
    if let Some(end) = to.superseded.and_then(TimelineEntry::newest) {
        let first_logged = dirs.logs(&OsFileSystem)?.first().map_or(0, |log| log.zxid);
        let has_log = |zxid| first_logged <= zxid + 1 || counter(first_logged) == 1;
        snapshots.sort_by_key(|it| it.zxid > end.zxid || !has_log(it.zxid));
    }
    let mut upload = Upload {
        archive,
        dirs: with_verified_boundaries(dirs),
        committed,
        to,
        histories: None,
        created,
    };
    let snapshot = upload.store_snapshot(&snapshots).await?;
    let mut start = upload.log_start(snapshot)?;
    while let Err(error) = upload.store_log(start).await {
        // The transactions before a local read error are stored, so report how far the backup got.
        let error = error.downcast::<StoreError>()?;
        upload.created.error = Some(describe(&error));
        // A gap or damage is permanent, and would otherwise end every later backup at the same place.
        if !matches!(error, StoreError::CorruptLog(_)) || snapshot <= upload.created.zxid.0 {
            break;
        }
        let note = format!("the backup continues from the snapshot at zxid {snapshot:#x}");
        upload.created.notes.push(note);
        start = upload.start_at(snapshot)?;
    }
    upload.finish(started_ms).await
}

/// Adds the log of a member, which may have been removed since, to the gaps of its ensemble's timeline.
async fn fill_gaps(
    archive: &Archive,
    catalog: &Catalog,
    dirs: &DataDirs,
) -> anyhow::Result<Option<CreatedBackup>> {
    let (own, mut filled) = (Lineage::read(dirs)?.into_timeline(), None);
    // Clones of a standalone server share their epoch.
    let is_member = OsFileSystem
        .stat(&dirs.snap_dir().join(epochs::CURRENT))?
        .is_some();
    for line in catalog
        .timelines
        .iter()
        .filter(|it| is_member && !it.pieces.is_empty())
    {
        for gap in &line.gaps {
            let CheckpointDetails { history, keys, .. } =
                archive.read_details(&line.timeline).await?.1;
            if !keys.matches(archive.keys(), line, gap.from) {
                continue;
            }
            let mut upload = Upload {
                archive,
                dirs: with_verified_boundaries(dirs.clone()),
                committed: Some(gap.upto),
                to: Destination::default(),
                histories: Some((&own, &history)),
                created: filled
                    .take()
                    .unwrap_or_else(|| CreatedBackup::new(line.timeline.clone())),
            };
            // This log may have gaps of its own.
            if TxnFingerprint::find(dirs, gap.from)?.is_some()
                && let Err(error) = upload.store_log(gap.from).await
            {
                upload.created.notes.push(describe(&error.downcast()?));
            }
            filled = Some(upload.created).filter(|it| !it.stored.is_empty());
        }
    }
    Ok(filled)
}

/// Fails for a member whose data ends within a gap of its ensemble's timeline. Its log has filled nothing, and a
/// second timeline would only make restores ambiguous.
async fn refuse_outdated_member(
    archive: &Archive,
    catalog: &Catalog,
    dirs: &DataDirs,
    head: i64,
) -> anyhow::Result<()> {
    let own = Lineage::read(dirs)?.into_timeline();
    let last = last_logged_before(dirs, i64::MAX)?.unwrap_or(0).max(head);
    let first = dirs
        .logs(&OsFileSystem)?
        .first()
        .map_or(head, |log| log.zxid);
    for line in catalog.timelines.iter().filter(|it| !it.pieces.is_empty()) {
        let Some(gap) = line
            .gaps
            .iter()
            .find(|gap| gap.from < last && first <= gap.upto)
        else {
            continue;
        };
        let theirs = archive.epoch_history(&line.timeline).await?;
        if epoch(last) > 0 && own.shares_epoch(&theirs, last) && !theirs.has_abandoned(last) {
            bail!(
                "timeline {} lacks the transactions after {:#x}, but the log in {} cannot add them: it begins at {first:#x}, or \
                 the keys differ. Nothing was stored; try another member's directory, or save this one to another location",
                line.timeline,
                gap.from,
                dirs.data_log_dir().display()
            );
        }
    }
    Ok(())
}

/// Returns the last zxid that a server has committed.
async fn commit_point(server: Server<'_>) -> anyhow::Result<i64> {
    let address = server.single_address()?;
    let report = four_letter_word(&address, "srvr", server.tls, DEFAULT_TIMEOUT).await;
    let report = report.with_context(|| format!("cannot query {address}"))?;
    zooid_health::srvr_zxid(&report)
        .with_context(|| format!("{address} reports no zxid for srvr: check that it is serving"))
}

/// Returns the timeline whose last transaction is in the local log, unless the directory has left
/// it through a restore or recovery. The original ensemble may still be writing that timeline.
fn local_timeline<'a>(
    catalog: &'a Catalog,
    dirs: &DataDirs,
    head: i64,
) -> anyhow::Result<Option<&'a TimelineEntry>> {
    let lineage = Lineage::read(dirs)?;
    let restored = restored_from(dirs.data_dir());
    for line in catalog.timelines.iter().rev() {
        if let Some(last) = line.last_position()
            && !line.is_continued()
            && restored.as_ref() != Some(&line.timeline)
            && !lineage.has_forked_since(last.zxid, head)
            && line.conflicts().is_empty()
            && let Some(expected) = last.fingerprint
            && is_logged(dirs, last.zxid, expected)? == Some(true)
        {
            return Ok(Some(line));
        }
    }
    Ok(None)
}

impl Upload<'_> {
    /// Stores the newest snapshot that the committed log makes consistent, and returns its zxid.
    async fn store_snapshot(&mut self, newest_first: &[ZxidFile]) -> anyhow::Result<i64> {
        let stored = self.to.previous.and_then(|line| line.snapshots.last());
        for snapshot in newest_first {
            if stored.is_some_and(|stored| stored.zxid() >= snapshot.zxid) {
                return Ok(snapshot.zxid);
            }
            let meta = match read_file(&OsFileSystem, &snapshot.path, &mut DiscardingSink) {
                Ok(meta) => meta,
                Err(error @ StoreError::CorruptSnapshot { .. }) => {
                    self.created.notes.push(format!("skipped: {error}"));
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            let upto = meta
                .digest
                .map_or(0, |digest| digest.zxid)
                .max(snapshot.zxid);
            // A member can apply a transaction before its own log has it.
            let last = TxnFingerprint::find(&self.dirs, upto)?;
            let is_logged = upto == snapshot.zxid || last.is_some();
            if !is_logged || self.committed.is_some_and(|committed| upto > committed) {
                continue;
            }
            let time_ms = match last {
                Some(last) => last.time_ms,
                // Copying a file resets its modification time, so the next transaction bounds it.
                None => {
                    modified_ms(snapshot)?.min(time_after(&self.dirs, upto).unwrap_or(i64::MAX))
                }
            };
            let put = self
                .archive
                .put_snapshot(&self.created.timeline, snapshot, time_ms);
            let stored = put.await?;
            self.created.add(&stored);
            self.created.time_ms = time_ms;
            self.to.keys.add_snapshot(&stored);
            return Ok(snapshot.zxid);
        }
        bail!(
            "{} has no intact snapshot with the log that it needs: specify the data directory of a server that has \
             started once, and its dataLogDir if that differs (--log-dir)",
            self.dirs.data_dir().display()
        );
    }

    /// Returns the zxid after which the log is uploaded, and records it as the current end.
    fn log_start(&mut self, snapshot: i64) -> Result<i64, StoreError> {
        if let Some(newest) = self.to.previous.and_then(TimelineEntry::newest) {
            (self.created.zxid, self.created.time_ms) = (HexId(newest.zxid), newest.time_ms);
            return Ok(newest.zxid);
        }
        self.start_at(snapshot)
    }

    /// Like [`Upload::log_start`], for a log that does not continue a stored one.
    fn start_at(&mut self, snapshot: i64) -> Result<i64, StoreError> {
        self.created.zxid = HexId(snapshot);
        // It includes the snapshot's last transaction, which identifies the timeline later.
        let is_logged =
            counter(snapshot) > 0 && TxnFingerprint::find(&self.dirs, snapshot)?.is_some();
        Ok(snapshot - i64::from(is_logged))
    }

    /// Stores the log after `start`. A partly written entry looks corrupt until it is read again.
    async fn store_log(&mut self, start: i64) -> anyhow::Result<()> {
        let mut segment = LogSegment::new(start);
        let mut attempts = 0;
        loop {
            let before = segment.last();
            let logs = self.dirs.logs(&OsFileSystem)?;
            let mut scan = LogScan::new(&OsFileSystem, logs, before + 1, Some(before), MAX_PAYLOAD);
            let result = loop {
                let (file, entry) = match scan.next_entry() {
                    Ok(Some(found)) => (found.file, found.entry),
                    Ok(None) => break Ok(()),
                    Err(error) => break Err(error),
                };
                // A copied log file repeats transactions.
                if entry.zxid <= segment.last() {
                    continue;
                }
                if self
                    .committed
                    .is_some_and(|committed| entry.zxid > committed)
                {
                    break Ok(());
                }
                if self.histories.is_some_and(|(own, theirs)| {
                    !own.shares_epoch(theirs, entry.zxid) || theirs.has_abandoned(entry.zxid)
                }) {
                    break Ok(());
                }
                // The scan finds gaps only within an epoch.
                let previous = segment.last();
                match has_gap(&OsFileSystem, &self.dirs, previous, entry.zxid) {
                    Ok(false) => {}
                    Ok(true) => break Err(gap_error(previous, file, &entry)),
                    Err(error) => break Err(error),
                }
                segment.push(entry.payload)?;
                if segment.is_full() {
                    let next = LogSegment::new(segment.last());
                    self.store_segment(std::mem::replace(&mut segment, next))
                        .await?;
                }
            };
            attempts = if segment.last() > before {
                1
            } else {
                attempts + 1
            };
            if attempts >= MAX_READ_ATTEMPTS || !matches!(result, Err(StoreError::CorruptLog(_))) {
                self.store_segment(segment).await?;
                return Ok(result?);
            }
        }
    }

    async fn store_segment(&mut self, segment: LogSegment) -> anyhow::Result<()> {
        if segment.is_empty() {
            return Ok(());
        }
        let created = &mut self.created;
        let stored = self.archive.put_segment(&created.timeline, segment).await?;
        created.add(&stored);
        if stored.upto() >= created.zxid.0 {
            created.zxid = HexId(stored.upto());
            created.time_ms = created.time_ms.max(stored.time_ms());
        }
        Ok(())
    }

    /// Writes the checkpoint. `started_ms` precedes every read of the directory.
    async fn finish(self, started_ms: i64) -> anyhow::Result<CreatedBackup> {
        let (dirs, mut created) = (&self.dirs, self.created);
        if dirs.logs(&OsFileSystem)?.is_empty() {
            created.error = Some(format!(
                "{} holds no log: if dataLogDir is another directory, specify it with --log-dir",
                dirs.data_log_dir().display()
            ));
        }
        let is_member = OsFileSystem
            .stat(&dirs.snap_dir().join(epochs::CURRENT))?
            .is_some();
        if self.committed.is_none() && is_member {
            let note = "the last transactions may not be committed yet: specify the member (HOST:PORT) to exclude them";
            created.notes.push(note.to_owned());
        } else if created.error.is_none() {
            created.time_ms = created.time_ms.max(started_ms);
        }
        let mark = TimelineCheckpoint {
            zxid: created.zxid.0,
            time_ms: created.time_ms,
            restorable_ms: created.time_ms,
            member: TOOL_WRITER.to_owned(),
        };
        // Never move the checkpoint back: a server may be writing this timeline too.
        let known = self.to.previous.and_then(|line| line.progress.as_ref());
        if known.is_none_or(|known| known.zxid <= mark.zxid && known.time_ms <= mark.time_ms) {
            let fingerprint = TxnFingerprint::find(dirs, mark.zxid)?;
            let checkpoint = StoredCheckpoint::new(mark, fingerprint);
            let history = Lineage::read(dirs)?.into_timeline();
            self.to
                .write_checkpoint(self.archive, &created.timeline, checkpoint, history)
                .await?;
        }
        Ok(created)
    }
}

/// The log after a gap is intact, so it is not called damaged.
fn describe(error: &StoreError) -> String {
    match error {
        StoreError::CorruptLog(log) if matches!(log.what, CorruptionKind::Hole { .. }) => {
            format!("before {}, {}", log.file.display(), log.what)
        }
        _ => error.to_string(),
    }
}

fn gap_error(previous: i64, file: &Path, next: &LogEntry<'_>) -> StoreError {
    StoreError::from(CorruptLog {
        file: file.to_owned(),
        offset: next.offset,
        zxid: Some(next.zxid),
        after: Some(previous),
        what: CorruptionKind::Hole {
            previous,
            torn: None,
            before: None,
        },
    })
}

/// Returns the time of the first transaction after a zxid.
fn time_after(dirs: &DataDirs, zxid: i64) -> Option<i64> {
    let logs = dirs.logs(&OsFileSystem).ok()?;
    let mut scan = LogScan::new(&OsFileSystem, logs, zxid + 1, None, MAX_PAYLOAD);
    payload_time(scan.next_entry().ok()??.entry.payload)
}

/// Whole seconds would date a snapshot before its last transactions.
fn modified_ms(file: &ZxidFile) -> anyhow::Result<i64> {
    let modified = file.path.metadata().and_then(|meta| meta.modified());
    let modified = modified.with_context(|| file.path.display().to_string())?;
    let since_epoch = modified.duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok(since_epoch.as_millis().try_into()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use zooid_backup::{EncryptionKeys, PointInTime};
    use zooid_history::Sources;

    #[tokio::test]
    async fn a_backup_and_the_history_report_a_deleted_epoch_of_java() {
        let fixture = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../testdata/java-3.9.5/ensemble/s3/data/version-2");
        let all = ["snapshot.0", "log.200000001", "log.100000001"];
        for (names, is_gap) in [(&all[..], false), (&all[..2], true)] {
            let root = tempfile::tempdir().unwrap();
            let (data, location) = (root.path().join("version-2"), root.path().join("backup"));
            std::fs::create_dir(&data).unwrap();
            for name in names {
                std::fs::copy(fixture.join(name), data.join(name)).unwrap();
            }
            let archive = Archive::open(location.to_str().unwrap(), EncryptionKeys::default());
            let created = back_up(&archive.unwrap(), &data, None, None).await.unwrap();
            let sources = Sources {
                data_dir: Some(data),
                ..Sources::default()
            };
            let history = sources.tree_at(&PointInTime::Latest).err();
            for error in [created.error, history.map(|it| it.to_string())] {
                let is_missing = error.as_ref().map(|it| it.contains("are missing"));
                assert_eq!(is_missing, is_gap.then_some(true), "{error:?}");
            }
        }
    }

    #[tokio::test]
    async fn a_backup_reports_a_gap_once_and_continues_from_the_next_snapshot() {
        let fixture = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../testdata/java-3.9.5/rolled-logs/data");
        let source = DataDirs::new(fixture, None);
        let (logs, snapshots) = (
            source.logs(&OsFileSystem).unwrap(),
            source.snapshots(&OsFileSystem).unwrap(),
        );
        let root = tempfile::tempdir().unwrap();
        let (data, location) = (root.path().join("version-2"), root.path().join("backup"));
        std::fs::create_dir(&data).unwrap();
        let archive = Archive::open(location.to_str().unwrap(), EncryptionKeys::default()).unwrap();
        let add_and_back_up = async |files: &[&[ZxidFile]]| {
            for ZxidFile { path, .. } in files.concat() {
                std::fs::copy(&path, data.join(path.file_name().unwrap())).unwrap();
            }
            back_up(&archive, &data, None, None).await.unwrap()
        };
        let first = add_and_back_up(&[&logs[..1], &snapshots[snapshots.len() - 1..]]).await;
        let second = add_and_back_up(&[&logs[2..], &snapshots[..1]]).await;
        let third = add_and_back_up(&[]).await;
        assert_eq!((first.error, third.error), (None, None));
        assert!(second.error.unwrap().contains("are missing"));
        assert!(second.zxid.0 >= logs.last().unwrap().zxid && third.zxid == second.zxid);
    }

    #[test]
    fn a_snapshot_is_dated_to_the_millisecond() {
        let root = tempfile::tempdir().unwrap();
        let dirs = DataDirs::new(root.path(), None);
        std::fs::create_dir(dirs.snap_dir()).unwrap();
        let file = std::fs::File::create(dirs.snap_dir().join("snapshot.5")).unwrap();
        file.set_modified(UNIX_EPOCH + std::time::Duration::from_millis(42_900))
            .unwrap();
        let snapshots = dirs.snapshots(&OsFileSystem).unwrap();
        assert_eq!(modified_ms(&snapshots[0]).unwrap(), 42_900);
    }
}
