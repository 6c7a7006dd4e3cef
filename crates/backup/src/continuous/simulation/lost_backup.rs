//! Removes the objects of a running backup, returns them, and checks what the members report.
//!
//! `SEED=100 SEEDS=3000 cargo test -p zooid-backup --lib a_loss_is_a_gap` runs further seeds.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::faults::Operator;
use super::scenario::Scenario;
use super::world::{INTERVAL_MS, ORIGINAL, RETENTION_MS, StoredTimeline, World};
use super::{Simulation, checks, run_scenario};
use crate::catalog::TimelineEntry;
use crate::mutations::{DISABLED, Rule};
use crate::names::Timeline;

/// The delay that the manual states.
const REPORT_DELAY_MS: i64 = 70 * INTERVAL_MS;

pub(super) async fn run(simulation: Rc<Simulation>) {
    let operator = Operator(simulation);
    let is_expiry = operator.act(|world| {
        world.restart_all();
        world.commit(ORIGINAL);
        (0..3).for_each(|server| world.catch_up(server));
        world.ensembles[ORIGINAL].is_idle = world.chance(20);
        world.chance(10)
    });
    operator.0.sleep(60_000).await;
    operator.wait_up_to(900_000).await;
    operator.act(|world| world.ensembles[ORIGINAL].is_idle |= is_expiry || world.chance(40));
    match is_expiry {
        true => expire(&operator).await,
        false => lose(&operator).await,
    }
    operator.act(|world| world.has_ended = true);
}

/// A lifecycle rule deletes every object of an idle ensemble but the checkpoint.
async fn expire(operator: &Operator) {
    operator.0.sleep(RETENTION_MS + 600_000).await;
    operator.act(|world| {
        world.note("expire".to_owned());
        world.may_miss_loss = true;
        for stored in world.bucket.timelines.values_mut() {
            stored.segments.clear();
            stored.snapshots.clear();
        }
    });
    operator.0.sleep(REPORT_DELAY_MS).await;
    operator.act(|world| require_report(world, None));
}

async fn lose(operator: &Operator) {
    operator.wait_up_to(400_000).await;
    let (volume, lost_ms) = swap(operator, BTreeMap::new()).await;
    operator.act(|world| require_report(world, Some(lost_ms)));

    // The report outlives the processes that saw the loss.
    if operator.act(|world| world.chance(50)) {
        operator.act(|world| (0..3).for_each(|server| world.kill(server)));
        operator.act(World::restart_all);
        operator.0.sleep(REPORT_DELAY_MS).await;
        operator.act(|world| require_report(world, Some(lost_ms)));
    }

    swap(operator, volume).await;
    operator.act(|world| {
        let mut gaps = world.bucket.timelines.iter().flat_map(|(timeline, it)| {
            let objects = it.snapshots.values().chain(it.segments.values()).cloned();
            TimelineEntry::new(timeline.clone(), objects.collect(), None).gaps
        });
        let has_gap = gaps.next().is_some();
        require_report(world, has_gap.then_some(lost_ms - 2 * INTERVAL_MS));
    });
}

/// Replaces the objects at a random point of a round, sometimes restarts a member, and waits for the report.
async fn swap(
    operator: &Operator,
    objects: BTreeMap<Timeline, StoredTimeline>,
) -> (BTreeMap<Timeline, StoredTimeline>, i64) {
    operator.wait_up_to(INTERVAL_MS).await;
    let is_return = !objects.is_empty();
    let previous = operator.act(|world| {
        world.note(format!("mount {} timelines", objects.len()));
        world.may_miss_loss = true;
        let previous = std::mem::replace(&mut world.bucket.timelines, objects);
        (previous, world.now_ms)
    });
    // A round in progress can overwrite the returning checkpoint. Only an older snapshot then shows that nothing is lost.
    operator.0.sleep(500).await;
    operator.act(|world| {
        let is_overwritten = |it: &StoredTimeline| {
            let contents = (it.checkpoint.as_ref()).and_then(|(_, it)| it.contents.as_ref());
            it.snapshots.len() == 1 && contents.is_some_and(|it| it.predecessor.is_some())
        };
        world.is_ambiguous |= is_return && world.bucket.timelines.values().any(is_overwritten);
    });
    if operator.act(|world| world.chance(30)) {
        operator.take_down(operator.victim()).await;
        operator.wait_up_to(30_000).await;
        operator.act(World::restart_all);
    }
    operator.0.sleep(REPORT_DELAY_MS).await;
    operator.act(|world| world.may_miss_loss = false);
    previous
}

/// Each member knows of a recent point that restores. It reports a gap that ends after `gap_after_ms`, or else none.
fn require_report(world: &mut World, gap_after_ms: Option<i64>) {
    let recent_ms = world.now_ms - 4 * INTERVAL_MS;
    let txns = &world.ensembles[ORIGINAL].txns;
    let recent = txns.iter().rfind(|it| it.fingerprint.time_ms < recent_ms);
    let recent = recent.map_or(0, |it| it.zxid);
    for server in 0..3 {
        let status = world.servers[server].status.clone();
        let stored = (status.timeline.as_ref()).and_then(|it| world.bucket.timelines.get(it));
        let restores = stored.is_some_and(|it| checks::reaches(world, it, recent));
        let is_true = match gap_after_ms {
            _ if world.is_ambiguous => true,
            Some(_) => status.gap_end_ms >= gap_after_ms,
            None => status.gap_end_ms.is_none(),
        };
        world.require(restores && status.restorable_ms > recent_ms && is_true, || {
            format!("{server} restores: {restores}, expected a gap after {gap_after_ms:?}: {status:?}")
        });
    }
}

fn violations() -> impl Iterator<Item = String> {
    let number = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let first = number("SEED", 0);
    (first..first + number("SEEDS", 100))
        .filter_map(|seed| run_scenario(seed, Scenario::LostBackup).err())
}

#[test]
fn a_loss_is_a_gap_until_the_objects_return() {
    let violations = Vec::from_iter(violations());
    for violation in &violations {
        println!("{}", violation.lines().next().unwrap());
    }
    assert!(violations.is_empty(), "{}", violations[0]);
}

#[test]
fn the_absence_of_each_rule_is_noticed() {
    for rule in [Rule::LossIsRecorded, Rule::OlderCheckpointIsResumed] {
        DISABLED.set(Some(rule));
        assert!(violations().next().is_some(), "{rule:?}");
    }
}
