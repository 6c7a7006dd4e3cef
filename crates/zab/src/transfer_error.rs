//! The reasons for which a leadership transfer cannot start.

use crate::io::Sid;

/// Why [`Peer::transfer_leadership`](crate::Peer::transfer_leadership) changed nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TransferError {
    /// The ensemble has no established leader, as far as this member knows.
    #[error("this member has no leader; retry after the election")]
    NoLeader,
    /// A follower can only ask for leadership for itself.
    #[error("this member is not the leader; send the request to server {leader}")]
    NotLeader {
        /// The current leader.
        leader: Sid,
    },
    /// The target leads already.
    #[error("server {0} is already the leader")]
    AlreadyLeader(Sid),
    /// The leader is already stepping down, or a reconfiguration is pending.
    #[error("a leadership transfer, shutdown or reconfiguration is in progress; retry after it")]
    InProgress,
    /// The target is an observer, has weight 0 or is not a member.
    #[error("server {0} cannot lead: it is not a voting member with a weight above 0")]
    NotVoter(Sid),
    /// The target is disconnected, unresponsive or still synchronising, or reaches no quorum.
    #[error("server {0} is not a healthy, synchronised follower; retry once it has caught up")]
    NotReady(Sid),
    /// The leader, the target or too many other voters lack the extension that names a successor.
    #[error(
        "server {0} cannot be named as the successor: that requires Zooid with fastFailover on it, on the \
         leader and on a quorum; omit the target to let the other voters elect a leader"
    )]
    Unsupported(Sid),
    /// The other voters cannot elect a leader.
    #[error("the healthy followers do not form a quorum without the leader; restore them first")]
    NoQuorum,
}
