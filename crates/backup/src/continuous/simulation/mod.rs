//! Runs the shipped rounds of several members in virtual time, against a modelled ensemble and bucket.
//!
//! `HOURS=1000 SEED=1 cargo test -p zooid-backup --lib simulation::seeds` runs further seeds, and `TRACE=1` also prints
//! each stored object of a failing one.

mod checks;
mod faults;
mod host;
mod lost_backup;
mod objects;
mod scenario;
mod world;

use std::cell::{Cell, RefCell};
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use super::archiver::Archiver;
use super::member::ArchiverOptions;
use crate::mutations::{DISABLED, Rule};
use host::SimulatedHost;
use scenario::Scenario;
use world::{INTERVAL_MS, World};

const HOUR_MS: i64 = 3_600_000;

/// The seeds that are known to fail, each with a part of its violation. A clone's slow upload is in flight while the original
/// returns, and arrives in the timeline that the original continues. See "Timelines and clones" in `docs/reference/backup.md`.
const KNOWN_FAILURES: [(u64, &str); 1] =
    [(3743, "the original continues a timeline with the clone's")];

/// The world, and the time at which the running task continues.
struct Simulation {
    world: RefCell<World>,
    wake_ms: Cell<i64>,
}

impl Simulation {
    fn now_ms(&self) -> i64 {
        self.world.borrow().now_ms
    }

    async fn sleep(&self, ms: i64) {
        let mut has_slept = false;
        self.wake_ms.set(self.now_ms() + ms.max(1));
        let poll = |_: &mut Context<'_>| match std::mem::replace(&mut has_slept, true) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        };
        poll_fn(poll).await;
    }
}

struct Task {
    /// The server and the process that it belongs to. It ends with that process, in any request.
    process: Option<(usize, i64)>,
    wake_ms: i64,
    future: Pin<Box<dyn Future<Output = ()>>>,
}

/// Does what the runtime does with the rounds.
async fn run_process(simulation: Rc<Simulation>, server: usize, writer_id: i64) {
    let options = ArchiverOptions {
        interval_ms: INTERVAL_MS,
        snapshot_interval_ms: 300_000,
        writer_id,
    };
    let mut archiver = Archiver::new(SimulatedHost::new(simulation.clone(), server), options);
    let mut next_ms = 0;
    while !simulation.world.borrow().servers[server].is_stopping {
        if simulation.now_ms() >= next_ms && simulation.world.borrow().is_serving(server) {
            let result = archiver.round(false).await;
            next_ms = result.unwrap_or(simulation.now_ms() + INTERVAL_MS);
            // This reads the clock, which borrows the world.
            let status = archiver.status();
            checks::after_round(&mut simulation.world.borrow_mut(), server, status);
        }
        simulation
            .sleep((next_ms - simulation.now_ms()).clamp(100, 1000))
            .await;
    }
    let _ = archiver.round(true).await;
    let world = &mut simulation.world.borrow_mut();
    checks::after_stop(world, server);
    world.kill(server);
}

/// Returns the simulated time, or the first violation.
fn run(seed: u64) -> Result<i64, String> {
    run_scenario(seed, Scenario::ALL[seed as usize % Scenario::ALL.len()])
}

fn run_scenario(seed: u64, scenario: Scenario) -> Result<i64, String> {
    let simulation = Rc::new(Simulation {
        world: RefCell::new(World::new(seed, scenario)),
        wake_ms: Cell::new(0),
    });
    let task = |process, future| Task {
        process,
        wake_ms: simulation.now_ms(),
        future,
    };
    let operator: Pin<Box<dyn Future<Output = ()>>> = match scenario {
        Scenario::LostBackup => Box::pin(lost_backup::run(simulation.clone())),
        _ => Box::pin(faults::run(simulation.clone())),
    };
    let mut tasks = vec![
        task(None, operator),
        task(None, Box::pin(faults::write(simulation.clone()))),
    ];
    loop {
        let mut world = simulation.world.borrow_mut();
        if let Some(violation) = world.violation.take() {
            return Err(format!(
                "seed {seed}, {scenario:?}: {violation}\n{}",
                world.trace.join("\n")
            ));
        } else if world.has_ended {
            return Ok(world.now_ms - world::START_MS);
        }
        tasks.retain(|it| {
            it.process
                .is_none_or(|(server, id)| world.servers[server].process == Some(id))
        });
        let started = std::mem::take(&mut world.started);
        drop(world);
        for (server, id) in started {
            tasks.push(task(
                Some((server, id)),
                Box::pin(run_process(simulation.clone(), server, id)),
            ));
        }
        let next = (0..tasks.len())
            .min_by_key(|&at| tasks[at].wake_ms)
            .unwrap();
        simulation.world.borrow_mut().now_ms = tasks[next].wake_ms;
        match tasks[next]
            .future
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()))
        {
            Poll::Ready(()) => drop(tasks.remove(next)),
            Poll::Pending => tasks[next].wake_ms = simulation.wake_ms.get(),
        }
    }
}

#[test]
fn seeds() {
    let number = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let (first, hours) = (number("SEED", 0), number("HOURS", 20));
    let (mut seed, mut simulated_ms, mut violations) = (first, 0, Vec::new());
    for (known, symptom) in KNOWN_FAILURES {
        match run(known) {
            Ok(_) => violations.push(format!(
                "seed {known} passes: remove it from KNOWN_FAILURES"
            )),
            Err(violation) if violation.lines().next().unwrap().contains(symptom) => {
                println!("seed {known} fails as listed");
            }
            Err(violation) => violations.push(violation),
        }
    }
    while simulated_ms < hours as i64 * HOUR_MS {
        if KNOWN_FAILURES.iter().all(|(known, _)| *known != seed) {
            simulated_ms += run(seed).unwrap_or_else(|violation| {
                println!("{}", violation.lines().next().unwrap());
                violations.push(violation);
                HOUR_MS
            });
        }
        seed += 1;
    }
    println!(
        "seeds {first}..{seed}: {} hours, {} violations",
        simulated_ms / HOUR_MS,
        violations.len()
    );
    assert!(violations.is_empty(), "{}", violations[0]);
}

#[test]
fn seeds_that_have_found_a_fault_pass() {
    for seed in [634, 2143, 2231, 2295, 2442, 3733, 5373, 8702] {
        run(seed).unwrap();
    }
}

#[test]
fn the_absence_of_each_rule_is_noticed() {
    // Each rule has a seed that needed it when the rule was written. The search continues from there in the same scenario.
    let rules = [
        (Rule::QuorumBeforeCheckpoint, 4),
        (Rule::QuorumBeforeForeign, 4),
        (Rule::AbsentWriterIsReplaced, 0),
        (Rule::ConnectedWriterIsAwaited, 11),
        (Rule::MemberWithLogGoesFirst, 98),
        (Rule::ClaimIsReadBack, 0),
        (Rule::MembersBeginInTurn, 1),
        (Rule::UnknownTimelineIsAwaited, 2),
        (Rule::YoungerTwinEnds, 895),
        (Rule::ForeignCheckpointIsLeft, 1470),
        (Rule::IdleCloneIsLeft, 4102),
        (Rule::MixedTimelineIsClosed, 2399),
        (Rule::OtherWriterIsReported, 46),
        (Rule::RestoreAsks, 94),
        (Rule::SnapshotAfterGap, 5),
        (Rule::GapsAreFilled, 3005),
        (Rule::GapsAreRecorded, 5),
        (Rule::PredecessorIsRecorded, 125),
        (Rule::StoppingMemberUploads, 33),
    ];
    let unnoticed = rules.into_iter().filter(|&(rule, first)| {
        DISABLED.set(Some(rule));
        let mut seeds = (first..).step_by(Scenario::ALL.len()).take(500);
        let Some((seed, violation)) = seeds.find_map(|seed| Some((seed, run(seed).err()?))) else {
            return true;
        };
        println!("{rule:?}: {}", violation.lines().next().unwrap());
        DISABLED.set(None);
        run(seed).expect("the seed passes with the rule");
        false
    });
    assert_eq!(Vec::from_iter(unnoticed), []);
}

#[test]
fn a_round_lists_no_more_in_an_old_archive() {
    let cost = |age_ms| {
        let simulation = Rc::new(Simulation {
            world: RefCell::new(World::new(1, Scenario::Restarts)),
            wake_ms: Cell::new(0),
        });
        simulation.world.borrow_mut().restart_all();
        let mut costs = Vec::new();
        // Member 1 builds the archive. A new process of each member then continues it for an hour.
        for (servers, duration_ms) in [(0..1, age_ms), (0..3, HOUR_MS)] {
            let processes = servers.map(|server| {
                Box::pin(run_process(
                    simulation.clone(),
                    server,
                    duration_ms + server as i64,
                ))
            });
            let mut processes = Vec::from_iter(processes.map(|future| (0, future)));
            simulation.world.borrow_mut().bucket.cost = [0; 2];
            for _ in 0..duration_ms / 500 {
                simulation.world.borrow_mut().now_ms += 500;
                simulation.world.borrow_mut().commit(0);
                for (wake_ms, future) in processes
                    .iter_mut()
                    .filter(|(ms, _)| *ms <= simulation.now_ms())
                {
                    let _ = future
                        .as_mut()
                        .poll(&mut Context::from_waker(Waker::noop()));
                    *wake_ms = simulation.wake_ms.get();
                }
            }
            costs.push(simulation.world.borrow().bucket.cost);
        }
        costs[1]
    };
    let (young, old) = (cost(HOUR_MS / 6), cost(3 * HOUR_MS));
    for (young, old) in young.into_iter().zip(old) {
        assert!(
            young > 0 && old * 10 <= young * 12,
            "requests and names: {young} grew to {old}"
        );
    }
}
