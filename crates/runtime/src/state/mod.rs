//! Holds what all components of a running server share: the [`Server`] and its fatal errors.
//!
//! It has a field for each component, so it may name the types of every folder, and every folder may use it.

pub(crate) mod backup_metrics;
pub mod error;
pub(crate) mod events;
pub(crate) mod subtree_sizes;
#[doc(hidden)]
pub mod testing;

pub use crate::ensemble::leadership_request::LeadershipRequest;
use crate::ensemble::roles::RoleHistory;
use crate::ensemble::status::MemberStatus;
use crate::net::filtered_socket::FilterFactory;
use crate::net::handshakes::TlsHandshakeTracker;
use crate::net::memory_budget::MemoryBudget;
use crate::platform::clock::Clock;
use crate::security::certificates::TlsContexts;
use crate::security::open_streams::OpenStream;
use crate::security::open_streams::OpenStreams;
use crate::security::open_streams::StreamRegistration;
use crate::session_history::SessionHistory;
use crate::settings::reload::Reloader;
use crate::settings::reload::summary::AccessSummary;
use crate::state::backup_metrics::BackupMetrics;
use crate::state::events::EventLog;
use crate::state::subtree_sizes::SubtreeSizes;
use crate::storage::disk::DiskStats;
use crate::storage::snapshots::Snapshotter;
use crate::tasks::inbox::CoreMessage;
use crate::tasks::inbox::RestoreRequest;
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use tokio::sync::mpsc::UnboundedSender;
use zooid_config::Config;
use zooid_health::Leadership;
use zooid_node::{ClockReading, ServerState, Submission};
use zooid_proto::records::Id;
use zooid_store::DataDirs;
use zooid_zab::{ConnId, DataStatus};

/// A running server.
pub struct Server {
    /// Its configuration at startup. Read reloadable settings through [`Server::config()`].
    pub(crate) startup_config: Arc<Config>,
    /// The state that connections and the core share.
    pub shared: Arc<ServerState>,
    /// The clocks.
    pub clock: Clock,
    /// When it started.
    pub started: ClockReading,
    /// Where its files are.
    pub dirs: DataDirs,
    /// Certificates.
    pub security: TlsContexts,
    /// Client TLS handshakes.
    pub handshakes: TlsHandshakeTracker,
    /// The clients' memory budget.
    pub memory_budget: MemoryBudget,
    /// The filter for client connections.
    pub filter: Option<FilterFactory>,
    /// The address of the client port, if any.
    pub client_address: RwLock<Option<SocketAddr>>,
    /// The core's inbox.
    pub(crate) core: UnboundedSender<CoreMessage>,
    /// The log thread's metrics.
    pub disk: Arc<DiskStats>,
    /// The snapshot writer.
    pub snapshots: Arc<Snapshotter>,
    /// The backup's metrics, if this server takes part in backups.
    pub backup: Option<Arc<BackupMetrics>>,
    /// Snapshots that operators took and restored over HTTP.
    pub transferred: SnapshotTransferMetrics,
    /// `None` on a standalone server.
    pub(crate) member: Option<Arc<MemberStatus>>,
    /// `None` unless the server knows the sources of its configuration.
    pub(crate) reloader: Mutex<Option<Reloader>>,
    /// `None` until the reloader has examined the access rules.
    pub(crate) access: RwLock<Option<Arc<AccessSummary>>>,
    /// A reconfiguration can move or close the TLS-only client port.
    pub(crate) tls_address: RwLock<Option<SocketAddr>>,
    pub(crate) events: EventLog,
    /// Set once its files are open.
    pub(crate) session_history: OnceLock<SessionHistory>,
    pub(crate) open_streams: OpenStreams,
    pub(crate) subtree_sizes: SubtreeSizes,
    /// `None` unless the server keeps within the measured memory of its process.
    pub(crate) memory: Mutex<Option<MeasuredMemory>>,
}

/// The last measurement of the process's memory.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MeasuredMemory {
    /// How many client connections fit before the tree would lose room to them.
    pub max_connections: u64,
    /// The resident bytes by their use.
    pub uses: [(&'static str, u64); 5],
}

/// Metrics of the snapshot and restore commands on the HTTP port.
#[derive(Debug, Default)]
pub struct SnapshotTransferMetrics {
    /// Plaintext requests on a port that also accepts TLS.
    pub plain: AtomicU64,
    /// Snapshots that failed.
    pub snapshot_errors: AtomicU64,
    /// Snapshots rejected by the rate limit.
    pub snapshots_limited: AtomicU64,
    /// Restores that failed.
    pub restore_errors: AtomicU64,
    /// Restores rejected by the rate limit.
    pub restores_limited: AtomicU64,
    /// How long restores took, ms.
    pub restore_ms: zooid_node::stats::Summary,
}

impl SnapshotTransferMetrics {
    /// Resets the metrics.
    pub fn reset(&self) {
        for counter in [
            &self.plain,
            &self.snapshot_errors,
            &self.snapshots_limited,
            &self.restore_errors,
            &self.restores_limited,
        ] {
            counter.store(0, Ordering::Relaxed);
        }
        self.restore_ms.reset();
    }
}

/// A member of an ensemble, as operators see it.
#[derive(Debug, Clone)]
pub struct MemberState {
    /// The consensus status.
    pub status: zooid_zab::Status,
    /// When this member began serving as leader, in monotonic milliseconds.
    pub leading_since_ms: Option<i64>,
    /// The number of elections that it has entered.
    pub elections: u64,
    /// Its role history.
    pub roles: RoleHistory,
    /// Connections to its observers.
    pub observers: Vec<ObserverConnection>,
    /// The observers' counters at the last reset.
    pub counted_before: BTreeMap<ConnId, PacketCounts>,
}

/// The connection to an observer.
#[derive(Debug, Clone, Copy)]
pub struct ObserverConnection {
    /// The connection.
    pub conn: ConnId,
    /// The observer's server ID.
    pub sid: i64,
    /// Whether it is up to date.
    pub synced: bool,
    /// Its address.
    pub peer: Option<SocketAddr>,
    /// When it connected, in Unix milliseconds.
    pub since_ms: i64,
    /// Proposals that it has not acknowledged.
    pub lag: u64,
    /// Bytes queued for it.
    pub queued_bytes: usize,
    /// The last zxid sent to it.
    pub last_zxid: i64,
    /// Packets.
    pub counts: PacketCounts,
}

/// Packets from and to a member.
#[derive(Debug, Clone, Copy, Default)]
pub struct PacketCounts {
    /// Packets received.
    pub received: u64,
    /// Packets sent.
    pub sent: u64,
    /// Client requests among the packets received.
    pub requests: u64,
}

impl ObserverConnection {
    /// Returns the counters relative to `before`, their values at the last reset.
    pub fn since(mut self, before: PacketCounts) -> ObserverConnection {
        let counts = &mut self.counts;
        counts.received = counts.received.saturating_sub(before.received);
        counts.sent = counts.sent.saturating_sub(before.sent);
        counts.requests = counts.requests.saturating_sub(before.requests);
        if counts.sent == 0 {
            self.last_zxid = -1;
        }
        self
    }
}

impl Server {
    /// Returns the current configuration.
    pub fn config(&self) -> Arc<Config> {
        let reloaded = self.shared.live_config.get();
        reloaded.unwrap_or_else(|| self.startup_config.clone())
    }

    pub(crate) fn member(&self) -> Option<&MemberStatus> {
        self.member.as_deref()
    }

    /// Whether the member has not synchronised since it started, and so may have missed any change of the access rules.
    pub fn awaits_data(&self) -> bool {
        self.member().is_some() && !self.shared.has_synchronised()
    }

    /// Waits briefly if this member has just resumed from a stall. Until it has read its connections, its status
    /// shows the role and the followers from before.
    pub(crate) async fn await_current_status(&self) {
        let history = self.member().and(self.session_history.get());
        if let Some(delay) = history.and_then(|it| it.catch_up_delay(self)) {
            tokio::time::sleep(delay).await;
        }
    }

    pub(crate) fn data_status(&self) -> Option<DataStatus> {
        self.member()?.data.lock().clone()
    }

    /// Moves the requests of one connection to the core. A core that has exited drops them.
    #[inline]
    pub fn submit(&self, requests: &mut Vec<Submission>) {
        if !requests.is_empty() {
            let message = CoreMessage::Submit(std::mem::take(requests));
            let _ = self.core.send(message);
        }
    }

    /// How many client connections the measured memory allows.
    pub(crate) fn max_connections_in_memory(&self) -> u64 {
        (self.memory.lock()).map_or(u64::MAX, |it| it.max_connections)
    }

    /// Returns the current address of the TLS-only client port.
    pub(crate) fn tls_address(&self) -> Option<SocketAddr> {
        *self.tls_address.read()
    }

    /// Returns the ensemble status, or `None` on a standalone server.
    pub fn member_state(&self) -> Option<MemberState> {
        self.member().map(|member| member.state.lock().clone())
    }

    /// Returns the leader under which this member serves, if it does.
    pub fn leadership(&self) -> Option<Leadership> {
        self.member()?.state.lock().roles.election_log.leadership()
    }

    /// Queues a request to move leadership. Returns `false` on a standalone server, or if a request
    /// is already queued. Only the member's role shows whether the request has succeeded.
    pub fn change_leadership(&self, request: LeadershipRequest) -> bool {
        (self.member()).is_some_and(|member| member.leadership.try_send(request).is_ok())
    }

    /// Asks the core to replace its state. If it cannot, it drops [`RestoreRequest::done`].
    pub fn restore(&self, request: RestoreRequest) {
        let _ = self.core.send(CoreMessage::Restore(request));
    }

    /// Whether the core has stopped.
    pub fn has_core_exited(&self) -> bool {
        self.core.is_closed()
    }

    /// Whether this server is a member of an ensemble.
    pub fn is_member(&self) -> bool {
        self.member().is_some()
    }

    /// Counts an HTTP read of `path` for the subtree ACL that denies it, or the trial that would.
    pub fn count_denied_read(&self, operation: &str, path: &str, ids: &[Id<'_>]) {
        if let Some(acls) = self.shared.subtree_acls() {
            acls.count_read(
                &self.shared.settings(),
                operation,
                path,
                ids,
                self.clock.now(),
            );
        }
    }

    /// Lets previews of the subtree ACLs name the reader of a change stream.
    pub fn register_stream(&self, stream: OpenStream) -> StreamRegistration {
        self.open_streams.register(stream)
    }
}
