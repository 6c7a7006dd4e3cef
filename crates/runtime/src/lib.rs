//! The server runtime: sockets, threads, clocks and disk I/O.
//!
//! - [`run`]: the lifecycle, which calls [`open`] for the data and [`build`] for the components
//! - [`dry_run()`]: predicts whether a server would start
//! - [`claim`]: exclusive write access to a data directory
//! - [`core`]: the event loop; [`inbox`]: its messages; [`link`]: its connections to members
//! - [`error`]: startup and fatal errors
//! - [`state`]: state shared by all components; `runtime_state`: its private part
//! - [`net::clients`]: the client ports; [`net::greet`]: their TLS handshakes
//! - [`ensemble`]: the network and disk I/O of an ensemble member
//! - [`disk`]: the log thread; [`snapshots`]: the snapshot thread; [`purge`]: file retention
//! - [`space`], [`descriptors`], [`memory`]: disk space, open file and memory limits
//! - [`backup`]: continuous backup
//! - [`admin`]: four-letter words; [`control`]: the requests of administrators
//! - [`security`]: certificates of all ports
//! - [`logins`]: SASL authentication
//! - [`reload`], [`log_level`]: runtime changes to the configuration and the log level
//! - [`strangers`]: identifies programs that connect with another protocol
//! - [`systemd`]: status notifications
//! - [`operator`]: requests on the operator's behalf; [`owners`]: the initial ACLs of a new tree
//! - [`joining`]: joins and leaves the ensemble
//! - [`visibility`]: what a caller outside a session may see
//! - [`clock`]: wall and monotonic time
//! - [`platform`]: what differs between Linux and macOS

#![cfg_attr(not(feature = "internal"), allow(dead_code, unreachable_pub))]

pub mod admin;
pub mod admin_token;
pub mod admission;
pub mod audit;
pub mod backup;
pub mod build;
pub mod claim;
pub mod clock;
mod compat;
pub mod config_files;
pub mod control;
pub mod core;
pub mod descriptors;
pub mod disk;
mod dry_run;
pub mod ensemble;
pub mod error;
mod events;
mod file_modes;
mod file_stamp;
pub mod inbox;
#[cfg(feature = "internal")]
#[doc(hidden)]
pub mod internal;
pub mod joining;
mod leadership_request;
pub mod link;
pub mod log_level;
pub mod logins;
pub mod memory;
mod memory_monitor;
mod nested_database;
pub mod net;
pub mod open;
pub mod operator;
pub mod owners;
pub mod platform;
mod policy_task;
mod preflight;
mod priority;
pub mod purge;
mod reclaim;
pub mod reload;
pub mod run;
mod runtime_state;
mod scrub;
pub mod security;
pub mod snapshots;
pub mod space;
pub mod state;
mod stateful_set;
pub mod storage_options;
pub mod strangers;
pub mod systemd;
mod task;
#[doc(hidden)]
pub mod testing;
mod used_invitation;
pub mod visibility;
mod wake;

pub use dry_run::dry_run;
pub use error::StartError;
pub use preflight::check;
pub use state::Server;
pub use zooid_kerberos::use_config as use_kerberos_config;
pub use zooid_zab::is_quorum;

/// The version of Apache ZooKeeper whose behaviour this is, as commands show it.
pub const COMPATIBLE_VERSION: &str =
    "3.9.5-293c895a8d966a3ecb92872be4a1daf87d725da2, built on 2026-02-11 20:18 UTC";

/// The version of Zooid.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
