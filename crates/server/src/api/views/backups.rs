//! `GET /v1/backups`: lists the restorable points in time, and previews what a restore would change.

use crate::api::problem::Problem;
use crate::api::second_tree;
use crate::api::visibility::ReadPermissions;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use zooid_backup::{Archive, BackupError, Catalog, PointInTime, TimelineEntry};
use zooid_history::{ChainError, RestoreAction, RestorePreview, replay_chain};
use zooid_http::axum::http::StatusCode;
use zooid_model::api::backups::{
    self as wire, BackupStatus, BackupTimeline, Preview, PreviewChange, PreviewKind, RestorePoint,
    Span,
};
use zooid_model::id::HexId;
use zooid_runtime::{Server, backup};

/// How long a listing is reused. Listing an object store costs time and money.
const LISTING_TTL: Duration = Duration::from_secs(10);

/// For this many times its duration, a listing of all names is only extended by the newest objects. It is repeated
/// at least hourly, as the writer's is.
const OUTLINE_TTL_FACTOR: u32 = 100;
const MAX_OUTLINE_TTL: Duration = Duration::from_secs(3600);

/// The number of snapshots that are listed, newest first.
const MAX_POINTS: usize = 100;

/// The size limit of a preview, for each of the two trees in memory.
const MAX_NODES: usize = 2_000_000;

/// The number of paths that a preview names.
const MAX_PATHS: usize = 100;

/// A longer path is counted but not named.
const MAX_NAMED_PATH_BYTES: usize = 16 << 10;

/// Caches the last listing of the backup location.
#[derive(Default)]
pub(super) struct BackupListingCache {
    listing: Mutex<Option<(Instant, wire::Backups)>>,
    /// The ranges of the backup, and when all its names are listed again.
    outline: Mutex<Option<(Catalog, Instant)>>,
}

impl BackupListingCache {
    /// Whether a listing is cached.
    pub(super) fn is_listed(&self) -> bool {
        self.listing.lock().is_some()
    }

    /// Only the size and the old gaps need all names, so an open page does not list them for each refresh.
    fn refresh(&self, archive: &Archive) -> Result<wire::Backups, BackupError> {
        let started = Instant::now();
        let known = self
            .outline
            .lock()
            .take()
            .filter(|(_, expires)| started < *expires);
        let extended = match known {
            Some((known, expires)) => archive.extend_outline(&known)?.zip(Some(expires)),
            None => None,
        };
        let (catalog, expires) = match extended {
            Some(extended) => extended,
            None => {
                let catalog = archive.outline()?;
                let ttl = (started.elapsed() * OUTLINE_TTL_FACTOR).min(MAX_OUTLINE_TTL);
                (catalog, Instant::now() + ttl)
            }
        };
        let listing = list(&catalog.timelines);
        *self.outline.lock() = Some((catalog, expires));
        Ok(listing)
    }
}

/// Describes the backup's contents and age, and whether this server writes it. Without `may_list`, a cached listing
/// is used regardless of its age. `finding` is what `zooid status` says about the backup.
pub(super) fn show(
    server: &Server,
    cache: &BackupListingCache,
    may_list: bool,
    finding: Option<String>,
) -> wire::Backups {
    let Some(config) = &server.config().backup else {
        return wire::Backups {
            health: "no backup is configured: set backup.location".to_owned(),
            ..wire::Backups::default()
        };
    };
    // The lock is not held while the storage is listed.
    let cached = cache.listing.lock().clone();
    let listing = match cached {
        Some((at, listing)) if !may_list || at.elapsed() < LISTING_TTL => listing,
        _ => {
            let listing = match backup::open(config).and_then(|archive| cache.refresh(&archive)) {
                Ok(listing) => listing,
                Err(error) => wire::Backups {
                    trouble: Some(error.to_string()),
                    ..wire::Backups::default()
                },
            };
            *cache.listing.lock() = Some((Instant::now(), listing.clone()));
            listing
        }
    };
    let seen = server.backup.as_ref().map(|metrics| metrics.view());
    // The newest timeline in the listing may be a clone's, or need an earlier key.
    let restorable_ms = seen.as_ref().and_then(|seen| seen.restorable_ms);
    let age_ms = restorable_ms.map(|ms| (server.clock.now().wall_ms - ms).max(0));
    let health = match (&listing.trouble, age_ms) {
        (Some(why), _) => format!("the backup location cannot be read: {why}"),
        (_, None) => "nothing can be restored yet".to_owned(),
        _ => finding.unwrap_or_else(|| "well".to_owned()),
    };
    wire::Backups {
        location: Some(config.location.clone()),
        health,
        status: Some(BackupStatus {
            age_ms,
            writes: seen.as_ref().is_some_and(|seen| seen.writes),
            failed: seen.map(|seen| seen.failed),
        }),
        ..listing
    }
}

fn list(timelines: &[TimelineEntry]) -> wire::Backups {
    let span = |span: &zooid_backup::RestorableRange| Span {
        from_zxid: HexId(span.from),
        from_ms: span.from_ms,
        to_zxid: HexId(span.upto),
        to_ms: span.upto_ms,
    };
    // The last timeline is the one that reaches furthest.
    let newest = timelines.last();
    let snapshots = newest
        .into_iter()
        .flat_map(|line| line.snapshots.iter().rev().take(MAX_POINTS));
    let points = snapshots.map(|stored| RestorePoint {
        kind: "snapshot".to_owned(),
        zxid: HexId(stored.zxid()),
        time_ms: stored.time_ms(),
    });
    wire::Backups {
        points: Some(points.collect()),
        timeline: newest.map(|line| BackupTimeline {
            timeline: line.timeline.to_string(),
            timelines: timelines.len(),
            bytes: line.bytes,
            from_ms: line.spans.first().map(|span| span.from_ms),
            to_ms: line.spans.last().map(|span| span.upto_ms),
            restorable: line.spans.iter().map(span).collect(),
            gaps: line.gaps.iter().map(span).collect(),
        }),
        ..wire::Backups::default()
    }
}

/// Reports what a restore to a point in time would change, among the nodes that the caller may read.
pub(super) fn preview(
    server: &Server,
    visibility: &ReadPermissions<'_>,
    at: &PointInTime,
) -> Result<Preview, Problem> {
    let too_large = || {
        let why = "the tree is too large for a second copy in this server's memory: run `zooid restore --path PATH --dry-run`, \
                   which loads only that subtree";
        Problem::new(StatusCode::INSUFFICIENT_STORAGE, why)
    };
    let Some(config) = &server.config().backup else {
        return Err(Problem::new(
            StatusCode::NOT_FOUND,
            "no backup is configured (backup.location)",
        ));
    };
    let shared = &server.shared;
    let limit = second_tree::limit_now(shared, MAX_NODES);
    if !limit.allows(&shared.tree.read()) {
        return Err(too_large());
    }
    let failed = |error: &dyn std::fmt::Display| {
        let why = format!("the backup cannot be restored to {at}: {error}");
        Problem::new(StatusCode::UNPROCESSABLE_ENTITY, why)
    };
    let unreadable = |error: BackupError| failed(&error);
    let archive = backup::open(config).map_err(unreadable)?;
    let keys = archive.keys();
    if keys.encrypt() && !keys.decrypt() {
        let why = "the backup is encrypted, and this server has only the public key. For a preview, run \
                   `zooid restore --dry-run` with the secret key's --key-file";
        return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, why));
    }
    let catalog = archive.catalog_at(at, None).map_err(unreadable)?;
    let chain = catalog.chain(at, None).map_err(unreadable)?;
    // The old tree needs its own limit: after a mass deletion it is much larger than the live one.
    let target = replay_chain(&archive, &chain, Some(limit)).map_err(|error| match error {
        ChainError::TooLarge => too_large(),
        error => failed(&error),
    })?;
    let (generation, mut comparison) = {
        let live = shared.tree.read();
        (
            shared.generation(),
            RestorePreview::new(&target.tree, &live),
        )
    };
    let (mut summary, mut has_more) = (PreviewSummary::default(), true);
    let mut has_hidden_changes = false;
    // The tree lock is released between steps, so that writes continue.
    while has_more {
        let live = shared.tree.read();
        if shared.generation() != generation {
            let why = "the server's data were replaced during the preview: retry";
            return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, why));
        }
        let report = &mut |path: &str, action| match visibility.may_reach("/", path) {
            true => summary.add(path, action),
            false => has_hidden_changes = true,
        };
        has_more = comparison.step((&target.tree, &live), &|acl| visibility.allows(acl), report);
    }
    Ok(Preview {
        zxid: HexId(target.zxid),
        time_ms: target.time_ms.unwrap_or_default(),
        timeline: chain.timeline.to_string(),
        created: summary.created,
        changed: summary.changed,
        deleted: summary.deleted,
        first: summary.first.into_values().collect(),
        complete: !comparison.has_hidden_nodes() && !has_hidden_changes,
    })
}

/// Counts the changes of a preview, and keeps the first ones.
#[derive(Default)]
struct PreviewSummary {
    created: u64,
    changed: u64,
    deleted: u64,
    /// The key is the path with `/` replaced by the lowest character, which sorts depth first.
    first: BTreeMap<String, PreviewChange>,
}

impl PreviewSummary {
    fn add(&mut self, path: &str, action: RestoreAction) {
        let (count, kind) = match action {
            RestoreAction::Create => (&mut self.created, PreviewKind::Create),
            RestoreAction::Delete => (&mut self.deleted, PreviewKind::Delete),
            _ => (&mut self.changed, PreviewKind::Change),
        };
        *count += 1;
        if path.len() <= MAX_NAMED_PATH_BYTES {
            let change = PreviewChange {
                kind,
                path: path.to_owned(),
            };
            self.first.insert(path.replace('/', "\0"), change);
        }
        if self.first.len() > MAX_PATHS {
            self.first.pop_last();
        }
    }
}
