//! Storage faults in ensembles. The part `simulation` runs every scenario, and the mutations.

use zooid_sim::ensemble::storage::{StorageRun, StorageScenario};

fn setup(name: &str) -> StorageRun {
    let mut all = StorageScenario::all().into_iter();
    let scenario = all.find(|one| one.to_string() == name);
    scenario.expect("the scenario exists").setup(1)
}

#[test]
fn a_wipe_beside_a_lagging_member_fails_only_without_the_protections() {
    let run = setup("Wipe/Lagging");
    let (outcome, endings) = run.run(false);
    assert_eq!((outcome.failure, endings.episodes()), (None, 1));
    let (outcome, _) = run.unprotected().run(false);
    let why = outcome.failure.expect("writes are lost");
    assert!(why.contains("R1: "), "{why}");
}

#[test]
fn the_same_seed_is_the_same_run() {
    let run = setup("ForeignLog/Lagging");
    assert_eq!(run.run(false).0.trace, run.run(false).0.trace);
}

/// Two voters open their election connection between two roles, and the leader later diverges.
#[test]
fn voters_exchange_reports_without_fast_failover() {
    assert_eq!(StorageRun::random(151).run(false).0.failure, None);
}
