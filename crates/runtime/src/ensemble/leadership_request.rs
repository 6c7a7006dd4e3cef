//! The message with which an operator's command reaches the member.

/// An operator's request to move leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeadershipRequest {
    /// This follower asks the leader to step down for it.
    Acquire,
    /// This leader steps down, and the other voters elect its successor.
    Yield,
}
