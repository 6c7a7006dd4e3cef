//! Implements the [`Server`]'s own methods, and holds its fatal errors and the state that belongs to no other folder.

pub(crate) mod backup_metrics;
pub mod error;
pub(crate) mod events;
pub(crate) mod subtree_sizes;
#[doc(hidden)]
pub mod testing;

use crate::Server;
use crate::ensemble::leadership_request::LeadershipRequest;
use crate::ensemble::status::MemberState;
use crate::ensemble::status::MemberStatus;
use crate::security::open_streams::OpenStream;
use crate::security::open_streams::StreamRegistration;
use crate::tasks::inbox::CoreMessage;
use crate::tasks::inbox::RestoreRequest;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use zooid_config::Config;
use zooid_health::Leadership;
use zooid_node::Submission;
use zooid_proto::records::Id;
use zooid_zab::DataStatus;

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
