//! Defines the messages that the core receives.

use crate::tasks::peer_connection::PeerConnHandle;
use std::fmt;
use std::net::SocketAddr;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use zooid_node::Submission;
use zooid_node::transfer::IncomingSnapshot;
use zooid_store::StoreError;
use zooid_zab::{ConnId, DiskOpId, Port};

/// One message to the core of any server.
pub(crate) enum CoreMessage {
    /// Requests of one connection, in order.
    Submit(Vec<Submission>),
    /// Disk operations up to this one are done.
    Persisted {
        /// The last operation that is done.
        token: DiskOpId,
        /// Set if there was nothing to rebuild an earlier state from, so all data was removed.
        emptied: bool,
    },
    /// An operator's request to replace the server's state.
    Restore(RestoreRequest),
    /// The log cannot be written: nothing may be acknowledged any more.
    DiskFailed(StoreError),
    /// A request to shut down.
    Stop,
}

/// A snapshot's state, to be installed on a standalone server.
pub struct RestoreRequest {
    /// Its last transaction.
    pub zxid: i64,
    /// The state.
    pub state: Box<IncomingSnapshot<'static>>,
    /// Signalled once the state is installed and durable.
    pub done: oneshot::Sender<()>,
}

/// The additional inputs of an ensemble member.
pub enum MemberInput {
    /// An event on a connection to another member.
    Peer(PeerEvent),
    /// Old logs were purged. The oldest remaining log starts at this zxid.
    LogStartsAt(i64),
    /// A port for members cannot be bound.
    PortGivenUp(ListenAddress, std::io::Error),
    /// The current verdict of the oracle in a two-voter ensemble.
    Oracle {
        /// Whether this server may decide alone.
        alone: bool,
    },
}

/// An event on a connection between members.
pub enum PeerEvent {
    /// A peer has connected.
    Accepted(ConnId, Port, PeerConnHandle),
    /// A peer was reached.
    Dialed(ConnId, PeerConnHandle),
    /// Bytes were received. The permit accounts for their memory.
    Bytes(ConnId, Vec<u8>, OwnedSemaphorePermit),
    /// The connection was closed.
    Closed(ConnId),
    /// The connection was closed, with a reason from the peer or the filter.
    Broken(ConnId, String),
    /// No connection could be opened.
    Unreached(ConnId, DialError),
    /// An incoming connection was rejected.
    TurnedAway(RejectedConnection),
}

/// Why a connection attempt failed. Each message includes the address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DialError {
    /// The peer is unreachable.
    NoAnswer(String),
    /// The peer's host is reachable, but nothing listens on the port.
    PortClosed(String),
    /// The peer is reachable, but the handshake failed.
    Refused(String),
}

impl DialError {
    /// The address and the cause, without advice.
    pub fn cause(&self) -> &str {
        let (DialError::NoAnswer(why) | DialError::PortClosed(why) | DialError::Refused(why)) =
            self;
        why
    }
}

impl fmt::Display for DialError {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DialError::NoAnswer(why) | DialError::PortClosed(why) => write!(
                to,
                "{why}. Check that the server is running and that no firewall blocks the port"
            ),
            DialError::Refused(why) => to.write_str(why),
        }
    }
}

/// A rejected incoming connection.
#[derive(Debug)]
pub struct RejectedConnection {
    /// The local port.
    pub port: Port,
    /// The peer's address.
    pub peer: Option<SocketAddr>,
    /// The reason and the remedy.
    pub why: String,
}

/// A listener's purpose, host (`None` for all addresses) and port number.
pub type ListenAddress = (Port, Option<String>, u16);
