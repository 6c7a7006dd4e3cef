//! The options of a peer for which the released [`PeerSettings`](crate::PeerSettings) has no fields.

use zooid_proto::members::Member;
use zooid_proto::provenance::{Position, Provenance};

use crate::own_hosts::IsLocalFn;

/// Selects Zooid's extensions for [`Peer::with_options`](crate::Peer::with_options). The default has
/// none.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct PeerOptions {
    /// Whether this server, whenever it leads, tells its learners that the state machine understands
    /// Zooid's extensions ([`EXTENDED_PROTOCOL_VERSION`](zooid_proto::quorum::EXTENDED_PROTOCOL_VERSION)).
    pub announces_extensions: bool,
    /// Enables the protocol extensions that hide a change of leader from clients. It implies
    /// `announces_extensions`.
    pub fast_failover: bool,
    /// The shortest silence after which fast failover suspects a member. It is limited to between
    /// 500 ms and `syncLimit`.
    pub failure_timeout_ms: Option<u64>,
    /// Whether the state is a restored backup that has never been part of a quorum.
    ///
    /// Separate restores choose different epochs, so this server's last zxid may mean something else
    /// to its leader, and it requests a snapshot. The recovered `current_epoch` should be the lowest
    /// that any restore of the backup can choose, so that every member that has served outvotes it.
    pub is_unused_restore: bool,
    /// The stored provenance, which enables self-repair. The driver must store each
    /// [`Effect::ProvenanceChanged`](crate::Effect::ProvenanceChanged).
    pub provenance: Option<Provenance>,
    /// For a damaged member, the position beyond which it is known to have acknowledged nothing.
    pub max_acknowledged: Option<Position>,
    /// Whether the log is acknowledged without a sync (`forceSync=no`).
    pub skips_sync: bool,
    /// Whether the server founds no ensemble while a voter is absent, which may still have its former data.
    pub awaits_all_voters: bool,
    /// The newest stored membership. If it omits this server, the server starts with a copy that lists
    /// it, which no other member may take for a committed one.
    pub stored_membership: Option<String>,
    /// This server's line in its configuration. A stored membership may come from another host's disk.
    pub configured_line: Option<Member>,
    /// Whether the server is empty because a wrong directory hides its database.
    pub has_hidden_data: bool,
    /// Lets the server recognise that a membership gives its ID to another host.
    pub is_local: Option<IsLocalFn>,
}
