//! Checks the membership and voting rules exhaustively, in a model that calls the shipped decisions.
//!
//! `simulator model [--scope small|full] [--only NAME]` explores each scenario whose name contains
//! NAME. It then disables each rule in turn, and requires a violation.

mod cache;
mod checks;
mod election;
mod scenario;
mod state;
mod steps;

use std::process::ExitCode;
use std::sync::atomic::Ordering::Relaxed;

use stateright::{Checker, HasDiscoveries, Model};
use zooid_zab::mutations::RepairSafeguard::*;

use crate::parallel::on_all_processors;
use checks::Excuse;
use scenario::{Mutation, Origin, Scenario, Scope};
use steps::Ensemble;

/// Each rule, the scenario that must detect its absence, and the invariant that fails then.
const MUTATIONS: &[(Mutation, &str, &str)] = &[
    (Mutation::StoredMembership, "reconfig 1>3", "M1"),
    (Mutation::Rule(OwnHostChecked), "reconfig reused ID", "M2"),
    (
        Mutation::Rule(EmptyEnsembleYields),
        "edit standalone>3",
        "M5",
    ),
    (Mutation::Rule(EmptyMemberRecovers), "fixed 3", "M3"),
    (Mutation::Rule(WaitForVoters), "fixed 3", "M3"),
    (Mutation::Supersedes, "reconfig after a loss", "M6"),
    (Mutation::ListsOfOthers, "edit 3>4", "M3"),
    (Mutation::Rule(CommitAwaited), "fixed 3", "M4"),
    (Mutation::Rule(DetourCompared), "fixed 3, one behind", "M3"),
    (
        Mutation::Rule(FingerprintsCompared),
        "fixed 3 and a stranger",
        "M3",
    ),
];

/// The result of one scenario.
struct Exploration {
    states: usize,
    /// The violated invariants, each with the steps that lead there.
    violations: Vec<(&'static str, String)>,
    excused: [u64; Excuse::ALL.len()],
}

pub(crate) fn main(mut args: impl Iterator<Item = String>) -> ExitCode {
    let (mut scope, mut only) = (Scope::Small, String::new());
    while let Some(arg) = args.next() {
        match (arg.as_str(), args.next().unwrap_or_default().as_str()) {
            ("--scope", "small") => scope = Scope::Small,
            ("--scope", "full") => scope = Scope::Full,
            ("--only", name) => only = name.to_owned(),
            _ => {
                eprintln!("usage: simulator model [--scope small|full] [--only NAME]");
                return ExitCode::from(2);
            }
        }
    }
    let mut scenarios = Scenario::all(scope);
    scenarios.retain(|one| one.name.contains(&only));
    let results = on_all_processors(&scenarios, |scenario| {
        let found = explore(scenario, None, None);
        println!("{:<26} {:>9} states", scenario.name, found.states);
        for (invariant, steps) in &found.violations {
            println!("FAIL {}: {invariant} after {steps}", scenario.name);
        }
        found
    });
    let states: usize = results.iter().map(|found| found.states).sum();
    println!("{states} states; these end in an excused loss:");
    for (at, excuse) in Excuse::ALL.iter().enumerate() {
        let count: u64 = results.iter().map(|found| found.excused[at]).sum();
        println!("{count:>9}  {}", excuse.name());
    }
    let mut passed = Vec::from_iter(results.iter().map(|found| found.violations.is_empty()));
    let mut mutations = MUTATIONS.to_vec();
    mutations.retain(|(mutation, ..)| format!("without {mutation:?}").contains(&only));
    passed.extend(on_all_processors(&mutations, detect));
    let failed = passed.iter().filter(|&&ok| !ok).count();
    println!("{} passed, {failed} failed", passed.len() - failed);
    ExitCode::from(u8::from(failed > 0 || passed.is_empty()))
}

fn detect(&(mutation, name, invariant): &(Mutation, &str, &'static str)) -> bool {
    let mut scenarios = Scenario::all(Scope::Full).into_iter();
    let mut scenario = scenarios
        .find(|one| one.name == name)
        .expect("the scenario exists");
    // A stranger needs a term to join, and the other rules fail after the first.
    scenario.max_terms = 1 + u8::from(scenario.origin == Origin::Stranger);
    let found = explore(&scenario, Some(mutation), Some(invariant));
    let violation = found.violations.iter().find(|it| it.0 == invariant);
    match violation {
        Some((_, steps)) => println!("without {mutation:?}, {name}: {invariant} after {steps}"),
        None => println!("FAIL without {mutation:?}, {name}: {invariant} still holds"),
    }
    violation.is_some()
}

/// Explores all states, or until the `wanted` invariant fails, which by default is any.
fn explore(
    scenario: &Scenario,
    mutation: Option<Mutation>,
    wanted: Option<&'static str>,
) -> Exploration {
    let end = wanted.map_or(HasDiscoveries::Any, |name| {
        HasDiscoveries::AnyOf([name].into())
    });
    let model = Ensemble::new(scenario.clone(), mutation);
    // Consecutive states of a depth-first search share most of their elections.
    let checker = model.checker().finish_when(end).spawn_dfs().join();
    let violations = checker.discoveries().into_iter().map(|(name, path)| {
        let steps = Vec::from_iter(path.into_actions().iter().map(ToString::to_string));
        (name, steps.join(", "))
    });
    let mut violations = Vec::from_iter(violations);
    violations.sort();
    Exploration {
        states: checker.unique_state_count(),
        violations,
        excused: checker
            .model()
            .excused
            .each_ref()
            .map(|count| count.load(Relaxed)),
    }
}
