//! Runs a plan, and shrinks a failing plan to the faults that the failure needs.

use std::panic::{AssertUnwindSafe, catch_unwind};

#[cfg(feature = "mutations")]
use zooid_zab::mutations;

use super::plan::Plan;
#[cfg(feature = "mutations")]
use super::plan::Safeguard;
use super::profile::Profile;
use super::world::incidents::Incidents;
use super::world::{Simulation, SimulationStats};

/// A failed run.
#[derive(Debug, Clone)]
pub struct Failure {
    /// Its seed.
    pub seed: u64,
    /// What went wrong.
    pub why: String,
    /// The plan, perhaps with fewer faults.
    pub plan: Plan,
    /// The event log of the run.
    pub story: Vec<String>,
}

/// The result of a run.
#[derive(Debug)]
pub struct Outcome {
    /// The run's statistics.
    pub tally: SimulationStats,
    /// Why it failed, if it did.
    pub failure: Option<String>,
    /// A hash of all events, for checking determinism.
    pub trace: u64,
    /// The event log, if one was requested.
    pub story: Vec<String>,
}

/// Runs a plan to its end, with the profile that its seed selects.
pub fn run(plan: &Plan, story: bool) -> Outcome {
    run_with(plan, &Profile::of(plan), story)
}

/// Runs a plan to its end, with the safeguard in [`Plan::without`] disabled.
pub fn run_with(plan: &Plan, profile: &Profile, story: bool) -> Outcome {
    run_recorded(plan, profile, story).0
}

/// Like [`run_with`], and also returns what the clients have lost.
pub(super) fn run_recorded(plan: &Plan, profile: &Profile, story: bool) -> (Outcome, Incidents) {
    let mut world = Simulation::with_profile(plan.clone(), profile.clone(), story);
    #[cfg(feature = "mutations")]
    match plan.without {
        Some(Safeguard::Peer([one])) => mutations::disable(Some(*one)),
        Some(Safeguard::Peer([one, other, ..])) => mutations::disable_both(*one, *other),
        _ => {}
    }
    let ended = catch_unwind(AssertUnwindSafe(|| while world.step() {}));
    #[cfg(feature = "mutations")]
    if matches!(plan.without, Some(Safeguard::Peer(_))) {
        mutations::disable(None);
    }
    if let Err(panic) = ended {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        let why = format!("panic: {}", text.unwrap_or_default());
        if let Some(story) = &mut world.event_log {
            story.push(why.clone());
        }
        world.failure.get_or_insert(why);
    }
    let outcome = Outcome {
        tally: world.stats,
        failure: world.failure,
        trace: world.trace,
        story: world.event_log.unwrap_or_default(),
    };
    (outcome, world.incidents)
}

/// Removes faults for as long as the run still fails in the same way, using at most `runs`
/// attempts.
pub fn shrink(plan: &Plan, why: &str, runs: usize) -> Failure {
    let signature = signature(why);
    let mut best = plan.clone();
    let mut left = runs;
    let mut size = best.faults.len().div_ceil(2);
    while size > 0 {
        let mut at = 0;
        while at < best.faults.len() && left > 0 {
            let mut fewer = best.clone();
            let end = (at + size).min(fewer.faults.len());
            fewer.faults.drain(at..end);
            left -= 1;
            if run(&fewer, false)
                .failure
                .is_some_and(|why| self::signature(&why) == signature)
            {
                best = fewer;
            } else {
                at += size;
            }
        }
        size /= 2;
    }
    let again = run(&best, true);
    Failure {
        seed: best.seed,
        why: again.failure.unwrap_or_else(|| why.to_owned()),
        plan: best,
        story: again.story,
    }
}

/// The signature of a failure: its invariant and first words, without numbers.
fn signature(why: &str) -> String {
    let words = why
        .split_whitespace()
        .filter(|word| !word.contains(|c: char| c.is_ascii_digit()));
    let invariant = why
        .split(':')
        .find(|part| part.trim().len() <= 3)
        .unwrap_or_default();
    let words: Vec<&str> = words.take(3).collect();
    format!("{invariant} {}", words.join(" "))
}
