//! The reasons for which a member loses its leader or its leadership.

/// Why a member left its last serving role. See
/// [`Peer::election_cause`](crate::Peer::election_cause).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum ElectionCause {
    /// The member has not left a serving role since it started.
    Startup,
    /// The connection to the leader closed.
    LeaderDisconnected,
    /// The leader stopped responding while its connection stayed open.
    LeaderUnresponsive,
    /// This member led, and lost contact with a quorum.
    QuorumLost,
    /// The leader transferred leadership. A follower reports this cause whenever the leader names a
    /// successor, whatever the leader's reason.
    Transfer,
    /// This member is shutting down.
    Shutdown,
    /// A new membership changed the leader or this member's role.
    Reconfiguration,
    /// This member led, and handed over because its disk was stalled or slow.
    SlowDisk,
    /// This member could not reach a leader that others follow, or led and handed over to a member
    /// that reaches more voters.
    PartialPartition,
    /// Any other reason, such as a protocol error or the end of an epoch's zxids.
    Other,
    /// This member led, and handed over to a member with a higher priority.
    Priority,
}

impl ElectionCause {
    /// Every cause.
    pub const ALL: &[ElectionCause] = &[
        ElectionCause::Startup,
        ElectionCause::LeaderDisconnected,
        ElectionCause::LeaderUnresponsive,
        ElectionCause::QuorumLost,
        ElectionCause::Transfer,
        ElectionCause::Shutdown,
        ElectionCause::Reconfiguration,
        ElectionCause::SlowDisk,
        ElectionCause::PartialPartition,
        ElectionCause::Other,
        ElectionCause::Priority,
    ];

    /// The name in metrics and status reports.
    pub fn name(self) -> &'static str {
        match self {
            ElectionCause::Startup => "startup",
            ElectionCause::LeaderDisconnected => "leader_disconnected",
            ElectionCause::LeaderUnresponsive => "leader_unresponsive",
            ElectionCause::QuorumLost => "quorum_lost",
            ElectionCause::Transfer => "transfer",
            ElectionCause::Shutdown => "shutdown",
            ElectionCause::Reconfiguration => "reconfiguration",
            ElectionCause::SlowDisk => "slow_disk",
            ElectionCause::PartialPartition => "partial_partition",
            ElectionCause::Other => "other",
            ElectionCause::Priority => "priority",
        }
    }
}
