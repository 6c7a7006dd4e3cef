//! Orders the seeds of a search for a mutation, so that a known one is tried first.

/// The seed that detects the absence of a safeguard, where the search for it is long. If a change makes an entry stale,
/// the search still runs, and prints the new seed.
const KNOWN: &[(&str, u64)] = &[
    ("BoundaryDigestsCompared", 10),
    ("BrokenStateDropped", 8),
    ("ClosingClientNeedsLease", 43),
    ("CommitAwaited", 9),
    ("DamageRecorded", 13),
    ("DamagedEpochLowered", 117),
    ("EpochAboveAll", 5),
    ("EpochGapsDetected", 44),
    ("LeaderYieldsToPromise", 224),
    ("LeaseTimeoutCloses", 20),
    ("MostCompleteWins", 60),
    ("NoSecondPromise", 67),
    ("NonVoterEndsRound", 81),
    ("PromisesInherited", 19),
    ("QuietBeforeVote", 10),
    ("RecordLoweredFirst", 9),
    ("StateBeforeRemoval", 26),
    ("TailPreserved", 7),
];

/// Yields each seed from 1 to `max_seed` once.
pub(crate) fn search_order(safeguard: &str, max_seed: u64) -> impl Iterator<Item = u64> {
    let entry = KNOWN.iter().find(|(name, _)| *name == safeguard);
    let known = entry
        .map(|(_, seed)| *seed)
        .filter(|seed| *seed <= max_seed);
    known
        .into_iter()
        .chain((1..=max_seed).filter(move |seed| Some(*seed) != known))
}
