//! Compares what the members claim and report with the transactions and the objects.

use super::scenario::Scenario;
use super::world::{CLONE, INTERVAL_MS, ORIGINAL, START_MS, StoredTimeline, World, last_upto};
use crate::catalog::{Catalog, TimelineEntry};
use crate::continuous::machine::ArchiverStatus;
use crate::names::BackupObject;
use crate::point_in_time::PointInTime;
use crate::timeline_relations::TimelineRelations;

/// Whether an object has the original's data.
fn is_original(world: &World, object: &BackupObject) -> bool {
    let last = last_upto(&world.ensembles[ORIGINAL].txns, object.upto());
    last.is_some_and(|it| it.fingerprint.checksum == object.checksum)
}

/// Whether the original's objects in a timeline restore a state at or after `zxid`.
pub(super) fn reaches(world: &World, stored: &StoredTimeline, zxid: i64) -> bool {
    let mut snapshots = stored
        .snapshots
        .values()
        .rev()
        .filter(|it| is_original(world, it));
    let Some(mut end) = snapshots.next().map(BackupObject::upto) else {
        return false;
    };
    for segment in stored.segments.values() {
        if segment.upto() > end && segment.zxid() <= end && is_original(world, segment) {
            end = segment.upto();
        }
    }
    end >= zxid
}

/// A claimed point restores, and members change roles only for a reason.
pub(super) fn after_round(world: &mut World, server: usize, status: ArchiverStatus) {
    let previous = std::mem::replace(&mut world.servers[server].status, status.clone());
    if world.servers[server].ensemble != ORIGINAL {
        return;
    }
    if status.writes && !previous.writes {
        world.note(format!("{server} writes {:?}", status.timeline));
        world.takeovers += 1;
        let writers = world
            .servers
            .iter()
            .filter(|it| it.status.writes && !it.is_stopping)
            .count();
        let is_orderly = match world.scenario {
            Scenario::FullRestarts => writers == 1,
            Scenario::SlowStore => world.takeovers == 1,
            _ => true,
        };
        world.require(is_orderly, || {
            format!("{server} has displaced a writer that works")
        });
    }
    if world.ensembles.len() == 1 {
        world.require(status.other_writer.is_none(), || {
            format!("{server} suspects a clone: {status:?}")
        });
    }
    let stored = status
        .timeline
        .as_ref()
        .and_then(|it| world.bucket.timelines.get(it));
    let is_new_claim = status.restorable_ms > previous.restorable_ms && !world.may_miss_loss;
    if !is_new_claim {
        return;
    }
    let Some(stored) = stored else {
        return;
    };
    let txns = &world.ensembles[ORIGINAL].txns;
    let claimed =
        txns[..txns.partition_point(|it| it.fingerprint.time_ms < status.restorable_ms)].last();
    let claimed = claimed.map_or(0, |it| it.zxid);
    // A member on standby repeats an idle clone's claim for two rounds.
    let is_true =
        reaches(world, stored, claimed) || !status.writes && stored.authors.contains(&CLONE);
    let gaps = stored
        .checkpoint
        .as_ref()
        .and_then(|(_, details)| details.contents.as_ref())
        .map(|it| it.gaps.clone());
    world.require(is_true, || {
        format!("{server} claims {claimed:#x}, which does not restore: {status:?}")
    });
    let has_gap = gaps.as_ref().is_some_and(|it| !it.is_empty());
    world.require(!has_gap || world.scenario.loses_logs(), || {
        format!("a needless gap: {gaps:x?}")
    });
}

/// A member that stops leaves no transaction behind.
pub(super) fn after_stop(world: &mut World, server: usize) {
    if world.scenario == Scenario::Restarts {
        let last = world.txns(server).last().map_or(0, |it| it.zxid);
        world.require(world.archived >= last, || {
            format!("{server} has stopped without archiving {last:#x}")
        });
    }
}

/// A writer resumes in time.
pub(super) fn progress(world: &mut World) {
    let limit_ms = match world.scenario {
        Scenario::FullRestarts => 2 * INTERVAL_MS,
        Scenario::Restarts | Scenario::SlowStore => 3 * INTERVAL_MS,
        Scenario::Partitions => 5 * INTERVAL_MS,
        _ => 36 * INTERVAL_MS,
    };
    let txns = &world.ensembles[ORIGINAL].txns;
    let next = txns
        .get(txns.partition_point(|it| it.zxid <= world.archived))
        .copied();
    if let Some((txn, calm_ms)) = next.zip(world.calm_since_ms) {
        let waited_ms = world.now_ms - calm_ms.max(txn.fingerprint.time_ms);
        world.require(waited_ms <= limit_ms, || {
            format!("{:#x} is not archived after {waited_ms} ms", txn.zxid)
        });
    }
}

pub(super) fn at_end(world: &mut World) {
    let stored = &world.bucket.timelines;
    let objects = stored
        .values()
        .flat_map(|it| it.snapshots.values().chain(it.segments.values()));
    let marks = stored.iter().filter_map(|(timeline, it)| {
        let (checkpoint, _) = it.checkpoint.clone()?;
        Some((
            timeline.clone(),
            checkpoint.progress,
            checkpoint.continued_in,
        ))
    });
    let catalog = Catalog::new(objects.cloned(), marks.collect(), Vec::new());
    let read = |timeline: &_| {
        Ok(stored[timeline]
            .checkpoint
            .clone()
            .map(|(_, details)| details))
    };
    let relations = TimelineRelations::new(&catalog, read).unwrap();
    let result = current_timeline(world, &catalog).and_then(|current| {
        missing_periods(world, &catalog, &relations)?;
        reported_gaps(world, current, &relations)?;
        clones(world, &catalog, current, &relations)
    });
    world.require(result.is_ok(), || result.clone().unwrap_err());
    world.has_ended = true;
}

/// All members agree on one timeline, which restores the present.
fn current_timeline<'a>(world: &World, catalog: &'a Catalog) -> Result<&'a TimelineEntry, String> {
    let statuses = Vec::from_iter(world.servers[..3].iter().map(|it| &it.status));
    let is_current = |it: &&ArchiverStatus| {
        it.timeline == statuses[0].timeline && it.restorable_ms > world.now_ms - 3 * INTERVAL_MS
    };
    if !statuses.iter().all(is_current) || statuses.iter().filter(|it| it.writes).count() != 1 {
        return Err(format!("the members have not settled: {statuses:?}"));
    }
    if !world.scenario.loses_logs() && world.bucket.timelines.len() > 1 {
        return Err(format!(
            "a needless timeline: {:?}",
            world.bucket.timelines.keys()
        ));
    }
    let chain = catalog
        .chain(&PointInTime::Latest, statuses[0].timeline.as_ref())
        .map_err(|it| it.to_string())?;
    let objects = Vec::from_iter([&chain.snapshot].into_iter().chain(&chain.pieces));
    let is_recent = objects
        .last()
        .is_some_and(|it| it.time_ms() > world.now_ms - 3 * INTERVAL_MS);
    match is_recent && objects.iter().all(|it| is_original(world, it)) {
        true => Ok(catalog
            .timelines
            .iter()
            .find(|it| it.timeline == chain.timeline)
            .unwrap()),
        false => Err(format!("the latest point does not restore: {chain:x?}")),
    }
}

/// Each transaction since the first snapshot can be restored, or `verify` reports its period.
fn missing_periods(
    world: &World,
    catalog: &Catalog,
    relations: &TimelineRelations<'_>,
) -> Result<(), String> {
    let mut ranges = Vec::new();
    for line in &catalog.timelines {
        for span in &line.spans {
            let chain = line.full_chain(span).unwrap();
            let mut objects = [&chain.snapshot].into_iter().chain(&chain.pieces);
            // A clone's first segment can begin with the original's transactions.
            let end = match objects.find(|it| !is_original(world, it)) {
                Some(object) => object.upto().min(world.cloned_at),
                None => span.upto,
            };
            ranges.push((span.from, end));
        }
    }
    let first = ranges.iter().map(|it| it.0).min().unwrap_or(0);
    for line in &catalog.timelines {
        ranges.extend(line.gaps.iter().map(|gap| (gap.from, gap.upto)));
        ranges.extend(
            relations
                .gap_before(line)
                .map(|(_, gap)| (gap.after, gap.upto)),
        );
    }
    let is_accounted_for = |zxid| {
        ranges
            .iter()
            .any(|(from, upto)| (*from..=*upto).contains(&zxid))
    };
    let txns = world.ensembles[ORIGINAL].txns.iter().map(|it| it.zxid);
    match txns
        .filter(|zxid| (first..=world.archived).contains(zxid))
        .find(|zxid| !is_accounted_for(*zxid))
    {
        Some(zxid) => Err(format!(
            "{zxid:#x} is missing without a report: {ranges:x?}"
        )),
        None => Ok(()),
    }
}

/// Each member reports a gap exactly if there is one, and none could fill it.
fn reported_gaps(
    world: &World,
    current: &TimelineEntry,
    relations: &TimelineRelations<'_>,
) -> Result<(), String> {
    let before = relations.gap_before(current);
    for server in 0..3 {
        let is_reported = world.servers[server].status.gap_end_ms.is_some();
        if is_reported == (current.gaps.is_empty() && before.is_none()) {
            return Err(format!(
                "{server} reports a gap: {is_reported}, but there are {:x?} and {before:x?}",
                current.gaps
            ));
        }
        let first_logged = world.log(server).first().map_or(i64::MAX, |it| it.zxid);
        if let Some(gap) = current.gaps.last().filter(|gap| first_logged <= gap.from) {
            return Err(format!("{server} has the log of {gap:x?}"));
        }
    }
    Ok(())
}

/// A running clone is reported, the current timeline has none of its data, and no restore takes a clone's data without asking.
fn clones(
    world: &World,
    catalog: &Catalog,
    current: &TimelineEntry,
    relations: &TimelineRelations<'_>,
) -> Result<(), String> {
    let has_clone = world.servers[3..].iter().any(|it| it.status.writes);
    if has_clone
        && world.servers[..3]
            .iter()
            .any(|it| it.status.other_writer.is_none())
    {
        return Err(format!(
            "the clone beside {} is not reported",
            current.timeline
        ));
    }
    let stored = &world.bucket.timelines[&current.timeline];
    let mut objects = stored.snapshots.values().chain(stored.segments.values());
    if let Some(object) = objects.find(|it| !is_original(world, it)) {
        return Err(format!(
            "the original continues a timeline with the clone's {object:x?}"
        ));
    }
    let times = (START_MS..world.now_ms)
        .step_by(7000)
        .take_while(|_| world.ensembles.len() > CLONE);
    for at in times.map(PointInTime::Time).chain([PointInTime::Latest]) {
        let Ok(chain) = catalog.chain(&at, None) else {
            continue;
        };
        let is_applied =
            |it: &&BackupObject| !matches!(at, PointInTime::Time(ms) if it.time_ms() > ms);
        let mut objects = chain
            .pieces
            .iter()
            .filter(is_applied)
            .chain([&chain.snapshot]);
        if !objects.all(|it| is_original(world, it))
            && relations.alternatives(&chain, world.now_ms).is_empty()
        {
            return Err(format!(
                "a restore of {at:?} takes the clone's data from {}",
                chain.timeline
            ));
        }
    }
    Ok(())
}
