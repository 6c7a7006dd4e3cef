//! Lists the archive to learn what can be restored, fills its gaps from the local log, and applies retention.

use super::disk_space;
use super::round::{ABANDON, Context, Outcome, Round};
use super::segment_reader::{self, SegmentReadResult};
use super::selection::{LocalHistory, end_of, entry, is_active};
use super::writer::TimelineWriter;
use zooid_backup::internal::{keys_of, read_checkpoint, write_checkpoint};
use zooid_backup::lineage::Ancestry;
use zooid_backup::{
    BackupError, Catalog, Retention, TOOL_WRITER, Timeline, TimelineEntry, last_logged_before,
};

/// The most rounds between two listings.
const MAX_PAUSE_ROUNDS: u32 = 60;

/// How many rounds the other members have to fill a gap before it is reported.
const GAP_GRACE_ROUNDS: u32 = 3;

/// The interval between retention passes.
const RETENTION_INTERVAL_MS: i64 = 3_600_000;

const DAY_MS: i64 = 86_400_000;

/// Listing a bucket costs money, so the pause doubles for as long as nothing unusual happens.
#[derive(Default)]
pub(super) struct Inventory {
    /// The latest restorable time, if the objects do not reach the checkpoint.
    pub(super) restorable_limit_ms: Option<i64>,
    /// The zxid before the newest gap, and how many inventories have found it.
    gap_start: Option<i64>,
    gap_sightings: u32,
    pause_rounds: u32,
    skipped_rounds: u32,
}

impl Inventory {
    pub(super) fn reset(&mut self) {
        self.pause_rounds = 0;
    }

    fn is_due(&mut self) -> bool {
        self.skipped_rounds += 1;
        self.skipped_rounds >= self.pause_rounds
    }

    fn complete(&mut self) {
        self.pause_rounds = (self.pause_rounds * 2).clamp(1, MAX_PAUSE_ROUNDS);
        self.skipped_rounds = 0;
    }

    /// Takes an inventory if one is due.
    pub(super) async fn run(
        &mut self,
        round: Round<'_>,
        timeline: &Timeline,
        writer: Option<&mut TimelineWriter>,
    ) -> Result<Outcome, BackupError> {
        let Context {
            archive, metrics, ..
        } = round.context;
        let retains = writer
            .as_ref()
            .is_some_and(|it| it.retention_due_ms <= round.now.mono_ms);
        if !self.is_due() && !retains {
            return Ok(Outcome::Keep);
        }
        let mut catalog = archive.catalog().await?;
        self.complete();
        if let Some(line) = entry(&catalog, timeline) {
            if !line.conflicts().is_empty() {
                return Ok(ABANDON);
            }
            if is_ahead(round.context, line).await? {
                let until_zxid = end_of(line).zxid + 1;
                return Ok(Outcome::Abandon { until_zxid });
            }
            let gaps = line.gaps.iter().map(|gap| (gap.from, gap.upto));
            if fill(round, line, gaps.collect()).await? {
                catalog = archive.catalog().await?;
            }
        }
        let line = entry(&catalog, timeline);
        // Without a log, the snapshots are of an ensemble that has only held elections.
        let gap = line
            .filter(|it| !it.pieces.is_empty())
            .and_then(|it| it.gaps.last());
        let start = gap.map(|gap| gap.from);
        if std::mem::replace(&mut self.gap_start, start) != start {
            self.gap_sightings = 0;
        }
        if gap.is_some() && self.gap_sightings < GAP_GRACE_ROUNDS {
            self.gap_sightings += 1;
            self.reset();
        } else {
            metrics.progress().gap_end_ms = gap.map(|gap| gap.upto_ms);
        }
        let claimed = line
            .and_then(|it| it.mark.as_ref())
            .map_or(0, |mark| mark.zxid);
        self.restorable_limit_ms = match line.and_then(|it| it.spans.last()) {
            Some(span) if span.upto >= claimed => None,
            span => Some(span.map_or(0, |span| span.upto_ms)),
        };
        if let Some(limit_ms) = self.restorable_limit_ms {
            metrics.restorable(limit_ms.min(metrics.view().restorable_ms.unwrap_or(0)));
            self.reset();
        }
        let Some(writer) = writer else {
            return Ok(line.map_or(Outcome::Search, |_| Outcome::Keep));
        };
        writer.snapshots.check(line, writer.position);
        let Some(line) = line else {
            return Ok(Outcome::Keep);
        };
        if writer.keys.check_snapshots(line) {
            writer.snapshots.require_from(writer.position);
            metrics.restorable(0);
        }
        if let Some((older, mark)) = older_twin(round, &catalog, line)
            .await?
            .zip(line.mark.as_ref())
        {
            tracing::info!(timeline = %older.timeline, "two members started a backup at the same time; continuing the older timeline");
            // Mark this timeline as superseded, or a restore would find the two ambiguous.
            archive
                .write_final_checkpoint(&line.timeline, mark, &older.timeline)
                .await?;
            return Ok(Outcome::Search);
        }
        if retains {
            writer.retention_due_ms = round.now.mono_ms + RETENTION_INTERVAL_MS;
            apply_retention(round, line.clone());
        }
        Ok(Outcome::Keep)
    }
}

/// Whether a timeline ends after everything that this ensemble has committed. A clone has then extended it, and may
/// have stopped before a checkpoint showed that.
async fn is_ahead(context: &Context, line: &TimelineEntry) -> Result<bool, BackupError> {
    // `zooid backup` can store a transaction before its commit.
    let is_from_tool = (line.mark.as_ref()).is_some_and(|it| it.member.starts_with(TOOL_WRITER));
    let is_reached =
        || LocalHistory::read(&context.server).map(|it| it.has_reached(end_of(line).zxid));
    Ok(context.server.member().is_some()
        && !is_from_tool
        && !is_reached()?
        && context.sync().await
        && !is_reached()?)
}

/// Uploads the log after the timeline's end. A member that stops may have the last copy, and may never return.
pub(super) async fn flush(
    round: Round<'_>,
    timeline: &Timeline,
    has_unknown_writer: bool,
) -> Result<(), BackupError> {
    let Context {
        server,
        archive,
        name,
        writer_id,
        ..
    } = round.context;
    let catalog = archive.catalog().await?;
    let Some(line) = entry(&catalog, timeline).filter(|_| server.member().is_some()) else {
        return Ok(());
    };
    let end = end_of(line).zxid;
    if !round.is_original(end) {
        let (checkpoint, details) = read_checkpoint(archive, timeline).await?;
        let has_more = last_logged_before(&server.dirs, i64::MAX)? > Some(end);
        let Some(mut claim) = checkpoint.filter(|_| has_more) else {
            return Ok(());
        };
        // Until the lease expires, an ensemble that has crashed looks like a copy of one that still runs.
        if has_unknown_writer {
            let why = "an unknown process holds the writer's lease; after a recent restart this is expected, and the next \
                       writer archives them; a clone needs its own backup.location";
            return Err(BackupError::Usage(why.to_owned()));
        }
        // This may be a clone. The claim makes the original check the timeline before it appends again.
        (claim.mark.member, claim.writer_id) = (name.clone(), Some(*writer_id));
        write_checkpoint(archive, timeline, claim, details).await?;
    }
    let committed = LocalHistory::read(server)?.committed;
    if !fill(round, line, vec![(end, i64::MAX)]).await?
        && committed > end
        && last_logged_before(&server.dirs, committed + 1)? > Some(end)
    {
        let why = "this server's keys differ from the writer's, or its log does not continue the timeline";
        return Err(BackupError::Usage(why.to_owned()));
    }
    Ok(())
}

/// Uploads the local transactions in the ranges `(after, upto]`, and returns whether there were any. All members have
/// the same transactions, so this needs no lease.
async fn fill(
    round: Round<'_>,
    line: &TimelineEntry,
    mut missing: Vec<(i64, i64)>,
) -> Result<bool, BackupError> {
    let Context {
        server,
        archive,
        config,
        ..
    } = round.context;
    let local = LocalHistory::read(server)?;
    missing.retain(|(after, _)| *after < local.committed);
    if missing.is_empty() {
        return Ok(false);
    }
    match round.ancestry(line).await? {
        Ancestry::Ancestor => {}
        // An idle leader starts a timeline without a transaction to compare.
        Ancestry::Unknown if line.pieces.is_empty() && round.is_original(end_of(line).zxid) => {}
        _ => return Ok(false),
    }
    let keys = read_checkpoint(archive, &line.timeline).await?.1.keys;
    missing.retain(|(after, _)| keys.matches(keys_of(archive), line, *after));
    let mut has_uploaded = false;
    for (mut after, upto) in missing {
        let (upto, mut cursor) = (upto.min(local.committed), None);
        while let SegmentReadResult::Segment(segment) =
            segment_reader::next(server, after, upto, &mut cursor)?
            && !segment.is_empty()
        {
            disk_space::check(&config.place, server)?;
            (after, has_uploaded) = (segment.last(), true);
            round.put(&line.timeline, segment).await?;
            tracing::info!(
                upto = format_args!("{after:#x}"),
                "archived transactions that were missing from the backup"
            );
        }
    }
    Ok(has_uploaded)
}

/// Returns a timeline of this ensemble that started before `own` and has an active writer.
async fn older_twin<'c>(
    round: Round<'_>,
    catalog: &'c Catalog,
    own: &TimelineEntry,
) -> Result<Option<&'c TimelineEntry>, BackupError> {
    // An idle clone keeps renewing a timeline that ends before `own` starts.
    let start = own.pieces.first().map(|segment| segment.upto());
    for line in &catalog.timelines {
        if round.context.server.member().is_some()
            && line.timeline < own.timeline
            && line.newest().map(|last| last.zxid) >= start
            && is_active(line, round.now.wall_ms)
            && round.ancestry(line).await? == Ancestry::Ancestor
        {
            return Ok(Some(line));
        }
    }
    Ok(None)
}

fn apply_retention(round: Round<'_>, line: TimelineEntry) {
    let (config, now_ms) = (&round.context.config, round.now.wall_ms);
    let keep = Retention {
        age_ms: config.retain_days.map(|days| i64::from(days) * DAY_MS),
        snapshots: config.retain_snapshots.map(|count| count as usize),
    };
    // Verification downloads a snapshot. It must not delay the checkpoint, or another member
    // would take over.
    let (archive, metrics) = (round.context.archive.clone(), round.context.metrics.clone());
    tokio::spawn(async move {
        let errors = match archive.prune(&line, keep, now_ms).await {
            Ok(pruned) => {
                if pruned.removed > 0 {
                    tracing::info!(removed = pruned.removed, "removed expired backup objects");
                }
                pruned.damaged
            }
            Err(error) => vec![error],
        };
        for error in errors {
            metrics.failed();
            tracing::error!(%error, "backup retention is incomplete; run `zooid backup verify`");
        }
    });
}
