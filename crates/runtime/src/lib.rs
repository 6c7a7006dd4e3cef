//! The server runtime: sockets, threads, clocks and disk I/O. [`startup::run`] assembles a server from the other folders.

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
pub use state::Server;
pub use state::error::StartError;
pub use storage::parallel_load::load_trees_in_parallel;
pub use storage::reclaim::has_room;
pub use zooid_kerberos::use_config as use_kerberos_config;
pub use zooid_zab::is_quorum;

/// The version of Apache ZooKeeper whose behaviour this is, as commands show it.
pub const COMPATIBLE_VERSION: &str =
    "3.9.5-293c895a8d966a3ecb92872be4a1daf87d725da2, built on 2026-02-11 20:18 UTC";

/// The version of Zooid.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
