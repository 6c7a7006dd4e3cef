//! The rules of failure detection that mutation tests can disable. They affect availability only.

/// A rule of failure detection that a mutation test can disable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DetectorSafeguard {
    /// A silent member is suspected.
    Suspicion,
    /// A member that does not hear this one counts as silent.
    TwoWayContact,
    /// A learner leaves a suspected leader only if a quorum suspects it too.
    PreVote,
    /// A leader steps down when it suspects too many followers.
    CheckQuorum,
    /// Time in which this member did not run is not counted against others.
    OwnPausesIgnored,
    /// A member that was scheduled late extends the timeout.
    LatenessMargin,
    /// The timeout grows with the round-trip time.
    RoundTripScaling,
    /// The timeout doubles after a false suspicion.
    Backoff,
    /// The timeout doubles when a synchronisation stalls a member for longer than the timeout.
    SyncBackoff,
    /// The timeout doubles when suspicion ends a role before it has served.
    AbortBackoff,
    /// A leader pings a learner whose heartbeats are late.
    QuorumLinkProbe,
    /// A silent election connection is replaced.
    Redial,
    /// A new quorum connection from a member that was unreachable replaces its old one at once.
    ReplaceSilentLink,
    /// An election does not wait for the vote of a suspected member.
    SkipSuspectedVoters,
    /// Only a reachable candidate that reaches a quorum gets votes.
    ConstrainedElection,
    /// A member that cannot hear a quorum joins a leader that can.
    JoinThroughHub,
    /// A leader hands over to a follower that reaches more voters.
    ChainHandOver,
    /// A leader hands over if only its own disk is stalled or slow.
    DiskHandOver,
    /// A leader steps down on request only once its successor has responded.
    SuccessorResponds,
    /// A follower with a stalled disk keeps its connection while its backlog is bounded.
    StalledFollowerKept,
    /// A member that cannot serve reports that it is isolated.
    Isolation,
}

#[cfg(feature = "mutations")]
thread_local! {
    static DISABLED: std::cell::Cell<Option<DetectorSafeguard>> = const { std::cell::Cell::new(None) };
}

impl DetectorSafeguard {
    /// Disables one rule for all peers on this thread. `None` enables all of them again.
    #[cfg(feature = "mutations")]
    pub fn disable(guard: Option<DetectorSafeguard>) {
        DISABLED.set(guard);
    }

    #[inline]
    pub(crate) fn applies(self) -> bool {
        #[cfg(feature = "mutations")]
        return DISABLED.get() != Some(self);
        #[cfg(not(feature = "mutations"))]
        true
    }
}
