//! Protocol safeguards that mutation tests can disable, to verify that the checks detect their
//! absence. Without the feature `mutations` none can be disabled, and every query is a compile-time
//! constant.

mod detector;
mod repair;
pub(crate) mod report;

#[cfg(feature = "mutations")]
use std::cell::Cell;

pub use detector::DetectorSafeguard;
pub use repair::RepairSafeguard;

/// A safeguard that a mutation test can disable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerSafeguard {
    /// A follower acknowledges a proposal only once it is durable.
    AckAfterFlush,
    /// A learner acknowledges NEWLEADER only once the history and the epoch are durable.
    HistoryAckAfterFlush,
    /// `currentEpoch` is written after the history of that epoch.
    EpochAfterHistory,
    /// A leader counts its own acknowledgement only once the proposal is durable.
    OwnAckAfterFlush,
    /// A joining learner is sent the outstanding proposals.
    OutstandingForwarded,
    /// Outstanding proposals are sent after NEWLEADER, whereas Java sends them before it.
    OutstandingBehind,
    /// A COMMIT received between NEWLEADER and UPTODATE is honoured.
    EarlyCommitKept,
    /// A leader does not synchronize a learner from log entries that precede an installed snapshot.
    BarrierAtState,
    /// A peer votes only after the disk operations of its previous role have completed.
    QuietBeforeVote,
    /// ACKEPOCH is sent only once the accepted epoch is durable.
    PromiseAfterFlush,
    /// LEADERINFO announces an epoch only once it is durable.
    LeaderInfoAfterFlush,
    /// A learner does not promise an epoch that it has already accepted.
    NoSecondPromise,
    /// The new epoch is greater than every accepted epoch reported to the leader.
    EpochAboveAll,
    /// Only voters count towards the quorum that establishes an epoch.
    VotersOnly,
    /// A leader does not count a follower whose history is ahead of its own.
    PositionsCompared,
    /// The peer with the newest history wins the election. While the other safeguards hold,
    /// electing another peer only costs time.
    BestVoteWins,
    /// A COMMIT requires acknowledgements from a quorum.
    CommitNeedsQuorum,
    /// A leader serves only once a quorum has its history.
    HistoryNeedsQuorum,
    /// A learner serves only after UPTODATE.
    ServeAfterUpToDate,
    /// A leader steps down when it loses contact with a quorum.
    LonelyLeaderStops,
    /// A learner abandons a leader that has gone silent.
    SilentLeaderLeft,
    /// While a reconfig is uncommitted, quorums of both the old and the new configuration are
    /// required.
    BothQuorums,
    /// A leader that has designated a successor commits nothing more.
    HandOverEnds,
    /// After a truncation, the tree is rebuilt from the remaining data (`node::disk`).
    TruncationRebuildsTree,
    /// A leader's snapshot is written to disk when it is installed (`node::disk`).
    InstallWritesState,
    /// The reads of a resumed session wait for the writes of its earlier connections (`node::core`).
    ResumeBarrier,
    /// A leader answers a `sync` or a revalidation only after a quorum has confirmed its role.
    SyncNeedsQuorum,
    /// A leader completes its barrier only after a quorum has confirmed its role.
    BarrierNeedsQuorum,
    /// Only a round that began after a request confirms the leader's role for that request.
    RoundAfterRequest,
    /// A leader confirms a session renewal only after a quorum has confirmed its role.
    RenewalNeedsQuorum,
    /// A connection sends a reply only while its session's lease is valid (`node::conn`).
    RepliesNeedLease,
    /// A connection whose lease is not renewed is closed before its session can expire
    /// (`node::core`).
    LeaseTimeoutCloses,
    /// A leader does not count time without contact to a quorum against sessions (`node::core`).
    ExpiryNeedsContact,
    /// A member that holds clients applies nothing until a leader is established (`node::member`).
    HeldTreeStaysCommitted,
    /// A member closes the connection of a session that has moved (`node::core`).
    MoveClosesConnection,
    /// Held writes are matched with the new leader's history before they are sent again
    /// (`node::core`).
    HeldWritesMatched,
    /// A member that rejoins the same epoch waits for its earlier requests (`node::member`).
    RejoinBarrier,
    /// A member that may have missed an epoch disconnects its clients (`node::member`).
    MissedEpochDisconnects,
    /// A learner answers a queued read only after the session's earlier writes (`node::core`).
    QueuedReadsWait,
    /// A client that has sent closeSession still needs a lease to receive events (`node::conn`).
    ClosingClientNeedsLease,
    /// A linearizable read counts as session activity while it waits (`node::conn`).
    WaitingReadIsActivity,
    /// A vote for a server outside the committed voters starts a new election round.
    NonVoterEndsRound,
    /// A leader sends LOGGED only for proposals that are durable in its log.
    LoggedAfterFlush,
    /// On LOGGED, a follower applies only what is durable in its own log.
    ApplyAfterFlush,
    /// LOGGED goes only to a follower that forms a quorum with the leader.
    LoggedNeedsQuorum,
    /// No LOGGED is sent while a reconfiguration is uncommitted.
    LoggedAwaitsReconfig,
    /// A follower that uses LOGGED acknowledges its log before it is synchronised again.
    RejoinAcknowledges,
    /// A follower that returns without that ACK is synchronised only once its LOGGED proposals are committed.
    SyncAwaitsDecided,
    /// LOGGED does not overtake the answer to an earlier `sync` or revalidation.
    LoggedAfterAnswers,
    /// A leader's barrier waits for all earlier proposals.
    BarrierAwaitsProposals,
}

#[cfg(feature = "mutations")]
thread_local! {
    static TAKEN: Cell<[Option<PeerSafeguard>; 2]> = const { Cell::new([None; 2]) };
}

/// Disables one safeguard for all peers on this thread. `None` enables all of them again.
#[cfg(feature = "mutations")]
pub fn disable(guard: Option<PeerSafeguard>) {
    TAKEN.set([guard, None]);
}

/// Disables two safeguards, for cases where each one masks the absence of the other.
#[cfg(feature = "mutations")]
pub fn disable_both(one: PeerSafeguard, other: PeerSafeguard) {
    TAKEN.set([Some(one), Some(other)]);
}

/// Whether a safeguard is disabled.
#[cfg(feature = "mutations")]
#[inline]
pub fn without(guard: PeerSafeguard) -> bool {
    TAKEN.get().contains(&Some(guard))
}

/// Always `false`: safeguards cannot be disabled without the feature `mutations`.
#[cfg(not(feature = "mutations"))]
#[inline]
pub fn without(_: PeerSafeguard) -> bool {
    false
}
