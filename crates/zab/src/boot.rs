//! The settings and the recovered state that a peer starts with.

use zooid_proto::members::Member;
use zooid_proto::provenance::{Position, Provenance};

use crate::io::{Proposal, Sid};
use crate::membership::own_hosts::IsLocalFn;

/// Settings that are fixed for the lifetime of the server.
#[derive(Debug, Clone)]
pub struct PeerSettings {
    /// This server's ID.
    pub sid: Sid,
    /// The length of a tick (`tickTime`).
    pub tick_ms: u64,
    /// The timeout for discovery and synchronisation, in ticks.
    pub init_limit: u64,
    /// The timeout between a leader and an up-to-date learner, in ticks.
    pub sync_limit: u64,
    /// The timeout for connecting to the leader, in ticks. 0 selects `init_limit`.
    pub connect_limit: u64,
    /// The timeout for opening an election connection (`zookeeper.cnxTimeout`).
    pub election_connect_ms: u64,
    /// How long an election waits for a better vote, if one can still arrive. Java uses 200.
    pub finalize_wait_ms: u64,
    /// The initial retransmission interval for votes. Java uses 200.
    pub min_notification_ms: u64,
    /// The maximum retransmission interval for votes. Java uses 60000.
    pub max_notification_ms: u64,
    /// Whether dynamic reconfiguration is enabled (`reconfigEnabled`).
    pub reconfig: bool,
    /// Whether standalone mode is enabled (`standaloneEnabled`). If so, a reconfiguration must
    /// leave at least two participants.
    pub standalone_enabled: bool,
    /// Whether this server is configured as an observer (`peerType`, if the membership does not
    /// say).
    pub observer: bool,
    /// The port on which followers accept observers (`observerMasterPort`). With 0, observers
    /// connect to the leader.
    pub observer_master_port: u16,
    /// The maximum random delay before an observer reconnects to a server that it has already tried
    /// (`observer.reconnectDelayMs`).
    pub reconnect_delay_ms: u64,
    /// Whether an oracle may allow one of two voters to decide alone (`oraclePath`).
    pub oracle: bool,
    /// The maximum size of a received packet, in bytes.
    pub max_packet: usize,
    /// The number of recent transactions that are cached in memory to synchronise learners.
    pub history_entries: usize,
    /// The size limit of that cache, in bytes.
    pub history_bytes: usize,
    /// How far a learner may lag and still be synchronised from the log (`snapshotSizeFactor`).
    pub from_log: LogSyncPolicy,
    /// Whether learners are always synchronised by snapshot (`forceSnapshotSync`).
    pub force_snapshot: bool,
    /// The number of concurrent snapshot synchronisations at which an observer is rejected
    /// (`leader.maxConcurrentSnapSyncs`).
    pub max_snap_syncs: usize,
    /// The same limit for DIFF and TRUNC (`leader.maxConcurrentDiffSyncs`).
    pub max_diff_syncs: usize,
    /// The timeout for the handshake on an election connection (`quorumCnxnTimeoutMs`). 0 selects
    /// `sync_limit`.
    pub greeting_ms: u64,
    /// The delay between attempts to connect to the leader (`leaderConnectDelayDuringRetryMs`).
    /// Java uses 100.
    pub connect_retry_ms: u64,
    /// How long the election connection of a leader that refuses learners must be down before the
    /// leader counts as failed. A Java leader opens its quorum port up to half a second after its
    /// election, and may close the election connection to replace it (`QuorumCnxManager`).
    pub leader_down_ms: u64,
    /// The maximum random delay before an observer that lost its leader looks for a new one
    /// (`observer.election.DelayMs`).
    pub observer_election_delay_ms: u64,
    /// Whether this server writes its log while it is an observer (`syncEnabled`). If not, its disk
    /// holds only the last snapshot that it received.
    pub observer_logs: bool,
    /// Whether this server, whenever it leads, tells its learners that the state machine understands
    /// Zooid's extensions ([`EXTENDED_PROTOCOL_VERSION`](zooid_proto::quorum::EXTENDED_PROTOCOL_VERSION)).
    pub announces_extensions: bool,
    /// Enables the protocol extensions that hide a change of leader from clients. It implies
    /// `announces_extensions`.
    pub fast_failover: bool,
    /// The shortest silence after which fast failover suspects a member. It is limited to between
    /// 500 ms and `syncLimit`.
    pub failure_timeout_ms: Option<u64>,
    /// Whether the log is acknowledged without a sync (`forceSync=no`).
    pub skips_sync: bool,
    /// Whether the server founds no ensemble while a voter is absent, which may still have its former data.
    pub awaits_all_voters: bool,
    /// This server's line in its configuration. A stored membership may come from another host's disk.
    pub configured_line: Option<Member>,
    /// Lets the server recognise that a membership gives its ID to another host.
    pub is_local: Option<IsLocalFn>,
    /// The seed for all random choices.
    pub seed: u64,
}

impl PeerSettings {
    /// The default settings for server `sid`, with 2 s ticks and the limits of Apache ZooKeeper's
    /// sample `zoo.cfg`.
    pub fn of(sid: Sid) -> PeerSettings {
        PeerSettings {
            sid,
            tick_ms: 2000,
            init_limit: 10,
            sync_limit: 5,
            connect_limit: 0,
            election_connect_ms: 5000,
            finalize_wait_ms: 200,
            min_notification_ms: 200,
            max_notification_ms: 60_000,
            reconfig: false,
            standalone_enabled: true,
            observer: false,
            observer_master_port: 0,
            reconnect_delay_ms: 0,
            oracle: false,
            max_packet: 1 << 20,
            history_entries: 500,
            history_bytes: 1 << 20,
            from_log: LogSyncPolicy::Usual,
            force_snapshot: false,
            max_snap_syncs: 10,
            max_diff_syncs: 100,
            greeting_ms: 0,
            connect_retry_ms: 25,
            leader_down_ms: 0,
            observer_election_delay_ms: 0,
            observer_logs: true,
            announces_extensions: false,
            fast_failover: false,
            failure_timeout_ms: None,
            skips_sync: false,
            awaits_all_voters: false,
            configured_line: None,
            is_local: None,
            seed: sid as u64,
        }
    }
}

/// How far a learner may lag and still be synchronised from the log instead of by snapshot.
/// Transactions that are cached in memory are sent regardless of this limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogSyncPolicy {
    /// One transaction per three nodes, and at least `history_entries`. A learner takes up to three
    /// times as long to process a transaction as a node. Java applies the same ratio to bytes.
    Usual,
    /// This many transactions per 1000 nodes.
    PerMille(u64),
    /// As far back as the log reaches.
    Always,
    /// The log is never used.
    Never,
}

/// The state recovered from disk. The driver must sync it first, because the tail of the log may
/// not be durable after a crash.
#[derive(Debug, Clone)]
pub struct RecoveredPeerState {
    /// The server's settings.
    pub params: PeerSettings,
    /// The committed configuration, as `server.N=…` and `version=` lines.
    pub config: String,
    /// A newer configuration that was proposed but not committed.
    pub next_config: Option<String>,
    /// `acceptedEpoch`.
    pub accepted_epoch: i64,
    /// `currentEpoch`.
    pub current_epoch: i64,
    /// The last zxid in the log or snapshot. The state machine has applied everything up to it.
    pub last_zxid: i64,
    /// The contents of the log as contiguous runs, oldest first, each given by its first and last
    /// zxid. A run lies within one epoch. Entries from before the last snapshot received from a
    /// leader must be left out.
    pub log: Vec<(i64, i64)>,
    /// The newest log entries, contiguous and ending at `last_zxid`. May be empty.
    pub recent: Vec<Proposal>,
    /// Set if the server may have lost data. It then votes for no candidate.
    pub may_have_lost_data: bool,
    /// Where the data comes from.
    pub origin: DataOrigin,
}

/// What a start has found out about the data, besides its content. The default knows nothing, as Java.
#[derive(Debug, Clone, Default)]
pub struct DataOrigin {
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
    /// The newest stored membership. If it omits this server, the server starts with a copy that lists
    /// it, which no other member may take for a committed one.
    pub stored_membership: Option<String>,
    /// Whether the server is empty because a wrong directory hides its database.
    pub has_hidden_data: bool,
}
