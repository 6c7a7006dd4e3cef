//! Selects the timeline and the objects of a backup that lead to a restore point.

use std::fmt;
use std::path::PathBuf;

use anyhow::bail;
use serde::Serialize;
use zooid_backup::{
    Archive, BackupError, BackupObject, BackupObjectKind, Catalog, EncryptionKeys, PointInTime,
    RestoreChain, Timeline, TimelineEntry, TimelineRelations, needs_other_key,
};
use zooid_history::replay_chain;
use zooid_model::id::HexId;

use super::scan::scan;
use crate::shell::quote;

/// A backup to restore from.
#[derive(Debug, Clone)]
pub struct BackupSource {
    /// A directory or an object store URL.
    pub location: String,
    /// The age key file, if the backup is encrypted.
    pub key_file: Option<PathBuf>,
    /// The timeline. Required if more than one could be meant.
    pub timeline: Option<Timeline>,
}

impl BackupSource {
    pub(super) fn open(&self) -> Result<Archive, BackupError> {
        Archive::open(
            &self.location,
            EncryptionKeys::read(self.key_file.as_deref())?,
        )
    }

    /// Returns the options that open this backup, for a recommended command.
    pub(super) fn options(&self) -> String {
        let key_file = self.key_file.iter();
        let key_file = key_file.map(|file| format!(" --key-file {}", quote(file.display())));
        format!(
            "--backup {}{}",
            quote(&self.location),
            key_file.collect::<String>()
        )
    }
}

/// The state that a requested point in time resolved to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RestorePoint {
    /// The timeline, if the source is a backup.
    pub timeline: Option<String>,
    /// The last transaction.
    pub zxid: HexId,
    /// Its Unix time in milliseconds, if known.
    pub time_ms: Option<i64>,
}

impl fmt::Display for RestorePoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "zxid {:#x}", self.zxid.0)?;
        if let Some(time_ms) = self.time_ms {
            write!(f, " at {}", PointInTime::Time(time_ms))?;
        }
        self.timeline
            .iter()
            .try_for_each(|timeline| write!(f, " on timeline {timeline}"))
    }
}

/// A problem in the backup that does not stop the restore.
#[derive(Debug, thiserror::Error)]
pub enum RestoreWarning {
    /// An object is damaged, and others lead to the same state.
    #[error("{0}; restoring the same state from other objects")]
    Damaged(String),
}

/// The objects chosen for one restore point.
pub(super) struct SelectedObjects {
    /// The catalog without the objects found to be damaged.
    pub(super) catalog: Catalog,
    /// Set while the catalog has only the log for the restore point, and for the end of each timeline.
    is_partial: bool,
    pub(super) chain: RestoreChain,
    /// Set if the chain is accepted, although the digest at the restore point is wrong.
    pub(super) is_verified: bool,
}

impl SelectedObjects {
    /// This call blocks.
    ///
    /// # Errors
    /// No timeline covers `at`, or several do and `backup` does not choose one.
    pub(super) fn new(
        archive: &Archive,
        at: &PointInTime,
        backup: &BackupSource,
    ) -> anyhow::Result<SelectedObjects> {
        let timeline = backup.timeline.as_ref();
        let catalog = archive.catalog_at(at, timeline)?;
        if catalog.timelines.is_empty() {
            bail!("{} holds no backup: check --backup", backup.location);
        }
        let chain = catalog.chain(at, timeline)?;
        let selection = SelectedObjects {
            catalog,
            is_partial: true,
            chain,
            is_verified: false,
        };
        if timeline.is_none() {
            selection.require_unambiguous(archive)?;
        }
        Ok(selection)
    }

    /// Lists all names, to find another way to the restore point. Blocks.
    pub(super) fn load_whole_catalog(&mut self, archive: &Archive) -> anyhow::Result<&Catalog> {
        if self.is_partial {
            let catalog = archive.catalog_now()?;
            // The timeline may have been deleted meanwhile.
            catalog.chain(&self.chain.at, Some(&self.chain.timeline))?;
            (self.catalog, self.is_partial) = (catalog, false);
        }
        Ok(&self.catalog)
    }

    /// Fails if transactions between the chain and the requested point are missing. `advice` turns the options that
    /// select the last point before them into the end of the error.
    pub(super) fn require_complete(
        &self,
        advice: impl FnOnce(&str) -> String,
    ) -> anyhow::Result<()> {
        let Some(upto) = self.last_unreachable_zxid() else {
            return Ok(());
        };
        let after = end_of(&self.chain);
        bail!(
            "the backup is missing the transactions after {after:#x}, so those up to {upto:#x} cannot be restored. To \
             accept the last point before them, {}",
            advice(&format!(
                "--timeline {} --at {after:#x}",
                self.chain.timeline
            ))
        )
    }

    fn last_unreachable_zxid(&self) -> Option<i64> {
        let requested_ms = match self.chain.at {
            PointInTime::Latest => i64::MAX,
            PointInTime::Time(ms) => ms,
            PointInTime::Zxid(_) => return None,
        };
        let after = end_of(&self.chain);
        let mut gaps = self.line().gaps.iter();
        let gap = gaps.find(|gap| gap.upto > after && gap.from_ms <= requested_ms);
        // If the checkpoint is lost or stale, only the segments after a gap reveal it.
        let stranded = self.line().pieces.iter().map(BackupObject::upto).max();
        let stranded =
            stranded.filter(|upto| *upto > after && self.chain.at == PointInTime::Latest);
        gap.map(|gap| gap.upto).max(stranded)
    }

    /// The newest point of the chosen history. A location can also have those of a new ensemble, or of a running clone.
    pub(super) async fn newest_of_history(
        &self,
        archive: &Archive,
    ) -> anyhow::Result<RestoreChain> {
        let (own, mut newest) = (self.line(), self.line());
        let history = archive.epoch_history(&own.timeline).await?;
        for line in self
            .catalog
            .timelines
            .iter()
            .filter(|line| !line.spans.is_empty())
        {
            let follows = last_zxid(line) > last_zxid(newest)
                && (newest.is_continued() || !newest.may_be_latest(line));
            if follows
                && !archive
                    .epoch_history(&line.timeline)
                    .await?
                    .conflicts_with(&history)
            {
                newest = line;
            }
        }
        Ok(self
            .catalog
            .chain(&PointInTime::Latest, Some(&newest.timeline))?)
    }

    fn line(&self) -> &TimelineEntry {
        let mut lines = self.catalog.timelines.iter();
        let line = lines.find(|line| line.timeline == self.chain.timeline);
        line.expect("the chain is from this catalog")
    }

    fn require_unambiguous(&self, archive: &Archive) -> anyhow::Result<()> {
        let chosen = self.line();
        let now_ms = jiff::Timestamp::now().as_millisecond();
        let others =
            TimelineRelations::read(archive, &self.catalog)?.alternatives(&self.chain, now_ms);
        let choices: Vec<String> = std::iter::once(chosen)
            .chain(others)
            .map(|line| {
                let (zxid, time) = (last_zxid(line), PointInTime::Time(line.last_ms()));
                format!(
                    "\n  --timeline {}   ends with zxid {zxid:#x} at {time}",
                    line.timeline
                )
            })
            .collect();
        if choices.len() > 1 {
            bail!(
                "the backup has several timelines for {}; nothing was changed. The cause is a clone or another ensemble \
                 at this location, a restart without data, or a wrong clock. `zooid status` names a timeline that another \
                 ensemble writes, and `zooid backup list` shows details. Choose one:{}",
                self.chain.at,
                choices.concat()
            );
        }
        Ok(())
    }

    /// Switches to a chain that reaches the same state without the object that `error` names. Blocks.
    ///
    /// # Errors
    /// `error` is not about a damaged object, or the restore point depends on that object.
    pub(super) fn bypass_damaged_object(
        &mut self,
        archive: &Archive,
        error: BackupError,
    ) -> anyhow::Result<Option<RestoreWarning>> {
        let mut names = std::iter::once(&self.chain.snapshot)
            .chain(&self.chain.pieces)
            .map(BackupObject::name);
        // A writer that stalled during a change of keys can add a copy with the earlier key.
        let needs_key = needs_other_key(&error);
        let damaged = match &error {
            BackupError::Damaged { name, .. } => names.find(|own| name.ends_with(own)),
            BackupError::Io { name, .. } if needs_key => names.find(|own| name.ends_with(own)),
            _ => None,
        };
        let Some(damaged) = damaged else {
            return Err(error.into());
        };
        let catalog = self.load_whole_catalog(archive)?.without(&[damaged]);
        let (at, timeline, end) = (self.chain.at, &self.chain.timeline, end_of(&self.chain));
        // "Latest" must not silently become an earlier state.
        let chain = catalog.chain(&at, Some(timeline)).ok();
        if let Some(chain) = chain.filter(|chain| at != PointInTime::Latest || end_of(chain) >= end)
        {
            (self.catalog, self.chain, self.is_verified) = (catalog, chain, false);
            return Ok((!needs_key).then(|| RestoreWarning::Damaged(error.to_string())));
        }
        let lines = catalog
            .timelines
            .iter()
            .filter(|line| line.timeline == *timeline);
        let earlier = lines
            .flat_map(|line| &line.spans)
            .filter(|span| span.upto < end);
        match earlier.max_by_key(|span| span.upto) {
            _ if needs_key => Err(error.into()),
            Some(span) => bail!(
                "{error}; the last point before it is {}: restore that with --timeline {timeline} --at {:#x}",
                PointInTime::Time(span.upto_ms),
                span.upto
            ),
            None => bail!("{error}; no earlier point of this timeline can be restored"),
        }
    }

    /// Handles a snapshot that contains part of the transaction after the restore point. Blocks.
    ///
    /// # Errors
    /// No older snapshot leads to that point, but the next one can be restored.
    pub(super) fn bypass_inexact_snapshot(&mut self, archive: &Archive) -> anyhow::Result<()> {
        self.load_whole_catalog(archive)?;
        let (timeline, zxid) = (&self.chain.timeline, self.chain.snapshot.upto());
        let older = self.catalog.without(&[self.chain.snapshot.name()]);
        if let Ok(chain) = older.chain(&PointInTime::Zxid(zxid), Some(timeline)) {
            // The requested time is still needed to detect a clock that was set back.
            (self.catalog, self.chain) = (
                older,
                RestoreChain {
                    at: self.chain.at,
                    ..chain
                },
            );
            return Ok(());
        }
        let next = zxid + 1;
        if self
            .catalog
            .chain(&PointInTime::Zxid(next), Some(timeline))
            .is_ok()
        {
            bail!(
                "the only snapshot for {zxid:#x} was taken while the next transaction was applied, and contains part of \
                 it: restore the next point with --timeline {timeline} --at {next:#x}"
            );
        }
        // A downloaded snapshot has no log, so no better state exists. `zooid backup` has warned about it.
        self.is_verified = true;
        Ok(())
    }

    /// Handles a state that contradicts the digest in the log. Blocks.
    ///
    /// Until it is repaired, a diverged member logs wrong digests if it leads, and archives wrong snapshots if it writes
    /// the backup. A digest covers the whole tree, so a chain is right if its replay matches at the end of the backup.
    ///
    /// # Errors
    /// `mismatch`, if that holds for neither the chain's snapshot nor the previous one.
    pub(super) fn bypass_mismatch(
        &mut self,
        archive: &Archive,
        mismatch: anyhow::Error,
    ) -> anyhow::Result<Option<RestoreWarning>> {
        if self.is_verified {
            return Err(mismatch);
        }
        self.load_whole_catalog(archive)?;
        let (timeline, snapshot) = (Some(&self.chain.timeline), self.chain.snapshot.name());
        let older = self.catalog.without(std::slice::from_ref(&snapshot));
        let older = older.chain(&self.chain.at, timeline).ok();
        let older = older.filter(|older| end_of(older) >= end_of(&self.chain));
        let is_confirmed = |chain: &RestoreChain| {
            let others = self
                .line()
                .snapshots
                .iter()
                .filter(|it| **it != chain.snapshot);
            let others: Vec<String> = others.map(BackupObject::name).collect();
            let whole = self
                .catalog
                .without(&others)
                .chain(&PointInTime::Latest, timeline);
            whole.is_ok_and(|whole| replay_chain(archive, &whole, None).is_ok())
        };
        let Some(chain) = [self.chain.clone()]
            .into_iter()
            .chain(older)
            .find(is_confirmed)
        else {
            return Err(mismatch.context(
                "the backup cannot be verified at this point: choose an earlier one with --at",
            ));
        };
        let is_bypassed = chain.snapshot != self.chain.snapshot;
        (self.chain, self.is_verified) = (chain, true);
        Ok(is_bypassed.then(|| {
            RestoreWarning::Damaged(format!("{snapshot} contradicts the digests in the log"))
        }))
    }

    /// Fails if a transaction after `restored_zxid` has a time at or before the requested one.
    ///
    /// Replay stops at the first transaction after the requested time. If a clock was set back, that
    /// is not the only possible reading of the request.
    pub(super) fn require_monotonic_time(
        &self,
        backup: &BackupSource,
        archive: &Archive,
        restored_zxid: i64,
    ) -> anyhow::Result<()> {
        let PointInTime::Time(requested_ms) = self.chain.at else {
            return Ok(());
        };
        let mut last_match = restored_zxid;
        // Segments after the chain are judged by their names, which have the first and last time.
        let mut examine = |segment: &BackupObject| {
            if let BackupObjectKind::Piece {
                first,
                first_ms,
                last,
                last_ms,
                ..
            } = segment.kind
            {
                for (zxid, time_ms) in [(first, first_ms), (last, last_ms)] {
                    if time_ms <= requested_ms {
                        last_match = last_match.max(zxid);
                    }
                }
            }
        };
        self.line().pieces.iter().for_each(&mut examine);
        if self.is_partial
            && archive
                .visit_segments(&self.chain.timeline, restored_zxid, &mut examine)
                .is_err()
        {
            // S3 Express lists only whole directories.
            let lines = archive.catalog_now()?.timelines.into_iter();
            let own = lines.filter(|line| line.timeline == self.chain.timeline);
            own.flat_map(|line| line.pieces).for_each(|it| examine(&it));
        }
        let mut rest = RestoreChain {
            at: PointInTime::Latest,
            ..self.chain.clone()
        };
        rest.pieces.retain(|segment| segment.upto() > restored_zxid);
        if !rest.pieces.is_empty() {
            let scanned = scan(archive, &rest, &mut |header, _| {
                if header.time_ms <= requested_ms {
                    last_match = last_match.max(header.zxid);
                }
            });
            match scanned {
                // The restore point precedes the damage, and the scan has read all that it can.
                Ok(()) | Err(BackupError::Damaged { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        if last_match > restored_zxid {
            bail!(
                "{} is ambiguous, because the log's timestamps run backwards there (a server's clock was wrong): it can \
                 mean --at {restored_zxid:#x} or --at {last_match:#x}. `zooid log {} --since {restored_zxid:#x} --until \
                 {last_match:#x}` shows the transactions between them",
                self.chain.at,
                backup.options()
            );
        }
        Ok(())
    }
}

fn last_zxid(line: &TimelineEntry) -> i64 {
    line.objects().map(BackupObject::upto).max().unwrap_or(0)
}

fn end_of(chain: &RestoreChain) -> i64 {
    chain
        .pieces
        .iter()
        .map(BackupObject::upto)
        .fold(chain.snapshot.upto(), i64::max)
}
