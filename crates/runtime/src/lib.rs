//! The server runtime: sockets, threads, clocks and disk I/O. [`startup::run`] assembles a server from the other folders.

#![cfg_attr(not(feature = "internal"), allow(dead_code, unreachable_pub))]

pub mod admin;
pub mod backup;
pub mod clients;
pub mod control;
pub mod core;
pub mod ensemble;
#[cfg(feature = "internal")]
#[doc(hidden)]
pub mod internal;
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

pub use settings::preflight::check;
pub use startup::dry_run::dry_run;
pub use state::Server;
pub use state::error::StartError;
pub use zooid_kerberos::use_config as use_kerberos_config;
pub use zooid_zab::is_quorum;

/// The version of Apache ZooKeeper whose behaviour this is, as commands show it.
pub const COMPATIBLE_VERSION: &str =
    "3.9.5-293c895a8d966a3ecb92872be4a1daf87d725da2, built on 2026-02-11 20:18 UTC";

/// The version of Zooid.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
