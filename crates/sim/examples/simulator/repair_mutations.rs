//! Disables each rule of self-repair in turn, and finds a seed with which a scenario detects that.

use zooid_sim::ensemble::storage::{StorageRun, StorageScenario};
use zooid_zab::mutations::RepairSafeguard::{self, *};

use crate::detecting_seeds::search_order;
use crate::parallel::on_all_processors;

/// Each rule, followed by those that would mask its absence, and the scenario that must detect it.
const MUTATIONS: &[(&[RepairSafeguard], &str)] = &[
    (&[EmptyMemberRecovers], "Wipe/Lagging"),
    (&[FoundingWaits], "Growth/AllVoters"),
    (&[EmptyEnsembleYields], "Growth/AllVoters"),
    (&[WaitForVoters], "Wipe/Lagging"),
    (&[MostCompleteWins], "Wipe/Lagging"),
    (&[DamagedEpochLowered], "ShortFile/AllVoters"),
    (&[PromisesInherited], "Wipe/Electing"),
    (&[WitnessedPosition], "OldImage/Partitioned"),
    (&[FingerprintsCompared], "ForeignVolume/Healthy"),
    (&[CommitsCompared], "StrayRestore/Lagging"),
    (&[DetourCompared], "StandaloneDetour/Healthy"),
    (&[WaitForVoters], "StandaloneDetour/Partitioned"),
    (&[CommitAwaited], "ShortFile/AllVoters"),
    (&[CommittedKept, CommitsCompared], "OldImage/Lagging"),
    (&[DivergedMemberRecovers], "DivergedFollower/Healthy"),
    (&[StaleProvenanceDropped], "StaleRecord/Healthy"),
    (&[SyncedPositionChecked], "ShortFile/Lagging"),
    (&[DirectoriesPaired], "ForeignLog/Healthy"),
    (&[EpochGapsDetected], "MissingFile/Healthy"),
    (&[DamageRecorded], "FlippedBit/Lagging"),
    (&[StaleRecordDiscounted], "CrashAfterTrunc/Partitioned"),
    (
        &[RecordLoweredFirst, StaleRecordDiscounted],
        "CrashAfterTrunc/Partitioned",
    ),
    (&[LoggedDigestsAdvisory], "DivergedLeader/Healthy"),
    (&[TailPreserved], "CrashAfterTrunc/Partitioned"),
    (&[RecordSynced], "UnmountedLog/Healthy"),
    (&[FilesRewritten], "LiveLoss/Healthy"),
];

/// For each invariant with an exemption, a rule and a scenario whose failure must be this violation of that invariant.
/// An exemption that has grown too wide would hide it.
#[rustfmt::skip]
const EXEMPTION_BOUNDS: &[(&[RepairSafeguard], &str, &str)] = &[
    (&[BoundaryDigestsCompared], "ReleasePeriod/Healthy", "H2: the feed reported a gap"),
    (&[ReportsKeepRoles], "ForeignVolume/Healthy", "R5: the repair"),
    // While a diverged leader serves, R7 is suspended, and R3 applies.
    (&[DivergedMemberRecovers], "DivergedLeader/Healthy", "R3: server"),
    (&[IntactVoterUnrestricted], "DivergedLeader/Healthy", "R7: all voters are up"),
    // The operator resets an observer with a corrupt promise, but no voter.
    (&[LeaderYieldsToPromise], "FlippedBit/Healthy", "R5: the ensemble did not repair itself"),
];

/// Tests the rules whose name contains `only`. Returns for each whether its absence was detected.
pub(crate) fn detect(only: &str, seeds: u64) -> Vec<bool> {
    let mut mutations = Vec::from_iter(MUTATIONS.iter().map(|&(rules, name)| (rules, name, "")));
    mutations.extend(EXEMPTION_BOUNDS);
    mutations.retain(|(rules, ..)| format!("repair {rules:?}").contains(only));
    on_all_processors(&mutations, |(rules, name, violation)| {
        let scenario = StorageScenario::all()
            .into_iter()
            .find(|one| one.to_string() == *name)
            .expect("the scenario exists");
        let rule = format!("{:?}", rules[0]);
        let found = search_order(&rule, seeds).find_map(|seed| {
            let run = scenario.setup(seed);
            let why = run_without(&run, rules).filter(|why| why.contains(violation))?;
            // The failure must be due to the first rule.
            run_without(&run, &rules[1..])
                .is_none()
                .then(|| format!("{seed:>6}  {why}"))
        });
        println!(
            "{rule:<34} {name} {}",
            found.as_deref().unwrap_or("NOT FOUND")
        );
        found.is_some()
    })
}

fn run_without(run: &StorageRun, rules: &[RepairSafeguard]) -> Option<String> {
    RepairSafeguard::disable(rules.iter().copied());
    let (outcome, _) = run.run(false);
    RepairSafeguard::disable([]);
    outcome.failure
}
