//! Deterministic simulation of the recipes. It runs the real client session and driver against a
//! server without sockets, over a network that drops, disconnects, delays and stalls. A seed
//! determines the entire run.
//!
//! `SEED=7 cargo test -p zooid-recipes --test it mutex` replays one run and prints its log.
//! `SEEDS=100000` increases the number of runs. To add a recipe, write a case like those in `held`
//! for [`sweep`], and one like those in `steps` for [`sweep_steps`].

mod held;
mod judge;
mod plain;
mod server;
mod shared;
mod steps;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use world::{FAULTS, STEPS, World};

/// The limit on a run's simulated time. A party that has not finished by then is considered hung.
const LIMIT: Duration = Duration::from_secs(1800);

/// Runs a case for many seeds. `case` returns when all parties have finished, and panics on
/// failure.
pub(crate) fn sweep<F>(seeds: u64, case: impl Fn(Arc<World>) -> F)
where
    F: Future<Output = ()>,
{
    if let Some(seed) = number("SEED") {
        return println!("{}", passing(seed, &case).log().join("\n"));
    }
    for seed in (0..number("SEEDS").unwrap_or(seeds)).step_by(stride()) {
        passing(seed, &case);
    }
}

/// Runs a case with each fault at each message of the party that [`World::begin_steps`] selects. A
/// round ends at the first message that the party does not reach. With `SEEDS`, further rounds use
/// different delays until that many runs have hit their fault.
pub(crate) fn sweep_steps<F>(name: &str, case: impl Fn(Arc<World>) -> F)
where
    F: Future<Output = ()>,
{
    if number("SEED").is_some() {
        return sweep(1, case);
    }
    let (mut hurt, mut expired, mut longest) = (0, 0, 0);
    let mut rounds = 0..;
    while hurt < number("SEEDS").unwrap_or(1) {
        let round = rounds.next().expect("they have no end");
        let steps = (0..STEPS).step_by(stride()).find(|step| {
            let before = hurt;
            let first = (round * STEPS + step) * FAULTS;
            for seed in first..first + FAULTS {
                let steps = passing(seed, &case).steps();
                hurt += u64::from(steps.is_hurt);
                expired += u64::from(steps.has_expired);
            }
            hurt == before
        });
        longest = longest.max(steps.expect("the party comes to an end"));
        assert!(expired > 0, "no fault has cost a session");
    }
    println!("{name}: {hurt} seeds, {expired} lost the session, up to {longest} steps");
}

/// A sampled run of `cargo xtask test` takes every third seed and step.
fn stride() -> usize {
    if number("INTEROP_SAMPLE") == Some(1) {
        3
    } else {
        1
    }
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// Runs a case that must pass and returns its final state.
fn passing<F>(seed: u64, case: &impl Fn(Arc<World>) -> F) -> Arc<World>
where
    F: Future<Output = ()>,
{
    let (world, passed) = run(seed, case);
    if !passed {
        println!("{}", world.log().join("\n"));
        panic!("seed {seed} fails: repeat it with SEED={seed}");
    }
    if seed < 2 {
        let (log, again) = (world.log(), run(seed, case).0.log());
        let differs = log.iter().zip(&again).find(|(one, other)| one != other);
        assert_eq!(differs, None, "the same seed {seed} is another run");
    }
    world
}

fn run<F>(seed: u64, case: &impl Fn(Arc<World>) -> F) -> (Arc<World>, bool)
where
    F: Future<Output = ()>,
{
    zooid_recipes::seed_names(seed);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime without sockets needs nothing");
    let mut world = None;
    let result = catch_unwind(AssertUnwindSafe(|| {
        runtime.block_on(async {
            let world = world.insert(World::new(seed)).clone();
            let done = tokio::time::timeout(LIMIT, case(world)).await;
            assert!(done.is_ok(), "some party still waits after {LIMIT:?}");
        });
    }));
    (world.expect("a world can be made"), result.is_ok())
}
