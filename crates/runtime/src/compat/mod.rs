//! Keeps the released items that the product does not use: former names, and adapters.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::disallowed_fields
)]

mod budget;
mod engine;
pub(crate) mod fields;
pub(crate) mod paths;
pub(crate) mod server;

pub(crate) mod admin_ask {
    pub use crate::admin::context::CommandContext as Ask;
}

pub(crate) mod admin_commands {
    pub use crate::admin::commands::{CommandEffect as Kind, ServingRequirement as Serving};
    pub use crate::admin::context::CommandContext as Ask;
}

pub(crate) mod admin_connections {
    pub use crate::admin::connections::matching as some;
}

pub(crate) mod admin_metrics {
    pub use crate::admin::member::{mode, peer_state};
    pub use crate::admin::metrics::{MetricSource as Source, MetricsSnapshot as Moment};

    #[doc(hidden)]
    pub fn member(server: &crate::Server) -> Option<crate::state::MemberState> {
        server
            .member_state()
            .filter(|_| !server.shared.is_read_only())
    }
}

pub(crate) mod admin_own {
    pub use crate::admin::zooid_metrics::ZooidMetric as Own;
}

pub(crate) mod admin_process {
    pub use crate::admin::process::ProcessMetric as Figure;
}

pub(crate) mod admin_prometheus {
    pub use crate::admin::prometheus::{
        MetricFamily as Family, MetricNamingVersion as Names, MetricType as Kind,
        zooid_lines as own_lines,
    };
}

pub(crate) mod backup {
    pub use crate::backup::{
        BackupHandle as Backup, BackupMetrics as Figures, BackupMetricsSnapshot as View,
        participates as takes_part,
    };
}

pub(crate) mod build {
    pub use crate::startup::build::{
        AssembledServer as Built, CoreTask as Running, ReservedPorts as Taken,
    };
}

pub(crate) mod claim {
    pub use crate::startup::claim::DataDirHolder as Writer;
}

pub(crate) mod core {
    pub use super::engine::{Engine, run};
    pub use crate::core::{MAX_INPUTS_PER_ITERATION as INPUTS_PER_TURN, StandaloneEngine as Alone};
}

pub(crate) mod descriptors {
    pub use crate::resources::descriptors::handle_sigxfsz as let_long_writes_fail;
}

pub(crate) mod disk {
    pub use crate::storage::disk::{ConfigWriterFn as WriteConfig, DiskThreadContext as Parts};
}

pub(crate) mod ensemble {
    pub use crate::ensemble::EnsembleEngine as Runner;

    #[doc(hidden)]
    pub mod disk {
        pub use zooid_node::disk::load_epochs;
    }
}

pub(crate) mod ensemble_entrance {
    pub use crate::ensemble::peer_auth::{
        MixedTlsPolicy as Mixed, PeerAuthenticator as Entrance, PeerHosts as Hosts,
        PendingHandshakes as Asked, QuorumSasl as Sasl, RejectionReason as Refusal,
    };
}

pub(crate) mod ensemble_logins {
    pub use crate::security::logins::check_member_keys as check;
}

pub(crate) mod ensemble_members {
    pub use crate::ensemble::config_files::ConfigFiles;
    pub use crate::ensemble::listeners::MemberListeners as Ports;
    pub use crate::tasks::inbox::ListenAddress as Place;
}

pub(crate) mod ensemble_net {
    pub use crate::ensemble::peer_network::PeerNetwork as Net;
    pub use crate::tasks::peer_connection::{PeerConnHandle as LinkHandle, PeerConnInfo as About};
}

pub(crate) mod ensemble_remarks {
    pub use crate::ensemble::warning_limiter::{PeerWarning as Line, WarningLimiter as Remarks};
    pub use crate::tasks::peer_connection::FIRST_BYTES;
}

pub(crate) mod ensemble_roles {
    pub use crate::ensemble::roles::{RoleHistory as Roles, RoleTransition as Change};
}

pub(crate) mod ensemble_sasl {
    pub use crate::ensemble::sasl::{
        AcceptorFactory as NewAcceptor, DetectedProtocol as Begins,
        InitiatorFactory as NewInitiator, receive_bytes as hear, send_bytes as say,
    };
}

pub(crate) mod ensemble_unreached {
    pub use crate::ensemble::unreachable_peers::UnreachablePeers as Unreached;
}

pub(crate) mod inbox {
    pub use super::fields::CoreInput;
    pub use crate::tasks::inbox::{
        DialError as Failure, ListenAddress as Place, RejectedConnection as TurnedAway,
        RestoreRequest as Restored,
    };
}

pub(crate) mod link {
    pub use crate::tasks::peer_connection::{PeerConnHandle as LinkHandle, PeerConnInfo as About};
}

pub(crate) mod logins {
    pub use crate::security::logins::{FileStamp as Stamp, verify_credentials as judge};
}

pub(crate) mod net_clients {
    pub use crate::clients::ClientListeners as Ports;
}

pub(crate) mod net_greet {
    pub use crate::net::tls_accept::{
        AcceptedConnection as Greeting, TlsHandshakeTracker as Handshakes,
    };
}

pub(crate) mod net_handshakes {
    pub use crate::net::handshakes::TlsHandshakeTracker as Handshakes;
}

pub(crate) mod net_listen {
    pub use crate::net::listen::{BoundPort as Bound, RejectingListener as Refusing};
}

pub(crate) mod net_names {
    pub use crate::net::resolver::DnsResolver as Names;
}

pub(crate) mod net_places {
    pub use crate::net::connection_limits::{
        ConnectionLimiter as Places, ConnectionPermit as Place, PortSecurity as Door,
        RejectionLogLimiter as Refusals,
    };
}

pub(crate) mod net_refusals {
    pub use crate::net::rejection_log::RejectionLogLimiter as Refusals;
}

pub(crate) mod net_room {
    pub use crate::net::memory_budget::{
        ChargedOutput as Held, ConnectionBudget as Share, LARGE_REQUEST_BYTES as LONG_REQUEST,
        MemoryBudget as Room, MemoryPermit as Turn, TransferProgress as Pace,
    };
}

pub(crate) mod net_wire {
    pub use crate::net::filtered_socket::{
        ConnectionDirection as Side, FilterFactory as NewFilter, FilteredSocket as Wire,
        MAX_IDLE_BUFFER_BYTES as KEEP_BUFFER, MAX_UNREAD_BYTES as MOST_UNREAD,
    };
}

pub(crate) mod open {
    pub use crate::settings::preflight::check;
    pub use crate::settings::storage_options::{
        config_files, directories, recover_options, snapshot_format, startup_options,
    };
    pub use crate::startup::open::{OpenedStorage as Opened, StartupContext as Setup};
}

pub(crate) mod operator {
    pub use crate::tasks::local_client::submit_request as ask;
}

pub(crate) mod purge {
    pub use crate::storage::purge::LOG_CHECK_INTERVAL as LOOK_EVERY;

    /// Returns the purge interval, or `None` if purging is disabled.
    pub fn interval(config: &zooid_config::Config) -> Option<std::time::Duration> {
        crate::storage::purge::period(config, &config.extensions())
    }
}

pub(crate) mod reload {
    pub use super::server::enable;
}

pub(crate) mod snapshots {
    pub use crate::storage::snapshots::Snapshotter as Snapshots;
}

pub(crate) mod space {
    use crate::storage::reclaim::{evict_preserved, has_room};
    pub use crate::storage::space::{
        FreeSpace as Free, is_out_of_space as is_no_room, release_reserve as give_up_reserve,
    };
    use std::sync::Arc;
    use zooid_store::{DataDirs, FileSystem};

    /// The fixed warning threshold of earlier releases, in free bytes.
    pub const LOW_BYTES: u64 = 256 << 20;

    /// Warns while disk space is low. Runs until shutdown.
    pub async fn watch(dirs: DataDirs, files: Arc<dyn FileSystem>) {
        evict_preserved(dirs.clone(), files.clone(), move || {
            let snapshots = dirs.snapshots(&*files).unwrap_or_default();
            let bytes = snapshots.first().map_or(0, |file| file.len);
            !has_room(dirs.data_dir(), bytes) || !has_room(dirs.data_log_dir(), 0)
        })
        .await;
    }
}

pub(crate) mod state {
    pub use super::fields::CoreInput;
    pub use crate::state::{
        MemberState as Seen, ObserverConnection as Observer, PacketCounts as Counts,
        SnapshotTransferMetrics as Transferred,
    };
}

mod methods {
    use crate::ensemble::EnsembleEngine;
    use crate::ensemble::listeners::MemberListeners;
    use crate::ensemble::peer_auth::PeerAuthenticator;
    use crate::ensemble::roles::RoleHistory;
    use crate::ensemble::unreachable_peers::UnreachablePeers;
    use crate::ensemble::warning_limiter::PeerWarning;
    use crate::ensemble::warning_limiter::WarningLimiter;
    use crate::net::filtered_socket::FilteredSocket;
    use crate::net::filtered_socket::Wire;
    use crate::net::handshakes::TlsHandshakeTracker;
    use crate::net::listen::BoundPort;
    use crate::net::memory_budget::ChargedOutput;
    use crate::net::memory_budget::ConnectionBudget;
    use crate::net::memory_budget::TransferProgress;
    use crate::net::rejection_log::RejectionLogLimiter;
    use crate::state::MemberState;
    use crate::state::Seen;
    use crate::state::Server;
    use crate::state::error::StartError;
    use crate::storage::disk::DiskThread;
    use crate::storage::snapshots::Snapshotter;
    use crate::tasks::inbox::Place;
    use crate::tasks::peer_connection::PeerConnHandle;
    use crate::tasks::peer_connection::PeerConnInfo;
    use parking_lot::Mutex;
    use std::io;
    use std::net::SocketAddr;
    use std::sync::Arc;
    use std::time::Duration;
    use std::time::Instant;
    use tokio::net::TcpStream;
    use zooid_node::ClockReading;
    use zooid_node::Conn;
    use zooid_node::ConnHandle;
    use zooid_node::transfer::IncomingSnapshot;
    use zooid_store::layout::ZxidFile;
    use zooid_zab::DiskOp;
    use zooid_zab::DiskOpId;
    use zooid_zab::Port;
    use zooid_zab::Role;
    use zooid_zab::Sid;

    #[doc(hidden)]
    impl DiskThread {
        pub fn ask(
            &self,
            token: DiskOpId,
            op: DiskOp,
            incoming: &mut Option<IncomingSnapshot<'static>>,
        ) {
            self.submit(token, op, incoming)
        }
    }

    #[doc(hidden)]
    impl PeerAuthenticator {
        pub fn asks(&self) -> bool {
            self.requires_handshake()
        }

        pub fn greets_first(&self, port: Port) -> bool {
            self.sends_initial_message_first(port)
        }

        pub async fn introduce(
            &self,
            stream: TcpStream,
            (sid, place): (Sid, &str),
            port: Port,
            hello: &[u8],
        ) -> Result<Wire, String> {
            self.authenticate_outgoing(stream, (sid, place), port, hello)
                .await
        }

        pub fn says_who(&self) -> bool {
            self.initiates_sasl()
        }
    }

    #[doc(hidden)]
    impl EnsembleEngine {
        pub fn seen(&self) -> Arc<Mutex<Seen>> {
            self.member_state()
        }
    }

    #[doc(hidden)]
    impl MemberListeners {
        pub fn given_up(&mut self, place: &Place, source: io::Error) -> Result<(), StartError> {
            self.on_bind_failed(place, source)
        }
    }

    #[doc(hidden)]
    impl WarningLimiter {
        pub fn note(
            &mut self,
            sid: Option<Sid>,
            peer: String,
            what: String,
            now_ms: i64,
        ) -> Option<PeerWarning> {
            self.record(sid, peer, what, now_ms)
        }

        pub fn tell(line: &PeerWarning) {
            Self::log(line)
        }
    }

    #[doc(hidden)]
    impl RoleHistory {
        pub fn note(&mut self, role: Role, at: ClockReading) {
            self.record(role, at)
        }
    }

    #[doc(hidden)]
    impl UnreachablePeers {
        pub fn reached(&mut self, sid: Sid, port: Port, now_ms: i64) -> Option<String> {
            self.record_connected(sid, port, now_ms)
        }
    }

    #[doc(hidden)]
    impl PeerConnInfo {
        pub fn fed(&self) -> u64 {
            self.transferred_bytes()
        }
    }

    #[doc(hidden)]
    impl PeerConnHandle {
        pub fn cut(self) -> PeerConnInfo {
            self.abort()
        }
    }

    #[doc(hidden)]
    impl TlsHandshakeTracker {
        pub fn tell(&self, peer: SocketAddr, why: &str) {
            self.log_closed(peer, why)
        }

        pub fn under_way(&self) -> u64 {
            self.in_flight_count()
        }
    }

    #[doc(hidden)]
    impl BoundPort {
        pub fn nowhere() -> BoundPort {
            Self::empty()
        }
    }

    #[doc(hidden)]
    impl RejectionLogLimiter {
        pub fn say(&self, why: &str, now: Instant) -> Option<u64> {
            self.record(why, now)
        }
    }

    #[doc(hidden)]
    impl TransferProgress {
        pub fn goes_on(&mut self, bytes: usize) {
            self.record_progress(bytes)
        }

        pub fn of_taking(left: usize) -> TransferProgress {
            Self::for_reply(left)
        }
    }

    #[doc(hidden)]
    impl ChargedOutput<'_> {
        pub fn is_taken_too_slowly(&self, pace: &mut TransferProgress, more: usize) -> bool {
            self.is_read_too_slowly(pace, more)
        }
    }

    #[doc(hidden)]
    impl<'r> ConnectionBudget<'r> {
        pub fn goes_on(&mut self, consumed: usize, conn: &Conn) {
            self.record_consumed(consumed, conn)
        }

        pub fn has_heard(&mut self, unread: usize) -> bool {
            self.has_new_input(unread)
        }

        pub fn is_in_the_way(&self) -> bool {
            self.blocks_others()
        }

        pub fn let_go(&mut self, conn: &Conn) {
            self.release_answered(conn)
        }

        pub async fn sends_too_little(&mut self, bytes: usize) {
            self.request_stalled(bytes).await
        }

        pub async fn turn(&mut self, input: &[u8], link: &ConnHandle) -> bool {
            self.wait_for_permit(input, link).await
        }
    }

    #[doc(hidden)]
    impl FilteredSocket {
        pub fn arrived(&self) -> io::Result<Option<usize>> {
            self.unread_bytes()
        }

        pub async fn hear_out(self) {
            self.linger_close().await
        }

        pub async fn shake_hands(&mut self, timeout: Duration) -> io::Result<()> {
            self.handshake(timeout).await
        }

        pub async fn shake_hands_as_member(&mut self, timeout: Duration) -> io::Result<()> {
            self.peer_handshake(timeout).await
        }
    }

    #[doc(hidden)]
    impl Snapshotter {
        pub fn note(&self, file: ZxidFile) {
            self.record_written(file)
        }
    }

    #[doc(hidden)]
    impl Server {
        pub fn seen(&self) -> Option<MemberState> {
            self.member_state()
        }
    }
}
