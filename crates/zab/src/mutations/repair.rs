//! The rules of self-repair that mutation tests can disable.

/// A rule of self-repair that a mutation test can disable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RepairSafeguard {
    /// An empty member recovers if another voter has a history.
    EmptyMemberRecovers,
    /// Empty members wait for the other voters before they found an ensemble.
    FoundingWaits,
    /// A history that has never changed a node gives way to one that has.
    EmptyEnsembleYields,
    /// An unproven voter abstains while a listed voter is absent.
    WaitForVoters,
    /// A recovering member supports only the most complete history.
    MostCompleteWins,
    /// A damaged member votes with the epoch of the data that it still has.
    DamagedEpochLowered,
    /// A recovering member keeps the promises that it may have forgotten.
    PromisesInherited,
    /// A member recovers if another has seen it at a later position.
    WitnessedPosition,
    /// Histories conflict if an epoch began with different transactions.
    FingerprintsCompared,
    /// Histories conflict if one lacks what the other has committed.
    CommitsCompared,
    /// Histories conflict if a standalone server has continued one of them.
    DetourCompared,
    /// A learner refuses to discard a transaction that it knows to be committed.
    CommittedKept,
    /// A member whose digest differs from a quorum's recovers.
    DivergedMemberRecovers,
    /// A provenance that no longer describes the data is discarded.
    StaleProvenanceDropped,
    /// Data that ends before the recorded position is damaged (`node::startup`).
    SyncedPositionChecked,
    /// Logs that were written beside another `dataDir` are not replayed (`node::startup`).
    DirectoriesPaired,
    /// Missing transactions at the end of an epoch are damage (`node::continuity`).
    EpochGapsDetected,
    /// A member with damaged files becomes recovering (`node::startup`).
    DamageRecorded,
    /// A truncation that the record has missed is no damage (`node::startup`).
    StaleRecordDiscounted,
    /// The record is lowered durably before data is cut (`node::disk`).
    RecordLoweredFirst,
    /// A wrong digest in the log stops neither a member's start nor a truncation.
    LoggedDigestsAdvisory,
    /// A tail that is not known to be committed is saved before it is cut (`node::disk`).
    TailPreserved,
    /// Lost or damaged files are rewritten from memory (`node::disk`).
    FilesRewritten,
    /// The record becomes durable while the server runs (`node::scrub`).
    RecordSynced,
    /// A member takes a snapshot instead of transactions that precede an epoch in which it has served.
    EmptyTreeReplaced,
    /// An unused restore reports the epochs before its fork.
    RestoreOriginReported,
    /// Scrubbing includes a log that startup reads without replaying it (`node::storage`).
    CoveredLogScrubbed,
    /// A detour is recorded even if the member has not served in its last epoch (`node::startup`).
    DetourRecorded,
    /// A voter with data follows no leader that it knows only from the votes of others.
    LeaderHeardFirst,
    /// An observer with a digest mismatch connects to all voters, to receive their digests.
    ObserverReconnects,
    /// Transactions beyond a leader's snapshot are preserved even if they changed no node (`node::disk`).
    RewoundTailPreserved,
    /// A learner at zxid 0 gets a snapshot, unless its master is empty too.
    ZeroGetsSnapshot,
    /// No voter supports a candidate that lacks a commit which a voter has recorded.
    CommitAwaited,
    /// A server accepts no membership that gives its ID to another host.
    OwnHostChecked,
    /// A caller with another address does not replace a member's live connection.
    StrangerRefused,
    /// An unrecorded epoch boundary is a gap only if the digests show one (`node::feed`).
    BoundaryDigestsCompared,
    /// Another member's report restarts an election, but ends no role.
    ReportsKeepRoles,
    /// An intact voter does not wait for a recovering one.
    IntactVoterUnrestricted,
    /// A leader steps down for a voter that has accepted a later epoch.
    LeaderYieldsToPromise,
}

#[cfg(feature = "mutations")]
thread_local! {
    static DISABLED: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

impl RepairSafeguard {
    /// Disables exactly these rules for all servers on this thread.
    #[cfg(feature = "mutations")]
    pub fn disable(guards: impl IntoIterator<Item = RepairSafeguard>) {
        DISABLED.set((guards.into_iter()).fold(0, |mask, guard| mask | 1 << guard as u32));
    }

    /// Whether the rule is enabled. Without the feature `mutations`, it always is.
    #[inline]
    pub fn applies(self) -> bool {
        #[cfg(feature = "mutations")]
        return DISABLED.get() & 1 << self as u32 == 0;
        #[cfg(not(feature = "mutations"))]
        true
    }
}
