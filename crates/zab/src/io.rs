//! Every input and effect of a [`Peer`](crate::Peer).
//!
//! The driver must execute effects **in order**: sends on each connection, applied transactions and
//! disk operations all keep the order in which the peer emitted them. Time is passed as an
//! argument, in monotonic milliseconds.

use std::sync::Arc;
use zooid_proto::provenance::Provenance;
use zooid_proto::quorum::Touch;
use zooid_proto::records::Id;

/// A server ID: the `N` in `server.N`.
pub type Sid = i64;

/// Identifies a connection to another server, on any port. The peer assigns the IDs of outgoing
/// connections, and the driver those of incoming ones with [`ConnId::accepted`]. IDs are never
/// reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnId(pub u64);

impl ConnId {
    /// Stands for the leader itself where a request names a learner's connection.
    pub const LOCAL: ConnId = ConnId(0);

    const ACCEPTED: u64 = 1 << 63;

    /// The bits between this position and `ACCEPTED` number an observer behind the connection.
    const RELAYED_SHIFT: u32 = 48;
    pub(crate) const MAX_RELAYED: usize = (1 << 15) - 1;

    /// The ID of the `n`th connection that the driver accepted. `n` must be below 2^48.
    pub fn accepted(n: u64) -> ConnId {
        ConnId(n | Self::ACCEPTED)
    }

    /// Whether the remote server opened the connection.
    pub fn is_accepted(self) -> bool {
        self.0 & Self::ACCEPTED != 0
    }

    /// Stands for an observer whose master has this connection. `number` starts at 1.
    pub(crate) fn relayed(self, number: usize) -> ConnId {
        ConnId(self.0 | (number as u64) << Self::RELAYED_SHIFT)
    }

    /// The connection on which a learner's requests reach the leader. For an observer behind an
    /// observer master, which has an ID of its own in requests, this is the master's connection.
    #[must_use]
    pub fn direct(self) -> ConnId {
        ConnId(self.0 & !ConnId(0).relayed(Self::MAX_RELAYED).0)
    }
}

/// The purpose of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Port {
    /// Leader election.
    Election,
    /// Between a leader and its learners.
    Quorum,
    /// Between a follower and its observers (`observerMasterPort`).
    ObserverMaster,
}

impl Port {
    /// The port's name in messages for operators.
    pub fn name(self) -> &'static str {
        match self {
            Port::Election => "election",
            Port::Quorum => "quorum",
            Port::ObserverMaster => "observer master",
        }
    }
}

/// The sequence number of a disk operation. Tokens increase in the order of the requests.
pub type DiskOpId = u64;

/// A transaction, byte for byte as the leader serialised it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    /// The transaction's zxid.
    pub zxid: i64,
    /// The header, the record and, since 3.6, the digest.
    pub bytes: Arc<[u8]>,
}

/// A client request that a learner forwards to the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LearnerRequest {
    /// The client's session ID.
    pub session: i64,
    /// The request's xid.
    pub cxid: i32,
    /// The operation code.
    pub op: i32,
    /// The serialised request record.
    pub body: Vec<u8>,
    /// The client's authenticated identities.
    pub identities: Arc<[Id<'static>]>,
}

/// A disk operation. It is complete when it and all earlier operations are durable, including their
/// directory entries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DiskOp {
    /// Replace the file `acceptedEpoch`.
    AcceptedEpoch(i64),
    /// Replace the file `currentEpoch`.
    CurrentEpoch(i64),
    /// Append to the log.
    Append(Proposal),
    /// Discard everything after `zxid` from the log, the snapshots and memory. On completion the
    /// state machine is at exactly `zxid`. If no snapshot is old enough to rebuild that state, the
    /// driver discards all data and replies with [`Input::CannotTruncate`].
    Truncate {
        /// The last transaction to keep.
        zxid: i64,
    },
    /// Replace the state with the snapshot received since [`Effect::SnapshotBegin`], make that
    /// snapshot durable, and remove all older logs and snapshots.
    InstallSnapshot {
        /// The last transaction in the snapshot.
        zxid: i64,
    },
    /// Write the current state as a durable snapshot, and remove all older logs and snapshots. An
    /// observer that wrote no log needs this before it votes.
    Keep {
        /// The last transaction in the snapshot.
        zxid: i64,
    },
    /// Write the last seen configuration with its version to `.dynamic.next`. A configuration that
    /// is not newer than the committed one overwrites an abandoned proposal.
    NextConfig(String),
    /// Write the committed configuration to the dynamic file, and remove `.dynamic.next`.
    CommitConfig(String),
}

/// An event that the driver passes to a peer.
#[derive(Debug)]
pub enum Input<'a> {
    /// Another server has opened a connection.
    Accepted {
        /// The connection.
        conn: ConnId,
        /// The port that accepted it.
        port: Port,
    },
    /// [`Effect::Dial`] has succeeded.
    Dialed {
        /// The connection.
        conn: ConnId,
    },
    /// Bytes have arrived. They need not be aligned to packet boundaries.
    Received {
        /// The connection.
        conn: ConnId,
        /// The bytes.
        bytes: &'a [u8],
    },
    /// The connection closed or could not be opened. It is not reported for a connection that the
    /// peer closed itself.
    Closed {
        /// The connection.
        conn: ConnId,
    },
    /// This disk operation and all earlier ones are complete.
    Persisted {
        /// The operation.
        token: DiskOpId,
    },
    /// [`DiskOp::Truncate`] could not rebuild the state, and the driver has discarded all data.
    CannotTruncate {
        /// The operation.
        token: DiskOpId,
    },
    /// Leader only: propose a transaction. Its zxid must directly follow the previous one.
    Propose(Proposal),
    /// Leader only: every request that preceded a learner's `sync` has been proposed. See
    /// [`Effect::Request`].
    LearnerSync {
        /// The learner's connection, or [`ConnId::LOCAL`] for a `sync` of the leader's own client.
        conn: ConnId,
    },
    /// Leader only: the reply to [`Effect::Revalidate`].
    Revalidated {
        /// The learner's connection.
        conn: ConnId,
        /// The session.
        session: i64,
        /// Whether the session is alive. If so, the learner now owns it.
        valid: bool,
    },
    /// Learner only: forward a client's write or `sync` to the leader.
    Forward(LearnerRequest),
    /// Learner only: ask the leader whether the session of a reconnecting client is valid.
    AskRevalidation {
        /// The session.
        session: i64,
        /// The requested session timeout.
        timeout_ms: i32,
    },
    /// Learner only: a session was active. The next reply to the leader's PING reports it.
    Touch {
        /// The session.
        session: i64,
        /// The session timeout.
        timeout_ms: i32,
    },
    /// Older log entries were purged and can no longer be sent to learners.
    LogStartsAt {
        /// The first remaining entry.
        zxid: i64,
    },
    /// The size of the state, which estimates the cost of a snapshot. Until it is reported,
    /// learners are synchronised from the log whenever possible.
    StateSize {
        /// The approximate number of nodes.
        nodes: u64,
    },
    /// The oracle's answer has changed (`oraclePath`). Until it is reported, the answer is no.
    Oracle {
        /// Whether this server may decide without the other voter.
        alone: bool,
    },
    /// Time has passed. [`Peer::poll_timeout`](crate::Peer::poll_timeout) returns when the next
    /// tick is due.
    Tick,
    /// Shut down gracefully. A leader first waits for its followers to catch up.
    /// [`Effect::Stopped`] reports completion.
    Stop,
}

/// The outcome of synchronising one learner.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncReport {
    /// The learner's connection.
    pub conn: ConnId,
    /// The learner's server ID.
    pub learner: Sid,
    /// Whether the learner is an observer.
    pub observer: bool,
    /// DIFF, TRUNC or SNAP.
    pub kind: &'static str,
    /// The learner's last zxid before the synchronisation.
    pub from: i64,
    /// The zxid that the learner truncated to, if it had to.
    pub back_to: Option<i64>,
    /// The last zxid that was sent.
    pub to: i64,
    /// The number of transactions that were sent.
    pub entries: u64,
    /// The bytes sent from memory. This excludes what the driver read from the log or streamed as a
    /// snapshot.
    pub bytes: u64,
    /// The time from the start of the synchronisation to its acknowledgement or failure.
    pub ms: u64,
    /// Whether the learner acknowledged NEWLEADER.
    pub done: bool,
}

/// An action that the driver must execute for a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Connect to the first of the addresses that answers. Host names must be resolved again for
    /// each attempt. The driver replies with [`Input::Dialed`] or [`Input::Closed`].
    Dial {
        /// The connection.
        conn: ConnId,
        /// The remote server's ID.
        sid: Sid,
        /// The purpose of the connection.
        port: Port,
        /// The remote server's addresses, as `host:port`.
        addresses: Vec<String>,
        /// The connect timeout.
        timeout_ms: u64,
    },
    /// Send bytes.
    Send {
        /// The connection.
        conn: ConnId,
        /// The bytes.
        bytes: Vec<u8>,
    },
    /// Send a snapshot that contains exactly the transactions applied before this effect. The
    /// format is a SNAP stream from the first session through the signature
    /// ([`SnapshotEncoder`](zooid_proto::quorum::SnapshotEncoder)).
    SendSnapshot {
        /// The connection.
        conn: ConnId,
        /// The last transaction in the snapshot.
        zxid: i64,
    },
    /// Send transactions from the log, each as PROPOSAL and COMMIT.
    SendLog {
        /// The connection.
        conn: ConnId,
        /// The start of the range, exclusive.
        after: i64,
        /// The end of the range, inclusive.
        upto: i64,
    },
    /// Warn operators about unexpected behaviour of a remote server. If the peer closes the
    /// connection for it, the warning comes first. Warnings may repeat often, so the driver should
    /// rate-limit them.
    Remark {
        /// The connection.
        conn: ConnId,
        /// The server ID that the remote side claims, if that ID is a member's.
        sid: Option<Sid>,
        /// The message.
        what: String,
    },
    /// The synchronisation of a learner has completed or failed. This is for operators only.
    BroughtUp(SyncReport),
    /// Close a connection after flushing it. The driver reports no further input for it.
    Close {
        /// The connection.
        conn: ConnId,
    },
    /// Start a disk operation.
    Disk {
        /// Identifies the operation in [`Input::Persisted`].
        token: DiskOpId,
        /// The operation.
        op: DiskOp,
    },
    /// The leader starts to send a snapshot. The current state must stay intact until
    /// [`DiskOp::InstallSnapshot`].
    SnapshotBegin,
    /// The next chunk of the snapshot stream, which includes the signature. Chunks may end anywhere
    /// ([`SnapshotDecoder`](zooid_proto::quorum::SnapshotDecoder)).
    SnapshotBytes(Vec<u8>),
    /// The snapshot stream was interrupted. Discard what has arrived.
    SnapshotAbort,
    /// Apply a transaction to the state machine.
    Apply(Proposal),
    /// The role has changed. Unless the new role has `serving` set, the driver disconnects clients,
    /// drops requests in flight and starts no snapshot.
    Role(Role),
    /// Leader only: a write or `sync` that a learner forwarded, in the order of its connection. The
    /// driver returns a write as [`Input::Propose`] and a `sync` as [`Input::LearnerSync`], in the
    /// same order.
    Request {
        /// The learner's connection, which identifies the sender for the session's ownership check.
        conn: ConnId,
        /// The request.
        request: LearnerRequest,
    },
    /// Leader only: check whether a session is alive and, if so, transfer it to the learner.
    Revalidate {
        /// The learner's connection.
        conn: ConnId,
        /// The session.
        session: i64,
        /// The session timeout.
        timeout_ms: i32,
    },
    /// Leader only: a learner reports that a session was active.
    Touched {
        /// The session.
        session: i64,
        /// The session timeout.
        timeout_ms: i32,
    },
    /// The oldest pending `sync` of this server has completed.
    Synced,
    /// Learner only: the reply to [`Input::AskRevalidation`].
    RevalidationDone {
        /// The session.
        session: i64,
        /// Whether the session is alive.
        valid: bool,
    },
    /// A new configuration is committed. Its text determines `/zookeeper/config` and the addresses
    /// to listen on.
    Config(String),
    /// The shutdown requested by [`Input::Stop`] is complete.
    Stopped,
    /// The server must exit, because it cannot continue without risking inconsistency.
    Fatal(String),
    /// Leader only: a learner is up to date. Its earlier connections deliver no further request.
    LearnerJoined {
        /// The learner's connection.
        conn: ConnId,
        /// The learner's server ID.
        sid: Sid,
    },
    /// Leader only: extend these sessions, then call
    /// [`Peer::confirm_renewal`](crate::Peer::confirm_renewal).
    RenewalRequested {
        /// The learner's connection, or [`ConnId::LOCAL`].
        conn: ConnId,
        /// The sessions, with their timeouts.
        sessions: Vec<Touch>,
    },
    /// The leader has extended the sessions of the oldest
    /// [`Peer::renew_sessions`](crate::Peer::renew_sessions), and a quorum has followed it since.
    Renewed {
        /// The sessions that were not extended, because they have ended or are ending.
        rejected: Vec<Touch>,
    },
    /// Store this provenance for the next start.
    ProvenanceChanged {
        /// The new value.
        provenance: Box<Provenance>,
        /// Whether it must be durable before any later disk operation starts.
        is_urgent: bool,
    },
}

/// A server's role in its ensemble.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Looking for a leader.
    Looking,
    /// The leader. It serves once a quorum has its history.
    Leading {
        /// The new epoch, or the previous one until the leader is established.
        epoch: i64,
        /// Whether clients are served.
        serving: bool,
    },
    /// A follower. This includes a server whose vote the leader does not count.
    Following {
        /// The leader.
        leader: Sid,
        /// The leader's epoch.
        epoch: i64,
        /// Whether clients are served.
        serving: bool,
    },
    /// An observer.
    Observing {
        /// The leader.
        leader: Sid,
        /// The leader's epoch.
        epoch: i64,
        /// Whether clients are served.
        serving: bool,
    },
}
