//! The server runtime: sockets, threads, clocks and disk I/O. [`startup::run`] assembles a server from the other folders.
//!
//! # Terms
//!
//! `zooid_config` defines the policy, lines, edits and overrides. `settings` and `control` also use these:
//!
//! - The *engine* is `zooid_node`, which applies the policy in memory and holds the configuration in force.
//! - The policy's *secret* is a random key from its first commit. A value's *fingerprint* is a short hash, keyed with the
//!   secret, by which members compare values without revealing them.
//! - A *local change* is a local override. A line is *overridden* if another value is in force.
//! - An *adoption* commits to the policy the overrides and edits that all members have, so that a new member gets them too.
//! - A member's *sources* are the operator's lines and its own files. Its *saved version* is the policy version that those
//!   files include, or 0. It takes only a higher one as a later change.
//! - A *plan* describes what a reload would do on one member. The plan's fingerprint shows when it is out of date.
//! - A *pass* is one call of `reconcile`. A *stamp* is the metadata by which it detects a changed file without reading it.
//! - The *summary*, `Server::access`, caches the member's users, access rules, local overrides, pending edits and file
//!   errors between passes, for `zooid status` and the metrics.
//! - A member is *closed* if it cannot apply the policy's access rules. It then admits only administrators.
//! - An *old password* stays valid beside the new one after a rotation, until it is discarded.
//! - A *subtree ACL*, or rule, is an ACL that each request in a subtree must pass, besides the ACL of its node. A path can
//!   have an *enforced* rule and a *trial*, whose denials are only counted.

pub mod admin;
pub mod backup;
pub mod clients;
pub mod control;
pub mod core;
pub mod ensemble;
pub mod net;
pub mod platform;
pub mod resources;
pub mod security;
mod session_history;
pub mod settings;
pub mod startup;
pub mod state;
pub mod storage;
pub mod tasks;

pub use control::access_check::{
    AccessDecision, AccessReport, AclKind, CheckAccess, CheckedAcl, DeniedClient, ListDenials,
    MemberDenials, NODE_OPERATIONS,
};
pub use control::policy::{CommitPolicy, FinishReload, ListUsers};
pub use control::policy_update::{PathRules, PolicyUpdate, RuleReplacement, UpdatePolicy};
pub use control::policy_view::{AclEntry, DenialView, DescribePolicy, PolicyView, SubtreeAclView};
pub use control::rule_preview::{AffectedClient, PreviewSubtreeAcls, RulePreview};
pub use resources::command_memory::{MemoryShortage, MemoryWatchdog, require_memory_for_tree};
pub use resources::memory_monitor::monitor_memory;
pub use security::file_modes::{is_in_private_directory, readable_secrets};
pub use security::open_streams::{OpenStream, StreamRegistration};
pub use session_history::{read_sessions, record_close};
pub use settings::policy_task::enable_reload;
pub use settings::preflight::check;
pub use settings::reload::messages::PolicyPlan;
pub use startup::dry_run::dry_run;
pub use startup::stateful_set::StatefulSet;
pub use startup::used_invitation::record as record_used_invitation;
pub use state::error::StartError;
pub use storage::parallel_load::load_trees_in_parallel;
pub use storage::reclaim::has_room;
pub use zooid_kerberos::use_config as use_kerberos_config;
pub use zooid_zab::is_quorum;

use crate::ensemble::status::MemberStatus;
use crate::net::filtered_socket::FilterFactory;
use crate::net::handshakes::TlsHandshakeTracker;
use crate::net::memory_budget::MemoryBudget;
use crate::platform::clock::Clock;
use crate::security::certificates::TlsContexts;
use crate::security::open_streams::OpenStreams;
use crate::session_history::SessionHistory;
use crate::settings::reload::Reloader;
use crate::settings::reload::summary::AccessSummary;
use crate::state::MeasuredMemory;
use crate::state::SnapshotTransferMetrics;
use crate::state::backup_metrics::BackupMetrics;
use crate::state::events::EventLog;
use crate::state::subtree_sizes::SubtreeSizes;
use crate::storage::disk::DiskStats;
use crate::storage::snapshots::Snapshotter;
use crate::tasks::inbox::CoreMessage;
use parking_lot::{Mutex, RwLock};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use tokio::sync::mpsc::UnboundedSender;
use zooid_config::Config;
use zooid_node::{ClockReading, ServerState};
use zooid_store::DataDirs;

/// The version of Apache ZooKeeper whose behaviour this is, as commands show it.
pub const COMPATIBLE_VERSION: &str =
    "3.9.5-293c895a8d966a3ecb92872be4a1daf87d725da2, built on 2026-02-11 20:18 UTC";

/// The version of Zooid.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// A running server: what its components share. The folders of this crate implement it.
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
