//! Summarises the restorable ranges and gaps of a backup.

use std::collections::BTreeMap;

use serde::Serialize;
use zooid_backup::{
    Archive, BackupError, BackupObject, Catalog, Gap, KeyHistory, PointInTime, RestorableRange,
    Timeline, TimelineEntry, TimelineRelations,
};
use zooid_model::id::HexId;

/// The contents of a backup.
#[derive(Debug, Clone, Serialize)]
pub struct Listing {
    /// The timelines, latest last.
    pub timelines: Vec<TimelineSummary>,
    /// The names of objects that are not part of a backup.
    pub foreign: Vec<String>,
}

/// The contents of one timeline.
#[derive(Debug, Clone, Serialize)]
pub struct TimelineSummary {
    /// Its name.
    pub timeline: String,
    /// The total size of its objects in bytes.
    pub bytes: u64,
    /// The number of snapshots.
    pub snapshots: usize,
    /// The number of log segments.
    #[serde(rename = "pieces")]
    pub segments: usize,
    /// The ranges that can be restored.
    pub restorable: Vec<RestorableRangeJson>,
    /// The ranges whose log is missing.
    pub gaps: Vec<RestorableRangeJson>,
    /// Its checkpoint.
    #[serde(rename = "mark")]
    pub checkpoint: Option<CheckpointSummary>,
    /// The timeline that supersedes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub continued_in: Option<String>,
    /// The names of log segments that contradict each other.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub conflicts: Vec<String>,
}

/// A range of restore points.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct RestorableRangeJson {
    /// The first zxid.
    pub from_zxid: HexId,
    /// Its Unix time in milliseconds.
    pub from_ms: i64,
    /// The last zxid.
    pub to_zxid: HexId,
    /// Its Unix time in milliseconds.
    pub to_ms: i64,
}

/// How far a timeline is complete.
#[derive(Debug, Clone, Serialize)]
pub struct CheckpointSummary {
    /// The last stored transaction.
    pub zxid: HexId,
    /// No later transaction was committed before this Unix time in milliseconds.
    pub time_ms: i64,
    /// The writer.
    pub member: String,
}

/// Summarises a catalog.
pub fn list(catalog: &Catalog) -> Listing {
    Listing {
        timelines: catalog.timelines.iter().map(TimelineSummary::of).collect(),
        foreign: catalog.foreign.clone(),
    }
}

/// A period that is missing between two timelines of one ensemble.
#[derive(Debug)]
pub struct GapBetweenTimelines {
    pub(super) earlier: Timeline,
    pub(super) later: Timeline,
    pub(super) range: RestorableRangeJson,
}

/// Reads the gaps between timelines from their checkpoints. This call blocks.
pub fn gaps_between(
    archive: &Archive,
    catalog: &Catalog,
) -> Result<Vec<GapBetweenTimelines>, BackupError> {
    let relations = TimelineRelations::read(archive, catalog)?;
    let gaps = catalog.timelines.iter().filter_map(|line| {
        let (
            earlier,
            Gap {
                after,
                after_ms,
                upto,
                upto_ms,
            },
        ) = relations.gap_before(line)?;
        Some(GapBetweenTimelines {
            earlier: earlier.clone(),
            later: line.timeline.clone(),
            range: RestorableRangeJson {
                from_zxid: HexId(after),
                from_ms: after_ms,
                to_zxid: HexId(upto),
                to_ms: upto_ms,
            },
        })
    });
    Ok(gaps.collect())
}

/// A [`Listing`] with the keys that a restore needs.
#[derive(Debug, Serialize)]
pub struct ListingWithKeys {
    /// What the names of the objects show.
    #[serde(flatten)]
    pub listing: Listing,
    /// By the name of each timeline that has encrypted objects.
    pub keys: BTreeMap<String, KeyHistory>,
}

impl ListingWithKeys {
    /// Reads the keys from the checkpoints. Each gap in `between` is shown with the later timeline.
    pub async fn read(
        archive: &Archive,
        catalog: &Catalog,
        between: Vec<GapBetweenTimelines>,
    ) -> Result<Self, BackupError> {
        let mut keys = BTreeMap::new();
        for line in &catalog.timelines {
            if line.objects().any(|object| object.encrypted) {
                let mut history = archive.read_details(&line.timeline).await?.1.keys;
                history.check_snapshots(line);
                let first = line.spans.first().map_or(0, |span| span.from);
                let oldest_needed =
                    (history.0.iter()).rposition(|it| it.from_zxid.is_some_and(|it| it.0 < first));
                history.0.drain(..oldest_needed.unwrap_or(0));
                keys.insert(line.timeline.to_string(), history);
            }
        }
        let mut listing = list(catalog);
        for gap in between {
            let mut lines = listing.timelines.iter_mut();
            if let Some(line) = lines.find(|it| it.timeline == gap.later.to_string()) {
                line.gaps.insert(0, gap.range);
            }
        }
        Ok(ListingWithKeys { listing, keys })
    }
}

impl TimelineSummary {
    pub(super) fn of(line: &TimelineEntry) -> TimelineSummary {
        let ranges =
            |spans: &[RestorableRange]| spans.iter().map(RestorableRangeJson::of).collect();
        TimelineSummary {
            timeline: line.timeline.to_string(),
            bytes: line.bytes,
            snapshots: line.snapshots.len(),
            segments: line.pieces.len(),
            restorable: ranges(&line.spans),
            // A timeline of downloaded snapshots never had a log, so nothing is missing from it.
            gaps: ranges(if line.pieces.is_empty() {
                &[]
            } else {
                &line.gaps
            }),
            checkpoint: line.progress.as_ref().map(|mark| CheckpointSummary {
                zxid: HexId(mark.zxid),
                time_ms: mark.time_ms,
                member: mark.member.clone(),
            }),
            continued_in: line.continued_in.as_ref().map(Timeline::to_string),
            conflicts: line
                .conflicts()
                .into_iter()
                .map(BackupObject::name)
                .collect(),
        }
    }

    /// Describes the problems that the object names alone reveal.
    pub fn problems(&self) -> Vec<String> {
        let gaps = self.gaps.iter();
        let gaps = gaps.map(|gap| {
            format!(
                "the log is missing between {} and {}",
                gap.start(),
                gap.end()
            )
        });
        let mut problems: Vec<String> = gaps.collect();
        if !self.conflicts.is_empty() {
            problems.push(format!(
                "two ensembles wrote this timeline; to restore past that point, remove the segments of one of them: {}",
                self.conflicts.join(", ")
            ));
        }
        if self.restorable.is_empty() {
            problems.push(
                "nothing can be restored: every snapshot is missing log segments that it needs"
                    .to_owned(),
            );
        }
        problems
    }
}

impl RestorableRangeJson {
    fn of(span: &RestorableRange) -> RestorableRangeJson {
        RestorableRangeJson {
            from_zxid: HexId(span.from),
            from_ms: span.from_ms,
            to_zxid: HexId(span.upto),
            to_ms: span.upto_ms,
        }
    }

    /// Formats the first point, in local time.
    pub fn start(&self) -> String {
        format!(
            "{} (zxid {})",
            PointInTime::Time(self.from_ms),
            self.from_zxid
        )
    }

    /// Formats the last point, in local time.
    pub fn end(&self) -> String {
        format!("{} (zxid {})", PointInTime::Time(self.to_ms), self.to_zxid)
    }
}
