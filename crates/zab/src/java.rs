//! Lets a simulated peer behave like Apache ZooKeeper wherever that differs from Zooid.
//!
//! [`JavaQuirk`] lists every modelled difference, and protocol code asks for one with [`ImplementationModel::has`]. A
//! peer with these quirks sends the same packets as Java, at the same points, and has the same data
//! on disk. `docs/internals/zab.md` lists the Java defects that are not modelled because they break even a
//! pure Java quorum. Without the `mutations` feature every query is `false` at compile time.

/// An Apache ZooKeeper release.
#[cfg_attr(
    not(feature = "mutations"),
    allow(unreachable_pub, dead_code, reason = "public where the module is")
)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JavaRelease {
    /// 3.8.6 logs a whole DIFF at NEWLEADER and acknowledges each transaction after UPTODATE. A
    /// COMMIT between the two ends the connection (ZOOKEEPER-4394).
    V3_8,
    /// 3.9.5 logs the committed part of a DIFF at NEWLEADER and the rest after UPTODATE.
    V3_9,
}

/// A behaviour of Apache ZooKeeper that Zooid does not share.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JavaQuirk {
    /// An election always waits `finalizeWait`, and each notification restarts the wait.
    AlwaysWaitsToFinalize,
    /// Joining an existing leader also takes a quorum of the uncommitted configuration.
    JoinNeedsProposedQuorum,
    /// A server does not count itself toward the quorum of an existing leader that it could join.
    JoinExcludesOwnVote,
    /// A vote for a server that is not a committed voter does not end the round.
    KeepsVoteForNonVoter,
    /// A learner keeps waiting for an elected leader that has started to vote again.
    IgnoresLookingLeader,
    /// The quorum port is open only while the server leads.
    QuorumPortOnlyWhileLeading,
    /// An elected leader waits all of `initLimit` for followers that will not come
    /// (ZOOKEEPER-3109).
    WaitsForInitLimit,
    /// The winner of an election stands again at once although no quorum has connected to it.
    StandsAfterFailingToLead,
    /// A learner reports no progress, and a leader sends no PING before it is established.
    SilentDuringSync,
    /// A leader keeps its epoch although a voter that accepted a later one cannot join.
    KeepsEpochDespiteVoterAhead,
    /// Failures are detected only by `syncLimit` and by connections that close.
    NoHeartbeats,
    /// A leader stops without handing over.
    StopsWithoutHandOver,
    /// A learner whose position is the start of an epoch after the last commit gets a snapshot.
    SnapshotAtEpochStart,
    /// Observers are not subject to the limits on concurrent synchronisations.
    UnthrottledObservers,
    /// Outstanding proposals precede NEWLEADER.
    ProposalsBeforeNewLeader,
    /// A learner retries only failed connection attempts, five times in half a second.
    ShortConnectRetries,
    /// A learner queues transactions in memory during synchronisation, and acknowledges none of
    /// them before UPTODATE.
    DefersLogging,
    /// 3.8 only: a learner logs its whole queue at NEWLEADER, and later acknowledges each
    /// transaction in it, committed or not.
    LogsWholeDiff,
}

/// The implementation that a peer imitates. The default is Zooid itself.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ImplementationModel {
    #[cfg(feature = "mutations")]
    pub(crate) java: Option<JavaRelease>,
}

#[cfg(feature = "mutations")]
impl ImplementationModel {
    pub(crate) fn has(self, quirk: JavaQuirk) -> bool {
        match self.java {
            None => false,
            Some(JavaRelease::V3_8) => true,
            Some(JavaRelease::V3_9) => quirk != JavaQuirk::LogsWholeDiff,
        }
    }
}

#[cfg(not(feature = "mutations"))]
impl ImplementationModel {
    pub(crate) fn has(self, _: JavaQuirk) -> bool {
        false
    }
}
