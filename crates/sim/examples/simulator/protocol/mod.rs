//! Explores the orders of messages, disk operations and faults among three shipped peers exhaustively.
//!
//! `simulator protocol [--scope small|full] [--only NAME]` explores each scenario whose name contains
//! NAME. It then disables each rule in turn, and requires a violation.

mod checks;
mod ensemble;
mod network;
mod scenario;
mod server;
mod server_graph;
mod storage;

use std::process::ExitCode;

use stateright::{Checker, HasDiscoveries, Model};
use zooid_zab::mutations::PeerSafeguard::{self, *};

use crate::parallel::on_all_processors;
use checks::{Coverage, Invariant};
use ensemble::Ensemble;
use scenario::{Scenario, Scope};

/// Each rule, the scenario that must detect its absence, and the invariant that fails then.
#[rustfmt::skip]
const MUTATIONS: &[(PeerSafeguard, &str, Invariant)] = &[
    (AckAfterFlush, "two writes", Invariant::Durable),
    (OwnAckAfterFlush, "two writes", Invariant::Durable),
    (CommitNeedsQuorum, "two writes", Invariant::Durable),
    (LoggedAfterFlush, "two writes", Invariant::Durable),
    (ApplyAfterFlush, "two writes", Invariant::Durable),
    (LoggedNeedsQuorum, "weights", Invariant::Durable),
    (RejoinAcknowledges, "a restart and a fault", Invariant::NothingLost),
    (SyncAwaitsDecided, "a rollback and a fault", Invariant::NothingLost),
    (SyncAwaitsDecided, "a plain follower and a fault", Invariant::NothingLost),
    (LoggedAfterAnswers, "pipelined sync", Invariant::Ordered),
    (BarrierAwaitsProposals, "leader's barrier", Invariant::Fresh),
    (SyncNeedsQuorum, "deposed leader's sync", Invariant::Fresh),
    (SyncNeedsQuorum, "deposed leader's follower", Invariant::Fresh),
    (BarrierNeedsQuorum, "deposed leader's barrier", Invariant::Fresh),
    (RoundAfterRequest, "deposed leader's round", Invariant::Fresh),
    (PositionsCompared, "leader's restart", Invariant::NothingLost),
    (EpochAfterHistory, "two faults", Invariant::NothingLost),
    (HistoryAckAfterFlush, "two faults", Invariant::Durable),
    (HistoryNeedsQuorum, "two faults", Invariant::Durable),
    (ServeAfterUpToDate, "two faults", Invariant::Durable),
];

/// The result of one scenario.
struct Exploration {
    states: usize,
    /// The violated invariants, each with the steps that lead there.
    violations: Vec<(&'static str, String)>,
    /// What the scenario is for, but no state has shown.
    missed: Vec<Coverage>,
}

pub(crate) fn main(mut args: impl Iterator<Item = String>) -> ExitCode {
    let (mut scope, mut only) = (Scope::Small, String::new());
    while let Some(arg) = args.next() {
        match (arg.as_str(), args.next().unwrap_or_default().as_str()) {
            ("--scope", "small") => scope = Scope::Small,
            ("--scope", "full") => scope = Scope::Full,
            ("--only", name) => only = name.to_owned(),
            _ => {
                eprintln!("usage: simulator protocol [--scope small|full] [--only NAME]");
                return ExitCode::from(2);
            }
        }
    }
    let mut scenarios = Scenario::all(scope);
    scenarios.retain(|one| one.name.contains(&only));
    let mut passed = on_all_processors(&scenarios, verify);
    let mut mutations = MUTATIONS.to_vec();
    mutations.retain(|(rule, ..)| format!("without {rule:?}").contains(&only));
    passed.extend(on_all_processors(&mutations, detect));
    let failed = passed.iter().filter(|&&ok| !ok).count();
    println!("{} passed, {failed} failed", passed.len() - failed);
    ExitCode::from(u8::from(failed > 0 || passed.is_empty()))
}

fn verify(scenario: &Scenario) -> bool {
    let (name, found) = (scenario.name, explore(scenario, None));
    println!("{name:<34} {:>9} states", found.states);
    for (invariant, steps) in &found.violations {
        println!("FAIL {name}: {invariant} after {steps}");
    }
    for coverage in &found.missed {
        println!("FAIL {name}: no state shows {coverage:?}");
    }
    found.violations.is_empty() && found.missed.is_empty()
}

fn detect(&(rule, name, invariant): &(PeerSafeguard, &str, Invariant)) -> bool {
    let mut scenarios = Scenario::all(Scope::Full).into_iter();
    let scenario = scenarios.find(|one| one.name == name);
    let found = explore(&scenario.expect("it exists"), Some((rule, invariant)));
    let invariant = invariant.name();
    let violation = found.violations.iter().find(|it| it.0 == invariant);
    match violation {
        Some((_, steps)) => println!("without {rule:?}, {name}: {invariant} after {steps}"),
        None => println!("FAIL without {rule:?}, {name}: {invariant} still holds"),
    }
    violation.is_some()
}

/// Explores all states, or until an invariant fails: any, or else that of the `mutation`.
fn explore(scenario: &Scenario, mutation: Option<(PeerSafeguard, Invariant)>) -> Exploration {
    let end = mutation.map_or(HasDiscoveries::Any, |(_, invariant)| {
        HasDiscoveries::AnyOf([invariant.name()].into())
    });
    let model = Ensemble::new(scenario.clone(), mutation.map(|(rule, _)| rule));
    // A depth-first search mostly continues with the peers that it has just used.
    let checker = model.checker().finish_when(end).spawn_dfs().join();
    let violations = checker.discoveries().into_iter().map(|(name, path)| {
        let steps = Vec::from_iter(path.into_actions().iter().map(ToString::to_string));
        (name, steps.join(", "))
    });
    let mut missed = scenario.shows.to_vec();
    missed.retain(|&coverage| !checker.model().has_shown(coverage));
    Exploration {
        states: checker.unique_state_count(),
        violations: Vec::from_iter(violations),
        missed,
    }
}
