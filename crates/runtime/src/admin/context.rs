//! Defines the input of an admin command.

use crate::Server;
use zooid_node::{ClockReading, ConnId};

/// One invocation of a command.
pub struct CommandContext<'a> {
    pub server: &'a Server,
    /// The client connection that sent the command, if any.
    pub conn: Option<ConnId>,
    /// Whether the caller has proved that it may see every path.
    pub is_for_administrator: bool,
    /// The bytes that followed the four-letter word.
    pub argument: &'a [u8],
    pub now: ClockReading,
}
